"""Values that expand to many times maxmemory do not take the server there."""

import concurrent.futures

import pytest

from support.memory import growth_below
from support.resp import Error, encode
from support.similar_values import AT_ONCE, MIB, has, records, stat, wait_for_stat, wait_until_it_fits, write
from support.wait import wait_until

COUNT = 160
VALUE = b"0123456789abcdef" * (MIB // 16)
APPEND_ALL = "for _, key in ipairs({}) do redis.call('APPEND', key, 'x') end return 1"


def start(new_server, shards, policy="noeviction", count=COUNT, value=VALUE):
    """Returns a server of 16 MiB with `count` compressed values, by default of 1 MiB, a client, and the keys."""
    server = new_server(shards=shards, args=AT_ONCE | {"maxmemory": "16mb", "maxmemory-policy": policy})
    client, keys = server.client(), [f"k:{i}" for i in range(count)]
    for key in keys:
        assert client("SET", key, value) == "OK"
    wait_for_stat(client, "compression_values", count)
    assert client("CONFIG", "SET", "compression-min-idle-seconds", 3600) == "OK"
    return server, client, keys


WRITES = {
    "pipeline": lambda keys: [("APPEND", key, "x") for key in keys],
    "multi": lambda keys: ["MULTI", *(("APPEND", key, "x") for key in keys), "EXEC"],
    "script": lambda keys: [("EVAL", APPEND_ALL.format("KEYS"), len(keys), *keys)],
    "undeclared": lambda keys: [("EVAL", APPEND_ALL.format("ARGV"), 0, *keys)],
    "global": lambda keys: ["MULTI", "DBSIZE", *(("APPEND", key, "x") for key in keys), "EXEC"],
}


@pytest.mark.own_shards("its maxmemory has no room for each of many shards to expand a value of its own")
@pytest.mark.axes("way")
@pytest.mark.parametrize("shards", [pytest.param(1, marks=pytest.mark.slow), 3])
@pytest.mark.parametrize("way", [way if way in ("multi", "undeclared") else pytest.param(way, marks=pytest.mark.slow) for way in WRITES])
def test_writes_to_many_large_values_stay_bounded_and_complete(new_server, way, shards):
    server, client, keys = start(new_server, shards)
    with growth_below(server, (96 if way == "undeclared" else 64) * MIB):  # an undo log may have 64 MiB
        replies = client.pipeline(*WRITES[way](keys))
    last = replies[-1] if isinstance(replies[-1], list) else []
    assert [reply for reply in replies + last if isinstance(reply, Error)] == []
    assert client.pipeline(*(("STRLEN", key) for key in keys)) == [MIB + 1] * COUNT
    wait_until_it_fits(client)


@pytest.mark.parametrize("shards", [pytest.param(1, marks=pytest.mark.slow), 3])
def test_a_command_that_would_expand_too_much_is_refused(new_server, shards):
    _, client, keys = start(new_server, shards, "allkeys-lru")
    reply = client("MGET", *keys)
    assert isinstance(reply, Error) and "Use fewer keys" in reply
    assert client("MGET", *keys[:4]) == [VALUE] * 4
    assert (client("DBSIZE"), stat(client, "evicted_keys")) == (COUNT, 0)


@pytest.mark.parametrize("shards", [pytest.param(1, marks=pytest.mark.slow), 3])
def test_a_pipeline_runs_at_the_pace_of_its_reader(new_server, shards):
    server, client, keys = start(new_server, shards, "allkeys-lru")
    reader = server.client()
    with growth_below(server, 48 * MIB):
        reader.send_raw(b"".join(encode("GET", key) for key in keys))
        wait_until(lambda: stat(client, "compression_hits"))
        for read in range(COUNT):
            assert stat(client, "compression_hits") < read + COUNT / 3
            assert reader.read() == VALUE
    assert (client("DBSIZE"), stat(client, "evicted_keys")) == (COUNT, 0)


READS = {
    "mget": lambda keys: [("MGET", *keys)],
    "get": lambda keys: [("GET", keys[0])],
    "multi": lambda keys: ["MULTI", *(("GET", key) for key in keys), "EXEC"],
    "lent": lambda keys: ["MULTI", ("MGET", *keys), "EXEC"],
    "script": lambda keys: [("EVAL", "return redis.call('MGET', unpack(KEYS))", len(keys), *keys)],
}


def receives(client, expected):
    """Returns whether these bytes arrive. Neither parsing nor keeping them lets many threads read as fast as the server sends."""
    at = 0
    while at < len(expected) and (part := client.sock.recv(min(MIB, len(expected) - at))) and expected.startswith(part, at):
        at += len(part)
    return at == len(expected)


@pytest.mark.own_shards("its maxmemory has no room for each of many shards to expand a value of its own")
@pytest.mark.axes("way")
@pytest.mark.parametrize("way", [way if way in ("mget", "lent") else pytest.param(way, marks=pytest.mark.slow) for way in READS])
def test_many_clients_take_turns_to_expand_large_values(new_server, way):
    """Scripts on all three shards at once can exceed so small a maxmemory (docs/guides/COMPATIBILITY.md), so they may not evict.
    The server admits another request if one runs for 100 ms. Each script reads only one value, so that it ends sooner even on a busy machine."""
    server, client, keys = start(new_server, 3, "noeviction" if way == "script" else "allkeys-lru")
    count = 1 if way in ("get", "script") else 4
    requests = [READS[way](keys[at:at + count]) for at in range(0, COUNT, count)]
    readers = [server.client() for _ in requests]
    before_array = {"multi": b"+OK\r\n" + b"+QUEUED\r\n" * count, "lent": b"+OK\r\n+QUEUED\r\n*1\r\n"}.get(way, b"")
    expected = b"$%d\r\n%s\r\n" % (MIB, VALUE) if way == "get" else before_array + encode(*[VALUE] * count)
    with concurrent.futures.ThreadPoolExecutor(len(readers)) as pool:
        for reader, commands in zip(readers, requests):
            reader.send_raw(b"".join(encode(*command) if isinstance(command, tuple) else encode(command) for command in commands))
        assert all(pool.map(lambda reader: receives(reader, expected), readers))
    assert (client("DBSIZE"), stat(client, "evicted_keys")) == (COUNT, 0)


@pytest.mark.axes("way", "command")
@pytest.mark.parametrize("way, command", [("mget", "RM 0 MATCH none*"), pytest.param("mget", "EXPIRE k:1 1000", marks=pytest.mark.slow),
                                          pytest.param("lent", "EXPIRE k:1 1000", marks=pytest.mark.slow)])
def test_a_command_does_not_wait_for_each_client_that_never_reads(new_server, way, command):
    """A reply counts as its client's memory once its lease has run out. So this memory tells for how many leases the command has waited."""
    server, client, keys = start(new_server, 3, count=16)
    for reader in [server.client() for _ in range(16)]:
        commands = [("PING",), *READS[way](keys)]
        reader.send_raw(b"".join(encode(*each) if isinstance(each, tuple) else encode(each) for each in commands))
        assert reader.sock.recv(7) == b"+PONG\r\n"
    assert not isinstance(client(*command.split()), Error)
    assert stat(client, "mem_clients_normal") < 8 * 16 * MIB


def test_a_script_borrows_compressed_values_without_stopping_the_shards(new_server):
    server = new_server(shards=3, args=AT_ONCE)
    client, keys = server.client(), [f"k:{i}" for i in range(20)]
    write(client, records(20))
    wait_for_stat(client, "compression_values", 20)
    stops = stat(client, "global_stops")
    assert client("EVAL", APPEND_ALL.format("ARGV"), 0, *keys) == 1
    assert stat(client, "global_stops") == stops
    assert has(client, [record + b"x" for record in records(20)])


def test_sort_keeps_its_expanded_values_while_it_borrows_more_keys(new_server):
    server = new_server(shards=3, args=AT_ONCE)
    client, values = server.client(), records(200)
    write(client, values)
    write(client, [b"%04d" % (200 - i) + value for i, value in enumerate(values)], "weight:")
    assert client("RPUSH", "ids", *range(200)) == client("SADD", "texts", *(f"{'x' * 40}{i}" for i in range(200))) == 200
    write(client, values, "x" * 40)
    wait_until(lambda: stat(client, "compression_values") >= 601)
    assert client("SORT_RO", "ids", "BY", "weight:*", "ALPHA", "GET", "k:*") == values[::-1]
    assert sorted(client("EVAL", "return redis.call('SORT', ARGV[1], 'ALPHA', 'GET', '*')", 0, "texts")) == sorted(values)
    assert server.terminate() == 0


@pytest.mark.axes("way")
@pytest.mark.parametrize("way", ["pipeline", "multi"])
def test_memory_stays_bounded_after_compression_is_turned_off(new_server, way):
    """A full server allows GETEX, as it does LPOP, although that makes the value plain."""
    server, client, keys = start(new_server, 3)
    assert client("CONFIG", "SET", "compression-enabled", "no") == "OK"
    commands = [("GETEX", key, "EX", 1000) for key in keys[:100]]
    for at in range(0, len(commands), 25):
        part = commands[at:at + 25]
        replies = client.pipeline(*part) if way == "pipeline" else client.pipeline("MULTI", *part, "EXEC")[-1]
        assert replies == [VALUE] * len(part)
    wait_until(lambda: stat(client, "used_memory") < 32 * MIB)
    assert client("DBSIZE") == COUNT


@pytest.mark.own_shards("bounds the sum of the shards' peaks of memory")
def test_values_that_a_transaction_moves_to_another_database_are_compressed_again(new_server):
    server, client, keys = start(new_server, 3)
    with growth_below(server, 64 * MIB):
        assert client.pipeline("MULTI", *(("MOVE", key, 1) for key in keys), "EXEC")[-1] == [1] * COUNT


def test_a_move_compresses_no_key_of_the_same_name_in_other_databases(new_server):
    client = new_server(shards=1, args=AT_ONCE | {"maxmemory": "128mb"}).client()
    keys = [f"k:{i}" for i in range(8)]
    assert set(client.pipeline(*(("SET", key, VALUE) for key in keys))) == {"OK"}
    wait_for_stat(client, "compression_values", 8)
    assert client("CONFIG", "SET", "compression-min-idle-seconds", 3600) == "OK"
    assert set(client.pipeline("SELECT 5", *(("SET", key, VALUE[:1000]) for key in keys), "SELECT 0")) == {"OK"}
    assert client.pipeline("MULTI", *(("MOVE", key, 1) for key in keys), "EXEC")[-1] == [1] * 8
    assert 4 <= stat(client, "compression_values") <= 8


def test_a_transaction_on_one_shard_can_turn_compression_on(new_server):
    """The transaction is planned for a server on which no request waits for a key, which stops being true half-way."""
    client = new_server(shards=1).client()
    replies = client.pipeline("MULTI", "RPUSH list 1 2", "CONFIG SET compression-enabled yes", ("EVAL", "return redis.call('MSET', 'w1', 9, 'w2', 8)", 0),
                              "SORT list BY w* GET w* STORE sorted", "LRANGE sorted 0 -1", "EXEC")
    assert replies[-1] == [2, "OK", "OK", 2, [b"8", b"9"]]
