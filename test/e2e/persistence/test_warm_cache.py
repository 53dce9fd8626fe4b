"""`warm-restart yes` without a flash tier. Redis has no counterpart. flash/test_warm_restart.py has what a tier adds."""

import hashlib
import struct

import pytest

from support.cluster import Node
from support.failpoints import failpoint_program
from support.replication import info
from support.server import tool
from support.wait import wait_for_info, wait_until

WARM = {"warm-restart": "yes", "enable-debug-command": "yes"}
AOF = {"appendonly": "yes"}
AUTO = {"maxmemory": "8mb", "maxmemory-policy": "allkeys-auto"}
LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 7 end)"
COUNT = 1000


@pytest.fixture
def new_server(new_server):
    return lambda **options: new_server(**{"shards": 2, "tier": {}} | options)


def filled(new_server, args=None, **options):
    server = new_server(args=WARM | (args or {}), **options)
    client = server.client()
    assert client("MSET", *(word for key in range(COUNT) for word in (key, f"value of {key}"))) == "OK"
    return server, client


def keys_file(server):
    return server.data_dir / "dump.rdb.keys"


def start(server, is_warm=True, **changes):
    client = server.start(**changes).client()
    wait_until(lambda: "ready to accept" in server.log_since_start().lower())
    assert ("DB loaded from dump.rdb.keys" in server.log_since_start()) == is_warm, server.log()
    assert not list(server.data_dir.glob("*.keys*"))
    return client


def restart(server, is_warm=True, **changes):
    assert server.terminate() == 0
    return start(server, is_warm, **changes)


def sha(text):
    return hashlib.sha1(text.encode()).hexdigest()


@pytest.mark.axes("args")
@pytest.mark.parametrize("args", [{}, AOF], ids=["none", "aof"])
def test_keys_scripts_and_indexes_return_with_any_shard_count(new_server, args):
    server, client = filled(new_server, args)
    assert "normal at a first start" in server.log() and "lost" not in server.log()
    loaded, evaluated = "return redis.call('GET', KEYS[1])", "#!lua flags=no-writes\nreturn redis.pcall('DEL', KEYS[1]).err and 2"
    client.pipeline("FT.CREATE idx PREFIX 1 doc: SCHEMA t TEXT", "HSET doc:1 t hello", "EXPIRE 1 9999", "MOVE 2 3",
                    ("FUNCTION", "LOAD", LIBRARY), ("SCRIPT", "LOAD", loaded), ("EVAL", evaluated, 1, 0))
    digest = client("DEBUG", "DIGEST")
    for shards in 5, 1:
        client = restart(server, shards=shards)
        replies = client.pipeline("DEBUG DIGEST", "FCALL f 0", ("EVALSHA", sha(loaded), 1, 0), ("EVALSHA", sha(evaluated), 1, 0))
        assert replies == [digest, 7, b"value of 0", 2]
        wait_until(lambda: client("FT.SEARCH", "idx", "hello", "NOCONTENT") == [1, b"doc:1"])
    client.pipeline(*(("EVAL", f"return {i}", 0) for i in range(501)))
    assert client("SCRIPT", "EXISTS", sha(loaded), sha(evaluated)) == [1, 0]


@pytest.mark.axes("args")
@pytest.mark.parametrize("args", [{}, AOF], ids=["none", "aof"])
def test_allkeys_auto_keeps_what_it_knows_and_fits_into_less_memory(new_server, args):
    server = new_server(args=WARM | AUTO | args)
    client, hot = server.client(), [f"hot{i}" for i in range(100)]
    for batch in range(20):
        client.pipeline(*(("SET", key, bytes(900), "NX") for key in hot + [f"{batch}:{i}" for i in range(500)]), ("MGET", *hot))

    def stop_and_count_hits():
        assert server.terminate() == 0 and "Rewriting the AOF" not in server.log()
        db, *counts = struct.unpack_from("<q224d", keys_file(server).read_bytes().split(b"basalt-hit-counts")[1], 2)
        assert db == -1  # the model of maxmemory, not of one database
        return sum(counts)

    uses = client.pipeline(*(("OBJECT", "FREQ", key) for key in hot))
    hits = stop_and_count_hits()
    assert start(server, shards=3, args={"maxmemory": "64mb"}).pipeline(*(("OBJECT", "FREQ", key) for key in hot)) == uses
    assert hits > 1000 and stop_and_count_hits() == pytest.approx(hits)
    client = start(server, shards=2, args={"maxmemory": "5mb"})
    wait_until(lambda: client("DBSIZE") < 5500)
    assert client("EXISTS", *hot) >= 95


def test_the_file_is_used_once_even_with_the_directive_off(new_server):
    server, client = filled(new_server, {"warm-restart": "no"})
    assert client("CONFIG", "SET", "warm-restart", "yes") == "OK"
    assert restart(server)("DBSIZE") == COUNT
    assert restart(server, is_warm=False, args=WARM)("DBSIZE") == 0


@pytest.mark.parametrize("delay", [0, 1000000], ids=["after", "during"])
def test_a_crash_around_the_warm_start_leaves_nothing(new_server, delay):
    server, _ = filled(new_server)
    server.terminate()
    copy = keys_file(server).read_bytes()
    server.start(wait=delay == 0, args={"key-load-delay": delay})
    wait_until(lambda: "RDB age" in server.log_since_start())
    server.kill()
    assert start(server, is_warm=False)("DBSIZE") == 0
    server.kill()
    keys_file(server).write_bytes(copy)
    assert start(server, is_warm=False)("DBSIZE") == 0


def test_a_run_with_a_tier_discards_the_file(new_server, flash_dir):
    server, _ = filled(new_server)
    assert restart(server, is_warm=False, args=flash_dir() | {"flash-size": "8mb"})("DBSIZE") == 0


@pytest.mark.parametrize("option", ["", "SAVE", "NOSAVE"])
def test_shutdown_returns_when_the_file_is_saved(new_server, option):
    server, client = filled(new_server, program=failpoint_program())
    assert client("DEBUG", "FAILPOINT", "keys_write", "delay=20") == "OK"
    client.send("SHUTDOWN", *option.split())
    assert client.is_closed()
    server.kill()
    assert start(server, is_warm=option != "NOSAVE")("DBSIZE") == (0 if option == "NOSAVE" else COUNT)


@pytest.mark.axes("args")
@pytest.mark.parametrize("args", [{}, AOF], ids=["snapshot", "aof"])
def test_newer_data_files_win(new_server, args):
    """The run in between stands for a server that knows no keys file."""
    server, _ = filled(new_server, args)
    server.terminate()
    hidden = keys_file(server).rename(server.data_dir / "hidden")
    assert start(server, is_warm=False).pipeline("SET 0 new", "SAVE") == ["OK"] * 2
    server.kill()
    hidden.rename(keys_file(server))
    assert start(server, is_warm=False)("GET", 0) == b"new"


def test_an_older_snapshot_is_neither_loaded_nor_exported(new_server):
    server, client = filled(new_server)
    assert client.pipeline("SAVE", "SET 0 new") == ["OK"] * 2
    server.terminate()
    assert "SHUTDOWN SAVE" in tool("--export-rdb", server.data_dir / "out.rdb", "--dir", server.data_dir, code=1)
    assert start(server)("GET", 0) == b"new"


@pytest.mark.parametrize("place, args", [(b"value of 500", {}), (b"REDIS", {}), (b"", {}), (b"return 42", AOF), (b"value of 5", {"save": "3600 1"})])
def test_a_damaged_file_leaves_no_trace(new_server, place, args):
    server, client = filled(new_server, args)
    client.pipeline("FT.CREATE idx SCHEMA t TEXT", ("FUNCTION", "LOAD", LIBRARY), ("SCRIPT", "LOAD", "return 42"))
    server.terminate()
    data = bytearray(keys_file(server).read_bytes())
    data[data.index(place) if place else -1] ^= 1
    keys_file(server).write_bytes(data)
    client, is_kept = start(server, is_warm=False, shards=3), bool(args)
    assert "No warm start" in server.log_since_start() and info(client, "number_of_cached_scripts") == "0"
    assert [client("DBSIZE"), len(client("FT._LIST")), len(client("FUNCTION", "LIST"))] == [COUNT * is_kept, is_kept, is_kept]
    assert client("SET", "k", 1) == "OK" and restart(server)("GET", "k") == b"1"


@pytest.mark.parametrize("action, text", [("enospc", "is not saved: No space left on device; free some space"), ("exit", "was cut short")])
def test_a_failed_save_is_logged_and_the_cache_starts_empty(new_server, action, text):
    server, client = filled(new_server, program=failpoint_program())
    assert client("DEBUG", "FAILPOINT", "keys_write", action) == "OK"
    assert server.terminate() == 0 or action == "exit"
    assert start(server, is_warm=False)("DBSIZE") == 0 and text in server.log()


def test_nothing_is_served_unless_the_file_is_deleted(new_server, monkeypatch):
    server, _ = filled(new_server, program=failpoint_program())
    server.terminate()
    for args, text in ({}, "cannot be deleted"), (AOF, "cannot be discarded"):
        with monkeypatch.context() as patch:
            patch.setenv("BASALT_FAILPOINT", "old_unlink eio")
            assert server.start(wait=False, args=args).wait_for_exit() == 1 and text in server.log_since_start()
    start(server, is_warm=False)


def test_no_file_appears_behind_another_server(new_server):
    server, _ = filled(new_server)
    other = new_server(start=False, data_dir=server.data_dir, args=WARM)
    assert other.start(wait=False).wait_for_exit() == 1 and "Another server has the same dir" in other.log()
    other.start(args={"dbfilename": "other.rdb"}).kill()
    other.start(args={"dbfilename": "dump.rdb", "warm-restart": "no"})
    assert server.terminate() == 0 and "is not saved: another server" in server.log() and not keys_file(server).exists()


def test_no_file_is_left_where_the_next_start_may_miss_it(new_server, tmp_path):
    server, client = filled(new_server, {"enable-protected-configs": "yes"})
    assert client("CONFIG", "SET", "dir", str(tmp_path)) == "OK"
    restart(server, is_warm=False)
    assert "dir has changed" in server.log() and not list(tmp_path.glob("*.keys*"))


def test_no_file_is_left_under_an_earlier_dbfilename(new_server):
    server, client = filled(new_server, {"enable-protected-configs": "yes"})
    assert client("CONFIG", "SET", "dbfilename", "other.rdb") == "OK"
    restart(server, is_warm=False, args={"dbfilename": "other.rdb"})
    assert "dbfilename has changed" in server.log()


def test_both_roles_resynchronize_partially(new_server):
    primary, client = filled(new_server)
    replica = new_server(args=WARM | {"replicaof": ["127.0.0.1", primary.port]})
    wait_for_info(replica.client(), "replication", "master_link_status", "up")
    assert client.pipeline("INCR n", "WAIT 1 0") == [1, 1]
    assert replica.terminate() == 0 and client("INCR", "n") == 2
    client = restart(primary, shards=1)
    copy = start(replica, shards=3, args={"replicaof": ["127.0.0.1", primary.port]})
    assert client.pipeline("INCR n", "WAIT 1 0") == [3, 1]
    assert copy("DEBUG", "DIGEST") == client("DEBUG", "DIGEST") and info(client, "sync_full") == "0"


def test_a_cluster_node_keeps_its_keys_only_with_its_identity(new_server):
    node = Node(new_server, args=WARM)
    node("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    wait_until(lambda: node("SET", "k", 1) == "OK")
    node.server.terminate()
    node.server.shards = 3
    node.start()
    assert node("CLUSTER", "GETKEYSINSLOT", node("CLUSTER", "KEYSLOT", "k"), 9) == [b"k"]
    node.server.terminate()
    (node.server.data_dir / "nodes.conf").unlink()
    node.start()
    assert node("DBSIZE") == 0
