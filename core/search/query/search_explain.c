/* search_explain.c: writes the tree that the matcher runs in the notation of RediSearch 8.8, which RedisInsight parses.
 * For `@kind:{road} bikes`:
 *
 *     INTERSECT {
 *       TAG:@kind {
 *         road
 *       }
 *       UNION {
 *         bikes
 *         +bike(expanded)       all words with this stem
 *         bike(expanded)        the stem as a word
 *       }
 *     }
 *
 * The tree often differs from Redis's: nested intersections are merged, @f:{a|b} is a union of two clauses, and a
 * clause that cannot match is <empty>. The size of a vector is checked, as in a query. As with Redis 8.8, RedisInsight
 * cannot draw a star, prefixes, patterns, -inf, vectors or an empty query. */
#include "core/search/query/search_explain.h"

#include "core/search/query/search_parser.h"

#include <inttypes.h>
#include <math.h>

struct explanation {
    const struct search_query *query;
    const struct search_schema *schema;
    struct search_stemmer *stemmer;
    struct search_text_fields all_fields;            /* that a word without "@name:" is looked for in */
    struct bytes text_names[SEARCH_TEXT_FIELDS_MAX]; /* by text_number */
    struct buf *out;
    int depth;
};

static void explain_node(struct explanation *e, const struct search_node *node);

/* Writes a client's text between two fixed ones. A control character becomes a space, so that a line stays one. */
static void put_between(struct explanation *e, const char *before, struct bytes text, const char *after) {
    buf_put_bytes(e->out, bytes_cstr(before));
    for (size_t i = 0; i < text.len && e->out->len <= SEARCH_EXPLAIN_BYTES_MAX; i++)
        buf_put_char(e->out, (uint8_t)text.ptr[i] < ' ' ? (char)' ' : text.ptr[i]);
    buf_put_bytes(e->out, bytes_cstr(after));
}

/* Begins a line that is indented by `depth_change` more levels than the last one. */
static void put_line(struct explanation *e, int depth_change, const char *text) {
    e->depth += depth_change;
    buf_printf(e->out, "\n%*s%s", 2 * e->depth, "", text);
}

static bool is_exact_phrase(const struct search_node *node) {
    return node->phrase.slop == 0 && node->phrase.is_in_order;
}

/* The attributes of a block are its last line. Redis puts them after the brace, where RedisInsight fails on them. */
static void explain_attributes(struct explanation *e, const struct search_node *node, bool is_block) {
    bool has_positions = node->kind == SEARCH_NODE_AND && !is_exact_phrase(node) &&
                         (node->phrase.slop >= 0 || node->phrase.is_in_order);
    if (node->weight == 1 && !has_positions)
        return;
    if (is_block)
        put_line(e, 0, "=> {");
    else
        BUF_PUT_LIT(e->out, " => {");
    if (node->weight != 1)
        buf_printf(e->out, " $weight: %g;", node->weight);
    if (has_positions && node->phrase.slop >= 0)
        buf_printf(e->out, " $slop: %d;", node->phrase.slop);
    if (has_positions)
        buf_printf(e->out, " $inorder: %s;", node->phrase.is_in_order ? "true" : "false");
    BUF_PUT_LIT(e->out, " }");
}

/* Opens a block with a list of nodes. The caller closes it. */
static void explain_block(struct explanation *e, const char *opening, const struct search_node *first) {
    buf_put_bytes(e->out, bytes_cstr(opening));
    e->depth++;
    for (const struct search_node *node = first; node != NULL && e->out->len <= SEARCH_EXPLAIN_BYTES_MAX;
         node = node->next_sibling) {
        put_line(e, 0, "");
        explain_node(e, node);
    }
}

static void explain_fields(struct explanation *e, const struct search_node *node) {
    const char *separator = "@";
    if (node->kind != SEARCH_NODE_WORD ||
        memcmp(&node->term.fields, &e->all_fields, sizeof e->all_fields) == 0)
        return;
    for (unsigned i = 0; i < e->schema->text_field_count; i++) {
        if (node->term.fields.bits[i / 64] >> i % 64 & 1) {
            put_between(e, separator, e->text_names[i], "");
            separator = "|";
        }
    }
    buf_put_char(e->out, ':');
}

static void explain_stemmed(struct explanation *e, const struct search_node *node) {
    struct bytes word = node->term.text, stem = search_stemmer_stem(e->stemmer, word);
    BUF_PUT_LIT(e->out, "UNION {");
    for (int i = 0; i < (bytes_equal(word, stem) ? 2 : 3); i++) {
        put_line(e, i == 0, "");
        explain_fields(e, node);
        put_between(e, i == 1 ? "+" : "", i == 0 ? word : stem, i == 0 ? "" : "(expanded)");
    }
}

static const char *glob_opening(struct bytes glob) {
    if (glob.len < 2 || glob.ptr[0] != '*' || memchr(glob.ptr, '?', glob.len) != NULL ||
        memchr(glob.ptr + 1, '*', glob.len - 2) != NULL)
        return "WILDCARD{";
    return glob.ptr[glob.len - 1] == '*' ? "INFIX{" : "SUFFIX{";
}

static void explain_term(struct explanation *e, const struct search_node *node) {
    struct bytes text = node->term.text;
    explain_fields(e, node);
    switch (node->term.pattern) {
    case SEARCH_EXACT: put_between(e, "", text, text.len == 0 ? "\"\"" : ""); break;
    case SEARCH_STEMMED: explain_stemmed(e, node); break;
    case SEARCH_PREFIX: put_between(e, "PREFIX{", text, "*}"); break;
    case SEARCH_GLOB: put_between(e, glob_opening(text), text, "}"); break;
    case SEARCH_FUZZY: put_between(e, "FUZZY{", text, "}"); break;
    }
}

/* Writes a bound of a range with six decimals, or with all its digits if those would round it. RedisInsight cannot read
 * an exponent. */
static void explain_bound(struct explanation *e, double bound) {
    enum { USUAL_DECIMALS = 6, DOUBLE_DIGITS = 17 };
    size_t start = e->out->len;
    double shown;
    buf_printf(e->out, "%.*f", USUAL_DECIMALS, bound);
    if (isinf(bound) ||
        (num_parse_double(bytes_of(e->out->ptr + start, e->out->len - start), &shown) && shown == bound))
        return;
    e->out->len = start;
    buf_printf(e->out, "%.*f", DOUBLE_DIGITS - 1 - (int)floor(log10(fabs(bound))), bound);
    while (e->out->ptr[e->out->len - 1] == '0')
        e->out->len--;
}

static void explain_range(struct explanation *e, const struct search_node *node, struct bytes field) {
    BUF_PUT_LIT(e->out, "NUMERIC {");
    explain_bound(e, node->range.is_min_exclusive ? nextafter(node->range.min, -INFINITY) : node->range.min);
    put_between(e, node->range.is_min_exclusive ? " < @" : " <= @", field,
                node->range.is_max_exclusive ? " < " : " <= ");
    explain_bound(e, node->range.is_max_exclusive ? nextafter(node->range.max, INFINITY) + 0.0
                                                  : node->range.max);
    buf_put_char(e->out, '}');
}

static void explain_vector(struct explanation *e, const struct search_vector_query *vector) {
    const struct search_field *field = &e->schema->fields[vector->field];
    put_between(e, " `$", vector->parameter, "`");
    put_between(e, " in vector index associated with field @", field->name, "");
    if (vector->ef_runtime != field->vector.ef_runtime)
        buf_printf(e->out, ", EF_RUNTIME = %" PRIu32, vector->ef_runtime);
    if (vector->epsilon != field->vector.epsilon)
        buf_printf(e->out, ", EPSILON = %g", vector->epsilon);
    if (vector->is_exact)
        BUF_PUT_LIT(e->out, ", HYBRID_POLICY = ADHOC_BF");
    if (vector->distance_name.len != 0)
        put_between(e, ", yields distance as `", vector->distance_name, "`");
    buf_put_char(e->out, '}');
}

static void explain_node(struct explanation *e, const struct search_node *node) {
    const struct search_field *fields = e->schema->fields;
    int depth = e->depth;
    switch (node->kind) {
    case SEARCH_NODE_NONE: BUF_PUT_LIT(e->out, "<empty>"); break;
    case SEARCH_NODE_ALL: BUF_PUT_LIT(e->out, "<WILDCARD>"); break;
    case SEARCH_NODE_AND:
        explain_block(e, is_exact_phrase(node) ? "EXACT {" : "INTERSECT {", node->first_child);
        break;
    case SEARCH_NODE_OR: explain_block(e, "UNION {", node->first_child); break;
    case SEARCH_NODE_NOT: explain_block(e, "NOT{", node->first_child); break;
    case SEARCH_NODE_OPTIONAL: explain_block(e, "OPTIONAL{", node->first_child); break;
    case SEARCH_NODE_WORD: explain_term(e, node); break;
    case SEARCH_NODE_TAG:
        put_between(e, "TAG:@", fields[node->field].name, " {");
        put_line(e, 1, "");
        explain_term(e, node);
        break;
    case SEARCH_NODE_RANGE: explain_range(e, node, fields[node->field].name); break;
    case SEARCH_NODE_GEO:
        put_between(e, "GEO ", fields[node->field].name, ":");
        buf_printf(e->out, "{%f,%f --> %f m}", node->circle.centre.lon, node->circle.centre.lat,
                   node->circle.radius);
        break;
    case SEARCH_NODE_VECTOR_RANGE:
        buf_printf(e->out, "VECTOR {Vectors that are within %g distance radius from",
                   e->query->vectors[node->vector].radius);
        explain_vector(e, &e->query->vectors[node->vector]);
        break;
    case SEARCH_NODE_MISSING: put_between(e, "ISMISSING{", fields[node->field].name, "}"); break;
    case SEARCH_NODE_KEYS:             /* by name, because their numbers would show which of the keys exist */
        BUF_PUT_LIT(e->out, "IDS: {"); /* without the colon, RedisInsight expects numbers */
        for (size_t i = 0; i < node->keys.count; i++)
            put_between(e, "", node->keys.at[i], ",");
        buf_put_char(e->out, '}');
        break;
    }
    explain_attributes(e, node, e->depth > depth);
    while (e->depth > depth)
        put_line(e, -1, "}");
}

static void explain_knn(struct explanation *e) {
    const struct search_vector_query *knn = &e->query->vectors[e->query->vector_count - 1];
    bool has_filter = e->query->root->kind != SEARCH_NODE_ALL;
    if (has_filter) {
        explain_block(e, "VECTOR {", e->query->root);
        put_line(e, -1, "}");
    }
    buf_printf(e->out, "%s {K=%" PRIu64 " nearest vectors to", has_filter ? " =>" : "VECTOR", knn->count);
    explain_vector(e, knn);
}

bool search_explain(const struct search_query *query, const struct search_schema *schema, struct buf *text,
                    struct buf *why) {
    struct explanation e = {
        .query = query, .schema = schema, .stemmer = search_stemmer_new(query->language), .out = text};
    for (const struct search_field *field = schema->fields; field < schema->fields + schema->field_count;
         field++) {
        query__add_text_field(&e.all_fields, field);
        if (field->kind == SEARCH_TEXT && !(field->flags & SEARCH_NOINDEX))
            e.text_names[field->text_number] = field->name;
    }
    if (query->has_knn)
        explain_knn(&e);
    else
        explain_node(&e, query->root);
    buf_put_char(text, '\n');
    search_stemmer_free(e.stemmer);
    return text->len <= SEARCH_EXPLAIN_BYTES_MAX ||
           search_fail(why, "SEARCH_LIMIT_OVER The explanation exceeds %d bytes; explain a part of the query",
                       SEARCH_EXPLAIN_BYTES_MAX);
}
