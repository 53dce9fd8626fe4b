"""Stream cases beyond test/compat: commands and options that Redis 7.0 lacks, cross-shard reads and restarts."""

import pytest

from support.replication import start_replica, wait_for_replicas
from support.resp import Closed, Error, Map, pairs
from support.wait import wait_until

pytestmark = pytest.mark.smoke


def fill(client, key, count, group=None):
    for i in range(1, count + 1):
        client("XADD", key, f"{i}-0", "n", str(i))
    if group:
        client("XGROUP", "CREATE", key, group, "0")


def read(client, *args):
    """Returns the streams in a RESP2 or RESP3 reply to XREAD or XREADGROUP."""
    reply = client(*args)
    return [list(pair) for pair in reply] if isinstance(reply, Map) else reply


def ids(entries):
    return [entry[0] for entry in entries]


def streams_of(reply):
    return [(key, ids(entries)) for key, entries in reply]


def test_a_read_is_limited_over_all_streams(client):
    fill(client, "{s}1", 3, "g")
    fill(client, "{s}2", 3, "g")
    both = ("STREAMS", "{s}1", "{s}2", "0", "0")
    new = ("GROUP", "g", "c", "MAXCOUNT", "4", "STREAMS", "{s}1", "{s}2", ">", ">")
    assert streams_of(read(client, "XREAD", "MAXCOUNT", "2", *both)) == [(b"{s}1", [b"1-0", b"2-0"])]
    assert streams_of(read(client, "XREAD", "COUNT", "1", "MAXCOUNT", "2", *both)) == [
        (b"{s}1", [b"1-0"]),
        (b"{s}2", [b"1-0"]),
    ]
    assert streams_of(read(client, "XREADGROUP", *new)) == [(b"{s}1", [b"1-0", b"2-0", b"3-0"]), (b"{s}2", [b"1-0"])]
    assert client("XPENDING", "{s}2", "g")[0] == 1
    again = ("GROUP", "g", "c", "MAXCOUNT", "1", "STREAMS", "{s}1", "{s}2", "0", "0")
    assert streams_of(read(client, "XREADGROUP", *again)) == [(b"{s}1", [b"1-0"])]


def test_a_read_is_limited_in_bytes(client):
    fill(client, "s", 3, "g")
    one = client("XREAD", "MAXSIZE", "1", "STREAMS", "s", "0")
    name_and_entry = (7 if isinstance(one, Map) else 11) + 31
    for size, count in ((1, 1), (name_and_entry, 1), (name_and_entry + 1, 2), (1000, 3)):
        [[_, entries]] = read(client, "XREAD", "MAXSIZE", str(size), "STREAMS", "s", "0")
        assert len(entries) == count, size
    [[_, entries]] = read(client, "XREADGROUP", "GROUP", "g", "c", "MAXSIZE", "1", "STREAMS", "s", ">")
    assert ids(entries) == [b"1-0"]
    assert client("XPENDING", "s", "g")[0] == 1


@pytest.mark.parametrize(
    "options, text",
    [
        (("MAXCOUNT", "0"), "ERR MAXCOUNT must be a positive integer"),
        (("MAXSIZE", "-1"), "ERR MAXSIZE must be a positive integer"),
        (("MAXSIZE", "x"), "ERR value is not an integer or out of range"),
        (("COUNT", "5", "MAXCOUNT", "2"), "ERR MAXCOUNT must be greater than or equal to COUNT"),
    ],
)
def test_read_limits_are_validated(client, options, text):
    assert str(client("XREAD", *options, "STREAMS", "s", "0")) == text


def test_consumers_report_their_active_time(client):
    fill(client, "s", 1, "g")
    client("XGROUP", "CREATECONSUMER", "s", "g", "c")
    [consumer] = client("XINFO", "CONSUMERS", "s", "g")
    assert pairs(consumer)[b"inactive"] == -1
    client("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
    [consumer] = client("XINFO", "CONSUMERS", "s", "g")
    assert pairs(consumer)[b"inactive"] >= 0


def test_cross_shard_stream_read(client):
    keys = [f"s{i}" for i in range(20)]
    for key in keys:
        fill(client, key, 2, "g")
    reply = read(client, "XREAD", "COUNT", "1", "STREAMS", *keys, *["1-0"] * 20)
    assert [stream[0].decode() for stream in reply] == keys
    assert all(ids(stream[1]) == [b"2-0"] for stream in reply)
    reply = read(client, "XREADGROUP", "GROUP", "g", "c", "STREAMS", *keys, *[">"] * 20)
    assert [len(stream[1]) for stream in reply] == [2] * 20
    assert [client("XPENDING", key, "g")[0] for key in keys] == [2] * 20
    assert read(client, "XREADGROUP", "GROUP", "g", "c", "STREAMS", *keys, *[">"] * 20) is None
    assert isinstance(read(client, "XREADGROUP", "GROUP", "g", "c", "STREAMS", "s1", "none", ">", ">"), Error)


def test_idempotent_xadd_ignores_duplicates(client):
    first = client("XADD", "s", "IDMP", "producer", "order-1", "*", "n", "1")
    assert client("XADD", "s", "IDMP", "producer", "order-1", "*", "n", "1") == first
    assert client("XADD", "s", "IDMP", "other", "order-1", "*", "n", "1") != first
    second = client("XADD", "s", "IDMPAUTO", "producer", "*", "n", "2")
    assert client("XADD", "s", "IDMPAUTO", "producer", "*", "n", "2") == second
    assert client("XLEN", "s") == 3
    assert client("XIDMPRECORD", "s", "producer", "order-1", first) == "OK"
    info = pairs(client("XINFO", "STREAM", "s"))
    assert [info[name] for name in (b"pids-tracked", b"iids-tracked", b"iids-duplicates")] == [2, 3, 2]
    assert client("XCFGSET", "s", "IDMP-DURATION", "10", "IDMP-MAXSIZE", "5") == "OK"
    assert client("XADD", "s", "IDMP", "producer", "order-1", "*", "n", "1") != first


def everything(client, key):
    """Returns the full stream state without the consumers' seen times."""

    def plain(reply):
        if isinstance(reply, list):
            return [plain(item) if i == 0 or reply[i - 1] not in (b"seen-time", b"active-time") else None
                    for i, item in enumerate(reply)]
        return reply

    return plain(client("XINFO", "STREAM", key, "FULL", "COUNT", "0"))


@pytest.mark.parametrize("shards", (1, 3))
def test_groups_and_pending_messages_survive_a_restart(new_server, shards):
    server = new_server(shards=shards, args={"appendonly": "yes"})
    with server.client() as client:
        fill(client, "s", 300, "g")
        client("XGROUP", "CREATE", "s", "h", "$", "ENTRIESREAD", "300")
        message = client("XADD", "s", "IDMP", "p", "1", "*", "n", "301")
        client("XREADGROUP", "GROUP", "g", "c", "COUNT", "250", "STREAMS", "s", ">")
        client("XREADGROUP", "GROUP", "g", "d", "COUNT", "10", "NOACK", "STREAMS", "s", ">")
        client("XREADGROUP", "GROUP", "g", "c", "COUNT", "5", "STREAMS", "s", "0")
        client("XCLAIM", "s", "g", "e", "0", "7-0", "8-0")
        client("XNACK", "s", "g", "FAIL", "IDS", "1", "9-0")
        client("XACK", "s", "g", "10-0", "11-0")
        client("XDEL", "s", "12-0", "300-0")
        client("XTRIM", "s", "MAXLEN", "~", "150")
        client("XAUTOCLAIM", "s", "g", "e", "0", "-", "COUNT", "3")
        client("RENAME", "s", "t")
        before = everything(client, "t")
        with pytest.raises((Closed, ConnectionError)):
            client("SHUTDOWN")
    assert server.wait_for_exit() == 0
    server.start()
    with server.client() as client:
        after = everything(client, "t")
        assert after[:after.index(b"iids-added")] == before[:before.index(b"iids-added")]
        assert after[after.index(b"entries"):] == before[before.index(b"entries"):]
        assert client("XADD", "t", "IDMP", "p", "1", "*", "n", "301") == message


def test_idmp_records_of_an_idle_stream_expire(new_server):
    """Redis 8.8.0 frees them in the background, on each server by itself, and does not count such streams in `subexpiry`."""
    server = new_server(shards=3)
    client, replica = server.client(), start_replica(new_server, server, program=server.program)
    wait_for_replicas(client)
    client.pipeline("XADD kept IDMP p m * f v", "XADD s * f v", "XCFGSET s IDMP-DURATION 1")
    client.pipeline(*(f"XADD s IDMP p{i % 300} m{i} MAXLEN 10 * f v" for i in range(900)), "COPY s copy", "COPY s t", "RENAME t renamed")
    retried = "redis.call('XADD', KEYS[1], 'IDMP', 'q', 'm', 'MAXLEN', 10, '*', 'f', 'v') return redis.call('DBSIZE')"
    assert client("EVAL", retried, 1, "s") == 4
    assert client("RESTORE", "restored", 0, client("DUMP", "s")) == "OK"
    wait_for_replicas(client)
    assert client.pipeline("WATCH s", "BGSAVE")[0] == "OK"

    def tracked(node, key):
        info = node("XINFO", "STREAM", key)
        return [info[info.index(name) + 1] for name in (b"pids-tracked", b"iids-tracked", b"length")]

    for node in (client, replica):
        wait_until(lambda: all(tracked(node, key) == [0, 0, 10] for key in ("s", "copy", "renamed", "restored")))
        assert tracked(node, "kept") == [1, 1, 1] and node("MEMORY", "USAGE", "s") < 10000
        assert b"subexpiry=0" in node("INFO", "keyspace")
    assert client.pipeline("MULTI", "EXEC")[1] == []
