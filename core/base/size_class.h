/* size_class.h: the block sizes of a heap (heap.h).
 *
 * Sizes advance by 8 bytes up to 512, by 32 steps per doubling up to 128 KiB, and by one page from there. For example,
 * 100 bytes become 104, and 1,000 become 1,008. Rounding therefore adds at most 7 bytes or 1/32. Every step is a power
 * of two, so rounding preserves a size's alignment. */
#pragma once

#include "core/base/attr.h"

enum {
    SIZE_CLASS_COUNT = 320,
    SIZE_CLASS_LINEAR_MAX = 512,
    SIZE_CLASS_BYTES_MAX = 128 * 1024,
    SIZE_CLASS_STEP_BITS = 5, /* log2 of the steps per doubling */
    SIZE_CLASS_PAGE_BYTES = 4096,
};

/* floor(log2(n)) for n > 0. */
static inline unsigned size_class_log2(size_t n) {
    return 63 ^ (unsigned)__builtin_clzll(n);
}

/* The index of the smallest class that holds `bytes`, which is in 1 .. SIZE_CLASS_BYTES_MAX. */
static inline unsigned size_class_of(size_t bytes) {
    unsigned words = (unsigned)(bytes - 1) >> 3;
    if (LIKELY(bytes <= SIZE_CLASS_LINEAR_MAX))
        return words;
    unsigned shift = size_class_log2(words) - SIZE_CLASS_STEP_BITS;
    return (shift << SIZE_CLASS_STEP_BITS) + (words >> shift);
}

/* The size of the block that a heap returns for `bytes` > 0. */
static inline size_t size_class_round(size_t bytes) {
    size_t step = 8;
    if (UNLIKELY(bytes > SIZE_CLASS_LINEAR_MAX))
        step = bytes > SIZE_CLASS_BYTES_MAX
                   ? SIZE_CLASS_PAGE_BYTES
                   : (size_t)1 << (size_class_log2(bytes - 1) - SIZE_CLASS_STEP_BITS);
    return (bytes + step - 1) & ~(step - 1);
}
