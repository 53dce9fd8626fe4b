/* ts_rule.c: keeps the destination of a compaction rule equal to the aggregated source.
 *
 * Example: with `TS.CREATERULE src dst AGGREGATION avg 10`,
 *
 *     TS.ADD src    open bucket        change to dst
 *     1 2           0, average 2
 *     5 4           0, average 3
 *     12 9          10, average 9      sample (0, 3): bucket 0 closes
 *     7 6           10, average 9      sample (0, 4): the late sample makes bucket 0 be computed again
 *
 * A bucket in which the aggregator uses no sample has no sample in the destination.
 *
 * In this file a *number* is a sample whose value is not NaN.
 *
 * Unlike in Redis, LATEST adds the open bucket only if it has a value and is newer than the destination's samples. A
 * bucket that is written late can be the destination's lastTimestamp, and one that is older than its retention is
 * dropped. If the source had samples before the rule, a change to its newest bucket opens that bucket. A rule publishes
 * no keymiss. */
#include "core/types/timeseries/ts_rule.h"

#include "core/base/min_max.h"
#include "core/types/timeseries/ts_scan.h"

#include <math.h>

struct ts_rule ts_rule_new(enum ts_aggregator aggregator, struct ts_buckets buckets) {
    return (struct ts_rule){buckets, TS_NO_BUCKET, ts_aggregate_new(aggregator)};
}

bool ts_rule_is_touched(const struct ts_rule *rule, int64_t last, int64_t time) {
    if (time > last)
        return rule->open != TS_NO_BUCKET && ts_rule_bucket(rule, time) > rule->open;
    return ts_rule_bucket(rule, time) < ts_rule_bucket(rule, last);
}

static void put_change(struct ts_changes *changes, struct ts_change change) {
    must(changes->count < TS_RULE_CHANGES_MAX);
    changes->at[changes->count++] = change;
}

static void put_result(struct ts_changes *changes, int64_t bucket, const struct ts_state *state) {
    put_change(changes, (struct ts_change){!state->has_samples, bucket, bucket, ts_aggregate_result(state)});
}

void ts_rule_append(struct ts_rule *rule, struct ts_sample sample, struct ts_changes *changes) {
    struct ts_state *state = &rule->state;
    int64_t bucket = ts_rule_bucket(rule, sample.time);
    changes->count = 0;
    if (UNLIKELY(bucket > rule->open) && rule->open != TS_NO_BUCKET) {
        struct ts_state closed = *state;
        if (!isnan(sample.value))
            ts_aggregate_leave(
                state, sample,
                ts_aggregate_end(rule->buckets, ts_aggregate_start(rule->buckets, rule->open)));
        if (state->has_samples)
            put_result(changes, rule->open, state);
        ts_aggregate_reset(state);
        if (closed.has_samples)
            ts_aggregate_enter(state, closed.point, bucket);
    }
    rule->open = MAX_OF(bucket, rule->open);
    ts_aggregate_add(state, sample);
}

/* The last number at or before `time` or, without `is_before`, the first at or after it. Its time is -1 if there is
 * none. */
static struct ts_sample find_number(const struct ts_series *source, int64_t time, bool is_before) {
    struct ts_scan scan;
    struct ts_sample sample;
    bool is_found;
    ts_scan_init(&scan, source, is_before ? 0 : time, is_before ? time : INT64_MAX, is_before);
    while ((is_found = ts_scan_next(&scan, &sample)) && isnan(sample.value))
        continue;
    ts_scan_deinit(&scan);
    return is_found ? sample : (struct ts_sample){.time = -1};
}

/* Aggregates one bucket again from the samples of the source. */
static struct ts_state compute(const struct ts_rule *rule, const struct ts_series *source, int64_t bucket) {
    struct ts_state state = ts_aggregate_new(rule->state.aggregator);
    int64_t start = ts_aggregate_start(rule->buckets, bucket), last = ts_aggregate_last(rule->buckets, start);
    struct ts_sample sample;
    if (state.aggregator == TS_TWA && (sample = find_number(source, bucket - 1, true)).time >= 0)
        ts_aggregate_enter(&state, sample, bucket);
    struct ts_scan scan;
    ts_scan_init(&scan, source, bucket, last, false);
    while (ts_scan_next(&scan, &sample))
        ts_aggregate_add(&state, sample);
    ts_scan_deinit(&scan);
    if (state.aggregator == TS_TWA && last != INT64_MAX &&
        (sample = find_number(source, last + 1, false)).time >= 0)
        ts_aggregate_leave(&state, sample, last + 1);
    return state;
}

void ts_rule_update(struct ts_rule *rule, const struct ts_series *source, int64_t time,
                    struct ts_changes *changes) {
    int64_t bucket = ts_rule_bucket(rule, time);
    struct ts_state state = compute(rule, source, bucket);
    changes->count = 0;
    if (bucket == ts_rule_bucket(rule, ts_series_last(source).time)) {
        rule->open = bucket;
        rule->state = state;
    } else {
        put_result(changes, bucket, &state);
    }
}

/* The buckets inside the deleted range are deleted, and those at its two ends are computed again. If the open bucket
 * has lost all its samples, the newest remaining bucket opens again and leaves the destination. */
void ts_rule_delete(struct ts_rule *rule, const struct ts_series *source, int64_t from, int64_t to,
                    struct ts_changes *changes) {
    int64_t newest = ts_series_last(source).time, first = ts_rule_bucket(rule, from),
            last = ts_rule_bucket(rule, to);
    int64_t open = newest >= 0 ? ts_rule_bucket(rule, newest) : TS_NO_BUCKET;
    changes->count = 0;
    if (first < last - 1)
        put_change(changes, (struct ts_change){true, first + 1, last - 1, 0});
    const int64_t edges[] = {first, last};
    for (unsigned i = 0; i < (first == last ? 1 : 2); i++) {
        struct ts_state state = compute(rule, source, edges[i]);
        if (edges[i] != open)
            put_result(changes, edges[i], &state);
    }
    if (open > last)
        return;
    if (open != TS_NO_BUCKET && open != rule->open)
        put_change(changes, (struct ts_change){true, open, open, 0});
    rule->state =
        open != TS_NO_BUCKET ? compute(rule, source, open) : ts_aggregate_new(rule->state.aggregator);
    rule->open = open;
}

struct ts_sample ts_rule_latest(const struct ts_rule *rule) {
    return (struct ts_sample){rule->state.has_samples ? rule->open : -1, ts_aggregate_result(&rule->state)};
}

struct ts_open_bucket ts_rule_find_open(const struct ts_series *source, struct bytes destination) {
    for (size_t i = 0; source != NULL && i < ts_series_rule_count(source); i++) {
        const struct ts_link *link = ts_series_link(source, i);
        if (bytes_equal(ts_series_link_key(link), destination) && link->rule.open != TS_NO_BUCKET)
            return (struct ts_open_bucket){link->rule.open, ts_rule_latest(&link->rule)};
    }
    return (struct ts_open_bucket){.start = TS_NO_BUCKET};
}

struct ts_sample ts_rule_add_open(struct ts_sample newest, struct ts_open_bucket bucket) {
    return bucket.start > newest.time ? bucket.sample : (struct ts_sample){.time = -1};
}
