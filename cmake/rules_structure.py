"""The rules of rules.py about folders and the include graph. A module is stem.c plus stem.h."""

import re
from collections import Counter, defaultdict
from posixpath import basename, dirname, splitext

FOLDER_MODULES_MAX = 30
CYCLE_MODULES_MAX = 10
INCLUDE = re.compile(r'^[ \t]*#[ \t]*include[ \t]*"([^"]+)\.h"', re.MULTILINE)


def module_graph(tree):
    """{module: the modules whose headers it includes}; a module is named by its path without the suffix."""
    graph = defaultdict(set)
    for source in tree:
        if source.in_layer and source.suffix in (".c", ".h"):
            graph[splitext(source.path)[0]].update(INCLUDE.findall(source.text))
    return graph


def reachable(graph, start):
    seen, stack = {start}, [start]
    while stack:
        new = graph.get(stack.pop(), set()) - seen
        seen |= new
        stack.extend(new)
    return seen


def cycles(graph):
    """The strongly connected components with more than one node, each as a sorted tuple."""
    reach = {node: reachable(graph, node) for node in graph}
    components = {tuple(sorted(other for other in reach[node] if node in reach.get(other, ()))) for node in graph}
    return sorted(component for component in components if len(component) > 1)


def rule_folder_size(tree):
    """A source folder has at most 30 modules."""
    for folder, count in Counter(map(dirname, module_graph(tree))).items():
        if count > FOLDER_MODULES_MAX:
            yield folder, 1, f"{count} modules; the limit is {FOLDER_MODULES_MAX}: split the folder"


def rule_folder_cycles(tree):
    """Includes between folders form no cycle."""
    folders = defaultdict(set)
    for module, included in module_graph(tree).items():
        folders[dirname(module)].update(map(dirname, included))
    for cycle in cycles(folders):
        yield cycle[0], 1, f"include cycle between the folders {', '.join(cycle)}: move what they share down"


def rule_module_cycles(tree):
    """An include cycle has at most 10 modules."""
    for cycle in cycles(module_graph(tree)):
        if len(cycle) > CYCLE_MODULES_MAX:
            names = ", ".join(map(basename, cycle))
            yield dirname(cycle[0]), 1, f"include cycle of {len(cycle)} modules ({names}); the limit is {CYCLE_MODULES_MAX}"


RULES = [rule_folder_size, rule_folder_cycles, rule_module_cycles]
