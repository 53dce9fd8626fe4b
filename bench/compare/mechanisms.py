#!/usr/bin/python3
"""Switches off each optional mechanism in turn, and measures the workload that it exists for.

    bench/compare/mechanisms.py --write
    bench/compare/mechanisms.py --only prefetch --rounds 9

A switch is a directive, or a name of core/base/optimization.h. For the latter, the script builds the server or the model in build/switches.
Every figure is a cost, and the gain is the cost without the mechanism divided by the cost with it: the median over interleaved rounds.
With --only and --write, the other rows stay as they were saved, and the data names their run.

The script for key-placement-prefixes has predictable names. One whose names come from data, as BullMQ's do, gains
more.

buffer_rewind is measured by memory, because it saves hardly any CPU time."""

import contextlib
import functools
import json
import os
import pathlib
import random
import re
import statistics
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import host, launch, load, report  # noqa: E402
from model import model  # noqa: E402

import noisy_neighbour  # noqa: E402
import search  # noqa: E402
from data_types import send, used_bytes  # noqa: E402

TARGETS = {"release": "basalt-server", "model": "basalt-model"}
SET, GET = "SET __key__ __data__", "GET __key__"


@functools.cache
def build(preset, has_switches):
    """Returns the path of the preset's program."""
    directory = host.ROOT / ("build/switches" if has_switches else "build") / preset
    flags = ["-DBASALT_EXTRA_FLAGS=-DBASALT_SWITCHES"] if has_switches else []
    subprocess.run(["cmake", "--preset", preset, "-B", directory, *flags], cwd=host.ROOT, check=True, stdout=subprocess.DEVNULL)
    subprocess.run(["cmake", "--build", directory, "--target", TARGETS[preset]], check=True)
    return str(directory / TARGETS[preset])


def program(directives):
    return launch.Program(build("release", has_switches=not directives), *directives)


# A workload takes an ExitStack and the server's directives. It prepares a server, and returns a function that measures one round.


def start(stack, directives, cpus=(0,), **settings):
    server = stack.enter_context(launch.Server("basalt", program(directives), cpus=cpus, **settings))
    server.wait_ready()
    return server


def timed(command, *, keys=100000, data_bytes=32, setup=(), shards=1, persistence="none", has_replica=False, figure="server_cpu_us", **clients):
    def prepare(stack, directives):
        server, data = start(stack, directives, shards=shards, persistence=persistence), {"cpus": [1], "keys": keys, "data_bytes": data_bytes}
        load.fill(server, **data)
        send(server, setup)
        if has_replica:
            replica = start(stack, directives, cpus=(1,))
            replica.call("REPLICAOF", "127.0.0.1", server.port)
            launch.wait_until(lambda: replica.info("replication")["master_link_status"] == "up")
        settings = {"connections": 50, "pipeline": 16, "seconds": 0.25, "warmup": 0.05} | clients
        return lambda: load.run(server, commands=[(command, 1)], seed=random.getrandbits(30), **data, **settings)[figure]

    return prepare


def modelled(arguments, **options):
    """`options` maps a directive's values to options of the model that replace it, because they also change the clients."""

    def prepare(_, directives):
        words = f"{arguments} {options[directives[1]] if options else ' '.join(directives)}"
        cost = 1000 / model.run(build("model", has_switches=not directives), words)["million_ops_per_s"]
        return lambda: cost

    return prepare


def worst_get(_, directives):
    streams, _ = noisy_neighbour.LOADS["10 such streams"]
    return lambda: noisy_neighbour.measure("basalt", program(directives), 1, streams, True)[noisy_neighbour.WAIT]


def resident_after_sets(stack, directives):
    server = start(stack, directives)

    def run():
        load.run(server, commands=[(SET, 1)], cpus=[1], keys=10000, data_bytes=1024, connections=50, pipeline=16, seconds=0.25, warmup=0.05)
        return server.rss_bytes() / 1e6

    return run


def hash_bytes(stack, directives):
    server, count = start(stack, directives), 20000
    send(server, (("HSET", f"user:{n}", *(word for field in ("name", "email", "country", "created", "visits") for word in (field, f"value{n}")))
                  for n in range(count)))  # fmt: skip
    return lambda: used_bytes(server) / count


def nearest_vectors(stack, directives):
    server, rng = start(stack, directives), random.Random(1)
    server.call(*"FT.CREATE products SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 128 DISTANCE_METRIC COSINE".split())
    send(server, (("HSET", f"product:{n}", "v", search.vector(rng, 128)) for n in range(20000)))
    search.idle_cpu_seconds(server)
    return lambda: search.ask(server, [["*=>[KNN 10 @v $v EF_RUNTIME 100]", "PARAMS", 2, "v", search.vector(rng, 128), "NOCONTENT"] for _ in range(500)])[0]


FIELDS = [f"field{n}" for n in range(100)]
BITMAPS = [("SETBIT", name, 8 << 20, 1) for name in "ab"]
UNDECLARED = "EVAL return(redis.call('INCR',KEYS[1]..':count')) 1 queue:jobs:__key__"
# switch: (the cost, its workload). The switch of a directive is "NAME ON OFF".
MECHANISMS = {
    "prefetch": ("CPU µs per GET, 2 million keys, 50 x 16", timed(GET, keys=2000000)),
    "simd": ("CPU µs per BITCOUNT of 1 MiB", timed("BITCOUNT a", setup=BITMAPS, pipeline=1)),
    "listpack_finder": ("CPU µs per SMISMEMBER of 100 members", timed(f"SMISMEMBER s {' '.join(FIELDS)}", setup=[("SADD", "s", *FIELDS)])),
    "entry_recycling": ("CPU µs per SET of 10 to 500 B, 1 million keys, 50 x 16", timed(SET, keys=1000000, data_bytes="10-500")),
    "buffer_rewind": ("resident MB, SET of 1 KiB on 10,000 keys, 50 x 16", resident_after_sets),
    "early_send": ("CPU µs per GET of 4 KiB, 50 x 16", timed(GET, keys=10000, data_bytes=4096)),
    "shared_field_names": ("B per hash of 5 fields", hash_bytes),
    "quantized_vectors": ("CPU µs per KNN among 20,000 vectors of 128 dimensions", nearest_vectors),
    "one_phase_exec": ("modelled ns per EXEC with a hot key, 64 shards, no pipeline",
                       modelled(f"--shards 64 --pipeline 1 --operations 10000 --command 'MULTI ; INCR hot ; {SET} ; EXEC'")),
    "predicted_names": ("modelled ns per script with an undeclared key, 16 shards, no pipeline",
                        modelled(f'--shards 16 --pipeline 1 --operations 10000 --command "{UNDECLARED}"')),
    "sparse_rounds": ("CPU µs per SET and WAIT, 64 shards, 1 x 1", timed(f"{SET} ; WAIT 1 0", shards=64, has_replica=True, connections=1, pipeline=1)),
    "commit_journal": ("median µs per SET, `appendfsync always`, 64 shards, 256 x 1",
                       timed(SET, keys=10000, shards=64, persistence="always", figure="p50_us", connections=256, pipeline=1)),
    "lanes": ("modelled ns per SET, 64 shards", modelled("--shards 64")),
    "reply_spin": ("modelled ns per SET, 16 shards, no pipeline", modelled("--shards 16 --pipeline 1 --operations 30000")),
    "io-backend io_uring epoll": ("CPU µs per GET, 50 x 1", timed(GET, pipeline=1)),
    "visiting yes no": ("CPU µs per GET, 16 shards, 1 x 1", timed(GET, shards=16, connections=1, pipeline=1)),
    "client-turn-us 250 1000000": ("ms of the worst GET beside ten streams", worst_get),
    "key-placement-prefixes queue:*: unused:": ("CPU µs per script with an undeclared key, 16 shards, 50 x 1", timed(UNDECLARED, shards=16, pipeline=1)),
    "move-clients yes no": ("modelled ns per GET, 16 shards, no pipeline, one busy connection in four", modelled(f"--shards 16 {model.POOLS}")),
    "shard-ports yes no": ("modelled ns per SET, 16 shards", modelled("--shards 16 --connections 64", yes="--shard-ports", no="")),
    "repl-shard-streams yes no": ("modelled ns per SET with a replica, 16 shards",
                                  modelled("--shards 16 --connections 64 --operations 2000000", yes="--basalt-replica", no="--replica")),
}  # fmt: skip


def measure(switch, rounds):
    (name, *values), (title, workload) = switch.split(), MECHANISMS[switch]
    on, off = [[f"--{name}", value] for value in values] or ([], [])
    with contextlib.ExitStack() as stack:
        with_it = workload(stack, on)
        os.environ["BASALT_WITHOUT"] = name
        without = workload(stack, off)
        del os.environ["BASALT_WITHOUT"]
        pairs = [(with_it(), without()) for _ in range(rounds)]
    gains = sorted(after / before for before, after in pairs)
    print(f"# {name}: {' '.join(f'{gain:.2f}' for gain in gains)}", file=sys.stderr, flush=True)
    return [name, title, *(report.number(statistics.median(column)) for column in zip(*pairs)), f"{statistics.median(gains):.2f}"]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--only", type=launch.pattern, default="", help="regular expression that selects switches")
    parser.add_argument("--rounds", type=launch.count, default=15)
    options = parser.parse_args()
    saved = json.loads(host.read(report.DIRECTORY / "mechanisms.json", "{}")) if options.write else {}
    rows, kept = [], {}
    for switch in MECHANISMS:
        name = switch.split()[0]
        if re.search(options.only, switch):
            rows.append(measure(switch, options.rounds))
        elif old := [row for row in saved.get("rows", []) if row[0] == name]:
            rows += old
            kept[name] = saved.get("rows_of_other_runs", {}).get(name, "{commit}, {CPU}".format_map(saved["machine"]))
    report.publish_table("mechanisms", ["Switch", "Cost", "With", "Without", "Gain"], rows, {}, options, rows_of_other_runs=kept)


if __name__ == "__main__":
    main()
