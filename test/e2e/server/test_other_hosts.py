"""File systems and kernels that differ from this machine's, imitated by other_host.c. Redis 8.12 runs on all of them."""

import os
import re
import shutil
from pathlib import Path

import pytest
from support import keys_file
from support.cluster import create_cluster
from support.preload import build_library
from support.replication import info
from support.server import ROOT
from support.wait import wait_until

CPUS = sorted(os.sched_getaffinity(0))
WITHOUT_BIRTH = "no-birth-times"
SHARD_COUNT = r"The number of shards is \d+"
STATE_FILE = "group-dump.rdb.state"


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    return build_library(Path(__file__).with_name("other_host.c"), tmp_path_factory.mktemp("host"))


@pytest.fixture
def host(library):
    """host(differences, server) is a replacement for server.environment."""
    return lambda differences, server: lambda: type(server).environment(server) | {"LD_PRELOAD": str(library), "OTHER_HOST": differences}


@pytest.fixture
def start_on(host):
    """start_on(differences, server) starts it on such a host, and returns a client."""
    def start(differences, server):
        server.environment = host(differences, server)
        return server.start().client()

    return start


def test_the_aof_works_where_directories_cannot_be_synced(new_server, start_on):
    server = new_server(start=False, args={"appendonly": "yes"})
    client = start_on("no-directory-fsync", server)
    assert client.pipeline("CONFIG SET appendonly no", "SET k v", "CONFIG SET appendonly yes") == ["OK"] * 3
    wait_until(lambda: info(client, "aof_rewrite_scheduled") == info(client, "aof_rewrite_in_progress") == "0")
    assert info(client, "aof_last_bgrewrite_status") == "ok" and server.terminate() == 0
    assert server.start().client()("GET", "k") == b"v"


def test_the_keys_file_is_saved_where_space_cannot_be_reserved(new_server, start_on, flash_dir):
    server = new_server(start=False, args=flash_dir() | {"flash-size": "16mb"})
    assert start_on("no-fallocate", server)("SET", "k", "v") == "OK"
    assert server.terminate() == 0
    assert server.start().client()("GET", "k") == b"v"


@pytest.mark.parametrize(("before", "after"), [(WITHOUT_BIRTH, ""), ("", WITHOUT_BIRTH), ("", "no-statx")])
@pytest.mark.parametrize("is_copy", [False, True], ids=["own", "copy"])
def test_only_its_own_keys_file_is_loaded_when_birth_times_come_or_go(new_server, start_on, before, after, is_copy):
    server = new_server(start=False, tier={}, args={"warm-restart": "yes"})
    assert start_on(before, server)("SET", "k", "v") == "OK" and server.terminate() == 0
    if is_copy:
        path = server.data_dir / "dump.rdb.keys"
        shutil.copy(path.rename(path.with_name("original")), path)
    assert start_on(after, server)("GET", "k") == (None if is_copy else b"v")


def forget_inodes(server):
    """Leaves the identities as version 0.3.0 has stored them."""
    for path in server.data_dir.glob("appendonlydir/*.tails"):
        with open(path, "r+b") as file:
            file.seek(48)
            file.write(bytes(8))
    with open(server.data_dir / STATE_FILE, "r+b") as file:
        inode = os.fstat(file.fileno()).st_ino.to_bytes(8, "little")
        slots = [file.read(8192) for _ in range(3)]
        file.seek(0)
        file.write(b"".join(slot[:slot.find(inode, 104) if inode in slot[104:] else None].ljust(8192, b"\0") for slot in slots))


@pytest.mark.parametrize(("before", "after", "is_old"), [(WITHOUT_BIRTH, "", True), (WITHOUT_BIRTH, "", False), ("", WITHOUT_BIRTH, False)])
def test_a_crashed_member_knows_its_files_when_birth_times_come_or_go(new_server, host, start_on, before, after, is_old):
    """The state file, the AOF's directory and its tail table each have an identity. The node keeps its term only if all match."""
    def start_before(**options):
        server = new_server(**options | {"start": False})
        server.environment = host(before, server)
        return server.start() if options.get("start", True) else server

    def record(client):
        return info(client, "acceptor").split("-")

    primary, replica = create_cluster(start_before, 1, 1, args={"appendonly": "yes", "appendfsync": "always", "min-replicas-to-ack": 1})
    wait_until(lambda: primary.client.pipeline("SET k v", "WAITAOF 0 1 2000") == ["OK", [1, 1]] and record(replica)[2] != "0")
    assert primary("SET", "k", "w") == "OK"
    term = record(replica)[2]
    replica.server.kill()
    primary.server.kill()
    if is_old:
        forget_inodes(replica.server)
    client = start_on(after, replica.server)
    wait_until(lambda: record(client)[1] != "0")
    assert record(client)[2] == term, replica.server.log()


@pytest.mark.parametrize("identity", ["birth time", "inode", "unknown"])
def test_the_keys_file_of_0_3_0_is_loaded_with_any_identity_that_it_can_have(new_server, identity):
    server = new_server(start=False, tier={})
    keys_file.unpack(ROOT / "test/e2e/release/golden/0.3.0/cache", server.data_dir)
    path = server.data_dir / "dump.rdb.keys"
    keys_file.bind_trailer(path, {"birth time": keys_file.birth_time(path), "inode": path.stat().st_ino, "unknown": 0}[identity])
    assert server.start().client()("DBSIZE") != 0


def test_descriptors_are_reserved_for_the_shards_and_not_for_all_cpus(new_server, start_on):
    server = new_server(start=False, shards=0, args={"cpu-list": CPUS[0]})
    unprivileged = ["setpriv", "--bounding-set=-sys_resource"] if os.getuid() == 0 else []
    server.command = lambda: ["prlimit", "--nofile=1024", *unprivileged, *type(server).command(server)]
    client = start_on("many-online-cpus", server)
    assert info(client, "maxclients") == "992"
    assert client("CONFIG", "SET", "maxclients", 900) == client("CONFIG", "SET", "maxclients", 992) == "OK"


@pytest.mark.skipif(len(CPUS) < 2, reason="needs two CPUs")
def test_a_kernel_with_over_1024_possible_cpus(new_server, start_on):
    """Each usable CPU gets a shard. The threads that a pinned shard creates may use all CPUs."""
    usual, server = new_server(shards=0), new_server(start=False, shards=0)
    start_on("many-possible-cpus", server)
    assert re.search(SHARD_COUNT, server.log())[0] == re.search(SHARD_COUNT, usual.log())[0]
    pinned = new_server(start=False, shards=1, backend="epoll", args={"cpu-list": CPUS[0]})
    client = start_on("many-possible-cpus", pinned)
    threads = Path(f"/proc/{pinned.process.pid}/task")
    assert client("CONFIG", "SET", "appendonly", "yes") == "OK"
    wait_until(lambda: info(client, "aof_rewrite_scheduled") == info(client, "aof_rewrite_in_progress") == "0")
    assert [sorted(os.sched_getaffinity(int(thread.name))) for thread in threads.iterdir()].count(CPUS[:1]) == 1
