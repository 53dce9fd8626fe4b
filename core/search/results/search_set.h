/* search_set.h: unordered sets, which find the group of a row and count distinct values.
 *
 * A set holds either values or *keys*, which are arrays of values that the caller owns. An operation takes O(1) on
 * average, and never moves more than a few thousand members. The memory comes from pools, like that of a tree
 * (search_tree.h). Not thread-safe. */
#pragma once

#include "core/search/results/search_tree.h"

/* Fields are private. */
struct search_set_node {
    union {
        struct search_set_slot *slots;
        struct search_set_node *children;
    };
    uint32_t capacity; /* of `slots`; 0 if the node has children or is empty */
    uint32_t count;    /* of the members in `slots`, or of `children` */
};

/* A zeroed set is empty. */
struct search_set {
    uint64_t count;
    /* private */
    uint64_t seed;
    struct search_set_node root;
};

/* The most values whose cache misses are made to overlap. */
enum { SEARCH_SET_BATCH_MAX = 32 };

/* Returns the hash of a key of `width` values in this set, and prefetches its slot. */
uint32_t search_set_hash(struct search_set *set, struct search_pool *pool, const struct search_value *values,
                         unsigned width);

/* Prefetches the keys with these hashes, and the memory that follows each. */
void search_set_prefetch_keys(const struct search_set *set, const uint32_t *hashes, unsigned count);

/* Returns the place that points to the key which is equal to `width` values. If it holds NULL, the key is new, and the
 * caller must store a lasting copy there before the next call. */
struct search_value **search_set_open_key(struct search_set *set, struct search_pool *pool,
                                          const struct search_value *values, unsigned width, uint32_t hash);

/* Adds a value unless the set has an equal one. The set copies it, but may share its text if the pool is_sharing. */
void search_set_add(struct search_set *set, struct search_pool *pool, struct search_value value);

/* Adds up to SEARCH_SET_BATCH_MAX values, each to its own set. A set may occur several times. */
void search_set_add_batch(struct search_set *const *sets, struct search_pool *pool,
                          const struct search_value *values, unsigned count);

/* Removes any value from a set that is not empty. The value lasts as long as the pools. Nothing can be added to the set
 * afterwards. */
struct search_value search_set_take(struct search_set *set, struct search_pool *pool);
