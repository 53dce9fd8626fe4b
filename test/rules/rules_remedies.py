"""Ties the troubleshooting guide to its tests, run by rules.py. The rule yields (path, line, message)."""

import re
from pathlib import PurePosixPath

from rules_docs import TROUBLESHOOTING

REMEDIES = "test/rules/remedies.txt"
NO_REMEDY = "no remedy"
# A row of a table, or a paragraph with the commands that follow it. The head of a table matches without the group.
ENTRY = re.compile(r"^\|.*\n\|-.*|^(\|.*|[^|#\s].*(?:\n[^|#\s].*|\n+ {4}.*)*)", re.MULTILINE)
TEST = {".py": re.compile(r"^def (test_\w+)", re.MULTILINE), ".c": re.compile(r"^Test\(\w+,\s+(\w+)", re.MULTILINE)}


def known_tests(tree):
    """All Python and Criterion tests, as file::test."""
    return {f"{PurePosixPath(source.path).name}::{name}" for source in tree if source.suffix in TEST
            for name in TEST[source.suffix].findall(source.text)}


def read_ties(table):
    """(line number, subject, tests) for each line `subject -> tests` of a table, which may be None."""
    for number, line in enumerate(table.lines if table else [], 1):
        if line and not line.startswith("#"):
            subject, _, tests = line.partition(" -> ")
            yield number, subject, tests


def rule_remedies(tree):
    """Each row and paragraph of the troubleshooting guide has one line in remedies.txt, whose tests exist."""
    sources = {source.path: source for source in tree}
    if (guide := sources.get(TROUBLESHOOTING)) is None:
        return
    tests = known_tests(tree)
    entries = {guide.line_of(match.start()): match[1] for match in ENTRY.finditer(guide.text) if match[1]}
    untied = set(entries)
    for number, words, names in read_ties(sources.get(REMEDIES)):
        found = [at for at, text in entries.items() if words in text]
        untied -= set(found)
        if len(found) != 1:
            yield REMEDIES, number, f'{len(found)} entries of the guide contain "{words}"; exactly one must'
        elif names == NO_REMEDY and entries[found[0]].startswith("|"):
            yield REMEDIES, number, "a row of a table needs a test"
        for name in names.split(" ") if names != NO_REMEDY else []:
            if name not in tests:
                yield REMEDIES, number, f"there is no test {name}"
    for at in sorted(untied):
        yield TROUBLESHOOTING, at, f"this entry has no test: write one, and name it in {REMEDIES}"


RULES = [rule_remedies]
