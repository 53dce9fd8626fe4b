"""Channels: everybody who listens hears, on whatever shard, in one order, and finds what was written before."""

import threading

import pytest

from support.resp import Error, Push, encode, info_dict
from support.wait import wait_until

pytestmark = pytest.mark.smoke


@pytest.fixture(autouse=True)
def nobody_listens(server):
    """The listeners of the last test are gone from all shards: a closed socket alone is noticed later."""
    server.client()("CLIENT", "KILL", "TYPE", "pubsub")


def fields(client):
    return dict(word.split("=", 1) for word in bytes(client("CLIENT", "INFO")).decode().split())


def subscribers(server, count, *channels, resp=2, command="SUBSCRIBE"):
    """Connections to as many shards as there are, all of which listen."""
    clients = [server.client(resp) for _ in range(count)]
    for client in clients:
        client.send(command, *channels)
        for _ in channels:
            client.read()
    return clients


def test_everybody_hears_everything_in_order(server):
    listeners = subscribers(server, 9, "a", "b")
    publisher = server.client()
    sent = [(b"ab"[i % 2:i % 2 + 1], b"%d" % i) for i in range(300)]
    assert publisher.pipeline(*(("PUBLISH", channel, text) for channel, text in sent)) == [9] * 300
    for listener in listeners:
        assert [tuple(listener.read()[1:]) for _ in sent] == sent


def test_all_see_the_messages_of_several_publishers_in_the_same_order(server):
    listeners = subscribers(server, 7, "a", "b")
    publishers = [server.client() for _ in range(5)]

    def publish(number, client):
        for i in range(60):
            client("PUBLISH", "ab"[(number + i) % 2], f"{number}:{i}")

    threads = [threading.Thread(target=publish, args=pair) for pair in enumerate(publishers)]
    for thread in threads:
        thread.start()
    heard = [[bytes(listener.read()[2]) for _ in range(300)] for listener in listeners]
    for thread in threads:
        thread.join()
    assert all(other == heard[0] for other in heard)


@pytest.mark.parametrize("rounds", [150])
def test_a_listener_finds_what_was_written_before(server, rounds):
    """SET k v; PUBLISH in one pipeline: whoever hears the message reads v, on whichever shard k is."""
    listeners = subscribers(server, 3, "news")
    readers = [server.client() for _ in listeners]
    writer = server.client()
    for i in range(rounds):
        key, value = f"key:{i}", b"%d" % i
        writer.sock.sendall(encode("SET", key, value) + encode("SET", f"other:{i}", value) + encode("PUBLISH", "news", key))
        for listener, reader in zip(listeners, readers):
            assert reader("GET", listener.read()[2]) == value
        assert [writer.read() for _ in range(3)] == ["OK", "OK", 3]


def test_patterns_and_channels(server, resp):
    listener = server.client(resp)
    listener.send("PSUBSCRIBE", "n*", "*s")
    listener.send("SUBSCRIBE", "news")
    assert [listener.read()[2] for _ in range(3)] == [1, 2, 3]
    assert server.client()("PUBLISH", "news", "x") == 3
    heard = [listener.read() for _ in range(3)]
    assert sorted(heard) == [[b"message", b"news", b"x"], [b"pmessage", b"*s", b"news", b"x"],
                             [b"pmessage", b"n*", b"news", b"x"]]
    assert all(isinstance(message, Push) == (resp == 3) for message in heard)


def test_what_clients_list_and_info_show(server):
    client, asker = server.client(3), server.client()
    client.send("SUBSCRIBE", "a", "b")
    client.send("PSUBSCRIBE", "c*")
    client.send("SSUBSCRIBE", "d")
    for _ in range(4):
        client.read()
    other = subscribers(server, 1, "a")[0]
    shown = fields(client)
    assert (shown["sub"], shown["psub"], shown["ssub"], shown["flags"]) == ("2", "1", "1", "P")
    assert len(bytes(asker("CLIENT", "LIST", "TYPE", "pubsub")).splitlines()) == 2
    info = info_dict(asker("INFO"))
    assert [info[name] for name in ("pubsub_channels", "pubsub_patterns", "pubsubshard_channels", "pubsub_clients")] == \
        ["2", "1", "1", "2"]
    assert client("RESET") == "RESET"
    other.close()
    wait_until(lambda: info_dict(asker("INFO"))["pubsub_clients"] == "0")
    assert asker("PUBSUB", "CHANNELS") == []
    assert asker("PUBSUB", "NUMPAT") == 0


def test_one_who_left_hears_nothing(server):
    listener, = subscribers(server, 1, "a", resp=3)
    publisher = server.client()
    listener.send("UNSUBSCRIBE", "a")
    listener.read()
    assert publisher("PUBLISH", "a", "x") == 0
    assert listener("PING") == "PONG"
    assert listener.pushes == []


def test_a_publisher_hears_itself_behind_the_reply(server):
    client, = subscribers(server, 1, "a", resp=3)
    client.send("PUBLISH", "a", "x")
    assert client.read() == 1
    assert client.read() == Push([b"message", b"a", b"x"])


def test_messages_come_while_a_command_waits(server):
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


def test_a_slow_listener_is_closed_and_holds_up_nobody(server):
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
        pytest.fail("it is still there")
    assert slow.is_closed()


def test_a_client_that_ends_is_forgotten(server):
    asker = server.client()
    for client in subscribers(server, 20, "a", "b", "c"):
        client.close()
    wait_until(lambda: asker("PUBSUB", "NUMSUB", "a", "b", "c") == [b"a", 0, b"b", 0, b"c", 0])
    assert asker("PUBSUB", "CHANNELS") == []
    assert asker("PUBLISH", "a", "x") == 0


def test_a_resp2_listener_is_refused_other_commands(server):
    client, = subscribers(server, 1, "a")
    refused = client("GET", "k")
    assert isinstance(refused, Error) and refused.startswith("ERR Can't execute 'get': only (P|S)SUBSCRIBE")
    assert client("PING") == [b"pong", b""]


def test_redis_py(server):
    import redis
    connection = redis.Redis("127.0.0.1", port=server.port)
    listener = connection.pubsub()
    listener.subscribe("a")
    listener.psubscribe("b*")
    assert [listener.get_message(timeout=5)["type"] for _ in range(2)] == ["subscribe", "psubscribe"]
    connection.publish("a", "one")
    connection.publish("bb", "two")
    assert [listener.get_message(timeout=5)["data"] for _ in range(2)] == [b"one", b"two"]
    listener.close()
    connection.close()


@pytest.mark.parametrize("wish, shown", [("KEA", b"AKE"), ("Ex", b"xE"), ("", b""), ("Kg$lshzxetdnm", b"AnKm"), ("gE", b"gE")])
def test_letters_of_events(server, wish, shown):
    client = server.client()
    assert client("CONFIG", "SET", "notify-keyspace-events", wish) == "OK"
    assert client("CONFIG", "GET", "notify-keyspace-events")[1] == shown


def test_expired_keys_are_told_whoever_finds_them(server):
    listener, client = server.client(), server.client()
    client("CONFIG", "SET", "notify-keyspace-events", "Ex")
    listener("PSUBSCRIBE", "*")
    keys = {b"key:%d" % i for i in range(20)}
    client.pipeline(*(("SET", key, "v", "PX", 30) for key in keys))
    assert {listener.read()[3] for _ in keys} == keys
    client("SET", "not", "told")
    client("DEL", "not")
    assert listener.is_silent()


def test_evicted_keys_are_told(server):
    listener, client = server.client(), server.client()
    client("CONFIG", "SET", "notify-keyspace-events", "Ke", "maxmemory-policy", "allkeys-random")
    listener("PSUBSCRIBE", "__keyspace@0__:*")
    keys = [f"k{i}" for i in range(30)]
    client.pipeline(*(("SET", key, "v") for key in keys))
    client("CONFIG", "SET", "maxmemory", "1")
    client.pipeline(*(("SET", key, "v") for key in keys))
    assert listener.read()[3] == b"evicted"


PUBLISHERS = ["PUBLISH done ''", "EVAL \"return redis.call('publish', 'done', '')\" 0", "MULTI|PUBLISH done ''|EXEC"]


@pytest.mark.parametrize("publish", PUBLISHERS, ids=["command", "script", "transaction"])
def test_events_come_before_what_is_published_afterwards(server, publish):
    """Also in one pipeline."""
    client = server.client()
    client("CONFIG", "SET", "notify-keyspace-events", "E$")
    listener = server.client()
    listener("PSUBSCRIBE", "__key*")
    listener("SUBSCRIBE", "done")
    client.pipeline(*(line for i in range(60) for line in (f"SET k{i} v", *publish.split("|"))))
    for i in range(60):
        assert listener.read()[3] == b"k%d" % i
        assert listener.read()[1] == b"done"


def test_messages_of_a_transaction(server):
    """They come together, whoever listens on whatever shard, and what the transaction has written is there."""
    listeners = subscribers(server, 4, "a", "b")
    readers = [server.client() for _ in listeners]
    client = server.client()
    for i in range(20):
        client.pipeline("MULTI", f"SET x{i} {i}", f"PUBLISH a x{i}", f"SET y{i} {i}", f"PUBLISH b y{i}")
        assert client("EXEC") == ["OK", 4, "OK", 4]
        for listener, reader in zip(listeners, readers):
            for key in (b"x%d" % i, b"y%d" % i):
                assert listener.read()[2] == key
                assert reader("GET", key) == b"%d" % i
