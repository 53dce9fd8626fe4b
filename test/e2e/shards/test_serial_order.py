"""Commands without keys, and push messages, have a place in the serial order. Expected values are Redis 8.8.0's."""

import re
import socket

import pytest

from support import stall
from support.counts import counting
from support.placement import client_on, keys_of
from support.replication import DEBUG
from support.resp import Push, encode, info_dict, split_line
from support.stall import ARGS, stalled
from support.wait import wait_for_info, wait_until

ROUNDS = 20
A, B, C, D = (keys_of(shard, 4)[0] for shard in (1, 2, 3, 0))


@pytest.fixture(params=[1, 4])
def server(request, new_server):
    return new_server(shards=request.param, args={**DEBUG, "busy-reply-threshold": 60000})


def stream(client, *lines):
    """Sends one pipeline and returns its replies and pushes, in the order of arrival."""
    client.send_raw(b"".join(encode(*split_line(line)) for line in (*lines, "ECHO end")))
    return list(iter(client.read, b"end"))


def invalidate(key):
    return [b"invalidate", [key.encode()]]


def test_an_administrative_command_follows_the_transaction_before_it(server):
    client = server.client()
    for _ in range(ROUNDS):
        client.pipeline("MULTI", "CONFIG SET maxmemory 100mb", "EXEC", "CONFIG SET maxmemory 0")
        client.pipeline("MULTI", "ACL SETUSER u on >p", "EXEC", "ACL DELUSER u")
        assert client.pipeline("CONFIG GET maxmemory", "ACL USERS") == [[b"maxmemory", b"0"], [b"default"]]


@pytest.mark.parametrize("change, undo, code", [
    ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0", "NOREPLICAS"),
    ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0", "OOM"),
    ("ACL SETUSER default -@write", "ACL SETUSER default +@all", "NOPERM"),
    ("REPLICAOF 127.0.0.1 1", "REPLICAOF NO ONE", "READONLY"),
], ids=["min-replicas", "maxmemory", "ACL", "REPLICAOF"])
def test_a_later_command_is_admitted_under_the_changed_rules(server, change, undo, code):
    client = server.client()
    writes = [f"SET {A} 1", f"SET {D} 1", f"MSET {B} 1 {C} 1"]
    for form in (lambda line: [line], lambda line: ["MULTI", line, "EXEC"]):
        assert client("FLUSHALL", "SYNC") == "OK"  # a flash tier accepts writes while it has a value to move
        assert [reply.split()[0] for reply in client.pipeline(*form(change), *writes)[-3:]] == [code] * 3
        assert client.pipeline(*form(undo), *writes)[-3:] == ["OK"] * 3


def test_replicaof_follows_a_script_that_writes(server):
    script = ("EVAL", "return redis.call('SET', KEYS[1], redis.call('GET', KEYS[2]))", 2, C, A)
    assert server.client().pipeline(f"SET {A} 1", script, "REPLICAOF 127.0.0.1 1") == ["OK", "OK", "OK"]


def test_a_revoked_permission_does_not_reach_back_into_the_pipeline(server):
    server.client().do("ACL SETUSER self on nopass ~* +@all")
    for client in [server.client() for _ in range(4)] * ROUNDS:
        client.pipeline("AUTH self x", "ACL SETUSER self +set")
        replies = client.pipeline("MULTI", f"SET {A} 1", f"RENAME {A} {B}", "EXEC", "ACL SETUSER self -set")
        assert replies[-2:] == [["OK", "OK"], "OK"]


def test_info_and_digest_see_earlier_commands_and_no_later_ones(server):
    client = server.client()
    client.pipeline(f"MSET {A} 1 {B} 1 {C} 1")
    digest = client("DEBUG", "DIGEST")
    client("DEL", B, C)
    assert client("DEBUG", "DIGEST") != digest
    replies = client.pipeline(f"COPY {A} {B}", "INFO keyspace", f"COPY {A} {C}", "DEBUG DIGEST", "FLUSHALL")
    assert (re.findall(rb"keys=\d+", replies[1]), replies[3]) == ([b"keys=2"], digest)


def test_keys_does_not_see_a_later_command(server):
    client = server.client()
    assert client("DEBUG", "POPULATE", 50000) == "OK"
    assert client.pipeline("KEYS later*", "MSET " + " ".join(f"later{i} 1" for i in range(20)))[0] == []


def test_unsubscribe_follows_an_earlier_publish(server):
    client = server.client(3)
    stream(client, "SUBSCRIBE c")
    assert stream(client, f"SET {A} 1", f"SET {B} 1", "PUBLISH c m", "UNSUBSCRIBE c") \
        == ["OK", "OK", 1, [b"message", b"c", b"m"], [b"unsubscribe", b"c", 0]]


@pytest.mark.parametrize("write", [f"MSET {A} 1 {B} 1 {C} 1 {D} 1", f"EVAL \"for _, k in ipairs(KEYS) do redis.call('SET', k, 1) end\" 4 {A} {B} {C} {D}",
                                   f"EVAL \"for _, k in ipairs(ARGV) do redis.call('SET', k, 1) end\" 0 {A} {B} {C} {D}"], ids=["fan-out", "lent", "global"])
def test_tracking_ends_after_the_invalidations_of_earlier_writes(server, write):
    client = server.client(3)
    client("CLIENT", "TRACKING", "ON")
    received = stream(client, f"MGET {A} {B} {C} {D}", write, "CLIENT TRACKING OFF")
    assert (sorted(received[2:6]), received[6:]) == (sorted(map(invalidate, (A, B, C, D))), ["OK"])


def test_an_invalidation_directly_follows_the_reply_to_the_write(server):
    client = server.client(3)
    client.pipeline("CLIENT TRACKING ON", f"MGET {A} {B} {C} {D}")
    assert stream(client, *(f"SET {key} 1" for key in (C, A, D, B))) == [part for key in (C, A, D, B) for part in ("OK", invalidate(key))]


@pytest.mark.axes("appendonly")
@pytest.mark.parametrize("appendonly", ["no", "yes"])
@pytest.mark.parametrize("shards", [1, 4])
def test_a_command_may_block_behind_a_push(new_server, shards, appendonly):
    client = client_on(new_server(shards=shards, args={"appendonly": appendonly}), 0, resp=3)
    client.pipeline("CLIENT TRACKING ON", f"GET {D}")
    assert stream(client, f"SET {D} 1", f"BLPOP {keys_of(0, 4, 2)[1]} 0.01") == ["OK", invalidate(D), None]


def test_a_push_follows_the_reply_to_exec(server):
    client = client_on(server, 0, resp=3)
    assert stream(client, "MULTI", "CLIENT TRACKING ON", f"GET {D}", f"SET {D} 1", "PING", "EXEC")[5:] \
        == [["OK", None, "OK", "PONG"], invalidate(D)]
    client = client_on(server, 0, resp=3)
    assert stream(client, "MULTI", "SUBSCRIBE c", "PUBLISH c m", "PING", "EXEC")[4:] \
        == [[[b"subscribe", b"c", 1], 1, "PONG"], [b"message", b"c", b"m"]]


@pytest.mark.parametrize("lines", [[f"SET {D} 1"], ["MULTI", f"SET {D} 1", "PING", "EXEC"]], ids=["alone", "in MULTI"])
def test_a_redirected_push_follows_the_reply_to_the_write_of_its_target(server, lines):
    target, reader = client_on(server, 0, resp=3), client_on(server, 0)
    reader.pipeline(f"CLIENT TRACKING ON REDIRECT {target('CLIENT', 'ID')}", f"GET {D}")
    *replies, push = stream(target, *lines)
    assert replies[-1] in ("OK", ["OK", "PONG"]) and isinstance(push, Push)


@pytest.mark.parametrize("pause", [["CLIENT PAUSE 60000 WRITE"], ["MULTI", "CLIENT PAUSE 60000 WRITE", "EXEC"]], ids=["alone", "in MULTI"])
def test_data_and_offset_are_final_when_client_pause_has_replied(server, new_server, pause):
    admin = server.client()
    replica = new_server(shards=1, args={"replicaof": f"127.0.0.1 {server.port}"}).client()
    admin("CONFIG", "SET", "repl-ping-replica-period", 3600)
    wait_for_info(replica, "replication", "master_link_status", "up")
    writers = [server.client() for _ in range(30)]
    for writer in writers:
        writer("PING")
    for writer in writers:
        writer.send("EVAL", "for i = 1, 2e6 do end redis.call('INCR', KEYS[2]) return redis.call('INCR', KEYS[1])", 2, A, B)
    admin.pipeline(*pause)
    role, count, info = admin.pipeline("ROLE", f"GET {A}", "INFO replication")
    wait_until(lambda: replica("GET", A) == count)
    assert admin.pipeline("DBSIZE", f"GET {A}", "ROLE")[1] == count
    assert admin("ROLE")[1] == role[1] == int(info_dict(info)["master_repl_offset"])
    admin("CLIENT", "UNPAUSE")
    assert sorted(writer.reply() for writer in writers) == list(range(1, 31))


def test_no_write_follows_the_transaction_that_pauses(server):
    admin, writers = server.client(), [server.client() for _ in range(8)]
    for _ in range(ROUNDS):
        for writer, key in zip(writers, (A, B, C, D) * 2):
            writer.send_raw(encode("INCR", key) * 500)
        seen = admin.pipeline("MULTI", "CLIENT PAUSE 60000 WRITE", f"MGET {A} {B} {C} {D}", "EXEC")[-1][1]
        assert admin.pipeline(f"MGET {A} {B} {C} {D}", "CLIENT UNPAUSE")[0] == seen
        for writer in writers:
            for _ in range(500):
                writer.reply()


def settle_held(*clients):
    """Like support.stall.settle, with a command that is refused before it could be held."""
    for client in clients * 3:
        client("UNKNOWN")


def test_a_client_that_waits_for_an_administrative_transaction_is_not_blocked_and_may_leave(new_server):
    server = new_server(shards=4, args=ARGS)
    admin, first, writer, second = (client_on(server, shard) for shard in (0, 0, 2, 2))
    admin.pipeline("MULTI", "SLOWLOG LEN", "INFO clients")
    with stalled(server, 1):
        admin.send("EXEC")
        settle_held(first, second)
        writer.send("SET", B, 1)
        writer.sock.shutdown(socket.SHUT_WR)
        settle_held(second)
    assert (info_dict(admin.reply()[1])["blocked_clients"], writer.reply(), admin("GET", B)) == ("0", "OK", b"1")


def test_a_client_that_waits_for_an_administrative_transaction_can_kill_a_script(new_server):
    server = new_server(shards=4, args={**ARGS, "busy-reply-threshold": 50})
    admin, first, runner, killer, second = (client_on(server, shard) for shard in (0, 0, 2, 2, 2))
    admin.pipeline("MULTI", "SLOWLOG LEN")
    with stalled(server, 1):
        runner.send("EVAL", "while true do end", 2, A, C)
        settle_held(second)
        admin.send("EXEC")
        settle_held(first, second)
        runner.send("PING")
        killer.send("SCRIPT", "KILL")
        settle_held(second)
    assert (killer.reply(), len(admin.reply())) == ("OK", 1)
    assert "Script killed" in runner.reply() and runner.reply() == "PONG"


@pytest.mark.parametrize("line", ["PING", "SELECT 0", "CLIENT SETINFO lib-name x"])
def test_a_command_that_needs_no_order_costs_no_message_and_does_not_split_a_batch(new_server, line):
    """If a thread is preempted, the end of a turn could split the batch."""
    client = client_on(new_server(shards=4, args={"client-turn-us": 1000000}), 0)
    with counting(client) as counted:
        client.pipeline(*[f"SET {A} 1", line] * 10)
    assert (counted.messages, counted.global_stops) == (2, 0)


def test_a_retried_transaction_obeys_a_limit_that_was_set_meanwhile(new_server):
    server = new_server(shards=4, args=stall.ARGS)
    client, admin, other = (client_on(server, 0) for _ in range(3))
    client.pipeline("MULTI", f"SET {A} 1", ("EVAL", "return redis.call('GET', ARGV[1])", 0, B))
    with stall.stalled(server, 1):  # the first attempt waits there
        client.send("EXEC")
        stall.settle(other)
        admin.send("CONFIG", "SET", "min-replicas-to-write", 1)
        stall.settle(other)
    assert client.reply().startswith("EXECABORT Transaction discarded because of: NOREPLICAS")
    assert (admin.reply(), admin("GET", A)) == ("OK", None)
