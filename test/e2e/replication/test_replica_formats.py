"""A replica of Valkey 9.2 or Redis 8.10: compression, types that Basalt lacks, and full syncs that keep failing.

The primary is scripted, from the sources that support/valkey_rdb.py and support/compression.py name."""

import random

import pytest

from support.compression import COMMANDS, compressed_file, envelope, frame, lz4_pieces, with_wrong_last_byte
from support.fake_primary import REPLID
from support.memory import growth_below
from support.replica import catch_up, fake, files, follow, follow_fake, node, offer, restart, wait_for_failures  # noqa: F401
from support.replication import RawReplica, info
from support.resp import encode
from support.valkey_rdb import PATH_HASH, PATH_HASH_PAYLOAD, string_key, updates, valkey_file
from support.wait import wait_until

SMALL = valkey_file(string_key(b"k"))
LARGE_VALUE = random.Random(1).randbytes(100000) + bytes(2 << 20)
GETACK = encode("REPLCONF", "GETACK", "*")
MARK = b"m" * 40


def compress_stream(setting, pieces):
    """Valkey's LZ4 frame never ends. Its zstd stream has many frames, after the envelope that its tests quote. Redis sends none."""
    if setting == "lz4":
        return envelope("lz4", COMMANDS) + b"".join(lz4_pieces(*pieces)[:-1])
    return bytes.fromhex("56435301020002" if setting == "zstd" else "") + b"".join(frame("zstd", piece) for piece in pieces)


def send_compressed(fake, setting, *pieces, before=b""):
    fake.offset += sum(map(len, pieces))
    fake.sock.sendall(before + compress_stream(setting, pieces))


def link_error(replica):
    """Waits for a failure, and returns its reason, which the log must have too."""
    wait_for_failures(replica, 1)
    why = info(replica, "master_link_error")
    assert why in replica.server.log().replace(",", "")  # INFO drops commas
    return why


@pytest.mark.axes("setting", "asked", "load")
@pytest.mark.parametrize("setting, asked, load", [("lz4", {"capa lz4"}, "disabled"), ("zstd", {"capa lz4", "capa zstd"}, "swapdb"),
                                                  ("3", {"compression 3"}, "disabled")])
def test_a_compressed_link(node, fake, setting, asked, load):
    replica = node(repl_compression=setting, repl_diskless_load=load, save="3600 1")
    replica("REPLICAOF", "127.0.0.1", fake.port)
    fake.accept()
    assert fake.options & {"capa lz4", "capa zstd", "compression 3", "capa inband-repl", "version 9.2.0"} == asked | {"version 9.2.0"}
    rdb = valkey_file(string_key(b"k", LARGE_VALUE))
    fake.send_rdb((rdb if setting == "3" else compressed_file(setting, rdb)) + MARK, size="EOF:" + MARK.decode())
    command = encode("SET", "large", LARGE_VALUE * 3)  # more than the replica reads ahead
    send_compressed(fake, setting, command[:9], command[9:], encode("INCR", "n"), GETACK)
    fake.await_ack()
    assert info(replica, "master_link_compression") == ("lz4" if setting == "lz4" else "zstd")

    assert fake.accept() == [REPLID, str(fake.offset + 1)]
    send_compressed(fake, setting, encode("INCR", "n"), GETACK, before=b"+CONTINUE\r\n")
    fake.await_ack()
    assert replica("MGET", "k", "large", "n") == [LARGE_VALUE, LARGE_VALUE * 3, b"2"]
    if setting == "lz4":
        assert restart(replica)("GET", "k") == LARGE_VALUE


def test_a_primary_may_decline_to_compress(node):
    primary = node()
    replica = follow(node(repl_compression="1"), primary)
    primary("SET", "k", "v")
    catch_up(primary, replica)
    assert replica("GET", "k") == b"v" and info(replica, "master_link_compression") == "none"


def test_a_stream_is_decompressed_only_as_fast_as_it_is_applied(node, fake):
    """The link ends at once, and what has arrived is still applied."""
    replica = node(repl_compression="1", repl_backlog_size="16kb", shards=1)
    offer(replica, fake, SMALL)
    fake.await_ack()
    piece = encode("SET", "k", bytes(1 << 19))
    with growth_below(replica.server, 64 << 20):
        fake.sock.sendall(frame("zstd", piece) * 256)
        assert fake.accept() == [REPLID, str(fake.offset + 256 * len(piece) + 1)]


def test_a_promotion_applies_what_was_still_compressed(node, fake):
    replica = node(repl_compression="1")
    offer(replica, fake, SMALL)
    fake.await_ack()
    replica("CLIENT", "PAUSE", 100000, "WRITE")
    send_compressed(fake, "1", *[encode("SET", "k", bytes(1 << 20))] * 8, encode("SET", "last", "v"))
    wait_until(lambda: int(info(replica, "slave_read_repl_offset")) > 4 << 20)
    assert replica("GET", "last") is None
    assert replica.pipeline("REPLICAOF NO ONE", "CLIENT UNPAUSE", "GET last") == ["OK", "OK", b"v"]


def test_the_new_writes_of_valkey(node, fake):
    """Those that the announcement of Valkey 9.2 lists, in case they are propagated unchanged."""
    replica = follow_fake(node(), fake)
    fake.apply("MSET a 1 b 1 c 1", "SET a 2 IFNE 0", "DELEX b IFEQ 1", "INCREX n NX BYINT 2", "INCREX n XX",
               "XADD s 1-1 f v", "XGROUP CREATE s g 0", "XACKDEL s g DELREF IDS 1 1-1", "XDELEX s KEEPREF IDS 1 1-1",
               "SELECT 1", "SET c 3", "MOVE c 0 REPLACE")
    assert replica.pipeline("MGET a b c n", "XLEN s") == [[b"2", None, b"3", b"3"], 0]


REFUSED_FILES = {
    "too new for rdb-version-check": SMALL.replace(b"081", b"082"),
    "key 'k' in database 0 is of type 60": valkey_file(b"\x3c\1k\0"),
    "unknown opcode 230 in RDB version 81": valkey_file(b"\xe6"),
    "key 'routes' in database 0 is a path hash": valkey_file(PATH_HASH),
    "forkless-policy require-fork": valkey_file(updates("SET k v")),
    "unknown compression": b"VCS\1\3\0\1" + SMALL,
    "the zstd data cannot be decompressed": with_wrong_last_byte(compressed_file("zstd", SMALL)),
    "the compressed data is truncated": compressed_file("lz4", SMALL)[:-1],
}


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.axes("load")
@pytest.mark.parametrize("load", ["disabled", "swapdb"])
def test_a_refused_full_sync_says_why_and_keeps_the_data(node, fake, load):
    replica = node(repl_compression="zstd", repl_diskless_load=load, rdb_version_check="strict", shards=1)
    replica("SET", "old", "v")
    huge = {"does not fit in memory": valkey_file(b"\0\1k\x81\x10" + bytes(300000))} if load == "swapdb" else {}
    for why, rdb in (REFUSED_FILES | huge).items():
        offer(replica, fake, rdb)
        assert why in link_error(replica) and replica("KEYS", "*") == [b"old"] and files(replica) == []
        replica("REPLICAOF", "NO", "ONE")


REFUSED_STREAMS = {
    "key 'routes' is a path hash": encode("PHDEL", "routes", "/", "FIELDS", 1, "f"),
    "set load-error-behavior skip": encode("RESTORE", "k", 0, PATH_HASH_PAYLOAD, "REPLACE"),
    "cannot apply 'NEWSET'": encode("NEWSET", "k"),
    "unknown compression": b"VCS\2\1\0\2",
    "the zstd data cannot be decompressed": with_wrong_last_byte(frame("zstd", encode("DEL", "k"))),
}


def test_a_refused_stream_says_why(node, fake):
    replica = node(repl_compression="zstd")
    for why, data in REFUSED_STREAMS.items():
        offer(replica, fake, compressed_file("lz4", SMALL))
        fake.sock.sendall(data)
        assert why in link_error(replica) and replica("GET", "k") == b"v"
        replica("REPLICAOF", "NO", "ONE")


def test_a_replica_that_has_applied_a_damaged_frame_is_no_candidate(node, fake):
    replica = node(repl_compression="1")
    offer(replica, fake, SMALL)
    damaged = frame("zstd", encode("SET", "k", "good")).replace(b"good", b"evil")
    fake.sock.sendall(damaged[:-4])  # all but the checksum
    wait_until(lambda: replica("GET", "k") == b"evil")
    fake.sock.sendall(damaged[-4:])
    assert "checksum" in link_error(replica) and info(replica, "slave_priority") == "0"


def test_a_payload_of_version_81_is_not_relayed_to_valkey_9_1(node, fake):
    """Valkey 9.1 refuses the payload by default, and a stock replica acknowledges a command that has failed."""
    middle = follow_fake(node(), fake)
    chained = RawReplica(middle.server, options=("version", "9.1.0"))
    chained.ack()
    fake.apply(("RESTORE", "k", 0, b"\0\1v\x51\0" + bytes(8)))
    assert b"RESTORE" not in chained.file.read(40)


def test_full_syncs_that_the_primary_ends_are_reported_and_delayed(node, fake):
    """Redis 8.8 only closes the link when it drops a replica at its output limit, or when its snapshot fails."""
    replica = follow_fake(node(), fake)
    fake.accept()
    fake.send_rdb()
    fake.apply()
    fake.accept()
    assert info(replica, "master_link_failures") == "0"
    fake.send_rdb(SMALL[:20], size=100)
    fake.hang_up()
    assert "connection lost; 3 full syncs in a row have not lasted" in link_error(replica)


@pytest.mark.parametrize("load, appendonly", [("disabled", "no"), ("swapdb", "yes")])
def test_a_replica_can_leave_out_path_hashes(node, fake, load, appendonly):
    replica = node(load_error_behavior="skip", repl_diskless_load=load, appendonly=appendonly, save="3600 1")
    offer(replica, fake, valkey_file(PATH_HASH, string_key(b"k")))
    fake.apply("MULTI", "MSET a 1 b 1 c 1", "PHSET routes / FIELDS 1 f v", "INCR n", "EXEC",
               ("RESTORE", "a", 0, PATH_HASH_PAYLOAD, "REPLACE"), "COPY routes b REPLACE", "PEXPIREAT routes 9999999999999", "RENAME routes c")
    fake.apply("SET d 1", "SELECT 1", "PHSET d / FIELDS 1 f v", "MOVE d 0 REPLACE")
    assert sorted(replica("KEYS", "*")) == [b"k", b"n"] and info(replica, "last_load_skipped") == "4"
    assert "key 'routes' in database 0 is a path hash" in replica.server.log() and files(replica) == []
    fake.send("NEWSET k")
    assert "cannot apply 'NEWSET'" in link_error(replica)
    replica("REPLICAOF", "NO", "ONE")
    offer(replica, fake, valkey_file(b"\2\1s\2\1m\1m"))
    assert "key 's' in database 0 is truncated or corrupt" in link_error(replica)
