"""Provokes symptoms, applies the remedies that their messages or docs/guides/TROUBLESHOOTING.md give, and sees them work."""

import contextlib
import os
import random
import shutil
import socket

import pytest

from support import stall
from support.cluster import Node, create_cluster, meet
from support.compression import compressed_file, with_wrong_last_byte
from support.fake_primary import FakePrimary
from support.pipelines import run
from support.placement import client_on, one_key_per_shard
from support.remedies import MEGABYTE, configure, fails_to_start, logs, shows
from support.replication import RawReplica, info
from support.resp import Client, Error, info_dict
from support.sentinel import Deployment
from support.server import free_port, tool
from support.slot_migration import Gate
from support.valkey_rdb import string_key, valkey_file
from support.wait import wait_for_info, wait_until

FILE = valkey_file(string_key(b"k"))


def cure(client, command, words, *remedy):
    """The command fails with these words, and works after the remedy."""
    reply, = client.pipeline(command)
    assert isinstance(reply, Error) and shows(reply, words), str(reply)[:200]
    return run(client, *remedy, command)[-1]


def script(text, *arguments):
    return "EVAL", text, 0, *arguments


def start_under(server, *wrapper):
    server.command = lambda: [*wrapper, *type(server).command(server)]
    return server


# ---- starting ----

def test_a_corrected_setting_lets_the_server_start(new_server):
    server = new_server(start=False)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for words, args in [("load modules", {"loadmodule": "a.so"}), ("built in", {"loadmodule": ["redisbloom.so", "ERROR_RATE", 0.5]}),
                            ("choose an address", {"bind": "192.0.2.1"}), ("for metrics", {"metrics-port": taken.getsockname()[1]})]:
            fails_to_start(server, words, **args)
    server.has_tls = True
    fails_to_start(server, "configure TLS", **{"tls-key-file": "absent"})
    assert server.start(args={"loadmodule": "redisbloom.so", "bf-error-rate": 0.5, "metrics-port": free_port()}).client()("PING") == "PONG"


def test_a_snapshot_is_copied_again(new_server):
    server, whole = new_server(start=False), compressed_file("lz4", FILE)
    for words, data in ("cannot be decompressed", with_wrong_last_byte(whole)), ("data is truncated", whole[:-1]):
        (server.data_dir / "dump.rdb").write_bytes(data)
        fails_to_start(server, words)
    (server.data_dir / "dump.rdb").write_bytes(whole)
    assert server.start().client()("EXISTS", "k") == 1


@pytest.mark.skipif(os.geteuid() != 0, reason="chown needs root")
def test_a_snapshot_is_given_to_the_servers_user(new_server):
    server = start_under(new_server(start=False), "setpriv", "--bounding-set=-dac_override,-dac_read_search")
    (path := server.data_dir / "dump.rdb").write_bytes(FILE)
    path.chmod(0o600)
    os.chown(path, 65534, 65534)
    fails_to_start(server, "with chown")
    os.chown(path, 0, 0)
    assert server.start().client()("EXISTS", "k") == 1


def test_a_setting_is_changed_in_the_file(new_server, tmp_path):
    server, changes = new_server(), {"immutable": ("databases", 20), "protected config": ("dbfilename", "other.rdb")}
    client = server.client()
    assert all(shows(client("CONFIG", "SET", *change), words) for words, change in changes.items())
    assert shows(client("CONFIG", "REWRITE"), "without a config file") and server.terminate() == 0
    server.config_file = tmp_path / "basalt.conf"
    server.config_file.write_text("databases 20\nenable-protected-configs local\n")
    run(server.start().client(), "SELECT 19", "CONFIG SET dbfilename other.rdb", "CONFIG REWRITE")


def test_missing_data_is_found_and_restored(new_server, tmp_path):
    server = new_server()
    run(server.client(), "SET saved 1", "SAVE", "SET unsaved 1")
    log = server.log_since_start()
    server.kill()
    assert server.log_since_start() == log  # SIGKILL leaves no trace
    assert server.start(args={"dir": tmp_path, "appendonly": "yes"}).client()("DBSIZE") == 0 and str(tmp_path) in server.log_since_start()
    assert server.terminate() == 0
    tool("--check-rdb", shutil.copy(server.data_dir / "dump.rdb", tmp_path))
    assert server.start().client()("DBSIZE") == 0 and server.terminate() == 0
    (tmp_path / "appendonlydir").rename(tmp_path / "appendonlydir.old")
    assert server.start().client()("KEYS", "*") == [b"saved"]


# ---- stalls ----

@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_writes_resume_when_a_script_is_killed_or_a_busy_shard_goes_on(new_server):
    """The two incidents overlap, because each takes seconds to show."""
    scripted = new_server(shards=2, args={"busy-reply-threshold": 10})
    busy = new_server(shards=2, args=stall.ARGS)
    runner, killer = scripted.client(), scripted.client()
    writer, waiter, watcher = (client_on(busy, 0) for _ in range(3))
    key, far = one_key_per_shard(2)
    RawReplica(busy).close()  # the backlog stays, and no reply waits for the stream
    wait_for_info(watcher, "replication", "connected_slaves", 0)
    with contextlib.closing(RawReplica(scripted)):
        with stall.stalled(busy, 1):
            waiter.send("GET", far)  # rounds would skip a shard without messages
            stall.settle(watcher)
            run(writer, ("SET", key, 0))  # starts a round that cannot end
            stall.settle(watcher)
            writer.send("EVAL", "for i = 1, 70 do redis.call('SET', KEYS[1], ARGV[1]) end", 1, key, MEGABYTE)
            assert writer.reply() is None
            writer.send("SET", key, 1)
            runner.send(*script("while true do end"))
            wait_until(lambda: "writes are stalled, waiting for a script" in scripted.log())
            assert killer("SCRIPT", "KILL") == "OK" and "killed" in runner.reply() and runner("SET", key, 1) == "OK"
            wait_until(lambda: "writes are stalled, waiting for the shards to merge" in busy.log())
        assert writer.reply() == "OK"
    wait_for_info(watcher, "server", "stall_reason", "none")


# ---- refused commands ----

def test_a_command_runs_with_a_higher_limit_of_work(new_server):
    client = new_server().client()
    run(client, "TDIGEST.CREATE s COMPRESSION 1000", ("TDIGEST.ADD", "s", *range(1000)), "JSON.SET j $ [[[]]]")
    indexes = "[" + ",".join("0" * 100) + "]"
    for words, command in [("too much work", ("TDIGEST.MERGE", "k", 200, *"s" * 200)),
                           ("too many steps…raise command-work-limit", ("JSON.ARRAPPEND", "j", "$" + indexes * 2, '"%s"' % ("x" * 200)))]:
        configure(client, "command-work-limit", 1)
        cure(client, command, words, "CONFIG SET command-work-limit 1000")
    assert shows(client("KEYS", "*" + "?" * 257 + "*"), "too complex") and client("KEYS", "*" + "?" * 256 + "*") == []


def test_a_feature_level_is_lifted(new_server):
    client = new_server(args={"repl-feature-level": "8.8"}).client()
    assert cure(client, "SADDEX s EX 99 MEMBERS 1 a", "repl-feature-level", "CONFIG SET repl-feature-level auto") == 1


def test_a_script_runs_with_a_higher_memory_limit(new_server):
    client = new_server().client()
    run(client, ("RPUSH", "list", *["x" * 100000] * 30))
    described = "#!lua name=l\nlocal s = ('x'):rep(100000) for i = 1, 30 do redis.register_function{function_name='f' .. i, callback=function() end, description=s} end"
    for words, command in [("reply is too large", script("return #redis.call('LRANGE', 'list', 0, -1)")),
                           ("not enough memory", script("return #('x'):rep(3e6)")), ("descriptions are too large", ("FUNCTION", "LOAD", described))]:
        configure(client, "script-memory-limit", "1mb")
        cure(client, command, words, "CONFIG SET script-memory-limit 64mb")


def test_a_library_is_deleted_to_make_room(new_server):
    client = new_server(args={"maxmemory": "16mb"}).client()

    def library(number):
        return "FUNCTION", "LOAD", f"#!lua name=l{number}\nredis.register_function('f{number}', function() end) --" + "x" * 300000

    refused = next(number for number in range(100) if isinstance(client(*library(number)), Error))
    before = int(info(client, "used_memory_scripts"))
    cure(client, library(refused), "libraries would be", "FUNCTION DELETE l0", "FUNCTION DELETE l1")
    assert int(info(client, "used_memory_scripts")) < before


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
def test_a_full_server_runs_scripts_once_it_has_room(new_server):
    client = new_server().client()
    configure(client, "maxmemory", "8mb")
    assert cure(client, script("redis.call('SET', 'a', 1) redis.call('SETRANGE', 'b', 41 * 2^20, 'x') return redis.call('DEL', 'b')"),
                "too far above", "CONFIG SET maxmemory 64mb") == 1


# ---- connections ----

def test_another_address_is_added_to_bind(new_server):
    server = new_server()
    with pytest.raises(ConnectionRefusedError):
        Client(server.port, host="127.0.0.2")
    configure(server.client(), "bind", "127.0.0.1 127.0.0.2")
    with Client(server.port, host="127.0.0.2") as client:
        assert client("PING") == "PONG"


@pytest.mark.fails_with_many_shards("each shard needs its own stack and descriptors")
def test_a_higher_limit_of_open_files_admits_more_clients(new_server):
    server = new_server(start=False, args={"maxclients": 500})
    assert logs(start_under(server, "prlimit", "--nofile=200").start(), "has been reduced") and server.terminate() == 0
    assert start_under(server, "prlimit", "--nofile=1000").start().client()("CONFIG", "GET", "maxclients")[1] == b"500"


# ---- memory ----

def test_the_memory_of_clients_scripts_and_the_backlog_is_found_and_freed(new_server):
    server = new_server(args={"repl-backlog-size": "8mb"})
    admin, hoarder = server.client(), server.client()

    def free(field, remedy):
        wait_until(lambda: int(info(admin, field)) > 3 << 20)
        run(admin, remedy())
        wait_until(lambda: int(info(admin, field)) < 1 << 20)

    def largest_client():
        clients = (dict(field.split("=", 1) for field in line.split()) for line in admin("CLIENT", "LIST").decode().splitlines())
        return max(clients, key=lambda client: int(client["tot-mem"]))["id"]

    run(hoarder, "MULTI", *[("SET", "k", MEGABYTE)] * 4)
    free("mem_clients_normal", lambda: ("CLIENT", "KILL", "ID", largest_client()))
    run(admin, *(("SCRIPT", "LOAD", f"return {n} --{MEGABYTE}") for n in range(4)))
    free("used_memory_scripts", lambda: "SCRIPT FLUSH")
    RawReplica(server).close()
    run(admin, "CONFIG SET maxmemory-clients 64mb", *[("SET", "k", "x" * 10000)] * 400)
    free("mem_replication_backlog", lambda: "CONFIG SET repl-backlog-size 16kb")


def test_a_full_server_delivers_messages_once_its_limit_is_raised(new_server):
    client = new_server().client()
    run(client, ("XADD", "s", "*", "f", bytes(5 << 20)), "XGROUP CREATE s g 0")
    configure(client, "maxmemory", 1)
    cure(client, f"XREADGROUP GROUP g {'worker' * 50} COUNT 500 STREAMS s >", "OOM command", "CONFIG SET maxmemory 64mb")


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
def test_the_flash_tier_gets_more_room(new_server, flash_dir):
    server, value = new_server(args=flash_dir() | {"flash-size": "2mb", "maxmemory": "3mb"}), random.Random(0).randbytes(10000)
    client = server.client()
    count = next(key for key in range(2000) if client("SET", key, value) != "OK")
    wait_for_info(client, "flash", "flash_status", "full")
    assert server.terminate() == 0
    client = server.start(args={"flash-size": "32mb"}).client()
    assert all(client("SET", count + key, value) == "OK" for key in range(200)) and client("DBSIZE") == count + 200

    def reads_from_flash():
        before = info(client, "flash_read_hits")
        assert all(client("GET", key) == value for key in range(count))
        return info(client, "flash_read_hits") != before

    assert reads_from_flash()
    configure(client, "maxmemory", "64mb")
    wait_until(lambda: not reads_from_flash())


def test_the_causes_of_misses_are_told_apart(new_server):
    client, value = new_server(args={"db-maxmemory": [1, "1mb", "allkeys-lru"]}).client(), random.Random(0).randbytes(10000)

    def counters():
        fields = info_dict(client("INFO", "dbstats", "stats"))
        database = dict(pair.split("=") for pair in fields["dbstat_db1"].split(","))
        return int(database["keyspace_misses"]), int(database["evicted_keys"]), int(fields["expired_keys"])

    def growth(*ttl, prefix="key"):
        """Writes 200 keys, and reads those with `prefix`. Returns the new misses, evictions and expiries."""
        run(client, "SELECT 1", "FLUSHDB", "CONFIG RESETSTAT")
        assert all(client("SET", f"key{i}", value, *ttl) == "OK" for i in range(200))
        wait_until(lambda: ttl != ("PX", 1) or client("DBSIZE") == 0)
        run(client, *(("GET", f"{prefix}{i}") for i in range(200)))
        return counters()

    misses, evictions, expiries = growth()
    assert 0 < misses <= evictions and expiries == 0
    configure(client, "db-maxmemory", "1 16mb allkeys-lru")
    assert growth("PX", 1) == (200, 0, 200)
    assert growth("EX", 3600) == (0, 0, 0)
    assert growth(prefix="never written") == (200, 0, 0)


def test_scan_stays_out_of_the_slow_log(new_server):
    client = new_server(args={"enable-debug-command": "yes", "slowlog-log-slower-than": 500}).client()
    run(client, "DEBUG POPULATE 50000")
    assert client.pipeline("SLOWLOG RESET", "KEYS *x*", "SLOWLOG GET 1")[2][0][3][0] == b"KEYS"
    wait_until(lambda: client.pipeline("SLOWLOG RESET", "SCAN 0 MATCH *x*", "SLOWLOG LEN")[2] == 0)


# ---- search ----

INDEX = "FT.CREATE i PREFIX 1 doc: SCHEMA t TEXT tag TAG n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
DOCUMENTS = script("for i = 1, 3000 do redis.call('HSET', 'doc:' .. i, 't', 'w' .. i, 'n', i, 'pad', ('x'):rep(500)) end")
COUNT = "FT.SEARCH i * LIMIT 0 0"


def test_a_query_gets_more_time_and_memory(new_server):
    client = new_server(args={"search-indexing-wait": 0, "search-timeout": 0}).client()
    run(client, DOCUMENTS)
    wait_until(lambda: shows(client.pipeline("FT.DROPINDEX i", INDEX, COUNT)[2], "being indexed…raise search-indexing-wait"))
    assert run(client, "CONFIG SET search-indexing-wait 60000", "FT.DROPINDEX i", INDEX, COUNT)[3] == [3000]

    run(client, "FT.DROPINDEX i")
    wait_until(lambda: int(info(client, "search_used_memory_indexes")) == 0)
    run(client, ("CONFIG", "SET", "maxmemory", int(info(client, "used_memory")) + 100000), INDEX)
    cure(client, COUNT, "paused by maxmemory…raise it", "CONFIG SET maxmemory 0")

    query = "FT.AGGREGATE i * LOAD 1 @pad SORTBY 2 @pad DESC MAX 3000"
    configure(client, "search-timeout", 1)
    cure(client, query, "SEARCH_TIMEOUT", "CONFIG SET search-timeout 60000")
    configure(client, "search-max-query-memory", "1mb")
    run(client, query.replace("@pad", "@n"))
    cure(client, query, "SEARCH_OOM", "CONFIG SET search-max-query-memory 256mb")


def test_a_corrected_query_or_key_is_found(new_server):
    server = new_server()
    client = server.client()
    run(client, INDEX, "HSET doc:1 tag a@b.c v abcd", "HSET other:2 n 2", "HSET doc:3 n three")
    for words, wrong, right in [("SEARCH_SYNTAX", ["@tag:{a@b.c}"], [r"@tag:{a\@b\.c}"]),
                                ("SEARCH_SYNTAX", knn := ["*=>[KNN 1 @v $v]", "PARAMS", 2, "v", "abcd"], [*knn, "DIALECT", 2]),
                                ("SEARCH_UNSUPPORTED", ["*", "WITHSCORES", "EXPLAINSCORE"], ["*", "WITHSCORES"])]:
        assert shows(client("FT.SEARCH", "i", *wrong), words) and client("FT.SEARCH", "i", *right)[0] == 1
    assert client.do(COUNT) == [1] and "doc:3" in str(client("FT.INFO", "i"))
    assert run(client, "RENAME other:2 doc:2", "HSET doc:3 n 3", COUNT)[2] == [3]


def test_an_index_that_is_left_out_is_created_again(new_server):
    server = new_server(args={"rdbchecksum": "no"})
    run(server.client(), create := "FT.CREATE i ON JSON SCHEMA $.v AS v NUMERIC", ("JSON.SET", "k", "$", '{"v":1}'), "SAVE")
    server.kill()
    (path := server.data_dir / "dump.rdb").write_bytes(path.read_bytes().replace(b"$.v\0", b"$[v\0"))
    assert logs(server.start(), "is left out…Create it again") and run(server.client(), create, COUNT)[1] == [1]


def test_a_cluster_shares_its_indexes_but_not_its_cursors(new_server):
    """A proxy damages a definition on its way to the new node, which then refuses it as an older version would."""
    (old,), new = create_cluster(new_server, 1, shards=1), Node(new_server, shards=1)
    run(old.client, INDEX, "FT.CREATE newer ON JSON SCHEMA $.v NUMERIC", "HSET doc:1 n 1", "HSET doc:2 n 2")
    gate = Gate(new, "never")
    gate.edit = lambda data: data.replace(b"$.v\0", b"$[v\0")
    try:
        configure(new, "cluster-announce-port", gate.port)
        meet([old, new])
        logs(old.server, "cannot be copied…Run the same version")
        assert "'newer'" in old.server.log()
        wait_until(lambda: old("FT.DROPINDEX", "newer") == "OK")
        wait_until(lambda: new.client.do(COUNT) == [2])
    finally:
        gate.listener.shutdown(socket.SHUT_RDWR)
    read = "FT.CURSOR", "READ", "i", old.client.do("FT.AGGREGATE i * LOAD 1 @n WITHCURSOR COUNT 1")[1]
    assert shows(new(*read), "Cursor not found") and not isinstance(old(*read), Error)


# ---- replicas ----

def test_a_replica_gets_tls_and_permissions(new_server):
    primary, replica = new_server(tls=True), new_server(tls=True, args={"masteruser": "replica", "masterauth": "secret"})
    admin, client = primary.client(), replica.client()
    run(admin, "ACL SETUSER replica on >secret")
    for words, node, remedy in [("without a reply", client, "CONFIG SET tls-replication yes"),
                                ("NOPERM", admin, "ACL SETUSER replica +psync +replconf +ping")]:
        run(client, "REPLICAOF NO ONE", ("REPLICAOF", "127.0.0.1", primary.tls_port))
        logs(replica, words)
        run(node, remedy)
    run(client, ("REPLICAOF", "127.0.0.1", primary.tls_port))
    wait_for_info(client, "replication", "master_link_status", "up")
    assert shows(client("SET", "k", 1), "READONLY") and client("ROLE")[2] == primary.tls_port and admin("SET", "k", 1) == "OK"


def test_a_refused_replica_is_replaced_by_a_newer_one(new_server):
    primary = new_server()
    run(primary.client(), "SADDEX s EX 999 MEMBERS 1 a")
    RawReplica(primary).close()
    logs(primary, "Full sync of replica")
    replica = new_server(args={"replicaof": ["127.0.0.1", primary.port]}).client()
    wait_until(lambda: replica("EXISTS", "s") == 1)


def test_a_replica_loads_the_file_of_a_newer_primary(new_server):
    server = new_server(args={"rdb-version-check": "strict", "repl-compression": "zstd"})
    client, newer = server.client(), FILE.replace(b"081", b"082")[:-8] + bytes(8)

    def offer(rdb):
        run(client, "REPLICAOF NO ONE", ("REPLICAOF", "127.0.0.1", fake.port))
        fake.accept()
        fake.send_rdb(rdb(fake.options))

    def compressed_if_accepted(options):
        return with_wrong_last_byte(compressed_file("zstd", FILE)) if any("zstd" in option for option in options) else FILE

    with contextlib.closing(FakePrimary()) as fake:
        for words, refused, remedy, accepted in [
                ("too new…set it to relaxed", lambda _: newer, "CONFIG SET rdb-version-check relaxed", None),
                ("this version does not support", lambda _: valkey_file(string_key(b"k"), b"\x3c\1n\0"), "PING", lambda _: FILE),
                ("cannot be decompressed", compressed_if_accepted, "CONFIG SET repl-compression no", None)]:
            offer(refused)
            logs(server, words)
            run(client, remedy)
            offer(accepted or refused)
            fake.apply()
            assert client("EXISTS", "k") == 1


def test_a_diverged_replica_gets_more_databases(new_server):
    primary = new_server()
    client, upstream = primary.client(), {"replicaof": ["127.0.0.1", primary.port]}
    replica = new_server(args=upstream | {"databases": 1, "propagation-error-behavior": "stop"})
    reader = replica.client()
    wait_for_info(reader, "replication", "master_link_status", "up")
    run(client, "SELECT 1", "SET k 1")
    wait_for_info(reader, "server", "health_status", "diverged")
    assert "databases" in info(reader, "master_link_error") and replica.terminate() == 0
    reader = replica.start(args={"databases": 2}).client()
    wait_until(lambda: reader.pipeline("SELECT 1", "GET k")[1] == b"1" and info(reader, "health_status") == "ok")


def test_full_syncs_last_with_a_higher_output_limit(new_server):
    primary = new_server(args={"client-output-buffer-limit": ["replica", "64kb", 0, 0], "repl-backlog-size": "16kb", "rdb-key-save-delay": 50000})
    client = primary.client()
    run(client, "MSET a 1 b 2 c 3 d 4")
    replica = new_server(args={"replicaof": ["127.0.0.1", primary.port]})
    reader = replica.client()
    wait_until(lambda: client("SET", "k", "x" * 100000) and shows(replica.log(), "have not lasted"))
    configure(client, "client-output-buffer-limit", "replica 1gb 256mb 60")
    wait_until(lambda: client("SET", "k", "x" * 100000) and info(reader, "master_link_status") == "up")


def test_a_sentinel_gets_the_password():
    with contextlib.ExitStack() as stack:
        stack.callback((site := Deployment()).stop)
        site.add_data("requirepass secret", login=["secret"])
        sentinel = site.add_sentinel("sentinel down-after-milliseconds m 300")
        logs(sentinel, "+sdown")
        assert sentinel("SENTINEL", "SET", "m", "auth-pass", "secret") == "OK"
        wait_until(lambda: sentinel.master()["flags"] == "master")
