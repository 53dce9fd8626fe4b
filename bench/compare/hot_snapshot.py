#!/usr/bin/python3
"""Measures the longest wait of any command while a large collection is written to during BGSAVE.

    bench/compare/hot_snapshot.py --server 'Redis 8.8=PATH' --server basalt --types hash,zset --shards 4

Every millisecond, three connections send a write to a random element, DBSIZE, and a GET of another key. The first round
follows the BGSAVE request at once, so it includes a fork. The server may use every CPU."""

import os
import pathlib
import random
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report, resp  # noqa: E402

# type: (Lua arguments that add element i, the write)
TYPES = {
    "hash": ("'HSET', KEYS[1], 'f' .. i, 'value' .. i", "HSET big f{} x"),
    "set": ("'SADD', KEYS[1], 'm' .. i", "SREM big m{}"),
    "zset": ("'ZADD', KEYS[1], i, 'm' .. i", "ZINCRBY big 1000 m{}"),
    "list": ("'RPUSH', KEYS[1], 'element' .. i", "LSET big {} x"),
    "stream": ("'XADD', KEYS[1], i + 1, 'f', i", "XDEL big {}"),
    "bitmap": ("'SETBIT', KEYS[1], i * 500, 1", "SETBIT big {}01 1"),
}
FILL_STEP = 50000


def timed_round(clients, commands):
    """Sends one command with a one-line reply per client, and returns the milliseconds until each reply was read."""
    started, waits = time.monotonic(), []
    for client, command in zip(clients, commands):
        client.socket.sendall(command.encode() + b"\r\n")
    for client, command in reversed(list(zip(clients, commands))):
        if client.file.readline().startswith(b"-"):
            raise SystemExit(f"{command} failed")
        waits.insert(0, (time.monotonic() - started) * 1000)
    return waits


def measure(name, program, kind, options):
    add, write = TYPES[kind]
    with launch.Server(name, program, cpus=sorted(os.sched_getaffinity(0)), shards=options.shards) as server:
        server.wait_ready()
        control, *clients = [resp.Client(server.port) for _ in range(4)]
        for first in range(0, options.elements, FILL_STEP):
            control.call("EVAL", f"for i = {first}, {first + FILL_STEP - 1} do redis.call({add}) end", 1, "big")
        started, rounds = time.monotonic(), []
        control.socket.sendall(b"BGSAVE\r\n")
        while not (pathlib.Path(server.directory) / "dump.rdb").exists():
            if time.monotonic() > started + 300:
                raise SystemExit(f"{name} has not saved:\n{server.log()}")
            rounds.append(timed_round(clients, [write.format(random.randrange(options.elements)), "DBSIZE", "GET {big}other"]))
            time.sleep(0.001)
        return [kind, name, *[f"{max(waits):.1f}" for waits in zip(*rounds)], f"{time.monotonic() - started:.2f}"]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--elements", type=int, default=1500000)
    parser.add_argument("--types", default=",".join(TYPES))
    parser.add_argument("--shards", type=int, default=1)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    rows = [measure(name, program, kind, options) for kind in options.types.split(",") for name, program in programs.items()]
    header = ["type", "server", "max write, ms", "max DBSIZE, ms", "max GET, ms", "BGSAVE, s"]
    report.publish_table("hot_snapshot", header, rows, programs, options)


if __name__ == "__main__":
    main()
