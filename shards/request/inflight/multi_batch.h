/* multi_batch.h: the commands queued between MULTI and EXEC.
 *
 * The coordinator fills the batch. After EXEC its commands are constant, it travels as request.multi,
 * and the executing shard frees it. Sending a transaction of any length therefore costs as much as
 * sending a GET. Each part of a one-phase transaction has a batch of its own, which the coordinator frees.
 *
 * `keys` holds the keys of all commands and of WATCH, with databases that account for queued SELECTs. */
#pragma once

#include "core/base/blob.h"
#include "shards/request/inflight/key_list.h"

struct conn;
struct exec;
struct shard;

struct multi_batch_item {
    const struct command *command;
    int argc;
    unsigned key_count;  /* set at EXEC: how many of multi_batch.keys belong to the command */
    struct bytes *argv;  /* one allocation, including the short arguments */
    unsigned position;   /* in a part of a one-phase EXEC: the index in the whole transaction; else 0 */
    bool is_copy : 1;    /* a PUBLISH that another part of a one-phase EXEC counts and propagates */
    bool is_killed : 1;  /* a script that has been killed in an attempt, and does not run in a retry */
    bool is_refused : 1; /* in a pipeline: admission has refused it, with multi_batch.oom_error */
    uint16_t slot_check; /* in a pipeline: see struct request */
    size_t reply_bytes;  /* the length of the reply's text, once the command has run */
};

struct multi_batch {
    struct multi_batch_item *items; /* no DYNARRAY, which in this layer would not count towards maxmemory */
    unsigned count;
    unsigned cap;
    struct blob_list blobs; /* keeps the long arguments alive */
    size_t bytes;           /* memory of the arguments */
    uint32_t flags;         /* enum command_flag of all commands together */

    bool uses_conn;  /* some command has SCOPE_CONN, so later commands of the connection wait for EXEC */
    bool is_ordered; /* command_is_ordered is true for some command */

    /* Set at EXEC. */
    int db; /* the database that is selected when the transaction begins */
    struct key_list keys;
    const struct conn *watcher; /* the watching client; NULL: no WATCH */
    struct key_list watched;    /* owns the key names */
    bool has_changed;           /* a watched key has changed; set when keys are lent */
    bool publishes;             /* some command is a PUBLISH or SPUBLISH */
    bool subscribes;            /* some command changes the connection's subscriptions */
    bool may_add_much;          /* it must be checked against the memory limits (nested_memory.h) */
    uint64_t retry_subject;     /* for escalations.h, if a command may need a retry; else 0 */
    int64_t clock_us;           /* the Unix time at which to run the transaction; 0: the shard's time */

    /* The commands were not sent in MULTI (txn_pipeline.h). The coordinator frees such a batch. */
    bool is_pipeline;
    bool has_few_commands;  /* the pipeline is exempt from being cut (I7 of turn.h) */
    bool has_several_slots; /* in cluster mode; the request then has none */
    unsigned run_count;     /* the commands that have run for good, once the reply has come */
    const struct reply_err *oom_error;
};

struct multi_batch *multi_batch_new(void);
void multi_batch_free(struct multi_batch *batch);

/* Call when the request has run or been refused. Frees the batch, unless its coordinator does. */
static inline void multi_batch_end(struct multi_batch *batch) {
    if (!batch->is_pipeline)
        multi_batch_free(batch);
}

/* Copies the arguments, or shares those in `blobs` (may be NULL). */
void multi_batch_add(struct multi_batch *batch, const struct command *command, int argc,
                     const struct bytes *argv, const struct blob_list *blobs);

/* The transaction's first key, by which escalations.h records it; empty if it has no key. */
static inline struct bytes multi_batch_first_key(const struct multi_batch *batch) {
    return batch->keys.count != 0 ? batch->keys.items[0].name : BYTES_NONE;
}

/* Collects the hashes of the transaction's keys, as request_key_hashes does for a request. */
unsigned multi_batch_key_hashes(const struct multi_batch *batch, uint64_t seed, uint64_t *hashes,
                                unsigned max);
