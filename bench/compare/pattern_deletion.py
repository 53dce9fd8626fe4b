#!/usr/bin/python3
"""Measures the server's CPU time for deleting a tenth of the keys by pattern: Basalt with RM, the peers with SCAN and UNLINK.

    bench/compare/pattern_deletion.py --server 'Redis 8.8=redis-server' --server basalt --write

Each server has strings of 32 bytes under ten prefixes. One client deletes the keys of one prefix, and waits for each reply.
It sends `RM cursor MATCH prefix* COUNT 1000`, or SCAN with the same arguments and one UNLINK for the keys of each reply.
COUNT limits the keys that SCAN examines, but those that RM deletes. A call of RM also ends after client-turn-us.
So that the comparison does not depend on that, the peers also run with COUNT 10000, and their better result counts.
The time is that of all threads, until the freed memory has been released. The client has the last CPU, and the server the others."""

import os
import pathlib
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402
from lib.client import Client  # noqa: E402
from lib.tiered import CLIENT_CPU, SERVER_CPUS  # noqa: E402

PREFIXES = [f"app{i}:" for i in range(10)]
SHARDS = (4, 64)
COUNT, LARGE_COUNT = 1000, 10000


def rm(client, cursor, *options):
    return client("RM", cursor, *options)


def scan_and_unlink(client, cursor, *options):
    cursor, keys = client("SCAN", cursor, *options)
    return cursor, client("UNLINK", *keys) if keys else 0


def fill(server, prefix, keys):
    load.fill(server, cpus=[CLIENT_CPU], keys=keys // len(PREFIXES), data_bytes=32, key_prefix=prefix)


def deletion_cpu_ms(server, step, count, keys):
    """Deletes the keys of the first prefix, and then writes them again."""
    with Client(server.port) as client:
        before, cursor, deleted = server.cpu_seconds(), None, 0
        while cursor is None or int(cursor) != 0:
            cursor, more = step(client, cursor or 0, "MATCH", PREFIXES[0] + "*", "COUNT", count)
            deleted += more
        launch.wait_until(lambda: client.info("memory")["lazyfree_pending_objects"] == "0")
        seconds = server.cpu_seconds() - before
    if deleted != keys // len(PREFIXES):
        raise SystemExit(f"{server.name} has deleted {deleted} keys")
    fill(server, PREFIXES[0], keys)
    return seconds * 1000


def measure(name, program, shards, methods, options):
    """Returns the median time of each method, which is a step and its COUNT."""
    with launch.Server(name, program, cpus=SERVER_CPUS or [CLIENT_CPU], shards=shards) as server:
        server.wait_ready()
        for prefix in PREFIXES:
            fill(server, prefix, options.keys)
        return [statistics.median(deletion_cpu_ms(server, *method, options.keys) for _ in range(options.rounds)) for method in methods]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--keys", type=launch.count, default=5_000_000)
    parser.add_argument("--rounds", type=launch.count, default=3)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    peers = {name: program for name, program in programs.items() if not program.is_basalt}
    if not peers or len(programs) != len(peers) + 1:
        parser.error("name one Basalt and at least one peer")
    (basalt,) = programs.keys() - peers.keys()
    os.sched_setaffinity(0, [CLIENT_CPU])
    theirs = [min(measure(name, program, 1, [(scan_and_unlink, COUNT), (scan_and_unlink, LARGE_COUNT)], options)) for name, program in peers.items()]
    rows = []
    for shards in SHARDS:
        ours = measure(basalt, programs[basalt], shards, [(rm, COUNT), (scan_and_unlink, COUNT)], options)
        for title, figure in zip(("RM", "SCAN with UNLINK"), ours):
            rows.append([f"{title} on {shards} shards, CPU ms", *map(report.number, [*theirs, figure]), f"{figure / min(theirs):.3f}"])
    report.publish_table("pattern_deletion_cpu", ["Measurement", *peers, basalt, "Ratio"], rows, programs, options)


if __name__ == "__main__":
    main()
