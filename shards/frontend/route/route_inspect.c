/* route_inspect.c: answers from the state that all shards had at one moment.
 *
 * One pass over the shards is not enough. After shard 1 has been counted, RENAME could move its key to shard 2, where
 * it would be counted again. So a second pass checks that no shard has run anything since the first.
 *
 *   I1  Between the two passes all shards were settled at once, so their state is a point of the serial order.
 *   I2  A shard is read only if the reply would have nothing to wait for there (commit.h, receipt.h). */
#include "shards/frontend/route/route_inspect.h"

#include "core/base/time_units.h"
#include "core/command/command_id.h"
#include "shards/pubsub/receipt.h"
#include "shards/request/commit/commit.h"
#include "shards/request/inflight/inspect.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"

/* One shard at one moment. */
struct inspected {
    uint64_t keys;
    uint64_t iteration, messages; /* one of them changes when the shard runs anything */
};

/* Reads one shard, or returns false. Unless `key_out` is NULL, also replies there with a random key, and returns false
 * if that one has expired. */
static bool inspected_read(struct shard *shard, unsigned index, int db, struct resp_out *key_out,
                           struct inspected *seen_out) {
    struct shard *target = shard->server->shards[index];
    *seen_out = (struct inspected){0};
    if (!inspect_begin(shard, target))
        return false;
    const struct keyspace *ks = engine_find_db(&target->engine, db);
    *seen_out = (struct inspected){ks ? keyspace_count(ks) : 0, target->iteration,
                                   target->engine.counters[COUNTER_messages]};
    bool is_valid = target->engine.hidden_slots == NULL && !receipt_has_keys(target->receipts) &&
                    (!target->has_lsns || commit_is_complete(target->commit)); /* I2 */
    if (is_valid && key_out != NULL) {
        const struct entry *e = ks ? keyspace_random(ks, &shard->engine.rng) : NULL;
        int64_t now_ms = MAX_OF(io_fresh_wall_us(shard->io) / US_PER_MS, target->engine.now_ms);
        is_valid = e != NULL && !entry_is_expired(e, now_ms);
        if (is_valid)
            resp_bulk(key_out, entry_key(e));
    }
    inspect_end(shard, target);
    return is_valid;
}

bool route_inspect_is_empty(struct shard *shard, unsigned index, int db) {
    struct inspected seen;
    return inspected_read(shard, index, db, NULL, &seen) && seen.keys == 0;
}

static bool inspected_put_reply(struct shard *shard, const struct request *r, struct resp_out *out) {
    unsigned count = shard->server->shard_count;
    bool wants_key = r->command->merge == MERGE_RANDOM;
    struct inspected seen[SHARDS_MAX], again;
    uint64_t keys = 0;
    unsigned chosen = 0; /* a shard, with a probability in proportion to its keys */
    for (unsigned s = 0; s < count; s++) {
        if (!inspected_read(shard, s, r->db, NULL, &seen[s]))
            return false;
        keys += seen[s].keys;
        if (wants_key && keys != 0 && rng_below(&shard->engine.rng, keys) < seen[s].keys)
            chosen = s;
    }
    if (wants_key && keys != 0) /* any key that exists is a valid reply */
        return inspected_read(shard, chosen, r->db, out, &again);
    for (unsigned s = 0; s < count; s++)
        if (!inspected_read(shard, s, r->db, NULL, &again) ||
            memcmp(&again, &seen[s], sizeof again) != 0) /* I1 */
            return false;
    if (wants_key)
        resp_null(out);
    else
        resp_int(out, (int64_t)keys);
    return true;
}

bool route_inspect_reply(struct shard *shard, const struct request *r, struct buf *reply) {
    if (r->command->id != COMMAND_DBSIZE && r->command->merge != MERGE_RANDOM)
        return false;
    uint64_t begun = cycles_now();
    struct resp_out out;
    resp_out_init(&out, reply, r->proto);
    if (!inspected_put_reply(shard, r, &out))
        return false;
    shard->ticks = cycles_now();
    stats_record_deferred(shard, r, reply, shard->ticks - begun);
    return true;
}
