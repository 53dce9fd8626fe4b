/* evict_pool.c: sampling and the candidate pool.
 *
 * An exact LRU list would cost 16 bytes per key and two neighbour writes per access. The best of five random keys is
 * usually among the oldest fifth, and keeping the best candidates across evictions gets close to the exact order.
 *
 * In a large table each sample costs two cache misses. So a batch of about 40 keys, the contents of five random
 * buckets, is prefetched together and serves the next eight evictions. Databases contribute to a batch in proportion to
 * their keys, so keys with equal scores have equal chances.
 *
 * I1  The pool is sorted by ascending score. Among equal scores, the earliest sample is evicted first.
 * I2  A candidate may have been deleted, moved, locked or accessed since it was sampled, or sampled twice. It is looked
 *     up and rescored before eviction, and discarded if its score fell.
 * I3  Counting the keys of every database for each batch would make a write slower with each tenant. So the counts are
 *     reused for as many samples as there are databases, or until the number of keys has changed by an eighth.
 * I4  The chance of a key does not depend on its slot in a bucket. Keys keep their slots, so those in a slot that is
 *     passed over would never be evicted or spilled.
 *
 * A source with a class is sampled through size_index.h instead, and its keys are counted with their chances there.
 *
 * If two keys have the same hash, either may be evicted. */
#include "core/keyspace/evict_pool.h"
#include "core/base/slot_set.h"

#include "core/keyspace/keyspace_internal.h"
#include "core/keyspace/keyspace_tier.h"

enum {
    POOL_TRIES_MAX = 8,         /* attempts to find an unlocked key before giving up */
    POOL_BATCH = 32,            /* keys per batch, unless it consists of whole buckets */
    POOL_BY_BUCKETS_MIN = 64,   /* sample whole buckets if at least this many keys are eligible, */
    POOL_BY_BUCKETS_SHARE = 16, /* and if the eligible keys are at least 1/16 of all keys */
    /* Allkeys-auto samples twice as much, because its best victims are often rare. */
    POOL_AUTO_FACTOR = 2,
    POOL_DRIFT_DIVISOR = 8, /* I3 */
};

struct sample {
    struct entry *entry;
    int db;
};

static bool skips_blessed(const struct evict_source *source) {
    return UNLIKELY(source->totals->blessed != 0) && !source->rules->includes_blessed;
}

static bool has_class(const struct evict_source *source) {
    return UNLIKELY(source->class != KEYSPACE_PLAIN);
}

static struct size_draw draw_of(const struct evict_source *source) {
    struct keyspace_amount all = source->totals->classes[source->class];
    return (struct size_draw){source->class, all.count != 0 ? all.bytes / all.count : 0, source->rng};
}

/* The keyspace of a database, or NULL if it has none or is not part of the source. */
static const struct keyspace *keyspace_of(const struct evict_source *source, int db) {
    const struct keyspace *ks = source->dbs[db];
    return ks != NULL && (source->group == NULL || ks->totals == source->group) ? ks : NULL;
}

static size_t eligible_in(const struct evict_source *source, int db) {
    const struct keyspace *ks = keyspace_of(source, db);
    if (ks == NULL || source->rules->policy == EVICT_NOEVICTION)
        return 0;
    if (has_class(source))
        return ks->sizes != NULL ? size_index_weight(ks->sizes, draw_of(source)) : 0;
    bool is_volatile = evict_policy_is_volatile(source->rules->policy);
    if (skips_blessed(source))
        return is_volatile ? ks->expiring - ks->blessed_expiring : ks->count - ks->blessed;
    return is_volatile ? ks->expiring : ks->count;
}

ATTR_LINK_INLINE size_t evict_pool_eligible(const struct evict_source *source) {
    if (source->rules->policy == EVICT_NOEVICTION)
        return 0;
    const struct keyspace_totals *totals = source->totals;
    bool is_volatile = evict_policy_is_volatile(source->rules->policy);
    if (skips_blessed(source))
        return is_volatile ? totals->expiring - totals->blessed_expiring : totals->count - totals->blessed;
    return is_volatile ? totals->expiring : totals->count;
}

/* The sum of eligible_in. */
static size_t eligible_in_all(const struct evict_source *source) {
    const struct keyspace_amount *all = &source->totals->classes[source->class];
    size_t keys = evict_pool_eligible(source);
    return has_class(source) && keys != 0 ? all->bytes + all->count * draw_of(source).mean_bytes : keys;
}

void evict_pool_deinit(struct evict_pool *pool) {
    DYNARRAY_DEINIT(&pool->shares);
}

/* Moves the eligible entries to the front, and returns their number. */
static unsigned keep_eligible(const struct evict_rules *rules, struct entry **entries, unsigned count) {
    unsigned kept = 0;
    for (unsigned i = 0; i < count; i++)
        if (evict_is_eligible(entries[i], rules))
            entries[kept++] = entries[i];
    return kept;
}

/* Draws `count` keys of the source's class from a database that has some, and keeps the eligible ones. */
ATTR_NOINLINE static unsigned sample_class(const struct evict_source *source, int db, unsigned count,
                                           struct sample *samples_out) {
    struct entry *entries[KEYSPACE_SAMPLE_MAX];
    count = keep_eligible(source->rules, entries,
                          keyspace_tier__sample(source->dbs[db], draw_of(source), count, entries));
    for (unsigned i = 0; i < count; i++)
        samples_out[i] = (struct sample){entries[i], db};
    return count;
}

/* Samples between `least` and `most` eligible keys of a database that has some. If it has fewer than `least`, the
 * result may be just those. */
static unsigned sample_db(const struct evict_source *source, int db, unsigned least, unsigned most,
                          struct sample *samples_out) {
    if (has_class(source))
        return sample_class(source, db, least, samples_out);
    const struct keyspace *ks = source->dbs[db];
    bool is_volatile = evict_policy_is_volatile(source->rules->policy);
    size_t eligible = eligible_in(source, db);
    bool has_blessed = skips_blessed(source) && ks->blessed != 0;
    bool must_filter = has_blessed || is_volatile; /* an expiring entry may have only field TTLs */
    bool is_by_buckets = eligible >= POOL_BY_BUCKETS_MIN && eligible >= ks->count / POOL_BY_BUCKETS_SHARE;
    unsigned count = 0;
    while (count < least) {
        struct entry *entries[KEYSPACE_SAMPLE_MAX];
        unsigned before = count;
        unsigned found = is_by_buckets ? keyspace__sample(ks, source->rng, is_volatile, entries) : 0;
        if (must_filter)
            found = keep_eligible(source->rules, entries, found);
        /* I4: the last entries may not fit, and they lose ties. */
        unsigned first = found != 0 ? (unsigned)rng_below(source->rng, found) : 0;
        for (unsigned i = first; i < first + found && count < most; i++)
            samples_out[count++] = (struct sample){entries[i < found ? i : i - found], db};
        if (count == before && has_blessed) {
            found = keyspace_blessed__sample_others(ks, source->rng, is_volatile, least - count, entries);
            for (unsigned i = 0; i < found; i++)
                samples_out[count++] = (struct sample){entries[i], db};
            break;
        }
        if (count == before)
            samples_out[count++] = (struct sample){is_volatile ? keyspace_random_expiring(ks, source->rng)
                                                               : keyspace_random(ks, source->rng),
                                                   db};
    }
    return count;
}

/* Fills pool->shares (I3). There must be an eligible key. */
static void count_shares(struct evict_pool *pool, const struct evict_source *source) {
    pool->shares.count = 0;
    pool->shares_samples_left = source->db_count - source->first_db;
    for (struct evict_share share = {.db = source->first_db}; share.db < source->db_count; share.db++) {
        size_t keys = eligible_in(source, share.db);
        share.end += keys;
        if (keys != 0)
            DYNARRAY_PUSH(&pool->shares, share);
    }
    must(pool->shares.count != 0);
}

static const struct evict_share *last_share(const struct evict_pool *pool) {
    return &DYNARRAY_LAST(&pool->shares);
}

/* The share that contains the eligible key with this number; see struct evict_share. */
static const struct evict_share *find_share(const struct evict_pool *pool, uint64_t number) {
    const struct evict_share *low = pool->shares.items, *high = last_share(pool);
    while (low < high) {
        const struct evict_share *middle = low + (high - low) / 2;
        if (middle->end <= number)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Samples POOL_BATCH keys, from each database in proportion to its share. The proportions come from POOL_BATCH evenly
 * spaced key numbers with a random offset. May return 0 if the shares are out of date. */
static unsigned sample_shares(const struct evict_pool *pool, const struct evict_source *source,
                              struct sample samples_out[KEYSPACE_SAMPLE_MAX]) {
    uint64_t total = last_share(pool)->end, offset = rng_below(source->rng, total);
    unsigned count = 0;
    for (unsigned i = 0, next; i < POOL_BATCH; i = next) {
        const struct evict_share *share = find_share(pool, (offset + i * total) / POOL_BATCH);
        next = (unsigned)((share->end * POOL_BATCH - offset + total - 1) / total);
        if (eligible_in(source, share->db) != 0)
            count += sample_db(source, share->db, next - i, next - i, samples_out + count);
    }
    return count;
}

/* Samples a batch, which without a class has at least one key. `eligible` is eligible_in_all, and must not be 0. */
static unsigned sample_batch(struct evict_pool *pool, const struct evict_source *source, size_t eligible,
                             struct sample samples_out[KEYSPACE_SAMPLE_MAX]) {
    pool->shares_samples_left -= POOL_BATCH;
    if (pool->shares_samples_left <= 0) /* I3 */
        count_shares(pool, source);
    if (eligible_in(source, last_share(pool)->db) == eligible)
        return sample_db(source, last_share(pool)->db, POOL_BATCH / 2, KEYSPACE_SAMPLE_MAX, samples_out);
    uint64_t total = last_share(pool)->end;
    bool is_current = (eligible > total ? eligible - total : total - eligible) <= total / POOL_DRIFT_DIVISOR;
    unsigned count = is_current ? sample_shares(pool, source, samples_out) : 0;
    if (count == 0) {
        count_shares(pool, source);
        count = sample_shares(pool, source, samples_out);
    }
    for (unsigned i = 1; i < count; i++) { /* order decides ties, so shuffle */
        struct sample *other = &samples_out[rng_below(source->rng, i + 1)], moved = *other;
        *other = samples_out[i];
        samples_out[i] = moved;
    }
    return count;
}

static bool is_locked(const struct evict_source *source, uint64_t hash) {
    return source->is_locked != NULL && source->is_locked(source->ctx, hash);
}

static inline uint64_t score_of(const struct evict_source *source, int db, const struct entry *e) {
    return UNLIKELY(source->score != NULL) ? source->score(source, db, e) : evict_score(e, source->rules);
}

static bool pool_has(const struct evict_pool *pool, int db, uint64_t hash) {
    for (uint32_t i = 0; i < pool->count; i++)
        if (pool->best[i].hash == hash && pool->best[i].db == db)
            return true;
    return false;
}

static bool is_in_skipped_slot(const struct evict_source *source, const struct entry *e) {
    return source->skipped_slots != NULL && e != NULL &&
           slot_set_has(source->skipped_slots, keyhash_slot(entry_key(e)));
}

/* Inserts a candidate (I1). In a full pool it replaces the worst one. */
static void pool_add(struct evict_pool *pool, struct evict_candidate candidate) {
    uint32_t at = 0;
    if (pool->count == EVICT_POOL_MAX) {
        for (; at + 1 < EVICT_POOL_MAX && pool->best[at + 1].score < candidate.score; at++)
            pool->best[at] = pool->best[at + 1];
    } else {
        for (at = pool->count++; at > 0 && pool->best[at - 1].score >= candidate.score; at--)
            pool->best[at] = pool->best[at - 1];
    }
    pool->best[at] = candidate;
    dcheck(at == 0 || pool->best[at - 1].score < candidate.score); /* I1 */
}

static uint64_t samples_per_eviction(const struct evict_rules *rules) {
    return (uint64_t)rules->samples * (rules->policy == EVICT_ALLKEYS_AUTO ? POOL_AUTO_FACTOR : 1);
}

/* Samples a batch of keys and adds the best to the pool. Returns false if no key is eligible. */
static bool pool_add_batch(struct evict_pool *pool, const struct evict_source *source) {
    size_t eligible = eligible_in_all(source);
    if (eligible == 0)
        return false;
    struct sample samples[KEYSPACE_SAMPLE_MAX];
    unsigned count = sample_batch(pool, source, eligible, samples);
    pool->sampled += count != 0 ? count : POOL_BATCH;
    if (skips_blessed(source) && count >= eligible) /* another search would only find the same few keys */
        pool->sampled += samples_per_eviction(source->rules);
    for (unsigned i = 0; i < count; i++) {
        uint64_t score = score_of(source, samples[i].db, samples[i].entry);
        if (pool->count == EVICT_POOL_MAX && score <= pool->best[0].score)
            continue;
        uint64_t hash = keyspace_hash(source->dbs[samples[i].db], entry_key(samples[i].entry));
        if (has_class(source) && pool_has(pool, samples[i].db, hash))
            continue; /* or one large value would fill the pool */
        if (!is_locked(source, hash) && !is_in_skipped_slot(source, samples[i].entry))
            pool_add(pool, (struct evict_candidate){hash, score, samples[i].db});
    }
    return true;
}

struct evict_victim evict_pool_find(const struct evict_source *source, int db, uint64_t hash) {
    const struct keyspace *ks = keyspace_of(source, db);
    struct entry *e = ks != NULL ? keyspace__find_hash(ks, hash) : NULL;
    if (e == NULL || !evict_is_eligible(e, source->rules) ||
        (has_class(source) && keyspace_tier_class(ks->tier, e) != source->class))
        return (struct evict_victim){0};
    return (struct evict_victim){e, hash, score_of(source, db, e), db};
}

struct evict_victim evict_pool_peek(struct evict_pool *pool, const struct evict_source *source) {
    if (pool->policy != source->rules->policy)
        *pool = (struct evict_pool){.policy = source->rules->policy, .shares = pool->shares};
    for (unsigned tries = 0; tries < POOL_TRIES_MAX;) {
        if (pool->count == 0) {
            pool->sampled = 0;
            tries++;
        }
        while (pool->sampled < samples_per_eviction(source->rules))
            if (!pool_add_batch(pool, source))
                return (struct evict_victim){0};
        if (pool->count == 0)
            continue;
        const struct evict_candidate *best = &pool->best[pool->count - 1];
        struct evict_victim victim = evict_pool_find(source, best->db, best->hash);
        if (victim.score >= best->score && !is_locked(source, best->hash) &&
            !is_in_skipped_slot(source, victim.entry)) /* I2 */
            return victim;
        evict_pool_pop(pool, source->rules);
    }
    return (struct evict_victim){0};
}

void evict_pool_advance(struct evict_pool *pool, const struct evict_rules *rules, unsigned evictions) {
    uint64_t used = evictions * samples_per_eviction(rules);
    pool->sampled = pool->sampled > used ? pool->sampled - used : 0;
}

void evict_pool_pop(struct evict_pool *pool, const struct evict_rules *rules) {
    dcheck(pool->count != 0);
    pool->count--;
    evict_pool_advance(pool, rules, 1);
}

void evict_pool_survey(struct evict_pool *pool, const struct evict_source *source,
                       void (*visit)(void *ctx, const struct entry *e, double keys), void *ctx) {
    struct sample samples[KEYSPACE_SAMPLE_MAX];
    size_t eligible = eligible_in_all(source);
    unsigned count = eligible != 0 ? sample_batch(pool, source, eligible, samples) : 0;
    for (const struct sample *s = samples; s < samples + count; s++) {
        size_t chance = !has_class(source) ? 1
                                           : draw_of(source).mean_bytes + entry_bytes(s->entry) +
                                                 keyspace_tier_cold_bytes(source->dbs[s->db]->tier, s->entry);
        visit(ctx, s->entry, (double)eligible / (double)chance / count);
    }
}

struct exposure {
    const struct evict_rules *rules;
    uint32_t ticks;
};

static void expose_sample(void *ctx, const struct entry *e, double keys) {
    const struct exposure *exposure = ctx;
    hit_model_expose(exposure->rules->model, entry_lru(e), exposure->rules->model_clock,
                     keys * exposure->ticks);
}

void evict_pool_expose(struct evict_pool *pool, const struct evict_source *source, uint32_t ticks) {
    const struct evict_rules *rules = source->rules;
    struct evict_rules all_keys = *rules;
    struct evict_source all = *source;
    all_keys.includes_blessed = true; /* the model counts their hits too */
    all.rules = &all_keys;
    evict_pool_survey(pool, &all, expose_sample, &(struct exposure){rules, ticks});
    hit_model_expose_ghosts(rules->model, rules->model_clock, ticks, source->rng);
}
