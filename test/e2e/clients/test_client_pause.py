"""CLIENT PAUSE and UNPAUSE across shards."""

import time

import pytest

from support.replication import DEBUG
from support.resp import Error
from support.wait import let_time_pass, wait_for_blocked, wait_until

KEYS = [f"key:{i}" for i in range(24)]


@pytest.mark.smoke
def test_pause_write_blocks_writes_on_all_shards_but_not_reads(server):
    control = server.client()
    control("MSET", *[x for k in KEYS for x in (k, "old")])
    assert control("CLIENT", "PAUSE", "60000", "WRITE") == "OK"
    writers = [server.client() for _ in KEYS]
    for writer, key in zip(writers, KEYS):
        writer.send("SET", key, "new")
    wait_for_blocked(server, len(writers))
    assert control("MGET", *KEYS) == [b"old"] * len(KEYS)
    assert server.client()("GET", KEYS[0]) == b"old"
    assert control("CLIENT", "UNPAUSE") == "OK"
    assert [w.reply() for w in writers] == ["OK"] * len(KEYS)
    assert control("MGET", *KEYS) == [b"new"] * len(KEYS)


def test_cross_shard_writes_are_paused(server):
    control, writer = server.client(), server.client()
    assert control("CLIENT", "PAUSE", "60000", "write") == "OK"
    writer.send("MSET", *[x for k in KEYS for x in (k, "v")])
    wait_for_blocked(server, 1)
    assert control("EXISTS", *KEYS) == 0
    control("CLIENT", "UNPAUSE")
    assert writer.reply() == "OK"


def test_may_replicate_commands_are_paused(server):
    control, publisher, counter = server.client(), server.client(), server.client()
    control("PFADD", "hll", "x")
    assert control("CLIENT", "PAUSE", "60000", "WRITE") == "OK"
    publisher.send("PUBLISH", "channel", "text")
    counter.send("PFCOUNT", "hll")
    wait_for_blocked(server, 2)
    control("CLIENT", "UNPAUSE")
    assert (publisher.reply(), counter.reply()) == (0, 1)


def test_scripts_are_paused_unless_declared_read_only(server):
    control, client, writer = server.client(), server.client(), server.client()
    control("MSET", "k", "v", "other", "w")
    control("FUNCTION", "LOAD", "#!lua name=l\n"
            "redis.register_function{function_name='f', callback=function() return 'f' end, flags={'no-writes'}}")
    assert control("CLIENT", "PAUSE", "60000", "WRITE") == "OK"
    script = "#!lua flags=no-writes\nreturn redis.call('GET', KEYS[1])"
    sha = client("SCRIPT", "LOAD", script)
    assert client("EVAL", script, 1, "k") == client("EVALSHA", sha, 1, "k") == client("EVAL_RO", script, 1, "k") == b"v"
    assert client("FCALL", "f", 0) == b"f"
    assert client.pipeline("MULTI", f"EVALSHA {sha.decode()} 1 other", "FCALL f 0", "EXEC")[-1] == [b"w", b"f"]
    writer.send("EVAL", "return 1", 0)
    wait_for_blocked(server, 1)
    control("CLIENT", "UNPAUSE")
    assert writer.reply() == 1


@pytest.mark.smoke
def test_pause_times_out(server):
    control, writer = server.client(), server.client()
    started_at = time.monotonic()
    assert control("CLIENT", "PAUSE", "300", "WRITE") == "OK"
    assert writer("SET", "k", "v") == "OK"
    assert time.monotonic() - started_at > 0.25


def test_pause_all_blocks_reads_until_its_timeout(server):
    """As in Redis, UNPAUSE is paused too, so only the timeout ends the pause."""
    clients = [server.client() for _ in range(8)]
    control = server.client()
    for c in clients:
        c("PING")
    started_at = time.monotonic()
    assert control("CLIENT", "PAUSE", "400") == "OK"
    control.send("CLIENT", "UNPAUSE")
    for c in clients:
        c.send("GET", "k")
        c.send("PING")
    assert all(c.is_silent(0.01) for c in clients) or time.monotonic() - started_at > 0.35
    for c in clients:
        assert (c.reply(), c.reply()) == (None, "PONG")
    assert time.monotonic() - started_at > 0.35
    assert control.reply() == "OK"


def test_pause_applies_to_the_rest_of_its_pipeline(server):
    client = server.client()
    started_at = time.monotonic()
    replies = client.pipeline("CLIENT PAUSE 200 ALL", "SET k v", "GET k")
    assert replies == ["OK", "OK", b"v"]
    assert time.monotonic() - started_at > 0.15


def test_pipeline_order_is_preserved_across_a_pause(server):
    control, client = server.client(), server.client()
    control("CLIENT", "PAUSE", "60000", "WRITE")
    for i in range(200):
        client.send("INCR", f"n{i % 5}")
        client.send("GET", f"n{i % 5}")
    wait_for_blocked(server, 1)
    assert client.is_silent(0.001)
    control("CLIENT", "UNPAUSE")
    for i in range(200):
        assert client.reply() == i // 5 + 1
        assert client.reply() == b"%d" % (i // 5 + 1)


def test_a_second_pause_does_not_shorten_the_first(server):
    control, client = server.client(), server.client()
    control("CLIENT", "PAUSE", "60000", "WRITE")
    client.send("SET", "k", "v")
    wait_for_blocked(server, 1)
    control("CLIENT", "PAUSE", "1", "WRITE")
    assert client.is_silent()
    control("CLIENT", "UNPAUSE")
    assert client.reply() == "OK"


def test_keys_are_not_deleted_during_a_pause(server):
    control = server.client()
    control.pipeline("MULTI", *(f"SET {key} v PX 50" for key in KEYS), "CLIENT PAUSE 60000 WRITE", "EXEC")
    let_time_pass(0.4, "the TTLs run out, and several cycles of active expiry are due")
    assert control("GET", KEYS[0]) is None
    assert control("DBSIZE") == len(KEYS)
    control("CLIENT", "UNPAUSE")
    wait_until(lambda: control("DBSIZE") == 0)


@pytest.mark.parametrize("names, count", [("KEYS", len(KEYS)), ("ARGV", 0)], ids=["lent", "global"])
def test_a_script_that_only_reads_deletes_no_expired_key_during_a_pause(new_server, names, count):
    """As in Redis 8.8.0."""
    client = new_server(shards=4, args=DEBUG).client()
    client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", *(f"SET {key} v PX 1" for key in KEYS), "CLIENT PAUSE 60000 WRITE")
    script = f"#!lua flags=no-writes\nreturn redis.call('EXISTS', unpack({names}))"
    wait_until(lambda: client("EVAL", script, count, *KEYS) == 0)
    assert client("DBSIZE") == len(KEYS)
    client("CLIENT", "UNPAUSE")


def test_paused_clients_can_be_killed_or_disconnect(server):
    control, killed, leaving = server.client(), server.client(), server.client()
    number = killed("CLIENT", "ID")
    leaving("PING")
    control("CLIENT", "PAUSE", "60000", "WRITE")
    killed.send("SET", "a", "1")
    leaving.send("SET", "b", "1")
    wait_for_blocked(server, 2)
    assert b"flags=b" in control("CLIENT", "LIST", "ID", number)
    assert control("CLIENT", "KILL", "ID", number) == 1
    assert killed.is_closed()
    leaving.close()
    control("CLIENT", "UNPAUSE")
    assert control("GET", "a") is None


def test_invalid_commands_fail_immediately_during_a_pause(server):
    control, client = server.client(), server.client()
    control("CLIENT", "PAUSE", "60000", "WRITE")
    assert client("SET", "k") == Error("ERR wrong number of arguments for 'set' command")
    assert client("NOSUCH").startswith("ERR unknown command")
    control("CLIENT", "UNPAUSE")
