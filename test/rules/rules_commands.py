"""Rules about how commands run, run by rules.py. Each yields (path, line, message)."""

import re

COPIED_ARGUMENTS = re.compile(r"\bmemcpy\s*\([^;]*?,\s*(?:\w+->)*argv\s*,|\]\s*=\s*(?:\w+->)*x->argv\[")


def rule_effects_from_results(tree):
    """No effect is an edited copy of the client's arguments: replay could take one of them for an option."""
    for source in tree:
        if source.is_c and source.path.startswith(("core/handlers/", "core/types/", "core/search/")):
            for match in COPIED_ARGUMENTS.finditer(source.code):
                if "effect_put" in source.code[match.end():].partition("\n}")[0]:  # the rest of the function
                    yield source.path, source.line_of(match.start()), "a copy of argv: build the effect from the result"


def rule_turns(tree):
    """A loop that routes a replication stream asks turn.c how long it may run."""
    for source in tree:
        if source.is_c and source.path.startswith("shards/") and not source.path.startswith("shards/runtime/turn."):
            if (match := re.search(r"->route_replicated\(", source.code)) and "turn_may_continue(" not in source.code:
                yield source.path, source.line_of(match.start()), "route_replicated: bound the loop with turn_may_continue"


RULES = [rule_effects_from_results, rule_turns]
