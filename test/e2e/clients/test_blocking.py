"""Blocking commands: which client is served, in what order, and what unblocks it."""

import random
import time

import pytest

from support import stall
from support.no_reply import has_no_reply
from support.placement import client_on, keys_of
from support.resp import Error, info_dict
from support.wait import count_blocked, start_blocked, wait_for_blocked, wait_until

KEYS = [f"key:{i}" for i in range(12)]


def test_a_negative_timeout_that_rounds_to_zero_is_accepted(client):
    """As in Redis, the sign is tested after rounding up to milliseconds."""
    client("RPUSH", "list", "a")
    client("ZADD", "zset", 1, "a", 2, "b")
    assert client("BLPOP", "list", "-0.0001") == [b"list", b"a"]
    assert client("BZPOPMIN", "zset", "-0.0001")[:2] == [b"zset", b"a"]
    assert client("BZMPOP", "-0.0001", 1, "zset", "MIN")[1][0][0] == b"b"
    assert client("BZPOPMIN", "zset", "-0.002") == "ERR timeout is negative"


def test_a_push_serves_a_blocked_client(server, client):
    for key in KEYS:
        other = start_blocked(server, "BLPOP", key, "0")
        assert client("LPUSH", key, "v") == 1
        assert client("EXISTS", key) == 0
        assert other.reply() == [key.encode(), b"v"]
        assert other("PING") == "PONG"


def test_blocked_clients_are_served_fifo(server, client):
    for key in KEYS[:4]:
        others = [start_blocked(server, "BLPOP", key, "0") for _ in range(5)]
        client("RPUSH", key, *range(7))
        for i, other in enumerate(others):
            assert other.reply() == [key.encode(), str(i).encode()]
        assert client("LRANGE", key, "0", "-1") == [b"5", b"6"]


def test_fifo_order_holds_for_multi_key_commands(server, client):
    """Covers both single-shard and cross-shard key sets."""
    for _ in range(5):
        chosen = [random.sample(KEYS, random.randint(1, 4)) for _ in range(8)]
        for keys in chosen:
            if KEYS[0] not in keys:
                keys.insert(random.randint(0, len(keys)), KEYS[0])
        others = [start_blocked(server, "BLPOP", *keys, "0") for keys in chosen]
        for i, other in enumerate(others):
            assert client("RPUSH", KEYS[0], i) == 1
            assert other.reply() == [KEYS[0].encode(), str(i).encode()]


def test_a_push_to_any_key_unblocks(server, client):
    for key in KEYS:
        other = start_blocked(server, "BLPOP", *KEYS, "0")
        client("RPUSH", key, "x", "y")
        assert other.reply() == [key.encode(), b"x"]
        assert client("LLEN", key) == 1
        client("DEL", key)


def test_a_served_client_stops_blocking_on_its_other_keys(server, client):
    other = start_blocked(server, "BLPOP", *KEYS, "0")
    client("RPUSH", KEYS[3], "x")
    assert other.reply() == [KEYS[3].encode(), b"x"]
    for key in KEYS:
        assert client("RPUSH", key, "stays") == 1
    assert other("PING") == "PONG"
    assert [client("LLEN", key) for key in KEYS] == [1] * len(KEYS)
    assert info_dict(client("INFO", "clients"))["total_blocking_keys"] == "0"


def test_the_same_key_twice_counts_once(server, client):
    other = start_blocked(server, "BLPOP", KEYS[0], KEYS[0], KEYS[1], KEYS[0], "0")
    client("RPUSH", KEYS[0], "a", "b")
    assert other.reply() == [KEYS[0].encode(), b"a"]
    assert client("LLEN", KEYS[0]) == 1


def test_blocking_timeout(server, client, resp):
    for key in KEYS[:4]:
        for seconds in (0.05, 0.2):
            started_at = time.monotonic()
            assert client("BLPOP", key, KEYS[5], str(seconds)) is None
            elapsed = time.monotonic() - started_at
            assert elapsed >= seconds - 0.003, elapsed
            assert client.raw == (b"*-1\r\n" if resp == 2 else b"_\r\n")
    assert client("BLMOVE", KEYS[0], KEYS[1], "LEFT", "RIGHT", "0.02") is None
    assert client.raw == (b"*-1\r\n" if resp == 2 else b"_\r\n")
    assert count_blocked(server) == 0


def test_timeouts_fire_when_later_clients_have_earlier_deadlines(server):
    others = [server.client() for _ in range(10)]
    for i, other in enumerate(others):  # not start_blocked: the first may time out before the last has blocked
        other.send("BLPOP", KEYS[i % 3], KEYS[i % 5], str(0.5 - 0.02 * i))
    assert [other.reply() for other in others] == [None] * 10
    assert count_blocked(server) == 0


def test_a_blocked_command_delays_the_rest_of_its_pipeline(server, client):
    for key in KEYS:
        other = server.client()
        for command in (("SET", "seen", "1"), ("BLPOP", key, KEYS[0], "0"), ("SET", "seen", "2"), ("GET", "seen"), ("LLEN", key)):
            other.send(*command)
        assert other.reply() == "OK"
        wait_for_blocked(server, 1)
        assert client("GET", "seen") == b"1"
        client("RPUSH", key, "a", "b")
        assert other.reply() == [key.encode(), b"a"]
        assert other.reply() == "OK"
        assert other.reply() == b"2"
        assert other.reply() == 1
        client("DEL", key)


def test_two_blocking_commands_in_one_pipeline(server, client):
    other = server.client()
    other.send("BLPOP", KEYS[0], "0")
    other.send("BLPOP", KEYS[1], KEYS[2], "0")
    other.send("PING")
    for key in (KEYS[0], KEYS[2]):
        wait_for_blocked(server, 1)
        assert has_no_reply(client, other)
        client("RPUSH", key, "v")
        assert other.reply() == [key.encode(), b"v"]
    assert other.reply() == "PONG"


def test_client_unblock(server, client, resp):
    for keys in ([KEYS[0]], KEYS[:5]):
        for how, reply in (((), None), (("TIMEOUT",), None),
                           (("ERROR",), Error("UNBLOCKED client unblocked via CLIENT UNBLOCK"))):
            other = server.client(resp)
            number = other("CLIENT", "ID")
            assert client("CLIENT", "UNBLOCK", number, *how) == 0
            other.send("BLPOP", *keys, "0")
            wait_for_blocked(server, 1)
            assert client("CLIENT", "UNBLOCK", number, *how) == 1
            assert other.reply() == reply
            assert client("CLIENT", "UNBLOCK", number, *how) == 0
            assert client("RPUSH", keys[0], "v") == 1
            assert client("DEL", keys[0]) == 1
    assert client("CLIENT", "UNBLOCK", "x") == Error("ERR value is not an integer or out of range")
    assert client("CLIENT", "UNBLOCK", "1", "BOTH") == Error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")


def test_a_disconnected_client_consumes_no_element(server, client):
    for keys in ([KEYS[0]], KEYS[:5]):
        other = start_blocked(server, "BLPOP", *keys, "0")
        other.close()
        wait_for_blocked(server, 0)
        assert client("RPUSH", keys[0], "v") == 1
        assert client("LPOP", keys[0]) == b"v"


def test_disconnect_is_detected_with_commands_queued_behind_a_blocked_one(server, client):
    other = server.client()
    other.send("BLPOP", KEYS[0], KEYS[1], "0")
    other.send("SET", "never", "1")
    wait_for_blocked(server, 1)
    other.close()
    wait_for_blocked(server, 0)
    assert client("EXISTS", "never") == 0


def test_client_kill_removes_a_blocked_client(server, client):
    for keys in ([KEYS[0]], KEYS[:5]):
        other = server.client()
        number = other("CLIENT", "ID")
        other.send("BLPOP", *keys, "0")
        wait_for_blocked(server, 1)
        assert client("CLIENT", "KILL", "ID", number) == 1
        assert other.is_closed()
        wait_for_blocked(server, 0)
        assert client("RPUSH", keys[0], "v") == 1
        assert client("LPOP", keys[0]) == b"v"


def test_client_list_and_info_show_blocked_clients(server, client):
    other = server.client()
    number = other("CLIENT", "ID")
    other.send("BLPOP", KEYS[0], KEYS[1], "100")
    wait_for_blocked(server, 1)
    line = client("CLIENT", "LIST", "ID", number).decode()
    assert " flags=b " in line and " cmd=blpop " in line
    info = info_dict(client("INFO", "clients"))
    assert info["blocked_clients"] == "1"
    assert info["clients_in_timeout_table"] == "1"
    assert info["total_blocking_keys"] == "2"
    client("RPUSH", KEYS[1], "v")
    assert other.reply() == [KEYS[1].encode(), b"v"]
    assert " flags=N " in client("CLIENT", "LIST", "ID", number).decode()
    assert info_dict(client("INFO", "clients"))["clients_in_timeout_table"] == "0"


def test_a_blocking_command_always_counts_as_one_call(server, client):
    def calls():
        text = client("INFO", "commandstats").decode()
        return [line.split(":")[1].split(",") for line in text.splitlines() if line.startswith("cmdstat_blpop:")]

    for keys in ([KEYS[0]], KEYS[:5]):
        client("CONFIG", "RESETSTAT")
        other = start_blocked(server, "BLPOP", *keys, "0")
        assert not calls()
        client("RPUSH", keys[0], "v")
        assert other.reply() == [keys[0].encode(), b"v"]
        assert calls()[0][0] == "calls=1"
        assert other("BLPOP", *keys, "0.01") is None
        assert calls()[0][0] == "calls=2"
        number = other("CLIENT", "ID")
        other.send("BLPOP", *keys, "0")
        wait_for_blocked(server, 1)
        client("CLIENT", "UNBLOCK", number, "ERROR")
        assert other.reply().code == "UNBLOCKED"
        assert calls()[0][0] == "calls=3" and calls()[0][-1] == "failed_calls=1"


def test_move_between_all_pairs_of_keys(server, client):
    for source in KEYS[:4]:
        for target in KEYS[:4]:
            other = start_blocked(server, "BLMOVE", source, target, "LEFT", "RIGHT", "0")
            client("RPUSH", source, "a", "b")
            assert other.reply() == b"a"
            if source == target:
                assert client("LRANGE", source, "0", "-1") == [b"b", b"a"]
            else:
                assert client("LRANGE", source, "0", "-1") == [b"b"]
                assert client("LRANGE", target, "0", "-1") == [b"a"]
            client("DEL", source, target)


def test_move_serves_clients_blocked_on_its_destination(server, client):
    chain = KEYS[:6]
    movers = [start_blocked(server, "BLMOVE", a, b, "LEFT", "RIGHT", "0") for a, b in zip(chain, chain[1:])]
    last = start_blocked(server, "BLPOP", chain[-1], "0")
    client("RPUSH", chain[0], "v")
    for mover in movers:
        assert mover.reply() == b"v"
    assert last.reply() == [chain[-1].encode(), b"v"]
    assert client("EXISTS", *chain) == 0


def test_a_cycle_of_blocking_moves_terminates(server, client):
    one = start_blocked(server, "BLMOVE", KEYS[0], KEYS[1], "LEFT", "RIGHT", "0")
    two = start_blocked(server, "BLMOVE", KEYS[1], KEYS[0], "LEFT", "RIGHT", "0")
    client("RPUSH", KEYS[0], "v")
    assert one.reply() == b"v"
    assert two.reply() == b"v"
    assert client("LRANGE", KEYS[0], "0", "-1") == [b"v"]


def test_move_to_a_key_of_another_type_is_an_error_and_keeps_the_element(server, client):
    for target in KEYS[1:4]:
        client("SET", target, "x")
        other = start_blocked(server, "BLMOVE", KEYS[0], target, "LEFT", "RIGHT", "0")
        behind = start_blocked(server, "BLPOP", KEYS[0], "0")
        client("RPUSH", KEYS[0], "v")
        assert other.reply().code == "WRONGTYPE"
        assert behind.reply() == [KEYS[0].encode(), b"v"]


def test_a_key_of_another_type_does_not_unblock(server, client):
    other = start_blocked(server, "BLPOP", KEYS[0], KEYS[1], "0")
    client("SET", KEYS[0], "string")
    client("SET", KEYS[1], "string")
    assert has_no_reply(client, other)
    assert client("BLPOP", KEYS[0], "1").code == "WRONGTYPE"
    client("DEL", KEYS[0])
    client("RPUSH", KEYS[0], "v")
    assert other.reply() == [KEYS[0].encode(), b"v"]


def test_rename_and_copy_unblock(server, client):
    for source, target in ((KEYS[0], KEYS[1]), (KEYS[2], KEYS[9]), (KEYS[5], KEYS[4])):
        for command in ("RENAME", "COPY", "RENAMENX"):
            client("RPUSH", source, "v", "w")
            other = start_blocked(server, "BLPOP", target, KEYS[11], "0")
            client(command, source, target)
            assert other.reply() == [target.encode(), b"v"]
            assert client("LRANGE", target, "0", "-1") == [b"w"]
            client("DEL", source, target)


def test_restore_unblocks(server, client):
    client("RPUSH", "source", "v")
    dump = client("DUMP", "source")
    for key in KEYS[:4]:
        other = start_blocked(server, "BLPOP", key, KEYS[11], "0")
        assert client("RESTORE", key, "0", dump) == "OK"
        assert other.reply() == [key.encode(), b"v"]


def test_move_and_swapdb_unblock_in_the_destination_database(server, client):
    one = server.client()
    one("SELECT", "1")
    for key in KEYS[:4]:
        one.send("BLPOP", key, KEYS[11], "0")
        wait_for_blocked(server, 1)
        client("RPUSH", key, "v")
        assert has_no_reply(client, one)
        assert client("MOVE", key, "1") == 1
        assert one.reply() == [key.encode(), b"v"]
        one.send("BLPOP", key, KEYS[11], "0")
        wait_for_blocked(server, 1)
        client("RPUSH", key, "v")
        assert client("SWAPDB", "0", "1") == "OK"
        assert one.reply() == [key.encode(), b"v"]
        assert client("DBSIZE") == 0


def test_flushall_leaves_clients_blocked(server, client):
    other = start_blocked(server, "BLPOP", KEYS[0], KEYS[1], "0")
    client("FLUSHALL")
    assert has_no_reply(client, other)
    client("RPUSH", KEYS[1], "v")
    assert other.reply() == [KEYS[1].encode(), b"v"]


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
def test_maxmemory_is_rechecked_when_a_move_unblocks(server, client):
    for target in KEYS[1:4]:
        other = start_blocked(server, "BLMOVE", KEYS[0], target, "LEFT", "RIGHT", "0")
        client("RPUSH", "full", "v")
        client("CONFIG", "SET", "maxmemory", "1")
        assert client("RENAME", "full", KEYS[0]) == "OK"
        assert other.reply().code == "OOM"
        client("CONFIG", "SET", "maxmemory", "0")
        assert client("LPOP", KEYS[0]) == b"v"


def test_sort_store_unblocks(server, client):
    client("MSET", "w_1", 10, "w_2", 20, "w_3", 30)
    for key, options in zip(KEYS, ("", "BY w_*", "BY w_* GET #", "")):
        client("RPUSH", "source", "3", "1", "2")
        other = start_blocked(server, "BLPOP", key, KEYS[11], "0")
        assert client.do(f"SORT source {options} STORE {key}") == 3
        assert other.reply() == [key.encode(), b"1"]
        assert client("LRANGE", key, "0", "-1") == [b"2", b"3"]
        client("DEL", "source", key)


def test_blocking_zset_pops_are_served_fifo(server, client):
    for key in KEYS[:6]:
        lowest = start_blocked(server, "BZPOPMIN", KEYS[7], key, "0")
        highest = start_blocked(server, "BZPOPMAX", key, KEYS[8], KEYS[9], "0")
        several = start_blocked(server, "BZMPOP", "0", "2", KEYS[10], key, "MIN", "COUNT", "2")
        lists = start_blocked(server, "BLPOP", key, "0")
        client("ZADD", key, "1", "a", "2", "b", "3", "c", "4", "d", "5", "e")
        assert lowest.reply() == [key.encode(), b"a", b"1"]
        assert highest.reply() == [key.encode(), b"e", b"5"]
        assert several.reply() == [key.encode(), [[b"b", b"2"], [b"c", b"3"]]]
        assert has_no_reply(client, lists)
        client("DEL", key)
        client("RPUSH", key, "v")
        assert lists.reply() == [key.encode(), b"v"]


def test_groups_deliver_each_entry_once_across_shards(server, client):
    for key in KEYS:
        client("XGROUP", "CREATE", key, "g", "$", "MKSTREAM")
    for one, two in zip(KEYS, KEYS[1:]):
        readers = [start_blocked(server, "XREADGROUP", "GROUP", "g", f"c{i}", "BLOCK", "0", "STREAMS", one, two, ">", ">")
                   for i in range(3)]
        ids = [line.split()[0][3:] for line in client("CLIENT", "LIST").decode().splitlines() if "cmd=xreadgroup" in line]
        entries = [client("XADD", key, "*", "n", "v") for key in (one, two, one)]
        wait_until(lambda: all(client("XPENDING", key, "g")[0] == client("XLEN", key) for key in (one, two)))
        for number in ids:  # a reader that has taken two entries leaves another without any
            client("CLIENT", "UNBLOCK", number)
        got = [entry[0] for reader in readers for _, stream in reader.reply() or [] for entry in stream]
        assert sorted(got) == sorted(entries)


def test_deleting_a_stream_unblocks_group_readers(server, client):
    for one, two in zip(KEYS[:5], KEYS[1:]):
        for how in (("DEL", two), ("SET", two, "x"), ("XGROUP", "DESTROY", two, "g"), ("RENAME", two, "other"),
                    ("PEXPIRE", two, "5"), ("FLUSHALL",), ("SWAPDB", "0", "1")):
            for keys in ((two,), (one, two)):
                client("FLUSHALL")
                for key in keys:
                    client("XGROUP", "CREATE", key, "g", "$", "MKSTREAM")
                reader = start_blocked(server, "XREADGROUP", "GROUP", "g", "c", "BLOCK", "0", "STREAMS", *keys, *(">" for _ in keys))
                client(*how)
                assert isinstance(reader.reply(), Error), (how, keys)


def test_xreadgroup_and_xread_do_not_interfere(server, client):
    client("XGROUP", "CREATE", KEYS[0], "g", "$", "MKSTREAM")
    plain = start_blocked(server, "XREAD", "BLOCK", "0", "STREAMS", KEYS[0], KEYS[1], "$", "$")
    group = start_blocked(server, "XREADGROUP", "GROUP", "g", "c", "BLOCK", "0", "STREAMS", KEYS[0], ">")
    client("XADD", KEYS[0], "1-1", "f", "v")
    assert plain.reply() == group.reply() == [[KEYS[0].encode(), [[b"1-1", [b"f", b"v"]]]]]


@pytest.mark.parametrize("shards", (1, 2, 7))
@pytest.mark.parametrize("policy", ("everysec", "always"))
def test_blocking_pops_survive_a_restart(new_server, shards, policy):
    server = new_server(shards=shards, args={"appendonly": "yes", "appendfsync": policy})
    client = server.client()
    expected = {}
    for i, key in enumerate(KEYS):
        target = KEYS[i - 1] + ":moved"
        popper = start_blocked(server, "BLPOP", key, "none", "0")
        mover = start_blocked(server, "BLMOVE", key, target, "LEFT", "RIGHT", "0")
        client("RPUSH", key, "a", "b", "c")
        assert popper.reply() == [key.encode(), b"a"]
        assert mover.reply() == b"b"
        expected[key] = [b"c"]
        expected[target] = [b"b"]
    for key in ("x", "y"):
        start_blocked(server, "BLPOP", "never", key, "0")
    assert server.terminate() == 0
    server.start()
    client = server.client()
    assert {key: client("LRANGE", key, "0", "-1") for key in expected} == expected
    assert client("DBSIZE") == len(expected)


@pytest.mark.parametrize("shards", (1, 2))
def test_acknowledged_pops_survive_a_kill_with_appendfsync_always(new_server, shards):
    server = new_server(shards=shards, args={"appendonly": "yes", "appendfsync": "always"})
    client = server.client()
    for i, key in enumerate(KEYS):
        popper = start_blocked(server, "BLPOP", key, "none", "0")
        mover = start_blocked(server, "BLMOVE", key, "target", "LEFT", "RIGHT", "0")
        client("RPUSH", key, f"a{i}", f"b{i}", f"c{i}")
        assert popper.reply() == [key.encode(), f"a{i}".encode()]
        assert mover.reply() == f"b{i}".encode()
    server.kill()
    server.start()
    client = server.client()
    assert [client("LRANGE", key, "0", "-1") for key in KEYS] == [[f"c{i}".encode()] for i in range(len(KEYS))]
    assert client("LRANGE", "target", "0", "-1") == [f"b{i}".encode() for i in range(len(KEYS))]


def test_shutdown_with_blocked_clients(new_server):
    for shards in (1, 2, 7):
        server = new_server(shards=shards)
        for i in range(10):
            start_blocked(server, "BLPOP", *random.sample(KEYS, i % 5 + 1), str(i % 2 * 100))
        assert server.terminate() == 0


def test_a_killed_client_does_not_go_on_to_pop_its_next_key(new_server):
    """The first key's owner is stopped, so that the kill arrives before the pop has run."""
    server = new_server(shards=3, args=stall.ARGS)
    (empty,), (queue,) = keys_of(1, 3), keys_of(2, 3)
    worker, admin = client_on(server, 0), client_on(server, 0)
    worker_id = worker("CLIENT", "ID")
    assert admin("RPUSH", queue, "job") == 1
    with stall.stalled(server, 1):
        worker.send("BLPOP", empty, queue, 0)
        assert admin("PING") == admin("PING") == "PONG"  # their shard has read the BLPOP by now
        admin.send("CLIENT", "KILL", "ID", worker_id)
        assert worker.is_closed() and not worker.buffer
    assert admin.read() == 1
    assert admin("BLPOP", empty, queue, 1) == [queue.encode(), b"job"]


def test_a_transaction_on_the_key_does_not_let_the_second_blocked_client_go_first(server):
    """Redis 8.8.0 serves blocked clients in order."""
    first, second = start_blocked(server, "BRPOPLPUSH", "a", "b", 0), start_blocked(server, "BLPOP", "a", 0)
    client = server.client()
    client.pipeline("RPUSH a 1", "COPY a {b}copy")
    assert first.reply() == b"1"
    client("RPUSH", "a", 2)
    assert second.reply() == [b"a", b"2"]


def test_a_consumer_group_does_not_wait_for_the_blocked_readers_of_another(new_server):
    """In Redis 8.8.0 a group works off its backlog while others wait. The waiter's shard is not needed for that."""
    server = new_server(shards=3, args=stall.ARGS | {"move-clients": "no"})
    (a,), (b,) = keys_of(0, 3), keys_of(2, 3)
    reader, waiter = client_on(server, 0), client_on(server, 1)
    reader.pipeline(*(f"XGROUP CREATE {key} {group} $ MKSTREAM" for key in (a, b) for group in ("idle", "busy")))
    waiter.send(*f"XREADGROUP GROUP idle c BLOCK 0 STREAMS {a} {b} > >".split())
    wait_for_blocked(server, 1)
    stall.spare_publishers(server, reader)
    with stall.stalled(server, 1):
        _, entries = reader.pipeline(f"XADD {a} 1 f v", f"XREADGROUP GROUP busy c BLOCK 0 STREAMS {a} >")
    assert entries == waiter.reply() == [[a.encode(), [[b"1-0", [b"f", b"v"]]]]]
