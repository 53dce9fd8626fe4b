"""Writes the table of docs/guides/COMPATIBILITY.md that has the commands and options of Redis and Valkey that Basalt lacks.

    docs/tools/gen_peer_docs.py           writes the table
    docs/tools/gen_peer_docs.py --check   fails if the table is out of date

Both fail if a command of a peer is neither implemented nor explained here, or if a peer's directive is unknown.
The peers' names are recorded by test/compat/test_peer_names.py, except those of search and of newer_peers.py.
Basalt's come from the command and directive tables.
"""

import argparse
import re
import sys

import newer_peers
from gen_config_docs import ROOT, read_groups

NAMES = list(ROOT.glob("test/compat/recorded/**/peer_names.tsv"))
PAGE = ROOT / "docs/guides/COMPATIBILITY.md"
BLOCK = re.compile(r"(?<=<!-- missing -->\n).*?(?=<!-- end -->)", re.DOTALL)
COMMAND_TABLES = [*ROOT.glob("core/command/table/*.def"), *ROOT.glob("core/types/*/commands.def")]
COMMAND_ROW = re.compile(r'^(?:SUB)?COMMAND\([^"]*"([^"]+)"', re.MULTILINE)

# Redis's public search commands that have no row in the command table.
SEARCH_MISSING = re.findall(r'"(ft\.[^"]+)"', (ROOT / "core/command/command_absent.c").read_text().partition("/* not listed")[0])
SEARCH_OWN = {"ft.cursor|help"}  # rows that Redis lacks

# Commands that are not simply implemented, by a pattern of their names. A missing command must have a row.
COMMAND_NOTES = {
    r"module\|(load|loadex|unload)": "refused: there are no loadable modules",
    r"script\|debug": "only NO: there is no Lua debugger",
    r"debug": "without the subcommands about the peers' internals",
    r"clusterscan": "missing: use SCAN on each node",
    r"cluster\|(migrateslots|getslotmigrations|cancelslotmigrations)": "refused: use Redis's CLUSTER MIGRATION",
    r"cluster\|flushslot|ft\._restoreifnx|bitconvert|bitroarop": "only for the data that a peer sends or has written",
    r"client\|import-source": "only OFF: there is no import mode",
    r"timeseries\.(clusterset|refreshcluster)": "missing: label queries follow the cluster by themselves",
    r"ft\.synupdate": "refused: there are no synonyms",
    "|".join(map(re.escape, SEARCH_MISSING)): "missing",
    r"acl\|digest": "has another value than in Valkey",
    r"hotkeys": "as in Redis, not as in Valkey",
    r"ph.*": "missing: there are no path hashes",
    r"ts\.(nrange|nrevrange|querylabels|read)|ft\.aliaslist|config\|info": "missing",
}


def command_status(name, implemented):
    note = next((note for pattern, note in COMMAND_NOTES.items() if re.fullmatch(pattern, name)), None)
    if (name in implemented) == (note or "").startswith("missing"):
        sys.exit(f"{name}: the notes in docs/tools/gen_peer_docs.py disagree with the command table")
    return note or "implemented"


def newer_names(table):
    return {word.partition("=")[0] for text in table.values() for word in text.split()}


def peer_names(kind):
    recorded = [line.split("\t") for path in NAMES for line in path.read_text().splitlines()]
    return {name for its_kind, name, _ in recorded if its_kind == kind}


def check_directives():
    known = {name for _, rows in read_groups() for row in rows for name in (row.name, *row.alias.split())}
    if unknown := (peer_names("directive") | newer_names(newer_peers.DIRECTIVES)) - known:
        sys.exit(f"directives of a peer that core/config/sections lacks: {', '.join(sorted(unknown))}")


def rows(statuses, separator):
    """One row for all names that have the same status, unless they are implemented."""
    names = {}
    for name, status in statuses:
        if not status.startswith("implemented"):
            names.setdefault(status, []).append(name)
    return "".join(f"| {separator.join(alike)} | {status} |\n" for status, alike in names.items())


def table():
    own = {name for path in COMMAND_TABLES for name in COMMAND_ROW.findall(path.read_text())}
    search = {name for name in {*own, *SEARCH_MISSING} - SEARCH_OWN if name.startswith("ft.")}
    names = sorted(peer_names("command") | newer_names(newer_peers.COMMANDS) | search)
    commands = [(f"`{name.replace('|', ' ').upper()}`", command_status(name, own)) for name in names]
    options = [(what, status) for release in newer_peers.OPTIONS.values() for what, status, *_ in release]
    return f"\n| Command or option | In Basalt |\n|---|---|\n{rows(commands, ', ')}{rows(options, '; ')}\n"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true")
    arguments = parser.parse_args()
    check_directives()
    before, after = BLOCK.split(PAGE.read_text())
    text = before + table() + after
    if not arguments.check:
        PAGE.write_text(text)
    elif PAGE.read_text() != text:
        print("docs/guides/COMPATIBILITY.md is out of date: run docs/tools/gen_peer_docs.py")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
