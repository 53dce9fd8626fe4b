"""Behaviour while the server accepts connections but is still loading."""

import contextlib
import os
import time

import pytest

from support.pipelines import run_all
from support.resp import info_dict
from support.wait import wait_until

pytestmark = pytest.mark.slow

LOADING = "LOADING Redis is loading the dataset in memory"
COUNT = 20_000
SLOW = {"key-load-delay": 10_000}  # a load takes a minute or more, until the test ends the delay


def fill(server):
    """Unlike a SET, each MSET is a step of the load."""
    run_all(server.client(), (("MSET", f"k{i % 5000}", i) for i in range(COUNT)), 20)


def start_without_waiting(server, **changes):
    """Starts the server and connects while it is loading."""
    server.start(wait=False, **changes)

    def connect():
        assert server.is_alive(), server.log()
        with contextlib.suppress(OSError):
            return server.client()

    return wait_until(connect)


def check_data(client):
    assert client("DBSIZE") == 5000
    assert client("MGET", "k0", "k1", "k4999") == [b"%d" % (COUNT - 5000 + i) for i in (0, 1, 4999)]


@pytest.fixture(params=[(1, 1, "io_uring"), (2, 2, "epoll"), (3, 2, "io_uring")], ids=lambda p: f"{p[0]}-to-{p[1]}-{p[2]}")
def stopped(request, new_server):
    """A stopped server with an AOF, and the shard count to restart it with."""
    before, after, backend = request.param
    server = new_server(shards=before, backend=backend, args={"appendonly": "yes"})
    fill(server)
    assert server.terminate() == 0
    return server, after


@pytest.mark.axes("stopped")
def test_clients_get_replies_during_loading(stopped):
    server, shards = stopped
    client = start_without_waiting(server, shards=shards, args=SLOW)
    ping, get, put, several, shown, changed, info = client.pipeline(
        "PING", "GET k1", "SET k1 x", "MSET k1 x k2 y", "CONFIG GET appendonly", "CONFIG SET hz 20", "INFO persistence")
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
    assert client("CONFIG", "SET", "key-load-delay", 0) == "OK"
    wait_until(lambda: client("PING") != LOADING)
    info = info_dict(client("INFO", "persistence"))
    assert str(info["loading"]) == "0" and "loading_start_time" not in info
    check_data(client)
    assert client("SET", "new", "1") == "OK"
    assert server.terminate() == 0
    server.start(args={"key-load-delay": 0})
    assert server.client()("DEL", "new") == 1
    check_data(server.client())


@pytest.mark.parametrize("stopped", [(2, 2, "epoll")], indirect=True)
def test_shutdown_during_loading_loses_nothing(stopped):
    server, _ = stopped
    for how in ("SIGTERM", "SHUTDOWN", "SIGKILL"):
        client = start_without_waiting(server, args=SLOW)
        wait_until(lambda: int(info_dict(client("INFO", "persistence")).get("loading_loaded_bytes", 0)) > 0)
        if how == "SIGKILL":
            server.kill()
        else:
            client.send(how) if how == "SHUTDOWN" else server.process.terminate()
            assert server.wait_for_exit() == 0 and "Loading was interrupted" in server.log_since_start()
        assert "Ready to accept" not in server.log_since_start()
    server.start(args={"key-load-delay": 0})
    check_data(server.client())


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_an_unreadable_aof_fails_startup(new_server):
    server = new_server(shards=2, args={"appendonly": "yes"})
    fill(server)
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


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.axes("shard_count", "source")
@pytest.mark.parametrize("shard_count, source", [(1, "aof"), (4, "aof"), (16, "aof"), (4, "rdb"), (4, "primary")])
def test_progress_is_steady(new_server, shard_count, source):
    """As in Redis 8.8, INFO is answered throughout a load, and the percentage rises. In the AOF, a few kilobytes of slow commands
    take all the time. rdb_load_test.c checks the steps inside a value, and bench/loading/progress.py measures the waits."""
    server = new_server(shards=shard_count, args={"appendonly": "yes" if source == "aof" else "no"})
    count, size, args = (400, 1, {"key-load-delay": 50_000}) if source == "aof" else (4000, 1000, {"key-load-delay": 20_000})  # 20 s
    tag = "{k}" * (source == "aof")
    run_all(server.client(), (("MSET", f"{tag}{i}", os.urandom(size)) for i in range(count)))  # a small RDB file loads without LOADING
    if source == "primary":
        client = new_server(shards=shard_count, args=args | {"replicaof": ["127.0.0.1", server.port]}).client()
    else:
        assert server.client()("SAVE") == "OK" and server.terminate() == 0
        client = start_without_waiting(server, args=args)
    seen = []

    def look():
        info = info_dict(client("INFO", "persistence"))
        seen.extend([float(info["loading_loaded_perc"])] if info["loading"] == "1" else [])
        return info["loading"] == "1"

    wait_until(lambda: look() and len({value for value in seen if 5 < value < 95}) >= 5)
    if source != "primary":  # a replica's load keeps the settings with which it has begun
        assert client("CONFIG", "SET", "key-load-delay", 0) == "OK"
        wait_until(lambda: not look())
        assert client("DBSIZE") == count
    assert seen == sorted(seen) and seen[-1] <= 100
