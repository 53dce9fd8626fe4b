/* intset.h: a sorted array of distinct integers; the compact encoding of integer sets.
 *
 * The layout is Redis's intset format, so serialising is a copy. All fields are little endian:
 *
 *   offset  bytes  field
 *        0      4  width w of each integer: 2, 4 or 8
 *        4      4  count n
 *        8  n * w  the signed integers, ascending
 *
 * The width never shrinks. An intset is one mem_alloc block; mutating functions may reallocate it and return the new
 * pointer. Indexes start at 0. Lookup is O(log n), add and remove O(n). The caller enforces INTSET_COUNT_MAX. Not
 * thread-safe. */
#pragma once

#include "core/base/attr.h"

#include <stdint.h>

enum {
    INTSET_COUNT_MAX = 1 << 30,
    INTSET_HEADER_BYTES = 8,
};

unsigned char *intset_new(void);

/* Returns a copy, which the caller owns. */
unsigned char *intset_dup(const unsigned char *is);

/* Frees the intset. */
void intset_free(unsigned char *is);

/* Size in bytes, including the header. */
size_t intset_bytes(const unsigned char *is);

size_t intset_count(const unsigned char *is);

/* The integer at `index`, which must be in range. */
int64_t intset_at(const unsigned char *is, size_t index);

/* True if `value` is present. *index_out is its index, or the insertion point. */
bool intset_find(const unsigned char *is, int64_t value, size_t *index_out);

/* The next three functions work on arrays of strictly ascending values. */

/* Filters `values`. It keeps the values that are in the intset if `is_present` is true, and the other values if it is
 * false. Moves the kept values to the front and returns their number. */
size_t intset_filter(const unsigned char *is, int64_t *values, size_t count, bool is_present);

/* Writes the union of `values` and the intset to `merged_out`, a separate array with room for both. Returns the size of
 * the union. */
size_t intset_merge(const unsigned char *is, const int64_t *values, size_t count, int64_t *merged_out);

/* Gives an intset of 1 to INTSET_COUNT_MAX values, in the narrowest width. */
unsigned char *intset_new_of(const int64_t *values, size_t count);

/* Adds `value`; *is_added_out is false if it was already present. */
unsigned char *intset_add(unsigned char *is, int64_t value, bool *is_added_out) ATTR_MUST_USE;

/* Removes the integer at `index`. */
unsigned char *intset_remove_at(unsigned char *is, size_t index) ATTR_MUST_USE;

/* Validates `size` untrusted bytes: a complete, sorted intset without duplicates. */
bool intset_is_valid(const unsigned char *is, size_t size);

/* Asserts all invariants. */
void intset_check(const unsigned char *is);
