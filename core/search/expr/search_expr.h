/* search_expr.h: the expressions of APPLY and FILTER, as in RediSearch 8.
 *
 * An expression is immutable, and lives in the arena that it was parsed into. Its size and depth, and the values that
 * it builds, are limited. Thread: any. */
#pragma once

#include "core/base/budget.h"
#include "core/base/buf.h"
#include "core/search/expr/search_value.h"

enum {
    SEARCH_EXPR_DEPTH_MAX = 128,
    SEARCH_EXPR_NODES_MAX = 4096,
    SEARCH_EXPR_BYTES_MAX = 16 << 20, /* that one evaluation compares, searches and builds */
};

struct search_expr;

/* Numbers the properties that an expression names. */
struct search_columns {
    /* Returns the position in a row of the property `name`, which has no "@". Or fails with -1. */
    int (*find)(void *ctx, struct bytes name, struct buf *why);
    void *ctx;
};

/* Copies what it needs of `text`. Fails with NULL. */
const struct search_expr *search_expr_parse(struct bytes text, struct search_columns columns,
                                            struct arena *arena, struct buf *why);

struct search_expr_context {
    const struct search_value *row;
    struct arena *arena; /* for new values */
    struct budget *budget;
    struct buf *why;
    bool
        allows_absent; /* an absent property is false, and so is a comparison with it; otherwise it is an error */
};

/* The result may point into the row, the expression or the arena. exists() accepts an absent property. */
bool search_expr_evaluate(const struct search_expr *expr, const struct search_expr_context *context,
                          struct search_value *result_out) ATTR_MUST_USE;
