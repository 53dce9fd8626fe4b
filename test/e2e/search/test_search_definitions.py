"""Definitions and FT.INFO in a cluster. The reference is a standalone server. RediSearch 8.8, by its source, sends a change
to the primaries that it reaches, and repairs nothing."""

import random
import re
import select
import shlex
import signal
import socket
import struct
from binascii import crc_hqx
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.cluster import Node, create_cluster, meet, wait_for_agreement
from support.pipelines import run
from support.replication import NEWER_PEERS, info
from support.resp import Error, encode
from support.search_catalog import CREATE, PAUSE, as_dict, index_info
from support.server import REDIS, can_listen_on
from support.slot_migration import start, start_until, wait_for_state  # noqa: F401
from support.wait import let_time_pass, suspend, suspended, wait_until

AOF = {"appendonly": "yes"}
create = "FT.CREATE {} SCHEMA t TAG".format
COUNT = "FT.SEARCH idx * LIMIT 0 0"


def names(nodes):
    """In a transaction, FT._LIST does not make its node catch up."""
    return [sorted(node.client.pipeline("MULTI", "FT._LIST", "EXEC")[-1][0]) for node in nodes]


def wait_for_names(nodes, *wanted):
    wait_until(lambda: names(nodes) == [sorted(wanted)] * len(nodes))


def by_id(primaries):
    """The first is the leader."""
    return sorted(primaries, key=lambda node: node.id)


def fill(primaries, count=30):
    for i, node in enumerate(primaries):
        first, end = (16384 * n // len(primaries) for n in (i, i + 1))
        run(node.client, *(f"HSET doc:{n} t a n {n}" for n in range(count) if first <= crc_hqx(b"doc:%d" % n, 0) % 16384 < end))


def key_count(primaries):
    return sum(node("DBSIZE") for node in primaries)


def join(new_server, nodes):
    node = Node(new_server)
    meet([*nodes, node])
    wait_for_agreement([*nodes, node])
    return node


@pytest.mark.slow
@pytest.mark.smoke
def test_any_node_replies_like_a_standalone_server(new_server, tiered):
    nodes, single, rng = create_cluster(new_server, 3, 1), new_server().client(), random.Random(1)
    primaries = nodes[:3]
    nodes.append(join(new_server, nodes))
    commands = ["FT.CREATE {} PREFIX 1 doc:1 SCHEMA t TAG", "FT.CREATE {} SCHEMA t NUMERIC", "FT.CREATE {} SCHEMA t NONE", create("{}"),
                "FT.ALTER {} SCHEMA ADD {} TEXT", "FT.ALIASADD {} {}", "FT.ALIASUPDATE {} {}", "FT.ALIASDEL {}", "FT.DROPINDEX {}",
                "FT.DROPINDEX {} DD", "FT.DROP {}", "FT.DROP {} KEEPDOCS", "FT.DROPINDEX {} X"]

    def described(client, name):
        if isinstance(reply := client("FT.INFO", name), Error):
            return reply
        figures = index_info(client, name)
        return list(figures), [figures[key] for key in ("index_name", "index_definition", "attributes", "num_docs", "hash_indexing_failures")]

    for step in range(tiered(40, 600)):
        if step % 20 == 0:
            fill(primaries)
            run(single, *(f"HSET doc:{n} t a n {n}" for n in range(30)))
        command, name = rng.choice(commands).format(*rng.choices("abcd", k=2)), rng.choice("abcd")
        assert rng.choice(nodes).client.do(command) == single.do(command), command
        assert names([*primaries, nodes[-1]]) == [sorted(single("FT._LIST"))] * 4 and key_count(primaries) == single("DBSIZE"), command
        assert described(rng.choice(nodes), name) == described(single, name), command
    replies = nodes[0].server.client(resp=3).pipeline("FT.CREATE p PREFIX 1 {b} SCHEMA t TAG", "HSET {b} t a", "FT.INFO p", "FT.DROP p", "HSET {b} t a")
    assert (as_dict(replies[2])["num_docs"], replies[3:]) == (1, ["OK", 1])


def test_concurrent_changes_have_one_order(new_server, tiered):
    nodes, count = create_cluster(new_server, 3), tiered(4, 40)
    clients = [node.server.client() for node in nodes * 2]
    with ThreadPoolExecutor(len(clients)) as threads:
        replies = list(threads.map(lambda i: clients[i].pipeline(*(f"FT.CREATE i{n} SCHEMA f{i} TAG" for n in range(count)), create(f"own{i}")), range(6)))
    *contested, own = zip(*replies)
    for n, outcomes in enumerate(contested):
        assert sorted(outcomes) == ["Index already exists"] * 5 + ["OK"]
        assert index_info(nodes[n % 3], f"i{n}")["attributes"][0][1] == f"f{outcomes.index('OK')}"
    assert set(own) == {"OK"} and list(map(len, names(nodes))) == [count + 6] * 3


@pytest.mark.axes("files")
@pytest.mark.parametrize("files", ["aof", "old snapshot", "none"])
def test_a_node_that_was_down_catches_up(new_server, files):
    nodes = create_cluster(new_server, 3, args=AOF if files == "aof" else {"save": ""})
    leader, other, late = by_id(nodes)
    fill(nodes)
    run(other.client, create("dropped"), create("altered"), create("kept"), "FT.ALIASADD moved kept", "FT.ALIASADD gone kept")
    assert files != "old snapshot" or late("SAVE") == "OK"
    kept = 30 - late("DBSIZE")
    late.server.kill()
    for reply in other.client.pipeline("FT.DROPINDEX dropped DD", "FT.INFO kept"):
        assert reply.code == "CLUSTERDOWN" and late.address in reply
    run(other.client, "FT.DROPINDEX dropped", "FT.ALTER altered SCHEMA ADD n NUMERIC", create("new"), "FT.ALIASUPDATE moved altered", "FT.ALIASDEL gone")
    if files == "aof":  # the whole cluster restarts
        other.server.kill()
        assert leader.client.do(create("minority")).code == "CLUSTERDOWN"
        leader.server.kill()
        leader.start()
        other.start()
    late.start()
    wait_for_names(nodes, "altered", "kept", "new")
    wait_until(lambda: not isinstance(late("FT.INFO", "moved"), Error))
    figures = index_info(late, "moved")
    assert (len(figures["attributes"]), figures["num_docs"]) == (2, kept if files == "none" else 30)
    assert "no such index" in late("FT.INFO", "gone")


def test_a_snapshot_without_indexes_outweighs_an_older_one(new_server):
    nodes = old, new = create_cluster(new_server, 2, args={"save": ""})
    run(old.client, CREATE, "SAVE")
    run(new.client, "FT.DROPINDEX idx", "SAVE")
    for node in nodes:
        node.server.kill()
    old.start()
    assert old("FT._LIST") == ["idx"]
    new.start()
    wait_for_names(nodes)


@pytest.mark.axes("order")
@pytest.mark.parametrize("order", ["together", "in turn"])
def test_restoring_the_backups_of_a_cluster_brings_a_dropped_index_back(new_server, order):
    """Together and in turn, as in "Restoring a group" of PERSISTENCE.md. A replica and a primary without slots keep running."""
    nodes = a, b, replica = create_cluster(new_server, 2, 1, args={"save": "", "cluster-replica-no-failover": "yes"})
    nodes.append(join(new_server, nodes))
    fill([a, b])
    assert a.client.do(CREATE) == a("SAVE") == b("SAVE") == a.client.do("FT.DROPINDEX idx DD") == "OK"
    for group in [[a, b]] if order == "together" else [[a], [b]]:
        for node in group:
            node.server.terminate()
        for node in group:
            node.start()
        if order == "in turn":
            logged = wait_until(lambda: re.search("It was: (.*)\n", node.server.log()))
    wait_for_agreement(nodes)
    assert order == "together" or a(*shlex.split(logged[1])) == "OK"
    wait_until(lambda: [node.client.do(COUNT) for node in nodes] == [[30]] * 4 and replica("DBSIZE") == a("DBSIZE"))


def test_a_promoted_replica_that_has_missed_changes_catches_up(new_server):
    primary, b, c, replica = create_cluster(new_server, 3, 1)
    run(replica.client, create("old"))
    wait_for_names([replica], "old")
    run(replica.client, "CONFIG SET masteruser nobody masterauth x", "CLIENT KILL TYPE master")
    run(b.client, "FT.DROPINDEX old", create("new"))
    primary.server.kill()
    assert replica.client.pipeline("FT._LIST", "CLUSTER FAILOVER TAKEOVER") == [["old"], "OK"]
    wait_for_names([b, c, replica], "new")


def test_flushes_and_nodes_that_join(new_server):
    nodes = a, b = create_cluster(new_server, 2)
    stranger, former_peer = create_cluster(new_server, 2)
    assert not [node for node in nodes if b"cluster|index" in node("CLIENT", "LIST")]
    run(a.client, CREATE)
    run(stranger.client, "FT.CREATE stale TEMPORARY 1000 SCHEMA t TAG")
    former_peer.server.kill()
    changes = info(stranger, "rdb_changes_since_last_save")
    run(stranger.client, "CLUSTER RESET HARD")
    wait_until(lambda: info(stranger, "rdb_changes_since_last_save") != changes)
    run(stranger.client, "CLUSTER SET-CONFIG-EPOCH 100", "CLUSTER ADDSLOTS 0")
    stranger.id = stranger("CLUSTER", "MYID").decode()
    meet(nodes := [a, b, stranger])
    wait_for_names(nodes, "idx")
    nodes.append(empty := join(new_server, nodes))
    wait_for_names(nodes, "idx")
    run(empty.client, "FLUSHALL", f"CLUSTER SETSLOT 1 IMPORTING {a.id}", f"CLUSTER SETSLOT 1 NODE {empty.id}")
    wait_for_agreement(nodes)
    wait_for_names(nodes, "idx")
    assert b.client.do(CREATE) == "Index already exists"  # this waits until the new owner has its copy, which would cancel a flush
    assert [node("FLUSHALL") for node in nodes] + [b.client.do(CREATE)] == ["OK"] * 5
    run(a.client, "HSET doc:{b} t a")
    run(b.client, "FLUSHALL")
    assert [node.client.do(COUNT) for node in nodes] == [[1]] * 4


def test_only_a_flush_of_all_primaries_drops_the_indexes(new_server):
    """In RediSearch 8.8, by its source, a flush leaves other nodes' indexes alone, and none is left once each node is flushed."""
    nodes = a, b, replica = create_cluster(new_server, 2, 1, args=AOF)
    run(a.client, CREATE)
    for flush, probe in [(["FLUSHALL"], COUNT), (["MULTI", "FLUSHDB ASYNC", "EXEC"], "FT.INFO idx"), ([("EVAL", "redis.call('FLUSHALL')", 0)], "FT._LIST")]:
        fill([a, b])
        run(a.client, "FT.ALIASADD alias idx", *flush, "HSET doc:{b} t a", "WAIT 1 0")
        assert [node.client.do("FT.SEARCH alias * LIMIT 0 0") for node in nodes] == [[b("DBSIZE") + 1]] * 3
        reply = b.client.pipeline(*flush, probe)[-1]
        assert reply == [] or "no such index" in reply
        run(a.client, CREATE)
    run(a.client, "FLUSHALL")
    a.server.kill()
    a.start()
    assert names([a]) == [["idx"]]
    wait_for_agreement(nodes)
    run(b.client, "FLUSHALL")
    wait_for_names(nodes)
    wait_until(lambda: replica.follows(a))
    run(a.client, CREATE, "FLUSHALL", "WAIT 1 0")
    run(replica.client, "CLUSTER FAILOVER TAKEOVER")
    wait_until(lambda: a.follows(replica))
    wait_for_agreement(nodes)
    run(b.client, COUNT, "FLUSHALL", CREATE, "FLUSHALL", "CLUSTER RESET")
    wait_for_names([b])
    assert names([replica]) == [["idx"]]


def test_an_old_flush_counts_only_until_its_node_has_keys(new_server):
    """Flushing each primary once, at different times, keeps the indexes. RediSearch 8.8, by its source, loses them node by node."""
    nodes = a, b = create_cluster(new_server, 2, args=AOF)
    run(a.client, CREATE, "FLUSHALL", "HSET doc:{b} t a", "CONFIG SET cluster-node-timeout 1000")
    let_time_pass(1.1, "the flush becomes older than cluster-node-timeout")
    run(b.client, "FLUSHALL")
    wait_until(lambda: b.client.pipeline("FT._LIST", COUNT) == [["idx"], [1]])
    wait_until(lambda: a("DEL", "doc:{b}") == 1)
    let_time_pass(0.3, "a tick sees that the node is empty")
    wait_until(lambda: b.client.pipeline("FT._LIST", COUNT) == [["idx"], [0]])
    a.server.terminate()
    a.server.args["cluster-node-timeout"] = 1000
    a.start()
    wait_for_agreement(nodes)
    wait_until(lambda: b.client.pipeline("FT._LIST", COUNT) == [["idx"], [0]])
    run(a.client, "FLUSHALL")
    wait_for_names(nodes)


def test_the_flush_of_a_spare_node_does_not_count_for_the_slots_that_it_gets(new_server):
    args = {"cluster-allow-replica-migration": "no", "cluster-require-full-coverage": "no"}
    nodes = old, spare = Node(new_server, args), Node(new_server, args)
    run(old.client, "CLUSTER ADDSLOTS 0")
    meet(nodes)
    wait_for_agreement(nodes)
    run(spare.client, CREATE, "FLUSHALL", f"CLUSTER SETSLOT 0 IMPORTING {old.id}")
    let_time_pass(0.5, "a tick sees the flushed node without slots")
    run(spare.client, f"CLUSTER SETSLOT 0 NODE {spare.id}")
    wait_for_agreement(nodes)
    assert old.client.do("FT.ALIASADD alias idx") == "OK"


def test_a_flush_does_not_count_for_the_slots_that_are_imported_later(new_server):
    """The cluster shrinks to the flushed primary. Source: DATA_TYPES.md."""
    nodes = flushed, other = create_cluster(new_server, 2, args={"cluster-allow-replica-migration": "no"})
    run(other.client, CREATE, "HSET doc:{a} t a")
    run(flushed.client, "FLUSHALL")
    start(flushed, (8192, 16383))
    wait_for_state(flushed, "completed")
    wait_for_agreement(nodes)
    assert other.client.do("FT.ALIASADD alias idx") == "OK"
    assert flushed.client.do(COUNT) == [1]


def test_the_history_of_a_new_node_does_not_drop_the_indexes(new_server):
    """The node gets slots before the cluster has replaced its definitions."""
    new, (old,) = Node(new_server), create_cluster(new_server, 1)
    run(old.client, "DEBUG PAUSE-CRON 1", CREATE)
    run(new.client, "MULTI", create("trial"), "FLUSHALL", "EXEC")
    wait_until(lambda: b"ft.aliasdel" in new("INFO", "commandstats"))  # the next tick resets the revision
    meet([old, new])
    wait_for_agreement([old, new])
    run(new.client, "CLUSTER MIGRATION IMPORT 0 100")
    wait_for_state(new, "completed")
    run(old.client, "DEBUG PAUSE-CRON 0", create("later"))
    assert names([old, new]) == [["idx", "later"]] * 2


@pytest.mark.axes("last")
@pytest.mark.parametrize("last", ["FLUSHALL", "PING"])
def test_a_node_that_joins_with_slots_and_more_changes_gets_the_indexes_of_the_cluster(new_server, last):
    nodes = old, new = Node(new_server), Node(new_server)
    run(old.client, "CLUSTER ADDSLOTSRANGE 100 16383", CREATE)
    run(new.client, "CLUSTER ADDSLOTSRANGE 0 99", "FT.CREATE trial SCHEMA t TAG", create("second"), last)
    meet(nodes)
    wait_for_names(nodes, "idx")
    if last != "FLUSHALL":
        logged = wait_until(lambda: re.search("It was: (.*trial.*)\n", new.server.log()))
        assert new(*shlex.split(logged[1])) == "OK", "the logged command creates the index again"
    assert old("FLUSHALL") == new("FLUSHALL") == "OK"
    wait_for_names(nodes)


@pytest.mark.axes("command", "wanted")
@pytest.mark.parametrize("command, wanted", [("FT.SEARCH idx *", [0]), ("FT.EXPLAIN idx *", b"<WILDCARD>\n"), ("FT._LIST", ["idx"])])
def test_a_node_that_is_joining_denies_no_index(new_server, command, wanted):
    """Libraries would create it again. Without its cron, the old node does not send the definitions by itself."""
    new, (old,) = Node(new_server), create_cluster(new_server, 1)
    run(old.client, "DEBUG PAUSE-CRON 1", CREATE)
    meet([old, new])
    wait_for_agreement([old, new])

    def is_answered():
        reply = new.client.do(command)
        assert reply == wanted or (isinstance(reply, Error) and reply.code in ("TRYAGAIN", "CLUSTERDOWN")), reply
        return reply == wanted

    wait_until(is_answered)
    assert new.client.do("FT.SEARCH other *").code == "SEARCH_INDEX_NOT_FOUND"


@pytest.mark.axes("old_names")
@pytest.mark.parametrize("old_names", [["other"], ["idx", "other"]], ids=["created", "created again"])
def test_skipped_keys_outlast_a_drop_even_on_a_primary_that_returns_with_old_data(new_server, old_names):
    nodes, skipping = create_cluster(new_server, 3, args={"save": ""}), "FT.CREATE {} SKIPINITIALSCAN SCHEMA t TAG".format
    leader, _, late = by_id(nodes)
    run(leader.client, *map(skipping, old_names))
    fill(nodes)
    run(late.client, "SAVE")
    leader("FT.DROPINDEX", "idx")
    run(leader.client, skipping("idx"))
    late.server.kill()
    assert leader.client.do(skipping("missed")).startswith("CLUSTERDOWN")
    late.start()
    wait_until(lambda: late.client.do("FT.SEARCH idx * LIMIT 0 0") == [0])
    fill(nodes, 10)
    assert leader.client.do("FT.ALTER idx SKIPINITIALSCAN SCHEMA ADD n TAG").code == "SEARCH_UNSUPPORTED"
    assert (leader.client.do("FT.DROPINDEX idx DD"), key_count(nodes)) == ("OK", 20)


def test_keys_that_reach_a_new_node_before_the_index_are_not_skipped(new_server):
    new, (old,) = Node(new_server), create_cluster(new_server, 1)
    run(old.client, "DEBUG PAUSE-CRON 1", "FT.CREATE idx SKIPINITIALSCAN SCHEMA t TAG")
    meet([old, new])
    wait_for_agreement([old, new])
    slot = crc_hqx(b"k", 0) % 16384
    run(new.client, f"CLUSTER SETSLOT {slot} IMPORTING {old.id}", f"CLUSTER SETSLOT {slot} NODE {new.id}")
    wait_until(lambda: new.client.do("HSET k t a") == 1)
    wait_until(lambda: new.client.do("FT.SEARCH idx * NOCONTENT") == [1, b"k"])


def test_a_blocked_drop_delays_nobody_and_ends_with_its_client(new_server):
    a, b = create_cluster(new_server, 2, shards=1)
    run(a.client, CREATE, "HSET doc:{b} t a", f"CLUSTER SETSLOT 1 MIGRATING {b.id}")

    def start_drop():
        client = a.server.client()
        client.send_raw(encode("FT.DROPINDEX", "idx", "DD"))
        wait_until(lambda: b"ft.dropindex" in a("CLIENT", "LIST"))
        return client

    with start_drop() as gone:
        run(a.client, create("other"))
        gone.sock.shutdown(socket.SHUT_WR)
        assert "closed its connection" in gone.reply()
    with start_drop() as waiting:  # other changes do not prolong the wait
        wait_until(lambda: run(b.client, "FT.ALIASUPDATE x other") and select.select([waiting.sock], [], [], 0.1)[0])
        assert waiting.reply().code == "TRYAGAIN" and a("DBSIZE") == 1


@pytest.mark.fails_with_many_shards("each shard has its own connections to other nodes")
@pytest.mark.axes("args")
@pytest.mark.parametrize("args", [{}, {"rename-command": ["FT.SEARCH", "FIND"]}], ids=["plain", "renamed"])
def test_many_clients_ask_for_info_while_a_slot_arrives(new_server, args):
    """The node calls itself to count the documents, and that query is referred back to it."""
    nodes = a, b = create_cluster(new_server, 2, shards=1, args={"maxclients": 200} | args)
    fill(nodes)
    run(b.client, CREATE, f"CLUSTER SETSLOT 1 IMPORTING {a.id}")
    run(a.client, f"CLUSTER SETSLOT 1 MIGRATING {b.id}")
    clients = [b.server.client() for _ in range(40)]
    suspend(b.server.process)
    for client in clients:
        client.send("FT.INFO", "idx")
    b.server.process.send_signal(signal.SIGCONT)
    assert {as_dict(client.reply())["num_docs"] for client in clients} == {30}
    assert int(info(a, "connected_clients")) < 25


def test_a_refusal_by_one_node_changes_nothing(new_server):
    nodes = a, b, replica = create_cluster(new_server, 2, 1)
    fill([a, b])
    run(a.client, CREATE)
    for begin, code, end in [("CONFIG SET maxmemory 1", "OOM", "CONFIG SET maxmemory 0"), (PAUSE, "TRYAGAIN", "CLIENT UNPAUSE"),
                             ("CONFIG SET min-replicas-to-write 1", "NOREPLICAS", "CONFIG SET min-replicas-to-write 0")]:
        run(b.client, begin)
        assert a.client.do(create("new")).code == code
        run(b.client, end)
    commands = ["FT.CREATE new PREFIX 1 doc: SCHEMA t TAG", "FT.ALIASADD x idx", "FT.ALTER idx SCHEMA ADD x TAG", "FT.INFO idx", "FT.DROPINDEX idx DD"]
    nested = a.client.pipeline("MULTI", *commands, "EXEC")[-1] + [a("EVAL", "return redis.call(unpack(ARGV))", 0, *c.split()) for c in commands]
    assert all("outside of MULTI and scripts" in reply for reply in nested)
    allowed, client = "ACL SETUSER u reset on nopass +@search ~doc:*", replica.server.client()
    assert a.client.do(allowed) == replica.client.do(allowed) == client.do("AUTH u x") == "OK"
    for node, rules in (b, None), (b, "off"), (b, "-@search"), (b, "resetkeys ~doc:1*"), (replica, "resetkeys"):
        run(node.client, f"{allowed} {rules}" if rules else "PING")
        assert {reply[:6] for reply in client.pipeline(*commands)} == {"NOPERM"}, rules
        run(node.client, allowed)
    assert (names(nodes), key_count([a, b])) == ([["idx"]] * 3, 30)
    run(client, *commands)


def test_a_node_without_slots_refuses_no_change(new_server):
    """Whatever its state, FT.CREATE works. RediSearch 8.8, by its source, sends changes only to primaries with slots."""
    (old,) = create_cluster(new_server, 1)
    fill([old])
    run(old.client, CREATE)
    spare = Node(new_server, args={"min-replicas-to-write": 1})
    meet([old, spare])
    wait_for_agreement([old, spare])
    assert old.client.do(create("a")) == spare.client.do(create("b")) == "OK"
    assert (spare.client.do(COUNT), spare("FLUSHALL").code) == ([30], "NOREPLICAS")
    run(old.client, "ACL SETUSER only-here on nopass +@all ~*", "AUTH only-here x")
    for name, begin, end in [("c", "CONFIG SET min-replicas-to-write 0 maxmemory 1", "CONFIG SET maxmemory 0"), ("d", PAUSE, "CLIENT UNPAUSE"),
                             ("e", "CONFIG SET min-replicas-to-ack 1", "CONFIG SET min-replicas-to-ack 0")]:
        run(spare.client, begin)
        run(old.client, create(name))
        run(spare.client, end)
    wait_for_names([old, spare], "idx", *"abcde")


def test_no_key_is_deleted_or_counted_twice_while_slots_move(new_server, start_until):
    nodes = a, b = create_cluster(new_server, 2)
    fill(nodes, 1500)
    run(a.client, CREATE)
    index_info(a)
    gate = start_until(a, b, "SNAPSHOT-EOF")
    before = key_count(nodes)
    assert "slots are moving" in b.client.do("FT.DROPINDEX idx DD") and key_count(nodes) == before
    for node in nodes:  # the count must not depend on the default user
        run(node.client, "ACL SETUSER u on nopass +@all ~*", "AUTH u x", "ACL SETUSER default resetkeys")
    assert index_info(b)["num_docs"] == 1500
    gate.opened.set()
    wait_for_state(b, "completed")
    assert index_info(a)["num_docs"] == 1500
    assert a.client.do("FT.DROPINDEX idx DD") == "OK" and key_count(nodes) == before - 1500


def test_a_temporary_index_expires_on_all_nodes(new_server):
    nodes = create_cluster(new_server, 2)
    leader, other = by_id(nodes)
    fill(nodes)
    assert {node.client.do("ACL SETUSER u on nopass +@all ~*") for node in nodes} == {"OK"}
    temporary = "FT.CREATE {} TEMPORARY {} PREFIX 1 doc:{} SCHEMA t TAG".format
    run(leader.client, "DEBUG PAUSE-CRON 1", temporary("deletes", 1, 1), temporary("skips", "1 SKIPINITIALSCAN", 2))
    run(leader.server.client(), "AUTH u x", temporary("denied", 1, 2))
    run(other.client, "ACL SETUSER u resetkeys")
    run(leader.client, "DEBUG PAUSE-CRON 0")
    wait_for_names(nodes)
    assert key_count(nodes) == 30 - 11
    wait_until(lambda: leader.server.log().count("its keys are kept") == 2)


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", [REDIS, *NEWER_PEERS])
def test_a_stock_primary_with_slots_prevents_changes(new_server, peer):
    a, b, stock = create_cluster(new_server, [None, None, peer])
    reply = a.client.do(CREATE)
    assert "needs a current Basalt on every primary" in reply and stock.address in reply and names([a, b]) == [[], []]


@pytest.mark.parametrize("peer", [peer for peer in NEWER_PEERS if peer.endswith("redis-server")][:1])
def test_an_import_from_redis_brings_its_indexes_to_all_primaries(new_server, start_until, peer):
    """The peer lacks the search module, so the proxy adds a command that the module propagates."""
    source, other = create_cluster(new_server, [peer, None])
    dest, end = join(new_server, [source, other]), encode("CLUSTER", "SYNCSLOTS", "SNAPSHOT-EOF")
    gate = start_until(source, dest, end.decode())
    gate.edit = lambda data: data.replace(end, encode("_FT._CREATEIFNX", *CREATE.split()[1:]) + end)
    gate.opened.set()
    wait_for_state(dest, "completed")
    wait_for_names([dest, other], "idx")


def test_a_silent_primary_is_left_out(new_server):
    nodes = leader, other, silent = by_id(create_cluster(new_server, 3))
    run(other.client, "CONFIG SET cluster-node-timeout 1000")
    with suspended(silent.server):
        wait_until(lambda: other.client.do(CREATE) in ("OK", "Index already exists"))
    wait_for_names(nodes, "idx")


def test_replies_are_true_while_connections_break(new_server, tiered):
    nodes = leader, other = by_id(create_cluster(new_server, 2))
    rng, replies = random.Random(1), {}

    def count_unconfirmed():
        other.client.send(*create(name := f"i{len(replies)}").split())
        for _ in range(rng.randrange(2 << rng.randrange(6))):
            leader("PING")
        leader("CLIENT", "KILL", "TYPE", "normal")
        replies[name] = other.client.reply().split()[0]
        return list(replies.values()).count("UNCONFIRMED")

    wait_until(lambda: max(count_unconfirmed() for _ in range(10)) >= tiered(1, 10))
    wait_until(lambda: other.client.do(CREATE) == "OK")
    first, second = names(nodes)
    assert first == second and all((name in first) == (code == "OK") for name, code in replies.items() if code != "UNCONFIRMED")


def test_hostile_messages(new_server, tiered):
    """The test takes the port of a killed node, and learns the cluster's secret there."""
    node, dead = by_id(create_cluster(new_server, 2, args=AOF))
    dead.server.kill()
    wait_until(lambda: can_listen_on(dead.port))
    with socket.create_server(("127.0.0.1", dead.port)) as listener:
        listener.settimeout(30)
        for answer in b"$-1\r\n", b"$3\r\nabc\r\n", b"*1\r\n:1\r\n", b"?\r\n", b"$71\r\n" + b"\xff" * 71 + b"\r\n":
            node.client.send(*CREATE.split())
            with listener.accept()[0] as peer, peer.makefile("rb") as lines:
                secret = [lines.readline() for _ in range(12)][6].strip()
                peer.sendall(b"+OK\r\n" + answer)
                assert dead.address in node.client.reply()
                peer.sendall(b"" if answer == b"?\r\n" else b"+unasked\r\n")
                lines.read()
    internal, rng = node.server.client(), random.Random(1)
    run(node.client, f"CLUSTER FORGET {dead.id}", "CLUSTER DELSLOTSRANGE " + node.nodes()[node.id].slots[0].replace("-", " "),
        "CLUSTER ADDSLOTSRANGE 0 16383", CREATE, "FT.ALIASADD a idx")
    wait_until(lambda: node.client.do("HSET doc:1 t a") == 1)
    assert internal("AUTH", "internal connection", secret) == "OK"
    record = internal("CLUSTER", "INDEXGET")[80:]

    def requests():
        report = internal("CLUSTER", "INDEXSTATE")
        revision = struct.pack("<Q", struct.unpack("<Q", report[:8])[0] + 1)
        terms = report[:24] + report[32:40] + revision + bytes(8)
        return [[b"INDEXPUT", terms, revision + record], [b"INDEXOFFER", revision], [b"INDEXINFO", terms, b"default", b"FT.INFO", b"idx"],
                *([word, terms, b"default", *command.split()] for word in (b"INDEXCHECK", b"INDEXAPPLY", b"INDEXPURGE")
                  for command in (b"DEL doc:1", b"FT.CREATE x", b"FT.ALIASUPDATE b idx", b"FT.DROPINDEX idx"))]

    assert all("only for the internal" in node("CLUSTER", *request) for request in [*requests(), ["INDEXGET"], ["INDEXSTATE"]])
    drop = "", "default", "FT.DROPINDEX", "idx"
    for request in [("CLUSTER", "INDEXPUT", "", ""), ("CLUSTER", "INDEXOFFER", "x"), ("CLUSTER", "INDEXINFO", "", "default", "FT.INFO", "idx"),
                    ("CLUSTER", "INDEXCHECK", *drop), ("CLUSTER", "INDEXPURGE", *drop, "DD"), ("CLUSTER", "INDEXAPPLY", *drop)]:
        assert isinstance(internal(*request), Error) and names([node]) == [["idx"]], request  # the terms are missing
    with node.server.client() as gone:  # a deletion whose sender has given up
        assert gone("AUTH", "internal connection", secret) == node.client.do(PAUSE) == "OK"
        gone.send_raw(encode("CLUSTER", *requests()[-1], "DD"))
        wait_until(lambda: b"indexpurge" in node("CLIENT", "LIST"))
    run(node.client, "CLIENT LIST", "CLIENT UNPAUSE")
    wait_until(lambda: b"indexpurge" not in node("CLIENT", "LIST"))
    run(node.client, "FT.CREATE older ON JSON SKIPINITIALSCAN SCHEMA $.t TAG", "FT.CREATE newer SKIPINITIALSCAN SCHEMA t TAG", "HSET doc:1 t b")
    wait_until(lambda: internal("CLUSTER", *requests()[-1][:-1], "older", "DD") == "OK")
    run(node.client, "SAVE", "FT.DROPINDEX older", "FT.DROPINDEX newer")
    assert b"basalt-skip" not in (node.server.data_dir / "dump.rdb").read_bytes(), "a deletion that no drop follows skips no more keys"
    for _ in range(tiered(200, 10000)):
        request, before = rng.choices(requests(), [12] + [1] * 14)[0], internal("CLUSTER", "INDEXSTATE")[:24]
        text = request[i := rng.randrange(1, len(request))]
        at = rng.randrange(len(text))
        request[i] = rng.choice([text, text[:at], text[:at] + rng.randbytes(1) + text[at + 1:]])
        if b"FT.DROP" in request:  # a valid command, which deletes the keys
            continue
        assert not isinstance(internal("CLUSTER", *request), Error) or internal("CLUSTER", "INDEXSTATE")[:24] == before
    before = names([node])
    node.server.kill()
    node.start()
    assert (names([node]), node("DBSIZE")) == (before, 1)
