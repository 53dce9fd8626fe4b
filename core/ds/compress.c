/* compress.c: implements compress.h. No other file depends on liblzf.
 *
 * liblzf decompresses whole inputs. It checks all bounds and is safe on untrusted input. It uses 32-bit lengths, so
 * larger inputs are not compressed and larger claimed outputs are rejected.
 *
 * Its compressor serves only replies, because it has a table of 256 KiB on the stack. The table would stay resident in
 * the thread of every shard that has ever saved a snapshot.
 *
 * compress_pack has a table of at most 16 KiB, which follows the size of the input. It is faster than liblzf, and packs
 * long texts slightly worse. */
#include "core/ds/compress.h"

#include "core/base/min_max.h"

#include <endian.h>
#include <liblzf/lzf.h>

size_t compress_pack_as_redis(struct bytes data, void *to, size_t capacity) {
    if (data.len == 0 || data.len > UINT32_MAX || capacity == 0)
        return 0;
    return lzf_compress(data.ptr, (unsigned)data.len, to, (unsigned)MIN_OF(capacity, UINT32_MAX));
}

bool compress_unpack(struct bytes packed, void *to, size_t len) {
    if (packed.len == 0 || packed.len > UINT32_MAX || len == 0 || len > UINT32_MAX)
        return false;
    return lzf_decompress(packed.ptr, (unsigned)packed.len, to, (unsigned)len) == len;
}

/* The functions below read and write the LZF format themselves; liblzf cannot work in pieces. The format is a sequence
 * of tokens. A token's first byte has a kind in its three high bits and a number n in the others:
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
    DISTANCE_MAX = 256 << NUMBER_BITS,
    SEEN_BITS_MAX = 13, /* one entry for each position within DISTANCE_MAX */
};

static char *put_literal(char *to, const char *from, size_t count) {
    for (size_t piece; count > 0; from += piece, to += piece, count -= piece) {
        piece = MIN_OF(count, LITERAL_MAX);
        *to++ = (char)(piece - 1);
        memcpy(to, from, piece);
    }
    return to;
}

/* Writes one token that repeats REPEAT_MIN to REPEAT_MAX bytes. */
static char *put_match(char *to, size_t distance, size_t count) {
    size_t kind = MIN_OF(count - 2, KIND_LONG);
    *to++ = (char)(kind << NUMBER_BITS | (distance - 1) >> 8);
    if (kind == KIND_LONG)
        *to++ = (char)(count - 2 - KIND_LONG);
    *to++ = (char)(distance - 1);
    return to;
}

/* Repeats the last byte at least REPEAT_MIN times. */
static char *put_repeat(char *to, size_t count) {
    for (size_t piece; count > 0; count -= piece) {
        piece = count <= REPEAT_MAX ? count : MIN_OF(count - REPEAT_MIN, REPEAT_MAX);
        to = put_match(to, 1, piece);
    }
    return to;
}

static size_t literal_bytes(size_t count) {
    return count + (count + LITERAL_MAX - 1) / LITERAL_MAX;
}

/* The REPEAT_MIN bytes at `from` as a number. Reads one byte more. */
static inline uint32_t triple_at(const char *from) {
    uint32_t word;
    memcpy(&word, from, sizeof word);
    return le32toh(word) << 8;
}

/* The length of the common prefix of `a` and `b`, which is known to be at least REPEAT_MIN. */
static inline size_t match_length(const char *a, const char *b, size_t count_max) {
    size_t count = REPEAT_MIN;
    for (uint64_t x, y; count + sizeof x <= count_max; count += sizeof x) {
        memcpy(&x, a + count, sizeof x);
        memcpy(&y, b + count, sizeof y);
        if (x != y)
            return count + (size_t)__builtin_ctzll(le64toh(x ^ y)) / 8;
    }
    while (count < count_max && a[count] == b[count])
        count++;
    return count;
}

/* Notes position `at` in `seen`, which has the low 16 bits of the last position for each hash of a triple. Returns the
 * distance to the position that it replaces. That is at most `at`, but only a guess. */
static inline size_t see_position(uint16_t *seen, unsigned bits, const char *data, size_t at) {
    uint16_t *entry = &seen[triple_at(data + at) * UINT32_C(0x9e3779b1) >> (32 - bits)];
    size_t distance = (uint16_t)(at - *entry);
    *entry = (uint16_t)at;
    return distance;
}

size_t compress_pack(struct bytes data, void *to, size_t capacity) {
    if (data.len == 0 || data.len > UINT32_MAX)
        return 0;
    uint16_t seen[1 << SEEN_BITS_MAX];
    unsigned bits =
        MIN_OF(66 - (unsigned)__builtin_clzll(data.len), (unsigned)SEEN_BITS_MAX); /* over 4 a byte */
    memset(seen, 0, sizeof *seen << bits);
    char *start = to, *end = to;
    size_t done = 0;
    for (size_t at = 1; at + REPEAT_MIN < data.len;) {
        const char *next = data.ptr + at;
        size_t distance = see_position(seen, bits, data.ptr, at);
        if (triple_at(next - distance) != triple_at(next) || distance - 1 >= DISTANCE_MAX) {
            at++;
            continue;
        }
        size_t count = match_length(next - distance, next, MIN_OF(data.len - at, REPEAT_MAX));
        if ((size_t)(end - start) + literal_bytes(at - done) + 2 + (count - 2 >= KIND_LONG) > capacity)
            return 0;
        end = put_match(put_literal(end, data.ptr + done, at - done), distance, count);
        done = at += count;
        if (at + REPEAT_MIN < data.len) { /* the triples that reach beyond the match are new */
            (void)see_position(seen, bits, data.ptr, at - 2);
            (void)see_position(seen, bits, data.ptr, at - 1);
        }
    }
    if ((size_t)(end - start) + literal_bytes(data.len - done) > capacity)
        return 0;
    return (size_t)(put_literal(end, data.ptr + done, data.len - done) - start);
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
