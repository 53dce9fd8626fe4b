"""A script that needs more shards than expected is rolled back and retried. Nothing of the first attempt may remain."""

import itertools
import random

import pytest

from support import flash
from support.counts import rollback_count, stop_count
from support.placement import client_on, keys_of
from support.resp import encode, info_dict
from support.wait import wait_for_info, wait_until

pytestmark = pytest.mark.smoke

# Runs the commands in ARGV, each preceded by its length. Then reads keys of all shards, if the last argument is 1.
# With 2 it also counts all keys, so it is rolled back twice: on its first shard, and with borrowed keys.
RUN = """local at = 1
while at < #ARGV do
    redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
    at = at + ARGV[at] + 1
end
for i = 1, 30 * ARGV[#ARGV] do
    redis.call('get', 'other:' .. i)
end
if ARGV[#ARGV] == '2' then
    redis.call('dbsize')
end"""

FAR = 4102444800000
SIZE = 4000
FILL = {
    "string": [("SETRANGE", "K", 100_000, "x")],
    "list": [("RPUSH", "K", *(f"{i:030}" for i in range(SIZE)))],
    "set": [("SADD", "K", *(f"{i:030}" for i in range(SIZE)))],
    "hash": [("HSET", "K", *(word for i in range(SIZE) for word in (f"{i:030}", i)))],
    "zset": [("ZADD", "K", *(word for i in range(SIZE) for word in (i, f"{i:030}")))],
    "stream": [*(("XADD", "K", f"{i + 1}-0", "f", f"{i:030}") for i in range(SIZE)), ("XGROUP", "CREATE", "K", "g", 0),
               ("XREADGROUP", "GROUP", "g", "c", "COUNT", 500, "STREAMS", "K", ">")],
}
# N is a random number and M a random member. Applying most of these twice gives another result.
CHANGES = {
    "string": ["APPEND K abc", "SETRANGE K N hello", "BITFIELD K INCRBY u8 N 3"],
    "list": ["LPUSH K M", "RPOP K 300", "LSET K N new", "LINSERT K BEFORE M new", "LREM K 1 M", "LTRIM K 200 -2"],
    "set": ["SADD K N", "SREM K M", "SMOVE K K:2 M", f"SPEXPIREAT K {FAR} MEMBERS 1 M", f"SADDEX K PXAT {FAR} MEMBERS 1 N"],
    "hash": ["HINCRBY K M 5", "HSET K N v", "HDEL K M", f"HPEXPIREAT K {FAR} FIELDS 1 M"],
    "zset": ["ZINCRBY K N M", "ZPOPMIN K 200", "ZREMRANGEBYRANK K 10 400", "ZADD K N N"],
    "stream": ["XADD K 9999-* f v", "XTRIM K MAXLEN N", "XDEL K N-0", "XACK K g N-0", "XREADGROUP GROUP g d COUNT 7 STREAMS K >"],
}
GENERIC = [f"PEXPIREAT K {FAR}", "RENAME K K:2", "DEL K", "COPY K K:2", "SET K small", "UNLINK K"]


def describe(client, key):
    state = [client("DEBUG", "DIGEST-VALUE", key, key + ":2"), client("PEXPIRETIME", key)]
    if client("TYPE", key) == "stream":
        state += [client("XPENDING", key, "g"), client("XINFO", "GROUPS", key)]
    return state


def random_commands(rng, kind):
    lines = rng.choices(CHANGES[kind], k=6) + rng.sample(GENERIC, rng.randrange(2))
    words = {"N": lambda: rng.randrange(1, SIZE), "M": lambda: f"{rng.randrange(SIZE):030}", "N-0": lambda: f"{rng.randrange(999)}-0"}
    return [[words[word]() if word in words else word for word in line.split()] for line in lines]


def with_key(command, key):
    return [key + word[1:] if word in ("K", "K:2") else word for word in command]


@pytest.mark.parametrize("kind", FILL)
def test_changes_to_a_large_value_are_applied_once(new_server, kind, seed, long):
    """The script's result is compared with that of plain commands, in memory and after replaying the AOF."""
    rng = random.Random(seed)
    server = new_server(shards=4, args={"appendonly": "yes", "enable-debug-command": "yes"})
    client = server.client()
    client.pipeline(*(with_key(command, "original") for command in FILL[kind]))
    keys = [f"{{{i}}}" if i % 3 != 2 else f"untagged{i}" for i in range(int(6 * long))]
    for i, key in enumerate(keys):
        commands = random_commands(rng, kind)
        client.pipeline(("COPY", "original", key), ("COPY", "original", key + "plain"))
        client.pipeline(*(with_key(command, key + "plain") for command in commands))
        rollbacks, escalates = rollback_count(client), i % 3
        declared = [key, key + ":2", "lent"] if i % 2 else [key]
        arguments = [word for command in commands for word in (len(command), *with_key(command, key))]
        assert client("EVAL", f"{RUN} -- {i}", len(declared), *declared, *arguments, escalates) is None
        # A script that has waited for flash holds only its declared keys, so another key can cause a retry too.
        if not (flash.default_args and key + ":2" in set(arguments) - set(declared)):
            assert rollback_count(client) - rollbacks >= escalates and (escalates or i % 2 or rollback_count(client) == rollbacks)
        assert describe(client, key) == describe(client, key + "plain"), commands
    server.kill()
    client = server.start().client()
    assert [describe(client, key) for key in keys] == [describe(client, key + "plain") for key in keys]


@pytest.mark.parametrize("command", ["MOVE {k} 1", "COPY {k} {k} DB 1"])
def test_a_large_value_returns_from_another_database(new_server, command):
    client = new_server(shards=4).client()
    client.pipeline(*(with_key(fill, "{k}") for fill in FILL["set"]))
    client("EVAL", RUN, 1, "{k}", 2, "SPOP", "{k}", len(command.split()), *command.split(), 1)
    assert client.pipeline("SELECT 1", "SCARD {k}") == ["OK", SIZE - 1]


@pytest.mark.parametrize("early, late", [(1, 0), (0, 1), (1, 1)])
def test_a_rollback_after_the_busy_threshold_keeps_earlier_writes_in_the_aof(new_server, early, late):
    """The busy shard writes the effects of the preceding commands to the AOF, while the script's own stay behind."""
    server = new_server(shards=2, args={"appendonly": "yes", "busy-reply-threshold": 1, "visiting": "no"})
    (key,), (remote,) = keys_of(0, 2), keys_of(1, 2)
    script = f"""for i = 1, {early} do redis.call('append', KEYS[1], 'e') end
        for round = 1, 10 do local t = os.clock() repeat for i = 1, 1e5 do end until os.clock() > t + 0.002 end
        for i = 1, {late} do redis.call('append', KEYS[1], 'l') end
        return redis.call('incr', ARGV[1])"""
    client = client_on(server, 0)
    client("SELECT", 11)
    assert client.pipeline(("APPEND", key, "before:"), ("EVAL", script, 1, key, remote))[1] == 1
    assert rollback_count(client) > 0 and "Slow script" in server.log()
    client("APPEND", key, ":after")
    expected = ["OK", [b"before:" + b"e" * early + b"l" * late + b":after", b"1"]]
    assert client.pipeline("SELECT 11", ("MGET", key, remote)) == expected
    server.kill()
    assert server.start().client().pipeline("SELECT 11", ("MGET", key, remote)) == expected


def test_a_snapshot_keeps_the_value_from_before_the_script(new_server):
    server = new_server(shards=4, args={"enable-debug-command": "yes"})
    client = server.client()
    client("RPUSH", "{q}", *["x" * 1000] * 500)
    client("MSET", *[word for i in range(200) for word in (f"{{q}}{i}", i)])
    client("CONFIG", "SET", "rdb-key-save-delay", 100_000)
    client("BGSAVE")
    for escalates in (0, 1, 2, 0):
        rollbacks = rollback_count(client)
        client("EVAL", f"{RUN} -- {rollbacks}", 1, "{q}", 3, "LPOP", "{q}", 100, escalates)
        assert rollback_count(client) == rollbacks + escalates
    assert client("LLEN", "{q}") == 100
    client("CONFIG", "SET", "rdb-key-save-delay", 0)
    wait_for_info(client, "persistence", "rdb_bgsave_in_progress", 0)
    server.kill()
    assert server.start().client()("LLEN", "{q}") == 500


def test_an_escalation_applies_to_one_slot_and_expires(new_server):
    """It lasts no longer if a large value was rolled back."""
    client = new_server(shards=4).client()
    client("SETRANGE", "a", 20_000_000, "x")

    def stops_all_shards(key, escalates):
        before = stop_count(client)
        client("EVAL", RUN, 1, key, 4, "SETRANGE", key, 0, "y", escalates)
        return stop_count(client) != before

    assert stops_all_shards("a", 2)
    assert not stops_all_shards("b", 0)
    wait_until(lambda: not stops_all_shards("a", 0))


@pytest.mark.parametrize("keys, is_watched", itertools.product(["{t}a {t}b", "a b"], [False, True]))
def test_a_transaction_is_retried_as_a_whole(server, keys, is_watched):
    client = server.client()
    first, second = keys.split()
    client("CONFIG", "RESETSTAT")
    if is_watched:
        client("WATCH", first)
    script = RUN + f" return {is_watched:d}"
    replies = client.pipeline("MULTI", ("INCR", first), ("LPUSH", first, "x"), ("EVAL", script, 1, second, 2, "INCR", second, 1),
                              ("INCR", first), "EXEC", ("INCR", first))
    assert replies[-2][0] == 1 and replies[-2][1].startswith("WRONGTYPE") and replies[-2][2:] == [is_watched, 2]
    assert replies[-1] == 3 and client("GET", second) == b"1"
    info = info_dict(client("INFO", "everything"))
    assert info["cmdstat_incr"].startswith("calls=4,") and info["cmdstat_exec"].startswith("calls=1,")
    assert (info["total_error_replies"], info["total_watched_keys"]) == ("1", "0")


@pytest.mark.parametrize("size", (1000, 100_000, 5_000_000))
def test_bitop_in_place_is_rolled_back(new_server, size):
    client = new_server(shards=4).client()
    client("SETRANGE", "k", size - 1, "\0")
    client("EVAL", RUN, 1, "k", 4, "BITOP", "NOT", "k", "k", 1)
    assert rollback_count(client) > 0 and client("BITCOUNT", "k") == 8 * size


def test_the_count_that_pfcount_caches_is_rolled_back(new_server):
    """Otherwise the retry finds it, propagates nothing, and the AOF and replicas keep other bytes."""
    server = new_server(shards=4, args={"appendonly": "yes"})
    client = server.client()
    client("PFADD", "hll", "a")
    client("EVAL", RUN, 1, "hll", 2, "PFCOUNT", "hll", 1)
    value = client("GET", "hll")
    server.kill()
    assert server.start().client()("GET", "hll") == value


@pytest.mark.parametrize("command", ["GET k", "APPEND k x", "HGET h f", "HINCRBY h f 1"])
def test_an_expiry_in_a_failed_attempt_is_reported_once(new_server, command):
    """Redis 8.8 sends one event, and counts one expired key or field."""
    server = new_server(shards=4, args={"enable-debug-command": "yes", "notify-keyspace-events": "Exh"})
    client, subscriber = server.client(), server.client()
    subscriber("PSUBSCRIBE", "__keyevent@0__:*expired")
    client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", "SET k v PX 1", "HSET h f v g v", "HPEXPIRE h 1 FIELDS 1 f")
    client("SET", "last", "v", "PX", 1)  # in the pipeline, its shard could run it long before the others set their TTLs
    wait_until(lambda: client("EXISTS", "last") == 0)
    assert subscriber.reply()[-1] == b"last"
    client("EVAL", RUN, 1, command.split()[1], len(command.split()), *command.split(), 1)
    client.pipeline(command, "PUBLISH __keyevent@0__:expired end")
    assert [subscriber.reply()[-1] for _ in range(2)] == [command.split()[1].encode(), b"end"]
    info = info_dict(client("INFO", "stats"))
    assert int(info["expired_keys"]) + int(info["expired_subkeys"]) == 2


def test_no_eviction_is_lost_with_the_effects_of_a_failed_attempt(new_server):
    server = new_server(shards=4, args={"appendonly": "yes", "maxmemory-policy": "allkeys-random"})
    client = server.client()
    client.pipeline(*[("SET", f"{{t}}{i}", "x" * 4000) for i in range(500)])
    client("CONFIG", "SET", "maxmemory", int(info_dict(client("INFO", "memory"))["used_memory"]) + 300_000)
    client.pipeline("MULTI", "SETRANGE {t}large 1000000 x", ("EVAL", RUN, 1, "{t}", 1), "EXEC")
    client("CONFIG", "SET", "maxmemory", 0)
    count = client("DBSIZE")
    server.kill()
    assert server.start().client()("DBSIZE") == count


def test_a_global_transaction_replies_before_other_shards_run_their_backlog(new_server):
    server = new_server(shards=2, args={"busy-reply-threshold": 0})
    client = server.client()
    is_on_first = ",clients=1," in info_dict(client("INFO", "threads"))["shard_0"]
    key = "a" if is_on_first else "b"  # slots 15495 and 3300: of the other shard
    client.send_raw(b"".join(encode(*command) for command in (
        ["MULTI"], ["DBSIZE"], ["EXEC"], ["EVAL", "while true do end", 1, key])))
    assert [client.reply() for _ in range(3)][-1] == [0]
    server.kill()


@pytest.mark.parametrize("script, words, reply", [
    ("return redis.call('MSET', KEYS[1], unpack(ARGV))", "1 a 1 b 2 c 3", "OK"),
    ("redis.call('INCR', KEYS[1]) return redis.call('XGROUP', unpack(ARGV))", "1 a CREATE bb g $ MKSTREAM", "OK"),
    ("return redis.call('PUBSUB', ARGV[1], ARGV[2])", "0 NUMSUB x", [b"x", 0]),
    ("return redis.call('BITOP', unpack(ARGV))", "0 OR a b c", 0),
    ("local x KEYS[1], x = ARGV[1], 1 return redis.call('INCR', KEYS[1])", "1 a b", 1),
    ("local _, t = ipairs(KEYS) t[1] = ARGV[1] return redis.call('INCR', KEYS[1])", "1 a b", 1),
    ("redis.call('SADD', KEYS[1], 1) return redis.call('SORT_RO', KEYS[1], 'BY', 'w*')", "1 a", [b"1"]),
])
def test_a_script_that_only_seems_to_use_declared_keys_succeeds(client, script, words, reply):
    """As in Redis 8.8.0."""
    assert client("EVAL", script, *words.split()) == reply
