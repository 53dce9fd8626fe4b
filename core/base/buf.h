/* buf.h: a growable byte buffer, used to build replies, effects, AOF frames and text.
 *
 * The buffer owns its memory. Growing may reallocate it, so an append invalidates pointers into it. Aborts when out of
 * memory. Not thread-safe. Buffers with replies to clients may also reference blobs; see buf_ref.h.
 *
 * The layer that first gives a buffer memory decides whether that counts towards maxmemory. It does, except in the
 * layers that carry requests, replies and files, which CMakeLists.txt lists in `traffic_layers`. */
#pragma once

#include "core/base/bytes.h"

#include <stdarg.h>

#ifdef BASALT_TRAFFIC_LAYER
#define BUF_IS_COUNTED false
#else
#define BUF_IS_COUNTED true
#endif

struct buf {
    char *ptr;             /* NULL until the first append */
    size_t len;            /* bytes in use */
    size_t cap;            /* bytes allocated */
    struct buf_refs *refs; /* references to blobs (buf_ref.h), or NULL */
};

static inline void buf_init(struct buf *b) {
    *b = (struct buf){0};
}

/* Frees the block; the buffer is empty and usable afterwards. */
void buf_deinit(struct buf *b);

/* Frees the block of an empty buffer. */
static inline void buf_trim(struct buf *b) {
    if (b->len == 0 && b->cap != 0)
        buf_deinit(b);
}

void buf__grow(struct buf *b, size_t more, bool is_counted);
void buf__reserve(struct buf *b, size_t cap, bool is_counted);

/* Makes room for `more` bytes beyond len (slow path of buf_room). */
static inline void buf_grow(struct buf *b, size_t more) {
    buf__grow(b, more, BUF_IS_COUNTED);
}

/* Ensures `more` free bytes at the end and returns a pointer to them, valid until the buffer grows. Call buf_commit
 * after writing. */
static inline char *buf_room(struct buf *b, size_t more) {
    if (UNLIKELY(b->cap - b->len < more))
        buf_grow(b, more);
    return b->ptr + b->len;
}

/* Grows the capacity to `cap` bytes if it is smaller. Use it when the final size is known. */
static inline void buf_reserve(struct buf *b, size_t cap) {
    buf__reserve(b, cap, BUF_IS_COUNTED);
}

/* Appends the `written` bytes that the caller has stored at the result of buf_room. */
static inline void buf_commit(struct buf *b, size_t written) {
    dcheck(b->cap - b->len >= written);
    b->len += written;
}

static inline void buf_put(struct buf *b, const void *data, size_t len) {
    if (len == 0)
        return;
    memcpy(buf_room(b, len), data, len);
    b->len += len;
}

static inline void buf_put_bytes(struct buf *b, struct bytes data) {
    buf_put(b, data.ptr, data.len);
}

static inline void buf_put_char(struct buf *b, char c) {
    *buf_room(b, 1) = c;
    b->len += 1;
}

#define BUF_PUT_LIT(b, text) buf_put((b), (text), sizeof(text) - 1)

/* Appends `text` between double quotes, as MONITOR shows it and as a configuration file takes it. The result is
 * printable ASCII: quotes, backslashes and all other bytes are escaped as in C. */
void buf_put_quoted(struct buf *b, struct bytes text);

/* Appends formatted text. A NUL follows it in the block, but is not counted in `len`. */
void buf_printf(struct buf *b, const char *format, ...) ATTR_PRINTF(2, 3);
void buf_vprintf(struct buf *b, const char *format, va_list args) ATTR_PRINTF(2, 0);

/* Drops the first `count` bytes and moves the rest to the front. */
void buf_consume(struct buf *b, size_t count);

/* Empties the buffer. Frees its memory only if the capacity exceeds `keep_bytes`. */
void buf_clear(struct buf *b, size_t keep_bytes);

/* The contents of a buffer without references. */
static inline struct bytes buf_bytes(const struct buf *b) {
    dcheck(b->refs == NULL);
    return (struct bytes){b->ptr, b->len};
}
