"""RDB and AOF exchange with Redis in both directions, compared by DEBUG DIGEST."""

import shutil
from pathlib import Path

import pytest

from random_data import data_commands
from support.resp import info_dict
from support.server import redis_server, tool
from support.wait import wait_for_info

CORPUS = Path(__file__).parents[2] / "fuzz" / "corpus"
DEBUG = {"enable-debug-command": "yes", "enable-protected-configs": "yes"}
SMALL = {"hash-max-listpack-entries": "3", "zset-max-listpack-entries": "3", "set-max-intset-entries": "3",
         "list-max-listpack-size": "2", "list-compress-depth": "1", "stream-node-max-entries": "2"}


def run(client, generator, count):
    for _ in range(count):
        client(*next(generator))


LIBRARY = "#!lua name={0}\nredis.register_function('{0}', function() return '{0}' end)"


def fill(client, seed, count=1500):
    """Writes every data type, in compact and large encodings, to several databases."""
    generator = data_commands(seed)
    run(client, generator, count)
    for name, value in SMALL.items():
        client("CONFIG", "SET", name, value)
    run(client, generator, count)
    for db in (0, 3, 15):
        client("SELECT", db)
        client("SET", "later", db, "PX", 10_000_000)
        client("SET", "packed", "abcdefgh" * 5000)
    client("SELECT", 0)


class Files:
    """Files written by Redis: a snapshot, and an AOF with half of its data in the incremental file."""

    def __init__(self, data_dir, seed):
        with redis_server(args={**DEBUG, "appendonly": "yes"}) as redis:
            client = redis.client(timeout=60)
            fill(client, seed)
            assert client("FUNCTION", "LOAD", LIBRARY.format("older")) == b"older"
            assert client("BGREWRITEAOF")
            wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
            fill(client, seed + 1)
            assert client("FUNCTION", "LOAD", LIBRARY.format("newer")) == b"newer"
            client("MULTI")
            client("RPUSH", "together", 1)
            client("RPUSH", "together", 2)
            client("EXEC")
            assert client("SAVE") == "OK"
            self.digest = client("DEBUG", "DIGEST")
            redis.kill()
            shutil.copy(redis.data_dir / "dump.rdb", data_dir)
            shutil.copytree(redis.data_dir / "appendonlydir", data_dir / "appendonlydir")
        self.data_dir = data_dir
        self.snapshot = data_dir / "dump.rdb"
        self.log = data_dir / "appendonlydir"


@pytest.fixture(scope="module")
def files(tmp_path_factory, request):
    return Files(tmp_path_factory.mktemp("redis"), 1000)


def load_in_redis(path, functions=()):
    """Loads a snapshot in Redis, checks its functions and returns the digest."""
    redis = redis_server(args=DEBUG)
    shutil.copy(path, redis.data_dir / "dump.rdb")
    with redis:
        client = redis.client(timeout=60)
        assert [client("FCALL", name, 0) for name in functions] == [name.encode() for name in functions]
        return client("DEBUG", "DIGEST")


def load_aof_in_redis(data_dir):
    """Loads an AOF in Redis, which continues to append to it, and returns the digest."""
    redis = redis_server(args={**DEBUG, "appendonly": "yes"})
    shutil.copytree(data_dir, redis.data_dir / "appendonlydir")
    with redis:
        digest = redis.client(timeout=60)("DEBUG", "DIGEST")
        redis.client()("SET", "more", 1)
        redis.terminate()
        redis.start()
        assert redis.client()("DEL", "more") == 1
        assert redis.client()("DEBUG", "DIGEST") == digest
        return digest


@pytest.mark.parametrize("shards,backend", [(1, "io_uring"), (3, "epoll")])
def test_a_snapshot_is_loaded(new_server, files, shards, backend):
    server = new_server(start=False, shards=shards, backend=backend, args=DEBUG)
    shutil.copy(files.snapshot, server.data_dir)
    server.start()
    client = server.client()
    assert client("DEBUG", "DIGEST") == files.digest
    assert [client("FCALL", name, 0) for name in ("older", "newer")] == [b"older", b"newer"]
    client("SELECT", 15)
    assert 0 < client("PTTL", "later") <= 10_000_000
    info = info_dict(client("INFO", "persistence"))
    assert int(info["rdb_last_load_keys_loaded"]) == sum(
        int(db.split(",")[0].split("=")[1]) if isinstance(db, str) else int(db["keys"])
        for db in info_dict(client("INFO", "keyspace")).values())


@pytest.mark.parametrize("shards", (1, 3))
def test_a_redis_aof_is_imported(new_server, files, tmp_path, shards):
    server = new_server(start=False, shards=shards, args={**DEBUG, "appendonly": "yes"})
    shutil.copytree(files.log, server.data_dir / "appendonlydir")
    server.start()
    assert server.client()("DEBUG", "DIGEST") == files.digest
    for number in range(2):
        assert server.client()("SET", f"new{number}", number) == "OK"
        digest = server.client()("DEBUG", "DIGEST")
        assert server.terminate() == 0
        server.start(shards=2)
        assert server.client()("DEBUG", "DIGEST") == digest
        assert [server.client()("FCALL", name, 0) for name in ("older", "newer")] == [b"older", b"newer"]
    kept = next((server.data_dir / "appendonlydir").glob("redis.*"))
    assert {p.name: p.read_bytes() for p in kept.iterdir()} == {p.name: p.read_bytes() for p in files.log.iterdir()}
    assert server.terminate() == 0
    before = {p: p.read_bytes() for p in server.data_dir.rglob("*.seg")}
    out = tmp_path / "export.rdb"
    tool("--export-rdb", out, "--dir", server.data_dir, "--appendonly", "yes", "--shards", shards)
    assert before == {p: p.read_bytes() for p in server.data_dir.rglob("*.seg")}
    assert load_in_redis(out, ("older", "newer")) == digest
    data_dir = tmp_path / "appendonlydir"
    tool("--export-aof", data_dir, "--dir", server.data_dir, "--appendonly", "yes", "--shards", shards)
    assert load_aof_in_redis(data_dir) == digest
    tool("--export-aof", data_dir, "--dir", server.data_dir, "--appendonly", "yes", code=1)
    assert "No errors found" in tool("--check-rdb", out) and "No errors found" in tool("--check-aof", server.data_dir / "appendonlydir")


def test_a_single_file_aof_with_a_torn_tail(new_server, files):
    """The format of Redis 4 to 6: an RDB preamble followed by commands."""
    base, = files.log.glob("*.base.rdb")
    commands, = files.log.glob("*.incr.aof")
    server = new_server(start=False, shards=2, args={**DEBUG, "appendonly": "yes"})
    old = server.data_dir / "appendonly.aof"
    text = base.read_bytes() + commands.read_bytes()
    old.write_bytes(text + b"*1\r\n$5\r\nMULTI\r\n*1\r\n$8\r\nFLUSHALL\r\n")
    assert "truncated command" in tool("--check-aof", old, code=1)
    server.start(wait=False, args={"aof-load-truncated": "no"})
    assert server.wait_for_exit() == 1
    assert "aof-load-truncated is no" in server.log_since_start()
    assert not list(server.data_dir.glob("appendonlydir/*"))
    server.start(args={"aof-load-truncated": "yes"})
    assert server.client()("DEBUG", "DIGEST") == files.digest
    tool("--fix-aof", old)
    assert old.read_bytes() == text and "No errors found" in tool("--check-aof", old)


def test_a_snapshot_seeds_a_new_aof(new_server, files):
    """Enabling appendonly in the configuration file and restarting keeps the data."""
    server = new_server(start=False, shards=2, args={**DEBUG, "appendonly": "yes"})
    shutil.copy(files.snapshot, server.data_dir)
    server.start()
    assert server.client()("DEBUG", "DIGEST") == files.digest
    server.kill()
    (server.data_dir / "dump.rdb").unlink()
    server.start()
    assert server.client()("DEBUG", "DIGEST") == files.digest


def test_a_corrupt_snapshot_fails_startup(new_server, files):
    server = new_server(start=False, shards=2)
    path = server.data_dir / "dump.rdb"
    whole = files.snapshot.read_bytes()
    middle = len(whole) // 2
    flipped = whole[:middle] + bytes([whole[middle] ^ 1]) + whole[middle + 1:]
    for damaged in (whole[:-1], whole[:middle], flipped, b"", b"REDIS"):
        path.write_bytes(damaged)
        server.start(wait=False)
        assert server.wait_for_exit() == 1
        assert "dump.rdb: " in server.log_since_start() and "Ready to accept" not in server.log_since_start()
        assert path.read_bytes() == damaged
        tool("--check-rdb", path, code=1)


def test_legacy_value_encodings(new_server):
    """One key per encoding, from the fuzz corpus; Redis provides the expected values."""
    def text(data):
        return bytes([0x80]) + len(data).to_bytes(4, "big") + data

    records = b""
    for path in sorted((CORPUS / "rdb").glob("old*")):
        body = path.read_bytes()
        records += body[:1] + text(path.name.encode()) + body[1:]
    server = new_server(start=False, shards=2, args=DEBUG)
    path = server.data_dir / "dump.rdb"
    path.write_bytes(b"REDIS0009\xfe\x00" + records + b"\xff" + bytes(8))
    server.start()
    assert server.client()("DEBUG", "DIGEST") == load_in_redis(path)


def test_functions_survive_a_snapshot_and_a_rewrite(new_server):
    server = new_server(shards=2, args={"appendonly": "yes"})
    client = server.client()
    assert client("FUNCTION", "LOAD", LIBRARY.format("kept")) == b"kept"
    assert client("SAVE") == "OK"
    load_in_redis(server.data_dir / "dump.rdb", ("kept",))
    assert client("BGREWRITEAOF")
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
    assert server.terminate() == 0
    assert list(server.data_dir.glob("appendonlydir/*.base.rdb"))
    server.start()
    assert server.client()("FCALL", "kept", 0) == b"kept"
