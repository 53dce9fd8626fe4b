"""Indexing slows the client that has caused it, and no other. The correct values follow from docs/guides/DATA_TYPES.md."""


import pytest

from support.cluster import create_cluster
from support.pipelines import run
from support.replication import DEBUG, wait_for_replicas
from support.resp import Error, encode, info_dict
from support.search_catalog import as_dict, index_info
from support.wait import suspended, wait_until

ARGS = DEBUG | {"search-timeout": 0, "repl-diskless-sync-delay": 0, "save": ""}
CREATE = "FT.CREATE idx PREFIX 1 doc: SCHEMA t TEXT NOSTEM"
TEXT = " ".join(f"w{i}" for i in range(150))

COPY = "for i = 1, ARGV[1] do redis.call('HSET', ARGV[3] .. i, 't', ARGV[2]) end"


def holds(client):
    return int(info_dict(client("INFO", "stats"))["writer_holds"])


def count(client, query="*"):
    return client("FT.SEARCH", "idx", query, "LIMIT", 0, 0)[0]


def copy_document(client, copies):
    """One command that writes many documents. The PING behind it is held, so the reply is not; read its PONG later."""
    client.send_raw(encode("EVAL", COPY, 0, copies, TEXT, "doc:") + encode("PING"))
    client.reply()


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.parametrize("shards", [1, 2])
def test_a_writer_waits_for_its_documents_and_the_count_is_exact_meanwhile(new_server, shards):
    node = new_server(shards=shards, args=ARGS)
    writer, neighbour = node.client(), node.client()
    run(writer, CREATE)
    copy_document(writer, 1500)
    assert as_dict(neighbour("FT.INFO", "idx"))["num_docs"] == 1500
    assert holds(neighbour) == shards
    assert writer.reply() == "PONG"
    assert count(neighbour, "w149") == 1500


@pytest.mark.parametrize("prefix", ["doc:{a}", "doc:{b}"])
def test_a_writer_without_a_next_command_waits_for_its_reply(new_server, prefix):
    """Otherwise a client that opens a connection for each write would never wait. Each shard owns one of the prefixes."""
    node = new_server(shards=2, args=ARGS)
    writer, neighbour = node.client(), node.client()
    run(writer, CREATE)
    writer("EVAL", COPY, 1, prefix, 1500, TEXT, prefix)
    assert as_dict(neighbour("FT.INFO", "idx"))["num_records"] >= (1500 - 256) * 150


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_a_transaction_on_lent_keys_holds_its_client(new_server):
    writer = new_server(shards=2, args=ARGS).client()
    run(writer, CREATE)
    keys = [f"doc:{i}" for i in range(1000)]
    writer("EVAL", "for i = 1, #KEYS do redis.call('HSET', KEYS[i], 't', ARGV[1]) end", len(keys), *keys, TEXT)
    assert holds(writer) == 2
    assert count(writer, "w149") == len(keys)


def test_other_clients_are_served_while_one_document_is_indexed_and_removed(new_server):
    client = new_server(shards=1, args=ARGS).client()
    run(client, CREATE)
    for write, documents in [(("HSET", "doc:1", "t", " ".join(f"w{i}" for i in range(50000))), 1), (("UNLINK", "doc:1"), 0)]:
        info = as_dict(client.pipeline(write, ("FT.INFO", "idx"))[1])
        assert (info["indexing"], info["num_docs"]) == (1, documents)
        assert count(client, "w49999") == documents
        assert index_info(client)["num_records"] == 50000 * documents


def send_together(node, *batches):
    """Each batch is a client and its commands. The server finds all of them in one iteration."""
    with suspended(node):
        for client, commands in batches:
            client.send_raw(b"".join(encode(*command) for command in commands))


@pytest.mark.own_shards("a hold begins within a pipeline only if that runs on its own shard")
def test_a_hold_lets_no_client_into_a_short_pipeline(new_server):
    node = new_server(shards=1, args=ARGS)
    writer, neighbour = node.client(), node.client()
    run(writer, CREATE)
    run(neighbour, "PING")
    send_together(node, (writer, [("INCR", "n"), ("EVAL", COPY, 0, 600, TEXT, "doc:"), ("INCR", "n")]), (neighbour, [("INCR", "n")]))
    first, _, last = (writer.reply() for _ in range(3))
    assert last == first + 1 and holds(writer) == 1


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_released_writers_take_turns(new_server):
    node = new_server(shards=1, args=ARGS | {"client-turn-us": 1})
    writers = [node.client() for _ in range(4)]
    for writer in writers:
        writer("PING")
    run(writers[0], CREATE)
    write = ("EVAL", "for i = 1, 300 do redis.call('HSET', 'doc:' .. i, 't', ARGV[1]) end", 0, TEXT)
    send_together(node, *[(writer, [write, ("INFO", "stats")]) for writer in writers])
    stats = [info_dict([writer.reply(), writer.reply()][1]) for writer in writers]
    assert len({own["eventloop_cycles"] for own in stats}) == len(writers)


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.parametrize("command, is_held", [(("EXPIRE", "doc:1", 1000), True), (("RENAME", "doc:1", "doc:0"), True), (("DEL", "doc:1"), False)])
def test_an_edit_is_held_while_a_query_waits(new_server, command, is_held):
    """Otherwise a stream of edits would keep the index behind, and the query would never be answered."""
    node = new_server(shards=1, args=ARGS | {"client-turn-us": 1})
    writer, reader, editor = node.client(), node.client(), node.client()
    run(editor, CREATE, ("HSET", "doc:1", "t", "small"))
    assert count(reader) == 1
    write = ("EVAL", "local t = {} for i = 1, 40000 do t[i] = 'w' .. i end redis.call('HSET', 'doc:2', 't', table.concat(t, ' '))", 0)
    delay = [("INFO", "server")] * 6  # one iteration each: the query has begun, and the document needs many more
    send_together(node, (writer, [write]), (reader, [("FT.SEARCH", "idx", "w40000", "LIMIT", 0, 0)]), (editor, delay + [command]))
    assert [writer.reply(), reader.reply()] == [None, [1]]
    assert holds(reader) == is_held


def test_a_held_writer_goes_on_when_its_index_is_dropped(new_server):
    node = new_server(shards=2, args=ARGS)
    writer, admin = node.client(), node.client()
    run(writer, CREATE)
    copy_document(writer, 3000)
    assert admin("FT.DROPINDEX", "idx", "DD") == "OK"
    assert writer.reply() == "PONG"
    assert writer("DBSIZE") == 0


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.axes("streams")
@pytest.mark.parametrize("streams", ["yes", "no"])
def test_a_replica_holds_its_stream_and_catches_up(new_server, streams):
    node = new_server(shards=2, args=ARGS | {"repl-shard-streams": streams})
    writer = node.client()
    replica = new_server(shards=2, args=ARGS | {"repl-shard-streams": streams}).client()
    run(replica, ("REPLICAOF", "127.0.0.1", node.port))
    run(writer, CREATE)
    wait_for_replicas(writer)
    copy_document(writer, 1500)
    assert writer.reply() == "PONG"
    wait_until(lambda: holds(replica) > 0)
    run(writer, ("HSET", "doc:last", "t", "last"))
    wait_until(lambda: count(replica) == 1501)


def test_an_importer_is_held_and_its_migration_completes(new_server):
    home, other = create_cluster(new_server, primaries=2, args={"search-timeout": 0, "cluster-allow-replica-migration": "no"})
    slot = home("CLUSTER", "KEYSLOT", "b")

    def move(target, first, last, key):
        wait_until(lambda: not isinstance(target("CLUSTER", "MIGRATION", "IMPORT", first, last), Error))
        wait_until(lambda: not isinstance(target("EXISTS", key), Error))

    move(home, 8192, 16383, "a")
    run(home.client, CREATE, *[CREATE.replace("idx", f"more{i}") for i in range(11)])  # so indexing is far slower than moving
    move(other, slot, slot, "b")
    other("EVAL", "for i = 1, 600 do redis.call('HSET', 'doc:{b}' .. i, 't', ARGV[1]) end", 1, "b", TEXT)
    assert holds(home) == 0
    move(home, slot, slot, "b")
    assert holds(home) > 0
    wait_until(lambda: count(home, "w149") == 600)
