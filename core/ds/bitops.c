/* bitops.c: the algorithms of BITCOUNT, BITPOS, BITFIELD and BITOP.
 *
 * Counting and searching mask the first and last byte and pass the rest to a kernel of simd.h. A bit field can span 9
 * bytes, so it goes through a 128-bit window. BITOP works on blocks that fit the L1 cache, so it reads each source and
 * writes the result once, however many sources there are. */
#include "core/ds/bitops.h"

#include "core/base/min_max.h"
#include "core/base/simd.h"

#include <stdlib.h>

__extension__ typedef unsigned __int128 bitops_window;

/* ---- counting and finding ---- */

/* The bits of the byte at `index` that are within first..last. */
static uint8_t mask_of(uint64_t index, uint64_t first, uint64_t last) {
    unsigned mask = index == first / 8 ? 0xffu >> (first & 7) : 0xff;
    return (uint8_t)(index == last / 8 ? mask & 0xff00u >> ((last & 7) + 1) : mask);
}

uint64_t bitops_count(struct bytes s, uint64_t first, uint64_t last) {
    if (last < first)
        return 0;
    must(last / 8 < s.len);
    const uint8_t *at = (const uint8_t *)s.ptr;
    uint8_t outside[] = {at[first / 8] & (uint8_t)(0xff00u >> (first & 7)),
                         at[last / 8] & 0x7fu >> (last & 7)};
    return simd()->count_bits(at + first / 8, last / 8 - first / 8 + 1) -
           simd_portable.count_bits(outside, sizeof outside);
}

int64_t bitops_find(struct bytes s, bool bit, uint64_t first, uint64_t last) {
    if (last < first)
        return -1;
    must(last / 8 < s.len);
    const uint8_t *at = (const uint8_t *)s.ptr;
    uint8_t flip = bit ? 0 : 0xff; /* look for a set bit in the flipped string */
    for (uint64_t index = first / 8;; index += 1 + simd()->span(at + index + 1, last / 8 - index - 1, flip)) {
        unsigned byte = (at[index] ^ flip) & mask_of(index, first, last);
        if (byte != 0)
            return (int64_t)(index * 8) + __builtin_clz(byte) - (int)(sizeof(byte) * 8 - 8);
        if (index == last / 8)
            return -1;
    }
}

/* ---- packed integers ---- */

static uint64_t low_bits(unsigned width) {
    return width == 64 ? UINT64_MAX : (UINT64_C(1) << width) - 1;
}

uint64_t bitops_get(struct bytes s, uint64_t at, unsigned width) {
    must(width >= 1 && width <= 64);
    uint64_t last = at + width - 1;
    bitops_window window = 0;
    for (uint64_t index = at / 8; index <= last / 8; index++)
        window = window << 8 | (index < s.len ? (unsigned char)s.ptr[index] : 0);
    return (uint64_t)(window >> (7 - (last & 7))) & low_bits(width);
}

void bitops_set(char *s, uint64_t at, unsigned width, uint64_t value) {
    must(width >= 1 && width <= 64);
    uint64_t last = at + width - 1;
    unsigned shift = 7 - (unsigned)(last & 7);
    bitops_window mask = (bitops_window)low_bits(width) << shift;
    bitops_window bits = (bitops_window)(value & low_bits(width)) << shift;
    for (uint64_t index = last / 8 + 1; index-- > at / 8; mask >>= 8, bits >>= 8)
        s[index] = (char)(((unsigned char)s[index] & ~(unsigned)mask) | (unsigned)bits);
}

/* ---- combining ---- */

enum { BLOCK_BYTES = 4096 };

/* The part of all strings that is being combined. */
struct block {
    const struct simd_kernels *kernels;
    size_t at;
    size_t len;
};

/* The block of a source, zero-padded in `scratch` if the source is too short. */
static const uint8_t *block_of(const struct block *b, struct bytes source, uint8_t *scratch) {
    size_t have = source.len > b->at ? source.len - b->at : 0;
    if (have >= b->len)
        return (const uint8_t *)source.ptr + b->at;
    if (have != 0)
        memcpy(scratch, source.ptr + b->at, have);
    memset(scratch + have, 0, b->len - have);
    return scratch;
}

/* Applies `op` to all sources. Returns the result, which is in `to` unless there is only one source. */
static const uint8_t *fold(const struct block *b, enum simd_op op, const struct bytes *sources, size_t count,
                           uint8_t *to) {
    uint8_t scratch[BLOCK_BYTES];
    const uint8_t *result = block_of(b, sources[0], to);
    for (size_t i = 1; i < count; i++, result = to)
        b->kernels->combine(op, to, result, block_of(b, sources[i], scratch), b->len);
    return result;
}

/* BITOP ONE: the bits that are set in exactly one source. */
static const uint8_t *fold_one(const struct block *b, const struct bytes *sources, size_t count,
                               uint8_t *to) {
    uint8_t scratch[BLOCK_BYTES];
    uint8_t seen[BLOCK_BYTES]; /* in any source so far */
    uint8_t fresh[BLOCK_BYTES];
    memset(seen, 0, b->len);
    memset(to, 0, b->len);
    for (size_t i = 0; i < count; i++) {
        const uint8_t *source = block_of(b, sources[i], scratch);
        b->kernels->combine(SIMD_AND_NOT, fresh, source, seen, b->len);
        b->kernels->combine(SIMD_AND_NOT, to, to, source, b->len);
        b->kernels->combine(SIMD_OR, to, to, fresh, b->len);
        b->kernels->combine(SIMD_OR, seen, seen, fresh, b->len);
    }
    return to;
}

/* The operators that treat the first source differently from the others. */
static const uint8_t *fold_first(const struct block *b, enum bitops_op op, const struct bytes *sources,
                                 size_t count, uint8_t *to) {
    uint8_t scratch[BLOCK_BYTES];
    const uint8_t *first = block_of(b, sources[0], scratch);
    const uint8_t *others = op == BITOPS_NOT ? first : fold(b, SIMD_OR, sources + 1, count - 1, to);
    enum simd_op last = op == BITOPS_NOT ? SIMD_NOT : op == BITOPS_ANDOR ? SIMD_AND : SIMD_AND_NOT;
    b->kernels->combine(last, to, op == BITOPS_DIFF1 ? others : first, op == BITOPS_DIFF1 ? first : others,
                        b->len);
    return to;
}

static int compare_sources(const void *left, const void *right) {
    const struct bytes *a = left, *b = right;
    if (a->len != b->len)
        return a->len > b->len ? -1 : 1;
    return ((uintptr_t)a->ptr > (uintptr_t)b->ptr) - ((uintptr_t)a->ptr < (uintptr_t)b->ptr);
}

/* No operator depends on the order of the sources after the first, so those can be sorted. And if a source occurs at
 * least twice among them, two more copies of it change no result, so at most three copies are kept. */
size_t bitops_reduce(struct bytes *sources, size_t count) {
    enum { COPIES_MAX = 3 };
    if (count <= 1 + COPIES_MAX)
        return count;
    qsort(sources + 1, count - 1, sizeof *sources, compare_sources);
    size_t kept = 1;
    for (size_t i = 1; i < count; i++) {
        sources[kept++] = sources[i];
        if (kept > 1 + COPIES_MAX &&
            compare_sources(&sources[kept - 1], &sources[kept - 1 - COPIES_MAX]) == 0)
            kept -= 2;
    }
    return kept;
}

void bitops_combine(enum bitops_op op, const struct bytes *sources, size_t count, char *dst, size_t len) {
    uint8_t staged[BLOCK_BYTES];
    bool is_source = false;
    must(count >= (op == BITOPS_DIFF || op == BITOPS_DIFF1 || op == BITOPS_ANDOR ? 2 : 1));
    for (size_t i = 0; i < count; i++)
        is_source |= sources[i].ptr == dst;
    for (struct block b = {simd(), 0, 0}; b.at < len; b.at += b.len) {
        uint8_t *to = is_source ? staged : (uint8_t *)dst + b.at;
        const uint8_t *result = NULL;
        b.len = MIN_OF(len - b.at, BLOCK_BYTES);
        while (count > 2 && sources[count - 1].len <= b.at && sources[count - 2].len <= b.at)
            count--; /* one source of zeros has the effect of many */
        switch (op) {
        case BITOPS_AND: result = fold(&b, SIMD_AND, sources, count, to); break;
        case BITOPS_OR: result = fold(&b, SIMD_OR, sources, count, to); break;
        case BITOPS_XOR: result = fold(&b, SIMD_XOR, sources, count, to); break;
        case BITOPS_ONE: result = fold_one(&b, sources, count, to); break;
        case BITOPS_NOT:
        case BITOPS_DIFF:
        case BITOPS_DIFF1:
        case BITOPS_ANDOR: result = fold_first(&b, op, sources, count, to); break;
        }
        must(result != NULL);
        if (result != (uint8_t *)dst + b.at)
            memcpy(dst + b.at, result, b.len);
    }
}
