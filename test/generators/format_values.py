"""Values whose lengths, counts and numbers lie around the thresholds of the encodings.

No threshold is listed. A binary format changes at a power of two, less the size of some headers, or at a configured limit.
A shape is a function that returns the commands for one value, with K in place of the key.
"""

import random
from typing import NamedTuple

K = object()
FUTURE_MS = 1 << 42
OTHER_LENGTHS = (20, 44)  # where LZF begins, and where a string is no longer embedded
OTHER_COUNTS = (100,)  # stream-node-max-entries and stream-idmp-maxsize


class Value(NamedTuple):
    key: str
    commands: list

    def needs(self):
        return {command[0].lower() for command in self.commands}


def around(centres, below, above):
    return sorted({centre + offset for centre in centres for offset in range(-below, above + 1)})


def flat(pairs):
    return [item for pair in pairs for item in pair]


def field_ttl(ms, *fields):
    return ("HPEXPIREAT", K, ms, "FIELDS", len(fields), *fields)


def entries(count):
    return [("XADD", K, f"{i + 1}-0", "f", i) for i in range(count)]


def read_by(group, consumer):
    return [("XGROUP", "CREATE", K, group, 0, "MKSTREAM"), ("XREADGROUP", "GROUP", group, consumer, "STREAMS", K, ">")]


# Each place where a type stores a string.
STRING_SHAPES = {
    "string": lambda s: [("SET", K, s)],
    "list": lambda s: [("RPUSH", K, s)],
    "list-insert": lambda s: [("RPUSH", K, "a", "z"), ("LINSERT", K, "AFTER", "a", s)],
    "list-set": lambda s: [("RPUSH", K, "a", "b", "z"), ("LSET", K, 1, s)],
    "set": lambda s: [("SADD", K, 1, s)],
    "zset": lambda s: [("ZADD", K, 1, s, 2.5, "last")],
    "hash-field": lambda s: [("HSET", K, s, "v")],
    "hash-value": lambda s: [("HSET", K, "f", s, "g", 1)],
    "hash-ttl": lambda s: [("HSET", K, "f", s, "g", 1), field_ttl(FUTURE_MS, "f")],
    "stream-field": lambda s: [("XADD", K, "1-0", s, 1, 2, 3), ("PEXPIREAT", K, FUTURE_MS)],
    "stream-value": lambda s: [*entries(2), ("XADD", K, "3-0", "f", s), *read_by("g", "c"), ("XDEL", K, "2-0")],
    "stream-deleted": lambda s: [*entries(1), ("XADD", K, "2-0", "g", s), ("XDEL", K, "2-0")],
    "stream-names": lambda s: [*entries(1), *read_by(s, s)],
    "stream-idmp": lambda s: [("XADD", K, f"{FUTURE_MS}-0", "f", s), ("XIDMPRECORD", K, "p", s or "i", f"{FUTURE_MS}-0")],
    "array": lambda s: [("ARSET", K, 3, s)],
}

# Each thing that a type counts.
COUNT_SHAPES = {
    "list": lambda n: [("RPUSH", K, *(f"element {i:40}" for i in range(n)))],
    "intset": lambda n: [("SADD", K, *range(n))],
    "set": lambda n: [("SADD", K, *(f"m{i}" for i in range(n)))],
    "zset": lambda n: [("ZADD", K, *flat((-i, i) for i in range(n)))],
    "hash": lambda n: [("HSET", K, *range(2 * n))],
    "hash-ttl": lambda n: [("HSET", K, *range(2 * n)), field_ttl(FUTURE_MS, *range(0, 2 * n, 4))],
    "hll": lambda n: [("PFADD", K, *range(n))],
    "stream-fields": lambda n: [("XADD", K, "1-0", *range(2 * n))],
    "stream-pending": lambda n: [*entries(n), *read_by("g", "c")],
    "stream-trimmed": lambda n: [*entries(n), ("XTRIM", K, "MAXLEN", n % 2)],
    "stream-groups": lambda n: [("XGROUP", "CREATE", K, i, 0, "MKSTREAM") for i in range(n)],
    "stream-consumers": lambda n: [*read_by("g", "c"), *(("XGROUP", "CREATECONSUMER", K, "g", i) for i in range(n))],
    "stream-released": lambda n: [*entries(n), *read_by("g", "c"), ("XNACK", K, "g", "FAIL", "IDS", n, *range(1, n + 1))],
    "array": lambda n: [("ARINSERT", K, *range(n))],
}

# Each number that a type stores as such, and the range that its commands accept.
NUMBER_SHAPES = {
    "score": (-1 << 65, 1 << 65, lambda n: [("ZADD", K, n, "whole", repr(n + 0.5), "half", "inf", "last")]),
    "expiry": (FUTURE_MS, 1 << 63, lambda n: [("SET", K, "v", "PXAT", n)]),
    "field-expiry": (0, 1 << 45, lambda n: [("HSET", K, "f", 1, "g", 2), field_ttl(FUTURE_MS, "f"), field_ttl(FUTURE_MS + n, "g")]),
    "stream-id": (1, 1 << 64, lambda n: [("XADD", K, f"0-{n}", "f", 1), ("XADD", K, f"{n}-0", "f", 2), *read_by("g", "c")]),
    "stream-counters": (1, 1 << 63, lambda n: [*entries(1), *read_by("g", "c"), ("XCLAIM", K, "g", "d", 0, "1-0", "RETRYCOUNT", n),
                                               ("XSETID", K, f"{n}-1", "ENTRIESADDED", n, "MAXDELETEDID", f"{n}-1"),
                                               ("XGROUP", "SETID", K, "g", "$", "ENTRIESREAD", n)]),
    "array-index": (0, (1 << 64) - 1, lambda n: [("ARSET", K, n, "v")]),
}


def value_of(key, commands):
    return Value(key, [tuple(key if arg is K else arg for arg in command) for command in commands])


def sweep_lengths(centres, below):
    """LZF can compress the strings of about half of the values."""
    rng = random.Random(0)
    return [value_of(f"{name}:length={n}", shape(rng.randbytes(n) if rng.random() < 0.5 else b"x" * n))
            for n in around(centres, below, 1) if n >= 0 for name, shape in STRING_SHAPES.items()]


def sweep_counts(centres, below, names=COUNT_SHAPES):
    return [value_of(f"{name}:count={n}", COUNT_SHAPES[name](n)) for n in around(centres, below, 1) if n > 0 for name in names]


def sweep_numbers(widths, names=STRING_SHAPES):
    numbers = around([sign << bits for bits in widths for sign in (1, -1)], 1, 1)
    texts = [*map(str, numbers), "-0", "+1", "01", " 1", "1.0", "1.50", "1e3"]
    return ([value_of(f"{name}:text={text}", STRING_SHAPES[name](text)) for text in texts for name in names] +
            [value_of(f"{name}:number={n}", shape(n)) for name, (low, end, shape) in NUMBER_SHAPES.items() for n in numbers if low <= n < end])


def powers(first, last):
    return [1 << bits for bits in range(first, last + 1)]


def short_sweep():
    return (sweep_lengths([0, 64, 4096, *OTHER_LENGTHS], 1) + sweep_lengths([128, 1 << 14], 8) + sweep_counts([64], 1) +
            sweep_counts([128], 0, ["list", "set", "zset"]) + sweep_counts([512], 0, ["intset", "hash", "hll"]) +
            sweep_counts(OTHER_COUNTS, 0, ["stream-pending"]) + sweep_numbers([7, 12, 15, 23, 31, 63], ["string", "list", "set"]))


# The values of one sweep are in memory together.
LONG_SWEEPS = {
    "lengths": lambda: sweep_lengths([*powers(0, 16), *OTHER_LENGTHS], 24),
    "large-lengths": lambda: sweep_lengths(powers(21, 21), 8),
    "counts": lambda: sweep_counts([*powers(0, 11), *OTHER_COUNTS], 4),
    "large-counts": lambda: sweep_counts([1 << 14], 1, ["intset", "hash", "hll"]) + sweep_counts([1 << 15], 5, ["stream-fields"]),
    "numbers": lambda: sweep_numbers(range(65)),
}
