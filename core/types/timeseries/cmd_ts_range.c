/* cmd_ts_range.c: TS.RANGE and TS.REVRANGE, and the options that they share with the queries by labels.
 *
 * BUCKETTIMESTAMP and EMPTY must come directly after the duration. In reverse, `first` is the newest sample of a
 * bucket, unless there is a GROUPBY. Unlike in Redis, FILTER_BY_TS takes more than 128 times, and variances are never
 * negative. twa takes the nearest numbers that pass the filters as a bucket's neighbours, and with EMPTY reports every
 * bucket, even if ALIGN makes the first one begin before time 0.
 *
 * ALIGN takes a time, or `start` or `end` of the range. BUCKETTIMESTAMP says whether a row shows the `start`, `mid`
 * or `end` of its bucket. */
#include "core/types/timeseries/cmd_ts.h"

#include "core/base/dynarray.h"
#include "core/types/timeseries/ts_policy.h"

#include "core/types/timeseries/errors.def"

#include <stdlib.h>

bool cmd_ts_parse_aggregation(struct cmd_ts_args args, int at, struct ts_query *query) {
    if (!num_parse_int(cmd_ts_arg(args, at + 2), &query->buckets.duration))
        return cmd_ts_fail(args.x, REPLY_ERR_TS_AGGREGATION);
    struct bytes rest = args.x->argv[at + 1];
    do {
        struct bytes name = bytes_take_field(&rest, ',');
        enum ts_aggregator aggregator = ts_aggregate_find(name);
        if (name.len == 0 && args.x->argv[at + 1].len != 0)
            return cmd_ts_fail(args.x, REPLY_ERR_TS_AGGREGATOR_EMPTY);
        if (query->aggregator_count == TS_AGGREGATORS_MAX)
            return cmd_ts_fail(args.x, REPLY_ERR_TS_AGGREGATORS);
        if (aggregator == TS_AGGREGATOR_NONE)
            return cmd_ts_fail(args.x, REPLY_ERR_TS_AGGREGATOR);
        query->aggregators[query->aggregator_count++] = (uint8_t)aggregator;
    } while (rest.ptr != NULL);
    return query->buckets.duration > 0 || cmd_ts_fail(args.x, REPLY_ERR_TS_DURATION);
}

static bool is_either(struct bytes arg, const char *word, const char *sign) {
    return bytes_is_word(arg, word) || bytes_is_word(arg, sign);
}

/* Parses COUNT. A "count" directly after AGGREGATION is the aggregator of that name, and is skipped. */
static bool parse_count(struct cmd_ts_args args, struct ts_query *query) {
    int at = cmd_ts_find(args, "count");
    if (at != 0 && bytes_is_word(args.x->argv[at - 1], "aggregation"))
        at = cmd_ts_find((struct cmd_ts_args){args.x, at + 1, args.end}, "count");
    if (at == 0)
        return true;
    int64_t count;
    if (at + 1 == args.end)
        return cmd_ts_fail(args.x, REPLY_ERR_TS_COUNT_MISSING);
    if (!num_parse_int(args.x->argv[at + 1], &count))
        return cmd_ts_fail(args.x, REPLY_ERR_TS_COUNT);
    query->count_max = (uint64_t)count;
    return count > 0 || cmd_ts_fail(args.x, REPLY_ERR_TS_COUNT_RANGE);
}

static bool parse_buckets(struct cmd_ts_args args, struct ts_query *query) {
    int at = cmd_ts_find(args, "aggregation");
    if (at == 0)
        return true;
    if (!cmd_ts_parse_aggregation(args, at, query))
        return false;
    int empty_at = cmd_ts_find(args, "empty"), stamp_at = cmd_ts_find(args, "buckettimestamp");
    query->has_empty = empty_at != 0;
    if (empty_at != 0 && empty_at != at + 3 && empty_at != at + 5)
        return cmd_ts_fail(args.x, REPLY_ERR_TS_EMPTY_PLACE);
    if (stamp_at == 0)
        return true;
    if (stamp_at != at + 3 && stamp_at != at + 4)
        return cmd_ts_fail(args.x, REPLY_ERR_TS_STAMP_PLACE);
    if (stamp_at + 1 == args.end)
        return cmd_ts_fail_arity(args.x);
    struct bytes stamp = args.x->argv[stamp_at + 1];
    if (is_either(stamp, "end", "+"))
        query->stamp_offset = query->buckets.duration;
    else if (is_either(stamp, "mid", "~"))
        query->stamp_offset = query->buckets.duration / 2;
    else if (!is_either(stamp, "start", "-"))
        return cmd_ts_fail(args.x, REPLY_ERR_TS_STAMP);
    return true;
}

/* Parses ALIGN. It also reads the two ends of the range, which are the arguments just before args.begin. */
static bool parse_align(struct cmd_ts_args args, struct ts_query *query) {
    int at = cmd_ts_find(args, "align");
    if (at == 0)
        return true;
    if (at + 1 == args.end)
        return cmd_ts_fail_arity(args.x);
    const struct bytes *argv = args.x->argv;
    bool is_start = is_either(argv[at + 1], "start", "-"), is_end = is_either(argv[at + 1], "end", "+");
    if (is_start || is_end)
        query->buckets.align = is_start ? query->from : query->to;
    else if (!num_parse_int(argv[at + 1], &query->buckets.align) || query->buckets.align < 0)
        return cmd_ts_fail(args.x, REPLY_ERR_TS_ALIGN);
    if (query->aggregator_count == 0)
        return cmd_ts_fail(args.x, REPLY_ERR_TS_ALIGN_ALONE);
    if (is_start && bytes_is_word(argv[args.begin - 2], "-"))
        return cmd_ts_fail(args.x, REPLY_ERR_TS_ALIGN_START);
    return !is_end || !bytes_is_word(argv[args.begin - 1], "+") ||
           cmd_ts_fail(args.x, REPLY_ERR_TS_ALIGN_END);
}

static bool parse_value_filter(struct cmd_ts_args args, struct ts_query *query) {
    int at = cmd_ts_find(args, "filter_by_value");
    query->has_value_filter = at != 0;
    if (at == 0)
        return true;
    if (at + 2 >= args.end)
        return cmd_ts_fail(args.x, REPLY_ERR_TS_BY_VALUE);
    if (!num_parse_double(args.x->argv[at + 1], &query->min))
        return cmd_ts_fail(args.x, REPLY_ERR_TS_BY_VALUE_MIN);
    return num_parse_double(args.x->argv[at + 2], &query->max) ||
           cmd_ts_fail(args.x, REPLY_ERR_TS_BY_VALUE_MAX);
}

static bool parse_time_filter(struct cmd_ts_args args, struct ts_query *query) {
    int at = cmd_ts_find(args, "filter_by_ts");
    if (at == 0)
        return true;
    struct DYNARRAY(int64_t) times = {0};
    for (int64_t time; num_parse_int(cmd_ts_arg(args, ++at), &time) && time >= 0;)
        DYNARRAY_PUSH(&times, time);
    if (times.count == 0)
        return cmd_ts_fail(args.x, REPLY_ERR_TS_BY_TIME);
    query->times = times.items;
    query->time_count = times.count;
    qsort(query->times, query->time_count, sizeof *query->times, ts_range_compare_times);
    return true;
}

bool cmd_ts_parse_query(struct cmd_ts_args args, bool is_reverse, struct ts_query *query) {
    *query = (struct ts_query){.is_reverse = is_reverse, .count_max = UINT64_MAX};
    if (!cmd_ts_parse_span(args.x, args.begin, &query->from, &query->to))
        return false;
    args.begin += 2;
    query->is_latest = cmd_ts_find(args, "latest") != 0;
    return parse_count(args, query) && parse_buckets(args, query) && parse_align(args, query) &&
           parse_value_filter(args, query) && parse_time_filter(args, query);
}

static void put_rows(struct exec *x, const struct ts_query *query, struct ts_range_input input) {
    uint64_t empty_values_left = cmd_ts_empty_values_max(x);
    struct ts_range range;
    ts_range_init(&range, query, input, &empty_values_left);
    size_t mark = resp_defer(x->out), count = 0;
    enum ts_step step = TS_STEP_ITEM;
    struct budget *budget = exec_budget(x); /* this budget ends only if the command is killed */
    for (struct ts_row row;
         !resp_is_dropped(x->out) && (step = ts_range_next(&range, budget, &row)) == TS_STEP_ITEM; count++)
        cmd_ts_reply_row(x->out, row.time, row.values, ts_range_width(query));
    ts_range_deinit(&range);
    if (step == TS_STEP_REFUSED) {
        resp_undo(x->out, mark);
        resp_err(x->out, REPLY_ERR_TS_EMPTY_LIMIT);
    } else {
        resp_defer_array(x->out, mark, count);
    }
}

static void reply_range(struct exec *x, bool is_reverse) {
    struct key_view kv;
    struct ts_query query;
    (void)key_open_read(x, x->argv[1], &kv);
    if (cmd_ts_series(&kv) == NULL ||
        !cmd_ts_parse_query((struct cmd_ts_args){x, 2, x->argc}, is_reverse, &query))
        return;
    struct ts_range_input input = {.series = entry_object(kv.entry), .latest.time = -1};
    if (!query.is_latest || cmd_ts_find_latest(&kv, &input.latest))
        put_rows(x, &query, input);
    mem_free(query.times);
}

/* TS.RANGE key from to [options] */
void cmd_ts_range(struct exec *x) {
    reply_range(x, false);
}

/* TS.REVRANGE key from to [options] */
void cmd_ts_revrange(struct exec *x) {
    reply_range(x, true);
}
