"""A push is sent before any reply that reveals its cause, and keyspace events come in the order of their changes.

The simulator's workloads `caches` and `events` explore the interleavings.
"""

import itertools
import select
import shlex
import socket

import pytest
from support import stall
from support.counts import counting
from support.placement import client_on, keys_of
from support.resp import Push, encode, info_dict, split_line
from support.wait import let_time_pass, wait_until

SHARDS = 3
(KEY, UNRELATED), (SOURCE,) = keys_of(1, SHARDS, 2), keys_of(0, SHARDS)
STALLED = 2  # it owns none of these keys


def start(new_server, args=None):
    server = new_server(shards=SHARDS, args=stall.ARGS | (args or {}))
    server.observers = [client_on(server, shard) for shard in range(STALLED)]
    return server


def invalidation(key):
    return Push([b"invalidate", [key.encode()]])


def send(client, lines):
    client.send_raw(b"".join(encode(*split_line(line)) for line in lines.split(" ; ")))


def is_silent(server, *clients):
    stall.settle(*server.observers * 2)
    return all(client.is_silent(0.001) for client in clients)


def is_readable(client):
    return bool(select.select([client.sock], [], [], 0)[0])


def track(server, mode):
    """Returns the connection on the shard STALLED that gets the invalidation of KEY."""
    receiver = client_on(server, STALLED, resp=2 if mode == "REDIRECT 2" else 3)
    reader = receiver
    if mode.startswith("REDIRECT"):
        reader, mode = client_on(server, 0), f"REDIRECT {receiver('CLIENT', 'ID')}"
    assert reader.do(f"CLIENT TRACKING ON {mode}") == "OK"
    if mode == "OPTIN":
        reader.do("CLIENT CACHING YES")
    reader("TYPE", KEY)
    return receiver


def test_each_kind_of_write_waits_for_its_invalidation(new_server):
    server = start(new_server)
    writer, tracker = client_on(server, 0), track(server, "")
    for lines in [
        f"SET {KEY} 1",
        f"MSET {KEY} 2 {SOURCE} 2",
        f"RENAME {SOURCE} {KEY}",
        f"EVAL \"redis.call('set', KEYS[1], 3)\" 1 {KEY}",
        f"EVAL \"redis.call('set', ARGV[1], 4)\" 1 {SOURCE} {KEY}",
        f"MULTI ; SET {SOURCE} 5 ; SET {KEY} 5 ; EXEC",
        f"DEL {KEY}",
    ]:
        *queued, last = lines.split(" ; ")
        writer.pipeline(*queued)
        with stall.stalled(server, STALLED):
            send(writer, last)
            assert is_silent(server, writer), lines
        writer.reply()
        assert is_readable(tracker)
        assert tracker.read() == invalidation(KEY)
        tracker("TYPE", KEY)


@pytest.mark.parametrize("mode", ["", "OPTIN", f"BCAST PREFIX {KEY}", "REDIRECT 2", "REDIRECT 3"])
def test_only_replies_that_show_the_key_wait(new_server, mode):
    server = start(new_server)
    first, second, reader, other = (client_on(server, shard) for shard in (0, 1, 0, 0))
    receiver = track(server, mode)
    expected = invalidation(KEY)
    if mode == "REDIRECT 2":
        receiver("SUBSCRIBE", "__redis__:invalidate")
        expected = [b"message", b"__redis__:invalidate", [KEY.encode()]]
    with stall.stalled(server, STALLED):
        for client, line in (first, f"INCR {KEY}"), (second, f"INCR {KEY}"), (reader, f"GET {KEY}"):
            send(client, line)
            assert is_silent(server, client), line
        assert other.pipeline(f"SET x{{{UNRELATED}}} 1", f"GET x{{{UNRELATED}}}") == ["OK", b"1"]
    assert (first.reply(), second.reply(), reader.reply()) == (1, 2, b"2")
    assert receiver.read() == expected


@pytest.mark.parametrize("source", [UNRELATED, SOURCE], ids=["one shard", "two shards"])
def test_a_served_pop_waits_for_the_invalidation_of_its_destination(new_server, source):
    server = start(new_server)
    pusher, worker, tracker = client_on(server, 0), client_on(server, 0), track(server, "")
    worker.send("BLMOVE", source, KEY, "LEFT", "LEFT", 0)
    wait_until(lambda: info_dict(pusher("INFO", "clients"))["blocked_clients"] == "1")
    stall.spare_publishers(server, pusher)
    with stall.stalled(server, STALLED):
        pusher.send("LPUSH", source, "job")
        assert is_silent(server, worker, pusher)
    assert (pusher.reply(), worker.reply(), tracker.read()) == (1, b"job", invalidation(KEY))


@pytest.mark.parametrize("removal", ["expiry", "FLUSHALL", "SWAPDB 0 1"])
def test_a_read_that_shows_a_removal_waits_for_its_invalidation(new_server, removal):
    server = start(new_server, {"enable-debug-command": "yes"})
    reader, remover = client_on(server, 0), client_on(server, 0)
    assert reader("DEBUG", "SET-ACTIVE-EXPIRE", 0) == "OK"
    reader("SET", KEY, 1)
    tracker = track(server, "NOLOOP")
    if removal == "expiry":
        tracker.pipeline("MULTI", f"PEXPIRE {KEY} 5", f"TYPE {KEY}", "EXEC")
        let_time_pass(0.01, "the key expires")
    with stall.stalled(server, STALLED):
        send(remover, f"EXISTS {KEY}" if removal == "expiry" else removal)
        assert is_silent(server, remover)
        reader.send("GET", KEY)
        assert is_silent(server, reader)
    assert reader.reply() is None
    assert tracker.read() == (invalidation(KEY) if removal == "expiry" else Push([b"invalidate", None]))


def test_an_invalidation_overtakes_an_unrelated_reply_and_follows_its_read(new_server):
    server, (slow,) = start(new_server), keys_of(STALLED, SHARDS)
    tracker, writer = client_on(server, 0, resp=3), client_on(server, 1)
    tracker.do("CLIENT TRACKING ON")
    with stall.stalled(server, STALLED):
        send(tracker, f"GET {slow} ; GET {KEY}")
        assert is_silent(server, tracker)
        assert writer("SET", KEY, 1) == "OK"
        assert tracker.read() == invalidation(KEY)
    assert [tracker.read() for _ in range(3)] == [None, None, invalidation(KEY)]


def test_a_redirected_invalidation_follows_its_read(new_server):
    server, (slow,) = start(new_server), keys_of(STALLED, SHARDS)
    receiver, reader, writer = client_on(server, 1, resp=3), client_on(server, 0), client_on(server, 1)
    reader("CLIENT", "TRACKING", "ON", "REDIRECT", receiver("CLIENT", "ID"))
    with stall.stalled(server, STALLED):
        send(reader, f"GET {slow} ; GET {KEY}")
        assert is_silent(server, reader)
        assert writer("SET", KEY, 1) == "OK"
        assert receiver.read() == invalidation(KEY)
        assert is_silent(server, receiver)
    assert receiver.read() == invalidation(KEY)
    assert [reader.reply(), reader.reply()] == [None, None]


@pytest.mark.parametrize("shards", [1, SHARDS])
def test_a_push_is_in_its_socket_when_the_reply_arrives(new_server, shards):
    server = new_server(shards=shards, args={"notify-keyspace-events": "Kl"})
    receiver, sender = client_on(server, shards - 1, resp=3), client_on(server, 0)
    receiver.do("CLIENT TRACKING ON BCAST PREFIX cached")
    receiver.send("PSUBSCRIBE", "*")
    receiver.read()
    for line in ["PUBLISH news 1", "LPUSH list 1", "SET cached 1"] * 30:
        sender.do(line)
        assert is_readable(receiver), line
        receiver.read()


def test_a_client_that_does_not_read_delays_no_writer(new_server):
    server = start(new_server)
    tracker, writer = track(server, "BCAST"), client_on(server, 0)
    tracker.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    for number in range(12):
        assert writer("SET", f"{number:01000000}", 1) == "OK"
    assert b" omem=0 " not in bytes(writer("CLIENT", "LIST", "FLAGS", "t"))


def test_events_of_one_client_come_in_order(new_server):
    server, (slow,) = start(new_server, {"notify-keyspace-events": "E$g"}), keys_of(STALLED, SHARDS)
    subscriber, writer, other = client_on(server, 1), client_on(server, 0), client_on(server, 0)
    subscriber("PSUBSCRIBE", "*")
    for lines, names in [
        (f"SET {slow} 1 ; SET {KEY} 1 ; SET {SOURCE} 1 ; PUBLISH news end", [slow, KEY, SOURCE, "end"]),
        (f"MSET {slow} 1 {KEY} 1 {SOURCE} 1", [slow, KEY, SOURCE]),
        (f"MULTI ; SET {slow} 1 ; SET {KEY} 1 ; EXEC", [slow, KEY]),
        (f"RENAME {slow} {KEY} ; DEL {SOURCE}", [slow, KEY, SOURCE]),
    ]:
        with stall.stalled(server, STALLED):
            send(writer, lines)
            assert is_silent(server, subscriber), lines
        assert [subscriber.read()[3].decode() for _ in names] == names
        for _ in lines.split(" ; "):
            writer.reply()
    with stall.stalled(server, STALLED):  # another client's later change of the key stays behind
        send(writer, f"SET {slow} 1 ; SET {KEY} 1")
        assert is_silent(server, subscriber)
        other.send("DEL", KEY)
        assert is_silent(server, subscriber)
    assert [subscriber.read()[2][-3:] for _ in range(3)] == [b"set", b"set", b"del"]


MOVE = "lpush p, lpop q, del q"
SERVED = [  # the blocked commands, the writes that wake them, and the events of both
    ("BLPOP q 0", "RPUSH q 1", "rpush q, lpop q, del q"),
    ("BLPOP p q 0", "RPUSH q 1", "rpush q, lpop q, del q"),
    ("BLMOVE q p LEFT LEFT 0", "RPUSH q 1", f"rpush q, {MOVE}"),
    ("BLMOVE q p LEFT LEFT 0", "RPUSH q 1 ; DEL p", f"rpush q, {MOVE}, del p"),
    ("BLMOVE q p LEFT LEFT 0", "MULTI ; RPUSH q 1 ; SET r 1 ; EXEC", f"rpush q, set r, {MOVE}"),
    ("BLMOVE q p LEFT LEFT 0", "MULTI ; RPUSH q 1 ; DBSIZE ; EXEC", f"rpush q, {MOVE}"),
    ("BLMOVE q p LEFT LEFT 0", "EVAL \"redis.call('rpush', ARGV[1], 1)\" 0 q", f"rpush q, {MOVE}"),
    ("BLPOP q 0", "RPUSH r 1 ; RENAME r q", "rpush r, rename_from r, rename_to q, lpop q, del q"),
    (
        "BLMOVE q p LEFT LEFT 0 ; BLMOVE p r LEFT LEFT 0",
        "RPUSH q 1",
        f"rpush q, {MOVE}, lpush r, lpop p, del p",
    ),
]


@pytest.mark.parametrize("blocked, writes, expected", SERVED)
def test_events_of_a_served_client_follow_the_write_that_wakes_it(new_server, blocked, writes, expected):
    server = start(new_server, {"notify-keyspace-events": "EA"})
    writer, workers = client_on(server, 0), [client_on(server, 1) for _ in blocked.split(" ; ")]
    subscribers = [client_on(server, shard) for shard in range(SHARDS)]
    for subscriber in subscribers:
        subscriber("PSUBSCRIBE", "*")
    tags = [keys_of(shard, SHARDS)[0] for shard in range(SHARDS)]
    names = ["job", "q", "p", "r", "after"]
    writes, expected = f"SET job 1 ; {writes} ; SET after 1", f"set job, {expected}, set after".split(", ")
    for number, (job, q, p) in enumerate(itertools.product(tags, repeat=3)):
        keys = {name: f"{name} {{{tag}}}{number}" for name, tag in zip(names, (job, q, p, job, job), strict=True)}
        for worker, line in zip(workers, blocked.split(" ; "), strict=True):
            worker.send(*(keys.get(word, word) for word in line.split()))
        wait_until(lambda: info_dict(writer("INFO", "clients"))["blocked_clients"] == str(len(workers)))
        lines = [shlex.split(line) for line in writes.split(" ; ")]
        writer.send_raw(b"".join(encode(*(keys.get(word, word) for word in line)) for line in lines))
        for client in [writer] * len(lines) + workers:
            client.reply()
        for subscriber in subscribers:
            messages = [subscriber.read() for _ in expected]
            assert [(m[2].split(b":")[1] + b" " + m[3].split()[0]).decode() for m in messages] == expected, keys


@pytest.mark.parametrize("shards", [1, SHARDS])
def test_a_broadcast_has_the_changes_before_an_auth_and_those_of_own_scripts(new_server, shards):
    client = new_server(shards=shards).client(3)
    client.do("CLIENT TRACKING ON BCAST NOLOOP")
    client.pipeline(f"SET {SOURCE} 1", f"EVAL \"redis.call('rename', KEYS[1], KEYS[2])\" 2 {SOURCE} {KEY}")
    client("PING")
    assert sorted(name.decode() for push in client.pushes for name in push[1]) == sorted([SOURCE, KEY])
    client.pushes.clear()
    client.pipeline("CLIENT TRACKING OFF", "CLIENT TRACKING ON BCAST", "ACL SETUSER other on >password +@all")
    client.pipeline("MULTI", f"SET {KEY} 1", "AUTH other password", "EXEC")
    client("PING")
    assert client.pushes == [invalidation(KEY)]


@pytest.mark.parametrize("line", [f"SET {KEY} mine", f"GETEX {KEY} PERSIST"])
def test_a_broadcast_follows_the_write_that_it_outdates(new_server, line):
    """With NOLOOP a client caches what it has written."""
    server, (slow,) = start(new_server), keys_of(STALLED, SHARDS)
    tracker, writer = client_on(server, 0, resp=3), client_on(server, 1)
    tracker.do(f"CLIENT TRACKING ON BCAST NOLOOP PREFIX {KEY}")
    with stall.stalled(server, STALLED):
        send(tracker, f"SET {slow} 1 ; {line} ; ECHO end")
        assert is_silent(server, tracker)
        assert writer("SET", KEY, "theirs") == "OK"
        assert tracker.read() == invalidation(KEY)
    for _ in range(3):
        tracker.read()
    tracker("PING")
    assert tracker.pushes == [invalidation(KEY)]


@pytest.mark.parametrize(("shard", "messages_max"), [(0, 0), (1, 4)], ids=["same shard", "other shard"])
def test_a_shard_sends_itself_no_message_for_a_receipt(new_server, shard, messages_max):
    """The command and its reply travel, and so do the beginning and the end of the hold."""
    server = new_server(shards=2)
    publisher, subscriber = client_on(server, 0), client_on(server, shard)
    subscriber("SUBSCRIBE", "news")
    with counting(publisher) as counted:
        assert [publisher("PUBLISH", "news", "x") for _ in range(50)] == [1] * 50
    assert round(counted.messages / 50) <= messages_max
