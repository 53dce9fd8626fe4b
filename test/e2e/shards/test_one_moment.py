"""KEYS, RANDOMKEY and a SCAN that needs one call answer as of one moment, as in Redis."""

import contextlib
import itertools
import threading

import pytest
from support.resp import Error
from support.wait import wait_until

FILLERS = 40000
# A match of this pattern is slow, so that KEYS takes many steps.
SLOW_PATTERN = "[" + "t" * 300 + "]ask:*"


@pytest.fixture
def filled(new_server):
    server = new_server(shards=4, args={"enable-debug-command": "yes"})
    server.client()("DEBUG", "POPULATE", FILLERS)
    return server


@contextlib.contextmanager
def repeating(server, commands_of):
    """Another client sends the pipelines commands_of(0), commands_of(1) and so on. Yields a list of those answered."""
    stop, answered = threading.Event(), []

    def repeat():
        with server.client() as client:
            for n in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
                answered.append(client.pipeline(*commands_of(n)))

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        wait_until(lambda: answered)
        yield answered
    finally:
        stop.set()
        thread.join()
    assert not any(isinstance(reply, Error) for replies in answered for reply in replies)


def renames(n):
    return [f"RENAME task:{i} task:{i + 1}" for i in range(5 * n, 5 * n + 5)]


def test_keys_lists_a_renamed_key_once(filled):
    readers = [filled.client() for _ in range(3)]
    readers[0].do("SET task:0 v")
    with repeating(filled, renames):
        for _ in range(5):
            for reader in readers:
                reader.send("KEYS", "task:*")
            assert [len(reader.reply()) for reader in readers] == [1, 1, 1]


@pytest.mark.parametrize("command", ["SCAN 0", "BLESS SCAN 0 NO-EVICT"])
def test_a_whole_scan_lists_a_renamed_key_once(new_server, command):
    server = new_server(shards=16)
    client = server.client()
    client.pipeline("SET task:0 v", "BLESS SET task:0 NO-EVICT")
    with repeating(server, renames):
        replies = [client.do(command) for _ in range(300)]
    assert {(cursor, len(keys)) for cursor, keys in replies} == {(b"0", 1)}


@pytest.mark.parametrize("change", ["FLUSHALL", "SWAPDB 0 1", "DEL " + " ".join(f"task:{i}" for i in range(50))], ids=lambda line: line.split()[0])
def test_keys_is_before_or_after_a_change(filled, change):
    reader, writer = filled.client(), filled.client()
    writer.pipeline(*[f"SET task:{i} v" for i in range(50)])
    reader.send("KEYS", SLOW_PATTERN)
    writer.do("DBSIZE")
    writer.do(change)
    assert len(reader.reply()) in (0, 50)


def test_keys_has_the_clock_of_its_moment(filled):
    reader, writer = filled.client(), filled.client()
    writer.pipeline(*[f"SET task:{i} v PX 150" for i in range(50)])
    reader.send("KEYS", SLOW_PATTERN)
    writer.do("DBSIZE")
    is_kept = writer.pipeline("MULTI", *[f"PERSIST task:{i}" for i in range(50)], "EXEC")[-1]
    writer.do("DEBUG SLEEP 0.15")
    assert len(reader.reply()) == 50 or not all(is_kept)


def test_keys_shows_nothing_from_after_its_permission(filled):
    admin, reader = filled.client(), filled.client()
    admin.do("ACL SETUSER app on nopass ~* +@all")
    reader.do("AUTH app x")
    reader.send("KEYS", SLOW_PATTERN)
    admin.do("DBSIZE")
    admin.pipeline("ACL SETUSER app -keys", *[f"SET task:{i} v" for i in range(50)])
    reply = reader.reply()
    assert reply == [] or reply.code == "NOPERM"


def test_randomkey_finds_a_renamed_key_among_hidden_ones(new_server):
    """A replica, here one that never connects, keeps expired keys. Sampling then finds no other."""
    server = new_server(shards=1, args={"enable-debug-command": "yes"})
    client = server.client()
    client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", "CONFIG SET replica-read-only no", "SET task:0 v")
    client("EVAL", "for i = 1, 30000 do redis.call('set', i, 'v', 'px', 1) end", 0)
    client("REPLICAOF", "127.0.0.1", server.port)
    wait_until(lambda: client("PTTL", 30000) == -2)
    with repeating(server, renames):
        replies = [client("RANDOMKEY") for _ in range(40)]
    assert all(reply and reply.startswith(b"task:") for reply in replies)
