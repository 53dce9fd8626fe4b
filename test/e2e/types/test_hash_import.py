"""HIMPORT as documented for Redis 8.10: bulk creation of hashes whose field names are sent once."""

import pytest

from support.resp import Error

pytestmark = pytest.mark.smoke


def test_hashes_are_made_of_a_fieldset_and_values(client):
    assert client("HIMPORT", "PREPARE", "u", "name", "email", "age") == "OK"
    for i in range(20):  # on every shard
        assert client("HIMPORT", "SET", f"user:{i}", "u", f"n{i}", "", i) == "OK"
    for i in range(20):
        assert client("HMGET", f"user:{i}", "name", "email", "age") == [b"n%d" % i, b"", b"%d" % i]
        assert client("HLEN", f"user:{i}") == 3


def test_only_a_hash_is_replaced(client):
    client("HIMPORT", "PREPARE", "u", "a", "b")
    client("RPUSH", "k", "x")
    assert client("HIMPORT", "SET", "k", "u", 1, 2).code == "WRONGTYPE"
    assert client("LPOP", "k") == b"x"
    client("HSET", "k", "old", "x")
    client("EXPIRE", "k", 100)
    assert client("HIMPORT", "SET", "k", "u", 1, 2) == "OK"
    assert client("TTL", "k") == -1
    client("HSET", "k", "c", "3")
    client("HIMPORT", "SET", "k", "u", 4, 5)
    assert client("HLEN", "k") == 2 and client("HGET", "k", "a") == b"4"


def test_errors_change_nothing(client):
    client("HIMPORT", "PREPARE", "u", "a", "b")
    client("SET", "k", "v")
    assert client("HIMPORT", "SET", "k", "other", 1, 2) == Error("ERR no such fieldset")
    assert client("HIMPORT", "SET", "k", "u", 1).code == "ERR"
    assert client("HIMPORT", "SET", "k", "u", 1, 2, 3).code == "ERR"
    assert client("GET", "k") == b"v"
    assert client("HIMPORT", "PREPARE", "u", "x", "y", "x").code == "ERR"
    assert client("HIMPORT", "PREPARE", "u").code == "ERR"
    assert client("HIMPORT", "SET", "h", "u", 1, 2) == "OK"
    assert client("HGET", "h", "a") == b"1"


def test_fieldsets_belong_to_the_connection(server, client):
    other = server.client()
    client("HIMPORT", "PREPARE", "u", "a")
    client("HIMPORT", "PREPARE", "v", "b")
    client("HIMPORT", "PREPARE", "u", "c")
    assert other("HIMPORT", "SET", "k", "u", 1).code == "ERR"
    assert client("HIMPORT", "SET", "k", "u", 1) == "OK" and client("HGET", "k", "c") == b"1"
    assert client("HIMPORT", "DISCARD", "u") == 1 and client("HIMPORT", "DISCARD", "u") == 0
    assert client("HIMPORT", "SET", "k", "u", 1).code == "ERR"
    client("HIMPORT", "PREPARE", "u", "a")
    assert client("HIMPORT", "DISCARDALL") == 2 and client("HIMPORT", "DISCARDALL") == 0
    client("HIMPORT", "PREPARE", "u", "a")
    client("RESET")
    assert client("HIMPORT", "SET", "k", "u", 1).code == "ERR"


def test_order_is_preserved_in_pipelines_and_transactions(client):
    commands = [("HIMPORT", "PREPARE", "u", "a"), ("HIMPORT", "SET", "k1", "u", 1), ("MULTI",), ("HIMPORT", "SET", "k1", "u", 2),
                ("HIMPORT", "PREPARE", "u", "b", "c"), ("HIMPORT", "SET", "k2", "u", 3, 4), ("HIMPORT", "SET", "k3", "v", 5),
                ("EXEC",), ("HIMPORT", "DISCARD", "u"), ("HGETALL", "k1"), ("HMGET", "k2", "b", "c")]
    replies = client.pipeline(*commands)
    assert replies[7][:3] == ["OK", "OK", "OK"] and replies[7][3] == Error("ERR no such fieldset")
    assert replies[8] == 1 and replies[10] == [b"3", b"4"]
    assert client("HGET", "k1", "a") == b"2"


def test_scripts_do_not_see_the_fieldsets_of_the_connection(client):
    client("HIMPORT", "PREPARE", "u", "a")
    assert client("EVAL", "return redis.call('HIMPORT', 'SET', KEYS[1], 'u', '1')", 1, "k").code == "ERR"
    assert client("EXISTS", "k") == 0


def test_a_script_has_fieldsets_until_it_ends(client):
    """Source: the hash template tests of a port of Redis 8.10, by reading. The undeclared keys make the script run again."""
    body = """assert(redis.call('HIMPORT', 'DISCARDALL') == 0)
              redis.call('HIMPORT', 'PREPARE', 'u', 'b', 'a')
              for i = 1, 20 do redis.call('HIMPORT', 'SET', 'k' .. i, 'u', i, 'x') end
              return redis.call('HGETALL', 'k20')"""
    client("HIMPORT", "PREPARE", "u", "own")
    client("FUNCTION", "LOAD", "REPLACE", f"#!lua name=imports\nredis.register_function('import', function() {body} end)")
    for call in (("EVAL", body, 0), ("EVAL", body, 2, "k1", "k2"), ("FCALL", "import", 0)):
        assert client(*call) == [b"a", b"x", b"b", b"20"]
        assert client.pipeline("MULTI", call, "HIMPORT SET h u 1", "EXEC")[-1] == [[b"a", b"x", b"b", b"20"], "OK"]
        assert "no such fieldset" in client("EVAL", "return redis.call('HIMPORT', 'SET', 'k1', 'u', 1, 2)", 0)
    client("FUNCTION", "DELETE", "imports")


def test_the_fieldsets_of_a_script_are_limited(new_server):
    client = new_server(args={"script-memory-limit": "2mb"}).client()
    script = "for i = 1, 100 do redis.call('HIMPORT', 'PREPARE', i % ARGV[1], ARGV[2]) end"
    assert "script-memory-limit" in client("EVAL", script, 0, 100, "f" * 50000)
    assert client("EVAL", script, 0, 10, "f" * 50000) is None


def test_field_order_and_count_error_are_those_of_a_template(client):
    """Source: the hash template tests of a port of Redis 8.10, by reading."""
    client.pipeline("HIMPORT PREPARE t name id z ab", "HIMPORT SET h t 1 2 3 4")
    assert client.pipeline("HKEYS h", "HVALS h") == [[b"z", b"ab", b"id", b"name"], [b"3", b"4", b"2", b"1"]]
    assert client.do("HIMPORT SET h t 1") == "ERR value count does not match fieldset field count"


def test_imported_hashes_survive_a_restart(new_server):
    server = new_server(shards=2, args={"appendonly": "yes"})
    client = server.client()
    client("HIMPORT", "PREPARE", "u", "a", "b")
    for i in range(4):
        client("HSET", f"k{i}", "a", "x")
        client("HIMPORT", "SET", f"k{i}", "u", i, "w")
    assert server.terminate() == 0
    server.start()
    client = server.client()
    assert [client("HMGET", f"k{i}", "a", "b") for i in range(4)] == [[b"%d" % i, b"w"] for i in range(4)]
