"""Value serialization: DUMP and RESTORE, AOF records of renamed or moved keys, and payload exchange with Redis."""

import random
import struct

import pytest

from support.resp import Error
from support.server import redis_server

pytestmark = pytest.mark.smoke

def with_footer(body, version=10):
    """Builds a DUMP payload from any body. A checksum of zero is not verified."""
    return body + struct.pack("<HQ", version, 0)


def fill(client, far_future=None):
    """Creates one key per type and encoding that Redis 7.0 supports; returns their names."""
    client("SET", "str", "hello")
    client("SET", "int", "-70000")
    client("SET", "long", "abc" * 5000)
    client("RPUSH", "list", "a", "17", "", "x" * 100)
    client("RPUSH", "quicklist", *[f"element {i}" for i in range(2000)], "y" * 9000)
    client("SADD", "intset", *range(-50, 400, 7))
    client("SADD", "smallset", "a", "b", "17")
    client("SADD", "set", *[f"member {i}" for i in range(1000)])
    client("ZADD", "smallzset", 1, "a", -2.5, "b", "inf", "c")
    client("ZADD", "zset", *[word for i in range(1000) for word in (i / 8, f"member {i}")])
    client("HSET", "smallhash", "f", "v", "17", "18")
    client("HSET", "hash", *[f"word {i}" for i in range(2000)])
    for i in range(500):
        client("XADD", "stream", f"{i + 1}-1", "field", f"value {i}", "other", i)
    client("XDEL", "stream", "7-1", "100-1")
    client("XGROUP", "CREATE", "stream", "group", "0")
    client("XGROUP", "CREATE", "stream", "idle", "$")
    client("XREADGROUP", "GROUP", "group", "alice", "COUNT", "20", "STREAMS", "stream", ">")
    client("XREADGROUP", "GROUP", "group", "bob", "COUNT", "3", "STREAMS", "stream", ">")
    client("XACK", "stream", "group", "1-1", "2-1")
    client("PEXPIREAT", "smallzset", far_future or 4000000000000)
    return sorted(client("KEYS", "*"))


def properties(client, key):
    """Returns the properties of a value that do not depend on its encoding."""
    found = [client("DEBUG", "DIGEST-VALUE", key), client("TYPE", key), client("PEXPIRETIME", key)]
    if client("TYPE", key) == "stream":
        found += [client("XLEN", key), client("XRANGE", key, "-", "+", "COUNT", 3),
                  [group[:8] for group in client("XINFO", "GROUPS", key)], client("XPENDING", key, "group"),
                  [entry[:2] + entry[3:] for entry in client("XPENDING", key, "group", "-", "+", "100")]]
    return found


ARGS = {"enable-debug-command": "yes", "appendonly": "yes"}


@pytest.mark.axes("later")
@pytest.mark.parametrize("shards, later", [(1, 3), (3, 2), (4, 4)])
def test_keys_of_all_types_survive_a_rename_and_a_restart(new_server, shards, later):
    server = new_server(shards=shards, args=ARGS)
    client = server.client()
    keys = fill(client)
    before = {key: properties(client, key) for key in keys}
    for key in keys:
        assert client("COPY", key, b"copy:" + key) == 1
        assert client("RENAME", key, b"renamed:" + key) == "OK"
        assert client("COPY", b"copy:" + key, b"moved:" + key) == 1
        assert client("MOVE", b"moved:" + key, "1") == 1
    digest = client("DEBUG", "DIGEST")
    assert server.terminate() == 0
    server.start(shards=later)
    client = server.client()
    assert client("DEBUG", "DIGEST") == digest
    for key in keys:
        assert properties(client, b"copy:" + key) == before[key]
        assert properties(client, b"renamed:" + key) == before[key]
    client("SELECT", "1")
    for key in keys:
        assert properties(client, b"moved:" + key) == before[key]


def test_dump_payloads_round_trip_through_redis(new_server):
    ours = new_server(shards=2, args={"enable-debug-command": "yes"}).client()
    with redis_server(args={"enable-debug-command": "yes"}) as redis:
        theirs = redis.client()
        for from_, to in ((ours, theirs), (theirs, ours)):
            from_("FLUSHALL")
            to("FLUSHALL")
            for key in fill(from_):
                expire = max(from_("PEXPIRETIME", key), 0)
                assert to("RESTORE", key, expire, from_("DUMP", key), "ABSTTL") == "OK", key
                assert properties(to, key) == properties(from_, key), key


def test_field_ttls_are_serialized(new_server):
    server = new_server(shards=2, args=ARGS)
    client = server.client()
    client("HSET", "small", "a", "1", "b", "2")
    client("HSET", "large", *[f"word {i}" for i in range(2000)])
    for key in ("small", "large"):
        client("HPEXPIREAT", key, 4000000000000, "FIELDS", 1, "a" if key == "small" else "word 0")
        client("RESTORE", "restored:" + key, 0, client("DUMP", key))
        client("RENAME", key, "renamed:" + key)
    names = ("restored:small", "renamed:small", "restored:large", "renamed:large")
    for _ in range(2):
        for key in names:
            field = "a" if "small" in key else "word 0"
            assert client("HPEXPIRETIME", key, "FIELDS", 2, field, "b") == [4000000000000, -1 if "small" in key else -2]
        assert server.terminate() == 0
        server.start(shards=3)
        client = server.client()


COMMANDS_BY_TYPE = {
    "string": [("GET",), ("APPEND", "x"), ("GETRANGE", 0, 10)],
    "list": [("LRANGE", 0, -1), ("RPUSH", "x"), ("LPOP",), ("LINDEX", 1), ("LREM", 0, "a"), ("LTRIM", 0, 5), ("SORT_RO", "ALPHA")],
    "set": [("SMEMBERS",), ("SADD", "x", 12), ("SREM", "a"), ("SPOP",), ("SISMEMBER", "b"), ("SCARD",)],
    "zset": [("ZRANGE", 0, -1, "WITHSCORES"), ("ZADD", 3, "x"), ("ZPOPMIN",), ("ZRANK", "b"), ("ZREMRANGEBYRANK", 0, 1),
             ("ZRANGEBYSCORE", "-inf", "inf")],
    "hash": [("HGETALL",), ("HSET", "x", "y"), ("HDEL", "f"), ("HRANDFIELD", 3), ("HLEN",), ("HPEXPIRE", 100000, "FIELDS", 1, "x")],
    "stream": [("XRANGE", "-", "+"), ("XADD", "*", "a", "b"), ("XDEL", "3-1"), ("XTRIM", "MAXLEN", 5), ("XLEN",),
               ("XPENDING", "group", "-", "+", 10), ("XAUTOCLAIM", "group", "carol", 0, 0), ("XGROUP", "DELCONSUMER", "group", "bob"),
               ("XREADGROUP",)],
}


def exercise(client, key, rng):
    """Runs 200 commands that read and modify a value of any type."""
    kind = client("TYPE", key)
    commands = []
    for name, *args in rng.choices(COMMANDS_BY_TYPE[str(kind)], k=200):
        if name == "XREADGROUP":
            commands.append(("XREADGROUP", "GROUP", "group", "dave", "COUNT", 5, "STREAMS", key, ">"))
        else:
            commands.append((name, key, *args))
    client.pipeline(*commands)
    client("DEBUG", "DIGEST-VALUE", key)
    client("OBJECT", "ENCODING", key)
    client("COPY", key, "other", "REPLACE")
    client("RESTORE", "third", 0, client("DUMP", "other") or b"", "REPLACE")
    client("DEL", key, "other", "third")


def corrupted(body, rng):
    body = bytearray(body)
    for _ in range(rng.randint(1, 3)):
        at = rng.randrange(min(len(body), 40) if rng.random() < 0.5 else len(body))
        how = rng.randrange(5)
        if how == 0:
            body[at] ^= 1 << rng.randrange(8)
        elif how == 1:
            body[at] = rng.randrange(256)
        elif how == 2:
            body[at] = 255
        elif how == 3:
            del body[at:at + rng.randint(1, 4)]
        else:
            body[at:at] = bytes(rng.randrange(256) for _ in range(rng.randint(1, 3)))
        if not body:
            return b"\x00"
    return bytes(body)


@pytest.mark.parametrize("shards", [1, 3])
def test_corrupt_payloads_are_rejected_or_yield_valid_values(new_server, shards, seed, long):
    server = new_server(shards=shards, args={"enable-debug-command": "yes"})
    client = server.client()
    rng = random.Random(seed)
    keys = fill(client)
    client("XTRIM", "stream", "MAXLEN", 30)
    client("HSET", "timed", "f", "v", "x", "w")
    client("HPEXPIRE", "timed", 10000000, "FIELDS", 1, "f")
    small = [key for key in keys if key not in (b"long", b"quicklist", b"set", b"zset", b"hash")] + [b"timed"]
    bodies = {key: client("DUMP", key)[:-10] for key in keys + [b"timed"]}
    taken = 0
    for _ in range(int(800 * long)):
        key = rng.choice(small) if rng.random() < 0.8 else rng.choice(keys)
        reply = client("RESTORE", "victim", "0", with_footer(corrupted(bodies[key], rng), 12))
        if reply == "OK":
            taken += 1
            exercise(client, "victim", rng)
        else:
            assert isinstance(reply, Error) and reply.startswith("ERR Bad data format"), reply
    assert taken > 0
    server.check()


def test_payloads_of_later_versions_are_accepted_for_known_types(client):
    assert client("RESTORE", "k", 0, with_footer(b"\x00\x01a", version=99)) == "OK"
    assert client("GET", "k") == b"a"
    assert client("RESTORE", "unknown", 0, with_footer(b"\x7f\x01a", version=99)).code == "ERR"
