#!/usr/bin/python3
"""Measures a replica's peak RSS during full syncs with default settings, relative to its steady RSS.

    bench/replication/sync_memory.py --server 'Redis 8.8=/path/to/redis-server' --server basalt

Both nodes have the same maxmemory, and the primary is a full cache. The steady RSS is read once the first sync has settled. More
syncs are then forced with a new replication ID, while the primary is idle or takes SETs as fast as one generator sends them.
The peak is the kernel's high-water mark over all of them."""

import contextlib
import pathlib
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import host, launch, load, report  # noqa: E402
from replication import catch_up  # noqa: E402

SETTLE_SECONDS = 2  # for the allocators to return free pages


@contextlib.contextmanager
def start(name, program, shards, options):
    arguments = ["--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes", "--maxmemory", f"{options.megabytes}mb",
                 "--maxmemory-policy", "allkeys-lru"]
    with launch.Server(name, program, cpus=[0, 1], shards=shards, options=arguments) as server:
        server.wait_ready()
        yield server


@contextlib.contextmanager
def writing(primary, shape):
    argv = load.argv(primary, **shape, seconds=3600, connections=4, pipeline=16, commands=[("SET __key__ __data__", 1)])
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL) as generator:
        try:
            yield
            assert generator.poll() is None
        finally:
            generator.kill()


def peak_bytes(primary, replica, rounds):
    pathlib.Path(f"/proc/{replica.pid}/clear_refs").write_text("5")  # resets VmHWM
    for _ in range(rounds):
        syncs = primary.info("stats")["sync_full"]
        primary.call("DEBUG", "CHANGE-REPL-ID")
        primary.call("CLIENT", "KILL", "TYPE", "replica")
        while primary.info("stats")["sync_full"] == syncs:
            time.sleep(0.02)
        catch_up(primary, replica)
    return int(host.read(f"/proc/{replica.pid}/status").split("VmHWM:")[1].split()[0]) * 1024


def measure(name, program, shards, options):
    shape = {"cpus": [1], "keys": (options.megabytes << 20) // options.value_bytes, "key_bytes": 16, "data_bytes": options.value_bytes}
    with start(name, program, min(shards, 4), options) as primary, start(name, program, shards, options) as replica:
        load.fill(primary, **shape)
        replica.call("REPLICAOF", "127.0.0.1", primary.port)
        catch_up(primary, replica)
        time.sleep(SETTLE_SECONDS)
        steady, idle = replica.rss_bytes(), peak_bytes(primary, replica, options.rounds)
        with writing(primary, shape):
            busy = peak_bytes(primary, replica, options.rounds)
    return [f"{steady / 2**20:.0f}", *(text for peak in (idle, busy) for text in (f"{peak / 2**20:.0f}", f"{peak / steady:.2f}"))]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--shards", default="1,4,16", help="of the replica")
    parser.add_argument("--megabytes", type=int, default=200)
    parser.add_argument("--value-bytes", type=int, default=200)
    parser.add_argument("--rounds", type=int, default=2)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    rows = [[name, shards if program.is_basalt else "", *measure(name, program, int(shards), options)]
            for name, program in programs.items() for shards in (options.shards.split(",") if program.is_basalt else ["1"])]
    header = ["server", "shards", "steady, MiB", "peak, idle primary, MiB", "ratio", "peak, under writes, MiB", "ratio"]
    report.publish_table("sync_memory", header, rows, programs, options)


if __name__ == "__main__":
    main()
