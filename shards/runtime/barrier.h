/* barrier.h: runs a function on every shard at one point of the serial order.
 *
 * A snapshot must not show half of `MSET a 1 b 2`, nor miss a key that RENAME has taken out of its table. Stopping all
 * threads at once would achieve that, but every shard would wait for the slowest.
 *
 * A *barrier* achieves it without stopping them. It is a multicast (delivery.h), so the same requests precede it on
 * every shard. Each part then waits for its shard's *shard lock* (key_locks.h), so those requests have also finished,
 * including the ones that waited for key locks or had lent keys.
 *
 *   shard 0   --- MSET a 1 --- | on_exclusive | --- GET a --->
 *   shard 1   ------------- MSET b 2 ------------- | on_exclusive | --->
 *
 * Shards pass the barrier at different times, and none waits for another. It costs two messages per shard.
 *
 * Each callback runs under the baton of the shard that it is given, possibly on a visiting thread (baton.h). */
#pragma once

#include "shards/runtime/key_locks.h"

struct shard;

/* Any callback may be NULL. on_arrival and on_exclusive run concurrently on different shards, with the same `ctx`. */
struct barrier_ops {
    /* Called on each shard when the barrier arrives. Earlier requests may still be waiting for key locks. */
    void (*on_arrival)(struct shard *shard, void *ctx);
    /* Called on each shard once all earlier requests have finished there, and before any later one. No key is lent. */
    void (*on_exclusive)(struct shard *shard, void *ctx);
    /* Called on the initiating shard after on_exclusive has returned on all shards. It may free `ctx` or start a new
     * barrier. */
    void (*on_done)(struct shard *shard, void *ctx);
    enum lock_passing passing; /* the earlier requests that on_exclusive need not wait for */
};

/* Starts a barrier and returns before any callback has run. The caller holds the baton of `shard`, as its own thread
 * or as a visitor. Borrows `ops` until the barrier is done; `ctx` is only passed to the callbacks.
 *
 * A barrier waits for global transactions, so a command inside one must not wait for on_done. */
void barrier_broadcast(struct shard *shard, const struct barrier_ops *ops, void *ctx);
