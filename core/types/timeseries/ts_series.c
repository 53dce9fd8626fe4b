/* ts_series.c: the samples of a series, as a sorted array of compressed chunks.
 *
 * Samples nearly always arrive in order of time, and are read by range. So they are compressed into chunks
 * (ts_chunk.h), and a new sample is appended to the last chunk. A range query finds its first chunk by binary search. A
 * late sample or a deletion encodes the affected chunk again, and splits it if it has grown by a fifth beyond the chunk
 * size. Series that are declared uncompressed are compressed too.
 *
 * A chunk cannot cheaply lose its oldest samples. So the retention first only *hides* them, and their chunk is freed
 * when a later chunk begins. For example, with RETENTION 60000 and the newest sample at 100000, the series keeps the
 * times from 40000 on:
 *
 *     chunks    [ 1000 .. 35000 ]    [ 36000 .. 70000 ]    [ 71000 .. 100000 ]
 *               all hidden           hidden below 40000    appended to
 *
 *   I1  No chunk is empty, and each is newer than the one before.
 *   I2  `bytes` is the sum of all blocks. Blocks enter through gain() and leave through lose().
 *   I3  The layout of the chunks depends only on the changes that are propagated, so TS.INFO and DUMP agree on a
 *       replica. has_before_last is not saved, so it may only save work and must not change the layout.
 *   I4  Hidden samples never become visible again, because which of them are still stored depends on the layout. They
 *       are removed before any change that can lower ts_series_kept_from: a new retention, or the deletion of the
 *       newest sample.
 *   I5  No chunk has a size above TS_CHUNK_GROWN_MAX.
 *
 * What a client sees never depends on the layout of a series in memory, because an effect cannot express that. */
#include "core/types/timeseries/ts_series.h"

#include "core/base/min_max.h"

#include <math.h>

#define SAMPLE_BYTES ((uint32_t)sizeof(struct ts_sample))

/* Counts a new block, which may be NULL, as part of the series, and returns it (I2). */
static void *gain(struct ts_series *series, void *block) {
    if (block != NULL) {
        cow_note_new(&series->cow, block);
        series->bytes += mem_usable(block);
    }
    return block;
}

/* Frees a block of the series, unless a snapshot or a script's rollback still needs it. NULL is allowed. */
static void lose(struct ts_series *series, void *block) {
    if (block != NULL) {
        series->bytes -= mem_usable(block);
        cow_free(&series->cow, block);
    }
}

/* Frees `count` blocks from position `at` on, and puts `block` in their place unless it is NULL. */
static void splice(struct ts_series *series, struct ts_blocks *list, size_t at, size_t count, void *block) {
    size_t added = block != NULL, total = list->count - count + added;
    void **old = list->at;
    if (count == 0 && added == 0)
        return;
    for (size_t i = at; i < at + count; i++)
        lose(series, old[i]);
    size_t cap = old != NULL ? mem_usable(old) / sizeof *old : 0;
    if (total == 0)
        list->at = NULL;
    else if (total > cap || 4 * total + 4 < cap)
        list->at = gain(series, mem_alloc((total + total / 4) * sizeof *old));
    else
        cow_preserve(&series->cow, old);
    if (total != 0 && old != NULL && list->at != old)
        memcpy(list->at, old, at * sizeof *old);
    if (total != 0 && old != NULL)
        memmove(list->at + at + added, old + at + count, (list->count - at - count) * sizeof *old);
    if (block != NULL)
        list->at[at] = gain(series, block);
    if (list->at != old)
        lose(series, old);
    list->count = total;
}

struct entry *ts_series_new(struct bytes key, const struct ts_options *options, struct ts_labels *labels) {
    struct ts_series *series = mem_alloc(sizeof *series);
    *series = (struct ts_series){.options = *options, .bytes = mem_usable(series)};
    series->labels = gain(series, labels);
    return entry_new_object(key, VALUE_TIMESERIES, 0, series);
}

void ts_series_set_labels(struct ts_series *series, struct ts_labels *labels) {
    lose(series, series->labels);
    series->labels = gain(series, labels);
}

void ts_series_put_link(struct ts_series *series, size_t nth, struct bytes key, const struct ts_rule *rule) {
    struct ts_link *link = mem_alloc(sizeof *link + key.len);
    link->rule = *rule;
    link->key_len = key.len;
    (void)bytes_copy_short(link->key, key);
    splice(series, &series->links, nth, nth < series->links.count, link);
}

void ts_series_remove_link(struct ts_series *series, size_t nth) {
    splice(series, &series->links, nth, 1, NULL);
}

/* ---- reading ---- */

int64_t ts_series_kept_from(const struct ts_series *series) {
    int64_t retention_ms = series->options.retention_ms, last = ts_series_last(series).time;
    return retention_ms != 0 && last > retention_ms ? last - retention_ms : 0;
}

size_t ts_series_find_chunk(const struct ts_series *series, int64_t time) {
    size_t low = 0, high = series->chunks.count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (ts_series_chunk(series, middle)->last.time < time)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

bool ts_series_find(const struct ts_series *series, int64_t time, double *value_out) {
    struct ts_sample sample = ts_series_last(series);
    if (time < sample.time && time >= ts_series_kept_from(series)) {
        struct ts_chunk_reader reader = {.chunk =
                                             ts_series_chunk(series, ts_series_find_chunk(series, time))};
        while (ts_chunk_read(&reader, &sample) && sample.time < time)
            continue;
    }
    *value_out = sample.value;
    return sample.time == time;
}

/* ---- writing whole chunks ---- */

uint32_t ts_series_filled_size(const struct ts_series *series, const struct ts_chunk *chunk) {
    return series->options.is_uncompressed ? chunk->count * SAMPLE_BYTES
                                           : (uint32_t)ts_chunk_word_bytes(chunk->last.bits);
}

/* Replaces `count` chunks from `at` on by `chunk`, which it takes and which may be NULL. The new chunk gets a block
 * that just holds its contents, and at least the given `size`. */
static void replace_chunks(struct ts_series *series, size_t at, size_t count, struct ts_chunk *chunk,
                           uint32_t size) {
    if (chunk != NULL) {
        uint32_t filled = ts_series_filled_size(series, chunk);
        size_t bytes = sizeof *chunk + ts_chunk_word_bytes(chunk->last.bits);
        struct ts_chunk *loose = chunk;
        chunk = memcpy(mem_alloc(bytes), loose, bytes);
        chunk->size = MAX_OF(filled, size);
        must(chunk->size <= TS_CHUNK_GROWN_MAX); /* I5 */
        mem_free(loose);
    }
    splice(series, &series->chunks, at, count, chunk);
    series->has_before_last = false;
}

void ts_series_push_chunk(struct ts_series *series, struct ts_chunk *chunk) {
    dcheck(chunk->first.time > ts_series_last(series).time); /* I1 */
    replace_chunks(series, series->chunks.count, 0, chunk, chunk->size);
}

/* Takes an overfull chunk, and puts its samples in place of the chunk at `at`, usually as two halves. The cut is by
 * bytes and may give more pieces, because one late sample can multiply the length of all later codes (I5). */
static void replace_by_pieces(struct ts_series *series, size_t at, struct ts_chunk *whole) {
    uint32_t half = ts_series_filled_size(series, whole) / 2;
    uint32_t piece_bytes = MIN_OF(half, TS_CHUNK_SIZE_MAX);
    struct ts_chunk_reader reader = {.chunk = whole};
    struct ts_chunk *piece = NULL;
    size_t pieces = 0;
    for (struct ts_sample sample; ts_chunk_read(&reader, &sample);) {
        piece = ts_chunk_append(piece, sample);
        if (ts_series_filled_size(series, piece) > piece_bytes || reader.done == whole->count) {
            replace_chunks(series, at + pieces, pieces == 0, piece, series->options.chunk_size);
            piece = NULL;
            pieces++;
        }
    }
    mem_free(whole);
}

/* Gives a copy of a chunk without the samples from `from` to `to`, and with `added` in their place unless that is NULL.
 * `added` is not newer than the last sample. Gives NULL if no sample is left. */
static struct ts_chunk *encode_without(const struct ts_chunk *old, int64_t from, int64_t to,
                                       const struct ts_sample *added) {
    struct ts_chunk_reader reader = {.chunk = old};
    struct ts_chunk *chunk = NULL;
    for (struct ts_sample sample; ts_chunk_read(&reader, &sample);) {
        if (added != NULL && sample.time >= from) {
            chunk = ts_chunk_append(chunk, *added);
            added = NULL;
        }
        if (sample.time < from || sample.time > to)
            chunk = ts_chunk_append(chunk, sample);
    }
    must(added == NULL);
    return chunk;
}

/* Replaces a chunk by the result of encode_without. Returns the number of samples that it has left out. */
static uint32_t rewrite(struct ts_series *series, size_t at, int64_t from, int64_t to,
                        const struct ts_sample *added) {
    const struct ts_chunk *old = ts_series_chunk(series, at);
    struct ts_chunk *chunk = encode_without(old, from, to, added);
    bool is_addition = added != NULL;
    uint32_t size = old->size, removed = old->count + is_addition - (chunk != NULL ? chunk->count : 0);
    if (removed == 0 && !is_addition) { /* I3: deleting nothing is not propagated */
        mem_free(chunk);
        return 0;
    }
    uint32_t limit = series->options.chunk_size + series->options.chunk_size / 5;
    uint32_t filled = chunk != NULL ? ts_series_filled_size(series, chunk) : 0;
    if (filled > size && filled > limit)
        replace_by_pieces(series, at, chunk);
    else
        replace_chunks(series, at, 1, chunk, size);
    return removed;
}

/* Removes stored samples, hidden or not, and returns their number. */
static uint64_t remove_range(struct ts_series *series, int64_t from, int64_t to) {
    if (from > to)
        return 0;
    uint64_t removed = 0;
    size_t at = ts_series_find_chunk(series, from);
    if (at < series->chunks.count && ts_series_chunk(series, at)->first.time < from) {
        removed += rewrite(series, at, from, to, NULL);
        at = ts_series_find_chunk(series, from);
    }
    size_t end = at;
    for (; end < series->chunks.count && ts_series_chunk(series, end)->last.time <= to; end++)
        removed += ts_series_chunk(series, end)->count;
    replace_chunks(series, at, end - at, NULL, 0);
    if (at < series->chunks.count && ts_series_chunk(series, at)->first.time >= from &&
        ts_series_chunk(series, at)->first.time <= to)
        removed += rewrite(series, at, from, to, NULL);
    return removed;
}

static void remove_hidden(struct ts_series *series) {
    (void)remove_range(series, 0, ts_series_kept_from(series) - 1);
}

uint64_t ts_series_delete(struct ts_series *series, int64_t from, int64_t to) {
    int64_t kept_from = ts_series_kept_from(series), last = ts_series_last(series).time;
    if (from <= last && last <= to)
        remove_hidden(series); /* I4 */
    return remove_range(series, MAX_OF(from, kept_from), to);
}

void ts_series_set_options(struct ts_series *series, const struct ts_options *options) {
    if (options->retention_ms != series->options.retention_ms)
        remove_hidden(series); /* I4 */
    series->options = *options;
}

/* ---- writing the newest sample ---- */

/* Starts a new last chunk with this sample, after freeing the chunks that the retention hides completely. */
static void begin_chunk(struct ts_series *series, struct ts_sample sample) {
    splice(series, &series->chunks, 0, ts_series_find_chunk(series, ts_series_kept_from(series)), NULL);
    splice(series, &series->chunks, series->chunks.count, 0,
           ts_chunk_new(sample, series->options.chunk_size));
    series->has_before_last = false;
}

/* Appends the sample to the last chunk or, with `is_replacement`, replaces that chunk's last sample. Returns false if
 * the chunk cannot hold it. */
static bool put_last(struct ts_series *series, struct ts_sample sample, bool is_replacement) {
    size_t at = series->chunks.count - 1;
    struct ts_chunk *chunk = ts_series_chunk(series, at);
    struct ts_coder before = is_replacement ? series->before_last : chunk->last;
    struct ts_code code;
    ts_chunk_encode(&before, sample, &code);
    if (series->options.is_uncompressed ? !is_replacement && chunk->count >= chunk->size / SAMPLE_BYTES
                                        : code.after.bits > ts_chunk_capacity_bits(chunk->size))
        return false;
    struct ts_chunk *grown = ts_chunk_grow(chunk, &code);
    if (UNLIKELY(grown != NULL))
        splice(series, &series->chunks, at, 1, chunk = grown);
    else
        cow_preserve(&series->cow, chunk);
    if (is_replacement)
        ts_chunk_pop(chunk, &before);
    ts_chunk_put(chunk, &code);
    series->before_last = before;
    series->has_before_last = true;
    return true;
}

void ts_series_put(struct ts_series *series, struct ts_sample sample) {
    int64_t last = ts_series_last(series).time;
    if (UNLIKELY(isnan(sample.value)))
        sample.value = NAN; /* an effect is text, which keeps neither the sign nor the payload of a NaN */
    if (LIKELY(sample.time > last)) {
        if (last < 0 || !put_last(series, sample, false))
            begin_chunk(series, sample);
    } else if (sample.time < last || !series->has_before_last || !put_last(series, sample, true)) { /* I3 */
        (void)rewrite(series, ts_series_find_chunk(series, sample.time), sample.time, sample.time, &sample);
    }
}
