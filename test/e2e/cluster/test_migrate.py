"""MIGRATE between standalone servers. Replies and the wire format are those of Redis 8.8.0."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.no_reply import has_no_reply, send_and_confirm
from support.replication import DEBUG, NEWER_PEERS, PEERS, RawReplica, info
from support.sample_data import commands_of, describe, fill
from support.server import REDIS, free_port
from support.wait import wait_until


def migrate(target, *options, db=0, timeout=30000):
    return ("MIGRATE", "127.0.0.1", target.port, "", db, timeout, *options)


class ManualTarget:
    """A target that replies only when told to."""

    def __init__(self, listener):
        listener.settimeout(30)
        self.listener, self.port = listener, listener.getsockname()[1]

    def receive(self, keys=1):
        self.sock, data = self.listener.accept()[0], b""
        self.sock.settimeout(30)
        self.sock.sendall(b"+OK\r\n")  # for SELECT
        while data.count(b"RESTORE") < keys:
            data += self.sock.recv(1 << 16)


@pytest.fixture
def manual():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield ManualTarget(listener)


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", PEERS)
def test_every_type_moves_to_a_peer_and_back(new_server, redis_7, peer):
    ours, theirs = new_server(shards=3, args=DEBUG), new_server(program=peer, args=DEBUG)
    client = ours.client()
    fill(client, commands_of(redis_7.client()))
    client("SET", "large", bytes(range(256)) * 8000)
    keys = client("KEYS", "*")
    client.pipeline(*[("PERSIST", key) for key in keys])  # TTLs are sent as relative times
    if peer != REDIS:
        client.do("HSETEX fields PXAT 99999999999999 FIELDS 1 a 1")
        keys.append("fields")
    before = describe(ours.client())
    assert client(*migrate(theirs, "KEYS", *keys)) == "OK"
    assert client("DBSIZE") == 0
    assert theirs.client()(*migrate(ours, "KEYS", *keys)) == "OK"
    assert describe(ours.client()) == before


@pytest.mark.parametrize("program", [None, *NEWER_PEERS[:1]])
def test_options_and_errors(new_server, program):
    client, target = new_server(program=program, shards=3).client(), new_server(args={"requirepass": "KEYS"})
    other = target.client()
    other.pipeline("AUTH KEYS", "SELECT 2", "SET b old")
    client.pipeline("MSET b 2 c 3", "SET a 1 EX 5000")
    assert client(*migrate(target, "KEYS", "missing")) == client(*migrate(target, "KEYS")) == "NOKEY"
    assert client(*migrate(target, "AUTH")) == "ERR syntax error"
    assert "must be set to the empty string" in client.do("MIGRATE host 1 a 0 0 KEYS a")
    assert "not an integer" in client.do("MIGRATE host 1 a zero 0")
    assert client("MIGRATE", "127.0.0.1", free_port(), "a", 0, 30000) == "IOERR error or timeout writing to target instance"
    assert "replied with error: NOAUTH" in client(*migrate(target, "KEYS", "a"))
    assert "WRONGPASS" in client(*migrate(target, "AUTH2", "nobody", "x", "KEYS", "a"))
    assert "BUSYKEY" in client(*migrate(target, "AUTH", "KEYS", "KEYS", "a", "b", "missing", db=2))
    assert client("MGET", "a", "b") == [None, b"2"] and 4000 < other("TTL", "a") <= 5000
    assert client(*migrate(target, "COPY", "REPLACE", "AUTH2", "default", "KEYS", "KEYS", "b", db=2)) == "OK"
    assert client("GET", "b") == other("GET", "b") == b"2"
    assert info(client, "migrate_cached_sockets") == "1"
    assert client.pipeline("INCR c", f"MIGRATE localhost {target.port} c 2 30000 AUTH KEYS", "INCR c") == [4, "OK", 1]
    assert other("GET", "c") == b"4"
    move_b, move_c = (migrate(target, "AUTH", "KEYS", "KEYS", key, db=3) for key in "bc")
    assert client.pipeline("MULTI", "GET b", move_b, move_c, move_b, "GET b", "EXEC")[-1] == [b"2", "OK", "OK", "NOKEY", None]


def test_a_refused_key_stays_and_nothing_reaches_another_database(new_server):
    client, target = new_server().client(), new_server(program=REDIS)
    client.pipeline("HSETEX h EX 5000 FIELDS 1 a 1", "SET k v")
    assert "DUMP payload version" in client(*migrate(target, "KEYS", "h"))
    assert "out of range" in client(*migrate(target, "KEYS", "k", db=99))
    assert "cannot run" in client.pipeline("MULTI", "SET k w", migrate(target, "KEYS", "k"), "EXEC")[3][1]
    assert "cannot run" in client("EVAL", "return redis.call(unpack(ARGV))", 0, *migrate(target, "KEYS", "k"))
    assert client.pipeline("MULTI", migrate(target, "KEYS", "k"), "UNKNOWN", "EXEC")[3].code == "EXECABORT"
    assert (client("DBSIZE"), target.client()("DBSIZE")) == (2, 0)


@pytest.mark.axes("other")
@pytest.mark.parametrize("other", ["SLOWLOG LEN", ("EVAL_RO", "return redis.call('DBSIZE')", 0)], ids=["administrative", "retried"])
def test_a_transaction_does_not_wait_for_its_own_migration(new_server, other):
    client, target = new_server(shards=4, args={"slowlog-log-slower-than": -1}).client(), new_server()
    client("SET", "k", "v")
    assert client.pipeline("MULTI", migrate(target, "KEYS", "k"), other, "EXEC")[-1] == ["OK", 0]
    assert (client("SET", "k", "w"), target.client()("GET", "k")) == ("OK", b"v")


def test_a_slow_target_delays_only_writes_to_the_moving_keys(new_server, manual):
    server = new_server(shards=2, args={"appendonly": "yes"})
    client, mover, writer = (server.client() for _ in range(3))
    client("SET", "k", 5)
    replica = RawReplica(server)
    mover.send(*migrate(manual, "KEYS", "k"))
    manual.receive()
    send_and_confirm(client, writer, "INCR", "k")
    assert has_no_reply(client, writer)
    assert client.pipeline("GET k", "SET {k}2 v", "DBSIZE") == [b"5", "OK", 2]
    manual.sock.sendall(b"+OK\r\n")
    assert (mover.reply(), writer.reply()) == ("OK", 1)
    assert replica.writes(client)[-2:] == ["DEL k", "INCR k"]
    server.kill()
    assert server.start().client()("GET", "k") == b"1"


@pytest.mark.axes("lines")
@pytest.mark.parametrize("lines", [("HSET k a 1 b 2", "HPEXPIRE k 1 FIELDS 1 a"), ("SADD k a b", "SPEXPIRE k 1 MEMBERS 1 a")], ids=["hash", "set"])
def test_a_key_moves_although_a_part_of_it_expires_meanwhile(new_server, manual, lines):
    server = new_server(args=DEBUG)
    client, mover = server.client(), server.client()
    client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", *lines)
    mover.send(*migrate(manual, "KEYS", "k"))
    manual.receive()
    client.do("DEBUG SET-ACTIVE-EXPIRE 1")
    wait_until(lambda: info(client, "expired_subkeys") == "1")
    manual.sock.sendall(b"+OK\r\n")
    assert (mover.reply(), client("DBSIZE")) == ("OK", 0)


def test_a_key_that_a_blocked_command_changes_meanwhile_is_kept(server, manual):
    client, mover, blocked = (server.client() for _ in range(3))
    client("RPUSH", "k", "a")
    blocked.send("BLMOVE", "source", "k", "LEFT", "RIGHT", 0)
    wait_until(lambda: info(client, "blocked_clients") == "1")
    mover.send(*migrate(manual, "KEYS", "k"))
    manual.receive()
    client("RPUSH", "source", "b")
    assert blocked.reply() == b"b"
    manual.sock.sendall(b"+OK\r\n")
    assert mover.reply().code == "TRYAGAIN"
    assert client("LRANGE", "k", 0, -1) == [b"a", b"b"]


@pytest.mark.parametrize("replies, left", [(b"", 2), (b"+OK\r\n", 1), (b"+OK\r\n+O", 1), (b"HTTP/1.1 400\r\n\r\n", 2)])
def test_only_acknowledged_keys_are_deleted_when_the_target_fails(client, manual, replies, left):
    client("MSET", "a", 1, "b", 2)
    client.send(*migrate(manual, "KEYS", "a", "b"))
    manual.receive(2)
    manual.sock.sendall(replies)
    manual.sock.close()
    assert client.reply() == "IOERR error or timeout reading to target instance"
    assert client.pipeline("DBSIZE", "INCR b") == [left, 3]


def test_timeout_client_kill_and_shutdown_end_a_transfer(new_server, manual):
    server = new_server(shards=3)
    client, mover = server.client(), server.client()
    client("SET", "k", 1)
    mover.send(*migrate(manual, "KEYS", "k"))
    manual.receive()
    assert client("CLIENT", "KILL", "TYPE", "normal") >= 1
    manual.sock.sendall(b"-ERR no\r\n")
    assert client("INCR", "k") == 2
    assert client(*migrate(manual, "KEYS", "k", timeout=1)).code == "IOERR"
    client.send(*migrate(manual, "KEYS", "k", timeout=10**9))
    manual.receive()
    assert server.terminate() == 0


@pytest.mark.smoke
def test_concurrent_writes_end_up_on_exactly_one_side(new_server):
    source, target, keys = new_server(shards=4), new_server(shards=2), ["a", "b", "c"]

    def total(client):
        return sum(int(client("GETDEL", key) or 0) for key in keys)

    def move(db):
        client, other, moved = source.client(), target.client(), 0
        other("SELECT", db)
        for _ in range(40):
            assert client(*migrate(target, "KEYS", *keys, db=db)) in ("OK", "NOKEY")
            moved += total(other)
        return moved

    with ThreadPoolExecutor(2) as threads:
        movers, writer, written = [threads.submit(move, db) for db in (0, 1)], source.client(), 0
        while not all(mover.done() for mover in movers):
            writer.pipeline("INCR a", "MULTI", "INCR b", "INCR c", "EXEC", ("EVAL", "redis.call('incr', KEYS[1])", 1, "b"))
            written += 4
    assert sum(mover.result() for mover in movers) + total(writer) == written
