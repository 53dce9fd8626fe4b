"""Atomic slot migration (CLUSTER MIGRATION). The protocol and the replies are those of Redis 8.8.0."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.no_reply import has_no_reply, send_and_confirm
from support.cluster import Node, create_cluster, meet, replicate, wait_for_agreement
from support.failpoints import failpoint_program
from support.pipelines import run
from support.replication import NEWER_PEERS, info
from support.resp import Error, info_dict
from support.sample_data import describe, fill, pairs
from support.script_limits import MB, described, exceed_each_limit
from support.search_catalog import DOCUMENTS, FILL, PAUSE, index_info, pause_in_the_middle
from support.slot_migration import KEYS, SLOTS, start, start_until, status, stored_keys, wait_for_state  # noqa: F401
from support.wait import suspended, wait_until

REDIS_8 = [peer for peer in NEWER_PEERS if peer.endswith("redis-server")][:1]
VALKEY = [peer for peer in NEWER_PEERS if peer.endswith("valkey-server")][:1]
LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 7 end)"


def increment(nodes, key, done):
    """Follows redirections, and checks that no acknowledged write is lost or repeated."""
    clients, count = [node.server.client() for node in nodes], 0
    while not done.is_set():
        for reply in clients[0].pipeline(("INCR", key), ("EVAL", "return redis.call('incr', KEYS[1])", 1, key)):
            count += not isinstance(reply, Error)
            assert reply == count or reply.code == "MOVED"
        clients.reverse()


@pytest.mark.slow
@pytest.mark.parametrize("peer", [pytest.param(None, marks=pytest.mark.smoke), *REDIS_8])
def test_slots_move_there_and_back_under_load(new_server, peer):
    nodes = a, b, replica_a, replica_b = create_cluster(new_server, [None, peer], [peer, None], shards=3, args={"appendonly": "yes"})
    samples = new_server(args={"enable-debug-command": "yes"}).client()
    fill(samples)
    samples("RPUSH", "large", *[b"%d" % i * 100 for i in range(8000)])
    samples("ARINSERT", "array", *range(300), *["x" * 100] * 3000)
    for key in samples("KEYS", "*"):
        assert a("RESTORE", b"{b}" + key, max(0, samples("PEXPIRETIME", key)), samples("DUMP", key), "ABSTTL") == "OK"
    a.client.pipeline(("FUNCTION", "LOAD", LIBRARY), "SET {c} stays")
    before, counters, done = describe(a.client, databases=1), ["{b}n", "{f}n", "{c}n"], threading.Event()
    with ThreadPoolExecutor() as threads:
        writers = [threads.submit(increment, [a, b], key, done) for key in counters]
        try:
            for source, dest in (a, b), (b, a):
                task = start(dest)
                for node in dest, source:
                    wait_until(lambda: (status(node).get("id"), status(node).get("state")) == (task, "completed"))
                    assert status(node).items() >= {"slots": "0-3200 3300-7000", "source": source.id, "dest": dest.id}.items()
        finally:
            done.set()
    assert [writer.result() for writer in writers]
    assert b("FCALL", "f", 0) == 7
    a.client.pipeline(*[("DEL", key) for key in counters])
    wait_until(lambda: [stored_keys(node) for node in nodes] == [a("DBSIZE"), 0] * 2)
    assert [info(node, "unexpected_error_replies") for node in nodes] == ["0"] * 4
    assert [info(node, "sync_full") for node in (a, b)] == ["1", "1"]
    assert describe(a.client, databases=1) == before


def test_writes_under_a_new_name_are_migrated(new_server, start_until):
    source, dest = create_cluster(new_server, 2, args={"rename-command": ["INCR", "bump"], "repl-command-names": "renamed"})
    assert dest.server.terminate() == 0
    dest.server.args["rename-command"] = ["DECR", "bump"]
    dest.start()
    wait_for_agreement([source, dest])
    gate = start_until(source, dest, "SNAPSHOT-EOF")
    assert source("bump", KEYS[0]) == 2
    gate.opened.set()
    wait_for_state(dest, "completed")
    assert dest("GET", KEYS[0]) == b"2"


def test_rm_reaches_the_destination_from_the_source_only(new_server, start_until):
    source, dest = create_cluster(new_server, 2, args={"client-turn-us": 1_000_000})
    gate = start_until(source, dest, "SNAPSHOT-EOF")
    assert dest("RM", 0, "COUNT", 1000) == [b"0", 0]
    assert source("RM", 0, "MATCH", "*7", "COUNT", 1000) == [b"0", 30]
    gate.opened.set()
    wait_for_state(dest, "completed")
    assert sorted(dest("KEYS", "*")) == sorted(key.encode() for key in KEYS if not key.endswith("7"))


def test_a_node_with_exchanged_names_neither_exports_nor_imports(new_server):
    source, dest = create_cluster(new_server, 2)
    assert source.server.terminate() == 0
    source.server.args["rename-command"] = "INCR tmp --rename-command DECR INCR".split()
    source.start()
    wait_for_agreement([source, dest])
    assert "choose a name that no command has" in source("CLUSTER", "MIGRATION", "IMPORT", 16383, 16383)
    start(dest)
    wait_until(lambda: "choose a name that no command has" in status(dest)["last_error"])


@pytest.mark.parametrize("peer", [None, *REDIS_8])
@pytest.mark.parametrize("name", ["RESTORE", "DEL"], ids=["snapshot", "stream"])
def test_a_migration_fails_rather_than_send_redis_a_command_that_may_be_disabled(new_server, start_until, peer, name):
    """Redis 8.8.0 skips the command, and takes over the slots without the key."""
    source, dest = create_cluster(new_server, [None, peer], args={"rename-command": [name, ""]})
    if name == "RESTORE":
        source("SADD", "{b}set", 1)
        start(dest)
    else:
        gate = start_until(source, dest, "SNAPSHOT-EOF")
        source("GETDEL", KEYS[0])
        gate.opened.set()
    if peer is None:
        wait_for_state(dest, "completed")
        assert dest("EXISTS", "{b}set", KEYS[0]) == (name == "RESTORE")
    else:
        wait_until(lambda: "see repl-command-names" in source.server.log())
        assert name == "DEL" or source("SCARD", "{b}set") == 1


def test_half_imported_keys_are_hidden_kept_and_cleaned_up(new_server, start_until):
    source, dest, _, replica = create_cluster(new_server, 2, 2)
    gate = start_until(source, dest, "SNAPSHOT-EOF")
    for node in dest, replica:
        wait_until(lambda: stored_keys(node) == len(KEYS))
        assert node.client.pipeline("DBSIZE", "KEYS *", "RANDOMKEY", "CLUSTER COUNTKEYSINSLOT 3300") == [0, [], None, 0]
        assert node("GET", KEYS[0]).code == "MOVED"
    assert "atomic slot migration" in dest("CLUSTER", "SETSLOT", 3300, "IMPORTING", source.id)
    assert "already in progress" in dest("CLUSTER", "MIGRATION", "IMPORT", 8000, 8000)
    assert (status(dest)["state"], dest.info("cluster_slot_migration_active_tasks")) == ("accumulate-buffer", "1")
    assert dest("CLUSTER", "MIGRATION", "CANCEL", "ID", "other") == 0
    for end in (dest, "CLUSTER MIGRATION CANCEL ALL"), (dest, "FLUSHALL"), (replica, "CLUSTER FAILOVER TAKEOVER"):
        end[0].client.do(end[1])
        wait_for_state(dest, "canceled")
        wait_until(lambda: stored_keys(dest) == stored_keys(replica) == 0)
        if end[0] is dest:
            start(dest)
            wait_until(lambda: stored_keys(replica) == len(KEYS))
    gate.opened.set()
    assert source("DBSIZE") == len(KEYS)


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", [None, *REDIS_8])
def test_a_replica_that_syncs_during_an_import_hides_and_deletes_its_keys(new_server, start_until, peer):
    """Redis 8.8.0 names the task only in the RDB field cluster-asm-task."""
    source, dest = create_cluster(new_server, [None, peer])
    meet([source, dest, replica := Node(new_server)])
    start_until(source, dest, "SNAPSHOT-EOF")
    wait_until(lambda: stored_keys(dest) == len(KEYS))
    replicate(replica, dest)
    wait_until(lambda: (stored_keys(replica), replica("DBSIZE")) == (len(KEYS), 0))
    dest.server.kill()
    assert replica("CLUSTER", "FAILOVER", "TAKEOVER") == "OK"
    wait_until(lambda: stored_keys(replica) == 0)


def test_under_min_replicas_to_ack_slots_move_once_a_replica_has_their_keys(new_server):
    source, dest, _, replica = create_cluster(new_server, 2, 2, args={"min-replicas-to-ack": 1, "min-replicas-ack-timeout": 600000})
    wait_until(lambda: source("SET", "{b}", 1) == dest("SET", "{a}", 1) == "OK")
    with suspended(replica.server):
        start(dest)
        wait_until(lambda: info(dest, "held_replies") != "0")
        assert status(dest)["state"] != "completed"
    wait_for_state(dest, "completed")
    assert stored_keys(replica) == 2


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", [None, *REDIS_8])
def test_a_collection_above_the_protocol_limits_moves(new_server, peer):
    limits = {"proto-max-bulk-len": "1mb", "client-query-buffer-limit": "1mb", "appendonly": "yes"}
    source, dest, _, replica = create_cluster(new_server, [None, peer], 2, args=limits)
    items = [os.urandom(30000) for _ in range(100)]
    for item in items:
        source("RPUSH", "{b}", item)
    start(dest)
    wait_for_state(dest, "completed")
    wait_until(lambda: replica("DBSIZE") == 1)
    assert replica("CONFIG", "SET", "cluster-replica-no-failover", "yes") == "OK"
    dest.server.terminate()
    dest.start()
    wait_until(lambda: dest("LRANGE", "{b}", 0, -1) == items)


def test_an_empty_destination_presizes_its_table(new_server, start_until):
    source, dest = create_cluster(new_server, 2)
    source("DEBUG", "POPULATE", 50000, "{b}", 12)
    gate = start_until(source, dest, "\0\r\n|*3\r\n")  # after the first of these keys
    wait_until(lambda: pairs(dest("MEMORY", "STATS"))[b"tables.bytes"] > 50000 * 7)
    assert stored_keys(dest) <= 1 + len(KEYS)
    gate.opened.set()
    wait_until(lambda: dest("DBSIZE") == 50000 + len(KEYS))


def test_setslot_node_leaves_no_concurrent_write_behind(new_server):
    """As in Redis, either the write is redirected or the slot is refused as not empty."""
    source, dest = create_cluster(new_server, 2)
    writer = source.server.client()
    for key, slot in [(key, slot) for key in range(60) if (slot := source("CLUSTER", "KEYSLOT", key)) < 8192]:
        source.client.send("CLUSTER", "SETSLOT", slot, "NODE", dest.id)
        for _ in range(key % 4):
            writer("DBSIZE")
        assert [writer("SET", key, 1), source.client.reply()].count("OK") == 1


def test_imported_keys_neither_expire_nor_are_evicted(new_server, start_until):
    source, dest = create_cluster(new_server, 2)
    source.client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", "SET {b}expired v PX 1")
    gate = start_until(source, dest, "SNAPSHOT-EOF")
    wait_until(lambda: stored_keys(dest) == len(KEYS) + 1)
    dest.client.pipeline("SET a v", "SET d v PX 1", "SET e v PX 1")
    wait_until(lambda: int(info(dest, "expired_keys")) >= 2)
    dest("CONFIG", "SET", "maxmemory-policy", "allkeys-random", "maxmemory", 1)
    wait_until(lambda: dest("DBSIZE") == 0)
    assert stored_keys(dest) == len(KEYS) + 1
    dest("CONFIG", "SET", "maxmemory-policy", "noeviction")
    gate.opened.set()
    wait_until(lambda: "maxmemory" in status(dest)["last_error"] and stored_keys(dest) == 0)


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
@pytest.mark.not_with("compress", reason="expects eviction or OOM, but its values fit when compressed")
@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["allkeys-lru", "volatile-lru"])
def test_a_full_cache_makes_room_for_an_import_unless_it_cannot_fit(new_server, policy):
    source, dest = create_cluster(new_server, 2, args={"maxmemory-policy": policy, "repl-timeout": 3600})
    for node, tag, count in (source, "b", 250), (source, "c", 1500), (dest, "a", 500):
        node.client.pipeline(*[("SET", f"{{{tag}}}{i}", "x" * 10000, "EX", 3600) for i in range(count)])
    dest("CONFIG", "SET", "maxmemory", info_dict(dest("INFO", "memory"))["used_memory"])
    start(dest)
    wait_for_state(dest, "completed")
    assert dest("CLUSTER", "COUNTKEYSINSLOT", 3300) > 100 and int(info(dest, "evicted_keys")) > 100
    dest("CLUSTER", "MIGRATION", "IMPORT", 7365, 7365)
    wait_until(lambda: "maxmemory" in status(dest)["last_error"])
    wait_until(lambda: dest("SET", "a", 1) == "OK")
    assert source("DBSIZE") == 1500


@pytest.mark.axes("limit")
@pytest.mark.parametrize("limit", [("client-output-buffer-limit", "normal 1mb 0 0"), ("maxmemory-clients", "1mb")], ids=lambda pair: pair[0])
def test_limits_for_clients_do_not_end_a_migration(new_server, limit):
    """As in Redis 8.8.0."""
    source, dest = create_cluster(new_server, 2)
    for i in range(20):
        source("SETRANGE", "{b}", i << 20, os.urandom(1 << 20))
    source.client.pipeline("CLIENT NO-EVICT ON", ("CONFIG", "SET", *limit))
    start(dest)
    wait_until(lambda: status(dest)["state"] in ("completed", "failed"))
    assert (status(dest)["last_error"], dest("STRLEN", "{b}")) == ("", 20 << 20)


def test_the_handoff_pauses_only_its_slots_and_a_late_destination_does_not_claim_them(new_server, start_until):
    source, dest = create_cluster(new_server, 2, args={"cluster-slot-migration-write-pause-timeout": 600000})
    gate, writer = start_until(source, dest, "STREAM-EOF"), source.server.client()
    send_and_confirm(source.client, writer, "INCR", KEYS[0])
    assert source.client.pipeline("SET {c} v", ("GET", KEYS[0]), "CLUSTER MIGRATION CANCEL ALL") == ["OK", b"1", 0]
    assert has_no_reply(source.client, writer)
    loader = source.server.client()
    send_and_confirm(source.client, loader, "FUNCTION", "LOAD", LIBRARY)  # it could add writes to a running FCALL
    assert has_no_reply(source.client, loader)
    for node in source, dest:
        node("CONFIG", "SET", "cluster-slot-migration-write-pause-timeout", 0)
    assert (writer.reply(), loader.reply()) == (2, b"lib")
    gate.opened.set()
    wait_until(lambda: status(dest)["last_error"])
    for node in dest, source:  # in the other order, the source could pause for a retry that the destination then refuses
        node("CONFIG", "SET", "cluster-slot-migration-write-pause-timeout", 600000)
    wait_for_state(dest, "completed")
    assert dest("GET", KEYS[0]) == b"2"


STEPS = ["NODE-ID", "+SLOTSSNAPSHOT", KEYS[70] + "\r", "SNAPSHOT-EOF", "ACK", "STREAM-EOF", None]


@pytest.mark.parametrize("victim", ["source", "dest"])
@pytest.mark.parametrize("step", STEPS)
def test_killing_either_side_loses_nothing(new_server, start_until, step, victim, long):
    """The last step is the completed handoff."""
    if long < 2 and step not in ("SNAPSHOT-EOF", "STREAM-EOF"):
        pytest.skip("runs in the long tier")
    source, dest = create_cluster(new_server, 2, args={"appendonly": "yes", "cluster-allow-reads-when-down": "yes"})
    gate, node = start_until(source, dest, step or "STREAM-EOF"), source if victim == "source" else dest
    if step is None:
        gate.opened.set()
        wait_for_state(dest, "completed")
    node.server.kill()
    gate.opened.set()
    node.start()
    if victim == "dest" and step is not None:
        source("CONFIG", "SET", "cluster-slot-migration-write-pause-timeout", 0)
        wait_until(lambda: stored_keys(dest) == 0 and source.info("cluster_slot_migration_active_tasks") == "0")
        source("CONFIG", "SET", "cluster-slot-migration-write-pause-timeout", 10000)
        start(dest)
    wait_until(lambda: (stored_keys(source), dest("DBSIZE")) == (0, len(KEYS)))
    assert set(dest.client.pipeline(*[("GET", key) for key in KEYS])) == {b"1"}
    assert source("GET", KEYS[0]).code == "MOVED"


def test_an_import_continues_from_the_successor_of_its_source(new_server, start_until):
    source, dest, replica = create_cluster(new_server, 2, 1)
    start_until(source, dest, "SNAPSHOT-EOF")
    assert source.client.pipeline(("DEL", KEYS[0]), "WAIT 1 0") == [1, 1]
    source.server.kill()
    assert replica("CLUSTER", "FAILOVER", "TAKEOVER") == "OK"
    wait_until(lambda: (stored_keys(replica), dest("DBSIZE")) == (0, len(KEYS) - 1))
    assert (status(dest)["state"], status(dest)["source"]) == ("completed", replica.id)


def test_a_source_does_not_hand_slots_to_a_node_that_it_has_forgotten(new_server, start_until):
    """It would ignore that node's claim, and both would serve the slots."""
    source, dest = create_cluster(new_server, 2)
    gate = start_until(source, dest, "SNAPSHOT-EOF")
    assert source("CLUSTER", "FORGET", dest.id) == "OK"
    gate.opened.set()
    wait_until(lambda: status(dest)["state"] == "completed" or "Unknown destination" in status(dest)["last_error"])
    assert (source("DBSIZE"), dest("DBSIZE")) == (len(KEYS), 0)


def test_errors_authentication_and_shutdown(new_server, start_until):
    source, dest = create_cluster(new_server, 2)
    for line, error in {
        "CLUSTER MIGRATION IMPORT 1 2": "already the owner", "CLUSTER MIGRATION IMPORT 9000": "wrong number",
        "CLUSTER MIGRATION IMPORT 9000 8999": "greater than end", "CLUSTER MIGRATION IMPORT 9000 16384": "out of range slot",
        "CLUSTER MIGRATION IMPORT 9000 9005 9003 9009": "9003 specified multiple", "CLUSTER MIGRATION IMPORT 1 9000": "different source",
        "CLUSTER MIGRATION STATUS x": "unknown argument", "CLUSTER SYNCSLOTS ACK x 1": "internal clients",
        'AUTH "internal connection" ""': "WRONGPASS", "TRIMSLOTS RANGES 1 1 2": "served by this node",
        "TRIMSLOTS RANGES 2 1 2": "number of ranges", "CLUSTER FLUSHSLOT 1": "only from a Valkey primary",
        "CLUSTER TRIMKEY {b}0": "only from a primary",
        "CLUSTER MIGRATESLOTS SLOTSRANGE 1 2 NODE x": "Valkey's", "CLUSTER GETSLOTMIGRATIONS": "Valkey's",
        "CLUSTER CANCELSLOTMIGRATIONS": "Valkey's", "CLUSTER SYNCSLOTS ESTABLISH SOURCE x": "Valkey's",
    }.items():
        assert error in source.client.do(line), line
    source("CONFIG", "SET", "requirepass", "unknown to the destination", "rdb-key-save-delay", 10**6)
    start_until(source, dest, "+SLOTSSNAPSHOT")
    assert (source.server.terminate(), dest.server.terminate()) == (0, 0)


def test_moved_keys_cause_no_events_on_the_replica_of_the_source(new_server):
    """As in Redis 8.8.0: the keys were moved, not deleted. They stay away when the AOFs are replayed."""
    source, dest, replica, _ = create_cluster(new_server, 2, 2, args={"appendonly": "yes", "notify-keyspace-events": "Eg"})
    staying = "{bar}"  # slot 5061
    source.client.pipeline(*[("SET", key, 1) for key in (*KEYS, staying)], ("WAIT", 1, 25000))
    subscriber = replica.server.client()
    subscriber("SUBSCRIBE", "__keyevent@0__:del")
    dest("CLUSTER", "MIGRATION", "IMPORT", 3000, 4000)
    wait_until(lambda: replica("DBSIZE") == 1)
    assert source("DEL", staying) == 1
    assert subscriber.reply()[2] == staying.encode()
    for node in (replica, source):
        assert node.server.terminate() == 0
    for node in (replica, source):
        node.start()
        assert node("DBSIZE") == 0


@pytest.mark.parametrize("peer", VALKEY)
def test_a_replica_follows_the_migrations_of_valkey(new_server, peer):
    nodes = a, b, replica_a, replica_b = create_cluster(new_server, [peer, peer], 2)
    a.client.pipeline(*[("SET", key, 1) for key in KEYS])
    assert a("CLUSTER", "SETSLOT", 5, "MIGRATING", b.id) == a("CLUSTER", "SETSLOT", 5, "STABLE") == "OK"
    assert a("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", *SLOTS, "NODE", b.id) == "OK"
    wait_until(lambda: (replica_a("DBSIZE"), replica_b("DBSIZE")) == (0, len(KEYS)))
    wait_for_agreement(nodes)
    assert b.client.pipeline("CLUSTER FLUSHSLOT 3300", "SET {b} new", "WAIT 1 25000") == ["OK", "OK", 1]
    assert replica_b("DBSIZE") == len(KEYS) // 2 + 1


@pytest.mark.smoke
def test_search_indexes_and_their_changes_move_with_the_slots(new_server, start_until):
    """RediSearch 8.8 also sends its indexes."""
    source, dest = with_empty_node(new_server, shards=3, args={"appendonly": "yes"})
    before = ["FT.CREATE kept SKIPINITIALSCAN SCHEMA t TAG", "FT.ALIASADD alias kept", "FT.CREATE dropped SCHEMA t TAG", "HMSET doc t a n 1"]
    during = ["FT.ALTER kept SCHEMA ADD n NUMERIC", "FT.DROPINDEX dropped", "FT.CREATE new SCHEMA t TAG"]
    assert set(source.client.pipeline(*before)) == {"OK"}
    gate = start_until(source, dest, "SNAPSHOT-EOF", (0, 16383))
    assert set(source.client.pipeline(*during)) == {"OK"}
    gate.opened.set()
    wait_for_state(dest, "completed")
    for _ in range(2):
        wait_until(lambda: dest("FT.SEARCH", "alias", "@t:{a} @n:[1 1]", "NOCONTENT") == [1, b"doc"])
        assert sorted(dest("FT._LIST")) == ["kept", "new"]
        dest.server.kill()
        dest.start()


def test_a_temporary_index_does_not_expire_while_keys_move(new_server):
    """It could miss a key that is on its way."""
    node, clock = create_cluster(new_server, 1)[0], new_server().client()
    other = Node(new_server)
    meet([node, other])
    create = "FT.CREATE brief TEMPORARY {} SCHEMA t TAG".format
    assert node.client.pipeline(create(1), f"CLUSTER SETSLOT 0 MIGRATING {other.id}") == ["OK", "OK"] and clock.do(create(2)) == "OK"
    wait_until(lambda: clock("FT._LIST") == [])
    assert node("FT._LIST") == ["brief"] and node("CLUSTER", "SETSLOT", 0, "STABLE") == "OK"
    wait_until(lambda: node("FT._LIST") == [])


def move(source, dest, slots):
    task = start(dest, slots)
    for node in dest, source:
        wait_until(lambda: (status(node).get("id"), status(node).get("state")) == (task, "completed"))


def with_empty_node(new_server, **options):
    nodes = *create_cluster(new_server, 1), Node(new_server, **options)
    meet(nodes)
    wait_for_agreement(nodes)
    return nodes


def test_a_migration_brings_the_indexes_before_any_sync(new_server):
    """The only node that has them may be losing its last slot."""
    source, dest = *create_cluster(new_server, 1), Node(new_server)
    run(source.client, "FT.CREATE i SCHEMA t TAG", "DEBUG PAUSE-CRON 1")
    meet([source, dest])
    wait_for_agreement([source, dest])
    assert dest.client.pipeline("MULTI", "FT._LIST", "EXEC")[-1][0] == []
    move(source, dest, (0, 16383))
    assert dest.client.pipeline("MULTI", "FT._LIST", "EXEC")[-1][0] == ["i"]


@pytest.mark.axes("shard_streams")
@pytest.mark.parametrize("shard_streams", ["yes", "no"])
def test_a_cancelled_import_leaves_no_stale_index(new_server, start_until, shard_streams):
    """A TEMPORARY one would delete keys that were written after its end."""
    options = {"shards": 3, "args": {"appendonly": "yes", "repl-shard-streams": shard_streams}}
    nodes = source, dest, replica = *with_empty_node(new_server, **options), Node(new_server, **options)
    meet(nodes)
    replicate(replica, dest)
    assert set(source.client.pipeline("FT.CREATE old TEMPORARY 1000 SCHEMA t TAG", "FT.CREATE kept SCHEMA t TAG")) == {"OK"}
    gate = start_until(source, dest, "SNAPSHOT-EOF", (0, 16383))
    wait_until(lambda: len(replica("FT._LIST")) == 2)
    assert dest("CLUSTER", "MIGRATION", "CANCEL", "ALL") == 1
    gate.opened.set()
    assert source.client.pipeline("FT.DROPINDEX old", "HSET doc t a") == ["OK", 1]
    move(source, dest, (0, 16383))
    assert dest("FT._LIST") == ["kept"]
    wait_until(lambda: replica("FT.SEARCH", "kept", "*", "NOCONTENT") == [1, b"doc"])
    dest.server.kill()
    dest.start()
    assert dest("FT._LIST") == replica("FT._LIST") == ["kept"]


@pytest.mark.parametrize("peer", REDIS_8)
def test_indexes_do_not_move_to_a_redis_that_lacks_only_search(new_server, peer):
    source, dest = with_empty_node(new_server, program=peer)
    modules = [pairs(module)[b"name"] for module in source("MODULE", "LIST")]
    assert source("CONFIG", "SET", "repl-redis-modules", b" ".join({*modules, b"toys"} - {b"search"})) == "OK"
    assert source.client.do("FT.CREATE i SCHEMA t TAG") == "OK"
    start(dest, (0, 16383))
    wait_until(lambda: "not in repl-redis-modules" in source.server.log() or status(dest)["state"] == "completed")
    assert status(dest)["state"] != "completed"


@pytest.mark.axes("cause")
@pytest.mark.parametrize("cause", ["canceled", "restarted", "emptied"])
def test_a_primary_without_slots_follows_the_indexes(new_server, start_until, cause):
    """A TEMPORARY one whose end it missed would delete the keys that MIGRATE brings later."""
    home, other = with_empty_node(new_server, args={"appendonly": "yes", "cluster-allow-replica-migration": "no"})
    run(home.client, "FT.CREATE old TEMPORARY 1000 SCHEMA t TAG", "HSET {b} t a")
    if cause == "emptied":
        move(home, other, SLOTS)
        move(other, home, SLOTS)
    else:
        start_until(home, other, "SNAPSHOT-EOF")
        wait_until(lambda: other("FT._LIST") == ["old"])
    if cause == "canceled":
        assert other("CLUSTER", "MIGRATION", "CANCEL", "ALL") == 1
    elif cause == "restarted":
        other.server.terminate()
        other.start()
    run(home.client, "FT.DROP old KEEPDOCS")
    wait_until(lambda: other("FT._LIST") == [])
    assert home("EXISTS", "{b}") == 1


def test_a_temporary_index_does_not_expire_during_the_handoff(new_server, start_until):
    """The destination would miss that, and keep the index and a part of its keys."""
    source, dest = with_empty_node(new_server)
    clock, create = new_server().client(), "FT.CREATE brief TEMPORARY {} SCHEMA t TAG".format
    run(source.client, "CONFIG SET cluster-slot-migration-write-pause-timeout 600000", "HSET {b} t a", create(1))
    run(clock, create(2))
    start_until(source, dest, "STREAM-EOF")
    before = source.client.pipeline("FT._LIST", "EXISTS {b}")  # gone only if this test has stalled for a second
    wait_until(lambda: clock("FT._LIST") == [])
    assert source.client.pipeline("FT._LIST", "EXISTS {b}") == before
    run(source.client, "CONFIG SET cluster-slot-migration-write-pause-timeout 0")
    run(dest.client, "CLUSTER MIGRATION CANCEL ALL")
    wait_until(lambda: source.client.pipeline("FT._LIST", "EXISTS {b}") == [[], 0])


def test_a_migration_repeats_no_change_of_an_index(new_server, start_until):
    """A repeated drop would follow the alias that has taken the name. The sleeps put a drop into most iterations."""
    source, dest = create_cluster(new_server, 1, shards=1)[0], Node(new_server)
    meet([source, dest])
    wait_for_agreement([source, dest])
    create, done = "FT.CREATE {} SCHEMA t TAG".format, threading.Event()
    run(source.client, *map(create, ["kept", "a0", "b0", "c0"]))

    def replace_with_aliases(client, prefix):
        for n in range(3000):
            run(client, f"FT.DROPINDEX {prefix}{n}", f"FT.ALIASADD {prefix}{n} kept", create(f"{prefix}{n + 1}"), "DEBUG SLEEP 0.002")
            if done.is_set():
                break

    with ThreadPoolExecutor() as threads:
        writers = [threads.submit(replace_with_aliases, source.server.client(), prefix) for prefix in "abc"]
        try:
            gate = start_until(source, dest, "SNAPSHOT-EOF")
        finally:
            done.set()
    for writer in writers:
        writer.result()
    gate.opened.set()
    wait_for_state(dest, "completed")
    assert sorted(dest("FT._LIST")) == sorted(source("FT._LIST"))


INDEXED = ["FT.CREATE old PREFIX 1 {b}old SCHEMA t TAG", "HSET {b}old t a", "HSET {b}new t a"]
REPLACEMENT = ["FT.DROPINDEX old", "DEL {b}old", "FT.CREATE new SCHEMA t TAG", "FT.ALIASADD old new"]


def wait_for_replacement(node):
    wait_until(lambda: node.client.pipeline("FT._LIST", "FT.SEARCH old * NOCONTENT") == [["new"], [1, b"{b}new"]])


def test_indexes_move_once_a_full_disk_has_room(new_server, start_until):
    """The task may have to be started again."""
    source, dest = with_empty_node(new_server, program=failpoint_program(), args={"appendonly": "yes", "hz": 100})
    run(source.client, *INDEXED)
    gate = start_until(source, dest, "SNAPSHOT-EOF", (0, 16383))
    run(dest.client, "DEBUG FAILPOINT aof_write enospc")
    run(source.client, "SET {b}more 1")
    gate.opened.set()
    wait_until(lambda: info(dest, "aof_last_write_status") == "err")
    added = source("FT.ALIASADD", "during", "old")
    assert added == "OK" or added.code == "MISCONF"  # the node can refuse only while it has or imports slots
    run(dest.client, "DEBUG FAILPOINT aof_write off")
    wait_until(lambda: info(dest, "aof_last_write_status") == "ok")
    wait_until(lambda: "already the owner" in str(dest("CLUSTER", "MIGRATION", "IMPORT", 0, 16383)))
    assert dest("FT.ALIASDEL", "during") == ("OK" if added == "OK" else "Alias does not exist")
    run(dest.client, *REPLACEMENT)
    dest.server.kill()
    dest.start()
    wait_for_replacement(dest)


def test_an_import_that_exceeds_maxmemory_leaves_no_document(new_server, start_until):
    """The source keeps its own."""
    source, dest = with_empty_node(new_server)
    run(source.client, *INDEXED, *REPLACEMENT)
    gate = start_until(source, dest, "SNAPSHOT-EOF")
    wait_until(lambda: dest("FT._LIST") == ["new"])
    run(dest.client, "CONFIG SET maxmemory 1")
    gate.opened.set()
    wait_until(lambda: "maxmemory" in status(dest)["last_error"] and stored_keys(dest) == 0)
    wait_for_replacement(source)


def test_a_replica_of_the_source_searches_the_slots_that_return(new_server):
    """It keeps the aliases, and forgets a key that was deleted elsewhere."""
    nodes = home, replica, other = *create_cluster(new_server, 1, 1), Node(new_server, args={"cluster-allow-replica-migration": "no"})
    meet(nodes)
    wait_for_agreement(nodes)
    run(home.client, *INDEXED, *REPLACEMENT, "HSET {b}gone t a")
    move(home, other, SLOTS)
    wait_until(lambda: stored_keys(replica) == 0)
    assert other("DEL", "{b}gone") == 1
    move(other, home, SLOTS)
    wait_for_replacement(replica)


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
@pytest.mark.not_with("compress", reason="expects eviction or OOM, but its values fit when compressed")
def test_the_writes_that_ran_before_a_limit_was_reached_are_migrated(new_server, start_until):
    source, dest = create_cluster(new_server, 2)
    gate = start_until(source, dest, "SNAPSHOT-EOF")
    exceed_each_limit(source.client)
    before = describe(source.client, databases=1)
    gate.opened.set()
    wait_for_state(dest, "completed")
    assert describe(dest.client, databases=1) == before | {"functions": []}  # libraries move only with the snapshot


def test_libraries_are_migrated_beyond_the_limits_of_the_destination(new_server):
    source, dest = create_cluster(new_server, 2)
    run(source.client, described(0, 3 * MB))
    run(dest.client, "CONFIG SET maxmemory 16mb script-memory-limit 1mb")
    move(source, dest, SLOTS)
    assert dest("FUNCTION", "LIST", "WITHCODE") == source("FUNCTION", "LIST", "WITHCODE")


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.axes("last_slot")
@pytest.mark.parametrize("last_slot", [8000, 16383])
def test_slots_that_move_during_a_deletion_keep_no_key_without_the_index(new_server, last_slot):
    source, dest = with_empty_node(new_server, shards=3)
    runner = source.server.client()
    run(source.client, (*FILL, DOCUMENTS), "FT.CREATE idx PREFIX 1 doc: SCHEMA t TAG", PAUSE)
    runner.send("FT.DROPINDEX", "idx", "DD")

    def repeat_if_refused():
        """The command gives up if each of its tries, for two seconds, has met the pause."""
        if not runner.is_silent(0.001):
            assert runner.reply().code == "TRYAGAIN"
            runner.send("FT.DROPINDEX", "idx", "DD")

    left = pause_in_the_middle(source.client, repeat_if_refused)
    move(source, dest, (0, last_slot))
    wait_for_agreement([source, dest])
    run(source.client, "CLIENT UNPAUSE")
    if (reply := runner.reply()) != "OK":
        assert "the index was not dropped" in reply and index_info(dest.client)["num_docs"] <= left
        assert dest("FT.DROPINDEX", "idx", "DD") == "OK"
    assert dest.client.pipeline("FT._LIST", "DBSIZE") == [[], 0]
    wait_until(lambda: source("DBSIZE") == 0)
