"""When a shard's thread waits for the flash device (shards/storage/flash/tier_read.c). Redis has no counterpart."""

import hashlib

import pytest

from support.failpoints import failpoint_program
from support.resp import Error, info_dict
from support.wait import wait_until

ALL_COLD = {"flash-spill-all": "yes", "flash-size": "64mb", "enable-debug-command": "yes", "hz": 100}
INDEX = "FT.CREATE i PREFIX 1 d: SCHEMA n NUMERIC"
COUNT = 600
KEYS = [f"d:{i}" for i in range(COUNT)]


def body(i, size=200):
    return hashlib.shake_128(b"%d" % i).digest(size)


def stat(client, name):
    return int(info_dict(client("INFO", "flash"))[f"flash_{name}"])


def now_ms(client):
    seconds, micros = map(int, client("TIME"))
    return seconds * 1000 + micros // 1000


def wait_for_device(client):
    """Waits until all values are on the device only, and resets the counters."""
    wait_until(lambda: stat(client, "keys") == client("DBSIZE"))
    keys = client("KEYS", "*")

    def is_written():
        client("CONFIG", "RESETSTAT")
        client.pipeline(*(("DUMP", key) for key in keys))
        return stat(client, "fetches") >= len(keys)
    wait_until(is_written)
    client("CONFIG", "RESETSTAT")


@pytest.fixture
def start(flash_dir, new_server):
    clients = []

    def start(shards=3, count=COUNT, size=200, index=None, **options):
        clients.append(client := new_server(args=flash_dir() | ALL_COLD, shards=shards, **options).client())
        if index:
            client.do(index)
        client.pipeline(*(("HSET", f"d:{i}", "n", -i, "body", body(i, size)) for i in range(count)), ("RPUSH", "ids", *range(count)))
        if index:
            assert client.do("FT.SEARCH i * LIMIT 0 0") == [count]
        wait_for_device(client)
        return client
    yield start
    assert [stat(client, "unexpected_reads") for client in clients] == [0]


def stopping(client, *commands):
    """Runs the commands in a transaction that stops all shards."""
    replies = client.pipeline("MULTI", "DBSIZE", *commands, "EXEC")[-1]
    assert info_dict(client("INFO", "stats"))["global_stops"] != "0"
    return replies[1:]


def assert_read_in_batches(client, count):
    assert stat(client, "stalling_reads") == stat(client, "blocking_reads") >= count
    assert 0 < stat(client, "stalls") <= count / 8


def test_keys_that_are_known_before_all_shards_stop_are_fetched(start):
    client = start()
    script = "redis.call('DBSIZE') return redis.call('HGET', KEYS[1], 'body')"
    assert client("EVAL", script, 1, "d:1") == body(1)
    assert stopping(client, *(("HGET", key, "body") for key in KEYS)) == [body(i) for i in range(COUNT)]
    assert client.do("SORT ids BY d:*->n LIMIT 0 1 GET d:*->body") == [body(COUNT - 1)]
    assert client("EVAL", "for _, key in ipairs(redis.call('KEYS', 'd:*')) do redis.call('DEL', key) end", 0) is None
    assert stat(client, "reads") > COUNT and stat(client, "stalling_reads") == 0


def test_a_declared_value_stays_in_ram_while_another_is_fetched(start):
    client = start(shards=1, count=1)
    script = "redis.call('DBSIZE') return redis.call('HGET', KEYS[1], 'body') .. redis.call('GET', KEYS[2])"
    for i in range(50):
        assert client.pipeline(("SET", "new", body(i)), ("EVAL", script, 2, "d:0", "new"))[1] == body(0) + body(i)
    assert stat(client, "stalling_reads") == 0


@pytest.mark.parametrize("shards", [1, 3])
@pytest.mark.parametrize("way", ["alone", "transaction", "stopping", "script"])
def test_copy_reads_only_its_source(start, shards, way):
    """It needs neither its destination, nor the key of that name in the source's database. A script may fetch whatever it borrows."""
    client = start(shards, count=24)
    run = {"alone": lambda copy: client(*copy), "transaction": lambda copy: client.pipeline("MULTI", copy, "EXEC")[-1][0],
           "stopping": lambda copy: stopping(client, copy)[0], "script": lambda copy: client("EVAL", "return redis.call(unpack(ARGV))", 0, *copy)}[way]
    assert [run(("COPY", KEYS[i], KEYS[12 + i], "DB", i % 2, "REPLACE")) for i in range(12)] == [1] * 12
    assert stat(client, "stalling_reads") == 0 and (way == "script" or stat(client, "reads") == 12)
    for i in range(12):
        assert client.pipeline(("SELECT", i % 2), ("HGET", KEYS[12 + i], "body"))[1] == body(i)


def test_a_key_that_is_named_only_afterwards_is_counted(start):
    client = start()
    assert client("EVAL", "redis.call('DBSIZE') return redis.call('HGET', 'd:' .. 1, 'body')", 0) == body(1)
    assert stat(client, "stalling_reads") == stat(client, "stalls") == 1


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_debug_digest_is_counted(start):
    client = start()
    client("DEBUG", "DIGEST")
    assert 0 < stat(client, "stalling_reads") == stat(client, "blocking_reads") < COUNT / 10


@pytest.mark.parametrize("shards", [1, 3])
def test_a_sort_that_stops_all_shards_reads_in_batches(start, shards):
    client = start(shards)
    assert stopping(client, "SORT ids BY d:*->n GET d:*->body") == [[body(i) for i in reversed(range(COUNT))]]
    assert_read_in_batches(client, COUNT)
    assert stat(client, "stalling_reads") == COUNT


def test_the_keys_of_one_call_are_read_in_batches(start):
    client = start(count=1)
    client.pipeline(*(("SET", f"s:{i}", body(i)) for i in range(COUNT)))
    wait_for_device(client)
    values = client("EVAL", "return redis.call('MGET', unpack(redis.call('KEYS', 's:*')))", 0)
    assert sorted(values) == sorted(map(body, range(COUNT)))
    assert_read_in_batches(client, COUNT)


def test_a_failed_read_of_a_batch_is_repeated_or_reported(start):
    client = start(program=failpoint_program())
    assert client("DEBUG", "FAILPOINT", "direct_read", "eio", 2, 20) == "OK"
    assert stopping(client, "SORT ids BY d:*->n GET d:*->body") == [[body(i) for i in reversed(range(COUNT))]]
    assert client("DEBUG", "FAILPOINT", "direct_read", "eio", 0, 20) == "OK"
    [reply] = stopping(client, "SORT ids BY d:*->n STORE sorted")
    assert isinstance(reply, Error) and reply.code == "IOERR" and client("EXISTS", "sorted") == 0


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_a_query_in_a_transaction_reads_in_batches(start):
    client = start(index=INDEX)
    [reply] = stopping(client, f"FT.SEARCH i * RETURN 1 body LIMIT 0 {COUNT}")
    assert dict(zip(reply[1::2], reply[2::2])) == {KEYS[i].encode(): [b"body", body(i)] for i in range(COUNT)}
    assert_read_in_batches(client, COUNT)


def test_an_index_that_a_transaction_needs_reads_in_batches(start):
    client = start(index=INDEX)
    assert stopping(client, *(("EXPIRE", key, 10000) for key in KEYS), "FT.SEARCH i * LIMIT 0 0")[-1] == [COUNT]
    assert_read_in_batches(client, COUNT)


def test_dropping_an_index_in_a_transaction_tests_new_documents_in_batches(start):
    client = start()
    assert stopping(client, "FT.CREATE i PREFIX 1 d: FILTER @n<-99 SCHEMA n NUMERIC", "FT.DROPINDEX i DD") == ["OK", "OK"]
    assert sorted(client("KEYS", "d:*")) == sorted(key.encode() for key in KEYS[:100])
    assert_read_in_batches(client, COUNT)


def test_an_expired_document_does_not_make_a_deletion_read_the_others(start):
    client = start(shards=1, index=INDEX)
    client.do("DEBUG SET-ACTIVE-EXPIRE 0")
    assert client("PEXPIREAT", "d:0", deadline_ms := now_ms(client) + 200) == 1
    client.do("FT.SEARCH i * LIMIT 0 0")
    wait_until(lambda: now_ms(client) > deadline_ms)
    assert stopping(client, "FT.DROPINDEX i DD") == ["OK"]
    assert client("KEYS", "d:*") == [] and stat(client, "stalling_reads") == 0


def test_a_deletion_waits_for_more_documents_than_it_can_read_ahead(start):
    client = start(shards=1, count=1500, size=15_000)
    assert client.pipeline("FT.CREATE i PREFIX 1 d: FILTER @n<-9 SCHEMA n NUMERIC", "FT.DROPINDEX i DD") == ["OK", "OK"]
    assert sorted(client("KEYS", "d:*")) == sorted(key.encode() for key in KEYS[:10])
    assert stat(client, "stalling_reads") == stat(client, "blocking_reads") == 0


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.parametrize("user", ["script", "woken move"])
def test_making_room_for_a_running_request_does_not_spill_its_value(flash_dir, new_server, user):
    server = new_server(args=flash_dir() | {"flash-size": "64mb", "maxmemory": "32mb", "hz": 100}, shards=1)
    client, blocked = server.client(), server.client()

    def spill(*commands):
        client.pipeline(*commands, "CONFIG SET maxmemory 1")
        wait_until(lambda: stat(client, "keys") == client("DBSIZE"))
        assert client.do("CONFIG SET maxmemory 32mb") == "OK"
    spill(("RPUSH", "list", body(0, 2000)))
    spill(*(("SET", key, body(i, 5000)) for i, key in enumerate(KEYS)))  # pushes the list out of the write buffers
    client("DEL", *KEYS)
    # A value that a read has promoted returns to its record on the device, and not to a write buffer.
    wait_until(lambda: client.do("LLEN list") == 1 and stat(client, "keys") == 0)
    client("CONFIG", "SET", "maxmemory", int(info_dict(client("INFO", "memory"))["used_memory"]) + 500_000)
    fill = "BF.RESERVE filter 0.001 400000"  # over 700 KB that cannot move
    if user == "script":
        script = "#!lua flags=no-writes\nreturn redis.call('LLEN', KEYS[1])"
        assert client.pipeline("MULTI", fill, ("EVAL", script, 1, "list"), "EXEC")[-1] == ["OK", 1]
    else:
        blocked.send("BLMOVE", "source", "list", "LEFT", "LEFT", 0)
        wait_until(lambda: info_dict(client("INFO", "clients"))["blocked_clients"] == "1")
        assert client.pipeline("MULTI", "RPUSH source a", fill, "EXEC")[-1] == [1, "OK"]
        assert blocked.read() == b"a"
    wait_until(lambda: stat(client, "keys") == 1)
    assert stat(client, "stalling_reads") == 0
