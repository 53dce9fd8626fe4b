"""RDB snapshots, validated by loading them in Redis."""

import contextlib
import os
import random
import shutil
import time

import pytest

from random_data import data_commands
from support.resp import Error, persistence_info
from support.rounds import Writer, check_rounds
from support.server import redis_server
from support.wait import let_time_pass, wait_until


class RdbReader:
    """A Redis server that is reused to load RDB files."""

    def __init__(self):
        self.server = redis_server(args={"enable-debug-command": "yes"}).start()
        self.client = self.server.client(timeout=60)

    def read(self, path):
        shutil.copy(path, self.server.data_dir / "dump.rdb")
        self.client("SELECT", 0)
        assert self.client("DEBUG", "RELOAD", "NOSAVE") == "OK", self.server.log()
        return self.client


@pytest.fixture(scope="module")
def rdb_reader():
    rdb_reader = RdbReader()
    yield rdb_reader
    rdb_reader.server.stop()


@pytest.fixture(params=[(1, "io_uring"), (3, "io_uring"), (2, "epoll")], ids=lambda p: f"{p[0]}-{p[1]}")
def server(request, new_server):
    """A private server, because saving changes the persistence statistics."""
    shards, backend = request.param
    return new_server(shards=shards, backend=backend, args={"enable-debug-command": "yes", "enable-protected-configs": "yes"})


@pytest.fixture
def pair(new_server):
    """A two-shard server, for tests that do not depend on the shard count."""
    return new_server(shards=2, args={"enable-debug-command": "yes", "enable-protected-configs": "yes"})


def wait_for_save(client, seconds=30):
    wait_until(lambda: persistence_info(client)["rdb_bgsave_in_progress"] == "0", seconds)


@contextlib.contextmanager
def held_save(client):
    """Starts a save that pauses after its first keys. At the end of the context, the save continues and completes."""
    assert client.pipeline("CONFIG SET rdb-key-save-delay 100000000", "BGSAVE") == ["OK", "Background saving started"]
    yield
    assert persistence_info(client)["rdb_bgsave_in_progress"] == "1"
    assert client("CONFIG", "SET", "rdb-key-save-delay", 0) == "OK"
    wait_for_save(client)


def dump(server):
    return server.data_dir / "dump.rdb"


def test_every_type_is_read_by_redis(server, rdb_reader, seed):
    client = server.client()
    generator = data_commands(seed)
    for _ in range(3000):
        client(*next(generator))
    for db in (0, 5, 15):
        client("SELECT", db)
        client("SET", "soon", "x", "PX", 10_000_000)
        client("SET", f"number{db}", 12345)
        client("APPEND", "long", "abcdefgh" * 5000)
    assert client("SAVE") == "OK"
    reader = rdb_reader.read(dump(server))
    assert reader("DEBUG", "DIGEST") == client("DEBUG", "DIGEST")
    assert reader("DBSIZE") > 0
    reader("SELECT", 5)
    assert 0 < reader("PTTL", "soon") <= 10_000_000


def test_a_snapshot_is_point_in_time_across_shards(server, rdb_reader, tiered):
    """Each save is held until every writer has made progress, so the writes overlap with it."""
    client, ballast = server.client(timeout=30), tiered(20000, 100000)
    client("DEBUG", "POPULATE", ballast, "ballast", 50)
    writers = [Writer(server, f"w{i}") for i in range(4)]
    for writer in writers:
        writer.start()
    last = dict.fromkeys(range(len(writers)), 0)
    try:
        for _ in range(3):
            for i, writer in enumerate(writers):
                writer.wait_for_round(last[i] + 2)
            with held_save(client):
                for writer in writers:
                    writer.wait_for_round(writer.round_number + 2)
            reader = rdb_reader.read(dump(server))
            assert reader("EXISTS", "ballast:0", f"ballast:{ballast - 1}") == 2
            for i, writer in enumerate(writers):
                now = check_rounds(reader, writer.name)
                assert now > last[i]
                last[i] = now
    finally:
        for writer in writers:
            writer.should_stop = True
            writer.join(30)
    assert [writer.failure for writer in writers] == [None] * len(writers)


def test_keys_modified_during_a_save_keep_their_old_value_in_the_snapshot(pair, rdb_reader, tiered):
    client, count = pair.client(timeout=30), tiered(8000, 40000)
    client("DEBUG", "POPULATE", count, "k", 100)
    for first in range(0, tiered(10000, 30000), 10000):
        client("HSET", "large", *[text for i in range(first, first + 10000) for text in (f"field{i}", f"value{i}" * 3)])
    client("SELECT", 1)
    client("SET", "elsewhere", "1")
    client("SELECT", 0)
    digest = client("DEBUG", "DIGEST")
    for change in (lambda: client("HSET", "large", "field7", "new"), lambda: client("DEL", "large"), lambda: client("SWAPDB", 0, 1),
                   lambda: client("FLUSHDB")):  # FLUSHALL aborts the save
        rng = random.Random(1)
        with held_save(client):
            change()
            for _ in range(200):
                client("SET", f"k:{rng.randrange(count)}", "changed")
        assert rdb_reader.read(dump(pair))("DEBUG", "DIGEST") == digest
        digest = client("DEBUG", "DIGEST")
    assert client("SAVE") == "OK"
    assert rdb_reader.read(dump(pair))("DEBUG", "DIGEST") == digest


def test_info_reports_snapshot_status(pair):
    client = pair.client()
    started_at = int(time.time())
    client("MSET", "a", 1, "b", 2)
    assert persistence_info(client)["rdb_changes_since_last_save"] != "0"
    assert client("SAVE") == "OK"
    info = persistence_info(client)
    assert info["rdb_changes_since_last_save"] == "0"
    assert info["rdb_last_bgsave_status"] == "ok"
    assert info["rdb_saves"] == "1"
    assert int(info["rdb_last_save_time"]) >= started_at
    assert client("LASTSAVE") == int(info["rdb_last_save_time"])


def test_save_points_trigger_a_snapshot(pair):
    client = pair.client()
    assert client("CONFIG", "SET", "save", "1 3") == "OK"
    client("MSET", "a", 1, "b", 2)
    client("SET", "c", 3)
    wait_until(lambda: persistence_info(client)["rdb_saves"] != "0")
    assert dump(pair).exists()


def test_flushed_data_stays_deleted_after_a_restart(pair):
    client = pair.client()
    client("CONFIG", "SET", "save", "3600 1000000")
    client("SET", "secret", "x")
    client("SAVE")
    assert b"secret" in dump(pair).read_bytes()
    client("FLUSHALL")
    assert b"secret" not in dump(pair).read_bytes()
    assert persistence_info(client)["rdb_changes_since_last_save"] == "0"


def test_save_immediately_after_a_flush(pair):
    client = pair.client()
    client("CONFIG", "SET", "save", "3600 1000000")
    flush = (("MULTI",), ("FLUSHALL",), ("EXEC",))
    for _ in range(5):
        assert client.pipeline(*flush, ("SAVE",))[-1] == "OK"
        assert client.pipeline(*flush, ("BGSAVE",))[-1] == "Background saving started"
        wait_for_save(client)


def test_flush_aborts_a_running_save(pair):
    client = pair.client()
    client("DEBUG", "POPULATE", 100)
    client("CONFIG", "SET", "rdb-key-save-delay", 10_000_000)
    client("BGSAVE")
    client("FLUSHALL")
    wait_for_save(client)
    assert persistence_info(client)["rdb_last_bgsave_status"] == "ok" and not dump(pair).exists()


def test_writes_are_rejected_after_a_failed_save(pair):
    client = pair.client()
    client("SET", "a", 1)
    os.mkdir(pair.data_dir / "there.rdb")  # the file cannot be renamed over a directory
    client("CONFIG", "SET", "dbfilename", "there.rdb")
    assert client("CONFIG", "SET", "save", "3600 1") == "OK"
    assert isinstance(client("SAVE"), Error)
    assert client("SET", "a", 2) == "OK"  # the caller has already received the error
    client("CONFIG", "SET", "save", "")
    client("BGSAVE")
    while persistence_info(client)["rdb_last_bgsave_status"] == "ok":
        pass
    assert client("SET", "a", 2) == "OK"  # without save points, a failed save does not block writes
    client("CONFIG", "SET", "save", "3600 1")
    refused = client("SET", "a", 3)
    assert isinstance(refused, Error) and refused.code == "MISCONF" and "persist to disk" in str(refused)
    assert client("GET", "a") == b"2"
    client("CONFIG", "SET", "stop-writes-on-bgsave-error", "no")
    assert client("SET", "a", 4) == "OK"
    client("CONFIG", "SET", "stop-writes-on-bgsave-error", "yes", "dbfilename", "other.rdb")
    assert client("SAVE") == "OK"
    assert client("SET", "a", 5) == "OK"
    assert not list(pair.data_dir.glob("*.tmp"))


@pytest.mark.parametrize("how", ["SAVE", "NOSAVE", "SIGTERM"])
def test_the_final_snapshot_contains_all_acknowledged_writes(new_server, rdb_reader, how):
    server = new_server(shards=2, args={"save": "3600 1"})
    writer = Writer(server, "w")
    client = server.client()
    client("SET", "a", 1)
    writer.start()
    writer.wait_for_round(3)
    if how == "SIGTERM":
        assert server.terminate() == 0
    else:
        client.send_raw(b"SHUTDOWN %s\r\n" % how.encode())
        assert server.wait_for_exit() == 0
    writer.join(30)
    assert dump(server).exists() == (how != "NOSAVE")
    if how != "NOSAVE":
        check_rounds(rdb_reader.read(dump(server)), "w")


def test_a_killed_server_leaves_a_complete_snapshot(new_server, rdb_reader, seed):
    """Either the new or the previous snapshot exists, and the server restarts from it."""
    rng = random.Random(seed)
    server = new_server(shards=2, args={"enable-debug-command": "yes"})
    server.client()("DEBUG", "POPULATE", 20000, "ballast", 50)
    assert server.client()("SAVE") == "OK"
    now = 0
    for _ in range(4):
        writer = Writer(server, "w", begin=now)
        writer.start()
        writer.wait_for_round(now + 2)
        server.client()("BGSAVE")
        let_time_pass(rng.uniform(0, 0.06), "the kill comes at a random moment")
        server.kill()
        writer.join(30)
        reader = rdb_reader.read(dump(server))
        assert reader("EXISTS", "ballast:0", "ballast:19999") == 2
        now = check_rounds(reader, "w")
        server.start()


def test_saving_inside_a_transaction_replies_immediately(pair, rdb_reader):
    client = pair.client()
    assert client("MULTI") == "OK"
    for command in (("SET", "a", "1"), ("BGSAVE",), ("SET", "b", "2")):
        assert client(*command) == "QUEUED"
    assert client("EXEC") == ["OK", "Background saving started", "OK"]
    wait_for_save(client)
    assert rdb_reader.read(dump(pair))("MGET", "a", "b") == [b"1", b"2"]


@pytest.mark.parametrize("command", ["SAVE", "BGSAVE"])
def test_a_snapshot_excludes_the_writes_pipelined_after_it(new_server, command):
    server = new_server(shards=3)
    server.client().pipeline("MSET a 1 b 1 c 1", command, "DEL a b c")
    wait_until((server.data_dir / "dump.rdb").exists)
    server.kill()
    assert server.start().client()("DBSIZE") == 3
