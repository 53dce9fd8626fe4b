"""Rules that keep the flash tier behind its seam, run by rules.py. Each yields (path, line, message)."""

import re

# The files that may tell a stub from a value, and why they cannot leave that to key_view.h.
STUB_READERS = [
    (r"shards/storage/(flash|compression)/.*|persist/flash/.*|core/exec/(cold|key_view|read_ahead|value_pass)\.[ch]|core/value/.*|core/keyspace/.*", "the mechanism"),
    (r"shards/storage/persistence/snapshot\.c|shards/storage/recovery/rdb_write\.c", "they serialize values outside a command"),
    (r"core/handlers/(server/cmd_debug_reload|generic/cmd_object)\.c", "DEBUG walks the tables"),
    (r"shards/execute/txn/lend_key\.c|persist/aof/reshard\.c", "they move entries between threads"),
]
# The files that may take key locks directly.
LOCKERS = [
    (r"shards/runtime/key_locks\.[ch]|shards/execute/txn/keys\.c", "the mechanism"),
    (r"shards/runtime/(barrier|task)\.c|shards/pubsub/publish_txn\.c|shards/execute/txn/txn_pop\.c|shards/server/admin/info_request\.c",
     "they read no value of a named key"),
    (r"shards/execute/txn/incremental\.c|shards/execute/blocking/wait_queue_serve\.c", "the key has just been used, so its value is in RAM"),
    (r"shards/execute/txn/locked_expiry\.c", "it has no request, and expiry needs no cold value"),
    (r"shards/cluster/migration/migrate_dump\.c", "it has no request, and reads its values ahead"),
]
# The files that may read a cold value without having waited for it, which can block the thread.
BLOCKING_READERS = [
    (r"shards/storage/flash/.*|core/exec/(cold|key_view|read_ahead|value_pass)\.[ch]", "the mechanism"),
    (r"shards/execute/txn/lend_key\.c", "keys_acquire has fetched the values"),
]
# A file knows of the tier if it names one of these outside comments. Lower the number when a seam removes a file.
TIER_NAMES = r"(?i)\btier_|>tier\b|cold_|entry_is_(stub|on_flash)|flash_"
KNOWING_FILES_MAX = 65


def uses(tree, pattern, allowed):
    for source in tree:
        if source.is_c and source.in_layer and not any(re.fullmatch(where, source.path) for where, _ in allowed):
            for match in re.finditer(pattern, source.code):
                yield source.path, source.line_of(match.start())


def rule_stubs(tree):
    """Only the listed files know that a value may be compressed or on flash."""
    for path, line in uses(tree, r"\b(entry_is_(stub|on_flash|compressed)|entry_location|entry_set_location|ENTRY_STUB|ENTRY_COMPRESSED)\b", STUB_READERS):
        yield path, line, "open the key with key_view.h, which reads a cold value; a command that needs none has TRAIT_IGNORES_VALUES"


def rule_blocking_reads(tree):
    """Work outside a command does not read cold values by itself."""
    for path, line in uses(tree, r"\bcold_(read|load|prepare)\s*\(", BLOCKING_READERS):
        yield path, line, "a task reads ahead with core/exec/read_ahead.h, and work on all values uses core/exec/value_pass.h"


def rule_one_pass(tree):
    """All values are read in one way."""
    walkers = [(r"shards/storage/flash/tier_(walk|pass|collect)\.[ch]", "the mechanism")]
    for path, line in uses(tree, r"\btier_walk__begin\s*\(", walkers):
        yield path, line, "use tier_pass.h, which walks all regions of a shard"


def rule_knowing_files(tree):
    """No more files outside the tier come to know of it."""
    paths = sorted({path for path, _ in uses(tree, TIER_NAMES, [(r".*/(flash|compression)/.*|core/exec/cold_\w+\.h|.*\.def", "the stores of cold values, the parts of cold.h, and tables")])})
    if len(paths) > KNOWING_FILES_MAX:
        yield "test/rules/rules_tier.py", 1, f"{len(paths)} files know of the flash tier, and at most {KNOWING_FILES_MAX} may: use a seam"


def rule_keys_acquire(tree):
    """A request gets its keys in one way."""
    for path, line in uses(tree, r"\bkey_locks_enter\s*\(", LOCKERS):
        yield path, line, "use keys_acquire (shards/execute/txn/keys.h), which also fetches cold values"


def rule_tier_state(tree):
    """Only shards/storage/flash looks inside the tier's state."""
    for source in tree:
        if source.is_c and source.in_layer and not source.path.startswith("shards/storage/flash/"):
            for match in re.finditer(r'#\s*include\s*"shards/storage/flash/tier_(state|read|write|walk|pass|ahead|spill|collect)\.h"', source.text):
                yield source.path, source.line_of(match.start()), "this header is private to shards/storage/flash"


RULES = [rule_stubs, rule_blocking_reads, rule_one_pass, rule_knowing_files, rule_keys_acquire, rule_tier_state]
