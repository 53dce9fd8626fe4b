"""The resident memory of a server."""

import contextlib
import functools
import re
from pathlib import Path

from support.server import program_under_test


@functools.cache
def has_sanitizer():
    return re.search(rb"__[at]san_init", Path(program_under_test()).read_bytes()) is not None


def status_bytes(server, field):
    return int(re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())[1]) * 1024


@contextlib.contextmanager
def growth_below(server, limit):
    before = status_bytes(server, "VmRSS")
    Path(f"/proc/{server.process.pid}/clear_refs").write_text("5")  # resets VmHWM
    yield
    growth = status_bytes(server, "VmHWM") - before
    assert growth < limit or has_sanitizer(), f"resident memory has grown by {growth:,} bytes, and may by {limit:,}"
