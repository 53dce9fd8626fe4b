#!/usr/bin/python3
"""Measures five kinds of script with undeclared keys, beside the same scripts with all their keys declared.

    bench/compare/undeclared_keys.py --server 'Redis 8.8=PATH' --server basalt --write

The first server must be Redis, and the last is the one that is compared. A server has CPU 0 and default settings. The client has CPU 1,
and keeps one call in flight on each of 8 connections. CPU times are the medians of interleaved rounds. Runs and stops are counted over all rounds, from the server's start.

Names that follow from the arguments are predicted, so only the script with a counter keeps borrowing. A borrower runs
only on its connection's thread. So where all calls share a key, each hand-over costs a switch between threads on the
one core.

A borrower goes to a key's shard three times: for the key, for its place in the serial order, and to return the key."""

import contextlib
import os
import pathlib
import re
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report  # noqa: E402
from lib.client import Client  # noqa: E402

CONNECTIONS, CALLS = 8, 2000


def tags(n):
    return [(n * 7 + t * 13) % 100 for t in range(8)]


# title: the script with undeclared keys and with declared ones, each with the keys and arguments of call number n.
# A client cannot know the counter's next value, so the declared form names the job itself.
SCRIPTS = {
    "The same four keys in every call": (
        ("local n = 0 for _, x in ipairs{'a', 'b', 'c', 'd'} do n = n + redis.call('incr', KEYS[1] .. ':' .. x) end return n", lambda n: (["q"], [])),
        ("local n = 0 for i = 1, 4 do n = n + redis.call('incr', KEYS[i]) end return n", lambda n: (["q:a", "q:b", "q:c", "q:d"], []))),
    "A key named after a counter": (
        ("local id = redis.call('incr', KEYS[1]) redis.call('hset', 'job:' .. id, 'data', id) return redis.call('lpush', KEYS[2], id)", lambda n: (["id", "wait"], [])),
        ("local id = redis.call('incr', KEYS[1]) redis.call('hset', KEYS[3], 'data', id) return redis.call('lpush', KEYS[2], id)", lambda n: (["id", "wait", f"task:{n}"], []))),
    "Words in KEYS that are no keys": (
        ("return redis.call('incr', '{' .. KEYS[1] .. '}n')", lambda n: ([f"k{n % 1000}", 60], [])),
        ("return redis.call('incr', KEYS[1])", lambda n: ([f"{{k{n % 1000}}}n"], [60]))),
    "No declared key": (
        ("return redis.call('incr', ARGV[1])", lambda n: ([], [f"k{n % 1000}"])),
        ("return redis.call('incr', KEYS[1])", lambda n: ([f"k{n % 1000}"], []))),
    "A key is added to eight tags": (
        ("redis.call('set', KEYS[1], 'v') for i = 1, 8 do redis.call('sadd', 'tag:' .. ARGV[i], KEYS[1]) end", lambda n: ([f"k{n % 1000}"], tags(n))),
        ("redis.call('set', KEYS[1], 'v') for i = 2, 9 do redis.call('sadd', KEYS[i], KEYS[1]) end", lambda n: ([f"k{n % 1000}", *[f"tag:{tag}" for tag in tags(n)]], []))),
}  # fmt: skip


class Caller:
    """Calls one script on one server."""

    def __init__(self, server, clients, script, arguments):
        self.server, self.clients, self.arguments, self.calls = server, clients, arguments, 0
        self.sha = clients[0]("SCRIPT", "LOAD", script)

    def send(self, client):
        keys, values = self.arguments(self.calls)
        client.send("EVALSHA", self.sha, len(keys), *keys, *values)
        self.calls += 1

    def cpu_us(self):
        before = self.server.cpu_seconds()
        for client in self.clients:
            self.send(client)
        for call in range(CALLS):
            client = self.clients[call % CONNECTIONS]
            client.reply()
            if call < CALLS - CONNECTIONS:
                self.send(client)
        time.sleep(0.002)  # the clock of a running process lags
        return (self.server.cpu_seconds() - before) * 1e6 / CALLS


def measure(programs, shards, forms, rounds):
    """Returns the cells of one row."""
    with contextlib.ExitStack() as stack:
        callers = []
        for name, program in programs.items():
            server = stack.enter_context(launch.Server(name, program, cpus=[0], shards=shards))
            server.wait_ready()
            clients = [stack.enter_context(Client(server.port)) for _ in range(CONNECTIONS)]
            callers.append(Caller(server, clients, *forms[0]))
        callers.append(Caller(server, clients, *forms[1]))
        figures = [[caller.cpu_us() for caller in callers] for _ in range(rounds)]
        stats, calls = server.info("stats"), rounds * CALLS
    ratio = statistics.median(row[-2] / row[-1] for row in figures)
    return [*(report.number(statistics.median(column)) for column in zip(*figures)), f"{ratio:.2f}",
            f"{1 + int(stats['script_rollbacks']) / calls:.3f}", f"{int(stats['global_stops']) * 100 / calls:.2f}"]  # fmt: skip


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--only", type=launch.pattern, default="", help="regular expression that selects scripts")
    parser.add_argument("--shards", type=launch.count, nargs="+", default=[16, 64])
    parser.add_argument("--rounds", type=launch.count, default=7)
    options = parser.parse_args()
    programs, rows = launch.parse(options.server), []
    os.sched_setaffinity(0, [1])
    for title in filter(re.compile(options.only).search, SCRIPTS):
        for shards in options.shards:
            rows.append([title, str(shards), *measure(programs, shards, SCRIPTS[title], options.rounds)])
            print("#", *rows[-1], file=sys.stderr, flush=True)
    header = ["CPU per call, µs", "Shards", *programs, "with declared keys", "Ratio", "Runs per call", "Stops per 100 calls"]
    report.publish_table("undeclared_keys", header, rows, programs, options)


if __name__ == "__main__":
    main()
