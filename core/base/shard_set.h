/* shard_set.h: a fixed-size bitmap of shard indexes, e.g. the participants of a transaction. Copied by value. */
#pragma once

#include "core/base/attr.h"

#include <stdint.h>

enum { SHARDS_MAX = 256, SHARD_SET_WORDS = SHARDS_MAX / 64 };

/* A transaction ID is its coordinator's count of transactions, followed by this many bits of the coordinator's index.
 * It is stored in the AOF. */
enum { TXN_ID_SHARD_BITS = 8 };
static_assert(SHARDS_MAX <= 1 << TXN_ID_SHARD_BITS, "a shard's index fits in a transaction ID");

struct shard_set {
    uint64_t words[SHARD_SET_WORDS];
};

static inline void shard_set_add(struct shard_set *set, unsigned shard) {
    dcheck(shard < SHARDS_MAX);
    set->words[shard / 64] |= (uint64_t)1 << (shard % 64);
}

static inline void shard_set_add_all(struct shard_set *set, const struct shard_set *more) {
    for (unsigned w = 0; w < SHARD_SET_WORDS; w++)
        set->words[w] |= more->words[w];
}

static inline void shard_set_remove(struct shard_set *set, unsigned shard) {
    set->words[shard / 64] &= ~((uint64_t)1 << (shard % 64));
}

static inline bool shard_set_has(const struct shard_set *set, unsigned shard) {
    return (set->words[shard / 64] >> (shard % 64)) & 1;
}

static inline unsigned shard_set_count(const struct shard_set *set) {
    unsigned n = 0;
    for (unsigned w = 0; w < SHARD_SET_WORDS; w++)
        if (set->words[w] != 0) /* most words are empty, and counting is a call on x86-64 */
            n += (unsigned)__builtin_popcountll(set->words[w]);
    return n;
}

static inline bool shard_set_is_empty(const struct shard_set *set) {
    static_assert(SHARD_SET_WORDS == 4, "each word is tested");
    return (set->words[0] | set->words[1] | set->words[2] | set->words[3]) == 0;
}

/* The first member >= from, or SHARDS_MAX. */
ATTR_HOT_INLINE unsigned shard_set_next(const struct shard_set *set, unsigned from) {
    if (LIKELY(from < 64)) { /* most sets have no other word */
        uint64_t bits = set->words[0] >> from;
        if (bits)
            return from + (unsigned)__builtin_ctzll(bits);
        if (LIKELY((set->words[1] | set->words[2] | set->words[3]) == 0))
            return SHARDS_MAX;
    }
    for (; from < SHARDS_MAX; from = (from | 63) + 1) {
        uint64_t bits = set->words[from / 64] >> (from % 64);
        if (bits)
            return from + (unsigned)__builtin_ctzll(bits);
    }
    return SHARDS_MAX;
}

/* Loops over the members in ascending order, in a new variable `index`. */
#define SHARD_SET_FOR_EACH(index, set)                                                                       \
    for (unsigned index = shard_set_next(set, 0); index < SHARDS_MAX; index = shard_set_next(set, index + 1))
