/* ts_range.h: the rows of a range query on one series: its samples, filtered and aggregated.
 *
 * The work is proportional to the samples in the range plus the empty buckets, whose number has a budget. It borrows
 * the series and the query, which must not change. Thread: the series'. */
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
    bool has_empty;
    double min, max; /* with has_value_filter */
    int64_t *times;  /* FILTER_BY_TS, sorted; NULL: all */
    size_t time_count;
    uint64_t count_max;
    unsigned aggregator_count; /* 0: the samples themselves */
    uint8_t aggregators[TS_AGGREGATORS_MAX];
    struct ts_buckets buckets;
    int64_t stamp_offset; /* BUCKETTIMESTAMP: from the start of a bucket */
};

struct ts_row {
    int64_t time;
    double values[TS_AGGREGATORS_MAX]; /* one per aggregator, or the sample's */
};

/* A scan with the query's filters, and its next sample, whose time is -1 at the end. */
struct ts_range_source {
    struct ts_scan scan;
    struct ts_sample next;
};

struct ts_range {
    const struct ts_query *query;
    struct ts_range_source samples;
    uint64_t rows_left;
    uint64_t *empty_values_left;
    bool is_over_budget;
    bool is_weighted;             /* it has twa, which needs the next two */
    struct ts_sample before;      /* the last number before the bucket, in the direction of the query */
    struct ts_range_source ahead; /* finds the first one after it */
    bool has_bucket;
    int64_t bucket; /* with EMPTY: the start of the next one, if has_bucket */
    struct ts_state states[TS_AGGREGATORS_MAX];
};

/* The part of a struct ts_range that this query uses; it need not have more memory. */
static inline size_t ts_range_bytes(const struct ts_query *query) {
    return offsetof(struct ts_range, states) + query->aggregator_count * sizeof(struct ts_state);
}

/* `latest` is added as the newest sample unless its time is -1. Empty buckets are taken from *empty_values_left. */
void ts_range_init(struct ts_range *range, const struct ts_query *query, const struct ts_series *series,
                   struct ts_sample latest, uint64_t *empty_values_left);
void ts_range_deinit(struct ts_range *range);

/* False at the end, or with is_over_budget. */
bool ts_range_next(struct ts_range *range, struct ts_row *row_out);

/* Orders times for qsort. */
int ts_range_compare_times(const void *a, const void *b);
