"""A start refuses a file of a version that it cannot read, and changes nothing. --check-config says so beforehand."""

import struct
import subprocess
import tempfile
from pathlib import Path

import pytest
from support import keys_file
from support.cluster import Node
from support.rdb_bytes import crc64
from support.replication import info
from support.server import ServerDied
from support.wait import wait_until

NEWER = "a newer version of Basalt has written it"
CACHE = {"maxmemory": "64mb", "maxmemory-policy": "allkeys-lru"}
FLASH = {"flash-dir": ".", "flash-size": "16mb", "flash-spill-all": "yes"}
WARM = {"warm-restart": "yes"}
AOF = {"appendonly": "yes", "appendfsync": "always"}
SNAPSHOT = {"save": "3600 1"}
VALUE = b"value" * 100


@pytest.fixture
def new_server(new_server, flash_dir):
    return lambda **options: new_server(**{"shards": 2, "tier": {}, "data_dir": flash_dir()["flash-dir"]} | options)


def stored(server):
    return {path: path.read_bytes() for path in server.data_dir.rglob("*") if path.is_file() and path != server.log_path}


def check(server, code, tool="--check-config"):
    program, *options = server.command()
    done = subprocess.run([program, tool, "/dev/null", *options], cwd=tempfile.gettempdir(), capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


def assert_refused(server, cause):
    before = stored(server)
    assert cause in check(server, 1)
    with pytest.raises(ServerDied, match=cause):
        server.start()
    assert stored(server) == before


def replace(server, pattern, old, new):
    path = min(server.data_dir.glob(pattern))
    data = path.read_bytes()
    assert old in data
    path.write_bytes(data.replace(old, new))


def newer_token(server):
    keys_file.edit_token(server.data_dir / "basalt.flash", keys_file.TOKEN_VERSION_AT, struct.pack("<I", 1000))


def newer_keys_file(server):
    (path,) = server.data_dir.glob("*.keys")
    path.write_bytes(b"REDIS0011\xfa\x13basalt-keys-version\x041000, and then anything")


def newer_manifest(server):
    path = server.data_dir / "appendonlydir/appendonly.aof.manifest"
    text = path.read_bytes().partition(b"check ")[0] + b"file appendonly.aof.1.new seq 1 type n\n"
    path.write_bytes(text + b"check %016x\n" % keys_file.xxh3(text, 0))


def newer_position(server):
    directory, state = server.data_dir / "appendonlydir", struct.pack("<I", 1000)
    segments = b"".join(struct.pack("<QQ", int(path.read_bytes().split()[2], 16), path.stat().st_size) for path in sorted(directory.glob("*.seg")))
    (directory / ".appendonly.aof.replication").write_bytes(state + struct.pack("<Q", crc64(state + segments)))


def state_file(name, content):
    return lambda server: (server.data_dir / name.format(server.port)).write_bytes(content)


CASES = {
    "token of a cache": (FLASH | CACHE, "terminate", newer_token, NEWER),
    "token beside an AOF": (FLASH | AOF, "terminate", newer_token, NEWER),
    "keys file with a tier": (FLASH | CACHE, "terminate", newer_keys_file, NEWER),
    "keys file": (WARM, "terminate", newer_keys_file, NEWER),
    "manifest": (AOF, "terminate", newer_manifest, NEWER),
    "segment": (AOF, "terminate", lambda server: replace(server, "*/*.seg", b"SEGMENT 2 ", b"SEGMENT 3 "), NEWER),
    "journal": (AOF, "kill", lambda server: replace(server, "*/*.journal", b"JOURNAL 1 ", b"JOURNAL 2 "), NEWER),
    "position": (AOF, "terminate", newer_position, NEWER),
    "state file": (WARM, "terminate", state_file("group-dump.rdb.state", b"BASALTN2" + bytes(99)), NEWER),
    "state file of 0.1": ({}, "terminate", state_file("group-dump.rdb.state", b"77-3-0-0-0-0-0\n"), "version 0.1.0 has written it"),
    "type in a snapshot": (SNAPSHOT, "terminate", lambda server: replace(server, "dump.rdb", b"\0\3key", b"\x70\3key"), "is of type 112"),
    "damaged snapshot": (SNAPSHOT, "terminate", lambda server: replace(server, "dump.rdb", b"\3key", b"\3kex"), "CRC error"),
    "damaged segment": (AOF | {"shards": 1}, "terminate", lambda server: replace(server, "*/*.seg", b"key", b"kex"), "--fix-aof"),
    "lost manifest": (AOF, "terminate", lambda server: (server.data_dir / "appendonlydir/appendonly.aof.manifest").unlink(), "is missing"),
    "damaged only copy": (FLASH, "terminate", lambda server: replace(server, "basalt.keys", b"\3key", b"\3kex"), "CRC error"),
    "too little flash": (FLASH, "terminate", lambda server: server.args.update({"flash-size": "8mb"}), "at least 16mb"),
}


@pytest.mark.parametrize("case", CASES)
def test_a_file_that_cannot_be_read_is_reported_refused_and_kept(new_server, case):
    args, stop, change, cause = CASES[case]
    server = new_server(args=args)
    assert server.client().pipeline(("SET", "key", VALUE), ("SET", "key", VALUE)) == ["OK"] * 2
    getattr(server, stop)()
    change(server)
    assert_refused(server, cause)
    assert "0 wrong" in check(server, 0, "--check-settings")


@pytest.mark.parametrize("args", [FLASH, FLASH | CACHE | AOF, WARM, AOF, SNAPSHOT], ids=["flash", "flash-aof", "warm", "aof", "snapshot"])
def test_the_check_accepts_and_keeps_good_files_at_any_time(new_server, args):
    server = new_server(start=False, args=args | {"aof-load-truncated": "no"})
    server.port = 1
    check(server, 0)
    assert not list(server.data_dir.iterdir())
    client = server.start().client()
    assert client.pipeline(("SET", "key", VALUE), "SAVE", "BGREWRITEAOF")[0] == "OK"
    wait_until(lambda: info(client, "aof_rewrite_in_progress") == "0")
    check(server, 0)
    assert client("APPEND", "key", "!") == len(VALUE) + 1 and server.terminate() == 0
    before = stored(server)
    assert "discard" not in check(server, 0) and stored(server) == before
    assert server.start().client()("GET", "key") == VALUE + b"!"


def test_a_write_in_progress_is_no_damage(new_server):
    server = new_server(shards=1, args={"appendonly": "yes", "aof-load-truncated": "no"})
    (segment,) = server.data_dir.glob("*/*.seg")
    with open(segment, "ab") as file:
        file.write(b"#e 2")
    check(server, 0)
    server.kill()
    assert_refused(server, "aof-load-truncated is no")


def test_the_check_warns_of_a_cache_that_would_start_empty(new_server):
    server = new_server(args=FLASH | CACHE)
    assert server.client()("SET", "key", VALUE) == "OK" and server.terminate() == 0
    before = stored(server)
    server.args["flash-size"] = "8mb"
    assert "A start would discard" in check(server, 0) and stored(server) == before


def test_the_check_reads_the_identity_of_a_cluster_node(new_server):
    node = Node(new_server, args=FLASH)
    node("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    wait_until(lambda: node("SET", "key", VALUE) == "OK")
    check(node.server, 0)
    assert node.server.terminate() == 0
    check(node.server, 0)
    Path(node.server.data_dir, "nodes.conf").write_text("no node\n")
    assert_refused(node.server, "nodes.conf is damaged")
