/* Fuzz target: an untrusted expression of APPLY or FILTER. It gives a value or an error, never both, and a copy of the
 * value is equal to it. */
#include "core/search/expr/search_expr.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { COLUMNS = 5 };

static int find_column(void *ctx, struct bytes name, struct buf *why) {
    (void)ctx;
    (void)why;
    return (uint8_t)name.ptr[0] % COLUMNS;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    const struct search_value row[COLUMNS] = {
        {.kind = SEARCH_VALUE_NULL},        {.kind = SEARCH_VALUE_ABSENT},
        search_value_of_number(1.7e9),      search_value_of_string(bytes_of(data, size)),
        search_value_of_string(BYTES_NONE),
    };
    struct arena arena = {0};
    struct buf why = {0};
    struct search_value value;
    struct search_expr_context context = {
        .row = row, .arena = &arena, .budget = BUDGET_FIXED(0), .why = &why};
    const struct search_expr *expr =
        search_expr_parse(bytes_of(data, size), (struct search_columns){find_column, NULL}, &arena, &why);
    bool is_ok = expr != NULL && search_expr_evaluate(expr, &context, &value);
    must(is_ok == (why.len == 0));
    if (is_ok) {
        struct search_value copy = search_value_copy(value, &arena);
        must(value.kind != SEARCH_VALUE_ABSENT);
        must(search_value_compare(value, copy) == 0);
        must(search_value_hash(value, 1) == search_value_hash(copy, 1));
    }
    buf_deinit(&why);
    arena_deinit(&arena);
    return 0;
}
