#!/usr/bin/python3
"""Measures what should stay small with 64 shards: INFO, an idle server, lone writes, resident memory and large values.

    bench/compare/large_machine.py --server 'Redis 8.8=PATH' --server basalt --write

The first server must be Redis. A server has CPU 0, and its replica and the client have CPU 1. The settings are the defaults, unless a row names others.
CPU times are the medians of interleaved rounds. Resident memory is the peak of the server's own process, so it leaves out Redis's forked child.

A peak is that of an allkeys-lru cache that 64 connections overfill. A tuned row adds `activedefrag yes` and
`maxmemory-clients 5%` on every server. A lone replicated write wakes up to three threads, where Redis has one."""

import contextlib
import math
import os
import pathlib
import random
import re
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import host, launch, load, report  # noqa: E402
from lib.client import Client  # noqa: E402
from support import resp  # noqa: E402

from balance import imbalance  # noqa: E402
from data_types import send  # noqa: E402

SHARDS = 64

# A workload takes a function that starts a server. It returns a function that measures one round.


def cpu_us(server, action, count):
    def measure():
        before = server.cpu_seconds()
        for _ in range(count):
            action()
        time.sleep(0.002)  # the clock of a running process lags
        return (server.cpu_seconds() - before) * 1e6 / count

    return measure


def filled(server, databases=1):
    """20,000 keys with a TTL."""
    for db in range(databases):
        send(server, [("SELECT", db), *(("SET", f"key{n}", "v" * 50, "EX", 100000) for n in range(20000 // databases))])
    return server


def info(start, *sections, databases=1):
    server = filled(start("--databases", str(max(databases, 16))), databases)
    client = Client(server.port)
    return cpu_us(server, lambda: client("INFO", *sections), 300)


def page_view(start):
    def view():
        with Client(server.port) as client:
            for command in ["PING"], ["INFO"], *(["GET", f"key{random.randrange(20000)}"] for _ in range(10)):
                client(*command)

    server = filled(start())
    return cpu_us(server, view, 200)


def idle(start):
    return cpu_us(filled(start()), lambda: time.sleep(1), 1)


def lone_write(start, is_replica_measured=False):
    primary = start("--repl-diskless-sync-delay", "0")
    replica, client = start("--replicaof", "127.0.0.1", str(primary.port), cpu=1), Client(primary.port)
    launch.wait_until(lambda: client("SET", "key", "value") and client("WAIT", 1, 100) == 1)
    return cpu_us(replica if is_replica_measured else primary, lambda: (client("SET", f"key{random.randrange(20000)}", "value"), time.sleep(0.005)), 100)


def peak(start, limit_mb, phases, *options, has_snapshot=False):
    """64 connections write in turn. A phase is (megabytes, median, sigma) of log-normal sizes."""
    server, rng = start("--maxmemory", f"{limit_mb}mb", "--maxmemory-policy", "allkeys-lru", *options), random.Random(1)
    clients, noise, batches = [Client(server.port) for _ in range(64)], rng.randbytes(200000), 0
    for megabytes, median, sigma in phases:
        left = megabytes << 20
        while left > 0:
            sizes = [min(int(rng.lognormvariate(math.log(median), sigma)), len(noise)) for _ in range(16)]
            client = clients[batches % len(clients)]
            client.send_raw(b"".join(resp.encode("SET", f"key{batches}:{n}", noise[:size]) for n, size in enumerate(sizes)))
            replies = {resp.Client.reply(client) for _ in sizes}
            assert replies == {"OK"} or not server.program.is_basalt, replies  # Redis 8.8 refuses some writes when sizes shift
            left, batches = left - sum(sizes), batches + 1
    if has_snapshot:
        server.call("BGSAVE")
        launch.wait_until(lambda: server.info("persistence")["rdb_bgsave_in_progress"] == "0")
    ratio = int(re.search(r"VmHWM:\s*(\d+)", host.read(f"/proc/{server.pid}/status"))[1]) / 1024 / limit_mb
    server.kill()
    return lambda: ratio


def large_set(start, value_bytes, keys, connections):
    """Redis has no shards, so its figure shows the noise."""
    servers, data = [start(shards=shards) for shards in (16, 1)], {"cpus": [1], "keys": keys, "data_bytes": value_bytes}
    for server in servers:
        load.fill(server, **data, pipeline=1)

    def measure():
        many, one = (load.run(server, **data, connections=connections, seconds=0.3, warmup=0.1, commands=[("SET __key__ __data__", 1)]) for server in servers)
        return many["server_cpu_us"] / one["server_cpu_us"]

    return measure


TUNED = "--activedefrag", "yes", "--maxmemory-clients", "5%"
BALANCE = "Socket reads, busiest shard / mean, with every fourth connection in use"
SHIFTING = [(110, median, 0.5) for median in (500, 8000, 1500, 30000)]
# The rows in µs are also divided by Redis's figure.
WORKLOADS = {
    "INFO, µs": info,
    "INFO with 100 databases, µs": lambda start: info(start, databases=100),
    "INFO all, µs": lambda start: info(start, "all"),
    "Connect, PING, INFO, ten GETs and close, µs": page_view,
    "An idle second, µs": idle,
    "One replicated SET every 5 ms: primary, µs": lone_write,
    "One replicated SET every 5 ms: replica, µs": lambda start: lone_write(start, True),
    "Peak / `maxmemory 192mb`, mixed sizes": lambda start: peak(start, 192, [(500, 3000, 1.3)]),
    "Peak / `maxmemory 192mb`, mixed sizes, tuned": lambda start: peak(start, 192, [(500, 3000, 1.3)], *TUNED),
    "Peak / `maxmemory 768mb`, mixed sizes, tuned, BGSAVE": lambda start: peak(start, 768, [(1536, 3000, 1.3)], *TUNED, has_snapshot=True),
    "Peak / `maxmemory 96mb`, shifting sizes": lambda start: peak(start, 96, SHIFTING),
    "CPU per SET of 64 KiB, 16 shards / one": lambda start: large_set(start, 64 << 10, 2000, 50),
    "CPU per SET of 1 MiB, 16 shards / one": lambda start: large_set(start, 1 << 20, 200, 10),
}


def starter(stack, name, program):
    def start(*options, shards=SHARDS, cpu=0):
        server = stack.enter_context(launch.Server(name, program, cpus=[cpu], shards=shards, options=options))
        server.wait_ready()
        return server

    return start


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--only", type=launch.pattern, default="", help="regular expression that selects rows")
    parser.add_argument("--rounds", type=launch.count, default=5)
    options = parser.parse_args()
    programs, rows = launch.parse(options.server), []
    os.sched_setaffinity(0, [1])
    for title in filter(re.compile(options.only).search, WORKLOADS):
        with contextlib.ExitStack() as stack:
            measures = [WORKLOADS[title](starter(stack, name, program)) for name, program in programs.items()]
            rounds = [[measure() for measure in measures] for _ in range(options.rounds)]
        ratio = f"{statistics.median(figures[-1] / figures[0] for figures in rounds):.2f}" if title.endswith("µs") else ""
        rows.append([title, *(report.number(statistics.median(column)) for column in zip(*rounds)), ratio])
        print("#", *rows[-1], file=sys.stderr, flush=True)
    if re.search(options.only, BALANCE):
        os.sched_setaffinity(0, [0, 1])
        rows.append([BALANCE, *(f"{imbalance(program, SHARDS):.2f}" if program.is_basalt else "" for program in programs.values()), ""])
    report.publish_table("large_machine", [f"{SHARDS} shards", *programs, "Ratio"], rows, programs, options)


if __name__ == "__main__":
    main()
