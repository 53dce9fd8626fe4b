"""What a full sync does to a replica's memory and files, and how a replica repairs itself."""

import random
import time
from concurrent import futures

import pytest
from support.memory import growth_below

from support.cluster import Node, meet
from support.failpoints import failpoint_program
from support.fake_primary import REPLID, make_rdb
from support.replica import (catch_up, fake, files, follow, follow_fake, node, offer, restart, wait_for_failures,  # noqa: F401
                             wait_for_link)
from support.replication import PEERS, info
from support.resp import Error, info_dict
from support.server import REDIS
from support.wait import let_time_pass, wait_for_info, wait_until

SHARD_COUNTS = [1, 4, 16]
SMALL_IS_LARGE = {"loading_process_events_interval_bytes": 1024}
NEW = make_rdb(*[f"new{i}" for i in range(200)])
UNLOADABLE = make_rdb(*[f"new{i}" for i in range(200)], "new0")  # only a load finds the duplicate


# ---- memory ----

@pytest.mark.not_with("compress", reason="measures the memory of values")
@pytest.mark.axes("shard_count")
@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_a_full_sync_needs_memory_for_one_data_set(node, shard_count):
    """Redis 8.8 frees the old data before it loads the file, and first ends a BGSAVE, which would keep that data."""
    data_bytes = 48 << 20
    primary = node(shards=2, rdbcompression="no")
    replica = node(shards=shard_count, rdb_key_save_delay=1000000, rdb_del_sync_files="yes")
    primary("DEBUG", "POPULATE", data_bytes // 4000, "key", 4000)
    follow(replica, primary)
    assert "started" in replica("BGSAVE")
    with growth_below(replica.server, data_bytes / 2):
        primary.pipeline("SET last 1", "DEBUG CHANGE-REPL-ID", "CLIENT KILL TYPE replica")
        wait_for_info(primary, "stats", "sync_full", 2)
        catch_up(primary, replica)
    assert replica("GET", "last") == b"1"


def test_a_fast_primary_does_not_inflate_the_buffers_of_a_transfer(node, fake):
    """Redis 8.8 reads the file in small pieces."""
    replica = node(shards=1, rdb_del_sync_files="yes")
    with growth_below(replica.server, 12 << 20):
        offer(replica, fake, bytes(64 << 20))
        wait_for_failures(replica, 1)


def test_the_default_stream_buffer_is_small_until_that_costs_a_link(node, fake):
    def buffered_peak(least_bytes):
        replica("DEBUG", "FAILPOINT", "snapshot_fsync", "hang")
        fake.accept()
        fake.send_rdb()
        with futures.ThreadPoolExecutor(1) as thread:
            sending = thread.submit(fake.apply, *["SET k " + "x" * 100_000] * 120)
            wait_until(lambda: int(info(replica, "replica_full_sync_buffer_size")) >= least_bytes)
            futures.wait([sending], timeout=0.2)  # time to read on
            replica("DEBUG", "FAILPOINT", "snapshot_fsync", "off")
            sending.result()
        return int(info(replica, "replica_full_sync_buffer_peak"))

    replica = node(failpoint_program(), shards=1, replicaof=["127.0.0.1", fake.port])
    assert buffered_peak(1 << 20) < 8 << 20
    assert buffered_peak(10 << 20) >= 10 << 20


@pytest.mark.parametrize("rdb, reason", [
    (NEW[:-30], "cannot load"), (NEW + b"x", "length"), (NEW[:-1] + b"x", "checksum"),
    (NEW[:-9] + b"\xfe\x20\x00\x01k\x01v" + NEW[-9:], "databases"), (NEW[:-9] + b"\x07\x01k\x01\x00" + NEW[-9:], "module"),
    (NEW[:-9] + b"\xf5\x03bad" + NEW[-9:], "metadata")], ids=lambda value: value if isinstance(value, str) else "")
def test_the_file_is_verified_before_the_old_data_is_freed(node, fake, rdb, reason):
    """Redis 8.8 is left empty."""
    replica = node(**SMALL_IS_LARGE)
    replica.pipeline("SET a old", "SAVE")
    offer(replica, fake, rdb)
    wait_for_failures(replica, 1)
    assert reason in info(replica, "master_link_error")
    assert (replica.do("GET a"), files(replica), restart(replica).do("KEYS *")) == (b"old", ["dump.rdb"], [b"a"])


@pytest.mark.axes("mode", "persistence")
@pytest.mark.parametrize("mode, persistence", [("disabled", {"save": "1 0"}), ("flushdb", {"appendonly": "yes"})])
def test_a_load_that_fails_after_the_flush_leaves_the_old_files(node, fake, mode, persistence):
    replica = node(repl_diskless_load=mode, **persistence, **SMALL_IS_LARGE)
    replica.pipeline("SET a old", "SAVE")
    offer(replica, fake, UNLOADABLE)
    fake.accept()  # a second later, when a save point is due
    fake.send_rdb(b"garbage")
    wait_for_failures(replica, 2)
    assert (replica("DBSIZE"), info(replica, "slave_priority")) == (0, "0")
    assert replica.server.terminate() == 0
    assert replica.server.start().client().do("KEYS *") == [b"a"]


def test_no_command_saves_an_emptied_replica_over_its_old_files(node, fake):
    """A backup job may send these at any time. Redis 8.8 exits when it cannot load the file."""
    replica = node(save="900 1", replica_read_only="no", **SMALL_IS_LARGE)
    replica.pipeline("SET a old", "SAVE")
    offer(replica, fake, UNLOADABLE)
    wait_for_failures(replica, 1)
    for reply in replica.pipeline("SAVE", "BGSAVE", "BGSAVE SCHEDULE", "BGREWRITEAOF"):
        assert isinstance(reply, Error) and "emptied this replica" in str(reply)
    assert replica.pipeline("FLUSHALL", "CONFIG SET shutdown-on-sigterm save") == ["OK", "OK"]
    assert replica.server.terminate() == 0
    assert replica.server.start().client().do("KEYS *") == [b"a"]


@pytest.mark.axes("remedy")
@pytest.mark.parametrize("remedy", ["sync", "promotion"])
def test_persistence_continues_after_a_load_has_failed(node, fake, remedy):
    replica = node(appendonly="yes", **SMALL_IS_LARGE)
    replica.do("SET a old")
    offer(replica, fake, UNLOADABLE)
    wait_for_failures(replica, 1)
    if remedy == "sync":
        fake.accept()
        fake.send_rdb()
        fake.apply("SET b new")
    else:
        assert "emptied this replica" in str(replica.do("REPLICAOF NO ONE"))
        assert replica.pipeline("CONFIG SET repl-diskless-load flushdb", "REPLICAOF NO ONE", "SET b new") == ["OK"] * 3
    assert replica.server.terminate() == 0
    assert replica.server.start().client().do("KEYS *") == [b"b"]


@pytest.mark.axes("shard_count")
@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_a_manual_cluster_failover_does_not_promote_an_emptied_replica(new_server, fake, shard_count):
    """Redis 8.8 exits when it cannot load the file."""
    primary = Node(new_server, {"cluster-announce-port": fake.port})
    replica = Node(new_server, {"loading-process-events-interval-bytes": 1024}, shard_count)
    assert primary("CLUSTER", "ADDSLOTSRANGE", 0, 16383) == "OK"
    meet([primary, replica])
    assert replica("CLUSTER", "REPLICATE", primary.id) == "OK"
    fake.accept()
    fake.send_rdb(make_rdb("old"))
    wait_for_link(replica)
    fake.accept()
    fake.send_rdb(UNLOADABLE)
    wait_until(lambda: "The old data has been freed" in replica.server.log() and replica("DBSIZE") == 0)
    for mode in ("FORCE", "TAKEOVER", ""):
        assert "emptied this replica" in str(replica.client.do(f"CLUSTER FAILOVER {mode}"))
    assert "emptied this replica" in str(replica.client.pipeline("MULTI", "CLUSTER FAILOVER TAKEOVER", "EXEC")[-1])
    assert replica.client.pipeline("CONFIG SET repl-diskless-load flushdb", "CLUSTER FAILOVER TAKEOVER") == ["OK", "OK"]
    wait_until(lambda: "without the data that was freed" in replica.server.log())


# ---- the snapshot ----

@pytest.mark.axes("shard_count", "peer")
@pytest.mark.parametrize("peer, shard_count", [*[(None, count) for count in SHARD_COUNTS], *[(peer, 4) for peer in PEERS]])
def test_the_received_snapshot_is_kept_with_its_position(node, peer, shard_count):
    """As in Redis 8.8, a replica that crashes after a full sync has its data, and continues with a partial resync."""
    primary, replica = node(peer, repl_diskless_sync="yes"), node(shards=shard_count, save="900 1")
    replica.pipeline("DEBUG POPULATE 7 old", "SAVE")
    primary.do("DEBUG POPULATE 1000")
    follow(replica, primary)
    primary.pipeline("SELECT 2", "INCR a")
    catch_up(primary, replica)
    replica = restart(replica)
    assert (replica("DBSIZE"), files(replica)) == (1000, ["dump.rdb"])
    replica = restart(replica, replicaof=["127.0.0.1", primary.server.port])
    catch_up(primary, replica)
    assert (replica.pipeline("SELECT 2", "GET a")[1], info(primary, "sync_full")) == (b"1", "1")


def test_keys_that_expired_in_the_kept_snapshot_are_deleted_through_the_stream(node):
    """As in Redis 8.8, a server that continues from the file must not skip them: the other replicas still have them."""
    primary = node(shards=1)
    primary.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", "SET a 1 PX 1")
    replica = follow(node(shards=1), primary)
    offset = int(info(replica, "master_repl_offset"))
    promoted = restart(replica)
    wait_for_info(promoted, "stats", "expired_keys", 1)
    wait_until(lambda: int(info(promoted, "master_repl_offset")) > offset)


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", PEERS)
def test_a_stock_server_continues_from_the_kept_snapshot(node, fake, peer):
    replica, stock = node(), node(peer)
    offer(replica, fake, NEW)
    fake.apply()
    (stock.server.data_dir / "dump.rdb").write_bytes((replica.server.data_dir / "dump.rdb").read_bytes())
    replica.server.kill()
    stock = restart(stock, replicaof=["127.0.0.1", fake.port])
    assert (stock("DBSIZE"), info(stock, "master_replid"), info(stock, "master_repl_offset")) == (200, REPLID, "1000")


@pytest.mark.parametrize("program", [None, REDIS])
@pytest.mark.parametrize("save, expected", [("", []), ("900 1", ["dump.rdb"])])
def test_rdb_del_sync_files_applies_only_without_persistence(node, program, save, expected):
    replica = node(program, rdb_del_sync_files="yes", save=save)
    replica("SAVE")
    follow(replica, node(shards=1))
    assert files(replica) == expected


@pytest.mark.axes("args")
@pytest.mark.parametrize("args", [{}, SMALL_IS_LARGE])
def test_an_older_save_does_not_replace_the_received_snapshot(node, fake, args):
    replica = node(rdb_key_save_delay=100000000, **args)
    assert "started" in replica.pipeline("SET a old", "BGSAVE")[1]
    offer(replica, fake, NEW)
    fake.apply()
    replica.do("CONFIG SET rdb-key-save-delay 0")
    wait_for_info(replica, "persistence", "rdb_bgsave_in_progress", 0)
    assert (info(replica, "rdb_last_bgsave_status"), files(replica), restart(replica)("DBSIZE")) == ("ok", ["dump.rdb"], 200)


@pytest.mark.axes("point")
@pytest.mark.parametrize("point", ["snapshot_write", "snapshot_fsync"])
def test_a_full_disk_keeps_the_old_data_and_the_sync_is_repeated(node, fake, point):
    replica = node(failpoint_program(), **SMALL_IS_LARGE)
    assert replica.pipeline("SET a old", "SAVE", f"DEBUG FAILPOINT {point} enospc") == ["OK"] * 3
    offer(replica, fake, NEW)
    wait_for_failures(replica, 1)
    assert f"{replica.server.data_dir}: No space left on device; free some space" in info(replica, "master_link_error")
    assert (replica.do("GET a"), files(replica)) == (b"old", ["dump.rdb"])
    replica("DEBUG", "FAILPOINT", point, "off")
    fake.accept()
    fake.send_rdb(NEW)
    fake.apply()
    assert replica("DBSIZE") == 200


def test_a_snapshot_that_cannot_be_kept_does_not_fail_the_sync(node, fake):
    replica = node()
    (replica.server.data_dir / "dump.rdb").mkdir()
    offer(replica, fake, NEW)
    fake.apply()
    assert (replica("DBSIZE"), files(replica)) == (200, ["dump.rdb"])
    assert int(info(replica, "rdb_changes_since_last_save")) >= 200
    wait_until(lambda: "dump.rdb: Is a directory" in replica.server.log())


@pytest.mark.axes("persistence")
@pytest.mark.parametrize("persistence", [{"save": "1 0"}, {"appendonly": "yes"}])
def test_a_crash_during_a_full_sync_restores_the_old_or_the_new_data(node, persistence, seed, long):
    rng, primary = random.Random(seed), node(shards=2)
    primary.do("DEBUG POPULATE 3000 new")
    replica = node(key_load_delay=-30, rdb_key_save_delay=-30, **persistence, **SMALL_IS_LARGE)
    began = time.monotonic()
    follow(replica, primary)
    seconds = time.monotonic() - began
    for _ in range(int(5 * long)):
        replica.pipeline("REPLICAOF NO ONE", "FLUSHALL", ("MSET", *[f"old{i // 2}" for i in range(200)]))
        wait_until(lambda: replica("SAVE") == "OK" and info(replica, "aof_rewrite_in_progress") == "0")
        replica("REPLICAOF", "127.0.0.1", primary.server.port)
        let_time_pass(rng.uniform(0, 1.5 * seconds), "the kill comes at a random moment")
        replica = restart(replica)
        keys = replica("KEYS", "*")
        assert (len(keys), {key[:3] for key in keys}) in [(100, {b"old"}), (3000, {b"new"})]


# ---- what clients see ----

@pytest.mark.axes("shard_count", "mode")
@pytest.mark.parametrize("shard_count, mode", [(1, "disabled"), (4, "disabled"), (16, "disabled"), (4, "flushdb"), (4, "swapdb")])
def test_a_small_full_sync_causes_no_loading_reply(node, fake, shard_count, mode):
    """Redis 8.8 answers no client while it loads less than loading-process-events-interval-bytes."""
    replica = node(shards=shard_count, appendonly="yes", repl_diskless_load=mode, key_load_delay=20000)
    offer(replica, fake, make_rdb("a", "b", "c"))
    while (count := replica("DBSIZE")) != 3:
        assert count == 0


def test_readers_see_the_old_data_loading_or_the_new_data(node, long):
    primary, replica = node(shards=1), node(shards=4, **SMALL_IS_LARGE)
    primary.do("DEBUG POPULATE 200")
    follow(replica, primary)
    readers = [replica.server.client() for _ in range(4)]
    for _ in range(int(10 * long)):
        primary.pipeline("DEBUG CHANGE-REPL-ID", "CLIENT KILL TYPE replica")
        replid = info(primary, "master_replid")
        while info(replica, "master_replid") != replid:
            for reader in readers:
                reader.send_raw(b"EXISTS key:1 key:2 key:3 key:4\r\n" * 50)
            for reply in [reader.reply() for reader in readers for _ in range(50)]:
                assert reply.code == "LOADING" if isinstance(reply, Error) else reply == 4
        wait_for_link(replica)


# ---- failed commands ----

@pytest.mark.axes("shard_count")
@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_a_replica_resynchronizes_after_a_failed_command(node, shard_count):
    """Redis 8.8 skips the RENAME and continues, without the key."""
    primary = node()
    primary.do("SET tmp 1")
    replica = follow(node(shards=shard_count), primary)
    replica.pipeline("CONFIG SET replica-read-only no", "DEL tmp", "CONFIG SET replica-read-only yes")
    primary.pipeline("RENAME tmp live", "SET later 1")
    catch_up(primary, replica, may_fail=True)
    assert (replica.do("MGET live later"), info(replica, "slave_priority")) == ([b"1", b"1"], "100")


def test_repeated_failures_double_the_delay_until_replicaof_is_repeated(node, fake):
    replica = follow_fake(node(), fake)
    for failures, delay in [(1, 1), (2, 2)]:
        began = time.monotonic()
        fake.send("NOSUCH")
        list(iter(fake.read, None))
        assert fake.accept() == ["?", "-1"]
        assert time.monotonic() - began > delay - 0.01
        state = info_dict(replica("INFO"))
        assert (state["master_link_failures"], state["master_link_stopped"], state["slave_priority"]) == (str(failures), "0", "0")
        assert "NOSUCH" in state["master_link_error"]
        fake.send_rdb()
        fake.apply()
    fake.listener.close()
    fake.send("NOSUCH")
    wait_until(lambda: "failure 3 in a row: the next attempt to synchronize is in 4 s" in replica.server.log())
    wait_until(lambda: 0 < int(info(replica, "master_link_retry_in_seconds")) <= 4)
    wait_until(lambda: replica("REPLICAOF", "127.0.0.1", fake.port) == "OK")
    assert info(replica, "master_link_failures") == "0"


def test_the_link_error_is_not_a_list_of_fields(node, fake):
    """redis-py 4.3 raises an exception for the whole INFO if a value has ',' and '=' but is no such list."""
    replica = node()
    offer(replica, fake, NEW)
    fake.apply()
    fake.send("NO,SUCH=")
    wait_until(lambda: "NOSUCH" in info_dict(replica("INFO")).get("master_link_error", ""))
    assert not set(",=") & set(info(replica, "master_link_error"))
