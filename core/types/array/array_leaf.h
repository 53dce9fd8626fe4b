/* array_leaf.h: up to 256 elements of a sparse array in one block, as rows of equal width in ascending order.
 *
 *   dense    row i is the cell of index base + i, or empty
 *   sparse   a row is index - base, then the cell; no row is empty
 *
 * Each column is as wide as its widest value, and little endian. Private to sparse_array. */
#pragma once

#include "core/types/array/array_cell.h"

#include <endian.h>

enum {
    ARRAY_LEAF_BITS = 8,
    ARRAY_LEAF_COUNT_MAX = 1 << ARRAY_LEAF_BITS,
    ARRAY_LEAF_NO_ROW = -1,
};

struct array_leaf {
    uint64_t base;        /* the high bytes that all indexes share; the other bytes are 0 */
    uint64_t last;        /* the greatest index */
    uint16_t count;       /* elements */
    uint16_t rows;        /* rows in use, up to and including the row of `last` */
    uint16_t row_cap;     /* rows allocated */
    uint8_t offset_bytes; /* the width of the offset column; 0 if the leaf is dense */
    uint8_t cell_bytes;   /* the width of the cell column */
    unsigned char data[];
};

/* The little-endian number in the `bytes` bytes before `end`. It reads 8 bytes, which may start in the leaf's
 * header. */
static inline uint64_t array_leaf__load(const unsigned char *end, unsigned bytes) {
    uint64_t word;
    memcpy(&word, end - sizeof word, sizeof word);
    return le64toh(word) >> (64 - 8 * bytes);
}

/* Where a row starts in `data`. */
static inline size_t array_leaf_row_at(const struct array_leaf *leaf, int row) {
    return (size_t)row * (size_t)(leaf->offset_bytes + leaf->cell_bytes);
}

static inline uint64_t array_leaf_cell(const struct array_leaf *leaf, int row) {
    return array_leaf__load(leaf->data + array_leaf_row_at(leaf, row + 1), leaf->cell_bytes);
}

static inline uint64_t array_leaf_index(const struct array_leaf *leaf, int row) {
    if (leaf->offset_bytes == 0)
        return leaf->base + (uint64_t)row;
    return leaf->base + array_leaf__load(leaf->data + array_leaf_row_at(leaf, row) + leaf->offset_bytes,
                                         leaf->offset_bytes);
}

/* The cell at `index`, or ARRAY_CELL_EMPTY. */
uint64_t array_leaf_find(const struct array_leaf *leaf, uint64_t index);

/* The row of the first element at or after `index` in this direction, or ARRAY_LEAF_NO_ROW. */
int array_leaf_seek(const struct array_leaf *leaf, uint64_t index, bool is_backward);

/* Prefetches the row where `index` probably is. */
void array_leaf_prefetch(const struct array_leaf *leaf, uint64_t index);

/* What replaces a leaf after a change. */
struct array_leaf_change {
    struct array_leaf *leaf; /* may be the old one; NULL if no element is left */
    /* After a split, the leaf with the indexes from `boundary` on. Otherwise NULL. */
    struct array_leaf *upper;
    uint64_t boundary;
    unsigned count; /* elements added or removed */
};

/* Takes `leaf`, which may be NULL, and `cell`. Frees the cell that was at `index`. */
struct array_leaf_change array_leaf_put(struct array_cell_pool *pool, struct array_leaf *leaf, uint64_t index,
                                        uint64_t cell);

/* Takes `leaf` and removes the elements from `low` to `high`, inclusive. */
struct array_leaf_change array_leaf_remove(struct array_cell_pool *pool, struct array_leaf *leaf,
                                           uint64_t low, uint64_t high);

/* Gives a deep copy. */
struct array_leaf *array_leaf_dup(struct array_cell_pool *pool, const struct array_leaf *leaf);

/* Passes the leaf and its cells' blocks to mem_defrag, and returns its address. */
struct array_leaf *array_leaf_defrag(struct array_leaf *leaf, struct mem_defrag *defrag);

/* Asserts all invariants, and adds the blocks of the leaf to *seen. */
void array_leaf_check(const struct array_leaf *leaf, struct array_cell_pool *seen);
