/* flat.h: a byte array of fixed length, such as a table of counters, that is copied on write a page at a time.
 *
 * The array belongs to a structure, its owner, that has a copy-on-write slot (cow.h). While a snapshot or an undo
 * buffer needs the owner, the first change to each page copies COW_PAGE_BYTES. Otherwise a change costs one test.
 *
 * The owner reports a new array with cow_note_new, and frees one with cow_free. To resize an array, replace it. An
 * array may be passed to mem_defrag.
 *
 * Thread: the owner's. */
#pragma once

#include "core/ds/cow.h"

struct flat {
    size_t len;
    unsigned char data[]; /* aligned to 8 bytes; change it only through flat_edit */
};

/* Gives an array of `len` zeros, or NULL if there is no memory. It does not touch the pages of a large one. */
struct flat *flat_try_new(size_t len);

/* Give a new array with a copy of `data`, or of another array. Both abort when out of memory. */
struct flat *flat_new_copy(struct bytes data);
struct flat *flat_dup(const struct flat *flat);

static inline struct bytes flat_view(const struct flat *flat) {
    return bytes_of(flat->data, flat->len);
}

/* Returns the address of `len` bytes at `offset`, which the caller may then change. `slot` is the owner's copy-on-write
 * slot. */
static inline void *flat_edit(struct cow **slot, struct flat *flat, size_t offset, size_t len) {
    dcheck(offset <= flat->len && len <= flat->len - offset);
    if (UNLIKELY(*slot != NULL))
        cow_preserve_pages(slot, flat, flat_view(flat), offset, len);
    return flat->data + offset;
}
