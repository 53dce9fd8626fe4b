#!/usr/bin/python3
"""Measures what real applications cost the server: CPU time, messages between shards and stopped shards, for each operation.

    bench/compare/application_costs.py --server 'Redis 8.8=PATH' --server basalt

The applications are those of test/applications, which also checks their results. `cmake/setup.sh test` and `cmake/setup.sh long` install them.
Each application gets new servers, and runs once for each of them. After a warm-up, these pairs take turns in every round.
The servers are confined to the first CPU, whatever their shard count, and the applications to the others.
CPU time includes the server's periodic work during the turn. The slow log is off, because its entries would count as messages.

Each figure is the median of the rounds. A ratio divides by the first server's CPU time in the same round.

The applications have few connections, so the load is light. The CPU time includes switches between the shards'
threads, which cores of their own would not have. Stopped shards counts each stop once for each of its shards, and a
rollback is a run of a script that had to be repeated."""

import contextlib
import os
import pathlib
import re
import statistics
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "bench"), str(ROOT / "test")]

from applications.harness import APPLICATIONS, SHARD_COUNTS, running  # noqa: E402
from lib import launch, report  # noqa: E402
from support.counts import counting  # noqa: E402
from support.resp import Client  # noqa: E402

COLUMNS = {"cpu_us": "CPU, µs", "ratio": "Ratio", "messages": "Messages", "stopped_shards": "Stopped shards", "rollbacks": "Rollbacks"}


def measure_turn(server, step, count):
    with Client(server.port) as client, counting(client) if server.program.is_basalt else contextlib.nullcontext() as counted:
        before = server.cpu_seconds()
        step("work", count)
        totals = {"cpu_us": (server.cpu_seconds() - before) * 1e6}
    if counted:
        totals |= {"messages": counted.messages, "stopped_shards": counted.shard_stops, "rollbacks": counted.rollbacks}
    return {field: total / count for field, total in totals.items()}


def measure(application, programs, cpu, rounds):
    """Returns {server: {field: [the figure of each round]}}."""
    results = {name: {} for name in programs}
    with contextlib.ExitStack() as stack:
        pairs = []
        for name, program in programs.items():
            server = stack.enter_context(launch.Server(name, program, cpus=[cpu], options=["--slowlog-log-slower-than", "-1"]))
            server.wait_ready()
            pairs.append((server, stack.enter_context(running(application, server.port))))
        for _, step in pairs:
            step("work", application.count // 4)
        for _ in range(rounds):
            turns = {server.name: measure_turn(server, step, application.count) for server, step in pairs}
            reference = turns[next(iter(programs))]["cpu_us"]
            for name, turn in turns.items():
                for field, figure in (turn | {"ratio": turn["cpu_us"] / reference}).items():
                    results[name].setdefault(field, []).append(round(figure, 3))
            pairs.append(pairs.pop(0))
    return results


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--shards", type=launch.count, nargs="+", default=SHARD_COUNTS)
    parser.add_argument("--rounds", type=launch.count, default=3)
    parser.add_argument("--only", type=launch.pattern, default="", help="run only the applications whose name matches this regular expression")
    options = parser.parse_args()
    programs = launch.by_shards(launch.parse(options.server), options.shards)
    chosen = {name: application for name, application in APPLICATIONS.items() if re.search(options.only, name)}
    if not chosen:
        parser.error(f"--only matches none of: {'; '.join(APPLICATIONS)}")
    if missing := [application.package for application in chosen.values() if not application.version()]:
        parser.error(f"needs {', '.join(missing)}: run `cmake/setup.sh test` and `cmake/setup.sh long`")
    cpu, *other_cpus = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(0, other_cpus or [cpu])
    results, rows = {}, []
    for name, application in chosen.items():
        print(f"# {name}", file=sys.stderr)
        servers = measure(application, programs, cpu, options.rounds)
        results[name] = {"version": application.version(), "operation": application.operation, "count": application.count, "servers": servers}
        rows += [[name, server, *(report.number(statistics.median(figures[field])) if field in figures else "" for field in COLUMNS)]
                 for server, figures in servers.items()]  # fmt: skip
    data = {"settings": {"rounds": options.rounds, "shards": options.shards}, "results": results}
    report.publish("applications", report.table(["Per operation", "Server", *COLUMNS.values()], rows), data, programs, options.write)


if __name__ == "__main__":
    main()
