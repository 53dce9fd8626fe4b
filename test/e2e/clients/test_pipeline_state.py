"""A change to connection or server state applies to the next command in the same pipeline.

The router checks this state only once per batch of simple commands.
"""

import pytest

from support.placement import client_on, keys_of
from support.resp import Error, encode, info_dict

ROW = [("INCR", "n"), ("INCR", "n")]


def test_a_transaction_begins_and_ends(server):
    replies = server.client().pipeline(*ROW, ("MULTI",), *ROW, ("EXEC",), *ROW)
    assert replies == [1, 2, "OK", "QUEUED", "QUEUED", [3, 4], 5, 6]


def test_permissions_are_revoked(server):
    client = server.client()
    client("ACL", "SETUSER", "reader", "on", "nopass", "~*", "+get")
    try:
        replies = client.pipeline(*ROW, ("AUTH", "reader", "any"), ("GET", "n"), *ROW)
    finally:
        server.client()("ACL", "DELUSER", "reader")
    assert replies[:4] == [1, 2, "OK", b"2"]
    assert [reply.split()[0] for reply in replies[4:]] == ["NOPERM"] * 2


def test_subscriber_mode_rejects_commands(server):
    replies = server.client().pipeline(*ROW, ("SUBSCRIBE", "news"), *ROW)
    assert all(str(reply).startswith("ERR Can't execute 'incr'") for reply in replies[3:])


def test_arity_is_checked_for_a_repeated_command(server):
    replies = server.client().pipeline(*ROW, ("INCR", "n", "x"), ("INCR", "n", "x"), *ROW)
    assert replies == [1, 2, *["ERR wrong number of arguments for 'incr' command"] * 2, 3, 4]


def test_prefetched_keys_are_deleted(server):
    client = server.client()
    client("SET", "n", 10)
    replies = client.pipeline(*ROW, ("SELECT", 1), *ROW, ("SWAPDB", 0, 1), *ROW, ("FLUSHALL",), *ROW, ("DEL", "n"), *ROW)
    assert replies == [11, 12, "OK", 1, 2, "OK", 13, 14, "OK", 1, 2, 1, 1, 2]


@pytest.mark.not_with("compress", reason="expects eviction or OOM, but its values fit when compressed")
def test_maxmemory_is_reached_in_the_middle_of_a_batch(new_server):
    client = new_server(shards=1).client()
    client("CONFIG", "SET", "maxmemory", "20mb")
    replies = client.pipeline(*[("SETRANGE", f"{{tag}}{i}", 4 << 20, "x") for i in range(16)])
    assert replies[0] == (4 << 20) + 1
    assert all(str(reply).startswith("OOM") for reply in replies[6:])


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
@pytest.mark.not_with("compress", reason="expects eviction or OOM, but its values fit when compressed")
@pytest.mark.parametrize("write", ("RPUSH {} 1", "MSET {} 1 other 1", "EVAL {script} 1 {}", "MULTI, GET {}, SET {} 1, EXEC"))
def test_a_write_gets_the_memory_that_its_pipeline_has_freed(new_server, write):
    """As in Redis 8.8.0, which checks maxmemory for each command after the previous one has run (server.c, processCommand)."""
    server = new_server(shards=4)
    client, (large,) = client_on(server, 0), keys_of(1, 4)
    for key in (large, *keys_of(0, 4), *keys_of(2, 4)):
        client.pipeline("CONFIG SET maxmemory 0", "FLUSHALL SYNC", ("SETRANGE", large, 4 << 20, "x"))
        client("CONFIG", "SET", "maxmemory", int(info_dict(client("INFO", "memory"))["used_memory"]) - (2 << 20))
        assert client("SET", key, 1).code == "OOM"
        commands = [command.replace("{}", key).split() for command in write.split(", ")]
        commands[0] = ["#!lua\nredis.call('SET', KEYS[1], 1)" if word == "{script}" else word for word in commands[0]]
        assert "OOM" not in str(client.pipeline(("DEL", large), *commands))
        assert client("EXISTS", key) == 1


MANY_ARGUMENTS = ("MSET", *"a 1 b 2 c 3 d 4 e 5".split())
LONG_ARGUMENT = ("SET", "k", "v" * 20000)


@pytest.mark.parametrize("shards", (1, 4))
def test_the_limits_for_unauthenticated_clients_follow_the_pipeline(new_server, shards):
    """As in Redis 8.8 (networking.c, processMultibulkBuffer), except that after RESET its limits apply only from the next read."""
    server = new_server(shards=shards, args={"requirepass": "x"})
    for command, error in ((MANY_ARGUMENTS, "multibulk"), (LONG_ARGUMENT, "bulk")):
        for login in ("AUTH x", "HELLO 3 AUTH default x"):
            assert server.client().pipeline("PING", login, command, "RESET", "AUTH x", command)[2::3] == ["OK", "OK"]
        for before in (["AUTH wrong"], ["HELLO 3 AUTH default wrong"], ["HELLO 4 AUTH default x"], ["AUTH x", "RESET"]):
            client = server.client()
            assert client.pipeline(*before, command)[-1] == Error(f"ERR Protocol error: unauthenticated {error} length")
            assert client.is_closed()
    client = server.client()
    assert client("AUTH", "x") == "OK"
    client.send_raw(encode("RESET") + b"*11\r\n")
    assert [client.read(), client.read()] == ["RESET", Error("ERR Protocol error: unauthenticated multibulk length")]


def test_a_raised_protocol_limit_applies_to_the_next_command(server):
    client = server.client()
    assert client.do("CONFIG SET proto-max-bulk-len 1mb") == "OK"
    assert client.pipeline("CONFIG SET proto-max-bulk-len 4mb", ("SET", "k", "v" * 2_000_000)) == ["OK", "OK"]


@pytest.mark.parametrize("change", ("AUTH limited any", "HELLO 2 AUTH limited any", "ACL SETUSER full -incr"))
def test_permissions_are_revoked_inside_a_transaction(server, change):
    """Redis 8.8 checks each command of EXEC for the user that the connection then has (multi.c, execCommand)."""
    client = server.client()
    client.pipeline("ACL SETUSER full on nopass ~* &* +@all", "ACL SETUSER limited on nopass ~* +@all -incr", "AUTH full any")
    try:
        replies = client.pipeline("MULTI", "INCR n", change, "INCR n", "EXEC")[-1]
    finally:
        server.client()("ACL", "DELUSER", "full", "limited")
    assert (replies[0], getattr(replies[2], "code", None)) == (1, "NOPERM")
