"""PUBLISH inside MULTI and scripts reaches subscribers on all shards, in order and without a global stop."""

import pytest

from support.counts import stop_count
from support.resp import info_dict
from support.wait import wait_for_info, wait_until

pytestmark = pytest.mark.smoke

SCRIPT = "redis.call('incr', KEYS[1]) return {redis.call('publish', 'news', ARGV[1]), redis.call('publish', 'sport', ARGV[2])}"
BOTH = ["PUBLISH news 1", "PUBLISH sport 2"]
# Each pipeline increments {t} once. Its last reply ends with the two numbers of receivers.
PIPELINES = {
    "multi": ["MULTI", "INCR {t}", *BOTH, "EXEC"],
    "multi-of-several-shards": ["MULTI", "INCR {t}", "INCR a", "INCR b", *BOTH, "EXEC"],
    "watch": ["WATCH {t}", "MULTI", "INCR {t}", *BOTH, "EXEC"],
    "lent-keys": ["MULTI", "INCR {t}", "MSET a 1 b 2", *BOTH, "EXEC"],
    "connection-command": ["MULTI", "INCR {t}", "PING", *BOTH, "EXEC"],
    "script": [("EVAL", SCRIPT, 1, "{t}", 1, 2)],
    "script-with-lent-keys": [("EVAL", SCRIPT, 3, "{t}", "a", "b", 1, 2)],
    "script-in-multi": ["MULTI", "INCR a", ("EVAL", SCRIPT, 1, "{t}", 1, 2), "EXEC"],
}


def last_two(reply):
    return reply[-1] if isinstance(reply[-1], list) else reply[-2:]


def subscribe_on_several_shards(server):
    subscribers = [server.client() for _ in range(4)]
    for subscriber, command in zip(subscribers, ("SUBSCRIBE news", "SUBSCRIBE news", "PSUBSCRIBE *", "SUBSCRIBE sport")):
        subscriber.do(command)
    return subscribers


def check_messages(client, subscribers, pipeline):
    for run in range(1, 4):
        replies = client.pipeline("PUBLISH news 0", *pipeline, "PUBLISH news 3")
        assert last_two(replies[-2]) == [3, 2]
        assert client("GET", "{t}") == str(run).encode()
        for subscriber, expected in zip(subscribers, ("013", "013", "0123", "2")):
            assert "".join(subscriber.read()[-1].decode() for _ in expected) == expected


@pytest.mark.parametrize("name", PIPELINES)
def test_messages_are_counted_and_delivered_once(server, name):
    client = server.client()
    client("CONFIG", "RESETSTAT")
    check_messages(client, subscribe_on_several_shards(server), PIPELINES[name])
    assert stop_count(client) == 0
    assert info_dict(client("INFO", "commandstats"))["cmdstat_publish"].startswith("calls=12,")


@pytest.mark.parametrize("name", ["multi", "watch", "script"])
def test_cluster_mode(new_server, name):
    server = new_server(shards=4, args={"cluster-enabled": "yes"})
    client = server.client()
    client("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    wait_until(lambda: info_dict(client("CLUSTER", "INFO"))["cluster_state"] == "ok")
    before = stop_count(client)
    check_messages(client, subscribe_on_several_shards(server), PIPELINES[name])
    assert stop_count(client) == before


def test_replicas_get_each_message_once(new_server):
    primary = new_server(shards=4)
    replica = new_server(shards=3, args={"replicaof": ["127.0.0.1", primary.port]})
    wait_for_info(replica.client(), "replication", "master_link_status", "up")
    subscribe_on_several_shards(primary)
    subscriber = subscribe_on_several_shards(replica)[2]
    client = primary.client()
    for run, pipeline in enumerate(PIPELINES.values(), 1):
        client.pipeline(*pipeline, "PUBLISH news 3")
        assert [subscriber.read()[-1] for _ in range(3)] == [b"1", b"2", b"3"]
        assert replica.client()("GET", "{t}") == str(run).encode()


def test_an_aborted_transaction_publishes_nothing(server):
    client = server.client()
    subscriber = subscribe_on_several_shards(server)[2]
    assert client.pipeline("WATCH a", "SET a 1", "MULTI", "INCR b", *BOTH, "EXEC", "PUBLISH news 3")[-2:] == [None, 3]
    assert subscriber.read()[-1] == b"3"


def test_a_script_that_waits_for_a_receiver_ends(server):
    """The first attempt cannot count the subscribers of other shards."""
    subscribe_on_several_shards(server)
    assert server.client()("EVAL", "while redis.call('publish', 'news', 'x') < 3 do end return 1", 1, "k") == 1
