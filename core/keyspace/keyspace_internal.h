/* keyspace_internal.h: the table's inside, for the modules of this folder that walk it. */
#pragma once

#include "core/keyspace/directory.h"
#include "core/keyspace/keyspace.h"
#include "core/keyspace/keyspace_snapshot.h"
#include "core/keyspace/prefetch_cache.h"

struct keyspace {
    struct directory directory;
    struct segment_env env;
    size_t count;
    size_t expiring;
    size_t subexpiring;
    size_t bytes;
    struct lazyfree *lazyfree; /* not owned; may be NULL */
    struct entry *dying;       /* a large entry that keyspace_clear_step has taken out and not yet freed */
    uint64_t clear_hash;       /* where keyspace_clear_step goes on */
    uint64_t expire_hash;      /* where active expiry goes on */
    const struct keyspace_snapshot *cut; /* under way; NULL: none */
    uint8_t side; /* the bit of entries that the cut needs not to tell (keyspace_snapshot.c) */
    struct prefetch_cache foreseen;
};

/* Tells the cut of the entry, unless it knows. */
void keyspace__save(struct keyspace *ks, struct entry *e);

/* To be called before an entry of the table changes or leaves it. */
static inline void keyspace__before_change(struct keyspace *ks, struct entry *e) {
    if (UNLIKELY(ks->cut != NULL))
        keyspace__save(ks, e);
}

/* Takes the entry at a site out of the table; settling is left to keyspace__compact. */
struct entry *keyspace__remove(struct keyspace *ks, struct directory_handle *spot, struct segment_pos site);

/* After removals: shrinks, tidies, merges the opened segment. The spot is void afterwards. */
void keyspace__compact(struct keyspace *ks, struct directory_handle *spot, uint64_t hash);

/* Notes when active expiry must look at the opened segment because of an entry that is due at that time;
 * ENTRY_NO_EXPIRE: it need not. */
void keyspace__schedule_expiry(struct keyspace *ks, const struct directory_handle *spot, int64_t due_ms);

/* Some entry with that hash, or NULL. */
struct entry *keyspace__find_hash(const struct keyspace *ks, uint64_t hash);

enum { KEYSPACE_SAMPLE_BUCKETS = 5, KEYSPACE_SAMPLE_MAX = KEYSPACE_SAMPLE_BUCKETS * BUCKET_SLOTS };

/* The entries of some random buckets, or those of them of which something expires; their memory is on its way. Each
 * has the same chance, but for those in a stash. Returns how many they are: perhaps none. */
unsigned keyspace__sample(const struct keyspace *ks, struct rng *rng, bool expiring,
                          struct entry *entries_out[KEYSPACE_SAMPLE_MAX]);
