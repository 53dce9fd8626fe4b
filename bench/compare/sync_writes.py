#!/usr/bin/python3
"""Measures writes that one replica has confirmed: with one WAIT per pipeline, and in Basalt with min-replicas-to-ack 1.

Fifty connections send pipelines of 16 SETs to one shard. Each server has a replica of its own kind. With two CPUs the
replica shares one with the load generator."""

import os
import pathlib
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402

PIPELINE = 16
SETS = ["SET __key__ __data__"] * PIPELINE
MODES = {"asynchronous": (SETS, 0), "WAIT 1 0 per pipeline": ([*SETS, "WAIT 1 0"], 0), "min-replicas-to-ack 1": (SETS, 1)}


def measure(name, program, mode, seconds):
    """SETs per second, and the CPU time of the primary per SET in microseconds."""
    commands, acks = MODES[mode]
    replica_cpu = min(2, len(os.sched_getaffinity(0)) - 1)
    with launch.Server(name, program, cpus=[0], options=["--repl-diskless-sync-delay", "0"]) as primary:
        primary.wait_ready()
        with launch.Server(name, program, cpus=[replica_cpu], options=["--replicaof", "127.0.0.1", str(primary.port)]):
            primary.call("SET", "first", "1")
            if primary.call("WAIT", "1", "10000") != 1:
                raise SystemExit(f"{name}: the replica did not attach")
            if acks:
                primary.call("CONFIG", "SET", "min-replicas-to-ack", str(acks))
            run = load.run(primary, cpus=[1], connections=50, seconds=seconds, data_bytes=32, commands=[(" ; ".join(commands), 1)])
    return run["ops_per_s"] * PIPELINE, run["server_cpu_us"] / PIPELINE


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    cases = [(name, mode) for name, program in programs.items() for mode, (_, acks) in MODES.items()
             if program.is_basalt or not acks]  # fmt: skip
    results = {case: [] for case in cases}
    for _ in range(options.rounds):
        for name, mode in cases:
            results[name, mode].append(measure(name, programs[name], mode, options.seconds))
    medians = {case: [statistics.median(column) for column in zip(*runs)] for case, runs in results.items()}
    base = medians[cases[1]][0]
    rows = [[f"{name}, {mode}", f"{rate:,.0f}", f"{rate / base:.2f} x", f"{cpu_us:.2f}"]
            for (name, mode), (rate, cpu_us) in medians.items()]  # fmt: skip
    header = [f"SET, 50 x {PIPELINE}", "per second", f"over {cases[1][0]} with WAIT", "primary's CPU, µs per SET"]
    report.publish_table("sync_writes", header, rows, programs, options)


if __name__ == "__main__":
    main()
