/* hnsw_search.h: finds the nodes nearest to a vector, in steps.
 *
 * A step always advances, and returns soon after its budget (core/base/budget.h) has ended: it first completes the
 * distances to the links of one node.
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
    size_t count;   /* of results, at most; not 0 */
    size_t breadth; /* the nearest nodes so far whose links are followed ("ef"); at least `count` is used */
    size_t expansions_max; /* it ends instead of following the links of so many nodes; 0: no limit */
    bool is_exact;         /* compare with every node */
    /* If not NULL, only the nodes whose items it accepts are results. It charges its own work. After HNSW_UNDECIDED,
     * the next call is for the same item. */
    enum hnsw_verdict (*accepts)(void *ctx, const void *item, struct budget *budget);
    void *ctx;

    /* For hnsw_update.c, without `accepts`. */
    uint32_t level;
    const struct hnsw_node *excluded; /* may be NULL */
};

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
    uint32_t level;       /* while descending */
    uint64_t nearest;     /* the same */
    uint32_t next_id;     /* of a scan, or of the search for an unvisited node */
    uint32_t node_count;  /* when it began */
    uint32_t known_count; /* when it last resumed */
    size_t expansions;
    uint64_t expanded; /* the key of the node whose links were followed last; UINT64_MAX before the first */
    size_t twins_expanded; /* in a row, after the first of them */
    size_t twins_accepted; /* of those, as results */
    size_t spare_breadth;  /* that twins may still add to query.breadth */
    size_t result_count;
    struct budget *budget; /* of the running step */
    struct hnsw_words visited;
    struct hnsw_words candidates;
    struct hnsw_words results;
    struct hnsw_words unfiltered;
};

void hnsw_search_begin(struct hnsw_search *search, const struct hnsw *graph, const struct hnsw_query *query);
void hnsw_search_deinit(struct hnsw_search *search);

/* Goes on in a graph that may have moved, and gained nodes with their links. Those nodes are ignored. Returns false if
 * that would cost too many of the links. */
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

/* ---- a set of IDs, for this directory: one bit for each node ---- */

/* Makes it empty, and as large as the graph needs. */
void hnsw__clear_marks(struct hnsw_words *marks, const struct hnsw *graph);

static inline bool hnsw__is_marked(const struct hnsw_words *marks, uint32_t id) {
    return marks->items[id / 64] >> id % 64 & 1;
}

static inline void hnsw__toggle_mark(struct hnsw_words *marks, uint32_t id) {
    marks->items[id / 64] ^= UINT64_C(1) << id % 64;
}
