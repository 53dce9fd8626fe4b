"""The offline tools on Basalt's own AOF. test_redis_files.py covers files written by Redis."""

import os
import subprocess
from pathlib import Path

import pytest

from support.preload import build_library
from support.server import program_under_test, tool
from support.wait import wait_for_info, wait_until


def test_a_corrupt_aof_is_repaired(new_server):
    """Startup rejects corruption in synced data; the tool truncates all segments to a point before it."""
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": "always"})
    client = server.client()
    for number in range(40):
        assert client("MSET", "left", number, "right", number, "other", number) == "OK"
    assert server.terminate() == 0
    segment = max(server.data_dir.glob("appendonlydir/*.seg"), key=lambda path: path.stat().st_size)
    data = bytearray(segment.read_bytes())
    data[len(data) // 2] ^= 1
    segment.write_bytes(data)
    server.start(wait=False)
    assert server.wait_for_exit() == 1
    data_dir = server.data_dir / "appendonlydir"
    assert "damaged" in tool("--check-aof", data_dir, code=1)
    assert "No errors found" in tool("--fix-aof", data_dir)
    assert segment.with_name(segment.name + ".damaged").read_bytes() == data
    for shards in (2, 3):
        server.start(shards=shards)
        client = server.client()
        left, right, other = client("MGET", "left", "right", "other")
        assert left == right == other and (shards == 3 or 0 < int(left) < 39)
        assert client("MSET", "left", 100, "right", 100, "other", 100) == "OK"
        assert server.terminate() == 0
    assert "No errors found" in tool("--check-aof", data_dir)


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.parametrize("shard_counts", [[2], [2, 3]], ids=["one_generation", "two_generations"])
def test_a_repair_says_how_much_it_drops(new_server, shard_counts):
    """A start with another shard count begins a new generation, which the repair drops whole."""
    server = new_server(start=False, args={"appendonly": "yes"})
    directory = server.data_dir / "appendonlydir"
    damaged = None
    for shards in shard_counts:
        assert set(server.start(shards=shards).client().pipeline(*(f"SET key{i} value" for i in range(200)))) == {"OK"}
        assert server.terminate() == 0
        damaged = damaged or min(directory.glob("*.seg"))
    data = bytearray(damaged.read_bytes())
    data[len(data) // 2] ^= 1
    damaged.write_bytes(data)
    before = {path: path.stat().st_size for path in directory.glob("*.seg")}
    assert len(before) == sum(shard_counts)
    lines = tool("--fix-aof", directory).splitlines()
    dropped = {path: size - (path.stat().st_size if path.exists() else 0) for path, size in before.items()}
    for path, size in before.items():
        assert f"{path}: dropped {dropped[path]} of {size} bytes" in lines
        assert f"{path}: kept as {path}.damaged" in lines
    assert lines[-1].startswith(f"Dropped {sum(dropped.values())} of {sum(before.values())} bytes from {len(before)} files.")
    assert "dropped" not in tool("--fix-aof", directory).lower()


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_damage_that_passes_for_a_power_loss_is_reported(new_server):
    """Without an fsync, no later frame shows that the damaged one was durable."""
    server = new_server(shards=1, args={"appendonly": "yes", "appendfsync": "no"})
    client = server.client()
    assert client("SET", "first", 1) == client("SET", "second", "damage") == client("SET", "third", 3) == "OK"
    server.kill()
    [segment] = server.data_dir.glob("appendonlydir/*.seg")
    data = segment.read_bytes()
    segment.write_bytes(data.replace(b"damage", b"Damage"))
    report = tool("--check-aof", segment.parent)
    assert "No errors found" not in report and "incomplete last write" not in report and "loads only up to an invalid frame" in report
    offset = data.rindex(b"#e ", 0, data.index(b"damage"))
    assert report.splitlines()[-1].startswith(f"A start drops the last {len(data) - offset} of {len(data)} bytes")
    assert server.start().client()("KEYS", "*") == [b"first"]
    assert f"the frame at offset {offset} is invalid" in server.log_since_start()


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_a_single_segment_is_checked_for_damage(new_server):
    server = new_server(shards=1, args={"appendonly": "yes"})
    assert server.client()("SET", "key", "value") == "OK" and server.terminate() == 0
    [segment] = server.data_dir.glob("appendonlydir/*.seg")
    assert segment.name in tool("--check-aof", segment)
    segment.write_bytes(segment.read_bytes().replace(b"value", b"Value"))
    assert "damaged" in tool("--check-aof", segment, code=1)


def test_a_repair_that_fails_leaves_the_original_in_place(tmp_path, monkeypatch):
    path = tmp_path / "appendonly.aof"
    valid = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n"
    path.write_bytes(valid + b"*3\r\n$3\r\nSE")
    original = path.read_bytes()
    with monkeypatch.context() as patch:
        patch.setenv("LD_PRELOAD", str(build_library(Path(__file__).with_name("failed_rename.c"), tmp_path)))
        assert "could not be fixed" in tool("--fix-aof", path, code=1)
    assert path.read_bytes() == original
    assert not list(tmp_path.glob("*.damaged*")), "a second name of the file in use is no backup"
    assert f"Dropped {len(original) - len(valid)} of {len(original)} bytes from 1 file." in tool("--fix-aof", path)
    assert path.read_bytes() == valid and path.with_suffix(".aof.damaged").read_bytes() == original


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.axes("patterns")
@pytest.mark.parametrize("patterns", [["*.base.rdb"], ["*.base.rdb", "*.seg"]], ids=["base", "base_and_segments"])
def test_tools_read_files_that_a_crash_has_left_under_their_temporary_names(new_server, tmp_path, patterns):
    """A rewrite writes the manifest first and then renames its files. A start completes the renames."""
    server = new_server(shards=2, args={"appendonly": "yes"})
    client = server.client()
    assert client("SET", "in_base", 1) == "OK"
    client("BGREWRITEAOF")
    directory = server.data_dir / "appendonlydir"
    wait_until(lambda: list(directory.glob("*.base.rdb")) and len(list(directory.glob("*.seg"))) == 2)
    assert client("SET", "in_segment", 2) == "OK"
    assert server.terminate() == 0
    for path in [path for pattern in patterns for path in directory.glob(pattern)]:
        path.rename(f"{path}.tmp")
    names = sorted(directory.iterdir())
    assert "No errors found" in tool("--check-aof", directory)
    assert "2 keys exported" in tool("--export-rdb", tmp_path / "out.rdb", "--dir", server.data_dir, "--appendonly", "yes", "--shards", 2)
    assert sorted(directory.iterdir()) == names
    server.start()
    assert server.client()("DBSIZE") == 2


def test_an_export_needs_no_read_access_to_its_directory(new_server, tmp_path):
    server = new_server(shards=1)
    assert server.client().pipeline("SET k v", "SAVE") == ["OK", "OK"]
    assert server.terminate() == 0
    backups = tmp_path / "backups"
    backups.mkdir(mode=0o300)
    unprivileged = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] * (os.geteuid() == 0)
    export = ["--export-rdb", backups / "out.rdb", "--dir", server.data_dir, "--shards", "1"]
    done = subprocess.run([*unprivileged, program_under_test(), *export], text=True, capture_output=True, timeout=60, check=False)
    backups.chmod(0o700)
    assert done.returncode == 0, done.stdout
    assert ", 1 key" in tool("--check-rdb", backups / "out.rdb")


def test_a_repair_finds_segments_that_a_crash_has_left_under_their_temporary_names(new_server):
    """Enabling the AOF at run time lists the segments in the manifest first, and renames them afterwards."""
    server = new_server(shards=2, args={"appendfsync": "always"})
    client = server.client()
    assert client("SET", "in_base", 1) == client("CONFIG", "SET", "appendonly", "yes") == "OK"
    directory = server.data_dir / "appendonlydir"
    wait_until(lambda: len(list(directory.glob("*.seg"))) == server.shards)
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)  # until then, SIGTERM is refused, as in Redis
    for number in range(40):
        assert client("MSET", "left", number, "right", number, "other", number) == "OK"
    assert server.terminate() == 0
    segment = max(directory.glob("*.seg"), key=lambda path: path.stat().st_size)
    for path in [*directory.glob("*.base.rdb"), *directory.glob("*.seg")]:
        path.rename(f"{path}.tmp")
    names = sorted(directory.iterdir())
    assert "No errors found" in tool("--fix-aof", directory)
    assert sorted(directory.iterdir()) == names, "an AOF without damage is not changed"

    hidden = Path(f"{segment}.tmp")
    data = bytearray(hidden.read_bytes())
    data[len(data) // 2] ^= 1
    hidden.write_bytes(data)
    assert "No errors found" in tool("--fix-aof", directory)
    assert Path(f"{segment}.damaged").read_bytes() == data
    server.start(args={"appendonly": "yes"})
    in_base, left, right, other = server.client()("MGET", "in_base", "left", "right", "other")
    assert in_base == b"1" and left == right == other and 0 < int(left) < 39


def test_help_fits_on_one_screen_and_points_to_the_directive_list():
    text = tool("--help")
    lines = text.splitlines()
    assert text.startswith("Usage: basalt-server ") and "--help-config" in text
    assert len(lines) <= 24 and max(map(len, lines)) <= 80
    assert "\n  --appendfsync\n" in tool("--help-config")


def test_help_lists_the_tools():
    text = tool("--help")
    for name in ("--check-rdb", "--check-aof", "--fix-aof", "--cut-aof", "--export-rdb", "--export-aof"):
        assert f"  {name} " in text
    assert tool("--check-rdb", code=2) == ""
