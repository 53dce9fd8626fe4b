"""Shards without work do none, and a lone write is replicated without them."""

import pytest

from support.counts import at_rest, counting
from support.placement import client_on, one_key_per_shard
from support.replication import replicate_from
from support.resting import wait_for_rest
from support.server import free_port
from support.wait import wait_until

SHARDS = 16
KEYS = one_key_per_shard(SHARDS)
ARGS = {"hz": 100, "repl-diskless-sync-delay": 0, "repl-ping-replica-period": 3600}


def start_pair(new_server, args, replica_args):
    primary = new_server(shards=SHARDS, args=ARGS | args)
    replica = new_server(shards=SHARDS, args=ARGS | replica_args)
    client, reader = primary.client(), replica.client()
    replicate_from(reader, primary.port)
    wait_until(lambda: client("SET", "a", 1) == "OK" and client("WAIT", 1, 0) == 1)
    return primary, replica


@pytest.mark.not_with("flash", reason="waits for shards that never wake, but with a tier each ticks once a second")
def test_idle_shards_sleep_until_something_is_due(new_server):
    args = {"appendonly": "yes", "maxmemory": "1gb", "maxmemory-policy": "allkeys-lru", "timeout": 3600}
    primary, replica = start_pair(new_server, args, args)
    node = new_server(shards=SHARDS, args=ARGS | {"cluster-enabled": "yes", "metrics-port": free_port()})
    plain = new_server(shards=SHARDS, args=ARGS | {"timeout": 3, "notify-keyspace-events": "Ex"})
    silent, subscriber = client_on(plain, 1), plain.client()
    subscriber("SUBSCRIBE", "__keyevent@0__:expired")
    clients = [primary.client() for _ in KEYS]
    assert all(client("SET", key, 1, "EX", 3600) == "OK" for client, key in zip(clients, KEYS))
    without_timeout = client_on(node, 1)
    wait_for_rest(primary, replica, node, plain, awake=[primary])  # one shard reads the replica's acknowledgements
    assert silent.is_closed() and without_timeout("PING") == "PONG"

    # A visit and a global transaction each give a sleeping shard something to expire.
    writer = plain.client()
    assert writer("SET", KEYS[-1], 1, "PX", 20) == "OK"
    assert writer("EVAL", "for i = 1, 2 do redis.call('SET', ARGV[i], 1, 'PX', 20) end", 0, *KEYS[-3:-1]) is None
    assert {subscriber.read()[2].decode() for _ in range(3)} == set(KEYS[-3:])
    assert clients[0].pipeline(("SET", KEYS[-1], 2), ("WAIT", 1, 0)) == ["OK", 1]


@pytest.mark.parametrize("streams, acks", [("yes", 0), ("no", 1)])
def test_a_lone_write_is_replicated_without_the_other_shards(new_server, streams, acks):
    primary = new_server(shards=64, args=ARGS | {"hz": 1, "min-replicas-to-ack": acks})
    replica = new_server(shards=SHARDS, args=ARGS | {"hz": 1, "repl-shard-streams": streams})
    client, reader = primary.client(), replica.client()
    assert reader("REPLICAOF", "127.0.0.1", primary.port) == "OK"
    wait_until(lambda: client("SET", "a", 1) == "OK" and client("WAIT", 1, 0) == 1)

    def messages(counted_client):
        with counting(counted_client) as counted:
            assert client("INCR", next(keys)) > 0 and client("WAIT", 1, 0) == 1
        return counted.messages

    keys = iter(KEYS[::-1])
    assert at_rest(primary, lambda: messages(client)) < 40 and at_rest(replica, lambda: messages(reader)) < SHARDS / 2
    assert reader("MGET", *KEYS) == client("MGET", *KEYS)
