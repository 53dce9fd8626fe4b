"""The commit journal of `appendfsync always`: shared fsyncs, recovery from the journal, refusals without it, and the tools."""

import os
import re
import resource
import shutil
import struct
import subprocess

import pytest

from support.failpoints import failpoint_program
from support.wait import wait_until

SHARDS = 8
KEYS = [f"key{number}" for number in range(64)]


@pytest.fixture
def server(new_server):
    """A server whose fsyncs are slow enough for writers to overlap, on any disk."""
    server = new_server(program=failpoint_program(), shards=SHARDS, args={
        "appendonly": "yes", "appendfsync": "always", "enable-debug-command": "yes"})
    assert server.client()("DEBUG", "FAILPOINT", "aof_fsync", "delay=10") == "OK"
    return server


def journal(server):
    path, = server.data_dir.glob("appendonlydir/*.journal")
    return path


def blocks(server):
    """The journal's blocks, each as a list of (shard, offset, length)."""
    found, rest = [], re.sub(rb"\A#BASALT-JOURNAL .*\n", b"", journal(server).read_bytes())
    while rest.startswith(b"#E "):
        line, rest = rest.split(b"\r\n", 1)
        size = int(line.split()[2], 16)
        records, rest = rest[:size], rest[size:]
        found.append([])
        while len(records) >= 16:
            offset, length, shard = struct.unpack_from("<QII", records)
            found[-1].append((shard, offset, length))
            records = records[16 + length:]
    return found


def write_until(server, is_done, keys=KEYS):
    """Increments all keys concurrently, again and again. Returns their value."""
    pacer, clients = server.client(), [server.client() for _ in keys]
    values = []

    def write():
        for client, key in zip(clients, keys):
            client.send("INCR", key)
            pacer("ECHO", "lets the writes arrive one by one")
        values[:] = {client.reply() for client in clients}
        return is_done()
    wait_until(write)
    value, = values
    return b"%d" % value


def segment(server, shard):
    path, = server.data_dir.glob(f"appendonlydir/*.{shard}-of-{SHARDS}.seg")
    return path


def crash_and_lose_journaled_frames(server):
    """Erases from each segment the frames of its last record, as a power cut may. Returns the value of the keys."""
    while True:
        value = write_until(server, lambda: any(len(block) > 1 for block in blocks(server)[:-1]))
        server.kill()
        last = {shard: place for block in blocks(server) for shard, *place in block}
        # A record that two markers follow may be settled, and no power cut loses that.
        unsettled = {shard: place for shard, place in last.items() if segment(server, shard).read_bytes().count(b"#M ", place[0]) < 2}
        if unsettled:
            break
        assert server.start().client()("DEBUG", "FAILPOINT", "aof_fsync", "delay=10") == "OK"
    for shard, (offset, length) in unsettled.items():
        data = segment(server, shard).read_bytes()
        segment(server, shard).write_bytes((data[:offset] + bytes(length) + data[offset + length:]).rstrip(b"\0"))
    return value


def tool(server, *words, status=0):
    done = subprocess.run([server.program, *words, server.data_dir / "appendonlydir"], capture_output=True, text=True, input="y", timeout=60)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout


def is_listed(server):
    """Whether the manifest has the journal's line, which is the only one that version 0.1.0 refuses."""
    lines = (server.data_dir / "appendonlydir/appendonly.aof.manifest").read_text().splitlines()
    unknown = [line for line in lines if not re.fullmatch(r"file \S+ seq \d+ type [bs] .*|check \w+", line)]
    assert all("before a downgrade" in line for line in unknown)
    return bool(unknown)


def aof_files(server):
    return {path: path.read_bytes() for path in server.data_dir.glob("appendonlydir/*")}


def assert_refused_until_repaired(server, finding):
    files = aof_files(server)
    server.start(wait=False)
    assert not server._wait_until_ready(), "started without the right journal"
    assert server.wait_for_exit() == 1
    assert f"the commit journal {finding}" in server.log() and "basalt-server --fix-aof" in server.log()
    assert "drops all writes" not in server.log()
    assert f"the commit journal {finding}" in tool(server, "--check-aof", status=1)
    assert "run --fix-aof first" in tool(server, "--cut-aof", "1", status=1)
    assert aof_files(server) == files
    assert "Writes that only the right journal had are lost" in tool(server, "--fix-aof")
    kept = [data for path, data in aof_files(server).items() if path.name.endswith(".journal.damaged")]
    assert kept == [data for path, data in files.items() if path.suffix == ".journal"]
    assert not is_listed(server)
    assert server.start().client()("DBSIZE") > 0


def test_a_lone_client_does_not_use_the_journal(server):
    client = server.client()
    for number in range(5):
        assert client("SET", "a", number) == client("MSET", *KEYS) == "OK"
    assert blocks(server) == []


@pytest.mark.axes("is_turned_off")
@pytest.mark.parametrize("is_turned_off", [False, True])
def test_a_closed_aof_does_not_need_the_journal(server, is_turned_off):
    value = write_until(server, lambda: blocks(server))
    assert is_listed(server)
    if is_turned_off:
        assert server.client()("CONFIG", "SET", "appendonly", "no") == "OK"
        wait_until(lambda: not is_listed(server))
    assert server.terminate() == 0
    assert not is_listed(server) and not blocks(server)
    journal(server).unlink()
    assert set(server.start().client()("MGET", *KEYS)) == {value}


def test_the_journal_is_listed_only_once_the_policy_is_always(new_server):
    server = new_server(program=failpoint_program(), shards=SHARDS, args={"appendonly": "yes", "enable-debug-command": "yes"})
    assert not is_listed(server)
    assert server.client()("DEBUG", "FAILPOINT", "aof_fsync", "delay=10") == "OK"
    assert server.client()("CONFIG", "SET", "appendfsync", "always") == "OK"
    value = write_until(server, lambda: blocks(server))
    assert is_listed(server)
    server.kill()
    assert set(server.start().client()("MGET", *KEYS)) == {value}
    assert not is_listed(server)


@pytest.mark.axes("harm", "finding")
@pytest.mark.parametrize("harm, finding", [
    (lambda path, earlier: path.unlink(), "is missing"),
    (lambda path, earlier: path.write_bytes(b""), "is empty"),
    (lambda path, earlier: path.write_bytes(path.read_bytes()[:4096]), "is truncated"),
    (lambda path, earlier: path.write_bytes(earlier), "is empty, damaged or not the one"),
], ids=["missing", "empty", "truncated", "earlier_run"])
def test_a_wrong_journal_is_refused(server, harm, finding):
    write_until(server, lambda: blocks(server))
    server.kill()
    earlier = journal(server).read_bytes()
    assert server.start().client()("DEBUG", "FAILPOINT", "aof_fsync", "delay=10") == "OK"
    crash_and_lose_journaled_frames(server)
    harm(journal(server), earlier)
    assert_refused_until_repaired(server, finding)


def test_an_outdated_journal_is_refused_unless_the_files_are_a_copy(server, new_server, tmp_path):
    outdated = journal(server).read_bytes()
    value = write_until(server, lambda: blocks(server))
    tail_table = journal(server).with_suffix(".tails")
    wait_until(lambda: any(tail_table.read_bytes()[40:48]))
    server.kill()
    journal(server).write_bytes(outdated)
    shutil.copytree(server.data_dir / "appendonlydir", tmp_path / "copy/appendonlydir")
    copy = new_server(data_dir=tmp_path / "copy", args={"appendonly": "yes"})
    assert set(copy.client()("MGET", *KEYS)) == {value}
    assert "the commit journal is older" in copy.log()
    assert_refused_until_repaired(server, "is older")


def test_data_that_imitates_blocks_does_not_hide_later_blocks(server):
    """When the file is reused, a crash can tear the write over its first block, and readers then search that block's keys and values."""
    sizes = [size for bits in range(22, -1, -1) for size in [1 << bits] * (32 if bits == 22 else 1)]
    imitations = "".join(f"#E ffffff {size:x} 0 {0:016x}\r\n" for size in sizes)
    write_until(server, lambda: imitations.encode() in journal(server).read_bytes(), [key + imitations for key in KEYS])
    count = len(blocks(server))
    value = write_until(server, lambda: len(blocks(server)) > count)
    tail_table = journal(server).with_suffix(".tails")
    wait_until(lambda: struct.unpack_from("<Q", tail_table.read_bytes(), 40)[0] > count)
    server.kill()
    data = bytearray(journal(server).read_bytes())
    data[data.index(imitations.encode()) - 1] ^= 1
    journal(server).write_bytes(data)
    assert set(server.start().client()("MGET", *KEYS)) == {value}


@pytest.mark.axes("failpoint", "action")
@pytest.mark.parametrize("failpoint, action", [("manifest_write", "enospc"), ("manifest_rename", "exit"), ("dir_fsync", "exit")])
def test_a_shutdown_that_cannot_replace_the_manifest_loses_nothing(server, failpoint, action):
    value = write_until(server, lambda: blocks(server))
    assert server.client()("DEBUG", "FAILPOINT", failpoint, action) == "OK"
    server.client().send("SHUTDOWN", "NOSAVE")
    server.wait_for_exit()
    assert not blocks(server)
    assert action == "exit" or "The commit journal cannot be removed" in server.log()
    assert set(server.start().client()("MGET", *KEYS)) == {value}
    assert server.terminate() == 0 and not is_listed(server)


def test_a_rewrite_replaces_a_journal_that_cannot_be_written(server):
    """The journal has the writes of all shards, so it reaches a limit on file sizes before the segments do."""
    write_until(server, lambda: blocks(server))
    unlimited = resource.RLIM_INFINITY
    resource.prlimit(server.process.pid, resource.RLIMIT_FSIZE, (16384, unlimited))
    write_until(server, lambda: "commit journal cannot be written" in server.log())
    resource.prlimit(server.process.pid, resource.RLIMIT_FSIZE, (unlimited, unlimited))
    assert "started" in server.client()("BGREWRITEAOF")
    wait_until(lambda: "rewrite finished successfully" in server.log())
    value = write_until(server, lambda: blocks(server))
    server.kill()
    assert set(server.start().client()("MGET", *KEYS)) == {value}


def test_a_start_on_a_full_disk_does_without_the_journal(server, monkeypatch):
    value = crash_and_lose_journaled_frames(server)
    monkeypatch.setenv("BASALT_FAILPOINT", "manifest_write enospc 0")
    assert set(server.start().client()("MGET", *KEYS)) == {value}
    server.kill()
    client = server.start().client()
    assert client("DEBUG", "FAILPOINT", "aof_fsync", "delay=10") == "OK"
    write_until(server, lambda: "The commit journal cannot be added" in server.log())
    assert not blocks(server)
    assert client("DEBUG", "FAILPOINT", "manifest_write", "off") == "OK"
    write_until(server, lambda: blocks(server))


@pytest.mark.axes("shard_count")
@pytest.mark.parametrize("shard_count", [SHARDS, 3])
def test_a_start_completes_the_segments(server, shard_count):
    value = crash_and_lose_journaled_frames(server)
    files = aof_files(server)
    assert "drops" not in tool(server, "--check-aof")
    assert files == {path: path.read_bytes() for path in files}
    assert set(server.start(shards=shard_count).client()("MGET", *KEYS)) == {value}
    assert "from the commit journal" in server.log()
    server.kill()
    assert set(server.start().client()("MGET", *KEYS)) == {value}


def test_a_repair_keeps_the_frames_that_only_the_journal_has(server):
    value = crash_and_lose_journaled_frames(server)
    with segment(server, 0).open("ab") as file:
        file.write(bytes(100000) + b"damage")
    assert "truncated" in tool(server, "--fix-aof")
    assert not is_listed(server) and not blocks(server), "a start would restore what a tool has cut off"
    assert set(server.start().client()("MGET", *KEYS)) == {value}


@pytest.mark.axes("harm")
@pytest.mark.parametrize("harm", [
    os.unlink, lambda path: os.truncate(path, 4096), lambda path: path.write_bytes(bytes(path.stat().st_size)),
], ids=["deleted", "truncated", "zeroed"])
def test_a_journal_that_is_lost_while_the_server_runs_is_replaced(server, harm):
    value = write_until(server, lambda: blocks(server))
    harm(journal(server))
    wait_until(lambda: "rewrite finished successfully" in server.log())
    assert journal(server).name == "appendonly.aof.2.journal" and is_listed(server)
    server.kill()
    assert set(server.start().client()("MGET", *KEYS)) == {value}


def test_a_loss_that_only_the_journal_shows_is_reported(server):
    """The segments lack all writes, and the journal lacks the first of them."""
    empty = {path: path.read_bytes() for path in server.data_dir.glob("appendonlydir/*.seg")}
    write_until(server, lambda: True)
    count = len(blocks(server))
    write_until(server, lambda: len(blocks(server)) > count + 2)
    server.kill()
    for path, data in empty.items():
        path.write_bytes(data)
    assert server.start().client()("DBSIZE") == 0
    assert "the commit journal shows that frames" in server.log()
