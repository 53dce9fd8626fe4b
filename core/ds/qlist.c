/* qlist.c: the sequence of nodes.
 *
 * With a linked list of nodes, reaching the middle of a million elements takes over a thousand cache misses. With one
 * array, an insert can move megabytes. So nodes are stored in spans: linked arrays of up to QLIST_SPAN_MAX nodes. A
 * million short elements need about 2200 nodes in 18 spans. Indexing skips whole spans and then scans one, and an edit
 * moves at most one span.
 *
 *   qlist -> span <-> span <-> span          span: [ free | node node node ... | free ]
 *
 *   I1  No span or node is empty. An empty list has no spans.
 *   I2  span->elements, q->count, q->nodes and q->memory.bytes are exact totals.
 *   I3  Compressed nodes are at least limits.depth nodes from both ends, and there are none at depth 0. The first and
 *       last node are therefore never compressed.
 *   I4  An element has its own plain node if qlist_node_needs_plain says so; all others are in packed nodes.
 *
 * The first span starts with four slots and doubles. A full span splits in half on an insert in its middle. Spans and
 * nodes never merge, because removals from the middle are rare. */
#include "core/ds/qlist_internal.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

struct qlist *qlist_new(const struct qlist_limits *limits) {
    struct qlist *q = mem_zalloc(sizeof *q);
    q->limits = *limits;
    if (limits->element_max == 0)
        q->limits.element_max = limits->bytes_max;
    q->memory.bytes = mem_usable(q);
    return q;
}

size_t qlist_count(const struct qlist *q) {
    return q->count;
}

size_t qlist_nodes(const struct qlist *q) {
    return q->nodes;
}

size_t qlist_bytes(const struct qlist *q) {
    return q->memory.bytes;
}

struct cow **qlist_cow(struct qlist *q) {
    return &q->memory.cow;
}

/* ---- spans ---- */

static struct qlist_span *span_new(struct qlist *q, uint32_t capacity) {
    struct qlist_span *span = mem_alloc(sizeof *span + capacity * sizeof span->nodes[0]);
    *span = (struct qlist_span){.capacity = capacity};
    cow_note_new(&q->memory.cow, span);
    q->memory.bytes += mem_usable(span);
    return span;
}

static void span_link(struct qlist *q, struct qlist_span *span, struct qlist_span *prev,
                      struct qlist_span *next) {
    cow_preserve(&q->memory.cow, prev);
    cow_preserve(&q->memory.cow, next);
    span->prev = prev;
    span->next = next;
    *(prev ? &prev->next : &q->head) = span;
    *(next ? &next->prev : &q->tail) = span;
}

static void span_free(struct qlist *q, struct qlist_span *span) {
    cow_preserve(&q->memory.cow, span->prev);
    cow_preserve(&q->memory.cow, span->next);
    *(span->prev ? &span->prev->next : &q->head) = span->next;
    *(span->next ? &span->next->prev : &q->tail) = span->prev;
    q->memory.bytes -= mem_usable(span);
    cow_free(&q->memory.cow, span);
}

/* Doubles the span's capacity and returns its new address. */
static struct qlist_span *span_grow(struct qlist *q, struct qlist_span *span) {
    q->memory.bytes -= mem_usable(span);
    uint32_t capacity = 2 * span->capacity;
    span = mem_realloc(cow_take(&q->memory.cow, span), sizeof *span + capacity * sizeof span->nodes[0]);
    cow_note_new(&q->memory.cow, span);
    q->memory.bytes += mem_usable(span);
    span->capacity = capacity;
    span_link(q, span, span->prev, span->next);
    return span;
}

/* Moves the span's nodes from `from` onward (an index into the array) into a new span after it. */
static void span_split(struct qlist *q, struct qlist_span *span, uint32_t from) {
    struct qlist_span *after = span_new(q, QLIST_SPAN_MAX);
    uint32_t moved = span->first + span->used - from;
    after->first = (QLIST_SPAN_MAX - moved) / 2;
    after->used = moved;
    memcpy(after->nodes + after->first, span->nodes + from, moved * sizeof span->nodes[0]);
    for (uint32_t i = 0; i < moved; i++)
        after->elements += after->nodes[after->first + i].count;
    span->used -= moved;
    span->elements -= after->elements;
    span_link(q, after, span, span->next);
}

/* Ensures a free slot for inserting before `at`, which may be one past its span's last node. Returns the adjusted
 * position. */
static struct qlist_pos make_room(struct qlist *q, struct qlist_pos at) {
    struct qlist_span *span = at.span;
    if (span->used < span->capacity)
        return at;
    if (span->capacity < QLIST_SPAN_MAX)
        return (struct qlist_pos){span_grow(q, span), at.slot};
    if (at.slot == span->first || at.slot == span->first + span->used) {
        bool is_front = at.slot == span->first;
        struct qlist_span *fresh = span_new(q, QLIST_SPAN_MAX);
        fresh->first = is_front ? QLIST_SPAN_MAX : 0;
        span_link(q, fresh, is_front ? span->prev : span, is_front ? span : span->next);
        return (struct qlist_pos){fresh, fresh->first};
    }
    uint32_t middle = span->first + span->used / 2;
    span_split(q, span, middle);
    if (at.slot <= middle)
        return at;
    return (struct qlist_pos){span->next, span->next->first + (at.slot - middle)};
}

/* The cursor is an element index. */
bool qlist_defrag(struct qlist *q, uint64_t *cursor, struct mem_defrag *defrag) {
    if (*cursor >= q->count)
        return true;
    size_t offset;
    struct qlist_pos at = qlist__find(q, *cursor, &offset);
    for (*cursor -= offset; at.span != NULL && budget_has_left(defrag->budget); at = qlist__next(at)) {
        if (at.slot == at.span->first) {
            at.span = mem_defrag(defrag, at.span);
            span_link(q, at.span, at.span->prev, at.span->next);
        }
        struct qlist_node *node = qlist__edit(q, at);
        node->block = mem_defrag(defrag, node->block);
        *cursor += node->count;
    }
    return at.span == NULL;
}

struct qlist_pos qlist__add_node(struct qlist *q, struct qlist_pos at, struct qlist_node node) {
    if (at.span == NULL) {
        if (q->tail == NULL)
            span_link(q, span_new(q, QLIST_SPAN_MIN), NULL, NULL);
        at = (struct qlist_pos){q->tail, q->tail->first + q->tail->used};
    }
    cow_preserve(&q->memory.cow, at.span);
    at = make_room(q, at);
    struct qlist_span *span = at.span;
    uint32_t before = at.slot - span->first;
    bool is_left = span->first > 0 && (before < span->used / 2 || span->first + span->used == span->capacity);
    if (is_left) { /* shift the preceding nodes left */
        memmove(span->nodes + span->first - 1, span->nodes + span->first, before * sizeof node);
        span->first--;
        at.slot--;
    } else {
        memmove(span->nodes + at.slot + 1, span->nodes + at.slot, (span->used - before) * sizeof node);
    }
    span->nodes[at.slot] = node;
    span->used++;
    q->nodes++;
    qlist__count(q, at, node.count, 0);
    return at;
}

struct qlist_pos qlist__drop_node(struct qlist *q, struct qlist_pos at) {
    struct qlist_span *span = at.span;
    struct qlist_node *node = qlist__edit(q, at);
    qlist__count(q, at, 0, node->count);
    qlist_node_free(node, &q->memory);
    q->nodes--;
    struct qlist_pos next = qlist__next(at);
    if (--span->used == 0) { /* I1 */
        span_free(q, span);
        return next;
    }
    uint32_t before = at.slot - span->first;
    if (before == 0) {
        span->first++;
        return next;
    }
    memmove(span->nodes + at.slot, span->nodes + at.slot + 1, (span->used - before) * sizeof span->nodes[0]);
    return next.span == span ? at : next;
}

struct qlist_pos qlist__find(const struct qlist *q, size_t index, size_t *offset_out) {
    dcheck(index < q->count);
    struct qlist_span *span;
    if (index < q->count / 2) {
        for (span = q->head; index >= span->elements; span = span->next)
            index -= span->elements;
    } else {
        size_t from_end = q->count - index; /* 1: the last */
        for (span = q->tail; from_end > span->elements; span = span->prev)
            from_end -= span->elements;
        index = span->elements - from_end;
    }
    uint32_t slot = span->first;
    for (; index >= span->nodes[slot].count; slot++)
        index -= span->nodes[slot].count;
    *offset_out = index;
    return (struct qlist_pos){span, slot};
}

/* ---- compression ---- */

/* True if fewer than `distance` nodes are between the node and the head, or the tail. */
static bool is_near_end(struct qlist_pos at, size_t distance) {
    size_t before = at.slot - at.span->first;
    for (const struct qlist_span *s = at.span->prev; s != NULL && before < distance; s = s->prev)
        before += s->used;
    size_t after = at.span->first + at.span->used - 1 - at.slot;
    for (const struct qlist_span *s = at.span->next; s != NULL && after < distance; s = s->next)
        after += s->used;
    return before < distance || after < distance;
}

void qlist__compress_interior(struct qlist *q, struct qlist_pos at) {
    if (q->limits.depth > 0 && !is_near_end(at, q->limits.depth))
        qlist_node_compress(qlist__edit(q, at), &q->memory);
}

void qlist__apply_compress_depth(struct qlist *q) {
    if (LIKELY(q->limits.depth == 0))
        return;
    struct qlist_pos head = qlist__first(q), tail = qlist__last(q);
    for (size_t i = 0; i < q->limits.depth && i < q->nodes; i++) { /* I3 */
        qlist_node_decompress(qlist__edit(q, head), &q->memory);
        qlist_node_decompress(qlist__edit(q, tail), &q->memory);
        head = qlist__next(head);
        tail = qlist__prev(tail);
    }
    if (q->nodes > 2 * q->limits.depth) {
        qlist_node_compress(qlist__edit(q, head), &q->memory);
        qlist_node_compress(qlist__edit(q, tail), &q->memory);
    }
}

/* ---- push and pop ---- */

bool qlist__node_for(struct qlist *q, struct bytes value, enum qlist_end end, size_t capacity,
                     struct qlist_node *node_out) {
    if (UNLIKELY(qlist_node_needs_plain(&q->limits, value.len))) /* I4 */
        return qlist_node_new_plain(value, &q->memory, node_out);
    *node_out = qlist_node_new(value, end, capacity, &q->memory);
    return true;
}

/* Initial capacity of a new end node, proportional to the size of the list. */
static size_t new_node_capacity(const struct qlist *q) {
    size_t capacity = q->memory.bytes / 8;
    return MIN_OF(capacity, q->limits.bytes_max);
}

bool qlist_push(struct qlist *q, enum qlist_end end, struct bytes value) {
    struct qlist_pos at = end == QLIST_HEAD ? qlist__first(q) : qlist__last(q);
    if (LIKELY(at.span != NULL && qlist_node_allows(qlist__node(at), &q->limits, value.len))) {
        qlist_node_push(qlist__edit(q, at), end, value, q->limits.bytes_max, &q->memory);
        qlist__count(q, at, 1, 0);
        return true;
    }
    struct qlist_node node;
    if (!qlist__node_for(q, value, end, new_node_capacity(q), &node))
        return false;
    qlist__add_node(q, end == QLIST_HEAD ? at : (struct qlist_pos){NULL, 0}, node);
    qlist__apply_compress_depth(q);
    return true;
}

struct bytes qlist_peek(const struct qlist *q, enum qlist_end end, char scratch[NUM_INT_TEXT_MAX]) {
    struct qlist_pos at = end == QLIST_HEAD ? qlist__first(q) : qlist__last(q);
    must(at.span != NULL);
    if (UNLIKELY(qlist__node(at)->kind == QLIST_PLAIN))
        return qlist_node_plain(qlist__node(at));
    const unsigned char *lp = qlist_node_packed(qlist__node(at)); /* I3 */
    return listpack_get(end == QLIST_HEAD ? listpack_first(lp) : listpack_last(lp), scratch);
}

void qlist_pop(struct qlist *q, enum qlist_end end) {
    struct qlist_pos at = end == QLIST_HEAD ? qlist__first(q) : qlist__last(q);
    must(at.span != NULL);
    if (LIKELY(qlist__node(at)->count > 1)) {
        qlist_node_pop(qlist__edit(q, at), end, &q->memory);
        qlist__count(q, at, 0, 1);
        return;
    }
    qlist__drop_node(q, at);
    qlist__apply_compress_depth(q);
}

void qlist_append_listpack(struct qlist *q, unsigned char *lp) {
    if (listpack_first(lp) == NULL) {
        listpack_free(lp);
        return;
    }
    qlist__add_node(q, (struct qlist_pos){NULL, 0}, qlist_node_of(lp, &q->memory));
    qlist__apply_compress_depth(q);
}

const unsigned char *qlist_only_listpack(const struct qlist *q) {
    if (q->nodes != 1 || qlist__node(qlist__first(q))->kind != QLIST_PACKED)
        return NULL;
    return qlist_node_packed(qlist__node(qlist__first(q)));
}

unsigned char *qlist_into_listpack(struct qlist *q) {
    must(qlist_only_listpack(q) != NULL);
    if (cow_is_frozen(&q->memory.cow)) {
        unsigned char *copy = listpack_dup(qlist_only_listpack(q));
        qlist_free(q);
        return copy;
    }
    unsigned char *lp = qlist_node_take(qlist__edit(q, qlist__first(q)), &q->memory);
    mem_free(q->head);
    mem_free(q);
    return lp;
}

/* ---- lifetime ---- */

bool qlist_free_step(struct qlist *q, struct budget *budget) {
    if (cow_abandon(&q->memory.cow))
        return true;
    while (q->head != NULL) {
        if (!budget_has_left(budget))
            return false;
        qlist__drop_node(q, qlist__last(q));
        budget_charge(budget, BUDGET_BLOCK_WORK);
    }
    mem_free(q);
    return true;
}

void qlist_free(struct qlist *q) {
    if (q != NULL)
        qlist_free_step(q, BUDGET_UNLIMITED);
}

struct qlist *qlist_dup(const struct qlist *q) {
    struct qlist *copy = qlist_new(&q->limits);
    for (const struct qlist_span *s = q->head; s != NULL; s = s->next) {
        struct qlist_span *span = span_new(copy, s->capacity);
        span->first = s->first;
        span->used = s->used;
        span->elements = s->elements;
        for (uint32_t i = s->first; i < s->first + s->used; i++)
            span->nodes[i] = qlist_node_dup(&s->nodes[i], &copy->memory);
        span_link(copy, span, copy->tail, NULL);
    }
    copy->count = q->count;
    copy->nodes = q->nodes;
    return copy;
}

/* ---- checking ---- */

static size_t node_blocks(const struct qlist_span *span) {
    size_t bytes = 0;
    for (uint32_t i = span->first; i < span->first + span->used; i++)
        bytes += mem_usable(span->nodes[i].block);
    return bytes;
}

void qlist_check(const struct qlist *q) {
    size_t count = 0, nodes = 0, bytes = mem_usable(q);
    const struct qlist_span *prev = NULL;
    for (const struct qlist_span *s = q->head; s != NULL; prev = s, s = s->next) {
        must(s->prev == prev);
        must(s->used > 0); /* I1 */
        must(s->first + s->used <= s->capacity);
        size_t elements = 0;
        for (uint32_t i = s->first; i < s->first + s->used; i++, nodes++) {
            const struct qlist_node *node = &s->nodes[i];
            qlist_node_check(node);
            elements += node->count;
            bool is_inner = nodes >= q->limits.depth && q->nodes - 1 - nodes >= q->limits.depth;
            must(node->kind != QLIST_LZF || (is_inner && q->limits.depth > 0)); /* I3 */
            must(node->kind != QLIST_PLAIN ||
                 qlist_node_needs_plain(&q->limits, qlist_node_plain(node).len)); /* I4 */
        }
        must(elements == s->elements);
        count += elements;
        bytes += mem_usable(s) + node_blocks(s);
    }
    must(q->tail == prev);
    must(count == q->count && nodes == q->nodes && bytes == q->memory.bytes); /* I2 */
}
