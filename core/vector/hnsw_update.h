/* hnsw_update.h: connects a new node, and repairs the graph after a removal, in steps with a budget (hnsw_search.h).
 *
 * The function that begins an update changes the nodes at once. The steps change only edges, and allocate nothing for
 * the graph. The graph is valid after each step, but searches may miss nodes until the last. Nothing else may change
 * the graph meanwhile. The result depends only on the graph and the arguments. Not thread-safe. */
#pragma once

#include "core/base/dynarray.h"
#include "core/vector/hnsw_search.h"

/* Identifies the list of edges of one node on one level. */
struct hnsw_list_name {
    uint32_t id, level;
};

enum hnsw_update_phase { HNSW_PAIRING, HNSW_SEARCHING, HNSW_SELECTING };

/* Fields are private. Initially zero; it is used for one update. */
struct hnsw_update {
    struct hnsw *graph;
    enum hnsw_update_phase phase;
    size_t breadth;
    struct DYNARRAY(struct hnsw_list_name) orphans;     /* the lists that lost an edge to a removed node */
    size_t orphans_done;                                /* how many of `orphans` have been handled */
    struct DYNARRAY(struct hnsw_list_name) unconnected; /* a stack of the lists that need neighbours */
    uint32_t id, level;                                 /* the list in progress */
    bool has_chosen;                                    /* the node has chosen edges on a higher level */
    unsigned pass;                                      /* the current pass over the candidates */
    size_t next;                                        /* the next candidate of this pass */
    struct budget *budget;                              /* of the running step */
    struct hnsw_search search;
    struct hnsw_words marks;          /* a set of nodes; empty between uses */
    struct DYNARRAY(float) distances; /* scratch space for one list */
};

/* Begins to connect a node that hnsw_add has added to some of its `breadth` nearest neighbours. */
void hnsw_update_connect(struct hnsw_update *update, struct hnsw *graph, uint32_t id, size_t breadth);

/* Takes a new vector for a node, removes its edges, and begins to connect it again. */
void hnsw_update_move(struct hnsw_update *update, struct hnsw *graph, uint32_t id, struct vector *vector,
                      size_t breadth);

/* Removes a node's edges, calls hnsw_remove, and begins to connect its former neighbours to each other. */
void hnsw_update_remove(struct hnsw_update *update, struct hnsw *graph, uint32_t id);

/* Returns true when done. */
bool hnsw_update_step(struct hnsw_update *update, struct budget *budget);

void hnsw_update_deinit(struct hnsw_update *update);
