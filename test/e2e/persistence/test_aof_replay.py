"""By default, loading never skips a write: each command in an AOF is applied, or the start stops and explains why.

`python3 test/e2e/persistence/test_aof_replay.py PROGRAM NAME` records fixtures/NAME-writes.aof from a real Redis 8.8.0 or Valkey 9.1.0, and in
NAME-writes.txt the data which that server held."""

import ast
import shutil
import struct
import sys
from pathlib import Path

import pytest

if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).parents[2]))

from support import peer_writes  # noqa: E402
from support.sample_data import describe  # noqa: E402
from support.rdb_bytes import listpack, string
from support.resp import encode, split_line  # noqa: E402
from support.segments import replace_effect, replace_in_segment  # noqa: E402
from support.server import Server, free_port, tool  # noqa: E402

RECORDED = Path(__file__).parents[1] / "fixtures"
AOF = {"appendonly": "yes", "enable-debug-command": "yes"}
EXPIRY_MS = peer_writes.EXPIRY_MS


@pytest.fixture(params=[(n, backend) for n in (1, 4, 16) for backend in ("io_uring", "epoll")], ids="{0[0]}-{0[1]}".format)
def stopped(request, new_server):
    """A server with appendonly yes that has not been started."""
    return new_server(start=False, shards=request.param[0], backend=request.param[1], args=AOF)


def commands(*lines):
    return b"".join(encode(*split_line(line)) for line in lines)


def dataset(client):
    """Type, value and expiry by key, without the IDMP counters, which change with time."""
    found = {name[1]: value[:3] for name, value in describe(client).items() if name != "functions"}
    for key, (kind, value, expiry) in found.items():
        if kind == "set":  # the peers have no TTLs of members
            found[key] = kind, list(value), expiry
        if kind == "stream":
            del value[0][b"pids-tracked"], value[0][b"iids-tracked"]
    return found


# ---- accepted commands ----

@pytest.mark.parametrize("peer", ["redis-8.8", "valkey-9.1"])
def test_a_peer_aof_gives_the_data_that_the_peer_held(stopped, peer):
    expected = dict(map(ast.literal_eval, (RECORDED / f"{peer}-writes.txt").read_text().splitlines()))
    path = shutil.copy(RECORDED / f"{peer}-writes.aof", stopped.data_dir / "appendonly.aof")
    tool("--check-aof", path)
    assert dataset(stopped.start().client()) == expected


def test_a_duplicate_xadd_stays_a_duplicate_after_its_window(new_server):
    """Redis 8.8 logs the duplicate too, with the ID *."""
    server = new_server(start=False, args=AOF)
    (server.data_dir / "appendonly.aof").write_bytes(commands("XADD s IDMP p i 1-0 f v", "XADD s IDMP p i * f v", "XADD s 2-0 f v"))
    assert [entry[0] for entry in server.start().client().do("XRANGE s - +")] == [b"1-0", b"2-0"]


def test_a_logged_xsetid_changes_no_group(new_server):
    """In the AOF of 0.3 it has left the group's counter above the stream's. Now a separate effect lowers the counter."""
    server = new_server(shards=1, args=AOF)
    fill = ["XADD {0} 1 f v", "XADD {0} 2 f v", "XGROUP CREATE {0} g 2 ENTRIESREAD 2", "XDEL {0} 1"]
    server.client().pipeline(*(line.format(key) for key in ("old", "new") for line in fill),
                             "XSETID old 2 ENTRIESADDED 2", "XSETID new 2 ENTRIESADDED 1")
    server.terminate()
    replace_effect(server, "XSETID old 2 ENTRIESADDED 2", "XSETID old 2 ENTRIESADDED 1")
    groups = server.start().client().pipeline("XINFO GROUPS old", "XINFO GROUPS new")
    assert [group[group.index(b"entries-read") + 1] for group, in groups] == [2, 1]


def test_commands_after_the_preamble_of_a_base_are_replayed(stopped):
    """Redis 7 adopts the single AOF of an older version as its base, and adds an empty incremental file."""
    directory = stopped.data_dir / "appendonlydir"
    directory.mkdir()
    (directory / "appendonly.aof").write_bytes(rdb(b"REDIS0009", b"\0" + string(b"a") + string(b"1")) + commands("SET b 2"))
    (directory / "appendonly.aof.1.incr.aof").touch()
    (directory / "appendonly.aof.manifest").write_text("file appendonly.aof seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n")
    assert stopped.start().client().do("MGET a b") == [b"1", b"2"]


@pytest.mark.parametrize("cluster", ["no", "yes"])
@pytest.mark.parametrize("lines", [["TRIMSLOTS RANGES 2 3300 3300 15000 16383"], ["CLUSTER FLUSHSLOT 3300", "CLUSTER FLUSHSLOT 15495 ASYNC"]],
                         ids=["redis", "valkey"])
def test_trimmed_slots_stay_deleted(new_server, cluster, lines):
    """Redis 8.8 and Valkey 9.1 log these after a slot migration. The tags a, b and c have the slots 15495, 3300 and 7365."""
    args = AOF | {"cluster-enabled": cluster} | ({"cluster-port": free_port()} if cluster == "yes" else {})
    server = new_server(start=False, shards=3, args=args)
    fill = [f"SET {{{tag}}}{i} v PXAT {EXPIRY_MS}" for tag in "abc" for i in range(200)]
    other_db = ["SELECT 5", "HSET {a} f v", "SADD {c} m", "SELECT 0"] if cluster == "no" else []
    (server.data_dir / "appendonly.aof").write_bytes(commands(*fill, *other_db, *lines, "SET {a}later v"))
    for _ in range(2):  # the second start loads Basalt's own files
        client = server.start().client()
        assert set(client("KEYS", "*")) == {b"{a}later", *(b"{c}%d" % i for i in range(200))}
        assert b"db0:keys=201,expires=200," in client("INFO", "keyspace")
        assert not other_db or client.pipeline("SELECT 5", "KEYS *")[1] == [b"{c}"]
        assert server.terminate() == 0


# ---- refused commands ----

def aof_files(server):
    return {path: path.read_bytes() for path in server.data_dir.rglob("appendonly.aof*")}


def assert_refused(server, path, line, offline_tools=(), remedy="BGREWRITEAOF"):
    """The start, the export and `offline_tools` fail with file, offset, command and remedy, and change no file."""
    before = aof_files(server)
    server.start(wait=False)
    assert server.wait_for_exit() == 1
    export = server.data_dir / "export.rdb"
    outputs = [server.log_since_start(), tool("--export-rdb", export, "--dir", server.data_dir, "--appendonly", "yes", code=1)]
    outputs += [tool(name, path.parent if path.suffix == ".seg" else path, code=1) for name in offline_tools]
    message = f"{path.name}: cannot replay the command at offset {before[path].index(commands(line))} ({' '.join(line.split()[:2])})"
    for output in outputs:
        assert message in output and remedy in output
    assert aof_files(server) == before and not export.exists()


@pytest.mark.parametrize("line", ["NEWCOMMAND k v", "SET k v NEWOPTION", "SET k", "HSETEX h FIELDS 1 a 1 NEWOPTION", "FCALL f 0",
                                  "EVAL return 0", "XGROUP NEWSUBCOMMAND s g", "CLUSTER FLUSHSLOT 16384", "RESTORE k 0 text",
                                  "TRIMSLOTS RANGES 2 1 2", "TRIMSLOTS RANGES 1 2 1", "TRIMSLOTS SLOTS 1 1 2"])
def test_an_unsupported_command_stops_the_start(new_server, line):
    server = new_server(start=False, args=AOF)
    path = server.data_dir / "appendonly.aof"
    path.write_bytes(commands("SET a 1") + b"#TS:1\r\n" + commands(line, "SET b 2"))
    assert_refused(server, path, line, ("--check-aof", "--fix-aof"))


def test_a_failing_command_in_multi_stops_the_start(stopped):
    path = stopped.data_dir / "appendonly.aof"
    path.write_bytes(commands("MULTI", "SET a 1", "LPUSH a 1", "SET b 2", "EXEC"))
    assert_refused(stopped, path, "LPUSH a 1", ("--check-aof",))


def test_too_few_databases_stop_the_start(new_server):
    server = new_server(start=False, args=AOF)
    path = server.data_dir / "appendonly.aof"
    path.write_bytes(commands("SELECT 16", "SET a 1"))
    assert_refused(server, path, "SELECT 16", remedy="'databases'")


def test_an_unsupported_command_in_a_segment_stops_the_start(stopped):
    """As after a downgrade. Not even the torn tail is truncated."""
    original = commands("RPUSH list a b")
    stopped.start().client().pipeline("MULTI", "MSET a 1 b 2 c 3", "RPUSH list a b", "EXEC")
    assert stopped.terminate() == 0
    (path, data), = ((path, data) for path, data in aof_files(stopped).items() if original in data)
    for line in ("NEWER list a b", "XTRIM list a b"):
        path.write_bytes(replace_in_segment(data.rstrip(b"\0"), original, commands(line)) + b"#e 9")
        assert_refused(stopped, path, line, ("--check-aof",))


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_acked_trimming_by_an_earlier_build_continues_in_later_nodes(new_server):
    server = new_server(args={**AOF, "stream-node-max-entries": 3})
    placeholder = "RPUSH x MAXLEN = 3 ACKED"
    server.client().pipeline(*["XADD s 0-* f v"] * 5, "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >", "XACK s g 0-2 0-5",
                             placeholder)
    assert server.terminate() == 0
    replace_effect(server, placeholder, "XTRIM s MAXLEN = 3 ACKED")
    assert [entry[0] for entry in server.start().client().do("XRANGE s - +")] == [b"0-1", b"0-3", b"0-4"]


# ---- RDB encodings (expected values: Redis 8.8.0; opcode 243: Valkey 9.1.0) ----

def rdb(magic, records):
    return magic + b"\xfe\0" + records + b"\xff" + bytes(8)


def load_rdb(server, data):
    (server.data_dir / "dump.rdb").write_bytes(data)
    return server.start(args={"appendonly": "no"}).client()


def test_rdb_encodings_of_older_versions(stopped):
    """Types 22 and 23 of the Redis 7.4 release candidates, and the score -0 in a ziplist."""
    table = b"\2\x81" + struct.pack(">Q", EXPIRY_MS) + string(b"a") + string(b"x") + b"\0" + string(b"b") + string(b"y")
    ziplist = struct.pack("<IIH", 18, 13, 2) + b"\0" + string(b"m") + b"\3" + string(b"-0") + b"\xff"
    records = {22: table, 23: listpack(b"a", b"x", EXPIRY_MS, b"b", b"y", 0), 12: string(ziplist)}
    client = load_rdb(stopped, rdb(b"REDIS0012", b"".join(bytes([n]) + string(b"type%d" % n) + body for n, body in records.items())))
    for key in ("type22", "type23"):
        assert client.do(f"HMGET {key} a b") == [b"x", b"y"]
        assert client.do(f"HPEXPIRETIME {key} FIELDS 2 a b") == [EXPIRY_MS, -1]
    assert client.pipeline("ZSCORE type12 m", "OBJECT ENCODING type12", "DEBUG RELOAD", "ZSCORE type12 m") == [b"-0", b"listpack", "OK", b"-0"]


def test_rdb_saved_during_a_valkey_slot_import(stopped):
    job = b"\xf3" + string(b"a" * 40) + b"\2" + b"\0\5" + b"\x4c\xe4\x7f\xff"  # slots 0-5 and 3300-16383
    assert load_rdb(stopped, rdb(b"VALKEY080", job + b"\0" + string(b"k") + string(b"v")))("GET", "k") == b"v"


def test_restore_accepts_a_zero_checksum(stopped):
    payload = b"\0" + string(b"v") + struct.pack("<H", 14)
    (stopped.data_dir / "appendonly.aof").write_bytes(encode("RESTORE", "a", 0, payload + bytes(8), "ABSTTL"))
    client = stopped.start().client()
    assert client("RESTORE", "b", 0, payload + bytes(8)) == "OK"
    assert "checksum" in client("RESTORE", "c", 0, payload + b"\1" + bytes(7))
    assert client.do("MGET a b c") == [b"v", b"v", None]


def record(program, name):
    with Server(program=program, args={**AOF, "appendfsync": "always"}) as peer:
        client = peer.client()
        peer_writes.run_scenarios(client, peer_writes.COMMON + (peer_writes.VALKEY if "valkey" in name else peer_writes.REDIS))
        shutil.copy(next(peer.data_dir.glob("appendonlydir/*.incr.aof")), RECORDED / f"{name}-writes.aof")
        (RECORDED / f"{name}-writes.txt").write_text("".join(f"{item!r}\n" for item in dataset(client).items()))


if __name__ == "__main__":
    record(*sys.argv[1:])
