/* nested_call.h: runs a command inside EXEC or redis.call.
 *
 * The outer command runs on the owner of its keys, on the coordinator with lent keys, or as a global transaction
 * (txn_global.h). A nested command runs synchronously in the same context, with its ordinary handler. It never
 * blocks or defers, and its effects belong to the outer command. */
#pragma once

#include "core/exec/exec.h"

enum nested_result {
    NESTED_DONE, /* exactly one reply was appended */
    /* No reply was appended, because a key or shard is not accessible here. Roll back the outer command and retry it
     * as a global transaction. */
    NESTED_NEEDS_GLOBAL,
};

struct nested_call {
    const struct command *command; /* known, with the right number of arguments */
    int argc;
    const struct bytes *argv;
    int *db;       /* the selected database; SELECT changes it */
    uint8_t proto; /* RESP version of the reply: 2 or 3 */
};

/* Runs the call on the shard that runs `outer`, and appends its reply to `reply`. */
enum nested_result nested_run(struct exec *outer, const struct nested_call *call, struct buf *reply);
