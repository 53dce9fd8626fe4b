"""Closing a connection drops no command that was received and no reply that can be delivered.

Expected values are those of Redis 8.8.0, unless a test says that Basalt promises more."""

import socket
import struct
import time

import pytest

from support.resp import Closed, encode, info_dict
from support.wait import let_time_pass, wait_until

pytestmark = pytest.mark.parametrize("server", [(n, io) for n in (1, 4, 16) for io in ("io_uring", "epoll")],
                                     indirect=True, ids=lambda pair: f"{pair[0]}-{pair[1]}")

BIG = 20 << 20  # more than the socket buffers hold


@pytest.fixture
def admin(server):
    return server.client()


def sets(count):
    return b"".join(encode("SET", f"k{i}", "v") for i in range(count))


def wait_for_clients(admin, field, count):
    wait_until(lambda: info_dict(admin("INFO", "clients"))[field] == str(count))


def half_close(client, data):
    """Sends the FIN in the same segment as the last bytes."""
    client.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
    client.send_raw(data)
    client.sock.shutdown(socket.SHUT_WR)
    return client


def reset(client):
    client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    client.close()


def replies(client):
    """Reads until the server closes the connection."""
    found = []
    with pytest.raises(Closed):
        while True:
            found.append(client.read())
    assert not client.buffer
    return found


def test_a_health_check_is_answered(server):
    for _ in range(10):
        assert replies(half_close(server.client(), b"PING\r\n")) == ["PONG"]
        [info] = replies(half_close(server.client(), b"INFO\r\n"))
        assert b"used_memory" in info


@pytest.mark.parametrize("tail, expected", [
    (b"", []),
    (b"*3\r\n$3\r\nSET\r\n$1\r\nx\r\n$5\r\nab", []),
    (b"MULTI\r\nSET x 1\r\n", ["OK", "QUEUED"]),
    (b"MULTI\r\nGET k1\r\nGET k2\r\nEXEC\r\n", ["OK", "QUEUED", "QUEUED", [b"v", b"v"]]),
    (b"QUIT\r\nSET x 1\r\n", ["OK"]),
    (b"*x\r\nSET x 1\r\n", ["ERR Protocol error: invalid multibulk length"]),
    (b"SUBSCRIBE c\r\n", [[b"subscribe", b"c", 1]]),
    (b"RPUSH b 1\r\nBLPOP a b 0\r\nPING\r\n", [1, [b"b", b"1"], "PONG"]),
    (b"BLPOP a 0\r\n", []),
    (b"BLPOP b 0\r\nSET x 1\r\n", []),
    (b"BLPOP a b 0\r\nSET x 1\r\n", []),
    (b"BLMOVE a b LEFT LEFT 0\r\nSET x 1\r\n", []),
    (b"WAIT 1 0\r\nSET x 1\r\n", []),
])
def test_a_pipeline_before_fin_is_executed_and_answered(server, admin, tail, expected):
    assert replies(half_close(server.client(), sets(200) + tail)) == ["OK"] * 200 + expected
    assert admin("DBSIZE") == 200


def test_muted_commands_before_close_are_executed(server, admin):
    with server.client() as client:
        client("PING")
        client.send_raw(b"CLIENT REPLY OFF\r\n" + sets(50000))
    wait_for_clients(admin, "connected_clients", 1)
    assert admin("DBSIZE") == 50000


def test_a_muted_quit_closes(server, admin):
    """More than Redis, which leaves the connection open."""
    client = server.client()
    client.send_raw(b"CLIENT REPLY OFF\r\n" + sets(200) + b"INFO\r\nQUIT\r\n")
    assert replies(client) == []
    assert admin("DBSIZE") == 200


def test_commands_before_a_reset_are_executed(server, admin):
    client = server.client()
    client("PING")
    client.send_raw(sets(400))
    reset(client)
    wait_for_clients(admin, "connected_clients", 1)
    assert admin("DBSIZE") == 400


def test_commands_are_executed_after_a_send_has_failed(server, admin):
    """More than Redis, which stops reading at the first failed write."""
    with server.client(unix=True) as client:
        client("PING")
        client.send_raw(sets(20000))
    wait_for_clients(admin, "connected_clients", 1)
    assert admin("DBSIZE") == 20000


@pytest.mark.parametrize("end", ["read", "reset", "kill"])
def test_a_large_reply_is_kept_after_fin(server, admin, end):
    """More than Redis, which drops what the socket has not taken when it reads the FIN."""
    admin("SETRANGE", "big", BIG - 1, "x")
    client = server.client()
    client_id = client("CLIENT", "ID")
    half_close(client, b"GET big\r\n").sock.recv(1, socket.MSG_PEEK)
    if end == "read":
        assert [len(reply) for reply in replies(client)] == [BIG]
    elif end == "reset":
        reset(client)
    else:
        assert admin("CLIENT", "KILL", "ID", client_id) == 1
    wait_for_clients(admin, "connected_clients", 1)


@pytest.mark.parametrize("behind", [1, 100000])
def test_a_blocked_client_that_leaves_pops_nothing(server, admin, behind):
    client = server.client()
    client.send_raw(sets(200) + b"BLPOP q 0\r\n" + encode("SET", "x", "v") * behind)
    wait_for_clients(admin, "blocked_clients", 1)
    assert replies(half_close(client, b"")) == ["OK"] * 200
    assert admin.pipeline("RPUSH q job", "LLEN q", "EXISTS x") == [1, 1, 0]


def test_a_long_pipeline_behind_a_blocked_command_runs_when_it_is_served(server, admin):
    client = server.client()
    client.send_raw(b"BLPOP q 0\r\n" + encode("APPEND", "x", "v" * 500) * 4000)
    admin("RPUSH", "q", "job")
    assert client.read() == [b"q", b"job"]
    assert [client.read() for _ in range(4000)] == list(range(500, 2000001, 500))


def test_a_paused_client_that_leaves_pops_nothing(server, admin):
    admin.pipeline("RPUSH q job", "CLIENT PAUSE 100000 WRITE")
    assert replies(half_close(server.client(), b"LLEN q\r\nLPOP q\r\n")) == [1]
    assert admin.pipeline("CLIENT UNPAUSE", "LLEN q") == ["OK", 1]


def test_nothing_runs_after_a_client_has_killed_itself(server, admin):
    client = server.client()
    client.send_raw(sets(200) + encode("CLIENT", "KILL", "ID", client("CLIENT", "ID"), "SKIPME", "no") + b"SET x 1\r\n")
    assert replies(client) == ["OK"] * 200 + [1]
    assert admin("DBSIZE") == 200


def test_fin_during_a_busy_script(server, admin):
    admin("CONFIG", "SET", "busy-reply-threshold", 10)
    client = server.client()
    client.send("EVAL", "while true do end", 1, "a")
    wait_until(lambda: admin("PING") != "PONG")
    half_close(client, sets(200))
    other = replies(half_close(server.client(), b"PING\r\n"))
    assert admin("SCRIPT", "KILL") == "OK"
    killed, *rest = replies(client)
    assert "killed" in killed and rest == ["OK"] * 200
    assert [reply.code for reply in other] == ["BUSY"]


@pytest.mark.axes("fsync")
@pytest.mark.parametrize("fsync", ["always", "everysec"])
def test_replies_that_wait_for_the_aof_are_sent_and_shutdown_keeps_earlier_writes(server, new_server, fsync):
    own = new_server(shards=server.shards, backend=server.backend, args={"appendonly": "yes", "appendfsync": fsync})
    assert replies(half_close(own.client(), sets(200))) == ["OK"] * 200
    assert replies(half_close(own.client(), b"CLIENT REPLY OFF\r\n" + sets(300))) == []
    half_close(own.client(), sets(400) + b"SHUTDOWN\r\n")
    assert own.wait_for_exit() == 0
    assert own.start().client()("DBSIZE") == 400


@pytest.mark.parametrize("option", ["NOSAVE", "SAVE"])
def test_commands_behind_shutdown_do_not_run(server, new_server, option):
    own = new_server(shards=server.shards, backend=server.backend, args={"appendonly": "yes"})
    client = own.client()
    assert client("SET", "a", 1) == "OK"
    assert replies(half_close(client, f"SHUTDOWN {option}\r\nPING\r\nDEL a\r\n".encode())) == []
    assert own.wait_for_exit() == 0
    assert own.start().client()("GET", "a") == b"1"


def test_the_idle_timeout_spares_slow_readers_and_unblocked_clients(server, admin):
    admin("SETRANGE", "big", 2 * BIG, "x")
    blocked = [server.client() for _ in range(20)]
    for i, client in enumerate(blocked):
        client.send("BLPOP", "q", 1.2 + i / 200)
    reader = server.client(unix=True)
    reader.send("GET", "big")
    left = 2 * BIG - len(reader.sock.recv(1))
    admin("CONFIG", "SET", "timeout", 1, "hz", 500)
    slow_until = time.monotonic() + 1.4
    while left > 0:
        data = reader.sock.recv(1 << 18)
        assert data
        left -= len(data)
        if time.monotonic() < slow_until:
            let_time_pass(0.02, "the client reads slowly")
    assert [client.read() for client in blocked] == [None] * 20
