"""A change of slot ownership is a replicated write: it survives the failover of either side (cluster/gossip/moves.c)."""

import contextlib

import pytest

from support.no_reply import has_no_reply, send_and_confirm
from support.cluster import Node, create_cluster, meet, replicate, wait_for_agreement
from support.replication import NEWER_PEERS, info
from support.resp import Error
from support.server import REDIS
from support.slot_migration import KEYS, start, start_until, status, stored_keys, wait_for_state  # noqa: F401
from support.wait import let_time_pass, suspended, wait_until

VALKEY = [peer for peer in NEWER_PEERS if peer.endswith("valkey-server")][:1]
SLOT = 3300  # of {b}
PATIENT = {"cluster-node-timeout": 600000, "cluster-manual-failover-timeout": 600000, "cluster-slot-migration-write-pause-timeout": 600000}
ACKED = PATIENT | {"min-replicas-to-ack": 1, "min-replicas-ack-timeout": 600000}


def await_members(primary, *replicas):
    wait_until(lambda: all(info(node, "member_replicas") == str(len(replicas)) for node in (primary, *replicas)))
    wait_until(lambda: info(primary, "repl_acking_replicas") == str(len(replicas)))


def saved(node):
    return (node.server.data_dir / "nodes.conf").read_text()


def fail_over(old, new, *options):
    """The replica refuses while it has no bus link to its primary, as just after the primary has announced another port."""
    wait_until(lambda: new("CLUSTER", "FAILOVER", *options) == "OK")
    wait_until(lambda: old.follows(new))


def owns(node, slot=SLOT):
    return any(first <= slot <= last and owner[2].decode() == node.id for first, last, owner, *_ in node("CLUSTER", "SLOTS"))


@contextlib.contextmanager
def deaf(node):
    """The node hears no heartbeat, and so does not learn of a failover. It still sends its own."""
    assert node("DEBUG", "DROP-CLUSTER-PACKET-FILTER", -2) == "OK"
    yield
    assert node("DEBUG", "DROP-CLUSTER-PACKET-FILTER", -1) == "OK"
    node("DEBUG", "CLUSTERLINK", "KILL", "ALL", "ALL")  # its unanswered PINGs would not be repeated


@contextlib.contextmanager
def stopped(node):
    with suspended(node.server):
        yield


# ---- key by key ----

def move_counter(source, target):
    """The first steps of redis-cli --cluster reshard."""
    wait_until(lambda: source("MSET", "{b}stays", 1, "{b}n", 100) == "OK")
    assert target("CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.id) == source("CLUSTER", "SETSLOT", SLOT, "MIGRATING", target.id) == "OK"
    assert source("MIGRATE", "127.0.0.1", target.port, "{b}n", 0, 600000) == "OK"


def check_counter(source, target):
    wait_until(lambda: source("GET", "{b}n") == f"ASK {SLOT} {target.address}")
    wait_until(lambda: target.client.pipeline("ASKING", "GET {b}n")[1] == b"100")


@pytest.mark.axes("args")
@pytest.mark.parametrize("args", [PATIENT, ACKED], ids=["asynchronous", "acknowledged"])
def test_an_open_slot_survives_failovers_on_both_sides(new_server, args):
    source, target, new_source, new_target = nodes = create_cluster(new_server, 2, 2, args=args)
    if args is ACKED:
        await_members(source, new_source), await_members(target, new_target)
    move_counter(source, target)
    for old, new in (source, new_source), (target, new_target):
        wait_for_agreement(nodes)
        fail_over(old, new)
    check_counter(new_source, new_target)
    wait_until(lambda: f"[{SLOT}-<-{new_source.id}]" in new_target.nodes()[new_target.id].slots)
    wait_until(lambda: new_source("MIGRATE", "127.0.0.1", new_target.port, "{b}stays", 0, 600000, "REPLACE") == "OK")
    for node in new_target, new_source:
        assert node("CLUSTER", "SETSLOT", SLOT, "NODE", new_target.id) == "OK"
    assert new_target("MGET", "{b}n", "{b}stays") == [b"100", b"1"]
    wait_until(lambda: "migrating" not in saved(source) and "importing" not in saved(target))


def test_a_replica_learns_an_open_slot_from_its_full_sync_and_keeps_it_through_restarts(new_server):
    """The target is a new primary, which has no slots yet."""
    args = PATIENT | {"appendonly": "yes"}
    source, = create_cluster(new_server, 1, args=args)
    target, replica = Node(new_server, args), Node(new_server, args)
    # Equal epochs would be resolved in the background, and TAKEOVER wins only against the epochs that its node has heard of.
    assert target("CLUSTER", "SET-CONFIG-EPOCH", 2) == replica("CLUSTER", "SET-CONFIG-EPOCH", 3) == "OK"
    meet(nodes := [source, target, replica])
    wait_for_agreement(nodes)
    move_counter(source, target)
    replicate(replica, target)
    wait_until(lambda: f"importing:{source.id}:{SLOT}-{SLOT};" in saved(replica))
    wait_until(lambda: replica("CLUSTER", "MYSHARDID") == target("CLUSTER", "MYSHARDID"))
    assert replica.server.terminate() == 0
    replica.start()
    wait_until(lambda: replica.follows(target))
    fail_over(target, replica, "TAKEOVER")
    check_counter(source, replica)
    assert replica("CONFIG", "SET", "shutdown-on-sigterm", "now") == "OK"  # no handover
    assert replica.server.terminate() == 0
    replica.start()
    check_counter(source, replica)


@pytest.mark.parametrize("peer", VALKEY)
def test_a_replica_of_valkey_learns_its_open_slots(new_server, peer):
    source, target, new_source, new_target = create_cluster(new_server, [peer, peer], 2)
    wait_until(lambda: all("state=online" in info(node, "slave0") for node in (source, target)))  # only those get SETSLOT
    assert source("CLUSTER", "SETSLOT", 5, "MIGRATING", target.id) == source("CLUSTER", "SETSLOT", 5, "STABLE") == "OK"
    move_counter(source, target)
    wait_until(lambda: (stored_keys(new_source), stored_keys(new_target)) == (1, 1) and new_source.client.pipeline("READONLY", "EXISTS {b}stays")[1])
    for old, new in (source, new_source), (target, new_target):
        fail_over(old, new, "TAKEOVER")
    check_counter(new_source, new_target)
    assert [slots for slots in new_source.nodes()[new_source.id].slots if slots[0] == "["] == [f"[{SLOT}->-{new_target.id}]"]


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", [REDIS, *VALKEY])
def test_a_stock_replica_ignores_the_slot_record(new_server, peer):
    source, target, replica = create_cluster(new_server, 2, [peer])
    move_counter(source, target)
    assert source.client.pipeline("SET {c} 1", "WAIT 1 0") == ["OK", 1]
    assert (replica("DBSIZE"), info(replica, "unexpected_error_replies"), info(source, "sync_full")) == (2, "0", "1")


def test_a_start_keeps_the_keys_of_an_abandoned_move(new_server):
    source, target = create_cluster(new_server, 2, args=PATIENT | {"appendonly": "yes"})
    move_counter(source, target)
    assert target("CLUSTER", "SETSLOT", SLOT, "STABLE") == "OK"
    assert target.server.terminate() == 0
    target.start()
    wait_until(lambda: "Keeping the keys of 1 slot" in target.server.log())
    assert target("CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.id) == "OK"
    check_counter(source, target)


def test_setslot_and_migrate_wait_for_the_replica(new_server):
    source, target, replica, target_replica = create_cluster(new_server, 2, 2, args=ACKED)
    await_members(source, replica), await_members(target, target_replica)
    assert source("SET", "{b}n", 100) == target("CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.id) == "OK"
    operator = source.server.client()
    with stopped(replica):
        send_and_confirm(source.client, operator, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target.id)
        wait_until(lambda: f"[{SLOT}->-" in saved(source))
        assert source("MIGRATE", "127.0.0.1", target.port, "{b}n", 0, 1).code == "NOREPLICAS"
        assert (source("GET", "{b}missing"), target("DBSIZE")) == (None, 0)
        assert has_no_reply(source.client, operator)
    assert (operator.reply(), source("GET", "{b}missing").code) == ("OK", "ASK")
    with stopped(target_replica):
        target("CONFIG", "SET", "min-replicas-ack-timeout", 1)
        assert target("CLUSTER", "SETSLOT", SLOT, "NODE", target.id).code == "UNCONFIRMED"
        assert not owns(target)
    wait_until(lambda: owns(target))


@pytest.mark.axes("args")
@pytest.mark.parametrize("args", [ACKED, PATIENT], ids=["acked", "async"])
def test_the_source_keeps_its_keys_when_fix_gives_the_slot_to_the_target(new_server, args):
    """The steps of redis-cli --cluster fix if both nodes have keys, with a heartbeat in the middle."""
    source, target, *replicas = create_cluster(new_server, 2, 2 if args is ACKED else 0, args=args)
    for primary, replica in zip((source, target), replicas):
        await_members(primary, replica)
    move_counter(source, target)
    assert target("CLUSTER", "SETSLOT", SLOT, "STABLE") == "OK"
    assert target.client.pipeline("MULTI", f"CLUSTER DELSLOTS {SLOT}", f"CLUSTER ADDSLOTS {SLOT}", "CLUSTER BUMPEPOCH", "EXEC")[-1][:2] == ["OK", "OK"]
    wait_until(lambda: not owns(source))
    assert source("CLUSTER", "SETSLOT", SLOT, "NODE", target.id) == source("CLUSTER", "SETSLOT", SLOT, "IMPORTING", target.id) == "OK"
    assert source("MIGRATE", "127.0.0.1", target.port, "{b}stays", 0, 600000) == "OK"
    assert target("MGET", "{b}n", "{b}stays") == [b"100", b"1"]


@pytest.mark.axes("has_keys")
@pytest.mark.parametrize("has_keys", [True, False])
def test_the_source_of_its_last_slot_becomes_a_replica_only_without_keys(new_server, has_keys):
    source, target = nodes = [Node(new_server, PATIENT) for _ in range(2)]
    assert source("CLUSTER", "SET-CONFIG-EPOCH", 1) == target("CLUSTER", "SET-CONFIG-EPOCH", 2) == "OK"
    assert source("CLUSTER", "ADDSLOTS", SLOT) == target("CLUSTER", "ADDSLOTSRANGE", 0, SLOT - 1, SLOT + 1, 16383) == "OK"
    meet(nodes)
    wait_for_agreement(nodes)
    move_counter(source, target)
    migrate = "MIGRATE", "127.0.0.1", target.port, "{b}stays", 0, 600000
    assert has_keys or source(*migrate) == "OK"
    assert target("CLUSTER", "SETSLOT", SLOT, "NODE", target.id) == "OK"
    wait_until(lambda: not owns(source))
    assert source("CLUSTER", "SETSLOT", SLOT, "NODE", target.id) == "OK"
    if has_keys:
        assert source("CLUSTER", "SETSLOT", SLOT, "IMPORTING", target.id) == source(*migrate) == "OK"
    else:
        wait_until(lambda: source.follows(target))
    assert target("MGET", "{b}n", "{b}stays") == [b"100", b"1"]


def test_a_later_setslot_replaces_an_unconfirmed_claim(new_server):
    source, target, replica, target_replica = create_cluster(new_server, 2, 2, args=ACKED)
    await_members(source, replica), await_members(target, target_replica)
    undoing = {SLOT: ["STABLE"], SLOT + 1: ["NODE", source.id]}
    for slot in undoing:
        assert target("CLUSTER", "SETSLOT", slot, "IMPORTING", source.id) == "OK"
    with stopped(target_replica):
        target("CONFIG", "SET", "min-replicas-ack-timeout", 1)
        for slot, action in undoing.items():
            for step in ["NODE", target.id], action:
                assert target("CLUSTER", "SETSLOT", slot, *step).code == "UNCONFIRMED"
        assert source("SET", "{b}n", 1) == "OK"
        target("CONFIG", "SET", "min-replicas-ack-timeout", 600000)
    assert target("CLUSTER", "SETSLOT", 0, "IMPORTING", source.id) == "OK"  # confirms the whole record
    assert (owns(target), owns(target, SLOT + 1), source("GET", "{b}n")) == (False, False, b"1")


# ---- atomic migration ----

def test_a_destination_without_its_replicas_does_not_pause_the_source(new_server):
    source, dest, replica = create_cluster(new_server, 2, 1, args=ACKED)
    await_members(source, replica)
    start(dest)
    wait_until(lambda: status(dest)["last_error"] or status(dest)["state"] == "takeover")
    assert "min-replicas-to-ack" in status(dest)["last_error"]
    assert (status(source), source("INCR", KEYS[0])) == ({}, 1)
    dest("CONFIG", "SET", "min-replicas-to-ack", 0)
    wait_for_state(dest, "completed")


def test_the_pause_ends_when_the_destination_becomes_a_replica_of_the_source(new_server, start_until):
    source, = create_cluster(new_server, 1, args=PATIENT)
    meet(nodes := [source, dest := Node(new_server, PATIENT)])
    wait_for_agreement(nodes)
    start_until(source, dest, "STREAM-EOF")
    assert dest("CLUSTER", "REPLICATE", source.id) == "OK"
    wait_until(lambda: "paused" not in saved(source))
    assert source("INCR", KEYS[0]) == 2


def test_the_pause_lasts_until_the_whole_shard_of_the_destination_is_forgotten(new_server, start_until):
    source, dest, _, successor = create_cluster(new_server, 2, 2, args=PATIENT | {"cluster-require-full-coverage": "no"})
    start_until(source, dest, "STREAM-EOF")
    with stopped(dest), stopped(successor):
        assert source("CLUSTER", "FORGET", dest.id) == "OK"
        assert f"paused:{successor.id}:" in saved(source)  # it could have the claim
        assert source("CLUSTER", "FORGET", successor.id) == "OK"
        assert source("INCR", KEYS[0]) == 2


def test_a_crashed_primary_gives_away_no_slot(new_server):
    source, dest, replica, dest_replica = create_cluster(new_server, 2, 2, args=ACKED)
    await_members(source, replica), await_members(dest, dest_replica)
    assert set(source.client.pipeline(*[("SET", key, 1) for key in KEYS])) == {"OK"}
    assert replica("CONFIG", "SET", "cluster-replica-no-failover", "yes") == "OK"  # or it would take over at once
    source.server.kill()
    source.start()
    wait_until(lambda: "superseded" in info(source, "health_status") and source.address in dest.nodes()[source.id].address)
    start(dest)
    wait_until(lambda: "MASTERDOWN" in status(dest)["last_error"] or status(dest)["state"] == "completed")
    for line in f"GETKEYSINSLOT {SLOT} 1", f"COUNTKEYSINSLOT {SLOT}", f"SETSLOT {SLOT} NODE {dest.id}":
        assert isinstance(reply := source.client.do("CLUSTER " + line), Error) and reply.code == "MASTERDOWN", line
    fail_over(source, replica, "TAKEOVER")
    replica("CONFIG", "SET", "min-replicas-to-ack", 0)  # its only replica has lost its data
    wait_for_state(dest, "completed")
    assert dest("DBSIZE") == len(KEYS)


def test_a_replaced_destination_takes_no_slot(new_server, start_until):
    source, dest, source_replica, successor = nodes = create_cluster(new_server, 2, 2, args=ACKED)
    meet([*nodes, sibling := Node(new_server, ACKED)])
    replicate(sibling, dest)
    wait_for_agreement([*nodes, sibling])
    await_members(source, source_replica), await_members(dest, successor, sibling)
    gate = start_until(source, dest, "STREAM-EOF", replicas=[source_replica])
    with deaf(dest):
        fail_over(sibling, successor, "TAKEOVER")
        gate.opened.set()
        wait_until(lambda: status(dest)["state"] in ("takeover", "completed") or status(dest)["last_error"])
        assert (source("INCR", KEYS[0]), owns(dest)) == (2, False)
    wait_until(lambda: dest.follows(successor) and stored_keys(dest) == stored_keys(successor) == 0)
    assert source("DBSIZE") == len(KEYS)


@pytest.mark.axes("claims")
@pytest.mark.parametrize("claims", [True, False], ids=["claims", "steps-down"])
def test_without_acks_the_source_waits_for_a_replaced_destination(new_server, start_until, claims):
    """Redis 8.8.0 also keeps the pause, so a late claim loses no write before the timeout."""
    source, dest, _, successor = create_cluster(new_server, 2, 2, args=PATIENT)
    gate = start_until(source, dest, "STREAM-EOF")
    with deaf(dest):
        assert successor("CLUSTER", "FAILOVER", "TAKEOVER") == "OK"
        wait_until(lambda: source.nodes()[successor.id].slots)
        send_and_confirm(source.client, writer := source.server.client(), "INCR", KEYS[0])
        let_time_pass(1, "the source would ask the successor twice")
        assert has_no_reply(source.client, writer)
        if claims:
            gate.opened.set()
            assert writer.reply() == f"MOVED {SLOT} {dest.address}"
            wait_until(lambda: dest("GET", KEYS[0]) == b"1")  # its shards may get the new view after the source
    assert claims or writer.reply() == 2


def test_a_silent_destination_does_not_hold_up_the_import_of_another_node(new_server, start_until):
    """After a power cut of the destination, its connections stay open on the source."""
    source, dest, other = create_cluster(new_server, 3, 0, args=PATIENT | {"repl-timeout": 600})
    gate = start_until(source, dest, "+SLOTSSNAPSHOT", slots=(3000, 4000))
    with stopped(dest):
        gate.opened.set()
        assert source("CONFIG", "SET", "cluster-node-timeout", 1000) == "OK"
        assert not isinstance(other("CLUSTER", "MIGRATION", "IMPORT", 3000, 4000), Error)
        wait_until(lambda: owns(other))
        wait_until(lambda: other("DBSIZE") == len(KEYS))


def test_the_successor_of_a_source_loses_no_write_to_an_earlier_handoff(new_server, start_until):
    source, dest, _, successor = create_cluster(new_server, 3, 1, args=PATIENT)
    gate = start_until(source, dest, "STREAM-EOF", slots=(3000, 4000), replicas=[successor])
    with deaf(dest):
        fail_over(source, successor)
        send_and_confirm(successor.client, writer := successor.server.client(), "INCR", KEYS[0])
        assert has_no_reply(successor.client, writer)  # the destination could still claim the slot
    assert writer.reply() == 2
    gate.opened.set()
    wait_for_state(dest, "completed")
    wait_until(lambda: successor("GET", KEYS[0]) == f"MOVED {SLOT} {dest.address}")
    assert dest("GET", KEYS[0]) == b"2"


def test_the_successor_of_a_destination_completes_its_claim(new_server, start_until):
    source, dest, _, successor = create_cluster(new_server, 2, 2, args=PATIENT)
    gate = start_until(source, dest, "STREAM-EOF")
    wait_until(lambda: stored_keys(successor) == len(KEYS))
    assert dest("CONFIG", "SET", "min-replicas-to-ack", 2) == "OK"  # so the claim is never confirmed
    gate.opened.set()
    wait_until(lambda: "claimed:" in saved(successor))
    assert not owns(dest)
    dest.server.kill()
    assert successor("CLUSTER", "FAILOVER", "TAKEOVER") == "OK"
    wait_until(lambda: (successor("DBSIZE"), stored_keys(source)) == (len(KEYS), 0))
    assert (status(source)["state"], owns(successor)) == ("completed", True)


def test_under_min_replicas_to_ack_only_the_destination_ends_the_pause(new_server, start_until):
    source, dest, replica, dest_replica = create_cluster(new_server, 2, 2, args=ACKED)
    await_members(source, replica), await_members(dest, dest_replica)
    start_until(source, dest, "STREAM-EOF", replicas=[replica])
    writer = source.server.client()
    with stopped(dest):
        source("CONFIG", "SET", "cluster-slot-migration-write-pause-timeout", 0)
        send_and_confirm(source.client, writer, "INCR", KEYS[0])
        wait_until(lambda: "stay paused" in source.server.log())
        assert has_no_reply(source.client, writer)
    assert writer.reply() == 2


@pytest.mark.axes("args", "epoch")
@pytest.mark.parametrize("args", [PATIENT, ACKED], ids=["asynchronous", "acknowledged"])
@pytest.mark.parametrize("epoch", [0, 3])
def test_a_replica_that_has_had_no_heartbeat_from_its_primary_takes_over_its_slots(new_server, args, epoch):
    """As when the primary's disk hangs while the replica is added. Redis 8.8.0 does not fail over then. In a cluster that
    is made by hand, one primary keeps the epoch 0."""
    old, *voters = nodes = [Node(new_server, args) for _ in range(3)]
    for node, config_epoch, slots in zip(nodes, (epoch, 1, 2), ((0, 9999), (10000, 10000), (10001, 16383))):
        assert node("CLUSTER", "SET-CONFIG-EPOCH", config_epoch) == node("CLUSTER", "ADDSLOTSRANGE", *slots) == "OK"
    meet(nodes)
    wait_for_agreement(nodes)
    assert old("DEBUG", "DROP-CLUSTER-PACKET-FILTER", -2) == "OK"
    new = Node(new_server, args)
    assert new("CLUSTER", "SET-CONFIG-EPOCH", 4) == "OK"
    for voter in voters:
        assert new("CLUSTER", "MEET", "127.0.0.1", voter.port, voter.bus_port) == "OK"
    wait_until(lambda: old.id in new.nodes() and all(new.id in voter.nodes() for voter in voters))
    replicate(new, old)
    if args is ACKED:
        await_members(old, new)
    assert old.client.pipeline("SET {b} 1", "WAIT 1 0") == ["OK", 1]
    old.server.kill()
    for node in new, *voters:
        assert node("CONFIG", "SET", "cluster-node-timeout", 1000, "cluster-replica-validity-factor", 0) == "OK"
    wait_until(lambda: all(any(node.nodes()[new.id].slots) for node in (new, *voters)))
    assert new("CONFIG", "SET", "min-replicas-to-ack", 0) == "OK"  # it has no replica
    wait_until(lambda: new("GET", "{b}") == b"1")


def test_a_new_replica_stays_a_member_when_it_learns_the_id_of_its_shard(new_server):
    """If it left and joined again, a failover at that moment would miss it, which a group with a dead member cannot afford."""
    primary, other = create_cluster(new_server, 2, args=ACKED)
    new = Node(new_server, ACKED)
    with deaf(primary):
        assert new("CLUSTER", "MEET", "127.0.0.1", other.port, other.bus_port) == "OK"
        wait_until(lambda: primary.id in new.nodes())
        replicate(new, primary)
        await_members(primary, new)
        assert new("CLUSTER", "MYSHARDID") != primary("CLUSTER", "MYSHARDID")
    wait_until(lambda: new("CLUSTER", "MYSHARDID") == primary("CLUSTER", "MYSHARDID"))
    fail_over(primary, new)
    assert "Failover protection ends" not in new.server.log(1000)
