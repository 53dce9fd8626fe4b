/* search_vectors_space.h: the stored form of a field's vectors, and their distances. Private to this directory.
 *
 * Results are the same on every CPU. Functions are pure. Thread: any. */
#pragma once

#include "core/search/schema/search_schema.h"
#include "core/vector/hnsw.h"

/* A graph, with what its distance function needs to know. */
struct search_space {
    struct hnsw graph;
    const struct search_vector_options *options;
};

/* Borrows the options. The graph is empty. */
void search_vectors__init_space(struct search_space *space, const struct search_vector_options *options);

/* The size of a stored vector with its quantized copy, a multiple of 8. Equal blobs give equal bytes. */
static inline size_t search_vectors__size(const struct search_space *space) {
    return sizeof(struct vector) + space->graph.space.data_bytes + space->graph.quantized_bytes;
}

/* Gives a vector for a blob of any content. `extra_bytes` of zeros follow it in the same allocation. */
struct vector *search_vectors__from_blob(const struct search_space *space, const char *blob,
                                         size_t extra_bytes);

/* The distance between two vectors by the field's metric. It is never NaN. */
double search_vectors__distance(const struct search_space *space, const struct vector *a,
                                const struct vector *b);

/* Rounds a distance to the finite float that the graph uses for it. */
float search_vectors__rounded(double distance);
