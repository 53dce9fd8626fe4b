/* ts_rule.h: what a change to a source means for one of its compaction rules.
 *
 * The *open* bucket is that of the source's newest sample. It exists only as the rule's state, and is written to the
 * destination when a later one opens. A change to a closed bucket computes it again from the source. These functions
 * run after the source has changed. They update the rule and say what to do to the destination. Pure. */
#pragma once

#include "core/base/min_max.h"
#include "core/types/timeseries/ts_series.h"

enum { TS_RULE_CHANGES_MAX = 4 };

/* A change to the destination: a sample at `from`, or the deletion of those from `from` to `to`. */
struct ts_change {
    bool is_deletion;
    int64_t from, to;
    double value;
};

struct ts_changes {
    unsigned count;
    struct ts_change at[TS_RULE_CHANGES_MAX];
};

struct ts_rule ts_rule_new(enum ts_aggregator aggregator, struct ts_buckets buckets);

/* The time under which the destination has the bucket that contains `time`. */
static inline int64_t ts_rule_bucket(const struct ts_rule *rule, int64_t time) {
    int64_t start = ts_aggregate_start(rule->buckets, time);
    return MAX_OF(start, 0);
}

/* Call before adding a sample at `time`. Returns false if the destination will not change. `last` is the time of the
 * source's newest sample, or -1. */
bool ts_rule_is_touched(const struct ts_rule *rule, int64_t last, int64_t time);

/* Call after adding a sample that is newer than all others. */
void ts_rule_append(struct ts_rule *rule, struct ts_sample sample, struct ts_changes *changes_out);

/* Call after adding or replacing a sample at `time` that is not newer than all others. */
void ts_rule_update(struct ts_rule *rule, const struct ts_series *source, int64_t time,
                    struct ts_changes *changes_out);

/* Call after deleting the samples from `from` to `to`. */
void ts_rule_delete(struct ts_rule *rule, const struct ts_series *source, int64_t from, int64_t to,
                    struct ts_changes *changes_out);

/* The open bucket as a sample, for LATEST. Its time is -1 if it has no value. */
struct ts_sample ts_rule_latest(const struct ts_rule *rule);

/* The bucket that a source is filling for one of its destinations. */
struct ts_open_bucket {
    int64_t start;           /* TS_NO_BUCKET: there is none */
    struct ts_sample sample; /* as ts_rule_latest gives it */
};

/* The open bucket of the source's rule for the key `destination`. `source` may be NULL, or have no such rule. */
struct ts_open_bucket ts_rule_find_open(const struct ts_series *source, struct bytes destination);

/* The sample that LATEST adds to a destination with this newest sample. Its time is -1 unless the bucket is newer. */
struct ts_sample ts_rule_add_open(struct ts_sample newest, struct ts_open_bucket bucket);
