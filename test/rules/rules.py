"""Checks the repository against the rules of docs/CONTRIBUTING.md.

    test/rules/rules.py                       source rules; needs no build
    test/rules/rules.py --objects build/dev   symbol rules for compiled objects
    test/rules/rules.py --self-test           verifies that each rule detects a violation

A rule is a function from the source tree to findings. A finding fails the run; a note does not. Which layer may include
which is enforced by the build (layers.cmake). What a standard linter can check is left to it (test/ci/lint.py).
"""

import argparse
import functools
import re
import subprocess
import sys
from pathlib import Path

import rules_bench
import rules_call_cycles
import rules_commands
import rules_docs
import rules_names
import rules_readability
import rules_structure

ROOT = Path(__file__).resolve().parents[2]
LAYER_DIRECTORIES = ("core/", "net/", "persist/", "cluster/", "shards/")
FILE_LINES_NOTE = 500
FILE_LINES_MAX = 800
COMMENT_COLUMNS = 120
MUTABLE_SYMBOLS = "test/rules/mutable_symbols.txt"


class Source:
    """One file: its text, and for C the text with comments and literals blanked out, line for line."""

    def __init__(self, path, text):
        self.path = path
        self.text = text
        self.lines = text.splitlines()
        self.suffix = Path(path).suffix
        self.stem = Path(path).stem
        self.is_c = self.suffix in (".c", ".h", ".def")
        # A *_gen.c is a build-time generator and not part of its layer.
        self.in_layer = path.startswith(LAYER_DIRECTORIES) and not path.endswith("_gen.c")
        self._code = None

    @property
    def code(self):
        """The text with comments and literals blanked out; line numbers are preserved."""
        if self._code is None:
            self._code = blank_literals(self.text) if self.is_c else self.text
        return self._code

    def line_of(self, offset):
        return self.text.count("\n", 0, offset) + 1


LITERAL = re.compile(r"""/\*.*?\*/ | //[^\n]* | "(?:\\.|[^"\\\n])*" | '(?:\\.|[^'\\\n])*'""", re.DOTALL | re.VERBOSE)


def blank_literals(text):
    """Replaces each character inside comments and literals, except line ends, by a space; quotes stay."""

    def blank(match):
        literal = match[0]
        if literal[0] == "/":
            return "\n".join(" " * len(line) for line in literal.split("\n"))
        return literal[0] + " " * (len(literal) - 2) + literal[-1]

    return LITERAL.sub(blank, text)


class Function:
    """A C function definition: its line range and linkage."""

    def __init__(self, name, first_line, last_line, is_static):
        self.name = name
        self.first_line = first_line
        self.last_line = last_line
        self.is_static = is_static


DIRECTIVE = re.compile(r"^[ \t]*#(?:[^\n]*\\\n)*[^\n]*", re.MULTILINE)


@functools.cache
def functions_of(source):
    """The function definitions of a C file, found by counting braces outside of directives."""
    code = DIRECTIVE.sub(lambda match: re.sub(r"[^\n]", " ", match[0]), source.code)
    found = []
    depth = 0
    start = 0
    head = None
    for match in re.finditer(r"[{};]", code):
        mark, at = match[0], match.start()
        if mark == "{":
            if depth == 0:
                head = (code[start:at], start)
            depth += 1
        elif mark == "}":
            depth = max(0, depth - 1)
            if depth == 0 and head is not None:
                function = read_head(source, head[0], head[1], at)
                if function:
                    found.append(function)
                head = None
                start = at + 1
        elif depth == 0:
            start = at + 1
    return found


def read_head(source, head, start, end):
    """The function that a `{...}` at file level belongs to, or None where it is a type or an initialiser."""
    outside = re.sub(r"\([^()]*\)", "", re.sub(r"\([^()]*\)", "", re.sub(r"\([^()]*\)", "", head)))
    if "=" in outside or "(" not in head:
        return None
    name = re.search(r"([A-Za-z_]\w*)\s*\((?!\s*\()", re.sub(r"\b(?:__attribute__|alignas|ATTR_\w+)\s*\(+[^)]*\)+", "", head))
    if not name:
        return None
    first = source.line_of(start + len(head) - len(head.lstrip()))
    return Function(name[1], first, source.line_of(end), bool(re.search(r"\b(static|ATTR_HOT_INLINE|VECTOR_INLINE)\b", head)))


# ---- rules over the source text: each yields (path, line, message)


TOP_LEVEL = ("core", "shards", "net", "persist", "cluster", "bench", "test", "cmake", "docs", "CMakeLists.txt",
             "CMakePresets.json", "README.md", "CHANGELOG.md", "LICENSE")


def rule_top_level(tree):
    """The top level holds only the listed entries and dotfiles."""
    for entry in sorted({source.path.split("/")[0] for source in tree}):
        if entry not in TOP_LEVEL and not entry.startswith("."):
            yield entry, 1, "is not an allowed top-level entry: move it into an existing directory"


def rule_file_size(tree):
    """A file has at most 800 lines."""
    for source in tree:
        if source.suffix in (".c", ".h", ".py", ".sh", ".cmake") and len(source.lines) > FILE_LINES_MAX:
            yield source.path, len(source.lines), f"{len(source.lines)} lines; the limit is {FILE_LINES_MAX}"


def rule_prefix(tree):
    """Exported names start with the file's stem, a prefix of the stem, or the directory name."""
    for source in tree:
        if source.suffix != ".c" or not source.in_layer:
            continue
        prefixes = allowed_prefixes(source.path)
        for function in functions_of(source):
            if not function.is_static and not has_prefix(function.name, prefixes):
                yield (source.path, function.first_line,
                       f"{function.name} is exported but does not begin with {' or '.join(prefixes)}")


def allowed_prefixes(path):
    """core/resp/rax_walk.c may export rax_walk_*, rax_* and resp_*."""
    words = Path(path).stem.split("_")
    directory = Path(path).parent.name
    prefixes = ["_".join(words[:count]) for count in range(len(words), 0, -1)] + [directory]
    return list(dict.fromkeys(prefixes))


def has_prefix(name, prefixes):
    return name == "main" or any(name == prefix or name.startswith(prefix + "_") for prefix in prefixes)


INCLUDE = re.compile(r'^[ \t]*#[ \t]*include[ \t]*([<"])([^>"]+)[>"]', re.MULTILINE)


def rule_includes(tree):
    """Include paths are relative to the repository root."""
    for source in tree:
        if not source.is_c:
            continue
        for match in INCLUDE.finditer(source.text):
            kind, header = match[1], match[2]
            line = source.line_of(match.start(2))
            is_generated = header.endswith(".inc")
            if kind == '"' and not is_generated and ("/" not in header or ".." in header):
                yield source.path, line, f'"{header}": write the path from the repository root'


def rule_paths(tree, checkout=None):
    """No machine-specific paths: home directories or the location of this checkout.

    A top-level folder says nothing about the machine: a container image builds in one, and data volumes are mounted on one."""
    patterns = [r"/(?:home|Users)/[A-Za-z]", r"/(?:root)/"]
    checkout = Path(checkout or ROOT)
    for place in (checkout, checkout.parent):
        if len(place.parts) > 2 and str(place) not in ("/usr/src", "/var/tmp"):
            patterns.append(re.escape(str(place)) + "/")
    pattern = re.compile(r"/(?<![\w.]/)(?:" + "|".join(part.removeprefix("/") for part in patterns) + ")")
    for source in tree:
        for match in pattern.finditer(source.text):
            yield source.path, source.line_of(match.start()), f"{match[0]}... is a machine-specific path"


def rule_opening(tree):
    """A header starts with #pragma once, a .c file with an overview comment."""
    for source in tree:
        if source.suffix == ".h":
            first = re.search(r"^[ \t]*(\S[^\n]*)", source.code, re.MULTILINE)
            if not first or first[1].strip() != "#pragma once":
                yield source.path, 1, "the first line of code is not #pragma once"
        if source.suffix == ".c" and not source.text.startswith("/*"):
            yield source.path, 1, "does not open with a comment"


def rule_comment_width(tree):
    """Comments fit in 120 columns; clang-format does not reflow them."""
    for source in tree:
        if source.suffix not in (".c", ".h"):
            continue
        for number, (line, code) in enumerate(zip(source.lines, source.code.splitlines()), 1):
            if len(line) > COMMENT_COLUMNS and len(code.rstrip()) < len(line) and "\"" not in code:
                yield source.path, number, f"a comment that ends in column {len(line)}; the limit is {COMMENT_COLUMNS}"


def rule_typedefs(tree):
    """No typedef names that end in _t."""
    for source in tree:
        if source.is_c and "typedef" in source.text:
            for match in re.finditer(r"\btypedef\b[^;]*?\b(\w+_t)\s*;", re.sub(r"\{[^{}]*\}", blank_braces, source.code)):
                yield source.path, source.line_of(match.start()), f"typedef {match[1]}: name the struct or enum itself"


def blank_braces(match):
    return re.sub(r"[^\n]", " ", match[0])


def rule_dead_headers(tree):
    """Every header and .def table is included somewhere. The build includes the tables of a data type that has a row."""
    included = {match[2] for source in tree if source.is_c for match in INCLUDE.finditer(source.text)}
    rows = "".join(source.text for source in tree if source.path == "core/types/types.def")
    prefixes = "|".join(re.findall(r"^(?:MODULE_)?TYPE\(\w+, (\w+),", rows, re.MULTILINE))
    is_built_in = re.compile(rf"core/types/({prefixes})/((commands|docs|config|errors)\.def|config\.h)").fullmatch
    for source in tree:
        if source.in_layer and source.suffix in (".h", ".def") and source.path not in included and not is_built_in(source.path):
            yield source.path, 1, "is never included"


RULES = [rule_top_level, rule_file_size, rule_comment_width, rule_prefix, rule_includes, rule_paths, rule_opening, rule_typedefs,
         rule_dead_headers, *rules_names.RULES, *rules_structure.RULES, *rules_call_cycles.RULES, *rules_commands.RULES,
         *rules_docs.RULES, *rules_readability.RULES, *rules_bench.RULES]


# ---- rules over compiled objects


def object_files(build):
    """(source directory, object file) for each directory of the layers. cmake/layers.cmake names the objects."""
    for object_file in sorted(Path(build).glob("CMakeFiles/*.dir/Unity/unity_*_c.c.o")):
        directory = object_file.name.removeprefix("unity_").removesuffix("_c.c.o").replace("-", "/")
        if f"{directory}/".startswith(LAYER_DIRECTORIES) and (ROOT / directory).exists():
            yield directory, object_file


def symbols_of(object_file):
    """(name, binding letter, section) of what an object defines."""
    listing = subprocess.run(["nm", "--format=sysv", "--defined-only", str(object_file)], check=True, text=True,
                             stdout=subprocess.PIPE).stdout
    for line in listing.splitlines():
        fields = [field.strip() for field in line.split("|")]
        if len(fields) == 7 and fields[3] in ("OBJECT", "TLS", "FUNC"):
            yield fields[0], fields[2], fields[6]


def read_allowed(text):
    """The lines `<source path> <symbol> <reason>` of the allow-list, as {(directory, symbol)}."""
    allowed = set()
    for line in text.splitlines():
        fields = line.split(maxsplit=2)
        if fields and not line.startswith("#"):
            if len(fields) < 3:
                raise ValueError(f"{MUTABLE_SYMBOLS}: a symbol without a reason: {line}")
            allowed.add((str(Path(fields[0]).parent), fields[1]))
    return allowed


MUTABLE_SECTION = re.compile(r"\.(data|bss|tdata|tbss)\b(?!\.rel\.ro)")


def check_objects(objects, allowed):
    """Reports unlisted mutable globals, stale allow-list entries, and exported symbols with the wrong prefix."""
    used = set()
    for path, object_file in objects:
        prefixes = sorted({prefix for source in (ROOT / path).glob("*.c") for prefix in allowed_prefixes(source)})
        for name, binding, section in symbols_of(object_file):
            plain = name.split(".")[0]
            if MUTABLE_SECTION.match(section):
                if (path, plain) in allowed:
                    used.add((path, plain))
                else:
                    yield path, 1, f"{plain} is a mutable global ({section})"
            is_wrapper = plain.startswith("__wrap_")  # the linker prescribes the name (ld --wrap)
            if binding.isupper() and not is_wrapper and not has_prefix(plain.lower(), prefixes):
                yield path, 1, f"{plain} is exported but does not begin with the name of its file or directory"
    for path, name in sorted(allowed - used):
        yield MUTABLE_SYMBOLS, 1, f"{path} has no mutable symbol {name}: delete the line"


# ---- running


def tracked_files():
    """The paths that git tracks or would track."""
    command = ["git", "-c", f"safe.directory={ROOT}", "ls-files", "--cached", "--others", "--exclude-standard", "--deduplicate"]
    listing = subprocess.run(command, cwd=ROOT, check=True, text=True, stdout=subprocess.PIPE).stdout
    return sorted(path for path in listing.splitlines() if (ROOT / path).is_file())


TEXT_SUFFIXES = (".c", ".h", ".def", ".py", ".sh", ".cmake", ".md", ".txt", ".pml", ".json", ".conf", ".lua", ".yml", "")


def load_tree():
    tree = []
    for path in tracked_files():
        if Path(path).suffix in TEXT_SUFFIXES and "/corpus/" not in path:
            try:
                tree.append(Source(path, (ROOT / path).read_text(encoding="utf-8")))
            except UnicodeDecodeError:
                continue
    return tree


def report(findings):
    for path, line, message in findings:
        print(f"{path}:{line}: {message}")
    return len(findings)


def main():
    parser = argparse.ArgumentParser(description="Checks the repository against its own rules.")
    parser.add_argument("--objects", metavar="BUILD", help="check the symbols of this build's objects instead")
    parser.add_argument("--self-test", action="store_true", help="verify that each rule detects a violation")
    arguments = parser.parse_args()
    if arguments.self_test:
        import rules_selftest
        return rules_selftest.run()

    tree = load_tree()
    if arguments.objects:
        objects = list(object_files(ROOT / arguments.objects))
        if not objects:
            print(f"{arguments.objects} holds no objects: build first")
            return 1
        allowed = read_allowed((ROOT / MUTABLE_SYMBOLS).read_text())
        count = report(list(check_objects(objects, allowed)))
        print(f"rules: {len(objects)} objects, {len(allowed)} mutable symbols allowed, {count} findings")
        return 1 if count else 0

    for source in tree:
        if source.suffix in (".c", ".h") and FILE_LINES_NOTE < len(source.lines) <= FILE_LINES_MAX:
            print(f"note: {source.path} has {len(source.lines)} lines")
    count = report([finding for rule in RULES for finding in rule(tree)])
    print(f"rules: {len(tree)} files, {len(RULES)} rules, {count} findings")
    return 1 if count else 0


if __name__ == "__main__":
    sys.exit(main())
