/* deferred.h: a request whose reply comes later, because its key is lent or its handler is asynchronous.
 *
 * The executing shard creates it with a copy of the arguments, and sends it with the reply to the coordinator, which
 * frees it. The caller holds the shard's baton.
 *
 * A command whose handler defers its reply is counted in the statistics by deferred_reply. Its execution time runs from
 * the start of the handler until then, except while its clock is paused (ADR 148). */
#pragma once

#include "core/base/buf.h"
#include "core/exec/exec.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/message.h"
#include "shards/runtime/request.h"
#include "shards/runtime/shard.h"

struct reply_source;

/* The reply of a long read that has been cancelled. */
#define DEFERRED_ERROR_ABANDONED "ERR command cancelled: the client has closed its connection"

struct deferred {
    struct message message;
    struct lock_waiter waiter;
    struct request request; /* its argv points to the copy below */
    struct bytes *argv;
    struct blob_list blobs; /* of its long arguments */
    struct buf reply;
    size_t undelivered_bytes; /* its part of conn->undelivered_bytes */
    unsigned owner;           /* the shard that runs it */
    uint64_t lsn;
    /* Called when it gets its key locks, before `conditions` is checked. May be NULL. */
    void (*on_locked)(struct shard *shard, struct deferred *deferred);
    unsigned conditions;                   /* that it waits for besides its key locks (lock_wait.h) */
    struct effect_reservation reservation; /* while it waits for key locks */
    bool is_refused;                       /* already rejected; stays queued until it gets its locks */
    struct link link; /* in the list of whoever holds it, such as shard->waiting_for_keys */

    /* Of a command whose handler has run (deferred_begin). */
    bool is_call;
    struct resp_out out;       /* appends to `reply`, within the client's output limit */
    struct resp_client client; /* of `out`: it returns `limit_bytes` */
    size_t limit_bytes;        /* the client's limit when the handler ran */
    uint64_t ticks;            /* execution time before `resumed_at` */
    uint64_t resumed_at;       /* in ticks; 0: the clock is paused */
    struct exec_part part;     /* with REQUEST_IS_PART: for the trailer, which deferred_reply appends */
};

/* Gives a copy of the request. */
struct deferred *deferred_new(struct shard *shard, const struct request *request);

/* Marks `x` as deferred and gives a copy of the running request. Write the reply to its `out`, then call
 * deferred_reply. */
struct deferred *deferred_begin(struct exec *x);

/* The same for a reply that the handler has already written at offset `mark`, which moves to the copy. */
struct deferred *deferred_hold_reply(struct exec *x, size_t mark);

/* Stop and restart the clock, so that time spent waiting for other clients is not execution time. Each does nothing
 * if repeated. */
void deferred_pause(struct deferred *deferred);
void deferred_resume(struct deferred *deferred);

/* Frees a deferred request without sending its reply. */
void deferred_free(struct deferred *deferred);

/* Takes the request and sends its completed reply to the coordinator. */
void deferred_reply(struct shard *shard, struct deferred *deferred);

/* The same on the coordinator, after the handler has returned, for a reply that depends on these LSNs only. */
void deferred_reply_merged(struct shard *shard, struct deferred *deferred, const struct reply_source *sources,
                           unsigned source_count);

/* Undoes deferred_begin, for a handler that has completed the reply after all. Takes the request. */
void deferred_reply_now(struct exec *x, struct deferred *deferred);
