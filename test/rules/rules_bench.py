"""Rules about benchmarks and what they must justify, run by rules.py. Each yields (path, line, message)."""

import ast
import json
import posixpath
import re

PUBLISH = "bench/publish.py"
MECHANISM_RESULTS = "docs/perf/mechanisms.json"
GAIN_MIN = 1.03
# Scripts that only a person runs, each with the reason. One that measures a single change is deleted afterwards, unless
# its table joins docs/PERF.md.
RUN_BY_HAND = {
    "bench/compare/faults.py": "times the faults of docs/guides/REPLICATION.md on any server; the tests check only the outcomes",
    "bench/loading/progress.py": "measures how long INFO waits during a load, which is too noisy for a test",
    "bench/memory/soak.py": "runs for half an hour to show whether resident memory stays near maxmemory",
    "bench/scaling/scaling.py": "needs a machine with many cores",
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


def rule_mechanisms(tree):
    """Each optional mechanism has a published gain."""
    gains = {row[0]: float(row[-1]) for source in tree if source.path == MECHANISM_RESULTS for row in json.loads(source.text)["rows"]}
    for source in tree:
        for match in re.finditer(r"(?<!#define )\bOPTIMIZATION\((\w+)\)", source.code if source.in_layer and source.is_c else ""):
            if match[1] not in gains:
                yield source.path, source.line_of(match.start()), f"add {match[1]} to bench/compare/mechanisms.py, and publish its result"
    for name, gain in gains.items():
        if gain < GAIN_MIN:
            yield MECHANISM_RESULTS, 1, f"{name} gains less than {GAIN_MIN}: delete the mechanism"


def rule_own_directives(tree):
    """A guide says when to use each directive that Redis does not have. Hidden directives are for tests."""
    words = {word for source in tree if source.path.startswith(("docs/guides/", "docs/SECURITY.md")) for word in re.findall(r"[a-z][a-z0-9-]*", source.text)}
    for source in tree:
        for match in re.finditer(r'^ROW_\w+\(\w+, "([\w-]+)".*\bCONFIG_OWN\b.*', source.text if source.suffix == ".def" else "", re.MULTILINE):
            if match[1] not in words and "CONFIG_HIDDEN" not in match[0]:
                yield source.path, source.line_of(match.start()), f"no guide needs {match[1]}: say in docs/guides when to use it, or delete it"


def rule_commit_hashes(tree):
    """Benchmarks and their page compare with a peer or a switch. Only generated results name a commit."""
    for source in tree:
        if source.path == "docs/PERF.md" or (source.path.startswith("bench/") and source.suffix in (".py", ".md")):
            written = re.sub(r"<!-- \w+ -->.*?<!-- end -->", lambda block: " " * len(block[0]), source.text, flags=re.DOTALL)
            for match in re.finditer(r"\b(?=\d*[a-f])(?=[a-f]*\d)[0-9a-f]{7,40}\b", written):
                yield source.path, source.line_of(match.start()), f"{match[0]} looks like a commit: compare with a peer or a switch instead"


RULES = [rule_bench_scripts, rule_mechanisms, rule_own_directives, rule_commit_hashes]
