/* outbox.h: what a shard sends at the end of a turn.
 *
 * While the turn routes commands, each goes into the batch for its destination. outbox_push then makes all of them
 * visible: first the batches that need no order, then, under the order locks of all their destinations, those of
 * connections and commands that have several (rule R1 of order_lock.h). Last, the targets are looked at: a sleeping one
 * is visited or woken.
 *
 * Owner: the shard, on its own thread (a visitor never routes). */
#pragma once

#include "core/base/shard_set.h"
#include "shards/runtime/message.h"

struct batch;
struct request;

struct outbox {
    /* The message handler of every batch. */
    void (*run_batch)(struct shard *shard, struct message *message);
    struct batch **to;          /* per shard: the batch being filled, or NULL */
    struct shard_set filled;    /* shards with a batch */
    struct shard_set ordered;   /* of these, the ones whose batch needs the order locks */
    struct shard_set writing;   /* of these, the ones that get a part of a cross-shard write */
    struct shard_set to_notify; /* shards that were sent something since the last look */
    struct shard_set looking;   /* those that outbox_notify has still to come to */
    struct shard_set to_wake;   /* of these, the ones that were sent what may take long: no visits there */
    struct batch *free;         /* spare batches */
    unsigned free_count;
    uint64_t outstanding; /* batches that have not come back */
};

void outbox_init(struct outbox *flush, unsigned shard_count,
                 void (*run_batch)(struct shard *shard, struct message *message));
void outbox_deinit(struct outbox *flush, unsigned shard_count);

/* Puts a request into the batch for `to`. */
void outbox_add(struct shard *shard, unsigned to, const struct request *request);

/* The same for one part of a cross-shard transaction; implies outbox_order. */
void outbox_add_part(struct shard *shard, unsigned to, const struct request *request);

/* The batch for `to` belongs to a flush with several destinations. */
static inline void outbox_order(struct outbox *flush, unsigned to) {
    shard_set_add(&flush->ordered, to);
}

/* Pushes all batches. */
void outbox_push(struct shard *shard);

/* Visits or wakes the sleeping ones among the shards that were sent something. */
void outbox_notify(struct shard *shard);

/* In the middle of a command that takes long: wakes all that were sent something, outbox_notify's rest included, to run
 * it themselves. */
void outbox_wake(struct shard *shard);

/* Keeps an emptied batch for later turns. */
void outbox_recycle(struct outbox *flush, struct batch *batch);
