"""Rules that keep the facts about a command in its row, run by rules.py. Each yields (path, line, message)."""

import re

# Each comparison is a fact that the command table does not show. Lower this limit when some are removed.
ID_COMPARISONS_MAX = 54
COMMAND_ID = r"COMMAND_(?!NONE\b|COUNT\b)[A-Z][A-Z_]*\b"
ID_COMPARISON = re.compile(rf"(?:[=!]=|\bcase)\s*{COMMAND_ID}|\b{COMMAND_ID}\s*[=!]=")


def rule_command_ids(tree):
    """shards/ and net/ compare command IDs in few places. Test a flag, trait or column of the command's row instead."""
    found = [(source.path, source.line_of(match.start())) for source in tree
             if source.is_c and source.path.startswith(("shards/", "net/"))
             for match in ID_COMPARISON.finditer(source.code)]
    if len(found) > ID_COMPARISONS_MAX:
        yield ("test/rules/rules_commands.py", 1, f"{len(found)} comparisons of command IDs; the limit is {ID_COMPARISONS_MAX}: "
               + " ".join(f"{path}:{line}" for path, line in found))


def rule_handler_clock(tree):
    """Handlers read the time through exec_now_ms, which checks the command's row, or exec_local_ms."""
    for source in tree:
        if source.is_c and source.path.startswith(("core/handlers/", "core/types/")):
            for match in re.finditer(r"\bengine->now_[mu]s\b", source.code):
                yield source.path, source.line_of(match.start()), f"{match[0]}: use exec_now_ms or exec_local_ms"


def rule_limited_replies(tree):
    """Handlers append to a reply only through core/resp, and build its parts with resp_piece, so that output limits hold."""
    for source in tree:
        if source.is_c and source.path.startswith(("core/handlers/", "core/types/")):
            for match in re.finditer(r"\bresp_out_init\b|\b(?:buf_(?:put|v?printf|room)|BUF_PUT)\w*\s*\([\w>.-]*\bout(?:->|\.)buf\b", source.code):
                yield source.path, source.line_of(match.start()), "output without the client's limit: use resp_raw or resp_piece"


def rule_one_call(tree):
    """In shards/, only call_run runs a handler, so that statistics and tracking cannot be forgotten."""
    for source in tree:
        if source.is_c and source.path.startswith("shards/"):
            calls = list(re.finditer(r"\bexec_run\s*\(", source.code))
            for match in calls[1:] if source.path == "shards/execute/command/call.c" else calls:
                yield source.path, source.line_of(match.start()), "exec_run: use call_run"


COPIED_ARGUMENTS = re.compile(r"\bmemcpy\s*\([^;]*?,\s*(?:\w+->)*argv\s*,|\]\s*=\s*(?:\w+->)*x->argv\[")


def rule_effects_from_results(tree):
    """No effect is an edited copy of the client's arguments: replay could take one of them for an option."""
    for source in tree:
        if source.is_c and source.path.startswith(("core/handlers/", "core/types/", "core/search/")):
            for match in COPIED_ARGUMENTS.finditer(source.code):
                if "effect_put" in source.code[match.end():].partition("\n}")[0]:  # the rest of the function
                    yield source.path, source.line_of(match.start()), "a copy of argv: build the effect from the result"


def rule_turns(tree):
    """Only turn.c decides how long a connection runs, and a loop that routes a replication stream asks it."""
    for source in tree:
        if source.is_c and source.path.startswith("shards/") and not source.path.startswith("shards/runtime/turn."):
            for match in re.finditer(r"->turns?\.\w+", source.code):
                yield source.path, source.line_of(match.start()), f"{match[0]}: use a function of shards/runtime/turn.h"
            if (match := re.search(r"->route_replicated\(", source.code)) and "turn_may_continue(" not in source.code:
                yield source.path, source.line_of(match.start()), "route_replicated: bound the loop with turn_may_continue"


RULES = [rule_effects_from_results, rule_one_call, rule_turns, rule_command_ids, rule_handler_clock, rule_limited_replies]
