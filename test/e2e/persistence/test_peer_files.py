"""RDB and AOF exchange with other Redis versions and Valkey, compared by value and by DEBUG DIGEST-VALUE.

`python3 test/e2e/persistence/test_peer_files.py PROGRAM NAME` records the files in fixtures/. The last tests exchange files
with live servers: those installed by cmake/setup.sh, or BASALT_PEERS=/path/redis-server:/path/valkey-server (Redis
7 or later).
"""

import shutil
import sys
from pathlib import Path

import pytest

if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).parents[2]))

from support.data_types import unknown_module_file
from support.sample_data import commands_of, describe, fill  # noqa: E402
from support.resp import encode  # noqa: E402
from support.server import NEWER_PEERS, Server, tool  # noqa: E402
from support.wait import wait_for_info

FIXTURES = Path(__file__).parents[1] / "fixtures"
DEBUG = {"enable-debug-command": "yes"}
PROGRAMS = NEWER_PEERS or [
    pytest.param("", marks=pytest.mark.skip(reason="no other servers are installed, and BASALT_PEERS names none"))]
NOT_IN_VALKEY = {"xcfgset", "xnack"}


def is_valkey(program):
    return Path(program).name == "valkey-server"


def incomparable_digests(program):
    """Valkey computes a different digest for hashes with field TTLs."""
    return (b"timed",) if is_valkey(program) else ()


def rewrite(client):
    """Rewrites the AOF without an RDB preamble."""
    client("CONFIG", "SET", "aof-use-rdb-preamble", "no")
    client("BGREWRITEAOF")
    wait_for_info(client, "persistence", "aof_rewrite_scheduled", 0)
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)


# ---- recorded fixtures ----

@pytest.fixture(scope="module")
def expected():
    """The expected datasets for the command sets of Redis 8.8 and Valkey 9.1."""
    found = {}
    for name, missing in (("redis", set()), ("valkey", NOT_IN_VALKEY)):
        with Server(args=DEBUG) as server:
            client = server.client()
            fill(client, commands_of(client) - missing, is_fixture=True)
            found[name] = describe(client)
    return found


@pytest.mark.parametrize("name", ["redis-8.8.rdb", "redis-8.8.aof", "valkey-9.1.rdb", "valkey-9.1.aof"])
def test_files_of_newer_servers(new_server, expected, name):
    is_aof = name.endswith(".aof")
    server = new_server(start=False, shards=2, args={**DEBUG, "appendonly": "yes" if is_aof else "no"})
    shutil.copy(FIXTURES / name, server.data_dir / ("appendonly.aof" if is_aof else "dump.rdb"))
    server.start()
    assert describe(server.client()) == expected[name.split("-")[0]]


def test_a_vector_set_of_redis(new_server, tmp_path):
    shutil.copy(FIXTURES / "redis-8.8-vectors.rdb", tmp_path / "dump.rdb")
    client = new_server(data_dir=tmp_path).client()
    assert client.pipeline("VSIM points VALUES 2 1 1", "VEMB points here") == [[b"here"], [b"0.992125928401947", b"2"]]


def test_unsupported_types_are_named_in_the_error(new_server):
    """Startup fails and leaves the file intact."""
    server = new_server(start=False, shards=2)
    path = server.data_dir / "dump.rdb"
    path.write_bytes(unknown_module_file())
    server.start(wait=False)
    assert server.wait_for_exit() == 1
    why = "belongs to the module type 'wectorset'"
    assert why in server.log() and why in tool("--check-rdb", path, code=1)
    assert path.read_bytes() == unknown_module_file()


def test_idempotent_stream_entries_in_an_aof(new_server):
    """Redis 8.6 logs them with their assigned IDs."""
    server = new_server(start=False, args={"appendonly": "yes"})
    lines = [("XADD", "s", "IDMP", "p", "one", "1-1", "a", "b"), ("XADD", "s", "IDMPAUTO", "p", "1-2", "a", "b")]
    (server.data_dir / "appendonly.aof").write_bytes(b"".join(encode(*line) for line in lines))
    server.start()
    assert server.client()("XRANGE", "s", "-", "+") == [[b"1-1", [b"a", b"b"]], [b"1-2", [b"a", b"b"]]]


def test_own_snapshot_preserves_all_data(new_server):
    server = new_server(shards=3, args=DEBUG)
    fill(server.client())
    wanted = describe(server.client())
    assert server.client()("SAVE") == "OK"
    server.kill()
    server.start(shards=2)
    assert describe(server.client()) == wanted


# ---- live peers ----

@pytest.mark.parametrize("program", PROGRAMS)
def test_basalt_loads_peer_files(new_server, program):
    with Server() as ours:
        known = commands_of(ours.client())
    with Server(program=program, args={**DEBUG, "appendonly": "yes"}) as other:
        client = other.client(timeout=60)
        fill(client, known & commands_of(client))
        assert client("SAVE") == "OK"
        wanted = describe(client, incomparable_digests(program))
        directories = [other.data_dir / "grown", other.data_dir / "rewritten"]
        shutil.copytree(other.data_dir / "appendonlydir", directories[0])
        rewrite(client)
        shutil.copytree(other.data_dir / "appendonlydir", directories[1])
        for data_dir in (None, *directories):
            server = new_server(start=False, shards=3, args={**DEBUG, "appendonly": "yes" if data_dir else "no"})
            if data_dir:
                shutil.copytree(data_dir, server.data_dir / "appendonlydir")
            else:
                shutil.copy(other.data_dir / "dump.rdb", server.data_dir)
            server.start()
            assert describe(server.client(), incomparable_digests(program)) == wanted, data_dir


@pytest.mark.parametrize("program", PROGRAMS)
def test_peer_loads_basalt_files(new_server, tmp_path, program):
    with Server(program=program, args=DEBUG) as other:
        known = commands_of(other.client())
    if is_valkey(program):
        known.discard("hpexpireat")  # it cannot read RDB version 12
    server = new_server(shards=2, args={**DEBUG, "appendonly": "yes"})
    client = server.client()
    fill(client, known)
    assert client("SAVE") == "OK"
    wanted = describe(client)
    assert server.terminate() == 0
    tool("--export-aof", tmp_path / "log", "--dir", server.data_dir, "--appendonly", "yes")
    for appendonly in ("no", "yes"):
        other = Server(program=program, args={**DEBUG, "appendonly": appendonly})
        shutil.copy(server.data_dir / "dump.rdb", other.data_dir)
        shutil.copytree(tmp_path / "log", other.data_dir / "appendonlydir")
        with other:
            assert describe(other.client()) == wanted, appendonly


def record_fixtures(program, name):
    """Regenerates the fixtures for one peer."""
    with Server() as ours:
        known = commands_of(ours.client())
    with Server(program=program, args={**DEBUG, "appendonly": "yes"}) as other:
        client = other.client()
        fill(client, known & commands_of(client), is_fixture=True)
        client("SAVE")
        shutil.copy(other.data_dir / "dump.rdb", FIXTURES / f"{name}.rdb")
        rewrite(client)
        path, = (other.data_dir / "appendonlydir").glob("*.base.aof")
        shutil.copy(path, FIXTURES / f"{name}.aof")
        for kind, command in (("array", "ARSET numbers 0 1 two 3.5"), ("vectors", "VADD points VALUES 2 1 2 here")):
            client("FLUSHALL")
            client("FUNCTION", "FLUSH")
            if client.do(command) == 1 or kind == "array" and client("ARLEN", "numbers") == 3:
                client("SAVE")
                shutil.copy(other.data_dir / "dump.rdb", FIXTURES / f"{name}-{kind}.rdb")


if __name__ == "__main__":
    record_fixtures(*sys.argv[1:])
