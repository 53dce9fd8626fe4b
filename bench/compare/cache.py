#!/usr/bin/python3
"""Measures expiry and eviction under a continuous stream of new keys.

Fifty clients SET new keys with pipeline 16 against one core. With a TTL of 1 s, a server that keeps up with expiry
holds about one second's worth of keys."""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402

CASES = {
    "TTL 1 s": ("SET __key__ __data__ PX 1000", []),
    "64 MB, allkeys-lru": ("SET __key__ __data__", ["--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru"]),
    "64 MB, volatile-lru": ("SET __key__ __data__ EX 1000", ["--maxmemory", "64mb", "--maxmemory-policy", "volatile-lru"]),
}


def measure(name, program, case, seconds):
    command, options = CASES[case]
    with launch.Server(name, program, cpus=[0], options=options) as server:
        server.wait_ready()
        run = load.run(server, cpus=[1], connections=50, pipeline=16, keys=10**9, warmup=3, seconds=seconds,
                       commands=[(command, 1)])  # fmt: skip
        return [f"{case}: {name}", f"{run['server_cpu_us']:.2f}", f"{run['ops_per_s']:,.0f}", f"{run['p99_us']:,.0f}",
                f"{server.call('DBSIZE'):,}", f"{server.rss_bytes() / 1e6:.0f}"]  # fmt: skip


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--seconds", type=float, default=10)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    rows = [measure(name, program, case, options.seconds) for case in CASES for name, program in programs.items()]
    header = ["case", "server CPU, µs", "SET/s", "p99, µs", "final key count", "RSS, MB"]
    report.publish_table("cache", header, rows, programs, options)


if __name__ == "__main__":
    main()
