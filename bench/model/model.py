#!/usr/bin/python3
"""Runs basalt-model (main.c). Every figure that it prints for the model is modelled, not timed.

    bench/model/model.py table [--only REGEX] [--shards N ...] [--seeds N] [--write NAME]
    bench/model/model.py compare --baseline PROGRAM [--only REGEX] [--shards N ...] [--seeds N] [--write NAME]
    bench/model/model.py scaling [--only REGEX] [--shards N] [--seeds N] [--write NAME]
    bench/model/model.py queues [--baseline PROGRAM] [--shards N] [--seeds N] [--write NAME]
    bench/model/model.py calibrate [--write NAME]

`table` prints the throughput of each workload by shard count, the median over the seeds. `compare` runs eight workloads
with small batches on 64 shards, beside the basalt-model of another commit. `scaling` prints their share of perfect
scaling: the rate of 64 shards, divided by 64 times that of one. `queues` runs scripts with undeclared keys. `calibrate` compares the model's CPU time
per operation with that of the real server on one and two cores; it needs the release build."""

import argparse
import json
import pathlib
import re
import shlex
import statistics
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import host, launch, load, report  # noqa: E402

CURVE = [1, 2, 4, 8, 16, 32, 64, 128, 192]
POINTS = [1, 16, 64]
MGET = f"--command 'MGET{' __key__' * 10}'"
WORKLOADS = {  # SET of random keys; 8 connections per shard, pipeline 16 and 75 ns unless stated
    "8 connections": ("", CURVE),
    "8 connections, unordered": ("--unordered", [1, 16, 64, 192]),
    "8 connections, 50 ns": ("--transfer-ns 50", POINTS),
    "8 connections, 250 ns": ("--transfer-ns 250", POINTS),
    "8 connections, no pipeline": ("--pipeline 1 --operations 30000", POINTS),
    "Zipf": ("--zipf", CURVE[:7]),
    "MGET of 10": (f"{MGET} --operations 80000", CURVE[:7]),
    "MGET of 10, Zipf": (f"{MGET} --operations 80000 --zipf", POINTS),
    "MGET of 10, no pipeline": (f"{MGET} --operations 20000 --pipeline 1", POINTS),
    "64 connections": ("--connections 64", POINTS),
    "64 connections, shard ports": ("--connections 64 --shard-ports", POINTS),
    "64 connections, full cache": ("--connections 64 --full-cache --keys 1000000", POINTS),
    "64 connections, full cache of 4 million keys": ("--connections 64 --full-cache --keys 8000000", [1, 64]),
    "64 connections, AOF everysec": ("--connections 64 --aof", POINTS),
    "64 connections, a stock replica": ("--connections 64 --replica --operations 2000000", POINTS),
    "64 connections, a Basalt replica": ("--connections 64 --basalt-replica --operations 4000000", POINTS),
}
# Balancing connections. Each client opens four and uses the first, so a quarter of the shards get all the work.
# A run is far shorter than a real survey, so fast ticks and short periods let the moves finish during the warm-up.
POOLS = "--command 'GET __key__' --idle 3 --pipeline 1 --keys 10000 --operations 100000 --balance-ms 2 -- --hz 500"
for moves in ("yes", "no"):
    WORKLOADS[f"move-clients {moves}, one busy connection in four"] = (f"{POOLS} --move-clients {moves}", [8, 16])
SMALL_BATCHES = {  # for `compare` and `scaling`
    "GET": "--command 'GET __key__'",
    "SET": "",
    "GET, Zipf": "--command 'GET __key__' --zipf",
    "MGET of 10": WORKLOADS["MGET of 10"][0],
    "MGET of 10, no pipeline": WORKLOADS["MGET of 10, no pipeline"][0],
    "MGET of 100, no pipeline": f"--command 'MGET{' __key__' * 100}' --operations 5000 --pipeline 1",
    "MSET of 10, no pipeline": f"--command 'MSET{' __key__ __data__' * 10}' --operations 20000 --pipeline 1",
    "COPY, no pipeline": "--command 'COPY __key__ __key__ REPLACE' --operations 20000 --pipeline 1",
}
QUEUES = {
    "1 queue": "--connections 0 --queues 1 --operations 2000",
    "32 queues": "--connections 0 --queues 32 --operations 20000",
    "SET": "",
    "SET beside 1 queue": "--queues 1",
}
# The last two are the best that predicting the keys, and sending each call to one shard, could reach.
QUEUE_VARIANTS = {"Basalt": "", "Keys declared": "--declared", "Each queue on one shard": "-- --key-placement-prefixes q*:"}
CALIBRATION_CONNECTIONS = 50


def run(program, arguments):
    argv = [program, "--json", *shlex.split(arguments)]
    done = subprocess.run(argv, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        raise SystemExit(f"{' '.join(argv)} failed")
    result = json.loads(done.stdout)
    if "--full-cache" in arguments and not 0.4 < result["evictions_per_op"] < 0.8:
        raise SystemExit(f"{' '.join(argv)}: about half of the writes should evict a key: {result}")
    if "-replica" in arguments:  # a rate that the stream does not keep up with cannot last
        result["million_ops_per_s"] *= min(1, result["replicated_per_op"])
    return result


def run_seeds(program, title, arguments, shards, seeds):
    runs = [run(program, f"--shards {shards} --seed {seed + 1} {arguments}") for seed in range(seeds)]
    print(f"# {title}, {shards} shards: {[r['million_ops_per_s'] for r in runs]}", file=sys.stderr, flush=True)
    return load.medians(runs)


def table(options):
    results = {}
    for title, (arguments, shard_counts) in WORKLOADS.items():
        for shards in (options.shards or shard_counts) if re.search(options.only, title) else []:
            results.setdefault(title, {})[shards] = run_seeds(options.model, title, arguments, shards, options.seeds)
    columns = sorted({shards for row in results.values() for shards in row})
    rows = [
        [title] + [report.number(row[shards]["million_ops_per_s"]) if shards in row else "" for shards in columns]
        for title, row in results.items()
    ]
    text = report.table(["Modelled, million commands/s, by shards", *map(str, columns)], rows)
    arguments = {title: WORKLOADS[title][0] for title in results}
    return text, {"modelled": True, "seeds": options.seeds, "arguments": arguments, "results": results}


def compare(options):
    if not options.baseline:
        raise SystemExit("compare needs --baseline")
    workloads = {title: arguments for title, arguments in SMALL_BATCHES.items() if re.search(options.only, title)}
    rows = []
    for shards in options.shards or [64]:
        ratios = []
        for title, arguments in workloads.items():
            old, new = (
                run_seeds(program, title, arguments, shards, options.seeds)["million_ops_per_s"]
                for program in (options.baseline, options.model)
            )
            ratios.append(new / old)
            rows.append([title, str(shards), report.number(old), report.number(new), f"{new / old:.2f}"])
        rows.append(["geometric mean", str(shards), "", "", f"{statistics.geometric_mean(ratios):.2f}"])
    header = ["Modelled, million commands/s", "Shards", "Baseline", "This build", "Ratio"]
    data = {"modelled": True, "seeds": options.seeds, "arguments": workloads, "header": header, "rows": rows}
    return report.table(header, rows), data


def scaling(options):
    workloads = {title: arguments for title, arguments in SMALL_BATCHES.items() if re.search(options.only, title)}
    shards = max(options.shards or [64])
    rows, shares = [], []
    for title, arguments in workloads.items():
        one, many = (run_seeds(options.model, title, arguments, n, options.seeds)["million_ops_per_s"] for n in (1, shards))
        shares.append(many / (shards * one))
        rows.append([title, report.number(one), report.number(many), f"{shares[-1]:.2f}"])
    rows += [["mean", "", "", f"{statistics.mean(shares):.2f}"], ["lowest", "", "", f"{min(shares):.2f}"]]
    header = ["Modelled, million commands/s", "1 shard", f"{shards} shards", "Share of perfect scaling"]
    data = {"modelled": True, "seeds": options.seeds, "arguments": workloads, "header": header, "rows": rows}
    return report.table(header, rows), data


def queues(options):
    shards = max(options.shards or [64])
    programs = {"Baseline": (options.baseline, "")} if options.baseline else {}
    programs |= {title: (options.model, more) for title, more in QUEUE_VARIANTS.items()}
    columns = []
    for program, more in programs.values():
        one, many, alone, beside = (run_seeds(program, title, f"{arguments} {more}", shards, options.seeds) for title, arguments in QUEUES.items())
        rates = [one["thousand_jobs_per_s"], many["thousand_jobs_per_s"], beside["thousand_jobs_per_s"]]
        columns.append([*map(report.number, rates[:2]), f"{rates[1] / rates[0]:.1f}", report.number(rates[2]),
                        f"{beside['million_ops_per_s'] / alone['million_ops_per_s']:.2f}"])  # fmt: skip
    titles = ["1 queue, thousand jobs/s", "32 queues, thousand jobs/s", "32 queues / 1 queue",
              "1 queue beside saturating SETs, thousand jobs/s", "Rate of those SETs / their rate without the queue"]  # fmt: skip
    header, rows = [f"Modelled, {shards} shards", *programs], [list(row) for row in zip(titles, *columns)]
    return report.table(header, rows), {"modelled": True, "seeds": options.seeds, "arguments": QUEUES, "header": header, "rows": rows}


def timed_cpu_us(shards, pipeline):
    """With two shards on a two-core machine, the load generator has to share a core."""
    settings = {"cpus": [min(shards, int(host.describe()["cores"]) - 1)], "keys": 100000, "data_bytes": 32}
    with launch.Server("basalt", launch.parse(["basalt"])["basalt"], cpus=list(range(shards)), shards=shards) as server:
        server.wait_ready()
        load.fill(server, **settings)
        settings |= {"commands": [("SET __key__ __data__", 1)], "connections": CALIBRATION_CONNECTIONS, "pipeline": pipeline}
        return load.medians([load.run(server, seconds=1, warmup=0.2, **settings) for _ in range(3)])["server_cpu_us"]


def calibrate(options):
    rows = []
    for shards, pipeline in [(1, 16), (1, 1), (2, 16), (2, 1)]:
        arguments = f"--shards {shards} --connections {CALIBRATION_CONNECTIONS // shards} --pipeline {pipeline}"
        modelled = run(options.model, f"{arguments} --operations {pipeline * 5000}")["cpu_us_per_op"]
        timed = timed_cpu_us(shards, pipeline)
        rows.append([f"{shards} x pipeline {pipeline}", f"{modelled:.3f}", f"{timed:.3f}", f"{modelled / timed:.2f}"])
    header = ["CPU µs per SET, by shards", "Modelled", "Timed", "Ratio"]
    return report.table(header, rows), {"header": header, "rows": rows}


def main():
    actions = {"table": table, "compare": compare, "scaling": scaling, "queues": queues, "calibrate": calibrate}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("action", choices=actions)
    parser.add_argument("--model", default=str(host.ROOT / "build" / "model" / "basalt-model"), help="the program")
    parser.add_argument("--baseline", metavar="PROGRAM", help="for compare and queues: the basalt-model of another commit")
    parser.add_argument("--only", default="", help="run only the workloads whose title matches")
    parser.add_argument("--shards", type=int, action="append", help="instead of each workload's own counts")
    parser.add_argument("--seeds", type=int, default=1)
    parser.add_argument("--write", metavar="NAME", help="save the results as docs/perf/NAME.json")
    options = parser.parse_args()
    text, data = actions[options.action](options)
    report.publish(options.write, text, data, {}, options.write is not None)


if __name__ == "__main__":
    main()
