"""Which values are compressed and when, and that no client can tell."""

import json

import pytest

from support.memory import has_sanitizer
from support.resp import Error
from support.similar_values import (AT_ONCE, FULL, LIMIT, MIB, ON, OVERFULL, TRAINED, has, noise, overfill, records, start_compressed,
                                    stat, wait_for_dictionary, wait_for_stat, wait_until_it_fits, write)
from support.wait import wait_until

POLICIES = ("allkeys-lru", "allkeys-lfu", "allkeys-auto", "noeviction")


def members(record):
    return [(name, str(value)) for name, value in json.loads(record).items()]


# For each type: the command that stores a record, and the one that reads all of it.
TYPES = {
    "string": (lambda key, record: ("SET", key, record), ("GET",)),
    "json": (lambda key, record: ("JSON.SET", key, "$", record), ("JSON.GET",)),
    "hash": (lambda key, record: ("HSET", key, *(word for pair in members(record) for word in pair)), ("HGETALL",)),
    "list": (lambda key, record: ("RPUSH", key, *record.split(b",")), ("LRANGE", 0, -1)),
    "set": (lambda key, record: ("SADD", key, *record.split(b",")), ("SMEMBERS",)),
    "set-table": (lambda key, record: ("SADD", key, record, *record.split(b",")), ("SSCAN", 0, "COUNT", 5)),
    "zset": (lambda key, record: ("ZADD", key, *(word for pair in enumerate(record.split(b",")) for word in pair)),
             ("ZRANGE", 0, -1, "WITHSCORES")),
}


def store(client, kind, values, prefix="k:"):
    replies = client.pipeline(*(TYPES[kind][0](f"{prefix}{i}", value) for i, value in enumerate(values)))
    assert not any(isinstance(reply, Error) for reply in replies)


def set_idle_seconds(client, seconds):
    assert client("CONFIG", "SET", "compression-min-idle-seconds", seconds) == "OK"


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", POLICIES)
def test_a_full_server_compresses_before_it_evicts_or_refuses(new_server, policy):
    client = new_server(shards=3, args=FULL | {"maxmemory-policy": policy}).client()
    overfill(client)
    wait_until_it_fits(client)
    assert has(client, records(OVERFULL))
    assert stat(client, "evicted_keys") == 0
    assert stat(client, "used_memory_peak") < 1.5 * LIMIT


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", POLICIES)
def test_idle_values_are_compressed_while_memory_is_free(new_server, policy):
    """The clock of LFU counts minutes, so the idle time is 0."""
    client = new_server(shards=2, args=AT_ONCE | {"maxmemory": "1gb", "maxmemory-policy": policy}).client()
    write(client, records(100))
    wait_for_stat(client, "compression_values", 100)


@pytest.mark.axes("policy")
@pytest.mark.slow
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-auto", "noeviction"])
def test_values_in_use_do_not_become_idle(new_server, policy):
    client = new_server(shards=2, args=ON | {"maxmemory-policy": policy}).client()
    write(client, records(100))
    client.pipeline(("SET", "read", "r" * 100000), ("SET", "changed", "c" * 100000))
    set_idle_seconds(client, 2)

    def use_and_count():
        client.pipeline(*[("GETRANGE", "read", 0, 0), ("APPEND", "changed", "c")] * 5)
        return stat(client, "compression_values")

    wait_until(lambda: use_and_count() == 100 and stat(client, "compression_plain_bytes") < 150000)
    assert stat(client, "compression_hits") < 10


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-auto"])
def test_hot_and_often_changed_values_stay_plain_under_pressure(new_server, policy):
    client = new_server(shards=2, args=FULL | {"maxmemory-policy": policy}).client()
    values, hot = records(OVERFULL), records(20)
    overfill(client, TRAINED)
    write(client, hot, "hot:")
    write(client, hot, "log:")
    for at in range(0, 16000, 100):
        write(client, values[at:at + 100], f"k:{at}:")
        assert has(client, hot, "hot:")
        client.pipeline(*(("APPEND", f"log:{i}", "x") for i in range(20)))
    assert stat(client, "compression_values") > 8000
    assert stat(client, "compression_expanded") < 160 * 40 / 8


def test_a_second_read_or_a_write_makes_a_value_plain(new_server):
    client = new_server(args=AT_ONCE).client()
    write(client, records(3))
    wait_for_stat(client, "compression_values", 3)
    set_idle_seconds(client, 3600)
    for command, left in (("GET", "k:0"), 3), (("GET", "k:0"), 2), (("APPEND", "k:1", "x"), 1), (("EXPIRE", "k:2", 1000), 1):
        client(*command)
        assert stat(client, "compression_values") == left, command
    assert client("MGET", "k:0", "k:1", "k:2") == [records(3)[0], records(3)[1] + b"x", records(3)[2]]


def test_one_script_expands_a_value_only_twice(new_server):
    client = new_server(shards=3, args=AT_ONCE).client()
    write(client, records(6))
    wait_for_stat(client, "compression_values", 6)
    set_idle_seconds(client, 3600)
    assert client("EVAL", "for i = 0, 599 do redis.call('STRLEN', 'k:' .. i % 6) end", 0) is None
    assert stat(client, "compression_values") == 0 and stat(client, "compression_expanded") < 30
    assert has(client, records(6))


def test_every_type_reads_and_dumps_as_before(new_server):
    client = new_server(shards=2, args=AT_ONCE | {"compression-enabled": "no"}).client()
    for kind in TYPES:
        store(client, kind, records(20), f"{kind}:")
        assert client("PEXPIREAT", f"{kind}:0", 99999999999999) == 1
    reads = [command for kind, (_, (name, *args)) in TYPES.items() for key in (f"{kind}:{i}" for i in range(20))
             for command in ((name, key, *args), ("DUMP", key), ("OBJECT", "ENCODING", key), ("TYPE", key), ("PEXPIRETIME", key))]
    before = client.pipeline(("DEBUG", "DIGEST"), *reads)
    assert client("CONFIG", "SET", "compression-enabled", "yes") == "OK"
    wait_for_stat(client, "compression_values", 20 * len(TYPES))
    assert client.pipeline(("DEBUG", "DIGEST"), *reads) == before


@pytest.mark.axes("kind")
@pytest.mark.parametrize("kind", ["json", "hash", "list", "set", "zset"])
def test_documents_and_collections_get_a_dictionary(new_server, kind):
    client = new_server(shards=2, args=AT_ONCE).client()
    store(client, kind, records(TRAINED))
    wait_for_dictionary(client, TRAINED)


def test_values_that_do_not_qualify_stay_plain(new_server):
    client = new_server(args=AT_ONCE).client()
    client.pipeline(("SET", "short", "x" * 60), ("SET", "long", "x" * 2 * MIB), ("RPUSH", "list", *["x" * 1000] * 100),
                    ("XADD", "stream", "*", "f", "x" * 1000), ("HSETEX", "hash", "EX", 1000, "FIELDS", 1, "f", "x" * 1000),
                    ("SETRANGE", "padded", 2 * MIB, "x"), ("SETBIT", "bitmap", 16 * MIB, 1), ("SET", "qualifies", "x" * 1000))
    wait_until(lambda: stat(client, "compression_values") and stat(client, "compression_candidate_bytes") == 0)
    assert stat(client, "compression_values") == 1


def test_a_string_qualifies_by_its_length_and_not_by_its_spare_room(new_server):
    client = new_server(args=AT_ONCE).client()
    client.pipeline("MULTI", ("SET", "log", "line\n" * 130_000), ("APPEND", "log", "line\n" * 70_000), "EXEC")
    wait_for_stat(client, "compression_values", 1)
    assert client("GET", "log") == b"line\n" * 200_000


def test_a_full_cache_stops_evicting_as_soon_as_compression_is_turned_on(new_server):
    client = new_server(shards=1, args=FULL | {"compression-enabled": "no", "maxmemory-policy": "allkeys-lru", "hz": 1}).client()
    write(client, records(OVERFULL)[:15000])
    assert client("CONFIG", "SET", "compression-enabled", "yes") == "OK"
    for _ in range(20):  # each takes an iteration of the event loop, in which background tasks get a turn
        evicted = stat(client, "evicted_keys")
    write(client, records(OVERFULL)[:300], "new:")
    assert stat(client, "evicted_keys") == evicted > 0


def test_reads_never_evict(new_server):
    client = new_server(shards=2, args=FULL | {"maxmemory-policy": "allkeys-lru"}).client()
    values = records(OVERFULL)[:20000]
    overfill(client, len(values))
    for at in range(0, len(values), 100):
        keys = [f"k:{at + i}" for i in range(100)]
        assert client.pipeline(*[("MGET", *keys)] * 2) == [values[at:at + 100]] * 2
    assert stat(client, "compression_promotions") > 1000
    wait_until_it_fits(client)
    assert (stat(client, "evicted_keys"), client("DBSIZE")) == (0, len(values))


def test_both_directives_apply_to_existing_data(new_server):
    client = new_server(shards=2).client()
    write(client, records(TRAINED))
    used = stat(client, "used_memory")
    assert client("CONFIG", "SET", "compression-min-idle-seconds", 3600, "compression-enabled", "yes") == "OK"
    wait_for_stat(client, "compression_dictionaries", 1)
    assert stat(client, "compression_values") == 0
    set_idle_seconds(client, 0)
    wait_for_dictionary(client, TRAINED)
    assert used - stat(client, "used_memory") == pytest.approx(stat(client, "compression_saved_bytes"), rel=0.2)
    assert has(client, records(TRAINED))


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["allkeys-lru", pytest.param("noeviction", marks=pytest.mark.slow)])
def test_turning_it_off_on_a_full_server_loses_no_key(new_server, policy):
    client = new_server(shards=2, args=FULL | {"maxmemory-policy": policy}).client()
    overfill(client)
    wait_until_it_fits(client)
    # The replies need some room, for which any full cache would evict.
    assert client("CONFIG", "SET", "compression-enabled", "no", "maxmemory", LIMIT + MIB // 2) == "OK"
    assert has(client, records(OVERFULL)) and has(client, records(OVERFULL))
    assert (stat(client, "evicted_keys"), client("DBSIZE")) == (0, OVERFULL)


def test_after_turning_it_off_one_read_makes_a_value_plain(new_server):
    _, client = start_compressed(new_server)
    assert client("CONFIG", "SET", "compression-enabled", "no") == "OK"
    assert has(client, records(TRAINED))
    assert stat(client, "compression_values") == 0
    wait_for_stat(client, "compression_dictionaries", 0)


def test_compressing_is_no_change_of_a_key(new_server):
    server = new_server(shards=2, args=ON | {"notify-keyspace-events": "AKEn"})
    client, watcher, tracker = server.client(), server.client(), server.client(resp=3)
    write(client, records(50))
    keys = [f"k:{i}" for i in range(50)]
    assert watcher("WATCH", *keys) == "OK"
    tracker.pipeline(("CLIENT", "TRACKING", "ON"), ("MGET", *keys))
    tracker.send("PSUBSCRIBE", "__key*")
    tracker.read()
    set_idle_seconds(client, 0)
    wait_for_stat(client, "compression_values", 50)
    assert has(client, records(50)) and has(client, records(50)) and stat(client, "compression_promotions") > 0
    assert watcher.pipeline("MULTI", "PING", "EXEC")[-1] == ["PONG"]
    assert stat(client, "rdb_changes_since_last_save") == 50
    assert (tracker("PING"), tracker.pushes) == ("PONG", [])
    assert client("APPEND", "k:0", "x")
    wait_until(lambda: tracker("PING") and {push[0] for push in tracker.pushes} == {b"invalidate", b"pmessage"})


def test_memory_usage_does_not_tell_whether_a_value_has_compressed(new_server):
    """Otherwise it would show whether a guess resembles the hidden keys, on which the dictionary was trained."""
    client = new_server(args=AT_ONCE).client()
    random_bytes = noise(1)[0]
    for name, text in ("same", b"x" * 1000), ("rand", random_bytes):
        parts = [b"%02d" % i + text[i * 50:i * 50 + 50] for i in range(20)]
        client.pipeline(("SET", f"{name}:string", text), *(("APPEND", f"{name}:grown", part) for part in parts),
                        *(("RPUSH", f"{name}:list", part) for part in parts), ("SADD", f"{name}:set", *parts),
                        *(("HSET", f"{name}:hash", i, part) for i, part in enumerate(parts)))
    wait_for_stat(client, "compression_candidate_bytes", 0)
    assert stat(client, "compression_values") >= 5 and stat(client, "compression_skipped_incompressible") >= 4
    for kind in ("string", "grown", "list", "set", "hash") * 2:
        assert client("MEMORY", "USAGE", f"same:{kind}") == client("MEMORY", "USAGE", f"rand:{kind}") > 1000, kind


@pytest.mark.slow
def test_memory_usage_does_not_tell_whether_the_hidden_values_of_a_kind_compress(new_server):
    sizes = []
    for hidden in [b"{" + b" " * 16 + value for value in noise(TRAINED)], records(TRAINED):
        client = new_server(args=AT_ONCE).client()
        write(client, hidden, "k:hidden")
        wait_until(lambda: stat(client, "compression_trainings"))  # noqa: B023
        client.pipeline("MULTI", *[("APPEND", "k:mine", "{" + "a" * 4999)] * 2, "EXEC")
        wait_for_stat(client, "compression_candidate_bytes", 0)
        sizes.append(client("MEMORY", "USAGE", "k:mine"))
    assert sizes[0] == sizes[1]


def test_small_databases_do_not_keep_a_large_one_from_its_dictionary(new_server):
    """Two dictionaries use up the part of maxmemory that they may take while nothing is saved."""
    client = new_server(args=FULL | {"maxmemory-policy": "allkeys-lru"}).client()
    for db in 0, 1:
        client("SELECT", db)
        write(client, records(TRAINED, db)[:2500])
        wait_for_stat(client, "compression_dictionaries", db + 1)
    client("SELECT", 2)
    wait_until(lambda: write(client, records(12000, 2)) or stat(client, "compression_dictionaries") == 3)


def test_the_saving_reaches_resident_memory(new_server):
    if has_sanitizer():
        pytest.skip("a sanitizer has its own allocator")
    server = new_server(shards=2, args=ON)
    client = server.client()
    empty = stat(client, "allocator_resident")
    for prefix in "abc":
        write(client, records(OVERFULL), f"k:{prefix}")
    plain = stat(client, "allocator_resident") - empty
    set_idle_seconds(client, 0)
    wait_until(lambda: stat(client, "allocator_resident") - empty < 0.45 * plain)


def test_a_database_that_is_swapped_behind_the_first_review_is_not_missed(new_server):
    """The small values of database 1 only keep the review busy."""
    client = new_server(shards=1, args=AT_ONCE | {"compression-enabled": "no"}).client()
    value = b"x" * 1000
    assert set(client.pipeline(("SET", "a", value), "SELECT 1", "DEBUG POPULATE 300000", "SELECT 2", ("SET", "b", value))) == {"OK"}
    assert client("CONFIG", "SET", "compression-enabled", "yes") == "OK"
    wait_until(lambda: stat(client, "compression_values"))
    assert client("SWAPDB", 0, 2) == "OK"
    wait_for_stat(client, "compression_values", 2)
