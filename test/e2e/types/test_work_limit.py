"""Commands whose work is the product of their arguments and a value: they are cheap, or under command-work-limit."""

import functools
import operator
import random

import pytest

from support.memory import growth_below
from support.resp import info_dict
from support.wait import wait_until

pytestmark = pytest.mark.axes("private")

WORK_LIMIT = "ERR the command needs too much work; split it, or raise command-work-limit"
COPIES = 100001  # each case would take minutes if a repetition cost the size of its value


@pytest.fixture(params=[1, 4])
def private(request, new_server):
    return new_server(shards=request.param, args={"appendonly": "yes", "enable-debug-command": "yes"})


def test_repeated_sets_cost_nothing(private):
    """The replies are those of Redis 8.8."""
    client = private.client()
    client.pipeline(("SADD", "a", *[f"m{i}" for i in range(20000)]), ("SADD", "b", *[f"m{i}" for i in range(5, 20010)]))
    keys = ["a", *["b"] * COPIES]
    assert client("SUNIONSTORE", "d", *keys, "a") == 20010
    assert client("SINTERSTORE", "d", *keys, "a") == 19995
    assert client("SDIFFSTORE", "d", *keys) == 5
    assert client("SDIFFSTORE", "d", *keys, "a") == 0


def test_repeated_and_short_bitmaps_cost_nothing(private):
    client = private.client()
    client("SETRANGE", "long", (8 << 20) - 1, "x")
    client("MSET", *[word for i in range(20000) for word in (f"{{long}}{i}", "y")])
    assert client("BITOP", "XOR", "{long}d", *["long"] * COPIES, *[f"{{long}}{i}" for i in range(20000)]) == 8 << 20
    assert client("BITCOUNT", "{long}d") == 4


def test_bitop_with_repeated_keys(private, seed):
    """The operators are defined as in Redis 8.8's bitops.c."""
    client, rng = private.client(), random.Random(seed)
    values = {"a": rng.randbytes(9000), "b": rng.randbytes(9000), "c": rng.randbytes(5000), "d": b"x", "none": b""}
    client("MSET", *[word for key in "abcd" for word in (key, values[key])])
    fold = functools.reduce
    operators = {
        "AND": lambda n: fold(operator.and_, n), "OR": lambda n: fold(operator.or_, n), "XOR": lambda n: fold(operator.xor, n),
        "DIFF": lambda n: n[0] & ~fold(operator.or_, n[1:]), "DIFF1": lambda n: ~n[0] & fold(operator.or_, n[1:]),
        "ANDOR": lambda n: n[0] & fold(operator.or_, n[1:]),
        "ONE": lambda n: fold(operator.or_, (x & ~fold(operator.or_, n[:i] + n[i + 1:]) for i, x in enumerate(n))),
    }
    for name, compute in [*operators.items()] * 10:
        keys = rng.choices(rng.sample(list(values), rng.randint(1, 5)), k=rng.randint(2, 14))
        size = max(len(values[key]) for key in keys)
        expected = compute([int.from_bytes(values[key], "little") for key in keys]).to_bytes(size, "little")
        assert client.pipeline(("BITOP", name, "result", *keys), "GET result") == [size, expected or None], (name, keys)


def test_cms_merge_adds_the_weights_of_a_repeated_source(private):
    client = private.client()
    client.pipeline("CMS.INITBYDIM a 500000 1", "CMS.INITBYDIM b 500000 1", "CMS.INCRBY a x 2", "CMS.INCRBY b x 1")
    assert client("CMS.MERGE", "a", COPIES, *["a"] * COPIES) == "OK"
    assert client.do("CMS.MERGE a 6 b a b b a b WEIGHTS 5 1 2 -3 1 -1") == "OK"
    assert client("CMS.QUERY", "a", "x") == [4 * COPIES + 3]
    assert client("CMS.MERGE", "b", 2000, *["a"] * 2000, "WEIGHTS", *[1, -1] * 1000) == WORK_LIMIT
    assert client("CMS.QUERY", "b", "x") == [1]


def test_a_batch_for_a_large_top_k_is_not_refused(new_server):
    """Redis 8.8 documents no limit for TOPK.ADD. A long one becomes busy (test_busy_command.py)."""
    client = new_server(shards=1, args={"command-work-limit": "1"}).client()
    assert client.pipeline("TOPK.RESERVE k 20000", ("TOPK.ADD", "k", *range(100))) == ["OK", [None] * 100]


def test_a_batch_for_a_huge_top_k_ends_at_the_limit(private):
    """It cannot be killed. The items before the limit stay added, also in a replay. Source: LIMITS.md."""
    client = private.client()
    client.pipeline("TOPK.RESERVE k 100000", "CONFIG SET command-work-limit 1")
    assert client("TOPK.ADD", "k", *range(100)) == [None] * 21 + [WORK_LIMIT] * 79
    after = client("DUMP", "k")
    assert client.pipeline("DEBUG LOADAOF", "DUMP k") == ["OK", after]


REPEATED_INDEXES = "$" + ("[" + ",".join("0" * 60) + "]") * 2
LIMITED = {
    "tdigest": (["TDIGEST.CREATE s COMPRESSION 1000", ("TDIGEST.ADD", "s", *range(1000))], ("TDIGEST.MERGE", "k", 200, *"s" * 200), WORK_LIMIT),
    "json": (["JSON.SET k $ [[[]]]"], ("JSON.ARRAPPEND", "k", REPEATED_INDEXES, '"%s"' % ("x" * 200)), "ERR the path needs too many steps"),
}


@pytest.mark.parametrize("setup, command, error", [
    pytest.param(*LIMITED["tdigest"], id="tdigest"),
    pytest.param(*LIMITED["json"], id="json", marks=pytest.mark.not_with("flash", reason="a large value would move for each of 3,600 writes"))])
def test_the_limit_refuses_a_client_but_not_a_replay(private, setup, command, error):
    client = private.client()
    client.pipeline(*setup, "CONFIG SET command-work-limit 1")
    before = client("DUMP", "k")
    assert client(*command).startswith(error)
    assert client("DUMP", "k") == before
    client.pipeline("CONFIG SET command-work-limit 0", command, "CONFIG SET command-work-limit 1")
    after = client("DUMP", "k")
    assert after != before
    assert client.pipeline("DEBUG LOADAOF", "DUMP k") == ["OK", after]


@pytest.mark.parametrize("command, path, form", [("JSON.SET", "$[*].a", '"%s"'), ("JSON.MSET", "$[*].a", '"%s"'), ("JSON.MERGE", "$[*]", '{"a":"%s"}')])
def test_a_json_write_to_many_matches_needs_room_only_for_their_growth(new_server, command, path, form):
    """Redis 8.8 documents that it refuses writes only above maxmemory."""
    client = new_server(shards=1).client()
    assert client.pipeline(("JSON.SET", "k", "$", "[%s]" % ",".join(['{"a":0}'] * 500)), ("JSON.SET", "k", "$[*].a", '"%s"' % ("x" * 8000))) == ["OK"] * 2
    client("CONFIG", "SET", "maxmemory", int(info_dict(client("INFO", "memory"))["used_memory"]) + (1 << 20))
    assert client(command, "k", path, form % ("y" * 8000)) == "OK"
    assert client(command, "k", path, form % ("y" * 16000)).code == "OOM"


@pytest.mark.parametrize("setup, command", [
    (["JSON.SET k $ [[[]]]"], ("JSON.ARRAPPEND", "k", REPEATED_INDEXES, '"%s"' % ("x" * 15000))),
    ([("RPUSH", "l", *[1] * 3000), ("SET", "v1", "x" * 100000)], ("SORT", "l", "GET", "v*", "STORE", "k")),
], ids=["json", "sort"])
def test_what_repetitions_store_is_compared_with_maxmemory(new_server, setup, command):
    server = new_server(shards=1, args={"maxmemory": "8mb"})
    client = server.client()
    client.pipeline(*setup)
    with growth_below(server, 30 << 20):
        assert client(*command).startswith("OOM")


# ---- glob patterns; test/unit/core/ds/glob_test.c counts the work of the matcher ----

@pytest.mark.parametrize("command", ["KEYS", "SCAN 0 MATCH", "HSCAN h 0 MATCH", "PSUBSCRIBE x", "PUBSUB CHANNELS", "PUBSUB SHARDCHANNELS",
                                     "FUNCTION LIST LIBRARYNAME", "ARGREP a - + GLOB"])
def test_a_pattern_that_cannot_be_matched_in_linear_time_is_refused(client, command):
    assert client.do("HSET h f v") == 1
    assert "pattern is too complex" in client(*command.split(), "*" + "?" * 257 + "*")
    assert client("PING") == "PONG"


def test_long_patterns_that_are_linear_match(client):
    name = "x" * 700 + "y"
    client("SET", name, 1)
    for pattern in "*" + "?" * 255 + "y*", "*" + "x" * 600 + "y*", "*" + "[x]" * 600 + "y", "?" * 600 + "*":
        assert client("KEYS", pattern) == [name.encode()]


@pytest.mark.parametrize("kind", ["~", "%R~", "&"])
def test_an_acl_rule_with_such_a_pattern_changes_nothing(new_server, kind):
    client = new_server(shards=1).client()
    assert "pattern is too complex" in client("ACL", "SETUSER", "u", "on", kind + "*" + "?" * 257 + "*")
    assert client.do("ACL USERS") == [b"default"]


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_pubsub_channels_limits_the_work_of_a_long_pattern(new_server):
    server = new_server(shards=2, args={"command-work-limit": "1"})
    client, subscriber = server.client(), server.client()
    subscriber("SUBSCRIBE", *range(1000))
    assert "too much work" in client("PUBSUB", "CHANNELS", "[%s]" % ("7" * 10000))
    assert client("PUBSUB", "CHANNELS", "[%s]" % ("7" * 500)) == [b"7"]


def test_a_connection_may_have_any_number_of_patterns(new_server):
    """As in Redis 8.8.0. A message is compared only with the patterns that have its prefix."""
    server, patterns = new_server(shards=2, args={"command-work-limit": "1"}), [f"user:{n}:*:events" for n in range(1000)]
    subscriber, _ = subscribe_to_patterns(server, patterns, "other")
    assert server.client().do("PUBLISH user:7:web:events m") == 1 and subscriber.read()[1] == b"user:7:*:events"


def subscribe_to_patterns(server, patterns, channel):
    """Returns a client that is subscribed to the patterns, and one that is subscribed to the channel. Then lowers the limit."""
    by_pattern, by_name = server.client(), server.client()
    by_pattern.send("PSUBSCRIBE", *patterns)
    assert all(by_pattern.read()[2] == n + 1 for n in range(len(patterns)))
    by_name.pipeline(("SUBSCRIBE", channel), "SUBSCRIBE end")
    assert server.client().do("CONFIG SET command-work-limit 1") == "OK"
    return by_pattern, by_name


@pytest.mark.parametrize("shards", [1, 4])
def test_publish_limits_the_length_of_the_channel_times_the_patterns(new_server, shards):
    server, channel = new_server(shards=shards), "x" * 2000
    client, (_, by_name) = server.client(), subscribe_to_patterns(server, [f"*{n}*" for n in range(1000)], channel)
    publish = ("PUBLISH", channel, "m")
    replies = [client(*publish), client("EVAL", "return redis.pcall('PUBLISH', ARGV[1], 'm')", 0, channel),
               client.pipeline("MULTI", "SET a 1", "SET b 1", publish, "EXEC")[-1][-1]]
    assert all("too long for the number of subscribed patterns" in reply for reply in replies), replies
    assert client("PUBLISH", "end", "m") == 1 and by_name.read()[1] == b"end"
    assert client("PUBLISH", "x" * 1023 + "7", "m") == 1
    assert client.pipeline("CONFIG SET command-work-limit 9", publish) == ["OK", 1]


@pytest.mark.parametrize("start", ["a", "?"])
def test_patterns_that_fail_early_do_not_limit_a_channel(new_server, start):
    """As in Redis 8.8.0."""
    server, channel = new_server(shards=2), "a7:" + "x" * 2000
    subscribe_to_patterns(server, [f"{start}{n}:*" for n in range(1000)], channel)
    assert server.client()("PUBLISH", channel, "m") == 2


def test_the_event_of_a_very_long_key_skips_too_many_patterns(new_server):
    server, key = new_server(shards=2, args={"notify-keyspace-events": "K$"}), "x" * 2000 + "7"
    by_pattern, by_name = subscribe_to_patterns(server, [f"*x{n}*" for n in range(1000)], f"__keyspace@0__:{key}")
    assert server.client().pipeline(("SET", key, 1), "SET x7 1") == ["OK", "OK"]
    assert by_name.read()[2] == b"set" and by_pattern.read()[2] == b"__keyspace@0__:x7"
    wait_until(lambda: "Pattern subscribers have missed a message" in server.log())
