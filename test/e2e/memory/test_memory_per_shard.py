"""With default settings, memory stays near maxmemory however many shards there are."""

import math
import random
import re

import pytest

from support.memory import has_sanitizer
from support.resp import info_dict, used_memory
from support.wait import wait_until

MB = 1 << 20


@pytest.fixture
def start(new_server):
    if has_sanitizer():
        pytest.skip("sanitizers have their own allocator")
    return lambda shards, megabytes, policy="allkeys-lru", **args: new_server(
        shards=shards, args={"maxmemory": megabytes * MB, "maxmemory-policy": policy, **args})


def write_log_normal(clients, megabytes, median, sigma):
    rng, left = random.Random(1), megabytes * MB
    while left > 0:
        sizes = [min(int(rng.lognormvariate(math.log(median), sigma)), 200_000) for _ in range(100)]
        assert set(rng.choice(clients).pipeline(*(("SET", f"{median}:{left + i}", bytes(size)) for i, size in enumerate(sizes)))) == {"OK"}
        left -= sum(sizes)


def await_tick(client):
    """Only a tick deletes an expired key that nobody reads."""
    client.pipeline("SELECT 1", ("EVAL", "#!lua flags=allow-oom\nredis.call('SET', KEYS[1], 1, 'PX', 1)", 1, "brief"))
    wait_until(lambda: client("DBSIZE") == 0)


def test_too_many_shards_for_the_memory_are_reported(start):
    server = start(64, 64)
    assert "64 shards are too many for the memory" in server.log()
    write_log_normal([client := server.client()], 70, 3000, 1.3)
    assert re.search(rb"far more than maxmemory.*Set shards to 4,", client("MEMORY", "DOCTOR"), re.S)


@pytest.mark.fails_with_many_shards("the fixed memory of the shards exceeds the test's bound")
def test_shifting_sizes_are_defragmented_with_the_configuration_of_redis(start):
    client = start(4, 24, "allkeys-random", activedefrag="no").client()
    write_log_normal([client], 24, 1000, 0.1)
    write_log_normal([client], 24, 30000, 0.5)
    wait_until(lambda: int(info_dict(client("INFO", "memory"))["allocator_active"]) < 1.2 * 24 * MB)


def test_defragmentation_can_be_turned_off_and_is_urgent_only_above_maxmemory(start):
    client = start(1, 0, "noeviction", **{"hz": 500, "active-defrag-cycle-max": 0, "enable-debug-command": "yes"}).client()

    def field(name):
        return int(info_dict(client("INFO"))[name])

    client("DEBUG", "POPULATE", 300_000)
    client("EVAL", "for i = 0, 299999, 3 do redis.call('DEL', 'key:' .. i) end", 0)
    client("CONFIG", "SET", "maxmemory", field("used_memory"))
    await_tick(client)
    assert field("active_defrag_hits") == 0
    client.do("CONFIG SET active-defrag-cycle-max 1")
    wait_until(lambda: field("active_defrag_hits") > 0)
    client.do("CONFIG SET maxmemory 1gb")
    await_tick(client)
    assert field("active_defrag_running") <= 1


def test_empty_shards_are_small_and_take_no_room_from_the_keys(start):
    """Redis 8.8.0 holds 28,500 of these keys."""
    client = start(64, 32).client()
    assert int(info_dict(client("INFO", "memory"))["used_memory"]) < MB
    for first in range(0, 32000, 500):
        client("MSET", *(word for i in range(first, first + 500) for word in (f"key:{i}", bytes(1000))))
    wait_until(lambda: int(info_dict(client("INFO", "memory"))["used_memory"]) <= 32 * MB)
    assert client("DBSIZE") >= 28500


@pytest.mark.axes("args")
@pytest.mark.parametrize("args", [{"appendonly": "yes"}, {"cluster-enabled": "yes"}], ids=["aof", "cluster"])
def test_a_feature_neither_takes_nor_hides_memory_on_each_shard(start, args):
    client = start(64, 8, **args, **{"cluster-slot-stats-enabled": "yes"}).client()
    if "cluster-enabled" in args:
        client.do("CLUSTER ADDSLOTSRANGE 0 16383")
        wait_until(lambda: b"cluster_state:ok" in client.do("CLUSTER INFO"))
    assert set(client.pipeline(*(("SET", i, bytes(1000)) for i in range(1000)))) == {"OK"}
    assert client("DBSIZE") == 1000 and MB < used_memory(client) < 3 * MB
    assert client.pipeline("CONFIG SET cluster-slot-stats-enabled mem", "FLUSHALL SYNC") == ["OK", "OK"]
    wait_until(lambda: 0 < used_memory(client) < 2 * MB)


def test_the_first_documents_of_an_index_take_little_on_each_shard(start):
    client = start(64, 0).client()
    client.pipeline(*(f"FT.CREATE {i} SCHEMA text TEXT tag TAG" for i in range(10)))
    before = used_memory(client)
    client.pipeline(*(f"HSET {i} text running tag a" for i in range(200)))
    assert [client.do(f"FT.SEARCH {i} run LIMIT 0 0") for i in range(10)] == [[200]] * 10
    assert used_memory(client) - before < 10 * 64 * 4000


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_the_default_shard_count_respects_maxmemory(new_server):
    assert re.search("The number of shards is 1: one for each (16 MiB of maxmemory|usable CPU)",
                     new_server(shards=0, args={"maxmemory": "31mb"}).log())
    assert "The number of shards is 2: as configured" in new_server(shards=2, args={"maxmemory": "31mb"}).log()


@pytest.mark.axes("at_start")
@pytest.mark.parametrize("at_start", [True, False], ids=["file", "config set"])
def test_small_databases_with_limits_take_little(start, at_start):
    count, empty = 200, start(64, 0, databases=200)
    limits = " ".join(f"{db} 10mb allkeys-auto" for db in range(count))
    before = used_memory(empty.client())
    server = start(64, 0, databases=count, **{"db-maxmemory": limits.split()}) if at_start else empty
    client = server.client()
    assert client("CONFIG", "SET", "db-maxmemory", limits) == "OK"
    client.pipeline(*(command for db in range(count) for command in (("SELECT", db), "SET k v", "GET k")))
    assert used_memory(client) - before < count * 64 * 1600


@pytest.mark.fails_with_many_shards("the fixed memory of the shards exceeds the test's bound")
@pytest.mark.axes("megabytes")
@pytest.mark.parametrize("megabytes", [0, 1024])
def test_the_limit_of_a_database_starts_defragmentation(start, megabytes):
    client = start(4, megabytes, **{"db-maxmemory": [0, "24mb", "allkeys-random"]}).client()
    write_log_normal([client], 24, 1000, 0.1)
    write_log_normal([client], 24, 30000, 0.5)
    wait_until(lambda: int(info_dict(client("INFO", "memory"))["allocator_active"]) < 1.2 * 24 * MB)


def test_a_small_limit_does_not_defragment_the_other_databases(start):
    client = start(1, 0, **{"hz": 500, "db-maxmemory": [2, "1mb", "allkeys-lru"], "enable-debug-command": "yes"}).client()
    client("DEBUG", "POPULATE", 30000, "k", 500)
    client("DEL", *(f"k:{i}" for i in range(0, 30000, 2)))
    for _ in range(3):
        await_tick(client)
    info = info_dict(client("INFO"))
    assert int(info["allocator_frag_bytes"]) > 4 * MB and info["active_defrag_hits"] == "0"
