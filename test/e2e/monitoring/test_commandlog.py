"""COMMANDLOG. The values are those of Valkey 9.1.0, and those of the slowlog-entry directives of Redis 8.8.0."""

import pytest

from support.resp import encode
from support.wait import wait_for_info

pytestmark = pytest.mark.axes("own")

MIB = 1 << 20
KEYS = [f"k{n}" for n in range(8)]


def entries(client, kind):
    """Returns (value, arguments), oldest first, and empties the log."""
    found = [(value, args) for _, _, value, args, _, _ in client("COMMANDLOG", "GET", -1, kind) if args[0] != b"COMMANDLOG"]
    assert client("COMMANDLOG", "RESET", kind) == "OK"
    return found[::-1]


@pytest.fixture(params=[1, 4])
def own(request, new_server):
    return new_server(shards=request.param, args={"move-clients": "no"})


def test_large_requests_at_the_default_size(own):
    client = own.client()
    exact = b"x" * (MIB - len(encode("SET", "k0", b"x" * MIB)) + MIB)
    commands = [("SET", "k0", exact), ("HSET", "h", *range(100000)), ("MSET", *[word for key in KEYS for word in (key, "x" * 200000)])]
    client.pipeline("SET small v", ("SET", "k0", exact[1:]), *commands, "SET small v")
    found = entries(client, "large-request")
    assert [value for value, _ in found] == [len(encode(*command)) for command in commands] and found[0][0] == MIB
    assert found[0][1] == [b"SET", b"k0", b"x" * 128 + b"... (%d more bytes)" % (len(exact) - 128)]
    assert entries(client, "large-reply") == []


def test_large_replies_at_the_default_size(own):
    client, waiter = own.client(), own.client()
    size = len(b"$%d\r\n\r\n" % MIB) + MIB
    for key in KEYS:
        client.pipeline(("SET", key, "x" * MIB), ("SET", "part" + key, "x" * 200000))
    client.pipeline(*[f"GET {prefix}{key}" for key in KEYS for prefix in ("", "part")])
    assert sorted(entries(client, "large-reply")) == [(size, [b"GET", key.encode()]) for key in KEYS]
    client("MGET", *["part" + key for key in KEYS])
    ((value, args),) = entries(client, "large-reply")
    assert (value, args[0].upper()) == (4 + 8 * 200011, b"MGET")
    client.pipeline("MULTI", "GET k0", "STRLEN k1", "GET k2", "EXEC")
    client("EVAL", "return redis.call('get', KEYS[1])", 2, "k0", "k1")
    waiter.send("BLPOP", "q", 0)
    wait_for_info(client, "clients", "blocked_clients", 1)
    client("RPUSH", "q", "x" * MIB)
    waiter.read()
    assert [args[0] for _, args in entries(client, "large-reply")] == [b"GET", b"GET", b"EVAL", b"BLPOP"]


def test_small_thresholds_and_limits(own):
    client = own.client()
    assert client.pipeline("CLIENT SETNAME me", "CONFIG SET commandlog-request-larger-than 38 commandlog-reply-larger-than 17") == ["OK"] * 2
    for key in KEYS:
        client.pipeline(f"SET {key} 012345678", f"GET {key}", f"SET {key} 0123456789", f"GET {key}")
    assert client.do("COMMANDLOG GET 1 large-request")[0][5] == b"me"
    assert entries(client, "large-request") == [(38, [b"SET", key.encode(), b"0123456789"]) for key in KEYS]
    assert entries(client, "large-reply") == [(17, [b"GET", key.encode()]) for key in KEYS]
    client.pipeline("CONFIG SET commandlog-large-reply-max-len 2", *[f"GET {key}" for key in KEYS])
    assert client.do("COMMANDLOG LEN large-reply") == 2
    client.do("AUTH someone a-secret-that-is-long-enough")
    assert b"secret" not in repr(entries(client, "large-request")).encode()
    client.pipeline("CONFIG SET commandlog-request-larger-than -1", "COMMANDLOG RESET large-request", "SET k0 0123456789")
    assert client.do("COMMANDLOG LEN large-request") == 0


def test_the_slow_log_is_one_of_the_logs(new_server):
    client = new_server(args={"slowlog-entry-max-argc": 2, "slowlog-entry-max-string-len": 2}).client()
    client.pipeline("CONFIG SET commandlog-execution-slower-than 0", "SET abc d", "CONFIG SET slowlog-log-slower-than -1")
    assert client.do("COMMANDLOG GET -1 SLOW") == client.do("SLOWLOG GET -1")
    assert [b"SE... (1 more bytes)", b"... (2 more arguments)"] in [args for _, args in entries(client, "slow")]
    assert client.do("SLOWLOG LEN") == 0
    assert client.do("COMMANDLOG LEN x") == "ERR type should be one of the following: slow, large-request, large-reply"
    assert client.do("COMMANDLOG GET -2 slow") == "ERR count should be greater than or equal to -1"
    assert client.do("COMMANDLOG HELP")[0].startswith("COMMANDLOG")


def test_the_logs_keep_only_the_start_of_a_huge_name(new_server):
    """Redis 8.8 copies the whole name into each entry, so a client can fill the memory and then disconnect."""
    server = new_server(args={"slowlog-log-slower-than": 0})
    client, name = server.client(), b"x" * MIB
    for words in ["SETNAME"], ["SETINFO", "LIB-NAME"], ["SETINFO", "LIB-VER"]:
        assert client("CLIENT", *words, name) == "OK"
    assert client("AUTH", name, "wrong").startswith("WRONGPASS")
    assert client("SLOWLOG", "GET", 1)[0][5] == name[:1024]
    assert 4 * 1024 < len(repr(client("ACL", "LOG"))) < 6 * 1024
    assert client("CLIENT", "INFO").count(name) == 3
