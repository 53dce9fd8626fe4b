"""A second server, or a start that cannot work, beside a running one."""

import os
import subprocess

import pytest

from support.mounts import mounted
from support.resp import Client
from support.server import ROOT, free_port, program_under_test, tool
from support.wait import wait_for_info, wait_until

pytestmark = pytest.mark.axes("shard_count")

SHARD_COUNTS = [1, 4, 16]


def files(directory):
    return {path: (path.stat().st_ino, path.is_file() and path.read_bytes()) for path in directory.rglob("*")}


@pytest.mark.parametrize("second, error", [
    (["--unixsocket", "sock"], "bind sock: Address already in use; stop the other server"),
    (["--appendonly", "yes"], "another server is using these files; stop it"),
    (["--cluster-enabled", "yes"], "is used by another node"),
    (["--dbfilename", "damaged.rdb"], "cannot be loaded"),
], ids=["socket", "aof", "nodes.conf", "snapshot"])
def test_a_failed_start_changes_no_file_of_a_running_server(new_server, tmp_path, second, error):
    """Redis 8.8 takes over the socket and the PID file, and shares the AOF."""
    (tmp_path / "damaged.rdb").write_text("REDIS0011 damaged")
    server = new_server(shards=2, args={"dir": tmp_path, "pidfile": "pid", "unixsocket": "sock", "appendonly": "yes",
                                        "cluster-enabled": "yes", "cluster-port": free_port()})
    assert server.client().pipeline("SAVE", "CLUSTER SAVECONFIG") == ["OK", "OK"]
    before = files(tmp_path)
    done = subprocess.run([program_under_test(), "--dir", tmp_path, "--port", str(free_port()), "--shards", "2", "--pidfile", "pid",
                           "--save", "1", "0", *second], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1 and error in done.stdout + done.stderr
    assert files(tmp_path) == before
    with Client(path=str(tmp_path / "sock")) as client:
        assert client("PING") == "PONG"


def test_a_server_removes_only_its_own_pid_file_and_socket(new_server, tmp_path):
    """As with Redis 8.8, the PID file names the last server that has started."""
    (other := tmp_path / "other").mkdir()
    args = {"dir": tmp_path, "pidfile": "pid", "unixsocket": "sock", "enable-protected-configs": "yes"}
    first = new_server(args=args)
    (tmp_path / "sock").unlink()
    second = new_server(args=args)
    third = new_server(args=args | {"dir": other})
    assert first.terminate() == 0
    assert (tmp_path / "pid").read_text() == f"{second.process.pid}\n" and (tmp_path / "sock").exists()
    assert second.client()("CONFIG", "SET", "dir", str(other)) == "OK" and second.terminate() == 0
    assert list(tmp_path.iterdir()) == [other]
    assert (other / "pid").read_text() == f"{third.process.pid}\n" and (other / "sock").exists()
    third.kill()
    third.start()
    with Client(path=str(other / "sock")) as client:
        assert client("PING") == "PONG"


@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_aofs_with_different_names_share_a_directory(new_server, tmp_path, shard_count):
    """As with Redis 8.8. One name begins with the other."""
    servers = {name: new_server(shards=shard_count, args={"dir": tmp_path, "appendonly": "yes", "appendfilename": name})
               for name in ("data-2", "data")}
    for name, server in servers.items():
        client = server.client()
        assert client("SET", "name", name) == "OK" and "started" in client("BGREWRITEAOF")
        wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
    for name, server in servers.items():
        server.kill()
        assert server.start().client()("GET", "name") == name.encode()
    assert "give the path of one manifest" in tool("--cut-aof", 1, tmp_path / "appendonlydir", code=1)
    assert "No errors" in tool("--check-aof", tmp_path / "appendonlydir/data.manifest")


@pytest.mark.parametrize("shard_count", SHARD_COUNTS)
def test_an_unwritable_dir_is_reported_before_the_first_save(new_server, tmp_path, shard_count):
    """Like Redis 8.8, the server still starts without an AOF, serves, and refuses SIGTERM. Unlike it, it says what to do."""
    (path := tmp_path / "basalt.conf").write_text(f"dir {tmp_path}\n")
    problem = f"{tmp_path}/dump.rdb cannot be saved: Read-only file system; mount it writable or, under systemd, add it to ReadWritePaths="
    with mounted("--bind", "-o", "ro", tmp_path, tmp_path):
        assert problem in tool("--check-config", path, code=1)
        server = new_server(shards=shard_count, args={"dir": tmp_path, "save": [3600, 1]})
        assert problem in server.log() and 'If you need no snapshots, set save ""' in server.log()
        assert server.client()("SET", "a", 1) == "OK"
        server.process.terminate()
        wait_until(lambda: "give up the unsaved data with SHUTDOWN NOSAVE" in server.log())
        assert (client := server.client())("GET", "a") == b"1"
        client.send("SHUTDOWN", "NOSAVE")
        assert server.wait_for_exit() == 0
        assert "appendonlydir: Read-only file system" in tool("--check-config", path, "--save", "", "--appendonly", "yes", code=1)
        assert tool("--check-config", path, "--save", "").startswith("0 wrong")
    assert "\n0 wrong" in tool("--check-config", path, "--appendonly", "yes")


def test_check_config_finds_a_snapshot_that_cannot_be_read(tmp_path):
    """As after `sudo cp`. It does not matter if an AOF is loaded instead."""
    (tmp_path / "dump.rdb").touch(mode=0)
    (tmp_path / "appendonlydir").mkdir()
    (tmp_path / "appendonlydir/a.1.incr.aof").touch()
    (tmp_path / "appendonlydir/appendonly.aof.manifest").write_text("file a.1.incr.aof seq 1 type i\n")
    unprivileged = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] * (os.geteuid() == 0)
    for appendonly, code in ("no", 1), ("yes", 0):
        done = subprocess.run([*unprivileged, program_under_test(), "--check-config", "/dev/null", "--dir", tmp_path,
                               "--appendonly", appendonly], capture_output=True, text=True, timeout=60, check=False)
        assert (done.returncode, "dump.rdb cannot be read: Permission denied" in done.stdout) == (code, code == 1)


@pytest.mark.parametrize("supervised, code", [("no", 1), ("systemd", 69)])
def test_a_failed_start_names_its_log(tmp_path, monkeypatch, supervised, code):
    """Redis 8.8 prints nothing and exits with 1, so systemd tries again until it reaches the start limit."""
    monkeypatch.setenv("NOTIFY_SOCKET", "@basalt-test-nobody-listens")
    done = subprocess.run([program_under_test(), "--dir", tmp_path, "--bind", "192.0.2.1", "--logfile", tmp_path / "log",
                           "--supervised", supervised], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == code and f"at the end of {tmp_path}/log" in done.stderr
    assert "bind 192.0.2.1" in "".join((tmp_path / "log").read_text().splitlines()[-2:])


def test_check_config_finds_names_that_cannot_be_replaced(tmp_path):
    (path := tmp_path / "basalt.conf").write_text(f"dir {tmp_path}\nappendonly yes\n")
    (tmp_path / "directory").mkdir()
    (tmp_path / "file").touch()
    assert "Is a directory" in tool("--check-config", path, "--dbfilename", "directory", code=1)
    assert "Not a directory" in tool("--check-config", path, "--appenddirname", "file", code=1)
    with mounted("--bind", path, tmp_path / "file"):
        assert "mount its directory instead" in tool("--check-config", path, "--dbfilename", "file", code=1)


def test_errors_of_other_files_name_the_path_and_a_remedy(new_server, tmp_path):
    (directory := tmp_path / "etc").mkdir()
    for name in ("basalt.conf", "users.acl"):
        (directory / name).touch()
    server = new_server(config_file=directory / "basalt.conf", args={"aclfile": directory / "users.acl", "pidfile": directory})
    client = server.client()
    with mounted("--bind", "-o", "ro", directory, directory):
        assert client("CONFIG", "REWRITE") == "ERR Rewriting config file: Read-only file system"
        assert client("ACL", "SAVE").code == "ERR"
    assert f"{directory}: Is a directory; move" in server.log()
    for name in ("basalt.conf", "users.acl"):
        assert f"{directory / name}: Read-only file system; mount" in server.log()


def test_run_ha_leaves_running_nodes_alone(tmp_path):
    command = [ROOT / "cmake/run_ha.sh", tmp_path, *(str(free_port()) for _ in range(6))]
    env = os.environ | {"BASALT_SERVER": program_under_test()}
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=env) as group:
        try:
            assert b"Ctrl-C" in group.stdout.readline()
            logs = {path: path.read_text() for path in tmp_path.glob("*/log")}
            again = subprocess.run(command, capture_output=True, text=True, env=env, timeout=60, check=False)
            assert len(logs) == 6 and all(path.read_text().startswith(text) for path, text in logs.items())
            assert again.returncode == 1 and "already running" in again.stderr
        finally:
            group.terminate()


@pytest.mark.parametrize("changed, remedy", [({"appendonly": "no"}, "appendonly yes"),
                                             ({"appendfilename": "other.aof"}, "appendfilename appendonly.aof")])
@pytest.mark.parametrize("is_single_file", [False, True])
def test_a_start_that_leaves_the_aof_unloaded_says_so(new_server, changed, remedy, is_single_file):
    """Redis 8.8 also starts empty, without a warning. The single file is the AOF of Redis 6."""
    settings = {"appendonly": "yes", "appendfilename": "appendonly.aof", "save": ""}
    server = new_server(shards=2, args=settings, start=not is_single_file)
    if is_single_file:
        server.data_dir.mkdir(parents=True, exist_ok=True)
        (server.data_dir / "appendonly.aof").write_bytes(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n")
    else:
        assert server.client()("SET", "k", "v") == "OK"
        server.terminate()
    server.start(args=changed)
    assert server.client()("GET", "k") is None and f"is not loaded. To use it, restart with {remedy}" in server.log_since_start()
    server.terminate()
    server.start(args=settings)
    assert server.client()("GET", "k") == b"v" and "is not loaded" not in server.log_since_start()
