#!/usr/bin/python3
"""Measures how long it takes to change every key while BGSAVE writes to a slow disk. Requires root and FUSE.

    bench/compare/slow_snapshot.py --server 'Redis 8.8=PATH' --server basalt

The keys are strings of random bytes. The disk is simulated, and mounted synchronously so that the page cache does not
hide it. One connection sends BGSAVE and then one command per key, in random order and in pipelines of 100. The time
runs from the reply to BGSAVE to the last reply; it is the median of the rounds. The server may use every CPU."""

import os
import pathlib
import random
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import disk, launch, report, resp  # noqa: E402

WRITES = {"EXPIRE": b"EXPIRE key:%d 1000", "SETRANGE": b"SETRANGE key:%d 5000 x", "APPEND": b"APPEND key:%d x",
          "SET": b"SET key:%d x", "DEL": b"DEL key:%d"}  # fmt: skip
PIPELINE = 100


def pipeline(client, commands):
    client.socket.sendall(b"".join(commands))
    for _ in commands:
        if (reply := client.file.readline()).startswith(b"-"):
            raise SystemExit(reply.decode())


def measure(server, write, options):
    """Returns milliseconds."""
    value, order = os.urandom(options.value_bytes), random.sample(range(options.keys), options.keys)
    with resp.Client(server.port, timeout=300) as client:
        for i in range(options.keys):
            key = b"key:%d" % i
            pipeline(client, [b"*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n" % (len(key), key, len(value), value)])
        commands = [write % i + b"\r\n" for i in order]
        client.call("BGSAVE")
        started = time.monotonic()
        for at in range(0, len(commands), PIPELINE):
            pipeline(client, commands[at:at + PIPELINE])
        elapsed = time.monotonic() - started
        client.call("FLUSHALL")  # also aborts the snapshot
        while resp.info(client, "persistence")["rdb_bgsave_in_progress"] == "1":
            time.sleep(0.01)
    return elapsed * 1000


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--keys", type=int, default=3000)
    parser.add_argument("--value-bytes", type=int, default=100000)
    parser.add_argument("--megabytes-per-s", type=int, default=10, help="of the disk")
    parser.add_argument("--shards", default="1,4,16")
    parser.add_argument("--writes", default=",".join(WRITES))
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    programs, writes, rows = launch.parse(options.server), options.writes.split(","), []
    with disk.simulated(100, options.megabytes_per_s, "sync") as mount:
        for name, program in programs.items():
            for shards in options.shards.split(",") if program.is_basalt else ["1"]:
                with launch.Server(name, program, cpus=sorted(os.sched_getaffinity(0)), shards=shards, options=["--dir", mount]) as server:
                    server.wait_ready()
                    times = [[measure(server, WRITES[write], options) for _ in range(options.rounds)] for write in writes]
                rows.append([name, shards if program.is_basalt else "", *[f"{statistics.median(ms):.1f}" for ms in times]])
    report.publish_table("slow_snapshot", ["server", "shards", *[f"{write}, ms" for write in writes]], rows, programs, options)


if __name__ == "__main__":
    main()
