/* cmd_ts_create.c: TS.CREATE, TS.ALTER, and the series that other commands create.
 *
 * Every new series is propagated as TS.CREATE with all its options, and every default rule as TS.CREATERULE. So neither
 * replicas nor the AOF depend on the ts-* directives. */
#include "core/types/timeseries/cmd_ts.h"

#include "core/base/dynarray.h"
#include "core/config/sections/cluster.h"
#include "core/types/timeseries/config.h"
#include "core/types/timeseries/ts_policy.h"
#include "core/types/timeseries/ts_rule.h"

#include "core/types/timeseries/errors.def"

#include <inttypes.h>

struct settings {
    struct ts_options options;
    const struct bytes *labels; /* names and values in turn; NULL without LABELS */
    size_t label_count;
};

/* ---- parsing ---- */

static struct ts_options default_options(const struct config *config) {
    return (struct ts_options){.retention_ms = config_timeseries(config)->ts_retention_policy,
                               .ignore_ms = config_timeseries(config)->ts_ignore_max_time_diff,
                               .ignore_value = config_timeseries(config)->ts_ignore_max_val_diff,
                               .chunk_size = (uint32_t)config_timeseries(config)->ts_chunk_size_bytes,
                               .duplicates = (int8_t)config_timeseries(config)->ts_duplicate_policy};
}

static bool has_any(struct bytes text, const char *characters) {
    for (; *characters != '\0'; characters++)
        if (memchr(text.ptr, *characters, text.len) != NULL)
            return true;
    return false;
}

static bool parse_labels(struct cmd_ts_args args, struct settings *s) {
    int at = cmd_ts_find(args, "labels");
    if (at == 0)
        return true;
    s->labels = args.x->argv + at + 1;
    s->label_count = (size_t)(args.end - at - 1) / 2;
    for (const struct bytes *pair = s->labels; pair < s->labels + 2 * s->label_count; pair += 2)
        if (pair[0].len == 0 || pair[1].len == 0 || has_any(pair[1], "(),"))
            return cmd_ts_fail(args.x, REPLY_ERR_TS_LABELS);
    return ts_labels_fit(s->labels, s->label_count) || cmd_ts_fail(args.x, REPLY_ERR_TS_LABELS_LIMIT);
}

static bool parse_sizes(struct cmd_ts_args args, struct ts_options *options) {
    int at = cmd_ts_find(args, "retention");
    if (at != 0 && !num_parse_int(cmd_ts_arg(args, at + 1), &options->retention_ms))
        return cmd_ts_fail(args.x, REPLY_ERR_TS_RETENTION);
    if (options->retention_ms < 0)
        return cmd_ts_fail(args.x, REPLY_ERR_TS_RETENTION_NEGATIVE);
    int64_t size = options->chunk_size;
    if ((at = cmd_ts_find(args, "chunk_size")) != 0 && !num_parse_int(cmd_ts_arg(args, at + 1), &size))
        return cmd_ts_fail(args.x, REPLY_ERR_TS_CHUNK_SIZE);
    options->chunk_size = (uint32_t)size;
    return ts_series_is_chunk_size(size) || cmd_ts_fail(args.x, REPLY_ERR_TS_CHUNK_SIZE_RANGE);
}

static bool parse_encoding(struct cmd_ts_args args, struct ts_options *options) {
    int at = cmd_ts_find(args, "encoding");
    if (at == 0) {
        options->is_uncompressed |= cmd_ts_find(args, "uncompressed") != 0;
        return true;
    }
    if (at + 1 == args.end)
        return cmd_ts_fail_arity(args.x);
    options->is_uncompressed = bytes_is_word(args.x->argv[at + 1], "uncompressed");
    return options->is_uncompressed || bytes_is_word(args.x->argv[at + 1], "compressed") ||
           cmd_ts_fail(args.x, REPLY_ERR_TS_ENCODING);
}

static bool parse_ignore(struct cmd_ts_args args, struct ts_options *options) {
    int at = cmd_ts_find(args, "ignore");
    if (at != 0 && (!num_parse_int(cmd_ts_arg(args, at + 1), &options->ignore_ms) ||
                    !num_parse_double(cmd_ts_arg(args, at + 2), &options->ignore_value)))
        return cmd_ts_fail(args.x, REPLY_ERR_TS_IGNORE);
    return (options->ignore_ms >= 0 && options->ignore_value >= 0) ||
           cmd_ts_fail(args.x, REPLY_ERR_TS_IGNORE_NEGATIVE);
}

/* Changes the options that are given from argv[begin] on. */
static bool parse_settings(struct exec *x, int begin, struct settings *s) {
    struct cmd_ts_args args = {x, begin, x->argc};
    return parse_labels(args, s) && parse_sizes(args, &s->options) && parse_encoding(args, &s->options) &&
           cmd_ts_parse_duplicates(args, "duplicate_policy", &s->options.duplicates) &&
           parse_ignore(args, &s->options);
}

/* ---- creating ---- */

/* Propagates TS.CREATE or TS.ALTER with all options. LABELS comes last, so that no label is taken for an option. */
static void put_effect(struct key_view *kv, const char *name, const struct settings *s) {
    enum { OPTION_ARGS_MAX = 14 };
    if (effect_try_count(kv))
        return;
    const struct ts_options *o = &s->options;
    char retention[NUM_INT_TEXT_MAX], size[NUM_INT_TEXT_MAX], time[NUM_INT_TEXT_MAX],
        value[NUM_DOUBLE_SHORT_MAX];
    const struct bytes head[] = {
        bytes_cstr(name),
        kv->key,
        BYTES_LIT("RETENTION"),
        bytes_of(retention, num_from_int(retention, o->retention_ms)),
        BYTES_LIT("CHUNK_SIZE"),
        bytes_of(size, num_from_int(size, o->chunk_size)),
        BYTES_LIT("ENCODING"),
        bytes_cstr(o->is_uncompressed ? "UNCOMPRESSED" : "COMPRESSED"),
        BYTES_LIT("IGNORE"),
        bytes_of(time, num_from_int(time, o->ignore_ms)),
        bytes_of(value, num_from_double(value, o->ignore_value)),
    };
    struct bytes *argv = mem_alloc((OPTION_ARGS_MAX + 2 * s->label_count) * sizeof *argv);
    int argc = COUNT_OF(head);
    memcpy(argv, head, sizeof head);
    if (o->duplicates != TS_DUPLICATES_DEFAULT) {
        argv[argc++] = BYTES_LIT("DUPLICATE_POLICY");
        argv[argc++] = bytes_cstr(cmd_ts_duplicates_name(o->duplicates));
    }
    if (s->labels != NULL)
        argv[argc++] = BYTES_LIT("LABELS");
    for (size_t i = 0; s->labels != NULL && i < 2 * s->label_count; i++)
        argv[argc++] = s->labels[i];
    effect_put(kv, argc, argv);
    mem_free(argv);
}

static void create(struct key_view *kv, const struct settings *s) {
    key_put(kv, ts_series_new(kv->key, &s->options, ts_labels_new(s->labels, s->label_count)));
    put_effect(kv, "TS.CREATE", s);
}

/* TS.CREATE key [options] */
void cmd_ts_create(struct exec *x) {
    struct settings s = {.options = default_options(x->engine->config)};
    struct key_view kv;
    if (!parse_settings(x, 2, &s))
        return;
    if (key_open_write(x, x->argv[1], &kv)) {
        resp_err(x->out, REPLY_ERR_TS_EXISTS);
        return;
    }
    create(&kv, &s);
    exec_event(&kv, EVENT_MODULE, "ts.create");
    resp_ok(x->out);
}

/* TS.ALTER key [options]. The encoding cannot change. */
void cmd_ts_alter(struct exec *x) {
    struct key_view kv;
    bool is_series = key_open_write(x, x->argv[1], &kv) && entry_type(kv.entry) == VALUE_TIMESERIES;
    if (key_links_apply(&kv)) {
        resp_ok(x->out);
        return;
    }
    struct ts_series *series = is_series ? entry_object(kv.entry) : NULL;
    struct settings s = {.options = is_series ? series->options : default_options(x->engine->config)};
    if (!parse_settings(x, 2, &s) || (series = cmd_ts_series(&kv)) == NULL)
        return;
    s.options.is_uncompressed = series->options.is_uncompressed;
    ts_series_set_options(series, &s.options);
    if (s.labels != NULL)
        ts_series_set_labels(series, ts_labels_new(s.labels, s.label_count));
    key_swap(&kv, kv.entry);
    if (s.labels != NULL)
        key_reindex(&kv);
    put_effect(&kv, "TS.ALTER", &s);
    exec_event(&kv, EVENT_MODULE, "ts.alter");
    resp_ok(x->out);
}

/* ---- ts-compaction-policy ---- */

/* The name of a default rule's destination, key_AGGREGATOR_duration[_align]. The result points into `text`. */
static struct bytes dest_name(struct bytes key, const struct ts_policy_rule *rule, struct buf *text) {
    text->len = 0;
    buf_put_bytes(text, key);
    buf_printf(text, "_%s_%" PRId64, ts_aggregate_name(rule->aggregator, true), rule->buckets.duration);
    if (rule->buckets.align != 0)
        buf_printf(text, "_%" PRId64, rule->buckets.align);
    return buf_bytes(text);
}

/* Asks for access to the destinations of the default rules. Returns false after an error, or if a retry is needed.
 *
 * A command that was routed before ts-compaction-policy was set may be unable to reach them. Outside a cluster it then
 * creates no rules, as if it had run before the policy was set. */
static bool reach_dests(const struct key_view *kv, struct ts_policy *policy, struct buf *text) {
    struct exec *x = kv->x;
    for (unsigned i = 0; i < policy->count; i++) {
        struct bytes name = dest_name(kv->key, &policy->rules[i], text);
        if (!key_links_can_join(x, kv->key, name) || exec_reach(x, &name, 1, true) != EXEC_REACH_NEVER)
            continue;
        if (config_cluster(x->engine->config)->cluster_enabled)
            return cmd_ts_fail(x, REPLY_ERR_LINK_UNREACHED);
        policy->count = 0;
    }
    return !x->needs_retry;
}

/* Creates the destination of one default rule, and the rule. It gets the source's labels, and `aggregation` and
 * `time_bucket`. An existing key is left alone, and gets no rule. */
static void create_dest(struct key_view *source, const struct settings *of_source,
                        const struct ts_policy_rule *rule, struct bytes name) {
    const struct config *config = source->x->engine->config;
    struct key_view dest;
    if (!key_links_can_join(source->x, source->key, name) || key_open_write(source->x, name, &dest))
        return;
    char duration[NUM_INT_TEXT_MAX];
    const struct bytes more[] = {
        BYTES_LIT("aggregation"), bytes_cstr(ts_aggregate_name(rule->aggregator, true)),
        BYTES_LIT("time_bucket"), bytes_of(duration, num_from_int(duration, rule->buckets.duration))};
    struct DYNARRAY(struct bytes) labels = {0};
    for (size_t i = 0; i < 2 * of_source->label_count; i++)
        DYNARRAY_PUSH(&labels, of_source->labels[i]);
    memcpy(DYNARRAY_EXTEND(&labels, COUNT_OF(more)), more, sizeof more);
    struct settings s = {
        .options = {.retention_ms = rule->retention_ms,
                    .chunk_size = (uint32_t)config_timeseries(config)->ts_chunk_size_bytes,
                    .duplicates = (int8_t)config_timeseries(config)->ts_duplicate_policy,
                    .is_uncompressed = config_timeseries(config)->ts_encoding == TS_ENCODING_UNCOMPRESSED},
        .labels = labels.items,
        .label_count = of_source->label_count + COUNT_OF(more) / 2};
    if (!ts_labels_fit(s.labels, s.label_count))
        s.label_count = of_source->label_count;
    create(&dest, &s);
    DYNARRAY_DEINIT(&labels);
    struct ts_rule fresh = ts_rule_new(rule->aggregator, rule->buckets);
    cmd_ts_add_rule(source, &dest, &fresh);
}

bool cmd_ts_create_implicitly(struct key_view *kv, int begin) {
    const struct config *config = kv->x->engine->config;
    struct settings s = {.options = default_options(config)};
    struct ts_policy policy;
    bool has_policy =
        config_timeseries(config)->ts_compaction_policy != NULL && key_links_are_followed(kv->x);
    bool is_valid = ts_policy_parse(
        has_policy ? bytes_cstr(config_timeseries(config)->ts_compaction_policy) : BYTES_NONE, &policy);
    must(is_valid);
    struct buf text = {0};
    bool is_ready = parse_settings(kv->x, begin, &s) && reach_dests(kv, &policy, &text);
    if (is_ready) {
        create(kv, &s);
        --*effect_dirty_counter(kv); /* only the sample counts as a change */
    }
    for (unsigned i = 0; is_ready && i < policy.count; i++)
        create_dest(kv, &s, &policy.rules[i], dest_name(kv->key, &policy.rules[i], &text));
    buf_deinit(&text);
    return is_ready;
}
