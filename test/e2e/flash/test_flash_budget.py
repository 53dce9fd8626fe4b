"""The budget for cold values: requests wait for it, and none fails half-way. With as much RAM, Redis 8.8 gives the same replies."""

import functools
import itertools
import random
import select
import selectors

import pytest

from support.memory import growth_below
from support.pipelines import run_all
from support.resp import Closed, Error, encode, info_dict
from support.wait import wait_until

MIB = 1 << 20
NOISE = random.Random(0).randbytes(100_000)


@pytest.fixture
def start(new_server):
    def start(ram_mb, policy="noeviction", shards=4, flash_mb=520, **args):
        return new_server(tier={"flash-size": f"{flash_mb}mb"}, args={"maxmemory": f"{ram_mb}mb", "maxmemory-policy": policy} | args, shards=shards)
    return start


def stat(client, name):
    return int(info_dict(client("INFO", "memory", "stats", "flash"))[name])


run = functools.partial(run_all, depth=10)


def fill(server, count, value=NOISE, prefix=""):
    client = server.client()
    run(client, (("SET", f"{prefix}{i}", value) for i in range(count)))
    return client


def send_gets(server, keys):
    reader = server.client()
    reader.send_raw(b"".join(encode("GET", key) for key in keys))
    return reader


def wait_until_held_back(client):
    """A pipeline waits in a read that it has begun, which is counted, or its connection is suspended between two commands."""
    wait_until(lambda: stat(client, "flash_budget_waits") > 0 or b" flags=b " in client("CLIENT", "LIST"))


def read_all_at_once(readers, expected):
    """Each reader must get these bytes. None stops reading for long, which would take its replies out of the budget."""
    with selectors.DefaultSelector() as selector:
        for reader in readers:
            selector.register(reader.sock, selectors.EVENT_READ, [0])
        while selector.get_map():
            for key, _ in wait_until(lambda: selector.select(0.1)):
                data, (at,) = key.fileobj.recv(MIB), key.data
                assert data and expected.startswith(data, at)
                key.data[0] += len(data)
                if key.data[0] == len(expected):
                    selector.unregister(key.fileobj)


def assert_no_harm(client, may_block=False):
    assert (stat(client, "evicted_keys"), stat(client, "evicted_clients")) == (0, 0)
    assert may_block or stat(client, "flash_blocking_reads") == 0
    wait_until(lambda: stat(client, "flash_budget_bytes") == 0)


@pytest.mark.axes("policy", "value")
@pytest.mark.parametrize("shards, policy, value", [(1, "noeviction", NOISE), (4, "allkeys-lru", NOISE), (64, "allkeys-lru", NOISE),
                                                   (4, "noeviction", NOISE[:100] * 1000)], ids=["1", "4", "64", "compressed"])
def test_a_pipeline_is_read_from_flash_at_the_pace_of_its_client(start, shards, policy, value):
    server = start(32, policy, shards)
    client = fill(server, 800, value)
    with growth_below(server, 32 * MIB):
        reader = send_gets(server, range(800))
        wait_until_held_back(client)
        for _ in range(800):
            assert client("SET", "other", 1) == "OK"
            assert reader.read() == value
    assert_no_harm(client)


MGET_SCRIPT = "return redis.call('MGET', unpack(%s, 1, 10))"
WIDE_READS = {
    "split": lambda keys: ("MGET", *keys),
    "lent": lambda keys: ("EVAL_RO", MGET_SCRIPT % "KEYS", 10, *keys),
    # The common key makes the scripts run one after the other, so the owners of the other keys are far ahead.
    "queued": lambda keys: ("EVAL_RO", "for i = 1, 300000 do end " + MGET_SCRIPT % "KEYS", 11, *keys, "common"),
    "borrowed": lambda keys: ("EVAL_RO", MGET_SCRIPT % "ARGV", 0, *keys),
    # The scripts also wait for each other's keys.
    "contended": lambda keys: ("EVAL_RO", MGET_SCRIPT % "ARGV", 0, *(f"{random.Random(key).randrange(60)}:{j}" for j, key in enumerate(keys))),
}


@pytest.mark.own_shards("its maxmemory has no room for the flash tier's buffers of many shards")
@pytest.mark.axes("form", "policy")
@pytest.mark.slow
@pytest.mark.parametrize("form, policy", zip(WIDE_READS, itertools.cycle(["allkeys-lru", "noeviction"])))
def test_many_clients_with_one_large_reply_from_several_shards_wait_for_each_other(start, form, policy):
    server = start(16, policy)
    client, readers = server.client(), [server.client() for _ in range(120)]
    keys = [[f"{i}:{j}" for j in range(10)] for i in range(120)]
    run(client, (("SET", key, NOISE) for group in keys for key in group))
    for reader, group in zip(readers, keys):
        reader.send(*WIDE_READS[form](group))
    read_all_at_once(readers, encode(*[NOISE] * 10))
    assert stat(client, "flash_budget_waits") > 0
    assert_no_harm(client, may_block=form == "contended")  # a script that loses too often stops all shards


@pytest.mark.fails_with_many_shards("the flash tier needs RAM and regions for each shard")
@pytest.mark.slow
def test_a_queue_of_scripts_may_want_to_change_more_values_than_fit_into_ram(start):
    server, rng = start(16, "allkeys-lru"), random.Random(1)
    client, writers = fill(server, 900), [server.client() for _ in range(270)]
    for writer in writers:
        writer.send("EVAL", "for _, key in ipairs(KEYS) do redis.call('SETRANGE', key, 0, 'x') end return 1", 10, *rng.sample(range(900), 10))
    assert {writer.read() for writer in writers} == {1}
    assert_no_harm(client)


def read_slowly_until_answered(readers, client):
    """Keeps the readers far from the end of their replies until the client has a reply. Returns that."""
    for _ in range(150):
        if select.select([client.sock], [], [], 0.05)[0]:
            return client.read()
        for reader in select.select([reader.sock for reader in readers], [], [], 0)[0]:
            assert reader.recv(100_000)
    pytest.fail("the client waits for the slow readers")


@pytest.mark.parametrize("role", ["primary", "replica"])
def test_slow_readers_do_not_hold_up_other_clients_or_a_primarys_writes(start, new_server, role):
    primary = start(128) if role == "primary" else new_server()
    server = primary if role == "primary" else start(128, replicaof=f"127.0.0.1 {primary.port}")
    client, readers = fill(primary, 1500), [server.client() for _ in range(3)]
    assert client("SET", "hot", NOISE * 10) == "OK" and client("WAIT", int(role == "replica"), 0) == (role == "replica")
    for reader in readers:
        reader.send("MGET", *["hot"] * 30)
    wait_until(lambda: len(select.select([reader.sock for reader in readers], [], [], 0)[0]) == 3)
    if role == "replica":
        run(client, (("SETRANGE", i, 0, "x") for i in range(200)))
    client.send(*["WAIT", 1, 0] if role == "replica" else ["MGET", *range(10)])
    assert read_slowly_until_answered(readers, client) == (1 if role == "replica" else [NOISE] * 10)


@pytest.mark.parametrize("shards", [1, 4])
def test_a_pipeline_on_values_in_ram_also_runs_at_the_pace_of_its_client(start, shards):
    server = start(32, "allkeys-lru", shards)
    client, reader = server.client(), server.client()
    items = [NOISE[:1000]] * 1000
    assert client("RPUSH", "list", *items) == 1000
    with growth_below(server, 24 * MIB):
        reader.send_raw(encode("LRANGE", "list", 0, -1) * 100)
        for _ in range(100):
            assert client("SET", "other", 1) == "OK"
            assert reader.read() == items
    assert stat(client, "flash_keys") == 0
    assert_no_harm(client)


def test_a_snapshot_reads_the_file_if_the_budget_does_not_divide_evenly_among_the_shards(start):
    client = fill(start(16, shards=3), 300)
    assert client("SAVE") == "OK"
    assert_no_harm(client)


@pytest.mark.slow
def test_a_client_that_never_reads_holds_up_nobody_for_good(start):
    server = start(16)
    client = fill(server, 1000)
    server.client().send("MGET", *range(500, 600))  # takes the whole budget
    wait_until(lambda: stat(client, "flash_budget_bytes") + stat(client, "mem_clients_normal") > 4 * MIB)
    reader = send_gets(server, range(500))
    assert client("MGET", *range(600, 610)) == [NOISE] * 10
    assert client.pipeline("GET 100", "STRLEN 110", "DBSIZE", "MULTI", "DBSIZE", "EXEC")[:3] == [NOISE, len(NOISE), 1000]
    assert all(reader.read() == NOISE for _ in range(500))


def test_a_client_may_send_its_whole_pipeline_before_it_reads(start):
    server = start(64)
    client = fill(server, 1000)
    replies = client.pipeline(*(("GET", i) for i in range(200)), *[("EXISTS", "x" * 10_000)] * 1500)
    assert replies == [NOISE] * 200 + [0] * 1500


def test_a_client_that_leaves_returns_its_part_of_the_budget(start):
    server = start(16)
    client = fill(server, 600)
    reader = send_gets(server, range(600))
    wait_until_held_back(client)
    reader.close()
    assert_no_harm(client)


@pytest.mark.slow
def test_the_idle_timeout_closes_a_client_that_never_reads(start):
    server = start(16)
    client = fill(server, 300)
    send_gets(server, range(300))
    wait_until_held_back(client)
    assert client("CONFIG", "SET", "timeout", 2) == "OK"
    wait_until(lambda: client("CLIENT", "LIST").count(b"\n") == 1)


def test_a_shutdown_does_not_wait_for_a_client_that_never_reads(start):
    server = start(16)
    client = fill(server, 600)
    send_gets(server, range(600))
    wait_until_held_back(client)
    assert server.terminate() == 0


@pytest.mark.parametrize("shards", [1, 4])
def test_a_reply_above_the_budget_reaches_a_client_that_reads(start, shards):
    client = fill(start(8, "allkeys-lru", shards), 300)
    assert client("MGET", *range(300)) == [NOISE] * 300
    assert client.pipeline("MULTI", *(("GET", i) for i in range(300)), "EXEC")[-1] == [NOISE] * 300
    assert_no_harm(client)


@pytest.mark.slow
def test_a_cache_closes_a_client_that_leaves_a_large_reply_unread(start):
    server = start(32, "allkeys-lru")
    client, greedy = fill(server, 800), server.client()
    greedy.send("MGET", *range(400))
    wait_until(lambda: stat(client, "evicted_clients") + stat(client, "evicted_keys"))
    assert (stat(client, "evicted_keys"), client("DBSIZE")) == (0, 800)
    with pytest.raises((Closed, ConnectionError)):
        greedy.read()


def test_a_cache_keeps_a_client_that_reads_a_large_reply_slowly(start):
    server = start(32, "allkeys-lru")
    client, reader = fill(server, 800), server.client()
    reader.send("MGET", *range(300))
    for _ in range(20):
        assert reader.sock.recv(150_000)
        assert not select.select([client.sock], [], [], 0.05)[0]  # sets the pace
    assert client("MGET", *range(300, 310)) == [NOISE] * 10
    reader.close()
    assert_no_harm(client)


def test_a_cache_closes_clients_for_their_input_only_at_a_limit_that_was_set(start):
    server = start(32, "allkeys-lru")
    client, writers = fill(server, 300), [server.client() for _ in range(120)]

    def begin_writes():
        for i, writer in enumerate(writers):
            writer.send_raw(encode("SET", f"new{i}", NOISE)[:-10])
        wait_until(lambda: stat(client, "mem_clients_normal") > 10 * MIB or stat(client, "evicted_clients"))

    begin_writes()
    for writer in writers:
        writer.send_raw(NOISE[-8:] + b"\r\n")
    assert {writer.read() for writer in writers} == {"OK"}
    assert_no_harm(client)
    begin_writes()
    assert client("CONFIG", "SET", "maxmemory-clients", "8mb") == "OK"  # as much as the default
    wait_until(lambda: stat(client, "evicted_clients"))


@pytest.mark.parametrize("shards", [1, 4])
def test_one_command_cannot_read_more_than_fits_into_memory(start, shards):
    """The limit is that of the command, and not that of each shard. KEYS makes the script stop all shards."""
    client = fill(start(8, shards=shards), 2000)
    client("RPUSH", "names", *range(2000))
    for command in [("MGET", *range(1000)), ("SORT", "names", "GET", "*"),
                    ("EVAL", "return redis.call('MGET', unpack(redis.call('KEYS', '[0-9]*')))", 0)]:
        assert "Use fewer keys" in str(client(*command))[:200], command[0]
        assert client("MGET", *range(5)) == [NOISE] * 5
    assert client("SORT", "names", "GET", "*", "LIMIT", 0, 100) == [NOISE] * 100


BODY = "local n = 0 for i = 1, #args do n = n + redis.call(args.name, args[i], args.first, args.last) end return n"


def run_on_each_key(client, form, keys, name, last, first=0):
    """Runs `name key first last` for each key, in one request. Returns the sum of the replies."""
    if form == "multi":
        replies = client.pipeline("MULTI", *((name, key, first, last) for key in keys), "EXEC")[-1]
        return next((reply for reply in replies if isinstance(reply, Error)), None) or sum(replies)
    body = f"args.name, args.first, args.last = '{name}', {first}, '{last}' {BODY}"
    if form == "function":
        client("FUNCTION", "LOAD", "REPLACE", f"#!lua name=lib\nredis.register_function('f', function(args) {body} end)")
        return client("FCALL", "f", len(keys), *keys)
    is_declared = form == "declared"
    return client("EVAL", f"local args = {'KEYS' if is_declared else 'ARGV'} {body}", len(keys) * is_declared, *keys)


@pytest.mark.slow
@pytest.mark.axes("form", "prefix", "policy")
@pytest.mark.parametrize("form, shards, prefix, policy", [
    ("multi", 1, "", "noeviction"), ("multi", 4, "", "allkeys-lru"),
    ("declared", 1, "", "allkeys-lru"), ("declared", 64, "", "noeviction"), ("function", 4, "", "allkeys-lru"),
    ("undeclared", 4, "", "allkeys-lru")])
def test_a_request_on_more_values_than_fit_into_ram_runs_to_its_end(start, tiered, form, shards, prefix, policy):
    shards = tiered(min(shards, 4), shards)
    server = start(max(16, shards), policy, shards)
    client = fill(server, 1000, prefix=prefix)
    keys = [f"{prefix}{i}" for i in range(1000)]
    bits = client("BITCOUNT", keys[0], 0, 9)
    assert run_on_each_key(client, form, keys[:250], "BITCOUNT", 9) == 250 * bits
    assert run_on_each_key(client, form, keys[250:500], "SETRANGE", "x") == 250 * len(NOISE)
    assert run_on_each_key(client, form, keys[500:750], "SETRANGE", "x", len(NOISE) + 400) == 250 * (len(NOISE) + 401)  # doubles the allocations
    assert_no_harm(client)
    assert run_on_each_key(client, form, keys, "SETRANGE", "y") == 1000 * len(NOISE) + 250 * 401
    assert {client("GETRANGE", key, 0, 1) for key in keys} == {b"y" + NOISE[1:2]}
    assert stat(client, "evicted_keys") == 0
    wait_until(lambda: stat(client, "flash_budget_bytes") == 0 and stat(client, "used_memory") < 1.1 * stat(client, "maxmemory"))


@pytest.mark.own_shards("bounds the sum of the shards' peaks of memory")
@pytest.mark.slow
@pytest.mark.axes("form", "prefix", "value")
@pytest.mark.parametrize("form, shards, prefix", [("multi", 4, "{a}"), ("undeclared", 1, "")])
@pytest.mark.parametrize("value", [NOISE, NOISE[:100] * 1000, random.Random(1).randbytes(2_000_000)], ids=["plain", "compressed", "split"])
def test_a_request_that_changes_all_values_moves_them_back_as_it_goes(start, form, shards, prefix, value):
    server = start(16, shards=shards)
    keys = [f"{prefix}{i}" for i in range(200_000_000 // len(value))]
    client = fill(server, len(keys), value, prefix)
    with growth_below(server, 100 * MIB):
        assert run_on_each_key(client, form, keys, "SETRANGE", "x") == len(keys) * len(value)
    runaway = "for _, key in ipairs(ARGV) do redis.call('SETRANGE', key, 0, 'y') end redis.call('SETBIT', 'bits', 4e9, 1)"
    with growth_below(server, 100 * MIB):
        assert "Nothing was changed" in client("EVAL", runaway, 0, *keys)
    assert all(client("GET", key) == b"x" + value[1:] for key in keys)


@pytest.mark.slow
def test_a_replica_applies_a_transaction_on_more_values_than_fit_into_its_ram(start, new_server):
    primary = new_server(shards=2)
    client = fill(primary, 800)
    replica = start(16, replicaof=["127.0.0.1", primary.port]).client()
    wait_until(lambda: replica("DBSIZE") == 800)
    assert run_on_each_key(client, "multi", range(800), "SETRANGE", "x") == 800 * len(NOISE)
    wait_until(lambda: replica("GETRANGE", 799, 0, 0) == b"x")
    assert {replica("GETRANGE", key, 0, 1) for key in range(800)} == {b"x" + NOISE[1:2]}
    assert stat(client, "sync_full") == 1


@pytest.mark.parametrize("shards", [1, 4])
def test_a_full_server_far_above_its_limit_can_be_drained(start, shards):
    client = start(32, shards=shards, flash_mb=32).client()
    run(client, (("RPUSH", f"queue{i}", *[NOISE[:1000 + j] for j in range(10)]) for i in range(90)))
    next(i for i in range(10_000) if isinstance(client("SET", i, NOISE[:10_000]), Error))
    assert client("CONFIG", "SET", "maxmemory", "16mb") == "OK"
    for i in range(0, 90, 3):
        assert client("LPOP", f"queue{i}") == NOISE[:1000]
        assert client.pipeline("MULTI", f"LTRIM queue{i + 1} 0 0", "EXEC")[-1][0] == "OK"
        assert client("EVAL", "return redis.call('RPOP', ARGV[1])", 0, f"queue{i + 2}") == NOISE[:1009]
