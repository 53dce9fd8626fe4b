/* length_counts.h: the number of a keyspace's entries in each entry_length_bin, for INFO keysizes.
 *
 * A counter for every bin takes 724 bytes, and each database has a keyspace on each shard. So a keyspace with few
 * entries only lists their bins. Zero the struct to begin. Private to core/keyspace. */
#pragma once

#include "core/value/entry_length.h"

enum { LENGTH_COUNTS_LISTED_MAX = 23, LENGTH_COUNTS_BINS = ENTRY_LENGTH_NO_BIN + 1 };

static_assert(ENTRY_LENGTH_NO_BIN <= UINT8_MAX, "a bin fits a byte");

struct length_counts {
    uint32_t *by_bin; /* LENGTH_COUNTS_BINS counters; NULL while the list is used */
    uint8_t listed_count;
    uint8_t listed[LENGTH_COUNTS_LISTED_MAX]; /* the bin of each entry, in any order */
};

/* The paths of length_counts_add and length_counts_remove without `by_bin`. */
void length_counts__add_listed(struct length_counts *counts, unsigned bin);
void length_counts__remove_listed(struct length_counts *counts, unsigned bin);

static inline void length_counts_add(struct length_counts *counts, unsigned bin) {
    if (LIKELY(counts->by_bin != NULL))
        counts->by_bin[bin]++;
    else
        length_counts__add_listed(counts, bin);
}

/* The bin must have an entry. */
static inline void length_counts_remove(struct length_counts *counts, unsigned bin) {
    if (LIKELY(counts->by_bin != NULL))
        counts->by_bin[bin]--;
    else
        length_counts__remove_listed(counts, bin);
}

/* The memory that the struct owns. */
static inline size_t length_counts_bytes(const struct length_counts *counts) {
    return counts->by_bin != NULL ? LENGTH_COUNTS_BINS * sizeof *counts->by_bin : 0;
}

/* Returns to the list, after which the struct owns no memory. The entries must fit the list. */
void length_counts_shrink(struct length_counts *counts);

/* Writes LENGTH_COUNTS_BINS counters. */
void length_counts_get(const struct length_counts *counts, uint32_t *by_bin_out);
