/* cmd_ts_add.c: TS.ADD, TS.MADD, TS.INCRBY, TS.DECRBY and TS.DEL, and what they do to the destinations of rules.
 *
 * The destination of a compaction rule may be on another shard. A command asks for access to the destinations
 * (core/exec/key_links.h) only if it may change one. It does so before it changes the source, because getting access
 * may restart the command.
 *
 * The source's effect comes first, followed by one for each change to a destination. A Redis replica applies the rules
 * itself when it gets the source's effect. The later effects then write the same values again, which is harmless.
 *
 * A closed bucket is written atomically with the sample that closes it. Sent as a message instead, a pipelined read
 * would miss it, and a crash could keep one half. */
#include "core/types/timeseries/cmd_ts.h"

#include "core/base/min_max.h"
#include "core/types/timeseries/config.h"
#include "core/types/timeseries/ts_rule.h"
#include "core/types/timeseries/ts_value.h"

#include "core/types/timeseries/errors.def"

#include <math.h>

/* A sample to be added to an open series. */
struct addition {
    struct key_view *kv;
    struct ts_sample sample;
    int8_t duplicates;          /* overrides the series' policy, unless it is TS_DUPLICATES_DEFAULT */
    struct bytes text;          /* of the value or increment */
    const char *increment_name; /* the command, if `text` is an increment; else NULL */
    const char *event;
    bool is_late; /* set by `add`: the series had a sample at or after this time */
};

/* ---- effects ---- */

static void put_add_effect(const struct addition *a) {
    if (effect_try_count(a->kv))
        return;
    char digits[NUM_INT_TEXT_MAX];
    struct bytes time = bytes_of(digits, num_from_int(digits, a->sample.time));
    if (a->increment_name != NULL) {
        effect_put(a->kv, 5,
                   (struct bytes[]){bytes_cstr(a->increment_name), a->kv->key, a->text,
                                    BYTES_LIT("TIMESTAMP"), time});
        return;
    }
    const struct ts_series *series = entry_object(a->kv->entry);
    const struct bytes argv[] = {BYTES_LIT("TS.ADD"),
                                 a->kv->key,
                                 time,
                                 a->text,
                                 BYTES_LIT("ON_DUPLICATE"),
                                 bytes_cstr(cmd_ts_duplicates_name(a->duplicates))};
    effect_put(a->kv, a->duplicates != series->options.duplicates ? 6 : 4, argv);
}

static void put_del_effect(struct key_view *kv, int64_t from, int64_t to) {
    char low[NUM_INT_TEXT_MAX], high[NUM_INT_TEXT_MAX];
    effect_put(kv, 4,
               (struct bytes[]){BYTES_LIT("TS.DEL"), kv->key, bytes_of(low, num_from_int(low, from)),
                                bytes_of(high, num_from_int(high, to))});
}

/* ---- destinations ---- */

/* Combines a new value with the one that has its time. False if the policy forbids that. */
static bool merge(enum ts_duplicates policy, double old, double *value) {
    bool is_mixed = (bool)isnan(old) != (bool)isnan(*value);
    switch (policy) {
    case TS_DUPLICATES_BLOCK: return false;
    case TS_DUPLICATES_LAST: *value = isnan(*value) ? old : *value; return true;
    case TS_DUPLICATES_FIRST: *value = isnan(old) ? *value : old; return true;
    case TS_DUPLICATES_MIN: *value = MIN_OF(old, *value); break;
    case TS_DUPLICATES_MAX: *value = MAX_OF(old, *value); break;
    case TS_DUPLICATES_SUM: *value += old; break;
    }
    return !is_mixed;
}

/* Writes the value of a bucket to the destination, and propagates it. A bucket that the destination's retention would
 * hide is dropped. */
static void put_bucket(struct key_view *dest, struct ts_sample sample) {
    struct ts_series *series = entry_object(dest->entry);
    double old;
    if (sample.time < ts_series_kept_from(series))
        return;
    if (ts_series_find(series, sample.time, &old))
        (void)merge(TS_DUPLICATES_LAST, old, &sample.value);
    ts_series_put(series, sample);
    key_swap(dest, dest->entry);
    char text[NUM_DOUBLE_SHORT_MAX];
    put_add_effect(&(struct addition){.kv = dest,
                                      .sample = sample,
                                      .duplicates = TS_DUPLICATES_LAST,
                                      .text = bytes_of(text, num_from_double(text, sample.value))});
}

/* Applies changes to the destination of the source's nth rule. key_links_prepare must have succeeded for the source. */
static void change_dest(const struct key_view *source, size_t nth, const struct ts_changes *changes,
                        const char *event) {
    struct key_view dest;
    bool exists = key_open_write(source->x,
                                 ts_series_link_key(ts_series_link(entry_object(source->entry), nth)), &dest);
    must(exists);
    uint64_t dirty = *effect_dirty_counter(&dest);
    for (const struct ts_change *change = changes->at; change < changes->at + changes->count; change++) {
        if (!change->is_deletion) {
            put_bucket(&dest, (struct ts_sample){change->from, change->value});
            continue;
        }
        uint64_t removed = ts_series_delete(entry_object(dest.entry), change->from, change->to);
        key_swap(&dest, dest.entry);
        if (removed != 0)
            put_del_effect(&dest, change->from, change->to);
    }
    *effect_dirty_counter(&dest) = dirty; /* the command counts as one change */
    if (event != NULL)
        exec_event(&dest, EVENT_MODULE, event);
}

static bool touches_dests(const struct ts_series *series, int64_t time) {
    int64_t last = ts_series_last(series).time;
    for (size_t i = 0; i < ts_series_rule_count(series); i++)
        if (ts_rule_is_touched(&ts_series_link(series, i)->rule, last, time))
            return true;
    return false;
}

static void run_rules(const struct addition *a, bool is_newest, bool is_prepared) {
    struct ts_series *series = entry_object(a->kv->entry);
    for (size_t i = 0; i < ts_series_rule_count(series); i++) {
        struct ts_changes changes;
        if (is_newest)
            ts_rule_append(ts_series_edit_rule(series, i), a->sample, &changes);
        else
            ts_rule_update(ts_series_edit_rule(series, i), series, a->sample.time, &changes);
        if (changes.count != 0 && is_prepared)
            change_dest(a->kv, i, &changes, is_newest ? "ts.add:dest" : NULL);
    }
}

/* ---- adding ---- */

/* True if the series' IGNORE option drops the sample, because it is too close to the newest one in time and value. */
static bool is_ignored(const struct ts_series *series, struct ts_sample last, const struct addition *a) {
    return a->duplicates == TS_DUPLICATES_LAST && last.time >= 0 && a->sample.time >= last.time &&
           a->sample.time - last.time <= series->options.ignore_ms &&
           fabs(a->sample.value - last.value) <= series->options.ignore_value &&
           !ts_series_has_source(series);
}

/* Adds one sample and applies the rules. Replies, unless the command must be retried with access to a destination. */
static void add(struct addition *a) {
    struct key_view *kv = a->kv;
    struct exec *x = kv->x;
    struct ts_series *series = entry_object(kv->entry);
    struct ts_sample last = ts_series_last(series);
    bool is_newest = a->sample.time > last.time;
    double old;
    a->is_late = !is_newest;
    if (a->duplicates == TS_DUPLICATES_DEFAULT)
        a->duplicates = series->options.duplicates;
    if (UNLIKELY(a->duplicates == TS_DUPLICATES_DEFAULT))
        a->duplicates = (int8_t)config_timeseries(x->engine->config)->ts_duplicate_policy;
    if (!is_newest && a->sample.time < ts_series_kept_from(series) && !exec_is_replay(x)) {
        resp_err(x->out, REPLY_ERR_TS_TOO_OLD);
        return;
    }
    if (UNLIKELY(is_ignored(series, last, a))) {
        exec_event(kv, EVENT_MODULE, a->event);
        resp_int(x->out, last.time);
        return;
    }
    if (!is_newest && ts_series_find(series, a->sample.time, &old) &&
        !merge((enum ts_duplicates)a->duplicates, old, &a->sample.value)) {
        resp_err(x->out, REPLY_ERR_TS_DUPLICATE);
        return;
    }
    bool has_links = series->links.count != 0;
    bool is_prepared = has_links && key_links_are_followed(x) && touches_dests(series, a->sample.time);
    if (is_prepared && !key_links_prepare(kv))
        return;
    ts_series_put(series, a->sample);
    key_swap(kv, kv->entry);
    put_add_effect(a);
    if (has_links)
        run_rules(a, is_newest, is_prepared);
    exec_event(kv, EVENT_MODULE, a->event);
    resp_int(x->out, a->sample.time);
}

/* Parses a time or "*". Returns the error, or NULL if there is none. */
static const struct reply_err *parse_time(const struct exec *x, struct bytes text, int64_t *time_out) {
    if (num_parse_int(text, time_out))
        return *time_out < 0 ? REPLY_ERR_TS_TIME_NEGATIVE : NULL;
    *time_out = exec_now_ms(x);
    return bytes_equal(text, BYTES_LIT("*")) ? NULL : REPLY_ERR_TS_TIME;
}

/* Parses the time and value after the key at argv[at]. A replay also accepts an infinite value, because the aggregate
 * in a destination can be infinite. */
static bool parse_addition(struct exec *x, int at, struct key_view *kv, struct addition *a) {
    *a = (struct addition){
        .kv = kv, .duplicates = TS_DUPLICATES_DEFAULT, .text = x->argv[at + 2], .event = "ts.add"};
    if (!ts_value_parse(a->text, &a->sample.value) &&
        !(exec_is_replay(x) && num_parse_double(a->text, &a->sample.value)))
        return cmd_ts_fail(x, REPLY_ERR_TS_VALUE);
    const struct reply_err *error = parse_time(x, x->argv[at + 1], &a->sample.time);
    return error == NULL || cmd_ts_fail(x, error);
}

static bool check_series(struct key_view *kv) {
    return (kv->entry != NULL && entry_type(kv->entry) == VALUE_TIMESERIES) ||
           cmd_ts_fail(kv->x, REPLY_ERR_TS_NOT_SERIES);
}

/* TS.ADD key time value [ON_DUPLICATE policy] [options] */
void cmd_ts_add(struct exec *x) {
    enum { OPTIONS_AT = 4 };
    struct key_view kv;
    struct addition a;
    if (!parse_addition(x, 1, &kv, &a))
        return;
    struct cmd_ts_args args = {x, OPTIONS_AT, x->argc};
    if (key_open_write(x, x->argv[1], &kv)
            ? check_series(&kv) &&
                  (x->argc == OPTIONS_AT || cmd_ts_parse_duplicates(args, "on_duplicate", &a.duplicates))
            : cmd_ts_create_implicitly(&kv, OPTIONS_AT))
        add(&a);
}

/* True if the sample may change a destination, whichever of the command's other samples come before it. */
static bool may_leave_open_bucket(const struct ts_series *series, int64_t time) {
    for (size_t i = 0; i < ts_series_rule_count(series); i++)
        if (ts_rule_bucket(&ts_series_link(series, i)->rule, time) != ts_series_link(series, i)->rule.open)
            return true;
    return touches_dests(series, time);
}

/* Asks for all destinations that TS.MADD may change, before its first change, because a retry starts the command again.
 * Returns false if a retry is needed. */
static bool reach_madd_dests(struct exec *x) {
    for (int at = 1; at < x->argc; at += 3) {
        struct key_view kv;
        int64_t time;
        if (key_open_no_effects(x, x->argv[at], &kv) && entry_type(kv.entry) == VALUE_TIMESERIES &&
            parse_time(x, x->argv[at + 1], &time) == NULL &&
            may_leave_open_bucket(entry_object(kv.entry), time))
            (void)!key_links_reach_all(&kv, true);
    }
    return !x->needs_retry;
}

static void add_all(struct exec *x) {
    size_t mark = resp_defer(x->out);
    resp_array(x->out, (size_t)x->argc / 3);
    for (int at = 1; at < x->argc && !x->needs_retry; at += 3) {
        struct key_view kv;
        struct addition a;
        cmd_prefetch_keys(x, cmd_arg_elements(x, 1, 3), (size_t)at / 3);
        if (parse_addition(x, at, &kv, &a) && ((void)key_open_write(x, x->argv[at], &kv), check_series(&kv)))
            add(&a);
        if (UNLIKELY(a.is_late)) /* a late sample encodes a chunk of unknown size again */
            exec_spend_unstoppable(x, BUDGET_ALLOWANCE);
    }
    if (x->needs_retry) { /* in an attempt, which is rolled back */
        dcheck(x->undo != NULL);
        resp_undo(x->out, mark);
    }
}

/* TS.MADD key time value [key time value ...] */
void cmd_ts_madd(struct exec *x) {
    if (x->argc % 3 != 1) {
        cmd_reply_arity(x);
        return;
    }
    struct exec_part *part = x->part;
    x->part = NULL; /* a sample that has been added is reported, even if its key expires before the merge */
    if (!x->may_retry || reach_madd_dests(x))
        add_all(x);
    x->part = part;
}

static bool parse_increment(struct exec *x, struct addition *a, double *increment_out) {
    struct cmd_ts_args args = {x, 3, x->argc};
    if (!num_parse_double(a->text, increment_out))
        return cmd_ts_fail(x, REPLY_ERR_TS_INCREMENT);
    int at = cmd_ts_find(args, "timestamp");
    const struct reply_err *error =
        parse_time(x, at != 0 ? cmd_ts_arg(args, at + 1) : BYTES_LIT("*"), &a->sample.time);
    if (error != NULL)
        return cmd_ts_fail(x, error);
    /* Redis 8.8 propagates TS.INCRBY without the time that it used. This server's clock may be behind the primary's, so
     * the time is raised to that of the newest sample. */
    if (exec_is_replay(x) && a->kv->entry != NULL &&
        (at == 0 || bytes_equal(x->argv[at + 1], BYTES_LIT("*")))) {
        int64_t last = ts_series_last(entry_object(a->kv->entry)).time;
        a->sample.time = MAX_OF(last, a->sample.time);
    }
    return true;
}

static void increment(struct exec *x, struct addition a, double sign) {
    struct key_view kv;
    double amount;
    a.kv = &kv;
    a.duplicates = TS_DUPLICATES_LAST;
    a.text = x->argv[2];
    bool exists = key_open_write(x, x->argv[1], &kv);
    if ((exists && cmd_ts_series(&kv) == NULL) || !parse_increment(x, &a, &amount) ||
        (!exists && !cmd_ts_create_implicitly(&kv, 3)))
        return;
    struct ts_sample last = ts_series_last(entry_object(kv.entry));
    a.sample.value = last.value + sign * amount;
    if (a.sample.time < last.time)
        resp_err(x->out, REPLY_ERR_TS_INCREMENT_TIME);
    else if (isnan(last.value))
        resp_err(x->out, REPLY_ERR_TS_INCREMENT_NAN);
    else
        add(&a);
}

/* TS.INCRBY key increment [TIMESTAMP time] [options] */
void cmd_ts_incrby(struct exec *x) {
    increment(x, (struct addition){.increment_name = "TS.INCRBY", .event = "ts.incrby"}, 1);
}

/* TS.DECRBY key decrement [TIMESTAMP time] [options] */
void cmd_ts_decrby(struct exec *x) {
    increment(x, (struct addition){.increment_name = "TS.DECRBY", .event = "ts.decrby"}, -1);
}

/* ---- deleting ---- */

/* A bucket cannot be computed again once the retention has hidden a part of it. */
static bool can_compute_from(const struct ts_series *series, int64_t from) {
    for (size_t i = 0; i < ts_series_rule_count(series); i++)
        if (ts_rule_bucket(&ts_series_link(series, i)->rule, from) < ts_series_kept_from(series))
            return false;
    return true;
}

static void delete_in_rules(const struct key_view *kv, int64_t from, int64_t to) {
    struct ts_series *series = entry_object(kv->entry);
    for (size_t i = 0; i < ts_series_rule_count(series); i++) {
        struct ts_changes changes;
        ts_rule_delete(ts_series_edit_rule(series, i), series, from, to, &changes);
        if (key_links_are_followed(kv->x))
            change_dest(kv, i, &changes, NULL);
    }
}

/* TS.DEL key from to */
void cmd_ts_del(struct exec *x) {
    int64_t from, to;
    struct key_view kv;
    if (!cmd_ts_parse_span(x, 2, &from, &to))
        return;
    (void)key_open_write(x, x->argv[1], &kv);
    struct ts_series *series = cmd_ts_series(&kv);
    if (series == NULL ||
        (ts_series_rule_count(series) != 0 && key_links_are_followed(x) && !key_links_prepare(&kv)))
        return;
    if (!can_compute_from(series, from) && !exec_is_replay(x)) {
        resp_err(x->out, REPLY_ERR_TS_DELETE_OLD);
        return;
    }
    uint64_t removed = ts_series_delete(series, from, to);
    key_swap(&kv, kv.entry);
    if (from <= to && (removed != 0 || ts_series_rule_count(series) != 0)) {
        put_del_effect(&kv, from, to);
        delete_in_rules(&kv, from, to);
    }
    exec_event(&kv, EVENT_MODULE, "ts.del");
    resp_int(x->out, (int64_t)removed);
}
