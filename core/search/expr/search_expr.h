/* search_expr.h: the expressions of APPLY and FILTER, such as `@price * 2 > 100`, as in RediSearch 8.
 *
 * An expression computes a value from one row. A *property* such as @price names a column of that row. An expression
 * is immutable, and lives in the arena that it was parsed into. Its size and depth, and the values that it builds,
 * are limited. A function that fails appends the text of an error reply to `why`. Thread: any. */
#pragma once

#include "core/base/budget.h"
#include "core/base/buf.h"
#include "core/search/expr/search_value.h"

enum {
    SEARCH_EXPR_DEPTH_MAX = 128,
    SEARCH_EXPR_NODES_MAX = 4096,
    SEARCH_EXPR_BYTES_MAX = 16 << 20, /* bytes that one evaluation may compare, search and build */
};

struct search_expr;

/* Tells the parser in which column of a row each property is. */
struct search_columns {
    /* Returns the column of the property `name`, which is given without its "@". Fails with -1. */
    int (*find)(void *ctx, struct bytes name, struct buf *why);
    void *ctx;
};

/* Parses an expression into `arena`, and copies what it needs of `text`. Fails with NULL. */
const struct search_expr *search_expr_parse(struct bytes text, struct search_columns columns,
                                            struct arena *arena, struct buf *why);

struct search_expr_context {
    const struct search_value *row; /* indexed by the columns that search_columns.find has returned */
    struct arena *arena;            /* for new values */
    struct budget *budget;          /* is charged for the work, but cannot stop the evaluation */
    struct buf *why;                /* receives the error */
    /* If set, an absent property is false, and so is a comparison with it. Otherwise reading it is an error. */
    bool allows_absent;
};

/* Evaluates an expression for one row. The result may point into the row, the expression or the arena. The function
 * exists() accepts an absent property even without allows_absent. Fails with false. */
bool search_expr_evaluate(const struct search_expr *expr, const struct search_expr_context *context,
                          struct search_value *result_out) ATTR_MUST_USE;
