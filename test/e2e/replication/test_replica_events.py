"""A replica's keyspace events come in the order of its primary's writes."""

import socket

import pytest
from support import stall
from support.placement import client_on, keys_of
from support.replica import fake, follow_fake  # noqa: F401
from support.resp import Error
from support.shard_streams import follow, node  # noqa: F401

SHARDS = 3
EVENTS = {"notify-keyspace-events": "E$"}


@pytest.mark.parametrize("streams", ["yes", "no"])
@pytest.mark.parametrize("shards", [1, SHARDS])
def test_events_of_different_keys_keep_their_order(node, streams, shards):  # noqa: F811
    primary = node(SHARDS, repl_shard_streams=streams)
    replica = node(shards, repl_shard_streams=streams, **EVENTS)
    follow(replica, primary, streams=SHARDS if streams == "yes" else 0)
    subscriber = client_on(replica.server, 0)
    subscriber("SUBSCRIBE", "__keyevent@0__:set")
    keys = [keys_of(shard, SHARDS, 10)[n] for n in range(10) for shard in reversed(range(SHARDS))]
    writes = [("SET", key, 1) for key in keys]
    for pipeline in writes, ["MULTI", *writes, "EXEC"]:
        primary.pipeline(*pipeline)
        assert [subscriber.read()[2].decode() for _ in keys] == keys


def test_an_event_waits_for_an_earlier_write_on_a_stalled_shard(node):  # noqa: F811
    primary = node(shards=1)
    replica = follow(node(SHARDS, **stall.ARGS, **EVENTS), primary)
    subscriber, observers = client_on(replica.server, 0), [client_on(replica.server, shard) for shard in (0, 1)]
    subscriber("PSUBSCRIBE", "__key*")
    keys = [keys_of(shard, SHARDS)[0] for shard in (2, 1, 0)]
    with stall.stalled(replica.server, 2):
        primary("SET", keys[-1], 0)
        assert subscriber.read()[3].decode() == keys[-1]  # the stall alone holds nothing back
        primary.pipeline(*(("SET", key, 1) for key in keys))
        stall.wait_until_idle(replica.server)
        stall.settle(*observers)
        assert subscriber.is_silent(0.05)
    assert [subscriber.read()[3].decode() for _ in keys] == keys


def test_events_keep_their_order_if_the_link_closes_before_a_write_has_run(node, fake):  # noqa: F811
    """The link closes only once all writes are routed, so they must fit into one turn."""
    replica = follow_fake(node(SHARDS, client_turn_us=1000000, **stall.ARGS, **EVENTS), fake)
    observer, subscriber = client_on(replica.server, 0), client_on(replica.server, 0)
    subscriber("PSUBSCRIBE", "__key*")
    keys = [keys_of(shard, SHARDS)[0] for shard in (2, 1, 0)]
    with stall.stalled(replica.server, 2):
        fake.send(*(("SET", key, 1) for key in keys))
        stall.wait_until_idle(replica.server)
        fake.sock.shutdown(socket.SHUT_WR)
        while fake.read() is not None:
            pass
        stall.settle(observer)
    assert [subscriber.read()[3].decode() for _ in keys] == keys


def test_the_events_of_a_new_link_follow_those_of_the_last(node, fake):  # noqa: F811
    replica = follow_fake(node(SHARDS, **stall.ARGS, **EVENTS), fake)
    subscriber = client_on(replica.server, 2)
    subscriber("PSUBSCRIBE", "__key*")
    keys = keys_of(1, SHARDS, 3)
    with stall.stalled(replica.server, 2):
        fake.apply(*(("SET", key, 1) for key in keys[:2]))
        fake.accept()
        fake.sock.sendall(b"+CONTINUE\r\n")
        fake.apply(("SET", keys[2], 1))
    assert [subscriber.read()[3].decode() for _ in keys] == keys


def test_a_write_behind_a_promotion_in_one_transaction_is_refused(node):  # noqa: F811
    """It would stay on this server, and so be lost in the next failover."""
    primary = node()
    replica = follow(node(replica_read_only="no"), primary)
    replies = replica.pipeline("MULTI", "SET before 1", "REPLICAOF NO ONE", "SET behind 1", "EXISTS behind", "EXEC")[-1]
    assert replies[:2] + replies[3:] == ["OK", "OK", 0]
    assert isinstance(replies[2], Error) and replies[2].code == "READONLY"
    assert replica("SET", "behind", 1) == "OK"
