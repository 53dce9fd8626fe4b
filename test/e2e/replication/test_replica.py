"""Basalt as a replica. Replies and wire behaviour are those of Redis 7.0.15 and 8.8.0, except that a failed command ends the link."""

import hashlib
import random
import re
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from support import peer_writes
from support.cold import COMPRESS_ALL
from support.no_reply import has_no_reply, send_and_confirm
from support.failpoints import failpoint_program
from support.fake_primary import EMPTY_RDB, REPLID, CuttingProxy, make_rdb
from support.guides import code_blocks
from support.replica import catch_up, connect, fake, follow, follow_fake, node, wait_for_link  # noqa: F401
from support.replication import FIELD_TTL_WRITES, NEWER_PEERS, PEERS, WRITES, RawReplica, Workload, assert_equal_data, info, replicate_from
from support.resp import Error, info_dict
from support.sample_data import commands_of, fill
from support.server import REDIS
from support.wait import suspend, suspended, wait_for_info, wait_until

LARGE_RDB = make_rdb(*[f"k{i}" for i in range(70000)])  # above loading-process-events-interval-bytes
LIBRARY = "#!lua name=%s\nredis.register_function('f', function() return 7 end)"
READONLY = "READONLY You can't write against a read only replica."


def assert_converges(primary, *replicas, reference=None):
    for db in range(3):
        primary("SELECT", db)
        wait_until(lambda: all(ttl == -1 or ttl > 1000 for ttl in primary.pipeline(*[("PTTL", key) for key in primary("KEYS", "*")])))
    catch_up(primary, *replicas, *filter(None, [reference]))
    for replica in replicas:
        assert_equal_data(reference or primary, replica)


def writes_for(primary):
    """The workload's commands that this server knows."""
    sample = Workload(random.Random(0), [])
    return [line for line in WRITES + FIELD_TTL_WRITES if not re.search("syntax|unknown", str(primary.do(line.format_map(sample))))]


# ---- equal data ----

@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer, setup", [pytest.param(None, "7 io_uring yes", marks=pytest.mark.smoke), (None, "1 epoll no"),
                                         *[(peer, "4 io_uring no") for peer in PEERS]])
def test_random_writes_with_links_cut_at_random_bytes(node, peer, setup, seed, long):
    """A chained replica does its full sync during the writes. Stock primaries do not propagate all consumer group state, so the
    reference for them is their own replica."""
    shards, backend, aof = setup.split()
    primary, replica, chained = node(peer), node(shards=int(shards), backend=backend, appendonly=aof), node(shards=2)
    writes = writes_for(primary)
    reference = follow(node(peer), primary) if peer else None
    writers = [(Workload(random.Random(seed + i), writes), primary.server.client()) for i in range(3)]
    with closing(CuttingProxy(primary.server.port, random.Random(seed))) as proxy, ThreadPoolExecutor(3) as threads:
        replica("REPLICAOF", "localhost", proxy.port)
        wait_for_link(replica)
        for turn in range(int(3 * long)):
            proxy.set_cutting(turn % 3 != 0)
            running = threads.map(lambda writer: [writer[0].run_pipeline(writer[1]) for _ in range(12)], writers)
            if not proxy.is_cutting:
                chained("REPLICAOF", "NO", "ONE")
                follow(chained, replica)
            list(running)
            assert_converges(primary, replica, chained, reference=reference)
        assert aof == "no" or primary("WAITAOF", 0, 1, 0) == [0, 1]
    assert info(primary, "sync_full") == ("2" if peer else "1") and int(info(primary, "sync_partial_ok")) > 2
    if aof == "yes":
        replica.server.kill()
        assert_equal_data(primary, replica.server.start().client())


@pytest.mark.parametrize("peer", [None, *PEERS])
def test_all_encodings_arrive_by_stream_and_by_snapshot(node, peer):
    primary = node(peer)
    early, late = follow(node(rename_command=["RPUSH", ""], proto_max_bulk_len="1mb"), primary), node(shards=5, repl_diskless_load="swapdb" if peer else "flushdb")
    fill(primary, commands_of(primary) & commands_of(late))
    primary("FUNCTION", "LOAD", LIBRARY % "new")
    primary("SET", "above the read-ahead limit", random.randbytes(9_000_000))
    late.pipeline(("FUNCTION", "LOAD", LIBRARY % "old"), "SET old 1")
    primary.do("CONFIG SET repl-diskless-sync yes")
    assert_converges(primary, early, follow(late, primary))


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", NEWER_PEERS)
def test_the_command_forms_of_newer_primaries(node, peer):
    primary = node(peer)
    replica = follow(node(), primary)
    scenarios = peer_writes.COMMON + (peer_writes.REDIS if "xnack" in commands_of(primary) else peer_writes.VALKEY)
    peer_writes.run_scenarios(primary, [scenario for scenario in scenarios if "XIDMPRECORD" not in scenario])
    assert_converges(primary, replica)


def test_readers_see_whole_transactions_in_order(node, fake):
    replica = follow_fake(node(shards=4), fake)
    fake.apply("MSET a 0 b 0 c 0 d 0")
    fake.send(*["MULTI", "INCR a", "INCR b", "EXEC", "INCR c", "INCR d"] * 1000)
    d = 0
    while d < 1000:
        a, b, c, d = map(int, replica.do("MGET a b c d"))
        assert a == b >= c >= d >= a - 1


def test_a_chained_replica_stays_attached_until_a_full_sync_replaces_the_data(node, fake):
    replica = follow_fake(node(), fake)
    chained = follow(node(), replica)
    fake.apply("SET a 1")
    catch_up(replica, chained)
    fake.accept()
    fake.send_rdb(EMPTY_RDB[:-1], len(EMPTY_RDB))
    wait_for_info(replica, "replication", "master_sync_in_progress", 1)
    assert info(replica, "connected_slaves") == "1"
    fake.sock.sendall(EMPTY_RDB[-1:])
    wait_until(lambda: chained("DBSIZE") == 0)


def test_a_chained_replica_continues_in_the_selected_database(node, fake):
    replica = follow_fake(node(), fake)
    fake.apply("SELECT 2")
    chained = [follow(node(program), replica) for program in (None, REDIS)]
    fake.apply("SET k v")
    assert_converges(replica, *chained)


# ---- faults ----

@pytest.mark.axes("mode")
@pytest.mark.parametrize("mode", ["disabled", "swapdb"])
def test_a_bad_transfer_keeps_the_old_data(node, fake, mode):
    replica = node(repl_diskless_load=mode, appendonly="yes")
    replica.pipeline("MSET a new-value b 2 c 3", ("FUNCTION", "LOAD", LIBRARY % "new"), "SAVE")
    rdb = (replica.server.data_dir / "dump.rdb").read_bytes()
    replica.pipeline("FLUSHALL", "FUNCTION FLUSH", "SET a old")
    for data, size, reason in [(rdb[:-20], len(rdb), "connection lost"), (rdb[:-20], None, "cannot load"), (b"", None, "cannot load"),
                               (rdb.replace(b"new-value", b"bad-value"), None, "checksum"), (rdb + b"x", None, "length")]:
        replica("REPLICAOF", "127.0.0.1", fake.port)
        fake.accept()
        fake.send_rdb(data, size)
        if size:
            wait_until(lambda: info_dict(replica("INFO")).get("master_sync_left_bytes") == "20")
            assert replica("ROLE") == [b"slave", b"127.0.0.1", fake.port, b"sync", -1]
            fake.hang_up()
        wait_until(lambda: reason in info(replica, "master_link_error"))
        wait_until(lambda: replica.do("REPLICAOF NO ONE") == "OK")
        assert replica.pipeline("GET a", "DBSIZE", "FUNCTION LIST") == [b"old", 1, []]
    replica.server.kill()
    assert replica.server.start().client().do("MGET a b") == [b"old", None]


@pytest.mark.parametrize("lines, reason", [(["MULTI", "SET a 2", "GRAPH.QUERY j word", "EXEC"], "GRAPH.QUERY"), (["LPUSH a 1"], "WRONGTYPE"),
                                           (["MULTI", "SET b 1", "LPUSH a 1", "EXEC"], "WRONGTYPE"), (["SHUTDOWN"], "SHUTDOWN"),
                                           (["SELECT 99", "SET a 2"], "DB index")])
def test_a_failed_command_stops_the_link_unacknowledged(node, fake, lines, reason):
    replica = follow_fake(node(propagation_error_behavior="stop"), fake)
    fake.apply("SET a 1")
    good = fake.offset
    fake.send(*lines, "REPLCONF GETACK *")
    assert all(int(ack[2]) == good for ack in iter(fake.read, None))
    wait_for_info(replica, "replication", "master_link_stopped", 1)
    assert reason in info(replica, "master_link_error")
    wait_until(lambda: reason in replica.server.log())
    assert (replica.do("GET a"), info(replica, "slave_repl_offset"), info(replica, "slave_priority")) == (b"1", str(good), "0")
    assert replica("REPLICAOF", "127.0.0.1", fake.port) == "OK"
    assert fake.accept() == ["?", "-1"]
    assert info(replica, "slave_priority") == "0"
    fake.send_rdb()
    fake.apply()
    assert info(replica, "slave_priority") == "100"


@pytest.mark.parametrize("program", [None, REDIS])
def test_a_write_to_a_missing_database_stops_the_link_and_names_the_directive(node, program):
    """Basalt sends shard streams, and Redis 8.8 the standard stream."""
    primary, replica = node(program), node(databases=2, propagation_error_behavior="stop")
    for lines in (["SELECT 2", "SET b 1"], ["SELECT 2", "FLUSHDB"], ["MOVE a 2"], ["COPY a b DB 2"], ["SWAPDB 0 2"],
                  ["MULTI", "SET b 1", "SELECT 2", "SET c 1", "EXEC"]):
        primary.pipeline("SELECT 0", "FLUSHALL", "SET a 1")
        replicate_from(replica, primary.server.port)
        primary.pipeline(*lines)
        wait_until(lambda: info(replica, "master_link_status") == "down")
        assert "as many `databases` as the primary" in wait_until(lambda: info_dict(replica("INFO")).get("master_link_error")), lines
        wait_for_info(replica, "replication", "master_link_stopped", 1)
        wait_until(lambda: info(replica, "health_status") == "diverged")
        assert replica("KEYS", "*") == [b"a"], lines


def test_changes_to_the_script_cache_are_applied(node, fake):
    """Redis 6.2 propagates SCRIPT LOAD and SCRIPT FLUSH."""
    replica, sha = follow_fake(node(), fake), hashlib.sha1(b"return(7)").hexdigest()
    fake.apply("MULTI", "SCRIPT LOAD return(7)", "SET a 1", "EXEC")
    assert replica("EVALSHA", sha, 1, "a") == 7
    fake.apply("SCRIPT FLUSH")
    assert replica("SCRIPT", "EXISTS", sha) == [0]


def test_propagation_error_behavior(node, fake):
    """With `ignore`, Redis 8.8 loses the whole transaction for an unknown command, and one command for a run-time error."""
    replica = follow_fake(node(propagation_error_behavior="ignore"), fake)
    fake.apply("SET a 1", "GRAPH.QUERY j word", "MULTI", "INCR a", "NOSUCH", "EXEC", "MULTI", "LPUSH a 1", "INCR b", "EXEC")
    assert (replica.do("MGET a b"), info(replica, "unexpected_error_replies")) == ([b"1", b"1"], "4")
    assert "GRAPH.QUERY" in replica.server.log()
    fake.send("SELECT 99", "INCR a")
    wait_until(lambda: info_dict(replica("INFO")).get("master_link_failures") == "1")
    assert replica.pipeline("GET a", "CONFIG SET propagation-error-behavior panic-on-replicas") == [b"1", "OK"]
    fake.accept()
    fake.send_rdb()
    fake.send("RENAME missing b")
    assert replica.server.wait_for_exit() == 1 and "RENAME" in replica.server.log()


def test_the_stream_and_its_aof_are_exempt_from_proto_max_bulk_len(node, fake):
    replica = follow_fake(node(proto_max_bulk_len="1mb", appendonly="yes"), fake)
    wait_until(lambda: "FACK" in fake.read())
    fake.apply("SETRANGE a 2000000 x", "APPEND a y", "SETBIT b 16000000 1", "BITFIELD b SET u8 #2000001 1")
    replica.server.kill()
    assert replica.server.start().client().pipeline("STRLEN a", "STRLEN b") == [2000002] * 2


def test_resuming_drops_half_a_transaction_and_keeps_the_database(node, fake):
    replica = follow_fake(node(), fake)
    fake.apply("SELECT 1")
    good = fake.offset
    fake.send("MULTI", "SELECT 2", "INCR a")
    wait_for_info(replica, "replication", "slave_read_repl_offset", fake.offset)
    assert b"flags=Mx" in replica.do("CLIENT LIST TYPE master")
    assert replica.pipeline("CLIENT KILL TYPE normal", "CLIENT KILL TYPE master")[1] == 1
    assert fake.accept() == [REPLID, str(good + 1)]
    fake.offset = good
    fake.sock.sendall(b"+CONTINUE " + b"b" * 40 + b"\r\n")
    fake.apply("INCR a")
    assert (replica.pipeline("SELECT 1", "GET a")[1], info(replica, "master_replid2")) == (b"1", REPLID)
    fake.sock.sendall(b"not RESP\r\n")
    list(iter(fake.read, None))
    assert fake.accept() == ["?", "-1"]


def test_flushdb_mode_forgets_the_history_with_the_data(node, fake):
    replica = follow_fake(node(repl_diskless_load="flushdb", appendonly="yes"), fake)
    fake.apply("SET a 1")
    assert fake.accept()[0] == REPLID
    fake.send_rdb(LARGE_RDB + b"garbage")
    list(iter(fake.read, None))
    assert (fake.accept(), replica("DBSIZE")) == (["?", "-1"], 0)


@pytest.mark.parametrize("persistence", [{"save": "3600 1"}, {"appendonly": "yes"}])
def test_a_replica_resumes_after_a_clean_restart(node, fake, persistence):
    replica = follow_fake(node(**persistence), fake)
    fake.apply("SELECT 2", "SET a 1 PXAT 1")
    assert replica.server.terminate() == 0
    replica = connect(replica.server.start(shards=2, args={"replicaof": ["127.0.0.1", fake.port]}))
    assert fake.accept() == [REPLID, str(fake.offset + 1)]
    fake.sock.sendall(b"+CONTINUE\r\n")
    fake.apply("PERSIST a")
    assert replica.pipeline("SELECT 2", "GET a")[1] == b"1"


def test_shutdown_waits_for_the_aof_rewrite_after_a_full_sync(node):
    primary = node()
    primary.do("SET a 1")
    replica = follow(node(appendonly="yes", rdb_key_save_delay=100000000), primary)
    replica.server.process.terminate()
    wait_until(lambda: "Waiting for the AOF rewrite" in replica.server.log())
    replica.send("CONFIG", "SET", "rdb-key-save-delay", 0)
    assert replica.server.wait_for_exit() == 0
    assert replica.server.start().client().do("GET a") == b"1"


@pytest.mark.parametrize("mode, has_keys, field", [("on-empty-db", False, "loading"), ("swapdb", True, "loading"),
                                                   ("on-empty-db", True, None)])
def test_a_diskless_load_starts_before_the_transfer_ends_and_needs_no_file(node, fake, tmp_path, mode, has_keys, field):
    replica = node(repl_diskless_load=mode, enable_protected_configs="yes")
    replica.pipeline(("CONFIG", "SET", "dir", str(tmp_path)), "SET a 1" if has_keys else "PING")
    tmp_path.rmdir()
    replica("REPLICAOF", "127.0.0.1", fake.port)
    fake.accept()
    fake.send_rdb(LARGE_RDB[:-1], len(LARGE_RDB))
    if field is None:
        wait_until(lambda: "cannot write a temporary file" in info(replica, "master_link_error"))
        return
    wait_for_info(replica, "persistence", field, 1)
    fake.sock.sendall(LARGE_RDB[-1:])
    fake.apply()
    assert replica("DBSIZE") == 70000


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", [None, REDIS])
def test_a_loading_replica_buffers_the_stream_up_to_its_limit(node, peer):
    primary, replica = node(peer, repl_diskless_sync="yes"), node(key_load_delay=2000, replica_full_sync_buffer_limit="10mb")
    primary.do("DEBUG POPULATE 100000")
    replica("REPLICAOF", "127.0.0.1", primary.server.port)
    wait_for_info(replica, "persistence", "loading", 1)
    primary.pipeline(*[("SET", "k", "x" * 1_000_000)] * 24)
    wait_until(lambda: int(info(replica, "replica_full_sync_buffer_size")) >= 10 << 20)
    assert all(int(info(replica, "replica_full_sync_buffer_peak")) < 20 << 20 for _ in range(30))
    assert primary("WAIT", 1, 1) == 0


@pytest.mark.parametrize("line, capable", [
    ("SET a 1 IFEQ 2", "valkey redis"), ("MSETEX 1 a 1", "valkey redis"), ("DELEX a", "redis"), ("DELIFEQ a 1", "valkey"),
    ("HPEXPIREAT h 1 FIELDS 1 f GT", "redis"), ("XADD s MINID = 0-1 ACKED 1-1 f v", "redis"), ("XADD s 1-1 acked v", "old valkey redis")])
def test_a_chained_replica_is_dropped_before_a_command_that_it_lacks(node, fake, line, capable):
    replica = follow_fake(node(shards=1, repl_redis8_version="8.8"), fake)
    brands = {"old": (), "valkey": ("version", "9.1.0"), "redis": ("capa", "rdb-channel-repl"), "basalt": ("capa", "basalt-0.2")}
    chained = {name: RawReplica(replica.server, REPLID, fake.offset + 1, options) for name, options in brands.items()}
    fake.apply("MULTI", line, "EXEC")
    assert [name for name, raw in chained.items() if raw.file.readline()] == [*capable.split(), "basalt"]


@pytest.mark.parametrize("mode", ["disabled", "swapdb"])
def test_reads_and_shutdown_while_loading(node, fake, mode):
    """As in Redis, swapdb serves the old data only if the replication ID stays the same."""
    primary, replica = node(), node(repl_diskless_load=mode, key_load_delay=5000)
    primary.pipeline("DEBUG POPULATE 30000", "SAVE")
    follow_fake(replica, fake)
    fake.apply("SET a old")
    fake.accept()
    fake.send_rdb((primary.server.data_dir / "dump.rdb").read_bytes())
    wait_for_info(replica, "persistence", "async_loading" if mode == "swapdb" else "loading", 1)
    if mode == "swapdb":
        assert replica.pipeline("GET a", "REPLICAOF NO ONE", "DBSIZE") == [b"old", "OK", 1]
    else:
        assert replica.do("GET a").code == "LOADING"
    assert replica.server.terminate() == 0


def test_a_busy_script_delays_the_stream_without_breaking_it(node, fake):
    replica = follow_fake(node(busy_reply_threshold=10), fake)
    replica.server.client().send("EVAL", "while true do end", 1, "a")
    wait_until(lambda: isinstance(replica("PING"), Error))
    fake.send("INCR a", "INCR b", "INCR c")
    assert replica.pipeline("PING")[0].code == "BUSY" and replica.do("SCRIPT KILL") == "OK"
    fake.apply()
    assert replica.do("MGET a b c") == [b"1"] * 3


def test_the_stream_continues_after_an_aof_error(node, fake):
    replica = follow_fake(node(failpoint_program(), appendonly="yes", appendfsync="always"), fake)
    wait_for_info(replica, "persistence", "aof_rewrite_in_progress", 0)
    assert replica("DEBUG", "FAILPOINT", "aof_write", "enospc") == "OK"
    fake.send("INCR a", "INCR b")
    wait_for_info(replica, "persistence", "aof_last_write_status", "err")
    fake.send("INCR a")
    replica("DEBUG", "FAILPOINT", "aof_write", "off")
    fake.apply("INCR b")
    assert replica.do("MGET a b") == [b"2", b"2"]


def test_the_rewrite_after_a_full_sync_counts_for_waitaof_under_appendfsync_no(node):
    primary, replica = node(), node(appendonly="yes", appendfsync="no")
    primary.do("SET a 1")
    follow(replica, primary)
    assert primary.do("WAITAOF 0 1 0") == [0, 1]
    replica.server.kill()
    assert replica.server.start().client().do("GET a") == b"1"


def test_one_fsync_confirms_a_write_that_has_followed_an_unconfirmed_one(node, fake):
    replica = node(shards=1, appendonly="yes", appendfsync="no")
    replica("REPLICAOF", "127.0.0.1", fake.port)
    fake.accept()
    fake.send_rdb()
    loaded = ["FACK", str(fake.offset)]
    wait_until(lambda: fake.read()[3:] == loaded)
    fake.apply("SET a 1")
    fake.apply("SET b 1")
    assert replica("CONFIG", "SET", "appendfsync", "always") == "OK"
    while (fsynced := fake.read()[3:]) == loaded:
        pass
    assert fsynced == ["FACK", str(fake.offset)]


@pytest.mark.axes("mode")
@pytest.mark.parametrize("mode", ["on-empty-db", "flushdb"])
@pytest.mark.parametrize("before, after", [("no", "yes"), ("yes", "no")])
def test_appendonly_can_change_while_a_full_sync_loads(node, fake, mode, before, after):
    replica = node(repl_diskless_load=mode, appendonly=before, loading_process_events_interval_bytes=1024)
    replica.pipeline("SET a 1", "DEBUG POPULATE 200", "SAVE", "FLUSHALL", f"REPLICAOF 127.0.0.1 {fake.port}")
    file = replica.server.data_dir / "dump.rdb"
    rdb = file.read_bytes()
    file.unlink()
    fake.accept()
    fake.send_rdb(rdb[:-1], len(rdb))
    wait_for_info(replica, "persistence", "loading", 1)
    assert replica("CONFIG", "SET", "appendonly", after) == "OK"
    fake.sock.sendall(rdb[-1:])
    fake.apply("INCR a")
    assert info(replica, "aof_enabled") == str(int(after == "yes"))
    if after == "yes":
        wait_until(lambda: fake.read()[3:] == ["FACK", str(fake.offset)])
        replica.server.kill()
        assert replica.server.start(args={"appendonly": "yes"}).client().do("GET a") == b"2"


def test_authentication(node):
    primary = node(REDIS)
    primary.pipeline("ACL SETUSER copy on >secret +psync +replconf +ping", "CONFIG SET requirepass other")
    replica = node(replicaof=["127.0.0.1", primary.server.port])
    wait_until(lambda: "masterauth" in info(replica, "master_link_error"))
    replica.pipeline("CONFIG SET masteruser copy masterauth secret", "ACL SETUSER default -set")
    wait_for_link(replica)
    primary.do("SET a 1")
    assert_converges(primary, replica)


# ---- what clients see ----

def test_only_the_primary_expires_and_evicts(node, fake):
    replica = follow_fake(node(maxmemory=1, maxmemory_policy="allkeys-random"), fake)
    fake.apply("SET a 1 PXAT 1", "HSETEX h PXAT 1 FIELDS 1 f 1", "PFADD p x", "PEXPIREAT p 1")
    assert replica.pipeline("GET a", "HGET h f", "PFCOUNT p", "KEYS a", "HRANDFIELD h", "DBSIZE") == [None, None, 0, [], None, 3]
    replica.pipeline("PFCOUNT p a b", "MULTI", "PFCOUNT p", "GET a", "GET b", "EXEC", "WATCH a", "RANDOMKEY", "DEBUG RELOAD")
    fake.apply("INCR a", "RENAME a b", "PERSIST b", "HINCRBY h f 1", "HPERSIST h FIELDS 1 f")
    assert replica.pipeline("GET b", "HGET h f", "DBSIZE") == [b"2", b"2", 3]
    replica.pipeline("CONFIG SET maxmemory 0", "REPLICAOF NO ONE")
    wait_until(lambda: replica("DBSIZE") == 2)


@pytest.mark.parametrize("args", [{}, COMPRESS_ALL], ids=["plain", "compressed"])
def test_a_writable_replica_expires_only_what_its_clients_wrote(node, fake, args):
    replica = follow_fake(node(replica_read_only="no", **args), fake)
    replica.pipeline("SET {a}taken 1 EX 1000", "SET b 1", "SADD c 1")
    fake.apply("SET {a}theirs 1 PXAT 1", "PEXPIREAT {a}taken 1")
    replica.pipeline("SET a 1 PX 1", "PEXPIRE b 1", "HSETEX h PX 1 FIELDS 1 f 1", "MULTI", "PEXPIRE c 1", "RENAME c d", "EXEC")
    wait_until(lambda: replica("DBSIZE") <= 2)
    fake.apply("PERSIST {a}theirs", "PERSIST {a}taken")
    assert replica.do("MGET {a}theirs {a}taken") == [b"1", b"1"]


def test_a_local_key_of_another_type_does_not_stop_the_link(node, fake):
    replica = follow_fake(node(replica_read_only="no"), fake)
    replica.do("SADD a 1")
    fake.apply("INCR a")
    assert info(replica, "unexpected_error_replies") == "1"


def test_a_replica_that_observes_maxmemory_evicts_and_refuses_nothing(node, fake):
    replica = follow_fake(node(replica_ignore_maxmemory="no", maxmemory=1), fake)
    fake.apply(*[f"SET {key} 1" for key in range(20)], "MULTI", "MSET a 1 b 1", "COPY a c", "EXEC")
    assert replica.pipeline("DBSIZE", "CONFIG SET maxmemory-policy allkeys-random") == [23, "OK"]
    wait_until(lambda: replica("DBSIZE") == 0)
    fake.apply("RENAME a b")
    assert (info(replica, "evicted_keys"), info(replica, "unexpected_error_replies")) == ("23", "1")


def test_read_only_and_stale_modes_match_redis(node, reference):
    def script(flags, body):
        return ("EVAL", ("" if flags is None else f"#!lua flags={flags}\n") + f"return {body}", 1, "a")
    scripts = [script(flags, body) for flags in (None, "", "no-writes", "no-writes,allow-stale")
               for body in ("1", "redis.call('get', KEYS[1])", "redis.call('set', KEYS[1], 2)")]
    probes = ["GET a", "SET a 3", "MSET a 1 b 2", "PING", "PUBLISH c m", "WAIT 0 1", "FUNCTION FLUSH", "MULTI", "DEL a", "EXEC", *scripts]

    def run(server):
        client, other = server.client(), server.client()
        replies = client.pipeline("SET a 1", "REPLICAOF h x", "FAILOVER", "FAILOVER ABORT")
        for queued, change in [("SET a 2", "SLAVEOF 127.0.0.1 1"), ("GET a", "CONFIG SET replica-serve-stale-data no"),
                               ("GET a", "CONFIG SET replica-serve-stale-data yes replica-read-only no")]:
            replies += other.pipeline("MULTI", queued) + client.pipeline(change, *probes, "REPLICAOF 127.0.0.1 1") + [other("EXEC")]
        return [reply.code if isinstance(reply, Error) else repr(reply) for reply in replies]
    assert run(node().server) == reference("modes", probes, run, args={})


def test_demotion_reaches_blocked_watching_and_tracking_clients(node, fake):
    replica = node()
    blocked, watching, tracking = replica.server.client(), replica.server.client(), replica.server.client(resp=3)
    watching.pipeline("SET a 1", "WATCH a")
    tracking.pipeline("CLIENT TRACKING ON", "GET a", "HELLO")
    blocked.send("BLPOP", "x", "y", 0)
    wait_for_info(replica, "clients", "blocked_clients", 1)
    follow_fake(replica, fake)
    assert blocked.reply().code == "UNBLOCKED" and blocked.is_closed()
    assert "rejected_calls=0,failed_calls=1" in info_dict(replica("INFO", "commandstats"))["cmdstat_blpop"]
    assert watching.pipeline("MULTI", "GET a", "EXEC")[2] is None
    assert tracking.read() == [b"invalidate", None]
    assert tracking("HELLO").as_dict()[b"role"] == b"replica"
    watching.send("XREAD", "BLOCK", 0, "STREAMS", "s", "$")
    wait_for_info(replica, "clients", "blocked_clients", 1)
    replica.pipeline("CONFIG SET notify-keyspace-events Et", "PSUBSCRIBE *")
    fake.apply("XADD s 1 f v", "PUBLISH c m")
    assert watching.reply() == [[b"s", [[b"1-0", [b"f", b"v"]]]]]
    assert [replica.read()[3] for _ in range(2)] == [b"s", b"m"]


# ---- role changes ----

def count_until_read_only(server):
    """Returns the number of acknowledged transactions."""
    client, count = server.client(), 0
    while not isinstance(reply := client.pipeline("MULTI", "INCR a", "INCR b", "EXEC")[3], Error):
        count += 1
    assert reply.code == "EXECABORT"
    return count


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", [None, *PEERS])
def test_failover_under_load_loses_nothing_and_needs_no_full_sync(node, peer, long):
    primary = node(peer)
    replica, total = follow(node(shards=4), primary), 0
    for _ in range(int(2 * long)):
        with ThreadPoolExecutor(3) as threads:
            counts = threads.map(count_until_read_only, [primary.server] * 3)
            wait_until(lambda: int(replica.do("GET a") or 0) > total + 20)
            assert primary("FAILOVER", "TO", "127.0.0.1", replica.server.port) == "OK"
            total += sum(counts)
        primary, replica = replica, primary
        wait_for_link(replica)
        assert primary.do("MGET a b") == [b"%d" % total] * 2
        assert_converges(primary, replica)
    assert int(info(primary, "sync_full")) + int(info(replica, "sync_full")) == 1


def test_random_role_changes_under_load_converge(node, seed, long):
    """Clients write to all three servers, so some histories fork and need a full sync. The AOF must follow."""
    rng = random.Random(seed)
    nodes = [node(shards=shards, appendonly="yes", repl_diskless_load=mode, loading_process_events_interval_bytes=1024)
             for shards, mode in [(1, "flushdb"), (3, "swapdb"), (4, "disabled")]]
    # Demotion closes blocked clients, and PFCOUNT updates the cache inside its value on a replica too.
    writes = [line for line in WRITES + FIELD_TTL_WRITES if " 0.002" not in line and "PFCOUNT" not in line]
    writers = [(Workload(random.Random(seed + i), writes), client.server.client()) for i, client in enumerate(nodes)]
    with ThreadPoolExecutor(3) as threads:
        for _ in range(int(4 * long)):
            running = threads.map(lambda writer: [writer[0].run_pipeline(writer[1]) for _ in range(8)], writers)
            primary, *replicas = rng.sample(nodes, 3)
            assert primary.do("REPLICAOF NO ONE") == "OK"
            for replica in replicas:
                assert replica("REPLICAOF", "127.0.0.1", primary.server.port).startswith("OK")
            list(running)
            assert_converges(primary, *replicas)
    assert primary.do("WAITAOF 0 2 0")[1] == 2
    for replica in replicas:
        replica.server.kill()
        assert_equal_data(primary, replica.server.start().client())


def test_a_forced_failover_steps_down_before_the_target_answers(node):
    primary = node()
    replica = follow(node(), primary)
    catch_up(primary, replica)
    wait_until(lambda: primary("ROLE")[2])
    suspend(replica.server.process)
    assert primary("FAILOVER", "TO", "127.0.0.1", replica.server.port, "TIMEOUT", 1, "FORCE") == "OK"
    wait_for_info(primary, "replication", "master_failover_state", "failover-in-progress")
    assert primary("ROLE")[0] == b"slave"
    replica.server.process.send_signal(signal.SIGCONT)
    wait_for_link(primary)


def test_a_replica_that_leaves_during_a_promotion_is_not_listed(node, fake):
    replica = follow_fake(node(shards=8, repl_timeout=1000), fake)
    replica.server.client().send_raw(f"PSYNC {REPLID} {fake.offset + 1} FAILOVER\r\nQUIT\r\n".encode())
    wait_until(lambda: replica.do("SET a 1") == "OK")
    wait_for_info(replica, "replication", "connected_slaves", 0)


@pytest.mark.parametrize("is_aborted", [False, True])
def test_redirects_wait_for_the_end_of_a_failover(node, is_aborted):
    """As in Valkey 9.1. Until then the target would send the clients back."""
    primary = node()
    replica = follow(node(), primary)
    reader, writer, blocked = clients = [primary.server.client() for _ in range(3)]
    assert [client.do("CLIENT CAPA redirect") for client in clients] == ["OK"] * 3
    assert primary.pipeline("SET a 1", "WAIT 1 0") == ["OK", 1]
    blocked.send("BLPOP", "list", 0)
    wait_for_info(primary, "clients", "blocked_clients", 1)
    with suspended(replica.server):
        assert primary.do(f"FAILOVER TO 127.0.0.1 {replica.server.port} TIMEOUT 1 FORCE") == "OK"
        wait_until(lambda: info(primary, "master_failover_state") == "failover-in-progress")
        send_and_confirm(primary, reader, "GET", "a")
        send_and_confirm(primary, writer, "RPUSH", "list", "x")
        assert has_no_reply(primary, *clients) and primary("GET", "a") == b"1"
        assert not is_aborted or primary.do("FAILOVER ABORT") == "OK"
    expected = [b"1", 1, [b"list", b"x"]] if is_aborted else [f"REDIRECT 127.0.0.1:{replica.server.port}"] * 3
    assert [client.reply() for client in clients] == expected


def test_an_aborted_failover_resumes_writes_and_keeps_replicas_and_blocked_clients(node):
    primary = node()
    replica, blocked, publisher = follow(node(), primary), primary.server.client(), primary.server.client()
    blocked.send("BLPOP", "list", 0)
    wait_for_info(primary, "clients", "blocked_clients", 1)
    replid = info(primary, "master_replid")
    replica.do("CLIENT PAUSE 100000 WRITE")
    assert primary.pipeline("INCR a", "FAILOVER") == [1, "OK"]
    assert info(primary, "master_failover_state") == "waiting-for-sync"
    publisher.send("PUBLISH", "channel", "held")
    assert publisher.is_silent()
    assert primary.pipeline("FAILOVER ABORT", "INCR a") == ["OK", 2] and publisher.reply() == 0
    replica.do("CLIENT UNPAUSE")
    assert_converges(primary, replica)
    replica.do("CLIENT PAUSE 100000 WRITE")
    assert primary.pipeline("INCR a", "FAILOVER TIMEOUT 10", "RPUSH list x") == [3, "OK", 1]
    assert (info(primary, "master_replid"), blocked.reply()) == (replid, [b"list", b"x"])


@pytest.mark.parametrize("shards", [1, 4])
def test_promotion_inside_exec_with_commands_in_flight(node, fake, shards):
    replica = follow_fake(node(shards=shards), fake)
    chained = follow(node(), replica)
    fake.send("SELECT 1", *["INCR a", "INCR b", "COPY a c REPLACE"] * 1000)
    assert replica.pipeline("MULTI", ("SLAVEOF", "NO", "ONE"), "CLIENT KILL TYPE pubsub", "EXEC", "INCR a")[3:] == [["OK", 0], 1]
    assert_converges(replica, chained)
    assert (info(replica, "master_replid2"), info(replica, "sync_full")) == (REPLID, "1")


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", PEERS)
def test_the_commands_of_the_migration_guide(node, peer):
    old, new = node(peer), node()
    old.do("SET a 0")
    blocks = code_blocks("MIGRATION.md", "Without downtime")
    for block, (primary, replica) in zip(blocks, [(old, new), (new, old), (old, new)], strict=True):
        script = re.sub("6379|6380", lambda port: str((old if port[0] == "6379" else new).server.port), block)
        subprocess.run(["sh", "-ec", script], check=True, timeout=30)
        assert isinstance(primary.do("INCR a"), int) and replica.do("INCR a") == READONLY
        assert_converges(primary, replica)
