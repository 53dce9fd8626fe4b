"""Hash field TTLs: expiry, moves and restarts."""

import time

import pytest

from support.replication import DEBUG
from support.wait import let_time_pass, wait_until

pytestmark = pytest.mark.smoke

ENCODINGS = {"listpack": 512, "table": 0}


@pytest.fixture(params=ENCODINGS)
def hashes(client, request):
    """A client of a server configured for each hash encoding."""
    client("CONFIG", "SET", "hash-max-listpack-entries", ENCODINGS[request.param])
    yield client
    client("CONFIG", "SET", "hash-max-listpack-entries", 512)


def ttl_near(seconds):
    """Equals a TTL that was set to `seconds` earlier in the test."""
    return pytest.approx(seconds - 10, abs=10)


def test_active_expiry_deletes_fields(hashes):
    for key in range(20):
        hashes("HSET", f"h{key}", "a", "1", "b", "2")
        hashes("HPEXPIRE", f"h{key}", "30", "FIELDS", "1", "a")
        hashes("HSETEX", f"gone{key}", "PX", "30", "FIELDS", "2", "a", "1", "b", "2")
    wait_until(lambda: hashes("DBSIZE") == 20)
    wait_until(lambda: all(hashes("HLEN", f"h{key}") == 1 for key in range(20)))


def test_an_expired_field_is_hidden_before_it_is_deleted(hashes):
    hashes("DEBUG", "SET-ACTIVE-EXPIRE", "0")
    try:
        hashes("HSET", "h", "a", "1", "b", "2", "c", "3")
        hashes("HPEXPIRE", "h", "5", "FIELDS", "2", "a", "b")
        let_time_pass(0.02, "the TTLs run out")
        assert hashes("HLEN", "h") == 3
        assert hashes("HKEYS", "h") == [b"c"]
        assert hashes("HMGET", "h", "b", "c") == [None, b"3"]
        assert hashes("HLEN", "h") == 2
        assert hashes("HSCAN", "h", "0", "NOVALUES")[1] == [b"c"]
        assert hashes("HRANDFIELD", "h", "5") == [b"c"]
        assert hashes("HLEN", "h") == 1
    finally:
        hashes("DEBUG", "SET-ACTIVE-EXPIRE", "1")


def test_field_ttls_move_with_the_key(hashes):
    hashes("HSETEX", "h", "EX", "100", "FIELDS", "1", "a", "1")
    hashes("HSET", "h", "b", "2")
    assert hashes("COPY", "h", "copy") == 1
    assert hashes("RENAME", "h", "moved") == "OK"
    assert hashes("HTTL", "copy", "FIELDS", "2", "a", "b") == [ttl_near(100), -1]
    assert hashes("HTTL", "moved", "FIELDS", "2", "a", "b") == [ttl_near(100), -1]
    hashes("HPEXPIRE", "copy", "20", "FIELDS", "1", "a")
    hashes("HPEXPIRE", "moved", "20", "FIELDS", "1", "a")
    hashes("RENAME", "moved", "again")
    wait_until(lambda: hashes("HLEN", "copy") == 1 and hashes("HLEN", "again") == 1)


def test_info_counts_hashes_with_field_ttls(hashes):
    hashes("HSETEX", "h", "EX", "100", "FIELDS", "1", "a", "1")
    hashes("HSET", "g", "a", "1")
    text = hashes("INFO", "keyspace").decode()
    assert "keys=2,expires=0,avg_ttl=0,subexpiry=1" in text
    hashes("HPERSIST", "h", "FIELDS", "1", "a")
    assert "subexpiry=0" in hashes("INFO", "keyspace").decode()


def fields_with_expiry(client, key):
    """Returns the contents of a hash with each field's expiry time."""
    fields = sorted(client("HKEYS", key))
    if not fields:
        return {}
    values = client("HMGET", key, *fields)
    times = client("HPEXPIRETIME", key, "FIELDS", str(len(fields)), *fields)
    return {field: (value, at) for field, value, at in zip(fields, values, times)}


@pytest.mark.parametrize("shards", [1, 3])
@pytest.mark.parametrize("entries", ENCODINGS.values(), ids=ENCODINGS.keys())
def test_field_ttls_survive_a_restart(new_server, shards, entries):
    server = new_server(shards=shards, args={"appendonly": "yes", "appendfsync": "always",
                                             "hash-max-listpack-entries": str(entries)})
    client = server.client()
    at = int(time.time() * 1000) + 500000
    for i in range(30):
        key = f"h{i}"
        client("HSET", key, "a", "1", "b", "2", "c", "3", "d", "4", "e", "5")
        client("HPEXPIREAT", key, str(at + i), "FIELDS", "2", "a", "b")
        client("HSETEX", key, "EX", "1000", "FIELDS", "2", "c", "30", "f", "6")
        client("HPERSIST", key, "FIELDS", "1", "b")
        client("HPEXPIRE", key, "20", "FIELDS", "1", "d")
        client("HINCRBYFLOAT", key, "c", "0.5")
        client("HGETEX", key, "PXAT", str(at), "FIELDS", "1", "e")
        client("HSETEX", f"gone{i}", "PX", "20", "FIELDS", "1", "a", "1")
    wait_until(lambda: client("DBSIZE") == 30)
    wait_until(lambda: all(client("HLEN", f"h{i}") == 5 for i in range(30)))
    client("HSETEX", "later", "PX", "300", "FIELDS", "1", "a", "1")
    client("RENAME", "h0", "renamed")
    client("COPY", "h1", "copied")
    keys = ["renamed", "copied"] + [f"h{i}" for i in range(1, 30)]
    before = {key: fields_with_expiry(client, key) for key in keys}
    assert before["h1"][b"a"] == (b"1", at + 1) and before["h1"][b"c"][0] == b"30.5"
    server.kill()
    server.start()
    client = server.client()
    assert {key: fields_with_expiry(client, key) for key in keys} == before
    wait_until(lambda: client("EXISTS", "later") == 0)
    assert client("DBSIZE") == len(keys)


def test_cross_shard_reads_skip_expired_fields(new_server):
    server = new_server(shards=4, args=DEBUG)
    client = server.client()
    client("DEBUG", "SET-ACTIVE-EXPIRE", "0")
    for i in range(8):
        client("HSET", f"h{i}", "a", "1", "b", "2")
        client("HPEXPIRE", f"h{i}", "1", "FIELDS", "1", "a")
    let_time_pass(0.02, "the TTLs run out")
    for i in range(8):
        client("COPY", f"h{i}", f"copy{i}")
        client("RENAME", f"h{i}", f"renamed{i}")
        assert client("HGETALL", f"copy{i}") == client("HGETALL", f"renamed{i}")
        assert client("HKEYS", f"copy{i}") == [b"b"]
    client("DEBUG", "SET-ACTIVE-EXPIRE", "1")
    wait_until(lambda: all(client("HLEN", f"{name}{i}") == 1 for name in ("copy", "renamed") for i in range(8)))


def test_many_fields_expire_at_once(hashes):
    """Active expiry needs several steps for these; expire_test.c checks the budget of a step."""
    count = 20000
    for start in range(0, count, 1000):
        hashes("HSETEX", "big", "PX", "400", "FIELDS", "1000",
               *(word for i in range(start, start + 1000) for word in (f"field:{i}", "value")))
    wait_until(lambda: hashes("EXISTS", "big") == 0)


FAR_MS = 4 * 10**12


def test_loading_keeps_the_order_of_fields_that_expire_together(client):
    """As in Redis 8.8, so a replica or a restored key lists them like the original."""
    client("HSET", "h", *(text for name in "abcdefg" for text in (name, 1)))
    client("HPEXPIREAT", "h", FAR_MS, "FIELDS", 3, "a", "b", "c")
    client("HPEXPIREAT", "h", FAR_MS + 1, "FIELDS", 2, "f", "e")
    dump = client("DUMP", "h")
    client("RESTORE", "copy", 0, dump)
    assert b"".join(client("HKEYS", "copy")) == b"".join(client("HKEYS", "h")) == b"cbaefdg"
    assert client("DUMP", "copy") == dump


def test_hsetex_moves_a_field_whose_expiry_stays_the_same(client):
    """As in Redis 8.8, and as HPEXPIREAT does."""
    client("HSETEX", "h", "PXAT", FAR_MS, "FIELDS", 3, "a", 1, "b", 1, "c", 1)
    client("HSETEX", "h", "PXAT", FAR_MS, "FIELDS", 1, "a", 2)
    assert client("HKEYS", "h") == [b"a", b"c", b"b"]
