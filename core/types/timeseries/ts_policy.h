/* ts_policy.h: the directives of time series that need a parser. Pure functions.
 *
 * ts-compaction-policy is rules separated by semicolons, each `aggregator:duration:retention[:align]`. A time is a
 * number and one of the units m (milliseconds), s, M (minutes), h and d. Zero needs no unit. */
#pragma once

#include "core/base/buf.h"
#include "core/types/timeseries/ts_aggregate.h"

enum { TS_POLICY_RULES_MAX = 64 };

struct ts_policy_rule {
    enum ts_aggregator aggregator;
    struct ts_buckets buckets;
    int64_t retention_ms;
};

struct ts_policy {
    unsigned count;
    struct ts_policy_rule rules[TS_POLICY_RULES_MAX];
};

/* False if the text is invalid or has too many rules. */
bool ts_policy_parse(struct bytes text, struct ts_policy *policy_out) ATTR_MUST_USE;

/* For ROW_CHECK in config.def. */
bool ts_policy_check(struct bytes text, struct buf *error_out);
bool ts_policy_check_chunk_size(struct bytes text, struct buf *error_out);
