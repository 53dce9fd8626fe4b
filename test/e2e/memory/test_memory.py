"""maxmemory: OOM errors, eviction and command atomicity."""

import pytest

from support.resp import Error, info_dict, used_memory
from support.wait import let_time_pass, wait_for_info, wait_until

# These tests are slow, so cover each shard count and backend without the full matrix.
pytestmark = pytest.mark.parametrize("server", [(1, "io_uring"), (2, "epoll"), (7, "io_uring")], indirect=True,
                                     ids=lambda pair: f"{pair[0]}-{pair[1]}")

VALUE = "x" * 1000


def limit_near_usage(client, extra):
    client("CONFIG", "SET", "maxmemory", used_memory(client) + extra)


def fill(client, prefix, count, options=()):
    """Writes `count` keys, none of which may be refused."""
    for first in range(0, count, 50):
        assert set(client.pipeline(*(("SET", f"{prefix}:{i}", VALUE, *options) for i in range(first, min(first + 50, count))))) == {"OK"}


def fill_until_refused(client, prefix, count):
    """Returns how many of the `count` keys were stored. After a refusal it lowers the limit, because a server that is only
    just full accepts writes again as soon as it frees an idle buffer."""
    for i in range(count):
        reply = client("SET", f"{prefix}:{i}", VALUE)
        if isinstance(reply, Error):
            assert reply.startswith("OOM command not allowed when used memory > 'maxmemory'"), reply
            assert client("CONFIG", "SET", "maxmemory", int(client("CONFIG", "GET", "maxmemory")[1]) - (1 << 20)) == "OK"
            return i
    return count


@pytest.fixture
def client(server):
    client = server.client()
    yield client
    client("CONFIG", "SET", "maxmemory", "0")
    client("CONFIG", "SET", "maxmemory-policy", "noeviction")


def test_noeviction_rejects_writes_and_allows_reads(client):
    limit_near_usage(client, 4 << 20)
    stored = fill_until_refused(client, "k", 20000)
    assert 1000 < stored < 20000
    assert client("GET", "k:0") == VALUE.encode()
    assert isinstance(client("SET", "another", VALUE), Error)
    assert isinstance(client("APPEND", "k:0", VALUE), Error)
    assert client("DEL", "k:0") == 1
    assert client("DBSIZE") == stored - 1
    client("FLUSHALL")
    assert client("SET", "k", "v") == "OK"


def test_a_cross_shard_command_is_rejected_atomically(client):
    limit_near_usage(client, 4 << 20)
    fill_until_refused(client, "k", 20000)
    keys = [f"new{i}" for i in range(16)]
    reply = client("MSET", *[word for key in keys for word in (key, VALUE)])
    assert isinstance(reply, Error) and reply.code == "OOM"
    assert client("EXISTS", *keys) == 0


@pytest.mark.slow
@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "allkeys-random"])
def test_eviction_keeps_memory_at_the_limit(client, policy):
    client("CONFIG", "SET", "maxmemory-policy", policy)
    limit_near_usage(client, 6 << 20)
    limit = int(client("CONFIG", "GET", "maxmemory")[1])
    fill(client, "k", 15000)
    assert client("DBSIZE") < 15000
    assert used_memory(client) < limit * 1.10 + (1 << 20)
    assert int(info_dict(client("INFO", "stats"))["evicted_keys"]) > 0


@pytest.mark.slow
@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"])
def test_volatile_policies_keep_keys_without_a_ttl(client, policy):
    client("CONFIG", "SET", "maxmemory-policy", policy)
    fill(client, "stays", 500)
    limit_near_usage(client, 5 << 20)
    fill(client, "goes", 12000, options=("EX", 10000))
    keys = [f"stays:{i}" for i in range(500)]
    assert client("EXISTS", *keys) == 500
    assert client("DBSIZE") < 12500


def test_lru_evicts_idle_keys_first(client):
    client("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    client("CONFIG", "SET", "maxmemory-samples", "10")
    hot = [f"hot:{i}" for i in range(50)]
    client("MSET", *[word for key in hot for word in (key, VALUE)])
    fill(client, "cold", 3000)
    limit_near_usage(client, 2 << 20)
    let_time_pass(2.1, "the LRU clock has a resolution of one second")
    client("MGET", *hot)
    fill(client, "new", 3000)
    assert client("DBSIZE") < 6050
    assert client("EXISTS", *hot) >= 45


def test_a_new_limit_evicts_without_waiting_for_a_write(client):
    client("SET", "k", VALUE)
    client("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    client("CONFIG", "SET", "maxmemory", "1")
    wait_until(lambda: client("DBSIZE") == 0)


def test_a_new_limit_is_enforced_before_the_next_command(client):
    fill(client, "k", 100)
    client("CONFIG", "SET", "maxmemory-policy", "allkeys-random")
    client("DEBUG", "PAUSE-CRON", 1)
    try:
        client("CONFIG", "SET", "maxmemory", "1")
        assert info_dict(client("INFO", "stats"))["evicted_keys"] != "0"
    finally:
        client("DEBUG", "PAUSE-CRON", 0)


def test_lazy_free_is_counted(client):
    client("CONFIG", "RESETSTAT")
    client("SADD", "small", "a")
    client("SADD", "large", *(f"member:{i}" for i in range(1000)))
    client("UNLINK", "small", "large")
    wait_until(lambda: info_dict(client("INFO", "memory"))["lazyfreed_objects"] != "0")


def flood(server, client):
    """Opens clients that request large replies and never read them, to fill memory with output buffers."""
    non_reading = [server.client() for _ in range(4)]
    for c in non_reading:
        c.send_raw(b"LINDEX big 0\r\n" * 60)
    wait_until(lambda: int(info_dict(client("INFO", "memory"))["mem_clients_normal"]) >= 20_000_000)
    return non_reading


def test_output_buffers_cause_key_eviction(server, client):
    """The list has no TTL, so it stays until all replies have been made from it."""
    fill(client, "k", 200, options=("EX", 1000))
    client("RPUSH", "big", "x" * 1_000_000)
    client("CONFIG", "SET", "maxmemory-policy", "volatile-random")
    limit_near_usage(client, 5_000_000)
    non_reading = flood(server, client)
    wait_until(lambda: info_dict(client("INFO", "stats"))["evicted_keys"] != "0")
    for c in non_reading:
        c.close()


def test_disconnect_releases_client_memory_immediately(server, client):
    client("RPUSH", "big", "x" * 1_000_000)
    before = used_memory(client)
    non_reading = flood(server, client)
    client("DEBUG", "PAUSE-CRON", 1)  # prevents a periodic recount
    try:
        for c in non_reading:
            c.close()
        wait_for_info(client, "clients", "connected_clients", 1)
        assert used_memory(client) < before + 5_000_000
    finally:
        client("DEBUG", "PAUSE-CRON", 0)
