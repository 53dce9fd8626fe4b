"""The flash tier's own promises (docs/guides/FLASH.md). Redis has no such tier; that replies equal Redis's is the job of the
other suites, which also run with every value on flash."""

import hashlib
import itertools
import random
import shutil

import pytest

from support.cluster import Node, create_cluster, meet, wait_for_agreement
from support.failpoints import failpoint_program
from support.resp import Error, info_dict
from support.server import REDIS
from support.slot_migration import status, stored_keys, wait_for_state
from support.wait import wait_for_info, wait_until

MB = 1 << 20
VALUE_BYTES = 4000
KEYS = 4000  # 16 MB
SMALL = {"maxmemory": "4mb", "flash-size": "32mb"}
ALL_COLD = {"flash-spill-all": "yes", "flash-size": "32mb", "enable-debug-command": "yes"}


@pytest.fixture
def start(flash_dir, new_server):
    return lambda args, shards=2, **options: new_server(args=flash_dir() | args, shards=shards, **options)


def stat(client, name):
    return int(info_dict(client("INFO", "flash", "memory", "stats", "persistence"))[name])


def value_of(key, version=0):
    """Incompressible, and different for each key and version."""
    return hashlib.shake_128(f"{key}:{version}".encode()).digest(VALUE_BYTES)


def batches(keys, size=50):
    keys = list(keys)
    return (keys[i:i + size] for i in range(0, len(keys), size))


def write(client, keys, version=0):
    for batch in batches(keys):
        assert set(client.pipeline(*(("SET", key, value_of(key, version)) for key in batch))) == {"OK"}


def check(client, keys, version=0):
    for batch in batches(keys):
        assert client("MGET", *batch) == [value_of(key, version) for key in batch]


def wait_for_device(client, keys):
    """Waits until that many values are cold, and none is only in a write buffer."""
    def is_written():
        before = stat(client, "flash_reads")
        client.pipeline(*(("DUMP", key) for key in keys))
        return stat(client, "flash_reads") - before == len(keys)
    wait_until(is_written)


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
def test_overwrites_of_several_times_the_file_lose_nothing(start, backend):
    client = start(SMALL | {"flash-size": "20mb"}, backend=backend).client()
    keys = list(range(KEYS))
    for version in range(4):
        random.Random(version).shuffle(keys)
        write(client, keys, version)
    check(client, keys, 3)
    assert stat(client, "flash_collections") > 0 and stat(client, "flash_blocking_reads") == 0
    assert stat(client, "used_memory_peak") < 6 * MB
    client("FLUSHALL")
    wait_for_info(client, "flash", "flash_live_bytes", 0)


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
def test_one_hash_tag_fills_the_file_and_then_gets_oom(start):
    client = start(SMALL, shards=3).client()
    write(client, range(KEYS))
    client("DEL", *(key for key in range(KEYS) if key % 10))  # leaves garbage in the regions of all shards
    stored = []
    for batch in batches(f"{{tag}}{i}" for i in range(3 * KEYS)):
        replies = client.pipeline(*(("SET", key, value_of(key)) for key in batch))
        stored += [key for key, reply in zip(batch, replies) if reply == "OK"]
        if replies[-1] != "OK":
            break
    assert replies[-1].code == "OOM" and stat(client, "flash_live_bytes") > 0.8 * 32 * MB
    check(client, stored + list(range(0, KEYS, 10)))
    client("DEL", *stored[:1000])
    wait_until(lambda: client("SET", "new", value_of("new")) == "OK")
    assert stat(client, "evicted_keys") == 0


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
def test_a_full_cache_keeps_the_keys_that_are_used(start):
    client = start(SMALL | {"flash-size": "16mb", "maxmemory-policy": "allkeys-lfu", "lfu-log-factor": 0}).client()
    used = [f"used{i}" for i in range(1000)]  # more than fits into RAM
    write(client, used)
    client("TOUCH", *used * 5)
    write(client, range(2 * KEYS))
    assert stat(client, "evicted_keys") > 0 and client("DBSIZE") * VALUE_BYTES > 13 * MB
    assert client("EXISTS", *used) > 990


@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_the_write_limit_applies_only_where_keys_may_be_evicted(start, policy):
    client = start(SMALL | {"maxmemory-policy": policy, "flash-write-limit": "48mb"}).client()  # 2 MiB at once
    write(client, range(KEYS // 2))
    assert (stat(client, "flash_written_bytes") < 2.5 * MB) == (stat(client, "flash_dropped") > 0) == (policy != "noeviction")


def test_commands_that_need_no_value_do_not_read(start):
    client = start(ALL_COLD).client()
    keys = "abcdefgh"
    write(client, keys)
    wait_for_device(client, keys)
    reads = stat(client, "flash_reads")
    for line in ("GET missing", "EXISTS a b", "TTL a", "TYPE a", "SCAN 0 TYPE string", "KEYS *", "EXPIRE a 100", "PERSIST a", "SET a 1 NX",
                 "DEL b", "SET c 1", "SET d 1 EX 100", "MSET e 1 f 1", "MSETNX g 1 a 1", "PEXPIRE h 1", "WATCH a g", "MULTI", "DEL g", "TTL a", "EXEC"):
        assert not isinstance(client.do(line), Error)
    wait_for_info(client, "stats", "expired_keys", 1)
    assert stat(client, "flash_reads") == reads
    assert client("SET", "a", 1, "GET") == value_of("a") and stat(client, "flash_reads") == reads + 1


def test_reading_once_writes_nothing_and_reading_again_promotes(start):
    client = start(SMALL).client()
    write(client, range(KEYS))
    spills = stat(client, "flash_spills")
    for batch in batches(range(KEYS // 2), 5):  # the buffers of large replies would make values spill
        check(client, batch)
    assert stat(client, "flash_spills") - spills < KEYS / 20
    for batch in batches(range(KEYS // 2), 10):  # in some, two keys share a place in the table of recent reads
        hits = (check(client, batch) or stat(client, "flash_hits") for _ in range(2000))
        assert any(before == after for before, after in itertools.pairwise(hits)), batch


def test_values_are_compressed_where_that_pays(start):
    client = start(ALL_COLD).client()
    client("SET", "text", b"ab" * 5000)
    wait_for_device(client, ["text"])
    assert stat(client, "flash_live_bytes") < 200 and client("GET", "text") == b"ab" * 5000


def test_a_cold_read_holds_up_no_other_key(start):
    server = start(ALL_COLD, program=failpoint_program())
    client, reader = server.client(), server.client()
    client("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function(keys) return redis.call('XLEN', keys[1]) end)")
    client("XADD", "{a}hot", "*", "f", 1)
    write(client, ["{a}1", "{a}2"])
    wait_for_device(client, ["{a}1", "{a}2"])
    client("DEBUG", "FAILPOINT", "direct_read", "hang")
    for command in (("GET", "{a}1"), ("SET", "{a}1", "new"), ("MGET", "{a}1", "{a}2"), ("SET", "{a}sent", 1)):
        reader.send(*command)
    wait_until(lambda: client("EXISTS", "{a}sent"))
    assert client("FCALL", "f", 1, "{a}hot") == client("XLEN", "{a}hot") == 1
    client("DEBUG", "FAILPOINT", "direct_read", "off")
    assert [reader.reply() for _ in range(4)] == [value_of("{a}1"), "OK", [b"new", value_of("{a}2")], "OK"]


@pytest.mark.own_shards("its maxmemory has no room for the flash tier's buffers of many shards")
def test_a_command_cannot_pull_the_whole_file_into_ram(start):
    """The server has one shard. With more, the writes that set up the test can get OOM on a busy machine if the device lags
    (docs/guides/COMPATIBILITY.md)."""
    client = start(ALL_COLD | {"maxmemory": "8mb", "flash-size": "128mb"}, shards=1).client()
    keys = [f"{{a}}{i}" for i in range(800)]
    assert {client("SETRANGE", key, 100_000, "x") for key in keys} == {100_001}
    assert client("BITOP", "OR", "{a}out", *keys).code == "OOM"
    assert client.pipeline(("MULTI",), *(("STRLEN", key) for key in keys), ("EXEC",))[-1] == [100_001] * 800


def test_a_snapshot_has_the_old_cold_values_and_redis_loads_it(start, new_server):
    server = start(SMALL | {"rdb-key-save-delay": 1_000_000})
    client = server.client()
    write(client, range(KEYS))
    client.pipeline(("SWAPDB", 0, 1), ("SELECT", 1), ("BGSAVE",))
    wait_for_info(client, "persistence", "current_save_keys_total", KEYS)
    client("DEL", *range(0, KEYS, 4))
    write(client, range(1, KEYS, 4), version=1)
    client.pipeline(*(("APPEND", key, "x") for key in range(2, 400, 4)), ("SWAPDB", 1, 2), ("SELECT", 2), ("FLUSHDB",))
    assert stat(client, "rdb_bgsave_in_progress") == 1
    reads = stat(client, "flash_reads")
    client("CONFIG", "SET", "rdb-key-save-delay", 0)
    wait_for_info(client, "persistence", "rdb_bgsave_in_progress", 0)
    assert stat(client, "flash_reads") - reads < KEYS / 10  # in order, and not one for each key
    for loader in (new_server(program=REDIS, start=False), start(SMALL, shards=3, start=False)):
        shutil.copy(server.data_dir / "dump.rdb", loader.data_dir)
        loaded = loader.start().client()
        loaded("SELECT", 1)
        check(loaded, range(KEYS))
    assert stat(loaded, "used_memory_peak") < 8 * MB


def test_a_replica_has_its_own_tier_or_none(start, new_server):
    primary = start(SMALL)
    client = primary.client()
    write(client, range(KEYS // 2))
    follow = {"replicaof": ["127.0.0.1", primary.port]}
    plain, tiered = new_server(args=follow).client(), start(SMALL | follow | {"maxmemory-policy": "allkeys-lru"}, shards=3).client()
    wait_until(lambda: client("WAIT", 2, 100) == 2)
    write(client, range(KEYS // 2, KEYS))
    wait_until(lambda: plain("DBSIZE") == tiered("DBSIZE") == KEYS)
    check(plain, range(KEYS))
    check(tiered, range(KEYS))
    assert stat(tiered, "flash_keys") > KEYS / 2


def test_slots_migrate_with_their_cold_values(flash_dir, new_server):
    source, target = nodes = [Node(new_server, args=flash_dir() | SMALL | {"repl-backlog-size": "256kb"}) for _ in range(2)]
    source("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    meet(nodes)
    wait_for_agreement(nodes)
    write(source.client, range(KEYS))
    for first, last in ((0, 99), (100, 16383)):  # few slots are read by key, and many by region
        wait_until(lambda: not isinstance(target("CLUSTER", "MIGRATION", "IMPORT", first, last), Error))
        wait_until(lambda: [0, last] in [row[:2] for row in source("CLUSTER", "SLOTS")])
    wait_until(lambda: target("DBSIZE") == KEYS)
    for batch in batches(range(KEYS)):
        assert target.client.pipeline(*(("GET", key) for key in batch)) == list(map(value_of, batch))
    assert stat(target, "flash_keys") > KEYS / 2 and stat(source, "flash_promotions") == 0


def test_a_cold_value_above_the_memory_of_a_snapshot_is_named_as_a_cause(flash_dir, new_server):
    """No key changes, so the messages must not blame only that."""
    source, target = nodes = [Node(new_server, args=flash_dir() | ALL_COLD | {"flash-size": "64mb"}) for _ in range(2)]
    source("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    meet(nodes)
    wait_for_agreement(nodes)
    value = random.Random(0).randbytes(12 * MB)
    assert source("CONFIG", "SET", "snapshot-buffer-limit", "1mb") == source("SET", "{b}", value) == "OK"
    wait_until(lambda: stat(source, "flash_keys") == 1)
    assert source("SAVE") == "OK" and "MiB: a value on flash needs more RAM" in source.server.log()
    assert not isinstance(target("CLUSTER", "MIGRATION", "IMPORT", 0, 4000), Error)
    wait_until(lambda: "a value on flash needs more RAM" in status(source).get("last_error", ""))
    assert source("CONFIG", "SET", "snapshot-buffer-limit", "64mb") == "OK"
    wait_until(lambda: target("GET", "{b}") == value)


@pytest.mark.slow
@pytest.mark.axes("side", "is_killed")
@pytest.mark.parametrize("side", [0, 1], ids=["source", "target"])
@pytest.mark.parametrize("is_killed", [False, True], ids=["handover", "kill"])
def test_a_failover_while_cold_slots_migrate_loses_nothing(new_server, side, is_killed):
    """The source's device hangs until the failover is over, so that the migration is under way."""
    nodes = create_cluster(new_server, [failpoint_program()] * 2, 2, tier=SMALL, args={
        "repl-backlog-size": "256kb", "enable-debug-command": "yes", "disk-stall-timeout": 0,
        "cluster-node-timeout": 600000, "cluster-manual-failover-timeout": 600000})
    keys, (source, target), successor = [f"{{b}}{i}" for i in range(KEYS // 2)], nodes[:2], nodes[side + 2]
    write(source.client, keys)
    assert source.client.pipeline("WAIT 1 0", "DEBUG FAILPOINT direct_read hang") == [1, "OK"]
    assert not isinstance(target("CLUSTER", "MIGRATION", "IMPORT", 0, 4000), Error)
    wait_for_state(source, "send-bulk-and-stream")
    if is_killed:
        nodes[side].server.kill()
    assert successor("CLUSTER", "FAILOVER", *["TAKEOVER"] * is_killed) == "OK"
    wait_until(successor.is_primary)
    if source.server.is_alive():
        source("DEBUG", "FAILPOINT", "direct_read", "off")
    nodes[side] = successor
    source, target = nodes[:2]
    wait_until(lambda: target("CLUSTER", "MIGRATION", "IMPORT", 0, 4000) and not isinstance(target("EXISTS", keys[0]), Error))
    check(target, keys)
    wait_until(lambda: stored_keys(source) == stat(source, "flash_keys") == 0)
