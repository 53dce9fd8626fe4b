/* bloom.h: a scalable Bloom filter: a chain of filters, each larger and with half the error rate of the one before.
 * Sizes and bit positions are those of RedisBloom 8.8.0. Thread: the value's owner. */
#pragma once

#include "core/value/sketch.h"

enum {
    BLOOM_FILTERS_MAX = 1100, /* the error rate cannot be halved more often than this */
    BLOOM_HASHES_MAX = 1100,  /* nor does the least one need more */
};

/* As stored by Redis. Only filters that its early versions created lack the first two. */
enum bloom_option {
    BLOOM_EXACT_SIZE = 1, /* else the bits of a new filter are a power of two */
    BLOOM_HASH_64 = 4,    /* else the hashes have 32 bits */
    BLOOM_NONSCALING = 8,
};

/* A part of the sketch. */
struct bloom_filter {
    struct sketch_array bits; /* before the filter is pushed, it may have only its length */
    uint64_t capacity;
    uint64_t items_before; /* in the earlier filters */
    double error;
    double bits_per_item;
    uint32_t hashes;
    uint8_t power; /* if not 0, only the first 2^power bits are used */
};

struct bloom {
    struct sketch sketch;
    uint64_t items;
    uint32_t options; /* enum bloom_option */
    uint32_t expansion;
};

/* Gives a chain without filters. */
struct bloom *bloom_new(uint32_t options, uint32_t expansion);

static inline const struct bloom_filter *bloom_filter_get(const struct bloom *b, size_t index) {
    return sketch_part(&b->sketch, index);
}

static inline uint64_t bloom_filter_bits(const struct bloom_filter *f) {
    return (uint64_t)f->bits.len * 8;
}

/* The number of items in one filter. */
uint64_t bloom_filter_items(const struct bloom *b, size_t index);

/* Describes a filter, without its data, for a chain with these options. False if there can be no such filter. */
bool bloom_plan(uint32_t options, uint64_t capacity, double error, struct bloom_filter *filter_out);

/* The same for the filter with which the chain would grow. */
bool bloom_plan_next(const struct bloom *b, struct bloom_filter *filter_out);

/* Validate untrusted input. The second is true if a filter of `items` items, whose data is ignored, may be pushed. */
bool bloom_options_are_valid(uint64_t options);
bool bloom_can_push(const struct bloom *b, const struct bloom_filter *filter, uint64_t items);

/* Appends a filter that holds `items` items, and takes its array. Ignores its items_before. */
void bloom_push(struct bloom *b, struct bloom_filter filter, uint64_t items);

bool bloom_has(const struct bloom *b, struct bytes item);

enum bloom_added { BLOOM_ADDED, BLOOM_PRESENT, BLOOM_FULL };

/* Changes nothing unless it returns BLOOM_ADDED. After BLOOM_FULL the caller may push a filter and try again. */
enum bloom_added bloom_add(struct bloom *b, struct bytes item);
