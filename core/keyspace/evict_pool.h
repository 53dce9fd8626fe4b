/* evict_pool.h: finds the next key to evict among all databases of a shard.
 *
 * As in Redis, it samples random keys and keeps the best candidates in a small pool. The pool stores hashes, so entries
 * may move or disappear between calls. Thread: the owning shard. */
#pragma once

#include "core/base/dynarray.h"
#include "core/keyspace/evict.h"
#include "core/keyspace/keyspace.h"

enum { EVICT_POOL_MAX = 16 };

/* The keys to choose from. All pointers are borrowed for one call. */
struct evict_source {
    struct keyspace *const *dbs; /* an element may be NULL */
    int first_db, db_count;      /* the choice is limited to dbs[first_db .. db_count - 1] */
    const struct keyspace_totals
        *group; /* if not NULL, it is also limited to the keyspaces that count in these totals */
    const struct keyspace_totals *totals; /* the sums over the keyspaces that remain */
    const struct evict_rules *rules;
    struct rng *rng;
    bool (*is_locked)(const void *ctx, uint64_t hash); /* keys to skip; may be NULL */
    /* Optional. Takes the place of evict_score. Time alone must not lower its result, which is not 0. */
    uint64_t (*score)(const struct evict_source *source, int db, const struct entry *e);
    void *ctx;
    enum keyspace_class class;            /* the choice is limited to it, unless it is KEYSPACE_PLAIN */
    const struct slot_set *skipped_slots; /* keys in these hash slots are skipped; may be NULL */
};

struct evict_candidate {
    uint64_t hash;
    uint64_t score;
    int db;
};

/* One database's part of the eligible keys. If these keys are numbered from 0 through all databases in order, the
 * numbers of the keys in `db` end before `end`. */
struct evict_share {
    uint64_t end;
    int db;
};

/* A zeroed pool is empty. */
struct evict_pool {
    struct evict_candidate best[EVICT_POOL_MAX]; /* ascending by score */
    uint32_t count;
    uint64_t sampled;                           /* keys already sampled for upcoming evictions */
    enum evict_policy policy;                   /* policy used for the scores */
    struct DYNARRAY(struct evict_share) shares; /* the databases with eligible keys, as last counted */
    int64_t shares_samples_left;                /* samples until `shares` is counted again */
};

struct evict_victim {
    struct entry *entry; /* NULL if none was found; then the score is 0 */
    uint64_t hash;
    uint64_t score; /* evict_score */
    int db;
};

void evict_pool_deinit(struct evict_pool *pool);

/* The number of keys that the policy may evict, including locked ones. O(1). It ignores source->class. */
size_t evict_pool_eligible(const struct evict_source *source);

/* Returns the best candidate, which stays in the pool. First samples more keys if the earlier samples are used up. */
struct evict_victim evict_pool_peek(struct evict_pool *pool, const struct evict_source *source);

/* Returns the key with this hash if it is eligible, even if it is locked. */
struct evict_victim evict_pool_find(const struct evict_source *source, int db, uint64_t hash);

/* Drops the candidate that evict_pool_peek has just returned. The caller removes the key. */
void evict_pool_pop(struct evict_pool *pool, const struct evict_rules *rules);

/* Uses up as many samples as `evictions` evictions would, so that a later evict_pool_peek samples again. Without this,
 * a pool that is only peeked at would never learn of new keys. */
void evict_pool_advance(struct evict_pool *pool, const struct evict_rules *rules, unsigned evictions);

/* Samples a batch of eligible keys, even locked ones. `keys` is the number of such keys for which a sample stands. */
void evict_pool_survey(struct evict_pool *pool, const struct evict_source *source,
                       void (*visit)(void *ctx, const struct entry *e, double keys), void *ctx);

/* For allkeys-auto: samples keys and ghosts, and adds their exposure during the last `ticks` to rules->model.
 * hit_model.h defines these terms. */
void evict_pool_expose(struct evict_pool *pool, const struct evict_source *source, uint32_t ticks);
