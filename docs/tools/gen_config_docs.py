"""Writes docs/reference/CONFIG.md from the tables that core/config/config.def lists.

    docs/tools/gen_config_docs.py           writes the page
    docs/tools/gen_config_docs.py --check   fails if the page is out of date, if a row claims an effect though nothing
                                       outside core/config reads its field, or if it denies one though something does
"""

import argparse
import ast
import re
import sys
import textwrap
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
ROWS = ROOT / "core/config/config.def"
PAGE = ROOT / "docs/reference/CONFIG.md"
CODE_DIRECTORIES = ("core", "net", "persist", "cluster", "shards")
ONLY_REPORTED = {"io_threads"}  # read for /metrics, which is no effect

PREAMBLE = """\
# Configuration

*Generated from core/config/sections/ by docs/tools/gen_config_docs.py; edit the tables, not this page.*

This page lists every directive. For a file to start from, see [Running a cache](../guides/CACHE.md) or the package's
[basalt.conf](../../cmake/package/basalt.conf).

|To set a directive|Write|
|---|---|
|in the configuration file, which has the format of redis.conf|`maxmemory 4gb`|
|on the command line, where it overrides the file|`basalt-server basalt.conf --maxmemory 4gb`|
|while the server runs|`CONFIG SET maxmemory 4gb`, and then `CONFIG REWRITE` to write it to the file|

* The file has one directive per line. Quote a value that contains spaces. A comment begins with `#`, and must have a
  line of its own.
* A size is a whole number with an optional unit. `kb`, `mb` and `gb` are powers of 1024, and `k`, `m` and `g` are
  powers of 1000. `4GiB` and `1.5gb` are not valid.
* CONFIG SET changes every directive, unless its row says otherwise. *Start only* means in the file or on the command
  line. *Protected* means that `enable-protected-configs` must allow the change.
* Where **Values** is empty, a directive takes `yes` or `no` if its default is one of those, and otherwise any text.
* Some directives of Redis and Valkey are [refused](#refused) or [ignored](#ignored).

A file may also have these lines:

|Line|Meaning|
|---|---|
|`include PATH`|Reads another file. A pattern may match several files, or none. CONFIG REWRITE leaves their users and roles there, and fails if those differ from the server's.|
|`rename-command FROM TO`|Renames a command. An empty TO (`""`) removes the command.|
|`user NAME RULE...`|Defines an ACL user.|
|`role NAME RULE...`|Defines an [ACL role](../SECURITY.md#roles).|
|`loadmodule PATH`|Does nothing for a module whose types are built in, and is refused for any other.|
"""

REFUSED = """
## Refused

These turn on a feature that Basalt lacks, so any value but the default is an error.
"""

IGNORED = """
## Ignored

These are accepted, so that the files of Redis and Valkey load, but they have no effect. The server logs that at
start-up and on CONFIG SET. For each one in your file, `basalt-server --check-config FILE` says what it means and what
Basalt does instead. For example, `shards` replaces `io-threads`, and `cpu-list` replaces `server_cpulist`.

"""


def read_table(path):
    """The text of a table, with the rows of the data types' directories."""
    rows = "".join(part.read_text() for part in sorted(ROOT.glob(f"core/types/*/{path.name}")))
    text = re.sub(r'#include "(core/config/[\w/]+\.def)"', lambda match: (ROOT / match[1]).read_text(), path.read_text())
    return text.replace(f'#include "types_{path.stem}.inc"', rows)


def words_by_enum():
    """Returns ({enum: accepted values}, {enumerator: value})."""
    words, word_of, current = {}, {}, None
    for line in read_table(ROWS).splitlines():
        if found := re.match(r"CONFIG_ENUM\((\w+)\)", line):
            current = words.setdefault(found[1], [])
        elif found := re.match(r'\s+CONFIG_WORD\((\w+), "([^"]+)"\)', line):
            current.append(found[2])
            word_of[found[1]] = found[2]
    return words, word_of


def split_arguments(text):
    """Splits a macro's arguments at the commas outside quotes."""
    return [part.strip() for part in re.findall(r'\s*((?:"(?:\\.|[^"\\])*"|[^,"])+)', text)]


def unquote(text):
    """Converts a C string literal to str, and NULL to ""."""
    return "" if text == "NULL" else ast.literal_eval(text)


class Row:
    """One directive."""

    def __init__(self, kind, arguments, enums):
        words, word_of = enums
        self.field, self.help = arguments[0], unquote(arguments[-1])
        self.name, self.alias = unquote(arguments[1]), unquote(arguments[2])
        self.flags = set(re.findall(r"CONFIG_\w+", arguments[-2]))
        middle = arguments[3:-2]
        if kind == "BOOL":
            self.values, self.default = "", "yes" if middle[0] == "true" else "no"
        elif kind in ("INT", "INT64", "MEMORY"):
            self.values, self.default = self.range(kind, middle[0], middle[1]), self.number(kind, middle[2])
        elif kind == "DOUBLE":
            low, high, cap, self.default = middle
            self.values = f"above {low} and below {high}" + f"; lowered to at most {cap}" * (cap != high)
        elif kind == "ENUM":
            self.values, self.default = ", ".join(words[middle[0]]), word_of[middle[1]]
        elif kind == "STRING":
            self.values, self.default = "", unquote(middle[0])
        else:
            self.values, self.default = "see below", unquote(middle[1])

    @staticmethod
    def number(kind, text):
        base, _, shift = re.sub(r"U?INT64_C\((\d+)\)", r"\1", text).partition(" << ")
        value = int(base) << int(shift or 0)
        for unit, size in (("gb", 1 << 30), ("mb", 1 << 20), ("kb", 1 << 10)):
            if kind == "MEMORY" and value and value % size == 0:
                return f"{value // size}{unit}"
        return str(value)

    @classmethod
    def range(cls, kind, low, high):
        if high in ("INT_MAX", "INT32_MAX", "INT64_MAX", "UINT64_MAX", "UINT_MAX"):
            bound = "any number" if low == "INT_MIN" else f"{cls.number(kind, low)} or more"
        else:
            bound = f"{cls.number(kind, low)} to {cls.number(kind, high)}"
        return f"a size, {bound}".removesuffix(", 0 or more") if kind == "MEMORY" else bound

    @property
    def grade(self):
        if "CONFIG_ONLY_DEFAULT" in self.flags:
            return "refused"
        return "none" if "CONFIG_ACCEPTED" in self.flags else "yes"

    @property
    def when(self):
        if "CONFIG_IMMUTABLE" in self.flags:
            return " *Start only.*"
        return " *Protected.*" if "CONFIG_PROTECTED" in self.flags else ""

    @property
    def names(self):
        return f"`{self.name}`" + (f" (`{self.alias}`)" if self.alias else "")

    def line(self):
        default = f"`{self.default}`" if self.default else "empty"
        return f"|{self.names}|{default}|{self.values}|{self.help}{self.when}|\n"


SPECIAL_VALUES = {
    "priority-subnets": "addresses and networks",
    "repl-compression": "no, yes, lz4, zstd, or a level from 0 to 22",
    "cluster-slot-stats-enabled": "yes, no, cpu, net, mem",
    "db-maxmemory": "database, size and policy",
    "bind": "addresses",
    "locale-collate": "name of a locale",
    "rdma-bind": "addresses",
    "repl-redis-modules": "names",
    "replicaof": "host and port, or `no one`",
    "unixsocketperm": "octal, 0 to 777",
    "oom-score-adj-values": "three numbers, -2000 to 2000",
    "shutdown-on-sigint": "default, or some of save, nosave, now, force, safe, failover",
    "shutdown-on-sigterm": "default, or some of save, nosave, now, force, safe, failover",
    "client-output-buffer-limit": "class (normal, replica, pubsub), bytes, bytes, seconds; repeated",
    "maxmemory-clients": "bytes, or 0% to 100%",
    "maxmemory-scripts": "bytes, or 0% to 100%",
    "commandlog-request-larger-than": "bytes, or -1",
    "commandlog-reply-larger-than": "bytes, or -1",
    "save": "seconds, changes; repeated",
    "latency-tracking-info-percentiles": "numbers, 0 to 100",
    "requirepass": "",
    "masterauth": "",
    "notify-keyspace-events": "letters of Ag$lshzxeKEtmdnocaSTIV",
}


def read_groups():
    """The headings with their rows."""
    enums = words_by_enum()
    text = re.sub(r"/\*.*?\*/", "", read_table(ROWS), flags=re.DOTALL)
    text = re.sub(r"^#.*$", "", text, flags=re.MULTILINE)
    groups, rows = [], {}
    for kind, body in re.findall(r"^ROW_(\w+)\(((?:\"(?:\\.|[^\"\\])*\"|[^\"()]|\([^()]*\))*)\)", text, re.MULTILINE):
        if kind == "DIFFERENCE":
            field, how = split_arguments(body)
            rows[field].help += f" **Unlike in Redis:** {unquote(how)}"
            continue
        if kind == "CHECK":
            continue
        if kind == "GROUP":
            groups.append((unquote(body), []))
            continue
        row = Row(kind, split_arguments(body), enums)
        if kind == "SPECIAL":
            row.values = SPECIAL_VALUES[row.name]
        groups[-1][1].append(row)
        rows[row.field] = row
    return groups


def table(rows):
    return "\n|Directive|Default|Values|Meaning|\n|---|---|---|---|\n" + "".join(row.line() for row in rows)


def page(groups):
    parts, refused, ignored = [PREAMBLE], [], []
    for title, rows in groups:
        if used := [row for row in rows if row.grade == "yes"]:
            parts.append(f"\n## {title}\n{table(used)}")
        refused += [row for row in rows if row.grade == "refused"]
        if names := ", ".join(row.names for row in rows if row.grade == "none"):
            ignored.append(textwrap.fill(f"* **{title}:** {names}.", 120, subsequent_indent="  ", break_on_hyphens=False) + "\n")
    return "".join([*parts, REFUSED, table(refused), IGNORED, *ignored])


def fields_in_use():
    """Returns the config fields that the code reads. Within core/config only config.c and config_set.c count."""
    used = set()
    for directory in CODE_DIRECTORIES:
        for path in (ROOT / directory).rglob("*.[ch]"):
            if path.is_relative_to(ROOT / "core/config") and path.name not in ("config.c", "config_set.c"):
                continue
            text = path.read_text()
            used.update(re.findall(r"\bconfig_\w+\((?:[^()]|\([^()]*\))*\)\s*->(\w+)", text))
            for section in set(re.findall(r"\bconst struct config_(\w+) \*\1\b", text)):  # a variable with its section's name
                used.update(re.findall(rf"\b{section}->(\w+)", text))
    return used - ONLY_REPORTED


def audit(groups):
    used, findings = fields_in_use(), 0
    for _, rows in groups:
        for row in rows:
            if row.grade == "yes" and row.field not in used:
                print(f"{row.name}: claims an effect, but nothing reads the field")
                findings += 1
            elif row.grade == "none" and row.field in used:
                print(f"{row.name}: denies an effect, but something reads the field")
                findings += 1
    return findings


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true")
    arguments = parser.parse_args()
    groups = read_groups()
    text = page(groups)
    if arguments.check:
        if not PAGE.exists() or PAGE.read_text() != text:
            print("docs/reference/CONFIG.md is out of date: run docs/tools/gen_config_docs.py")
            return 1
        return 1 if audit(groups) else 0
    PAGE.write_text(text)
    return 0


if __name__ == "__main__":
    sys.exit(main())
