/* cmd_ts_rule.c: TS.CREATERULE and TS.DELETERULE.
 *
 * Both keys' AOF segments get the command, and replay applies it, unchecked, to whichever key the segment has.
 *
 * While MIGRATE has moved only one key of a rule, a write that needs both gets TRYAGAIN, and so do TS.INFO and reads
 * with LATEST. Outside cluster mode, MIGRATE leaves rules out. On a replica, TS.INFO and reads with LATEST are never
 * pipelined, and a MULTI with them stops all shards.
 *
 * If the keys of a rule are on different shards, writes, TS.INFO and reads with LATEST are not pipelined on a
 * primary either, and closing a bucket takes a transaction across both shards.
 *
 * Creating a rule needs read and write access to its source, and write access to its destination. The rule stays in
 * effect if its creator loses that access. */
#include "core/types/timeseries/cmd_ts.h"

#include "core/types/timeseries/ts_rule.h"

#include "core/types/timeseries/errors.def"

static bool is_series(const struct key_view *kv) {
    return kv->entry != NULL && entry_type(kv->entry) == VALUE_TIMESERIES;
}

/* Emits the command as an effect of each key that is a series. The AOF gets both effects, but replicas only one. */
static void put_effects(struct key_view *source, struct key_view *dest, int argc, const struct bytes *argv) {
    struct exec *x = source->x;
    uint8_t omitted_sinks = x->omitted_sinks;
    if (is_series(source)) {
        effect_put(source, argc, argv);
        x->omitted_sinks |= EFFECT_SINK_REPLICAS;
    }
    if (is_series(dest)) {
        effect_put(dest, argc, argv);
        *effect_dirty_counter(dest) -= is_series(source); /* both effects count as one change */
    }
    x->omitted_sinks = omitted_sinks;
}

/* Stores one end of a rule in a series. A series is either a source or the destination of one rule, so existing ends
 * that conflict with the new one are stale, and are removed. */
static void put_end(struct key_view *kv, struct bytes other, const struct ts_rule *rule) {
    if (!is_series(kv))
        return;
    struct ts_series *series = entry_object(kv->entry);
    if (ts_series_has_source(series) || rule->buckets.duration == 0)
        key_links_clear(kv->entry);
    (void)key_links_remove(kv, other);
    if (series->links.count < TS_RULES_MAX)
        ts_series_put_link(series, series->links.count, other, rule);
    key_swap(kv, kv->entry);
    key_reindex(kv);
}

void cmd_ts_add_rule(struct key_view *source, struct key_view *dest, const struct ts_rule *rule) {
    put_end(source, dest->key, rule);
    put_end(dest, source->key, &(struct ts_rule){0});
    char duration[NUM_INT_TEXT_MAX], align[NUM_INT_TEXT_MAX];
    const struct bytes argv[] = {BYTES_LIT("TS.CREATERULE"),
                                 source->key,
                                 dest->key,
                                 BYTES_LIT("AGGREGATION"),
                                 bytes_cstr(ts_aggregate_name(rule->state.aggregator, false)),
                                 bytes_of(duration, num_from_int(duration, rule->buckets.duration)),
                                 bytes_of(align, num_from_int(align, rule->buckets.align))};
    put_effects(source, dest, COUNT_OF(argv), argv);
}

static bool parse_rule(struct exec *x, struct ts_rule *rule_out) {
    enum { ALIGN_AT = 6 };
    struct cmd_ts_args args = {x, 3, x->argc};
    struct ts_query query = {0};
    int at = cmd_ts_find(args, "aggregation");
    *rule_out = (struct ts_rule){0};
    if (x->argc < ALIGN_AT || x->argc > ALIGN_AT + 1 || at == 0)
        return cmd_ts_fail_arity(x);
    if (!cmd_ts_parse_aggregation(args, at, &query))
        return false;
    if (x->argc > ALIGN_AT &&
        (at != 3 || !num_parse_int(x->argv[ALIGN_AT], &query.buckets.align) || query.buckets.align < 0))
        return cmd_ts_fail(x, REPLY_ERR_TS_RULE_ALIGN);
    if (query.aggregator_count != 1)
        return cmd_ts_fail(x, REPLY_ERR_TS_RULE_AGGREGATORS);
    *rule_out = ts_rule_new(query.aggregators[0], query.buckets);
    return !bytes_equal(x->argv[1], x->argv[2]) || cmd_ts_fail(x, REPLY_ERR_TS_RULE_SAME);
}

static bool check_ends(struct key_view *source, struct key_view *dest) {
    struct exec *x = source->x;
    const struct ts_series *from = cmd_ts_series(source), *to = from != NULL ? cmd_ts_series(dest) : NULL;
    if (to == NULL || !key_links_reach_all(dest, true) || !key_links_prepare(source) ||
        !key_links_prepare(dest))
        return false;
    if (ts_series_has_source(from))
        return cmd_ts_fail(x, REPLY_ERR_TS_RULE_SOURCE);
    if (to->links.count != 0)
        return cmd_ts_fail(x, ts_series_has_source(to) ? REPLY_ERR_TS_RULE_DEST_SOURCE
                                                       : REPLY_ERR_TS_RULE_DEST_RULES);
    return from->links.count < TS_RULES_MAX || cmd_ts_fail(x, REPLY_ERR_TS_RULE_LIMIT);
}

/* TS.CREATERULE source dest AGGREGATION aggregator duration [align] */
void cmd_ts_createrule(struct exec *x) {
    struct ts_rule rule;
    struct key_view source, dest;
    if (!parse_rule(x, &rule))
        return;
    (void)key_open_write(x, x->argv[1], &source);
    (void)key_open_write(x, x->argv[2], &dest);
    if (key_links_are_followed(x) && !check_ends(&source, &dest))
        return;
    cmd_ts_add_rule(&source, &dest, &rule);
    exec_event(&source, EVENT_MODULE, "ts.createrule:src");
    exec_event(&dest, EVENT_MODULE, "ts.createrule:dest");
    resp_ok(x->out);
}

static bool check_rule(struct key_view *source, struct bytes dest) {
    const struct ts_series *series = cmd_ts_series(source);
    if (series == NULL)
        return false;
    struct key_view other;
    for (size_t i = 0; i < ts_series_rule_count(series); i++)
        if (bytes_equal(ts_series_link_key(ts_series_link(series, i)), dest) &&
            key_links_peek(source, i, &other))
            return true;
    return cmd_ts_fail(source->x, REPLY_ERR_TS_NO_RULE);
}

static void remove_end(struct key_view *kv, struct bytes other) {
    if (is_series(kv) && key_links_remove(kv, other))
        key_swap(kv, kv->entry);
}

/* TS.DELETERULE source dest */
void cmd_ts_deleterule(struct exec *x) {
    struct key_view source, dest;
    (void)key_open_write(x, x->argv[1], &source);
    if (key_links_are_followed(x) && !check_rule(&source, x->argv[2]))
        return;
    (void)key_open_write(x, x->argv[2], &dest);
    remove_end(&source, dest.key);
    remove_end(&dest, source.key);
    put_effects(&source, &dest, x->argc, x->argv);
    exec_event(&source, EVENT_MODULE, "ts.deleterule:src");
    exec_event(&dest, EVENT_MODULE, "ts.deleterule:dest");
    resp_ok(x->out);
}
