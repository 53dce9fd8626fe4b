#!/usr/bin/python3
"""Measures commands that another client or a replica waits for: what it costs to keep them in Redis's order.

    bench/compare/waiting_clients.py --server 'Redis 8.12=PATH' --server basalt --write

The first server must be Redis, and also serves as the replica. A server has CPU 0 and default settings. The client and the
replica have CPU 1. There are 8 pairs of connections, of which one sends and the other waits, and each pair has one operation
in flight. A figure is the primary's CPU time for both connections, the median of interleaved rounds."""

import contextlib
import os
import pathlib
import re
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report
from lib.client import Client

PAIRS, OPERATIONS_PER_PAIR = 8, 150


class Pair:
    """A plain SET, for comparison. An operation is `begin` and then `end`."""

    needs_replica = False

    def __init__(self, sender: Client, waiter: Client, key: str) -> None:
        self.sender, self.waiter, self.key = sender, waiter, key

    def begin(self) -> None:
        self.sender.send("SET", self.key, "value")

    def end(self) -> None:
        self.sender.reply()


class Replicated(Pair):
    needs_replica = True


class Message(Pair):
    def __init__(self, sender: Client, waiter: Client, key: str) -> None:
        super().__init__(sender, waiter, key)
        waiter.send("SUBSCRIBE", key)
        waiter.read()

    def begin(self) -> None:
        self.sender.send("PUBLISH", self.key, "message")

    def end(self) -> None:
        self.sender.reply()
        self.waiter.read()


class Job(Pair):
    queues: tuple[str, ...] = ("",)

    def __init__(self, sender: Client, waiter: Client, key: str) -> None:
        super().__init__(sender, waiter, key)
        self.wait()

    def wait(self) -> None:
        self.waiter.send("BRPOP", *(self.key + queue for queue in self.queues), 0)

    def begin(self) -> None:
        self.sender.send("LPUSH", self.key, "job")

    def end(self) -> None:
        self.sender.reply()
        self.waiter.reply()
        self.wait()


class JobOfThreeQueues(Job):
    queues = (":critical", "", ":low")


class Tracked(Pair):
    def __init__(self, sender: Client, waiter: Client, key: str) -> None:
        super().__init__(sender, waiter, key)
        waiter("HELLO", 3)
        waiter("CLIENT", "TRACKING", "ON")
        waiter("GET", key)

    def end(self) -> None:
        self.sender.reply()
        self.waiter.read()  # the invalidation
        self.waiter("GET", self.key)


WORKLOADS: dict[str, type[Pair]] = {
    "SET alone": Pair,
    "PUBLISH to one subscriber": Message,
    "LPUSH and BRPOP of one queue": Job,
    "LPUSH and BRPOP of three queues": JobOfThreeQueues,
    "SET and GET of a tracked key": Tracked,
    "SET with a Redis replica": Replicated,
}


def cpu_us(server: launch.Server, pairs: list[Pair]) -> float:
    before = server.cpu_seconds()
    for pair in pairs:
        pair.begin()
    for left in reversed(range(OPERATIONS_PER_PAIR)):
        for pair in pairs:
            pair.end()
            if left:
                pair.begin()
    time.sleep(0.002)  # the clock of a running process lags
    return float(server.cpu_seconds() - before) * 1e6 / (PAIRS * OPERATIONS_PER_PAIR)


def attach_replica(stack: contextlib.ExitStack, primary: launch.Server, redis: launch.Program) -> None:
    primary.call("CONFIG", "SET", "repl-diskless-sync-delay", 0)
    replica = stack.enter_context(launch.Server("replica", redis, cpus=[1]))
    replica.wait_ready()
    replica.call("REPLICAOF", "127.0.0.1", primary.port)
    launch.wait_until(lambda: primary.call("SET", "synced", 1) and replica.info("keyspace"))


def measure(programs: dict[str, launch.Program], workload: type[Pair], rounds: int) -> list[str]:
    """Returns the cells of one row: the CPU times, and then their ratios to Redis."""
    with contextlib.ExitStack() as stack:
        runs = []
        for name, program in programs.items():
            server = stack.enter_context(launch.Server(name, program, cpus=[0]))
            server.wait_ready()
            if workload.needs_replica:
                attach_replica(stack, server, next(iter(programs.values())))
            clients = [stack.enter_context(Client(server.port)) for _ in range(2 * PAIRS)]
            runs.append((server, [workload(clients[i], clients[PAIRS + i], f"key:{i}") for i in range(PAIRS)]))
        figures = [[cpu_us(*run) for run in runs] for _ in range(rounds)]
    ratios = [statistics.median(row[column] / row[0] for row in figures) for column in range(1, len(runs))]
    times = [report.number(statistics.median(column)) for column in zip(*figures, strict=True)]
    return [*times, " / ".join(f"{ratio:.2f}" for ratio in ratios)]


def main() -> None:
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--only", type=launch.pattern, default="", help="regular expression that selects workloads")
    parser.add_argument("--shards", type=launch.count, nargs="+", default=[1, 16, 64])
    parser.add_argument("--rounds", type=launch.count, default=9)
    options = parser.parse_args()
    programs = launch.by_shards(launch.parse(options.server), options.shards)
    os.sched_setaffinity(0, [1])
    rows = [[title, *measure(programs, workload, options.rounds)]
            for title, workload in WORKLOADS.items() if re.search(options.only, title)]  # fmt: skip
    report.publish_table("waiting_clients", ["CPU per operation, µs", *programs, "Ratios"], rows, programs, options)


if __name__ == "__main__":
    main()
