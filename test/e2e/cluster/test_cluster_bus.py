"""Cluster membership, failover and Pub/Sub over the bus. Behaviour and error texts are those of Redis 8.8; the tests that take
`program` also run against it. test/sim/cluster_sim.c covers partitions and the slower timers."""

import contextlib
import os
import signal
import socket
import struct
import subprocess
import threading
from pathlib import Path

import pytest

from support.cluster import Node, create_cluster, meet, replicate, wait_for_agreement
from support.resp import Error, info_dict
from support.server import NEWER_PEERS, REDIS, Server, ServerDied, free_port, is_redis
from support.wait import suspend, wait_until

PEERS = [REDIS, *NEWER_PEERS]
BASALT_AND_REDIS_8 = [None, *(path for path in NEWER_PEERS if Path(path).name == "redis-server")]
PING, PONG, VOTE, MANUAL_START = 0, 1, 6, 8  # packet types
PRIMARY_FLAG, REPLICA_FLAG = 1, 2
HAS_EXTENSIONS, ACCEPTOR_EXTENSION = 4, 0x4257
KEY = "bar"  # in slot 5061, which the first of up to three primaries owns


def set_everywhere(nodes, name, value):
    for node in nodes:
        assert node("CONFIG", "SET", name, value) == "OK"


def write_replicated(primary, value):
    wait_until(lambda: primary("SET", KEY, value) == "OK")
    assert primary("WAIT", 1, 0) >= 1


def test_redis_cli_creates_a_cluster_that_survives_a_restart(new_server):
    nodes = [Node(new_server, backend=backend) for backend in ("io_uring", "epoll", "io_uring")]
    done = subprocess.run(["redis-cli", "--cluster", "create", *(node.address for node in nodes), "--cluster-yes"],
                          capture_output=True, text=True, timeout=60, check=False)
    assert "All 16384 slots covered" in done.stdout, done.stdout + done.stderr
    before = {key: (n.epoch, n.slots) for key, n in nodes[0].nodes().items()}
    assert nodes[0].server.terminate() == 0
    nodes[0].bus_port = nodes[0].server.args["cluster-port"] = free_port()
    nodes[0].start()
    assert {key: (n.epoch, n.slots) for key, n in nodes[0].nodes().items()} == before
    wait_until(lambda: nodes[1].nodes()[nodes[0].id].address == f"{nodes[0].address}@{nodes[0].bus_port}")


@pytest.mark.parametrize("program", BASALT_AND_REDIS_8)
def test_no_heartbeat_is_read_inside_a_transaction_that_changes_slots(new_server, program):
    """`redis-cli --cluster fix` takes a slot like this. The first sleep lets all shards run their loops. The second only gives
    the owner's heartbeats a chance to intrude."""
    nodes = owner, taker = create_cluster(new_server, [None, program])
    for slot, client in ((7, taker.client), (9, taker.server.client())):  # on different shards
        results = client.pipeline("MULTI", f"CLUSTER DELSLOTS {slot}", "DEBUG SLEEP 0", "DEBUG SLEEP 0.4",
                                  f"CLUSTER ADDSLOTS {slot}", "CLUSTER BUMPEPOCH", "EXEC")[-1]
        assert results[:4] == ["OK"] * 4
        wait_for_agreement(nodes)
        assert str(slot) in owner.nodes()[taker.id].slots


@pytest.mark.parametrize("program", BASALT_AND_REDIS_8)
def test_replies_of_a_single_node(new_server, program):
    node = Node(new_server, program=program, args={"cluster-announce-ip": "10.1.2.3", "cluster-announce-port": 7, "cluster-announce-hostname": "h"})
    me = node.id.encode()
    for line, reply in [
        ("CLUSTER ADDSLOTS 1 1", "ERR Slot 1 specified multiple times"),
        ("CLUSTER ADDSLOTS 1 16384", "ERR Invalid or out of range slot"),
        ("CLUSTER ADDSLOTSRANGE 5 3", "ERR start slot number 5 is greater than end slot number 3"),
        ("CLUSTER ADDSLOTSRANGE 1 2 3", "ERR wrong number of arguments for 'cluster|addslotsrange' command"),
        ("CLUSTER ADDSLOTSRANGE 1 70 16383 16383", "OK"),
        ("CLUSTER ADDSLOTS 0 1", "ERR Slot 1 is already busy"),
        ("CLUSTER DELSLOTS 0", "ERR Slot 0 is already unassigned"),
        ("CLUSTER DELSLOTSRANGE 64 70", "OK"),
        ("CLUSTER SET-CONFIG-EPOCH -1", "ERR Invalid config epoch specified: -1"),
        ("CLUSTER BUMPEPOCH", "BUMPED 1"),
        ("CLUSTER BUMPEPOCH", "STILL 1"),
        ("CLUSTER SET-CONFIG-EPOCH 4", "ERR Node config epoch is already non-zero"),
        ("CLUSTER NODES", b"%s 10.1.2.3:7@%d,h myself,master - 0 0 1 connected 1-63 16383\n" % (me, node.bus_port)),
        ("CLUSTER SHARDS", [[b"slots", [1, 63, 16383, 16383], b"nodes", [[
            b"id", me, b"port", 7, b"ip", b"10.1.2.3", b"endpoint", b"10.1.2.3", b"hostname", b"h", b"role", b"master",
            b"replication-offset", 0, b"health", b"online"]]]]),
        ("CLUSTER DELSLOTS 16383", "OK"),
        ("CLUSTER SLOTS", [[1, 63, [b"10.1.2.3", 7, me, [b"hostname", b"h"]]]]),
        ("CONFIG SET cluster-preferred-endpoint-type hostname", "OK"),
        ("CLUSTER SLOTS", [[1, 63, [b"h", 7, me, [b"ip", b"10.1.2.3"]]]]),
        ("CONFIG SET cluster-preferred-endpoint-type unknown-endpoint", "OK"),
        ("CLUSTER SLOTS", [[1, 63, [None, 7, me, [b"ip", b"10.1.2.3", b"hostname", b"h"]]]]),
        ("CLUSTER SETSLOT 0 MIGRATING x", "ERR I'm not the owner of hash slot 0"),
        ("CLUSTER SETSLOT 1 IMPORTING x", "ERR I'm already the owner of hash slot 1"),
        ("CLUSTER SETSLOT 1 MIGRATING x", "ERR I don't know about node x"),
        ("CLUSTER SETSLOT 1 NODE x", "ERR Unknown node x"),
        ("CLUSTER SETSLOT 1 NODE", "ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP"),
        ("CLUSTER MEET a 1", "ERR Invalid node address specified: a:1"),
        ("CLUSTER MEET ::1 60000", "ERR Invalid node address specified: ::1:60000"),
        ("CLUSTER MEET ::1 1 x", "ERR Invalid bus port specified: x"),
        (f"CLUSTER FORGET {node.id}", "ERR I tried hard but I can't forget myself..."),
        (f"CLUSTER REPLICATE {node.id}", "ERR Can't replicate myself"),
        (f"CLUSTER REPLICAS {node.id}", []),
        (f"CLUSTER COUNT-FAILURE-REPORTS {node.id}", 0),
        ("CLUSTER SLAVES x", "ERR Unknown node x"),
        ("CLUSTER FAILOVER", "ERR You should send CLUSTER FAILOVER to a replica"),
        ("CLUSTER RESET x", "ERR syntax error"),
        ("CLUSTER LINKS", []),
        ("CLUSTER SAVECONFIG", "OK"),
        ("CLUSTER FLUSHSLOTS", "OK"),
        ("CLUSTER SLOTS", []),
        ("CLUSTER RESET", "OK"),
        ("CLUSTER MYID", me),
        ("CLUSTER RESET HARD", "OK"),
    ]:
        assert node.client.do(line) == reply, line
    assert node("CLUSTER", "MYID") != me and node.info("cluster_current_epoch") == "0"
    for name in "count-failure-reports info links myid myshardid nodes replicas shards slaves slots".split():
        assert node("COMMAND", "INFO", f"cluster|{name}")[0][2][-2:] == ["loading", "stale"]


def test_a_change_is_saved_and_in_effect_when_it_is_answered(new_server):
    node = Node(new_server)
    saved = node.server.data_dir / "nodes.conf"
    assert node.client.pipeline(("CLUSTER", "ADDSLOTSRANGE", 0, 16383), ("SET", KEY, 1)) == ["OK", "OK"]
    assert " 0-16383\n" in saved.read_text()
    assert node("CLUSTER", "RESET") == "ERR CLUSTER RESET can't be called with master nodes containing keys"
    *_, results, after = node.client.pipeline(("MULTI",), ("CLUSTER", "FLUSHSLOTS"), ("CLUSTER", "DELSLOTS", 0), ("EXEC",), ("GET", KEY))
    assert results == ["ERR DB must be empty to perform CLUSTER FLUSHSLOTS.", "OK"] and after.code == "CLUSTERDOWN"
    assert " 1-16383\n" in saved.read_text()
    assert node("CONFIG", "SET", "cluster-require-full-coverage", "no") == "OK"
    wait_until(lambda: node.info("cluster_state") == "ok")
    assert node("GET", KEY) == b"1"


def test_setslot_on_one_shard_gives_away_an_empty_slot_that_is_not_migrating(new_server):
    a, b = create_cluster(new_server, 2, shards=1)
    assert a("CLUSTER", "SETSLOT", 5062, "NODE", "x") == "ERR Unknown node x"
    assert a("CLUSTER", "SETSLOT", 5062, "NODE", b.id) == "OK"


def test_setslot_moves_a_slot_once_it_is_empty(new_server):
    a, b = nodes = create_cluster(new_server, 2)
    assert a("SET", KEY, 1) == a("CLUSTER", "SETSLOT", 5061, "MIGRATING", b.id) == b("CLUSTER", "SETSLOT", 5061, "IMPORTING", a.id) == "OK"
    assert f"[5061-<-{a.id}]" in (b.server.data_dir / "nodes.conf").read_text()
    assert "I still hold keys" in a("CLUSTER", "SETSLOT", 5061, "NODE", b.id)
    assert a("DEL", KEY) == 1
    assert b("CLUSTER", "SETSLOT", 5061, "NODE", b.id) == a("CLUSTER", "SETSLOT", 5061, "NODE", b.id) == "OK"
    wait_for_agreement(nodes)
    assert a.nodes()[a.id].slots == ["0-5060", "5062-8191"] and b.nodes()[b.id].slots == ["5061", "8192-16383"]


def test_forget_spreads_and_a_reset_replica_is_empty(new_server):
    a, b, replica = create_cluster(new_server, 2, 1)
    write_replicated(a, 1)
    wait_until(lambda: a("CLUSTER", "MYSHARDID") == replica("CLUSTER", "MYSHARDID") and len(b("CLUSTER", "SLOTS")[0]) == 4)
    assert sorted(len(shard[3]) for shard in b("CLUSTER", "SHARDS")) == [1, 2]
    assert a("CLUSTER", "FORGET", replica.id) == "OK"
    wait_until(lambda: replica.id not in b.nodes())
    assert b("CLUSTER", "FORGET", replica.id) == replica("CLUSTER", "RESET") == "OK"
    assert replica.is_primary() and list(replica.nodes()) == [replica.id]
    wait_until(lambda: replica("DBSIZE") == 0)


def test_announced_names_spread_and_are_resolved(new_server):
    a, b = create_cluster(new_server, 2)
    assert a("CONFIG", "SET", "cluster-announce-hostname", "a.example", "cluster-announce-ip", "localhost") == "OK"
    wait_until(lambda: b.nodes()[a.id].address == f"localhost:{a.port}@{a.bus_port},a.example")
    assert b("DEBUG", "CLUSTERLINK", "KILL", "ALL", "ALL") == "OK"
    wait_until(lambda: [link[1] for link in b("CLUSTER", "LINKS")] == [b"to", b"from"])


# ---- failover ----

def test_a_replica_replaces_a_dead_primary_which_then_follows_it(new_server):
    """The primary dies as soon as the replica has synchronized, usually within one tick of the bus."""
    a, b, c = create_cluster(new_server, 3)
    replica = Node(new_server, args={"cluster-replica-validity-factor": 1000})
    meet(nodes := [a, b, c, replica])
    wait_for_agreement(nodes)
    assert a("SET", KEY, 1) == "OK"
    replicate(replica, a)
    a.server.kill()
    set_everywhere([b, c, replica], "cluster-node-timeout", 500)
    wait_until(replica.is_primary)
    set_everywhere([b, c, replica], "cluster-node-timeout", 5000)
    assert f"lastVoteEpoch {replica.info('cluster_my_epoch')}\n" in (b.server.data_dir / "nodes.conf").read_text()
    a.start()
    wait_until(lambda: a.follows(replica))
    wait_for_agreement(nodes)
    assert replica("GET", KEY) == b"1" and a("GET", KEY) == f"MOVED 5061 {replica.address}"
    a.server.kill()
    a.start()
    assert not a.is_primary()


def fail_over_under_load(primary, replica):
    """CLUSTER FAILOVER redirects a writing client and loses none of its acknowledged writes."""
    client, keys, replies = primary.server.client(), [KEY, "b", "f", "j"], []
    before = sum(int(primary("GET", key) or 0) for key in keys)

    def write():
        while not (replies and isinstance(replies[-1], Error)):
            replies.extend(client.pipeline(*[("INCR", key) for key in keys * 5]))

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    wait_until(lambda: replies)
    assert replica("CLUSTER", "FAILOVER") == "OK"
    wait_until(lambda: primary.follows(replica) and not writer.is_alive())
    codes = {reply.code for reply in replies if isinstance(reply, Error)}
    assert codes == {"MOVED"} or (is_redis(primary.server.program) and codes <= {"MOVED", "CLUSTERDOWN"})  # seen of Redis 7.0 under load
    assert sum(int(replica("GET", key)) for key in keys) == before + sum(isinstance(reply, int) for reply in replies)


def test_manual_failover_in_all_three_modes(new_server):
    a, b, c, replica = nodes = create_cluster(new_server, 3, 1, shards=3)
    fail_over_under_load(a, replica)
    wait_for_agreement(nodes)
    assert replica("DEBUG", "DROP-CLUSTER-PACKET-FILTER", MANUAL_START) == a("CLUSTER", "FAILOVER", "FORCE") == "OK"
    wait_until(lambda: replica.follows(a))
    b.server.kill()
    c.server.kill()
    assert replica("CLUSTER", "FAILOVER", "TAKEOVER") == "OK" and replica.is_primary()
    wait_until(lambda: a.follows(replica))


@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
def test_shutdown_safe_and_failover(new_server, backend):
    """The node timeout is far longer than the test, so only the announcement can start the election."""
    a, b, c, replica = create_cluster(new_server, 3, 1, shards=1, backend=backend, args={"cluster-node-timeout": 600000})
    assert a("SHUTDOWN", "SAFE") == "ERR Errors trying to SHUTDOWN. Check logs."
    assert a("SET", "{b}", "kept") == "OK"
    assert a("WAIT", 1, 0) == 1
    a.client.send("SHUTDOWN", "FAILOVER", "NOW")  # without a handover
    assert a.server.wait_for_exit() == 0
    wait_until(lambda: replica("GET", "{b}") == b"kept")
    b.client.send("SHUTDOWN", "SAFE", "FORCE")
    assert b.server.wait_for_exit() == 0


def test_a_forgotten_node_returns_after_the_blacklist_ttl(new_server):
    a, b, c = create_cluster(new_server, 3, shards=1, args={"cluster-blacklist-ttl": 0})
    assert a("CLUSTER", "FORGET", b.id) == "OK"
    wait_until(lambda: b.id in a.nodes() and c.id in a.nodes())


def test_writes_resume_when_a_manual_failover_times_out(new_server, long):
    if long < 2:
        pytest.skip("the pause lasts over 2 s: runs in the long tier")
    primary, replica = create_cluster(new_server, 1, 1, args={"cluster-manual-failover-timeout": 2000})
    assert replica("DEBUG", "DROP-CLUSTER-PACKET-FILTER", VOTE) == replica("CLUSTER", "FAILOVER") == "OK"
    wait_until(lambda: "granted" in primary.server.log())
    assert primary("GET", KEY) is None
    write_replicated(primary, 1)
    assert "Manual failover timed out" in primary.server.log() and replica.follows(primary)


def test_a_node_answers_heartbeats_while_its_shard_is_busy(new_server):
    a, b = create_cluster(new_server, 2, shards=1)
    a.client.send("DEBUG", "SLEEP", 1000)
    before = int(b.info("cluster_stats_messages_pong_received"))
    wait_until(lambda: int(b.info("cluster_stats_messages_pong_received")) >= before + 4)
    assert a.client.is_silent(0.001)
    a.server.kill()


def test_a_node_stops_serving_while_it_cannot_save(new_server):
    (node,) = create_cluster(new_server, 1, args={"cluster-node-timeout": 100})
    temporary = node.server.data_dir / f"nodes.conf.{node.server.process.pid}.tmp"
    os.mkfifo(temporary)  # opening it blocks until there is a reader, and then the write fails
    node.server.client().send("CLUSTER", "SAVECONFIG")
    wait_until(lambda: node("SET", KEY, 1) == "CLUSTERDOWN The cluster is down")
    temporary.read_bytes()
    assert node.server.wait_for_exit() == 1 and "Cannot save" in node.server.log()


def test_writes_wait_while_a_demotion_is_being_saved(new_server):
    old, new = create_cluster(new_server, 1, 1, args={"cluster-node-timeout": 600_000})
    assert old("CLUSTER", "SAVECONFIG") == "OK"
    os.mkfifo(old.server.data_dir / f"nodes.conf.{old.server.process.pid}.tmp")
    assert new("CLUSTER", "FAILOVER", "TAKEOVER") == "OK"

    def is_write_waiting():
        old.client.send("SET", KEY, 1)
        if old.client.is_silent(0.3):
            return True
        assert old.client.read() == "OK"
        return False
    wait_until(is_write_waiting)
    old.server.kill()


# ---- Pub/Sub ----

def test_messages_reach_other_nodes_once_and_in_order(new_server):
    a, b, replica = nodes = create_cluster(new_server, 2, 1)
    subscribers = [node.server.client() for node in nodes for _ in range(2)]
    for client in subscribers:
        client("SUBSCRIBE", "c")
    subscribers[-1]("SSUBSCRIBE", KEY)
    a.client.pipeline(*[("PUBLISH", "c", i) for i in range(600)])
    a.client.pipeline(("MULTI",), ("PUBLISH", "c", 600), ("EXEC",))
    a("EVAL", "redis.call('PUBLISH', 'c', 601) return redis.call('DBSIZE')", 0)
    a("SPUBLISH", KEY, "x" * 5_000_000)
    for client in subscribers:
        assert [int(client.reply()[2]) for _ in range(602)] == list(range(602))
    assert subscribers[-1].reply() == [b"smessage", KEY.encode(), b"x" * 5_000_000]
    assert a.info("cluster_stats_messages_publishshard_sent") == "1"


def test_a_link_over_the_send_buffer_limit_is_closed(new_server):
    a, b = create_cluster(new_server, 2, args={"cluster-link-sendbuf-limit": "1mb"})
    suspend(b.server.process)
    wait_until(lambda: a("PUBLISH", "c", "x" * 1_000_000) == 0 and a.info("total_cluster_links_buffer_limit_exceeded") != "0")
    b.server.kill()


# ---- bad input ----

def packet(kind=0, count=0, sender=b"a" * 40):
    return struct.pack(">4sIHHHH24x40s", b"RCmb", 2256, 1, 7000, kind, count, sender).ljust(2256, b"\0")


def test_a_malformed_packet_closes_only_its_link(new_server):
    node = Node(new_server)
    with socket.create_connection(("127.0.0.1", node.bus_port), timeout=30) as good:
        for data, reason in [(b"*1\r\n$4\r\nPING\r\n", "wrong signature"), (packet(count=1), "truncated body"), (packet(sender=b"a"), "invalid node ID")]:
            with socket.create_connection(("127.0.0.1", node.bus_port), timeout=30) as bad:
                bad.sendall(data)
                assert bad.recv(1) == b""
            assert f"malformed packet: {reason}" in node.server.log()
        good.sendall(packet(kind=77) + packet())
        assert good.makefile("rb").read(2256)[40:80] == node.id.encode()
    assert list(node.nodes()) == [node.id]


def test_a_heartbeat_from_during_an_election_does_not_undo_it(new_server):
    """The late heartbeat has the winning epoch, an older claim and a replica's role. Redis 8.8 unassigns the slots."""
    old, new = create_cluster(new_server, 1, 1)
    old_epoch = old.nodes()[old.id].epoch
    assert new("CLUSTER", "FAILOVER") == "OK"
    wait_until(lambda: old.follows(new))
    late = struct.pack(">4sIHHHHQQ8x40s2048s40s80xHH4x", b"RCmb", 2256, 1, new.server.port, PING, 0, new.nodes()[new.id].epoch,
                       old_epoch, new.id.encode(), b"\xff" * 2048, b"a" * 40, new.bus_port, REPLICA_FLAG)
    suspend(new.server.process)  # its next heartbeat would repair the damage
    try:
        with socket.create_connection(("127.0.0.1", old.bus_port), timeout=30) as link:
            link.sendall(late)
            assert link.makefile("rb").read(2256)[40:80] == old.id.encode()
        assert old.nodes()[new.id].slots == ["0-16383"]
    finally:
        os.kill(new.server.process.pid, signal.SIGCONT)


def forge_heartbeat(receiver, sender, primary=None, epochs=(0, 0), acceptor=b""):
    """Claims all slots, and returns after the answer. `epochs` are the current and the config epoch."""
    extension = struct.pack(">IH2x120s", 128, ACCEPTOR_EXTENSION, acceptor)
    header = struct.pack(">4sIHHHHQQ8x40s2048s40s46xH32xHHxB2x", b"RCmb", 2256 + len(extension), 1, sender.port, PING, 0, *epochs,
                         sender.id.encode(), b"\xff" * 2048, primary.id.encode() if primary else b"", 1, sender.bus_port,
                         REPLICA_FLAG if primary else PRIMARY_FLAG, HAS_EXTENSIONS)
    with socket.create_connection(("127.0.0.1", receiver.bus_port), timeout=30) as link:
        link.sendall(header + extension)
        assert link.makefile("rb").read(2256)[40:80] == receiver.id.encode()


@pytest.mark.parametrize("config_epoch", [1, 2**64 - 1])
def test_one_packet_cannot_use_up_the_epochs(new_server, config_epoch):
    old, new = create_cluster(new_server, 1, 1)
    forge_heartbeat(new, old, epochs=(2**64 - 1, config_epoch))
    wait_until(lambda: int(old.info("cluster_current_epoch")) >= 2**63)
    assert int(old.info("cluster_current_epoch")) < 2**63 + 2**32
    assert new("CLUSTER", "FAILOVER", "TAKEOVER") == "OK"
    wait_until(lambda: old.follows(new))


def test_one_packet_cannot_use_up_the_terms(new_server):
    args = {"min-replicas-to-ack": 1, "cluster-manual-failover-timeout": 600000}
    old, new, sibling = nodes = create_cluster(new_server, 1, 2, args=args)
    wait_until(lambda: all(info_dict(node("INFO", "replication")).get("member_replicas") == "2" for node in nodes))
    forge_heartbeat(new, sibling, primary=old, acceptor=b"m2-%d-0-0-0-1-0,0" % (2**64 - 1))  # asks for a promise of the last term
    assert new("CLUSTER", "FAILOVER") == "OK"
    wait_until(lambda: old.follows(new))


def test_a_locked_or_damaged_file_stops_the_start(new_server):
    (node,) = create_cluster(new_server, 1)
    with pytest.raises(ServerDied, match="is used by another node"):
        Server(args=node.server.args, data_dir=node.server.data_dir).start()
    node.server.kill()
    path = node.server.data_dir / "nodes.conf"
    good = path.read_text()
    for text, reason in [(good[:good.index("\nvars") - 1], "the end is missing"), (good.replace("myself,", ""), "no node has the flag myself"),
                         (good.replace("0-16383", "0-9 9"), "line 1: invalid or repeated slots")]:
        path.write_text(text)
        with pytest.raises(ServerDied, match=f"is damaged .{reason}"):
            node.start()
        assert path.read_text() == text


def test_the_file_needs_no_final_newline(new_server):
    """A start script that rewrites the file with the shell's $(...) drops it. Redis 8.8.0 starts with the same node ID."""
    (node,) = create_cluster(new_server, 1)
    before = node("CLUSTER", "MYID")
    node.server.kill()
    path = node.server.data_dir / "nodes.conf"
    path.write_text(path.read_text().rstrip())
    node.start()
    assert node("CLUSTER", "MYID") == before and node.nodes()[node.id].slots == ["0-16383"]


@pytest.mark.axes("line_end")
@pytest.mark.parametrize("line_end", [b"\n", b"\r\n"])
def test_the_output_of_cluster_nodes_restores_the_file(new_server, line_end):
    """As in Redis 8.8, although it has no `vars` line."""
    node, other = create_cluster(new_server, 2)
    text, before = node("CLUSTER", "NODES"), {key: (n.epoch, n.slots) for key, n in node.nodes().items()}
    node.server.kill()
    (node.server.data_dir / "nodes.conf").write_bytes(bytes(text).replace(b"\n", line_end))
    node.start()
    assert {key: (n.epoch, n.slots) for key, n in node.nodes().items()} == before
    wait_for_agreement([node, other])


# ---- mixed clusters ----

@pytest.mark.parametrize("peer", PEERS)
def test_a_peer_and_basalt_read_each_others_file(new_server, peer):
    node, other = Node(new_server, program=peer), Node(new_server)
    meet([node, other])
    assert node("CLUSTER", "ADDSLOTS", 1, 2, 9) == node("CLUSTER", "SETSLOT", 9, "MIGRATING", other.id) == node("CLUSTER", "SAVECONFIG") == "OK"
    for program in (other.server.program, peer):
        node.server.kill()
        node.server.program = program
        node.start()
        assert node.nodes()[node.id].slots == ["1-2", "9", f"[9->-{other.id}]"]


@pytest.mark.parametrize("program", BASALT_AND_REDIS_8)
def test_the_greatest_config_epoch_that_can_be_set_is_adopted(new_server, program):
    ours, other = nodes = [Node(new_server), Node(new_server, program=program)]
    assert other("CLUSTER", "SET-CONFIG-EPOCH", 2**63 - 1) == "OK"
    meet(nodes)
    wait_until(lambda: ours.nodes()[other.id].epoch == 2**63 - 1)
    assert ours("CLUSTER", "BUMPEPOCH") == f"BUMPED {2**63}"
    wait_until(lambda: other.nodes()[ours.id].epoch == 2**63)


@pytest.mark.parametrize("program", BASALT_AND_REDIS_8)
def test_nodes_agree_on_the_internal_secret(new_server, program):
    a, b = nodes = [Node(new_server), Node(new_server, program=program)]
    meet(nodes)
    wait_until(lambda: int(a("DEBUG", "INTERNAL_SECRET")) == int(b("DEBUG", "INTERNAL_SECRET")))


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", PEERS)
def test_a_peer_and_basalt_elect_each_other(new_server, peer, long):
    """Without the first primary, a majority needs the votes of both kinds of node."""
    stock, voter, ours, basalt = nodes = create_cluster(new_server, [peer, peer, None], 1, args={"cluster-node-timeout": 5000})
    assert voter.nodes()[ours.id].address == f"{ours.address}@{ours.bus_port}"
    for sender, receiver in ((ours, voter), (voter, ours)):
        subscriber = receiver.server.client()
        subscriber("SUBSCRIBE", "c")
        sender("PUBLISH", "c", "hello")
        assert subscriber.reply() == [b"message", b"c", b"hello"]
    for primary, replica in ((stock, basalt), (basalt, stock)):
        write_replicated(primary, 0)
        fail_over_under_load(primary, replica)
        wait_for_agreement(nodes)
    for primary, replica in ((stock, basalt), (basalt, stock)) if long > 1 else ():
        write_replicated(primary, replica.id)
        primary.server.kill()
        wait_until(lambda: replica("GET", KEY) == replica.id.encode(), 60)
        primary.start()
        wait_until(lambda: primary.follows(replica))
        wait_for_agreement(nodes)


def test_info_counts_the_links(new_server):
    """Redis 8.8 reports two links per other node."""
    node, _ = create_cluster(new_server, 2)
    wait_until(lambda: b"cluster_connections:2\r" in node("INFO"))
    assert b"mem_cluster_links:0" not in node("INFO")


def test_links_of_unknown_peers_are_counted_and_limited(new_server):
    """Redis 8.8 counts them in used_memory too. Here they do not count toward maxmemory, so they cannot evict keys."""
    node = Node(new_server)
    unfinished = (packet()[:4] + struct.pack(">I", 4 << 20) + packet()[8:]).ljust(3 << 20, b"\0")

    def memory(field):
        return int(info_dict(node("INFO", "memory"))[field])

    with contextlib.ExitStack() as stack:
        modest, *greedy = [stack.enter_context(socket.create_connection(("127.0.0.1", node.bus_port), timeout=30)) for _ in range(31)]
        greedy[0].sendall(unfinished)
        wait_until(lambda: min(map(memory, ("mem_cluster_links", "used_memory", "mem_not_counted_for_evict"))) >= 3 << 20)
        for sock in greedy[1:]:
            with contextlib.suppress(ConnectionError):
                sock.sendall(unfinished)
        with contextlib.suppress(ConnectionError):
            assert greedy[0].recv(1) == b""
        wait_until(lambda: memory("mem_cluster_links") <= 64 << 20)
        modest.sendall(packet())
        assert modest.makefile("rb").read(2256)[40:80] == node.id.encode()


def test_a_link_keeps_its_creation_time(new_server):
    """Redis's own tests identify a link by it."""
    node, _ = create_cluster(new_server, 2)
    wait_until(lambda: len(node("CLUSTER", "LINKS")) == 2)
    assert len({tuple(link[5] for link in node("CLUSTER", "LINKS")) for _ in range(300)}) == 1


def test_info_counts_messages_that_wait_for_the_bus(new_server):
    (node,) = create_cluster(new_server, 1, args={"cluster-node-timeout": 100})
    os.mkfifo(node.server.data_dir / f"nodes.conf.{node.server.process.pid}.tmp")  # blocks the bus thread
    node.server.client().send("CLUSTER", "SAVECONFIG")
    wait_until(lambda: node("SET", KEY, 1) == "CLUSTERDOWN The cluster is down")
    node("PUBLISH", "c", "x" * 100_000)
    assert int(info_dict(node("INFO", "memory"))["mem_cluster_links"]) > 100_000
    node.server.kill()


def test_a_replica_that_has_never_synchronized_does_not_stand_under_if_empty(new_server):
    """Valkey 9.2, from its release notes. A wrong password keeps the replica from its first sync."""
    a, b, c = create_cluster(new_server, shards=1)
    replica = Node(new_server, shards=1, args={"cluster-replica-validity-factor": 0, "cluster-replica-no-failover": "if-empty",
                                               "masteruser": "nobody", "masterauth": "wrong"})
    meet(nodes := [a, b, c, replica])
    assert replica("CLUSTER", "REPLICATE", a.id) == "OK"
    wait_for_agreement(nodes)
    a.server.kill()
    set_everywhere([b, c, replica], "cluster-node-timeout", 500)
    wait_until(lambda: "cluster-replica-no-failover is if-empty" in replica.server.log_since_start())
    assert not replica.is_primary() and replica("CONFIG", "SET", "cluster-replica-no-failover", "no") == "OK"
    wait_until(replica.is_primary)


@pytest.mark.parametrize("program", [None, *PEERS])
@pytest.mark.parametrize("restarts", [False, True])
def test_a_handshake_that_has_timed_out_on_one_side_completes(new_server, program, restarts):
    """Valkey 9.1 repeats MEET too. Redis 8.8 needs a second CLUSTER MEET."""
    old = Node(new_server, program=program, args={"cluster-node-timeout": 1000})
    new = Node(new_server, args={"cluster-announce-bus-port": free_port()})
    assert new("CLUSTER", "MEET", "127.0.0.1", old.port, old.bus_port) == "OK"
    wait_until(lambda: old.id in new.nodes())
    first_attempt = set(old.nodes()) - {old.id}
    if restarts:
        new.server.kill()
    wait_until(lambda: not first_attempt & set(old.nodes()))
    if restarts:
        new.start()
    assert new("CONFIG", "SET", "cluster-announce-bus-port", 0) == "OK"
    wait_until(lambda: new.id in old.nodes())


@pytest.mark.parametrize("program", BASALT_AND_REDIS_8)
@pytest.mark.parametrize("command", ["FORGET", "RESET"])
def test_a_complete_meet_is_not_repeated(new_server, program, command):
    old, new = Node(new_server, program=program), Node(new_server)
    meet([old, new])
    wait_until(lambda: "meeting" not in (new.server.data_dir / "nodes.conf").read_text())
    assert old("CLUSTER", command, *[new.id] * (command == "FORGET")) == "OK"
    answers = int(new.info("cluster_stats_messages_pong_received"))
    wait_until(lambda: int(new.info("cluster_stats_messages_pong_received")) > answers + 3)
    assert set(old.nodes()) == {old.id}


def test_two_new_links_of_one_node_both_get_an_answer(new_server):
    """Valkey 9.1 opens both if it hears of a node during a handshake. Without the answer, it keeps the handshake for a tenth of the node timeout."""
    node, peer = Node(new_server), Node(new_server)
    meet([node, peer])
    suspend(peer.server.process)
    suspend(node.server.process)
    try:
        with contextlib.ExitStack() as stack:
            links = [stack.enter_context(socket.create_connection(("127.0.0.1", node.bus_port), timeout=30)) for _ in range(2)]
            for link in links:
                link.sendall(packet(sender=peer.id.encode()))
            os.kill(node.server.process.pid, signal.SIGCONT)
            assert [link.makefile("rb").read(2256)[40:80] for link in links] == [node.id.encode()] * 2
    finally:
        for each in node, peer:
            os.kill(each.server.process.pid, signal.SIGCONT)


def return_blank(node):
    node.server.kill()
    (node.server.data_dir / "nodes.conf").unlink()
    node.start()


@pytest.mark.axes("voter")
@pytest.mark.parametrize("voter", [None, *PEERS])
def test_a_primary_that_returns_with_a_new_id_is_replaced_at_once(new_server, voter):
    """As in Valkey 9.1. Redis 8.8 never replaces it."""
    a, b, _, replica = create_cluster(new_server, [None, voter, voter], 1, args={"cluster-node-timeout": 600000})
    write_replicated(a, 1)
    return_blank(a)
    wait_until(lambda: replica("GET", KEY) == b"1" and b("GET", KEY) == f"MOVED 5061 {replica.address}")
    assert list(a.nodes()) == [a.id]


def test_a_node_whose_address_is_taken_fails_after_the_node_timeout(new_server):
    a, b, c = create_cluster(new_server, 3)
    old_id = a.id
    return_blank(a)
    wait_until(lambda: all("noaddr" in node.nodes()[old_id].flags for node in (b, c)))
    set_everywhere([b, c], "cluster-node-timeout", 500)
    wait_until(lambda: "fail" in b.nodes()[old_id].flags)


def test_a_failed_primary_without_replicas_serves_as_soon_as_it_answers(new_server):
    """Redis 8.8 keeps the cluster down for two node timeouts, although no replica could be elected in that time."""
    a, b, c = create_cluster(new_server, 3, args={"cluster-node-timeout": 500})
    suspend(a.server.process)
    wait_until(lambda: all("fail" in node.nodes()[a.id].flags for node in (b, c)))
    set_everywhere([b, c], "cluster-node-timeout", 600000)
    a.server.process.send_signal(signal.SIGCONT)
    wait_until(lambda: all(node.info("cluster_state") == "ok" for node in (a, b, c)))
