/* qlist_iter.c: read-only iteration over elements and nodes.
 *
 * The iterator decompresses each compressed node into a private buffer, so reading never modifies the list. */
#include "core/ds/qlist_internal.h"

#include "core/base/mem.h"

static void leave_node(struct qlist_iter *it) {
    if (it->decompressed != NULL)
        listpack_free(it->decompressed);
    it->decompressed = NULL;
    it->lp = it->at = NULL;
    it->is_plain = false;
}

/* Loads the node at (span, slot). Unless it is plain, the caller then sets `at`. */
static void enter_node(struct qlist_iter *it) {
    const struct qlist_node *node = &it->span->nodes[it->slot];
    if (node->kind == QLIST_PLAIN) {
        it->is_plain = true;
        it->plain = qlist_node_plain(node);
    } else if (node->kind == QLIST_LZF) {
        it->lp = it->decompressed = qlist_node_decompressed_copy(node);
    } else {
        it->lp = qlist_node_packed(node);
    }
}

void qlist_iter_init(struct qlist_iter *it, const struct qlist *q, size_t index, bool is_backward) {
    *it = (struct qlist_iter){.q = q, .is_backward = is_backward};
    if (q->count == 0)
        return;
    size_t offset;
    struct qlist_pos at = qlist__find(q, index, &offset);
    it->span = at.span;
    it->slot = at.slot;
    enter_node(it);
    if (!it->is_plain)
        it->at = listpack_at(it->lp, (int64_t)offset);
}

void qlist_iter_init_listpack(struct qlist_iter *it, const unsigned char *lp, size_t index,
                              bool is_backward) {
    *it = (struct qlist_iter){.lp = lp, .is_backward = is_backward, .at = listpack_at(lp, (int64_t)index)};
}

void qlist_iter_deinit(struct qlist_iter *it) {
    leave_node(it);
}

/* Advances to the next node; returns false at the end. */
static bool step_node(struct qlist_iter *it) {
    leave_node(it);
    if (it->span == NULL)
        return false;
    const struct qlist_span *span = it->span;
    if (it->is_backward) {
        if (it->slot > span->first) {
            it->slot--;
        } else {
            it->span = span->prev;
            it->slot = span->prev ? span->prev->first + span->prev->used - 1 : 0;
        }
    } else if (++it->slot >= span->first + span->used) {
        it->span = span->next;
        it->slot = span->next ? span->next->first : 0;
    }
    if (it->span == NULL)
        return false;
    enter_node(it);
    if (!it->is_plain)
        it->at = it->is_backward ? listpack_last(it->lp) : listpack_first(it->lp);
    return true;
}

static inline const unsigned char *step_element(struct qlist_iter *it) {
    const unsigned char *at = it->at;
    it->at = it->is_backward ? listpack_prev(it->lp, at) : listpack_next(it->lp, at);
    return at;
}

bool qlist_iter_next(struct qlist_iter *it, char scratch[NUM_INT_TEXT_MAX], struct bytes *value_out) {
    while (UNLIKELY(it->at == NULL)) {
        if (it->is_plain) {
            it->is_plain = false;
            *value_out = it->plain;
            return true;
        }
        if (!step_node(it)) {
            *value_out = BYTES_NONE;
            return false;
        }
    }
    *value_out = listpack_get(step_element(it), scratch);
    return true;
}

bool qlist_iter_find(struct qlist_iter *it, struct bytes value, size_t *left) {
    while (*left > 0) {
        if (it->at != NULL) {
            it->at = listpack_seek(it->lp, it->at, value, it->is_backward ? -1 : 1, left);
            if (it->at != NULL) {
                step_element(it);
                return true;
            }
        } else if (it->is_plain) {
            it->is_plain = false;
            --*left;
            if (bytes_equal(it->plain, value))
                return true;
        } else if (!step_node(it)) {
            break;
        }
    }
    return false;
}

static struct qlist_raw_node raw_node_of(const struct qlist_node *node) {
    switch ((enum qlist_kind)node->kind) {
    case QLIST_PACKED: {
        const unsigned char *lp = qlist_node_packed(node);
        return (struct qlist_raw_node){.data = bytes_of(lp, listpack_bytes(lp))};
    }
    case QLIST_PLAIN: return (struct qlist_raw_node){.is_plain = true, .data = qlist_node_plain(node)};
    case QLIST_LZF: {
        struct qlist_raw_node raw;
        raw.is_plain = false;
        raw.data = qlist_node_lzf(node, &raw.lzf_of);
        return raw;
    }
    }
    must(false);
}

struct qlist_raw_node qlist_raw_node(const struct qlist *q, size_t number) {
    dcheck(number < q->nodes);
    const struct qlist_span *span = q->head;
    for (; number >= span->used; span = span->next)
        number -= span->used;
    return raw_node_of(&span->nodes[span->first + number]);
}

struct qlist_raw_node qlist_reader_next(struct qlist_reader *reader, const struct qlist *q,
                                        const struct cow *cow) {
    const struct qlist_span *span = cow_read(cow, reader->span ? reader->span : q->head);
    struct qlist_node node = span->nodes[span->first + reader->done++];
    if (reader->done == span->used)
        *reader = (struct qlist_reader){span->next, 0};
    node.block = (unsigned char *)(uintptr_t)cow_read(cow, node.block);
    return raw_node_of(&node);
}
