"""Shard streams between Basalt servers. What survives a crash is what survives with Redis 8.8 on both sides."""

import contextlib
import itertools
import random
import re
import signal
import socket
import subprocess

import pytest

from support import cluster, tls
from support.placement import client_on, keys_of, shard_of
from support.replica import connect
from support.replication import NEWER_PEERS, WRITES, RawReplica, Workload, increment_until_held, info, wait_for_replicas
from support.resp import Error, encode
from support.sentinel import Deployment
from support.server import program_under_test
from support.shard_streams import (KEYS, assert_same, catch_up, counts_of, follow, node, promote, proxied, syncs,  # noqa: F401
                                   wait_for_streams, write)
from support.stream_proxy import LINK, StreamProxy, edit_descriptor
from support.wait import let_time_pass, suspend, wait_for_info, wait_until

LAYOUTS = [(1, 4), (4, 1), (16, 3)]  # shards of the primary and of the replica
LOOP = "redis.call('incr', KEYS[1]) while true do end"


# ---- acknowledged writes ----

def assert_none_lost(survivor, keys, counts):
    found = counts_of(survivor, keys)
    assert all(count <= value <= count + 1 for count, value in zip(counts, found)), (counts, found)


def stuck_shard(primary, where):
    link = int(re.search(rb"io-thread=(\d+)", primary("CLIENT", "LIST", "TYPE", "replica"))[1])
    return {"first": 0, "link": link, "other": max(1, (link + 1) % primary.server.shards)}[where]


@pytest.mark.axes("layout", "where")
@pytest.mark.parametrize("layout, where", [((1, 4), "first"), ((4, 4), "first"), ((4, 1), "link"), ((4, 3), "other"), ((16, 4), "link")])
def test_a_kill_during_a_script_loses_nothing(node, layout, where):
    primary = node(layout[0])
    replica, server = follow(node(layout[1]), primary), primary.server
    shard = stuck_shard(primary, where)
    stuck, writers = client_on(server, shard), [server.client() for _ in range(8)]
    keys = [keys_of(shard_of(writer), server.shards, 8)[i] for i, writer in enumerate(writers)]
    stuck.send("EVAL", LOOP, 1, written := keys_of(shard, server.shards, 9)[8])
    counts = increment_until_held(writers, keys)
    server.kill()
    promote(replica)
    assert_none_lost(replica, keys, counts)
    assert replica("GET", written) is None


def send_long_read(client, key):
    """Keeps the key's shard busy for seconds, because the long member is hashed for each source."""
    assert client("ZADD", key, 1, "a" * 4000000) == 1
    client.send("ZUNION", 20000, *[key] * 20000)


@pytest.mark.axes("layout", "where")
@pytest.mark.parametrize("layout, where", [((4, 4), "first"), ((4, 1), "link"), ((16, 3), "other")])
def test_other_shards_acknowledge_and_replicate_during_a_long_command(node, layout, where):
    primary = node(layout[0], visiting="no", move_clients="no")
    replica, server = follow(node(layout[1]), primary), primary.server
    shard = stuck_shard(primary, where)
    stuck, others = client_on(server, shard), [(shard + i) % server.shards for i in (1, 2)]
    writers, keys = [client_on(server, other) for other in others], [keys_of(other, server.shards)[0] for other in others]
    send_long_read(stuck, keys_of(shard, server.shards)[0])
    for count in range(1, 31):
        assert [writer("INCR", key) for writer, key in zip(writers, keys)] == [count] * 2
        let_time_pass(0.002, "the load is paced")
    assert stuck.is_silent(0.001)
    server.kill()
    promote(replica)
    assert counts_of(replica, keys) == [30, 30]


def test_a_write_that_travels_with_an_incomplete_cross_shard_write_is_not_acknowledged_and_lost(node):
    """A replica drops the whole multicast, also the commands before its first cross-shard write."""
    primary = node(visiting="no", move_clients="no")
    replica, server = follow(node(2), primary), primary.server
    stuck, writer = client_on(server, 3), client_on(server, 1)
    send_long_read(stuck, keys_of(3, 4, 2)[1])
    assert stuck.is_silent(0.05)
    writer.sock.sendall(encode("INCR", KEYS[2]) + encode("MSET", keys_of(2, 4, 2)[1], 1, KEYS[3], 1))
    count = 0 if writer.is_silent(0.3) else writer.reply()
    server.kill()
    promote(replica)
    assert_none_lost(replica, [KEYS[2]], [count])


@pytest.mark.axes("layout", "clients")
@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("clients", [1, 8])
def test_a_kill_right_after_a_reply_loses_nothing(node, layout, clients, long, seed):
    rng, keys = random.Random(seed), [f"key{i}" for i in range(clients)]
    for _ in range(int(long)):
        primary = node(layout[0])
        replica, writers = follow(node(layout[1]), primary), [primary.server.client() for _ in keys]
        for count in range(1, rng.randrange(100, 200)):
            for writer, key in zip(writers, keys):
                writer.send("INCR", key)
            assert [writer.reply() for writer in writers] == [count] * clients
        primary.server.kill()
        promote(replica)
        assert counts_of(replica, keys) == [count] * clients
        replica.server.kill()


def test_a_sentinel_failover_for_a_script_loses_nothing():
    with contextlib.ExitStack() as stack:
        stack.callback((site := Deployment()).stop)
        old, new = (site.add_data(f"shards {count}", "busy-reply-threshold 100", program=program_under_test()) for count in (4, 3))
        site.add_sentinel(quorum=1)
        site.wait_for_discovery()
        keys, writers = [f"key{i}" for i in range(8)], [old.client() for _ in range(8)]
        old.client().send("EVAL", LOOP, 1, "stuck")
        counts = increment_until_held(writers, keys)
        site.detect_quickly()
        site.wait_for_primary(new)
        assert_none_lost(new, keys, counts)
        old.kill()


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_a_cluster_failover_for_a_script_loses_nothing(new_server):
    primary, _, _, replica = cluster.create_cluster(new_server, 3, 1, shards=4, args={"busy-reply-threshold": 100})
    keys, writers = keys_of(0, 3, 8), [primary.server.client() for _ in range(8)]
    assert primary("SET", "b", 1) == "OK" and primary("WAIT", 1, 0) == 1 and info(replica, "master_streams") == "4"
    assert primary("CONFIG", "SET", "cluster-node-timeout", 1000) == "OK"
    primary.client.send("EVAL", LOOP, 1, "b")
    counts = increment_until_held(writers, keys)
    wait_until(replica.is_primary, seconds=90)
    assert_none_lost(replica, keys, counts)
    primary.server.kill()


@pytest.mark.axes("layout")
@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_healthy_replica_is_not_dropped_under_large_writes(node, layout, long):
    primary = node(layout[0], repl_backlog_size="1mb")
    replica = follow(node(layout[1]), primary)
    subprocess.run(["redis-benchmark", "-p", str(primary.server.port), "-q", "-t", "set", "-c", "32", "-P", "16", "-d", "65536",
                    "-r", "100", "-n", str(int(2048 * long))], check=True, capture_output=True, timeout=600)
    assert_same(primary, replica)
    assert syncs(primary) == (1, 0)


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_a_stopped_replica_stalls_nothing_and_is_dropped_at_its_limit(node):
    """What waits for it is shown as its output, and evicts no keys."""
    primary = node(client_output_buffer_limit="replica 64mb 0 0", repl_backlog_size="1mb", maxmemory="30mb", maxmemory_policy="allkeys-lru")
    replica = follow(node(2), primary)
    suspend(replica.server.process)
    for _ in range(40):
        assert primary("SET", KEYS[0], b"x" * (1 << 20)) == "OK"
    link = dict(field.split("=") for field in info(primary, "repl_link0").split(","))
    assert link["streams"] == "4" and int(link["lag_bytes"]) > 40 << 20 and int(link["unsent_bytes"]) > 10 << 20
    assert int(info(primary, "mem_not_counted_for_evict")) >= int(info(primary, "mem_clients_slaves")) > 10 << 20
    for _ in range(50):
        assert primary("SET", KEYS[0], b"y" * (1 << 20)) == "OK"
    wait_for_info(primary, "replication", "connected_slaves", 0)
    wait_until(lambda: "exceeds client-output-buffer-limit" in primary.server.log() and info(primary, "evicted_keys") == "0")
    replica.server.process.send_signal(signal.SIGCONT)
    assert_same(primary, replica)
    wait_for_info(primary, "replication", "repl_link0", f"ip=127.0.0.1,port={replica.server.port},streams=4,lag_bytes=0,unsent_bytes=0")


def test_a_giant_value(node, long):
    """In a long run it exceeds what a replica reads ahead."""
    primary, size = node(), (140 if long > 1 else 10) << 20
    replica = follow(node(2), primary)
    assert primary("SET", "giant", b"v" * size) == "OK" and primary("APPEND", "giant", "!") == size + 1
    wait_for_replicas(primary)
    assert replica("GETRANGE", "giant", -2, -1) == b"v!" and syncs(primary) == (1, 0)


# ---- unapplied writes ----

def leave_unapplied(primary, proxy, replica):
    """Each key of KEYS is 1 on the replica, and 2 in its unapplied writes."""
    assert [primary("INCR", key) for key in KEYS] == [1] * 4
    wait_for_replicas(primary)
    proxy.edits[LINK] = lambda data: b""
    assert [primary("INCR", key) for key in KEYS] == [2] * 4
    primary.server.kill()
    wait_until(lambda: int(info(replica, "repl_unapplied_bytes")) > 0)
    proxy.edits.clear()


@pytest.mark.parametrize("commands, count", [([], 2), (["DEBUG RELOAD"], 2), (["REPLICAOF 127.0.0.1 1"], 2), (["FLUSHALL"], 0),
                                             (["FLUSHDB ASYNC"], 0), (["SELECT 1", "FLUSHDB", "SELECT 0"], 2),
                                             (["MULTI", "FLUSHALL", "EXEC"], 0), (["SWAPDB 0 1", "SWAPDB 0 1"], 2)])
def test_a_promotion_applies_the_unapplied_writes_unless_they_were_flushed(proxied, commands, count):
    primary, proxy, replica = proxied
    leave_unapplied(primary, proxy, follow(replica, primary, proxy.port))
    assert counts_of(replica, KEYS) == [1] * 4 and replica("CONFIG", "SET", "replica-read-only", "no") == "OK"
    assert not any(isinstance(reply, Error) for reply in replica.pipeline(*commands))
    promote(replica)
    assert counts_of(replica, KEYS) == [count] * 4 and info(replica, "role") == "master"


@pytest.mark.parametrize("read", [[("MGET", *KEYS)], ["MULTI", ("MGET", *KEYS), "EXEC"]], ids=["plain", "transaction"])
def test_a_server_that_reports_its_promotion_shows_the_unapplied_writes(proxied, read):
    """Sentinels send REPLICAOF in a transaction, which replies at once. The silent streams delay the promotion."""
    primary, proxy, replica = proxied
    follow(replica, primary, proxy.port)
    proxy.edits[LINK] = lambda data: b""
    assert [primary("INCR", key) for key in KEYS] == [1] * 4
    wait_until(lambda: int(info(replica, "master_streams_buffered_bytes")) >= 4 * 70)
    replies = replica.pipeline("MULTI", "REPLICAOF NO ONE", "EXEC", "ROLE", *read)
    assert replies[3][0] == b"master" and replies[-1] in ([b"1"] * 4, [[b"1"] * 4])


@pytest.mark.axes("is_complete")
@pytest.mark.parametrize("is_complete", [False, True])
def test_the_unapplied_writes_last_as_long_as_the_old_data(proxied, node, is_complete):
    primary, proxy, replica = proxied
    leave_unapplied(primary, proxy, follow(replica, primary, proxy.port))
    other = node(rdb_key_save_delay=0 if is_complete else 100000000)
    other("SET", "other", 1)
    assert replica("REPLICAOF", "127.0.0.1", other.server.port) == "OK"
    wait_for_info(replica, "replication", *(("master_link_status", "up") if is_complete else ("master_sync_in_progress", 1)))
    other.server.kill()
    promote(replica)
    assert counts_of(replica, [*KEYS, "other"]) == ([0, 0, 0, 0, 1] if is_complete else [2, 2, 2, 2, 0])


@pytest.mark.parametrize("gap, counts", [
    (["ping", "SELECT 0", "MULTI", f"INCR {KEYS[0]}"], [2, 2, 2, 2]), ([f"INCR {key}" for key in KEYS], [2, 2, 2, 2]),
    ([f"INCR {KEYS[0]}", f"INCR {KEYS[0]}", "SET other 1", f"INCR {KEYS[1]}"], [3, 2, 2, 2])], ids=["no write", "all writes", "some writes"])
def test_a_partial_resync_takes_from_the_unapplied_writes_only_what_it_brings(proxied, gap, counts):
    """The primary dies after +CONTINUE and `gap`. Redis 8.8 would have applied the writes before the first link ended."""
    primary, proxy, replica = proxied
    leave_unapplied(primary, proxy, follow(replica, primary, proxy.port))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert replica("REPLICAOF", *listener.getsockname()) == "OK"
        listener.settimeout(60)
        with listener.accept()[0] as link, link.makefile("rb") as requests:
            while (name := [requests.readline() for _ in range(2 * int(requests.readline()[1:]))][1].strip().upper()) != b"PSYNC":
                link.sendall(b"+PONG\r\n" if name == b"PING" else b"+OK\r\n")
            link.sendall(b"+CONTINUE %s\r\n" % info(replica, "master_replid").encode() + b"".join(encode(*line.split()) for line in gap))
            wait_for_info(replica, "replication", "master_link_status", "up")
    promote(replica)
    assert counts_of(replica, KEYS) == counts


@pytest.mark.axes("persistence", "role", "is_link_up")
@pytest.mark.parametrize("persistence", [{"appendonly": "yes"}, {"save": "900 1"}], ids=["aof", "rdb"])
@pytest.mark.parametrize("role", ["primary", "replica"])
@pytest.mark.parametrize("is_link_up", [False, True])
def test_the_unapplied_writes_survive_a_clean_restart(proxied, node, persistence, role, is_link_up):
    """As the last writes do on a Redis 8.8 replica. A key in them that has expired meanwhile stays expired."""
    primary, proxy, _ = proxied
    replica = follow(node(3, **persistence), primary, proxy.port)
    wait_for_info(replica, "persistence", "aof_rewrite_in_progress", 0)
    assert primary("DEBUG", "SET-ACTIVE-EXPIRE", 0) == "OK"
    assert primary.pipeline("SET brief 1 PX 300", "WAIT 1 0") == ["OK", 1]
    proxy.edits[LINK] = lambda data: b""
    is_alive = primary.pipeline("INCR brief", *(("INCR", key) for key in KEYS))[0] == 2
    wait_until(lambda: int(info(replica, "master_streams_buffered_bytes")) >= 4 * 70 and primary("PTTL", "brief") < 0)
    if not is_link_up:
        primary.server.kill()
        wait_until(lambda: int(info(replica, "repl_unapplied_bytes")) > 0)
    assert replica.server.terminate() == 0
    if role == "replica":
        replica = connect(replica.server.start(shards=2, args={"replicaof": ["127.0.0.1", 1]}))
        assert counts_of(replica, KEYS) == [0] * 4
        promote(replica)
    else:
        replica = connect(replica.server.start(shards=2))
    assert counts_of(replica, [*KEYS, "brief"]) == [1, 1, 1, 1, 0 if is_alive else 1]
    assert replica.server.terminate() == 0
    assert counts_of(connect(replica.server.start(args={"replicaof": ["no", "one"]})), KEYS) == [1] * 4


@pytest.mark.axes("options", "timeout")
@pytest.mark.parametrize("options, timeout", [(["NOW"], 10), ([], 0)], ids=["now", "no timeout"])
def test_a_shutdown_that_waits_for_no_replica_saves_the_unapplied_writes(proxied, node, options, timeout):
    """A Redis 8.8 replica would have applied these writes when they arrived."""
    primary, proxy, _ = proxied
    replica = follow(node(3, save="900 1", shutdown_timeout=timeout), primary, proxy.port)
    proxy.edits[LINK] = lambda data: b""
    assert [primary("INCR", key) for key in KEYS] == [1] * 4
    wait_until(lambda: int(info(replica, "master_streams_buffered_bytes")) >= 4 * 70)
    replica.send("SHUTDOWN", *options)
    assert replica.server.wait_for_exit() == 0
    assert counts_of(connect(replica.server.start()), KEYS) == [1] * 4


def test_a_replica_whose_shutdown_fails_follows_its_primary_again(node):
    primary = node()
    replica = follow(node(3, save="900 1"), primary)
    wait_until((path := replica.server.data_dir / "dump.rdb").exists)
    path.unlink()
    path.mkdir()
    assert replica("SHUTDOWN") == Error("ERR Errors trying to SHUTDOWN. Check logs.")
    path.rmdir()
    assert primary("INCR", KEYS[0]) == 1
    assert_same(primary, replica)
    assert syncs(primary) == (1, 1)


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_a_promoted_replica_holds_no_torn_transaction(proxied):
    primary, proxy, replica = proxied
    follow(replica, primary, proxy.port)
    proxy.edits[LINK] = lambda data: b""
    transaction = ["MULTI", *(("INCR", key) for key in KEYS), "EXEC"]
    assert primary.pipeline(*transaction)[-1] == [1] * 4
    wait_until(lambda: int(info(replica, "master_streams_buffered_bytes")) >= 4 * 70)
    proxy.edits[2] = lambda frame: frame[:-1]
    assert primary.pipeline(*transaction)[-1] == [2] * 4 and primary("INCR", KEYS[0]) == 3
    primary.server.kill()
    wait_until(lambda: int(info(replica, "repl_unapplied_bytes")) > 0)
    promote(replica)
    assert counts_of(replica, KEYS) == [1] * 4


def test_siblings_get_the_unapplied_writes_once(proxied, node):
    """One sibling has the same unapplied writes, and the chained replica has none."""
    primary, proxy, replica = proxied
    sibling = follow(node(2), primary, proxy.port)
    chained = follow(node(1), follow(replica, primary, proxy.port))
    assert [primary("INCR", "count"), primary("WAIT", 2, 0)] == [1, 2]
    proxy.edits[LINK] = lambda data: b""
    assert [primary("INCR", key) for key in KEYS] == [1] * 4
    primary.server.kill()
    wait_until(lambda: all(int(info(side, "repl_unapplied_bytes")) > 0 for side in (replica, sibling)))
    promote(replica)
    follow(sibling, replica)
    assert_same(replica, sibling, chained)
    assert counts_of(sibling, KEYS) == [1] * 4 and syncs(replica) == (1, 2)
    assert sibling("REPLICAOF", "NO", "ONE") == "OK" and counts_of(sibling, KEYS) == [1] * 4


@pytest.mark.parametrize("command, count", [("CLUSTER RESET", 0), ("CLUSTER FAILOVER TAKEOVER", 3)])
def test_a_cluster_replica_with_unapplied_writes(new_server, command, count):
    primary, replica = cluster.create_cluster(new_server, 1, 1, shards=4)
    assert primary("SET", KEYS[0], 1) == "OK" and primary("WAIT", 1, 0) == 1
    assert replica("CLIENT", "PAUSE", 600000, "WRITE") == "OK"
    assert [primary("INCR", key) for key in KEYS[1:3]] == [1, 1]
    primary.server.kill()
    assert replica.client.do(command) == "OK" and replica("CLIENT", "UNPAUSE") == "OK"
    wait_until(lambda: replica.is_primary() and replica("DBSIZE") == count)
    assert "bytes of writes that the last primary had sent" in replica.server.log()


def test_an_elected_replica_applies_its_unapplied_writes(node):
    """It has received more than it has acknowledged when the fence ends its link."""
    primary = node(min_replicas_to_ack=1, min_replicas_ack_timeout=100)
    replica = node(2, min_replicas_to_ack=1)
    with contextlib.closing(StreamProxy(primary.server.port)) as proxy:
        follow(replica, primary, proxy.port)
        assert primary("REPLCONF", "supervise", "yes") == "OK"
        wait_until(lambda: primary("SET", KEYS[0], 1) == "OK" and info(primary, "member_replicas") == "1")
        wait_until(lambda: info(replica, "acceptor").split("-")[2] == info(primary, "acceptor").split("-")[2] != "0")
        wait_until(lambda: primary("SET", KEYS[0], 1) == "OK")
        proxy.edits[LINK] = lambda data: b""
        assert primary("INCR", KEYS[1]).code == "UNCONFIRMED"
        wait_until(lambda: info(replica, "master_streams_buffered_bytes") != "0")
        assert replica("REPLCONF", "fence", 7 << 32) == "OK"
        wait_until(lambda: int(info(replica, "repl_unapplied_bytes")) > 0)
        primary.server.kill()
        wait_until(lambda: replica("REPLCONF", "lead", 7 << 32) == "OK")
    wait_for_info(replica, "replication", "role", "master")
    assert replica("CONFIG", "SET", "min-replicas-to-ack", 0) == "OK"
    assert counts_of(replica, KEYS[:2]) == [1, 1]


# ---- setting up ----

def test_tls_with_a_client_certificate(node, seed):
    primary = node(tls=True, tls_auth_clients_user="CN")
    assert primary.do("ACL SETUSER alice on +psync +replconf +ping") == primary.do("ACL SETUSER default -psync -replconf") == "OK"
    alice = tls.identity("alice")
    replica = follow(node(2, tls=True, tls_replication="yes", tls_client_cert_file=alice.cert, tls_client_key_file=alice.key), primary)
    suspend(replica.server.process)
    assert primary("SET", "large", "v" * (20 << 20)) == "OK"
    write(primary, seed)
    replica.server.process.send_signal(signal.SIGCONT)
    assert_same(primary, replica)
    assert syncs(primary) == (1, 0) and primary("INCR", "last") == 1
    primary.server.kill()
    promote(replica)
    assert replica("GET", "last") == b"1"


def test_a_replication_user_and_announce_settings(node):
    primary = node()
    assert primary.do("ACL SETUSER copy on >secret +psync +replconf +ping") == primary.do("CONFIG SET requirepass other") == "OK"
    replica = follow(node(2, masteruser="copy", masterauth="secret", replica_announce_ip="replica.example", replica_announce_port=7), primary)
    assert info(primary, "slave0").startswith("ip=replica.example,port=7,state=online,")
    assert (info(primary, "connected_slaves"), info(primary, "connected_clients")) == ("1", "1")
    assert primary("ACL", "DELUSER", "copy") == 1
    wait_for_info(primary, "replication", "connected_slaves", 0)
    assert primary("SET", "secret", 1) == "OK"
    promote(replica)
    assert replica("GET", "secret") is None


def offer(client):
    return client("REPLCONF", "capa", "shard-streams-4").split()[3]


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_a_stream_needs_the_token_and_the_user_of_its_link(node):
    """The token can appear in the slow log."""
    link = node(2)
    assert link.do("ACL SETUSER other on nopass +replconf") == "OK"
    stale, token = offer(link), offer(link)

    def join(token, index, *login):
        client = link.server.client()
        assert not login or client("AUTH", *login) == "OK"
        return client("REPLCONF", "stream", token, "index", index)

    refused = [(stale, 0), (token[:-1], 0), (token + "0", 0), ("", 0), ("f" * 60, 0), ("x" * 5000, 0), (token, -1), (token, 2), (token, "x"),
               (token, 0, "other", "any")]
    assert [join(*arguments) for arguments in refused] == ["ERR no link waits for this stream"] * len(refused)
    assert [join(token, 0), join(token, 0)] == ["OK", "ERR no link waits for this stream"]
    assert link("REPLCONF", "shard-streams", 2) == "ERR not all shard streams are connected"
    assert join(token, 1) == link("REPLCONF", "shard-streams", 2) == "OK"
    link.close()
    assert link.server.clients[-1].is_closed()


def test_streams_count_towards_maxclients(node):
    """Otherwise a user with +replconf could hold a descriptor per shard for each of its connections."""
    link = node(4)

    def join(token, index):
        with contextlib.suppress(OSError, EOFError), contextlib.closing(link.server.client()) as client:
            return client("REPLCONF", "stream", token, "index", index) == "OK"

    assert link("CONFIG", "SET", "maxclients", 3) == "OK"
    for _ in range(2):  # a new offer closes the streams of the last
        token = offer(link)
        wait_until(lambda: join(token, 0))
        wait_until(lambda: join(token, 1))
        assert not join(token, 2)


def test_ordinary_clients_cannot_misuse_the_options(node):
    client = node(2)
    token = offer(link := client.server.client())
    join = ("REPLCONF", "stream", token, "index", 0)
    assert isinstance(client.pipeline("MULTI", join, "EXEC")[-1][0], Error)
    assert isinstance(client("EVAL", "return redis.call(unpack(ARGV))", 0, *join), Error)
    assert isinstance(client.do("REPLCONF ROUND 10 0 0 0 10"), Error) and isinstance(client.do("REPLCONF shard-streams 2"), Error)
    for before in (["SUBSCRIBE a"], ["MONITOR"], ["CLIENT TRACKING on BCAST"], ["CLIENT REPLY OFF"], ["WATCH a", "MSET a 1 b 2", "KEYS *"],
                   ["BLPOP list 0.01"]):
        other = client.server.client(resp=3)
        other.send_raw(b"".join(encode(*line.split()) for line in before) + encode("REPLCONF", "stream", offer(link), "index", 0)
                       + encode("SET", "after", 1))
        other.is_silent(0.02)
        client.pipeline("PUBLISH a 1", "MSET a 2 b 3")
        other.close()
    link.send("REPLCONF", "stream", offer(link), "index", 0)  # its own stream
    assert link.is_closed()
    wait_for_info(client, "clients", "connected_clients", 1)


@pytest.mark.parametrize("cause", ["primary", "replica", "maxclients", "refused", "misrouted", "silent"])
def test_without_streams_the_link_carries_the_writes(proxied, node, cause, seed):
    primary, proxy, replica = proxied
    if cause in ("primary", "replica"):
        assert (primary if cause == "primary" else replica)("CONFIG", "SET", "repl-shard-streams", "no") == "OK"
    elif cause == "maxclients":
        assert primary("CONFIG", "SET", "maxclients", 2) == "OK"
    elif cause == "silent":
        proxy.edits[1] = lambda data: b""
    else:
        proxy.stream_port = node().server.port if cause == "misrouted" else None
    follow(replica, primary, proxy.port, streams=0)
    write(primary, seed)
    assert_same(primary, replica)
    assert ("the shard streams have failed" in replica.server.log()) == (cause not in ("primary", "replica"))
    assert ",streams=0," in info(primary, "repl_link0")


# ---- resuming ----

@pytest.mark.axes("name")
@pytest.mark.parametrize("name", [LINK, 0, 3])
def test_a_broken_connection_leads_to_a_partial_resync(proxied, name, seed):
    primary, proxy, replica = proxied
    follow(replica, primary, proxy.port)
    for turn in range(1, 3):
        write(primary, seed + turn, 3)
        proxy.cut(name)
        write(primary, seed - turn, 3)
        wait_until(lambda: syncs(primary) == (1, turn))
        wait_for_streams(replica, primary)
    assert_same(primary, replica)


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_a_broken_stream_ends_the_link_while_a_round_waits_for_another(proxied):
    primary, proxy, replica = proxied
    assert replica("CONFIG", "SET", "repl-timeout", 3600) == "OK"
    follow(replica, primary, proxy.port)
    proxy.edit_once(1, lambda frame: b"")
    assert primary("INCR", KEYS[1]) == 1
    wait_for_info(replica, "replication", "slave_read_repl_offset", info(primary, "master_repl_offset"))
    proxy.cut(2)
    assert_same(primary, replica)
    assert syncs(primary) == (1, 1)


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.parametrize("name, edit, reason", [
    (1, lambda frame: b"garbage\r\n" + frame, "a frame is malformed"),
    (1, lambda frame: frame[:-3] + b"?\r\n", "a frame is damaged"),
    (1, lambda frame: frame * 2, "a frame is repeated"),
    (1, lambda frame: b"", "a frame is missing"),
    (LINK, edit_descriptor(2, b"9999"), "a round does not match"),
    (LINK, edit_descriptor(2, b"-1"), "protocol error"),
    (LINK, edit_descriptor(4, b"16"), "a round does not match"),
    (LINK, edit_descriptor(5, b"4"), "protocol error"),
    (LINK, edit_descriptor(6, b"20"), "a record is malformed"),
], ids="garbage damaged repeated missing size negative database stream length".split())
def test_bad_input_closes_the_link_and_is_repaired(proxied, name, edit, reason):
    primary, proxy, replica = proxied
    follow(replica, primary, proxy.port)
    proxy.edit_once(name, edit)
    assert [primary("INCR", KEYS[1]) for _ in range(3)] == [1, 2, 3]
    wait_until(lambda: reason in replica.server.log())
    assert_same(primary, replica)


def test_a_round_that_claims_to_begin_in_a_missing_database_is_refused(proxied, node):
    """Its write has no SELECT, and would change the database that was selected last."""
    primary, proxy, _ = proxied
    replica = follow(node(databases=2, propagation_error_behavior="stop"), primary, proxy.port)
    size = b"%d" % len(encode("INCR", KEYS[1]))
    proxy.edit_once(LINK, lambda data: edit_descriptor(2, size)(edit_descriptor(3, b"2")(data)))
    assert primary.pipeline("SELECT 2", ("INCR", KEYS[1])) == ["OK", 1]
    wait_until(lambda: "a round does not match" in replica.server.log() or replica("DBSIZE") != 0)
    assert replica("DBSIZE") == 0


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_streams_that_are_exchanged_are_refused(proxied):
    primary, proxy, replica = proxied
    proxy.renamed = {b"1": b"2", b"2": b"1"}
    assert replica("REPLICAOF", "127.0.0.1", proxy.port) == "OK"
    wait_for_info(replica, "replication", "master_streams", 4)
    proxy.renamed = {}
    wait_until(lambda: primary("INCR", KEYS[1]) and "belongs to another stream" in replica.server.log())
    assert_same(primary, replica)


@pytest.mark.parametrize("program", [None, *NEWER_PEERS], ids=lambda program: program and program.rpartition("/")[2])
def test_a_sibling_resumes_from_rounds_that_nobody_has_merged(node, program, seed):
    """The sibling is away while they are written, first on the old primary and then on the new one."""
    versions = {"repl_redis8_version": "8.8"}
    primary = node(**versions)
    replica, sibling = follow(node(3, **versions), primary), follow(node(2, program=program), primary)
    assert sibling("REPLICAOF", "127.0.0.1", 1) == "OK"
    wait_for_info(primary, "replication", "connected_slaves", 1)
    plain = Workload(random.Random(seed), [line for line in WRITES if line.split()[0] in "MSET INCR SELECT RENAME LMOVE RPUSH DEL MOVE SADD".split()])
    for _ in range(10):
        plain.run_pipeline(primary)
    wait_for_replicas(primary)
    primary.server.kill()
    promote(replica)
    plain.run_pipeline(replica)
    follow(sibling, replica)
    plain.run_pipeline(replica)
    assert_same(replica, sibling)
    assert syncs(replica) == (0, 1)


def test_a_tool_gets_the_standard_stream_beside_a_replica_with_streams(node):
    primary = node()
    replica = follow(node(2), primary)
    for server in (primary.server, replica.server):
        catch_up(replica, primary)
        with contextlib.closing(RawReplica(server, announces=("capa", "eof"))) as tool:
            tool.ack()
            primary.pipeline(*(("SET", key, 1) for key in KEYS))
            assert [line for line in tool.writes(primary) if line != "SELECT 0"] == [f"SET {key} 1" for key in KEYS]


@pytest.mark.axes("persistence", "side")
@pytest.mark.parametrize("side", [0, 1])
@pytest.mark.parametrize("persistence", [{"appendonly": "yes"}, {"save": "3600 1"}], ids=["aof", "rdb"])
def test_a_clean_restart_with_another_shard_count_resumes(node, side, persistence, seed):
    pair = [node(4, **persistence), node(2, **persistence)]
    follow(pair[1], pair[0])
    wait_until(lambda: info(pair[1], "aof_rewrite_in_progress") == info(pair[1], "aof_rewrite_scheduled") == "0")
    write(pair[0], seed, 5)
    server = pair[side].server
    assert server.terminate() == 0
    pair[side] = connect(server.start(shards=3, args={"replicaof": ["127.0.0.1", 1]} if side else {}))
    write(pair[0], seed + 1, 5)
    follow(pair[1], pair[0])
    write(pair[0], seed + 2, 5)
    assert_same(*pair)
    assert syncs(pair[0]) == (side, 1)


def test_a_replica_that_is_stopped_under_load_saves_its_offset(node, long):
    primary, replica = node(repl_backlog_size="256mb"), node(4, save="3600 1")
    argv = ["redis-benchmark", "-p", str(primary.server.port), "-q", "-c", "2", "-P", "64", "-r", "1000", "-l", "INCR", "key__rand_int__"]
    follow(replica, primary)
    for turn in range(1, 1 + int(2 * long)):
        with subprocess.Popen(argv, stdout=subprocess.DEVNULL) as load:
            try:
                start = int(info(replica, "master_repl_offset"))
                wait_until(lambda: int(info(replica, "master_repl_offset")) > start + 20000)
                assert replica.server.terminate() == 0
            finally:
                load.kill()
        replica = follow(connect(replica.server.start(args={"replicaof": ["127.0.0.1", 1]})), primary)
        assert_same(primary, replica)
        assert syncs(primary) == (1, turn)


def test_chains_failover_and_demotion(node, seed):
    first = node(4, repl_redis8_version="8.8")
    second = follow(node(3, repl_redis8_version="8.8"), first)
    third = follow(node(2), second)
    others = [third, follow(node(1), third), *(follow(node(program=program), second) for program in NEWER_PEERS[:1])]
    wait_until(lambda: first("INCR", "a") and first("WAIT", 1, 0))
    write(first, seed)
    assert_same(first, second, *others)
    for turn, (old, new) in enumerate([(first, second), (second, first)]):
        assert old("FAILOVER", "TO", "127.0.0.1", new.server.port) == "OK"
        wait_for_info(old, "replication", "master_failover_state", "no-failover")
        wait_for_streams(old, new)
        write(new, seed + turn + 1)
        assert_same(new, old, *others)
    assert syncs(first)[0] == syncs(third)[0] == 1


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_a_manual_cluster_failover_loses_nothing(new_server):
    old, new = cluster.create_cluster(new_server, 1, 1, shards=4)
    for turn in range(2):
        assert new("CLUSTER", "FAILOVER") == "OK"
        counts = dict.fromkeys(KEYS, 0)
        for key in itertools.cycle(KEYS):
            if isinstance(reply := old("INCR", key), Error):
                break
            counts[key] = reply
        wait_until(lambda: old.follows(new) and new.info("cluster_state") == "ok")
        assert all(found == count or count == 0 for found, count in zip(counts_of(new, KEYS), counts.values()))
        assert info(old, "master_streams") == "4" and syncs(new) == (turn, 1)
        wait_until(lambda: old.nodes()[new.id].slots)
        old, new = new, old


# ---- readers of a replica ----

@pytest.mark.axes("layout")
@pytest.mark.parametrize("layout", LAYOUTS)
def test_messages_and_monitor_keep_their_order(node, layout):
    primary = node(layout[0])
    replica = follow(node(layout[1]), primary)
    subscriber, monitor = replica.server.client(), replica.server.client()
    assert subscriber("PSUBSCRIBE", "c*")[2] == 1 and monitor("MONITOR") == "OK"
    primary.pipeline(*[command for i in range(200) for command in (("SET", f"key{i % 7}", i), ("PUBLISH", f"c{i % 5}", i))])
    assert [int(subscriber.reply()[3]) for _ in range(200)] == list(range(200))
    sets = [line for _ in range(400) if (line := monitor.reply()) and '"SET"' in line]
    assert all(f" 127.0.0.1:{primary.server.port}] " in line for line in sets)
    values = [int(line.split('"')[-2]) for line in sets if '"key0"' in line]
    assert values and values == list(range(0, 200, 7))[:len(values)]


def test_the_read_offset_covers_rounds_that_wait(node):
    primary = node()
    replica = follow(node(2), primary)
    applied = info(replica, "slave_repl_offset")
    assert replica("CLIENT", "PAUSE", 600000, "WRITE") == "OK"
    for key in KEYS:
        assert primary("SET", key, "v" * 1000) == "OK"
        wait_for_info(replica, "replication", "slave_read_repl_offset", info(primary, "master_repl_offset"))
    assert info(replica, "slave_repl_offset") == applied
    wait_until(lambda: int(info(replica, "master_streams_buffered_bytes")) > 4000)


def test_a_former_primary_leads_again_at_lower_offsets(node):
    """A round of its old history would keep the new ones from being acknowledged."""
    first, second = node(1), node(1)
    with contextlib.closing(RawReplica(first.server)):
        first("SET", "a", "x" * 100_000)
        wait_until(lambda: int(info(first, "master_repl_offset")) > 100_000)
    assert first.do("CONFIG SET min-replicas-to-ack 1 min-replicas-ack-timeout 600000") == "OK"
    follow(first, second)
    assert first.do("REPLICAOF NO ONE") == "OK"
    second("REPLICAOF", "127.0.0.1", first.server.port)
    wait_until(lambda: first.do("SET a 1") == "OK")
