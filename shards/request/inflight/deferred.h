/* deferred.h: a request whose reply comes later, because its key is lent or its handler is asynchronous.
 *
 * A request normally borrows its arguments from a receive buffer or a batch, and both are gone when the event loop goes
 * on. A GET whose key is lent, or a KEYS that runs in slices, must outlive them. It is copied into a struct deferred.
 *
 * The executing shard creates the copy, and later sends it with the reply to the coordinator, which frees it. The
 * caller holds the shard's baton.
 *
 * A command whose handler defers its reply is counted in the statistics by deferred_reply. Its execution time runs from
 * the start of the handler until then, except while its clock is paused. */
#pragma once

#include "core/base/buf.h"
#include "core/exec/exec.h"
#include "shards/request/inflight/key_claim.h"
#include "shards/runtime/message.h"
#include "shards/runtime/request.h"
#include "shards/runtime/shard.h"

struct reply_source;

/* The reply of a long read that has been cancelled. */
#define DEFERRED_ERROR_ABANDONED "ERR command cancelled: the client has closed its connection"

struct deferred {
    struct message message;
    struct key_claim claim;
    struct request request; /* request.argv points to the copy in `argv` */
    struct bytes *argv;
    struct blob_list blobs; /* keeps the long arguments alive */
    struct buf reply;
    size_t undelivered_bytes; /* what `reply` adds to shard_conn.undelivered */
    unsigned owner;           /* the shard that runs the request */
    uint64_t lsn;             /* the LSN of `owner` that the reply depends on; 0: none */
    /* Called when the request gets its key locks, before `conditions` is checked. May be NULL. */
    void (*on_locked)(struct shard *shard, struct deferred *deferred);
    unsigned conditions; /* how many events the request awaits besides its key locks (lock_wait.h) */
    struct effect_reservation reservation; /* the request's place in the logs while it waits for key locks */
    bool is_refused;                       /* already rejected; stays queued until it gets its locks */
    struct link link; /* in the list of whoever holds it, such as shard->waiting_for_keys */

    /* The remaining fields are for a command whose handler has run (deferred_begin), which sets is_call. */
    bool is_call;
    struct resp_out out;       /* appends to `reply`, within the client's output limit */
    struct resp_client client; /* the client of `out`; its callback returns limit_bytes */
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

/* Like deferred_begin, for a reply that the handler has already written at offset `mark` of its output. The reply moves
 * to the copy. */
struct deferred *deferred_hold_reply(struct exec *x, size_t mark);

/* Stop and restart the command's clock, so that time spent waiting for other clients is not execution time. Each does
 * nothing if repeated. */
void deferred_pause(struct deferred *deferred);
void deferred_resume(struct deferred *deferred);

/* Frees a deferred request without sending its reply. */
void deferred_free(struct deferred *deferred);

/* Takes the request and sends its completed reply to the coordinator. */
void deferred_reply(struct shard *shard, struct deferred *deferred);

/* Like deferred_reply, for a reply that depends only on the LSNs in `sources`. Call it on the coordinator, after the
 * handler has returned. */
void deferred_reply_merged(struct shard *shard, struct deferred *deferred, const struct reply_source *sources,
                           unsigned source_count);

/* Undoes deferred_begin, for a handler that has completed the reply after all. Takes the request. */
void deferred_reply_now(struct exec *x, struct deferred *deferred);
