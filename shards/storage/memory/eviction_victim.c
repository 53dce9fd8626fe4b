/* eviction_victim.c: chooses victims across the shards as one undivided cache would.
 *
 * Each shard publishes an *offer*: the score of its best victim, and its number of evictable keys. The highest offer
 * wins. If three shards offer 40, 95 and 70, the second shard evicts until its best score falls below about 70, or it
 * has evicted a 64th of its keys. Then the offers are compared again.
 *
 * Ties are common, because LRU counts whole seconds and all keys tie under the random policies. Among tied shards the
 * choice is random and weighted by their numbers of keys, so that each key has the same chance.
 *
 * An offer covers all databases that share one limit. Ties slightly favour the keys of a busy shard.
 *
 * Key locks do not record a database, so the keys that a waiting request holds are looked up in every database when
 * they must be evicted.
 *
 * The total that a shard sees may be off by about 0.1 % of the limit, and an idle shard's offer can be one tick old. */
#include "shards/storage/memory/eviction_victim.h"

#include "core/base/min_max.h"
#include "core/config/memory_policy.h"
#include "core/exec/databases.h"
#include "core/exec/hidden_slots.h"
#include "core/exec/key_view.h"
#include "core/value/hash_names.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/commit/commit.h"
#include "shards/request/commit/effect_log.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/eviction_model.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/ranking.h"

#define VICTIM_LAZY_FREE_SCORE UINT64_MAX

enum {
    VICTIM_OFFERS_MAX = 16,  /* offers compared per choice */
    VICTIM_TIE_DIVISOR = 64, /* one choice takes at most this fraction of an average tied shard */
    VICTIM_NEAR_DIVISOR = 4, /* ranks that differ by this fraction are nearly equal */
    VICTIM_LAZY_FREE_WORK = 256 * BUDGET_BLOCK_WORK,
    VICTIM_LAZY_FREE_KEYS = 16, /* one step of lazy free counts as this many evictions */
};

/* True if the key with this hash must not be evicted now. The DEL of an eviction must reach the AOF in execution order.
 * Inside a request that has waited for locks, the DEL goes to the place in the AOF that the request reserved on
 * arrival. That place is in order only if no later request has run since. */
static bool victim_is_locked(const void *ctx, uint64_t hash) {
    const struct shard *shard = ctx;
    bool is_reserved = shard_aof_reservation(shard) != NULL;
    if (shard->run->holder != NULL && shard->run->holder->is_shard_lock)
        return !is_reserved && shard->aof != NULL;
    return is_reserved || key_locks_is_locked(&shard->locks, hash);
}

bool eviction_victim_may_evict(const struct eviction *eviction) {
    return eviction->rules->policy != EVICT_NOEVICTION && !eviction_is_ignored(eviction->shard) &&
           eviction_is_allowed(eviction);
}

static bool victim_is_ranked(const struct eviction *eviction) {
    return UNLIKELY(eviction->ranking != NULL);
}

ATTR_LINK_INLINE struct evict_source eviction_victim_source(struct eviction *eviction) {
    struct shard *shard = eviction->shard;
    struct engine *engine = &shard->engine;
    bool is_of_server = eviction_is_of_server(eviction);
    return (struct evict_source){
        .dbs = engine->dbs,
        .first_db = is_of_server ? 0 : eviction->db,
        .db_count = is_of_server ? engine->db_end : eviction->db + 1,
        .group = is_of_server ? &engine->databases->unlimited : NULL,
        .totals = eviction_totals(eviction),
        .rules = eviction->rules,
        .rng = &engine->rng,
        .is_locked = key_locks_is_empty(&shard->locks) ? NULL : victim_is_locked,
        .ctx = shard,
        .skipped_slots = engine->hidden_slots ? &engine->hidden_slots->importing : NULL,
    };
}

/* True if memory can be freed without a loss of data. Under noeviction, a flushed tracking table is left to its task,
 * because writes are admitted while this is true. Field names count only after a flush: others arise all the time.
 * Of all such memory, a database counts only that of its indexes. */
static inline bool victim_has_lazy_free(const struct eviction *eviction) {
    if (!eviction_is_of_server(eviction))
        return eviction->db == 0 && eviction->shard->engine.indexes.has_garbage;
    return engine_has_deleted_data(&eviction->shard->engine) ||
           (tracking_has_garbage(eviction->shard->tracking) && eviction->rules->policy != EVICT_NOEVICTION);
}

static bool victim_has_queue(const void *ctx, uint64_t hash) {
    const struct shard *shard = ctx;
    return key_locks_has_queue(&shard->locks, hash);
}

/* Like victim_has_key, where the count of eligible keys may mislead. The keys of slots that are being imported count as
 * eligible but are never evicted. With a cold store, a key can stay locked for long, as by a move that waits for room
 * or a read that waits for its client. Under a volatile policy such keys must not keep writes admitted, because those
 * may add nothing evictable. */
ATTR_NOINLINE static bool victim_search_key(struct eviction *eviction) {
    struct evict_source source = eviction_victim_source(eviction);
    if (source.skipped_slots == NULL || source.is_locked != NULL) {
        size_t keys = evict_pool_eligible(&source);
        if (keys == 0 || ranking_store(eviction) == NULL || !evict_policy_is_volatile(source.rules->policy) ||
            keys > eviction->shard->locks.keys.count)
            return keys != 0;
        source.is_locked = victim_has_queue;
    }
    return evict_pool_peek(&eviction->pool, &source).entry != NULL;
}

/* True if the shard has a key that it may evict. Every batch asks this, so it normally only reads a count. */
static inline bool victim_has_key(struct eviction *eviction) {
    struct evict_source source = eviction_victim_source(eviction);
    if (UNLIKELY(source.skipped_slots != NULL || ranking_store(eviction) != NULL))
        return victim_search_key(eviction);
    return evict_pool_eligible(&source) != 0;
}

static bool victim_has_lent_keys(const struct eviction *eviction) {
    if (eviction_is_of_server(eviction))
        return eviction->lent_bytes != 0;
    const struct keyspace *ks = engine_find_db(&eviction->shard->engine, eviction->db);
    return ks != NULL && keyspace_count_lent(ks).count != 0 && eviction->shard->eviction->lent_bytes != 0;
}

ATTR_LINK_INLINE bool eviction_victim_exists(struct eviction *eviction) {
    if (eviction->limit_bytes == 0)
        return false;
    if (victim_has_lazy_free(eviction) || (victim_is_ranked(eviction) && ranking_can_keep_keys(eviction)))
        return true;
    if (victim_is_ranked(eviction) && eviction_is_ignored(eviction->shard))
        return false;
    return victim_has_key(eviction) ||
           (evict_policy_is_allkeys(eviction->rules->policy) && victim_has_lent_keys(eviction));
}

static inline struct ranking_choice victim_peek(struct eviction *eviction,
                                                const struct evict_source *source) {
    if (victim_is_ranked(eviction))
        return ranking_peek(eviction, eviction_is_ignored(eviction->shard) ? NULL : source);
    struct ranking_choice choice = {.pool = &eviction->pool};
    if (!eviction_is_ignored(eviction->shard))
        choice.victim = evict_pool_peek(choice.pool, source);
    return choice;
}

static uint64_t victim_best_score(struct eviction *eviction, const struct evict_source *source) {
    return victim_has_lazy_free(eviction) ? VICTIM_LAZY_FREE_SCORE
                                          : victim_peek(eviction, source).victim.score;
}

ATTR_NOINLINE static bool victim_must_move(struct eviction *eviction) {
    struct evict_source source = eviction_victim_source(eviction);
    return ranking_must_keep_keys(eviction, eviction_is_ignored(eviction->shard) ? NULL : &source);
}

static bool victim_is_spill(uint64_t score) {
    return score >= RANKING_BEFORE_EVICTIONS && score != VICTIM_LAZY_FREE_SCORE;
}

bool eviction_victim_is_spill_offered(const struct eviction *eviction) {
    const struct server *server = eviction->shard->server;
    for (unsigned i = 0; victim_is_ranked(eviction) && i < server->shard_count; i++)
        if (victim_is_spill(
                atomic_load_explicit(&eviction_of_shard(eviction, i)->offer.score, memory_order_relaxed)))
            return true;
    return false;
}

/* Without a limit, or while evictions are suspended as in a load, a shard still says whether it has victims. Otherwise
 * the first shard to begin would evict its own keys. It offers the lowest rank of a move, so a reclaim run comes and
 * renews the offer. A run would not visit a shard that says it is waiting. */
void eviction_victim_offer(struct eviction *eviction) {
    struct evict_source source = eviction_victim_source(eviction);
    uint64_t score = 0;
    if (eviction_is_allowed(eviction))
        score = victim_best_score(eviction, &source);
    else if (victim_is_ranked(eviction)
                 ? ranking_store(eviction) == NULL || ranking_can_keep_keys(eviction)
                 : !eviction_is_ignored(eviction->shard) && evict_pool_eligible(&source) != 0)
        score = RANKING_BEFORE_EVICTIONS + 1;
    size_t keys = victim_is_spill(score) ? source.totals->classes[KEYSPACE_MOVABLE].count +
                                               source.totals->classes[KEYSPACE_COMPRESSIBLE].count
                                         : evict_pool_eligible(&source);
    atomic_store_explicit(&eviction->offer.keys, keys, memory_order_relaxed);
    atomic_store_explicit(&eviction->offer.score, score, memory_order_relaxed);
}

ATTR_LINK_INLINE bool eviction_victim_is_offer_stale(struct eviction *eviction) {
    uint64_t score = atomic_load_explicit(&eviction->offer.score, memory_order_relaxed);
    bool exists = eviction_victim_exists(eviction);
    return exists != eviction->is_evictable || exists != (score != 0) ||
           victim_has_lazy_free(eviction) != (score == VICTIM_LAZY_FREE_SCORE) ||
           (victim_is_ranked(eviction) && score != VICTIM_LAZY_FREE_SCORE &&
            victim_must_move(eviction) != victim_is_spill(score));
}

struct victim_offers {
    unsigned shard;
    uint64_t best, second;           /* the two highest scores so far */
    uint64_t tied_shards, tied_keys; /* the shards that offer `best`, and the sum of their keys */
};

/* Adds the offer of shard `other` to the offers. */
static void victim_compare(struct eviction *eviction, unsigned other, struct victim_offers *offers) {
    const struct eviction_offer *offer = &eviction_of_shard(eviction, other)->offer;
    uint64_t score = atomic_load_explicit(&offer->score, memory_order_relaxed);
    uint64_t keys = atomic_load_explicit(&offer->keys, memory_order_relaxed) + 1;
    if (score > offers->best) {
        *offers = (struct victim_offers){other, score, offers->best, 1, keys};
        return;
    }
    offers->second = MAX_OF(offers->second, score);
    if (score == 0 || score < offers->best)
        return;
    offers->tied_shards++;
    offers->tied_keys += keys;
    if (rng_below(&eviction->shard->engine.rng, offers->tied_keys) < keys)
        offers->shard = other;
}

/* With more than VICTIM_OFFERS_MAX shards, this compares only the previous winner and a random range of the others.
 * The first choice after a tick compares all, because a range would mostly miss one shard that has all the old keys.
 * With a cold store it goes on until it has found a shard that must move values. */
struct eviction_choice eviction_victim_choose(struct eviction *eviction) {
    unsigned count = eviction->shard->server->shard_count, previous = eviction->best_shard;
    unsigned first = (unsigned)rng_below(&eviction->shard->engine.rng, count);
    unsigned offers_max = eviction->has_ranked_all ? VICTIM_OFFERS_MAX : count;
    eviction->has_ranked_all = true;
    struct victim_offers offers = {0};
    victim_compare(eviction, previous, &offers);
    for (unsigned i = 0;
         i < count && (i < offers_max || offers.second == 0 ||
                       (victim_is_ranked(eviction) && offers.best <= RANKING_BEFORE_EVICTIONS));
         i++)
        if ((first + i) % count != previous)
            victim_compare(eviction, (first + i) % count, &offers);
    if (offers.best == 0 || offers.best == RANKING_BEFORE_EVICTIONS)
        return (struct eviction_choice){0};
    eviction->best_shard = offers.shard;
    uint64_t base = victim_is_spill(offers.best) ? RANKING_BEFORE_EVICTIONS : 0;
    uint64_t second = MAX_OF(offers.second, base) - base;
    return (struct eviction_choice){
        .shard = offers.shard,
        .keys_max = offers.tied_keys / offers.tied_shards / VICTIM_TIE_DIVISOR + 1,
        .score_min = base != 0 || ranking_store(eviction) != NULL
                         ? base + second - second / VICTIM_NEAR_DIVISOR
                         : evict_score_near(second, eviction->rules),
    };
}

static void victim_remove(struct eviction *eviction, const struct evict_victim *victim) {
    struct shard *shard = eviction->shard;
    struct engine *engine = &shard->engine;
    struct exec x = {.engine = engine, .db = victim->db};
    struct key_view kv = {.x = &x, .key = entry_key(victim->entry), .hash = victim->hash, .db = victim->db};
    effect_put_implicit_del(&kv);
    if (shard->has_lsns)
        commit_note_eviction(shard, victim->hash);
    exec_event(&kv, EVENT_EVICTED, "evicted");
    exec_ready(&kv);
    databases_count_eviction(engine, victim->db);
    eviction->has_evicted = true;
    if (eviction->rules->policy == EVICT_ALLKEYS_AUTO)
        eviction_model_note_evicted(eviction, victim);
    struct entry *taken = keyspace_take(engine->dbs[victim->db], kv.key, victim->hash);
    must(taken == victim->entry);
    if (engine->indexes.count != 0 && victim->db == 0)
        engine->indexes.ops->on_evicted(engine->indexes.catalog, entry_key(taken), victim->hash);
    lazyfree_put(&engine->lazyfree, taken);
    /* Unused field names must become garbage now, or more keys would be evicted for them. */
    size_t names_bytes = eviction->limit_bytes / MEMORY_MARGIN_DIVISOR;
    hash_names_store_review_db(engine->hash_names, victim->db,
                               server_budget_share(shard->server, names_bytes, 0));
}

static void victim_remove_at_end(struct eviction *eviction, const struct evict_victim *victim) {
    struct shard *shard = eviction->shard;
    /* Later requests may have written the key already, unless they wait behind a shard lock (key_locks.h). The DEL must
     * follow their writes, so it goes to the end of the replication log. */
    struct effect_target outer = effect_log_target(shard);
    if (shard->run->holder == NULL || !shard->run->holder->is_shard_lock)
        effect_log_enter_end(shard);
    victim_remove(eviction, victim);
    effect_log_leave(shard, outer);
}

bool eviction_victim_try_evict(struct shard *shard, const struct evict_victim *victim) {
    struct eviction *eviction = memory_limits_of(shard, victim->db);
    if (!eviction_victim_may_evict(eviction) || !evict_is_eligible(victim->entry, eviction->rules) ||
        (!key_locks_is_empty(&shard->locks) && victim_is_locked(shard, victim->hash)) ||
        hidden_slots_has_entry(&shard->engine, victim->entry))
        return false;
    victim_remove_at_end(eviction, victim);
    return true;
}

unsigned eviction_victim_evict(struct eviction *eviction, uint64_t score_min, uint64_t bytes_max) {
    struct shard *shard = eviction->shard;
    if (victim_has_lazy_free(eviction) ||
        (eviction_is_of_server(eviction) && engine_has_garbage(&shard->engine))) {
        if (eviction_is_of_server(eviction) && tracking_has_garbage(shard->tracking))
            tracking_free_step(shard->tracking, BUDGET_FIXED(VICTIM_LAZY_FREE_WORK));
        else
            (void)engine_free_step(&shard->engine, BUDGET_FIXED(VICTIM_LAZY_FREE_WORK));
        return VICTIM_LAZY_FREE_KEYS;
    }
    struct evict_source source = eviction_victim_source(eviction);
    struct ranking_choice best = victim_peek(eviction, &source);
    if (best.victim.entry == NULL || best.victim.score < score_min)
        return 0;
    /* Without score_min, the caller may not have compared the offers. */
    if (best.step == RANKING_EVICT &&
        ((score_min == 0 && eviction_victim_is_spill_offered(eviction)) ||
         (bytes_max != UINT64_MAX && entry_bytes(best.victim.entry) > bytes_max)))
        return 0;
    evict_pool_pop(best.pool, source.rules);
    if (best.step != RANKING_EVICT)
        return ranking_take_step(eviction, &best);
    victim_remove_at_end(eviction, &best.victim);
    return 1;
}

void eviction_victim_evict_held(struct eviction *eviction, const struct lock_waiter *waiter) {
    struct evict_source source = eviction_victim_source(eviction);
    for (unsigned i = 0; i < waiter->entry_count; i++) {
        for (int db = source.first_db;
             db < source.db_count && !eviction_fits(eviction, 0) && !victim_has_lazy_free(eviction); db++) {
            struct evict_victim victim = evict_pool_find(&source, db, key_locks_hash(&waiter->entries[i]));
            if (victim.entry != NULL && !hidden_slots_has_entry(&eviction->shard->engine, victim.entry))
                victim_remove(eviction, &victim);
        }
    }
}
