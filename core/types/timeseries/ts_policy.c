/* ts_policy.c: the policy is kept as text, and parsed for each series that it applies to. */
#include "core/types/timeseries/ts_policy.h"

#include "core/base/num.h"
#include "core/types/timeseries/ts_series.h"

static bool parse_duration(struct bytes text, int64_t *ms_out) {
    static const struct {
        char letter;
        int64_t ms;
    } units[] = {{'m', 1}, {'s', 1000}, {'M', 60000}, {'h', 3600000}, {'d', 86400000}};
    *ms_out = 0;
    for (size_t i = 0; i < COUNT_OF(units) && text.len != 0; i++)
        if (text.ptr[text.len - 1] == units[i].letter)
            return num_parse_int(bytes_of(text.ptr, text.len - 1), ms_out) && *ms_out >= 0 &&
                   num_mul(*ms_out, units[i].ms, ms_out);
    return bytes_equal(text, BYTES_LIT("0"));
}

static bool parse_policy_rule(struct bytes text, struct ts_policy_rule *rule) {
    *rule = (struct ts_policy_rule){.aggregator = ts_aggregate_find(bytes_take_field(&text, ':'))};
    return rule->aggregator != TS_AGGREGATOR_NONE &&
           parse_duration(bytes_take_field(&text, ':'), &rule->buckets.duration) &&
           rule->buckets.duration != 0 && parse_duration(bytes_take_field(&text, ':'), &rule->retention_ms) &&
           (text.ptr == NULL || parse_duration(text, &rule->buckets.align));
}

bool ts_policy_parse(struct bytes text, struct ts_policy *policy) {
    policy->count = 0;
    while (text.ptr != NULL) {
        struct bytes rule = bytes_take_field(&text, ';');
        if (rule.len != 0 && (policy->count == TS_POLICY_RULES_MAX ||
                              !parse_policy_rule(rule, &policy->rules[policy->count++])))
            return false;
    }
    return true;
}

bool ts_policy_check(struct bytes text, struct buf *error_out) {
    struct ts_policy policy;
    if (ts_policy_parse(text, &policy))
        return true;
    BUF_PUT_LIT(error_out, "Invalid compaction policy: ");
    buf_put_bytes(error_out, text);
    return false;
}

/* Rejects only a size in range that is not a multiple of 8. The directive's row checks the syntax and the range. */
bool ts_policy_check_chunk_size(struct bytes text, struct buf *error_out) {
    int64_t size;
    if (!num_parse_int(text, &size) || size < TS_CHUNK_SIZE_MIN || size > TS_CHUNK_SIZE_MAX ||
        ts_series_is_chunk_size(size))
        return true;
    BUF_PUT_LIT(error_out, "TSDB: CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]");
    return false;
}
