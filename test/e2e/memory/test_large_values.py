"""Large values are shared instead of copied, and output limits act while a reply is built.

The memory bounds follow Redis 8.8.0 on the same input, as growth of the heaps over the server with its data."""

import contextlib
import random
import re

import pytest

from support.memory import growth_below
from support.resp import encode, info_number
from support.wait import wait_until

MB = 1 << 20
KEYS = ("b", "c", "d", "a")  # one in each quarter of the slots


@pytest.fixture(params=[(1, "io_uring"), (4, "epoll"), (16, "io_uring")], ids=lambda pair: f"{pair[0]}-{pair[1]}")
def fresh(request, new_server):
    """A server without free memory from earlier tests."""
    return new_server(shards=request.param[0], backend=request.param[1])


def client_field(control, number, field):
    return int(re.search(rf" {field}=(\d+)", control("CLIENT", "LIST", "ID", number).decode())[1])


def each_key(*command, count):
    return b"".join(encode(command[0], KEYS[i % 4], *command[1:]) for i in range(count))


def expect_disconnect(server, control, requests):
    client = server.client()
    number = client("CLIENT", "ID")
    client.pipeline(*[("EXISTS", key) for key in KEYS * 30])  # so that the server expects small replies
    client.send_raw(requests)
    wait_until(lambda: control("CLIENT", "LIST", "ID", number) == b"")


def test_unread_strings_take_no_memory(fresh):
    control = fresh.client()
    control("CONFIG", "SET", "client-output-buffer-limit", "normal 16mb 0 0")
    for key in KEYS:
        control("SETRANGE", key, MB, "x")
    gets = each_key("GET", count=600)
    with growth_below(fresh, 10 * MB):
        for requests in (gets, encode("MGET", *KEYS * 75), b"MULTI\r\n" + gets + b"EXEC\r\n"):
            expect_disconnect(fresh, control, requests)
    assert info_number(control, "client_output_buffer_limit_disconnections") == 3


def test_pipelined_reads_of_distinct_values_take_no_memory(fresh):
    """The client sends all requests before it reads a reply."""
    control, reader = fresh.client(), fresh.client()
    for i in range(48):
        control("SETRANGE", i, MB, i)
    with growth_below(fresh, 10 * MB):
        reader.send_raw(b"".join(encode("GET", i) for i in range(48)))
        wait_until(lambda: info_number(control, "keyspace_hits") > 0)
        for i in range(48):
            assert reader.read() == bytes(MB) + b"%d" % i


def test_maxmemory_clients_bounds_the_replies_of_all_shards(fresh):
    control = fresh.client()
    for key in KEYS:
        control("RPUSH", key, *["x" * 1000] * 1000)
    control("CONFIG", "SET", "maxmemory-clients", "16mb")
    with growth_below(fresh, 48 * MB):
        expect_disconnect(fresh, control, each_key("LRANGE", 0, -1, count=600))
    assert info_number(control, "evicted_clients") == 1


def test_values_that_replies_share_with_keys_are_not_memory_of_the_client(fresh):
    """Redis 8.8.0 serves GET, MGET and pipelines of strings that together exceed maxmemory-clients."""
    client, value, items = fresh.client(), bytes(MB) + b"x", [b"y" * 1000] * 20
    client.pipeline(*[("SETRANGE", key, MB, "x") for key in KEYS], ("RPUSH", "list", *items), "CONFIG SET maxmemory-clients 512kb")
    assert client("MGET", *KEYS) == [value] * len(KEYS)
    reads = [command for key in KEYS for command in (("GET", key), "LRANGE list 0 -1")]
    assert client.pipeline(*reads) == client.pipeline("MULTI", *reads, "EXEC")[-1] == [value, items] * len(KEYS)


def test_a_deleted_value_is_memory_of_the_client_that_has_not_read_it(fresh):
    control, reader = fresh.client(), fresh.client()
    control.pipeline(("SETRANGE", "k", 4 * MB, "x"), "CONFIG SET maxmemory-clients 1mb")
    reader.send("MGET", *["k"] * 20)
    reader.receive()
    assert info_number(control, "evicted_clients") == 0 and control("DEL", "k") == 1
    wait_until(lambda: info_number(control, "evicted_clients") == 1)


def test_a_reply_stops_growing_at_the_hard_limit(fresh):
    control = fresh.client()
    control("CONFIG", "SET", "client-output-buffer-limit", "normal 1mb 0 0")
    for key in KEYS:
        control("SET", key, "x" * 15000)
    control("SADD", "set", "x" * 200_000)
    with growth_below(fresh, 48 * MB):
        for requests in (
            encode("SRANDMEMBER", "set", -1000),
            encode("MGET", *KEYS * 3000),
            encode("SUNION", "set", "other") * 1000,
            b"MULTI\r\n" + b"SMEMBERS set\r\n" * 1000 + b"SET done 1\r\nEXEC\r\n",
            encode("EVAL", "local t, s = {}, string.rep('1', 2e5) for i = 1, 1000 do t[i] = {big_number = s} end return t", 0),
        ):
            expect_disconnect(fresh, control, requests)
    assert control("GET", "done") == b"1"


def test_a_dropped_reply_closes_the_client_although_the_limit_is_then_lifted(fresh):
    control, client = fresh.client(), fresh.client()
    control("CONFIG", "SET", "client-output-buffer-limit", "normal 1mb 0 0")
    control("SADD", "set", "x" * 10_000)
    lift_limit = ("CONFIG", "SET", "client-output-buffer-limit", "normal 0 0 0")
    assert client.pipeline("MULTI", "SRANDMEMBER set -1000", lift_limit, "SET done 1") == ["OK"] + ["QUEUED"] * 3
    client.send_raw(encode("EXEC") + encode("PING"))
    assert client.is_closed() and client.buffer == b""
    assert control("GET", "done") == b"1"


def test_readers_of_one_value_evict_nothing(fresh):
    control = fresh.client()
    control.pipeline(*[("SET", i, "x" * 1000) for i in range(3000)])
    control("SETRANGE", "big", 12 * MB, "x")
    control("CONFIG", "SET", "maxmemory", "128mb", "maxmemory-policy", "allkeys-lru", "hz", 100)
    with growth_below(fresh, 8 * MB):
        for _ in range(25):
            fresh.client().send("GET", "big")
        wait_until(lambda: info_number(control, "keyspace_hits") == 25)
        wait_until(lambda: info_number(control, "client_recent_max_output_buffer") > MB)
    assert control("SET", "one", "more") == "OK"
    assert control("DBSIZE") == 3002
    assert info_number(control, "mem_clients_normal") < 4 * MB
    control("DEL", "big")  # now the readers keep it alive
    wait_until(lambda: 11 * MB < info_number(control, "mem_clients_normal") < 20 * MB)


@pytest.mark.axes("command")
@pytest.mark.parametrize("command", [b"%s", b"MULTI\r\n%sEXEC\r\n"], ids=("plain", "multi"))
def test_a_value_exists_once_from_set_to_get(fresh, command):
    client = fresh.client()
    value = random.randbytes(MB + 1) * 48
    with growth_below(fresh, 48 * MB + 16 * MB):
        client.send_raw(command % encode("SET", "a", value) + b"GET a\r\n")
        while not isinstance(reply := client.read(), bytes):
            pass
    assert reply == value


def test_appending_to_a_large_string_does_not_copy_it(fresh):
    client = fresh.client()
    client("SETRANGE", "a", 33 * MB, "x")
    with growth_below(fresh, 16 * MB):
        for _ in range(8):
            client("APPEND", "a", b"y" * MB)
    assert client("GETRANGE", "a", 33 * MB - 1, 33 * MB + 1) == b"\0xy"


def test_subscribers_share_a_message(fresh):
    subscribers = [fresh.client(resp=2 + i % 2) for i in range(16)]
    for i, subscriber in enumerate(subscribers):
        subscriber.send(*(("SUBSCRIBE", "news") if i % 3 else ("PSUBSCRIBE", "n*")))
        subscriber.read()
    message = random.randbytes(6 * MB)
    with growth_below(fresh, 20 * MB):
        assert fresh.client()("PUBLISH", "news", message) == 16
        assert all(subscriber.read()[-1] == message for subscriber in subscribers[:4])


def test_a_length_header_reserves_nothing(fresh):
    control = fresh.client()
    before = info_number(control, "used_memory")
    with growth_below(fresh, 20 * MB):
        for client in [fresh.client() for _ in range(20)]:
            number = client("CLIENT", "ID")
            client.send_raw(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$500000000\r\n" + b"x" * 100)
            wait_until(lambda: client_field(control, number, "qbuf") == 100)
    assert info_number(control, "used_memory") - before < MB


def test_large_arguments_count_together_towards_the_query_limit(server):
    client = server.client()
    client("CONFIG", "SET", "client-query-buffer-limit", "1mb")
    with contextlib.suppress(ConnectionError):
        client.send("RPUSH", "list", *["x" * 400_000] * 3)
    assert client.is_closed()
    assert server.client()("EXISTS", "list") == 0


def random_step(rng, model):
    """Returns a command and its reply, and applies it to the model."""
    key, other = rng.sample(KEYS, 2)
    old, value = model[key], rng.randbytes(rng.choice((5, 16383, 16384, 32767, 32768, 70_000, 300_000)))
    command, reply, changes = rng.choice((
        (("GET", key), old, {}),
        (("GETRANGE", key, 2, -2), old[2:-1], {}),
        (("MGET", key, "none", other, key), [old, None, model[other], old], {}),
        (("ECHO", value), value, {}),
        (("EXISTS", value, *KEYS * 10), 40, {}),
        (("EVAL", "return redis.call('GETSET', KEYS[1], ARGV[1])", 2, key, other, value), old, {key: value}),
        (("SET", key, value, "GET", "EX", 1000), old, {key: value}),
        (("MSET", key, value, other, old), "OK", {key: value, other: old}),
        (("MSETEX", 2, key, value, other, old), 1, {key: value, other: old}),
        (("SETRANGE", key, 0, value[:3]), len(old), {key: value[:3] + old[3:]}),
        (("APPEND", key, "tail"), len(old) + 4, {key: old + b"tail"}),
        (("COPY", key, other, "REPLACE"), 1, {other: old}),
    ))  # fmt: skip
    model.update(changes)
    return command, reply


@pytest.mark.parametrize("appendonly", ("no", "yes"))
def test_unread_replies_keep_the_value_they_saw(fresh, appendonly, seed, long):
    """Requests are split at random, often next to the ends of an argument, and read only after all are sent."""
    rng, client = random.Random(seed), fresh.client()
    client("CONFIG", "SET", "appendonly", appendonly)
    model = dict.fromkeys(KEYS, b"start")
    steps = [(("SET", key, "start"), "OK") for key in KEYS]
    for _ in range(int(40 * long)):
        group = [random_step(rng, model) for _ in range(4)]
        if rng.random() < 0.3:
            group = [(("MULTI",), "OK"), *[(command, "QUEUED") for command, _ in group], (("EXEC",), [reply for _, reply in group])]
        steps += group
    control = fresh.client()
    for command, _ in steps:
        request = encode(*command)
        cut = rng.choice((rng.randrange(40), -rng.randrange(4), rng.randrange(len(request))))
        client.send_raw(request[:cut])
        if rng.random() < 0.5:
            control("DBSIZE")  # lets the server read the first part alone
        client.send_raw(request[cut:])
    for i, (command, reply) in enumerate(steps):
        is_equal = client.read() == reply
        assert is_equal, (i, command[0])


def test_bitop_reuses_a_destination_of_the_same_length(fresh):
    """Redis 8.8.0 allocates the result anew. A second block would cost a page fault for every 4 KiB."""
    client = fresh.client()
    client.pipeline(("SETRANGE", "{k}a", 40 * MB, "a"), "BITOP NOT {k}b {k}a", "EXPIRE {k}b 1000")
    with growth_below(fresh, 10 * MB):
        assert client.pipeline("BITOP XOR {k}b {k}a {k}b", "BITCOUNT {k}b", "TTL {k}b")[1:] == [8 * (40 * MB + 1), -1]


def test_bitop_does_not_change_a_reply_that_is_being_sent(fresh):
    """As in Redis 8.8.0."""
    replies = fresh.client().pipeline(("SETRANGE", "k", 8 * MB, "\0"), "GET k", "BITOP NOT k k", "GETRANGE k -1 -1")
    assert replies[1] == bytes(8 * MB + 1) and replies[3] == b"\xff"
