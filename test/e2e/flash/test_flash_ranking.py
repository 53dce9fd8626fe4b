"""What stays in RAM, what moves, what is evicted and what is written.

The reference for each case is Redis 8.8 with as much RAM as RAM and flash together."""

import functools
import random

import pytest

from support.pipelines import run_all
from support.placement import client_on, keys_of
from support.resp import info_dict
from support.similar_values import AT_ONCE
from support.wait import wait_until

NOISE = random.Random(0).randbytes(1 << 20)
MB = 1 << 20


@pytest.fixture
def start(new_server):
    def start(policy="allkeys-lru", flash="128mb", shards=2):
        return new_server(tier={"flash-size": flash}, shards=shards, args={"maxmemory": "8mb", "maxmemory-policy": policy, "enable-debug-command": "yes"})
    return start


def stat(client, name):
    return float(info_dict(client("INFO", "flash", "compression", "stats"))[name])


run = functools.partial(run_all, depth=10)


def fill(client, prefix, count, size):
    run(client, (("SET", f"{prefix}{i}", NOISE[i:i + size]) for i in range(count)), depth=100_000 // size)


def cost(client, name, commands):
    before = stat(client, name)
    run(client, commands)
    return stat(client, name) - before


def test_values_that_cannot_move_do_not_push_out_the_rest(start):
    client = start().client()
    fill(client, "k", 12_000, 1000)
    run(client, (("XADD", f"stream{i}", "*", "field", NOISE[:500_000]) for i in range(24)), depth=1)
    assert 12_000 < client("DBSIZE") < 12_024


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "allkeys-auto"])
def test_unused_small_keys_leave_the_hot_values_a_share_of_ram(start, policy):
    client = start(policy).client()
    client.do("DEBUG POPULATE 70000 unused 100")
    fill(client, "hot", 150, 4000)
    wait_until(lambda: cost(client, "flash_hits", (f"GET hot{i}" for i in range(150))) == 0)
    assert client("EXISTS", *(f"hot{i}" for i in range(150))) > 140


@pytest.mark.axes("read")
@pytest.mark.parametrize("read", ["GET k{}", "GETEX k{} EX 1000"])
def test_an_unchanged_value_is_not_written_again(start, read):
    client = start().client()
    fill(client, "k", 800, 20_000)
    for _ in range(3):
        run(client, (read.format(i // 2) for i in range(1600)))
    assert stat(client, "flash_spilled_bytes") < 17e6 < stat(client, "flash_reused_bytes")


@pytest.mark.parametrize("change, db, value", [("SETRANGE k0 0 x", 0, b"x" + NOISE[1:20_000]), ("MOVE k0 1", 1, NOISE[:20_000])], ids=["edited", "moved"])
def test_a_changed_value_gets_a_new_record(start, change, db, value):
    client = start("noeviction").client()
    fill(client, "k", 1, 20_000)
    for command in "PING", change:
        run(client, ["CONFIG SET maxmemory 8mb", command, "CONFIG SET maxmemory 1"], depth=1)
        wait_until(lambda: stat(client, "flash_keys") == 1)
    assert stat(client, "flash_reused_bytes") == 0 and client.pipeline(("SELECT", db), "GET k0")[1] == value


def test_a_collection_that_is_often_changed_stays_in_ram(start):
    client = start("allkeys-lfu").client()
    client.do("CONFIG SET lfu-log-factor 1000000")  # so that the policy cannot tell the hashes from the strings
    run(client, (("HSET", f"hash{i}", "text", NOISE[:20_000]) for i in range(20)))
    for turn in range(100):
        fill(client, f"{turn}:", 100, 3000)
        run(client, [("TOUCH", *(f"{turn}:{i}" for i in range(100))), *(f"HINCRBY hash{i} n 1" for i in range(20))])
    assert stat(client, "flash_hits") <= 3 * 20


def test_a_full_cache_evicts_rather_than_copies(start):
    client, rng = start(flash="24mb", shards=1).client(), random.Random(1)
    fill(client, "k", 7500, 4000)
    client.do("CONFIG RESETSTAT")
    run(client, (("SET", f"k{rng.randrange(9000)}", NOISE[i:i + 4000]) for i in range(10_000)), depth=25)
    assert stat(client, "flash_write_amplification") <= 2 and client("DBSIZE") * 4000 > 20 * MB


def test_a_full_file_loses_rare_large_values_and_not_the_small_keys(start):
    client = start(flash="64mb").client()
    client.do("DEBUG POPULATE 50000")
    fill(client, "large", 1600, 60_000)
    assert stat(client, "evicted_keys") > 0 and client("DBSIZE") > 50_000


def test_a_load_does_not_spend_the_write_limit(start):
    server = start()
    fill(server.client(), "old", 1500, 16_000)
    assert server.client()("SAVE") == "OK"
    server.kill()
    client = server.start(args={"flash-write-limit": "240mb"}).client()  # 10 MiB at once
    fill(client, "new", 300, 16_000)
    assert client("DBSIZE") == 1800


READ_ALL = "for _, key in ipairs({}) do redis.call('HGET', key, 'f') end"
BORROW_ALL = READ_ALL.format("ARGV") + " redis.call('EXISTS', math.random(1e6))"  # so that its keys cannot be predicted
READERS = {
    "plain": lambda keys: [("HGET", key, "f") for key in keys],
    "multi": lambda keys: ["MULTI", *(("HGET", key, "f") for key in keys), "EXEC"],
    "lent": lambda keys: [("EVAL_RO", READ_ALL.format("KEYS"), len(keys), *keys)],
    "borrowed": lambda keys: [("EVAL", BORROW_ALL, 0, *keys)],
    "readonly": lambda keys: [("EVAL_RO", BORROW_ALL, 0, *keys)],
    "sort": lambda _: ["SORT_RO ids BY sort:*->f GET sort:*->f ALPHA"],
    "global": lambda _: ["MULTI", "DBSIZE", "SORT_RO ids BY global:*->f GET global:*->f ALPHA", "EXEC"],
    "search": lambda _: ["FT.SEARCH index *"],
}


@pytest.mark.parametrize("store", ["compression", "flash", "flash over its write limit"])
def test_a_hot_value_returns_whoever_reads_it(start, new_server, store):
    client = (new_server(shards=3, args=AT_ONCE) if store == "compression" else start("noeviction", shards=3)).client()
    keys = {reader: [f"{reader}:{i}" for i in range(5)] for reader in READERS}
    run(client, [("RPUSH", "ids", *range(5)), *(("HSET", key, "f", NOISE[:5000] * 4, "n", 1) for own in keys.values() for key in own)])
    if store == "compression":
        wait_until(lambda: stat(client, "compression_values") == 5 * len(READERS))
        assert client("CONFIG", "SET", "compression-min-idle-seconds", 3600) == "OK"
    else:
        assert client("CONFIG", "SET", "maxmemory", 1) == "OK"
        wait_until(lambda: stat(client, "flash_keys") == 5 * len(READERS))
        assert client("CONFIG", "SET", "maxmemory", "8mb", "maxmemory-policy", "allkeys-lru") == "OK"
        fill(client, "other", 200, 50_000)
    if store == "flash over its write limit":
        assert client("CONFIG", "SET", "flash-write-limit", "1mb") == "OK"
        wait_until(lambda: fill(client, "new", 20, 50_000) or stat(client, "flash_dropped"))
    assert client.do("FT.CREATE index PREFIX 1 search: SCHEMA n NUMERIC") == "OK"
    wait_until(lambda: client.do("FT.SEARCH index @n:[1,1] LIMIT 0 0") == [5])
    counter = "compression_expanded" if store == "compression" else "flash_reads"
    for reader, commands in READERS.items():
        costs = (cost(client, counter, commands(keys[reader])) for _ in range(100))
        assert next(costs) > 0 and 0 in costs, reader


def test_a_full_server_does_not_grow_when_keys_are_deleted_and_written_again(start):
    client, rng = start("noeviction", flash="16mb", shards=1).client(), random.Random(1)
    client.do("CONFIG SET hz 500")
    for _ in range(200):
        client.pipeline(*(command for key in rng.sample(range(4000), 25) for command in (("DEL", key), ("SET", key, NOISE[:10_000]))))
    assert int(info_dict(client("INFO", "memory"))["used_memory"]) < 9.5 * MB


def test_no_shard_evicts_at_the_end_of_a_load_while_another_can_move_values(new_server):
    """One shard has all the large values. The others must not resume before they know that."""
    args = {"maxmemory": "16mb", "maxmemory-policy": "allkeys-lru"}
    server = new_server(tier={"flash-size": "128mb"}, args=args, shards=16)
    client = server.client()
    for i in range(2000):
        assert client.pipeline(("SET", i, 1), ("SET", f"{{a}}{i}", NOISE[:20_000])) == ["OK", "OK"]
    assert client("DBSIZE") == 4000 and client("SAVE") == "OK"
    for _ in range(5):
        server.kill()
        client = server.start().client()
        assert client("DBSIZE") == 4000


@pytest.mark.axes("load")
@pytest.mark.parametrize("load", ["disabled", "swapdb"])
def test_a_replica_evicts_nothing_after_a_full_sync_while_the_file_has_room(new_server, load):
    """One shard has all the large values."""
    primary = new_server()
    client = primary.client()
    run(client, (command for i in range(2000) for command in (("SET", i, 1), ("SET", f"{{a}}{i}", NOISE[:20_000]))), depth=100)
    args = {"maxmemory": "16mb", "maxmemory-policy": "allkeys-lru", "replica-ignore-maxmemory": "no", "repl-diskless-load": load}
    replica = new_server(tier={"flash-size": "128mb"}, args=args | {"replicaof": f"127.0.0.1 {primary.port}"}, shards=16).client()
    assert client("WAIT", 1, 0) == 1
    fill(client, "later", 1000, 100)
    assert client("WAIT", 1, 0) == 1
    assert replica("DBSIZE") == 5000 and stat(replica, "evicted_keys") == 0


def test_a_replica_does_not_evict_the_keys_that_it_serves_during_a_full_sync(new_server):
    primary = new_server(args={"repl-backlog-size": "16kb"})
    args = {"maxmemory": "16mb", "maxmemory-policy": "allkeys-lru", "replica-ignore-maxmemory": "no", "repl-diskless-load": "swapdb"}
    client, replica = primary.client(), new_server(tier={"flash-size": "128mb"}, args=args, shards=4).client()
    for prefix, size in ("small", 50), ("{a}", 20_000):
        fill(client, prefix, 2000, size)
        run(replica, [("REPLICAOF", "127.0.0.1", primary.port)])
        wait_until(lambda: info_dict(replica("INFO", "replication"))["master_link_status"] == "up")
        run(replica, ["REPLICAOF 127.0.0.1 1"])
    assert stat(client, "sync_full") == 2 and replica("DBSIZE") == 4000 and stat(replica, "evicted_keys") == 0


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_a_sleeping_shard_moves_its_values_for_others_right_after_a_pause(new_server):
    """The streams of shard 0 cannot move. How far the moves of shard 1 lag behind depends on the disk, but they begin before its next tick."""
    server = new_server(tier={"flash-size": "64mb"}, args={"maxmemory": "32mb", "hz": 1}, shards=2)
    client = client_on(server, 0)
    run(client, (("SET", key, NOISE[:100_000]) for key in keys_of(1, 2, 200)))
    run(client, ["CLIENT PAUSE 100000 WRITE", "CONFIG SET maxmemory 31mb", "CLIENT UNPAUSE"], depth=1)
    run(client, (("XADD", key, "*", "field", NOISE[:100_000]) for key in [*keys_of(0, 2, 400)[200:]]))
    assert stat(client, "flash_keys") > 0
