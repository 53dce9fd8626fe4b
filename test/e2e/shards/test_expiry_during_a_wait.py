"""A command on several shards has one time, which fits its place in the order, even if one shard is held up."""

import contextlib

import pytest
from support import stall
from support.placement import client_on, keys_of
from support.shard_streams import follow, node  # noqa: F401
from support.wait import wait_until

SHARDS, STALLED = 3, 2
(EARLY,), (LATE, OTHER) = keys_of(1, SHARDS), keys_of(STALLED, SHARDS, 2)


@pytest.fixture
def server(set_clock, new_server):
    return new_server(shards=SHARDS, args=stall.ARGS)


@contextlib.contextmanager
def outlasting_ttl(server, set_clock, *keys):
    """Gives the keys one deadline, and stalls a shard until after it. Yields a function that lets the other shards settle."""
    client, observer = client_on(server, 0), client_on(server, 1)
    assert client("MSETEX", len(keys), *(word for key in keys for word in (key, "v")), "EX", 1000) == 1
    with stall.stalled(server, STALLED):
        yield lambda: stall.settle(client, observer, client)
        set_clock(1001)


@pytest.mark.parametrize(
    "line, expected",
    [
        (f"MGET {EARLY} {LATE}", [b"v", b"v"]),
        (f"EXISTS {EARLY} {LATE}", 2),
        (f"TOUCH {EARLY} {LATE}", 2),
        (f"DEL {EARLY} {LATE}", 2),
        (f"UNLINK {EARLY} {LATE}", 2),
        ("KEYS *", [EARLY.encode(), LATE.encode()]),
    ],
    ids=["MGET", "EXISTS", "TOUCH", "DEL", "UNLINK", "KEYS"],
)
def test_a_command_sees_the_keys_that_a_later_one_finds_live(server, set_clock, line, expected):
    reader, renewer = client_on(server, 0), client_on(server, 1)
    with outlasting_ttl(server, set_clock, EARLY, LATE) as settle:
        reader.send(*line.split())
        settle()
        renewer("EXPIRE", EARLY, 100000)
    assert reader.reply() == expected


@pytest.mark.parametrize("line, expected", [(f"MGET {EARLY} {LATE}", [None, None]), ("KEYS *", [])], ids=["MGET", "KEYS"])
def test_keys_expire_together_if_an_earlier_command_finds_one_expired(server, set_clock, line, expected):
    first, second = client_on(server, 0), client_on(server, 0)
    with outlasting_ttl(server, set_clock, EARLY, LATE) as settle:
        first.send("GET", LATE)
        settle()
        second.send(*line.split())
        settle()
    assert (first.reply(), second.reply()) == (None, expected)


@pytest.mark.parametrize("write", [f"SET {OTHER} 1", f"EVAL redis.call('set',ARGV[1],1) 0 {OTHER}"], ids=["lent", "borrowed"])
def test_a_transaction_that_finds_a_watched_key_expired_is_aborted(server, set_clock, write):
    client, other = client_on(server, 0), client_on(server, 0)
    for _ in range(3):  # the server learns that the script has an undeclared key
        other.pipeline("MULTI", f"EXISTS {EARLY}", write, "EXEC")
    with outlasting_ttl(server, set_clock, EARLY) as settle:
        assert client.pipeline(f"WATCH {EARLY}", "MULTI", f"EXISTS {EARLY}", write)[0] == "OK"
        client.send("EXEC")
        settle()
    assert (reply := client.reply()) is None or reply[0] == 1


def test_a_key_that_had_expired_before_watch_aborts_nothing_on_a_replica(node):  # noqa: F811
    """The replica keeps the key until its primary deletes it."""
    primary = node(shards=1)
    replica = follow(node(SHARDS), primary)
    primary("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    primary("SET", EARLY, "v", "PX", 20)
    wait_until(lambda: replica("DBSIZE") == 1 and replica("EXISTS", EARLY) == 0)
    lent, borrowed = f"EVAL return(0) 2 {EARLY} {LATE}", f"EVAL \"return redis.call('EXISTS', ARGV[1])\" 0 {LATE}"
    for line in lent, *[borrowed] * 4:
        assert replica.pipeline(f"WATCH {EARLY}", "MULTI", line, "EXEC")[-1] == [0]
