#!/usr/bin/python3
"""Counts the acknowledged writes that a replica lacks after its primary is killed, and how often a healthy replica is dropped.

    bench/replication/losses.py --server 'Redis 8.8=/path/to/redis-server' --server basalt

Both nodes have default settings. Each client increments its own key, one command at a time. The kills take turns at three
cases: right after the 200th reply to one client; at a random time under 8 clients; and the same during an endless script.
Those results are counts, so the servers are measured side by side.
Then 32 connections each pipeline 16 SETs of 64 KiB. These rounds alternate between the servers, and the table has their medians."""

import contextlib
import pathlib
import random
import statistics
import subprocess
import sys
import threading
import time
from concurrent.futures import ProcessPoolExecutor

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report  # noqa: E402
from lib.client import Client  # noqa: E402

CASES = ("one client", "8 clients", "script")
SCRIPT = "redis.call('incr', KEYS[1]) while true do end"


@contextlib.contextmanager
def start(name, program, shards):
    with launch.Server(name, program, cpus=[0, 1], shards=shards, options=["--repl-diskless-sync-delay", "0"]) as server:
        server.wait_ready()
        yield server


def follow(primary, replica):
    replica.call("REPLICAOF", "127.0.0.1", primary.port)
    with Client(primary.port, 120) as client:
        client("SET", "ready", 1)
        client("WAIT", 1, 0)


def increment(port, key, counts, limit=sys.maxsize):
    with contextlib.suppress(OSError, Client.Error), Client(port) as client:
        while counts[key] < limit:
            counts[key] = client("INCR", key)


def run_script(port):
    with contextlib.suppress(OSError), Client(port) as client:
        client("EVAL", SCRIPT, 1, f"script{random.randrange(100)}")


def write_and_kill(primary, case):
    """Returns the last reply for each key."""
    counts = dict.fromkeys((f"key{random.getrandbits(40)}" for _ in range(1 if case == "one client" else 8)), 0)
    threads = [threading.Thread(target=increment, args=(primary.port, key, counts)) for key in counts if case != "one client"]
    for thread in threads:
        thread.start()
    if case == "one client":
        increment(primary.port, *counts, counts, 200)
    else:
        while not all(counts.values()):
            time.sleep(0.002)
        if case == "script":
            threads.append(threading.Thread(target=run_script, args=(primary.port,)))
            threads[-1].start()
        time.sleep(random.uniform(0.01, 0.2 if case == "script" else 0.05))
    primary.process.kill()
    for thread in threads:
        thread.join()
    return counts


def count_losses(name, program, shards, kills):
    acknowledged, lost = 0, []
    with start(name, program, shards) as replica:
        for turn in range(kills):
            with start(name, program, shards) as primary:
                follow(primary, replica)
                counts = write_and_kill(primary, CASES[turn % len(CASES)])
            while replica.info("replication")["master_link_status"] == "up":
                time.sleep(0.002)
            replica.call("REPLICAOF", "NO", "ONE")
            acknowledged += sum(counts.values())
            lost.append(sum(max(0, count - int(replica.call("GET", key) or 0)) for key, count in counts.items()))
    return [kills, acknowledged, sum(map(bool, lost)), sum(lost)]


def count_drops(name, program, shards, seconds):
    with start(name, program, shards) as primary, start(name, program, shards) as replica:
        follow(primary, replica)
        argv = f"redis-benchmark -p {primary.port} -q -t set -c 32 -P 16 -d 65536 -r 1000 -n 1000000000".split()
        with contextlib.suppress(subprocess.TimeoutExpired):
            subprocess.run(argv, stdout=subprocess.DEVNULL, check=True, timeout=seconds)
        state = primary.info("everything")
        return [int(state["master_repl_offset"]) >> 20, int(state["client_output_buffer_limit_disconnections"])]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--shards", default="1,4,16")
    parser.add_argument("--kills", type=int, default=200)
    parser.add_argument("--seconds", type=int, default=12, help="of large writes")
    parser.add_argument("--rounds", type=int, default=3, help="of large writes")
    options = parser.parse_args()
    programs = launch.parse(options.server)
    setups = [(name, program, int(shards)) for name, program in programs.items()
              for shards in (options.shards.split(",") if program.is_basalt else ["1"])]
    with ProcessPoolExecutor(len(setups)) as pool:
        losses = [run.result() for run in [pool.submit(count_losses, *setup, options.kills) for setup in setups]]
    rounds = [[count_drops(*setup, options.seconds) for setup in setups] for _ in range(options.rounds)]
    rows = [[name, shards if program.is_basalt else "", *counts, *map(statistics.median_low, zip(*samples))]
            for (name, program, shards), counts, samples in zip(setups, losses, zip(*rounds))]
    header = ["server", "shards", "kills", "acknowledged", "kills with a loss", "lost", "large writes, MiB", "replica dropped"]
    report.publish_table("replication_losses", header, rows, programs, options)


if __name__ == "__main__":
    main()
