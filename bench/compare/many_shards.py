#!/usr/bin/python3
"""Measures what many shards cost: server CPU per command, with all shards confined to one core.

    bench/compare/many_shards.py --server 'Redis 8.8=PATH' --server 'one shard=build/release/basalt-server --shards 1' --server basalt

The method is that of memtier.py, with 64 connections and 100,000 keys of 32 B. Basalt has --shards shards, unless its
own arguments say otherwise. On one core no cache line moves, but the shards' threads share its caches and switch
contexts, which they would not do on cores of their own. Needs memtier_benchmark on PATH.

Each ratio divides the last server by another one, and is the median of the rounds' ratios.

With 16 shards, each has only four connections, so its thread wakes for every two or three commands, and its batches are
small. Each shard that a command involves adds a visit, a lock and a reply."""

import hashlib
import pathlib
import re
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

import memtier  # noqa: E402
from lib import launch, report  # noqa: E402

SCRIPT = "redis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])"


def case(timed, **more):
    return memtier.Case(32, 100000, f"-c 64 {timed}", **more)


CASES = {
    "SET:GET 1:10": case("--ratio 1:10"),
    "SET:GET 1:10, pipeline 16": case("--ratio 1:10 --pipeline 16"),
    "MGET of 10": case(f"--command 'MGET{' __key__' * 10}'"),
    "MGET of 100": case(f"--command 'MGET{' __key__' * 100}'"),
    "MSET of 10": case(f"--command 'MSET{' __key__ __data__' * 10}'"),
    # Once in 100,000 commands both keys are the same, which is an error.
    "COPY between two random keys": case("--command 'COPY __key__ __key__ REPLACE'", expected_error="are the same"),
    "A script that increments two declared keys": case(
        f"--key-prefix counter- --command 'EVALSHA {hashlib.sha1(SCRIPT.encode()).hexdigest()} 2 __key__ __key__'",
        setup=[("SCRIPT", "LOAD", SCRIPT), ("MSET", *(word for n in range(1, 100001) for word in (f"counter-{n}", 0)))],
    ),
}


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--shards", type=launch.count, default=16)
    parser.add_argument("--seconds", type=launch.count, default=1, help="duration of each run")
    parser.add_argument("--rounds", type=launch.count, default=5)
    parser.add_argument("--only", type=launch.pattern, default="", help="run only the cases whose title matches this regular expression")
    options = parser.parse_args()
    programs = launch.parse(options.server)
    *others, last = programs
    rows, ratios = [], []
    for title in filter(re.compile(options.only).search, CASES):
        print(f"# {title}", file=sys.stderr)
        rounds = memtier.measure_cpu(CASES[title], programs, options, options.shards)
        costs = {name: [memtier.cost(row[name]) for row in rounds] for name in programs}
        ratios.append([statistics.median(own / other for own, other in zip(costs[last], costs[name])) for name in others])
        rows.append([title, *map(report.number, [*map(statistics.median, costs.values()), *ratios[-1]])])
    if rows and others:
        rows.append(["Geometric mean", *[""] * len(programs), *(report.number(statistics.geometric_mean(column)) for column in zip(*ratios))])
    header = ["Server CPU per command, µs", *programs, *(f"{last} / {name}" for name in others)]
    report.publish_table("many_shards", header, rows, programs, options)


if __name__ == "__main__":
    main()
