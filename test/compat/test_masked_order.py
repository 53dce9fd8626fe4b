"""The differential tests sort unordered replies, and ignore IDs and cursors. These check what applications still expect of them.

Redis 8.8.0 passes them all."""

import random

import pytest


def scan(client, *command):
    """Yields the cursor and the items of each call."""
    cursor = None
    while cursor != b"0":
        cursor, items = client(*command, cursor or 0, "COUNT", 20)
        yield int(cursor), items


@pytest.mark.parametrize("size", [20, 700])
@pytest.mark.parametrize("write", ["HSET h {0} {0}", "HSETEX h EX 9000 FIELDS 1 {0} {0}"], ids=["plain", "ttls"])
def test_hkeys_and_hvals_have_the_order_of_hgetall(server, write, size):
    client = server.client()
    client.pipeline(*map(write.format, range(size)))
    fields, values, both = client.pipeline("HKEYS h", "HVALS h", "HGETALL h")
    assert fields == values == both[::2]


def test_small_hashes_keep_the_order_of_insertion(server, seed):
    """Also when many hashes have the same fields in different orders, and after a copy or a change."""
    client, rng = server.client(), random.Random(seed)
    for key in range(60):
        fields = rng.sample([b"id", b"name", b"age"], 3)
        client.pipeline(("HSET", key, *(part for field in fields for part in (field, 1))), ("HSET", key, fields[0], "longer"),
                        ("COPY", key, "copy", "REPLACE"))
        client("RESTORE", "restored", 0, client("DUMP", key), "REPLACE")
        assert [client("HKEYS", name) for name in (key, "copy", "restored")] == [fields] * 3


def test_small_sets_of_integers_are_sorted(server, seed):
    client, numbers = server.client(), random.Random(seed).sample(range(-10**6, 10**6), 100)
    client.pipeline(("SADD", "a", *numbers), ("SADD", "b", *numbers))
    for reply in client.pipeline("SMEMBERS a", "SINTER a b", "SUNION a b", "SDIFF a c"):
        assert list(map(int, reply)) == sorted(numbers)


@pytest.mark.parametrize("add, remove, command", [("SET {} 1", "DEL {}", "SCAN"), ("SADD k {}", "SREM k {}", "SSCAN k"),
                                                  ("HSET k {} 1", "HDEL k {}", "HSCAN k"), ("ZADD k 1 {}", "ZREM k {}", "ZSCAN k")])
def test_a_scan_finds_all_that_stays_while_the_table_grows_and_shrinks(client, add, remove, command):
    """Its cursors also fit into a double, which JavaScript and Lua convert them to."""
    stable, found = [f"stable{i}" for i in range(600)], set()
    client.pipeline(*map(add.format, stable))
    for call, (cursor, items) in enumerate(scan(client, *command.split())):
        assert cursor < 2**53
        found.update(item.decode() for item in items)
        if change := {3: add, 10: remove}.get(call):
            client.pipeline(*(change.format(f"other{i}") for i in range(3000)))
    assert found >= set(stable)


def test_later_connections_have_higher_ids(server):
    ids = [server.client()("CLIENT", "ID") for _ in range(30)]
    assert ids == sorted(set(ids))


def test_the_slow_log_lists_the_newest_entry_first(client):
    """Collectors remember the highest ID, and fetch what is above it."""
    client.pipeline("CONFIG SET slowlog-log-slower-than 0", "SLOWLOG RESET")
    for key in range(40):
        client("GET", key)
    entries = client("SLOWLOG", "GET", 40)
    assert [int(entry[3][1]) for entry in entries] == list(range(39, -1, -1))
    assert [entries[0][0] - entry[0] for entry in entries] == list(range(40))
