/* tier_spill.c: the flash file as the cold store of the ranking (shards/storage/memory/ranking.h).
 *
 * Each limit spills its own values, also on a replica with replica-ignore-maxmemory. The limits divide the file:
 *
 *   the limit has        the file has room                      the file is full
 *   less than its share  it spills                              a borrower evicts, or else the limit itself
 *   its share            it *borrows*, for keys it may evict    it evicts, or refuses writes
 *
 * Other keys might never give the space back, so the file is full for them at the share. A load and a replica take what
 * they need. A borrower gives space back on the shard that spills, so it must have keys there. While it has room in
 * RAM, its values return there instead, also those that it may not evict, as after its share has shrunk.
 *
 * The documents under the prefix of a search index stay in RAM about 16 times as long as other values. A value that
 * *should stay* is also kept much longer than others of its size: a collection of over 64 KiB that has returned, or
 * a value that writes keep bringing back.
 *
 *   I1  While a shard must spill, and can or will be able to once the disk has caught up, no shard evicts. If memory
 *       then grows beyond the margin of eviction.c, the gate holds back all writes, including those from a primary.
 *   I2  The keys of the movable values may stay locked or lent. If writes or a load have waited SPILL_PATIENCE_MS for
 *       searches that find nothing, the store is closed to those values, so the policy applies. It opens again as soon
 *       as there are others, or a search finds one.
 *   I3  A load spills only values of a limit whose data exceeds its RAM. Any more would take the space in the file that
 *       another limit had before. eviction_shared.loaded_bytes is the sum of the shards' store.loaded_bytes.
 *
 * A shard that must spill and has nothing to do looks again every millisecond. Other shards free memory without telling
 * it, and it may be holding writes back. */
#include "shards/storage/flash/tier_spill.h"

#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/memory.h"
#include "core/exec/databases.h"
#include "core/value/entry_undo.h"
#include "core/value/hash.h"
#include "shards/request/gate/gate.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/request/inflight/undo_log.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_large.h"
#include "shards/storage/flash/tier_promoted.h"
#include "shards/storage/flash/tier_read.h"
#include "shards/storage/flash/tier_wanted.h"
#include "shards/storage/flash/tier_write.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/held_usage.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/memory_reclaim.h"

enum {
    SPILL_STUB_BYTES = 16, /* besides its key */
    /* Like RANKING_PRICE_BYTES, for a hit that decodes a collection, and for one on a value that should stay. */
    SPILL_COLLECTION_PRICE_BYTES = 4 << 10,
    SPILL_STAYING_PRICE_BYTES = 128,
    SPILL_PROMOTED_PRICE = 2,  /* unlike a new value, it is known to be used again */
    SPILL_DOCUMENT_PRICE = 16, /* queries read the documents of an index without the policy's knowledge */
    SPILL_PATIENCE_MS = 4000,  /* I2 */
    SPILL_REFUSED_MAX = 64,    /* see spill_note_refused and spill_recall */
    SPILL_BYTES_PER_KEY_OF_WORK = 512, /* spilling this much takes about as long as one eviction */
    SPILL_UNPLANNED_KEPT =
        4,                /* the latest such values stay in RAM, since the next commands may use them again */
    SPILL_SETTLE_MS = 10, /* see spill_admit_promoted */
    SPILL_LOAD_WORK = 1024, /* in keys, per event loop iteration of a load */
    SPILL_LOAD_LARGE_BYTES =
        1 << 20, /* more than the buffers of a loading thread; see tier_load_needs_turn */
};

enum spill_verdict {
    SPILL_WRITE,
    SPILL_WAIT,   /* for a write, a collection, a recall, a large move, or an interrupted command */
    SPILL_DROP,   /* evict the victim instead, to spare the device or because that has failed */
    SPILL_RECALL, /* a borrower must give back space first */
    SPILL_NEVER,  /* the file is full, or the device has failed and the victim may not be evicted */
};

static bool spill_has_evictable(struct eviction *limit) {
    struct evict_source keys = eviction_victim_source(limit);
    return evict_pool_eligible(&keys) != 0;
}

static bool spill_can_evict(struct eviction *limit) {
    return eviction_victim_may_evict(limit) && spill_has_evictable(limit);
}

static bool spill_has_share(const struct eviction *limit) {
    return ranking_stored_bytes(limit) >= ranking_store_share(limit);
}

static bool spill_can_take_back(struct eviction *limit) {
    return eviction_has_limit(limit) && eviction_is_allowed(limit) && eviction_has_spare_ram(limit);
}

static bool spill_is_borrower(struct eviction *limit) {
    return limit->limit_bytes != 0 && spill_has_share(limit) && eviction_totals(limit)->stubs != 0 &&
           limit->store.spared_count < SPILL_REFUSED_MAX &&
           (spill_can_evict(limit) || spill_can_take_back(limit));
}

/* A limit that can give back space on this shard, to one that lacks its share; else NULL. */
static struct eviction *spill_find_borrower(struct tier *tier, const struct eviction *lender) {
    if (!memory_limits_has_dbs(tier->shard) || spill_has_share(lender))
        return NULL;
    if (tier->spill.borrower != NULL && spill_is_borrower(tier->spill.borrower))
        return tier->spill.borrower;
    MEMORY_LIMITS_FOR_EACH (limit, tier->shard)
        if (limit != lender && spill_is_borrower(limit))
            return tier->spill.borrower = limit;
    return NULL;
}

bool tier_spill__can_make_room(struct tier *tier, int db) {
    struct eviction *limit = memory_limits_of(tier->shard, db);
    return spill_can_evict(limit) || spill_find_borrower(tier, limit) != NULL;
}

static bool spill_must_borrow(const struct tier *tier, const struct eviction *limit) {
    return memory_limits_has_dbs(tier->shard) && !eviction_is_ignored(tier->shard) &&
           !tier__is_loading(tier) && spill_has_share(limit);
}

static bool spill_may_drop_any(struct eviction *limit) {
    return eviction_victim_may_evict(limit) && !evict_policy_is_volatile(limit->rules->policy) &&
           eviction_totals(limit)->blessed == 0;
}

/* What becomes of the next victim of a limit. With NULL, only the device and the file are considered. */
static enum spill_verdict spill_verdict(struct tier *tier, struct eviction *limit) {
    if (tier->is_paused)
        return SPILL_NEVER;
    if (UNLIKELY(busy_interrupts_command(tier->shard)))
        return SPILL_WAIT;
    if (limit != NULL && UNLIKELY(tier__is_broken(tier) || tier_write__is_over_limit(tier)) &&
        spill_may_drop_any(limit)) {
        /* The shard lock protects every key from eviction, so the victim would have to be written. */
        bool must_write = key_locks_has_shard_lock(&tier->shard->locks);
        return must_write && !tier_write__has_room(tier, TIER_STREAM_NEW) ? SPILL_WAIT : SPILL_DROP;
    }
    if (tier__is_broken(tier) ||
        (limit != NULL && spill_must_borrow(tier, limit) && !spill_has_evictable(limit)))
        return SPILL_NEVER;
    if (tier__live_bytes(tier) >= atomic_load_explicit(&tier->file->ceiling_bytes, memory_order_relaxed))
        return limit == NULL || spill_find_borrower(tier, limit) == NULL ? SPILL_NEVER
               : tier->spill.recall != NULL                              ? SPILL_WAIT
                                                                         : SPILL_RECALL;
    return tier->large.move == NULL && tier_write__has_room(tier, TIER_STREAM_NEW) ? SPILL_WRITE : SPILL_WAIT;
}

/* `engine` is the shard's, or one that it is loading. */
static size_t spill_movable_bytes(const struct engine *engine, const struct eviction *limit) {
    struct keyspace_totals own;
    const struct keyspace_totals *totals = eviction_totals_in(limit, engine, &own);
    return totals->classes[KEYSPACE_MOVABLE].bytes + totals->lent_movable_bytes;
}

static bool spill_has_victims(const struct tier *tier, const struct engine *engine, struct eviction *limit) {
    return spill_movable_bytes(engine, limit) >
               MAX_OF(limit->store.unreachable_bytes,
                      tier_promoted__held_bytes(tier, engine, limit)) && /* I2 */
           (limit->store.refused_count < SPILL_REFUSED_MAX ||
            tier__live_bytes(tier) < limit->store.refused_live_bytes);
}

/* Counts the victims that cannot move. After SPILL_REFUSED_MAX in a row, none of that limit is tried until the next
 * tick, or until deletions have made room. A load would otherwise fill the RAM meanwhile. */
static void spill_note_refused(struct tier *tier, const struct evict_victim *victim, bool is_refused) {
    struct eviction *limit = memory_limits_of(tier->shard, victim->db);
    limit->store.refused_count = is_refused ? limit->store.refused_count + 1 : 0;
    limit->store.refused_live_bytes = tier__live_bytes(tier);
    tier->spill.has_given_up |= is_refused;
}

static void spill_note_found(struct eviction *limit) { /* I2 */
    limit->store.unreachable_bytes = 0;
    limit->store.searched_ms = 0;
}

/* ---- spilling ---- */

/* Evicts the victim if the device must be spared and the policy allows it. */
static bool spill_try_drop(struct tier *tier, const struct engine *engine,
                           const struct evict_victim *victim) {
    if (engine != &tier->shard->engine || !(tier__is_broken(tier) || tier_write__is_over_limit(tier)) ||
        !eviction_victim_try_evict(tier->shard, victim))
        return false;
    tier->shard->engine.counters[COUNTER_flash_dropped]++;
    tier__note_progress(tier);
    return true;
}

static unsigned spill_large(struct tier *tier, struct engine *engine, const struct evict_victim *victim) {
    if (spill_try_drop(tier, engine, victim))
        return 1;
    if (tier->large.move != NULL)
        return 0;
    spill_note_refused(tier, victim, !tier_large__begin(tier, engine, victim));
    return 1;
}

/* Replaces a value with its stub, or begins to. Returns the work, in keys, or 0 if the stream has no room. */
static unsigned spill_value(struct tier *tier, struct engine *engine, const struct evict_victim *victim) {
    struct tier_encoder *encoder = &tier->spill.encoder;
    size_t bytes = entry_bytes(victim->entry), bytes_max = tier__value_bytes_max(tier, victim->entry);
    unsigned work = 1 + (unsigned)(bytes / SPILL_BYTES_PER_KEY_OF_WORK);
    if (bytes > (entry_type(victim->entry) == VALUE_STRING ? bytes_max : TIER_STEP_BYTES))
        return spill_large(tier, engine, victim);
    struct bytes record;
    if (!tier_encoder_whole(encoder, engine, victim, bytes_max, &record)) {
        spill_note_refused(tier, victim, true);
        return work;
    }
    if (record.len == 0)
        return spill_large(tier, engine, victim);
    uint64_t kept = tier_promoted__take_record(tier, victim, record);
    if (kept == 0 && spill_try_drop(tier, engine, victim))
        return work;
    uint64_t location = kept != 0 ? kept : tier_write__append(tier, TIER_STREAM_NEW, record);
    if (location == 0)
        return 0;
    spill_note_refused(tier, victim, false);
    tier->shard->engine.counters[kept != 0 ? COUNTER_flash_reused_bytes : COUNTER_flash_spilled_bytes] +=
        record.len;
    tier__exchange(tier, engine, victim, entry_new_stub(victim->entry, location, encoder->method));
    entry_free(victim->entry);
    if (kept != 0)
        tier__unpin(tier, kept);
    return work;
}

/* The engine with the most movable bytes of a limit, or NULL if none can spill. */
static struct engine *spill_choose_engine(struct tier *tier, struct eviction *limit) {
    struct engine *best = NULL;
    for (size_t i = 0; i < tier->engines.count; i++) {
        struct engine *engine = tier->engines.items[i];
        if (spill_has_victims(tier, engine, limit) &&
            (best == NULL || spill_movable_bytes(engine, limit) > spill_movable_bytes(best, limit)))
            best = engine;
    }
    return spill_verdict(tier, NULL) <= SPILL_WAIT ? best : NULL;
}

/* Without maxmemory, nothing would keep a load within the RAM, so the values of limited databases stay too. */
static enum ranking_store_state store_state(struct eviction *limit) {
    struct shard *shard = limit->shard;
    struct tier *tier = shard->tier;
    if (UNLIKELY(shard->eviction->limit_bytes == 0))
        return RANKING_STORE_CLOSED;
    enum spill_verdict verdict = spill_verdict(tier, limit);
    if (verdict == SPILL_NEVER)
        return tier->is_paused || tier__is_broken(tier) ? RANKING_STORE_CLOSED : RANKING_STORE_FULL;
    if (verdict == SPILL_WAIT && tier->large.move != NULL &&
        memory_limits_of(shard, tier_large__db(tier)) == limit)
        return RANKING_STORE_MOVING;
    /* A load fills other engines, whose values are soon the shard's. */
    if (!spill_has_victims(tier, &shard->engine, limit))
        return tier__is_loading(tier) && spill_choose_engine(tier, limit) != NULL ? RANKING_STORE_BUSY
                                                                                  : RANKING_STORE_CLOSED;
    return verdict == SPILL_WAIT ? RANKING_STORE_BUSY : RANKING_STORE_READY;
}

static double store_gain(struct shard *shard, const struct engine *engine, int db, const struct entry *e) {
    const struct engine_indexes *indexes = &engine->indexes;
    double bytes = MAX_OF((double)(entry_bytes(e) - entry_key(e).len) - SPILL_STUB_BYTES, 1);
    enum tier_past past = tier_promoted__past(shard->tier, db, e);
    int price_bytes = past == TIER_PAST_STAYING       ? SPILL_STAYING_PRICE_BYTES
                      : entry_type(e) != VALUE_STRING ? SPILL_COLLECTION_PRICE_BYTES
                                                      : RANKING_PRICE_BYTES;
    bool is_document = db == 0 && indexes->count != 0 && indexes->ops->may_index(indexes->catalog, e);
    return bytes / ((1 + bytes / price_bytes) * (is_document              ? SPILL_DOCUMENT_PRICE
                                                 : past != TIER_PAST_NONE ? SPILL_PROMOTED_PRICE
                                                                          : 1));
}

/* Keys that the borrower must keep may have all of its space. So after SPILL_REFUSED_MAX tries in vain it is not asked
 * until the next tick. */
static void spill_note_recalled(struct tier *tier, struct eviction *borrower, bool has_given_back) {
    borrower->store.spared_count = has_given_back ? 0 : borrower->store.spared_count + 1;
    tier->spill.has_given_up |= !has_given_back;
    ranking_publish(borrower);
    tier__note_progress(tier);
}

/* Brings the value that has been read back into RAM. Its key is evicted if it proves too large, or is unreadable. */
static void spill_end_recall(struct tier *tier, [[maybe_unused]] void *ctx) {
    struct shard *shard = tier->shard;
    struct evict_victim key = tier->spill.recalled;
    struct keyspace *ks = engine_find_db(&shard->engine, key.db);
    struct eviction *limit = memory_limits_of(shard, key.db);
    struct entry *value = NULL;
    key.entry =
        tier__find_stub(ks, buf_bytes(&tier->spill.recalled_name), key.hash, tier->spill.recall->location);
    bool may_change = key.entry != NULL && !tier->is_paused && !tier__is_broken(tier) &&
                      !ranking_is_in_use(shard, key.hash);
    if (may_change && tier_read__decode(tier->spill.recall, key.entry, &value) == ERR_OK &&
        eviction_fits(limit, eviction_is_of_server(limit) ? 0 : entry_bytes(value))) {
        hash_share(value, databases_hash_names(&shard->engine, key.db));
        keyspace_tier_exchange(ks, key.hash, key.entry, value);
        value = key.entry;
        spill_note_recalled(tier, limit, true);
    } else {
        spill_note_recalled(tier, limit, may_change && eviction_victim_try_evict(shard, &key));
    }
    entry_free(value);
    tier_spill__drop_recall(tier);
    eviction_publish(limit);
}

void tier_spill__drop_recall(struct tier *tier) {
    tier_read__free(tier->spill.recall);
    tier->spill.recall = NULL;
    buf_deinit(&tier->spill.recalled_name);
}

/* Takes space from the borrower: one of its values returns to RAM, or else that key is evicted. */
static unsigned spill_recall(struct tier *tier, struct eviction *borrower) {
    /* The values that it may not evict may all be too large for its free RAM. */
    bool takes_any = spill_can_take_back(borrower) && borrower->store.spared_count < SPILL_REFUSED_MAX / 2;
    struct evict_victim victim = ranking_pop_stored(borrower, takes_any);
    if (victim.entry != NULL &&
        eviction_fits(borrower, keyspace_tier_cold_bytes(&tier->cold.keyspace, victim.entry))) {
        tier->spill.recalled = victim;
        buf_put_bytes(&tier->spill.recalled_name, entry_key(victim.entry));
        tier->spill.recall = tier_read__new(tier, entry_location(victim.entry));
        tier_read__start(tier->spill.recall, TIER_QUEUE_LARGE, spill_end_recall, NULL);
        return 1;
    }
    spill_note_recalled(tier, borrower,
                        victim.entry != NULL && eviction_victim_try_evict(tier->shard, &victim));
    return 1;
}

static unsigned store_move(struct eviction *limit, const struct evict_victim *victim) {
    struct tier *tier = limit->shard->tier;
    spill_note_found(limit);
    if (spill_verdict(tier, limit) == SPILL_RECALL)
        return spill_recall(tier, tier->spill.borrower);
    if (!spill_must_borrow(tier, limit) || evict_is_eligible(victim->entry, limit->rules))
        return spill_value(tier, &tier->shard->engine, victim);
    spill_note_refused(tier, victim, true);
    return 1;
}

/* Moves a value, frees it, and blocks until it is on the device. */
static void spill_now(struct tier *tier, const struct evict_victim *victim) {
    struct shard *shard = tier->shard;
    struct large_move *passed = tier->large.move; /* I3 of tier_large.c */
    tier->large.move = NULL;
    tier->write.is_blocking = true;
    (void)spill_value(tier, &shard->engine, victim);
    while (engine_has_garbage(&shard->engine))
        (void)engine_free_step(&shard->engine, BUDGET_FIXED(BUDGET_ALLOWANCE));
    tier_write__write_now(tier);
    tier->write.is_blocking = false;
    tier->large.move = passed;
}

static bool store_move_now(struct eviction *limit) {
    struct shard *shard = limit->shard;
    struct tier *tier = shard->tier;
    if (busy_interrupts_command(shard) || tier->spill.recall != NULL ||
        spill_verdict(tier, limit) > SPILL_WAIT || !spill_has_victims(tier, &shard->engine, limit))
        return false;
    struct evict_pool pool = {0};
    struct evict_victim victim = ranking_pop_movable(limit, &shard->engine, &pool);
    evict_pool_deinit(&pool);
    int64_t used = eviction_used_bytes(limit);
    if (victim.entry != NULL &&
        (!spill_must_borrow(tier, limit) || evict_is_eligible(victim.entry, limit->rules)))
        spill_now(tier, &victim);
    return eviction_used_bytes(limit) < used;
}

static uint64_t store_capacity_bytes(const struct shard *shard) {
    return (uint64_t)shard->tier->file->capacity_bytes;
}

static bool store_is_held(const struct shard *shard, uint64_t hash) {
    return tier_promoted__is_held(shard->tier, hash) || tier_wanted__has(shard->tier, hash);
}

const struct ranking_store tier_spill__store = {store_state,    store_gain,           store_move,
                                                store_move_now, store_capacity_bytes, store_is_held};

/* The total is only peeked at, because a command is running. */
bool tier_spill__may_promote(struct tier *tier, bool is_wanted) {
    struct shard *shard = tier->shard;
    const struct eviction *own = memory_limits_of(shard, shard_runner(shard)->engine.entered.db);
    uint64_t limit = own->limit_bytes, margin = limit / MEMORY_MARGIN_DIVISOR;
    uint64_t total = !eviction_is_of_server(own)
                         ? eviction_peek_total_bytes(own)
                         : eviction_published_bytes(shard->server) + eviction_reserved_bytes(shard->server) +
                               (uint64_t)MAX_OF(tier->spill.promoted.bytes, 0) +
                               (uint64_t)MAX_OF(eviction_used_bytes(own) - own->published_bytes, 0);
    if (tier->cold.keyspace.on_movable != NULL)
        return false;
    return limit == 0 || total + margin < limit ||
           (is_wanted && total < limit + margin / 2 && !tier__is_broken(tier));
}

bool tier_spill__is_overrun(const struct tier *tier) {
    uint64_t limit = config_memory(tier->shard->engine.config)->maxmemory;
    return UNLIKELY(tier__is_broken(tier)) && limit != 0 &&
           eviction_published_bytes(tier->shard->server) > limit + limit / MEMORY_CEILING_DIVISOR;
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

static bool spill_is_loading(const struct tier *tier) {
    return !tier->is_paused && tier__is_loading(tier);
}

static void spill_set_loaded(struct eviction *limit, size_t bytes) { /* I3 */
    if (bytes != limit->store.loaded_bytes)
        atomic_fetch_add_explicit(&limit->shared->loaded_bytes, bytes - limit->store.loaded_bytes,
                                  memory_order_relaxed);
    limit->store.loaded_bytes = bytes;
}

static uint64_t spill_loaded_bytes(const struct eviction *limit) {
    return atomic_load_explicit(&limit->shared->loaded_bytes, memory_order_relaxed);
}

/* Publishes the data of each limit in all of the shard's engines. That of maxmemory includes the others. */
static void spill_publish_loaded(struct tier *tier) {
    MEMORY_LIMITS_FOR_EACH (limit, tier->shard) {
        size_t bytes = 0;
        for (size_t i = 0; i < tier->engines.count; i++)
            bytes += eviction_is_of_server(limit) ? engine_dataset_bytes(tier->engines.items[i])
                                                  : databases_used_bytes(tier->engines.items[i], limit->db);
        spill_set_loaded(limit, bytes);
    }
}

/* I3. The buffers of the load are no data, but large values that are not complete yet are. */
static int64_t spill_loaded_excess(struct eviction *limit) {
    struct shard *shard = limit->shard;
    int64_t bytes = (int64_t)spill_loaded_bytes(limit);
    if (eviction_is_of_server(limit)) {
        bytes = MAX_OF(bytes + (int64_t)shard->server->base_bytes,
                       (int64_t)eviction_published_bytes(shard->server) -
                           (int64_t)shard->server->shard_count * SPILL_LOAD_LARGE_BYTES);
        MEMORY_LIMITS_FOR_EACH (db, shard) {
            if (db == limit)
                continue;
            uint64_t used = spill_loaded_bytes(db);
            uint64_t reserved =
                (uint64_t)atomic_load_explicit(&db->shared->reserved_limit, memory_order_relaxed);
            bytes += (int64_t)MAX_OF(MIN_OF(used, db->limit_bytes), reserved) - (int64_t)used;
        }
    }
    return bytes - (int64_t)MIN_OF(limit->limit_bytes, INT64_MAX);
}

static bool spill_load_needs_room(struct eviction *limit) {
    return !eviction_fits(limit->shard->eviction, 0) && spill_loaded_excess(limit) > 0;
}

/* No reclaim run may start during a load, and none would see the engines that are being filled. So each shard spills
 * its own values then. */
static void spill_for_load(struct tier *tier, struct eviction *limit) {
    struct engine *engine = spill_load_needs_room(limit) ? spill_choose_engine(tier, limit) : NULL;
    struct evict_pool pool = {0};
    if (engine == NULL)
        return;
    for (unsigned work = 0;
         work < SPILL_LOAD_WORK && spill_verdict(tier, NULL) == SPILL_WRITE && spill_load_needs_room(limit);
         work++) {
        struct evict_victim victim = ranking_pop_movable(limit, engine, &pool);
        if (victim.entry == NULL)
            break;
        spill_note_found(limit);
        work += spill_value(tier, engine, &victim);
        spill_publish_loaded(tier);
    }
    evict_pool_deinit(&pool);
    spill_come_back(tier, spill_verdict(tier, NULL) == SPILL_WRITE);
}

static bool spill_holds_up_load(struct tier *tier, struct eviction *limit) {
    uint64_t maxmemory = tier->shard->eviction->limit_bytes;
    return maxmemory != 0 && spill_is_loading(tier) &&
           eviction_total_bytes(tier->shard->eviction) > maxmemory + maxmemory / MEMORY_MARGIN_DIVISOR &&
           spill_loaded_excess(limit) > (int64_t)(limit->limit_bytes / MEMORY_MARGIN_DIVISOR) &&
           spill_choose_engine(tier, limit) != NULL;
}

bool tier_spill__is_behind_load(struct tier *tier) {
    bool is_behind = tier->large.move != NULL;
    if (spill_is_loading(tier) && !eviction_fits(tier->shard->eviction, 0))
        spill_publish_loaded(tier);
    MEMORY_LIMITS_FOR_EACH (limit, tier->shard)
        is_behind = is_behind || spill_holds_up_load(tier, limit);
    if (is_behind)
        spill_come_back(tier, spill_verdict(tier, NULL) == SPILL_WRITE);
    return is_behind;
}

/* What the shard has allocated besides its data. */
static int64_t spill_loose_bytes(const struct tier *tier) {
    int64_t bytes = eviction_used_bytes(tier->shard->eviction);
    for (size_t i = 0; i < tier->engines.count; i++)
        bytes -= (int64_t)engine_dataset_bytes(tier->engines.items[i]);
    return bytes;
}

/* Only growth since the last new key counts. So buffers do not make the threads take turns for small values, even if
 * the keys alone exceed maxmemory. */
bool tier_spill__load_needs_turn(struct tier *tier) {
    uint64_t limit = config_memory(tier->shard->engine.config)->maxmemory;
    bool is_over =
        limit != 0 && eviction_total_bytes(tier->shard->eviction) > limit + limit / MEMORY_MARGIN_DIVISOR;
    int64_t bytes = is_over ? spill_loose_bytes(tier) : 0;
    size_t keys = 0;
    for (size_t i = 0; i < tier->engines.count; i++)
        keys += DATABASES_TOTAL(tier->engines.items[i], count);
    if (!is_over || keys != tier->spill.loaded_keys || bytes < tier->spill.loose_bytes)
        tier->spill.loose_bytes = bytes;
    tier->spill.loaded_keys = keys;
    if (bytes - tier->spill.loose_bytes <= SPILL_LOAD_LARGE_BYTES)
        return false;
    spill_come_back(tier, false);
    return true;
}

/* Starts a reclaim run, also on a replica, whose stream starts none. Returns true if writes must wait (I1). */
static bool spill_reclaim(struct eviction *limit) {
    struct shard *shard = limit->shard;
    struct tier *tier = shard->tier;
    if (eviction_fits(limit, 0) || !eviction_is_allowed(limit))
        return false;
    if (ranking_can_move(limit) && spill_verdict(tier, limit) != SPILL_WAIT)
        memory_reclaim_unstick(limit);
    (void)memory_reclaim_start(limit);
    if (!ranking_can_move(limit) || eviction_fits(limit, 0))
        return false;
    /* More samples find nothing while all movable values are locked, which may last as long as a disk stall. */
    spill_come_back(tier, limit->reclaim.state == RECLAIM_STUCK && spill_verdict(tier, limit) != SPILL_WAIT &&
                              key_locks_is_empty(&shard->locks));
    return eviction_is_behind(limit);
}

static bool spill_is_behind(struct eviction *limit) {
    return eviction_is_behind(limit) && eviction_is_allowed(limit) && ranking_can_move(limit);
}

/* Ends the exemption of up to `bytes` of the promoted values. */
static void spill_count_promoted(struct tier *tier, int64_t bytes) {
    struct mem_exemption part = {MIN_OF(tier->spill.promoted.bytes, bytes)};
    tier->spill.promoted.bytes -= part.bytes;
    mem_exemption_end(&part);
}

/* How much of spill.promoted may count now. It is all if no move or eviction can make room, now or once the lent keys
 * are back. */
static int64_t spill_room_for_promoted(struct tier *tier) {
    struct shard *shard = tier->shard;
    int64_t limit = (int64_t)MIN_OF(config_memory(shard->engine.config)->maxmemory, INT64_MAX / 2);
    bool can_move = ranking_can_move(shard->eviction);
    if (tier->spill.holds_gate && spill_verdict(tier, NULL) <= SPILL_WAIT)
        return 0; /* the limit that is behind may be that of a database */
    if (limit == 0 || !eviction_is_allowed(shard->eviction) ||
        spill_verdict(tier, shard->eviction) > SPILL_WAIT || (!can_move && shard->eviction->lent_bytes == 0))
        return INT64_MAX;
    return limit + (can_move ? limit / MEMORY_MARGIN_DIVISOR / 2 : 0) -
           (int64_t)eviction_total_bytes(shard->eviction);
}

/* Counts promoted values towards maxmemory as fast as others spill, and then returns their part of the budget. So a
 * pipeline of writes that has passed the gate long ago cannot outrun the device. If nothing spills or waits for the
 * device, the budget returns too, because the waiting writes may have locked all that could spill. */
static void spill_admit_promoted(struct tier *tier) {
    struct shard *shard = tier->shard;
    int64_t now_ns = io_now_ns(shard->io), room = MAX_OF(spill_room_for_promoted(tier), 0);
    bool has_progress = room != 0 || spill_verdict(tier, shard->eviction) == SPILL_WAIT;
    spill_count_promoted(tier, room);
    if (tier->spill.promoted.bytes != 0)
        spill_come_back(tier, room != 0);
    bool is_due = tier->spill.promoted.bytes == 0 ||
                  (!has_progress && now_ns - tier->spill.progress_ns >= SPILL_SETTLE_MS * NS_PER_MS);
    if (is_due)
        cold_budget_settle(shard);
    if (is_due || has_progress)
        tier->spill.progress_ns = now_ns;
}

void tier_spill__run(struct tier *tier) {
    struct shard *shard = tier->shard;
    if (tier->spill.promoted.bytes != 0 || cold_budget_has_promoted(shard))
        spill_admit_promoted(tier);
    if (UNLIKELY(tier->spill.unplanned.capacity != 0)) {
        DYNARRAY_DEINIT(&tier->spill.unplanned);
        tier->spill.unplanned_bytes = 0;
    }
    enum spill_verdict verdict = spill_verdict(tier, NULL);
    if (verdict != tier->spill.published_verdict) {
        tier->spill.published_verdict = verdict;
        MEMORY_LIMITS_FOR_EACH (limit, shard) {
            eviction_publish(limit);
            memory_reclaim_unstick(limit); /* a full file opens the gate, so evictions must begin at once */
        }
    }
    if (spill_is_loading(tier)) {
        spill_publish_loaded(tier);
        MEMORY_LIMITS_FOR_EACH (limit, shard)
            spill_for_load(tier, limit);
    }
    bool holds_gate = !tier->is_paused && memory_limits_ask_pending(shard, spill_reclaim);
    if (holds_gate != tier->spill.holds_gate)
        gate_cause_set(shard->server, GATE_CAUSE_FLASH, holds_gate);
    tier->spill.holds_gate = holds_gate;
    if (UNLIKELY(tier->cold.keyspace.on_movable != NULL)) {
        tier_spill__changed(tier);
        if (tier->write.in_flight == 0)
            tier_write__flush(tier);
    }
}

bool tier_spill__needs_owner(struct tier *tier) {
    return tier->spill.changed.count != 0 || tier->spill.promoted.bytes != 0 ||
           (!tier->spill.holds_gate && memory_limits_ask_pending(tier->shard, spill_is_behind));
}

/* ---- each tick ---- */

/* I2. Time is counted in ticks, so a pause of the process does not count. Nor does a wait for the device, which may be
 * what keeps the keys locked, and which disk-stall-timeout limits. */
static void spill_limit_search(struct tier *tier, struct eviction *limit) {
    struct shard *shard = tier->shard;
    int64_t tick_ns = shard->next_tick_ns - io_now_ns(shard->io);
    bool is_for_load = spill_holds_up_load(tier, limit);
    bool is_for_writes =
        tier->spill.holds_gate && limit->reclaim.state == RECLAIM_STUCK && spill_is_behind(limit);
    if (!(is_for_load || is_for_writes) || spill_verdict(tier, limit) == SPILL_WAIT ||
        io_file_busy_ns(shard->io, IO_QUEUE_DIRECT) >= tick_ns)
        return;
    limit->store.searched_ms += tick_ns / NS_PER_MS;
    if (limit->store.searched_ms < SPILL_PATIENCE_MS)
        return;
    const struct engine *engine = is_for_load ? spill_choose_engine(tier, limit) : &shard->engine;
    limit->store.unreachable_bytes = spill_movable_bytes(engine, limit);
    limit->store.searched_ms = 0;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "Shard %u finds no value that can move to flash now. Until it does, maxmemory-policy applies",
               shard->index);
}

void tier_spill__tick(struct tier *tier) {
    tier->spill.has_given_up = false;
    tier_encoder_deinit(&tier->spill.encoder);
    MEMORY_LIMITS_FOR_EACH (limit, tier->shard) {
        limit->store.refused_count = limit->store.spared_count = 0;
        if (!tier__is_loading(tier))
            spill_set_loaded(limit, 0);
        spill_limit_search(tier, limit);
        tier->spill.has_given_up |= limit->store.unreachable_bytes != 0;
        if (limit->store.unreachable_bytes == 0 || tier->is_paused || spill_is_loading(tier))
            continue;
        limit->store.unreachable_bytes =
            MIN_OF(limit->store.unreachable_bytes, spill_movable_bytes(&tier->shard->engine, limit)); /* I2 */
        if (ranking_finds_movable(limit))
            spill_note_found(limit);
    }
}

/* ---- within a request ---- */

/* The entry is NULL if the key has no movable value any more. */
static struct evict_victim spill_find_noted(const struct engine *engine, struct tier_changed_key key) {
    struct evict_victim victim = {.hash = key.hash};
    while (victim.db < engine->db_end && engine->dbs[victim.db] != key.ks)
        victim.db++;
    victim.entry = victim.db < engine->db_end ? keyspace_tier_find_movable(key.ks, key.hash) : NULL;
    return victim;
}

void tier_spill__note_unplanned(struct tier *tier, const struct keyspace *ks, const struct entry *value) {
    int64_t counted = mem_counted_bytes();
    DYNARRAY_PUSH(&tier->spill.unplanned, (struct tier_changed_key){ks, keyspace_hash(ks, entry_key(value))});
    tier->spill.unplanned_bytes += entry_bytes(value);
    mem_exemption_add(&tier->spill.promoted, counted);
}

/* Moves a value, unless another request has its lock, or a guard records its changes. */
static void spill_unplanned(struct tier *tier, struct tier_changed_key key) {
    struct shard *shard = tier->shard;
    struct evict_victim victim = spill_find_noted(&shard->engine, key);
    if (victim.entry == NULL || entry_undo_is_recording(victim.entry) ||
        spill_verdict(tier, memory_limits_of(shard, victim.db)) > SPILL_WAIT ||
        tier_write__is_over_limit(tier) ||
        (key_locks_has_queue(&shard->locks, key.hash) &&
         !key_locks_is_held_by(&shard->locks, key.hash, shard->run->holder)))
        return;
    spill_now(tier, &victim);
}

/* An attempt is left alone, because its undo log may point into the values. */
void tier_spill__within_request(struct tier *tier) {
    struct shard *shard = tier->shard, *runner = shard_runner(tier->shard);
    uint64_t limit = config_memory(shard->engine.config)->maxmemory;
    uint64_t bytes = tier->spill.unplanned_bytes * shard->server->shard_count;
    size_t count = tier->spill.unplanned.count;
    if (limit == 0 || undo_is_attempt(runner->run->undo) || count < 2 * SPILL_UNPLANNED_KEPT ||
        tier__is_loading(tier) || bytes < MAX_OF(limit / MEMORY_OVERRUN_DIVISOR, MEMORY_OVERRUN_BYTES_MIN))
        return;
    if (shard_stops_all(shard)) {
        mem_use_heap(shard->engine.heap);
        held_usage_note(runner, shard->index);
    }
    int64_t counted = mem_counted_bytes();
    struct tier_changed_key *keys = tier->spill.unplanned.items;
    for (size_t i = 0; i < count - SPILL_UNPLANNED_KEPT; i++)
        spill_unplanned(tier, keys[i]);
    memmove(keys, keys + count - SPILL_UNPLANNED_KEPT, SPILL_UNPLANNED_KEPT * sizeof *keys);
    tier->spill.unplanned.count = SPILL_UNPLANNED_KEPT;
    int64_t freed = CLAMP(counted - mem_counted_bytes(), 0, (int64_t)tier->spill.unplanned_bytes);
    spill_count_promoted(tier, 2 * freed); /* I4 of tier_fetch.c */
    tier->spill.unplanned_bytes = 0;
}

/* ---- flash-spill-all ---- */

void tier_spill__note_change(struct keyspace_tier *observer, const struct keyspace *ks,
                             const struct entry *e) {
    struct tier *tier = CONTAINER_OF(observer, struct tier, cold.keyspace);
    DYNARRAY_PUSH(&tier->spill.changed, (struct tier_changed_key){ks, keyspace_hash(ks, entry_key(e))});
}

/* Returns false if the key must be tried again. */
static bool spill_changed_key(struct tier *tier, struct tier_changed_key key) {
    struct engine *engine = &tier->shard->engine;
    struct evict_victim victim = spill_find_noted(engine, key);
    return victim.entry == NULL || cold_is_lost(victim.entry) ||
           (!tier_wanted__has(tier, key.hash) && spill_value(tier, engine, &victim) != 0);
}

ATTR_NOINLINE void tier_spill__changed(struct tier *tier) {
    enum { RETRIES_MAX = 16 }; /* of locked keys, so that a long queue on one key takes no quadratic time */
    struct tier_changed_key *keys = tier->spill.changed.items;
    if (tier->shard->run->request != NULL || tier->engines.count > 1)
        return;
    for (size_t i = tier->spill.changed.count; i-- > 0 && tier->spill.changed.count - i <= RETRIES_MAX &&
                                               spill_verdict(tier, tier->shard->eviction) == SPILL_WRITE;)
        if (spill_changed_key(tier, keys[i]))
            keys[i] = keys[--tier->spill.changed.count];
}
