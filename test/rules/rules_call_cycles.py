"""The rule of rules.py about cycles of calls. A module is stem.c plus stem.h.

Files that share a header can call each other without including each other, so the rules about includes do not see such a cycle.
The objects do not show it either, because a directory is one translation unit. This rule therefore reads the source. A module
calls another if its code names a function that the other one exports, or defines in its header. Taking a function's address counts.
Exported names are unique in the program, so only a variable with the name of a function could add a false edge."""

import re
from collections import defaultdict
from posixpath import basename, dirname, splitext

from rules_structure import cycles

CALL_CYCLE_MODULES_MAX = 6
CHECKED = ("shards/replication/", "cluster/replication/", "cluster/acceptor/")
# An identifier that is not a field or a tag.
NAME = re.compile(r"(?<![\w.])(?<!->)(?<!\bstruct )(?<!\benum )[a-z_]\w*")


def call_graph(sources):
    """{module: the modules whose functions it names}."""
    from rules import functions_of  # rules.py imports this file

    homes, names = {}, defaultdict(set)
    for source in sources:
        module, is_header = splitext(source.path)[0], source.suffix == ".h"
        functions = functions_of(source)
        homes.update({function.name: module for function in functions if is_header or not function.is_static})
        lines = source.code.splitlines()
        if is_header:  # a prototype is not a call
            lines = [line for function in functions for line in lines[function.first_line - 1:function.last_line]]
        names[module].update(NAME.findall("\n".join(lines)))
    return {module: {homes[name] for name in used if name in homes} for module, used in names.items()}


def rule_call_cycles(tree):
    """In replication, a cycle of calls has at most CALL_CYCLE_MODULES_MAX modules."""
    sources = [source for source in tree if source.path.startswith(CHECKED) and source.suffix in (".c", ".h")]
    for cycle in cycles(call_graph(sources)):
        if len(cycle) > CALL_CYCLE_MODULES_MAX:
            names = ", ".join(map(basename, cycle))
            yield dirname(cycle[0]), 1, (f"{len(cycle)} modules call each other ({names}); the limit is {CALL_CYCLE_MODULES_MAX}: "
                                         "move a function to the module that has its state")


RULES = [rule_call_cycles]
