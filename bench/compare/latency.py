#!/usr/bin/python3
"""Measures the p99 latency at a fixed request rate, before and during BGSAVE and an AOF rewrite.

    bench/compare/latency.py --server 'Redis 8.8=PATH' --server 'Valkey 9.1=PATH' --server basalt

The server, with all its threads and children, runs on CPU 0 and the load generator on CPU 1. The loop is open: a request's latency
counts from when it was due. One request in eleven is a SET. A p99 is the median of those of the 100 ms windows, because shared hosts
stall now and then. Rounds are interleaved, and the table has their medians. A round takes about three minutes with three servers.

Each job runs once with the files in the temporary directory, and once in memory. The latter shows the server's own share: a virtual
machine may be stopped while its host writes to the disk."""

import itertools
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402

QUIET_S, WINDOW_S = 1.5, 0.1
JOBS = {"BGSAVE": ("none", "rdb_bgsave_in_progress", "rdb_last_bgsave_status"),
        "BGREWRITEAOF": ("everysec", "aof_rewrite_in_progress", "aof_last_bgrewrite_status")}
PLACES = {"disk": None, "tmpfs": "/dev/shm"}


def run_job(server, command):
    """Returns the times of its start and end."""
    _, running, status = JOBS[command]
    began = time.monotonic()
    server.call(command)
    while (state := server.info("persistence"))[running] != "0":
        time.sleep(WINDOW_S / 2)
    if state[status] != "ok":
        raise SystemExit(f"{server.name}: {command} has failed")
    return began, time.monotonic()


def measure(name, program, command, place, options):
    """Returns the p99 before and during the job, in ms, and its duration in s."""
    print(f"{command}, {place}: {name}", file=sys.stderr)
    data = {"keys": options.keys, "data_bytes": options.data_bytes}
    with (
        tempfile.TemporaryDirectory(dir=PLACES[place]) as directory,
        launch.Server(name, program, cpus=[0], persistence=JOBS[command][0], directory=directory) as server,
        tempfile.TemporaryFile("w+") as output,
    ):
        server.wait_ready()
        load.fill(server, cpus=[1], **data)
        subprocess.run(["sync"], check=True)
        with subprocess.Popen(load.argv(server, cpus=[1], rate=options.rate, seconds=3600, windows=True, **data), stdout=output) as client:
            try:
                time.sleep(0.5 + QUIET_S)
                began, ended = run_job(server, command)
            finally:
                client.kill()
        output.seek(0)
        windows = [[float(word) for word in line.split()[1:]] for line in output if line.startswith("window ")]
    before, during = [us for at, us in windows if at < began], [us for at, us in windows if began + WINDOW_S <= at <= ended]
    if len(during) < 3:
        raise SystemExit(f"{name}: {command} has ended within {len(during)} windows: increase --keys")
    return statistics.median(before) / 1000, statistics.median(during) / 1000, ended - began


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--keys", type=launch.count, default=2000000)
    parser.add_argument("--data-bytes", type=launch.count, default=100, help="size of a value")
    parser.add_argument("--rate", type=launch.count, default=20000, help="requests per second")
    parser.add_argument("--rounds", type=launch.count, default=3)
    options = parser.parse_args()
    programs, rows = launch.parse(options.server), []
    for command, place in itertools.product(JOBS, PLACES):
        rounds = [[measure(name, program, command, place, options) for name, program in programs.items()] for _ in range(options.rounds)]
        for name, results in zip(programs, zip(*rounds)):
            rows.append([f"{command}, {place}", name, *(f"{statistics.median(values):.2f}" for values in zip(*results))])
    report.publish_table("latency", ["job", "server", "p99 before, ms", "p99 during, ms", "duration, s"], rows, programs, options)


if __name__ == "__main__":
    main()
