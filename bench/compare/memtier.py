#!/usr/bin/python3
"""Produces the first table and chart of docs/PERF.md with memtier_benchmark, which must be on PATH.

    bench/compare/memtier.py --server 'Redis 8.8=PATH' --server 'Valkey 9.1=PATH' --server memcached --server basalt --write

Each server runs on CPU 0, memtier_benchmark on CPU 1. Basalt runs once for each of --shards, with all shards on that CPU. Every case starts new servers; rounds are
interleaved and the results are medians. Server CPU time covers the whole run, including connection setup; the table
also shows the share of it that was spent in the kernel. Memory is the growth of the resident set per key.
The ratios divide each Basalt by the best of the other servers.

memcached is Debian's, with one worker thread and its text protocol. Its pipelined GETs cost much more than its SETs,
mostly in the kernel.

Every key is written before the measurement. The figures for many shards include switches between their threads, and
leave out the traffic between the caches of real cores."""

import contextlib
import pathlib
import re
import shlex
import sys
from typing import NamedTuple, Sequence

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import host, launch, load, memtier_benchmark, report  # noqa: E402

PINNED = "taskset -c 1"
COMMON = "-t 1 --hide-histogram --distinct-client-seed"
FILL = "-c 1 --ratio 1:0 --key-pattern P:P -n allkeys"


class Case(NamedTuple):
    """A data set and the arguments of the timed run. A case without a timed run measures memory."""

    value_bytes: int
    keys: int
    timed: str = ""
    values: str = ""  # arguments that replace the fixed value size
    cache_megabytes: int = 0  # the limit of an LRU cache; GET may miss
    setup: Sequence = ()  # commands to send after the keys have been written
    expected_error: str = ""  # part of an error reply that the timed run may get

    def data_args(self):
        return f"{self.values or f'-d {self.value_bytes}'} --key-minimum 1 --key-maximum {self.keys}"

    def server_options(self, program):
        return program.cache_options(self.cache_megabytes) if self.cache_megabytes else []

    def fill_args(self):
        return f"{self.data_args()} {FILL} --pipeline 64"

    def timed_args(self, seconds):
        return f"{self.data_args()} {self.timed} --test-time {seconds}"


CASES = {
    "SET:GET 1:10, 32 B, no pipeline": Case(32, 100000, "-c 50 --ratio 1:10"),
    "SET 32 B, pipeline 16": Case(32, 100000, "-c 50 --ratio 1:0 --pipeline 16"),
    "GET 32 B, pipeline 16": Case(32, 100000, "-c 50 --ratio 0:1 --pipeline 16"),
    "SET:GET 1:10, 5M keys, 100 B, pipeline 16": Case(100, 5000000, "-c 50 --ratio 1:10 --pipeline 16"),
    "Full LRU cache, 1:1, 100-2,000 B, pipeline 16": Case(
        0, 1000000, "-c 50 --ratio 1:1 --pipeline 16 --randomize", "--data-size-range 100-2000 --expiry-range 600-3600", 256
    ),
    "GET 64 KiB": Case(65536, 2000, "-c 50 --ratio 0:1"),
    "GET 1 MiB": Case(1048576, 200, "-c 10 --ratio 0:1"),
    "SET 64 KiB": Case(65536, 2000, "-c 50 --ratio 1:0"),
    "SET 1 MiB": Case(1048576, 200, "-c 10 --ratio 1:0"),
    "Memory, 32 B values": Case(32, 300000),
    "Memory, 1,000 B values": Case(1000, 100000),
}


def memtier(server, args, may_miss=False, expected_error=""):
    """Runs memtier_benchmark once and returns the totals of its JSON report. Exits on an error reply or unexpected miss."""
    totals = memtier_benchmark.run(server, shlex.split(f"{COMMON} {args}"), PINNED.split(), expected_error)
    if totals["Misses/sec"] and not may_miss:
        raise SystemExit(f"{server.name}: GET missed keys that were written: {args}")
    return totals


def fill(server, case):
    """Writes every key once to a new server and returns the memory used."""
    server.wait_ready()
    empty = server.rss_bytes()
    memtier(server, case.fill_args())
    for command in case.setup:
        server.call(*command)
    return {"bytes_per_key": (server.rss_bytes() - empty) / server.key_count()}


def timed_run(server, case, seconds):
    """Throughput is derived from the request count: the Ops/sec of memtier_benchmark 2.3.0 is unreliable in short runs."""
    before, ticks_before = server.cpu_seconds(), server.cpu_ticks()
    totals = memtier(server, case.timed_args(seconds), bool(case.cache_megabytes), case.expected_error)
    user, system = (now - then for now, then in zip(server.cpu_ticks(), ticks_before))
    return {"server_cpu_us": (server.cpu_seconds() - before) * 1e6 / totals["Count"], "ops_per_s": totals["Count"] / seconds,
            "p99_us": totals["Percentile Latencies"]["p99.00"] * 1e3, "kernel_share": system / max(user + system, 1)}  # fmt: skip


def measure_cpu(case, programs, options, shards=1):
    """Returns one dict per round, from server name to results."""
    with contextlib.ExitStack() as running:
        servers = [running.enter_context(launch.Server(name, program, cpus=[0], shards=shards, options=case.server_options(program)))
                   for name, program in programs.items()]  # fmt: skip
        for server in servers:
            fill(server, case)
        return [{server.name: timed_run(server, case, options.seconds) for server in servers} for _ in range(options.rounds)]


def measure_memory(case, programs, options):
    """Like measure_cpu, with new servers in every round."""

    def run(name):
        with launch.Server(name, programs[name], cpus=[0]) as server:
            return fill(server, case)

    return [{name: run(name) for name in programs} for _ in range(options.rounds)]


def cost(result):
    return result.get("server_cpu_us") or result["bytes_per_key"]


def cell(result):
    if "bytes_per_key" in result:
        return f"{report.number(cost(result))} B/key"
    rate = report.number(result["ops_per_s"] / 1e3)
    return f"{report.number(cost(result))} µs ({rate}k op/s, {result['kernel_share']:.0%} kernel)"


def table(medians, programs):
    own = [name for name, program in programs.items() if program.is_basalt]
    peers = [name for name in programs if name not in own]
    rows = [[title, *map(cell, row.values()), *(f"{cost(row[name]) / min(cost(row[peer]) for peer in peers):.2f}" for name in own)]
            for title, row in medians.items()]  # fmt: skip
    return report.table(["Server CPU per operation, or memory", *programs, *(f"{name} / best peer" for name in own)], rows)


def command_lines(cases, seconds):
    lines = [f'M="{PINNED} memtier_benchmark {COMMON}"']
    for title, case in cases.items():
        lines += [f"# {title}" + f" ({case.cache_megabytes} MiB)" * bool(case.cache_megabytes), f"$M {case.fill_args()}"]
        if case.timed:
            lines.append(f"$M {case.timed_args(seconds)}")
    return lines


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--seconds", type=int, default=1, help="duration of each run")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--shards", type=launch.count, nargs="+", default=[1, 16], help="Basalt's shard counts")
    parser.add_argument("--only", type=launch.pattern, default="", help="run only the cases whose title matches this regular expression")
    options = parser.parse_args()
    if options.write:
        from lib import chart  # needs matplotlib, so the scripts that import this one must not depend on it

    cases = {title: case for title, case in CASES.items() if re.search(options.only, title)}
    programs = launch.by_shards(launch.parse(options.server), options.shards)
    if all(program.is_basalt for program in programs.values()):
        parser.error("give at least one server other than Basalt")
    rounds, medians = {}, {}
    for title, case in cases.items():
        print(f"# {title}", file=sys.stderr)
        rounds[title] = (measure_cpu if case.timed else measure_memory)(case, programs, options)
        medians[title] = {name: load.medians([row[name] for row in rounds[title]]) for name in programs}
    client, commands = host.output("memtier_benchmark", "--version").splitlines()[0], command_lines(cases, options.seconds)
    text = "\n".join([table(medians, programs), "", "```sh", f"# {client}", *commands, "```"])
    arguments = {title: f"{case.data_args()} {case.timed}".strip() for title, case in cases.items()}
    data = {"client": client, "commands": commands, "arguments": arguments, "rounds": rounds}
    report.publish("memtier", text, data, programs, options.write)
    if options.write:
        values = {title: {name.replace("basalt", "Basalt"): cost(result) for name, result in row.items() if not programs[name].is_memcached}
                  for title, row in medians.items()}  # fmt: skip
        units = {title: "µs" if case.timed else "B/key" for title, case in CASES.items()}
        chart.relative_bars("memtier", "Server CPU per operation and memory per key, one core", values, units)


if __name__ == "__main__":
    main()
