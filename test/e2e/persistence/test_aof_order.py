"""A request that waits for key locks has its AOF position reserved on arrival. Replay must still give the same data."""

import pytest

from support.resp import Error, encode, split_line

AOF = {"appendonly": "yes", "enable-debug-command": "yes", "auto-aof-rewrite-percentage": 0}
LOCK = "APPEND {a}large x"  # during a snapshot, waits until the value is saved
SCRIPT = """EVAL "return redis.call('RPUSH', '{a}list', 1)" """


def start_slow_snapshot(server):
    client = server.client()
    client.pipeline(*(f"SET {{a}}{i} 1" for i in range(2000)), "SELECT 1", "SETRANGE {a}large 20000000 x", "RPUSH {a}list 0")
    assert client.do("CONFIG SET rdb-key-save-delay 10000000") == "OK"  # the scan stays in database 0
    assert not isinstance(client("BGSAVE"), Error)
    return client


def assert_survives_kill(server, *reads):
    before = server.client().pipeline("SELECT 1", *reads)
    server.kill()
    assert server.start().client().pipeline("SELECT 1", *reads) == before


@pytest.mark.parametrize("commands", [
    [SCRIPT + "1 {a}large", "RPUSH {a}list 2"],
    ["MULTI", SCRIPT + "1 {a}large", "EXEC", "RPUSH {a}list 2"],
    ["MULTI", LOCK, "RPUSH {a}list 2", "EXEC", SCRIPT + "0"],
    ["MULTI", LOCK, "FLUSHDB", "EXEC", "RPUSH {a}list 2"],
], ids=["script", "script-in-exec", "script-overtakes", "flush-in-exec"])
def test_undeclared_keys_on_one_shard(new_server, commands):
    server = new_server(shards=1, args=AOF)
    replies = start_slow_snapshot(server).pipeline(LOCK, *commands)
    assert not any(isinstance(reply, Error) for reply in replies)
    assert_survives_kill(server, "LRANGE {a}list 0 -1")


def test_a_script_that_waits_for_a_cross_shard_transaction(new_server):
    server = new_server(shards=4, args=AOF)
    scripts, writer = server.client(), server.client()
    for client in (scripts, writer):
        client("SELECT", 1)
    for _ in range(200):
        scripts.send_raw(encode("COPY", "{b}", "{a}") * 5 + encode(*split_line(SCRIPT + "1 {a}")))
        writer.do("RPUSH {a}list 2")
        assert not any(isinstance(scripts.reply(), Error) for _ in range(6))
    assert_survives_kill(server, "LRANGE {a}list 0 -1")


@pytest.mark.axes("tenacity", "key")
@pytest.mark.parametrize("tenacity", [10, 100])
@pytest.mark.parametrize("key", ["KEYS[1]", "'{a}large'"])
def test_eviction_by_a_script_that_has_waited(new_server, key, tenacity):
    """DBSIZE takes a shard lock, which locks every candidate: an unlimited search would never end."""
    server = new_server(shards=1, args={**AOF, "maxmemory-policy": "volatile-random", "maxmemory-eviction-tenacity": tenacity})
    client = start_slow_snapshot(server)
    client.pipeline("SET source 1 EX 1000", "CONFIG SET maxmemory 40mb")
    client.pipeline("SETRANGE {a}large 45000000 x", ("EVAL", f"return redis.call('DEL', {key})", 1, "{a}large"),
                    "SET source 2 EX 1000", "DBSIZE" if tenacity == 100 else "PING")
    assert_survives_kill(server, "GET source")


def test_pfcount_that_waits_for_a_lock_keeps_its_place(new_server):
    """PFCOUNT caches its result inside the value, and Redis 8.8 propagates that like a write."""
    server = new_server(shards=4, args={"appendonly": "yes"})
    client, keys = server.client(), [f"hll{i}" for i in range(20)]
    for key in keys:
        client.pipeline(f"PFMERGE {key} a b c", f"PFCOUNT {key}", f"PFADD {key} x")
    before = client("MGET", *keys)
    server.kill()
    assert server.start().client()("MGET", *keys) == before
