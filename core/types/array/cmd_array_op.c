/* cmd_array_op.c: AROP, which aggregates a range. Elements that an operation cannot use are skipped. */
#include "core/types/array/cmd_array.h"

#include "core/types/array/errors.def"

#include <math.h>
#include <stdio.h>

enum operation { OP_SUM, OP_MIN, OP_MAX, OP_AND, OP_OR, OP_XOR, OP_MATCH, OP_USED };

static void reply_number(struct exec *x, long double number) {
    char text[64];
    if (isnan(number))
        resp_bulk_cstr(x->out, "nan");
    else if (number != 0 && fabsl(number) < 1e17L && number == (long double)(int64_t)number)
        resp_bulk_int(x->out, (int64_t)number); /* gives the text of %.17Lg, but faster */
    else
        resp_bulk(x->out, bytes_of(text, (size_t)snprintf(text, sizeof text, "%.17Lg", number)));
}

/* The fast path of SUM, MIN and MAX: combines the leading integer cells into *result in integer arithmetic, as long as
 * that is exact. Returns the number of cells that it has used. */
static size_t combine_integers(const uint64_t *cells, size_t count, enum operation op, long double *result) {
    int64_t value, sum;
    if (!(fabsl(*result) < 0x1p62L) || *result != (long double)(int64_t)*result)
        return 0;
    int64_t total = (int64_t)*result;
    size_t i = 0;
    if (op == OP_SUM) {
        for (; i < count && array_cell_is_int(cells[i], &value) && num_add(total, value, &sum); i++)
            total = sum;
    } else {
        for (; i < count && array_cell_is_int(cells[i], &value); i++)
            total = (op == OP_MIN ? value < total : value > total) ? value : total;
    }
    if ((op == OP_SUM && i != 0) || (long double)total != *result) /* an unchanged -0 keeps its sign */
        *result = (long double)total;
    return i;
}

static void reply_arithmetic(struct exec *x, struct sparse_array_iter *it, enum operation op) {
    uint64_t cells[ARRAY_LEAF_COUNT_MAX];
    long double result = 0, number;
    bool has_result = false;
    while (!has_result && sparse_array_iter_next(it))
        has_result = array_cell_number(it->cell, &result);
    for (size_t count; (count = sparse_array_iter_cells(it, cells)) != 0;) {
        for (size_t i = combine_integers(cells, count, op, &result); i < count; i++) {
            if (!array_cell_number(cells[i], &number))
                continue;
            if (op == OP_SUM)
                result += number;
            else if (op == OP_MIN ? number < result : number > result)
                result = number;
        }
    }
    if (has_result)
        reply_number(x, result);
    else
        resp_null(x->out);
}

/* Truncates a number to an integer. Returns false if the cell is not a number or is outside the range of int64_t. */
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
    uint64_t cells[ARRAY_LEAF_COUNT_MAX];
    for (size_t count; (count = sparse_array_iter_cells(it, cells)) != 0;) {
        for (size_t i = 0; i < count; i++) {
            int64_t value;
            if (!whole_part(cells[i], &value))
                continue;
            result = op == OP_AND ? result & value : op == OP_OR ? result | value : result ^ value;
            has_result = true;
        }
    }
    if (has_result)
        resp_int(x->out, result);
    else
        resp_null(x->out);
}

static void reply_match_count(struct exec *x, struct sparse_array_iter *it, enum operation op) {
    char scratch[ARRAY_CELL_TEXT_MAX];
    uint64_t cells[ARRAY_LEAF_COUNT_MAX];
    int64_t total = 0;
    for (size_t count; (count = sparse_array_iter_cells(it, cells)) != 0;)
        for (size_t i = 0; i < count; i++)
            total += op == OP_USED || bytes_equal(array_cell_text(cells[i], scratch), x->argv[5]);
    resp_int(x->out, total);
}

/* AROP key start end SUM | MIN | MAX | AND | OR | XOR | MATCH value | USED */
void cmd_arop(struct exec *x) {
    static const struct {
        const char *name;
        void (*reply)(struct exec *x, struct sparse_array_iter *it, enum operation op);
    } operations[] = {
        [OP_SUM] = {"sum", reply_arithmetic},      [OP_MIN] = {"min", reply_arithmetic},
        [OP_MAX] = {"max", reply_arithmetic},      [OP_AND] = {"and", reply_bitwise},
        [OP_OR] = {"or", reply_bitwise},           [OP_XOR] = {"xor", reply_bitwise},
        [OP_MATCH] = {"match", reply_match_count}, [OP_USED] = {"used", reply_match_count},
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
