/* sparse_array.c: the B+ tree that holds the elements of an array.
 *
 * A client may write to any index up to 2^64 - 2, so memory must depend on the number of elements and not on their
 * indexes. Yet the usual array has consecutive indexes, and should cost little more than a C array. So elements are
 * packed into leaves of up to 256 (array_leaf.h), which store indexes only if they are scattered. Each element is a
 * *cell*: a word that holds a number or a short string itself, or else points to a block (array_cell.h).
 *
 * Example: `ARSET a 0 10 20 30` creates one dense leaf with one byte per element. `ARSET a 1000000 40` rebuilds it as a
 * sparse leaf, whose rows have a 3-byte offset and a 1-byte cell. An array with the indexes 0 to 599 looks like this:
 *
 *     root      bound 0       | bound 256       | bound 512
 *                  |               |                 |
 *     leaves    0 to 255        256 to 511        512 to 599
 *
 * An inner node has up to 128 children, each with a *bound*, the least index that belongs to it. The node is allocated
 * at its exact size. In an array of consecutive indexes all nodes but the last are full, so a lookup computes the child
 * from the index and only verifies it.
 *
 * Nodes are removed when they become empty, but never merged. At worst an element has a leaf to itself, which costs
 * about 50 bytes.
 *
 *   I1  The indexes under child i are less than the bound of child i + 1 and, unless i is 0, not less than its own.
 *   I2  All leaves are at the same depth. No node is empty. An inner root has at least two children.
 *   I3  `pool` accounts for every node and every cell's block.
 *
 * Fixed ranges of indexes per node, as in Redis, would cost a node for each scattered element. Values of varying length
 * inside a leaf would make an overwrite move its neighbours. */
#include "core/types/array/sparse_array.h"

#include "core/base/min_max.h"

enum { INNER_BITS = 7, INNER_COUNT_MAX = 1 << INNER_BITS, PREFETCH_TEXT_BYTES = 48 };

struct child {
    uint64_t bound; /* the least index that belongs to this child; see I1 for child 0 */
    void *node;
};

struct inner {
    size_t count;
    struct child children[];
};

/* ---- searching ---- */

/* The position of the child to which `index` belongs. It tries the last child, then the position that consecutive
 * indexes would give, and only then a binary search. `height` is that of `inner`; leaves have height 0. */
static inline size_t child_for(const struct inner *inner, unsigned height, uint64_t index) {
    const struct child *children = inner->children;
    dcheck(inner->count > 0); /* I2 */
    size_t last = inner->count - 1;
    if (index >= children[last].bound)
        return last;
    size_t at = (index - children[0].bound) >> (ARRAY_LEAF_BITS + INNER_BITS * (height - 1)) % 64;
    if (at < last && children[at].bound <= index && index < children[at + 1].bound)
        return at;
    at = 0;
    for (size_t count = last; count > 1; count -= count / 2)
        at += children[at + count / 2].bound <= index ? count / 2 : 0;
    return at;
}

/* The leaf to which `index` belongs; NULL if the array is empty. */
static inline struct array_leaf *leaf_for(const struct sparse_array *a, uint64_t index) {
    void *node = a->root;
    for (unsigned height = a->height; height > 0; height--) {
        const struct inner *inner = node;
        node = inner->children[child_for(inner, height, index)].node;
    }
    return node;
}

uint64_t sparse_array_find(const struct sparse_array *a, uint64_t index) {
    return a->root == NULL ? ARRAY_CELL_EMPTY : array_leaf_find(leaf_for(a, index), index);
}

uint64_t sparse_array_length(const struct sparse_array *a) {
    return a->root == NULL ? 0 : leaf_for(a, UINT64_MAX)->last + 1;
}

void sparse_array_prefetch(const struct sparse_array *a, uint64_t index, unsigned stage) {
    const struct array_leaf *leaf = leaf_for(a, index);
    if (stage == 0 || leaf == NULL) {
        prefetch_line(leaf);
    } else if (stage == 1) {
        array_leaf_prefetch(leaf, index);
    } else if (leaf->cell_bytes >= ARRAY_CELL_ADDRESS_BYTES) {
        uint64_t cell = array_leaf_find(leaf, index);
        if (array_cell_has_block(cell))
            prefetch_lines(array_cell_block(cell), PREFETCH_TEXT_BYTES);
    }
}

/* Positions the iterator on the first element at or after `index` in a subtree. Returns false if there is none. */
static bool seek(struct sparse_array_iter *it, const void *node, unsigned height, uint64_t index) {
    if (it->cow != NULL)
        node = cow_read(it->cow, node);
    if (height == 0) {
        it->row = array_leaf_seek(node, index, it->step < 0);
        it->leaf = it->row == ARRAY_LEAF_NO_ROW ? NULL : node;
        return it->leaf != NULL;
    }
    const struct inner *inner = node;
    for (size_t at = child_for(inner, height, index); at < inner->count; at += (size_t)it->step)
        if (seek(it, inner->children[at].node, height - 1, index))
            return true;
    return false;
}

void sparse_array_iter_init(struct sparse_array_iter *it, const struct sparse_array *a, const struct cow *cow,
                            uint64_t from, uint64_t to) {
    *it = (struct sparse_array_iter){.array = a,
                                     .cow = cow,
                                     .low = MIN_OF(from, to),
                                     .span = from <= to ? to - from : from - to,
                                     .step = from <= to ? 1 : -1};
    if (a->root != NULL)
        (void)seek(it, a->root, a->height, from);
}

void sparse_array__next_leaf(struct sparse_array_iter *it) {
    uint64_t edge = it->step > 0 ? it->leaf->last : array_leaf_index(it->leaf, 0);
    it->leaf = NULL;
    if (it->step > 0 || edge > 0)
        (void)seek(it, it->array->root, it->array->height, edge + (uint64_t)it->step);
}

size_t sparse_array_iter_cells(struct sparse_array_iter *it, uint64_t cells_out[ARRAY_LEAF_COUNT_MAX]) {
    if (!sparse_array_iter_next(it))
        return 0;
    const struct array_leaf *leaf = it->leaf;
    int step = it->step;
    int last = array_leaf_seek(leaf, step > 0 ? it->low + it->span : it->low, step > 0);
    const unsigned char *end = leaf->data + array_leaf_row_at(leaf, it->row - step + 1);
    ptrdiff_t stride = step * (ptrdiff_t)array_leaf_row_at(leaf, 1);
    unsigned cell_bytes = leaf->cell_bytes;
    size_t count = 0;
    for (ptrdiff_t i = 0, rows = (last - it->row) * step + 2; i < rows; i++) {
        uint64_t cell = array_leaf__load(end + i * stride, cell_bytes);
        cells_out[count] = cell;
        count += cell != ARRAY_CELL_EMPTY;
    }
    it->row = last + step;
    return count;
}

/* ---- changing the tree ---- */

static struct inner *inner_new(struct sparse_array *a, const struct child *children, size_t count) {
    struct inner *inner = array_cell_pool_alloc(&a->pool, sizeof *inner + count * sizeof *children);
    inner->count = count;
    memcpy(inner->children, children, count * sizeof *children);
    return inner;
}

/* What replaces a node after a change: `node`, or nothing if that is NULL. After a split, upper.node is not NULL, and
 * `upper` becomes the next child of the parent. */
struct replacement {
    void *node;
    struct child upper;
};

/* Takes `inner` and gives its replacement, which has `child` at position `at`. */
static struct replacement inner_insert(struct sparse_array *a, struct inner *inner, size_t at,
                                       struct child child) {
    struct child children[INNER_COUNT_MAX + 1];
    size_t count = inner->count + 1;
    memcpy(children, inner->children, at * sizeof child);
    children[at] = child;
    memcpy(children + at + 1, inner->children + at, (inner->count - at) * sizeof child);
    array_cell_pool_free(&a->pool, inner);
    if (count <= INNER_COUNT_MAX)
        return (struct replacement){.node = inner_new(a, children, count)};
    size_t kept = at == INNER_COUNT_MAX ? at : count / 2; /* appending leaves full nodes behind */
    return (struct replacement){inner_new(a, children, kept),
                                {children[kept].bound, inner_new(a, children + kept, count - kept)}};
}

/* Takes `inner` and gives a copy without child `at`, or NULL if that was the only child. */
static struct inner *inner_remove(struct sparse_array *a, struct inner *inner, size_t at) {
    struct inner *rest = NULL;
    if (inner->count > 1) {
        rest = inner_new(a, inner->children, inner->count - 1);
        memcpy(rest->children + at, inner->children + at + 1, (rest->count - at) * sizeof(struct child));
    }
    array_cell_pool_free(&a->pool, inner);
    return rest;
}

/* Applies `change` to the leaf of `index` in a subtree. It does not read the old leaf, which may have been freed. */
static struct replacement replace_below(struct sparse_array *a, void *node, unsigned height, uint64_t index,
                                        const struct array_leaf_change *change) {
    if (height == 0)
        return (struct replacement){change->leaf, {change->boundary, change->upper}};
    struct inner *inner = node;
    size_t at = child_for(inner, height, index);
    struct replacement below = replace_below(a, inner->children[at].node, height - 1, index, change);
    if (below.node == NULL)
        return (struct replacement){.node = inner_remove(a, inner, at)};
    if (below.node != inner->children[at].node) {
        cow_preserve(&a->pool.cow, inner);
        inner->children[at].node = below.node;
    }
    if (below.upper.node == NULL)
        return (struct replacement){.node = inner};
    return inner_insert(a, inner, at + 1, below.upper);
}

static void replace_leaf(struct sparse_array *a, uint64_t index, const struct array_leaf_change *change) {
    struct replacement top = replace_below(a, a->root, a->height, index, change);
    a->root = top.node;
    if (top.upper.node != NULL) {
        uint64_t bound = a->height == 0 ? change->leaf->base : ((struct inner *)top.node)->children[0].bound;
        a->root = inner_new(a, (struct child[]){{bound, top.node}, top.upper}, 2);
        a->height++;
    }
    dcheck(a->height == 0 || a->root != NULL);
    while (a->height > 0 && ((struct inner *)a->root)->count == 1) { /* I2 */
        struct inner *root = a->root;
        a->root = root->children[0].node;
        a->height--;
        array_cell_pool_free(&a->pool, root);
    }
}

bool sparse_array_put_cell(struct sparse_array *a, uint64_t index, uint64_t cell) {
    dcheck(index <= SPARSE_ARRAY_INDEX_MAX);
    struct array_leaf *leaf = leaf_for(a, index);
    uintptr_t address = (uintptr_t)leaf;
    struct array_leaf_change change = array_leaf_put(&a->pool, leaf, index, array_cell_adopt(&a->pool, cell));
    if (UNLIKELY((uintptr_t)change.leaf != address || change.upper != NULL))
        replace_leaf(a, index, &change);
    a->count += change.count;
    return change.count != 0;
}

/* Removes a range from the leaf of `low`. */
static void remove_in_leaf(struct sparse_array *a, uint64_t low, uint64_t high) {
    struct array_leaf *leaf = leaf_for(a, low);
    uintptr_t address = (uintptr_t)leaf;
    struct array_leaf_change change = array_leaf_remove(&a->pool, leaf, low, high);
    if ((uintptr_t)change.leaf != address)
        replace_leaf(a, low, &change);
    a->count -= change.count;
}

uint64_t sparse_array_remove(struct sparse_array *a, uint64_t low, uint64_t high) {
    uint64_t before = a->count;
    if (low == high && a->root != NULL) {
        remove_in_leaf(a, low, high);
        return before - a->count;
    }
    for (;;) {
        struct sparse_array_iter it;
        sparse_array_iter_init(&it, a, NULL, low, high);
        if (!sparse_array_iter_next(&it))
            return before - a->count;
        remove_in_leaf(a, it.index, high);
    }
}

/* ---- whole arrays ---- */

bool sparse_array_clear_step(struct sparse_array *a, struct budget *budget) {
    while (a->root != NULL && budget_has_left(budget)) {
        size_t before = a->pool.blocks;
        const struct array_leaf *leaf = leaf_for(a, UINT64_MAX);
        remove_in_leaf(a, array_leaf_index(leaf, array_leaf_seek(leaf, 0, false)), UINT64_MAX);
        budget_charge(budget, (int64_t)(before - a->pool.blocks) * BUDGET_BLOCK_WORK);
    }
    return a->root == NULL;
}

static void *dup_below(struct sparse_array *to, const void *node, unsigned height) {
    if (height == 0)
        return array_leaf_dup(&to->pool, node);
    const struct inner *inner = node;
    struct inner *copy = inner_new(to, inner->children, inner->count);
    for (size_t i = 0; i < inner->count; i++)
        copy->children[i].node = dup_below(to, inner->children[i].node, height - 1);
    return copy;
}

struct sparse_array sparse_array_dup(const struct sparse_array *a) {
    struct sparse_array copy = {.height = a->height, .count = a->count};
    if (a->root != NULL)
        copy.root = dup_below(&copy, a->root, a->height);
    return copy;
}

/* Defragments a subtree from the leaf of index *cursor on. Returns false, with *cursor set, if the budget ends first.
 * Every call makes progress. */
static bool defrag_below(void **ref, unsigned height, uint64_t *cursor, struct mem_defrag *defrag) {
    if (height == 0) {
        *ref = array_leaf_defrag(*ref, defrag);
        return true;
    }
    struct inner *inner = *ref;
    size_t first = child_for(inner, height, *cursor);
    for (size_t at = first; at < inner->count; at++) {
        if (at > first && !budget_has_left(defrag->budget)) {
            *cursor = inner->children[at].bound;
            return false;
        }
        if (!defrag_below(&inner->children[at].node, height - 1, cursor, defrag))
            return false;
    }
    *ref = mem_defrag(defrag, inner);
    return true;
}

bool sparse_array_defrag(struct sparse_array *a, uint64_t *cursor, struct mem_defrag *defrag) {
    return a->root == NULL || defrag_below(&a->root, a->height, cursor, defrag);
}

/* ---- inspection ---- */

static void count_below(const void *node, unsigned height, bool has_leaves,
                        struct sparse_array_stats *stats) {
    if (height > 0) {
        const struct inner *inner = node;
        stats->inner_nodes++;
        for (size_t i = 0; i < inner->count; i++)
            count_below(inner->children[i].node, height - 1, has_leaves, stats);
        return;
    }
    const struct array_leaf *leaf = node;
    stats->leaves++;
    if (has_leaves && leaf->offset_bytes == 0) {
        stats->dense_leaves++;
        stats->dense_rows += leaf->row_cap;
        stats->dense_elements += leaf->count;
    } else if (has_leaves) {
        stats->sparse_rows += leaf->row_cap;
    }
}

struct sparse_array_stats sparse_array_stats(const struct sparse_array *a, bool has_leaves) {
    struct sparse_array_stats stats = {0};
    if (a->root != NULL) {
        stats.root_children = a->height == 0 ? 1 : ((const struct inner *)a->root)->count;
        count_below(a->root, a->height, has_leaves, &stats);
    }
    return stats;
}

/* Checks a subtree whose indexes must be at least `low` and less than `end`. */
static void check_below(const void *node, unsigned height, uint64_t low, uint64_t end,
                        struct sparse_array *seen) {
    if (height == 0) {
        const struct array_leaf *leaf = node;
        array_leaf_check(leaf, &seen->pool);
        must(array_leaf_index(leaf, array_leaf_seek(leaf, 0, false)) >= low && leaf->last < end); /* I1 */
        seen->count += leaf->count;
        return;
    }
    const struct inner *inner = node;
    must(inner->count > 0 && inner->count <= INNER_COUNT_MAX); /* I2 */
    seen->pool.blocks++;
    seen->pool.bytes += mem_usable(inner);
    for (size_t i = 0; i < inner->count; i++)
        check_below(inner->children[i].node, height - 1, i == 0 ? low : inner->children[i].bound,
                    i + 1 == inner->count ? end : inner->children[i + 1].bound, seen);
}

void sparse_array_check(const struct sparse_array *a) {
    struct sparse_array seen = {0};
    must(a->height == 0 || ((const struct inner *)a->root)->count >= 2); /* I2 */
    if (a->root != NULL)
        check_below(a->root, a->height, 0, UINT64_MAX, &seen);
    must(seen.count == a->count);
    must(seen.pool.bytes == a->pool.bytes && seen.pool.blocks == a->pool.blocks); /* I3 */
}
