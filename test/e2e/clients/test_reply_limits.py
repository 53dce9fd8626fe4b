"""Output limits cover every kind of reply, and a command stops building a reply that its client will never get.

Redis 8.8 closes a client whose reply passes client-output-buffer-limit, and still runs the rest of its transaction
(networking.c, closeClientOnOutputBufferLimitReached; tests/unit/obuf-limits.tcl)."""

import contextlib

import pytest

from support.memory import growth_below, has_sanitizer
from support.resp import Client, Closed, Error, encode, info_number
from support.wait import wait_until

LIMITS = {"client-output-buffer-limit": "normal 1mb 0 0", "maxmemory-clients": "4mb"}
GROWTH_BYTES_MAX = 40 << 20  # without the limits, each case takes more than twice this
SERIES = ["TS.ADD t 0 1.2345678", "TS.ADD t 3000000 2.345"]
EMPTY_BUCKETS = "TS.RANGE t - + AGGREGATION twa 1 EMPTY".split()
NESTED_ARRAYS = [("JSON.SET", "j", "$", "[" * 120 + "]" * 120)]
INDENTED = ("JSON.GET", "j", "INDENT", " " * 15000)
MANY = -(1 << 28)

CASES = {
    "time series": (SERIES, [EMPTY_BUCKETS]),
    "json text": (NESTED_ARRAYS, [INDENTED]),
    "json keys": ([("JSON.SET", "j", "$", '"%s"' % ("x" * 100000))], [("JSON.MGET", *["j"] * 3000, "$")]),
    "scores": (["ZADD z 1.5 a"], [("ZRANDMEMBER", "z", MANY, "WITHSCORES")]),
    "members": (["SADD s 1"], [("SRANDMEMBER", "s", MANY)]),
    "fields": (["HSET h a 1"], [("HRANDFIELD", "h", MANY, "WITHVALUES")]),
    "sort patterns": ([("RPUSH", "l", *[1] * 3000), ("SET", "v1", "x" * 100000)], [("SORT", "l", "GET", "v*")]),
    "nulls in a transaction": (["ARSET a 0 x"], ["MULTI", *["ARGETRANGE a 0 999999"] * 100, "EXEC"]),
    "keys in a transaction": ([("SET", "k" * 100000, 1)], ["MULTI", *["KEYS *"] * 1000, "EXEC"]),
    "rows of a query": (["FT.CREATE i SCHEMA t TAG", ("HSET", "h", "t", "x" * 400000)],
                        [("FT.AGGREGATE", "i", "*", "TIMEOUT", 0, "LOAD", 1, "@t", *[w for n in range(10) for w in ("APPLY", "@t", "AS", f"a{n}")])]),
    "clients in a transaction": ([("CLIENT", "SETNAME", "n" * 500000)], ["MULTI", *["CLIENT LIST"] * 200, "EXEC"]),
    "numbers of a script": ([], [("EVAL", "local t = 1 for i = 1, 25 do t = {t, t} end return t", 0)]),
}


@pytest.fixture(params=[1, 4])
def limited(request, new_server):
    return new_server(shards=request.param, args=LIMITS)


@pytest.mark.axes("limited")
@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("setup, commands", CASES.values(), ids=CASES.keys())
def test_a_reply_ends_at_the_limit(limited, resp, setup, commands):
    control, reader = limited.client(), limited.client(resp)
    assert not any(isinstance(reply, Error) for reply in control.pipeline(*setup))
    with growth_below(limited, GROWTH_BYTES_MAX), pytest.raises((Closed, ConnectionError)):
        reader.pipeline(*commands)
    assert control("PING") == "PONG"


@pytest.mark.axes("limited")
def test_a_transaction_that_loses_its_reply_still_writes(limited):
    control, reader = limited.client(), limited.client()
    control.pipeline(*SERIES)
    with pytest.raises((Closed, ConnectionError)):
        reader.pipeline("MULTI", "SET a 1", EMPTY_BUCKETS, "SET b 2", "SUNIONSTORE s none", "RPUSH c 3", "EXEC")
    assert control.pipeline("MGET a b", "LLEN c") == [[b"1", b"2"], 1]


@pytest.mark.axes("limited")
@pytest.mark.parametrize("setup, command", [(SERIES, EMPTY_BUCKETS), (NESTED_ARRAYS, INDENTED)], ids=["series", "json"])
def test_a_reply_to_a_script_ends_at_its_memory_limit(limited, setup, command):
    client = limited.client()
    client.pipeline(*setup, "CONFIG SET script-memory-limit 4mb")
    with growth_below(limited, GROWTH_BYTES_MAX):
        assert "the reply is too large for a script" in client("EVAL", "return redis.call(unpack(ARGV))", 1, command[1], *command)


@pytest.mark.axes("limited")
def test_the_keys_of_one_shard_end_at_the_memory_limit_of_a_script(limited):
    client = limited.client()
    client.pipeline(*[("SET", f"{{a}}{n:0100000}", 1) for n in range(30)], "CONFIG SET script-memory-limit 1mb")
    assert "the reply is too large for a script" in client("EVAL", "return #redis.call('KEYS', '*')", 0)


@pytest.mark.axes("limited")
def test_a_reply_over_a_limit_counts_as_the_error_that_its_reader_gets(limited):
    """In Redis 8.8.0, errorstats has each error reply once, under its first word, and nothing for a closed client."""
    client = limited.client()
    client.pipeline(*NESTED_ARRAYS, *[("SADD", "tag", *[f"{i + n:0200}" for n in range(100)]) for i in range(0, 20000, 100)])
    client.do("CONFIG SET script-memory-limit 1mb")
    with pytest.raises((Closed, ConnectionError)):
        limited.client().do("SUNION tag")
    for command in ("SUNION", "tag"), ("SMEMBERS", "tag"), INDENTED:
        assert client("EVAL", "return redis.call(unpack(ARGV))", 1, command[1], *command).code == "ERR"
    assert client.do("INFO errorstats").split()[2:] == [b"errorstat_ERR:count=3"]
    assert b"total_error_replies:3\r" in client.do("INFO stats")


@pytest.mark.axes("limited")
def test_a_script_reads_more_than_its_client_may_get(limited):
    """As in Redis 8.8.0. Magento's cache backend reads all members of a tag in a script, to delete their keys."""
    client = limited.client()
    client.pipeline("SETRANGE a 5999999 x", *[("SADD", "tag", f"{i:05000}") for i in range(2000)])
    for command, key, length in ("GET", "a", 6000000), ("SUNION", "tag", 2000), ("SMEMBERS", "tag", 2000):
        assert client("EVAL", f"return #redis.call('{command}', KEYS[1])", 1, key) == length


@pytest.mark.fails_with_many_shards("each shard gets a copy of a script's messages, and these pile up")
def test_the_messages_of_one_script_end_at_a_subscribers_limit(new_server):
    """Redis 8.8 also stops at the limit, because it checks after each message."""
    server = new_server(shards=1, args={"client-output-buffer-limit": "pubsub 128kb 0 0"})
    publisher, *subscribers = [server.client() for _ in range(41)]
    for subscriber in subscribers:
        subscriber("SUBSCRIBE", "news")
    with growth_below(server, GROWTH_BYTES_MAX / 2):
        publisher("EVAL", "for _ = 1, 600 do redis.call('PUBLISH', 'news', ARGV[1]) end", 0, "x" * 5000)
    assert all(subscriber.is_closed() for subscriber in subscribers)
    assert "client_output_buffer_limit_disconnections:40" in publisher("INFO", "stats").decode()


LONG = "x" * 100000


def repeated(call, *keys):
    """A script that makes 100 MB of calls with LONG."""
    return ("EVAL", f"for _ = 1, 1000 do redis.call({call}) end return 1", len(keys), *keys, LONG)


@pytest.mark.axes("limited")
def test_the_monitor_lines_of_one_script_end_at_the_limit(limited):
    client, *monitors = [limited.client() for _ in range(4)]
    for monitor in monitors:
        assert monitor("MONITOR") == "OK"
    with growth_below(limited, GROWTH_BYTES_MAX):
        assert client(*repeated("'ECHO', ARGV[1]")) == 1
        assert all(monitor.is_closed() for monitor in monitors)
    monitor = limited.client()
    assert monitor("MONITOR") == "OK" and client("ECHO", "later") == b"later"
    assert "later" in monitor.read()


@pytest.mark.axes("count", "call")
@pytest.mark.parametrize("call", ["'PUBLISH', 'news', ARGV[1]", "'INCR', KEYS[1] .. ''"], ids=["messages", "events"])
@pytest.mark.parametrize("count", [1, 4])
def test_the_large_messages_of_one_script_take_little_memory(new_server, count, call):
    """With several shards, the script holds its messages for as long as it can be rolled back."""
    server = new_server(shards=count, args={"client-output-buffer-limit": "pubsub 1mb 0 0", "notify-keyspace-events": "E$"})
    client, subscriber = server.client(), server.client()
    subscriber("PSUBSCRIBE", "*")
    with growth_below(server, GROWTH_BYTES_MAX):
        client.send(*repeated(call, LONG))
        assert client.reply(timeout=120) == 1  # an instrumented build takes many seconds to hash the long key so often
    assert subscriber.is_closed()
    assert client("GET", LONG) == (b"1000" if "INCR" in call else None)


def test_a_script_with_many_messages_delivers_each_once(new_server):
    server = new_server(shards=4)
    client, subscriber = server.client(), server.client()
    subscriber("SUBSCRIBE", "news")
    client("EVAL", "for i = 1, 120 do redis.call('PUBLISH', 'news', i .. ARGV[1]) end redis.call('PUBLISH', 'news', 'end')", 0, LONG)
    assert [subscriber.read()[2].rstrip(b"x") for _ in range(121)] == [b"%d" % i for i in range(1, 121)] + [b"end"]


@pytest.mark.axes("limited")
@pytest.mark.parametrize("by", ["w*", LONG + "*"], ids=["weight", "pattern"])
def test_sort_does_not_copy_a_long_weight_or_pattern_for_each_element(limited, by):
    client = limited.client()
    client.pipeline(("RPUSH", "l", *[1, 2] * 500), ("MSET", by[:-1] + "1", LONG + "b", by[:-1] + "2", LONG + "a"))
    with growth_below(limited, GROWTH_BYTES_MAX):
        assert client("SORT", "l", "BY", by, "ALPHA", "STORE", by[:-1] + "1") == 1000
    assert client("LRANGE", by[:-1] + "1", 499, 500) == [b"2", b"1"]


def receive(client, count):
    data = bytearray()
    while len(data) < count:
        data += client.sock.recv(count - len(data)) or pytest.fail("the server has closed the connection")
    return data


@pytest.mark.axes("item_count", "reader_count")
@pytest.mark.parametrize("shards, backend, item_count, reader_count",
                         [(1, "io_uring", 4000, 40), (8, "io_uring", 4000, 60), (1, "io_uring", 1000, 150), (1, "epoll", 1000, 150)],
                         ids=["queued", "from another shard", "short send", "short send with epoll"])
def test_a_client_that_stops_reading_holds_only_the_end_of_its_reply(new_server, tmp_path, shards, backend, item_count, reader_count):
    """The limits count only unsent bytes. Redis 8.8 frees each block of a reply once it is sent (networking.c, _writevToClient).
    A Unix socket takes at most about 250 kB, so the server still has the end of each reply."""
    path = str(tmp_path / "socket")
    server = new_server(shards=shards, backend=backend, args={"unixsocket": path})
    items = [b"%1000d" % i for i in range(item_count)]
    assert server.client()("RPUSH", "list", *items) == item_count
    reply, end_bytes = encode(*items), 300_000
    with contextlib.ExitStack() as stack:
        readers = [stack.enter_context(Client(path=path)) for _ in range(reader_count)]
        with growth_below(server, reader_count * len(reply) // 2):
            for reader in readers:
                reader.send("LRANGE", "list", 0, -1)
                assert receive(reader, len(reply) - end_bytes) == reply[:-end_bytes]
        assert all(receive(reader, end_bytes) == reply[-end_bytes:] for reader in readers)


@pytest.mark.slow
def test_the_end_of_an_unread_reply_does_not_keep_a_deleted_value_alive(new_server, tmp_path):
    path, value, end_bytes = str(tmp_path / "socket"), bytes(range(256)) * (1 << 18), 300_000
    server = new_server(shards=1, args={"unixsocket": path})
    client = server.client()
    assert client("SET", "key", value) == "OK"
    with Client(path=path) as reader:
        reader.send("GET", "key")
        receive(reader, len(b"$%d\r\n" % len(value)) + len(value) - end_bytes)
        before = info_number(client, "allocator_allocated")
        assert client("DEL", "key") == 1
        wait_until(lambda: info_number(client, "allocator_allocated") < before - len(value) // 2 or has_sanitizer())
        assert receive(reader, end_bytes) == value[-end_bytes:]
