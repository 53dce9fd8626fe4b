/* ts_range.c: one pass in the direction of the query; "before" and "after" are meant in that direction.
 *
 * EMPTY yields the buckets between those with samples. With twa it yields all that lie between two numbers, also if
 * those are outside the range. The number after a bucket comes from a second scan, which only moves on. */
#include "core/types/timeseries/ts_range.h"

#include "core/base/num.h"

#include <math.h>
#include <stdlib.h>

int ts_range_compare_times(const void *a, const void *b) {
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
    return (x > y) - (x < y);
}

static bool passes(const struct ts_query *query, struct ts_sample sample) {
    return (!query->has_value_filter || (sample.value >= query->min && sample.value <= query->max)) &&
           (query->times == NULL || bsearch(&sample.time, query->times, query->time_count, sizeof sample.time,
                                            ts_range_compare_times));
}

static void advance(const struct ts_query *query, struct ts_range_source *source) {
    do {
        if (!ts_scan_next(&source->scan, &source->next))
            source->next.time = -1;
    } while (source->next.time >= 0 && !passes(query, source->next));
}

struct span {
    int64_t from, to;
    bool is_reverse;
};

static void open_source(struct ts_range_source *source, const struct ts_query *query,
                        const struct ts_series *series, struct span span, struct ts_sample latest) {
    if (query->times != NULL) {
        span.from = span.from > query->times[0] ? span.from : query->times[0];
        span.to =
            span.to < query->times[query->time_count - 1] ? span.to : query->times[query->time_count - 1];
    }
    ts_scan_init(&source->scan, series, span.from, span.to, span.is_reverse);
    ts_scan_add(&source->scan, latest);
    advance(query, source);
}

/* Moves to the first number that is not between `low` and `high`. */
static struct ts_sample skip_to_number(const struct ts_query *query, struct ts_range_source *source,
                                       int64_t low, int64_t high) {
    while (source->next.time >= 0 &&
           (isnan(source->next.value) || (source->next.time >= low && source->next.time <= high)))
        advance(query, source);
    return source->next;
}

static void init_weights(struct ts_range *range, const struct ts_series *series, struct ts_sample latest) {
    const struct ts_query *query = range->query;
    struct span older = {0, query->is_reverse ? query->to : query->from, true};
    struct span newer = {older.to, INT64_MAX, false};
    struct ts_range_source behind;
    open_source(&behind, query, series, query->is_reverse ? newer : older, latest);
    range->before = skip_to_number(query, &behind, older.to, older.to);
    ts_scan_deinit(&behind.scan);
    open_source(&range->ahead, query, series, query->is_reverse ? older : newer, latest);
}

void ts_range_init(struct ts_range *range, const struct ts_query *query, const struct ts_series *series,
                   struct ts_sample latest, uint64_t *empty_values_left) {
    range->query = query;
    range->rows_left = query->from <= query->to ? query->count_max : 0;
    range->empty_values_left = empty_values_left;
    range->is_over_budget = range->is_weighted = false;
    range->before.time = -1;
    for (unsigned i = 0; i < query->aggregator_count; i++) {
        range->states[i] = ts_aggregate_new(query->aggregators[i]);
        range->is_weighted |= query->aggregators[i] == TS_TWA;
    }
    open_source(&range->samples, query, series, (struct span){query->from, query->to, query->is_reverse},
                latest);
    if (range->is_weighted)
        init_weights(range, series, latest);
    int64_t first = range->samples.next.time;
    if (range->before.time >= 0 && query->has_empty && skip_to_number(query, &range->ahead, 0, -1).time >= 0)
        first = query->is_reverse ? query->to : query->from;
    range->has_bucket = first >= 0 && query->aggregator_count != 0;
    range->bucket = range->has_bucket ? ts_aggregate_start(query->buckets, first) : 0;
}

void ts_range_deinit(struct ts_range *range) {
    ts_scan_deinit(&range->samples.scan);
    if (range->is_weighted)
        ts_scan_deinit(&range->ahead.scan);
}

/* ---- buckets ---- */

/* A bucket's times, and its edges within the range. */
struct bucket {
    int64_t start, last;
    int64_t entry, exit;
};

static struct bucket bucket_at(const struct ts_query *query, int64_t start) {
    int64_t end = ts_aggregate_end(query->buckets, start);
    int64_t low = start > query->from ? start : query->from, high = end < query->to ? end : query->to;
    return (struct bucket){start, ts_aggregate_last(query->buckets, start), query->is_reverse ? high : low,
                           query->is_reverse ? low : high};
}

/* The first number after the part of the bucket that is in the range. Its time is -1 if there is none. */
static struct ts_sample find_after(struct ts_range *range, struct bucket bucket) {
    const struct ts_query *query = range->query;
    if (query->is_reverse)
        return skip_to_number(query, &range->ahead, bucket.exit, INT64_MAX);
    return skip_to_number(query, &range->ahead, 0, bucket.last < query->to ? bucket.last : query->to);
}

/* Adds the bucket's samples to the states. Returns true if any aggregator has used one. */
static bool fill(struct ts_range *range, struct bucket bucket) {
    const struct ts_query *query = range->query;
    const struct ts_sample *next = &range->samples.next;
    struct ts_state *end = range->states + query->aggregator_count;
    bool has_samples = false;
    for (struct ts_state *state = range->states; state < end; state++) {
        ts_aggregate_reset(state);
        if (range->before.time >= 0)
            ts_aggregate_enter(state, range->before, bucket.entry);
    }
    for (; next->time >= 0 && next->time >= bucket.start && next->time <= bucket.last;
         advance(query, &range->samples)) {
        for (struct ts_state *state = range->states; state < end; state++)
            ts_aggregate_add(state, *next);
        if (range->is_weighted && !isnan(next->value))
            range->before = *next;
    }
    for (const struct ts_state *state = range->states; state < end; state++)
        has_samples |= state->has_samples;
    return has_samples;
}

static void put_row(struct ts_range *range, struct bucket bucket, struct ts_row *row) {
    const struct ts_query *query = range->query;
    struct ts_sample after = range->is_weighted ? find_after(range, bucket) : (struct ts_sample){.time = -1};
    if (!num_add(bucket.start > 0 ? bucket.start : 0, query->stamp_offset, &row->time))
        row->time = INT64_MAX;
    for (unsigned i = 0; i < query->aggregator_count; i++) {
        struct ts_state *state = &range->states[i];
        if (after.time >= 0)
            ts_aggregate_leave(state, after, bucket.exit);
        row->values[i] = ts_aggregate_result(state);
        if (state->has_before && !state->has_samples && after.time >= 0)
            row->values[i] = (ts_aggregate_interpolate(range->before, after, bucket.entry) +
                              ts_aggregate_interpolate(range->before, after, bucket.exit)) /
                             2;
    }
}

/* With EMPTY: true if the next bucket is to be shown. A gap that is too long is refused at its start. */
static bool admit_bucket(struct ts_range *range) {
    const struct ts_query *query = range->query;
    int64_t target = range->samples.next.time;
    if (target < 0 && (range->before.time < 0 || find_after(range, bucket_at(query, range->bucket)).time < 0))
        return false;
    bool is_tail = target < 0;
    int64_t start = ts_aggregate_start(query->buckets, !is_tail            ? target
                                                       : query->is_reverse ? query->from
                                                                           : query->to);
    uint64_t distance = query->is_reverse ? (uint64_t)range->bucket - (uint64_t)start
                                          : (uint64_t)start - (uint64_t)range->bucket;
    uint64_t gap = distance / (uint64_t)query->buckets.duration + is_tail;
    gap = gap < range->rows_left ? gap : range->rows_left;
    range->is_over_budget = gap > *range->empty_values_left / query->aggregator_count;
    if (gap != 0 && !range->is_over_budget)
        *range->empty_values_left -= query->aggregator_count;
    return !range->is_over_budget;
}

static bool next_bucket(struct ts_range *range, struct ts_row *row) {
    const struct ts_query *query = range->query;
    if (query->has_empty) {
        if (!range->has_bucket || !admit_bucket(range))
            return false;
        struct bucket bucket = bucket_at(query, range->bucket);
        (void)fill(range, bucket);
        put_row(range, bucket, row);
        range->has_bucket = query->is_reverse ? bucket.start > query->from : bucket.last < query->to;
        if (range->has_bucket)
            range->bucket = query->is_reverse ? bucket.start - query->buckets.duration : bucket.last + 1;
        return true;
    }
    while (range->samples.next.time >= 0) {
        struct bucket bucket = bucket_at(query, ts_aggregate_start(query->buckets, range->samples.next.time));
        if (fill(range, bucket)) {
            put_row(range, bucket, row);
            return true;
        }
    }
    return false;
}

bool ts_range_next(struct ts_range *range, struct ts_row *row) {
    if (range->rows_left == 0)
        return false;
    if (range->query->aggregator_count != 0) {
        if (!next_bucket(range, row))
            return false;
    } else {
        if (range->samples.next.time < 0)
            return false;
        row->time = range->samples.next.time;
        row->values[0] = range->samples.next.value;
        advance(range->query, &range->samples);
    }
    range->rows_left--;
    return true;
}
