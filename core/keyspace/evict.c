/* evict.c: approximate LRU and LFU by sampling, with a candidate pool.
 *
 * An exact LRU list would cost 16 bytes per key and two neighbour writes per access. The best of five random keys is
 * usually among the oldest fifth, and keeping the best candidates across evictions gets close to the exact order.
 *
 * In a large table each sample costs two cache misses. So about 40 keys, the contents of five random buckets, are
 * prefetched together and serve the next eight evictions.
 *
 * I1  The pool is sorted by ascending score and has no duplicate hashes.
 * I2  A candidate may have been deleted, moved or accessed since it was sampled. It is looked up and rescored before
 *     eviction, and discarded if its score fell.
 *
 * The highest score is evicted first: idle seconds for LRU and LRM, 255 - counter for LFU, the earliest expiry for TTL.
 * If two keys have the same hash, either may be evicted. Random policies do not use the pool. */
#include "core/keyspace/evict.h"

#include "core/keyspace/keyspace_internal.h"

#define EVICT_CLOCK_MASK  0xffffffu
#define EVICT_MINUTE_MASK 0xffffu

enum {
    EVICT_TRIES_MAX = 8,         /* sampling rounds before falling back to a random key */
    EVICT_BY_BUCKETS_MIN = 1024, /* sample whole buckets if this many keys are eligible */
    EVICT_BY_BUCKETS_SHARE = 16, /* and they are at least 1/16 of all keys */
};

static const char *const policy_names[EVICT_POLICY_COUNT] = {
    [EVICT_NOEVICTION] = "noeviction",           [EVICT_ALLKEYS_LRU] = "allkeys-lru",
    [EVICT_ALLKEYS_LFU] = "allkeys-lfu",         [EVICT_ALLKEYS_LRM] = "allkeys-lrm",
    [EVICT_ALLKEYS_RANDOM] = "allkeys-random",   [EVICT_VOLATILE_LRU] = "volatile-lru",
    [EVICT_VOLATILE_LFU] = "volatile-lfu",       [EVICT_VOLATILE_LRM] = "volatile-lrm",
    [EVICT_VOLATILE_RANDOM] = "volatile-random", [EVICT_VOLATILE_TTL] = "volatile-ttl",
};

const char *evict_policy_name(enum evict_policy policy) {
    must(policy < EVICT_POLICY_COUNT);
    return policy_names[policy];
}

bool evict_policy_parse(struct bytes word, enum evict_policy *policy_out) {
    for (uint32_t i = 0; i < EVICT_POLICY_COUNT; i++) {
        if (bytes_is_word(word, policy_names[i])) {
            *policy_out = (enum evict_policy)i;
            return true;
        }
    }
    return false;
}

static uint32_t clock_seconds(int64_t now_ms) {
    return (uint32_t)(now_ms / 1000) & EVICT_CLOCK_MASK;
}

static uint32_t clock_minutes(int64_t now_ms) {
    return (uint32_t)(now_ms / 60000) & EVICT_MINUTE_MASK;
}

uint32_t evict_from_idle(int64_t idle_ms, int64_t now_ms) {
    return clock_seconds(now_ms > idle_ms ? now_ms - idle_ms : 0);
}

uint32_t evict_from_frequency(uint8_t frequency, int64_t now_ms) {
    return clock_minutes(now_ms) << 8 | frequency;
}

uint32_t evict_initial_lru(const struct evict_rules *rules) {
    if (evict_policy_is_lfu(rules->policy))
        return evict_from_frequency(EVICT_LFU_START, rules->now_ms);
    return clock_seconds(rules->now_ms);
}

int64_t evict_idle_ms(const struct entry *e, int64_t now_ms) {
    return (int64_t)((clock_seconds(now_ms) - entry_lru(e)) & EVICT_CLOCK_MASK) * 1000;
}

uint8_t evict_frequency(const struct entry *e, const struct evict_rules *rules) {
    uint32_t lru = entry_lru(e);
    uint32_t counter = lru & 0xff;
    if (rules->lfu_decay_min == 0)
        return (uint8_t)counter;
    uint32_t periods =
        ((clock_minutes(rules->now_ms) - (lru >> 8)) & EVICT_MINUTE_MASK) / rules->lfu_decay_min;
    return (uint8_t)(periods < counter ? counter - periods : 0);
}

/* Logarithmic LFU increment: the higher the counter, the less likely it is to increase. */
static uint8_t lfu_increment(uint8_t counter, const struct evict_rules *rules, struct rng *rng) {
    if (counter == UINT8_MAX)
        return counter;
    uint64_t height = counter > EVICT_LFU_START ? counter - (uint64_t)EVICT_LFU_START : 0;
    return (uint8_t)(counter + (rng_below(rng, height * rules->lfu_log_factor + 1) == 0));
}

ATTR_NOINLINE static void touch_frequency(struct entry *e, const struct evict_rules *rules, struct rng *rng) {
    uint8_t counter = lfu_increment(evict_frequency(e, rules), rules, rng);
    entry_set_lru(e, evict_from_frequency(counter, rules->now_ms));
}

static inline void touch(struct entry *e, const struct evict_rules *rules, struct rng *rng) {
    if (evict_policy_is_lfu(rules->policy)) {
        touch_frequency(e, rules, rng);
        return;
    }
    uint32_t now = clock_seconds(rules->now_ms);
    if (entry_lru(e) != now) /* avoid dirtying the cache line */
        entry_set_lru(e, now);
}

void evict_touch_read(struct entry *e, const struct evict_rules *rules, struct rng *rng) {
    if (!evict_policy_is_lrm(rules->policy))
        touch(e, rules, rng);
}

void evict_touch_write(struct entry *e, const struct evict_rules *rules, struct rng *rng) {
    touch(e, rules, rng);
}

static uint64_t score_of(const struct entry *e, const struct evict_rules *rules) {
    if (rules->policy == EVICT_VOLATILE_TTL)
        return UINT64_MAX - (uint64_t)entry_expire_ms(e);
    if (evict_policy_is_lfu(rules->policy))
        return UINT8_MAX - (uint64_t)evict_frequency(e, rules);
    return (uint64_t)evict_idle_ms(e, rules->now_ms) / 1000;
}

static void pool_remove(struct evict_pool *pool, uint32_t at) {
    memmove(&pool->best[at], &pool->best[at + 1], (pool->count - at - 1) * sizeof(pool->best[0]));
    pool->count--;
}

/* Inserts a candidate, replacing the worst one if the pool is full. */
static void pool_add(struct evict_pool *pool, uint64_t hash, uint64_t score) {
    for (uint32_t i = 0; i < pool->count; i++) {
        if (pool->best[i].hash == hash) {
            pool_remove(pool, i); /* I1 */
            break;
        }
    }
    uint32_t at = pool->count;
    while (at > 0 && pool->best[at - 1].score > score)
        at--;
    if (pool->count == EVICT_POOL_MAX) {
        if (at == 0)
            return;
        pool_remove(pool, 0);
        at--;
    }
    memmove(&pool->best[at + 1], &pool->best[at], (pool->count - at) * sizeof(pool->best[0]));
    pool->best[at] = (struct evict_candidate){hash, score};
    pool->count++;
}

static struct entry *sample_one(const struct keyspace *ks, const struct evict_rules *rules, struct rng *rng) {
    return evict_policy_is_volatile(rules->policy) ? keyspace_random_expiring(ks, rng)
                                                   : keyspace_random(ks, rng);
}

static struct evict_victim victim_of(const struct keyspace *ks, struct entry *e,
                                     const struct evict_rules *rules) {
    if (!e)
        return (struct evict_victim){NULL, 0, 0};
    return (struct evict_victim){e, keyspace_hash(ks, entry_key(e)), score_of(e, rules)};
}

/* Samples maxmemory-samples keys into the pool, unless an earlier batch already covers them. */
static void pool_fill(const struct keyspace *ks, struct evict_pool *pool, const struct evict_rules *rules,
                      struct rng *rng) {
    bool is_volatile = evict_policy_is_volatile(rules->policy);
    size_t eligible = is_volatile ? ks->expiring : ks->count;
    bool is_by_buckets = eligible >= EVICT_BY_BUCKETS_MIN && eligible >= ks->count / EVICT_BY_BUCKETS_SHARE;
    if (pool->count == 0)
        pool->sampled = 0;
    while (pool->sampled < rules->samples) {
        uint32_t before = pool->sampled;
        struct entry *entries[KEYSPACE_SAMPLE_MAX];
        unsigned count = is_by_buckets ? keyspace__sample(ks, rng, is_volatile, entries) : 0;
        if (count == 0)
            entries[count++] = sample_one(ks, rules, rng);
        for (unsigned i = 0; i < count; i++) {
            if (is_volatile && !entry_has_expire(entries[i])) /* has only field TTLs */
                continue;
            pool->sampled++;
            uint64_t score = score_of(entries[i], rules);
            if (pool->count < EVICT_POOL_MAX || score > pool->best[0].score)
                pool_add(pool, keyspace_hash(ks, entry_key(entries[i])), score);
        }
        is_by_buckets = is_by_buckets && pool->sampled > before; /* guarantees progress */
    }
}

/* Pops candidates until one is still valid (I2). */
static struct evict_victim pool_take(const struct keyspace *ks, struct evict_pool *pool,
                                     const struct evict_rules *rules) {
    while (pool->count > 0) {
        struct evict_candidate best = pool->best[--pool->count];
        pool->sampled = pool->sampled > rules->samples ? pool->sampled - rules->samples : 0;
        struct entry *e = keyspace__find_hash(ks, best.hash);
        if (!e || (evict_policy_is_volatile(rules->policy) && !entry_has_expire(e)))
            continue;
        uint64_t score = score_of(e, rules);
        if (score >= best.score) /* I2 */
            return (struct evict_victim){e, best.hash, score};
    }
    return (struct evict_victim){NULL, 0, 0};
}

struct evict_victim evict_pick(struct keyspace *ks, struct evict_pool *pool, const struct evict_rules *rules,
                               struct rng *rng) {
    enum evict_policy policy = rules->policy;
    size_t eligible = evict_policy_is_volatile(policy) ? keyspace_expiring_count(ks) : keyspace_count(ks);
    if (policy == EVICT_NOEVICTION || eligible == 0)
        return (struct evict_victim){NULL, 0, 0};
    if (policy == EVICT_ALLKEYS_RANDOM || policy == EVICT_VOLATILE_RANDOM)
        return victim_of(ks, sample_one(ks, rules, rng), rules);

    if (pool->policy != policy) {
        pool->count = 0;
        pool->policy = policy;
    }
    for (uint32_t round = 0; round < EVICT_TRIES_MAX; round++) {
        pool_fill(ks, pool, rules, rng);
        struct evict_victim victim = pool_take(ks, pool, rules);
        if (victim.entry)
            return victim;
    }
    return victim_of(ks, sample_one(ks, rules, rng), rules);
}
