#!/usr/bin/python3
"""Measures `appendfsync always` on several disks: throughput, and the latency of unrelated reads.

    bench/compare/disks.py --disk local    the disk of TMPDIR; the others require root
    bench/compare/disks.py --server redis=PATH
    bench/compare/disks.py --shards 1 16 64    compares shard counts instead

Throughput: fifty clients in a closed loop. The ceiling stores nothing, so it is the upper bound. Latency: while fifty
clients write, ten others read unrelated keys at a fixed rate (open loop). Rounds are interleaved; a ratio is the median
of the per-round ratios. --server replaces the executable of ceiling, redis or basalt.

With --shards, --connections clients send SET to any servers given by --server. A server has one half of the CPUs, and the
clients have the other. The device's writes and flushes include those of other programs."""

import contextlib
import json
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import disk, launch, load, report  # noqa: E402

DISKS = {
    "local": ("local disk", disk.local),
    "journal": ("journaled ext4 image", disk.journal),
    "250": ("simulated, 0.25 ms per write", lambda: disk.simulated(250)),
    "1000": ("simulated, 1 ms per write", lambda: disk.simulated(1000)),
    "4000": ("simulated, 4 ms per write", lambda: disk.simulated(4000)),
}
SET, GET = "SET __key__ __data__", "GET __key__"
LOADS = {"SET": [(SET, 1)], "1 SET : 9 GET": [(SET, 1), (GET, 9)]}
SERVERS = ("ceiling", "redis", "basalt")
POLICIES = ("everysec", "always")
COMMON = {"cpus": [1], "keys": 100000}
READS_PER_S = 2000


def start(running, programs, mount, name, policy):
    directory = mount / f"{name}-{policy}"
    directory.mkdir()
    server = launch.Server(name, programs[name], cpus=[0], persistence=policy, directory=directory)
    running.enter_context(server).wait_ready()
    for prefix in ("key:", "r:"):
        load.fill(server, **COMMON, data_bytes=32, key_prefix=prefix)
    return server


def throughput(server, seconds, commands):
    return load.run(server, **COMMON, connections=50, seconds=seconds, warmup=0.1, commands=commands)["ops_per_s"]


def read_p99_us(server, seconds):
    writers = load.argv(server, **COMMON, connections=50, seconds=seconds + 0.4, warmup=0.1, commands=[(SET, 1)])
    with subprocess.Popen(writers, stdout=subprocess.PIPE, text=True) as writing:
        reads = load.run(server, **COMMON, connections=10, seconds=seconds, warmup=0.3, rate=READS_PER_S,
                         key_prefix="r:", commands=[(GET, 1)])  # fmt: skip
        written = json.loads(writing.communicate()[0])
    if written["errors"]:
        raise SystemExit(f"{server.name}: {written['first_error']}")
    return reads["p99_us"]


def measure(programs, mount, rounds, seconds):
    """Returns workload -> rounds, each a dict from server name to result. Latency uses fewer, longer rounds."""
    results = {"append_us": disk.append_us(mount)}
    with contextlib.ExitStack() as running:
        servers = {name: start(running, programs, mount, name, "always") for name in SERVERS}
        for name, commands in LOADS.items():
            results[name] = [{s: throughput(servers[s], seconds, commands) for s in SERVERS} for _ in range(rounds)]
        read = {"redis": servers["redis"], "everysec": start(running, programs, mount, "basalt", "everysec"), "always": servers["basalt"]}
        results["reads"] = [{s: read_p99_us(read[s], 4 * seconds) for s in read} for _ in range(rounds // 2 + 1)]
    return results


def median(rounds, name):
    return f"{statistics.median(stats[name] for stats in rounds):,.0f}"


def ratio(rounds, numerator, denominator):
    return f"{statistics.median(stats[numerator] / stats[denominator] for stats in rounds):.2f} x"


def tables(results):
    parts = []
    for name in LOADS:
        rows = [[label, *(median(row[name], s) for s in SERVERS), ratio(row[name], "ceiling", "redis"),
                 ratio(row[name], "basalt", "redis")] for label, row in results.items()]  # fmt: skip
        parts.append(report.table([f"{name}, op/s", *SERVERS, "ceiling / redis", "basalt / redis"], rows))
    rows = [[label, *(median(row["reads"], s) for s in ("redis", *POLICIES)), ratio(row["reads"], "always", "everysec")]
            for label, row in results.items()]  # fmt: skip
    header = ["p99 of reads during writes, µs", "redis, always", "basalt, everysec", "basalt, always", "always / everysec"]
    appends = ", ".join(f"{row['append_us']:,.0f}" for row in results.values())
    return "\n\n".join([*parts, report.table(header, rows), f"Time to append and fdatasync 3,000 bytes, per disk: {appends} µs."])


def measure_shards(programs, mount, options):
    """Returns a table row for each server and shard count."""
    cpus = sorted(os.sched_getaffinity(0))
    server_cpus, load_cpus = cpus[:max(len(cpus) // 2, 1)], cpus[len(cpus) // 2:]
    runs = {(name, shards): [] for name in programs for shards in (options.shards if programs[name].is_basalt else options.shards[:1])}
    for _ in range(options.rounds):
        for (name, shards), results in runs.items():
            with tempfile.TemporaryDirectory(dir=mount) as directory, launch.Server(
                    name, programs[name], cpus=server_cpus, shards=shards, persistence="always", directory=directory) as server:
                server.wait_ready()
                settings = {"cpus": load_cpus, "keys": COMMON["keys"], "connections": options.connections, "commands": LOADS["SET"], "warmup": 0}
                load.run(server, **settings, seconds=0.2)
                before = disk.write_requests(mount)
                result = load.run(server, **settings, seconds=options.seconds)
                writes, flushes = ((end - begin) / options.seconds for begin, end in zip(before, disk.write_requests(mount)))
                results.append(result | {"writes": writes, "flushes": flushes})
    rates = {case: load.medians(results)["ops_per_s"] for case, results in runs.items()}
    return [[name, shards, median(results, "ops_per_s"), f"{rates[name, shards] / rates[name, options.shards[0]]:.2f}",
             *(median(results, figure) for figure in ("p50_us", "p99_us", "writes", "flushes"))] for (name, shards), results in runs.items()]


def compare_shards(options):
    programs, rows = launch.parse(options.server), []
    for name in options.disk or DISKS:
        label, open_disk = DISKS[name]
        with open_disk() as mount:
            rows += [[label, *row] for row in measure_shards(programs, mount, options)]
    header = ["disk", "server", "shards", "SET/s", "relative", "p50, µs", "p99, µs", "device writes/s", "flushes/s"]
    report.publish_table("disks_shards", header, rows, programs, options)


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--disk", action="append", choices=DISKS, help="may be repeated (default: all)")
    parser.add_argument("--seconds", type=float, default=0.5, help="duration of each run")
    parser.add_argument("--rounds", type=int, default=21)
    parser.add_argument("--shards", type=launch.count, nargs="+", help="shard counts to compare")
    parser.add_argument("--connections", type=launch.count, default=256, help="with --shards")
    options = parser.parse_args()
    if options.shards:
        compare_shards(options)
        return
    programs = launch.parse([*SERVERS, *(options.server or [])])
    if len(programs) > len(SERVERS):
        parser.error(f"the name in --server must be one of {', '.join(SERVERS)}")
    results = {}
    for name in options.disk or DISKS:
        label, open_disk = DISKS[name]
        print(f"# measuring on: {label}", flush=True)
        with open_disk() as mount:
            results[label] = measure(programs, mount, options.rounds, options.seconds)
    report.publish("disks", tables(results), {"results": results}, programs, options.write)


if __name__ == "__main__":
    main()
