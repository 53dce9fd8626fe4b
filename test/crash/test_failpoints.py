"""Disks that fail at one chosen place: what the server says, what it refuses, and what is there afterwards.

The places are those of core/io/failpoints.def, which only builds for tests have: the server is that of build/dev or build/asan, or
the one that BASALT_FAILPOINT_SERVER names.

Each test has one of the ways that a server can be built up, always the same. BASALT_WAY=1 to 5 gives all of them another one.
"""

import itertools
import os
import time
import zlib
from pathlib import Path

import pytest

from support.resp import Closed, Error, info_dict
from support.server import ROOT

WAYS = list(itertools.product((2, 7, 1), ("io_uring", "epoll")))
EXIT_STATUS = 86
LOG = {"appendonly": "yes", "appendfsync": "always", "enable-debug-command": "yes"}


def program():
    named = os.environ.get("BASALT_FAILPOINT_SERVER")
    for path in [Path(named)] if named else [ROOT / "build" / preset / "basalt-server" for preset in ("dev", "asan")]:
        if path.exists():
            return path
    pytest.skip("no server with failpoints: build the preset dev")


@pytest.fixture
def failing(new_server, request):
    """Starts servers whose disk can be made to fail."""
    way = zlib.crc32(request.node.name.encode()) + int(os.environ.get("BASALT_WAY", "0"))
    usual_shards, backend = WAYS[way % len(WAYS)]

    def make(shards=usual_shards, **args):
        server = new_server(program=program(), shards=shards, backend=backend, args={**LOG, **{name.replace("_", "-"): args[name] for name in args}})
        if isinstance(server.client()("DEBUG", "FAILPOINT"), Error):
            pytest.skip(f"{server.program} was built without failpoints")
        return server
    return make


def begun(failing, count, **args):
    """A server that has the first `count` rounds of writes, and a client."""
    server = failing(**args)
    client = server.client()
    assert put_rounds(client, 0, count) == count
    return server, client


def told(client):
    return info_dict(client("INFO", "persistence"))


def wait_until(is_true, seconds=30):
    deadline = time.monotonic() + seconds
    while not is_true():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def rewrite(client):
    """Rewrites the log; returns how that ended."""
    assert "started" in client("BGREWRITEAOF")
    wait_until(lambda: told(client)["aof_rewrite_in_progress"] == "0")
    return told(client)["aof_last_bgrewrite_status"]


def put_rounds(client, begin, end):
    """Writes to both shards at once; returns the first number that was not acknowledged."""
    for number in range(begin, end):
        if client("MSET", "left", number, "right", number, f"one{number}", "x") != "OK":
            return number
    return end


def check_rounds(client, acked):
    """All that was acknowledged is there, and beside it at most the one that was on its way. Returns the next number."""
    left, right = client("MGET", "left", "right")
    assert left == right
    last = -1 if left is None else int(left)
    assert last in (acked - 1, acked), f"{acked} acknowledged, {last} is the last one there"
    assert client("EXISTS", *[f"one{number}" for number in range(last + 1)], "left") == last + 2
    return last + 1


def test_every_place_can_be_reached(failing):
    """Else an order for it would do nothing, and a test that gives one would show nothing."""
    server = failing(appendfsync="everysec")
    client = server.client()
    client("DEBUG", "FAILPOINT", "log_write", "enospc", 1)
    client("SET", "a", 1)
    wait_until(lambda: told(client)["aof_last_write_status"] == "err")
    wait_until(lambda: told(client)["aof_last_write_status"] == "ok")
    assert rewrite(client) == "ok"
    assert client("SAVE") == "OK"
    client("CONFIG", "SET", "appendonly", "no")
    client("CONFIG", "SET", "appendonly", "yes")
    wait_until(lambda: told(client)["aof_enabled"] == "1" and told(client)["aof_rewrite_in_progress"] == "0")
    wait_until(lambda: all(seen > 0 for _, seen in client("DEBUG", "FAILPOINT")))
    assert client("WAITAOF", 1, 0, 0) == [1, 0]  # the new log is complete: the server may end


@pytest.mark.parametrize("action", ["enospc", "short", "eio"])
def test_a_log_that_cannot_be_written_refuses_writes_until_it_can(failing, action):
    server, client = begun(failing, 20, appendfsync="everysec")
    client("DEBUG", "FAILPOINT", "log_write", action)
    reached = put_rounds(client, 20, 100000)
    assert reached < 100000
    refused = client("SET", "a", 1)
    assert refused.code == "MISCONF" and "AOF" in refused, refused
    assert client("GET", "left") is not None
    assert told(client)["aof_last_write_status"] == "err"
    assert "of the append-only file failed" in server.log()
    client("DEBUG", "FAILPOINT", "log_write", "off")
    wait_until(lambda: told(client)["aof_last_write_status"] == "ok")
    reached = put_rounds(client, check_rounds(client, reached), reached + 20)
    time.sleep(1.5)  # everysec
    server.kill()
    server.start()
    check_rounds(server.client(), reached)


def files(server):
    return {path.name for path in (server.folder / "appendonlydir").iterdir()}


@pytest.mark.parametrize("times", [1, 4])
def test_a_log_whose_fsync_failed_is_given_up_for_a_new_one(failing, times):
    """Nobody knows what that disk holds, and a second fsync would only say that all is well. 4: the first new log fails, too."""
    server, client = begun(failing, 20, appendfsync="everysec")
    assert client("WAITAOF", 1, 0, 0) == [1, 0]
    before = files(server)
    client("DEBUG", "FAILPOINT", "log_fsync", "eio", times)
    reached = put_rounds(client, 20, 1000000)
    assert client("SET", "a", 1).code == "MISCONF"
    assert client("GET", "left") is not None
    assert "an fsync of the append-only file failed" in server.log()
    asking = server.client(timeout=60)
    assert asking("WAITAOF", 1, 0, 0) == [1, 0]
    server.kill()
    assert {name for name in before & files(server) if ".seg" in name} == set()
    server.start()
    client = server.client()
    assert put_rounds(client, check_rounds(client, reached), reached + 20) == reached + 20
    assert client("WAITAOF", 1, 0, 0) == [1, 0]
    server.kill()
    server.start(shards=3)
    check_rounds(server.client(), reached + 20)


@pytest.mark.parametrize("place", ["log_write", "log_fsync"])
def test_under_always_the_server_ends_rather_than_lie(failing, place):
    server, client = begun(failing, 20)
    client("DEBUG", "FAILPOINT", place, "eio")
    with pytest.raises(Closed):
        put_rounds(client, 20, 100)
    assert server.wait_for_exit() == 1
    assert "the server ends here" in server.log()
    for begin in (20, 40):
        server.start()
        client = server.client()
        assert put_rounds(client, check_rounds(client, begin), begin + 20) == begin + 20
        server.kill()


def test_a_full_disk_under_always_holds_the_replies_back(failing):
    server, client = begun(failing, 20)
    client("DEBUG", "FAILPOINT", "log_write", "enospc")
    client.send("MSET", "left", 20, "right", 20, "one20", "x")
    other = server.client()
    wait_until(lambda: told(other)["aof_last_write_status"] == "err")
    assert other("SET", "a", 1).code == "MISCONF"
    assert client.is_silent(0.2)
    other("DEBUG", "FAILPOINT", "log_write", "off")
    assert client.reply() == "OK"
    server.kill()
    server.start()
    assert check_rounds(server.client(), 21) == 21


@pytest.mark.parametrize("shards", [1, 2])
def test_under_always_nobody_is_shown_what_may_be_lost(failing, shards):
    """Nor by scripts and SORT, which use keys that their arguments do not name."""
    server = failing(shards=shards)
    client, writer = server.client(), server.client()
    readers = [server.client() for _ in range(3)]
    client("RPUSH", "{k}list", "a", "b")
    client("DEBUG", "FAILPOINT", "log_write", "enospc")
    writer.send("EVAL", "return redis.call('set', ARGV[1], 1)", 1, "{k}named", "{k}a")
    wait_until(lambda: told(client)["aof_last_write_status"] == "err")
    readers[0].send("GET", "{k}a")
    readers[1].send("EVAL_RO", "return redis.call('get', ARGV[1])", 1, "{k}other", "{k}a")
    readers[2].send("SORT_RO", "{k}list", "BY", "{k}*", "GET", "{k}*")
    assert [reader.is_silent() for reader in readers] == [True] * 3


def test_a_slow_fsync_holds_back_only_what_waits_for_it(failing):
    server = failing()
    client, others = server.client(), [server.client() for _ in range(8)]
    client("DEBUG", "FAILPOINT", "log_fsync", "delay=1000", 1)
    before = dict(client("DEBUG", "FAILPOINT"))
    client.send("SET", "a", 1)
    wait_until(lambda: dict(others[0]("DEBUG", "FAILPOINT"))[b"log_write"] > before[b"log_write"])
    assert [other("PING") for other in others] == ["PONG"] * 8
    assert client.is_silent(0.1)
    assert client.reply() == "OK"


def test_replies_do_not_wait_for_a_log_that_is_switched_off(failing):
    server = failing()
    client, other = server.client(), server.client()
    client("DEBUG", "FAILPOINT", "log_write", "enospc")
    client.send("MSET", "left", 0, "right", 0, "one0", "x")
    wait_until(lambda: told(other)["aof_last_write_status"] == "err")
    assert client.is_silent()
    assert other("CONFIG", "SET", "appendonly", "no") == "OK"
    assert client.reply() == "OK"
    wait_until(lambda: other("SET", "a", 1) == "OK")
    other("DEBUG", "FAILPOINT", "log_write", "off")
    other("CONFIG", "SET", "appendonly", "yes")
    assert other("WAITAOF", 1, 0, 0) == [1, 0]
    server.kill()
    server.start()
    check_rounds(server.client(), 1)


# Where a rewrite can fail, how often that place is passed before, and whether the log is as long as before then.
REWRITE_PLACES = [("log_open", 0), ("log_write", 0), ("log_fsync", 0), ("folder_fsync", 0), ("base_open", 0), ("base_write", 0),
                  ("base_write", 1), ("base_fsync", 0), ("manifest_open", 0), ("manifest_write", 0), ("manifest_fsync", 0),
                  ("manifest_rename", 0), ("folder_fsync", 1), ("folder_fsync", 2), ("manifest_open", 1), ("manifest_write", 1),
                  ("manifest_fsync", 1), ("manifest_rename", 1), ("folder_fsync", 3), ("base_rename", 0), ("folder_fsync", 4)]


@pytest.mark.parametrize("action", ["enospc", "eio"])
@pytest.mark.parametrize("place, skip", REWRITE_PLACES)
def test_a_rewrite_that_fails_costs_nothing(failing, place, skip, action):
    """The log goes on, says so, and can be rewritten later."""
    server, client = begun(failing, 20)
    client("DEBUG", "FAILPOINT", place, action, 1, skip)
    assert rewrite(client) == "err"
    assert "The append-only file could not be rewritten" in server.log()
    assert put_rounds(client, 20, 40) == 40
    server.kill()
    server.start()
    client = server.client()
    assert put_rounds(client, check_rounds(client, 40), 60) == 60
    assert rewrite(client) == "ok"
    server.kill()
    server.start(shards=3)
    assert check_rounds(server.client(), 60) == 60


def test_a_manifest_that_may_not_last_is_no_ground_to_stand_on(failing):
    """The new name is there, but its folder could not be synced, not even when it was given once more. After a power cut the old
    manifest might be back, which knows nothing of the segments that the log was to go on in."""
    server, client = begun(failing, 20)
    client("DEBUG", "FAILPOINT", "folder_fsync", "eio", 2, 1)
    client("DEBUG", "FAILPOINT", "manifest_fsync", "delay=100")
    client("DEBUG", "FAILPOINT", "base_write", "delay=150")  # so that the snapshot ends while the manifest is given once more
    client("BGREWRITEAOF")
    with pytest.raises(Closed):
        wait_until(lambda: client("PING") != "PONG")
    assert server.wait_for_exit() == 1
    assert "the manifest of the append-only file failed" in server.log()
    server.start()
    assert check_rounds(server.client(), 20) == 20


def test_under_everysec_such_a_manifest_is_followed_by_a_new_log(failing):
    server, client = begun(failing, 20, appendfsync="everysec")
    client("DEBUG", "FAILPOINT", "folder_fsync", "eio", 2, 1)
    assert rewrite(client) == "err"
    assert client("SET", "a", 1).code == "MISCONF"
    wait_until(lambda: client("SET", "a", 1) == "OK")
    acked = put_rounds(client, 20, 40)
    assert client("WAITAOF", 1, 0, 0) == [1, 0]
    server.kill()
    server.args["appendfsync"] = "always"
    live_twice(server, acked, "after the new log")


def when_a_snapshot_fails(test):
    """At each of its steps, because the disk is full or broken."""
    places = ["snapshot_open", "snapshot_write", "snapshot_fsync", "snapshot_rename", "folder_fsync"]
    return pytest.mark.parametrize("action", ["enospc", "eio"])(pytest.mark.parametrize("place", places)(test))


@when_a_snapshot_fails
def test_a_snapshot_that_fails_leaves_the_old_one(failing, place, action):
    server, client = begun(failing, 10, appendonly="no", save="3600 1")
    assert client("SAVE") == "OK"
    assert put_rounds(client, 10, 20) == 20
    client("DEBUG", "FAILPOINT", place, action, 1)
    client("BGSAVE")
    wait_until(lambda: told(client)["rdb_last_bgsave_status"] == "err")
    assert "could not be saved" in server.log()
    refused = client("SET", "a", 1)
    assert refused.code == "MISCONF" and "persist to disk" in refused
    kept = server.folder / "dump.rdb"
    is_old = place != "folder_fsync"  # else the new one is there, and only its name is not known to last
    before = kept.read_bytes()
    assert client("SAVE") == "OK"
    assert put_rounds(client, 20, 30) == 30
    server.kill()
    kept.write_bytes(before)
    server.start()
    assert check_rounds(server.client(), 10 if is_old else 20) == (10 if is_old else 20)


@when_a_snapshot_fails
def test_a_server_that_cannot_save_does_not_end(failing, place, action):
    """Neither by SHUTDOWN nor by SIGTERM, unless it is forced; and when the disk is well again it does."""
    server, client = begun(failing, 10, appendonly="no", save="3600 1")
    client("DEBUG", "FAILPOINT", place, action)
    assert client("SHUTDOWN") == "ERR Errors trying to SHUTDOWN. Check logs."
    server.process.terminate()
    wait_until(lambda: server.log().count("can't exit") == 2)
    assert put_rounds(client, 10, 20) == 20
    client("DEBUG", "FAILPOINT", place, "off")
    assert server.terminate() == 0
    server.start()
    assert check_rounds(server.client(), 20) == 20


def test_a_server_whose_new_log_is_not_complete_does_not_end(failing):
    """The next start would read that log, and nothing else."""
    server, client = begun(failing, 10, appendonly="no")
    client("DEBUG", "FAILPOINT", "base_fsync", "delay=1000", 1)
    assert client("CONFIG", "SET", "appendonly", "yes") == "OK"
    assert client("SHUTDOWN") == "ERR Errors trying to SHUTDOWN. Check logs."
    assert "Writing initial AOF, can't exit." in server.log()
    wait_until(lambda: told(client)["aof_rewrite_in_progress"] == "0")
    assert server.terminate() == 0
    server.start(args={"appendonly": "yes"})
    assert check_rounds(server.client(), 10) == 10


def live_twice(server, acked, what):
    """Two starts with writes between, both killed."""
    for shards in (3, 2):
        server.start(shards=shards)
        client = server.client()
        begin = check_rounds(client, acked)
        acked = begin + 3
        assert put_rounds(client, begin, acked) == acked, what
        server.kill()
    return acked


def check_leftovers(server):
    """What crashes have left is gone after a rewrite."""
    assert rewrite(server.client()) == "ok"
    kinds = sorted(name.removeprefix("appendonly.aof.").lstrip("0123456789.") for name in files(server))
    assert kinds == sorted(["manifest", "base.rdb", "tails", *[f"-of-{server.shards}.seg"] * server.shards]), files(server)


def rewrite_while_writing(server, acked):
    """Returns the first number that was not acknowledged, and whether the server has lived through it."""
    client = server.client()
    try:
        client("BGREWRITEAOF")
        while told(client)["aof_rewrite_in_progress"] == "1":
            acked = put_rounds(client, acked, acked + 1)
        return acked, True
    except (Closed, OSError):
        assert server.wait_for_exit() == EXIT_STATUS, server.log()
        return acked, False


STEPS_MAX = 8  # ordinary writes come by at some places, too
PLACES = ["log_open", "log_write", "log_fsync", "base_open", "base_write", "base_fsync", "base_rename", "manifest_open",
          "manifest_write", "manifest_fsync", "manifest_rename", "old_unlink", "folder_fsync"]


@pytest.mark.slow
@pytest.mark.parametrize("place", PLACES)
def test_a_crash_at_each_step_of_a_rewrite(failing, place):
    """The process ends before the first, second, third ... operation at the place, until a rewrite gets through."""
    server = failing()
    acked = put_rounds(server.client(), 0, 5)
    for skip in range(STEPS_MAX):
        server.client()("DEBUG", "FAILPOINT", place, "exit", 1, skip)
        acked, is_through = rewrite_while_writing(server, acked)
        if is_through:
            server.kill()
        acked = live_twice(server, acked, f"{place}, after {skip}")
        server.start()
        if is_through:
            break
    assert skip > 0, "nothing was ever done there"
    check_leftovers(server)


def tear(server):
    """As if the power had gone in the middle of a write."""
    def generation(path):
        return int(path.name.split(".")[2])

    segments = list((server.folder / "appendonlydir").glob("*.seg"))
    for path in segments:
        if generation(path) == max(map(generation, segments)):
            path.write_bytes(path.read_bytes() + b"#half a fr")


@pytest.mark.slow
@pytest.mark.parametrize("place", ["log_open", "log_write", "log_fsync", "log_truncate", "manifest_open", "manifest_write",
                                   "manifest_fsync", "manifest_rename", "folder_fsync"])
def test_a_crash_at_each_step_of_a_start(failing, monkeypatch, place):
    """With another number of shards, so that a generation begins, or with a torn end to be cut off."""
    server = failing()
    acked = put_rounds(server.client(), 0, 5)
    for skip in range(STEPS_MAX):
        server.kill()
        if place == "log_truncate":
            tear(server)
        monkeypatch.setenv("BASALT_FAILPOINT", f"{place} exit 1 {skip}")
        server.start(wait=False, shards=2 if place == "log_truncate" else 3)
        monkeypatch.delenv("BASALT_FAILPOINT")
        is_through = server._wait_until_ready()
        if is_through:
            server.kill()
        else:
            assert server.wait_for_exit() == EXIT_STATUS, server.log()
        acked = live_twice(server, acked, f"{place}, after {skip}")
        server.start()
        if is_through:
            break
    assert skip > 0, "nothing was ever done there"
    check_leftovers(server)


@pytest.mark.parametrize("place, step", [("snapshot_open", 0), ("snapshot_write", 0), ("snapshot_write", 1), ("snapshot_fsync", 0),
                                         ("snapshot_rename", 0), ("folder_fsync", 0)])
def test_a_crash_at_each_step_of_a_snapshot(failing, place, step):
    """The old one is there, or the new one, whole."""
    server, client = begun(failing, 10, appendonly="no", save="3600 1")
    assert client("SAVE") == "OK"
    assert put_rounds(client, 10, 20) == 20
    client("DEBUG", "FAILPOINT", place, "exit", 1, step)
    with pytest.raises(Closed):
        client("SAVE")
    assert server.wait_for_exit() == EXIT_STATUS
    server.start()
    client = server.client()
    last = 20 if place == "folder_fsync" else 10
    assert check_rounds(client, last) == last
    assert client("SAVE") == "OK"
    assert [path.name for path in server.folder.glob("*.rdb*")] == ["dump.rdb"]


def test_servers_for_use_have_none_of_this(new_server):
    server = new_server(args={"enable-debug-command": "yes"})
    if Path(server.program).parent.name != "release":
        pytest.skip("this is not the server for use")
    assert server.client()("DEBUG", "FAILPOINT").code == "ERR"
