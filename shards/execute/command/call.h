/* call.h: the one function that runs a command handler on a shard.
 *
 * Whatever a client can observe about a command besides its reply and effects is done here, so that it is the same for
 * a local command, a lent or global transaction, a command of EXEC or a script, and an unblocked client: command and
 * slot statistics, SLOWLOG, COMMANDLOG, HOTKEYS, client tracking and CLIENT NO-TOUCH. The caller decides when the reply
 * is sent, and its run (run.h) says where the keys are and where the effects go. */
#pragma once

#include "shards/runtime/shard.h"

/* Everything is borrowed. */
struct call {
    const struct request *request;
    struct buf *reply;        /* appended to; pass it on as a buf_span, since it may reference blobs */
    const struct exec *outer; /* the running EXEC or script, whose keys a nested command uses; else NULL */
    int *db; /* with `outer`: receives the database that is selected afterwards; may be NULL */
    /* NULL unless a blocked command runs again. With CALL_BLOCKED, it receives exec_block.retry_at_ms. */
    int64_t *retry_at_ms;
    bool *is_oom_out; /* is set to true if the command fails with an OOM error; may be NULL */
    /* The caller knows that no other request is running, and that the keys are local and in RAM. */
    bool is_plain;
};

enum call_result {
    CALL_DONE,     /* the reply was appended; with REQUEST_IS_PART also the trailer of fanout_clock.h */
    CALL_BLOCKED,  /* the command waits for a key (exec_block) */
    CALL_DEFERRED, /* the handler has copied the request and replies later */
    CALL_RETRY,    /* the command changed nothing and needs more keys (txn_retry.h) */
};

/* Runs an admitted request. The caller holds the shard's baton, and with RUN_KEYS_ALL those of the keys' owners.
 *
 * A call without `outer` is timed from shard->ticks, which it advances, so that a pipeline needs one clock read per
 * command. Set shard->ticks to cycles_now() first if other work has come in between. */
enum call_result call_run(struct shard *shard, const struct call *call);
