"""The messages that an operation costs depend on the shards that it needs, not on how many there are.

With k other owners and N shards, a GET, a pipeline or an MGET takes 2k messages, and a command with lent keys 3k + 1.
Under appendfsync always, an MSET takes at most 4k - 1, and FLUSHALL at most 4N."""

import signal
import statistics

import pytest

from support.counts import at_rest, counting, read_counters
from support.placement import client_on, keys_of, shard_of
from support.resp import encode
from support.server import Server
from support.wait import suspend, wait_until

ARGS = {"move-clients": "no"}
REPEATS = 9


@pytest.fixture(scope="module", params=[2, 16, 64])
def sharded(request):
    with Server(shards=request.param, backend="epoll", args=ARGS) as server:
        server.first = client_on(server, 0)
        yield server


@pytest.fixture
def first(sharded):
    """A client on shard 0."""
    sharded.first("CONFIG", "SET", "notify-keyspace-events", "")
    sharded.first("CLIENT", "KILL", "SKIPME", "yes")
    wait_until(lambda: b"connected_clients:1\r" in bytes(sharded.first("INFO", "clients")))
    return sharded.first


def messages(client, operation):
    """The median of a few runs leaves out background messages, which can raise or lower a count."""
    counts = []
    for _ in range(REPEATS):
        with counting(client) as counted:
            operation()
        counts.append(counted.messages)
    return statistics.median(counts)


def remote_keys(server, count):
    """Keys of as many different shards as possible, other than shard 0, and the number of those shards."""
    owners = [1 + i % (server.shards - 1) for i in range(count)]
    return [keys_of(shard, server.shards, count)[i] for i, shard in enumerate(owners)], len(set(owners))


def test_get(sharded, first):
    (local,), (remote,) = keys_of(0, sharded.shards), keys_of(1, sharded.shards)
    assert messages(first, lambda: first("GET", local)) == 0
    assert messages(first, lambda: first("GET", remote)) == 2


def test_pipeline_and_mget(sharded, first):
    keys, owners = remote_keys(sharded, 8)
    assert messages(first, lambda: first.pipeline(*[("GET", key) for key in keys])) == 2 * owners
    assert messages(first, lambda: first("MGET", *keys)) == 2 * owners


@pytest.mark.axes("command")
@pytest.mark.parametrize("command", ["MGET", "EXISTS"])
def test_the_first_fan_out_of_a_connection_wakes_no_owner(new_server, command):
    """Clients that connect for each request would otherwise pay a wake-up per key."""
    server = new_server(shards=16, args=ARGS | {"hz": 1})
    observer, (keys, owners) = client_on(server, 0), remote_keys(server, 8)
    clients = [client_on(server, 0) for _ in range(5)]

    def wakes():
        before = read_counters(observer).wakes
        clients.pop()(command, *keys)
        return read_counters(observer).wakes - before

    assert at_rest(server, wakes) < owners / 4


def test_lent_keys(sharded, first):
    """Each owner gets a batch, returns it unless it is the coordinator, and gets its keys back. Only the last one reports."""
    keys, owners = remote_keys(sharded, 8)
    keys += keys_of(0, sharded.shards)
    assert messages(first, lambda: first("SUNION", *keys)) == 3 * owners + 2 + 1
    tracking = client_on(sharded, 0)  # its reply waits for one more report
    tracking("CLIENT", "TRACKING", "ON")
    assert messages(first, lambda: tracking("SUNION", *keys)) == 3 * owners + 2 + 2


@pytest.mark.parametrize("section", ["server", "cpu", "cluster", "replication"])
def test_info_sections_that_need_no_other_shard(first, section):
    assert messages(first, lambda: first("INFO", section)) == 0


def test_a_new_connection(sharded, first):
    def connect():
        assert sharded.client()("PING") == "PONG"

    assert messages(first, connect) <= 1


def test_publish_beside_many_channels_and_other_patterns(sharded, first):
    for index in range(sharded.shards):
        channels = [f"{i}:channel:{index}" for i in range(200)]
        subscriber = client_on(sharded, 1) if index == 0 else sharded.client()
        subscriber.send_raw(encode("PSUBSCRIBE", f"other:{index}:*") + encode("SUBSCRIBE", *channels))
        for _ in range(1 + len(channels)):
            subscriber.read()
    names = iter(range(REPEATS))  # the index may name a further shard for a few names or prefixes in a hundred

    def publish():
        assert first("PUBLISH", f"{next(names)}:channel:0", "x") == 1

    assert messages(first, publish) == 4  # there and back, and then a hold and a release (receipt.h)


def test_subscriptions_of_one_iteration_share_a_round(sharded, first):
    per_shard = 6
    clients = [sharded.client() for _ in range(per_shard * sharded.shards)]
    clients = [client for client in clients if shard_of(client) == 1]
    with counting(first) as counted:
        suspend(sharded.process)
        for i, client in enumerate(clients):
            client.send("SUBSCRIBE", f"channel{i}")
        sharded.process.send_signal(signal.SIGCONT)
        for client in clients:
            assert client.read()[2] == 1
    # One round for the first and one for all others; for each, its reply and a message to the channel's home.
    assert len(clients) >= per_shard and counted.messages <= 2 * 2 * sharded.shards + 2 * len(clients)


def test_keyspace_events_of_a_batch_share_a_message(sharded, first):
    subscriber = client_on(sharded, 0)
    subscriber("SUBSCRIBE", "__keyevent@0__:set")
    first("CONFIG", "SET", "notify-keyspace-events", "E$")
    keys = keys_of(1, sharded.shards, 50)

    def write():
        first("MSET", *[word for key in keys for word in (key, "v")])
        assert [subscriber.read()[2].decode() for _ in keys] == keys

    assert messages(first, write) == 6  # three of them make the reply wait for the events (receipt.h)


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.parametrize("shards", [2, 16, 64])
def test_acknowledgements_of_appendfsync_always(new_server, shards):
    """Each owner gets a batch and returns it, is told of the commit unless it was the last, and tells the coordinator."""
    server = new_server(shards=shards, backend="epoll", args=ARGS | {"appendonly": "yes", "appendfsync": "always"})
    client = client_on(server, 0)
    keys, owners = remote_keys(server, 8)
    assert messages(client, lambda: client("SET", keys[0], "v")) == 3
    assert messages(client, lambda: client("MSET", *[word for key in keys for word in (key, "v")])) <= 4 * owners - 1
    assert messages(client, lambda: client("FLUSHALL")) <= 4 * shards
