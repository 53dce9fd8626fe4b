/* hit_model.h: the statistics behind maxmemory-policy allkeys-auto.
 *
 * Keys are grouped by their number of uses and by their age. The model measures how often the keys of each group are
 * hit, and scores a key by the expected wait per hit. The idea is from Beckmann, Chen and Cidon, "LHD: Improving Cache
 * Hit Rate by Maximizing Hit Density" (NSDI 2018).
 *
 * Terms
 *   clock     logical time in ticks; HIT_MODEL_TICKS_PER_FILL pass while new keys replace the whole cache once
 *   age       ticks since a key's last access
 *   state     the 24 bits of entry_lru: uses in bits 20..22, the clock at the last access in bits 0..19
 *   ghost     the state and a fingerprint of an evicted key; it reveals the hits that a larger cache would have had
 *   exposure  the number of keys in a group times the ticks that they spent there
 *
 * A zeroed model is valid. Its tables are allocated at their first use, because a server has a model for each limit on
 * each shard, and many of those never see a key. Thread: the owning shard. */
#pragma once

#include "core/base/rng.h"

#include <stddef.h>

enum {
    HIT_MODEL_TICKS_PER_FILL = 256,
    HIT_MODEL_SPARED_TICKS = 12, /* see hit_model_eviction_score */
    HIT_MODEL_CLOCK_BITS = 20,
    HIT_MODEL_USES = 8,
    HIT_MODEL_AGES = 28, /* two ranges per power of two */
};

struct hit_counts {
    double hits[HIT_MODEL_USES][HIT_MODEL_AGES];
    double exposure[HIT_MODEL_USES][HIT_MODEL_AGES];
};

struct hit_tables {
    struct hit_counts counts;                        /* since the last hit_model_merge */
    uint32_t scores[HIT_MODEL_USES][HIT_MODEL_AGES]; /* by uses and age range; see hit_model_score */
};

struct hit_model {
    struct hit_tables *tables; /* NULL until the model is used */
    uint32_t *ghosts;          /* direct-mapped by hash; 0: empty */
    uint32_t ghost_count;
    /* Size of new keys; the caller turns it into ticks of the clock and resets it. */
    uint64_t created_bytes;
};

/* Allocates the tables, with the scores of a model that has counted nothing. It must have none yet. */
void hit_model_open(struct hit_model *model);

/* Frees a model from mem_zalloc, with its tables and ghosts; NULL is allowed. */
void hit_model_free(struct hit_model *model);

/* The state of a key without history. */
static inline uint32_t hit_model_initial(uint32_t clock) {
    return clock & ((1u << HIT_MODEL_CLOCK_BITS) - 1);
}

static inline uint32_t hit_model_uses(uint32_t state) {
    return (state >> HIT_MODEL_CLOCK_BITS) % HIT_MODEL_USES;
}

/* The age of a key with this state. */
uint32_t hit_model_age(uint32_t state, uint32_t clock);

/* The state of a key with this number of uses and this age. Both are limited to what a state can hold. */
uint32_t hit_model_state(unsigned uses, uint64_t age, uint32_t clock);

/* Records a hit and returns the key's new state. */
uint32_t hit_model_touch(struct hit_model *model, uint32_t state, uint32_t clock);

/* Returns the state of a new key. If the key has a ghost, this counts as a hit, and the key continues from the ghost's
 * state. */
uint32_t hit_model_create(struct hit_model *model, uint64_t hash, uint32_t clock);

/* A key's score, which is proportional to its expected wait per hit. Scores of different models are comparable if
 * hit_model_rank was given the same counts. */
uint32_t hit_model_score(struct hit_model *model, uint32_t state, uint32_t clock);

/* Like hit_model_score, for evicting the key. A key that was used while the last 5 % of the cache was replaced, such as
 * a lock, scores below all others. Among such keys the oldest goes first. */
uint32_t hit_model_eviction_score(struct hit_model *model, uint32_t state, uint32_t clock);

/* Adds the exposure that one sampled key stands for. */
void hit_model_expose(struct hit_model *model, uint32_t state, uint32_t clock, double exposure);

/* Samples the ghosts and adds their exposure during the last `ticks`. */
void hit_model_expose_ghosts(struct hit_model *model, uint32_t clock, uint32_t ticks, struct rng *rng);

/* Remembers an evicted key, if there is a ghost table. */
void hit_model_add_ghost(struct hit_model *model, uint64_t hash, uint32_t state);

/* Sizes the ghost table for a cache of `keys` keys that use `bytes`. If the present size is wrong by more than a factor
 * of two, the table is replaced with an empty one. If `keys` is 0, the table is freed. */
void hit_model_size_ghosts(struct hit_model *model, size_t keys, size_t bytes);

/* Decays `total` by `ticks`, then moves the model's counts into it. */
void hit_model_merge(struct hit_model *model, struct hit_counts *total, uint32_t ticks);

/* Recomputes the scores from `total`. */
void hit_model_rank(struct hit_model *model, const struct hit_counts *total);
