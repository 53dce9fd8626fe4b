/* search_match.h: finds and scores the documents of one shard that match a query, in steps.
 *
 * A *matcher* is one running query, and a *hit* is a document that it returns. Call search_match_prepare until it
 * returns true, and then search_match_next until it returns SEARCH_MATCH_END. To score with several shards, exchange
 * the statistics in between.
 *
 * The index may change between any two calls. A hit matches the query at the moment when it is returned, and a
 * document that matches throughout is returned exactly once. With KNN the hits are the shard's nearest documents.
 * Thread: the one that runs the index. */
#pragma once

#include "core/base/slot_set.h"
#include "core/search/index/search_index.h"
#include "core/search/query/search_query.h"

struct search_match;

/* The counts that scores depend on: the number of documents, their total length, and the number of documents with
 * each term of one query. Statistics do not point into an index, and any number of threads may read them. */
struct search_statistics;

/* Adds the counts of `other` to `sum`, and takes `other`. */
void search_statistics_merge(struct search_statistics *sum, struct search_statistics *other);
void search_statistics_free(struct search_statistics *statistics);

/* Appends the next piece of the statistics, with all that were merged into them, for another node. It takes 16 bytes
 * for each term. Returns true after the last piece. */
bool search_statistics_export_step(struct search_statistics *statistics, struct buf *out);

/* Gives a copy of exported statistics, or NULL if they are malformed. They are safe to use with any query: a term
 * that they lack counts as being in one document. */
struct search_statistics *search_statistics_import(struct bytes exported);

struct search_scorer;

/* Finds the scorer that the argument of SCORER names. Returns a static row, or NULL if it is not supported. */
const struct search_scorer *search_scorer_find(struct bytes name);

/* The scorer for a value of search-default-scorer, which other nodes send too. NULL if there is none. */
const struct search_scorer *search_scorer_at(unsigned nth);

/* Restricts a query to some of the documents. */
struct search_key_filter {
    /* The *key filter* hides the documents that the client may not read. Hidden documents affect neither the hits, nor
     * the scores, nor whether the query fails. A query with a key filter tests every visible document, and its vector
     * searches are exact. NULL: every key. */
    bool (*accepts)(void *ctx, struct bytes key);
    void *ctx;
    /* The query behaves as if the index had only the documents of these hash slots, and `accepts` is asked only about
     * those. It still uses postings and graphs. The set must not change while the query runs. NULL: all slots. */
    const struct slot_set *slots;
};

/* A monotonic clock that any thread may read, for the times that replies report. */
struct search_clock {
    int64_t (*now_ns)(const void *ctx);
    const void *ctx;
};

static inline int64_t search_clock_ns(const struct search_clock *clock) {
    return clock->now_ns(clock->ctx);
}

/* The matcher borrows everything that the options point to, until it is freed. */
struct search_match_options {
    const struct search_query *query;
    const struct search_scorer *scorer; /* NULL: scores are not needed */
    struct search_key_filter filter;
    const struct search_clock *clock; /* NULL: search_match_figures is not needed */
    bool is_reversed;                 /* the highest numbers first, which tend to be the newest documents */
    bool is_counting;                 /* the caller only counts the hits, so records are not prefetched */
};

struct search_match *search_match_new(struct search_index *index, const struct search_match_options *options);
void search_match_free(struct search_match *match);

/* The bytes that the matcher has allocated. */
size_t search_match_bytes(const struct search_match *match);

/* Applies the key filter to all documents, and returns true when that is done. This is the first part of
 * search_match_prepare. It is the only work that depends on the hidden documents, and it reads only their keys. */
bool search_match_select(struct search_match *match, struct budget *budget);

/* Looks up the query's terms. Call it until it returns true, before the functions below. Documents that are added
 * after the first call are not returned. */
bool search_match_prepare(struct search_match *match, struct budget *budget);

/* True if the scores depend on statistics. Every shard gives the same answer for a query. */
bool search_match_needs_statistics(const struct search_match *match);

/* Gives this shard's statistics, or NULL if the scores need none. Call it at most once, and call
 * search_match_use_statistics before the next step. */
struct search_statistics *search_match_statistics(struct search_match *match);

/* Makes the matcher score with the sum of all shards' statistics. Borrows `sum` for all later steps. If the sum is
 * known before the first step, call it then: the matcher will not count statistics of its own. */
void search_match_use_statistics(struct search_match *match, const struct search_statistics *sum);

/* A matching document. It is valid until the next call of search_match_next, or a change of the index. */
struct search_hit {
    uint32_t number;
    double score;
    const double *distances; /* one for each of the query's vectors; NaN where that range does not match */
};

enum search_match_result { SEARCH_MATCH_HIT, SEARCH_MATCH_PAUSED, SEARCH_MATCH_END };

/* Finds the next hit. Returns SEARCH_MATCH_PAUSED if the budget has ended first; call it again with a new one. */
enum search_match_result search_match_next(struct search_match *match, struct budget *budget,
                                           struct search_hit *hit_out);

/* Takes back the hit that search_match_next has just returned. The next call returns it again if it still matches. */
void search_match_put_back(struct search_match *match, const struct search_hit *hit);

/* Borrows the numbers of documents that will probably be the next hits, until the next call of search_match_next. They
 * may be unused by now. Returns their count, which may be 0 at any time. */
unsigned search_match_upcoming(const struct search_match *match, const uint32_t **numbers_out);

/* Replaces search_match_next to list the tags of a TAG field in byte order, whatever the query is. It reads the
 * dictionary, so there must be no key filter. The tag is borrowed until the index changes. */
enum search_match_result search_match_next_tag(struct search_match *match, unsigned field,
                                               struct budget *budget, struct bytes *tag_out);

/* Call it after SEARCH_MATCH_END. Returns true, with an error in `why`, if hits are missing because the work on a
 * single document or term would have delayed the shard for too long. */
bool search_match_has_failed(const struct search_match *match, struct buf *why);

/* What FT.PROFILE has measured for a clause, including its children, or for a step of the pipeline. */
struct search_figures {
    uint64_t spent_ns;
    uint64_t count;    /* for a clause: the postings that it has read, and the documents that it has tested */
    uint64_t estimate; /* for a clause: the matches that the planner has expected */
};

/* Writes the figures of each node of the query, in preorder, to a zeroed array. Call it after a matcher with a clock
 * has ended without failing. With a key filter it returns false, and writes only the number of visible documents as
 * the root's count: the estimates would include hidden ones. */
bool search_match_figures(const struct search_match *match, struct search_figures *figures);

/* ---- the matched words of a hit ---- */

struct search_matched_word {
    bool is_matched;
    uint32_t clause; /* a small number that tells the terms of the query apart */
    double rarity;   /* of the term in all shards; 1 without statistics */
};

/* Returns the set of clauses that make a hit match, in `arena`. The hit must not have changed since it was returned.
 * The set stays valid whatever happens to the document later. */
const uint64_t *search_match_clauses_of(struct search_match *match, uint32_t number, struct arena *arena,
                                        struct budget *budget);

/* Looks up a word from search_text_next_word, which a hit with these `clauses` has had in the indexed TEXT field
 * `field`. After the last word, check search_match_has_failed. */
struct search_matched_word search_match_find_word(struct search_match *match, const uint64_t *clauses,
                                                  unsigned field, struct bytes word, struct budget *budget);
