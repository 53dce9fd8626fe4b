/* rdb_reader.c: bounds-checked decoding with a sticky error flag.
 *
 *   I1  at <= end. Every read goes through `take`, which compares lengths, not pointers.
 *   I2  A failed reader stays failed and is at its end.
 *   I3  Allocations are bounded by the input: LZF expands at most 88-fold (3 bytes to 264).
 *
 * With a sticky flag, loaders of nested formats need no check after every read. */
#include "core/rdb/rdb_reader.h"

#include "core/base/blob.h"
#include "core/base/min_max.h"
#include "core/ds/compress.h"

#include <endian.h>
#include <math.h>

enum {
    PACKED_GROWTH_MAX = 88, /* I3 */
    PACKED_PIECE_BYTES = 1024,
    DOUBLE_TEXT_NAN = 253,
    DOUBLE_TEXT_INF = 254,
    DOUBLE_TEXT_MINUS_INF = 255,
};

void rdb_reader_init(struct rdb_reader *r, struct bytes from) {
    const unsigned char *at = (const unsigned char *)from.ptr;
    *r = (struct rdb_reader){.at = at, .end = from.len ? at + from.len : at};
}

void rdb_reader_fail(struct rdb_reader *r) {
    r->has_failed = true;
    r->at = r->end; /* I2 */
}

/* Consumes and returns the next `len` bytes, or fails the reader and returns NULL (I1). A read above RDB_PIECE_BYTES is
 * not counted as progress here, because the caller reports it while copying. */
static const unsigned char *take(struct rdb_reader *r, size_t len) {
    if (UNLIKELY(!rdb_reader_ensure(r, len) || r->has_failed ||
                 !rdb_meter_spend(r->meter, len, len <= RDB_PIECE_BYTES ? len : 0))) {
        rdb_reader_fail(r);
        return NULL;
    }
    r->at += len;
    dcheck(r->at <= r->end); /* I1 */
    return r->at - len;
}

static uint64_t remaining_bytes_max(const struct rdb_reader *r) {
    return r->has_failed ? 0 : rdb_reader_left(r) + r->unread_bytes;
}

const unsigned char *rdb_reader_raw(struct rdb_reader *r, size_t len) {
    return take(r, len);
}

uint8_t rdb_reader_byte(struct rdb_reader *r) {
    const unsigned char *at = take(r, 1);
    return at ? *at : 0;
}

/* `width` bytes, little endian. */
static uint64_t take_le(struct rdb_reader *r, unsigned width) {
    const unsigned char *at = take(r, width);
    uint64_t value = 0;
    for (unsigned i = 0; at && i < width; i++)
        value |= (uint64_t)at[i] << (8 * i);
    return value;
}

/* `width` bytes, big endian. */
static uint64_t take_be(struct rdb_reader *r, unsigned width) {
    const unsigned char *at = take(r, width);
    uint64_t value = 0;
    for (unsigned i = 0; at && i < width; i++)
        value = value << 8 | at[i];
    return value;
}

/* Decodes the length that starts with `first`, or sets *encoding_out for a specially encoded string. */
static uint64_t take_length(struct rdb_reader *r, uint8_t *encoding_out) {
    uint8_t first = rdb_reader_byte(r);
    *encoding_out = 0;
    switch (first >> 6) {
    case 0: return first;
    case 1: return (uint64_t)(first & 0x3f) << 8 | rdb_reader_byte(r);
    case 2:
        if (first == RDB_LENGTH_32)
            return take_be(r, 4);
        if (first == RDB_LENGTH_64)
            return take_be(r, 8);
        rdb_reader_fail(r);
        return 0;
    default: *encoding_out = first; return 0;
    }
}

uint64_t rdb_reader_length(struct rdb_reader *r) {
    uint8_t encoding;
    uint64_t length = take_length(r, &encoding);
    if (encoding != 0)
        rdb_reader_fail(r);
    return r->has_failed ? 0 : length;
}

uint64_t rdb_reader_count(struct rdb_reader *r, size_t part_bytes) {
    uint64_t count = rdb_reader_length(r);
    if (count > remaining_bytes_max(r) / part_bytes)
        rdb_reader_fail(r);
    return r->has_failed ? 0 : count;
}

static void read_int(struct rdb_reader *r, unsigned width, struct rdb_string *text) {
    uint64_t bits = take_le(r, width);
    int64_t value = width == 1 ? (int8_t)bits : width == 2 ? (int16_t)bits : (int32_t)bits;
    if (!r->has_failed)
        text->bytes = bytes_of(text->scratch, num_from_int(text->scratch, value));
}

/* The request and result of rdb_reader_block. */
struct target {
    size_t offset;
    uint64_t len;
    char *block;
};

/* Allocates room for a string of `len` bytes: in the target's block, or in a blob if `target` is NULL. Returns NULL on
 * failure. */
static char *alloc_block(struct rdb_reader *r, uint64_t len, struct rdb_string *text, struct target *target) {
    if (target == NULL) {
        text->block = blob_try_new((size_t)len);
        r->is_out_of_memory = text->block == NULL;
        return text->block != NULL ? text->block->data : NULL;
    }
    if (len != target->len || len == 0)
        return NULL;
    target->block = mem_try_zalloc_tight(target->offset + (size_t)len);
    r->is_out_of_memory = target->block == NULL;
    return target->block != NULL ? target->block + target->offset : NULL;
}

/* Copies the next `len` bytes of the input to `to`, a piece at a time. */
static bool copy_pieces(struct rdb_reader *r, char *to, size_t len) {
    for (size_t done = 0, piece; done < len; done += piece) {
        if (!rdb_reader_ensure(r, 1))
            return false;
        piece = MIN_OF(MIN_OF(rdb_reader_left(r), len - done), RDB_PIECE_BYTES);
        const unsigned char *at = take(r, piece);
        if (at == NULL)
            return false;
        memcpy(to + done, at, piece);
    }
    return true;
}

static void read_plain(struct rdb_reader *r, uint64_t len, struct rdb_string *text, struct target *target) {
    char *to;
    if (LIKELY(len <= RDB_READER_REFILL_BYTES_MAX || len <= rdb_reader_left(r))) {
        const unsigned char *at = take(r, (size_t)len);
        if (at == NULL)
            return;
        text->bytes = bytes_of(at, (size_t)len);
        text->chunk = r->chunk;
        if (r->chunk != NULL)
            r->chunk->refs++;
    } else if (len <= remaining_bytes_max(r) /* I3 */ && (to = alloc_block(r, len, text, target)) != NULL &&
               copy_pieces(r, to, (size_t)len)) {
        text->bytes = bytes_of(to, (size_t)len);
    } else {
        rdb_reader_fail(r);
    }
}

static bool unpack(struct rdb_reader *r, size_t packed_len, char *to, size_t len) {
    if (LIKELY(packed_len <= RDB_READER_REFILL_BYTES_MAX && len <= RDB_PIECE_BYTES)) {
        const unsigned char *packed = take(r, packed_len);
        return packed != NULL && compress_unpack(bytes_of(packed, packed_len), to, len) &&
               rdb_meter_spend(r->meter, len, 0);
    }
    size_t done = 0;
    while (packed_len != 0) {
        size_t piece = MIN_OF(packed_len, PACKED_PIECE_BYTES), before = done;
        size_t used =
            rdb_reader_ensure(r, piece) ? compress_unpack_piece(bytes_of(r->at, piece), to, len, &done) : 0;
        if (used == 0 || take(r, used) == NULL || !rdb_meter_spend(r->meter, done - before, 0))
            return false;
        packed_len -= used;
    }
    return done == len;
}

static void read_compressed(struct rdb_reader *r, struct rdb_string *text, struct target *target) {
    uint64_t packed_len = rdb_reader_length(r);
    uint64_t len = rdb_reader_length(r);
    bool is_plausible = packed_len <= remaining_bytes_max(r) && packed_len <= UINT32_MAX && len != 0 &&
                        len <= UINT32_MAX && len <= packed_len * PACKED_GROWTH_MAX; /* I3 */
    char *to = is_plausible ? alloc_block(r, len, text, target) : NULL;
    if (to != NULL && unpack(r, (size_t)packed_len, to, (size_t)len))
        text->bytes = bytes_of(to, (size_t)len);
    else
        rdb_reader_fail(r);
}

static inline void read_string(struct rdb_reader *r, struct rdb_string *text, struct target *target) {
    text->bytes = BYTES_NONE;
    text->block = NULL;
    text->chunk = NULL;
    uint8_t encoding;
    uint64_t len = take_length(r, &encoding);
    switch (encoding) {
    case 0: read_plain(r, len, text, target); return;
    case RDB_ENCODED_INT8: read_int(r, 1, text); return;
    case RDB_ENCODED_INT16: read_int(r, 2, text); return;
    case RDB_ENCODED_INT32: read_int(r, 4, text); return;
    case RDB_ENCODED_LZF: read_compressed(r, text, target); return;
    default: rdb_reader_fail(r); return;
    }
}

void rdb_reader_string(struct rdb_reader *r, struct rdb_string *text) {
    read_string(r, text, NULL);
}

void *rdb_reader_block(struct rdb_reader *r, size_t offset, uint64_t len) {
    struct target target = {offset, len, NULL};
    struct rdb_string text;
    read_string(r, &text, &target);
    if (!r->has_failed && target.block == NULL) { /* the text is borrowed */
        char *to = alloc_block(r, text.bytes.len, &text, &target);
        if (to != NULL)
            rdb_meter_copy(r->meter, to, text.bytes.ptr, text.bytes.len, false);
        else
            rdb_reader_fail(r);
    }
    rdb_string_deinit(&text);
    if (!r->has_failed)
        return target.block;
    mem_free(target.block);
    return NULL;
}

uint64_t rdb_reader_string_head(struct rdb_reader *r) {
    uint8_t encoding;
    uint64_t len = take_length(r, &encoding);
    switch (encoding) {
    case 0: return len;
    case RDB_ENCODED_INT8: return 1;
    case RDB_ENCODED_INT16: return 2;
    case RDB_ENCODED_INT32: return 4;
    case RDB_ENCODED_LZF:
        len = rdb_reader_length(r);
        (void)rdb_reader_length(r);
        return len;
    default: rdb_reader_fail(r); return 0;
    }
}

void rdb_string_deinit(struct rdb_string *text) {
    if (text->block != NULL)
        blob_release(text->block);
    rdb_chunk_release(text->chunk);
    text->block = NULL;
    text->chunk = NULL;
    text->bytes = BYTES_NONE;
}

uint64_t rdb_reader_u64(struct rdb_reader *r) {
    return take_le(r, 8);
}

double rdb_reader_double(struct rdb_reader *r) {
    uint64_t bits = take_le(r, 8);
    double value;
    memcpy(&value, &bits, sizeof value);
    return value;
}

int64_t rdb_reader_time(struct rdb_reader *r) {
    return (int64_t)take_le(r, 8);
}

double rdb_reader_double_text(struct rdb_reader *r) {
    uint8_t len = rdb_reader_byte(r);
    switch (len) {
    case DOUBLE_TEXT_NAN: return (double)NAN;
    case DOUBLE_TEXT_INF: return (double)INFINITY;
    case DOUBLE_TEXT_MINUS_INF: return -(double)INFINITY;
    default: break;
    }
    const unsigned char *at = take(r, len);
    double value = 0;
    if (at == NULL || !num_parse_double(bytes_of(at, len), &value))
        rdb_reader_fail(r);
    return r->has_failed ? 0 : value;
}
