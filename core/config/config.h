/* config.h: the server configuration, set from a redis.conf-format file, the command line and CONFIG SET.
 *
 * Each directive must be parsed, validated, printed, copied and written back to the file. One row in the table of a
 * section, such as sections/memory.def, provides all of that. The row also defines a field of the section's struct,
 * whose name is the directive's with underscores. A file that reads it includes the section's header:
 *
 *     maxmemory 100mb             in the file    --+
 *     --maxmemory 100mb           as an option   --+->  ROW_MEMORY(maxmemory, ...)  ->  config_memory(cfg)->maxmemory
 *     CONFIG SET maxmemory 100mb  while it runs  --+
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
#include "core/config/sections/config_struct.h"

#include <limits.h>
#include <stdio.h>

/* Each directive has an ID from 0 up to, but not including, config_id_end. Their names are in config_id.h. */
extern const uint16_t config_id_end;

/* An upper bound of config_id_end, for arrays whose size must be a constant. */
enum { CONFIG_IDS_MAX = 512 };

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
    CONFIG_ONE_START = 1 << 12,    /* meant for one start: CONFIG REWRITE updates its line, but adds none */
};

/* A bitmap of directives. */
struct config_ids {
    uint64_t words[(CONFIG_IDS_MAX + 63) / 64];
};

static inline bool config_ids_has(const struct config_ids *ids, unsigned id) {
    return (ids->words[id / 64] >> (id % 64)) & 1;
}

static inline void config_ids_add(struct config_ids *ids, unsigned id) {
    ids->words[id / 64] |= (uint64_t)1 << (id % 64);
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

/* Appends a line with copies of the words. */
void config_lines_add(struct config_lines *lines, const struct bytes *words, size_t count);

/* Frees all lines and leaves the list empty. */
void config_lines_clear(struct config_lines *lines);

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
    CONFIG_FINDING_WARNING,   /* the line is accepted, but looks mistyped */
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
void config_print(const struct config *cfg, unsigned id, struct buf *text_out);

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
    bool (*apply)(void *owner, const struct config *cfg, unsigned id, struct buf *error_out);
    bool caller_is_local; /* for `enable-protected-configs local` */
};

/* Sets all pairs atomically. On success changed_out holds the directives whose value changed; on failure error_out
 * holds the reply ("ERR ..."). `apply` and apply->apply may be NULL. */
bool config_set(struct config *cfg, const struct config_pair *pairs, size_t count,
                const struct config_apply *apply, struct config_ids *changed_out, struct buf *error_out);

/* Sets one directive, even an immutable or protected one, from a value in config_print format. For the server's own
 * adjustments, such as the resolved working directory or a reduced maxclients. */
bool config_put(struct config *cfg, unsigned id, struct bytes value, struct buf *error_out);

/* ---- CONFIG REWRITE */

/* The lines that a rewrite brings up to date. All others stay as they are. */
struct config_scope {
    const struct config_ids *ids; /* NULL: all directives */
    bool has_users;               /* the lines of cfg->acl_lines */
    bool has_no_password;         /* `default` needs none, so `requirepass` is written as if it were empty */
    bool has_sentinel;            /* the lines of cfg->sentinel_lines */
    bool has_defaults;            /* also write directives that have their default value */
};

#define CONFIG_SCOPE_SERVER ((struct config_scope){.has_users = true})

/* Appends to `text_out` the file contents `old_text`, updated to the values in `cfg`. Comments and order are
 * preserved, existing directives are rewritten in place, other non-default ones are appended, and redundant lines
 * are removed. */
void config_rewrite(const struct config *cfg, struct config_scope scope, struct bytes old_text,
                    struct buf *text_out);

/* A hash of each directive's lines, which shows whether someone has edited them. The `user` and `role` lines count as
 * lines of `requirepass`, because both set the password of `default`. */
struct config_digests {
    uint32_t of[CONFIG_IDS_MAX]; /* by config_digest_index */
};

/* Directives share a digest if a start checks them against each other. Otherwise an edit of one and a saved change of
 * another could make a file that does not load. */
unsigned config_digest_index(unsigned id);

/* Hashes the file contents `text` and the external lines. */
void config_digest_file(const struct config *cfg, struct bytes text, struct config_digests *digests_out);

/* Gives the *external* lines, which the next start will load but no rewrite can change: those of the files that `text`
 * includes, as they are now or, for a pipe, were at the start, of the standard input and of the command line. Each has
 * at least two words. Skips what it cannot read. Free them with config_lines_clear. */
void config_find_external(const struct config *cfg, struct bytes text, struct config_lines *lines_out);

/* True if a start with the file contents `text` and the external lines would have a `requirepass`. */
bool config_requires_password(const struct config *cfg, struct bytes text);

/* ---- directive metadata */

/* Looks up a name or alias, case-insensitively. Returns config_id_end if it is unknown. */
unsigned config_find(struct bytes name);

/* The ID of a directive that must exist. It searches the table, so it is for code that runs rarely. */
unsigned config_id_of(const char *name);

/* Return a directive's name (a static string) and its enum config_flag bits. */
const char *config_name(unsigned id);
unsigned config_flags(unsigned id);

/* A directive's description in one line; a static string. */
const char *config_description(unsigned id);

/* True if the directive's values are yes and no. */
bool config_is_boolean(unsigned id);

/* True if `text` has the characters of a hostname or IP address, and 1 to 255 of them. */
bool config_is_host(struct bytes text);

/* Appends the lines for the startup log: cfg->doubts, and one for each directive that has a non-default value but no
 * effect in Basalt. */
void config_print_notes(const struct config *cfg, struct buf *lines_out);

/* Appends the line of config_print_notes for one directive, without the newline. Returns false, and appends nothing, if
 * the directive needs no line. */
bool config_print_note(const struct config *cfg, unsigned id, struct buf *line_out);

/* The text of --help. */
void config_print_help(FILE *out);

/* The text of --help-config: every directive that has an effect. */
void config_print_directives(FILE *out);

/* The mode that HELLO and INFO report. */
const char *config_mode_name(const struct config *cfg, bool is_shard_port);

/* True if the server saves its data without being asked: in the AOF, at save points, or on SIGTERM. */
bool config_is_persistent(const struct config *cfg);

/* True if a shutdown without NOSAVE saves the keys file of a warm restart. */
bool config_restarts_warm(const struct config *cfg);

/* True if the data survives a stop by SIGTERM: the server is persistent, or restarts warm. */
bool config_keeps_data(const struct config *cfg);

/* True if a replica frees its data before it loads a full sync from the socket. */
bool config_flushes_before_sync(const struct config *cfg);

/* The port that INFO and the log show. 0: the server has no TCP port. */
int config_main_port(const struct config *cfg);

/* The port at which this server's primary, replicas and sentinels reach it. */
int config_replication_port(const struct config *cfg);

/* The bytes that a value of maxmemory-clients or maxmemory-scripts stands for. A negative one is a percentage. */
uint64_t config_share_bytes(const struct config *cfg, int64_t setting);
