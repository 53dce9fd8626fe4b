/* search_vectors.h: the vectors of one field of an index, by document number, on the graph of core/vector.
 *
 * A change is visible at once, but its links are chosen later, in steps. Not thread-safe. */
#pragma once

#include "core/search/query/search_query.h"

struct search_vectors;

/* Borrows both pointers. Its allocations are accounted in *bytes. */
struct search_vectors *search_vectors_new(const struct search_vector_options *options, size_t *bytes);

/* Returns true when it is freed. It must have no probe. */
bool search_vectors_free_step(struct search_vectors *vectors, int64_t *work_left);

/* Appends a number of a JSON array to a blob. False if the component type cannot hold it. */
bool search_vectors_put_component(const struct search_vector_options *options, double number,
                                  struct buf *blob);

/* Replaces a document's vectors with `blobs`: none, one or several, of any content. Cheap if they are the same. While
 * many vectors wait for links, it also links some. Returns the work done. */
int64_t search_vectors_put(struct search_vectors *vectors, uint32_t number, uint64_t key_hash,
                           struct bytes blobs);

size_t search_vectors_unlinked_count(const struct search_vectors *vectors);

/* As search_index_has_work and search_index_work_step. */
bool search_vectors_has_work(const struct search_vectors *vectors);
bool search_vectors_work_step(struct search_vectors *vectors, int64_t *work_left);

void search_vectors_check(const struct search_vectors *vectors);

/* ---- searching; the vectors may change between any two calls ---- */

/* One vector of a query, with the state of its search. */
struct search_probe;

/* Borrows both arguments. */
struct search_probe *search_probe_new(struct search_vectors *vectors, const struct search_vector_query *query);
void search_probe_free(struct search_probe *probe);

/* The distance to the nearest vector that a document has now; NaN if it has none. */
double search_probe_distance(const struct search_probe *probe, uint32_t number, int64_t *work_left);
