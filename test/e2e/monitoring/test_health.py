"""Every health signal follows the ability to serve. test/crash/test_fault_matrix.py has the failovers on real disks."""

import os
import re
import subprocess
import time

import pytest

from support import cluster
from support.no_reply import has_no_reply, send_and_confirm
from support.failpoints import failpoint_program
from support.metrics import get, scrape, start_with_metrics
from support.placement import client_on, keys_of
from support.rdb_bytes import crc64
from support.replication import replicate_from
from support.resp import encode, info_dict
from support.sentinel import Node
from support.wait import wait_for_info, wait_until

FAILPOINTS = {"appendonly": "yes", "enable-debug-command": "yes"}
LOOP = "while true do end"
KEY = "bar"  # in slot 5061, which the first of three primaries owns


def fail_aof(call, action="enospc"):
    assert call("DEBUG", "FAILPOINT", "aof_write", action) == "OK"


def follow(new_server, primary, **options):
    replica = new_server(**options)
    replicate_from(replica.client(), primary.port)
    return replica


def test_probes_name_the_reason(new_server):
    server = start_with_metrics(new_server, FAILPOINTS, program=failpoint_program(), shards=4)
    client = server.client()
    assert info_dict(client("INFO"))["health_status"] == "ok"
    fail_aof(client)
    assert client("SET", "a", 1).code == "MISCONF"
    assert info_dict(client("INFO"))["health_status"] == "aof-error"
    wait_until(lambda: get(server, "/readyz") == (503, "the AOF cannot be written\n"))
    assert scrape(server)['basalt_health_info{status="aof-error"}'] == 1
    fail_aof(client, "off")
    wait_until(lambda: get(server, "/readyz")[0] == 200)


def test_a_server_is_not_ready_during_its_final_snapshot(new_server, tmp_path):
    """Writes wait for it. Redis 8.8 answers nothing meanwhile. SHUTDOWN ABORT replies OK only if the server goes on."""
    def shut_down_until(point):
        before = dict(client("DEBUG", "FAILPOINT"))[point.encode()]
        assert client("DEBUG", "FAILPOINT", point, "hang") == "OK"
        server.process.terminate()
        wait_until(lambda: dict(client("DEBUG", "FAILPOINT"))[point.encode()] > before)
        assert info_dict(client("INFO"))["health_status"] == "shutting-down" and get(server, "/readyz") == (503, "shutting down\n")

    (directory := tmp_path / "data").mkdir()
    args = {"dir": directory, "save": "3600 1", "enable-debug-command": "yes", "disk-stall-timeout": 0, "shutdown-on-sigterm": "force"}
    server = start_with_metrics(new_server, args, program=failpoint_program(), shards=4)
    client = server.client()
    for can_save in (True, False):  # FORCE would ignore the error
        shut_down_until("snapshot_open")
        if not can_save:
            directory.rmdir()
        assert client("SHUTDOWN", "ABORT") == client("DEBUG", "FAILPOINT", "snapshot_open", "off") == client("SET", "a", 1) == "OK"
        wait_until(lambda: get(server, "/readyz")[0] == 200)
    directory.mkdir()
    shut_down_until("snapshot_fsync")
    assert "too late" in client("SHUTDOWN", "ABORT")
    client.send("DEBUG", "FAILPOINT", "snapshot_fsync", "off")
    assert server.wait_for_exit() == 0


@pytest.mark.axes("shard_count")
@pytest.mark.parametrize("shard_count", [4, 16])
def test_ping_and_replicated_writes_wait_for_a_script_on_another_shard(new_server, shard_count):
    """As in Redis 8.8, so that sentinels count from the script's start and a failover loses no later write."""
    server = new_server(shards=shard_count, args={"busy-reply-threshold": 600000, "visiting": "no", "move-clients": "no"})
    follow(new_server, server)
    runner, probe, writer, scripter, reader = [client_on(server, shard) for shard in (1, 2, 2, 2, 2)]
    (key,) = keys_of(2, shard_count)
    runner.send("EVAL", LOOP, 1, *keys_of(1, shard_count))
    for client, command in ((probe, ["PING"]), (writer, ["INCR", key]), (scripter, ["EVAL_RO", "return 1", 1, key])):
        wait_until(lambda: client.send(*command) or client.is_silent(0.5) or not client.reply())
    assert reader("EXISTS", key) in (0, 1)
    server.kill()


@pytest.mark.axes("shard_count")
@pytest.mark.parametrize("shard_count", [1, 4, 16])
def test_a_busy_script_ends_all_reads_on_a_primary_with_replicas(new_server, shard_count):
    """As in Redis 8.8. Sentinels replace such a primary, and cannot tell it so: its keys would be stale for ever."""
    server = new_server(shards=shard_count, args={"busy-reply-threshold": 100, "visiting": "no", "move-clients": "no"})
    follow(new_server, server)
    runner, reader = client_on(server, 0), client_on(server, shard_count - 1)
    runner.send("EVAL", LOOP, 1, *keys_of(0, shard_count))
    wait_until(lambda: str(reader("GET", *keys_of(shard_count - 1, shard_count))).startswith("BUSY"))
    assert reader("SCRIPT", "KILL") == "OK" and "killed" in runner.reply()
    wait_until(lambda: reader("SET", "a", 1) == "OK")


def start_slow_write(new_server, action):
    """Returns the server and a client of each of its shards, once a write under `always` is stuck."""
    args = {"appendfsync": "always", "busy-reply-threshold": 600000, "visiting": "no", "move-clients": "no", "disk-stall-timeout": 0}
    server = new_server(program=failpoint_program(), shards=4, args=FAILPOINTS | args)
    admin, writer, *_ = clients = [client_on(server, shard) for shard in range(4)]
    assert writer("SET", *keys_of(1, 4), 0) == "OK" and writer("WAITAOF", 1, 0, 0) == [1, 0]
    assert admin("DEBUG", "FAILPOINT", "aof_fsync", action) == "OK"
    writer.send("SET", *keys_of(1, 4), 1)
    wait_until(lambda: info_dict(admin("INFO", "server"))["health_status"] == "disk-stuck" or not writer.is_silent(0.01))
    return server, clients


def test_ping_waits_for_the_disk_under_always(new_server):
    """As in Redis 8.8, whose only thread waits for the fsync."""
    _, (admin, writer, probe, _) = start_slow_write(new_server, "hang")
    send_and_confirm(admin, probe, "PING")
    assert has_no_reply(admin, probe)
    assert admin("DEBUG", "FAILPOINT", "aof_fsync", "off") == writer.reply() == "OK" and probe.reply() == "PONG"


def test_ping_does_not_wait_for_a_script_that_starts_meanwhile(new_server):
    """Redis 8.8 also answers between two slow operations. Those that overlap on several shards are only load."""
    server, (admin, _, probe, runner) = start_slow_write(new_server, "delay=2000")
    pipeliner, (free,), (slow,) = client_on(server, 2), keys_of(2, 4), keys_of(3, 4)
    pipeliner.send_raw(encode("GET", free) + encode("PING") + encode("MGET", free, slow))
    send_and_confirm(admin, probe, "PING")
    runner.send("EVAL_RO", LOOP, 1, slow)
    assert probe.reply() == "PONG"
    assert [pipeliner.reply() for _ in range(2)] == [None, "PONG"]
    server.kill()


def test_a_stopped_replica_is_out_of_service_until_its_disk_recovers(new_server):
    """Redis 8.8 exits instead."""
    primary = new_server(args={"min-replicas-max-lag": 1})
    replica = follow(new_server, primary, program=failpoint_program(), shards=4, args=FAILPOINTS | {"replica-serve-stale-data": "no"}).client()
    client = primary.client()
    wait_for_info(replica, "persistence", "aof_rewrite_in_progress", 0)
    fail_aof(replica)
    wait_until(lambda: client("INCR", "a") and info_dict(replica("INFO"))["master_link_status"] == "down")
    assert info_dict(replica("INFO"))["slave_priority"] == "0" and replica("GET", "a").code == "MASTERDOWN"
    count = client("INCR", "a")
    assert client("CONFIG", "SET", "min-replicas-to-write", 1) == "OK"
    wait_until(lambda: int(re.search(rb"lag=(\d+)", client("INFO"))[1]) >= 2 and str(client("SET", "b", 1)).startswith("NOREPLICAS"))
    fail_aof(replica, "off")
    wait_until(lambda: replica("GET", "a") == b"%d" % count and client("SET", "b", 1) == "OK")
    wait_for_info(replica, "replication", "slave_priority", 100)
    assert info_dict(client("INFO"))["sync_full"] == "1"


def test_the_replicas_of_a_stopped_replica_lose_their_link(new_server):
    """As behind a Redis 8.8 replica, which exits."""
    primary = new_server(args={"repl-diskless-sync-delay": 0})
    middle = follow(new_server, primary, program=failpoint_program(), shards=4, args=FAILPOINTS | {"repl-diskless-sync-delay": 0})
    client, relay, last = primary.client(), middle.client(), follow(new_server, middle).client()
    wait_for_info(relay, "persistence", "aof_rewrite_in_progress", 0)
    fail_aof(relay)
    wait_until(lambda: client("INCR", "a") and "NOMASTERLINK" in info_dict(last("INFO")).get("master_link_error", ""))
    assert info_dict(last("INFO"))["master_link_status"] == "down"
    count = client("INCR", "a")
    fail_aof(relay, "off")
    wait_until(lambda: last("GET", "a") == b"%d" % count)
    assert info_dict(relay("INFO"))["sync_full"] == "1"


# ---- cluster ----

def cluster_with(new_server, replicas, **options):
    nodes = cluster.create_cluster(new_server, [failpoint_program(), None, None], [failpoint_program()] * replicas, **options)
    assert nodes[0]("SET", KEY, 1) == "OK" and nodes[0]("WAIT", min(replicas, 1), 0) == min(replicas, 1)
    for replica in nodes[3:]:  # a replica with an AOF rewrites it after its full sync
        for field in ("aof_rewrite_scheduled", "aof_rewrite_in_progress"):
            wait_for_info(replica, "persistence", field, 0)
    return nodes


def set_timeout(nodes, ms):
    for node in nodes:
        assert node("CONFIG", "SET", "cluster-node-timeout", ms) == "OK"


def wait_for_heartbeats(node, count):
    """Lets time pass on the bus; each peer answers a heartbeat every 100 ms."""
    before = int(node.info("cluster_stats_messages_pong_received"))
    wait_until(lambda: int(node.info("cluster_stats_messages_pong_received")) >= before + count)


@pytest.mark.axes("replicas")
@pytest.mark.parametrize("replicas", [0, 1])
def test_a_primary_without_a_fit_replica_keeps_serving_reads(new_server, replicas):
    """As in Redis 8.8. Announcing its failure would take the whole cluster down."""
    primary, other, _, *rest = cluster_with(new_server, replicas, args={"appendonly": "yes"})
    for replica in rest:
        fail_aof(replica)
        wait_until(lambda: primary("INCR", KEY) and info_dict(replica("INFO"))["health_status"] == "replica-aof-error")
    fail_aof(primary)
    assert primary("INCR", KEY).code == "MISCONF"
    wait_for_heartbeats(other, 10)
    set_timeout([primary], 500)
    wait_for_heartbeats(other, 30)
    assert "asking the replicas" not in primary.server.log() and other.info("cluster_state") == "ok"
    wait_until(lambda: isinstance(primary("GET", KEY), bytes))


def test_a_replica_that_cannot_save_is_elected_if_its_sibling_is_too_stale(new_server):
    """As in Redis 8.8."""
    primary, *others, replica = nodes = cluster_with(new_server, 1, args={"cluster-allow-replica-migration": "no"})
    sibling = cluster.Node(new_server, {"cluster-replica-validity-factor": 1, "repl-ping-replica-period": 1})
    cluster.meet([*nodes, sibling])
    cluster.replicate(sibling, primary)
    wait_until(lambda: primary("INCR", KEY) and re.search(rf"b'{sibling.id}'.{{0,200}}?offset', [1-9]", str(replica("CLUSTER", "SHARDS"))))
    assert sibling("CONFIG", "SET", "masteruser", "unknown", "masterauth", "wrong") == "OK" and sibling("CLIENT", "KILL", "TYPE", "master") == 1
    assert replica("DEBUG", "FAILPOINT", "snapshot_open", "enospc") == replica("CONFIG", "SET", "save", "3600 1") == "OK"
    wait_until(lambda: replica("BGSAVE") and info_dict(replica("INFO"))["health_status"] == "snapshot-error")
    wait_until(lambda: int(info_dict(sibling("INFO"))["master_link_down_since_seconds"]) >= 3)
    primary.server.kill()
    set_timeout([*others, replica, sibling], 1000)
    wait_until(replica.is_primary, seconds=90)


def test_a_long_command_causes_no_failover(new_server):
    primary, other, _, _ = cluster_with(new_server, 1)
    set_timeout([primary], 500)
    assert primary("DEBUG", "SLEEP", 1.5) == "OK"
    assert "asking the replicas" not in primary.server.log() and other.info("cluster_state") == "ok"


def test_a_busy_transaction_causes_no_failover(new_server):
    primary, other, _, _ = cluster_with(new_server, 1, args={"busy-reply-threshold": 100})
    probe, key = primary.server.client(), "{%s}z" % KEY
    primary("ZADD", key, *[word for i in range(20000) for word in (1, i)])
    set_timeout([primary], 500)
    primary.client.pipeline("MULTI", ("ZUNION", 50000, *[key] * 50000))
    primary.client.send("EXEC")
    wait_until(lambda: probe("ECHO", 1) != b"1")
    wait_for_heartbeats(other, 30)
    assert "asking the replicas" not in primary.server.log() and other.info("cluster_state") == "ok"
    assert probe.pipeline("PING", "SCRIPT KILL") == ["PONG", "OK"] and "killed" in primary.client.reply()[0]


def test_a_superseded_primary_refuses_scripts_like_reads(new_server):
    """Their replies would otherwise wait for replicas, which no longer acknowledge anything."""
    nodes = primary, replica = cluster.create_cluster(new_server, 1, 1, args={"min-replicas-to-ack": 1})
    for node in nodes:
        wait_for_info(node, "replication", "member_replicas", 1)
    for node in replica, primary:  # or the replica would take over
        node.server.kill()
    primary.start()
    wait_for_info(primary, "server", "health_status", "superseded")
    assert (refusal := primary("DBSIZE")).startswith("MASTERDOWN This primary")
    for flags in ("#!lua flags=allow-stale,no-writes\n", ""):
        assert primary("EVAL", flags + "return redis.call('GET', 'a')", 0) == refusal


def test_a_stopped_replica_is_elected_only_when_it_applies_again(new_server):
    """Redis 8.8 exits instead."""
    primary, *others, replica = cluster_with(new_server, 1, args={"appendonly": "yes"})
    fail_aof(replica)
    wait_until(lambda: primary("INCR", KEY) and info_dict(replica("INFO"))["health_status"] == "replica-aof-error")
    count = primary("INCR", KEY)
    wait_until(lambda: int((found := info_dict(replica("INFO")))["slave_read_repl_offset"]) == int(info_dict(primary("INFO"))["master_repl_offset"])
               and found["slave_repl_offset"] != found["slave_read_repl_offset"])
    primary.server.kill()
    set_timeout(others, 1000)
    wait_until(lambda: "has stopped applying" in replica.server.log())
    fail_aof(replica, "off")
    wait_until(lambda: replica("GET", KEY) == b"%d" % count, seconds=90)


@pytest.mark.axes("slot_owner")
@pytest.mark.parametrize("slot_owner", ["{b}", "{bar}"])  # on shards 0 and 1
def test_a_replaced_primary_serves_no_stale_keys_beside_its_stuck_script(new_server, slot_owner):
    primary, _, _, replica = cluster_with(new_server, 1, args={"busy-reply-threshold": 100})
    reader = primary.server.client()
    set_timeout([primary], 1000)
    primary.client.send("EVAL", LOOP, 1, slot_owner)
    wait_until(replica.is_primary, seconds=90)
    wait_until(lambda: all(str(reader("GET", key)).startswith(("BUSY", "MOVED")) for key in ("b", "bar")))
    primary.server.kill()


def test_writes_that_waited_for_a_script_go_to_the_new_primary(new_server, set_clock):
    """The replaced primary would acknowledge them, and then lose them in its full sync."""
    args = {"busy-reply-threshold": 600000, "visiting": "no", "move-clients": "no"}
    primary, _, _, replica = cluster_with(new_server, 1, args=args)
    runner, *writers = [client_on(primary.server, shard) for shard in (1, 0, 1)]
    set_timeout([primary], 1000)
    runner.send("EVAL", "while os.clock() < 1000 do end", 1, KEY)
    runner.send("INCR", KEY)
    wait_until(lambda: "myself,slave" in (primary.server.data_dir / "nodes.conf").read_text(), seconds=90)
    for writer, key in zip(writers, ("b", KEY)):
        writer.send("INCR", key)
    assert runner.is_silent(0.1)
    set_clock(cpu_seconds=1000)
    assert runner.reply() is None
    assert [str(writer.reply()).split()[::2] for writer in (runner, *writers)] == [["MOVED", replica.address]] * 3


# ---- sentinels ----

def test_a_sentinel_hears_from_a_primary_with_a_busy_command(site):
    primary = site.add_data("busy-reply-threshold 100", "shards 1", program=None)
    sentinel = site.add_sentinel(quorum=1)
    runner, probe = primary.client(), primary.client()
    runner("ZADD", "z", *[word for i in range(20000) for word in (1, i)])
    runner.send("ZUNION", 50000, *["z"] * 50000)
    wait_until(lambda: probe("ECHO", 1) != b"1")
    assert probe("REPLCONF", "FENCE", 9).startswith("BUSY")  # as a sentinel may send it at any time
    busy_since = time.monotonic()
    wait_until(lambda: (time.monotonic() - busy_since) * 1000 - 300 > int(sentinel.master()["last-ok-ping-reply"]))
    assert probe("SCRIPT", "KILL") == "OK" and "killed" in runner.reply()


def test_a_sentinel_hears_from_a_primary_beside_a_streaming_client(site):
    """Redis 8.8.0 answers PING between two reads of a stream. This one has many seconds of work in 60 kB."""
    primary = site.add_data("shards 1", program=None)
    sentinel = site.add_sentinel(quorum=1)
    warmer, probe = primary.client(), primary.client()
    warmer("ZADD", "z", *[word for i in range(50000) for word in (1, i)])
    warmer.send_raw(b"ZUNIONSTORE u 2 z z\r\nINCR n\r\n" * 2000)
    wait_until(lambda: probe("EXISTS", "n"))
    streaming_since = time.monotonic()
    wait_until(lambda: (time.monotonic() - streaming_since) * 1000 - 300 > int(sentinel.master()["last-ok-ping-reply"]))
    assert int(probe("GET", "n")) < 2000


def test_a_sentinel_on_a_mounted_file_fails_over(site):
    """As Redis 8.8 does with `docker run -v ./sentinel.conf:/etc/sentinel.conf`."""
    if subprocess.run(["unshare", "-m", "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("mounting needs root")
    old, replica = site.add_data(), site.add_data()
    node = Node([f"sentinel monitor m 127.0.0.1 {old.port} 1", "sentinel failover-timeout m 3000"], flags=["--sentinel"])
    node.command = lambda: ["unshare", "-m", "sh", "-c", 'mount --bind "$2" "$2" && exec "$@"', "sh", *Node.command(node)]
    site.sentinels.append(node)
    inode = node.file.stat().st_ino
    node.start()
    site.wait_for_discovery()
    old.kill()
    site.detect_quickly()
    site.wait_for_primary(replica)
    assert node.file.stat().st_ino == inode and f"monitor m 127.0.0.1 {replica.port} 1" in node.file.read_text()


def test_a_sentinel_starts_after_a_power_cut_has_torn_its_file(site):
    """The record that core/config/config_redo.h describes holds the new text."""
    node = Node(["sentinel monitor m 127.0.0.1 1 1", "sentinel current-epoch 7"], flags=["--sentinel"])
    site.sentinels.append(node)
    record = b"\0basalt-update:\n" + node.file.read_bytes()
    node.file.write_bytes(b"sentinel moniinel current-ep\n" + record + crc64(record).to_bytes(8, "little"))
    assert node.start()("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m") == [b"127.0.0.1", b"1"]
    assert "current-epoch 7" in node.file.read_text() and "\0" not in node.file.read_text()


def test_a_sentinel_votes_if_only_its_file_is_writable(site):
    """As Redis 8.8 does with a file in /etc that belongs to its user, although it then saves nothing."""
    node = Node(["sentinel monitor m 127.0.0.1 1 1"], flags=["--sentinel"])
    unprivileged = ["setpriv", "--bounding-set=-dac_override"] * (os.geteuid() == 0)
    node.command = lambda: [*unprivileged, *Node.command(node)]
    site.sentinels.append(node)
    node.file.parent.chmod(0o555)
    try:
        assert node.start()("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "127.0.0.1", 1, 7, "a" * 40)[1:] == [b"a" * 40, 7]
        assert node("PING") == "PONG" and "leader-epoch m 7" in node.file.read_text()
    finally:
        node.file.parent.chmod(0o755)
