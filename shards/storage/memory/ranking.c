/* ranking.c: samples the classes of entries that can relieve a shortage, and ranks them.
 *
 *   what is short     when                                 sampled                 an entry counts with
 *   RAM for plain     compressible values exceed their     compressible values     the gain of compressing it
 *   values            share
 *   RAM for values    movable values exceed their share    movable values          the gain of its move
 *   RAM for keys      they do not                          all keys, and movable   its RAM, but see I1
 *   the store         it is full                           all keys, large stubs   its RAM and its cold value
 *
 * A policy cannot tell a thousand hits a second from one. Ranked by their bytes, the hottest large values would
 * therefore leave RAM before unused small keys. So the movable and the fixed values each have a *share* of the RAM.
 * Compressible values have half of that of the movable ones, or all of it on a server without a store.
 *
 * The movable values' share is a sixth of the RAM, and that of the fixed ones a third. So a few large streams do not
 * cost the cold keys their place. Of two values that are used equally often, the larger goes first: one of 100 KB
 * that was unused for a minute ranks like one of 1 KB that was unused for 15.
 *
 *   I1  A value of a class that is within its share counts only with its key. It leaves if it is colder than the keys
 *       that would be evicted for it.
 *   I2  Fixed values beyond their share count with all their bytes, and are sampled too. So they cannot push out the
 *       stubs, each of which frees very little.
 *   I3  Movable values claim their share only while other data takes half of the RAM. Otherwise buffers that fill the
 *       RAM for a moment would cause evictions. Those that should stay come on top of the share, or a large collection
 *       that is in constant use would move after each command.
 *   I4  eviction_shared.class_bytes is the sum of the shards' published_bytes. It is a hint, and orders nothing. In
 *       the place of KEYSPACE_COLD, it has the bytes of all values in the store.
 *   I5  Compressible values win their share only from new writes. While a shard owes bytes, as for promotions or after
 *       a load, it compresses within the share too.
 *
 * The price of a hit grows with the size of the value, so one of 5 MB is evicted 17 times sooner than one of 1 KB, and
 * not 5,000 times. */
#include "shards/storage/memory/ranking.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/config_db_limits.h"
#include "core/config/sections/compression.h"
#include "core/config/sections/memory.h"
#include "core/exec/cold.h"
#include "core/exec/databases.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"

#include <stdlib.h>

#define RANK_MAX 0x1p62

enum {
    RANK_SCALE = 1 << 16,
    RANK_TIE_MASK = 0xff,
    MOVABLE_SHARE_DIVISOR = 6,
    FIXED_SHARE_DIVISOR = 3,
    SLOT_BYTES = 8, /* of a key in the hash table */
    QUANTILE_BATCHES = 4,
    EXPANSION_PRICE_BYTES = 512, /* like RANKING_PRICE_BYTES, for a hit that expands a value */
    EXPANSION_STALL_BYTES =
        64 << 10, /* a hit on a value of this size has twice that price, because other clients wait */
};

struct ranking {
    const struct ranking_store *store; /* may be NULL */
    ranking_compress_fn *compress;     /* may be NULL */
    struct evict_pool pools[KEYSPACE_CLASS_COUNT];
    int64_t published_bytes[KEYSPACE_CLASS_COUNT]; /* I4 */
    bool is_within_share[KEYSPACE_CLASS_COUNT];    /* as of the last ranking_publish */
    uint64_t compressible_bytes;                   /* of all shards, likewise */
    size_t owed_bytes;                             /* I5 */
};

static struct ranking *ranking_open(struct eviction *eviction) {
    if (eviction->ranking == NULL)
        eviction->ranking = mem_zalloc(sizeof(struct ranking));
    return eviction->ranking;
}

void ranking_set_store(struct shard *shard, const struct ranking_store *store) {
    MEMORY_LIMITS_FOR_EACH (eviction, shard)
        ranking_open(eviction)->store = store;
}

void ranking_set_compressor(struct eviction *eviction, ranking_compress_fn *compress) {
    ranking_open(eviction)->compress = compress;
    if (compress == NULL && ranking_store(eviction) == NULL)
        ranking_close(eviction);
}

void ranking_copy_steps(struct eviction *eviction, const struct eviction *from) {
    ranking_open(eviction)->store = ranking_store(from);
    ranking_set_compressor(eviction, from->ranking != NULL ? from->ranking->compress : NULL);
}

void ranking_close(struct eviction *eviction) {
    struct ranking *ranking = eviction->ranking;
    for (unsigned i = 0; ranking != NULL && i < KEYSPACE_CLASS_COUNT; i++) {
        evict_pool_deinit(&ranking->pools[i]);
        atomic_fetch_sub_explicit(&eviction->shared->class_bytes[i], ranking->published_bytes[i],
                                  memory_order_relaxed); /* I4 */
    }
    mem_free(ranking);
    eviction->ranking = NULL;
}

void ranking_tick(struct eviction *eviction) {
    for (unsigned i = 0; eviction->ranking != NULL && i < KEYSPACE_CLASS_COUNT; i++)
        evict_pool_advance(&eviction->ranking->pools[i], eviction->rules, EVICT_POOL_MAX);
}

const struct ranking_store *ranking_store(const struct eviction *eviction) {
    return eviction->ranking != NULL ? eviction->ranking->store : NULL;
}

void ranking_owe(struct eviction *eviction, size_t bytes) {
    struct ranking *ranking = eviction->ranking;
    if (ranking != NULL)
        ranking->owed_bytes += MIN_OF(bytes, SIZE_MAX - ranking->owed_bytes);
}

void ranking_forgive(struct eviction *eviction) {
    if (eviction->ranking != NULL)
        eviction->ranking->owed_bytes = 0;
}

/* Returns the bytes of a class on all shards. */
static int64_t publish_class(struct eviction *eviction, enum keyspace_class class) {
    struct ranking *ranking = eviction->ranking;
    const struct keyspace_totals *totals = eviction_totals(eviction);
    struct keyspace_amount own = class == KEYSPACE_COLD
                                     ? (struct keyspace_amount){.bytes = totals->flash_bytes}
                                     : totals->classes[class];
    _Atomic int64_t *sum = &eviction->shared->class_bytes[class];
    if (class == KEYSPACE_MOVABLE) /* I3 */
        own.bytes -= MIN_OF(own.bytes, eviction->store.staying_bytes);
    int64_t change = (int64_t)(own.bytes + own.count * SLOT_BYTES) - ranking->published_bytes[class];
    int64_t bytes = atomic_load_explicit(sum, memory_order_relaxed) + change;
    if ((uint64_t)llabs(change) > eviction->slack_bytes) {
        atomic_fetch_add_explicit(sum, change, memory_order_relaxed); /* I4 */
        ranking->published_bytes[class] += change;
    }
    return MAX_OF(bytes, 0);
}

void ranking_publish(struct eviction *eviction) {
    struct ranking *ranking = eviction->ranking;
    int64_t ram = (int64_t)eviction_capacity_bytes(eviction);
    int64_t compressible = publish_class(eviction, KEYSPACE_COMPRESSIBLE),
            share = ram / MOVABLE_SHARE_DIVISOR;
    ranking->compressible_bytes = (uint64_t)compressible;
    ranking->is_within_share[KEYSPACE_COMPRESSIBLE] = compressible < share;
    if (ranking->store == NULL)
        return;
    int64_t movable = publish_class(eviction, KEYSPACE_MOVABLE),
            fixed = publish_class(eviction, KEYSPACE_FIXED);
    (void)publish_class(eviction, KEYSPACE_COLD);
    int64_t others = publish_class(eviction, KEYSPACE_PLAIN) + fixed;
    ranking->is_within_share[KEYSPACE_FIXED] = fixed < ram / FIXED_SHARE_DIVISOR;
    ranking->is_within_share[KEYSPACE_MOVABLE] = movable + compressible < share && others > ram / 2; /* I3 */
    ranking->is_within_share[KEYSPACE_COMPRESSIBLE] =
        compressible < share / 2 && others + movable > ram / 2; /* I3 */
}

uint64_t ranking_compressible_bytes(const struct eviction *eviction) {
    return eviction->ranking->compressible_bytes;
}

uint64_t ranking_store_share(const struct eviction *eviction) {
    uint64_t capacity = eviction->ranking->store->capacity_bytes(eviction->shard);
    return (uint64_t)((double)capacity * memory_limits_fraction(eviction));
}

uint64_t ranking_stored_bytes(const struct eviction *eviction) {
    int64_t bytes = atomic_load_explicit(&eviction->shared->class_bytes[KEYSPACE_COLD], memory_order_relaxed);
    return (uint64_t)MAX_OF(bytes, 0);
}

/* ---- ranks ---- */

enum shortage { SHORT_OF_PLAIN_RAM, SHORT_OF_VALUE_RAM, SHORT_OF_KEY_RAM, SHORT_OF_STORE };

/* The search in one class. It points into itself. */
struct search {
    struct evict_source source;
    struct evict_rules rules;
    struct eviction *eviction;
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

static double gain_of_compressing(const struct entry *e) {
    double bytes = (double)entry_bytes(e);
    return bytes / ((1 + bytes / EXPANSION_PRICE_BYTES) * (1 + bytes / EXPANSION_STALL_BYTES));
}

static double search_gain(const struct search *search, int db, const struct entry *e) {
    const struct ranking *ranking = search->eviction->ranking;
    if (search->shortage == SHORT_OF_PLAIN_RAM)
        return gain_of_compressing(e);
    if (search->shortage == SHORT_OF_VALUE_RAM)
        return ranking->store->gain(search->eviction->shard, search->engine, db, e);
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

/* Any value may move or be compressed, so a volatile policy acts as its allkeys form. A policy that ignores use acts as
 * LRU. */
static struct evict_rules rules_for_values(const struct evict_rules *of_keys) {
    struct evict_rules rules = *of_keys;
    rules.includes_blessed = true;
    if (rules.policy != EVICT_ALLKEYS_AUTO)
        rules.policy = evict_policy_is_lfu(rules.policy) ? EVICT_ALLKEYS_LFU : EVICT_ALLKEYS_LRU;
    return rules;
}

/* ---- searching ---- */

/* A move has no effect to order, so the shard lock does not matter. A task may point into a locked key's value, so the
 * store holds that too. */
static bool move_is_locked(const void *ctx, uint64_t hash) {
    const struct shard *shard = ctx;
    return ranking_store(shard->eviction)->is_held(shard, hash);
}

bool ranking_is_in_use(const struct shard *shard, uint64_t hash) {
    return !key_locks_is_empty(&shard->locks) &&
           (key_locks_has_queue(&shard->locks, hash) || busy_interrupts_command(shard));
}

static bool compression_is_locked(const void *shard, uint64_t hash) {
    return ranking_is_in_use(shard, hash);
}

/* Finds the best value among the keys of search->source. */
static struct evict_victim search_value(struct search *search, struct evict_pool *pool) {
    bool is_plain = search->shortage == SHORT_OF_PLAIN_RAM;
    struct evict_source *source = &search->source;
    search->rules = rules_for_values(source->rules);
    source->rules = &search->rules;
    source->is_locked = is_plain ? compression_is_locked : move_is_locked;
    source->score = search_rank;
    source->class = is_plain ? KEYSPACE_COMPRESSIBLE : KEYSPACE_MOVABLE;
    source->skipped_slots = NULL;
    return evict_pool_peek(pool, source);
}

static struct evict_victim peek_value(struct eviction *eviction, enum keyspace_class class,
                                      enum shortage shortage) {
    struct search search = {.source = eviction_victim_source(eviction),
                            .eviction = eviction,
                            .engine = &eviction->shard->engine,
                            .shortage = shortage};
    return search_value(&search, &eviction->ranking->pools[class]);
}

bool ranking_finds_movable(struct eviction *eviction) {
    return peek_value(eviction, KEYSPACE_MOVABLE, SHORT_OF_VALUE_RAM).entry != NULL;
}

/* Among the limited databases with compressible values, the one that is fullest, judged by this shard's part. Returns
 * EVICTION_SERVER instead if that is within its limit, and the databases without a limit have such values. */
static int fullest_db(const struct engine *engine, double *fill_out) {
    const struct config_db_limits *limits = &config_memory(engine->config)->db_maxmemory;
    *fill_out = engine->databases->unlimited.classes[KEYSPACE_COMPRESSIBLE].count != 0 ? 1 : 0;
    int result = EVICTION_SERVER;
    for (const struct config_db_limit *limit = limits->items; limit != limits->items + limits->count;
         limit++) {
        const struct keyspace *ks = limit->db < engine->db_end ? engine->dbs[limit->db] : NULL;
        struct keyspace_totals totals;
        if (ks == NULL)
            continue;
        keyspace_own_totals(ks, &totals);
        double fill =
            (double)databases_used_bytes(engine, limit->db) * engine->shard_count / (double)limit->bytes;
        if (totals.classes[KEYSPACE_COMPRESSIBLE].count != 0 && fill > *fill_out) {
            *fill_out = fill;
            result = limit->db;
        }
    }
    return result;
}

double ranking_compressible_fill(const struct engine *engine) {
    double fill;
    (void)fullest_db(engine, &fill);
    return fill;
}

static struct evict_victim pop_value(struct shard *shard, struct engine *engine, int db,
                                     struct evict_pool *pool, enum shortage shortage) {
    struct search search = {.source = {.dbs = engine->dbs,
                                       .db_count = engine->db_end,
                                       .group = &engine->databases->unlimited,
                                       .totals = &engine->databases->unlimited,
                                       .rules = &engine->evict,
                                       .rng = &engine->rng,
                                       .ctx = shard},
                            .eviction = shard->eviction,
                            .engine = engine,
                            .shortage = shortage};
    struct keyspace_totals totals;
    if (db != EVICTION_SERVER) {
        keyspace_own_totals(engine->dbs[db], &totals);
        search.source.first_db = db;
        search.source.db_count = db + 1;
        search.source.group = databases_group(engine, db);
        search.source.totals = &totals;
        search.source.rules = databases_rules(engine, db);
    }
    struct evict_victim victim = search_value(&search, pool);
    if (victim.entry != NULL)
        evict_pool_pop(pool, &search.rules);
    return victim;
}

struct evict_victim ranking_pop_compressible(struct shard *shard, struct engine *engine,
                                             struct evict_pool *pool) {
    double fill;
    return pop_value(shard, engine, fullest_db(engine, &fill), pool, SHORT_OF_PLAIN_RAM);
}

struct evict_victim ranking_pop_movable(struct eviction *eviction, struct engine *engine,
                                        struct evict_pool *pool) {
    return pop_value(eviction->shard, engine, eviction->db, pool, SHORT_OF_VALUE_RAM);
}

bool ranking_can_move(struct eviction *eviction) {
    return ranking_store(eviction) != NULL && ranking_store(eviction)->state(eviction) <= RANKING_STORE_BUSY;
}

static bool can_compress(struct eviction *eviction) {
    return eviction_totals(eviction)->classes[KEYSPACE_COMPRESSIBLE].count != 0 &&
           eviction->ranking->compress != NULL;
}

bool ranking_can_keep_keys(struct eviction *eviction) {
    return can_compress(eviction) || ranking_can_move(eviction);
}

/* While compression is off, the step only makes a value movable, unless memory is far above its limit. */
static bool must_compress(struct eviction *eviction, const struct evict_source *keys) {
    const struct ranking *ranking = eviction->ranking;
    return can_compress(eviction) &&
           (!ranking->is_within_share[KEYSPACE_COMPRESSIBLE] || ranking->owed_bytes != 0 || /* I5 */
            !config_compression(eviction->shard->engine.config)->compression_enabled ||
            ((keys == NULL || evict_pool_eligible(keys) == 0) && !ranking_can_move(eviction)));
}

static bool must_move(struct eviction *eviction, const struct evict_source *keys) {
    return ranking_can_move(eviction) && (!eviction->ranking->is_within_share[KEYSPACE_MOVABLE] ||
                                          keys == NULL || evict_pool_eligible(keys) == 0 ||
                                          ranking_store(eviction)->state(eviction) == RANKING_STORE_MOVING);
}

bool ranking_must_keep_keys(struct eviction *eviction, const struct evict_source *keys) {
    return must_compress(eviction, keys) || must_move(eviction, keys);
}

/* Replaces *best if the search finds an entry of this class with a higher rank. */
static void search_compare(struct search *search, enum keyspace_class class, struct ranking_choice *best) {
    struct evict_pool *pool = &search->eviction->ranking->pools[class];
    search->source.class = class;
    struct evict_victim victim = evict_pool_peek(pool, &search->source);
    if (victim.score > best->victim.score)
        *best = (struct ranking_choice){.victim = victim, .pool = pool};
}

static enum ranking_step step_of(const struct engine *engine, const struct entry *e,
                                 enum ranking_store_state state) {
    if (e != NULL && entry_is_compressible(e) && state != RANKING_STORE_FULL)
        return RANKING_COMPRESS;
    return e != NULL && state == RANKING_STORE_READY && keyspace_tier_is_movable(&engine->tier->keyspace, e)
               ? RANKING_MOVE
               : RANKING_EVICT;
}

static struct ranking_choice peek_with_store(struct eviction *eviction, const struct evict_source *keys) {
    struct ranking *ranking = eviction->ranking;
    struct engine *engine = &eviction->shard->engine;
    enum ranking_store_state state = ranking->store->state(eviction);
    bool is_move_due = must_move(eviction, keys);
    struct ranking_choice best = {.pool = &ranking->pools[KEYSPACE_MOVABLE], .step = RANKING_MOVE};
    if (state == RANKING_STORE_READY)
        best.victim =
            peek_value(eviction, KEYSPACE_MOVABLE, is_move_due ? SHORT_OF_VALUE_RAM : SHORT_OF_KEY_RAM);
    best.victim.score += is_move_due ? RANKING_BEFORE_EVICTIONS : 0;
    if (is_move_due || keys == NULL)
        return best;
    struct search search = {.source = *keys,
                            .eviction = eviction,
                            .engine = engine,
                            .shortage = state == RANKING_STORE_FULL ? SHORT_OF_STORE : SHORT_OF_KEY_RAM};
    search.source.score = search_rank;
    search_compare(&search, KEYSPACE_PLAIN, &best);
    if (!ranking->is_within_share[KEYSPACE_FIXED]) /* I2 */
        search_compare(&search, KEYSPACE_FIXED, &best);
    if (state > RANKING_STORE_BUSY)
        search_compare(&search, state == RANKING_STORE_FULL ? KEYSPACE_COLD : KEYSPACE_MOVABLE, &best);
    best.step = step_of(engine, best.victim.entry, state);
    return best;
}

struct ranking_choice ranking_peek(struct eviction *eviction, const struct evict_source *keys) {
    struct ranking_choice best = {.pool = &eviction->ranking->pools[KEYSPACE_COMPRESSIBLE],
                                  .step = RANKING_COMPRESS};
    if (must_compress(eviction, keys) &&
        (best.victim = peek_value(eviction, KEYSPACE_COMPRESSIBLE, SHORT_OF_PLAIN_RAM)).entry != NULL) {
        best.victim.score += RANKING_BEFORE_EVICTIONS;
        return best;
    }
    if (ranking_store(eviction) != NULL)
        return peek_with_store(eviction, keys);
    best = (struct ranking_choice){.pool = &eviction->pool};
    if (keys != NULL)
        best.victim = evict_pool_peek(best.pool, keys);
    return best;
}

static bool search_is_stored(const struct search *search, const struct entry *e) {
    return keyspace_tier_cold_bytes(&search->engine->tier->keyspace, e) != 0;
}

static uint64_t search_rank_stored(const struct evict_source *source, int db, const struct entry *e) {
    return 1 + (search_is_stored((const struct search *)source, e) ? search_rank(source, db, e) : 0);
}

struct evict_victim ranking_pop_stored(struct eviction *eviction, bool takes_any) {
    struct search search = {.source = eviction_victim_source(eviction),
                            .rules = takes_any ? rules_for_values(eviction->rules) : *eviction->rules,
                            .eviction = eviction,
                            .engine = &eviction->shard->engine,
                            .shortage = SHORT_OF_STORE};
    search.source.rules = &search.rules;
    search.source.score = search_rank_stored;
    struct ranking_choice best = {0};
    search_compare(&search, KEYSPACE_PLAIN, &best);
    search_compare(&search, KEYSPACE_COLD, &best);
    if (best.victim.entry == NULL)
        return best.victim;
    evict_pool_pop(best.pool, &search.rules);
    return search_is_stored(&search, best.victim.entry) ? best.victim : (struct evict_victim){0};
}

unsigned ranking_take_step(struct eviction *eviction, const struct ranking_choice *choice) {
    struct ranking *ranking = eviction->ranking;
    if (choice->step == RANKING_MOVE)
        return ranking->store->move(eviction, &choice->victim);
    int64_t used = eviction_used_bytes(eviction);
    unsigned work = ranking->compress(eviction->shard, &choice->victim);
    ranking->owed_bytes -=
        MIN_OF(ranking->owed_bytes, (size_t)MAX_OF(used - eviction_used_bytes(eviction), 0));
    return work;
}

/* ---- the ranks of stubs ---- */

uint64_t ranking_of_stub(const struct eviction *eviction, const struct entry *stub, uint64_t hash) {
    return rank_of(stub, eviction->rules, gain_in_full_store(&eviction->shard->engine, stub)) ^
           (hash & RANK_TIE_MASK);
}

struct stub_sample {
    uint64_t rank;
    double bytes; /* of the cold values for which it stands */
};

struct stub_survey {
    const struct eviction *eviction;
    struct evict_source source;
    struct DYNARRAY(struct stub_sample) samples;
    double bytes;
};

static void survey_add(void *ctx, const struct entry *e, double keys) {
    struct stub_survey *survey = ctx;
    const struct keyspace_tier *tier = &survey->eviction->shard->engine.tier->keyspace;
    double bytes = keys * (double)keyspace_tier_cold_bytes(tier, e);
    if (bytes == 0 || keyspace_tier_class(tier, e) != survey->source.class)
        return;
    DYNARRAY_PUSH(
        &survey->samples,
        (struct stub_sample){ranking_of_stub(survey->eviction, e, rng_next(survey->source.rng)), bytes});
    survey->bytes += bytes;
}

static int sample_compare(const void *a, const void *b) {
    uint64_t x = ((const struct stub_sample *)a)->rank, y = ((const struct stub_sample *)b)->rank;
    return (x > y) - (x < y);
}

uint64_t ranking_stub_quantile(struct eviction *eviction, double fraction) {
    struct stub_survey survey = {.eviction = eviction, .source = eviction_victim_source(eviction)};
    for (unsigned i = 0; i < 2 * QUANTILE_BATCHES; i++) {
        survey.source.class = i % 2 == 0 ? KEYSPACE_PLAIN : KEYSPACE_COLD;
        evict_pool_survey(&eviction->ranking->pools[survey.source.class], &survey.source, survey_add,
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
