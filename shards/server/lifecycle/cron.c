/* cron.c: a shard's tick. The work is in the rows of shards/runtime/features.def, and each bounds its own. */
#include "shards/server/lifecycle/cron.h"

#include "core/base/time_units.h"
#include "shards/runtime/shard.h"
#include "shards/server/lifecycle/features.h"

void cron_run(struct shard *shard) {
    shard->next_tick_ns = io_now_ns(shard->io) + NS_PER_S / shard_hz(shard);
    features_run_shard(FEATURE_TICK_SHARD, shard);
    atomic_store_explicit(&shard->published_dirty, shard->engine.stats.dirty, memory_order_relaxed);
    if (shard->index == 0)
        features_run_shard(FEATURE_TICK_SERVER, shard);
}
