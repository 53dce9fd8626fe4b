/* ts_excerpt.c: copies whole chunks in the direction of the query, and decides from their headers where to stop.
 *
 * A header has the chunk's first and last sample. That is enough to know, without decoding, that the copy reaches both
 * ends of the range, that it has the neighbours which `twa` needs beyond them, or that it already yields COUNT rows.
 * Where a header proves nothing, for example because its sample is NaN, the copy simply goes on.
 *
 *   I1  The copied chunks do not overlap. When a step begins, the last copy still is a chunk of the series, and the
 *       step continues beside it. If a write has changed that chunk, the copy is dropped and the one before it is
 *       tested, because the samples may have moved to other chunks. */
#include "core/types/timeseries/ts_excerpt.h"

#include "core/base/dynarray.h"
#include "core/base/min_max.h"

#include <math.h>

enum { CHUNK_WORK = 100, CHUNK_BYTES_PER_WORK = 4, ROW_WORK = 10 };

/* Evaluates the query on the copies. Only the first ts_range_bytes of `range` exist. */
struct reader {
    struct ts_series series; /* has nothing but the chunks, which it borrows */
    struct ts_range range;
};

struct ts_excerpt {
    struct reader *reader; /* NULL until the first row is read from the chunks */
    bool has_rows;         /* `rows` is complete, and the chunks are gone */
    struct buf rows;       /* for each row, the first row_size bytes of its struct ts_row */
    size_t read_bytes;     /* how much of `rows` has been read */
    /* The copies, each a struct ts_chunk: in the query's direction while copying, and oldest first afterwards. */
    struct DYNARRAY(void *) chunks;
    size_t chunk_bytes;
    int64_t kept_from;
    struct ts_sample latest;
    uint64_t proven_rows; /* the copies are certain to yield this many rows */
    int64_t proven_time;  /* the time or bucket of the last row in proven_rows */
};

struct ts_excerpt *ts_excerpt_new(void) {
    return mem_zalloc(sizeof(struct ts_excerpt));
}

static struct ts_blocks chunks_of(const struct ts_excerpt *excerpt) {
    return (struct ts_blocks){excerpt->chunks.items, excerpt->chunks.count};
}

static size_t chunk_size(const struct ts_chunk *chunk) {
    return sizeof *chunk + ts_chunk_word_bytes(chunk->last.bits);
}

static void drop_last_chunk(struct ts_excerpt *excerpt) {
    struct ts_chunk *chunk = DYNARRAY_POP(&excerpt->chunks);
    excerpt->chunk_bytes -= chunk_size(chunk);
    mem_free(chunk);
    excerpt->proven_rows = 0;
}

static void close_reader(struct ts_excerpt *excerpt) {
    if (excerpt->reader != NULL)
        ts_range_deinit(&excerpt->reader->range);
    mem_free(excerpt->reader);
    excerpt->reader = NULL;
}

static void drop_chunks(struct ts_excerpt *excerpt) {
    close_reader(excerpt);
    while (excerpt->chunks.count != 0)
        drop_last_chunk(excerpt);
    DYNARRAY_DEINIT(&excerpt->chunks);
}

void ts_excerpt_free(struct ts_excerpt *excerpt) {
    if (excerpt == NULL)
        return;
    drop_chunks(excerpt);
    buf_deinit(&excerpt->rows);
    mem_free(excerpt);
}

size_t ts_excerpt_bytes(const struct ts_excerpt *excerpt) {
    return sizeof *excerpt + excerpt->chunks.capacity * sizeof(void *) + excerpt->chunk_bytes +
           excerpt->rows.cap;
}

/* ---- copying ---- */

/* What the query can see of a series. */
struct window {
    const struct ts_query *query;
    int64_t low, high;     /* no sample outside these times counts, not even as a neighbour */
    int64_t from, to;      /* the query's range, cut to `low` and `high` */
    bool needs_neighbours; /* twa needs the nearest sample beyond each end of the range */
};

static struct window find_window(const struct ts_query *query, int64_t kept_from) {
    struct window w = {.query = query, .low = kept_from, .high = INT64_MAX};
    if (query->times != NULL) {
        w.low = MAX_OF(query->times[0], kept_from);
        w.high = query->times[query->time_count - 1];
    }
    w.from = MAX_OF(query->from, w.low);
    w.to = MIN_OF(query->to, w.high);
    for (unsigned i = 0; i < query->aggregator_count; i++)
        w.needs_neighbours |= query->aggregators[i] == TS_TWA;
    return w;
}

static bool is_number(const struct window *w, struct ts_sample sample) {
    return !isnan(sample.value) && ts_range_passes(w->query, sample);
}

/* True if the query needs no chunk beyond this one: no older one with `is_older`, and otherwise no newer one. */
static bool is_last_needed(const struct window *w, const struct ts_chunk *chunk, bool is_older) {
    struct ts_sample edge = is_older ? chunk->first : ts_chunk_sample(&chunk->last);
    if (!w->needs_neighbours)
        return is_older ? edge.time <= w->from : edge.time >= w->to;
    if (is_older ? edge.time <= w->low : edge.time >= w->high)
        return true;
    return (is_older ? edge.time < w->query->from : edge.time > w->query->to) && is_number(w, edge);
}

/* The index of the first chunk to copy. The series has chunks. */
static size_t find_start(const struct window *w, const struct ts_series *series, struct budget *budget) {
    bool is_reverse = w->query->is_reverse;
    size_t last = series->chunks.count - 1, at = ts_series_find_chunk(series, is_reverse ? w->to : w->from);
    at = MIN_OF(at, last);
    while (w->needs_neighbours && at != (is_reverse ? last : 0) &&
           !is_last_needed(w, ts_series_chunk(series, at), !is_reverse)) {
        at = is_reverse ? at + 1 : at - 1;
        budget_charge(budget, CHUNK_WORK);
    }
    return at;
}

static void prove_row(struct ts_excerpt *excerpt, const struct window *w, struct ts_sample sample) {
    const struct ts_query *query = w->query;
    bool has_buckets = query->aggregator_count != 0;
    if (sample.time < w->from || sample.time > w->to || !is_number(w, sample) ||
        (has_buckets && query->aggregators[0] == TS_COUNTNAN))
        return;
    int64_t time = has_buckets ? ts_aggregate_start(query->buckets, sample.time) : sample.time;
    excerpt->proven_rows += excerpt->proven_rows == 0 || time != excerpt->proven_time;
    excerpt->proven_time = time;
}

/* Counts the rows that a new copy is certain to add. True if there is one more than COUNT asks for, so that the last
 * wanted bucket is complete and has its neighbour. */
static bool has_enough_rows(struct ts_excerpt *excerpt, const struct window *w,
                            const struct ts_chunk *chunk) {
    const struct ts_query *query = w->query;
    if (query->count_max == UINT64_MAX)
        return false;
    struct ts_sample first = chunk->first, last = ts_chunk_sample(&chunk->last);
    if (query->aggregator_count == 0 && !query->has_value_filter && query->times == NULL &&
        first.time >= w->from && last.time <= w->to) {
        excerpt->proven_rows += chunk->count;
    } else {
        prove_row(excerpt, w, query->is_reverse ? last : first);
        prove_row(excerpt, w, query->is_reverse ? first : last);
    }
    return excerpt->proven_rows > query->count_max;
}

/* Establishes I1. Returns the index in the series of the last copy that remains, or SIZE_MAX if none does. */
static size_t realign(struct ts_excerpt *excerpt, const struct ts_series *series, struct budget *budget) {
    for (; excerpt->chunks.count != 0; drop_last_chunk(excerpt)) {
        const struct ts_chunk *copy = DYNARRAY_LAST(&excerpt->chunks);
        size_t at = ts_series_find_chunk(series, copy->last.time);
        const struct ts_chunk *chunk = at < series->chunks.count ? ts_series_chunk(series, at) : NULL;
        budget_charge(budget, CHUNK_WORK);
        if (chunk != NULL && chunk->count == copy->count && chunk->first.time == copy->first.time &&
            chunk->last.time == copy->last.time && chunk->last.value == copy->last.value &&
            chunk->last.bits == copy->last.bits)
            return at;
    }
    return SIZE_MAX;
}

static void reverse_chunks(struct ts_blocks chunks) {
    for (size_t i = 0; i < chunks.count / 2; i++) {
        void *chunk = chunks.at[i];
        chunks.at[i] = chunks.at[chunks.count - 1 - i];
        chunks.at[chunks.count - 1 - i] = chunk;
    }
}

bool ts_excerpt_copy(struct ts_excerpt *excerpt, const struct ts_query *query, const struct ts_series *series,
                     struct ts_sample latest, struct budget *budget) {
    size_t at = realign(excerpt, series, budget), stride = query->is_reverse ? SIZE_MAX : 1;
    if (at == SIZE_MAX)
        excerpt->kept_from = ts_series_kept_from(series);
    excerpt->latest = latest;
    struct window w = find_window(query, excerpt->kept_from);
    if (at != SIZE_MAX)
        at += stride;
    else if (series->chunks.count != 0)
        at = find_start(&w, series, budget);
    /* Backwards, the index wraps around to SIZE_MAX after the oldest chunk. */
    for (size_t step_bytes = 0; at < series->chunks.count; at += stride) {
        if (step_bytes > TS_EXCERPT_ATOMIC_BYTES && !budget_has_left(budget))
            return false;
        const struct ts_chunk *chunk = ts_series_chunk(series, at);
        size_t bytes = chunk_size(chunk);
        void *copy = memcpy(mem_alloc(bytes), chunk, bytes);
        DYNARRAY_PUSH(&excerpt->chunks, copy);
        excerpt->chunk_bytes += bytes;
        step_bytes += bytes;
        budget_charge(budget, CHUNK_WORK + (int64_t)bytes / CHUNK_BYTES_PER_WORK);
        if (is_last_needed(&w, chunk, query->is_reverse) || has_enough_rows(excerpt, &w, chunk))
            break;
    }
    if (query->is_reverse)
        reverse_chunks(chunks_of(excerpt));
    return true;
}

/* ---- reading ---- */

static size_t row_size(const struct ts_query *query) {
    return offsetof(struct ts_row, values) + ts_range_width(query) * sizeof(double);
}

enum ts_step ts_excerpt_next(struct ts_excerpt *excerpt, const struct ts_query *query,
                             uint64_t *empty_values_left, struct budget *budget, struct ts_row *row_out) {
    if (excerpt->has_rows) {
        if (excerpt->read_bytes == excerpt->rows.len)
            return TS_STEP_END;
        memcpy(row_out, excerpt->rows.ptr + excerpt->read_bytes, row_size(query));
        excerpt->read_bytes += row_size(query);
        return TS_STEP_ITEM;
    }
    if (UNLIKELY(excerpt->reader == NULL)) {
        struct reader *reader = mem_alloc(offsetof(struct reader, range) + ts_range_bytes(query));
        reader->series = (struct ts_series){.chunks = chunks_of(excerpt)};
        struct ts_range_input input = {&reader->series, excerpt->kept_from, excerpt->latest};
        ts_range_init(&reader->range, query, input, empty_values_left);
        excerpt->reader = reader;
    }
    return ts_range_next(&excerpt->reader->range, budget, row_out);
}

bool ts_excerpt_shrink(struct ts_excerpt *excerpt, const struct ts_query *query, struct budget *budget) {
    if (query->has_empty) /* all series share the limit on empty buckets, so one thread must count them */
        return true;
    struct ts_row row;
    enum ts_step step;
    while ((step = ts_excerpt_next(excerpt, query, NULL, budget, &row)) == TS_STEP_ITEM &&
           excerpt->rows.len <= excerpt->chunk_bytes) {
        buf_put(&excerpt->rows, &row, row_size(query));
        budget_charge(budget, ROW_WORK);
    }
    if (step == TS_STEP_END) {
        drop_chunks(excerpt);
        excerpt->has_rows = true;
    } else if (step == TS_STEP_ITEM) { /* the chunks are smaller */
        close_reader(excerpt);
        buf_deinit(&excerpt->rows);
    }
    return step != TS_STEP_PAUSED;
}
