/* eviction_victim.h: offers, chooses and removes the keys to evict. The caller holds the shard's baton. */
#pragma once

#include "core/keyspace/evict_pool.h"

struct lock_waiter;
struct eviction;
struct shard;

/* Where to evict next, and when to choose again. */
struct eviction_choice {
    unsigned shard;
    uint64_t keys_max;  /* evict at most this many keys; 0: no shard offers a victim */
    uint64_t score_min; /* below this, another shard has a better victim */
};

/* True if the policy, the role and the gate let this shard evict keys. */
bool eviction_victim_may_evict(const struct eviction *eviction);

/* True if some shard has values to move before any key is evicted (ranking.h). */
bool eviction_victim_is_spill_offered(const struct eviction *eviction);

/* Evicts a key that the caller has chosen, if the policy of its database allows that now. Its score is ignored. */
bool eviction_victim_try_evict(struct shard *shard, const struct evict_victim *victim) ATTR_MUST_USE;

/* The keys that the shard may evict now. */
struct evict_source eviction_victim_source(struct eviction *eviction);

/* True if the shard can free memory, now or once its keys are unlocked. */
bool eviction_victim_exists(struct eviction *eviction);

/* Updates the shard's offer. Memory that is waiting for lazy free has the highest score, under every policy. */
void eviction_victim_offer(struct eviction *eviction);

/* True if the offer is wrong about whether there is a victim, or memory waiting for lazy free. */
bool eviction_victim_is_offer_stale(struct eviction *eviction);

/* Compares the shards' offers and returns where to evict next. It reads a bounded number of offers, but continues until
 * it has seen two with a victim. */
struct eviction_choice eviction_victim_choose(struct eviction *eviction);

/* Does a step of lazy free, or else spills or evicts the shard's best victim if its score and size are within the
 * bounds. Returns the work done, in keys; 0 if none. */
unsigned eviction_victim_evict(struct eviction *eviction, uint64_t score_min, uint64_t bytes_max);

/* Evicts the keys that a request has just locked, before the request runs, until memory fits. This is the last resort
 * when all of a shard's victims are always locked (eviction_needs_locked_keys). The caller directs the effects to the
 * waiter's places in the AOF and the replication log. */
void eviction_victim_evict_held(struct eviction *eviction, const struct lock_waiter *waiter);
