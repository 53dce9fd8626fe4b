#!/usr/bin/python3
"""Measures startup time with data on disk, and the duration of SAVE.

    bench/loading/loading.py                    1 million keys, from an AOF and from an RDB file
    bench/loading/loading.py --keys 5000000 --shards 1 --shards 2 --write

The files are in the page cache: this measures the reader, not the disk. A server is ready when PING returns PONG, INFO
reports loading:0, and DBSIZE is the number of keys written. CPU time is that of the whole process until then. Shards beyond the
number of CPUs share them."""

import os
import pathlib
import shutil
import statistics
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402
from lib.resp import Client  # noqa: E402

ROUNDS = 3


def populate(name, program, directory, source, settings):
    """Fills a server in `directory` and shuts it down. Returns the seconds that SAVE took, or None for an AOF."""
    persistence = "everysec" if source == "aof" else "none"
    with launch.Server(name, program, directory=directory, persistence=persistence, **settings["placement"]) as server:
        server.wait_ready()
        load.fill(server, cpus=[1], keys=settings["keys"], data_bytes=settings["value_bytes"])
        if source != "rdb":
            return None
        started = time.monotonic()
        with Client(server.port, timeout=600) as client:
            client.call("SAVE")
        return time.monotonic() - started


def start_seconds(name, program, directory, source, settings):
    persistence = "everysec" if source == "aof" else "none"
    with launch.Server(name, program, directory=directory, persistence=persistence, **settings["placement"]) as server:
        seconds = server.wait_ready()
        keys = server.call("DBSIZE")
        if keys != settings["keys"]:
            raise SystemExit(f"{name} loaded {keys} keys instead of {settings['keys']}")
        return seconds, server.cpu_seconds()


def measure(name, program, source, settings):
    """Returns the median startup time and CPU time in seconds, and populate()'s result."""
    directory = tempfile.mkdtemp(prefix=f"bench-loading-{name}-")
    try:
        saved = populate(name, program, directory, source, settings)
        starts = [start_seconds(name, program, directory, source, settings) for _ in range(ROUNDS)]
        return *map(statistics.median, zip(*starts)), saved
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--keys", type=int, default=1000000)
    parser.add_argument("--value-bytes", type=int, default=32)
    parser.add_argument("--shards", type=int, action="append", help="Basalt's shard count; may be repeated (default 1)")
    parser.add_argument("--format", action="append", choices=["aof", "rdb"], help="default: both")
    options = parser.parse_args()
    rows = []
    programs = launch.parse(options.server)
    for name, program in programs.items():
        for shards in (options.shards or [1]) if program.is_basalt else [1]:
            placement = {"cpus": list(range(min(shards, os.cpu_count()))), "shards": shards}
            settings = {"keys": options.keys, "value_bytes": options.value_bytes, "placement": placement}
            label = f"{name}, {shards} shard{'s' if shards > 1 else ''}" if program.is_basalt else name
            for source in options.format or ("aof", "rdb"):
                seconds, cpu, saved = measure(name, program, source, settings)
                written = "" if saved is None else f"{saved:.2f}"
                rows.append([label, source, f"{seconds:.2f}", f"{cpu:.2f}", f"{options.keys / seconds / 1e6:.2f}", written])
                print(f"{label:20} {source}: {seconds:.2f} s  saved in {written or '-'} s", flush=True)
    header = ["server", "format", "load, s", "CPU, s", "million keys/s", "SAVE, s"]
    report.publish_table("loading", header, rows, programs, options)


if __name__ == "__main__":
    main()
