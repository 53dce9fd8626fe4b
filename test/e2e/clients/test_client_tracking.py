"""CLIENT TRACKING: changed keys are invalidated regardless of the shards of the key and the client."""

import random

import pytest

from support import stall
from support.placement import client_on, keys_of
from support.resp import Push, info_dict, used_memory
from support.wait import let_time_pass, wait_until

pytestmark = pytest.mark.smoke


class Cache:
    """A client that caches each value it reads until it receives an invalidation."""

    def __init__(self, server, *options):
        self.client = server.client(3)
        self.kept = {}
        assert self.client("CLIENT", "TRACKING", "ON", *options) == "OK"

    def note(self, push):
        assert push[0] == b"invalidate"
        for key in push[1] if push[1] is not None else list(self.kept):
            self.kept.pop(key, None)

    def read(self, *keys):
        """Reads all keys in one pipeline."""
        for key in keys:
            self.client.send("GET", key)
        for key in keys:
            while isinstance(reply := self.client.read(), Push):
                self.note(reply)
            self.kept[key] = reply

    def listen(self):
        """Processes the pending invalidations."""
        self.client.send("PING")
        while isinstance(reply := self.client.read(), Push):
            self.note(reply)


@pytest.mark.parametrize("options", [(), ("BCAST",)], ids=["read", "broadcast"])
def test_no_cache_keeps_a_stale_value(server, seed, options):
    """The simulator's `tracking` workload explores the interleavings."""
    keys = [b"k%d" % i for i in range(12)]
    caches = [Cache(server, *options) for _ in range(3)]
    writer, rng = server.client(), random.Random(seed)
    for number in range(20):
        one, two = rng.sample(keys, 2)
        writer.send(*rng.choice([("SET", one, number), ("DEL", one), ("APPEND", one, "x"), ("MSET", one, number, two, number),
                                 ("RENAMENX", one, two), ("FLUSHALL",)]))
        for cache in caches:
            cache.read(*rng.sample(keys, 6))
        writer.reply()
        true = dict(zip(keys, writer("MGET", *keys)))  # after each write, because a later read would repair a stale value
        for cache in caches:
            wait_until(lambda: cache.listen() or all(true[key] == value for key, value in cache.kept.items()))


@pytest.mark.parametrize("target_resp", [2, 3])
def test_redirect(server, target_resp):
    """Invalidations go to another connection on any shard; in RESP2 as Pub/Sub messages."""
    for _ in range(8):
        client, target, writer = server.client(), server.client(target_resp), server.client()
        number = target("CLIENT", "ID")
        if target_resp == 2:
            target("SUBSCRIBE", "__redis__:invalidate")
        assert client("CLIENT", "TRACKING", "ON", "REDIRECT", number) == "OK"
        assert client("CLIENT", "GETREDIR") == number
        assert f" redir={number} ".encode() in client("CLIENT", "INFO")
        client("GET", "k")
        writer("SET", "k", "v")
        invalidated = target.read()
        assert invalidated == ([b"message", b"__redis__:invalidate", [b"k"]] if target_resp == 2 else [b"invalidate", [b"k"]])
        writer("FLUSHALL")
        assert target.read()[-1] is None


def test_broken_redirect(server):
    client, target, writer = server.client(3), server.client(3), server.client()
    number = target("CLIENT", "ID")
    client("CLIENT", "TRACKING", "ON", "REDIRECT", number)
    client("GET", "k")
    target.close()
    wait_until(lambda: len(bytes(writer("CLIENT", "LIST", "ID", number))) == 0)
    writer("SET", "k", "v")
    assert client.read() == Push([b"tracking-redir-broken", number])
    assert b"broken_redirect" in dict(client("CLIENT", "TRACKINGINFO"))[b"flags"]
    assert b" flags=tR " in client("CLIENT", "INFO")


def test_tracking_table_is_bounded(server):
    """Evicting a key from the tracking table invalidates it."""
    client, observer = server.client(3), server.client()
    observer("CONFIG", "SET", "tracking-table-max-keys", "20")
    client("CLIENT", "TRACKING", "ON")
    keys = {b"k%d" % i for i in range(200)}
    client.pipeline(*(("GET", key) for key in keys))
    info = info_dict(observer("INFO"))
    assert info["tracking_clients"] == "1"
    wait_until(lambda: int(info_dict(observer("INFO"))["tracking_total_keys"]) <= 20)  # one shard at a time enforces the limit
    known = int(info_dict(observer("INFO"))["tracking_total_keys"])
    assert 0 < known
    client("PING")
    invalidated = [key for push in client.pushes for key in push[1]]
    assert len(set(invalidated)) == 200 - known and set(invalidated) <= keys
    assert max(map(invalidated.count, keys)) <= 2  # one that overtakes a read may come again after it


@pytest.mark.parametrize("limit", [{"tracking-table-max-keys": 4000}, {"maxmemory": "16mb"}], ids=["keys", "memory"])
def test_the_keys_of_one_hash_tag_may_fill_the_whole_table(new_server, limit):
    """Redis 8.8.0 invalidates no key while the table is below its limit."""
    client = new_server(shards=4, args=limit).client(3)
    client("CLIENT", "TRACKING", "ON")

    def read(numbers):
        client.pipeline(*(("GET", f"{{tag}}{n:01000}") for n in numbers))
        return int(info_dict(client("INFO", "stats"))["tracking_total_keys"])

    assert read(range(3000)) == 3000
    assert 3000 < read(range(3000, 4500)) <= 4000


@pytest.mark.parametrize("limit", [1, 5])
def test_lowering_the_table_limit_applies_immediately(server, limit):
    client, observer = server.client(3), server.client()
    client("CLIENT", "TRACKING", "ON")
    keys = {b"k%d" % i for i in range(30)}
    client.pipeline(*(("GET", key) for key in keys))
    observer("CONFIG", "SET", "tracking-table-max-keys", limit)
    invalidated = {client.read()[1][0] for _ in range(len(keys) - limit)}
    assert invalidated < keys
    assert info_dict(observer("INFO"))["tracking_total_keys"] == str(limit)


def test_noloop_suppresses_own_invalidations(server):
    """Includes writes in a global transaction."""
    client, writer = server.client(3), server.client()
    client("CLIENT", "TRACKING", "ON", "BCAST", "NOLOOP")
    client.pipeline(("MULTI",), *(("SET", f"k{i}", "v") for i in range(12)), ("INFO", "server"), ("EXEC",))
    writer("SET", "other", "v")
    assert client.read() == Push([b"invalidate", [b"other"]])


def test_noloop_does_not_hide_a_change_from_later_clients_of_the_prefix(new_server):
    server = new_server(shards=1)
    first, writer, last = clients = [server.client(3) for _ in range(3)]
    for client in clients:
        assert client.do("CLIENT TRACKING ON BCAST" + " NOLOOP" * (client is writer)) == "OK"
    writer("SET", "k", "v")
    assert first.read() == last.read() == Push([b"invalidate", [b"k"]])


def test_expired_keys_are_invalidated(server):
    client = server.client(3)
    client("CLIENT", "TRACKING", "ON")
    assert client.pipeline("MULTI", "SET expiring v PX 50", "GET expiring", "EXEC")[-1] == ["OK", b"v"]
    assert (client.pushes or [client.read()])[0] == Push([b"invalidate", [b"expiring"]])


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
@pytest.mark.not_with("compress", reason="expects eviction or OOM, but its values fit when compressed")
def test_eviction_invalidations_precede_the_reply(server):
    client = server.client(3)
    keys = [b"volatile:%d" % i for i in range(8)]
    client("CLIENT", "TRACKING", "ON")
    client("CONFIG", "SET", "maxmemory-policy", "volatile-random")
    client("CONFIG", "SET", "maxmemory", int(info_dict(client("INFO", "memory"))["used_memory"]) + 100_000)
    try:
        for key in keys:
            client("SETEX", key, 10000, "x")
            client("GET", key)
        for end in range(500_000, 2_000_001, 500_000):  # so small a server would refuse a step of over 64 KiB
            client("SETBIT", "large", end, 1)
        client("GETBIT", "large", 0)
        assert sorted(push[1][0] for push in client.pushes) == keys
    finally:
        client("CONFIG", "SET", "maxmemory", 0, "maxmemory-policy", "noeviction")


def test_bcast_sends_each_key_once_per_loop_iteration(server):
    client, writer = server.client(3), server.client()
    client("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "a", "PREFIX", "b")
    writer.pipeline(*(("INCR", f"{letter}{i % 3}") for i in range(30) for letter in "abc"))
    invalidated = set()
    while len(invalidated) < 6:
        push = client.read()
        assert sorted(push[1]) == push[1] and len({key[:1] for key in push[1]}) == 1
        invalidated |= set(push[1])
    assert invalidated == {b"%c%d" % (letter, i) for letter in b"ab" for i in range(3)}
    assert info_dict(writer("INFO"))["tracking_total_prefixes"] == "2"


@pytest.mark.parametrize("source, target", [("from{t}", "to{t}"), ("a", "b")])
def test_invalidations_of_a_blocked_command_follow_its_reply(server, source, target):
    client, writer = server.client(3), server.client()
    client("CLIENT", "TRACKING", "ON")
    writer("RPUSH", target, "x")
    assert client("LRANGE", target, 0, -1) == [b"x"]
    client.send("BLMOVE", source, target, "LEFT", "LEFT", 0)
    wait_until(lambda: info_dict(writer("INFO", "clients"))["blocked_clients"] == "1")
    writer("RPUSH", source, "y")
    assert client.read() == b"y"
    assert client.read() == Push([b"invalidate", [target.encode()]])


@pytest.mark.parametrize("options", [(), ("BCAST",)], ids=["read", "broadcast"])
def test_a_flush_invalidates_a_blocked_read_that_was_served_just_before(new_server, options):
    """As in Redis 8.8, a null invalidation follows the reply. The client's shard runs the flush while the stream's owner is stopped."""
    server, (key,) = new_server(shards=2, args=stall.ARGS), keys_of(1, 2)
    client, writer, flusher = (client_on(server, 0, resp=3) for _ in range(3))
    flushed = Push([b"invalidate", None])
    client("CLIENT", "TRACKING", "ON", *options)
    client.send("XREAD", "BLOCK", 0, "STREAMS", key, 0)
    wait_until(lambda: info_dict(writer("INFO", "clients"))["blocked_clients"] == "1")
    with stall.stalled(server, 1):
        writer.send("XADD", key, "1-1", "field", "value")
        stall.settle(flusher)
        flusher.send("FLUSHDB", "ASYNC")
        assert client.read() == flushed
    while isinstance(reply := client.read(), Push):
        pass
    assert reply[0][0] == key.encode()
    assert client.read() == flushed


def test_tracked_names_do_not_displace_the_data(new_server):
    """Redis 8.8 limits only the number of tracked keys. The long names must not displace the short ones either."""
    server = new_server(shards=2, args={"maxmemory": "32mb", "maxmemory-policy": "allkeys-lru"})
    writer, reader, target = server.client(), server.client(), server.client()
    assert writer("SET", "kept", 1) == reader("CLIENT", "TRACKING", "ON", "REDIRECT", target("CLIENT", "ID")) == "OK"
    for first in range(0, 50_000, 1000):
        reader("MGET", *range(first, first + 1000))
    for number in range(64):
        assert reader("GET", b"%d" % number + b"x" * (1 << 20)) is None
    assert int(info_dict(writer("INFO", "stats"))["tracking_total_keys"]) >= 50_000
    assert writer.pipeline("SET other 1", "GET kept") == ["OK", b"1"]


def track_names(server, count, length):
    """Returns a client that has read this many missing keys."""
    reader = server.client(3)
    assert reader("CLIENT", "TRACKING", "ON") == "OK"
    for first in range(0, count, 500):
        reader("MGET", *(str(number).zfill(length) for number in range(first, min(first + 500, count))))
    return reader


@pytest.mark.axes("count", "length")
@pytest.mark.parametrize("shards", [1, 16])
@pytest.mark.parametrize("count, length", [(50_000, 1000), (50, 1 << 20)])
def test_a_lowered_maxmemory_drops_the_tracking_table_before_the_data(new_server, shards, count, length):
    """The reader is idle, so an invalidation of each key would stay in its output buffer."""
    server = new_server(shards=shards, args={"maxmemory": "256mb", "maxmemory-policy": "allkeys-lru"})
    writer, reader = server.client(), track_names(server, count, length)
    assert writer.pipeline("SET kept 1", "CONFIG SET maxmemory 32mb", "SET other 1")[:2] == ["OK", "OK"]
    wait_until(lambda: used_memory(writer) < 32 << 20)
    if shards == 1:  # otherwise one shard may evict before the others have heard of the new limit
        assert writer("MGET", "kept", "other") == [b"1", b"1"]
    while reader.read() != Push([b"invalidate", None]):
        pass


@pytest.mark.parametrize("shards", [1, 16])
def test_the_invalidation_of_a_dropped_table_precedes_later_replies(new_server, shards):
    reader = track_names(new_server(shards=shards), 20_000, 1000)
    assert reader("GET", "k") is None
    assert reader.pipeline("MULTI", "CONFIG SET maxmemory 32mb", "SET k 1", "EXEC", "PING")[3:] == [["OK", "OK"], "PONG"]
    assert Push([b"invalidate", None]) in reader.pushes


@pytest.mark.slow
def test_a_flush_frees_a_large_tracking_table(new_server):
    """Freeing this many entries in quadratic time would outlast the wait."""
    server = new_server(shards=1)
    writer = server.client()
    before = used_memory(writer)
    track_names(server, 400_000, 8).close()
    assert writer("FLUSHALL") == "OK"
    wait_until(lambda: used_memory(writer) < before + (4 << 20))


@pytest.mark.parametrize("owners", [(0,), (1,), (0, 1), (1, 0)], ids=str)
@pytest.mark.parametrize("options", [(), ("NOLOOP",)], ids=["default", "noloop"])
def test_a_blocked_read_is_invalidated_although_the_table_has_evicted_its_key(new_server, owners, options):
    """As in Redis 8.8, an invalidation follows the reply. The table has no room for these names, so it evicts them during the read."""
    server = new_server(shards=16, args={"maxmemory": "64mb"})
    client, writer = client_on(server, 0, resp=3), server.client()
    keys = [f"{{{keys_of(owner, 16)[0]}}}{'x' * (1 << 20)}".encode() for owner in owners]
    assert client("CLIENT", "TRACKING", "ON", *options) == "OK"
    client.send("XREAD", "BLOCK", 0, "STREAMS", *keys, *[0] * len(keys))
    wait_until(lambda: info_dict(writer("INFO", "clients"))["blocked_clients"] == "1")
    writer("XADD", keys[0], "1-1", "field", "value")
    while isinstance(client.read(), Push):
        pass
    assert writer("DEL", keys[0]) == 1
    while keys[0] not in client.read()[1]:
        pass


def test_a_blocked_read_is_invalidated_after_an_eviction_from_the_table_has_overtaken_it(new_server):
    """The client cannot know whether the table has also evicted the key of its read. Redis 8.8 evicts only between commands."""
    server = new_server(shards=1, args={"tracking-table-max-keys": 1})
    client, other = server.client(3), server.client(3)
    assert client.pipeline("CLIENT TRACKING ON", "GET old") == other.pipeline("CLIENT TRACKING ON", "GET old") == ["OK", None]
    client.send("XREAD", "BLOCK", 0, "STREAMS", "stream", 0)
    wait_until(lambda: info_dict(other("INFO", "clients"))["blocked_clients"] == "1")
    for i in range(300):
        other("GET", i)
    while client.read() != Push([b"invalidate", [b"old"]]):
        pass
    other("XADD", "stream", "1-1", "field", "value")
    while isinstance(client.read(), Push):
        pass
    assert client.read() == Push([b"invalidate", [b"stream"]])


def test_an_overlap_is_found_among_many_prefixes(new_server):
    """The error is that of Redis 8.8. Comparing all pairs would stall the shard for minutes."""
    client = new_server(shards=1).client()
    prefixes = [word for number in range(200_000) for word in ("PREFIX", f"{number}:")]
    reply = client("CLIENT", "TRACKING", "ON", "BCAST", *prefixes, "PREFIX", "abc", "PREFIX", "abd", "PREFIX", "ab", "PREFIX", "a")
    assert "Prefix 'abc' overlaps with another provided prefix 'ab'." in str(reply)


@pytest.mark.parametrize("write, use", [
    ("SET a v PX 1", "EXISTS a"),
    ("SET a v PX 1", "MGET a b c"),
    ("SET a v PX 1", "RENAMENX a b"),
    ("SET a v PX 1", "EVAL redis.call('persist',ARGV[1]) 0 a"),
    ("HSETEX a PX 1 FIELDS 1 f v", "HGET a f"),
    ("HSETEX a PX 1 FIELDS 1 f v", "EVAL redis.call('hgetex',KEYS[1],'fields',1,'f') 3 a b c"),
])
def test_noloop_does_not_hide_an_expiry_from_a_broadcast(new_server, write, use):
    """An expiry is not a write of the client whose command finds it: Redis 8.8.0 and Valkey 9.1.0 announce it."""
    cache = Cache(new_server(shards=4, args={"enable-debug-command": "yes"}), "BCAST", "NOLOOP")
    cache.client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", write)
    let_time_pass(0.003, "the TTL runs out")
    cache.client.send(*use.split())
    assert [b"invalidate", [b"a"]] in [cache.client.read(), cache.client.read()]


def names_until(client, last):
    """The names in the invalidations up to that of the key `last`."""
    names = []
    while last not in names:
        if isinstance(push := client.read(), Push):
            names += push[1]
    return sorted(names)


@pytest.mark.parametrize("rules, told", [
    ("~app:*", [b"app:0", b"app:1"]),
    ("%R~app:0 %W~app:1", [b"app:0"]),
    ("~app:0 (%R~session:*)", [b"app:0", b"session:0"]),
    ("~* db=0", [b"app:0", b"session:0"]),
    ("~app:* db=0 (~other:* db=1)", [b"app:0", b"other:1"]),
])
@pytest.mark.parametrize("shards", [1, 4])
def test_a_broadcast_names_only_keys_that_the_user_may_read(new_server, shards, rules, told):
    server = new_server(shards=shards)
    admin = server.client()
    assert admin.do(f"ACL SETUSER app on >password +@all ~last {rules}") == "OK"
    before, confined, after = (Cache(server, "BCAST").client for _ in range(3))
    assert confined("AUTH", "app", "password") == "OK"
    admin.pipeline("MULTI", "MSET app:0 v session:0 v", "SELECT 1", "MSET app:1 v other:1 v", "SELECT 0", "EXEC")
    admin.pipeline("SELECT 1", "MGET app:1 other:1", "SELECT 0", "MGET app:0 session:0")  # every owner has seen the change
    admin("SET", "last", "v")
    assert names_until(confined, b"last") == sorted([*told, b"last"])
    assert names_until(before, b"last") == names_until(after, b"last") == [b"app:0", b"app:1", b"last", b"other:1", b"session:0"]


@pytest.mark.parametrize("change", ["AUTH other password", "ACL SETUSER app resetkeys"])
def test_a_broadcast_is_not_lost_when_the_permission_ends(new_server, change):
    server = new_server(shards=1)
    client = Cache(server, "BCAST").client
    client.pipeline("ACL SETUSER app on >password +@all ~*", "ACL SETUSER other on >password +@all", "AUTH app password")
    client.send_raw(f"SET cached v\r\n{change}\r\n".encode())
    assert names_until(client, b"cached") == [b"cached"]
