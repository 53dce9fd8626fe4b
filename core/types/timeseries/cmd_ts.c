/* cmd_ts.c: shared parsing and replies, and TS.GET and TS.INFO.
 *
 * Unlike in RedisTimeSeries 8.8:
 *
 *   - Writes need write permission for their key, and reads read permission. A key is never taken for an option.
 *   - A refused write publishes no event and does not abort WATCH. TS.INCRBY refuses a negative time.
 *   - No sample is lost from a series that gets both late samples and TS.DEL.
 *   - memoryUsage and the chunks differ, and an UNCOMPRESSED series is compressed in memory.
 *   - In RESP2, about one value in a thousand has more digits than it needs.
 *   - CONFIG GET prints ts-compaction-policy as it was set. The series that it creates show ts-duplicate-policy as
 *     their own.
 *
 * CONFIG GET prints the numbers of the ts-* directives in their shortest form. */
#include "core/types/timeseries/cmd_ts.h"

#include "core/types/timeseries/config.h"
#include "core/types/timeseries/ts_rule.h"
#include "core/types/timeseries/ts_value.h"

#include "core/types/timeseries/errors.def"

static const char *const duplicates_names[] = {
    [TS_DUPLICATES_BLOCK] = "block", [TS_DUPLICATES_LAST] = "last", [TS_DUPLICATES_FIRST] = "first",
    [TS_DUPLICATES_MIN] = "min",     [TS_DUPLICATES_MAX] = "max",   [TS_DUPLICATES_SUM] = "sum",
};

/* ---- arguments ---- */

int cmd_ts_find(struct cmd_ts_args args, const char *word) {
    for (int at = args.begin; at < args.end; at++)
        if (bytes_is_word(args.x->argv[at], word))
            return at;
    return 0;
}

bool cmd_ts_fail(struct exec *x, const struct reply_err *error) {
    resp_err(x->out, error);
    return false;
}

bool cmd_ts_fail_arity(struct exec *x) {
    cmd_reply_arity(x);
    return false;
}

bool cmd_ts_parse_span(struct exec *x, int at, int64_t *from_out, int64_t *to_out) {
    *from_out = 0;
    *to_out = INT64_MAX;
    if (!bytes_equal(x->argv[at], BYTES_LIT("-")) && (!num_parse_int(x->argv[at], from_out) || *from_out < 0))
        return cmd_ts_fail(x, REPLY_ERR_TS_FROM);
    if (!bytes_equal(x->argv[at + 1], BYTES_LIT("+")) &&
        (!num_parse_int(x->argv[at + 1], to_out) || *to_out < 0))
        return cmd_ts_fail(x, REPLY_ERR_TS_TO);
    return true;
}

bool cmd_ts_parse_duplicates(struct cmd_ts_args args, const char *word, int8_t *policy) {
    int at = cmd_ts_find(args, word);
    if (at == 0)
        return true;
    if (at + 1 == args.end)
        return cmd_ts_fail(args.x, REPLY_ERR_TS_POLICY);
    for (*policy = 0; *policy < (int)COUNT_OF(duplicates_names); ++*policy)
        if (bytes_is_word(args.x->argv[at + 1], duplicates_names[*policy]))
            return true;
    return cmd_ts_fail(args.x, REPLY_ERR_TS_POLICY_UNKNOWN);
}

const char *cmd_ts_duplicates_name(int policy) {
    return duplicates_names[policy];
}

/* ---- keys and replies ---- */

struct ts_series *cmd_ts_series(struct key_view *kv) {
    if (kv->entry == NULL)
        resp_err(kv->x->out, REPLY_ERR_TS_NO_KEY);
    else if (entry_type(kv->entry) != VALUE_TIMESERIES) /* Redis's error has this prefix too */
        resp_errorf(kv->x->out, "ERR %s", reply_err_text(REPLY_ERR_WRONGTYPE).ptr);
    else
        return entry_object(kv->entry);
    return NULL;
}

bool cmd_ts_find_latest(const struct key_view *kv, struct ts_sample *latest_out) {
    const struct ts_series *series = entry_object(kv->entry);
    struct key_view other;
    *latest_out = (struct ts_sample){.time = -1};
    if (!ts_series_has_source(series))
        return true;
    if (!key_links_reach_all(kv, false))
        return false;
    const struct ts_series *source = key_links_peek(kv, 0, &other) ? entry_object(other.entry) : NULL;
    *latest_out = ts_rule_add_open(ts_series_last(series), ts_rule_find_open(source, kv->key));
    return true;
}

void cmd_ts_reply_row(struct resp_out *out, int64_t time, const double *values, unsigned count) {
    resp_array(out, 1 + count);
    resp_int(out, time);
    for (unsigned i = 0; i < count; i++) {
        char text[TS_VALUE_TEXT_MAX];
        if (out->proto >= 3)
            resp_double(out, values[i]);
        else
            resp_simple(out, bytes_of(text, ts_value_format(text, values[i])));
    }
}

void cmd_ts_reply_sample(struct resp_out *out, struct ts_sample sample) {
    if (sample.time < 0)
        resp_array(out, 0);
    else
        cmd_ts_reply_row(out, sample.time, &sample.value, 1);
}

/* Replies with the newest sample of an open series. Fails as key_links_reach does. */
static bool reply_last(const struct key_view *kv, bool is_latest) {
    struct ts_sample sample = {.time = -1};
    if (is_latest && !cmd_ts_find_latest(kv, &sample))
        return false;
    cmd_ts_reply_sample(kv->x->out, sample.time >= 0 ? sample : ts_series_last(entry_object(kv->entry)));
    return true;
}

void cmd_ts_reply_items(struct resp_out *out, size_t count) {
    if (out->proto >= 3)
        resp_map(out, count);
    else
        resp_array(out, count);
}

void cmd_ts_reply_item(struct resp_out *out, struct bytes name, size_t fields) {
    if (out->proto < 3)
        resp_array(out, 1 + fields);
    resp_bulk(out, name);
    if (out->proto >= 3 && fields > 1)
        resp_array(out, fields);
}

void cmd_ts_reply_labels(struct resp_out *out, const struct ts_labels *labels) {
    cmd_ts_reply_items(out, ts_labels_count(labels));
    for (size_t i = 0; i < ts_labels_count(labels); i++) {
        cmd_ts_reply_item(out, ts_labels_get(labels, i).name, 1);
        resp_bulk(out, ts_labels_get(labels, i).value);
    }
}

/* TS.GET key [LATEST] */
void cmd_ts_get(struct exec *x) {
    struct key_view kv;
    if (x->argc > 3) {
        cmd_reply_arity(x);
        return;
    }
    (void)key_open_read(x, x->argv[1], &kv);
    if (cmd_ts_series(&kv) == NULL)
        return;
    if (x->argc == 3 && !bytes_is_word(x->argv[2], "latest"))
        resp_err(x->out, REPLY_ERR_TS_GET_OPTION);
    else
        (void)reply_last(&kv, x->argc == 3);
}

/* ---- TS.INFO ---- */

static void put_number(struct resp_out *out, const char *name, int64_t number) {
    resp_simple(out, bytes_cstr(name));
    resp_int(out, number);
}

/* The number of samples that the retention keeps, and the time of the first, or 0. */
static int64_t count_kept(const struct ts_series *series, int64_t *first_out) {
    int64_t count = 0, from = ts_series_kept_from(series);
    size_t at = ts_series_find_chunk(series, from);
    *first_out = 0;
    if (at == series->chunks.count)
        return 0;
    struct ts_chunk_reader reader = {.chunk = ts_series_chunk(series, at)};
    for (struct ts_sample sample; ts_chunk_read(&reader, &sample) && (*first_out = sample.time) < from;)
        count--;
    for (; at < series->chunks.count; at++)
        count += ts_series_chunk(series, at)->count;
    return count;
}

static void put_links(const struct key_view *kv, const struct ts_series *series) {
    struct resp_out *out = kv->x->out;
    struct key_view other;
    RESP_SIMPLE_LIT(out, "sourceKey");
    if (ts_series_has_source(series) && key_links_peek(kv, 0, &other))
        resp_bulk(out, other.key);
    else
        resp_null(out);
    RESP_SIMPLE_LIT(out, "rules");
    size_t count = 0;
    for (size_t i = 0; i < ts_series_rule_count(series); i++)
        count += key_links_peek(kv, i, &other);
    cmd_ts_reply_items(out, count);
    for (size_t i = 0; i < ts_series_rule_count(series); i++) {
        const struct ts_rule *rule = &ts_series_link(series, i)->rule;
        if (!key_links_peek(kv, i, &other))
            continue;
        cmd_ts_reply_item(out, other.key, 3);
        resp_int(out, rule->buckets.duration);
        resp_simple(out, bytes_cstr(ts_aggregate_name(rule->state.aggregator, true)));
        resp_int(out, rule->buckets.align);
    }
}

static void put_chunk(struct resp_out *out, const struct ts_chunk *chunk) {
    resp_map(out, 5);
    put_number(out, "startTimestamp", chunk->first.time);
    put_number(out, "endTimestamp", chunk->last.time);
    put_number(out, "samples", chunk->count);
    put_number(out, "size", chunk->size);
    RESP_SIMPLE_LIT(out, "bytesPerSample");
    resp_double(out, chunk->count != 0 ? (float)chunk->size / (float)chunk->count : 0);
}

/* Writes the fields of TS.INFO DEBUG. An empty series is shown with one empty chunk, as in Redis. */
static void put_debug(const struct key_view *kv, const struct ts_series *series) {
    struct resp_out *out = kv->x->out;
    RESP_SIMPLE_LIT(out, "keySelfName");
    resp_bulk(out, kv->key);
    RESP_SIMPLE_LIT(out, "Chunks");
    resp_array(out, series->chunks.count != 0 ? series->chunks.count : 1);
    if (series->chunks.count == 0)
        put_chunk(out,
                  &(struct ts_chunk){.size = series->options.chunk_size, .first.time = -1, .last.time = -1});
    for (size_t i = 0; i < series->chunks.count; i++)
        put_chunk(out, ts_series_chunk(series, i));
}

/* TS.INFO key [DEBUG] */
void cmd_ts_info(struct exec *x) {
    enum { FIELDS = 14, DEBUG_FIELDS = 2 };
    struct resp_out *out = x->out;
    struct key_view kv;
    if (x->argc > 3) {
        cmd_reply_arity(x);
        return;
    }
    (void)key_open_quiet(x, x->argv[1], &kv);
    const struct ts_series *series = cmd_ts_series(&kv);
    if (series == NULL || !key_links_reach_all(&kv, false))
        return;
    const struct ts_options *options = &series->options;
    bool is_debug = x->argc == 3 && bytes_is_word(x->argv[2], "debug");
    int64_t first, count = count_kept(series, &first);
    resp_map(out, FIELDS + (is_debug ? DEBUG_FIELDS : 0));
    put_number(out, "totalSamples", count);
    put_number(out, "memoryUsage", (int64_t)series->bytes);
    put_number(out, "firstTimestamp", first);
    put_number(out, "lastTimestamp", count != 0 ? ts_series_last(series).time : 0);
    put_number(out, "retentionTime", options->retention_ms);
    put_number(out, "chunkCount", count != 0 ? (int64_t)series->chunks.count : 1);
    put_number(out, "chunkSize", options->chunk_size);
    RESP_SIMPLE_LIT(out, "chunkType");
    resp_simple(out, bytes_cstr(options->is_uncompressed ? "uncompressed" : "compressed"));
    RESP_SIMPLE_LIT(out, "duplicatePolicy");
    if (options->duplicates == TS_DUPLICATES_DEFAULT)
        resp_null(out);
    else
        resp_simple(out, bytes_cstr(duplicates_names[options->duplicates]));
    RESP_SIMPLE_LIT(out, "labels");
    cmd_ts_reply_labels(out, series->labels);
    put_links(&kv, series);
    put_number(out, "ignoreMaxTimeDiff", options->ignore_ms);
    RESP_SIMPLE_LIT(out, "ignoreMaxValDiff");
    resp_double(out, options->ignore_value);
    if (is_debug)
        put_debug(&kv, series);
}
