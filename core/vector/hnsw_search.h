/* hnsw_search.h: finds the nodes nearest to a vector, in steps.
 *
 * A step always advances, and returns soon after its budget (core/base/budget.h) has ended: it first completes the
 * distances to the neighbours of one node.
 *
 * The graph must not change between hnsw_search_begin and the last step, except as hnsw_search_resume allows. The
 * result depends only on the graph and the query. Not thread-safe. */
#pragma once

#include "core/base/budget.h"
#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "core/vector/hnsw.h"

enum hnsw_verdict { HNSW_REJECTED, HNSW_ACCEPTED, HNSW_UNDECIDED };

/* Everything is borrowed until the search ends. */
struct hnsw_query {
    const struct vector *vector;
    size_t count; /* the most results wanted; not 0 */
    /* How many of the nearest nodes so far are kept for following their edges ("ef"). At least `count` is used. */
    size_t breadth;
    /* The search ends when it is about to follow the edges of this many nodes. 0 means no limit. */
    size_t expansions_max;
    bool is_exact; /* compare with every node */
    /* An optional filter: only the nodes whose items it accepts are results. The callback charges its own work to the
     * budget. After it returns HNSW_UNDECIDED, the next call is for the same item. */
    enum hnsw_verdict (*accepts)(void *ctx, const void *item, struct budget *budget);
    void *ctx;

    /* The last two fields are for hnsw_update.c, and cannot be combined with `accepts`. */
    uint32_t level;
    const struct hnsw_node *excluded; /* never a result; may be NULL */
};

/* An array of 64-bit words: a heap of keys (hnsw_search.c), or a set of nodes with one bit for each. */
struct hnsw_words DYNARRAY(uint64_t);

struct hnsw_result {
    uint32_t id;
    float distance;
};

enum hnsw_search_phase { HNSW_DESCENDING, HNSW_EXPANDING, HNSW_SCANNING, HNSW_SORTING, HNSW_FOUND };

/* Fields are private. Initially zero; it can be used for several searches. */
struct hnsw_search {
    const struct hnsw *graph;
    struct hnsw_query query;
    enum hnsw_search_phase phase;
    uint32_t level;       /* the current level of the descent */
    uint64_t nearest;     /* the key of the nearest node of the descent so far */
    uint32_t next_id;     /* the next node of a scan, or of the search for an unvisited node */
    uint32_t node_count;  /* the graph's size when the search began */
    uint32_t known_count; /* the graph's size when the search last resumed */
    size_t expansions;    /* the nodes whose edges have been followed */
    uint64_t expanded; /* the key of the node whose edges were followed last; UINT64_MAX before the first */
    size_t twins_expanded;    /* twins expanded in a row, not counting the first */
    size_t twins_accepted;    /* twins in that run that became results */
    size_t spare_breadth;     /* how much twins may still add to query.breadth */
    int64_t quantized_credit; /* quantized copies are read while this is positive */
    size_t result_count;
    struct budget *budget;        /* of the running step */
    struct hnsw_words visited;    /* one bit for each node */
    struct hnsw_words candidates; /* a heap of nodes whose edges are still to be followed */
    struct hnsw_words results;    /* a heap of the nearest nodes; sorted at the end */
    struct hnsw_words unfiltered; /* a heap of nodes that wait for query.accepts */
};

void hnsw_search_begin(struct hnsw_search *search, const struct hnsw *graph, const struct hnsw_query *query);
void hnsw_search_deinit(struct hnsw_search *search);

/* Continues in a graph that may have moved in memory, and may have gained nodes with their edges. The new nodes are
 * ignored. Returns false if the search must start again: the graph has grown during the descent, or by more than an
 * eighth while edges are being followed. */
bool hnsw_search_resume(struct hnsw_search *search, const struct hnsw *graph);

/* Returns true when the results are complete. */
bool hnsw_search_step(struct hnsw_search *search, struct budget *budget);

static inline size_t hnsw_search_count(const struct hnsw_search *search) {
    return search->result_count;
}

/* Allocated bytes. */
static inline size_t hnsw_search_bytes(const struct hnsw_search *search) {
    return sizeof(uint64_t) * (search->visited.capacity + search->candidates.capacity +
                               search->results.capacity + search->unfiltered.capacity);
}

/* Results are in ascending order of distance, and then of ID. */
struct hnsw_result hnsw_search_get(const struct hnsw_search *search, size_t nth);

/* The work of one distance. */
static inline int64_t hnsw_distance_work(const struct hnsw *graph) {
    return 24 + graph->space.data_bytes / 16;
}

/* For this directory: writes the distance from a vector to each node of a list. */
void hnsw__measure(const struct hnsw *graph, const struct vector *from, const struct hnsw_edges *edges,
                   float *distances_out);

/* ---- a set of IDs, for this directory: one bit for each node ---- */

/* Makes the set empty, with a bit for each node of the graph. */
void hnsw__clear_marks(struct hnsw_words *marks, const struct hnsw *graph);

static inline bool hnsw__is_marked(const struct hnsw_words *marks, uint32_t id) {
    return marks->items[id / 64] >> id % 64 & 1;
}

static inline void hnsw__toggle_mark(struct hnsw_words *marks, uint32_t id) {
    marks->items[id / 64] ^= UINT64_C(1) << id % 64;
}
