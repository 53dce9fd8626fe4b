/* command.h: command metadata, lookup by name, and key extraction.
 *
 * Before a command runs, the server must know where its keys are, which shards it needs and whether it writes. All such
 * facts are columns of one table, commands.def, with a row for each command and subcommand. For example:
 *
 *     call          scope         keys               how it runs
 *     GET a         SCOPE_KEY     argv[1]            on the shard that owns a
 *     MGET a b c    SCOPE_SPLIT   argv[1] onwards    each owner reads its keys; MERGE_KEYS restores the order
 *     RENAME a b    SCOPE_LEND    argv[1], argv[2]   both keys are brought to one shard, which runs the handler
 *     DBSIZE        SCOPE_ALL     none               on every shard; MERGE_SUM adds the replies
 *
 * The router dispatches on `scope`, so adding a command does not change the router. commands.def is also expanded into
 * the handler table, and drives COMMAND replies and the test coverage check. command.c lists the table's invariants.
 *
 * All metadata is constant and may be read from any thread. */
#pragma once

#include "core/base/bytes.h"
#include "core/command/repl_level.h"

#include <stdint.h>

/* Where and how a command runs. The owner of a key is the shard that stores it. The coordinator is the shard that has
 * the client's connection. */
enum command_scope : uint8_t {
    SCOPE_KEY,         /* single key: runs on the key's owner */
    SCOPE_SPLIT,       /* independent keys: each owner runs the handler on its keys; replies are merged */
    SCOPE_LEND,        /* interdependent keys: owners lend them to the coordinator, which runs the handler */
    SCOPE_ALL,         /* runs on every shard; replies are merged */
    SCOPE_CONN,        /* connection command: runs on the connection's shard and accesses no keys */
    SCOPE_SUBSCRIBERS, /* runs on every shard with subscribers to channel argv[1]; replies are merged */
    SCOPE_NODE,        /* server command: runs on shard 0, the only writer of process-wide state */
    SCOPE_MULTI,       /* transaction command (EXEC, WATCH): routed by the MULTI implementation */
};

/* How the per-shard replies of a command are merged. */
enum command_merge : uint8_t {
    MERGE_NONE,
    MERGE_OK,     /* +OK, or the first error */
    MERGE_SUM,    /* integers are added up */
    MERGE_KEYS,   /* arrays with one element per key, reassembled in argument order */
    MERGE_CONCAT, /* arrays are concatenated */
    MERGE_CURSOR, /* SCAN, RM: the results of consecutive shards, and the last cursor */
    MERGE_RANDOM, /* RANDOMKEY: one reply is picked, weighted by each shard's key count */
};

/* Flags, with the names that COMMAND prints. MODULE follows from the group, and is in no row. */
#define COMMAND_FLAGS(X)                                                                                     \
    X(WRITE, "write")                                                                                        \
    X(READONLY, "readonly")                                                                                  \
    X(DENYOOM, "denyoom")                                                                                    \
    X(MODULE, "module")                                                                                      \
    X(ADMIN, "admin")                                                                                        \
    X(PUBSUB, "pubsub")                                                                                      \
    X(NOSCRIPT, "noscript")                                                                                  \
    X(BLOCKING, "blocking")                                                                                  \
    X(LOADING, "loading")                                                                                    \
    X(STALE, "stale")                                                                                        \
    X(SKIP_MONITOR, "skip_monitor")                                                                          \
    X(SKIP_SLOWLOG, "skip_slowlog")                                                                          \
    X(ASKING, "asking")                                                                                      \
    X(FAST, "fast")                                                                                          \
    X(NO_AUTH, "no_auth")                                                                                    \
    X(MAY_REPLICATE, "may_replicate")                                                                        \
    X(SENTINEL, "sentinel")                                                                                  \
    X(ONLY_SENTINEL, "only_sentinel")                                                                        \
    X(NO_MANDATORY_KEYS, "no_mandatory_keys")                                                                \
    X(NO_ASYNC_LOADING, "no_async_loading")                                                                  \
    X(NO_MULTI, "no_multi")                                                                                  \
    X(MOVABLEKEYS, "movablekeys")                                                                            \
    X(ALLOW_BUSY, "allow_busy")

enum command_flag_bit {
#define X(name, text) COMMAND_BIT_##name,
    COMMAND_FLAGS(X)
#undef X
        COMMAND_BIT_COUNT
};

enum command_flag {
#define X(name, text) CMD_##name = 1 << COMMAND_BIT_##name,
    COMMAND_FLAGS(X)
#undef X
        CMD_INTERNAL = 1 << COMMAND_BIT_COUNT,    /* routing-only row, hidden from COMMAND (DEBUG OBJECT) */
    CMD_MAY_WRITE = 1 << (COMMAND_BIT_COUNT + 1), /* not CMD_WRITE, but may append to the AOF */
    /* With CMD_WRITE: stores only what other primaries have accepted, so it needs no replica. */
    CMD_COPIES = 1 << (COMMAND_BIT_COUNT + 2),
    /* Can add memory without CMD_DENYOOM. A full server runs it as Redis does, up to the overrun (memory_policy.h). */
    CMD_GROWS = 1 << (COMMAND_BIT_COUNT + 3),
    /* Can add far more than its arguments take. Only such a command may claim memory (cmd_memory.h). */
    CMD_AMPLIFIES = 1 << (COMMAND_BIT_COUNT + 4),
};

/* What Basalt must know about a command beyond Redis's flags. COMMAND does not print these. */
enum command_trait {
    TRAIT_USES_CLOCK = 1 << 0,       /* the reply or effect depends on the time; see command_uses_clock */
    TRAIT_TTL_OPTION = 1 << 1,       /* uses the clock only if it has an option with a value: SET, GETEX */
    TRAIT_BLOCKING_POP = 1 << 2,     /* takes from the first of its keys that is not empty, or blocks */
    TRAIT_KEY_PATTERNS = 1 << 3,     /* BY and GET may read keys that the arguments do not name */
    TRAIT_FLUSHES = 1 << 4,          /* empties databases */
    TRAIT_NOT_QUEUED = 1 << 5,       /* runs at once after MULTI */
    TRAIT_WHILE_SUBSCRIBED = 1 << 6, /* a RESP2 subscriber may send the command */
    TRAIT_SHARD_CHANNELS = 1 << 7,   /* the channels are shard channels, as in SPUBLISH */
    TRAIT_SETS_TRACKING = 1 << 8,    /* changes which later reads of the connection are tracked */
    TRAIT_FROM_REPLICA = 1 << 9,     /* a replica may send the command on its replication link */
    TRAIT_FROM_PRIMARY = 1 << 10,    /* not CMD_WRITE, but may occur in a replication stream */
    TRAIT_SCRIPT_SOURCE = 1 << 11,   /* runs the script whose source is argv[1] */
    TRAIT_SCRIPT_SHA = 1 << 12,      /* runs the script whose SHA-1 is argv[1] */
    TRAIT_CALLS_FUNCTION = 1 << 13,  /* runs the function named argv[1] */
    /* Has SCOPE_CONN, and is independent of the connection's commands in flight; see command_is_ordered. Or has
     * SCOPE_ALL, and always takes effect at its place in the serial order. Either way a pipeline need not wait. */
    TRAIT_UNORDERED = 1 << 14,
    TRAIT_QUERIES_SHARDS = 1 << 15, /* SCOPE_CONN and not CMD_ADMIN, but needs the state of all shards */
    /* May use the linked keys of its keys, such as the destination of a compaction rule (core/exec/key_links.h). */
    TRAIT_FOLLOWS_LINKS = 1 << 16,
    TRAIT_MAKES_LINKS = 1 << 17, /* with TRAIT_FOLLOWS_LINKS: links its keys to each other */
    TRAIT_MOVES_LINKS = 1 << 18, /* with TRAIT_FOLLOWS_LINKS: gives argv[1]'s linked keys to argv[2] */
    /* Has no key arguments, but reads the keys that the indexes of all shards name. */
    TRAIT_FINDS_KEYS = 1 << 19,
    /* May wait for a long command on its key, or be one. It may then start again, as if it had just arrived. */
    TRAIT_WAITS_UNORDERED = 1 << 20,
    TRAIT_SETS_DIRECTIVES = 1 << 21, /* has pairs of a directive and its value from argv[2] on */
    /* Is fast for each key whatever the data, so the router need not time it on a few keys to share a shard fairly
     * among connections. */
    TRAIT_CONSTANT_COST = 1 << 22,
    TRAIT_STOPS_SERVER = 1 << 23,    /* has the options of SHUTDOWN */
    TRAIT_LOGS_IN = 1 << 24,         /* the arguments are an optional user name and a password */
    TRAIT_PROBES_HEALTH = 1 << 25,   /* fails while the server cannot serve, which sentinels watch for */
    TRAIT_USES_FIELDSET = 1 << 26,   /* takes its field names from a fieldset of the connection */
    TRAIT_WRITES_IN_STEPS = 1 << 27, /* SCOPE_ALL; see struct exec_write_step */
    /* Uses only the metadata of its keys, or replaces their values; see cold_needs_values. */
    TRAIT_IGNORES_VALUES = 1 << 28,
    TRAIT_ASKS_PERMISSION =
        1 << 29, /* the handler calls engine_ops.may_call, so its request must keep its user */
    TRAIT_ANY_SHARD =
        1 << 30, /* SCOPE_NODE, but only reads what every shard can, so it runs on the coordinator */
};

/* What a command of SCOPE_CONN does in a request that may be rolled back and run again. */
enum command_attempt : uint8_t {
    ATTEMPT_IRREVERSIBLE,       /* in EXEC, it may change something that is not restored */
    ATTEMPT_REPEATS,            /* changes nothing, or only the selected database */
    ATTEMPT_LOADS_SCRIPT,       /* the script stays loaded */
    ATTEMPT_FINDS_SCRIPTS,      /* looks up the SHA-1s from argv[2] on */
    ATTEMPT_COUNTS_SUBSCRIBERS, /* needs only those of its channels, despite TRAIT_QUERIES_SHARDS */
};

/* Where the arguments begin that logs and MONITOR must hide. */
enum command_secret : uint8_t {
    SECRET_NONE,
    SECRET_ARGUMENTS,  /* after the command's name */
    SECRET_AFTER_AUTH, /* after the word AUTH */
    SECRET_MIGRATE,    /* after the option AUTH or AUTH2, which comes before KEYS */
    SECRET_DIRECTIVES, /* at the value of the first sensitive directive */
};

/* Some writes reveal something about the stored value, but only with a certain kind of argument, such as a JSONPath
 * with a filter. This enum names that kind. The command's row has KEY_ACCESS and KEY_VARIABLE_FLAGS, and a call without
 * such an argument needs only write permission. */
enum command_query : uint8_t {
    QUERY_NONE,
    QUERY_PATH,   /* the argument after a key, if command_path_is_query */
    QUERY_IGNORE, /* the option IGNORE, whose thresholds are compared with the newest sample of a time series */
};

/* Key specification flags, with the names that COMMAND GETKEYSANDFLAGS prints. */
#define COMMAND_KEY_FLAGS(X)                                                                                 \
    X(RO, "RO")                                                                                              \
    X(RW, "RW")                                                                                              \
    X(OW, "OW")                                                                                              \
    X(RM, "RM")                                                                                              \
    X(ACCESS, "access")                                                                                      \
    X(INSERT, "insert")                                                                                      \
    X(UPDATE, "update")                                                                                      \
    X(DELETE, "delete")                                                                                      \
    X(NOT_KEY, "not_key")                                                                                    \
    X(INCOMPLETE, "incomplete")                                                                              \
    X(VARIABLE_FLAGS, "variable_flags")

enum command_key_flag_bit {
#define X(name, text) COMMAND_KEY_BIT_##name,
    COMMAND_KEY_FLAGS(X)
#undef X
        COMMAND_KEY_BIT_COUNT
};

enum command_key_flag {
#define X(name, text) KEY_##name = 1 << COMMAND_KEY_BIT_##name,
    COMMAND_KEY_FLAGS(X)
#undef X
};

/* Command groups, as in COMMAND DOCS. The group of a data type has the same number as its enum value_type. */
enum command_group {
#define TYPE(id, ...)        GROUP_##id,
#define MODULE_TYPE(id, ...) GROUP_##id,
#include "core/types/types.def"
    GROUP_TYPE_COUNT,
    GROUP_BITMAP = GROUP_TYPE_COUNT,
    GROUP_GENERIC,
    GROUP_CONNECTION,
    GROUP_SERVER,
    GROUP_GEO,
    GROUP_HYPERLOGLOG,
    GROUP_PUBSUB,
    GROUP_SCRIPTING,
    GROUP_TRANSACTIONS,
    GROUP_CLUSTER,
    GROUP_SENTINEL,
    GROUP_SEARCH,
    GROUP_COUNT
};

/* How a key specification finds its keys. */
enum command_keyfind : uint8_t {
    KEYFIND_RANGE,   /* at `first`, first + step, ... up to `last` (negative: counted from the end) */
    KEYFIND_NUMKEYS, /* argv[numkeys] keys, at `first`, first + step, ... */
    KEYFIND_OPTION,  /* one key after the last `word`; of several such specs, the last match wins */
    KEYFIND_STREAMS, /* the first half of the arguments after the first `word` */
    KEYFIND_MIGRATE, /* all arguments after `word`; they replace the keys of earlier specs */
};

/* One key specification. */
struct command_keyspec {
    int16_t first; /* argv index of the first key; for keyword specs, where the search starts */
    int16_t last;
    int16_t step;
    int16_t numkeys;
    uint16_t flags; /* enum command_key_flag */
    enum command_keyfind find;
    const char *word;
};

/* Each row has an ID from 1 up to, but not including, command_id_end. Their names are in command_id.h. */
#define COMMAND_NONE 0
extern const uint16_t command_id_end;

/* An upper bound of command_id_end, for arrays whose size must be a constant. */
enum { COMMAND_IDS_MAX = 768 };

enum { COMMAND_KEYSPECS_MAX = 3 };

struct command {
    const char *name;     /* lower case; for a subcommand only its own name ("get" for CONFIG GET) */
    const char *fullname; /* "get", "config|get" */
    const char *since;
    const char *complexity;
    const char *summary;
    uint32_t flags;  /* enum command_flag */
    uint32_t traits; /* enum command_trait */
    int16_t arity;   /* argument count including the name; -n means at least n */
    uint16_t id;
    uint16_t parent; /* COMMAND_NONE for a top-level command */
    enum command_scope scope;
    enum command_merge merge;
    uint8_t group; /* enum command_group */
    uint8_t keyspec_count;
    uint8_t name_len;
    /* For prefetching: the argv index of the first member or index that the command looks up; 0 if there is none. */
    uint8_t element_at;
    enum command_secret secret;
    enum command_query query;
    /* The oldest enum repl_level that can apply the command, if that is newer than the level of its data type. */
    uint8_t repl_level;
    enum command_attempt attempt;
    /* ACL categories that replace those of the command's group, also for its subcommands; 0 keeps the group's. */
    uint32_t categories;
    struct command_keyspec keys[COMMAND_KEYSPECS_MAX];
};

/* The row with this id; id must be valid. */
const struct command *command_get(unsigned id);

/* Iterates over the subcommands of `container`. Pass previous == NULL to start; returns NULL at the end. */
const struct command *command_sub_next(const struct command *container, const struct command *previous);

/* True if the command has subcommands. Internal ones, such as those of DEBUG, do not count. */
bool command_is_container(const struct command *command);

/* The command that ACLs and statistics show for `row`: its parent for a CMD_INTERNAL row, otherwise the row itself. */
const struct command *command_visible(const struct command *row);

/* Looks up argv[0], case-insensitively. For a container with arguments, looks up the subcommand named by argv[1].
 * Returns NULL if either is unknown. */
const struct command *command_find(int argc, const struct bytes *argv);

/* Looks up a full name ("get", "config|get"); returns NULL if it is unknown. */
const struct command *command_find_name(struct bytes name);

/* Whether the command exists in a sentinel, or in a data node. A subcommand follows the flags of its container.
 * command_find sees the commands of a data node, command_find_name all of them. */
bool command_is_available(const struct command *c, bool is_sentinel);

/* True if argc satisfies the command's arity. */
static inline bool command_arity_ok(const struct command *c, int argc) {
    return c->arity >= 0 ? argc == c->arity : argc >= -c->arity;
}

/* True if the command has any of these enum command_trait bits. */
static inline bool command_has(const struct command *c, uint32_t traits) {
    return (c->traits & traits) != 0;
}

/* True if the command's group is a data type. */
static inline bool command_has_type(const struct command *c) {
    return c->group < GROUP_TYPE_COUNT;
}

/* True if the reply or effect of a call may depend on the time, other than through keys and fields that expire. All
 * such commands of a transaction must see the same time. exec_now_ms asserts it. */
static inline bool command_uses_clock(const struct command *c, int argc) {
    return command_has(c, argc > 3 ? TRAIT_USES_CLOCK | TRAIT_TTL_OPTION : TRAIT_USES_CLOCK) ||
           c->group == GROUP_SCRIPTING;
}

/* True if the command, or a command nested in it, may modify data. */
static inline bool command_may_write(const struct command *c) {
    return (c->flags & (CMD_WRITE | CMD_MAY_WRITE)) != 0;
}

/* True for SCOPE_CONN commands that read the state of all shards (CLIENT LIST, PUBSUB, WAIT). */
static inline bool command_queries_all_shards(const struct command *c) {
    return c->scope == SCOPE_CONN && ((c->flags & CMD_ADMIN) || (c->traits & TRAIT_QUERIES_SHARDS));
}

/* True if the command must start after the earlier commands of its connection have finished, and finish before the
 * later ones start. A command with keys needs no such rule, because its keys give it a place in the serial order.
 * Commands of SCOPE_CONN and SCOPE_NODE are ordered unless they have TRAIT_UNORDERED. Commands with that trait use no
 * state, or only state that each request carries with it, such as the selected database. */
static inline bool command_is_ordered(const struct command *c) {
    return (c->scope == SCOPE_CONN || c->scope == SCOPE_NODE) && !(c->traits & TRAIT_UNORDERED);
}

/* Positions of the keys in argv. */
struct command_keys {
    int count;
    int *index;      /* argv index of each key */
    uint16_t *flags; /* enum command_key_flag bits of each key */
    int cap;
    int inline_index[16];
    uint16_t inline_flags[16];
};

/* The struct points into itself, so it must not be copied. It can be reused for several calls before deinit. */
void command_keys_init(struct command_keys *keys);
void command_keys_deinit(struct command_keys *keys);

/* Extracts the key positions of a call into `keys`, which must be initialized; there may be none. Returns false,
 * with count 0, if the arguments do not match the key specifications. Flags that depend on the arguments (SET with
 * GET, read-only BITFIELD) are resolved. */
bool command_keys_find(const struct command *c, int argc, const struct bytes *argv,
                       struct command_keys *keys) ATTR_MUST_USE;

/* True if the command may block on its keys. XREAD and XREADGROUP need the option BLOCK for that. */
bool command_keys_may_block(const struct command *command, int argc, const struct bytes *argv);

/* True if a JSONPath has a filter, wildcard, slice, union or recursive descent, so that its matches depend on more of
 * the document than the one place that it names. The result for an invalid path is unspecified. */
bool command_path_is_query(struct bytes path);

/* Returns a static string such as "sorted-set". */
const char *command_group_name(enum command_group group);
