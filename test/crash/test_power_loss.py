"""Simulated power cuts on a real file system, which discard unsynced data.

The server runs on a loop-mounted ext4 image. A cut is the ext4 shutdown ioctl without a journal flush, after which
nothing reaches the disk. Remounting replays the journal. The tests are skipped without root and loop devices.

An fsync in progress during the ioctl may report success for lost data, which cannot happen in a real power cut. The
server's threads are therefore stopped just before the cut and never resumed.

BASALT_CUTS=N sets the number of cuts per test.
"""

import os
import random
import shutil
import subprocess
import threading
import time

import pytest

from crash_check import BACKENDS, EVERYSEC_LOSS_SECONDS, SHARDS, CrashCheck, pick_workloads, restart_randomized
from flash_crashes import BUSY_TIER, crash_repeatedly
from support.mounts import Disk
from support.placement import client_on, keys_of, owner
from support.replication import replicate_from
from support.resp import Status
from support.wait import let_time_pass, wait_until


class FsyncProbe(threading.Thread):
    """Measures the longest fsync, including one in progress. The everysec loss window depends on it."""

    def __init__(self, data_dir):
        super().__init__(daemon=True)
        self.file = open(data_dir / "probe", "ab", buffering=0)
        self.slowest = 0
        self.started_at = None
        self.should_stop = False

    def run(self):
        try:
            while not self.should_stop:
                self.started_at = time.monotonic()
                self.file.write(b"x")
                os.fsync(self.file.fileno())
                self.slowest = max(self.slowest, time.monotonic() - self.started_at)
                self.started_at = None
                let_time_pass(0.05, "the probe is paced")
        except OSError:
            pass
        self.file.close()

    def seconds(self):
        started_at = self.started_at
        return max(self.slowest, time.monotonic() - started_at if started_at else 0)


def cut_power(disk, server, probe):
    """Cuts the power and remounts the disk; the server stays down."""
    disk.cut(server.process)
    probe.should_stop = True
    probe.join(20)
    server.wait_for_exit()
    disk.unmount()
    disk.mount()


@pytest.fixture
def disk(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("power cuts need root, to mount a file system")
    if not shutil.which("mkfs.ext4"):
        pytest.skip("mkfs.ext4 is not installed")
    disk = Disk(tmp_path)
    disk.mount()
    yield disk
    disk.unmount()


@pytest.fixture
def new_disk_server(disk, new_server, tmp_path, seed):
    """Starts servers on the test disk. The server log is stored elsewhere, so that it survives a cut."""
    rng = random.Random(seed)

    def make(policy, shards=None, **args):
        server = new_server(shards=shards or rng.choice(SHARDS), backend=rng.choice(BACKENDS), data_dir=disk.data_dir, start=False,
                            args={"appendonly": "yes", "appendfsync": policy, **args})
        server.log_path = tmp_path / "server.log"
        return server.start()
    make.rng = rng
    yield make
    for server in new_server.made:
        if server.is_alive():
            server.kill()


def test_a_power_cut_discards_unsynced_data(disk):
    """Validates the simulation on which the other tests rely."""
    (disk.data_dir / "synced").write_text("x")
    subprocess.run(["sync", str(disk.data_dir / "synced")], check=True)
    (disk.data_dir / "unsynced").write_text("x")
    disk.cut(None)
    disk.unmount()
    disk.mount()
    assert (disk.data_dir / "synced").read_text() == "x"
    assert not (disk.data_dir / "unsynced").exists() or (disk.data_dir / "unsynced").read_text() == ""


@pytest.mark.slow
@pytest.mark.axes("policy", "cuts", "seconds_max")
@pytest.mark.parametrize("policy, cuts, seconds_max", [("always", 3, 0.8), ("everysec", 2, 3.2)], ids=["always", "everysec"])
def test_state_after_a_power_cut_is_consistent_with_the_history(history_program, disk, new_disk_server, policy, cuts, seconds_max, long):
    """always: every acknowledged write survives. everysec: a point-in-time state at most about two seconds old
    survives.
    """
    rng = new_disk_server.rng
    server = new_disk_server(policy)
    for number, load in enumerate(pick_workloads(rng, int(os.environ.get("BASALT_CUTS", cuts * long)))):
        with CrashCheck(history_program, server, load, rng.getrandbits(30)) as crash_check:
            probe = FsyncProbe(disk.data_dir)
            probe.start()
            let_time_pass(rng.uniform(0.1, seconds_max), "the power cut comes at a random moment")
            cut_at = time.monotonic()
            loss_seconds = EVERYSEC_LOSS_SECONDS + 2 * probe.seconds()
            cut_power(disk, server, probe)
            restart_randomized(server, rng)
            violation = crash_check.verify() if policy == "always" else crash_check.verify(cut_at - loss_seconds)
        assert not violation, f"after {number} cuts: {violation}"


@pytest.mark.slow
def test_power_cuts_with_a_busy_flash_tier_lose_nothing(disk, new_disk_server, long):
    """A third of the cuts come during or after a shutdown, so that some starts are warm."""
    rng = new_disk_server.rng
    server = new_disk_server("always", shards=2, **BUSY_TIER, **{"flash-dir": "."})

    def cut():
        if rng.randrange(3) == 0:
            server.process.terminate()
            let_time_pass(rng.uniform(0, 0.2), "the power cut comes at a random moment")
            server.process.kill()
            server.process.wait()
        disk.cut(server.process)
        server.wait_for_exit()
        disk.unmount()
        disk.mount()

    crash_repeatedly(server, rng, int(os.environ.get("BASALT_CUTS", long)), cut, ("always",))


@pytest.mark.not_with("compress", reason="needs values that stay large, in RAM or in the keys file")
def test_a_flash_tier_keeps_the_only_copy_on_a_full_file_system(disk, new_disk_server):
    """Hashes share their field names in RAM but not in the keys file, so the check before the second shutdown asks for too little."""
    server = new_disk_server("no", shards=2, appendonly="no", maxmemory="4mb", **{"flash-dir": ".", "flash-size": "32mb"})
    client, value = server.client(), new_disk_server.rng.randbytes(30_000)
    with open(disk.data_dir / "filler", "wb") as filler:
        with pytest.raises(OSError):
            os.posix_fallocate(filler.fileno(), 0, 1 << 30)
        assert {client("SET", key, value) for key in range(200)} == {"OK"}
        fields = [word for i in range(16) for word in (f"{i:060}", 1)]
        assert client("EVAL", "for i = 1, 8000 do redis.call('HSET', '{h}' .. i, unpack(ARGV)) end", 1, "{h}", *fields) is None
        assert client("SHUTDOWN").code == "ERR"
        filler.truncate(os.fstat(filler.fileno()).st_size - (6 << 20))
        os.fsync(filler.fileno())
        client.send("SHUTDOWN")
        wait_until(lambda: "Trying again" in server.log() or not server.is_alive())
        filler.truncate(0)
    assert server.wait_for_exit() == 0 and "Trying again" in server.log()
    disk.cut(None)
    disk.unmount()
    disk.mount()
    client = server.start().client()
    assert client("DBSIZE") == 8200 and all(client("GET", key) == value for key in range(200))


@pytest.mark.slow
def test_writes_that_only_the_commit_journal_has_survive_a_power_cut(history_program, disk, new_disk_server):
    """A cut may come just after the segments were fsynced, so it is repeated until a start has needed the journal."""
    rng = new_disk_server.rng
    server = new_disk_server("always", shards=4)
    journal, = disk.data_dir.glob("appendonlydir/*.journal")
    for _ in range(20):
        with CrashCheck(history_program, server, "registers", rng.getrandbits(30), clients=16) as crash_check:
            wait_until(lambda: len(journal.read_bytes().rstrip(b"\0")) > 20000)
            disk.cut(server.process)
            server.wait_for_exit()
            disk.unmount()
            disk.mount()
            server.start()
            assert not crash_check.verify()
        if "from the commit journal" in server.log():
            return
    pytest.fail("no start has needed the journal")


@pytest.mark.slow
def test_a_power_cut_during_a_long_script_loses_at_most_two_seconds(disk, new_disk_server):
    """While a script occupies one shard, no common epoch marker covers the writes that other shards acknowledge."""
    server = new_disk_server("everysec", shards=2, **{"busy-reply-threshold": "30000"})
    writer = client_on(server, owner("k2", 2))  # the script runs on the other shard
    probe = FsyncProbe(disk.data_dir)
    probe.start()
    answered = []
    begins_at = time.monotonic() + new_disk_server.rng.uniform(1.2, 2.2)
    script = server.client()
    writer.send("SET", "k2", 0)
    while begins_at or not writer.is_silent(0.4):  # before the script starts, a late reply is not yet the stall
        assert writer.reply() == Status("OK")
        answered.append(time.monotonic())
        writer.send("SET", "k2", len(answered))
        if begins_at and answered[-1] > begins_at:
            script.send("EVAL", "while true do end", 1, "key")
            begins_at = None
    cut_power(disk, server, probe)
    known = int(server.start().client()("GET", "k2") or -1)
    lost = answered[known + 1:]
    assert not lost or lost[-1] - lost[0] < EVERYSEC_LOSS_SECONDS + 2 * probe.seconds()


@pytest.mark.axes("streams")
@pytest.mark.parametrize("streams", ["yes", "no"])
def test_the_unapplied_writes_of_a_replica_survive_a_power_cut_under_always(disk, new_server, new_disk_server, streams):
    """A shard begins to write only when its last write is fsynced, so the second value in a segment proves the first."""
    keys = [keys_of(shard, 2)[0] for shard in range(2)]
    primary = new_server(shards=2, args={"repl-diskless-sync-delay": 0})
    server = new_disk_server("always", shards=3, **{"repl-shard-streams": streams})
    writer, replica = primary.client(), server.client()
    replicate_from(replica, primary.port)
    assert writer.pipeline(*(("RPUSH", key, "applied") for key in keys), "WAITAOF 0 1 0") == [1, 1, [0, 1]]
    assert replica("CLIENT", "PAUSE", 600000, "WRITE") == "OK"
    for value in (b"received", b"the end"):
        writer.pipeline(*(("RPUSH", key, value) for key in keys))
        wait_until(lambda: sum(path.read_bytes().count(value) for path in disk.data_dir.glob("appendonlydir/*.seg")) == 2)
    disk.cut(server.process)
    server.wait_for_exit()
    disk.unmount()
    disk.mount()
    survivor = server.start().client()
    for key in keys:
        assert survivor("LRANGE", key, 0, -1) in ([b"applied", b"received"], [b"applied", b"received", b"the end"])
