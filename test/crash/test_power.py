"""Power cuts on a real file system: what was not synced is really gone.

The server works on an ext4 of its own, in a file behind a loop device. A cut is ext4's shutdown ioctl, without flushing its
journal: from then on nothing reaches the disk any more. Then the file system is mounted again, which replays the journal,
as after a power failure. That needs root and loop devices; elsewhere these tests are skipped.

An fsync that is under way while the journal is dropped may report success for what is lost, which no power failure does: it
lets nobody report anything. So the server's threads are stopped just before the cut, in the middle of what they do, and
never go on.

BASALT_CUTS=N is the number of cuts per test.
"""

import fcntl
import os
import random
import shutil
import signal
import struct
import subprocess
import threading
import time
from pathlib import Path

import pytest

from life import BACKENDS, EVERYSEC_LOSS_SECONDS, SHARDS, Life, loads, start_again
from support.resp import Status

SHUTDOWN = 0x8004587D  # EXT4_IOC_SHUTDOWN, _IOR('X', 125, __u32)
NO_LOG_FLUSH = 2
DISK_BYTES = 256 << 20


def stop_threads(process):
    """SIGSTOP, until every thread has come to a halt; workers of the kernel finish what they have."""
    process.send_signal(signal.SIGSTOP)
    deadline = time.monotonic() + 10
    tasks = Path(f"/proc/{process.pid}/task")
    while True:
        stats = [(task / "stat").read_text() for task in tasks.iterdir()]
        if all("(iou-" in stat or stat.rsplit(")", 1)[1].split()[0] in "TtZX" for stat in stats):
            return
        assert time.monotonic() < deadline, stats


class Disk:
    """An ext4 in a file, mounted at `folder` while it has power."""

    def __init__(self, place):
        self.image = place / "disk"
        self.folder = place / "mounted"
        self.folder.mkdir()
        with open(self.image, "wb") as image:
            image.truncate(DISK_BYTES)
        self.run("mkfs.ext4", "-q", "-F", str(self.image))
        self.is_mounted = False

    @staticmethod
    def run(*command):
        try:
            done = subprocess.run(command, capture_output=True, text=True, check=False)
        except FileNotFoundError:
            pytest.skip(f"there is no {command[0]}")
        if done.returncode != 0:
            pytest.skip(f"{' '.join(command)}: {done.stderr.strip()}")

    def mount(self):
        """Mounts a copy of the image: another mount namespace may still hold the shut-down file system of the original."""
        self.run("cp", "--sparse=always", str(self.image), f"{self.image}.copy")
        os.replace(f"{self.image}.copy", self.image)
        self.run("mount", "-o", "loop", str(self.image), str(self.folder))
        self.is_mounted = True

    def cut(self, process):
        """The end of the power; of the process too, if there is one."""
        if process is not None and process.poll() is None:
            stop_threads(process)
        handle = os.open(self.folder, os.O_RDONLY)
        try:
            fcntl.ioctl(handle, SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        except OSError as fault:
            pytest.skip(f"ext4 here knows no shutdown: {fault}")
        finally:
            os.close(handle)
        if process is not None:
            process.kill()

    def unmount(self):
        """The kernel's io_uring workers may hold files for a moment after the end of their process."""
        deadline = time.monotonic() + 20
        while self.is_mounted:
            done = subprocess.run(["umount", str(self.folder)], capture_output=True, text=True, check=False)
            self.is_mounted = done.returncode != 0
            assert not self.is_mounted or time.monotonic() < deadline, done.stderr
            if self.is_mounted:
                time.sleep(0.05)


class Probe(threading.Thread):
    """How slow the disk is: the longest fsync so far, one under way included. What everysec loses depends on it."""

    def __init__(self, folder):
        super().__init__(daemon=True)
        self.file = open(folder / "probe", "ab", buffering=0)
        self.slowest = 0
        self.begun = None
        self.is_over = False

    def run(self):
        try:
            while not self.is_over:
                self.begun = time.monotonic()
                self.file.write(b"x")
                os.fsync(self.file.fileno())
                self.slowest = max(self.slowest, time.monotonic() - self.begun)
                self.begun = None
                time.sleep(0.05)
        except OSError:
            pass
        self.file.close()

    def seconds(self):
        begun = self.begun
        return max(self.slowest, time.monotonic() - begun if begun else 0)


def cut_power(disk, server, probe):
    """The disk keeps what was synced and is there again, the server is not."""
    disk.cut(server.process)
    probe.is_over = True
    probe.join(20)
    server.wait_for_exit()
    disk.unmount()
    disk.mount()


@pytest.fixture
def disk(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("power cuts need root, to mount a file system")
    if not shutil.which("mkfs.ext4"):
        pytest.skip("there is no mkfs.ext4")
    disk = Disk(tmp_path)
    disk.mount()
    yield disk
    disk.unmount()


@pytest.fixture
def powered(disk, new_server, tmp_path, seed):
    """A server on that disk; its log lines go elsewhere, so that they survive."""
    chance = random.Random(seed)

    def make(policy, shards=None, **args):
        server = new_server(shards=shards or chance.choice(SHARDS), backend=chance.choice(BACKENDS), folder=disk.folder, start=False,
                            args={"appendonly": "yes", "appendfsync": policy, **args})
        server.log_path = tmp_path / "server.log"
        return server.start()
    make.chance = chance
    yield make
    for server in new_server.made:
        if server.is_alive():
            server.kill()


def test_the_cut_takes_what_was_not_synced(disk):
    """Else the tests below would show nothing."""
    (disk.folder / "synced").write_text("x")
    subprocess.run(["sync", str(disk.folder / "synced")], check=True)
    (disk.folder / "unsynced").write_text("x")
    disk.cut(None)
    disk.unmount()
    disk.mount()
    assert (disk.folder / "synced").read_text() == "x"
    assert not (disk.folder / "unsynced").exists() or (disk.folder / "unsynced").read_text() == ""


@pytest.mark.slow
@pytest.mark.parametrize("policy, cuts, seconds_max", [("always", 3, 0.8), ("everysec", 2, 3.2)], ids=["always", "everysec"])
def test_the_state_after_a_cut_has_an_explanation(history_program, disk, powered, policy, cuts, seconds_max):
    """always: all that was answered is there. everysec: it is the state of one moment, no more than about two seconds earlier."""
    chance = powered.chance
    server = powered(policy)
    for number, load in enumerate(loads(chance, int(os.environ.get("BASALT_CUTS", cuts)))):
        with Life(history_program, server, load, chance.getrandbits(30)) as life:
            probe = Probe(disk.folder)
            probe.start()
            time.sleep(chance.uniform(0.1, seconds_max))
            cut_at = time.monotonic()
            loss_seconds = EVERYSEC_LOSS_SECONDS + 2 * probe.seconds()
            cut_power(disk, server, probe)
            start_again(server, chance)
            wrong = life.judge() if policy == "always" else life.judge(cut_at - loss_seconds)
        assert not wrong, f"after {number} cuts: {wrong}"


def client_beside(server, busy, key):
    """One whose thread is that of `key`, and not the one that runs scripts for `busy`."""
    script = server.client()
    script.send("EVAL", "for i = 1, 1e8 do end", 1, busy)
    for client in [server.client(timeout=8) for _ in range(4)]:
        client.send("GET", key)
        if not client.is_silent(0.05):
            assert client.reply() is None and script.is_silent(0.001)
            assert script.reply() is None
            return client
    raise AssertionError("nobody is served beside a script")


@pytest.mark.slow
def test_a_cut_beside_a_long_script_takes_back_two_seconds_at_most(disk, powered):
    """What one shard answers while another is kept by a script has no common mark, and before the last one stands what was not synced."""
    server = powered("everysec", shards=2, **{"busy-reply-threshold": "30000"})
    writer = client_beside(server, "key", "k2")
    probe = Probe(disk.folder)
    probe.start()
    answered = []
    begins_at = time.monotonic() + powered.chance.uniform(1.2, 2.2)
    script = server.client()
    writer.send("SET", "k2", 0)
    while not writer.is_silent(0.4):
        assert writer.reply() == Status("OK")
        answered.append(time.monotonic())
        writer.send("SET", "k2", len(answered))
        if begins_at and answered[-1] > begins_at:
            script.send("EVAL", "while true do end", 1, "key")
            begins_at = None
    cut_power(disk, server, probe)
    known = int(server.start().client()("GET", "k2") or -1)
    lost = answered[known + 1:]
    assert lost[-1] - lost[0] < EVERYSEC_LOSS_SECONDS + 2 * probe.seconds()
