"""Process-level settings: rename-command, dir, daemonize, pidfile, process title, systemd and file limits."""

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from support import many_shards
from support.replication import replicate_from
from support.resp import Client, Closed, Error, info_dict
from support.server import free_port, program_under_test
from support.wait import let_time_pass, wait_for_info, wait_until


@pytest.mark.parametrize("shards", (1, 2, 7))
def test_renamed_commands_accept_only_the_new_name(new_server, shards, tmp_path):
    config = tmp_path / "server.conf"
    config.write_text('rename-command FLUSHALL ""\nrename-command CONFIG guarded\nrename-command set put\nrename-command GET SET\n')
    server = new_server(shards=shards, config_file=config)
    client = server.client()
    assert client("FLUSHALL") == Error("ERR unknown command 'FLUSHALL'")
    assert client("CONFIG", "GET", "port") == Error("ERR unknown command 'CONFIG', with args beginning with: 'GET' 'port' ")
    assert client("GUARDED", "GET", "port") == [b"port", str(server.port).encode()]
    assert client("guarded", "nonsense") == Error("ERR unknown subcommand 'nonsense'. Try CONFIG HELP.")
    assert client("PUT", "k", "v") == "OK"
    assert client("SET", "k") == b"v"
    assert client("GET", "k").startswith("ERR unknown command 'GET'")
    assert client("PUT", "k") == Error("ERR wrong number of arguments for 'set' command")
    for key in ("a", "b", "c", "d"):
        assert client("put", key, "1") == "OK"


@pytest.mark.parametrize("line, why", [
    ("rename-command nosuch x", "No such command in rename-command"),
    ("rename-command get set", "Target command name already exists"),
    ("databases 2147483647", "between 1 and 1048576"),
])
def test_an_invalid_directive_fails_startup(tmp_path, line, why):
    config = tmp_path / "server.conf"
    config.write_text(line + "\n")
    run = subprocess.run([program_under_test(), str(config), "--port", str(free_port()), "--dir", str(tmp_path)],
                         capture_output=True, text=True, timeout=20)
    assert run.returncode == 1
    assert why in run.stderr and "FATAL CONFIG FILE ERROR" in run.stderr


def test_config_get_dir_returns_the_working_directory(new_server):
    server = new_server(shards=2)
    assert server.client()("CONFIG", "GET", "dir") == [b"dir", os.path.realpath(server.data_dir).encode()]


def test_pid_file_is_created_and_removed(new_server):
    server = new_server(shards=2, args={"pidfile": "its.pid"})
    path = server.data_dir / "its.pid"
    assert int(path.read_text()) == server.process.pid
    assert server.terminate() == 0
    assert not path.exists()


@pytest.mark.parametrize("bind", (["127.0.0.1"], ["127.0.0.2", "127.0.0.1"]))
def test_a_second_start_on_the_same_port_leaves_the_socket_and_pid_files(new_server, bind):
    """Redis 8.8 (server.c, initListeners) also exits before it touches the socket file."""
    files = {"unixsocket": "its.sock", "pidfile": "its.pid"}
    server = new_server(shards=1, args=files)
    command = [program_under_test(), "--port", str(server.port), "--bind", *bind, "--dir", str(server.data_dir)]
    for name, value in files.items():
        command += [f"--{name}", value]
    inode = (server.data_dir / "its.sock").stat().st_ino
    assert subprocess.run(command, capture_output=True, timeout=20).returncode == 1
    assert (server.data_dir / "its.sock").stat().st_ino == inode
    assert int((server.data_dir / "its.pid").read_text()) == server.process.pid


@contextlib.contextmanager
def daemonized(data_dir):
    """Runs a daemonized server and provides its process and a connection."""
    port = free_port()
    command = [program_under_test(), "--port", str(port), "--bind", "127.0.0.1", "--daemonize", "yes", "--dir", str(data_dir), "--save", "",
               "--appendonly", "no", "--pidfile", str(data_dir / "pid"), "--logfile", str(data_dir / "log"), "--shards", "2",
               "--enable-debug-command", "yes"]
    assert subprocess.run(command, timeout=20).returncode == 0
    pid = int(wait_until(lambda: (data_dir / "pid").exists() and (data_dir / "pid").read_text()))
    try:
        wait_until(lambda: "Ready to accept" in (data_dir / "log").read_text())
        with Client(port) as client:
            yield pid, client
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)


def test_a_daemon_serves_clients_and_writes_its_pid(tmp_path):
    with daemonized(tmp_path) as (pid, client):
        assert client("PING") == "PONG"
        assert os.getsid(pid) == pid
    wait_until(lambda: not (tmp_path / "pid").exists())


@pytest.mark.parametrize("shards", (1, 4, 16))
def test_a_daemon_listens_when_its_command_returns(tmp_path, shards):
    """So a script needs no pause before its first command. The command of Redis 8.8 returns before the server listens."""
    for attempt in range(6):  # without the wait, the daemon wins most of these races
        port, pid_file = free_port(), tmp_path / f"{attempt}.pid"
        options = ["--port", port, "--daemonize", "yes", "--dir", tempfile.mkdtemp(dir=tmp_path), "--pidfile", pid_file, "--shards", shards]
        subprocess.run([program_under_test(), *map(str, options)], check=True)
        try:
            with Client(port) as client:
                assert client("PING") == "PONG"
        finally:
            os.kill(int(wait_until(lambda: pid_file.exists() and pid_file.read_text())), signal.SIGKILL)


@pytest.mark.parametrize("options, text", [([], "could not listen"), (["--logfile", "log"], "at the end of log")])
def test_the_command_of_a_daemon_fails_if_the_port_is_in_use(tmp_path, options, text):
    """Otherwise the next command reaches the server that has the port. Redis 8.8 prints nothing and exits with 0."""
    with socket.create_server(("127.0.0.1", free_port())) as other:
        done = subprocess.run([program_under_test(), "--port", str(other.getsockname()[1]), "--bind", "127.0.0.1", "--daemonize", "yes",
                               "--dir", tmp_path, *options], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1 and text in done.stderr


@pytest.mark.parametrize("options", [["--metrics-port"], ["--cluster-enabled", "yes", "--cluster-port"],
                                     ["--shard-ports", "yes", "--shard-port-base"]], ids=lambda options: options[-1])
def test_the_command_of_a_daemon_fails_if_a_further_port_is_in_use(tmp_path, options):
    """These are opened after the main port. Redis 8.8 exits with 0 before it opens any."""
    with socket.create_server(("127.0.0.1", free_port())) as other:
        done = subprocess.run([program_under_test(), "--port", str(free_port()), "--shards", "1", "--daemonize", "yes", "--dir", tmp_path,
                               "--pidfile", "pid", *options, str(other.getsockname()[1])], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1 and "could not listen" in done.stderr


def test_a_daemon_logs_out_of_memory(tmp_path):
    with daemonized(tmp_path) as (_, client):
        with pytest.raises(Closed):
            client("DEBUG", "OOM")
        assert "basalt: out of memory allocating " in (tmp_path / "log").read_text()


def title_of(pid):
    return Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")[0].decode()


def test_the_title_shows_the_address(new_server):
    server = new_server(shards=2)
    assert title_of(server.process.pid) == f"{server.program} 127.0.0.1:{server.port}"


def test_the_title_follows_its_template(new_server):
    server = new_server(args={"proc-title-template": "{port} {config-file}{title}"})
    assert title_of(server.process.pid) == f"{server.port} {server.program}"


def test_a_doubled_brace_in_the_title_is_a_literal_one(new_server):
    server = new_server()
    assert server.client()("CONFIG", "SET", "proc-title-template", "{{port} {{{port}} {{") == "OK"
    assert title_of(server.process.pid) == f"{{port}} {{{server.port}}} {{"


def test_the_title_can_be_changed(new_server):
    server = new_server(shards=2)
    client = server.client()
    assert client("CONFIG", "SET", "proc-title-template", "TEST {port}") == "OK"
    assert title_of(server.process.pid) == f"TEST {server.port}"
    rejection = "ERR CONFIG SET failed (possibly related to argument 'proc-title-template') - template format is invalid or contains unknown variables"
    for wrong in ("{nonsense}", "{port"):
        assert client("CONFIG", "SET", "proc-title-template", wrong).startswith(rejection)
    assert title_of(server.process.pid) == f"TEST {server.port}"


def test_setting_the_title_can_be_disabled(new_server):
    server = new_server(args={"set-proc-title": "no"})
    assert title_of(server.process.pid) == server.program
    assert len(Path(f"/proc/{server.process.pid}/cmdline").read_bytes().split(b"\0")) > 5


@pytest.mark.parametrize("mode, is_notified", [("systemd", True), ("auto", True), ("no", False)])
def test_systemd_is_notified_of_startup_and_shutdown(new_server, mode, is_notified, tmp_path):
    path = str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(path)
        listener.settimeout(30)
        server = new_server(shards=2, args={"supervised": mode, "daemonize": "no"}, start=False)
        environment = server.environment
        server.environment = lambda: {**environment(), "NOTIFY_SOCKET": path}
        server.start()
        # As in Redis 7.0.15, INFO names the detected supervisor, not the directive's value.
        expected = b"systemd" if is_notified else b"no"
        assert b"process_supervised:%s\r\n" % expected in server.client()("INFO", "server")
        if not is_notified:
            listener.settimeout(0.2)
            with pytest.raises(TimeoutError):
                listener.recv(1000)
            return
        assert b"READY=1" in listener.recv(1000)
        assert server.terminate() == 0
        assert b"STOPPING=1" in listener.recv(1000)


@pytest.mark.parametrize("directive, args", [("cluster-port", {"cluster-enabled": "yes"}), ("metrics-port", {}), ("port", {}),
                                             ("shard-port-base", {"shard-ports": "yes"})])
def test_under_systemd_a_start_waits_for_its_ports(new_server, monkeypatch, directive, args):
    """The unit does not repeat such a start. Redis 8.8 exits at once, and Debian's unit tries five times."""
    monkeypatch.setenv("NOTIFY_SOCKET", "@basalt-test-nobody-listens")
    port = free_port(shard_ports=many_shards.count(1))
    with socket.create_server(("127.0.0.1", port)):
        server = new_server(shards=1, args=args | {"supervised": "systemd", directive: port}, start=False).start(wait=False)
        wait_until(lambda: f"Port {port} is in use" in server.log() or server.process.poll() is not None)
    wait_until(lambda: "Ready to accept" in server.log() or server.process.poll() is not None)
    socket.create_connection(("127.0.0.1", port)).close()


def test_under_upstart_the_server_stops_itself_until_it_is_continued(new_server, monkeypatch):
    """For the stanza `expect stop`. It does not daemonize."""
    monkeypatch.setenv("UPSTART_JOB", "basalt")
    server = new_server(args={"supervised": "upstart", "daemonize": "yes"}, start=False).start(wait=False)
    wait_until(lambda: Path(f"/proc/{server.process.pid}/stat").read_text().rpartition(")")[2].split()[0] == "T")
    server.process.send_signal(signal.SIGCONT)
    wait_until(lambda: "Ready to accept" in server.log())
    assert b"process_supervised:upstart\r\n" in server.client()("INFO", "server")


@pytest.mark.fails_with_many_shards("each shard needs its own stack and descriptors")
def test_a_low_limit_of_open_files_lowers_maxclients(new_server):
    server = new_server(shards=2, start=False)
    plain = server.command
    server.command = lambda: ["sh", "-c", 'ulimit -n 200; exec "$0" "$@"', *plain()]
    server.start()
    assert server.client()("CONFIG", "GET", "maxclients") == [b"maxclients", b"164"]
    assert "maxclients has been reduced to 164" in server.log_since_start()


@pytest.mark.parametrize("limit, shards, primary_shards, args", [
    pytest.param("-Sn 100", 32, 32, {"appendonly": "yes"}, id="streams and AOF"),
    pytest.param("-Sn 100", 4, 64, {}, id="larger primary"),
    pytest.param("-Sn 100", 16, 1, {"maxclients": 10}, id="CONFIG SET"),
    pytest.param("-n 132", 8, 8, {"appendonly": "yes", "appendfsync": "always", "shard-ports": "yes"}, id="hard limit",
                 marks=pytest.mark.fails_with_many_shards("each shard needs its own stack and descriptors"))])
def test_a_replica_with_all_its_clients_can_write_its_files(new_server, limit, shards, primary_shards, args):
    """Redis 8.8.0 serves maxclients clients under a low limit of open files, and SAVE and BGREWRITEAOF succeed."""
    primary, server = new_server(shards=primary_shards), new_server(shards=shards, args={"maxclients": 100} | args, start=False)
    plain = server.command
    server.command = lambda: ["sh", "-c", f'ulimit {limit}; exec "$0" "$@"', *plain()]
    admin, writer = server.start().client(), primary.client()
    assert admin("CONFIG", "SET", "maxclients", 100) == "OK" or "S" not in limit
    replicate_from(admin, primary.port)
    assert writer.pipeline("SET key 1", "WAIT 1 0") == ["OK", 1]
    wait_for_info(admin, "persistence", "aof_rewrite_in_progress", "0")
    for _ in range(int(admin("CONFIG", "GET", "maxclients")[1]) - 2):
        assert server.client()("PING") == "PONG"
    assert admin("SAVE") == "OK"
    assert not isinstance(admin("BGREWRITEAOF"), Error)
    wait_for_info(admin, "persistence", "aof_rewrite_in_progress", "0")
    assert info_dict(admin("INFO", "persistence"))["aof_last_bgrewrite_status"] == "ok"
    assert "Too many open files" not in server.log_since_start()


# Uses up most file descriptors before startup, leaving fewer than maxclients.
EXHAUST_FDS = """
import os, resource, sys
resource.setrlimit(resource.RLIMIT_NOFILE, (100, 100))
for _ in range(60):
    os.set_inheritable(os.dup(0), True)
os.execv(sys.argv[1], sys.argv[1:])
"""


@pytest.mark.fails_with_many_shards("each shard needs its own stack and descriptors")
@pytest.mark.parametrize("backend", ("io_uring", "epoll"))
def test_clients_wait_in_the_backlog_when_descriptors_run_out(new_server, backend):
    server = new_server(shards=2, backend=backend, start=False)
    plain = server.command
    server.command = lambda: [sys.executable, "-c", EXHAUST_FDS, *plain()]
    server.start()
    control = server.client()
    assert control("PING") == "PONG"
    clients = [server.client() for _ in range(50)]
    for c in clients:
        c.send("PING")
    wait_until(lambda: "Accepting client connection: Too many open files" in server.log_since_start())
    let_time_pass(0.3, "the server retries accept several times, but logs only once")
    assert control("PING") == "PONG"
    served = wait_until(lambda: [c for c in clients if not c.is_silent(0.001)])
    waiting = [c for c in clients if c not in served]
    assert served and waiting
    while waiting:
        for c in served:
            c.close()
        served = wait_until(lambda: [c for c in waiting if not c.is_silent(0.001)])
        waiting = [c for c in waiting if c not in served]
    assert server.log_since_start().count("Accepting client connection") == 1


@pytest.mark.axes("shard_count")
@pytest.mark.skipif(tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) < (6, 15), reason="needs Linux 6.15")
@pytest.mark.parametrize("shard_count", [1, 4, 16])
def test_idle_shards_do_not_count_as_waiting_for_a_disk(new_server, shard_count):
    """Redis 8.8 has no blocked task. The count is that of the whole machine, so only one for each shard is ruled out."""
    def count_blocked():
        let_time_pass(0.005, "the samples are spread over time")
        return int(re.search(r"procs_blocked (\d+)", Path("/proc/stat").read_text())[1])

    assert new_server(shards=shard_count, backend="io_uring").client()("PING") == "PONG"
    wait_until(lambda: sum(count_blocked() < 0.75 * shard_count for _ in range(20)) >= 15)
