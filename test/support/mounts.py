"""Temporary mounts, and a disk whose power can be cut."""

import contextlib
import fcntl
import os
import struct
import subprocess

import pytest

from support.wait import suspend, wait_until

SHUTDOWN = 0x8004587D  # EXT4_IOC_SHUTDOWN, _IOR('X', 125, __u32)
NO_LOG_FLUSH = 2
DISK_BYTES = 256 << 20


class Disk:
    """An ext4 image, mounted at `data_dir` between power cuts."""

    def __init__(self, parent_dir):
        self.image = parent_dir / "disk"
        self.data_dir = parent_dir / "mounted"
        self.data_dir.mkdir()
        with open(self.image, "wb") as image:
            image.truncate(DISK_BYTES)
        self.run("mkfs.ext4", "-q", "-F", str(self.image))
        self.is_mounted = False

    @staticmethod
    def run(*command):
        try:
            done = subprocess.run(command, capture_output=True, text=True, check=False)
        except FileNotFoundError:
            pytest.skip(f"{command[0]} is not installed")
        if done.returncode != 0:
            pytest.skip(f"{' '.join(command)}: {done.stderr.strip()}")

    def mount(self):
        """Mounts a copy of the image: another mount namespace may still hold the shut-down file system of the original."""
        self.run("cp", "--sparse=always", str(self.image), f"{self.image}.copy")
        os.replace(f"{self.image}.copy", self.image)
        self.run("mount", "-o", "loop", str(self.image), str(self.data_dir))
        self.is_mounted = True

    def cut(self, process):
        """Cuts the power and kills the process, if one is given."""
        if process is not None and process.poll() is None:
            suspend(process)
        handle = os.open(self.data_dir, os.O_RDONLY)
        try:
            fcntl.ioctl(handle, SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        except OSError as error:
            pytest.skip(f"the ext4 shutdown ioctl is not supported: {error}")
        finally:
            os.close(handle)
        if process is not None:
            process.kill()

    def unmount(self):
        """Unmounts the image. io_uring workers may keep files open briefly after their process exits."""
        if self.is_mounted:
            wait_until(lambda: subprocess.run(["umount", str(self.data_dir)], check=False).returncode == 0)
            self.is_mounted = False


@contextlib.contextmanager
def mounted(*words):
    """Runs mount with these words, of which the last is the target, or skips the test if that is not permitted."""
    done = subprocess.run(["mount", *map(str, words)], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        pytest.skip(f"mount: {done.stderr.strip()}")
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", words[-1]], check=True)
