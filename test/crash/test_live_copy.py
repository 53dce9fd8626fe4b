"""A copy of a running server's directory starts, as with Redis 8.8 when no rewrite runs.

It holds every write that was acknowledged before the copy began and tears no transaction. What the start drops is logged
and kept.
"""

import concurrent.futures
import contextlib
import itertools
import os
import random
import re
import shlex
import shutil
import subprocess
import threading

import pytest

from support.failpoints import failpoint_program
from support.guides import code_blocks
from support.placement import keys_of
from support.server import Server, tool
from support.wait import let_time_pass, wait_for_info, wait_until

pytestmark = pytest.mark.axes("shard_count")

SHARD_COUNTS = [1, 4, 16]
AOF = {"appendonly": "yes", "auto-aof-rewrite-percentage": 0}
ACCOUNTS = [f"account{i}" for i in range(48)]
TRANSFER = "redis.call('DECRBY', KEYS[1], ARGV[1]) redis.call('INCRBY', KEYS[2], ARGV[1]) return redis.call('INCR', KEYS[3])"
DROPPED = re.compile(r"(\S+\.seg): truncated at offset (\d+) .* Dropped (\d+) bytes? with (\d+) complete commands?; they are kept in (\S+)")


class Writer(threading.Thread):
    """Numbers its writes: transfers between accounts by MULTI or script, MSETs of equal values, and plain SETs."""

    def __init__(self, client, name, seed):
        super().__init__()
        self.client, self.name, self.rng = client, name, random.Random(seed)
        self.acked, self.is_stopping, self.error = 0, False, None

    def write(self, number):
        source, target = self.rng.sample(ACCOUNTS, 2)
        amount, mark = self.rng.randrange(1, 1000), f"{self.name}:{number}"
        kind = number % 4
        if kind == 0:
            assert isinstance(self.client.pipeline(("MULTI",), ("DECRBY", source, amount), ("INCRBY", target, amount), ("INCR", mark),
                                                   ("EXEC",))[-1], list)
        elif kind == 1:
            assert self.client("EVAL", TRANSFER, 3, source, target, mark, amount) == 1
        elif kind == 2:
            assert self.client("MSET", mark, 1, *(word for i in range(3) for word in (f"{self.name}:equal{i}", number))) == "OK"
        else:
            assert self.client("SET", mark, 1) == "OK"

    def run(self):
        try:
            while not self.is_stopping:
                self.write(self.acked)
                self.acked += 1
                let_time_pass(0.002, "the load is paced")
        except Exception as error:  # reported by `writing`
            self.error = error


@contextlib.contextmanager
def writing(server, seed):
    writers = [Writer(server.client(), f"writer{i}", seed + i) for i in range(2)]
    for writer in writers:
        writer.start()
    try:
        wait_until(lambda: all(writer.acked > 4 or writer.error for writer in writers))
        yield writers
    finally:
        for writer in writers:
            writer.is_stopping = True
            writer.join()
    assert [writer.error for writer in writers] == [None] * len(writers)


def check_data(client, acked):
    assert sum(int(balance or 0) for balance in client("MGET", *ACCOUNTS)) == 0, "a transfer is torn"
    for name, count in acked.items():
        assert client("EXISTS", *(f"{name}:{number}" for number in range(count))) == count, "an acknowledged write is missing"
        assert len(set(client("MGET", *(f"{name}:equal{i}" for i in range(3))))) == 1, "an MSET is torn"


def copy_slowly(writers, source, target, rng, seconds):
    """Copies the files in random order, each in two pieces, over at most `seconds`. Returns what was acknowledged before."""
    acked = {writer.name: writer.acked for writer in writers}
    paths = list((source / "appendonlydir").iterdir())
    rng.shuffle(paths)
    (target / "appendonlydir").mkdir(parents=True)
    times = sorted(rng.uniform(0, seconds) for _ in range(2 * len(paths)))
    pauses = iter([0] + [b - a for a, b in itertools.pairwise(times)])
    for path in paths:
        with open(path, "rb", buffering=0) as old, open(target / "appendonlydir" / path.name, "wb") as new:
            let_time_pass(next(pauses), "the copy is slow")
            size = len(path.read_bytes().rstrip(b"\0")) + rng.randrange(512)  # just beyond the writer's position
            new.write(old.read(size))
            let_time_pass(next(pauses), "the copy is slow")
            new.write(old.read())
    return acked


def check_copy(data_dir, acked, shards, later_shards):
    """Returns the log of the first start."""
    with Server(shards=shards, data_dir=data_dir, args=AOF) as server:
        log = server.log_since_start()
        client = server.client()
        check_data(client, acked)
        if later_shards:
            assert client("SET", "later", 1) == "OK"
            keys = client("DBSIZE")
            server.kill()
            server.start(shards=later_shards)
            check_data(server.client(), acked)
            assert server.client()("DBSIZE") == keys
    return log


@pytest.mark.axes("policy")
@pytest.mark.parametrize("shard_count, policy", [(1, "always"), (4, "everysec"), (4, "always"), (4, "no"), (16, "everysec")])
def test_copies_under_transactions_restore(new_server, tmp_path, seed, long, shard_count, policy):
    """BASALT_LONG=10 makes 200 copies."""
    server = new_server(shards=shard_count, args=AOF | {"appendfsync": policy})
    client, rng, copies = server.client(), random.Random(seed), []
    with writing(server, seed) as writers, concurrent.futures.ThreadPoolExecutor(20) as pool:
        for number in range(1 if long < 2 else 2):
            if number > 0 or shard_count == 4:
                assert "started" in client("BGREWRITEAOF")
                wait_for_info(client, "persistence", "aof_rewrite_in_progress", "0")
            targets = [tmp_path / f"copy{number}-{i}" for i in range(max(2, round(2 * long)))]
            spans = [rng.choice((0.03, 0.3, 1, 1 if long < 2 else shard_count + 1)) for _ in targets]
            jobs = [pool.submit(copy_slowly, writers, server.data_dir, target, random.Random(rng.random()), min(span, 5))
                    for target, span in zip(targets, spans)]
            copies += zip(targets, [job.result() for job in jobs])
    server.kill()
    for number, (target, acked) in enumerate(copies):
        check_copy(target, acked, rng.choice((shard_count, 3)), rng.choice((shard_count, 2)) if number % 2 else None)
        shutil.rmtree(target)


def test_the_tail_table_of_a_rewrite_records_its_identity(new_server):
    """Without it, a copy is taken for the files of a power loss."""
    server = new_server(args=AOF)
    client, directory = server.client(), server.data_dir / "appendonlydir"
    has_identity = any((directory / "appendonly.aof.1.tails").read_bytes()[24:32])
    assert "started" in client("BGREWRITEAOF")
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", "0")
    assert any((directory / "appendonly.aof.2.tails").read_bytes()[24:32]) == has_identity


@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_a_tar_archive_restores(new_server, tmp_path, seed, shard_count):
    server = new_server(shards=shard_count, args=AOF)
    client, rng = server.client(), random.Random(seed)
    assert set(client.pipeline(*(("SET", f"key{i}", rng.randbytes(2000)) for i in range(8000)))) == {"OK"}
    with writing(server, seed) as writers:
        assert client("SAVE") == "OK"
        (server.data_dir / "dump.rdb.0123456789ab.tmp").write_bytes(b"REDIS0010 half a snapshot")
        acked = {writer.name: writer.acked for writer in writers}
        done = subprocess.run(["tar", "-cf", tmp_path / "backup.tar", "-C", server.data_dir, "--exclude=server.log", "."],
                              capture_output=True, check=False)
        assert done.returncode in (0, 1), done.stderr  # 1: a file has changed
    server.kill()
    subprocess.run(["tar", "-xf", "backup.tar"], cwd=tmp_path, check=True)
    assert "No errors found" in tool("--check-aof", tmp_path / "appendonlydir")
    restored = new_server(shards=shard_count, data_dir=tmp_path, args=AOF).client()
    check_data(restored, acked)
    assert restored("EXISTS", *(f"key{i}" for i in range(8000))) == 8000


# ---- one segment that is much older than the other ----

LEFT, RIGHT = keys_of(0, 2)[0], keys_of(1, 2)[0]
FIRST, SECOND = (f"appendonlydir/appendonly.aof.1.{k}-of-2.seg" for k in range(2))


def files_of(data_dir):
    return {path.name: path.read_bytes() for path in (data_dir / "appendonlydir").iterdir()}


@pytest.fixture(scope="module")
def short_copy(tmp_path_factory):
    """The first segment was copied right after the write of "before", and the second after later writes were fsynced."""
    data_dir = tmp_path_factory.mktemp("short")
    with Server(shards=2, args=AOF) as server:
        client = server.client()
        assert client("MSET", LEFT, "before", RIGHT, "before") == "OK"
        first = (server.data_dir / FIRST).read_bytes()
        assert client("MSET", LEFT, "after", RIGHT, "after" * 20000) == "OK" and client("WAITAOF", 1, 0, 0) == [1, 0]
        assert client("SET", RIGHT, "last") == "OK" and client("WAITAOF", 1, 0, 0) == [1, 0]
        shutil.copytree(server.data_dir / "appendonlydir", data_dir / "appendonlydir")
    (data_dir / FIRST).write_bytes(first)
    return data_dir / "appendonlydir"


@pytest.fixture
def restoring(new_server, short_copy):
    server = new_server(start=False, shards=2, args=AOF)
    shutil.copytree(short_copy, server.data_dir / "appendonlydir")
    return server


def assert_restored(server):
    assert server.client()("MGET", LEFT, RIGHT) == [b"before", b"before"]


def repair_as_told(server):
    """Expects a failed start that changes nothing, and runs the command that it names."""
    before = files_of(server.data_dir)
    server.start(wait=False)
    assert server.wait_for_exit() == 1 and files_of(server.data_dir) == before
    command = re.search(r"basalt-server (--fix-aof .*)", server.log_since_start())
    assert "No errors found" in tool(*shlex.split(command[1]))


def test_dropped_bytes_are_logged_and_kept(restoring, short_copy):
    """A second restore into the same directory overwrites nothing, and a rewrite deletes nothing."""
    whole, kept = (restoring.data_dir / SECOND).read_bytes(), {}
    assert "with 2 complete commands" in tool("--check-aof", short_copy)
    for whole in (whole + b"#e 8", whole + b"#e 9"):
        shutil.copytree(short_copy, restoring.data_dir / "appendonlydir", dirs_exist_ok=True)
        (restoring.data_dir / SECOND).write_bytes(whole)
        assert_restored(restoring.start())
        assert "copy of a running server" in restoring.log_since_start()
        (path, offset, size, commands, name), = DROPPED.findall(restoring.log_since_start())
        assert path.endswith(SECOND) and (int(offset) + int(size), commands) == (len(whole), "2")
        kept[name] = whole[int(offset):]
        restoring.kill()
    client = restoring.start().client()
    assert "started" in client("BGREWRITEAOF")
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", "0")
    assert len(kept) == 2 and {name: (restoring.data_dir / name).read_bytes() for name in kept} == kept


def test_a_short_segment_is_refused_with_aof_load_truncated_no(restoring):
    restoring.args["aof-load-truncated"] = "no"
    repair_as_told(restoring)
    assert "aof-load-truncated is no" in restoring.log()
    assert_restored(restoring.start())


def test_a_short_segment_is_refused_without_room_for_the_dropped_bytes(restoring, monkeypatch):
    """They may be the only copy of durable writes."""
    restoring.program, whole = str(failpoint_program()), (restoring.data_dir / SECOND).read_bytes()
    monkeypatch.setenv("BASALT_FAILPOINT", "aof_write short 1")
    assert restoring.start(wait=False).wait_for_exit() == 1
    assert "cannot be kept aside: No space left on device; free some space" in restoring.log()
    assert (restoring.data_dir / SECOND).read_bytes() == whole and not list(restoring.data_dir.glob("appendonlydir/*dropped*"))
    monkeypatch.delenv("BASALT_FAILPOINT")
    assert_restored(restoring.start())


def test_repeated_failed_starts_keep_the_dropped_bytes_once(restoring, monkeypatch):
    """A supervisor's restarts would otherwise fill the disk, and take whatever room the operator makes."""
    restoring.program = str(failpoint_program())
    monkeypatch.setenv("BASALT_FAILPOINT", "aof_truncate eio 1")
    for _ in range(2):
        assert restoring.start(wait=False).wait_for_exit() == 1
    monkeypatch.delenv("BASALT_FAILPOINT")
    assert_restored(restoring.start())
    assert list(restoring.data_dir.glob("appendonlydir/*dropped*")) == [restoring.data_dir / f"{SECOND}.dropped"]


def test_a_torn_tail_is_dropped_without_room_for_it(new_server, monkeypatch):
    server = new_server(program=failpoint_program(), shards=2, args=AOF)
    assert server.client()("MSET", LEFT, "before", RIGHT, "before") == "OK"
    server.kill()
    with open(server.data_dir / SECOND, "ab") as segment:
        segment.write(b"#e 9")
    monkeypatch.setenv("BASALT_FAILPOINT", "aof_write enospc 1")
    assert_restored(server.start())
    assert "they could not be kept: No space left on device" in server.log()


@pytest.mark.parametrize("failpoint", ["aof_open", "aof_write", "aof_fsync", "aof_rename", "aof_truncate", "dir_fsync"])
def test_a_crash_while_restoring_is_harmless(restoring, short_copy, monkeypatch, failpoint):
    restoring.program, whole = str(failpoint_program()), (restoring.data_dir / SECOND).read_bytes()
    for skip in itertools.count():
        shutil.rmtree(restoring.data_dir / "appendonlydir")
        shutil.copytree(short_copy, restoring.data_dir / "appendonlydir")
        monkeypatch.setenv("BASALT_FAILPOINT", f"{failpoint} exit 1 {skip}")
        has_survived = restoring.start(wait=False)._wait_until_ready()
        monkeypatch.delenv("BASALT_FAILPOINT")
        restoring.kill()
        if has_survived:
            break
        assert_restored(restoring.start())
        restoring.kill()
        kept = (restoring.data_dir / f"{SECOND}.dropped").read_bytes()
        assert b"after" * 20000 in kept and whole.endswith(kept)
    assert skip > 0


# ---- damage ----


@pytest.mark.axes("damage")
@pytest.mark.parametrize("damage", [b"X", bytes(512)], ids=["byte", "block"])
@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_damage_in_the_middle_of_a_copy_stops_the_start(new_server, tmp_path, shard_count, damage):
    server = new_server(shards=shard_count, args=AOF | {"appendfsync": "always"})
    client = server.client()
    for letter in "abc":
        assert client("SET", "key", letter * 2000) == "OK"
    data_dir = tmp_path / "the copy"
    shutil.copytree(server.data_dir / "appendonlydir", data_dir / "appendonlydir")
    for path in data_dir.glob("appendonlydir/*.seg"):
        path.write_bytes(path.read_bytes().replace(b"b" * 1500, (b"b" * 500 + damage).ljust(1500, b"b")))
    restored = new_server(start=False, shards=shard_count, data_dir=data_dir, args=AOF)
    repair_as_told(restored)
    assert restored.start().client()("GET", "key") == b"a" * 2000


@pytest.mark.axes("policy")
@pytest.mark.parametrize("shard_count, policy", [(1, "no"), (4, "everysec"), (16, "no")])
def test_damage_after_a_clean_shutdown_stops_the_start(new_server, shard_count, policy):
    """Also in writes that only the shutdown has fsynced."""
    server = new_server(shards=shard_count, args=AOF | {"appendfsync": policy})
    client = server.client()
    for word in ("first", "second", "third"):
        assert client("SET", "key", word) == "OK"
    assert server.terminate() == 0
    for path in server.data_dir.glob("appendonlydir/*.seg"):
        path.write_bytes(path.read_bytes().replace(b"second", b"seXond"))
    repair_as_told(server)


@pytest.mark.parametrize("lost", [0, 5], ids=["after a frame", "inside a frame"])
def test_zeros_in_place_of_fsynced_writes_stop_the_start(restoring, lost):
    """As in Redis 8.8. Nothing is preallocated under everysec, so no copy ends like this."""
    path = restoring.data_dir / FIRST
    whole = path.read_bytes()
    path.write_bytes(whole[:len(whole) - lost] + bytes(4096))
    repair_as_told(restoring)


def test_a_copy_may_end_in_the_zeros_of_a_value(new_server, tmp_path):
    server = new_server(shards=2, args=AOF)
    client = server.client()
    assert client("MSET", LEFT, "before", RIGHT, "before") == "OK" and client("MSET", LEFT, bytes(2000), RIGHT, "after") == "OK"
    for _ in range(2):
        assert client("SET", RIGHT, "last") == "OK" and client("WAITAOF", 1, 0, 0) == [1, 0]
    shutil.copytree(server.data_dir / "appendonlydir", tmp_path / "appendonlydir")
    os.truncate(tmp_path / FIRST, (tmp_path / FIRST).read_bytes().index(bytes(2000)) + 1000)
    assert_restored(new_server(shards=2, data_dir=tmp_path, args=AOF))


def test_zeroed_frames_are_damage_unless_the_file_is_a_copy(new_server, tmp_path):
    """A program that copies a preallocated segment can read zeros, and later frames after them."""
    server = new_server(shards=2, args=AOF | {"appendfsync": "always"})
    client, path = server.client(), server.data_dir / SECOND
    assert client("MSET", LEFT, "before", RIGHT, "before") == "OK"
    early = path.read_bytes().rstrip(b"\0")
    for _ in range(5):
        assert client("SET", RIGHT, "after") == "OK"
    server.kill()
    path.write_bytes(early + bytes(100) + path.read_bytes()[len(early) + 100:])
    shutil.copytree(server.data_dir / "appendonlydir", tmp_path / "appendonlydir")
    assert_restored(new_server(shards=2, data_dir=tmp_path, args=AOF))
    repair_as_told(server)


@pytest.mark.axes("edited")
@pytest.mark.parametrize("edited", [1, 16], ids=["one segment", "all segments"])
@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_a_flushall_is_undone_by_deleting_it(new_server, shard_count, edited):
    """Redis's recipe, followed by --fix-aof. Even the writes just before the FLUSHALL come back, whatever their values."""
    server = new_server(shards=shard_count, args=AOF)
    client = server.client()
    assert set(client.pipeline(*(("SET", f"key{i}", "flushall") for i in range(200)))) == {"OK"}
    assert client("FLUSHALL") == "OK" and server.terminate() == 0
    script = re.search(r"sed -i '(.*)'", *code_blocks("PERSISTENCE.md", "Undoing a FLUSHALL"))[1]
    subprocess.run(["sed", "-i", script, *sorted(server.data_dir.glob("appendonlydir/*.seg"))[:edited]], check=True)
    assert "No errors found" in tool("--fix-aof", server.data_dir / "appendonlydir")
    assert server.start().client()("DBSIZE") == 200


@pytest.mark.skipif(os.geteuid() != 0, reason="changing owners needs root")
def test_an_export_keeps_owner_and_mode_and_follows_no_link(short_copy, tmp_path):
    target, outside = tmp_path / "dump.rdb", tmp_path / "outside"
    outside.write_text("unchanged")
    target.touch()
    os.chown(target, 65534, 65534)
    target.chmod(0o640)
    (tmp_path / "dump.rdb.tmp").symlink_to(outside)
    before = files_of(short_copy.parent)
    assert "2 keys exported" in tool("--export-rdb", target, "--dir", short_copy.parent, "--appendonly", "yes", "--shards", 2)
    status = target.lstat()
    assert (status.st_uid, status.st_gid, status.st_mode & 0o777) == (65534, 65534, 0o640)
    assert outside.read_text() == "unchanged" and files_of(short_copy.parent) == before
