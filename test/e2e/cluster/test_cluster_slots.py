"""Cluster mode as a client sees it: redirections, restrictions, per-slot commands and placement.

The expected replies are those of Redis 8.8, against which the tests with the `program` fixture also run if it is installed."""

import re
import threading

import pytest

from support.cluster import Node, create_cluster, wait_for_agreement
from support.resp import Error, encode, info_dict
from support.server import NEWER_PEERS, ServerDied
from support.wait import wait_for_info, wait_until

SLOT_A, SLOT_B, SLOT_C = 15495, 3300, 7365  # of the keys a, b and c; the first of two primaries has b and c
CROSSSLOT = "CROSSSLOT Keys in request don't hash to the same slot"
TRYAGAIN = "TRYAGAIN Multiple keys request during rehashing of slot"
REDIS_8 = [pytest.param(path, id="redis", marks=pytest.mark.slow) for path in NEWER_PEERS if path.endswith("redis-server")]


@pytest.fixture(params=[pytest.param(None, id="basalt"), *REDIS_8])
def program(request):
    return request.param


def expect(node, *cases):
    """Each case is a command line and its reply. An error need only start with the expected text."""
    replies = node.client.pipeline(*(line for line, _ in cases))
    for (line, expected), reply in zip(cases, replies):
        assert reply == expected or (isinstance(reply, Error) and isinstance(expected, str) and reply.startswith(expected)), (line, reply)


def give_slot(slot, source, target):
    assert target("CLUSTER", "SETSLOT", slot, "IMPORTING", source.id) == "OK"
    assert target("CLUSTER", "SETSLOT", slot, "NODE", target.id) == "OK"


def check_stable_slots(node, other):
    moved = f"MOVED {SLOT_A} {other.address}"
    expect(node, ("SET b 1", "OK"), ("GET a", moved), ("MGET a {a}2", moved), ("MGET b c", CROSSSLOT), ("WATCH a", moved),
           ("BLPOP a 0", moved), ("MEMORY USAGE a", moved), ("SPUBLISH a x", moved), ("SSUBSCRIBE b c", CROSSSLOT),
           ("SUNSUBSCRIBE a", [b"sunsubscribe", b"a", 0]),
           ("ASKING", "OK"), ("GET a", moved), ("DEBUG OBJECT a", "ERR no such key"),
           ("MULTI", "OK"), ("GET a", moved), ("EXEC", "EXECABORT"),
           ("MULTI", "OK"), ("GET b", "QUEUED"), ("GET c", "QUEUED"), ("EXEC", CROSSSLOT), ("EXEC", "ERR EXEC without MULTI"),
           ("WATCH c", "OK"), ("MULTI", "OK"), ("PING", "QUEUED"), ("GET b", "QUEUED"), ("EXEC", ["PONG", b"1"]),
           ("CONFIG SET cluster-preferred-endpoint-type unknown-endpoint", "OK"), ("GET a", f"MOVED {SLOT_A} :{other.port}"),
           ("CONFIG SET cluster-preferred-endpoint-type ip", "OK"))


def check_restrictions(node):
    expect(node, ("SELECT 0", "OK"), ("SELECT 1", "ERR SELECT is not allowed in cluster mode"),
           ("MOVE b 0", "ERR MOVE is not allowed in cluster mode"), ("SWAPDB 0 0", "ERR SWAPDB is not allowed in cluster mode"),
           ("COPY b {b}2 DB 1", "ERR DB index is out of range"), ("REPLICAOF NO ONE", "ERR REPLICAOF not allowed in cluster mode."),
           ("FAILOVER", "ERR FAILOVER not allowed in cluster mode."), ("SORT c BY w*", "ERR BY option of SORT denied"),
           ("SORT c GET *{c}", "ERR GET option of SORT denied"), ("SORT c BY {c}* GET # GET {c}*->f", []), ("SORT c BY none", []))
    assert info_dict(node("INFO"))["redis_mode"] == "cluster" and b"cluster" in node("HELLO")


def check_scripts(node):
    get_c = "return redis.call('exists', 'c')"
    expect(node, ('EVAL "return 1" 1 a', "MOVED"), (f'EVAL "{get_c}" 1 b', 0),
           (f'EVAL "#!lua\\n{get_c}" 1 b', "ERR Script attempted to access keys that do not hash to the same slot"),
           (f'EVAL "#!lua flags=allow-cross-slot-keys\\n{get_c}" 1 b', 0),
           ('EVAL "#!lua flags=no-cluster\\nreturn 1" 0', "ERR Can not run script on cluster"),
           ("""EVAL "redis.call('set', 'a', 1)" 0""", "ERR Script attempted to access a non local key"),
           ("""EVAL "redis.call('mget', 'b', 'c')" 0""", "ERR Command 'mget' in script attempted to access keys that don't"))


def check_replica(replica, primary):
    moved = f"MOVED {SLOT_B} {primary.address}"
    assert primary("WAIT", 1, 0) == 1
    expect(replica, ("GET b", moved), ("SPUBLISH b x", 0), ("READONLY", "OK"), ("GET b", b"1"), ("MGET b", [b"1"]), ("SET b 2", moved),
           ("GET a", "MOVED"), ("""EVAL "return redis.call('get', KEYS[1])" 1 b""", b"1"), ('EVAL "#!lua\\nreturn 1" 1 b', moved),
           ("MULTI", "OK"), ("GET b", "QUEUED"), ("EXEC", [b"1"]), ("READWRITE", "OK"), ("GET b", moved),
           ("READONLY", "OK"), ("RESET", "RESET"), ("GET b", moved))
    keyless, refused = """EVAL "return redis.call('get', 'b')" 0""", "ERR Script attempted to access a non local key"
    expect(replica, *[(keyless, refused), ("READONLY", "OK"), (keyless, b"1"), ("READWRITE", "OK")] * 3)


def check_open_slot(source, target):
    ask, moved = f"ASK {SLOT_B} {target.address}", f"MOVED {SLOT_B} {source.address}"
    queued = [source.server.client() for _ in range(3)]
    for client, command in zip(queued, (["GET", "{b}2"], ["PING"], ["DBSIZE"])):
        client.pipeline("WATCH b", "MULTI", "SET {b}2 1", command)
    expect(target, (f"CLUSTER SETSLOT {SLOT_B} IMPORTING {source.id}", "OK"), ("SET {b}2 1", moved),
           ("ASKING", "OK"), ("SET {b}2 1", "OK"), ("GET {b}2", moved), ("ASKING", "OK"), ("MGET b {b}2", TRYAGAIN),
           ("ASKING", "OK"), ("MGET b b", [None, None]), ("ASKING", "OK"), ("PING", "PONG"), ("GET b", moved),
           ("ASKING", "OK"), ("MULTI", "OK"), ("INCR {b}2", "QUEUED"), ("DEL {b}2", "QUEUED"), ("EXEC", [2, 1]), ("GET b", moved))
    assert target("RESTORE-ASKING", "{b}3", 0, source("DUMP", "b")) == "OK"
    expect(source, (f"CLUSTER SETSLOT {SLOT_B} MIGRATING {target.id}", "OK"), ("INCR b", 2), ("SET {b}2 1", ask), ("BLPOP {b}2 0", ask),
           ("MGET b {b}2", TRYAGAIN), ("SORT {b}2 BY {b}*", ask), ("SPUBLISH {b}2 x", 0),
           ("""EVAL "redis.call('set', '{b}2', 1)" 0""", "ERR Script attempted to access a non local key"),
           ("DEL b", 1), ("GET b", ask))
    assert [client("EXEC") for client in queued] == [ask] * 3
    wait_for_info(source, "clients", "total_watched_keys", 0)


def check_waiting_clients_follow_their_slot(source, target, replica):
    blocked = [source.server.client() for _ in range(3)]
    for client, command in zip(blocked, ("BLPOP c {c}2 0", "XREAD BLOCK 0 STREAMS c $", "BLPOP f 0")):
        client.send(*command.split())
    subscribers = [node.server.client() for node in (source, source, replica)]
    for subscriber in subscribers:
        subscriber.pipeline("SSUBSCRIBE c", "SSUBSCRIBE f")
    wait_for_info(source, "clients", "blocked_clients", 3)
    give_slot(SLOT_C, source, target)
    assert [client.read() for client in blocked[:2]] == [f"MOVED {SLOT_C} {target.address}"] * 2
    assert [subscriber.read() for subscriber in subscribers] == [[b"sunsubscribe", b"c", 1]] * 3
    assert source("CLUSTER", "DELSLOTS", source("CLUSTER", "KEYSLOT", "f")) == "OK"
    assert blocked[2].read() == "CLUSTERDOWN The cluster is down"


def check_cluster_down(node):
    wait_until(lambda: node.info("cluster_state") == "fail")
    expect(node, ("GET f", "CLUSTERDOWN Hash slot not served"), ("GET g", "CLUSTERDOWN The cluster is down"), ("SPUBLISH g x", 0),
           ("CONFIG SET cluster-allow-reads-when-down yes cluster-allow-pubsubshard-when-down no", "OK"), ("GET g", None),
           ("SET g 1", "CLUSTERDOWN The cluster is down and only accepts read commands"), ("SPUBLISH g x", "CLUSTERDOWN"))


def test_redirections(new_server, program):
    """The steps share one cluster, because a Redis node takes two seconds to come up."""
    first, second, replica = create_cluster(new_server, [program] * 2, [program])
    check_stable_slots(first, second)
    check_restrictions(first)
    check_scripts(first)
    check_replica(replica, first)
    check_open_slot(first, second)
    check_waiting_clients_follow_their_slot(first, second, replica)
    check_cluster_down(first)


def test_a_failover_ends_the_subscriptions_to_shard_channels(new_server, program):
    nodes = primary, replica = create_cluster(new_server, [program], [program])
    subscribers = [node.server.client() for node in nodes]
    assert [client("SSUBSCRIBE", "b") for client in subscribers] == [[b"ssubscribe", b"b", 1]] * 2
    assert replica("CLUSTER", "FAILOVER") == "OK"
    assert [client.read() for client in subscribers] == [[b"sunsubscribe", b"b", 0]] * 2
    wait_until(lambda: primary.follows(replica))
    if program:  # Redis believes a heartbeat that was overtaken; see test_cluster_bus.py
        wait_for_agreement(nodes)
    assert [node("SPUBLISH", "b", "m") for node in nodes] == [0, 0]


@pytest.mark.not_with("flash", "compress", reason="measures the memory of values")
def test_keys_and_statistics_of_a_slot(new_server, program):
    (node,) = create_cluster(new_server, [program], args={"cluster-slot-stats-enabled": "yes"})

    def stats(slot):
        ((_, fields),) = node("CLUSTER", "SLOT-STATS", "SLOTSRANGE", slot, slot)
        return dict(zip(map(bytes.decode, fields[::2]), fields[1::2]))

    keys = [b"{b}%d" % i for i in range(500)]
    commands = [("SET", key, "x" * 100) for key in keys]
    node.client.pipeline(*commands, "RPUSH c 1", ("RPUSH", "c", *range(2000)), "SET a 1 PX 1")
    assert sorted(node("CLUSTER", "GETKEYSINSLOT", SLOT_B, 1000)) == sorted(keys)
    assert len(set(node("CLUSTER", "GETKEYSINSLOT", SLOT_B, 7)) & set(keys)) == 7
    wait_until(lambda: node("CLUSTER", "COUNTKEYSINSLOT", SLOT_A) == 0)
    b = stats(SLOT_B)
    assert (b["key-count"], b["network-bytes-in"], b["network-bytes-out"]) == (500, sum(len(encode(*c)) for c in commands), 2500)
    assert 50_000 < b["memory-bytes"] < 100_000 and b["cpu-usec"] > 0 and stats(SLOT_C)["memory-bytes"] > 4000
    assert [row[0] for row in node.client.do("CLUSTER SLOT-STATS ORDERBY key-count LIMIT 3")] == [SLOT_B, SLOT_C, 0]
    expect(node, ("MULTI", "OK"), (f"CLUSTER COUNTKEYSINSLOT {SLOT_B}", "QUEUED"), (f"CLUSTER GETKEYSINSLOT {SLOT_C} 5", "QUEUED"),
           ("EXEC", [500, [b"c"]]), ("CLUSTER COUNTKEYSINSLOT 16384", "ERR Invalid slot"), (f"CLUSTER GETKEYSINSLOT {SLOT_B} 0", []),
           ("CLUSTER GETKEYSINSLOT 1 -1", "ERR Invalid slot or number of keys"),
           ("CLUSTER SLOT-STATS SLOTSRANGE 5 1", "ERR Start slot number 5 is greater than end slot number 1"),
           ("CLUSTER SLOT-STATS ORDERBY key-count LIMIT 0", "ERR Limit has to lie in between"), ("DEL c", 1))
    node("CONFIG", "RESETSTAT")
    assert set(stats(SLOT_C).values()) == {0}
    expect(node, ("CONFIG SET cluster-slot-stats-enabled no", "OK"), ("CONFIG SET cluster-slot-stats-enabled mem", "ERR CONFIG SET failed"),
           ("CLUSTER SLOT-STATS ORDERBY cpu-usec", "ERR Unrecognized sort metric"), ("FLUSHALL", "OK"))
    assert stats(SLOT_B) == {"key-count": 0}


def test_no_write_is_acknowledged_in_a_slot_that_was_given_away(new_server):
    (node,) = create_cluster(new_server, 1, shards=3, args={"cluster-require-full-coverage": "no"})
    is_done, replies = threading.Event(), []

    def write(client, commands):
        while not is_done.is_set():
            replies.append(client.pipeline(*commands)[-1])

    writers = [threading.Thread(target=write, args=(node.server.client(), commands)) for commands in
               (["INCR b"], ["INCR b"], ["MULTI", "PING", "INCR b", "EXEC"], ["""EVAL "return redis.call('incr', 'b')" 0"""])]
    for writer in writers:
        writer.start()
    try:
        for _ in range(10):
            wait_until(lambda: replies and not isinstance(replies[-1], Error))
            assert node("CLUSTER", "DELSLOTS", SLOT_B) == "OK"
            digest, enough = node("DEBUG", "DIGEST"), len(replies) + 20
            wait_until(lambda: len(replies) > enough)
            assert node("DEBUG", "DIGEST") == digest
            assert node("CLUSTER", "ADDSLOTS", SLOT_B) == "OK"
    finally:
        is_done.set()
        for writer in writers:
            writer.join()
    assert int(node("GET", "b")) == sum(not isinstance(reply, Error) for reply in replies)


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_an_aof_is_replayed_with_the_placement_that_wrote_it(new_server):
    """With a wrong placement, a segment would increment keys that are on another shard."""
    node = Node(new_server, shards=3, args={"appendonly": "yes"})
    node("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    wait_for_agreement([node])
    keys = [key for key in range(300) if node("CLUSTER", "KEYSLOT", key) < 5461]
    node.client.pipeline(*(("INCR", key) for key in keys), "BGREWRITEAOF")
    assert min(map(int, re.findall(rb",key_count=(\d+)", node("INFO", "threads")))) > len(keys) / 5
    wait_for_info(node, "persistence", "aof_rewrite_in_progress", 0)
    node.client.pipeline(*(("INCR", key) for key in keys))
    node.server.kill()
    standalone = node.server.start(args={"cluster-enabled": "no"}).client()
    assert set(standalone.pipeline(*(("INCR", key) for key in keys))) == {3}
    node.server.kill()
    node.server.args["cluster-enabled"] = "yes"
    node.start()
    wait_for_agreement([node])
    assert set(node.client.pipeline(*(("INCR", key) for key in keys))) == {4}
    assert node("CLUSTER", "GETKEYSINSLOT", node("CLUSTER", "KEYSLOT", keys[0]), 5) == [b"%d" % keys[0]]
    manifest = (node.server.data_dir / "appendonlydir/appendonly.aof.manifest").read_text()
    assert [line.endswith(" placement striped") for line in manifest.splitlines() if " shard 0 " in line] == [True, False, True]


@pytest.mark.axes("appendonly")
@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_keys_outside_database_0_stop_a_cluster_node(new_server, appendonly):
    server = new_server(shards=2, args={"appendonly": appendonly})
    server.client().pipeline("SELECT 1", "SET a 1", "SAVE")
    server.kill()
    with pytest.raises(ServerDied, match="database"):
        server.start(args={"cluster-enabled": "yes"})
