/* sketch.h: the storage of the probabilistic types, such as Bloom filters: a few numbers and a list of arrays.
 *
 * A type's object begins with a struct sketch. Each array belongs to a *part*: a struct that the type defines, and that
 * begins with the struct sketch_array. For example, a scalable Bloom filter has one part for each sub-filter.
 *
 * A part is constant once it is filled in, so a snapshot that reads a frozen value (frozen_entry.h) uses parts
 * directly. Only the contents of the arrays are copied on write. Thread: the value's owner. */
#pragma once

#include "core/ds/cow.h"
#include "core/value/entry.h"

/* An array of bytes that is copied on write a page at a time. Unlike a struct flat, its block has no header: the length
 * is often a power of two, and one more word would need the next size class. */
struct sketch_array {
    unsigned char *data; /* a block from mem.h, even if `len` is 0; change it only through sketch_edit */
    size_t len;
};

struct sketch {
    struct cow *cow;     /* the copy-on-write slot (core/ds/cow.h) */
    char *parts;         /* `count` parts of part_bytes each */
    size_t bytes;        /* allocated, including the object */
    uint16_t count;      /* of parts; at least 1 in a stored value */
    uint16_t part_bytes; /* the size of the type's part struct */
    uint32_t depth;      /* rows of the first array; 0 if the type has none */
};

/* Gives a copy of the type's object, which has `bytes` bytes. The struct sketch at its start must be zero except for
 * part_bytes and depth. */
void *sketch_new(const void *object, size_t bytes);

static inline const void *sketch_part(const struct sketch *s, size_t index) {
    dcheck(index < s->count);
    return s->parts + index * s->part_bytes;
}

static inline struct sketch_array sketch_array(const struct sketch *s, size_t index) {
    return *(const struct sketch_array *)sketch_part(s, index);
}

static inline struct bytes sketch_view(struct sketch_array array) {
    return bytes_of(array.data, array.len);
}

/* Gives an array of `len` zeros; `len` must not be 0. The pages of a large array are not touched. `data` is NULL if
 * there is no memory. */
static inline struct sketch_array sketch_try_new_array(size_t len) {
    return (struct sketch_array){len <= PTRDIFF_MAX ? mem_try_zalloc_tight(len) : NULL, len};
}

/* Returns the address of `len` bytes at `offset` of one of the sketch's arrays, which may then be changed. */
static inline void *sketch_edit(struct sketch *s, struct sketch_array array, size_t offset, size_t len) {
    dcheck(offset <= array.len && len <= array.len - offset);
    if (UNLIKELY(s->cow != NULL))
        cow_preserve_pages(&s->cow, array.data, sketch_view(array), offset, len);
    return array.data + offset;
}

/* Returns the bytes that were at `offset` when the value was frozen, or the current ones if `cow` is NULL. The result
 * can be read up to the end of its page (COW_PAGE_BYTES), and is valid until cow_unlock. */
static inline const void *sketch_read(const struct cow *cow, struct sketch_array array, size_t offset) {
    size_t within = offset % COW_PAGE_BYTES;
    return cow_read_page(cow, sketch_view(array), offset - within).ptr + within;
}

/* Appends a copy of a part, and takes its array. There can be UINT16_MAX parts. */
void sketch_push(struct sketch *s, const void *part);

/* Frees the last part. */
void sketch_pop(struct sketch *s);

/* The total length of the arrays. O(parts). */
uint64_t sketch_len(const struct sketch *s);

/* Treats all arrays as one sequence of bytes, and returns the array that holds byte *offset. Makes *offset relative to
 * that array. Returns NULL if *offset is past the end. */
const struct sketch_array *sketch_locate(const struct sketch *s, uint64_t *offset);

/* Gives an entry that takes `object`. Returns NULL if `object` is NULL. */
struct entry *sketch_entry_new(struct bytes key, enum value_type type, void *object, int64_t expire_ms);

/* ---- members of struct value_ops; as in Redis, these types have no digest ---- */

void sketch_free(void *object, uint8_t encoding);
size_t sketch_bytes(const void *object, uint8_t encoding);
size_t sketch_free_effort(const void *object, uint8_t encoding);
void *sketch_dup(const void *object, uint8_t encoding);
struct cow **sketch_cow(void *object, uint8_t encoding);

/* Uses only cursor->at[0], so a type may use the other positions for blocks of its own. */
bool sketch_defrag(void **object, uint8_t encoding, struct value_cursor *cursor, struct mem_defrag *defrag);

/* Asserts the invariants of sketch.c. `other_bytes` is the size of the blocks that the type allocates besides its parts
 * and arrays. */
void sketch_check(const struct sketch *s, size_t other_bytes);

/* The struct value_ops of a type that allocates nothing besides its parts and arrays. */
#define SKETCH_VALUE_OPS(check_)                                                                             \
    {.free = sketch_free,                                                                                    \
     .bytes = sketch_bytes,                                                                                  \
     .free_effort = sketch_free_effort,                                                                      \
     .defrag = sketch_defrag,                                                                                \
     .dup = sketch_dup,                                                                                      \
     .cow = sketch_cow,                                                                                      \
     .check = check_}
