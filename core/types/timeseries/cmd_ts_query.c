/* cmd_ts_query.c: TS.QUERYINDEX, TS.MGET, TS.MRANGE and TS.MREVRANGE.
 *
 * These commands name no key, and may read any number of series on all shards. They therefore run in steps, between
 * other commands, as described in core/exec/exec_query.h. This file parses them. The shards then find and copy the
 * series (ts_lookup.h), and the connection's shard writes the reply (cmd_ts_report.h).
 *
 * The reply shows the series as they were when the query began; in a cluster, when it began on their node.
 * search-timeout does not apply. In a cluster, the asked node receives the copies of all matching series, even with
 * GROUPBY. While the cluster is down, a query needs cluster-allow-reads-when-down and an owner for every slot.
 *
 * Unlike in Redis, a value in a filter may contain =, TS.QUERYINDEX lists only the selected database, and a query stays
 * correct after a key is overwritten or moved to another database.
 *
 * Inside MULTI or a script, a query stops all shards while it runs, and can be killed like any long command.
 *
 * On a shard port, a query covers the whole server. With LATEST, it gets TRYAGAIN while MIGRATE has separated a
 * matching destination from its source. A series that the user may not read is left out, because an error would reveal
 * its labels. Stopping all shards instead would not be brief, since even copying takes time in proportion to the data.
 * Locking each series would make the writers of a group wait for the whole query, since a group reads all its series at
 * once. Freezing them would cost a lookup for each access. */
#include "core/types/timeseries/cmd_ts.h"

#include "core/command/command_id.h"
#include "core/types/timeseries/cmd_ts_report.h"
#include "core/types/timeseries/ts_exchange.h"

#include "core/types/timeseries/errors.def"

/* ---- arguments ---- */

static bool parse_filter(struct cmd_ts_args args, struct ts_lookup_request *r) {
    const struct reply_err *error =
        ts_filter_parse(&r->filter, args.x->argv + args.begin, (size_t)(args.end - args.begin));
    return error == NULL || cmd_ts_fail(args.x, error);
}

static bool ends_selection(struct bytes arg) {
    static const char *const words[] = {"withlabels",      "aggregation", "count", "filter_by_ts",
                                        "filter_by_value", "groupby",     "reduce"};
    for (size_t i = 0; i < COUNT_OF(words); i++)
        if (bytes_is_word(arg, words[i]))
            return true;
    return false;
}

static bool parse_selection(struct cmd_ts_args args, struct ts_lookup_request *r) {
    int at = cmd_ts_find(args, "selected_labels");
    r->has_all_labels = cmd_ts_find(args, "withlabels") != 0;
    if (at == 0)
        return true;
    if (r->has_all_labels)
        return cmd_ts_fail(args.x, REPLY_ERR_TS_SELECTED_BOTH);
    r->selected = args.x->argv + at + 1;
    while (++at < args.end && !ends_selection(args.x->argv[at]))
        r->selected_count++;
    if (r->selected_count == 0)
        return cmd_ts_fail(args.x, REPLY_ERR_TS_SELECTED_EMPTY);
    return r->selected_count <= TS_LOOKUP_SELECTED_MAX || cmd_ts_fail(args.x, REPLY_ERR_TS_SELECTED_LIMIT);
}

static bool parse_group(struct exec *x, int at, struct ts_lookup_request *r) {
    if (at + 4 != x->argc || !bytes_is_word(x->argv[at + 2], "reduce"))
        return cmd_ts_fail_arity(x);
    r->group_name = x->argv[at + 1];
    r->reducer = ts_aggregate_find(x->argv[at + 3]);
    if (r->reducer == TS_AGGREGATOR_NONE || r->reducer == TS_FIRST || r->reducer == TS_LAST ||
        r->reducer == TS_TWA)
        return cmd_ts_fail(x, REPLY_ERR_TS_REDUCER);
    if (r->query.is_reverse && r->query.aggregator_count != 0 && r->query.count_max != 0) {
        r->reversed_rows_max = r->query.count_max;
        r->query.count_max = UINT64_MAX;
        r->query.is_reverse = false;
    }
    return r->query.aggregator_count <= 1 || cmd_ts_fail(x, REPLY_ERR_TS_GROUP_AGGREGATORS);
}

/* TS.MRANGE from to [options] FILTER filter [filter ...] [GROUPBY name REDUCE reducer], and TS.MREVRANGE */
static bool parse_ranges(struct exec *x, struct ts_lookup_request *r) {
    r->kind = TS_LOOKUP_RANGES;
    struct cmd_ts_args all = {x, 3, x->argc};
    int filter_at = cmd_ts_find(all, "filter"), group_at = cmd_ts_find(all, "groupby");
    if (!cmd_ts_parse_query((struct cmd_ts_args){x, 1, filter_at != 0 ? filter_at : x->argc},
                            x->command->id == COMMAND_TS_MREVRANGE, &r->query))
        return false;
    if (filter_at == 0)
        return cmd_ts_fail(x, REPLY_ERR_TS_FILTER_MISSING);
    /* Unknown words are ignored, as in Redis 8.8, but this option of Redis 8.10 must not be. */
    if (cmd_ts_find((struct cmd_ts_args){x, 3, filter_at}, "excludeempty") != 0)
        return cmd_ts_fail(x, REPLY_ERR_TS_EXCLUDE_EMPTY);
    if (!parse_selection((struct cmd_ts_args){x, 3, filter_at}, r))
        return false;
    if (group_at != 0 && group_at < filter_at)
        return cmd_ts_fail(x, REPLY_ERR_TS_GROUP_PLACE);
    struct cmd_ts_args matchers = {x, filter_at + 1, group_at != 0 ? group_at : x->argc};
    if (matchers.begin == matchers.end)
        return cmd_ts_fail(x, REPLY_ERR_TS_FILTER_EMPTY);
    return parse_filter(matchers, r) && (group_at == 0 || parse_group(x, group_at, r));
}

/* TS.MGET [LATEST] [WITHLABELS | SELECTED_LABELS name ...] FILTER filter [filter ...] */
static bool parse_newest(struct exec *x, struct ts_lookup_request *r) {
    struct cmd_ts_args options = {x, 1, cmd_ts_find((struct cmd_ts_args){x, 1, x->argc}, "filter")};
    r->kind = TS_LOOKUP_NEWEST;
    r->query.is_latest = cmd_ts_find(options, "latest") != 0;
    return (options.end != 0 || cmd_ts_fail_arity(x)) && parse_selection(options, r) &&
           parse_filter((struct cmd_ts_args){x, options.end + 1, x->argc}, r);
}

/* TS.QUERYINDEX filter [filter ...] */
static bool parse_keys(struct exec *x, struct ts_lookup_request *r) {
    r->kind = TS_LOOKUP_KEYS;
    return parse_filter((struct cmd_ts_args){x, 1, x->argc}, r);
}

static bool parse(struct exec *x, struct ts_lookup_request *r) {
    if (x->command->id == COMMAND_TS_QUERYINDEX)
        return parse_keys(x, r);
    return x->command->id == COMMAND_TS_MGET ? parse_newest(x, r) : parse_ranges(x, r);
}

/* ---- struct exec_query_ops ---- */

struct label_query {
    struct ts_lookup_request request;
    uint64_t empty_values_max;
    struct ts_lookup *lookup;     /* NULL if the request is invalid */
    struct ts_exchange exchange;  /* has the matches from the end of the last pass until the report begins */
    struct cmd_ts_report *report; /* may be NULL */
};

static void query_free(void *query) {
    struct label_query *q = query;
    if (q->report != NULL)
        cmd_ts_report_free(q->report);
    if (q->lookup != NULL)
        ts_lookup_free(q->lookup);
    ts_exchange_deinit(&q->exchange);
    ts_filter_deinit(&q->request.filter);
    mem_free(q->request.query.times);
    mem_free(q);
}

static void *query_begin(struct exec *x, unsigned shard_count) {
    struct label_query *q = mem_zalloc(sizeof *q);
    if (!parse(x, &q->request)) {
        query_free(q);
        return NULL;
    }
    q->empty_values_max = cmd_ts_empty_values_max(x);
    q->lookup = ts_lookup_new(&q->request, shard_count);
    return q;
}

static bool query_step_shard(void *query, const struct exec_query_shard *shard, struct budget *budget) {
    return ts_lookup_step(((struct label_query *)query)->lookup, shard, budget);
}

static void query_save_entry(void *query, const struct exec_query_shard *shard, const struct entry *e) {
    ts_lookup_save(((struct label_query *)query)->lookup, shard, e);
}

static bool query_needs_listing(const void *query, unsigned index) {
    return ts_lookup_needs_listing(((const struct label_query *)query)->lookup, index);
}

static size_t query_shard_bytes(const void *query, unsigned index) {
    return ts_lookup_bytes(((const struct label_query *)query)->lookup, index);
}

static bool query_end_pass(void *query) {
    struct label_query *q = query;
    if (ts_lookup_end_pass(q->lookup))
        return true;
    ts_exchange_init(&q->exchange, &q->request, q->lookup);
    return false;
}

static bool query_step_export(void *query, struct buf *out, struct budget *budget) {
    return ts_exchange_export_step(&((struct label_query *)query)->exchange, out, budget);
}

static void query_add_exported(void *query, struct buf *exported) {
    ts_exchange_add(&((struct label_query *)query)->exchange, exported);
}

static size_t query_imported_bytes(const void *query) {
    return ((const struct label_query *)query)->exchange.imported_bytes;
}

static bool query_step_reply(void *query, struct resp_out *out, struct budget *budget, struct buf *why) {
    struct label_query *q = query;
    if (!ts_exchange_import_step(&q->exchange, budget))
        return false;
    if (q->exchange.error != NULL) {
        buf_put_bytes(why, reply_err_text(q->exchange.error));
        return true;
    }
    if (q->report == NULL)
        q->report = cmd_ts_report_new(&q->request, &q->exchange.matches, q->empty_values_max);
    return cmd_ts_report_step(q->report, out, budget, why);
}

/* The handler of all four commands. */
void cmd_ts_query(struct exec *x) {
    static const struct exec_query_ops ops = {
        .begin = query_begin,
        .step_shard = query_step_shard,
        .save_entry = query_save_entry,
        .needs_listing = query_needs_listing,
        .shard_bytes = query_shard_bytes,
        .end_pass = query_end_pass,
        .step_export = query_step_export,
        .add_exported = query_add_exported,
        .imported_bytes = query_imported_bytes,
        .step_reply = query_step_reply,
        .free = query_free,
    };
    exec_query_run(x, &ops);
}
