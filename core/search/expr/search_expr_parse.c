/* search_expr_parse.c: parses an expression by precedence climbing, without a separate lexer.
 *
 *   expression = operand {operator operand}
 *   operand    = number | string | NULL | @name | name([expression {, expression}]) | (expression) | !expression
 *
 * A sign belongs to its number, so -2^2 is 4. The operator "!" applies to everything up to the next && or ||, so
 * `!@a == 1` means `!(@a == 1)`. A function that returns NULL has appended an error to `why`. */
#include "core/search/expr/search_expr_internal.h"

#include <ctype.h>
#include <math.h>

struct parser {
    struct bytes text;
    size_t at;
    unsigned depth, node_count;
    struct search_columns columns;
    struct arena *arena;
    struct buf *why;
};

/* ---- text ---- */

/* The byte at `ahead` positions after the current one, or 0 beyond the end of the text. */
static int peek(const struct parser *parser, size_t ahead) {
    return parser->at + ahead < parser->text.len ? (unsigned char)parser->text.ptr[parser->at + ahead] : 0;
}

static struct bytes since(const struct parser *parser, size_t from) {
    return bytes_of(parser->text.ptr + from, parser->at - from);
}

static struct bytes rest_of(const struct parser *parser) {
    return bytes_of(parser->text.ptr + parser->at, parser->text.len - parser->at);
}

static void skip(struct parser *parser, int (*is_skipped)(int c)) {
    while (is_skipped(peek(parser, 0)))
        parser->at++;
}

static bool take(struct parser *parser, int c) {
    skip(parser, isspace);
    bool is_next = peek(parser, 0) == c;
    parser->at += is_next;
    return is_next;
}

static int is_name_byte(int c) {
    return isalnum(c) || c == '_' || c >= 0x80;
}

static bool is_at_escape(const struct parser *parser) {
    return peek(parser, 0) == '\\' && (ispunct(peek(parser, 1)) || isspace(peek(parser, 1)));
}

static struct bytes unescape(struct arena *arena, struct bytes text) {
    char *copy = arena_alloc(arena, text.len);
    size_t len = 0;
    for (struct parser reader = {.text = text}; reader.at < text.len; reader.at++) {
        reader.at += is_at_escape(&reader);
        copy[len++] = text.ptr[reader.at];
    }
    return bytes_of(copy, len);
}

/* ---- errors ---- */

static struct search_expr *fail_syntax(struct parser *parser) {
    struct bytes rest = rest_of(parser);
    buf_printf(parser->why, "SEARCH_EXPR Syntax error at offset %zu near '%.*s'", parser->at,
               search_expr__quoted_len(rest.len), rest.ptr);
    return NULL;
}

static struct search_expr *fail_unknown(struct parser *parser, const char *what, struct bytes name) {
    buf_printf(parser->why, "SEARCH_EXPR Unknown %s '%.*s'", what, search_expr__quoted_len(name.len),
               name.ptr);
    return NULL;
}

static bool check_call(const struct search_expr *call, struct buf *why) {
    const struct search_function *function = call->function;
    unsigned min = function->argument_count_min, max = function->argument_count_max;
    if (call->kind == SEARCH_EXPR_CALL && function->run == NULL)
        return search_expr__fail(why, "SEARCH_UNSUPPORTED %s is not supported", function->name);
    if (call->argument_count >= min && call->argument_count <= max)
        return true;
    buf_printf(why, "SEARCH_EXPR Function '%s' expects ", function->name);
    if (min != max)
        buf_printf(why, "between %u and ", min);
    return search_expr__fail(why, "%u arguments, but got %u", max, call->argument_count);
}

/* ---- operands ---- */

static struct search_expr *parse(struct parser *parser, unsigned precedence_min);

static struct search_expr *new_node(struct parser *parser, enum search_expr_kind kind,
                                    struct search_expr *child) {
    struct search_expr *node = arena_alloc(parser->arena, sizeof *node);
    *node = (struct search_expr){.kind = kind, .first_child = child};
    parser->node_count++;
    return node;
}

static struct search_expr *new_leaf(struct parser *parser, enum search_expr_kind kind,
                                    struct search_value value) {
    struct search_expr *node = new_node(parser, kind, NULL);
    node->value = value;
    return node;
}

static struct search_expr *parse_number(struct parser *parser) {
    size_t from = parser->at;
    for (int c, previous = 'e'; (c = peek(parser, 0)) != 0; previous = tolower(c), parser->at++)
        if (!isalnum(c) && c != '.' && !(previous == 'e' && (c == '+' || c == '-')))
            break;
    double number;
    if (parser->at > from && num_parse_double_lenient(since(parser, from), &number))
        return new_leaf(parser, SEARCH_EXPR_LITERAL, search_value_of_number(number));
    parser->at = from;
    return fail_syntax(parser);
}

static struct search_expr *parse_string(struct parser *parser, int quote) {
    size_t from = ++parser->at;
    while (parser->at < parser->text.len && peek(parser, 0) != quote)
        parser->at += 1u + is_at_escape(parser);
    struct bytes text = since(parser, from);
    if (!take(parser, quote))
        return fail_syntax(parser);
    return new_leaf(parser, SEARCH_EXPR_LITERAL, search_value_of_string(unescape(parser->arena, text)));
}

static struct search_expr *parse_property(struct parser *parser) {
    size_t from = parser->at;
    while (is_name_byte(peek(parser, 0)) || is_at_escape(parser))
        parser->at += 1u + is_at_escape(parser);
    if (parser->at == from)
        return fail_syntax(parser);
    struct bytes name = unescape(parser->arena, since(parser, from));
    struct search_expr *node = new_leaf(parser, SEARCH_EXPR_PROPERTY, search_value_of_string(name));
    node->column = parser->columns.find(parser->columns.ctx, name, parser->why);
    return node->column >= 0 ? node : NULL;
}

static struct search_expr *parse_call(struct parser *parser, struct bytes name) {
    const struct search_function *function = search_expr__find_function(name);
    if (function == NULL)
        return fail_unknown(parser, "function name", name);
    struct search_expr *call = new_node(parser, function->kind, NULL);
    call->function = function;
    for (struct search_expr **end = &call->first_child; !take(parser, ')'); end = &(*end)->next_sibling) {
        if (call->argument_count++ > 0 && !take(parser, ','))
            return fail_syntax(parser);
        *end = parse(parser, SEARCH_PRECEDENCE_OR);
        if (*end == NULL)
            return NULL;
    }
    return check_call(call, parser->why) ? call : NULL;
}

static struct search_expr *parse_name(struct parser *parser) {
    size_t from = parser->at;
    skip(parser, is_name_byte);
    struct bytes name = since(parser, from);
    if (take(parser, '('))
        return parse_call(parser, name);
    if (bytes_equal(name, BYTES_LIT("NULL")))
        return new_leaf(parser, SEARCH_EXPR_LITERAL, (struct search_value){.kind = SEARCH_VALUE_NULL});
    if (bytes_equal(name, BYTES_LIT("inf")))
        return new_leaf(parser, SEARCH_EXPR_LITERAL, search_value_of_number(INFINITY));
    return fail_unknown(parser, "symbol", name);
}

static struct search_expr *parse_operand(struct parser *parser) {
    if (take(parser, '(')) {
        struct search_expr *inner = parse(parser, SEARCH_PRECEDENCE_OR);
        return inner == NULL || take(parser, ')') ? inner : fail_syntax(parser);
    }
    if (take(parser, '!')) {
        struct search_expr *inner = parse(parser, SEARCH_PRECEDENCE_COMPARISON);
        return inner != NULL ? new_node(parser, SEARCH_EXPR_NOT, inner) : NULL;
    }
    if (take(parser, '@'))
        return parse_property(parser);
    int c = peek(parser, 0);
    if (c == '"' || c == '\'')
        return parse_string(parser, c);
    return isalpha(c) ? parse_name(parser) : parse_number(parser);
}

/* ---- expressions ---- */

static struct search_expr *parse_chain(struct parser *parser, unsigned precedence_min) {
    struct search_expr *first = parse_operand(parser);
    for (struct search_expr *last = first; last != NULL; last = last->next_sibling) {
        skip(parser, isspace);
        const struct search_operator *infix = search_expr__find_operator(rest_of(parser));
        if (infix == NULL || infix->precedence < precedence_min)
            return last == first ? first : new_node(parser, SEARCH_EXPR_CHAIN, first);
        if (last != first && infix->outcomes != 0 && last->infix->outcomes != 0) /* refuses a < b < c */
            return fail_syntax(parser);
        parser->at += strlen(infix->symbol);
        last->next_sibling =
            parse(parser, infix->precedence + (infix->precedence != SEARCH_PRECEDENCE_POWER));
        if (last->next_sibling != NULL)
            last->next_sibling->infix = infix;
    }
    return NULL;
}

static struct search_expr *parse(struct parser *parser, unsigned precedence_min) {
    if (parser->depth == SEARCH_EXPR_DEPTH_MAX || parser->node_count >= SEARCH_EXPR_NODES_MAX ||
        parser->text.len > SEARCH_EXPR_BYTES_MAX) {
        BUF_PUT_LIT(parser->why, "SEARCH_LIMIT_OVER Expression is too long or too deeply nested");
        return NULL;
    }
    parser->depth++;
    struct search_expr *node = parse_chain(parser, precedence_min);
    parser->depth--;
    return node;
}

const struct search_expr *search_expr_parse(struct bytes text, struct search_columns columns,
                                            struct arena *arena, struct buf *why) {
    struct parser parser = {
        .text = text.len != 0 ? text : BYTES_LIT(""), .columns = columns, .arena = arena, .why = why};
    const struct search_expr *root = parse(&parser, SEARCH_PRECEDENCE_OR);
    return root == NULL || parser.at == text.len ? root : fail_syntax(&parser);
}
