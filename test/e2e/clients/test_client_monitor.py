"""MONITOR shows the commands of all shards."""

import re
import time

import pytest

from support.no_reply import has_no_reply
from support.resp import Closed, Error, Status
from support.wait import wait_until

LINE = re.compile(r"^(\d+)\.(\d{6}) \[(\d+) ([^\]]+)\] (.*)$")


def monitor(server, resp=2):
    client = server.client(resp)
    assert client("MONITOR") == Status("OK")
    return client


def read_monitor_lines(client, count):
    """The next lines as (db, address, command)."""
    found = []
    for _ in range(count):
        match = LINE.match(client.read())
        assert abs(float(match[1]) - time.time()) < 60
        found.append((int(match[3]), match[4], match[5]))
    return found


@pytest.mark.smoke
def test_commands_of_one_client_are_shown_in_their_order(server):
    watcher, client = monitor(server), server.client()
    client.pipeline(*[("SET", f"k{i}", i) for i in range(50)])
    assert read_monitor_lines(watcher, 50) == [(0, client.address(), f'"SET" "k{i}" "{i}"') for i in range(50)]


def test_every_monitor_sees_the_clients_of_every_shard(server):
    watchers = [monitor(server) for _ in range(8)]
    clients = [server.client() for _ in range(8)]
    for i, client in enumerate(clients):
        client("SELECT", "2")
        client("GET", f"k{i}")
    expected = {(0, c.address(), '"SELECT" "2"') for c in clients}
    expected |= {(2, c.address(), f'"GET" "k{i}"') for i, c in enumerate(clients)}
    for watcher in watchers:
        assert set(read_monitor_lines(watcher, 16)) == expected


def test_a_cross_shard_command_is_shown_once(server):
    watcher, client = monitor(server), server.client()
    keys = [f"k{i}" for i in range(20)]
    client("MGET", *keys)
    client("PING")
    assert [line[2] for line in read_monitor_lines(watcher, 2)] == [" ".join(f'"{w}"' for w in ["MGET", *keys]), '"PING"']


def test_a_script_is_shown_before_its_calls(server):
    watcher, client = monitor(server), server.client()
    client("SELECT", 2)
    assert read_monitor_lines(watcher, 1) == [(0, client.address(), '"SELECT" "2"')]
    for key in ("a", "b", "c", "d"):
        client("EVAL", "redis.call('set', KEYS[1], ARGV[1])", 1, key, "v")
        assert read_monitor_lines(watcher, 2) == [(2, client.address(), f'"EVAL" "redis.call(\'set\', KEYS[1], ARGV[1])" "1" "{key}" "v"'),
                                     (2, "lua", f'"set" "{key}" "v"')]
    client("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function(keys) return redis.call('GET', keys[1]) end)")
    assert client("FCALL", "f", 1, "a") == b"v"
    assert [line[1:] for line in read_monitor_lines(watcher, 3)][1:] == [(client.address(), '"FCALL" "f" "1" "a"'), ("lua", '"GET" "a"')]


def test_calls_of_a_retried_script_are_shown_once(server):
    watcher, client = monitor(server), server.client()
    client("EVAL", "for i = 1, 20 do redis.call('incr', 'n' .. i) end", 0)
    client("ECHO", "end")
    lines = [line[2] for line in read_monitor_lines(watcher, 22)]
    assert lines[0].startswith('"EVAL"')
    assert lines[1:] == [f'"incr" "n{i}"' for i in range(1, 21)] + ['"ECHO" "end"']


def test_arguments_are_quoted(server):
    watcher, client = monitor(server), server.client()
    client("ECHO", b'a"b\\c\n\r\t\a\b\x00\xff~ ')
    assert read_monitor_lines(watcher, 1)[0][2] == r'"ECHO" "a\"b\\c\n\r\t\a\b\x00\xff~ "'


@pytest.mark.smoke
def test_passwords_and_admin_commands_are_not_shown(server):
    watcher, client = monitor(server), server.client()
    client("AUTH", "secret")
    client("AUTH", "default", "secret")
    client("HELLO", "2", "AUTH", "default", "secret")
    client("CONFIG", "GET", "port")
    client("CLIENT", "LIST")
    client("SET", "k")
    client("NOSUCH")
    client("PING")
    assert [line[2] for line in read_monitor_lines(watcher, 4)] == [
        '"AUTH" "(redacted)"', '"AUTH" "(redacted)" "(redacted)"', '"HELLO" "2" "AUTH" "(redacted)" "(redacted)"', '"PING"']


def test_the_monitor_sees_its_own_commands_after_the_ok(server):
    client = server.client()
    client.send_raw(b"PING\r\nMONITOR\r\nPING\r\n")
    assert [client.read(), client.read()] == ["PONG", "OK"]
    rest = {client.read(), client.read()}
    assert "PONG" in rest
    assert any(line.endswith(' "PING"') for line in rest)


def test_a_monitor_cannot_access_keys(server):
    watcher = monitor(server)
    assert watcher("GET", "k") == Error("ERR Replica can't interact with the keyspace")
    assert watcher("SET", "k", "v") == Error("ERR Replica can't interact with the keyspace")


def test_reset_and_quit_leave_monitor_mode(server):
    watcher, client = monitor(server), server.client()
    client("PING")
    read_monitor_lines(watcher, 1)
    watcher.send("RESET")
    replies = [watcher.read()]
    while replies[-1] != "RESET":
        replies.append(watcher.read())
    client("ECHO", "unseen")
    assert watcher("ECHO", "x") == b"x"
    assert has_no_reply(client, watcher)
    other = monitor(server)
    other.send("QUIT")
    while True:
        try:
            other.read()
        except Closed:
            break
    assert client("PING") == "PONG"


def test_a_monitor_is_listed_until_it_disconnects(server):
    watcher, client = monitor(server), server.client()
    assert b" flags=O " in client("CLIENT", "LIST")
    watcher.close()
    for _ in range(100):
        client("PING")
    wait_until(lambda: b" flags=O " not in client("CLIENT", "LIST"))


def test_a_unix_socket_is_shown_by_its_path(server):
    watcher, client = monitor(server), server.client(unix=True)
    client("PING")
    assert read_monitor_lines(watcher, 1)[0] == (0, f"unix:{server.unix_path}", '"PING"')


def test_output_limit_applies_to_monitors(server):
    control = server.client()
    assert control("CONFIG", "SET", "client-output-buffer-limit", "normal 1000000 0 0") == "OK"
    watcher, client = monitor(server), server.client()
    value = "x" * 100000
    for i in range(400):
        assert client("SET", f"k{i}", value) == "OK"
        if b" flags=O " not in control("CLIENT", "LIST"):
            break
    assert b" flags=O " not in control("CLIENT", "LIST")
    assert watcher.is_closed()
