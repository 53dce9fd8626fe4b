/* search_varint.h: integers of variable length, for data that never leaves memory.
 *
 * Each byte holds 7 bits, the most significant first, and all but the last have the top bit set. */
#pragma once

#include "core/base/buf.h"

enum { SEARCH_VARINT_BYTES_MAX = 10, SEARCH_VARINT_MORE = 0x80 };

/* Writes up to SEARCH_VARINT_BYTES_MAX bytes, and returns their end. */
static inline uint8_t *search_varint_write(uint8_t *to, uint64_t value) {
    for (int shift = (63 - __builtin_clzll(value | 1)) / 7 * 7; shift > 0; shift -= 7)
        *to++ = (uint8_t)(value >> shift | SEARCH_VARINT_MORE);
    *to++ = value & 0x7f;
    return to;
}

static inline void search_varint_put(struct buf *out, uint64_t value) {
    uint8_t *to = (uint8_t *)buf_room(out, SEARCH_VARINT_BYTES_MAX);
    buf_commit(out, (size_t)(search_varint_write(to, value) - to));
}

/* Reads the integer at *at, and moves *at past it. */
ATTR_HOT_INLINE uint64_t search_varint_read(const uint8_t **at) {
    uint8_t byte = *(*at)++;
    uint64_t value = byte & 0x7f;
    while (byte & SEARCH_VARINT_MORE) {
        byte = *(*at)++;
        value = value << 7 | (byte & 0x7f);
    }
    return value;
}

/* Removes the first integer from *rest. */
static inline uint64_t search_varint_take(struct bytes *rest) {
    const uint8_t *at = (const uint8_t *)rest->ptr;
    uint64_t value = search_varint_read(&at);
    *rest = bytes_of(at, rest->len - (size_t)((const char *)at - rest->ptr));
    return value;
}

/* Removes a varint length and that many bytes from *rest, and returns those bytes. */
static inline struct bytes search_varint_take_text(struct bytes *rest) {
    size_t len = search_varint_take(rest);
    *rest = bytes_of(rest->ptr + len, rest->len - len);
    return bytes_of(rest->ptr - len, len);
}
