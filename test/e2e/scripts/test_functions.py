"""Functions across shards, restarts and servers. compat/scripts/functions.txt covers the command replies."""

import pytest

from support.resp import Error
from support.wait import let_time_pass, suspended, wait_until

WHO = "#!lua name=who\nredis.register_function('who', function(keys) return {%d, redis.call('incr', keys[1])} end)"
KEYS = [f"key{i}" for i in range(20)]


def library(name, value):
    return f"#!lua name={name}\nredis.register_function('{name}_f', function() return '{value}' end)"


def names(client):
    return sorted(entry[1] for entry in client("FUNCTION", "LIST"))


def test_a_loaded_library_is_visible_on_all_shards(server):
    """Once FUNCTION LOAD has replied, FCALL works for keys on any shard."""
    client, other = server.client(), server.client()
    for version in range(5):
        assert client("FUNCTION", "LOAD", "REPLACE", WHO % version) == b"who"
        assert [other("FCALL", "who", "1", key) for key in KEYS] == [[version, version + 1]] * len(KEYS)
    assert client("FUNCTION", "DELETE", "who") == "OK"
    assert {other("FCALL", "who", "1", key) for key in KEYS} == {"ERR Function not found"}


def test_a_library_logs_once_when_it_is_loaded(new_server):
    """As in Redis 8.8, although each shard runs the library's code again."""
    server = new_server(shards=4)
    client = server.client()
    client("FUNCTION", "LOAD", WHO % 0 + " redis.log(redis.LOG_WARNING, 'loading who')")
    wait_until(lambda: "loading who" in server.log())
    assert [client("FCALL", "who", "1", key) for key in KEYS] == [[0, 1]] * len(KEYS)
    client("EVAL", "redis.log(redis.LOG_WARNING, 'all called')", 0)
    wait_until(lambda: "all called" in server.log())
    assert server.log().count("loading who") == 1


def test_pipeline_order_is_preserved(server):
    """Commands pipelined after FUNCTION LOAD see the library."""
    calls = [("FCALL", "who", "1", key) for key in KEYS]
    commands, expected = [], []
    for version in range(4):
        commands += [("FUNCTION", "LOAD", "REPLACE", WHO % version), *calls]
        expected += [b"who", *([[version, version + 1]] * len(KEYS))]
    commands += [("FUNCTION", "FLUSH"), calls[0]]
    assert server.client().pipeline(*commands) == [*expected, "OK", "ERR Function not found"]


def test_undeclared_keys_are_accessible(server):
    """The keys may be on any shard; writes made before accessing them apply exactly once."""
    client = server.client()
    client("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('sum', function(keys, args)\n"
           "local sum = redis.call('incr', keys[1])\n"
           "for i = 1, 9 do sum = sum + redis.call('incr', args[1] .. i) end return sum end)")
    assert [client("FCALL", "sum", "1", "first", "other") for _ in range(3)] == [10, 20, 30]
    assert client.pipeline(*[("FCALL", "sum", "1", "first", "other")] * 3, ("GET", "first")) == [40, 50, 60, b"6"]


@pytest.mark.axes("before", "after")
@pytest.mark.parametrize("before, after", [(1, 1), (2, 2), (3, 2)])
def test_libraries_survive_a_restart(new_server, before, after):
    server = new_server(shards=before, args={"appendonly": "yes", "appendfsync": "always"})
    client = server.client()
    for name in ("gone", "old", "kept"):
        client("FUNCTION", "LOAD", library(name, 1))
    client("FUNCTION", "DELETE", "gone")
    payload = client("FUNCTION", "DUMP")
    client("FUNCTION", "LOAD", "REPLACE", library("old", 2))
    server.kill()
    client = server.start(shards=after).client()
    assert names(client) == [b"kept", b"old"]
    assert client("FCALL", "old_f", 0) == b"2"
    assert client("FUNCTION", "RESTORE", payload, "REPLACE") == "OK"
    client("FUNCTION", "LOAD", library("new", 1))
    server.kill()
    client = server.start().client()
    assert names(client) == [b"kept", b"new", b"old"]
    assert client("FCALL", "old_f", 0) == b"1"
    assert client("FUNCTION", "RESTORE", payload, "FLUSH") == "OK"
    server.kill()
    client = server.start().client()
    assert names(client) == [b"kept", b"old"]
    client("FUNCTION", "FLUSH")
    server.kill()
    assert names(server.start().client()) == []


@pytest.mark.parametrize("shards", [1, 3])
def test_function_writes_survive_a_restart(new_server, shards):
    """Includes calls inside a transaction and cross-shard calls."""
    server = new_server(shards=shards, args={"appendonly": "yes", "appendfsync": "always"})
    client = server.client()
    client("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('fill', function(keys, args)\n"
           "for i, key in ipairs(keys) do redis.call('rpush', key, args[1]) end end)")
    client("FCALL", "fill", len(KEYS), *KEYS, "a")
    assert client.pipeline(("MULTI",), *[("FCALL", "fill", "1", key, "b") for key in KEYS], ("EXEC",))[-1] == [None] * len(KEYS)
    server.kill()
    client = server.start().client()
    assert [client("LRANGE", key, 0, -1) for key in KEYS] == [[b"a", b"b"]] * len(KEYS)


def test_dump_payloads_round_trip_through_redis(server, redis_7):
    ours, theirs = server.client(), redis_7.client()
    theirs("FUNCTION", "FLUSH")
    try:
        for name in ("one", "two"):
            ours("FUNCTION", "LOAD", library(name, "x" * 100))
        assert theirs("FUNCTION", "RESTORE", ours("FUNCTION", "DUMP")) == "OK"
        assert names(theirs) == [b"one", b"two"]
        assert theirs("FCALL", "two_f", 0) == b"x" * 100
        payload = theirs("FUNCTION", "DUMP")
        assert ours("FUNCTION", "RESTORE", payload) in (f"ERR Library {name} already exists" for name in ("one", "two"))
        assert ours("FUNCTION", "RESTORE", payload, "FLUSH") == "OK"
        ours("FUNCTION", "DELETE", "one")
        ours("FUNCTION", "LOAD", "#!lua name=three\nredis.register_function('one_f', function() end)")
        assert ours("FUNCTION", "RESTORE", payload, "REPLACE") == "ERR Function one_f already exists"
        assert names(ours) == [b"three", b"two"]
    finally:
        theirs("FUNCTION", "FLUSH")


def test_time_in_which_the_server_does_not_run_is_not_counted_against_a_library(new_server):
    server = new_server(shards=1)
    client = server.client()
    client.send("FUNCTION", "LOAD", library("l", 1) + " redis.log(redis.LOG_WARNING, 'it has begun') for i = 1, 2e6 do end")
    wait_until(lambda: "it has begun" in server.log_since_start())
    with suspended(server):
        let_time_pass(0.5, "the limit of a load")
    assert client.reply() == b"l"


def test_loading_a_library_with_an_infinite_loop(new_server):
    client = new_server(shards=2).client()
    reply = client("FUNCTION", "LOAD", "#!lua name=l\nwhile true do end")
    assert reply == "ERR Error registering functions: ERR FUNCTION LOAD timeout" and isinstance(reply, Error)
    assert names(client) == []
    client("FUNCTION", "LOAD", library("l", 1))
    info = client("INFO", "memory")
    assert b"number_of_functions:1\r\n" in info and b"number_of_libraries:1\r\n" in info
