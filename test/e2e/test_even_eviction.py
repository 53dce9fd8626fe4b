"""A full cache keeps as many keys on the shard of its only client as on the others."""

import re


def test_the_shard_of_a_busy_client_keeps_its_share(new_server):
    client = new_server(shards=4, args={"maxmemory": "32mb", "maxmemory-policy": "allkeys-lru"}).client()
    for i in range(4000):
        assert client("SETRANGE", f"key:{i}", 70000, "x") == 70001
    keys = [int(count) for count in re.findall(rb"clients=\d+,keys=(\d+)", client("INFO", "threads"))]
    assert len(keys) == 4
    assert min(keys) > sum(keys) / 4 * 0.6, keys
