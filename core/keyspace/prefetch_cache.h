/* prefetch_cache.h: entries that searches are about to ask for, in the order in which they will.
 *
 * Whoever runs many commands at a time has the table look for their entries first, so that these can be fetched
 * together (keyspace_prefetch.c). Searching the buckets again when a command runs would cost as much as the first time,
 * so the table keeps what it met. That is a guess by some bits of the hash: it may be the entry of another key.
 *
 *   I1  The entries from `next` on hang in the table: who takes one out, or moves it, has it forgotten. This goes by
 *       its address and not by its hash, under which a wrong guess does not stand. */
#pragma once

#include "core/keyspace/keyspace.h"

struct prefetch_cache {
    unsigned next; /* the search that is expected */
    unsigned count;
    uint64_t long_values; /* a bit for each search whose value is to be fetched shortly before it */
    uint64_t hashes[KEYSPACE_PLAN_MAX];
    const struct entry *entries[KEYSPACE_PLAN_MAX]; /* NULL: none was met, or it is forgotten */
};

static inline void prefetch_cache_invalidate(struct prefetch_cache *f, const struct entry *e) {
    for (unsigned i = f->next; i < f->count; i++)
        if (UNLIKELY(f->entries[i] == e))
            f->entries[i] = NULL;
}
