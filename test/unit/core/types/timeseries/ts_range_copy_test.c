/* ts_range_copy_test.c: a copy that is made and read in the smallest steps gives the rows of its series. */
#include "core/base/rng.h"
#include "core/types/timeseries/ts_merge.h"
#include "core/types/timeseries/ts_range_copy.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <math.h>
#include <stdlib.h>

static struct rng rng;

static int64_t below(int64_t limit) {
    return (int64_t)(rng_next(&rng) % (uint64_t)limit);
}

static struct entry *new_series(uint32_t chunk_size, int64_t retention_ms) {
    return ts_series_new(BYTES_LIT("s"),
                         &(struct ts_options){.chunk_size = chunk_size, .retention_ms = retention_ms}, NULL);
}

static struct ts_query random_query(int64_t *times) {
    static const uint8_t aggregators[] = {TS_TWA, TS_TWA, TS_SUM, TS_FIRST, TS_COUNTNAN, TS_COUNTALL};
    struct ts_query q = {.from = below(1200), .is_reverse = below(2), .aggregator_count = (unsigned)below(3)};
    q.to = below(4) == 0 ? INT64_MAX : q.from + below(600) - 10;
    q.count_max = below(2) ? UINT64_MAX : 1 + (uint64_t)below(20);
    q.has_value_filter = below(3) == 0;
    q.max = (double)below(10);
    for (unsigned i = 0; i < q.aggregator_count; i++)
        q.aggregators[i] = aggregators[below(COUNT_OF(aggregators))];
    q.buckets = (struct ts_buckets){1 + below(80), below(5)};
    q.has_empty = q.aggregator_count != 0 && below(3) == 0;
    if (below(6) == 0) {
        q.times = times;
        for (int64_t time = below(600); q.time_count < 100; time += below(8))
            times[q.time_count++] = time;
    }
    return q;
}

/* Takes a copy, and gives it as another node receives it. */
static struct ts_range_copy *send_copy(struct ts_range_copy *copy, const struct ts_query *q) {
    struct buf message = {0};
    while (!ts_range_copy_export_next(copy, q, &message))
        continue;
    ts_range_copy_free(copy);
    struct pack_reader reader = {.rest = buf_bytes(&message)};
    struct ts_range_copy_import import = {.copy = ts_range_copy_new(), .query = q};
    while (!ts_range_copy_import_next(&import, &reader, BUDGET_FIXED(1)))
        must(!reader.has_failed);
    must(reader.rest.len == 0);
    buf_deinit(&message);
    return import.copy;
}

static void assert_same_rows(const struct ts_query *q, const struct ts_series *series,
                             struct ts_sample latest) {
    struct ts_range_copy *copy = ts_range_copy_new();
    while (!ts_range_copy_fill(copy, q, series, latest, BUDGET_FIXED(1)))
        continue;
    while (!ts_range_copy_shrink(copy, q, BUDGET_FIXED(1)))
        continue;
    if (below(2))
        copy = send_copy(copy, q);
    uint64_t whole_left = 300, sliced_left = 300;
    struct ts_range range;
    ts_range_init(&range, q, (struct ts_range_input){.series = series, .latest = latest}, &whole_left);
    for (enum ts_step wanted = TS_STEP_ITEM, got; wanted == TS_STEP_ITEM;) {
        struct ts_row a, b;
        wanted = ts_range_next(&range, BUDGET_UNLIMITED, &a);
        while ((got = ts_range_copy_next(copy, q, &sliced_left, BUDGET_FIXED(1), &b)) == TS_STEP_PAUSED)
            continue;
        must(got == wanted);
        must(got != TS_STEP_ITEM || memcmp(&a, &b, sizeof a.time + ts_range_width(q) * sizeof(double)) == 0);
    }
    ts_range_deinit(&range);
    ts_range_copy_free(copy);
}

Test(ts_range_copy, random_queries_give_the_rows_of_the_series) {
    rng_init(&rng, 1);
    for (unsigned round = 0; round < test_rounds(150); round++) {
        struct entry *e = new_series(below(4) ? 48 : 4096, below(3) ? 0 : below(1000));
        int64_t time = 0, nan_share = below(8), times[100];
        for (int64_t left = below(400); left > 0; left--, time += 1 + (below(20) ? below(4) : below(60)))
            ts_series_put(entry_object(e),
                          (struct ts_sample){time, below(8) < nan_share ? NAN : (double)below(10)});
        for (int i = 0; i < 100; i++) {
            struct ts_query q = random_query(times);
            assert_same_rows(&q, entry_object(e), (struct ts_sample){below(2) ? time : -1, 3});
        }
        entry_free(e);
    }
}

static struct entry *new_large_series(int64_t count) {
    struct entry *e = new_series(4096, 0);
    for (int64_t i = 0; i < count; i++)
        ts_series_put(entry_object(e), (struct ts_sample){2 * i, (double)rng_next(&rng)});
    return e;
}

Test(ts_range_copy, a_large_series_is_copied_in_steps_and_no_unchanged_sample_is_lost) {
    enum { COUNT = 120000 };
    rng_init(&rng, 2);
    for (int is_reverse = 0; is_reverse < 2; is_reverse++) {
        struct entry *e = new_large_series(COUNT);
        struct ts_query q = {.to = INT64_MAX, .count_max = UINT64_MAX, .is_reverse = is_reverse};
        struct ts_range_copy *copy = ts_range_copy_new();
        unsigned steps = 1;
        for (;
             !ts_range_copy_fill(copy, &q, entry_object(e), (struct ts_sample){.time = -1}, BUDGET_FIXED(1));
             steps++)
            for (int i = 0; i < 200; i++) /* late samples at odd times rewrite and split many chunks */
                ts_series_put(entry_object(e), (struct ts_sample){2 * below(COUNT) + 1, 0.1});
        cr_assert_geq(steps, 4);
        int64_t even_count = 0, previous = is_reverse ? INT64_MAX : -1;
        for (struct ts_row row; ts_range_copy_next(copy, &q, NULL, BUDGET_UNLIMITED, &row) == TS_STEP_ITEM;) {
            must(is_reverse ? row.time < previous : row.time > previous);
            even_count += row.time % 2 == 0;
            previous = row.time;
        }
        cr_assert_eq(even_count, COUNT);
        ts_range_copy_free(copy);
        entry_free(e);
    }
}

Test(ts_range_copy, it_holds_only_what_the_query_needs_and_pauses_inside_a_bucket) {
    rng_init(&rng, 3);
    struct entry *e = new_large_series(20000);
    struct ts_query newest = {.to = INT64_MAX, .count_max = 1, .is_reverse = true};
    struct ts_query sum = {.to = INT64_MAX,
                           .count_max = UINT64_MAX,
                           .aggregator_count = 1,
                           .aggregators = {TS_SUM},
                           .buckets.duration = INT64_MAX};
    struct ts_range_copy *copy = ts_range_copy_new();
    cr_assert(
        ts_range_copy_fill(copy, &newest, entry_object(e), (struct ts_sample){.time = -1}, BUDGET_UNLIMITED));
    cr_assert_lt(ts_range_copy_bytes(copy), 10000);
    ts_range_copy_free(copy);
    copy = ts_range_copy_new();
    cr_assert(
        ts_range_copy_fill(copy, &sum, entry_object(e), (struct ts_sample){.time = -1}, BUDGET_UNLIMITED));
    unsigned pauses = 0;
    while (!ts_range_copy_shrink(copy, &sum, BUDGET_FIXED(BUDGET_ALLOWANCE)))
        pauses++;
    cr_assert_geq(pauses, 5);
    cr_assert_lt(ts_range_copy_bytes(copy), 1000);
    ts_range_copy_free(copy);
    entry_free(e);
}

Test(ts_merge, samples_leave_by_time_and_then_by_series) {
    enum { SERIES = 12, SAMPLES = 30 };
    rng_init(&rng, 4);
    for (int round = 0; round < 300; round++) {
        int64_t sign = below(2) ? 1 : -1, irregular = below(10), previous_time = sign > 0 ? -1 : INT64_MAX,
                time;
        unsigned counts[SERIES] = {0}, total = 0;
        struct ts_merge merge;
        ts_merge_init(&merge, SERIES, sign < 0);
        for (size_t i = 0; i < SERIES; i++)
            ts_merge_add(&merge,
                         (struct ts_merge_item){{1000 + (below(10) < irregular ? below(20) : 0), 0}, i});
        for (; ts_merge_advance(&merge, &time); previous_time = time) {
            must(sign > 0 ? time > previous_time : time < previous_time);
            size_t previous_series = 0;
            for (struct ts_merge_item item; ts_merge_take(&merge, &item);
                 previous_series = item.series, total++) {
                must(item.sample.time == time && item.series >= previous_series);
                item.sample.time += sign * (below(10) < irregular ? below(4) : 2);
                if (++counts[item.series] < SAMPLES)
                    ts_merge_add(&merge, item);
            }
        }
        cr_assert_eq(total, SERIES * SAMPLES);
        ts_merge_deinit(&merge);
    }
}
