/* search_score.h: the formulas of the scorers, and the statistics that they use. Thread: any. */
#pragma once

#include "core/ds/hashtable.h"
#include "core/search/index/search_match.h"

struct search_statistics {
    uint64_t documents, length; /* with those of `next` */
    struct search_statistics *next;
    struct hashtable terms;
    struct arena arena;
};

/* Terms are known by their hashes, which are the same on all shards. The first count for a hash stays. */
void search_statistics_put(struct search_statistics *statistics, uint64_t hash, uint32_t document_count);

/* Counts one more document with a term, unless the last call for that hash was for the same document. */
void search_statistics_add(struct search_statistics *statistics, uint64_t hash, uint32_t document_number);

uint64_t search_statistics_count(const struct search_statistics *statistics, uint64_t hash);

/* One term in one document. */
struct search_score_term {
    double weight, idf, frequency;
    double length, average_length;
};

enum search_scorer_flag {
    SEARCH_SCORER_COUNTS_FILTERS = 1 << 0, /* a range counts as a term */
    SEARCH_SCORER_TAKES_MAX = 1 << 1,      /* of a union; and it ignores the document's score */
    SEARCH_SCORER_BY_DISTANCE = 1 << 2,    /* divides by the distance between the words */
    SEARCH_SCORER_BY_FREQUENCY = 1 << 3,   /* by the document's greatest frequency */
    SEARCH_SCORER_BY_LENGTH = 1 << 4,      /* by its length */
};

struct search_scorer {
    const char *name;
    double (*idf)(uint64_t documents, uint64_t with_term); /* NULL: it needs no statistics */
    double (*term)(const struct search_score_term *term);  /* NULL: only the document's score counts */
    double (*finish)(double score);                        /* may be NULL */
    unsigned flags;
};
