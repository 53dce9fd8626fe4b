/* ts_range_copy.c: copies whole chunks in the direction of the query, and decides from their headers where to stop.
 *
 * A header has the chunk's first and last sample. That is enough to know, without decoding, that the copy reaches both
 * ends of the range, that it has the neighbours which `twa` needs beyond them, or that it already yields COUNT rows.
 * Where a header proves nothing, for example because its sample is NaN, the copy simply goes on.
 *
 *   I1  The copied chunks do not overlap. When a step begins, the last copied chunk still is a chunk of the series, and
 *       the step continues beside it. If a write has changed that chunk, its copy is dropped and the one before it is
 *       tested, because the samples may have moved to other chunks. */
#include "core/types/timeseries/ts_range_copy.h"

#include "core/base/dynarray.h"
#include "core/base/min_max.h"

#include <math.h>

enum { CHUNK_WORK = 100, CHUNK_BYTES_PER_WORK = 4, ROW_WORK = 10 };

/* Evaluates the query on the copies. Only the first ts_range_bytes of `range` exist. */
struct reader {
    struct ts_series series; /* has nothing but the chunks, which it borrows */
    struct ts_range range;
};

struct ts_range_copy {
    struct reader *reader; /* NULL until the first row is read from the chunks */
    bool has_rows;         /* `rows` is complete, and the chunks are gone */
    struct buf rows;       /* for each row, the first row_size bytes of its struct ts_row */
    size_t read_bytes;     /* how much of `rows` has been read */
    /* The copies, each a struct ts_chunk: in the query's direction while copying, and oldest first afterwards. */
    struct DYNARRAY(void *) chunks;
    size_t chunk_bytes;
    size_t exported_chunks;
    int64_t kept_from;
    struct ts_sample latest;
    uint64_t proven_rows; /* the copies are certain to yield this many rows */
    int64_t proven_time;  /* the time or bucket of the last row in proven_rows */
};

struct ts_range_copy *ts_range_copy_new(void) {
    return mem_zalloc(sizeof(struct ts_range_copy));
}

static struct ts_blocks chunks_of(const struct ts_range_copy *copy) {
    return (struct ts_blocks){copy->chunks.items, copy->chunks.count};
}

static size_t chunk_size(const struct ts_chunk *chunk) {
    return sizeof *chunk + ts_chunk_word_bytes(chunk->last.bits);
}

static void drop_last_chunk(struct ts_range_copy *copy) {
    struct ts_chunk *chunk = DYNARRAY_POP(&copy->chunks);
    copy->chunk_bytes -= chunk_size(chunk);
    mem_free(chunk);
    copy->proven_rows = 0;
}

static void close_reader(struct ts_range_copy *copy) {
    if (copy->reader != NULL)
        ts_range_deinit(&copy->reader->range);
    mem_free(copy->reader);
    copy->reader = NULL;
}

static void drop_chunks(struct ts_range_copy *copy) {
    close_reader(copy);
    while (copy->chunks.count != 0)
        drop_last_chunk(copy);
    DYNARRAY_DEINIT(&copy->chunks);
}

void ts_range_copy_free(struct ts_range_copy *copy) {
    if (copy == NULL)
        return;
    drop_chunks(copy);
    buf_deinit(&copy->rows);
    mem_free(copy);
}

size_t ts_range_copy_bytes(const struct ts_range_copy *copy) {
    return sizeof *copy + copy->chunks.capacity * sizeof(void *) + copy->chunk_bytes + copy->rows.cap;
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

static void prove_row(struct ts_range_copy *copy, const struct window *w, struct ts_sample sample) {
    const struct ts_query *query = w->query;
    bool has_buckets = query->aggregator_count != 0;
    if (sample.time < w->from || sample.time > w->to || !is_number(w, sample) ||
        (has_buckets && query->aggregators[0] == TS_COUNTNAN))
        return;
    int64_t time = has_buckets ? ts_aggregate_start(query->buckets, sample.time) : sample.time;
    copy->proven_rows += copy->proven_rows == 0 || time != copy->proven_time;
    copy->proven_time = time;
}

/* Counts the rows that a newly copied chunk is certain to add. True if there is one more than COUNT asks for, so that
 * the last wanted bucket is complete and has its neighbour. */
static bool has_enough_rows(struct ts_range_copy *copy, const struct window *w,
                            const struct ts_chunk *chunk) {
    const struct ts_query *query = w->query;
    if (query->count_max == UINT64_MAX)
        return false;
    struct ts_sample first = chunk->first, last = ts_chunk_sample(&chunk->last);
    if (query->aggregator_count == 0 && !query->has_value_filter && query->times == NULL &&
        first.time >= w->from && last.time <= w->to) {
        copy->proven_rows += chunk->count;
    } else {
        prove_row(copy, w, query->is_reverse ? last : first);
        prove_row(copy, w, query->is_reverse ? first : last);
    }
    return copy->proven_rows > query->count_max;
}

/* Establishes I1. Returns the index in the series of the last copied chunk that remains, or SIZE_MAX if none does. */
static size_t realign(struct ts_range_copy *copy, const struct ts_series *series, struct budget *budget) {
    for (; copy->chunks.count != 0; drop_last_chunk(copy)) {
        const struct ts_chunk *own_chunk = DYNARRAY_LAST(&copy->chunks);
        size_t at = ts_series_find_chunk(series, own_chunk->last.time);
        const struct ts_chunk *chunk = at < series->chunks.count ? ts_series_chunk(series, at) : NULL;
        budget_charge(budget, CHUNK_WORK);
        if (chunk != NULL && chunk->count == own_chunk->count && chunk->first.time == own_chunk->first.time &&
            chunk->last.time == own_chunk->last.time && chunk->last.value == own_chunk->last.value &&
            chunk->last.bits == own_chunk->last.bits)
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

bool ts_range_copy_fill(struct ts_range_copy *copy, const struct ts_query *query,
                        const struct ts_series *series, struct ts_sample latest, struct budget *budget) {
    size_t at = realign(copy, series, budget), stride = query->is_reverse ? SIZE_MAX : 1;
    if (at == SIZE_MAX)
        copy->kept_from = ts_series_kept_from(series);
    copy->latest = latest;
    struct window w = find_window(query, copy->kept_from);
    if (at != SIZE_MAX)
        at += stride;
    else if (series->chunks.count != 0)
        at = find_start(&w, series, budget);
    /* Backwards, the index wraps around to SIZE_MAX after the oldest chunk. */
    for (size_t step_bytes = 0; at < series->chunks.count; at += stride) {
        if (step_bytes > TS_RANGE_COPY_ATOMIC_BYTES && !budget_has_left(budget))
            return false;
        const struct ts_chunk *chunk = ts_series_chunk(series, at);
        size_t bytes = chunk_size(chunk);
        void *own_chunk = memcpy(mem_alloc(bytes), chunk, bytes);
        DYNARRAY_PUSH(&copy->chunks, own_chunk);
        copy->chunk_bytes += bytes;
        step_bytes += bytes;
        budget_charge(budget, CHUNK_WORK + (int64_t)bytes / CHUNK_BYTES_PER_WORK);
        if (is_last_needed(&w, chunk, query->is_reverse) || has_enough_rows(copy, &w, chunk))
            break;
    }
    if (query->is_reverse)
        reverse_chunks(chunks_of(copy));
    return true;
}

void ts_range_copy_set_latest(struct ts_range_copy *copy, struct ts_sample latest) {
    copy->latest = latest;
}

/* ---- reading ---- */

static size_t row_size(const struct ts_query *query) {
    return offsetof(struct ts_row, values) + ts_range_width(query) * sizeof(double);
}

enum ts_step ts_range_copy_next(struct ts_range_copy *copy, const struct ts_query *query,
                                uint64_t *empty_values_left, struct budget *budget, struct ts_row *row_out) {
    if (copy->has_rows) {
        if (copy->read_bytes == copy->rows.len)
            return TS_STEP_END;
        memcpy(row_out, copy->rows.ptr + copy->read_bytes, row_size(query));
        copy->read_bytes += row_size(query);
        return TS_STEP_ITEM;
    }
    if (UNLIKELY(copy->reader == NULL)) {
        struct reader *reader = mem_alloc(offsetof(struct reader, range) + ts_range_bytes(query));
        reader->series = (struct ts_series){.chunks = chunks_of(copy)};
        struct ts_range_input input = {&reader->series, copy->kept_from, copy->latest};
        ts_range_init(&reader->range, query, input, empty_values_left);
        copy->reader = reader;
    }
    return ts_range_next(&copy->reader->range, budget, row_out);
}

bool ts_range_copy_shrink(struct ts_range_copy *copy, const struct ts_query *query, struct budget *budget) {
    if (query->has_empty) /* all series share the limit on empty buckets, so one thread must count them */
        return true;
    struct ts_row row;
    enum ts_step step;
    while ((step = ts_range_copy_next(copy, query, NULL, budget, &row)) == TS_STEP_ITEM &&
           copy->rows.len <= copy->chunk_bytes) {
        buf_put(&copy->rows, &row, row_size(query));
        budget_charge(budget, ROW_WORK);
    }
    if (step == TS_STEP_END) {
        drop_chunks(copy);
        copy->has_rows = true;
    } else if (step == TS_STEP_ITEM) { /* the chunks are smaller */
        close_reader(copy);
        buf_deinit(&copy->rows);
    }
    return step != TS_STEP_PAUSED;
}

/* ---- other nodes ---- */

/* An exported copy is a sequence of pieces. Each is its kind as a u8, and these fields (core/base/pack.h): */
enum piece {
    PIECE_ROWS,       /* a text of up to PIECE_ROWS_MAX rows, each a u64 time and its doubles */
    PIECE_ROWS_END,   /* nothing */
    PIECE_CHUNK,      /* the first sample, the bits of the codes as a u32, and their words */
    PIECE_CHUNKS_END, /* `kept_from` as a u64, and the sample `latest` */
};

enum { PIECE_ROWS_MAX = 1024, CHUNK_BITS_MAX = 1 << 30 };

void ts_range_copy_put_sample(struct buf *out, struct ts_sample sample) {
    pack_put_u64(out, (uint64_t)sample.time);
    pack_put_double(out, sample.value);
}

struct ts_sample ts_range_copy_take_sample(struct pack_reader *reader) {
    int64_t time = (int64_t)pack_take_u64(reader);
    pack_require(reader, time >= -1);
    return (struct ts_sample){time, pack_take_double(reader)};
}

bool ts_range_copy_export_next(struct ts_range_copy *copy, const struct ts_query *query, struct buf *out) {
    if (copy->read_bytes != copy->rows.len) {
        size_t bytes = MIN_OF(copy->rows.len - copy->read_bytes, PIECE_ROWS_MAX * row_size(query));
        pack_put_u8(out, PIECE_ROWS);
        pack_put_text(out, bytes_of(copy->rows.ptr + copy->read_bytes, bytes));
        copy->read_bytes += bytes;
        return false;
    }
    if (copy->exported_chunks != copy->chunks.count) {
        const struct ts_chunk *chunk = copy->chunks.items[copy->exported_chunks++];
        pack_put_u8(out, PIECE_CHUNK);
        ts_range_copy_put_sample(out, chunk->first);
        pack_put_u32(out, chunk->last.bits);
        buf_put(out, chunk->words, ts_chunk_word_bytes(chunk->last.bits));
        return false;
    }
    pack_put_u8(out, copy->has_rows ? PIECE_ROWS_END : PIECE_CHUNKS_END);
    if (!copy->has_rows) {
        pack_put_u64(out, (uint64_t)copy->kept_from);
        ts_range_copy_put_sample(out, copy->latest);
    }
    return true;
}

static void import_rows(struct ts_range_copy_import *import, struct pack_reader *reader,
                        struct budget *budget) {
    struct buf *rows = &import->copy->rows;
    struct bytes piece = pack_take_text(reader);
    size_t size = row_size(import->query);
    if (!pack_require(reader, piece.len % size == 0 && piece.len / size <= PIECE_ROWS_MAX &&
                                  (rows->len + piece.len) / size <= import->query->count_max))
        return;
    for (size_t at = 0; at < piece.len; at += size) {
        int64_t time;
        memcpy(&time, piece.ptr + at, sizeof time);
        bool is_in_order = import->query->is_reverse ? time <= import->row_time : time >= import->row_time;
        pack_require(reader, time >= 0 && (is_in_order || rows->len + at == 0));
        import->row_time = time;
        budget_charge(budget, ROW_WORK);
    }
    buf_put_bytes(rows, piece);
}

/* Adds a chunk that has all its words, but counts only its first sample so far. */
static void import_chunk(struct ts_range_copy_import *import, int64_t previous_time,
                         struct pack_reader *reader, struct budget *budget) {
    struct ts_sample first = ts_range_copy_take_sample(reader);
    import->bits = pack_take_u32(reader);
    struct bytes words = pack_take_bytes(reader, ts_chunk_word_bytes(import->bits));
    if (!pack_require(reader, first.time > previous_time && import->bits <= CHUNK_BITS_MAX))
        return;
    /* An invalid code may reach beyond the words. */
    struct ts_chunk *chunk = mem_zalloc(sizeof *chunk + words.len + TS_CODE_WORDS * sizeof(uint64_t));
    *chunk = (struct ts_chunk){.count = 1, .first = first, .last = ts_chunk_first_coder(first)};
    memcpy(chunk->words, words.ptr, words.len);
    DYNARRAY_PUSH(&import->copy->chunks, chunk);
    import->copy->chunk_bytes += sizeof *chunk + words.len;
    budget_charge(budget, (int64_t)words.len / CHUNK_BYTES_PER_WORK);
}

/* Decodes further codes of an imported chunk, to check them and to complete its header. */
static void import_codes(struct ts_chunk *chunk, uint32_t bits, struct pack_reader *reader,
                         struct budget *budget) {
    struct ts_coder *coder = &chunk->last;
    do {
        int64_t previous_time = coder->time;
        ts_chunk_decode(chunk->words, coder);
        chunk->count++;
        pack_require(reader, coder->time > previous_time && coder->bits <= bits &&
                                 coder->length + coder->trailing <= 64);
    } while (budget_spend(budget, ROW_WORK) && coder->bits < bits && !reader->has_failed);
}

bool ts_range_copy_import_next(struct ts_range_copy_import *import, struct pack_reader *reader,
                               struct budget *budget) {
    struct ts_range_copy *copy = import->copy;
    struct ts_chunk *last = copy->chunks.count != 0 ? DYNARRAY_LAST(&copy->chunks) : NULL;
    if (last != NULL && last->last.bits < import->bits) {
        import_codes(last, import->bits, reader, budget);
        return false;
    }
    int64_t last_time = last != NULL ? last->last.time : -1;
    budget_charge(budget, CHUNK_WORK);
    switch ((enum piece)pack_take_u8(reader)) {
    case PIECE_ROWS: import_rows(import, reader, budget); return false;
    case PIECE_ROWS_END: copy->has_rows = true; return pack_require(reader, last == NULL);
    case PIECE_CHUNK: import_chunk(import, last_time, reader, budget); return false;
    case PIECE_CHUNKS_END:
        copy->kept_from = (int64_t)pack_take_up_to(reader, INT64_MAX);
        copy->latest = ts_range_copy_take_sample(reader);
        return pack_require(reader,
                            copy->rows.len == 0 && (copy->latest.time < 0 || copy->latest.time > last_time));
    }
    return pack_require(reader, false);
}
