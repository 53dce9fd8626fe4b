/* databases.h: what an engine keeps for each database number: its own memory limit and policy (db-maxmemory), and its
 * counters. Both belong to the number, so they outlast a flush and do not follow SWAPDB.
 *
 * The databases form two groups, each with its own totals: the *limited* ones, which have a limit of their own, and the
 * *unlimited* ones, which share maxmemory and its policy. shards/storage/memory/memory_limits.h enforces the limits.
 *
 * Thread: the one that runs the engine. */
#pragma once

#include "core/exec/exec.h"

struct hash_names_pool;

enum database_counter { DATABASE_HITS, DATABASE_MISSES, DATABASE_EVICTIONS, DATABASE_COUNTER_COUNT };

struct database {
    uint64_t limit_bytes; /* 0: none */
    struct evict_rules
        *rules; /* NULL until it first has a limit; then at this address until the engine ends */
    uint64_t counters[DATABASE_COUNTER_COUNT]; /* current after databases_flush_counters */
};

struct databases {
    struct keyspace_totals unlimited, limited;
    uint64_t
        flushed[DATABASE_EVICTIONS]; /* the engine's hits and misses at the last databases_flush_counters */
    uint64_t
        counted_dbs; /* keyspace_db_bit of each database whose counters have changed. The reader clears it. */
    uint64_t
        taken_dbs;    /* the bits that have been taken from the groups' changed_dbs. The reader clears it. */
    int64_t rules_ms; /* the time in the rules of the limited databases */
    int count;        /* of `of`. A database with a higher number has neither limit nor counters. */
    struct database of[];
};

void databases_init(struct engine *e);
void databases_deinit(struct engine *e);

/* Applies e->config: sets the limits and policies, and moves the keyspaces into their groups. */
void databases_configure(struct engine *e);

/* Gives the policies of all databases the engine's present time. */
void databases_set_clock(struct engine *e);

/* Copies the logical clocks of allkeys-auto, from which the ages of loaded keys count. */
void databases_copy_model_clocks(struct engine *e, const struct engine *from);

/* The database's own limit, or 0. */
static inline uint64_t databases_own_limit(const struct engine *e, int db) {
    return db < e->databases->count ? e->databases->of[db].limit_bytes : 0;
}

/* The limit that decides on the database's writes: its own, or else maxmemory. 0: none. */
uint64_t databases_limit_bytes(const struct engine *e, int db);

/* The OOM error of that limit. */
static inline const struct reply_err *databases_oom_error(const struct engine *e, int db) {
    return databases_own_limit(e, db) != 0 ? REPLY_ERR_OOM_DB : REPLY_ERR_OOM;
}

/* The policy under which the keys of a database record their use, and are evicted. */
static inline const struct evict_rules *databases_rules(const struct engine *e, int db) {
    return UNLIKELY(databases_own_limit(e, db) != 0) ? e->databases->of[db].rules : &e->evict;
}

/* The totals in which the keyspace of a database counts. */
static inline struct keyspace_totals *databases_group(const struct engine *e, int db) {
    return databases_own_limit(e, db) != 0 ? &e->databases->limited : &e->databases->unlimited;
}

/* The sum of one field of struct keyspace_totals over all databases, as in DATABASES_TOTAL(engine, count). */
#define DATABASES_TOTAL(engine, field)                                                                       \
    ((engine)->databases->unlimited.field + (engine)->databases->limited.field)

/* The RAM that counts towards a database's limit on this shard: its keys, values and table, also while they are lent,
 * the field names that its hashes share, and in database 0 the search indexes. Deleted values do not count, even if
 * they are not yet freed. O(1). */
size_t databases_used_bytes(const struct engine *e, int db);

/* The pool in which the hashes of a database share their field names. Unlike the limit, it follows SWAPDB. */
struct hash_names_pool *databases_hash_names(const struct engine *e, int db);

/* Does hash_names_store_review, and marks the databases whose pools have changed in size. Call it on every tick. */
void databases_review_hash_names(struct engine *e);

/* ---- counters ----
 *
 * A command increments only the engine's hits and misses. What these have gained is passed to a database when the
 * engine opens a key of another one, or when the figures are read. */

void databases__enter(struct engine *e, int db);

/* Call before a key is opened. Sets e->entered. */
static inline void databases_enter(struct engine *e, int db) {
    if (UNLIKELY(e->entered.db != db))
        databases__enter(e, db);
}

/* Counts an evicted key, for the engine and for its database. */
void databases_count_eviction(struct engine *e, int db);

void databases_flush_counters(struct engine *e);

/* Zeroes the counters of all databases. Call after those of the engine have been zeroed. */
void databases_reset_counters(struct engine *e);
