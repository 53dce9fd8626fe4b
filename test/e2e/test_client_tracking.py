"""Client-side caching: nobody keeps a value that has changed, whatever shard the key and the client are on."""

import random
import threading

import pytest

from support.resp import Push, info_dict
from support.wait import wait_until

pytestmark = pytest.mark.smoke


class Cache:
    """A client that caches what it reads, as libraries do: it believes its cache until it is told otherwise."""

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
        """Takes in what the server has told until now."""
        self.client.send("PING")
        while isinstance(reply := self.client.read(), Push):
            self.note(reply)


@pytest.mark.parametrize("options", [(), ("BCAST",)], ids=["read", "broadcast"])
def test_no_cache_keeps_an_old_value(server, seed, options):
    keys = [b"k%d" % i for i in range(12)]
    caches = [Cache(server, *options) for _ in range(3)]
    writers = [server.client() for _ in range(2)]
    stop = threading.Event()

    def write(client, number):
        chance = random.Random(seed + number)
        while not stop.is_set():
            key = chance.choice(keys)
            command = chance.choice([("SET", key, chance.random()), ("DEL", key), ("APPEND", key, "x"),
                                     ("MSET", key, chance.random(), chance.choice(keys), 1), ("RENAMENX", key, chance.choice(keys)),
                                     ("FLUSHALL",) if chance.random() < 0.1 else ("DEL", key)])
            client(*command)

    threads = [threading.Thread(target=write, args=(client, i)) for i, client in enumerate(writers)]
    for thread in threads:
        thread.start()
    chance = random.Random(seed)
    for _ in range(60):
        for cache in caches:
            cache.read(*chance.sample(keys, 6))
    stop.set()
    for thread in threads:
        thread.join()
    true = dict(zip(keys, writers[0]("MGET", *keys)))
    for cache in caches:
        wait_until(lambda: cache.listen() or all(true[key] == value for key, value in cache.kept.items()), 5)


@pytest.mark.parametrize("target_resp", [2, 3])
def test_redirect(server, target_resp):
    """What changes is told to another connection, on whatever shard it lives; in RESP2 as a message of a channel."""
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
        told = target.read()
        assert told == ([b"message", b"__redis__:invalidate", [b"k"]] if target_resp == 2 else [b"invalidate", [b"k"]])
        writer("FLUSHALL")
        assert target.read()[-1] is None


def test_a_redirection_that_breaks(server):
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


def test_the_table_has_a_limit(server):
    """Who knows a key that the server must forget is told, as if it had changed."""
    client, asker = server.client(3), server.client()
    asker("CONFIG", "SET", "tracking-table-max-keys", "20")
    client("CLIENT", "TRACKING", "ON")
    keys = {b"k%d" % i for i in range(200)}
    client.pipeline(*(("GET", key) for key in keys))
    info = info_dict(asker("INFO"))
    assert info["tracking_clients"] == "1"
    wait_until(lambda: int(info_dict(asker("INFO"))["tracking_total_keys"]) <= 20)  # one shard at a time looks after it
    known = int(info_dict(asker("INFO"))["tracking_total_keys"])
    assert 0 < known
    client("PING")
    told = [key for push in client.pushes for key in push[1]]
    assert len(told) == len(set(told)) == 200 - known and set(told) <= keys


@pytest.mark.parametrize("limit", [1, 5])
def test_a_lower_limit_of_the_table_counts_at_once(server, limit):
    client, asker = server.client(3), server.client()
    client("CLIENT", "TRACKING", "ON")
    keys = {b"k%d" % i for i in range(30)}
    client.pipeline(*(("GET", key) for key in keys))
    asker("CONFIG", "SET", "tracking-table-max-keys", limit)
    told = {client.read()[1][0] for _ in range(len(keys) - limit)}
    assert told < keys
    assert info_dict(asker("INFO"))["tracking_total_keys"] == str(limit)


def test_nobody_is_told_of_his_own_changes_if_he_says_so(server):
    """Also by a transaction that holds all shards."""
    client, writer = server.client(3), server.client()
    client("CLIENT", "TRACKING", "ON", "BCAST", "NOLOOP")
    client.pipeline(("MULTI",), *(("SET", f"k{i}", "v") for i in range(12)), ("INFO", "server"), ("EXEC",))
    writer("SET", "other", "v")
    assert client.read() == Push([b"invalidate", [b"other"]])


def test_keys_that_expire_are_told(server):
    client = server.client(3)
    client("CLIENT", "TRACKING", "ON")
    assert client.pipeline("MULTI", "SET expiring v PX 50", "GET expiring", "EXEC")[-1] == ["OK", b"v"]
    assert (client.pushes or [client.read()])[0] == Push([b"invalidate", [b"expiring"]])


def test_what_must_go_for_a_command_is_told_before_its_reply(server):
    client = server.client(3)
    keys = [b"volatile:%d" % i for i in range(8)]
    client("CLIENT", "TRACKING", "ON")
    client("CONFIG", "SET", "maxmemory-policy", "volatile-random")
    client("CONFIG", "SET", "maxmemory", int(info_dict(client("INFO", "memory"))["used_memory"]) + 100_000)
    try:
        for key in keys:
            client("SETEX", key, 10000, "x")
            client("GET", key)
        client("SETBIT", "large", 1_600_000, 1)
        client("GETBIT", "large", 0)
        assert sorted(push[1][0] for push in client.pushes) == keys
    finally:
        client("CONFIG", "SET", "maxmemory", 0, "maxmemory-policy", "noeviction")


def test_broadcasts_tell_each_key_once_a_turn(server):
    client, writer = server.client(3), server.client()
    client("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "a", "PREFIX", "b")
    writer.pipeline(*(("INCR", f"{letter}{i % 3}") for i in range(30) for letter in "abc"))
    told = set()
    while len(told) < 6:
        push = client.read()
        assert sorted(push[1]) == push[1] and len({key[:1] for key in push[1]}) == 1
        told |= set(push[1])
    assert told == {b"%c%d" % (letter, i) for letter in b"ab" for i in range(3)}
    assert info_dict(writer("INFO"))["tracking_total_prefixes"] == "2"


@pytest.mark.parametrize("source, target", [("from{t}", "to{t}"), ("a", "b")])
def test_what_a_command_that_waited_did_is_told_behind_its_reply(server, source, target):
    client, writer = server.client(3), server.client()
    client("CLIENT", "TRACKING", "ON")
    writer("RPUSH", target, "x")
    assert client("LRANGE", target, 0, -1) == [b"x"]
    client.send("BLMOVE", source, target, "LEFT", "LEFT", 0)
    wait_until(lambda: info_dict(writer("INFO", "clients"))["blocked_clients"] == "1")
    writer("RPUSH", source, "y")
    assert client.read() == b"y"
    assert client.read() == Push([b"invalidate", [target.encode()]])
