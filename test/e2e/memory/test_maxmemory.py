"""maxmemory holds wherever a key lives, and traffic is not counted as memory. Expected values: Redis 8.8.0."""

import pytest

from support.placement import keys_of, shard_of
from support.resp import Error, encode, used_memory

pytestmark = pytest.mark.parametrize("server", [(n, io) for n in (1, 4, 16) for io in ("io_uring", "epoll")],
                                     indirect=True, ids=lambda pair: f"{pair[0]}-{pair[1]}")

MB = 1 << 20
VALUE = b"v" * 50000
PUSH = "return redis.call('RPUSH', KEYS[1], ARGV[1])"

# Each adds VALUE once. The keys a and b are on different shards.
WRITES = {
    "one key": lambda i: [("RPUSH", "a", VALUE)],
    "short request": lambda i: [("SETRANGE", f"{{a}}{i}", len(VALUE), "x")],
    "mset": lambda i: [("MSET", f"{{a}}{i}", VALUE, "b", 1)],
    "copy": lambda i: [("COPY", "{b}source", f"{{a}}{i}")],
    "multi": lambda i: [("MULTI",), ("SETRANGE", f"{{a}}{i}", len(VALUE), "x"), ("EXEC",)],
    "cross-shard multi": lambda i: [("MULTI",), ("RPUSH", "a", VALUE), ("INCR", "b"), ("EXEC",)],
    "script": lambda i: [("EVAL", PUSH, 1, "a", VALUE)],
    "cross-shard script": lambda i: [("EVAL", PUSH, 2, "a", "b", VALUE)],
    "script with new keys": lambda i: [("EVAL", "return redis.call('SETRANGE', KEYS[1], 50000, 'x')", 2, f"{{a}}{i}", f"{{b}}{i}")],
    "undeclared key": lambda i: [("EVAL", "return redis.call('RPUSH', 'a', ARGV[1])", 0, VALUE)],
}


def limit(client, policy, extra):
    maxmemory = used_memory(client) + extra
    assert client("CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", maxmemory) == "OK"
    return maxmemory


def errors(replies):
    return [reply for reply in replies if isinstance(reply, Error)]


@pytest.mark.parametrize("policy, depth", [("volatile-lru", 1), ("volatile-lru", 200), ("noeviction", 200)])
@pytest.mark.parametrize("kind", WRITES)
def test_writes_are_refused_when_nothing_can_be_evicted(server, kind, policy, depth):
    client = server.client()
    client("SET", "{b}source", VALUE)
    maxmemory = limit(client, policy, 2 * MB)
    replies = []
    for first in range(0, 200, depth):
        replies += client.pipeline(*(command for i in range(first, first + depth) for command in WRITES[kind](i)))
    assert maxmemory - MB < used_memory(client) < maxmemory + MB
    assert any("OOM" in error for error in errors(replies))


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_writes_that_waited_for_a_key_lock_are_refused(server, new_server, appendonly):
    client = new_server(shards=server.shards, backend=server.backend, args={"appendonly": appendonly}).client()
    client.pipeline(*[("SET", "b", 1)] * 200)
    maxmemory = limit(client, "noeviction", 2 * MB)
    client.pipeline(("RENAME", "b", "a"), *(("SETRANGE", "a", i * 60000, "x") for i in range(280)))
    assert used_memory(client) < maxmemory + 3 * MB
    assert client("DEL", "a") == 1


@pytest.mark.parametrize("other_tag", ["a", "b"])
def test_transactions_evict_on_the_shard_that_grows(server, other_tag):
    client = server.client()
    maxmemory = limit(client, "allkeys-lru", 4 * MB)
    client.pipeline(*(("SET", i, 1) for i in range(2000)))
    client.pipeline(*(command for i in range(100) for command in (
        ("MULTI",), ("SETRANGE", f"{{a}}{i}", 200000, "x"), ("SET", f"{{{other_tag}}}small{i}", 1), ("EXEC",))))
    assert client("EXISTS", *(f"{{a}}{i}" for i in range(100))) * 200000 < maxmemory + MB


def test_keys_of_another_shard_are_evicted_before_a_write_is_refused(server):
    client = server.client()
    client.pipeline(*(("SET", f"{{c}}{i}", VALUE, "EX", 1000) for i in range(80)))
    maxmemory = limit(client, "volatile-lru", MB)
    assert not errors(client("RPUSH", "a", VALUE) for _ in range(60))
    assert errors(client("RPUSH", "a", VALUE) for _ in range(100))
    assert client("DBSIZE") == 1
    assert used_memory(client) < maxmemory + MB


def test_deleting_a_key_admits_the_next_write(server):
    client = server.client()
    limit(client, "volatile-lru", MB)
    for key in "abcd":
        assert client("EVAL", "return redis.call('SET', KEYS[1], string.rep('x', ARGV[1]))", 1, key, MB + MB // 4) == "OK"
        assert client("SET", "other", 1).code == "OOM"
        client("DEL", key)


def test_a_deletion_admits_the_next_write_of_its_pipeline(server):
    """The first write runs at once and exceeds the limit. The read sends the rest to the owners, which run in parallel."""
    client = server.client()
    own = shard_of(client)
    (large,), (other,) = keys_of(own, server.shards), keys_of((own + 1) % server.shards, server.shards)
    commands = ("SET", large, "v" * 8000), ("GET", other), ("DEL", large), ("SET", other, 1)
    client.pipeline(*commands)
    limit(client, "noeviction", MB // 4)
    fillers = [i for i in range(300) if client("SET", i, "v" * 1000) == "OK"]

    def last_reply():
        """The client's buffers are counted anew at each tick. That can take the room away, even during the pipeline."""
        while errors((replies := client.pipeline(*commands))[:1]):
            while client("SET", other, 1) != "OK":
                client("DEL", fillers.pop())
            client("DEL", *(fillers.pop() for _ in range(3)))
        return replies[-1]

    assert len(fillers) < 300 and len(errors(last_reply() for _ in range(100))) < 20


def test_a_multi_queue_counts_until_it_is_discarded(server):
    client = server.client()
    limit(client, "noeviction", 2 * MB)
    client("MULTI")
    assert errors(client("SET", "a", VALUE) for _ in range(60))
    client("DISCARD")
    assert client("SET", "a", 1) == "OK"


@pytest.fixture
def cache(server):
    """A client of a cache with 8 MB to spare, which must keep all its keys."""
    client = server.client()
    client.pipeline(*(("SET", f"k{i}", "v" * 1000) for i in range(1000)), ("SET", "page", VALUE * 10))
    limit(client, "allkeys-lru", 8 * MB)
    return client


@pytest.mark.parametrize("tail", [b"", b"*1\r\n"])
def test_requests_that_arrive_in_pieces_evict_nothing(server, cache, tail):
    request = encode("SET", "page", VALUE * 10)
    for client in [server.client() for _ in range(60)]:
        client.send_raw(request[:-100])
        cache("PING")
        client.send_raw(request[-100:] + tail)
        assert client.read() == "OK"
    assert cache("DBSIZE") == 1001


def test_a_long_pipeline_evicts_nothing(cache):
    assert not errors(cache.pipeline(*[("SET", "page", VALUE)] * 1000))
    assert cache("DBSIZE") == 1001


def test_replies_that_were_read_evict_nothing(server, cache):
    cache("CONFIG", "SET", "hz", 500)
    for _ in range(60):
        assert server.client()("GET", "page") == VALUE * 10
    assert cache("DBSIZE") == 1001
