"""What happens around a request that waits for the flash device."""

import random
import re

import pytest

from support.no_reply import send_and_confirm
from support.failpoints import failpoint_program
from support.flash import SPILL_ALL
from support.placement import client_on, owner
from support.resp import info_dict
from support.stall import settle
from support.wait import wait_for_blocked, wait_for_info, wait_until


@pytest.fixture(params=[1, 3])
def shards(request):
    return request.param


@pytest.fixture
def cold(new_server, shards):
    """A server with an AOF, on whose device are the string {a}s and the list {a}l."""
    server = new_server(program=failpoint_program(), shards=shards, tier=SPILL_ALL,
                        args={"enable-debug-command": "yes", "appendonly": "yes"})
    client = server.client()
    client.pipeline("SET {a}s v", "RPUSH {a}l x")

    def is_on_device():
        before, _, _, after = client.pipeline("INFO flash", "GET {a}s", "LLEN {a}l", "INFO flash")
        return int(info_dict(after)["flash_reads"]) - int(info_dict(before)["flash_reads"]) == 2

    wait_until(is_on_device)
    return server


def start_slow_append(server):
    admin, writer = server.client(), server.client()
    assert admin("DEBUG", "FAILPOINT", "direct_read", "delay=100", 1) == "OK"
    writer.send("APPEND", "{a}s", "w")
    wait_until(lambda: re.search(rb" cmd=append .* tot-cmds=1 ", admin("CLIENT", "LIST")))  # routed, and not held by the gate
    return admin, writer


@pytest.mark.parametrize("command", ["DEBUG RELOAD", "DEBUG LOADAOF", "BGREWRITEAOF", "CLIENT PAUSE 60000 WRITE", "REPLICAOF 127.0.0.1 1"])
def test_administration_follows_a_waiting_write(cold, command):
    admin, writer = start_slow_append(cold)
    assert admin.do(command).startswith(("OK", "Background"))
    assert (admin("GET", "{a}s"), writer.reply()) == (b"vw", 2)
    cold.kill()
    assert cold.start().client()("GET", "{a}s") == b"vw"


@pytest.mark.parametrize("is_closed", [False, True], ids=["connected", "closed"])
def test_a_shutdown_finishes_a_waiting_write(cold, is_closed):
    admin, _ = start_slow_append(cold)
    if is_closed:
        admin("CLIENT", "KILL", "TYPE", "normal")
    assert cold.terminate() == 0
    assert cold.start().client()("GET", "{a}s") == b"vw"


@pytest.mark.parametrize("shards", [1])
def test_no_write_follows_a_waiting_transaction_that_pauses(cold):
    admin, writer = cold.client(), cold.client()
    admin.pipeline("DEBUG FAILPOINT direct_read delay=100 1", "MULTI", "CLIENT PAUSE 60000 WRITE", "GET {a}s")
    admin.send("EXEC")
    writer("PING")
    writer.send("APPEND", "{a}s", "w")
    assert admin.reply()[1] == admin("GET", "{a}s")


def test_a_script_with_one_hash_tag_keeps_its_order_and_gets_no_hint(cold):
    script = "redis.call('RPUSH', KEYS[1], 'y') return redis.call('APPEND', '{a}s', 'x')"
    client, _ = start_slow_append(cold)
    assert client.pipeline(("EVAL", script, 1, "{a}l"), "APPEND {a}s y", "DEBUG LOADAOF") == [3, 4, "OK"]
    assert client.pipeline("GET {a}s", "LLEN {a}l") == [b"vwxy", 2]
    assert "Declare all its keys" not in cold.log()


def test_the_message_of_a_script_does_not_overtake_that_of_a_waiting_transaction(cold, shards):
    client, subscriber = cold.client(), client_on(cold, owner("a", shards))
    subscriber("SUBSCRIBE", "c")
    client("DEBUG", "FAILPOINT", "direct_read", "delay=100", 1)
    client.pipeline("MULTI", "APPEND {a}s w", "PUBLISH c first", "EXEC", ("EVAL", "redis.call('PUBLISH', 'c', 'second')", 1, "{a}k"))
    assert [subscriber.read()[2] for _ in range(2)] == [b"first", b"second"]


@pytest.mark.parametrize("push, destination", [("LMOVE {a}l {a}from LEFT LEFT", "{a}to"), ("RPUSH {a}from x", "{a}l")],
                         ids=["cold-push", "cold-destination"])
def test_a_blocked_move_is_served_before_the_next_command(cold, push, destination):
    client, blocked = cold.client(), cold.client()
    blocked.send("BLMOVE", "{a}from", destination, "LEFT", "LEFT", 0)
    wait_for_blocked(cold, 1)
    before, _, after, popped = client.pipeline(("LLEN", destination), push, ("LLEN", destination), "LPOP {a}from")
    assert (after, popped) == (before + 1, None)
    assert blocked.reply() == b"x"


@pytest.mark.parametrize("db, source, push", [
    (1, "{a}l", "MOVE {a}l 1"), (1, "{a}from", "COPY {a}l {a}from DB 1"),
    (0, "{a}from", ("EVAL", "redis.call('RPUSH', '{a}from', redis.call('LPOP', KEYS[1]))", 1, "{a}l"))], ids=["move", "copy", "script"])
def test_a_push_to_a_key_that_it_does_not_name_serves_a_blocked_move_at_once(cold, db, source, push):
    client, blocked = cold.client(), cold.client()
    blocked("SELECT", db)
    blocked.send("BLMOVE", source, "{a}to", "LEFT", "LEFT", 0)
    wait_for_blocked(cold, 1)
    client.do("DEBUG FAILPOINT direct_read delay=20 1")
    assert client.pipeline(push, ("SELECT", db), ("LPOP", source))[-1] is None
    assert blocked.reply() == b"x"


def test_a_cold_push_to_many_blocked_pops_holds_up_no_other_key(cold):
    client, pusher = cold.client(), cold.client()
    for _ in range(10):
        cold.client().send("BLPOP", "{a}queue", 0)
    wait_for_blocked(cold, 10)
    client.do("DEBUG FAILPOINT direct_read hang")
    send_and_confirm(client, pusher, "LMOVE", "{a}l", "{a}queue", "LEFT", "LEFT")
    assert client("GET", "{a}other") is None
    client.do("DEBUG FAILPOINT direct_read off")
    assert pusher.reply() == b"x"


@pytest.mark.parametrize("db, pops", [(0, 9), (1, 0)], ids=["behind-many-clients", "in-another-database"])
def test_a_waiting_transaction_serves_a_blocked_move_before_the_next_command(cold, shards, db, pops):
    """From another shard, a transaction with SELECT would borrow its keys. The move then comes later, also without a tier."""
    blocked = [cold.client() for _ in range(pops + 1)]
    for i, client in enumerate(blocked):
        client("SELECT", db)
        client.send(*("BLPOP {a}from 0" if i < pops else "BLMOVE {a}from {a}to LEFT LEFT 0").split())
        wait_for_blocked(cold, i + 1)
    admin, pusher = cold.client(), client_on(cold, owner("a", shards))
    admin("SELECT", db)
    pusher.pipeline("DEBUG FAILPOINT direct_read delay=100 1", "MULTI", "GET {a}s", ("SELECT", db), "RPUSH {a}from" + " x" * len(blocked))
    send_and_confirm(admin, pusher, "EXEC")
    assert admin("LLEN", "{a}from") == 0
    assert blocked[-1].reply() == b"x"


def test_no_client_gets_between_the_commands_of_a_pipeline_that_waits_for_the_device(cold, shards):
    client, other = (client_on(cold, owner("a", shards)) for _ in range(2))
    client.pipeline("CONFIG SET client-turn-us 1000000", "DEBUG FAILPOINT direct_read delay=50 1")
    client.send_raw(b"INCR {a}n\r\nAPPEND {a}s w\r\nMGET {a}n {a}s\r\nINCR {a}n\r\n")
    assert client.reply() == 1
    assert other.pipeline("INCR {a}n", "APPEND {a}s x") == [3, 3]
    assert [client.reply() for _ in range(3)] == [2, [b"1", b"vw"], 2]


@pytest.mark.fails_with_many_shards("the flash tier needs RAM and regions for each shard")
def test_a_pipeline_behind_a_cold_read_runs_in_slices(new_server):
    server = new_server(program=failpoint_program(), shards=1, tier={"flash-size": "64mb"},
                        args={"enable-debug-command": "yes", "client-turn-us": 1})
    streamer, admin = server.client(), server.client()
    fillers = [("SET", i, random.Random(i).randbytes(20_000)) for i in range(50)]  # push the list's block to the device
    for writes, cold_keys in ([("RPUSH", "l", *range(500))], 1), (fillers, 51):
        admin.pipeline(*writes, "CONFIG SET maxmemory 1")
        wait_for_info(admin, "flash", "flash_keys", cold_keys)
        admin.do("CONFIG SET maxmemory 0")
    wait_until(lambda: int(info_dict(admin("INFO", "flash"))["flash_written_bytes"]) > 500_000)
    admin.do("DEBUG FAILPOINT direct_read hang")
    streamer.send_raw(b"SORT l LIMIT 250 1\r\n" * 60 + b"SET queued 1\r\n")
    wait_until(lambda: admin("GET", "queued"))
    admin.pipeline("CONFIG RESETSTAT", "DEBUG FAILPOINT direct_read off")
    assert [streamer.reply() for _ in range(60)] == [[b"250"]] * 60
    assert int(info_dict(admin("INFO", "stats"))["eventloop_cycles"]) >= 30


def test_a_read_that_waits_for_the_device_gets_busy_during_a_long_script(cold):
    """Like any command that has not run yet. Its read ends later, without a client."""
    admin, reader, caller = (client_on(cold, 0) for _ in range(3))
    admin.pipeline("CONFIG SET busy-reply-threshold 10", "DEBUG FAILPOINT direct_read hang")
    reader.send("GET", "{a}s")
    settle(caller)
    caller.send("EVAL", "while true do end", 1, "{a}other")
    assert reader.read().code == "BUSY"
    assert admin("SCRIPT", "KILL") == "OK" and "killed" in caller.read()
    wait_until(lambda: admin("DEBUG", "FAILPOINT", "direct_read", "off") == "OK")
    assert reader("GET", "{a}s") == b"v"
