"""The rule that something runs each script of bench/, run by rules.py. It yields (path, line, message)."""

import ast
import posixpath
import re

PUBLISH = "bench/publish.py"
# Scripts that only a person runs, each with the reason.
RUN_BY_HAND = {
    "bench/compare/faults.py": "times the faults of docs/guides/HIGH_AVAILABILITY.md on any server; the tests check only the outcomes",
    "bench/loading/progress.py": "measures how long INFO waits during a load, which is too noisy for a test",
    "bench/memory/soak.py": "runs for half an hour to show whether resident memory stays near maxmemory",
    "bench/scaling/scaling.py": "needs a machine with many cores",
    "bench/status_screenshot.py": "takes the picture in the guides, which changes only with the status page",
}


def scripts_named(source, pattern):
    """The matches at the start of a string literal. Comments and docstrings run nothing, so they do not count."""
    nodes = list(ast.walk(ast.parse(source.text)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    literals = [node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings]
    return {match[0] for literal in literals if (match := re.match(pattern, literal))}


def files_imported(source):
    """The paths that the imports of a file may refer to: beside it, or below bench/."""
    modules = []
    for node in ast.walk(ast.parse(source.text)):
        if isinstance(node, ast.Import):
            modules += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.module:
            modules += [node.module, *(f"{node.module}.{alias.name}" for alias in node.names)]
    return {f"{directory}/{module.replace('.', '/')}.py" for module in modules for directory in (posixpath.dirname(source.path), "bench")}


def rule_bench_scripts(tree):
    """Each script in bench/ is run by publish.py or by a test, is imported by one that is, or is in RUN_BY_HAND."""
    files = {source.path: source for source in tree if source.path.startswith("bench/") and source.suffix == ".py"}
    if PUBLISH not in files:
        return
    pending = {PUBLISH, *(f"bench/{name}" for name in scripts_named(files[PUBLISH], r"[\w/]+\.py"))}
    for source in tree:
        if source.path.startswith("test/") and not source.path.startswith("test/rules/") and source.suffix == ".py" and "bench/" in source.text:
            pending |= scripts_named(source, r"bench/[\w/]+\.py")
    used = set()
    while pending := (pending & files.keys()) - used:
        used |= pending
        pending = {path for importer in pending for path in files_imported(files[importer])}
    unused = {path for path, source in files.items() if path not in used and '__name__ == "__main__"' in source.text}
    for path in sorted(unused - RUN_BY_HAND.keys()):
        yield path, 1, "nothing runs this script: add it to bench/publish.py or to a test, or delete it"
    for path in sorted(RUN_BY_HAND.keys() - unused):
        yield "test/rules/rules_bench.py", 1, f"{path} is gone, or something runs it: remove it from RUN_BY_HAND"


RULES = [rule_bench_scripts]
