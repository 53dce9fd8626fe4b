/* keyspace_tier.h: what a keyspace does for a flash tier.
 *
 * It tells the tier when a stub (core/value/entry.h) enters or leaves the table, so that the tier knows which records
 * are live. It also sorts the entries into the classes of enum keyspace_class, from which evict_pool.h can sample.
 * Thread: the owning shard. */
#pragma once

#include "core/keyspace/keyspace.h"

enum { KEYSPACE_TIER_KEY_BYTES_MAX = 8 << 10 }; /* the value of a longer key is not movable */

/* Constant while any keyspace uses it. */
struct keyspace_tier {
    size_t value_bytes_min; /* an entry with less than this besides its key and header is not movable */
    size_t entry_bytes_max; /* an entry with a larger entry_bytes is not movable */
    size_t (*cold_bytes)(uint64_t location); /* the space that a cold value takes */
    void (*on_stub)(struct keyspace_tier *tier, uint64_t location, bool has_entered);
    /* Optional. Called when a movable entry has entered the table or changed. */
    void (*on_movable)(struct keyspace_tier *tier, const struct keyspace *ks, const struct entry *e);
};

enum keyspace_class keyspace_tier_class(const struct keyspace_tier *tier, const struct entry *e);

static inline bool keyspace_tier_is_movable(const struct keyspace_tier *tier, const struct entry *e) {
    return keyspace_tier_class(tier, e) == KEYSPACE_MOVABLE;
}

/* The movable entry with this hash, or NULL. `ks` may be NULL. */
struct entry *keyspace_tier_find_movable(const struct keyspace *ks, uint64_t hash);

/* The space that the value of a stub takes; 0 for any other entry. */
static inline size_t keyspace_tier_cold_bytes(const struct keyspace_tier *tier, const struct entry *e) {
    return entry_is_stub(e) ? tier->cold_bytes(entry_location(e)) : 0;
}

/* Replaces a movable entry with its stub, or a stub with its entry. Takes `now`, and gives `old`. This is no change of
 * the key, but an active snapshot saves the value before it leaves RAM. */
void keyspace_tier_exchange(struct keyspace *ks, uint64_t hash, struct entry *old, struct entry *now);
