#!/usr/bin/python3
"""Measures how evenly the shards share the work on sockets when the busy connections arrive in a regular pattern.

    bench/compare/balance.py --server basalt --server 'before=OTHER/basalt-server'

There are as many clients as shards. Each opens four connections, and sends GETs of random keys on the first, all at the same rate.
The result is the reads of the busiest shard divided by the mean. They are counted, so the machine needs no core for each shard."""

import collections
import contextlib
import os
import pathlib
import random
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch  # noqa: E402
from lib.client import Client  # noqa: E402

POOL = 4


def send_gets(clients, seconds):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        for client in clients:
            client.send_raw(b"*2\r\n$3\r\nGET\r\n$9\r\nkey:%05d\r\n" % random.randrange(100000))
        for client in clients:
            client.file.readline()


def connections(client):
    """Returns {ID: (shard, reads)}."""
    rows = [dict(field.split("=", 1) for field in line.split()) for line in client("CLIENT", "LIST").splitlines()]
    return {row["id"]: (row["io-thread"], int(row["read-events"])) for row in rows}


def imbalance(program, shards, seconds=4):
    """Returns busiest shard / mean in the second that follows `seconds` of load. `program` is a launch.Program or a path."""
    program = program if isinstance(program, launch.Program) else launch.Program(str(program))
    with launch.Server("basalt", program, cpus=sorted(os.sched_getaffinity(0)), shards=shards) as server, contextlib.ExitStack() as stack:
        server.wait_ready()
        clients = [stack.enter_context(Client(server.port)) for _ in range(POOL * shards)]
        send_gets(clients[::POOL], seconds)
        before = connections(clients[1])
        send_gets(clients[::POOL], 1)
        reads = collections.Counter()
        for number, (_, count) in connections(clients[1]).items():
            shard, earlier = before[number]  # a late move gets no credit
            reads[shard] += count - earlier
    return max(reads.values()) * shards / sum(reads.values())


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--shards", type=launch.count, default=64)
    parser.add_argument("--seconds", type=launch.count, default=4, help="of load before the measurement")
    options = parser.parse_args()
    for name, program in launch.parse(options.server or ["basalt"]).items():
        print(f"{name}: {imbalance(program, options.shards, options.seconds):.2f}")


if __name__ == "__main__":
    main()
