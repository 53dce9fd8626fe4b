/* repl_wake.h: waking a shard for replication work, and the clock of that work.
 *
 * A message handler may run on a visitor's thread, which cannot use the shard's sockets. So the handlers of replication
 * only record what has happened, and wake the shard. Its own thread then does the I/O, in replication_run. */
#pragma once

#include "core/base/time_units.h"
#include "shards/runtime/shard.h"

/* Makes the shard's own thread call replication_run soon. The caller holds the shard's baton. */
static inline void repl_wake(struct shard *shard) {
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* Like repl_wake, for shard `to`, or for up to `count` shards from 0 on. */
void repl_wake_shard(struct shard *shard, unsigned to);
void repl_wake_shards(struct shard *shard, unsigned count);

/* Milliseconds of a monotonic clock. */
static inline int64_t repl_now_ms(const struct shard *shard) {
    return io_fresh_ns(shard->io) / NS_PER_MS;
}
