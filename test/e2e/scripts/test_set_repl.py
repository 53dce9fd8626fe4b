"""redis.set_repl selects who gets a script's writes, however the script runs. The results are those of Redis 8.8.0."""

import pytest

from support.replication import DEBUG, RawReplica
from support.resp import Error
from support.wait import let_time_pass

pytestmark = pytest.mark.axes("primary")

KEYS = list("abcdefgh")
AOF, REPLICA = 1, 2
# Writes each key of ARGV under the setting, between two ordinary writes.
WRITE = """redis.call('INCR', KEYS[1])
redis.set_repl(ARGV[1])
for i = 2, #ARGV do redis.call('SET', ARGV[i], 1) end
redis.set_repl(redis.REPL_ALL)
redis.call('INCR', KEYS[1])"""
TAGGED = [f"{{n}}{key}" for key in KEYS]
WAYS = {
    "one shard": (TAGGED, ["n"], []),
    "lent keys": (KEYS, ["n", *KEYS], []),
    "rolled back": (TAGGED + KEYS, ["n"], []),
    "in EXEC": (TAGGED, ["n"], ["GET n"]),
    "in EXEC on lent keys": (KEYS, ["n", *KEYS], ["GET n"]),
    "in EXEC, rolled back": (TAGGED + KEYS, ["n"], ["GET n"]),
    "in a global EXEC": (KEYS, ["n"], ["DBSIZE"]),
}


@pytest.fixture(params=[1, 4])
def primary(request, new_server):
    return new_server(shards=request.param, args=DEBUG | {"appendonly": "yes", "repl-ping-replica-period": 3600})


def stream(replica, client):
    return [line for line in replica.writes(client) if line not in ("MULTI", "EXEC", "SELECT 0")]


def keys_in_aof(client):
    assert client("DEBUG", "LOADAOF") == "OK"
    return sorted(key.decode() for key in client("KEYS", "*"))


@pytest.mark.parametrize("setting", range(4))
def test_writes_go_only_where_the_script_says(primary, setting):
    client = primary.client()
    for way, (written, declared, before) in WAYS.items():
        client.pipeline("FLUSHALL", "SCRIPT FLUSH")
        replica = RawReplica(primary)
        script = ("EVAL", f"{WRITE} -- {way}", len(declared), *declared, setting, *written)
        replies = client.pipeline(*(["MULTI", *before, script, "INCR n", "EXEC"] if before else [script, "INCR n"]))
        assert not any(isinstance(reply, Error) for reply in replies) and client("DBSIZE") == len(written) + 1
        sent = [f"SET {key} 1" for key in written if setting & REPLICA]
        assert stream(replica, client) == ["INCR n", *sent, "INCR n", "INCR n"], way
        replica.close()
        assert keys_in_aof(client) == sorted(["n", *(written if setting & AOF else [])]), way
        assert client("GET", "n") == b"3"


@pytest.mark.parametrize("setting", range(4))
def test_commands_without_keys_follow_the_setting(primary, setting):
    client = primary.client()
    client.pipeline(*(("SET", key, 1) for key in KEYS))
    replica = RawReplica(primary)
    assert client("EVAL", "redis.set_repl(ARGV[1]) redis.call('PUBLISH', 'c', 'm') redis.call('FLUSHDB')", 0, setting) is None
    assert [line.split()[0] for line in stream(replica, client)] == (["PUBLISH", "FLUSHDB"] if setting & REPLICA else [])
    assert keys_in_aof(client) == ([] if setting & AOF else KEYS)


def test_expiry_is_propagated_whatever_the_setting(primary):
    client = primary.client()
    client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", "SET {k} 1 PX 1", "HSET {k}h f 1 g 1", "HPEXPIRE {k}h 1 FIELDS 1 f")
    let_time_pass(0.002, "the TTLs run out")
    replica = RawReplica(primary, options=("capa", "rdb-channel-repl"))
    script = "redis.set_repl(redis.REPL_NONE) redis.call('INCR', KEYS[1]) return redis.call('HINCRBY', KEYS[2], 'f', 1)"
    assert client("EVAL", script, 2, "{k}", "{k}h") == 1
    assert stream(replica, client) == ["DEL {k}", "HDEL {k}h f"]
