/* cms.c: counting in a count-min sketch, and merging sketches.
 *
 * The sketch estimates how often each item has occurred, in a fixed amount of memory and without storing the items. It
 * has `depth` rows of `width` counters. An item has one counter in each row: the column is the item's hash, with the
 * row's number as the seed, modulo the width. Items that share a counter inflate each other's counts, so the smallest
 * of an item's counters is the best estimate.
 *
 * Example: CMS.INITBYDIM hits 4 2, then CMS.INCRBY hits a 5 b 2. Suppose that a and b collide in row 0:
 *
 *     row 0   | 0 | 7 | 0 | 0 |     a and b are both in column 1
 *     row 1   | 2 | 0 | 0 | 5 |     a is in column 3, b in column 0
 *
 * CMS.QUERY hits a returns min(7, 5) = 5.
 *
 *   I1  The one array holds exactly width x depth counters, and neither dimension is 0. The width is not stored.
 *   I2  All sketches of a merge have the same dimensions, so an item has the same counters in each. */
#include "core/types/cms/cms.h"

#include "core/base/digest/murmur.h"
#include "core/base/min_max.h"
#include "core/base/num.h"

enum { PAGE_CELLS = COW_PAGE_BYTES / sizeof(uint32_t) };

struct cms *cms_new(struct sketch_array counters, uint32_t depth, uint64_t total) {
    struct cms init = {.sketch = {.part_bytes = sizeof counters, .depth = depth}, .total = total};
    struct cms *s = sketch_new(&init, sizeof init);
    sketch_push(&s->sketch, &counters);
    return s;
}

static const uint32_t *counters_of(const struct cms *s) {
    return (const void *)sketch_array(&s->sketch, 0).data;
}

static size_t cells_of(const struct cms *s) {
    return sketch_array(&s->sketch, 0).len / sizeof(uint32_t);
}

static inline size_t index_of(uint64_t width, struct bytes item, uint32_t row) {
    return row * width + murmur_32(item, row) % width;
}

uint32_t cms_query(const struct cms *s, struct bytes item) {
    const uint32_t *counters = counters_of(s);
    uint32_t least = UINT32_MAX;
    uint64_t width = cms_width(s);
    for (uint32_t row = 0; row < s->sketch.depth; row++) {
        uint32_t count = counters[index_of(width, item, row)];
        least = MIN_OF(count, least);
    }
    return least;
}

uint32_t cms_add(struct cms *s, struct bytes item, uint64_t increment) {
    struct sketch_array counters = sketch_array(&s->sketch, 0);
    uint32_t least = UINT32_MAX;
    uint64_t width = cms_width(s);
    for (uint32_t row = 0; row < s->sketch.depth; row++) {
        uint32_t *count =
            sketch_edit(&s->sketch, counters, index_of(width, item, row) * sizeof least, sizeof least);
        *count = increment < UINT32_MAX - *count ? *count + (uint32_t)increment : UINT32_MAX;
        least = MIN_OF(*count, least);
    }
    s->total += increment;
    return least;
}

/* The weighted sum of the counters at `index`, or of the totals if that is SIZE_MAX. Negative after an overflow. */
static inline int64_t weighted_sum(const struct cms_source *sources, size_t count, size_t index) {
    int64_t sum = 0, term;
    for (size_t i = 0; i < count; i++) {
        const struct cms *from = sources[i].sketch;
        if (__builtin_mul_overflow(index == SIZE_MAX ? from->total : counters_of(from)[index],
                                   sources[i].weight, &term) ||
            !num_add(sum, term, &sum))
            return -1;
    }
    return sum;
}

/* Merges one page of counters, from counter `at` on. A page that does not change is not written. That avoids a copy for
 * a snapshot, and a page of zeros stays unbacked by physical memory. */
static void merge_page(struct cms *s, const struct cms_source *sources, size_t count, size_t at) {
    uint32_t sums[PAGE_CELLS];
    size_t cells = MIN_OF(cells_of(s) - at, PAGE_CELLS), bytes = cells * sizeof *sums;
    for (size_t i = 0; i < cells; i++)
        sums[i] = (uint32_t)weighted_sum(sources, count, at + i);
    if (memcmp(sums, counters_of(s) + at, bytes) != 0)
        memcpy(sketch_edit(&s->sketch, sketch_array(&s->sketch, 0), at * sizeof *sums, bytes), sums, bytes);
}

bool cms_merge_fits(const struct cms *s, const struct cms_source *sources, size_t count,
                    struct budget *budget) {
    for (size_t i = 0; i < count; i++)
        dcheck(cells_of(sources[i].sketch) == cells_of(s)); /* I2 */
    for (size_t i = 0, cells = cells_of(s); i < cells; i++)
        if ((uint64_t)weighted_sum(sources, count, i) > UINT32_MAX ||
            !budget_spend(budget, (int64_t)count * CMS_COUNTER_WORK))
            return false;
    return weighted_sum(sources, count, SIZE_MAX) >= 0;
}

size_t cms_merge_step(struct cms *s, const struct cms_source *sources, size_t count, size_t at) {
    if (at == cells_of(s)) {
        s->total = (uint64_t)weighted_sum(sources, count, SIZE_MAX);
        return 0;
    }
    merge_page(s, sources, count, at);
    return MIN_OF(cells_of(s) - at, PAGE_CELLS);
}

static void check(const void *object, ATTR_UNUSED uint8_t encoding) {
    const struct cms *s = object;
    sketch_check(&s->sketch, 0);
    must(s->sketch.depth != 0);
    must(cms_width(s) != 0);
    must(sketch_len(&s->sketch) == cms_width(s) * s->sketch.depth * sizeof(uint32_t)); /* I1 */
}

const struct value_ops cms_value_ops = SKETCH_VALUE_OPS(check);
