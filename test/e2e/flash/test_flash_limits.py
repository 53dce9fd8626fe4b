"""The flash tier under greedy clients and hurried operators: no crash, and no OOM or eviction while the file has room."""

import functools
import random

import pytest

from support import stall
from support.failpoints import failpoint_program
from support.pipelines import run_all
from support.placement import client_on, keys_of
from support.resp import Error, encode, info_dict
from support.wait import wait_for_info, wait_until

NOISE = random.Random(0).randbytes(100_000)


@pytest.fixture
def start(new_server):
    return lambda args, shards=2, **options: new_server(tier={"flash-size": "520mb"}, args=args, shards=shards, **options).client()


def stat(client, name):
    return int(info_dict(client("INFO", "memory", "stats"))[name])


run = functools.partial(run_all, depth=50)


@pytest.mark.axes("rows", "total_mb", "policy")
@pytest.mark.parametrize("policy, rows, total_mb", [
    ("noeviction", [(50, 50), (2, 20_000)], 12),
    ("allkeys-lru", [(50, 50), (2, 20_000)], 12),
    ("allkeys-lru", [(4, 4000)] * 16, 16),
    ("allkeys-lru", [(16, 1000)] * 8, 22),
    ("allkeys-auto", [(45, 1000), (5, 10_000)], 32),
])
def test_values_of_all_databases_spill_during_writes_and_loads(new_server, policy, rows, total_mb):
    """Each row gives one database's number and size of values per round. All keys stay, as with that much RAM."""
    server = new_server(tier={"flash-size": "128mb"}, args={"maxmemory": "4mb", "maxmemory-policy": policy, "appendonly": "yes"})
    client, rounds = server.client(), (total_mb << 20) // sum(count * size for count, size in rows)
    for turn in range(rounds):
        run(client, (command for db, (count, size) in enumerate(rows)
                     for command in (("SELECT", db), ("MSET", *(x for i in range(count) for x in (turn * count + i, NOISE[:size]))))))
    assert client("SAVE") == "OK"
    for appendonly in "yes", "no":
        server.kill()
        client = server.start(args={"appendonly": appendonly}).client()
        assert [client.pipeline(("SELECT", db), "DBSIZE")[1] for db in range(len(rows))] == [rounds * count for count, _ in rows]
        assert stat(client, "used_memory") < 6 << 20


@pytest.mark.own_shards("its limits are sized for few shards")
def test_the_policy_applies_while_all_movable_values_stay_locked(new_server):
    """Writes get OOM, as from a full Redis 8.8, and do not wait without end."""
    server = new_server(tier={"flash-size": "520mb"}, args=stall.ARGS | {"maxmemory": "4mb"}, shards=2)
    client, locker = client_on(server, 0), client_on(server, 0)
    (near, *keys), (far,) = keys_of(0, 2, 31), keys_of(1, 2)
    cold, large = keys[:10], keys[10:]
    run(client, (*(("SET", key, NOISE) for key in cold), "CONFIG SET maxmemory 1"), depth=1)
    wait_for_info(client, "flash", "flash_keys", len(cold))
    run(client, ("CONFIG SET maxmemory 4mb", *(("SET", key, NOISE) for key in large)), depth=1)
    run(locker, [("GET", far)] * 100)  # so that the server expects small replies, and takes the next pipeline at once
    unmovable = ("XADD", f"{{{near}}}stream", "*", "field", NOISE)
    with stall.stalled(server, 1):
        # The last command has its locks, and waits until its client can read the earlier replies.
        locker.send_raw(b"".join(encode("GET", key) for key in (far, *cold[1:])) + encode("MGET", cold[0], *large))
        stall.settle(client)
        assert next(reply for _ in range(50) if isinstance(reply := client(*unmovable), Error)).code == "OOM"
        assert "finds no value that can move" in server.log()
    assert [locker.read() for _ in range(11)] == [None, *[NOISE] * 9, [NOISE] * 21]
    wait_until(lambda: not isinstance(client(*unmovable), Error))


@pytest.mark.own_shards("its limits are sized for few shards")
def test_no_key_is_evicted_while_scripts_have_borrowed_all_movable_values(new_server):
    server = new_server(tier={"flash-size": "520mb"}, args=stall.ARGS | {"maxmemory": "8mb", "maxmemory-policy": "allkeys-lru"}, shards=2)
    client, writer, *borrowers = (client_on(server, 0) for _ in range(5))
    (far,), keys = keys_of(1, 2), keys_of(0, 2, 103)
    run(client, (("SET", key, NOISE * 20 if key in keys[:3] else 1) for key in keys), depth=1)
    script = client("SCRIPT", "LOAD", "redis.call('SETBIT', ARGV[1] .. '', 0, 1) return redis.call('EXISTS', ARGV[2] .. '')")
    with stall.stalled(server, 1):
        for key, borrower in zip(keys[:3], borrowers, strict=True):
            borrower.send("EVALSHA", script, 0, key, far)
        stall.settle(client)
        writer.send("XADD", f"{{{keys[0]}}}stream", "1-1", "field", NOISE * 30)  # may have to wait for the scripts
        stall.wait_until_idle(server)
        stall.settle(client)
    assert [each.read() for each in (writer, *borrowers)] == [b"1-1", 0, 0, 0]
    wait_until(lambda: stat(client, "used_memory") <= 8 << 20)
    assert stat(client, "evicted_keys") == 0


def test_a_script_reads_a_key_that_its_transaction_only_tests(start):
    client = start({"flash-spill-all": "yes"}, shards=3)
    run(client, (("SET", key, NOISE[:200]) for key in "abcd"))
    wait_for_info(client, "flash", "flash_keys", 4)
    assert client.pipeline("MULTI", "EXISTS a b c d", ("EVAL", "return redis.call('STRLEN', 'a')", 0), "EXEC")[-1] == [4, 200]


@pytest.mark.own_shards("its limits are sized for few shards")
def test_a_shard_with_only_small_values_evicts_nothing_while_another_can_spill(start):
    client = start({"maxmemory": "8mb", "maxmemory-policy": "allkeys-lru", "enable-debug-command": "yes"}, shards=4, program=failpoint_program())
    run(client, (("SET", f"{{a}}{i}", NOISE) for i in range(90)), depth=5)
    client.do("DEBUG FAILPOINT direct_write delay=5")
    run(client, (command for i in range(300) for command in (("SETRANGE", f"{{a}}x{i}", 20_000, "x"), ("SET", i, 1))), depth=200)
    assert stat(client, "evicted_keys") == 0


@pytest.mark.own_shards("its limits are sized for few shards")
def test_writes_go_on_while_values_spill_down_to_a_lowered_limit(start):
    client = start({"maxmemory": "24mb", "enable-debug-command": "yes"}, program=failpoint_program())
    run(client, (("SET", i, NOISE) for i in range(200)), depth=5)
    run(client, ("DEBUG FAILPOINT direct_write delay=20", "CONFIG SET maxmemory 4mb", "SETRANGE new 100000 x"), depth=1)


@pytest.mark.own_shards("its limits are sized for few shards")
@pytest.mark.parametrize("owner", [0, 1])
def test_a_flood_of_writes_that_add_much_more_than_they_send_waits_for_the_disk(new_server, owner):
    server = new_server(tier={"flash-size": "520mb"}, args={"maxmemory": "8mb", "client-turn-us": 1_000_000}, shards=2)
    run(client_on(server, 0), (("SETRANGE", key, 400_000, "x") for key in keys_of(owner, 2, 60)), depth=100)


@pytest.mark.own_shards("a batch for another shard is never interrupted")
def test_a_pipeline_that_blocks_its_shard_on_the_disk_is_interrupted(start):
    client = start({"maxmemory": "8mb", "client-turn-us": 10_000, "enable-debug-command": "yes"}, shards=1, program=failpoint_program())
    run(client, (("SET", "source", NOISE * 3), "DEBUG FAILPOINT direct_write delay=15"), depth=1)
    run(client, (("COPY", "source", key) for key in range(40)))
    assert stat(client, "interrupted_pipelines") > 0


def test_a_replica_that_ignores_maxmemory_builds_its_indexes(start, new_server):
    primary = new_server()
    client = primary.client()
    client.do("FT.CREATE i SCHEMA n NUMERIC")
    run(client, (("HSET", i, "n", i, "v", NOISE[:20_000]) for i in range(400)))
    replica = start({"maxmemory": "4mb", "replicaof": ["127.0.0.1", primary.port]})
    wait_until(lambda: replica.do("FT.SEARCH i * LIMIT 0 0") == [400])


@pytest.mark.fails_with_many_shards("the flash tier needs RAM and regions for each shard")
def test_large_values_spill_from_among_many_indexed_documents(start):
    client = start({"maxmemory": "10mb"}, shards=1)
    client.do("FT.CREATE i PREFIX 1 doc SCHEMA n NUMERIC")
    run(client, (("HSET", f"doc{i}", "n", i, "v", NOISE[:200]) for i in range(15_000)), depth=1000)
    run(client, (("SET", i, NOISE) for i in range(200)), depth=5)
    assert int(info_dict(client("INFO", "flash"))["flash_keys"]) <= 200 + 1500


@pytest.mark.own_shards("its limits are sized for few shards")
def test_a_pipeline_of_writes_to_cold_values_waits_for_the_disk(start):
    client = start({"maxmemory": "8mb", "enable-debug-command": "yes"}, shards=1, program=failpoint_program())
    run(client, (("SET", i, NOISE) for i in range(300)), depth=5)
    client.do("DEBUG FAILPOINT direct_write delay=5")
    run(client, (("RENAME", i, f"new{i}") for i in range(300)), depth=300)


@pytest.mark.own_shards("its limits are sized for few shards")
def test_a_pipeline_of_transactions_on_many_cold_values_waits_for_the_disk(start):
    client = start({"maxmemory": "8mb", "enable-debug-command": "yes", "client-turn-us": 1_000_000}, shards=1, program=failpoint_program())
    run(client, (("SET", i, NOISE) for i in range(340)), depth=5)
    client.do("DEBUG FAILPOINT direct_write delay=5")
    replies = client.pipeline(*(command for first in range(0, 340, 17)
                                for command in ("MULTI", *(f"SETBIT {first + i} 0 1" for i in range(17)), "EXEC")))
    assert {reply for results in replies[18::19] for reply in results} <= {0, 1}


@pytest.mark.own_shards("its limits are sized for few shards")
def test_copies_that_are_lent_to_many_readers_do_not_pile_up(new_server):
    server = new_server(tier={"flash-size": "520mb"}, args={"maxmemory": "16mb"}, shards=2)
    client, readers = server.client(), [server.client() for _ in range(100)]
    run(client, (("SETRANGE", i, 250_000, "x") for i in range(1200)), depth=4)
    for i, reader in enumerate(readers):
        reader.send("EVAL_RO", "return 1", 12, *range(12 * i, 12 * i + 12))
    assert {reader.reply() for reader in readers} == {1}
    assert stat(client, "used_memory_peak") < 100 << 20  # of 300 MB; some copies pass while the other shard has no CPU


@pytest.mark.own_shards("its limits are sized for few shards")
def test_large_reads_in_a_pipeline_neither_fail_nor_block(start):
    client = start({"maxmemory": "4mb"}, shards=1)
    run(client, (("SET", i, NOISE) for i in range(300)), depth=5)
    run(client, (("MGET", *range(i, i + 50)) for i in range(0, 300, 50)))
    assert info_dict(client("INFO", "flash"))["flash_blocking_reads"] == "0"


@pytest.mark.fails_with_many_shards("the flash tier needs RAM and regions for each shard")
@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_an_index_over_more_documents_than_fit_into_ram_costs_no_key(flash_dir, new_server, policy):
    server = new_server(shards=2, args=flash_dir() | {"flash-size": "64mb", "maxmemory": "6mb", "maxmemory-policy": policy})
    client = server.client()
    run(client, (("SET", i, NOISE[:200]) for i in range(100)))
    run(client, (("HSET", f"doc{i}", "n", i, "m", 1, "v", NOISE[:20_000]) for i in range(700)), depth=10)
    client.do("FT.CREATE i PREFIX 1 doc SCHEMA n NUMERIC")
    for is_rebuilt in False, True:
        if is_rebuilt:
            assert server.terminate() == 0
            client = server.start().client()
        wait_until(lambda: not isinstance(client.do("FT.SEARCH i * LIMIT 0 0"), Error))
        assert client.do("FT.AGGREGATE i * TIMEOUT 0 LOAD 1 @m GROUPBY 0 REDUCE SUM 1 @m AS sum") == [1, [b"sum", b"700"]]
        run(client, (("HSET", f"doc{i}", "n", -i) for i in range(400)), depth=10)
        assert client("FT.SEARCH", "i", "@n:[-7 -7]", "RETURN", 1, "v") == [1, b"doc7", [b"v", NOISE[:20_000]]]
        assert client("DBSIZE") == 800


@pytest.mark.own_shards("its limits are sized for few shards")
@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_indexed_documents_spill_from_among_many_small_keys(new_server, policy):
    """All keys stay, during writes and a load, as in Redis 8.8 with that much RAM."""
    server = new_server(tier={"flash-size": "520mb"}, args={"maxmemory": "10mb", "maxmemory-policy": policy, "enable-debug-command": "yes"})
    client = server.client()
    run(client, ["DEBUG POPULATE 200000", "FT.CREATE i PREFIX 1 doc SCHEMA n NUMERIC"])
    run(client, (("HSET", f"doc{i}", "n", i, "v", NOISE[:50_000]) for i in range(100)), depth=1)
    assert client.pipeline("DBSIZE", "SAVE") == [200_100, "OK"]
    server.kill()
    assert server.start().client()("DBSIZE") == 200_100
    assert "finds no value" not in server.log()
