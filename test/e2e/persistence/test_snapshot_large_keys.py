"""As with the fork of Redis 8.8.0, writes to large values neither wait for a snapshot nor appear in it."""

import random

import pytest

from support.replication import DEBUG, RawReplica, info
from support.resp import Error
from support.wait import wait_for_info, wait_until

SIZE = 6000
KEYS = ("hash", "set", "zset", "list", "stream", "array", "bits", "mask")
FILL = """
for i = 1, tonumber(ARGV[1]) do
    redis.call('HSET', 'hash', i, string.rep('v', i % 400))
    redis.call('SADD', 'set', 'member' .. i)
    redis.call('ZADD', 'zset', i, i)
    redis.call('RPUSH', 'list', 'element' .. i)
    redis.call('XADD', 'stream', i, 'f', i)
    redis.call('ARINSERT', 'array', 'element' .. i)
end
redis.call('HEXPIRE', 'hash', 10000, 'FIELDS', 2, 5, 6)
redis.call('XGROUP', 'CREATE', 'stream', 'g', 0)
redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 1000, 'STREAMS', 'stream', '>')
redis.call('SET', 'mask', 'mask')
return redis.call('SETBIT', 'bits', 20000000, 1)"""
WRITES = ("HSET hash {} new", "HDEL hash {}", "HEXPIRE hash 9999 FIELDS 1 {}", "SADD set {}", "SMOVE set a member{}", "ZINCRBY zset 99 {}",
          "ZREM zset {}", "LPUSH list {}", "LMOVE list b RIGHT LEFT", "LSET list 2000 {}", "XADD stream MAXLEN 5900 * f {}",
          "XACK stream g {}", "XREADGROUP GROUP g c{} COUNT 1 STREAMS stream >", "SETBIT bits {}000 1",
          "ARSET array {} new", "ARDEL array {}", "BITOP XOR bits bits mask")  # fmt: skip


def write_randomly(client, rng, count):
    """Transactions and renames take the values to other shards."""
    for _ in range(count):
        writes = [rng.choice(WRITES).format(rng.randrange(1, SIZE)) for _ in range(10)]
        key, away = rng.choice(KEYS), rng.random()
        replies = client.pipeline(*writes[:5], "MULTI", *writes[5:], rng.choice(("PING", "DBSIZE")), "EXEC",
                                  ("RENAME", key, away), ("RENAME", away, key))  # fmt: skip
        assert not any(isinstance(reply, Error) for reply in replies), replies


def state(client):
    pending = [(row[0], row[1], row[3]) for row in client.do("XPENDING stream g - + 100000")]
    return client("DEBUG", "DIGEST"), pending, client("HPEXPIRETIME", "hash", "FIELDS", 1000, *range(1000))


@pytest.mark.axes("kind")
@pytest.mark.parametrize("shards", (1, 4, 16))
@pytest.mark.parametrize("kind", ("BGSAVE", "BGREWRITEAOF", "PSYNC"))
def test_writes_to_large_values_during_a_snapshot(new_server, shards, kind, seed):
    args = DEBUG | {"rdbcompression": "no", "shutdown-timeout": 0, "repl-redis8-version": "8.8",
                    "appendonly": "yes" if kind == "BGREWRITEAOF" else "no"}
    server, rng = new_server(shards=shards, args=args), random.Random(seed)
    client = server.client()
    assert client("EVAL", FILL, len(KEYS), *KEYS, SIZE) == 0
    client("DEBUG", "POPULATE", 2000 * shards)
    wanted = state(client)
    client("CONFIG", "SET", "rdb-key-save-delay", 100_000_000)  # each shard stops after its first keys
    replica = RawReplica(server, options=("capa", "eof", "capa", "rdb-channel-repl"), wait=False) if kind == "PSYNC" else client(kind)
    progress = "aof_rewrite_in_progress" if kind == "BGREWRITEAOF" else "rdb_bgsave_in_progress"
    wait_until(lambda: b"send_bulk" in client("INFO", "replication") if kind == "PSYNC" else info(client, progress) == "1")
    write_randomly(client, rng, 30)
    assert info(client, progress) == "1"
    client("CONFIG", "SET", "rdb-key-save-delay", 0)
    write_randomly(client, rng, 60)
    client("DEL", "set", "bits")
    if kind == "PSYNC":
        replica.read_reply()
        (server.data_dir / "dump.rdb").write_bytes(replica.rdb)
    wait_for_info(client, "persistence", progress, "0")
    if kind == "BGREWRITEAOF":  # the writes are replayed on top of the snapshot
        wanted = state(client)
    server.check()
    server.kill()
    assert state(server.start().client()) == wanted


@pytest.mark.not_with("flash", reason="a snapshot needs memory for the copy of a large cold value")
def test_a_write_does_not_save_a_large_value_first(new_server):
    """The replica reads nothing, and the limit is too small to buffer the value."""
    server = new_server(shards=1, args=DEBUG | {"rdbcompression": "no", "shutdown-timeout": 0})
    client = server.client()
    client("CONFIG", "SET", "snapshot-buffer-limit", "1mb")
    client("EVAL", "for i = 1, 1000 do redis.call('HSET', KEYS[1], i, string.rep('x', 50000)) end", 1, "hash")
    replica = RawReplica(server, options=("capa", "eof"), wait=False)
    wait_until(lambda: b"send_bulk" in client("INFO", "replication"))
    assert client.pipeline("HSET hash 1 changed", "DBSIZE", "HDEL hash 2") == [0, 1, 1]
    assert info(client, "rdb_bgsave_in_progress") == "1"
    replica.read_reply()
    assert len(replica.rdb) > 50_000_000 and b"changed" not in replica.rdb


def test_an_aborted_snapshot_releases_its_values(new_server, seed):
    client = new_server(shards=4, args=DEBUG).client()
    for _ in range(2):
        client("EVAL", FILL, len(KEYS), *KEYS, SIZE)
        client.pipeline("DEBUG POPULATE 8000", "CONFIG SET rdb-key-save-delay 100000000", "BGSAVE")
        wait_until(lambda: info(client, "current_save_keys_processed") != "0")
        write_randomly(client, random.Random(seed), 10)
        client("FLUSHALL")
        wait_for_info(client, "persistence", "rdb_bgsave_in_progress", "0")
