/* cms.h: a count-min sketch: rows of counters, in which each item has one counter per row. The counter positions
 * are those of RedisBloom 8.8.0. Thread: the value's owner. */
#pragma once

#include "core/base/budget.h"
#include "core/value/sketch.h"

enum { CMS_CELL_BYTES_DEFAULT = 4 }; /* the only size of a counter before Redis 8.12 */

struct cms {
    struct sketch sketch; /* one array: the counters, row by row */
    uint64_t total;       /* the sum of all increments; it wraps around */
    unsigned cell_bytes;  /* of one counter */
};

static inline bool cms_is_cell_size(uint64_t bytes) {
    return bytes == 1 || bytes == 2 || bytes == 4 || bytes == 8;
}

/* Gives a sketch that takes `counters`: `depth` rows of equal width. Neither dimension may be 0. */
struct cms *cms_new(struct sketch_array counters, uint32_t depth, unsigned cell_bytes, uint64_t total);

static inline uint64_t cms_width(const struct cms *s) {
    return sketch_array(&s->sketch, 0).len / ((uint64_t)s->cell_bytes * s->sketch.depth);
}

/* The estimate of the item's count: the smallest of its counters. */
uint64_t cms_query(const struct cms *s, struct bytes item);

/* Returns the item's new count, or -1 if that is out of range. Nothing has changed then, as in Redis 8.12, with one
 * exception from Redis 8.8: rising counters of the default size stop at UINT32_MAX. */
int64_t cms_add(struct cms *s, struct bytes item, int64_t increment);

/* True if cms_add would apply an increment that Redis 8.12 refuses as an overflow. */
bool cms_would_saturate(const struct cms *s, struct bytes item, int64_t increment);

/* False if a loaded sketch has a counter above INT64_MAX. */
bool cms_has_valid_counters(const struct cms *s);

struct cms_source {
    const struct cms *sketch;
    int64_t weight;
};

enum { CMS_COUNTER_WORK = 4 }; /* estimated nanoseconds for one counter of one source */

/* True if all counters and the total of the sources' weighted sum are in range. False also if the budget ends. The
 * sources must have the dimensions and cell size of `s`, and may include `s` itself. */
bool cms_merge_fits(const struct cms *s, const struct cms_source *sources, size_t count,
                    struct budget *budget);

/* Replaces some counters of `s`, from number `at` on, by that sum, and returns how many. Call it again after those,
 * until it returns 0. */
size_t cms_merge_step(struct cms *s, const struct cms_source *sources, size_t count, size_t at);
