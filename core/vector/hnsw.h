/* hnsw.h: a hierarchical navigable small world graph (Malkov and Yashunin, 2016), for finding near vectors.
 *
 * A node has a vector, an *item* that belongs to the graph's owner, and a list of edges on each level from 0 up to its
 * own. Edges are reciprocal: each is stored at both of its ends. Nodes are numbered from 0 without gaps, so removing
 * one renumbers another. In a vector set, the edges of a node are what VLINKS reports.
 *
 * This header stores the graph. hnsw_search.h searches it, and hnsw_update.h chooses its edges. All changes are
 * reported to the copy-on-write slot `cow` (core/ds/cow.h), so the struct must be embedded in the main block of its
 * owner. Not thread-safe. */
#pragma once

#include "core/ds/cow.h"
#include "core/vector/vector_space.h"

#include <math.h>

enum {
    HNSW_DEGREE_MIN = 4,
    HNSW_DEGREE_MAX = 4096,
    HNSW_LEVEL_MAX = 16,
    HNSW_EDGES_MAX = UINT16_MAX, /* in one list */
    HNSW_COUNT_MAX = INT32_MAX,
    HNSW_PAGE_SLOTS = 256,
};

/* The edges of one node on one level. */
struct hnsw_edges {
    /* The distance to ids[0], which is the farthest edge; infinite while that is unknown. Only a hint. */
    float farthest;
    uint16_t count;
    uint16_t capacity;
    uint32_t ids[]; /* the neighbours */
};

/* A node's header. It is followed in its block by level + 1 struct hnsw_edges, the lowest level first. */
struct hnsw_node {
    void *item;
    uint32_t level;
};

struct hnsw_slot {
    struct vector *vector; /* immutable */
    struct hnsw_node *node;
};

struct hnsw {
    struct cow *cow;
    struct vector_space space;
    struct hnsw_slot **pages; /* HNSW_PAGE_SLOTS each; the first begins smaller */
    size_t bytes;             /* of all the graph's blocks, without the items */
    uint32_t count;
    uint32_t degree; /* a list has room for this many edges, and on level 0 for twice as many */
    /* The most edges that a new node chooses; later nodes may add edges to it. Initially it is no limit, so a node
     * fills its list, as in Redis's vector sets. The owner may lower it to `degree`, as in the paper: insertions then
     * cost less, and searches need more breadth. */
    uint32_t choices_max;
    uint32_t entry; /* where searches begin, if there are nodes: one with a high level */
    /* The owner may put a *quantized copy* of this many bytes after the data of every vector, including those of
     * queries. distance_min reads only the quantized copies, and returns NaN or a lower bound of the distance. Searches
     * then read less memory, and have the same results. Initially there are no quantized copies. */
    uint32_t quantized_bytes;
    float (*distance_min)(const struct hnsw *graph, const void *quantized, const void *other);
};

void hnsw_init(struct hnsw *graph, struct vector_space space, uint32_t degree);

/* Frees up to `nodes_max` nodes, but not their items. Returns true when none is left; until then no other operation is
 * allowed. The graph must not be frozen. */
bool hnsw_free_step(struct hnsw *graph, size_t nodes_max);

/* Initializes a deep copy, whose nodes have the same items. */
void hnsw_init_copy(struct hnsw *graph, const struct hnsw *from);

/* ---- reading ---- */

static inline const struct hnsw_slot *hnsw_get(const struct hnsw *graph, uint32_t id) {
    dcheck(id < graph->count);
    dcheck(graph->pages != NULL);
    return &graph->pages[id / HNSW_PAGE_SLOTS][id % HNSW_PAGE_SLOTS];
}

/* The node and vector as they were frozen, valid until cow_unlock. `cow` may be NULL. */
struct hnsw_slot hnsw_read(const struct hnsw *graph, const struct cow *cow, uint32_t id);

static inline struct hnsw_edges *hnsw_edges_of(struct hnsw_node *node, uint32_t level) {
    dcheck(level <= node->level);
    struct hnsw_edges *edges = (struct hnsw_edges *)(void *)(&node->level + 1);
    for (; level > 0; level--)
        edges = (struct hnsw_edges *)(void *)(edges->ids + edges->capacity);
    return edges;
}

static inline const struct hnsw_edges *hnsw_get_edges(const struct hnsw *graph, uint32_t id, uint32_t level) {
    return hnsw_edges_of(hnsw_get(graph, id)->node, level);
}

static inline float hnsw_distance(const struct hnsw *graph, const struct vector *from, uint32_t id) {
    return graph->space.distance(&graph->space, from, hnsw_get(graph, id)->vector);
}

static inline const void *hnsw_quantized_of(const struct hnsw *graph, const struct vector *vector) {
    return vector->data + graph->space.data_bytes;
}

/* True if two nodes are *twins*: their vectors are stored alike, so they have the same distance to any other. */
static inline bool hnsw_are_twins(const struct hnsw *graph, uint32_t a, uint32_t b) {
    const struct vector *x = hnsw_get(graph, a)->vector, *y = hnsw_get(graph, b)->vector;
    return x->range == y->range && !isnan(x->norm) == !isnan(y->norm) &&
           memcmp(x->data, y->data, graph->space.data_bytes) == 0;
}

/* The usual capacity of a list. */
static inline uint32_t hnsw_capacity(const struct hnsw *graph, uint32_t level) {
    return level == 0 ? 2 * graph->degree : graph->degree;
}

/* ---- changing ---- */

/* The level for a new node, given a hash of it. Each level has about 1 / degree of the nodes of the one below. */
uint32_t hnsw_choose_level(const struct hnsw *graph, uint64_t hash);

/* Adds a node without edges, whose number is then count - 1, and takes the vector. `capacities` is NULL, or has one for
 * each level, of at least HNSW_DEGREE_MIN. Returns false, changing and taking nothing, if there is no room. */
bool hnsw_add(struct hnsw *graph, struct vector *vector, void *item, uint32_t level,
              const uint16_t *capacities) ATTR_MUST_USE;

/* Frees a node that has no edges, but not its item. Unless it was the last node, the last node takes over its
 * number. */
void hnsw_remove(struct hnsw *graph, uint32_t id);

/* Takes the new vector of a node that has no edges. */
void hnsw_replace_vector(struct hnsw *graph, uint32_t id, struct vector *vector);

/* Returns a node that may then be changed. */
struct hnsw_node *hnsw_edit(struct hnsw *graph, uint32_t id);

/* These validate a loaded graph, whose lists may hold any numbers. Call hnsw_sort_edges for each node, and then
 * hnsw_has_valid_edges for each. If that returns false for any node, the graph can only be freed. */
void hnsw_sort_edges(struct hnsw *graph, uint32_t id);
bool hnsw_has_valid_edges(const struct hnsw *graph, uint32_t id);

/* Passes blocks to mem_defrag until its budget ends; true when done. Start with *cursor = 0; any value is safe.
 * An owner that has its own pointers to the vectors passes false, and moves them itself. */
bool hnsw_defrag(struct hnsw *graph, bool moves_vectors, uint64_t *cursor, struct mem_defrag *defrag);

/* Call when the owner has moved the vector of a node. The graph must not be frozen. */
static inline void hnsw_note_vector_moved(struct hnsw *graph, uint32_t id, struct vector *vector) {
    graph->pages[id / HNSW_PAGE_SLOTS][id % HNSW_PAGE_SLOTS].vector = vector;
}

/* Asserts all invariants. */
void hnsw_check(const struct hnsw *graph);
