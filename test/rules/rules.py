"""Checks the repository against the rules of docs/CONTRIBUTING.md.

    test/rules/rules.py                       source rules; needs no build
    test/rules/rules.py --objects build/dev   symbol rules for compiled objects
    test/rules/rules.py --self-test           verifies that each rule detects a violation

A rule is a function from the source tree to findings. A finding fails the run; a note does not. Which layer may include
which is enforced by the build (layers.cmake).
"""

import argparse
import ast
import functools
import re
import subprocess
import sys
from pathlib import Path

import rules_bench
import rules_call_cycles
import rules_commands
import rules_docs
import rules_gate
import rules_invariants
import rules_readability
import rules_remedies
import rules_structure
import rules_tier

ROOT = Path(__file__).resolve().parents[2]
LAYER_DIRECTORIES = ("core/", "net/", "persist/", "cluster/", "shards/")
FILE_LINES_NOTE = 500
FILE_LINES_MAX = 800
FUNCTION_LINES_MAX = 70
COMMENT_COLUMNS = 120
WAIVER = re.compile(r"/\* rules: long function, \S[^*]*\*/")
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
            return re.sub(r"[^\n]", " ", literal)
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


def rule_function_size(tree):
    """A function has at most 70 lines, or a waiver in or right above it."""
    for source in tree:
        for name, first, last in function_spans(source):
            if last - first + 1 > FUNCTION_LINES_MAX and not is_waived(source, first, last):
                yield source.path, first, f"{name} has {last - first + 1} lines; the limit is {FUNCTION_LINES_MAX}"


def function_spans(source):
    """(name, first line, last line) of each function of a C or Python file."""
    if source.suffix in (".c", ".h"):
        return [(function.name, function.first_line, function.last_line) for function in functions_of(source)]
    if source.suffix == ".py":
        kinds = (ast.FunctionDef, ast.AsyncFunctionDef)
        return [(node.name, node.lineno, node.end_lineno) for node in ast.walk(ast.parse(source.text))
                if isinstance(node, kinds)]
    return []


def is_waived(source, first, last):
    return bool(WAIVER.search("\n".join(source.lines[max(0, first - 4):last])))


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


ATOMIC_USERS = r"shards/.*|core/io/.*|core/base/((blob|block_cache|heap|page_heap)\.[ch]|mem\.c|sync\.h)|core/ds/cow\.c|core/value/hash_names\.[ch]|net/conn\.h|core/log/logger\.[ch]"

# header pattern -> where it may be included, within the layers
INCLUDERS = [
    (r"liburing(/.*)?\.h|linux/io_uring\.h", r"core/io/io_uring\w*\.[ch]"),
    (r"ck_\w+\.h", r"core/base/sync\.h"),
    (r"shards/runtime/stamp\.h", r"shards/runtime/.*"),
    (r"mimalloc.*\.h", r"core/base/mem\.c"),
    (r"openssl/.*", r"core/base/digest/sha\d+\.[ch]|core/io/io_tls\.c|net/tls_context\.c"),
    (r"microhttpd\.h", r"shards/server/metrics/metrics_http\.c"),
    (r"hwloc.*\.h", r"core/os/topology\.c"),
    (r"systemd/.*", r"core/os/process\.c"),
    (r"(.*/)?lzf\.h", r"core/ds/compress\.c"),
    (r"lz4\.h", r"core/ds/compress_lz4\.c"),
    (r"lz4frame\.h", r"core/rdb/rdb_decompress\.c"),
    (r"zstd\.h|zdict\.h", r"core/rdb/rdb_decompress\.c|shards/storage/compression/compress_zstd\.c"),
    (r"yajl/.*", r"core/json/json_parse\.c"),
    (r"libstemmer\.h", r"core/search/text/\w+\.c"),
    (r"utf8proc\.h", r"core/search/text/\w+\.c|core/types/suggest/suggest_text\.c"),
    (r"pcre2\.h", r"core/ds/regex\.c"),
    (r"(lua|lauxlib|lualib|luaconf|lua-cjson)\.h", r"core/script/.*"),
    (r"stdatomic\.h|core/base/sync\.h", ATOMIC_USERS),
    (r"pthread\.h|threads\.h|sys/socket\.h|sys/epoll\.h|netinet/.*|arpa/.*",
     r"core/(io|log|os)/.*|net/.*|persist/.*|cluster/.*|shards/.*"),
]
INCLUDE = re.compile(r'^[ \t]*#[ \t]*include[ \t]*([<"])([^>"]+)[>"]', re.MULTILINE)
ATOMIC = re.compile(r"\b(?:_Atomic\b|__atomic_\w+|__sync_\w+|atomic_(?:load|store|fetch|exchange|compare|thread|init)\w*)")


def rule_includes(tree):
    """Include paths are relative to the repository root; some headers are restricted to certain files."""
    for source in tree:
        if not source.is_c:
            continue
        for match in INCLUDE.finditer(source.text):
            kind, header = match[1], match[2]
            line = source.line_of(match.start(2))
            is_generated = header.endswith(".inc")
            if kind == '"' and not is_generated and ("/" not in header or ".." in header):
                yield source.path, line, f'"{header}": write the path from the repository root'
            for pattern, where in INCLUDERS:
                if source.in_layer and re.fullmatch(pattern, header) and not re.fullmatch(where, source.path):
                    yield source.path, line, f"{header} may be included by {where} only"


def rule_atomics(tree):
    """Atomics belong to shards, core/io, blobs, cow.c, name lists, struct conn, the log level and core/base/mem.c."""
    where = re.compile(ATOMIC_USERS)
    for source in tree:
        if source.is_c and source.in_layer and not where.fullmatch(source.path):
            for match in ATOMIC.finditer(source.code):
                yield source.path, source.line_of(match.start()), f"{match[0]}: only {where.pattern} may use atomics"


# what the code builds, the operation that reveals it, and the files that may have that operation
OWN_SYNC = [
    ("a spin lock", r"\batomic_flag\b|\bpthread_spin_|_test_and_set\b|atomic_exchange\w*\([^;{]*, (true|1),\s*memory_order_acquire", ()),
    ("a spin lock", r"\bwhile \((__)?atomic_exchange", ("core/io/io_worker.c",)),  # parks an abandoned thread for good
    ("a lock-free stack", r"atomic_exchange\w*\([^,;]*,\s*NULL\b", ("shards/storage/flash/tier_file.c",)),  # an array of slots
    ("a sequence lock or ring", r"atomic_thread_fence|\bck_pr_fence_", ("shards/runtime/baton.h", "shards/runtime/inbox.c")),
    ("a use of libck that TSan may not understand", r"\bck_(?!pr_fence_)\w+\(", ()),
]


def rule_own_sync(tree):
    """Spin locks and lock-free structures come from libck, through core/base/sync.h."""
    for source in tree:
        if source.is_c and source.in_layer and source.path != "core/base/sync.h":
            for what, pattern, allowed in OWN_SYNC:
                if source.path not in allowed and (match := re.search(pattern, source.code)):
                    yield source.path, source.line_of(match.start()), f"this looks like {what}: use or extend core/base/sync.h"


BANNED = ("strcpy", "strcat", "sprintf", "vsprintf", "gets", "strtok", "atoi", "atol", "atof", "rand", "srand", "alloca",
          "system", "popen")
ALLOCATORS = ("malloc", "calloc", "realloc", "free", "strdup", "strndup", "asprintf", "vasprintf", "posix_memalign",
              "aligned_alloc")
CALL = re.compile(r"(?<![\w.>])(" + "|".join(BANNED + ALLOCATORS) + r")\s*\(")


BEFORE_C23 = {"_Static_assert": "static_assert", "_Alignas": "alignas", "_Alignof": "alignof", "_Thread_local": "thread_local",
              "_Noreturn": "[[noreturn]]", "__typeof__": "typeof", "stdbool.h": "no header",
              "__has_feature": "__SANITIZE_ADDRESS__ or __SANITIZE_THREAD__, which the scaling model can undefine",
              **{f"__builtin_{name}_overflow": f"ckd_{name} of <stdckdint.h>" for name in ("add", "sub", "mul")}}


def rule_c23(tree):
    """What C23 or both compilers have is written in that one way."""
    for source in tree:
        for match in re.finditer(rf"\b({'|'.join(BEFORE_C23)})\b", source.code) if source.is_c else ():
            yield source.path, source.line_of(match.start()), f"instead of {match[1]}, use {BEFORE_C23[match[1]]}"


def rule_calls(tree):
    """Unsafe libc functions are banned, and layers allocate only through core/base/mem.h."""
    for source in tree:
        if source.suffix not in (".c", ".h"):
            continue
        for match in CALL.finditer(source.code):
            free_choice = source.path == "core/base/mem.c" or not source.in_layer
            if match[1] in BANNED or not free_choice:
                yield source.path, source.line_of(match.start()), f"{match[1]}() is banned here"


def rule_prefetch(tree):
    """Prefetches use core/base/attr.h: GCC otherwise removes a function that only prefetches."""
    for source in tree:
        if source.is_c and source.path not in ("core/base/attr.h", "bench/model/instrument.h"):
            for match in re.finditer(r"\b__builtin_prefetch\b", source.code):
                yield source.path, source.line_of(match.start()), f"{match[0]}: use prefetch_line"


def rule_nested_loops(tree):
    """Only loading runs the event loop from inside a function. Code that waits uses SHARD_WAIT_UNTIL."""
    for source in tree:
        if source.is_c and source.in_layer and not source.path.startswith(("shards/runtime/", "shards/storage/recovery/", "shards/server/lifecycle/",
                                                                            "shards/server/tools/")):
            for match in re.finditer(r"run_loop_once\b", source.code):
                yield source.path, source.line_of(match.start()), "to wait for something, use SHARD_WAIT_UNTIL"


def rule_markers(tree):
    """No reminders in the tree: open an issue."""
    pattern = re.compile(r"\b(" + "|".join(("TO" + "DO", "FIX" + "ME", "XX" + "X", "HA" + "CK")) + r")\b")
    for source in tree:
        for match in pattern.finditer(source.text):
            yield source.path, source.line_of(match.start()), f"{match[1]}: finish it or open an issue"


MAY_SLEEP = ("test/support/wait.py", "test/ci/", "test/rules/")  # the last two hold no tests


def rule_sleeps(tree):
    """Python tests sleep only through test/support/wait.py."""
    for source in tree:
        if source.suffix == ".py" and source.path.startswith("test/") and not source.path.startswith(MAY_SLEEP):
            for match in re.finditer(r"\btime\.sleep\b|\bfrom time import\b.*\bsleep\b", source.text):
                yield source.path, source.line_of(match.start()), "sleeps: use wait_until, or let_time_pass if time is the input"


def rule_paths(tree, checkout=None):
    """No machine-specific paths: home directories or the location of this checkout.

    A top-level folder says nothing about the machine: a container image builds in one, and data volumes are mounted on one."""
    patterns = [r"/(?:home|Users)/[A-Za-z]", r"/(?:root)/"]
    checkout = Path(checkout or ROOT)
    for place in (checkout, checkout.parent):
        if len(place.parts) > 2 and str(place) not in ("/usr/src", "/var/tmp"):
            patterns.append(re.escape(str(place)) + "/")
    pattern = re.compile(r"(?<![\w.])(?:" + "|".join(patterns) + ")")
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
        if source.is_c:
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


RULES = [rule_top_level,
         rule_file_size, rule_function_size, rule_comment_width, rule_prefix, rule_includes, rule_atomics, rule_own_sync, rule_c23, rule_calls, rule_prefetch, rule_nested_loops,
         rule_markers, rule_sleeps, rule_paths, rule_opening, rule_typedefs, rule_dead_headers]
RULES += rules_structure.RULES + rules_call_cycles.RULES + rules_commands.RULES + rules_docs.RULES + rules_gate.RULES
RULES += [*rules_tier.RULES, *rules_readability.RULES, *rules_remedies.RULES, *rules_invariants.RULES, *rules_bench.RULES]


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
    waivers = sum(len(WAIVER.findall(source.text)) for source in tree if source.suffix in (".c", ".h"))
    count = report([finding for rule in RULES for finding in rule(tree)])
    print(f"rules: {len(tree)} files, {len(RULES)} rules, {waivers} long functions waived, {count} findings")
    return 1 if count else 0


if __name__ == "__main__":
    sys.exit(main())
