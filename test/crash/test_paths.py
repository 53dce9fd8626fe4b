"""Directories and files as operators share, mount and repair them. The results are those of Redis 8.8."""

import fcntl
import os

import pytest

from support.failpoints import failpoint_program
from support.mounts import mounted
from support.resp import info_dict
from support.server import tool
from support.wait import wait_until

pytestmark = pytest.mark.axes("shard_count")

SHARD_COUNTS = [1, 4, 16]
NOBODY = 65534


def wait_for_save(client):
    wait_until(lambda: info_dict(client("INFO", "persistence"))["rdb_bgsave_in_progress"] == "0")
    assert info_dict(client("INFO", "persistence"))["rdb_last_bgsave_status"] == "ok"


@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_two_servers_save_into_one_directory(new_server, tmp_path, shard_count):
    """The second server saves while the first has written its file but not yet synced it."""
    args = {"dir": tmp_path, "enable-debug-command": "yes"}
    first, second = (new_server(program=failpoint_program(), shards=shard_count, args=args).client() for _ in range(2))
    assert first("DEBUG", "POPULATE", 2000) == second("DEBUG", "POPULATE", 1500) == "OK"
    assert first("DEBUG", "FAILPOINT", "snapshot_fsync", "hang") == "OK" and "started" in first("BGSAVE")
    wait_until(lambda: dict(first("DEBUG", "FAILPOINT"))[b"snapshot_fsync"] > 0)
    assert second("SAVE") == "OK"
    assert first("DEBUG", "FAILPOINT", "snapshot_fsync", "off") == "OK"
    wait_for_save(first)
    assert new_server(args=args).client()("DBSIZE") == 2000
    assert [path.name for path in tmp_path.iterdir()] == ["dump.rdb"]


def test_a_save_deletes_only_abandoned_temporary_files(new_server, tmp_path):
    abandoned, locked, *others = (tmp_path / name for name in (
        "dump.rdb.0123456789ab.tmp", "dump.rdb.0123456789ac.tmp", "dump.rdb.old.tmp", "other.rdb.0123456789ab.tmp"))
    for path in (abandoned, locked, *others):
        path.write_text("data")
    empty = tmp_path / "dump.rdb.0123456789ad.tmp"
    empty.touch()
    with open(locked) as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        assert new_server(args={"dir": tmp_path}).client()("SAVE") == "OK"
    assert set(tmp_path.iterdir()) == {tmp_path / "dump.rdb", locked, *others}


@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_a_failed_save_logs_the_path_the_systems_words_and_a_remedy(new_server, tmp_path, shard_count):
    server = new_server(shards=shard_count, args={"dir": tmp_path})
    client, path = server.client(), tmp_path / "dump.rdb"
    path.mkdir()
    assert client("SAVE") == "ERR"
    assert f"{path} could not be saved: Is a directory; move that directory away" in server.log()
    path.rmdir()
    with mounted("--bind", "-o", "ro", tmp_path, tmp_path):
        assert client("SAVE") == "ERR"
    assert f"{path} could not be saved: Read-only file system; mount it writable" in server.log()


@pytest.mark.skipif(os.geteuid() != 0, reason="changing owners needs root")
@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_a_repair_by_root_keeps_owner_and_mode(new_server, shard_count):
    server = new_server(shards=shard_count, args={"appendonly": "yes", "appendfsync": "always"})
    client, directory = server.client(), server.data_dir / "appendonlydir"
    for value in ("first", "second", "third"):
        assert client("SET", "key", value) == "OK"
    assert server.terminate() == 0
    for path in directory.iterdir():
        path.write_bytes(path.read_bytes().replace(b"second", b"SECOND"))
        os.chown(path, NOBODY, NOBODY)
        path.chmod(0o660)
    outside = server.data_dir / "outside"
    outside.write_text("unchanged")
    (directory / "appendonly.aof.manifest.tmp").symlink_to(outside)
    assert "truncated" in tool("--fix-aof", directory)
    assert (outside.read_text(), outside.stat().st_uid) == ("unchanged", 0)
    assert {(s.st_uid, s.st_gid, s.st_mode & 0o777) for s in map(os.stat, directory.iterdir())} == {(NOBODY, NOBODY, 0o660)}


def test_an_aof_without_timestamps_cannot_be_cut(new_server):
    server = new_server(shards=4, args={"appendonly": "yes"})
    assert server.client()("FLUSHALL") == "OK" and server.terminate() == 0
    assert "no timestamps" in tool("--cut-aof", 1, server.data_dir / "appendonlydir", code=1)


def test_a_bind_mounted_configuration_is_rewritten(new_server, tmp_path):
    """As with a container's volume for one file. Sentinels, ACL SAVE and nodes.conf save in the same way."""
    source, target = tmp_path / "outside.conf", tmp_path / "inside.conf"
    source.write_text("# mine\n" + "hz 20\n" * 200)
    target.touch()
    with mounted("--bind", source, target):
        client = new_server(config_file=target).client()
        assert client("CONFIG", "SET", "hz", 30) == client("CONFIG", "REWRITE") == "OK"
    lines = source.read_text().splitlines()
    assert lines[:2] == ["# mine", "hz 30"] and "hz 20" not in lines
