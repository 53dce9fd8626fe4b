"""HOTKEYS. Errors, field names and byte counts are those seen from Redis 8.8.0."""

import pytest

from support.cluster import Node
from support.resp import Error, Map, info_dict, pairs
from support.server import NEWER_PEERS
from support.wait import wait_until

BOTH = ("HOTKEYS", "START", "METRICS", 2, "CPU", "NET")
BAD_STARTS = ("", "METRICS", "FOO 1 CPU", "METRICS 0 CPU", "METRICS 3 CPU NET X", "METRICS 2 CPU", "METRICS 1 FOO", "METRICS 2 NET NET",
              *(f"METRICS 1 CPU {option}" for option in (
                  "COUNT", "COUNT 0", "COUNT 65", "DURATION 0", "DURATION 1000001", "SAMPLE 0", "SAMPLE 2147483648", "FOO 1", "SLOTS 0",
                  "SLOTS 16385 1", "SLOTS 2 1", "SLOTS 1 16384", "SLOTS 2 1 1", "SLOTS 1 16001", "SLOTS 1 1 SLOTS 1 2")))


def report(client):
    [fields] = client("HOTKEYS", "GET")
    return {name.decode(): value for name, value in (fields if isinstance(fields, Map) else pairs(fields).items())}


@pytest.fixture
def client(server, resp):
    connection = server.client(resp)
    yield connection
    connection("HOTKEYS", "STOP")
    assert connection("HOTKEYS", "RESET") == "OK"


@pytest.mark.smoke
def test_a_session_from_start_to_reset(client):
    assert [client("HOTKEYS", word) for word in ("GET", "STOP")] == [None, None]
    assert client("HOTKEYS", "HELP")[1].startswith("START")
    commands = [BOTH, ("SET", "a", 1), ("GET", "a"), ("GET", "nokey"), ("PING",), ("SPUBLISH", "channel", "x"), ("HOTKEYS", "STOP"), ("GET", "a")]
    for command in commands:
        client.send(*command)
    assert [client.read() for _ in commands][-2:] == ["OK", b"1"]
    found = report(client)
    missing = 24 + (3 if client.resp == 3 else 5)
    assert found["by-net-bytes"] == [b"a", 59, b"nokey", missing]
    assert set(found["by-cpu-time-us"][::2]) == {b"a", b"nokey"}
    assert (found["tracking-active"], found["total-net-bytes"], found["selected-slots"]) == (0, 59 + missing, [[0, 16383]])
    assert report(client) == found
    assert client(*BOTH) == "OK" and report(client)["by-net-bytes"] == []
    assert info_dict(client("INFO", "hotkeys"))["hotkeys-tracking-active"] == "1"
    assert isinstance(client(*BOTH), Error) and isinstance(client("HOTKEYS", "RESET"), Error)
    assert [client("HOTKEYS", word) for word in ("STOP", "STOP", "RESET", "GET")] == ["OK", None, "OK", None]


def test_every_way_to_run_a_command_is_counted(client):
    client(*BOTH, "COUNT", 64)
    client("MSET", *(word for i in range(8) for word in (f"split{i}", 1)))
    client("SUNIONSTORE", "lent0", "lent1", "lent2")
    client("EVAL", "redis.call('GET', 'undeclared')", 1, "declared")
    for command in (("MULTI",), ("SET", "queued", "x" * 1000), ("GET", "queued"), ("GET", "last"), ("EXEC",)):
        client(*command)
    client("SET", "large", "x" * 100000)
    client("GET", "large")
    client("GET", "k" * 5000)
    found = pairs(report(client)["by-net-bytes"])
    assert set(found) == {*(b"split%d" % i for i in range(8)), b"lent0", b"lent1", b"lent2", b"declared", b"queued", b"last", b"large", b"k" * 1024}
    assert found[b"lent0"] == found[b"lent1"] == found[b"lent2"]
    assert (found[b"queued"], found[b"large"]) == (1034 + 5 + 25 + 1009, 100035 + 5 + 24 + 100011)
    assert found[b"last"] < 30


def test_a_hot_key_is_found_among_many(client):
    client(*BOTH, "COUNT", 1, "SAMPLE", 2)
    for batch in range(10):
        client("MGET", *(f"cold:{batch}:{i}" for i in range(2000)))
        for _ in range(20):
            client("GET", "hot")
    found = report(client)
    assert found["by-net-bytes"][0] == b"hot" and len(found["by-cpu-time-us"]) == 2
    assert found["by-net-bytes"][1] < 200 * 25


def test_the_duration_ends_a_session(client):
    client(*BOTH, "DURATION", 1)
    wait_until(lambda: info_dict(client("INFO", "hotkeys"))["hotkeys-tracking-active"] == "0")
    assert report(client)["collection-duration-ms"] >= 1000
    assert client("HOTKEYS", "STOP") is None


def test_inside_a_transaction(client):
    for command in (("MULTI",), BOTH, ("SET", "a", 1), ("HOTKEYS", "STOP")):
        client(*command)
    assert client("EXEC") == ["OK"] * 3
    assert report(client)["by-net-bytes"] == [b"a", 32]


def test_slots_and_errors_match_redis_8_8(new_server):
    programs = [None, *(path for path in NEWER_PEERS if path.endswith("redis-server"))]
    nodes = [Node(new_server, {"cluster-require-full-coverage": "no"}, program=program) for program in programs]
    for node in nodes:
        node("CLUSTER", "ADDSLOTSRANGE", 0, 16000)
    replies = []
    for node in nodes:
        errors = [node("HOTKEYS", "START", *words.split()) for words in BAD_STARTS]
        assert all(isinstance(error, Error) for error in errors)
        wait_until(lambda node=node: node.info("cluster_state") == "ok")
        assert node(*BOTH, "SLOTS", 4, 15495, 3, 1, 2) == "OK"
        assert node("SET", "a", 1) == node("SET", "b", 1) == node("HOTKEYS", "STOP") == "OK"
        found = report(node)
        assert found["selected-slots"] == [[1, 3], [15495]] and found["by-net-bytes"] == [b"a", 32]
        assert (found["net-bytes-all-commands-selected-slots"], found["net-bytes-all-commands-all-slots"]) == (32, 64)
        node("HOTKEYS", "START", "METRICS", 1, "NET", "SAMPLE", 2, "SLOTS", 1, 1)
        replies.append((errors, list(found), list(report(node))))
    assert replies[0] == replies[-1]
