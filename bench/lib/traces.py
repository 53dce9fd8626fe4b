"""Cache traces: sequences of integer keys, read from a file or generated from a fixed seed."""

import gzip
import itertools
import lzma
import pathlib
import random
import struct

KEYS = 30000


def read(path, count):
    """The first `count` keys of a file, which may be .xz or .gz: one key per line, or 32-bit big-endian integers."""
    opener = {".xz": lzma.open, ".gz": gzip.open}.get(pathlib.Path(path).suffix, open)
    with opener(path, "rb") as file:
        data = file.read(4 * count)
        if b"\0" in data:
            return list(struct.unpack_from(f">{len(data) // 4}I", data))
        file.seek(0)
        ids = {}
        return [ids.setdefault(line.strip(), len(ids)) for line in itertools.islice(file, count)]


def zipf(rng, count):
    """Independent requests with a fixed popularity: the best case for LFU."""
    return rng.choices(range(KEYS), [rank**-0.9 for rank in range(1, KEYS + 1)], k=count)


def scan(rng, count):
    """Zipf, but the last 5,000 of every 20,000 requests are for keys that are never used again."""
    return [KEYS + i if i % 20000 >= 15000 else key for i, key in enumerate(zipf(rng, count))]


def loop(_, count):
    """The same keys in the same order, repeatedly: the worst case for LRU."""
    return [i % 10000 for i in range(count)]


def recency(rng, count):
    """Every fourth request is for a new key, and interest in a key fades with its age: the best case for LRU."""
    return [KEYS + i // 4 - (int(rng.expovariate(1 / 1500)) if i % 4 else 0) for i in range(count)]


def shifting(rng, count):
    """Zipf, with different popular keys in each fifth of the trace."""
    return [(key + i * 5 // count * KEYS // 5) % KEYS for i, key in enumerate(zipf(rng, count))]


GENERATORS = {generator.__name__: generator for generator in (zipf, scan, loop, recency, shifting)}


def load(source, count):
    """`source` is a generator's name or a path."""
    return GENERATORS[source](random.Random(1), count) if source in GENERATORS else read(source, count)
