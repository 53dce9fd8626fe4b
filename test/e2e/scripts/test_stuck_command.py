"""SHUTDOWN NOSAVE and SIGTERM end a server whose command never lets its shard answer. Redis 8.8 waits for the command."""

import signal

import pytest

from support import stall, tls
from support.placement import client_on, keys_of, shard_of
from support.resp import Client, Closed
from support.wait import wait_until

BUSY = "BUSY Redis is busy running a command. You can only call SHUTDOWN NOSAVE."
ARGS = {"busy-reply-threshold": "50", "enable-debug-command": "yes", **stall.ARGS}


def await_stuck(server, shard=0):
    wait_until(lambda: f"Shard {shard} is stuck" in server.log_since_start())


@pytest.mark.parametrize("shards, backend", [(1, "io_uring"), (4, "epoll")])
def test_a_later_client_shuts_down_with_permission_only(new_server, shards, backend):
    server = new_server(shards=shards, backend=backend, args={**ARGS, "appendonly": "yes"})
    runner = server.client()
    runner.pipeline("SET a 1", "ACL SETUSER app on >p +@all -shutdown", "ACL SETUSER admin on >q +shutdown")
    runner.pipeline("ACL SETUSER default off", "MULTI", "SET b 1", "DEBUG SLEEP 1000")
    runner.send("EXEC")
    await_stuck(server)
    late = server.client()
    assert late.pipeline("PING", "SHUTDOWN", "SHUTDOWN NOSAVE SAFE", "NOSUCH") == [BUSY] * 4
    lines = ["SHUTDOWN NOSAVE", "AUTH admin p", "SHUTDOWN NOSAVE", "AUTH app p", "SHUTDOWN NOSAVE", "AUTH admin q"]
    assert [reply.split()[0] for reply in late.pipeline(*lines)] == ["NOAUTH", "WRONGPASS", "NOAUTH", "OK", "NOPERM", "OK"]
    late.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0
    server.start()
    assert server.client()("MGET", "a", "b") == [b"1", None]


def test_a_client_of_another_shard_shuts_down(new_server):
    server = new_server(shards=2, args=ARGS)
    other = client_on(server, 1)
    with stall.stalled(server, 0):
        other.send("SHUTDOWN", "NOSAVE")
        wait_until(lambda: "exiting immediately" in server.log_since_start())
    assert server.wait_for_exit() == 0


def test_a_transaction_that_holds_all_clients_does_not_delay_the_shutdown(new_server):
    """A transaction with an administrative command makes other clients wait until it has run on all shards."""
    server = new_server(shards=2, args=ARGS)
    holder = client_on(server, 0)
    assert holder.pipeline("ACL SETUSER admin on >q +shutdown", "MULTI", "ACL SETUSER app on", "SET a 1")[-1] == "QUEUED"
    with stall.stalled(server, 1):
        holder.send("EXEC")
        await_stuck(server, 1)
        late = server.client()
        assert late("AUTH", "admin", "q") == "OK"
        late.send("SHUTDOWN", "NOSAVE")
        wait_until(lambda: "exiting immediately" in server.log_since_start())
    assert server.wait_for_exit() == 0


def test_a_writing_script_that_is_not_yet_busy_does_not_outlast_the_shutdown(new_server):
    """The busy script lets the shutdown begin, and the server then accepts no second SHUTDOWN."""
    server = new_server(shards=2, args={**ARGS, "busy-reply-threshold": "500"})
    reader, writer, admin = client_on(server, 0), client_on(server, 1), client_on(server, 0)
    reader.send("EVAL", "while true do end", 1, *keys_of(0, 2))
    wait_until(lambda: admin("PING") != "PONG")
    script = "redis.call('SET', KEYS[1], 1) redis.log(redis.LOG_WARNING, 'it has written') while true do end"
    writer.send("EVAL", "#!lua\n" + script, 1, *keys_of(1, 2))
    wait_until(lambda: "it has written" in server.log_since_start())
    admin.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_new_clients_avoid_a_stuck_shard(new_server):
    server = new_server(shards=2, args=ARGS)
    waiting = client_on(server, 0)
    with stall.stalled(server, 1):
        waiting.send("GET", *keys_of(1, 2))  # a shard without work would only be resting
        await_stuck(server, 1)
        assert [server.client()("PING") for _ in range(4)] == ["PONG"] * 4


def test_an_http_request_is_closed_before_its_body(new_server):
    """As at any other time, and as in Redis 8.8 (networking.c, securityWarningCommand)."""
    server = new_server(shards=1, args=ARGS)
    with stall.stalled(server, 0):
        for head in b"POST / HTTP/1.1", b"Host: localhost":
            browser = server.client()
            browser.send_raw(head + b"\r\n\r\nPING\r\n")
            with pytest.raises(Closed):
                browser.reply()


def test_a_connection_outlasts_the_stall_unless_it_has_lost_its_multi(new_server):
    """The rest of that transaction would run as single commands."""
    server = new_server(shards=1, args=ARGS)
    with stall.stalled(server, 0):
        late, queueing = server.client(), server.client()
        assert late("PING") == BUSY
        assert queueing.pipeline("MULTI", "SET a 1") == [BUSY, BUSY]
    assert queueing.is_closed()
    wait_until(lambda: late("PING") == "PONG")
    assert shard_of(late) == 0


@pytest.mark.parametrize("save", ["", "3600 1"])
def test_sigterm_ends_a_stuck_server_only_if_nothing_has_to_be_saved(new_server, save):
    server = new_server(shards=1, args={**ARGS, "save": save})
    runner = server.client()
    runner.send("DEBUG", "SLEEP", 1000)
    await_stuck(server)
    server.process.send_signal(signal.SIGTERM)
    if save or server.flash_dir:  # a flash tier saves its keys
        wait_until(lambda: "Received SIGTERM" in server.log_since_start())
        late = server.client()
        assert [late("PING"), late("PING")] == [BUSY, BUSY]
        late.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0


def test_a_server_with_only_a_tls_port_shuts_down(new_server):
    server = new_server(shards=1, tls=True, args={**ARGS, "tls-auth-clients-user": "CN"})
    runner = server.client()
    rules = ["ACL SETUSER alice on +shutdown", "ACL SETUSER bob on +@all -shutdown", "ACL SETUSER default off"]
    assert runner.pipeline("CONFIG SET port 0", *rules) == ["OK"] * 4
    runner.send("DEBUG", "SLEEP", 1000)
    await_stuck(server)
    with pytest.raises((OSError, Closed)):
        Client(server.tls_port, tls=tls.context(None))("PING")
    assert [reply.split()[0] for reply in server.client().pipeline("SHUTDOWN NOSAVE", "AUTH bob x", "AUTH x x")] == ["NOAUTH", "WRONGPASS", "WRONGPASS"]
    assert server.log_since_start().count("AUTH has failed") == 1
    with Client(server.tls_port, tls=tls.context("bob")) as bob, Client(server.tls_port, tls=tls.context("alice")) as alice:
        assert bob("SHUTDOWN", "NOSAVE").code == "NOPERM"
        alice.send("SHUTDOWN", "NOSAVE")
        assert server.wait_for_exit() == 0


def test_a_tls_connection_is_closed_after_the_stall(new_server):
    server = new_server(shards=1, tls=True, args=ARGS)
    with stall.stalled(server, 0):
        late = server.client()
        assert late("PING") == BUSY
    assert late.is_closed() and server.client()("PING") == "PONG"


def test_shutdown_nosave_works_without_a_busy_threshold(new_server):
    server = new_server(shards=1, args={**ARGS, "busy-reply-threshold": "0"})
    server.client().send("DEBUG", "SLEEP", 1000)
    await_stuck(server)
    server.client().send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0
