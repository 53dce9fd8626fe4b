"""System call filters, resource limits and CPU quotas (docs/guides/OPERATING.md).

Redis 8.8.0 runs under the filter of Debian's redis-server.service, and at the thread limit it keeps writing its AOF
and saves on SIGTERM.
"""

import os
import random
import resource
import subprocess
from pathlib import Path

import pytest

from support.resp import Error, info_dict
from support.restricted import debian_unit_filter, restrict
from support.wait import wait_for_info

CPUS = sorted(os.sched_getaffinity(0))
IS_ROOT = os.getuid() == 0
KEYS = 2000
every_layout = pytest.mark.parametrize("shards,backend", [(n, b) for n in (1, 4, 16) for b in ("io_uring", "epoll")])


@pytest.fixture
def uid():
    """A user that RLIMIT_NPROC applies to; when the tests run as root, one without other processes."""
    return random.randrange(30000, 60000) if IS_ROOT else os.getuid()


def fill(client, prefix):
    assert client.pipeline(*[("SET", f"{prefix}{i}", i) for i in range(KEYS)]) == ["OK"] * KEYS


def wait_for_background_jobs(client):
    for field in ("aof_rewrite_scheduled", "aof_rewrite_in_progress", "rdb_bgsave_in_progress"):
        wait_for_info(client, "persistence", field, 0)
    info = info_dict(client("INFO", "persistence"))
    assert info["aof_last_bgrewrite_status"] == info["rdb_last_bgsave_status"] == "ok"


def check_all_persistence(server):
    """Uses every way to write to disk, then restarts from the AOF and from the snapshot taken at SIGTERM."""
    client = server.client(timeout=30)
    steps = ["SAVE", "BGSAVE", "CONFIG SET appendonly yes", "BGREWRITEAOF", "CONFIG SET appendfsync always", "CONFIG SET save '3600 1'"]
    for step in steps:
        reply = client.do(step)
        assert reply == "OK" or "started" in reply, step
        fill(client, step)
        wait_for_background_jobs(client)
    for appendonly in ("yes", "no"):
        assert server.terminate() == 0
        assert server.start(args={"appendonly": appendonly}).client()("DBSIZE") == KEYS * len(steps)


def threads_of(server):
    return [int(tid) for tid in os.listdir(f"/proc/{server.process.pid}/task")]


@every_layout
def test_runs_under_the_filter_of_debians_unit(new_server, monkeypatch, shards, backend):
    monkeypatch.setenv("NOTIFY_SOCKET", "@basalt-test-nobody-listens")
    args = {"cpu-list": CPUS[0], "oom-score-adj": "yes", "supervised": "systemd"}
    server = new_server(start=False, shards=shards, backend=backend, args=args)
    client = restrict(server, **debian_unit_filter()).start().client()
    assert "not pinned" in server.log()
    assert info_dict(client("INFO", "everything"))["multiplexing_api"] == backend
    assert client("EVAL", "return 1", 0) == 1
    assert client("MEMORY", "PURGE") == "OK"
    client("CONFIG", "SET", "maxclients", 2000000)  # tries to raise RLIMIT_NOFILE
    check_all_persistence(server)


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.skipif(len(CPUS) < 2, reason="needs two CPUs, or pinning is invisible")
def test_a_filter_that_allows_pinning_pins_only_the_shards(new_server):
    server = restrict(new_server(start=False, shards=4, args={"cpu-list": CPUS[0]}), deny=["reboot"]).start()
    assert [os.sched_getaffinity(tid) for tid in threads_of(server)].count({CPUS[0]}) == 4


@pytest.mark.skipif(len(CPUS) < 2, reason="needs two CPUs")
def test_reading_the_topology_needs_no_denied_call(new_server):
    """hwloc 2.9 calls sched_setaffinity on x86 unless told not to."""
    server = new_server(start=False, shards=len(CPUS))
    assert restrict(server, **debian_unit_filter()).start().client()("PING") == "PONG"


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.skipif(CPUS[:2] != [0, 1], reason="needs CPUs 0 and 1, like the synthetic machines")
@pytest.mark.parametrize("machine,nodes", [("package:2 [numa] core:1 pu:1", ["0", "1"]), ("core:2 pu:1", ["0", "0"])])
def test_shards_visit_only_their_own_numa_node(new_server, monkeypatch, machine, nodes):
    monkeypatch.setenv("HWLOC_SYNTHETIC", machine)
    client = new_server(shards=2, args={"cpu-list": "0,1"}).client()
    for i in range(200):
        assert client("SET", i, i) == "OK"
    info = info_dict(client("INFO", "threads"))
    shards = [dict(field.split("=") for field in info[f"shard_{i}"].split(",")) for i in range(2)]
    assert [(shard["cpu"], shard["node"]) for shard in shards] == list(zip("01", nodes))
    assert any(shard["visits"] != "0" for shard in shards) == (nodes[0] == nodes[1])


@pytest.mark.parametrize("call", ["io_uring_setup", "io_uring_enter", "io_uring_register"])
def test_a_filter_that_kills_on_io_uring_selects_epoll(new_server, call):
    server = restrict(new_server(start=False, backend="auto"), deny=[call]).start()
    assert info_dict(server.client()("INFO", "server"))["multiplexing_api"] == "epoll"


@every_layout
def test_persistence_works_when_the_thread_limit_is_reached_later(new_server, uid, shards, backend):
    server = restrict(new_server(start=False, shards=shards, backend=backend), uid=uid).start()
    subprocess.run(["prlimit", "--nproc=1:1", f"--pid={server.process.pid}"], user=uid, check=True)
    check_all_persistence(server)


@every_layout
@pytest.mark.skipif(not IS_ROOT, reason="needs a user without other processes")
def test_a_thread_limit_either_stops_the_start_or_loses_nothing(new_server, uid, shards, backend):
    server = new_server(start=False, shards=shards, backend=backend, args={"appendonly": "yes"})
    needed = server.shards + min(server.shards, 16) + min(server.shards, 8) + 6
    for threads in sorted({1, 2, shards + 2, needed - 1}):
        assert restrict(server, uid=uid, threads=threads).start(wait=False).wait_for_exit() == 1
        assert "raise the limit" in server.log_since_start()
    client = restrict(server, uid=uid, threads=needed).start().client(timeout=30)
    fill(client, "key")
    assert client("WAITAOF", 1, 0, 0) == [1, 0]
    server.kill()
    assert server.start().client()("DBSIZE") == KEYS


@pytest.mark.parametrize("backend", ["io_uring"])
@pytest.mark.skipif(not IS_ROOT, reason="needs a user without other processes")
def test_the_rings_of_many_shards_fit_into_the_default_locked_memory(new_server, uid, backend):
    """Linux 6.18 charges them to RLIMIT_MEMLOCK, although liburing's io_uring_mlock_size says that they need none."""
    server = restrict(new_server(start=False, shards=64, backend=backend), uid=uid, locked_bytes=8 << 20).start()
    fill(server.client(), "key")


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.skipif(len(CPUS) < 2, reason="needs two CPUs: one gives one shard anyway")
def test_the_quota_of_a_parent_cgroup_sets_the_shard_count(new_server):
    """Against the kernel's cgroup v1; cgroup_test.c covers v2 and container layouts."""
    parent = Path(f"/sys/fs/cgroup/cpu/basalt-test-{os.getpid()}")
    if not os.access(parent.parent / "cpu.cfs_quota_us", os.W_OK):
        pytest.skip("needs a writable cgroup v1 CPU controller")
    server = restrict(new_server(start=False, shards=0), cgroup=str(parent / "child"))
    (parent / "child").mkdir(parents=True)
    try:
        (parent / "cpu.cfs_quota_us").write_text("50000")
        assert " 1 shard," in server.start().log()
    finally:
        server.stop()
        (parent / "child").rmdir()
        parent.rmdir()


@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
def test_writes_beyond_the_file_size_limit_fail_until_it_is_raised(new_server, backend):
    server = new_server(backend=backend, args={"appendonly": "yes"})
    client, value = server.client(), os.urandom(2 << 20)
    original = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.prlimit(server.process.pid, resource.RLIMIT_FSIZE, (1 << 20, original[1]))
    (writer := server.client()).send("SET", "large", value)
    wait_for_info(client, "persistence", "aof_last_write_status", "err")
    assert "MISCONF" in str(client("SET", "large", "refused"))
    assert isinstance(client("SAVE"), Error)
    resource.prlimit(server.process.pid, resource.RLIMIT_FSIZE, original)
    wait_for_info(client, "persistence", "aof_last_write_status", "ok")
    writer.close()
    assert client("SAVE") == "OK"
    assert server.terminate() == 0
    assert server.start().client()("GET", "large") == value
