#!/usr/bin/python3
"""Measures an atomic slot migration (CLUSTER MIGRATION IMPORT; Redis 8.4 or later) between two nodes with one CPU each.

    bench/compare/slot_migration.py --server redis=/path/to/redis-server --server basalt

All slots but one move. The time runs from the command until both nodes report completion. Medians of alternating runs."""

import pathlib
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402
from lib.client import Client  # noqa: E402
from support.server import free_port  # noqa: E402


def wait_until(condition):
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit("the nodes made no progress")
        time.sleep(0.005)


def start_node(name, program, cpu, bus_port):
    return launch.Server(name, program, cpus=[cpu], options=["--cluster-enabled", "yes", "--cluster-port", str(bus_port)])


def cpu_seconds(server):
    """Includes Redis's snapshot process."""
    cpu = server.info("cpu")
    return server.cpu_seconds() + float(cpu["used_cpu_sys_children"]) + float(cpu["used_cpu_user_children"])


def wait_for_completion(server):
    with Client(server.port) as client:
        wait_until(lambda: "completed" in client("CLUSTER", "MIGRATION", "STATUS", "ALL")[0])


def measure(name, program, options):
    bus_port = free_port()
    with start_node(name, program, 0, bus_port) as source, start_node(name, program, 1, free_port()) as dest:
        nodes = source, dest
        for node in nodes:
            node.wait_ready()
        source.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        dest.call("CLUSTER", "MEET", "127.0.0.1", source.port, bus_port)
        wait_until(lambda: all("cluster_state:ok" in node.call("CLUSTER", "INFO") for node in nodes))
        load.fill(source, cpus=[1], keys=options.keys, data_bytes=options.value_bytes)
        keys, cpu_before, started = source.call("DBSIZE"), [cpu_seconds(node) for node in nodes], time.monotonic()
        dest.call("CLUSTER", "MIGRATION", "IMPORT", 1, 16383)
        wait_for_completion(dest)
        wait_for_completion(source)
        seconds = time.monotonic() - started
        time.sleep(1)  # the source deletes its keys in the background
        assert source.call("DBSIZE") + dest.call("DBSIZE") == keys >= options.keys
        return [seconds, *(cpu_seconds(node) - before for node, before in zip(nodes, cpu_before))]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--keys", type=int, default=1000000)
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    rounds = [[measure(name, program, options) for name, program in programs.items()] for _ in range(options.rounds)]
    medians = [[statistics.median(column) for column in zip(*runs)] for runs in zip(*rounds)]
    rows = [[name, *(f"{value:.2f}" for value in (*row, row[0] / medians[0][0]))] for name, row in zip(programs, medians)]
    header = ["server", "time, s", "source CPU, s", "destination CPU, s", "time relative to the first"]
    report.publish_table("slot_migration", header, rows, programs, options)


if __name__ == "__main__":
    main()
