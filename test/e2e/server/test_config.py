"""CONFIG and the effects of directives."""

import contextlib
import os
import shlex
import threading

import pytest

from support.resp import Closed, info_dict
from support.sentinel import Node
from support.wait import wait_for_info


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
    server = new_server(start=False, config_file=outer if is_included else pipe)
    client = server.start().client()
    assert client("CONFIG", "GET", "timeout")[1] == b"123"
    if is_included:
        assert client.pipeline("CONFIG SET hz 20", "CLIENT SETNAME sentinel-basalt-1", "CONFIG REWRITE") == ["OK"] * 3


def test_rewrite_does_not_repeat_a_user_from_a_pipe(new_server, tmp_path):
    """The next start would refuse the second declaration."""
    os.mkfifo(pipe := tmp_path / "pipe")
    (outer := tmp_path / "outer").write_text(f"include {pipe}\n")
    server = new_server(start=False, config_file=outer)
    for _ in range(2):
        threading.Thread(target=pipe.write_text, args=["user app on >secret ~* +get\n"], daemon=True).start()
        assert server.start().client().pipeline("CONFIG REWRITE", "AUTH app secret") == ["OK", "OK"]
        assert "user app" not in outer.read_text() and server.terminate() == 0


def test_rewrite_refuses_what_is_not_a_regular_file(new_server, tmp_path):
    (path := tmp_path / "basalt.conf").write_text("timeout 123\n")
    server = new_server(start=False, config_file=path)
    client = server.start().client()
    path.unlink()
    path.mkdir()
    assert client("CONFIG", "REWRITE") == "ERR Rewriting config file: it is not a regular file"


def test_unknown_flag_stops_the_start(new_server):
    server = new_server(start=False, args={"no-such-directive": "1"})
    server.start(wait=False)
    assert server.wait_for_exit() != 0
    assert "no-such-directive" in server.log()


def test_resetstat_zeroes_server_wide_counters(new_server):
    client = new_server(shards=2).client()
    for i in range(510):
        client("EVAL", f"return {i}", 0)
    client("SAVE")
    names = ("rdb_saves", "aof_rewrites", "evicted_scripts")
    assert [info_dict(client("INFO"))[name] for name in names] == ["1", "0", "10"]
    client("CONFIG", "RESETSTAT")
    assert [info_dict(client("INFO"))[name] for name in names] == ["0", "0", "0"]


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
