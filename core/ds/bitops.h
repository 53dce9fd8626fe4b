/* bitops.h: strings as arrays of bits. Bit 0 is the most significant bit of the first byte, as SETBIT numbers them.
 *
 * Pure functions over borrowed memory; nothing is allocated. Positions and lengths of bits fit 64 bits because a string
 * has fewer than 2^60 bytes. */
#pragma once

#include "core/base/bytes.h"

enum bitops_op {
    BITOPS_AND,
    BITOPS_OR,
    BITOPS_XOR,
    BITOPS_NOT,   /* takes exactly one source */
    BITOPS_DIFF,  /* in the first source, and in none of the others */
    BITOPS_DIFF1, /* in some of the others, and not in the first */
    BITOPS_ANDOR, /* in the first and in some of the others */
    BITOPS_ONE,   /* in exactly one source */
};

/* Counts the set bits in the inclusive range first..last, which must be within the string; 0 if last < first. */
uint64_t bitops_count(struct bytes s, uint64_t first, uint64_t last) ATTR_PURE;

/* Position of the first bit equal to `bit` in first..last, which must be within the string; -1 if none. */
int64_t bitops_find(struct bytes s, bool bit, uint64_t first, uint64_t last) ATTR_PURE;

/* Reads `width` (1 to 64) bits at bit offset `at` as an unsigned integer. Bits past the end read as 0. */
uint64_t bitops_get(struct bytes s, uint64_t at, unsigned width) ATTR_PURE;

/* Writes the low `width` (1 to 64) bits of `value` at bit offset `at`. They must be within the string. */
void bitops_set(char *s, uint64_t at, unsigned width, uint64_t value);

/* Rearranges the sources of bitops_combine, and returns how many of them to pass. The result stays the same, and its
 * cost becomes linear in the sizes of the different sources, however often each is repeated. */
size_t bitops_reduce(struct bytes *sources, size_t count);

/* BITOP: writes `len` result bytes to dst, which may be a source but must not overlap one otherwise. Short sources are
 * zero-padded. DIFF, DIFF1 and ANDOR need at least two sources. */
void bitops_combine(enum bitops_op op, const struct bytes *sources, size_t count, char *dst, size_t len);
