"""Rules that keep the state of shards/request/gate private, run by rules.py. Each yields (path, line, message)."""

import re

GATE = "shards/request/gate/"
# This file allocates the state.
ALLOCATOR = "shards/server/lifecycle/features.c"
# These set a reason, or report it. All other code asks the gate's table, so that it cannot forget a reason.
READERS = (
    "shards/server/admin/", "shards/storage/health/", "shards/server/metrics/",
    "shards/storage/persistence/aof", "shards/storage/persistence/disk_stall.c", "shards/replication/role/",
    "shards/server/process/shutdown.c", "shards/storage/recovery/reload.c",  # whether the AOF is complete
)
STATE = re.compile(r"(?:->|\.)gate\s*->|\bgate__\w+")
STATE_HEADER = re.compile(r'#\s*include\s*"shards/request/gate/gate_state\.h"')
COUNTER = re.compile(r"\bgate_(?:close|open|set)\s*\([^;]*(GATE_BACKPRESSURE|GATE_SEALED|GATE_STREAM_PAUSED)")
SINGLE_REASON = re.compile(r"\b(gate_is_closed|gate_is_in_force|gate_aof_fault|client_pause_until_ms)\s*\(")


def outside_gate(tree):
    return (source for source in tree if source.path.startswith("shards/") and not source.path.startswith(GATE)
            and source.suffix in (".c", ".h", ".def"))


def rule_gate_state(tree):
    """Only shards/request/gate looks inside the gate's state."""
    for source in outside_gate(tree):
        matches = list(STATE.finditer(source.text))
        if source.path != ALLOCATOR:
            matches += STATE_HEADER.finditer(source.text)
        for match in matches:
            yield source.path, source.line_of(match.start()), "the gate's state is private: use shards/request/gate/gate.h"


def rule_gate_reasons(tree):
    """Only the feature that sets a reason, and reports, test a single reason."""
    for source in outside_gate(tree):
        if not source.path.startswith(READERS):
            for match in SINGLE_REASON.finditer(source.text):
                yield source.path, source.line_of(match.start()), f"{match[1]}: use gate_check, with a column for this caller"


def rule_gate_causes(tree):
    """A feature that makes writes wait names its cause, so that a stall is reported."""
    for source in outside_gate(tree):
        for match in COUNTER.finditer(source.text):
            yield source.path, source.line_of(match.start()), f"{match[1]}: use gate_cause_set"


RULES = [rule_gate_state, rule_gate_reasons, rule_gate_causes]
