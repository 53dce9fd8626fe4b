"""What a cache keeps across a restart, and what it leaves in the page cache. Expected values: Redis 8.8.0."""

import os
import shutil
import subprocess

import pytest

from support.replication import info, start_replica, wait_for_replicas
from support.server import REDIS, program_under_test
from support.wait import wait_until

AUTO = {"maxmemory": "16mb", "maxmemory-policy": "allkeys-auto", "maxmemory-samples": 10}
KEYS, VALUE = 10800, bytes(900)
HEAD_BYTES = 128 << 10  # the server reads the beginning of its AOF files again, to see that they are still there
HOT = [f"old{i}" for i in range(0, KEYS, 6)]
SMALL_AUTO = AUTO | {"maxmemory": "8mb"}
SMALL_KEYS = 8000  # a little more than fit
FEW_HOT = [f"hot{i}" for i in range(200)]


def write(client, prefix, count):
    for first in range(0, count, 100):
        client.pipeline(*(("SET", f"{prefix}{i}", VALUE) for i in range(first, first + 100)))


def warm_cache(new_server, shards):
    """A key's uses rise only after other keys were written, so the youngest hot keys need some successors."""
    server = new_server(shards=shards, args=AUTO)
    client = server.client()
    write(client, "old", KEYS)
    write(client, "successor", 600)
    assert client("MGET", *HOT) == [VALUE] * len(HOT)
    return server, client


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
@pytest.mark.not_with("compress", reason="expects eviction or OOM, but its values fit when compressed")
@pytest.mark.parametrize("way", ["snapshot", "rewrite", "full sync"])
@pytest.mark.parametrize("shards", [1, 4])
def test_allkeys_auto_keeps_its_hot_keys(new_server, shards, way):
    """allkeys-lru and allkeys-lfu keep all of them in Redis. Victims are sampled, so a few may go."""
    server, client = warm_cache(new_server, shards)
    if way == "full sync":
        replica = start_replica(new_server, server, program_under_test(), AUTO)
        client("SET", "last", 1)
        wait_for_replicas(client)
        client = replica
        assert client.do("REPLICAOF NO ONE") == "OK"
    else:
        assert client.do("SAVE" if way == "snapshot" else "CONFIG SET appendonly yes") == "OK"
        wait_until(lambda: info(client, "aof_rewrite_in_progress") == info(client, "aof_rewrite_scheduled") == "0")
        client.send("SHUTDOWN", "NOSAVE")  # without a keys file
        assert server.wait_for_exit() == 0
        client = server.start(shards=2, args={"appendonly": "no" if way == "snapshot" else "yes"}).client()
    assert set(client.pipeline(*(("OBJECT", "FREQ", key) for key in HOT))) == {1}
    write(client, "new", 9000)
    assert int(info(client, "evicted_keys")) > 2000 and client("EXISTS", *HOT) >= 0.99 * len(HOT)


def serve_traffic(client, prefix, count):
    """Writes keys that nobody reads, and reads FEW_HOT after every 500 of them."""
    for batch in range(count // 500):
        write(client, f"{prefix}{batch}:", 500)
        client("MGET", *FEW_HOT)


def full_cache(new_server, shards, **args):
    server = new_server(shards=shards, args=SMALL_AUTO | {"appendonly": "yes"} | args)
    client = server.client()
    write(client, "hot", len(FEW_HOT))
    serve_traffic(client, "cold", SMALL_KEYS * 3 // 2)
    return server, client


def hot_keys_after_flood(client):
    write(client, "new", SMALL_KEYS * 5 // 4)
    return client("EXISTS", *FEW_HOT) / len(FEW_HOT)


@pytest.mark.parametrize("shards, save", [(1, ""), (4, [3600, 1])])
def test_a_planned_restart_with_the_aof_keeps_the_hot_keys(new_server, shards, save):
    server, _ = full_cache(new_server, shards, save=save)
    assert server.terminate() == 0
    assert hot_keys_after_flood(server.start().client()) >= 0.95


@pytest.mark.parametrize("shards", [1, 4])
def test_a_crash_keeps_the_keys_that_were_hot_at_the_last_rewrite(new_server, shards):
    """The AOF ends with the evictions of the keys of its base, which must not count as hits. Nor must its later keys
    count as just used."""
    server, client = full_cache(new_server, shards)
    write(client, "younger", 200)
    client("BGREWRITEAOF")
    wait_until(lambda: info(client, "aof_rewrite_in_progress") == "0")
    serve_traffic(client, "later", SMALL_KEYS * 3 // 2)
    server.kill()
    assert hot_keys_after_flood(server.start().client()) >= 0.95


@pytest.mark.parametrize("shards", [1, 4])
def test_keys_that_are_read_after_a_crash_are_hot_again(new_server, shards):
    server, _ = full_cache(new_server, shards)
    server.kill()
    client = server.start().client()
    assert None not in client("MGET", *FEW_HOT)
    assert set(client.pipeline(*(("OBJECT", "FREQ", key) for key in FEW_HOT))) == {1}
    serve_traffic(client, "later", 2000)
    assert hot_keys_after_flood(client) >= 0.95


def test_the_buffers_of_a_load_cause_no_eviction(new_server, tiered):
    """Another shard's tick must come just after the load has ended, hence the high `hz` and the repetition."""
    server, _ = full_cache(new_server, 4, hz=500)
    for _ in range(tiered(6, 40)):
        server.kill()
        assert info(server.start().client(), "evicted_keys") == "0"


def test_a_promoted_replica_has_not_learned_from_evictions(new_server):
    server, client = full_cache(new_server, 2, appendonly="no")
    replica = start_replica(new_server, server, program_under_test(), SMALL_AUTO)
    serve_traffic(client, "later", SMALL_KEYS)
    wait_for_replicas(client)
    assert replica.do("REPLICAOF NO ONE") == "OK"
    assert hot_keys_after_flood(replica) >= 0.95


def test_a_shutdown_keeps_the_history_in_the_aof(new_server):
    """Redis never rewrites its AOF at a shutdown, so its users stop the server in order to undo a write."""
    server, client = full_cache(new_server, 2)
    assert client.pipeline("SET k precious", "SET k wrong") == ["OK"] * 2
    assert server.terminate() == 0
    assert any(b"precious" in path.read_bytes() for path in server.data_dir.glob("appendonlydir/*.seg"))


@pytest.mark.parametrize("args, option, is_warm", [
    ({}, "", True), ({}, "NOSAVE", False), ({"warm-restart": "no"}, "", False), ({"appendonly": "no", "save": [3600, 1]}, "", False),
    ({"maxmemory-policy": "allkeys-lru"}, "", False), ({"maxmemory-policy": "noeviction", "db-maxmemory": [1, "1mb", "allkeys-auto"]}, "", True)])
def test_which_restarts_of_a_cache_are_warm(new_server, args, option, is_warm):
    server = new_server(shards=2, tier={}, args=AUTO | {"appendonly": "yes"} | args)
    client = server.client()
    assert client("SET", "k", "v") == "OK"
    client.send("SHUTDOWN", *option.split())
    assert server.wait_for_exit() == 0
    assert (server.data_dir / "dump.rdb.keys").exists() == is_warm
    assert server.start().client()("GET", "k") == b"v"


def test_two_caches_with_an_aof_each_can_share_a_directory(new_server):
    first = new_server(shards=1, args=AUTO | {"appendonly": "yes"})
    second = new_server(shards=1, data_dir=first.data_dir, args=AUTO | {"appendonly": "yes", "appenddirname": "other"})
    assert first.client()("SET", "k", 1) == second.client()("SET", "k", 2) == "OK"
    assert first.terminate() == second.terminate() == 0
    assert [server.start().client()("GET", "k") for server in (first, second)] == [b"1", b"2"]


@pytest.mark.parametrize("policy, command", [("allkeys-lfu", "FREQ"), ("allkeys-lru", "IDLETIME")])
def test_redis_reads_the_state_of_allkeys_auto(new_server, tmp_path, policy, command):
    server, client = warm_cache(new_server, 2)
    client("SAVE")
    shutil.copy(server.data_dir / "dump.rdb", tmp_path)
    redis = new_server(program=REDIS, data_dir=tmp_path, args={"maxmemory-policy": policy, "lfu-decay-time": 0}).client()
    hot, cold = (redis("OBJECT", command, key) for key in ("old0", "old1"))
    assert redis("DBSIZE") == client("DBSIZE") and (hot > cold if command == "FREQ" else hot < cold)


def cached_bytes(path):
    return int(subprocess.run(["fincore", "--bytes", "--noheadings", "--output", "RES", path], capture_output=True, check=True).stdout)


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_saved_and_loaded_files_leave_the_page_cache(new_server, appendonly):
    server = new_server(shards=2, args={"appendonly": appendonly, "rdbcompression": "no"})
    with open(server.data_dir / "probe", "wb", buffering=0) as probe:
        probe.write(VALUE)
        os.fsync(probe.fileno())
        os.posix_fadvise(probe.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    if not shutil.which("fincore") or cached_bytes(probe.name) != 0:
        pytest.skip("needs fincore, and a file system whose pages can be dropped")
    client = server.client()
    write(client, "key", 2000)
    client("SAVE" if appendonly == "no" else "BGREWRITEAOF")
    wait_until(lambda: info(client, "aof_rewrite_in_progress") == "0")
    path, = server.data_dir.rglob("*.rdb")
    assert cached_bytes(path) <= HEAD_BYTES
    assert server.terminate() == 0
    assert server.start().client()("DBSIZE") == 2000
    assert cached_bytes(path) <= HEAD_BYTES
