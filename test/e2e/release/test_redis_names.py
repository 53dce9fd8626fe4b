"""The program under the names of Redis's programs. Arguments and exit codes are those of Redis 8.8.0."""

import subprocess
import time

import pytest

from support.server import program_under_test

SET = b"*3\r\n$3\r\nSET\r\n$1\r\n%s\r\n$1\r\n1\r\n"
EARLY = b"#TS:100\r\n" + SET % b"a"
WHOLE = EARLY + b"*1\r\n$5\r\nMULTI\r\n" + SET % b"b" + b"#TS:200\r\n" + SET % b"c" + b"*1\r\n$4\r\nEXEC\r\n"


@pytest.fixture
def run(tmp_path):
    """Runs a command line in tmp_path, checks its exit status and returns what it printed."""
    def run(line, code=0, answer=""):
        name, *words = line.split()
        if not (tmp_path / name).exists():
            (tmp_path / name).symlink_to(program_under_test())
        done = subprocess.run([tmp_path / name, *words], cwd=tmp_path, input=answer, text=True, timeout=60, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        assert done.returncode == code, done.stdout
        return done.stdout
    return run


@pytest.mark.parametrize("name, title", [("redis-server", "Redis server"), ("redis-sentinel", "Redis server"),
                                         ("redis-check-rdb", "redis-check-rdb"), ("redis-check-aof", "redis-check-aof")])
def test_the_version_begins_as_in_redis(run, name, title):
    for option in ("-v", "--version"):
        assert run(f"{name} {option}").startswith(f"{title} v=8.8.0 basalt_version=")


@pytest.mark.parametrize("line, text", [
    ("redis-check-rdb", "Usage: redis-check-rdb FILE"),
    ("redis-check-rdb a b", "Usage"),
    ("redis-check-rdb missing", "No such file"),
    ("redis-check-aof", "Usage: redis-check-aof [--fix"),
    ("redis-check-aof --help", "Usage"),
    ("redis-check-aof a b", "Usage"),
    ("redis-check-aof --fix missing", "No such file"),
    ("redis-check-aof --fix missing.manifest", "missing.manifest"),
    ("redis-check-aof --truncate-to-timestamp soon a", "Unix time"),
    ("redis-sentinel", "configuration file"),
])
def test_a_wrong_command_line_exits_with_1(run, line, text):
    assert text in run(line, code=1)


def test_check_rdb(run, new_server):
    server = new_server()
    assert server.client()("SET", "a", 1) == server.client()("SAVE") == "OK"
    path = server.data_dir / "dump.rdb"
    assert " 1 key," in run(f"redis-check-rdb {path}")
    path.write_bytes(path.read_bytes()[:-12])
    assert "damaged" in run(f"redis-check-rdb {path}", code=1)


def test_fix_asks_first(run, tmp_path):
    path = tmp_path / "old.aof"
    path.write_bytes(WHOLE[:-3])
    run("redis-check-aof old.aof", code=1)
    for answer in ("", "n\n"):
        assert "Continue? [y/N]" in run("redis-check-aof --fix old.aof", code=1, answer=answer)
        assert path.read_bytes() == WHOLE[:-3]
    run("redis-check-aof --fix old.aof", answer="y\n")
    assert path.read_bytes() == EARLY
    assert "Continue" not in run("redis-check-aof --fix old.aof") + run("redis-check-aof old.aof")


@pytest.mark.parametrize("tail", [SET[:10], b"\0" * 10, b"*1\r\n$5\r\nMULTI\r\n"])
def test_fix_empties_a_last_file_without_a_whole_command(run, tmp_path, tail):
    """As after a crash that follows a rewrite."""
    (tmp_path / "a.manifest").write_text("file a.1.base.aof seq 1 type b\nfile a.1.incr.aof seq 1 type i\n")
    (tmp_path / "a.1.base.aof").write_bytes(WHOLE)
    (tmp_path / "a.1.incr.aof").write_bytes(tail)
    run("redis-check-aof --fix a.manifest", answer="y\n")
    assert [(tmp_path / f"a.1.{name}").read_bytes() for name in ("base.aof", "incr.aof", "incr.aof.damaged")] == [WHOLE, b"", tail]


def test_fix_changes_nothing_if_an_earlier_file_is_damaged(run, tmp_path):
    (tmp_path / "a.manifest").write_text("file a.1.base.aof seq 1 type b\nfile a.1.incr.aof seq 1 type i\n")
    for name in ("a.1.base.aof", "a.1.incr.aof"):
        (tmp_path / name).write_bytes(WHOLE[:-3])
    assert "not the last file" in run("redis-check-aof --fix a.manifest", code=1, answer="y\n")
    assert (tmp_path / "a.1.incr.aof").read_bytes() == WHOLE[:-3]


@pytest.mark.parametrize("name", ["a.1.incr.aof", "a.manifest"])
@pytest.mark.parametrize("seconds, code, kept", [(50, 1, WHOLE), (100, 0, EARLY), (199, 0, EARLY), (200, 0, WHOLE)])
def test_truncating_a_redis_aof_keeps_transactions_whole(run, tmp_path, name, seconds, code, kept):
    (tmp_path / "a.manifest").write_text("file a.1.incr.aof seq 1 type i\n")
    (tmp_path / "a.1.incr.aof").write_bytes(WHOLE)
    run(f"redis-check-aof --truncate-to-timestamp {seconds} {name}", code=code)
    assert (tmp_path / "a.1.incr.aof").read_bytes() == kept


def test_check_aof_on_segments(run, new_server):
    """One segment is never truncated alone, which would leave parts of transactions in the others."""
    server = new_server(shards=4, args={"appendonly": "yes", "appendfsync": "always", "aof-timestamp-enabled": "yes"})
    for number in range(40):
        assert server.client()("MSET", "left", number, "right", number, "other", number) == "OK"
    assert server.terminate() == 0
    manifest = server.data_dir / "appendonlydir/appendonly.aof.manifest"
    run(f"redis-check-aof {manifest}")
    assert "no later timestamp" in run(f"redis-check-aof --truncate-to-timestamp {int(time.time()) + 60} {manifest}")
    segment = max(manifest.parent.glob("*.seg"), key=lambda path: path.stat().st_size)
    data = bytearray(segment.read_bytes())
    data[len(data) // 2] ^= 1
    segment.write_bytes(data)
    run(f"redis-check-aof {manifest}", code=1)
    run(f"redis-check-aof --fix {manifest}", code=1, answer="n\n")
    assert "directory or manifest" in run(f"redis-check-aof --fix {segment}", code=1, answer="y\n")
    assert segment.read_bytes() == data
    run(f"redis-check-aof --fix {manifest}", answer="y\n")
    assert len(set(server.start().client()("MGET", "left", "right", "other"))) == 1
