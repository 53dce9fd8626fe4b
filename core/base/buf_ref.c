/* buf_ref.c: the sorted array of a buffer's references. It is freed when empty, so one NULL test keeps buffers without
 * references off all these paths. */
#include "core/base/buf_ref.h"

#include "core/base/buf_ref_range.h"
#include "core/base/mem.h"

enum { BUF_REFS_FIRST = 2 };

static const struct buf_ref *first_ref_from(const struct buf_refs *refs, size_t at) {
    size_t low = 0;
    size_t high = refs->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (refs->items[middle].at < at)
            low = middle + 1;
        else
            high = middle;
    }
    return &refs->items[low];
}

struct buf_ref_range buf_ref_range_of(struct buf_span span) {
    if (span.source == NULL)
        return (struct buf_ref_range){NULL, NULL};
    size_t at = (size_t)(span.text.ptr - span.source->ptr);
    return (struct buf_ref_range){first_ref_from(span.source->refs, at),
                                  first_ref_from(span.source->refs, at + span.text.len)};
}

static void add_ref(struct buf *b, size_t at, struct blob *blob, struct bytes data) {
    if (b->refs == NULL) {
        b->refs = mem_alloc_uncounted(sizeof *b->refs + BUF_REFS_FIRST * sizeof(struct buf_ref));
        b->refs->count = b->refs->bytes = 0;
        b->refs->cap = BUF_REFS_FIRST;
    } else if (b->refs->count == b->refs->cap) {
        b->refs->cap *= 2;
        b->refs = mem_realloc(b->refs, sizeof *b->refs + b->refs->cap * sizeof(struct buf_ref));
    }
    b->refs->items[b->refs->count++] = (struct buf_ref){at, blob, data};
    b->refs->bytes += data.len;
}

ATTR_NOINLINE void buf_ref__drop_from(struct buf *b, size_t at) {
    struct buf_refs *refs = b->refs;
    while (refs->count != 0 && refs->items[refs->count - 1].at >= at) {
        const struct buf_ref *last = &refs->items[--refs->count];
        refs->bytes -= last->data.len;
        blob_release(last->blob);
    }
    if (refs->count != 0)
        return;
    mem_free(refs);
    b->refs = NULL;
}

ATTR_NOINLINE size_t buf_ref__span_bytes(struct buf_span span) {
    size_t bytes = 0;
    for (struct buf_ref_range r = buf_ref_range_of(span); r.first != r.end; r.first++)
        bytes += r.first->data.len;
    return bytes;
}

ATTR_NOINLINE void buf_ref__copy(struct buf *to, struct buf_span span) {
    size_t from = (size_t)(span.text.ptr - span.source->ptr);
    for (struct buf_ref_range r = buf_ref_range_of(span); r.first != r.end; r.first++)
        add_ref(to, to->len + (r.first->at - from), r.first->blob ? blob_retain(r.first->blob) : NULL,
                r.first->data);
}

void buf_put_ref(struct buf *b, struct blob *blob, struct bytes data) {
    add_ref(b, b->len, blob_retain(blob), data);
}

void buf_ref_insert(struct buf *b, struct buf_ref ref) {
    dcheck(ref.at < b->len);
    dcheck(b->refs == NULL || b->refs->items[b->refs->count - 1].at < ref.at);
    add_ref(b, ref.at, ref.blob, ref.data);
}

void buf_ref_consume(struct buf *b, size_t count) {
    struct buf_refs *refs = b->refs;
    b->refs = NULL;
    buf_consume(b, count);
    for (size_t i = 0; refs != NULL && i < refs->count; i++) {
        const struct buf_ref *ref = &refs->items[i];
        if (ref->at < count)
            blob_release(ref->blob);
        else
            add_ref(b, ref->at - count, ref->blob, ref->data);
    }
    mem_free(refs);
}

void buf_move_to_blob(struct buf *b, size_t at) {
    size_t len = b->len - at - 1; /* the last byte stays, to follow the reference */
    struct blob *blob = blob_new_copy(bytes_of(b->ptr + at, len));
    add_ref(b, at, blob, bytes_of(blob->data, len));
    b->ptr[at] = b->ptr[b->len - 1];
    b->len = at + 1;
}

void buf_replace_with_gap(struct buf *b, size_t at, size_t more_bytes) {
    size_t before = buf_size(b);
    buf_truncate(b, at);
    if (at == 0)
        buf_deinit(b);
    add_ref(b, at, NULL, bytes_of(NULL, before - buf_size(b) + more_bytes - 1));
    buf_put_char(b, '\n');
}

bool buf_span_has_gap(struct buf_span span) {
    for (struct buf_ref_range r = buf_ref_range_of(span); r.first != r.end; r.first++)
        if (r.first->data.ptr == NULL)
            return true;
    return false;
}

size_t buf_charged_bytes(const struct buf *b) {
    size_t bytes = 0;
    for (struct buf_ref_range r = buf_ref_range_of(buf_span_all(b)); r.first != r.end; r.first++)
        bytes += sizeof(struct buf_ref) + (r.first->blob ? blob_charged_bytes(r.first->blob) : 0);
    return bytes;
}
