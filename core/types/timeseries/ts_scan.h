/* ts_scan.h: reads the samples of a series in a range of time, in either direction.
 *
 * It borrows the series, which must not change. A backward scan decodes a *run* of up to 128 samples at a time, and
 * keeps a reader for each earlier run of the chunk. Thread: the series'. */
#pragma once

#include "core/base/budget.h"
#include "core/base/dynarray.h"
#include "core/types/timeseries/ts_series.h"

/* The result of asking for the next sample or row. */
enum ts_step {
    TS_STEP_ITEM,    /* the sample or row has been written */
    TS_STEP_END,     /* there is none; do not ask again */
    TS_STEP_PAUSED,  /* the budget has ended first; ask again with another */
    TS_STEP_REFUSED, /* only for rows: there would be too many empty buckets; do not ask again */
};

struct ts_scan {
    const struct ts_series *series;
    int64_t from, to; /* inclusive */
    bool is_reverse;
    size_t chunk;                              /* the next chunk; backwards, its index plus one */
    struct ts_chunk_reader reader;             /* backwards, it has a chunk only during the first decoding */
    struct DYNARRAY(struct ts_sample) samples; /* backwards: the rest of the current run */
    struct DYNARRAY(struct ts_chunk_reader) runs; /* backwards: the starts of earlier runs */
    struct ts_sample extra; /* forwards: the sample of ts_scan_add; its time is -1 if there is none */
};

/* Starts a scan from `from` to `to`, inclusive. It leaves out the samples that the retention hides. */
void ts_scan_init(struct ts_scan *scan, const struct ts_series *series, int64_t from, int64_t to,
                  bool is_reverse);
void ts_scan_deinit(struct ts_scan *scan);

/* Before the first read: adds a sample that is newer than all of the series, if it is in the range. */
void ts_scan_add(struct ts_scan *scan, struct ts_sample sample);

/* Reads the next sample, and charges the budget for each that it decodes. */
enum ts_step ts_scan_step(struct ts_scan *scan, struct budget *budget, struct ts_sample *sample_out);

/* Like ts_scan_step, for a caller that cannot pause. Returns false at the end. */
static inline bool ts_scan_next(struct ts_scan *scan, struct ts_sample *sample_out) {
    return ts_scan_step(scan, BUDGET_UNLIMITED, sample_out) == TS_STEP_ITEM;
}
