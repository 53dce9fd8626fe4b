/* nested_call.h: a command that runs inside another one: a queued command of EXEC, redis.call of a script.
 *
 * The outer command has got somewhere: to the owner of its keys, to the coordinator with keys lent to it, or everywhere
 * (txn_global.h). A nested one runs in the same place, at the same moment, over what can be reached from there, with
 * the ordinary handlers. It neither waits nor is put off, and its effects are part of the outer command's. */
#pragma once

#include "core/exec/exec.h"

enum nested_result {
    NESTED_DONE,         /* exactly one reply was appended */
    NESTED_NEEDS_GLOBAL, /* it needs a key or a shard that cannot be reached from here; nothing was done. The outer
                         command must be given up and run again as all shards */
};

struct nested_call {
    const struct command *command; /* known, with the right number of arguments */
    int argc;
    const struct bytes *argv;
    int *db;       /* the selected database; SELECT changes it */
    uint8_t proto; /* 2 or 3: the form of the reply */
};

/* Appends the reply to `reply`. On behalf of the shard that runs `outer`. */
enum nested_result nested_run(struct exec *outer, const struct nested_call *call, struct buf *reply);
