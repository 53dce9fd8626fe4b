"""Whatever a server holds, one with the same settings can load. A warm restart keeps the values compressed."""

import pytest

from support import slot_migration
from support.cluster import create_cluster
from support.databases import dbstats
from support.replication import replicate_from, wait_for_replicas
from support.resp import encode, info_dict
from support.similar_values import (AT_ONCE, FULL, LIMIT, MIB, ON, OVERFULL, TRAINED, has, noise, overfill, records,
                                    start_compressed, stat, wait_for_dictionary, wait_for_stat, wait_until_it_fits, write)
from support.wait import wait_for_info, wait_until

CACHE = FULL | {"maxmemory-policy": "allkeys-lru"}
WARM = {"warm-restart": "yes"}


def assert_complete_and_bounded(client, prefix="k:", peak=1.6 * LIMIT):
    wait_until_it_fits(client)
    assert (client("DBSIZE"), stat(client, "evicted_keys")) == (OVERFULL, 0)
    assert stat(client, "used_memory_peak") < peak
    assert has(client, records(OVERFULL), prefix)


def restart(server, **changes):
    assert server.terminate() == 0
    client = server.start(**changes).client()
    wait_for_info(client, "persistence", "loading", 0)
    return client


@pytest.mark.own_shards("its maxmemory has no room for each of many shards to expand a value of its own")
@pytest.mark.axes("source")
@pytest.mark.parametrize("source", ["rdb", "aof", pytest.param("rewritten-aof", marks=pytest.mark.slow)])
def test_a_file_of_more_than_maxmemory_is_loaded(new_server, source):
    server = new_server(shards=2, args=CACHE | {"appendonly": "no" if source == "rdb" else "yes", "auto-aof-rewrite-percentage": 0})
    client = server.client()
    overfill(client)
    if source == "rdb":
        assert client("SAVE") == "OK"
    elif source == "rewritten-aof":
        client("BGREWRITEAOF")
        wait_until(lambda: stat(client, "aof_rewrites") and not stat(client, "aof_rewrite_in_progress"))
    assert_complete_and_bounded(restart(server, shards=3))


def test_a_load_compresses_the_values_of_a_kind_that_is_mostly_hopeless(new_server):
    server = new_server(shards=2, args=CACHE)
    client, value = server.client(), b"\xff\x01\x02\x03" * 250000
    for i in range(40):
        assert client("SET", f"k:{i}-", value) == "OK"
    assert client("CONFIG", "SET", "compression-min-idle-seconds", 0) == "OK"
    wait_for_stat(client, "compression_values", 40)
    write(client, noise(8000))
    assert client.pipeline("DBSIZE", "SAVE") == [8040, "OK"]
    client = restart(server)
    wait_until_it_fits(client)
    assert (client("DBSIZE"), stat(client, "evicted_keys")) == (8040, 0)


def test_kinds_that_a_load_brings_during_the_training_of_others_get_their_dictionaries(new_server):
    """Only four kinds are sampled at a time, and no value is written after the load.

    Trainings run one after the other, so there is just one kind more. A single review fills its sample."""
    server, kinds, count = new_server(shards=2), 5, 1900
    client = server.client()
    for db in range(kinds):
        client("SELECT", db)
        write(client, records(count))
    assert client("SAVE") == "OK"
    client = restart(server, args=AT_ONCE)
    wait_for_stat(client, "compression_dictionaries", kinds)
    wait_for_dictionary(client, kinds * count)


def test_small_kinds_do_not_keep_a_later_one_of_a_load_from_its_dictionary(new_server):
    """The small kinds take all samples and fill none. The large one fits only with a dictionary."""
    server, kinds, small, large = new_server(shards=1), 8, 500, 2 * OVERFULL
    client = server.client()
    for db, count in enumerate([small] * kinds + [large]):
        client("SELECT", db)
        write(client, records(count))
    assert client("SAVE") == "OK"
    client = restart(server, args=CACHE | {"maxmemory": 3 * LIMIT})
    wait_until(lambda: stat(client, "used_memory") <= 3 * LIMIT)
    assert stat(client, "evicted_keys") == 0


@pytest.mark.axes("maxmemory", "db_count", "count")
@pytest.mark.parametrize(("shards", "maxmemory", "db_count", "count"), [(2, 0, 7, 10000), (16, 0, 7, 10000), (2, "90mb", 12, 7000)])
def test_limited_databases_get_their_dictionaries_before_they_evict(new_server, shards, maxmemory, db_count, count):
    """There are more databases than samples, and each fits only with a dictionary. Redis 8.8 has neither feature.

    The plain values fit maxmemory, so nothing is saved yet, and its share for dictionaries is too small for all."""
    server, dbs = new_server(shards=shards), range(db_count)
    client = server.client()
    for db in dbs:
        client("SELECT", db)
        write(client, records(count))
    assert client("SAVE") == "OK"
    limits = {"maxmemory": maxmemory, "db-maxmemory": " ".join(f"{db} 3mb allkeys-lru" for db in dbs)}
    client = restart(server, args=ON | limits)
    wait_until(lambda: all(db["used_memory"] <= 3 * MIB for db in dbstats(client).values()))
    assert [db["keys"] for db in dbstats(client).values()] == [count] * len(dbs)


@pytest.mark.axes("limit")
@pytest.mark.parametrize("limit", ["db-maxmemory", "maxmemory"])
def test_a_start_renews_what_its_load_has_compressed_without_a_dictionary(new_server, limit):
    """The load exceeds maxmemory, and has more kinds than samples. Redis 8.8 has neither feature."""
    server, dbs, prefixes, count = new_server(shards=2), range(8), ("user:", "sess:", "page:"), 4000
    client = server.client()
    for db in dbs:
        client("SELECT", db)
        for family, prefix in enumerate(prefixes):
            write(client, records(count, family), prefix)
    assert client("SAVE") == "OK"
    limits = {"maxmemory": "56mb", "db-maxmemory": " ".join(f"{db} 4mb allkeys-lru" for db in dbs)}
    client = restart(server, args=ON | (limits if limit == "db-maxmemory" else CACHE | {"maxmemory": "36mb"}))
    wait_until_it_fits(client)
    wait_until(lambda: all(db["used_memory"] <= db["maxmemory"] for db in dbstats(client).values() if db["maxmemory"]))
    assert [db["keys"] for db in dbstats(client).values()] == [count * len(prefixes)] * len(dbs)
    assert has(client, records(count), prefixes[0])


def test_a_server_without_compression_loads_the_snapshot(new_server):
    server, client = start_compressed(new_server)
    assert client("SAVE") == "OK"
    client = restart(server, args={"compression-enabled": "no"})
    assert stat(client, "compression_values") == 0 and has(client, records(TRAINED))


@pytest.mark.axes("way")
@pytest.mark.parametrize("way", ["stream", "swapdb", *(pytest.param(way, marks=pytest.mark.slow) for way in ("disabled", "on-empty-db"))])
def test_a_replica_holds_what_its_primary_does(new_server, way):
    """`way` is the stream of commands, or repl-diskless-load for a full sync."""
    primary = new_server(shards=2, args=CACHE)
    client = primary.client()
    replica = new_server(shards=3, args=CACHE | ({} if way == "stream" else {"repl-diskless-load": way})).client()
    if way != "stream":
        overfill(client)
    replicate_from(replica, primary.port)
    if way == "stream":
        overfill(client)
    wait_for_replicas(client)
    wait_for_stat(replica, "master_repl_offset", stat(client, "master_repl_offset"))
    assert_complete_and_bounded(replica, peak=2 * LIMIT)


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["allkeys-lru", pytest.param("noeviction", marks=pytest.mark.slow)])
def test_a_slot_of_more_than_maxmemory_is_imported(new_server, policy):
    """An import consists of writes, which do not wait for a training. On a busy machine, they would fill so small a limit
    first. So the destination has had values of the same kind, whose keys have the same first three words."""
    source, dest = create_cluster(new_server, 2, args=FULL | {"maxmemory-policy": policy})
    own, imported = "shop:user:record:{a}", "shop:user:record:{b}"
    overfill(dest, TRAINED, own)
    assert dest("DEL", *(f"{own}{i}" for i in range(TRAINED))) == TRAINED
    overfill(source, prefix=imported)
    task = slot_migration.start(dest)
    wait_until(lambda: (status := slot_migration.status(dest))["state"] == "completed" or status["last_error"])
    assert [slot_migration.status(dest)[field] for field in ("id", "last_error")] == [task, ""]
    assert_complete_and_bounded(dest, imported, peak=2 * LIMIT)


def test_a_warm_restart_keeps_values_compressed(new_server):
    server, client = start_compressed(new_server, WARM)
    stored = stat(client, "compression_stored_bytes")
    for shards, enabled in (2, "yes"), (5, "yes"), (1, "no"):
        client = restart(server, shards=shards, args={"compression-enabled": enabled, "compression-min-idle-seconds": 3600})
        assert [stat(client, f"compression_{field}") for field in ("values", "dictionaries", "compressed")] == [TRAINED, 1, 0]
        assert stat(client, "compression_stored_bytes") <= stored
    assert has(client, records(TRAINED))


def test_every_shard_can_use_the_values_of_a_warm_restart_without_compression(new_server):
    """Only one shard has compressed values, and they have no dictionary."""
    server = new_server(shards=4, args=AT_ONCE | WARM)
    client, keys, value = server.client(), [f"{{a}}{i}" for i in range(80)], b"x" * MIB
    for key in keys:
        assert client("SET", key, value) == "OK"
    wait_for_stat(client, "compression_values", len(keys))
    restart(server, args={"compression-enabled": "no", "maxmemory": "4mb"})
    for client in [server.client() for _ in range(4)]:
        for key in keys:
            assert client.pipeline("MULTI", "DBSIZE", ("STRLEN", key), "EXEC")[-1] == [len(keys), MIB]


def test_the_keys_file_has_no_dictionary_of_a_flushed_database(new_server):
    server, client = start_compressed(new_server, WARM)
    client.send_raw(encode("FLUSHALL") + encode("SHUTDOWN"))
    assert client.read() == "OK" and client.is_closed()
    assert server.terminate() == 0
    assert b"basalt-dictionary" not in (server.data_dir / "dump.rdb.keys").read_bytes()


@pytest.mark.axes("enabled")
@pytest.mark.parametrize("enabled", ["yes", "no"])
def test_a_warm_restart_keeps_the_dictionaries_of_flash_records(new_server, flash_dir, enabled):
    """A record alone would shrink to less than flash-min-value-size."""
    values = [record + tail[:100] for record, tail in zip(records(TRAINED), noise(TRAINED), strict=True)]
    server = new_server(shards=2, args=AT_ONCE | flash_dir() | {"flash-size": "64mb"})
    write(client := server.client(), values)
    wait_for_dictionary(client, TRAINED)
    fields = info_dict(client("INFO"))  # the values may still be shrinking, to about 700 kB
    assert client("CONFIG", "SET", "maxmemory", int(fields["used_memory"]) - int(fields["compression_stored_bytes"]) + 350000) == "OK"
    wait_until(lambda: stat(client, "flash_keys") > 500)
    client = restart(server, shards=3, args={"compression-enabled": enabled})
    assert stat(client, "flash_keys") > 500 and stat(client, "compression_values") > 500
    assert stat(client, "compression_dictionaries") == 1
    assert has(client, values)


def test_a_damaged_dictionary_is_an_error_and_never_a_wrong_value(new_server):
    server, _ = start_compressed(new_server, WARM)
    assert server.terminate() == 0
    with open(server.data_dir / "dump.rdb.keys", "r+b") as file:  # in place, because a new file would be refused as a whole
        content = file.read()
        file.seek(at := content.index(b"basalt-dictionary") + 5000)
        file.write(bytes([content[at] ^ 1]))
    client = server.start().client()
    wait_for_info(client, "persistence", "loading", 0)
    assert "a dictionary of its compressed values is damaged" in server.log_since_start()
    assert client("DBSIZE") == 0


def test_the_keys_file_keeps_the_dictionary_of_a_value_that_has_left_a_flushed_database(new_server):
    server, client = start_compressed(new_server, WARM)
    client.send_raw(encode("MOVE", "k:7", 1) + encode("FLUSHDB") + encode("SHUTDOWN"))
    assert [client.read(), client.read()] == [1, "OK"] and client.is_closed()
    assert restart(server).pipeline("SELECT 1", "GET k:7") == ["OK", records(TRAINED)[7]]


def test_a_redis_aof_of_more_than_maxmemory_is_imported(new_server):
    """The import writes a new base, for which it expands the values again."""
    server = new_server(shards=2, args=CACHE | {"appendonly": "yes"}, start=False)
    (server.data_dir / "appendonly.aof").write_bytes(b"".join(encode("SET", f"k:{i}", value) for i, value in enumerate(records(OVERFULL))))
    assert stat(server.start().client(), "compression_values") > 0
    assert has(restart(server, args={"maxmemory": 0, "compression-enabled": "no"}), records(OVERFULL))
