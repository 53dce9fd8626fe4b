"""Streamed full syncs and restarts of a primary. The wire behaviour is that of Redis 7.0.15 and 8.8.0."""

import contextlib
import random
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from support.replication import DEBUG, RawReplica, assert_equal_data, info, start_replica, wait_for_replicas
from support.server import REDIS
from support.wait import wait_until

ARGS = DEBUG | {"shutdown-timeout": 0, "repl-ping-replica-period": 3600, "rdbcompression": "no"}
EOF = ("capa", "eof")
REDIS_8 = ("capa", "rdb-channel-repl")


@pytest.fixture
def primary(new_server):
    return new_server(shards=2, args=ARGS)


def test_the_stream_follows_the_eof_mark_only_after_an_ack(primary):
    client, raw, other = primary.client(), RawReplica(primary, options=EOF), RawReplica(primary)
    client("SET", "a", 1)
    other.writes(client)
    assert raw.is_streamed and raw.client.is_silent(0.05)
    raw.ack()
    assert raw.writes(client) == ["SELECT 0", "SET a 1"]


def test_the_delay_collects_replicas_for_one_snapshot(primary):
    primary.client().do("CONFIG SET repl-diskless-sync-delay 1000 repl-diskless-sync-max-replicas 2")
    first = RawReplica(primary, options=EOF, wait=False)
    assert first.file.readline() == b"\n"
    second = RawReplica(primary, options=EOF)
    first.read_reply()
    assert first.rdb == second.rdb and primary.log().count("Starting a snapshot") == 1


def test_large_values_are_streamed_while_keys_change_and_the_replica_pauses(primary, new_server):
    """Changed entries fill a shard's buffer while it is in the middle of a value that must be sent before them."""
    client = primary.client()
    client.pipeline("DEBUG POPULATE 12 key 1", *[("SET", f"large{i}", random.randbytes(6_000_000)) for i in range(5)],
                    "DEBUG POPULATE 200 small 100000")
    digest = client("DEBUG", "DIGEST")
    raw = RawReplica(primary, options=EOF, wait=False)
    wait_until(lambda: b"send_bulk" in client("INFO", "replication"))
    client.pipeline(*[("SET", f"small:{i}", 1) for i in range(200)], "APPEND large0 x", "DEL large1")
    assert info(client, "rdb_bgsave_in_progress") == "1"
    raw.read_reply()
    copy = new_server(start=False, shards=3, args=DEBUG)
    (copy.data_dir / "dump.rdb").write_bytes(raw.rdb)
    assert copy.start().client()("DEBUG", "DIGEST") == digest


@pytest.mark.not_with("flash", reason="expects overwritten values to fill a snapshot's buffer, which keeps only their stubs")
@pytest.mark.axes("command")
@pytest.mark.parametrize("command", ["SET", "RPUSH"])
def test_a_stuck_replica_never_holds_up_writes_and_the_next_sync_uses_a_file(primary, command):
    client = primary.client()
    client.pipeline(*[(command, f"key:{i}", "x" * 100_000) for i in range(600)],
                    ("CONFIG", "SET", "snapshot-buffer-limit", "1mb"))
    stuck = RawReplica(primary, options=EOF, wait=False)
    wait_until(lambda: b"send_bulk" in client("INFO", "replication"))
    assert client.pipeline(*[("SET", f"key:{i}", 1) for i in range(600)]) == ["OK"] * 600
    wait_until(lambda: "keys change faster" in primary.log())
    stuck.read_reply()
    assert stuck.rdb is None
    assert [RawReplica(primary, options=EOF).is_streamed for _ in range(2)] == [False, True]


@pytest.mark.parametrize("shards", [1, 4, 16])
def test_a_diskless_sync_finishes_under_small_writes_to_large_values(new_server, shards, seed):
    """As in Redis 8.8.0, the replica's output limit covers the writes, and not the values that they change."""
    server = new_server(shards=shards, args=ARGS | {"client-output-buffer-limit": "replica 4mb 0 0"})
    client, rng, keys = server.client(), random.Random(seed), [f"{{{i % 2}}}{i}" for i in range(600)]
    client.pipeline(*[("SETRANGE", key, 100_000, "x") for key in keys])
    digest = client("DEBUG", "DIGEST")
    raw = RawReplica(server, options=EOF, wait=False)
    wait_until(lambda: b"send_bulk" in client("INFO", "replication"))

    def write(some):
        client.pipeline(*[rng.choice([("SETRANGE", key, rng.randrange(100_000), "y"), ("APPEND", key, "z"), ("EXPIRE", key, 999)])
                          for key in some])
    write(keys)
    with ThreadPoolExecutor() as pool:
        reading = pool.submit(raw.read_reply)
        while not wait([reading], timeout=0.01).done:
            write(rng.sample(keys, 20))
        reading.result()
    assert raw.is_streamed and raw.rdb is not None, server.log()
    (server.data_dir / "dump.rdb").write_bytes(raw.rdb)
    server.kill()
    assert server.start().client()("DEBUG", "DIGEST") == digest


@pytest.mark.not_with("flash", reason="expects overwritten values to fill a snapshot's buffer, which keeps only their stubs")
@pytest.mark.axes("tags", "limit", "fits")
@pytest.mark.parametrize("tags, limit, fits", [("a", "48mb", True), ("abcd", "24mb", False)])
def test_the_shards_share_one_limit_for_changed_keys(new_server, tags, limit, fits):
    server = new_server(shards=8, args=ARGS | {"snapshot-buffer-limit": limit})
    client, keys = server.client(), [f"{{{tag}}}{i}" for tag in tags for i in range(600 if fits else 450)]
    client.pipeline(*[("SETRANGE", key, 60_000, "x") for key in keys])
    raw = RawReplica(server, options=EOF, wait=False)
    wait_until(lambda: b"send_bulk" in client("INFO", "replication"))
    client("DEL", *keys)
    raw.read_reply()
    assert (raw.rdb is not None) == fits


@pytest.mark.axes("ending")
@pytest.mark.parametrize("ending", ["leave", "timeout", "shutdown"])
def test_a_stuck_snapshot_ends_with_its_replica(primary, ending):
    client = primary.client()
    client.do("DEBUG POPULATE 400 key 100000")
    stuck = RawReplica(primary, options=EOF, wait=False)
    wait_until(lambda: b"send_bulk" in client("INFO", "replication"))
    if ending == "shutdown":
        client.pipeline("FLUSHALL", ("CONFIG", "SET", "save", "3600 1"))
        assert primary.terminate() == 0
        return
    stuck.close() if ending == "leave" else client.do("CONFIG SET repl-timeout 1")

    def has_ended():
        with contextlib.suppress(OSError):
            stuck.client.sock.send(b"\n")  # a keepalive does not replace reading
        return info(client, "rdb_bgsave_in_progress") == "0"
    wait_until(has_ended)


def test_a_value_that_is_too_new_is_never_streamed(primary):
    primary.client().pipeline("CONFIG SET repl-unidentified-version 7.0", "HSETEX secret EX 5000 FIELDS 1 f v")
    assert b"secret" not in RawReplica(primary, options=EOF, wait=False).file.read()
    assert "hash field TTLs" in RawReplica(primary, options=EOF).reply


@pytest.mark.parametrize("version, line", [("8.0", "XTRIM s MAXLEN 0 DELREF"), ("8.2", "XCFGSET s IDMP-DURATION 7")])
def test_an_older_redis_8_is_dropped_before_a_command_that_it_would_skip(primary, version, line):
    client = primary.client()
    client.pipeline(f"CONFIG SET repl-redis8-version {version}", "XADD s 1 f v", "HSETEX h EX 5000 FIELDS 1 f v")
    raw = RawReplica(primary, options=REDIS_8)
    client.do(line)
    assert raw.rdb.startswith(b"REDIS0012") and raw.file.read() == b""
    wait_until(lambda: "set repl-redis8-version" in primary.log())


def test_redis_8_is_taken_for_8_0_until_a_command_needs_more(primary):
    """Redis 8.6 has the handshake of 8.8.0, but rejects RDB version 14 and skips commands that it lacks."""
    client, raw = primary.client(), RawReplica(primary, options=REDIS_8)
    assert raw.rdb.startswith(b"REDIS0012")
    client.do("XADD s 1 f v")
    raw.writes(client)
    client.do("XTRIM s MAXLEN 0 DELREF")
    assert raw.file.read() == b""
    raw = RawReplica(primary, raw.replid, raw.offset + 1, REDIS_8)
    assert raw.rdb.startswith(b"REDIS0014")
    client.do("XCFGSET s IDMP-DURATION 7")
    assert raw.writes(client)[-1].startswith("XCFGSET")
    assert RawReplica(primary, raw.replid, raw.offset + 1, REDIS_8).reply.startswith("+CONTINUE")


@pytest.mark.axes("options")
@pytest.mark.parametrize("options", [REDIS_8, REDIS_8 + EOF], ids=["file", "streamed"])
def test_redis_8_is_taken_for_8_8_once_a_value_needs_it(primary, options):
    primary.client().do("XADD s IDMP p i * f v")
    assert b"REDIS0014" not in RawReplica(primary, options=options, wait=False).file.read()
    assert RawReplica(primary, options=options).rdb.startswith(b"REDIS0014")


def test_a_replica_that_rejects_the_rdb_version_cannot_cause_snapshots_in_a_loop(primary):
    """Redis 8.6 closes the link and asks again at once."""
    primary.client().do("CONFIG SET repl-redis8-version 8.8")
    RawReplica(primary, options=REDIS_8).close()
    wait_until(lambda: "set repl-redis8-version" in primary.log())
    assert RawReplica(primary, options=REDIS_8, wait=False).file.readline() == b"\n"


def test_redis_cli_fetches_only_the_functions(primary, new_server):
    primary.client().pipeline("SET a 1", ("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 7 end)"))
    copy = new_server(start=False, program=REDIS)
    subprocess.run(["redis-cli", "-p", str(primary.port), "--functions-rdb", copy.data_dir / "dump.rdb"], check=True, timeout=30)
    assert copy.start().client().pipeline("FCALL f 0", "DBSIZE") == [7, 0]


# ---- restarts ----

@pytest.mark.axes("persistence")
@pytest.mark.parametrize("persistence", [{"save": "3600 1"}, {"appendonly": "yes"}])
def test_replicas_resume_after_a_clean_restart_of_the_primary(new_server, persistence):
    """Keys expire before, during and after the restart."""
    server = new_server(shards=3, args=ARGS | persistence | {"shutdown-timeout": 30})
    client, replica = server.client(), start_replica(new_server, server)
    wait_for_replicas(client)
    client.pipeline("SELECT 2", "INCR a", *[("SET", i, 1, "PX", i) for i in range(1, 600)])
    assert server.terminate() == 0
    client = server.start(shards=2).client()
    client.pipeline("INCR a", "SELECT 2")
    replica("REPLICAOF", "localhost", server.port)
    wait_until(lambda: client("DBSIZE") == 1)
    client("INCR", "a")
    wait_for_replicas(client)
    assert replica.pipeline("SELECT 2", "DBSIZE")[1] == 1
    assert_equal_data(client, replica)
    assert info(client, "sync_full") == "0"


def test_the_saved_backlog_serves_a_lagging_replica_but_only_with_the_same_aof(new_server):
    server = new_server(shards=2, args=ARGS | {"appendonly": "yes"})
    raw = RawReplica(server)
    server.client()("INCR", "a")
    assert server.terminate() == 0
    path = server.data_dir / "appendonlydir/.appendonly.aof.replication"
    state = path.read_bytes()
    client = server.start().client()
    assert info(client, "master_replid") != info(client, "master_replid2") == raw.replid
    assert RawReplica(server, raw.replid, raw.offset + 1).writes(client)[:2] == ["SELECT 0", "INCR a"]
    client("INCR", "a")
    server.kill()
    path.write_bytes(state)
    assert RawReplica(server.start(), raw.replid, raw.offset + 1).reply.startswith("+FULLRESYNC")
