"""Compares commands with Redis 8.8 at the sizes where vector kernels, finders and prefetching are used.

Each family is a fixed pseudo-random list of commands. Where the encoding is Redis's, so are the stored bytes."""

import hashlib
import random

import pytest

KEYS = ("a", "b", "c", "d")  # one in each quarter of the slots
EDGES = (-(2**63), -(2**31) - 1, -(2**15) - 1, -(2**15), 2**15 - 1, 2**15, 2**31, 2**63 - 1)
UNORDERED = ("SINTER", "SUNION", "SDIFF", "SMEMBERS")


def bitmaps(rng):
    for _ in range(40):
        size = rng.choice((31, 33, 700, 4096, 4097, 9000, 20011))
        for key in KEYS:
            length = rng.choice((size, size, rng.randrange(size)))
            run = rng.randrange(length + 1)
            yield "SET", key, rng.choice((b"\0", b"\xff")) * run + rng.randbytes(length - run), "EX", 9999
        for op in ("AND", "OR", "XOR", "NOT", "DIFF", "DIFF1", "ANDOR", "ONE"):
            key, span = rng.choice(KEYS), sorted(rng.randrange(size * 8) for _ in range(2))
            yield from (("BITCOUNT", key), ("BITCOUNT", key, *span, "BIT"), ("BITPOS", key, 0), ("BITPOS", key, 1, *span, "BIT"))
            yield "BITOP", op, key, *rng.choices(KEYS, k=1 if op == "NOT" else rng.randint(1, 5))
            yield from (("GET", key), ("PERSIST", key))


def hyperloglogs(rng):
    for _ in range(30):
        yield "DEL", *KEYS
        for key in KEYS:
            yield "PFADD", key, *(rng.randrange(10**9) for _ in range(rng.choice((0, 5, 300, 300, 900, 4000))))
        for key in rng.sample(KEYS, 3):
            yield from (("PFCOUNT", *KEYS[:2]), ("PFMERGE", key, *rng.sample(KEYS, 2)), ("GET", key), ("PFCOUNT", key))


def members(rng, count, has_text):
    numbers = [rng.randrange(-count, count + 1) for _ in range(count)] + rng.sample(EDGES, rng.choice((0, 0, 1, 3)))
    return [rng.choice((n, f"m{n}", f"0{n}")) if has_text else n for n in numbers]


def sets(rng):
    for _ in range(40):
        has_text, count = rng.random() < 0.5, rng.choice((20, 100, 100, 100, 450, 450, 3000))
        yield "DEL", *KEYS
        for key in KEYS[:3] * 2:
            yield "SADD", key, *members(rng, rng.choice((3, count // 2, count)), has_text)
        yield "SMISMEMBER", "a", *members(rng, count, has_text)
        yield "SREM", "b", *members(rng, count // 4, has_text)
        for op in ("SINTER", "SUNION", "SDIFF"):
            sources = rng.choices(KEYS, k=rng.randint(1, 4))
            yield from ((op, *sources), (op + "STORE", "d", *sources), ("SMEMBERS", "d"))
            yield "SINTERCARD", 2, *rng.sample(KEYS, 2), "LIMIT", rng.randrange(20)
            if not has_text and count <= 100:
                yield "OBJECT", "ENCODING", "d"


def sorted_sets(rng):
    for _ in range(40):
        count = rng.choice((15, 50, 50, 110, 110, 110, 1200))
        yield "DEL", *KEYS
        yield "SADD", "c", *members(rng, count, rng.random() < 0.5)
        for key in "ab":
            pairs = [word for name in members(rng, count, True) for word in (rng.randrange(40) / 4, name)]
            yield from (("ZADD", key, *pairs), ("ZADD", key, "GT", "CH", *pairs, 1, "new", 2, "new", *pairs))
        for command in ("ZMSCORE", "GEOHASH", "ZREM"):
            yield command, "a", *members(rng, count, True)
        for name in members(rng, 5, True):
            yield from (("ZRANK", "b", name), ("ZCOUNT", "b", rng.randrange(10), f"({rng.randrange(11)}"))
        for op in ("ZINTER", "ZUNION", "ZDIFF"):
            yield op, 3, *rng.sample(KEYS[:3], 3), "WITHSCORES"
        yield from (("ZUNIONSTORE", "d", 2, "a", "b"), ("ZRANGESTORE", "a", "d", 0, -2), ("COPY", "a", "b", "REPLACE"))
        yield "ZMSCORE", "b", *members(rng, count, True)
    yield from (("DEL", "a"), ("ZADD", "a", *(word for i in range(40) for word in (i, "z" if i == 3 else f"m{i:02}"))))
    yield "ZRANGE", "a", "-", "[n", "BYLEX"  # a listpack with different scores ends at the first name that is too high


def listpack_changes(rng):
    """Many changes in one command, with repeats, ties and conversions in the middle."""
    scores = (0, "-0", 1, 1, 2.5, -7, 1e300, "inf", "-inf", 2**62, 0.1)
    for _ in range(60):
        yield "DEL", "a", "b"
        for _ in range(5):
            names = members(rng, rng.choice((8, 20, 60)), True) + rng.choice(([], [], [], [], [""], ["x" * 64], ["x" * 65, "y"]))
            options = rng.choice(((), ("CH",), ("NX",), ("XX", "CH"), ("GT", "CH"), ("LT",)))
            yield "ZADD", "a", *options, *(word for name in names for word in (rng.choice(scores), name))
            yield from (("ZRANGE", "a", 0, -1, "WITHSCORES"), ("OBJECT", "ENCODING", "a"), ("SADD", "b", *names))
            gone = rng.choices(names, k=rng.choice((1, 7, 9, 140)))
            yield from (("ZREM", "a", *gone), ("ZREVRANGE", "a", 0, -1), ("SREM", "b", *gone), ("SMEMBERS", "b"), ("EXISTS", "a", "b"))


def lists(rng):
    yield "RPUSH", "a", *members(rng, 3000, True), "x" * 9000, *members(rng, 3000, True)
    yield "RPUSH", "b", *members(rng, 60, True)
    for _ in range(300):
        key, value = rng.choice("ab"), rng.choice((*members(rng, 60, True), "x" * 9000))
        yield "LPOS", key, value, "RANK", rng.choice((1, 2, -1, -2)), "COUNT", 0, "MAXLEN", rng.choice((0, 30, 3001, 5000))
        yield rng.choice((("LREM", key, rng.randint(-1, 1), value), ("LINSERT", key, "AFTER", value, rng.randrange(60))))
    yield from (("LRANGE", key, 0, -1) for key in "ab")


def keys(rng):
    yield "MSET", *(word for i in range(30000) for word in (i, i))
    for _ in range(100):
        names = [rng.randrange(29900, 30100) for _ in range(rng.choice((3, 33, 150)))]
        command = rng.choice(("MGET", "EXISTS", "TOUCH", "DEL", "UNLINK", "MSET", "MSET", "MSETNX"))
        pairs = [word for name in names for word in (name, "v" * rng.randrange(300))]
        yield from ((command, *(pairs if command.startswith("MSET") else names)), ("MGET", *names))


def observe(server, commands):
    """The digest of each reply."""
    client = server.client()
    client("FLUSHALL")
    replies = [reply for i in range(0, len(commands), 20) for reply in client.pipeline(*commands[i:i + 20])]
    ordered = [sorted(reply) if command[0] in UNORDERED else reply for command, reply in zip(commands, replies)]
    return [hashlib.sha1(repr(reply).encode()).hexdigest()[:4] for reply in ordered]


@pytest.mark.parametrize("shards", (1, 4))
@pytest.mark.parametrize("family", (bitmaps, hyperloglogs, sets, sorted_sets, listpack_changes, lists, keys))
def test_replies_match_redis(new_server, reference, family, shards):
    commands = list(family(random.Random(1)))
    wanted = reference(family.__name__, commands, lambda redis: observe(redis, commands))
    server = new_server(shards=shards)
    for i, (command, actual, expected) in enumerate(zip(commands, observe(server, commands), wanted, strict=True)):
        assert actual == expected, (i, repr(command)[:200])
    server.check()
