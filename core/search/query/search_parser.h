/* search_parser.h: what the files of the query parser share. Private to this directory.
 *
 * Failure is sticky: the first error is kept, every token after it is TOKEN_END, and functions still return harmless
 * values. A NULL clause is one that says nothing, such as a stop word; operators leave it out. */
#pragma once

#include "core/search/query/search_lexer.h"
#include "core/search/query/search_query.h"

/* A node under construction. */
struct clause {
    struct search_node node;
    struct clause *last_child;
    unsigned height;
    bool is_closed; /* it has settings of its own, so an enclosing AND or OR cannot take over its children */
    bool is_quoted;
};

struct parameter {
    struct bytes name, value;
};

struct vector_clause {
    struct search_vector_query query;
    bool is_knn, has_filter;
    unsigned given; /* one bit for each attribute */
};

struct search_parser {
    struct search_lexer lexer;
    const struct search_schema *schema;
    const struct search_query_options *options;
    struct arena *arena;
    struct buf *why;
    bool has_failed;
    bool has_reached_knn;            /* "=>[" ends all levels; only the first looks ahead for it */
    bool is_in_field;                /* after "@name:" */
    struct search_text_fields scope; /* where words are searched */
    struct search_text_fields stemmed_fields, empty_fields;
    struct parameter *parameters; /* sorted */
    size_t parameter_count;
    struct vector_clause *vectors[SEARCH_QUERY_VECTORS_MAX];
    unsigned vector_count;
    unsigned depth, node_count, token_count;
    unsigned field_count; /* TOKEN_FIELD taken so far */
    size_t value_bytes;
    struct buf unescaped, folded; /* scratch */
};

/* ---- search_parser.c: errors, tokens, values and nodes ---- */

void query__fail(struct search_parser *p, const char *format, ...) ATTR_PRINTF(2, 3);
void query__fail_at(struct search_parser *p, const struct search_token *token, const char *what);
void query__fail_syntax(struct search_parser *p);
void query__fail_unsupported(struct search_parser *p, const char *feature);

/* Fails if `count` exceeds `max`. Returns false if the parser has failed. */
bool query__check_limit(struct search_parser *p, size_t count, size_t max, const char *what);

static inline bool query__is_at(const struct search_parser *p, int kind) {
    return p->lexer.token.kind == kind;
}

/* At a word, a number, a quoted text or a parameter. */
bool query__is_at_value(const struct search_parser *p);

/* The kind of the token after the current one. */
int query__peek(const struct search_parser *p);

/* These consume the current token: always, if it matches, or failing unless it matches. */
struct search_token query__take(struct search_parser *p);
bool query__accept(struct search_parser *p, int kind);
bool query__accept_word(struct search_parser *p, const char *word);
struct search_token query__expect(struct search_parser *p, int kind);

void query__sort_parameters(struct search_parser *p);

/* The token's text, or the value of the parameter that it names. */
struct bytes query__resolve(struct search_parser *p, const struct search_token *token);

/* Consumes and resolves a value. */
struct bytes query__value(struct search_parser *p);

/* Appends to p->unescaped, and returns all of that. */
struct bytes query__append_unescaped(struct search_parser *p, struct bytes text);

/* Replaces p->unescaped. */
struct bytes query__unescape(struct search_parser *p, struct bytes text);

/* The field that the token names. NULL if there is none, or it has another kind, which in dialect 2 also fails. */
const struct search_field *query__any_field(struct search_parser *p, const struct search_token *name);
const struct search_field *query__field(struct search_parser *p, const struct search_token *name,
                                        enum search_field_kind kind);

struct clause *query__new(struct search_parser *p, enum search_node_kind kind);

/* A node about a field. Its kind is NONE if the field is NULL or not indexed. */
struct clause *query__leaf(struct search_parser *p, enum search_node_kind kind,
                           const struct search_field *field);

/* NOT or OPTIONAL; AND or OR. */
struct clause *query__wrap(struct search_parser *p, enum search_node_kind kind, struct clause *child);
struct clause *query__join(struct search_parser *p, enum search_node_kind kind, struct clause *left,
                           struct clause *right);

/* ---- search_query_terms.c ---- */

/* Adds the field if it is an indexed TEXT field. It may be NULL. */
void query__add_text_field(struct search_text_fields *set, const struct search_field *field);

/* A word, a pattern or a phrase. */
struct clause *query__text(struct search_parser *p);

/* What follows "@name:{". */
struct clause *query__tags(struct search_parser *p, const struct search_token *name);

/* ---- search_query_ranges.c ---- */

/* What follows "@name:[", and an operator such as "@name >=". */
struct clause *query__range(struct search_parser *p, const struct search_token *name);
struct clause *query__comparison(struct search_parser *p, const struct search_token *name);

/* FILTER or GEOFILTER with its arguments. */
struct clause *query__filter_option(struct search_parser *p, const struct bytes *argv);

/* ---- search_query_attributes.c ---- */

/* What follows "=>" in "clause=>{...}". */
void query__attributes(struct search_parser *p, struct clause *clause);

/* Consumes the parameter with a vector, and adds it to the query. Never NULL. */
struct vector_clause *query__vector(struct search_parser *p, const struct search_token *name);

/* What follows "=>" in "filter=>[KNN ...]". */
void query__knn(struct search_parser *p, bool has_filter);

/* Checks the vectors against each other, and gives them in the arena. */
const struct search_vector_query *query__finish_vectors(struct search_parser *p);
