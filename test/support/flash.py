"""Gives test servers a flash tier. With `pytest --flash`, every Basalt server moves each value to flash after each command."""

import collections
import contextlib
import tempfile
from pathlib import Path

from support.resp import Client, Closed

PARENT = Path(__file__).resolve().parents[2] / "build/flash"  # the temporary directory may be a tmpfs, which the tier refuses
SPILL_ALL = {"flash-size": "256mb", "flash-spill-all": "yes"}
COUNTERS = ("flash_hits", "flash_reads", "flash_blocking_reads")

# The tests that --flash leaves out, by reason. Each pattern matches the start of `file.py::function[case]`.
EXEMPT = {
}

default_args = {}  # of the tier of each server that does not choose its own; set by --flash
totals = collections.Counter()  # COUNTERS of the servers that this process has stopped


def is_exempt(item):
    return any(f"{item.path.name}::{item.name}".startswith(patterns) for patterns in EXEMPT.values())


def new_directory():
    PARENT.mkdir(parents=True, exist_ok=True)
    return Path(tempfile.mkdtemp(dir=PARENT))


def add_to_totals(port):
    """Ignores a server that its test has left stopped, busy or behind a password."""
    with contextlib.suppress(OSError, Closed), Client(port, timeout=1) as client:
        if isinstance(text := client("INFO", "flash"), bytes):
            fields = (line.partition(":") for line in text.decode().splitlines())
            totals.update({name: int(value) for name, _, value in fields if name in COUNTERS})
