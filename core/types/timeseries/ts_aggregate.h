/* ts_aggregate.h: buckets of time, and the aggregators that reduce a bucket's samples to one value. Pure functions.
 *
 * Samples arrive in either order of time. `first` and `last` follow that order, as in Redis. All aggregators but
 * countnan and countall skip NaN. */
#pragma once

#include "core/base/bytes.h"
#include "core/types/timeseries/ts_chunk.h"

/* The numbers are those of RDB files. */
enum ts_aggregator {
    TS_AGGREGATOR_NONE,
    TS_MIN,
    TS_MAX,
    TS_SUM,
    TS_AVG,
    TS_COUNT,
    TS_FIRST,
    TS_LAST,
    TS_RANGE,
    TS_STD_P,
    TS_STD_S,
    TS_VAR_P,
    TS_VAR_S,
    TS_TWA,
    TS_COUNTNAN,
    TS_COUNTALL,
};

/* TS_AGGREGATOR_NONE if the name, in any case, is unknown. */
enum ts_aggregator ts_aggregate_find(struct bytes name);

/* A static string. */
const char *ts_aggregate_name(enum ts_aggregator aggregator, bool is_upper_case);

/* Buckets start at `align` plus any multiple of `duration`. */
struct ts_buckets {
    int64_t duration; /* positive */
    int64_t align;    /* not negative */
};

/* The start of the bucket that contains `time`. With an alignment, the start of the first bucket may be negative. */
static inline int64_t ts_aggregate_start(struct ts_buckets buckets, int64_t time) {
    int64_t offset = (time - buckets.align) % buckets.duration;
    return time - (offset < 0 ? offset + buckets.duration : offset);
}

/* The last time in the bucket with this start, or INT64_MAX. */
static inline int64_t ts_aggregate_last(struct ts_buckets buckets, int64_t start) {
    return start > INT64_MAX - buckets.duration ? INT64_MAX : start + (buckets.duration - 1);
}

/* The start of the next bucket, or INT64_MAX. */
static inline int64_t ts_aggregate_end(struct ts_buckets buckets, int64_t start) {
    return start > INT64_MAX - buckets.duration ? INT64_MAX : start + buckets.duration;
}

/* An aggregator's progress in one bucket. It is loaded from untrusted files, so any numbers in it are safe to use. */
struct ts_state {
    uint8_t aggregator;     /* enum ts_aggregator */
    bool has_samples;       /* the bucket has a sample that the aggregator does not skip */
    bool is_mean;           /* avg: the sum has overflowed, and `value` is the mean */
    bool has_before;        /* twa: `point` was a sample before the bucket when the bucket began */
    double value;           /* the sum, maximum, count or sample; twa: the area */
    double other;           /* the minimum, or the sum of squares */
    uint64_t count;         /* avg, std, var and twa: the number of samples */
    struct ts_sample point; /* twa: where the area ends */
    int64_t since;          /* twa: the time at which the area begins */
};

struct ts_state ts_aggregate_new(enum ts_aggregator aggregator);

/* Starts the next bucket. `last` keeps its value, for empty buckets. */
void ts_aggregate_reset(struct ts_state *state);

void ts_aggregate_add(struct ts_state *state, struct ts_sample sample);

/* twa is the time-weighted average: the area under the line through the samples, divided by its width. These extend
 * that area to an edge of the bucket, along the line to a sample beyond the edge. Call ts_aggregate_enter before the
 * first sample, and ts_aggregate_leave after the last. Other aggregators ignore both. */
void ts_aggregate_enter(struct ts_state *state, struct ts_sample before, int64_t edge);
void ts_aggregate_leave(struct ts_state *state, struct ts_sample after, int64_t edge);

/* The value of the bucket. Without samples it is 0 for sums and counts, the previous value for `last`, and otherwise
 * NaN. */
double ts_aggregate_result(const struct ts_state *state);

/* The value at `time` on the line through two samples. */
double ts_aggregate_interpolate(struct ts_sample a, struct ts_sample b, int64_t time);
