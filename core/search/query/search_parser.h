/* search_parser.h: what the files of the query parser share. Private to this directory.
 *
 * Callers need not check for errors after each call. The first error is kept, every token after it is TOKEN_END, and
 * functions still return harmless values. A NULL clause places no condition, as for a stop word; operators leave it
 * out. */
#pragma once

#include "core/search/query/search_lexer.h"
#include "core/search/query/search_query.h"

/* A node under construction. */
struct clause {
    struct search_node node;
    struct clause *last_child;
    unsigned height; /* nodes on the longest path down, including this one */
    /* The clause has attributes or is a phrase, so an enclosing AND or OR must not take over its children. */
    bool is_closed;
    bool is_quoted; /* a phrase in quotes, which ignores $slop and $inorder */
};

struct parameter {
    struct bytes name, value;
};

struct vector_clause {
    struct search_vector_query query;
    bool is_knn, has_filter; /* `has_filter`: a KNN clause whose filter is not just "*" */
    unsigned given;          /* one bit for each enum vector_attribute that the query has set */
};

struct search_parser {
    struct search_lexer lexer;
    const struct search_schema *schema;
    const struct search_query_options *options;
    struct arena *arena;
    struct buf *why;
    bool has_failed;
    /* The parser is at "=>[", which ends all levels of nesting. The flag saves each level from looking ahead again. */
    bool has_reached_knn;
    bool is_in_field;                /* after "@name:" */
    struct search_text_fields scope; /* the TEXT fields in which the current words are searched */
    struct search_text_fields stemmed_fields, empty_fields; /* fields without NOSTEM; with INDEXEMPTY */
    struct parameter *parameters;                           /* sorted by name */
    size_t parameter_count;
    struct vector_clause *vectors[SEARCH_QUERY_VECTORS_MAX];
    unsigned vector_count;
    unsigned depth, node_count, token_count;
    unsigned field_count;         /* the number of TOKEN_FIELD tokens consumed so far */
    size_t value_bytes;           /* of all resolved values, for SEARCH_QUERY_BYTES_MAX */
    struct buf unescaped, folded; /* scratch */
};

/* ---- search_parser.c: errors, tokens, values and nodes ---- */

/* These functions record an error, unless the parser has failed already. */
void query__fail(struct search_parser *p, const char *format, ...) ATTR_PRINTF(2, 3);
void query__fail_at(struct search_parser *p, const struct search_token *token, const char *what);
void query__fail_syntax(struct search_parser *p);
void query__fail_unsupported(struct search_parser *p, const char *feature);

/* Fails if `count` exceeds `max`. Returns false if the parser has failed, now or earlier. */
bool query__check_limit(struct search_parser *p, size_t count, size_t max, const char *what);

static inline bool query__is_at(const struct search_parser *p, int kind) {
    return p->lexer.token.kind == kind;
}

/* True if the current token is a word, a number, a quoted text or a parameter. */
bool query__is_at_value(const struct search_parser *p);

/* The kind of the token after the current one. */
int query__peek(const struct search_parser *p);

/* These functions consume the current token. query__take always does so. query__accept and query__accept_word do so
 * only if it matches, and return whether it did. query__expect fails unless it matches. */
struct search_token query__take(struct search_parser *p);
bool query__accept(struct search_parser *p, int kind);
bool query__accept_word(struct search_parser *p, const char *word);
struct search_token query__expect(struct search_parser *p, int kind);

/* Fills p->parameters from PARAMS. Fails if a name is repeated. */
void query__sort_parameters(struct search_parser *p);

/* The token's text, or the value of the parameter that it names. */
struct bytes query__resolve(struct search_parser *p, const struct search_token *token);

/* Consumes and resolves a value. */
struct bytes query__value(struct search_parser *p);

/* Appends `text` without its escapes to p->unescaped, and returns the whole buffer. */
struct bytes query__append_unescaped(struct search_parser *p, struct bytes text);

/* Returns `text` without its escapes, as the new contents of p->unescaped. */
struct bytes query__unescape(struct search_parser *p, struct bytes text);

/* Both functions find the field that the token names. They return NULL if there is none, and query__field also if
 * the field has another kind. In dialect 2 the parser then fails. */
const struct search_field *query__any_field(struct search_parser *p, const struct search_token *name);
const struct search_field *query__field(struct search_parser *p, const struct search_token *name,
                                        enum search_field_kind kind);

struct clause *query__new(struct search_parser *p, enum search_node_kind kind);

/* Makes a node for a condition on a field. Its kind is SEARCH_NODE_NONE if the field is NULL or not indexed. */
struct clause *query__leaf(struct search_parser *p, enum search_node_kind kind,
                           const struct search_field *field);

/* Puts a NOT or OPTIONAL node above `child`. Returns NULL if the child is NULL. */
struct clause *query__wrap(struct search_parser *p, enum search_node_kind kind, struct clause *child);

/* Combines two clauses with AND or OR. If one of them is NULL, returns the other. */
struct clause *query__join(struct search_parser *p, enum search_node_kind kind, struct clause *left,
                           struct clause *right);

/* ---- search_query_terms.c ---- */

/* Adds `field` to the set if it is an indexed TEXT field. `field` may be NULL. */
void query__add_text_field(struct search_text_fields *set, const struct search_field *field);

/* Parses a word, a pattern or a phrase. */
struct clause *query__text(struct search_parser *p);

/* Parses the list of tags that follows "@name:{". */
struct clause *query__tags(struct search_parser *p, const struct search_token *name);

/* ---- search_query_ranges.c ---- */

/* Parses the numeric, geographic or vector range that follows "@name:[". */
struct clause *query__range(struct search_parser *p, const struct search_token *name);

/* Parses the number that follows a comparison such as "@name >=". */
struct clause *query__comparison(struct search_parser *p, const struct search_token *name);

/* Makes a clause from a FILTER or GEOFILTER option of FT.SEARCH. argv[0] is that keyword. */
struct clause *query__filter_option(struct search_parser *p, const struct bytes *argv);

/* ---- search_query_attributes.c ---- */

/* Parses the attributes that follow "=>" in "clause=>{...}", and applies them to `clause`, which may be NULL. */
void query__attributes(struct search_parser *p, struct clause *clause);

/* Consumes the parameter that holds a vector for the field `name`, and adds it to the query. Never returns NULL. */
struct vector_clause *query__vector(struct search_parser *p, const struct search_token *name);

/* Parses what follows "=>" in "filter=>[KNN ...]". */
void query__knn(struct search_parser *p, bool has_filter);

/* Adds the vector search of p->options->similarity. Returns its clause if it is a range, and otherwise NULL. */
struct clause *query__similarity(struct search_parser *p);

/* Checks that the names of the distances are unique, and returns the query's vectors as an array in the arena. */
const struct search_vector_query *query__finish_vectors(struct search_parser *p);
