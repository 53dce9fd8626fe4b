#!/usr/bin/python3
"""Measures a planned restart that keeps the keys: Basalt with `warm-restart yes`, and other servers with SHUTDOWN SAVE.

A stop lasts from SHUTDOWN until the process has exited, and a start until the data is loaded. The start follows at once, so it
finds in the page cache whatever the server has left there. Values are random bytes. Each figure is the median of the rounds.

Every server makes its file durable before it exits. The peers have their default settings for snapshots."""

import contextlib
import os
import pathlib
import statistics
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report, tiered  # noqa: E402
from lib.client import Client  # noqa: E402

TITLES = "Stop, s", "Start, s", "Stop and start, s", "CPU of both, s"


def fill(server, options):
    size = options.value_bytes
    with Client(server.port, 600) as client:
        for batch in tiered.batches(range(options.keys), tiered.BATCH):
            data = os.urandom(len(batch) * size)
            client("MSET", *(word for at, key in enumerate(batch) for word in (b"key:%012d" % key, data[at * size : (at + 1) * size])))


def ended_cpu_seconds():
    return os.times().children_user + os.times().children_system


def timed_stop(server):
    """Returns the time and the CPU time until the process has exited."""
    started, cpu = time.monotonic(), ended_cpu_seconds() + server.cpu_seconds()
    with Client(server.port, 600) as client, contextlib.suppress(ConnectionError):
        client("SHUTDOWN", *([] if server.program.is_basalt else ["SAVE"]))
    if server.process.wait() != 0:
        raise SystemExit(f"{server.name} exited with {server.process.returncode}:\n{server.log()}")
    return time.monotonic() - started, ended_cpu_seconds() - cpu


def measure(name, program, options):
    """Returns the figures of TITLES. Each round fills a new server, because loaded keys lie in memory in another order."""
    with tempfile.TemporaryDirectory(prefix="bench-") as directory:
        settings = {"cpus": sorted(os.sched_getaffinity(0))[: options.shards], "shards": options.shards, "directory": directory,
                    "options": ["--warm-restart", "yes"] if program.is_basalt else []}  # fmt: skip
        with launch.Server(name, program, **settings) as server:
            server.wait_ready()
            fill(server, options)
            stop, cpu = timed_stop(server)
        with launch.Server(name, program, **settings) as server:
            start = server.wait_ready(600)
            cpu += server.cpu_seconds()
            if server.key_count() != options.keys:
                raise SystemExit(f"{name} has lost keys:\n{server.log()}")
            server.kill()
    return stop, start, stop + start, cpu


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--keys", type=launch.count, default=5000000)
    parser.add_argument("--value-bytes", type=launch.count, default=200)
    parser.add_argument("--shards", type=launch.count, default=2)
    parser.add_argument("--rounds", type=launch.count, default=5)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    rounds = [{name: measure(name, program, options) for name, program in programs.items()} for _ in range(options.rounds)]
    rows = [[title, *(report.number(statistics.median(figures[name][at] for figures in rounds)) for name in programs)] for at, title in enumerate(TITLES)]
    report.publish_table("warm_restart", ["Measurement", *programs], rows, programs, options)


if __name__ == "__main__":
    main()
