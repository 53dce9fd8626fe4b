/* nested_call.h: runs a command inside EXEC or redis.call.
 *
 * The outer command runs on the owner of its keys, on the coordinator with lent keys, or as a global transaction
 * (txn_global.h). A nested command runs synchronously in the same context, with its ordinary handler. It never
 * blocks or defers, and its effects belong to the outer command.
 *
 * If the outer command is a borrower (txn_borrow.h), a nested command first waits for the keys that it lacks. In any
 * other attempt, a command that cannot reach a key makes the attempt fail (txn_retry.h). */
#pragma once

#include "core/exec/exec.h"

struct multi_batch_item;

struct nested_call {
    const struct command *command; /* known, with the right number of arguments */
    int argc;
    const struct bytes *argv;
    int *db;       /* the selected database; SELECT changes it */
    uint8_t proto; /* RESP version of the reply: 2 or 3 */
};

/* Runs the call on the shard that runs `outer`, and appends exactly one reply to `reply`. Returns false if the attempt
 * has failed; whatever was appended must then be discarded. */
bool nested_run(struct exec *outer, const struct nested_call *call, struct buf *reply) ATTR_MUST_USE;

/* Like nested_run, for a command of a transaction, whose reply goes to outer->out. A script that has been killed in an
 * earlier attempt has not written, so it only repeats its error. */
bool nested_run_item(struct exec *outer, struct multi_batch_item *item,
                     const struct nested_call *call) ATTR_MUST_USE;

/* engine_ops.reach_keys: tells a handler whether it can use keys that its command does not name, such as linked keys.
 * It also serves commands that are not nested. A key that may be written is saved in the undo log. */
enum exec_reach nested_reach_keys(void *ctx, struct exec *x, const struct bytes *names, size_t count,
                                  bool is_write);
