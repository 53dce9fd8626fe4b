/* ts_scan.c: reads samples forwards or backwards.
 *
 * A chunk can only be decoded from its start. Decoding all its samples at once for a backward scan could take 64 times
 * the chunk's memory. So the chunk is decoded twice: once to find where its runs of 128 samples begin, and then run by
 * run, from the last to the first. */
#include "core/types/timeseries/ts_scan.h"

#include "core/base/min_max.h"

enum { RUN_SAMPLES = 128, SAMPLE_WORK = 10 };

void ts_scan_init(struct ts_scan *scan, const struct ts_series *series, int64_t from, int64_t to,
                  bool is_reverse) {
    int64_t kept_from = ts_series_kept_from(series);
    *scan = (struct ts_scan){.series = series,
                             .from = MAX_OF(from, kept_from),
                             .to = to,
                             .is_reverse = is_reverse,
                             .extra.time = -1};
    scan->chunk = ts_series_find_chunk(series, is_reverse ? to : scan->from);
    scan->chunk += is_reverse && scan->chunk < series->chunks.count;
}

void ts_scan_deinit(struct ts_scan *scan) {
    DYNARRAY_DEINIT(&scan->samples);
    DYNARRAY_DEINIT(&scan->runs);
}

void ts_scan_add(struct ts_scan *scan, struct ts_sample sample) {
    if (sample.time < scan->from || sample.time > scan->to)
        return;
    if (scan->is_reverse)
        DYNARRAY_PUSH(&scan->samples, sample);
    else
        scan->extra = sample;
}

static enum ts_step next_forwards(struct ts_scan *scan, struct budget *budget, struct ts_sample *sample_out) {
    while (budget_has_left(budget)) {
        if (LIKELY(scan->reader.chunk != NULL) && ts_chunk_read(&scan->reader, sample_out)) {
            budget_charge(budget, SAMPLE_WORK);
            if (LIKELY(sample_out->time >= scan->from))
                return sample_out->time <= scan->to ? TS_STEP_ITEM : TS_STEP_END;
        } else if (scan->chunk != scan->series->chunks.count) {
            scan->reader = (struct ts_chunk_reader){.chunk = ts_series_chunk(scan->series, scan->chunk++)};
        } else {
            *sample_out = scan->extra;
            scan->extra.time = -1;
            return sample_out->time >= 0 ? TS_STEP_ITEM : TS_STEP_END;
        }
    }
    return TS_STEP_PAUSED;
}

/* Replaces scan->samples with those of the next run that are in the range. False if no later run can have any. */
static bool read_run(struct ts_scan *scan, struct ts_chunk_reader *reader) {
    struct ts_sample sample;
    scan->samples.count = 0;
    for (unsigned i = 0; i < RUN_SAMPLES; i++) {
        if (!ts_chunk_read(reader, &sample) || sample.time > scan->to)
            return false;
        if (sample.time >= scan->from)
            DYNARRAY_PUSH(&scan->samples, sample);
    }
    return reader->done != reader->chunk->count;
}

/* Decodes one more run of a chunk that is new to the scan. Its last run stays in scan->samples. */
static void find_run(struct ts_scan *scan) {
    struct ts_chunk_reader start = scan->reader;
    if (!read_run(scan, &scan->reader))
        scan->reader.chunk = NULL;
    else if (scan->samples.count != 0)
        DYNARRAY_PUSH(&scan->runs, start);
}

static enum ts_step next_backwards(struct ts_scan *scan, struct budget *budget,
                                   struct ts_sample *sample_out) {
    while (scan->samples.count == 0 || scan->reader.chunk != NULL) {
        if (!budget_has_left(budget))
            return TS_STEP_PAUSED;
        if (scan->reader.chunk != NULL) {
            find_run(scan);
        } else if (scan->runs.count != 0) {
            struct ts_chunk_reader reader = DYNARRAY_POP(&scan->runs);
            (void)read_run(scan, &reader);
        } else if (scan->chunk != 0 &&
                   ts_series_chunk(scan->series, scan->chunk - 1)->last.time >= scan->from) {
            scan->reader = (struct ts_chunk_reader){.chunk = ts_series_chunk(scan->series, --scan->chunk)};
            find_run(scan);
        } else {
            return TS_STEP_END;
        }
        budget_charge(budget, (int64_t)RUN_SAMPLES * SAMPLE_WORK);
    }
    *sample_out = DYNARRAY_POP(&scan->samples);
    return TS_STEP_ITEM;
}

enum ts_step ts_scan_step(struct ts_scan *scan, struct budget *budget, struct ts_sample *sample_out) {
    *sample_out = (struct ts_sample){.time = -1};
    return scan->is_reverse ? next_backwards(scan, budget, sample_out)
                            : next_forwards(scan, budget, sample_out);
}
