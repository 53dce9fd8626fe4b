"""Startup behaviour that scripts rely on: log messages, the log file and test-only directives."""

import re
import subprocess
import time

import pytest

from support.resp import Closed, Error
from support.wait import wait_until

DEBUG = {"enable-debug-command": "yes"}


def test_the_log_shows_port_pid_and_readiness(new_server):
    server = new_server(shards=2, args={"always-show-logo": "yes"})
    log = server.log_since_start()
    assert f" PID: {server.process.pid}\n" in log and f" Port: {server.port}\n" in log
    assert log.index("PID: ") < log.index("Server initialized") < log.index("Ready to accept connections")


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.parametrize("args, lines", [
    ({}, ["Memory is not limited (maxmemory 0), so the eviction policy does not apply (maxmemory-policy noeviction)",
          'No snapshot is saved automatically (save "")', "The AOF is off (appendonly no), so a restart loses the writes"]),
    ({"maxmemory": "64mb", "save": [3600, 1, 1, 100]},
     ["Memory is limited to 64.00M (maxmemory). At the limit, writes are refused (maxmemory-policy noeviction)",
      "A snapshot is saved to dump.rdb at shutdown, and after 3600 seconds with 1 change, or after 1 second with 100 changes (save)",
      "The AOF is off (appendonly no), so a crash loses the writes since the last snapshot"]),
    ({"maxmemory": "64mb", "maxmemory-policy": "allkeys-auto", "appendonly": "yes", "shutdown-on-sigterm": "save"},
     ["Memory is limited to 64.00M (maxmemory). At the limit, any key can be evicted (maxmemory-policy allkeys-auto)",
      'A snapshot is saved to dump.rdb on SIGTERM (shutdown-on-sigterm), but not periodically (save "")',
      "Every write is appended to the AOF in appendonlydir (appendonly yes, appendfsync everysec)"]),
    ({"maxmemory": "64mb", "maxmemory-policy": "volatile-ttl", "replicaof": ["127.0.0.1", 1], "save": [60, 5], "shutdown-on-sigterm": "nosave"},
     ["only keys with a TTL are evicted (maxmemory-policy volatile-ttl). While this server is a replica, it ignores the limit",
      "A snapshot is saved to dump.rdb after 60 seconds with 5 changes (save)"]),
], ids=["nothing", "snapshots", "aof", "replica"])
def test_the_log_says_where_the_files_are_what_is_evicted_and_what_is_saved(new_server, args, lines):
    server = new_server(shards=1, args=args)
    log = server.log_since_start()
    for line in [f"The data directory is {server.data_dir.resolve()} (dir)", "Running 1 shard (one thread each)", *lines]:
        assert line in log


def test_a_port_conflict_is_logged_without_the_logo(new_server):
    first = new_server(shards=1)
    second = new_server(shards=2, args={"always-show-logo": "yes"})
    second.terminate()
    second.args["port"] = first.port
    second.start(wait=False)
    assert second.wait_for_exit() == 1
    log = second.log_since_start()
    assert f"Failed listening on port {first.port} (TCP), aborting." in log and "PID: " not in log


def test_the_port_is_opened_before_the_shards_start(new_server):
    """A launcher that connects at once is not refused. Redis 8.8.0 also listens before it starts its threads."""
    second = new_server(shards=2, start=False)
    second.args["port"] = new_server(shards=1).port
    second.start(wait=False)
    assert second.wait_for_exit() == 1
    assert "Failed listening" in second.log() and "one thread each" not in second.log()


def test_a_killed_server_can_rebind_its_port_immediately(new_server):
    """The kernel closes sockets with pending io_uring requests only after the process has exited."""
    server = new_server(shards=2)
    server.args["port"] = port = server.port
    for _ in range(10):
        server.process.kill()
        server.process.wait()
        server.process = subprocess.Popen(server.command(), cwd=server.data_dir, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        for line in server.process.stdout:
            assert b"Failed listening" not in line
            if b"Ready to accept" in line:
                break
    server.port = port
    assert server.client()("PING") == "PONG"


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_no_logo_without_a_terminal(new_server):
    log = new_server(shards=1).log_since_start()
    assert "PID: " not in log and re.search(r"starting, 1 shard, port=\d+, pid=\d+", log)


def test_a_rotated_log_file_is_recreated(new_server):
    server = new_server(shards=2, args={**DEBUG, "logfile": "own.log"})
    path = server.data_dir / "own.log"
    path.rename(server.data_dir / "old.log")
    assert server.client()("DEBUG", "LOG", "hello") == "OK"
    assert "hello" in path.read_text() and "hello" not in (server.data_dir / "old.log").read_text()


def test_startup_fails_without_a_listener(new_server):
    server = new_server(shards=1)
    server.terminate()
    server.args["port"] = 0
    server.start(wait=False)
    assert server.wait_for_exit() == 1
    assert "Configured to not listen anywhere, exiting." in server.log_since_start()


def test_a_crash_can_exit_with_a_normal_status(new_server):
    server = new_server(shards=1, args={**DEBUG, "use-exit-on-panic": "yes"})
    with pytest.raises((Closed, ConnectionError)):
        server.client()("DEBUG", "SEGFAULT")
    assert server.wait_for_exit() == 1
    server.log_path.write_text("")


def test_hidden_directives_are_returned_by_exact_name(client):
    assert not client("CONFIG", "GET", "key-load-dela*")
    reply = client("CONFIG", "GET", "key-load-delay")
    assert b"0" in (reply[0] if client.resp == 3 else reply)


def test_debug_populate_is_refused_during_loading(new_server):
    """As in Redis 8.8. The load would fail on a key that exists already."""
    server = new_server(args=DEBUG)
    assert server.client().pipeline("DEBUG POPULATE 20000", "SAVE") == ["OK", "OK"]
    server.kill()
    server.start(wait=False, args={"key-load-delay": 50_000})
    wait_until(lambda: "Server initialized" in server.log_since_start())
    assert server.client()("DEBUG", "POPULATE", 1) == Error("LOADING Redis is loading the dataset in memory")
    server.kill()


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_key_load_delay(new_server):
    server = new_server(shards=2, args={**DEBUG, "key-load-delay": 5000})
    server.client()("DEBUG", "POPULATE", 200)
    server.client()("SAVE")
    server.kill()
    started = time.monotonic()
    server.start(wait=False)
    wait_until(lambda: "Server initialized" in server.log_since_start())
    reply = server.client()("CONFIG", "SET", "dir", "/nowhere")
    assert reply == Error("LOADING Redis is loading the dataset in memory") or "Ready to accept" in server.log_since_start()
    wait_until(lambda: "Ready to accept" in server.log_since_start())
    assert time.monotonic() - started > 0.2  # each shard has a few hundred keys
    assert server.client()("DBSIZE") == 200


def test_payload_checksum_validation_can_be_skipped(server, client):
    client("SET", "k", "value")
    good = client("DUMP", "k")
    wrong = good[:-1] + bytes([good[-1] ^ 1])
    assert client("RESTORE", "other", 0, wrong) == Error("ERR DUMP payload version or checksum are wrong")
    if client("DEBUG", "SET-SKIP-CHECKSUM-VALIDATION", 1) != "OK":
        pytest.fail("unknown subcommand")
    assert client("RESTORE", "other", 0, wrong) == "OK" and client("GET", "other") == b"value"
    broken = b"\x0b" + good[1:]  # an intset
    assert client("RESTORE", "third", 0, broken) == Error("ERR Bad data format")
    assert "integrity check failed" in server.log()
    client("DEBUG", "SET-SKIP-CHECKSUM-VALIDATION", 0)
    assert client("RESTORE", "third", 0, wrong) == Error("ERR DUMP payload version or checksum are wrong")
