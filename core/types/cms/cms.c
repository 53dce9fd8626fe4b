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

#include <stdckdint.h>

struct cms *cms_new(struct sketch_array counters, uint32_t depth, unsigned cell_bytes, uint64_t total) {
    struct cms init = {
        .sketch = {.part_bytes = sizeof counters, .depth = depth}, .total = total, .cell_bytes = cell_bytes};
    struct cms *s = sketch_new(&init, sizeof init);
    sketch_push(&s->sketch, &counters);
    return s;
}

/* Copies one little-endian counter. The constant lets the compiler use a single move for the usual size. */
static inline void copy_cell(const struct cms *s, void *to, const void *from) {
    if (LIKELY(s->cell_bytes == CMS_CELL_BYTES_DEFAULT))
        memcpy(to, from, CMS_CELL_BYTES_DEFAULT);
    else
        memcpy(to, from, s->cell_bytes);
}

static inline uint64_t get_cell(const struct cms *s, size_t index) {
    const void *counters = sketch_array(&s->sketch, 0).data;
    uint64_t count = 0;
    if (LIKELY(s->cell_bytes == CMS_CELL_BYTES_DEFAULT))
        return ((const uint32_t *)counters)[index];
    memcpy(&count, (const char *)counters + index * s->cell_bytes, s->cell_bytes);
    return count;
}

static uint64_t cell_max(const struct cms *s) {
    return s->cell_bytes == sizeof(int64_t) ? INT64_MAX : (UINT64_C(1) << 8 * s->cell_bytes) - 1;
}

static size_t cells_of(const struct cms *s) {
    return sketch_array(&s->sketch, 0).len / s->cell_bytes;
}

static inline size_t index_of(uint64_t width, struct bytes item, uint32_t row) {
    return row * width + murmur_32(item, row) % width;
}

bool cms_has_valid_counters(const struct cms *s) {
    for (size_t left = s->cell_bytes == sizeof(int64_t) ? cells_of(s) : 0; left != 0; left--)
        if (get_cell(s, left - 1) > INT64_MAX)
            return false;
    return true;
}

uint64_t cms_query(const struct cms *s, struct bytes item) {
    uint64_t least = UINT64_MAX, width = cms_width(s);
    for (uint32_t row = 0; row < s->sketch.depth; row++) {
        uint64_t count = get_cell(s, index_of(width, item, row));
        least = MIN_OF(count, least);
    }
    return least;
}

/* A sum below zero wraps around to more than INT64_MAX, so one comparison checks both ends of a range. */
static bool can_add(const struct cms *s, struct bytes item, int64_t increment) {
    uint64_t width = cms_width(s);
    for (uint32_t row = 0; row < s->sketch.depth; row++)
        if (get_cell(s, index_of(width, item, row)) + (uint64_t)increment > cell_max(s))
            return false;
    return s->total + (uint64_t)increment <= INT64_MAX;
}

static bool may_saturate(const struct cms *s, int64_t increment) {
    return s->cell_bytes == CMS_CELL_BYTES_DEFAULT && increment >= 0;
}

bool cms_would_saturate(const struct cms *s, struct bytes item, int64_t increment) {
    return may_saturate(s, increment) && !can_add(s, item, increment);
}

int64_t cms_add(struct cms *s, struct bytes item, int64_t increment) {
    struct sketch_array counters = sketch_array(&s->sketch, 0);
    uint64_t max = cell_max(s), least = max, width = cms_width(s);
    bool saturates = may_saturate(s, increment);
    if (!saturates && !can_add(s, item, increment))
        return -1;
    for (uint32_t row = 0; row < s->sketch.depth; row++) {
        size_t index = index_of(width, item, row);
        uint64_t sum = get_cell(s, index) + (uint64_t)increment, count = MIN_OF(sum, max);
        copy_cell(s, sketch_edit(&s->sketch, counters, index * s->cell_bytes, s->cell_bytes), &count);
        least = MIN_OF(count, least);
    }
    s->total += (uint64_t)increment;
    return saturates && least == max ? -1 : (int64_t)least;
}

/* The weighted sum of the counters at `index`, or of the totals if that is SIZE_MAX. Negative after an overflow. */
static inline int64_t weighted_sum(const struct cms_source *sources, size_t count, size_t index) {
    int64_t sum = 0, term;
    for (size_t i = 0; i < count; i++) {
        const struct cms *from = sources[i].sketch;
        if (ckd_mul(&term, index == SIZE_MAX ? from->total : get_cell(from, index), sources[i].weight) ||
            !num_add(sum, term, &sum))
            return -1;
    }
    return sum;
}

/* Merges one page of counters, from counter `at` on. A page that does not change is not written. That avoids a copy for
 * a snapshot, and a page of zeros stays unbacked by physical memory. Returns the number of counters. */
static size_t merge_page(struct cms *s, const struct cms_source *sources, size_t count, size_t at) {
    struct sketch_array counters = sketch_array(&s->sketch, 0);
    char sums[COW_PAGE_BYTES] = {0};
    size_t offset = at * s->cell_bytes, bytes = MIN_OF(counters.len - offset, sizeof sums);
    for (size_t done = 0; done < bytes; done += s->cell_bytes)
        copy_cell(s, sums + done, &(int64_t){weighted_sum(sources, count, at++)});
    if (memcmp(sums, counters.data + offset, bytes) != 0)
        memcpy(sketch_edit(&s->sketch, counters, offset, bytes), sums, bytes);
    return bytes / s->cell_bytes;
}

bool cms_merge_fits(const struct cms *s, const struct cms_source *sources, size_t count,
                    struct budget *budget) {
    for (size_t i = 0; i < count; i++)
        dcheck(cells_of(sources[i].sketch) == cells_of(s)); /* I2 */
    for (size_t i = 0, cells = cells_of(s); i < cells; i++)
        if ((uint64_t)weighted_sum(sources, count, i) > cell_max(s) ||
            !budget_spend(budget, (int64_t)count * CMS_COUNTER_WORK))
            return false;
    return weighted_sum(sources, count, SIZE_MAX) >= 0;
}

size_t cms_merge_step(struct cms *s, const struct cms_source *sources, size_t count, size_t at) {
    if (at == cells_of(s)) {
        s->total = (uint64_t)weighted_sum(sources, count, SIZE_MAX);
        return 0;
    }
    return merge_page(s, sources, count, at);
}

static void check(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct cms *s = object;
    sketch_check(&s->sketch, 0);
    must(s->sketch.depth != 0);
    must(cms_width(s) != 0);
    must(sketch_len(&s->sketch) == cms_width(s) * s->sketch.depth * s->cell_bytes); /* I1 */
}

const struct value_ops cms_value_ops = SKETCH_VALUE_OPS(check);
