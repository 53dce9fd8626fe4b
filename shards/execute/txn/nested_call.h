/* nested_call.h: runs a command inside EXEC or redis.call.
 *
 * The outer command runs on the owner of its keys, on the coordinator with lent keys, or as a global transaction
 * (txn_global.h). A nested command runs synchronously in the same context, with its ordinary handler. It never
 * blocks or defers, and its effects belong to the outer command.
 *
 * A command that cannot run here makes the attempt fail, and records in the undo log which shards it needs. So that a
 * script is not rerun for each of many shards, it may continue and show more of them (docs/design/scripts.md):
 *
 *   - It *skips* the command if it discards the reply. What it does next is what it would have done anyway.
 *   - It gets a *guess*: the reply that the command gives if its keys do not exist. It may then name shards that it
 *     does not need. Its later writes are guessed too, so that they do not disturb WATCH. */
#pragma once

#include "core/exec/exec.h"

enum nested_result {
    NESTED_DONE, /* exactly one reply was appended */
    /* The attempt has failed (txn_retry.h), usually because a key or shard is not accessible here. Whatever was
     * appended must be discarded. */
    NESTED_FAILED,
    NESTED_SKIPPED, /* like NESTED_FAILED, and the command would have changed no accessible key */
};

struct nested_call {
    const struct command *command; /* known, with the right number of arguments */
    int argc;
    const struct bytes *argv;
    int *db;        /* the selected database; SELECT changes it */
    uint8_t proto;  /* RESP version of the reply: 2 or 3 */
    bool may_guess; /* a guessed reply is allowed: the caller keeps nothing of a failed attempt */
};

/* Runs the call on the shard that runs `outer`, and appends its reply to `reply`. */
enum nested_result nested_run(struct exec *outer, const struct nested_call *call, struct buf *reply);

/* engine_ops.reach_key: tells a handler whether it can use a key that its command does not name, such as a linked key.
 * It also serves commands that are not nested. A key that may be written is saved in the undo log. */
enum exec_reach nested_reach_key(void *ctx, struct exec *x, struct bytes key, bool is_write);
