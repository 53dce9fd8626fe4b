/* entry_length.h: the length of a value, rounded down to a power of two, for the histograms of INFO keysizes.
 *
 * A string's length is in bytes and a collection's in elements. As in Redis, only strings, lists, sets, sorted sets and
 * hashes have a histogram. Every write computes a bin twice, so it takes constant time and is inlined for strings. */
#pragma once

#include "core/value/entry.h"

enum {
    ENTRY_LENGTH_TYPES = VALUE_HASH + 1,
    ENTRY_LENGTH_CLASSES = 36, /* class 0 is empty, class n starts at 2^(n-1), and the last has no end */
    ENTRY_LENGTH_NO_BIN = ENTRY_LENGTH_TYPES * ENTRY_LENGTH_CLASSES, /* for the other types */
};

static inline unsigned entry_length_class(uint64_t length) {
    return 63 ^ (unsigned)__builtin_clzll(2 * length + 1);
}

unsigned entry_length__bin(const struct entry *e);

/* Returns type * ENTRY_LENGTH_CLASSES + class, or ENTRY_LENGTH_NO_BIN. */
static inline unsigned entry_length_bin(const struct entry *e) {
    if (LIKELY((e->flags & (ENTRY_FLAG_PAYLOAD | ENTRY_FLAG_WIDE)) == ENTRY_INLINE))
        return entry_length_class(e->val_len);
    return entry_length__bin(e);
}
