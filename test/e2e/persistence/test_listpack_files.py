"""The two formats of listpacks (docs/internals/FORMATS.md#listpacks). Only Basalt reads the data that these tests build."""

import socket
import struct
from contextlib import closing

import pytest

from support.rdb_bytes import dump, length, rdb_file, record, string
from support.replication import RawReplica
from support.resp import Error
from support.server import tool

TEXT = b"x" * 16378
BACKLENS = {"legacy": b"\x00\xff\xff", "current": b"\x7f\xff"}


def listpack(backlen, *items):
    """Each item is a number below 128 or a long string."""
    body = b"".join(bytes([item, 1]) if isinstance(item, int) else b"\xf0" + struct.pack("<I", len(item)) + item + backlen
                    for item in items)
    return string(struct.pack("<IH", len(body) + 7, len(items)) + body + b"\xff")


def values(text, backlen):
    """For each RDB type with a listpack: a value, a command that reads the key k, and its reply."""
    def packed(*items):
        return listpack(backlen, *items)
    node = string(struct.pack(">QQ", 1, 0)) + packed(1, 0, 1, text, 0, 2, 0, 0, text, 4)
    return [(b"\x0f\1" + node + b"\1\1\0\0", "XREVRANGE k + -", [[b"1-0", [text, text]]]),
            (b"\x10" + packed(text, text), "HGETALL k", [text, text]),
            (b"\x11" + packed(text, 1, 7, 2), "ZREVRANGE k 0 -1", [b"7", text]),
            (b"\x12\1\2" + packed(text, 7, text), "RPOP k 3", [text, b"7", text]),
            (b"\x14" + packed(text), "SMEMBERS k", [text]),
            (b"\x19" + bytes(8) + packed(7, text, 0), "HGETALL k", [b"7", text]),
            (b"\x1d" + length(0) + packed(text) + packed(0, text), "HGETALL k", [text, text]),
            (b"\x22" + bytes(8) + packed(text, 0), "SMEMBERS k", [text])]


@pytest.mark.parametrize("form", BACKLENS)
def test_both_formats_load(new_server, tmp_path, form):
    """Redis 7.0.15 writes the legacy format; Redis 8.8.0 and Valkey 9.1.0 write the current one. Source: their DUMP payloads."""
    cases = values(TEXT, BACKLENS[form]) + values(b"x" * 2097146, BACKLENS[form] + b"\xff")[:2]
    (tmp_path / "dump.rdb").write_bytes(rdb_file(17, *(record(b"%d" % i, case[0]) for i, case in enumerate(cases))))
    client = new_server(data_dir=tmp_path).client()
    for i, (value, read, reply) in enumerate(cases):
        assert client("RENAME", i, "k") == "OK" and client.do(read) == reply
        assert client("RESTORE", "k", 0, dump(value, 17), "REPLACE") == "OK" and client.do(read) == reply


def test_a_backlen_of_neither_format_is_refused(new_server):
    client = new_server().client()
    for backlen in (b"", b"\x7f", b"\x7f\xfe", b"\x7f\xff\xff", b"\x00\xff"):
        for value, _, _ in values(TEXT, backlen):
            assert isinstance(client("RESTORE", "k", 0, dump(value, 17)), Error)


def formats_in(data):
    return [form for form, backlen in BACKLENS.items() if b"\xf0" + struct.pack("<I", len(TEXT)) + TEXT + backlen in data]


def test_only_a_stream_is_written_in_one_of_the_formats(new_server):
    """By default it is the format that Redis 8.12.2 writes."""
    limits = {f"{kind}-max-listpack-value": 1 << 20 for kind in ("hash", "set", "zset")}
    client = new_server(args=limits | {"rdbcompression": "no", "list-max-listpack-size": -5}).client()
    for setting, form in (("auto", "legacy"), ("legacy", "legacy"), ("current", "current")):
        assert client("CONFIG", "SET", "rdb-stream-format", setting) == "OK"
        for value, read, reply in values(TEXT, BACKLENS["legacy"]):
            client("RESTORE", "k", 0, dump(value, 17), "REPLACE")
            client("SEXPIRE", "k", 10000, "MEMBERS", 1, TEXT)  # fails for other types
            payload = client("DUMP", "k")
            assert formats_in(payload) == ([form] if client("TYPE", "k") == "stream" else [])
            assert client("RESTORE", "k", 0, payload, "REPLACE") == "OK" and client.do(read) == reply


def test_a_replica_gets_the_format_of_its_version(new_server):
    """Source: the handshakes of Redis 7.0.15, Redis 8.8.0, Redis 8.12.2, Valkey 9.1.0 and Basalt 0.3.0."""
    server = new_server(shards=2, args={"rdbcompression": "no"})
    client = server.client()
    client("XADD", "s", "1-0", "f", TEXT)
    basalt = "version 9.2.0 capa basalt capa basalt-0.2"
    for options, redis8, form in (("", "auto", "legacy"), ("version 9.0.2", "auto", "legacy"), ("version 9.1.0", "auto", "current"),
                                  ("capa rdb-channel-repl", "8.2", "legacy"), ("capa rdb-channel-repl", "8.8", "current"),
                                  ("capa rdb-channel-repl", "8.12", "legacy"), ("version 9.2.2", "auto", "legacy"), ("rdb-only 1", "auto", "legacy"),
                                  (basalt, "auto", "legacy")):
        client("CONFIG", "SET", "repl-redis8-version", redis8)
        with closing(RawReplica(server, options=options.split())) as replica:
            assert formats_in(replica.rdb) == [form], options
            assert form == "legacy" or "rdb-channel" not in options or replica.rdb.startswith(b"REDIS0014")  # or 8.12 refuses it
            if "rdb-only" in options:
                continue
            client("RESTORE", "s", 0, client("DUMP", "s"), "REPLACE")
            assert formats_in(" ".join(replica.writes(client)).encode("latin-1")) == []


def test_the_legacy_setting_does_not_apply_to_a_newer_replica(new_server):
    """Source: the handshakes of Redis 8.8.0, Valkey 9.1.0 and `redis-cli --rdb`."""
    server = new_server(args={"rdbcompression": "no", "rdb-stream-format": "legacy", "repl-redis8-version": "8.8"})
    server.client()("XADD", "s", "1-0", "f", TEXT)
    for options, form in (("version 9.1.0", "current"), ("capa rdb-channel-repl", "current"), ("rdb-only 1", "legacy")):
        with closing(RawReplica(server, options=options.split())) as replica:
            assert formats_in(replica.rdb) == [form], options


def test_the_current_setting_does_not_apply_to_redis_8_12(new_server):
    """It takes that format only under RDB versions 14 and 15, and its file has version 17."""
    server = new_server(args={"rdbcompression": "no", "rdb-stream-format": "current", "repl-redis8-version": "8.12", "repl-unidentified-version": "7.4"})
    server.client()("XADD", "s", "1-0", "f", TEXT)
    for options, form in (("capa rdb-channel-repl", "legacy"), ("version 9.0.2", "legacy"), ("", "current"), ("rdb-only 1", "current")):
        with closing(RawReplica(server, options=options.split())) as replica:
            assert formats_in(replica.rdb) == [form], options


def test_files_and_migrate_have_the_legacy_format(new_server, tmp_path):
    server = new_server(args={"rdbcompression": "no", "appendonly": "yes"})
    client = server.client()
    assert client.pipeline(("XADD", "s", "1-0", "f", TEXT), "SAVE") == [b"1-0", "OK"]
    assert formats_in((server.data_dir / "dump.rdb").read_bytes()) == ["legacy"]
    with socket.create_server(("127.0.0.1", 0)) as target:
        client.send("MIGRATE", "127.0.0.1", target.getsockname()[1], "s", 0, 30000)
        with target.accept()[0] as connection:
            connection.sendall(b"+OK\r\n")  # to SELECT
            received = b""
            while not formats_in(received):
                assert (piece := connection.recv(1 << 16))
                received += piece
    assert formats_in(received) == ["legacy"] and client.reply().code == "IOERR"
    assert server.terminate() == 0
    tool("--export-aof", tmp_path / "log", "--dir", server.data_dir, "--appendonly", "yes", "--rdbcompression", "no")
    assert formats_in(b"".join(path.read_bytes() for path in (tmp_path / "log").iterdir())) == ["legacy"]
