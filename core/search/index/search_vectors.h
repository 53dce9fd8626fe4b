/* search_vectors.h: the vectors of one field of an index, by document number, on the graph of core/vector.
 *
 * A change is visible at once, but its links are chosen later, in steps. Not thread-safe. */
#pragma once

#include "core/search/query/search_query.h"

struct search_defrag;
struct search_vectors;

/* Borrows both pointers. Its allocations are accounted in *bytes. */
struct search_vectors *search_vectors_new(const struct search_vector_options *options, uint64_t hash_seed,
                                          size_t *bytes);

/* Returns true when it is freed. It must have no probe. */
bool search_vectors_free_step(struct search_vectors *vectors, struct budget *budget);

/* Appends a number of a JSON array to a blob. False if the component type cannot hold it. */
bool search_vectors_put_component(const struct search_vector_options *options, double number,
                                  struct buf *blob);

/* Replaces a document's vectors with `blobs`: none, one or several, of any content. Cheap if they are the same.
 * Returns the work done. */
int64_t search_vectors_put(struct search_vectors *vectors, uint32_t number, struct bytes blobs);

/* The vectors that wait to enter or leave the graph. */
size_t search_vectors_unlinked_count(const struct search_vectors *vectors);

/* About how much memory giving these blobs to a document would add. `number` is UINT32_MAX for a new document. */
size_t search_vectors_added_bytes(const struct search_vectors *vectors, uint32_t number, struct bytes blobs);

/* True while an update of the graph or a search of it is in progress. They point to vectors, so nothing may move. */
bool search_vectors_is_busy(const struct search_vectors *vectors);

/* Passes all its blocks to mem_defrag, from defrag->stage on. Returns false if the budget has ended first. */
bool search_vectors_defrag(struct search_vectors *vectors, struct search_defrag *defrag);

/* True while there are such vectors. The step is as search_index_link_step. */
bool search_vectors_has_work(const struct search_vectors *vectors);
bool search_vectors_work_step(struct search_vectors *vectors, struct budget *budget);

/* Asserts all invariants. */
void search_vectors_check(const struct search_vectors *vectors);

/* ---- searching; the vectors may change between any two calls ---- */

/* One vector of a query, with the state of its search. */
struct search_probe;

/* Borrows both arguments. */
struct search_probe *search_probe_new(struct search_vectors *vectors,
                                      const struct search_vector_query *query);
void search_probe_free(struct search_probe *probe);

/* Allocated bytes. */
size_t search_probe_bytes(const struct search_probe *probe);

/* The distance to the nearest vector that a document has now; NaN if it has none. It is infinite if a component is not
 * finite. A vector of zeros has the cosine distance 1 to any other. */
double search_probe_distance(const struct search_probe *probe, uint32_t number, struct budget *budget);

/* ---- KNN ---- */

struct search_knn_options {
    /* The documents to choose from: bit n % 64 of word n / 64, for n below number_end. NULL: all below it. The bits
     * are borrowed until the probe is freed. They must not move, but may change or be out of date. */
    const uint64_t *filter;
    uint32_t number_end;
    uint32_t
        filter_count; /* with a filter: of its set bits, roughly; it decides between the graph and a scan */
    double oversampling; /* if above 1, the caller expects to keep one in so many of the documents */
    /* Orders equal distances. It is called from any function of this header, but only for documents with a vector. */
    struct bytes (*key_of)(const void *ctx, uint32_t number);
    const void *ctx;
};

struct search_neighbor {
    uint32_t number;
    double distance; /* as search_probe_distance would return now */
};

enum search_knn_result { SEARCH_KNN_FOUND, SEARCH_KNN_PAUSED, SEARCH_KNN_END };

/* Call it before search_probe_next. Returns how many documents the first search is for. After SEARCH_KNN_FOUND it
 * may be called again with the same number_end; what has been yielded is then left out. */
uint64_t search_probe_begin_knn(struct search_probe *probe, const struct search_knn_options *options);

/* Yields documents of the filter, nearest first, each number at most once. The caller skips those that no longer match,
 * and stops when it has the query's count. Asking for more than that count searches again, each time for four times as
 * many, and the end comes only after every document that had its bit and a vector throughout. The order is approximate
 * on the graph, and a document that moves nearer meanwhile may come late. */
enum search_knn_result search_probe_next(struct search_probe *probe, struct budget *budget,
                                         struct search_neighbor *neighbor_out);

/* ---- ranges ---- */

/* Searches the graph, if that is cheaper than a scan. Call until it returns true, before the next function. */
bool search_probe_prepare_range(struct search_probe *probe, struct budget *budget);

/* One bit for each of the 64 numbers from 64 * word on, set if it may be in range now. Such a document matches if
 * search_probe_distance is at most the radius. O(1). */
uint64_t search_probe_range_candidates(const struct search_probe *probe, uint32_t word);
