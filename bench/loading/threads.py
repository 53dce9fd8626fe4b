#!/usr/bin/python3
"""Measures how evenly the threads share the load of an RDB file, and how long it takes.

    bench/loading/threads.py --shards 16 --shards 1:16 --shards 16:4 --shards 1

Each server loads a file that it has saved, from the page cache. With A:B, A shards save it and B load it. At start-up the CPU
time is that of each thread until the server is ready. For a replica it is the time since the last byte of the transfer, which
covers verifying and loading the file. The rows that name a side cover a whole full sync. "Busiest" is the highest time of any thread over the mean of the shards."""

import os
import pathlib
import statistics
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report  # noqa: E402
from lib.client import Client  # noqa: E402

ROUNDS = 3
OPTIONS = ["--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"]


def thread_seconds(server):
    """Maps the ID and name of each thread to its CPU time."""
    return {(task.name, (task / "comm").read_text().strip()): int((task / "schedstat").read_text().split()[0]) / 1e9
            for task in pathlib.Path(f"/proc/{server.pid}/task").iterdir()}


def summarize(seconds):
    """Returns the total CPU time, and that of the busiest thread over the mean of the shards (1 without shards)."""
    shards = [value for (_, name), value in seconds.items() if name.startswith("shard-")]
    return sum(seconds.values()), max(seconds.values()) / statistics.mean(shards) if shards else 1


def start(name, program, shards, directory=None, extra=()):
    return launch.Server(name, program, directory=directory, shards=shards, cpus=list(range(min(shards, os.cpu_count()))),
                         options=[*OPTIONS, *extra])


def check(server, keys):
    if server.call("DBSIZE") != keys:
        raise SystemExit(f"{server.name} has not loaded {keys} keys")


def wait_for_log(server, texts, offset=0):
    """Polls the log instead of INFO, which would cost the shard that answers it CPU time."""
    while not any(text in server.log_since_start()[offset:] for text in texts):
        if server.process.poll() is not None:
            raise SystemExit(server.log())
        time.sleep(0.002)


def measure_start(name, program, shards, directory, keys):
    with start(name, program, shards, directory) as server:
        wait_for_log(server, ["Ready to accept"])
        result = time.monotonic() - server.started, *summarize(thread_seconds(server))
        check(server, keys)
        return result


def measure_since(server, started, before):
    used = {thread: value - before.get(thread, 0) for thread, value in thread_seconds(server).items()}
    return time.monotonic() - started, *summarize(used)


def measure_replica(name, program, shards, primary, keys, load):
    with start(name, program, shards, extra=["--repl-diskless-load", load]) as replica:
        replica.wait_ready()
        began, primary_idle, replica_idle = time.monotonic(), thread_seconds(primary), thread_seconds(replica)
        logged = len(primary.log_since_start())
        replica.call("REPLICAOF", "127.0.0.1", primary.port)
        wait_for_log(primary, ["succeeded", "Streamed RDB transfer", "RDB transfer terminated"], logged)
        started, before = time.monotonic(), thread_seconds(replica)
        wait_for_log(replica, ["succeeded at offset", "Finished with success"])
        result = {"replica": measure_since(replica, started, before),
                  "full sync, primary": measure_since(primary, began, primary_idle),
                  "full sync, replica": measure_since(replica, began, replica_idle)}
        check(replica, keys)
        return result


def measure(name, program, savers, loaders, options):
    """Returns the time, CPU time and ratio for each kind of load."""
    with tempfile.TemporaryDirectory(prefix="bench-threads-") as directory:
        with start(name, program, savers, directory) as server:
            server.wait_ready()
            with Client(server.port, timeout=600) as client:
                client("DEBUG", "POPULATE", options.keys, "key", options.value_bytes)
                client("SAVE")
            replica = measure_replica(name, program, loaders, server, options.keys, "disabled")
            for streamed, load in [("yes", "on-empty-db"), ("no", "disabled")]:
                server.call("CONFIG", "SET", "repl-diskless-sync", streamed)
                label = "repl-diskless-sync no" if streamed == "no" else f"repl-diskless-load {load}"
                result = measure_replica(name, program, loaders, server, options.keys, load)
                replica |= {f"{label}, {side}": result[f"full sync, {side}"] for side in ("primary", "replica")}
        starts = [measure_start(name, program, loaders, directory, options.keys) for _ in range(ROUNDS)]
    return {"start-up": list(map(statistics.median, zip(*starts))), **replica}


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--keys", type=int, default=3000000)
    parser.add_argument("--value-bytes", type=int, default=32)
    parser.add_argument("--shards", action="append", help="Basalt's shard count, or A:B; may be repeated (default 16)")
    options = parser.parse_args()
    programs, rows = launch.parse(options.server), []
    for name, program in programs.items():
        for shards in (options.shards or ["16"]) if program.is_basalt else ["1"]:
            counts = [int(count) for count in shards.split(":")]
            label = f"{name}, {' to '.join(map(str, counts))} shard{'s' if counts[-1] > 1 else ''}" if program.is_basalt else name
            for kind, (seconds, cpu, ratio) in measure(name, program, counts[0], counts[-1], options).items():
                threads = counts[0] if kind.endswith("primary") else counts[-1]
                rows.append([label, kind, f"{seconds:.2f}", f"{cpu:.2f}", f"{ratio:.2f}" if threads > 1 else ""])
    report.publish_table("loading_threads", ["server", "load", "time, s", "CPU, s", "busiest"], rows, programs, options)


if __name__ == "__main__":
    main()
