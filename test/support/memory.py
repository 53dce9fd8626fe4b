"""The resident memory of a server."""

import contextlib
import functools
import re
from pathlib import Path

from support.server import program_under_test


@functools.cache
def has_sanitizer():
    return re.search(rb"__[at]san_init", Path(program_under_test()).read_bytes()) is not None


@functools.cache
def counts_coverage():
    """The counters of such a server are resident too, and it is many times slower."""
    return b"__llvm_profile" in Path(program_under_test()).read_bytes()


def status_bytes(server, field):
    return int(re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())[1]) * 1024


@contextlib.contextmanager
def growth_below(server, limit):
    before = status_bytes(server, "VmRSS")
    Path(f"/proc/{server.process.pid}/clear_refs").write_text("5")  # resets VmHWM
    yield
    growth = status_bytes(server, "VmHWM") - before
    assert growth < limit or has_sanitizer() or counts_coverage(), f"resident memory has grown by {growth:,} bytes, and may by {limit:,}"
