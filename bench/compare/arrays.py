#!/usr/bin/python3
"""Measures memory per element and server CPU time per command for arrays. The first server should be Redis 8.8.

Memory is the growth of used_memory, so it includes the keys. Commands come from 50 connections with pipelines of 16."""

import pathlib
import random
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402
from lib.resp import Client  # noqa: E402

FIRST = 1_000_000  # the numbers of basalt-load have seven digits from here on
BATCH = 1000


def dense(value):
    return lambda rng, count: (("a", i, value(rng)) for i in range(count))


def scattered(span):
    return lambda rng, count: (("a", i, rng.randrange(10**6)) for i in rng.sample(range(int(span * count)), count))


def small(size):
    return lambda rng, count: ((f"a{i // size}", i % size, rng.randrange(10**6)) for i in range(count // 5))


# Each yields (key, index, value).
SHAPES = {
    "dense, integers below a million": dense(lambda rng: rng.randrange(10**6)),
    "dense, 61-bit integers": dense(lambda rng: rng.getrandbits(61)),
    "dense, prices such as 19.99": dense(lambda rng: f"{rng.uniform(0, 1000):.2f}"),
    "dense, doubles of up to 17 digits": dense(lambda rng: rng.uniform(0, 1000)),
    "dense, 7-byte strings": dense(lambda rng: "v" * 7),
    "dense, 30-byte strings": dense(lambda rng: "v" * 30),
    "dense, 200-byte strings": dense(lambda rng: "v" * 200),
    "dense, written in random order": scattered(1),
    "sparse, 1 index in 10": scattered(10),
    "sparse, 1 index in 1,000": scattered(1000),
    "sparse, 1 index in 10 million": lambda rng, count: scattered(10**7)(rng, count // 50),
    "small, 1 element per key": small(1),
    "small, 10 elements per key": small(10),
}
# The command that fills the data set once for each number, and those that are measured on it.
WORKLOADS = {
    "dense integers": ("ARSET a __key__ __key__", {
        "ARGET": "ARGET a __key__",
        "ARSET": "ARSET a __key__ __key__",
        "ARMGET of 10": "ARMGET a" + " __key__" * 10,
        "ARMSET of 10": "ARMSET a" + " __key__ __key__" * 10,
        "ARGETRANGE of 100": "ARGETRANGE a 1000000 1000099",
        "ARSCAN of 100": "ARSCAN a __key__ 9999999 LIMIT 100",
        "AROP SUM of 1,000": "AROP a 1000000 1000999 SUM",
        "ARGREP MATCH over 1,000": "ARGREP a 1000000 1000999 MATCH 777",
        "ARGREP RE over 1,000": "ARGREP a 1000000 1000999 RE 7[0-9]7$",
        "ARINSERT": "ARINSERT log __key__",
        "ARRING": "ARRING ring 1000 __key__",
    }),
    "dense 32-byte strings": ("ARSET a __key__ __data__", {"ARGET": "ARGET a __key__", "ARSET": "ARSET a __key__ __data__"}),
    "sparse, 1 index in 1,000": ("ARSET a __key__000 1", {"ARGET": "ARGET a __key__000", "ARSET": "ARSET a __key__000 2"}),
    "small, 3 elements per key": ("ARSET __key__ 0 a b c", {"ARGET": "ARGET __key__ 1", "ARSET": "ARSET __key__ 1 d"}),
}  # fmt: skip


def used_bytes(server):
    return int(server.info("memory")["used_memory"])


def measure_memory(server, elements):
    """Bytes per element."""
    before = used_bytes(server)
    with Client(server.port) as client:
        for first in range(0, len(elements), BATCH):
            pairs = {}
            for key, index, value in elements[first:first + BATCH]:
                pairs.setdefault(key, []).extend((index, value))
            client.socket.sendall("".join(f"ARMSET {key} {' '.join(map(str, words[at:at + 200]))}\r\n"
                                          for key, words in pairs.items() for at in range(0, len(words), 200)).encode() + b"PING\r\n")  # fmt: skip
            while (line := client.file.readline()) != b"+PONG\r\n":
                assert line.startswith(b":"), line
    return (used_bytes(server) - before) / len(elements)


def memory_rows(programs, options):
    for shape, make in SHAPES.items():
        elements, sizes = list(make(random.Random(1), options.elements)), []
        for name, program in programs.items():
            with launch.Server(name, program, cpus=[0]) as server:
                server.wait_ready()
                measure_memory(server, [("warm-up", 0, 0)])
                sizes.append(measure_memory(server, elements))
        yield [shape, *(f"{size:.2f}" for size in sizes), f"{sizes[-1] / sizes[0]:.2f} x"]


def cpu_rows(servers, options):
    common = {"cpus": [1], "keys": options.elements, "key_min": FIRST, "key_bytes": 7, "key_prefix": "", "data_bytes": 32}
    for data, (fill, commands) in WORKLOADS.items():
        for server in servers:
            server.call("FLUSHALL", "SYNC")
            load.run(server, commands=[(fill, 1)], requests=options.elements, key_dist="sequential", connections=1, pipeline=64, **common)
        for name, command in commands.items():
            rounds = [[load.run(server, commands=[(command, 1)], connections=50, pipeline=16, seconds=options.seconds, warmup=0.1,
                                **common)["server_cpu_us"] for server in servers] for _ in range(options.rounds)]  # fmt: skip
            times = [statistics.median(column) for column in zip(*rounds)]
            yield [f"{name}; {data}", *(f"{time:.2f}" for time in times), f"{times[-1] / times[0]:.2f} x"]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--only", choices=("memory", "cpu"))
    parser.add_argument("--elements", type=int, default=1_000_000, help="at most 9 million")
    parser.add_argument("--seconds", type=float, default=1)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    columns = [*programs, f"{list(programs)[-1]} / {list(programs)[0]}"]
    if options.only != "cpu":
        report.publish_table("arrays_memory", ["bytes per element", *columns], list(memory_rows(programs, options)), programs, options)
    if options.only == "memory":
        return
    servers = [launch.Server(name, program, cpus=[0]) for name, program in programs.items()]
    try:
        for server in servers:
            server.wait_ready()
        rows = list(cpu_rows(servers, options))
    finally:
        for server in servers:
            server.stop()
    report.publish_table("arrays_cpu", ["server CPU, µs per command", *columns], rows, programs, options)


if __name__ == "__main__":
    main()
