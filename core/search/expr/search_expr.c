/* search_expr.c: evaluates the expressions of APPLY and FILTER by recursion over their tree.
 *
 * An expression is parsed once (search_expr_parse.c) and evaluated for every row. Property names have become column
 * numbers by then. Operators that apply from left to right form one CHAIN node, so a long sum needs no deep
 * recursion:
 *
 *     @price * 2 + strlen(@name)       CHAIN
 *                                        PROPERTY  column 1
 *                                      * LITERAL   2
 *                                      + CALL      strlen
 *                                          PROPERTY  column 2
 *
 * An evaluation cannot pause, so it must be short. The parser limits the number of nodes, and every operation on
 * strings and arrays draws on a fixed number of bytes.
 *
 * Unlike in Redis, NaN equals nothing, arrays compare by all their items, and stray characters are a syntax error.
 *
 *   I1  A CHAIN has at least two operands. Each operand after the first has an operator.
 *   I2  A call has a number of arguments that its function accepts.
 *   I3  One evaluation processes at most SEARCH_EXPR_BYTES_MAX bytes, or else fails.
 *
 * To add a function, add a row to the table in search_expr_functions.c. The filters of vector sets are another
 * language, with other operators and conversions, and without functions or errors of evaluation. */
#include "core/base/min_max.h"
#include "core/search/expr/search_expr_internal.h"

#include <math.h>

enum { NODE_WORK = 10, CALL_WORK = 40, ARGUMENTS_INLINE = 4 };

bool search_expr__fail(struct buf *why, const char *format, ...) {
    va_list args;
    va_start(args, format);
    buf_vprintf(why, format, args);
    va_end(args);
    return false;
}

bool search_expr__spend(struct search_evaluation *evaluation, size_t bytes) {
    if (bytes > evaluation->bytes_left) /* I3 */
        return search_expr__fail(evaluation->context->why,
                                 "SEARCH_LIMIT_OVER Expression processes more than %d bytes",
                                 SEARCH_EXPR_BYTES_MAX);
    evaluation->bytes_left -= bytes;
    budget_charge(evaluation->context->budget, (int64_t)bytes);
    return true;
}

/* ---- operators ---- */

enum outcome { LESS = 1 << 0, EQUAL = 1 << 1, GREATER = 1 << 2, UNORDERED = 1 << 3 };

static double add(double a, double b) {
    return a + b;
}

static double subtract(double a, double b) {
    return a - b;
}

static double multiply(double a, double b) {
    return a * b;
}

static double divide(double a, double b) {
    return a / b;
}

/* The first row that matches is taken, so "<=" must come before "<". */
static const struct search_operator operators[] = {
    {"||", SEARCH_PRECEDENCE_OR, 0, NULL},
    {"&&", SEARCH_PRECEDENCE_AND, 0, NULL},
    {"==", SEARCH_PRECEDENCE_COMPARISON, EQUAL, NULL},
    {"!=", SEARCH_PRECEDENCE_COMPARISON, LESS | GREATER | UNORDERED, NULL},
    {"<=", SEARCH_PRECEDENCE_COMPARISON, LESS | EQUAL, NULL},
    {">=", SEARCH_PRECEDENCE_COMPARISON, GREATER | EQUAL, NULL},
    {"<", SEARCH_PRECEDENCE_COMPARISON, LESS, NULL},
    {">", SEARCH_PRECEDENCE_COMPARISON, GREATER, NULL},
    {"+", SEARCH_PRECEDENCE_SUM, 0, add},
    {"-", SEARCH_PRECEDENCE_SUM, 0, subtract},
    {"*", SEARCH_PRECEDENCE_PRODUCT, 0, multiply},
    {"/", SEARCH_PRECEDENCE_PRODUCT, 0, divide},
    {"%", SEARCH_PRECEDENCE_PRODUCT, 0, fmod},
    {"^", SEARCH_PRECEDENCE_POWER, 0, pow},
};

const struct search_operator *search_expr__find_operator(struct bytes text) {
    for (size_t i = 0; i < COUNT_OF(operators); i++) {
        size_t len = strlen(operators[i].symbol);
        if (len <= text.len && memcmp(text.ptr, operators[i].symbol, len) == 0)
            return &operators[i];
    }
    return NULL;
}

/* Replaces *left with 1 if comparing it with `right` has one of the `outcomes`, and otherwise with 0. Null is less
 * than any other value. A value that is compared with a number is converted to one. */
static bool compare(struct search_evaluation *evaluation, unsigned outcomes, struct search_value *left,
                    struct search_value right) {
    enum outcome outcome = UNORDERED;
    double a, b;
    if (left->kind == SEARCH_VALUE_ABSENT || right.kind == SEARCH_VALUE_ABSENT) {
        outcomes = 0;
    } else if ((left->kind != SEARCH_VALUE_NUMBER && right.kind != SEARCH_VALUE_NUMBER) ||
               left->kind == SEARCH_VALUE_NULL || right.kind == SEARCH_VALUE_NULL) {
        if (left->kind == right.kind && !search_expr__spend(evaluation, search_value_bytes(right)))
            return false;
        int order = search_value_compare(*left, right);
        outcome = order < 0 ? LESS : order > 0 ? GREATER : EQUAL;
    } else if (search_value_to_number(*left, &a) && search_value_to_number(right, &b)) {
        outcome = a < b ? LESS : a > b ? GREATER : a == b ? EQUAL : UNORDERED;
    } else if (outcomes != EQUAL && !(outcomes & UNORDERED)) {
        return search_expr__fail(evaluation->context->why,
                                 "SEARCH_NUMERIC_VALUE_INVALID Error converting string");
    }
    *left = search_value_of_number((outcomes & outcome) != 0);
    return true;
}

static bool combine(struct search_evaluation *evaluation, const struct search_operator *infix,
                    struct search_value *left, struct search_value right) {
    double a, b;
    if (infix->precedence == SEARCH_PRECEDENCE_COMPARISON)
        return compare(evaluation, infix->outcomes, left, right);
    if (infix->calculate == NULL)
        *left = search_value_of_number(search_value_is_true(right));
    else if (search_value_to_number(*left, &a) && search_value_to_number(right, &b))
        *left = search_value_of_number(infix->calculate(a, b));
    else
        return search_expr__fail(evaluation->context->why,
                                 "SEARCH_NUMERIC_VALUE_INVALID Invalid numeric value");
    return true;
}

/* ---- nodes ---- */

static bool evaluate(struct search_evaluation *evaluation, const struct search_expr *node,
                     struct search_value *result_out);

static bool evaluate_chain(struct search_evaluation *evaluation, const struct search_expr *operand,
                           struct search_value *result_out) {
    dcheck(operand->next_sibling != NULL); /* I1 */
    if (!evaluate(evaluation, operand, result_out))
        return false;
    while ((operand = operand->next_sibling) != NULL) {
        struct search_value right = *result_out;
        /* The operators && and || do not evaluate their right side if the left side decides the result. */
        bool is_decided = operand->infix->precedence ==
                          (search_value_is_true(right) ? SEARCH_PRECEDENCE_OR : SEARCH_PRECEDENCE_AND);
        budget_charge(evaluation->context->budget, NODE_WORK);
        if ((!is_decided && !evaluate(evaluation, operand, &right)) ||
            !combine(evaluation, operand->infix, result_out, right))
            return false;
    }
    return true;
}

static bool check_types(const struct search_call *call) {
    /* The numbers by which Redis's error message names the kinds of values. */
    static const int codes[] = {[SEARCH_VALUE_NUMBER] = 1,
                                [SEARCH_VALUE_STRING] = 2,
                                [SEARCH_VALUE_NULL] = 3,
                                [SEARCH_VALUE_ARRAY] = 5};
    const char *types = call->function->types;
    for (unsigned i = 0; i < call->argc && types[i] != '\0'; i++) {
        enum search_value_kind kind = call->argv[i].kind;
        if (types[i] != '.' && kind != (types[i] == 's' ? SEARCH_VALUE_STRING : SEARCH_VALUE_NUMBER))
            return search_expr__fail(
                call->evaluation->context->why,
                "SEARCH_PARSE_ARGS Invalid type (%d) for argument %u in function '%s'. Expected a %s",
                codes[kind], i, call->function->name, types[i] == 's' ? "string" : "number");
    }
    return true;
}

static bool evaluate_call(struct search_evaluation *evaluation, const struct search_expr *node,
                          struct search_value *result_out) {
    struct search_value few[ARGUMENTS_INLINE], *argv = few;
    if (node->argument_count > ARGUMENTS_INLINE)
        argv = arena_alloc(evaluation->context->arena, node->argument_count * sizeof *argv);
    struct search_call call = {evaluation, node->function, argv, 0, {.kind = SEARCH_VALUE_NULL}};
    for (const struct search_expr *child = node->first_child; child != NULL; child = child->next_sibling) {
        if (!evaluate(evaluation, child, &argv[call.argc]))
            return false;
        if (argv[call.argc].kind == SEARCH_VALUE_ABSENT)
            argv[call.argc].kind = SEARCH_VALUE_NULL;
        call.argc++;
    }
    dcheck(call.argc >= node->function->argument_count_min); /* I2 */
    budget_charge(evaluation->context->budget, CALL_WORK);
    bool is_ok = check_types(&call) && node->function->run(&call);
    *result_out = call.result;
    return is_ok;
}

static bool evaluate(struct search_evaluation *evaluation, const struct search_expr *node,
                     struct search_value *result_out) {
    const struct search_expr_context *context = evaluation->context;
    const struct search_expr *child = node->first_child;
    budget_charge(context->budget, NODE_WORK);
    *result_out = node->value;
    switch (node->kind) {
    case SEARCH_EXPR_LITERAL: break;
    case SEARCH_EXPR_PROPERTY:
        *result_out = context->row[node->column];
        /* Any use of a string may parse it as a number. */
        budget_charge(context->budget, MIN_OF(result_out->len, NUM_DOUBLE_TEXT_MAX));
        return result_out->kind != SEARCH_VALUE_ABSENT || context->allows_absent ||
               search_expr__fail(context->why,
                                 "SEARCH_VALUE_NOT_FOUND Could not find the value for a parameter name, "
                                 "consider using EXISTS if applicable for %.*s",
                                 search_expr__quoted_len(node->value.len), node->value.text);
    case SEARCH_EXPR_CHAIN: return evaluate_chain(evaluation, child, result_out);
    case SEARCH_EXPR_NOT:
        if (!evaluate(evaluation, child, result_out))
            return false;
        *result_out = search_value_of_number(!search_value_is_true(*result_out));
        break;
    case SEARCH_EXPR_CALL: return evaluate_call(evaluation, node, result_out);
    case SEARCH_EXPR_EXISTS:
        if (child->kind == SEARCH_EXPR_PROPERTY)
            *result_out = context->row[child->column];
        else if (!evaluate(evaluation, child, result_out))
            return false;
        *result_out = search_value_of_number(result_out->kind != SEARCH_VALUE_ABSENT);
        break;
    case SEARCH_EXPR_CASE:
        if (!evaluate(evaluation, child, result_out))
            return false;
        child = child->next_sibling;
        return evaluate(evaluation, search_value_is_true(*result_out) ? child : child->next_sibling,
                        result_out);
    }
    return true;
}

bool search_expr_evaluate(const struct search_expr *expr, const struct search_expr_context *context,
                          struct search_value *result_out) {
    return evaluate(&(struct search_evaluation){context, SEARCH_EXPR_BYTES_MAX}, expr, result_out);
}
