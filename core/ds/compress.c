/* compress.c: implements compress.h with liblzf. No other file depends on the library.
 *
 * liblzf uses 32-bit lengths, so larger inputs are not compressed and larger claimed outputs are rejected. Its
 * decompressor checks all bounds and is safe on untrusted input. */
#include "core/ds/compress.h"

#include "core/base/min_max.h"

#include <liblzf/lzf.h>

size_t compress_pack(struct bytes data, void *to, size_t capacity) {
    if (data.len == 0 || data.len > UINT32_MAX || capacity == 0)
        return 0;
    return lzf_compress(data.ptr, (unsigned)data.len, to, (unsigned)MIN_OF(capacity, UINT32_MAX));
}

bool compress_unpack(struct bytes packed, void *to, size_t len) {
    if (packed.len == 0 || packed.len > UINT32_MAX || len == 0 || len > UINT32_MAX)
        return false;
    return lzf_decompress(packed.ptr, (unsigned)packed.len, to, (unsigned)len) == len;
}

/* liblzf cannot work in pieces, so the functions below read and write the LZF format themselves. It is a sequence of
 * tokens. A token's first byte has a kind in its three high bits and a number n in the others:
 *
 *   0       n + 1 literal bytes follow
 *   1 to 6  repeat kind + 2 bytes of the output; with the next byte b, they start 256 n + b + 1 bytes back
 *   7       like 1 to 6, but an extra byte before b is added to the count */
enum {
    NUMBER_BITS = 5,
    KIND_LITERAL = 0,
    KIND_LONG = 7,
    LITERAL_MAX = 1 << NUMBER_BITS,
    REPEAT_MIN = 3,
    REPEAT_MAX = KIND_LONG + 2 + UINT8_MAX,
};

static char *put_literal(char *to, const char *from, size_t count) {
    for (size_t piece; count > 0; from += piece, to += piece, count -= piece) {
        piece = MIN_OF(count, LITERAL_MAX);
        *to++ = (char)(piece - 1);
        memcpy(to, from, piece);
    }
    return to;
}

/* Repeats the last byte at least REPEAT_MIN times. */
static char *put_repeat(char *to, size_t count) {
    for (size_t piece; count > 0; count -= piece) {
        piece = count <= REPEAT_MAX ? count : MIN_OF(count - REPEAT_MIN, REPEAT_MAX);
        size_t kind = MIN_OF(piece - 2, KIND_LONG);
        *to++ = (char)(kind << NUMBER_BITS);
        if (kind == KIND_LONG)
            *to++ = (char)(piece - 2 - KIND_LONG);
        *to++ = 0;
    }
    return to;
}

static bool is_zero_word(struct bytes data, size_t at) {
    uint64_t word = 1;
    if (at + sizeof word <= data.len)
        memcpy(&word, data.ptr + at, sizeof word);
    return word == 0;
}

size_t compress_pack_zeros(struct bytes data, char *to) {
    char *end = to;
    size_t done = 0;
    for (size_t at = 0; at < data.len; at += sizeof(uint64_t)) {
        size_t first = at;
        while (is_zero_word(data, at))
            at += sizeof(uint64_t);
        if (at == first)
            continue;
        end = put_repeat(put_literal(end, data.ptr + done, first + 1 - done), at - first - 1);
        done = at;
    }
    return (size_t)(put_literal(end, data.ptr + done, data.len - done) - to);
}

size_t compress_unpack_piece(struct bytes packed, char *to, size_t len, size_t *done) {
    size_t used = 0, at = *done;
    while (used < packed.len) {
        const unsigned char *token = (const unsigned char *)packed.ptr + used;
        size_t kind = token[0] >> NUMBER_BITS, number = token[0] & ((1 << NUMBER_BITS) - 1);
        size_t token_bytes = kind == KIND_LITERAL ? number + 2 : kind == KIND_LONG ? 3 : 2;
        if (token_bytes > packed.len - used)
            break;
        size_t count = kind == KIND_LITERAL ? number + 1 : kind + 2 + (kind == KIND_LONG ? token[1] : 0);
        size_t distance = kind == KIND_LITERAL ? 0 : (number << 8) + token[token_bytes - 1] + 1;
        if (count > len - at || distance > at)
            break;
        if (kind == KIND_LITERAL)
            memcpy(to + at, token + 1, count);
        /* An overlapping source is periodic, so each copy may be twice as long as the one before. */
        for (size_t copied = 0, piece; distance != 0 && copied < count; copied += piece) {
            piece = MIN_OF(count - copied, distance + copied);
            memcpy(to + at + copied, to + at - distance, piece);
        }
        at += count;
        used += token_bytes;
    }
    *done = at;
    return used;
}
