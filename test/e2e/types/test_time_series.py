"""Time series across shards. test/compat has their replies; these tests check what Redis has no need to."""

import random
import struct
import threading

import pytest

from support.cluster import create_cluster
from support.counts import counting
from support.memory import growth_below
from support.pipelines import run_all as run
from support.placement import keys_of
from support.replication import DEBUG, RawReplica, info, start_replica, wait_for_replicas
from support.resp import Error, encode, info_dict
from support.server import ROOT
from support.shard_ports import start_with_shard_ports
from support.wait import wait_for_info, wait_until

SHARDS = 4
(SOURCE, NEAR), (FAR,), (OTHER,) = keys_of(0, SHARDS, 2), keys_of(1, SHARDS), keys_of(2, SHARDS)
AOF = DEBUG | {"appendonly": "yes"}
AGGREGATORS = "min max sum avg count first last range std.p var.s twa countall".split()
NEEDS_ALL_SHARDS = "for i = 1, 30 do redis.call('get', 'other:' .. i) end"


def create_rule(client, source=SOURCE, dest=FAR):
    run(client, [("TS.CREATE", source), ("TS.CREATE", dest), ("TS.CREATERULE", source, dest, "AGGREGATION", "sum", 10)])


def describe(client):
    """Every series of the first two databases, with its rules and open buckets, and what the index finds."""
    found = {}
    for db in 1, 0:
        client("SELECT", db)
        for key in client("KEYS", "*"):
            if client("TYPE", key) == "TSDB-TYPE":
                fields, samples = run(client, [("TS.INFO", key), ("TS.RANGE", key, "-", "+", "LATEST")])
                samples = [(time, f"{float(value):.9g}") for time, value in samples]
                fields[fields.index("rules") + 1].sort()  # Redis reverses them when it loads a file
                found[db, key] = fields[:2], fields[4:10], fields[12:], samples
        found[db] = [row[0] for row in client.do("TS.MGET FILTER kind=(a,b)")]
    return found


def random_writes(rng, count, ttl_ms):
    """Pipelines that create, use and break rules between keys of all shards. Many of the commands fail."""
    keys, now = [f"k{i}" for i in range(9)], 0

    def write():
        nonlocal now
        now += rng.randrange(6)
        a, b = rng.choice(keys[:3] * 4 + keys), rng.choice(keys[3:] * 4 + keys)
        return rng.choice([
            *[("TS.ADD", a, now, rng.randrange(99), "LABELS", "kind", "a")] * 6,
            *[("TS.CREATE", b, "CHUNK_SIZE", 48, "LABELS", "kind", "b"),
              ("TS.CREATERULE", a, b, "AGGREGATION", rng.choice(AGGREGATORS), rng.choice((7, 20)))] * 3,
            ("TS.ADD", a, max(0, now - rng.randrange(50)), 1.5, "ON_DUPLICATE", "sum"),
            ("TS.MADD", a, now, 1, keys[0], now + 1, 2, keys[1], now + 30, 3),
            ("TS.INCRBY", a, 0.25, "TIMESTAMP", now),
            ("TS.DEL", a, max(0, now - rng.randrange(60)), now + rng.choice((-20, 40))),
            rng.choice([("TS.DELETERULE", a, b), ("RENAME", a, b), ("RENAME", b, rng.choice(keys)), ("RENAMENX", a, b), ("DEL", b),
                        ("SET", b, "text"), ("PEXPIRE", b, ttl_ms), ("PEXPIREAT", a, 1), ("COPY", a, b, "REPLACE"), ("TS.ALTER", b, "LABELS", "kind", "c"),
                        ("MOVE", b, 1), ("SWAPDB", 0, 1)])])

    for _ in range(count):
        commands = [write() for _ in range(rng.randrange(1, 5))]
        how = rng.randrange(6)
        if how == 0:
            commands = ["MULTI", *commands, "EXEC"]
        elif how == 1:
            commands = [("WATCH", "unchanged"), "MULTI", *commands, "EXEC"]
        elif how == 2:
            calls = "".join(f"redis.pcall({', '.join(repr(str(word)) for word in command)}) " for command in commands)
            commands = [("EVAL", calls + rng.choice(("", NEEDS_ALL_SHARDS)), 1, commands[0][1])]
        yield from commands


def test_only_a_write_that_closes_a_remote_bucket_is_retried(new_server):
    client = new_server(shards=SHARDS).client()
    create_rule(client)
    create_rule(client, "{t}source", "{t}dest")
    with counting(client) as inside:
        for command in [f"TS.ADD {SOURCE} 1 1", f"TS.ADD {SOURCE} 9 2", f"TS.ADD {SOURCE} 5 4", f"TS.GET {FAR}",
                        "TS.ADD {t}source 1 1", "TS.ADD {t}source 11 1", "TS.GET {t}dest LATEST"]:
            run(client, [command])
    assert (inside.stopped, inside.txns) == (set(), 0)
    with counting(client) as closing:
        assert client.pipeline(f"TS.ADD {SOURCE} 10 8", f"TS.GET {FAR}", f"TS.GET {FAR} LATEST") == [10, [0, "7"], [10, "8"]]
    assert closing.stopped == set() and closing.txns > 0


@pytest.mark.axes("dest")
@pytest.mark.parametrize("before, queued", [([], []), ([f"WATCH {FAR}"], []), ([], ["PING"]), ([], [f"TS.ADD {OTHER} * 1"]), ([], ["PUBLISH news 1"])],
                         ids=["alone", "watch", "ping", "local rule", "publish"])  # fmt: skip
@pytest.mark.parametrize("dest", [FAR, NEAR], ids=["far", "near"])
def test_a_transaction_borrows_its_destinations(new_server, dest, before, queued):
    server = new_server(shards=4)
    client = server.client()
    server.client()("SUBSCRIBE", "news")
    create_rule(client, SOURCE, dest)
    create_rule(client, OTHER, f"{{{OTHER}}}:sum")
    with counting(client) as counted:
        for time in range(0, 50, 5):
            assert client.pipeline(*before, "MULTI", *queued, ("TS.ADD", SOURCE, time, 1), ("TS.ADD", SOURCE, time + 1, 1), "EXEC")[-1][-2:] == [time, time + 1]
    assert counted.global_stops == 0 and counted.rollbacks <= 2
    assert [(time, float(value)) for time, value in client("TS.RANGE", dest, "-", "+")] == [(time, 4) for time in range(0, 40, 10)]


@pytest.mark.axes("shard_streams")
@pytest.mark.parametrize("shard_streams", ["yes", "no"])
def test_any_number_of_shards_a_replica_and_the_aof_agree(new_server, seed, shard_streams):
    server = new_server(shards=SHARDS, args=AOF | {"repl-shard-streams": shard_streams})
    client, single = server.client(), new_server(shards=1).client()
    replica_server = new_server(shards=3, args=AOF | {"replicaof": f"127.0.0.1 {server.port}"})
    replica, rng = replica_server.client(), random.Random(seed)
    wait_for_info(replica, "replication", "master_link_status", "up")
    for policy in "", "max:10m:0;avg:15m:1s":
        commands = [("CONFIG", "SET", "ts-compaction-policy", policy), *random_writes(rng, 150, 10**8)]
        assert client.pipeline(*commands) == single.pipeline(*commands)
        assert describe(client) == describe(single)
    client.pipeline(*random_writes(rng, 60, 1))
    for db in 1, 0:
        client("SELECT", db)
        wait_until(lambda: not [key for key in client("KEYS", "*") if client("PTTL", key) in (0, 1)])
    wait_for_replicas(client)
    wanted = describe(client)
    assert describe(replica) == wanted and info(replica, "unexpected_error_replies") == "0"
    server.kill()
    assert replica_server.terminate() == 0
    client, replica = server.start(shards=2).client(), replica_server.start().client()
    assert describe(client) == describe(replica) == wanted
    closing = [("TS.ADD", f"k{i}", 10**6, 1, "DUPLICATE_POLICY", "last") for i in range(9)]
    assert not [reply for reply in client.pipeline(*closing) if isinstance(reply, Error) and reply.code == "TRYAGAIN"]


@pytest.mark.parametrize("peer_module", ["timeseries"])
@pytest.mark.parametrize("is_from_redis", [False, True], ids=["to_redis", "from_redis"])
def test_rules_replicate_with_redis(new_server, live_reference, peer_module, is_from_redis, seed):
    basalt = new_server(shards=SHARDS, args={"repl-redis8-version": "8.8", "repl-redis-modules": peer_module})
    redis = new_server(program=live_reference.program, args=live_reference.args | {"repl-diskless-sync-delay": 0})
    primary, replica = (redis, basalt) if is_from_redis else (basalt, redis)
    source, dest, rng = primary.client(), replica.client(), random.Random(seed)
    run(source, ["TS.CREATE s LABELS kind a", *(command for name in AGGREGATORS for command in
                                                (f"TS.CREATE d:{name}", f"TS.CREATERULE s d:{name} AGGREGATION {name} 20 3"))])
    run(source, [("TS.ADD", "s", time, rng.randrange(99)) for time in range(0, 50, 3)])
    run(dest, [("REPLICAOF", "127.0.0.1", primary.port)])
    wait_for_replicas(source)
    assert describe(dest) == describe(source)
    run(source, [*(("TS.ADD", "s", time, rng.randrange(99)) for time in range(50, 150, 7)), "RENAME d:min least", "DEL d:max", "RENAME s t",
                 "TS.ADD t 70 5", "TS.DEL t 100 110", "MULTI", "TS.MADD t 200 1 t 230 2", "TS.DELETERULE t d:sum", "EXEC", "TS.ADD t 260 1"])
    wait_for_replicas(source)
    assert describe(dest) == describe(source)
    assert info(dest, "unexpected_error_replies") == "0"


def test_readers_never_see_a_source_without_its_bucket(new_server):
    """Rules are also created, renamed and deleted beside pipelines, whose commands must neither fail nor change their order."""
    server = new_server(shards=SHARDS)
    client, failures, is_done = server.client(), [], threading.Event()
    create_rule(client)
    run(client, [f"TS.ADD {SOURCE} 0 1", *(f"TS.CREATE busy{i}" for i in range(20))])

    def write(writer=server.client()):
        for time in range(10, 10**9, 10):
            commands = [command for key in (SOURCE, *(f"busy{i}" for i in range(20))) for command in (("TS.ADD", key, time, 1), ("TS.GET", key))]
            replies = writer.pipeline(*commands)
            failures.extend([replies] * (replies != [time, [time, "1"]] * 21))
            if is_done.is_set():
                return

    thread = threading.Thread(target=write)
    thread.start()
    try:
        for i in range(20):
            run(client, [f"TS.CREATE dest{i}", f"TS.CREATERULE busy{i} dest{i} AGGREGATION sum 10", f"RENAME dest{i} renamed{i}"])
            for _ in range(3):
                newest, closed = client.pipeline("MULTI", f"TS.GET {SOURCE}", f"TS.GET {FAR}", "EXEC")[-1]
                assert closed == ([newest[0] - 10, "1"] if newest[0] else [])
    finally:
        is_done.set()
        thread.join()
    assert not failures, failures[0]


def test_a_destination_is_watched_and_survives_a_rollback(new_server):
    server = new_server(shards=SHARDS)
    client, watcher = server.client(), server.client()
    create_rule(client, SOURCE, NEAR)
    watcher("WATCH", NEAR)
    script = f"for t = 5, 35, 10 do redis.call('ts.incrby', KEYS[1], 1, 'timestamp', t) end {NEEDS_ALL_SHARDS}"
    with counting(client) as rerun:
        client("EVAL", script, 1, SOURCE)
    assert rerun.rollbacks > 0
    assert client.do(f"TS.RANGE {NEAR} - + LATEST") == [[0, "1"], [10, "2"], [20, "3"], [30, "4"]]
    assert watcher.pipeline("MULTI", "PING", "EXEC")[-1] is None


def test_effects_do_not_depend_on_the_clock_or_the_directives(new_server):
    server = new_server(shards=SHARDS, args={"repl-redis-modules": "timeseries", "ts-retention-policy": 9000000})
    client, stream = server.client(), RawReplica(server, options=("capa", "rdb-channel-repl"))
    first, second, _ = run(client, ["TS.ADD a * 1", "TS.INCRBY a 2", "TS.ALTER a RELINK =x =y"])
    options = "RETENTION 9000000 CHUNK_SIZE 4096 ENCODING COMPRESSED IGNORE 0 0 DUPLICATE_POLICY block"
    assert [line for line in stream.writes(client) if line.startswith("TS.")] == [
        f"TS.CREATE a {options}", f"TS.ADD a {first} 1", f"TS.INCRBY a 2 TIMESTAMP {second}", f"TS.ALTER a {options}"]


def test_the_index_follows_keys_and_counts_as_memory(new_server):
    client = new_server(shards=SHARDS, args=DEBUG).client()

    def found():
        return b"".join(client.do("TS.QUERYINDEX kind=a")).decode()

    run(client, [("TS.CREATE", key, "LABELS", "kind", "a") for key in "abcdef"])
    for command, wanted in [("DEL a", "bcdef"), ("SET b text", "cdef"), ("RENAME c g", "defg"), ("COPY d h", "defgh"), ("MOVE e 1", "dfgh"),
                            ("PEXPIREAT f 1", "dgh"), ("TS.ALTER g LABELS kind b", "dh"), (("RESTORE", "i", 0, client.do("DUMP d")), "dhi"),
                            ("DEBUG RELOAD", "dhi"), ("SWAPDB 0 1", "e"), ("FLUSHDB ASYNC", ""), ("SELECT 1", "dhi"), ("PEXPIRE d 1", "hi")]:
        run(client, [command])
        wait_until(lambda: found() == wanted)
    run(client, ["CONFIG SET maxmemory-policy allkeys-random maxmemory 1"])
    wait_until(lambda: found() == "")
    run(client, ["CONFIG SET maxmemory 0"])
    before = int(info(client, "used_memory"))
    run(client, [("TS.CREATE", f"k{n}", "LABELS", *(word for i in range(200) for word in (i, n))) for n in range(50)])
    values = sum(client("MEMORY", "USAGE", f"k{n}") for n in range(50))
    wait_until(lambda: int(info(client, "used_memory")) - before > values + 50 * 200 * 64)


def test_a_repeated_label_is_checked_once(new_server):
    """Checking the series once for each of its labels would read 10^11 of them."""
    client = new_server(shards=2).client()
    run(client, [("TS.CREATE", "a", "LABELS", *("kind", "a") * 30000)])
    assert client("TS.QUERYINDEX", "kind=a", *(f"other{i}=" for i in range(100))) == [b"a"]


@pytest.mark.parametrize("loss", ["expiry", "eviction"])
def test_a_rule_ends_when_one_of_its_keys_expires_or_is_evicted(new_server, loss):
    server = new_server(shards=SHARDS, args=AOF)
    client = server.client()
    replica = new_server(shards=3, args=DEBUG | {"replicaof": f"127.0.0.1 {server.port}"}).client()
    wait_for_info(replica, "replication", "master_link_status", "up")
    create_rule(client, SOURCE, FAR)
    create_rule(client, NEAR, OTHER)
    run(client, [("TS.ADD", key, time, 1) for key in (SOURCE, NEAR) for time in (1, 11)])
    run(client, [("PEXPIRE", key, 1 if loss == "expiry" else 10**8) for key in (FAR, NEAR)])
    if loss == "eviction":
        run(client, ["CONFIG SET maxmemory-policy volatile-random maxmemory 1"])
    wait_until(lambda: client("EXISTS", FAR, NEAR) == 0)
    run(client, ["CONFIG SET maxmemory 0", f"TS.CREATE {FAR}", *(("TS.ADD", key, time, 1) for key in (SOURCE, NEAR) for time in (21, 31))])
    assert client.pipeline(f"TS.RANGE {FAR} - + LATEST", f"TS.RANGE {OTHER} - + LATEST") == [[], [[0, "1"]]]
    run(client, [f"TS.CREATERULE {SOURCE} {OTHER} AGGREGATION sum 10", f"TS.ADD {SOURCE} 41 2", f"TS.ADD {SOURCE} 51 1"])
    assert client.do(f"TS.RANGE {OTHER} - +") == [[0, "1"], [40, "2"]]
    wait_for_replicas(client)
    wanted = describe(client)
    server.kill()
    assert describe(replica) == describe(server.start().client()) == wanted


def test_restore_makes_no_rule(new_server):
    """Commands in flight would not have been routed for it."""
    source, server = new_server(shards=SHARDS).client(), new_server(shards=SHARDS, args=AOF)
    create_rule(source)
    run(source, [("MIGRATE", "127.0.0.1", server.port, "", 0, 10000, "KEYS", SOURCE, FAR)])
    for _ in "running", "recovered":
        fields = server.client()("TS.INFO", SOURCE)
        assert fields[fields.index("rules") + 1] == []
        server.kill()
        server.start()


def test_a_script_that_renames_keeps_its_proof_until_series_are_written(new_server):
    client = new_server(shards=SHARDS).client()
    rename = ("WATCH", "unchanged"), "MULTI", ("EVAL", "return redis.call('rename', KEYS[1], KEYS[2])", 2, SOURCE, OTHER), "EXEC"
    run(client, [("SET", SOURCE, 1)])
    with counting(client) as plain:
        assert client.pipeline(*rename)[-1] == ["OK"]
    assert plain.stopped == set()
    create_rule(client)
    assert client.pipeline(*rename, f"TS.ADD {OTHER} 1 5", f"TS.ADD {OTHER} 11 1", f"TS.GET {FAR}")[-4:] == [["OK"], 1, 11, [0, "5"]]


def test_marks_outlast_swaps_and_end_with_their_rules(new_server):
    """RENAME stops all shards if one of its keys is marked. The filler makes a scan last several ticks."""
    client = new_server(shards=SHARDS, args=DEBUG | {"hz": 500}).client()

    def is_marked(key):
        with counting(client) as rename:
            client("RENAME", key, key)
        return rename.global_stops != 0

    create_rule(client, "{t}source", "{t}dest")
    create_rule(client)
    run(client, ["SELECT 1", "DEBUG POPULATE 20000"])
    for _ in range(20):
        run(client, ["SWAPDB 0 1"])
        assert is_marked(SOURCE)
    run(client, ["SELECT 0", "DEL {t}source {t}dest"])
    wait_until(lambda: not is_marked("{t}source"))
    assert is_marked(SOURCE) and is_marked(FAR)
    run(client, ["FLUSHALL"])
    wait_until(lambda: not is_marked(SOURCE))


def test_a_rename_follows_the_first_rule_that_a_script_makes_on_all_shards(new_server):
    """It is routed before the rule exists. A standalone Redis never replies TRYAGAIN."""
    client = new_server(shards=SHARDS).client()
    run(client, [f"TS.CREATE {SOURCE}", f"TS.CREATE {FAR}"])
    link = "EVAL", "return redis.call('ts.createrule', KEYS[1], KEYS[2], 'aggregation', 'sum', 10)", 2, SOURCE, FAR
    replies = client.pipeline("MULTI", "DBSIZE", link, "EXEC", f"RENAME {SOURCE} {OTHER}", f"TS.ADD {OTHER} 1 5", f"TS.ADD {OTHER} 11 1", f"TS.GET {FAR}")
    assert replies[3:] == [[2, "OK"], "OK", 1, 11, [0, "5"]]


@pytest.mark.parametrize("cause", ["script", "policy", "changed_policy"])
def test_pipelines_keep_their_order_while_another_client_causes_rules(new_server, cause):
    """The pipelines use each key before, while and after it gets a link. A key is new in each round, and so has no mark."""
    server = new_server(shards=SHARDS, args={"ts-compaction-policy": "sum:10m:0"} if cause == "policy" else {})
    client, writers = server.client(), [server.client() for _ in range(SHARDS)]
    link = "redis.call('ts.create', KEYS[2]) return redis.call('ts.createrule', KEYS[1], KEYS[2], 'aggregation', 'sum', 10)"
    run(client, [("SET", OTHER, "ab" * 400)])  # LCS delays the transaction after it has been routed
    for n in range(30):
        old, new = f"{{{SOURCE}}}{n}", f"{{{FAR}}}{n}"
        if cause == "changed_policy":
            change = [("CONFIG", "SET", "ts-compaction-policy", "" if n % 2 else "sum:10m:0")]
            pipelines = [[command for i in range(8) for command in (("TS.ADD", f"{old}:{w}:{i}", 1, 1), ("RENAME", f"{old}:{w}:{i}", f"{new}:{w}:{i}"),
                                                                    ("TS.GET", f"{new}:{w}:{i}"))] for w in range(SHARDS)]
        else:
            first = ("TS.ADD", old, 1, 1), ("RENAME", old, new)
            change = [("LCS", OTHER, OTHER, "LEN"), ("MULTI",), *first, *[("EVAL", link, 2, new, old)] * (cause == "script"), ("EXEC",)]
            pipelines = [[("TS.ADD", new, time, 1, "ON_DUPLICATE", "last") for time in range(10, 200, 10)]] * SHARDS
            run(client, [("TS.CREATE", new)])
        sends = list(zip(writers, pipelines))
        sends.insert(n % 3, (client, change))
        for sender, commands in sends:
            sender.send_raw(b"".join(encode(*command) for command in commands))
        assert not [reply for sender, commands in sends for _ in commands if isinstance(reply := sender.reply(), Error)]


def test_the_policy_is_set_together_with_other_directives_from_any_shard(new_server):
    server = new_server(shards=SHARDS)
    clients = [server.client() for _ in range(SHARDS)]
    for client in clients:  # one that is accepted later would need the password
        assert isinstance(client.do("CONFIG SET hz 99 ts-compaction-policy wrong"), Error)
    for n, client in enumerate(clients, 1):
        client.send("CONFIG", "SET", "ts-compaction-policy", f"sum:{n}s:0", "hz", n, "requirepass", n, "appendonly", ("no", "yes")[n % 2])
    assert [client.reply() for client in clients] == ["OK"] * SHARDS
    n = int(client.do("CONFIG GET hz")[1])
    assert client.pipeline(("AUTH", n), "TS.ADD k 1 1", f"EXISTS k_SUM_{n}000") == ["OK", 1, 1]
    assert info_dict(client("INFO", "commandstats"))["cmdstat_config|set"].startswith(f"calls={2 * SHARDS},")


@pytest.mark.axes("shard_streams")
@pytest.mark.parametrize("shard_streams", ["yes", "no"])
def test_a_replica_drops_the_stale_link_that_a_refused_command_has_removed(new_server, shard_streams):
    """The link would be valid again once its other end has returned."""
    server = new_server(shards=SHARDS, args=DEBUG | {"repl-shard-streams": shard_streams})
    client, replica = server.client(), start_replica(new_server, server, None)
    wait_for_info(replica, "replication", "master_link_status", "up")
    create_rule(client)
    create_rule(client, NEAR, OTHER)
    assert isinstance(client.pipeline(f"MOVE {FAR} 1", f"TS.CREATERULE {SOURCE} {OTHER} AGGREGATION sum 10")[1], Error)
    run(client, ["SELECT 1", f"MOVE {FAR} 0", "SELECT 0", f"TS.ADD {SOURCE} 1 1", f"TS.ADD {SOURCE} 11 1"])
    wait_for_replicas(client)
    assert describe(replica) == describe(client)


@pytest.mark.parametrize("peer_module", ["timeseries"])
@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_an_aof_of_redis(new_server, live_reference, peer_module, preamble, tmp_path):
    args = {"appendonly": "yes", "aof-use-rdb-preamble": preamble}
    redis = new_server(program=live_reference.program, args=live_reference.args | args, data_dir=tmp_path)
    client = redis.client()
    create_rule(client)
    run(client, [f"TS.ALTER {SOURCE} LABELS kind a", f"TS.MADD {SOURCE} 1 1 {SOURCE} 12 2", "BGREWRITEAOF"])
    wait_until(lambda: info(client, "aof_rewrite_in_progress") == info(client, "aof_rewrite_scheduled") == "0")
    create_rule(client, NEAR, OTHER)
    run(client, [*(("TS.ADD", key, time, time) for key in (SOURCE, NEAR) for time in (15, 25, 35, 3)), f"RENAME {OTHER} renamed",
                 f"TS.INCRBY {NEAR} 2 TIMESTAMP 45", f"TS.DEL {NEAR} 20 29"])
    wanted = describe(client)
    assert redis.terminate() == 0
    assert describe(new_server(shards=SHARDS, args=args, data_dir=tmp_path).client()) == wanted


def test_mutated_arguments_get_one_reply_each(new_server, seed):
    """The commands are those of the fuzz target's seed. Times stay small, so that replies do."""
    client, rng = new_server(shards=2, args=DEBUG).client(), random.Random(seed)
    lines = [line.split() for line in (ROOT / "test/fuzz/corpus/script/timeseries.lua").read_text().splitlines() if line.startswith("TS.")]
    words = [word for line in lines for word in line[1:]] + ["", "-1"]

    def mutate(line):
        args = line[1:]
        for _ in range(rng.randrange(3)):
            at, word = rng.randrange(len(args) + 1), rng.choice(words)
            args[at:at + rng.choice((0, 1, 1, 9))] = rng.choice(([], [word], [word], [word[:rng.randrange(4)] + rng.choice("=(),!")]))
        return line[0], *args

    for _ in range(10):
        assert client.pipeline("FLUSHALL", *(mutate(line) for line in lines * 10), "PING")[-1] == "PONG"


def test_empty_buckets_and_rules_have_limits(new_server):
    client = new_server(shards=2).client()
    run(client, ["TS.ADD a 0 1 LABELS kind a", "TS.ADD a 4200000 2", "TS.ADD b 0 1", "TS.ADD b 9223372036854775807 2"])
    for query in "TS.RANGE a - + AGGREGATION sum 1 EMPTY", "TS.REVRANGE a 5 4199990 AGGREGATION twa 1 EMPTY", \
                 "TS.MRANGE - + AGGREGATION sum 1 EMPTY FILTER kind=a GROUPBY kind REDUCE max":
        assert "too many empty buckets" in client.do(query)
    assert client.do("TS.RANGE a - + COUNT 2 AGGREGATION sum 1 EMPTY") == [[0, "1"], [1, "0"]]
    assert client.do("TS.RANGE b - + AGGREGATION sum 1") == [[0, "1"], [2**63 - 1, "2"]]
    assert len(client.do(f"TS.REVRANGE b - + ALIGN 5 AGGREGATION twa {2**63 - 1} BUCKETTIMESTAMP + EMPTY")) == 2
    rules = [command for i in range(1025) for command in (f"TS.CREATE d{i}", f"TS.CREATERULE a d{i} AGGREGATION sum 10")]
    assert client.pipeline("MULTI", *rules, "EXEC")[-1][-3:] == ["OK", "OK", Error("ERR TSDB: the source key has too many rules")]


@pytest.mark.parametrize("command", ["TS.MRANGE", "TS.MREVRANGE"])
def test_groupby_does_not_hold_the_samples(new_server, command):
    """The million samples take about 300 KB in their chunks, and would take 16 MB in an array."""
    server = new_server(shards=2)
    client = server.client()
    run(client, ["TS.CREATE s LABELS kind a", ("TS.MADD", *(word for time in range(4000) for word in ("s", time, 1))),
                 *(("COPY", "s", f"s{i}") for i in range(249))])
    with growth_below(server, 10_000_000):
        rows = client.do(f"{command} 130 3900 FILTER kind=a GROUPBY kind REDUCE sum")[0][-1]
    assert rows == sorted(([time, "250"] for time in range(130, 3901)), reverse="REV" in command)


@pytest.mark.parametrize("is_saved_again", [False, True])
def test_a_file_of_redis(new_server, tmp_path, is_saved_again):
    """RedisTimeSeries 8.8.0 saved it after: a rule of each aggregator from s, with buckets of 100; TS.MADD s 50 1 s 110 3 s 120 7."""
    (tmp_path / "dump.rdb").write_bytes((ROOT / "test/e2e/fixtures/redis-8.8-timeseries.rdb").read_bytes())
    client = new_server(shards=SHARDS, data_dir=tmp_path, args=DEBUG).client()
    if is_saved_again:
        run(client, ["DEBUG RELOAD"])
    run(client, ["TS.ADD s 150 5", "TS.ADD s 250 5"])
    assert {key.decode(): float(sample[1]) for key, _, sample in client.do("TS.MGET FILTER kind=dest")} == pytest.approx(
        {"min": 3, "max": 7, "sum": 15, "avg": 5, "count": 3, "first": 3, "last": 5, "range": 4, "std.p": (8 / 3) ** 0.5, "var.s": 4,
         "twa": (85 / 3 + 50 + 180 + 250) / 100, "countall": 3})
    assert client.do("TS.RANGE plain - +") == [[time, str(time)] for time in range(1, 6)]


def test_twa_fills_a_bucket_that_begins_before_time_0(new_server):
    """RedisTimeSeries 8.8.0 returns only the last of these buckets, although it fills them all where no start is negative."""
    client = new_server().client()
    run(client, ["TS.ADD a 0 0", "TS.ADD a 16 16"])
    query, buckets = "a 1 + ALIGN 3 AGGREGATION twa 7 EMPTY", [[0, "2"], [3, "6.5"], [10, "13"]]
    assert client.pipeline(f"TS.RANGE {query}", f"TS.REVRANGE {query}") == [buckets, buckets[::-1]]


def test_damaged_payloads_are_refused_or_valid(new_server, seed):
    client, rng = new_server(args=DEBUG | {"rdbcompression": "no"}).client(), random.Random(seed)
    for encoding in "COMPRESSED", "UNCOMPRESSED":
        run(client, ["DEL a", *(("TS.ADD", "a", t * t, t / 7, "CHUNK_SIZE", 48, "ENCODING", encoding, "LABELS", "k", "v") for t in range(9))])
        dump = client.do("DUMP a")[:-8]
        damaged = [dump[:at] + struct.pack("B", rng.randrange(256)) + dump[at + 1:] + bytes(8) for at in range(10, len(dump) - 2)]
        replies = client.pipeline(*(command for payload in damaged for command in (("RESTORE", "b", 0, payload, "REPLACE"), "TS.RANGE b - +")))
        assert set(replies[::2]) == {"OK", Error("ERR Bad data format")}
        for times in ([time for time, _ in samples] for samples in replies[1::2] if isinstance(samples, list)):
            assert times == sorted(set(times))


def test_cluster_mode_keeps_rules_in_a_slot(new_server):
    nodes = create_cluster(new_server, primaries=2)
    slot = nodes[0]("CLUSTER", "KEYSLOT", "{t}")
    owner, other = nodes if not isinstance(nodes[0]("EXISTS", "{t}x"), Error) else nodes[::-1]
    owner("TS.CREATE", "{t}x", "LABELS", "kind", "a")
    assert other("TS.QUERYINDEX", "kind=a") == [b"{t}x"]
    assert owner("CONFIG", "SET", "ts-compaction-policy", "sum:10m:0") == "OK"
    assert [owner("TS.ADD", "{t}s", time, 1) for time in (1, 11)] == [1, 11]
    assert not isinstance(other("CLUSTER", "MIGRATION", "IMPORT", slot, slot), Error)
    wait_until(lambda: other("TS.ADD", "{t}s", 21, 1) == 21)
    assert other("TS.RANGE", "{t}s_SUM_10", "-", "+") == [[0, "1"], [10, "1"]]
    wait_until(lambda: owner("CLUSTER", "COUNTKEYSINSLOT", slot) == 0 and owner("CLUSTER", "SETSLOT", slot, "IMPORTING", other.id) == "OK")
    assert other("CLUSTER", "SETSLOT", slot, "MIGRATING", owner.id) == "OK"
    for key, wanted in ("{t}s_SUM_10", "TRYAGAIN"), ("{t}s", "ASK"):
        assert other("MIGRATE", "127.0.0.1", owner.server.port, key, 0, 10000) == "OK"
        assert other("TS.ADD", "{t}s", 31, 1).code == wanted
    assert [owner(*command) for command in (["ASKING"], ["TS.ADD", "{t}s", 31, 1], ["ASKING"], ["TS.GET", "{t}s_SUM_10"])][-1] == [20, "1"]


def test_the_only_primary_of_a_cluster_and_its_replica_answer_label_queries(new_server):
    primary, replica = create_cluster(new_server, primaries=1, replicas=1)
    assert [primary("TS.CREATE", key, "LABELS", "kind", "a") for key in "abcd"] == ["OK"] * 4
    wanted = [b"a", b"b", b"c", b"d"]
    assert primary("TS.QUERYINDEX", "kind=a") == primary("EVAL", "return redis.call('ts.queryindex', 'kind=a')", 0) == wanted
    wait_until(lambda: replica("TS.QUERYINDEX", "kind=a") == wanted)


def test_a_shard_port_answers_label_queries_in_full(new_server):
    server, ports = start_with_shard_ports(new_server)
    run(server.client(), [("TS.CREATE", f"k{i}", "LABELS", "kind", "a") for i in range(20)])
    assert [len(port.do("TS.QUERYINDEX kind=a")) for port in ports] == [20] * 3


def test_a_late_sample_is_weighted_with_the_numbers_around_its_bucket(client):
    """Interpolated, the value is 10 at both edges of the bucket and 20 from 12 to 18, so its mean is 18."""
    client.pipeline("TS.CREATE source", "TS.CREATE mean", "TS.CREATERULE source mean AGGREGATION twa 10")
    for sample in (8, 0), (9, "nan"), (12, 20), (21, "nan"), (22, 0), (18, 20):
        assert client("TS.ADD", "source", *sample) == sample[0]
    assert [(start, float(value)) for start, value in client("TS.RANGE", "mean", 10, 10)] == [(10, 18)]
