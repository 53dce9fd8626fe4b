#!/usr/bin/python3
"""Measures throughput, latency and memory growth during BGSAVE.

    bench/compare/snapshot.py --keys 4000000 --data-bytes 500

Fifty clients overwrite random keys in one-second runs, before and during a BGSAVE. The server gets two cores, one shared
with the load generator, so that Redis's child process can run. Memory is the system-wide AnonPages, which includes
copy-on-write pages; the machine must be otherwise idle."""

import pathlib
import statistics
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import host, launch, load, report  # noqa: E402

QUIET_RUNS = 5


def anonymous_bytes():
    for line in host.read("/proc/meminfo").splitlines():
        if line.startswith("AnonPages:"):
            return int(line.split()[1]) * 1024
    raise SystemExit("/proc/meminfo has no AnonPages")


class Peak:
    """Tracks the peak of AnonPages during a `with` block."""

    def __init__(self):
        self.bytes = anonymous_bytes()
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=self.watch)

    def watch(self):
        while not self.is_over.wait(0.05):
            self.bytes = max(self.bytes, anonymous_bytes())

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.is_over.set()
        self.thread.join()


def overwrite(server, options):
    return load.run(server, cpus=[1], connections=50, pipeline=options.pipeline, seconds=1, warmup=0.05,
                    keys=options.keys, data_bytes=options.data_bytes, commands=[("SET __key__ __data__", 1)])  # fmt: skip


def is_saving(server):
    return server.info("persistence")["rdb_bgsave_in_progress"] != "0"


def medians(runs):
    return [statistics.median(run[key] for run in runs) for key in ("ops_per_s", "p99_us")]


def measure(name, program, options):
    """Returns one row matching HEADER."""
    with launch.Server(name, program, cpus=[0, 1]) as server:
        server.wait_ready()
        load.fill(server, cpus=[1], keys=options.keys, data_bytes=options.data_bytes)
        quiet = [overwrite(server, options) for _ in range(QUIET_RUNS)]
        resident, before = server.rss_bytes(), anonymous_bytes()
        with Peak() as peak:
            started = time.monotonic()
            server.call("BGSAVE")
            busy = []
            while is_saving(server):
                busy.append(overwrite(server, options))
            took = time.monotonic() - started
        persistence = server.info("persistence")
        if persistence["rdb_last_bgsave_status"] != "ok" or len(busy) < 2:
            raise SystemExit(f"{name}: the snapshot failed, or ended within {len(busy)} runs: increase --keys")
        grown = peak.bytes - before
        (ops, p99), (ops_during, p99_during) = medians(quiet), medians(busy[:-1])
        return [name, f"{ops:,.0f}", f"{ops_during:,.0f}", f"{ops_during / ops:.2f}", f"{p99:,.0f}",
                f"{p99_during:,.0f}", f"{p99_during / p99:.2f}", f"{took:.1f}", f"{resident / 1e6:,.0f}", f"{grown / 1e6:,.0f}",
                f"{100 * grown / resident:.1f}"]  # fmt: skip


HEADER = ["server", "SET/s before", "SET/s during", "ratio", "p99 before, µs", "p99 during, µs", "ratio", "BGSAVE, s",
          "RSS, MB", "growth, MB", "growth, %"]  # fmt: skip


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--keys", type=int, default=2000000)
    parser.add_argument("--data-bytes", type=int, default=1000)
    parser.add_argument("--pipeline", type=int, default=1)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    rows = [measure(name, program, options) for name, program in programs.items()]
    report.publish_table("snapshot", HEADER, rows, programs, options)


if __name__ == "__main__":
    main()
