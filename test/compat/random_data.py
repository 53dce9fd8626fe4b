"""Random commands that fill a server for the tests of files. Redis 7.0 can hold the result, and gives it the same digest."""

import itertools

from random_commands import FAMILIES, Generator

TYPES = ("strings", "lists", "sets", "hashes", "zsets", "streams", "hyperloglogs")
# Field TTLs and released messages are newer than 7.0. Weights give scores of many digits, which its digest writes differently.
EXCLUDED = {b"HEXPIRE", b"HPEXPIRE", b"HEXPIREAT", b"HPEXPIREAT", b"HGETEX", b"HSETEX", b"XNACK", b"WEIGHTS", b"FLUSHDB", b"SWAPDB", b"PFDEBUG"}
SCORES = [b"0", b"1", b"2", b"3", b"-1", b"1.5", b"-2.25", b"0.125", b"65536", b"inf", b"-inf"]
LARGE_EVERY = 200


def large_value(generator):
    """Exceeds the default limits of the compact encodings."""
    names = [b"%d" % (i * 7 % 1000) for i in range(generator.pick([150, 600]))]
    pairs = [word for name in names for word in (name, b"v" + name)]
    return generator.pick([[b"RPUSH", b"l0", *names], [b"SADD", b"s0", *names], [b"SADD", b"s1", *pairs], [b"HSET", b"h0", *pairs],
                           [b"ZADD", b"z0", *pairs]])


def data_commands(seed):
    """Yields the arguments of one command after another."""
    generator = Generator(seed, [FAMILIES[name] for name in TYPES])
    generator.variables[b"<score>"] = SCORES, SCORES
    for count in itertools.count(1):
        if count % LARGE_EVERY == 0:
            yield large_value(generator)
        yield from (args for _, args in generator.plain_step() if EXCLUDED.isdisjoint(args))
