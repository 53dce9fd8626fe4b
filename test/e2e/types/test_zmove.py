"""ZMOVE, BZMOVE and ZMOVEMEMBER. Source: the documentation and tests of Redis 8.12; not compared with a running server."""

import random

import pytest

from support.placement import keys_of
from support.replication import DEBUG, RawReplica, info, replicate_from
from support.wait import wait_for_info, wait_until

(A, NEAR), (B,), (C,) = keys_of(2, 3, 2), keys_of(0, 3), keys_of(1, 3)


@pytest.mark.parametrize("line, error", [
    ("ZMOVE a b MID", "syntax"), ("ZMOVE a b MIN COUNT", "syntax"), ("ZMOVE a b BYSCORE 1", "syntax"), ("ZMOVE a b BYSCORE x 2", "not a float"),
    ("ZMOVE a b MIN COUNT 0", "greater than 0"), ("BZMOVE a b BYSCORE 1 2 0", "syntax"), ("BZMOVE a b MIN -1", "negative"),
    ("ZMOVEMEMBER a b MEMBERS 0 x", "positive"), ("ZMOVEMEMBER a b MEMBERS 2 x", "must match"), ("ZMOVEMEMBER a b MEMBERS 1 x y", "syntax"),
    ("ZMOVEMEMBER a b NX XX MEMBERS", "syntax"), ("ZMOVEMEMBER a b NX MEMBERS 1 x XX", "not compatible"),
    ("ZMOVE a text BYSCORE 8 9", "WRONGTYPE"), ("BZMOVE text text MIN 0", "WRONGTYPE"), ("ZMOVEMEMBER text a MEMBERS 1 x", "WRONGTYPE")])
def test_an_error_moves_nothing(client, line, error):
    client.pipeline("ZADD a 1 x", "SET text v")
    assert error in client.do(line)
    assert client.pipeline("ZCARD a", "EXISTS b") == [1, 0]


def test_nothing_to_move_is_a_null_array(client, resp):
    client.pipeline("ZADD a 1 x", "SET text v")
    for line in "ZMOVE none text MIN", "ZMOVE a a MIN", "BZMOVE none none MIN 0", "BZMOVE none a MIN 0.001", "ZMOVEMEMBER a b XX MEMBERS 1 x":
        assert client.call_raw(*line.split())[1] == (b"*-1\r\n" if resp == 2 else b"_\r\n")
    assert client("DBSIZE") == 2


def test_random_moves_follow_a_model_and_replay(new_server):
    client, rng = new_server(shards=3, args=DEBUG | {"appendonly": "yes"}).client(resp=3), random.Random(1)
    sets = {A: {b"%d" % i: rng.randrange(40) / 4 for i in range(400)}, NEAR: {b"7": 99, b"x" * 70000: 3}, B: {b"": 1, b"8": 2}}
    for key, members in sets.items():
        client("ZADD", key, *(x for name, score in members.items() for x in (score, name)))

    def ordered(key):
        return sorted(map(list, sets[key].items()), key=lambda pair: pair[::-1])

    for _ in range(60):
        (source, dest), count, low = rng.sample(sorted(sets), 2), rng.choice([1, 3, 300]), rng.randrange(9)
        names, condition, pairs = [b"%d" % rng.randrange(12) for _ in range(6)], rng.choice(["NX", "XX"]), ordered(source)
        name, args, moved = rng.choice([
            ("ZMOVE", ["MIN", "COUNT", count], pairs[:count]), ("BZMOVE", ["MAX", 0.001, "COUNT", count], pairs[::-1][:count]),
            ("ZMOVE", ["BYSCORE", f"({low}", low + 4], [pair for pair in pairs if low < pair[1] <= low + 4]),
            ("ZMOVEMEMBER", ["MEMBERS", 6, *names, condition],
             [[n, sets[source][n]] for n in dict.fromkeys(names) if n in sets[source] and (n in sets[dest]) == (condition == "XX")])])
        assert client(name, source, dest, *args) == (moved or None)
        sets[dest].update((n, sets[source].pop(n)) for n, _ in moved)
    for _ in range(2):
        assert all(client("ZRANGE", key, 0, -1, "WITHSCORES") == ordered(key) for key in sets)
        assert client("DEBUG", "LOADAOF") == "OK"


def test_events_and_old_commands_for_replicas(new_server):
    server = new_server(shards=3, args={"notify-keyspace-events": "Kzg", "repl-diskless-sync-delay": 0})
    client, subscriber = server.client(), server.client()
    client.pipeline(f"ZADD {A} 1 x 2.5 y", f"ZADD {B} 1 x")
    replica = RawReplica(server)
    subscriber("PSUBSCRIBE", "*")
    assert client("ZMOVE", A, B, "MIN") == [[b"x", b"1"]] and client("ZMOVEMEMBER", A, B, "MEMBERS", 1, "y")
    assert [subscriber.read()[3] for _ in range(4)] == [b"zpopmin", b"zrem", b"del", b"zadd"]
    assert replica.writes(client) == ["SELECT 0", f"ZREM {A} x", "MULTI", f"ZREM {A} y", f"ZADD {B} 2.5 y", "EXEC"]


def block(server, client, *lines):
    waiters = [server.client() for _ in lines]
    for i, line in enumerate(lines):
        waiters[i].send(*line.split())
        wait_for_info(client, "clients", "blocked_clients", i + 1)
    return waiters


def test_blocked_moves_wake_each_other(new_server):
    server = new_server(shards=3)
    client = server.client()
    waiters = block(server, client, f"BZMOVE {A} {NEAR} MAX 0 COUNT 5", f"BZMOVE {NEAR} {B} MIN 0", f"BZPOPMIN {B} 0")
    client.do(f"ZADD {A} 1 x 2 y")
    assert [waiter.read() for waiter in waiters] == [[[b"y", b"2"], [b"x", b"1"]], [[b"x", b"1"]], [B.encode(), b"x", b"1"]]


@pytest.mark.parametrize("move, add", [("BLMOVE {} {} LEFT LEFT 0", f"RPUSH {A} x"), ("BZMOVE {} {} MIN 0", f"ZADD {A} 1 x")])
def test_no_command_overtakes_the_moves_that_a_global_transaction_wakes(new_server, move, add):
    """Redis 7.0.15 serves blocked clients directly after the EXEC. A BLMOVEM that lacks elements stays blocked."""
    server = new_server(shards=3, args=DEBUG | {"appendonly": "yes", "repl-diskless-sync-delay": 0})
    client, replica = server.client(), new_server(shards=2, args=DEBUG).client()
    replicate_from(replica, server.port)
    few, far = keys_of(1, 3, 2)[1], keys_of(0, 3, 2)[1]
    *waiters, _ = block(server, client, move.format(A, NEAR), move.format(NEAR, B), move.format(B, C), f"BLMOVEM {few} {far} LEFT LEFT 0 EXACTLY 2 BULK")
    replies = client.pipeline("MULTI", "SELECT 0", "DBSIZE", add, f"RPUSH {few} 1", "EXEC", f"DEL {A} {NEAR} {B}", f"EXISTS {C} {few}")
    assert replies[-2:] == [0, 2] and all(waiter.read() for waiter in waiters)
    wait_for_info(client, "clients", "blocked_clients", 1)
    digest = client("DEBUG", "DIGEST")
    wait_until(lambda: replica("DEBUG", "DIGEST") == digest)
    server.kill()
    assert server.start().client()("DEBUG", "DIGEST") == digest


def test_a_move_that_a_global_transaction_wakes_may_become_busy(new_server):
    server, count = new_server(shards=3), 60_000
    client = server.client()
    client.pipeline(("ZADD", NEAR, *(i // 2 for i in range(2 * count))), "CONFIG SET busy-reply-threshold 1")
    _waiter = block(server, client, f"BZMOVE {A} {B} MIN 0 COUNT {count}")
    client.pipeline("MULTI", "KEYS x", f"RENAME {NEAR} {A}", "EXEC")
    assert client("ZCARD", B) == count


def test_the_aof_does_not_repeat_a_long_key_name_for_every_few_members(new_server):
    client, key = new_server(args=DEBUG | {"appendonly": "yes"}).client(), "k" * 50_000
    client.pipeline(("ZADD", key, *range(4000)), ("ZMOVE", key, B, "MIN", "COUNT", 1999))
    assert int(info(client, "aof_current_size")) < 8 * len(key)
    assert client("DEBUG", "LOADAOF") == "OK" and client.pipeline(("ZCARD", key), ("ZCARD", B)) == [1, 1999]
