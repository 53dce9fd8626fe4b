#!/usr/bin/python3
"""Replays cache traces and reports each server's miss ratio under each eviction policy.

    bench/compare/miss_ratio.py --server 'Redis 8.8=PATH' --server 'Valkey 9.1=PATH' --server basalt zipf web.trace.xz

A trace is a file (one key per line, or 32-bit big-endian keys; optionally .gz or .xz) or one of the generators zipf,
scan, loop, recency and shifting. One client sends GETs in pipelines of 16 and a SET after each miss. maxmemory is the
idle server's used_memory plus the value size and 64 bytes for a share of the distinct keys. A replay takes seconds,
which handicaps every server's LRU, because its clock counts whole seconds; the table adds a simulated exact LRU."""

import collections
import os
import pathlib
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import chart, launch, report, traces  # noqa: E402
from lib.client import Client  # noqa: E402

PIPELINE = 16
KEY_OVERHEAD_BYTES = 64


def replay(client, keys, value_bytes):
    """Returns the miss ratio. A key that misses twice in one pipeline counts once."""
    value = b"$%d\r\n%s\r\n" % (value_bytes, os.urandom(value_bytes))
    read, misses, missed = client.file.read, 0, {}
    for first in range(0, len(keys), PIPELINE):
        batch = keys[first : first + PIPELINE]
        client.sock.sendall(b"".join([b"*3\r\n$3\r\nSET\r\n$10\r\n%010d\r\n%s" % (key, value) for key in missed])
                            + b"*2\r\n$3\r\nGET\r\n$10\r\n%010d\r\n" * len(batch) % tuple(batch))  # fmt: skip
        if read(5 * len(missed)) != b"+OK\r\n" * len(missed):
            raise SystemExit("a SET was refused: use a larger --share or more --requests")
        missed = {}
        for key in batch:
            if read(5) == b"$-1\r\n":
                missed[key] = True
            else:
                read(len(value) - 5)
        misses += len(missed)
    return misses / len(keys)


def measure(program, policy, keys, capacity, options):
    with launch.Server(policy, program, cpus=sorted(os.sched_getaffinity(0)), shards=options.shards) as server:
        server.wait_ready()
        with Client(server.port, 120) as client:
            limit = int(client.info("memory")["used_memory"]) + capacity * (options.value_bytes + KEY_OVERHEAD_BYTES)
            client("CONFIG", "SET", "maxmemory-policy", f"allkeys-{policy}", "maxmemory", limit)
            return replay(client, keys, options.value_bytes)


def exact_lru(keys, capacity):
    cache, misses = collections.OrderedDict(), 0
    for key in keys:
        misses += cache.pop(key, True)
        cache[key] = False
        if len(cache) > capacity:
            cache.popitem(last=False)
    return misses / len(keys)


def measure_case(programs, keys, share, options):
    """Returns the miss ratios by label, and that of allkeys-auto divided by the peers' best (None without either)."""
    capacity = int(len(set(keys)) * share)
    ratios, peers, auto = {}, [], None
    for name, program in programs.items():
        for policy in options.policy or ("lru", "lfu", "auto"):
            if policy == "auto" and not program.is_basalt:
                continue
            ratio = ratios[f"{name} {policy}"] = measure(program, policy, keys, capacity, options)
            if policy == "auto":
                auto = ratio
            elif not program.is_basalt:
                peers.append(ratio)
    return ratios | {"exact LRU": exact_lru(keys, capacity)}, auto / min(peers) if auto and peers else None


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("trace", nargs="*", default=list(traces.GENERATORS))
    parser.add_argument("--requests", type=int, default=400000, help="at most this many per trace")
    parser.add_argument("--share", type=float, action="append", help="cache size / distinct keys (0.1); may be repeated")
    parser.add_argument("--policy", action="append", choices=["lru", "lfu", "random", "auto"])
    parser.add_argument("--value-bytes", type=int, default=1000)
    parser.add_argument("--shards", type=int, default=4)
    parser.add_argument("--plot", help="save the plot in this .svg or .png file")
    options = parser.parse_args()
    programs = launch.parse(options.server)
    results, relative = {}, {}
    for source in options.trace:
        try:
            keys = traces.load(source, options.requests)
        except OSError as error:
            parser.error(f"{error}; give a trace file or one of: {', '.join(traces.GENERATORS)}")
        if not keys:
            parser.error(f"{source} is empty")
        for share in options.share or [0.1]:
            case = f"{pathlib.Path(source).name.split('.')[0]}, {share:.0%}"
            results[case], relative[case] = measure_case(programs, keys, share, options)
    header = ["trace, cache size", *results[case]]
    rows = [[case, *(f"{ratio:.3f}" for ratio in ratios.values())] for case, ratios in results.items()]
    if all(relative.values()):
        rows = [[*row, f"{relative[row[0]]:.2f}"] for row in rows]
        rows.append(["mean", *[""] * (len(header) - 1), f"{statistics.mean(relative.values()):.3f}"])
        header.append("auto / best peer")
    report.publish_table("miss_ratio", header, rows, programs, options)
    if options.write or options.plot:
        chart.bar_panels("miss_ratio", "Miss ratio at equal maxmemory, by trace and cache size (lower is better)", results, options.plot)


if __name__ == "__main__":
    main()
