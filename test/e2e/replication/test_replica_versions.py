"""Replicas and sync tools that announce no version. Redis 8.8.0 serves them all; Redis 7.0.15, 7.4.7, and 8.8.0 with
repl-rdb-channel no have the same handshake, and skip the commands that they lack."""

import subprocess

import pytest

from support.reference import find_peer
from support.replication import DEBUG, RawReplica, assert_equal_data, info, replicate_from, start_replica, wait_for_replicas
from support.wait import wait_until

REDIS_8 = find_peer("Redis server v=8.8.")
needs_redis_8 = pytest.mark.skipif(not REDIS_8, reason="needs Redis 8.8")
ARGS = DEBUG | {"shutdown-timeout": 0, "repl-ping-replica-period": 3600}
FIELD_TTL = "HSETEX h PXAT 8000000000000 FIELDS 1 f v"
NO_CHANNEL = {"repl-rdb-channel": "no"}


@pytest.fixture(params=[1, 4, 16])
def primary(request, new_server):
    return new_server(shards=request.param, args=ARGS)


def attach_tool(server):
    """With the handshake of RedisShake 4."""
    return RawReplica(server, announces=("listening-port", 0))


@pytest.mark.axes("primary")
def test_a_sync_tool_gets_everything_in_the_oldest_file_that_holds_it(primary):
    client, early = primary.client(), attach_tool(primary)
    client.do(FIELD_TTL)
    late = attach_tool(primary)
    client.do("ARSET a 0 x")
    assert (early.rdb[:9], late.rdb[:9], attach_tool(primary).rdb[:9]) == (b"REDIS0010", b"REDIS0012", b"REDIS0014")
    assert early.writes(client) == ["SELECT 0", FIELD_TTL, "SELECT 0", "ARSET a 0 x", "SELECT 0"]


def test_the_setting_limits_a_sync_tool_but_not_a_backup(new_server, tmp_path):
    server = new_server(args=ARGS | {"repl-unidentified-version": "7.4"})
    client, tool = server.client(), attach_tool(server)
    client.do("HSETEX h PXAT 8000000000000 FIELDS 2 f v g w")
    assert tool.writes(client) == ["SELECT 0", "MULTI", "HSET h f v g w", "HPEXPIREAT h 8000000000000 FIELDS 2 f g", "EXEC"]
    client.do("ARSET a 0 x")
    assert tool.file.read() == b"" and "set repl-unidentified-version" in attach_tool(server).reply
    subprocess.run(["redis-cli", "-p", str(server.port), "--rdb", tmp_path / "dump.rdb"], check=True, timeout=30)
    assert (tmp_path / "dump.rdb").read_bytes()[:9] == b"REDIS0014"


@pytest.mark.axes("primary")
@needs_redis_8
def test_a_new_redis_8_without_the_rdb_channel_syncs_and_resumes(primary, new_server):
    client = primary.client()
    client.do(FIELD_TTL)
    replica = start_replica(new_server, primary, REDIS_8, NO_CHANNEL)
    wait_for_replicas(client)
    assert replica("CLIENT", "KILL", "TYPE", "master") == 1
    client.pipeline("HSETEX h EX 5000 FIELDS 2 g 1 i 2", "HINCRBYFLOAT h g 0.5", "HPERSIST h FIELDS 1 f")
    wait_for_replicas(client)
    assert_equal_data(client, replica)
    assert info(client, "sync_partial_ok") == "1"


@needs_redis_8
@pytest.mark.parametrize("shards", [1, 4, 16])
def test_the_way_back_to_redis_8_needs_no_setting_and_no_full_sync(new_server, shards):
    redis = new_server(program=REDIS_8, args=ARGS | NO_CHANNEL | {"repl-diskless-sync-delay": 0})
    basalt = new_server(shards=shards, args=ARGS)
    old, new = redis.client(), basalt.client()
    replicate_from(new, redis.port)
    wait_until(lambda: b"state=online" in old("INFO", "replication"))
    assert old("FAILOVER", "TO", "127.0.0.1", basalt.port) == "OK"
    wait_until(lambda: new.do(FIELD_TTL) == 1)
    new.do("ARSET a 0 x")
    wait_for_replicas(new)
    assert_equal_data(new, old)
    assert info(new, "sync_full") == "0"


def test_a_basalt_primary_says_nothing_about_the_versions_of_its_replicas(new_server):
    first, second = new_server(args=ARGS), new_server(args=ARGS)
    client = second.client()
    replicate_from(client, first.port)
    assert RawReplica(second).rdb[:9] == b"REDIS0010"


def test_a_new_replica_is_taken_for_the_oldest_version_that_can_hold_the_data(new_server):
    server = new_server(args=ARGS)
    for line, header in [(FIELD_TTL, b"REDIS0012"), ("ARSET a 0 x", b"REDIS0014")]:
        server.client().do(line)
        assert b"REDIS" not in RawReplica(server, wait=False).file.read()
        assert RawReplica(server).rdb[:9] == header


def test_a_new_redis_7_syncs_once_the_data_no_longer_needs_more(new_server):
    server = new_server(args=ARGS | {"repl-diskless-sync-delay": 0})
    client = server.client()
    client.pipeline(FIELD_TTL, "SET a 1")
    RawReplica(server, wait=False).file.read()
    client.do("DEL h")
    rejecting = RawReplica(server)
    rejecting.close()
    wait_until(lambda: "It had acknowledged nothing" in server.log())
    assert RawReplica(server).rdb[:9] == b"REDIS0010"


def test_a_replica_with_the_data_needs_the_setting_because_it_could_lose_it(new_server):
    server = new_server(args=ARGS)
    client, old = server.client(), RawReplica(server)
    client.do(FIELD_TTL)
    assert old.file.read() == b"" and b"REDIS" not in RawReplica(server, wait=False).file.read()
    assert "set repl-unidentified-version" in RawReplica(server, old.replid, old.offset + 1).reply
    client.do("CONFIG SET repl-unidentified-version 7.4")
    assert RawReplica(server, old.replid, old.offset + 1).writes(client)[-3].startswith("HPEXPIREAT")


def test_an_offset_proves_nothing_once_the_data_fits_the_old_version_again(new_server):
    server = new_server(args=ARGS)
    client, old = server.client(), RawReplica(server)
    client.do(FIELD_TTL)
    RawReplica(server, wait=False).file.read()
    client.do("DEL h")
    old = RawReplica(server, old.replid, old.offset + 1)
    resumed = RawReplica(server, old.replid, old.offset + 1)
    client.do(FIELD_TTL)
    assert old.rdb[:9] == b"REDIS0010" and resumed.reply.startswith("+CONTINUE") and resumed.file.read() == b""


@pytest.mark.parametrize("version", ["Redis server v=8.8.", "Valkey server v=9.1."])
def test_the_stream_does_not_repeat_a_long_key_or_value_for_each_field(new_server, version):
    """Valkey cannot restore Redis's form of field TTLs, so it needs a full sync."""
    primary = new_server(shards=1, args=ARGS | {"repl-diskless-sync-delay": 0})
    client, long = primary.client(), "k" * 20_000
    replica = start_replica(new_server, primary, find_peer(version) or pytest.skip("needs Redis 8.8 and Valkey 9.1"))
    wait_for_replicas(client)
    payload = client.pipeline(*(("HSETEX", "h", "EX", 9000 + i, "FIELDS", 1, i, i) for i in range(0, 200, 2)), "DUMP h")[-1]
    wait_for_replicas(client)
    for write in [("HSETEX", "h", "KEEPTTL", "FIELDS", 100, *[0] * 199, long), ("RESTORE", long, 0, payload),
                  ("HSETEX", long, "KEEPTTL", "FIELDS", 100, *range(200))]:
        before = int(info(client, "master_repl_offset"))
        client(*write)
        wait_for_replicas(client)
        assert int(info(client, "master_repl_offset")) - before < 3 * len(long)
    assert_equal_data(client, replica)
    assert int(info(client, "sync_full")) == 1 + ("Valkey" in version)
