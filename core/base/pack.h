/* pack.h: writes and reads the fields of a binary message.
 *
 *   u8, u32, u64   an unsigned integer, little-endian
 *   double         the bits of an IEEE 754 number, as a u64
 *   text           a u32 length, and that many bytes
 *
 * A reader does not trust its input. After its first failure, it returns only zeros and empty texts. So a caller may
 * read several fields and then test `has_failed` once. Thread: any. */
#pragma once

#include "core/base/buf.h"

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "numbers are copied in native byte order");

static inline void pack_put_u8(struct buf *out, uint8_t value) {
    buf_put(out, &value, sizeof value);
}

static inline void pack_put_u32(struct buf *out, uint32_t value) {
    buf_put(out, &value, sizeof value);
}

static inline void pack_put_u64(struct buf *out, uint64_t value) {
    buf_put(out, &value, sizeof value);
}

static inline void pack_put_double(struct buf *out, double value) {
    buf_put(out, &value, sizeof value);
}

/* The text must be shorter than 4 GiB. */
static inline void pack_put_text(struct buf *out, struct bytes text) {
    must(text.len <= UINT32_MAX);
    pack_put_u32(out, (uint32_t)text.len);
    buf_put_bytes(out, text);
}

/* Borrows a message. Initialize it as {.rest = message}. */
struct pack_reader {
    struct bytes rest; /* the bytes that have not been read; none after a failure */
    bool has_failed;
};

/* Makes the reader fail unless `is_valid`. Returns false if it has failed, now or earlier. */
static inline bool pack_require(struct pack_reader *reader, bool is_valid) {
    if (UNLIKELY(!is_valid))
        *reader = (struct pack_reader){.has_failed = true};
    return !reader->has_failed;
}

/* Borrows the next `len` bytes. The pointer of the result is never NULL. */
static inline struct bytes pack_take_bytes(struct pack_reader *reader, size_t len) {
    if (!pack_require(reader, len <= reader->rest.len) || len == 0)
        return BYTES_LIT("");
    reader->rest = bytes_of(reader->rest.ptr + len, reader->rest.len - len);
    return bytes_of(reader->rest.ptr - len, len);
}

static inline uint64_t pack__take(struct pack_reader *reader, size_t width) {
    uint64_t value = 0;
    struct bytes field = pack_take_bytes(reader, width);
    if (field.len == width)
        memcpy(&value, field.ptr, width);
    return value;
}

static inline uint8_t pack_take_u8(struct pack_reader *reader) {
    return (uint8_t)pack__take(reader, sizeof(uint8_t));
}

static inline uint32_t pack_take_u32(struct pack_reader *reader) {
    return (uint32_t)pack__take(reader, sizeof(uint32_t));
}

static inline uint64_t pack_take_u64(struct pack_reader *reader) {
    return pack__take(reader, sizeof(uint64_t));
}

/* Reads a u64, and fails if it is greater than `max`. */
static inline uint64_t pack_take_up_to(struct pack_reader *reader, uint64_t max) {
    uint64_t value = pack_take_u64(reader);
    return pack_require(reader, value <= max) ? value : 0;
}

static inline double pack_take_double(struct pack_reader *reader) {
    uint64_t bits = pack_take_u64(reader);
    double value;
    memcpy(&value, &bits, sizeof value);
    return value;
}

/* Borrows a text from the message. */
static inline struct bytes pack_take_text(struct pack_reader *reader) {
    return pack_take_bytes(reader, pack_take_u32(reader));
}
