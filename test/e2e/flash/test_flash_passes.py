"""Work on many cold values reads them in the order of the file or ahead, and no shard waits for the device meanwhile."""

import hashlib
import struct

import pytest

from support.failpoints import failpoint_program
from support.resp import Error, info_dict
from support.wait import wait_for_blocked, wait_until

DOCUMENTS = 6000  # 6 MB
ALL_COLD = {"flash-spill-all": "yes", "flash-size": "64mb", "enable-debug-command": "yes"}
SCHEMA = "PREFIX 1 d: SCHEMA t TAG n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"


@pytest.fixture
def start(flash_dir, new_server):
    return lambda args=None, shards=2, **options: new_server(args=flash_dir() | ALL_COLD | (args or {}), shards=shards, **options)


def stat(client, name):
    return int(info_dict(client("INFO", "flash"))[name])


def body(i):
    return hashlib.shake_128(b"%d" % i).hexdigest(500)


def load(client, count=DOCUMENTS, prefix="d:"):
    for first in range(0, count, 500):
        client.pipeline(*(("HSET", f"{prefix}{i}", "t", i % 10, "n", i, "g", i % 7, "v", struct.pack("<f", i), "body", body(i))
                          for i in range(first, min(first + 500, count))))


def wait_for_device(client):
    """Waits until no value is only in a write buffer, and resets the counters."""
    keys = client("KEYS", "*")

    def is_written():
        client("CONFIG", "RESETSTAT")
        client.pipeline(*(("DUMP", key) for key in keys))
        return stat(client, "flash_reads") == len(keys)
    wait_until(is_written)
    client("CONFIG", "RESETSTAT")


def count(client, query="*"):
    return client("FT.SEARCH", "i", query, "LIMIT", 0, 0)[0]


@pytest.fixture
def indexed(start):
    client = start().client()
    client.do(f"FT.CREATE i {SCHEMA}")
    load(client)
    assert count(client) == DOCUMENTS
    wait_for_device(client)
    yield client
    assert stat(client, "flash_blocking_reads") == 0


def fill_databases(client):
    for db in (0, 3):
        client("SELECT", db)
        load(client, DOCUMENTS // 2, f"d{db}:")
        client.pipeline(*(("DEL", f"d{db}:{i}") for i in range(0, 300, 3)), *(("HSET", f"d{db}:{i}", "n", -1) for i in range(1, 300, 3)))
    client("SWAPDB", 3, 5)


def test_a_digest_reads_in_file_order_and_takes_each_value_once(start, new_server):
    client, plain = start().client(), new_server(args={"enable-debug-command": "yes"}, tier=None).client()
    fill_databases(client)
    fill_databases(plain)
    client("CONFIG", "RESETSTAT")
    assert client("DEBUG", "DIGEST") == plain("DEBUG", "DIGEST")
    assert 0 < stat(client, "flash_reads") < DOCUMENTS / 10


def test_a_start_writes_the_base_of_an_aof_in_file_order(start):
    server = start({"flash-spill-all": "no", "maxmemory": "4mb"})
    client = server.client()
    fill_databases(client)
    digest = client("DEBUG", "DIGEST")
    client("SAVE")
    server.kill()
    server.args["appendonly"] = "yes"
    client = server.start().client()
    assert stat(client, "flash_keys") > DOCUMENTS / 4 and stat(client, "flash_reads") < DOCUMENTS / 10
    server.kill()
    assert server.start().client()("DEBUG", "DIGEST") == digest


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_a_new_index_reads_in_file_order(start):
    client = start().client()
    load(client)
    client.pipeline(*(("HSET", f"d:{i}", "n", "no number") for i in range(50)))
    wait_for_device(client)
    client.do(f"FT.CREATE i {SCHEMA}")
    assert (count(client), count(client, "@t:{3}")) == (DOCUMENTS - 50, (DOCUMENTS - 50) // 10)
    info = client("FT.INFO", "i")
    assert int(next(value for name, value in zip(info[::2], info[1::2]) if name in ("hash_indexing_failures", b"hash_indexing_failures"))) == 50
    assert stat(client, "flash_reads") < DOCUMENTS / 5 and stat(client, "flash_blocking_reads") == 0


def test_an_index_on_few_keys_does_not_read_the_others(start):
    client = start().client()
    load(client, 20)
    load(client, prefix="other:")
    client("CONFIG", "RESETSTAT")
    client.do(f"FT.CREATE i {SCHEMA}")
    assert count(client) == 20
    assert stat(client, "flash_read_bytes") < 200_000 and stat(client, "flash_blocking_reads") == 0


def test_keys_that_change_during_the_pass_of_an_index_are_indexed_as_they_end(start):
    client = start(shards=1).client()
    load(client)
    wait_for_device(client)
    client.do(f"FT.CREATE i {SCHEMA}")
    for i in range(0, 1000, 2):  # the oldest records, which the pass takes first
        client.pipeline(("DEL", f"d:{i}"), ("HSET", f"d:{i + 1}", "t", "new"))
    assert (count(client), count(client, "@t:{new}")) == (DOCUMENTS - 500, 500)
    assert stat(client, "flash_blocking_reads") == 0


def test_an_aggregation_reads_ahead(indexed):
    reply = indexed.do("FT.AGGREGATE i * LOAD 1 @g GROUPBY 1 @g REDUCE COUNT 0 AS c SORTBY 2 @g ASC TIMEOUT 0")
    assert [int(row[3]) for row in reply[1:]] == [len(range(g, DOCUMENTS, 7)) for g in range(7)]
    assert DOCUMENTS <= stat(indexed, "flash_reads") < DOCUMENTS * 1.1


def test_an_aggregation_does_not_pull_the_documents_into_ram(start):
    client = start({"flash-spill-all": "no", "maxmemory": "6mb"}).client()
    client.do("FT.CREATE i PREFIX 1 d: SCHEMA t TAG")
    load(client, 3 * DOCUMENTS)
    client("CONFIG", "RESETSTAT")
    assert len(client.do("FT.AGGREGATE i * LOAD 1 @g GROUPBY 1 @g REDUCE COUNT 0 AS c TIMEOUT 0")) == 1 + 7
    assert stat(client, "flash_promotions") < stat(client, "flash_hits") / 4 and stat(client, "flash_blocking_reads") == 0


@pytest.mark.fails_with_many_shards("each shard has its own copy of search definitions, queries and best rows")
def test_a_search_reads_few_documents_besides_those_that_it_returns(indexed):
    reply = indexed.do("FT.SEARCH i * SORTBY n ASC RETURN 1 body LIMIT 0 5")
    assert reply == [DOCUMENTS, *(x for i in range(5) for x in (b"d:%d" % i, [b"body", body(i).encode()]))]
    assert stat(indexed, "flash_reads") < 200
    indexed("CONFIG", "RESETSTAT")
    reply = indexed.do("FT.SEARCH i * SORTBY n DESC RETURN 1 body LIMIT 0 5")
    assert reply[1::2] == [b"d:%d" % (DOCUMENTS - 1 - i) for i in range(5)]
    assert stat(indexed, "flash_reads") < 200


def test_a_vector_search_waits_for_its_documents(indexed):
    reply = indexed("FT.SEARCH", "i", "*=>[KNN 3 @v $q AS d]", "PARAMS", 2, "q", struct.pack("<f", 100.2), "SORTBY", "d", "RETURN", 1, "g", "DIALECT", 2)
    assert reply == [3, *(x for i in (100, 101, 99) for x in (b"d:%d" % i, [b"g", b"%d" % (i % 7)]))]
    assert stat(indexed, "flash_reads") >= 3


def test_an_index_follows_the_expiry_of_cold_documents(indexed):
    indexed.pipeline(*(("PEXPIRE", f"d:{i}", 100 if i % 2 else 10 ** 8) for i in range(2000)))
    indexed("FT.INFO", "i")
    wait_until(lambda: count(indexed) == DOCUMENTS - 1000)
    assert stat(indexed, "flash_reads") >= 1000


def test_an_index_is_dropped_with_cold_documents_that_it_has_not_read(start):
    client = start().client()
    load(client, 2000)
    wait_for_device(client)
    assert client.pipeline(f"FT.CREATE i FILTER @n<1500 {SCHEMA}", "FT.DROPINDEX i DD") == ["OK", "OK"]
    assert len(client("KEYS", "d:*")) == 500
    assert stat(client, "flash_blocking_reads") == 0


def test_a_query_fails_if_a_document_is_unreadable(start):
    client = start(program=failpoint_program()).client()
    client.do(f"FT.CREATE i {SCHEMA}")
    load(client, 100)
    wait_for_device(client)
    assert client("DEBUG", "FAILPOINT", "direct_read", "eio") == "OK"
    reply = client.do("FT.SEARCH i *")
    assert isinstance(reply, Error) and "IOERR" in str(reply)


def test_migrate_reads_ahead(start, new_server):
    client, target = start().client(), new_server()
    load(client, 1000)
    wait_for_device(client)
    assert client("MIGRATE", "127.0.0.1", target.port, "", 0, 10000, "KEYS", *(f"d:{i}" for i in range(1000))) == "OK"
    assert target.client().pipeline(*(("HGET", f"d:{i}", "body") for i in range(1000))) == [body(i).encode() for i in range(1000)]
    assert stat(client, "flash_reads") >= 1000 and stat(client, "flash_blocking_reads") == 0


def test_a_pop_is_woken_by_a_cold_list(start):
    server = start()
    client, popper = server.client(), server.client()
    client("RPUSH", "list", "x")
    wait_for_device(client)
    popper("SELECT", 1)
    popper.send("BLPOP", "list", 0)
    wait_for_blocked(server, 1)
    assert client.pipeline("SWAPDB 0 1", "SELECT 1", "EXISTS list")[-1] == 0
    assert popper.reply() == [b"list", b"x"] and stat(client, "flash_stalling_reads") == 0


def test_many_blocked_moves_to_cold_lists_are_served_in_order(start):
    server = start()
    client, movers = server.client(), [server.client() for _ in range(40)]
    client.pipeline(*(f"RPUSH {{a}}to{i} old" for i in range(40)))
    wait_for_device(client)
    for i, mover in enumerate(movers):
        mover.send("BLMOVE", "{a}from", f"{{a}}to{i}", "LEFT", "RIGHT", 0)
        wait_for_blocked(server, i + 1)
    client("RPUSH", "{a}new", *range(40))
    client("RENAME", "{a}new", "{a}from")
    assert [int(mover.reply()) for mover in movers] == list(range(40))
    assert stat(client, "flash_blocking_reads") == 0


@pytest.mark.parametrize("push", [["RPUSH {a}from x y"], ["MULTI", "RPUSH {a}from x y", "EXEC"], ["RPUSH {a}new x y", "RENAME {a}new {a}from"]])
def test_blocked_moves_to_cold_lists_directly_follow_the_push(start, push):
    server = start()
    client, movers = server.client(), [server.client(), server.client()]
    client.pipeline("RPUSH {a}to0 old", "RPUSH {a}to1 old")
    wait_for_device(client)
    for i, mover in enumerate(movers):
        mover.send("BLMOVE", "{a}from", f"{{a}}to{i}", "LEFT", "RIGHT", 0)
        wait_for_blocked(server, i + 1)
    client("CONFIG", "RESETSTAT")
    assert client.pipeline(*push, "EXISTS {a}from")[-1] == 0
    assert [mover.reply() for mover in movers] == [b"x", b"y"]
    assert stat(client, "flash_reads") == 2 and stat(client, "flash_blocking_reads") == 0


@pytest.mark.axes("other_work")
@pytest.mark.parametrize("other_work", ["indexing", "spilling"])
def test_a_busy_global_transaction_keeps_its_values_while_the_shards_do_other_work(start, other_work):
    client, keys, members = start({"busy-reply-threshold": 1}, shards=4).client(), "abcd", 5000
    documents = 100 if other_work == "indexing" else 0
    client.do(f"FT.CREATE i {SCHEMA}")
    load(client, documents)
    assert count(client) == documents
    for key in keys:
        client("ZADD", key, *(word for i in range(members) for word in (i, f"{i:0250}")))  # above the copies that stay
    wait_until(lambda: stat(client, "flash_keys") == documents + len(keys))
    changes = [("EXPIRE", f"d:{i}", 1000) for i in range(documents)] or [("ZINCRBY", key, 1, f"{0:0250}") for key in keys]
    replies = client.pipeline("MULTI", "KEYS a", *changes, ("ZINTERCARD", 80, *keys * 20), "EXEC")
    assert replies[-1][-1] == members


def test_a_scan_that_waits_for_memory_continues_its_pass(start):
    client = start().client()
    load(client)
    wait_for_device(client)
    client("CONFIG", "SET", "maxmemory", int(info_dict(client("INFO", "memory"))["used_memory"]) + 4_000_000)  # for about half of the index
    assert client.do(f"FT.CREATE i {SCHEMA} body TAG") == "OK"
    wait_until(lambda: "paused by maxmemory" in str(client("FT.INFO", "i")))
    client("CONFIG", "SET", "maxmemory", 0)
    wait_until(lambda: count(client) == DOCUMENTS)
