"""The rules of rules.py about directories and the include graph. A module is stem.c plus stem.h."""

import re
from collections import Counter, defaultdict
from posixpath import basename, dirname, splitext

from rules_docs import C_STRING

DIRECTORY_MODULES_MAX = 30
CYCLE_MODULES_MAX = 10
SHARDS_DIRECTORIES_MAX = 10
INCLUDE = re.compile(r'^[ \t]*#[ \t]*include[ \t]*"([^"]+)\.h"', re.MULTILINE)


def module_graph(tree):
    """{module: the modules whose headers it includes}; a module is named by its path without the suffix."""
    graph = defaultdict(set)
    for source in tree:
        if source.in_layer and source.suffix in (".c", ".h"):
            graph[splitext(source.path)[0]].update(INCLUDE.findall(source.text))
    return graph


def reachable(graph, start):
    seen, stack = {start}, [start]
    while stack:
        new = graph.get(stack.pop(), set()) - seen
        seen |= new
        stack.extend(new)
    return seen


def cycles(graph):
    """The strongly connected components with more than one node, each as a sorted tuple."""
    reach = {node: reachable(graph, node) for node in graph}
    components = {tuple(sorted(other for other in reach[node] if node in reach.get(other, ()))) for node in graph}
    return sorted(component for component in components if len(component) > 1)


def rule_directory_size(tree):
    """A source directory has at most 30 modules."""
    for directory, count in Counter(map(dirname, module_graph(tree))).items():
        if count > DIRECTORY_MODULES_MAX:
            yield directory, 1, f"{count} modules; the limit is {DIRECTORY_MODULES_MAX}: split the directory"


def rule_shards_drawing(tree):
    """shards/ has at most 10 directories, and the drawing in its README has exactly those and their subdirectories."""
    page = next((source for source in tree if source.path == "shards/README.md"), None)
    if page is None:
        return
    lines = re.findall(r"^(\w+)/((?: +\w+)*)$", page.text, re.MULTILINE)
    drawn = {f"{top}/{name}".rstrip("/") for top, names in lines for name in names.split() or [""]}
    found = {dirname(module).removeprefix("shards/") for module in module_graph(tree)
             if module.startswith("shards/") and basename(module) != "main"}
    for directory in sorted(drawn ^ found):
        yield page.path, 1, f"the drawing {'lacks' if directory in found else 'has the missing directory'} {directory}"
    if len(lines) > SHARDS_DIRECTORIES_MAX:
        yield page.path, 1, f"{len(lines)} directories; the limit is {SHARDS_DIRECTORIES_MAX}: put the new one into the group that it serves"


def rule_directory_cycles(tree):
    """Includes between directories form no cycle."""
    directories = defaultdict(set)
    for module, included in module_graph(tree).items():
        directories[dirname(module)].update(map(dirname, included))
    for cycle in cycles(directories):
        yield cycle[0], 1, f"include cycle between the directories {', '.join(cycle)}: move what they share down"


def rule_module_cycles(tree):
    """An include cycle has at most 10 modules."""
    for cycle in cycles(module_graph(tree)):
        if len(cycle) > CYCLE_MODULES_MAX:
            names = ", ".join(map(basename, cycle))
            yield dirname(cycle[0]), 1, f"include cycle of {len(cycle)} modules ({names}); the limit is {CYCLE_MODULES_MAX}"


TABLE_REACH_MAX = 60
# The tables that get a row for a new command, directive or counter.
GROWING_TABLE = re.compile(r"core/command/(table|docs)/\w+\.def|core/config/sections/\w+\.def|\w+/types/\w+/(commands|docs|config|errors)\.def|.*_counters\.def")
ANY_INCLUDE = re.compile(r'^[ \t]*#[ \t]*(?:include|define (?:CONFIG|COUNTERS)_TABLE)[ \t]*"([^"]+)"', re.MULTILINE)
TYPE_FILE = re.compile(r"\w+/types/\w+/(\w+)\.(def|h)")


def table_reach(tree):
    """{table: the number of .c files that include it, directly or not}."""
    includers = defaultdict(set)
    for source in tree:
        if source.is_c:
            for included in ANY_INCLUDE.findall(source.text):
                includers[included].add(source.path)
            if match := TYPE_FILE.fullmatch(source.path):  # cmake/types.cmake generates these includers
                includers[source.path].add(f"types_{match[1]}{'_headers' * (match[2] == 'h')}.inc")
    return {source.path: sum(path.endswith(".c") for path in reachable(includers, source.path))
            for source in tree if GROWING_TABLE.fullmatch(source.path)}


def rule_table_reach(tree):
    """A new command, directive or counter recompiles at most 60 source files, tests included."""
    for table, count in table_reach(tree).items():
        if count > TABLE_REACH_MAX:
            yield table, 1, (f"{count} source files depend on this table; the limit is {TABLE_REACH_MAX}: "
                             "keep its header out of other headers, name fewer IDs, or split the section")


# A statement such as `sum->hits += a->hits;` or `sum->peak = MAX_OF(sum->peak, a->peak);`.
FIELD_SUM = re.compile(r"[.>](\w+) (?:\+= [^\s;]*[.>]\1|= MAX_OF\([^\s;]*[.>]\1,\s+[^\s;]*[.>]\1\));")
FIELD_SUMS_MAX = 2
# These functions add up the items of an array by database, error code, command or slot, which a row cannot declare.
ITEM_SUMS = re.compile(r"^\w.* (info_dbs_add|command_stats_add_delta|slot_stats_add)\(", re.MULTILINE)


def rule_generated_sums(tree):
    """INFO adds no figure of the shards by hand, and no other function in shards/ adds up a struct field by field."""
    for source in tree:
        if source.is_c and source.path.startswith("shards/"):
            limit = 0 if source.path.startswith("shards/server/admin/info") else FIELD_SUMS_MAX
            start = 0
            for function in source.code.split("\n}"):
                sums = list(FIELD_SUM.finditer(function))
                if len(sums) > limit and not ITEM_SUMS.search(function):
                    yield source.path, source.line_of(start + sums[0].start()), "a hand-written sum: make the figure a row (core/exec/stat_rows_begin.def)"
                start += len(function) + len("\n}")


# The fields of struct server that are constant, or that INFO reads only by address, as atomics.
SERVER_FIELD = re.compile(r"(?<!&)\bi->server->(?!run_id|executable|shard_count|start_ms|base_bytes|shards\[0\]->io\b)")


def rule_published_state(tree):
    """Any shard formats INFO, so its rows read the state of shard 0 only from the published copy."""
    for source in tree:
        if source.path.endswith(("/stats.def", "_counters.def")):
            for match in SERVER_FIELD.finditer(source.code):
                yield source.path, source.line_of(match.start()), "only shard 0 may read this: use STAT_SERVER_SAMPLED"


OTHER_UNIT = re.compile(r"\b(?:work_left|effort_left|effort_max)\b|\bstep\w*\)?\([^;{]*?\bint64_t deadline_ns\b|_step\([^;{]*?\bint64_t deadline_ns\b")


def rule_one_budget(tree):
    """A step is bounded by a struct budget, and not by a deadline or a counter of its own."""
    for source in tree:
        if source.is_c and source.path.startswith(("core/", "shards/", "persist/", "net/", "cluster/")):
            for match in OTHER_UNIT.finditer(source.code):
                yield source.path, source.line_of(match.start()), "bound the step with a struct budget (core/base/budget.h)"


TENANT_LOOP = re.compile(r"\bfor \([^(){]*?(?:< [\w.>-]*(?:\bdb_count|\bdb_end|>databases)\b|->conns\.next)|\bLINK_FOR_EACH\w* \([^()]*->conns,")
# What every command, loop iteration or tick runs.
FREQUENT_CODE = ("net/", "shards/execute/acl/", "shards/execute/blocking/", "shards/execute/command/", "shards/frontend/route/", "shards/runtime/", "shards/execute/txn/",
                 "shards/storage/memory/active_expire.c", "shards/frontend/clients/client_cron.c", "shards/server/lifecycle/cron.c")


def rule_tenant_loops(tree):
    """Code that runs all the time has no loop over all databases or all connections."""
    for source in tree:
        if source.is_c and source.path.startswith(FREQUENT_CODE):
            for match in TENANT_LOOP.finditer(source.code):
                yield source.path, source.line_of(match.start()), "a loop over all tenants: keep an index of those that have work"


# The files that allocate only for requests in transit, and so never allocate a counted block.
TRANSIT_CODE = (r"shards/runtime/(barrier|batch|key_locks|request|stamp)\.c"
                r"|shards/request/inflight/(deferred|drain|fanout\w*|key_list|multi_batch|report_queue|scatter_gather)\.c"
                r"|shards/request/commit/(commit_group|last_writes|pending_replies)\.c|shards/pubsub/publish_txn\.c"
                r"|shards/execute/txn/(batch_run|incremental|keys|loan|lock_wait|txn_\w+)\.c|shards/search/query/search_(owner|phase|run|scope)\.c")
COUNTED_CALL = re.compile(r"\b(mem_(?:try_)?(?:z|re)?alloc(?:_aligned|_tight)?)\s*\(")
# The only files that may keep memory out of used_memory, or add to it by hand (core/base/mem.h), and why.
UNCOUNTED_MEMORY = [
    (r"core/base/(mem|buf|buf_ref|blob|dynarray)\.[ch]", "the mechanism, and the buffers that all traffic uses"),
    (r"shards/execute/blocking/blocked_client\.c", "the arguments of a command count while it is blocked"),
    (r"core/io/io(_reaped|_uring_bounded)?\.c", "data in transit"),
    (r"net/(conn|conn_memory|out_queue|reply_order)\.c", "a client's buffers count only while it holds them"),
    (TRANSIT_CODE, "requests and replies in transit"),
    (r"shards/(request/commit/commit|storage/persistence/aof|pubsub/(notify|tracking)|request/stats/monitor|execute/txn/(multi|watch))\.c",
     "the messages that a request causes"),
    (r"shards/[\w/]+/(cmd_\w+|acl_update|client_filter|definitions|migrate_dump)\.c",
     "the input of a command that waits for other shards or nodes"),
    (r"core/handlers/generic/cmd_keys\.c|core/keyspace/keyspace_listing\.c|core/types/vectorset/cmd_vectorset_search\.c", "the state of a read that runs in slices"),
    (r"persist/aof/aof_writer\.c", "the AOF's buffer, as in Redis"),
    (r"cluster/replication/.*|shards/replication/.*", "the buffers of replicas, as in Redis; the backlog is added at each tick"),
    (r"core/ds/cow\.c|core/exec/engine_snapshot\.c|persist/rdb/snapshot_writer\.c|shards/storage/persistence/snapshot_pipe\.c", "snapshots have their own budget"),
    (r"core/rdb/rdb_window\.c|persist/rdb/rdb_load\.c", "the file that is being loaded"),
    (r"shards/request/waiting/cold_budget\.c", "what any shard records about a connection that the budget paces"),
    (r"shards/storage/memory/memory_limits\.c", "the state of a database's limit outlives the heaps, and is counted by hand"),
    (r"shards/storage/flash/tier_(read|write|decode|fetch|ahead|snapshot|spill)\.c", "records and cold values in transit, which have their own budget; the stubs that a snapshot keeps"),
    (r"shards/storage/compression/(compression_copies|compression_estimate|trial)\.c", "expanded values in transit, and samples of values"),
    (r"shards/storage/compression/(compress_zstd|dictionaries)\.c", "libzstd allocates most of a dictionary, which is counted as a whole"),
    (r"shards/request/stats/stats\.c|shards/server/admin/info_request\.c", "statistics on their way to the totals, and their readers"),
    (r"shards/request/stats/commandlog\.c", "the entries of an attempt, until it commits"),
    (r"core/script/script_vm\.c", "the Lua interpreters, as in Redis"),
    (r"core/script/script_library\.c|shards/storage/script_store/function_index\.c|shards/execute/scripts/(functions|script_cache)\.c",
     "each interpreter's records of its scripts and functions; their sources count once, not once for each shard"),
]
UNCOUNTED_CALL = re.compile(r"\b(mem_\w+_uncounted|mem_adjust_count|mem_exemption_add|(?:buf|dynarray)__(?:grow|reserve))\s*\(")


def rule_transit_memory(tree):
    """A request in transit does not count towards maxmemory. test/generators/transit.py checks this for each command."""
    for source in tree:
        if re.fullmatch(TRANSIT_CODE, source.path):
            for match in COUNTED_CALL.finditer(source.code):
                yield source.path, source.line_of(match.start()), f"{match[1]}: a request in transit must not evict keys; allocate it uncounted"


def rule_counted_memory(tree):
    """Everything that a shard allocates counts towards maxmemory, except in the listed files."""
    for source in tree:
        if source.is_c and source.in_layer and not any(re.fullmatch(where, source.path) for where, _ in UNCOUNTED_MEMORY):
            for match in UNCOUNTED_CALL.finditer(source.code):
                yield source.path, source.line_of(match.start()), f"{match[1]}: use mem_alloc, which counts the block"


# The only files that may rename a file, and why they cannot use core/io/atomic_file.h for it.
RENAMES = [
    (r"core/io/(atomic_file\.c|io_fs\.[ch])", "the mechanism, and the system call below it"),
    (r"persist/aof/aof_files\.c", "the manifest commits a base or segment; the rename follows, and recovery repeats it"),
    (r"persist/aof/aof_dir\.c|shards/storage/persistence/snapshot_path\.c", "moves another server's files aside where hard links fail"),
    (r"persist/tools/tool_fix\.c", "keeps a damaged original under a backup name"),
    (r"shards/storage/recovery/recovery_redis\.c", "moves the imported files of Redis to a backup directory"),
    (r"shards/replication/role/repl_node_state\.c", "gives a state file its current name; a start finds it under either"),
    (r"persist/backup/backup_files\.c", "unseals a backup before it deletes the files"),
]
RENAME_CALL = re.compile(r"\b(io_fs_rename|rename|renameat2?)\s*\(")


def rule_atomic_file(tree):
    """A file is replaced through core/io/atomic_file.h, which does both fsyncs. Only the listed files rename by hand."""
    for source in tree:
        if source.is_c and source.in_layer and not any(re.fullmatch(where, source.path) for where, _ in RENAMES):
            for match in RENAME_CALL.finditer(source.code):
                yield source.path, source.line_of(match.start()), f"{match[1]}: replace the file with core/io/atomic_file.h"


def rule_one_rdb_writer(tree):
    """Only the snapshot writer and its frame put keys and their index into an RDB file."""
    for source in tree:
        if source.is_c and source.in_layer and not re.fullmatch(r"core/rdb/.*|persist/rdb/(rdb_index|snapshot_writer|snapshot_frame)\.[ch]", source.path):
            for match in re.finditer(r"\b(rdb_index_(?:add|put)\w*|rdb_file_put_(?:head|key)|rdb_file_begin_entry|rdb_stub_put)\s*\(", source.code):
                yield source.path, source.line_of(match.start()), f"{match[1]}: write keys with persist/rdb/snapshot_writer.h"


STATE_FILE_OWNER = "shards/replication/role/repl_node_state.c"
STATE_FILE_CODEC = "cluster/acceptor/node_state."
STATE_FILE_CALL = re.compile(r"\bnode_state_(?:en|de)code\b")
STATE_FILE_NAME = re.compile(r"\.state\b")


def rule_state_file(tree):
    """One file names, reads and writes a node's state file, so that no other can bypass its invariants."""
    for source in tree:
        if source.is_c and source.in_layer and source.path != STATE_FILE_OWNER:
            uses = [match for match in C_STRING.finditer(source.text) if STATE_FILE_NAME.search(match[1] or "")] if ".state" in source.text else []
            uses += [] if source.path.startswith(STATE_FILE_CODEC) else STATE_FILE_CALL.finditer(source.code)
            for match in uses:
                yield source.path, source.line_of(match.start()), f"{match[0]}: the state file belongs to {STATE_FILE_OWNER}"


def rule_inbox_push(tree):
    """Only delivery.c pushes to an inbox. It numbers the messages, and keeps the credits that bound each lane."""
    for source in tree:
        if source.is_c and source.in_layer and not re.fullmatch(r"shards/runtime/(inbox\.[ch]|delivery\.c)", source.path):
            for match in re.finditer(r"\binbox_push(?:_lane)?\b", source.code):
                yield source.path, source.line_of(match.start()), f"{match[0]}: send through shards/runtime/delivery.h"


def rule_commit_journal(tree):
    """Code that scans a segment gives the reader its patch, because acknowledged writes may be only in the commit journal."""
    for source in tree:
        if source.is_c and source.in_layer and not source.path.startswith("persist/aof/segment_scan."):
            scan = re.search(r"\bsegment_scan\(", source.code)
            if scan and not re.search(r"(\.|->)patch = ", source.code):
                yield source.path, source.line_of(scan.start()), "segment_scan: set the reader's patch from journal_file_read"


OS_LAYERS = ("core/io/", "core/os/", "core/log/")
OS_CALL = re.compile(r"""(?<![\w.>])(
    [fl]?stat(?:at|x|v?fs)? | f?access(?:at)? | realpath | getcwd | f?chdir | glob | scandir | n?ftw
  | open(?:at|dir)? | fd?open(?:dir)? | freopen | creat | mk(?:dir(?:at)?|[sd]temp|ostemp) | tmpfile
  | (?:un|sym|read)?link(?:at)? | rename(?:at2?)? | remove | rmdir | [fl]?ch(?:mod|own)(?:at)? | f?utime\w*
  | p(?:read|write)v? | lseek | f?truncate | (?:posix_)?fa(?:llocate|dvise) | f(?:data)?sync | syncfs | flock | lockf | fcntl
  | time | clock | clock_gettime | gettimeofday | timespec_get | (?:u|nano|clock_nano)?sleep
)\(""", re.VERBOSE)


def rule_os_calls(tree):
    """Files, clocks and sleeps go through core/io, so that a simulator can replace them."""
    for source in tree:
        if source.is_c and source.in_layer and not source.path.startswith(OS_LAYERS):
            for match in OS_CALL.finditer(source.code):
                yield source.path, source.line_of(match.start()), f"{match[1]}: use core/io/io_fs.h or core/io/io_system.h"


# The names by which code could reach the simulator, detect it or bypass it, and where each is allowed.
SIMULATOR_NAMES = [
    (r"(?i:io_sim(?:_\w*)?|is_sim(?:ulated)?)", ()),
    (r"io_fs__is_real", ("core/io/",)),
    (r"io_fs_real", ("core/io/", "persist/tools/", "shards/server/tools/")),
    (r"YIELD_IS_ON", ("shards/runtime/yield.h",)),
]


def rule_no_simulator(tree):
    """The server contains no simulator, and does not ask whether it runs in one."""
    for source in tree:
        for name, allowed in SIMULATOR_NAMES:
            if source.is_c and source.in_layer and not source.path.startswith(allowed):
                for match in re.finditer(rf"\b{name}\b", source.code):
                    yield source.path, source.line_of(match.start()), f"{match[0]}: use server->fs and server->backend, whatever they are"


REPL_LOG_USERS = ("shards/replication/", "shards/request/commit/effect_log.h", "shards/runtime/features.def")


def rule_effect_log(tree):
    """Outside replication, shards/ uses the replication log only through effect_log.h."""
    for source in tree:
        if source.is_c and source.path.startswith("shards/") and not source.path.startswith(REPL_LOG_USERS):
            for match in re.finditer(r"\brepl_log\w*", source.text):
                yield source.path, source.line_of(match.start()), f"{match[0]}: use shards/request/commit/effect_log.h"


COMMIT_CODE = ("shards/request/commit/", "shards/execute/command/commit_command.", "shards/execute/command/effect_reservation.")
COMMIT_STATE = re.compile(r"\bshards?(?:\[\w+\])?->(?:commit|pending_replies)->|\bcommit_(?:use_lsn|raise)\b")
COMMIT_CONDITION = re.compile(r"\bcommit_(?:set_\w+|get_limit|abandon|reserve|note_(?:newest|unkeyed|effect))\b")
COMMIT_CONDITION_OWNERS = ("shards/storage/persistence/aof", "shards/replication/primary/")


def rule_commit_state(tree):
    """Only the commit rule's own code looks inside its state, and only the AOF and the primary report to it."""
    for source in tree:
        if not source.is_c or not source.path.startswith("shards/") or source.path.startswith(COMMIT_CODE):
            continue
        for match in COMMIT_STATE.finditer(source.code):
            yield source.path, source.line_of(match.start()), "the state of the commit rule is private: use shards/request/commit"
        if not source.path.startswith(COMMIT_CONDITION_OWNERS):
            for match in COMMIT_CONDITION.finditer(source.code):
                yield source.path, source.line_of(match.start()), f"{match[0]} is for a condition's owner: use shards/execute/command"


# The number of fields of each central struct, and its header. A count may only fall.
FIELDS_MAX = {
    "conn": ("net/conn.h", 112),
    "shard_conn": ("shards/runtime/shard_conn.h", 34),
    "shard": ("shards/runtime/shard.h", 207),
    "server": ("shards/runtime/server.h", 66),
    "hooks": ("shards/runtime/hooks.h", 26),
    "exec": ("core/exec/exec.h", 33),
    "engine": ("core/exec/exec.h", 70),
    "engine_ops": ("core/exec/exec.h", 26),
}
# The structs of these directories, such as buffers, lists and streams, are general tools and count as one field.
BASIC_STRUCTS = ("core/base/", "core/ds/", "core/io/")
STRUCT = re.compile(r"^struct (\w+) \{\n(.*?)^\};", re.DOTALL | re.MULTILINE)


def field_count(body, bodies):
    """The fields in the body of a struct. `int a, b;` has two, and those that a table generates do not count.

    An embedded struct, or an array of them, counts as its fields if it is defined in place or in `bodies`, {tag: body}."""
    body = re.sub(r"^[ \t]*#(?:.*\\\n)*.*", "", body, flags=re.MULTILINE)
    body = re.sub(r"\}[\w\s\[\]]*;", "", body)  # the end of a struct that is defined in place
    while re.search(r"\([^()]*\)", body):
        body = re.sub(r"\([^()]*\)", "@", body)
    count = 0
    for declaration in body.split(";")[:-1]:
        tag = re.search(r"\bstruct (\w+) +[\w*]", declaration)
        for name in declaration.split(","):
            is_embedded = tag and tag[1] in bodies and "*" not in name.split("[")[0]
            count += field_count(bodies[tag[1]], bodies) if is_embedded else 1
    return count


def rule_struct_fields(tree):
    """The central structs do not grow, nor do the structs that they embed. When one shrinks, its limit follows."""
    headers = {source.path: source for source in tree if source.in_layer and source.suffix == ".h"}
    bodies = {tag: body for path, source in headers.items() if not path.startswith(BASIC_STRUCTS)
              for tag, body in STRUCT.findall(source.code) if tag not in FIELDS_MAX}
    for name, (path, limit) in FIELDS_MAX.items():
        if path not in headers:
            continue
        match = next((match for match in STRUCT.finditer(headers[path].code) if match[1] == name), None)
        if not match:
            yield path, 1, f"struct {name} is not defined here: correct FIELDS_MAX in test/rules/rules_structure.py"
        elif (count := field_count(match[2], bodies)) != limit:
            advice = "keep the state in a struct of its feature" if count > limit else f"lower FIELDS_MAX in test/rules/rules_structure.py to {count}"
            yield path, headers[path].line_of(match.start()), f"struct {name} has {count} fields, embedded ones included; the limit is {limit}: {advice}"


FEATURE_FREE = ("shards/server/lifecycle/cron.c", "shards/server/lifecycle/server_lifecycle.c", "shards/server/admin/live_config.c")
FEATURE_MODULE = re.compile(r"net/tls_context|shards/(?!runtime/|server/lifecycle/|server/admin/live_config\b)")


def rule_feature_rows(tree):
    """Start-up, shutdown, the tick and a change of the configuration reach the features only through features.def.

    Calls are checked too, because in a unity build they compile without the include."""
    functions = {name for source in tree if source.suffix == ".h" and FEATURE_MODULE.match(source.path)
                 for name in re.findall(r"^\w[\w *]*[ *](\w+)\(", source.code, re.MULTILINE)}
    for source in tree:
        if source.path in FEATURE_FREE:
            uses = [match for match in INCLUDE.finditer(source.text) if FEATURE_MODULE.match(match[1])]
            uses += [match for match in re.finditer(r"\b(\w+)\(", source.code) if match[1] in functions]
            for match in uses:
                yield source.path, source.line_of(match.start()), f"{match[1]}: add the call to the feature's row in shards/runtime/features.def"


def rule_node_calls(tree):
    """Commands go to other nodes through shards/cluster/rpc. Only the streams of a slot import have connections of their own."""
    for source in tree:
        if source.path.startswith("shards/") and not source.path.startswith(("shards/cluster/rpc/", "shards/cluster/migration/slot_importer.c")):
            for match in re.finditer(r"->get_cluster_secret\b", source.text):
                yield source.path, source.line_of(match.start()), "use shards/cluster/rpc/node_call.h to send a command to another node"


# Each step of connecting to a peer, the only files that may take it, and what the others use.
PEER_STEPS = [
    (r"\b(?:outbound_open|io_connect)\(", r"net/outbound\.[ch]|shards/runtime/peer\.c", "connect with peer_connect"),
    (r"->bind_source_addr\b|\btarget\.tls = ", r"shards/runtime/peer\.c", "peer_at chooses TLS and the source address"),
    (r'^(?!.*\b(?:resp_auth_put|bytes_is_word)\().*(?:"|\\n)AUTH(?:"|\\r)', r"core/resp/resp_auth\.h", "encode AUTH with resp_auth_put"),
]


def rule_peer_connect(tree):
    """Connections to other servers are opened through shards/runtime/peer.h, and log in with core/resp/resp_auth.h."""
    for step, owners, advice in PEER_STEPS:
        for source in tree:
            if source.is_c and source.path.startswith(("net/", "cluster/", "shards/", "core/resp/")) and not re.fullmatch(owners, source.path):
                for match in re.finditer(step, source.text, re.MULTILINE):
                    yield source.path, source.line_of(match.start()), advice


RULES = [rule_node_calls, rule_os_calls, rule_no_simulator, rule_effect_log, rule_commit_state, rule_struct_fields, rule_atomic_file, rule_tenant_loops, rule_one_budget, rule_counted_memory,
         rule_transit_memory,
         rule_one_rdb_writer, rule_state_file, rule_inbox_push, rule_commit_journal, rule_feature_rows, rule_peer_connect,
         rule_directory_size, rule_shards_drawing, rule_directory_cycles, rule_module_cycles, rule_table_reach, rule_generated_sums,
         rule_published_state]
