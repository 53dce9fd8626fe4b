/* ts_excerpt.h: a private copy of what one range query needs from one series, so that the series may change meanwhile.
 *
 * It is made in two steps on the series' shard, and can then be read once, on any one thread at a time:
 *
 *   1. ts_excerpt_copy copies the chunks that can contribute to the result.
 *   2. ts_excerpt_shrink replaces them by the rows of the result, if these are smaller.
 *
 * So hourly averages of a month take a few kilobytes, and raw samples stay compressed. All calls for one excerpt must
 * get the same query. A step returns true when it is done, and false if its budget has ended first. */
#pragma once

#include "core/types/timeseries/ts_range.h"

/* A series is read at one moment if the chunks that the query needs have at most this size. */
enum { TS_EXCERPT_ATOMIC_BYTES = 256 << 10 };

struct ts_excerpt;

/* Gives an empty excerpt. */
struct ts_excerpt *ts_excerpt_new(void);

/* NULL is allowed. */
void ts_excerpt_free(struct ts_excerpt *excerpt);

/* Its memory. */
size_t ts_excerpt_bytes(const struct ts_excerpt *excerpt);

/* The series may change between two calls, or be another one. Each sample that stays as it is gets copied exactly once.
 * `latest` is as for ts_range_init; that of the last call counts. */
bool ts_excerpt_copy(struct ts_excerpt *excerpt, const struct ts_query *query, const struct ts_series *series,
                     struct ts_sample latest, struct budget *budget);

/* Only after the copy is done. */
bool ts_excerpt_shrink(struct ts_excerpt *excerpt, const struct ts_query *query, struct budget *budget);

/* Reads the next row, as ts_range_next does. Empty buckets are taken from *empty_values_left, which must be the same
 * variable in each call. */
enum ts_step ts_excerpt_next(struct ts_excerpt *excerpt, const struct ts_query *query,
                             uint64_t *empty_values_left, struct budget *budget, struct ts_row *row_out);
