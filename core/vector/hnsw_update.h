/* hnsw_update.h: links a new node, and repairs the graph after a removal, in steps (see hnsw_search.h for work).
 *
 * The function that begins an update changes the nodes at once. The steps change only links, and allocate nothing for
 * the graph. It is valid after each of them, but searches may miss nodes until the last. Nothing else may change it
 * meanwhile. The result depends only on the graph and the arguments. Not thread-safe. */
#pragma once

#include "core/base/dynarray.h"
#include "core/vector/hnsw_search.h"

struct hnsw_list_name {
    uint32_t id, level;
};

enum hnsw_update_phase { HNSW_PAIRING, HNSW_SEARCHING, HNSW_SELECTING };

/* Fields are private. Initially zero; it is used for one update. */
struct hnsw_update {
    struct hnsw *graph;
    enum hnsw_update_phase phase;
    size_t breadth;
    struct DYNARRAY(struct hnsw_list_name)
        orphans; /* the lists that have lost a link to a removed node, grouped by level */
    size_t orphans_done;
    struct DYNARRAY(
        struct hnsw_list_name) unlinked; /* a stack of the lists for which neighbours are to be searched */
    uint32_t id, level;                  /* the one in progress */
    bool has_chosen;                     /* it has gone through its candidates on a higher level */
    unsigned pass;                       /* over its candidates */
    size_t next;                         /* candidate */
    struct budget *budget;               /* of the running step */
    struct hnsw_search search;
    struct hnsw_words marks; /* empty between uses */
    struct DYNARRAY(float) distances;
};

/* Begins to link a node that hnsw_add has added, to some of its `breadth` nearest neighbours. */
void hnsw_update_link(struct hnsw_update *update, struct hnsw *graph, uint32_t id, size_t breadth);

/* Takes a new vector for a node, and begins to link it again. */
void hnsw_update_move(struct hnsw_update *update, struct hnsw *graph, uint32_t id, struct vector *vector,
                      size_t breadth);

/* Unlinks a node, calls hnsw_remove, and begins to link its neighbours to each other. */
void hnsw_update_remove(struct hnsw_update *update, struct hnsw *graph, uint32_t id);

/* Returns true when done. */
bool hnsw_update_step(struct hnsw_update *update, struct budget *budget);

void hnsw_update_deinit(struct hnsw_update *update);
