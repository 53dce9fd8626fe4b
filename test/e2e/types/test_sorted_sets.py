"""Sorted sets: blocking and large values."""

import random

import pytest

from support.resp import info_number
from support.wait import wait_for_info, wait_until

pytestmark = pytest.mark.smoke

def test_a_stored_result_serves_a_blocked_client(server, client):
    client("ZADD", "a", "1", "m")
    with server.client() as blocked_client:
        blocked_client.send("BZPOPMIN", "out", "0")
        wait_for_info(client, "clients", "blocked_clients", 1)
        assert client("ZUNIONSTORE", "out", "1", "a") == 1
        assert blocked_client.read() == [b"out", b"m", b"1"]
    assert client("EXISTS", "out") == 0


def test_zscan_returns_all_stable_members(server, client, seed):
    rng = random.Random(seed)
    for start in range(0, 5000, 500):
        client("ZADD", "z", *(word for n in range(start, start + 500) for word in (str(rng.random()), f"stay:{n}")))
    found = []
    cursor = b"0"
    while True:
        cursor, page = client("ZSCAN", "z", cursor, "COUNT", "50", "MATCH", "stay:*")
        found += page[::2]
        for _ in range(20):
            client(*rng.choice([("ZADD", "z", "1"), ("ZREM", "z")]), f"go:{rng.randrange(2000)}")
        if cursor == b"0":
            break
    assert sorted(found) == sorted(f"stay:{n}".encode() for n in range(5000))


def test_a_large_zset_is_freed_in_the_background(new_server):
    client = new_server(shards=2).client()
    client("ZADD", "z", *(word for n in range(40000) for word in (n * 7919 % 40000, f"member:{n}")))
    full = info_number(client, "used_memory")
    assert client.pipeline("DEL z", "EXISTS z") == [1, 0]
    wait_until(lambda: info_number(client, "lazyfreed_objects") == 1 and info_number(client, "used_memory") < full - (1 << 20))
