"""The memory of a server, by its own counters. Resident memory depends on the scheduler, and is left to bench/memory."""

import contextlib
import functools
import re
from pathlib import Path

from support.resp import info_number
from support.server import program_under_test


@functools.cache
def has_sanitizer():
    """Such a server has no heaps, so its allocator_ fields are 0."""
    return re.search(rb"__[at]san_init", Path(program_under_test()).read_bytes()) is not None


@contextlib.contextmanager
def growth_below(server, limit):
    """Bounds the sum of the shards' peaks, even if they come at different times. Resets the server's statistics."""
    with server.client() as client:
        assert client("CONFIG", "RESETSTAT") == "OK"
        before = info_number(client, "allocator_active")
    yield
    with server.client() as client:
        growth = info_number(client, "allocator_active_peak") - before
    assert growth < limit, f"the heaps have grown by {growth:,} bytes, and may by {limit:,}"


@functools.cache
def counts_coverage():
    """Such a server is many times slower."""
    return b"__llvm_profile" in Path(program_under_test()).read_bytes()
