"""A name server that does not answer. Redis 8.8.0 blocks altogether; the expected behaviour is from HOSTS.md."""

import time
from pathlib import Path

from support.preload import build_library
from support.wait import wait_until


def test_a_slow_lookup_is_not_a_stalled_disk(new_server, monkeypatch, tmp_path):
    held = tmp_path / "held"
    monkeypatch.setenv("HELD_LOOKUP", str(held))
    monkeypatch.setenv("LD_PRELOAD", str(build_library(Path(__file__).with_name("held_lookups.c"), tmp_path)))
    server = new_server(args={"save": "3600 1"})
    client = server.client()
    assert client("REPLICAOF", "held.test", 6379) == "OK"
    wait_until(held.exists)
    assert client.pipeline("REPLICAOF NO ONE", "SET k v", "SAVE") == ["OK"] * 3
    time.sleep(2)  # the age from which a lookup is logged
    held.unlink()
    wait_until(lambda: "DNS is slow: looking up 'held.test' took" in server.log())
