/* entry_length.h: the length of a value, rounded down to a power of two, for the histograms of INFO keysizes.
 *
 * A string's length is in bytes and a collection's in elements. As in Redis, only strings, lists, sets, sorted sets and
 * hashes have a histogram. A *class* is a range of lengths, and a *bin* is one class of one type. For example, all
 * hashes with 4 to 7 fields are in one bin.
 *
 * A write moves its entry from the old bin to the new one. An entry without an inline value stores its bin in the
 * otherwise unused field val_len, so that only the new bin has to be computed. */
#pragma once

#include "core/value/entry.h"

enum {
    ENTRY_LENGTH_TYPES = VALUE_HASH + 1,
    ENTRY_LENGTH_CLASSES = 36, /* class 0 is empty, class n starts at 2^(n-1), and the last has no end */
    /* The bin of types without a histogram. */
    ENTRY_LENGTH_NO_BIN = ENTRY_LENGTH_TYPES * ENTRY_LENGTH_CLASSES,
};

static_assert(ENTRY_LENGTH_TYPES == 5, "the types with a histogram are the first rows of types.def");

static inline unsigned entry_length_class(uint64_t length) {
    return 63 ^ (unsigned)__builtin_clzll(2 * length + 1);
}

static_assert((int)ENTRY_LENGTH_NO_BIN < (int)ENTRY_VALUE_WIDE, "a bin fits val_len");

static inline bool entry_length__is_short_inline(const struct entry *e) {
    return (e->flags & (ENTRY_FLAG_PAYLOAD | ENTRY_FLAG_WIDE)) == ENTRY_INLINE;
}

/* Returns type * ENTRY_LENGTH_CLASSES + class, or ENTRY_LENGTH_NO_BIN. */
unsigned entry_length_bin(const struct entry *e);

/* Returns entry_length_bin(e), and stores the bin in the entry for entry_length_known_bin. */
unsigned entry_length_update_bin(struct entry *e);

/* Returns the last result of entry_length_update_bin without reading the object. The entry must not have changed since
 * that call. */
static inline unsigned entry_length_known_bin(const struct entry *e) {
    if (LIKELY(entry_length__is_short_inline(e)))
        return entry_length_class(e->val_len);
    return entry_payload(e) == ENTRY_INLINE ? entry_length_class(entry__inline_len(e)) : e->val_len;
}
