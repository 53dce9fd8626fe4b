"""Checks that every command in the command table is used by an end-to-end test.

Usage is detected statically, from the first words of lines in test/compat/scripts and from the leading string
constants of Python calls and tuples, and from dictionary keys.
"""

import ast
import functools
import re
from pathlib import Path

from support.data_types import COMMAND_TABLES

TEST = Path(__file__).resolve().parents[2]
ROW = re.compile(r'^(?:SUB)?COMMAND\([^"]*"([^"]+)"', re.MULTILINE)


def rows():
    text = "".join(table.read_text() for table in COMMAND_TABLES)
    text = re.sub(r"/\*.*?\*/", "", text, flags=re.DOTALL)
    return sorted(set(ROW.findall(text)))


def constant_words(nodes):
    words = []
    for node in nodes:
        if not (isinstance(node, ast.Constant) and isinstance(node.value, (str, bytes))):
            break
        value = node.value.decode("latin-1") if isinstance(node.value, bytes) else node.value
        words += value.split()
    return words


def command_at(words):
    """Returns the words if they look like a command; tests write commands in upper case."""
    return words if words and words[0].isupper() else []


def words_of_python(path):
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Call):
            yield command_at(constant_words(node.args))
        elif isinstance(node, (ast.Tuple, ast.List)):
            yield command_at(constant_words(node.elts))
        elif isinstance(node, ast.Dict):
            yield from (command_at(constant_words([key])) for key in node.keys)


def words_of_script(path):
    for line in path.read_text().splitlines():
        for request in line.split("\\r\\n"):
            words = request.replace('"', " ").split()
            while words and words[0][:1] in ("~", "@"):
                words.pop(0)
            yield words


@functools.cache
def used():
    names = set()
    sources = [words_of_python(path) for directory in ("e2e", "compat", "crash", "support") for path in (TEST / directory).rglob("*.py")
               if path != Path(__file__)]
    sources += [words_of_script(path) for path in (TEST / "compat/scripts").glob("*.txt")]
    for source in sources:
        for words in source:
            names.add(words[0].lower() if words else "")
            names.add("|".join(words[:2]).lower())
    return names


def test_command_table_is_not_empty():
    assert len(rows()) > 60


def test_every_command_is_used_by_a_test():
    unused = [name.upper().replace("|", " ") for name in rows() if name not in used()]
    assert not unused, f"no test sends {', '.join(unused)}"


def test_an_unused_command_is_detected():
    assert "thereisnosuchthing" not in used()
    assert "config|thereisnosuchthing" not in used()
