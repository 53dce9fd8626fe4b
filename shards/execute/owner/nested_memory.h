/* nested_memory.h: makes an EXEC or script all or nothing under a memory limit.
 *
 * Once admitted, such a request runs to its end, as in Redis. Most can add only about what the client has sent, and are
 * not looked at again. One that may add much more is *checked*: it runs under an undo log, and is stopped if it passes
 * the ceiling (memory_policy.h). It is then rolled back, and replies with one error.
 *
 * A request that is not an attempt gets a guard (undo_log.h) at its first write or message. An attempt that passes the
 * ceiling fails instead, and its retry decides, which stops all shards and has a guard.
 *
 * A guard cannot cover a command such as FT.CREATE, nor more old values than fit below the ceiling, as when a request
 * deletes a million keys. It is then *released*: the request keeps its writes and goes on. It is still stopped at the
 * ceiling, and its error then says that they stay.
 *
 * An unchecked script that turns out to handle large values is checked from its first write.
 *
 * The state lives on the stack of the thread that runs the request. The caller holds the shard's baton. */
#pragma once

#include "shards/request/inflight/undo_log.h"

struct eviction;

enum nested_memory_mode : uint8_t {
    NESTED_MEMORY_ALONE, /* a command of a pipeline, which has the room that it has by itself */
    NESTED_MEMORY_UNCHECKED,
    NESTED_MEMORY_CHECKED,
};

struct nested_memory {
    struct exec *x;     /* of the EXEC, or of a script outside one */
    size_t reply_bytes; /* the length of its output at the start */
    enum nested_memory_mode mode;
    bool lacks_room;         /* see keys_lack_room */
    bool was_admitted;       /* of an EXEC: its scripts may add data. As in Redis, that is decided once. */
    bool is_released;        /* the writes so far cannot be undone */
    bool has_lasting_change; /* of something other than keys, such as a library's variables */
    bool must_not_grow;      /* it has written at the ceiling, so it is kept only if it frees as much */
    bool has_guard;          /* `guard` is valid */
    const char *cause;       /* why the request has been stopped, as an error line; else NULL */
    size_t
        handled_bytes; /* of a script: its replies, and the arguments of its writes while it is unchecked */
    /* The limit of the last write. The next fields are valid once it is set. */
    struct eviction *limit;
    int db;
    struct nested_growth {
        int64_t start_bytes,
            before_bytes;       /* the usage of the held shards before the first and the last write */
        int64_t bytes_max;      /* the room that the request has found */
        int64_t added_bytes;    /* by commands that add data, as opposed to the undo log */
        int64_t reviewed_bytes; /* the growth when it was last compared with the room */
    } growth;
    struct undo guard;
};

/* Call around the commands of an EXEC or script, whose handler has `x`. A script inside EXEC shares the state of the
 * transaction, and leaves `memory` unused. If the request has been stopped, nested_memory_end rolls it back and writes
 * its reply. */
void nested_memory_begin(struct nested_memory *memory, struct exec *x, enum nested_memory_mode mode);
void nested_memory_end(struct nested_memory *memory, struct exec *x);

/* Call after a wait, in which other commands have changed the shard's memory usage by `bytes`. */
void nested_memory_exclude(struct shard *shard, int64_t bytes);

/* True if the script whose handler has `x` may stay unchecked, although it stores its arguments this often. */
bool nested_memory_may_copy(const struct exec *x, unsigned copies);

/* Call before a write of an unchecked script that can still be undone, whose handler has `x`. The arguments are those
 * of the write. */
void nested_memory_note_write(struct exec *x, int argc, const struct bytes *argv);

/* engine_ops.room_bytes and claim_bytes, for any command. */
uint64_t nested_memory_room_bytes(void *ctx, int db, uint64_t allocated_bytes);
bool nested_memory_claim(void *ctx, int db, uint64_t bytes, uint64_t allocated_bytes);

/* The remaining functions are for a checked request. */

/* True for a write or a message. The calls of a script are covered, but not the script itself. */
static inline bool nested_memory_covers(const struct command *command) {
    return (command->flags & (CMD_WRITE | CMD_MAY_WRITE | CMD_MAY_REPLICATE)) &&
           (command->group != GROUP_SCRIPTING || command->scope != SCOPE_LEND);
}

/* Stops the request, or makes its attempt fail. `cause` is static, and may be NULL for the ceiling. */
void nested_memory_stop(struct shard *shard, const char *cause);

/* Call before each command of a request that is not an attempt. Returns the guard that must cover it, or NULL. */
struct undo *nested_memory_guard(struct shard *shard, const struct command *command);

/* Call around a covered command, after its keys have been saved. `is_refused`: the handler has replied with an OOM
 * error. nested_memory_before returns false after stopping the request. */
bool nested_memory_before(struct shard *shard, const struct command *command, int db) ATTR_MUST_USE;
void nested_memory_after(struct shard *shard, const struct command *command, bool is_refused);
