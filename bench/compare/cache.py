#!/usr/bin/python3
"""A cache that gets new keys all the time, and has to lose as many: by their expiry, or by maxmemory.

    bench/compare/cache.py --write

One core; fifty clients SET keys that they never ask for again, with pipelines of 16, as fast as they can. A server
that keeps up with expiry holds about the keys of one second."""

import argparse
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import doc, host, load, subject  # noqa: E402

CASES = {
    "keys live a second": ("SET __key__ __data__ PX 1000", []),
    "64 MB, allkeys-lru": ("SET __key__ __data__", ["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru"]),
    "64 MB, volatile-lru": ("SET __key__ __data__ EX 1000", ["--maxmemory", "64mb", "--maxmemory-policy", "volatile-lru"]),
}


def measure(name, make, case, seconds):
    command, options = CASES[case]
    with subject.Server(name, make, cpus=[0], options=options) as server:
        server.wait_ready()
        run = load.run(server, cpus=[1], connections=50, pipeline=16, keys=10**9, warmup=3, seconds=seconds,
                       commands=[(command, 1)])  # fmt: skip
        return [f"{case}: {name}", f"{run['server_cpu_us']:.2f}", f"{run['ops_per_s']:,.0f}", f"{run['p99_us']:,.0f}",
                f"{server.call('DBSIZE'):,}", f"{server.rss_bytes() / 1e6:.0f}"]  # fmt: skip


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--subject", action="append")
    parser.add_argument("--write", action="store_true", help="put the results into docs/PERF.md")
    options = parser.parse_args()
    subjects = subject.parse(options.subject or ["redis", "basalt"])
    rows = [measure(name, make, case, options.seconds) for case in CASES for name, make in subjects.items()]
    table = doc.table(["one run each", "server CPU, µs", "SETs per second", "p99, µs", "keys at the end", "resident, MB"], rows)
    print(table)
    if options.write:
        doc.replace("cache", "\n\n".join([host.fingerprint_lines(host.fingerprint()), table]))


if __name__ == "__main__":
    main()
