"""SCAN as applications use it. Redis 8.8.0 gives the same results."""

import pytest

from support.placement import keys_of
from support.resp import info_dict

FIRST_PAGE = "return redis.call('scan', 0, 'count', ARGV[1])"
LOOP = "local c, n = 0, 0 repeat local r = redis.call('scan', tostring(c)) c = tonumber(r[1]) n = n + #r[2] until c == 0 return n"


@pytest.fixture(params=[1, 3, 16, 64])
def sharded(request, new_server):
    return new_server(shards=request.param).client()


def fill(client, count):
    keys = [b"k%d" % i for i in range(count)]
    client("MSET", *(word for key in keys for word in (key, 1)))
    return sorted(keys)


def test_cursors_have_the_syntax_of_redis(client):
    """As Redis 8.8.0 replies. Each valid cursor is paired with its value."""
    invalid = ["", " ", "+", "-", "- 1", "+-1", "1 ", "0x1", "1.0", "\0", "\x001", "-1", "-1\0", -2**63, 2**64, -2**64, f" {-2**64}"]
    valid = {" -1": 2**64 - 1, "\t-1": 2**64 - 1, "-01": 2**64 - 1, -2**63 - 1: 2**63 - 1, 1 - 2**64: 1, "-0": 0, "\v+1": 1, "1\0x": 1, "0" * 50: 0}
    client.pipeline("HSET h a 1", "SADD s a", "ZADD z 1 a")
    for command in (["SCAN"], ["HSCAN", "h"], ["SSCAN", "s"], ["ZSCAN", "z"], ["HSCAN", "absent"]):
        assert set(client.pipeline(*[(*command, cursor) for cursor in invalid])) == {"ERR invalid cursor"}
        for cursor, value in valid.items():
            assert client(*command, cursor) == client(*command, value) != "ERR invalid cursor", cursor


def pages(client, *command, options=()):
    cursor = None
    while cursor != b"0":
        cursor, found = client(*command, cursor or 0, *options)
        yield int(cursor), found


def in_order(reply):
    return reply[0], sorted(reply[1])


def stat(client, section, name):
    return info_dict(client("INFO", section))[name]


@pytest.mark.axes("sharded")
def test_count_is_used_up_across_shards(sharded):
    assert sharded("SCAN", 0, "COUNT", 1) == [b"0", []]
    keys = fill(sharded, 3)
    assert in_order(sharded("SCAN", 0)) == (b"0", keys)
    keys = fill(sharded, 200)
    assert in_order(sharded("SCAN", 0, "COUNT", 1000)) == (b"0", keys)
    assert in_order(sharded("SCAN", 0, "COUNT", 2**63 - 1, "MATCH", "k1?", "TYPE", "string")) == (b"0", [b"k1%d" % i for i in range(10)])
    assert sharded("SCAN", 0, "COUNT", 0).code == "ERR"
    assert stat(sharded, "commandstats", "cmdstat_scan").startswith("calls=5,")

    found = list(pages(sharded, "SCAN", options=("COUNT", 20)))
    assert sorted(key for _, page in found for key in page) == keys
    assert all(20 <= len(page) < 100 for _, page in found[:-1])
    assert max(cursor for cursor, _ in found) < 256
    assert stat(sharded, "stats", "global_stops") == "0"

    assert in_order(sharded("EVAL", FIRST_PAGE, 0, 1000)) == (b"0", keys)
    assert 20 <= len(sharded("EVAL", FIRST_PAGE, 0, 20)[1]) < 100
    assert in_order(sharded.pipeline("MULTI", "SCAN 0 COUNT 1000", "EXEC")[2][0]) == (b"0", keys)
    assert sharded("EVAL", LOOP, 0) == 200


def test_scan_keeps_its_place_in_a_pipeline(new_server):
    client = new_server(shards=4, args={"appendonly": "yes"}).client()
    first, last = keys_of(0, 4)[0], keys_of(3, 4)[0]
    lines = [f"SET {first} 1", f"RENAME {first} {last}", "SCAN 0", f"DEL {last}", "SCAN 0", f"SET {last} 1", "SCAN 0", f"DEL {last}"]
    assert client.pipeline(*lines * 20) == ["OK", "OK", [b"0", [last.encode()]], 1, [b"0", []], "OK", [b"0", [last.encode()]], 1] * 20


def test_any_cursor_is_accepted(client):
    fill(client, 50)
    for cursor in (2**64 - 1, 2**63, 10**14, "+5", "-0"):
        assert int(client("SCAN", cursor)[0]) < 256
    assert client("SCAN", "x") == "ERR invalid cursor"


@pytest.mark.parametrize("count", [1000, 20_000])
def test_cursors_are_no_larger_than_the_table(server, count):
    client = server.client()
    fill(client, count)
    client("ZADD", "z", *(word for i in range(count) for word in (i, f"m{i}")))
    client("HSET", "h", *(word for i in range(count) for word in (f"m{i}", i)))
    client("SADD", "s", *(f"m{i}" for i in range(count)))
    for command, size in (["SCAN"], count + 3), (["ZSCAN", "z"], 2 * count), (["HSCAN", "h"], 2 * count), (["SSCAN", "s"], count):
        found = list(pages(client, *command, options=("COUNT", count // 20)))
        assert sum(len(page) for _, page in found) == size
        assert max(cursor for cursor, _ in found) < 4 * count, command
