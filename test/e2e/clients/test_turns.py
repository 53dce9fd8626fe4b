"""A client that streams commands does not keep the others waiting.

Redis 8.8.0 reads 16 kB from a client and then serves the others: beside a stream of SINTERCARD and INCR, it runs at most
754 pairs before a GET. The tests count commands too. The server is suspended while all clients send, so the order
of execution does not depend on how fast they are."""

import contextlib
import itertools
import socket

import pytest

from support import stall
from support.placement import client_on, keys_of
from support.resp import encode, info_dict
from support.wait import suspended, wait_until

TURN_US = 20  # a slow command takes longer in any build, so each turn has one
MEMBERS = 3000
PAIRS = 60
ARGS = {"client-turn-us": TURN_US, "move-clients": "no"}
TRANSPORTS = {"io_uring": {}, "epoll": {"backend": "epoll"}, "tls": {"tls": True}}
SCRIPT = "redis.call('SINTERCARD', 2, KEYS[1], KEYS[1])"


def make_set(server, shard):
    """Returns a hash tag of that shard. The key TAGs holds a large set."""
    tag = "{" + keys_of(shard, server.shards)[0] + "}"
    with server.client() as client:
        client("SADD", tag + "s", *range(10**6, 10**6 + MEMBERS))
    return tag


def slow_command(kind, tag, other_tag=None):
    if kind == "script":
        return encode("EVAL", SCRIPT, 1, tag + "s")
    return encode("SINTERCARD", 2, tag + "s", (other_tag or tag) + "s")


def positions(server, clients, pair, pairs=PAIRS):
    """Each client sends the pair many times. Returns, for each, the replies to the second command: a shared counter."""
    with suspended(server):
        for client in clients:
            client.send_raw(pair * pairs)
    return [[client.reply() for _ in range(2 * pairs)][1::2] for client in clients]


def longest_run(lists):
    """The most consecutive positions of one client, before the first client has finished."""
    end = min(own[-1] for own in lists)
    order = sorted((position, number) for number, own in enumerate(lists) for position in own if position <= end)
    return max(len(list(run)) for _, run in itertools.groupby(number for _, number in order))


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.not_with("flash", reason="counts the slow commands in a client's turn, but one with a cold value runs after the turn")
@pytest.mark.axes("transport")
@pytest.mark.parametrize("transport", TRANSPORTS)
@pytest.mark.parametrize("kind", ["command", "script"])
def test_a_get_does_not_wait_for_a_stream_on_its_shard(new_server, transport, kind):
    server = new_server(args=ARGS, **TRANSPORTS[transport])
    tag = make_set(server, 0)
    streamer, neighbour = server.client(), server.client()
    assert streamer("SET", "n", 0) == "OK" and neighbour("PING") == "PONG"
    with suspended(server):
        streamer.send_raw((slow_command(kind, tag) + encode("INCR", "n")) * PAIRS)
        neighbour.send("GET", "n")
    assert int(neighbour.reply()) <= 3
    assert [streamer.reply() for _ in range(2 * PAIRS)][1::2] == list(range(1, PAIRS + 1))


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
def test_a_get_does_not_wait_for_a_stream_of_cheap_commands(new_server, backend):
    server = new_server(args=ARGS | {"client-turn-us": 1}, backend=backend)
    streamer, neighbour = server.client(), server.client()
    assert streamer("SET", "n", 0) == "OK" and neighbour("PING") == "PONG"
    with suspended(server):
        streamer.send_raw(encode("INCR", "n") * 2000)
        neighbour.send("GET", "n")
    assert int(neighbour.reply()) <= 200
    assert int(info_dict(neighbour("INFO", "stats"))["interrupted_pipelines"]) > 0


@pytest.mark.not_with("flash", reason="counts the slow commands in a client's turn, but one with a cold value runs after the turn")
@pytest.mark.axes("owner")
@pytest.mark.parametrize("owner", [0, 2], ids=["own shard", "other shard"])
@pytest.mark.parametrize("kind", ["command", "script"])
def test_streams_take_turns(new_server, owner, kind):
    server = new_server(shards=4, args=ARGS)
    tag = make_set(server, owner)
    clients = [client_on(server, 0) for _ in range(5)]
    lists = positions(server, clients, slow_command(kind, tag) + encode("INCR", tag + "n"))
    assert longest_run(lists) <= 4
    assert min(own[-1] for own in lists) > 4 * PAIRS  # all end at about the same time


@pytest.mark.axes("owner")
@pytest.mark.parametrize("owner", [0, 2], ids=["own shard", "other shard"])
@pytest.mark.parametrize("pairs, width", [(1, 1), (15, 1), (15, 40)])
def test_a_short_pipeline_on_one_shard_is_not_interrupted(new_server, owner, pairs, width):
    """Redis 8.8.0 runs all commands of one packet in a row, also slow ones and the first of a connection."""
    server = new_server(shards=4, args=ARGS)
    tag = make_set(server, owner)
    clients = [client_on(server, 0) for _ in range(3)]
    for own in positions(server, clients, slow_command("command", tag) + encode("RPUSH", tag + "q", *range(width)), pairs):
        assert own == list(range(own[0], own[0] + pairs * width, width))
    assert info_dict(clients[0]("INFO", "stats"))["interrupted_pipelines"] == "0"


def test_streams_of_cross_shard_transactions_take_turns(new_server):
    server = new_server(shards=4, args=ARGS)
    tags = make_set(server, 1), make_set(server, 2)
    clients = [client_on(server, 0) for _ in range(2)]
    assert longest_run(positions(server, clients, slow_command("command", *tags) + encode("INCR", tags[0] + "n"))) <= 10


@pytest.mark.parametrize("events, routed_max", [("", 2 * TURN_US * 4), ("K$", 1)], ids=["plain", "notifications"])
def test_a_stream_of_split_commands_stops_at_a_full_owner(new_server, events, routed_max):
    """The full owner is not that of the first key, which stands for a window of commands.

    A small part counts as a quarter of a microsecond. With keyspace notifications, its cost depends on the subscribers'
    patterns, so the first one counts as a whole turn."""
    server = new_server(shards=2, args=ARGS | stall.ARGS | {"notify-keyspace-events": events})
    (local,), (remote,) = keys_of(0, 2), keys_of(1, 2)
    streamer, observer = client_on(server, 0), client_on(server, 0)
    streamer.pipeline(*[("SET", remote, 0)] * 100)  # until it has seen short replies, a connection keeps few in flight
    with stall.stalled(server, 1):
        streamer.send_raw(b"".join(encode("MSET", local, n, remote, n) for n in range(1, 501)))
        wait_until(lambda: observer("GET", local) is not None)
        for _ in range(500):  # each takes an event loop iteration, in which the stream could advance
            routed = int(observer("GET", local))
    assert routed <= routed_max
    assert [streamer.reply() for _ in range(500)] == ["OK"] * 500


def test_a_slow_command_is_not_estimated_from_the_cheap_ones_before_it(new_server):
    server = new_server(shards=4, args=ARGS)
    tag = make_set(server, 2)
    clients = [client_on(server, 0) for _ in range(2)]
    for client in clients:
        client.pipeline(*[("HSET", tag + "h", "f", 1)] * 200)
    assert longest_run(positions(server, clients, slow_command("command", tag) + encode("INCR", tag + "n"))) <= 4


@pytest.mark.axes("owner")
@pytest.mark.parametrize("owner", [0, 2], ids=["own shard", "other shard"])
def test_a_waiting_stream_runs_to_its_end_after_fin(new_server, owner):
    server = new_server(shards=4, args=ARGS)
    tag = make_set(server, owner)
    client = client_on(server, 0)
    with suspended(server):
        client.send_raw((slow_command("command", tag) + encode("INCR", tag + "n")) * PAIRS)
        client.sock.shutdown(socket.SHUT_WR)
    assert [client.reply() for _ in range(2 * PAIRS)][-1] == PAIRS
    assert client.is_closed()


@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
def test_the_backlog_of_a_stream_stays_in_the_socket(new_server, backend):
    server = new_server(args=ARGS, backend=backend)
    tag = make_set(server, 0)
    streamer, admin = server.client(), server.client()
    streamer("CLIENT", "SETNAME", "streamer")
    commands = slow_command("command", tag) * 2000
    with suspended(server):
        streamer.send_raw(commands[:70_000])  # more than is read ahead
    streamer.reply()
    streamer.sock.setblocking(False)
    rest = memoryview((commands * 100)[70_000:])
    with suspended(server), contextlib.suppress(BlockingIOError):
        while rest:
            rest = rest[streamer.sock.send(rest):]
    fields = dict(field.split("=") for field in admin("CLIENT", "LIST", "NAME", "streamer").decode().split())
    assert int(fields["qbuf"]) <= 700_000  # the read-ahead and one receive, and as much that has already run


def test_a_client_that_waits_for_its_turn_is_not_shown_as_blocked(new_server):
    server = new_server(args=ARGS)
    tag = make_set(server, 0)
    streamer, admin = server.client(), server.client()
    assert streamer("CLIENT", "SETNAME", "streamer") == "OK" and admin("PING") == "PONG"
    with suspended(server):
        streamer.send_raw(slow_command("command", tag) * PAIRS)
        admin.send_raw((encode("CLIENT", "LIST", "NAME", "streamer") + encode("INFO", "clients")) * 3)
    for _ in range(3):
        assert b" flags=N " in admin.reply() and info_dict(admin.reply())["blocked_clients"] == "0"


@pytest.mark.parametrize("shards", [1, 4])
def test_a_replica_applies_its_stream_beside_a_streaming_client(new_server, shards):
    """The reader's pipeline shows how far the replica has got between its commands."""
    primary = new_server(shards=shards, args={"repl-diskless-sync-delay": 0})
    tag = make_set(primary, 0)
    replica = new_server(shards=shards, args=ARGS | {"replicaof": ["127.0.0.1", primary.port]})
    writer, streamer = primary.client(), client_on(replica, 0)
    assert writer("SET", tag + "n", 0) == "OK"
    wait_until(lambda: streamer("GET", tag + "n") == b"0")
    with suspended(replica):
        streamer.send_raw((slow_command("command", tag) + encode("GET", tag + "n")) * 5 * PAIRS)
        assert writer.pipeline(*[("INCR", tag + "n")] * 100)[-1] == 100
    assert [streamer.reply() for _ in range(10 * PAIRS)][-1] == b"100"


def test_script_kill_is_served_although_it_waits_for_a_full_owner(new_server):
    server = new_server(shards=4, args=ARGS | {"busy-reply-threshold": 50})
    key = keys_of(2, 4)[0]
    looping, killer = client_on(server, 0), client_on(server, 0)
    with suspended(server):
        looping.send("EVAL", "while true do end", 1, key)
    wait_until(lambda: killer("GET", key) is not None)
    replies = killer.pipeline(("HGET", key, "f"), ("HLEN", key), ("SCRIPT", "KILL"))
    assert [reply.split()[0] for reply in replies] == ["BUSY", "BUSY", "OK"]
    assert "killed" in looping.reply()
