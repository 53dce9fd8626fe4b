#!/usr/bin/python3
"""Measures the server's CPU time for commands that scan a large value or have many arguments.

The servers get the same pipelined commands in turn. The result is the median of the rounds, in microseconds per command.
A server that lacks a command gets a dash."""

import contextlib
import itertools
import os
import pathlib
import random
import re
import socket
import statistics
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report  # noqa: E402

LARGE = 300_000  # keys or members
BITMAP_BYTES = 12_500_000
END = b"end of the pipeline"
rng = random.Random(1)
serial = itertools.count()


def names(count, among=LARGE):
    return [f"name:{i}" for i in rng.sample(range(among), count)]


def paired(words, value):
    return [word for name in words for word in (name, value)]


def scored(words):
    return [word for name in words for word in (rng.random(), name)]


def filled(prefix, words):
    return [[*prefix, *words[i:i + 1000]] for i in range(0, len(words), 1000)]


def bitmaps():
    return [["SET", key, rng.randbytes(BITMAP_BYTES)] for key in "ab"]


def hyperloglogs(count):
    return lambda: [command for key in "abc" for command in filled(["PFADD", key], names(count))]


def intsets():
    return [["SADD", key, *rng.sample(range(100_000, 101_500), 500)] for key in "ab"]


def strings():
    return filled(["MSET"], paired(names(LARGE), "v" * 100))


# name: the commands that create the data, the measured command, and how many of it are in a round
CASES = {
    "BITCOUNT, 12.5 MB": (bitmaps, lambda: ["BITCOUNT", "a"], 50),
    "BITPOS, 12.5 MB": (lambda: [["SETBIT", "a", 8 * BITMAP_BYTES, 1]], lambda: ["BITPOS", "a", 1], 50),
    "BITOP AND, 12.5 MB": (bitmaps, lambda: ["BITOP", "AND", "d", "a", "b"], 10),
    "BITOP AND, 12.5 MB, new key": (bitmaps, lambda: ["BITOP", "AND", next(serial), "a", "b"], 3),
    "BITOP ONE, 12.5 MB": (bitmaps, lambda: ["BITOP", "ONE", "d", "a", "b"], 10),
    "PFCOUNT, 3 dense": (hyperloglogs(7500), lambda: ["PFCOUNT", *"abc"], 1000),
    "PFCOUNT, 3 sparse": (hyperloglogs(10), lambda: ["PFCOUNT", *"abc"], 1000),
    "PFMERGE, 3 dense": (hyperloglogs(7500), lambda: ["PFMERGE", *"dabc"], 1000),
    "PFMERGE, 3 sparse": (hyperloglogs(300), lambda: ["PFMERGE", *"dabc"], 50),
    "SINTERSTORE, intsets of 500": (intsets, lambda: ["SINTERSTORE", *"dab"], 500),
    "SUNION, intsets of 500": (intsets, lambda: ["SUNION", *"ab"], 200),
    "SADD 100, new listpack": (list, lambda: ["SADD", next(serial), *names(100)], 300),
    "ZADD 100, new listpack": (list, lambda: ["ZADD", next(serial), *scored(names(100))], 200),
    "ZADD 50, listpack": (lambda: [["ZADD", "a", *scored(names(128, 128))]], lambda: ["ZADD", "a", *scored(names(50, 128))], 200),
    "ZMSCORE 50, listpack": (lambda: [["ZADD", "a", *scored(names(128, 256))]], lambda: ["ZMSCORE", "a", *names(50, 256)], 500),
    "ZMSCORE 100, large": (lambda: filled(["ZADD", "a"], scored(names(LARGE))), lambda: ["ZMSCORE", "a", *names(100)], 500),
    "SMISMEMBER 100, large": (lambda: filled(["SADD", "a"], names(LARGE)), lambda: ["SMISMEMBER", "a", *names(100)], 500),
    "MGET 100": (strings, lambda: ["MGET", *names(100)], 500),
    "MSET 10": (strings, lambda: ["MSET", *paired(names(10), "w" * 100)], 3000),
    "LPOS, 10,000 elements": (lambda: filled(["RPUSH", "a"], names(10_000)), lambda: ["LPOS", "a", "name:absent"], 200),
}


def encode(commands):
    parts = []
    for command in [*commands, ["ECHO", END]]:
        words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
        parts += [b"*%d\r\n" % len(words), *(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)]
    return b"".join(parts)


def cpu_seconds(server, data):
    """Runs a pipeline. Returns the server's CPU time, or None if the first reply is an error."""
    with socket.create_connection(("127.0.0.1", server.port), 60) as link:
        before = server.cpu_seconds()
        sender = threading.Thread(target=link.sendall, args=(data,))
        sender.start()
        is_error, tail = link.recv(1, socket.MSG_PEEK) == b"-", b""
        while not tail.endswith(END + b"\r\n"):
            if not (received := link.recv(1 << 20)):
                raise SystemExit(f"{server.name} closed the connection:\n{server.log()[-2000:]}")
            tail = tail[-64:] + received[-64:]
        sender.join()
        return None if is_error else server.cpu_seconds() - before


def measure(servers, case, rounds):
    """Microseconds per command for each server, or None."""
    create, command, count = case
    data = encode([["FLUSHALL", "SYNC"], *create()])
    for server in servers:
        cpu_seconds(server, data)
    times = []
    for _ in range(rounds):
        data = encode(command() for _ in range(count))
        times.append([cpu_seconds(server, data) for server in servers])
    return [None if None in column else statistics.median(column) / count * 1e6 for column in zip(*times)]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--only", type=launch.pattern, default="", help="regular expression that selects cases by name")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    cpus, rows = [max(os.sched_getaffinity(0))], []
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(launch.Server(name, program, cpus=cpus)) for name, program in programs.items()]
        for server in servers:
            server.wait_ready()
        for name in filter(re.compile(options.only).search, CASES):
            print(name, file=sys.stderr)
            *others, last = times = measure(servers, CASES[name], options.rounds)
            best = min(filter(None, others), default=None)
            rows.append([name, *(f"{time:,.1f}" if time else "-" for time in times), f"{last / best:.2f}" if best and last else "-"])
    header = ["CPU per command, µs", *programs, f"{list(programs)[-1]} / best other"]
    report.publish_table("bulk", header, rows, programs, options)


if __name__ == "__main__":
    main()
