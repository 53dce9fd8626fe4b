"""Values that take several records (shards/storage/flash/tier_split.h).

The reference for each case is Redis 8.8 with as much RAM as RAM and flash together."""

import functools
import json
import random
import shutil

import pytest

from support import flash
from support.pipelines import run_all
from support.placement import one_key_per_shard
from support.resp import Error, info_dict
from support.wait import wait_until

NOISE = random.Random(0).randbytes(4 << 20)
MB = 1 << 20
MEMBERS = [b"member:%d:" % i + NOISE[i * 20:i * 20 + 20].hex().encode() for i in range(8000)]
COLLECTIONS = {
    "hash": ([("HSET", "big", *(word for member in MEMBERS for word in (member, member[::-1])))], ("HGETALL", "big")),
    "list": ([("RPUSH", "big", *MEMBERS, NOISE[:300_000])], ("LRANGE", "big", 0, -1)),
    "set": ([("SADD", "big", *MEMBERS)], ("SMEMBERS", "big")),
    "zset": ([("ZADD", "big", *(word for i, member in enumerate(MEMBERS) for word in (i % 97, member)))], ("ZRANGE", "big", 0, -1, "WITHSCORES")),
    "json": ([("JSON.SET", "big", "$", json.dumps({member.decode(): [1, 2.5] for member in MEMBERS}))], ("JSON.GET", "big")),
}


@pytest.fixture
def start(new_server):
    def start(policy="allkeys-lru", size="128mb", shards=2, ram="8mb", **args):
        return new_server(tier={"flash-size": size}, shards=shards,
                          args={"maxmemory": ram, "maxmemory-policy": policy, "enable-debug-command": "yes"} | args)
    return start


def stat(client, name):
    return float(info_dict(client("INFO", "flash", "stats", "memory"))[name])


run = functools.partial(run_all, depth=10)


def move_everything(client):
    """Lowers maxmemory until no value is left in RAM."""
    limit = client("CONFIG", "GET", "maxmemory")[1]
    client("CONFIG", "SET", "maxmemory", 1)
    wait_until(lambda: stat(client, "flash_movable_bytes") == 0)
    client("CONFIG", "SET", "maxmemory", limit)


def large(i):
    return NOISE[i:i + 3 * MB]


def test_large_strings_move_and_evict_nothing(start):
    client = start(ram="12mb").client()
    run(client, (("SET", f"k{i}", NOISE[i:i + 1000]) for i in range(12_000)), depth=100)
    run(client, (("SET", f"large{i}", large(i)) for i in range(12)), depth=1)
    assert all(client("GET", f"large{i}") == large(i) for i in range(12))
    assert client("DBSIZE") == 12_012
    wait_until(lambda: stat(client, "flash_live_bytes") > 36 * MB)


def test_the_same_file_holds_the_same_values_with_64_shards(start):
    client = start(size="256mb", shards=64, ram="32mb").client()
    run(client, (("SET", f"k{i}", NOISE[i:i + 150_000]) for i in range(600)))
    assert all(client("GET", f"k{i}") == NOISE[i:i + 150_000] for i in range(600))


@pytest.mark.axes("kind")
@pytest.mark.parametrize("kind", COLLECTIONS)
def test_a_large_collection_returns_as_it_was(start, kind):
    writes, read = COLLECTIONS[kind]
    client = start("noeviction").client()
    run(client, [*writes, ("EXPIRE", "big", 1000)])
    before = client(*read), client("OBJECT", "ENCODING", "big"), client("DEBUG", "DIGEST")
    move_everything(client)
    assert stat(client, "flash_keys") == 1
    assert (client(*read), client("OBJECT", "ENCODING", "big"), client("DEBUG", "DIGEST")) == before
    assert client("TTL", "big") > 900
    client("DEL", "big")
    wait_until(lambda: stat(client, "flash_live_bytes") == 0)


def test_only_the_changed_pieces_are_written_again(start):
    client = start("noeviction", ram="32mb").client()
    client("SET", "large", large(0))
    move_everything(client)
    written = stat(client, "flash_spilled_bytes")
    client("SETRANGE", "large", MB, "changed")
    move_everything(client)
    assert 0 < stat(client, "flash_spilled_bytes") - written < 100_000
    assert client("GET", "large") == large(0)[:MB] + b"changed" + large(0)[MB + 7:]


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
def test_collections_move_the_pieces_of_a_value(start):
    client, rng = start("noeviction", size="32mb", shards=1).client(), random.Random(1)
    writes = [(f"k{rng.randrange(950)}", NOISE[i:i + rng.choice([20_000, 20_000, 50_000])]) for i in range(4000)]
    run(client, (("SET", *write) for write in writes))
    assert stat(client, "flash_collections") > 0
    assert all(client("GET", name) == value for name, value in dict(writes).items())


def test_a_large_collection_in_constant_use_stays_in_ram(start):
    """It takes more than the share of movable values, and new keys fill the rest of the RAM."""
    client = start(ram="10mb", shards=1).client()
    run(client, (("RPUSH", "queue", NOISE[i:i + 10_000]) for i in range(250)))

    def add_keys(first):
        run(client, (command for i in range(first, first + 60_000, 100)
                     for command in (("MSET", *(word for j in range(i, i + 100) for word in (f"k{j}", "x" * 100))), ("LMOVE", "queue", "queue", "LEFT", "RIGHT"))), depth=2)

    add_keys(0)
    hits = stat(client, "flash_hits")
    add_keys(60_000)
    assert stat(client, "flash_hits") - hits <= 2
    assert client("LLEN", "queue") == 250


@pytest.mark.axes("lists", "items")
@pytest.mark.parametrize("lists, items", [(40, 30), (150, 5)])
def test_passes_of_writes_over_large_collections_evict_nothing(start, lists, items):
    """Keys take over half of the RAM, so only moves keep them all. Under LFU, the lists rank as warmer than the keys."""
    client = start("allkeys-lfu", shards=1).client()
    run(client, (("RPUSH", f"list{i}", *(NOISE[j:j + 10_000] for j in range(items))) for i in range(lists)), depth=1)
    run(client, (("MSET", *(word for j in range(i, i + 100) for word in (f"{j:0240}", "x"))) for i in range(0, 19_000, 100)), depth=1)
    for _ in range(5):
        run(client, (("RPUSH", f"list{i}", "x") for i in range(lists)), depth=1)
    assert (client("DBSIZE"), stat(client, "evicted_keys")) == (19_000 + lists, 0)


def test_a_queue_that_outgrows_the_ram_gets_oom_and_drains_without_the_device(start):
    """As in Redis 8.8 with the same maxmemory. It would otherwise be read and written whole for each command."""
    client, pushed = start("noeviction", ram="16mb").client(), 0
    while pushed < 300 and not isinstance(client("LPUSH", "queue", NOISE[pushed:pushed + 100_000]), Error):
        pushed += 1
    assert all(client("RPOP", "queue") == NOISE[i:i + 100_000] for i in range(pushed))
    assert pushed > 140 and stat(client, "flash_hits") < 15


def test_replaying_changes_to_a_value_that_exceeds_the_ram_does_not_move_it_for_each(start):
    server = start("noeviction", ram="64mb", appendonly="yes")
    client = server.client()
    run(client, (("LPUSH", "queue", NOISE[i:i + 100_000]) for i in range(200)))
    run(client, (("LPUSH", "queue", i) for i in range(200)))
    assert client("WAITAOF", 1, 0, 0)[0] == 1
    server.kill()
    server.args["maxmemory"] = "16mb"
    client = server.start().client()
    assert stat(client, "flash_hits") < 15 and client("LLEN", "queue") == 400


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["noeviction", "volatile-lru"])
def test_a_value_that_the_file_cannot_hold_wears_nothing(start, policy):
    client = start(policy, size="8mb", shards=1, ram="16mb").client()
    run(client, (("SET", f"large{i}", large(i)) for i in range(3)), depth=1)
    client("CONFIG", "SET", "maxmemory", 1)
    wait_until(lambda: stat(client, "flash_keys") == 2)
    wait_until(lambda: isinstance(client("SET", "a", "b"), Error))
    assert stat(client, "flash_spilled_bytes") < 7 * MB
    client("DEL", "large0", "large1")
    wait_until(lambda: stat(client, "flash_movable_bytes") == 0)
    assert client("GET", "large2") == large(2)


@pytest.mark.axes("restart")
@pytest.mark.parametrize("restart", ["warm", "snapshot", "aof"])
def test_large_values_survive_a_restart_with_other_shards(start, request, restart):
    directory = flash.new_directory()
    request.addfinalizer(lambda: shutil.rmtree(directory))
    server = start("noeviction", **{"appendonly": "yes" if restart == "aof" else "no", "flash-dir": directory, "flash-size": "160mb"})
    client = server.client()
    run(client, [*COLLECTIONS["zset"][0], *(("SET", f"large{i}", large(i)) for i in range(8))], depth=1)
    digest = client("DEBUG", "DIGEST")
    if restart == "warm":
        assert server.terminate() == 0
    else:
        assert client("SAVE") == "OK"
        server.kill()
    server.start(shards=64 if restart == "warm" else 5)
    client = server.client()
    assert ("DB loaded from flash" in server.log()) == (restart == "warm")
    wait_until(lambda: stat(client, "flash_keys") >= 5)
    assert client("DEBUG", "DIGEST") == digest
    client("FLUSHALL", "SYNC")
    wait_until(lambda: stat(client, "flash_live_bytes") == 0)


@pytest.mark.fails_with_many_shards("the flash tier needs RAM and regions for each shard")
def test_a_load_keeps_only_a_few_large_values_in_ram(start):
    server = start("noeviction", shards=1)
    run(server.client(), [*(("SET", f"large{i}", large(i)) for i in range(18)), ("SAVE",)], depth=1)
    server.kill()
    client = server.start().client()
    assert client("DBSIZE") == 18
    assert stat(client, "used_memory_peak") < 20 * MB


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
def test_a_full_server_does_not_grow_while_its_only_evictable_key_is_locked(start):
    """The move of that key's value has the lock, and waits for room in the file."""
    client = start("volatile-lru", size="16mb", shards=1).client()
    run(client, (("SET", i, NOISE[:100_000]) for i in range(120)))
    move_everything(client)
    assert client("SET", "large", NOISE + NOISE[:3 * MB], "EX", 1000) == "OK"
    assert sum(client("SET", f"more{i}", NOISE[:100_000]) == "OK" for i in range(300)) < 150


@pytest.mark.slow
def test_the_shards_of_a_replica_do_not_all_load_a_large_value_at_once(start, new_server):
    """All values together take 137 MB."""
    keys, primary = one_key_per_shard(24), new_server(shards=24)
    client = primary.client()
    run(client, (("RPUSH", key, *[NOISE[:20_000]] * 300) for key in keys), depth=1)
    replica = start(size="256mb", shards=24, ram="24mb", replicaof=f"127.0.0.1 {primary.port}").client()
    assert client("WAIT", 1, 0) == 1 and replica("DBSIZE") == len(keys)
    assert stat(replica, "used_memory_peak") < 100 * MB
