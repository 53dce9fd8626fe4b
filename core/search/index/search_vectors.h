/* search_vectors.h: the vectors of one field of an index, by document number, and searches among them.
 *
 * A *blob* is a vector as a client sends it: little-endian components without a header. A FLAT field is searched by
 * comparing every vector. An HNSW field also has a graph (core/vector). A change is visible to searches at once, but
 * the graph is updated later, in steps. Not thread-safe. */
#pragma once

#include "core/search/query/search_query.h"

struct search_defrag;
struct search_vectors;

/* Gives an empty set of vectors. It borrows `options` and the counter *bytes, to which it adds its allocations. */
struct search_vectors *search_vectors_new(const struct search_vector_options *options, uint64_t hash_seed,
                                          size_t *bytes);

/* Frees a part of the vectors, which must have no probe. Returns true when all is freed. */
bool search_vectors_free_step(struct search_vectors *vectors, struct budget *budget);

/* Appends a number from a JSON array to a blob, as one component. Returns false if the component type cannot hold
 * it. */
bool search_vectors_put_component(const struct search_vector_options *options, double number,
                                  struct buf *blob);

/* Replaces a document's vectors with `blobs`, which holds zero or more blobs of any content. The call is cheap if
 * they have not changed. Returns the work done, for the caller's budget. */
int64_t search_vectors_put(struct search_vectors *vectors, uint32_t number, struct bytes blobs);

/* The number of vectors that wait to enter or leave the graph. */
size_t search_vectors_unlinked_count(const struct search_vectors *vectors);

/* About how much memory giving these blobs to a document would add. `number` is UINT32_MAX for a new document. */
size_t search_vectors_added_bytes(const struct search_vectors *vectors, uint32_t number, struct bytes blobs);

/* True while an update or a search of the graph is in progress. Those point to vectors, so no block may move. */
bool search_vectors_is_busy(const struct search_vectors *vectors);

/* Passes all blocks to mem_defrag, from defrag->stage on. Returns false if the budget has ended first. */
bool search_vectors_defrag(struct search_vectors *vectors, struct search_defrag *defrag);

/* True while vectors wait to enter or leave the graph. */
bool search_vectors_has_work(const struct search_vectors *vectors);

/* Updates the graph until the budget ends. Returns true if no vector is waiting any more. */
bool search_vectors_work_step(struct search_vectors *vectors, struct budget *budget);

/* Asserts the invariants of search_vectors.c. */
void search_vectors_check(const struct search_vectors *vectors);

/* ---- searching; the vectors may change between any two calls ---- */

/* A *probe* is one vector of a query, with the state of its search. */
struct search_probe;

/* Gives a probe for a range search; search_probe_begin_knn turns it into one for KNN. It borrows both arguments. */
struct search_probe *search_probe_new(struct search_vectors *vectors,
                                      const struct search_vector_query *query);
void search_probe_free(struct search_probe *probe);

/* The bytes that the probe has allocated. */
size_t search_probe_bytes(const struct search_probe *probe);

/* The distance to the nearest vector that a document has now; NaN if it has none. It is infinite if a component is not
 * finite. A vector of zeros has the cosine distance 1 to any other. */
double search_probe_distance(const struct search_probe *probe, uint32_t number, struct budget *budget);

/* ---- KNN ---- */

struct search_knn_options {
    /* The documents to choose from: bit n % 64 of word n / 64, for each n below number_end. NULL stands for all of
     * those numbers. The bits are borrowed until the probe is freed. They must not move, but may change or be out of
     * date. */
    const uint64_t *filter;
    uint32_t number_end;
    uint32_t filter_count; /* roughly the set bits of `filter`; decides between the graph and a scan */
    double oversampling;   /* if above 1, the caller expects to keep one in this many documents */
    /* Returns a document's key, which orders equal distances. Any function of this header may call it, but only for
     * a document that has a vector. */
    struct bytes (*key_of)(const void *ctx, uint32_t number);
    const void *ctx;
};

struct search_neighbor {
    uint32_t number;
    double distance; /* as search_probe_distance would return now */
};

enum search_knn_result { SEARCH_KNN_FOUND, SEARCH_KNN_PAUSED, SEARCH_KNN_END };

/* Begins a KNN search; call it before search_probe_next. Returns how many documents its first pass looks for. After
 * SEARCH_KNN_FOUND it may be called again with the same number_end. The documents that have been yielded are then
 * left out. */
uint64_t search_probe_begin_knn(struct search_probe *probe, const struct search_knn_options *options);

/* Yields the documents of the filter, nearest first, each at most once. The caller skips those that no longer match,
 * and stops when it has the query's count.
 *
 * If the caller asks for more than a pass has found, the next pass looks for four times as many. SEARCH_KNN_END
 * comes only after every document that was in the filter and had a vector throughout. With a graph the order is
 * approximate, and a document that moves nearer meanwhile may come late. */
enum search_knn_result search_probe_next(struct search_probe *probe, struct budget *budget,
                                         struct search_neighbor *neighbor_out);

/* ---- ranges ---- */

/* Searches the graph, if that is cheaper than a scan. Call it until it returns true, before
 * search_probe_range_candidates. */
bool search_probe_prepare_range(struct search_probe *probe, struct budget *budget);

/* Returns one bit for each of the 64 numbers that begin at 64 * word, set if the document may be in range now. Such
 * a document matches if search_probe_distance is at most the radius. O(1). */
uint64_t search_probe_range_candidates(const struct search_probe *probe, uint32_t word);
