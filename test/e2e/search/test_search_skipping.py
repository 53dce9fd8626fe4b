"""The keys that SKIPINITIALSCAN has left out stay out in files, on replicas and on other nodes.

RediSearch 8.0.2 indexes them when it loads a snapshot or restores a key, and DD then deletes them."""

import socket

import pytest

from support.cluster import Node, create_cluster, meet, wait_for_agreement
from support.cluster_twin import slot_of
from support.flash import SPILL_ALL
from support.pipelines import run
from support.replication import DEBUG, info, wait_for_replicas
from support.slot_migration import Gate, move_atomically, move_keys, start_until, wait_for_state  # noqa: F401
from support.wait import wait_for_info, wait_until

OLD, MIDDLE, NEW = ({f"{{b}}{age}{n}".encode() for n in range(10)} for age in ("old", "middle", "new"))
EXPECTED = {"first": MIDDLE | NEW, "second": NEW, "all": OLD | MIDDLE | NEW}


def define(client):
    """One key of each age is large enough to be frozen by a snapshot."""
    for keys, name, option in (OLD, "first", "SKIPINITIALSCAN"), (MIDDLE, "second", "SKIPINITIALSCAN"), (NEW, "all", ""):
        run(client, *(("HSET", key, "t", "a") for key in keys), ("HSET", min(keys), "pad", "x" * 100000), ("EXPIRE", max(keys), 9000),
            f"FT.CREATE {name} {option} SCHEMA t TAG")


def indexed(client):
    return {name: set(run(client, f"FT.SEARCH {name} * NOCONTENT LIMIT 0 100")[0][1:]) for name in EXPECTED}


def check_and_drop(client):
    assert indexed(client) == EXPECTED
    run(client, ("HSET", min(OLD), "t", "b"), "FT.DROPINDEX second DD")
    assert set(client("KEYS", "*")) == MIDDLE | OLD - {min(OLD)}


@pytest.mark.smoke
@pytest.mark.axes("appendonly", "command", "field")
@pytest.mark.parametrize("appendonly, command, field", [("no", "BGSAVE", "rdb_bgsave_in_progress"), ("yes", "BGREWRITEAOF", "aof_rewrite_in_progress")])
def test_restarts_with_other_shard_counts(new_server, appendonly, command, field):
    server = new_server(shards=3, args={"appendonly": appendonly})
    define(client := server.client())
    for shards in 2, 1:
        run(client, command)
        wait_for_info(client, "persistence", field, "0")
        server.kill()
        client = server.start(shards=shards).client()
    check_and_drop(client)


@pytest.mark.axes("changes")
@pytest.mark.parametrize("changes", [
    [("DEL", *NEW), *(("HSET", key, "t", "b") for key in OLD)], ["FLUSHDB"],
    ["FT.DROPINDEX first DD", "FT.ALTER second SCHEMA ADD u TAG"], ["FT.DROPINDEX first", "FT.CREATE first SKIPINITIALSCAN SCHEMA t TAG"],
], ids=["writes", "flush", "drop and alter", "the same name"])
def test_a_snapshot_has_the_marks_of_its_point_in_time(new_server, changes):
    client = new_server(shards=2, args=DEBUG | {"rdb-key-save-delay": 100000}).client()
    define(client)
    run(client, "BGSAVE", *changes, "CONFIG SET rdb-key-save-delay 0")
    wait_for_info(client, "persistence", "rdb_bgsave_in_progress", "0")
    run(client, "DEBUG RELOAD NOSAVE")
    check_and_drop(client)


@pytest.mark.axes("load")
@pytest.mark.smoke
@pytest.mark.parametrize("load", ["disabled", "swapdb"])
def test_a_full_sync(new_server, load):
    primary, replica = new_server(shards=2), new_server(shards=3, args={"repl-diskless-load": load}).client()
    define(primary.client())
    run(replica, f"REPLICAOF 127.0.0.1 {primary.port}")
    wait_for_info(replica, "replication", "master_link_status", "up")
    run(replica, "REPLICAOF NO ONE")
    check_and_drop(replica)


def test_a_full_sync_with_more_marks_than_one_step_applies(new_server):
    primary, replica = new_server(shards=1), new_server(shards=1).client()
    run(primary.client(), ("EVAL", "for n = 1, 20000 do redis.call('HSET', n, 't', 'a') end", 0),
        "FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG", "HSET new t a")
    run(replica, f"REPLICAOF 127.0.0.1 {primary.port}")
    wait_for_info(replica, "replication", "master_link_status", "up")
    assert run(replica, "DBSIZE", "FT.SEARCH i * NOCONTENT") == [20001, [1, b"new"]]


def test_cold_values_through_a_snapshot_and_a_warm_restart(new_server):
    server = new_server(shards=2, args=DEBUG | SPILL_ALL | {"flash-dir": ".", "flash-size": "64mb"})
    define(client := server.client())
    run(client, "SAVE", "DEBUG RELOAD NOSAVE")
    server.terminate()
    check_and_drop(server.start(shards=3).client())


def test_a_load_keeps_each_skipped_name_once(new_server):
    client = new_server(shards=2, args=DEBUG).client()
    run(client, *(("HSET", f"{n:01000}", "t", "a") for n in range(300)), *(f"FT.CREATE i{n} SKIPINITIALSCAN SCHEMA t TAG" for n in range(50)))
    before = int(info(client, "used_memory"))
    run(client, "SAVE", "DEBUG RELOAD NOSAVE", "FT.DROPINDEX i0")
    assert int(info(client, "used_memory")) - before < 5e6 and client.do("FT.SEARCH i49 *") == [0]


def test_a_restart_that_replays_writes_to_marked_keys(new_server):
    server = new_server(shards=3, args={"appendonly": "yes"})
    define(client := server.client())
    run(client, "BGREWRITEAOF")
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", "0")
    run(client, ("HSET", min(OLD), "t", "b"), "FT.CREATE third SKIPINITIALSCAN SCHEMA t TAG", ("HSET", min(MIDDLE), "t", "b"))
    server.kill()
    client = server.start(shards=2).client()
    assert indexed(client) == {name: keys | {min(OLD), min(MIDDLE)} for name, keys in EXPECTED.items()}
    assert client.do("FT.SEARCH third * NOCONTENT") == [1, min(MIDDLE)]


def test_marking_a_key_needs_the_permission_to_restore_it(new_server):
    (node,) = create_cluster(new_server, 1)
    run(node.client, "FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG", "ACL SETUSER reader on nopass ~* +@all -@write",
        "ACL SETUSER mover on nopass ~k +restore-asking", "AUTH reader x")
    assert node.client.do("CLUSTER SKIPKEY k 1").startswith("NOPERM")
    run(node.client, "AUTH mover x", "CLUSTER SKIPKEY k 1")
    assert [node.client.do(f"CLUSTER SKIPKEY {words}").code for words in ("other 1", "k -1")] == ["NOPERM", "ERR"]
    run(node.client, "AUTH default x")


def test_a_backup_has_the_marks_of_keys_that_arrive(new_server):
    source, dest = create_cluster(new_server, 2)
    define(source.client)
    run(dest.client, "BACKUP START")
    wait_until(lambda: b"incrementing" in dest("BACKUP", "STATUS"))
    move_keys(source, dest, slot_of("b"))
    manifest = run(dest.client, "BACKUP SEAL", "BACKUP LIST")[1][-1].decode()
    check_and_drop(new_server(shards=3, args={"preload-file": f"aof:{manifest}"}).client())


def test_a_move_to_a_node_that_has_just_joined_and_back(new_server):
    """Without its cron, the old node does not send the definitions by itself."""
    new, (old,) = Node(new_server), create_cluster(new_server, 1)
    run(old.client, "DEBUG PAUSE-CRON 1")
    define(old.client)
    meet([old, new])
    wait_for_agreement([old, new])
    move_keys(old, new, slot_of("b"))
    run(old.client, "DEBUG PAUSE-CRON 0")
    wait_for_agreement([old, new])
    move_atomically(new, old, slot_of("b"))
    wait_for_agreement([old, new])
    check_and_drop(old.client)


def test_an_index_is_not_created_while_keys_are_in_transit(new_server, start_until):
    source, dest = nodes = create_cluster(new_server, 2)
    run(source.client, "HSET {b}old t a")
    gate = start_until(source, dest, "RESTORE")
    first = source.client.do(create := "FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG")
    gate.opened.set()
    wait_for_state(dest, "completed")
    wait_for_agreement(nodes)
    wait_until(lambda: first == "OK" or source.client.do(create) == "OK")
    assert source.client.do("FT.SEARCH i *") == [0] and first.code == "TRYAGAIN"


@pytest.mark.axes("change")
@pytest.mark.parametrize("change", ["FT.DROPINDEX first", "FT.ALTER first SCHEMA ADD n TAG"])
def test_an_index_stays_while_keys_in_transit_have_its_mark(new_server, start_until, change):
    source, dest = nodes = create_cluster(new_server, 2)
    define(source.client)
    gate = start_until(source, dest, "RESTORE")
    refused, dropped = source.client.pipeline(change, "FT.DROPINDEX all")
    gate.opened.set()
    wait_for_state(dest, "completed")
    wait_for_agreement(nodes)
    assert source.client.do("FT.SEARCH second * LIMIT 0 0") == [len(NEW)] and (refused.code, dropped) == ("TRYAGAIN", "OK")


def test_a_move_between_the_check_and_the_creation_is_reported(new_server):
    """The leader already has the index when the key arrives from a node that lacks it."""
    nodes = create_cluster(new_server, 2)
    leader, source = sorted(nodes, key=lambda node: node.id)
    key = "b" if source is nodes[0] else "a"
    run(source.client, "DEBUG PAUSE-CRON 1", ("HSET", key, "t", "a"))
    gate, client = Gate(source, "INDEXAPPLY"), leader.server.client()
    gate.announce_to(leader)
    run(client, "DEBUG PAUSE-CRON 1")
    client.send(*"FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG".split())
    wait_until(gate.reached.is_set)
    move_keys(source, leader, slot_of(key))
    gate.opened.set()
    assert "may include older keys" in client.reply()
    gate.listener.shutdown(socket.SHUT_RDWR)


def test_a_key_stays_if_its_mark_may_not_have_arrived(new_server):
    (node,) = create_cluster(new_server, 1)
    run(node.client, "HSET k t a", "FT.CREATE i SKIPINITIALSCAN SCHEMA t TAG")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        node.client.send("MIGRATE", *listener.getsockname(), "k", 0, 30000)
        with listener.accept()[0] as target, target.makefile("rb") as lines:
            for awaited in b"RESTORE-ASKING\r\n", b"SKIPKEY\r\n":
                target.sendall(b"+OK\r\n")
                assert awaited in lines
    assert node.client.reply().code == "IOERR" and node("EXISTS", "k") == 1


@pytest.mark.smoke
@pytest.mark.axes("move")
@pytest.mark.parametrize("move", [move_keys, move_atomically])
def test_a_slot_move_a_failover_and_a_restart(new_server, move):
    source, dest, _, replica = nodes = create_cluster(new_server, 2, 2, args={"appendonly": "yes"})
    define(source.client)
    wait_for_replicas(dest.client)
    move(source, dest, slot_of("b"))
    wait_for_agreement(nodes)
    assert indexed(source.client) == EXPECTED
    wait_for_replicas(dest.client)
    dest.server.kill()
    run(replica.client, "CLUSTER FAILOVER TAKEOVER")
    wait_until(lambda: replica.client.do("FT.SEARCH second * LIMIT 0 0") == [len(NEW)])
    replica.server.kill()
    replica.start()
    wait_until(lambda: replica.client.do("DEL {b}none") == 0)
    check_and_drop(replica.client)
