"""What the waits of the gate promise to clients (shards/request/gate/gate.c).

gate_promise_test.c covers every reason. These tests go through the features that close the gate."""

import contextlib
import socket

import pytest
from support.cluster import create_cluster
from support.no_reply import has_no_reply, send_and_confirm
from support.placement import keys_of
from support.replication import wait_for_replicas
from support.resp import Closed, Error, encode
from support.slot_migration import start_until  # noqa: F401
from support.wait import wait_for_info, wait_until

SHARDS = 4
QUEUE, COUNTER = "{b}queue", "{b}counter"
SLOW_SAVE = {"save": "3600 1", "rdb-key-save-delay": 1000}


def read_to_end(client):
    found = []
    with contextlib.suppress(Closed, ConnectionError):
        while True:
            found.append(client.reply())
    return found


# ---- the final snapshot ----

(LEFT,), (RIGHT,) = keys_of(1, SHARDS), keys_of(2, SHARDS)
BORROW = "local n = redis.call('incr', KEYS[1]) return redis.call('set', 'job:' .. n % 40, 1)"
LIBRARY = f"#!lua name=l\nredis.register_function('add', function(KEYS) {BORROW} end)"
SERIES = [("TS.CREATE", LEFT, "DUPLICATE_POLICY", "SUM"), ("TS.CREATE", RIGHT),
          ("TS.CREATERULE", LEFT, RIGHT, "AGGREGATION", "sum", 1)]


def read_counter(client):
    return int(client("GET", LEFT))


def sum_series(client):
    return sum(float(value) for _, value in client("TS.RANGE", LEFT, "-", "+"))


# Requests that take their place in the serial order some time after their admission: the preparation, the commands of
# request n, and a function that counts the requests which have taken effect.
LATE_WRITES = {
    "script": ([], lambda n: [("EVAL", BORROW, 1, LEFT)], read_counter),
    "function": ([("FUNCTION", "LOAD", LIBRARY)], lambda n: [("FCALL", "add", 1, LEFT)], read_counter),
    "exec with a script": ([], lambda n: [("MULTI",), ("EVAL", BORROW, 1, LEFT), ("EXEC",)], read_counter),
    "exec that holds clients": ([], lambda n: [("MULTI",), ("ACL", "SETUSER", "u"), ("INCR", LEFT), ("EXEC",)],
                                read_counter),
    "sample with a rule": (SERIES, lambda n: [("TS.ADD", LEFT, n + 1, 1)], sum_series),
}


@pytest.mark.parametrize("kind", LATE_WRITES)
def test_the_final_snapshot_has_every_acknowledged_write(new_server, kind):
    preparation, request, count_stored = LATE_WRITES[kind]
    server = new_server(shards=SHARDS, args=SLOW_SAVE)
    admin, writers = server.client(), [server.client() for _ in range(8)]
    admin.pipeline(*preparation, *[("SET", f"other:{i}", i) for i in range(100)])
    pipeline = b"".join(encode(*command) for n in range(2000) for command in request(n))
    for writer in writers:
        writer.send_raw(pipeline)
    replies = [[writer.reply() for _ in request(0)] for writer in writers]
    admin.send("SHUTDOWN")
    for writer, own in zip(writers, replies, strict=True):
        own += read_to_end(writer)
    assert server.wait_for_exit() == 0
    assert not [reply for own in replies for reply in own if isinstance(reply, Error)]
    assert count_stored(server.start().client()) >= sum(len(own) // len(request(0)) for own in replies)


# ---- clients that leave during a wait ----

def with_lagging_replica(new_server, args=None):
    """Returns a primary with one job in its queue, which its replica does not apply."""
    server, replica = new_server(shards=SHARDS, args=args), new_server().client()
    admin = server.client()
    replica("REPLICAOF", "127.0.0.1", server.port)
    wait_for_replicas(admin, 1)
    assert admin.pipeline("SET synced 1", "WAIT 1 0") == ["OK", 1]
    replica("CLIENT", "PAUSE", 600000, "WRITE")
    admin("RPUSH", QUEUE, "job")
    return server, admin


@contextlib.contextmanager
def client_pause(new_server, request):
    server = new_server(shards=SHARDS)
    admin = server.client()
    admin.pipeline(("RPUSH", QUEUE, "job"), "CLIENT PAUSE 600000 WRITE")
    yield server, admin
    admin("CLIENT", "UNPAUSE")


@contextlib.contextmanager
def failover(new_server, request):
    server, admin = with_lagging_replica(new_server)
    assert admin("FAILOVER") == "OK"
    yield server, admin
    assert admin("FAILOVER", "ABORT") == "OK"


@contextlib.contextmanager
def shutdown_with_a_replica(new_server, request):
    server, admin = with_lagging_replica(new_server)
    admin("CONFIG", "SET", "shutdown-timeout", 600)
    server.client().send("SHUTDOWN")
    wait_until(lambda: b"shutdown_in_milliseconds" in admin("INFO", "server"))
    yield server, admin
    assert admin("SHUTDOWN", "ABORT") == "OK"


@contextlib.contextmanager
def slot_handoff(new_server, request):
    timeout = "cluster-slot-migration-write-pause-timeout"
    source, dest = create_cluster(new_server, 2, args={timeout: 600000})
    source("RPUSH", QUEUE, "job")
    request.getfixturevalue("start_until")(source, dest, "STREAM-EOF")
    yield source.server, source.client
    source("CONFIG", "SET", timeout, 0)


@contextlib.contextmanager
def final_snapshot(new_server, request):
    server = new_server(shards=SHARDS, args=SLOW_SAVE | {"rdb-key-save-delay": 100000})
    admin = server.client()
    admin.pipeline(("RPUSH", QUEUE, "job"), *[("SET", f"other:{i}", i) for i in range(2000)])
    server.client().send("SHUTDOWN")
    wait_until(lambda: list(server.data_dir.glob("*.rdb*")))
    yield server, admin
    assert admin("SHUTDOWN", "ABORT") == "OK"


@contextlib.contextmanager
def migrate(new_server, request):
    server = new_server(shards=SHARDS)
    admin = server.client()
    admin("RPUSH", QUEUE, "job")
    with socket.create_server(("127.0.0.1", 0)) as target:
        server.client().send("MIGRATE", *target.getsockname(), "", 0, 600000, "KEYS", QUEUE, COUNTER)
        with target.accept()[0] as link:
            link.recv(1)
            yield server, admin


def leave(server, admin, first, *rest):
    """Gives a connection that has sent the commands, and then the end of its input."""
    client = server.client()
    send_and_confirm(admin, client, *first)
    client.send_raw(b"".join(encode(*command) for command in rest))
    client.sock.shutdown(socket.SHUT_WR)
    return client


KINDS_OF_WORK = [
    [("BLPOP", QUEUE, 0)],
    [("BLPOP", QUEUE, 0), ("SET", COUNTER, bytes(2 << 20))],  # the end of its input lies far behind
    [("LPOP", QUEUE), ("INCR", COUNTER)],
    [("EVAL", "return redis.call('incr', KEYS[1])", 1, COUNTER)],
    [("MULTI",), ("INCR", COUNTER), ("EXEC",)],
]


@pytest.mark.parametrize("pause", [client_pause, failover, shutdown_with_a_replica, slot_handoff])
def test_a_client_that_leaves_during_a_pause_of_redis_runs_nothing(new_server, request, pause):
    with pause(new_server, request) as (server, admin):
        stayer = server.client()
        send_and_confirm(admin, stayer, "INCR", COUNTER)
        for commands in KINDS_OF_WORK:
            assert set(read_to_end(leave(server, admin, *commands))) <= {"OK", "QUEUED"}
        assert has_no_reply(admin, stayer)
    assert stayer.reply() == 1
    assert admin.pipeline(("LLEN", QUEUE), ("GET", COUNTER)) == [1, b"1"]


def test_a_client_that_leaves_during_a_manual_cluster_failover_is_closed(new_server):
    primary, replica = create_cluster(new_server, 1, 1)
    replica("CLIENT", "PAUSE", 600000, "WRITE")
    primary("RPUSH", QUEUE, "job")
    assert replica("CLUSTER", "FAILOVER") == "OK"
    wait_until(lambda: "Role changed" in primary.server.log())
    assert read_to_end(leave(primary.server, primary.client, ("BLPOP", QUEUE, 0))) == []
    assert primary("LLEN", QUEUE) == 1


def test_a_failover_counts_the_clients_that_it_pauses_as_blocked(new_server, request):
    with failover(new_server, request) as (server, admin):
        server.client().send("INCR", COUNTER)
        wait_for_info(admin, "clients", "blocked_clients", 1)


@pytest.mark.parametrize("wait", [final_snapshot, migrate])
def test_behind_any_other_wait_the_writes_of_such_a_client_run(new_server, request, wait):
    """Redis would have run them. Only a last blocking pop is cancelled, because its element would be lost."""
    with wait(new_server, request) as (server, admin):
        assert read_to_end(leave(server, admin, ("BLPOP", QUEUE, 0))) == []
        pipeline = leave(server, admin, *[("INCR", COUNTER)] * 100)
        popper = leave(server, admin, ("BLPOP", QUEUE, 0), ("RPUSH", QUEUE, "next"))
        assert has_no_reply(admin, pipeline, popper)
    assert read_to_end(pipeline) == list(range(1, 101))
    assert read_to_end(popper) == [[QUEUE.encode(), b"job"], 1]
