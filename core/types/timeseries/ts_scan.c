/* ts_scan.c: a chunk can only be decoded from its start. */
#include "core/types/timeseries/ts_scan.h"

void ts_scan_init(struct ts_scan *scan, const struct ts_series *series, int64_t from, int64_t to,
                  bool is_reverse) {
    int64_t kept_from = ts_series_kept_from(series);
    *scan = (struct ts_scan){.series = series,
                             .from = from > kept_from ? from : kept_from,
                             .to = to,
                             .is_reverse = is_reverse,
                             .extra.time = -1};
    scan->chunk = ts_series_find_chunk(series, is_reverse ? to : scan->from);
    scan->chunk += is_reverse && scan->chunk < series->chunks.count;
}

void ts_scan_deinit(struct ts_scan *scan) {
    buf_deinit(&scan->samples);
}

void ts_scan_add(struct ts_scan *scan, struct ts_sample sample) {
    if (sample.time < scan->from || sample.time > scan->to)
        return;
    if (scan->is_reverse)
        buf_put(&scan->samples, &sample, sizeof sample);
    else
        scan->extra = sample;
}

static bool next_forwards(struct ts_scan *scan, struct ts_sample *sample_out) {
    for (;;) {
        while (scan->reader.chunk != NULL && ts_chunk_read(&scan->reader, sample_out))
            if (LIKELY(sample_out->time >= scan->from))
                return sample_out->time <= scan->to;
        if (scan->chunk == scan->series->chunks.count)
            break;
        scan->reader = (struct ts_chunk_reader){.chunk = ts_series_chunk(scan->series, scan->chunk++)};
    }
    *sample_out = scan->extra;
    scan->extra.time = -1;
    return sample_out->time >= 0;
}

static bool next_backwards(struct ts_scan *scan, struct ts_sample *sample_out) {
    while (scan->samples.len == 0) {
        if (scan->chunk == 0 || ts_series_chunk(scan->series, scan->chunk - 1)->last.time < scan->from)
            return false;
        struct ts_chunk_reader reader = {.chunk = ts_series_chunk(scan->series, --scan->chunk)};
        for (struct ts_sample sample; ts_chunk_read(&reader, &sample) && sample.time <= scan->to;)
            if (sample.time >= scan->from)
                buf_put(&scan->samples, &sample, sizeof sample);
    }
    scan->samples.len -= sizeof *sample_out;
    memcpy(sample_out, scan->samples.ptr + scan->samples.len, sizeof *sample_out);
    return true;
}

bool ts_scan_next(struct ts_scan *scan, struct ts_sample *sample_out) {
    *sample_out = (struct ts_sample){.time = -1};
    return scan->is_reverse ? next_backwards(scan, sample_out) : next_forwards(scan, sample_out);
}
