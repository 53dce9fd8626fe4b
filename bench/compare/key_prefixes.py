#!/usr/bin/python3
"""Measures the server's CPU time for finding out what takes the memory: MEMORY PREFIXES, against `redis-cli --memkeys` on Redis.

    bench/compare/key_prefixes.py --server 'Redis 8.8=redis-server' --server basalt --write

The keys follow five naming conventions. Most are strings, and a tenth are hashes. The client has the last CPU, and the server
the others. The client's own CPU time is not counted."""

import hashlib
import os
import pathlib
import shutil
import statistics
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report  # noqa: E402
from lib.client import Client  # noqa: E402
from lib.tiered import CLIENT_CPU, SERVER_CPUS, batches  # noqa: E402

SET = b"SET %s " + b"v" * 32
# The commands that create ten keys, from a number and a hash.
WRITES = [
    *(SET % (b"user:%(n)d:" + field) for field in (b"profile", b"cart", b"settings")),
    *(SET % (b":1:views.decorators.cache.cache_" + kind + b"..GET.%(hash)s.en-us.UTC") + b" EX 86400" for kind in (b"page", b"header")),
    *(SET % (b"laravel_cache_%(hash)s" + end) + b" EX 86400" for end in (b"0", b"1")),
    *(SET % (b"session:%(hash)s" + end) + b" EX 86400" for end in (b"0", b"1")),
    b"HSET bull:mail:%(n)d name send attempts 1",
]
GROUP_COUNT = 8


def fill(server, key_count):
    template = b"\r\n".join(WRITES) + b"\r\n"
    with Client(server.port, 120) as client:
        for batch in batches(range(key_count // len(WRITES)), 500):
            client.send_raw(b"".join(template % {b"n": n, b"hash": hashlib.md5(b"%d" % n).hexdigest().encode()} for n in batch))
            for _ in range(len(batch) * len(WRITES)):
                client.file.readline()


def report_on_basalt(server):
    with Client(server.port, 600) as client:
        _, _, _, total, _, groups, *_ = client("MEMORY", "PREFIXES")
    if total[1] != server.key_count() or len(groups) != GROUP_COUNT:
        raise SystemExit(f"the report is wrong: {total}, {groups}")


def report_on_redis(server):
    cli = shutil.which("redis-cli", path=f"{pathlib.Path(server.program.path).parent}:{os.environ['PATH']}")
    if f"Sampled {server.key_count()} keys" not in subprocess.run([cli, "-p", str(server.port), "--memkeys"], check=True, capture_output=True, text=True).stdout:
        raise SystemExit("redis-cli --memkeys has not seen all keys")


def cpu_seconds(name, program, shards, options):
    with launch.Server(name, program, cpus=SERVER_CPUS or [CLIENT_CPU], shards=shards) as server:
        server.wait_ready()
        fill(server, options.keys)
        times = []
        for _ in range(options.rounds):
            before = server.cpu_seconds()
            (report_on_basalt if program.is_basalt else report_on_redis)(server)
            times.append(server.cpu_seconds() - before)
        return statistics.median(times)


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--keys", type=launch.count, default=5_000_000)
    parser.add_argument("--rounds", type=launch.count, default=3)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    if [program.is_basalt for program in programs.values()] != [False, True]:
        parser.error("name two servers: Redis, and then Basalt")
    os.sched_setaffinity(0, [CLIENT_CPU])
    redis, basalt = programs.items()
    reference, rows = cpu_seconds(*redis, 1, options), []
    for shards in (4, 64):
        seconds = cpu_seconds(*basalt, shards, options)
        rows.append([f"Server CPU for a report on {options.keys:,} keys, {shards} shards, s", report.number(reference), report.number(seconds), f"{seconds / reference:.3f}"])
    report.publish_table("key_prefixes_cpu", ["Measurement", *programs, "Ratio"], rows, programs, options)


if __name__ == "__main__":
    main()
