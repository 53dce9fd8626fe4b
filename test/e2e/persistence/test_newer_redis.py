"""The data and the writes of Redis 8.10 (RDB 15) and 8.12 (RDB 17). No such server was at hand, so all input is built from these sources:

* hash templates and key metadata: the readers of RedisShake, SnugKV, CacheStorm and redis-replicator;
* bitmaps: RedisShake, Redis's source and command reference, and the RoaringFormatSpec;
* count-min sketches: RedisBloom's source, and the release notes of Redis 8.12;
* search definitions: the source of RediSearch 8.10, its design note on SQ8, and its change to encoding version 29;
* JSON and time series: the sources of their modules 8.10, and the documentation of json-auto-create-deep-paths."""

import random
import struct
from contextlib import closing

import pytest

from support import cold, stall
from support.cluster import create_cluster
from support.fake_primary import FakePrimary
from support.rdb_bytes import dump, length, listpack, module_body, module_fields, rdb_file, record, string
from support.replication import RawReplica, info
from support.resp import Error, encode
from support.sample_data import pairs
from support.server import tool
from support.slot_migration import start_until, status, wait_for_state  # noqa: F401
from support.wait import suspended, wait_for_info, wait_until

MB = 1 << 20
NAMES, VALUES = [b"7", b"zip", b"name", b"a-rather-long-name-" * 3], [b"x", b"42", b"", b"y"]
HASH = dict(zip(NAMES, VALUES))
KEY_META = b"\xf3\2" + b"abcd" + module_fields(5, b"text") + b"\0" + b"efgh\0"
TOO_LARGE = "is a compressed bitmap that does not fit as a string"


def template(number, names):
    return b"\xf2" + length(number) + length(len(names)) + string(*names)


def bitmap(size, *containers, upper=0):
    """Each container is its number and a list, either of bits or of ranges of bits."""
    heads, bodies, flags, count = b"", [], 0, len(containers)
    for i, (number, bits) in enumerate(containers):
        has_runs = isinstance(bits[0], range)
        flags |= has_runs << i
        heads += struct.pack("<HH", number, (sum(map(len, bits)) if has_runs else len(bits)) - 1)
        bodies.append(struct.pack("<H", len(bits)) + b"".join(struct.pack("<HH", run.start, len(run) - 1) for run in bits) if has_runs
                      else struct.pack(f"<{len(bits)}H", *bits) if len(bits) <= 4096 else sum(1 << bit for bit in bits).to_bytes(8192, "little"))
    head = (struct.pack("<HH", 12347, count - 1) + flags.to_bytes((count + 7) // 8, "little") if flags else struct.pack("<II", 12346, count)) + heads
    if not flags or count >= 4:
        head += b"".join(struct.pack("<I", len(head) + 4 * count + sum(map(len, bodies[:i]))) for i in range(count))
    return b"\x21" + length(size) + string(struct.pack("<QI", 1, upper) + head + b"".join(bodies) if containers else bytes(8))


def sketch(cell_size, count):
    """One counter."""
    return b"\7" + module_body("CMSk-TYPE", 1, 1, 1, count, cell_size, count.to_bytes(cell_size, "little"))


def definition(version):
    """FT.CREATE idx PREFIX 1 doc: SCHEMA v VECTOR HNSW ... DIM 2 M 12, with COMPRESSION SQ8 from version 28, and then n NUMERIC."""
    vector = [b"v\0", 0, 0x10, 0, 2**64 - 1, 8, 2, 1, 0, 0, 2, 0, 0, 12, 200, 10, 0.01, *([1, 1024] if version >= 28 else []), 1]
    index = [b"idx\0", 0x8053, 2, *vector, b"n\0", 0, 2, 0, 2**64 - 1, b"HASH\0", 1, b"doc:\0", 0, 0, 0, 0, 1.0, 0, 0, 0, 0]
    return b"\xf7" + module_body("ft_index0", version, 1, 1, *index)


NAMED = [kind + names + values for names in (b"\0" + listpack(7, *NAMES[1:]), b"\1\4\xc0\7" + string(*NAMES[1:]))
         for kind, values in ((b"\x1d", listpack(99, b"x", 42, b"", b"y")), (b"\x1f", string(*VALUES)))]
REFERRING = [b"\x1e" + listpack(1 << 40, *VALUES), b"\x20" + length(1 << 40) + string(*VALUES)]
BITS = bitmap(3, (0, [1, 7, 9]))
SNAPSHOT = rdb_file(
    17, definition(29), template(1 << 40, NAMES), template(0, [b"n"]), b"\xfe\0",
    *(record(b"h%d" % i, (NAMED + REFERRING)[i % 6]) for i in range(120)),
    *(record(b"large%d" % i, b"\x20\0" + string(bytes(MB // 2))) for i in range(3)),
    b"\xfc" + struct.pack("<Q", 1), record(b"expired", REFERRING[1]), b"\xfc" + struct.pack("<Q", 1 << 42), KEY_META, record(b"bits", BITS),
    record(b"doc:1", b"\x1e" + listpack(0, 5)), record(b"counts", sketch(2, 300)))

# Each write, a read, and its reply. All keys are in slot 3300.
WRITES = [
    (("RESTORE", "{b}h", 0, dump(NAMED[0], 15), "REPLACE"), "HGET {b}h zip", b"42"),
    (("RESTORE", "{b}bits", 0, dump(KEY_META + BITS, 17)), "GET {b}bits", b"A@\0"),
    ("BITCONVERT {b}bits", "STRLEN {b}bits", 3),
    ("BITCONVERT {b}empty", "GET {b}empty", b""),
    ("BITROAROP NOT {b}not {b}bits", "GET {b}not", b"\xbe\xbf\xff"),
    ("RPUSH {b}from a b c", "LLEN {b}from", 1),
    ("LMOVEM {b}from {b}to LEFT RIGHT EXACTLY 2 BULK", "LRANGE {b}to 0 -1", [b"a", b"b"]),
    ("CMS.INITBYPROB {b}cms 0.1 0.1 CELL_SIZE 1", "EXISTS {b}cms", 1),
    ("CMS.INCRBY {b}cms a 200 a 100 a -50 a -151", "CMS.QUERY {b}cms a", [150]),
    # Redis puts the time that it used before LABELS (RedisTimeSeries, pull request 2160). A pair after LABELS is a label, as in 8.8.
    ("TS.INCRBY {b}ts 2 TIMESTAMP 77 LABELS a b", "TS.MGET WITHLABELS FILTER a=b", [[b"{b}ts", [[b"a", b"b"]], [77, "2"]]]),
    ("TS.INCRBY {b}old 2 LABELS c d TIMESTAMP 77", "TS.MGET FILTER c=d TIMESTAMP=77", [[b"{b}old", [], [77, "2"]]]),
]
STREAM = b"".join(encode(*(write.split() if isinstance(write, str) else write)) for write, _, _ in WRITES)


def assert_snapshot(client):
    assert [pairs(reply) for reply in client.pipeline(*(f"HGETALL h{i}" for i in range(120)))] == [HASH] * 120
    if not cold.modes:  # a cold value has its own names
        assert sum(size < len(NAMES[-1]) for size in client.pipeline(*(f"MEMORY USAGE h{i}" for i in range(120)))) > 100, "names are shared"
    assert client.pipeline(*(f"HSTRLEN large{i} n" for i in range(3))) == [MB // 2] * 3
    assert client.pipeline("EXISTS expired", "GET bits", "PEXPIRETIME bits", "CMS.QUERY counts a") == [0, b"A@\0", 1 << 42, [300]]
    wait_until(lambda: client("FT.SEARCH", "idx", "@n:[5 5]", "NOCONTENT") == [1, b"doc:1"])


def assert_writes(client):
    assert client.pipeline(*(read for _, read, _ in WRITES)) == [reply for _, _, reply in WRITES]


def follow(server, fake, snapshot):
    client = server.client()
    client("REPLICAOF", "127.0.0.1", fake.port)
    fake.accept()
    fake.send_rdb(snapshot)
    fake.apply()
    return client


# ---- the ways in ----

@pytest.mark.fails_with_many_shards("each shard learns the shared field names of hashes for itself")
@pytest.mark.parametrize("shards", [1, 3])
def test_a_snapshot(new_server, tmp_path, shards):
    (tmp_path / "dump.rdb").write_bytes(SNAPSHOT)
    assert "127 keys" in tool("--check-rdb", tmp_path / "dump.rdb")
    assert_snapshot(new_server(data_dir=tmp_path, shards=shards, args={"rdb-version-check": "strict"}).client())


@pytest.mark.fails_with_many_shards("each shard learns the shared field names of hashes for itself")
def test_an_aof_and_what_it_is_converted_to(new_server, tmp_path):
    (directory := tmp_path / "appendonlydir").mkdir()
    (directory / "appendonly.aof.1.base.rdb").write_bytes(SNAPSHOT)
    (directory / "appendonly.aof.1.incr.aof").write_bytes(STREAM + encode("BITROAROP", "OR", "copy", "bits", "{b}empty"))
    (directory / "appendonly.aof.manifest").write_text(
        "file appendonly.aof.1.base.rdb seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i startoffset 0\n")
    tool("--check-aof", directory / "appendonly.aof.manifest")
    server = new_server(start=False, data_dir=tmp_path, shards=3, args={"appendonly": "yes"})
    for _ in range(2):
        assert_snapshot(client := server.start().client())
        assert_writes(client)
        assert client("GET", "copy") == b"A@\0"
        server.terminate()


@pytest.mark.fails_with_many_shards("each shard learns the shared field names of hashes for itself")
@pytest.mark.axes("load")
@pytest.mark.parametrize("load", ["disabled", "swapdb"])
def test_a_primary_and_the_aof_of_its_replica(new_server, load):
    server = new_server(shards=3, args={"repl-diskless-load": load, "appendonly": "yes"})
    with closing(FakePrimary()) as fake:
        assert_snapshot(client := follow(server, fake, SNAPSHOT))
        wait_until(lambda: info(client, "aof_rewrites") != "0" and info(client, "aof_rewrite_in_progress") == "0")
        fake.apply(*(write for write, _, _ in WRITES), "MULTI", "BITCONVERT new", "SETBIT new 2 1", "EXEC", "BITROAROP OR both new bits",
                   "_FT._CREATEIFNX sq SCHEMA v VECTOR HNSW 10 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 COMPRESSION SQ8 TRAINING_THRESHOLD 9")
        assert_writes(client)
        server.terminate()
    assert_writes(client := server.start().client())
    assert client("GET", "both") == b"a@\0" and sorted(client("FT._LIST")) == ["idx", "sq"]


def test_a_slot_migration(new_server, start_until):
    """The gate adds the writes to the snapshot of a Basalt source."""
    source, dest = create_cluster(new_server, 2)
    end = encode("CLUSTER", "SYNCSLOTS", "SNAPSHOT-EOF")
    gate = start_until(source, dest, end.decode())
    gate.edit = lambda data: data.replace(end, STREAM + end)
    gate.opened.set()
    wait_for_state(dest, "completed")
    wait_for_state(source, "completed")
    assert_writes(dest.client)


def test_a_slot_migration_never_skips_a_type_that_basalt_lacks(new_server, start_until):
    """The source would delete the key afterwards."""
    source, dest = create_cluster(new_server, 2)
    dest("CONFIG", "SET", "load-error-behavior", "skip")
    end = encode("CLUSTER", "SYNCSLOTS", "SNAPSHOT-EOF")
    gate = start_until(source, dest, end.decode())
    gate.edit = lambda data: data.replace(end, encode("RESTORE", "{b}limit", 0, dump(b"\x24\5", 17)) + end)
    gate.opened.set()
    wait_until(lambda: status(dest)["last_error"] or status(dest)["state"] == "completed")
    assert "key '{b}limit' is a GCRA rate limiter" in status(dest)["last_error"]


@pytest.mark.parametrize("version", [27, 28])
def test_search_definitions(new_server, tmp_path, version):
    (tmp_path / "dump.rdb").write_bytes(rdb_file(15, definition(version)))
    client = new_server(data_dir=tmp_path, shards=1).client()
    client("HSET", "doc:1", "n", 1, "v", bytes(8))
    assert client("FT.SEARCH", "idx", "@n:[1 1]=>[KNN 1 @v $q]", "PARAMS", 2, "q", bytes(8), "NOCONTENT", "DIALECT", 2) == [1, b"doc:1"]


def test_a_json_write_that_cannot_be_applied_stops_the_replica(new_server):
    server = new_server(shards=1, args={"propagation-error-behavior": "stop"})
    deep = ["JSON.SET j $.a.b 1", "JSON.MERGE j $.a.b 1", "JSON.ARRAPPEND j $.a 1", "JSON.NUMINCRBY j $.a 1", 'JSON.STRAPPEND j $.a "x"']
    for write in *deep, ("JSON.DEL", "j", "$[?(@ in [1])]"):
        with closing(FakePrimary()) as fake:
            client = follow(server, fake, rdb_file(17))
            fake.apply("JSON.SET j $ {}", "JSON.SET j $.n 1")
            fake.send(write)
            wait_for_info(client, "replication", "master_link_stopped", 1)
            assert ("json-auto-create-deep-paths" if write in deep else "invalid path") in info(client, "master_link_error")


@pytest.mark.parametrize("way, version", [("stream", 17), ("stream", 15), ("aof", 17), ("aof", 15), ("aof", None)])
def test_a_write_that_8_12_may_have_applied_differently_is_reported(new_server, tmp_path, way, version):
    """It may create the missing JSON members, and it ignores an increment that overflows. Redis 8.10 does neither."""
    certain = ['JSON.SET j $ {"a":{"n":1,"l":[],"s":""},"b":{}}', "JSON.MSET j $.a.new 1", "JSON.SET j $.*.n 1 XX", "JSON.SET j $[?(@.n==1)].n 2",
               "JSON.DEL j $.*.new", "CMS.INITBYDIM c 1 1", f"CMS.INCRBY c x {2**32 - 2}"]
    ambiguous = ["JSON.MSET j $.x.y 1", "JSON.SET j $.*.n 1", "JSON.MERGE j $..n 2", "JSON.NUMINCRBY j $.*.n 1", "JSON.ARRAPPEND j $.*.l 1",
                 "JSON.ARRINSERT j $.*.l 0 1", 'JSON.STRAPPEND j $.*.s "x"', "CMS.INCRBY c x 2"]
    if way == "aof":
        commands = b"".join(encode(*write.split()) for write in certain + ambiguous)
        (tmp_path / "appendonly.aof").write_bytes((rdb_file(version) if version else b"") + commands)
    server = new_server(data_dir=tmp_path, shards=2, args={"appendonly": "yes" if way == "aof" else "no"})
    if way == "stream":
        with closing(FakePrimary()) as fake:
            follow(server, fake, rdb_file(version))
            fake.apply(*certain, *ambiguous)
    (client := server.client()).pipeline("REPLICAOF NO ONE", *ambiguous)  # the writes of clients do not count
    count = 0 if version == 15 else len(ambiguous)
    assert server.log().count("may have another result") == count == int(info(client, "ambiguous_writes"))


def test_clients_cannot_send_the_internal_commands(client):
    for reply in client.pipeline("BITCONVERT k", "BITROAROP NOT k l"):
        assert "accepted only from a primary" in reply


# ---- bitmaps ----

def test_every_kind_of_container(client, seed):
    rng = random.Random(seed)
    for count in 0, 1, 3, 4, 9:
        containers, size = [], (2 * count * 8192 + 5 if count else 0)
        digits = bytearray(b"0" * 8 * size)
        for i, number in enumerate(sorted(rng.sample(range(2 * count), count))):
            bits = sorted(rng.sample(range(65536), [4096, 2000, 4097][i % 3]))
            runs = [range(*pair) for pair in zip(bits[::2], [*bits[1:-1:2], 65536])] if i % 3 == 1 else []
            containers.append((number, runs or bits))
            for run in runs or [range(bit, bit + 1) for bit in bits]:
                digits[(number << 16) + run.start:(number << 16) + run.stop] = b"1" * len(run)
        assert client("RESTORE", "k", 0, dump(bitmap(size, *containers), 17), "REPLACE") == "OK"
        assert client("GET", "k") == int(b"0" + digits, 2).to_bytes(size, "big")


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
def test_bitmaps_stay_within_the_limits(new_server, tmp_path):
    (tmp_path / "dump.rdb").write_bytes(rdb_file(17, *(record(b"k%d" % i, bitmap(12 * MB, (0, [0]))) for i in range(3))))
    server = new_server(start=False, data_dir=tmp_path, shards=2, args={"maxmemory": "32mb", "maxmemory-policy": "noeviction"})
    assert server.start(wait=False).wait_for_exit() == 1
    assert "the value of key 'k" in server.log() and TOO_LARGE in server.log()
    client = server.start(args={"load-error-behavior": "skip"}).client()
    assert client("DBSIZE") == 2
    assert TOO_LARGE in client("RESTORE", "new", 0, dump(bitmap(12 * MB), 17))
    assert client("RESTORE", client("RANDOMKEY"), 0, dump(bitmap(12 * MB), 17), "REPLACE") == "OK"
    client("CONFIG", "SET", "maxmemory", 0)
    for size in 512 * MB + 1, 2**64 - 1:
        assert TOO_LARGE in client("RESTORE", "new", 0, dump(bitmap(size, (0, [0]), upper=1), 17))


@pytest.mark.own_shards("its maxmemory has no room for the flash tier's buffers of many shards")
@pytest.mark.parametrize("size, count, fits", [(MB // 32, 1200, True), (MB // 32, 4000, False), (4 * MB, 10, True), (40 * MB, 1, False)])
def test_a_flash_tier_makes_room_only_for_bitmaps_that_can_move(new_server, flash_dir, tmp_path, size, count, fits):
    snapshot = rdb_file(17, *(record(b"k%d" % i, bitmap(size)) for i in range(count)))
    (tmp_path / "dump.rdb").write_bytes(snapshot)
    server = new_server(start=False, data_dir=tmp_path, args={"maxmemory": "32mb", "flash-size": "64mb"} | flash_dir())
    if not fits:
        assert server.start(wait=False).wait_for_exit() == 1 and TOO_LARGE in server.log()
        return
    assert server.start().client().pipeline("DBSIZE", "FLUSHALL") == [count, "OK"]
    with closing(FakePrimary()) as fake:
        assert follow(server, fake, snapshot)("DBSIZE") == count


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
@pytest.mark.parametrize("value, why", [(bitmap(MB), TOO_LARGE), (b"\x20\5\0", "does not fit in memory"), (b"\x1e" + listpack(5, 1), "does not fit in memory")],
                         ids=["bitmap", "template-array", "template-listpack"])
def test_a_replica_keeps_its_data_if_the_expanded_values_do_not_fit(new_server, value, why):
    """The padding makes the file so large that the old data is freed before it is loaded."""
    client = new_server(shards=2, args={"maxmemory": "32mb"}).client()
    with closing(FakePrimary()) as fake:
        client.pipeline("SET old v", f"REPLICAOF 127.0.0.1 {fake.port}")
        fake.accept()
        fake.send_rdb(rdb := rdb_file(17, template(5, [bytes(MB)]), record(b"padding", b"\0" + string(bytes(3 * MB))), *(record(b"%d" % i, value) for i in range(34))))
        wait_for_info(client, "replication", "master_link_failures", 1)
        assert why in info(client, "master_link_error") and client("GET", "old") == b"v"
        client.pipeline("CONFIG SET maxmemory 256mb", f"REPLICAOF 127.0.0.1 {fake.port}")
        fake.accept()
        fake.send_rdb(rdb)
        wait_for_info(client, "replication", "master_link_status", "up")


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_the_expansion_of_a_bitmap_can_be_killed(new_server):
    server = new_server(shards=1, args={"busy-reply-threshold": 1})
    first, client, last = clients = [server.client() for _ in range(3)]
    assert client("SET", "k", "old") == "OK"
    stall.settle(*clients)
    stall.wait_until_idle(server)
    with suspended(server):  # the kernel may report the sockets in either direction
        first.send("SCRIPT", "KILL")
        client.send("RESTORE", "k", 0, dump(bitmap(256 * MB), 17), "REPLACE")
        last.send("SCRIPT", "KILL")
    assert "killed" in client.reply()
    assert client("GET", "k") == b"old" and "corrupt" not in server.log()


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
def test_names_that_cannot_be_shared_stay_within_maxmemory(new_server, tmp_path):
    (tmp_path / "dump.rdb").write_bytes(rdb_file(15, template(0, [bytes(MB)]), *(record(b"%d" % i, b"\x20\0\0") for i in range(40))))
    server = new_server(start=False, data_dir=tmp_path, shards=2, args={"maxmemory": "16mb"})
    assert server.start(wait=False).wait_for_exit() == 1 and "does not fit in memory" in server.log()


# ---- damage ----

def test_a_damaged_payload_changes_nothing(client):
    valid = [*NAMED, KEY_META + BITS, bitmap(9000, (0, [range(3, 70)]), (1, [5])), sketch(8, 1)]
    damaged = [value[:end] for value in valid for end in range(1, len(value))] + REFERRING + [
        b"\x1f\1\2" + string(b"bb", b"c", b"1", b"2"), b"\x1f\1\2" + string(b"a", b"a", b"1", b"2"), b"\x1f\1\0", b"\x1f\2\1\1a\1b",
        b"\x1d\1\1\1a" + listpack(0), b"\x1d\1\1\1a" + listpack(0, 1, 2), b"\x1d\0\0" + listpack(0), sketch(3, 1), sketch(8, 1 << 63),
        bitmap(1, (0, [8])), bitmap(9, (0, [2, 2])), bitmap(9, (0, [range(4), range(3, 6)])), bitmap(9000, (0, [range(65535, 65537)])),
        bitmap(9000, (1, [0]), (0, [0])), bitmap(9, (0, [0]), (0, [1])), bitmap(9, (0, [0]), upper=1), bitmap(600, (0, list(range(5000)))),
        bitmap(9, (0, [range(4)]))[:-2] + b"\4\0", b"\x21\1" + string(bytes(9)), b"\x21\1" + string(b"\xff" * 8)]
    client("SET", "k", "old")
    assert set(client.pipeline(*(("RESTORE", "k", 0, dump(value, 17), "REPLACE") for value in damaged))) == {"ERR Bad data format"}
    assert "checksum" in client("RESTORE", "k", 0, dump(BITS, 17)[:-1] + b"\1", "REPLACE")
    assert client("GET", "k") == b"old"
    assert set(client.pipeline(*(("RESTORE", "k", 0, dump(value, 17), "REPLACE") for value in valid))) == {"OK"}


@pytest.mark.parametrize("items, why", [
    ([template(1, NAMES), template(1, NAMES)], "corrupt"), ([template(1, [])], "corrupt"), ([template(1, NAMES[::-1])], "corrupt"),
    ([template(1, NAMES), record(b"k", REFERRING[0])], "key 'k'"), ([record(b"k", REFERRING[1])], "key 'k'"),
    ([record(b"k", NAMED[0]), template(1, NAMES)], "template follows a key"), ([record(b"k", b"\x21\5")], "GCRA")])
def test_a_file_that_cannot_be_loaded(tmp_path, items, why):
    """Type 33 of this version is a rate limiter, not a bitmap."""
    (tmp_path / "dump.rdb").write_bytes(rdb_file(15, *items))
    assert why in tool("--check-rdb", tmp_path / "dump.rdb", code=1)


# ---- count-min sketches ----

@pytest.mark.parametrize("size, top", [(1, 255), (2, 65535), (8, 2**63 - 1)])
def test_cell_sizes(client, size, top):
    client.pipeline(f"CMS.INITBYDIM a 5000 3 CELL_SIZE {size}", "COPY a b", "CMS.INITBYDIM usual 5000 3")
    assert client("CMS.INCRBY", "a", "x", top, "x", 1, "y", -1, "x", -1) == [top, "CMS: INCRBY overflow", "CMS: INCRBY underflow", top - 1]
    assert client.pipeline("CMS.MERGE b 2 a a", "CMS.MERGE b 1 usual", "CMS.MERGE b 1 a") == ["CMS: MERGE overflow", "CMS: cell size is not equal", "OK"]
    assert client("RESTORE", "c", 0, client("DUMP", "b")) == "OK"
    assert client.do("CMS.QUERY c x y") == [top - 1, 0]
    assert client.do("CMS.INFO c")[-1] in (size, ("cell_size", size))  # RESP2 or RESP3
    assert client("RESTORE", "d", 0, dump(sketch(size, 9), 17)) == "OK" and client("DUMP", "d")[:-8] == sketch(size, 9) + b"\x11\0"


def test_a_sketch_of_the_default_size_keeps_the_old_form(client):
    assert client("RESTORE", "k", 0, dump(sketch(4, 9), 17)) == "OK"
    assert client.do("CMS.INCRBY k x -2 x -8") == [7, "CMS: INCRBY underflow"]
    assert client("DUMP", "k")[:-8] == b"\7" + module_body("CMSk-TYPE", 0, 1, 1, 7, b"\7\0\0\0") + b"\x0a\0"
    wrong = [f"CMS.INITBYDIM n 1 1 {options}" for options in ("CELL_SIZE", "CELL_SIZE 3", "SIZE 1")] + [f"CMS.INCRBY k x {-2**63}"]
    assert all(isinstance(reply, Error) for reply in client.pipeline(*wrong))


# ---- older replicas ----

NEW_OPTIONS = ["CMS.INITBYDIM small 1 1 CELL_SIZE 1", "CMS.INCRBY k x -1", ("RESTORE", "restored", 0, dump(KEY_META + sketch(2, 1), 17))]
REDIS_8_8 = {"repl-redis8-version": "8.8", "repl-redis-modules": "bf search"}
OLD_OPTIONS = ["CMS.INITBYDIM k 1 1", "CMS.INCRBY k -x 1 x 1", ("RESTORE", "bits", 0, dump(BITS, 17))]


def test_new_options_are_refused_while_a_replica_of_redis_8_8_is_online(new_server):
    client = (server := new_server(shards=2, args=REDIS_8_8)).client()
    with_ttl = client.pipeline("SADD s m", "SEXPIRE s 1000 MEMBERS 1 m", "DUMP s", "DEL s")[2]
    with closing(RawReplica(server, options=("capa", "rdb-channel-repl"))) as old:
        old.ack()
        wait_until(lambda: "cannot apply" in str(client.do("BLESS SET missing NO-EVICT")))
        assert not any(isinstance(reply, Error) for reply in client.pipeline(*OLD_OPTIONS))
        for write in *NEW_OPTIONS, ("RESTORE", "s", 0, with_ttl), ("EVAL", "return redis.call('cms.incrby', KEYS[1], 'x', -1)", 1, "k"):
            assert "with these arguments; upgrade it" in str(client.pipeline(write)[0])
        assert info(client, "connected_slaves") == "1"


@pytest.mark.parametrize("write", NEW_OPTIONS[::2], ids=["sketch", "restore"])
def test_new_options_reach_neither_an_older_replica_nor_a_redis_without_modules(new_server, write):
    client = (server := new_server(shards=1, args={"repl-redis8-version": "8.12"})).client()
    with closing(RawReplica(server, options=("capa", "basalt", "capa", "basalt-0.2"))) as new:
        new.ack()
        assert client.pipeline(write, "FLUSHALL") == ["OK", "OK"]
        wait_until(lambda: int(info(client, "master_repl_offset")) > new.offset + 80)
        with closing(RawReplica(server, new.replid, new.offset + 1)) as old:
            assert old.reply.startswith("+FULLRESYNC")
    with closing(RawReplica(server, options=("capa", "rdb-channel-repl"))) as redis:
        redis.ack()
        wait_until(lambda: client("SET", "k", "v") == "OK" and client.do("BLESS SET k NO-EVICT") == 1)
        assert redis.writes(client)[-1].startswith("BLESS") and client.pipeline(write) == ["OK"]
        assert (write.split() if isinstance(write, str) else write)[1].encode() not in redis.file.read()


def test_vector_compression_is_not_relayed_to_redis_8_8(new_server):
    server, vector = new_server(shards=1, args=REDIS_8_8), "VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
    with closing(FakePrimary()) as fake:
        follow(server, fake, rdb_file(17))
        with closing(RawReplica(server, options=("capa", "rdb-channel-repl"))) as old:
            fake.apply(f"_FT._CREATEIFNX plain SCHEMA v {vector} M 4 compression TAG")
            assert "plain" in old.command() and "GETACK" in old.command()
            fake.apply(f"_FT._CREATEIFNX small SCHEMA v {vector} COMPRESSION SQ8")
            assert old.file.read(1) == b""
