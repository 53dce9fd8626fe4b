"""The data directory and the AOF's files change under a running server.

Redis 8.8 keeps the data if it is told to rewrite or save. Basalt also notices by itself."""

import os
import random
import re
import shutil
import signal
import subprocess
import threading
from contextlib import contextmanager
from pathlib import Path

import pytest

from support.cluster import Node
from support.failpoints import failpoint_program
from support.mounts import mounted
from support.preload import build_library
from support.resp import Error, persistence_info
from support.server import tool
from support.wait import let_time_pass, wait_for_info, wait_until

pytestmark = pytest.mark.axes("shard_count")

SHARD_COUNTS = [1, 4, 16]
KEYS = 1000
STARTED = "Background append only file rewriting started"


def fill(client, first=0):
    assert client("MSET", *(word for i in range(first, first + KEYS) for word in (f"key:{i}", i))) == "OK"


@pytest.fixture
def start(new_server, tmp_path):
    """Starts a server with an AOF and KEYS keys in tmp_path/data. Its log is elsewhere."""
    def start(shards=4, program=None, name="data", **args):
        (tmp_path / name).mkdir(exist_ok=True)
        args = {"dir": tmp_path / name, "appendonly": "yes", "enable-protected-configs": "yes", "enable-debug-command": "yes"} | args
        server = new_server(program=program, shards=shards, args=args)
        client = server.client()
        fill(client)
        return server, client
    return start


def wait_for_rewrite(client, count=1):
    wait_until(lambda: int((info := persistence_info(client))["aof_rewrites"]) >= count and info["aof_rewrite_in_progress"] == "0"
               and info["aof_last_bgrewrite_status"] == "ok")


def keys_after_kill(server, **args):
    server.kill()
    return server.start(args=args).client()("DBSIZE")


def contents(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def use_free_space(directory):
    subprocess.run(["dd", "if=/dev/zero", f"of={directory}/filler", "bs=1M"], capture_output=True, check=False)


def wait_for_misconf(client):
    return wait_until(lambda: isinstance(reply := client("SET", "key:0", 0), Error) and reply.code == "MISCONF" and reply)


@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_a_rewrite_recreates_a_deleted_aof_directory(start, tmp_path, shard_count):
    server, client = start(shard_count)
    shutil.rmtree(tmp_path / "data/appendonlydir")
    assert client("BGREWRITEAOF") == STARTED
    fill(client, KEYS)
    wait_for_rewrite(client)
    assert keys_after_kill(server) == 2 * KEYS


@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_enabling_the_aof_again_recreates_its_directory(start, tmp_path, shard_count):
    server, client = start(shard_count)
    shutil.rmtree(tmp_path / "data/appendonlydir")
    assert client("CONFIG", "SET", "appendonly", "no") == client("CONFIG", "SET", "appendonly", "yes") == "OK"
    wait_for_rewrite(client)
    assert server.terminate() == 0
    assert server.start().client()("DBSIZE") == KEYS


@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_a_rewrite_follows_config_set_dir(start, new_server, tmp_path, shard_count):
    """The old directory keeps its data and becomes free for another server; the new one is locked."""
    server, client = start(shard_count)
    (new := tmp_path / "new").mkdir()
    assert client("CONFIG", "SET", "dir", str(new)) == "OK" and client("BGREWRITEAOF") == STARTED
    wait_for_rewrite(client)
    fill(client, KEYS)
    assert new_server(args={"dir": tmp_path / "data", "appendonly": "yes"}).client()("DBSIZE") == KEYS
    assert "another server" in tool("--dir", new, "--appendonly", "yes", "--port", 0, "--unixsocket", "sock", "--shards", 1, code=1)
    assert server.terminate() == 0
    assert server.start(args={"dir": new}).client()("DBSIZE") == 2 * KEYS


def replace_by_copy(path):
    shutil.copy(path, path.with_name("copy")).replace(path)


def recreate(directory):
    shutil.rmtree(directory)
    directory.mkdir()


CHANGES = {
    "directory deleted": shutil.rmtree,
    "directory renamed": lambda aof: aof.rename(aof.with_name("old")),
    "working directory recreated": lambda aof: recreate(aof.parent),
    "manifest deleted": lambda aof: (aof / "appendonly.aof.manifest").unlink(),
    "segment deleted": lambda aof: max(aof.glob("*.seg")).unlink(),
    "segment emptied": lambda aof: max(aof.glob("*.seg")).write_bytes(b""),
    "segment replaced": lambda aof: replace_by_copy(max(aof.glob("*.seg"))),
    "base deleted": lambda aof: max(aof.glob("*.base.rdb")).unlink(),
    "base truncated": lambda aof: os.truncate(max(aof.glob("*.base.rdb")), 100),
    "base zeroed": lambda aof: (base := max(aof.glob("*.base.rdb"))).write_bytes(bytes(base.stat().st_size)),
}


@pytest.mark.axes("appendfsync", "names")
@pytest.mark.parametrize("shard_count, appendfsync, names", [
    (1, "everysec", list(CHANGES)), (4, "always", list(CHANGES)), (16, "everysec", ["directory deleted", "segment deleted"])])
def test_an_orphaned_aof_is_written_again_without_a_command(start, tmp_path, shard_count, appendfsync, names):
    servers = {name: start(shard_count, name=name, appendfsync=appendfsync) for name in names}
    for name, (_, client) in servers.items():
        assert client("BGREWRITEAOF") == STARTED
        wait_for_rewrite(client)
        CHANGES[name](tmp_path / name / "appendonlydir")
        fill(client, KEYS)
    for name, (server, client) in servers.items():
        wait_for_rewrite(client, 2)
        assert server.log().count("A restart would not find the append-only file") == 1, name
        fill(client, 2 * KEYS)
        assert keys_after_kill(server) == 3 * KEYS, name


@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_a_shutdown_first_writes_an_orphaned_aof(start, tmp_path, shard_count):
    server, _ = start(shard_count)
    shutil.rmtree(tmp_path / "data/appendonlydir")
    assert server.terminate() == 0
    assert server.start().client()("DBSIZE") == KEYS


def test_a_directory_deleted_during_a_rewrite_is_recreated(start, tmp_path):
    server, client = start(program=failpoint_program())
    assert client("DEBUG", "FAILPOINT", "base_fsync", "hang") == "OK" and client("BGREWRITEAOF") == STARTED
    wait_until(lambda: dict(client("DEBUG", "FAILPOINT"))[b"base_fsync"] > 0)
    shutil.rmtree(tmp_path / "data/appendonlydir")
    assert client("DEBUG", "FAILPOINT", "base_fsync", "off") == "OK"
    assert server.terminate() == 0
    assert server.start().client()("DBSIZE") == KEYS


def test_an_aof_that_was_put_in_place_is_kept_aside(start, new_server, tmp_path):
    """As when a backup is restored before the server is stopped. Redis 8.8 overwrites it at its next rewrite."""
    other, client = start(name="other")
    fill(client, KEYS)
    assert other.terminate() == 0
    server, _ = start()
    aof = tmp_path / "data/appendonlydir"
    backup = contents(tmp_path / "other/appendonlydir")
    shutil.rmtree(aof)
    (tmp_path / "other/appendonlydir").rename(aof)
    assert server.terminate() == 0
    assert contents(aof / re.search(r"subdirectory (replaced-\d+)", server.log())[1]) == backup
    assert server.start().client()("DBSIZE") == KEYS


def test_the_directory_of_another_server_is_not_touched(start, tmp_path):
    other, other_client = start(name="other")
    server, client = start()
    fill(client, KEYS)
    names = set(contents(tmp_path / "other/appendonlydir"))
    assert client("CONFIG", "SET", "dir", str(tmp_path / "other")) == "OK" and client("BGREWRITEAOF") == STARTED
    wait_for_misconf(client)
    assert re.search(f"another server is using these files.*in {tmp_path}/other/appendonlydir", server.log())
    assert set(contents(tmp_path / "other/appendonlydir")) == names and other_client("SET", "key:0", 0) == "OK"
    assert client("CONFIG", "SET", "dir", str(tmp_path / "data")) == "OK" and client("BGREWRITEAOF") == STARTED
    wait_for_rewrite(client)
    assert client("SET", "key:0", 0) == "OK"
    assert (keys_after_kill(server), keys_after_kill(other)) == (2 * KEYS, KEYS)


def test_servers_on_two_hosts_stop_replacing_each_others_aof(start, tmp_path, monkeypatch):
    """Redis 8.8 overwrites the other's files at each rewrite, but starts none because of them, and keeps no copies."""
    monkeypatch.setenv("LD_PRELOAD", str(build_library(Path(__file__).with_name("local_locks.c"), tmp_path)))
    hosts = [start(2), start(2)]
    assert hosts[0][1]("BGREWRITEAOF") == STARTED
    server, client = wait_until(lambda: next((host for host in hosts if "perhaps on another host" in host[0].log()), None))
    wait_for_misconf(client)
    assert len(list(tmp_path.glob("data/appendonlydir/replaced-*"))) < 10
    (new := tmp_path / "new").mkdir()
    assert client("CONFIG", "SET", "dir", new) == "OK"
    wait_until(lambda: client("BGREWRITEAOF") == STARTED)
    wait_until(lambda: client("SET", "key:0", 0) == "OK")
    assert keys_after_kill(server, dir=new) == KEYS


@pytest.mark.skipif(os.geteuid() != 0, reason="chown needs root")
@pytest.mark.parametrize("planted", ["directory", "link", "parent"])
def test_a_directory_that_a_stranger_has_made_gets_no_data(start, tmp_path, planted):
    """Redis 8.8 stays in the deleted directory, and fails to save."""
    tmp_path.chmod(0o1777)
    (parent := tmp_path / "parent").mkdir()
    data = tmp_path / ("parent/data" if planted == "parent" else "data")
    server, client = start(name=data)
    (public := tmp_path / "public").mkdir()
    if planted == "link":
        (stolen := tmp_path / "link").symlink_to(public)
    else:
        (stolen := public).joinpath("data").mkdir()
    os.lchown(stolen, 12345, 12345)
    shutil.rmtree(place := parent if planted == "parent" else data)
    stolen.rename(place)
    assert isinstance(client("SAVE"), Error)
    wait_until(lambda: "Not using the new directory" in server.log())
    wait_for_misconf(client)
    assert not [path for path in data.rglob("*") if path.name != "data"]
    os.lchown(place, 0, 0)
    assert client("SAVE") == "OK" and server.terminate() == 0
    assert server.start().client()("DBSIZE") == KEYS


def test_without_a_directory_writes_and_shutdown_are_refused_until_it_exists(start, tmp_path):
    server, client = start(save=[3600, 1])
    shutil.rmtree(tmp_path / "data")
    server.process.send_signal(signal.SIGTERM)
    wait_until(lambda: "can't exit" in server.log())
    assert "No such file or directory" in wait_for_misconf(client)
    assert persistence_info(client)["aof_last_write_status"] == "err" and client("DBSIZE") == KEYS
    (tmp_path / "data").mkdir()
    assert server.terminate() == 0
    assert server.start().client()("DBSIZE") == KEYS


@pytest.mark.parametrize("is_signal", [False, True])
def test_a_server_whose_directory_was_deleted_can_be_stopped(start, tmp_path, is_signal):
    """Redis 8.8 exits on SHUTDOWN NOSAVE, and on SIGTERM if it has no save points."""
    server, client = start(save="" if is_signal else [3600, 1])
    shutil.rmtree(tmp_path / "data")
    if is_signal:
        server.process.send_signal(signal.SIGTERM)
    else:
        client.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0 and "without an AOF" in server.log()


@pytest.mark.parametrize("save", ["", [3600, 1]])
def test_a_snapshot_that_came_with_a_new_directory_is_kept(start, tmp_path, save):
    """Redis 8.8 goes on saving in the old directory, so it leaves the file alone."""
    server, client = start(appendonly="no", save=save)
    (data := tmp_path / "data").rename(tmp_path / "old")
    data.mkdir()
    (data / "dump.rdb").write_bytes(b"the only copy")
    if save:
        wait_until(lambda: "has been replaced" in server.log())
    assert client("SAVE") == client("SAVE") == "OK"
    assert [path.read_bytes() for path in data.glob("dump.rdb.replaced-*")] == [b"the only copy"]
    assert keys_after_kill(server) == KEYS


@pytest.mark.axes("history", "keys")
@pytest.mark.parametrize("shards", SHARD_COUNTS)
@pytest.mark.parametrize("history, keys", [("first start", KEYS), ("restarted", KEYS), ("saved", KEYS), ("emptied", 0), ("in use", 1)])
def test_a_snapshot_copied_under_an_unused_server_survives_its_restart(start, new_server, tmp_path, shards, history, keys):
    """Redis 8.8 saves its empty data set over the copy. A server that has had data does so too."""
    assert start(appendonly="no")[1]("SAVE") == "OK"
    server = new_server(shards=shards, args={"save": [3600, 1]})
    if history in ("in use", "emptied"):
        assert server.client()("SET", "a", 1) == "OK"
    if history == "emptied":
        assert server.client()("DEL", "a") == 1
    if history == "saved":
        assert server.client()("SAVE") == "OK"
    if history in ("restarted", "in use"):
        assert server.terminate() == 0
        server.start()
    shutil.copyfile(tmp_path / "data/dump.rdb", server.data_dir / "dump.rdb")
    assert server.terminate() == 0 and not list(server.data_dir.glob("*.tmp"))
    assert ("DB saved on disk" in server.log_since_start().partition("SIGTERM")[2]) == (keys != KEYS)
    assert server.start().client()("DBSIZE") == keys


def test_a_crash_during_the_repair_leaves_the_files_that_were_in_place(start, tmp_path):
    server, client = start(program=failpoint_program(), appendfsync="always")
    assert client("DEBUG", "FAILPOINT", "manifest_rename", "exit") == "OK"
    replace_by_copy(max((tmp_path / "data/appendonlydir").glob("*.seg")))
    server.wait_for_exit()
    assert server.start().client()("DBSIZE") == KEYS


def test_a_renamed_working_directory_stays_in_use(start, tmp_path):
    server, client = start()
    moved = (tmp_path / "data").rename(tmp_path / "moved")
    assert client("SAVE") == "OK" and client("BGREWRITEAOF") == STARTED
    wait_for_rewrite(client)
    assert (moved / "dump.rdb").exists() and "would not find" not in server.log()
    assert keys_after_kill(server, dir=moved) == KEYS


def test_saves_and_relative_paths_use_a_recreated_working_directory(start, tmp_path):
    server, client = start(appendonly="no", save=[3600, 1], logfile="log")
    shutil.rmtree(tmp_path / "data")
    assert "started" in client("BGSAVE")
    wait_for_misconf(client)
    (tmp_path / "data").mkdir()
    assert client("SAVE") == client("SET", "key:0", 0) == "OK"
    wait_until((tmp_path / "data/log").exists)
    assert keys_after_kill(server) == KEYS


def test_a_file_system_mounted_over_dir_gets_the_aof(start, tmp_path):
    server, client = start()
    with mounted("-t", "tmpfs", "none", tmp_path / "data"):
        assert client("BGREWRITEAOF") == STARTED
        wait_for_rewrite(client)
        fill(client, KEYS)
        assert keys_after_kill(server) == 2 * KEYS
        server.kill()
    assert server.start().client()("DBSIZE") == KEYS


@pytest.mark.axes("appendfsync")
@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
@pytest.mark.parametrize("appendfsync", ["everysec", "always"])
def test_config_set_dir_rescues_from_a_full_disk(start, tmp_path, shard_count, appendfsync):
    data, new = tmp_path / "data", tmp_path / "new"
    data.mkdir()
    new.mkdir()
    with mounted("-t", "tmpfs", "-o", "size=32m", "none", data):
        server, client = start(shard_count, appendfsync=appendfsync, save=[3600, 1])
        use_free_space(data)
        server.client().send("SET", "large", "x" * (4 << 20))
        wait_for_info(client, "persistence", "aof_last_write_status", "err")
        assert "started" in client("BGSAVE")
        wait_for_info(client, "persistence", "rdb_last_bgsave_status", "err")
        assert client("CONFIG", "SET", "dir", str(new)) == client("SAVE") == "OK" and client("BGREWRITEAOF") == STARTED
        wait_for_rewrite(client)
        fill(client, KEYS)
        assert keys_after_kill(server, dir=new) == 2 * KEYS + 1


@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
@pytest.mark.parametrize("appendfsync", ["everysec", "always"])
def test_disabling_the_aof_on_a_full_disk_admits_the_next_write(start, tmp_path, shard_count, appendfsync):
    """As in Redis 8.8."""
    (data := tmp_path / "data").mkdir()
    with mounted("-t", "tmpfs", "-o", "size=4m", "none", data):
        server, client = start(shard_count, appendfsync=appendfsync)
        use_free_space(data)
        server.client().send("SET", "large", "x" * (1 << 20))
        wait_for_info(client, "persistence", "aof_last_write_status", "err")
        writes = [f"SET key:{i} new" for i in range(50)]
        assert client.pipeline("CONFIG SET appendonly no", *writes, "MSET a 1 b 1", "PING") == ["OK"] * 52 + ["PONG"]
        server.kill()


@pytest.mark.skipif(os.geteuid() != 0, reason="mounts need root")
def test_rewrites_need_no_proc(start, tmp_path):
    """As in a chroot. A sanitizer's runtime reads /proc, so only the descriptors are hidden."""
    server, client = start()
    with mounted("-t", "tmpfs", "none", f"/proc/{server.process.pid}/fd"):
        assert client("BGREWRITEAOF") == STARTED
        wait_for_rewrite(client)
    assert keys_after_kill(server) == KEYS


def test_deleting_the_aof_frees_the_disk_that_it_has_filled(start, tmp_path):
    """The space returns only when the server has closed the deleted segments."""
    (data := tmp_path / "data").mkdir()
    with mounted("-t", "tmpfs", "-o", "size=2m", "none", data):
        server, client = start()
        wait_until(lambda: isinstance(client("SET", "large", "x" * 100000), Error))
        shutil.rmtree(data / "appendonlydir")
        use_free_space(data)
        wait_until(lambda: client("BGREWRITEAOF") and "Accepting writes again" in server.log(1000))
        wait_until(lambda: client("SET", "large", "x") == "OK")
        assert keys_after_kill(server) == KEYS + 1


@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_a_cluster_node_keeps_its_identity_in_a_new_directory(new_server, tmp_path, shard_count):
    """Redis 8.8 writes nodes.conf there at its next change."""
    old, new = tmp_path / "old", tmp_path / "new"
    old.mkdir()
    new.mkdir()
    node = Node(new_server, {"dir": old, "enable-protected-configs": "yes"}, shard_count)
    identity = node.id
    assert node("CONFIG", "SET", "dir", str(new)) == node("CLUSTER", "SAVECONFIG") == "OK"
    assert identity in (new / "nodes.conf").read_text()
    assert Node(new_server, {"dir": old}).id == identity  # the old file is free
    new.rename(tmp_path / "renamed")
    new.mkdir()
    wait_until((new / "nodes.conf").exists)
    node.server.kill()
    node.server.args["dir"] = new
    node.start()
    assert node.id == identity


def test_a_cluster_node_leaves_the_file_of_another_alone(new_server, tmp_path):
    other, node = Node(new_server, {"dir": tmp_path}), Node(new_server, {"enable-protected-configs": "yes"})
    assert node("CONFIG", "SET", "dir", str(tmp_path)) == node("CLUSTER", "SAVECONFIG") == "OK"
    assert other.id in (tmp_path / "nodes.conf").read_text() and "is used by another node" in node.server.log()


def test_random_changes_under_load_lose_no_write(start, tmp_path, seed, long):
    """Transactions span the shards while rewrites, policy changes and orphaned AOFs overlap."""
    rng, done, keys = random.Random(seed), threading.Event(), [f"counter:{i}" for i in range(8)]
    server, client = start(rng.choice([2, 4, 16]))
    directories, acknowledged = [tmp_path / "data"], []

    def write(writer):
        while not done.is_set():
            if isinstance(writer.pipeline("MULTI", *(("INCR", key) for key in keys), "EXEC")[-1], list):
                acknowledged.append(1)

    def move():
        directories.append(tmp_path / str(len(directories)))
        directories[-1].mkdir()
        assert client("CONFIG", "SET", "dir", str(directories[-1])) == "OK"

    changes = [move, lambda: shutil.rmtree(directories[-1] / "appendonlydir", ignore_errors=True),
               lambda: client("CONFIG", "SET", "appendfsync", rng.choice(["always", "everysec", "no"])),
               lambda: client("BGREWRITEAOF"), lambda: client("BGREWRITEAOF"), lambda: client("BGSAVE", "SCHEDULE")]
    writers = [threading.Thread(target=write, args=(server.client(),)) for _ in range(2)]
    for writer in writers:
        writer.start()
    try:
        for _ in range(int(20 * long)):
            rng.choice(changes)()
            let_time_pass(rng.random() * 0.1, "the next change comes at a random moment")
    finally:
        done.set()
        for writer in writers:
            writer.join()
    values = client("MGET", *keys)
    assert len(set(values)) == 1 and int(values[0]) >= len(acknowledged)
    assert server.terminate() == 0
    assert server.start(args={"dir": directories[-1]}).client()("MGET", *keys) == values


@contextmanager
def held_rewrite(client, failpoint):
    assert client("DEBUG", "FAILPOINT", failpoint, "hang") == "OK"
    before = dict(client("DEBUG", "FAILPOINT"))[failpoint.encode()]
    assert client("BGREWRITEAOF") == STARTED
    wait_until(lambda: dict(client("DEBUG", "FAILPOINT"))[failpoint.encode()] > before)
    yield
    assert client("DEBUG", "FAILPOINT", failpoint, "off") == "OK"
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", "0")


@pytest.mark.axes("change", "failpoint", "pattern")
@pytest.mark.parametrize("change", [replace_by_copy, Path.unlink])
@pytest.mark.parametrize("failpoint, pattern", [("base_open", "*.seg"), ("manifest_rename", "*base*")])
def test_a_rewrite_does_not_list_a_file_that_was_taken_from_it(start, tmp_path, failpoint, pattern, change):
    server, client = start(program=failpoint_program(), appendfsync="always")
    old = set((directory := tmp_path / "data/appendonlydir").iterdir())
    with held_rewrite(client, failpoint):
        change(min(set(directory.glob(pattern)) - old))
    assert persistence_info(client)["aof_last_bgrewrite_status"] == "err"
    fill(client, KEYS)
    assert keys_after_kill(server) == 2 * KEYS


@pytest.mark.axes("command", "appendonly", "running", "status")
@pytest.mark.parametrize("command, appendonly, running, status", [
    ("BGREWRITEAOF", "yes", "aof_rewrite_in_progress", "aof_last_bgrewrite_status"),
    ("BGSAVE", "no", "rdb_bgsave_in_progress", "rdb_last_bgsave_status")])
def test_a_snapshot_that_is_emptied_while_it_is_written_does_not_replace_the_old_files(start, tmp_path, command, appendonly,
                                                                                       running, status):
    server, client = start(appendonly=appendonly)
    for i in range(KEYS):
        assert client("SET", f"key:{i}", os.urandom(16_000)) == "OK"
    assert client("SAVE") == client("CONFIG", "SET", "rdb-key-save-delay", 50_000) == "OK"
    assert not isinstance(client(command), Error)
    path = wait_until(lambda: next(tmp_path.glob("data/**/*.rdb*.tmp"), None))
    wait_until(lambda: any(path.read_bytes()[:4096]))
    os.truncate(path, 0)
    assert client("CONFIG", "SET", "rdb-key-save-delay", 0) == "OK"
    wait_for_info(client, "persistence", running, "0")
    assert persistence_info(client)[status] == "err"
    assert keys_after_kill(server) == KEYS


def test_a_rewrite_without_appendonly_keeps_the_old_files_if_a_new_one_is_deleted(start, tmp_path):
    server, client = start(program=failpoint_program())
    assert client("CONFIG", "SET", "appendonly", "no") == "OK"
    with held_rewrite(client, "base_fsync"):
        min(tmp_path.glob("data/appendonlydir/*.seg.tmp")).unlink()
    assert persistence_info(client)["aof_last_bgrewrite_status"] == "err" and keys_after_kill(server) == KEYS


def test_a_rewrite_that_finds_the_directory_deleted_starts_the_repair_itself(start, tmp_path):
    server, client = start(program=failpoint_program(), appendfsync="always")
    with held_rewrite(client, "base_open"):
        for path in (tmp_path / "data/appendonlydir").iterdir():
            path.unlink()
    wait_for_rewrite(client)
    assert "could not be rewritten" not in server.log() and keys_after_kill(server) == KEYS


def test_a_segment_that_is_replaced_while_a_rewrite_lists_it_is_noticed(start, tmp_path):
    server, client = start(program=failpoint_program(), appendfsync="always")
    old = set((directory := tmp_path / "data/appendonlydir").iterdir())
    with held_rewrite(client, "manifest_rename"):
        replace_by_copy(min(set(directory.glob("*.seg")) - old))
    fill(client, KEYS)
    assert server.terminate() == 0
    assert server.start().client()("DBSIZE") == 2 * KEYS


@pytest.mark.axes("failpoint")
@pytest.mark.parametrize("failpoint", ["aof_open", "base_open", "manifest_open", "manifest_rename", "base_fsync", "base_rename"])
def test_a_deletion_at_any_step_of_a_rewrite_is_repaired(start, tmp_path, failpoint):
    """A failing disk ends the server under `always`. A deletion must not, because memory then holds the only copy."""
    server, client = start(program=failpoint_program(), appendfsync="always")
    with held_rewrite(client, failpoint):
        shutil.rmtree(tmp_path / "data/appendonlydir")
    wait_for_rewrite(client)
    fill(client, KEYS)
    assert keys_after_kill(server) == 2 * KEYS


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_shutdown_follows_a_change_during_the_repair(start, tmp_path, is_deleted):
    server, client = start(program=failpoint_program())
    shutil.rmtree(tmp_path / "data/appendonlydir")
    assert client("DEBUG", "FAILPOINT", "base_fsync", "hang") == "OK" and client("BGREWRITEAOF") == STARTED
    wait_until(lambda: dict(client("DEBUG", "FAILPOINT"))[b"base_fsync"] > 0)
    server.process.send_signal(signal.SIGTERM)
    wait_until(lambda: "Waiting for the AOF rewrite" in server.log())
    old = (tmp_path / "data/appendonlydir").rename(tmp_path / "old")
    if is_deleted:
        shutil.rmtree(old)
    client.send("DEBUG", "FAILPOINT", "base_fsync", "off")
    assert server.wait_for_exit() == 0
    assert server.start().client()("DBSIZE") == KEYS


@pytest.mark.parametrize("change", ["set dir", "delete"])
def test_reloading_an_orphaned_aof_keeps_the_data(start, tmp_path, change):
    """Redis 8.8 empties itself. The reload succeeds if the server has already written the AOF again."""
    _, client = start()
    if change == "delete":
        shutil.rmtree(tmp_path / "data" / "appendonlydir")
    else:
        (tmp_path / "new").mkdir()
        assert client("CONFIG", "SET", "dir", tmp_path / "new") == "OK"
    client("DEBUG", "LOADAOF")
    assert client("DBSIZE") == KEYS
    wait_until(lambda: client("DEBUG", "LOADAOF") == "OK")
    assert client("DBSIZE") == KEYS
