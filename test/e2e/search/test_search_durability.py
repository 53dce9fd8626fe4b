"""The definitions of search indexes in files and on replicas. What Redis sends is that of RediSearch 8.0.2."""

import shutil
import threading
from contextlib import closing

import pytest

from support.failpoints import failpoint_program
from support.fake_primary import FakePrimary
from support.pipelines import run
from support.replication import DEBUG, RawReplica, info, wait_for_replicas
from support.resp import Error, encode
from support.search_catalog import CREATE, add_documents, index_info
from support.server import tool
from support.wait import wait_for_info, wait_until

AOF = {"appendonly": "yes"}
REPLICATION = DEBUG | {"repl-diskless-sync-delay": 0, "hz": 100}
REDIS_8 = ("capa", "rdb-channel-repl")


def define(client, n):
    """Uses each command that changes definitions."""
    add_documents(client, 40, f"doc{n}:")
    add_documents(client, 20, "gone:")
    run(client, f"FT.CREATE h{n} PREFIX 1 doc{n}: FILTER @n>=10 STOPWORDS 1 x SCHEMA n NUMERIC SORTABLE", f"FT.ALTER h{n} SCHEMA ADD t AS u TEXT WEIGHT 2",
        "FT.CREATE gone PREFIX 1 gone: SCHEMA t TAG", "FT.ALIASADD lost gone", f"FT.ALIASUPDATE moved h{n}", "FT.DROPINDEX gone DD", "SET gone:1 back",
        "MULTI", f"FT.CREATE j{n} ON JSON TEMPORARY 9000 SCHEMA $.v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2",
        ("JSON.SET", f"json{n}", "$", '{"v":[1,2]}'), f"FT.ALIASADD lost j{n}", "FT.ALIASDEL lost", "RENAME gone:1 kept", "EXEC")


def state(client):
    assert isinstance(client("FT.INFO", "lost"), Error)
    fields = "index_name", "index_options", "index_definition", "attributes", "stopwords_list", "num_docs"
    return client("DBSIZE"), [list(map(index_info(client, name).get, fields)) for name in [*client("FT._LIST"), "moved"]]


def crash_and_compare(server, client, **changes):
    wanted = state(client)
    server.kill()
    client = server.start(**changes).client()
    assert state(client) == wanted
    return client


@pytest.mark.slow
@pytest.mark.smoke
def test_the_aof_through_crashes_rewrites_and_shard_counts(new_server, tmp_path):
    server = new_server(shards=3, args=AOF)
    client = server.client()
    run(client, CREATE, "FLUSHALL")
    for n, shards in enumerate([3, 1, 3, 4]):
        if n == 3:
            run(client, "BGREWRITEAOF")
            wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
        define(client, n)
        client = crash_and_compare(server, client, shards=shards)
    wanted = state(client)
    assert server.terminate() == 0
    assert "No errors" in tool("--check-aof", server.data_dir / "appendonlydir")
    for option, name, args in ("--export-rdb", "dump.rdb", {}), ("--export-aof", "appendonlydir", AOF):
        tool(option, tmp_path / name, "--dir", server.data_dir, "--appendonly", "yes")
        tool(option.replace("export", "check"), tmp_path / name)
        copy = new_server(shards=2, data_dir=tmp_path, args=args)
        assert state(crash_and_compare(copy, copy.client())) == wanted
        copy.kill()


@pytest.mark.smoke
@pytest.mark.parametrize("shards", [1, 3])
def test_replaying_the_aof_does_not_index_skipped_keys(new_server, shards):
    """As with RediSearch 8.0.2. Otherwise DD would delete them."""
    server = new_server(shards=shards, args=DEBUG | AOF)
    client = server.client()
    add_documents(client, 50, "old:")
    run(client, "FT.CREATE idx SKIPINITIALSCAN SCHEMA t TAG", "FT.ALIASADD moved idx")
    add_documents(client, 3000, "new:")
    run(client, "HSET old:1 t b", "RENAME new:1 renamed", "COPY old:2 copied", "DEL new:2", "SET new:3 text")
    for count in shards, 2, shards:
        client = crash_and_compare(server, client, shards=count)
        add_documents(client, 10, f"on{count}:")
    run(client, "DEBUG LOADAOF", "FT.DROPINDEX idx DD")
    assert set(map(bytes.decode, client("KEYS", "*"))) == {f"old:{n}" for n in range(50) if n != 1} | {"new:3"}


@pytest.mark.axes("between")
@pytest.mark.parametrize("between", ["PING", "FT.ALTER idx SKIPINITIALSCAN SCHEMA ADD x TAG"], ids=["swap", "alter and swap"])
def test_a_deleted_key_does_not_end_the_skipping_of_its_name(new_server, between):
    """A replay reads no change before its end, so it must notice the deletion when it replaces the index."""
    client = new_server(shards=2, args=DEBUG | AOF).client()
    run(client, "HSET k t old", "MOVE k 1", "FT.CREATE idx SKIPINITIALSCAN SCHEMA t TAG", "HSET k t new", "DEL k", between, "SWAPDB 0 1")
    assert run(client, "FT.SEARCH idx *", "DEBUG LOADAOF", "FT.SEARCH idx *") == [[0], "OK", [0]]


def test_a_write_that_was_rolled_back_does_not_end_the_skipping(new_server):
    """Each attempt of the script picks its key by the clock, and then needs the other shard."""
    client = new_server(shards=2).client()
    add_documents(client, 500, "{a}")
    run(client, "FT.CREATE idx SKIPINITIALSCAN SCHEMA t TAG")
    script = "local k = '{a}' .. math.floor(os.clock() * 1e6) % 500 redis.call('HSET', k, 't', 'b') redis.call('GET', 'b') return k"
    written = {client("EVAL", f"{script} -- {n}", 1, "{a}") for n in range(5)}
    assert set(client.do("FT.SEARCH idx * NOCONTENT")[1:]) == written


def test_effects_lack_the_options_for_which_older_servers_refuse_an_index(new_server):
    """COMPRESSION is from Redis 8.12."""
    server = new_server(shards=2, args=DEBUG | AOF)
    client, vector = server.client(), "VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 COMPRESSION SQ8"
    run(client, "FT.CREATE idx TEMPORARY 9000 SCHEMA t TAG", f"FT.ALTER idx SCHEMA ADD w {vector} n AS m NUMERIC SORTABLE")
    run(client, f"FT.CREATE other SCHEMA v {vector}", "FT.ALIASADD moved idx")
    effects = b"".join(path.read_bytes() for path in server.data_dir.glob("appendonlydir/*"))
    assert b"HNSW" in effects and b"COMPRESSION" not in effects
    crash_and_compare(server, client)


def test_importing_an_aof_of_redis_does_not_index_skipped_keys(new_server, tmp_path):
    commands = "HSET old t a", "FT.CREATE idx SKIPINITIALSCAN SCHEMA t TAG", "HSET new t a"
    (tmp_path / "appendonly.aof").write_bytes(b"".join(encode(*command.split()) for command in commands))
    assert new_server(shards=2, data_dir=tmp_path, args=AOF).client().do("FT.SEARCH idx * NOCONTENT") == [1, b"new"]


def test_snapshots(new_server):
    server = new_server(shards=3, args=DEBUG)
    client, dump = server.client(), server.data_dir / "dump.rdb"
    define(client, 0)
    wanted = state(client)
    run(client, "SAVE", CREATE, "FT.DROPINDEX h0", "DEBUG RELOAD NOSAVE")
    assert state(client) == wanted
    assert dump.read_bytes().index(b"moved") < dump.read_bytes().index(b"kept")  # Redis indexes only the keys that follow
    client = crash_and_compare(server, client, shards=2)
    run(client, "FT.DROPINDEX h0", "FT.DROPINDEX j0", "SAVE")
    assert b"\xf7\x81\x7e" not in dump.read_bytes()


def test_info_never_counts_a_part_of_a_loaded_index(new_server):
    client = new_server(shards=2, args=DEBUG).client()
    add_documents(client, 5000)
    reply = client.pipeline(CREATE, "SAVE", "DEBUG RELOAD NOSAVE", "FT.INFO idx")[-1]
    assert reply.code == "LOADING" if isinstance(reply, Error) else reply[9] == 5000
    assert index_info(client)["num_docs"] == 5000


@pytest.mark.axes("old", "new", "left")
@pytest.mark.parametrize("old, new, left", [(b"$.v\0", b"$[v\0", ["h0"]), (b"\xd0\x18\x02\x01", b"\xd0\x63\x02\x01", [])], ids=["path", "version"])
def test_a_definition_that_cannot_be_loaded_is_reported(new_server, old, new, left):
    server = new_server(shards=2, args={"rdbchecksum": "no"})
    client, dump = server.client(), server.data_dir / "dump.rdb"
    define(client, 0)
    keys = run(client, "DBSIZE", "SAVE")[0]
    server.kill()
    dump.write_bytes(dump.read_bytes().replace(old, new))
    client = server.start().client()
    assert (client("DBSIZE"), client("FT._LIST"), info(client, "search_skipped_indexes")) == (keys, left, "1")
    assert "A search index is left out" in server.log()


def test_a_snapshot_has_the_definitions_of_its_point(new_server, tmp_path):
    """They may change between the header and that point. Each transaction keeps the key `name` equal to the only index."""
    server = new_server(shards=3)
    client, done, dump = server.client(), threading.Event(), server.data_dir / "dump.rdb"

    def keep_defining(other, name):
        while not done.is_set():
            run(other, "MULTI", "FLUSHDB", CREATE.replace("idx", name), f"SET name {name}", "EXEC")

    threads = [threading.Thread(target=keep_defining, args=(server.client(), name)) for name in "abcd"]
    for thread in threads:
        thread.start()
    try:
        wait_until(lambda: client("SAVE") == "OK" and b"basalt-search" in dump.read_bytes())
    finally:
        done.set()
        for thread in threads:
            thread.join()
    shutil.copy(dump, tmp_path)
    copy = new_server(shards=2, data_dir=tmp_path).client()
    assert copy("FT._LIST") == [copy("GET", "name").decode()]


def test_a_full_disk(new_server):
    server = new_server(program=failpoint_program(), shards=3, args=DEBUG | AOF | {"hz": 100})
    client = server.client()
    define(client, 0)
    run(client, "DEBUG FAILPOINT aof_write enospc")
    assert [client.do(command).code for command in (CREATE, "FT.DROPINDEX h0 DD")] == ["MISCONF"] * 2
    assert index_info(client, "h0")["num_docs"] == 30
    run(client, "DEBUG FAILPOINT aof_write off")
    wait_until(lambda: client.do("FT.ALIASUPDATE moved j0") == "OK")
    crash_and_compare(server, client)


def follow(replica, server):
    run(replica, f"REPLICAOF 127.0.0.1 {server.port}")
    wait_for_info(replica, "replication", "master_link_status", "up")


def assert_replicated(primary, *replicas):
    mark = b"%d" % primary("INCR", "mark")
    for replica in replicas:
        wait_until(lambda: replica("GET", "mark") == mark)
        assert state(replica) == state(primary)


@pytest.mark.axes("streams", "load")
@pytest.mark.parametrize("streams, load", [("yes", "disabled"), ("yes", "swapdb"), ("no", "flushdb")])
def test_a_chain_of_replicas_and_a_failover(new_server, streams, load):
    args = REPLICATION | {"repl-shard-streams": streams, "repl-diskless-load": load, "loading-process-events-interval-bytes": 1024}
    servers = [new_server(shards=shards, args=args | (AOF if shards == 2 else {})) for shards in (3, 2, 1)]
    primary, middle, last = (server.client() for server in servers)
    define(primary, 0)
    define(middle, 9)
    follow(middle, servers[0])
    follow(last, servers[1])
    define(primary, 1)
    assert_replicated(primary, middle, last)
    assert middle.do(CREATE).code == "READONLY"
    run(primary, "CLIENT KILL TYPE replica", "FLUSHALL", "SET mark 10")
    define(primary, 2)
    assert_replicated(primary, middle, last)
    assert info(primary, "sync_full") == "1"
    run(middle, "REPLICAOF NO ONE")
    follow(primary, servers[1])
    define(middle, 3)
    assert_replicated(middle, primary, last)
    wait_for_info(middle, "persistence", "aof_rewrite_in_progress", 0)
    crash_and_compare(servers[1], middle)


@pytest.mark.parametrize("shards", [1, 3])
def test_only_the_primary_expires_a_temporary_index(new_server, shards):
    server = new_server(shards=shards, args=REPLICATION | AOF)
    primary, replica = server.client(), new_server(shards=2, args=REPLICATION).client()
    follow(replica, server)
    add_documents(primary, 20)
    run(primary, "SET kept 1", "FT.CREATE used TEMPORARY 1 PREFIX 1 x SCHEMA t TAG", "FT.CREATE a TEMPORARY 1 SCHEMA t TAG", "FT.CREATE b TEMPORARY 1 SCHEMA t TAG")
    wait_until(lambda: primary.pipeline("FT.INFO used", "FT._LIST")[1] in (["used"], []))
    names = run(primary, "DEBUG PAUSE-CRON 1", "INCR kept", "FT._LIST")[-1]  # empty only if this test has stalled for a second
    wait_for_replicas(primary)
    assert replica.pipeline("FT._LIST", "KEYS *") == [names, [b"kept"]]
    server.kill()
    assert server.start().client().pipeline("KEYS *", "FT.DROPINDEX a") == [[b"kept"], "Unknown Index name"]


def test_shutdown_while_an_expiry_waits_for_a_replica(new_server):
    server = new_server(shards=2, args=REPLICATION | {"shutdown-timeout": 0, "repl-redis-modules": "search", "min-replicas-max-lag": 100})
    client, silent = server.client(), RawReplica(server, options=REDIS_8)
    silent.ack()
    run(client, "FT.CREATE a TEMPORARY 1 SCHEMA t TAG", "CONFIG SET min-replicas-to-ack 1")
    silent.until("_FT._DROPINDEXIFX a _FORCEKEEPDOCS")
    assert server.terminate() == 0


def test_redis_gets_indexes_only_if_the_module_is_listed(new_server):
    server = new_server(shards=3, args=REPLICATION | {"repl-redis-modules": "search ReJSON", "repl-diskless-sync": "no"})
    client = server.client()
    run(client, CREATE, "FT.ALIASADD alias idx", "HSET doc:1 t a")
    redis = RawReplica(server, options=REDIS_8)
    assert redis.rdb.index(b"alias") < redis.rdb.index(b"doc:1")
    run(client, "FT.DROP alias")
    assert [write for write in redis.writes(client) if write != "SELECT 0"] == ["MULTI", "_FT._DROPINDEXIFX idx _FORCEKEEPDOCS", "DEL doc:1", "EXEC"]
    define(client, 0)
    assert {write.split()[0] for write in redis.writes(client) if "FT." in write} == {
        "_FT._CREATEIFNX", "_FT._ALTERIFNX", "_FT._DROPINDEXIFX", "_FT._ALIASADDIFNX", "_FT._ALIASDELIFX", "_FT.ALIASUPDATE"}
    run(client, "CONFIG SET repl-redis-modules bf", CREATE)
    wait_for_info(client, "replication", "connected_slaves", 0)
    assert "'search', add that to repl-redis-modules" in RawReplica(server, options=REDIS_8).reply


FROM_REDIS = [
    "_FT._CREATEIFNX flushed schema t tag", "flushall", "hset a t x", "hset b t x",
    "_FT._CREATEIFNX idx schema t tag", "FT._ALTERIFNX idx schema add n numeric", "_FT._ALTERIFNX idx schema add n numeric", "_ft.dictadd idx word",
    "_FT._ALIASADDIFNX moved idx", "_FT._ALIASADDIFNX lost idx", "_FT._ALIASDELIFX lost", "_ft.aliasupdate lost idx",
    "FT._CREATEIFNX t temporary 1 schema t tag", "MULTI", "DEL b", "_FT._DROPINDEXIFX t _FORCEKEEPDOCS", "EXEC",
    "_FT._CREATEIFNX shapes schema g geoshape", "_ft.aliasupdate lost shapes", "_FT._ALTERIFNX shapes schema add t tag", "_FT._DROPINDEXIFX shapes _FORCEKEEPDOCS",
    "_FT._CREATEIFNX sounds schema t text", "_FT._ALTERIFNX sounds schema add u text phonetic dm:en",
    "_FT._CREATEIFNX words schema t text", "_ft.synupdate words g a b",
]


@pytest.mark.axes("source")
@pytest.mark.parametrize("source", ["primary", "aof"])
def test_commands_of_redis(new_server, tmp_path, source):
    if source == "aof":
        (tmp_path / "appendonly.aof").write_bytes(b"".join(encode(*line.split()) for line in FROM_REDIS))
    server = new_server(shards=3, data_dir=tmp_path, args=REPLICATION | AOF)
    client = server.client()
    if source == "primary":
        with closing(FakePrimary()) as fake:
            run(client, f"REPLICAOF 127.0.0.1 {fake.port}")
            fake.accept()
            fake.send_rdb()
            fake.apply()
            wait_until(lambda: info(client, "aof_rewrites") != "0" and info(client, "aof_rewrite_in_progress") == "0")
            fake.apply(*FROM_REDIS)
            run(client, "REPLICAOF NO ONE")
    figures = index_info(client, "moved")
    assert (client("FT._LIST"), len(figures["attributes"]), figures["num_docs"], info(client, "search_skipped_indexes")) == (["idx"], 2, 1, "3")
    assert "GEOSHAPE is not supported (index 'shapes')" in server.log()
    crash_and_compare(server, client)


# `FT.CREATE copied PREFIX 1 doc: SCHEMA t TAG` with the alias `other`, cut from a dump of RediSearch 8.0.2.
SERIALIZED = bytes.fromhex("0507636f70696564000280000800530201050274000200020802000281ffffffffffffffff020605012c0505484153480002"
                           "010505646f633a00020002000200020004000000000000f03f020002000281fffffffffffffc18020105066f7468657200")


def test_an_index_that_a_redis_primary_has_imported_with_slots(new_server):
    """The command is that of RediSearch 8.8's source; no server was at hand."""
    server = new_server(shards=3, args=REPLICATION | AOF)
    client, restore = server.client(), ("_FT._RESTOREIFNX", "SCHEMA", 24, SERIALIZED)
    damaged = [(*restore[:3], SERIALIZED[:end]) for end in range(len(SERIALIZED))] + [(*restore[:2], n, SERIALIZED) for n in (99, "x")]
    with closing(FakePrimary()) as fake:
        run(client, f"REPLICAOF 127.0.0.1 {fake.port}")
        fake.accept()
        fake.send_rdb()
        fake.apply()
        wait_until(lambda: info(client, "aof_rewrites") != "0" and info(client, "aof_rewrite_in_progress") == "0")
        fake.apply(*damaged, "HSET doc:1 t a", restore, "_FT._ALTERIFNX copied SCHEMA ADD n NUMERIC", restore, "HSET doc:2 t a")
        run(client, "REPLICAOF NO ONE")
    assert info(client, "search_skipped_indexes") == str(len(damaged))
    for _ in range(2):
        figures = index_info(client, "other")
        assert (len(figures["attributes"]), figures["num_docs"]) == (2, 2)
        server.kill()
        client = server.start().client()


@pytest.mark.axes("source")
@pytest.mark.parametrize("source", ["aof", "rdb", "primary"])
def test_a_server_is_not_ready_until_it_has_rebuilt_its_indexes(new_server, source):
    """Redis indexes while it loads. A rolling upgrade waits for readiness, and must not promote a node that cannot search."""
    args = {"key-load-delay": 1, "hz": 1} | (AOF if source == "aof" else {})
    server = new_server(shards=2, args=args)
    client = server.client()
    add_documents(client, 1000)
    run(client, CREATE, "SAVE")
    assert info(client, "health_status") == "ok"
    if source == "primary":
        client = new_server(shards=3, args=args).client()
        run(client, f"REPLICAOF 127.0.0.1 {server.port}")
        wait_for_info(client, "replication", "master_link_status", "up")
        wait_until(lambda: info(client, "health_status") != "syncing")
    else:
        server.kill()
        client = server.start().client()
    assert (info(client, "health_status"), client("PING"), client("DBSIZE")) == ("indexing", "PONG", 1000)
    run(client, "CONFIG SET key-load-delay 0 hz 100")
    wait_until(lambda: info(client, "health_status") == "ok")
    assert client("FT.INFO", "idx")[9] == 1000
