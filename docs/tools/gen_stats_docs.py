"""Writes docs/reference/STATS.md from shards/server/admin/stats.def and the tables that it includes.

    docs/tools/gen_stats_docs.py           writes the page
    docs/tools/gen_stats_docs.py --check   fails if the page is out of date
"""

import argparse
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
ROWS = ROOT / "shards/server/admin/stats.def"
PAGE = ROOT / "docs/reference/STATS.md"

PREAMBLE = """\
# The fields of INFO

*Generated from shards/server/admin/stats.def by docs/tools/gen_stats_docs.py; edit the tables, not this page.*

`INFO` prints the sections marked *default*. `INFO all` adds those marked *all*, and `INFO everything` prints every
section. You can also name sections: `INFO memory keyspace`. Numbers are summed over the shards, which are sampled at
slightly different times.

A *gauge* is a current value. A *counter* accumulates since startup or the last `CONFIG RESETSTAT`. *Lines* stands for
several fields, or for a field that is not always there. A *tick* is one run of the periodic work, of which there are
`hz` per second. A *global stop* serves
[commands that stop shards](../guides/COMPATIBILITY.md#commands-that-stop-shards).

Some fields describe Redis features that Basalt lacks. They exist because tools expect them, and show the value that
Redis reports when the feature is unused.
"""

# For each macro that makes a field: the field's kind and unit, either as a word or as the position of an argument.
KIND_AND_UNIT = {
    "COUNTER": ("counter", 2), "SERVER_COUNTER": ("counter", 2), "TIMER": ("counter", "us"), "SAMPLED": (3, 2),
    "INT": (3, 2), "REAL": (4, 3), "TEXT": ("text", ""), "HUMAN": ("text", "bytes"), "PERCENT": ("gauge", "%"),
    "LINES": ("lines", ""), "SERVER_LINES": ("lines", ""), "SERVER_SAMPLED": (3, 2),
}


def arguments(text):
    """Splits a macro's arguments at the commas that stand outside quotes and parentheses."""
    found, depth, quoted, current = [], 0, False, ""
    for i, char in enumerate(text):
        if char == '"' and text[i - 1] != "\\":
            quoted = not quoted
        if not quoted:
            depth += (char == "(") - (char == ")")
            if char == "," and depth == 0:
                found.append(current.strip())
                current = ""
                continue
        current += char
    return found + [current.strip()]


def unquoted(text):
    return text[1:-1].replace('\\"', '"')


def page():
    sections, rows = [], {}
    tables = re.sub(r'^#include "(.*_counters\.def)"', lambda include: (ROOT / include[1]).read_text(), ROWS.read_text(), flags=re.MULTILINE)
    for macro, inside in re.findall(r"^STAT_(\w+)\(((?:.*,\n)*.*)\)", tables, re.MULTILINE):
        args = arguments(inside)
        if macro == "SECTION":
            sections.append((args[0], unquoted(args[1]), args[2].lower()))
            rows[args[0]] = []
        elif macro != "END_IF":
            kind, unit = (args[column].strip('"') if isinstance(column, int) else column for column in KIND_AND_UNIT[macro])
            rows[args[0]].append((args[1], kind.lower(), unit, unquoted(args[-1])))
    text = PREAMBLE
    for section, title, shown in sections:
        text += f"\n## {title} ({shown})\n\n"
        if not rows[section]:
            text += "No fields.\n"
            continue
        text += "|Field|Kind|Unit|Meaning|\n|---|---|---|---|\n"
        for name, kind, unit, help_text in rows[section]:
            text += f"|`{name}`|{kind}|{unit}|{help_text}|\n"
    return text


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true")
    if parser.parse_args().check:
        if not PAGE.exists() or PAGE.read_text() != page():
            print("docs/reference/STATS.md is out of date: run docs/tools/gen_stats_docs.py")
            return 1
        return 0
    PAGE.write_text(page())
    return 0


if __name__ == "__main__":
    sys.exit(main())
