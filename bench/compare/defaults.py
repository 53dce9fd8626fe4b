#!/usr/bin/python3
"""Measures what a first benchmark shows: default settings, with memtier_benchmark on the same CPUs. It must be on PATH.

    bench/compare/defaults.py --server 'Redis 8.8=PATH' --server 'Valkey 9.1=PATH' --server basalt
    bench/compare/defaults.py --server 'Valkey, 2 I/O threads=PATH --io-threads 2' --server memcached --server basalt

Every process may use all CPUs, and Basalt has one shard for each. memtier_benchmark has its default of 4 threads with 50 connections each.
Rounds are interleaved. The last server's figure is divided by each other's in every round; a ratio is the median of those.

Valkey's I/O threads poll for work and are meant for cores of their own, so this is not their best case."""

import contextlib
import os
import pathlib
import re
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, memtier_benchmark, report  # noqa: E402

KEYS = ["--key-minimum=1", "--key-maximum=100000"]
FILL = [*KEYS, "-t1", "-c1", "--ratio=1:0", "--key-pattern=P:P", "--requests=allkeys", "--pipeline=64"]
CASES = {"memtier's defaults": [], "Pipeline 16": [*KEYS, "--pipeline=16"], "MGET of 10": [*KEYS, "--command=MGET" + " __key__" * 10]}
MEMCACHED_CASES = CASES | {"MGET of 10": [*KEYS, "--ratio=0:10", "--multi-key-get=10"]}


def run(server, title, seconds):
    args = (MEMCACHED_CASES if server.program.is_memcached else CASES)[title]
    before = server.cpu_seconds()
    totals = memtier_benchmark.run(server, [*args, f"--test-time={seconds}"])
    percentiles = totals["Percentile Latencies"]
    return {"rate": totals["Count"] / seconds / 1e3, "p50": percentiles["p50.00"], "p99": percentiles["p99.00"],
            "cpu": (server.cpu_seconds() - before) * 1e6 / totals["Count"]}  # fmt: skip


def rows_of(title, names, rounds):
    def ratio(figure, other):
        return f"{statistics.median(runs[-1][figure] / runs[other][figure] for runs in rounds):.2f}" if other < len(names) - 1 else ""

    return [[title, name, *(report.number(statistics.median(run[figure] for run in runs)) for figure in runs[0]),
             *(ratio(figure, index) for figure in ("rate", "p99", "cpu"))]
            for index, (name, runs) in enumerate(zip(names, zip(*rounds)))]  # fmt: skip


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--seconds", type=launch.count, default=2, help="duration of each run")
    parser.add_argument("--rounds", type=launch.count, default=5)
    parser.add_argument("--only", type=launch.pattern, default="", help="run only the cases whose title matches this regular expression")
    options = parser.parse_args()
    programs, cpus, rows = launch.parse(options.server), sorted(os.sched_getaffinity(0)), []
    if len(programs) < 2:
        parser.error("give at least two servers")
    for title in filter(re.compile(options.only).search, CASES):
        print(title, file=sys.stderr)
        with contextlib.ExitStack() as stack:
            servers = [stack.enter_context(launch.Server(name, program, cpus=cpus, shards=None)) for name, program in programs.items()]
            for server in servers:
                server.wait_ready()
                memtier_benchmark.run(server, FILL)
            rounds = [[run(server, title, options.seconds) for server in servers] for _ in range(options.rounds)]
        rows += rows_of(title, list(programs), rounds)
    header = ["workload", "server", "k op/s", "p50, ms", "p99, ms", "server CPU, µs", "last / this: op/s", "p99", "CPU"]
    report.publish_table("defaults", header, rows, programs, options)


if __name__ == "__main__":
    main()
