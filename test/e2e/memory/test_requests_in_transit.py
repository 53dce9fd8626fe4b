"""Requests that wait for a slow shard neither evict keys, nor make writes fail, nor take memory for each shard without a bound."""

import pytest

from support import stall
from support.memory import growth_below
from support.resp import encode, info_dict
from support.wait import wait_until

SHARDS = 64
MB = 1 << 20
KEYS = 2000


def start_nearly_full(new_server, policy, client_count):
    """Returns a server with 2 MB of room, and its clients."""
    server = new_server(shards=SHARDS, args=stall.ARGS | {"maxmemory-policy": policy, "latency-tracking": "no", "slowlog-log-slower-than": -1, "hz": 1})
    admin, clients = server.client(), [server.client() for _ in range(client_count)]
    admin.pipeline(*[("SET", f"key{i}", "x" * 1000) for i in range(KEYS)])
    wait_until(lambda: int(info_dict(admin("INFO", "clients"))["connected_clients"]) > client_count)
    assert admin("CONFIG", "SET", "maxmemory", int(info_dict(admin("INFO", "memory"))["used_memory"]) + 2 * MB) == "OK"
    return server, admin, clients


@pytest.mark.axes("policy", "command", "client_count")
@pytest.mark.parametrize("policy, command, client_count", [("allkeys-lru", "INFO", 200), ("noeviction", "INFO", 100), ("allkeys-lru", "INFO all", 50)])
def test_many_clients_send_info_at_once(new_server, policy, command, client_count):
    """ioredis 5.11.1 sends INFO on each new connection. Redis 8.8.0 keeps all keys and accepts all writes with 2,000 such clients."""
    server, admin, clients = start_nearly_full(new_server, policy, client_count)
    with growth_below(server, 32 * MB):
        with stall.stalled(server, SHARDS - 1):
            for client in clients:
                client.send_raw(encode(*command.split()) + encode("SET", "a", 1))
            stall.wait_until_idle(server)
        assert all(b"redis_version" in client.reply() for client in clients)
        assert [client.reply() for client in clients] == ["OK"] * client_count
        assert admin("DBSIZE") == KEYS + 1


def test_many_clients_search_at_once(new_server):
    """A query takes memory on every shard, so only some run at a time. As in Redis 8.8.0, one that waits does not see its client's next write."""
    server = new_server(shards=SHARDS, args=stall.ARGS | {"search-timeout": 0})
    clients = [server.client() for _ in range(4 * SHARDS)]
    assert clients[0].do("FT.CREATE index SCHEMA text TEXT") == "OK"
    assert [client("PING") for client in clients] == ["PONG"] * len(clients)
    with growth_below(server, 300 * MB), stall.stalled(server, SHARDS - 1):
        for i, client in enumerate(clients):
            client.send_raw(encode("FT.SEARCH", "index", f"word{i}") + encode("HSET", i, "text", f"word{i}"))
        stall.wait_until_idle(server)
    assert [(client.reply(), client.reply()) for client in clients] == [([0], 1)] * len(clients)
