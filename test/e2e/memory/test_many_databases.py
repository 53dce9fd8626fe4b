"""Each database has a table on each shard, which must be small and must not outlast its keys."""

import pytest

from support.resp import info_dict, used_memory
from support.wait import wait_until


def in_databases(client, databases, commands):
    """Returns the set of all replies."""
    return set(client.pipeline(*[command for db in databases for command in (("SELECT", db), *commands)]))


def test_the_keys_of_500_small_databases_fit_on_64_shards(new_server, tiered):
    """Redis 8.8.0 holds 200 such keys in each of 500 databases in 15 MB. CI fills a tenth of them, with a tenth of the free memory."""
    client = new_server(shards=64, args={"databases": 500, "maxmemory-policy": "allkeys-lru"}, tier={}).client()
    writes, count = [("SET", f"key:{i}", "x" * 50, "EX", 10000) for i in range(200)], tiered(50, 500)
    in_databases(client, [0], writes)
    base = used_memory(client)
    assert client("CONFIG", "SET", "maxmemory", base + ((32 << 20) - base) * count // 500) == "OK"
    for first in range(0, count, 10):
        assert in_databases(client, range(first, first + 10), writes) == {"OK"}
    info = info_dict(client("INFO", "keyspace", "keysizes"))
    assert [info.get(f"db{db}", "").split(",")[0] for db in range(count)] == ["keys=200"] * count
    assert {info[f"db{db}_distrib_strings_sizes"] for db in range(count)} == {"32=200"}


@pytest.mark.parametrize("removal", [("DEL", "key"), ("PEXPIRE", "key", 1)], ids=["deleted", "expired"])
def test_an_emptied_database_gives_its_memory_back(new_server, removal):
    """In Redis 8.8.0, the tables of a database shrink with its keys."""
    client = new_server(shards=2, args={"databases": 1000}).client()
    before = used_memory(client)
    assert in_databases(client, range(1000), [("SET", "key", 1)]) == {"OK"}
    assert in_databases(client, range(1000), [removal]) == {"OK", 1}
    wait_until(lambda: used_memory(client) - before < 200_000)
    assert in_databases(client, range(1000), [("INCR", "key")]) == {"OK", 1}


@pytest.mark.parametrize("shards", [1, 4])
def test_a_cache_accepts_writes_to_more_databases_than_fit(new_server, shards):
    """Redis 8.8.0 evicts the older keys and refuses no write."""
    client = new_server(shards=shards, args={"databases": 4000, "maxmemory-policy": "allkeys-lru"}, tier={}).client()
    assert client("CONFIG", "SET", "maxmemory", used_memory(client) + (1 << 20)) == "OK"
    for first in range(0, 4000, 100):
        assert in_databases(client, range(first, first + 100), [("SET", "key", 1)]) == {"OK"}
    assert len(info_dict(client("INFO", "keyspace"))) > 1000
