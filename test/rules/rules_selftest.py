"""Tests rules.py: each case is a violation that must be reported, or similar valid code that must not be."""

import subprocess
import tempfile
from pathlib import Path

import rules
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
from rules import Source

THEORY = "/* Theory. */\n"
LONG_BODY = "    x++;\n" * 75

# rule, path, text, expected number of findings
CASES = [
    (rules_readability.rule_basics, "core/ds/a.c", "size_t n = a->len < limit ? a->len : limit;\n", 1),
    (rules_readability.rule_basics, "core/ds/a.c", "return f(a > b + 1 ? b + 1 : a, 2);\n", 1),
    (rules_readability.rule_basics, "core/ds/a.c", "enum { LARGER = A > B ? A : B };\nint x = a < b ? a : c;\n", 0),
    (rules_readability.rule_basics, "core/ds/a.c", "for (struct link *n = head->next; n != head; n = n->next)\n", 1),
    (rules_readability.rule_basics, "core/ds/a.c", "size_t count = items.len / sizeof(struct item);\n", 1),
    (rules_readability.rule_standard_terms, "core/vector/a.c", "int LAST_INSTALLMENT; /* Sketches are small. */\n", 2),
    (rules_readability.rule_standard_terms, "core/types/cms/README.md", "A count-min sketch; moveto.\n", 0),
    (rules_readability.rule_reserved_words, "shards/search/a_rounds.h", THEORY + "struct stats_journal {\n", 2),
    (rules_readability.rule_reserved_words, "persist/aof/journal.h", THEORY + "struct background {\n};\nstruct round_trip {\n", 0),
    (rules_readability.rule_comments_stand_alone, "core/ds/a.h", "bool has_news; /* for them */\n/* The same, but faster. */\n", 2),
    (rules_readability.rule_comments_stand_alone, "core/ds/a.h", "/* The same key may occur twice. For those keys, ... */\n", 0),
    (rules_structure.rule_tenant_loops, "net/a.c", "LINK_FOR_EACH (struct conn, conn, &shard->conns, in_shard)\n", 1),
    (rules_structure.rule_shards_drawing, "drawn", {"shards/README.md": "a/  b\nc/\n", "shards/a/b/x.c": "", "shards/c/x.c": ""}, 0),
    (rules_structure.rule_shards_drawing, "renamed", {"shards/README.md": "a/  b\n", "shards/a/c/x.c": ""}, 2),
    (rules_structure.rule_shards_drawing, "too many",
     {"shards/README.md": "".join(f"d{i}/\n" for i in range(11))} | {f"shards/d{i}/x.c": "" for i in range(11)}, 1),
    (rules.rule_top_level, "scripts/a.sh", "", 1),
    (rules.rule_top_level, ".ci/run", "", 0),
    (rules.rule_file_size, "core/ds/a.c", THEORY * 801, 1),
    (rules.rule_file_size, "core/ds/a.c", THEORY * 800, 0),
    (rules.rule_function_size, "core/ds/a.c", "int a_f(int x) {\n" + LONG_BODY + "}\n", 1),
    (rules.rule_function_size, "core/ds/a.c",
     "/* rules: long function, one case per opcode */\nint a_f(int x) {\n" + LONG_BODY + "}\n", 0),
    (rules.rule_function_size, "core/ds/a.c", "static const int table[] = {\n" + "    1,\n" * 75 + "};\n", 0),
    (rules.rule_function_size, "core/ds/a.c", "struct a {\n" + "    int x; /* ( */\n" * 75 + "};\n", 0),
    (rules.rule_function_size, "core/ds/a.c",
     "#define A(x) { \\\n    x\nint a_f(void) {\n    return '{';\n}\nint a_g(int x) {\n" + LONG_BODY + "}\n", 1),
    (rules.rule_function_size, "cmake/a.py", "def f(x):\n" + "    x += 1\n" * 75, 1),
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
    (rules.rule_includes, "shards/execute/txn/a.c", '#include "shards/runtime/stamp.h"\n', 1),
    (rules.rule_prefix, "test/unit/a_test.c", "int anything(void) {\n    return 1;\n}\n", 0),
    (rules.rule_includes, "core/ds/a.c", '#include "dict.h"\n', 1),
    (rules.rule_includes, "core/ds/a.c", '#include "../io/io.h"\n', 1),
    (rules.rule_includes, "core/ds/a.c", '#include "core/ds/dict.h"\n', 0),
    (rules.rule_includes, "core/ds/a.c", '#include "table.inc"\n', 0),
    (rules.rule_includes, "net/conn.c", "#include <liburing.h>\n", 1),
    (rules.rule_includes, "core/io/io_uring.c", "#include <liburing.h>\n", 0),
    (rules.rule_includes, "bench/ceiling/main.c", "#include <liburing.h>\n", 0),
    (rules.rule_includes, "shards/runtime/inbox.c", "#include <ck_fifo.h>\n", 1),
    (rules.rule_includes, "core/base/sync.h", "#include <ck_fifo.h>\n", 0),
    (rules.rule_includes, "core/exec/exec.c", '#include "core/base/sync.h"\n', 1),
    (rules.rule_own_sync, "shards/a.c", "if (atomic_exchange_explicit(&a->is_held, true, memory_order_acquire))\n", 1),
    (rules.rule_own_sync, "shards/a.c", "while (atomic_exchange(&a->is_held, true))\n", 1),
    (rules.rule_own_sync, "shards/a.c", "if (!atomic_exchange(&a->is_logged, true))\n", 0),
    (rules.rule_own_sync, "shards/a.c", "top = atomic_exchange(&a->top, NULL);\n", 1),
    (rules.rule_own_sync, "shards/a.c", "atomic_thread_fence(memory_order_acquire);\n", 1),
    (rules.rule_own_sync, "shards/a.c", "ck_spinlock_fas_lock(&a->lock);\n", 1),
    (rules.rule_own_sync, "core/base/sync.h", "ck_spinlock_fas_lock(&a->lock);\n", 0),
    (rules.rule_includes, "core/ds/a.c", "#include <mimalloc.h>\n", 1),
    (rules.rule_includes, "core/value/a.c", "#include <liblzf/lzf.h>\n", 1),
    (rules.rule_includes, "core/handlers/cmd_a.c", "#include <lua.h>\n", 1),
    (rules.rule_includes, "core/exec/exec.c", "#include <stdatomic.h>\n", 1),
    (rules.rule_c23, "core/ds/a.c", "#include <stdbool.h>\n_Alignas(8) int x;\n", 2),
    (rules.rule_c23, "core/ds/a.c", "alignas(8) bool x;\n", 0),
    (rules.rule_includes, "core/exec/exec.c", "#include <pthread.h>\n", 1),
    (rules.rule_includes, "core/exec/exec.c", "#include <sys/socket.h>\n", 1),
    (rules_structure.rule_transit_memory, "shards/execute/txn/txn_a.c", "void *a(void) { return mem_zalloc(1); }\n", 1),
    (rules_structure.rule_transit_memory, "shards/execute/txn/txn_a.c", "void *a(void) { return mem_zalloc_uncounted(1); }\n", 0),
    (rules_structure.rule_counted_memory, "core/search/a.c", "void *a(void) { return mem_alloc_uncounted(1); }\n", 1),
    (rules_structure.rule_counted_memory, "shards/search/query/a.c", "void a(void) { mem_adjust_count(-1); }\n", 1),
    (rules_structure.rule_counted_memory, "core/script/script_vm.c", "void *a(void) { return mem_alloc_uncounted(1); }\n", 0),
    (rules_structure.rule_one_rdb_writer, "shards/storage/recovery/a.c", "void a(void) { rdb_file_put_head(w, s, x); rdb_index_add_block(i, 0); }\n", 2),
    (rules_structure.rule_one_rdb_writer, "persist/rdb/snapshot_writer.c", "void a(void) { rdb_index_add_block(i, 0); }\n", 0),
    (rules_structure.rule_state_file, "shards/replication/role/a.c", "node_state_encode(s, b); node_state_decode(f, 0, s);", 2),
    (rules_structure.rule_state_file, "persist/tools/a.c", 'f("group-%s.state", name); f(name, ".state");', 2),
    (rules_structure.rule_state_file, "cluster/acceptor/node_state.c", 'void node_state_encode(void) { f("a.state"); }', 1),
    (rules_structure.rule_state_file, "shards/a.c", 'f("a", b.state, "c"); /* node_state_decode reads "a.state" */', 0),
    (rules_structure.rule_state_file, rules_structure.STATE_FILE_OWNER, 'node_state_encode(s, b); f("group-%s.state");', 0),
    (rules_structure.rule_state_file, "test/unit/a_test.c", 'node_state_encode(s, b); f("group-%s.state");', 0),
    (rules_structure.rule_atomic_file, "shards/server/lifecycle/a.c", "void a(void) { e = io_fs_rename(fs, from, to); }\n", 1),
    (rules_structure.rule_atomic_file, "core/os/a.c", "void a(void) { rename(from, to); renameat2(0, from, 0, to, 0); }\n", 2),
    (rules_structure.rule_atomic_file, "core/io/atomic_file.c", "void a(void) { e = io_fs_rename(fs, from, to); }\n", 0),
    (rules_structure.rule_atomic_file, "cluster/gossip/a.c", "void a(void) { gossip_node_rename(g, node, id); }\n", 0),
    (rules_structure.rule_effect_log, "shards/execute/txn/a.c", '#include "cluster/replication/repl_log.h"\nn = shard->repl_log->bytes;', 2),
    (rules_structure.rule_commit_state, "shards/execute/txn/a.c", "commit_set_limit(shard, 0, shard->commit->lsn); commit_end(shard, r);", 2),
    (rules_structure.rule_commit_state, "shards/storage/persistence/aof_a.c", "commit_set_limit(shard, 0, shard->commit->lsn);", 1),
    (rules_structure.rule_commit_state, "shards/execute/command/commit_command.c", "commit_set_limit(shard, 0, shard->commit->lsn);", 0),
    (rules_structure.rule_effect_log, "shards/replication/primary/a.c", "n = shard->repl_log->bytes;", 0),
    (rules_structure.rule_generated_sums, "shards/server/admin/info.c", "sum->figures.hits += a->figures.hits;", 1),
    (rules_structure.rule_published_state, "shards/server/admin/stats.def", "i->server->save->saves + atomic_load(&i->server->a)", 1),
    (rules_structure.rule_generated_sums, "shards/server/admin/info.c", "void info_dbs_add(void) {\nsum->keys += a->keys;\n}", 0),
    (rules_structure.rule_generated_sums, "shards/pubsub/a.c", "s->a += p->a; s->b += p->b; s->c = MAX_OF(s->c, p->c);", 1),
    (rules_structure.rule_generated_sums, "shards/pubsub/a.c", "s->a += p->a; s->b += p->b; s->c += p->d;\n}\ns->c += p->c;", 0),
    (rules_structure.rule_inbox_push, "shards/execute/txn/a.c", "inbox_push(to, m); inbox_push_lane(to, 0, 0, m);", 2),
    (rules_structure.rule_inbox_push, "shards/runtime/delivery.c", "inbox_push(to, m);", 0),
    (rules_structure.rule_commit_journal, "persist/tools/a.c", "e = segment_scan(r, &scan, why, size);", 1),
    (rules_structure.rule_commit_journal, "persist/tools/a.c", "r->patch = patch; e = segment_scan(r, &scan, why, size);", 0),
    (rules_structure.rule_no_simulator, "shards/storage/recovery/a.c", "fs = sim ? io_sim_fs(sim, 0) : io_fs_real();", 2),
    (rules_structure.rule_no_simulator, "persist/tools/a.c", "fs = io_fs_real();", 0),
    (rules_structure.rule_no_simulator, "core/io/a.c", "if (backend == IO_SIM && io_fs__is_real(fs)) io_sim__open();", 2),
    (rules_structure.rule_no_simulator, "shards/runtime/a.c", "n = YIELD_IS_ON || !io_fs__is_real(fs) ? 1 : 2;", 2),
    (rules_structure.rule_os_calls, "persist/aof/a.c", "if (lstat(p, &s) == 0) unlink(p); usleep(time(NULL));", 4),
    (rules_structure.rule_os_calls, "persist/aof/a.c", "struct stat s; e = io_fs_stat(fs, p, &s); ops->open(p); /* time() */", 0),
    (rules_structure.rule_os_calls, "core/os/a.c", "unlink(p);", 0),
    (rules.rule_atomics, "core/ds/a.c", "static _Atomic int x;\n", 1),
    (rules.rule_atomics, "net/a.c", "int a(int *x) { return __atomic_load_n(x, 0); }\n", 1),
    (rules.rule_atomics, "shards/a.c", "static _Atomic int x;\n", 0),
    (rules.rule_atomics, "core/ds/a.c", "/* _Atomic would be wrong here. */\n", 0),
    (rules.rule_paths, "docs/a.md", "see /ho" + "me/someone/notes\n", 1),
    (rules.rule_paths, "docs/a.md", "see /place/of/checkout/core/a.c\n", 1),
    (rules.rule_paths, "cmake/Dockerfile", "RUN /src/cmake/package.sh\n", 0),
    (rules.rule_paths, "docs/a.md", "see https://example.org/ho" + "me/x and /etc/hosts\n", 0),
    (rules.rule_sleeps, "test/e2e/test_a.py", "time.sleep(1)\n", 1),
    (rules.rule_sleeps, "test/e2e/test_a.py", "from time import monotonic, sleep\n", 1),
    (rules.rule_sleeps, "test/support/wait.py", "time.sleep(1)\n", 0),
    (rules.rule_markers, "docs/a.md", "TO" + "DO: write this\n", 1),
    (rules.rule_markers, "core/ds/a.c", "/* FIX" + "ME */\n", 1),
    (rules.rule_markers, "core/ds/a.c", 'open("/tmp/a-XXXXXX");\n', 0),
    (rules_structure.rule_tenant_loops, "shards/server/lifecycle/cron.c", "for (int db = 0; db < shard->engine.db_count; db++) {}\n", 1),
    (rules_structure.rule_tenant_loops, "shards/execute/acl/a.c", "for (node = shard->conns.next; node != head; node = node->next) {}\n", 1),
    (rules_structure.rule_tenant_loops, "shards/server/admin/a.c", "for (int db = 0; db < engine->db_end; db++) {}\n", 0),
    (rules.rule_prefetch, "core/ds/a.c", "void a_f(void *p) { __builtin_prefetch(p); }\n", 1),
    (rules.rule_prefetch, "core/base/attr.h", "void a_f(void *p) { __builtin_prefetch(p); }\n", 0),
    (rules.rule_nested_loops, "shards/search/query/a.c", "void a_f(void) { shard_run_loop_once(shard, true); }\n", 1),
    (rules.rule_nested_loops, "shards/storage/recovery/a.c", "void a_f(void) { shard_run_loop_once(shard, false); }\n", 0),
    (rules.rule_opening, "core/ds/a.h", "/* A contract. */\n#pragma once\nint a_x(void);\n", 0),
    (rules.rule_opening, "core/ds/a.h", "/* #pragma once */\nint a_x(void);\n", 1),
    (rules.rule_opening, "core/ds/a.c", THEORY + "int x;\n", 0),
    (rules.rule_opening, "core/ds/a.c", '#include "core/ds/a.h"\n', 1),
    (rules.rule_typedefs, "core/ds/a.h", "typedef struct a {\n    int x;\n} a_t;\n", 1),
    (rules.rule_typedefs, "core/ds/a.h", "typedef int (*a_fn)(uint8_t x);\n", 0),
    (rules.rule_dead_headers, "core/ds/a.h", "#pragma once\n", 1),
]
CASES += [(rules.rule_calls, "bench/a.c", f"int f(void) {{ return {name}(x); }}\n", 1) for name in rules.BANNED]
CASES += [(rules.rule_calls, "core/ds/a.c", f"int f(void) {{ return {name}(x); }}\n", 1) for name in rules.ALLOCATORS]
CASES += [
    (rules.rule_calls, "core/base/mem.c", "void mem_free(void *p) { free(p); }\n", 0),
    (rules.rule_calls, "test/unit/a_test.c", "void f(void *p) { free(p); }\n", 0),
    (rules.rule_calls, "core/ds/a.c", "void a_f(struct a *a) { a->free(a); mem_free(a); } /* free(a) */\n", 0),
]


def chain(modules, is_closed):
    """{path: text} of modules that each include the next one; if closed, the last includes the first."""
    targets = modules[1:] + [modules[0] if is_closed else modules[-1]]
    files = {f"{module}.c": f'#include "{target}.h"\n' for module, target in zip(modules, targets)}
    return files | {f"{module}.h": "" for module in modules}


def numbered(count):
    return [f"net/m{number}" for number in range(count)]


def conn_header(more, fields=""):
    """A net/conn.h with `fields`, and as many plain fields as the limit plus `more`."""
    count = rules_structure.FIELDS_MAX["conn"][1] + more
    return {"net/conn.h": "struct conn {\n" + "    int a; /* b, c; */\n" * count + fields + "};\nstruct other {\n    int a, b;\n};\n"}


# Cases of several files: rule, description, {path: text}, expected number of findings
CASES += [
    (rules_structure.rule_struct_fields, "at the limit", conn_header(0), 0),
    (rules_structure.rule_struct_fields, "above the limit", conn_header(1), 1),
    (rules_structure.rule_struct_fields, "below the limit", conn_header(-1), 1),
    (rules_structure.rule_struct_fields, "two in one declaration", conn_header(-1, "    int b, c;\n"), 1),
    (rules_structure.rule_struct_fields, "a callback is one field", conn_header(-1, "    void (*f)(int a, void (*g)(int, int));\n"), 0),
    (rules_structure.rule_struct_fields, "an anonymous struct", conn_header(-2, "    struct { int b; int c; };\n"), 0),
    (rules_structure.rule_struct_fields, "an embedded struct", conn_header(-1, "    struct other b;\n"), 1),
    (rules_structure.rule_struct_fields, "pointers and results", conn_header(-4, "    struct other *b, c[2 * N];\n    struct other (*f)(void);\n"), 0),
    (rules_structure.rule_struct_fields, "embedded twice over",
     conn_header(-3, "    struct x b;\n") | {"net/x.h": "struct x {\n    struct other a;\n    int b;\n};\n"}, 0),
    (rules_structure.rule_struct_fields, "a basic struct",
     conn_header(-1, "    struct x b;\n") | {"core/base/x.h": "struct x {\n    int a, b;\n};\n"}, 0),
    (rules_structure.rule_struct_fields, "the rows of a table", conn_header(0, '#define ROW(a, b) \\\n    int a;\n#include "net/a.def"\n'), 0),
    (rules_structure.rule_feature_rows, "a feature's header", {"shards/server/lifecycle/cron.c": '#include "shards/pubsub/a.h"\n'}, 1),
    (rules_structure.rule_feature_rows, "a call without the header",
     {"shards/server/admin/live_config.c": "    a_tick();\n", "shards/pubsub/a.h": "void a_tick(void);\n"}, 1),
    (rules_structure.rule_feature_rows, "the runtime",
     {"shards/server/lifecycle/cron.c": '#include "shards/runtime/a.h"\n    a_tick();\n', "shards/runtime/a.h": "void a_tick(void);\n"}, 0),
    (rules_structure.rule_struct_fields, "the struct has moved", {"net/conn.h": "struct conn;\n"}, 1),
    (rules_tier.rule_knowing_files, "at the limit", {f"{name}.c": "tier_tick(shard);" for name in numbered(rules_tier.KNOWING_FILES_MAX)}, 0),
    (rules_tier.rule_knowing_files, "above the limit", {f"{name}.c": "tier_tick(shard);" for name in numbered(rules_tier.KNOWING_FILES_MAX + 1)}, 1),
    (rules_structure.rule_directory_size, "31 modules", chain(numbered(31), False), 1),
    (rules_structure.rule_directory_size, "30 and a subdirectory", chain(numbered(30) + ["net/sub/a"], False), 0),
    (rules_structure.rule_directory_cycles, "no module cycle", chain(["net/a/x", "net/b/x", "net/c/x", "net/a/y"], False), 1),
    (rules_structure.rule_directory_cycles, "layers", chain(["net/a/x", "net/a/y", "net/b/x"], False), 0),
    (rules_structure.rule_one_budget, "core/a.c", "bool a_free_step(struct a *a, size_t effort_max, int64_t *work_left);", 2),
    (rules_structure.rule_one_budget, "shards/a.c", "bool trim_step(struct task *task, int64_t deadline_ns);", 1),
    (rules_structure.rule_one_budget, "shards/a.c", "bool trim_step(struct budget *budget); void wait(int64_t deadline_ns);", 0),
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
AT_ID_LIMIT = "id == COMMAND_GET;\n" * rules_commands.ID_COMPARISONS_MAX
CASES += [(rules_commands.rule_command_ids, "shards/a.c", AT_ID_LIMIT + more, expected) for more, expected in [
    ("", 0), ("id != COMMAND_SET", 1), ("case COMMAND_ACL_LOG:", 1), ("COMMAND_SET == id", 1),
    ("parent == COMMAND_NONE /* id == COMMAND_SET */ || REPL_COMMAND_EXEC == kind", 0)]]
CASES += [
    (rules_commands.rule_command_ids, "core/handlers/a.c", AT_ID_LIMIT + "id == COMMAND_SET", 0),
    (rules_structure.rule_peer_connect, "shards/cluster/rpc/a.c", "ip = c->bind_source_addr; p.target.tls = NULL; outbound_open(s, t, x);", 3),
    (rules_structure.rule_peer_connect, "shards/runtime/peer.c", "ip = c->bind_source_addr; outbound_open(s, t, x);", 0),
    (rules_structure.rule_peer_connect, "cluster/sentinel/a.c", 'resp_bulk_cstr(o, "AUTH");\nput("$4\\r\\nAUTH\\r\\n");', 2),
    (rules_structure.rule_peer_connect, "cluster/sentinel/a.c", 'resp_auth_put(o, "AUTH", u, p);\nbytes_is_word(a, "AUTH");', 0),
    (rules_structure.rule_node_calls, "shards/search/query/a.c", "hooks->get_cluster_secret(server, secret);", 1),
    (rules_structure.rule_node_calls, "shards/cluster/rpc/a.c", "hooks->get_cluster_secret(server, secret);", 0),
    (rules_tier.rule_stubs, "core/handlers/string/a.c", "if (entry_is_stub(e))", 1),
    (rules_tier.rule_stubs, "shards/storage/flash/a.c", "if (entry_is_stub(e))", 0),
    (rules_tier.rule_blocking_reads, "core/search/a.c", "cold_read(&key, COLD_INDEX, &copy);", 1),
    (rules_tier.rule_blocking_reads, "core/exec/read_ahead.c", "cold_read(&key, COLD_INDEX, &copy);", 0),
    (rules_tier.rule_one_pass, "shards/storage/flash/tier_snapshot.c", "tier_walk__begin(&walk, tier, region);", 1),
    (rules_tier.rule_one_pass, "shards/storage/flash/tier_pass.c", "tier_walk__begin(&walk, tier, region);", 0),
    (rules_tier.rule_keys_acquire, "shards/execute/txn/a.c", "key_locks_enter(locks, waiter);", 1),
    (rules_tier.rule_keys_acquire, "shards/execute/txn/keys.c", "key_locks_enter(locks, waiter);", 0),
    (rules_tier.rule_tier_state, "shards/execute/txn/a.c", '#include "shards/storage/flash/tier_state.h"', 1),
    (rules_tier.rule_tier_state, "shards/execute/txn/a.c", '#include "shards/storage/flash/tier_fetch.h"', 0),
    (rules_gate.rule_gate_state, "shards/execute/txn/a.c", "n = shard->gate->hold_count;", 1),
    (rules_gate.rule_gate_state, "shards/execute/txn/a.c", '#include "shards/request/gate/gate_state.h"', 1),
    (rules_gate.rule_gate_state, "shards/server/lifecycle/features.c", '#include "shards/request/gate/gate_state.h"', 0),
    (rules_gate.rule_gate_state, "shards/server/lifecycle/features.c", "gate__find_reasons(shard);", 1),
    (rules_gate.rule_gate_state, "shards/request/gate/a.c", "n = shard->gate->hold_count;", 0),
    (rules_gate.rule_gate_reasons, "shards/execute/txn/a.c", "gate_is_closed(server, GATE_BACKPRESSURE);", 1),
    (rules_gate.rule_gate_reasons, "shards/execute/txn/a.c", "gate_check(shard, GATE_FOR_RETRY, 0, NULL);", 0),
    (rules_gate.rule_gate_reasons, "shards/storage/health/a.c", "gate_is_closed(server, GATE_AOF_STALL);", 0),
    (rules_gate.rule_gate_causes, "shards/execute/txn/a.c", "gate_close(server, GATE_BACKPRESSURE);", 1),
    (rules_gate.rule_gate_causes, "shards/execute/txn/a.c", "gate_close(server, GATE_LOADING);", 0),
    (rules_commands.rule_one_call, "shards/execute/txn/a.c", "exec_run(&x);", 1),
    (rules_commands.rule_one_call, "shards/execute/command/call.c", "exec_run(&x);", 0),
    (rules_commands.rule_one_call, "shards/execute/command/call.c", "exec_run(&x); exec_run(&y);", 1),
    (rules_commands.rule_one_call, "persist/aof/a.c", "exec_run(&x);", 0),
    (rules_commands.rule_effects_from_results, "core/types/a.c", "memcpy(mem_alloc(n), x->argv, n); effect_put(kv, n, a);", 1),
    (rules_commands.rule_effects_from_results, "core/types/a.c", "plain[i] = x->argv[i + skipped]; effect_put(kv, n, plain);", 1),
    (rules_commands.rule_effects_from_results, "core/types/a.c", "memcpy(argv + n, x->argv + values_at, n); effect_put(kv);", 0),
    (rules_commands.rule_effects_from_results, "core/types/a.c", "memcpy(a, x->argv, n);\n}\neffect_put(kv);", 0),
    (rules_commands.rule_turns, "shards/frontend/route/a.c", "conn->turn.is_waiting = shard->turns.has_waiting;", 2),
    (rules_commands.rule_turns, "shards/runtime/turn.c", "conn->turn.is_waiting = true;", 0),
    (rules_commands.rule_turns, "shards/cluster/migration/a.c", "while (hooks->route_replicated(conn, r)) {}", 1),
    (rules_commands.rule_turns, "shards/cluster/migration/a.c", "while (hooks->route_replicated(c, r) && turn_may_continue(s, c)) {}", 0),
    (rules_commands.rule_handler_clock, "core/handlers/a.c", "t = x->engine->now_ms;", 1),
    (rules_commands.rule_handler_clock, "core/handlers/a.c", "t = exec_now_ms(x);", 0),
    (rules_commands.rule_limited_replies, "core/types/a.c", "buf_put_char(x->out->buf, c); resp_out_init(&o, &b, 2);", 2),
    (rules_commands.rule_limited_replies, "core/types/a.c", "resp_raw(out, text); n = out->buf->len;", 0),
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
    *((rules_remedies.rule_remedies, name, {rules_docs.TROUBLESHOOTING: "# A\n\nRun:\n\n    fix\n\n| Sign | Do |\n|---|---|\n| full | free |\n",
                                            "test/test_a.py": "def test_b():\n", rules_remedies.REMEDIES: lines}, count)
      for name, lines, count in [("tied", "# A\nfix -> no remedy\nfull -> test_a.py::test_b\n", 0), ("untied", "", 2),
                                 ("stale", "fix -> test_a.py::test_c\nfull -> no remedy\ngone -> test_a.py::test_b\n", 3),
                                 ("ambiguous", "f -> test_a.py::test_b\n", 1)]),
]

# Invariants: a.c has I1, and the given code.
INVARIANT_TREE = {
    "core/ds/a.c": "/* I1  Another directory needs no test. */\n",
    "test/test_a.py": "def test_b():\n",
    "test/unit/a_test.c": "Test(a, holds, .timeout = 1) {\n",
    "test/sim/a_sim.c": '/* "a comment" */\nexpect(w, is_ok, "one leader per epoch");\n',
    "shards/runtime/injected_bugs.h": "enum injected {\n    INJECTED_NO_CUT, /* 1 */\n};\n",
}
CASES += [(rules_invariants.rule_invariants, name,
           INVARIANT_TREE | {"cluster/gossip/a.c": "/* A.\n *   I1  Holds.\n *\n * I2 of b.h is not defined here. */\n" + code,
                             rules_invariants.INVARIANTS: lines}, count)
          for name, code, lines, count in [
              ("neither", "", "", 1),
              ("asserted", "    must(a); /* I1 */\n", "", 0),
              ("asserted in two lines", "    dcheck(a ||\n           b); /* I1 of a.c */\n", "", 0),
              ("only cited", "    must(a);\n    f(); /* I1 */\n    /* must(a); I1 */\n", "", 1),
              ("an assertion of no invariant", "    must(a); /* I1, I2 */\n", "", 1),
              ("tests", "", "a.c I1 -> test_a.py::test_b a_test.c::holds\n", 0),
              ("a simulator", "", 'a.c I1 -> a_sim.c::INJECTED_NO_CUT a_sim.c::"one leader"\n', 0),
              ("stale tests", "", "a.c I1 -> test_a.py::test_c a_test.c::gone\n", 2),
              ("stale simulators", "", 'a.c I1 -> a_sim.c::INJECTED_GONE b_sim.c::INJECTED_NO_CUT a_sim.c::"a comment"\n', 3),
              ("no tests", "", "a.c I1\n", 1),
              ("a stale invariant", "    must(a); /* I1 */\n", "a.c I2 -> a_test.c::holds\n", 1),
              ("listed twice", "", "a.c I1 -> a_test.c::holds\n" * 2, 1),
              ("a word in place of a test", "", "a.c I1 -> untested\n", 1)]]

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
