/* tier_status.c: reads the figures of a shard. */
#include "shards/storage/flash/tier_status.h"

#include "core/base/histogram.h"
#include "core/base/time_units.h"
#include "core/exec/databases.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_health.h"
#include "shards/storage/flash/tier_promoted.h"
#include "shards/storage/flash/tier_state.h"
#include "shards/storage/flash/tier_write.h"

enum {
    STATUS_DAY_MS = 86400 * MS_PER_S,
    STATUS_FULL_DIVISOR = 64, /* a full cache stays within this fraction of its capacity */
};

struct tier_status tier_status_get(const struct shard *shard) {
    const struct tier *tier = shard->tier;
    if (tier == NULL)
        return (struct tier_status){0};
    const struct tier_file *file = tier->file;
    int64_t counted_ms = shard->host.now_ms - tier->reset_ms;
    return (struct tier_status){
        .keys = DATABASES_TOTAL(&shard->engine, stubs),
        .live_bytes = (uint64_t)(tier->published_bytes + atomic_load(&tier->unpublished_bytes)),
        .capacity_bytes = (uint64_t)file->capacity_bytes,
        .free_bytes = (uint64_t)atomic_load(&file->free_count) * file->region_bytes,
        .movable_bytes = DATABASES_TOTAL(&shard->engine, classes[KEYSPACE_MOVABLE].bytes) +
                         DATABASES_TOTAL(&shard->engine, classes[KEYSPACE_COMPRESSIBLE].bytes),
        .buffer_bytes =
            tier_write__buffer_bytes(tier) + tier->read.in_flight_bytes + tier_promoted__bytes(tier),
        .budget_bytes = cold_budget_used_bytes(shard) + (uint64_t)MAX_OF(tier->spill.promoted.bytes, 0),
        .counted_days = (double)MAX_OF(counted_ms, MS_PER_S) / STATUS_DAY_MS,
        .latencies = tier->read.latencies,
    };
}

const char *tier_status_word(const struct server *server) {
    const struct tier *tier = server->shards[0]->tier;
    if (tier == NULL)
        return "off";
    struct tier_health health = tier_health_get(server);
    int64_t ceiling = atomic_load(&tier->file->ceiling_bytes);
    return health.is_stalled                                                   ? "stalled"
           : health.has_write_error                                            ? "write-error"
           : health.unreadable_count != 0                                      ? "unreadable"
           : tier_write__is_over_limit(tier)                                   ? "write-limit"
           : tier__live_bytes(tier) >= ceiling - ceiling / STATUS_FULL_DIVISOR ? "full"
                                                                               : "ok";
}

void tier_status_reset(struct shard *shard) {
    struct tier *tier = shard->tier;
    if (tier == NULL)
        return;
    struct histogram *latencies = tier->read.latencies;
    memset(latencies->counts, 0, latencies->end * sizeof *latencies->counts);
    tier->reset_ms = shard->host.now_ms;
}
