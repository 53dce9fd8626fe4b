/* prefetch_cache.h: the candidate entries found by the last batch prefetch, in lookup order.
 *
 * keyspace_prefetch_batch has to probe the buckets to prefetch the entries. Caching the results saves a second probe
 * when each command runs. A candidate matches only some hash bits, so it may belong to another key.
 *
 *   I1  Entries from `next` onward are in the keyspace. Removing or moving an entry invalidates it here by address,
 *       because a false match is cached under another key's hash. */
#pragma once

#include "core/keyspace/keyspace.h"

struct prefetch_cache {
    unsigned next; /* index of the next expected lookup */
    unsigned count;
    uint64_t long_values; /* bitmask of lookups whose value is prefetched too */
    uint64_t hashes[KEYSPACE_PLAN_MAX];
    const struct entry *entries[KEYSPACE_PLAN_MAX]; /* NULL if not found or invalidated */
};

static inline void prefetch_cache_invalidate(struct prefetch_cache *f, const struct entry *e) {
    for (unsigned i = f->next; i < f->count; i++)
        if (UNLIKELY(f->entries[i] == e))
            f->entries[i] = NULL;
}
