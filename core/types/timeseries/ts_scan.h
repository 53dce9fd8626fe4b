/* ts_scan.h: reads the samples of a series in a range of time, in either direction.
 *
 * It borrows the series, which must not change. Backwards, it holds up to 128 samples, and a reader for each
 * 128 before them in their chunk. Thread: the series'. */
#pragma once

#include "core/types/timeseries/ts_series.h"

struct ts_scan {
    const struct ts_series *series;
    int64_t from, to; /* inclusive */
    bool is_reverse;
    size_t chunk;                  /* the next one; backwards, the one after it */
    struct ts_chunk_reader reader; /* forwards */
    struct buf samples;            /* backwards: array of those still to come from a run */
    struct buf runs;               /* backwards: array of readers, at the start of the chunk's earlier runs */
    struct ts_sample extra;        /* time -1: none */
};

/* Leaves out what the retention hides. */
void ts_scan_init(struct ts_scan *scan, const struct ts_series *series, int64_t from, int64_t to,
                  bool is_reverse);
void ts_scan_deinit(struct ts_scan *scan);

/* Before the first read: adds a sample that is newer than all of the series, if it is in the range. */
void ts_scan_add(struct ts_scan *scan, struct ts_sample sample);

/* False at the end. */
bool ts_scan_next(struct ts_scan *scan, struct ts_sample *sample_out);
