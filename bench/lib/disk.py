"""Disks to measure on: each is a context that gives a folder, and leaves nothing behind.

All but the machine's own are an ext4 as mkfs makes it, with a journal, on a loop device; that needs root."""

import contextlib
import os
import pathlib
import statistics
import subprocess
import tempfile
import time

from lib import subject

IMAGE_BYTES = 2 << 30


def run(*words):
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise SystemExit(f"{words[0]}: {done.stderr.strip()}\nWithout root and loop devices there is only --disk own.")
    return done.stdout.strip()


@contextlib.contextmanager
def own():
    """The file system of the temporary folder, which TMPDIR chooses."""
    with tempfile.TemporaryDirectory(prefix="bench-disk-") as folder:
        yield pathlib.Path(folder)


@contextlib.contextmanager
def ext4_in(image):
    with contextlib.ExitStack() as undo:
        device = run("losetup", "--find", "--show", "--direct-io=on", image)
        undo.callback(run, "losetup", "--detach", device)
        run("mkfs.ext4", "-q", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0", device)
        folder = undo.enter_context(own())
        run("mount", device, folder)
        undo.callback(run, "umount", folder)
        yield folder


@contextlib.contextmanager
def journal():
    """In a file on the machine's own disk: every write and every flush really goes there, and nothing is delayed."""
    with own() as place:
        image = place / "image"
        run("dd", "if=/dev/zero", f"of={image}", "bs=1M", f"count={IMAGE_BYTES >> 20}", "conv=fsync")
        with ext4_in(image) as folder:
            yield folder


@contextlib.contextmanager
def simulated(write_us):
    """On a device in memory whose every write takes so long (bench/slow_disk)."""
    program = subject.program("basalt-slow-disk")
    if not os.path.exists(program):
        raise SystemExit(f"there is no {program}: install libfuse3-dev, then configure and build again")
    with own() as place:
        image = place / "image"
        image.touch()
        with subprocess.Popen([program, image, str(write_us)], start_new_session=True) as device:
            try:
                while image.stat().st_size == 0:
                    if device.poll() is not None:
                        raise SystemExit("Without root and FUSE there is no simulated disk.")
                    time.sleep(0.05)
                with ext4_in(image) as folder:
                    yield folder
            finally:
                device.terminate()


def append_us(folder):
    """What a plain program waits for 3,000 more bytes of a file and their fdatasync; a median."""
    times = []
    with tempfile.TemporaryFile(dir=folder, buffering=0) as file:
        for _ in range(200):
            begun = time.perf_counter()
            file.write(b"x" * 3000)
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - begun)
    return statistics.median(times) * 1e6
