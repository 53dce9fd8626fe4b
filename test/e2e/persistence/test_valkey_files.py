"""Files of Valkey 9.2: compression, the commands of a forkless sync, and types that Basalt lacks.

The files are built from the sources that support/valkey_rdb.py and support/compression.py name."""

import random
import struct

import pytest

from support.compression import COMMANDS, compressed_file, envelope, frame, with_wrong_last_byte
from support.replication import info
from support.resp import encode
from support.server import tool
from support.unloadable import AOF, OPTION, SKIP, refused_start
from support.valkey_rdb import PATH_HASH, PATH_HASH_PAYLOAD, string, string_key, updates, valkey_file

SMALL = valkey_file(string_key(b"k"))


@pytest.mark.parametrize("codec", ["lz4", "zstd"])
def test_a_compressed_snapshot(new_server, codec):
    values = {b"noise": random.Random(1).randbytes(200000), b"large": bytes(3 << 20)} | {b"k%d" % i: b"v" for i in range(50)}
    slot_import, timed_hash = b"\xf3\3job\1\0\x10", b"\x16\1h\1\1f\1v" + struct.pack("<q", 1 << 44)
    server = new_server(start=False, shards=3, args={"rdbcompression": codec, "rdb-version-check": "strict"})
    path = server.data_dir / "dump.rdb"
    path.write_bytes(compressed_file(codec, valkey_file(slot_import, timed_hash, *(string_key(*item) for item in values.items()))))
    assert "RDB version 81, 53 keys" in tool("--check-rdb", path)
    client = server.start().client()
    assert client("MGET", *values) == list(values.values())
    assert client.pipeline("HPEXPIRETIME h FIELDS 1 f", "SAVE") == [[1 << 44], "OK"] and path.read_bytes().startswith(b"REDIS")


def test_a_compressed_base_of_an_aof(new_server):
    server = new_server(start=False, shards=2, args=AOF)
    (directory := server.data_dir / "appendonlydir").mkdir()
    (directory / "appendonly.aof.manifest").write_text("file base.rdb seq 1 type b\nfile incr.aof seq 1 type i\n")
    base = valkey_file(string_key(b"k"), updates("APPEND k 1"))
    (directory / "base.rdb").write_bytes(compressed_file("zstd", base[:20]) + frame("zstd", base[20:]) + encode("APPEND", "k", 2))
    (directory / "incr.aof").write_bytes(encode("APPEND", "k", 3))
    assert "No errors found" in tool("--check-aof", directory)
    assert server.start().client()("GET", "k") == b"v123"


@pytest.mark.parametrize("shards, appendonly", [(1, "no"), (4, "no"), (3, "yes")])
def test_the_commands_of_a_forkless_sync_run_between_the_keys(new_server, shards, appendonly):
    """A Valkey replica stores the file as it arrives. A key that has expired by now was still alive for the commands."""
    server = new_server(start=False, shards=shards, args={"appendonly": appendonly} | (SKIP if shards == 1 else {}))
    (server.data_dir / "dump.rdb").write_bytes(valkey_file(
        b"\xfc" + struct.pack("<q", 1000) + string_key(b"old"), *(string_key(b"k%d" % i) for i in range(40)), b"\1\1l\1\1a",
        updates("PERSIST old", "MULTI", "RENAME k39 new", "RPUSH l b", "EXEC", "SWAPDB 0 1"), string_key(b"k1", b"later"),
        b"\xfe\2", string_key(b"gone"), updates("FLUSHDB", "INCR n"), string_key(b"last"),
        b"\xfe\0", updates("FT.CREATE idx SCHEMA t TAG")))
    assert "No errors found" in tool("--check-rdb", server.data_dir / "dump.rdb")
    client = server.start().client()
    assert client.pipeline("DBSIZE", "GET k1", "FT._LIST") == [1, b"later", ["idx"]]
    assert client.pipeline("SELECT 1", "DBSIZE", "MGET old new k39", "LLEN l") == ["OK", 42, [b"v", b"v", None], 2]
    assert client.pipeline("SELECT 2", "MGET gone n last") == ["OK", [None, b"1", b"v"]]


DAMAGED = {
    "the lz4 data cannot be decompressed": with_wrong_last_byte(compressed_file("lz4", SMALL)),
    "the zstd data cannot be decompressed": with_wrong_last_byte(compressed_file("zstd", SMALL)),
    "the compressed data is truncated": compressed_file("lz4", SMALL)[:-1],
    "goes on after the end": compressed_file("lz4", SMALL + b"more"),
    "unknown compression (version 1, codec 3": b"VCS\1\3\0\1" + frame("lz4", SMALL),
    "content 2": envelope("lz4", COMMANDS) + frame("lz4", SMALL),
    "too much memory": b"\x28\xb5\x2f\xfd\0\xa0\1\0\0",  # a window of 1 GiB
    "a command is truncated or corrupt": valkey_file(b"\xf2*1\r\n$4\r\nPINGxx"),
    "selects another database": valkey_file(updates("SELECT 1", "SET k v")),
    "unknown opcode 242 in RDB version 80": valkey_file(updates("SET k v")).replace(b"081", b"080"),
    "more databases than are configured": valkey_file(b"\xfe\x81" + b"\1" * 8, updates("SET k v")),
}


def test_damage_is_refused_and_changes_nothing(new_server):
    server = new_server(start=False, shards=2, args=SKIP)
    path = server.data_dir / "dump.rdb"
    for why, data in DAMAGED.items():
        path.write_bytes(data)
        assert why in refused_start(server) and why in tool("--check-rdb", path, code=1)
        assert [file.read_bytes() for file in server.data_dir.glob("dump*")] == [data]


@pytest.mark.parametrize("name, data", [
    ("path hash", compressed_file("lz4", valkey_file(PATH_HASH, string_key(b"k")))),
    ("GCRA rate limiter", b"REDIS0017\x24" + string(b"routes") + b"\x81" + bytes(range(8)) + string_key(b"k") + b"\xff" + bytes(8)),
], ids=["Valkey", "Redis"])
def test_a_type_that_basalt_lacks_is_named_and_can_be_skipped(new_server, name, data):
    server = new_server(start=False, shards=2)
    (server.data_dir / "dump.rdb").write_bytes(data)
    named = f"key 'routes' in database 0 is a {name}"
    for output in refused_start(server), tool("--check-rdb", server.data_dir / "dump.rdb", code=1):
        assert named in output and OPTION in output
    assert server.start(args=SKIP).client()("KEYS", "*") == [b"k"] and named in server.log_since_start()


def test_a_path_hash_in_an_aof_and_in_restore(new_server):
    server = new_server(start=False, shards=2, args=AOF)
    lines = "MSET a 1 b 1 k 1", "PHSET routes / FIELDS 1 f v", "RENAME routes a"
    restore = ["RESTORE", "b", 0, PATH_HASH_PAYLOAD, "REPLACE"]
    (server.data_dir / "appendonly.aof").write_bytes(b"".join(encode(*line.split()) for line in lines) + encode(*restore))
    assert "(PHSET routes) in database 0: the key is a path hash" in refused_start(server)
    client = server.start(args=SKIP).client()
    assert client("KEYS", "*") == [b"k"] and info(client, "last_load_skipped") == "3"
    assert client("SET", "b", 1) == "OK" and "is a path hash" in str(client(*restore))
    assert client("RENAME", "routes", "b").code == "ERR" and client("GET", "b") == b"1"
