/* histogram_test.c: histograms against the sorted values themselves. */
#include "core/base/histogram.h"

#include "core/base/mem.h"
#include "core/base/rng.h"

#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

enum { VALUES = 5000, PRECISION = 4 };

static int compare(const void *a, const void *b) {
    uint64_t x = *(const uint64_t *)a;
    uint64_t y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

Test(histogram, buckets_of_ascending_values_ascend_and_hold_them) {
    unsigned before = 0;
    for (uint64_t value = 0; value < 1000000; value += 1 + value / 50) {
        unsigned bucket = histogram_bucket(PRECISION, value);
        cr_assert(bucket >= before && bucket < histogram_bucket_count(PRECISION), "value %lu",
                  (unsigned long)value);
        cr_assert(histogram_bucket_end(PRECISION, bucket) >= value);
        cr_assert(bucket == 0 || histogram_bucket_end(PRECISION, bucket - 1) < value);
        before = bucket;
    }
}

Test(histogram, a_bucket_tells_its_values_within_a_sixteenth) {
    for (unsigned bucket = 1 << PRECISION; bucket + 1 < histogram_bucket_count(PRECISION); bucket++) {
        uint64_t first = histogram_bucket_end(PRECISION, bucket - 1) + 1;
        uint64_t last = histogram_bucket_end(PRECISION, bucket);
        cr_assert(last >= first && (last - first) * 16 <= first, "bucket %u", bucket);
    }
}

Test(histogram, the_largest_values_share_the_last_bucket) {
    cr_assert_eq(histogram_bucket(PRECISION, UINT64_MAX), histogram_bucket_count(PRECISION) - 1);
    cr_assert_eq(histogram_bucket(PRECISION, UINT64_C(1) << 60), histogram_bucket_count(PRECISION) - 1);
}

static void check_percentiles(unsigned precision) {
    static const double percents[] = {0, 1, 25, 50, 75, 90, 99, 99.9, 100};
    struct rng rng;
    uint64_t seed = 20261122;
    uint64_t *values = malloc(VALUES * sizeof *values);
    struct histogram *h = histogram_new(precision);
    rng_init(&rng, seed);
    for (int i = 0; i < VALUES; i++) {
        values[i] = rng_below(&rng, UINT64_C(1) << (1 + rng_below(&rng, 39)));
        histogram_add(h, values[i], 1);
    }
    qsort(values, VALUES, sizeof *values, compare);
    cr_assert_eq(histogram_count(h), VALUES);
    for (size_t i = 0; i < sizeof percents / sizeof percents[0]; i++) {
        size_t rank = (size_t)(percents[i] / 100 * VALUES + 0.5);
        uint64_t exact = values[rank < 1 ? 0 : rank - 1];
        uint64_t found = histogram_percentile(h, percents[i]);
        cr_assert(found >= exact && found - exact <= (exact >> precision) + 1, "seed %lu, p%g: %lu for %lu",
                  (unsigned long)seed, percents[i], (unsigned long)found, (unsigned long)exact);
    }
    free(values);
    mem_free(h);
}

Test(histogram, percentiles_are_those_of_the_sorted_values_and_never_too_small) {
    check_percentiles(4);
    check_percentiles(6);
}

Test(histogram, a_sum_is_as_adding_everything_to_one) {
    static const uint64_t starts[] = {5000, 0, UINT64_MAX / 2, 70}; /* the range grows at both ends */
    struct histogram *all = histogram_new(PRECISION);
    struct histogram *sum = histogram_sum(NULL, all);
    cr_assert_eq(histogram_percentile(sum, 50), 0);
    mem_free(sum);
    sum = NULL;
    for (size_t p = 0; p < COUNT_OF(starts); p++) {
        struct histogram *part = histogram_new(PRECISION);
        for (uint64_t i = 0; i < 30; i++) {
            histogram_add(part, starts[p] + i * i, 1);
            histogram_add(all, starts[p] + i * i, 1);
        }
        struct histogram *copy = histogram_sum(NULL, part);
        cr_assert_lt(copy->end - copy->first, histogram_bucket_count(PRECISION) / 4);
        sum = histogram_sum(sum, copy);
        for (int percent = 0; percent <= 100; percent++)
            cr_assert_eq(histogram_percentile(sum, percent), histogram_percentile(all, percent));
        for (uint64_t limit = 0; limit < 7000; limit += 7)
            cr_assert_eq(histogram_count_to(sum, limit), histogram_count_to(all, limit));
        mem_free(copy);
        mem_free(part);
    }
    mem_free(sum);
    mem_free(all);
}

Test(histogram, counts_grow_beyond_32_bits) {
    struct histogram *h = histogram_new(PRECISION);
    histogram_add(h, 3, UINT32_MAX);
    histogram_add(h, 3, 1);
    struct histogram *sum = histogram_sum(histogram_sum(NULL, h), h);
    cr_assert_eq(histogram_count(sum), UINT64_C(1) << 33);
    mem_free(sum);
    mem_free(h);
}

Test(histogram, counting_up_to_a_limit_grows_with_it) {
    struct histogram *h = histogram_new(PRECISION);
    for (uint64_t i = 0; i < 1000; i++)
        histogram_add(h, i, 1);
    cr_assert_eq(histogram_count_to(h, 9), 10);
    cr_assert_eq(histogram_count_to(h, UINT64_MAX), 1000);
    uint64_t before = 0;
    for (uint64_t limit = 0; limit < 1100; limit++) {
        uint64_t count = histogram_count_to(h, limit);
        cr_assert(count >= before && count <= limit + 1);
        before = count;
    }
    mem_free(h);
}

Test(histogram, an_empty_one_has_percentile_zero) {
    struct histogram *h = histogram_new(PRECISION);
    cr_assert_eq(histogram_percentile(h, 50), 0);
    mem_free(h);
}
