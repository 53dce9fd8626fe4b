"""A command on several shards has one time, which fits its place in the order, even if one shard is held up."""

import time

import pytest
from support import stall
from support.placement import client_on, keys_of
from support.shard_streams import follow, node  # noqa: F401
from support.wait import let_time_pass, wait_until

SHARDS, STALLED = 3, 2
(EARLY,), (LATE, OTHER) = keys_of(1, SHARDS), keys_of(STALLED, SHARDS, 2)


@pytest.fixture
def server(new_server):
    return new_server(shards=SHARDS, args=stall.ARGS)


def outlast_ttl(server, keys, act):
    """Gives the keys one deadline, calls act() before it, and stalls a shard until after it.

    Yields each time that this has been done. The last time, act() has ended before the deadline.
    """
    client, observer = client_on(server, 0), client_on(server, 1)
    for ttl_ms in (150 << doubling for doubling in range(8)):
        deadline_ms = int(time.time() * 1000) + ttl_ms
        client.pipeline("FLUSHALL", *(f"SET {key} v PXAT {deadline_ms}" for key in keys))
        with stall.stalled(server, STALLED):
            act(lambda: stall.settle(client, observer, client))
            is_in_time = time.time() * 1000 < deadline_ms - 1
            let_time_pass(max(0, (deadline_ms + 2) / 1000 - time.time()), "the TTL ends")
        yield
        if is_in_time:
            return
    pytest.fail("the server has never run the commands before the deadline")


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
def test_a_command_sees_the_keys_that_a_later_one_finds_live(server, line, expected):
    reader, renewer = client_on(server, 0), client_on(server, 1)

    def act(settle):
        reader.send(*line.split())
        settle()
        renewer("PEXPIRE", EARLY, 100000)

    replies = [reader.reply() for _ in outlast_ttl(server, [EARLY, LATE], act)]
    assert replies[-1] == expected


@pytest.mark.parametrize("line, expected", [(f"MGET {EARLY} {LATE}", [None, None]), ("KEYS *", [])], ids=["MGET", "KEYS"])
def test_keys_expire_together_if_an_earlier_command_finds_one_expired(server, line, expected):
    first, second = client_on(server, 0), client_on(server, 0)

    def act(settle):
        first.send("GET", LATE)
        settle()
        second.send(*line.split())
        settle()

    replies = [(first.reply(), second.reply()) for _ in outlast_ttl(server, [EARLY, LATE], act)]
    assert replies[-1] == (None, expected)


@pytest.mark.parametrize("write", [f"SET {OTHER} 1", f"EVAL redis.call('set',ARGV[1],1) 0 {OTHER}"], ids=["lent", "borrowed"])
def test_a_transaction_that_finds_a_watched_key_expired_is_aborted(server, write):
    client, other = client_on(server, 0), client_on(server, 0)

    def act(settle):
        assert client.pipeline(f"WATCH {EARLY}", "MULTI", f"EXISTS {EARLY}", write)[0] == "OK"
        client.send("EXEC")
        settle()

    for _ in range(3):  # the server learns that the script has an undeclared key
        other.pipeline("MULTI", f"EXISTS {EARLY}", write, "EXEC")
    replies = [client.reply() for _ in outlast_ttl(server, [EARLY], act)]
    assert replies[-1] is None or replies[-1][0] == 1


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
