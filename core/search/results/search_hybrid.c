/* search_hybrid.c: parses the clauses that only FT.HYBRID has, and computes its scores.
 *
 *   [2] SEARCH query [SCORER name] [YIELD_SCORE_AS name]
 *   VSIM @field $vector [KNN n options | RANGE n options] [FILTER query | FILTER n query options] [YIELD_SCORE_AS name]
 *   [COMBINE RRF n options | COMBINE LINEAR n options]
 *
 * Each n counts the arguments that follow it. Options are pairs of a name and a value, and one table describes them.
 * Those that tune the vector search become the attributes that `=>[KNN ...]` has in a query.
 *
 * Both queries use dialect 2, or a higher search-default-dialect, and cannot have vector clauses. Tags add nothing to
 * the text score. The FILTER of VSIM restricts only the vector search, which is by default for the 10 nearest; POLICY
 * ADHOC makes it exact. For a distance d, the vector score is 1 / (1 + d) with L2, 1 - d / 2 with COSINE, and (1 + d) /
 * 2 with IP. LINEAR is ALPHA (0.3) times the text score plus BETA (0.7) times the vector score.
 *
 * Without LIMIT there are ten rows, or all with NOSORT. With LOAD, a row has @__key and @__score only if they are
 * named. A row lacks the score of a search that did not find it. Unlike in Redis, documents with equal scores are
 * ranked by key, CONSTANT must not be negative, and @__score can be renamed by LOAD, or used without being loaded.
 *
 * The scorer BM25STD.NORM scales the best text score to 1, which suits LINEAR. The YIELD_SCORE_AS of COMBINE renames
 * __score.
 *
 * Because ties are ranked by key, RRF may give such documents other scores than Redis. An expression should test the
 * score of one search with exists(@name) before it uses it. */
#include "core/search/results/search_hybrid.h"

#include <float.h>
#include <inttypes.h>
#include <math.h>

enum hybrid_section {
    OF_KNN = 1 << 0,
    OF_RANGE = 1 << 1,
    OF_FILTER = 1 << 2,
    OF_RRF = 1 << 3,
    OF_LINEAR = 1 << 4,
};

enum hybrid_option {
    OPTION_K,
    OPTION_EF_RUNTIME,
    OPTION_SHARD_K_RATIO,
    OPTION_RADIUS,
    OPTION_EPSILON,
    OPTION_POLICY,
    OPTION_BATCH_SIZE,
    OPTION_CONSTANT,
    OPTION_ALPHA,
    OPTION_BETA,
    OPTION_WINDOW,
    OPTION_SCORE_NAME,
    OPTION_END,
};

static const struct hybrid_option_row {
    const char *name;
    unsigned sections; /* enum hybrid_section */
    enum { TAKES_TEXT, TAKES_NUMBER, TAKES_INTEGER } kind;
    double min, max, preset;
    const char *attribute; /* the option's name in a query, if it is passed on as an attribute */
} hybrid_options[OPTION_END] = {
    [OPTION_K] = {"K", OF_KNN, TAKES_INTEGER, 1, 0x1p63, 10, NULL},
    [OPTION_EF_RUNTIME] = {"EF_RUNTIME", OF_KNN, TAKES_INTEGER, 1, 0x1p63, 0, "EF_RUNTIME"},
    [OPTION_SHARD_K_RATIO] = {"SHARD_K_RATIO", OF_KNN, TAKES_NUMBER, DBL_MIN, 1, 0, NULL},
    [OPTION_RADIUS] = {"RADIUS", OF_RANGE, TAKES_NUMBER, 0, HUGE_VAL, 0, NULL},
    [OPTION_EPSILON] = {"EPSILON", OF_RANGE, TAKES_NUMBER, DBL_MIN, DBL_MAX, 0, "EPSILON"},
    [OPTION_POLICY] = {"POLICY", OF_FILTER, TAKES_TEXT, 0, 0, 0, "HYBRID_POLICY"},
    [OPTION_BATCH_SIZE] = {"BATCH_SIZE", OF_FILTER, TAKES_TEXT, 0, 0, 0, "BATCH_SIZE"},
    [OPTION_CONSTANT] = {"CONSTANT", OF_RRF, TAKES_NUMBER, 0, DBL_MAX, 60, NULL},
    [OPTION_ALPHA] = {"ALPHA", OF_LINEAR, TAKES_NUMBER, -DBL_MAX, DBL_MAX, 0.3, NULL},
    [OPTION_BETA] = {"BETA", OF_LINEAR, TAKES_NUMBER, -DBL_MAX, DBL_MAX, 0.7, NULL},
    [OPTION_WINDOW] = {"WINDOW", OF_RRF | OF_LINEAR, TAKES_INTEGER, 1, INT32_MAX, 20, NULL},
    [OPTION_SCORE_NAME] = {"YIELD_SCORE_AS", OF_RRF | OF_LINEAR, TAKES_TEXT, 0, 0, 0, NULL},
};

struct hybrid_parser {
    struct search_args *args;
    struct buf *why;
    struct search_hybrid *hybrid;
    struct bytes texts[OPTION_END]; /* a NULL pointer if the option was not given */
    double numbers[OPTION_END];
};

/* ---- options ---- */

static bool is_given(const struct hybrid_parser *p, enum hybrid_option option) {
    return p->texts[option].ptr != NULL;
}

/* Takes the value of the option `name`, unless *value has one already. */
static bool take_once(struct search_args *args, const char *name, struct bytes *value) {
    if (value->ptr != NULL)
        return search_fail(args->why, "SEARCH_PARAM_DUP Duplicate %s argument", name);
    if (args->count == 0)
        return search_fail(args->why, "SEARCH_PARSE_ARGS Missing argument value for %s", name);
    *value = search_args_take(args);
    return true;
}

static bool fail_unknown_in(const struct search_args *args, const char *clause) {
    return search_fail(args->why, "SEARCH_ARG_UNRECOGNIZED Unknown argument `%.*s` in %s",
                       SEARCH_SHOWN(args->at[0]), clause);
}

static bool parse_pair(struct hybrid_parser *p, struct search_args *args, enum hybrid_section section,
                       const char *clause) {
    for (unsigned i = 0; i < OPTION_END; i++) {
        const struct hybrid_option_row *row = &hybrid_options[i];
        double *number = &p->numbers[i];
        if (!(row->sections & section) || !search_args_accept(args, row->name))
            continue;
        if (!take_once(args, row->name, &p->texts[i]))
            return false;
        bool is_valid = row->kind == TAKES_TEXT ||
                        (num_parse_double(p->texts[i], number) && *number >= row->min &&
                         *number <= row->max && (row->kind == TAKES_NUMBER || *number == floor(*number)));
        return is_valid || search_fail(p->why, "SEARCH_SYNTAX Invalid %s value", row->name);
    }
    return fail_unknown_in(args, clause);
}

/* Parses a count, and the pairs that it counts. */
static bool parse_pairs(struct hybrid_parser *p, enum hybrid_section section, const char *clause) {
    uint64_t count;
    if (p->args->count == 0)
        return search_fail(p->why, "SEARCH_PARSE_ARGS Missing argument count for %s", clause);
    if (!num_parse_uint(search_args_take(p->args), &count))
        return search_fail(p->why, "SEARCH_PARSE_ARGS Invalid argument count: expected an unsigned integer");
    if (count == 0 || count % 2 != 0)
        return search_fail(p->why,
                           "SEARCH_SYNTAX Invalid argument count: %" PRIu64
                           " (must be a positive even number for key/value pairs)",
                           count);
    for (unsigned taken = 0; taken < count; taken += 2) {
        if (p->args->count == 0)
            return search_fail(p->why, "SEARCH_SYNTAX Expected arguments %" PRIu64 ", but %u were provided",
                               count, taken);
        if (!parse_pair(p, p->args, section, clause))
            return false;
    }
    return true;
}

/* ---- clauses ---- */

/* Parses up to and including the word VSIM. */
static bool parse_text_search(struct hybrid_parser *p) {
    struct search_args *args = p->args;
    uint64_t count = SEARCH_LISTS_MAX;
    if (args->count != 0 && num_parse_uint(args->at[0], &count)) {
        if (count != SEARCH_LISTS_MAX)
            return search_fail(p->why, "SEARCH_PARSE_ARGS FT.HYBRID currently supports only two subqueries");
        search_args_take(args);
    }
    if (!search_args_accept(args, "SEARCH"))
        return search_fail(p->why, "SEARCH_SYNTAX SEARCH keyword is required");
    bool is_valid = take_once(args, "SEARCH", &p->hybrid->queries[SEARCH_LIST_TEXT]);
    while (is_valid && !search_args_accept(args, "VSIM")) {
        if (args->count == 0)
            return search_fail(p->why, "SEARCH_SYNTAX VSIM argument is required");
        if (search_args_accept(args, "DIALECT"))
            return search_fail(p->why, "SEARCH_PARSE_ARGS " SEARCH_HYBRID_DIALECT_ERROR);
        if (search_args_accept(args, "SCORER"))
            is_valid = search_args_text(args, "SCORER", &p->hybrid->scorer);
        else if (search_args_accept(args, "YIELD_SCORE_AS"))
            is_valid = search_args_text(args, "YIELD_SCORE_AS", &p->hybrid->score_names[SEARCH_LIST_TEXT]);
        else
            return fail_unknown_in(args, "SEARCH");
    }
    return is_valid;
}

static bool parse_vector_filter(struct hybrid_parser *p) {
    struct bytes *query = &p->hybrid->queries[SEARCH_LIST_VECTOR], *policy = &p->texts[OPTION_POLICY];
    struct search_args list;
    uint64_t count;
    if (p->args->count == 0)
        return search_fail(p->why, "SEARCH_PARSE_ARGS Missing argument count for FILTER");
    if (!num_parse_uint(p->args->at[0], &count))
        return search_args_text(p->args, "FILTER", query);
    if (count >= (uint64_t)p->args->count)
        return search_fail(p->why,
                           "SEARCH_SYNTAX Not enough arguments in FILTER, specified %" PRIu64
                           " but provided only %d",
                           count, p->args->count - 1);
    if (!search_args_list(p->args, "FILTER", &list) || !search_args_text(&list, "FILTER", query))
        return false;
    while (list.count != 0)
        if (!parse_pair(p, &list, OF_FILTER, "FILTER"))
            return false;
    if (bytes_is_word(*policy, "ADHOC"))
        *policy = BYTES_LIT("ADHOC_BF");
    else if (policy->ptr != NULL && !bytes_is_word(*policy, "BATCHES"))
        return search_fail(p->why,
                           "SEARCH_PARSE_ARGS POLICY: Invalid value for argument; use ADHOC or BATCHES");
    return true;
}

/* Takes the next argument if it begins with `prefix`, and writes the rest of it. */
static bool take_prefixed(struct search_args *args, char prefix, struct bytes *name_out) {
    *name_out = BYTES_NONE;
    if (args->count == 0 || args->at->len == 0 || args->at->ptr[0] != prefix)
        return false;
    struct bytes text = search_args_take(args);
    *name_out = bytes_of(text.ptr + 1, text.len - 1);
    return true;
}

static bool parse_vector_search(struct hybrid_parser *p) {
    struct search_args *args = p->args;
    struct search_similarity *similarity = &p->hybrid->similarity;
    if (!take_prefixed(args, '@', &similarity->field))
        return search_fail(p->why, "SEARCH_SYNTAX Missing @ prefix for vector field name");
    if (!take_prefixed(args, '$', &similarity->parameter))
        return search_fail(
            p->why, "SEARCH_SYNTAX Invalid vector argument, expected a parameter name starting with $");
    bool is_range = similarity->is_range = search_args_accept(args, "RANGE");
    if (is_range || search_args_accept(args, "KNN")) {
        enum hybrid_option required = is_range ? OPTION_RADIUS : OPTION_K;
        if (!(is_range ? parse_pairs(p, OF_RANGE, "RANGE") : parse_pairs(p, OF_KNN, "KNN")))
            return false;
        if (!is_given(p, required))
            return search_fail(p->why, "SEARCH_PARSE_ARGS Missing required argument %s",
                               hybrid_options[required].name);
    }
    if (search_args_accept(args, "FILTER") && !parse_vector_filter(p))
        return false;
    while (search_args_accept(args, "YIELD_SCORE_AS"))
        if (!take_once(args, "YIELD_SCORE_AS", &p->hybrid->score_names[SEARCH_LIST_VECTOR]))
            return false;
    return true;
}

static bool parse_method(struct hybrid_parser *p) {
    if (search_args_accept(p->args, "RRF"))
        return parse_pairs(p, OF_RRF, "RRF");
    if (!search_args_accept(p->args, "LINEAR"))
        return search_fail(p->why,
                           "SEARCH_PARSE_ARGS COMBINE: Invalid value for argument; use RRF or LINEAR");
    p->hybrid->fusion.is_linear = true;
    return parse_pairs(p, OF_LINEAR, "LINEAR") && (is_given(p, OPTION_ALPHA) == is_given(p, OPTION_BETA) ||
                                                   search_fail(p->why, "SEARCH_SYNTAX Missing value for %s",
                                                               is_given(p, OPTION_ALPHA) ? "BETA" : "ALPHA"));
}

static struct hybrid_parser begin_parsing(struct search_args *args, struct search_hybrid *hybrid) {
    struct hybrid_parser p = {.args = args, .why = args->why, .hybrid = hybrid};
    for (unsigned i = 0; i < OPTION_END; i++)
        p.numbers[i] = hybrid_options[i].preset;
    return p;
}

/* Applies the options of COMBINE, or their defaults. */
static void set_fusion(const struct hybrid_parser *p) {
    uint64_t window = (uint64_t)p->numbers[OPTION_WINDOW];
    struct search_similarity *similarity = &p->hybrid->similarity;
    struct search_fusion *fusion = &p->hybrid->fusion;
    similarity->count = MIN_OF(p->hybrid->neighbor_count, window);
    fusion->constant = p->numbers[OPTION_CONSTANT];
    fusion->weights[SEARCH_LIST_TEXT] = p->numbers[OPTION_ALPHA];
    fusion->weights[SEARCH_LIST_VECTOR] = p->numbers[OPTION_BETA];
    fusion->length_max[SEARCH_LIST_TEXT] = window;
    fusion->length_max[SEARCH_LIST_VECTOR] = similarity->is_range ? window : similarity->count;
    p->hybrid->combined_name = p->texts[OPTION_SCORE_NAME];
}

bool search_hybrid_parse(struct search_args *args, struct search_hybrid *hybrid_out) {
    *hybrid_out = (struct search_hybrid){.queries[SEARCH_LIST_VECTOR] = BYTES_LIT("*")};
    struct hybrid_parser p = begin_parsing(args, hybrid_out);
    if (!parse_text_search(&p) || !parse_vector_search(&p))
        return false;
    struct search_similarity *similarity = &hybrid_out->similarity;
    hybrid_out->fusion.is_normalized = bytes_equal(hybrid_out->scorer, BYTES_LIT("BM25STD.NORM"));
    hybrid_out->neighbor_count = (uint64_t)p.numbers[OPTION_K];
    similarity->radius = p.numbers[OPTION_RADIUS];
    for (unsigned i = 0; i < OPTION_END; i++) {
        if (hybrid_options[i].attribute == NULL || !is_given(&p, i))
            continue;
        must(similarity->attribute_count < COUNT_OF(similarity->attributes));
        similarity->attributes[similarity->attribute_count++] =
            (struct search_attribute){bytes_cstr(hybrid_options[i].attribute), p.texts[i]};
    }
    set_fusion(&p);
    return true;
}

bool search_hybrid_parse_combine(struct search_args *args, struct search_hybrid *hybrid) {
    struct hybrid_parser p = begin_parsing(args, hybrid);
    if (hybrid->has_combine)
        return search_fail(args->why, "SEARCH_PARSE_ARGS COMBINE: Argument specified multiple times");
    hybrid->has_combine = true;
    if (!parse_method(&p))
        return false;
    set_fusion(&p);
    return true;
}

/* ---- scores ---- */

static double score_of_distance(enum search_metric metric, double distance) {
    switch (metric) {
    case SEARCH_L2: break;
    case SEARCH_IP: return (1 + distance) / 2; /* as in RediSearch, although it grows with the distance */
    case SEARCH_COSINE: return (2 - distance) / 2;
    }
    return 1 / (1 + distance);
}

void search_hybrid_add_score(const struct search_fusion *fusion, enum search_list_kind list, double order,
                             struct search_ranking *ranking, struct search_value *row) {
    double score = list == SEARCH_LIST_TEXT ? order : score_of_distance(fusion->metric, -order);
    uint64_t rank = ++ranking->count;
    if (rank == 1)
        ranking->best = score;
    if (fusion->is_normalized && list == SEARCH_LIST_TEXT && ranking->best > 0)
        score /= ranking->best;
    double share = fusion->is_linear ? fusion->weights[list] * score : 1 / (fusion->constant + (double)rank);
    struct search_value *sum = &row[fusion->combined_column];
    row[fusion->score_columns[list]] = search_value_of_number(score);
    *sum = search_value_of_number((sum->kind == SEARCH_VALUE_NUMBER ? sum->number : 0) + share);
}
