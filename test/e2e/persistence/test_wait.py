"""WAIT and WAITAOF without replicas: replies, blocking and durability."""

import pytest

from support.no_reply import has_no_reply
from support.wait import wait_for_blocked, wait_until

AOF_DISABLED = "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled."


def test_clients_blocked_in_wait_are_counted_and_can_be_unblocked(server):
    blocked, other = server.client(), server.client()
    number = blocked("CLIENT", "ID")
    for how, reply in [("TIMEOUT", 0), ("ERROR", "UNBLOCKED client unblocked via CLIENT UNBLOCK")]:
        blocked.send("WAIT", 1, 0)
        wait_until(lambda: b"blocked_clients:1" in other("INFO", "clients"))
        assert has_no_reply(other, blocked)
        assert other("CLIENT", "UNBLOCK", number, how) == 1
        assert blocked.reply() == reply
    blocked.send("WAIT", 1, 0)
    blocked.close()
    wait_until(lambda: b"blocked_clients:0" in other("INFO", "clients"))


def test_transactions_and_scripts_do_not_block(client):
    assert client.pipeline(("MULTI",), ("SET", "a", 1), ("WAIT", 1, 0), ("WAITAOF", 0, 1, 0), ("EXEC",))[-1] == ["OK", 0, [0, 0]]
    assert client("EVAL", "return {redis.call('WAIT', 1, 0), redis.call('WAITAOF', 0, 1, 0)}", 0) == [0, [0, 0]]


@pytest.mark.parametrize("policy", ["always", "everysec"])
def test_writes_confirmed_by_waitaof_are_durable(new_server, policy):
    """WAITAOF must not reply before an epoch marker that covers the write is on disk."""
    server = new_server(shards=3, args={"appendonly": "yes", "appendfsync": policy})
    client = server.client()
    keys = [word for i in range(20) for word in (f"key{i}", i)]
    assert client.pipeline(("MSET", *keys), ("INCR", "count"), ("WAITAOF", 1, 0, 0)) == ["OK", 1, [1, 0]]
    server.kill()
    server.start(shards=2)
    assert server.client()("EXISTS", "count", *keys[::2]) == 21


@pytest.mark.axes("shard_count")
@pytest.mark.parametrize("shard_count", [1, 4, 16])
def test_waitaof_waits_for_an_aof_that_was_just_enabled_again(new_server, shard_count):
    """As in Redis 8.8."""
    server = new_server(shards=shard_count, args={"appendonly": "yes", "appendfsync": "always"})
    client = server.client()
    assert client.pipeline("SET a 1", "WAITAOF 1 0 0") == ["OK", [1, 0]]
    assert client.pipeline("CONFIG SET appendonly no", "SET a 2", "CONFIG SET appendonly yes", "WAITAOF 1 0 0")[-1] == [1, 0]
    server.kill()
    assert server.start().client()("GET", "a") == b"2"


def test_waitaof_follows_appendfsync_and_appendonly_changes(new_server):
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": "no"})
    client, other = server.client(), server.client()
    client("SET", "a", 1)
    assert client("WAITAOF", 1, 0, 300) == [0, 0]
    client.send("WAITAOF", 1, 0, 0)
    other("CONFIG", "SET", "appendfsync", "always")
    assert client.reply() == [1, 0]
    other("CONFIG", "SET", "appendfsync", "no")
    while client("WAITAOF", 1, 0, 10) == [1, 0]:  # the policy changes at the next epoch marker
        pass
    client.send("WAITAOF", 1, 0, 0)
    wait_for_blocked(server, 1)
    other("CONFIG", "SET", "appendonly", "no")
    assert client.reply() == AOF_DISABLED
    other("CONFIG", "SET", "appendfsync", "everysec", "appendonly", "yes")
    client("SET", "a", 2)
    assert client("WAITAOF", 1, 0, 0) == [1, 0]
