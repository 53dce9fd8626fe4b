#!/usr/bin/python3
"""Measures read latency while a large sorted set is deleted.

    bench/compare/big_delete.py --elements 10000000

Readers send at a fixed rate (open loop) in two runs. During the second, another client deletes the set with DEL."""

import pathlib
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402

SECONDS = 8  # long enough for a blocked server to catch up within the run


def readers(server, rate):
    return load.run(server, cpus=[1], connections=10, seconds=SECONDS, warmup=0.3, rate=rate, keys=1000, key_prefix="r:",
                    commands=[("GET __key__", 1)])  # fmt: skip


def measure(name, program, options):
    with launch.Server(name, program, cpus=[0]) as server:
        server.wait_ready()
        load.fill(server, cpus=[1], keys=1000, data_bytes=32, key_prefix="r:")
        count = options.elements | 1
        load.run(server, cpus=[1], requests=count, keys=count, key_dist="sequential", key_prefix="", connections=4, pipeline=64,
                 commands=[("ZADD big __key__ __key__", 1)])  # fmt: skip
        quiet = readers(server, options.rate)
        took = []

        def delete():
            time.sleep(2)
            started = time.monotonic()
            server.call("DEL", "big")
            took.append(time.monotonic() - started)

        thread = threading.Thread(target=delete)
        thread.start()
        busy = readers(server, options.rate)
        thread.join()
        return [name, f"{took[0] * 1000:,.1f}", f"{quiet['max_us'] / 1000:,.1f}", f"{busy['max_us'] / 1000:,.1f}",
                f"{busy['p99_9_us'] / 1000:,.2f}"]  # fmt: skip


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--elements", type=int, default=10000000)
    parser.add_argument("--rate", type=int, default=2000, help="reads per second")
    options = parser.parse_args()
    programs = launch.parse(options.server)
    rows = [measure(name, program, options) for name, program in programs.items()]
    header = ["server", "DEL, ms", "max read before, ms", "max read during, ms", "p99.9 during, ms"]
    report.publish_table("big_delete", header, rows, programs, options)


if __name__ == "__main__":
    main()
