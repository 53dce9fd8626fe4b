"""A write that a primary has admitted may be retried, or begin to block, only after REPLICAOF.

In Redis 8.8 a write either runs and is replicated, or gets an error. No writer stays blocked on a replica."""

import pytest

from support.cluster import create_cluster
from support.placement import client_on, keys_of
from support.resp import Error, encode
from support.stall import ARGS, stalled
from support.wait import wait_until

SHARDS = 12
SLOW = "for i = 1, 4e6 do end return redis.call('del', KEYS[1], KEYS[2])"
READS_ALL_SHARDS = "for i = 1, 30 do redis.call('get', 'other:' .. i) end"
(LOCKED,), (PARTNER, OTHER) = keys_of(1, SHARDS), keys_of(2, SHARDS, 2)


def submit(client, *commands):
    """Returns when the commands have been routed."""
    client.send_raw(b"".join(encode(*command) for command in [["PING"], *commands]))
    assert client.reply() == "PONG"


def run_during_demotion(server, *commands):
    """The commands wait for LOCKED behind slow scripts of many shards, and each step of the role change waits for
    one script at most. Returns the last reply."""
    admin, client = client_on(server, 0), client_on(server, 3)
    for slow in [client_on(server, shard) for shard in range(4, SHARDS)]:
        submit(slow, ("EVAL", SLOW, 2, LOCKED, PARTNER))
    submit(client, *commands)
    assert admin("REPLICAOF", "127.0.0.1", 1) == "OK"
    return [client.reply() for _ in commands][-1]


@pytest.fixture
def primary(new_server):
    return new_server(shards=SHARDS, args={"visiting": "no", "repl-diskless-sync-delay": 0})


@pytest.mark.axes("keys")
@pytest.mark.parametrize("keys", [[LOCKED], [LOCKED, OTHER]], ids=["one key", "two shards"])
def test_a_pop_does_not_stay_blocked(primary, keys):
    reply = run_during_demotion(primary, ("BLPOP", *keys, 0))
    assert isinstance(reply, Error) and reply.startswith(("READONLY", "UNBLOCKED"))


@pytest.mark.axes("commands")
@pytest.mark.parametrize("commands", [
    [("BLPOP", LOCKED, OTHER, 0)],
    [("MULTI",), ("LPOP", OTHER), ("EVAL", READS_ALL_SHARDS, 1, LOCKED), ("EXEC",)],
], ids=["pop", "exec"])
def test_a_retried_write_is_replicated_or_refused(new_server, primary, commands):
    replica = new_server(shards=1).client()
    replica("REPLICAOF", "127.0.0.1", primary.port)
    admin = primary.client()
    assert admin.pipeline(("RPUSH", OTHER, "a", "b"), "WAIT 1 0") == [2, 1]
    is_refused = isinstance(run_during_demotion(primary, *commands), Error)
    assert admin.pipeline("REPLICAOF NO ONE", "SET last 1", "WAIT 1 0") == ["OK", "OK", 1]
    assert admin("LLEN", OTHER) == replica("LLEN", OTHER) == 1 + is_refused


@pytest.mark.axes("queued", "last", "expected")
@pytest.mark.parametrize("queued, last, expected", [
    ([], ("BLPOP", "key", 0), "UNBLOCKED"),
    (["MULTI", "INCR key", ("EVAL", "return redis.call('incr', KEYS[1])", 1, "key"), "DBSIZE"], ("EXEC",), [1, 2, 1]),
    (["MULTI", "INCR key", "CONFIG RESETSTAT"], ("EXEC",), [1, "OK"]),
], ids=["pop", "exec with a script", "exec with an admin command"])
def test_a_manual_cluster_failover_gives_no_write_readonly(new_server, queued, last, expected):
    """Cluster clients pass that error to the application. In Redis 8.8 the write runs, or gets MOVED or UNBLOCKED."""
    primary, replica = create_cluster(new_server, 1, 1, shards=2, args=ARGS)
    assert primary("CLUSTER", "KEYSLOT", "key") % 2 == 1
    client = client_on(primary.server, 0)
    client.pipeline(*queued)
    with stalled(primary.server, 1):
        client.send(*last)
        assert replica("CLUSTER", "FAILOVER") == "OK"
        wait_until(lambda: "Role changed" in primary.server.log())
    reply = client.reply()
    assert (reply.code if isinstance(reply, Error) else reply) in (expected, "MOVED"), reply
    wait_until(lambda: primary.follows(replica))
