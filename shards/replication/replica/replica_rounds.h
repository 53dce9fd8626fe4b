/* replica_rounds.h: applies consecutive rounds from shard streams, on all shards at once and atomically.
 *
 *   check   each host waits for its records and validates them
 *   route   it takes them and builds batches (replica_route.h)
 *   apply   all batches run in one multicast, and the hosts wait for the replies
 *
 * The hosts take turns at coordinating this. If a command has no keys, the route step only takes the records. They
 * are then merged, and replica_apply.c applies the result. */
#pragma once

#include "cluster/replication/repl_descriptor.h"

struct replica_rounds;
struct shard;

/* ---- shard 0 ---- */

/* Adds a round to replica->rounds, which must not have been started. Returns false, and does nothing, if that is large
 * enough already. */
bool replica_rounds__add(struct shard *shard, const struct repl_descriptor *descriptor);

/* Starts replica->rounds, if there are any and they have not been started. */
void replica_rounds__start(struct shard *shard);

bool replica_rounds__are_started(const struct replica_rounds *rounds);

/* By how much they will advance the offset. Accepts NULL. */
int64_t replica_rounds_bytes(const struct replica_rounds *rounds);

/* If replica->rounds have ended, frees them and advances the offset, or leaves their commands or their error in
 * replica->stream, or sets replica->fault. */
void replica_rounds__collect(struct shard *shard);

/* ---- every shard's own thread ---- */

/* Advances the shard's share. `may_route` is allowed only directly before the outbox is pushed. */
void replica_rounds_run(struct shard *shard, bool may_route);
