/* rdb_timeseries.c: the fields of a series. U is an unsigned field, D a double and S a string. Source: the files of
 * RedisTimeSeries 8.8.0, which have version 9.
 *
 *   S key, U retention, U chunk size, U 1 if uncompressed or else 2, U last time, D last value, U samples,
 *   U duplicate policy, U has source [S source], from version 8 on U ignore time and D ignore value,
 *   U labels and S S for each, U rules and the rules, U chunks and the chunks
 *
 *   rule          S destination, U duration, U alignment, U aggregator, U open bucket or -1, from version 9 on
 *                 U has samples, and the state (state_layouts)
 *   uncompressed  U first time, U count, U size, S of that size: 64-bit times and doubles in turn
 *   compressed    U size, U count, U bits, U first value, U first time, U last time, U last delta, U last value,
 *                 U leading zeros, U trailing zeros, S of that size: the codes (ts_chunk.h)
 *
 * Loading trusts no summary: it decodes every sample and encodes it again. A chunk that is larger than a series allows
 * is cut into pieces. A value that is loaded under another key than its own loses its compaction rules. */
#include "core/base/dynarray.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_types.h"
#include "core/types/timeseries/config.h"
#include "core/types/timeseries/ts_rule.h"

#include <math.h>

enum { VERSION_OLDEST = 7, VERSION_IGNORE = 8, VERSION_NAN = 9 };
enum { ENCODING_UNCOMPRESSED = 1, ENCODING_COMPRESSED = 2 };

enum {
    STORED_SIZE_MAX = UINT32_MAX / 16, /* only so that the bits of a chunk can be counted in 32 bits */
    PIECE_SIZE_MAX = TS_CHUNK_GROWN_MAX - TS_CODE_WORDS * 8, /* leaves room for one more sample */
};

/* The stored fields of a rule's state (struct ts_state), one letter each.
 *
 *   doubles    v value, o other, n count, p point.value
 *   unsigned   c count, m is_mean, e !has_samples, t point.time, s since, f !has_before
 *   unsigned, and ignored on loading: [ and ] the bucket's edges, l the last time, 0 zero */
static const char *const state_layouts[] = {
    [TS_AGGREGATOR_NONE] = "", [TS_MIN] = "vo",     [TS_MAX] = "vo",
    [TS_RANGE] = "vo",         [TS_SUM] = "v",      [TS_AVG] = "vnm",
    [TS_COUNT] = "v",          [TS_FIRST] = "ve",   [TS_LAST] = "v",
    [TS_COUNTNAN] = "v",       [TS_COUNTALL] = "v", [TS_STD_P] = "voc",
    [TS_STD_S] = "voc",        [TS_VAR_P] = "voc",  [TS_TWA] = "vtp[]slfc0",
    [TS_VAR_S] = "voc",
};

/* ---- saving ---- */

static const void *block_at(const struct rdb_saver *saver, const struct ts_blocks *list, size_t nth) {
    void *const *blocks = cow_read(saver->cow, list->at);
    return cow_read(saver->cow, blocks[nth]);
}

static uint64_t state_uint(const struct ts_rule *rule, char field) {
    const struct ts_state *state = &rule->state;
    bool is_open = rule->open != TS_NO_BUCKET;
    switch (field) {
    case 'c': return state->count;
    case 'm': return state->is_mean;
    case 'e': return !state->has_samples;
    case 't': return (uint64_t)state->point.time;
    case 'l': return state->has_samples ? (uint64_t)state->point.time : 0;
    case 's': return (uint64_t)state->since;
    case 'f': return !state->has_before;
    case '[': return is_open ? (uint64_t)rule->open : 0;
    case ']':
        return is_open
                   ? (uint64_t)ts_aggregate_end(rule->buckets, ts_aggregate_start(rule->buckets, rule->open))
                   : 0;
    default: return 0;
    }
}

static void save_rule(struct rdb_writer *w, const struct ts_link *link) {
    const struct ts_rule *rule = &link->rule;
    const struct ts_state *state = &rule->state;
    rdb_module_put_string(w, ts_series_link_key(link));
    const int64_t head[] = {rule->buckets.duration, rule->buckets.align, state->aggregator, rule->open,
                            state->has_samples};
    for (size_t i = 0; i < COUNT_OF(head); i++)
        rdb_module_put_uint(w, (uint64_t)head[i]);
    for (const char *field = state_layouts[state->aggregator]; *field != '\0'; field++) {
        switch (*field) {
        case 'v': rdb_module_put_double(w, state->value); break;
        case 'o': rdb_module_put_double(w, state->other); break;
        case 'n': rdb_module_put_double(w, (double)state->count); break;
        case 'p': rdb_module_put_double(w, state->point.value); break;
        default: rdb_module_put_uint(w, state_uint(rule, *field));
        }
    }
}

static void save_summary(const struct rdb_saver *saver, struct rdb_writer *w,
                         const struct ts_series *series) {
    const struct ts_options *options = &series->options;
    struct ts_sample last = {0};
    uint64_t count = 0;
    for (size_t i = 0; i < series->chunks.count; i++) {
        const struct ts_chunk *chunk = block_at(saver, &series->chunks, i);
        count += chunk->count;
        last = ts_chunk_sample(&chunk->last);
    }
    rdb_module_put_string(w, entry_key(saver->entry));
    rdb_module_put_uint(w, (uint64_t)options->retention_ms);
    rdb_module_put_uint(w, options->chunk_size);
    rdb_module_put_uint(w, options->is_uncompressed ? ENCODING_UNCOMPRESSED : ENCODING_COMPRESSED);
    rdb_module_put_uint(w, (uint64_t)last.time);
    rdb_module_put_double(w, last.value);
    rdb_module_put_uint(w, count);
    rdb_module_put_uint(w, (uint64_t)(options->duplicates + 1));
}

static void save_head(const struct rdb_saver *saver, struct rdb_writer *w, const struct ts_series *series) {
    save_summary(saver, w, series);
    const struct ts_link *first = series->links.count != 0 ? block_at(saver, &series->links, 0) : NULL;
    bool has_source = first != NULL && first->rule.buckets.duration == 0;
    rdb_module_put_uint(w, has_source);
    if (has_source)
        rdb_module_put_string(w, ts_series_link_key(first));
    rdb_module_put_uint(w, (uint64_t)series->options.ignore_ms);
    rdb_module_put_double(w, series->options.ignore_value);
    const struct ts_labels *labels = cow_read(saver->cow, series->labels);
    rdb_module_put_uint(w, ts_labels_count(labels));
    for (size_t i = 0; i < ts_labels_count(labels); i++) {
        rdb_module_put_string(w, ts_labels_get(labels, i).name);
        rdb_module_put_string(w, ts_labels_get(labels, i).value);
    }
    rdb_module_put_uint(w, has_source ? 0 : series->links.count);
    for (size_t i = 0; !has_source && i < series->links.count; i++)
        save_rule(w, block_at(saver, &series->links, i));
    rdb_module_put_uint(w, series->chunks.count != 0 ? series->chunks.count : 1);
}

/* Writes a chunk. Redis appends samples to the string that it has loaded, so the string is padded to the chunk's full
 * size. */
static void save_chunk(struct rdb_writer *w, const struct ts_chunk *chunk, bool is_uncompressed) {
    const struct ts_coder *last = &chunk->last;
    struct ts_sample *data = mem_zalloc(chunk->size);
    const uint64_t plain[] = {(uint64_t)chunk->first.time, chunk->count, chunk->size};
    const uint64_t coded[] = {chunk->size,
                              chunk->count,
                              last->bits,
                              ts_chunk_first_coder(chunk->first).value,
                              (uint64_t)chunk->first.time,
                              (uint64_t)last->time,
                              last->delta,
                              last->value,
                              64u - last->length - last->trailing,
                              last->trailing};
    for (size_t i = 0; i < (is_uncompressed ? COUNT_OF(plain) : COUNT_OF(coded)); i++)
        rdb_module_put_uint(w, is_uncompressed ? plain[i] : coded[i]);
    struct ts_chunk_reader reader = {.chunk = chunk};
    while (is_uncompressed && ts_chunk_read(&reader, &data[reader.done]))
        continue;
    if (!is_uncompressed)
        memcpy(data, chunk->words, ts_chunk_word_bytes(last->bits));
    rdb_module_put_string(w, bytes_of(data, chunk->size));
    mem_free(data);
}

static bool timeseries_save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct ts_series *series = entry_object(saver->entry);
    size_t *done = RDB_SAVER_CURSOR(saver, size_t);
    if (!saver->is_begun)
        save_head(saver, w, series);
    saver->is_begun = true;
    if (series->chunks.count == 0) { /* Redis needs a chunk */
        const struct ts_chunk empty = {.size = series->options.chunk_size,
                                       .last = ts_chunk_first_coder((struct ts_sample){0})};
        save_chunk(w, &empty, series->options.is_uncompressed);
    }
    for (size_t bytes = 0; *done < series->chunks.count && bytes <= bytes_max; ++*done) {
        const struct ts_chunk *chunk = block_at(saver, &series->chunks, *done);
        save_chunk(w, chunk, series->options.is_uncompressed);
        bytes += chunk->size;
    }
    return *done == series->chunks.count;
}

/* ---- loading ---- */

struct loader {
    struct rdb_reader *r;
    unsigned version;
    bool keeps_links; /* the value is loaded under the key that it was saved with */
    struct ts_series *series;
    struct ts_chunk *chunk; /* the chunk being built, or NULL */
    uint32_t size;          /* the size that the file gives for the current chunk */
    int64_t last_time;
};

static void require(const struct loader *l, bool condition) {
    if (!condition)
        rdb_reader_fail(l->r);
}

static int64_t get_time(const struct loader *l) {
    return (int64_t)rdb_module_get_uint(l->r, INT64_MAX);
}

static uint64_t get_any(const struct loader *l) {
    return rdb_module_get_uint(l->r, UINT64_MAX);
}

static void load_state_field(const struct loader *l, struct ts_state *state, char field) {
    double count;
    switch (field) {
    case 'v': state->value = rdb_module_get_double(l->r); break;
    case 'o': state->other = rdb_module_get_double(l->r); break;
    case 'p': state->point.value = rdb_module_get_double(l->r); break;
    case 'n':
        count = rdb_module_get_double(l->r);
        state->count = count >= 0 && count < 0x1p63 ? (uint64_t)count : 0;
        break;
    case 'c': state->count = get_any(l); break;
    case 'm': state->is_mean = get_any(l) != 0; break;
    case 'e': state->has_samples &= get_any(l) == 0; break;
    case 't': state->point.time = (int64_t)get_any(l); break;
    case 's': state->since = (int64_t)get_any(l); break;
    case 'f': state->has_before = get_any(l) == 0; break;
    default: (void)get_any(l);
    }
}

/* Adds one end of a compaction rule. Redis may have left a stale end beside a newer one, so the new end replaces a
 * source, or a destination with the same key. */
static void add_link(const struct loader *l, struct bytes key, const struct ts_rule *rule) {
    if (!l->keeps_links || rdb_reader_has_failed(l->r))
        return;
    size_t nth = 0;
    while (nth < ts_series_rule_count(l->series) &&
           !bytes_equal(ts_series_link_key(ts_series_link(l->series, nth)), key))
        nth++;
    ts_series_put_link(l->series, nth, key, rule);
}

static void load_rule(const struct loader *l) {
    struct rdb_string key;
    struct ts_buckets buckets;
    rdb_module_get_string(l->r, &key);
    buckets.duration = get_time(l);
    buckets.align = get_time(l);
    struct ts_rule rule = ts_rule_new((enum ts_aggregator)rdb_module_get_uint(l->r, TS_COUNTALL), buckets);
    rule.open = (int64_t)get_any(l);
    rule.state.has_samples = (l->version < VERSION_NAN || get_any(l) != 0) && rule.open != TS_NO_BUCKET;
    require(l, buckets.duration != 0 && rule.state.aggregator != TS_AGGREGATOR_NONE &&
                   rule.open >= TS_NO_BUCKET);
    for (size_t i = 0; !rdb_reader_has_failed(l->r) && state_layouts[rule.state.aggregator][i] != '\0'; i++)
        load_state_field(l, &rule.state, state_layouts[rule.state.aggregator][i]);
    if (rule.open == TS_NO_BUCKET)
        rule.state = ts_aggregate_new(rule.state.aggregator);
    add_link(l, key.bytes, &rule);
    rdb_string_deinit(&key);
}

static void load_labels(const struct loader *l) {
    size_t count = rdb_module_get_uint(l->r, TS_LABELS_MAX);
    struct buf text = {0};
    struct DYNARRAY(struct bytes) strings = {0};
    for (size_t i = 0; i < 2 * count && !rdb_reader_has_failed(l->r); i++) {
        struct rdb_string string;
        rdb_module_get_string(l->r, &string);
        require(l, text.len + string.bytes.len <= TS_LABELS_BYTES_MAX);
        if (!rdb_reader_has_failed(l->r))
            buf_put_bytes(&text, string.bytes);
        DYNARRAY_PUSH(&strings, string.bytes);
        rdb_string_deinit(&string);
    }
    if (!rdb_reader_has_failed(l->r)) {
        struct bytes *string = strings.items;
        const char *at = buf_room(&text, 1) - text.len;
        for (size_t i = 0; i < 2 * count; at += string[i++].len)
            string[i].ptr = at;
        ts_series_set_labels(l->series, ts_labels_new(string, count));
    }
    buf_deinit(&text);
    DYNARRAY_DEINIT(&strings);
}

static void end_chunk(struct loader *l) {
    if (l->chunk == NULL)
        return;
    l->chunk->size = l->size < TS_CHUNK_GROWN_MAX ? l->size + -l->size % 8 : TS_CHUNK_GROWN_MAX;
    ts_series_push_chunk(l->series, l->chunk);
    l->chunk = NULL;
}

static void add_sample(struct loader *l, struct ts_sample sample) {
    require(l, sample.time > l->last_time);
    if (rdb_reader_has_failed(l->r))
        return;
    l->last_time = sample.time;
    l->chunk = ts_chunk_append(l->chunk, sample);
    if (ts_series_filled_size(l->series, l->chunk) > PIECE_SIZE_MAX)
        end_chunk(l);
}

static void get_data(const struct loader *l, struct rdb_string *data_out) {
    rdb_module_get_string(l->r, data_out);
    require(l, data_out->bytes.len == l->size);
}

static void load_plain_chunk(struct loader *l) {
    struct rdb_string data;
    (void)get_any(l);
    uint64_t count = get_any(l);
    l->size = (uint32_t)rdb_module_get_uint(l->r, STORED_SIZE_MAX);
    get_data(l, &data);
    require(l, count <= l->size / sizeof(struct ts_sample));
    for (size_t i = 0; i < count && !rdb_reader_has_failed(l->r); i++) {
        struct ts_sample sample;
        memcpy(&sample, data.bytes.ptr + i * sizeof sample, sizeof sample);
        add_sample(l, sample);
    }
    rdb_string_deinit(&data);
}

static void load_coded_chunk(struct loader *l) {
    enum { SUMMARY_FIELDS = 5 };
    struct rdb_string data;
    l->size = (uint32_t)rdb_module_get_uint(l->r, STORED_SIZE_MAX);
    uint64_t count = get_any(l), bits = rdb_module_get_uint(l->r, 8 * (uint64_t)l->size);
    struct ts_coder coder = ts_chunk_first_coder((struct ts_sample){0});
    coder.value = get_any(l);
    coder.time = (int64_t)get_any(l);
    for (int i = 0; i < SUMMARY_FIELDS; i++)
        (void)get_any(l);
    get_data(l, &data);
    uint64_t *words = mem_zalloc(ts_chunk_word_bytes(bits) + (TS_CODE_WORDS + 1) * sizeof *words);
    if (!rdb_reader_has_failed(l->r) && bits != 0)
        memcpy(words, data.bytes.ptr, (bits + 7) / 8);
    for (uint64_t i = 0; i < count && !rdb_reader_has_failed(l->r); i++) {
        if (i != 0)
            ts_chunk_decode(words, &coder);
        require(l, coder.bits <= bits && coder.length + coder.trailing <= 64);
        add_sample(l, ts_chunk_sample(&coder));
    }
    mem_free(words);
    rdb_string_deinit(&data);
}

static void load_options(struct loader *l, struct bytes key) {
    struct ts_options *options = &l->series->options;
    struct rdb_string name;
    rdb_module_get_string(l->r, &name);
    l->keeps_links = bytes_equal(name.bytes, key);
    rdb_string_deinit(&name);
    options->retention_ms = get_time(l);
    options->chunk_size = (uint32_t)rdb_module_get_uint(l->r, TS_CHUNK_SIZE_MAX);
    require(l, ts_series_is_chunk_size(options->chunk_size));
    options->is_uncompressed = get_any(l) & ENCODING_UNCOMPRESSED;
    (void)get_any(l);
    (void)rdb_module_get_double(l->r);
    (void)get_any(l);
    options->duplicates = (int8_t)((int)rdb_module_get_uint(l->r, TS_DUPLICATES_SUM + 1) - 1);
    if (rdb_module_get_uint(l->r, 1)) {
        rdb_module_get_string(l->r, &name);
        add_link(l, name.bytes, &(struct ts_rule){0});
        rdb_string_deinit(&name);
    }
    if (l->version >= VERSION_IGNORE) {
        options->ignore_ms = get_time(l);
        options->ignore_value = rdb_module_get_double(l->r);
        require(l, options->ignore_value >= 0);
    }
}

static struct entry *timeseries_load(struct rdb_reader *r, [[maybe_unused]] enum rdb_type type,
                                     const struct rdb_load *how,
                                     [[maybe_unused]] enum rdb_loaded *result_out) {
    struct entry *e = ts_series_new(how->key, &(struct ts_options){0}, NULL);
    struct loader l = {.r = r, .version = how->module_version, .series = entry_object(e), .last_time = -1};
    load_options(&l, how->key);
    load_labels(&l);
    for (uint64_t left = rdb_module_get_uint(r, TS_RULES_MAX); left != 0 && !rdb_reader_has_failed(r); left--)
        load_rule(&l);
    for (uint64_t left = get_any(&l); left != 0 && !rdb_reader_has_failed(r); left--) {
        if (l.series->options.is_uncompressed)
            load_plain_chunk(&l);
        else
            load_coded_chunk(&l);
        end_chunk(&l);
    }
    return entry_set_expire(e, how->expire_ms);
}

const struct rdb_type_ops rdb_timeseries_ops = {
    .module_versions = {.oldest = VERSION_OLDEST, .newest = VERSION_NAN, .written = VERSION_NAN},
    .save_step = timeseries_save_step,
    .load = timeseries_load,
};
