/* tdigest_query.h: estimates from a digest that is not empty. For the same centroids they are those of RedisBloom
 * 8.8.0. A position is a number of observations, from 0 to the digest's weight. Thread: the value's owner. */
#pragma once

#include "core/types/tdigest/tdigest.h"

/* An index of a digest's cumulative weights. It is valid until the digest changes. */
struct tdigest_query {
    const struct tdigest *digest;
    uint64_t *before; /* count + 1 items: before[i] is the total weight of centroids 0 to i - 1 */
};

/* O(centroids); each estimate then takes O(log centroids). The digest is borrowed until deinit, and may be empty. */
void tdigest_query_init(struct tdigest_query *q, const struct tdigest *t);
void tdigest_query_deinit(struct tdigest_query *q);

/* The value at a position. */
double tdigest_query_value(const struct tdigest_query *q, double position);

/* The observations below a value, and half of those equal to it. */
double tdigest_query_position(const struct tdigest_query *q, double value);

/* The mean of the observations between two quantiles. O(centroids). */
double tdigest_query_trimmed_mean(const struct tdigest *t, double low, double high);
