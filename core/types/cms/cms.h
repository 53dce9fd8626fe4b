/* cms.h: a count-min sketch: rows of 32-bit counters, of which an item has one in each row. The positions are those of
 * RedisBloom 8.8.0. Thread: the value's owner. */
#pragma once

#include "core/value/sketch.h"

struct cms {
    struct sketch sketch; /* one array: the counters, row by row */
    uint64_t total;       /* of all increments; it wraps around */
};

/* Gives a sketch that takes `counters`, which are `depth` rows, at least one. */
struct cms *cms_new(struct sketch_array counters, uint32_t depth, uint64_t total);

static inline uint64_t cms_width(const struct cms *s) {
    return sketch_array(&s->sketch, 0).len / sizeof(uint32_t) / s->sketch.depth;
}

/* The least of the item's counters. */
uint32_t cms_query(const struct cms *s, struct bytes item);

/* Returns the item's new count. Counters stop at UINT32_MAX. */
uint32_t cms_add(struct cms *s, struct bytes item, uint64_t increment);

struct cms_source {
    const struct cms *sketch;
    int64_t weight;
};

/* Makes `s` the weighted sum of sketches of its dimensions, which may include it. Returns false, changing nothing, if a
 * counter or the total would be out of range. */
bool cms_merge(struct cms *s, const struct cms_source *sources, size_t count);
