"""The commit journal of `appendfsync always` (ADR 226): shared fsyncs, recovery from the journal, and the offline tools."""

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
    found, rest = [], journal(server).read_bytes()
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


def write_until(server, is_done):
    """Increments all keys concurrently, again and again. Returns their value."""
    pacer, clients = server.client(), [server.client() for _ in KEYS]
    values = []

    def write():
        for client, key in zip(clients, KEYS):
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


def tool(server, *words):
    done = subprocess.run([server.program, *words, server.data_dir / "appendonlydir"], capture_output=True, text=True, input="y", timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_a_lone_client_does_not_use_the_journal(server):
    client = server.client()
    for number in range(5):
        assert client("SET", "a", number) == client("MSET", *KEYS) == "OK"
    assert blocks(server) == []


def test_a_shutdown_empties_the_journal(server):
    value = write_until(server, lambda: blocks(server))
    assert server.terminate() == 0
    assert journal(server).stat().st_size == 0
    assert set(server.start().client()("MGET", *KEYS)) == {value}


@pytest.mark.parametrize("shard_count", [SHARDS, 3])
def test_a_start_completes_the_segments(server, shard_count):
    value = crash_and_lose_journaled_frames(server)
    files = {path: path.read_bytes() for path in server.data_dir.glob("appendonlydir/*")}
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
    assert not list(server.data_dir.glob("appendonlydir/*.journal")), "a start would restore what a tool has cut off"
    assert set(server.start().client()("MGET", *KEYS)) == {value}


def test_a_deleted_journal_is_replaced(server):
    value = write_until(server, lambda: blocks(server))
    journal(server).unlink()
    wait_until(lambda: "rewrite finished successfully" in server.log())
    assert journal(server).name == "appendonly.aof.2.journal"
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
