"""Lazy and active key expiry, and their statistics."""

import time

import pytest

from support.resp import info_dict
from support.wait import let_time_pass, wait_until

pytestmark = pytest.mark.smoke


def test_key_expires_at_its_deadline(client):
    assert client.pipeline("MULTI", "SET k v PX 30", "GET k", "EXEC")[-1] == ["OK", b"v"]
    let_time_pass(0.04, "the TTL runs out")
    assert client("GET", "k") is None
    assert client("EXISTS", "k") == 0
    assert client("TTL", "k") == -2
    assert client("TYPE", "k") == "none"
    assert client("KEYS", "*") == []


def test_active_expiry_deletes_keys(client):
    for i in range(300):
        client("SET", f"k{i}", "v", "PX", 1 + i % 50)
    client("SET", "stays", "v")
    assert wait_until(lambda: client("DBSIZE") == 1)
    info = info_dict(client("INFO", "stats"))
    assert int(info["expired_keys"]) >= 300


def test_overwriting_clears_the_ttl(client):
    client("SET", "k", "v", "PX", 20)
    client("SET", "k", "w")
    let_time_pass(0.03, "the former TTL runs out")
    assert client("GET", "k") == b"w"


def test_persist_prevents_expiry(client):
    assert client.pipeline("MULTI", "SET k v PX 40", "PERSIST k", "EXEC")[-1] == ["OK", 1]
    let_time_pass(0.05, "the former TTL runs out")
    assert client("GET", "k") == b"v"


def test_many_keys_with_the_same_deadline(client):
    count = 20000
    at = int(time.time() * 1000) + 300
    for begin in range(0, count, 500):
        client.pipeline(*[("SET", f"key:{i}", "v", "PXAT", at) for i in range(begin, begin + 500)])
    wait_until(lambda: client("DBSIZE") == 0)


def test_reading_an_expired_key_deletes_it(server):
    client = server.client()
    client("DEBUG", "SET-ACTIVE-EXPIRE", "0")
    try:
        for i in range(8):
            client("SET", f"k{i}", "v", "PX", 5)
        let_time_pass(0.02, "the TTLs run out")
        assert client("DBSIZE") == 8
        assert client("GET", "k0") is None
        assert client("TTL", "k1") == -2
        assert client("OBJECT", "ENCODING", "k2") is None
        assert client("MGET", "k3", "k4") == [None, None]
        assert client("DBSIZE") == 3
        cursor = b"0"
        while True:
            cursor, keys = client("SCAN", cursor)
            assert keys == []
            if cursor == b"0":
                break
        assert client("DBSIZE") == 0
    finally:
        client("DEBUG", "SET-ACTIVE-EXPIRE", "1")


def test_randomkey_finds_the_only_live_key_among_expired_ones(new_server):
    """Redis 8.8.0 never replies with null here."""
    client = new_server(args={"enable-debug-command": "yes"}, shards=2).client()
    client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", "SET live v")
    for first in range(0, 60000, 1000):
        client.pipeline(*[("SET", f"k{i}", "v", "PX", 1) for i in range(first, first + 1000)])
    wait_until(lambda: client("KEYS", "*") == [b"live"])
    assert [client("RANDOMKEY") for _ in range(5)] == [b"live"] * 5
    assert client.pipeline("MULTI", "RANDOMKEY", "DEL live", "EXEC", "RANDOMKEY")[-2:] == [[b"live", 1], None]
