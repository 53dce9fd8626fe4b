/* search_match.h: finds and scores the documents of one shard that match a query, in steps.
 *
 * The index may change between any two calls. A hit matches as the document is when it is returned, and a document
 * that matches throughout is returned exactly once. With KNN the hits are the shard's nearest. Thread: the index's. */
#pragma once

#include "core/search/index/search_index.h"
#include "core/search/query/search_query.h"

struct search_match;

/* The counts that scores depend on: documents, their lengths, and the documents with each term of one query. They
 * point to nothing else, and any number of threads may read them. */
struct search_statistics;

/* Adds to `sum`, and takes `other`. */
void search_statistics_merge(struct search_statistics *sum, struct search_statistics *other);
void search_statistics_free(struct search_statistics *statistics);

struct search_scorer;

/* A static row for the argument of SCORER; NULL if it is not supported. The default is BM25STD. */
const struct search_scorer *search_scorer_find(struct bytes name);

/* Hides documents. They then affect neither the hits, nor the scores, nor whether the query fails. A query with a
 * filter tests every visible document, and its vector searches are exact. */
struct search_key_filter {
    bool (*accepts)(void *ctx, struct bytes key); /* NULL: every key */
    void *ctx;
};

/* Everything is borrowed until the matcher is freed. */
struct search_match_options {
    const struct search_query *query;
    const struct search_scorer *scorer; /* NULL: scores are not needed */
    struct search_key_filter filter;
    bool is_reversed; /* the highest numbers first, which tend to be the newest documents */
    bool is_counting; /* the caller reads nothing of the hits */
};

struct search_match *search_match_new(struct search_index *index, const struct search_match_options *options);
void search_match_free(struct search_match *match);

/* Allocated bytes. */
size_t search_match_bytes(const struct search_match *match);

/* Applies the key filter to all documents, and returns true when that is done. It is the first part of
 * search_match_prepare, and the only work that depends on the hidden documents: on their keys. */
bool search_match_select(struct search_match *match, struct budget *budget);

/* Finds the query's terms. Call until it returns true, before the functions below. Documents that are added after the
 * first call are not returned. */
bool search_match_prepare(struct search_match *match, struct budget *budget);

/* The same on every shard. */
bool search_match_needs_statistics(const struct search_match *match);

/* Gives this shard's statistics, once; search_match_use_statistics must follow. NULL if scores need none. */
struct search_statistics *search_match_statistics(struct search_match *match);

/* Scores by the sum over all shards, instead of this shard's own. Borrows it for all later steps. */
void search_match_use_statistics(struct search_match *match, const struct search_statistics *sum);

/* Valid until the next call, or a change of the index. */
struct search_hit {
    uint32_t number;
    double score;
    const double *distances; /* one for each of the query's vectors; NaN where that range does not match */
};

enum search_match_result { SEARCH_MATCH_HIT, SEARCH_MATCH_PAUSED, SEARCH_MATCH_END };

/* Pauses when the work is spent. */
enum search_match_result search_match_next(struct search_match *match, struct budget *budget,
                                           struct search_hit *hit_out);

/* After SEARCH_MATCH_END: true, with an error in `why`, if hits are missing because a single document or term would
 * have held the shard for too long. */
bool search_match_has_failed(const struct search_match *match, struct buf *why);
