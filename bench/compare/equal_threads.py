#!/usr/bin/python3
"""Compares servers that have the same number of threads. Requires memtier_benchmark.

    bench/compare/equal_threads.py --server 'Redis 8.8=PATH' --server memcached --server basalt --write

For N threads, Basalt has N shards, memcached has N workers, and Redis is a cluster of N processes, or standalone if N is 1.
All threads share CPU 0, and the client has CPU 1. It opens 64 connections in all, and sends SET:GET 1:10 with values of 32 bytes.
A cluster's client sends each command to the right node. Basalt's client uses any connection. Rounds are interleaved, and the figures are medians."""

import contextlib
import pathlib
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report  # noqa: E402

from data_types import send  # noqa: E402
from memtier import Case, fill, memtier  # noqa: E402

CONNECTIONS = 64
DATA = Case(32, 100000)
PIPELINES = {"no pipeline": 1, "pipeline 16": 16}


def start(stack, name, program, threads):
    """Returns a filled server, and the client's arguments for it."""
    if program.is_basalt or program.is_memcached or threads == 1:
        server = stack.enter_context(launch.Server(name, program, cpus=[0], shards=threads))
        fill(server, DATA)
        return server, f"-c {CONNECTIONS}"
    cluster = stack.enter_context(launch.Cluster(name, program, threads, cpus=[0]))
    keys = [f"memtier-{number + 1}" for number in range(DATA.keys)]
    for nth, node in enumerate(cluster.nodes):
        send(node, (("SET", key, "x" * DATA.value_bytes) for key in keys if launch.owner(key, threads) == nth))
    return cluster, f"--cluster-mode -c {CONNECTIONS // threads}"  # each client connects to every node


def cpu_us(server, arguments, pipeline, seconds):
    before = server.cpu_seconds()
    totals = memtier(server, f"{DATA.timed_args(seconds)} {arguments} --ratio 1:10 --pipeline {pipeline}")
    return (server.cpu_seconds() - before) * 1e6 / totals["Count"]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--threads", type=int, choices=[1, 2, 4, 8, 16, 32, 64], nargs="+", default=[1, 16])
    parser.add_argument("--seconds", type=launch.count, default=1, help="duration of each run")
    parser.add_argument("--rounds", type=launch.count, default=5)
    options = parser.parse_args()
    programs, results = launch.parse(options.server), {}
    for threads in options.threads:
        with contextlib.ExitStack() as stack:
            servers = [start(stack, name, program, threads) for name, program in programs.items()]
            for title, pipeline in PIPELINES.items():
                rounds = [[cpu_us(*server, pipeline, options.seconds) for server in servers] for _ in range(options.rounds)]
                results[f"{threads} thread{'s' * (threads > 1)}, {title}"] = [statistics.median(column) for column in zip(*rounds)]
    *peers, own = names = [name.replace("basalt", "Basalt") for name in programs]
    rows = [[title, *map(report.number, row), *(f"{row[-1] / other:.2f}" for other in row[:-1])] for title, row in results.items()]
    report.publish_table("equal_threads", ["CPU per operation, µs", *names, *(f"{own} / {peer}" for peer in peers)], rows, programs, options)
    if options.write:
        from lib import chart  # needs matplotlib

        values = {title: dict(zip(names, row)) for title, row in results.items()}
        chart.relative_bars("equal_threads", "Server CPU per operation, all threads on one core", values, dict.fromkeys(values, "µs"))


if __name__ == "__main__":
    main()
