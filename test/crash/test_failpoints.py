"""Injects disk errors and crashes at failpoints, then checks error reporting, rejected writes and recovered data.

The failpoints (core/io/failpoints.def) exist only in test builds: build/dev, build/asan, or the binary named by
BASALT_FAILPOINT_SERVER. Each test runs in one fixed server configuration; BASALT_FAILPOINT_VARIANT=1 to 5 selects the others.
"""

import itertools
import os
import subprocess
import zlib
from pathlib import Path

import pytest

from support.no_reply import has_no_reply, send_and_confirm
from support.failpoints import failpoint_program
from support.resp import Closed, Error, info_dict, persistence_info
from support.wait import wait_until

CONFIGURATIONS = list(itertools.product((2, 7, 1), ("io_uring", "epoll")))
EXIT_STATUS = 86
AOF_ARGS = {"appendonly": "yes", "appendfsync": "always", "enable-debug-command": "yes"}


@pytest.fixture
def failpoint_server(new_server, request):
    """Starts servers with failpoints enabled."""
    variant = zlib.crc32(request.node.name.encode()) + int(os.environ.get("BASALT_FAILPOINT_VARIANT", "0"))
    usual_shards, backend = CONFIGURATIONS[variant % len(CONFIGURATIONS)]

    def make(shards=usual_shards, **args):
        server = new_server(program=failpoint_program(), shards=shards, backend=backend,
                            args={**AOF_ARGS, **{name.replace("_", "-"): args[name] for name in args}})
        if isinstance(server.client()("DEBUG", "FAILPOINT"), Error):
            pytest.skip(f"{server.program} was built without failpoints")
        return server
    return make


def start_with_rounds(failpoint_server, count, **args):
    """Starts a server and writes `count` rounds; returns the server and a client."""
    server = failpoint_server(**args)
    client = server.client()
    assert put_rounds(client, 0, count) == count
    return server, client


def rewrite(client):
    """Rewrites the AOF and returns the resulting status."""
    assert "started" in client("BGREWRITEAOF")
    wait_until(lambda: persistence_info(client)["aof_rewrite_in_progress"] == "0")
    return persistence_info(client)["aof_last_bgrewrite_status"]


def put_rounds(client, begin, end):
    """Writes to both shards atomically; returns the first unacknowledged round."""
    for number in range(begin, end):
        if client("MSET", "left", number, "right", number, f"one{number}", "x") != "OK":
            return number
    return end


def check_rounds(client, acked):
    """Checks that all acknowledged rounds exist, plus at most the one in flight. Returns the next round."""
    left, right = client("MGET", "left", "right")
    assert left == right
    last = -1 if left is None else int(left)
    assert last in (acked - 1, acked), f"{acked} acknowledged, but the last recovered round is {last}"
    assert client("EXISTS", *[f"one{number}" for number in range(last + 1)], "left") == last + 2
    return last + 1


def test_every_failpoint_is_reachable(failpoint_server):
    """A test that arms an unreachable failpoint would pass without testing anything."""
    server = failpoint_server(appendfsync="everysec")
    client = server.client()
    client("DEBUG", "FAILPOINT", "aof_write", "enospc", 1)
    client("SET", "a", 1)
    wait_until(lambda: persistence_info(client)["aof_last_write_status"] == "err")
    wait_until(lambda: persistence_info(client)["aof_last_write_status"] == "ok")
    assert rewrite(client) == "ok"
    assert client("SAVE") == "OK"
    client("CONFIG", "SET", "appendonly", "no")
    client("CONFIG", "SET", "appendonly", "yes")
    wait_until(lambda: persistence_info(client)["aof_enabled"] == "1" and persistence_info(client)["aof_rewrite_in_progress"] == "0")
    elsewhere = b"direct_", b"flash_", b"keys_", b"increment_"  # the tests of the flash tier and of BACKUP check the effect of each
    wait_until(lambda: all(seen > 0 for name, seen in client("DEBUG", "FAILPOINT") if not name.startswith(elsewhere)))
    assert client("WAITAOF", 1, 0, 0) == [1, 0]  # the new AOF is complete, so shutdown is allowed


@pytest.mark.parametrize("action", ["enospc", "short", "eio"])
def test_aof_write_error_rejects_writes_until_it_clears(failpoint_server, action):
    server, client = start_with_rounds(failpoint_server, 20, appendfsync="everysec")
    client("DEBUG", "FAILPOINT", "aof_write", action)
    reached = put_rounds(client, 20, 100000)
    assert reached < 100000
    refused = client("SET", "a", 1)
    assert refused.code == "MISCONF" and "AOF" in refused, refused
    assert client("GET", "left") is not None
    assert persistence_info(client)["aof_last_write_status"] == "err"
    assert "of the append-only file failed" in server.log()
    client("DEBUG", "FAILPOINT", "aof_write", "off")
    wait_until(lambda: persistence_info(client)["aof_last_write_status"] == "ok")
    reached = put_rounds(client, check_rounds(client, reached), reached + 20)
    assert client("WAITAOF", 1, 0, 0) == [1, 0]
    server.kill()
    server.start()
    check_rounds(server.client(), reached)


def test_errors_that_replace_held_replies_are_counted(new_server):
    """Redis 8.8 counts every error reply in INFO errorstats, but acknowledges these writes."""
    client = new_server(program=failpoint_program(), shards=4, args={"appendonly": "yes", "enable-debug-command": "yes"}).client()
    assert client("CONFIG", "RESETSTAT") == client("DEBUG", "FAILPOINT", "aof_write", "enospc") == "OK"
    replies = client.pipeline(*[("SET", key, 1) for key in "aaabbbcccddd"])
    assert {reply.code for reply in replies} == {"MISCONF"} and any("was executed" in reply for reply in replies)
    found = info_dict(client("INFO"))
    assert (found["errorstat_MISCONF"], found["total_error_replies"]) == ("count=12", "12")
    assert client("DEBUG", "FAILPOINT", "aof_write", "off") == "OK"


def files(server):
    return {path.name for path in (server.data_dir / "appendonlydir").iterdir()}


@pytest.mark.axes("times")
@pytest.mark.parametrize("times", [1, 4])
def test_aof_is_replaced_after_an_fsync_error(failpoint_server, times):
    """After a failed fsync the file's state is unknown and a retry would falsely succeed. With 4, the first
    replacement fails too.
    """
    server, client = start_with_rounds(failpoint_server, 20, appendfsync="everysec")
    assert client("WAITAOF", 1, 0, 0) == [1, 0]
    before = files(server)
    client("DEBUG", "FAILPOINT", "aof_fsync", "eio", times)
    reached = put_rounds(client, 20, 1000000)
    assert client("SET", "a", 1).code == "MISCONF"
    assert client("GET", "left") is not None
    assert "an fsync of the append-only file failed" in server.log()
    requester = server.client(timeout=60)
    assert requester("WAITAOF", 1, 0, 0) == [1, 0]
    server.kill()
    assert {name for name in before & files(server) if ".seg" in name} == set()
    server.start()
    client = server.client()
    assert put_rounds(client, check_rounds(client, reached), reached + 20) == reached + 20
    assert client("WAITAOF", 1, 0, 0) == [1, 0]
    server.kill()
    server.start(shards=3)
    check_rounds(server.client(), reached + 20)


@pytest.mark.axes("failpoint")
@pytest.mark.parametrize("failpoint", ["aof_write", "aof_fsync"])
def test_appendfsync_always_exits_rather_than_acknowledge_a_lost_write(failpoint_server, failpoint):
    server, client = start_with_rounds(failpoint_server, 20)
    client("DEBUG", "FAILPOINT", failpoint, "eio")
    with pytest.raises(Closed):
        put_rounds(client, 20, 100)
    assert server.wait_for_exit() == 1
    assert "appendfsync always cannot be honored" in server.log()
    for begin in (20, 40):
        server.start()
        client = server.client()
        assert put_rounds(client, check_rounds(client, begin), begin + 20) == begin + 20
        server.kill()


def test_appendfsync_always_delays_replies_while_the_disk_is_full(failpoint_server):
    server, client = start_with_rounds(failpoint_server, 20)
    # Outside a transaction, the server's own periodic write could fail first, and MSET would be refused.
    assert client.pipeline("MULTI", "DEBUG FAILPOINT aof_write enospc", "MSET left 20 right 20 one20 x") == ["OK", "QUEUED", "QUEUED"]
    client.send("EXEC")
    other = server.client()
    wait_until(lambda: persistence_info(other)["aof_last_write_status"] == "err")
    assert other("SET", "a", 1).code == "MISCONF"
    assert has_no_reply(other, client)
    other("DEBUG", "FAILPOINT", "aof_write", "off")
    assert client.reply() == ["OK", "OK"]
    server.kill()
    server.start()
    assert check_rounds(server.client(), 21) == 21


@pytest.mark.parametrize("shards", [1, 2])
def test_appendfsync_always_never_exposes_unsynced_writes(failpoint_server, shards):
    """Includes scripts and SORT, which access undeclared keys."""
    server = failpoint_server(shards=shards)
    client, writer = server.client(), server.client()
    readers = [server.client() for _ in range(3)]
    client("RPUSH", "{k}list", "a", "b")
    client("DEBUG", "FAILPOINT", "aof_write", "enospc")
    writer.send("EVAL", "return redis.call('set', ARGV[1], 1)", 1, "{k}named", "{k}a")
    wait_until(lambda: persistence_info(client)["aof_last_write_status"] == "err")
    send_and_confirm(client, readers[0], "GET", "{k}a")
    send_and_confirm(client, readers[1], "EVAL_RO", "return redis.call('get', ARGV[1])", 1, "{k}other", "{k}a")
    send_and_confirm(client, readers[2], "SORT_RO", "{k}list", "BY", "{k}*", "GET", "{k}*")
    if not has_no_reply(client, *readers):  # a marker has failed first, so the script was refused
        assert [reader.reply() for reader in readers] == [None, None, [None, None]]
        assert writer.reply().code == "MISCONF"


def test_a_slow_fsync_delays_only_dependent_replies(failpoint_server):
    server = failpoint_server()
    client, others = server.client(), [server.client() for _ in range(8)]
    before = dict(client("DEBUG", "FAILPOINT"))
    client("DEBUG", "FAILPOINT", "aof_fsync", "hang")
    client.send("SET", "a", 1)
    wait_until(lambda: dict(others[0]("DEBUG", "FAILPOINT"))[b"aof_fsync"] > before[b"aof_fsync"])
    assert [other("ECHO", "x") for other in others] == [b"x"] * 8  # PING soon waits for a hung disk (health.h)
    assert has_no_reply(others[0], client)
    others[0]("DEBUG", "FAILPOINT", "aof_fsync", "off")
    assert client.reply() == "OK"


@pytest.mark.axes("retry")
@pytest.mark.parametrize("retry", ["enospc", "delay=200"])
def test_replies_do_not_wait_for_a_disabled_aof(failpoint_server, retry):
    """A slow retry of the write lets the client's shard tick while another is still closing its segment."""
    server = failpoint_server(hz=500)
    client, other = server.client(), server.client()
    client("DEBUG", "FAILPOINT", "aof_write", "enospc")
    client.send("MSET", "left", 0, "right", 0, "one0", "x")
    wait_until(lambda: persistence_info(other)["aof_last_write_status"] == "err")
    assert has_no_reply(other, client)
    other("DEBUG", "FAILPOINT", "aof_write", retry)
    writes = dict(other("DEBUG", "FAILPOINT"))[b"aof_write"]
    wait_until(lambda: dict(other("DEBUG", "FAILPOINT"))[b"aof_write"] > writes or not client.is_silent(0.001))
    assert other("CONFIG", "SET", "appendonly", "no") == "OK"
    assert other.pipeline("SET left 0", "SET right 0", "PING") == ["OK", "OK", "PONG"]  # at once, as in Redis 8.8
    assert client.reply() == "OK"
    other("DEBUG", "FAILPOINT", "aof_write", "off")
    other("CONFIG", "SET", "appendonly", "yes")
    assert other("WAITAOF", 1, 0, 0) == [1, 0]
    server.kill()
    server.start()
    check_rounds(server.client(), 1)


# Rewrite failpoints: name and number of hits to skip.
REWRITE_FAILPOINTS = [("aof_open", 0), ("aof_write", 0), ("aof_fsync", 0), ("dir_fsync", 0), ("base_open", 0), ("base_write", 0),
                  ("base_write", 1), ("base_fsync", 0), ("manifest_open", 0), ("manifest_write", 0), ("manifest_fsync", 0),
                  ("manifest_rename", 0), ("dir_fsync", 1), ("dir_fsync", 2), ("manifest_open", 1), ("manifest_write", 1),
                  ("manifest_fsync", 1), ("manifest_rename", 1), ("dir_fsync", 3), ("base_rename", 0), ("dir_fsync", 4)]


@pytest.mark.axes("action")
@pytest.mark.parametrize("action", ["enospc", "eio"])
@pytest.mark.parametrize("failpoint, skip", REWRITE_FAILPOINTS)
def test_a_failed_rewrite_loses_no_data(failpoint_server, failpoint, skip, action):
    """The failure is reported, appending continues, and a later rewrite succeeds."""
    # The marker that follows the last write must not take the fault. WAITAOF waits for it only under everysec.
    policy = "everysec" if failpoint in ("aof_write", "aof_fsync") else "always"
    server, client = start_with_rounds(failpoint_server, 20, appendfsync=policy)
    assert client("WAITAOF", 1, 0, 0) == [1, 0]
    client("DEBUG", "FAILPOINT", failpoint, action, 1, skip)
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


def test_enabling_the_aof_leaves_no_files_if_a_segment_cannot_be_hidden(failpoint_server):
    server, client = start_with_rounds(failpoint_server, 5, shards=2, appendonly="no")
    client("DEBUG", "FAILPOINT", "aof_rename", "eio", 0, 1)
    assert client("CONFIG", "SET", "appendonly", "yes") == "OK"
    wait_until(lambda: persistence_info(client)["aof_last_bgrewrite_status"] == "err")
    assert client("CONFIG", "SET", "appendonly", "no") == "OK"
    wait_until(lambda: persistence_info(client)["aof_rewrite_in_progress"] == "0")
    assert [path.name for path in (server.data_dir / "appendonlydir").iterdir() if path.suffix != ".lock"] == []
    check_rounds(client, 5)


def test_an_unsynced_manifest_is_not_relied_on(failpoint_server):
    """The manifest is renamed, but the directory fsync and its retry fail. A power cut could restore the old
    manifest, which does not list the new segments.
    """
    server, client = start_with_rounds(failpoint_server, 20)
    client("DEBUG", "FAILPOINT", "dir_fsync", "eio", 2, 1)
    client("DEBUG", "FAILPOINT", "manifest_fsync", "delay=100")
    client("DEBUG", "FAILPOINT", "base_write", "delay=150")  # makes the snapshot finish during the manifest retry
    client("BGREWRITEAOF")
    with pytest.raises(Closed):
        wait_until(lambda: client("ECHO", "up") != b"up")
    assert server.wait_for_exit() == 1
    assert "the manifest of the append-only file failed" in server.log()
    server.start()
    assert check_rounds(server.client(), 20) == 20


def test_everysec_starts_a_new_aof_after_an_unsynced_manifest(failpoint_server):
    server, client = start_with_rounds(failpoint_server, 20, appendfsync="everysec")
    client("DEBUG", "FAILPOINT", "dir_fsync", "eio", 2, 1)
    assert rewrite(client) == "err"
    assert client("SET", "a", 1).code == "MISCONF"
    wait_until(lambda: client("SET", "a", 1) == "OK")
    acked = put_rounds(client, 20, 40)
    assert client("WAITAOF", 1, 0, 0) == [1, 0]
    server.kill()
    server.args["appendfsync"] = "always"
    restart_twice(server, acked, "after the new log")


def snapshot_failures(test):
    """Lists the snapshot failures to inject: a full disk or an I/O error at each step."""
    failpoints = ["snapshot_open", "snapshot_write", "snapshot_fsync", "snapshot_rename", "dir_fsync"]
    return pytest.mark.parametrize("action", ["enospc", "eio"])(pytest.mark.parametrize("failpoint", failpoints)(test))


@pytest.mark.axes("action")
@snapshot_failures
def test_a_failed_snapshot_keeps_the_previous_one(failpoint_server, failpoint, action):
    server, client = start_with_rounds(failpoint_server, 10, appendonly="no", save="3600 1")
    assert client("SAVE") == "OK"
    assert put_rounds(client, 10, 20) == 20
    client("DEBUG", "FAILPOINT", failpoint, action, 1)
    client("BGSAVE")
    wait_until(lambda: persistence_info(client)["rdb_last_bgsave_status"] == "err")
    wait_until(lambda: "could not be saved" in server.log())
    refused = client("SET", "a", 1)
    assert refused.code == "MISCONF" and "persist to disk" in refused
    kept = server.data_dir / "dump.rdb"
    is_old = failpoint != "dir_fsync"  # otherwise the new file exists, but the rename may not be durable
    before = kept.read_bytes()
    assert client("SAVE") == "OK"
    assert put_rounds(client, 20, 30) == 30
    server.kill()
    kept.write_bytes(before)
    server.start()
    assert check_rounds(server.client(), 10 if is_old else 20) == (10 if is_old else 20)


@pytest.mark.axes("action")
@snapshot_failures
def test_shutdown_is_refused_if_saving_fails(failpoint_server, failpoint, action):
    """Applies to SHUTDOWN and SIGTERM unless forced. Shutdown succeeds once the disk recovers."""
    server, client = start_with_rounds(failpoint_server, 10, appendonly="no", save="3600 1")
    client("DEBUG", "FAILPOINT", failpoint, action)
    assert client("SHUTDOWN") == "ERR Errors trying to SHUTDOWN. Check logs."
    server.process.terminate()
    wait_until(lambda: server.log().count("can't exit") == 2)
    assert put_rounds(client, 10, 20) == 20
    client("DEBUG", "FAILPOINT", failpoint, "off")
    assert server.terminate() == 0
    server.start()
    assert check_rounds(server.client(), 20) == 20


def test_shutdown_is_refused_while_the_new_aof_is_incomplete(failpoint_server):
    """The next start would load only that incomplete AOF."""
    server, client = start_with_rounds(failpoint_server, 10, appendonly="no")
    client("DEBUG", "FAILPOINT", "base_fsync", "hang")
    assert client("CONFIG", "SET", "appendonly", "yes") == "OK"
    assert client("SHUTDOWN") == "ERR Errors trying to SHUTDOWN. Check logs."
    assert "Writing initial AOF, can't exit." in server.log()
    client("DEBUG", "FAILPOINT", "base_fsync", "off")
    wait_until(lambda: persistence_info(client)["aof_rewrite_in_progress"] == "0")
    assert server.terminate() == 0
    server.start(args={"appendonly": "yes"})
    assert check_rounds(server.client(), 10) == 10


def restart_twice(server, acked, what):
    """Starts the server, writes, kills it, starts it again and writes. Leaves it running."""
    for shards in (3, 2):
        if server.process:  # it may have reached its failpoint and exited since its last reply
            server.kill()
        server.start(shards=shards)
        client = server.client()
        begin = check_rounds(client, acked)
        acked = begin + 3
        assert put_rounds(client, begin, acked) == acked, what
    return acked


def check_leftovers(server):
    """Checks that a rewrite removes the files left behind by crashes."""
    assert rewrite(server.client()) == "ok"
    kinds = sorted(name.removeprefix("appendonly.aof.").lstrip("0123456789.") for name in files(server) if ".dropped" not in name)
    assert kinds == sorted(["manifest", "base.rdb", "tails", "journal", *[f"-of-{server.shards}.seg"] * server.shards]), files(server)


def rewrite_while_writing(server, acked):
    """Returns the first unacknowledged round and whether the server survived."""
    client = server.client()
    try:
        client("BGREWRITEAOF")
        while persistence_info(client)["aof_rewrite_in_progress"] == "1":
            acked = put_rounds(client, acked, acked + 1)
        return acked, True
    except (Closed, OSError):
        assert server.wait_for_exit() == EXIT_STATUS, server.log()
        return acked, False


STEPS_MAX = 8  # ordinary writes also hit some failpoints
FAILPOINTS = ["aof_open", "aof_write", "aof_fsync", "base_open", "base_write", "base_fsync", "base_rename", "manifest_open",
          "manifest_write", "manifest_fsync", "manifest_rename", "old_unlink", "dir_fsync"]


@pytest.mark.slow
@pytest.mark.axes("failpoint")
@pytest.mark.parametrize("failpoint", FAILPOINTS)
def test_a_crash_at_each_step_of_a_rewrite(failpoint_server, failpoint):
    """Crashes at the first, second, third ... hit of the failpoint, until a rewrite completes."""
    server = failpoint_server()
    acked = put_rounds(server.client(), 0, 5)
    for skip in range(STEPS_MAX):
        server.client()("DEBUG", "FAILPOINT", failpoint, "exit", 1, skip)
        acked, has_survived = rewrite_while_writing(server, acked)
        acked = restart_twice(server, acked, f"{failpoint}, after {skip}")
        if has_survived:
            break
    assert skip > 0, "the failpoint was never hit"
    check_leftovers(server)


def tear_tail(server):
    """Simulates a write torn by a power cut."""
    def generation(path):
        return int(path.name.split(".")[2])

    segments = list((server.data_dir / "appendonlydir").glob("*.seg"))
    for path in segments:
        if generation(path) == max(map(generation, segments)):
            path.write_bytes(path.read_bytes() + b"#half a fr")


@pytest.mark.slow
@pytest.mark.axes("failpoint")
@pytest.mark.parametrize("failpoint", ["aof_open", "aof_write", "aof_fsync", "aof_truncate", "manifest_open", "manifest_write",
                                   "manifest_fsync", "manifest_rename", "dir_fsync"])
def test_a_crash_at_each_step_of_startup(failpoint_server, monkeypatch, failpoint):
    """Startup either begins a generation for a new shard count or truncates a torn tail."""
    server = failpoint_server()
    acked = put_rounds(server.client(), 0, 5)
    for skip in range(STEPS_MAX):
        server.kill()
        if failpoint == "aof_truncate":
            tear_tail(server)
        monkeypatch.setenv("BASALT_FAILPOINT", f"{failpoint} exit 1 {skip}")
        server.start(wait=False, shards=2 if failpoint == "aof_truncate" else 3)
        monkeypatch.delenv("BASALT_FAILPOINT")
        has_survived = server._wait_until_ready()
        if not has_survived:
            assert server.wait_for_exit() == EXIT_STATUS, server.log()
        acked = restart_twice(server, acked, f"{failpoint}, after {skip}")
        if has_survived:
            break
    assert skip > 0, "the failpoint was never hit"
    check_leftovers(server)


@pytest.mark.parametrize("failpoint, step", [("snapshot_open", 0), ("snapshot_write", 0), ("snapshot_write", 1), ("snapshot_fsync", 0),
                                         ("snapshot_rename", 0), ("dir_fsync", 0)])
def test_a_crash_at_each_step_of_a_snapshot(failpoint_server, failpoint, step):
    """Either the old or the new snapshot is intact."""
    server, client = start_with_rounds(failpoint_server, 10, appendonly="no", save="3600 1")
    assert client("SAVE") == "OK"
    assert put_rounds(client, 10, 20) == 20
    client("DEBUG", "FAILPOINT", failpoint, "exit", 1, step)
    with pytest.raises(Closed):
        client("SAVE")
    assert server.wait_for_exit() == EXIT_STATUS
    server.start()
    client = server.client()
    last = 20 if failpoint == "dir_fsync" else 10
    assert check_rounds(client, last) == last
    assert client("SAVE") == "OK"
    assert [path.name for path in server.data_dir.glob("*.rdb*")] == ["dump.rdb"]


@pytest.mark.parametrize("fault", ["open eio", "write enospc 1", "write short 1 1", "fsync eio", "rename eio"])
def test_a_failed_export_keeps_the_previous_file(failpoint_server, tmp_path, fault):
    server, _ = start_with_rounds(failpoint_server, 20)
    assert server.terminate() == 0
    target = tmp_path / "out.rdb"
    target.write_text("previous")
    done = subprocess.run([server.program, "--export-rdb", target, "--dir", server.data_dir, "--appendonly", "yes", "--shards", "3"],
                          env=os.environ | {"BASALT_FAILPOINT": "snapshot_" + fault}, capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and f"{target} could not be written" in done.stdout, done.stdout + done.stderr
    assert list(tmp_path.iterdir()) == [target] and target.read_text() == "previous"


def test_an_export_succeeds_only_once_its_name_is_durable(failpoint_server, tmp_path):
    server, _ = start_with_rounds(failpoint_server, 20)
    assert server.terminate() == 0
    target = tmp_path / "out.rdb"
    done = subprocess.run([server.program, "--export-rdb", target, "--dir", server.data_dir, "--appendonly", "yes", "--shards", "3"],
                          env=os.environ | {"BASALT_FAILPOINT": "dir_fsync eio"}, capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and f"{target} could not be written" in done.stdout, done.stdout + done.stderr
    assert list(tmp_path.iterdir()) == [target], "the directory is synced after the rename"


def test_release_builds_have_no_failpoints(new_server):
    server = new_server(args={"enable-debug-command": "yes"})
    if Path(server.program).parent.name != "release":
        pytest.skip("not a release build")
    assert server.client()("DEBUG", "FAILPOINT").code == "ERR"


@pytest.mark.axes("shard_count")
@pytest.mark.parametrize("shard_count", [1, 4, 16])
def test_ping_fails_while_the_aof_cannot_be_written(failpoint_server, new_server, shard_count):
    """As in Redis 8.8, which is what makes sentinels replace a primary with a full disk."""
    server = failpoint_server(shards=shard_count, appendfsync="everysec")
    writer, *probes = [server.client() for _ in range(5)]
    writer("DEBUG", "FAILPOINT", "aof_write", "enospc")
    assert writer("SET", "a", 1).code == "MISCONF"
    assert {probe("PING") for probe in probes} == {"MISCONF Errors writing to the AOF file: No space left on device"}
    rescuer = new_server(args={"replicaof": ["127.0.0.1", server.port]}).client()  # a replica can still copy the data
    wait_until(lambda: rescuer("GET", "a") == b"1")
    writer("DEBUG", "FAILPOINT", "aof_write", "off")
    wait_until(lambda: probes[0]("PING") == "PONG")
