/* config.h: the server configuration, set from a redis.conf-format file, the command line and CONFIG SET.
 *
 * Each directive must be parsed, validated, printed, copied and written back to the file. One row of config.def
 * provides all of that. The row also defines a field of struct config, whose name is the directive's with underscores:
 *
 *     maxmemory 100mb              in the file        --+
 *     --maxmemory 100mb            as an option       --+-->  ROW_MEMORY(maxmemory, ...)  -->  cfg->maxmemory
 *     CONFIG SET maxmemory 100mb   while it runs      --+
 *
 * The field then holds 104857600, which CONFIG GET prints, while CONFIG REWRITE writes "100mb". A directive may have an
 * alias, which CONFIG GET also lists. config_value.c and config_set.c list the invariants.
 *
 * Thread: one thread owns and modifies the primary instance; others use copies (config_copy). A struct config owns all
 * its strings, and each is valid until its directive changes.
 *
 * Errors: on invalid input, functions append a message to `error_out` and return false. */
#pragma once

#include "core/base/buf.h"
#include "core/base/bytes.h"

#include <limits.h>
#include <stdio.h>

/* ---- types of the enum rows */

/* clang-format off */
#define CONFIG_ENUM(type) enum type {
#define CONFIG_WORD(enumerator, word) enumerator,
#define CONFIG_ENUM_END };
#include "core/config/config_enum.def"
/* clang-format on */

/* ---- field types of the special rows */

/* A list of strings, e.g. the bind addresses. */
struct config_list {
    char **items;
    size_t count;
};

/* The lines of a repeatable directive, each as the list of its arguments. All zero is empty. */
struct config_lines {
    struct config_list *items;
    size_t count;
};

/* Appends a line with copies of the words. */
void config_lines_add(struct config_lines *lines, const struct bytes *words, size_t count);

/* Frees all lines and leaves the list empty. */
void config_lines_clear(struct config_lines *lines);

/* A binary-safe string. */
struct config_secret {
    char *ptr; /* NULL: empty */
    size_t len;
};

/* Save a snapshot when `changes` keys changed within `seconds`. */
struct config_save_point {
    int64_t seconds;
    int changes;
};

struct config_save {
    struct config_save_point *points;
    size_t count;
};

/* Client classes of client-output-buffer-limit. */
enum config_client_class {
    CONFIG_CLASS_NORMAL,
    CONFIG_CLASS_REPLICA,
    CONFIG_CLASS_PUBSUB,
    CONFIG_CLASS_COUNT
};

struct config_output_limit {
    uint64_t hard_bytes; /* 0 is no limit */
    uint64_t soft_bytes; /* 0 is no limit */
    int64_t soft_seconds;
};

struct config_output_limits {
    struct config_output_limit of[CONFIG_CLASS_COUNT];
};

struct config_oom_values {
    int of[3]; /* primary, replica, background child */
};

struct config_percentiles {
    double *values;
    size_t count;
};

/* Bits of notify_keyspace_events, with their letters. */
enum config_notify {
    CONFIG_NOTIFY_KEYSPACE = 1 << 0,           /* K */
    CONFIG_NOTIFY_KEYEVENT = 1 << 1,           /* E */
    CONFIG_NOTIFY_GENERIC = 1 << 2,            /* g */
    CONFIG_NOTIFY_STRING = 1 << 3,             /* $ */
    CONFIG_NOTIFY_LIST = 1 << 4,               /* l */
    CONFIG_NOTIFY_SET = 1 << 5,                /* s */
    CONFIG_NOTIFY_HASH = 1 << 6,               /* h */
    CONFIG_NOTIFY_ZSET = 1 << 7,               /* z */
    CONFIG_NOTIFY_EXPIRED = 1 << 8,            /* x */
    CONFIG_NOTIFY_EVICTED = 1 << 9,            /* e */
    CONFIG_NOTIFY_STREAM = 1 << 10,            /* t */
    CONFIG_NOTIFY_KEY_MISS = 1 << 11,          /* m, not part of A */
    CONFIG_NOTIFY_ARRAY = 1 << 12,             /* a */
    CONFIG_NOTIFY_MODULE = 1 << 13,            /* d */
    CONFIG_NOTIFY_NEW = 1 << 14,               /* n, not part of A */
    CONFIG_NOTIFY_OVERWRITTEN = 1 << 16,       /* o, not part of A */
    CONFIG_NOTIFY_TYPE_CHANGED = 1 << 17,      /* c, not part of A */
    CONFIG_NOTIFY_SUBKEYSPACE = 1 << 18,       /* S */
    CONFIG_NOTIFY_SUBKEYEVENT = 1 << 19,       /* T */
    CONFIG_NOTIFY_SUBKEYSPACE_ITEM = 1 << 20,  /* I */
    CONFIG_NOTIFY_SUBKEYSPACE_EVENT = 1 << 21, /* V */
    CONFIG_NOTIFY_SUBKEY_CHANNELS = CONFIG_NOTIFY_SUBKEYSPACE | CONFIG_NOTIFY_SUBKEYEVENT |
                                    CONFIG_NOTIFY_SUBKEYSPACE_ITEM | CONFIG_NOTIFY_SUBKEYSPACE_EVENT,
    /* The classes that the letter A stands for. */
    CONFIG_NOTIFY_ALL = CONFIG_NOTIFY_GENERIC | CONFIG_NOTIFY_STRING | CONFIG_NOTIFY_LIST |
                        CONFIG_NOTIFY_SET | CONFIG_NOTIFY_HASH | CONFIG_NOTIFY_ZSET | CONFIG_NOTIFY_EXPIRED |
                        CONFIG_NOTIFY_EVICTED | CONFIG_NOTIFY_STREAM | CONFIG_NOTIFY_MODULE |
                        CONFIG_NOTIFY_ARRAY,
};

/* Bits of shutdown_on_sigint and shutdown_on_sigterm; 0 is "default". */
enum config_shutdown {
    CONFIG_SHUTDOWN_SAVE = 1,
    CONFIG_SHUTDOWN_NOSAVE = 2,
    CONFIG_SHUTDOWN_NOW = 4,
    CONFIG_SHUTDOWN_FORCE = 8,
    CONFIG_SHUTDOWN_SAFE = 16,
    CONFIG_SHUTDOWN_FAILOVER = 32,
};

/* Bits of cluster_slot_stats_enabled. */
enum config_slot_stats {
    CONFIG_SLOT_STATS_CPU = 1,
    CONFIG_SLOT_STATS_NET = 2,
    CONFIG_SLOT_STATS_MEM = 4,
};

/* rename-command FROM TO; an empty `to` removes the command. */
struct config_rename {
    char *from;
    char *to;
};

/* ---- the configuration */

struct config {
#define ROW_BOOL(id, name, alias, value, flags, help)                  bool id;
#define ROW_INT(id, name, alias, min, max, value, flags, help)         int id;
#define ROW_INT64(id, name, alias, min, max, value, flags, help)       int64_t id;
#define ROW_DOUBLE(id, name, alias, min, max, cap, value, flags, help) double id;
#define ROW_MEMORY(id, name, alias, min, max, value, flags, help)      uint64_t id;
#define ROW_ENUM(id, name, alias, type, value, flags, help)            enum type id;
#define ROW_STRING(id, name, alias, value, flags, help)                char *id;
#define ROW_SPECIAL(id, name, alias, field_type, value, flags, help)   field_type id;
#include "core/config/config.def"

    /* Startup-only directives, which CONFIG GET does not list. */
    struct config_rename *renames;
    size_t rename_count;
    /* One list per `user NAME RULE...` line: the name, then the ACL rules. */
    struct config_list *users;
    size_t user_count;
    /* The `sentinel` lines, which cluster/sentinel interprets. config_copy leaves them out. */
    struct config_lines sentinel_lines;
    bool is_sentinel; /* started with --sentinel, or under a name that ends in -sentinel */

    char *config_file;  /* absolute path of the configuration file, or NULL */
    bool save_is_given; /* a `save` line has replaced the default, so further ones append */
};

enum config_id {
#define ROW_BOOL(id, name, alias, value, flags, help)                  CONFIG_##id,
#define ROW_INT(id, name, alias, min, max, value, flags, help)         CONFIG_##id,
#define ROW_INT64(id, name, alias, min, max, value, flags, help)       CONFIG_##id,
#define ROW_DOUBLE(id, name, alias, min, max, cap, value, flags, help) CONFIG_##id,
#define ROW_MEMORY(id, name, alias, min, max, value, flags, help)      CONFIG_##id,
#define ROW_ENUM(id, name, alias, type, value, flags, help)            CONFIG_##id,
#define ROW_STRING(id, name, alias, value, flags, help)                CONFIG_##id,
#define ROW_SPECIAL(id, name, alias, field_type, value, flags, help)   CONFIG_##id,
#include "core/config/config.def"
    CONFIG_COUNT
};

enum config_flag {
    CONFIG_IMMUTABLE = 1 << 0,     /* startup only; CONFIG SET rejects it */
    CONFIG_PROTECTED = 1 << 1,     /* CONFIG SET is subject to enable-protected-configs */
    CONFIG_SENSITIVE = 1 << 2,     /* the value must not appear in logs */
    CONFIG_MULTI_ARG = 1 << 3,     /* takes several arguments */
    CONFIG_ACCEPTED = 1 << 4,      /* accepted for compatibility, but has no effect */
    CONFIG_ONLY_DEFAULT = 1 << 5,  /* unsupported feature: only the default value is accepted */
    CONFIG_OWN = 1 << 6,           /* Basalt-specific */
    CONFIG_HIDDEN = 1 << 7,        /* CONFIG GET matches it by exact name only */
    CONFIG_AFTER_LOADING = 1 << 8, /* CONFIG SET rejects it while the dataset is loading */
    CONFIG_TLS = 1 << 9,           /* a change reloads the certificates */
    CONFIG_REAPPLIED = 1 << 10,    /* names a file: CONFIG SET applies it even if the value is the same */
    CONFIG_ROUTING = 1 << 11,      /* commands are routed by it, so none may be in flight while it changes */
};

/* A bitmap of directives. */
struct config_ids {
    uint64_t words[(CONFIG_COUNT + 63) / 64];
};

static inline bool config_ids_has(const struct config_ids *ids, enum config_id id) {
    return (ids->words[id / 64] >> (id % 64)) & 1;
}

/* ---- lifecycle */

/* Initializes `cfg` with the defaults. Free it with config_deinit. */
void config_init_defaults(struct config *cfg);
void config_deinit(struct config *cfg);

/* Initializes `copy_out` with a deep copy. */
void config_copy(const struct config *cfg, struct config *copy_out);

/* Gives an independent copy on the heap; config_free frees it. */
struct config *config_clone(const struct config *config);
void config_free(struct config *snapshot);

/* ---- loading, before the server starts */

enum config_args {
    CONFIG_ARGS_RUN,         /* cfg is ready */
    CONFIG_ARGS_VERSION,     /* --version or -v; cfg untouched */
    CONFIG_ARGS_HELP,        /* --help or -h; cfg untouched */
    CONFIG_ARGS_HELP_CONFIG, /* --help-config; cfg untouched */
    CONFIG_ARGS_ERROR,       /* error_out has a multi-line report for stderr; discard cfg */
};

/* Parses a redis-server command line: [file] [-] [--directive value...]... Reads the file, then `standard_input` if
 * the first or last argument is `-`, then the options. Later settings override earlier ones. */
enum config_args config_load_args(struct config *cfg, int argc, char *const argv[], FILE *standard_input,
                                  struct buf *error_out);

/* Load directives from a file or a string. On failure error_out has the full report ("*** FATAL CONFIG FILE ERROR
 * ...") and `cfg` may be partly updated. */
bool config_load_file(struct config *cfg, const char *path, struct buf *error_out);
bool config_load_text(struct config *cfg, struct bytes text, struct buf *error_out);

enum config_finding {
    CONFIG_FINDING_ERROR,
    CONFIG_FINDING_IGNORED,
    CONFIG_FINDING_DIFFERENT, /* the directive behaves differently from Redis's */
    CONFIG_FINDING_KINDS
};

struct config_checker {
    /* `place` is FILE:LINE, or the name of another source. `text` starts with the directive and omits secrets. */
    void (*report)(void *context, enum config_finding kind, const char *place, struct bytes text);
    void *context;
};

/* Loads a command line like config_load_args, for --check-config. It does not stop at a wrong line, and reports every
 * finding to `checker`. */
void config_check_args(struct config *cfg, int argc, char *const argv[], FILE *standard_input,
                       const struct config_checker *checker);

/* ---- CONFIG GET */

typedef void config_get_fn(void *context, struct bytes name, struct bytes value);

/* Calls `fn` once for each name or alias that matches one of the glob patterns. A pattern without wildcards is
 * echoed in the client's spelling. `name` and `value` are valid only during the callback. */
void config_get(const struct config *cfg, const struct bytes *patterns, size_t count, config_get_fn *fn,
                void *context);

/* Appends a directive's value in CONFIG GET format. */
void config_print(const struct config *cfg, enum config_id id, struct buf *text_out);

/* ---- CONFIG SET */

struct config_pair {
    struct bytes name;
    struct bytes value;
};

/* Hook that puts new values into effect. `apply` is called once per changed directive, after all fields are written.
 * If it appends an error and returns false, CONFIG SET is rolled back: the fields are restored and `apply` is called
 * again for each directive it has seen. */
struct config_apply {
    void *owner;
    bool (*apply)(void *owner, const struct config *cfg, enum config_id id, struct buf *error_out);
    bool caller_is_local; /* for `enable-protected-configs local` */
};

/* Sets all pairs atomically. On success changed_out holds the directives whose value changed; on failure error_out
 * holds the reply ("ERR ..."). `apply` and apply->apply may be NULL. */
bool config_set(struct config *cfg, const struct config_pair *pairs, size_t count,
                const struct config_apply *apply, struct config_ids *changed_out, struct buf *error_out);

/* Sets one directive, even an immutable or protected one, from a value in config_print format. For the server's own
 * adjustments, such as the resolved working directory or a reduced maxclients. */
bool config_put(struct config *cfg, enum config_id id, struct bytes value, struct buf *error_out);

/* ---- CONFIG REWRITE */

/* Replaces the `user` directives with copies of `users` (each a name followed by rules), so that CONFIG REWRITE
 * saves ACL changes. */
void config_put_users(struct config *cfg, const struct config_list *users, size_t count);

/* Appends to `text_out` the file contents `old_text`, updated to the values in `cfg`. Comments and order are
 * preserved, existing directives are rewritten in place, other non-default ones are appended, and redundant lines
 * are removed. */
void config_rewrite(const struct config *cfg, struct bytes old_text, struct buf *text_out);

/* Like config_rewrite, but also writes directives that have their default value. */
void config_rewrite_all(const struct config *cfg, struct bytes old_text, struct buf *text_out);

/* Like config_rewrite, but only for what a sentinel can change: loglevel, the users and sentinel_lines. */
void config_rewrite_sentinel(const struct config *cfg, struct bytes old_text, struct buf *text_out);

/* ---- directive metadata */

/* Looks up a name or alias, case-insensitively. Returns CONFIG_COUNT if it is unknown. */
enum config_id config_find(struct bytes name);

/* Return a directive's name (a static string) and its enum config_flag bits. */
const char *config_name(enum config_id id);
unsigned config_flags(enum config_id id);

/* True if `text` has the characters of a hostname or IP address, and 1 to 255 of them. */
bool config_is_host(struct bytes text);

/* Appends a line for the startup log for each directive that has a non-default value but no effect in Basalt. */
void config_print_notes(const struct config *cfg, struct buf *lines_out);

/* Appends the line of config_print_notes for one directive, without the newline. Returns false, and appends nothing, if
 * the directive needs no line. */
bool config_print_note(const struct config *cfg, enum config_id id, struct buf *line_out);

/* The text of --help. */
void config_print_help(FILE *out);

/* The text of --help-config: every directive that has an effect. */
void config_print_directives(FILE *out);

/* The mode that HELLO and INFO report. */
static inline const char *config_mode_name(const struct config *cfg, bool is_shard_port) {
    if (cfg->is_sentinel)
        return "sentinel";
    return cfg->cluster_enabled || is_shard_port ? "cluster" : "standalone";
}

/* True if a replica frees its data before it loads a full sync from the socket. */
static inline bool config_flushes_before_sync(const struct config *cfg) {
    return cfg->repl_diskless_load == REPL_DISKLESS_LOAD_FLUSHDB ||
           cfg->repl_diskless_load == REPL_DISKLESS_LOAD_FLUSH_BEFORE_LOAD;
}

/* The port that INFO and the log show. 0: the server has no TCP port. */
static inline int config_main_port(const struct config *cfg) {
    return cfg->port ? cfg->port : cfg->tls_port;
}

/* The port at which this server's primary, replicas and sentinels reach it. */
static inline int config_replication_port(const struct config *cfg) {
    return cfg->tls_replication && cfg->tls_port ? cfg->tls_port : cfg->port;
}
