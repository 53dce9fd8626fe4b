"""Eviction is balanced: the shard that serves the only client keeps as many keys as the others."""

import re

import pytest

from support.wait import wait_until


def assert_even(client):
    keys = [int(count) for count in re.findall(rb"clients=\d+,key_count=(\d+)", client("INFO", "threads"))]
    assert len(keys) == 4
    assert min(keys) > sum(keys) / 4 * 0.6, keys


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_the_shard_of_a_busy_client_keeps_its_share(new_server):
    client = new_server(shards=4, args={"maxmemory": "32mb", "maxmemory-policy": "allkeys-lru"}).client()
    for i in range(4000):
        assert client("SETRANGE", f"key:{i}", 70000, "x") == 70001
    assert_even(client)


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_a_much_lower_limit_is_reached_without_traffic(new_server):
    client = new_server(shards=4, args={"enable-debug-command": "yes", "maxmemory-policy": "allkeys-random"}).client()
    client("DEBUG", "POPULATE", 300000, "key", 100)
    client("CONFIG", "SET", "maxmemory", "10mb")
    wait_until(lambda: client("DBSIZE") <= 100000)
    assert_even(client)
