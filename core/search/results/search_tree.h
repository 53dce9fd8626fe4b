/* search_tree.h: ordered sets of rows, which serve for sorting, top-k, quantiles and lists of values.
 *
 * An operation takes O(log n) comparisons. Rows live in a pool and are freed with it. A row may be released to another
 * pool if both are freed together. Not thread-safe. */
#pragma once

#include "core/base/budget.h"
#include "core/base/min_max.h"
#include "core/base/rng.h"
#include "core/search/expr/search_value.h"

enum { SEARCH_POOL_CLASSES = 128 };

/* The memory of the rows of one result. To initialize a pool, zero it and seed `rng` with a secret. */
struct search_pool {
    struct arena arena;
    struct rng rng;
    struct budget *budget; /* of the current step; every operation charges its work to it */
    bool is_sharing;       /* values last as long as the pool, so rows point to them without a copy */
    size_t shared_bytes;   /* what the items of lists would take if they were copies */
    void *released[SEARCH_POOL_CLASSES]; /* a free list for each size class */
};

struct search_sort_key {
    unsigned column;
    bool is_descending; /* absent values come last in either direction */
};

/* What the rows of a tree have in common. */
struct search_layout {
    const struct search_sort_key *keys;
    unsigned key_count;
    unsigned width;     /* values in a row */
    size_t extra_bytes; /* after the values of a row; initially zero */
    uint64_t rows_max;  /* a tree keeps only this many of the first rows */
};

struct search_row {
    struct search_row *children[2];
    uint32_t priority; /* random; balances the tree */
    uint32_t mark;     /* for the caller; initially 0, or the mark of the row that it displaced */
    uint64_t count;    /* how often a row with these sort keys was added */
    struct search_value values[];
};

/* A zeroed tree is empty. */
struct search_tree {
    struct search_row *root;
    struct search_row *last;
    uint64_t count;
};

/* Allocate a block in the pool, and return one of the same size for later use. */
void *search_tree_allocate(struct search_pool *pool, size_t bytes);
void search_tree_deallocate(struct search_pool *pool, const void *block, size_t bytes);

/* Copies a value into the pool. The caller stores it in a row, in place of an absent value that is not a sort key. */
struct search_value search_tree_keep(struct search_pool *pool, struct search_value value);

/* Compares like bytes_compare, but without a call for texts that are short or differ early. */
ATTR_HOT_INLINE int search_tree__compare_texts(struct bytes a, struct bytes b) {
    size_t common = MIN_OF(a.len, b.len), at = 0;
    for (; at + 8 <= common && memcmp(a.ptr + at, b.ptr + at, 8) == 0; at += 8)
        if (at == 32)
            return bytes_compare(a, b);
    for (; at < common; at++)
        if (a.ptr[at] != b.ptr[at])
            return (uint8_t)a.ptr[at] - (uint8_t)b.ptr[at];
    return (a.len > b.len) - (a.len < b.len);
}

/* Compares two values by one sort key. Negative if `a` comes first, positive if `b` does, and otherwise 0. */
ATTR_HOT_INLINE int search_tree_compare(struct search_sort_key key, const struct search_value *a,
                                        const struct search_value *b) {
    int order;
    if (a->kind == SEARCH_VALUE_NUMBER && b->kind == SEARCH_VALUE_NUMBER &&
        !__builtin_isunordered(a->number, b->number))
        order = (a->number > b->number) - (a->number < b->number);
    else if (a->kind == SEARCH_VALUE_STRING && b->kind == SEARCH_VALUE_STRING)
        order = search_tree__compare_texts(bytes_of(a->text, a->len), bytes_of(b->text, b->len));
    else if (a->kind == SEARCH_VALUE_ABSENT || b->kind == SEARCH_VALUE_ABSENT)
        return (a->kind == SEARCH_VALUE_ABSENT) - (b->kind == SEARCH_VALUE_ABSENT);
    else
        order = search_value_compare(*a, *b);
    return key.is_descending ? -order : order;
}

/* Finds the row that has the sort keys of `values`, adds `count` to its count, and returns it. If there is none, the
 * values are copied into a new row, which displaces the last row of a full tree. Returns NULL if the new row would
 * be beyond rows_max. */
struct search_row *search_tree_add(struct search_tree *tree, const struct search_layout *layout,
                                   struct search_pool *pool, const struct search_value *values,
                                   uint64_t count);

/* Copies the values into a new last row in O(1), whatever its sort keys. The tree is then a plain list, to which rows
 * can only be appended. */
struct search_row *search_tree_append(struct search_tree *list, const struct search_layout *layout,
                                      struct search_pool *pool, const struct search_value *values);

/* Removes the first row of a tree that is not empty. */
struct search_row *search_tree_take_first(struct search_tree *tree, struct search_pool *pool);

/* Returns the memory of a removed row to the pool, for later rows. */
void search_tree_release(struct search_row *row, const struct search_layout *layout,
                         struct search_pool *pool);
