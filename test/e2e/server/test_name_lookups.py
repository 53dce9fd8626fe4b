"""A name server that does not answer. Redis 8.8.0 blocks altogether; the expected behaviour is from OPERATING.md."""

from pathlib import Path

import pytest

from support.cluster import create_cluster
from support.preload import build_library
from support.wait import let_time_pass, wait_until


@pytest.fixture
def held(monkeypatch, tmp_path):
    """The file that exists while a lookup of held.test waits."""
    monkeypatch.setenv("HELD_LOOKUP", str(tmp_path / "held"))
    monkeypatch.setenv("LD_PRELOAD", str(build_library(Path(__file__).with_name("held_lookups.c"), tmp_path)))
    return tmp_path / "held"


def test_a_slow_lookup_is_not_a_stalled_disk(new_server, held):
    server = new_server(args={"save": "3600 1"})
    client = server.client()
    assert client("REPLICAOF", "held.test", 6379) == "OK"
    wait_until(held.exists)
    assert client.pipeline("REPLICAOF NO ONE", "SET k v", "SAVE") == ["OK"] * 3
    let_time_pass(2, "a lookup is logged from this age")
    held.unlink()
    wait_until(lambda: "DNS is slow: looking up 'held.test' took" in server.log())


def test_a_shutdown_does_not_wait_for_lookups(new_server, held):
    server = new_server(args={"appendonly": "yes"})
    client = server.client()
    assert client("SET", "k", "v") == "OK"
    assert client("MIGRATE", "held.test", 6379, "k", 0, 1).code == "IOERR"
    wait_until(held.exists)
    assert client("MIGRATE", "queued.test", 6379, "k", 0, 1).code == "IOERR"
    assert client("REPLICAOF", "held.test", 6379) == "OK"
    client.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0 and "exiting immediately" not in server.log()
    assert server.start().client()("GET", "k") == b"v"


def test_a_search_gives_up_on_a_node_whose_name_is_still_being_looked_up(new_server, held):
    first, second = create_cluster(new_server, 2, shards=1, args={"cluster-node-timeout": 60000})
    assert first.client.do("FT.CREATE i SCHEMA n NUMERIC") == "OK"
    assert second("CONFIG", "SET", "cluster-announce-ip", "held.test") == "OK"
    wait_until(lambda: first.nodes()[second.id].address.startswith("held.test:"))
    reply = first.client.do("FT.SEARCH i * TIMEOUT 200")
    assert held.exists()
    assert reply.code == "CLUSTERDOWN" and "does not answer" in str(reply)
