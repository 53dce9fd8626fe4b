"""Writes docs/reference/LIMITS.md from limits.md.in, with the numbers that the server is built with.

    docs/tools/gen_limits_docs.py           writes the page
    docs/tools/gen_limits_docs.py --check   fails if the page is out of date

The template has no number of its own. It has placeholders such as {size CJSON_TEXT_MAX}: the name of a format, and
an expression over these names:

    NAME            an enumerator or macro of the server
    stem.NAME       the one in stem.c or stem.h, if several files have that name
    default.field   the default of a directive
    highest.field   the highest value that a directive accepts

The program fails if a name is gone or ambiguous, or if the server no longer uses it.
"""

import argparse
import ast
import operator
import re
import sys
import textwrap
from collections import Counter, defaultdict
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TEMPLATE = ROOT / "docs/tools/limits.md.in"
PAGE = ROOT / "docs/reference/LIMITS.md"
CODE_DIRECTORIES = ("core", "net", "persist", "cluster", "shards")

PLACEHOLDER = re.compile(r"\{(\w+)\s+([^{}]+)\}")
NUMBER = re.compile(r"\d+|\b(?:two|twice|three|four|eight|half|third|quarter|eighth|hundred|thousand|million)\b")
COMMENT = re.compile(r"/\*.*?\*/", re.DOTALL)
CONSTANT_NAME = r"\b[A-Z][A-Z0-9_]+\b"
ENUMERATOR = re.compile(rf"({CONSTANT_NAME})\s*=(?!=)\s*([^,;{{}}]+)")
MACRO = re.compile(rf"^#define ({CONSTANT_NAME}) +(.+)", re.MULTILINE)
DIRECTIVE = re.compile(r"^ROW_(?:INT|INT64|MEMORY)\((\w+), [^,]+, [^,]+, [^,]+, ([^,]+), ([^,]+),", re.MULTILINE)
STANDARD_CONSTANTS = {"INT32_MAX": 2**31 - 1}
OPERATORS: dict[type[ast.operator], Callable[[int, int], int]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.Div: operator.floordiv,
    ast.LShift: operator.lshift,
}


class TemplateError(Exception):
    """The template and the source do not fit together."""


class Constants:
    """The integer constants and the directives in the source of the server."""

    def __init__(self, root: Path) -> None:
        self.definitions: defaultdict[str, list[tuple[str, str]]] = defaultdict(list)  # name: [(stem, expression)]
        self.mentions: Counter[tuple[str, str]] = Counter()  # by stem and name
        self.public_mentions: Counter[str] = Counter()
        self.in_header: set[tuple[str, str]] = set()
        for directory in CODE_DIRECTORIES:
            for path in (root / directory).rglob("*.[ch]"):
                self.read_code(path)
            for path in (root / directory).rglob("*.def"):
                self.read_directives(path)

    def read_code(self, path: Path) -> None:
        code = COMMENT.sub("", path.read_text())
        for name, expression in ENUMERATOR.findall(code) + MACRO.findall(code):
            self.definitions[name].append((path.stem, expression))
            if path.suffix == ".h":
                self.in_header.add((path.stem, name))
        names = re.findall(CONSTANT_NAME, code)
        self.mentions.update((path.stem, name) for name in names)
        self.public_mentions.update(names)

    def read_directives(self, path: Path) -> None:
        """gen_config_docs.py checks that the server uses them."""
        for field, highest, default in DIRECTIVE.findall(path.read_text()):
            self.definitions[field] += [("highest", highest), ("default", default)]

    def is_used(self, stem: str, name: str) -> bool:
        if stem in ("highest", "default"):
            return True
        if (stem, name) in self.in_header:
            return self.public_mentions[name] > len(self.definitions[name])
        return self.mentions[stem, name] > 1

    def look_up(self, name: str, stem: str | None = None) -> int:
        found = [definition for definition in self.definitions[name] if stem in (None, definition[0])]
        if len(found) != 1:
            raise TemplateError(f"{name} has {len(found)} definitions in {stem or 'the source'}")
        stem, expression = found[0]
        if not self.is_used(stem, name):
            raise TemplateError(f"the server does not use {name}")
        return self.evaluate(expression)

    def evaluate(self, expression: str) -> int:
        """The value of an integer expression in C."""
        plain = re.sub(r"\bU?INT64_C\b", "", " ".join(expression.split()))
        return self.value_of(ast.parse(plain, mode="eval").body)

    def value_of(self, node: ast.expr) -> int:
        match node:
            case ast.Constant(value=int(number)):
                return number
            case ast.Name(id=name):
                return STANDARD_CONSTANTS.get(name) or self.look_up(name)
            case ast.Attribute(value=ast.Name(id=stem), attr=name):
                return self.look_up(name, stem)
            case ast.BinOp(left=left, op=op, right=right) if type(op) in OPERATORS:
                return OPERATORS[type(op)](self.value_of(left), self.value_of(right))
        raise TemplateError(f"cannot evaluate {ast.unparse(node)}")


def format_size(count: int) -> str:
    for unit, size in (("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)):
        if count % size == 0:
            return f"{count // size} {unit}"
    return f"{count:,} bytes"


FORMATS: dict[str, Callable[[int], str]] = {
    "n": lambda number: f"{number:,}",
    "about": lambda number: f"{number / 1e6:.3g} million",
    "part": lambda divisor: {2: "half", 4: "a quarter"}.get(divisor, f"1/{divisor}"),
    "size": format_size,
}


def wrap(block: str) -> str:
    """Wraps a paragraph or a list again, after its numbers have been filled in."""
    if block.startswith(("|", "#")):
        return block
    indent = "  " if block.startswith("* ") else ""
    items = re.split(r"\n(?=\* )", block)
    return "\n".join(
        textwrap.fill(" ".join(item.split()), 120, subsequent_indent=indent, break_on_hyphens=False) for item in items
    )


def page(template: str, constants: Constants) -> str:
    prose = PLACEHOLDER.sub("", template)
    if malformed := re.search(r"[{}].*", prose):
        raise TemplateError(f"malformed placeholder at '{malformed[0]}'")
    if number := NUMBER.search(prose):
        raise TemplateError(f"take the number '{number[0]}' from a constant")

    def fill(placeholder: re.Match[str]) -> str:
        if re.search(r"\b\d", placeholder[2]):
            raise TemplateError(f"take the number in {placeholder[0]} from a constant")
        return FORMATS[placeholder[1]](constants.evaluate(placeholder[2]))

    return "\n\n".join(map(wrap, PLACEHOLDER.sub(fill, template).strip().split("\n\n"))) + "\n"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true")
    arguments = parser.parse_args()
    try:
        text = page(TEMPLATE.read_text(), Constants(ROOT))
    except TemplateError as error:
        print(f"docs/tools/limits.md.in: {error}")
        return 1
    if not arguments.check:
        PAGE.write_text(text)
    elif not PAGE.exists() or PAGE.read_text() != text:
        print("docs/reference/LIMITS.md is out of date: run docs/tools/gen_limits_docs.py")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
