#!/usr/bin/python3
"""Takes docs/guides/status.png: the status page after two minutes of memtier_benchmark. Needs both it and chromium on PATH.

The server gets one shard for each CPU of the first half, but at least two shards; memtier_benchmark runs on the other CPUs."""

import argparse
import os
import pathlib
import sys
import threading
import time

ROOT = pathlib.Path(__file__).resolve().parents[1]
sys.path += [str(ROOT / "test")]

from lib import launch, memtier_benchmark  # noqa: E402
from support.browser import Browser  # noqa: E402
from support.server import free_port  # noqa: E402

MARGIN_S = 5  # the load goes on until the page has its data
WORKLOAD = ["--ratio", "1:4", "--pipeline", "16", "--clients", "25", "--data-size", "100", "--key-maximum", "1000000", "--distinct-client-seed"]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=launch.count, default=122)
    parser.add_argument("--output", default=ROOT / "docs/guides/status.png")
    options = parser.parse_args()
    cpus, port = sorted(os.sched_getaffinity(0)), free_port()
    shards = max(2, len(cpus) // 2)
    own, others = cpus[:shards], cpus[shards:] or cpus
    program = launch.Program(launch.built("basalt-server"), "--metrics-port", str(port), "--maxmemory", "256mb")
    with Browser() as browser, launch.Server("Basalt", program, cpus=own, shards=shards) as server:
        server.wait_ready()
        browser.resize(1200)
        browser.open(f"http://127.0.0.1:{port}/")
        while not browser.text("#throughput"):
            time.sleep(0.1)
        browser.evaluate("void (setTimeout = () => {})")  # stops polling, so that drawing takes no CPU time from the server
        args = [*WORKLOAD, "--threads", str(max(1, len(cpus) - shards)), "--test-time", str(options.seconds + MARGIN_S)]
        load = threading.Thread(target=memtier_benchmark.run, args=(server, args, ["taskset", "-c", ",".join(map(str, others))]))
        load.start()
        load.join(options.seconds)
        if not load.is_alive():
            raise SystemExit("memtier_benchmark has failed or is not on PATH")
        browser.evaluate("poll()")
        browser.screenshot(options.output)
        load.join()
    print(options.output)


if __name__ == "__main__":
    main()
