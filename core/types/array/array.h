/* array.h: the array type: strings at indexes from 0 to 2^64 - 2, and the position of the next insert.
 *
 * Commands use `elements` directly (core/types/array/sparse_array.h). An array in the keyspace is never empty. */
#pragma once

#include "core/types/array/sparse_array.h"
#include "core/value/entry.h"

struct array {
    struct sparse_array elements;
    /* The insert position: the index that ARINSERT writes next. 0 also means that there is no most recent element.
     * UINT64_MAX means that no index is left. */
    uint64_t next;
};

extern const struct value_ops array_value_ops;

/* Gives an entry with an empty array. */
struct entry *array_new(struct bytes key);

static inline struct array *array_of(const struct entry *e) {
    dcheck(entry_type(e) == VALUE_ARRAY);
    return entry_object(e);
}

/* Parses a number from 0 to UINT64_MAX, which is one more than the greatest index. As in Redis, white space, a plus
 * sign and zeros may come first. */
bool array_parse_index(struct bytes text, uint64_t *index_out) ATTR_MUST_USE;

/* ---- rings ----
 *
 * An array is also a ring whose size is its length, and whose most recent element is the one before `next`. */

/* True if array_resize must run before the array is written as a ring of `size` elements. That is the case if the array
 * is longer than `size`, or if it is shorter and has wrapped around. */
bool array_needs_resize(const struct array *a, uint64_t size);

/* Keeps the most recent elements, up to `size` of them or the first gap, and moves them to the indexes from 0 on.
 * Gives an entry that holds the old array, for lazy free. */
struct entry *array_resize(struct entry *e, uint64_t size);
