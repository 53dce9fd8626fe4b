/* search_hybrid.h: the two searches of FT.HYBRID, and the formula that combines their scores.
 *
 * Each search gives a *list* of its best documents. *Fusion* unites the lists, and gives each document the sum of what
 * it gets from each of them. Syntax, defaults and formulas are those of RediSearch 8.8. Thread: any. */
#pragma once

#include "core/search/index/search_match.h"

/* A command other than FT.HYBRID has only the first list. */
enum search_list_kind { SEARCH_LIST_TEXT, SEARCH_LIST_VECTOR, SEARCH_LISTS_MAX };

struct search_fusion {
    bool is_linear;                        /* else reciprocal rank fusion (RRF) */
    bool is_normalized;                    /* BM25STD.NORM: text scores are divided by the best one */
    double constant;                       /* RRF: added to each rank */
    double weights[SEARCH_LISTS_MAX];      /* LINEAR: ALPHA and BETA */
    uint64_t length_max[SEARCH_LISTS_MAX]; /* of each list; that of the text is never the smaller one */
    /* The plan sets the rest. */
    enum search_metric metric;
    unsigned order_column;                    /* the text score, or the negated distance: more is better */
    unsigned score_columns[SEARCH_LISTS_MAX]; /* absent if the document is not in that list */
    unsigned combined_column;
};

/* How far fusion has got in one list. Initially zero. */
struct search_ranking {
    uint64_t count; /* of the documents that have been ranked */
    double best;    /* the score of the first of them */
};

/* The clauses SEARCH, VSIM and COMBINE. A name has a NULL pointer without YIELD_SCORE_AS. */
struct search_hybrid {
    struct bytes queries[SEARCH_LISTS_MAX]; /* of SEARCH, and the filter of VSIM */
    struct bytes score_names[SEARCH_LISTS_MAX];
    struct bytes combined_name;
    struct bytes scorer; /* a NULL pointer without SCORER */
    bool has_combine;
    uint64_t neighbor_count; /* K, before WINDOW limits it */
    struct search_similarity similarity;
    struct search_fusion fusion;
};

#define SEARCH_HYBRID_DIALECT_ERROR                                                                          \
    "DIALECT is not supported in FT.HYBRID or any of its subqueries. Please check the documentation on "     \
    "search-default-dialect configuration."

/* Takes the arguments from after the index's name to the end of VSIM. The result points into them. Fails with
 * false. */
bool search_hybrid_parse(struct search_args *args, struct search_hybrid *hybrid_out);

/* Takes the arguments of COMBINE, which replace the defaults. Fails with false. */
bool search_hybrid_parse_combine(struct search_args *args, struct search_hybrid *hybrid);

/* Writes a document's score in one list to its fused row, and adds to its combined score there. `order` is the value
 * of order_column in that list. Call it for the documents of a list from the best one on. */
void search_hybrid_add_score(const struct search_fusion *fusion, enum search_list_kind list, double order,
                             struct search_ranking *ranking, struct search_value *row);
