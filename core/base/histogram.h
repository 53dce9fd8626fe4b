/* histogram.h: a log-linear histogram of durations, for percentiles with bounded relative error.
 *
 * Each power of two is divided into 2^precision equal buckets, so a percentile is at most 2^-precision too large and
 * never too small. Adding a value is O(1). The caller chooses the unit. Not thread-safe. */
#pragma once

#include "core/base/attr.h"

#include <stdint.h>

enum { HISTOGRAM_OCTAVES = 40 }; /* values from 2^(precision + 40) up count in the last bucket */

struct histogram {
    unsigned precision;  /* in bits */
    unsigned first, end; /* `counts` holds buckets first .. end - 1: all of them, except in a sum */
    uint64_t counts[];
};

/* Gives an empty histogram, to be freed with mem_free. It takes 328 << precision bytes. */
struct histogram *histogram_new(unsigned precision);

/* Adds the counts of `h` to `sum`, which is NULL or an earlier result. Takes `sum` and gives the new sum, which may be
 * at another address. Both histograms must have the same precision. A sum stores only the range of buckets in use, so
 * do not add or remove single values in it. Free it with mem_free. */
struct histogram *histogram_sum(struct histogram *sum, const struct histogram *h) ATTR_MUST_USE;

static inline unsigned histogram_bucket_count(unsigned precision) {
    return (HISTOGRAM_OCTAVES + 1U) << precision;
}

/* The index of the bucket that counts `value`. */
static inline unsigned histogram_bucket(unsigned precision, uint64_t value) {
    unsigned octave = (63 ^ (unsigned)__builtin_clzll(value | UINT64_C(1) << precision)) - precision;
    if (UNLIKELY(octave >= HISTOGRAM_OCTAVES))
        return histogram_bucket_count(precision) - 1;
    return (octave << precision) + (unsigned)(value >> octave);
}

/* The largest value of a bucket. */
uint64_t histogram_bucket_end(unsigned precision, unsigned bucket);

/* Records `value` `count` times. */
void histogram_add(struct histogram *h, uint64_t value, uint32_t count);

/* The number of values recorded. */
uint64_t histogram_count(const struct histogram *h);

/* Returns a value that `percent` percent of the recorded values do not exceed, rounded up to the end of its bucket.
 * Returns 0 for an empty histogram. */
uint64_t histogram_percentile(const struct histogram *h, double percent);

/* The number of values in the buckets that end at or below `limit`. */
uint64_t histogram_count_to(const struct histogram *h, uint64_t limit);
