/* tier_status.c: reads and sums the figures of the shards. */
#include "shards/tier/tier_status.h"

#include "shards/tier/tier_state.h"

struct tier_status tier_status_get(const struct shard *shard) {
    const struct tier *tier = shard->tier;
    if (tier == NULL)
        return (struct tier_status){0};
    const struct tier_file *file = tier->file;
    return (struct tier_status){
        .counters = tier->counters,
        .keys = shard->engine.totals.stubs,
        .live_bytes = (uint64_t)(tier->published_bytes + atomic_load(&tier->unpublished_bytes)),
        .capacity_bytes = (uint64_t)file->capacity_bytes,
        .free_bytes = (uint64_t)atomic_load(&file->free_count) * file->region_bytes,
    };
}

void tier_status_add(struct tier_status *sum, const struct tier_status *status) {
    struct tier_counters *to = &sum->counters;
    const struct tier_counters *from = &status->counters;
    to->hits += from->hits;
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
}
