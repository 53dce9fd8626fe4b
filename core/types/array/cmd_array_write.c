/* cmd_array_write.c: the commands that set and delete elements by index.
 *
 * An array's key is deleted with its last element.
 *
 * All writes to an array, also those of cmd_array_ring.c, are deterministic, and so are propagated verbatim. */
#include "core/base/min_max.h"
#include "core/types/array/cmd_array.h"

#include "core/types/array/errors.def"

/* ARSET key index value [value ...] */
void cmd_arset(struct exec *x) {
    struct cmd_array_write w;
    uint64_t index;
    if (!cmd_array_arg_index(x, 2, &index))
        return;
    if ((uint64_t)x->argc - 3 > UINT64_MAX - index) {
        resp_err(x->out, REPLY_ERR_ARRAY_OVERFLOW);
        return;
    }
    if (!cmd_array_write_begin(x, 3, 1, &w))
        return;
    int64_t added = 0;
    for (uint64_t i = 0; i < w.count; i++)
        added += sparse_array_put_cell(&w.array->elements, index + i, w.cells[i]);
    cmd_array_write_end(&w);
    resp_int(x->out, added);
}

static bool check_pairs(struct exec *x) {
    if (x->argc % 2 != 0)
        cmd_reply_arity(x);
    return x->argc % 2 == 0;
}

/* ARMSET key index value [index value ...] */
void cmd_armset(struct exec *x) {
    struct cmd_array_write w;
    struct cmd_array_indexes indexes;
    if (!check_pairs(x) || !cmd_array_arg_indexes(x, 2, &indexes))
        return;
    if (!cmd_array_write_begin(x, 3, 2, &w))
        return;
    cmd_array_prefetch(w.array, &indexes);
    int64_t added = 0;
    for (int i = 0; i < indexes.count; i++)
        added += sparse_array_put_cell(&w.array->elements, cmd_array_index(&indexes, i), w.cells[i]);
    cmd_array_write_end(&w);
    resp_int(x->out, added);
}

static bool covers_all(const struct sparse_array *elements, uint64_t low, uint64_t high) {
    struct sparse_array_iter it;
    if (high - low < elements->count - 1 || high < sparse_array_length(elements) - 1)
        return false;
    sparse_array_iter_init(&it, elements, NULL, 0, high);
    return sparse_array_iter_next(&it) && it.index >= low;
}

/* Runs ARDEL (`step` is 1) or ARDELRANGE (`step` is 2). A range that covers all elements deletes the key instead of the
 * elements one by one, so that a large array can be freed lazily. */
static void delete_ranges(struct exec *x, int step) {
    struct key_view kv;
    struct cmd_array_indexes indexes;
    if (!cmd_array_arg_indexes(x, 1, &indexes))
        return;
    (void)key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_ARRAY))
        return;
    uint64_t deleted = 0;
    for (int i = 0; i < indexes.count && kv.entry != NULL; i += step) {
        struct sparse_array *elements = &array_of(kv.entry)->elements;
        uint64_t from = cmd_array_index(&indexes, i);
        uint64_t to = cmd_array_index(&indexes, i + step - 1);
        uint64_t low = MIN_OF(from, to);
        uint64_t high = MAX_OF(to, from);
        if (!covers_all(elements, low, high)) {
            deleted += sparse_array_remove(elements, low, high);
            continue;
        }
        deleted += elements->count;
        key_swap(&kv, kv.entry);
        key_delete(&kv);
    }
    if (deleted != 0)
        cmd_array_commit(&kv, deleted);
    if (deleted != 0 && kv.entry == NULL)
        exec_event(&kv, EVENT_GENERIC, "del");
    resp_int(x->out, (int64_t)deleted);
}

/* ARDEL key index [index ...] */
void cmd_ardel(struct exec *x) {
    delete_ranges(x, 1);
}

/* ARDELRANGE key start end [start end ...] */
void cmd_ardelrange(struct exec *x) {
    if (check_pairs(x))
        delete_ranges(x, 2);
}
