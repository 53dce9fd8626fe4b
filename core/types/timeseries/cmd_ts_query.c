/* cmd_ts_query.c: TS.QUERYINDEX, TS.MGET, TS.MRANGE and TS.MREVRANGE.
 *
 * They run with all shards stopped (TRAIT_FINDS_KEYS), and read each shard's index of the selected database. A query
 * is refused as a whole if it matches a key that the user may not read. */
#include "core/types/timeseries/cmd_ts.h"

#include "core/types/timeseries/ts_filter.h"

#include <math.h>
#include <stdlib.h>

enum { SELECTED_MAX = 50 };

struct match {
    const struct entry *entry;
    struct bytes group; /* the value of the label of GROUPBY; else empty */
};

struct lookup {
    struct exec *x;
    struct ts_query query;
    bool has_all_labels;
    const struct bytes *selected; /* the names after SELECTED_LABELS */
    size_t selected_count;
    struct bytes group_name;
    enum ts_aggregator reducer; /* TS_AGGREGATOR_NONE without GROUPBY */
    struct match *matches;      /* by group, then by key */
    size_t match_count;
    uint64_t empty_values_left;
};

/* ---- finding the series ---- */

static int compare_matches(const void *a, const void *b) {
    const struct match *x = a, *y = b;
    int order = bytes_compare(x->group, y->group);
    return order != 0 ? order : bytes_compare(entry_key(x->entry), entry_key(y->entry));
}

static const struct ts_labels *labels_of(const struct entry *e) {
    return ((const struct ts_series *)entry_object(e))->labels;
}

static bool find_group(const struct lookup *r, struct match *match) {
    const struct ts_labels *labels = labels_of(match->entry);
    for (size_t i = 0; i < ts_labels_count(labels); i++) {
        match->group = ts_labels_get(labels, i).value;
        if (bytes_equal(ts_labels_get(labels, i).name, r->group_name))
            return true;
    }
    return false;
}

static bool keep_matches(struct lookup *r, const struct entry *const *entries, size_t count) {
    struct exec *x = r->x;
    const struct engine_ops *ops = &x->engine->ops;
    r->matches = mem_alloc((count + 1) * sizeof *r->matches);
    for (size_t i = 0; i < count; i++) {
        struct match match = {.entry = entries[i]};
        if (entry_is_expired(match.entry, exec_local_ms(x->engine)))
            continue;
        if (ops->may_read_key != NULL && !ops->may_read_key(ops->ctx, x, entry_key(match.entry)))
            return cmd_ts_fail(x, REPLY_ERR_TS_NOPERM);
        if (r->reducer == TS_AGGREGATOR_NONE || find_group(r, &match))
            r->matches[r->match_count++] = match;
    }
    qsort(r->matches, r->match_count, sizeof *r->matches, compare_matches);
    return true;
}

static bool search(struct lookup *r, const struct ts_filter *filter) {
    struct exec *x = r->x;
    if (key_links_try(x, BYTES_NONE, false) != EXEC_REACH_HERE)
        return cmd_ts_fail(x, REPLY_ERR_TS_CLUSTER);
    struct buf entries = {0};
    for (unsigned i = 0; i < (x->engines != NULL ? x->engine->shard_count : 1); i++) {
        const struct engine *engine = x->engines != NULL ? x->engines[i] : x->engine;
        ts_filter_find(filter, engine_find_db(engine, x->db), engine->hash_seed, &entries);
    }
    bool is_allowed = keep_matches(r, (const void *)entries.ptr, entries.len / sizeof(struct entry *));
    buf_deinit(&entries);
    return is_allowed;
}

static bool parse_filter(struct cmd_ts_args args, struct ts_filter *filter) {
    enum reply_err error =
        ts_filter_parse(filter, args.x->argv + args.begin, (size_t)(args.end - args.begin));
    return error == REPLY_ERR_COUNT || cmd_ts_fail(args.x, error);
}

static void lookup_deinit(struct lookup *r, struct ts_filter *filter) {
    ts_filter_deinit(filter);
    mem_free(r->query.times);
    mem_free(r->matches);
}

static void open_match(const struct lookup *r, const struct match *match, struct key_view *kv_out) {
    bool exists = key_open_read(r->x, entry_key(match->entry), kv_out);
    must(exists);
}

/* TS.QUERYINDEX filter [filter ...] */
void cmd_ts_queryindex(struct exec *x) {
    struct lookup r = {.x = x};
    struct ts_filter filter = {0};
    if (parse_filter((struct cmd_ts_args){x, 1, x->argc}, &filter) && search(&r, &filter)) {
        resp_set(x->out, r.match_count);
        for (size_t i = 0; i < r.match_count; i++)
            resp_bulk(x->out, entry_key(r.matches[i].entry));
    }
    lookup_deinit(&r, &filter);
}

/* ---- labels in replies ---- */

static bool ends_selection(struct bytes arg) {
    static const char *const words[] = {"withlabels",      "aggregation", "count", "filter_by_ts",
                                        "filter_by_value", "groupby",     "reduce"};
    for (size_t i = 0; i < COUNT_OF(words); i++)
        if (bytes_is_word(arg, words[i]))
            return true;
    return false;
}

static bool parse_selection(struct cmd_ts_args args, struct lookup *r) {
    int at = cmd_ts_find(args, "selected_labels");
    r->has_all_labels = cmd_ts_find(args, "withlabels") != 0;
    if (at == 0)
        return true;
    if (r->has_all_labels)
        return cmd_ts_fail(r->x, REPLY_ERR_TS_SELECTED_BOTH);
    r->selected = r->x->argv + at + 1;
    while (++at < args.end && !ends_selection(r->x->argv[at]))
        r->selected_count++;
    if (r->selected_count == 0)
        return cmd_ts_fail(r->x, REPLY_ERR_TS_SELECTED_EMPTY);
    return r->selected_count <= SELECTED_MAX || cmd_ts_fail(r->x, REPLY_ERR_TS_SELECTED_LIMIT);
}

static void put_selected(struct resp_out *out, const struct ts_labels *labels, struct bytes name) {
    for (size_t i = 0; i < ts_labels_count(labels); i++) {
        struct ts_label label = ts_labels_get(labels, i);
        if (bytes_equal_nocase(label.name, name)) {
            cmd_ts_reply_item(out, label.name, 1);
            resp_bulk(out, label.value);
            return;
        }
    }
    cmd_ts_reply_item(out, name, 1);
    resp_null(out);
}

static void put_labels(const struct lookup *r, const struct ts_labels *labels) {
    if (r->has_all_labels) {
        cmd_ts_reply_labels(r->x->out, labels);
        return;
    }
    cmd_ts_reply_items(r->x->out, r->selected_count);
    for (size_t i = 0; i < r->selected_count; i++)
        put_selected(r->x->out, labels, r->selected[i]);
}

/* TS.MGET [LATEST] [WITHLABELS | SELECTED_LABELS name ...] FILTER filter [filter ...] */
void cmd_ts_mget(struct exec *x) {
    struct lookup r = {.x = x};
    struct ts_filter filter = {0};
    struct cmd_ts_args options = {x, 1, cmd_ts_find((struct cmd_ts_args){x, 1, x->argc}, "filter")};
    if ((options.end != 0 || cmd_ts_fail_arity(x)) && parse_selection(options, &r) &&
        parse_filter((struct cmd_ts_args){x, options.end + 1, x->argc}, &filter) && search(&r, &filter)) {
        bool is_latest = cmd_ts_find(options, "latest") != 0;
        cmd_ts_reply_items(x->out, r.match_count);
        for (const struct match *match = r.matches; match < r.matches + r.match_count; match++) {
            struct key_view kv;
            open_match(&r, match, &kv);
            cmd_ts_reply_item(x->out, kv.key, 2);
            put_labels(&r, labels_of(kv.entry));
            bool is_reached = cmd_ts_reply_last(&kv, is_latest);
            must(is_reached); /* all shards are stopped */
        }
    }
    lookup_deinit(&r, &filter);
}

/* ---- ranges ---- */

static void begin_range(struct lookup *r, const struct match *match, struct ts_range *range_out) {
    struct key_view kv;
    open_match(r, match, &kv);
    bool is_reached = cmd_ts_begin_range(&kv, &r->query, &r->empty_values_left, range_out);
    must(is_reached); /* all shards are stopped */
}

/* RESP3 only: the start of a map with one array. */
static void put_list_head(struct resp_out *out, const char *name, size_t count) {
    resp_map(out, 1);
    resp_bulk_cstr(out, name);
    resp_array(out, count);
}

static bool put_series(struct lookup *r, const struct match *match) {
    struct resp_out *out = r->x->out;
    struct ts_range range;
    begin_range(r, match, &range);
    cmd_ts_reply_item(out, entry_key(match->entry), out->proto >= 3 ? 3 : 2);
    put_labels(r, labels_of(match->entry));
    if (out->proto >= 3)
        put_list_head(out, "aggregators", r->query.aggregator_count);
    for (unsigned i = 0; out->proto >= 3 && i < r->query.aggregator_count; i++)
        resp_bulk_cstr(out, ts_aggregate_name(r->query.aggregators[i], false));
    return cmd_ts_reply_range(out, &range);
}

/* A group has its label, and two that RESP3 shows only on request. */
static void put_group_head(const struct lookup *r, const struct match *begin, const struct match *end) {
    struct resp_out *out = r->x->out;
    struct buf text = {0};
    buf_put_bytes(&text, r->group_name);
    buf_put_char(&text, '=');
    buf_put_bytes(&text, begin->group);
    cmd_ts_reply_item(out, buf_bytes(&text), out->proto >= 3 ? 4 : 2);
    text.len = 0;
    for (const struct match *match = begin; match < end; match++) {
        buf_put_bytes(&text, entry_key(match->entry));
        buf_put_char(&text, ',');
    }
    struct bytes reducer = bytes_cstr(ts_aggregate_name(r->reducer, false));
    const struct bytes strings[] = {r->group_name,
                                    begin->group,
                                    BYTES_LIT("__reducer__"),
                                    reducer,
                                    BYTES_LIT("__source__"),
                                    bytes_of(text.ptr, text.len - 1)};
    bool has_all = (out->proto < 3 || !r->has_all_labels) && ts_labels_fit(strings, COUNT_OF(strings) / 2);
    struct ts_labels *labels = ts_labels_new(strings, has_all ? COUNT_OF(strings) / 2 : 1);
    put_labels(r, labels);
    mem_free(labels);
    buf_deinit(&text);
    if (out->proto < 3)
        return;
    put_list_head(out, "reducers", 1);
    resp_bulk(out, reducer);
    put_list_head(out, "sources", (size_t)(end - begin));
    for (const struct match *match = begin; match < end; match++)
        resp_bulk(out, entry_key(match->entry));
}

/* A series of a group, and its next row. */
struct member {
    struct ts_sample next;
    struct ts_range *range; /* in one array, in the order of the keys */
};

/* Equal times are ordered by key, so that rounding does not depend on the heap. */
static bool precedes(const struct member *a, const struct member *b) {
    if (a->next.time == b->next.time)
        return a->range < b->range;
    return (a->next.time < b->next.time) != a->range->query->is_reverse;
}

static void sift_down(struct member *heap, size_t count, size_t at) {
    struct member moved = heap[at];
    for (size_t child; (child = 2 * at + 1) < count; at = child) {
        child += child + 1 < count && precedes(&heap[child + 1], &heap[child]);
        if (!precedes(&heap[child], &moved))
            break;
        heap[at] = heap[child];
    }
    heap[at] = moved;
}

/* False at the end of the series. Clears *is_complete if that is for lack of budget. */
static bool advance(struct member *member, bool *is_complete) {
    struct ts_row row;
    if (!ts_range_next(member->range, &row)) {
        *is_complete &= !member->range->is_over_budget;
        return false;
    }
    member->next = (struct ts_sample){row.time, row.values[0]};
    return true;
}

/* Merges the series as it reads them, so it holds one row of each. False if it is over budget. */
static bool put_group(struct lookup *r, const struct match *begin, const struct match *end) {
    struct resp_out *out = r->x->out;
    size_t total = (size_t)(end - begin), stride = ts_range_bytes(&r->query), count = 0, rows = 0;
    char *ranges = mem_alloc(total * stride);
    struct member *heap = mem_alloc(total * sizeof *heap);
    bool is_complete = true;
    for (size_t i = 0; i < total; i++) {
        heap[count].range = (void *)(ranges + i * stride);
        begin_range(r, begin + i, heap[count].range);
        count += advance(&heap[count], &is_complete);
    }
    for (size_t at = count / 2; at-- != 0;)
        sift_down(heap, count, at);
    put_group_head(r, begin, end);
    size_t mark = resp_defer(out);
    for (; is_complete && count != 0 && rows < r->query.count_max; rows++) {
        struct ts_state state = ts_aggregate_new(r->reducer);
        int64_t time = heap->next.time;
        while (count != 0 && heap->next.time == time) {
            ts_aggregate_add(&state, heap->next);
            if (!advance(heap, &is_complete))
                *heap = heap[--count];
            sift_down(heap, count, 0);
        }
        double value = r->reducer == TS_SUM && !state.has_samples ? NAN : ts_aggregate_result(&state);
        cmd_ts_reply_row(out, time, &value, 1);
    }
    resp_defer_array(out, mark, rows);
    for (size_t i = 0; i < total; i++)
        ts_range_deinit((void *)(ranges + i * stride));
    mem_free(heap);
    mem_free(ranges);
    return is_complete;
}

static bool put_ranges(struct lookup *r) {
    const struct match *end = r->matches + r->match_count;
    bool is_grouped = r->reducer != TS_AGGREGATOR_NONE;
    size_t count = 0;
    for (const struct match *match = r->matches; match < end; match++)
        count += !is_grouped || match == r->matches || !bytes_equal(match->group, match[-1].group);
    cmd_ts_reply_items(r->x->out, count);
    for (const struct match *match = r->matches, *next; match < end; match = next) {
        for (next = match + 1; is_grouped && next < end && bytes_equal(next->group, match->group);)
            next++;
        if (!(is_grouped ? put_group(r, match, next) : put_series(r, match)))
            return false;
    }
    return true;
}

static bool parse_group(struct lookup *r, int at) {
    const struct bytes *argv = r->x->argv;
    if (at + 4 != r->x->argc || !bytes_is_word(argv[at + 2], "reduce"))
        return cmd_ts_fail_arity(r->x);
    r->group_name = argv[at + 1];
    r->reducer = ts_aggregate_find(argv[at + 3]);
    if (r->reducer == TS_AGGREGATOR_NONE || r->reducer == TS_FIRST || r->reducer == TS_LAST ||
        r->reducer == TS_TWA)
        return cmd_ts_fail(r->x, REPLY_ERR_TS_REDUCER);
    return r->query.aggregator_count <= 1 || cmd_ts_fail(r->x, REPLY_ERR_TS_GROUP_AGGREGATORS);
}

static bool parse_ranges(struct lookup *r, bool is_reverse, struct ts_filter *filter) {
    struct exec *x = r->x;
    struct cmd_ts_args all = {x, 3, x->argc};
    int filter_at = cmd_ts_find(all, "filter"), group_at = cmd_ts_find(all, "groupby");
    if (!cmd_ts_parse_query((struct cmd_ts_args){x, 1, filter_at != 0 ? filter_at : x->argc}, is_reverse,
                            &r->query))
        return false;
    if (filter_at == 0)
        return cmd_ts_fail(x, REPLY_ERR_TS_FILTER_MISSING);
    if (!parse_selection((struct cmd_ts_args){x, 3, filter_at}, r))
        return false;
    if (group_at != 0 && group_at < filter_at)
        return cmd_ts_fail(x, REPLY_ERR_TS_GROUP_PLACE);
    struct cmd_ts_args matchers = {x, filter_at + 1, group_at != 0 ? group_at : x->argc};
    if (matchers.begin == matchers.end)
        return cmd_ts_fail(x, REPLY_ERR_TS_FILTER_EMPTY);
    return parse_filter(matchers, filter) && (group_at == 0 || parse_group(r, group_at));
}

static void reply_ranges(struct exec *x, bool is_reverse) {
    struct lookup r = {.x = x, .empty_values_left = (uint64_t)exec_work_max(x) / TS_EMPTY_VALUE_WORK};
    struct ts_filter filter = {0};
    size_t mark = resp_defer(x->out);
    if (parse_ranges(&r, is_reverse, &filter) && search(&r, &filter) && !put_ranges(&r)) {
        resp_undo(x->out, mark);
        resp_err(x->out, REPLY_ERR_TS_EMPTY_LIMIT);
    }
    lookup_deinit(&r, &filter);
}

/* TS.MRANGE from to [options] FILTER filter [filter ...] [GROUPBY name REDUCE reducer] */
void cmd_ts_mrange(struct exec *x) {
    reply_ranges(x, false);
}

/* TS.MREVRANGE from to [options] FILTER filter [filter ...] [GROUPBY name REDUCE reducer] */
void cmd_ts_mrevrange(struct exec *x) {
    reply_ranges(x, true);
}
