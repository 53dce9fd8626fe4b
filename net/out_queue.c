/* out_queue.c: a ring of buffers, freed when empty because queued output is rare. */
#include "net/out_queue.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/io.h"

enum { OUT_QUEUE_FIRST = 8 };

void out_queue_deinit(struct out_queue *queue) {
    for (uint32_t i = 0; i < queue->count; i++)
        buf_deinit(&queue->ring[(queue->head + i) & (queue->cap - 1)]);
    mem_free(queue->ring);
    *queue = (struct out_queue){0};
}

void out_queue_push(struct out_queue *queue, struct buf *block) {
    if (queue->count == queue->cap) {
        uint32_t cap = queue->cap ? queue->cap * 2 : OUT_QUEUE_FIRST;
        struct buf *ring = mem_alloc_uncounted(cap * sizeof *ring);
        for (uint32_t i = 0; i < queue->count; i++)
            ring[i] = queue->ring[(queue->head + i) & (queue->cap - 1)];
        mem_free(queue->ring);
        queue->ring = ring;
        queue->cap = cap;
        queue->head = 0;
    }
    queue->ring[(queue->head + queue->count++) & (queue->cap - 1)] = *block;
    queue->bytes += buf_size(block);
    queue->has_gap |= buf_span_has_gap(buf_span_all(block));
    queue->is_restricted |= queue->has_gap;
    buf_init(block);
}

static struct buf take_first(struct out_queue *queue) {
    struct buf block = queue->ring[queue->head];
    queue->head = (queue->head + 1) & (queue->cap - 1);
    queue->count--;
    queue->sent = (struct out_cursor){0};
    if (queue->count == 0) {
        mem_free(queue->ring);
        *queue = (struct out_queue){.is_restricted = queue->is_restricted && !queue->has_gap,
                                    .withheld_offset = queue->withheld_offset};
    }
    return block;
}

struct buf out_queue_pop(struct out_queue *queue) {
    must(queue->count > 0);
    queue->bytes -= buf_size(&queue->ring[queue->head]);
    return take_first(queue);
}

/* Returns the contiguous bytes at the cursor, at most `bytes_max`, and advances it. */
static struct bytes next_piece(const struct buf *block, struct out_cursor *at, size_t bytes_max) {
    const struct buf_ref *ref =
        block->refs && at->ref < block->refs->count ? &block->refs->items[at->ref] : NULL;
    bool is_in_ref = ref != NULL && ref->at == at->text;
    struct bytes piece = is_in_ref ? bytes_of(ref->data.ptr + at->ref_bytes, ref->data.len - at->ref_bytes)
                                   : bytes_of(block->ptr + at->text, (ref ? ref->at : block->len) - at->text);
    piece.len = MIN_OF(piece.len, bytes_max);
    if (!is_in_ref)
        at->text += piece.len;
    else if ((at->ref_bytes += piece.len) == ref->data.len)
        *at = (struct out_cursor){at->text, at->ref + 1, 0};
    return piece;
}

size_t out_queue_peek(const struct out_queue *queue, struct iovec *pieces, size_t *count, size_t bytes_max) {
    must(!queue->has_gap);
    struct out_cursor at = queue->sent;
    size_t count_max = *count;
    size_t bytes = 0;
    *count = 0;
    for (uint32_t i = 0; i < queue->count && *count < count_max && bytes < bytes_max;) {
        const struct buf *block = &queue->ring[(queue->head + i) & (queue->cap - 1)];
        struct bytes piece = next_piece(block, &at, bytes_max - bytes);
        pieces[(*count)++] = (struct iovec){(void *)(uintptr_t)piece.ptr, piece.len};
        bytes += piece.len;
        if (at.text == block->len) {
            at = (struct out_cursor){0};
            i++;
        }
    }
    return bytes;
}

static size_t count_refs(const struct buf *block) {
    return block->refs != NULL ? block->refs->count : 0;
}

/* Frees the sent text of the first block, once that is most of it. */
static void drop_sent_text(struct out_queue *queue) {
    struct buf *block = &queue->ring[queue->head];
    struct buf_span unsent = buf_span_from(block, queue->sent.text);
    if (!io_is_mostly_sent(block->len, unsent.text.len))
        return;
    struct buf copy = {0};
    buf_reserve(&copy, unsent.text.len);
    buf_put_span(&copy, unsent);
    queue->sent.text = 0;
    queue->sent.ref -= count_refs(block) - count_refs(&copy);
    buf_deinit(block);
    *block = copy;
}

/* Like drop_sent_text, for the reference that is being sent. A copy of a shared blob would only add memory. */
static void drop_sent_data(struct out_queue *queue) {
    struct buf_refs *refs = queue->ring[queue->head].refs;
    struct buf_ref *ref = &refs->items[queue->sent.ref];
    struct bytes unsent =
        bytes_of(ref->data.ptr + queue->sent.ref_bytes, ref->data.len - queue->sent.ref_bytes);
    if (!io_is_mostly_sent(ref->data.len, unsent.len) || blob_is_shared(ref->blob))
        return;
    struct blob *copy = blob_new_copy(unsent);
    blob_release(ref->blob);
    *ref = (struct buf_ref){ref->at, copy, bytes_of(copy->data, unsent.len)};
    refs->bytes -= queue->sent.ref_bytes;
    queue->sent.ref_bytes = 0;
}

void out_queue_trim(struct out_queue *queue) {
    if (queue->count != 0)
        drop_sent_text(queue);
    if (queue->sent.ref_bytes != 0)
        drop_sent_data(queue);
}

void out_queue_consume(struct out_queue *queue, size_t bytes) {
    queue->bytes -= bytes;
    while (bytes != 0) {
        dcheck(queue->ring != NULL);
        struct buf *block = &queue->ring[queue->head];
        size_t ref = queue->sent.ref;
        bytes -= next_piece(block, &queue->sent, bytes).len;
        if (queue->sent.ref != ref) {
            blob_release(block->refs->items[ref].blob);
            block->refs->items[ref].blob = NULL;
        } else if (queue->sent.text == block->len) {
            struct buf sent = take_first(queue);
            buf_deinit(&sent);
        }
    }
    out_queue_trim(queue);
}

size_t out_queue_charged_bytes(const struct out_queue *queue) {
    size_t bytes = 0;
    for (uint32_t i = 0; i < queue->count; i++) {
        const struct buf *block = &queue->ring[(queue->head + i) & (queue->cap - 1)];
        bytes += block->len + buf_charged_bytes(block);
    }
    return bytes;
}

size_t out_queue_shared_bytes(const struct out_queue *queue) {
    size_t text_bytes = 0;
    for (uint32_t i = 0; i < queue->count; i++)
        text_bytes += queue->ring[(queue->head + i) & (queue->cap - 1)].len;
    return queue->count ? queue->bytes - (text_bytes - queue->sent.text) : 0;
}
