"""Whatever the server writes, it can load: from the AOF, on a replica, and with RESTORE, which reads what a snapshot holds.

Each case is a few ordinary writes that once broke this. The expected values follow from the guides."""

import json
import struct

import pytest

from support.replication import info, start_replica, wait_for_replicas
from support.resp import Error
from support.segments import replace_effect
from support.server import program_under_test

INT64_MAX = 2 ** 63 - 1
LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
FOOTER = b"\x0c\x00" + bytes(8)  # RDB version 12, no checksum
LATEST_FIELD_TIME = 2 ** 48 - 1  # of RDB files; HPEXPIREAT takes less than 2 ** 46


def lower_last_id(key, top, to):
    """Deletes the top entry and lowers the last ID below it. Redis 8.8.0 accepts this too."""
    return [f"XDEL {key} {top}", f"XSETID {key} {top} MAXDELETEDID 0-1", f"XSETID {key} {to}"]


def entries(*ids):
    return [[b"%d-0" % id, [b"f", b"v"]] for id in ids]


# By key: the writes, a read, and its reply in RESP2.
CASES = {
    "path_named_format": (["""JSON.SET {k} $ '{{"format":[1,2,3]}}'""", "JSON.ARRPOP {k} FORMAT STRINGS format 0"],
                          "JSON.GET {k}", b'{"format":[2,3]}'),
    "nan_of_a_rule": (["TS.CREATE source", "TS.CREATE {k} CHUNK_SIZE 48 RETENTION 100", "TS.CREATERULE source {k} AGGREGATION var.p 10",
                       *(f"TS.ADD source {time} {'1e300' if time % 20 else 1}" for time in range(0, 480, 10)),
                       "TS.ALTER {k} RETENTION 0", "TS.ADD {k} 0 7"],
                      "TS.RANGE {k} - + AGGREGATION countall 1000", [[0, "12"]]),
    "longer_retention": (["TS.CREATE {k} RETENTION 10", "TS.MADD {k} 1 1 {k} 2 1 {k} 50 1", "TS.ALTER {k} RETENTION 0"],
                         "TS.RANGE {k} - +", [[50, "1"]]),
    "newest_sample_deleted": (["TS.CREATE {k} RETENTION 10", "TS.MADD {k} 1 1 {k} 45 1 {k} 50 1", "TS.DEL {k} 45 50", "TS.ADD {k} 1 2"],
                              "TS.RANGE {k} - +", [[1, "2"]]),
    "entries_added": (["XADD {k} 1 f v", f"XSETID {{k}} 1 ENTRIESADDED {INT64_MAX}", "XADD {k} 2 f v"], "XRANGE {k} - +", entries(1, 2)),
    "entries_read": (["XADD {k} 1 f v", "XADD {k} 2 f v", f"XSETID {{k}} 2 ENTRIESADDED {INT64_MAX}",
                      f"XGROUP CREATE {{k}} g 1 ENTRIESREAD {INT64_MAX}", "XREADGROUP GROUP g c NOACK STREAMS {k} >"],
                     "XINFO GROUPS {k}", [[b"name", b"g", b"consumers", 1, b"pending", 0, b"last-delivered-id", b"2-0",
                                           b"entries-read", INT64_MAX, b"lag", 0]]),
    # Redis 8.8.0 also counts on from the clamped value.
    "read_more_than_added": (["XADD {k} 1 f v", "XADD {k} 2 f v", "XGROUP CREATE {k} g 1 ENTRIESREAD 9", "XREADGROUP GROUP g c NOACK STREAMS {k} >",
                              "XADD {k} 3 f v"],
                             "XINFO GROUPS {k}", [[b"name", b"g", b"consumers", 1, b"pending", 0, b"last-delivered-id", b"2-0",
                                                   b"entries-read", 3, b"lag", 0]]),
    "last_id_below_a_tombstone": (["XADD {k} 1 f v", "XADD {k} 9 f v", *lower_last_id("{k}", 9, 1)], "XRANGE {k} - +", entries(1)),
    "id_of_a_tombstone_used_again": (["XADD {k} 1 f v", "XADD {k} 9 f v", *lower_last_id("{k}", 9, 1), "XADD {k} 2 f v", "XADD {k} 9 f v"],
                                     "XRANGE {k} 2 +", entries(2, 9)),
    "restored_field_time": ([("RESTORE", "restored_field_time", 0, b"\x18" + struct.pack("<q", LATEST_FIELD_TIME) + b"\1\1\1f\0011" + FOOTER),
                             "HINCRBYFLOAT {k} f 0.5"],
                            "HPEXPIRETIME {k} FIELDS 1 f", [LATEST_FIELD_TIME]),
}


def read_all(client):
    return {key: client.do(read.format(k=key)) for key, (_, read, _) in CASES.items()}


@pytest.mark.parametrize("shards", [1, 4])
def test_writes_reach_the_aof_a_replica_and_restore(new_server, shards):
    server = new_server(shards=shards, args={"appendonly": "yes"})
    writer, client = server.client(3), server.client()
    replica = start_replica(new_server, server, program_under_test())
    wait_for_replicas(client)
    for key, (writes, _, _) in CASES.items():
        for write in writes:
            assert not isinstance(writer.do(write.format(k=key)) if isinstance(write, str) else writer(*write), Error), write
    wait_for_replicas(writer)
    expected = {key: reply for key, (_, _, reply) in CASES.items()}
    assert read_all(client) == expected
    assert read_all(replica) == expected and info(client, "sync_full") == "1"
    assert replica("DUMP", "nan_of_a_rule") == client("DUMP", "nan_of_a_rule")
    assert server.terminate() == 0
    client = server.start().client()
    assert read_all(client) == expected
    for key in CASES:
        assert client("RESTORE", key, 0, client("DUMP", key), "REPLACE") == "OK", key
    assert read_all(client) == expected


def test_a_range_of_names_among_different_scores_is_removed_alike_with_another_encoding(new_server):
    """Redis leaves such a range unspecified, and its two encodings find different members."""
    server = new_server(args={"appendonly": "yes"})
    *_, removed, left = server.client().pipeline("CONFIG SET zset-max-listpack-entries 4", "ZADD z 3 a -inf b 2 c 0 d 9 g",
                                                 "ZREMRANGEBYLEX z (a [c", "ZRANGE z 0 -1")
    assert removed > 0 and server.terminate() == 0
    assert server.start().client().do("ZRANGE z 0 -1") == left


def test_ts_del_does_not_count_samples_behind_the_retention(new_server):
    assert new_server().client().pipeline("TS.ADD t 1 1 RETENTION 10", "TS.ADD t 50 1", "TS.DEL t 0 10", "TS.DEL t - +") == [1, 50, 0, 1]


def test_numbers_and_booleans_cannot_widen_a_document_beyond_what_loads(new_server, long):
    """The limit of 4 GiB is on the text, in which a control character takes six bytes."""
    if long < 2:
        pytest.skip("takes 1 GB of memory: runs in the long tier")
    client, too_large = new_server(shards=1).client(timeout=300), "ERR the document would exceed 4 GiB"
    document = {"flags": [True] * 1000, "numbers": [99] * 1000, "spare": "x" * 13000, "texts": [""] * 1024}
    assert client("JSON.SET", "k", "$", json.dumps(document)) == "OK"
    for path in ("$.texts[*]", "$.texts[0]"):
        for length in (1 << shift for shift in reversed(range(16))):
            while not isinstance(reply := client("JSON.STRAPPEND", "k", path, json.dumps("\1" * length)), Error):
                pass
    assert reply == too_large
    assert client.do("JSON.TOGGLE k $.flags[*]") == too_large  # 1,000 bytes more
    assert client.do("JSON.DEL k $.spare") == 1
    assert client.do("JSON.NUMPOWBY k $.numbers[*] 9") == too_large  # 16,000 bytes more
    assert client.do("JSON.TOGGLE k $.flags[*]") == [0] * 1000


# ---- what version 0.1.0 wrote, and could not load itself ----

def test_a_stream_of_0_1_0_with_tombstones_out_of_order_and_an_overflowed_counter(new_server):
    dump = bytes.fromhex(
        "13021000000000000000010000000000000000c32e3e0f3e000000190002010201010181660200200800002001078176020401030108c00a401ee000150007a00a"
        "0101ff1000000000000000030000000000000000c32e3e0f3e000000190002010201010181660200200800002001078176020401030104c00a401ee000150003a0"
        "0a0101ff04040001000001818000000000000001000a00a3e7442bae170c94")
    client = new_server().client()
    assert client.pipeline(("RESTORE", "s", 0, dump), "XADD s 5 f v", "XRANGE s - +") == ["OK", b"5-0", entries(1, 2, 3, 4, 5)]
    assert client("RESTORE", "copy", 0, client("DUMP", "s")) == "OK"


def test_a_chunk_of_0_1_0_that_has_grown_beyond_4_mib(new_server):
    def fields(*values):
        return b"".join(b"\5\x80" + struct.pack(">I", len(value)) + value if isinstance(value, bytes) else
                        b"\4" + struct.pack("<d", value) if isinstance(value, float) else b"\2\x80" + struct.pack(">I", value) for value in values)

    size, count = 4287752, 1000
    head = fields(b"t", 0, 1 << 20, 2, count - 1, 0.0, count, 1, 0, 0, 0.0, 0, 0, 1)
    codes = bytes([0b101]).ljust(size, b"\0")  # the time delta rises from 0 to 1; after that nothing changes
    name = sum(LETTERS.index(letter) << 6 * i for i, letter in enumerate(reversed("TSDB-TYPE")))
    dump = b"\7\x81" + struct.pack(">Q", name << 10 | 9) + head + fields(size, count, 2 * count + 4, *[0] * 7, codes) + b"\0" + FOOTER
    assert new_server().client().pipeline(("RESTORE", "t", 0, dump), "TS.GET t") == ["OK", [count - 1, "0"]]


def test_an_aof_of_0_1_0_with_a_json_path_named_format(new_server):
    server = new_server(args={"appendonly": "yes"})
    server.client().pipeline(("JSON.SET", "k", "$", '{"format":[1,2,3],"tamrof":[0]}'), "JSON.ARRPOP k tamrof 0")
    assert server.terminate() == 0
    replace_effect(server, "JSON.ARRPOP k tamrof 0", "JSON.ARRPOP k format 0")
    assert server.start().client().do("JSON.GET k .format") == b"[2,3]"


def test_an_aof_of_0_1_0_with_an_overflowed_entries_read(new_server):
    """Its XREADGROUP incremented the counter beyond the largest number, and propagated the result."""
    server = new_server(args={"appendonly": "yes"})
    written = f"XGROUP SETID s gg 0-0 ENTRIESREAD {INT64_MAX}"
    server.client().pipeline("XGROUP CREATE s g 0 MKSTREAM", "XGROUP CREATE s gg 0", f"XSETID s 1 ENTRIESADDED {INT64_MAX}", written)
    assert server.terminate() == 0
    replace_effect(server, written, f"XGROUP SETID s g 0-0 ENTRIESREAD {-INT64_MAX - 1}")
    client = server.start().client()
    assert client.do("XINFO GROUPS s")[0][8:10] == [b"entries-read", INT64_MAX]
    assert "must be positive" in client.do("XGROUP SETID s g 0 ENTRIESREAD -2")


# ---- what the peers write ----

def test_a_stream_with_a_node_whose_entries_are_all_deleted(new_server):
    """The DUMP is of Redis 7.0.15, which restores it, as Valkey 9.1.0 does."""
    dump = bytes.fromhex(
        "1302100000000000000001000000000000000028280000000f00000102010101816602000103010001000181760204010301010100018176020401ff1000000000"
        "0000000300000000000000001d1d0000000a0001010001010181660200010201000100018176020401ff0103000300020003000a00735e0bdf9cb98839")
    client = new_server().client()
    assert client.pipeline(("RESTORE", "s", 0, dump), "XADD s 4 f v", "XRANGE s - +") == ["OK", b"4-0", entries(3, 4)]
    assert client("RESTORE", "copy", 0, client("DUMP", "s")) == "OK"


def test_a_delivery_count_beyond_the_largest_number(new_server):
    """Redis 7.0.15 and Valkey 9.1.0 count deliveries in 64 unsigned bits."""
    client = new_server().client()
    client.pipeline("XADD s 1 f v", "XGROUP CREATE s g 0", f"XCLAIM s g c 0 1 FORCE RETRYCOUNT {INT64_MAX}")
    before, after = client("DUMP", "s")[:-len(FOOTER)].split(struct.pack(">Q", INT64_MAX))
    assert client("RESTORE", "copy", 0, before + struct.pack(">Q", INT64_MAX + 1) + after + FOOTER) == "OK"
    assert client.do("XPENDING copy g - + 1")[0][3] == INT64_MAX
