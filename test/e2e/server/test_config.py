"""CONFIG and the effects of directives."""

import contextlib
import os
import shlex
import threading
import time

import pytest

from support.resp import Closed, Error, Map, info_dict
from support.sentinel import Node
from support.wait import wait_for_info, wait_until


@pytest.mark.smoke
def test_config_get_by_patterns(client):
    reply = client("CONFIG", "GET", "maxmemory*")
    pairs = reply.as_dict() if isinstance(reply, Map) else dict(zip(reply[::2], reply[1::2]))
    assert {b"maxmemory", b"maxmemory-policy", b"maxmemory-samples"} <= set(pairs)


@pytest.mark.smoke
def test_every_directive_accepts_its_current_value(server):
    client = server.client()
    pairs = client("CONFIG", "GET", "*")
    pairs = dict(zip(pairs[::2], pairs[1::2]))
    assert len(pairs) > 100
    refused = {}
    for name, value in pairs.items():
        reply = client("CONFIG", "SET", name, value)
        if reply != "OK":
            refused[name.decode()] = str(reply)
    assert all("immutable" in text or "protected" in text for text in refused.values()), refused
    again = client("CONFIG", "GET", "*")
    assert dict(zip(again[::2], again[1::2])) == pairs


@pytest.mark.smoke
def test_setting_multiple_directives_is_atomic(client):
    assert isinstance(client("CONFIG", "SET", "timeout", "77", "maxmemory-policy", "nosuch"), Error)
    assert client.do("CONFIG GET timeout") in ([b"timeout", b"0"], [(b"timeout", b"0")])


def test_rewrite_keeps_comments_and_changes(new_server, tmp_path):
    config = tmp_path / "basalt.conf"
    config.write_text("# a comment of mine\nmaxmemory 100mb\ntimeout 0\n")
    server = new_server(start=False, shards=2)
    server.command = lambda plain=server.command: [plain()[0], str(config), *plain()[1:]]
    server.start()
    client = server.client()
    assert client("CONFIG", "GET", "maxmemory") == [b"maxmemory", b"104857600"]
    assert client("CONFIG", "SET", "timeout", "123") == "OK"
    assert client("CONFIG", "REWRITE") == "OK"
    text = config.read_text()
    assert "# a comment of mine" in text
    assert "timeout 123" in text
    assert "maxmemory 100mb" in text or "maxmemory 104857600" in text
    server.terminate()
    server.start()
    assert server.client()("CONFIG", "GET", "timeout") == [b"timeout", b"123"]


@pytest.fixture
def including():
    """A server that is not started yet. It declares users in a nested, relative include and on its command line."""
    node = Node(["shards 1", "dir etc", "include *.inc", "user own on role=reader"], flags=["--user", "given", "on"])
    (node.data_dir / "outer.inc").write_text("role reader +ping\ninclude users\n")
    (node.data_dir / "users").write_text("USER app on >secret role=reader (+info)\nuser default on nopass ~* &* +@all\n")
    yield node
    node.stop()


@pytest.mark.parametrize("flags, save", [([], "CONFIG REWRITE"), (["--sentinel"], "SENTINEL FLUSHCONFIG")])
def test_a_rewritten_file_loads_beside_users_that_are_declared_elsewhere(including, flags, save):
    """Redis 8.8.0 declares them again, and then refuses to start."""
    including.flags += flags
    assert including.start().client().pipeline("ACL SETUSER reader on", save) == ["OK", "OK"]
    users = including("ACL", "LIST")
    assert including.terminate() == 0
    assert including.start()("ACL", "LIST") == users


@pytest.mark.parametrize("change", ["ACL SETUSER app off", "ACL DELUSER app", "ACL SETUSER default >new"])
def test_rewrite_fails_while_a_restart_would_undo_the_change_of_an_included_user(including, change):
    """Redis 8.8.0 replies OK."""
    client, before = including.start().client(), including.file.read_text()
    assert "differs from its declaration" in client.pipeline(change, "CONFIG REWRITE")[1]
    assert including.file.read_text() == before
    (including.data_dir / "users").write_bytes(b"".join(line for line in client("ACL", "LIST") if line.startswith(b"user app")))
    assert client("CONFIG", "REWRITE") == "OK"


@pytest.mark.parametrize("change", ["ACL SETUSER app off", "ACL DELUSER app", "ACL SETUSER default >new"])
def test_a_failover_saves_the_directives_beside_the_change_of_an_included_user(including, change):
    """Redis 8.8.0 saves them too, but declares the user again, and then refuses to start."""
    client, users = including.start().client(), including("ACL", "LIST")
    client.pipeline("ACL SETUSER new on", change, "CONFIG SET timeout 123", "CLIENT SETNAME sentinel-basalt-1")
    assert client("CONFIG", "REWRITE") == "OK" and "differs from its declaration" in including.log()
    assert including.terminate() == 0
    assert including.start()("CONFIG", "GET", "timeout")[1] == b"123" and including("ACL", "LIST") == users


@pytest.mark.parametrize("change, edit", [("ACL SETUSER app on", "aclfile users"),
                                          ("CONFIG SET maxmemory 50mb", "db-maxmemory 1 80mb noeviction"),
                                          ("CONFIG SET db-maxmemory '1 80mb noeviction'", "maxmemory 50mb"),
                                          ("CONFIG SET db-maxmemory '9 80mb noeviction'", "databases 2")])
def test_a_failover_saves_no_change_that_an_edit_of_the_file_excludes(change, edit):
    """The server would not start with both. Redis 8.8.0 undoes the edit instead."""
    with contextlib.ExitStack() as stack:
        node = Node(["shards 1"])
        stack.callback(node.stop)
        (node.data_dir / "users").touch()
        client = node.start().client()
        assert client.pipeline(shlex.split(change), "CONFIG SET timeout 123", "CLIENT SETNAME sentinel-basalt-1") == ["OK"] * 3
        node.file.write_text(f"{node.file.read_text()}{edit}\n")
        assert client("CONFIG", "REWRITE") == "OK" and node.terminate() == 0
        assert node.start()("CONFIG", "GET", "timeout")[1] == b"123" and edit in node.file.read_text()


@pytest.mark.parametrize("is_included", [False, True])
def test_a_named_pipe_is_read_only_once(new_server, tmp_path, is_included):
    """As in Redis 8.8.0. Tools pass secrets that way."""
    os.mkfifo(pipe := tmp_path / "pipe")
    (outer := tmp_path / "outer").write_text(f"include {pipe}\n")
    threading.Thread(target=pipe.write_text, args=["timeout 123\n"], daemon=True).start()
    server = new_server(start=False, shards=1)
    server.command = lambda plain=server.command: [plain()[0], str(outer if is_included else pipe), *plain()[1:]]
    client = server.start().client()
    assert client("CONFIG", "GET", "timeout")[1] == b"123"
    if is_included:
        assert client.pipeline("CONFIG SET hz 20", "CLIENT SETNAME sentinel-basalt-1", "CONFIG REWRITE") == ["OK"] * 3


def test_rewrite_does_not_repeat_a_user_from_a_pipe(new_server, tmp_path):
    """The next start would refuse the second declaration."""
    os.mkfifo(pipe := tmp_path / "pipe")
    (outer := tmp_path / "outer").write_text(f"include {pipe}\n")
    server = new_server(start=False, shards=1)
    server.command = lambda plain=server.command: [plain()[0], str(outer), *plain()[1:]]
    for _ in range(2):
        threading.Thread(target=pipe.write_text, args=["user app on >secret ~* +get\n"], daemon=True).start()
        assert server.start().client().pipeline("CONFIG REWRITE", "AUTH app secret") == ["OK", "OK"]
        assert "user app" not in outer.read_text() and server.terminate() == 0


def test_rewrite_refuses_what_is_not_a_regular_file(new_server, tmp_path):
    (path := tmp_path / "basalt.conf").write_text("timeout 123\n")
    server = new_server(start=False)
    server.command = lambda plain=server.command: [plain()[0], str(path), *plain()[1:]]
    client = server.start().client()
    path.unlink()
    path.mkdir()
    assert client("CONFIG", "REWRITE") == "ERR Rewriting config file: it is not a regular file"


def test_rewrite_without_a_file_is_an_error(new_server):
    client = new_server().client()
    reply = client("CONFIG", "REWRITE")
    assert isinstance(reply, Error) and "without a config file" in reply


def test_unknown_flag_stops_the_start(new_server):
    server = new_server(start=False, args={"no-such-directive": "1"})
    server.start(wait=False)
    assert server.wait_for_exit() != 0
    assert "no-such-directive" in server.log()


def test_resetstat_zeroes_counters(new_server):
    client = new_server(shards=2).client()
    for i in range(50):
        client("SET", f"k{i}", "v")
        client("GET", f"k{i}")
        client("GET", "missing")
    before = info_dict(client("INFO", "stats"))
    assert int(before["keyspace_hits"]) == 50
    assert int(before["keyspace_misses"]) == 50
    assert int(before["total_commands_processed"]) >= 150
    assert client("CONFIG", "RESETSTAT") == "OK"
    after = info_dict(client("INFO", "stats"))
    assert int(after["keyspace_hits"]) == 0
    assert int(after["total_commands_processed"]) < 10


def test_resetstat_zeroes_server_wide_counters(new_server):
    client = new_server(shards=2).client()
    for i in range(510):
        client("EVAL", f"return {i}", 0)
    client("SAVE")
    names = ("rdb_saves", "aof_rewrites", "evicted_scripts")
    assert [info_dict(client("INFO"))[name] for name in names] == ["1", "0", "10"]
    client("CONFIG", "RESETSTAT")
    assert [info_dict(client("INFO"))[name] for name in names] == ["0", "0", "0"]


def test_maxclients_rejects_with_an_error(new_server):
    server = new_server(shards=2, args={"maxclients": "10"})
    crowd = [server.client()]
    wait_for_info(crowd[0], "clients", "connected_clients", 1)  # the readiness probe has disconnected
    crowd += [server.client() for _ in range(9)]
    for client in crowd:
        assert client("PING") == "PONG"
    extra = server.client()
    assert extra.reply() == "ERR max number of clients reached"
    assert extra.is_closed()
    crowd.pop().close()

    def is_admitted():
        with contextlib.suppress(Closed, OSError):
            return server.client()("PING") == "PONG"

    wait_until(is_admitted)


def test_maxclients_counts_over_all_shards(new_server):
    server = new_server(shards=7, args={"maxclients": "20"})
    crowd = [server.client()]
    wait_for_info(crowd[0], "clients", "connected_clients", 1)  # the connection that has awaited the start is gone
    crowd += [server.client() for _ in range(39)]
    served = 0
    for client in crowd:
        try:
            client.send("PING")
            served += client.reply() == "PONG"
        except (Closed, OSError):
            pass
    assert served == 20


def test_idle_clients_are_disconnected(new_server):
    server = new_server(shards=2, args={"timeout": "1"})
    busy, idle = server.client(), server.client()
    wait_until(lambda: busy("PING") == "PONG" and idle.is_closed(0.01))
    assert busy("PING") == "PONG"


def test_password_from_the_command_line(new_server):
    server = new_server(shards=2, args={"requirepass": "sesame"})
    client = server.client()
    assert client("GET", "k") == "NOAUTH Authentication required."
    assert client("AUTH", "wrong").code == "WRONGPASS"
    assert client("AUTH", "sesame") == "OK"
    assert client("GET", "k") is None
    assert "sesame" not in server.log()


def test_unauthenticated_request_size_is_limited(new_server):
    server = new_server(args={"requirepass": "sesame"})
    client = server.client()
    client.send_raw(b"*1000\r\n")
    assert client.reply() == "ERR Protocol error: unauthenticated multibulk length"
    assert client.is_closed()
    client = server.client()
    client.send_raw(b"*1\r\n$20000\r\n")
    assert client.reply() == "ERR Protocol error: unauthenticated bulk length"
    assert client.is_closed()


def test_protected_mode_rejects_remote_clients(new_server):
    """Connects from a non-loopback address, if the host has one."""
    import socket
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("192.0.2.1", 9))
            address = probe.getsockname()[0]
        except OSError:
            pytest.skip("no non-loopback address")
    if address.startswith("127."):
        pytest.skip("no non-loopback address")
    server = new_server(shards=2, args={"bind": "0.0.0.0", "protected-mode": "yes"})
    from support.resp import Client
    remote = Client(server.port, host=address)
    try:
        reply = remote.reply()
        assert isinstance(reply, Error) and reply.code == "DENIED"
        assert remote.is_closed()
    finally:
        remote.close()
    server.client()("CONFIG", "SET", "protected-mode", "no")
    with Client(server.port, host=address) as allowed_remote:
        assert allowed_remote("PING") == "PONG"


def test_slowlog_records_slow_commands(new_server):
    client = new_server(shards=2, args={"slowlog-log-slower-than": "0", "slowlog-max-len": "5"}).client()
    client("SLOWLOG", "RESET")
    client("CLIENT", "SETNAME", "tester")
    for i in range(8):
        client("SET", f"slow{i}", "v" * 200)
    entries = client("SLOWLOG", "GET", "-1")
    assert len(entries) == 5
    assert client("SLOWLOG", "LEN") == 5
    newest = [entry for entry in entries if entry[3][0].upper() == b"SET"][0]
    assert newest[3][1] == b"slow7"
    assert newest[3][2].startswith(b"v" * 100) and b"more bytes" in newest[3][2]
    assert abs(newest[1] - time.time()) < 60
    assert newest[2] >= 0
    assert newest[4].startswith(b"127.0.0.1:")
    assert newest[5] == b"tester"
    ids = [entry[0] for entry in entries]
    assert ids == sorted(ids, reverse=True)
    client("CONFIG", "SET", "slowlog-log-slower-than", "-1")
    client("SLOWLOG", "RESET")
    client("GET", "k")
    assert client("SLOWLOG", "LEN") == 0


def test_slowlog_hides_passwords(new_server):
    client = new_server(args={"slowlog-log-slower-than": "0"}).client()
    client("AUTH", "default", "very-secret")
    client("CONFIG", "SET", "requirepass", "very-secret")
    client("CONFIG", "SET", "requirepass", "")
    assert b"very-secret" not in repr(client("SLOWLOG", "GET", "-1")).encode()


def test_latency_events_can_be_queried(new_server):
    client = new_server(shards=2, args={"latency-monitor-threshold": "60000"}).client()
    assert client("LATENCY", "RESET") == 0
    assert client("LATENCY", "LATEST") == []
    assert client("LATENCY", "HISTORY", "command") == []
    histogram = client("LATENCY", "HISTOGRAM", "set")
    assert isinstance(histogram, list)
