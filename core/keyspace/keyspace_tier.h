/* keyspace_tier.h: what a keyspace does for a flash tier and for compression.
 *
 * It reports when a stub (core/value/entry.h) enters or leaves the table, so that both know which records and
 * dictionaries are in use. It also sorts the entries into the classes of enum keyspace_class, from which evict_pool.h
 * can sample. Thread: the owning shard. */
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

/* Compression can be turned on at any time, so an entry carries a mark that makes it KEYSPACE_COMPRESSIBLE. */
struct keyspace_compressor {
    bool
        is_enabled; /* false: no entry gets the mark. A keyspace that is older than `true` needs keyspace_tier_review */
    /* Decides on the mark when a value has entered the table, or its entry_bytes has changed to `bytes`. */
    bool (*admit)(struct keyspace_compressor *compressor, const struct keyspace *ks, int db,
                  const struct entry *e, size_t bytes);
    /* Counts the uses of an entry_method other than 0. `change` is 1, or -1, which any thread may pass. */
    void (*count_use)(struct keyspace_compressor *compressor, unsigned method, int change);
    /* Counts the values that are compressed in RAM, with a `change` as above. */
    void (*count_value)(struct keyspace_compressor *compressor, struct entry_compressed_sizes sizes,
                        int change);
};

/* `tier` may be NULL. */
enum keyspace_class keyspace_tier_class(const struct keyspace_tier *tier, const struct entry *e);

/* True if the value can move to flash. That includes most compressible ones. */
bool keyspace_tier_is_movable(const struct keyspace_tier *tier, const struct entry *e);

/* The entry with this hash, or NULL. `ks` may be NULL. */
struct entry *keyspace_tier_find(const struct keyspace *ks, uint64_t hash);

/* Asks the compressor again whether an entry gets the mark. With NULL, it only makes the keyspace ask from now on. A
 * scan's visitor may call this, and keyspace_tier_unmark. */
void keyspace_tier_review(struct keyspace *ks, struct entry *e);

/* Takes the mark from an entry, until its size changes or it is reviewed. */
void keyspace_tier_unmark(struct keyspace *ks, struct entry *e);

/* The movable entry with this hash, or NULL. `ks` may be NULL. */
struct entry *keyspace_tier_find_movable(const struct keyspace *ks, uint64_t hash);

/* The space that a value on flash takes; 0 for any other entry. */
static inline size_t keyspace_tier_cold_bytes(const struct keyspace_tier *tier, const struct entry *e) {
    return entry_is_on_flash(e) ? tier->cold_bytes(entry_location(e)) : 0;
}

/* Replaces an entry with another form of the same value, such as its stub. Takes `now`, and gives `old`. This is no
 * change of the key, but an active snapshot saves the value before it becomes a stub. */
void keyspace_tier_exchange(struct keyspace *ks, uint64_t hash, struct entry *old, struct entry *now);
