/* ranking.h: decides what stays plain, what is compressed, what moves to a *cold store* such as the flash tier, and
 * what is evicted.
 *
 * Each entry has a next *step*: its value is compressed if it can be, or else moves to the store if it can, and
 * otherwise its key is evicted. The *rank* of an entry is what that step frees for each hit that it loses or slows
 * down:
 *
 *     rank = the policy's wait per hit  *  freed bytes of the resource that is short  /  the price of a hit
 *
 * The highest rank goes first. Ranks take the place of evict_score in the shards' offers. Without a store, keys are
 * evicted in the order of Redis. Without a compressor too, eviction->ranking is NULL. The caller holds the
 * shard's baton. */
#pragma once

#include "core/keyspace/evict_pool.h"

struct engine;
struct eviction;
struct shard;

/* Added to the rank of a step that must come before any shard's evictions. Alone, it is the offer of a shard that has
 * such moves to make, but waits for its store or for locked keys. */
#define RANKING_BEFORE_EVICTIONS (UINT64_C(1) << 63)

/* A hit on a value of this size has twice the price of one on a tiny value, whether it is a miss or a cold read. */
enum { RANKING_PRICE_BYTES = 16 << 10 };

enum ranking_store_state {
    RANKING_STORE_READY,
    RANKING_STORE_MOVING, /* it is taking a large value, whose RAM will soon be free */
    RANKING_STORE_BUSY,   /* it will be ready soon */
    RANKING_STORE_FULL,   /* the limit's own evictions must make room in it */
    RANKING_STORE_CLOSED, /* it takes no value of this shard, and evictions would not change that */
};

/* Calls from the ranking into the store. All limits use one store, and each has a *share* of it, in proportion to its
 * part of maxmemory. */
struct ranking_store {
    enum ranking_store_state (*state)(struct eviction *eviction);
    /* For a movable entry: the RAM that its move frees, divided by the price of a hit afterwards. */
    double (*gain)(struct shard *shard, const struct engine *engine, int db, const struct entry *e);
    /* Moves a value, or makes room for it, while the store is ready. Returns the work done, in keys; 0 if none. */
    unsigned (*move)(struct eviction *eviction, const struct evict_victim *victim);
    /* Moves the best value, and blocks until it is stored. Returns false if that has freed nothing. */
    bool (*move_now)(struct eviction *eviction);
    uint64_t (*capacity_bytes)(const struct shard *shard);
    /* True if the movable value with this hash must not move now. That includes the value of every locked key. */
    bool (*is_held)(const struct shard *shard, uint64_t hash);
};

/* Compresses a value, or makes it no longer compressible. Returns the work done, in keys. */
typedef unsigned ranking_compress_fn(struct shard *shard, const struct evict_victim *victim);

enum ranking_step { RANKING_EVICT, RANKING_MOVE, RANKING_COMPRESS };

struct ranking_choice {
    struct evict_victim victim; /* the score is the shard's offer, even without an entry */
    struct evict_pool *pool;    /* which has the victim */
    enum ranking_step step;
};

/* ---- with or without a ranking ---- */

/* These give a limit a ranking, which borrows the argument. With NULL for both, it has none any more. The store is
 * set for all limits. The last function gives a new limit the store and the compressor of another. */
void ranking_set_store(struct shard *shard, const struct ranking_store *store);
void ranking_set_compressor(struct eviction *eviction, ranking_compress_fn *compress);
void ranking_copy_steps(struct eviction *eviction, const struct eviction *from);

void ranking_close(struct eviction *eviction);
void ranking_tick(struct eviction *eviction);

/* Makes the shard compress this many bytes more before any key is evicted, unless ranking_forgive comes first. Call
 * that when memory fits. */
void ranking_owe(struct eviction *eviction, size_t bytes);
void ranking_forgive(struct eviction *eviction);

/* True if something may point into the value with this hash, so that it must not be compressed now. */
bool ranking_is_in_use(const struct shard *shard, uint64_t hash);

/* NULL: none. */
const struct ranking_store *ranking_store(const struct eviction *eviction);

/* What an entry takes in RAM and, if there is one, in the store. */
size_t ranking_entry_bytes(const struct engine *engine, const struct entry *e);

/* ---- with a ranking ---- */

/* Publishes the shard's bytes of each class, and learns those of the server. */
void ranking_publish(struct eviction *eviction);

/* The bytes of the compressible values of all shards, as of the last ranking_publish. */
uint64_t ranking_compressible_bytes(const struct eviction *eviction);

/* With a store: the limit's share of it, and what the limit has there as the shards have last published it. */
uint64_t ranking_store_share(const struct eviction *eviction);
uint64_t ranking_stored_bytes(const struct eviction *eviction);

/* True if a search finds a value of the limit that may move now. */
bool ranking_finds_movable(struct eviction *eviction);

/* True if the shard can move a value, now or soon. */
bool ranking_can_move(struct eviction *eviction);

/* True if the shard can move or compress a value, now or soon. */
bool ranking_can_keep_keys(struct eviction *eviction);

/* Compresses or moves the victim of a choice, after its pool has been popped. Returns the work, in keys; 0 if none. */
unsigned ranking_take_step(struct eviction *eviction, const struct ranking_choice *choice);

/* True if the shard's offer has RANKING_BEFORE_EVICTIONS. `keys` are those that it may evict; NULL: none. */
bool ranking_must_keep_keys(struct eviction *eviction, const struct evict_source *keys);

/* Returns the shard's entry with the highest rank. To take its step, the caller pops it from its pool. */
struct ranking_choice ranking_peek(struct eviction *eviction, const struct evict_source *keys);

/* Takes the best of the evictable keys, or of all, whose values are in the store. The entry is NULL if the samples have
 * none. */
struct evict_victim ranking_pop_stored(struct eviction *eviction, bool takes_any);

/* How full the fullest limited database of `engine` that has compressible values is, as a fraction of its limit and
 * judged by this shard's part. At most 1 if none is above its limit. */
double ranking_compressible_fill(const struct engine *engine);

/* These take the best value to move or compress from `pool`, for the shard's engine or one that it is loading. The
 * first takes one of the database that is furthest above its limit, or else of those without a limit. */
struct evict_victim ranking_pop_compressible(struct shard *shard, struct engine *engine,
                                             struct evict_pool *pool);
struct evict_victim ranking_pop_movable(struct eviction *eviction, struct engine *engine,
                                        struct evict_pool *pool);

/* The rank of an eligible stub in a full store. Its low bits come from `hash`, so that few ranks are equal. */
uint64_t ranking_of_stub(const struct eviction *eviction, const struct entry *stub, uint64_t hash);

/* Estimates the ranking_of_stub below which `fraction` of the bytes of the limit's evictable cold values lie. */
uint64_t ranking_stub_quantile(struct eviction *eviction, double fraction);
