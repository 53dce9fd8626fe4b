"""All shards read an RDB file that Basalt wrote, and it remains a standard file. The peers are Redis 7.0, Redis 8.8 and Valkey 9.1."""

import random
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from support.memory import growth_below
from support.replication import DEBUG, PEERS, replicate_from
from support.server import Server, free_port, tool
from support.wait import wait_for_info

MB = 1 << 20
ARGS = DEBUG | {"rdbcompression": "no"}
LIBRARY = "#!lua name=lib\nredis.register_function('one', function() return 1 end)"
INDEX_USED, INDEX_REFUTED = "The RDB file has an index", "does not match its contents"


def fill(client):
    """About 50 blocks, with values that span several reads or have a block of their own."""
    rng = random.Random(1)
    client.pipeline("DEBUG POPULATE 30000 key 400", ("FUNCTION", "LOAD", LIBRARY), "EXPIRE key:1 99999",
                    *[("RPUSH", f"list{i}", *(rng.randbytes(5000) for _ in range(10 * 3 ** i))) for i in range(4)],
                    ("HSET", "hash", *range(40_000)), "SELECT 3", "DEBUG POPULATE 1000 other", "SELECT 0")


@pytest.fixture(scope="module")
def saved():
    """A running server with 16 shards that has saved its data."""
    with Server(shards=16, args=ARGS) as server:
        client = server.client()
        fill(client)
        assert client("SAVE") == "OK"
        server.rdb, server.digest = (server.data_dir / "dump.rdb").read_bytes(), client("DEBUG", "DIGEST")
        yield server


def start_with(new_server, rdb, **options):
    server = new_server(start=False, **{"args": ARGS} | options)
    (server.data_dir / "dump.rdb").write_bytes(rdb)
    return server.start()


def bytes_read(server):
    """By each shard's thread, from files."""
    tasks = [task for task in Path(f"/proc/{server.process.pid}/task").iterdir() if (task / "comm").read_text().startswith("shard-")]
    if not (tasks[0] / "io").exists():
        pytest.skip("the kernel does not account for I/O by thread")
    return [int(re.search(r"rchar: (\d+)", (task / "io").read_text())[1]) for task in tasks]


def check_loaded(server, saved, passes=1):
    client = server.client()
    assert server.log_since_start().count(INDEX_USED) >= 1 and INDEX_REFUTED not in server.log_since_start()
    assert max(bytes_read(server)) < passes * len(saved.rdb) * (1 / server.shards + 0.25)
    assert client("DEBUG", "DIGEST") == saved.digest and client("FCALL", "one", 0) == 1


@pytest.mark.axes("args")
@pytest.mark.parametrize("shards, args", [(1, {}), (4, {}), (16, {}), (3, {"key-placement-prefixes": "key:1 list"})])
def test_every_shard_reads_a_part_at_startup_and_in_a_reload(new_server, saved, shards, args):
    server = start_with(new_server, saved.rdb, shards=shards, args=ARGS | args)
    check_loaded(server, saved)
    assert server.client().pipeline("SAVE", "DEBUG RELOAD NOSAVE") == ["OK"] * 2
    assert server.client()("DEBUG", "DIGEST") == saved.digest and server.log_since_start().count(INDEX_USED) == 2


def test_the_blocks_of_one_shard_are_spread_over_many(new_server, saved):
    server = start_with(new_server, saved.rdb, shards=1)
    assert server.client()("SAVE") == "OK"
    server.kill()
    check_loaded(server.start(shards=16), saved)


def test_ranges_of_slots_are_loaded_into_stripes(new_server):
    server = new_server(shards=4, args=ARGS)
    digest = server.client().pipeline("DEBUG POPULATE 20000 key 100", "SAVE", "DEBUG DIGEST")[-1]
    server.kill()
    client = server.start(args={"cluster-enabled": "yes", "cluster-port": free_port()}).client()
    assert client("DEBUG", "DIGEST") == digest and INDEX_USED in server.log_since_start()


def test_an_aof_base_has_an_index(new_server, saved):
    """Both the base that imports an RDB file and that of a rewrite."""
    server = start_with(new_server, saved.rdb, shards=4, args=ARGS | {"appendonly": "yes"})
    for _ in range(2):
        assert server.terminate() == 0
        check_loaded(server.start(), saved)
        assert "started" in server.client()("BGREWRITEAOF")
        wait_for_info(server.client(), "persistence", "aof_rewrite_in_progress", 0)


@pytest.mark.axes("is_diskless")
@pytest.mark.parametrize("shards, is_diskless", [(4, "no"), (16, "yes")])
def test_a_replica_verifies_and_loads_in_parallel_and_so_does_its_restart(new_server, saved, shards, is_diskless):
    assert saved.client()("CONFIG", "SET", "repl-diskless-sync", is_diskless) == "OK"
    replica = new_server(shards=shards, args=ARGS)
    replicate_from(replica.client(), saved.port)
    assert replica.client().pipeline("REPLICAOF NO ONE")[0] == "OK"
    check_loaded(replica, saved, passes=2)
    assert sum(bytes_read(replica)) > 2 * len(saved.rdb) * 0.95
    replica.kill()
    check_loaded(replica.start(), saved)


@pytest.mark.parametrize("program", PEERS)
def test_stock_servers_and_tools_accept_the_index_silently(new_server, saved, program):
    server = start_with(new_server, saved.rdb, program=program, args=DEBUG)
    assert server.client()("DEBUG", "DIGEST") == saved.digest and server.client()("FCALL", "one", 0) == 1
    assert "basalt" not in server.log().lower().replace("basalt-test", "")
    path = server.data_dir / "dump.rdb"
    checker = Path(shutil.which(program)).with_name("redis-check-rdb")
    assert "RDB looks OK" in subprocess.run([checker, path], capture_output=True, text=True, timeout=60, check=True).stdout
    assert "31005 keys" in tool("--check-rdb", path)


def without_checksum(rdb):
    return rdb[:-8] + bytes(8)


def move_a_block(rdb):
    at = re.search(rb"s5 (?:d\S+ )+\d+(\d) ", rdb[rdb.rindex(b"\x0cbasalt-index"):]).start(1) + rdb.rindex(b"\x0cbasalt-index")
    return rdb[:at] + bytes([rdb[at] ^ 1]) + rdb[at + 1:]


@pytest.mark.axes("edit", "is_refuted")
@pytest.mark.parametrize("edit, is_refuted", [
    (move_a_block, True),
    (lambda rdb: rdb[:9] + b"\xfa\x04tool\x03yes" + rdb[9:], False),
    (lambda rdb: rdb.replace(b" s5 d0:", b" s5 ?0:"), False),
], ids=["forged", "stale", "malformed"])
def test_a_file_with_a_wrong_index_loads_completely(new_server, saved, edit, is_refuted):
    server = start_with(new_server, without_checksum(edit(saved.rdb)), shards=4)
    assert server.client()("DEBUG", "DIGEST") == saved.digest and server.client()("FCALL", "one", 0) == 1
    assert INDEX_USED not in server.log() and (INDEX_REFUTED in server.log()) == is_refuted


def test_damage_inside_a_block_is_found_by_the_checksum(new_server, saved):
    server = new_server(start=False, shards=4)
    (server.data_dir / "dump.rdb").write_bytes(saved.rdb.replace(b"value:12345", b"valve:12345"))
    assert server.start(wait=False).wait_for_exit() == 1 and "CRC error" in server.log()


def fill_one_value(client, kind, size):
    """About `size` bytes under the key "a", which shard 0 does not own if there are several."""
    rng = random.Random(2)
    pieces = [rng.randbytes(4096) for _ in range(size // 4096)]
    if kind == "string":
        assert client("SET", "a", b"".join(pieces)) == "OK"
    elif kind == "compressed":
        assert client("SET", "a", b"".join(piece[:3000] + bytes(1096) for piece in pieces)) == "OK"
    else:
        words = {"HSET": lambda i: (i, pieces[i]), "ZADD": lambda i: (i, pieces[i])}.get(kind, lambda i: (pieces[i],))
        client.pipeline(*[(kind, "a", *words(i)) for i in range(len(pieces))])


@pytest.mark.own_shards("bounds the sum of the shards' peaks of memory")
@pytest.mark.axes("kind", "source")
@pytest.mark.parametrize("kind, shards, source", [
    ("string", 1, "basalt"), ("HSET", 4, "basalt"), ("RPUSH", 16, "redis"), ("compressed", 4, "redis"), ("ZADD", 4, "socket"),
    ("string", 16, "socket"), ("SADD", 1, "redis")])
def test_a_replica_does_not_hold_a_large_value_twice(new_server, tiered, kind, shards, source):
    """As in Redis 8.8, the peak is little more than the data."""
    primary = new_server(shards=2, args=ARGS) if source != "redis" else new_server(
        program=PEERS[0], args=DEBUG | {"repl-diskless-sync-delay": 0, "rdbcompression": "yes" if kind == "compressed" else "no"})
    size_mb, limit_mb = tiered((24, 40), (40, 62))
    fill_one_value(primary.client(), kind, size_mb * MB)
    replica = new_server(shards=shards, args=ARGS | {"repl-diskless-load": "swapdb" if source == "socket" else "disabled"})
    client = replica.client()
    with growth_below(replica, limit_mb * MB):
        replicate_from(client, primary.port)
    assert client("DEBUG", "DIGEST") == primary.client()("DEBUG", "DIGEST")
