/* tier_status.c: reads and sums the figures of the shards. */
#include "shards/storage/flash/tier_status.h"

#include "core/base/histogram.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_health.h"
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
        .counters = tier->counters,
        .keys = shard->engine.totals.stubs,
        .live_bytes = (uint64_t)(tier->published_bytes + atomic_load(&tier->unpublished_bytes)),
        .capacity_bytes = (uint64_t)file->capacity_bytes,
        .free_bytes = (uint64_t)atomic_load(&file->free_count) * file->region_bytes,
        .movable_bytes = shard->engine.totals.movable_bytes,
        .buffer_bytes = tier_write__buffer_bytes(tier) + tier->read.in_flight_bytes +
                        tier->fetch.recent_count * sizeof *tier->fetch.recent,
        .daily_bytes = (uint64_t)((double)tier->counters.written_bytes * STATUS_DAY_MS /
                                  (double)MAX_OF(counted_ms, MS_PER_S)),
        .latencies = histogram_sum(NULL, tier->read.latencies),
    };
}

void tier_status_add(struct tier_status *sum, const struct tier_status *status) {
    struct tier_counters *to = &sum->counters;
    const struct tier_counters *from = &status->counters;
    to->hits += from->hits;
    to->read_hits += from->read_hits;
    to->fetches += from->fetches;
    to->fetch_us += from->fetch_us;
    to->promotions += from->promotions;
    to->reads += from->reads;
    to->read_bytes += from->read_bytes;
    to->blocking_reads += from->blocking_reads;
    to->read_errors += from->read_errors;
    to->spills += from->spills;
    to->spilled_bytes += from->spilled_bytes;
    to->written_bytes += from->written_bytes;
    to->write_errors += from->write_errors;
    to->collections += from->collections;
    to->dropped += from->dropped;
    sum->keys += status->keys;
    sum->live_bytes += status->live_bytes;
    sum->capacity_bytes = status->capacity_bytes;
    sum->free_bytes = status->free_bytes;
    sum->movable_bytes += status->movable_bytes;
    sum->buffer_bytes += status->buffer_bytes;
    sum->daily_bytes += status->daily_bytes;
    if (status->latencies != NULL)
        sum->latencies = histogram_sum(sum->latencies, status->latencies);
}

void tier_status_deinit(struct tier_status *status) {
    mem_free(status->latencies);
}

uint64_t tier_status_latency_us(const struct tier_status *status, double percentile) {
    return status->latencies != NULL ? histogram_percentile(status->latencies, percentile) : 0;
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
    tier->counters = (struct tier_counters){0};
    tier->reset_ms = shard->host.now_ms;
}
