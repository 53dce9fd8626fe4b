"""What is due in a key is removed although requests keep the key locked, and the logs have the deletion in its place."""

import pytest
from support.placement import keys_of
from support.replication import wait_for_replicas
from support.resp import Push, encode, info_dict
from support.wait import wait_until

SHARDS = 4
CLIENTS = 8
(BUSY,), (CALLS,) = keys_of(1, SHARDS), keys_of(2, SHARDS)

# Each way to keep BUSY locked makes the commands of one call from a Lua text that uses only KEYS.
COUNT = "local n = redis.call('incr', KEYS[2]) "
LOCKERS = {
    "borrowed": lambda lua: [("EVAL", f"{COUNT}{lua} redis.call('set', 'job:' .. n % 40, 1)", 2, BUSY, CALLS)],
    "lent": lambda lua: [("EVAL", COUNT + lua, 2, BUSY, CALLS)],
    "shard lock": lambda lua: [("MULTI",), ("EVAL", COUNT + lua, 2, BUSY, CALLS), ("DBSIZE",), ("EXEC",)],
}


def start_calls(server, commands, count):
    """Gives the server all calls at once, so that it is busy however slow this process is."""
    clients = [server.client() for _ in range(CLIENTS)]
    pipeline = b"CLIENT REPLY OFF\r\n" + b"".join(encode(*command) for command in commands) * (count // CLIENTS)
    for client in clients:
        client.send_raw(pipeline)


def read_stat(client, name):
    return int(info_dict(client("INFO", "stats"))[name])


@pytest.mark.axes("locker")
@pytest.mark.parametrize("locker", LOCKERS)
@pytest.mark.parametrize("stat, create", [
    ("expired_keys", "redis.call('set', KEYS[1], 1, 'px', 20)"),
    ("expired_subkeys", "redis.call('hset', KEYS[1], 'a', 1, 'b', 1) redis.call('hpexpire', KEYS[1], 20, 'fields', 1, 'a')"),
    ("expired_subkeys", "redis.call('sadd', KEYS[1], 'a', 'b') redis.call('spexpire', KEYS[1], 20, 'members', 1, 'a')"),
], ids=["key", "field", "member"])
def test_a_busy_key_expires(new_server, locker, stat, create):
    """A call takes a few milliseconds, so the calls outlast the TTL and a tick many times."""
    calls = 1600
    server = new_server(shards=SHARDS, args={"hz": 100, "notify-keyspace-events": "KA"})
    admin, listener = server.client(), server.client(resp=3)
    listener("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", BUSY)
    lua = f"if n == {2 * CLIENTS} then {create} end redis.call('exists', KEYS[1]) for i = 1, 3e5 do end"
    start_calls(server, LOCKERS[locker](lua), calls)
    invalidation = Push([b"invalidate", [BUSY.encode()]])
    assert listener.read() == invalidation
    if read_stat(admin, stat) == 0:  # otherwise a busy shard may have merged the creation and the expiry
        assert listener.read() == invalidation
    assert int(admin("GET", CALLS)) < calls // 2
    assert read_stat(admin, stat) == 1


@pytest.mark.axes("locker")
@pytest.mark.parametrize("locker", LOCKERS)
def test_the_logs_have_each_deletion_before_the_later_writes(new_server, locker):
    """Each field lives for a moment, and is soon written again for good. A misplaced HDEL would lose it on replay."""
    calls, lag = 1200, 60
    server = new_server(shards=SHARDS, args={"hz": 500, "appendonly": "yes"})
    admin, replica = server.client(), new_server(shards=2).client()
    replica("REPLICAOF", "127.0.0.1", server.port)
    wait_for_replicas(admin, 1)
    assert admin.pipeline("SET synced 1", "WAIT 1 0") == ["OK", 1]
    lua = f"redis.call('hsetex', KEYS[1], 'px', 1, 'fields', 1, n + {lag}, 0) redis.call('hset', KEYS[1], n, 1)"
    lua += " for i = 1, 3e4 do end"  # so that `lag` calls outlast the TTL and a tick on any machine
    start_calls(server, LOCKERS[locker](lua), calls)
    wait_until(lambda: admin("GET", CALLS) == b"%d" % calls and admin("HLEN", BUSY) == calls)
    assert read_stat(admin, "expired_subkeys_active") > lag  # not only those that were left at the end
    assert admin.pipeline("SET done 1", "WAIT 1 0") == ["OK", 1]
    assert replica("HLEN", BUSY) == calls
    assert server.terminate() == 0
    assert server.start().client()("HLEN", BUSY) == calls


def test_a_backlog_of_fields_is_removed_from_a_busy_key_in_several_turns(new_server):
    calls, fields = 1600, 20000
    server = new_server(shards=SHARDS)
    admin = server.client()
    admin("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    admin("HSETEX", BUSY, "PX", 1, "FIELDS", fields, *[word for i in range(fields) for word in (i, 0)])
    start_calls(server, LOCKERS["borrowed"]("redis.call('exists', KEYS[1]) for i = 1, 3e5 do end"), calls)
    admin("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    wait_until(lambda: read_stat(admin, "expired_subkeys") == fields)
    assert int(admin("GET", CALLS)) < calls // 2
