/* cmd_array.h: helpers shared by the array commands. Those that return false or NULL have replied with an error. */
#pragma once

#include "core/handlers/cmd.h"
#include "core/types/array/array.h"

enum {
    CMD_ARRAY_ARGS_KEPT = 128,         /* indexes or values of a command that are kept on the stack */
    CMD_ARRAY_POSITIONS_MAX = 1000000, /* of a reply that also has the empty positions */
};

/* Parses argv[i] as an index. */
bool cmd_array_arg_index(struct exec *x, int i, uint64_t *index_out) ATTR_MUST_USE;

/* Parses argv[i] as the positive value of a LIMIT option. */
bool cmd_array_arg_limit(struct exec *x, int i, uint64_t *limit_out) ATTR_MUST_USE;

/* The indexes among a command's arguments. The first CMD_ARRAY_ARGS_KEPT are stored; the others are parsed again. */
struct cmd_array_indexes {
    const struct exec *x;
    int step; /* the distance between two indexes in argv */
    int count;
    uint64_t kept[CMD_ARRAY_ARGS_KEPT];
};

/* Validates argv[2], argv[2 + step] and so on as indexes. */
bool cmd_array_arg_indexes(struct exec *x, int step, struct cmd_array_indexes *indexes_out) ATTR_MUST_USE;
/* The value of the validated index number `nth`, counted from 0. */
uint64_t cmd_array_index(const struct cmd_array_indexes *indexes, int nth);

/* Prefetches the elements at the first few indexes, so that their cache misses overlap. */
void cmd_array_prefetch(const struct array *a, const struct cmd_array_indexes *indexes);

/* Opens argv[1] for reading. A missing key reads as an empty array. Returns NULL if the key has another type. */
const struct array *cmd_array_open_read(struct exec *x);

/* A command that adds elements. Its values are copied first, so that it changes nothing if memory runs out. */
struct cmd_array_write {
    struct key_view kv;
    struct array *array;
    uint64_t count;
    uint64_t *cells; /* the caller moves each into the array, or discards it */
    uint64_t kept[CMD_ARRAY_ARGS_KEPT];
};

/* Opens argv[1], copies argv[first], argv[first + step] and so on, and creates the array if needed. */
bool cmd_array_write_begin(struct exec *x, int first, int step, struct cmd_array_write *w_out) ATTR_MUST_USE;

/* cmd_array_write_end commits a write whose cells have been moved into the array. cmd_array_write_cancel discards all
 * cells instead. */
void cmd_array_write_end(struct cmd_array_write *w);
void cmd_array_write_cancel(struct cmd_array_write *w);

/* Commits `changes` > 0 modifications, propagates the command and publishes its name as the event. */
void cmd_array_commit(struct key_view *kv, uint64_t changes);

/* Replies with an integer or, if it exceeds 63 bits, a big number. */
void cmd_array_reply_index(struct exec *x, uint64_t index);

/* Replies with the cell's text, or null if it is empty. */
void cmd_array_reply_cell(struct exec *x, uint64_t cell);

/* Writes one reply for each position from `from` to `to`, inclusive and in either direction, without a header. */
void cmd_array_reply_positions(struct exec *x, const struct array *a, uint64_t from, uint64_t to);
