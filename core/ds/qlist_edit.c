/* qlist_edit.c: insert, replace and remove at any index.
 *
 * Inserting into a full node splits it in half, as in a B-tree, so repeated inserts leave nodes at least half full.
 * Inserting a plain node splits exactly at the insertion point. Compressed nodes are decompressed, edited and
 * recompressed.
 *
 * Allocations that can fail are made before the list is modified. */
#include "core/ds/qlist_internal.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

/* Splits a packed node before element `offset` (0 < offset < count). Returns the position of the second half. */
static struct qlist_pos split_node(struct qlist *q, struct qlist_pos at, size_t offset) {
    struct qlist_node *node = qlist__edit(q, at);
    size_t count = node->count;
    unsigned char *left = qlist_node_take(node, &q->memory);
    unsigned char *right = listpack_remove_range(listpack_dup(left), 0, offset);
    left = listpack_shrink(listpack_remove_range(left, (int64_t)offset, count - offset));
    qlist_node_put(node, left, &q->memory);
    qlist__count(q, at, 0, count - offset);
    struct qlist_pos next = qlist__next(at);
    if (next.span != at.span) /* stay in this span, after its last node */
        next = (struct qlist_pos){at.span, at.slot + 1};
    return qlist__add_node(q, next, qlist_node_of(listpack_shrink(right), &q->memory));
}

/* The insertion position after `at`. */
static struct qlist_pos after(struct qlist_pos at) {
    return (struct qlist_pos){at.span, at.slot + 1};
}

/* Inserts a plain node before element `offset` of the node at `at`. */
static void insert_node(struct qlist *q, struct qlist_pos at, size_t offset, struct qlist_node node) {
    size_t count = qlist__node(at)->count;
    if (offset > 0 && offset < count) {
        qlist_node_decompress(qlist__edit(q, at), &q->memory);
        at = split_node(q, at, offset);
        offset = 0;
    }
    qlist__add_node(q, offset == 0 ? at : after(at), node);
}

/* Inserts an element into a packed node that has room for it. */
static void insert_packed(struct qlist *q, struct qlist_pos at, size_t offset, struct bytes value) {
    struct qlist_node *node = qlist__edit(q, at);
    if (offset == 0 || offset == node->count) {
        qlist_node_push(node, offset == 0 ? QLIST_HEAD : QLIST_TAIL, value, q->limits.bytes_max, &q->memory);
    } else {
        unsigned char *lp = qlist_node_take(node, &q->memory);
        unsigned char *pos = listpack_at(lp, (int64_t)offset);
        lp = listpack_insert(lp, &pos, value);
        qlist_node_put(node, lp, &q->memory);
    }
    qlist__count(q, at, 1, 0);
}

/* Inserts a short element before element `offset` of the node at `at`, or after its last. */
static void insert_short(struct qlist *q, struct qlist_pos at, size_t offset, struct bytes value) {
    for (;;) {
        struct qlist_node *node = qlist__edit(q, at);
        qlist_node_decompress(node, &q->memory);
        if (qlist_node_allows(node, &q->limits, value.len)) {
            insert_packed(q, at, offset, value);
            break;
        }
        if (offset == 0 || offset == node->count) {
            struct qlist_pos neighbour = offset == 0 ? qlist__prev(at) : qlist__next(at);
            if (neighbour.span != NULL && qlist_node_allows(qlist__node(neighbour), &q->limits, value.len)) {
                insert_packed(q, neighbour, offset == 0 ? qlist__node(neighbour)->count : 0, value);
            } else {
                struct qlist_node fresh = qlist_node_new(value, QLIST_TAIL, 0, &q->memory);
                qlist__add_node(q, offset == 0 ? at : after(at), fresh);
            }
            break;
        }
        size_t middle = node->count / 2;
        struct qlist_pos second = split_node(q, at, middle);
        if (offset > middle) {
            at = second;
            offset -= middle;
        } else {
            at = qlist__prev(second); /* adding a node may have moved it */
        }
    }
}

/* Recompresses the nodes around `index` after an edit. */
static void recompress_around(struct qlist *q, size_t index) {
    if (q->limits.depth == 0)
        return;
    qlist__apply_compress_depth(q);
    size_t offset;
    struct qlist_pos at = qlist__find(q, index, &offset);
    struct qlist_pos near[3] = {at, qlist__prev(at), qlist__next(at)};
    for (size_t i = 0; i < COUNT_OF(near); i++) {
        if (near[i].span != NULL)
            qlist__compress_interior(q, near[i]);
    }
}

bool qlist_insert(struct qlist *q, size_t index, struct bytes value) {
    must(index <= q->count);
    if (index == 0 || index == q->count)
        return qlist_push(q, index == 0 ? QLIST_HEAD : QLIST_TAIL, value);
    size_t offset;
    struct qlist_pos at = qlist__find(q, index, &offset);
    if (UNLIKELY(qlist_node_needs_plain(&q->limits, value.len))) {
        struct qlist_node node;
        if (!qlist_node_new_plain(value, &q->memory, &node))
            return false;
        insert_node(q, at, offset, node);
    } else {
        insert_short(q, at, offset, value);
    }
    recompress_around(q, index);
    return true;
}

/* Replaces a single-element node. Returns false when out of memory. */
static bool replace_node(struct qlist *q, struct qlist_pos at, struct bytes value) {
    struct qlist_node node;
    if (!qlist__node_for(q, value, QLIST_TAIL, 0, &node))
        return false;
    qlist_node_free(qlist__edit(q, at), &q->memory);
    *qlist__edit(q, at) = node;
    return true;
}

bool qlist_replace(struct qlist *q, size_t index, struct bytes value) {
    must(index < q->count);
    size_t offset;
    struct qlist_pos at = qlist__find(q, index, &offset);
    struct qlist_node *node = qlist__edit(q, at);
    if (node->count == 1) {
        if (!replace_node(q, at, value))
            return false;
        recompress_around(q, index);
        return true;
    }
    if (!qlist_node_needs_plain(&q->limits, value.len)) {
        qlist_node_decompress(node, &q->memory);
        char scratch[NUM_INT_TEXT_MAX];
        unsigned char *lp = qlist_node_take(node, &q->memory);
        unsigned char *pos = listpack_at(lp, (int64_t)offset);
        size_t old = listpack_get(pos, scratch).len;
        bool fits =
            value.len <= old ||
            listpack_bytes(lp) + (value.len - old) + LISTPACK_ELEMENT_OVERHEAD_MAX <= q->limits.bytes_max;
        if (fits)
            lp = listpack_replace(lp, &pos, value);
        qlist_node_put(node, lp, &q->memory);
        if (fits) {
            recompress_around(q, index);
            return true;
        }
    }
    if (!qlist_insert(q, index, value))
        return false;
    qlist_remove(q, index + 1, 1);
    return true;
}

void qlist_remove(struct qlist *q, size_t index, size_t count) {
    must(index <= q->count && count <= q->count - index);
    if (count == 0)
        return;
    size_t offset;
    struct qlist_pos at = qlist__find(q, index, &offset);
    while (count > 0) {
        struct qlist_node *node = qlist__edit(q, at);
        if (offset == 0 && count >= node->count) {
            count -= node->count;
            at = qlist__drop_node(q, at);
            continue;
        }
        size_t here = MIN_OF(node->count - offset, count);
        bool was_compressed = node->kind == QLIST_LZF;
        qlist_node_decompress(node, &q->memory);
        unsigned char *lp = qlist_node_take(node, &q->memory);
        lp = listpack_remove_range(lp, (int64_t)offset, here);
        qlist_node_put(node, lp, &q->memory);
        qlist__count(q, at, 0, here);
        if (was_compressed)
            qlist_node_compress(node, &q->memory);
        count -= here;
        offset = 0;
        at = qlist__next(at);
    }
    qlist__apply_compress_depth(q);
}

/* ---- removing by value ---- */

/* Removes `count` occurrences of `value`, which must exist. */
static unsigned char *remove_equal(unsigned char *lp, enum qlist_end end, struct bytes value, size_t count) {
    unsigned char *at = end == QLIST_HEAD ? listpack_first(lp) : listpack_last(lp);
    while (count > 0) {
        at = listpack_seek(lp, at, value, end == QLIST_HEAD ? 1 : -1, &(size_t){SIZE_MAX});
        lp = listpack_remove(lp, &at, 1);
        if (end == QLIST_TAIL)
            at = at == NULL ? listpack_last(lp) : listpack_prev(lp, at);
        count--;
    }
    return lp;
}

/* How many elements of the node equal `value`, counted to `limit`. */
static size_t count_equal(const struct qlist_node *node, struct bytes value, size_t limit) {
    if (node->kind == QLIST_PLAIN)
        return bytes_equal(qlist_node_plain(node), value) ? 1 : 0;
    unsigned char *decompressed = node->kind == QLIST_LZF ? qlist_node_decompressed_copy(node) : NULL;
    const unsigned char *lp = decompressed ? decompressed : qlist_node_packed(node);
    size_t count = 0;
    const unsigned char *at = listpack_first(lp);
    while (at != NULL && count < limit && (at = listpack_find(lp, at, value, 0)) != NULL) {
        count++;
        at = listpack_next(lp, at);
    }
    if (decompressed)
        listpack_free(decompressed);
    return count;
}

/* Removes `count` elements that equal `value` from a packed or compressed node, which has more elements. */
static void remove_in_node(struct qlist *q, struct qlist_pos at, enum qlist_end end, struct bytes value,
                           size_t count) {
    struct qlist_node *node = qlist__edit(q, at);
    bool was_compressed = node->kind == QLIST_LZF;
    qlist_node_decompress(node, &q->memory);
    unsigned char *lp = qlist_node_take(node, &q->memory);
    qlist_node_put(node, remove_equal(lp, end, value, count), &q->memory);
    qlist__count(q, at, 0, count);
    if (was_compressed)
        qlist_node_compress(node, &q->memory);
}

size_t qlist_remove_equal(struct qlist *q, enum qlist_end end, struct bytes value, size_t limit) {
    size_t left = limit;
    struct qlist_pos at = end == QLIST_HEAD ? qlist__first(q) : qlist__last(q);
    while (at.span != NULL && left > 0) {
        struct qlist_pos prev = qlist__prev(at), next = qlist__next(at);
        size_t here = count_equal(qlist__node(at), value, left);
        left -= here;
        if (here == qlist__node(at)->count)
            next = qlist__drop_node(q, at); /* `prev` stays valid */
        else if (here > 0)
            remove_in_node(q, at, end, value, here);
        at = end == QLIST_HEAD ? next : prev;
    }
    qlist__apply_compress_depth(q);
    return limit - left;
}
