/* ts_range_copy.h: a private copy of what one range query needs from one series, so that the series may change
 * meanwhile.
 *
 * A copy is made in two stages on the series' shard, and can then be read once, on any one thread at a time:
 *
 *   1. ts_range_copy_fill copies the chunks that can contribute to the result.
 *   2. ts_range_copy_shrink replaces them by the rows of the result, if these are smaller.
 *
 * So hourly averages of a month take a few kilobytes, and raw samples stay compressed. All calls for one copy must
 * get the same query. Both stages return true when they are done, and false if their budget has ended first.
 *
 * As an exception, a copy for a reverse query may be read forwards without COUNT. Its last COUNT rows are then
 * right. */
#pragma once

#include "core/base/pack.h"
#include "core/types/timeseries/ts_range.h"

/* If the chunks that a query needs have at most this many bytes, they are copied without a pause, so the copy shows
 * the series at one moment. */
enum { TS_RANGE_COPY_ATOMIC_BYTES = 256 << 10 };

struct ts_range_copy;

/* Gives an empty copy. */
struct ts_range_copy *ts_range_copy_new(void);

/* NULL is allowed. */
void ts_range_copy_free(struct ts_range_copy *copy);

/* The bytes that the copy has allocated. */
size_t ts_range_copy_bytes(const struct ts_range_copy *copy);

/* Copies chunks until the copy is complete or the budget ends. Between two calls the series may change, or be replaced.
 * Each sample that does not change is copied exactly once. `latest` is as in struct ts_range_input; the value from the
 * last call is used. */
bool ts_range_copy_fill(struct ts_range_copy *copy, const struct ts_query *query,
                        const struct ts_series *series, struct ts_sample latest, struct budget *budget);

/* Replaces the `latest` of ts_range_copy_fill. Call it before the copy is shrunk or read. */
void ts_range_copy_set_latest(struct ts_range_copy *copy, struct ts_sample latest);

/* Evaluates the query, and keeps its rows instead of the chunks if they are smaller. Call it only after
 * ts_range_copy_fill has returned true. */
bool ts_range_copy_shrink(struct ts_range_copy *copy, const struct ts_query *query, struct budget *budget);

/* Reads the next row, as ts_range_next does. Empty buckets are taken from *empty_values_left, which must be the same
 * variable in each call. */
enum ts_step ts_range_copy_next(struct ts_range_copy *copy, const struct ts_query *query,
                                uint64_t *empty_values_left, struct budget *budget, struct ts_row *row_out);

/* ---- other nodes ---- */

/* Write and read a sample whose time may be -1: the time as a u64, and the value as a double. */
void ts_range_copy_put_sample(struct buf *out, struct ts_sample sample);
struct ts_sample ts_range_copy_take_sample(struct pack_reader *reader);

/* Used instead of ts_range_copy_next: appends one chunk or some rows to `out`. Call it until it returns true. */
bool ts_range_copy_export_next(struct ts_range_copy *copy, const struct ts_query *query, struct buf *out);

/* Borrows an empty copy and its query. The other fields are private, and initially zero. */
struct ts_range_copy_import {
    struct ts_range_copy *copy;
    const struct ts_query *query;
    uint32_t bits;    /* of all codes of the last chunk, which is valid up to its last.bits */
    int64_t row_time; /* of the last row */
};

/* Reads and checks a further piece of an exported copy. Call it until it returns true or the reader has failed,
 * after which the copy can only be freed. */
bool ts_range_copy_import_next(struct ts_range_copy_import *import, struct pack_reader *reader,
                               struct budget *budget);
