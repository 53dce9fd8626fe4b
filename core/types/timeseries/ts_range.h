/* ts_range.h: the rows of a range query on one series: its samples, filtered and aggregated.
 *
 * The work is proportional to the samples in the range plus the empty buckets, whose number has a limit. It can pause
 * after any sample. It borrows the series and the query, which must not change. A *number* is a sample whose value is
 * not NaN. Thread: the owner of the series. */
#pragma once

#include "core/types/timeseries/ts_scan.h"

enum {
    TS_AGGREGATORS_MAX = 16,
    TS_EMPTY_VALUE_WORK = 50, /* estimated nanoseconds for one value of an empty bucket */
};

struct ts_query {
    int64_t from, to; /* inclusive */
    bool is_reverse;
    bool is_latest;
    bool has_value_filter;
    bool has_empty;  /* EMPTY: buckets without samples have rows too */
    double min, max; /* with has_value_filter */
    int64_t *times;  /* FILTER_BY_TS, sorted; NULL: all */
    size_t time_count;
    uint64_t count_max;        /* COUNT: the most rows; UINT64_MAX without it */
    unsigned aggregator_count; /* 0: the samples themselves */
    uint8_t aggregators[TS_AGGREGATORS_MAX];
    struct ts_buckets buckets;
    int64_t stamp_offset; /* BUCKETTIMESTAMP: a row's time minus the start of its bucket */
};

struct ts_row {
    int64_t time;
    double values[TS_AGGREGATORS_MAX]; /* one per aggregator, or the sample's */
};

/* What a range is read from. */
struct ts_range_input {
    const struct ts_series *series;
    int64_t kept_from; /* older samples are hidden, in addition to those that the series' retention hides */
    struct ts_sample latest; /* for LATEST: added as the newest sample, unless its time is -1 */
};

/* A scan with the query's filters. */
struct ts_range_source {
    struct ts_scan scan;
    struct ts_sample next; /* valid if has_next; its time is -1 at the end */
    bool has_next;
};

enum ts_range_phase {
    TS_RANGE_BEHIND,  /* with twa: `ahead` scans the other way, for the last number before the range */
    TS_RANGE_START,   /* looking for the first bucket */
    TS_RANGE_BETWEEN, /* between two buckets */
    TS_RANGE_INSIDE,  /* `states` cover a part of `bucket` */
};

/* Fields are private, except for `query`. */
struct ts_range {
    const struct ts_query *query;
    struct ts_range_source samples;
    uint64_t rows_left;
    uint64_t *empty_values_left;
    enum ts_range_phase phase;
    bool is_weighted; /* the query has twa, which needs `before` and `ahead` */
    bool has_bucket;  /* with EMPTY: the range has another bucket */
    int64_t bucket;   /* the start of the current bucket or, with EMPTY, of the next */
    struct ts_range_input input;
    struct ts_sample before;      /* the last number before the bucket, in the direction of the query */
    struct ts_range_source ahead; /* with twa: finds the first number after the bucket */
    struct ts_state states[TS_AGGREGATORS_MAX];
};

/* The number of values in each row. */
static inline unsigned ts_range_width(const struct ts_query *query) {
    return query->aggregator_count != 0 ? query->aggregator_count : 1;
}

/* The bytes of a struct ts_range that this query uses. An allocation of this size is enough. */
static inline size_t ts_range_bytes(const struct ts_query *query) {
    return offsetof(struct ts_range, states) + query->aggregator_count * sizeof(struct ts_state);
}

/* Reads nothing yet. Empty buckets are taken from *empty_values_left, which may be NULL without EMPTY. */
void ts_range_init(struct ts_range *range, const struct ts_query *query, struct ts_range_input input,
                   uint64_t *empty_values_left);
void ts_range_deinit(struct ts_range *range);

enum ts_step ts_range_next(struct ts_range *range, struct budget *budget, struct ts_row *row_out);

/* True if the sample passes FILTER_BY_VALUE and FILTER_BY_TS. */
bool ts_range_passes(const struct ts_query *query, struct ts_sample sample);

/* Orders times for qsort. */
int ts_range_compare_times(const void *a, const void *b);
