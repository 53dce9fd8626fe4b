"""Runs memtier_benchmark or redis-benchmark in place of basalt-load, and gives the same figures.

They cannot read the server's clocks, so that is done around the whole run: connecting counts, too. Keys have the names
that load.fill gives them, where the tool can pad numbers; for memtier_benchmark `fill` sets its own."""

import csv
import json
import os
import pathlib
import subprocess
import tempfile
import time

# redis-benchmark ends by a count and not by a clock: what a core does in a second, by and large.
PACKETS_PER_S = 50000


def call(cpus, *words):
    words = ["taskset", "-c", ",".join(map(str, cpus)), *map(str, words)]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    if done.returncode != 0 or "error response" in done.stderr:
        raise SystemExit(f"{done.stderr[-1000:]}\n{' '.join(words)}")
    return done.stdout


def memtier_words(server, s):
    return ["memtier_benchmark", "-s", "127.0.0.1", "-p", server.port, "-d", s["data_bytes"], "--hide-histogram",
            "--key-prefix", "key:", "--key-minimum", 10**11, "--key-maximum", 10**11 + s["keys"] - 1]  # fmt: skip


def memtier(server, command, s):
    threads = len(s["cpus"])
    with tempfile.NamedTemporaryFile("r") as report:
        call(s["cpus"], *memtier_words(server, s), "-t", threads, "-c", s["connections"] // threads,
             "--pipeline", s["pipeline"], "--ratio", {"SET": "1:0", "GET": "0:1"}[command], "--distinct-client-seed",
             "--test-time", max(1, round(s["seconds"])), "--json-out-file", report.name)  # fmt: skip
        totals = json.load(report)["ALL STATS"]["Totals"]
    latencies = totals["Percentile Latencies"]
    return totals["Count"], totals["Ops/sec"], latencies["p50.00"], latencies["p99.00"]


def redis_benchmark(server, command, s):
    count = int(PACKETS_PER_S * s["seconds"]) * s["pipeline"]
    threads = ["--threads", len(s["cpus"])] if len(s["cpus"]) > 1 else []
    text = call(s["cpus"], "redis-benchmark", "-p", server.port, "--csv", "-t", command, "-n", count, "-r", s["keys"],
                "-c", s["connections"], "-P", s["pipeline"], "-d", s["data_bytes"], *threads)  # fmt: skip
    row = next(csv.DictReader(text.splitlines()))
    return count, float(row["rps"]), float(row["p50_latency_ms"]), float(row["p99_latency_ms"])


TOOLS = {"memtier_benchmark": memtier, "redis-benchmark": redis_benchmark}


def fill(server, *, tool, **settings):
    if tool == "memtier_benchmark":
        call(settings["cpus"], *memtier_words(server, settings), "-t", 1, "-c", 1, "--pipeline", 64, "--ratio", "1:0",
             "--key-pattern", "P:P", "-n", "allkeys")  # fmt: skip


def clocks(server):
    """Seconds: of the server's threads on a processor and waiting for one, of our ended children, and of the wall."""
    threads = [path.read_text().split() for path in pathlib.Path(f"/proc/{server.pid}/task").glob("*/schedstat")]
    ran, waited = (sum(int(thread[i]) for thread in threads) / 1e9 for i in (0, 1))
    return ran, waited, os.times().children_user + os.times().children_system, time.monotonic()


def run(server, *, tool, commands, **settings):
    """One run of a single command, SET or GET."""
    [(text, _weight)] = commands
    before = clocks(server)
    count, ops_per_s, p50_ms, p99_ms = TOOLS[tool](server, text.split()[0], settings)
    ran, waited, load_ran, seconds = (end - begin for begin, end in zip(before, clocks(server)))
    return {"ops_per_s": ops_per_s, "p50_us": p50_ms * 1e3, "p99_us": p99_ms * 1e3, "server_cpu_us": ran * 1e6 / count,
            "load_cpu_us": load_ran * 1e6 / count, "server_wait": waited / seconds}  # fmt: skip
