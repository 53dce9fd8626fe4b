"""Each way to start a write meets each state that refuses writes (shards/request/gate/gate.c).

The error codes are those of Redis 8.8.0: processCommand in server.c, and scriptVerifyWriteCommandAllow in script.c."""

import os

import pytest

from support.replication import wait_for_replicas
from support.resp import Error
from support.server import free_port
from support.wait import suspended, wait_for_info

KEYS = [f"key:{i}" for i in range(8)]
SET = "return redis.call('set', KEYS[1], 1)"
LIBRARY = "#!lua name=l\nredis.register_function('write', function(keys) return redis.call('set', keys[1], 1) end)"
WRITES = {
    "command": ("SET", "a", 1),
    "several shards": ("MSET", *[word for key in KEYS for word in (key, 1)]),
    "script": ("EVAL", SET, 1, "a"),
    "script with flags": ("EVAL", "#!lua\n" + SET, 1, "a"),
    "script that reads other shards first": (
        "EVAL", "for i = 0, 7 do redis.call('get', 'key:' .. i) end return redis.call('set', 'a', 1)", 0),
    "function": ("FCALL", "write", 1, "a"),
}


def fail_a_snapshot(server, client):
    os.mkdir(server.data_dir / "dump.rdb")  # the file cannot be renamed over a directory
    client("CONFIG", "SET", "save", "3600 1")
    client("BGSAVE")
    wait_for_info(client, "persistence", "rdb_last_bgsave_status", "err")
    return "MISCONF", ("CONFIG", "SET", "save", "")


def ask_for_a_replica(server, client):
    client("CONFIG", "SET", "min-replicas-to-write", 1)
    return "NOREPLICAS", ("CONFIG", "SET", "min-replicas-to-write", 0)


def become_a_replica(server, client):
    client("REPLICAOF", "127.0.0.1", free_port())
    return "READONLY", ("REPLICAOF", "NO", "ONE")


def become_a_stale_replica(server, client):
    client("CONFIG", "SET", "replica-serve-stale-data", "no", "replica-read-only", "no")
    return "MASTERDOWN", become_a_replica(server, client)[1]


def first_error(replies):
    for reply in replies:
        if isinstance(reply, list):
            reply = first_error(reply)
        if isinstance(reply, Error):
            return reply
    return None


@pytest.mark.parametrize("shards", [1, 4])
@pytest.mark.parametrize("close", [fail_a_snapshot, ask_for_a_replica, become_a_replica, become_a_stale_replica])
def test_every_way_to_write_is_refused_until_the_reason_ends(new_server, shards, close):
    server = new_server(shards=shards)
    client = server.client()
    client("FUNCTION", "LOAD", LIBRARY)
    code, reopen = close(server, client)
    for name, write in WRITES.items():
        for replies in ([client(*write)], [client("MULTI"), client(*write), client("EXEC")]):
            error = first_error(replies)
            assert error is not None and error.code == code, (name, replies)
    assert client(*reopen) == "OK"
    assert client("DBSIZE") == 0
    for name, write in WRITES.items():
        assert client(*write) == "OK", name


@pytest.mark.parametrize("shards", [1, 4])
def test_a_script_may_read_after_a_failed_snapshot(new_server, shards):
    server = new_server(shards=shards)
    client = server.client()
    client("SET", "a", "old")
    _, reopen = fail_a_snapshot(server, client)
    script = "local refusal = redis.pcall('set', KEYS[1], 1) return {redis.call('get', KEYS[1]), refusal.err}"
    value, refusal = client("EVAL", script, 1, "a")
    assert value == b"old" and refusal.startswith(b"MISCONF")
    client(*reopen)


@pytest.mark.parametrize("shards", [1, 4])
@pytest.mark.parametrize("directive, code", [(("save", "3600 1"), "MISCONF"), (("min-replicas-to-write", 1), "NOREPLICAS")])
def test_an_unblocked_client_is_refused_and_takes_nothing(new_server, shards, directive, code):
    server = new_server(shards=shards)
    client, blocked = server.client(), server.client()
    _, reopen = fail_a_snapshot(server, client)
    client(*reopen)
    blocked.send("BLPOP", "list", 0)
    wait_for_info(client, "clients", "blocked_clients", 1)
    assert [client("MULTI"), client("RPUSH", "list", "x"), client("CONFIG", "SET", *directive), client("EXEC")][-1] == [1, "OK"]
    assert blocked.reply().code == code
    assert client("LRANGE", "list", 0, -1) == [b"x"]
    client(*reopen)


@pytest.mark.parametrize("shards", [1, 4])
def test_a_script_without_writes_runs_while_a_failover_waits_for_its_replica(new_server, shards):
    """Redis 8.8.0 pauses only writes, and a script with the flag no-writes is none (getCommandFlags in server.c)."""
    server, replica = new_server(shards=shards, args={"repl-diskless-sync-delay": 0}), new_server(shards=1)
    client, writer = server.client(), server.client()
    replica.client()("REPLICAOF", "127.0.0.1", server.port)
    wait_for_replicas(client)
    script = ("EVAL", "#!lua flags=no-writes\nreturn redis.call('get', KEYS[1])", 1, "a")
    with suspended(replica):
        assert client.pipeline(("SET", "a", "old"), ("FAILOVER",)) == ["OK", "OK"]
        writer.send(*WRITES["script with flags"])
        assert client(*script) == b"old"
        assert client.pipeline(("MULTI",), script, ("EXEC",))[-1] == [b"old"]
        assert client("FAILOVER", "ABORT") == "OK"
        assert writer.reply() == "OK"
