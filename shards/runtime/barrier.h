/* barrier.h: runs a function on every shard at one point of the serial order.
 *
 * The barrier is a multicast (delivery.h) that then queues on each shard's key locks (key_locks.h). On every shard,
 * the same requests precede it and the same requests follow it, including those that wait for locks or have lent keys.
 * Shards pass it at different times, and none waits for another. It costs two messages per shard.
 *
 * All callbacks run under the baton of the shard that they are given, possibly during a visit. */
#pragma once

#include "shards/runtime/key_locks.h"

struct shard;

/* Any callback may be NULL. The first two run concurrently on different shards, with the same `ctx`. */
struct barrier_ops {
    /* On each shard, in arrival order. Earlier requests may still wait for locks. */
    void (*on_arrival)(struct shard *shard, void *ctx);
    /* On each shard, once all earlier requests have finished there and before any later one. No key is lent. */
    void (*on_exclusive)(struct shard *shard, void *ctx);
    /* On the initiating shard, after on_exclusive has returned on all shards. May free `ctx` or start a new barrier. */
    void (*on_done)(struct shard *shard, void *ctx);
    enum lock_passing passing; /* the earlier requests that on_exclusive need not wait for */
};

/* Starts a barrier and returns before any callback has run. The caller holds the baton of `shard`, as its own thread
 * or as a visitor. Borrows `ops` until the barrier is done; `ctx` is only passed to the callbacks.
 *
 * A barrier waits for global transactions, so a command inside one must not wait for on_done. */
void barrier_broadcast(struct shard *shard, const struct barrier_ops *ops, void *ctx);
