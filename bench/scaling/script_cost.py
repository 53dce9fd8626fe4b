#!/usr/bin/python3
"""Measures how the time of a script depends on the size of the value that it changes (ADR 111).

    bench/scaling/script_cost.py

Each script makes one small change. It has only declared keys, or an undeclared key of its own shard, or it also reads other shards
and is rolled back. Every call is the first of its script. Times are medians of round trips to a server with four shards."""

import os
import pathlib
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch  # noqa: E402
from lib.resp import Client  # noqa: E402

CALLS = 5
# The arguments of redis.call that add element i, and those of the measured change.
TYPES = {
    "string": ("'setrange', KEYS[1], i * 100, 'x'", "'setrange', KEYS[1], 500, ARGV[1]"),
    "list": ("'rpush', KEYS[1], 'element:' .. i", "'rpush', KEYS[1], ARGV[1]"),
    "set": ("'sadd', KEYS[1], 'member:' .. i", "'sadd', KEYS[1], ARGV[1]"),
    "hash": ("'hset', KEYS[1], 'field:' .. i, i", "'hset', KEYS[1], ARGV[1], 1"),
    "zset": ("'zadd', KEYS[1], i, 'member:' .. i", "'zadd', KEYS[1], 500, ARGV[1]"),
    "stream": ("'xadd', KEYS[1], '*', 'f', i", "'xadd', KEYS[1], '*', 'f', ARGV[1]"),
}
ENDINGS = {
    "declared": "",
    "undeclared": "redis.call('exists', KEYS[1] .. ':other')",
    "rolled back": "for i = 1, 30 do redis.call('exists', 'other:' .. i) end",
}


def median_ms(client, script):
    times = []
    for _ in range(CALLS):
        unique = time.monotonic_ns()
        begun = time.perf_counter()
        client.call("EVAL", f"{script} return {unique}", 1, "{k}", unique)
        times.append((time.perf_counter() - begun) * 1000)
    return statistics.median(times)


def main():
    options = launch.argument_parser(__doc__).parse_args()
    for name, program in launch.parse(options.server).items():
        with launch.Server(name, program, cpus=list(range(min(4, os.cpu_count()))), shards=4) as server:
            server.wait_ready()
            print(f"{name}, ms with 1,000 / 1,000,000 elements of a collection or 100 bytes of a string")
            with Client(server.port, 120) as client:
                for kind, (fill, change) in TYPES.items():
                    times = {ending: [] for ending in ENDINGS}
                    for first, last in ((1, 1000), (1001, 1000000)):
                        client.call("EVAL", f"for i = {first}, {last} do redis.call({fill}) end", 1, "{k}")
                        for ending, text in ENDINGS.items():
                            times[ending].append(median_ms(client, f"redis.call({change}) {text}"))
                    client.call("FLUSHALL", "SYNC")
                    print(f"{kind:8}", *(f"{ending}: {small:.2f} / {large:.2f} " for ending, (small, large) in times.items()))


if __name__ == "__main__":
    main()
