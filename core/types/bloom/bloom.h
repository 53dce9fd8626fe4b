/* bloom.h: a scalable Bloom filter: a chain of filters, each larger and with half the error rate of the one before.
 * Sizes and bit positions are those of RedisBloom 8.8.0. Thread: the value's owner. */
#pragma once

#include "core/value/sketch.h"

enum {
    BLOOM_FILTERS_MAX = 1100, /* a double cannot be halved more often than this */
    BLOOM_HASHES_MAX = 1100,  /* more than the smallest possible error rate needs */
};

/* The option bits that Redis stores. Only filters created by its early versions lack EXACT_SIZE and HASH_64. */
enum bloom_option {
    BLOOM_EXACT_SIZE = 1, /* if clear, filter sizes are rounded up to a power of two */
    BLOOM_HASH_64 = 4,    /* if clear, the hashes have 32 bits */
    BLOOM_NONSCALING = 8, /* a full filter refuses items instead of growing */
};

/* One filter of the chain, stored as a part of the sketch. */
struct bloom_filter {
    struct sketch_array bits; /* bloom_plan sets only the length; the caller allocates the data */
    uint64_t capacity;        /* the items that this filter accepts */
    uint64_t items_before;    /* the items in all earlier filters */
    double error;             /* the false positive rate when it is full */
    double bits_per_item;
    uint32_t hashes; /* the bits that are set for each item */
    uint8_t power;   /* if not 0, only the first 2^power bits are used */
};

struct bloom {
    struct sketch sketch;
    uint64_t items;     /* in all filters */
    uint32_t options;   /* enum bloom_option */
    uint32_t expansion; /* a new filter has this many times the capacity of the last */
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

/* Computes the size of a filter for a chain with these options, but does not allocate its bits. Returns false if the
 * capacity or the error rate is out of range, or the filter would be too large. */
bool bloom_plan(uint32_t options, uint64_t capacity, double error, struct bloom_filter *filter_out);

/* Like bloom_plan, for the next filter of the chain. Returns false if the chain cannot grow. */
bool bloom_plan_next(const struct bloom *b, struct bloom_filter *filter_out);

/* True if untrusted option bits are all known. */
bool bloom_options_are_valid(uint64_t options);
/* True if an untrusted filter that holds `items` items may be appended to the chain. Its bits are not examined. */
bool bloom_can_push(const struct bloom *b, const struct bloom_filter *filter, uint64_t items);

/* Appends a filter that holds `items` items, and takes its array. Ignores its items_before. */
void bloom_push(struct bloom *b, struct bloom_filter filter, uint64_t items);

/* False if the item was never added; true if it probably was. */
bool bloom_has(const struct bloom *b, struct bytes item);

enum bloom_added { BLOOM_ADDED, BLOOM_PRESENT, BLOOM_FULL };

/* Changes nothing unless it returns BLOOM_ADDED. After BLOOM_FULL the caller may push a filter and try again. */
enum bloom_added bloom_add(struct bloom *b, struct bytes item);
