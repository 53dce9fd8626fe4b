/* segment.h: up to 64 buckets that hold the entries of one hash range.
 *
 * A segment of depth d holds the hashes with one d-bit prefix. The next 16 bits are an entry's subhash, and its home
 * bucket is subhash * bucket_count / 65536, so buckets are in hash order at any size. A segment grows through
 * segment_sizes[] and is then split in two (directory.h).
 *
 * struct segment is a temporary copy. The directory holds the real state: a 64-bit reference with everything a lookup
 * needs, and a struct segment_info.
 *
 * Resizing a segment may move the buckets of other segments (bucket_pool.h), so keep only one open at a time. */
#pragma once

#include "core/keyspace/bucket_pool.h"

enum {
    SEGMENT_BUCKETS_MAX = 64,
    SEGMENT_SLOTS_MAX = SEGMENT_BUCKETS_MAX * BUCKET_SLOTS,
    SEGMENT_SUBHASH_BITS = 16,
    /* With at least this many buckets, each spans at most 2^BUCKET_FRAGMENT_BITS subhashes, so the bucket index and
     * fragment determine the subhash. */
    SEGMENT_KNOWN_SUBHASH_MIN = 1 << (SEGMENT_SUBHASH_BITS - BUCKET_FRAGMENT_BITS),
};

/* Overflow area for entries that exceed the maximum probe length. Only bad hash functions need it. */
struct segment_stash {
    uint32_t count;
    uint32_t cap;
    struct entry *entries[];
};

struct segment_info {
    int64_t visit_ms; /* next active expiry scan; INT64_MAX if nothing expires */
    struct segment_stash *stash;
    uint32_t used; /* entries, those in the stash included */
    uint32_t expiring; /* entries with a key or field TTL */
    uint32_t removed; /* removals since the last rebuild */
    uint32_t block;   /* block index in the bucket pool */
};

struct segment {
    struct bucket *buckets;
    uint32_t bucket_count;
    uint32_t depth; /* length of the hash prefix that all its keys share, in bits */
    uint64_t first_hash; /* start of the hash range; identifies the segment to the bucket pool */
    struct segment_info *info;
};

/* State shared by all segments of a keyspace. */
struct segment_env {
    uint64_t (*hash)(struct bytes key, uint64_t seed);
    uint64_t seed;
    struct bucket_pool pool;
};

/* An entry's position: a bucket slot, or a stash index if `bucket` is NULL. */
struct segment_pos {
    struct bucket *bucket;
    uint32_t slot;
    bool found;
};

/* The read-only bucket shared by all unallocated segments. */
extern const struct bucket segment_empty_bucket;

/* Packs the directory's ref to a segment: bits 0..5 bucket count - 1, bits 6..47 bucket address, bits 56..61 depth. */
static inline uint64_t segment_ref(const struct bucket *buckets, uint32_t bucket_count, uint32_t depth) {
    return (uint64_t)(uintptr_t)buckets | (bucket_count - 1) | (uint64_t)depth << 56;
}

static inline struct bucket *segment_ref_buckets(uint64_t ref) {
    return (struct bucket *)(uintptr_t)(ref & UINT64_C(0x0000ffffffffffc0));
}

static inline uint32_t segment_ref_bucket_count(uint64_t ref) {
    return (uint32_t)(ref & 63) + 1;
}

static inline uint32_t segment_ref_depth(uint64_t ref) {
    return (uint32_t)(ref >> 56);
}

static inline uint64_t segment_ref_empty(uint32_t depth) {
    return segment_ref(&segment_empty_bucket, 1, depth);
}

/* True if the segment has no buckets of its own yet. A segment with buckets may also have no entries. */
static inline bool segment_is_empty(const struct segment *s) {
    return s->buckets == &segment_empty_bucket;
}

static inline uint32_t segment_subhash(uint64_t hash, uint32_t depth) {
    return (uint32_t)(hash << depth >> (64 - SEGMENT_SUBHASH_BITS));
}

static inline uint32_t segment_home(uint32_t subhash, uint32_t bucket_count) {
    return subhash * bucket_count >> SEGMENT_SUBHASH_BITS;
}

/* The lowest subhash whose home is `bucket` or later. */
static inline uint32_t segment_first_subhash(uint32_t bucket, uint32_t bucket_count) {
    return ((bucket << SEGMENT_SUBHASH_BITS) + bucket_count - 1) / bucket_count;
}

/* Looks for `key` among the entries displaced from bucket `home`, excluding the stash. NULL if not found. */
struct entry *segment_find_displaced(const struct bucket *buckets, uint32_t bucket_count, uint32_t home,
                                     uint32_t subhash, struct bytes key);

/* The first displaced entry whose fragment matches `subhash`, or NULL. Does not compare keys. */
const struct entry *segment_displaced_candidate(const struct bucket *buckets, uint32_t bucket_count,
                                                uint32_t home, uint32_t subhash);

/* Looks for `key` in the stash, which may be NULL. Returns NULL if not found. */
struct entry *segment_find_stashed(const struct segment_stash *stash, struct bytes key);

/* Finds an entry's position by key or, if `identity` is not NULL, by that address, which is not dereferenced. */
struct segment_pos segment_locate(const struct segment *s, uint64_t hash, struct bytes key,
                                  const struct entry *identity);

/* The bucket word at `pos`: the entry's address and expiring flag. */
uint64_t segment_pos_word(const struct segment *s, struct segment_pos pos);

/* Replaces the entry at `pos` with one of the same hash and updates the counts. */
void segment_replace(struct segment *s, struct segment_pos pos, struct entry *e);

/* Adds an entry with a new key. Returns false if the segment must grow first. With `force`, an allocated segment always
 * accepts it, using the stash if necessary. */
bool segment_add(struct segment *s, uint64_t hash, struct entry *e, bool force);

/* Removes and returns the entry at `pos`. */
struct entry *segment_remove(struct segment *s, struct segment_pos pos);

/* The number of buckets for `used` entries with a little room; at most SEGMENT_BUCKETS_MAX. */
uint32_t segment_size_for(uint32_t used);

/* The next larger number of buckets, or 0 if there is none. */
uint32_t segment_next_size(uint32_t bucket_count);

/* After segment_add failed: true if the segment is full enough for growing or splitting to help. */
bool segment_should_grow(const struct segment *s);

/* Rehashes into `bucket_count` buckets. At the same size, this moves displaced entries home where possible. */
void segment_rebuild(struct segment *s, uint32_t bucket_count, struct segment_env *env);

/* Splits s by the next hash bit, invalidating it. The caller has set the depth and info of `low` and `high`. */
void segment_split(const struct segment *s, struct segment *low, struct segment *high,
                   struct segment_env *env);

/* Moves all entries of `from` into `s` and invalidates `from`. The caller has set the new depth. */
void segment_merge(struct segment *s, const struct segment *from, struct segment_env *env);

/* Frees the buckets and the stash, not the entries; the segment is empty afterwards. */
void segment_drop(struct segment *s, struct segment_env *env);

/* Flat access to all slots, including the stash: their number, and the word in one (0 if empty). */
uint32_t segment_slot_count(const struct segment *s);
uint64_t segment_slot_word(const struct segment *s, uint32_t index);

static inline struct segment_pos segment_pos_of_slot(const struct segment *s, uint32_t index) {
    uint32_t slots = s->bucket_count * BUCKET_SLOTS;
    if (index >= slots)
        return (struct segment_pos){NULL, index - slots, true};
    return (struct segment_pos){&s->buckets[index / BUCKET_SLOTS], index % BUCKET_SLOTS, true};
}

/* Prefetches all entries, or the expiring ones. */
void segment_prefetch(const struct segment *s, bool expiring_only);

/* Prefetches the entries of one bucket: all of them, or the expiring ones. */
void segment_prefetch_bucket(const struct segment *s, uint32_t bucket, bool expiring_only);

/* Calls `visit` for each entry whose home is `home`. */
void segment_each_at_home(const struct segment *s, uint32_t home, const struct segment_env *env,
                          void (*visit)(void *ctx, struct entry *e, uint64_t hash), void *ctx);

/* Calls `visit` once for each entry that may have this subhash. Does not read the entries. */
void segment_each_candidate(const struct segment *s, uint32_t subhash,
                            void (*visit)(void *ctx, struct entry *e), void *ctx);

/* Asserts the invariants of segment.c, and those of each entry. */
void segment_check(const struct segment *s, const struct segment_env *env);
