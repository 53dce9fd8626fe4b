/* config_internal.h: internals of core/config: the tokenizer, the directive table, and access to one directive. */
#pragma once

#include "core/base/dynarray.h"
#include "core/config/config.h"

#include <string.h>

/* Appends the reason `why` to `error_out` and returns false, so that a parser can fail in one statement. */
static inline bool config__reject(struct buf *error_out, const char *why) {
    buf_put(error_out, why, strlen(why));
    return false;
}

/* ---- tokenizing and quoting */

/* The tokens of a line. They point into `storage` or, if that is NULL, into the input. */
struct config__tokens {
    struct DYNARRAY(struct bytes);
    char *storage;
    struct DYNARRAY(
        struct bytes) unquoted; /* config__tokens_split_quoted: each token up to its opening quote */
};

/* Splits at whitespace and removes quotes. "..." supports \n \r \t \b \a \xHH and a backslash before any other byte;
 * '...' supports only \'. Returns false, with `tokens_out` empty, if a quote is unclosed or a closing quote does not
 * end its token. */
bool config__tokens_split_quoted(struct bytes line, struct config__tokens *tokens_out);

/* Splits at every space, so two spaces yield an empty token. An empty string has no tokens. */
void config__tokens_split_spaces(struct bytes text, struct config__tokens *tokens_out);

void config__tokens_deinit(struct config__tokens *tokens);

/* Appends a number of bytes with the largest unit that divides it: 100mb, 1536kb, 7. */
void config__put_memory(struct buf *out, uint64_t bytes);

/* ---- lines that look mistyped */

struct config__doubt {
    enum {
        CONFIG__DOUBT_NONE,
        CONFIG__DOUBT_IF_INVALID, /* `why` is the likely cause, should the line be invalid */
        CONFIG__DOUBT_WARN,
        CONFIG__DOUBT_REFUSE,
    } verdict;
    const char *why; /* the cause and the repair; a static string, or NULL */
};

/* `tokens` come from config__tokens_split_quoted. */
struct config__doubt config__find_doubt(const struct config__tokens *tokens);

/* Returns the likely reason why config__tokens_split_quoted has failed, or NULL. */
const char *config__explain_open_quote(struct bytes line);

/* True if `text` must be written in quotes, so that it is not taken for a typing mistake. */
bool config__is_doubtful(struct bytes text);

/* ---- files */

/* Appends the rest of the stream. On failure returns false with errno set. */
bool config__read_stream(FILE *stream, struct buf *text_out);

/* Names of the sources that are not files. */
#define CONFIG__COMMAND_LINE   "command line"
#define CONFIG__STANDARD_INPUT "standard input"

/* config_load_text, with an error report that names the source. */
bool config__load_text(struct config *cfg, const char *source, struct bytes text, struct buf *error_out);

/* Load a file, or text that `source` names, for config_check_args. */
void config__check_file(struct config *cfg, const char *path, const struct config_checker *checker);
void config__check_text(struct config *cfg, const char *source, struct bytes text,
                        const struct config_checker *checker);

/* ---- rows */

enum config__kind {
    CONFIG__BOOL,
    CONFIG__INT,
    CONFIG__INT64,
    CONFIG__DOUBLE,
    CONFIG__MEMORY,
    CONFIG__ENUM,
    CONFIG__STRING,
    CONFIG__SPECIAL,
};

/* Where a value comes from. */
enum config__source {
    CONFIG__FILE,    /* a file or the command line; `save` lines accumulate */
    CONFIG__COMMAND, /* CONFIG SET */
    CONFIG__RESTORE, /* config_print output; skips file system checks */
};

/* Parser and formatter of a ROW_SPECIAL directive. `field` points to its member of struct config. */
struct config__special {
    /* On failure leaves the field unchanged, appends the reason and returns false. */
    bool (*set)(struct config *cfg, void *field, const struct bytes *args, size_t count,
                enum config__source source, struct buf *error_out);
    void (*print)(const void *field, struct buf *out);
    void (*deinit)(void *field); /* frees and zeroes the field; NULL if it owns no memory */
};

struct config__enum_value {
    const char *text;
    int value;
};

/* The columns of a ROW_DOUBLE. */
struct config__real {
    double min, max, cap, value;
};

struct config__row {
    const char *name;
    const char *alias;
    enum config__kind kind;
    unsigned flags;
    size_t offset;                          /* the offset of the field in struct config */
    uint64_t min, max;                      /* the bounds; cast from int64_t for signed kinds */
    uint64_t number;                        /* default of a bool, a number or an enum */
    const char *text;                       /* default of a string or a special row */
    const struct config__enum_value *words; /* enum values, terminated by a NULL text */
    const struct config__real *real;
    const struct config__special *special;
    const char *help;
};

extern const struct config__row config__rows[];

extern const struct config__special config__special_rdma_bind;
extern const struct config__special config__special_bind;
extern const struct config__special config__special_locale_collate;
extern const struct config__special config__special_repl_redis_modules;
extern const struct config__special config__special_cluster_slot_stats_enabled;
extern const struct config__special config__special_unixsocketperm;
extern const struct config__special config__special_priority_subnets;
extern const struct config__special config__special_oom_score_adj_values;
extern const struct config__special config__special_shutdown_on_sigint;
extern const struct config__special config__special_shutdown_on_sigterm;
extern const struct config__special config__special_client_output_buffer_limit;
extern const struct config__special config__special_db_maxmemory;
extern const struct config__special config__special_maxmemory_clients;
extern const struct config__special config__special_maxmemory_scripts;
extern const struct config__special config__special_commandlog_request_larger_than;
extern const struct config__special config__special_commandlog_reply_larger_than;
extern const struct config__special config__special_save;
extern const struct config__special config__special_latency_tracking_info_percentiles;
extern const struct config__special config__special_notify_keyspace_events;
extern const struct config__special config__special_repl_compression;
extern const struct config__special config__special_replicaof;
extern const struct config__special config__special_requirepass;
extern const struct config__special config__special_masterauth;

/* Parse and name a value of a CONFIG__ENUM row. On failure, the first appends the reason and returns false. */
bool config__set_enum(const struct config__row *row, int *field, struct bytes text, struct buf *error_out);
const char *config__enum_name(const struct config__row *row, int value);

/* Return the address of the directive's field in `cfg`. */
void *config__field(struct config *cfg, const struct config__row *row);
const void *config__field_const(const struct config *cfg, const struct config__row *row);

/* Validates and sets one directive, without checking CONFIG_IMMUTABLE or CONFIG_PROTECTED. On failure leaves it
 * unchanged, appends the reason and returns false. */
bool config__set_args(struct config *cfg, unsigned id, const struct bytes *args, size_t count,
                      enum config__source source, struct buf *error_out);

/* Appends " (hint: ...)", with an example of a valid value, to the reason why `arg_count` arguments were rejected.
 * Appends nothing where the reason is enough, as for a directive that takes yes or no. */
void config__put_hint(unsigned id, size_t arg_count, struct buf *error_out);

/* Like config__set_args, from a single string as passed to CONFIG SET. */
bool config__set_text(struct config *cfg, unsigned id, struct bytes value, enum config__source source,
                      struct buf *error_out);

/* set_default initializes the field with its default; free_field frees the memory it owns. */
void config__set_default(struct config *cfg, unsigned id);
void config__free_field(struct config *cfg, unsigned id);

/* True if the row has its default value. */
bool config__is_default(const struct config *cfg, unsigned id);

/* Like config_find, and sets *canonical_out to the matching name or alias as spelled in the table. */
unsigned config__find_canonical(struct bytes name, const char **canonical_out);

/* Empties and frees the list. */
void config__list_deinit(struct config_list *list);

/* Gives a list with copies of `items`. */
struct config_list config__list_of(const struct bytes *items, size_t count);
