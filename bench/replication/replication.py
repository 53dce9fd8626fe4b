#!/usr/bin/python3
"""Measures a primary and a replica of each server, one CPU each: a full sync, CPU time per SET, and the delay of the stream.

    bench/replication/replication.py --server 'Redis 8.8=/path/to/redis-server' --server basalt

A full sync lasts from REPLICAOF until a new replica's link is up; the primary is idle. Memory growth is the peak RSS of the
primary's main process above its RSS before the first sync, so it omits Redis's forked child. The SETs (50 connections)
go to a second pair; their generator shares the replica's CPU. The delay from a write's reply to its arrival in the
standard stream is the time in which a crash loses it there. Rounds alternate between the servers. For Basalt, a pair with
--shards shards each also reports the CPU time of its busiest thread over the mean of its shards, under memtier_benchmark with four connections per shard and pipeline 64.

Shard 0 does more than the others, because it has the link and the backlog, and starts each round. With `visiting no`,
each shard's thread does all of that shard's work."""

import collections
import contextlib
import os
import pathlib
import random
import re
import socket
import statistics
import struct
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, memtier_benchmark, report  # noqa: E402
from loading import threads  # noqa: E402

GROWTH = "Primary's memory growth, %"
ROLES = "primary", "replica"
SET = [("SET __key__ __data__", 1)]
SO_TIMESTAMPNS = 35


@contextlib.contextmanager
def start(name, program, cpu, *options):
    with launch.Server(name, program, cpus=[cpu], options=["--repl-diskless-sync-delay", "0", *options]) as server:
        server.wait_ready()
        yield server


def catch_up(primary, replica):
    """Returns the primary's peak RSS meanwhile."""
    offset, peak, deadline = int(primary.info("replication")["master_repl_offset"]), 0, time.monotonic() + 600
    while time.monotonic() < deadline:
        state, peak = replica.info("replication"), max(peak, primary.rss_bytes())
        if state["master_link_status"] == "up" and int(state["slave_repl_offset"]) >= offset:
            return peak
        time.sleep(0.02)
    raise SystemExit(f"the replica did not catch up:\n{replica.log()}")


def full_sync(primary, program, mode):
    """Returns the seconds and the primary's peak RSS."""
    with start(primary.name, program, 1, "--repl-diskless-load", mode) as replica:
        started = time.monotonic()
        replica.call("REPLICAOF", "127.0.0.1", primary.port)
        peak = catch_up(primary, replica)
        seconds = time.monotonic() - started
        assert replica.call("DBSIZE") == primary.call("DBSIZE")
        return seconds, peak


def measure_syncs(programs, options, results):
    with contextlib.ExitStack() as stack:
        primaries = {name: stack.enter_context(start(name, program, 0)) for name, program in programs.items()}
        for primary in primaries.values():
            load.fill(primary, cpus=[1], keys=options.keys, data_bytes=options.value_bytes)
        before = {name: primary.rss_bytes() for name, primary in primaries.items()}
        for mode in ["disabled", "swapdb"] * options.rounds:
            for name, primary in primaries.items():
                seconds, peak = full_sync(primary, programs[name], mode)
                results[f"Full sync, repl-diskless-load {mode}, s"][name].append(seconds)
                results[GROWTH][name].append(100 * (peak / before[name] - 1))


def measure_sets(name, program, options, results):
    with start(name, program, 0) as primary, start(name, program, 1) as replica:
        shape = {"cpus": [1], "keys": options.set_keys, "key_bytes": 16, "data_bytes": options.value_bytes}
        replica.call("REPLICAOF", "127.0.0.1", primary.port)
        catch_up(primary, replica)
        load.fill(primary, **shape)
        catch_up(primary, replica)
        for pipeline, sets in (16, options.sets), (1, options.sets // 8):
            before = primary.cpu_seconds(), replica.cpu_seconds()
            load.run(primary, requests=sets, connections=50, pipeline=pipeline, commands=SET, **shape)
            catch_up(primary, replica)
            for role, server, seconds in zip(ROLES, (primary, replica), before):
                label = f"CPU per SET on the {role}, pipeline {pipeline}, µs"
                results[label][name].append((server.cpu_seconds() - seconds) / sets * 1e6)
        assert primary.info("stats")["sync_full"] == "1"


def measure_balance(name, program, visiting, options, results):
    settings = {"shards": options.shards, "cpus": list(range(min(options.shards, os.cpu_count()))),
                "options": ["--repl-diskless-sync-delay", "0", "--visiting", visiting]}
    with launch.Server(name, program, **settings) as primary, launch.Server(name, program, **settings) as replica:
        for server in primary, replica:
            server.wait_ready()
        replica.call("REPLICAOF", "127.0.0.1", primary.port)
        catch_up(primary, replica)
        before = threads.thread_seconds(primary), threads.thread_seconds(replica)
        connections = 4 * options.shards
        memtier_benchmark.run(primary, f"-t 1 -c {connections} -n {options.sets // connections} --pipeline 64 --ratio 1:0 --distinct-client-seed "
                                       f"-d {options.value_bytes} --key-maximum {options.set_keys}".split())
        catch_up(primary, replica)
        for role, server, idle in zip(ROLES, (primary, replica), before):
            used = {thread: seconds - idle.get(thread, 0) for thread, seconds in threads.thread_seconds(server).items()}
            results[f"Busiest thread on the {role}, visiting {visiting}"][name].append(threads.summarize(used)[1])


def receive(sock):
    """Returns the data and the kernel's time of its arrival, in microseconds."""
    data, messages, _, _ = sock.recvmsg(65536, 64)
    seconds, nanoseconds = struct.unpack("qq", messages[0][2]) if messages else (0, 0)
    return data, seconds * 1e6 + nanoseconds / 1e3


def measure_delay(name, program, results):
    with start(name, program, 0, "--repl-diskless-sync", "no", "--shutdown-timeout", "0") as primary:
        client, replica = (socket.create_connection(("127.0.0.1", primary.port)) for _ in range(2))
        with client, replica:
            for sock in (client, replica):
                sock.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
            replica.sendall(b"SYNC\r\n")
            while not re.search(b"REDIS|VALKEY", receive(replica)[0]):
                pass
            for label, pause, burst in ("single writes", 0.003, 1), ("continuous writes", 0, 40):
                for i in range(300):
                    for j in range(random.randint(1, burst)):
                        key = b"<%d:%d:%d>" % (burst, i, j)
                        client.sendall(b"SET %s v\r\n" % key)
                        replied = receive(client)[1]
                    while key not in (piece := receive(replica))[0]:
                        pass
                    results[f"Stream after the reply, {label}, µs"][name].append(piece[1] - replied)
                    time.sleep(pause)


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--keys", type=int, default=5000000, help="in the full sync; 0 skips it")
    parser.add_argument("--sets", type=int, default=1000000)
    parser.add_argument("--set-keys", type=int, default=100000)
    parser.add_argument("--value-bytes", type=int, default=32)
    parser.add_argument("--shards", type=int, default=16, help="for the busiest thread; 0 skips it")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    results = collections.defaultdict(lambda: collections.defaultdict(list))
    if options.keys:
        measure_syncs(programs, options, results)
    for name, program in list(programs.items()) * options.rounds:
        measure_sets(name, program, options, results)
        measure_delay(name, program, results)
        for visiting in ("yes", "no") if program.is_basalt and options.shards else ():
            measure_balance(name, program, visiting, options, results)
    rows = []
    for label, samples in sorted(results.items()):
        values = [(max if label == GROWTH else statistics.median)(samples[name]) if samples[name] else None for name in programs]
        has_ratio = label != GROWTH and None not in values and values[0] > 0
        rows.append([label, *("" if value is None else f"{value:.2f}" for value in values),
                     f"{values[-1] / values[0]:.2f}" if has_ratio else ""])
    report.publish_table("replication", ["measurement", *programs, "last / first"], rows, programs, options)


if __name__ == "__main__":
    main()
