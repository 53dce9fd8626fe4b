/* eviction.c: evicts keys based on accounted memory.
 *
 * The total is an atomic to which each shard adds its change since it last published, so reading it is one load.
 * Over the limit, a shard that receives a write evicts its own keys until the total fits or its budget
 * (maxmemory-eviction-tenacity) is spent. The command then runs if any shard can still evict. Otherwise it is
 * refused, regardless of where its keys and connection are.
 *
 * A shard with busy clients is the first to see the growth that they cause on other shards, and would evict all its
 * own keys to compensate. A shard below an equal share therefore leaves a small excess to the others.
 *   I1  evictable_shards counts the shards whose is_evictable is set. It changes only when a shard gains its first
 *       or loses its last evictable key, and after used_bytes: a thread that reads 0 also sees the memory freed by
 *       the last eviction. */
#include "shards/memory/eviction.h"

#include "cluster/replication/repl_log.h"
#include "core/exec/key_view.h"
#include "shards/request/client_pause.h"
#include "shards/runtime/server.h"
#include "shards/stats/latency.h"

enum {
    EVICTION_KEYS = 64,     /* budget per command at the default tenacity */
    EVICTION_KEYS_MIN = 16, /* budget at tenacity 0 */
    EVICT_TENACITY_DEFAULT = 10,
    EVICT_TENACITY_FULL = 100,
    EVICTION_LAZYFREE_EFFORT = 1024, /* lazy free effort that counts as one key */
    EVICTION_GROWTH_BYTES = 64 * 1024,
    EVICTION_UNUSED_DIVISOR =
        4, /* an exempt shard tolerates an excess of its unused share divided by this, */
    EVICTION_EXCESS_DIVISOR = 64, /* but at most maxmemory divided by this */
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

/* True if a DEL of this key would reach the AOF in execution order. Inside a request that has waited, it goes into
 * the slot reserved on arrival, which is in order only if no later request has run (ADR 10). */
static bool eviction_is_in_order(const struct shard *shard, uint64_t hash) {
    if (key_locks_is_empty(&shard->locks))
        return true;
    bool is_in_slot = shard->current != NULL && shard->current->aof_slot != NULL;
    if (shard->holder != NULL && shard->holder->is_barrier)
        return is_in_slot || shard->aof == NULL;
    return !is_in_slot && !key_locks_is_locked(&shard->locks, hash);
}

/* Evicts the best victim over this shard's databases. False when there is none. */
static bool eviction_one(struct shard *shard) {
    struct engine *engine = &shard->engine;
    if (engine->lazyfree.count != 0) { /* finish pending lazy frees first */
        lazyfree_step(&engine->lazyfree, EVICTION_LAZYFREE_EFFORT);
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
    if (!eviction_is_in_order(shard, best.hash))
        return true; /* the next call picks another */
    struct exec x = {.engine = engine, .db = best_db};
    struct key_view kv = {.x = &x, .key = entry_key(best.entry), .hash = best.hash, .db = best_db};
    /* Later requests may have written the key already, unless they wait behind a barrier. */
    struct repl_target outer = shard->repl_log->target;
    if (shard->holder == NULL || !shard->holder->is_barrier)
        (void)repl_log_enter_tail(shard->repl_log);
    effect_put_implicit_del(&kv);
    repl_log_leave(shard->repl_log, outer);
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
    return atomic_load_explicit(&shard->server->used_bytes, memory_order_relaxed) <= limit ||
           (shard->engine.is_replica && shard->engine.config->replica_ignore_maxmemory);
}

/* Returns the keys that one command may evict: linear up to the default tenacity, 15 % more per step above it,
 * unlimited at 100. */
static uint64_t eviction_keys_max(int tenacity) {
    if (tenacity >= EVICT_TENACITY_FULL)
        return UINT64_MAX;
    if (tenacity <= EVICT_TENACITY_DEFAULT) {
        uint64_t keys = (uint64_t)(EVICTION_KEYS * tenacity / EVICT_TENACITY_DEFAULT);
        return keys > EVICTION_KEYS_MIN ? keys : EVICTION_KEYS_MIN;
    }
    uint64_t keys = EVICTION_KEYS;
    for (int i = EVICT_TENACITY_DEFAULT; i < tenacity; i++)
        keys += keys * 15 / 100;
    return keys;
}

/* Evicts until the total fits or the budget is spent. Returns false if it ran out of candidates. */
static bool eviction_some(struct shard *shard, uint64_t limit) {
    bool is_timed = shard->engine.config->latency_monitor_threshold > 0;
    int64_t begun_ns = is_timed ? io_fresh_ns(shard->io) : 0;
    uint64_t keys_max = eviction_keys_max(shard->engine.config->maxmemory_eviction_tenacity);
    if (!key_locks_is_empty(&shard->locks) && keys_max > EVICTION_KEYS)
        keys_max = EVICTION_KEYS; /* every candidate may be locked */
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
    uint64_t excess = (share - shard->eviction->published_bytes) / EVICTION_UNUSED_DIVISOR;
    uint64_t excess_max = limit / EVICTION_EXCESS_DIVISOR;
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
