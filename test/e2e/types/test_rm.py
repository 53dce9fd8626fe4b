"""RM deletes the keys that match a pattern (docs/guides/CACHE.md#deleting-keys-by-pattern)."""

import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.cluster import create_cluster
from support.flash import SPILL_ALL
from support.placement import client_on, keys_of, one_key_per_shard
from support.replication import DEBUG, RawReplica, Workload, assert_equal_data, info, start_replica, wait_for_replicas
from support.resp import Error, info_dict
from support.shard_ports import start_with_shard_ports
from support.stall import ARGS as STALL_ARGS, settle, stalled, wait_until_idle
from support.wait import wait_until

ALL = 2**63 - 1
UNHURRIED = {"client-turn-us": 1_000_000}  # so that only COUNT ends a call
LOOP = "local c, n = '0', 0 repeat local r = redis.call('rm', c, 'match', ARGV[1]) c = r[1] n = n + r[2] until c == '0' return n"


def fill(client, count, *prefixes):
    for prefix in prefixes:
        assert client("MSET", *(word for i in range(count) for word in (f"{prefix}{i}", 1))) == "OK"


def counts(client, *options):
    """Runs a whole scan, and returns how many keys each call has deleted."""
    cursor, deleted = None, []
    while cursor != b"0":
        cursor, count = client("RM", cursor or 0, *options)
        deleted.append(count)
    return deleted


def remove(client, *options):
    return sum(counts(client, *options))


@pytest.mark.parametrize("shards", [1, 3, 16, 64])
def test_count_limits_the_deletions_across_shards(new_server, shards):
    client = new_server(shards=shards, args=UNHURRIED).client()
    assert client("RM", 0) == [b"0", 0]
    fill(client, 1000, "a:", "b:", "c:", "d:", "e:")
    client("SADD", "b:set", 1)
    assert client("RM", 0, "MATCH", "none*") == [b"0", 0]
    assert client("RM", 0, "MATCH", "a:*", "COUNT", ALL) == [b"0", 1000]
    assert client("RM", 0, "TYPE", "SET", "MATCH", "b:*") == [b"0", 1]
    assert info_dict(client("INFO", "commandstats"))["cmdstat_rm"].startswith("calls=4,")
    deleted = counts(client, "MATCH", "b:*", "COUNT", 100)
    assert sum(deleted) == 1000 and all(100 <= count < 150 for count in deleted[:-1])
    assert info(client, "global_stops") == "0"
    assert client.pipeline("MULTI", "RM 0 MATCH c:* COUNT 5000", "DBSIZE", "EXEC")[3] == [[b"0", 1000], 2000]
    assert client("EVAL", LOOP, 0, "d:*") == 1000
    assert sorted(client("KEYS", "*")) == sorted(b"e:%d" % i for i in range(1000))
    assert remove(client) == 1000 and client("DBSIZE") == 0


def test_bad_arguments_delete_nothing(client):
    fill(client, 10, "k")
    assert client("RM", "x") == "ERR invalid cursor"
    for options in ["COUNT", 0], ["MATCH"], ["k*"], ["NOVALUES"], ["MATCH", "*" + "?" * 300 + "*"]:
        assert isinstance(client("RM", 0, *options), Error), options
    assert remove(client, "TYPE", "none") == remove(client, "MATCH", "") == 0
    assert client("EVAL_RO", "return redis.call('rm', 0)", 0).code == "ERR"
    assert client("RM", 2**64 - 1, "MATCH", "x")[1] == 0 and client("DBSIZE") == 10


@pytest.mark.parametrize("shards", [1, 3])
@pytest.mark.parametrize("pattern", ["none*", "*", "[" + "x" * 100_000 + "]*"], ids=["no key", "all keys", "slow"])
def test_a_call_ends_with_its_slice_whatever_the_count(new_server, shards, pattern):
    client = new_server(shards=shards, args=DEBUG).client()
    client("DEBUG", "POPULATE", 100_000)
    call = ("RM", 0, "MATCH", pattern, "COUNT", ALL)
    assert client(*call)[0] != b"0"
    assert client.pipeline("MULTI", call, "EXEC")[2][0][0] != b"0"


def test_expired_keys_and_other_databases_do_not_count(new_server):
    client = new_server(shards=3, args=DEBUG).client()
    client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", "SET k 1", "SELECT 1", "SET old 1 PX 1", "SET k 1 EX 100")
    now = client("TIME")
    wait_until(lambda: int(client("TIME")[0]) > int(now[0]) or int(client("TIME")[1]) > int(now[1]) + 5000)
    assert remove(client) == 1 and info(client, "expired_keys") == "1"
    assert client.pipeline("DBSIZE", "SELECT 0", "DBSIZE") == [0, "OK", 1]


def test_rm_keeps_its_place_among_transactions(new_server):
    """RENAME lends the keys. A scan that ignored that would miss them."""
    client = new_server(shards=4, args=UNHURRIED | {"appendonly": "yes"}).client()
    first, last = keys_of(0, 4)[0], keys_of(3, 4)[0]
    lines = [f"SET {first} 1", f"RENAME {first} {last}", "RM 0", f"SET {last} 1", f"RENAME {last} {first}", "RM 0", "DBSIZE"]
    assert client.pipeline(*lines * 30) == ["OK", "OK", [b"0", 1], "OK", "OK", [b"0", 1], 0] * 30


def test_only_keys_that_the_user_may_write_are_deleted(server):
    admin, user = server.client(), server.client()
    fill(admin, 50, "own:", "read:", "other:", "second:")
    assert admin("ACL", "SETUSER", "u", "on", "nopass", "db=0", "+@all", "%W~own:*", "%R~read:*", "(+del ~other:*)", "(+rm +del db=0 ~second:*)") == "OK"
    user("AUTH", "u", "x")
    assert user("EVAL", LOOP, 0, "*1") == 10 and remove(user) == 90
    assert {key.split(b":")[0] for key in admin("KEYS", "*")} == {b"read", b"other"} and admin("DBSIZE") == 100
    admin("ACL", "SETUSER", "u", "clearselectors", "db=1")
    assert user("RM", 0) == "NOPERM No permissions to access database"
    admin("ACL", "SETUSER", "u", "alldbs", "-@dangerous")
    assert user("RM", 0).code == "NOPERM"
    admin("ACL", "SETUSER", "u", "+@all", "-del")
    assert user("RM", 0).endswith("'rm' command, which also needs 'del'")


def test_deletions_reach_watchers_trackers_subscribers_and_indexes(server):
    client, watcher, tracker, subscriber = server.client(), server.client(), server.client(3), server.client()
    client.pipeline("FT.CREATE idx PREFIX 1 doc: SCHEMA t TAG", "CONFIG SET notify-keyspace-events Eg", "HSET doc:kept t x")
    keys = [b"doc:%d" % i for i in range(20)]
    client.pipeline(*[("HSET", key, "t", "x") for key in keys], ("SADD", "doc:9big", *range(5000)))
    assert client("FT.SEARCH", "idx", "@t:{x}", "LIMIT", 0, 0) == [21]
    watcher("WATCH", keys[0])
    tracker.pipeline("CLIENT TRACKING ON", "HGET doc:1 t")
    subscriber("SUBSCRIBE", "__keyevent@0__:del")
    assert remove(client, "MATCH", "doc:[0-9]*") == 21
    assert watcher.pipeline("MULTI", "PING", "EXEC")[2] is None
    assert tracker.read() == [b"invalidate", [b"doc:1"]]
    assert {subscriber.reply()[2] for _ in range(21)} == {*keys, b"doc:9big"}
    assert client("FT.SEARCH", "idx", "@t:{x}", "NOCONTENT") == [1, b"doc:kept"]
    wait_until(lambda: info(client, "lazyfreed_objects") != "0")


def test_a_full_server_accepts_it(new_server):
    client = new_server(shards=3).client()
    fill(client, 100, "k")
    client("CONFIG", "SET", "maxmemory", 1)
    assert client("SET", "x", 1).code == "OOM"
    assert remove(client, "MATCH", "k1*") == 11 and client("EVAL", LOOP, 0, "k*") == 89


def test_no_value_is_read_from_flash(new_server, flash_dir):
    client = new_server(shards=2, args=SPILL_ALL | flash_dir()).client()
    client.pipeline(*[("SET", f"k{i}", "x" * 2000) for i in range(100)])
    wait_until(lambda: info_dict(client("INFO", "flash"))["flash_keys"] == "100")
    assert remove(client, "TYPE", "string", "MATCH", "k?") == 10 and client("EVAL", LOOP, 0, "*") == 90
    figures = info_dict(client("INFO", "flash"))
    assert (figures["flash_keys"], figures["flash_reads"]) == ("0", "0")


@pytest.mark.parametrize("shards", [1, 4])
def test_the_aof_and_all_kinds_of_replicas_get_plain_deletions(new_server, shards):
    server = new_server(shards=shards, args=DEBUG | UNHURRIED | {"appendonly": "yes", "appendfsync": "always", "repl-diskless-sync-delay": 0})
    client = server.client()
    fill(client, 300, "a:", "b:", "c:")
    replicas = [start_replica(new_server, server), start_replica(new_server, server, program=None)]
    wait_for_replicas(client, 2)
    raw = RawReplica(server)
    assert remove(client, "MATCH", "a:*", "COUNT", 100) == client("EVAL", LOOP, 0, "b:*") == 300
    writes = [line for line in raw.writes(client) if line.upper() not in ("MULTI", "EXEC", "SELECT 0")]
    assert sorted(writes) == sorted(f"DEL {prefix}:{i}" for prefix in "ab" for i in range(300))
    raw.close()
    assert remove(client, "MATCH", "c:?", "COUNT", ALL) == 10
    wait_for_replicas(client, 2)
    for replica in replicas:
        assert_equal_data(client, replica)
    assert replicas[1]("RM", 0).code == "READONLY"
    server.kill()
    assert server.start().client()("DBSIZE") == 290


def test_replicas_and_the_aof_keep_the_order_of_concurrent_writes(new_server):
    server = new_server(shards=4, args=DEBUG | {"appendonly": "yes", "repl-diskless-sync-delay": 0})
    client = server.client()
    replicas = [start_replica(new_server, server), start_replica(new_server, server, program=None)]
    wait_for_replicas(client, 2)
    writes = ["APPEND {str} {n}", "MSET {str} 1 {str} 2", "COPY {str} {str} REPLACE", "RENAME {str} {str}", "RPUSH {list} {n}", "RM 0 MATCH *{n}", "RM {n} COUNT 1"]

    def write(seed, writer):
        for _ in range(40):
            Workload(random.Random(seed := seed + 4), writes).run_pipeline(writer)

    with ThreadPoolExecutor() as threads:
        list(threads.map(write, range(4), [server.client() for _ in range(4)]))
    client("SET", "last", 1)
    wait_for_replicas(client, 2)
    for replica in replicas:
        assert_equal_data(client, replica)
    digest = client("DEBUG", "DIGEST")
    server.kill()
    assert server.start().client()("DEBUG", "DIGEST") == digest


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.parametrize("change, code", [("CONFIG SET min-replicas-to-write 1", "NOREPLICAS"), ("ACL SETUSER u -rm", "NOPERM")])
def test_a_call_that_is_stopped_between_shards_reports_what_it_has_done(new_server, change, code):
    server = new_server(shards=3, args=UNHURRIED | STALL_ARGS)
    admin, user = client_on(server, 0), client_on(server, 0)
    admin("ACL", "SETUSER", "u", "on", "nopass", "+@all", "~*")
    user("AUTH", "u", "x")
    admin("MSET", *(word for key in one_key_per_shard(3) for word in (key, 1)))
    wait_until_idle(server)
    with stalled(server, 1):
        user.send("RM", 1)
        settle(admin)
        admin.send(*change.split())
        assert admin.is_silent(0.2)
    cursor, deleted = user.reply()
    assert admin.reply() == "OK" and (cursor, deleted) == (b"2", 1)
    assert user("RM", cursor).code == code and admin("DBSIZE") == 2


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_a_shard_port_covers_its_own_keys(new_server):
    server, ports = start_with_shard_ports(new_server)
    server.client()("MSET", "b", 1, "c", 1, "a", 1)
    assert remove(ports[1]) == 1 and ports[2]("EVAL", LOOP, 0, "*") == 1
    assert server.client()("KEYS", "*") == [b"b"]


def test_a_cluster_node_deletes_its_own_keys_in_all_slots(new_server):
    first, second, replica = create_cluster(new_server, 2, 1)
    first.client.pipeline("SET b 1", "SET c 1", "SET {b}kept 1")
    second("SET", "a", 1)
    assert first("CLUSTER", "SETSLOT", 7365, "MIGRATING", second.id) == "OK"
    assert remove(first, "MATCH", "?") == 2 and second("DBSIZE") == 1
    wait_for_replicas(first)
    assert replica("KEYS", "*") == [b"{b}kept"] and replica("RM", 0).code == "READONLY"
