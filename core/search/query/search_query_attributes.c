/* search_query_attributes.c: attributes, "=>{$name: value; ...}", and the vector clauses that most of them belong to.
 *
 * KNN takes the same attributes inside its brackets and after them. BATCH_SIZE and SHARD_K_RATIO are checked and
 * then ignored: they tune algorithms that are not used here. */
#include "core/base/min_max.h"
#include "core/search/query/search_parser.h"

#include <float.h>
#include <limits.h>

#define KNN_COUNT_MAX (INT64_C(1) << 58)

/* ---- attributes of vectors ---- */

enum vector_attribute { DISTANCE_NAME, EF_RUNTIME, EPSILON, HYBRID_POLICY, BATCH_SIZE, SHARD_K_RATIO };

static const char bad_option[] = "SEARCH_OPTION_INVALID Invalid option";
static const char bad_value[] = "SEARCH_VALUE_BAD Invalid value was given";
static const char needs_filter[] =
    "SEARCH_HYBRID_ATTR_NON_HYBRID hybrid query attributes were sent for a non-hybrid query";

static void fail_vector(struct search_parser *p, const char *reason) {
    query__fail(p, "%s (Error parsing vector similarity parameters)", reason);
}

static bool is_hnsw(const struct search_parser *p, const struct vector_clause *vector) {
    return p->schema->fields[vector->query.field].vector.is_hnsw;
}

static uint64_t to_count(struct search_parser *p, struct bytes value) {
    uint64_t count = 0;
    if (!num_parse_uint(value, &count) || count == 0)
        fail_vector(p, bad_value);
    return count;
}

static double to_positive(struct search_parser *p, struct bytes value, double max) {
    double number = 0;
    if (!num_parse_double(value, &number) || number <= 0 || number > max)
        fail_vector(p, bad_value);
    return number;
}

static void set_distance_name(struct search_parser *p, struct vector_clause *vector, struct bytes value) {
    if (vector->query.distance_name.len != 0)
        query__fail(p, "SEARCH_FIELD_DUP Distance field was specified twice for vector query: %.*s and %.*s",
                    SEARCH_SHOWN(vector->query.distance_name), SEARCH_SHOWN(value));
    vector->query.distance_name = arena_copy(p->arena, value);
}

static void set_ef_runtime(struct search_parser *p, struct vector_clause *vector, struct bytes value) {
    if (!vector->is_knn || !is_hnsw(p, vector))
        fail_vector(p, bad_option);
    uint64_t count = to_count(p, value);
    vector->query.ef_runtime = (uint32_t)MIN_OF(count, SEARCH_EF_MAX);
}

static void set_epsilon(struct search_parser *p, struct vector_clause *vector, struct bytes value) {
    if (!is_hnsw(p, vector))
        fail_vector(p, bad_option);
    if (vector->is_knn)
        fail_vector(p, "SEARCH_RANGE_ATTR_NON_RANGE range query attributes were sent for a non-range query");
    vector->query.epsilon = to_positive(p, value, DBL_MAX);
}

static void set_policy(struct search_parser *p, struct vector_clause *vector, struct bytes value) {
    if (!vector->has_filter)
        fail_vector(p, needs_filter);
    vector->query.is_exact = bytes_is_word(value, "ADHOC_BF");
    if (!vector->query.is_exact && !bytes_is_word(value, "BATCHES"))
        fail_vector(p, "SEARCH_HYBRID_POLICY_BAD invalid hybrid policy was given");
}

static void check_batch_size(struct search_parser *p, struct vector_clause *vector, struct bytes value) {
    if (!vector->has_filter)
        fail_vector(p, needs_filter);
    to_count(p, value);
}

static void check_shard_ratio(struct search_parser *p, struct vector_clause *vector, struct bytes value) {
    if (!vector->is_knn)
        fail_vector(p, bad_option);
    to_positive(p, value, 1);
}

static const struct {
    const char *name;
    void (*apply)(struct search_parser *p, struct vector_clause *vector, struct bytes value);
} vector_attributes[] = {
    [DISTANCE_NAME] = {"YIELD_DISTANCE_AS", set_distance_name},
    [EF_RUNTIME] = {"EF_RUNTIME", set_ef_runtime},
    [EPSILON] = {"EPSILON", set_epsilon},
    [HYBRID_POLICY] = {"HYBRID_POLICY", set_policy},
    [BATCH_SIZE] = {"BATCH_SIZE", check_batch_size},
    [SHARD_K_RATIO] = {"SHARD_K_RATIO", check_shard_ratio},
};

/* Applies an attribute to a vector clause. Returns false if vectors have no attribute of that name. */
static bool apply_to_vector(struct search_parser *p, struct vector_clause *vector, struct bytes name,
                            struct bytes value) {
    for (unsigned i = 0; i < COUNT_OF(vector_attributes); i++) {
        if (!bytes_is_word(name, vector_attributes[i].name))
            continue;
        vector_attributes[i].apply(p, vector, value);
        if (vector->given >> i & 1)
            fail_vector(p, "SEARCH_PARAM_DUP Parameter was specified twice");
        vector->given |= 1u << i;
        return true;
    }
    return false;
}

/* ---- attributes of any clause ---- */

static bool to_boolean(struct bytes value, bool *is_true_out) {
    *is_true_out = bytes_is_word(value, "true") || bytes_is_word(value, "1");
    return *is_true_out || bytes_is_word(value, "false") || bytes_is_word(value, "0");
}

static void apply_to_clause(struct search_parser *p, struct clause *clause, struct bytes name,
                            struct bytes value) {
    struct search_node *node = &clause->node;
    bool has_slop = node->kind == SEARCH_NODE_AND && !clause->is_quoted;
    bool is_valid = false, is_true;
    if (bytes_is_word(name, "weight")) {
        is_valid = num_parse_double(value, &node->weight) && node->weight >= 0 && node->weight <= FLT_MAX;
        if (p->options->similarity != NULL)
            query__fail(
                p, "SEARCH_WEIGHT_NOT_ALLOWED Weight attributes are not allowed in FT.HYBRID VSIM FILTER");
        if (p->options->is_hybrid && node->kind == SEARCH_NODE_TAG)
            node->weight = 0;
    } else if (bytes_is_word(name, "slop")) {
        int64_t slop;
        is_valid = num_parse_int(value, &slop) && slop >= -1 && slop <= INT_MAX;
        if (is_valid && has_slop && slop >= 0)
            node->phrase.slop = (int)slop;
    } else if (bytes_is_word(name, "inorder")) {
        is_valid = to_boolean(value, &is_true);
        if (has_slop)
            node->phrase.is_in_order = is_true || p->options->is_in_order;
    } else if (bytes_is_word(name, "phonetic")) {
        is_valid = to_boolean(value, &is_true);
        if (is_true)
            query__fail_unsupported(p, "PHONETIC");
    } else {
        query__fail(p, "SEARCH_OPTION_INVALID Invalid attribute %.*s", SEARCH_SHOWN(name));
    }
    if (!is_valid)
        query__fail(p, "SEARCH_SYNTAX Invalid value (%.*s) for `%.*s`", SEARCH_SHOWN(value),
                    SEARCH_SHOWN(name));
    clause->is_closed = true;
}

/* Parses "{$name: value; ...}". `clause` and `vector` may each be NULL. */
static void parse_attributes(struct search_parser *p, struct clause *clause, struct vector_clause *vector) {
    struct clause ignored = {0};
    query__expect(p, '{');
    do {
        if (!query__is_at(p, TOKEN_PARAMETER))
            continue;
        struct bytes name = query__take(p).text;
        query__expect(p, ':');
        struct bytes value = query__value(p);
        if (vector == NULL || !apply_to_vector(p, vector, name, value))
            apply_to_clause(p, clause != NULL ? clause : &ignored, name, value);
    } while (query__accept(p, ';'));
    query__expect(p, '}');
}

void query__attributes(struct search_parser *p, struct clause *clause) {
    bool is_vector = clause != NULL && clause->node.kind == SEARCH_NODE_VECTOR_RANGE;
    parse_attributes(p, clause, is_vector ? p->vectors[clause->node.vector] : NULL);
}

/* ---- vector clauses ---- */

/* `field` is NULL if the parser has failed. */
static struct vector_clause *add_vector(struct search_parser *p, const struct search_field *field,
                                        struct search_token token) {
    struct vector_clause *vector = arena_zalloc(p->arena, sizeof *vector);
    struct bytes blob = query__resolve(p, &token);
    if (field == NULL || !query__check_limit(p, p->vector_count + 1, SEARCH_QUERY_VECTORS_MAX, "vectors"))
        return vector;
    if (blob.len != field->vector.blob_bytes)
        query__fail(p,
                    "SEARCH_QUERY_BAD Error parsing vector similarity query: query vector blob size (%zu) "
                    "does not match index's expected size (%u).",
                    blob.len, field->vector.blob_bytes);
    vector->query = (struct search_vector_query){
        .field = (unsigned)(field - p->schema->fields),
        .blob = arena_copy(p->arena, blob),
        .parameter = arena_copy(p->arena, token.text),
        .ef_runtime = field->vector.ef_runtime,
        .epsilon = field->vector.epsilon,
    };
    p->vectors[p->vector_count++] = vector;
    return vector;
}

struct vector_clause *query__vector(struct search_parser *p, const struct search_token *name) {
    struct search_token token = query__expect(p, TOKEN_PARAMETER);
    if (p->options->is_hybrid)
        query__fail(p, "SEARCH_VECTOR_NOT_ALLOWED Vector expressions are not allowed in FT.HYBRID %s",
                    p->options->similarity != NULL ? "VSIM FILTER" : "SEARCH");
    return add_vector(p, query__field(p, name, SEARCH_VECTOR), token);
}

static void check_policy(struct search_parser *p, const struct vector_clause *vector) {
    if (vector->query.is_exact && (vector->given >> BATCH_SIZE & 1))
        fail_vector(p,
                    "SEARCH_ADHOC_BATCH_SIZE_IRRELEVANT 'batch size' is irrelevant for the selected policy");
    if (vector->query.is_exact && (vector->given >> EF_RUNTIME & 1))
        fail_vector(p,
                    "SEARCH_ADHOC_EF_RUNTIME_IRRELEVANT 'EF_RUNTIME' is irrelevant for the selected policy");
}

static uint64_t parse_knn_count(struct search_parser *p) {
    struct search_token token = p->lexer.token;
    struct bytes value = query__value(p);
    uint64_t count = 0;
    if (!num_parse_uint(value, &count)) {
        if (token.is_parameter)
            query__fail(p, "SEARCH_NUMERIC_VALUE_INVALID Invalid numeric value (%.*s) for parameter `%.*s`",
                        SEARCH_SHOWN(value), SEARCH_SHOWN(token.text));
        else
            query__fail_at(p, &token, "Syntax error");
    }
    query__check_limit(p, count, KNN_COUNT_MAX, "nearest neighbours");
    return count;
}

static struct bytes default_distance_name(struct search_parser *p, unsigned field) {
    p->unescaped.len = 0;
    BUF_PUT_LIT(&p->unescaped, "__");
    buf_put_bytes(&p->unescaped, p->schema->fields[field].name);
    BUF_PUT_LIT(&p->unescaped, "_score");
    return arena_copy(p->arena, buf_bytes(&p->unescaped));
}

void query__knn(struct search_parser *p, bool has_filter) {
    query__expect(p, '[');
    if (!query__accept_word(p, "KNN"))
        query__fail_syntax(p);
    uint64_t count = parse_knn_count(p);
    struct search_token field = query__expect(p, TOKEN_FIELD);
    struct vector_clause *vector = query__vector(p, &field);
    vector->query.count = count;
    vector->is_knn = true;
    vector->has_filter = has_filter;
    while (query__is_at(p, TOKEN_WORD)) {
        struct bytes name = query__take(p).text, value = query__value(p);
        if (bytes_is_word(name, "AS"))
            set_distance_name(p, vector, value);
        else if (!apply_to_vector(p, vector, name, value))
            fail_vector(p, bad_option);
    }
    query__expect(p, ']');
    if (query__accept(p, TOKEN_ARROW))
        parse_attributes(p, NULL, vector);
    check_policy(p, vector);
    if (vector->query.distance_name.len == 0)
        vector->query.distance_name = default_distance_name(p, vector->query.field);
}

struct clause *query__similarity(struct search_parser *p) {
    const struct search_similarity *given = p->options->similarity;
    const struct search_field *field = search_schema_find_field(p->schema, given->field);
    if (field == NULL || field->kind != SEARCH_VECTOR) {
        query__fail(p, "SEARCH_SYNTAX %s field `%.*s`", field == NULL ? "Unknown" : "Expected a VECTOR",
                    SEARCH_SHOWN(given->field));
        return NULL;
    }
    struct vector_clause *vector =
        add_vector(p, field, (struct search_token){.text = given->parameter, .is_parameter = true});
    vector->is_knn = vector->has_filter = !given->is_range;
    vector->query.count = given->is_range ? 0 : given->count;
    vector->query.radius = given->radius;
    vector->query.distance_name = default_distance_name(p, vector->query.field); /* or hits would lack it */
    for (unsigned i = 0; i < given->attribute_count; i++)
        (void)apply_to_vector(p, vector, given->attributes[i].name, given->attributes[i].value);
    check_policy(p, vector);
    return given->is_range ? query__leaf(p, SEARCH_NODE_VECTOR_RANGE, field) : NULL; /* of vector 0 */
}

const struct search_vector_query *query__finish_vectors(struct search_parser *p) {
    struct search_vector_query *vectors = arena_alloc(p->arena, p->vector_count * sizeof *vectors);
    for (unsigned i = 0; i < p->vector_count; i++) {
        vectors[i] = p->vectors[i]->query;
        struct bytes name = vectors[i].distance_name;
        if (name.len == 0)
            continue;
        if (search_schema_find_field(p->schema, name) != NULL)
            query__fail(p, "SEARCH_INDEX_EXISTS Property `%.*s` already exists in schema",
                        SEARCH_SHOWN(name));
        for (unsigned earlier = 0; earlier < i; earlier++)
            if (bytes_equal(vectors[earlier].distance_name, name))
                query__fail(p, "SEARCH_FIELD_DUP Property `%.*s` specified more than once",
                            SEARCH_SHOWN(name));
    }
    return vectors;
}
