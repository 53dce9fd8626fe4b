/* txn_serve.h: a transaction that serves blocked clients with several keys, directly behind the write that wakes them.
 *
 * A client waits in `BLMOVE q d ...`, and another sends `LPUSH q x` and `LLEN d` in one pipeline. The owner of `d` must
 * not answer before the move, but only the coordinator knows of the push in time. So it looks `q` up (wake_index.h),
 * and puts a *serving transaction* into the same multicast:
 *
 *   owner of q     LPUSH q x     serve
 *   owner of d                   serve     LLEN d
 *
 * The transaction takes the shard locks of those shards, as a global one does of all (txn_global.h). The coordinator
 * then takes their batons, and serves the keys that the write has left *pending* (wait_queue.h). If there is only one
 * shard, that does it by itself, and only if the write could not.
 *
 * Nothing comes between the write and the transaction in the serial order. There is no deadlock, because all locks are
 * asked for at that one place. The coordinator is one of the locked shards, so two transactions that take batons at the
 * same time have no shard in common.
 *
 * A write that has entered its contests needs no transaction. It is followed by an *exit*, which leaves them once the
 * key's owner has run the write. */
#pragma once

#include "shards/execute/blocking/wake_index.h"

/* Call both functions for each request that may wake a client, on the coordinator's own thread. txn_serve_prepare comes
 * before the request is sent. It chooses the plan's follower, and sets or clears REQUEST_LEAVES_READY. If it returns
 * true, the request must go into this iteration's multicast. txn_serve_follow comes directly after the request. */
bool txn_serve_prepare(const struct shard *shard, const struct conn *conn, struct request *request,
                       struct wake_plan *plan);
void txn_serve_follow(struct shard *shard, struct conn *conn, const struct wake_plan *plan);

/* Call when a request has just served clients on this shard. If it has left keys pending that need no other shard, as
 * when their values are on flash, queues a transaction for them before any later request. */
void txn_serve_begin_here(struct shard *shard, const struct request *cause);

/* Runs the transactions that have all their locks, and starts one for the pending keys that none is coming for. Once
 * per event loop iteration, on the shard's own thread. */
void txn_serve_run_due(struct shard *shard);
