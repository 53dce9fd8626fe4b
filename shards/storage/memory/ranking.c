/* ranking.c: samples the classes of entries that can relieve a shortage, and ranks them.
 *
 *   what is short     when                                 sampled                 an entry counts with
 *   RAM for values    movable values exceed their share    movable values          the gain of its move
 *   RAM for keys      they do not                          all keys, and movable   its RAM, but see I1
 *   the store         it is full                           all keys, large stubs   its RAM and its cold value
 *
 * A policy cannot tell a thousand hits a second from one. Ranked by their bytes, the hottest large values would
 * therefore leave RAM before unused small keys. So the movable and the fixed values each have a *share* of the RAM.
 *
 *   I1  A value of a class that is within its share counts only with its key. It leaves if it is colder than the keys
 *       that would be evicted for it.
 *   I2  Fixed values beyond their share count with all their bytes, and are sampled too. So they cannot push out the
 *       stubs, each of which frees very little.
 *   I3  Movable values claim their share only while other data takes half of the RAM. Otherwise buffers that fill the
 *       RAM for a moment would cause evictions. Those that should stay come on top of the share, or a large collection
 *       that is in constant use would move after each command.
 *   I4  eviction_shared.class_bytes is the sum of the shards' published_bytes. It is a hint, and orders nothing. */
#include "shards/storage/memory/ranking.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/memory.h"
#include "core/exec/cold.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"

#include <stdlib.h>

#define RANK_MAX 0x1p62

enum {
    RANK_SCALE = 1 << 16,
    RANK_TIE_MASK = 0xff,
    MOVABLE_SHARE_DIVISOR = 6,
    FIXED_SHARE_DIVISOR = 3,
    SLOT_BYTES = 8, /* of a key in the hash table */
    QUANTILE_BATCHES = 4,
};

struct ranking {
    const struct ranking_store *store;
    struct evict_pool pools[KEYSPACE_CLASS_COUNT];
    int64_t published_bytes[KEYSPACE_COLD];     /* of the classes that are in RAM (I4) */
    bool is_within_share[KEYSPACE_CLASS_COUNT]; /* as of the last ranking_publish */
};

void ranking_open(struct shard *shard, const struct ranking_store *store) {
    shard->eviction->ranking = mem_zalloc(sizeof(struct ranking));
    shard->eviction->ranking->store = store;
}

void ranking_close(struct shard *shard) {
    struct ranking *ranking = shard->eviction->ranking;
    for (unsigned i = 0; ranking != NULL && i < KEYSPACE_CLASS_COUNT; i++)
        evict_pool_deinit(&ranking->pools[i]);
    mem_free(ranking);
    shard->eviction->ranking = NULL;
}

void ranking_tick(struct shard *shard) {
    for (unsigned i = 0; shard->eviction->ranking != NULL && i < KEYSPACE_CLASS_COUNT; i++)
        evict_pool_advance(&shard->eviction->ranking->pools[i], &shard->engine.evict, EVICT_POOL_MAX);
}

const struct ranking_store *ranking_store(const struct shard *shard) {
    return shard->eviction->ranking->store;
}

void ranking_publish(struct shard *shard) {
    struct ranking *ranking = shard->eviction->ranking;
    int64_t bytes[KEYSPACE_COLD];
    for (unsigned i = 0; i < KEYSPACE_COLD; i++) {
        struct keyspace_amount own = shard->engine.totals.classes[i];
        _Atomic int64_t *sum = &shard->server->eviction->class_bytes[i];
        if (i == KEYSPACE_MOVABLE) /* I3 */
            own.bytes -= MIN_OF(own.bytes, ranking->store->staying_bytes(shard));
        int64_t change = (int64_t)(own.bytes + own.count * SLOT_BYTES) - ranking->published_bytes[i];
        bytes[i] = atomic_load_explicit(sum, memory_order_relaxed) + change;
        if ((uint64_t)llabs(change) > shard->eviction->slack_bytes) {
            atomic_fetch_add_explicit(sum, change, memory_order_relaxed); /* I4 */
            ranking->published_bytes[i] += change;
        }
    }
    int64_t ram = (int64_t)(config_memory(shard->engine.config)->maxmemory - shard->server->base_bytes);
    ranking->is_within_share[KEYSPACE_FIXED] = bytes[KEYSPACE_FIXED] < ram / FIXED_SHARE_DIVISOR;
    ranking->is_within_share[KEYSPACE_MOVABLE] =
        bytes[KEYSPACE_MOVABLE] < ram / MOVABLE_SHARE_DIVISOR &&
        bytes[KEYSPACE_PLAIN] + bytes[KEYSPACE_FIXED] > ram / 2; /* I3 */
}

/* ---- ranks ---- */

enum shortage { SHORT_OF_VALUE_RAM, SHORT_OF_KEY_RAM, SHORT_OF_STORE };

/* The search in one class. It points into itself. */
struct search {
    struct evict_source source;
    struct evict_rules rules;
    struct shard *shard;
    const struct engine *engine;
    enum shortage shortage;
};

static uint64_t rank_of(const struct entry *e, const struct evict_rules *rules, double gain) {
    double rank = evict_wait(e, rules) * gain * RANK_SCALE;
    return 1 + (uint64_t)MIN_OF(rank, RANK_MAX);
}

size_t ranking_entry_bytes(const struct engine *engine, const struct entry *e) {
    return entry_bytes(e) + (engine->tier != NULL ? keyspace_tier_cold_bytes(&engine->tier->keyspace, e) : 0);
}

/* RAM and a full store are one cache, because free space in either makes room for a value. */
static double gain_in_full_store(const struct engine *engine, const struct entry *e) {
    double bytes = (double)ranking_entry_bytes(engine, e);
    return bytes / (1 + bytes / RANKING_PRICE_BYTES);
}

static double search_gain(const struct search *search, int db, const struct entry *e) {
    const struct ranking *ranking = search->shard->eviction->ranking;
    if (search->shortage == SHORT_OF_VALUE_RAM)
        return ranking->store->gain(search->shard, search->engine, db, e);
    enum keyspace_class class = keyspace_tier_class(&search->engine->tier->keyspace, e);
    bool is_within_share = ranking->is_within_share[class];
    if (search->shortage == SHORT_OF_STORE && (class != KEYSPACE_FIXED || is_within_share))
        return gain_in_full_store(search->engine, e);
    return (double)(is_within_share ? ENTRY_HEADER_BYTES + entry_key(e).len : entry_bytes(e)); /* I1, I2 */
}

static uint64_t search_rank(const struct evict_source *source, int db, const struct entry *e) {
    const struct search *search = (const struct search *)source;
    return rank_of(e, source->rules, search_gain(search, db, e));
}

/* ---- searching ---- */

/* A move has no effect to order, so the shard lock does not matter. A task may point into a locked key's value, so the
 * store holds that too. */
static bool move_is_locked(const void *ctx, uint64_t hash) {
    const struct shard *shard = ctx;
    return ranking_store(shard)->is_held(shard, hash);
}

/* Any value may move, so a volatile policy acts as its allkeys form. A policy that ignores use acts as LRU. */
static struct evict_victim peek_movable(struct shard *shard, struct engine *engine, struct evict_pool *pool,
                                        enum shortage shortage) {
    struct search search = {.rules = engine->evict, .shard = shard, .engine = engine, .shortage = shortage};
    search.source = (struct evict_source){.dbs = engine->dbs,
                                          .db_count = engine->db_end,
                                          .totals = &engine->totals,
                                          .rules = &search.rules,
                                          .rng = &engine->rng,
                                          .is_locked = move_is_locked,
                                          .score = search_rank,
                                          .ctx = shard,
                                          .class = KEYSPACE_MOVABLE};
    search.rules.includes_blessed = true;
    if (search.rules.policy != EVICT_ALLKEYS_AUTO)
        search.rules.policy =
            evict_policy_is_lfu(search.rules.policy) ? EVICT_ALLKEYS_LFU : EVICT_ALLKEYS_LRU;
    return evict_pool_peek(pool, &search.source);
}

struct evict_victim ranking_pop_movable(struct shard *shard, struct engine *engine, struct evict_pool *pool) {
    struct evict_victim victim = peek_movable(shard, engine, pool, SHORT_OF_VALUE_RAM);
    if (victim.entry != NULL)
        evict_pool_pop(pool, &engine->evict);
    return victim;
}

bool ranking_can_move(struct shard *shard) {
    return ranking_store(shard)->state(shard) <= RANKING_STORE_BUSY;
}

bool ranking_must_move(struct shard *shard, const struct evict_source *keys) {
    return ranking_can_move(shard) &&
           (!shard->eviction->ranking->is_within_share[KEYSPACE_MOVABLE] || keys == NULL ||
            evict_pool_eligible(keys) == 0 || ranking_store(shard)->state(shard) == RANKING_STORE_MOVING);
}

/* Replaces *best if the search finds an entry of this class with a higher rank. */
static void search_compare(struct search *search, enum keyspace_class class, struct ranking_choice *best) {
    struct evict_pool *pool = &search->shard->eviction->ranking->pools[class];
    search->source.class = class;
    struct evict_victim victim = evict_pool_peek(pool, &search->source);
    if (victim.score > best->victim.score)
        *best = (struct ranking_choice){.victim = victim, .pool = pool};
}

struct ranking_choice ranking_peek(struct shard *shard, const struct evict_source *keys) {
    struct ranking *ranking = shard->eviction->ranking;
    struct engine *engine = &shard->engine;
    enum ranking_store_state state = ranking->store->state(shard);
    bool must_move = ranking_must_move(shard, keys);
    struct ranking_choice best = {.pool = &ranking->pools[KEYSPACE_MOVABLE], .is_move = true};
    if (state == RANKING_STORE_READY)
        best.victim =
            peek_movable(shard, engine, best.pool, must_move ? SHORT_OF_VALUE_RAM : SHORT_OF_KEY_RAM);
    best.victim.score += must_move ? RANKING_BEFORE_EVICTIONS : 0;
    if (must_move || keys == NULL)
        return best;
    struct search search = {.source = *keys,
                            .shard = shard,
                            .engine = engine,
                            .shortage = state == RANKING_STORE_FULL ? SHORT_OF_STORE : SHORT_OF_KEY_RAM};
    search.source.score = search_rank;
    search_compare(&search, KEYSPACE_PLAIN, &best);
    if (!ranking->is_within_share[KEYSPACE_FIXED]) /* I2 */
        search_compare(&search, KEYSPACE_FIXED, &best);
    if (state > RANKING_STORE_BUSY)
        search_compare(&search, state == RANKING_STORE_FULL ? KEYSPACE_COLD : KEYSPACE_MOVABLE, &best);
    best.is_move = state == RANKING_STORE_READY && best.victim.entry != NULL &&
                   keyspace_tier_is_movable(&engine->tier->keyspace, best.victim.entry);
    return best;
}

/* ---- the ranks of stubs ---- */

uint64_t ranking_of_stub(const struct shard *shard, const struct entry *stub, uint64_t hash) {
    return rank_of(stub, &shard->engine.evict, gain_in_full_store(&shard->engine, stub)) ^
           (hash & RANK_TIE_MASK);
}

struct stub_sample {
    uint64_t rank;
    double bytes; /* of the cold values for which it stands */
};

struct stub_survey {
    struct shard *shard;
    struct evict_source source;
    struct DYNARRAY(struct stub_sample) samples;
    double bytes;
};

static void survey_add(void *ctx, const struct entry *e, double keys) {
    struct stub_survey *survey = ctx;
    const struct keyspace_tier *tier = &survey->shard->engine.tier->keyspace;
    double bytes = keys * (double)keyspace_tier_cold_bytes(tier, e);
    if (bytes == 0 || keyspace_tier_class(tier, e) != survey->source.class)
        return;
    DYNARRAY_PUSH(
        &survey->samples,
        (struct stub_sample){ranking_of_stub(survey->shard, e, rng_next(survey->source.rng)), bytes});
    survey->bytes += bytes;
}

static int sample_compare(const void *a, const void *b) {
    uint64_t x = ((const struct stub_sample *)a)->rank, y = ((const struct stub_sample *)b)->rank;
    return (x > y) - (x < y);
}

uint64_t ranking_stub_quantile(struct shard *shard, const struct evict_source *keys, double fraction) {
    struct stub_survey survey = {.shard = shard, .source = *keys};
    for (unsigned i = 0; i < 2 * QUANTILE_BATCHES; i++) {
        survey.source.class = i % 2 == 0 ? KEYSPACE_PLAIN : KEYSPACE_COLD;
        evict_pool_survey(&shard->eviction->ranking->pools[survey.source.class], &survey.source, survey_add,
                          &survey);
    }
    if (survey.samples.count == 0)
        return UINT64_MAX;
    qsort(survey.samples.items, survey.samples.count, sizeof(struct stub_sample), sample_compare);
    const struct stub_sample *sample = survey.samples.items;
    for (double left = fraction * survey.bytes;
         left > sample->bytes && sample < &DYNARRAY_LAST(&survey.samples); sample++)
        left -= sample->bytes;
    uint64_t rank = sample->rank;
    DYNARRAY_DEINIT(&survey.samples);
    return rank;
}
