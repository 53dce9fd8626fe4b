/* size_index.h: a keyspace's entries by class and size, so that the rare ones can be sampled. Private to core/keyspace.
 *
 * Twelve values of 3 MB among a million stubs hold half the memory, but random keys hardly ever include one. The index
 * lists all entries except those of KEYSPACE_PLAIN, which it only counts. It changes when an entry changes its class
 * or its *bin*, which is a range of sizes, and not with every write. */
#pragma once

#include "core/keyspace/keyspace.h"
#include "core/keyspace/prefix_set.h"

enum { SIZE_INDEX_BINS = 8 };

/* The place of an entry in the index. With 0 bytes it stands for no entry. */
struct size_place {
    enum keyspace_class class;
    size_t bytes;
};

struct size_bin {
    struct prefix_set *keys;
    size_t bytes;
};

struct size_index {
    size_t bytes; /* of the index itself */
    struct keyspace_amount classes[KEYSPACE_CLASS_COUNT];
    struct size_bin bins[KEYSPACE_CLASS_COUNT - 1][SIZE_INDEX_BINS]; /* none for KEYSPACE_PLAIN */
};

/* How to draw entries of a class other than KEYSPACE_PLAIN. The chance of an entry is proportional to its size plus
 * `mean_bytes`. So half of the draws are by number, and half by bytes. */
struct size_draw {
    enum keyspace_class class;
    size_t mean_bytes;
    struct rng *rng;
};

struct size_index *size_index_new(void);

/* NULL is allowed. */
void size_index_free(struct size_index *index);

/* Accounts for the entry of a key that has come, gone or changed. Returns true if size_index_relist must follow. */
bool size_index_update(struct size_index *index, struct size_place was, struct size_place now) ATTR_MUST_USE;
void size_index_relist(struct size_index *index, struct size_place was, struct size_place now, uint64_t hash);

/* The sum of the chances of the entries of draw.class. */
static inline size_t size_index_weight(const struct size_index *index, struct size_draw draw) {
    return index->classes[draw.class].bytes + index->classes[draw.class].count * draw.mean_bytes;
}

/* The hash prefix of a random entry, as from prefix_set_random. The class must have one. */
const uint32_t *size_index_random(const struct size_index *index, struct size_draw draw);
