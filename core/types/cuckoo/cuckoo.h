/* cuckoo.h: a scalable cuckoo filter: a chain of tables of one-byte fingerprints, in which 0 is a free slot.
 * Every operation leaves the same bytes as in RedisBloom 8.8.0. Thread: the value's owner. */
#pragma once

#include "core/base/min_max.h"
#include "core/value/sketch.h"

enum {
    CUCKOO_TABLES_MAX = 65535,
    CUCKOO_BUCKET_SIZE_MAX = 255,
    CUCKOO_ITERATIONS_MAX = 65535,
    CUCKOO_EXPANSION_MAX = 32768,
};

struct cuckoo_shape {
    uint16_t bucket_size; /* in slots */
    uint16_t iterations;  /* evictions before an insertion gives up */
    uint16_t expansion;   /* the size factor from one table to the next; 0: the filter cannot grow */
};

struct cuckoo {
    struct sketch sketch; /* an array of slots for each table */
    uint64_t items;
    uint64_t deletes; /* since the last compaction */
    struct cuckoo_shape shape;
};

/* Gives a chain without tables. */
struct cuckoo *cuckoo_new(struct cuckoo_shape shape, uint64_t items, uint64_t deletes);

/* The number of buckets of one table. It is a power of two, so the lowest set bit of the length gives it without a
 * division. */
static inline uint64_t cuckoo_buckets(const struct cuckoo *c, size_t index) {
    size_t slots = sketch_array(&c->sketch, index).len;
    return (slots & -slots) >> __builtin_ctz(c->shape.bucket_size);
}

enum { CUCKOO_CLIENT_TABLES_MIN = 1024 };

/* The most tables that a client may give a filter. This bounds the work for each item. As in Redis, cf-max-expansions
 * itself is checked only at the start of a command, so one command may exceed it. */
static inline uint64_t cuckoo_client_tables_max(int64_t max_expansions) {
    return (uint64_t)MAX_OF(max_expansions, CUCKOO_CLIENT_TABLES_MIN);
}

/* Validates an untrusted shape and number of buckets of the first table. */
bool cuckoo_shape_is_valid(struct cuckoo_shape shape, uint64_t buckets);

/* The number of buckets of the next table, or 0 if the filter cannot grow. The filter must have a table. */
uint64_t cuckoo_next_buckets(const struct cuckoo *c);

/* Appends a table, and takes its slots. */
void cuckoo_push(struct cuckoo *c, struct sketch_array slots);

/* The hash by which cuckoo_has, cuckoo_count, cuckoo_add and cuckoo_remove identify an item. */
uint64_t cuckoo_hash(struct bytes item);

/* True if the item is probably in the filter. */
bool cuckoo_has(const struct cuckoo *c, uint64_t hash);

/* An upper bound on the number of times that the item is in the filter. */
uint64_t cuckoo_count(const struct cuckoo *c, uint64_t hash);

/* Returns false, changing nothing, if there is no room. The caller may then push a table and try again.
 * Adds the number of fingerprints that it has evicted, successfully or not, to *evictions. */
bool cuckoo_add(struct cuckoo *c, uint64_t hash, uint64_t *evictions);

/* Removes one occurrence, if there is any. Compacts when the deletions exceed a tenth of the items. */
bool cuckoo_remove(struct cuckoo *c, uint64_t hash);

/* Moves fingerprints to earlier tables, and frees the last tables if that empties them. O(slots x bucket size). */
void cuckoo_compact(struct cuckoo *c);
