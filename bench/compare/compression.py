#!/usr/bin/python3
"""Measures compression in RAM on real JSON and HTML (lib/real_values.py), beside peers that keep the values plain. Requires valgrind.

    bench/compare/compression.py --server 'Redis 8.8=redis-server' --server basalt --write
    bench/compare/compression.py --server basalt --only capacity

Keys have 16 bytes and a TTL, and their names do not tell the data sets apart. A set is repeated until it has 100 MB. Each value is
compressed alone, so that gains nothing, except for the few values that a dictionary was trained on.
The client has the last CPU, and the server the others. Each part is saved on its own.

The CPU ratios for random values vary by more than a tenth between runs."""

import contextlib
import copy
import inspect
import itertools
import math
import os
import pathlib
import random
import statistics
import sys
import tempfile
import textwrap
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, real_values, report  # noqa: E402
from lib.client import Client  # noqa: E402
from lib.neighbour import Neighbour  # noqa: E402
from lib.tiered import CLIENT_CPU, MIB, SERVER_CPUS, batches  # noqa: E402

from instructions import REQUESTS, count_during, use_callgrind  # noqa: E402

SET_BYTES = 100_000_000
CACHE_MB, CACHE_KEYS, ZIPF_EXPONENT = 64, 400_000, 0.9
CONNECTIONS = 50
ON, AT_ONCE = ["--compression-enabled", "yes"], ["--compression-min-idle-seconds", "1"]
GET = b"*2\r\n$3\r\nGET\r\n$16\r\nkey:%012d\r\n"
SET = b"*5\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$%d\r\n%s\r\n$2\r\nEX\r\n$5\r\n86400\r\n"
REFERENCE = "Reference"


# ---- servers and clients ----


@contextlib.contextmanager
def start(name, program, shards, options=(), cache_mb=0, policy=None):
    """Only Basalt gets `options`. In a cache, it has allkeys-auto by default, and the others have allkeys-lfu, which suits Zipf best."""
    policy = policy or ("allkeys-auto" if program.is_basalt else "allkeys-lfu")
    limit = ["--maxmemory", str(int(cache_mb * MIB)), "--maxmemory-policy", policy] if cache_mb else []
    with launch.Server(name, program, cpus=SERVER_CPUS or [CLIENT_CPU], shards=shards, options=[*limit, *(options if program.is_basalt else ())]) as server:
        server.wait_ready()
        yield server


def basalt_of(programs):
    return next(program for program in reversed(programs.values()) if program.is_basalt)


def set_request(key, value):
    return SET % (key, len(value), value)


def read_stored(client):
    if (line := client.file.readline()) != b"+OK\r\n":
        raise SystemExit(f"a SET has failed: {line}")


def read_hit(client, value):
    """Reads and checks the reply of a GET, and returns whether it is a hit."""
    if (line := client.file.readline()) == b"$-1\r\n":
        return False
    if line != b"$%d\r\n" % len(value) or client.file.read(len(value) + 2)[:-2] != value:
        raise SystemExit(f"the reply of a GET is wrong: {line[:100]}")
    return True


def write(server, values, first_key=0):
    with Client(server.port, 120) as client:
        for batch in batches(range(len(values)), 200):
            client.send_raw(b"".join([set_request(first_key + at, values[at]) for at in batch]))
            for _ in batch:
                read_stored(client)


def repeated(values):
    return list(itertools.islice(itertools.cycle(values), math.ceil(SET_BYTES * len(values) / sum(map(len, values)))))


def is_all_compressed(server):
    return not server.program.is_basalt or server.info("compression")["compression_candidate_bytes"] == "0"


def settled_rss_bytes(server):
    """Waits until the resident memory has not fallen for three seconds."""
    sizes = []
    while len(sizes) < 7 or sizes[-1] < 0.998 * sizes[-7]:
        time.sleep(0.5)
        sizes.append(server.rss_bytes())
    return sizes[-1]


def interleaved(runs, rounds):
    """`runs` is a dict from column to function. Returns the median result of each."""
    results = [{name: run() for name, run in runs.items()} for _ in range(rounds)]
    return {name: statistics.median(result[name] for result in results) for name in runs}


# ---- memory ----


def resident_growth(name, program, shards, values):
    with start(name, program, shards, ON + AT_ONCE) as server:
        empty = server.rss_bytes()
        write(server, values)
        launch.wait_until(lambda: is_all_compressed(server))
        return settled_rss_bytes(server) - empty


def memory(programs, _):
    """The growth of resident memory for each key, once all values have been idle. Basalt has 4 shards, and in one row 64.
    The mix has all three sets in one database, in random order."""
    sets = {title: repeated(values()) for title, values in real_values.SETS.items()}
    sets["all three mixed"] = random.Random(1).sample(mixed := list(itertools.chain(*sets.values())), len(mixed))
    totals = {title: {name: resident_growth(name, program, 4, values) for name, program in programs.items()} for title, values in sets.items()}
    rows = {f"Resident bytes per key: {title}": {name: size / len(sets[title]) for name, size in row.items()} for title, row in totals.items()}
    basalts = {name: program for name, program in programs.items() if program.is_basalt}
    many = {name: resident_growth(name, program, 64, sets["JSON"]) / len(sets["JSON"]) for name, program in basalts.items()}
    rows["Resident bytes per key: JSON, 64 shards"] = rows["Resident bytes per key: JSON"] | many
    rows["Resident MB of the mix, against the three sets alone"] = {
        REFERENCE: sum(totals[title][list(basalts)[-1]] for title in real_values.SETS) / 1e6, **{name: totals["all three mixed"][name] / 1e6 for name in basalts}}  # fmt: skip
    return rows


# ---- a cache ----


class ZipfCache:
    """Reads keys by their popularity, and writes a value after a miss."""

    def __init__(self):
        self.values, self.rng = real_values.json_records(), random.Random(1)
        self.sums = list(itertools.accumulate(rank**-ZIPF_EXPONENT for rank in range(1, CACHE_KEYS + 1)))

    def trace(self, count):
        return self.rng.choices(range(CACHE_KEYS), cum_weights=self.sums, k=count)

    def value(self, key):
        return self.values[key % len(self.values)]

    def replay(self, server, trace):
        """With pipelines. Returns the misses in percent."""
        misses, missed = 0, []
        with Client(server.port, 120) as client:
            for batch in batches(trace, 200):
                client.send_raw(b"".join([set_request(key, self.value(key)) for key in missed] + [GET % key for key in batch]))
                for _ in missed:
                    read_stored(client)
                missed = [key for key in batch if not read_hit(client, self.value(key))]
                misses += len(missed)
        return 100 * misses / len(trace)

    def cpu_us(self, server, trace):
        """Without pipelines. Returns the server's CPU time per command."""
        keys, commands, cpu = iter(trace), 0, server.cpu_seconds()
        with contextlib.ExitStack() as stack:
            in_flight = {stack.enter_context(Client(server.port, 120)): (None, False) for _ in range(CONNECTIONS)}
            while in_flight:
                for client, (key, is_refill) in list(in_flight.items()):
                    if is_refill:
                        read_stored(client)
                    is_refill = key is not None and not is_refill and not read_hit(client, self.value(key))
                    if (key := key if is_refill else next(keys, None)) is None:
                        del in_flight[client]
                        continue
                    client.send_raw(set_request(key, self.value(key)) if is_refill else GET % key)
                    in_flight[client] = key, is_refill
                    commands += 1
        return 1e6 * (server.cpu_seconds() - cpu) / commands


def capacity(programs, _):
    """A cache of 64 MiB and 4 shards, for 350 MB of JSON that are read by Zipf 0.9 and written after a miss. Of three million reads,
    the last million counts. Without compression, caches of growing size run until one has as few misses, and the size is interpolated."""
    cache, program = ZipfCache(), basalt_of(programs)
    warm_up, counted = cache.trace(2_000_000), cache.trace(1_000_000)

    def misses(megabytes, options=()):
        with start("basalt", program, 4, options, megabytes) as server:
            cache.replay(server, warm_up)
            return cache.replay(server, counted)

    compressed, curve = misses(CACHE_MB, ON), [(CACHE_MB, misses(CACHE_MB))]
    for factor in itertools.count(2.2, 0.4):
        curve.append((factor * CACHE_MB, misses(factor * CACHE_MB)))
        if curve[-1][1] <= compressed:
            break
    (small, many), (large, few) = curve[-2:]
    equal = small + (large - small) * (many - compressed) / (many - few)
    return {"Misses of a cache of 64 MiB, against compression off, in %": {REFERENCE: curve[0][1], "basalt": compressed},
            "MiB for that many misses, against compression off": {REFERENCE: equal, "basalt": float(CACHE_MB)}}  # fmt: skip


def cpu(programs, options):
    """CPU time per command with one shard and 50 connections, without pipelines. The cache is that of `capacity`, and has 64 MiB in each server.
    The GETs of the second row go through 100 MB of JSON in order, so that each finds its value compressed."""
    cache, values = ZipfCache(), repeated(real_values.json_records())
    warm_up, counted = cache.trace(1_000_000), itertools.cycle([cache.trace(100_000) for _ in range(options.rounds)])
    with contextlib.ExitStack() as stack:
        servers = {name: stack.enter_context(start(name, program, 1, ON, CACHE_MB)) for name, program in programs.items()}
        for server in servers.values():
            cache.replay(server, warm_up)
        traces = dict(zip(servers, itertools.tee(counted, len(servers))))
        mixed = interleaved({name: lambda name=name: cache.cpu_us(servers[name], next(traces[name])) for name in servers}, options.rounds)

    def get_us(server):
        before = server.cpu_seconds()
        load.run(server, cpus=[CLIENT_CPU], commands=[("GET __key__", 1)], requests=len(values), keys=len(values), key_dist="sequential",
                 connections=CONNECTIONS, pipeline=1)  # fmt: skip
        return 1e6 * (server.cpu_seconds() - before) / len(values)

    with contextlib.ExitStack() as stack:
        servers = {name: stack.enter_context(start(name, program, 1, ON + AT_ONCE)) for name, program in programs.items()}
        for server in servers.values():
            write(server, values)
            launch.wait_until(lambda: is_all_compressed(server))  # noqa: B023
            settled_rss_bytes(server)
        gets = interleaved({name: lambda server=server: get_us(server) for name, server in servers.items()}, options.rounds)
        for server in servers.values():
            if server.program.is_basalt and int(server.info("compression")["compression_hits"]) < 0.99 * options.rounds * len(values):
                raise SystemExit(f"{server.name}: the GETs have not found compressed values")
    return {"CPU per command of the Zipf cache, µs": mixed, "CPU per GET of a compressed value, µs": gets}


# ---- what it costs where it gains nothing ----


def incompressible(programs, options):
    """Writes of new keys with 1 KiB of random bytes to a full cache of 64 MiB and 4 shards, with compression on and off.
    The single commands come from 50 connections, and the pipelines of 200 from one."""
    noise, keys, program = os.urandom(256 * MIB), itertools.count(0, 100_000), basalt_of(programs)

    def values_from(first_key, count):
        return [noise[(at := key * 1024 % len(noise)) : at + 1024] for key in range(first_key, first_key + count)]

    def write_singly(server, values, first_key):
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(Client(server.port, 120)) for _ in range(CONNECTIONS)]
            for batch in batches(range(len(values)), CONNECTIONS):
                for client, at in zip(clients, batch):
                    client.send_raw(set_request(first_key + at, values[at]))
                for client, _ in zip(clients, batch):
                    read_stored(client)

    def cpu_us(server, writer):
        values = values_from(first_key := next(keys), 100_000)
        before = server.cpu_seconds()
        writer(server, values, first_key)
        return 1e6 * (server.cpu_seconds() - before) / len(values)

    with start(REFERENCE, program, 4, (), CACHE_MB) as off, start("basalt", program, 4, ON, CACHE_MB) as on:
        servers, rows = {REFERENCE: off, "basalt": on}, {}
        for server in *servers.values(), *servers.values():
            cpu_us(server, write)
        for title, writer in ("SET", write_singly), ("pipelined SET", write):
            runs = {name: lambda server=server, writer=writer: cpu_us(server, writer) for name, server in servers.items()}
            rows[f"Random values: CPU per {title}, against compression off, µs"] = interleaved(runs, options.rounds)
        rows["Random values: resident bytes per key, against compression off"] = {name: settled_rss_bytes(server) / server.key_count() for name, server in servers.items()}
    return rows


def instructions(programs, _):
    """Instructions per SET and GET of 1,000 hot keys with 1 KiB, as in instructions.py, 4 x 16. Each Basalt is a full LRU cache of JSON with one shard.
    Defragmentation is off, because a pass may or may not fall into the count. The reference is the first Basalt, with compression off. Give an earlier build first to see what the feature costs while it is off."""
    basalts = {name: program for name, program in programs.items() if program.is_basalt}
    runs = {REFERENCE: (next(iter(basalts.values())), []), "basalt": (basalt_of(programs), ON)}
    if len(basalts) > 1:
        runs = {REFERENCE: runs[REFERENCE], "off": (basalt_of(programs), []), "basalt": runs["basalt"]}
    rows = {}
    for name, (original, options) in runs.items():
        with tempfile.TemporaryDirectory(prefix="bench-") as profiles:
            use_callgrind(program := copy.deepcopy(original), profiles)
            with start(name, program, 1, [*options, "--active-defrag-cycle-max", "0"], 12, "allkeys-lru") as server:
                write(server, real_values.json_records()[:45_000], first_key=1000)
                time.sleep(2)  # LRU's clock counts whole seconds
                for command in "SET __key__ __data__", "GET __key__":
                    def run(command=command):
                        load.run(server, cpus=[CLIENT_CPU], commands=[(command, 1)], requests=REQUESTS, keys=1000, key_dist="sequential",  # noqa: B023
                                 data_bytes=1024, connections=4, pipeline=16)  # fmt: skip
                        return REQUESTS

                    run()
                    run()  # the first has trained a dictionary, or has found that none helps
                    rows.setdefault(f"Instructions per hot {command[:3]}, against compression off", {})[name] = count_during(server, pathlib.Path(profiles), command, run)  # noqa: B023
    return rows


def neighbour(programs, options):
    """The longest wait of a GET (lib/neighbour.py) on one shard, while 100 MB are compressed in the background, with the training of their dictionary.
    The reference is as many GETs afterwards. The large values are JSON records joined to 1 MB."""
    records, rows = real_values.json_records(), {}
    large = [b",".join(records[first : first + 1100]) for first in range(0, 50_000, 500)]

    def longest_waits_ms(values):
        with start("basalt", basalt_of(programs), 1, AT_ONCE) as server, Client(server.port) as client:
            write(server, values)
            client("SET", "neighbour", "1")
            time.sleep(2)  # until all values are idle
            reader, calls = Neighbour(server, ["neighbour"]), itertools.count()
            client("CONFIG", "SET", "compression-enabled", "yes")
            during = reader.waits_ms(lambda: next(calls) % 200 == 0 and int(client.info("compression")["compression_values"]) == len(values))
            calls = itertools.count()
            return max(during), max(reader.waits_ms(lambda: next(calls) >= len(during)))

    for title, values in ("JSON", repeated(records)), ("values of 1 MB", large):
        during, after = zip(*(longest_waits_ms(values) for _ in range(min(options.rounds, 3))))
        rows[f"Longest wait of a GET beside the compression of {title}, against afterwards, ms"] = {REFERENCE: statistics.median(after), "basalt": statistics.median(during)}
    return rows


PARTS = {part.__name__: part for part in (memory, capacity, cpu, incompressible, instructions, neighbour)}


def tabulate(results, programs):
    """Returns the header and the rows. The ratio divides Basalt's figure by the reference, or else by that of the better peer."""
    present = {name for figures in results.values() for name in figures}
    columns = [name for name in dict.fromkeys([*(name for name, program in programs.items() if not program.is_basalt), REFERENCE, "off", *programs, "basalt"]) if name in present]
    rows = []
    for title, figures in results.items():
        others = [figures[name] for name in figures if name == REFERENCE or (name in programs and not programs[name].is_basalt)]
        cells = [report.number(figures[name]) if name in figures else "" for name in columns]
        rows.append([title, *cells, f"{figures[columns[-1]] / min(others):.3f}" if others else ""])
    return ["Measurement", *columns, "Ratio"], rows


def main():
    parts = (f"{name}\n{textwrap.indent(inspect.getdoc(part), '    ')}" for name, part in PARTS.items())
    parser = launch.argument_parser("\n".join([__doc__, "", *parts]))
    parser.add_argument("--only", action="append", choices=PARTS, help="run only this part; may be repeated")
    parser.add_argument("--rounds", type=launch.count, default=7, help="of the timed parts")
    options = parser.parse_args()
    programs = launch.parse(options.server)
    if not any(program.is_basalt for program in programs.values()):
        parser.error("one server must be Basalt")
    os.sched_setaffinity(0, [CLIENT_CPU])
    for name in options.only or PARTS:
        started = time.monotonic()
        report.publish_table(f"compression_{name}", *tabulate(PARTS[name](programs, options), programs), programs, options)
        print(f"# {name} took {time.monotonic() - started:.0f} s", file=sys.stderr)


if __name__ == "__main__":
    main()
