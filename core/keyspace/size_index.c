/* size_index.c: a prefix set for each bin. The first bin ends at 512 bytes, and each further one at eight times that.
 *
 *   I1  An entry is listed in the bin of its present size, because the keyspace learns of each change. The index
 *       only guides sampling, so a release build goes on if a type breaks that rule. */
#include "core/keyspace/size_index.h"

#include "core/base/min_max.h"

enum { BIN_FIRST_BITS = 6, BIN_BITS = 3 };

struct size_index *size_index_new(void) {
    struct size_index *index = mem_zalloc(sizeof *index);
    index->bytes = sizeof *index;
    return index;
}

void size_index_free(struct size_index *index) {
    for (size_t i = 0; index != NULL && i < COUNT_OF(index->bins); i++)
        for (unsigned bin = 0; bin < SIZE_INDEX_BINS; bin++)
            (void)prefix_set_free_step(index->bins[i][bin].keys, BUDGET_UNLIMITED);
    mem_free(index);
}

/* Returns NULL for an entry that is not listed. */
static inline struct size_bin *bin_of(struct size_index *index, struct size_place place) {
    unsigned bin = (63 - (unsigned)__builtin_clzll(place.bytes >> BIN_FIRST_BITS | 1)) / BIN_BITS;
    return place.class != KEYSPACE_PLAIN ? &index->bins[place.class - 1][MIN_OF(bin, SIZE_INDEX_BINS - 1)]
                                         : NULL;
}

bool size_index_update(struct size_index *index, struct size_place was, struct size_place now) {
    struct size_bin *from = bin_of(index, was), *to = bin_of(index, now);
    dcheck(from == NULL || from->bytes >= was.bytes); /* I1 */
    index->classes[was.class].count -= was.bytes != 0;
    index->classes[was.class].bytes -= was.bytes;
    index->classes[now.class].count += now.bytes != 0;
    index->classes[now.class].bytes += now.bytes;
    if (from != NULL)
        from->bytes -= was.bytes;
    if (to != NULL)
        to->bytes += now.bytes;
    return from != to;
}

void size_index_relist(struct size_index *index, struct size_place was, struct size_place now,
                       uint64_t hash) {
    struct size_bin *from = bin_of(index, was), *to = bin_of(index, now);
    [[maybe_unused]] bool is_removed =
        from == NULL || prefix_set_remove(&from->keys, prefix_set_prefix(hash), &index->bytes);
    dcheck(is_removed); /* I1 */
    dcheck(from == NULL || from->keys != NULL || from->bytes == 0);
    if (to != NULL)
        prefix_set_add(&to->keys, prefix_set_prefix(hash), &index->bytes);
}

const uint32_t *size_index_random(const struct size_index *index, struct size_draw draw) {
    const struct size_bin *bins = index->bins[draw.class - 1];
    uint64_t at = rng_below(draw.rng, size_index_weight(index, draw));
    for (const struct size_bin *bin = bins; bin < bins + SIZE_INDEX_BINS; bin++) {
        size_t weight = bin->keys != NULL ? bin->bytes + bin->keys->count * draw.mean_bytes : 0;
        if (at < weight)
            return prefix_set_random(bin->keys, draw.rng);
        at -= weight;
    }
    dcheck(false); /* I1 */
    return NULL;
}
