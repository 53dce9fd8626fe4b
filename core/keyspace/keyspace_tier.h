/* keyspace_tier.h: what a keyspace does for a flash tier.
 *
 * It tells the tier when a stub (core/value/entry.h) enters or leaves the table, so that the tier knows which records
 * are live. It also sums the sizes of the *movable* entries: those whose type and size allow their value to move to
 * flash. Thread: the owning shard. */
#pragma once

#include "core/keyspace/keyspace.h"

/* Constant while any keyspace uses it. */
struct keyspace_tier {
    size_t value_bytes_min; /* an entry with less than this besides its key and header is not movable */
    size_t entry_bytes_max; /* an entry with a larger entry_bytes is not movable */
    void (*on_stub)(struct keyspace_tier *tier, uint64_t location, bool has_entered);
    /* Optional. Called when a movable entry has entered the table or changed. */
    void (*on_movable)(struct keyspace_tier *tier, const struct keyspace *ks, const struct entry *e);
};

bool keyspace_tier_is_movable(const struct keyspace_tier *tier, const struct entry *e);

/* Replaces a movable entry with its stub, or a stub with its entry. Takes `now`, and frees `old`. This is no change of
 * the key, but an active snapshot saves the value before it leaves RAM. */
void keyspace_tier_exchange(struct keyspace *ks, uint64_t hash, struct entry *old, struct entry *now);
