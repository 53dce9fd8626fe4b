/* search_vectors_internal.h: what search_vectors.c and search_probe.c share. The former describes the design. */
#pragma once

#include "core/base/dynarray.h"
#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "core/search/index/search_vectors.h"
#include "core/search/index/search_vectors_space.h"
#include "core/vector/hnsw_update.h"

enum { SEARCH_VECTOR_PAGE_SLOTS = 64 }; /* one word of a bitmap */

/* A distinct vector. It follows the vector in the same block. */
struct search_point {
    struct hashtable_node by_content;
    struct link uses;
    struct link in_backlog;
    uint32_t id; /* of its node */
    bool is_in_graph;
};

/* One vector of a document. */
struct search_point_use {
    struct link in_point;
    struct vector *vector;
    uint32_t number;
    uint32_t count; /* of the document's uses */
};

struct search_vector_slot {
    struct search_point_use *uses; /* an array, or NULL */
    const struct vector *only;     /* if there is one use; it saves a scan a cache miss */
};

struct search_vector_page {
    uint64_t version; /* of its last change */
    struct search_vector_slot slots[SEARCH_VECTOR_PAGE_SLOTS];
};

struct search_vectors {
    struct search_space space;
    struct DYNARRAY(struct search_vector_page *) pages; /* each may be NULL */
    struct hashtable points;
    uint64_t hash_seed;
    uint64_t version; /* counts changes */
    uint32_t document_count;

    struct link backlog; /* points that may have to enter or leave the graph */
    size_t backlog_count;
    struct hnsw_update update;
    bool is_updating;
    bool is_update_next;   /* although probes are waiting */
    struct link probes;    /* that need the graph; only the first has begun */
    struct link *next_use; /* that the first probe will read; it moves on if that use is removed */

    size_t block_bytes; /* of pages, uses, and the points outside the graph */
    size_t reported_bytes;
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

/* May be NULL. */
static inline struct search_vector_page *search_vectors__page(const struct search_vectors *vectors,
                                                              size_t nth) {
    return nth < vectors->pages.count ? vectors->pages.items[nth] : NULL;
}

static inline struct search_vector_slot search_vectors__slot(const struct search_vectors *vectors,
                                                             uint32_t number) {
    const struct search_vector_page *page = search_vectors__page(vectors, number / SEARCH_VECTOR_PAGE_SLOTS);
    return page != NULL ? page->slots[number % SEARCH_VECTOR_PAGE_SLOTS] : (struct search_vector_slot){0};
}

/* Advances the update or the probe whose turn it is. There must be one. */
void search_vectors__advance(struct search_vectors *vectors, struct budget *budget);

/* Advances the first of vectors->probes, which leaves the list when it is done with the graph. */
void search_probe__advance(struct search_vectors *vectors, struct budget *budget);
