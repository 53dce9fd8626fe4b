/* outbox.h: the batches that a shard sends at the end of an event loop iteration.
 *
 * Routing appends each command to the batch of its destination. outbox_push first sends the batches that need no
 * multicast, then, as one multicast, those of connections and commands with several destinations (delivery.h).
 * outbox_notify then visits or wakes the destinations that are asleep.
 *
 * Only the shard's own thread routes; a visitor never does. */
#pragma once

#include "core/base/shard_set.h"
#include "shards/runtime/callback.h"
#include "shards/runtime/message.h"

struct batch;
struct request;

struct outbox {
    /* The message handler of every batch. */
    void (*run_batch)(struct shard *shard, struct message *message);
    message_busy_fn *run_batch_while_busy;
    struct batch **to;          /* per shard: the batch being filled, or NULL */
    struct shard_set filled;    /* shards with a batch */
    struct shard_set ordered;   /* of these, the ones whose batch is part of the multicast */
    struct shard_set writing;   /* of these, the ones that get a part of a cross-shard write */
    struct shard_set to_notify; /* destinations not notified yet */
    struct shard_set notifying; /* destinations left in the current outbox_notify round */
    struct shard_set to_wake;   /* wake these instead of visiting: the work may be slow */
    /* Sends the messages that a feature has collected, and resets itself; NULL: there are none. */
    void (*send_collected)(struct shard *shard);
    struct batch *free;    /* spare batches */
    size_t free_bytes;     /* their memory */
    size_t free_bytes_max; /* set by memory_trim.h */
    uint64_t outstanding;  /* batches that have not come back */
    uint32_t sequence;     /* commands added since the last push */
    bool is_timestamping;  /* replication needs batch->sent_ns */
};

void outbox_init(struct outbox *outbox, unsigned shard_count,
                 void (*run_batch)(struct shard *shard, struct message *message),
                 message_busy_fn *run_batch_while_busy);
void outbox_deinit(struct outbox *outbox, unsigned shard_count);

/* Copies a request into the batch for shard `to`. */
void outbox_add(struct shard *shard, unsigned to, const struct request *request);

/* The same for one part of a cross-shard transaction; implies outbox_order. */
void outbox_add_part(struct shard *shard, unsigned to, const struct request *request);

/* Adds the callback to this iteration's ordered multicast. The callbacks of one transaction are sent together, part 0
 * first. `flags` may have REQUEST_MAY_BE_LONG, and REQUEST_MAY_WRITE if shard `to` will write a part of the transaction
 * to the AOF. Only on the shard's own thread. */
void outbox_add_callback(struct shard *shard, unsigned to, struct callback *callback, unsigned part,
                         uint16_t flags);

/* Marks the batch for shard `to` as part of an ordered multicast. */
static inline void outbox_order(struct outbox *outbox, unsigned to) {
    shard_set_add(&outbox->ordered, to);
}

/* Pushes all batches. */
void outbox_push(struct shard *shard);

/* Gives all batches to `on_batch` instead. Their handlers must later be called inside one multicast, and in one order
 * on all shards if there are several such calls. They have no commit group: the caller provides one. */
void outbox_take(struct shard *shard, void (*on_batch)(void *ctx, struct batch *batch), void *ctx);

/* Visits or wakes each sleeping shard that was sent a message. */
void outbox_notify(struct shard *shard);

/* Wakes all destinations without visiting, including those left by an interrupted outbox_notify. For use inside a
 * long command. */
void outbox_wake(struct shard *shard);

/* Frees the spare batches. */
void outbox_trim(struct outbox *outbox);

/* Takes a returned, empty batch and keeps it for reuse or frees it. */
void outbox_recycle(struct outbox *outbox, struct batch *batch);
