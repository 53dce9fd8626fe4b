"""Eviction behaves as in one cache, whatever the skew over shards, tags, databases and sizes.
Expected values: Redis 8.8.0, which has one keyspace. RESTORE makes keys old without waiting."""

import functools
import random

import pytest

from support.pipelines import run_all
from support.resp import Error, info_dict, info_number as stat

pytestmark = pytest.mark.parametrize("server", [(1, "io_uring"), (4, "io_uring"), (16, "epoll")], indirect=True,
                                     ids=lambda pair: f"{pair[0]}-{pair[1]}")

MB = 1 << 20
VALUE = bytes(4000)
KEYS = 2000  # of VALUE: 8 MB
HOUR_MS = 3600 * 1000


run = functools.partial(run_all, depth=20)


def kept(client, prefix, count):
    return client("EXISTS", *(f"{prefix}{i}" for i in range(count)))


def fill(client, prefix, count):
    run(client, (("SET", f"{prefix}{i}", VALUE, "PX", 100 * HOUR_MS) for i in range(count)))


def limit(client, policy, extra=0):
    maxmemory = stat(client, "used_memory") + extra
    assert client("CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", maxmemory) == "OK"
    return maxmemory


def full_cache(server, policy, prefix="old"):
    """A client of a cache that is full of keys which `policy` prefers to new ones as victims."""
    client = server.client()
    client("CONFIG", "SET", "maxmemory-policy", policy, "maxmemory-samples", 10)
    payload = client.pipeline(("SET", "k", VALUE), ("DUMP", "k"), ("DEL", "k"))[1]
    age = ("FREQ", 0) if policy.endswith("lfu") else ("IDLETIME", 1000)
    run(client, (("RESTORE", f"{prefix}{i}", HOUR_MS, payload, *age) for i in range(KEYS)), depth=200)
    limit(client, policy)
    return client


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "volatile-lrm", "volatile-ttl"])
def test_new_keys_under_one_tag_replace_the_old_keys_of_all_shards(server, policy):
    client = full_cache(server, policy)
    fill(client, "{tenant}", KEYS // 2)
    assert kept(client, "{tenant}", KEYS // 2) == KEYS // 2
    assert KEYS * 0.3 < kept(client, "old", KEYS) < KEYS * 0.55


def test_old_keys_of_one_tag_and_database_make_room_everywhere(server):
    client = full_cache(server, "allkeys-lru", "{old}")
    client("SELECT", 3)
    fill(client, "new", KEYS // 2)
    assert kept(client, "new", KEYS // 2) >= 0.99 * KEYS // 2  # a shard evicts its own keys while the tag's owner has no CPU


@pytest.mark.axes("db", "prefix")
@pytest.mark.parametrize("db, prefix", [(0, "{tenant}"), (3, "new")])
def test_random_eviction_gives_every_key_a_similar_chance(server, db, prefix):
    """One keyspace keeps 1 - 1/e = 0.63 of the new keys, and four shards 0.71. Evicting only on the tag's shard
    would keep 0.25, and only on the others all."""
    client = full_cache(server, "allkeys-random")
    client("SELECT", db)
    fill(client, prefix, KEYS)
    assert 0.53 < kept(client, prefix, KEYS) / KEYS < 0.8


def test_a_large_new_key_is_kept(server):
    client = full_cache(server, "allkeys-lru")
    run(client, [("SET", "{big}1", VALUE), ("SETRANGE", "big", KEYS * len(VALUE) // 4, "x"), ("SET", "{big}2", VALUE)])
    fill(client, "new", 100)
    assert client("EXISTS", "big", "{big}1", "{big}2") == 3
    assert kept(client, "old", KEYS) < KEYS * 0.8


def test_a_large_hash_that_is_read_is_kept(server):
    client = full_cache(server, "allkeys-lru")
    run(client, (("HSET", "hash", i, VALUE) for i in range(KEYS // 3)))
    for i in range(10):
        fill(client, f"new{i}:", 40)
        assert client("HLEN", "hash") == KEYS // 3


def test_locks_survive_on_the_shard_of_a_large_list_without_ttl(server):
    run(server.client(), [("RPUSH", "list", VALUE)] * KEYS)
    client = full_cache(server, "volatile-lru")
    for i in range(100):
        assert client("SET", f"{{list}}lock{i}", 1, "NX", "EX", 1000) == "OK"
        fill(client, f"new{i}:", 8)
    assert kept(client, "{list}lock", 100) == 100


def test_eviction_of_small_keys_keeps_up_with_large_writes(server):
    client = server.client()
    client("DEBUG", "POPULATE", 60000, "k", 32)
    maxmemory = limit(client, "allkeys-lru")
    run(client, (("SET", f"large{i}", bytes(100000)) for i in range(30)), depth=1)
    used = int(info_dict(client("INFO", "memory"))["used_memory"])  # the other sections take memory on each shard
    assert used < maxmemory + MB / 2


@pytest.mark.axes("appendonly", "is_lent")
@pytest.mark.parametrize("appendonly", ["no", "yes"])
@pytest.mark.parametrize("is_lent", [False, True])
def test_a_key_that_a_pipeline_keeps_locked_is_evicted(server, new_server, appendonly, is_lent):
    server = new_server(shards=server.shards, backend=server.backend, args={"appendonly": appendonly})
    client = server.client()
    client("SET", "b", 1)
    limit(client, "allkeys-lru", 2 * MB)
    grow = ("EVAL", "return redis.call('RPUSH', KEYS[1], string.rep('x', 100000))", 1 + is_lent, "a", "b")
    lengths = client.pipeline(("LMOVE", "a", "{b}", "LEFT", "LEFT"), *[grow] * 100)[1:]
    assert 10 < max(lengths) < 30
    if appendonly == "yes":
        length = client.pipeline("CONFIG SET maxmemory 0", "RPUSH a x")[1]
        server.kill()
        assert server.start().client()("LLEN", "a") == length


def test_overwriting_a_key_keeps_its_frequency(server):
    client = server.client()
    client("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "lfu-log-factor", 0, "lfu-decay-time", 0)
    run(client, [("RPUSH", "k", 1)] * 10 + [("SET", "k", VALUE), ("SET", "k", 1)])
    assert client("OBJECT", "FREQ", "k") >= 16


def misses(client, keys):
    count = 0
    for i in range(0, len(keys), 20):
        batch = keys[i:i + 20]
        missed = [key for key, found in zip(batch, run(client, (("STRLEN", key) for key in batch))) if not found]
        run(client, (("SET", key, VALUE) for key in missed))
        count += len(missed)
    return count


def test_auto_keeps_the_working_set_during_scans(server):
    """Each scan is larger than the cache, so LRU would keep nothing. Redis has no allkeys-auto."""
    client = server.client()
    limit(client, "allkeys-auto", 4 * MB)
    hot = [f"{{hot}}{i}" for i in range(200)]
    for i in range(8):
        misses(client, hot + [f"scan{i}:{k}" for k in range(100 if i < 6 else 1200)])
    assert misses(client, hot) < 20
    assert client("OBJECT", "FREQ", hot[0]) >= 0
    assert isinstance(client("OBJECT", "IDLETIME", hot[0]), Error)


def test_auto_spares_a_key_that_was_just_written(server):
    """The popular keys alone would fill the cache, and it has learned that new keys are never read."""
    client, rng = server.client(), random.Random(0)
    limit(client, "allkeys-auto", 2 * MB)
    locks = [f"lock{i}" for i in range(10)]
    popular = [f"popular{i}" for i in range(500)]
    misses(client, popular)
    for turn in range(80):  # each replaces about 3 % of the cache
        run(client, (("SET", lock, 1, "PX", HOUR_MS) for lock in locks))
        client("TOUCH", *rng.sample(popular, 200))
        misses(client, [f"new{turn}:{k}" for k in range(15)])
        assert client("DEL", *locks) == len(locks)


def test_auto_evicts_old_keys_first_when_nothing_is_read(server, new_server):
    """The shared server may have learned from another test that old keys are read."""
    client = new_server(shards=server.shards, backend=server.backend).client()
    limit(client, "allkeys-auto", 8 * MB)
    fill(client, "old", KEYS)
    fill(client, "{tenant}", KEYS // 3)
    assert kept(client, "{tenant}", KEYS // 3) > KEYS // 3 * 0.9


def test_auto_knows_the_age_of_a_new_key_on_a_shard_that_has_slept(server, new_server):
    client = new_server(shards=server.shards, backend=server.backend).client()
    limit(client, "allkeys-auto", 2 * MB)
    fill(client, "{tenant}old", 400)
    run(client, (("SET", f"lock{i}", 1) for i in range(10)))
    fill(client, "{tenant}new", 150)
    assert kept(client, "{tenant}old", 400) < 400 and kept(client, "lock", 10) == 10
