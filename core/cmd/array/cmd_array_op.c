/* cmd_array_op.c: AROP, which aggregates a range. Elements that an operation cannot use are skipped. */
#include "core/cmd/array/cmd_array.h"

#include <math.h>
#include <stdio.h>

enum operation { OP_SUM, OP_MIN, OP_MAX, OP_AND, OP_OR, OP_XOR, OP_MATCH, OP_USED };

static void reply_number(struct exec *x, long double number) {
    char text[64];
    if (isnan(number))
        resp_bulk_cstr(x->out, "nan");
    else if (number != 0 && fabsl(number) < 1e17L && number == (long double)(int64_t)number)
        resp_bulk_int(x->out, (int64_t)number); /* the same text, much faster */
    else
        resp_bulk(x->out, bytes_of(text, (size_t)snprintf(text, sizeof text, "%.17Lg", number)));
}

/* The next element that is a number. */
static inline bool next_number(struct sparse_array_iter *it, long double *number_out) {
    while (sparse_array_iter_next(it)) {
        int64_t integer;
        long double parsed;
        if (array_cell_is_int(it->cell, &integer)) {
            *number_out = (long double)integer;
            return true;
        }
        if (array_cell_number(it->cell, &parsed)) {
            *number_out = parsed;
            return true;
        }
    }
    *number_out = 0;
    return false;
}

static void reply_arithmetic(struct exec *x, struct sparse_array_iter *it, enum operation op) {
    long double result, number;
    if (!next_number(it, &result)) {
        resp_null(x->out);
        return;
    }
    while (next_number(it, &number)) {
        if (op == OP_SUM)
            result += number;
        else if (op == OP_MIN ? number < result : number > result)
            result = number;
    }
    reply_number(x, result);
}

/* The whole part of a number, if that has 64 bits. */
static bool whole_part(uint64_t cell, int64_t *value_out) {
    long double number;
    if (array_cell_is_int(cell, value_out))
        return true;
    if (!array_cell_number(cell, &number) || number < (long double)INT64_MIN ||
        number > (long double)INT64_MAX)
        return false;
    *value_out = (int64_t)number;
    return true;
}

static void reply_bitwise(struct exec *x, struct sparse_array_iter *it, enum operation op) {
    int64_t result = op == OP_AND ? -1 : 0;
    bool has_result = false;
    while (sparse_array_iter_next(it)) {
        int64_t value;
        if (!whole_part(it->cell, &value))
            continue;
        result = op == OP_AND ? result & value : op == OP_OR ? result | value : result ^ value;
        has_result = true;
    }
    if (has_result)
        resp_int(x->out, result);
    else
        resp_null(x->out);
}

static void reply_count(struct exec *x, struct sparse_array_iter *it, enum operation op) {
    char scratch[ARRAY_CELL_TEXT_MAX];
    int64_t count = 0;
    while (sparse_array_iter_next(it))
        count += op == OP_USED || bytes_equal(array_cell_text(it->cell, scratch), x->argv[5]);
    resp_int(x->out, count);
}

/* AROP key start end SUM | MIN | MAX | AND | OR | XOR | MATCH value | USED */
void cmd_arop(struct exec *x) {
    static const struct {
        const char *name;
        void (*reply)(struct exec *x, struct sparse_array_iter *it, enum operation op);
    } operations[] = {
        [OP_SUM] = {"sum", reply_arithmetic}, [OP_MIN] = {"min", reply_arithmetic},
        [OP_MAX] = {"max", reply_arithmetic}, [OP_AND] = {"and", reply_bitwise},
        [OP_OR] = {"or", reply_bitwise},      [OP_XOR] = {"xor", reply_bitwise},
        [OP_MATCH] = {"match", reply_count},  [OP_USED] = {"used", reply_count},
    };
    uint64_t from, to;
    if (!cmd_array_arg_index(x, 2, &from) || !cmd_array_arg_index(x, 3, &to))
        return;
    size_t op = 0;
    while (op < COUNT_OF(operations) && !bytes_is_word(x->argv[4], operations[op].name))
        op++;
    if (op == COUNT_OF(operations) || (op == OP_MATCH && x->argc != 6)) {
        resp_err(x->out, op == OP_MATCH ? REPLY_ERR_ARRAY_MATCH_VALUE : REPLY_ERR_ARRAY_OPERATION);
        return;
    }
    if (op != OP_MATCH && x->argc != 5) {
        cmd_reply_arity(x);
        return;
    }
    const struct array *a = cmd_array_open_read(x);
    if (a == NULL)
        return;
    struct sparse_array_iter it;
    sparse_array_iter_init(&it, &a->elements, NULL, from, to);
    operations[op].reply(x, &it, (enum operation)op);
}
