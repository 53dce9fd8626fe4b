/* ts_range_copy.h: a private copy of what one range query needs from one series, so that the series may change meanwhile.
 *
 * An excerpt is made in two stages on the series' shard, and can then be read once, on any one thread at a time:
 *
 *   1. ts_excerpt_copy copies the chunks that can contribute to the result.
 *   2. ts_excerpt_shrink replaces them by the rows of the result, if these are smaller.
 *
 * So hourly averages of a month take a few kilobytes, and raw samples stay compressed. All calls for one excerpt must
 * get the same query. Both stages return true when they are done, and false if their budget has ended first.
 *
 * As an exception, a copy for a reverse query may be read forwards without COUNT. Its last COUNT rows are then
 * right. */
#pragma once

#include "core/base/pack.h"
#include "core/types/timeseries/ts_range.h"

/* If the chunks that a query needs have at most this many bytes, they are copied without a pause, so the excerpt shows
 * the series at one moment. */
enum { TS_EXCERPT_ATOMIC_BYTES = 256 << 10 };

struct ts_excerpt;

/* Gives an empty excerpt. */
struct ts_excerpt *ts_excerpt_new(void);

/* NULL is allowed. */
void ts_excerpt_free(struct ts_excerpt *excerpt);

/* The bytes that the excerpt has allocated. */
size_t ts_excerpt_bytes(const struct ts_excerpt *excerpt);

/* Copies chunks until the copy is complete or the budget ends. Between two calls the series may change, or be replaced.
 * Each sample that does not change is copied exactly once. `latest` is as in struct ts_range_input; the value from the
 * last call is used. */
bool ts_excerpt_copy(struct ts_excerpt *excerpt, const struct ts_query *query, const struct ts_series *series,
                     struct ts_sample latest, struct budget *budget);

/* Evaluates the query, and keeps its rows instead of the chunks if they are smaller. Call it only after ts_excerpt_copy
 * has returned true. */
bool ts_excerpt_shrink(struct ts_excerpt *excerpt, const struct ts_query *query, struct budget *budget);

/* Reads the next row, as ts_range_next does. Empty buckets are taken from *empty_values_left, which must be the same
 * variable in each call. */
enum ts_step ts_excerpt_next(struct ts_excerpt *excerpt, const struct ts_query *query,
                             uint64_t *empty_values_left, struct budget *budget, struct ts_row *row_out);

/* ---- other nodes ---- */

/* Write and read a sample whose time may be -1: the time as a u64, and the value as a double. */
void ts_excerpt_put_sample(struct buf *out, struct ts_sample sample);
struct ts_sample ts_excerpt_take_sample(struct pack_reader *reader);

/* Used instead of ts_excerpt_next: appends one chunk or some rows to `out`. Call it until it returns true. */
bool ts_excerpt_export_next(struct ts_excerpt *excerpt, const struct ts_query *query, struct buf *out);

/* Borrows an empty excerpt and its query. The other fields are private, and initially zero. */
struct ts_excerpt_import {
    struct ts_excerpt *excerpt;
    const struct ts_query *query;
    uint32_t bits;    /* of all codes of the last chunk, which is valid up to its last.bits */
    int64_t row_time; /* of the last row */
};

/* Reads and checks a further piece of an exported excerpt. Call it until it returns true or the reader has failed,
 * after which the excerpt can only be freed. */
bool ts_excerpt_import_next(struct ts_excerpt_import *import, struct pack_reader *reader,
                            struct budget *budget);
