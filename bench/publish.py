#!/usr/bin/python3
"""Runs every benchmark of docs/PERF.md and the README, one after another, and writes their tables again.

    bench/publish.py --redis PATH --valkey PATH --suite FOLDER [--trace FILE...]
    bench/publish.py --redis PATH --valkey PATH --only NAME

It takes two hours or more on two idle cores. It needs root, for network namespaces, memtier_benchmark with TLS, memcached, fio and valgrind on PATH,
python3-matplotlib, python3-doc, and the packages of `cmake/setup.sh test` and `long`. FOLDER is that of bench/suite. BASALT_PEER_MODULES lists the files of Redis's modules.
The earlier version of Basalt, which some benchmarks need, is built from the git history.
Results name the last commit that has changed the server. A benchmark whose data in docs/perf is of that commit is skipped, so the same
command continues an interrupted run, and repeats only the benchmarks that have failed. After changing a benchmark, repeat it with --only."""

import argparse
import json
import os
import pathlib
import shlex
import subprocess
import sys
import time

from lib import host, launch, report
from support.earlier import EARLIER_VERSIONS, earlier_server

ALL = "--server {redis} --server {valkey} --server basalt --write"
REDIS_ONLY = "--server {redis} --server basalt --write"
MODULE_FAMILIES = [path.stem for path in sorted(host.ROOT.glob("bench/compare/families/*.py")) if "\nMODULE = " in host.read(path)]
ROWS = {"vectorset": "--rows Q8"}  # each set takes minutes to build
MODELLED = "'^(8 connections(, 250 ns|, no pipeline)?|Zipf|MGET of 10|64 connections(, (shard ports|full cache|AOF everysec|a .* replica))?)$'"

# name of the data file: the command that writes it, relative to bench/
RUNS = {
    "memtier": "compare/memtier.py --server {redis} --server {valkey} --server memcached --server basalt --write --rounds 5",
    "equal_threads": "compare/equal_threads.py --server {redis} --server memcached --server basalt --write",
    "mechanisms": "compare/mechanisms.py --write",
    "large_machine": "compare/large_machine.py --server {redis} --server basalt --write",
    "undeclared_keys": "compare/undeclared_keys.py --server {redis} --server basalt --write",
    "waiting_clients": f"compare/waiting_clients.py {REDIS_ONLY}",
    "many_shards": "compare/many_shards.py --server {redis} --server {one_shard} --server basalt --write",
    "applications": f"compare/application_costs.py {REDIS_ONLY} --rounds 3",
    "defaults": "compare/defaults.py --server {redis} --server {valkey} --server {threaded} --server memcached --server basalt --write",
    "disks_shards": f"compare/disks.py {REDIS_ONLY} --shards 1 16 64 --disk local --disk 4000 --rounds 3 --seconds 1",
    "latency": f"compare/latency.py {ALL}",
    "noisy_neighbour": f"compare/noisy_neighbour.py {REDIS_ONLY} --alone --rounds 5",
    "tenants": f"compare/tenants.py {REDIS_ONLY}",
    "suite": f"suite/suite.py {{suite}} {ALL} --seconds 0.3 --state {{state}}",
    "everysec": f"compare/compare.py everysec {ALL}",
    "scripts": f"compare/compare.py scripts {ALL}",
    "tls": f"compare/tls.py {ALL}",
    "memory_sizes": f"memory/memory.py --sizes {ALL}",
    "memory_hashes": f"memory/memory.py --hashes {ALL}",
    "memory_member_ttls": f"memory/memory.py --member-ttls {ALL}",
    **{f"{family}_cpu": f"compare/data_types.py {family} {REDIS_ONLY} {ROWS.get(family, '')}" for family in MODULE_FAMILIES},
    **{f"search_{part}": f"compare/search.py --only {part} {REDIS_ONLY}" for part in ("text", "knn", "groups")},
    "search_cluster": "compare/search.py --only cluster --server basalt --write",
    "miss_ratio": f"compare/miss_ratio.py {ALL} --requests 200000",
    "pattern_deletion_cpu": f"compare/pattern_deletion.py {REDIS_ONLY}",
    "key_prefixes_cpu": f"compare/key_prefixes.py {REDIS_ONLY}",
    "warm_restart": f"compare/warm_restart.py {REDIS_ONLY}",
    **{f"compression_{part}": f"compare/compression.py --only {part} {ALL}" for part in ("memory", "cpu")},
    **{f"compression_{part}": f"compare/compression.py --only {part} --server basalt --write" for part in ("capacity", "incompressible", "instructions", "neighbour")},
    **{f"database_limits_{part}": f"compare/database_limits.py --only {part} --write" for part in ("flood", "instructions")},
    **{f"flash_{part}": f"compare/flash.py --only {part} --write --rounds 9" for part in ("memory", "reads", "fill", "overwrites", "restart")},
    "flash_misses": "compare/flash.py --only misses --write --trace {traces}",
    "flash_instructions": "compare/flash.py --only instructions --write",
    **{f"flash_{part}": f"compare/flash.py --only {part} --server basalt --write"
       for part in ("mixed", "evictions", "hot_set", "full_cache", "read_wear", "readers")},
    "replication": f"replication/replication.py {ALL}",
    "replication_losses": f"replication/losses.py {ALL} --shards 4",
    **{f"{mode.lower()}_failover": f"compare/sync_failover.py {REDIS_ONLY} --mode {mode} --groups 6" for mode in ("Sentinel", "cluster")},
    "operator_rounds": "replication/operator_rounds.py --write --old {last_version}",
    "operator_pairs": "replication/operator_rounds.py --write --beside {redis_path}",
    "model": f"model/model.py table --only {MODELLED} --shards 1 --shards 4 --shards 16 --shards 64 --write model",
    "model_scaling": "model/model.py scaling --write model_scaling",
    "model_queues": "model/model.py queues --write model_queues",
    "instructions_hop": "compare/instructions.py hop --requests 2000 --write",
}


def saved_commit(name):
    return json.loads(host.read(report.DIRECTORY / f"{name}.json", "{}")).get("machine", {}).get("commit")


def build(pending):
    presets = {"release": ["basalt-server", "basalt-load", "basalt-slow-disk"]} | ({"model": ["basalt-model"]} if {"model", "model_scaling", "model_queues"} & set(pending) else {})
    for preset, targets in presets.items():
        subprocess.run(["cmake", "--preset", preset], cwd=host.ROOT, check=True, stdout=subprocess.DEVNULL)
        subprocess.run(["cmake", "--build", f"build/{preset}", "--target", *targets], cwd=host.ROOT, check=True)


def run_all(commands):
    """Runs each benchmark, also after one has failed, because nobody watches for hours. Returns the names of those that failed."""
    failed = []
    for done, (name, command) in enumerate(commands.items(), 1):
        print(f"==== {time.strftime('%T')} {name} ({done} of {len(commands)})", flush=True)
        script, *arguments = shlex.split(command)
        if subprocess.run([sys.executable, host.ROOT / "bench" / script, *arguments], check=False).returncode != 0:
            print(f"==== {name} has failed", flush=True)
            failed.append(name)
    return failed


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--redis", required=True, type=launch.Program, help="the server of Redis 8.8")
    parser.add_argument("--valkey", required=True, type=launch.Program, help="the server of Valkey 9.1")
    parser.add_argument("--suite", type=pathlib.Path, help="the YAML files of Redis's benchmark suite")
    parser.add_argument("--trace", nargs="+", default=["zipf", "recency"], help="files or generators for the flash tier's miss ratios")
    parser.add_argument("--only", action="append", choices=RUNS, help="run only this benchmark, even if it has current data; may be repeated")
    options = parser.parse_args()
    commit = host.measured_commit()
    if not commit.isalnum():
        parser.error("commit your changes first: the results name the commit that they belong to")
    threads = len(os.sched_getaffinity(0))
    words = {"redis": f"Redis 8.8={shlex.quote(options.redis.path)}", "valkey": f"Valkey 9.1={shlex.quote(options.valkey.path)}",
             "threaded": f"Valkey 9.1, {threads} I/O threads={shlex.quote(options.valkey.path)} --io-threads {threads}",
             "one_shard": f"one shard={shlex.quote(launch.KNOWN['basalt'])} --shards 1",
             "redis_path": options.redis.path, "suite": options.suite, "state": host.ROOT / "build" / f"suite-{commit}.jsonl"}  # fmt: skip
    pending = options.only or [name for name in RUNS if saved_commit(name) != commit]
    if "suite" in pending and not options.suite:
        parser.error("give --suite, or select other benchmarks with --only")
    if "suite" in pending and saved_commit("suite") == commit:  # its saved rounds are those that are already published
        words["state"].unlink(missing_ok=True)
    build(pending)
    if any("{last_version}" in RUNS[name] for name in pending):
        words["last_version"] = earlier_server(EARLIER_VERSIONS[-1])
    quoted = {word: shlex.quote(str(value)) for word, value in words.items()} | {"traces": shlex.join(options.trace)}
    failed = run_all({name: RUNS[name].format_map(quoted) for name in pending})
    status = subprocess.run([sys.executable, host.ROOT / "docs/tools/gen_perf_docs.py"], check=False).returncode
    return f"{', '.join(failed)} failed: remove the cause, then run the same command to continue" if failed else status


if __name__ == "__main__":
    sys.exit(main())
