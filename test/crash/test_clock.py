"""Somebody sets the clock while the server runs: by a day, forth and back. Nothing is lost by it, and nothing waits for the day to pass.

What expires is gone, as in Redis, and stays gone. The server's clock is shifted by a small library of the test's own (shifted_clock.c).
"""

import shutil
import subprocess
import time
from pathlib import Path

import pytest

from support.resp import info_dict
from support.server import tool
from support.wait import wait_until

DAY = 86400


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    compiler = shutil.which("cc") or pytest.skip("there is no C compiler")
    path = tmp_path_factory.mktemp("clock") / "shifted_clock.so"
    subprocess.run([compiler, "-shared", "-fPIC", "-o", path, Path(__file__).with_name("shifted_clock.c"), "-ldl"], check=True)
    return path


@pytest.fixture
def set_clock(library, tmp_path, monkeypatch):
    """Servers started from now on have a clock that is so many seconds ahead."""
    shift = tmp_path / "shift"

    def set_clock(seconds):
        with open(shift, "r+b" if shift.exists() else "wb") as file:
            file.write(seconds.to_bytes(8, "little", signed=True))

    set_clock(0)
    monkeypatch.setenv("SHIFTED_CLOCK", str(shift))
    monkeypatch.setenv("LD_PRELOAD", str(library))
    return set_clock


def told(client):
    return info_dict(client("INFO", "persistence"))


def wait_for_clock(client, about):
    wait_until(lambda: abs(int(client("TIME")[0]) - about) < DAY / 2)


@pytest.mark.parametrize("policy", ["always", "everysec"])
def test_the_log_goes_on_whatever_the_clock_says(new_server, set_clock, policy):
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": policy})
    client = server.client()
    now = int(time.time())
    assert client("MSET", "forever", 0, "n", 0) == "OK"
    assert client("SET", "hour", 0, "EX", 3600) == client("SET", "month", 0, "EX", 30 * DAY) == "OK"
    ends = client("EXPIRETIME", "month")
    for number, days in enumerate((1, -1, 2, 0), 1):
        set_clock(days * DAY)
        wait_for_clock(client, now + days * DAY)
        assert client("INCR", "n") == number
        assert client("WAITAOF", 1, 0, 0) == [1, 0]
        assert client("MGET", "forever", "hour", "month") == [b"0", None, b"0"]
        if number % 2:
            assert "started" in client("BGREWRITEAOF")
            wait_until(lambda: told(client)["aof_rewrite_in_progress"] == "0")
            assert told(client)["aof_last_bgrewrite_status"] == "ok"
        server.kill()
        server.start(shards=(3, 1, 7, 2)[number - 1])
        client = server.client()
        assert client("MGET", "n", "forever", "hour", "month") == [b"%d" % number, b"0", None, b"0"]
        assert client("EXPIRETIME", "month") == ends


def test_snapshots_are_saved_although_the_clock_was_set_back(new_server, set_clock):
    server = new_server(shards=2, args={"save": "1 1"})
    client = server.client()
    set_clock(-DAY)
    wait_for_clock(client, time.time() - DAY)
    assert client("SET", "a", 1) == "OK"
    wait_until(lambda: told(client)["rdb_changes_since_last_save"] == "0")
    server.kill()
    server.start()
    assert server.client()("GET", "a") == b"1"


def test_a_log_ends_at_an_earlier_moment(new_server, set_clock):
    """One write on each of four days; the number of shards, and with it the generation of the log, changes after two. Then the days
    are taken back, one after the other."""
    now = int(time.time())
    server = new_server(start=False, args={"appendonly": "yes", "aof-timestamp-enabled": "yes"})
    for day, shards in enumerate((2, 2, 3, 3)):
        set_clock(day * DAY)
        server.start(shards=shards)
        assert server.client()("MSET", "day", day, "other", day) == "OK"
        assert server.terminate() == 0
    folder = server.folder / "appendonlydir"
    assert "No later time" in tool("--cut-aof", now + 4 * DAY, folder)
    for day in (2, 1, 0):
        assert ".whole" in tool("--cut-aof", now + day * DAY + 3600, folder)
        assert "All is well" in tool("--check-aof", folder)
        set_clock(day * DAY)
        server.start()
        assert server.client()("MGET", "day", "other") == [b"%d" % day] * 2
        assert server.terminate() == 0
    assert "begins later" in tool("--cut-aof", now - DAY, folder, code=1)
    assert "Unix time" in tool("--cut-aof", "yesterday", folder, code=2)
