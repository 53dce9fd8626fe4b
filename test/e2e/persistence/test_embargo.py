"""A subscriber hears of a change only once the AOF has it. The simulator's workload `announced` covers commands."""

import pytest
from support.cluster import create_cluster
from support.failpoints import failpoint_program
from support.no_reply import has_no_reply
from support.placement import client_on, keys_of
from support.resp import encode
from support.wait import let_time_pass, wait_for_info, wait_until

ARGS = {"appendonly": "yes", "appendfsync": "always", "enable-debug-command": "yes", "notify-keyspace-events": "Ehxe"}
(KEY,), (OTHER,) = keys_of(1, 2), keys_of(0, 2)
CHANGES = {  # by event: the key, what removes it or its field, and the counter that shows that
    "expired": ([f"SET {KEY} v PX 1"], "DEBUG SET-ACTIVE-EXPIRE 1", "expired_keys"),
    "hexpired": ([f"HSET {KEY} g v", f"HSETEX {KEY} PX 1 FIELDS 1 f v"], "DEBUG SET-ACTIVE-EXPIRE 1", "expired_subkeys"),
    "evicted": ([f"SET {KEY} v"], "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1", "evicted_keys"),
}


def subscribed(client, channel):
    assert client("SUBSCRIBE", channel)[2] == 1
    return client


def remove_key(new_server, event, args, failpoint):
    """Returns a client, and a subscriber on each shard."""
    server = new_server(shards=2, args=ARGS | args, program=failpoint_program())
    client, (writes, removal, counter) = server.client(), CHANGES[event]
    subscribers = [subscribed(client_on(server, shard), f"__keyevent@0__:{event}") for shard in (0, 1)]
    client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", *writes)
    assert client("DEBUG", "FAILPOINT", *failpoint) == client(*removal.split()) == "OK"
    wait_for_info(client, "stats", counter, 1)
    return client, subscribers


@pytest.mark.parametrize("event", CHANGES)
def test_the_event_of_an_expiry_or_eviction_waits_for_the_aof(new_server, event):
    client, subscribers = remove_key(new_server, event, {}, ("aof_fsync", "hang"))
    is_withheld = has_no_reply(client, *subscribers)
    assert client("DEBUG", "FAILPOINT", "aof_fsync", "off") == "OK"
    assert is_withheld and [subscriber.reply()[2] for subscriber in subscribers] == [KEY.encode()] * 2


@pytest.mark.parametrize("line", [f"BLPOP {KEY} 0", f"BLPOP {OTHER} {KEY} 0", f"BLMOVE {KEY} {OTHER} LEFT LEFT 0", f"XREAD BLOCK 0 STREAMS {KEY} $"])
def test_an_expiry_does_not_wait_for_the_blocked_command_that_has_found_it(new_server, line):
    server = new_server(shards=2, args=ARGS)
    client, subscriber = client_on(server, 0), subscribed(client_on(server, 1), "__keyevent@0__:expired")
    client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", f"SET {KEY} v PX 1")
    let_time_pass(0.003, "the TTL ends")
    client.send(*line.split())
    assert subscriber.reply()[2] == KEY.encode()


def test_events_go_on_while_the_aof_fails(new_server):
    client, subscribers = remove_key(new_server, "expired", {"appendfsync": "everysec"}, ("aof_write", "enospc"))
    assert [subscriber.reply()[2] for subscriber in subscribers] == [KEY.encode()] * 2
    assert client("DEBUG", "FAILPOINT", "aof_write", "off") == "OK"


@pytest.mark.parametrize("commands", [
    [("SET", "bar", 1), ("PUBLISH", "news", "first")],
    [("MULTI",), ("SET", "bar", 1), ("PUBLISH", "news", "first"), ("EXEC",)],
    [("EVAL", "redis.call('SET', 'bar', 1) redis.call('PUBLISH', 'news', 'first')", 0)],
], ids=["pipeline", "transaction", "script"])  # fmt: skip
def test_a_message_to_another_node_waits_for_the_aof_and_keeps_its_place(new_server, commands):
    node, other = create_cluster(new_server, [failpoint_program()] * 2, args=ARGS)
    subscriber, writer = subscribed(other.server.client(), "news"), node.server.client()
    assert node("DEBUG", "FAILPOINT", "aof_fsync", "hang") == "OK"
    writer.send_raw(b"".join(encode(*command) for command in commands))
    wait_until(lambda: b"cmdstat_publish" in bytes(node("INFO", "commandstats")))
    assert node("PUBLISH", "news", "second") == 0
    pongs = int(node.info("cluster_stats_messages_pong_received"))
    wait_until(lambda: int(node.info("cluster_stats_messages_pong_received")) > pongs + 1)
    is_withheld = has_no_reply(other.client, subscriber)
    assert node("DEBUG", "FAILPOINT", "aof_fsync", "off") == "OK"
    assert is_withheld and [subscriber.reply()[2] for _ in range(2)] == [b"first", b"second"]
