"""A blocked client is served directly after the command that wakes it, wherever the keys and the connections are.

The expected replies are those of Redis 8.12.2.
"""

import random
import re

import pytest
from support import stall
from support.placement import client_on, keys_of
from support.replication import assert_equal_data, wait_for_replicas
from support.wait import wait_for_blocked, wait_until

PUSH_BY_NAME = "EVAL \"return redis.call('rpush', ARGV[1], 'x')\" "
ADD_BY_NAME = "EVAL \"redis.call('xadd', ARGV[1], 1, 'f', 'v') redis.call('xadd', ARGV[2], 1, 'f', 'v')\" "
GROUPS = "XGROUP CREATE @a g $ MKSTREAM; XGROUP CREATE @b g $ MKSTREAM"
READER_OF = "XREADGROUP GROUP g one BLOCK 0 STREAMS"
GROUP_READER = READER_OF + " @a @b > >"
MOVE = "BLMOVE @a @b LEFT RIGHT 0"
# Each has commands that prepare the keys, those that block, in order, a pipeline that serves them all, and the replies.
CASES = {
    "later reader of the group": (GROUPS, GROUP_READER, "XADD @b 1 f v; XREADGROUP GROUP g two STREAMS @b >", "None; b 1-0 f v"),
    "group, two streams": (GROUPS, GROUP_READER, "MULTI; XADD @b 1 f v; XADD @a 1 f v; EXEC; XPENDING @a g; XPENDING @b g",
                           "1 1-0 1-0 one 1; 1 1-0 1-0 one 1; a 1-0 f v b 1-0 f v"),
    "group, stream replaced": (GROUPS, GROUP_READER, "DEL @b; XGROUP CREATE @b g $ MKSTREAM", "OK; NOGROUP"),
    "group, stream renamed": (GROUPS, GROUP_READER, "RENAME @a @b; XADD @b 1 f v", "1-0; NOGROUP"),
    "group, stream renamed away": (GROUPS, GROUP_READER, "RENAME @a @c; XADD @b 1 f v", "1-0; NOGROUP"),
    "group, other stream deleted": (GROUPS, GROUP_READER, "DEL @a; XADD @b 1 f v; XPENDING @b g", "1-0; 0 None None None; NOGROUP"),
    "group, other stream overwritten": (GROUPS, GROUP_READER, "MULTI; XADD @b 1 f v; SET @a 1; EXEC; XLEN @b", "1; WRONGTYPE"),
    "group, other one destroyed": (GROUPS, GROUP_READER, "MULTI; XADD @b 1 f v; XGROUP DESTROY @a g; EXEC; XLEN @b", "1; NOGROUP"),
    "group, other stream deleted later": (GROUPS, GROUP_READER, "XADD @b 1 f v; DEL @a", "1; b 1-0 f v"),
    "group, other stream replaced": (GROUPS, GROUP_READER, "MULTI; DEL @a; RPUSH @c 1; XADD @b 1 f v; EXEC; XGROUP CREATE @a g $ MKSTREAM",
                                     "OK; NOGROUP"),
    "group, replaced behind another": (GROUPS + "; XGROUP CREATE @a h $", f"{GROUP_READER}; XREADGROUP GROUP h two BLOCK 0 STREAMS @a >",
                                       "XGROUP DESTROY @a h; XGROUP CREATE @a h $; XADD @b 1 f v", "OK; 1-0; b 1-0 f v; NOGROUP"),
    "group, overwritten beside a move": (GROUPS, f"{GROUP_READER}; BLMOVE @c @d LEFT LEFT 0",
                                         "MULTI; RPUSH @c x; SET @a 1; EXEC; DEL @a; XGROUP CREATE @a g $ MKSTREAM", "1; OK; WRONGTYPE; x"),
    "group, replaced beside a move": (GROUPS, f"{GROUP_READER}; BLMOVE @c @d LEFT LEFT 0",
                                      "MULTI; RPUSH @c x; DEL @a; XGROUP CREATE @a h $ MKSTREAM; EXEC; XGROUP CREATE @a g $", "OK; NOGROUP; x"),
    "group, woken in vain": (GROUPS, f"{READER_OF} @b >; {GROUP_READER}; {READER_OF} @a >", "XADD @b 1 f v; XADD @a 2 f v; XADD @a 3 f v",
                             "2-0; 3-0; b 1-0 f v; a 3-0 f v; a 2-0 f v"),
    "group that claims": (GROUPS, GROUP_READER.replace("BLOCK", "CLAIM 99999 BLOCK"), "XADD @b 1 f v; XPENDING @b g",
                          "1 1-0 1-0 one 1; b 1-0 f v 0 0"),
    "move": ("PING", MOVE, "RPUSH @a x; LPOP @a; LRANGE @b 0 -1", "None; x; x"),
    "move by a move": ("RPUSH @c x", MOVE, "LMOVE @c @a LEFT LEFT; BLPOP @a 0.001; LLEN @b", "None; 1; x"),
    "move by a transaction": ("PING", MOVE, "MULTI; RPUSH @a x; SET @c 1; EXEC; RPUSH @b y; LRANGE @b 0 -1", "2; x y; x"),
    "move by a script": ("PING", MOVE, PUSH_BY_NAME + "0 @a; LLEN @b", "1; x"),
    "move by a script nearby": ("PING", MOVE, PUSH_BY_NAME + "1 @a:near @a; LLEN @b", "1; x"),
    "move by SWAPDB": ("SELECT 1; RPUSH @a x; SELECT 0", MOVE, "SWAPDB 0 1; LLEN @b", "1; x"),
    "move of several": ("RPUSH @a x", "BLMOVEM @a @b LEFT RIGHT 0 EXACTLY 2 OBO", "RPUSH @a y; LPOP @a; LLEN @b", "None; 2; x y"),
    "move of a member": ("PING", "BZMOVE @a @b MIN 0", "ZADD @a 1 x; ZPOPMIN @a; ZCARD @b", "; 1; x 1"),
    "chain": ("PING", f"BLMOVE @b @c LEFT RIGHT 0; {MOVE}; BLMOVE @c @d LEFT RIGHT 0", "RPUSH @a x; LLEN @d; LPOP @b",
              "1; None; x; x; x"),
    "mixed queue": ("PING", f"{MOVE}; BLPOP @a 0; BLMOVE @a @c LEFT RIGHT 0; BLPOP @d @a 0", "RPUSH @a 1 2 3 4 5; LPOP @a",
                    "5; 1; a 2; 3; a 4"),
    "first key of a pop": ("PING", "BLPOP @a @b @c 0", "MULTI; RPUSH @c 3; RPUSH @a 1; RPUSH @b 2; EXEC; LLEN @a", "0; a 1"),
    "first push to a pop": ("PING", "BLPOP @a @b @c 0", "RPUSH @c 3; RPUSH @b 2; RPUSH @a 1; LLEN @c", "1; 1; 0; c 3"),
    "first ready key": ("PING", "BLPOP @a 0; BLPOP @a @b 0", "MULTI; RPUSH @b 3; RPUSH @a 1 2; EXEC; LLEN @a", "0; a 2; a 1"),
    "first ready key, copied": ("PING", "BLPOP @a 0; BLPOP @a @b 0", "MULTI; COPY @a @b; RPUSH @a 1; COPY @a @b; EXEC; LLEN @b",
                                "0; a 1; b 1"),
    "first ready key, tried": ("PING", "BLPOP @a 0; BLPOP @a @b 0", "MULTI; RPUSHX @b 0; RPUSH @a 1; RPUSH @b 2; EXEC; LLEN @b",
                               "0; a 1; b 2"),
    "first ready key, all shards": ("PING", "BLPOP @a 0; BLPOP @a @b 0", "MULTI; RPUSH @b 3; RPUSH @a 1 2; DBSIZE; EXEC; LLEN @a",
                                    "0; a 2; a 1"),
    "first ready key, flushed": ("PING", "BLPOP @a 0; BLPOP @a @b 0", "MULTI; FLUSHDB; RPUSH @b 3; RPUSH @a 1 2; EXEC; LLEN @a",
                                 "0; a 2; a 1"),
    "first ready key, a source": ("PING", "BLMOVE @a @b LEFT LEFT 0; BLPOP @b 0", "MULTI; RPUSH @a x; RPUSH @b y; EXEC; LPOP @b",
                                  "y; x; b x"),
    "entry deleted at once": ("XADD @b 1 f old", "XREAD BLOCK 0 STREAMS @a @b $ $", "MULTI; XADD @b 2 f v; SET @c 1; EXEC; DEL @b",
                              "1; b 2-0 f v"),
    "entries of a script": ("PING", "XREAD BLOCK 0 STREAMS @a @b $ $", ADD_BY_NAME + "0 @b @a; DEL @a @b", "2; a 1-0 f v b 1-0 f v"),
    "entries of a script nearby": ("PING", "XREAD BLOCK 0 STREAMS @a @b $ $", ADD_BY_NAME + "1 @a @a @b; DEL @a @b",
                                   "2; a 1-0 f v b 1-0 f v"),
}


def words(reply):
    """A reply as text, without its nesting and without hash tags."""
    if isinstance(reply, list):
        return " ".join(map(words, reply))
    return re.sub(r"\{.\}", "", reply.decode() if isinstance(reply, bytes) else str(reply)).split(" ")[0]


def play(server, case, tags):
    """Returns the replies to the pipeline, after its first command or transaction, and to the blocked commands."""
    def lines(text):
        for name, tag in zip("abcd", tags, strict=True):
            text = text.replace("@" + name, f"{{{tag}}}{name}")
        return text.split("; ")

    setup, blocking, pipeline = map(lines, case[:3])
    with server.client() as client:
        client.pipeline("FLUSHALL", *setup)
        waiters = []
        for line in blocking:
            waiters.append(server.client())
            waiters[-1].send(*line.split())
            wait_for_blocked(server, len(waiters))
        replies = client.pipeline(*pipeline)[pipeline.index("EXEC") + 1 if "EXEC" in pipeline else 1:]
        replies += [waiter.reply() for waiter in waiters]
    for waiter in waiters:
        waiter.close()
    return "; ".join(map(words, replies))


@pytest.mark.parametrize("name", CASES)
def test_blocked_clients_are_served_as_in_redis(server, seed, name):
    rng = random.Random(seed)
    for tags in ("abcd", "aaaa", "aabc", *(rng.choices("abcdefgh", k=4) for _ in range(3))):
        assert play(server, CASES[name], tags) == CASES[name][3], tags


def test_the_aof_and_a_replica_have_what_the_clients_were_served(new_server):
    primary, replica = new_server(shards=5, args={"appendonly": "yes"}), new_server(shards=3)
    client, copy = primary.client(), replica.client()
    copy("REPLICAOF", "127.0.0.1", primary.port)
    for name in ("group, two streams", "mixed queue", "move by a script", "chain"):
        wait_for_replicas(client)
        assert play(primary, CASES[name], "abcd") == CASES[name][3]
        wait_for_replicas(client)
        assert_equal_data(client, copy)
    for added in (["XADD {b}s 1 f v"], ["MULTI", "XADD {b}s 1 f v", "SET {c}s 1", "EXEC"]):
        copy.send("XREAD", "BLOCK", 0, "STREAMS", "{a}s", "{b}s", "$", "$")
        wait_for_blocked(replica, 1)
        client.pipeline(*added, "DEL {a}s {b}s")
        assert words(copy.reply()) == "s 1-0 f v"
        wait_for_replicas(client)
    primary.kill()
    primary.start()
    assert primary.client().pipeline("EXISTS {a}a {b}b {c}c", "LRANGE {d}d 0 -1") == [0, [b"x"]]


@pytest.fixture
def three_shards(new_server):
    return new_server(shards=3, args=stall.ARGS | {"move-clients": "no"})


@pytest.mark.parametrize("command", ["BLPOP {slow} {queue} 0", "BLMOVE {queue} {slow} LEFT LEFT 0"])
def test_a_command_that_waits_for_a_slow_shard_keeps_its_place(three_shards, command):
    (slow,), (queue,) = keys_of(1, 3), keys_of(2, 3)
    worker, producer = client_on(three_shards, 0), client_on(three_shards, 0)
    with stall.stalled(three_shards, 1):
        worker.send(*command.format(slow=slow, queue=queue).split())
        stall.wait_until_idle(three_shards)
        producer.send("RPUSH", queue, "job")
        producer.send("LPOP", queue)
        stall.wait_until_idle(three_shards)
    assert [producer.reply(), producer.reply()] == [1, None]
    assert worker.reply() in (b"job", [queue.encode(), b"job"])


@pytest.mark.parametrize("push", ["RPUSH {queue} second", PUSH_BY_NAME + "1 {queue} {queue}"])
def test_a_push_does_not_take_the_client_of_an_earlier_one_on_a_slow_shard(three_shards, push):
    (slow,), (queue,) = keys_of(1, 3), keys_of(2, 3)
    worker, first, second = (client_on(three_shards, 0) for _ in range(3))
    worker.send("BLPOP", slow, queue, 0)
    wait_for_blocked(three_shards, 1)
    with stall.stalled(three_shards, 1):
        first.send_raw(f"RPUSH {slow} first\r\nLLEN {queue}\r\n".encode())
        stall.wait_until_idle(three_shards)
        second.send_raw(push.format(queue=queue).encode() + b"\r\n")
        stall.wait_until_idle(three_shards)
    assert [first.reply(), first.reply(), second.reply()] == [1, 0, 1]
    assert worker.reply() == [slow.encode(), b"first"]


def test_a_client_that_leaves_before_its_pop_has_blocked_gets_nothing(three_shards):
    (queue,) = keys_of(1, 3)
    worker, producer = client_on(three_shards, 0), client_on(three_shards, 0)
    with stall.stalled(three_shards, 1):
        worker.send("BLPOP", queue, 0)
        worker.close()
        stall.wait_until_idle(three_shards)
        producer.send("RPUSH", queue, "job")
        stall.wait_until_idle(three_shards)
    assert producer.reply() == 1
    assert producer("LPOP", queue) == b"job"


def test_a_script_can_be_killed_while_it_delays_a_move(new_server):
    """Shard 1 is locked for the move when it begins a script on the keys of two other shards."""
    server = new_server(shards=5, args=stall.ARGS | {"move-clients": "no", "busy-reply-threshold": 10})
    (source,), (target,), *script_keys = (keys_of(shard, 5) for shard in range(1, 5))
    worker, producer, admin, caller = (client_on(server, shard) for shard in (0, 0, 0, 1))
    worker.send("BLMOVE", source, target, "LEFT", "LEFT", 0)
    wait_for_blocked(server, 1)
    with stall.stalled(server, 2):
        producer.send("RPUSH", source, "job")
        stall.settle(admin, caller)
        stall.wait_until_idle(server)
        caller.send("EVAL", "while true do end", 2, *script_keys[0], *script_keys[1])
        wait_until(lambda: str(admin("PING")).startswith("BUSY"))
    assert producer.reply() == 1
    assert admin("SCRIPT", "KILL") == "OK"
    assert "killed" in str(caller.reply())
    assert worker.reply() == b"job"
