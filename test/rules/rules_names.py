"""The rule of rules.py about names that only certain C files may use. Each row of RESTRICTIONS keeps one mechanism in one place."""

import re
from dataclasses import dataclass

LAYERS = r"(?!.*_gen\.c)(core|net|persist|cluster|shards)/"
EVERYWHERE = ""
SHARDS = "shards/"
HANDLERS = "core/(handlers|types)/"


@dataclass(frozen=True)
class Restriction:
    """Within `scope`, only the `owners` may contain `pattern`. Scope and owners are patterns for the start of a path."""

    pattern: str
    example: str  # code that the pattern must find, for the self-test
    advice: str
    owners: tuple[str, ...] = ()
    scope: str = LAYERS
    in_literals: bool = False  # whether literals and comments count

    def coverage(self):
        """Matches the paths that must not contain the pattern."""
        return re.compile("".join(f"(?!{owner})" for owner in self.owners) + f"(?:{self.scope})")


def header(pattern, example, *owners):
    return Restriction(rf'include [<"](?:{pattern})[>"]', f"#include <{example}>", f"this header belongs to {', '.join(owners)}",
                       owners, in_literals=True)


def newer_form(old, new):
    return Restriction(re.escape(old) + r"\b", old, f"use {new}", scope=EVERYWHERE)


ATOMIC_USERS = (SHARDS, "core/io/", r"core/base/((blob|heap|page_heap)\.[ch]|mem\.c|sync\.h)", r"core/ds/cow\.c",
                r"core/value/hash_names\.", r"net/conn\.h", r"core/log/logger\.")
SYNC = r"core/base/sync\.h"
USE_SYNC = "spin locks and lock-free structures come from libck: use or extend core/base/sync.h"
GATE = "shards/request/gate/"
COMMIT_CODE = ("shards/request/commit/", r"shards/execute/command/(commit_command|effect_reservation)\.")
STATE_FILE_OWNER = r"shards/replication/role/repl_node_state\.c"
PEER_CODE = "net/|cluster/|shards/|core/resp/"
USE_SERVER_FS = "the server does not ask whether it is simulated: use server->fs and server->backend, whatever they are"
# The files that allocate only for requests in transit. test/generators/transit.py checks the effect for each command.
TRANSIT_CODE = (r"shards/runtime/(barrier|batch|key_locks|request|stamp)\.c"
                r"|shards/request/inflight/(deferred|drain|fanout\w*|key_list|multi_batch|report_queue|scatter_gather)\.c"
                r"|shards/request/commit/(commit_group|last_writes|pending_replies)\.c|shards/pubsub/publish_txn\.c"
                r"|shards/execute/\w+/(batch_run|incremental|keys|loan|lock_wait|txn_\w+)\.c|shards/search/query/search_(owner|phase|run|scope)\.c")
# What every command, loop iteration or tick runs.
FREQUENT_CODE = (r"net/|shards/(execute/(acl|blocking|command|txn)/|frontend/route/|runtime/"
                 r"|storage/memory/active_expire\.c|frontend/clients/client_cron\.c|server/lifecycle/cron\.c)")
OS_CALL = r"""(?x)(?<![\w.>])(
    [fl]?stat(?:at|x|v?fs)? | f?access(?:at)? | realpath | getcwd | f?chdir | glob | scandir | n?ftw
  | open(?:at|dir)? | fd?open(?:dir)? | freopen | creat | mk(?:dir(?:at)?|[sd]temp|ostemp) | tmpfile
  | (?:un|sym|read)?link(?:at)? | rename(?:at2?)? | remove | rmdir | [fl]?ch(?:mod|own)(?:at)? | f?utime\w*
  | p(?:read|write)v? | lseek | f?truncate | (?:posix_)?fa(?:llocate|dvise) | f(?:data)?sync | syncfs | flock | lockf | fcntl
  | time | clock | clock_gettime | gettimeofday | timespec_get | (?:u|nano|clock_nano)?sleep
)\("""

# A pattern that begins with a literal is searched many times faster than one that begins with \b.
RESTRICTIONS = [
    # Headers
    header(r"liburing(/.*)?\.h|linux/io_uring\.h", "liburing.h", "core/io/io_uring"),
    header(r"ck_\w+\.h", "ck_fifo.h", SYNC),
    header(r"mimalloc.*\.h", "mimalloc.h", r"core/base/mem\.c"),
    header(r"openssl/.*", "openssl/ssl.h", r"core/base/digest/sha\d+\.", r"core/io/io_tls\.c", r"net/tls_context\.c"),
    header(r"microhttpd\.h", "microhttpd.h", r"shards/server/metrics/metrics_http\.c"),
    header(r"hwloc.*\.h", "hwloc.h", r"core/os/topology\.c"),
    header(r"systemd/.*", "systemd/sd-daemon.h", r"core/os/process\.c"),
    header(r"(.*/)?lzf\.h", "liblzf/lzf.h", r"core/ds/compress\.c"),
    header(r"lz4\.h", "lz4.h", r"core/ds/compress_lz4\.c"),
    header(r"lz4frame\.h", "lz4frame.h", r"core/rdb/rdb_decompress\.c"),
    header(r"zstd\.h|zdict\.h", "zstd.h", r"core/rdb/rdb_decompress\.c", r"shards/storage/compression/compress_zstd\.c"),
    header(r"yajl/.*", "yajl/yajl_parse.h", r"core/json/json_parse\.c"),
    header(r"libstemmer\.h", "libstemmer.h", r"core/search/text/\w+\.c"),
    header(r"utf8proc\.h", "utf8proc.h", r"core/search/text/\w+\.c", r"core/types/suggest/suggest_text\.c"),
    header(r"pcre2\.h", "pcre2.h", r"core/ds/regex\.c"),
    header(r"(lua|lauxlib|lualib|luaconf|lua-cjson)\.h", "lua.h", "core/script/"),
    header(r"stdatomic\.h|core/base/sync\.h", "stdatomic.h", *ATOMIC_USERS),
    header(r"pthread\.h|threads\.h|sys/socket\.h|sys/epoll\.h|netinet/.*|arpa/.*", "pthread.h",
           "core/(io|log|os)/", "net/", "persist/", "cluster/", SHARDS),
    header(r"shards/runtime/stamp\.h", "shards/runtime/stamp.h", "shards/runtime/"),
    header(r"shards/request/gate/gate_state\.h", "shards/request/gate/gate_state.h", GATE, r"shards/server/lifecycle/features\.c"),
    header(r"shards/storage/flash/tier_(state|read|write|walk|pass|ahead|spill|collect)\.h", "shards/storage/flash/tier_state.h",
           "shards/storage/flash/"),

    # The language and the basics
    newer_form("_Static_assert", "static_assert"),
    newer_form("_Alignas", "alignas"),
    newer_form("_Alignof", "alignof"),
    newer_form("_Thread_local", "thread_local"),
    newer_form("_Noreturn", "[[noreturn]]"),
    newer_form("__typeof__", "typeof"),
    newer_form("stdbool.h", "no header"),
    newer_form("__has_feature", "__SANITIZE_ADDRESS__ or __SANITIZE_THREAD__, which the scaling model can undefine"),
    Restriction(r"__builtin_(add|sub|mul)_overflow\b", "__builtin_add_overflow(a, b, &c)", "use <stdckdint.h>", scope=EVERYWHERE),
    Restriction(r"__builtin_prefetch\b", "__builtin_prefetch(p);", "use prefetch_line, because GCC removes a function that only prefetches",
                (r"core/base/attr\.h", r"bench/model/instrument\.h"), scope=EVERYWHERE),
    Restriction(r"\b(TODO|FIXME|HACK|XXX)\b", "/* FIXME */", "finish it or open an issue", scope=EVERYWHERE, in_literals=True),
    Restriction(r"for \((const )?struct link \*\w+( = [^;]*(\.|->)next\b[^;]*; \w+ != |; \(\w+ = link_pop_front)",
                "for (struct link *n = head->next; n != head; n = n->next)", "use a loop such as LINK_FOR_EACH", (r"core/base/link\.h",)),
    Restriction(r"(\.|->)len / sizeof\b", "items.len / sizeof(struct item)", "use a typed array (core/base/dynarray.h)", (
        # These read typed items from bytes that a client or a file has sent.
        r"core/json/json_tree\.c", r"core/types/(cms/cms\.[ch]|tdigest/tdigest\.c|topk/topk\.c)",
        r"core/types/vectorset/(cmd_vectorset|vectorset|vectorset_filter)\.c")),

    # Threads
    Restriction(r"_Atomic\b|__atomic_\w+|__sync_\w+|atomic_(?<!\watomic_)(load|store|fetch|exchange|compare|thread|init)\w*",
                "static _Atomic int x;", "this layer shares nothing between threads", ATOMIC_USERS),
    Restriction(r"atomic_flag\b|pthread_spin_|_test_and_set\b|atomic_exchange\w*\([^;{]*, (true|1),\s*memory_order_acquire",
                "atomic_exchange_explicit(&a->is_held, true, memory_order_acquire)", USE_SYNC, (SYNC,)),
    Restriction(r"while \((__)?atomic_exchange", "while (atomic_exchange(&a->is_held, true))", USE_SYNC,
                (SYNC, r"core/io/io_worker\.c")),  # parks an abandoned thread for good
    Restriction(r"atomic_exchange\w*\([^,;]*,\s*NULL\b", "top = atomic_exchange(&a->top, NULL);", USE_SYNC,
                (SYNC, r"shards/storage/flash/tier_file\.c")),  # an array of slots, not a stack
    Restriction(r"atomic_thread_fence|ck_pr_fence_", "atomic_thread_fence(memory_order_acquire);", USE_SYNC,
                (SYNC, r"shards/runtime/(baton\.h|inbox\.c)")),
    Restriction(r"ck_(?<!\wck_)(?!pr_fence_)\w+\(", "ck_spinlock_fas_lock(&a->lock);",
                "TSan may not understand libck: use core/base/sync.h", (SYNC,)),
    Restriction(r"inbox_push(_lane)?\b", "inbox_push(to, m);",
                "use shards/runtime/delivery.h, which numbers the messages and keeps the credits that bound each lane",
                (r"shards/runtime/(inbox\.[ch]|delivery\.c)",)),

    # Memory
    Restriction(r"(?<![\w.>])([mc]alloc|realloc|free|strn?dup|v?asprintf|posix_memalign|aligned_alloc)\(", "free(p);",
                "allocate through core/base/mem.h", (r"core/base/mem\.c",)),
    Restriction(r"mem_(try_)?(z|re)?alloc(_aligned|_tight)?\(", "mem_zalloc(1)",
                "a request in transit must not evict keys: allocate it uncounted", scope=TRANSIT_CODE),
    Restriction(r"mem_(\w+_uncounted|adjust_count|exemption_add)\(|(buf|dynarray)__(grow|reserve)\(", "mem_alloc_uncounted(1)",
                "use mem_alloc, which counts the block towards maxmemory", (
        r"core/base/(mem|buf|buf_ref|blob|dynarray)\.[ch]",  # the mechanism, and the buffers that all traffic uses
        r"shards/execute/blocking/blocked_client\.c",  # the arguments of a command count while it is blocked
        r"core/io/io(_reaped|_uring_bounded)?\.c",  # data in transit
        r"net/(conn|conn_memory|out_queue|reply_order)\.c",  # a client's buffers count only while it holds them
        TRANSIT_CODE, r"shards/frontend/route/(solo|route_stretch_txn)\.c",  # requests and replies in transit
        # the messages that a request causes
        r"shards/(request/commit/commit|storage/persistence/aof|pubsub/(notify|tracking|tracking_send|receipt|embargo|event_order)|request/stats/monitor|execute/(multi/multi|owner/watch))\.c",
        r"shards/[\w/]+/(cmd_\w+|acl_update|client_filter|definitions|migrate_dump)\.c",  # the input of a command that waits for other shards or nodes
        # the state of a read that runs in slices
        r"core/handlers/generic/cmd_keys\.c|core/keyspace/keyspace_listing\.c|core/types/vectorset/cmd_vectorset_search\.c",
        r"persist/aof/aof_writer\.c",  # the AOF's buffer, as in Redis
        r"cluster/replication/.*|shards/replication/.*",  # the buffers of replicas, as in Redis; the backlog is added at each tick
        # snapshots have their own budget
        r"core/ds/cow\.c|core/exec/engine_snapshot\.c|persist/rdb/snapshot_writer\.c|shards/storage/persistence/snapshot_pipe\.c",
        r"core/rdb/rdb_window\.c|persist/rdb/rdb_load\.c",  # the file that is being loaded
        r"shards/request/waiting/cold_budget\.c",  # what any shard records about a connection that the budget paces
        r"shards/storage/memory/memory_limits\.c",  # the state of a database's limit outlives the heaps, and is counted by hand
        # records and cold values in transit, which have their own budget; the stubs that a snapshot keeps
        r"shards/storage/flash/tier_(read|write|decode|fetch|ahead|snapshot|spill)\.c",
        r"shards/storage/compression/(compression_copies|compression_estimate|trial)\.c",  # expanded values in transit, and samples of values
        r"shards/storage/compression/(compress_zstd|dictionaries)\.c",  # libzstd allocates most of a dictionary, which is counted as a whole
        r"shards/request/stats/stats\.c|shards/server/admin/info_request\.c",  # statistics on their way to the totals, and their readers
        r"shards/request/stats/commandlog\.c",  # the entries of an attempt, until it commits
        r"core/script/script_vm\.c",  # the Lua interpreters, as in Redis
        # each interpreter's records of its scripts and functions; their sources count once, not once for each shard
        r"core/script/script_library\.c|shards/storage/script_store/function_index\.c|shards/execute/scripts/(functions|script_cache)\.c",
    )),

    # The system and files
    Restriction(OS_CALL, "unlink(path);", "use core/io/io_fs.h or core/io/io_system.h, which a simulator can replace", ("core/(io|os|log)/",)),
    Restriction(r"\b(?i:io_sim(_\w*)?|is_sim(ulated)?)\b", "io_sim_fs(sim, 0)", USE_SERVER_FS),
    Restriction(r"io_fs__is_real\b", "io_fs__is_real(fs)", USE_SERVER_FS, ("core/io/",)),
    Restriction(r"io_fs_real\b", "io_fs_real()", USE_SERVER_FS, ("core/io/", "persist/tools/", "shards/server/tools/")),
    Restriction(r"YIELD_IS_ON\b", "if (YIELD_IS_ON)", USE_SERVER_FS, (r"shards/runtime/yield\.h",)),
    Restriction(r"(io_fs_rename|rename(?<!\wrename)(at2?)?)\(", "io_fs_rename(fs, from, to);",
                "replace the file with core/io/atomic_file.h, which does both fsyncs", (
        r"core/io/(atomic_file\.c|io_fs\.[ch])",  # the mechanism, and the system call below it
        r"persist/aof/aof_files\.c",  # the manifest commits a base or segment; the rename follows, and recovery repeats it
        r"persist/aof/aof_dir\.c|shards/storage/persistence/snapshot_path\.c",  # moves another server's files aside where hard links fail
        r"persist/tools/tool_fix\.c",  # keeps a damaged original under a backup name
        r"shards/storage/recovery/recovery_redis\.c",  # moves the imported files of Redis to a backup directory
        r"shards/replication/role/repl_node_state\.c",  # gives a state file its current name; a start finds it under either
        r"persist/backup/backup_files\.c",  # unseals a backup before it deletes the files
    )),
    Restriction(r"rdb_(index_(add|put)\w*|file_put_(head|key)|file_begin_entry|stub_put)\(", "rdb_index_add_block(i, 0);",
                "write keys with persist/rdb/snapshot_writer.h", ("core/rdb/", r"persist/rdb/(rdb_index|snapshot_writer|snapshot_frame)\.")),
    Restriction(r'\.state"', 'f("group-%s.state", name);', "only repl_node_state.c names a node's state file", (STATE_FILE_OWNER,), in_literals=True),
    Restriction(r"node_state_(en|de)code\b", "node_state_encode(s, b);", "only repl_node_state.c reads and writes a node's state file",
                (STATE_FILE_OWNER, r"cluster/acceptor/node_state\.")),

    # Connections to other servers
    Restriction(r"(outbound_open|io_connect)\(", "outbound_open(s, t, x);", "connect with peer_connect",
                (r"net/outbound\.", r"shards/runtime/peer\.c"), scope=PEER_CODE),
    Restriction(r"->bind_source_addr\b|target\.tls = ", "p.target.tls = NULL;", "peer_at chooses TLS and the source address",
                (r"shards/runtime/peer\.c",), scope=PEER_CODE),
    Restriction(r'(?m)^(?=.*AUTH)(?!.*\b(resp_auth_put|bytes_is_word)\().*("|\\n)AUTH("|\\r)', 'resp_bulk_cstr(o, "AUTH");',
                "encode AUTH with resp_auth_put", (r"core/resp/resp_auth\.h",), scope=PEER_CODE, in_literals=True),
    Restriction(r"->get_cluster_secret\b", "hooks->get_cluster_secret(server, secret);",
                "use shards/cluster/rpc/node_call.h to send a command to another node",
                ("shards/cluster/rpc/", r"shards/cluster/migration/slot_importer\.c"), scope=SHARDS),  # an import has its own streams

    # The event loop and its steps
    Restriction(r"run_loop_once\b", "shard_run_loop_once(shard, true);", "to wait for something, use SHARD_WAIT_UNTIL",
                ("shards/(runtime|storage/recovery|server/lifecycle|server/tools)/",)),
    Restriction(r"\b(work_left|effort_left|effort_max)\b|step(?<![a-z]step)\w*\)?\([^;{]*?\bint64_t deadline_ns\b",
                "bool trim_step(struct task *task, int64_t deadline_ns);", "bound the step with a struct budget (core/base/budget.h)"),
    Restriction(r"for \([^(){]*?(< [\w.>-]*(\bdb_count|\bdb_end|>databases)\b|->conns\.next)|LINK_FOR_EACH\w* \([^()]*->conns,",
                "for (int db = 0; db < engine->db_count; db++)", "a loop over all tenants: keep an index of those that have work",
                scope=FREQUENT_CODE),
    Restriction(r"->turns?\.\w+", "conn->turn.is_waiting = true;", "use a function of shards/runtime/turn.h",
                (r"shards/runtime/turn\.",), scope=SHARDS),
    Restriction(r"i->server->(?<!&i->server->)(?<!\wi->server->)(?!run_id|executable|shard_count|start_ms|base_bytes|shards\[0\]->io\b)",
                "i->server->save->saves", "any shard formats INFO, but only shard 0 may read this: use STAT_SERVER_SAMPLED",
                scope=r".*(/stats|_counters)\.def"),

    # Commands
    Restriction(r"exec_run\(", "exec_run(&x);", "use call_run, so that statistics and tracking cannot be forgotten",
                (r"shards/execute/command/call\.c",), scope=SHARDS),
    Restriction(r"engine->now_[mu]s\b", "x->engine->now_ms", "use exec_now_ms, which checks the command's row, or exec_local_ms",
                scope=HANDLERS),
    Restriction(r"resp_out_init\b|(buf_(put|v?printf|room)|BUF_PUT)\w*\([\w>.-]*\bout(->|\.)buf\b", "buf_put_char(x->out->buf, c);",
                "output without the client's limit: use resp_raw or resp_piece", scope=HANDLERS),
    Restriction(r"key_locks_enter\(", "key_locks_enter(locks, waiter);",
                "use keys_acquire (shards/execute/owner/keys.h), which also fetches cold values", (
        r"shards/runtime/key_locks\.[ch]|shards/execute/owner/keys\.c",  # the mechanism
        # they read no value of a named key
        r"shards/runtime/(barrier|task)\.c|shards/pubsub/publish_txn\.c|shards/server/admin/info_request\.c",
        r"shards/execute/owner/incremental\.c",  # the key has just been used, so its value is in RAM
        r"shards/execute/blocking/txn_serve\.c",  # it learns its keys only when it runs, and reads them as a global transaction does
        r"shards/execute/owner/locked_expiry\.c",  # it has no request, and expiry needs no cold value
        r"shards/cluster/migration/migrate_dump\.c",  # it has no request, and reads its values ahead
    )),

    # The commit rule and the gate
    Restriction(r"repl_log(?<!\wrepl_log)\w*", "shard->repl_log->bytes", "use shards/request/commit/effect_log.h",
                ("shards/replication/", r"shards/request/commit/effect_log\.h", r"shards/runtime/features\.def"), scope=SHARDS, in_literals=True),
    Restriction(r"shard(?<!\wshard)s?(\[\w+\])?->(commit|pending_replies)->|commit_(?<!\wcommit_)(use_lsn|raise)\b", "shard->commit->lsn",
                "the state of the commit rule is private: use shards/request/commit", COMMIT_CODE, scope=SHARDS),
    Restriction(r"commit_(?<!\wcommit_)(set_\w+|get_limit|abandon|reserve|note_(newest|unkeyed|effect))\b", "commit_set_limit(shard, 0, lsn);",
                "this is for a condition's owner: use shards/execute/command",
                (*COMMIT_CODE, "shards/storage/persistence/aof", "shards/replication/primary/"), scope=SHARDS),
    Restriction(r"(->|\.)gate\s*->|gate__(?<!\wgate__)\w+", "shard->gate->hold_count",
                "the gate's state is private: use shards/request/gate/gate.h", (GATE,), scope=SHARDS),
    Restriction(r"(gate_is_closed|gate_is_in_force|gate_aof_fault|client_pause_until_ms)\(", "gate_is_closed(server, GATE_LOADING)",
                "use gate_check, with a column for this caller, so that no reason is forgotten", (
        # These set a reason, or report it.
        GATE, "shards/server/(admin|metrics)/", "shards/storage/health/", r"shards/storage/persistence/(aof|disk_stall\.c)",
        "shards/replication/role/",
        r"shards/server/process/shutdown\.c", r"shards/storage/recovery/reload\.c",  # whether the AOF is complete
    ), scope=SHARDS),
    Restriction(r"gate_(close|open|set)\([^;]*(GATE_BACKPRESSURE|GATE_SEALED|GATE_STREAM_PAUSED)", "gate_close(server, GATE_SEALED);",
                "use gate_cause_set, so that a stall is reported with its cause", (GATE,), scope=SHARDS),

    # Cold values
    Restriction(r"(entry_is_(stub|on_flash|compressed)|entry_(set_)?location|ENTRY_STUB|ENTRY_COMPRESSED)\b", "entry_is_stub(e)",
                "open the key with key_view.h, which reads a cold value; a command that needs none has TRAIT_IGNORES_VALUES", (
        # the mechanism
        r"shards/storage/(flash|compression)/.*|persist/flash/.*|core/exec/(cold|key_view|read_ahead|value_pass)\.[ch]|core/value/.*|core/keyspace/.*",
        r"shards/storage/persistence/snapshot\.c|shards/storage/recovery/rdb_write\.c",  # they serialize values outside a command
        r"core/handlers/(server/cmd_debug_reload|generic/cmd_object)\.c",  # DEBUG walks the tables
        r"shards/execute/txn/lend_key\.c|persist/aof/reshard\.c",  # they move entries between threads
    )),
    Restriction(r"cold_(?<!\wcold_)(read|load|prepare)\(", "cold_read(&key, COLD_INDEX, &copy);",
                "this can block: a task reads ahead with core/exec/read_ahead.h, and work on all values uses core/exec/value_pass.h", (
        r"shards/storage/flash/.*|core/exec/(cold|key_view|read_ahead|value_pass)\.[ch]",  # the mechanism
        r"shards/execute/txn/lend_key\.c",  # keys_acquire has fetched the values
    )),
    Restriction(r"tier_walk__begin\(", "tier_walk__begin(&walk, tier, region);", "use tier_pass.h, which walks all regions of a shard",
                (r"shards/storage/flash/tier_(walk|pass|collect)\.",)),
]


def rule_restrictions(tree, rows=RESTRICTIONS):
    """A C file uses no name that a row denies it."""
    for row in rows:
        pattern, is_covered = re.compile(row.pattern), row.coverage().match
        for source in tree:
            if source.is_c and is_covered(source.path):
                for match in pattern.finditer(source.text if row.in_literals else source.code):
                    yield source.path, source.line_of(match.start()), f"{match[0].splitlines()[0].strip()}: {row.advice}"


RULES = [rule_restrictions]
