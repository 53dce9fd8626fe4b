"""Idle and stalled shard streams. The results are those of Redis 8.8 when its one connection is idle or stalls."""

import collections
import contextlib
import re

import pytest

from support.replication import info
from support.shard_streams import KEYS, assert_same, follow, node, proxied, syncs  # noqa: F401
from support.stream_proxy import HEARTBEAT, StreamProxy
from support.wait import wait_until


def configure(clients, *words):
    assert all(client("CONFIG", "SET", *words) == "OK" for client in clients)


def count_heartbeats(proxy, streams):
    """Returns a function that tells how many heartbeats the quietest stream has had."""
    counts = collections.Counter()
    for index in range(streams):
        proxy.edits[index] = lambda data, index=index: counts.update([(index, data)]) or data
    return lambda: min(counts[index, HEARTBEAT] for index in range(streams))


def lag(primary):
    return int(re.search(r"lag=(\d+)", info(primary, "slave0"))[1])


def test_idle_streams_have_heartbeats_along_a_chain(proxied, node):
    primary, proxy, replica = proxied
    follow(replica, primary, proxy.port)
    with contextlib.closing(StreamProxy(replica.server.port)) as second:
        chained = follow(node(2), replica, second.port)
        counters = count_heartbeats(proxy, primary.server.shards), count_heartbeats(second, replica.server.shards)
        configure([primary, replica], "repl-ping-replica-period", 1)
        wait_until(lambda: all(count() >= 2 for count in counters))
        assert [primary("INCR", key) for key in KEYS] == [1] * 4
        assert_same(primary, replica, chained)
        assert syncs(primary) == syncs(replica) == (1, 0)


def test_streams_that_wait_for_a_full_sync_have_heartbeats(proxied):
    primary, proxy, replica = proxied
    configure([primary], "repl-ping-replica-period", 1, "repl-diskless-sync-delay", 3600)
    count = count_heartbeats(proxy, primary.server.shards)
    assert primary("SET", "k", "v") == replica("REPLICAOF", "127.0.0.1", proxy.port) == "OK"
    wait_until(count)
    configure([primary], "repl-diskless-sync-delay", 0)
    assert_same(primary, replica)
    assert syncs(primary) == (1, 0)


def test_a_dead_stream_is_noticed_without_a_write(proxied):
    primary, proxy, replica = proxied
    configure([primary, replica], "repl-ping-replica-period", 1)
    follow(replica, primary, proxy.port)
    proxy.edits[1] = lambda data: b""
    configure([replica], "repl-timeout", 2)
    wait_until(lambda: "no data within repl-timeout" in replica.server.log())
    proxy.edits.clear()
    wait_until(lambda: syncs(primary)[1] != 0)
    assert_same(primary, replica)


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_a_replica_with_a_stalled_stream_lags_until_the_stream_moves(proxied):
    """The link goes on with pings and descriptors. A stream that is only slow causes no lag."""
    primary, proxy, replica = proxied
    follow(replica, primary, proxy.port)
    configure([primary], "repl-ping-replica-period", 1, "min-replicas-to-write", 1, "min-replicas-max-lag", 1)
    held = bytearray()
    proxy.edits[1] = lambda data: held.extend(data) or b""
    wait_until(lambda: primary("SET", KEYS[1], "v" * 10000) == "OK")
    wait_until(lambda: "NOREPLICAS" in primary("SET", KEYS[0], 1) and lag(primary) >= 2
               and int(info(replica, "master_last_io_seconds_ago")) >= 2)

    def trickle():
        proxy.sockets[1][0].sendall(held[:2])
        del held[:2]
        return lag(primary) == 0 and info(replica, "master_last_io_seconds_ago") == "0"
    wait_until(trickle)
    assert replica("EXISTS", KEYS[1]) == 0
    proxy.edit_once(1, lambda data: held + data)
    assert_same(primary, replica)
    assert syncs(primary) == (1, 0)
