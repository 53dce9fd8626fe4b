/* search_score.c: the scorers, and the statistics that they use.
 *
 * Some constants and quotients are floats and not doubles, because clients compare scores with those of RediSearch
 * to the last digit. Statistics are integers, so that their sum does not depend on the shard count. Merging only
 * puts them in a list: a prefix may have many terms, and only the counts of those that a hit has are ever added up. */
#include "core/search/index/search_score.h"

#include "core/base/mem.h"

#include <math.h>

#define BM25_K1      1.2f
#define BM25_B       0.75f
#define TANH_STRETCH 4

struct term_count {
    struct hashtable_node node;
    uint32_t document_count;
    uint32_t last_number; /* of the document that search_statistics_add has counted last */
};

void search_statistics_put(struct search_statistics *statistics, uint64_t hash, uint32_t document_count) {
    if (hashtable_find(&statistics->terms, hash) != NULL)
        return;
    struct term_count *term = arena_alloc(&statistics->arena, sizeof *term);
    *term = (struct term_count){.node.hash = hash, .document_count = document_count};
    hashtable_add(&statistics->terms, &term->node);
}

void search_statistics_add(struct search_statistics *statistics, uint64_t hash, uint32_t document_number) {
    search_statistics_put(statistics, hash, 0);
    struct term_count *term = (struct term_count *)hashtable_find(&statistics->terms, hash);
    term->document_count += term->document_count == 0 || term->last_number != document_number;
    term->last_number = document_number;
}

uint64_t search_statistics_count(const struct search_statistics *statistics, uint64_t hash) {
    uint64_t count = 0;
    for (; statistics != NULL; statistics = statistics->next) {
        const struct term_count *term = (struct term_count *)hashtable_find(&statistics->terms, hash);
        count += term ? term->document_count : 0;
    }
    return count;
}

void search_statistics_merge(struct search_statistics *sum, struct search_statistics *other) {
    struct search_statistics *last = other;
    while (last->next != NULL)
        last = last->next;
    sum->documents += other->documents;
    sum->length += other->length;
    last->next = sum->next;
    sum->next = other;
}

void search_statistics_free(struct search_statistics *statistics) {
    while (statistics != NULL) {
        struct search_statistics *next = statistics->next;
        hashtable_deinit(&statistics->terms);
        arena_deinit(&statistics->arena);
        mem_free(statistics);
        statistics = next;
    }
}

/* ---- scorers ---- */

static double bm25_idf(uint64_t documents, uint64_t with_term) {
    return log(1 + ((float)(documents - with_term) + 0.5f) / ((float)with_term + 0.5f));
}

static double whole_idf(uint64_t documents, uint64_t with_term) {
    return logb(1 + (double)(documents + 1) / (double)with_term);
}

static double bm25(const struct search_score_term *t) {
    double relative_length = t->average_length > 0 ? BM25_B * t->length / t->average_length : BM25_B;
    return t->weight * t->idf * t->frequency * (BM25_K1 + 1) /
           (t->frequency + BM25_K1 * (1 - BM25_B + relative_length));
}

static double legacy_bm25(const struct search_score_term *t) {
    return t->weight * t->idf * t->frequency / (t->frequency + BM25_K1 * (0.5 + 0.5 * t->average_length));
}

static double product(const struct search_score_term *t) {
    return t->weight * t->frequency * t->idf;
}

static double squash(double score) {
    return tanh(score / TANH_STRETCH);
}

enum { LEGACY = SEARCH_SCORER_COUNTS_FILTERS | SEARCH_SCORER_BY_DISTANCE };

static const struct search_scorer scorers[] = {
    {"BM25STD", bm25_idf, bm25, NULL, 0},
    {"BM25STD.TANH", bm25_idf, bm25, squash, 0},
    {"BM25", whole_idf, legacy_bm25, NULL, LEGACY},
    {"TFIDF", whole_idf, product, NULL, LEGACY | SEARCH_SCORER_BY_FREQUENCY},
    {"TFIDF.DOCNORM", whole_idf, product, NULL, LEGACY | SEARCH_SCORER_BY_LENGTH},
    {"DISMAX", NULL, product, NULL, SEARCH_SCORER_COUNTS_FILTERS | SEARCH_SCORER_TAKES_MAX},
    {"DOCSCORE", NULL, NULL, NULL, 0},
};

const struct search_scorer *search_scorer_find(struct bytes name) {
    for (size_t i = 0; i < COUNT_OF(scorers); i++)
        if (bytes_equal(name, bytes_cstr(scorers[i].name)))
            return &scorers[i];
    return NULL;
}
