"""A start names a key or command that it cannot load, the offline checks agree with it, and load-error-behavior skip loads the rest.

The expected behaviour is that of docs/guides/PERSISTENCE.md, "Skipping what cannot be loaded". Redis has no such option."""

import struct

import pytest

from support.data_types import unknown_module_file
from support.replication import info, start_replica, wait_for_replicas
from support.segments import replace_effect
from support.server import program_under_test, tool
from support.unloadable import AOF, OPTION, SKIP, STOP, refused_start
from support.wait import wait_until


def string(data):
    return b"\x80" + struct.pack(">I", len(data)) + data


def rdb(records):
    """Without a checksum, and with all records in database 3."""
    return b"REDIS0011\xfe\3" + records + b"\xff" + bytes(8)


def set_with_a_repeated_member(key, member=b"m"):
    return b"\2" + string(key) + b"\2" + string(member) * 2


def strings(*keys):
    return b"".join(b"\0" + string(key) + string(b"v") for key in keys)


def files(server, suffix=""):
    return {path.name.removesuffix(suffix): path.read_bytes() for path in server.data_dir.glob(f"appendonlydir/*{suffix}")}


@pytest.mark.parametrize("shards", [1, 4])
def test_keys_and_libraries_of_a_snapshot(new_server, shards):
    server = new_server(start=False, shards=shards, args={"save": "3600 1"})
    path = server.data_dir / "dump.rdb"
    data = rdb(strings(b"a") + set_with_a_repeated_member(b"small") + strings(b"b") + set_with_a_repeated_member(b"large", bytes(400000))
               + b"\xf5" + string(b"#!lua name=lib\nnot Lua") + strings(b"c"))
    path.write_bytes(rdb(strings(b"a") + set_with_a_repeated_member(b"small")))
    named = f"dump.rdb: the value of key 'small' in database 3 is truncated or corrupt (at offset {data.index(string(b'small'))})"
    for output in refused_start(server), tool("--check-rdb", path, code=1):
        assert named in output and OPTION in output
    path.write_bytes(data)
    listed = tool("--check-rdb", path, *OPTION.split())
    assert "No errors found" not in listed
    client = server.start(args=SKIP).client()
    for output in listed, server.log_since_start():
        assert named in output and "key 'large'" in output and "function library" in output
    assert client.pipeline("SELECT 3", "DBSIZE", "MGET a b c") == ["OK", 3, [b"v"] * 3]
    assert info(client, "last_load_skipped") == "3"
    assert server.terminate() == 0
    assert (server.data_dir / "dump.rdb.unloadable").read_bytes() == data
    client = server.start(args=STOP).client()
    assert client.pipeline("SELECT 3", "DBSIZE") == ["OK", 3] and info(client, "last_load_skipped") == "0"


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_a_key_of_an_unknown_module_is_copied_only_once(new_server, appendonly):
    server = new_server(start=False, shards=2, args={"appendonly": appendonly})
    (server.data_dir / "dump.rdb").write_bytes(unknown_module_file())
    assert OPTION in refused_start(server)
    assert info(server.start(args=SKIP).client(), "last_load_skipped") == "1" and "module type 'wectorset'" in server.log_since_start()
    server.kill()
    server.start()
    assert [path.read_bytes() for path in server.data_dir.glob("dump.rdb.*")] == [unknown_module_file()]


@pytest.mark.parametrize("data, why", [(rdb(set_with_a_repeated_member(b"k"))[:-8] + b"checksum", "CRC error"),
                                       (rdb(strings(b"k"))[:-10], "key 'k'"), (rdb(strings(b"k", b"k")), "duplicate key 'k'")])
def test_damage_is_not_skipped(new_server, data, why):
    server = new_server(start=False, shards=2, args=SKIP)
    (server.data_dir / "dump.rdb").write_bytes(data)
    assert why in refused_start(server)
    tool("--check-rdb", server.data_dir / "dump.rdb", *OPTION.split(), code=1)


def test_nothing_is_skipped_unless_the_original_can_be_kept(new_server):
    server = new_server(start=False, args=SKIP)
    (server.data_dir / "dump.rdb").write_bytes(unknown_module_file())
    (server.data_dir / "dump.rdb.unloadable.tmp").mkdir()
    assert "no copy of the original can be kept" in refused_start(server)


@pytest.mark.parametrize("shards", [1, 4])
def test_an_effect_that_fails_because_of_the_data(new_server, tmp_path, shards):
    """The effect is valid for an empty database, so only a real replay finds it. The replica has applied it, so it must not continue."""
    server = new_server(shards=shards, args=AOF)
    client = server.client()
    replica = start_replica(new_server, server, program_under_test())
    client.pipeline("SELECT 2", "SET {t}text v", "BGREWRITEAOF")
    wait_until(lambda: (info(client, "aof_rewrites"), info(client, "aof_rewrite_in_progress")) == ("1", "0"))
    client.pipeline("RPUSH {t}list lost", "SET {t}later v")
    wait_for_replicas(client)
    assert server.terminate() == 0
    path, offset = replace_effect(server, "RPUSH {t}list lost", "RPUSH {t}text lost")
    named = f"{path.name}: cannot replay the command at offset {offset} (RPUSH {{t}}text) for key '{{t}}text' in database 2: WRONGTYPE"
    checked = tool("--check-aof", path.parent, code=1)
    before = files(server)
    client = server.start(shards=3, args=SKIP).client()
    assert named in checked and OPTION in checked and named in server.log_since_start()
    assert client.pipeline("SELECT 2", "MGET {t}text {t}list {t}later") == ["OK", [b"v", None, b"v"]]
    kept = files(server, ".unloadable")
    assert kept == {name: data for name, data in before.items() if not name.endswith((".replication", ".journal"))}

    replica("REPLICAOF", "127.0.0.1", server.port)
    client("SET", "more", "v")
    wait_for_replicas(client)
    assert info(client, "sync_full") == "1" and replica.pipeline("SELECT 2", "EXISTS {t}list") == ["OK", 0]

    wait_until(lambda: not path.exists())  # the rewrite has ended
    assert server.terminate() == 0
    assert server.start(args=STOP).client().pipeline("SELECT 2", "DBSIZE") == ["OK", 3]
    assert files(server, ".unloadable") == kept


def test_commands_in_an_aof_of_redis(new_server):
    server = new_server(start=False, args=AOF | SKIP)
    (server.data_dir / "appendonly.aof").write_bytes(b"*2\r\n$7\r\nNEW.SET\r\n$1\r\nk\r\n*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n")
    client = server.start().client()
    assert client("GET", "n") == b"1" and info(client, "last_load_skipped") == "1" and "Unknown command 'NEW.SET'" in server.log()


def test_the_checks_take_the_options_of_the_server(new_server):
    server = new_server(args=AOF | {"databases": 100})
    assert server.client().pipeline("SELECT 99", "SET k v", "SAVE") == ["OK"] * 3
    for check, name in ("--check-rdb", "dump.rdb"), ("--check-aof", "appendonlydir"):
        assert "No errors found" in tool(check, server.data_dir / name)
        assert "more databases than are configured" in tool(check, server.data_dir / name, "--databases", 16, code=1)
        assert "No errors found" in tool(check, server.data_dir / name, *OPTION.split())
        (server.data_dir / "empty.conf").touch()
        assert "more databases than are configured" in tool(check, server.data_dir / name, server.data_dir / "empty.conf", code=1)


@pytest.mark.parametrize("name", ["--check-aof", "--fix-aof"])
def test_a_second_path_is_not_ignored(new_server, name):
    """`--check-aof appendonlydir/*.seg` must not report success after reading only the first file."""
    server = new_server(shards=2, args=AOF)
    server.client().pipeline("SET a 1", "SET b 1")
    assert server.terminate() == 0
    assert tool(name, *sorted(server.data_dir.glob("appendonlydir/*.seg")), code=1) == ""
