/* qlist_internal.h: the node and span layout of a qlist. Private to qlist*.c. */
#pragma once

#include "core/ds/qlist.h"

enum {
    QLIST_SPAN_MIN = 4,   /* nodes in the first span of a list */
    QLIST_SPAN_MAX = 128, /* nodes in a span at most */
};

/* An array of consecutive nodes: nodes[first .. first + used - 1]. */
struct qlist_span {
    struct qlist_span *prev;
    struct qlist_span *next;
    size_t elements; /* the number of elements in all nodes of the span */
    uint32_t first;
    uint32_t used;
    uint32_t capacity;
    struct qlist_node nodes[];
};

struct qlist {
    struct qlist_span *head; /* NULL: empty */
    struct qlist_span *tail;
    size_t count;
    size_t nodes;
    struct qlist_memory memory;
    struct qlist_limits limits;
};

/* A node's position; span is NULL for none. */
struct qlist_pos {
    struct qlist_span *span;
    uint32_t slot; /* index into span->nodes */
};

static inline const struct qlist_node *qlist__node(struct qlist_pos at) {
    return &at.span->nodes[at.slot];
}

/* Returns the node at `at` for changing it. If a snapshot or an undo buffer needs the node's span, the span is saved
 * first (cow.h). */
static inline struct qlist_node *qlist__edit(struct qlist *q, struct qlist_pos at) {
    cow_preserve(&q->memory.cow, at.span);
    return &at.span->nodes[at.slot];
}

static inline struct qlist_pos qlist__first(const struct qlist *q) {
    return (struct qlist_pos){q->head, q->head ? q->head->first : 0};
}

static inline struct qlist_pos qlist__last(const struct qlist *q) {
    return (struct qlist_pos){q->tail, q->tail ? q->tail->first + q->tail->used - 1 : 0};
}

static inline struct qlist_pos qlist__next(struct qlist_pos at) {
    if (at.slot + 1 < at.span->first + at.span->used)
        return (struct qlist_pos){at.span, at.slot + 1};
    struct qlist_span *span = at.span->next;
    return (struct qlist_pos){span, span ? span->first : 0};
}

static inline struct qlist_pos qlist__prev(struct qlist_pos at) {
    if (at.slot > at.span->first)
        return (struct qlist_pos){at.span, at.slot - 1};
    struct qlist_span *span = at.span->prev;
    return (struct qlist_pos){span, span ? span->first + span->used - 1 : 0};
}

/* The node that holds the element with this index, and the element's index in it. */
struct qlist_pos qlist__find(const struct qlist *q, size_t index, size_t *offset_out);

/* Inserts a node before `at` (span NULL: appends), updates the counts and returns its position. */
struct qlist_pos qlist__add_node(struct qlist *q, struct qlist_pos at, struct qlist_node node);

/* Frees the node at `at`, and returns the position of the one after it. */
struct qlist_pos qlist__drop_node(struct qlist *q, struct qlist_pos at);

/* Updates the span's and the list's element counts. */
static inline void qlist__count(struct qlist *q, struct qlist_pos at, size_t added, size_t removed) {
    at.span->elements += added - removed;
    q->count += added - removed;
}

/* Compresses the node if it is far enough from both ends. */
void qlist__compress_interior(struct qlist *q, struct qlist_pos at);

/* Applies list-compress-depth after nodes were added or removed: decompresses the nodes near each end and compresses
 * the next one. */
void qlist__apply_compress_depth(struct qlist *q);

/* Returns a node for one element, plain or packed. Returns false when out of memory. */
bool qlist__node_for(struct qlist *q, struct bytes value, enum qlist_end end, size_t capacity,
                     struct qlist_node *node_out) ATTR_MUST_USE;
