/* search_parser.c: the parser's errors, tokens, values and nodes.
 *
 * The limits on tokens, bytes and nodes are enforced here, where tokens are consumed, values resolved and nodes
 * made. The bytes of a parameter count each time that it is used, so time and memory are bounded whatever the query
 * repeats.
 *
 *   I1  Nested lists are flattened, so "a (b c)" is one AND with three children. Only a child that is closed (see
 *       struct clause) can have the same kind as its AND or OR.
 *   I2  `height` is the number of nodes on the longest path down from a clause. */
#include "core/search/query/search_parser.h"

#include "core/base/min_max.h"
#include "core/search/schema/search_field.h"

#include <stdio.h>
#include <stdlib.h>

enum { TOKENS_MAX = 4 * SEARCH_QUERY_NODES_MAX };

/* ---- errors ---- */

void query__fail(struct search_parser *p, const char *format, ...) {
    if (p->has_failed)
        return;
    va_list values;
    va_start(values, format);
    buf_vprintf(p->why, format, values);
    va_end(values);
    p->has_failed = true;
    p->lexer.at = p->lexer.text.len;
    search_lexer_next(&p->lexer);
    dcheck(query__is_at(p, TOKEN_END)); /* I1 of search_query.c */
}

void query__fail_at(struct search_parser *p, const struct search_token *token, const char *what) {
    query__fail(p, "SEARCH_SYNTAX %s at offset %zu near %.*s", what, token->offset,
                SEARCH_SHOWN(token->text));
}

void query__fail_syntax(struct search_parser *p) {
    query__fail_at(p, &p->lexer.token, "Syntax error");
}

void query__fail_unsupported(struct search_parser *p, const char *feature) {
    query__fail(p, "SEARCH_UNSUPPORTED %s is not supported", feature);
}

bool query__check_limit(struct search_parser *p, size_t count, size_t max, const char *what) {
    if (count > max)
        query__fail(p, "SEARCH_LIMIT_OVER A query is limited to %zu %s", max, what);
    return !p->has_failed;
}

/* ---- tokens ---- */

bool query__is_at_value(const struct search_parser *p) {
    return p->lexer.token.kind >= TOKEN_WORD && p->lexer.token.kind <= TOKEN_PARAMETER;
}

int query__peek(const struct search_parser *p) {
    struct search_lexer ahead = p->lexer;
    search_lexer_next(&ahead);
    return ahead.token.kind;
}

struct search_token query__take(struct search_parser *p) {
    struct search_token token = p->lexer.token;
    p->field_count += token.kind == TOKEN_FIELD;
    if (query__check_limit(p, p->token_count++, TOKENS_MAX, "tokens"))
        search_lexer_next(&p->lexer);
    return token;
}

bool query__accept(struct search_parser *p, int kind) {
    if (!query__is_at(p, kind))
        return false;
    query__take(p);
    return true;
}

bool query__accept_word(struct search_parser *p, const char *word) {
    return bytes_is_word(p->lexer.token.text, word) && query__accept(p, TOKEN_WORD);
}

struct search_token query__expect(struct search_parser *p, int kind) {
    if (!query__is_at(p, kind))
        query__fail_syntax(p);
    return query__take(p);
}

/* ---- values ---- */

static int compare_parameters(const void *a, const void *b) {
    return bytes_compare(((const struct parameter *)a)->name, ((const struct parameter *)b)->name);
}

void query__sort_parameters(struct search_parser *p) {
    const struct bytes *pairs = p->options->parameters.at;
    size_t count = (size_t)p->options->parameters.count / 2;
    if (!query__check_limit(p, count, SEARCH_QUERY_NODES_MAX, "parameters"))
        return;
    p->parameters = arena_alloc(p->arena, count * sizeof *p->parameters);
    p->parameter_count = count;
    for (size_t i = 0; i < count; i++)
        p->parameters[i] = (struct parameter){pairs[2 * i], pairs[2 * i + 1]};
    qsort(p->parameters, count, sizeof *p->parameters, compare_parameters);
    for (size_t i = 1; i < count; i++)
        if (bytes_equal(p->parameters[i - 1].name, p->parameters[i].name))
            query__fail(p, "SEARCH_ADD_ARGS Duplicate parameter `%.*s`", SEARCH_SHOWN(p->parameters[i].name));
}

struct bytes query__resolve(struct search_parser *p, const struct search_token *token) {
    struct bytes value = token->text;
    if (token->is_parameter && !p->has_failed) {
        struct parameter key = {.name = token->text};
        const struct parameter *found =
            bsearch(&key, p->parameters, p->parameter_count, sizeof key, compare_parameters);
        if (p->lexer.dialect == 1)
            query__fail_at(p, token, "Syntax error");
        else if (found == NULL)
            query__fail(p, "SEARCH_PARAM_NOT_FOUND Parameter not found `%.*s`", SEARCH_SHOWN(key.name));
        else
            value = found->value;
    }
    p->value_bytes += value.len;
    return query__check_limit(p, p->value_bytes, SEARCH_QUERY_BYTES_MAX, "bytes") ? value : BYTES_LIT("");
}

struct bytes query__value(struct search_parser *p) {
    if (!query__is_at_value(p))
        query__fail_syntax(p);
    struct search_token token = query__take(p);
    return query__resolve(p, &token);
}

struct bytes query__append_unescaped(struct search_parser *p, struct bytes text) {
    for (size_t at = 0; at < text.len; at++) {
        at += search_lexer_is_escape(text, at);
        buf_put_char(&p->unescaped, text.ptr[at]);
    }
    return buf_bytes(&p->unescaped);
}

struct bytes query__unescape(struct search_parser *p, struct bytes text) {
    p->unescaped.len = 0;
    return query__append_unescaped(p, text);
}

const struct search_field *query__any_field(struct search_parser *p, const struct search_token *name) {
    const struct search_field *field = search_schema_find_field(p->schema, query__unescape(p, name->text));
    if (field == NULL && p->lexer.dialect != 1)
        query__fail_at(p, name, "Unknown field");
    return field;
}

const struct search_field *query__field(struct search_parser *p, const struct search_token *name,
                                        enum search_field_kind kind) {
    const struct search_field *field = query__any_field(p, name);
    if (field == NULL || field->kind == kind)
        return field;
    if (p->lexer.dialect != 1) {
        char what[32];
        snprintf(what, sizeof what, "Expected a %s field", search_field_kinds[kind]);
        query__fail_at(p, name, what);
    }
    return NULL;
}

/* ---- nodes ---- */

struct clause *query__new(struct search_parser *p, enum search_node_kind kind) {
    query__check_limit(p, ++p->node_count, SEARCH_QUERY_NODES_MAX, "terms and operators");
    struct clause *clause = arena_zalloc(p->arena, sizeof *clause);
    clause->node.kind = kind;
    clause->node.weight = kind == SEARCH_NODE_TAG && p->options->is_hybrid ? 0 : 1;
    clause->height = 1;
    if (kind == SEARCH_NODE_AND) {
        clause->node.phrase.slop = p->options->slop;
        clause->node.phrase.is_in_order = p->options->is_in_order;
    }
    return clause;
}

struct clause *query__leaf(struct search_parser *p, enum search_node_kind kind,
                           const struct search_field *field) {
    if (field == NULL || (field->flags & SEARCH_NOINDEX))
        return query__new(p, SEARCH_NODE_NONE);
    struct clause *clause = query__new(p, kind);
    clause->node.field = (unsigned)(field - p->schema->fields);
    return clause;
}

static bool is_open_list(const struct clause *clause, enum search_node_kind kind) {
    return clause->node.kind == kind && !clause->is_closed &&
           (kind == SEARCH_NODE_AND || kind == SEARCH_NODE_OR);
}

static struct clause *add_child(struct search_parser *p, struct clause *parent, struct clause *child) {
    bool is_merged = is_open_list(child, parent->node.kind); /* I1 */
    const struct search_node *first = is_merged ? child->node.first_child : &child->node;
    if (parent->last_child == NULL)
        parent->node.first_child = first;
    else
        parent->last_child->node.next_sibling = first;
    parent->last_child = is_merged ? child->last_child : child;
    unsigned height = child->height + !is_merged; /* I2 */
    parent->height = MAX_OF(parent->height, height);
    query__check_limit(p, height, SEARCH_QUERY_DEPTH_MAX, "levels of operators");
    return parent;
}

struct clause *query__wrap(struct search_parser *p, enum search_node_kind kind, struct clause *child) {
    return child == NULL ? NULL : add_child(p, query__new(p, kind), child);
}

struct clause *query__join(struct search_parser *p, enum search_node_kind kind, struct clause *left,
                           struct clause *right) {
    if (left == NULL || right == NULL)
        return left != NULL ? left : right;
    return add_child(p, is_open_list(left, kind) ? left : query__wrap(p, kind, left), right);
}
