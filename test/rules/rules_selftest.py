"""Tests rules.py: each case is a violation that must be reported, or similar valid code that must not be."""

import functools
import re
import subprocess
import tempfile
from pathlib import Path

import rules
import rules_bench
import rules_call_cycles
import rules_commands
import rules_docs
import rules_names
import rules_readability
import rules_structure
from rules import Source

THEORY = "/* Theory. */\n"

# rule, path, text, expected number of findings
CASES = [
    (rules_readability.rule_basics, "core/ds/a.c", "size_t n = a->len < limit ? a->len : limit;\n", 1),
    (rules_readability.rule_basics, "core/ds/a.c", "return f(a > b + 1 ? b + 1 : a, 2);\n", 1),
    (rules_readability.rule_basics, "core/ds/a.c", "enum { LARGER = A > B ? A : B };\nint x = a < b ? a : c;\n", 0),
    (rules_readability.rule_standard_terms, "core/vector/a.c", "int LAST_INSTALLMENT; /* Sketches are small. */\n", 2),
    (rules_readability.rule_standard_terms, "core/types/cms/README.md", "A count-min sketch; moveto.\n", 0),
    (rules_readability.rule_reserved_words, "shards/search/a_rounds.h", THEORY + "struct stats_journal {\n", 2),
    (rules_readability.rule_reserved_words, "persist/aof/journal.h", THEORY + "struct background {\n};\nstruct round_trip {\n", 0),
    (rules_readability.rule_comments_stand_alone, "core/ds/a.h", "bool has_news; /* for them */\n/* The same, but faster. */\n", 2),
    (rules_readability.rule_comments_stand_alone, "core/ds/a.h", "/* The same key may occur twice. For those keys, ... */\n", 0),
    (rules_structure.rule_shards_drawing, "drawn", {"shards/README.md": "a/  b\nc/\n", "shards/a/b/x.c": "", "shards/c/x.c": ""}, 0),
    (rules_structure.rule_shards_drawing, "renamed", {"shards/README.md": "a/  b\n", "shards/a/c/x.c": ""}, 2),
    (rules_structure.rule_shards_drawing, "too many",
     {"shards/README.md": "".join(f"d{i}/\n" for i in range(11))} | {f"shards/d{i}/x.c": "" for i in range(11)}, 1),
    (rules.rule_top_level, "scripts/a.sh", "", 1),
    (rules.rule_top_level, ".ci/run", "", 0),
    (rules.rule_file_size, "core/ds/a.c", THEORY * 801, 1),
    (rules.rule_file_size, "core/ds/a.c", THEORY * 800, 0),
    (rules.rule_comment_width, "core/ds/a.c", "int x; /* " + "word " * 25 + "*/\n", 1),
    (rules.rule_comment_width, "core/ds/a.c", "/* " + "word " * 20 + "*/\n", 0),
    (rules.rule_comment_width, "core/ds/a.c", 'static const char *a = "' + "word " * 25 + '"; /* so */\n', 0),
    (rules.rule_prefix, "core/ds/dict.c", "int grow(int x) {\n    return x;\n}\n", 1),
    (rules.rule_prefix, "core/ds/dict.c", "int dictionary_grow(int x) {\n    return x;\n}\n", 1),
    (rules.rule_prefix, "core/ds/dict.c", "static int grow(int x) {\n    return x;\n}\n", 0),
    (rules.rule_prefix, "core/ds/dict.c", "ATTR_PRINTF(1, 2) void dict_log(const char *f, ...) {\n}\n", 0),
    (rules.rule_prefix, "core/ds/dict.c", "struct dict *dict__grow(struct dict *d) {\n    return d;\n}\n", 0),
    (rules.rule_prefix, "core/handlers/cmd_zset_read.c", "void cmd_zscore(struct cmd *c) {\n}\n", 0),
    (rules.rule_prefix, "core/handlers/cmd_zset_read.c", "void zscore(struct cmd *c) {\n}\n", 1),
    (rules.rule_prefix, "core/ds/rax_walk.c", "int rax_walk_next(void) {\n}\nint rax_next(void) {\n}\nint ds_x(void) {\n}\n", 0),
    (rules.rule_prefix, "core/ds/rax_walk.c", "int walk_next(void) {\n}\nint raxon(void) {\n}\n", 2),
    (rules.rule_prefix, "test/unit/a_test.c", "int anything(void) {\n    return 1;\n}\n", 0),
    (rules.rule_includes, "core/ds/a.c", '#include "dict.h"\n', 1),
    (rules.rule_includes, "core/ds/a.c", '#include "../io/io.h"\n', 1),
    (rules.rule_includes, "core/ds/a.c", '#include "core/ds/dict.h"\n', 0),
    (rules.rule_includes, "core/ds/a.c", '#include "table.inc"\n', 0),
    (rules_structure.rule_generated_sums, "shards/server/admin/info.c", "sum->figures.hits += a->figures.hits;", 1),
    (rules_structure.rule_generated_sums, "shards/server/admin/info.c", "void info_dbs_add(void) {\nsum->keys += a->keys;\n}", 0),
    (rules_structure.rule_generated_sums, "shards/pubsub/a.c", "s->a += p->a; s->b += p->b; s->c = MAX_OF(s->c, p->c);", 1),
    (rules_structure.rule_generated_sums, "shards/pubsub/a.c", "s->a += p->a; s->b += p->b; s->c += p->d;\n}\ns->c += p->c;", 0),
    (rules_structure.rule_commit_journal, "persist/tools/a.c", "e = segment_scan(r, &scan, why, size);", 1),
    (rules_structure.rule_commit_journal, "persist/tools/a.c", "r->patch = patch; e = segment_scan(r, &scan, why, size);", 0),
    (rules.rule_paths, "docs/a.md", "see /ho" + "me/someone/notes\n", 1),
    (rules.rule_paths, "docs/a.md", "see /place/of/checkout/core/a.c\n", 1),
    (rules.rule_paths, "cmake/Dockerfile", "RUN /src/cmake/package.sh\n", 0),
    (rules.rule_paths, "docs/a.md", "see https://example.org/ho" + "me/x and /etc/hosts\n", 0),
    (rules.rule_opening, "core/ds/a.h", "/* A contract. */\n#pragma once\nint a_x(void);\n", 0),
    (rules.rule_opening, "core/ds/a.h", "/* #pragma once */\nint a_x(void);\n", 1),
    (rules.rule_opening, "core/ds/a.c", THEORY + "int x;\n", 0),
    (rules.rule_opening, "core/ds/a.c", '#include "core/ds/a.h"\n', 1),
    (rules.rule_typedefs, "core/ds/a.h", "typedef struct a {\n    int x;\n} a_t;\n", 1),
    (rules.rule_typedefs, "core/ds/a.h", "typedef int (*a_fn)(uint8_t x);\n", 0),
    (rules.rule_dead_headers, "core/ds/a.h", "#pragma once\n", 1),
]


def chain(modules, is_closed):
    """{path: text} of modules that each include the next one; if closed, the last includes the first."""
    targets = modules[1:] + [modules[0] if is_closed else modules[-1]]
    files = {f"{module}.c": f'#include "{target}.h"\n' for module, target in zip(modules, targets)}
    return files | {f"{module}.h": "" for module in modules}


def numbered(count):
    return [f"net/m{number}" for number in range(count)]


# Cases of several files: rule, description, {path: text}, expected number of findings
CASES += [
    (rules_structure.rule_feature_rows, "a feature's header", {"shards/server/lifecycle/cron.c": '#include "shards/pubsub/a.h"\n'}, 1),
    (rules_structure.rule_feature_rows, "a call without the header",
     {"shards/server/admin/live_config.c": "    a_tick();\n", "shards/pubsub/a.h": "void a_tick(void);\n"}, 1),
    (rules_structure.rule_feature_rows, "the runtime",
     {"shards/server/lifecycle/cron.c": '#include "shards/runtime/a.h"\n    a_tick();\n', "shards/runtime/a.h": "void a_tick(void);\n"}, 0),
    (rules_structure.rule_directory_size, "31 modules", chain(numbered(31), False), 1),
    (rules_structure.rule_directory_size, "30 and a subdirectory", chain(numbered(30) + ["net/sub/a"], False), 0),
    (rules_structure.rule_directory_cycles, "no module cycle", chain(["net/a/x", "net/b/x", "net/c/x", "net/a/y"], False), 1),
    (rules_structure.rule_directory_cycles, "layers", chain(["net/a/x", "net/a/y", "net/b/x"], False), 0),
    (rules_structure.rule_module_cycles, "cycle of 11", chain(numbered(11), True), 1),
    (rules_structure.rule_module_cycles, "cycle of 10", chain(numbered(10), True), 0),
    (rules_structure.rule_module_cycles, "chain of 11", chain(numbered(11), False), 0),
]


def call_ring(count, last_body, directory="shards/replication"):
    """{path: text} of files without includes that each call the next one. The last one's function has `last_body`."""
    bodies = [f"m{number + 1}_run();" for number in range(count - 1)] + [last_body]
    return {f"{directory}/m{number}.c": f"void m{number}_run(void) {{\n    {body}\n}}\n" for number, body in enumerate(bodies)}


# Cycles of calls
RING = rules_call_cycles.CALL_CYCLE_MODULES_MAX + 1
CASES += [(rules_call_cycles.rule_call_cycles, *case) for case in [
    ("above the limit", call_ring(RING, "m0_run();"), 1),
    ("at the limit", call_ring(RING - 1, "m0_run();"), 0),
    ("another feature", call_ring(RING, "m0_run();", "net"), 0),
    ("closed by an address", call_ring(RING, "message->run = m0_run;"), 1),
    ("a field, a tag and a comment", call_ring(RING, "struct m0_run *a = b->m0_run(c.m0_run); /* m0_run() */"), 0),
    ("closed by an inline function",
     call_ring(RING - 1, "a_run();") | {"shards/replication/a.h": "static inline void a_run(void) {\n    m0_run();\n}\n"}, 1),
    ("a prototype", call_ring(RING, "") | {f"shards/replication/m{RING - 1}.h": "void m0_run(void);\n"}, 0),
    ("a static function", call_ring(RING, "step();") | {"shards/replication/m0.c": "static void step(void) {\n    m1_run();\n}\n"}, 0),
]]

# Commands
CASES += [
    (rules_commands.rule_effects_from_results, "core/types/a.c", "memcpy(mem_alloc(n), x->argv, n); effect_put(kv, n, a);", 1),
    (rules_commands.rule_effects_from_results, "core/types/a.c", "plain[i] = x->argv[i + skipped]; effect_put(kv, n, plain);", 1),
    (rules_commands.rule_effects_from_results, "core/types/a.c", "memcpy(argv + n, x->argv + values_at, n); effect_put(kv);", 0),
    (rules_commands.rule_effects_from_results, "core/types/a.c", "memcpy(a, x->argv, n);\n}\neffect_put(kv);", 0),
    (rules_commands.rule_turns, "shards/cluster/migration/a.c", "while (hooks->route_replicated(conn, r)) {}", 1),
    (rules_commands.rule_turns, "shards/cluster/migration/a.c", "while (hooks->route_replicated(c, r) && turn_may_continue(s, c)) {}", 0),
]

# The reach of tables: a header that leads to the table, and as many includers as the limit allows, or one more.
CASES += [(rules_structure.rule_table_reach, table,
           {table: "", "net/a.h": '#include "net/b.h"', "net/b.h": line, "net/other.c": "",
            **{f"test/a{i}.c": '#include "net/a.h"' for i in range(rules_structure.TABLE_REACH_MAX + excess)}}, excess)
          for excess in (0, 1) for table, line in [
              ("net/a_counters.def", '#define COUNTERS_TABLE "net/a_counters.def"'),
              ("core/command/table/a.def", '#include "core/command/table/a.def"'),
              ("core/types/a/errors.def", '#include "types_errors.inc"'),
              ("core/config/sections/a.def", '#define CONFIG_TABLE "core/config/sections/a.def"')]]

# Benchmarks: a script, bench/x/a.py, and the files that may run it.
SCRIPT = 'if __name__ == "__main__":\n    main()\n'
CASES += [(rules_bench.rule_bench_scripts, name,
           {"bench/publish.py": "", "bench/x/a.py": SCRIPT, **dict.fromkeys(rules_bench.RUN_BY_HAND, SCRIPT), **files}, expected)
          for name, files, expected in [
              ("not run", {}, 1),
              ("published", {"bench/publish.py": 'RUNS = {"a": f"x/a.py {ALL}"}'}, 0),
              ("run by a test", {"test/e2e/test_a.py": 'run(ROOT / "bench/x/a.py")'}, 0),
              ("only mentioned", {"test/e2e/test_a.py": '"""bench/x/a.py measures it."""  # bench/x/a.py'}, 1),
              ("imported", {"bench/publish.py": 'RUNS = ["y/b.py"]', "bench/y/b.py": "import c", "bench/y/c.py": "from x import a"}, 0),
              ("imported by an unused script", {"bench/x/b.py": "import a\n" + SCRIPT}, 2),
              ("needless exception", {"bench/publish.py": 'RUNS = ["x/a.py", "memory/soak.py"]'}, 1)]]
SWITCHED = {"core/a.c": "if (OPTIMIZATION(fast)) f();"}
OWN_DIRECTIVE = {"core/config/sections/a.def": 'ROW_BOOL(go_fast, "go-fast", NULL, true, CONFIG_OWN,'}
CASES += [
    (rules_bench.rule_mechanisms, "not measured", SWITCHED, 1),
    (rules_bench.rule_mechanisms, "no gain", SWITCHED | {rules_bench.MECHANISM_RESULTS: '{"rows": [["fast", "1.01"]]}'}, 1),
    (rules_bench.rule_mechanisms, "a gain", SWITCHED | {rules_bench.MECHANISM_RESULTS: '{"rows": [["fast", "1.20"]]}'}, 0),
    (rules_bench.rule_own_directives, "only in the reference", OWN_DIRECTIVE | {"docs/reference/CONFIG.md": "`go-fast`"}, 1),
    (rules_bench.rule_own_directives, "in a guide", OWN_DIRECTIVE | {"docs/guides/A.md": "Set `go-fast no`."}, 0),
    (rules_bench.rule_commit_hashes, "a baseline", {"bench/a.py": 'OLD = "1234abcd"'}, 1),
    (rules_bench.rule_commit_hashes, "a result", {"docs/PERF.md": "<!-- machine -->\n1234abcd\n<!-- end -->\n10000000 keys"}, 0),
]

# Documentation
CASES += [
    (rules_docs.rule_links, "docs/a.md", "[here](no/such/page.md) and [there](NOWHERE.md#part)\n", 2),
    (rules_docs.rule_links, "docs/a.md", "# A `part`\n[a](../test/rules/rules.py), [b](https://example.org/x), [c](#a-part)\n", 0),
    (rules_docs.rule_links, "anchors", {"docs/a.md": "[a](../b.md#x) [b](../b.md#y)", "b.md": "# X\n```\n# Y\n```\n"}, 1),
    (rules_docs.rule_file_names, "docs/a.md", "`test/gone`, [net/gone.c](../net) and gone.h.\n", 3),
    (rules_docs.rule_file_names, "docs/a.md", "net/*.c, *_gen.c, <lua.h>, dump.rdb, build/test/x, https://a.org/b.md\n", 0),
    (rules_docs.rule_file_names, "short forms", {"a.md": "net/x/a.c, x/a.c, a.c, net/x/a, net/x/.", "net/x/a.c": ""}, 0),
    (rules_docs.rule_file_names, "moved file", {"a.md": "net/a.c", "net/x/a.c": ""}, 1),
    (rules_docs.rule_identifiers, "docs/internals/a.md", "`conn_gone`, `struct conn_gone` and `conn_gone()`\n", 3),
    (rules_docs.rule_identifiers, "present", {"net/README.md": "`conn_open` `conn_read` `is_`", "net/conn_read.c": "conn_open();"}, 0),
    (rules_docs.rule_messages, "reworded", {rules_docs.TROUBLESHOOTING: '"no disk", "a comment"', "net/a.c": '/* "a comment" */ f("no space");'}, 2),
    (rules_docs.rule_messages, "present", {rules_docs.TROUBLESHOOTING: '"port … is in use"', "net/a.c": 'f("port %d is "\n  "in use.");'}, 0),
]

# C source, allow-list, expected number of findings
OBJECT_CASES = [
    ("int ds_count;\n", "", 1),
    ("static int counter = 3;\nint ds_next(void);\nint ds_next(void) { return counter++; }\n", "", 1),
    ("static thread_local int x;\nint ds_next(void);\nint ds_next(void) { return x++; }\n", "", 1),
    ("static thread_local int x;\nint ds_next(void);\nint ds_next(void) { return x++; }\n", "core/ds/a.c x why\n", 0),
    ("int ds_next(void);\nint ds_next(void) { static int calls; return calls++; }\n", "", 1),
    ("const char *const ds_names[] = {\"one\", \"two\"};\nconst int ds_limit = 4;\n", "", 0),
    ("const int limit = 4;\n", "", 1),
    ("const int ds_limit = 4;\n", "core/ds/a.c gone why\n", 1),
]


def restriction_cases():
    """Each row reports its example in a file that it covers, but not in a comment there, nor in a file that it does not cover."""
    paths = [path for path in rules.tracked_files() if path.endswith((".c", ".h", ".def"))]
    for row in rules_names.RESTRICTIONS:
        rule = functools.update_wrapper(functools.partial(rules_names.rule_restrictions, rows=[row]), rules_names.rule_restrictions)
        covered = next(filter(row.coverage().match, paths))
        yield rule, covered, row.example, 1
        if not row.in_literals:
            yield rule, covered, f"/* {row.example} */", 0
        if row.owners:
            yield rule, next(filter(re.compile("|".join(row.owners)).match, paths)), row.example, 0


CASES += restriction_cases()


def findings_of_case(rule, path, text):
    files = text if isinstance(text, dict) else {path: text}
    tree = [Source(*file) for file in files.items()]
    if rule is rules.rule_paths:
        return sorted({finding for checkout in ("/place/of/checkout", "/src", "/src/basalt") for finding in rule(tree, checkout)})
    return list(rule(tree))


def findings_of_object(text, allowed):
    with tempfile.TemporaryDirectory() as directory:
        source = Path(directory) / "a.c"
        source.write_text(text)
        compiled = Path(directory) / "a.o"
        subprocess.run(["gcc", "-std=c23", "-O1", "-fPIC", "-c", "-o", str(compiled), str(source)], check=True)
        return list(rules.check_objects([("core/ds", compiled)], rules.read_allowed(allowed)))


def run():
    """Returns the exit status; the last line is `N passed, M failed`."""
    failed = 0
    for rule, path, text, expected in CASES:
        found = findings_of_case(rule, path, text)
        if len(found) != expected:
            failed += 1
            print(f"{rule.__name__}: {expected} expected, got {found} in {path}:\n{str(text)[:200]}")
    for text, allowed, expected in OBJECT_CASES:
        found = findings_of_object(text, allowed)
        if len(found) != expected:
            failed += 1
            print(f"objects: {expected} expected, got {found} for:\n{text}")
    unproven = {rule.__name__ for rule in rules.RULES} - {case[0].__name__ for case in CASES if case[3] > 0}
    if unproven:
        failed += 1
        print(f"no failing case for {unproven}")
    print(f"{len(CASES) + len(OBJECT_CASES) + 1 - failed} passed, {failed} failed")
    return 1 if failed else 0
