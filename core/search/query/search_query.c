/* search_query.c: parses the operators of a query by precedence climbing.
 *
 * The result is a tree that needs no further checks. In dialect 2, with a TAG, a NUMERIC and a TEXT field:
 *
 *     @kind:{Road|city} @price:[0 1000] -the -steel       AND
 *                                                           OR
 *                                                             TAG "road"
 *                                                             TAG "city"
 *                                                           RANGE 0 to 1000
 *                                                           NOT                  "the" is a stop word
 *                                                             WORD "steel"
 *
 * The grammar is:
 *
 *   query    ("*" | clauses) ["=>[KNN ...]"]
 *   clauses  operand | clauses clauses | clauses "|" clauses | clauses "=>{...}"
 *   operand  text | "(" clauses ")" | "-" clauses | "~" clauses | "@a|b:" clauses
 *            | "@a:{...}" | "@a:[...]" | "@a" comparison | "ismissing(@a)"
 *
 * The dialects differ in how far an operator reaches. Each token has a *strength*, which is its precedence. AND has
 * no token, so its strength is that of the token that begins its right side. In Redis those tokens differ in
 * strength, which gives these irregular results:
 *
 *   query      dialect 1    dialect 2
 *   -a b       -(a b)       (-a) b
 *   -a b*      -(a b*)      -(a b*)
 *   @t:a|b     @t:(a|b)     (@t:a)|b
 *   a* b|c     a* (b|c)     (a* b)|c
 *   a|b @t:x   (a|b) @t:x   a|(b @t:x)
 *   a|b|c @t:x (a|b|c) @t:x (a|b|c) @t:x
 *
 * Unlike in Redis, attributes apply only to their group, so the slop of `(a b)=>{$slop:0} c` does not cover c. A list
 * of tags must end with }. Dialect 1 accepts a star in parentheses and a stop word in a tag of several words, and
 * refuses a surplus }. A radius such as 1e1000 is accepted, and counts as infinite.
 *
 *   I1  After the first error, every token is TOKEN_END. So all loops end without testing for errors.
 *   I2  A query that was parsed without an error has a root, and at most SEARCH_QUERY_DEPTH_MAX levels. So the code
 *       that evaluates it may use recursion. */
#include "core/base/min_max.h"
#include "core/search/query/search_parser.h"

enum {
    SYNTAX_MAX = 2,   /* later dialects have the syntax of this one */
    AND_STRENGTH = 4, /* the strength with which AND takes its right operand */
    /* Query builders nest parentheses that add no level to the tree, so more of those are allowed. */
    NESTING_MAX = 4 * SEARCH_QUERY_DEPTH_MAX,
};

/* The strength of each token in dialects 1 and 2. An operand continues while the next token is stronger than the
 * operator that it belongs to. A token of strength 0 ends every operand. */
static const uint8_t strengths[TOKEN_KIND_END][SYNTAX_MAX] = {
    ['~'] = {1, 2},
    ['"'] = {2, 2},
    ['-'] = {3, 2},
    ['('] = {4, 2},
    ['%'] = {4, 3},
    ['|'] = {5, 1},
    [TOKEN_WORD] = {4, 2},
    [TOKEN_QUOTED] = {0, 2},
    [TOKEN_FIELD] = {4, 2},
    [TOKEN_NUMBER] = {4, 3},
    [TOKEN_PARAMETER] = {0, 3},
    [TOKEN_AFFIX] = {4, 3},
    [TOKEN_WILDCARD] = {0, 3},
    [TOKEN_ARROW] = {6, 6},
};

static unsigned strength_of(const struct search_parser *p, int kind) {
    return strengths[kind][p->lexer.dialect - 1];
}

static struct clause *parse_clauses(struct search_parser *p, unsigned strength);

static struct clause *parse_in_fields(struct search_parser *p, struct search_text_fields fields) {
    struct search_text_fields outer = p->scope;
    bool was_in_field = p->is_in_field;
    for (size_t i = 0; i < COUNT_OF(fields.bits); i++)
        p->scope.bits[i] &= fields.bits[i];
    p->is_in_field = true;
    struct clause *clause = parse_clauses(p, strength_of(p, TOKEN_FIELD));
    p->scope = outer;
    p->is_in_field = was_in_field;
    return clause;
}

static struct clause *parse_field(struct search_parser *p) {
    if (p->is_in_field && p->lexer.dialect != 1)
        query__fail_syntax(p);
    struct search_token name = query__take(p);
    if (name.comparison != 0)
        return query__comparison(p, &name);
    struct search_text_fields fields = {0};
    bool is_list = query__is_at(p, '|');
    while (query__accept(p, '|')) {
        query__add_text_field(&fields, query__field(p, &name, SEARCH_TEXT));
        name = query__expect(p, query__is_at(p, TOKEN_NUMBER) ? TOKEN_NUMBER : TOKEN_WORD);
    }
    bool is_known =
        query__any_field(p, &name) != NULL; /* an unknown field is reported before a missing ":" */
    query__expect(p, ':');
    if (!is_list && (query__is_at(p, '{') || query__is_at(p, '['))) {
        struct clause *clause = query__take(p).kind == '{' ? query__tags(p, &name) : query__range(p, &name);
        return is_known ? clause : NULL; /* dialect 1 leaves such a clause out, like a stop word */
    }
    query__add_text_field(&fields, query__field(p, &name, SEARCH_TEXT));
    return parse_in_fields(p, fields);
}

static struct clause *parse_missing(struct search_parser *p) {
    query__take(p);
    query__expect(p, '(');
    struct search_token name = query__expect(p, TOKEN_FIELD);
    const struct search_field *field = query__any_field(p, &name);
    query__expect(p, ')');
    if (field != NULL && !(field->flags & SEARCH_INDEXMISSING))
        query__fail_at(p, &name, "'ismissing' requires defining the field with 'INDEXMISSING'");
    return query__leaf(p, SEARCH_NODE_MISSING, field);
}

static struct clause *parse_operand(struct search_parser *p) {
    int kind = p->lexer.token.kind;
    if (query__accept(p, '(')) {
        struct clause *inner = parse_clauses(p, 0);
        query__expect(p, ')');
        return inner;
    }
    if (query__accept(p, '-') || query__accept(p, '~'))
        return query__wrap(p, kind == '-' ? SEARCH_NODE_NOT : SEARCH_NODE_OPTIONAL,
                           parse_clauses(p, strength_of(p, kind)));
    if (kind == TOKEN_FIELD)
        return parse_field(p);
    if (kind == TOKEN_WORD && p->lexer.dialect != 1 && !p->is_in_field &&
        bytes_is_word(p->lexer.token.text, "ismissing") && query__peek(p) == '(')
        return parse_missing(p);
    return query__text(p);
}

/* Parses what follows "|" after two or more alternatives that name no field, and adds it to `list`. In dialect 2, a
 * field after such a list filters the whole list: "a|b|c @t:x" means "(a|b|c) @t:x". */
static struct clause *parse_further_alternative(struct search_parser *p, struct clause *list) {
    unsigned field_count = p->field_count;
    struct clause *last = parse_clauses(p, AND_STRENGTH);
    bool is_text = p->field_count == field_count;
    while (strength_of(p, p->lexer.token.kind) > strength_of(p, '|') && !query__is_at(p, TOKEN_ARROW)) {
        struct clause *next = parse_clauses(p, AND_STRENGTH);
        if (is_text && p->field_count != field_count)
            return query__join(p, SEARCH_NODE_AND, query__join(p, SEARCH_NODE_OR, list, last), next);
        last = query__join(p, SEARCH_NODE_AND, last, next);
    }
    return query__join(p, SEARCH_NODE_OR, list, last);
}

/* Parses the operand of an operator of this strength. */
static struct clause *parse_clauses(struct search_parser *p, unsigned strength) {
    query__check_limit(p, ++p->depth, NESTING_MAX, "levels of nesting");
    unsigned field_count = p->field_count, bar_count = 0;
    struct clause *left = parse_operand(p);
    while (strength_of(p, p->lexer.token.kind) > strength) {
        p->has_reached_knn = p->has_reached_knn || (query__is_at(p, TOKEN_ARROW) && query__peek(p) == '[');
        if (p->has_reached_knn)
            break;
        if (query__accept(p, TOKEN_ARROW)) {
            query__attributes(p, left);
            if (p->is_in_field && strength == strength_of(p, TOKEN_FIELD))
                strength = AND_STRENGTH; /* in "@t:a=>{...} b*", the field does not reach b* */
        } else if (query__accept(p, '|')) {
            if (++bar_count >= 2 && p->field_count == field_count && p->lexer.dialect != 1)
                left = parse_further_alternative(p, left);
            else
                left = query__join(p, SEARCH_NODE_OR, left, parse_clauses(p, strength_of(p, '|')));
        } else {
            left = query__join(p, SEARCH_NODE_AND, left, parse_clauses(p, AND_STRENGTH));
        }
    }
    p->depth--;
    return left;
}

/* Consumes "*" in any number of parentheses. Otherwise consumes nothing, and returns false. */
static bool accept_all(struct search_parser *p) {
    struct search_lexer start = p->lexer;
    size_t open = 0;
    while (query__accept(p, '('))
        open++;
    if (!query__accept(p, '*') && !p->has_failed) {
        p->lexer = start;
        return false;
    }
    for (; open > 0; open--)
        query__expect(p, ')');
    return true;
}

/* ---- options ---- */

static void choose_text_fields(struct search_parser *p) {
    struct search_args names = p->options->fields;
    for (unsigned i = 0; i < p->schema->field_count; i++) {
        const struct search_field *field = &p->schema->fields[i];
        if (names.count == 0)
            query__add_text_field(&p->scope, field);
        if (!(field->flags & SEARCH_NOSTEM))
            query__add_text_field(&p->stemmed_fields, field);
        if (field->flags & SEARCH_INDEXEMPTY)
            query__add_text_field(&p->empty_fields, field);
    }
    if (!query__check_limit(p, (size_t)names.count, SEARCH_FIELDS_MAX, "INFIELDS"))
        return;
    for (int i = 0; i < names.count; i++)
        query__add_text_field(&p->scope, search_schema_find_field(p->schema, names.at[i]));
}

static struct clause *new_keys(struct search_parser *p) {
    size_t count = (size_t)p->options->keys.count;
    if (p->options->keys.at == NULL || !query__check_limit(p, count, SEARCH_QUERY_NODES_MAX, "INKEYS"))
        return NULL;
    struct bytes *keys = arena_alloc(p->arena, count * sizeof *keys);
    for (size_t i = 0; i < count; i++)
        keys[i] =
            arena_copy(p->arena, query__resolve(p, &(struct search_token){.text = p->options->keys.at[i]}));
    struct clause *clause = query__new(p, SEARCH_NODE_KEYS);
    clause->node.keys.at = keys;
    clause->node.keys.count = count;
    return clause;
}

static struct clause *parse_filter_options(struct search_parser *p) {
    struct clause *filters = new_keys(p);
    for (unsigned i = 0; i < p->options->filter_count; i++)
        filters = query__join(p, SEARCH_NODE_AND, filters, query__filter_option(p, p->options->filters[i]));
    return filters;
}

static void parse_query(struct search_parser *p, struct search_query *query) {
    query__take(p);
    bool is_all = accept_all(p);
    struct clause *root = is_all || query__is_at(p, TOKEN_END) ? NULL : parse_clauses(p, 0);
    struct clause *filters = parse_filter_options(p);
    query->has_knn = p->lexer.dialect != 1 && query__accept(p, TOKEN_ARROW);
    if (query->has_knn)
        query__knn(p, root != NULL || filters != NULL);
    query__expect(p, TOKEN_END);
    if (p->options->similarity != NULL) {
        query->has_knn = !p->options->similarity->is_range;
        root = query__join(p, SEARCH_NODE_AND, root, query__similarity(p));
    }
    if (root == NULL)
        root = query__new(p, is_all || query->has_knn ? SEARCH_NODE_ALL : SEARCH_NODE_NONE);
    root = query__join(p, SEARCH_NODE_AND, filters, root);
    dcheck(p->has_failed || root->height <= SEARCH_QUERY_DEPTH_MAX); /* I2 */
    query->root = &root->node;
    query->vectors = query__finish_vectors(p);
    query->vector_count = p->vector_count;
}

const struct search_query *search_query_parse(struct bytes text, const struct search_schema *schema,
                                              const struct search_query_options *options, struct arena *arena,
                                              struct buf *why) {
    struct search_parser p = {
        .lexer = {.text = text, .dialect = MIN_OF(options->dialect, SYNTAX_MAX)},
        .schema = schema,
        .options = options,
        .arena = arena,
        .why = why,
    };
    struct search_query *query = arena_zalloc(arena, sizeof *query);
    query->language = options->language != NULL ? options->language : schema->language;
    query__check_limit(&p, text.len, SEARCH_QUERY_BYTES_MAX, "bytes");
    query__sort_parameters(&p);
    choose_text_fields(&p);
    parse_query(&p, query);
    buf_deinit(&p.unescaped);
    buf_deinit(&p.folded);
    return p.has_failed ? NULL : query;
}
