/* slot_stats.c: per-slot counters. They exist only while enabled. */
#include "shards/request/slots/slot_stats.h"

#include "core/config/sections/cluster.h"
#include "core/keyspace/slot_map.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/stats/stats.h"

void slot_stats_configure(struct shard *shard) {
    struct slots *slots = shard->slots;
    bool is_wanted = config_cluster(shard->engine.config)->cluster_slot_stats_enabled &
                     (CONFIG_SLOT_STATS_CPU | CONFIG_SLOT_STATS_NET);
    if (!slots || is_wanted == slot_stats_is_on(shard))
        return;
    slot_map_free(slots->counters);
    slots->counters = is_wanted ? slot_map_new(sizeof(struct slot_counters)) : NULL;
}

void slot_stats_reset(struct shard *shard) {
    if (!slot_stats_is_on(shard))
        return;
    slot_map_free(shard->slots->counters);
    shard->slots->counters = slot_map_new(sizeof(struct slot_counters));
}

struct slot_counters *slot_stats_find(const struct shard *shard, unsigned slot) {
    return slot_stats_is_on(shard) ? slot_map_find(shard->slots->counters, slot) : NULL;
}

uint64_t slot_stats_request_bytes(const struct request *r) {
    if (r->multi == NULL)
        return stats_command_bytes(r->argc, r->argv);
    const struct multi_batch *batch = r->multi;
    uint64_t bytes = batch->is_pipeline ? 0 : sizeof "*1\r\n$5\r\nMULTI\r\n*1\r\n$4\r\nEXEC\r\n" - 1;
    for (unsigned i = 0; i < batch->count; i++)
        bytes += stats_command_bytes(batch->items[i].argc, batch->items[i].argv);
    return bytes;
}

void slot_stats_add(struct shard *shard, unsigned slot, struct slot_counters amounts) {
    if (!slot_stats_is_on(shard))
        return;
    struct slot_counters *counters = slot_map_open(shard->slots->counters, slot);
    counters->ticks += amounts.ticks;
    counters->in_bytes += amounts.in_bytes;
    counters->out_bytes += amounts.out_bytes;
}
