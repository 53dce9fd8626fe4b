"""Blocking XREAD and XREADGROUP: what unblocks them and what they return."""

import time

import pytest

from support.replication import wait_for_replicas
from support.resp import Map
from support.wait import start_blocked

pytestmark = pytest.mark.smoke

KEYS = [f"stream:{i}" for i in range(8)]


def ids(reply):
    """Converts a RESP2 or RESP3 XREAD reply to {stream: [ids]}."""
    pairs = [list(pair) for pair in reply] if isinstance(reply, Map) else reply
    return {stream: [entry[0] for entry in entries] for stream, entries in pairs}


def test_all_readers_get_a_new_entry(server, client, resp):
    client("XADD", "s", "1-1", "a", "1")
    readers = [start_blocked(server, "XREAD", "BLOCK", "0", "STREAMS", "s", "$", resp=resp) for _ in range(4)]
    readers.append(start_blocked(server, "XREAD", "BLOCK", "0", "STREAMS", "s", "1-1", resp=resp))
    client("XADD", "s", "2-1", "a", "2")
    assert [ids(reader.reply()) for reader in readers] == [{b"s": [b"2-1"]}] * 5


def test_a_reader_of_several_streams_is_served_by_any(server, client):
    for key in KEYS:
        reader = start_blocked(server, "XREAD", "BLOCK", "0", "STREAMS", *KEYS, *["$"] * len(KEYS))
        client("XADD", key, "*", "a", "1")
        assert list(ids(reader.reply())) == [key.encode()]


ADD_TO_ALL = "for _, key in ipairs({}) do redis.call('XADD', key, '1-1', 'a', '1') end"


@pytest.mark.parametrize("way", ["transaction", "declared", "undeclared", "swap"])
@pytest.mark.parametrize("keys", [KEYS, [f"{{tag}}{key}" for key in KEYS]], ids=["apart", "together"])
def test_a_woken_reader_gets_all_its_ready_streams(server, client, keys, way):
    """A reader that keeps `$` for a stream until it gets an entry would never see the others."""
    reader = start_blocked(server, "XREAD", "BLOCK", "0", "STREAMS", *keys, *["$"] * len(keys))
    adds = [f"XADD {key} 1-1 a 1" for key in keys]
    client.pipeline(*{"transaction": ["MULTI", *adds, "EXEC"],
                      "declared": [f'EVAL "{ADD_TO_ALL.format("KEYS")}" {len(keys)} {" ".join(keys)}'],
                      "undeclared": [f'EVAL "{ADD_TO_ALL.format("ARGV")}" 0 {" ".join(keys)}'],
                      "swap": ["SELECT 1", *adds, "SWAPDB 0 1"]}[way])
    assert ids(reader.reply()) == {key.encode(): [b"1-1"] for key in keys}


@pytest.mark.parametrize("next_write", ["XDEL {} 1-1", "DEL {}", "XADD {} MAXLEN 1 1-2 a 2", "SET {} text"])
def test_a_reader_of_several_streams_gets_an_entry_that_the_next_command_removes(server, client, next_write):
    """Source: Redis 8.12.2."""
    reader = start_blocked(server, "XREAD", "BLOCK", "0", "STREAMS", *KEYS, *["$"] * len(KEYS))
    client.pipeline(f"XADD {KEYS[0]} 1-1 a 1", next_write.format(KEYS[0]))
    assert ids(reader.reply()) == {KEYS[0].encode(): [b"1-1"]}


@pytest.mark.parametrize("add", [["MULTI", "XADD {} 1-1 a 1", "EXEC"], [f'EVAL "{ADD_TO_ALL.format("KEYS")}" 1 {{}}']],
                         ids=["transaction", "script"])
def test_a_reader_of_several_streams_gets_the_entry_of_a_transaction_before_its_removal(server, client, add):
    """Source: Redis 8.12.2."""
    for key in KEYS:
        reader = start_blocked(server, "XREAD", "BLOCK", "0", "STREAMS", *KEYS, *["$"] * len(KEYS))
        client.pipeline(*[line.format(key) for line in add], f"DEL {key}")
        assert ids(reader.reply()) == {key.encode(): [b"1-1"]}


def test_a_reader_of_several_shards_gets_both_streams_that_a_transaction_adds_to_on_one(server, client):
    both = ["{tag}a", "{tag}b"]
    reader = start_blocked(server, "XREAD", "BLOCK", "0", "STREAMS", *both, *KEYS, *["$"] * (len(both) + len(KEYS)))
    client.pipeline("MULTI", *[f"XADD {key} 1-1 a 1" for key in both], "EXEC")
    assert ids(reader.reply()) == {key.encode(): [b"1-1"] for key in both}


def test_a_reader_on_a_replica_gets_all_streams_of_a_transaction(new_server):
    primary, replica = new_server(shards=4), new_server(shards=4)
    client = primary.client()
    replica.client()("REPLICAOF", "127.0.0.1", primary.port)
    wait_for_replicas(client, 1)
    assert client.pipeline("SET synced 1", "WAIT 1 0") == ["OK", 1]
    reader = start_blocked(replica, "XREAD", "BLOCK", "0", "STREAMS", *KEYS, *["$"] * len(KEYS))
    client.pipeline("MULTI", *[f"XADD {key} 1-1 a 1" for key in KEYS], "EXEC")
    assert ids(reader.reply()) == {key.encode(): [b"1-1"] for key in KEYS}


def test_entries_below_the_id_do_not_unblock(server, client):
    reader = start_blocked(server, "XREAD", "BLOCK", "0", "STREAMS", "s", "5-0")
    client("XADD", "s", "4-0", "a", "1")
    client("XADD", "s", "5-0", "a", "1")
    client("XADD", "s", "5-1", "a", "1")
    assert ids(reader.reply()) == {b"s": [b"5-1"]}


def test_timeout_returns_null(client):
    started_at = time.monotonic()
    assert client("XREAD", "BLOCK", "30", "STREAMS", "s", "$") is None
    assert time.monotonic() - started_at > 0.025


def test_reading_the_last_entry_returns_it_or_blocks(server, client):
    reader = start_blocked(server, "XREAD", "BLOCK", "0", "STREAMS", "s", "+")
    client("XADD", "s", "1-0", "a", "1")
    assert ids(reader.reply()) == {b"s": [b"1-0"]}
    client("XADD", "s", "2-0", "a", "1")
    assert ids(client("XREAD", "BLOCK", "0", "STREAMS", "s", "+")) == {b"s": [b"2-0"]}


def test_each_message_goes_to_one_consumer_of_a_group(server, client):
    client("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM")
    readers = [start_blocked(server, "XREADGROUP", "GROUP", "g", f"c{i}", "BLOCK", "0", "STREAMS", "s", ">") for i in range(3)]
    for i, reader in enumerate(readers):
        client("XADD", "s", f"{i + 1}-0", "a", "1")
        assert ids(reader.reply()) == {b"s": [f"{i + 1}-0".encode()]}
    assert [entry[1] for entry in client("XPENDING", "s", "g", "-", "+", "9")] == [b"c0", b"c1", b"c2"]


def make_group(client, *keys):
    client("DEL", *keys)
    for key in keys:
        client("XGROUP", "CREATE", key, "g", "$", "MKSTREAM")


def test_removing_a_group_unblocks_its_readers(server, client):
    def reader():
        make_group(client, "s", "t")
        return start_blocked(server, "XREADGROUP", "GROUP", "g", "c", "BLOCK", "0", "STREAMS", "s", "t", ">", ">")

    for command in (["XGROUP", "DESTROY", "t", "g"], ["DEL", "s"], ["FLUSHALL"], ["RENAME", "s", "u"]):
        other = reader()
        client(*command)
        assert other.reply().code == "NOGROUP", command
    other = reader()
    client("SET", "t", "v")
    assert other.reply().code == "WRONGTYPE"


def test_a_renamed_stream_serves_its_new_readers(server, client):
    make_group(client, "s", "t")
    reader = start_blocked(server, "XREADGROUP", "GROUP", "g", "c", "BLOCK", "0", "STREAMS", "t", ">")
    client("XADD", "s", "7-0", "a", "1")
    client("RENAME", "s", "t")
    assert ids(reader.reply()) == {b"t": [b"7-0"]}


def test_xnack_unblocks_a_claiming_reader(server, client):
    make_group(client, "s")
    client("XADD", "s", "1-0", "a", "1")
    client("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
    reader = start_blocked(server, "XREADGROUP", "GROUP", "g", "d", "BLOCK", "0", "CLAIM", "100000", "STREAMS", "s", ">")
    client("XNACK", "s", "g", "FAIL", "IDS", "1", "1-0")
    assert ids(reader.reply()) == {b"s": [b"1-0"]}
    assert client("XPENDING", "s", "g", "-", "+", "9")[0][1] == b"d"


def test_reaching_min_idle_time_unblocks_a_claiming_reader(server, client):
    keys = ("s", "t", "u")
    make_group(client, *keys)
    client("XADD", "s", "1-0", "a", "1")
    for among in (("s",), keys):
        client("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
        client("XCLAIM", "s", "g", "c", "0", "1-0")
        reply = server.client(2)("XREADGROUP", "GROUP", "g", "d", "BLOCK", "0", "CLAIM", "400", "STREAMS", *among, *">" * len(among))
        [[key, [[entry_id, _, idle_ms, _]]]] = reply
        assert (key, entry_id) == (b"s", b"1-0") and idle_ms >= 400
        assert client("XPENDING", "s", "g", "-", "+", "9")[0][1] == b"d"


@pytest.mark.parametrize("group, consumer", [("streams", "c"), ("g", "STREAMS")])
def test_a_pipeline_waits_for_a_reader_whose_names_look_like_options(client, group, consumer):
    """As in Redis 8.8.0."""
    for key in KEYS:
        client("XGROUP", "CREATE", key, group, "$", "MKSTREAM")
        read = ("XREADGROUP", "GROUP", group, consumer, "BLOCK", 1, "STREAMS", key, ">")
        assert client.pipeline(read, "PING", read, ("XADD", key, "1-1", "f", "v")) == [None, "PONG", None, b"1-1"]
