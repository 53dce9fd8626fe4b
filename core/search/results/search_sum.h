/* search_sum.h: sums of doubles that do not depend on the order or grouping of the terms.
 *
 * Adding doubles rounds after each term, so SUM and AVG would vary with the shard count. These sums are exact down
 * to 140 bits below the largest term, for up to 2^34 terms. A zeroed sum is 0. Thread: any. */
#pragma once

#include "core/base/pack.h"

enum { SEARCH_SUM_DIGITS = 6 };

/* Fields are private. */
struct search_sum {
    int64_t digits[SEARCH_SUM_DIGITS]; /* the highest first */
    int top;                           /* the position of digits[0] */
    float not_finite;                  /* the sum of infinities and NaNs */
};

void search_sum_add(struct search_sum *sum, double term);

/* Adds a * b without rounding it. */
void search_sum_add_product(struct search_sum *sum, double a, double b);
void search_sum_merge(struct search_sum *sum, const struct search_sum *other);
double search_sum_value(const struct search_sum *sum);

/* The sample standard deviation of `count` numbers, from their sum and the sum of their squares. */
double search_sum_deviation(struct search_sum sum, struct search_sum squares, uint64_t count);

/* Appends the sum for another node: `top` as a u8, and a u8 with one bit for each digit and then for `not_finite`.
 * The bits are set for those that are not 0, which follow as u64 and as a double. */
void search_sum_export(const struct search_sum *sum, struct buf *out);

/* Adds an exported sum to `sum`, or makes the reader fail. */
void search_sum_import(struct search_sum *sum, struct pack_reader *reader);
