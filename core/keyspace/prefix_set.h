/* prefix_set.h: a multiset of hash prefixes, which is an index of some keys of a table. Private to core/keyspace.
 *
 * A *prefix* is the top 32 bits of a hash, enough to find the key in the table. A set holds no entry pointers, so it
 * does not change when an entry moves. It takes about 5 bytes per key. An empty set is NULL. */
#pragma once

#include "core/base/mem.h"
#include "core/base/rng.h"

/* The prefixes in one aligned range, unordered. */
struct prefix_chunk {
    uint32_t *prefixes;
    uint32_t count;
    uint32_t cap;
};

struct prefix_set {
    size_t count;
    uint32_t chunk_count;
    uint32_t lower_bound; /* no prefix of the set is lower */
    struct prefix_chunk chunks[];
};

static inline uint32_t prefix_set_prefix(uint64_t hash) {
    return (uint32_t)(hash >> 32);
}

/* Adding and removing may move the set. They add the change of its memory to *bytes. */
void prefix_set_add(struct prefix_set **place, uint32_t prefix, size_t *bytes);

/* Removes one occurrence. Returns false if there is none. */
bool prefix_set_remove(struct prefix_set **place, uint32_t prefix, size_t *bytes) ATTR_MUST_USE;

/* Frees chunks until the budget ends. Returns true when it has freed the set. No other call may follow. */
bool prefix_set_free_step(struct prefix_set *set, struct budget *budget);

/* Prefetches what adding or removing this prefix will touch. */
void prefix_set_prefetch(const struct prefix_set *set, uint32_t prefix, bool is_added);

/* The remaining functions require a set that is not empty. */

/* Borrows the chunk whose range contains `prefix`, and outputs the exclusive end of that range. */
const struct prefix_chunk *prefix_set_chunk(const struct prefix_set *set, uint32_t prefix, uint64_t *end_out);

/* Advances set->lower_bound past empty chunks and returns it. */
uint32_t prefix_set_lower_bound(struct prefix_set *set);

/* The address of a uniformly random prefix, so that the caller can prefetch it. Valid until the set changes. */
const uint32_t *prefix_set_random(const struct prefix_set *set, struct rng *rng);
