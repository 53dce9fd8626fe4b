"""Queries of indexes and labels across a cluster. The reference is a standalone server with the same keys.

By their sources, RediSearch 8.8 scores with each node's own statistics, and RedisTimeSeries 8.8 fails while slots move."""

import random
import struct
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from support.cluster import create_cluster, wait_for_agreement
from support.cluster_twin import HASH_TAGS, Twin, comparable, random_query, random_write, slot_of
from support.replication import NEWER_PEERS
from support.resp import Error
from support.server import REDIS
from support.slot_migration import Gate, move_atomically, move_keys
from support.wait import suspended, wait_until

COUNT = ("FT.SEARCH", "hash", "*", "LIMIT", 0, 0)
SCORED = ("FT.SEARCH", "hash", "an*|bee", "WITHSCORES", "NOCONTENT", "LIMIT", 0, 1000)
SERIES = ("TS.MRANGE", "-", "+", "FILTER", "all=1")
SLOT = slot_of("b")  # of the first of three primaries


def check_all(twin, **options):
    return all([twin.check(*query, **options) for query in (COUNT, SCORED, SERIES)])


def behind_gate(twin, node, marker):
    gate = Gate(node, marker)
    node("CONFIG", "SET", "cluster-announce-port", gate.port)
    wait_until(lambda: all(other("GET", "{c}").endswith(f":{gate.port}") for other in twin.nodes if other is not node))
    return gate


@pytest.mark.smoke
def test_every_node_replies_like_a_standalone_server(new_server, seed, tiered):
    rng = random.Random(seed)
    twin = Twin(new_server, 3, 1).fill(rng)
    clients = [server.client(resp=3) for server in (twin.standalone, twin.nodes[1].server)]
    for _ in range(tiered(40, 600)):
        twin.write(*random_write(rng))
        twin.check(*(query := random_query(rng)))
        assert comparable(query, clients[0](*query)) == comparable(query, clients[1](*query))
    for bad in ("FT.SEARCH none *", "FT.SEARCH hash (", "FT.AGGREGATE hash * APPLY @title*2 AS x", "TS.MGET FILTER a!=b"):
        assert isinstance(error := twin.single.do(bad), Error) and {node.client.do(bad) for node in twin.nodes} == {error}

    def pages(client):
        rows, cursor = client(*"FT.AGGREGATE hash * LOAD 1 @n WITHCURSOR COUNT 30".split())
        while cursor:
            more, cursor = client("FT.CURSOR", "READ", "hash", cursor)
            rows += more
        return rows
    assert pages(twin.nodes[3]) == pages(twin.single)
    node = twin.nodes[0]
    for query in COUNT, SERIES:
        assert "send it on its own" in node.client.pipeline("MULTI", query, "EXEC")[-1][0]
        assert "send it on its own" in node("EVAL", "return redis.call(unpack(ARGV))", 0, *query)
    assert "only allowed for other nodes" in node("CLUSTER", "QUERY", "", *COUNT)


def test_a_key_counts_once_at_each_step_of_migrate(new_server, seed):
    twin = Twin(new_server).fill(random.Random(seed))
    source, dest, third = twin.nodes
    for i in range(4):
        twin.write("HSET", f"doc:{{b}}{i}", "title", "bee")
    keys = source("CLUSTER", "GETKEYSINSLOT", SLOT, 1000)

    def step(node, *command):
        assert node(*command) in ("OK", "NOKEY")
        check_all(twin)

    migrate = "MIGRATE", "127.0.0.1", dest.port, "", 0, 30000, "REPLACE"
    step(dest, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.id)
    step(source, *migrate, "COPY", "KEYS", *keys)  # as after a MIGRATE that has timed out
    step(dest, "CLUSTER", "SETSLOT", SLOT, "STABLE")
    assert source("CLUSTER", "SETSLOT", SLOT, "MIGRATING", dest.id) == "OK"
    assert third(*COUNT).startswith(f"TRYAGAIN Hash slot {SLOT} cannot be asked")
    step(dest, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.id)
    twin.write("HSET", "doc:{b}0", "title", "elk", "body", "elk")  # only the outdated copy still matches
    twin.write("HSET", "doc:{b}new", "title", "bee")
    step(source, *migrate, "KEYS", "doc:{b}1", "doc:{b}2")
    step(source, *migrate, "KEYS", *keys)
    for node in dest, source, third:
        step(node, "CLUSTER", "SETSLOT", SLOT, "NODE", dest.id)


def test_a_slot_that_moves_between_the_answers_counts_once(new_server, seed):
    twin = Twin(new_server).fill(random.Random(seed))
    origin, source, dest = twin.nodes
    gate, client = behind_gate(twin, source, "QUERY"), origin.server.client()
    client.send(*SCORED)
    wait_until(gate.reached.is_set)
    move_keys(source, dest, slot_of("c"))
    gate.opened.set()
    assert client.reply() == twin.single(*SCORED)


def test_a_key_counts_once_if_its_move_is_called_off_during_the_query(new_server):
    source, dest = create_cluster(new_server, 2, shards=1, args={"search-timeout": 0})
    source("EVAL", "for i = 1, 3000 do redis.call('HSET', '{f}' .. i, 'v', redis.sha1hex(i)) end", 1, "{f}")
    assert source("CLUSTER", "SETSLOT", SLOT, "MIGRATING", dest.id) == "OK"
    client = source.server.client()
    assert client.do("FT.CREATE hash SCHEMA t TEXT v VECTOR HNSW 8 TYPE INT8 DIM 40 DISTANCE_METRIC L2 EF_CONSTRUCTION 1000") == "OK"
    client.send("FT.SEARCH", "hash", "new", "LIMIT", 0, 0)  # lists the slot's keys, and then waits for the indexing
    wait_until(lambda: b"cmd=ft.search" in source("CLIENT", "LIST"))
    assert source.client.pipeline(("CLUSTER", "SETSLOT", SLOT, "STABLE"), "HSET {b} t new") == ["OK", 1]
    assert client.reply() in ([0], [1])


# ---- while an operator works ----

class Operator:
    """A node with a connection of its own, for another thread."""

    def __init__(self, node):
        self.id, self.port, self.client = node.id, node.port, node.server.client()

    def __call__(self, *command):
        return self.client(*command)


def compare_during(twin, rng, work, errors):
    """Writes and queries until work() has returned on another thread. Most queries must succeed."""
    outcomes = []
    with ThreadPoolExecutor() as pool:
        done = pool.submit(work)
        while not done.done() or len(outcomes) < 10:
            twin.write(*random_write(rng))
            outcomes.append(twin.check(*random_query(rng), nodes=[rng.choice(twin.nodes)], errors=errors))
        done.result()
    print(sum(outcomes), "of", len(outcomes), "queries have succeeded")
    assert sum(outcomes) > len(outcomes) / 2


@pytest.mark.axes("primaries")
@pytest.mark.parametrize("primaries", [3, 5])
def test_replies_stay_exact_during_resharding(new_server, seed, tiered, primaries):
    twin, rng = Twin(new_server, primaries).fill(random.Random(seed)), random.Random(seed + 1)
    nodes = [Operator(node) for node in twin.nodes]

    def reshard():
        for move in (move_keys, move_keys, move_atomically) * tiered(2, 30):
            tag = rng.choice(HASH_TAGS)
            source, = (node for node in nodes if node("EXISTS", tag) == 0)
            dest = rng.choice([node for node in nodes if node is not source])
            move(source, dest, slot_of(tag))
            wait_until(lambda: all(str(node("EXISTS", tag)).endswith(f":{dest.port}") for node in nodes if node is not dest))
            wait_until(lambda: len({tuple(sorted(line.split()[6] for line in node("CLUSTER", "NODES").splitlines())) for node in nodes}) == 1)

    compare_during(twin, random.Random(seed + 2), reshard, ["TRYAGAIN"])
    check_all(twin)


@pytest.mark.axes("primaries")
@pytest.mark.parametrize("primaries", [3, 5])
def test_replies_stay_exact_through_failovers(new_server, seed, tiered, primaries):
    rng = random.Random(seed)
    twin = Twin(new_server, primaries, 1, args={"cluster-node-timeout": 20000}).fill(rng)
    primary, replica = twin.nodes[0], twin.nodes[-1]
    errors = ["TRYAGAIN", "CLUSTERDOWN", "LOADING"]
    for _ in range(tiered(1, 5)):
        def fail_over(old=Operator(primary), new=Operator(replica)):
            assert new("CLUSTER", "FAILOVER") == "OK"
            wait_until(lambda: old("ROLE")[2:4] == [new.port, b"connected"])

        compare_during(twin, rng, fail_over, errors)
        wait_for_agreement(twin.nodes)
        primary, replica = replica, primary
    assert primary.client.pipeline("SET {f} 1", "WAIT 1 0") == ["OK", 1]
    primary.server.kill()
    twin.nodes.remove(primary)
    for query in COUNT, SERIES:
        assert replica(*query).startswith(f"CLUSTERDOWN The node {primary.address} cannot be reached")
    assert replica("CLUSTER", "FAILOVER", "TAKEOVER") == "OK"
    wait_until(lambda: check_all(twin, errors=errors))


def test_queries_outlast_the_planned_stop_of_another_primary(new_server, seed):
    """The calls are held until the primary has exited. Redis 8.8 has no handover, so the reference is the standalone server."""
    twin = Twin(new_server, 2, 1).fill(random.Random(seed), 100)
    primary, origin, replica = twin.nodes
    gate = Gate(primary, "CLUSTER\r\n")
    gate.announce_to(origin)
    wait_until(lambda: replica.follows(gate))
    clients = {query: origin.server.client() for query in (COUNT, SCORED, SERIES, ("FT.ALIASADD", "alias", "hash"))}
    for query, client in clients.items():
        client.send(*query)
    wait_until(lambda: sum(map(origin("CLIENT", "LIST").count, (b"cmd=ft.", b"cmd=ts."))) == len(clients))
    wait_until(lambda: replica("CLUSTER", "FAILOVER") == "OK")  # the new port has broken the bus link
    wait_until(lambda: origin.nodes()[replica.id].slots and replica.is_primary())
    primary.server.terminate()
    gate.opened.set()
    assert [client.reply() for client in clients.values()] == [twin.single(*query) for query in clients]


def test_an_error_names_a_node_without_an_address_by_its_id(new_server):
    asked, reset = Twin(new_server, 2, args={"cluster-node-timeout": 20000}).nodes
    old_id = reset.id
    assert reset("CLUSTER", "RESET", "HARD") == "OK"
    wait_until(lambda: b"noaddr" in asked("CLUSTER", "NODES"))
    for query in COUNT, SERIES, ("FT.INFO", "hash"):
        wait_until(lambda: asked(*query).startswith(f"CLUSTERDOWN The node {old_id} has no known address"))


def test_a_long_query_ends_while_migrate_runs_without_a_pause(new_server):
    twin = Twin(new_server, 2)
    source, dest = twin.nodes
    for client in source, twin.single:
        client("EVAL", "for i = 1, 6000 do redis.call('HSET', 'doc:{b}' .. i, 'n', i, 'title', 'bee') end", 1, "{b}")
    check_all(twin)
    assert dest("CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.id) == source("CLUSTER", "SETSLOT", SLOT, "MIGRATING", dest.id) == "OK"
    is_over = threading.Event()

    def migrate(operator=Operator(source)):
        for first in range(1, 6000, 50):
            operator.client.pipeline(*(("MIGRATE", "127.0.0.1", dest.port, f"doc:{{b}}{first + i}", 0, 30000) for i in range(50)))
            if is_over.is_set():
                return

    with ThreadPoolExecutor() as pool:
        done = pool.submit(migrate)
        wait_until(lambda: dest("CLUSTER", "COUNTKEYSINSLOT", SLOT))
        twin.check(*"FT.AGGREGATE hash * LOAD 1 @title GROUPBY 0 REDUCE SUM 1 @n REDUCE COUNT_DISTINCT 1 @n".split())
        is_over.set()
        done.result()
    assert source("CLUSTER", "COUNTKEYSINSLOT", SLOT) > 0


# ---- users, limits and faults ----

def test_permissions_and_limits_apply_on_every_node(new_server, seed):
    """Rules that differ between nodes give the whole result or NOPERM. RediSearch 8.8, by its source, also gives no part of an index."""
    twin = Twin(new_server, 2, tls=True, args={"tls-cluster": "yes"}).fill(random.Random(seed))
    origin, other = twin.nodes
    clients = [origin.server.client(), twin.standalone.client()]

    def allow(admin, *rules):
        rules = ["+@read", *rules]
        if admin is other:  # a role there is equal to the user's own rules elsewhere
            assert admin("ACL", "SETROLE", "r", "-@all", "resetkeys", *rules) == "OK"
            rules = ["role=r"]
        assert admin("ACL", "SETUSER", "u", "reset", "on", "nopass", *rules) == "OK"

    for admin, client in zip((origin, twin.single), clients):
        allow(admin, "~*}[1-5]")
        client("AUTH", "u", "")
    assert "missing or off on another node" in clients[0](*COUNT)
    for there in ["~*}[1-5]"], ["~*"], ["~*}[1-3]", "~*}[4-9]"]:
        allow(other, *there)
        for query in COUNT, SCORED, SERIES:
            assert clients[0](*query) == clients[1](*query) != origin(*query)
    for there in ["~*}[4-9]"], []:
        allow(other, *there)
        for reply in clients[0].pipeline(COUNT, SCORED, SERIES, "FT.AGGREGATE hash *", "TS.QUERYINDEX all=1", "TS.MGET FILTER all=1"):
            assert reply[:6] == "NOPERM" and "from the node" in reply
    allow(other, "~*", "-ft.search")
    assert clients[0](*COUNT).startswith("NOPERM") and len(other("ACL", "LOG")) == 1

    other("EVAL", "for i = 1, 3000 do redis.call('HSET', 'doc:{a}x' .. i, 'pad', string.rep('x', 1000)) end", 1, "{a}")
    large = "FT.SEARCH", "hash", "*", "LIMIT", 0, 10000
    assert origin(*large, "TIMEOUT", 1).startswith("SEARCH_TIMEOUT")
    for node in origin, other:
        node("CONFIG", "SET", "search-max-query-memory", "1mb")
        assert origin(*large).startswith("SEARCH_OOM")
        node("CONFIG", "SET", "search-max-query-memory", "256mb")
    assert origin(*COUNT)[0] > 3000


def test_slow_queries_of_one_user_leave_connections_for_another(new_server):
    twin = Twin(new_server, shards=1, args={"maxclients": 48})  # four calls to each node
    origin, other, _ = twin.nodes
    for node in twin.nodes:
        node("ACL", "SETUSER", "greedy", "on", "nopass", "+@all", "~*")
    gate, clients = behind_gate(twin, other, "slow"), [origin.server.client() for _ in range(6)]
    for client in clients:
        client("AUTH", "greedy", "")
        client.send("TS.QUERYINDEX", "kind=slow")
    wait_until(lambda: origin("CLIENT", "LIST").count(b"cmd=ts.queryindex") == len(clients))
    assert origin(*COUNT) == [0]
    gate.opened.set()
    assert [client.reply() for client in clients] == [[]] * len(clients)


def test_a_silent_node_gives_an_error_and_delays_no_shutdown(new_server):
    twin = Twin(new_server, 2, args={"cluster-allow-reads-when-down": "yes"})
    origin, other = twin.nodes
    check_all(twin)
    with suspended(other.server):
        origin("CONFIG", "SET", "cluster-node-timeout", 200)
        assert origin(*SERIES).startswith(f"CLUSTERDOWN The node {other.address} does not answer")
        origin("CONFIG", "SET", "cluster-node-timeout", 100000)
        clients = [origin.server.client() for _ in range(2)]
        for client in clients:
            client.send(*SERIES)
        wait_until(lambda: origin("CLIENT", "LIST").count(b"cmd=ts.mrange") == 2)
        clients[0].close()
        wait_until(lambda: origin("CLIENT", "LIST").count(b"cmd=ts.mrange") == 1)
        origin.server.stop()


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", [REDIS, *NEWER_PEERS], ids=lambda path: Path(path).parts[-3])
def test_a_stock_primary_is_named(new_server, peer):
    ours, theirs = create_cluster(new_server, [None, peer])
    assert ours(*SERIES).startswith(f"ERR The node {theirs.address} is Redis, Valkey or an older Basalt")


def test_damaged_messages_crash_no_node(new_server, seed, tiered):
    rng = random.Random(seed)
    twin = Twin(new_server).fill(rng, 150)
    origin, source, dest = twin.nodes
    assert dest("CLUSTER", "SETSLOT", slot_of("c"), "IMPORTING", source.id) == source("CLUSTER", "SETSLOT", slot_of("c"), "MIGRATING", dest.id) == "OK"
    gate = behind_gate(twin, source, "QUERY")

    def damage(data):
        """Changes the content of the first bulk string of a response, or the subquery."""
        at = data.find(b"QUERY\r\n$") + 7 if b"QUERY\r\n$" in data else 0
        header, _, rest = data[at:].partition(b"\r\n")
        if header[:1] != b"$" or not header[1:].isdigit() or rng.random() < 0.6:
            return data
        at += len(header) + 2 + rng.randrange(8, min(int(header[1:]), len(rest)))  # another fingerprint would only cause retries
        return data[:at] + struct.pack("B", rng.choice([0, 1, 255, rng.randrange(256)])) + data[at + 1:]

    gate.edit = damage
    gate.opened.set()
    replies = [origin(*random_query(rng)) for _ in range(tiered(60, 3000))]
    assert any(isinstance(reply, Error) and "invalid" in reply for reply in replies)
    gate.edit = bytes
    check_all(twin)
