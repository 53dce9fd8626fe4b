/* tier_spill.c: offers the reclaim run (shards/storage/memory/memory_reclaim.h) a way to free memory that loses no key.
 *
 * The victim is the movable value with the highest score of the eviction policy. A volatile policy ranks all keys as
 * its allkeys form would, and a policy without a score of use ranks them by LRU. While a shard cannot spill, it evicts
 * as it would without a tier. Stubs are candidates then, so RAM and flash are one cache.
 *
 *   I1  A shard spills only while it has SPILL_BYTES_PER_KEY movable bytes for each of its keys. Victims are found by
 *       sampling keys, most of which are stubs, so this bounds the samples per spilled byte. It also leaves about a
 *       twentieth of the memory to the hottest values when stubs fill the rest.
 *   I2  While a shard can spill, or will be able to once the disk has caught up, no shard evicts. If memory then grows
 *       beyond the margin of eviction.c, the gate holds back all writes, including those from a primary.
 *   I3  The documents of indexes move last, because a query blocks its shard while it reads one. The search for victims
 *       passes over them for indexed_left samples, and then takes them too. That number is raised while memory has
 *       room, and by each other value that may move, in proportion to its size. Every sampled key counts, or rare
 *       documents would outlast the patience of I4.
 *   I4  The count of movable bytes does not prove that a search can find them: their keys may stay locked. If writes or
 *       a load have waited SPILL_PATIENCE_MS for searches that find nothing, those bytes no longer count for I1, so
 *       maxmemory-policy applies. They count again as soon as a search finds a value. */
#include "shards/storage/flash/tier_spill.h"

#include "core/base/time_units.h"
#include "core/config/sections/memory.h"
#include "shards/request/gate/gate.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_write.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_reclaim.h"

enum {
    SPILL_BYTES_PER_KEY = 2,  /* I1 */
    SPILL_INDEXED_MIN = 2048, /* I3 */
    SPILL_INDEXED_MAX = 1 << 20,
    SPILL_PATIENCE_MS = 4000,          /* I4 */
    SPILL_REFUSED_MAX = 64,            /* see spill.refused_count */
    SPILL_MARGIN_DIVISOR = 32,         /* of maxmemory */
    SPILL_BYTES_PER_KEY_OF_WORK = 512, /* spilling this much takes about as long as one eviction */
    SPILL_TRICKLE_MS = 10,             /* see tier_spill__admit_write */
    SPILL_LOAD_WORK = 1024,            /* in keys, per event loop iteration of a load */
};

enum spill_verdict {
    SPILL_WRITE,
    SPILL_WAIT,  /* for a write or a collection */
    SPILL_DROP,  /* evict the victim instead, to spare the device or because that has failed */
    SPILL_NEVER, /* the file is full, or the device has failed and the victim may not be evicted */
};

static bool spill_is_broken(const struct tier *tier) {
    return tier->write.fault != ERR_OK || tier->is_stalled;
}

static enum spill_verdict spill_verdict(const struct tier *tier) {
    const struct engine *engine = &tier->shard->engine;
    bool may_drop_any = !evict_policy_is_volatile(engine->evict.policy) && engine->totals.blessed == 0;
    if (tier->is_paused)
        return SPILL_NEVER;
    if (UNLIKELY(spill_is_broken(tier) || tier_write__is_over_limit(tier)) &&
        eviction_victim_may_evict(tier->shard) && may_drop_any) {
        /* The shard lock protects every key from eviction, so the victim would have to be written. */
        bool must_write = key_locks_has_shard_lock(&tier->shard->locks);
        return must_write && !tier_write__has_room(tier, TIER_STREAM_NEW) ? SPILL_WAIT : SPILL_DROP;
    }
    if (spill_is_broken(tier) ||
        tier__live_bytes(tier) >= atomic_load_explicit(&tier->file->ceiling_bytes, memory_order_relaxed))
        return SPILL_NEVER;
    return tier_write__has_room(tier, TIER_STREAM_NEW) ? SPILL_WRITE : SPILL_WAIT;
}

/* ---- finding victims ---- */

/* The movable values of one engine. It points into itself. */
struct spill_search {
    struct evict_source source;
    struct evict_rules rules;
    struct tier *tier;
    struct engine *engine;
};

static void spill_allow_indexed(struct tier *tier, size_t samples) { /* I3 */
    samples = CLAMP(samples, SPILL_INDEXED_MIN, SPILL_INDEXED_MAX);
    tier->spill.indexed_left = MAX_OF(tier->spill.indexed_left, samples);
}

bool tier_spill__keeps_documents(const struct tier *tier) {
    return tier->spill.indexed_left != 0 && tier->cold.keyspace.on_movable == NULL;
}

static bool spill_is_wanted(void *ctx, int db, const struct entry *e) {
    const struct spill_search *search = ctx;
    search->tier->spill.indexed_left -= search->tier->spill.indexed_left != 0; /* I3 */
    if (entry_is_stub(e) || !keyspace_tier_is_movable(&search->tier->cold.keyspace, e))
        return false;
    const struct engine_indexes *indexes = &search->engine->indexes;
    bool is_indexed = db == 0 && indexes->count != 0 && indexes->ops->may_index(indexes->catalog, e);
    if (!is_indexed)
        spill_allow_indexed(search->tier, entry_bytes(e) / SPILL_BYTES_PER_KEY);
    return !is_indexed || !tier_spill__keeps_documents(search->tier);
}

/* A spill has no effect to order, so the shard lock does not matter. A task may point into the value of a locked
 * key. */
static bool spill_is_locked(const void *ctx, uint64_t hash) {
    return key_locks_has_queue(&((const struct spill_search *)ctx)->tier->shard->locks, hash);
}

static void spill_search_init(struct spill_search *search, struct tier *tier, struct engine *engine) {
    enum evict_policy policy = engine->evict.policy;
    *search = (struct spill_search){
        .source = {.dbs = engine->dbs,
                   .db_count = engine->db_end,
                   .totals = &engine->totals,
                   .rules = &search->rules,
                   .rng = &engine->rng,
                   .is_locked = spill_is_locked,
                   .is_wanted = spill_is_wanted,
                   .ctx = search},
        .rules = engine->evict,
        .tier = tier,
        .engine = engine,
    };
    search->rules.includes_blessed = true;
    if (policy != EVICT_ALLKEYS_AUTO)
        search->rules.policy = evict_policy_is_lfu(policy) ? EVICT_ALLKEYS_LFU : EVICT_ALLKEYS_LRU;
}

static bool spill_has_victims(const struct tier *tier, const struct engine *engine) {
    return engine->totals.movable_bytes >
               engine->totals.count * SPILL_BYTES_PER_KEY + tier->spill.unreachable_bytes && /* I1, I4 */
           tier->spill.refused_count < SPILL_REFUSED_MAX;
}

static struct evict_victim spill_find(struct evict_pool *pool, const struct spill_search *search) {
    struct evict_victim victim = evict_pool_peek(pool, &search->source);
    if (victim.entry != NULL) { /* I4 */
        search->tier->spill.unreachable_bytes = 0;
        search->tier->spill.searched_ms = 0;
    }
    return victim;
}

static struct evict_victim spill_peek(struct tier *tier, struct spill_search *search_out) {
    spill_search_init(search_out, tier, &tier->shard->engine);
    return spill_find(&tier->spill.pool, search_out);
}

/* ---- spilling ---- */

/* Replaces a value with its stub. Returns the work, in keys, or 0 if the stream has no room. */
static unsigned spill_value(struct tier *tier, struct engine *engine, const struct evict_victim *victim) {
    unsigned work = 1 + (unsigned)(entry_bytes(victim->entry) / SPILL_BYTES_PER_KEY_OF_WORK);
    struct bytes record = tier_record_encode(&tier->spill.encoder, victim->entry, victim->db);
    if (record.ptr == NULL || record.len > tier->file->record_bytes_max) {
        tier->spill.refused_count++;
        return work;
    }
    uint64_t location = tier_write__append(tier, TIER_STREAM_NEW, record);
    if (location == 0)
        return 0;
    tier->spill.refused_count = 0;
    tier->shard->engine.counters[COUNTER_flash_spills]++;
    tier__note_progress(tier);
    tier->shard->engine.counters[COUNTER_flash_spilled_bytes] += record.len;
    keyspace_tier_exchange(engine->dbs[victim->db], victim->hash, victim->entry,
                           entry_new_stub(victim->entry, location));
    return work;
}

static bool spill_is_possible(struct shard *shard) {
    return spill_has_victims(shard->tier, &shard->engine) && spill_verdict(shard->tier) != SPILL_NEVER;
}

static uint64_t spill_offer(struct shard *shard) {
    struct spill_search search;
    return spill_verdict(shard->tier) == SPILL_WAIT ? 0 : spill_peek(shard->tier, &search).score;
}

static unsigned spill_best(struct shard *shard, uint64_t score_min) {
    struct tier *tier = shard->tier;
    struct spill_search search;
    enum spill_verdict verdict = spill_verdict(tier);
    struct evict_victim victim = verdict == SPILL_WAIT ? (struct evict_victim){0} : spill_peek(tier, &search);
    if (victim.entry == NULL || victim.score < score_min)
        return 0;
    evict_pool_pop(&tier->spill.pool, &search.rules);
    if ((verdict == SPILL_DROP || tier_write__is_over_limit(tier)) &&
        eviction_victim_try_evict(shard, &victim)) {
        tier->shard->engine.counters[COUNTER_flash_dropped]++;
        tier__note_progress(tier);
        return 1;
    }
    return spill_value(tier, &shard->engine, &victim);
}

static uint64_t spill_stored_bytes(const struct shard *shard, const struct entry *stub) {
    return stub != NULL ? tier_location_bytes(entry_location(stub))
                        : (uint64_t)shard->tier->file->capacity_bytes;
}

const struct eviction_spill_ops tier_spill__ops = {spill_is_possible, spill_offer, spill_best,
                                                   spill_stored_bytes};

/* The total is only peeked at, because a command is running. */
bool tier_spill__may_promote(struct tier *tier, bool is_wanted) {
    struct shard *shard = tier->shard;
    uint64_t limit = config_memory(shard->engine.config)->maxmemory, margin = limit / SPILL_MARGIN_DIVISOR;
    uint64_t total = eviction_published_bytes(shard->server) +
                     (uint64_t)MAX_OF(eviction_used_bytes(shard) - shard->eviction->published_bytes, 0);
    if (tier->cold.keyspace.on_movable != NULL)
        return false;
    return limit == 0 || total + margin < limit ||
           (is_wanted && total < limit + margin / 2 && !spill_is_broken(tier) &&
            !tier_write__is_over_limit(tier));
}

/* ---- each iteration ---- */

/* Makes the event loop come back: at once if there is work, or else soon. */
static void spill_come_back(struct tier *tier, bool has_work) {
    struct shard *shard = tier->shard;
    if (has_work)
        atomic_store_explicit(&shard->wants_owner, true, memory_order_relaxed);
    else if (!link_is_linked(&tier->poll.link))
        task_add_delayed(shard, &tier->poll, io_now_ns(shard->io) + NS_PER_MS);
}

/* The engine with the most movable bytes, or NULL if none can spill. */
static struct engine *spill_choose_engine(const struct tier *tier) {
    struct engine *best = NULL;
    for (size_t i = 0; i < tier->engines.count; i++) {
        struct engine *engine = tier->engines.items[i];
        if (spill_has_victims(tier, engine) &&
            (best == NULL || engine->totals.movable_bytes > best->totals.movable_bytes))
            best = engine;
    }
    return spill_verdict(tier) <= SPILL_WAIT ? best : NULL;
}

static bool spill_is_loading(const struct tier *tier) {
    return !tier->is_paused && (tier->engines.count > 1 || gate_is_loading(tier->shard->server));
}

/* No reclaim run may start during a load, and none would see the engines that are being filled. So each shard spills
 * its own values then. */
static void spill_for_load(struct tier *tier) {
    struct engine *engine = spill_choose_engine(tier);
    struct evict_pool pool = {0};
    struct spill_search search;
    if (engine == NULL)
        return;
    spill_search_init(&search, tier, engine);
    for (unsigned work = 0;
         work < SPILL_LOAD_WORK && spill_verdict(tier) == SPILL_WRITE && !eviction_fits(tier->shard, 0);
         work++) {
        struct evict_victim victim = spill_find(&pool, &search);
        if (victim.entry == NULL)
            break;
        evict_pool_pop(&pool, &search.rules);
        work += spill_value(tier, engine, &victim);
    }
    evict_pool_deinit(&pool);
    spill_come_back(tier, spill_verdict(tier) == SPILL_WRITE);
}

bool tier_spill__is_behind_load(struct tier *tier) {
    uint64_t limit = config_memory(tier->shard->engine.config)->maxmemory;
    bool is_behind = limit != 0 && spill_is_loading(tier) &&
                     eviction_total_bytes(tier->shard) > limit + limit / SPILL_MARGIN_DIVISOR &&
                     spill_choose_engine(tier) != NULL;
    if (is_behind)
        spill_come_back(tier, spill_verdict(tier) == SPILL_WRITE);
    return is_behind;
}

/* Starts a reclaim run, also on a replica, whose stream starts none. Returns true if writes must wait (I2). */
static bool spill_reclaim(struct tier *tier) {
    struct shard *shard = tier->shard;
    bool can_work = spill_is_possible(shard) && spill_verdict(tier) != SPILL_WAIT;
    if (can_work)
        memory_reclaim_unstick(shard);
    (void)memory_reclaim_start(shard);
    if (!spill_is_possible(shard) || eviction_fits(shard, 0))
        return false;
    /* More samples find nothing while all movable values are locked, which may last as long as a disk stall. */
    spill_come_back(tier, shard->reclaim->state == RECLAIM_STUCK && spill_verdict(tier) != SPILL_WAIT &&
                              key_locks_is_empty(&shard->locks));
    return eviction_is_behind(shard);
}

void tier_spill__run(struct tier *tier) {
    struct shard *shard = tier->shard;
    bool is_over = !tier->is_paused && !eviction_fits(shard, 0);
    enum spill_verdict verdict = spill_verdict(tier);
    if ((shard->engine.indexes.count != 0 || spill_is_loading(tier)) &&
        eviction_fits(shard, config_memory(shard->engine.config)->maxmemory / SPILL_MARGIN_DIVISOR))
        spill_allow_indexed(tier, shard->engine.totals.count);
    if (verdict != tier->spill.published_verdict) {
        tier->spill.published_verdict = verdict;
        eviction_publish(shard);
    }
    if (is_over && spill_is_loading(tier))
        spill_for_load(tier);
    bool holds_gate = is_over && eviction_is_allowed(shard) && spill_reclaim(tier);
    if (holds_gate != tier->spill.holds_gate)
        gate_cause_set(shard->server, GATE_CAUSE_FLASH, holds_gate);
    tier->spill.holds_gate = holds_gate;
    if (UNLIKELY(tier->cold.keyspace.on_movable != NULL)) {
        tier_spill__changed(tier);
        if (tier->write.in_flight == 0)
            tier_write__flush(tier);
    }
}

static bool spill_lacks_room(struct shard *shard) {
    return eviction_is_far_behind(shard) && eviction_is_allowed(shard) && eviction_is_possible(shard);
}

/* While nothing spills or waits for the disk, writes still trickle: they may have locked all that could spill. */
bool tier_spill__admit_write(struct tier *tier) {
    if (!spill_lacks_room(tier->shard))
        return true;
    int64_t now_ns = io_now_ns(tier->shard->io);
    bool has_progress = spill_verdict(tier) == SPILL_WAIT ||
                        tier->shard->engine.counters[COUNTER_flash_spills] != tier->spill.progress_spills;
    if (!has_progress && now_ns - tier->spill.progress_ns < SPILL_TRICKLE_MS * NS_PER_MS)
        return false;
    tier->spill.progress_ns = now_ns;
    tier->spill.progress_spills = tier->shard->engine.counters[COUNTER_flash_spills];
    return !has_progress;
}

void tier_spill__await_room(struct tier *tier) {
    spill_come_back(tier, !spill_lacks_room(tier->shard));
}

bool tier_spill__needs_owner(struct tier *tier) {
    struct shard *shard = tier->shard;
    return tier->spill.changed.count != 0 || (!tier->spill.holds_gate && eviction_is_behind(shard) &&
                                              eviction_is_allowed(shard) && spill_is_possible(shard));
}

/* ---- each tick ---- */

/* I4. Time is counted in ticks, so a pause of the process does not count. Nor does a wait for the device, which may be
 * what keeps the keys locked, and which disk-stall-timeout limits. */
static void spill_limit_search(struct tier *tier) {
    struct shard *shard = tier->shard;
    int64_t tick_ns = shard->next_tick_ns - io_now_ns(shard->io);
    bool is_awaited = (tier->spill.holds_gate && shard->reclaim->state == RECLAIM_STUCK) ||
                      tier_spill__is_behind_load(tier);
    if (!is_awaited || spill_verdict(tier) == SPILL_WAIT ||
        io_file_busy_ns(shard->io, IO_QUEUE_DIRECT) >= tick_ns)
        return;
    tier->spill.searched_ms += tick_ns / NS_PER_MS;
    if (tier->spill.searched_ms < SPILL_PATIENCE_MS)
        return;
    const struct engine *engine = spill_choose_engine(tier);
    tier->spill.unreachable_bytes = (engine != NULL ? engine : &shard->engine)->totals.movable_bytes;
    tier->spill.searched_ms = 0;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "Shard %u finds no value that can move to flash now. Until it does, maxmemory-policy applies",
               shard->index);
}

void tier_spill__tick(struct tier *tier) {
    evict_pool_advance(&tier->spill.pool, &tier->shard->engine.evict, EVICT_POOL_MAX);
    tier->spill.refused_count = 0;
    tier_encoder_deinit(&tier->spill.encoder);
    spill_limit_search(tier);
    if (tier->spill.unreachable_bytes != 0 && !tier->is_paused && !spill_is_loading(tier)) { /* I4 */
        struct spill_search search;
        tier->spill.unreachable_bytes =
            MIN_OF(tier->spill.unreachable_bytes, tier->shard->engine.totals.movable_bytes);
        (void)spill_peek(tier, &search);
    }
}

/* ---- flash-spill-all ---- */

void tier_spill__note_change(struct keyspace_tier *observer, const struct keyspace *ks,
                             const struct entry *e) {
    struct tier *tier = CONTAINER_OF(observer, struct tier, cold.keyspace);
    DYNARRAY_PUSH(&tier->spill.changed, (struct tier_changed_key){ks, keyspace_hash(ks, entry_key(e))});
}

/* Returns false if the key must be tried again. */
static bool spill_changed_key(struct spill_search *search, struct tier_changed_key key) {
    int db = 0;
    while (db < search->engine->db_end && search->engine->dbs[db] != key.ks)
        db++;
    if (db == search->engine->db_end)
        return true;
    struct evict_victim victim = evict_pool_find(&search->source, db, key.hash);
    return victim.entry == NULL || cold_is_lost(victim.entry) ||
           (!spill_is_locked(search, key.hash) && spill_value(search->tier, search->engine, &victim) != 0);
}

ATTR_NOINLINE void tier_spill__changed(struct tier *tier) {
    enum { RETRIES_MAX = 16 }; /* of locked keys, so that a long queue on one key takes no quadratic time */
    struct spill_search search;
    struct tier_changed_key *keys = tier->spill.changed.items;
    if (tier->shard->current != NULL || tier->engines.count > 1)
        return;
    spill_search_init(&search, tier, &tier->shard->engine);
    for (size_t i = tier->spill.changed.count;
         i-- > 0 && tier->spill.changed.count - i <= RETRIES_MAX && spill_verdict(tier) == SPILL_WRITE;)
        if (spill_changed_key(&search, keys[i]))
            keys[i] = keys[--tier->spill.changed.count];
}
