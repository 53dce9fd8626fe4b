#!/usr/bin/python3
"""Measures how a loading server answers: the most CPU time that it uses during one INFO, and the largest step of
loading_loaded_perc between two replies.

    bench/loading/progress.py --shards 1 --shards 4

The data sets are sorted sets in an AOF, and in an RDB file many sorted sets, one huge one, or one huge string."""

import ctypes
import os
import pathlib
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report  # noqa: E402
from lib.client import Client  # noqa: E402

FILL = "for i = ARGV[1], ARGV[1] + 399 do redis.call('ZADD', KEYS[1], i * 7919 % 100003, 'member:' .. i) end"
CASES = {"AOF, sorted sets": ("everysec", 1000), "RDB, sorted sets": ("none", 1000), "RDB, one sorted set": ("none", 1),
         "RDB, one string": ("none", 0)}


def fill(client, keys, elements):
    for first in range(0, elements if keys else 0, 400):
        client("EVAL", FILL, 1, f"zset{first // 400 % keys}", first)
    if not keys:
        client("CONFIG", "SET", "rdbcompression", "no")
        client("SETRANGE", "string", elements * 256, "x")


def connect(server):
    while server.process.poll() is None:
        try:
            return Client(server.port, timeout=120)
        except OSError:
            time.sleep(0.0005)
    raise SystemExit(server.log())


def watch(server):
    """Returns the longest wait in milliseconds of the server's CPU time, the largest step, and the number of replies."""
    clock = ctypes.c_int()
    ctypes.CDLL(None).clock_getcpuclockid(server.process.pid, ctypes.byref(clock))
    waits, seen = [], []
    with connect(server) as client:
        while True:
            before = time.clock_gettime(clock.value)
            fields = client.info("persistence")
            if seen:  # the first reply also waits for the start of the process
                waits.append(time.clock_gettime(clock.value) - before)
            if str(fields["loading"]) == "0":
                return max(waits, default=0) * 1000, max((b - a for a, b in zip(seen, seen[1:])), default=100), len(seen)
            seen.append(float(fields["loading_loaded_perc"]))


def measure(name, program, shards, persistence, keys, elements):
    with tempfile.TemporaryDirectory(prefix="bench-progress-") as directory:
        settings = {"directory": directory, "persistence": persistence, "shards": shards,
                    "cpus": list(range(min(shards, os.cpu_count())))}
        with launch.Server(name, program, **settings) as server:
            server.wait_ready()
            with Client(server.port, timeout=600) as client:
                fill(client, keys, elements)
                if persistence == "none":
                    client("SAVE")
        with launch.Server(name, program, **settings) as server:
            return watch(server)


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--elements", type=int, default=400000, help="of all sorted sets; the string has 256 bytes for each")
    parser.add_argument("--shards", type=int, action="append", help="Basalt's shard count; may be repeated (default 1)")
    options = parser.parse_args()
    programs, rows = launch.parse(options.server), []
    for name, program in programs.items():
        for shards in (options.shards or [1]) if program.is_basalt else [1]:
            for case, (persistence, keys) in CASES.items():
                wait, step, replies = measure(name, program, shards, persistence, keys, options.elements)
                label = f"{name}, {shards} shard{'s' if shards > 1 else ''}" if program.is_basalt else name
                rows.append([label, case, f"{wait:.1f}", f"{step:.2f}", str(replies)])
    report.publish_table("loading_progress", ["server", "data", "longest INFO, ms of CPU", "largest step, %", "replies"], rows,
                         programs, options)


if __name__ == "__main__":
    main()
