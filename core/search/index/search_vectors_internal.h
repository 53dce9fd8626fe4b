/* search_vectors_internal.h: what search_vectors.c and search_probe.c share. search_vectors.c describes the design. */
#pragma once

#include "core/base/dynarray.h"
#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "core/search/index/search_vectors.h"
#include "core/search/index/search_vectors_space.h"
#include "core/vector/hnsw_update.h"

enum { SEARCH_VECTOR_PAGE_SLOTS = 64 }; /* one word of a bitmap */

/* A *point* is one distinct vector, which several documents may use. This struct follows its struct vector in the
 * same allocation. */
struct search_point {
    struct hashtable_node by_content; /* in search_vectors.points */
    struct link uses;                 /* struct search_point_use, by in_point */
    struct link in_backlog;
    uint32_t id; /* of its node in the graph, if is_in_graph */
    bool is_in_graph;
};

/* A *use* connects a document with the point of one of its vectors. */
struct search_point_use {
    struct link in_point;
    struct vector *vector;
    uint32_t number; /* of the document */
    uint32_t count;  /* the length of the document's array of uses */
};

/* The vectors of one document. */
struct search_vector_slot {
    struct search_point_use *uses; /* an array, or NULL if the document has no vector */
    const struct vector *only;     /* the vector if there is exactly one; saves a scan a cache miss */
};

struct search_vector_page {
    uint64_t version; /* search_vectors.version at the last change of a slot */
    struct search_vector_slot slots[SEARCH_VECTOR_PAGE_SLOTS];
};

struct search_vectors {
    struct search_space space;
    struct DYNARRAY(struct search_vector_page *) pages; /* by document number; may be NULL */
    struct hashtable points;                            /* by the hash of their vectors */
    uint64_t hash_seed;
    uint64_t version; /* counts changes */
    uint32_t document_count;

    struct link backlog; /* points that may have to enter or leave the graph */
    size_t backlog_count;
    struct hnsw_update update;
    bool is_updating;      /* `update` is in progress */
    bool is_update_next;   /* an update goes next, although probes are waiting */
    struct link probes;    /* the probes that need the graph; only the first has begun */
    struct link *next_use; /* the use that the first probe reads next; moves on if that is removed */

    size_t block_bytes;    /* of pages, uses, and the points outside the graph */
    size_t reported_bytes; /* what has been added to *total_bytes so far */
    size_t *total_bytes;
};

static inline struct search_point *search_vectors__point(const struct search_vectors *vectors,
                                                         struct vector *vector) {
    return (void *)((char *)vector + search_vectors__size(&vectors->space));
}

static inline struct vector *search_vectors__vector(const struct search_vectors *vectors,
                                                    struct search_point *point) {
    return (void *)((char *)point - search_vectors__size(&vectors->space));
}

/* Returns a page, or NULL if it has not been allocated. */
static inline struct search_vector_page *search_vectors__page(const struct search_vectors *vectors,
                                                              size_t nth) {
    return nth < vectors->pages.count ? vectors->pages.items[nth] : NULL;
}

static inline struct search_vector_slot search_vectors__slot(const struct search_vectors *vectors,
                                                             uint32_t number) {
    const struct search_vector_page *page = search_vectors__page(vectors, number / SEARCH_VECTOR_PAGE_SLOTS);
    return page != NULL ? page->slots[number % SEARCH_VECTOR_PAGE_SLOTS] : (struct search_vector_slot){0};
}

/* Advances the update or the probe that has the graph, or begins the next. One must be running or waiting. */
void search_vectors__advance(struct search_vectors *vectors, struct budget *budget);

/* Advances the first of vectors->probes, which leaves the list when it is done with the graph. */
void search_probe__advance(struct search_vectors *vectors, struct budget *budget);
