"""Writes that a replica has received but not applied: on the standard stream, and across a crash."""

import contextlib
import itertools
import random
import re
import select
import shutil
import time

import pytest

from support import cluster, stall
from support.failpoints import failpoint_program
from support.fake_primary import FakePrimary
from support.placement import client_on, one_key_per_shard
from support.replica import CROSSED, NEW, connect, renames
from support.replication import info, start_replica
from support.resp import Error
from support.server import REDIS, tool
from support.shard_streams import KEYS, assert_same, counts_of, follow, node, proxied, syncs  # noqa: F401
from support.stream_proxy import LINK
from support.wait import wait_for_info, wait_until


def hold_back(primary, replica):
    """Stops the replica's stream as an indexing backlog does, and then writes on the primary. Database 1 is selected before."""
    assert primary.pipeline("SELECT 1", "SET first 1", "WAIT 1 0") == ["OK", "OK", 1]
    assert replica.pipeline("SELECT 1", "CLIENT PAUSE 600000 WRITE") == ["OK", "OK"]
    assert primary.pipeline(*(("INCR", key) for key in KEYS), "MULTI", *(("INCR", key) for key in KEYS), "EXEC")[-1] == [2] * 4


def wait_until_received(replica, primary):
    primary("WAIT", 1, 1)
    offset = int(info(primary, "master_repl_offset"))
    wait_until(lambda: int(info(replica, "slave_read_repl_offset")) >= offset)


@pytest.mark.axes("streams", "size")
@pytest.mark.parametrize("streams, size", [("yes", 1), ("no", 1), ("no", 6 << 20)])
def test_a_paused_replica_reconnects(node, streams, size):
    """As Redis 8.8.0 does. With the large value, the replica has stopped reading."""
    primary = node(repl_shard_streams=streams, repl_backlog_size="16mb")
    replica = follow(node(), primary, streams=0 if streams == "no" else None)
    hold_back(primary, replica)
    assert primary.pipeline(("SET", "last", b"x" * size), "WAIT 1 1") == ["OK", 0]
    wait_until(lambda: int(info(replica, "slave_read_repl_offset")) - int(info(replica, "slave_repl_offset")) >= min(size, 4 << 20))
    assert primary("CLIENT", "KILL", "TYPE", "replica") >= 1
    wait_until(lambda: syncs(primary) == (1, 1) and info(replica, "master_link_status") == "up")
    assert replica.pipeline("EXISTS last", "CLIENT UNPAUSE") == [0, "OK"] and primary("WAIT", 1, 0) == 1
    assert counts_of(replica, KEYS) == [2] * 4 and replica("STRLEN", "last") == size


def test_a_promotion_receives_what_waits_in_the_socket(node):
    """The replica stops reading at 4 MiB."""
    primary = node(1, repl_shard_streams="no")
    replica = follow(node(1), primary, streams=0)
    hold_back(primary, replica)
    assert primary("SET", "large", b"x" * (4 << 20)) == "OK"
    wait_until(lambda: int(info(replica, "slave_read_repl_offset")) - int(info(replica, "slave_repl_offset")) >= 4 << 20)
    assert primary("SET", "last", 1) == "OK"
    wait_until(lambda: info(primary, "repl_link0").endswith("unsent_bytes=0"))
    assert replica.pipeline("REPLICAOF NO ONE", "CLIENT UNPAUSE", "GET last") == ["OK", "OK", b"1"]


@pytest.mark.axes("event")
@pytest.mark.parametrize("event", ["promotion", "lost link", "restart"])
def test_a_replica_that_is_behind_on_the_standard_stream_keeps_what_it_has_received(node, event):
    """A Redis 8.8 replica would have applied the writes when they arrived."""
    primary = node(repl_shard_streams="no")
    replica = follow(node(3, save="900 1"), primary, streams=0)
    hold_back(primary, replica)
    wait_until_received(replica, primary)
    if event == "lost link":  # the partial resync brings the writes again
        assert replica("CLIENT", "KILL", "TYPE", "master") == 1
        wait_until(lambda: syncs(primary) == (1, 1) and info(replica, "master_link_status") == "up")
        wait_until_received(replica, primary)
    primary.server.kill()
    if event == "restart":
        assert replica.server.terminate() == 0
        replica = connect(replica.server.start())
    assert replica.pipeline("REPLICAOF NO ONE", "CLIENT UNPAUSE", "SELECT 1") == ["OK"] * 3
    assert counts_of(replica, KEYS) == [2] * 4


@pytest.mark.axes("event")
@pytest.mark.parametrize("event", ["promotion", "lost link", "resumed"])
def test_the_unapplied_writes_of_a_stock_primary_keep_their_meaning_under_new_names(new_server, event):
    server = new_server(program=REDIS, args=renames(*NEW) | {"repl-diskless-sync-delay": 0})
    primary, replica = server.client(), start_replica(new_server, server, None, renames(*NEW))
    hold_back(primary, replica)
    assert primary("back", "list", 1, 2) == 2
    wait_until_received(replica, primary)
    if event != "promotion":
        assert replica("CLIENT", "KILL", "TYPE", "master") == 1
        wait_until(lambda: syncs(primary) == (1, 1) and info(replica, "master_link_status") == "up")
        wait_until_received(replica, primary)
    if event == "resumed":
        assert replica("CLIENT", "UNPAUSE") == "OK" and primary("WAIT", 1, 0) == 1
    assert replica.pipeline("REPLICAOF NO ONE", "CLIENT UNPAUSE", "LRANGE list 0 -1") == ["OK", "OK", [b"1", b"2"]]


# ---- a crash of a replica with an AOF; a Redis 8.8 replica would have written each write to its AOF when it arrived ----

AS_PRIMARY = {"replicaof": ["no", "one"]}
OWN_KEYS = one_key_per_shard(3)  # of the replica


def wait_for_rewrite(replica):
    wait_until(lambda: info(replica, "aof_rewrite_in_progress") == info(replica, "aof_rewrite_scheduled") == "0")


def aof_replica(node, primary, streams, port=None, shards=3, **args):
    replica = node(shards, appendonly="yes", repl_shard_streams=streams, **stall.ARGS, **args)
    follow(replica, primary, port, 0 if streams == "no" else None)
    wait_for_rewrite(replica)
    return replica


def segments(server, name=""):
    return b"".join(path.read_bytes() for path in server.data_dir.glob(f"appendonlydir/*{name}.seg"))


def hold_unapplied(proxied, node, streams="yes", **args):
    """Returns a replica on which each key of KEYS is 1, and 2 in the writes that it has received. No tick need have passed."""
    primary, proxy, _ = proxied
    replica = aof_replica(node, primary, streams, proxy.port, **args)
    assert primary.pipeline(*(("INCR", key) for key in KEYS), "WAIT 1 0") == [1] * 5
    if streams == "yes":
        proxy.edits[LINK] = lambda data: b""
    else:
        assert replica("CLIENT", "PAUSE", 600000, "WRITE") == "OK"
    value = b"x" * 20000  # a large value
    assert primary.pipeline(*(("INCRBY", key, 1) for key in KEYS), ("APPEND", "large", value)) == [2] * 4 + [len(value)]
    wait_until(lambda: segments(replica.server).count(b"INCRBY") == 4 and value in segments(replica.server))
    return replica


def assert_has_all(survivor):
    assert counts_of(survivor, KEYS) == [2] * 4 and survivor("STRLEN", "large") == 20000


@pytest.mark.axes("streams", "fsync")
@pytest.mark.parametrize("streams, fsync, shards", [("yes", "everysec", 3), ("yes", "always", 2), ("no", "no", 1)])
def test_a_crash_keeps_the_writes_that_have_just_arrived(proxied, node, streams, fsync, shards):
    replica = hold_unapplied(proxied, node, streams, appendfsync=fsync, hz=1)
    replica.server.kill()
    survivor = connect(replica.server.start(shards=shards, args=AS_PRIMARY))
    assert_has_all(survivor)
    survivor.server.kill()
    assert_has_all(connect(survivor.server.start()))


@pytest.mark.axes("streams")
@pytest.mark.parametrize("streams", ["yes", "no"])
def test_the_unapplied_writes_outlast_rewrites_and_further_crashes(proxied, node, streams):
    replica = hold_unapplied(proxied, node, streams)
    for shards in (2, 2, 4):
        replica("BGREWRITEAOF")
        wait_for_rewrite(replica)
        assert info(replica, "aof_last_bgrewrite_status") == "ok"
        replica.server.kill()
        replica = connect(replica.server.start(shards=shards, args={"replicaof": ["127.0.0.1", 1]}))
        assert counts_of(replica, KEYS) == [1] * 4
    replica.server.kill()
    assert_has_all(connect(replica.server.start(args=AS_PRIMARY)))


def test_a_rewrite_does_not_repeat_the_last_round_of_an_idle_stream(node):
    primary, value = node(), b"x" * 20000
    replica = aof_replica(node, primary, "yes")
    assert primary.pipeline(("SET", KEYS[1], value), "WAIT 1 0") == ["OK", 1]

    def is_dropped():
        replica("BGREWRITEAOF")
        wait_for_rewrite(replica)
        return value not in segments(replica.server)
    wait_until(is_dropped)


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.axes("push")
@pytest.mark.parametrize("push", [("RPUSH", OWN_KEYS[2], "once"), ("LMOVE", OWN_KEYS[1], OWN_KEYS[2], "LEFT", "LEFT")], ids=["local", "lent"])
def test_a_write_that_is_in_flight_when_a_rewrite_begins_is_applied_once(node, push):
    """The base has the write, and the new segment's first input frame has it as unconfirmed. The next input frame comes with the tick."""
    primary = node(1)
    replica = aof_replica(node, primary, "no", hz=1)
    admin = client_on(replica.server, 0)
    assert primary.pipeline(("RPUSH", OWN_KEYS[1], 1, 2), "WAIT 1 0") == [2, 1]
    old = list(replica.server.data_dir.glob("appendonlydir/*.seg"))
    with stall.stalled(replica.server, 2):
        primary(*push)
        wait_until(lambda: OWN_KEYS[2].encode() in segments(replica.server, "0-of-3"))
        admin("BGREWRITEAOF")
        wait_until(lambda: any(replica.server.data_dir.glob("appendonlydir/*.base.rdb.tmp")))
        stall.wait_until_idle(replica.server)  # the other shards have passed the snapshot point
    wait_until(lambda: not any(path.exists() for path in old))
    replica.server.kill()
    assert connect(replica.server.start(args=AS_PRIMARY))("LLEN", OWN_KEYS[2]) == 1


@pytest.mark.axes("streams")
@pytest.mark.parametrize("streams", ["yes", "no"])
def test_a_partial_resync_after_a_crash_applies_no_write_twice(proxied, node, streams):
    primary = proxied[0]
    replica = hold_unapplied(proxied, node, streams)
    replica("BGREWRITEAOF")  # records the offset, as the next tick would
    wait_for_rewrite(replica)
    replica.server.kill()
    replica = connect(replica.server.start(args={"replicaof": ["127.0.0.1", primary.server.port]}))
    assert_same(primary, replica)
    assert syncs(primary) == (1, 1)
    replica.server.kill()
    assert_has_all(connect(replica.server.start(args=AS_PRIMARY)))


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_a_new_aof_gets_no_link_note_while_a_round_is_in_flight(proxied, node):
    """The round might have run before the AOF began, and recovery would run it again. A link frame has the replication ID."""
    primary, proxy, _ = proxied
    replica = follow(node(3), primary, proxy.port)
    assert primary.pipeline(("INCR", KEYS[1]), "WAIT 1 0") == [1, 1]
    history, held = info(primary, "master_replid").encode(), []
    proxy.edits[1] = lambda data: held.append(data) or b""
    assert primary("INCR", KEYS[1]) == 2
    wait_until_received(replica, primary)
    assert replica("CONFIG", "SET", "appendonly", "yes") == "OK"
    wait_for_rewrite(replica)
    assert history not in segments(replica.server)
    proxy.edits[1] = lambda data: b"".join(held.pop(0) for _ in held[:]) + data
    assert primary("INCR", KEYS[1]) == 3
    wait_until(lambda: history in segments(replica.server) and replica("GET", KEYS[1]) == b"3")
    replica.server.kill()
    assert connect(replica.server.start(args=AS_PRIMARY | {"appendonly": "yes"}))("GET", KEYS[1]) == b"3"


def test_an_aof_that_begins_while_commands_are_unconfirmed_knows_their_database(node):
    """An AOF also begins after each full sync, when a busy primary keeps commands in flight."""
    replica = node(3)
    with contextlib.closing(FakePrimary()) as primary:
        assert replica("REPLICAOF", "127.0.0.1", primary.port) == "OK"
        primary.accept()
        primary.send_rdb()
        primary.apply("SELECT 1", "SET a 1")
        primary.send("MULTI", "INCR a", "SELECT 2")
        wait_until(lambda: int(info(replica, "slave_read_repl_offset")) == primary.offset)
        assert replica("CONFIG", "SET", "appendonly", "yes") == "OK"
        wait_for_rewrite(replica)
        assert replica("CLIENT", "PAUSE", 600000, "WRITE") == "OK"
        primary.send("INCR a", "EXEC")
        wait_until(lambda: b"EXEC" in segments(replica.server))
        replica.server.kill()
    survivor = connect(replica.server.start(args=AS_PRIMARY | {"appendonly": "yes"}))
    assert survivor.pipeline("GET a", "SELECT 1", "GET a", "SELECT 2", "GET a")[::2] == [None, b"2", b"1"]


@pytest.mark.axes("streams", "lines", "is_kept")
@pytest.mark.parametrize("streams", ["yes", "no"])
@pytest.mark.parametrize("lines, is_kept", [(NEW, True), (CROSSED, False)], ids=["same", "crossed"])
def test_after_a_crash_new_names_are_read_only_with_the_same_lines(node, streams, lines, is_kept):
    names = renames(*NEW) | {"repl-command-names": "renamed"}
    primary = node(1, **names)
    replica = aof_replica(node, primary, streams, **names)
    assert replica("CLIENT", "PAUSE", 600000, "WRITE") == "OK" and primary("back", "list", "first", "the end") == 2
    wait_until(lambda: b"the end" in segments(replica.server))
    replica.server.kill()
    survivor = connect(replica.server.start(args=AS_PRIMARY | renames(*lines)))
    assert survivor("LRANGE", "list", 0, -1) == ([b"first", b"the end"] if is_kept else [])
    assert ("the rename-command lines have changed" in survivor.server.log()) != is_kept


def test_a_crash_does_not_bring_back_flushed_writes(proxied, node):
    replica = hold_unapplied(proxied, node, replica_read_only="no")
    proxied[0].server.kill()
    wait_until(lambda: int(info(replica, "repl_unapplied_bytes")) > 0)
    assert replica("FLUSHALL") == "OK" and replica("DBSIZE") == 0
    replica.server.kill()
    assert connect(replica.server.start(args=AS_PRIMARY))("DBSIZE") == 0


def test_a_flush_is_not_acknowledged_before_the_note_that_drops_the_flushed_writes(node):
    """Another thread runs the flush for shard 0, whose own thread never runs again."""
    primary = node(1)
    replica = follow(node(3, appendonly="yes", replica_read_only="no", repl_shard_streams="no", hz=1), primary, streams=0)
    wait_for_rewrite(replica)
    hold_back(primary, replica)
    wait_until_received(replica, primary)
    assert replica.pipeline("REPLICAOF 127.0.0.1 1", "CLIENT UNPAUSE") == ["OK", "OK"]
    assert int(info(replica, "repl_unapplied_bytes")) > 0
    client, other = client_on(replica.server, 1), client_on(replica.server, 1)
    stall.wait_until_idle(replica.server)
    with stall.stalled(replica.server, 0):
        client.send("FLUSHALL")
        stall.settle(other)
        is_acknowledged = select.select([client.sock], [], [], 0)[0] != []  # not if the shard could not be visited
        replica.server.process.kill()
    replica.server.kill()
    assert connect(replica.server.start(args=AS_PRIMARY)).pipeline("SELECT 1", "DBSIZE") == ["OK", 0] or not is_acknowledged


@pytest.mark.parametrize("streams", ["yes", "no"])
def test_what_arrives_while_the_disk_is_full_is_written_later(node, streams):
    primary = node()
    replica = aof_replica(node, primary, streams, program=failpoint_program())
    if isinstance(replica("DEBUG", "FAILPOINT"), Error):
        pytest.skip(f"{replica.server.program} was built without failpoints")
    assert replica.pipeline("CLIENT PAUSE 600000 WRITE", "DEBUG FAILPOINT aof_write enospc") == ["OK", "OK"]
    assert primary("INCR", KEYS[0]) == 1
    wait_for_info(replica, "persistence", "aof_last_write_status", "err")
    assert [primary("INCR", key) for key in KEYS[1:]] == [1] * 3
    assert replica("CLIENT", "KILL", "TYPE", "master") == 1
    wait_until(lambda: syncs(primary) == (1, 1))
    assert primary("SET", "last", "the end") == "OK"
    wait_until_received(replica, primary)
    assert replica("DEBUG", "FAILPOINT", "aof_write", "off") == "OK"
    wait_for_info(replica, "persistence", "aof_last_write_status", "ok")
    # Each shard catches up on its own, so the last write can reach its segment before the earlier ones reach theirs.
    wait_until(lambda: all(text.encode() in segments(replica.server) for text in [*KEYS, "the end"]))
    replica.server.kill()
    assert counts_of(connect(replica.server.start(args=AS_PRIMARY)), KEYS) == [1] * 4


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_the_unapplied_writes_are_not_applied_to_segments_that_lack_earlier_ones(node, tmp_path, monkeypatch):
    """The start that finds that out may itself crash at any write."""
    primary = node()
    replica = aof_replica(node, primary, "no", program=failpoint_program())
    segment = next(replica.server.data_dir.glob("appendonlydir/*.1-of-3.seg"))
    shutil.copy(segment, tmp_path / "early")
    assert primary.pipeline(("RPUSH", OWN_KEYS[1], "lost"), "WAIT 1 0") == [1, 1]
    assert replica("CLIENT", "PAUSE", 600000, "WRITE") == "OK" and primary("RPUSH", OWN_KEYS[1], "the end") == 2
    assert primary("WAIT", 1, 1) == 0
    wait_until(lambda: re.search(rb"the end.*#m", segments(replica.server, "0-of-3"), re.DOTALL))
    replica.server.kill()
    shutil.copy(tmp_path / "early", segment)
    server = replica.server
    shutil.move(segment.parent, tmp_path / "short")
    for skip in itertools.count():
        shutil.copytree(tmp_path / "short", segment.parent)
        monkeypatch.setenv("BASALT_FAILPOINT", f"aof_write exit 1 {skip}")
        has_survived = server.start(wait=False, args=AS_PRIMARY)._wait_until_ready()
        monkeypatch.delenv("BASALT_FAILPOINT")
        server.kill()
        assert server.start().client()("LLEN", OWN_KEYS[1]) == 0
        server.kill()
        shutil.rmtree(segment.parent)
        if has_survived:
            break


LOOKALIKE = b"\r\n#m ff 0 fe 9 9 0000000000000000\r\n#r 100 0 ff 0000000000000000\r\n"


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.axes("streams")
@pytest.mark.parametrize("streams", ["yes", "no"])
def test_a_repair_does_not_bring_back_the_write_that_it_drops(node, streams):
    """The guide's way to undo a FLUSHALL. The input frame that has it comes before the line that is deleted."""
    primary = node(1)
    replica = aof_replica(node, primary, streams, shards=1)
    assert primary.pipeline(("SET", "a", LOOKALIKE), "WAIT 1 0", "FLUSHALL", "WAIT 1 0") == ["OK", 1] * 2
    assert replica.server.terminate() == 0
    segment, = replica.server.data_dir.glob("appendonlydir/*.seg")
    segment.write_bytes(b"".join(segment.read_bytes().rsplit(b"FLUSHALL\r\n", 1)))
    tool("--fix-aof", segment.parent)
    assert replica.server.start(args=AS_PRIMARY).client()("GET", "a") == LOOKALIKE


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_a_cut_does_not_bring_back_the_writes_that_it_drops(node):
    primary = node(1)
    replica = aof_replica(node, primary, "no", aof_timestamp_enabled="yes")
    assert primary.pipeline(("SET", "a", LOOKALIKE), "WAIT 1 0") == ["OK", 1]
    assert replica("CLIENT", "PAUSE", 600000, "WRITE") == "OK" and primary("SET", "a", "the end") == "OK"
    wait_until(lambda: re.search(rb"the end.*#m", segments(replica.server, "0-of-3"), re.DOTALL))
    stall.settle(*(client_on(replica.server, shard) for shard in range(3)))
    second = int(time.time())
    wait_until(lambda: time.time() > second + 1.05)
    assert replica("CLIENT", "UNPAUSE") == "OK" and primary("WAIT", 1, 0) == 1
    assert replica.server.terminate() == 0
    tool("--cut-aof", second, replica.server.data_dir / "appendonlydir")
    assert replica.server.start(args=AS_PRIMARY).client()("GET", "a") == LOOKALIKE


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_after_a_crash_the_tools_leave_the_unapplied_writes_to_the_next_start(proxied, node, tmp_path):
    server = hold_unapplied(proxied, node).server
    assert proxied[0]("SET", "lookalike", LOOKALIKE) == "OK"
    wait_until(lambda: LOOKALIKE in segments(server))
    server.kill()
    with open(next(server.data_dir.glob("appendonlydir/*.0-of-3.seg")), "ab") as segment:
        segment.write(b"#r 9")
    assert "dropped 4 of" in tool("--fix-aof", server.data_dir / "appendonlydir")
    for kind in ("rdb", "aof"):
        tool(f"--export-{kind}", tmp_path / kind, "--dir", server.data_dir, "--appendonly", "yes")
    for path in (tmp_path / "rdb", *(tmp_path / "aof").glob("*.rdb")):
        assert "4 keys" in tool("--check-rdb", path)
    survivor = connect(server.start(args=AS_PRIMARY))
    assert_has_all(survivor)
    assert survivor("GET", "lookalike") == LOOKALIKE


def test_a_cluster_replica_takes_over_with_the_writes_that_it_had_before_a_crash(new_server):
    primary, replica = cluster.create_cluster(new_server, 1, 1, shards=4, args={"appendonly": "yes"})
    assert primary("SET", KEYS[0], 1) == "OK" and primary("WAIT", 1, 0) == 1
    wait_for_rewrite(replica.client)
    assert replica("CLIENT", "PAUSE", 600000, "WRITE") == "OK"
    assert [primary("INCR", KEYS[0]), primary("SET", KEYS[0] + "!", "the end")] == [2, "OK"]
    wait_until(lambda: b"INCR" in segments(replica.server) and b"the end" in segments(replica.server))
    replica.server.kill()
    primary.server.kill()
    survivor = connect(replica.server.start())
    assert survivor("CLUSTER", "FAILOVER", "TAKEOVER") == "OK"
    wait_until(lambda: survivor("GET", KEYS[0]) == b"2" and survivor("DBSIZE") == 2)


def write_mixed(primary, rng, count):
    """Writes whose result shows a lost, repeated or reordered one. The first change each shard of the replica alone."""
    commands = [("RPUSH", key, "first") for key in OWN_KEYS]
    for i in range(count):
        a, b = rng.sample(OWN_KEYS, 2)
        commands += rng.choice([
            [("RPUSH", a, i)], [("RPUSH", a, i)], [("DEL", f"absent{i}")], [("SELECT", rng.randrange(2))],
            [("RPUSH", a, i), ("LMOVE", a, b, "LEFT", "RIGHT")], [("MSET", f"a{i % 7}", i, f"b{i % 5}", i), ("INCR", f"a{i % 7}")],
            [("MULTI",), ("RPUSH", a, i), ("RPUSH", b, i), ("EXEC",)]])
    primary.pipeline(*commands, ("SELECT", 0), ("SET", "last", "the end"))
    return primary("DEBUG", "DIGEST")


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.axes("streams")
@pytest.mark.parametrize("streams", ["yes", "no"])
def test_a_crash_while_catching_up_keeps_each_write_once(node, seed, streams):
    """One shard of the replica is behind, and the others have applied what they could."""
    primary = node(1)
    replica = aof_replica(node, primary, streams)
    with stall.stalled(replica.server, 2):
        assert primary.pipeline(*(("RPUSH", key, "early") for key in OWN_KEYS)) == [1] * 3
        wait_until(lambda: b"early" in segments(replica.server, "1-of-3"))
        digest = write_mixed(primary, random.Random(seed), 300)
        wait_until(lambda: b"the end" in segments(replica.server))
        replica.server.process.kill()
    replica.server.kill()
    assert connect(replica.server.start(shards=2, args=AS_PRIMARY))("DEBUG", "DIGEST") == digest


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.axes("streams")
@pytest.mark.parametrize("streams", ["yes", "no"])
def test_a_crash_during_a_promotion_keeps_each_write_once(node, seed, streams):
    primary = node()
    replica = aof_replica(node, primary, streams)
    admin = client_on(replica.server, 0)
    assert replica("CLIENT", "PAUSE", 600000, "WRITE") == "OK"
    digest = write_mixed(primary, random.Random(seed), 300)
    wait_until_received(replica, primary)
    wait_until(lambda: b"the end" in segments(replica.server))
    assert replica("REPLICAOF", "127.0.0.1", 1) == "OK"
    wait_until(lambda: int(info(replica, "repl_unapplied_bytes")) > 0)
    assert replica("CLIENT", "UNPAUSE") == "OK"
    before = segments(replica.server, "1-of-3").count(b"first")
    with stall.stalled(replica.server, 2):
        admin.send("REPLICAOF", "NO", "ONE")
        wait_until(lambda: segments(replica.server, "1-of-3").count(b"first") > before)
        replica.server.process.kill()
    replica.server.kill()
    assert connect(replica.server.start(args=AS_PRIMARY))("DEBUG", "DIGEST") == digest


@pytest.mark.axes("streams", "fsync")
@pytest.mark.parametrize("streams, fsync", [("yes", "everysec"), ("no", "always")])
def test_a_crash_at_any_moment_of_catching_up_keeps_each_write_once(node, seed, streams, fsync):
    rng, primary = random.Random(seed), node()
    replica = aof_replica(node, primary, streams, shards=rng.choice([1, 3]), appendfsync=fsync)
    assert replica("CLIENT", "PAUSE", 600000, "WRITE") == "OK"
    digests = [write_mixed(primary, rng, 300) for _ in range(10)]
    wait_until_received(replica, primary)
    wait_until(lambda: segments(replica.server).count(b"the end") == 10 and segments(replica.server).count(b"first") == 30)
    if rng.random() < 0.5:  # the writes come again, after a partial resync
        assert replica("CLIENT", "KILL", "TYPE", "master") == 1
        wait_until(lambda: syncs(primary) == (1, 1))
        wait_for_info(replica, "replication", "master_link_status", "up")
    start, end = int(info(replica, "slave_repl_offset")), int(info(primary, "master_repl_offset"))
    replica.pipeline("BGREWRITEAOF" if rng.random() < 0.5 else "PING", "CLIENT UNPAUSE")
    target = rng.randrange(start, end)
    while int(info(replica, "slave_repl_offset")) < target:
        pass
    replica.server.kill()
    assert connect(replica.server.start(args=AS_PRIMARY))("DEBUG", "DIGEST") == digests[-1]
