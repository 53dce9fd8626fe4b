#!/usr/bin/python3
"""Compares servers under the workloads in bench/scenario.

    bench/compare/compare.py                         scenario one_core: ceiling, Redis, Basalt
    bench/compare/compare.py two_shards idle         other scenarios
    bench/compare/compare.py --only '50 x 16' --seconds 0.8 --rounds 2
    bench/compare/compare.py everysec --server baseline=../old/build/release/basalt-server --server basalt

All servers stay running and are measured in interleaved rounds (A B C, A B C, ...), so that noise affects them equally.
Results are medians. A ratio is the median of the per-round ratios of the last server to each of the others.

A scenario's cases are all combinations of its first four fields:

    commands          maps a name to a list of [command, weight]
    clients           a list of [connections, pipeline]
    data_bytes        a list of value sizes
    load_variants     optional: maps a name to further load options
    load, case_load   options of basalt-load, with underscores, for all commands and for each
    setup             optional: for each command, a load that runs once beforehand
    server            cpus, shards, and persistence (none, everysec or always)
    servers, variants the default for --server; optionally, several shard counts per server
    rounds, title, about"""

import json
import os
import pathlib
import re
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import host, launch, load, report, syscalls  # noqa: E402

SCENARIOS = host.ROOT / "bench" / "scenario"


def cases_of(scenario):
    """Yields (command name, case name, value size, load settings) for every combination."""
    variants = scenario.get("load_variants", {"": {}})
    for data_bytes in scenario["data_bytes"]:
        for command_name, commands in scenario["commands"].items():
            for connections, pipeline in scenario["clients"]:
                for variant, extra in variants.items():
                    parts = [command_name, f"{connections} x {pipeline}"]
                    if len(scenario["data_bytes"]) > 1:
                        parts.append(f"{data_bytes} B")
                    if variant:
                        parts.append(variant)
                    settings = {
                        **scenario["load"], **scenario.get("case_load", {}).get(command_name, {}), **extra, "connections": connections, "pipeline": pipeline,
                        "commands": commands, "data_bytes": data_bytes,
                    }  # fmt: skip
                    yield command_name, ", ".join(parts), data_bytes, settings


def variants_of(scenario, programs):
    """Returns label -> (server name, shards). A scenario may run one server with several shard counts."""
    variants = {}
    for name in programs:
        shard_counts = scenario.get("variants", {}).get(name, {name: scenario["server"]["shards"]})
        variants.update({label: (name, shards) for label, shards in shard_counts.items()})
    return variants


class ServerPool:
    """The running servers of a scenario. The ceiling has a fixed reply, so it runs once per value size."""

    def __init__(self, scenario, programs):
        self.scenario = scenario
        self.programs = programs
        self.servers = {}
        self.filled = {}
        self.set_up = set()

    def get(self, label, name, shards, data_bytes):
        value_bytes = data_bytes if isinstance(data_bytes, int) else 32
        key = (label, value_bytes if self.programs[name].is_ceiling else None)
        if key not in self.servers:
            settings = self.scenario["server"]
            server = launch.Server(
                name, self.programs[name], cpus=settings["cpus"], shards=shards,
                persistence=settings["persistence"], value_bytes=value_bytes,
            )  # fmt: skip
            self.servers[key] = server
            server.wait_ready()
        server = self.servers[key]
        if not self.programs[name].is_ceiling and self.filled.get(key) != data_bytes:
            settings = self.scenario["load"]
            load.fill(server, cpus=settings["cpus"], keys=settings["keys"], data_bytes=data_bytes)
            self.filled[key] = data_bytes
        return server

    def prepare(self, label, server, command_name, data_bytes):
        """Runs the scenario's setup for a command, once per server."""
        setup = self.scenario.get("setup", {}).get(command_name)
        if setup and (label, command_name) not in self.set_up:
            settings = self.scenario["load"]
            load.run(server, **{"cpus": settings["cpus"], "key_prefix": settings.get("key_prefix"), "connections": 4,
                                "pipeline": 64, "data_bytes": data_bytes, **setup})  # fmt: skip
            self.set_up.add((label, command_name))

    def stop(self):
        for server in self.servers.values():
            server.stop()


def measure(scenario, programs, options):
    """Case name -> variant -> medians."""
    variants = variants_of(scenario, programs)
    pool = ServerPool(scenario, programs)
    results = {}
    try:
        for command_name, case, data_bytes, settings in cases_of(scenario):
            if not re.search(options.only, case):
                continue
            runs = {label: [] for label in variants}
            servers = {label: pool.get(label, *variant, data_bytes) for label, variant in variants.items()}
            for label, server in servers.items():
                pool.prepare(label, server, command_name, data_bytes)
            # Each round uses a new seed: repeating a ZADD with the same scores would change nothing.
            for seed in range(1, 1 + scenario["rounds"]):
                for label, server in servers.items():
                    if scenario["server"]["persistence"] != "none":
                        os.sync()  # keeps the previous server's writeback out of this run
                    runs[label].append(load.run(server, **settings, seed=seed))
            results[case] = {label: load.medians(rounds) for label, rounds in runs.items()}
            for label, rounds in runs.items():
                results[case][label]["server_cpu_us_by_round"] = [round(run["server_cpu_us"], 4) for run in rounds]
            if options.syscalls:
                for label, server in servers.items():
                    results[case][label]["syscalls"] = syscalls.per_operation(server, settings)
            print_case(case, results[case])
    finally:
        pool.stop()
    return results


def print_case(case, row):
    print(case)
    for label, stats in row.items():
        print(
            f"    {label:20} {stats['server_cpu_us']:8.3f} us/op {stats['ops_per_s']:10.0f} op/s"
            f"   p50 {stats['p50_us']:6.0f}  p99 {stats['p99_us']:6.0f} us"
            f"   load {stats['load_cpu_us']:.3f} us/op   CPU wait {100 * stats['server_wait']:.0f} %"
            + (f"   {stats['syscalls']:.4f} calls/op" if "syscalls" in stats else ""),
            flush=True,
        )


def idle_tables(results):
    rows = []
    for case, row in results.items():
        for label, stats in row.items():
            share = 100 * stats["server_cpu_s"] / stats["seconds"]
            wakes = stats["server_switches"] / stats["seconds"]
            rows.append([case, label, f"{share:.3f} %", f"{wakes:.0f}"])
    return report.table(["case", "server", "CPU usage", "wakeups per second"], rows)


def ratio(row, numerator, denominator):
    if numerator not in row or denominator not in row or not row[denominator]["server_cpu_us"]:
        return ""
    rounds = zip(row[numerator]["server_cpu_us_by_round"], row[denominator]["server_cpu_us_by_round"])
    return f"{statistics.median(mine / other for mine, other in rounds):.2f} x"


def cpu_table(results):
    labels = list(next(iter(results.values())))
    pairs = [(labels[-1], base) for base in labels[:-1]]
    header = ["server CPU, µs per operation", *labels, *(f"{name} / {base}" for name, base in pairs)]
    if any("syscalls" in stats for row in results.values() for stats in row.values()):
        header += [f"{name}, system calls per operation" for name in labels]
    rows = []
    for case, row in results.items():
        cells = [case, *(f"{row[name]['server_cpu_us']:.3f}" for name in labels), *(ratio(row, *pair) for pair in pairs)]
        cells += [f"{row[name]['syscalls']:.4f}" for name in labels if "syscalls" in row[name]]
        rows.append(cells)
    return report.table(header, rows)


def client_table(results):
    labels = list(next(iter(results.values())))
    header = ["throughput and latency"] + [f"{name}, {what}" for name in labels for what in ("op/s", "p50 µs", "p99 µs")]
    rows = []
    for case, row in results.items():
        cells = [case]
        for name in labels:
            cells += [f"{row[name]['ops_per_s']:,.0f}", f"{row[name]['p50_us']:.0f}", f"{row[name]['p99_us']:.0f}"]
        rows.append(cells)
    return report.table(header, rows)


def publish(name, scenario, results, programs, write):
    is_idle = scenario["load"].get("idle")
    tables = [idle_tables(results)] if is_idle else [cpu_table(results), client_table(results)]
    report.publish(name, "\n\n".join([scenario["about"], *tables]), {"scenario": scenario, "results": results}, programs, write)


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("scenarios", nargs="*", default=["one_core"], help="names of files in bench/scenario")
    parser.add_argument("--only", default="", help="regular expression that selects cases by name")
    parser.add_argument("--seconds", type=float, help="duration of each run")
    parser.add_argument("--rounds", type=int)
    parser.add_argument("--syscalls", action="store_true", help="also count system calls, in separate runs under strace")
    options = parser.parse_args()
    for name in options.scenarios:
        scenario = json.loads((SCENARIOS / f"{name}.json").read_text(encoding="utf-8"))
        scenario["rounds"] = options.rounds or scenario["rounds"]
        scenario["load"]["seconds"] = options.seconds or scenario["load"]["seconds"]
        programs = launch.parse(options.server or scenario["servers"])
        print(f"== {scenario['title']}")
        results = measure(scenario, programs, options)
        if not results:
            parser.error(f"--only matches no case of {name}")
        publish(name, scenario, results, programs, options.write)


if __name__ == "__main__":
    main()
