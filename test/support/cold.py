"""The modes in which every Basalt server makes each value cold after each command: `pytest --flash`, `--compress`, or both.

A test that sets flash-dir or compression-enabled itself keeps its own setting, and the mark `not_with` leaves a test out.
With --flash, a run fails if its servers have read nothing from flash, and a test fails if a shard has waited for the device
unexpectedly (flash_unexpected_reads).

These modes bypass the choice of what goes cold and what is evicted. generators/shape_round.py tests that choice."""

import collections
import contextlib

from support import flash
from support.resp import Client, Closed

COMPRESS_ALL = {"compression-enabled": "yes", "compress-all-values": "yes", "compression-min-idle-seconds": 0}
MODES = {"flash": "give every server a flash tier, to which values move after each command",
         "compress": "let every server compress each value after each write"}
# A run prints these counters of its modes, and fails if one of the first two is 0.
COUNTERS = {"flash": ("flash_hits", "flash_reads", "flash_blocking_reads", "flash_stalling_reads", "flash_unexpected_reads"),
            "compress": ("compression_compressed", "compression_expanded", "compression_hits", "compression_trainings")}

modes = []  # of this run
totals = collections.Counter()  # COUNTERS of the servers that this process has stopped


def set_modes(names):
    modes[:] = names
    if "flash" in modes:
        flash.default_args.update(flash.SPILL_ALL)


def is_exempt(item):
    return any(mode in mark.args for mark in item.iter_markers("not_with") for mode in modes)


def add_to_totals(port):
    """Fails if the server has waited for the device while it served clients. Ignores a server that its test has left
    stopped, busy or behind a password."""
    with contextlib.suppress(OSError, Closed), Client(port, timeout=1) as client:
        if isinstance(text := client("INFO", "flash", "compression"), bytes):
            fields = (line.partition(":") for line in text.decode().splitlines())
            counts = {name: int(value) for name, _, value in fields if any(name in names for names in COUNTERS.values())}
            totals.update(counts)
            assert not counts.get("flash_unexpected_reads"), f"a shard has blocked on the flash device while it served clients: {counts}"


def report():
    """Prints the totals. Returns false if a mode has had no effect."""
    for mode in modes:
        print("\n" + ", ".join(f"{name}: {totals[name]}" for name in COUNTERS[mode]))
    idle = [mode for mode in modes if not all(totals[name] for name in COUNTERS[mode][:2])]
    for mode in idle:
        print(f"FAILED: no cold value was read for --{mode}")
    return not idle
