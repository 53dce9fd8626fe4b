"""Basalt as the primary of stock replicas. The wire behaviour is that of Redis 7.0.15 and 8.8.0."""

import random
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from support import peer_writes
from support.replication import (DEBUG, FIELD_TTL_WRITES, NEWER_PEERS, PEERS, WRITES, RawReplica, Workload, assert_equal_data, info,
                                 start_replica, wait_for_replicas)
from support.sample_data import commands_of, fill
from support.server import REDIS
from support.wait import wait_for_info, wait_until

LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 7 end)"
GETACK = "REPLCONF GETACK *"
REDIS_8 = ("capa", "rdb-channel-repl")
VALKEY_9 = ("version", "9.1.0")


@pytest.fixture
def primary(new_server):
    return new_server(shards=4, args=DEBUG | {"shutdown-timeout": 0, "repl-ping-replica-period": 3600})


# ---- equal data ----

def wait_for_short_ttls(client):
    for db in range(3):
        client("SELECT", db)
        wait_until(lambda: all(ttl == -1 or ttl > 1000 for ttl in [client("PTTL", key) for key in client("KEYS", "*")]))


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", PEERS)
@pytest.mark.parametrize("setup", ["1 io_uring no", "4 epoll yes", pytest.param("4 io_uring no", marks=pytest.mark.smoke),
                                   "16 io_uring no", "16 io_uring yes"])
def test_random_writes_with_broken_links_give_equal_data(new_server, setup, peer, seed, long, tiered):
    """One replica keeps resuming; the other also needs full syncs while the writes go on."""
    shards, backend, aof = setup.split()
    server = new_server(shards=int(shards), backend=backend, args=DEBUG | {"appendonly": aof, "repl-backlog-size": "64mb"})
    client, rng = server.client(), random.Random(seed)
    replicas = [start_replica(new_server, server, peer) for _ in range(2)]
    writes = WRITES if peer == REDIS else WRITES + FIELD_TTL_WRITES
    writers = [(Workload(random.Random(seed + i), writes), server.client()) for i in range(4)]
    wait_for_replicas(client, 2)
    rounds = int(tiered(2, 4) * long)
    with ThreadPoolExecutor(len(writers)) as threads:
        for _ in range(rounds):
            running = threads.map(lambda writer: [writer[0].run_pipeline(writer[1]) for _ in range(12)], writers)
            for _ in range(rng.randrange(4)):
                Workload(rng, writes).run_pipeline(client)
            replicas[1].pipeline("REPLICAOF NO ONE", f"REPLICAOF 127.0.0.1 {server.port}")
            assert replicas[0]("CLIENT", "KILL", "TYPE", "master") == 1
            list(running)
            wait_for_short_ttls(client)
            for replica in replicas:
                wait_for_info(replica, "replication", "master_link_status", "up")
            wait_for_info(client, "replication", "connected_slaves", 2)
            wait_for_replicas(client, 2)
            for replica in replicas:
                assert_equal_data(client, replica)
    assert (info(client, "sync_partial_ok"), info(client, "sync_full")) == (str(rounds), str(2 + rounds))


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", PEERS)
def test_all_encodings_and_functions_arrive_by_stream_and_by_snapshot(primary, new_server, peer):
    primary.client().do("CONFIG SET repl-redis8-version 8.8")
    client, early = primary.client(), start_replica(new_server, primary, peer)
    wait_for_replicas(client)
    fill(client, commands_of(early) & commands_of(client))
    client("FUNCTION", "LOAD", LIBRARY)
    assert client("FUNCTION", "RESTORE", client("FUNCTION", "DUMP"), "FLUSH") == "OK"
    for key in client("KEYS", "*"):
        client("RESTORE", key + b":restored", 0, client("DUMP", key))
    client("SET", "several reads of the file", random.randbytes(2_500_000))
    late = start_replica(new_server, primary, peer, {"repl-diskless-load": "swapdb"})
    wait_for_replicas(client, 2)
    for replica in (early, late):
        assert_equal_data(client, replica)
    assert info(client, "sync_full") == "2"
    assert not list(primary.data_dir.glob("*.rdb"))


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", NEWER_PEERS)
def test_newer_commands_reach_newer_replicas(primary, new_server, peer):
    primary.client().do("CONFIG SET repl-redis8-version 8.8")
    client, replica = primary.client(), start_replica(new_server, primary, peer)
    wait_for_replicas(client)
    scenarios = peer_writes.COMMON + (peer_writes.REDIS if "xnack" in commands_of(replica) else [])
    # That scenario records an ID that is already too old, and each server forgets it in its own time.
    peer_writes.run_scenarios(client, [scenario for scenario in scenarios if "XIDMPRECORD" not in scenario])
    wait_for_replicas(client)
    assert_equal_data(client, replica)
    assert info(client, "sync_full") == "1"


def test_a_replica_with_the_documented_acl_survives_aof_changes_and_reloads(primary, new_server):
    client = primary.client()
    client.do("ACL SETUSER replica on >secret +psync +replconf +ping")
    replica = start_replica(new_server, primary, args={"masteruser": "replica", "masterauth": "secret"})
    wait_for_replicas(client)
    for line in ["DEBUG RELOAD", "CONFIG SET appendonly yes", "DEBUG LOADAOF", "CONFIG SET appendonly no"]:
        assert client.pipeline("RPUSH a 1 2", "LMOVE a b LEFT LEFT", line)[2] == "OK"
        wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
    client("COPY", "a", "c")
    wait_for_replicas(client)
    assert_equal_data(client, replica)
    assert info(client, "sync_full") == "1"


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
def test_evicted_keys_are_deleted_on_the_replica(primary, new_server):
    client, replica = primary.client(), start_replica(new_server, primary)
    wait_for_replicas(client)
    client("CONFIG", "SET", "maxmemory-policy", "allkeys-random", "maxmemory", int(info(client, "used_memory")) + 1_000_000)
    for i in range(150):
        client.pipeline(("MSET", f"a{i}", "x" * 9000, f"b{i}", "x" * 9000), ("RENAME", f"a{i}", f"c{i}"))
    grow = "return redis.call('RPUSH', KEYS[1], string.rep('x', 70000))"  # evicted while locked
    client.pipeline(*[("EVAL", grow, 2, "a", "b"), ("EVAL", grow, 1, "a")] * 25)
    client("CONFIG", "SET", "maxmemory", 0)
    wait_for_replicas(client)
    assert int(info(client, "evicted_keys")) > 0
    assert_equal_data(client, replica)


# ---- order ----

@pytest.mark.axes("count")
@pytest.mark.parametrize("count", [1, 4, 16])
def test_replica_reads_see_a_prefix_of_the_writes(new_server, count, seed, long):
    """Increments go round a ring of keys, in pipelines of random length that alternate between connections."""
    server, rng = new_server(shards=count, args={"shutdown-timeout": 0}), random.Random(seed)
    clients = [server.client() for _ in range(5)]
    replica = start_replica(new_server, server)
    wait_for_replicas(clients[0])
    raw, keys, sent = RawReplica(server), [f"k{i}" for i in range(23)], []
    for _ in range(int(300 * long)):
        lines = [f"INCR {keys[(len(sent) + i) % len(keys)]}" for i in range(rng.choice([1, 1, 2, 12]))]
        rng.choice(clients).pipeline(*lines)
        sent += lines
        seen = [int(value or 0) for value in replica("MGET", *keys)]
        assert seen == sorted(seen, reverse=True) and seen[0] - seen[-1] <= 1
    assert raw.writes(clients[0]) == ["SELECT 0", *sent]


@pytest.mark.parametrize("lines, expected", [
    ("MULTI; INCR a; INCR b; PUBLISH c m; INCR c; INCR a; EXEC", "MULTI; INCR a; INCR b; PUBLISH c m; INCR c; INCR a; EXEC"),
    ("MULTI; INCR a; SWAPDB 0 1; CLIENT LIST; INCR b; EXEC", "MULTI; INCR a; SWAPDB 0 1; INCR b; EXEC"),
    ("MSET b 1 a 2; SWAPDB 0 1; FLUSHALL", "MULTI; SET b 1; SET a 2; EXEC; SWAPDB 0 1; FLUSHALL ASYNC"),
    ("INCR a; INCR b; PUBLISH nobody m; PUBLISH c m; SPUBLISH s m", "INCR a; INCR b; PUBLISH nobody m; PUBLISH c m; SPUBLISH s m"),
    ("SADD a 1; RENAME a b; SUNIONSTORE c b; COPY c a DB 1", "SADD a 1; RENAME a b; SUNIONSTORE c b; COPY c a DB 1"),
    ("GET a; DEL a b; SELECT 3; SET a 1 IFNE 2 GET; SELECT 0", "SELECT 3; SET a 1; SELECT 0"),
    ("HSETEX h PXAT 8000000000000 FIELDS 1 f v; HPERSIST h FIELDS 1 f",
     "HSETEX h PXAT 8000000000000 FIELDS 1 f v; MULTI; HPEXPIREAT h 70368744177663 FIELDS 1 f; HPERSIST h FIELDS 1 f; EXEC"),
    ("""EVAL "redis.call('INCR', 'a') redis.call('INCR', 'b')" 1 a""", "MULTI; INCR a; INCR b; EXEC"),
    ("""EVAL "redis.call('INCR', 'a') redis.set_repl(redis.REPL_AOF) redis.call('INCR', 'a')" 1 a""", "INCR a"),
])
def test_the_stream_carries_each_effect_once_and_in_order(primary, lines, expected):
    client, raw = primary.client(), RawReplica(primary, options=REDIS_8)
    for _ in range(4):
        primary.client()("SUBSCRIBE", "c")
    assert raw.writes(client) == ["SELECT 0"]
    client.pipeline(*lines.split("; "))
    assert raw.writes(client) == expected.split("; ")


def test_the_stream_continues_after_a_busy_script(primary):
    client, runner, raw = primary.client(), primary.client(), RawReplica(primary)
    client("CONFIG", "SET", "busy-reply-threshold", 20)
    runner.send("EVAL", "while true do end", 1, "a")
    wait_until(lambda: "BUSY" in str(client.pipeline("GET a", "GET b", "GET c", "GET d")))
    assert client("SCRIPT", "KILL") == "OK" and "killed" in runner.reply()
    wait_until(lambda: client("SET", "a", 1) == "OK")
    assert raw.writes(client) == ["SELECT 0", "SET a 1"]


# ---- old replicas ----

def test_a_replica_that_cannot_hold_field_ttls_is_refused_and_keeps_its_data(primary, new_server):
    client, replica = primary.client(), start_replica(new_server, primary)
    client("HSET", "h", "f", "v")
    wait_for_replicas(client)
    client("HEXPIRE", "h", 5000, "FIELDS", 1, "f")
    wait_until(lambda: "refused: this replica cannot receive hash field TTLs" in primary.log())
    assert client("WAIT", 1, 10) == 0
    assert replica("HGET", "h", "f") == b"v" and info(replica, "unexpected_error_replies") == "0"


def test_rotating_a_list_sends_only_the_moved_elements(primary):
    client = primary.client()
    client.do("RPUSH c 8 9 6 7")
    raw = RawReplica(primary)
    client.pipeline("LMOVEM c c LEFT RIGHT COUNT 2 OBO", "LMOVEM c c RIGHT LEFT COUNT 9 BULK")
    assert [line for line in raw.writes(client) if line != "SELECT 0"] == [
        "MULTI", "RPUSH c 8 9", "LPOP c 2", "EXEC", "MULTI", "LPUSH c 9 8 7 6", "RPOP c 4", "EXEC"]


def test_the_rdb_version_depends_on_the_replica_and_the_data(primary):
    client = primary.client()
    client.do("HSETEX h EX 5000 FIELDS 1 f v")
    assert RawReplica(primary, options=REDIS_8).rdb.startswith(b"REDIS0012")
    assert RawReplica(primary, options=VALKEY_9).rdb.startswith(b"VALKEY080")
    client.do("HPERSIST h FIELDS 1 f")
    assert RawReplica(primary).rdb.startswith(b"REDIS0010")
    client.pipeline("HEXPIRE h 5000 FIELDS 1 f", "XADD s IDMP p i * f v")
    assert "Redis 8 stream features" in RawReplica(primary, options=VALKEY_9).reply


# ---- backlog, limits and failures ----

def test_partial_resync_works_exactly_within_the_backlog(primary):
    client, raw = primary.client(), RawReplica(primary)
    client.pipeline("CONFIG SET repl-backlog-size 20000", ("SET", "k", "x" * 100_000))
    raw.writes(client)
    first = raw.offset - 20000 + 1
    wait_for_info(client, "replication", "repl_backlog_first_byte_offset", first)
    for byte, reply in {first - 1: "+FULL", first: "+CONT", raw.offset + 1: "+CONT", raw.offset + 2: "+FULL", -2**63: "+FULL"}.items():
        assert RawReplica(primary, raw.replid.upper(), byte).reply[:5] == reply
    assert RawReplica(primary, raw.replid + "0", first).reply[:5] == "+FULL"


def test_writes_without_a_backlog_force_a_full_sync(primary):
    client, raw = primary.client(), RawReplica(primary)
    client("CONFIG", "SET", "repl-backlog-ttl", 1)
    raw.close()
    wait_for_info(client, "replication", "repl_backlog_active", 0)
    client("SET", "missed", 1)
    assert info(client, "master_repl_offset") == str(raw.offset)
    assert b"missed" in RawReplica(primary, raw.replid, raw.offset + 1).rdb


def test_a_replica_that_stops_reading_is_dropped_at_the_output_limit(primary):
    client, _stuck, healthy = primary.client(), RawReplica(primary), RawReplica(primary)
    client("CONFIG", "SET", "client-output-buffer-limit", "replica 2mb 0 0")
    wait_until(lambda: client("SET", "k", "x" * 500_000) and healthy.writes(client) and info(client, "connected_slaves") == "1")
    wait_until(lambda: "exceeds client-output-buffer-limit" in primary.log())
    wait_for_info(client, "replication", "repl_backlog_histlen", 1 << 20)


def test_a_replica_within_the_backlog_is_below_the_soft_limit(primary):
    """Release notes of Redis 8.12, #16098."""
    client, stuck = primary.client(), RawReplica(primary)
    assert client("CONFIG", "SET", "client-output-buffer-limit", "replica 0 1kb 0", "repl-backlog-size", "64mb") == "OK"
    for _ in range(24):
        assert client("SET", "k", bytes(1 << 20)) == "OK"
    assert client("WAIT", 1, 250) == 0 and info(client, "connected_slaves") == "1"
    stuck.close()


def test_silent_replicas_are_pinged_and_time_out(primary):
    client, online = primary.client(), RawReplica(primary)
    client.pipeline("CONFIG SET rdbcompression no repl-ping-replica-period 1", "SETRANGE big 30000000 x")
    _stuck_in_transfer = RawReplica(primary, wait=False)
    online.until("ping")
    wait_until(lambda: b"state=send_bulk" in client("INFO", "replication"))
    client("CONFIG", "SET", "repl-timeout", 1)
    wait_until(lambda: client("CLIENT", "LIST", "TYPE", "replica") == b"")
    assert primary.log().count("within repl-timeout") == 2


def start_slow_sync(server):
    client = server.client()
    client.pipeline("SET a 1", "CONFIG SET rdb-key-save-delay 100000000")
    raw = RawReplica(server, wait=False)
    wait_until(lambda: "Starting a snapshot" in server.log())
    return client, raw


def test_saves_and_rewrites_wait_for_a_full_sync(primary):
    client, raw = start_slow_sync(primary)
    assert raw.file.readline() == b"\n"
    assert client.pipeline("FLUSHALL", "BGREWRITEAOF", "BGSAVE SCHEDULE") == [
        "OK", "Background append only file rewriting scheduled", "Background saving scheduled"]
    client("CONFIG", "SET", "rdb-key-save-delay", 0)
    raw.read_reply()
    assert raw.writes(client) == ["SELECT 0", "FLUSHALL ASYNC"]
    wait_for_info(client, "persistence", "rdb_saves", 1)
    wait_for_info(client, "persistence", "aof_rewrites", 1)


def test_shutdown_cancels_a_full_sync(primary):
    start_slow_sync(primary)
    assert primary.terminate() == 0


def test_without_a_writable_directory_only_a_diskless_sync_works(new_server, tmp_path):
    server = new_server(args={"enable-protected-configs": "yes"})
    assert server.client()("CONFIG", "SET", "dir", str(tmp_path)) == "OK"
    tmp_path.rmdir()
    server.client()("SET", "in memory", 1)
    assert b"in memory" in RawReplica(server, options=("capa", "eof", "rdb-only", 1)).rdb
    server.client()("CONFIG", "SET", "repl-diskless-sync", "no")
    assert "could not be written" in RawReplica(server).reply


def test_bad_handshakes_get_errors(primary):
    client = primary.client()
    for line in ["REPLCONF capa", "REPLCONF x y", "REPLCONF listening-port x", r'REPLCONF ip-address "a\r\nb"', "REPLCONF rdb-only 2",
                 "REPLCONF ip-address " + "a" * 256, "REPLCONF version x", "PSYNC ? -1 FAILOVER"]:
        assert client.do(line).startswith("ERR"), line
    assert client("PSYNC", "?", "x").startswith("ERR")
    assert client("MULTI") == "OK" and client("SYNC").startswith("ERR")


def test_commands_from_a_replica_do_not_corrupt_its_stream(primary):
    """Redis 7.0.15 and 8.8.0 disconnect a replica whose command has a reply."""
    client, raw = primary.client(), RawReplica(primary)
    raw.client.send_raw(b"SYNC\r\n\nREPLCONF ACK 0\r\n")
    wait_for_replicas(client)
    assert set(raw.writes(client)) <= {GETACK, "SELECT 0"}
    for line in ("PING", "SET a 1", "nonsense", "CLIENT REPLY ON", "RESET", "SUBSCRIBE c", "MONITOR"):
        raw = RawReplica(primary)
        raw.client.send(*line.split())
        assert raw.file.read() == b""
    wait_for_info(client, "replication", "connected_slaves", 1)
    assert client("DBSIZE") == 0 and "it sent 'ping' on its replication link" in primary.log()


# ---- acknowledgements ----

def test_wait_counts_only_replicas_that_have_the_write(primary):
    client, raw = primary.client(), RawReplica(primary)
    client("SET", "a", 1)
    raw.until("SET a 1")
    raw.client.send("REPLCONF", "ACK", raw.offset - 1)
    wait_until(lambda: client("ROLE") == [b"master", raw.offset, [[b"127.0.0.1", b"7000", b"%d" % (raw.offset - 1)]]])
    assert re.fullmatch(rf"ip=127.0.0.1,port=7000,state=online,offset={raw.offset - 1},lag=\d+", info(client, "slave0"))
    assert client("WAIT", 0, 0) == 0
    client.send("WAIT", 1, 0)
    raw.ack()
    assert client.reply() == 1 and raw.command() == GETACK
    assert client("WAITAOF", 0, 0, 0) == [0, 0]
    raw.ack("FACK", raw.offset)
    assert client("WAITAOF", 0, 1, 0) == [0, 1]
    assert client.pipeline("WAIT 0 0", "SET b 1", "WAIT 0 0") == [1, "OK", 0]


def test_wait_in_a_transaction_or_script_counts_without_blocking(primary):
    client, raw = primary.client(), RawReplica(primary)
    probes = ["MULTI", "WAIT 2 0", "WAITAOF 0 2 0", "EXEC", ("EVAL", "return redis.call('wait', 2, 0)", 1, "a")]
    for key in "abcd":
        assert client.pipeline(f"SET {key} 1", *probes)[-2:] == [[0, [0, 0]], 0]
        raw.until(f"SET {key} 1")
        raw.ack()
        assert client.pipeline("WAIT 1 0", *probes)[-2:] == [[1, [0, 0]], 1]
    raw.ack("FACK", raw.offset)
    assert client.pipeline("WAITAOF 0 1 0", *probes)[-2] == [1, [0, 1]]


def test_the_offset_in_info_includes_acknowledged_writes(primary):
    client, raw = primary.client(), RawReplica(primary)
    for i in range(50):
        client("SET", i, 1)
        offset = int(info(client, "master_repl_offset"))
        raw.until(f"SET {i} 1")
        assert offset == raw.offset


def test_min_replicas_refuses_writes(primary):
    client = primary.client()
    client("CONFIG", "SET", "min-replicas-to-write", 1)
    for line in ["SET a 1", "MSET a 1 b 2", """EVAL "return redis.call('set', 'a', 1)" 1 a""", r'EVAL "#!lua\nreturn 1" 0']:
        assert client.do(line).startswith("NOREPLICAS Not enough good replicas to write.")
    assert client("GET", "a") is None
    _silent = RawReplica(primary)
    wait_until(lambda: client("SET", "a", 1) == "OK")
    client("CONFIG", "SET", "min-replicas-max-lag", 1)
    wait_for_info(client, "replication", "min_slaves_good_slaves", 0)
    assert client("SET", "a", 1).startswith("NOREPLICAS")


@pytest.mark.axes("ending")
@pytest.mark.parametrize("ending", ["ack", "now", "abort", "timeout"])
def test_shutdown_pauses_writes_and_waits_for_replicas(primary, ending):
    client, writer, admin, raw = primary.client(), primary.client(), primary.client(), RawReplica(primary)
    client.pipeline(("CONFIG", "SET", "shutdown-timeout", 1 if ending == "timeout" else 600), "SET a 1")
    client.send("SHUTDOWN")
    raw.until("SET a 1")
    raw.until(GETACK)
    if ending != "timeout":
        second = primary.client()
        second.send("SHUTDOWN")
        wait_for_info(admin, "clients", "blocked_clients", 2)
        wait_for_info(admin, "clients", "connected_clients", 4)  # without the replica
        assert 0 < int(info(admin, "shutdown_in_milliseconds")) <= 600000
        writer.send("SET", "a", 2)
        assert writer.is_silent(0.25) and admin("GET", "a") == b"1"
    if ending == "abort":
        assert admin("SHUTDOWN", "ABORT") == "OK" and "Errors trying to SHUTDOWN" in client.reply() and writer.reply() == "OK"
        assert "Errors trying to SHUTDOWN" in second.reply()
    if ending == "ack":
        raw.ack()
    elif ending != "timeout":
        admin.send("SHUTDOWN", "NOW")
    assert primary.wait_for_exit() == 0
    assert ("did not catch up" in primary.log()) == (ending == "timeout")


def test_shutdown_now_ends_the_wait_for_replicas_of_a_server_with_an_aof(new_server):
    """As in Redis 8.8, the options of the later request apply."""
    primary = new_server(args={"appendonly": "yes", "save": "3600 1", "shutdown-timeout": 600})
    client, raw = primary.client(), RawReplica(primary)
    client("SET", "a", 1)
    client.send("SHUTDOWN")
    raw.until(GETACK)
    (primary.data_dir / "dump.rdb").unlink(missing_ok=True)
    primary.client().send("SHUTDOWN", "NOW", "NOSAVE")
    assert primary.wait_for_exit() == 0 and not (primary.data_dir / "dump.rdb").exists()


# ---- tools ----

def test_redis_cli_fetches_a_snapshot_and_follows_the_stream(primary, new_server):
    client, cli = primary.client(), [shutil.which("redis-cli"), "-p", str(primary.port)]
    client("SET", "a", 1)
    copy = new_server(start=False, program=REDIS)
    subprocess.run([*cli, "--rdb", copy.data_dir / "dump.rdb"], check=True, timeout=30)
    assert copy.start().client()("GET", "a") == b"1"
    with subprocess.Popen([*cli, "--replica"], stdout=subprocess.PIPE) as follower:
        try:
            wait_until(lambda: client("ROLE")[2])
            client("SET", "b", 2)
            assert b'"SET","b","2"\n' in follower.stdout
        finally:
            follower.kill()
