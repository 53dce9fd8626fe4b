/* cmd_ts_report.c: sorts the matches of a label query and writes its reply.
 *
 * The reply may be very large, so the work must be able to pause anywhere. It is a state machine whose phases each do
 * one small piece of work and return the next phase.
 *
 *   SORT -> COUNT -> ITEM -+-------------------------------------------------------+-> CLOSE -> ITEM ... -> DONE
 *                          +-> ROWS -----------------------------------------------+
 *                          +-> OPEN -> SOURCES -> TIME <-> REDUCE <-> REFILL ------+
 *                                                  +-> REVERSE --------------------+
 *
 * An *item* of the reply is one series, or with GROUPBY one group. Its matches are freed as soon as it is written. The
 * text of a long reply moves into blobs (reference-counted blocks) as it grows, so that no step has to copy all of it,
 * not even the last.
 *
 *   I1  Each element of `matches` is NULL or owned, and no match occurs twice. So a report can be freed any time.
 *
 * TS.MREVRANGE with GROUPBY aggregates forwards, so empty buckets that are older than its COUNT rows may count towards
 * their limit. */
#include "core/types/timeseries/cmd_ts_report.h"

#include "core/base/min_max.h"
#include "core/types/timeseries/cmd_ts.h"
#include "core/types/timeseries/ts_merge.h"

#include "core/types/timeseries/errors.def"

#include <math.h>

enum { COMPARE_WORK = 40, ITEM_WORK = 200, VALUE_WORK = 80, REDUCE_WORK = 40, REPLY_BYTES_PER_WORK = 4 };

enum {
    BLOB_BYTES = 256 << 10,   /* the text moves into a blob when it has this size */
    BLOB_BYTES_MIN = 4 << 10, /* the smaller size that applies before a long list of rows */
    FEW_ROWS_BYTES = 2 << 10, /* a smaller range copy rarely has rows for a whole blob */
};

enum { HELD_BLOCK_ROWS = 1024, ROW_TEXT_BYTES_MIN = 12 };

enum phase {
    PHASE_SORT,
    PHASE_COUNT,   /* removes repeated keys, and counts the items */
    PHASE_ITEM,    /* begins the next item */
    PHASE_ROWS,    /* writes the rows of one series */
    PHASE_OPEN,    /* finds the series of a group, and reads the first row of each */
    PHASE_SOURCES, /* lists the keys of the group's series */
    PHASE_TIME,    /* begins a row of the group */
    PHASE_REDUCE,  /* adds one series' value to the group's row */
    PHASE_REFILL,  /* reads the next row of the series that was just reduced */
    PHASE_REVERSE, /* writes the held rows of the group, the newest first */
    PHASE_CLOSE,   /* frees the item's matches */
    PHASE_DONE,
    PHASE_FAILED, /* too many empty buckets */
};

/* A bottom-up merge sort. A pass merges runs of `width` from `matches` into `sorted`. */
struct sort {
    struct ts_match **sorted;
    size_t width;
    size_t left, right; /* the next match of each run */
    size_t left_end, right_end;
};

struct cmd_ts_report {
    const struct ts_lookup_request *request;
    enum phase phase;
    struct ts_match **matches; /* I1; by group, then by key, once they are sorted */
    size_t match_count;
    struct sort sort;
    size_t at;          /* the next match of the phase */
    size_t begin, end;  /* the matches of the item; in PHASE_COUNT, `end` is the number that are kept */
    size_t *group_ends; /* with GROUPBY: the `end` of each item */
    size_t item_count, item;
    uint64_t empty_values_left;

    size_t rows_at; /* the offset in the reply at which the number of rows belongs */
    uint64_t row_count;
    size_t plain_at; /* the offset from which the reply has no blobs */

    /* The state of the current group, with GROUPBY. */
    struct ts_merge merge;
    struct buf source_keys; /* joined by commas */
    struct ts_state state;
    int64_t time;
    /* With reversed_rows_max: the group's rows so far, in blocks of HELD_BLOCK_ROWS. Blocks that are too old for COUNT
     * are dropped. */
    struct DYNARRAY(struct ts_sample *) held;
    size_t held_count;

    /* Valid during a step. */
    struct resp_out *out;
    struct budget *budget;
};

struct cmd_ts_report *cmd_ts_report_new(const struct ts_lookup_request *request, struct ts_matches *matches,
                                        uint64_t empty_values_max) {
    struct cmd_ts_report *r = mem_zalloc(sizeof *r);
    r->request = request;
    r->matches = matches->items;
    r->match_count = matches->count;
    *matches = (struct ts_matches){0};
    r->sort = (struct sort){.sorted = mem_alloc(r->match_count * sizeof *r->matches + 1), .width = 1};
    if (request->reducer != TS_AGGREGATOR_NONE)
        r->group_ends = mem_alloc((r->match_count + 1) * sizeof(size_t));
    r->empty_values_left = empty_values_max;
    return r;
}

static void drop_held_rows(struct cmd_ts_report *r) {
    while (r->held.count != 0)
        mem_free(DYNARRAY_POP(&r->held));
    DYNARRAY_DEINIT(&r->held);
    r->held_count = 0;
}

void cmd_ts_report_free(struct cmd_ts_report *r) {
    for (size_t i = r->begin; i < r->match_count; i++)
        ts_lookup_free_match(r->matches[i]);
    drop_held_rows(r);
    mem_free(r->matches);
    mem_free(r->sort.sorted);
    mem_free(r->group_ends);
    ts_merge_deinit(&r->merge);
    buf_deinit(&r->source_keys);
    mem_free(r);
}

/* ---- ordering the matches ---- */

static int compare_matches(const struct ts_match *a, const struct ts_match *b) {
    int order = bytes_compare(a->group, b->group);
    return order != 0 ? order : bytes_compare(a->key, b->key);
}

static enum phase sort_one(struct cmd_ts_report *r) {
    struct sort *s = &r->sort;
    size_t count = r->match_count;
    if (s->width >= count)
        return PHASE_COUNT;
    if (r->at == s->right_end) {
        s->left = r->at;
        s->right = s->left_end = s->left + MIN_OF(s->width, count - s->left);
        s->right_end = s->right + MIN_OF(s->width, count - s->right);
    }
    bool takes_left =
        s->left != s->left_end &&
        (s->right == s->right_end || compare_matches(r->matches[s->left], r->matches[s->right]) <= 0);
    s->sorted[r->at++] = r->matches[takes_left ? s->left++ : s->right++];
    budget_charge(r->budget, COMPARE_WORK);
    if (r->at == count) {
        struct ts_match **sorted = s->sorted;
        *s = (struct sort){.sorted = r->matches, .width = 2 * s->width};
        r->matches = sorted;
        r->at = 0;
    }
    return PHASE_SORT;
}

static enum phase count_one(struct cmd_ts_report *r) {
    if (r->at == r->match_count) {
        if (r->request->kind == TS_LOOKUP_KEYS)
            resp_set(r->out, r->item_count);
        else
            cmd_ts_reply_items(r->out, r->item_count);
        r->match_count = r->end;
        r->end = 0;
        r->plain_at = resp_defer(r->out);
        return PHASE_ITEM;
    }
    struct ts_match *match = r->matches[r->at], *previous = r->end != 0 ? r->matches[r->end - 1] : NULL;
    r->matches[r->at++] = NULL; /* I1 */
    budget_charge(r->budget, COMPARE_WORK);
    if (previous != NULL && compare_matches(previous, match) == 0) {
        ts_lookup_free_match(match);
        return PHASE_COUNT;
    }
    r->matches[r->end++] = match;
    r->item_count += r->group_ends == NULL || previous == NULL || !bytes_equal(previous->group, match->group);
    if (r->group_ends != NULL)
        r->group_ends[r->item_count - 1] = r->end;
    return PHASE_COUNT;
}

/* ---- the text ---- */

/* Moves the text that has been written since the last move into a blob, if there is at least `bytes_min` of it. */
static void move_to_blob(struct cmd_ts_report *r, size_t bytes_min) {
    struct resp_out *out = r->out;
    size_t bytes = out->buf->len - r->plain_at;
    if (LIKELY(bytes < bytes_min) || out->client == NULL || !out->client->takes_blobs)
        return;
    buf_move_to_blob(out->buf, r->plain_at);
    r->plain_at = out->buf->len;
    if (out->buf->refs->bytes >= resp_bytes_left(out)) /* the writers count only the text */
        resp_drop(out, 1);
    budget_charge(r->budget, (int64_t)bytes / REPLY_BYTES_PER_WORK);
}

static void put_bulk(struct cmd_ts_report *r, struct bytes text) {
    resp_bulk(r->out, text);
    budget_charge(r->budget, VALUE_WORK + (int64_t)text.len / REPLY_BYTES_PER_WORK);
}

static void put_labels(const struct cmd_ts_report *r, const struct ts_labels *labels) {
    const struct ts_lookup_request *request = r->request;
    if (request->has_all_labels) {
        cmd_ts_reply_labels(r->out, labels);
        return;
    }
    cmd_ts_reply_items(r->out, request->selected_count);
    for (size_t i = 0; i < request->selected_count; i++) {
        struct ts_label label;
        bool exists = ts_labels_find_nocase(labels, request->selected[i], &label);
        cmd_ts_reply_item(r->out, exists ? label.name : request->selected[i], 1);
        if (exists)
            resp_bulk(r->out, label.value);
        else
            resp_null(r->out);
    }
}

/* Begins an item with its name and labels. In RESP2 one more field follows, and in RESP3 `resp3_fields` do. */
static void put_head(struct cmd_ts_report *r, struct bytes name, const struct ts_labels *labels,
                     size_t resp3_fields) {
    size_t before = r->out->buf->len;
    cmd_ts_reply_item(r->out, name, 1 + (r->out->proto >= 3 ? resp3_fields : 1));
    put_labels(r, labels);
    budget_charge(r->budget, ITEM_WORK + (int64_t)(r->out->buf->len - before));
}

/* RESP3 only: the start of a map with one array. */
static void put_list_head(struct resp_out *out, const char *name, size_t count) {
    resp_map(out, 1);
    resp_bulk_cstr(out, name);
    resp_array(out, count);
}

/* Notes where the number of rows will be inserted later. No blob may contain text from both sides of that offset, so
 * the text so far moves to a blob now if many rows may follow. */
static void begin_rows(struct cmd_ts_report *r) {
    if (r->end - r->begin > 1 || ts_range_copy_bytes(r->matches[r->begin]->range_copy) > FEW_ROWS_BYTES)
        move_to_blob(r, BLOB_BYTES_MIN);
    r->rows_at = resp_defer(r->out);
    r->row_count = 0;
}

static void reply_row(struct cmd_ts_report *r, int64_t time, const double *values, unsigned count) {
    cmd_ts_reply_row(r->out, time, values, count);
    r->row_count++;
    budget_charge(r->budget, (int64_t)count * VALUE_WORK);
    size_t from = MAX_OF(r->plain_at, r->rows_at);
    if (LIKELY(r->out->buf->len - from < BLOB_BYTES))
        return;
    r->plain_at = from;
    move_to_blob(r, BLOB_BYTES);
}

static enum phase end_rows(struct cmd_ts_report *r) {
    size_t before = r->out->buf->len;
    resp_defer_array(r->out, r->rows_at, r->row_count);
    r->plain_at += r->plain_at > r->rows_at ? r->out->buf->len - before : 0;
    return PHASE_CLOSE;
}

/* ---- one series ---- */

static enum phase begin_series(struct cmd_ts_report *r, const struct ts_match *match) {
    const struct ts_query *query = &r->request->query;
    switch (r->request->kind) {
    case TS_LOOKUP_KEYS: put_bulk(r, match->key); return PHASE_CLOSE;
    case TS_LOOKUP_NEWEST:
        put_head(r, match->key, match->labels, 1);
        cmd_ts_reply_sample(r->out, match->newest);
        return PHASE_CLOSE;
    case TS_LOOKUP_RANGES: break;
    }
    put_head(r, match->key, match->labels, 2);
    if (r->out->proto >= 3)
        put_list_head(r->out, "aggregators", query->aggregator_count);
    for (unsigned i = 0; r->out->proto >= 3 && i < query->aggregator_count; i++)
        resp_bulk_cstr(r->out, ts_aggregate_name(query->aggregators[i], false));
    begin_rows(r);
    return PHASE_ROWS;
}

static enum ts_step read_row(struct cmd_ts_report *r, size_t match, struct ts_row *row_out) {
    return ts_range_copy_next(r->matches[match]->range_copy, &r->request->query, &r->empty_values_left,
                              r->budget, row_out);
}

static enum phase put_series_row(struct cmd_ts_report *r) {
    struct ts_row row;
    switch (read_row(r, r->begin, &row)) {
    case TS_STEP_ITEM: reply_row(r, row.time, row.values, ts_range_width(&r->request->query)); break;
    case TS_STEP_PAUSED: break;
    case TS_STEP_END: return end_rows(r);
    case TS_STEP_REFUSED: return PHASE_FAILED;
    }
    return PHASE_ROWS;
}

/* ---- one group ---- */

/* Puts the next row of the series at r->at into the merge, if it has one. */
static enum ts_step refill(struct cmd_ts_report *r) {
    struct ts_row row;
    enum ts_step step = read_row(r, r->at, &row);
    if (step == TS_STEP_ITEM)
        ts_merge_add(&r->merge, (struct ts_merge_item){{row.time, row.values[0]}, r->at});
    return step;
}

/* Begins the item of a group. Its labels are the GROUPBY label and, on request, __reducer__ and __source__. RESP3 has
 * separate fields for those two, so it shows them as labels only with SELECTED_LABELS. */
static void put_group_head(struct cmd_ts_report *r) {
    const struct ts_lookup_request *request = r->request;
    struct bytes group = r->matches[r->begin]->group;
    struct bytes reducer = bytes_cstr(ts_aggregate_name(request->reducer, false));
    struct bytes sources = bytes_of(r->source_keys.ptr, r->source_keys.len - 1);
    const struct bytes strings[] = {request->group_name,     group,  BYTES_LIT("__reducer__"), reducer,
                                    BYTES_LIT("__source__"), sources};
    bool shows_all = request->has_all_labels ? r->out->proto < 3 : request->selected_count != 0;
    bool has_all = shows_all && ts_labels_fit(strings, COUNT_OF(strings) / 2);
    struct ts_labels *labels = ts_labels_new(strings, has_all ? COUNT_OF(strings) / 2 : 1);
    struct buf name = {0};
    buf_put_bytes(&name, request->group_name);
    buf_put_char(&name, '=');
    buf_put_bytes(&name, group);
    put_head(r, buf_bytes(&name), labels, 3);
    buf_deinit(&name);
    mem_free(labels);
    if (r->out->proto < 3)
        return;
    put_list_head(r->out, "reducers", 1);
    resp_bulk(r->out, reducer);
    put_list_head(r->out, "sources", r->end - r->begin);
}

static enum phase open_member(struct cmd_ts_report *r) {
    enum ts_step step = refill(r);
    if (step == TS_STEP_PAUSED || step == TS_STEP_REFUSED)
        return step == TS_STEP_PAUSED ? PHASE_OPEN : PHASE_FAILED;
    buf_put_bytes(&r->source_keys, r->matches[r->at]->key);
    buf_put_char(&r->source_keys, ',');
    budget_charge(r->budget, ITEM_WORK);
    if (++r->at != r->end)
        return PHASE_OPEN;
    put_group_head(r);
    r->at = r->out->proto >= 3 ? r->begin : r->end;
    return PHASE_SOURCES;
}

static enum phase put_source(struct cmd_ts_report *r) {
    if (r->at == r->end) {
        begin_rows(r);
        return PHASE_TIME;
    }
    put_bulk(r, r->matches[r->at++]->key);
    move_to_blob(r, BLOB_BYTES);
    return PHASE_SOURCES;
}

/* Held rows count towards the output limit like the text that they will become. */
static void hold_row(struct cmd_ts_report *r, struct ts_sample row) {
    uint64_t rows_max = r->request->reversed_rows_max;
    if (r->held_count % HELD_BLOCK_ROWS == 0) {
        if (r->held_count != 0 && r->held_count - HELD_BLOCK_ROWS >= rows_max) {
            mem_free(r->held.items[0]);
            DYNARRAY_DROP_FRONT(&r->held, 1);
            r->held_count -= HELD_BLOCK_ROWS;
        }
        if (MIN_OF(r->held_count, rows_max) * ROW_TEXT_BYTES_MIN > resp_bytes_left(r->out))
            resp_drop(r->out, 1);
        DYNARRAY_PUSH(&r->held, mem_alloc(HELD_BLOCK_ROWS * sizeof row));
    }
    DYNARRAY_LAST(&r->held)[r->held_count++ % HELD_BLOCK_ROWS] = row;
}

static enum phase put_held_row(struct cmd_ts_report *r) {
    if (r->held_count == 0 || r->row_count == r->request->reversed_rows_max) {
        drop_held_rows(r);
        return end_rows(r);
    }
    struct ts_sample row = DYNARRAY_LAST(&r->held)[--r->held_count % HELD_BLOCK_ROWS];
    if (r->held_count % HELD_BLOCK_ROWS == 0)
        mem_free(DYNARRAY_POP(&r->held));
    reply_row(r, row.time, &row.value, 1);
    return PHASE_REVERSE;
}

static enum phase begin_time(struct cmd_ts_report *r) {
    if (r->row_count == r->request->query.count_max || !ts_merge_advance(&r->merge, &r->time)) {
        ts_merge_deinit(&r->merge);
        return r->held_count != 0 ? PHASE_REVERSE : end_rows(r);
    }
    r->state = ts_aggregate_new(r->request->reducer);
    return PHASE_REDUCE;
}

static enum phase refill_member(struct cmd_ts_report *r) {
    enum ts_step step = refill(r);
    return step == TS_STEP_PAUSED ? PHASE_REFILL : step == TS_STEP_REFUSED ? PHASE_FAILED : PHASE_REDUCE;
}

static enum phase reduce_members(struct cmd_ts_report *r) {
    for (struct ts_merge_item item; ts_merge_take(&r->merge, &item);) {
        ts_aggregate_add(&r->state, item.sample);
        r->at = item.series;
        enum phase next = refill_member(r);
        if (!budget_spend(r->budget, REDUCE_WORK) || next != PHASE_REDUCE)
            return next;
    }
    bool is_missing = r->request->reducer == TS_SUM && !r->state.has_samples;
    double value = is_missing ? NAN : ts_aggregate_result(&r->state);
    if (r->request->reversed_rows_max != 0)
        hold_row(r, (struct ts_sample){r->time, value});
    else
        reply_row(r, r->time, &value, 1);
    return PHASE_TIME;
}

/* ---- the items ---- */

static enum phase begin_item(struct cmd_ts_report *r) {
    if (r->item == r->item_count)
        return PHASE_DONE;
    move_to_blob(r, BLOB_BYTES);
    r->end = r->group_ends != NULL ? r->group_ends[r->item] : r->begin + 1;
    r->item++;
    if (r->group_ends == NULL)
        return begin_series(r, r->matches[r->begin]);
    ts_merge_init(&r->merge, r->end - r->begin, r->request->query.is_reverse);
    r->source_keys.len = 0;
    r->at = r->begin;
    return PHASE_OPEN;
}

static enum phase close_match(struct cmd_ts_report *r) {
    struct ts_match *match = r->matches[r->begin];
    size_t bytes = match->range_copy != NULL ? ts_range_copy_bytes(match->range_copy) : 0;
    budget_charge(r->budget, BUDGET_BLOCK_WORK * (int64_t)(1 + bytes / 1024));
    ts_lookup_free_match(match);
    r->matches[r->begin++] = NULL; /* I1 */
    return r->begin == r->end ? PHASE_ITEM : PHASE_CLOSE;
}

bool cmd_ts_report_step(struct cmd_ts_report *r, struct resp_out *out, struct budget *budget,
                        struct buf *why) {
    static enum phase (*const phases[])(struct cmd_ts_report *) = {
        [PHASE_SORT] = sort_one,        [PHASE_COUNT] = count_one,       [PHASE_ITEM] = begin_item,
        [PHASE_ROWS] = put_series_row,  [PHASE_OPEN] = open_member,      [PHASE_SOURCES] = put_source,
        [PHASE_TIME] = begin_time,      [PHASE_REDUCE] = reduce_members, [PHASE_REFILL] = refill_member,
        [PHASE_REVERSE] = put_held_row, [PHASE_CLOSE] = close_match,
    };
    r->out = out;
    r->budget = budget;
    while (r->phase < PHASE_DONE && !resp_is_dropped(out)) {
        if (!budget_has_left(budget))
            return false;
        r->phase = phases[r->phase](r);
    }
    if (r->phase == PHASE_FAILED)
        buf_put_bytes(why, reply_err_text(REPLY_ERR_TS_EMPTY_LIMIT));
    return true;
}
