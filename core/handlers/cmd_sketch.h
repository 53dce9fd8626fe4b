/* cmd_sketch.h: what the handlers of the probabilistic types share (core/value/sketch.h). The key is argv[1] unless it
 * is given. As in cmd.h, a function that returns false or NULL has replied with an error, unless noted. */
#pragma once

#include "core/handlers/cmd.h"
#include "core/value/sketch.h"

/* ---- reading ---- */

/* Returns the key's object. `missing` is the error if there is no such key. */
const void *cmd_sketch_read(struct exec *x, struct bytes key, enum value_type type, enum reply_err missing);

/* The same, but NULL without a reply if the key is missing or has another type. */
const void *cmd_sketch_find(struct exec *x, enum value_type type);

/* Writes one pair of an INFO reply. */
void cmd_sketch_reply_field(struct exec *x, const char *name, uint64_t value);

/* ---- writing ---- */

struct cmd_sketch {
    struct key_view kv;
    enum value_type type;
    void *object;           /* NULL: no such key. Set it to a new object to create the key. */
    uint64_t held_bytes;    /* of the value when it was opened */
    uint64_t added_bytes;   /* by cmd_sketch_alloc; not accounted before cmd_sketch_commit */
    enum reply_err refusal; /* why cmd_sketch_alloc has failed */
};

/* Opens the key for writing. It may be missing. */
bool cmd_sketch_open(struct exec *x, enum value_type type, struct cmd_sketch *c_out) ATTR_MUST_USE;

/* The same for a key that must exist; returns its object. */
void *cmd_sketch_open_existing(struct exec *x, enum value_type type, enum reply_err missing,
                               struct cmd_sketch *c_out);

/* The same for a key that must not exist. Returns false without replying if it does, whatever its type. */
bool cmd_sketch_try_open_new(struct exec *x, enum value_type type, struct cmd_sketch *c_out);

/* Gives an array of count x width zeros for the value, if probabilistic-max-bytes and maxmemory allow it. Neither
 * applies to a replay. On failure `data` is NULL; it sets c->refusal and does not reply. A replay might then succeed,
 * so the operation must not be propagated. */
struct sketch_array cmd_sketch_alloc(struct cmd_sketch *c, uint64_t count, uint64_t width);

/* Frees c->object, which is new or NULL, and replies with c->refusal. */
void cmd_sketch_refuse(struct cmd_sketch *c);

/* Replies for one item of a write that is propagated all the same, at least by Redis. To a replay that is no error,
 * unless this server lacks memory. */
void cmd_sketch_reply_item_error(struct exec *x, enum reply_err err);

/* Stores c->object after a change, and takes it if it is new. */
void cmd_sketch_commit(struct cmd_sketch *c);

/* The same; also propagates the command verbatim and replies OK. */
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

/* A limit that Redis lacks, and that therefore does not apply to a replay. */
static inline int64_t cmd_sketch_limit(const struct exec *x, int64_t max) {
    return exec_is_replay(x) ? UINT32_MAX : max;
}

/* An rdb_type_ops.find_excess for the limits that all these types have. */
const char *cmd_sketch_find_excess(const void *object, const struct config *config);

/* Parses argv[i] as an integer from 1 to `max`. */
bool cmd_sketch_arg_count(struct exec *x, int i, int64_t max, enum reply_err err,
                          int64_t *value_out) ATTR_MUST_USE;

/* The index of the first argument from argv[from] on that is `word`, or 0. */
int cmd_sketch_find_word(const struct exec *x, int from, const char *word);

/* True if `arg` begins with `prefix`, in either case. Redis tells some options apart by their first letters only. */
bool cmd_sketch_has_prefix(struct bytes arg, const char *prefix);

/* ---- SCANDUMP and LOADCHUNK: an iterator is 1 plus an offset into all arrays in a row ---- */

/* Replies with the iterator after the chunk at `iterator`, and that chunk. False, without a reply, if there is none. */
bool cmd_sketch_try_reply_chunk(struct exec *x, const struct sketch *s, int64_t iterator) ATTR_MUST_USE;

/* Replies with iterator 1 and a header. */
void cmd_sketch_reply_header(struct exec *x, struct bytes header);

/* Copies argv[3] so that it ends before `iterator`, and finishes as cmd_sketch_commit_ok. Replies `outside` if it does
 * not begin in an array, and `too_long` if it does not end in the same. */
void cmd_sketch_load_chunk(struct cmd_sketch *c, int64_t iterator, enum reply_err outside,
                           enum reply_err too_long);
