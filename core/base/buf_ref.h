/* buf_ref.h: references to blobs between the bytes of a struct buf, so that replies do not copy long strings.
 *
 * The buffer's own bytes are its *text*. `len` and all offsets count only the text. For example, the reply to a GET of
 * 100,000 bytes has 11 bytes of text and one reference, at offset 9:
 *
 *     text:   $ 1 0 0 0 0 0 \r \n \r \n
 *                                ^ the blob's 100,000 bytes are sent here
 *
 * A reference is followed by at least one byte of text, and belongs to every range that contains that byte.
 *
 * A reference without a blob is a *gap*. It stands for output that was dropped because the client is over its output
 * limit. A gap counts with the size of that output, and a connection that reaches a gap closes. */
#pragma once

#include "core/base/blob.h"
#include "core/base/buf.h"

struct buf_ref {
    size_t at;         /* offset of the text byte that follows it */
    struct blob *blob; /* a counted reference; NULL for a gap, and once the data is sent */
    struct bytes data; /* inside the blob */
};

struct buf_refs {
    size_t count; /* at least 1 */
    size_t cap;
    size_t bytes;           /* total of data.len */
    struct buf_ref items[]; /* by ascending offset */
};

/* A borrowed range of a buffer, or plain bytes. */
struct buf_span {
    struct bytes text;
    const struct buf *source; /* the buffer that contains `text`; NULL if it has no references */
};

/* Slow paths of the inline functions. */
void buf_ref__drop_from(struct buf *b, size_t at);
size_t buf_ref__span_bytes(struct buf_span span);
void buf_ref__copy(struct buf *to, struct buf_span span);

static inline struct buf_span buf_span_plain(struct bytes text) {
    return (struct buf_span){text, NULL};
}

/* The span of `text`, which lies inside the buffer. */
static inline struct buf_span buf_span_in(const struct buf *b, struct bytes text) {
    return (struct buf_span){text, b->refs ? b : NULL};
}

static inline struct buf_span buf_span_all(const struct buf *b) {
    return buf_span_in(b, bytes_of(b->ptr, b->len));
}

/* The span from offset `at` to the end. */
static inline struct buf_span buf_span_from(const struct buf *b, size_t at) {
    return buf_span_in(b, bytes_of(b->ptr + at, b->len - at));
}

/* Bytes of text and references together. */
static inline size_t buf_size(const struct buf *b) {
    return b->len + (UNLIKELY(b->refs != NULL) ? b->refs->bytes : 0);
}

static inline size_t buf_span_size(struct buf_span span) {
    return span.text.len + (UNLIKELY(span.source != NULL) ? buf_ref__span_bytes(span) : 0);
}

/* Appends a span of another buffer: copies its text and shares its blobs. */
static inline void buf_put_span(struct buf *b, struct buf_span span) {
    if (UNLIKELY(span.source != NULL))
        buf_ref__copy(b, span);
    buf_put_bytes(b, span.text);
}

/* Drops everything from offset `len` on. */
static inline void buf_truncate(struct buf *b, size_t len) {
    b->len = len;
    if (UNLIKELY(b->refs != NULL))
        buf_ref__drop_from(b, len);
}

/* Appends a new reference to `data`, which lies inside `blob`. The caller must append text next. */
void buf_put_ref(struct buf *b, struct blob *blob, struct bytes data);

/* Replaces the text from offset `at` on by a reference to a new blob with that text. Only the last byte stays as text.
 * The range must have at least two bytes and no references. */
void buf_move_to_blob(struct buf *b, size_t at);

/* Replaces everything from offset `at` on by a gap of its size plus `more_bytes`. */
void buf_replace_with_gap(struct buf *b, size_t at, size_t more_bytes);

/* True if the span contains a gap, that is, if some of its output was dropped. */
bool buf_span_has_gap(struct buf_span span);

/* The memory to charge to the buffer's owner for its references: their own size, plus blob_charged_bytes of each
 * blob. */
size_t buf_charged_bytes(const struct buf *b);
