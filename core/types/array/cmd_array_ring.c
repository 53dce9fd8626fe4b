/* cmd_array_ring.c: the commands that use an array's insert position.
 *
 * The insert position is array.next. ARINSERT writes there and advances it without limit. ARRING advances it modulo a
 * size: `ARRING r 3 a b c d` leaves [d, b, c] with the insert position at 1, and `ARLASTITEMS r 2` returns c and d. */
#include "core/base/min_max.h"
#include "core/types/array/cmd_array.h"

#include "core/types/array/errors.def"

/* ARINSERT key value [value ...] */
void cmd_arinsert(struct exec *x) {
    struct cmd_array_write w;
    if (!cmd_array_write_begin(x, 2, 1, &w))
        return;
    struct array *a = w.array;
    if (w.count > UINT64_MAX - a->next) { /* never for a new array */
        cmd_array_write_cancel(&w);
        resp_err(x->out, REPLY_ERR_ARRAY_INSERT_OVERFLOW);
        return;
    }
    for (uint64_t i = 0; i < w.count; i++)
        sparse_array_put_cell(&a->elements, a->next++, w.cells[i]);
    cmd_array_reply_index(x, a->next - 1);
    cmd_array_write_end(&w);
}

/* ARRING key size value [value ...] */
void cmd_arring(struct exec *x) {
    struct cmd_array_write w;
    int64_t number;
    if (!cmd_arg_int_or(x, 2, &number, REPLY_ERR_ARRAY_SIZE))
        return;
    if (number <= 0) {
        resp_err(x->out, REPLY_ERR_ARRAY_SIZE_POSITIVE);
        return;
    }
    uint64_t size = (uint64_t)number;
    if (!cmd_array_write_begin(x, 3, 1, &w))
        return;
    struct array *a = w.array;
    if (UNLIKELY(array_needs_resize(a, size))) {
        lazyfree_put(&x->engine->lazyfree, array_resize(w.kv.entry, size));
        a = array_of(w.kv.entry);
    }
    for (uint64_t i = 0; i < w.count; i++) {
        if (a->next >= size)
            a->next %= size;
        sparse_array_put_cell(&a->elements, a->next++, w.cells[i]);
    }
    cmd_array_reply_index(x, a->next - 1);
    cmd_array_write_end(&w);
}

/* ARNEXT key */
void cmd_arnext(struct exec *x) {
    const struct array *a = cmd_array_open_read(x);
    if (a != NULL && a->next == UINT64_MAX)
        resp_null(x->out);
    else if (a != NULL)
        cmd_array_reply_index(x, a->next);
}

/* ARSEEK key index */
void cmd_arseek(struct exec *x) {
    struct key_view kv;
    uint64_t next;
    if (!array_parse_index(x->argv[2], &next)) {
        resp_err(x->out, REPLY_ERR_ARRAY_INDEX);
        return;
    }
    bool exists = key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_ARRAY))
        return;
    if (exists) {
        array_of(kv.entry)->next = next;
        cmd_array_commit(&kv, 1);
    }
    resp_int(x->out, exists);
}

/* Replies with the `count` positions before the insert position, continuing at the end of the array after index 0. */
static void reply_recent(struct exec *x, const struct array *a, uint64_t count, bool is_newest_first) {
    uint64_t length = sparse_array_length(&a->elements);
    uint64_t end = a->next == 0 ? length : MIN_OF(a->next, length);
    uint64_t wrapped = count > end ? count - end : 0;
    uint64_t oldest = end - (count - wrapped);
    if (is_newest_first)
        cmd_array_reply_positions(x, a, end - 1, oldest);
    if (wrapped != 0 && is_newest_first)
        cmd_array_reply_positions(x, a, length - 1, length - wrapped);
    else if (wrapped != 0)
        cmd_array_reply_positions(x, a, length - wrapped, length - 1);
    if (!is_newest_first)
        cmd_array_reply_positions(x, a, oldest, end - 1);
}

/* ARLASTITEMS key count [REV] */
void cmd_arlastitems(struct exec *x) {
    int64_t wanted;
    if (!cmd_arg_int_or(x, 2, &wanted, REPLY_ERR_ARRAY_COUNT))
        return;
    if (wanted <= 0) {
        resp_array(x->out, 0);
        return;
    }
    if (x->argc > 4) {
        cmd_reply_arity(x);
        return;
    }
    if (x->argc == 4 && !bytes_is_word(x->argv[3], "rev")) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    const struct array *a = cmd_array_open_read(x);
    if (a == NULL)
        return;
    uint64_t count = MIN_OF((uint64_t)wanted, sparse_array_length(&a->elements));
    if (count > MAX_OF(a->elements.count, CMD_ARRAY_POSITIONS_MAX)) {
        resp_errorf(x->out, "ERR count exceeds maximum of %d items", CMD_ARRAY_POSITIONS_MAX);
        return;
    }
    resp_array(x->out, count);
    if (count != 0)
        reply_recent(x, a, count, x->argc == 4);
}
