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
    "measures the memory of values": (
        "test_hash_shared_names.py::test_names_are_shared",
        "test_hash_shared_names.py::test_invented_names_are_accounted_and_freed",
    ),
    "expects eviction or OOM at maxmemory, where the tier makes room instead": (
        "test_blocking.py::test_maxmemory_is_rechecked_when_a_move_unblocks",
        "test_hash_shared_names.py::test_eviction_keeps_the_limit_with_invented_names",
        "test_kill.py::test_a_dataset_at_maxmemory_is_fully_recovered",
    ),
    "counts messages, to which a request that waits adds its own reply": (
        "test_message_counts.py::",
    ),
    "counts the slow commands in a client's turn, but one with a cold value runs after the turn": (
        "test_turns.py::test_a_get_does_not_wait_for_a_stream_on_its_shard",
        "test_turns.py::test_streams_take_turns",
    ),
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
