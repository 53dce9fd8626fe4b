"""The array type. Replies, events, the DUMP payload and the digest are those of Redis 8.8.0."""

import shutil
from contextlib import closing
from pathlib import Path

import pytest

from support.data_types import unknown_module_file
from support.fake_primary import FakePrimary
from support.replication import DEBUG, RawReplica, assert_equal_data, info, start_replica, wait_for_replicas
from support.resp import Error
from support.server import NEWER_PEERS, tool
from support.wait import wait_for_info, wait_until

FIXTURES = Path(__file__).parents[1] / "fixtures"
LAST = 2**64 - 2
REDIS_8_8 = [peer for peer in NEWER_PEERS if Path(peer).name == "redis-server"]
DUMP = bytes.fromhex("1c0801404c00030568656c6c6f0101f4ffffffffffffff0202000000000000f83f03030004000f61206c6f6e676572207374"
                     "72696e670602000000000000594007020000000000000080412c0013393232333337323033363835343737353830370e002d89f08f91457347")
DUMPED = [[0, b"hello"], [1, b"-12"], [2, b"1.5"], [3, b""], [4, b"a longer string"], [6, b"100.0"], [7, b"-0.0"],
          [300, b"9223372036854775807"]]  # fmt: skip
WRITES = ["ARSET w 0 a b c", "ARMSET w 9 d 20 e", "ARDEL w 0", "ARDELRANGE w 15 30", "ARSEEK w 10", "ARINSERT w f", "ARRING w 4 g"]


def fill(client):
    """Writes arrays of many leaves and of every kind of element, and one with each write command."""
    values = [value for i in range(400) for value in (i**7, -i, i / 8, i / 7, f"{i}.{i:03}", "v" * (i % 40), bytes([i % 256]))]
    client.pipeline(("ARINSERT", "dense", *values), "ARDELRANGE dense 250 600", "EXPIREAT dense 4000000000",
                    *(("ARSET", "sparse", i * 7919 % 20000, value) for i, value in enumerate(values[:700])), *WRITES)  # fmt: skip


def contents(client):
    return [client.pipeline(("ARSCAN", key, 0, LAST), ("ARNEXT", key), ("EXPIRETIME", key)) for key in ("dense", "sparse", "w")]


def test_last_items_count_empty_positions_and_have_a_limit(client):
    """The items are those of Redis 8.12.2."""
    client.pipeline("ARINSERT a x y", "ARSEEK a 5", "ARINSERT a z")
    assert client.do("ARLASTITEMS a 9") == [b"x", b"y", None, None, None, b"z"]
    assert client.pipeline("ARSEEK a 99", "ARLASTITEMS a 2") == [1, [None, b"z"]]
    assert client.pipeline(("ARSET", "a", LAST, "x"), "ARSEEK a 0", "ARLASTITEMS a 1000001")[2] == Error("ERR count exceeds maximum of 1000000 items")


def test_indexes_above_63_bits_are_big_numbers(client, resp):
    client("ARSET", "a", 2**63 - 1, "x")
    assert client.call_raw("ARLEN", "a")[1] == {2: b"$19\r\n%d\r\n", 3: b"(%d\r\n"}[resp] % 2**63
    assert client.call_raw("ARGREP", "a", "-", "+", "EXACT", "x")[1] == b"*1\r\n:%d\r\n" % (2**63 - 1)


def test_arinfo_has_the_fields_of_redis(server):
    client = server.client(resp=3)
    client.pipeline(("ARINSERT", "a", *range(256)), "ARMSET a 5000 x 9000 y")
    assert client.do("ARINFO a FULL").as_dict() == {
        b"count": 258, b"len": 9001, b"next-insert-index": 256, b"slices": 2, b"directory-size": 2, b"super-dir-entries": 0,
        b"slice-size": 256, b"dense-slices": 1, b"sparse-slices": 1, b"avg-dense-size": 256, b"avg-dense-fill": 1, b"avg-sparse-size": 4}  # fmt: skip
    assert len(client.do("ARINFO a")) == 7


def test_a_search_has_limits(client):
    client("ARSET", "a", 0, "word1", "w" * 8000)
    assert client("ARGREP", "a", "-", "+", "RE", r"^\w+\d") == [0]
    assert client("ARGREP", "a", "-", "+", "GLOB", "*" + "w" * 4000 + "1") == []
    assert "too much backtracking" in client("ARGREP", "a", "-", "+", "RE", r"w+\d")
    assert client("ARGREP", "a", "-", "+", *["MATCH", "x"] * 251) == Error("ERR too many predicates, maximum is 250")
    assert client("ARGREP", "a", "-", "+", "RE", "x" * 2049) == Error("ERR regular expression is too long, maximum is 2048 bytes")


def test_events_changes_and_permissions(new_server):
    server = new_server(shards=2, args={"notify-keyspace-events": "Kag"})
    client, subscriber = server.client(), server.client()
    subscriber("SUBSCRIBE", "__keyspace@0__:w")
    client.pipeline(*WRITES, "ARDEL w 99", "ARDELRANGE w 0 99")
    assert [subscriber.read()[2].decode() for _ in range(9)] == [line.split()[0].lower() for line in WRITES] + ["ardelrange", "del"]
    assert info(client, "rdb_changes_since_last_save") == "13"
    assert len(client("ACL", "CAT", "array")) == 18
    client.pipeline("ACL SETUSER u on nopass ~* +@array -@write", "AUTH u x")
    assert [client.do("ARCOUNT w"), client.do("ARINSERT w x").code, client.do("GET w").code] == [0, "NOPERM", "NOPERM"]


def test_payload_digest_and_file_of_redis(new_server):
    server = new_server(start=False, shards=2, args=DEBUG)
    shutil.copy(FIXTURES / "redis-8.8-array.rdb", server.data_dir / "dump.rdb")
    tool("--check-rdb", server.data_dir / "dump.rdb")
    server.start()
    client = server.client()
    assert client.do("ARSCAN numbers 0 999") == [[0, b"1"], [1, b"two"], [2, b"3.5"]]
    assert client("RESTORE", "a", 0, DUMP) == "OK"
    assert client.pipeline("ARSCAN a 0 999", "ARNEXT a", "DEBUG DIGEST-VALUE a") == [DUMPED, 77, ["4e8ba22ed4af588a6830b324641e85bd64de3a91"]]
    client.do("ARDEL a 2 6 7")  # Basalt writes decimals as strings
    assert client("DUMP", "a")[:20] == b"\x1c\x05" + DUMP[2:20]


def test_a_truncated_payload_changes_nothing(client):
    client("RESTORE", "a", 0, DUMP)
    footer = DUMP[-10:-8] + bytes(8)  # no checksum
    replies = client.pipeline(*(("RESTORE", "a", 0, DUMP[:end] + footer, "REPLACE") for end in range(1, len(DUMP) - 10)))
    assert set(replies) == {Error("ERR Bad data format")}
    assert client.do("ARSCAN a 0 999") == DUMPED


def test_a_script_that_is_rerun_writes_once(new_server):
    """It reaches keys of other shards that it has not declared, after it has resized a large ring."""
    client = new_server(shards=4).client()
    client("ARRING", "a", 20000, *range(20005))
    script = "redis.call('ARRING', KEYS[1], 15000, 'x') for i = 1, 20 do redis.call('ARINSERT', i, 'y') end"
    client("EVAL", script, 1, "a")
    assert client.pipeline("ARLASTITEMS a 2", "ARCOUNT a", "ARGET a 1", "ARCOUNT 1") == [[b"20004", b"x"], 15000, b"5006", 1]


@pytest.mark.parametrize("how", ("AOF", "BGREWRITEAOF", "SAVE"))
def test_arrays_survive_a_restart(new_server, how):
    server = new_server(shards=3, args={"appendonly": "no" if how == "SAVE" else "yes"})
    client = server.client()
    fill(client)
    client.pipeline(("ARSET", "sparse", LAST, "end"), ("ARSEEK", "sparse", LAST + 1))
    if how != "AOF":
        assert not isinstance(client(how), Error)
        wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
    before = contents(client)
    server.kill()
    server.start(shards=2)
    assert contents(server.client()) == before


@pytest.mark.parametrize("write", [*WRITES, ("RESTORE", "w", 0, DUMP, "REPLACE")], ids=[*WRITES, "RESTORE"])
def test_a_replica_without_arrays_is_disconnected(new_server, write):
    """It is refused a full sync. One that borrows the offset of a newer replica never gets the write."""
    server = new_server(shards=2)
    client = server.client()
    client.do("ARMSET w 0 a 20 b")
    server.client().do("CONFIG SET repl-unidentified-version 7.0")
    assert "arrays" in RawReplica(server).reply
    newer = RawReplica(server, options=("capa", "psync2", "capa", "basalt-0.2"))
    older = RawReplica(server, newer.replid, newer.offset + 1)
    assert older.reply.startswith("+CONTINUE")
    client.pipeline(write)
    assert " w " in newer.writes(client)[-1]
    wait_for_info(client, "replication", "connected_slaves", 1)
    assert b"\r\nw\r\n" not in older.file.read()
    wait_until(lambda: server.log().count("arrays") >= 2)


@pytest.mark.parametrize("peer", REDIS_8_8)
def test_payloads_and_replication_to_and_from_redis(new_server, peer):
    first = new_server(shards=3, args=DEBUG | {"repl-redis8-version": "8.8"})
    client = first.client()
    fill(client)
    redis = new_server(program=peer, args=DEBUG | {"repl-diskless-sync-delay": 0})
    middle = redis.client()
    middle("REPLICAOF", "127.0.0.1", first.port)
    wait_for_replicas(client)
    last = start_replica(new_server, redis, None)
    wait_for_info(last, "replication", "master_link_status", "up")
    assert contents(last) == contents(client)
    fill(client)
    client.pipeline(("RESTORE", "from redis", 0, middle("DUMP", "dense")), "COPY sparse copy", "ARINSERT end 1")
    wait_until(lambda: last("EXISTS", "end"))
    wait_for_replicas(client)
    for replica in (middle, last):
        assert_equal_data(client, replica)
    assert client.do("DEBUG DIGEST") == middle.do("DEBUG DIGEST")


def test_a_payload_of_a_module_is_refused_by_name(client):
    file = unknown_module_file()
    module_id = file[file.index(b"\x81\xc1\xe7\x2d"):][:9]
    reply = client("RESTORE", "v", 0, b"\x07" + module_id + b"\x00" + DUMP[-10:-8] + bytes(8))
    assert reply == Error("ERR Bad data format: the value belongs to the module type 'wectorset'; modules are not supported")


def test_a_replica_names_the_module_type_that_it_cannot_load(new_server):
    client = new_server().client()
    with closing(FakePrimary()) as primary:
        client("REPLICAOF", "127.0.0.1", primary.port)
        primary.accept()
        primary.send_rdb(unknown_module_file())
        wait_until(lambda: "module type 'wectorset'" in info(client, "master_link_error"))
