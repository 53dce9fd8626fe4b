"""The rules of rules.py about directories and the include graph. A module is stem.c plus stem.h."""

import re
from collections import Counter, defaultdict
from posixpath import basename, dirname, splitext

DIRECTORY_MODULES_MAX = 30
CYCLE_MODULES_MAX = 10
SHARDS_DIRECTORIES_MAX = 10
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


def rule_directory_size(tree):
    """A source directory has at most 30 modules."""
    for directory, count in Counter(map(dirname, module_graph(tree))).items():
        if count > DIRECTORY_MODULES_MAX:
            yield directory, 1, f"{count} modules; the limit is {DIRECTORY_MODULES_MAX}: split the directory"


def rule_shards_drawing(tree):
    """shards/ has at most 10 directories, and the drawing in its README has exactly those and their subdirectories."""
    page = next((source for source in tree if source.path == "shards/README.md"), None)
    if page is None:
        return
    lines = re.findall(r"^(\w+)/((?: +\w+)*)$", page.text, re.MULTILINE)
    drawn = {f"{top}/{name}".rstrip("/") for top, names in lines for name in names.split() or [""]}
    found = {dirname(module).removeprefix("shards/") for module in module_graph(tree)
             if module.startswith("shards/") and basename(module) != "main"}
    for directory in sorted(drawn ^ found):
        yield page.path, 1, f"the drawing {'lacks' if directory in found else 'has the missing directory'} {directory}"
    if len(lines) > SHARDS_DIRECTORIES_MAX:
        yield page.path, 1, f"{len(lines)} directories; the limit is {SHARDS_DIRECTORIES_MAX}: put the new one into the group that it serves"


def rule_directory_cycles(tree):
    """Includes between directories form no cycle."""
    directories = defaultdict(set)
    for module, included in module_graph(tree).items():
        directories[dirname(module)].update(map(dirname, included))
    for cycle in cycles(directories):
        yield cycle[0], 1, f"include cycle between the directories {', '.join(cycle)}: move what they share down"


def rule_module_cycles(tree):
    """An include cycle has at most 10 modules."""
    for cycle in cycles(module_graph(tree)):
        if len(cycle) > CYCLE_MODULES_MAX:
            names = ", ".join(map(basename, cycle))
            yield dirname(cycle[0]), 1, f"include cycle of {len(cycle)} modules ({names}); the limit is {CYCLE_MODULES_MAX}"


TABLE_REACH_MAX = 60
# The tables that get a row for a new command, directive or counter.
GROWING_TABLE = re.compile(r"core/command/(table|docs)/\w+\.def|core/config/sections/\w+\.def|\w+/types/\w+/(commands|docs|config|errors)\.def|.*_counters\.def")
ANY_INCLUDE = re.compile(r'^[ \t]*#[ \t]*(?:include|define (?:CONFIG|COUNTERS)_TABLE)[ \t]*"([^"]+)"', re.MULTILINE)
TYPE_FILE = re.compile(r"\w+/types/\w+/(\w+)\.(def|h)")


def table_reach(tree):
    """{table: the number of .c files that include it, directly or not}."""
    includers = defaultdict(set)
    for source in tree:
        if source.is_c:
            for included in ANY_INCLUDE.findall(source.text):
                includers[included].add(source.path)
            if match := TYPE_FILE.fullmatch(source.path):  # cmake/types.cmake generates these includers
                includers[source.path].add(f"types_{match[1]}{'_headers' * (match[2] == 'h')}.inc")
    return {source.path: sum(path.endswith(".c") for path in reachable(includers, source.path))
            for source in tree if GROWING_TABLE.fullmatch(source.path)}


def rule_table_reach(tree):
    """A new command, directive or counter recompiles at most 60 source files, tests included."""
    for table, count in table_reach(tree).items():
        if count > TABLE_REACH_MAX:
            yield table, 1, (f"{count} source files depend on this table; the limit is {TABLE_REACH_MAX}: "
                             "keep its header out of other headers, name fewer IDs, or split the section")


# A statement such as `sum->hits += a->hits;` or `sum->peak = MAX_OF(sum->peak, a->peak);`.
FIELD_SUM = re.compile(r"[.>](\w+) (?:\+= [^\s;]*[.>]\1|= MAX_OF\([^\s;]*[.>]\1,\s+[^\s;]*[.>]\1\));")
FIELD_SUMS_MAX = 2
# These functions add up the items of an array by database, error code, command or slot, which a row cannot declare.
ITEM_SUMS = re.compile(r"^\w.* (info_dbs_add|command_stats_add_delta|slot_stats_add)\(", re.MULTILINE)


def rule_generated_sums(tree):
    """INFO adds no figure of the shards by hand, and no other function in shards/ adds up a struct field by field."""
    for source in tree:
        if source.is_c and source.path.startswith("shards/"):
            limit = 0 if source.path.startswith("shards/server/admin/info") else FIELD_SUMS_MAX
            start = 0
            for function in source.code.split("\n}"):
                sums = list(FIELD_SUM.finditer(function))
                if len(sums) > limit and not ITEM_SUMS.search(function):
                    yield source.path, source.line_of(start + sums[0].start()), "a hand-written sum: make the figure a row (core/exec/stat_rows_begin.def)"
                start += len(function) + len("\n}")


def rule_commit_journal(tree):
    """Code that scans a segment gives the reader its patch, because acknowledged writes may be only in the commit journal."""
    for source in tree:
        if source.is_c and source.in_layer and not source.path.startswith("persist/aof/segment_scan."):
            scan = re.search(r"\bsegment_scan\(", source.code)
            if scan and not re.search(r"(\.|->)patch = ", source.code):
                yield source.path, source.line_of(scan.start()), "segment_scan: set the reader's patch from journal_file_read"


FEATURE_FREE = ("shards/server/lifecycle/cron.c", "shards/server/lifecycle/server_lifecycle.c", "shards/server/admin/live_config.c")
FEATURE_MODULE = re.compile(r"net/tls_context|shards/(?!runtime/|server/lifecycle/|server/admin/live_config\b)")


def rule_feature_rows(tree):
    """Start-up, shutdown, the tick and a change of the configuration reach the features only through features.def.

    Calls are checked too, because in a unity build they compile without the include."""
    functions = {name for source in tree if source.suffix == ".h" and FEATURE_MODULE.match(source.path)
                 for name in re.findall(r"^\w[\w *]*[ *](\w+)\(", source.code, re.MULTILINE)}
    for source in tree:
        if source.path in FEATURE_FREE:
            uses = [match for match in INCLUDE.finditer(source.text) if FEATURE_MODULE.match(match[1])]
            uses += [match for match in re.finditer(r"\b(\w+)\(", source.code) if match[1] in functions]
            for match in uses:
                yield source.path, source.line_of(match.start()), f"{match[1]}: add the call to the feature's row in shards/runtime/features.def"


RULES = [rule_commit_journal, rule_feature_rows, rule_directory_size, rule_shards_drawing, rule_directory_cycles, rule_module_cycles,
         rule_table_reach, rule_generated_sums]
