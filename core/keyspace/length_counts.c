/* length_counts.c: the list of bins, and the conversions between it and the counters.
 *
 *   I1  The list is empty while there are counters. */
#include "core/keyspace/length_counts.h"

#include "core/base/mem.h"

#include <string.h>

ATTR_NOINLINE void length_counts__add_listed(struct length_counts *counts, unsigned bin) {
    if (counts->listed_count < LENGTH_COUNTS_LISTED_MAX) {
        counts->listed[counts->listed_count++] = (uint8_t)bin;
        return;
    }
    uint32_t *by_bin = mem_alloc(LENGTH_COUNTS_BINS * sizeof *by_bin);
    length_counts_get(counts, by_bin);
    by_bin[bin]++;
    *counts = (struct length_counts){.by_bin = by_bin}; /* I1 */
}

ATTR_NOINLINE void length_counts__remove_listed(struct length_counts *counts, unsigned bin) {
    uint8_t *found = memchr(counts->listed, (int)bin, counts->listed_count);
    must(found != NULL);
    *found = counts->listed[--counts->listed_count];
}

void length_counts_shrink(struct length_counts *counts) {
    if (counts->by_bin == NULL)
        return;
    dcheck(counts->listed_count == 0); /* I1 */
    for (unsigned bin = 0; bin < LENGTH_COUNTS_BINS; bin++) {
        for (uint32_t i = 0; i < counts->by_bin[bin]; i++) {
            must(counts->listed_count < LENGTH_COUNTS_LISTED_MAX);
            counts->listed[counts->listed_count++] = (uint8_t)bin;
        }
    }
    mem_free(counts->by_bin);
    counts->by_bin = NULL;
}

void length_counts_get(const struct length_counts *counts, uint32_t *by_bin_out) {
    if (counts->by_bin != NULL) {
        memcpy(by_bin_out, counts->by_bin, LENGTH_COUNTS_BINS * sizeof *by_bin_out);
        return;
    }
    memset(by_bin_out, 0, LENGTH_COUNTS_BINS * sizeof *by_bin_out);
    for (unsigned i = 0; i < counts->listed_count; i++)
        by_bin_out[counts->listed[i]]++;
}
