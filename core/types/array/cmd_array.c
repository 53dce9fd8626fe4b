/* cmd_array.c: the commands that read an array by index, and the shared helpers.
 *
 * The order of checks, which decides the error for a command with several faults, is that of Redis 8.8.
 *
 * A range includes both ends, and is read backwards if it starts at the greater index. Indexes from 2^63 on are
 * returned as big numbers. Unlike in Redis, a negative index such as -02 is an error, ARINFO describes the tree and not
 * slices, AROP reads all decimals as long doubles, and DUMP writes them as strings. */
#include "core/types/array/cmd_array.h"

#include "core/base/min_max.h"

#include "core/types/array/errors.def"

enum {
    PREFETCH_COUNT_MIN = 1024, /* a smaller array has only a few leaves */
};

/* ---- arguments ---- */

bool cmd_array_arg_index(struct exec *x, int i, uint64_t *index_out) {
    if (LIKELY(array_parse_index(x->argv[i], index_out) && *index_out <= SPARSE_ARRAY_INDEX_MAX))
        return true;
    resp_err(x->out, REPLY_ERR_ARRAY_INDEX);
    return false;
}

bool cmd_array_arg_limit(struct exec *x, int i, uint64_t *limit_out) {
    int64_t limit = 0;
    bool is_int = cmd_arg_int(x, i, &limit);
    if (is_int && limit <= 0)
        resp_err(x->out, REPLY_ERR_ARRAY_LIMIT);
    *limit_out = (uint64_t)limit;
    return is_int && limit > 0;
}

bool cmd_array_arg_indexes(struct exec *x, int step, struct cmd_array_indexes *indexes_out) {
    indexes_out->x = x;
    indexes_out->step = step;
    indexes_out->count = 0;
    for (int i = 2; i < x->argc; i += step, indexes_out->count++) {
        uint64_t index;
        if (!cmd_array_arg_index(x, i, &index))
            return false;
        if (indexes_out->count < CMD_ARRAY_ARGS_KEPT)
            indexes_out->kept[indexes_out->count] = index;
    }
    return true;
}

uint64_t cmd_array_index(const struct cmd_array_indexes *indexes, int nth) {
    uint64_t index;
    if (LIKELY(nth < CMD_ARRAY_ARGS_KEPT))
        return indexes->kept[nth];
    bool is_valid = array_parse_index(indexes->x->argv[2 + nth * indexes->step], &index);
    must(is_valid);
    return index;
}

void cmd_array_prefetch(const struct array *a, const struct cmd_array_indexes *indexes) {
    int count = MIN_OF(indexes->count, CMD_ARRAY_ARGS_KEPT);
    for (unsigned stage = 0; stage < SPARSE_ARRAY_PREFETCH_STAGES && a->elements.count > PREFETCH_COUNT_MIN;
         stage++)
        for (int i = 0; i < count; i++)
            sparse_array_prefetch(&a->elements, indexes->kept[i], stage);
}

/* ---- keys ---- */

const struct array *cmd_array_open_read(struct exec *x) {
    static const struct array empty = {0};
    struct key_view kv;
    if (!key_open_read(x, x->argv[1], &kv))
        return &empty;
    return key_check_type(&kv, VALUE_ARRAY) ? array_of(kv.entry) : NULL;
}

bool cmd_array_write_begin(struct exec *x, int first, int step, struct cmd_array_write *w_out) {
    struct cmd_array_write *w = w_out;
    bool exists = key_open_write(x, x->argv[1], &w->kv);
    if (!key_check_type(&w->kv, VALUE_ARRAY))
        return false;
    w->count = 0;
    w->cells = x->argc <= CMD_ARRAY_ARGS_KEPT ? w->kept : mem_alloc((size_t)x->argc * sizeof *w->cells);
    for (int i = first; i < x->argc; i += step) {
        uint64_t cell = array_cell_try_new(x->argv[i]);
        if (UNLIKELY(cell == ARRAY_CELL_EMPTY)) {
            cmd_array_write_cancel(w);
            cmd_reply_no_memory(x);
            return false;
        }
        w->cells[w->count++] = cell;
    }
    if (!exists)
        key_put(&w->kv, array_new(x->argv[1]));
    w->array = array_of(w->kv.entry);
    return true;
}

static void free_cell_list(struct cmd_array_write *w) {
    if (w->cells != w->kept)
        mem_free(w->cells);
}

void cmd_array_write_end(struct cmd_array_write *w) {
    free_cell_list(w);
    cmd_array_commit(&w->kv, w->count);
}

void cmd_array_write_cancel(struct cmd_array_write *w) {
    for (uint64_t i = 0; i < w->count; i++)
        array_cell_discard(w->cells[i]);
    free_cell_list(w);
}

void cmd_array_commit(struct key_view *kv, uint64_t changes) {
    if (kv->entry != NULL)
        key_swap(kv, kv->entry);
    effect_put_verbatim(kv);
    *effect_dirty_counter(kv) += changes - 1;
    exec_event(kv, EVENT_ARRAY, kv->x->command->name);
}

/* ---- replies ---- */

void cmd_array_reply_index(struct exec *x, uint64_t index) {
    char text[NUM_INT_TEXT_MAX];
    if (LIKELY(index <= INT64_MAX))
        resp_int(x->out, (int64_t)index);
    else
        resp_bignum(x->out, bytes_of(text, num_from_uint(text, index)));
}

void cmd_array_reply_cell(struct exec *x, uint64_t cell) {
    char scratch[ARRAY_CELL_TEXT_MAX];
    if (cell == ARRAY_CELL_EMPTY)
        resp_null(x->out);
    else
        resp_bulk(x->out, array_cell_text(cell, scratch));
}

void cmd_array_reply_positions(struct exec *x, const struct array *a, uint64_t from, uint64_t to) {
    struct sparse_array_iter it;
    uint64_t step = from <= to ? 1 : UINT64_MAX;
    sparse_array_iter_init(&it, &a->elements, NULL, from, to);
    for (; sparse_array_iter_next(&it); from += step) {
        for (; from != it.index; from += step)
            resp_null(x->out);
        cmd_array_reply_cell(x, it.cell);
    }
    for (; from != to + step; from += step)
        resp_null(x->out);
}

/* ---- commands ---- */

/* ARGET key index */
void cmd_arget(struct exec *x) {
    uint64_t index;
    const struct array *a = cmd_array_open_read(x);
    if (a != NULL && cmd_array_arg_index(x, 2, &index))
        cmd_array_reply_cell(x, sparse_array_find(&a->elements, index));
}

/* ARMGET key index [index ...] */
void cmd_armget(struct exec *x) {
    struct cmd_array_indexes indexes;
    const struct array *a = cmd_array_open_read(x);
    if (a == NULL || !cmd_array_arg_indexes(x, 1, &indexes))
        return;
    cmd_array_prefetch(a, &indexes);
    resp_array(x->out, (size_t)indexes.count);
    for (int i = 0; i < indexes.count; i++)
        cmd_array_reply_cell(x, sparse_array_find(&a->elements, cmd_array_index(&indexes, i)));
}

/* ARGETRANGE key start end */
void cmd_argetrange(struct exec *x) {
    uint64_t from, to;
    if (!cmd_array_arg_index(x, 2, &from) || !cmd_array_arg_index(x, 3, &to))
        return;
    const struct array *a = cmd_array_open_read(x);
    if (a == NULL)
        return;
    uint64_t count = (from <= to ? to - from : from - to) + 1;
    if (count > CMD_ARRAY_POSITIONS_MAX) {
        resp_errorf(x->out, "ERR range exceeds maximum of %d items", CMD_ARRAY_POSITIONS_MAX);
        return;
    }
    resp_array(x->out, count);
    cmd_array_reply_positions(x, a, from, to);
}

static bool parse_scan_limit(struct exec *x, uint64_t *limit_out) {
    *limit_out = UINT64_MAX;
    if (x->argc == 4)
        return true;
    if (x->argc == 6 && bytes_is_word(x->argv[4], "limit"))
        return cmd_array_arg_limit(x, 5, limit_out);
    if (x->argc == 6)
        resp_err(x->out, REPLY_ERR_SYNTAX);
    else
        cmd_reply_arity(x);
    return false;
}

/* ARSCAN key start end [LIMIT count] */
void cmd_arscan(struct exec *x) {
    uint64_t from, to, limit;
    if (!cmd_array_arg_index(x, 2, &from) || !cmd_array_arg_index(x, 3, &to) || !parse_scan_limit(x, &limit))
        return;
    const struct array *a = cmd_array_open_read(x);
    if (a == NULL)
        return;
    struct sparse_array_iter it;
    size_t mark = resp_defer(x->out);
    size_t count = 0;
    sparse_array_iter_init(&it, &a->elements, NULL, from, to);
    for (; count < limit && sparse_array_iter_next(&it); count++) {
        resp_array(x->out, 2);
        cmd_array_reply_index(x, it.index);
        cmd_array_reply_cell(x, it.cell);
    }
    resp_defer_array(x->out, mark, count);
}

/* ARLEN key */
void cmd_arlen(struct exec *x) {
    const struct array *a = cmd_array_open_read(x);
    if (a != NULL)
        cmd_array_reply_index(x, sparse_array_length(&a->elements));
}

/* ARCOUNT key */
void cmd_arcount(struct exec *x) {
    const struct array *a = cmd_array_open_read(x);
    if (a != NULL)
        cmd_array_reply_index(x, a->elements.count);
}

static void reply_count(struct exec *x, const char *name, uint64_t count) {
    resp_bulk_cstr(x->out, name);
    cmd_array_reply_index(x, count);
}

static void reply_average(struct exec *x, const char *name, uint64_t sum, uint64_t count) {
    resp_bulk_cstr(x->out, name);
    resp_double(x->out, count == 0 ? 0 : (double)sum / (double)count);
}

/* ARINFO key [FULL]. Leaves are reported as slices, and inner nodes as the directory. */
void cmd_arinfo(struct exec *x) {
    bool is_full = x->argc == 3 && bytes_is_word(x->argv[2], "full");
    if (x->argc > 2 && !is_full) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    const struct array *a = cmd_array_open_read(x);
    if (a == NULL)
        return;
    if (a->elements.count == 0) {
        resp_err(x->out, REPLY_ERR_NO_KEY);
        return;
    }
    struct sparse_array_stats stats = sparse_array_stats(&a->elements, is_full);
    resp_map(x->out, is_full ? 12 : 7);
    reply_count(x, "count", a->elements.count);
    reply_count(x, "len", sparse_array_length(&a->elements));
    reply_count(x, "next-insert-index", a->next == UINT64_MAX ? 0 : a->next);
    reply_count(x, "slices", stats.leaves);
    reply_count(x, "directory-size", stats.root_children);
    reply_count(x, "super-dir-entries", stats.inner_nodes > 1 ? stats.inner_nodes - 1 : 0);
    reply_count(x, "slice-size", ARRAY_LEAF_COUNT_MAX);
    if (!is_full)
        return;
    reply_count(x, "dense-slices", stats.dense_leaves);
    reply_count(x, "sparse-slices", stats.leaves - stats.dense_leaves);
    reply_average(x, "avg-dense-size", stats.dense_rows, stats.dense_leaves);
    reply_average(x, "avg-dense-fill", stats.dense_elements, stats.dense_rows);
    reply_average(x, "avg-sparse-size", stats.sparse_rows, stats.leaves - stats.dense_leaves);
}
