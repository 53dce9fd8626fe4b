"""Behaviour while the server accepts connections but is still loading."""

import contextlib
import functools
import os
import time

import pytest

from support.resp import info_dict
from support.wait import wait_until

pytestmark = pytest.mark.slow

LOADING = "LOADING Redis is loading the dataset in memory"
OK = b"+OK\r\n"
COUNT = 600_000
BATCH_SIZE = 20_000
ATTEMPTS = 8  # a load cannot be paused, so a test starts again if the load has ended while the test was waiting for a CPU


@functools.cache
def batches():
    return [b"".join(b"SET k%d %d\r\n" % (i % 5000, i) for i in range(first, first + BATCH_SIZE)) for first in range(0, COUNT, BATCH_SIZE)]


def fill(server, batch_count=None):
    """Writes an AOF. With all batches, it takes a few hundred milliseconds to load."""
    client = server.client(timeout=60)
    with client.sock.makefile("rb") as replies:
        for batch in batches()[:batch_count]:
            client.send_raw(batch)
            assert replies.read(len(OK) * BATCH_SIZE) == OK * BATCH_SIZE  # parsing them would take seconds
    assert client("DBSIZE") == 5000


def start_without_waiting(server, **changes):
    """Starts the server and connects while it is loading."""
    server.start(wait=False, **changes)

    def connect():
        assert server.is_alive(), server.log()
        with contextlib.suppress(OSError):
            return server.client()

    return wait_until(connect)


def wait_until_loaded(client):
    wait_until(lambda: client("PING") != LOADING, 60)


def check_data(client):
    assert client("DBSIZE") == 5000
    assert client("MGET", "k0", "k1", "k4999") == [b"%d" % (COUNT - 5000 + i) for i in (0, 1, 4999)]


@pytest.fixture(params=[(1, 1, "io_uring"), (2, 2, "epoll"), (3, 2, "io_uring")], ids=lambda p: f"{p[0]}-to-{p[1]}-{p[2]}")
def stopped(request, new_server):
    """A stopped server with a large AOF, and the shard count to restart it with."""
    before, after, backend = request.param
    server = new_server(shards=before, backend=backend, args={"appendonly": "yes"})
    fill(server)
    assert server.terminate() == 0
    return server, after


@pytest.mark.axes("stopped")
def test_clients_get_replies_during_loading(stopped):
    server, shards = stopped
    for _ in range(ATTEMPTS):
        client = start_without_waiting(server, shards=shards)
        ping, get, put, several, shown, changed, info = client.pipeline(
            "PING", "GET k1", "SET k1 x", "MSET k1 x k2 y", "CONFIG GET appendonly", "CONFIG SET hz 20", "INFO persistence")
        if info_dict(info)["loading"] == "1":
            break
        assert client("SET", "k1", COUNT - 5000 + 1) == "OK" and server.terminate() == 0  # the writes may have run
    assert [ping, get, put, several] == [LOADING] * 4, server.log()
    assert shown == [b"appendonly", b"yes"] and changed == "OK"
    info = info_dict(info)
    assert str(info["loading"]) == "1"
    assert abs(int(info["loading_start_time"]) - time.time()) < 30
    assert int(info["loading_total_bytes"]) > 0
    assert 0 <= int(info["loading_loaded_bytes"]) <= int(info["loading_total_bytes"])
    assert 0 <= float(info["loading_loaded_perc"]) <= 100 and int(info["loading_eta_seconds"]) >= 0
    others = [server.client() for _ in range(8)]
    assert all(other("CLIENT", "ID") > 0 for other in others)
    wait_until_loaded(client)
    info = info_dict(client("INFO", "persistence"))
    assert str(info["loading"]) == "0" and "loading_start_time" not in info
    check_data(client)
    assert client("SET", "new", "1") == "OK"
    assert server.terminate() == 0
    server.start()
    assert server.client()("DEL", "new") == 1
    check_data(server.client())


def stop_during_loading(server, how):
    """Starts and stops the server. Returns True if that has interrupted the load."""
    client = start_without_waiting(server)
    was_loading = client("PING") == LOADING
    if how == "SHUTDOWN":
        client.send("SHUTDOWN")
        assert server.wait_for_exit() == 0
    elif how == "SIGTERM":
        assert server.terminate() == 0
    else:
        server.kill()
    log = server.log_since_start()
    return was_loading and "Ready to accept" not in log and (how == "SIGKILL" or "Loading was interrupted" in log)


@pytest.mark.parametrize("stopped", [(2, 2, "epoll")], indirect=True)
def test_shutdown_during_loading_loses_nothing(stopped):
    server, _ = stopped
    for how in ("SIGTERM", "SHUTDOWN", "SIGKILL"):
        assert any(stop_during_loading(server, how) for _ in range(ATTEMPTS)), how
    server.start()
    check_data(server.client())


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_an_unreadable_aof_fails_startup(new_server):
    server = new_server(shards=2, args={"appendonly": "yes"})
    fill(server, batch_count=5)
    assert server.terminate() == 0
    segment = next(server.data_dir.glob("appendonlydir/*0-of-2.seg"))
    data = bytearray(segment.read_bytes())
    data[0] ^= 1
    segment.write_bytes(data)
    server.start(wait=False)
    assert server.wait_for_exit() == 1
    assert "cannot be loaded" in server.log_since_start()


def test_a_port_conflict_is_detected_before_loading(new_server):
    server = new_server(shards=2, args={"appendonly": "yes"})
    other = new_server(shards=2, args={"appendonly": "yes"}, start=False)
    other.args["port"] = server.port
    other.start(wait=False)
    assert other.wait_for_exit() == 1
    assert "Failed listening on port" in other.log()
    assert not (other.data_dir / "appendonlydir").exists()


def watch_progress(client):
    """Returns the values of loading_loaded_perc that INFO shows until the load ends."""
    seen = []
    while (info := info_dict(client("INFO", "persistence")))["loading"] == "1":
        seen.append(float(info["loading_loaded_perc"]))
    return seen


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.axes("shard_count", "source")
@pytest.mark.parametrize("shard_count, source", [(1, "aof"), (4, "aof"), (16, "aof"), (4, "rdb"), (4, "primary")])
def test_progress_is_steady(new_server, shard_count, source):
    """As in Redis 8.8, INFO is answered throughout a load, and the percentage rises. In the AOF, a few kilobytes of slow commands
    take all the time. rdb_load_test.c checks the steps inside a value, and bench/loading/progress.py measures the waits."""
    server = new_server(shards=shard_count, args={"appendonly": "yes" if source == "aof" else "no"})
    client = server.client(timeout=60)
    if source == "aof":
        assert client("SETBIT", "{k}from", 32 << 20, 1) == 0
        client.pipeline(*[("BITOP", "NOT", "{k}to", "{k}from"), ("APPEND", "{k}to", "x")] * 150)
    else:
        client.pipeline(*(("SET", f"key{i}", os.urandom(1000)) for i in range(4000)))  # a small file loads without LOADING
    assert source != "rdb" or client("SAVE") == "OK"

    def start_loading():
        if source != "primary":
            assert server.terminate() == 0
            return start_without_waiting(server, args={"key-load-delay": 500})
        replica = new_server(shards=shard_count, args={"key-load-delay": 500}).client()
        assert replica("REPLICAOF", "127.0.0.1", server.port) == "OK"
        wait_until(lambda: (info := info_dict(replica("INFO")))["loading"] == "1" or info["master_link_status"] == "up")
        return replica

    for _ in range(ATTEMPTS):
        seen = watch_progress(client := start_loading())
        assert seen == sorted(seen) and all(value <= 100 for value in seen)
        if is_steady := len({value for value in seen if 5 < value < 95}) >= 5:
            break
    assert is_steady, seen
    assert client("DBSIZE") == (2 if source == "aof" else 4000)
