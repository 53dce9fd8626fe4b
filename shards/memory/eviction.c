/* eviction.c: eviction over accounted memory.
 *
 * The sum over shards is an atomic that each shard moves by the difference since it last published, so reading it is
 * one load. A shard evicts only its own keys. When the process is over the limit, each shard that gets a write evicts
 * until the sum fits or some keys are gone (maxmemory-eviction-tenacity says how many); then the command runs anyway
 * if any shard can go on evicting. If none can, it is refused, wherever its keys and its connection are.
 *
 * A shard with busy clients is the first to see what their commands have added elsewhere, and would pay for it with its
 * own keys until it has none. So one that has less than its share leaves a small excess to the others.
 *
 *   I1  server->eviction->evictable_shards is the number of shards whose is_evictable is set. It is written only when a
 *       shard gains its first or loses its last evictable key, and after used_bytes: whoever reads 0 also sees the
 *       memory that the last eviction freed. */
#include "shards/memory/eviction.h"

#include "core/exec/key_view.h"
#include "shards/request/client_pause.h"
#include "shards/runtime/server.h"
#include "shards/stats/latency.h"

enum {
    EVICTION_KEYS = 64,     /* evicted for one command at most, with the usual tenacity */
    EVICTION_KEYS_MIN = 16, /* with none */
    EVICT_TENACITY_USUAL = 10,
    EVICT_TENACITY_FULL = 100,
    EVICTION_PIECES = 1024, /* of large values that are being freed, in place of one key */
    EVICTION_GROWTH_BYTES = 64 * 1024,
    EVICTION_LACK_PART = 4,    /* of what a shard lacks of its share: the excess that it leaves to others */
    EVICTION_EXCESS_PART = 64, /* of maxmemory: but no more */
};

static uint64_t eviction_used_bytes(const struct shard *shard) {
    return engine_used_bytes(&shard->engine) + shard->eviction->lent_bytes + shard->host.conn_bytes;
}

/* True when eviction_one would find something to free. */
static bool eviction_has_victims(const struct shard *shard) {
    const struct engine *engine = &shard->engine;
    if (engine->config->maxmemory == 0 || engine->evict.policy == EVICT_NOEVICTION)
        return false;
    bool is_volatile = evict_policy_is_volatile(engine->evict.policy);
    for (int db = 0; db < engine->db_end; db++) {
        const struct keyspace *ks = engine->dbs[db];
        if (ks && (is_volatile ? keyspace_expiring_count(ks) : keyspace_count(ks)) != 0)
            return true;
    }
    return engine->lazyfree.count != 0;
}

static void eviction_publish_bytes(struct shard *shard) {
    uint64_t now = eviction_used_bytes(shard);
    if (now == shard->eviction->published_bytes)
        return;
    atomic_fetch_add_explicit(&shard->server->used_bytes, now - shard->eviction->published_bytes,
                              memory_order_relaxed);
    shard->eviction->published_bytes = now;
}

void eviction_publish(struct shard *shard) {
    eviction_publish_bytes(shard);
    if (eviction_has_victims(shard) == shard->eviction->is_evictable)
        return;
    shard->eviction->is_evictable = !shard->eviction->is_evictable; /* I1 */
    if (shard->eviction->is_evictable)
        atomic_fetch_add_explicit(&shard->server->eviction->evictable_shards, 1, memory_order_release);
    else
        atomic_fetch_sub_explicit(&shard->server->eviction->evictable_shards, 1, memory_order_release);
}

void eviction_publish_change(struct shard *shard) {
    if (LIKELY(shard->engine.config->maxmemory == 0))
        return;
    uint64_t now = eviction_used_bytes(shard);
    if (now < shard->eviction->published_bytes ||
        now > shard->eviction->published_bytes + EVICTION_GROWTH_BYTES ||
        eviction_has_victims(shard) != shard->eviction->is_evictable)
        eviction_publish(shard);
}

/* True when some shard, this one included, can free memory by eviction. */
static bool eviction_can_any_evict(struct shard *shard) {
    eviction_publish(shard);
    return atomic_load_explicit(&shard->server->eviction->evictable_shards, memory_order_acquire) != 0;
}

bool eviction_has_headroom(struct shard *shard, uint64_t bytes) {
    uint64_t limit = shard->engine.config->maxmemory;
    return (bytes <= limit && eviction_fits(shard, limit - bytes)) || eviction_can_any_evict(shard);
}

/* Evicts the best victim over this shard's databases. False when there is none. */
static bool eviction_one(struct shard *shard) {
    struct engine *engine = &shard->engine;
    if (engine->lazyfree.count != 0) { /* memory that is on its way already */
        lazyfree_step(&engine->lazyfree, EVICTION_PIECES);
        return true;
    }
    struct evict_victim best = {0};
    int best_db = -1;
    for (int db = 0; db < engine->db_end; db++) {
        struct keyspace *ks = engine_find_db(engine, db);
        if (!ks || keyspace_count(ks) == 0)
            continue;
        struct evict_victim v = evict_pick(ks, &shard->eviction->pools[db], &engine->evict, &engine->rng);
        if (v.entry && (best_db < 0 || v.score > best.score)) {
            best = v;
            best_db = db;
        }
    }
    if (best_db < 0)
        return false;
    if (!key_locks_is_empty(&shard->locks) && key_locks_is_locked(&shard->locks, best.hash))
        return true; /* it belongs to requests that wait for it; another one is found next time */
    struct exec x = {.engine = engine, .db = best_db};
    struct key_view kv = {.x = &x, .key = entry_key(best.entry), .hash = best.hash, .db = best_db};
    effect_put_implicit_del(&kv);
    exec_event(&kv, EVENT_EVICTED, "evicted");
    exec_ready(&kv);
    engine->stats.evicted++;
    struct entry *taken = keyspace_take(engine->dbs[best_db], kv.key, best.hash);
    must(taken == best.entry);
    lazyfree_put(&engine->lazyfree, taken);
    return true;
}

bool eviction_fits(struct shard *shard, uint64_t limit) {
    eviction_publish_bytes(shard);
    return atomic_load_explicit(&shard->server->used_bytes, memory_order_relaxed) <= limit;
}

/* How many keys one command may evict: fewer below the usual tenacity, 15 % more with each step above it, any number
 * with the full one. */
static uint64_t eviction_keys_max(int tenacity) {
    if (tenacity >= EVICT_TENACITY_FULL)
        return UINT64_MAX;
    if (tenacity <= EVICT_TENACITY_USUAL) {
        uint64_t keys = (uint64_t)(EVICTION_KEYS * tenacity / EVICT_TENACITY_USUAL);
        return keys > EVICTION_KEYS_MIN ? keys : EVICTION_KEYS_MIN;
    }
    uint64_t keys = EVICTION_KEYS;
    for (int i = EVICT_TENACITY_USUAL; i < tenacity; i++)
        keys += keys * 15 / 100;
    return keys;
}

/* Evicts until the sum fits or enough keys are gone; false when there was nothing to evict. */
static bool eviction_some(struct shard *shard, uint64_t limit) {
    bool is_timed = shard->engine.config->latency_monitor_threshold > 0;
    int64_t begun_ns = is_timed ? io_fresh_ns(shard->io) : 0;
    uint64_t keys_max = eviction_keys_max(shard->engine.config->maxmemory_eviction_tenacity);
    bool has_victims = true;
    for (uint64_t i = 0; i < keys_max && has_victims && !eviction_fits(shard, limit); i++)
        has_victims = eviction_one(shard);
    if (is_timed)
        latency_record(shard, LATENCY_EVICTION_CYCLE,
                       (uint64_t)(io_fresh_ns(shard->io) - begun_ns) / 1000000);
    return has_victims;
}

bool eviction_is_exempt(struct shard *shard) {
    uint64_t limit = shard->engine.config->maxmemory;
    uint64_t share = limit / shard->server->shard_count;
    eviction_publish(shard);
    if (shard->eviction->published_bytes >= share)
        return false;
    uint64_t excess = (share - shard->eviction->published_bytes) / EVICTION_LACK_PART;
    uint64_t excess_max = limit / EVICTION_EXCESS_PART;
    return eviction_fits(shard, limit + (excess < excess_max ? excess : excess_max));
}

bool eviction_free_memory(struct shard *shard) {
    uint64_t limit = shard->engine.config->maxmemory;
    if (LIKELY(limit == 0) || eviction_fits(shard, limit))
        return true;
    if (shard->engine.evict.policy == EVICT_NOEVICTION)
        return false;
    if (!eviction_is_exempt(shard))
        (void)eviction_some(shard, limit);
    return eviction_can_any_evict(shard) || eviction_fits(shard, limit);
}

static bool eviction_may_remove(const struct shard *shard) {
    return shard->engine.config->maxmemory != 0 && shard->engine.evict.policy != EVICT_NOEVICTION &&
           shard->pause->until_ms == 0 &&
           !atomic_load_explicit(&shard->server->is_loading, memory_order_acquire);
}

void eviction_enforce(struct shard *shard) {
    uint64_t limit = shard->engine.config->maxmemory;
    if (eviction_may_remove(shard) && !eviction_fits(shard, limit))
        (void)eviction_some(shard, limit);
}

bool eviction_is_stuck(struct shard *shard) {
    uint64_t limit = shard->engine.config->maxmemory;
    return eviction_may_remove(shard) && !eviction_fits(shard, limit) && !eviction_is_exempt(shard) &&
           !eviction_some(shard, limit) && eviction_can_any_evict(shard) && !eviction_fits(shard, limit);
}

bool eviction_step(struct shard *shard) {
    uint64_t limit = shard->engine.config->maxmemory;
    return eviction_may_remove(shard) && !eviction_fits(shard, limit) &&
           shard->eviction->published_bytes > limit / shard->server->shard_count && eviction_one(shard);
}
