/* deferred.h: a request that cannot be answered at once: its key is lent to a transaction, or its handler answers
 * later.
 *
 * It is made by the shard that was to run it, holds copies of the arguments, and travels to its coordinator with the
 * reply, where it is freed. */
#pragma once

#include "core/base/buf.h"
#include "core/exec/exec.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/message.h"
#include "shards/runtime/request.h"

struct deferred {
    struct message message;
    struct lock_waiter waiter;
    struct request request; /* argv is parked->argv */
    struct bytes *argv;
    struct buf reply;
    unsigned owner; /* the shard that runs it */
    uint64_t lsn;
    bool has_entered; /* stands in key queues */
    bool is_refused;  /* it has been answered, and only keeps its place until then */
    struct link link; /* shard->waiting_for_keys, shard->global_txns->retries, or save.flushed */
};

/* Gives a copy of the request, for whoever will answer it. */
struct deferred *deferred_new(struct shard *shard, const struct request *request);

/* For a handler that answers later: the running request, copied. Write the reply to parked->reply and call
 * deferred_reply. Marks x as deferred. */
struct deferred *deferred_begin(struct exec *x);

/* Frees a parked request that is answered in another way. */
void deferred_free(struct deferred *parked);

/* If the message is an answered request that has come home, delivers its reply: true. */
bool deferred_handle_while_busy(struct shard *shard, struct message *message);

/* The reply is complete: sends it to the coordinator. Takes parked. */
void deferred_reply(struct shard *shard, struct deferred *parked);
