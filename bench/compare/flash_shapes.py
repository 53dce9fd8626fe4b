"""The parts of flash.py whose values differ in size, type or use. Each measures one program with one shard count, and returns a dict
from title to figure. Only `mixed` follows --scale."""

import collections
import concurrent.futures
import contextlib
import functools
import itertools
import math
import random
import sys
import time

from lib import tiered
from lib.tiered import MIB
from support.resp import encode

from flash_costs import REFERENCE
from flash_peers import scaled

SHARDS = [1, 16]
LARGEST_BYTES, ELEMENT_BYTES, DATABASES = 5_000_000, 128, 3
ZIPF_EXPONENT = 0.9
NOISE = random.Random(0).randbytes(2 * LARGEST_BYTES)


def for_each_server(measure, has_reference=False):
    """Makes a part of flash.py. The reference is the first program, measured with has_tier=False."""

    @functools.wraps(measure)
    def part(programs, options):
        rows = collections.defaultdict(dict)
        runs = {REFERENCE: functools.partial(measure, next(iter(programs.values())), has_tier=False)} if has_reference else {}
        runs |= {name: functools.partial(measure, program) for name, program in programs.items()}
        for shards, (name, run) in itertools.product(options.shards, runs.items()):
            for title, figure in run(shards, options).items():
                rows[f"{shards} shard{'s' * (shards > 1)}: {title}"][name] = figure
        return rows

    return part


def start(program, shards, options, ram, flash, policy="allkeys-lru"):
    return tiered.Basalt(program, ram=ram, flash=flash, shards=shards, policy=options.policy or policy)


def noise(key, size):
    first = key * 104_729 % LARGEST_BYTES
    return NOISE[first : first + size]


def write(server, keys, size_of, depth):
    with server.connect() as client:
        for batch in tiered.batches(keys, depth):
            client.pipeline(*(("SET", f"key:{key}", noise(key, size_of(key))) for key in batch))


def read_string(client, key, size):
    """Reads and checks one reply, and returns whether it is a hit."""
    if (line := client.file.readline()) == b"$-1\r\n":
        return False
    if line != b"$%d\r\n" % size or client.file.read(size + 2)[:-2] != noise(key, size):
        raise SystemExit(f"the reply for key:{key} is wrong or missing: {line[:100]}")
    return True


def read(server, keys, size, depth, pause_seconds=0):
    """Returns the number of hits. Pauses after each reply."""
    hits = 0
    with server.connect() as client:
        for batch in tiered.batches(keys, depth):
            client.send_raw(b"".join(encode("GET", f"key:{key}") for key in batch))
            for key in batch:
                hits += read_string(client, key, size)
                if pause_seconds:
                    time.sleep(pause_seconds)
    return hits


def zipf_weights(count):
    return [rank**-ZIPF_EXPONENT for rank in range(1, count + 1)]


def bulk(word):
    return b"$%d\r\n%s\r\n" % (len(word), word)


class Collection:
    """Encodes the commands of one type. Its elements are encoded in advance and equally long, so a reply need not be parsed."""

    def __init__(self, add, get, has_pairs):
        self.add, self.get, self.words = bulk(add), get, 1 + has_pairs
        elements = [bulk(b"%d" % (100_000 + number)) * has_pairs + bulk(element) for number, element in enumerate(tiered.batches(NOISE, ELEMENT_BYTES))]
        self.encoded, self.stride = b"".join(elements), len(elements[0])

    def refill(self, key, size):
        count, first = math.ceil(size / ELEMENT_BYTES), key * 7919 % (LARGEST_BYTES // ELEMENT_BYTES)
        elements = self.encoded[first * self.stride : (first + count) * self.stride]
        return b"*%d\r\n%s$11\r\nkey:%07d\r\n%s" % (2 + count * self.words, self.add, key, elements)

    def hit(self, size):
        """The first line of the reply, and the number of bytes after it."""
        count = math.ceil(size / ELEMENT_BYTES)
        return b"*%d\r\n" % (count * self.words), count * self.stride


def template(command, *words):
    """An encoded command in which % puts the number of a key."""
    return encode(command, "key:0000000", *words).replace(b"0000000", b"%07d")


class String:
    """Like a Collection."""

    get = template("GET")

    def refill(self, key, size):
        return b"*3\r\n$3\r\nSET\r\n$11\r\nkey:%07d\r\n$%d\r\n%s\r\n" % (key, size, noise(key, size))

    def hit(self, size):
        return b"$%d\r\n" % size, size + 2


class MixedCache:
    """The keys and requests of `mixed`, for a cache of `room` bytes. A key's number is its rank by popularity."""

    def __init__(self, room):
        rng, self.sizes, total = random.Random(1), [], 0
        while total < 3 * room:
            self.sizes.append(min(max(round(rng.lognormvariate(math.log(1000), 2)), 10), LARGEST_BYTES))
            total += self.sizes[-1]
        types = [String(), Collection(b"HSET", template("HGETALL"), True), Collection(b"RPUSH", template("LRANGE", 0, -1), False),
                 Collection(b"SADD", template("SMEMBERS"), False), Collection(b"ZADD", template("ZRANGE", 0, -1, "WITHSCORES"), True)]  # fmt: skip
        keys, weights = range(len(self.sizes)), zipf_weights(len(self.sizes))
        self.types = rng.choices(types, [16, 1, 1, 1, 1], k=len(keys))
        # After endless independent requests, the time since a key's last one is exponential, with its popularity as the rate.
        by_age = sorted(keys, key=lambda key: rng.expovariate(weights[key]))
        count = sum(total <= room for total in itertools.accumulate(self.sizes[key] for key in by_age))
        self.fill = by_age[:count][::-1]
        self.periods = [rng.choices(keys, weights, k=count // 2) for _ in range(5)]

    def read_replies(self, file, refills, keys):
        """Returns the keys that have missed."""
        for _ in refills:
            if not (line := file.readline()).startswith((b"+", b":")):
                raise SystemExit(f"a refill has failed: {line}")
        missed = []
        for key in keys:
            header, rest = self.types[key].hit(self.sizes[key])
            if (line := file.readline()) == header:
                file.read(rest)
            elif line in (b"$-1\r\n", b"*0\r\n"):
                missed.append(key)
            else:
                raise SystemExit(f"the reply for key:{key:07} is wrong or missing: {line[:100]}")
        return missed

    def replay(self, server, trace):
        """Returns the misses in percent of the reads, and of their bytes. Each database has a connection with one pipeline in flight: the last one's refills, then reads."""
        misses, in_flight = [], [((), ())] * DATABASES
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(server.connect()) for _ in range(DATABASES)]
            for database, client in enumerate(clients):
                client("SELECT", database)
            for batch in *tiered.batches(trace, 50 * DATABASES), [], []:
                for database, client in enumerate(clients):
                    missed = self.read_replies(client.file, *in_flight[database])
                    misses += missed
                    refills, keys = in_flight[database] = dict.fromkeys(missed), [key for key in batch if key % DATABASES == database]
                    client.send_raw(b"".join([self.types[key].refill(key, self.sizes[key]) for key in refills] + [self.types[key].get % key for key in keys]))
        return 100 * len(misses) / len(trace), 100 * sum(self.sizes[key] for key in misses) / sum(self.sizes[key] for key in trace)


mixed_cache = functools.cache(MixedCache)


@functools.partial(for_each_server, has_reference=True)
def mixed(program, shards, options, has_tier=True):
    """Misses with 256 MiB of RAM and ten times that in flash, against as much RAM as both. The data is three times as large, in three databases.
    Sizes are log-normal with a median of 1 KB and a sigma of 2, from 10 B to 5 MB. A fifth of the keys are hashes, lists, sets and sorted sets with
    elements of 128 B. Whole values are read by Zipf 0.9, and written after a miss. The fill leaves the keys that LRU has in its steady state.
    Five periods follow, each with one read for every two of those keys. The last two count; all are printed, to show any drift."""
    ram = scaled(256, options)
    cache, started = mixed_cache(11 * ram * MIB), time.monotonic()
    with start(program, shards, options, *((ram, 10 * ram) if has_tier else (11 * ram, 0))) as server:
        cache.replay(server, cache.fill)
        percents, by_bytes = zip(*(cache.replay(server, period) for period in cache.periods))
        state = f"file {server.fullness():.0%} full, write amplification {server.info('flash')['flash_write_amplification']}" if has_tier else "no tier"
    print(f"# shards {shards}, {state}, {time.monotonic() - started:.0f} s; misses by period:", *(f"{percent:.2f}" for percent in percents), file=sys.stderr)
    return {"misses of the mixed cache against RAM alone, in %": sum(percents[-2:]) / 2, "the same in % of the bytes": sum(by_bytes[-2:]) / 2}


@for_each_server
def evictions(program, shards, options):
    """Keys lost by a cache of 64 MiB whose data takes a quarter of its file of 2 GiB. Of 100,000 strings, half have 50 to 120 B,
    47 % up to 10 KB, 2.9 % up to 200 KB, and the rest 0.5 to 5 MB."""
    rng = random.Random(1)
    classes = {(50, 120): 50_000, (200, 10_000): 47_000, (10_000, 200_000): 2900, (500_000, LARGEST_BYTES): 100}
    sizes = [round(math.exp(rng.uniform(*map(math.log, limits)))) for limits, count in classes.items() for _ in range(count)]
    rng.shuffle(sizes)
    with start(program, shards, options, 64, 2048) as server:
        write(server, range(len(sizes)), sizes.__getitem__, 50)
        time.sleep(1)  # eviction runs beside commands
        return {f"keys evicted while the file is under half full, of {len(sizes):,}": len(sizes) - server.key_count()}


@for_each_server
def hot_set(program, shards, options):
    """Unused values of 100 B, which cannot move, fill 32 MiB of RAM. Then 1,000 values of 4 KB get 20,000 uniform GETs, of which the second half counts."""
    rng, hot, size, count = random.Random(1), range(1000), 4000, 10_000
    with start(program, shards, options, 32, 2048) as server:
        write(server, range(1_000_000, 1_260_000), lambda _: 100, 1000)
        time.sleep(2)  # LRU's clock counts whole seconds
        write(server, hot, lambda _: size, 50)
        read(server, rng.choices(hot, k=count), size, 16)
        before = server.counters()
        hits = read(server, rng.choices(hot, k=count), size, 16)
        ram_hits = hits - (server.counters() - before).flash_hits
        return {"hot GETs among unused small keys that read the device or miss, %": 100 * (1 - ram_hits / count)}


@for_each_server
def full_cache(program, shards, options):
    """Uniform overwrites of 375 MB in values of 10 KB, with 64 MiB of RAM and 256 of flash. Counts 300 MB, after the fill and another 300 MB.
    An emptier file needs less copying, so its live share is shown too."""
    rng, keys = random.Random(1), range(37_500)
    with start(program, shards, options, 64, 256) as server:
        write(server, [*keys, *rng.choices(keys, k=30_000)], lambda _: 10_000, 30)
        before = server.counters()
        write(server, rng.choices(keys, k=30_000), lambda _: 10_000, 30)
        counted = server.counters() - before
        return {"write amplification of a full cache": counted.written_bytes / counted.spilled_bytes,
                "live share of that cache's file, %": 100 * server.fullness()}  # fmt: skip


@for_each_server
def read_wear(program, shards, options):
    """3,000 values of 100 KB, with 32 MiB of RAM, get 6,000 GETs by Zipf 0.9, of which the second half counts. No value changes."""
    keys, size = range(3000), 100_000
    trace = random.Random(1).choices(keys, zipf_weights(len(keys)), k=6000)
    with start(program, shards, options, 32, 2048) as server:
        write(server, keys, lambda _: size, 4)
        read(server, trace[:3000], size, 8)
        before = server.counters()
        hits = read(server, trace[3000:], size, 8)
        return {"bytes written to the device per 100 that clients read": 100 * (server.counters() - before).written_bytes / (hits * size)}


@for_each_server
def readers(program, shards, options):
    """Peak resident memory under noeviction, with 256 MiB of RAM and 8,000 values of 100 KB. One client pipelines 2,000 cold GETs and reads 30 MB/s.
    Then 300 clients each send an MGET of 1 MB, and begin to read a second later."""
    ram, size = 256, 100_000

    def mget(keys):
        with server.connect() as client:
            client.send("MGET", *(f"key:{key}" for key in keys))
            time.sleep(1)
            return client.file.readline() == b"*%d\r\n" % len(keys) and all(read_string(client, key, size) for key in keys)

    with start(program, shards, options, ram, 10 * ram, "noeviction") as server, concurrent.futures.ThreadPoolExecutor(300) as pool:
        write(server, range(8000), lambda _: size, 4)
        if read(server, range(2000), size, 2000, size / 30e6) < 2000 or not all(pool.map(mget, tiered.batches(range(2000, 5000), 10))):
            raise SystemExit(f"a reader has not got all its values:\n{server.log()}")
        return {"peak resident memory / limit, beside slow readers": server.peak_rss_bytes() / (ram * MIB)}


PARTS = mixed, evictions, hot_set, full_cache, read_wear, readers
