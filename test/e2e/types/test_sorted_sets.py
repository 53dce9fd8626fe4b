"""Sorted sets and geo: blocking, large values and restarts."""

import random

import pytest

from support.replication import DEBUG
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


def test_restarts_keep_sorted_sets(new_server, seed):
    rng = random.Random(seed)
    server = new_server(shards=3, args={**DEBUG, "appendonly": "yes"})
    with server.client() as client:
        for n in range(3000):
            key = f"z{n % 7}"
            client("ZADD", key, f"{rng.uniform(-100, 100):.3f}", f"m{rng.randrange(400)}")
            if n % 10 == 0:
                client("ZINCRBY", key, "0.1", f"m{rng.randrange(400)}")
                client("ZPOPMIN", key)
                client("ZREMRANGEBYRANK", key, "-1", "-1")
                client("ZMPOP", "2", "none", key, "MAX", "COUNT", "2")
            if n % 100 == 0:
                client("ZUNIONSTORE", f"out{n % 3}", "3", "z1", "z2", "z3", "WEIGHTS", "1", "0.3", "7")
                client("ZRANGESTORE", "part", key, "5", "20")
                client("GEOADD", "places", f"{rng.uniform(-180, 180)}", f"{rng.uniform(-85, 85)}", f"p{n}")
        client("GEOSEARCHSTORE", "near", "places", "FROMLONLAT", "0", "0", "BYRADIUS", "8000", "km", "STOREDIST")
        before = client("DEBUG", "DIGEST")
        size = client("DBSIZE")
    server.terminate()
    server.start(shards=2)
    with server.client() as client:
        assert client("DBSIZE") == size
        assert client("DEBUG", "DIGEST") == before


def test_a_large_zset_is_freed_in_the_background(new_server):
    client = new_server(shards=2).client()
    client("ZADD", "z", *(word for n in range(40000) for word in (n * 7919 % 40000, f"member:{n}")))
    full = info_number(client, "used_memory")
    assert client.pipeline("DEL z", "EXISTS z") == [1, 0]
    wait_until(lambda: info_number(client, "lazyfreed_objects") == 1 and info_number(client, "used_memory") < full - (1 << 20))
