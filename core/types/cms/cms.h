/* cms.h: a count-min sketch: rows of 32-bit counters, in which each item has one counter per row. The counter positions
 * are those of RedisBloom 8.8.0. Thread: the value's owner. */
#pragma once

#include "core/base/budget.h"
#include "core/value/sketch.h"

struct cms {
    struct sketch sketch; /* one array: the counters, row by row */
    uint64_t total;       /* the sum of all increments; it wraps around */
};

/* Gives a sketch that takes `counters`: `depth` rows of equal width. Neither dimension may be 0. */
struct cms *cms_new(struct sketch_array counters, uint32_t depth, uint64_t total);

static inline uint64_t cms_width(const struct cms *s) {
    return sketch_array(&s->sketch, 0).len / sizeof(uint32_t) / s->sketch.depth;
}

/* The estimate of the item's count: the smallest of its counters. */
uint32_t cms_query(const struct cms *s, struct bytes item);

/* Returns the item's new count. Counters stop at UINT32_MAX. */
uint32_t cms_add(struct cms *s, struct bytes item, uint64_t increment);

struct cms_source {
    const struct cms *sketch;
    int64_t weight;
};

enum { CMS_COUNTER_WORK = 4 }; /* estimated nanoseconds for one counter of one source */

/* True if all counters and the total of the sources' weighted sum are in range. False also if the budget ends. The
 * sources must have the dimensions of `s`, and may include `s` itself. */
bool cms_merge_fits(const struct cms *s, const struct cms_source *sources, size_t count,
                    struct budget *budget);

/* Replaces some counters of `s`, from number `at` on, by that sum, and returns how many. Call it again after those,
 * until it returns 0. */
size_t cms_merge_step(struct cms *s, const struct cms_source *sources, size_t count, size_t at);
