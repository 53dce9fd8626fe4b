#!/usr/bin/python3
"""What `appendfsync always` costs, disk by disk: throughput, and the latency of reads that are none of its business.

    bench/compare/disks.py --disk own      the disk of the temporary folder (TMPDIR); all others need root
    bench/compare/disks.py --write         all of them, into docs/PERF.md

Throughput: fifty clients in a closed loop. The ceiling keeps nothing and never waits for the disk: no server can be
further ahead of Redis than it is. Latency: beside fifty writers, ten clients read keys that nobody writes, on a
schedule, and each latency counts from when the read was due. On each disk the servers are measured in turn; a ratio is
the median of those within the rounds."""

import argparse
import contextlib
import json
import pathlib
import statistics
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import disk, doc, host, load, subject  # noqa: E402

DISKS = {
    "own": ("the machine's own", disk.own),
    "journal": ("ext4 with a journal, in a file on it", disk.journal),
    "250": ("simulated, 0.25 ms a write", lambda: disk.simulated(250)),
    "1000": ("simulated, 1 ms a write", lambda: disk.simulated(1000)),
}
SET, GET = "SET __key__ __data__", "GET __key__"
LOADS = {"all write": [(SET, 1)], "one write in ten": [(SET, 1), (GET, 9)]}
SERVERS = ("ceiling", "redis", "basalt")
POLICIES = ("everysec", "always")
COMMON = {"cpus": [1], "keys": 100000}
READS_PER_S = 2000


def start(running, folder, name, policy):
    directory = folder / f"{name}-{policy}"
    directory.mkdir()
    server = subject.Server(name, subject.KNOWN[name], cpus=[0], persistence=policy, directory=directory)
    running.enter_context(server).wait_ready()
    for prefix in ("key:", "r:"):
        load.fill(server, **COMMON, data_bytes=32, key_prefix=prefix)
    return server


def throughput(server, seconds, commands):
    return load.run(server, **COMMON, connections=50, seconds=seconds, warmup=0.1, commands=commands)["ops_per_s"]


def bystanders_p99_us(server, seconds):
    writers = load.argv(server, **COMMON, connections=50, seconds=seconds + 0.4, warmup=0.1, commands=[(SET, 1)])
    with subprocess.Popen(writers, stdout=subprocess.PIPE, text=True) as writing:
        reads = load.run(server, **COMMON, connections=10, seconds=seconds, warmup=0.3, rate=READS_PER_S,
                         key_prefix="r:", commands=[(GET, 1)])  # fmt: skip
        written = json.loads(writing.communicate()[0])
    if written["errors"]:
        raise SystemExit(f"{server.name}: {written['first_error']}")
    return reads["p99_us"]


def measure(folder, rounds, seconds):
    """Load -> a list of rounds, each from a server's name to its figure. A percentile needs fewer and longer ones."""
    results = {"append_us": disk.append_us(folder)}
    with contextlib.ExitStack() as running:
        servers = {name: start(running, folder, name, "always") for name in SERVERS}
        for name, commands in LOADS.items():
            results[name] = [{s: throughput(servers[s], seconds, commands) for s in SERVERS} for _ in range(rounds)]
        read = {"redis": servers["redis"], "everysec": start(running, folder, "basalt", "everysec"), "always": servers["basalt"]}
        results["reads"] = [{s: bystanders_p99_us(read[s], 4 * seconds) for s in read} for _ in range(rounds // 2 + 1)]
    return results


def middle(rounds, name):
    return f"{statistics.median(figures[name] for figures in rounds):,.0f}"


def ratio(rounds, above, below):
    return f"{statistics.median(figures[above] / figures[below] for figures in rounds):.2f} x"


def tables(results):
    parts = []
    for name in LOADS:
        rows = [[shown, *(middle(row[name], s) for s in SERVERS), ratio(row[name], "ceiling", "redis"),
                 ratio(row[name], "basalt", "redis")] for shown, row in results.items()]  # fmt: skip
        parts.append(doc.table([f"{name}, op/s", *SERVERS, "ceiling / redis", "basalt / redis"], rows))
    rows = [[shown, *(middle(row["reads"], s) for s in ("redis", *POLICIES)), ratio(row["reads"], "always", "everysec")]
            for shown, row in results.items()]  # fmt: skip
    header = ["p99 of reads beside writers, µs", "redis, always", "basalt, everysec", "basalt, always", "always / everysec"]
    appends = ", ".join(f"{row['append_us']:,.0f}" for row in results.values())
    return "\n\n".join([*parts, doc.table(header, rows), f"To append 3,000 bytes and sync them took on these disks: {appends} µs."])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--disk", action="append", choices=DISKS, help="may be repeated (default: all)")
    parser.add_argument("--seconds", type=float, default=0.5, help="of each run")
    parser.add_argument("--rounds", type=int, default=21)
    parser.add_argument("--write", action="store_true", help="put the results into docs/PERF.md")
    options = parser.parse_args()
    mark = host.fingerprint()
    results = {}
    for name in options.disk or DISKS:
        shown, make = DISKS[name]
        print(f"# measuring on: {shown}", flush=True)
        with make() as folder:
            results[shown] = measure(folder, options.rounds, options.seconds)
    print(tables(results))
    if options.write:
        doc.save("disks", {"machine": mark, "results": results})
        doc.replace("disks", "\n\n".join([host.fingerprint_lines(mark), tables(results)]))


if __name__ == "__main__":
    main()
