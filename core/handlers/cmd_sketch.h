/* cmd_sketch.h: what the handlers of the probabilistic types share (core/value/sketch.h).
 *
 * A write opens the key with cmd_sketch_open or a variant, allocates new arrays with cmd_sketch_alloc, changes the
 * object, and ends with cmd_sketch_commit.
 *
 * The key is argv[1] unless a function takes one. As in cmd.h, a function that returns false or NULL has replied with
 * an error, unless noted. A *replay* is a command from the AOF or the primary (exec_is_replay). */
#pragma once

#include "core/handlers/cmd.h"
#include "core/value/sketch.h"

/* ---- reading ---- */

/* Opens a key for reading and borrows its object. `missing` is the error if there is no such key. */
const void *cmd_sketch_read(struct exec *x, struct bytes key, enum value_type type,
                            const struct reply_err *missing);

/* Opens the key for reading and borrows its object. Returns NULL, without a reply, if the key is missing or has another
 * type. */
const void *cmd_sketch_find(struct exec *x, enum value_type type);

/* Writes one pair of an INFO reply. */
void cmd_sketch_reply_field(struct exec *x, const char *name, uint64_t value);

/* ---- writing ---- */

/* A key that is open for writing. */
struct cmd_sketch {
    struct key_view kv;
    enum value_type type;
    void *object;                    /* NULL: no such key. Set it to a new object to create the key. */
    uint64_t held_bytes;             /* size of the value when it was opened */
    uint64_t added_bytes;            /* allocated by cmd_sketch_alloc since then */
    const struct reply_err *refusal; /* why cmd_sketch_alloc has failed */
};

/* Opens the key for writing. It may be missing. */
bool cmd_sketch_open(struct exec *x, enum value_type type, struct cmd_sketch *c_out) ATTR_MUST_USE;

/* Opens a key that must exist for writing, and borrows its object. `missing` is the error if there is no such key. */
void *cmd_sketch_open_existing(struct exec *x, enum value_type type, const struct reply_err *missing,
                               struct cmd_sketch *c_out);

/* Opens a key that must not exist for writing. Returns false, without replying, if it exists, whatever its type. */
bool cmd_sketch_try_open_new(struct exec *x, enum value_type type, struct cmd_sketch *c_out);

/* Gives an array of count x width zeros for the value, if probabilistic-max-bytes and maxmemory allow it. Neither limit
 * applies to a replay. On failure, `data` is NULL and c->refusal is set, and nothing is replied. The failed operation
 * must not be propagated, because it might succeed in a replay. */
struct sketch_array cmd_sketch_alloc(struct cmd_sketch *c, uint64_t count, uint64_t width);

/* Makes the checks of cmd_sketch_alloc for the sum of several arrays. Other shards could otherwise evict keys for the
 * first array of a command whose second one is refused. */
bool cmd_sketch_fits(struct cmd_sketch *c, uint64_t bytes);

/* Frees c->object, which is new or NULL, and replies with c->refusal. */
void cmd_sketch_refuse(struct cmd_sketch *c);

/* Replies `err` for one item of a write that is propagated all the same, at least by Redis. A replay gets a null
 * instead of the error, unless this server lacks memory. */
void cmd_sketch_reply_item_error(struct exec *x, const struct reply_err *err);

/* Stores c->object in the key after a change. A new object then belongs to the key. */
void cmd_sketch_commit(struct cmd_sketch *c);

/* Calls cmd_sketch_commit, propagates the command verbatim and replies OK. */
void cmd_sketch_commit_ok(struct cmd_sketch *c);

/* Propagates the first `argc` arguments if the value has changed. Otherwise only counts a change and signals the key,
 * as Redis does. Call it after cmd_sketch_commit. */
void cmd_sketch_effect(struct cmd_sketch *c, int argc, bool is_changed);

/* ---- arguments ---- */

enum { CMD_SKETCH_DEPTH_MAX = 1024 }; /* rows of a new sketch; an item is hashed for each */

/* The estimated nanoseconds for visiting an item's counter in each row of a sketch. */
static inline int64_t cmd_sketch_item_work(const struct sketch *s, struct bytes item) {
    return s->depth * (CMD_ELEMENT_WORK + (int64_t)item.len);
}

/* Returns `max`, a limit that Redis lacks. A replay may come from Redis, so it gets UINT32_MAX instead. */
static inline int64_t cmd_sketch_limit(const struct exec *x, int64_t max) {
    return exec_is_replay(x) ? UINT32_MAX : max;
}

/* An rdb_type_ops.find_excess for the limits that all these types have. */
const char *cmd_sketch_find_excess(const void *object, const struct config *config);

/* Parses argv[i] as an integer from 1 to `max`. */
bool cmd_sketch_arg_count(struct exec *x, int i, int64_t max, const struct reply_err *err,
                          int64_t *value_out) ATTR_MUST_USE;

/* The index of the first argument from argv[from] on that is `word`, or 0. */
int cmd_sketch_find_word(const struct exec *x, int from, const char *word);

/* True if `arg` begins with `prefix`, in either case. Redis tells some options apart by their first letters only. */
bool cmd_sketch_has_prefix(struct bytes arg, const char *prefix);

/* ---- SCANDUMP and LOADCHUNK: an iterator is 1 plus an offset into the concatenation of all arrays ---- */

/* Replies with the next iterator and the chunk that begins at `iterator`. Returns false, without a reply, if there is
 * no such chunk. */
bool cmd_sketch_try_reply_chunk(struct exec *x, const struct sketch *s, int64_t iterator) ATTR_MUST_USE;

/* Replies with iterator 1 and a header. */
void cmd_sketch_reply_header(struct exec *x, struct bytes header);

/* Copies the chunk argv[3] into the arrays so that it ends just before `iterator`, and finishes as cmd_sketch_commit_ok
 * does. Replies `outside` if the chunk does not begin inside an array, and `too_long` if it does not end in the same
 * array. */
void cmd_sketch_load_chunk(struct cmd_sketch *c, int64_t iterator, const struct reply_err *outside,
                           const struct reply_err *too_long);
