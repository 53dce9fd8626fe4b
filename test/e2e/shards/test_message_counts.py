"""Everyday commands involve only the shards that they need: messages per operation at 64 shards.

Run with -s to see the counts."""

import pytest

from applications.harness import APPLICATIONS, running
from support.counts import counting
from support.resp import info_dict
from support.server import Server
from support.wait import wait_for_blocked

pytestmark = pytest.mark.not_with("flash", reason="counts messages, to which a request that waits adds its own reply")

REPEATS = 200
UNDECLARED = "redis.call('incr', KEYS[1]) return redis.call('incr', ARGV[1])"
PUBLISHING = "redis.call('incr', KEYS[1] .. ':n') return redis.call('publish', 'news', 'x')"


@pytest.fixture(scope="module")
def many_shards():
    with Server(shards=64, backend="epoll", args={"key-placement-prefixes": "bull:*:"}) as server:
        yield server


@pytest.fixture
def client(many_shards):
    client = many_shards.client()
    client("FLUSHALL")
    yield client
    many_shards.close_clients()


@pytest.fixture
def subscribers(many_shards, client):
    """Two pattern subscribers on other shards; one matches."""
    for pattern in ("new*", "other:*"):
        many_shards.client()("PSUBSCRIBE", pattern)


def check_count(client, label, messages_max, commands, expected):
    """Repeats a pipeline whose last reply must satisfy `expected`."""
    with counting(client) as counted:
        for _ in range(REPEATS):
            assert expected(client.pipeline(*commands)[-1])
    print(f"{label}: {counted.messages / REPEATS:.1f} messages")
    assert not counted.stopped
    assert round(counted.messages / REPEATS) <= messages_max


def multi(*commands):
    return ["MULTI", *commands, "EXEC"]


def test_slow_log_entries_are_not_counted(client):
    client("CONFIG", "SET", "slowlog-log-slower-than", 0)
    check_count(client, "two slow commands", 4, ["SET a v", "SET b v"], lambda reply: reply == "OK")


def test_multi_with_set_and_publish(client, subscribers):
    """Two of the messages hold the reply until the subscriber's shard has sent the push."""
    check_count(client, "MULTI SET PUBLISH", 6, multi("SET k v", "PUBLISH news x"), lambda reply: reply == ["OK", 1])


def test_watched_multi_with_set_and_publish(client, subscribers):
    check_count(client, "WATCH, MULTI SET PUBLISH", 16, ["WATCH k", *multi("SET k v", "PUBLISH news x")],
                lambda reply: reply == ["OK", 1])


def test_script_that_publishes(client, subscribers):
    check_count(client, "script with PUBLISH", 16, [("EVAL", PUBLISHING, 1, "{q}")], lambda reply: reply == 1)


def test_multi_with_sadd_and_lpush(client):
    check_count(client, "MULTI SADD LPUSH", 5, multi("SADD queues default", "LPUSH queue:default job"),
                lambda reply: reply[1] > 0)


def test_tagged_script_after_the_same_script_borrowed_keys(client):
    with counting(client) as counted:
        client("EVAL", UNDECLARED, 1, "a", "b")
    assert counted.borrowers == 1
    check_count(client, "tagged script", 4, [("EVAL", UNDECLARED, 1, "{q}a", "{q}b")], lambda reply: reply > 0)


def test_function_on_a_large_value(client):
    client("FUNCTION", "LOAD", "REPLACE",
           "#!lua name=lib\nredis.register_function('push', function(keys) return redis.call('rpush', keys[1], 'x') end)")
    client("RPUSH", "large", *["x" * 1000] * 1000)
    check_count(client, "function on 1 MB", 4, ["FCALL push 1 large"], lambda reply: reply > 1000)
    check_count(client, "MULTI FCALL", 4, multi("FCALL push 1 large"), lambda reply: reply[0] > 1000)


def test_a_push_to_one_queue_of_a_blocked_pop_stops_no_shard(many_shards, client):
    with many_shards.client() as worker:
        before = info_dict(client("INFO", "stats"))["blocking_stops"]
        for queue in ("default", "low"):
            worker.send("BRPOP", "critical", "default", "low", 0)
            wait_for_blocked(many_shards, 1)
            client.pipeline("MULTI", f"SADD queues {queue}", f"LPUSH {queue} job", "EXEC")
            assert worker.reply() == [queue.encode(), b"job"]
        assert info_dict(client("INFO", "stats"))["blocking_stops"] == before


@pytest.mark.slow
@pytest.mark.skipif(not APPLICATIONS["BullMQ"].version(), reason="node or its packages are missing")
@pytest.mark.parametrize("queue", ["{tagged}", "prefixed"])
def test_bullmq_job(many_shards, client, queue):
    with running(APPLICATIONS["BullMQ"], many_shards.port, queue) as step:
        step("work", 20)  # each new connection sends INFO
        with counting(client) as counted:
            step("work", REPEATS)
    print(f"BullMQ {queue}: {counted.messages / REPEATS:.1f} messages")
    assert not counted.stopped
    assert counted.messages <= 20 * REPEATS
