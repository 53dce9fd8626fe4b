"""A client that subscribes or unsubscribes gets all keyspace events of another client's short pipeline or transaction, or none.

The owner of the second key is stalled, so the subscriber's command comes when only the first key has been written."""

import contextlib

import pytest
from support import stall
from support.placement import client_on, keys_of
from support.resp import encode, info_dict
from support.wait import wait_until

SHARDS = 4
WRITER, PROMPT, LATE, SUBSCRIBER = range(SHARDS)
FIRST, SECOND = (keys_of(shard, SHARDS)[0] for shard in (PROMPT, LATE))
CHANNEL = "__keyevent@0__:set"
SETS = [("SET", FIRST, 1), ("SET", SECOND, 1)]
WRITES = {"pipeline": SETS, "transaction": [("MULTI",), *SETS, ("EXEC",)]}
SUBSCRIBE, PSUBSCRIBE = ("SUBSCRIBE", CHANNEL), ("PSUBSCRIBE", "*:set")
# What the subscriber has done before, and what it sends.
CHANGES = {
    "subscribe": (None, [SUBSCRIBE]),
    "psubscribe": (None, [PSUBSCRIBE]),
    "subscribe in multi": (None, [("MULTI",), SUBSCRIBE, ("EXEC",)]),
    "subscribe after data": (None, [("GET", FIRST), SUBSCRIBE]),
    "unsubscribe": (SUBSCRIBE, [("UNSUBSCRIBE", CHANNEL)]),
    "unsubscribe from all": (SUBSCRIBE, [("UNSUBSCRIBE",)]),
    "punsubscribe from all": (PSUBSCRIBE, [("PUNSUBSCRIBE",)]),
    "reset": (SUBSCRIBE, [("RESET",)]),
}


def start(new_server, events="E$"):
    return new_server(shards=SHARDS, args=stall.ARGS | {"notify-keyspace-events": events, "move-clients": "no", "client-turn-us": 100_000})


def send(client, commands):
    client.send_raw(b"".join(encode(*command) for command in commands))


def keys_of_events(subscriber, reply_count):
    """Reads that many replies, and then all that comes before the reply to a PING."""
    keys = []
    while reply_count >= 0:
        reply = subscriber.reply()
        if isinstance(reply, list) and reply[0] in (b"message", b"pmessage"):
            keys.append(reply[-1].decode())
            continue
        reply_count -= 1
        if reply_count == 0:
            subscriber.send("PING")
    return keys


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("writes", WRITES)
@pytest.mark.parametrize("has_other", [False, True], ids=["alone", "beside another"])
def test_subscriptions_do_not_change_between_two_events(new_server, change, writes, has_other):
    server = start(new_server)
    before, commands = CHANGES[change]
    writer, reader = client_on(server, WRITER), client_on(server, WRITER)
    subscriber, neighbour, other = (client_on(server, SUBSCRIBER) for _ in range(3))
    if has_other:
        other(*SUBSCRIBE)
        other(*PSUBSCRIBE)
    if before:
        subscriber(*before)
    stall.spare_publishers(server, writer)
    with stall.stalled(server, LATE):
        send(writer, WRITES[writes])
        if writes == "pipeline":
            wait_until(lambda: reader("GET", FIRST))
        stall.settle(reader)
        send(subscriber, commands)
        stall.settle(neighbour)
    for _ in WRITES[writes]:
        writer.reply()
    assert keys_of_events(subscriber, len(commands)) == ([FIRST, SECOND] if before else [])


def test_a_write_does_not_reach_only_the_later_of_two_subscribers(new_server):
    server = start(new_server)
    writer, earlier, neighbour = (client_on(server, PROMPT) for _ in range(3))
    later, idler = client_on(server, LATE), client_on(server, LATE)
    with contextlib.ExitStack() as late:
        late.enter_context(stall.stalled(server, LATE))
        idler.send("PING")
        writer.send(*SETS[0])  # it waits for the intake of the stalled shard
        stall.settle(neighbour)
        with stall.stalled(server, PROMPT):
            earlier.send(*SUBSCRIBE)
            later.send(*SUBSCRIBE)
            late.close()
            idler.reply()
    writer.reply()
    assert keys_of_events(earlier, 1) >= keys_of_events(later, 1)


@pytest.mark.parametrize(("events", "write"), [("E$", SETS[0]), ("", ("PUBLISH", CHANNEL, FIRST))], ids=["event", "message"])
def test_a_write_waits_for_the_subscription_behind_it_if_a_visitor_has_let_a_later_one_pass(new_server, events, write):
    server = new_server(shards=SHARDS, args={"notify-keyspace-events": events, "move-clients": "no"})
    writer, earlier = client_on(server, PROMPT), client_on(server, PROMPT)
    later, neighbour = client_on(server, LATE), client_on(server, LATE)
    writer(*write)
    stall.wait_until_idle(server)
    with stall.stalled(server, PROMPT):
        writer.send(*write)
        earlier.send(*SUBSCRIBE)
        later.send(*SUBSCRIBE)
        stall.settle(neighbour, neighbour)
        stall.wait_until_idle(server)
    writer.reply()
    assert keys_of_events(earlier, 1) >= keys_of_events(later, 1)


@pytest.mark.parametrize(
    ("events", "commands", "solos"),
    [
        ("E$", [("SUBSCRIBE", "news"), ("PSUBSCRIBE", "news*"), ("SSUBSCRIBE", CHANNEL), ("UNSUBSCRIBE",), ("RESET",)], 0),
        ("", [SUBSCRIBE, PSUBSCRIBE, ("RESET",)], 0),
        ("E$", [("SUBSCRIBE", f"__keyspace@0__:{i}") for i in range(20)], 1),
    ],
    ids=["other topics", "events are off", "pipeline"],
)
def test_other_clients_wait_no_more_often_than_necessary(new_server, events, commands, solos):
    server = start(new_server, events)
    client_on(server, SUBSCRIBER).pipeline(*commands)
    assert int(info_dict(client_on(server, WRITER)("INFO", "stats"))["solo_pipelines"]) == solos


def test_all_subscriptions_that_wait_share_one_solo(new_server):
    server = start(new_server)
    writer, observer = client_on(server, WRITER), client_on(server, SUBSCRIBER)
    subscribers = [client_on(server, SUBSCRIBER) for _ in range(20)]
    commands = [("SUBSCRIBE", f"__keyspace@0__:{i}") for i in range(50)] + [("UNSUBSCRIBE", CHANNEL), SUBSCRIBE]
    with stall.stalled(server, LATE):
        for subscriber in subscribers:
            send(subscriber, commands)
        stall.settle(observer)
        writer.send(*SETS[0])
    assert writer.reply() == "OK"
    assert int(info_dict(writer("INFO", "stats"))["solo_pipelines"]) == 1
    assert all(keys_of_events(subscriber, len(commands)) == [FIRST] for subscriber in subscribers)
