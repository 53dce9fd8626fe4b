/* ts_range.c: evaluates a range query in one pass. "Before" and "after" are meant in the direction of the query.
 *
 * Example: over the samples (1, 2), (5, 4) and (25, 9), AGGREGATION sum 10 gives the rows (0, 6) and (20, 9). EMPTY
 * also yields the buckets between those with samples, here (10, 0).
 *
 * The time-weighted average (twa) also needs the nearest *number*, a sample that is not NaN, on each side of a bucket,
 * even outside the range. The number after the bucket comes from a second scan, which only moves on. With twa, EMPTY
 * yields every bucket that lies between two numbers.
 *
 * A function that takes a budget returns false if it has paused. Calling it again continues it, and once it has
 * returned true, calling it again changes nothing. So the phase is all that a pause has to remember. */
#include "core/types/timeseries/ts_range.h"

#include "core/base/min_max.h"
#include "core/base/num.h"

#include <math.h>
#include <stdlib.h>

int ts_range_compare_times(const void *a, const void *b) {
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
    return (x > y) - (x < y);
}

bool ts_range_passes(const struct ts_query *query, struct ts_sample sample) {
    return (!query->has_value_filter || (sample.value >= query->min && sample.value <= query->max)) &&
           (query->times == NULL || bsearch(&sample.time, query->times, query->time_count, sizeof sample.time,
                                            ts_range_compare_times));
}

/* Makes source->next valid. To move on, clear source->has_next. */
static inline bool peek(const struct ts_query *query, struct ts_range_source *source, struct budget *budget) {
    while (!source->has_next) {
        enum ts_step step = ts_scan_step(&source->scan, budget, &source->next);
        if (UNLIKELY(step == TS_STEP_PAUSED))
            return false;
        if (UNLIKELY(step == TS_STEP_END))
            source->next.time = -1;
        source->has_next = step == TS_STEP_END || ts_range_passes(query, source->next);
    }
    return true;
}

struct span {
    int64_t from, to;
    bool is_reverse;
};

static void open_source(const struct ts_range *range, struct ts_range_source *source, struct span span) {
    const struct ts_query *query = range->query;
    span.from = MAX_OF(span.from, range->input.kept_from);
    if (query->times != NULL) {
        span.from = MAX_OF(span.from, query->times[0]);
        span.to = MIN_OF(span.to, query->times[query->time_count - 1]);
    }
    ts_scan_init(&source->scan, range->input.series, span.from, span.to, span.is_reverse);
    ts_scan_add(&source->scan, range->input.latest);
    source->has_next = false;
}

/* Moves range->ahead to the first number that is not between `low` and `high`. */
static bool skip_to_number(struct ts_range *range, int64_t low, int64_t high, struct budget *budget) {
    for (struct ts_range_source *source = &range->ahead; peek(range->query, source, budget);
         source->has_next = false)
        if (source->next.time < 0 ||
            (!isnan(source->next.value) && (source->next.time < low || source->next.time > high)))
            return true;
    return false;
}

/* The time at which the query enters its range. */
static int64_t entry_time(const struct ts_query *query) {
    return query->is_reverse ? query->to : query->from;
}

/* Lets range->ahead read from the entry to one end of the series. */
static void open_ahead(struct ts_range *range, bool is_reverse) {
    int64_t entry = entry_time(range->query);
    open_source(range, &range->ahead,
                is_reverse ? (struct span){0, entry, true} : (struct span){entry, INT64_MAX, false});
}

void ts_range_init(struct ts_range *range, const struct ts_query *query, struct ts_range_input input,
                   uint64_t *empty_values_left) {
    range->query = query;
    range->input = input;
    range->rows_left = query->from <= query->to ? query->count_max : 0;
    range->empty_values_left = empty_values_left;
    range->is_weighted = false;
    range->before.time = -1;
    for (unsigned i = 0; i < query->aggregator_count; i++) {
        range->states[i] = ts_aggregate_new(query->aggregators[i]);
        range->is_weighted |= query->aggregators[i] == TS_TWA;
    }
    open_source(range, &range->samples, (struct span){query->from, query->to, query->is_reverse});
    range->phase = range->is_weighted ? TS_RANGE_BEHIND : TS_RANGE_START;
    if (range->is_weighted)
        open_ahead(range, !query->is_reverse);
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
    int64_t low = MAX_OF(start, query->from), high = MIN_OF(end, query->to);
    return (struct bucket){start, ts_aggregate_last(query->buckets, start), query->is_reverse ? high : low,
                           query->is_reverse ? low : high};
}

/* Finds the first bucket, and for twa the number before the range. On success the phase is TS_RANGE_BETWEEN. */
static bool find_first_bucket(struct ts_range *range, struct budget *budget) {
    const struct ts_query *query = range->query;
    if (range->phase == TS_RANGE_BEHIND) {
        if (!skip_to_number(range, entry_time(query), entry_time(query), budget))
            return false;
        range->before = range->ahead.next;
        ts_scan_deinit(&range->ahead.scan);
        open_ahead(range, query->is_reverse);
        range->phase = TS_RANGE_START;
    }
    bool may_begin_empty = range->before.time >= 0 && query->has_empty;
    if (!peek(query, &range->samples, budget) || (may_begin_empty && !skip_to_number(range, 0, -1, budget)))
        return false;
    int64_t first =
        may_begin_empty && range->ahead.next.time >= 0 ? entry_time(query) : range->samples.next.time;
    range->has_bucket = first >= 0;
    range->bucket = range->has_bucket ? ts_aggregate_start(query->buckets, first) : 0;
    range->phase = TS_RANGE_BETWEEN;
    return true;
}

/* Moves range->ahead to the first number after the part of the bucket that is in the range. */
static bool find_after(struct ts_range *range, struct bucket bucket, struct budget *budget) {
    const struct ts_query *query = range->query;
    if (query->is_reverse)
        return skip_to_number(range, bucket.exit, INT64_MAX, budget);
    return skip_to_number(range, 0, MIN_OF(bucket.last, query->to), budget);
}

/* Adds the bucket's samples to the states. */
static bool fill(struct ts_range *range, struct bucket bucket, struct budget *budget) {
    const struct ts_query *query = range->query;
    const struct ts_sample *next = &range->samples.next;
    struct ts_state *end = range->states + query->aggregator_count;
    for (; peek(query, &range->samples, budget); range->samples.has_next = false) {
        if (next->time < 0 || next->time < bucket.start || next->time > bucket.last)
            return true;
        for (struct ts_state *state = range->states; state < end; state++)
            ts_aggregate_add(state, *next);
        if (range->is_weighted && !isnan(next->value))
            range->before = *next;
    }
    return false;
}

/* True if any aggregator has used a sample of the bucket. */
static bool has_samples(const struct ts_range *range) {
    for (unsigned i = 0; i < range->query->aggregator_count; i++)
        if (range->states[i].has_samples)
            return true;
    return false;
}

/* Writes the row of a finished bucket. With twa, find_after must have run. */
static void put_row(struct ts_range *range, struct bucket bucket, struct ts_row *row) {
    const struct ts_query *query = range->query;
    struct ts_sample after = range->is_weighted ? range->ahead.next : (struct ts_sample){.time = -1};
    if (!num_add(MAX_OF(bucket.start, 0), query->stamp_offset, &row->time))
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

/* For EMPTY: returns TS_STEP_ITEM if the next bucket gets a row. A run of empty buckets that would exceed the limit is
 * refused at its first bucket. */
static enum ts_step admit_bucket(struct ts_range *range, struct budget *budget) {
    const struct ts_query *query = range->query;
    int64_t target = range->samples.next.time;
    if (!range->has_bucket || (target < 0 && range->before.time < 0))
        return TS_STEP_END;
    if (target < 0 && !find_after(range, bucket_at(query, range->bucket), budget))
        return TS_STEP_PAUSED;
    if (target < 0 && range->ahead.next.time < 0)
        return TS_STEP_END;
    bool is_tail = target < 0;
    int64_t start = ts_aggregate_start(query->buckets, !is_tail            ? target
                                                       : query->is_reverse ? query->from
                                                                           : query->to);
    uint64_t distance = query->is_reverse ? (uint64_t)range->bucket - (uint64_t)start
                                          : (uint64_t)start - (uint64_t)range->bucket;
    uint64_t gap = distance / (uint64_t)query->buckets.duration + is_tail;
    gap = MIN_OF(gap, range->rows_left);
    if (gap > *range->empty_values_left / query->aggregator_count)
        return TS_STEP_REFUSED;
    if (gap != 0)
        *range->empty_values_left -= query->aggregator_count;
    return TS_STEP_ITEM;
}

/* Chooses range->bucket and prepares the states. TS_STEP_ITEM leads to TS_RANGE_INSIDE. */
static enum ts_step enter_bucket(struct ts_range *range, struct budget *budget) {
    const struct ts_query *query = range->query;
    if (!budget_has_left(budget) || !peek(query, &range->samples, budget))
        return TS_STEP_PAUSED;
    int64_t time = range->samples.next.time;
    enum ts_step step = query->has_empty ? admit_bucket(range, budget)
                        : time >= 0      ? TS_STEP_ITEM
                                         : TS_STEP_END;
    if (step != TS_STEP_ITEM)
        return step;
    if (!query->has_empty)
        range->bucket = ts_aggregate_start(query->buckets, time);
    for (struct ts_state *state = range->states; state < range->states + query->aggregator_count; state++) {
        ts_aggregate_reset(state);
        if (range->before.time >= 0)
            ts_aggregate_enter(state, range->before, bucket_at(query, range->bucket).entry);
    }
    budget_charge(budget, (int64_t)query->aggregator_count * TS_EMPTY_VALUE_WORK);
    range->phase = TS_RANGE_INSIDE;
    return TS_STEP_ITEM;
}

static enum ts_step next_bucket(struct ts_range *range, struct budget *budget, struct ts_row *row) {
    const struct ts_query *query = range->query;
    if (UNLIKELY(range->phase < TS_RANGE_BETWEEN) && !find_first_bucket(range, budget))
        return TS_STEP_PAUSED;
    struct bucket bucket;
    for (bool is_shown = false; !is_shown; range->phase = TS_RANGE_BETWEEN) {
        enum ts_step step = range->phase == TS_RANGE_BETWEEN ? enter_bucket(range, budget) : TS_STEP_ITEM;
        if (step != TS_STEP_ITEM)
            return step;
        bucket = bucket_at(query, range->bucket);
        if (!fill(range, bucket, budget))
            return TS_STEP_PAUSED;
        is_shown = query->has_empty || has_samples(range);
        if (is_shown && range->is_weighted && !find_after(range, bucket, budget))
            return TS_STEP_PAUSED;
    }
    put_row(range, bucket, row);
    range->has_bucket = query->is_reverse ? bucket.start > query->from : bucket.last < query->to;
    if (range->has_bucket)
        range->bucket = query->is_reverse ? bucket.start - query->buckets.duration : bucket.last + 1;
    return TS_STEP_ITEM;
}

static enum ts_step next_sample(struct ts_range *range, struct budget *budget, struct ts_row *row) {
    if (!peek(range->query, &range->samples, budget))
        return TS_STEP_PAUSED;
    if (range->samples.next.time < 0)
        return TS_STEP_END;
    row->time = range->samples.next.time;
    row->values[0] = range->samples.next.value;
    range->samples.has_next = false;
    return TS_STEP_ITEM;
}

enum ts_step ts_range_next(struct ts_range *range, struct budget *budget, struct ts_row *row) {
    if (range->rows_left == 0)
        return TS_STEP_END;
    enum ts_step step = range->query->aggregator_count != 0 ? next_bucket(range, budget, row)
                                                            : next_sample(range, budget, row);
    range->rows_left -= step == TS_STEP_ITEM;
    return step;
}
