"""Pub/Sub across shards: delivery, message order and visibility of earlier writes."""

import contextlib
import threading

import pytest

from support import stall
from support.no_reply import has_no_reply
from support.placement import client_on, keys_of
from support.resp import Push, encode, info_dict
from support.wait import wait_until

pytestmark = pytest.mark.smoke


@pytest.fixture(autouse=True)
def wait_for_no_subscribers(server):
    """Waits until all shards have removed the previous test's subscribers; disconnects are detected asynchronously."""
    server.client()("CLIENT", "KILL", "TYPE", "pubsub")


def fields(client):
    return dict(word.split("=", 1) for word in bytes(client("CLIENT", "INFO")).decode().split())


def subscribers(server, count, *channels, resp=2, command="SUBSCRIBE"):
    """Returns subscribed connections spread over all shards."""
    clients = [server.client(resp) for _ in range(count)]
    for client in clients:
        client.send(command, *channels)
        for _ in channels:
            client.read()
    return clients


def test_all_subscribers_receive_all_messages_in_order(server):
    subscribed = subscribers(server, 9, "a", "b")
    publisher = server.client()
    sent = [(b"ab"[i % 2:i % 2 + 1], b"%d" % i) for i in range(300)]
    assert publisher.pipeline(*(("PUBLISH", channel, text) for channel, text in sent)) == [9] * 300
    for subscriber in subscribed:
        assert [tuple(subscriber.read()[1:]) for _ in sent] == sent


def test_subscribers_agree_on_the_order_of_concurrent_publishers(server):
    subscribed = subscribers(server, 7, "a", "b")
    publishers = [server.client() for _ in range(5)]

    def publish(number, client):
        for i in range(60):
            client("PUBLISH", "ab"[(number + i) % 2], f"{number}:{i}")

    threads = [threading.Thread(target=publish, args=pair) for pair in enumerate(publishers)]
    for thread in threads:
        thread.start()
    received = [[bytes(subscriber.read()[2]) for _ in range(300)] for subscriber in subscribed]
    for thread in threads:
        thread.join()
    assert all(other == received[0] for other in received)


@pytest.mark.parametrize("rounds", [150])
def test_a_subscriber_sees_writes_that_precede_the_message(server, rounds):
    """After a pipelined SET k v and PUBLISH, a subscriber that receives the message reads v, whichever shard owns k."""
    subscribed = subscribers(server, 3, "news")
    readers = [server.client() for _ in subscribed]
    writer = server.client()
    for i in range(rounds):
        key, value = f"key:{i}", b"%d" % i
        writer.sock.sendall(encode("SET", key, value) + encode("SET", f"other:{i}", value) + encode("PUBLISH", "news", key))
        for subscriber, reader in zip(subscribed, readers):
            assert reader("GET", subscriber.read()[2]) == value
        assert [writer.read() for _ in range(3)] == ["OK", "OK", 3]


def test_a_transaction_sees_its_own_subscriptions(server):
    """As in Redis 8.8, PUBSUB and INFO count what the earlier commands of the same EXEC subscribed to or left."""
    client = server.client(3)
    wait_until(lambda: client("PUBSUB", "NUMPAT") == 0 and client("PUBSUB", "CHANNELS") == [])
    for name in (f"topic{i}" for i in range(16)):  # the names have different home shards
        queries = [("PUBSUB", "NUMPAT"), ("PUBSUB", "CHANNELS"), ("INFO", "stats")]
        commands = [("SUBSCRIBE", name), ("PSUBSCRIBE", name), *queries, ("UNSUBSCRIBE", name), ("PUNSUBSCRIBE", name), *queries]
        assert client("MULTI") == "OK"
        assert [client(*command) for command in commands] == ["QUEUED"] * len(commands)
        replies = client("EXEC")
        for (patterns, channels, stats), count in ((replies[2:5], 1), (replies[7:10], 0)):
            assert (patterns, channels) == (count, [name.encode()] * count)
            assert [info_dict(stats)[gauge] for gauge in ("pubsub_channels", "pubsub_patterns")] == [str(count)] * 2


def test_a_transaction_sees_its_subscriptions_while_another_is_unconfirmed(new_server):
    """The other client, on the same shard, subscribes after shard 1 has granted the transaction's shard lock."""
    server = new_server(shards=3, args=stall.ARGS)
    client, other = client_on(server, 0, resp=3), client_on(server, 0)
    idle = [client_on(server, shard) for shard in (0, 1)]
    names = [b"topic%d" % i for i in range(40)]  # some have their home on shard 1
    client.pipeline("MULTI", *(("SUBSCRIBE", name) for name in names), "PUBSUB CHANNELS")
    with contextlib.ExitStack() as stack:
        with stall.stalled(server, 2):
            client.send("EXEC")
            stall.settle(*idle)
            stack.enter_context(stall.stalled(server, 1))
            other.send("SUBSCRIBE", *names)
            stall.settle(idle[0])
        assert sorted(client.reply()[-1]) == sorted(names)


def test_client_list_and_info_show_subscriptions(server):
    client, observer = server.client(3), server.client()
    client.send("SUBSCRIBE", "a", "b")
    client.send("PSUBSCRIBE", "c*")
    client.send("SSUBSCRIBE", "d")
    for _ in range(4):
        client.read()
    other = subscribers(server, 1, "a")[0]
    shown = fields(client)
    assert (shown["sub"], shown["psub"], shown["ssub"], shown["flags"]) == ("2", "1", "1", "P")
    assert len(bytes(observer("CLIENT", "LIST", "TYPE", "pubsub")).splitlines()) == 2
    info = info_dict(observer("INFO"))
    assert [info[name] for name in ("pubsub_channels", "pubsub_patterns", "pubsubshard_channels", "pubsub_clients")] == \
        ["2", "1", "1", "2"]
    assert client("RESET") == "RESET"
    other.close()
    wait_until(lambda: info_dict(observer("INFO"))["pubsub_clients"] == "0")
    assert observer("PUBSUB", "CHANNELS") == []
    assert observer("PUBSUB", "NUMPAT") == 0


def test_a_publisher_receives_its_own_message_after_the_reply(server):
    client, = subscribers(server, 1, "a", resp=3)
    client.send("PUBLISH", "a", "x")
    assert client.read() == 1
    assert client.read() == Push([b"message", b"a", b"x"])


def test_own_notifications_keep_their_order_around_another_message(new_server):
    """The first one must wait behind the other client's message, so the second cannot directly follow its reply."""
    server = new_server(shards=2, args={**stall.ARGS, "notify-keyspace-events": "E$"})
    client, publisher = client_on(server, 0, resp=3), client_on(server, 0)
    for channel in ("news", "__keyevent@0__:set"):
        client.send("SUBSCRIBE", channel)
        client.read()
    first, second = keys_of(1, 2, 2)
    with stall.stalled(server, 1):
        client.send("SET", first, "v")
        stall.settle(publisher)
        assert publisher("PUBLISH", "news", "other") == 1
        client.send("SET", second, "v")
        stall.settle(publisher)
    received = [client.read() for _ in range(5)]
    assert [item[2].decode() for item in received if isinstance(item, Push)] == ["other", first, second]


def test_a_blocked_client_receives_messages(server):
    client, = subscribers(server, 1, "a", resp=3)
    other = server.client()
    for i in range(10):
        client.send("BLPOP", f"queue:{i}", 0)
        wait_until(lambda: other("PUBLISH", "a", "x") == 1 and info_dict(other("INFO", "clients"))["blocked_clients"] == "1")
        assert client.read() == Push([b"message", b"a", b"x"])
        other("PUBLISH", "a", "last")
        while client.read()[2] != b"last":
            pass
        other("LPUSH", f"queue:{i}", "y")
        assert client.read() == [b"queue:%d" % i, b"y"]


def test_a_slow_subscriber_is_closed_without_delaying_others(server):
    publisher = server.client()
    publisher("CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0")
    slow, quick = subscribers(server, 2, "a")
    text = b"x" * 50000
    for i in range(2000):
        publisher("PUBLISH", "a", text)
        assert quick.read()[2] == text
        if publisher("PUBSUB", "NUMSUB", "a")[1] == 1:
            break
    else:
        pytest.fail("the subscriber is still connected")
    assert slow.is_closed()


def test_disconnect_removes_subscriptions(server):
    observer = server.client()
    for client in subscribers(server, 20, "a", "b", "c"):
        client.close()
    wait_until(lambda: observer("PUBSUB", "NUMSUB", "a", "b", "c") == [b"a", 0, b"b", 0, b"c", 0])
    assert observer("PUBSUB", "CHANNELS") == []
    assert observer("PUBLISH", "a", "x") == 0


def test_redis_py(server):
    import redis
    connection = redis.Redis("127.0.0.1", port=server.port)
    subscriber = connection.pubsub()
    subscriber.subscribe("a")
    subscriber.psubscribe("b*")
    assert [subscriber.get_message(timeout=30)["type"] for _ in range(2)] == ["subscribe", "psubscribe"]
    connection.publish("a", "one")
    connection.publish("bb", "two")
    assert [subscriber.get_message(timeout=30)["data"] for _ in range(2)] == [b"one", b"two"]
    subscriber.close()
    connection.close()


def test_lazy_and_active_expiry_notify(server):
    subscriber, client = server.client(), server.client()
    client("CONFIG", "SET", "notify-keyspace-events", "Ex")
    subscriber("PSUBSCRIBE", "*")
    keys = {b"key:%d" % i for i in range(20)}
    client.pipeline(*(("SET", key, "v", "PX", 30) for key in keys))
    assert {subscriber.read()[3] for _ in keys} == keys
    client("SET", "not", "told")
    client("DEL", "not")
    assert has_no_reply(client, subscriber)


def test_eviction_notifies(server):
    subscriber, client = server.client(), server.client()
    client("CONFIG", "SET", "notify-keyspace-events", "Ke", "maxmemory-policy", "allkeys-random")
    subscriber("PSUBSCRIBE", "__keyspace@0__:*")
    keys = [f"k{i}" for i in range(30)]
    client.pipeline(*(("SET", key, "v") for key in keys))
    client("CONFIG", "SET", "maxmemory", "1")
    client.pipeline(*(("SET", key, "v") for key in keys))
    assert subscriber.read()[3] == b"evicted"


PUBLISHERS = ["PUBLISH done ''", "EVAL \"return redis.call('publish', 'done', '')\" 0", "MULTI|PUBLISH done ''|EXEC"]


@pytest.mark.parametrize("publish", PUBLISHERS, ids=["command", "script", "transaction"])
def test_notifications_precede_later_messages(server, publish):
    """This also holds within a pipeline."""
    client = server.client()
    client("CONFIG", "SET", "notify-keyspace-events", "E$")
    subscriber = server.client()
    subscriber("PSUBSCRIBE", "__key*")
    subscriber("SUBSCRIBE", "done")
    client.pipeline(*(line for i in range(60) for line in (f"SET k{i} v", *publish.split("|"))))
    for i in range(60):
        assert subscriber.read()[3] == b"k%d" % i
        assert subscriber.read()[1] == b"done"


def test_messages_of_a_transaction(server):
    """Subscribers on any shard receive the messages contiguously and see the transaction's writes."""
    subscribed = subscribers(server, 4, "a", "b")
    readers = [server.client() for _ in subscribed]
    client = server.client()
    for i in range(20):
        client.pipeline("MULTI", f"SET x{i} {i}", f"PUBLISH a x{i}", f"SET y{i} {i}", f"PUBLISH b y{i}")
        assert client("EXEC") == ["OK", 4, "OK", 4]
        for subscriber, reader in zip(subscribed, readers):
            for key in (b"x%d" % i, b"y%d" % i):
                assert subscriber.read()[2] == key
                assert reader("GET", key) == b"%d" % i
