/* search_match_internal.h: the state of a matcher, for the files that search_match.c describes.
 *
 * The *plan* is a tree of clauses, one for each node of the query. A *leaf* is a clause for a word or a tag. Its
 * *expansions* are the terms of the index that it stands for: `roa*` may expand to "road" and "roast". */
#pragma once

#include "core/base/dynarray.h"
#include "core/search/index/search_index_internal.h"
#include "core/search/index/search_matched_terms.h"
#include "core/search/index/search_needle.h"
#include "core/search/index/search_score.h"

enum {
    SEARCH_FEW_TERMS_MAX = 4, /* up to this many terms, a record is searched for each of them */
    /* Estimated nanoseconds, for struct budget: */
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
    struct search_clause *next_pattern; /* in the list search_match.patterns */
    const struct search_terms *terms;   /* words, stems or tags */
    struct bytes text;
    enum search_pattern pattern; /* never SEARCH_STEMMED */
    uint8_t edits;               /* SEARCH_FUZZY */
    bool finds_empty;            /* a fuzzy word matches the empty string */
    bool skips_nostem;           /* the leaf does not match in NOSTEM fields */
    size_t first, count;         /* the range of search_match.expansions that holds its terms */
    double idf;                  /* the inverse document frequency; NaN until it is needed */
    /* These three fields describe the current document if `visit` equals search_match.visit. */
    uint64_t visit;
    const struct search_term *term; /* the term that is scored */
    uint64_t frequency;
};

/* A node of the query, as it applies to this index. */
struct search_clause {
    const struct search_node *node;
    struct search_clause *parent;
    enum search_node_kind kind; /* a stemmed word is an OR of the word, its stem, and the stem as a word */
    uint32_t id;                /* the clause's bit in search_match.active; siblings have consecutive IDs */
    bool is_required;           /* every match of the query also matches this clause */
    bool needs_term;            /* the clause cannot match without a term of one of its leaves */
    bool is_phrase;             /* an AND with a condition on the positions of its words */
    bool has_phrase;            /* this clause or one below it is a phrase */
    bool has_leaf;              /* this clause or one below it is a leaf */
    double weight;
    uint64_t estimate;             /* the expected number of matches */
    uint64_t collect_work;         /* the expected work of finding all matches in the postings */
    uint64_t test_work;            /* the expected work of testing one document by its record */
    uint64_t spent_ns, read_count; /* of collecting it; measured only if the matcher has a clock */
    uint64_t matched_visit;        /* equals search_match.visit if the current document matches */
    uint32_t rank;                 /* place among the siblings that have words in the current document */
    uint32_t prepared;             /* the children or keys that the planner has finished */
    union {
        struct {
            struct search_clause *children;
            const struct search_node *unprepared; /* the node of the next child to plan */
            uint32_t child_count;
            uint32_t rarest;            /* the position of the child with the lowest estimate */
            struct search_needle *pair; /* the first two words of an exact phrase, or NULL */
            uint8_t pair_middle;        /* the last byte of the first word's code in `pair` */
        };
        struct search_leaf leaf;
        struct {
            struct geohash_range *ranges; /* RANGE, GEO, MISSING: the values to read from `postings` */
            unsigned range_count;
            const struct search_postings *postings;
        };
        struct {
            struct search_bitmap keys;       /* KEYS: the documents that INKEYS names */
            struct search_clause *next_keys; /* in the list search_match.keys */
        };
    };
};

/* One term of a query that has at most SEARCH_FEW_TERMS_MAX, with the needle that finds it in a record. */
struct search_target {
    struct search_clause *clause;
    const struct search_terms *terms;
    uint32_t number;
    struct search_needle needle;
};

/* The progress of collecting one clause (search_match_collect.c). */
struct search_frame {
    struct search_bitmap current, next; /* intermediate results; an AND's child fills `next` */
    size_t part;                        /* the current child, term or range */
    unsigned field;                     /* the field of the current posting list */
    struct search_posting cursor;       /* the next posting to read */
    uint32_t page, number; /* the next page of a bitmap to combine, and the next document to test */
};

/* A term that the scan of a record has found in one field. Its bytes are hashed, so it must have no padding. */
struct search_scanned_term {
    uint32_t number; /* of the term; with few terms, its position in search_match.few */
    uint32_t field;
    int64_t amount; /* with few terms, how often it occurs; otherwise its position, or 0 if not wanted */
};

/* The state of one child of a phrase (search_match_phrase.c). Positions begin at 1, so 0 means none. */
struct search_chain {
    int64_t position;      /* of the child's latest word */
    int64_t start;         /* of the shortest ordered choice of words that ends at `position` */
    int64_t earlier_start; /* what `start` was for the child's previous word */
    int64_t gap;           /* the least distance between a word of this child and one of the child before */
};

/* A word of the current document that a leaf matches. */
struct search_occurrence {
    struct search_clause *clause;
    int64_t position;
};

/* A direct-mapped cache from a hash to a double. */
struct search_score_cache {
    struct search_cached_score *slots; /* 2^bits; NULL until the first use */
    unsigned bits;
};

/* A term whose documents in the query's hash slots have yet to be counted for the statistics. */
struct search_uncounted {
    const struct search_clause *clause; /* the leaf that has the term */
    uint64_t id;                        /* in the statistics */
    size_t first; /* the term in search_match.expansions; a stem has all expansions of its leaf */
};

enum search_phase {
    SEARCH_PREPARING,       /* selecting the visible documents, and planning */
    SEARCH_TESTING_VISIBLE, /* replaces SEARCH_COLLECTING if the query has a key filter */
    SEARCH_COUNTING,        /* emptying `uncounted` */
    SEARCH_COLLECTING,      /* filling `found` from the postings */
    SEARCH_FILTERING,       /* adding the changed documents to `found` */
    SEARCH_YIELDING,        /* returning hits */
};

enum { SEARCH_BATCH_MIN = 24 };

struct search_match {
    struct search_index *index;
    struct search_match_options options;
    enum search_phase phase;
    bool has_failed; /* one document or term has exceeded `work_max` */
    struct search_watch watch;
    struct arena arena;
    size_t bitmap_bytes;
    const struct search_clause **range_clauses; /* for each vector of a range: its clause, or NULL */
    struct search_probe **probes;               /* one for each vector of the query */

    /* with a set of hash slots */
    const struct slot_set *hash_slots; /* that set; NULL while it is known to have all documents */
    struct search_totals totals; /* of the documents in the set, or of all without a set, at the start */
    uint64_t additions;          /* search_index.additions at the start */
    struct DYNARRAY(struct search_uncounted) uncounted;

    /* with a key filter */
    bool is_filtered; /* also set if the hash slots have no document, which spares the query all lookups */
    struct search_bitmap visible; /* the documents below `selected_end` that the key filter accepts */
    uint32_t selected_end;
    uint64_t visible_length; /* the sum of the lengths of the visible documents */

    /* the plan */
    struct search_clause root;
    uint32_t clause_count;
    unsigned depth;                        /* the number of `frames` */
    struct search_stemmer *stemmer;        /* NULL: the index's */
    struct hashtable leaves;               /* the leaves that look for an exact text, by its hash */
    struct search_clause *patterns, *keys; /* lists of the pattern leaves, and of the KEYS clauses */
    struct DYNARRAY(uint32_t) expansions;  /* the term numbers of all leaves */
    struct buf resume; /* the term at which the expansion of a pattern continues after a pause */
    struct DYNARRAY(uint64_t) always;       /* one bit per clause, set if it can match without a term */
    struct search_code_filter *word_filter; /* the words of all leaves; NULL without WORD clauses */
    bool *is_scanned;                       /* for each field: whether a leaf looks for terms in it */
    unsigned slot_count;                    /* the leading slots of a record that the query reads */
    struct search_target few[SEARCH_FEW_TERMS_MAX];
    size_t term_count;        /* the number of `expansions` */
    bool has_optional_phrase; /* the query has a phrase that is not required */
    bool is_scored_by_terms;  /* the score of a match depends only on its terms and its length */
    bool is_scored_by_length; /* the score of a match depends only on its length */

    /* scores */
    struct search_statistics *own;              /* this shard's statistics, until the caller takes them */
    const struct search_statistics *statistics; /* the statistics that scores use; may be NULL */
    double average_length;
    struct search_score_cache score_cache, idf_cache;
    struct search_matched_terms matched_terms;

    /* the current document */
    const struct search_record *record;
    struct bytes *slots;
    uint64_t visit;   /* counts the evaluations of documents, so that marks need no clearing */
    uint64_t *active; /* one bit per clause: `always`, or the document has one of its terms */
    /* The term numbers in the plan do not apply, because the document has changed or the query has a key filter. Its
     * terms are compared with the leaves by their text instead. */
    bool is_read_by_text;
    bool wants_score, wants_positions;
    struct DYNARRAY(struct search_scanned_term) scanned_terms;
    struct DYNARRAY(struct search_occurrence) occurrences;
    struct DYNARRAY(struct search_chain) chains;
    int64_t work, work_max; /* spent on the current document or term, and the limit for that */

    /* the matches */
    struct search_frame *frames; /* one for each level of the plan */
    struct search_bitmap found;  /* the candidates for hits */
    uint32_t cursor;             /* the next document, page or word of a bitmap, depending on the phase */
    uint32_t batch[SEARCH_BATCH_MIN + 64]; /* the next candidates, taken from `found` */
    unsigned batch_count, batch_at;
    uint64_t *knn_filter;      /* a copy of `found` as one array, for the KNN search */
    uint64_t post_filter_left; /* neighbours to test before the filter is collected; 0: not post-filtering */
    uint64_t hit_count;
    struct search_neighbor put_back; /* with has_put_back: the next hit of a KNN query */
    bool has_put_back;
    uint64_t read_count; /* postings read and documents tested while collecting */
    double *distances;   /* search_hit.distances */
};

/* Both steps return true when they are done. search_match__plan builds the clauses, and search_match__collect fills
 * `found`. */
bool search_match__plan(struct search_match *match, struct budget *budget);
bool search_match__collect(struct search_match *match, struct budget *budget);

/* Adds the terms in `uncounted` to the statistics. Returns true when that is done. */
bool search_match__count(struct search_match *match, struct budget *budget);

static inline bool search_match__is_filtered(const struct search_match *match) {
    return match->is_filtered;
}

/* Returns the hash slots of the query, or NULL if they have all documents that the index has now. */
static inline const struct slot_set *search_match__hash_slots_now(struct search_match *match) {
    if (match->additions != match->index->additions)
        match->hash_slots = match->options.filter.slots;
    return match->hash_slots;
}

/* The matched term of a candidate, or SEARCH_MATCHED_TERM_UNKNOWN if its record must be read. */
static inline uint32_t search_match__matched_term(const struct search_match *match, uint32_t number) {
    if (match->matched_terms.entries == NULL || search_bitmap_has(&match->watch.changed, number))
        return SEARCH_MATCHED_TERM_UNKNOWN;
    return search_matched_terms_find(match->matched_terms, match->index, number);
}

/* The steps of a query with a key filter, which return true when they are done. search_match__select fills
 * `visible`, and search_match__test_visible fills `found`. */
bool search_match__select(struct search_match *match, struct budget *budget);
bool search_match__test_visible(struct search_match *match, struct budget *budget);

/* True if a term matches the pattern of a leaf. Adds the cost to match->work. */
bool search_match__is_expansion(struct search_match *match, const struct search_leaf *leaf,
                                struct bytes term);

/* True if a WORD or TAG clause applies to `field`, which must be a field of the clause's dictionary. */
static inline bool search_match__has_field(const struct search_match *match,
                                           const struct search_clause *clause, unsigned field) {
    if (clause->kind == SEARCH_NODE_TAG)
        return true;
    unsigned bit = match->index->schema->fields[field].text_number;
    return (clause->node->term.fields.bits[bit / 64] >> bit % 64 & 1) &&
           (!clause->leaf.skips_nostem || match->index->fields[field].stem_frequency > 0);
}

/* True if a document matches a clause. It reads the document's record, and no postings. */
bool search_match__test(struct search_match *match, struct search_clause *clause,
                        const struct search_record *record, struct budget *budget);

/* The score of a document that matches the query. */
double search_match__score(struct search_match *match, const struct search_record *record,
                           struct budget *budget);

/* The score of a document whose matched term is known. It does not read the record. */
double search_match__score_matched_term(struct search_match *match, uint32_t number, uint32_t matched_term,
                                        struct budget *budget);

/* True if the words of the clause's children are as close as the phrase demands. The children must have been
 * evaluated for the current document with wants_positions, as for search_match__distance. */
bool search_match__is_phrase(struct search_match *match, struct search_clause *clause);

/* How far apart the words of the clause's children are: the divisor of SEARCH_SCORER_BY_DISTANCE. */
double search_match__distance(struct search_match *match, struct search_clause *clause);

/* Prefetches the records of several documents, so that their cache misses overlap. */
void search_match__prefetch(const struct search_match *match, const uint32_t *batch, unsigned count);

/* Adds to the work on the current document or term. Returns false once that is too much, which fails the query. */
static inline bool search_match__spend(struct search_match *match, int64_t work) {
    match->work += work;
    if (UNLIKELY(match->work > match->work_max))
        match->has_failed = true;
    return !match->has_failed;
}

/* Starts to count the work on a document or term of `bytes` bytes, and sets the limit for it. */
static inline void search_match__allow(struct search_match *match, size_t bytes) {
    enum { WORK_MIN = 20 * 1000 * 1000, WORK_PER_BYTE = 500 };
    match->work = 0;
    match->work_max = WORK_MIN + (int64_t)bytes * WORK_PER_BYTE;
}

/* The ID of a term of a leaf in the statistics. Unlike the term's hash, it is the same on all nodes of a cluster. */
static inline uint64_t search_match__term_id(const struct search_match *match,
                                             const struct search_clause *clause, struct bytes text) {
    enum { OF_WORDS, OF_STEMS, OF_FIRST_FIELD };
    uint64_t dictionary = clause->leaf.terms == &match->index->words ? OF_WORDS
                          : clause->leaf.terms == &match->index->stems
                              ? OF_STEMS
                              : OF_FIRST_FIELD + (uint64_t)clause->node->field;
    return keyhash_digest(text) + dictionary;
}
