"""Context managers that yield a temporary directory on a given kind of disk.

All except `local` create a journaled ext4 file system on a loop device, which requires root."""

import contextlib
import os
import pathlib
import statistics
import subprocess
import tempfile
import time

from lib import launch

IMAGE_BYTES = 2 << 30


def run(*args):
    done = subprocess.run([str(arg) for arg in args], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise SystemExit(f"{args[0]}: {done.stderr.strip()}\nThis disk requires root and loop devices; try --disk local.")
    return done.stdout.strip()


@contextlib.contextmanager
def local():
    """The file system of TMPDIR."""
    with tempfile.TemporaryDirectory(prefix="bench-disk-") as directory:
        yield pathlib.Path(directory)


@contextlib.contextmanager
def ext4_in(image):
    with contextlib.ExitStack() as undo:
        device = run("losetup", "--find", "--show", "--direct-io=on", image)
        undo.callback(run, "losetup", "--detach", device)
        run("mkfs.ext4", "-q", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0", device)
        directory = undo.enter_context(local())
        run("mount", device, directory)
        undo.callback(run, "umount", directory)
        yield directory


@contextlib.contextmanager
def journal():
    """ext4 in an image file on the local disk, with no added latency."""
    with local() as parent:
        image = parent / "image"
        run("dd", "if=/dev/zero", f"of={image}", "bs=1M", f"count={IMAGE_BYTES >> 20}", "conv=fsync")
        with ext4_in(image) as directory:
            yield directory


@contextlib.contextmanager
def simulated(write_us):
    """ext4 on an in-memory device that delays each write by `write_us` microseconds (bench/slow_disk)."""
    program = launch.built("basalt-slow-disk")
    if not os.path.exists(program):
        raise SystemExit(f"{program} not found: install libfuse3-dev, then configure and build again")
    with local() as parent:
        image = parent / "image"
        image.touch()
        with subprocess.Popen([program, image, str(write_us)], start_new_session=True) as device:
            try:
                while image.stat().st_size == 0:
                    if device.poll() is not None:
                        raise SystemExit("The simulated disk requires root and FUSE.")
                    time.sleep(0.05)
                with ext4_in(image) as directory:
                    yield directory
            finally:
                device.terminate()


def write_requests(directory):
    """Returns how many writes and cache flushes the directory's block device has completed; zeros if there is no such device."""
    device = os.stat(directory).st_dev
    path = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    fields = path.read_text().split() if path.exists() else []
    return (int(fields[4]), int(fields[15])) if len(fields) > 15 else (0, 0)


def append_us(directory):
    """Returns the median time to append 3,000 bytes and fdatasync them, in microseconds."""
    times = []
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        for _ in range(200):
            started = time.perf_counter()
            file.write(b"x" * 3000)
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - started)
    return statistics.median(times) * 1e6
