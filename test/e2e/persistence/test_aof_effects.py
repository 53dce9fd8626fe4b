"""A command that computes one key from others is logged as itself if its keys share a shard, as in Redis 8.8, and replay gives
the same data."""

import random
import re

import pytest

from support.pipelines import run
from support.resp import encode, info_dict, parse, split_line
from support.sample_data import describe
from support.server import redis_server
from support.wait import wait_until

DEBUG = {"enable-debug-command": "yes"}
AOF = {"appendonly": "yes", **DEBUG}
OTHER_LIMITS = {"zset-max-listpack-entries": 2, "set-max-intset-entries": 0, "set-max-listpack-entries": 0}
# With four shards, the tags a, b, c and d have different owners.
CONTEXTS = {
    "plain": lambda args: [args],
    "cross-shard": lambda args: ["MULTI", "GET {a}", "GET {b}", args, "EXEC"],
    "global": lambda args: ["MULTI", "DBSIZE", args, "EXEC"],
    "script": lambda args: [("EVAL", "return redis.call(unpack(ARGV))", 1, "{a}", *args)],
    "restarted": lambda args: [("EVAL", "redis.call(unpack(ARGV)) redis.call('GET', '{b}')", 1, "{a}", *args)],
}


def aof(server):
    assert server.client().do("CONFIG SET appendfsync always") == "OK"
    run(server.client(), "MSET {a} 1 {b} 1 {c} 1 {d} 1")
    return b"".join(path.read_bytes().rstrip(b"\0") for path in server.data_dir.rglob("*.seg"))


def data(server):
    """Without digests, which include expired hash fields and differ between Redis versions."""
    return describe(server.client(), without_digest=(b"",))


def assert_survives_kill(server, **changes):
    before = data(server)
    server.kill()
    assert data(server.start(**changes)) == before


def wait_for_expiry(client):
    """Waits until every TTL of 1 ms has passed, without accessing the keys."""
    for tag in "abcd":
        client("SET", f"{{{tag}}}clock", 1, "PX", 2)
        wait_until(lambda: not client("EXISTS", f"{{{tag}}}clock"))


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.axes("context")
@pytest.mark.parametrize("context", CONTEXTS)
def test_commands_on_large_values_stay_small(new_server, context):
    server = new_server(shards=4, args=AOF)
    client = server.client()
    numbers = random.Random(1).sample(range(10**9), 2000)
    run(client, ("SADD", "{a}s", *numbers), ("PFADD", "{a}p", *numbers), "SETBIT {a}b 100000 1")
    before = len(aof(server))
    lines = ["ZUNIONSTORE @z 1 @s", "ZINTERSTORE @1 2 @z @s WEIGHTS 0.1 0.7", "ZDIFFSTORE @2 2 @z @none", "ZRANGESTORE @3 @z 1 -1",
             "ZRANGESTORE @4 @z - + BYLEX", "SUNIONSTORE @5 @s @none", "SINTERSTORE @6 @s @5", "SDIFFSTORE @7 @s @none",
             "SORT @s DESC STORE @8", "BITOP NOT @9 @b", "PFMERGE @10 @p", "COPY @z @11", "COPY @z @12 DB 1", "RENAME @11 @13",
             "RENAMENX @13 @14", "MOVE @14 2"]
    commands = [split_line(line.replace("@", "{a}")) for line in lines]
    for args in commands:
        if context == "restarted":  # without a declared tag, a script restarts before it changes a large value
            run(client, ("EVAL", CONTEXTS[context](args)[0][1], 0, *args))
        else:
            run(client, *CONTEXTS[context](args))
    log = aof(server)
    assert [args for args in commands if log.count(encode(*args)) != 1] == []
    assert len(log) - before < 600 * len(lines)
    assert_survives_kill(server, shards=3)


def random_command(rng, tags, has_newer_commands):
    """In a template, @x is a key that usually has type x, # an integer, % a float and a|b a choice."""
    templates = [
        "SADD @s # # # #", "ZADD @z % # % # % # % #", "ZADD @z 1 # 1 #", "RPUSH @l # # #", "SETBIT @b # 1", "PFADD @p # #",
        "HSET @h # # # #", "GEOADD @g % % # % % #", "PEXPIRE @s|@z|@l|@b|@p|@h 1|1|9999999",
        "SUNIONSTORE|SINTERSTORE|SDIFFSTORE @s @s @s", "ZDIFFSTORE @z 2 @z @z|@s",
        "ZUNIONSTORE|ZINTERSTORE @z 3 @z @z @z|@s WEIGHTS % % % AGGREGATE SUM|SUM|MIN|MAX",
        "ZRANGESTORE @z @z 1 #", "ZRANGESTORE @z @z [2 [7 BYLEX", "ZRANGESTORE @z @z inf % BYSCORE REV LIMIT 1 #",
        "SORT @s|@l|@z ALPHA|DESC LIMIT 1 # STORE @l", "SORT @s|@l|@z BY nosort|{a}b*|{a}h*->1 ALPHA ASC|DESC STORE @l",
        "BITOP AND|OR|XOR @b @b @b", "PFMERGE @p @p @p", "GEOSEARCHSTORE @z @g FROMLONLAT % % BYRADIUS 99 km STOREDIST",
        "RENAME|RENAMENX|COPY @s @s", "RENAME @h @h", "COPY @h @h DB 0|1 REPLACE", "COPY @z @z DB 0|1 REPLACE", "MOVE @s|@h 1",
        "LMOVE @l @l LEFT|RIGHT LEFT", "SCARD @s", "HGET @h #",
    ] + ["HPEXPIRE @h 1|9999999 FIELDS 2 # #", "BITOP DIFF|ONE @b @b @b", "ZUNIONSTORE @z 2 @z @s AGGREGATE COUNT"] * has_newer_commands
    expand = {"@": lambda word: f"{{{rng.choice(tags)}}}{word[1]}{rng.randrange(3)}",
              "#": lambda _: rng.randrange(10), "%": lambda _: repr(rng.random())}
    words = [rng.choice(word.split("|")) for word in rng.choice(templates).split()]
    return [expand.get(word[0], str)(word) for word in words]


def run_random(server, rng, tags, has_newer_commands):
    """Copies the destination of each command, so that later writes do not hide a difference."""
    client = server.client()
    run(client, "DEBUG SET-ACTIVE-EXPIRE 0")
    for batch in range(60):
        commands = []
        for i in range(20):
            args = random_command(rng, tags, has_newer_commands)
            keys = [arg for arg in args if str(arg).startswith("{")]
            dest = keys[-1 if args[0] in ("SORT", "COPY", "RENAME", "RENAMENX") else 0]
            commands += rng.choice(list(CONTEXTS.values()))(args) + [("COPY", dest, f"{dest}:{batch}:{i}")]
        client.pipeline(*commands)
    wait_for_expiry(client)
    for db in (0, 1):  # removes hashes whose fields have all expired
        client("SELECT", db)
        client.pipeline("PING", *(("HMGET", key, *range(10)) for key in client("KEYS", "*}h*")))


@pytest.mark.axes("before", "after")
@pytest.mark.parametrize("before, after", [(1, 4), (4, 3)])
def test_random_commands_replay_with_other_shards_and_encodings(new_server, seed, before, after):
    server = new_server(shards=before, args=AOF)
    run_random(server, random.Random(seed), "aaaaabe", has_newer_commands=True)
    assert_survives_kill(server, shards=after, args={**AOF, **OTHER_LIMITS})


def test_redis_7_computes_the_same_data_from_the_effects(new_server, seed):
    server = new_server(args={**AOF, "set-max-listpack-entries": 0})
    run_random(server, random.Random(seed), "a", has_newer_commands=False)
    log, at, effects = aof(server), 0, []
    while found := re.compile(rb"\*\d+\r\n").search(log, at):
        args, at = parse(log, found.start())
        effects.append(encode(*args))
    redis = redis_server(AOF)
    (redis.data_dir / "appendonly.aof").write_bytes(b"".join(effects))
    with redis:
        assert data(redis) == data(server)


@pytest.mark.parametrize("access", ["SCARD {a}old", "SREM {a}old x", "SUNIONSTORE {a}first {a}old {a}new"])
def test_a_restarted_script_does_not_lose_an_expiry(new_server, access):
    server = new_server(shards=4, args=AOF)
    client = server.client()
    run(client, "DEBUG SET-ACTIVE-EXPIRE 0", "SADD {a}old 1", "SADD {a}new 2", "PEXPIRE {a}old 1")
    wait_for_expiry(client)
    run(client, *CONTEXTS["restarted"](access.split()), "SUNIONSTORE {a}second {a}old {a}new", "SADD {a}old 3")
    assert_survives_kill(server)


def test_an_expired_source_that_is_only_hidden_stays_out_of_the_result(new_server):
    """A read does not delete a key that is lent to a cross-shard transaction."""
    server = new_server(shards=4, args=AOF)
    run(server.client(), "MULTI", "SET {b} 1", "MSETEX 1 {a}old b PXAT 1", "SET {a}new a", "BITOP OR {a}result {a}old {a}new", "EXEC")
    assert server.client().do("GET {a}result") == b"a"
    assert_survives_kill(server)


@pytest.mark.parametrize("write", ["DEBUG POPULATE 1 {a}",
                                   "EVAL \"redis.set_repl(redis.REPL_NONE) redis.call('SET', KEYS[1], 1)\" 2 {a}:0 {b}"])
def test_a_source_that_is_not_in_the_aof_can_be_renamed(new_server, write):
    server = new_server(shards=4, args=AOF)
    run(server.client(), write)
    run(server.client(), "RENAME {a}:0 {a}kept")
    assert_survives_kill(server)


@pytest.mark.parametrize("before, after", [(3, 100), (100, 3)])
def test_acked_trimming_replays_with_another_node_size(new_server, before, after):
    server = new_server(args={**AOF, "stream-node-max-entries": before})
    entries = run(server.client(), *["XADD s 0-* f v"] * 5, "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >",
                  "XACK s g 0-2 0-5", "XTRIM s MAXLEN 3 ACKED", "XRANGE s - +")[-1]
    server.kill()
    assert server.start(args={**AOF, "stream-node-max-entries": after}).client().do("XRANGE s - +") == entries


def test_replay_frees_replaced_values_as_it_goes(new_server):
    server = new_server(args=AOF)
    run(server.client(), ("SADD", "s", *(f"member {i}" for i in range(2000))), *["COPY s t REPLACE"] * 50)
    assert_survives_kill(server)
    info = info_dict(server.client()("INFO"))
    assert int(info["lazyfree_pending_objects"]) + int(info["lazyfreed_objects"]) == 0


def test_renamed_commands_are_logged_under_their_original_names(new_server):
    names = ["COPY", "c", "--rename-command", "SADD", "s", "--rename-command", "FUNCTION", "f"]
    server = new_server(args={**AOF, "rename-command": names})
    run(server.client(), "s a 1", "c a b", "f FLUSH")
    server.kill()
    assert server.start().client().do("SMEMBERS b") == [b"1"]


def test_entries_read_replays_unchanged(new_server):
    server = new_server(args=AOF)
    groups = run(server.client(), *["XADD s 0-* f v"] * 4, "XGROUP CREATE s g 0-1 ENTRIESREAD 9", "XGROUP CREATE s h 0 ENTRIESREAD 9",
                 "XREADGROUP GROUP g c STREAMS s >", "XINFO GROUPS s")[-1]
    server.kill()
    assert server.start().client().do("XINFO GROUPS s") == groups


def test_an_idempotent_id_is_recorded_before_its_entry_is_trimmed(new_server):
    """Redis 8.8 rejects XIDMPRECORD for a deleted entry."""
    server = new_server(args=AOF)
    add = "XADD s IDMP p i MAXLEN 0 * f v"
    added = server.client().do(add)
    assert encode("XADD", "s", added, "f", "v") + encode("XIDMPRECORD", "s", "p", "i", added) in aof(server)
    server.kill()
    assert run(server.start().client(), add, "XLEN s") == [added, 0]
