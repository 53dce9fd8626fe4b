/* sparse_array.h: an ordered map from 64-bit indexes to strings, compact for both consecutive and scattered indexes.
 *
 * Time and memory depend on the number of elements, never on their indexes: a lookup, write or removal is O(log n) and
 * an iterator step is O(1). Elements are read as cells (array_cell.h), which stay valid until the next change.
 *
 * A zeroed struct is an empty array, and it may be moved. Snapshots use copy-on-write through `pool.cow`
 * (core/ds/cow.h), and read a copy of the struct. Not thread-safe. */
#pragma once

#include "core/base/budget.h"
#include "core/types/array/array_leaf.h"

#define SPARSE_ARRAY_INDEX_MAX (UINT64_MAX - 1)

struct sparse_array {
    void *root;      /* private; NULL while empty */
    unsigned height; /* private; levels above the leaves */
    uint64_t count;
    struct array_cell_pool pool;
};

/* Frees blocks until the budget ends. Returns true when the array is empty. */
bool sparse_array_clear_step(struct sparse_array *a, struct budget *budget);

/* Gives a deep copy. */
struct sparse_array sparse_array_dup(const struct sparse_array *a);

/* ---- reading ---- */

/* The cell at `index`, or ARRAY_CELL_EMPTY. */
uint64_t sparse_array_find(const struct sparse_array *a, uint64_t index);

/* The greatest index plus one; 0 if the array is empty. */
uint64_t sparse_array_length(const struct sparse_array *a);

enum { SPARSE_ARRAY_PREFETCH_STAGES = 3 };

/* Prefetches for a lookup: in stage 0 the leaf, then the row, then the cell's block. Do other work in between. */
void sparse_array_prefetch(const struct sparse_array *a, uint64_t index, unsigned stage);

/* An iterator over a range of indexes. Any change to the array invalidates it, and so does cow_unlock. */
struct sparse_array_iter {
    uint64_t index; /* of the current element */
    uint64_t cell;
    /* The rest is private. */
    const struct sparse_array *array;
    const struct cow *cow;
    const struct array_leaf *leaf; /* NULL at the end */
    uint64_t low;                  /* the least index of the range */
    uint64_t span;                 /* the greatest index of the range, minus `low` */
    int row;                       /* the next row to read */
    int step;                      /* 1 forwards, -1 backwards */
};

/* Starts at `from` and ends at `to`, both inclusive; backwards if `from` is greater. Reads the array as it was frozen
 * or, if `cow` is NULL, as it is. */
void sparse_array_iter_init(struct sparse_array_iter *it, const struct sparse_array *a, const struct cow *cow,
                            uint64_t from, uint64_t to);

void sparse_array__next_leaf(struct sparse_array_iter *it);

/* Moves to the next element. Returns false if there is none. */
static inline bool sparse_array_iter_next(struct sparse_array_iter *it) {
    while (it->leaf != NULL) {
        if (UNLIKELY((unsigned)it->row >= it->leaf->rows)) {
            sparse_array__next_leaf(it);
            continue;
        }
        it->index = array_leaf_index(it->leaf, it->row);
        it->cell = array_leaf_cell(it->leaf, it->row);
        it->row += it->step;
        if (it->index - it->low > it->span)
            it->leaf = NULL;
        else if (it->cell != ARRAY_CELL_EMPTY)
            return true;
    }
    return false;
}

/* Writes the cells of the next elements and returns their number; 0 at the end. */
size_t sparse_array_iter_cells(struct sparse_array_iter *it, uint64_t cells_out[ARRAY_LEAF_COUNT_MAX]);

/* ---- modifying ---- */

/* Stores a new cell, which it takes, at an index up to SPARSE_ARRAY_INDEX_MAX. Returns true if the index was empty. */
bool sparse_array_put_cell(struct sparse_array *a, uint64_t index, uint64_t cell);

/* Like sparse_array_put_cell, for a copy of `text`. */
static inline bool sparse_array_put(struct sparse_array *a, uint64_t index, struct bytes text) {
    return sparse_array_put_cell(a, index, array_cell_new(text));
}

/* Removes the elements from `low` to `high`, inclusive, and returns their number. */
uint64_t sparse_array_remove(struct sparse_array *a, uint64_t low, uint64_t high);

/* Passes blocks to mem_defrag until its budget ends; true when done. Start with *cursor = 0; any value is safe. */
bool sparse_array_defrag(struct sparse_array *a, uint64_t *cursor, struct mem_defrag *defrag);

/* ---- inspection ---- */

struct sparse_array_stats {
    uint64_t leaves;
    uint64_t inner_nodes;
    uint64_t root_children; /* 1 if the root is a leaf */
    /* The next four fields are 0 unless sparse_array_stats is called with `has_leaves`. */
    uint64_t dense_leaves;
    uint64_t dense_rows; /* rows allocated in dense leaves */
    uint64_t dense_elements;
    uint64_t sparse_rows; /* rows allocated in sparse leaves */
};

/* Reads all inner nodes and, if asked to, all leaves. */
struct sparse_array_stats sparse_array_stats(const struct sparse_array *a, bool has_leaves);

/* Asserts all invariants. */
void sparse_array_check(const struct sparse_array *a);
