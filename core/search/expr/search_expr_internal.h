/* search_expr_internal.h: the tree of an expression, and its operators and functions. Private to this directory. */
#pragma once

#include "core/base/min_max.h"
#include "core/search/expr/search_expr.h"

enum search_expr_kind {
    SEARCH_EXPR_LITERAL,
    SEARCH_EXPR_PROPERTY,
    SEARCH_EXPR_CHAIN, /* operands, combined from left to right; a long one adds no depth */
    SEARCH_EXPR_NOT,
    SEARCH_EXPR_CALL,
    SEARCH_EXPR_EXISTS,
    SEARCH_EXPR_CASE,
};

struct search_expr {
    enum search_expr_kind kind;
    int column;                             /* PROPERTY */
    struct search_value value;              /* of a LITERAL; the name of a PROPERTY */
    const struct search_function *function; /* CALL */
    unsigned argument_count;                /* CALL */
    const struct search_operator *infix;    /* in an operand of a CHAIN: the operator before it */
    struct search_expr *first_child;
    struct search_expr *next_sibling;
};

/* The state of one evaluation. */
struct search_evaluation {
    const struct search_expr_context *context;
    size_t bytes_left; /* of SEARCH_EXPR_BYTES_MAX */
};

/* Charges the evaluation for reading or writing `bytes`. Fails with false beyond SEARCH_EXPR_BYTES_MAX in total. */
bool search_expr__spend(struct search_evaluation *evaluation, size_t bytes) ATTR_MUST_USE;

/* Appends an error to `why`, and returns false. */
bool search_expr__fail(struct buf *why, const char *format, ...) ATTR_PRINTF(2, 3);

/* The precision for "%.*s" that limits how much of a client's text an error quotes. */
static inline int search_expr__quoted_len(size_t len) {
    return (int)MIN_OF(len, 128);
}

/* ---- operators ---- */

enum search_precedence {
    SEARCH_PRECEDENCE_OR,
    SEARCH_PRECEDENCE_AND,
    SEARCH_PRECEDENCE_COMPARISON,
    SEARCH_PRECEDENCE_SUM,
    SEARCH_PRECEDENCE_PRODUCT,
    SEARCH_PRECEDENCE_POWER,
};

struct search_operator {
    const char *symbol;
    enum search_precedence precedence;
    unsigned outcomes;                       /* a comparison: the bits of enum outcome that make it true */
    double (*calculate)(double a, double b); /* NULL unless it is arithmetic */
};

/* The operator that `text` begins with, or NULL. */
const struct search_operator *search_expr__find_operator(struct bytes text);

/* ---- functions ---- */

/* One call of a function: its evaluated arguments, and its result. */
struct search_call {
    struct search_evaluation *evaluation;
    const struct search_function *function;
    const struct search_value *argv;
    unsigned argc;
    struct search_value result; /* null at first */
};

struct search_function {
    const char *name;
    unsigned argument_count_min, argument_count_max;
    const char *types;          /* one letter per leading argument: `s` string, `n` number, `.` any */
    enum search_expr_kind kind; /* CALL, except for exists() and case() */
    bool (*run)(struct search_call *call); /* for a CALL; NULL if the function is not supported */
    double (*calculate)(double number);    /* for a `run` that several rows share */
};

/* Finds a function by its name, in any case. Returns a static row, or NULL. */
const struct search_function *search_expr__find_function(struct bytes name);
