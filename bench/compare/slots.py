#!/usr/bin/python3
"""Measures the cost of cluster mode and the gain of shard ports, each against the same binary as a plain standalone server.

    bench/compare/slots.py                  all parts
    bench/compare/slots.py memory balance   the exact counts only

CPU times are medians of interleaved rounds, with 50 connections, 16-byte keys and 32-byte values."""

import binascii
import contextlib
import os
import pathlib
import re
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402
from lib.resp import Client  # noqa: E402

CPUS = sorted(os.sched_getaffinity(0))
GET, SET, DEL = "GET __key__", "SET __key__ __data__", "DEL __key__"


@contextlib.contextmanager
def start(program, shards=1, last_slot=None, options=()):
    """A standalone server or, with `last_slot`, a cluster node that owns the slots up to it."""
    if last_slot is not None:
        options = ["--cluster-enabled", "yes", "--cluster-require-full-coverage", "no", "--cluster-port", str(launch.free_port())]
    with launch.Server("basalt", program, cpus=CPUS[:shards], shards=shards, options=options) as server:
        server.wait_ready()
        if last_slot is not None:
            server.call("CLUSTER", "ADDSLOTSRANGE", 0, last_slot)
            while "cluster_state:ok" not in server.call("CLUSTER", "INFO"):
                time.sleep(0.05)
        yield server


def per_shard(server, counter):
    return [int(n) for n in re.findall(rf",{counter}=(\d+)", server.call("INFO", "threads"))]


def cpu_ns(server, command, requests, **settings):
    before = server.cpu_seconds()
    load.run(server, cpus=CPUS[-1:], connections=50, commands=[(command, 1)], requests=requests, **settings)
    return (server.cpu_seconds() - before) * 1e9 / requests


def row(name, baseline, measured):
    return [name, report.number(baseline), report.number(measured), f"{measured / baseline:.2f}"]


def cpu(program, options):
    each_key = {"requests": options.keys, "pipeline": 16, "key_dist": "sequential"}
    cases = {"SET of a new key, pipeline 16": (SET, each_key)}
    for pipeline, requests in ((1, options.keys // 15), (16, options.keys // 2)):
        cases |= {f"{command[:3]}, pipeline {pipeline}": (command, {"requests": requests, "pipeline": pipeline}) for command in (GET, SET)}
    cases["DEL, pipeline 16"] = (DEL, each_key)
    rounds = []
    for _ in range(options.rounds):  # new processes, so that no memory layout biases all rounds
        with start(program) as standalone, start(program, last_slot=16383) as node:
            rounds.append({name: [cpu_ns(server, command, keys=options.keys, **settings) for server in (standalone, node)]
                           for name, (command, settings) in cases.items()})
    for name in cases:
        yield row(f"cluster mode: CPU ns per {name}", *map(statistics.median, zip(*(results[name] for results in rounds))))


def memory(program, options):
    def bytes_per_key(last_slot):
        with start(program, last_slot=last_slot) as server:
            before = server.rss_bytes()
            load.fill(server, cpus=CPUS[-1:], keys=options.keys, data_bytes=32)
            return (server.rss_bytes() - before) / options.keys

    yield row("cluster mode: RSS bytes per key", bytes_per_key(None), bytes_per_key(16383))


def balance(program, _):
    keys = [key for i in range(60_000) if binascii.crc_hqx((key := f"key:{i}").encode(), 0) % 16384 <= 5460]

    def fullest(last_slot):
        with start(program, 16, last_slot) as server, Client(server.port) as client:
            for key in keys:
                client.call("SET", key, 1)
            return max(per_shard(server, "keys")) * 16 / len(keys)

    yield row("cluster mode: fullest of 16 shards / mean, slots 0-5460", fullest(None), fullest(5460))


def ports(program, options):
    """Subtracts the messages of a short run, which stem from accepting connections and from INFO."""
    with start(program, 2, options=["--shard-ports", "yes"]) as server:
        load.fill(server, cpus=CPUS[-1:], keys=options.keys, data_bytes=32)
        variants = ({}, {"port": server.port + 1, "cluster": True})
        requests = options.keys // 2

        def messages(command, count, variant):
            before = sum(per_shard(server, "messages"))
            cpu_ns(server, command, count, keys=options.keys, pipeline=16, **variant)
            return sum(per_shard(server, "messages")) - before

        for command in (GET, SET):
            counts = [messages(command, 101_000, variant) - messages(command, 1000, variant) for variant in variants]
            yield row(f"shard ports: messages per 100,000 {command[:3]}", *counts)
            rounds = [[cpu_ns(server, command, requests, keys=options.keys, pipeline=16, **variant) for variant in variants]
                      for _ in range(options.rounds)]
            yield row(f"shard ports: CPU ns per {command[:3]}, 2 shards, pipeline 16", *map(statistics.median, zip(*rounds)))


def main():
    parts = {part.__name__: part for part in (cpu, memory, balance, ports)}
    parser = launch.argument_parser(__doc__)
    parser.add_argument("parts", nargs="*", default=list(parts), help=", ".join(parts))
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    programs = launch.parse(options.server or ["basalt"])
    (program,) = programs.values()
    rows = [result for name in options.parts for result in parts[name](program, options)]
    report.publish_table("slots", ["", "standalone", "with the feature", "ratio"], rows, programs, options)


if __name__ == "__main__":
    main()
