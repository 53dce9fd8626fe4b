#!/usr/bin/python3
"""Throughput and CPU time per operation with 1, 2, 4 ... shards, each on a core of its own.

    bench/scaling/scaling.py                    as many shards as there are cores
    bench/scaling/scaling.py --shards 1 --shards 2 --seconds 1 --rounds 3 --write

With random keys all but 1/shards of the commands belong to a shard other than the connection's, and multi-key commands touch
several shards. The load generator uses the remaining cores, or shares all of them if none remain. In that case only
CPU time per operation is meaningful: its increase is the cost of cross-shard messages."""

import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import chart, launch, load, report  # noqa: E402

SET = [("SET __key__ __data__", 1)]
GET = [("GET __key__", 1)]
WORKLOADS = {
    "SET, 64 x 1": {"commands": SET, "connections": 64, "pipeline": 1},
    "SET, 64 x 16": {"commands": SET, "connections": 64, "pipeline": 16},
    "GET, 64 x 16": {"commands": GET, "connections": 64, "pipeline": 16},
    "GET, 1000 x 32": {"commands": GET, "connections": 1000, "pipeline": 32},
    "MSET of 2, 64 x 16": {"commands": [("MSET __key__ __data__ __key__ __data__", 1)], "connections": 64, "pipeline": 16},
    "MGET of 8, 64 x 16": {"commands": [("MGET " + "__key__ " * 8, 1)], "connections": 64, "pipeline": 16},
}
KEYS = 100000


def shard_counts():
    counts, shards = [], 1
    while shards <= (os.cpu_count() or 1):
        counts.append(shards)
        shards *= 2
    return counts


def load_cpus(shards):
    cores = os.cpu_count() or 1
    return list(range(shards, cores)) if shards < cores else list(range(cores))


def measure(program, shards, options):
    """Workload -> medians."""
    results = {}
    with launch.Server("basalt", program, cpus=list(range(shards)), shards=shards) as server:
        server.wait_ready()
        load.fill(server, cpus=load_cpus(shards), keys=KEYS, data_bytes=32)
        for name, settings in WORKLOADS.items():
            runs = [
                load.run(
                    server, cpus=load_cpus(shards), keys=KEYS, data_bytes=32, seconds=options.seconds, warmup=0.3, **settings
                )
                for _ in range(options.rounds)
            ]
            results[name] = load.medians(runs)
            stats = results[name]
            print(
                f"{shards} shards  {name:28} {stats['server_cpu_us']:8.3f} us/op {stats['ops_per_s']:12.0f} op/s"
                f"   p99 {stats['p99_us']:6.0f} us   CPU wait {100 * stats['server_wait']:.0f} %",
                flush=True,
            )
    return results


def publish(by_shards, programs, write):
    names = list(dict.fromkeys(name for results in by_shards.values() for name in results))
    header = ["workload"] + [f"{shards} shard{'s' if shards > 1 else ''}, {what}" for shards in by_shards for what in ("µs", "op/s")]
    rows = []
    for name in names:
        row = [name]
        for results in by_shards.values():
            stats = results.get(name)
            row += [f"{stats['server_cpu_us']:.3f}", f"{stats['ops_per_s']:,.0f}"] if stats else ["", ""]
        rows.append(row)
    curves = {
        name: [(shards, results[name]["server_cpu_us"]) for shards, results in by_shards.items() if name in results]
        for name in names
        if "x 1" not in name or "x 16" in name
    }
    report.publish("scaling", report.table(header, rows), {"results": by_shards}, programs, write)
    if write:
        chart.lines("scaling", "Server CPU per operation by shard count", "shards", "µs per operation", curves)


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--shards", type=int, action="append")
    parser.add_argument("--seconds", type=float, default=1.5)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    programs = launch.parse(options.server or ["basalt"])
    if list(programs) != ["basalt"]:
        parser.error("only --server basalt=PATH is supported")
    by_shards = {}
    for shards in options.shards or shard_counts():
        by_shards[shards] = measure(programs["basalt"], shards, options)
    publish(by_shards, programs, options.write)


if __name__ == "__main__":
    main()
