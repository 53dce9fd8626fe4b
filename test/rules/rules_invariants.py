"""Ties the numbered invariants of replication and failover to assertions or tests, run by rules.py. The rule yields (path, line, message)."""

import re
from pathlib import PurePosixPath

from rules_docs import C_STRING
from rules_remedies import known_tests, read_ties

INVARIANTS = "test/rules/invariants.txt"
DIRECTORIES = ("cluster/acceptor/", "cluster/gossip/", "cluster/replication/", "cluster/sentinel/", "shards/cluster/gossip/",
               "shards/cluster/sentinel/", "shards/replication/")
BUG_LISTS = ("shards/runtime/injected_bugs.h", "test/sim/sync_group.h")
DEFINITION = re.compile(r"^(?:/\*| \*) +(I\d+)\b(?! of\b)", re.MULTILINE)
ASSERTION = re.compile(r"\b(?:must|dcheck)\([^;]*;")
CITATION = re.compile(r" */\* (I\d+(?:, I\d+)*)(?: of ([\w/]+\.[ch]))?")
REFERENCE = re.compile(r'[^\s"]+(?:"[^"]*")?')


def defined_invariants(sources):
    """{(path, name): line} of the invariants in the files' opening comments. The first mention defines one."""
    return {(source.path, match[1]): source.line_of(match.start()) for source in sources
            for match in reversed(list(DEFINITION.finditer(source.text.partition("*/")[0])))}


def find_invariant(invariants, file, name, directory=None):
    """The one invariant of that name whose path ends in `file`, or None. `directory` decides between several."""
    found = [key for key in invariants if key[1] == name and f"/{key[0]}".endswith(f"/{file}")]
    found = [key for key in found if PurePosixPath(key[0]).parent == directory] or found
    return found[0] if len(found) == 1 else None


def citations(source):
    """(line, file, name) of each invariant that the comment after an assertion cites."""
    for assertion in ASSERTION.finditer(source.code):
        if match := CITATION.match(source.text, assertion.end()):
            for name in match[1].split(", "):
                yield source.line_of(match.start()), match[2] or source.path, name


def is_in_simulator(tree, reference):
    """True for file::BUG and file::"words of a check", if test/sim has that file."""
    file, _, name = reference.partition("::")
    texts = [source.text for source in tree if source.path.startswith("test/sim/") and source.path.endswith(f"/{file}")]
    if name.startswith('"'):
        return any(name.strip('"') in (match[1] or "") for text in texts for match in C_STRING.finditer(text))
    bugs = [bug for source in tree if source.path in BUG_LISTS for bug in re.findall(r"^ +(\w+), +/\* \d", source.text, re.MULTILINE)]
    return bool(texts) and name in bugs


def rule_invariants(tree):
    """An assertion cites each invariant, or invariants.txt names its tests."""
    sources = [source for source in tree if source.is_c and source.path.startswith(DIRECTORIES)]
    table = next((source for source in tree if source.path == INVARIANTS), None)
    invariants, tests = defined_invariants(sources), known_tests(tree)
    asserted, listed = set(), set()
    for source in sources:
        for line, file, name in citations(source):
            if key := find_invariant(invariants, file, name, PurePosixPath(source.path).parent):
                asserted.add(key)
            elif file == source.path:
                yield source.path, line, f'this file has no {name}: write "{name} of" and the file that has it'
    for number, subject, references in read_ties(table):
        file, _, name = subject.partition(" ")
        key = find_invariant(invariants, file, name)
        if key is None:
            yield INVARIANTS, number, f'"{subject}" must name exactly one invariant'
        elif key in listed or not references:
            yield INVARIANTS, number, f"{subject} needs exactly one line, which names its tests"
        listed.add(key)
        for reference in REFERENCE.findall(references):
            if reference not in tests and not is_in_simulator(tree, reference):
                yield INVARIANTS, number, f"there is no test {reference}"
    for path, name in sorted(invariants.keys() - asserted - listed):
        yield path, invariants[path, name], f"{name} is not checked: cite it after an assertion, or name its test in {INVARIANTS}"


RULES = [rule_invariants]
