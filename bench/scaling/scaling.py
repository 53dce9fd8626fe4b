#!/usr/bin/python3
"""The scaling curve of this machine: memtier_benchmark against each server on 1, 2, 4 ... physical cores.

    bench/scaling/scaling.py                                    Basalt beside the Redis and Valkey that it finds
    bench/scaling/scaling.py --cores 16 --cores 48 --only 'pipeline 16' --server basalt --server 'Redis=PATH'

Basalt gets one shard per core, Redis and Valkey as many io-threads. The curve ends at half of the cores, because
memtier_benchmark runs on the others. Servers are measured in interleaved rounds, and results are medians. A result is
marked with * if memtier_benchmark was the likely limit: its CPUs were 90 % busy, or it had to share them.

memtier_benchmark must be on PATH. Without --server, the peers are those in build/peers, or else on PATH. A run on
128 cores takes about 20 minutes, and prints one table for each workload, with throughput, CPU per operation and p99
latency. --write also saves a chart."""

import contextlib
import json
import os
import pathlib
import re
import resource
import shutil
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import host, launch, load, report  # noqa: E402

WORKLOADS = {
    "SET, pipeline 16": ["--ratio", "1:0", "--pipeline", "16"],
    "GET, pipeline 16": ["--ratio", "0:1", "--pipeline", "16"],
    "SET:GET 1:10, no pipeline": ["--ratio", "1:10"],
    "MGET of 8, no pipeline": ["--command", "MGET" + " __key__" * 8],
}
CONNECTIONS_MIN = 50
IO_THREADS_MAX = 128
CLIENT_BUSY_MAX = 0.9


def physical_cores():
    """The usable CPUs, as one list per physical core, by package."""
    cores = {}
    for cpu in sorted(os.sched_getaffinity(0)):
        topology = f"/sys/devices/system/cpu/cpu{cpu}/topology"
        place = int(host.read(f"{topology}/physical_package_id", "0")), int(host.read(f"{topology}/core_id", str(cpu)))
        cores.setdefault(place, []).append(cpu)
    return [cores[place] for place in sorted(cores)]


def default_counts(core_count):
    half = max(core_count // 2, 1)
    return sorted({2**n for n in range(half.bit_length())} | {half})


def default_servers():
    specs = []
    for name in ("redis", "valkey"):
        path = shutil.which(host.ROOT / "build" / "peers" / f"{name}-server" / "bin" / f"{name}-server") or shutil.which(f"{name}-server")
        if path:
            specs.append(f"{name.title()} {launch.Program(str(path)).version()}={path}")
        else:
            print(f"{name}-server was not found; name it with --server", file=sys.stderr)
    return [*specs, "basalt"]


def thread_options(program, count):
    if program.is_basalt or count == 1:
        return []
    reads = ["--io-threads-do-reads", "yes"] if int(program.version().split(".")[0]) < 8 else []
    return ["--io-threads", str(min(count, IO_THREADS_MAX)), *reads]


def memtier(server, cpus, arguments):
    """Runs memtier_benchmark once. Returns the totals of its report and its own CPU seconds."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    with tempfile.NamedTemporaryFile("r") as output:
        argv = ["taskset", "-c", ",".join(map(str, cpus)), "memtier_benchmark", "-s", "127.0.0.1", "-p", str(server.port)]
        argv += ["--hide-histogram", "--distinct-client-seed", "--json-out-file", output.name, *map(str, arguments)]
        done = subprocess.run(argv, capture_output=True, text=True, check=False)
        if done.returncode != 0 or "error response" in done.stderr:
            raise SystemExit(f"{done.stderr[-1000:]}\n{' '.join(argv)}")
        totals = json.load(output)["ALL STATS"]["Totals"]
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return totals, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def timed_run(server, load_cpus, arguments, options):
    """Throughput is derived from the request count: the Ops/sec of memtier_benchmark 2.3.0 is unreliable in short runs."""
    connections = max(CONNECTIONS_MIN, options.connections * len(server.cpus))
    threads = max(count for count in range(1, len(load_cpus) + 1) if connections % count == 0)
    before = server.cpu_seconds()
    totals, client_seconds = memtier(server, load_cpus, [*arguments, "-t", threads, "-c", connections // threads, "--test-time", options.seconds])
    return {
        "ops_per_s": totals["Count"] / options.seconds,
        "server_cpu_us": (server.cpu_seconds() - before) * 1e6 / totals["Count"],
        "p99_us": totals["Percentile Latencies"]["p99.00"] * 1e3,
        "client_busy": 1.0 if set(load_cpus) & set(server.cpus) else client_seconds / options.seconds / threads,
    }


def measure(programs, count, workloads, options):
    """Returns {workload: {server: medians}} for `count` cores."""
    cores = physical_cores()
    cpus = [core[0] for core in cores[:count]]
    load_cpus = [cpu for core in cores[count:] or cores for cpu in core]
    data = ["-d", options.value_bytes, "--key-minimum", 1, "--key-maximum", options.keys]
    results = {}
    with contextlib.ExitStack() as running:
        servers = [
            running.enter_context(launch.Server(name, program, cpus=cpus, shards=count, options=["--maxclients", "60000", *thread_options(program, count)]))
            for name, program in programs.items()
        ]
        for server in servers:
            server.wait_ready()
            memtier(server, load_cpus, [*data, *"-t 1 -c 1 --ratio 1:0 --key-pattern P:P -n allkeys --pipeline 64".split()])
        for title in workloads:
            print(f"# {count} cores: {title}", file=sys.stderr, flush=True)
            rounds = [[timed_run(server, load_cpus, data + WORKLOADS[title], options) for server in servers] for _ in range(options.rounds)]
            results[title] = {name: load.medians(runs) for name, runs in zip(programs, zip(*rounds))}
    return results


def cell(result):
    mark = "*" if result["client_busy"] >= CLIENT_BUSY_MAX else ""
    figures = report.number(result["server_cpu_us"]), report.number(result["p99_us"] / 1e3)
    return f"{report.number(result['ops_per_s'] / 1e3)}{mark} ({figures[0]} µs, {figures[1]} ms)"


def publish(by_cores, workloads, programs, options):
    tables = [
        report.table([f"{title}; cores", *programs], [[count, *map(cell, results[title].values())] for count, results in by_cores.items()])
        for title in workloads
    ]
    legend = "Thousand operations per second (server CPU per operation, p99 latency). *: memtier_benchmark was the likely limit."
    settings = {key: value for key, value in vars(options).items() if type(value) is int}
    report.publish("scaling", "\n\n".join([*tables, legend]), {"settings": settings, "results": by_cores}, programs, options.write)
    if options.write:
        from lib import chart

        title = workloads[0]
        curves = {name: [(count, results[title][name]["ops_per_s"] / 1e6) for count, results in by_cores.items()] for name in programs}
        chart.lines("scaling", title, "cores", "million operations per second", curves)


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--cores", type=int, action="append", help="for the server; may be repeated")
    parser.add_argument("--connections", type=int, default=16, help=f"per core of the server; at least {CONNECTIONS_MIN} in all")
    parser.add_argument("--keys", type=int, default=1000000)
    parser.add_argument("--value-bytes", type=int, default=32)
    parser.add_argument("--seconds", type=int, default=5, help="duration of each run")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", default="", help="run only the workloads whose title matches this regular expression")
    options = parser.parse_args()
    core_count = len(physical_cores())
    counts = options.cores or default_counts(core_count)
    workloads = [title for title in WORKLOADS if re.search(options.only, title)]
    if not shutil.which("memtier_benchmark"):
        parser.error("memtier_benchmark is not on PATH")
    if not workloads or not 1 <= min(counts) <= max(counts) <= core_count:
        parser.error(f"--only must match a workload, and --cores be 1 to {core_count}")
    programs = launch.parse(options.server or default_servers())
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    minutes = len(counts) * len(workloads) * len(programs) * options.rounds * options.seconds / 60
    print(f"# cores: {counts}; about {minutes:.0f} minutes", file=sys.stderr)
    publish({count: measure(programs, count, workloads, options) for count in counts}, workloads, programs, options)


if __name__ == "__main__":
    main()
