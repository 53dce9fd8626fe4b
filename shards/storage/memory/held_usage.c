/* held_usage.c: a running sum over the stopped shards. The coordinator is not in the sum, and is always measured.
 *
 *   I1  The coordinator's eviction.stopped_usage is the sum of eviction.recorded_usage over the other stopped shards.
 *   I2  The recorded usage of a stopped shard is current, unless the shard is in the coordinator's engine.used_shards.
 *       Only the blocks that a background thread has freed meanwhile may still be counted. */
#include "shards/storage/memory/held_usage.h"

#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"

static struct held_usage held_measure(const struct shard *shard) {
    const struct engine *engine = &shard->engine;
    int64_t used = eviction_used_bytes(shard->eviction);
    return (struct held_usage){.used_bytes = used,
                               .unpublished_bytes = used - shard->eviction->published_bytes,
                               .garbage_bytes = (int64_t)(engine->lazyfree.bytes + engine->dropped_bytes),
                               .effect_bytes = (int64_t)engine->effects.len};
}

/* Replaces one term of a sum. */
static void held_replace(struct held_usage *sum, struct held_usage before, struct held_usage now) {
    sum->used_bytes += now.used_bytes - before.used_bytes;
    sum->unpublished_bytes += now.unpublished_bytes - before.unpublished_bytes;
    sum->garbage_bytes += now.garbage_bytes - before.garbage_bytes;
    sum->effect_bytes += now.effect_bytes - before.effect_bytes;
}

void held_usage_begin(struct shard *shard) {
    shard->eviction->stopped_usage = (struct held_usage){0};
    for (unsigned i = 0; i < shard->server->shard_count; i++)
        shard->server->shards[i]->eviction->recorded_usage = (struct held_usage){0}; /* I1 */
    held_usage_note_all(shard);
}

void held_usage_note(struct shard *shard, unsigned index) {
    shard_set_add(&shard->engine.used_shards, index);
}

void held_usage_note_all(struct shard *shard) {
    shard->engine.used_shards = server_all_shards(shard->server);
}

struct held_usage held_usage_get(const struct shard *shard) {
    if (LIKELY(!shard_stops_all(shard)))
        return held_measure(shard);
    const struct shard *coordinator = shard->run->stopped_by;
    struct held_usage sum = coordinator->eviction->stopped_usage;
    held_replace(&sum, (struct held_usage){0}, held_measure(coordinator));
    SHARD_SET_FOR_EACH (i, &coordinator->engine.used_shards) { /* I2 */
        const struct shard *used = shard->server->shards[i];
        shard_assert_baton(used);
        if (used != coordinator)
            held_replace(&sum, used->eviction->recorded_usage, held_measure(used));
    }
    return sum;
}

struct held_usage held_usage_update(struct shard *shard) {
    if (LIKELY(!shard_stops_all(shard)))
        return held_measure(shard);
    dcheck(shard->run->stopped_by == shard);
    shard_set_remove(&shard->engine.used_shards, shard->index);
    SHARD_SET_FOR_EACH (i, &shard->engine.used_shards) {
        const struct shard *used = shard->server->shards[i];
        struct held_usage now = held_measure(used);
        held_replace(&shard->eviction->stopped_usage, used->eviction->recorded_usage, now); /* I1 */
        used->eviction->recorded_usage = now;
    }
    shard->engine.used_shards = (struct shard_set){{0}};
    return held_usage_get(shard);
}
