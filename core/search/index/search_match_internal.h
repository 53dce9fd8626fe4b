/* search_match_internal.h: the state of a matcher, for the files that search_match.c describes. */
#pragma once

#include "core/base/dynarray.h"
#include "core/search/index/search_index_internal.h"
#include "core/search/index/search_needle.h"
#include "core/search/index/search_score.h"

enum {
    SEARCH_FEW_TERMS_MAX = 4,
    SEARCH_POSTING_WORK = 5,
    SEARCH_LIST_WORK = 80,
    SEARCH_POINT_WORK = 80,
    SEARCH_RECORD_WORK = 60,
    SEARCH_CLAUSE_WORK = 15,
    SEARCH_KEY_FILTER_WORK = 50,
};

/* What a WORD or TAG clause looks for. */
struct search_leaf {
    struct hashtable_node node; /* the hash of the text; in search_match.leaves unless it is a pattern */
    struct search_clause *next_pattern;
    const struct search_terms *terms; /* words, stems or tags */
    struct bytes text;
    enum search_pattern pattern; /* never SEARCH_STEMMED */
    uint8_t edits;               /* SEARCH_FUZZY */
    bool skips_nostem;
    size_t first, count; /* its words or tags, in search_match.expansions */
    double idf;          /* NaN until it is needed */
    /* in the current document */
    uint64_t visit;
    const struct search_term *term; /* the one that is scored */
    uint64_t frequency;
};

/* A node of the query, as it applies to this index. */
struct search_clause {
    const struct search_node *node;
    struct search_clause *parent;
    enum search_node_kind kind; /* a stemmed word is an OR of the word, its stem, and the stem as a word */
    uint32_t id;                /* siblings have consecutive ones */
    bool is_required;           /* every match of the query matches it */
    bool needs_term;            /* it cannot match without a term of one of its leaves */
    bool is_phrase;
    bool has_phrase; /* in it or below; likewise the next */
    bool has_leaf;
    double weight;
    uint64_t estimate;     /* of its matches */
    uint64_t collect_work; /* to find them in the postings */
    uint64_t test_work;    /* to test one document */
    uint64_t matched_visit;
    uint32_t rank; /* among the children of a phrase that have words in the current document */
    uint32_t prepared;
    union {
        struct {
            struct search_clause *children;
            const struct search_node *unprepared;
            uint32_t child_count;
            uint32_t rarest;
            struct search_needle *pair; /* the first two words of an exact phrase, or NULL */
            uint8_t pair_middle;        /* the last byte of the first */
        };
        struct search_leaf leaf;
        struct {
            struct geohash_range *ranges; /* RANGE, GEO, MISSING: of the values in `postings` */
            unsigned range_count;
            const struct search_postings *postings;
        };
        struct {
            struct search_bitmap keys;
            struct search_clause *next_keys;
        };
    };
};

/* One of the terms of a query that has few. */
struct search_target {
    struct search_clause *clause;
    const struct search_terms *terms;
    uint32_t number;
    struct search_needle needle;
};

/* The progress of collecting one clause. */
struct search_frame {
    struct search_bitmap current, next;
    size_t part; /* the child, term or range */
    unsigned field;
    struct search_posting cursor;
    uint32_t page, number;
};

/* Occurrences of a term in one field. It is hashed, and so has no padding. */
struct search_sighting {
    uint32_t number; /* of the term; with few terms, its place among them */
    uint32_t field;
    int64_t amount; /* with few terms, their count; otherwise the position, or 0 if that is not wanted */
};

/* The state of one child of a phrase. Positions begin at 1, so 0 means none. */
struct search_chain {
    int64_t position;      /* its latest */
    int64_t start;         /* of the latest ordered choice that ends there */
    int64_t earlier_start; /* the same for its position before */
    int64_t gap;           /* the least distance to the child before */
};

/* A word of the current document that a leaf matches. */
struct search_occurrence {
    struct search_clause *clause;
    int64_t position;
};

struct search_score_cache {
    struct search_cached_score *slots; /* 2^bits; NULL until the first use */
    unsigned bits;
};

enum search_phase {
    SEARCH_PREPARING,
    SEARCH_TESTING_VISIBLE, /* with a key filter, in place of the next */
    SEARCH_COLLECTING,
    SEARCH_FILTERING,
    SEARCH_YIELDING,
};

enum { SEARCH_BATCH_MIN = 24 };

struct search_match {
    struct search_index *index;
    struct search_match_options options;
    enum search_phase phase;
    bool has_failed;
    struct search_watch watch;
    struct arena arena;
    size_t bitmap_bytes;
    struct search_probe **probes;

    /* with a key filter */
    struct search_bitmap visible; /* the documents below `selected_end` that it accepts */
    uint32_t selected_end;
    uint64_t visible_length; /* the sum of their lengths */

    /* the plan */
    struct search_clause root;
    uint32_t clause_count;
    unsigned depth;
    struct search_stemmer *stemmer; /* NULL: the index's */
    struct hashtable leaves;
    struct search_clause *patterns, *keys;
    struct DYNARRAY(uint32_t) expansions;   /* numbers of terms */
    struct buf resume;                      /* the term at which a pattern goes on */
    struct DYNARRAY(uint64_t) always;       /* a bit for each clause, set unless it needs a term */
    struct search_code_filter *word_filter; /* NULL without WORD clauses */
    bool *is_scanned;                       /* for each field */
    unsigned slot_count;                    /* that the query reads */
    struct search_target few[SEARCH_FEW_TERMS_MAX];
    size_t term_count;
    bool has_optional_phrase; /* one that is not required */
    bool is_scored_by_terms;  /* only its terms and its length affect the score of a match */
    bool is_scored_by_length; /* only its length */

    /* scores */
    struct search_statistics *own;
    const struct search_statistics *statistics;
    double average_length;
    struct search_score_cache score_cache, idf_cache;

    /* the current document */
    const struct search_record *record;
    struct bytes *slots;
    uint64_t visit;
    uint64_t *active; /* `always`, and the clauses with one of its terms */
    bool
        is_read_by_text; /* the plan does not have its terms: it has changed, or the query has a key filter */
    bool wants_score, wants_positions;
    struct DYNARRAY(struct search_sighting) sightings;
    struct DYNARRAY(struct search_occurrence) occurrences;
    struct DYNARRAY(struct search_chain) chains;
    int64_t work, work_max;

    /* the matches */
    struct search_frame *frames; /* one for each level */
    struct search_bitmap found;
    uint32_t cursor;
    uint32_t batch[SEARCH_BATCH_MIN + 64]; /* taken from the words of `found` before the cursor */
    unsigned batch_count, batch_at;
    uint64_t *knn_filter;
    uint64_t post_filter_left; /* neighbors to test before the filter is collected after all */
    uint64_t hit_count;
    double *distances;
};

/* Steps that return true when done. The second fills `found`. */
bool search_match__plan(struct search_match *match, struct budget *budget);
bool search_match__collect(struct search_match *match, struct budget *budget);

static inline bool search_match__is_filtered(const struct search_match *match) {
    return match->options.filter.accepts != NULL;
}

/* The same kind of steps for a query with a key filter. The first fills `visible`, and the second `found`. */
bool search_match__select(struct search_match *match, struct budget *budget);
bool search_match__test_visible(struct search_match *match, struct budget *budget);

/* True if a term matches the pattern of a leaf. Adds to `work`. */
bool search_match__is_expansion(struct search_match *match, const struct search_leaf *leaf,
                                const struct search_term *term);

/* True if a WORD or TAG clause applies to a field of its dictionary. */
static inline bool search_match__has_field(const struct search_match *match,
                                           const struct search_clause *clause, unsigned field) {
    if (clause->kind == SEARCH_NODE_TAG)
        return true;
    unsigned bit = match->index->schema->fields[field].text_number;
    return (clause->node->term.fields.bits[bit / 64] >> bit % 64 & 1) &&
           (!clause->leaf.skips_nostem || match->index->fields[field].stem_frequency > 0);
}

/* Tests a document against a clause. */
bool search_match__test(struct search_match *match, struct search_clause *clause,
                        const struct search_record *record, struct budget *budget);

/* The score of a document that matches the query. */
double search_match__score(struct search_match *match, const struct search_record *record,
                           struct budget *budget);

/* For a clause whose children have been tested with positions: whether their words are as close as the phrase demands,
 * and the divisor of SEARCH_SCORER_BY_DISTANCE. */
bool search_match__is_phrase(struct search_match *match, struct search_clause *clause);
double search_match__distance(struct search_match *match, struct search_clause *clause);

/* Prefetches the records of several documents, so that their cache misses overlap. */
void search_match__prefetch(const struct search_match *match, const uint32_t *batch, unsigned count);

/* False once the current document or term has taken too much work, which fails the query. */
static inline bool search_match__spend(struct search_match *match, int64_t work) {
    match->work += work;
    if (UNLIKELY(match->work > match->work_max))
        match->has_failed = true;
    return !match->has_failed;
}

/* Starts to count the work on a document or term of that size. */
static inline void search_match__allow(struct search_match *match, size_t bytes) {
    enum { WORK_MIN = 20 * 1000 * 1000, WORK_PER_BYTE = 500 };
    match->work = 0;
    match->work_max = WORK_MIN + (int64_t)bytes * WORK_PER_BYTE;
}
