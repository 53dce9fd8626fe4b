/* multi_batch.h: the commands queued between MULTI and EXEC.
 *
 * The coordinator fills the batch. After EXEC its commands are constant, it travels as request.multi,
 * and the executing shard frees it. Sending a transaction of any length therefore costs as much as
 * sending a GET. Each part of a one-phase transaction has a batch of its own, which the coordinator frees.
 *
 * `keys` holds the keys of all commands and of WATCH, with databases that account for queued SELECTs. */
#pragma once

#include "core/base/blob.h"
#include "shards/request/key_list.h"

struct conn;
struct exec;
struct shard;

struct multi_batch_item {
    const struct command *command;
    int argc;
    struct bytes *argv; /* one allocation, including the short arguments */
    unsigned position;  /* in the whole transaction, if this is a part; else 0 */
    bool is_copy;       /* a PUBLISH that another part of a one-phase EXEC counts and propagates */
    size_t reply_bytes; /* the length of its reply's text, once it has run */
};

struct multi_batch {
    struct multi_batch_item *items;
    unsigned count;
    unsigned cap;
    struct blob_list blobs; /* of the long arguments */
    size_t bytes;           /* memory of the arguments */
    uint32_t flags;         /* enum command_flag of all commands together */

    bool uses_conn;  /* one has SCOPE_CONN, so later commands of the connection wait for EXEC */
    bool is_ordered; /* command_is_ordered for any of them */

    /* Set at EXEC. */
    int db; /* selected when it begins */
    struct key_list keys;
    const struct conn *watcher; /* the watching client; NULL: no WATCH */
    struct key_list watched;    /* owns the key names */
    bool has_changed;           /* a watched key has changed; set when keys are lent */
    bool publishes;             /* it has a PUBLISH or SPUBLISH */
    bool subscribes;            /* it changes the connection's subscriptions */
    uint64_t retry_subject;     /* for escalations.h, if a script may need a retry; else 0 */
    int64_t clock_us;           /* the time at which to run it; 0: the shard's */
};

struct multi_batch *multi_batch_new(void);
void multi_batch_free(struct multi_batch *batch);

/* Copies the arguments, or shares those in `blobs` (may be NULL). */
void multi_batch_add(struct multi_batch *batch, const struct command *command, int argc,
                     const struct bytes *argv, const struct blob_list *blobs);

/* The key by which escalations.h records it; empty if there is none. */
static inline struct bytes multi_batch_first_key(const struct multi_batch *batch) {
    return batch->keys.count != 0 ? batch->keys.items[0].name : BYTES_NONE;
}

/* The hashes of its keys, as request_key_hashes. */
unsigned multi_batch_key_hashes(const struct multi_batch *batch, uint64_t seed, uint64_t *hashes,
                                unsigned max);
