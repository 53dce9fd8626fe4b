/* search_tree.c: a treap in an arena. A treap is a binary search tree that is also a heap of random priorities.
 *
 * Unlike an array or a hash table, a tree never has to be sorted or resized as a whole. An empty tree allocates
 * nothing, so each group can have its own. Rows are removed only at the ends, where a treap needs no rebalancing.
 * Released blocks go to free lists by size, so keeping the first k rows takes memory in proportion to k.
 *
 *   I1  Rows are in the order of their sort keys, which are distinct.
 *   I2  No row has a higher priority than its parent. Priorities are random, which makes the depth logarithmic.
 *
 * A list of appended rows has only right children, and keeps neither invariant. */
#include "core/search/results/search_tree.h"

enum { LEFT, RIGHT };
enum { COMPARE_WORK = 20, TAKE_WORK = 80, VALUE_WORK = 8, BYTES_PER_WORK = 4 };

/* ---- memory ---- */

/* Rounds *bytes up to one of four sizes for each power of two, and returns the free list for that size. */
static void **free_list(struct search_pool *pool, size_t *bytes) {
    size_t last = *bytes != 0 ? *bytes - 1 : 0;
    unsigned shift = 61 - (unsigned)__builtin_clzll(last | 32);
    size_t size_class = 4 * (size_t)(shift - 3) + (last >> shift);
    must(size_class < SEARCH_POOL_CLASSES);
    *bytes = ((last >> shift) + 1) << shift;
    return &pool->released[size_class];
}

void *search_tree_allocate(struct search_pool *pool, size_t bytes) {
    void **list = free_list(pool, &bytes), *block = *list;
    budget_charge(pool->budget, VALUE_WORK + (int64_t)(bytes / BYTES_PER_WORK));
    if (block == NULL)
        return arena_alloc(&pool->arena, bytes);
    memcpy(list, block, sizeof *list);
    return block;
}

void search_tree_deallocate(struct search_pool *pool, const void *block, size_t bytes) {
    void **list = free_list(pool, &bytes);
    *list = memcpy((void *)(uintptr_t)block, list, sizeof *list);
}

struct search_value search_tree_keep(struct search_pool *pool, struct search_value value) {
    if (value.kind == SEARCH_VALUE_STRING) {
        char *text = search_tree_allocate(pool, value.len);
        bytes_copy_short(text, bytes_of(value.text, value.len));
        value.text = text;
    } else if (value.kind == SEARCH_VALUE_ARRAY) {
        struct search_value *items = search_tree_allocate(pool, value.len * sizeof *items);
        for (uint32_t i = 0; i < value.len; i++)
            items[i] = search_tree_keep(pool, value.items[i]);
        value.items = items;
    }
    return value;
}

static void release_values(struct search_pool *pool, const struct search_value *values, size_t count) {
    for (const struct search_value *value = values; value < values + count; value++) {
        if (value->kind == SEARCH_VALUE_STRING) {
            search_tree_deallocate(pool, value->text, value->len);
        } else if (value->kind == SEARCH_VALUE_ARRAY) {
            release_values(pool, value->items, value->len);
            search_tree_deallocate(pool, value->items, value->len * sizeof *value);
        }
    }
}

static size_t row_bytes(const struct search_layout *layout) {
    return sizeof(struct search_row) + layout->width * sizeof(struct search_value) + layout->extra_bytes;
}

void search_tree_release(struct search_row *row, const struct search_layout *layout,
                         struct search_pool *pool) {
    if (!pool->is_sharing)
        release_values(pool, row->values, layout->width);
    search_tree_deallocate(pool, row, row_bytes(layout));
}

/* ---- the tree ---- */

struct insertion {
    const struct search_layout *layout;
    struct search_pool *pool;
    const struct search_value *values;
    bool is_last; /* the new row is known to follow all rows, so no comparison is needed */
};

ATTR_HOT_INLINE int compare(const struct insertion *insertion, const struct search_row *row) {
    int order = 0;
    for (unsigned i = 0; order == 0 && i < insertion->layout->key_count; i++) {
        struct search_sort_key key = insertion->layout->keys[i];
        const struct search_value *value = &insertion->values[key.column];
        budget_charge(insertion->pool->budget,
                      COMPARE_WORK + (value->kind == SEARCH_VALUE_ARRAY ? (int64_t)value->len * VALUE_WORK
                                                                        : value->len / 32));
        order = search_tree_compare(key, value, &row->values[key.column]);
    }
    return order;
}

static struct search_row *new_row(const struct insertion *insertion) {
    const struct search_layout *layout = insertion->layout;
    struct search_pool *pool = insertion->pool;
    struct search_row *row = search_tree_allocate(pool, row_bytes(layout));
    *row = (struct search_row){.priority = (uint32_t)rng_next(&pool->rng)};
    for (unsigned i = 0; i < layout->width; i++)
        row->values[i] =
            pool->is_sharing ? insertion->values[i] : search_tree_keep(pool, insertion->values[i]);
    memset(row->values + layout->width, 0, layout->extra_bytes);
    return row;
}

static struct search_row *insert(const struct insertion *insertion, struct search_row **ref) {
    struct search_row *parent = *ref;
    if (parent == NULL)
        return *ref = new_row(insertion);
    int order = insertion->is_last ? 1 : compare(insertion, parent);
    if (order == 0)
        return parent;
    int side = order < 0 ? LEFT : RIGHT;
    struct search_row *row = insert(insertion, &parent->children[side]);
    if (row->priority > parent->priority) { /* I2: rotate the new row above its parent */
        parent->children[side] = row->children[!side];
        row->children[!side] = parent;
        *ref = row;
    }
    return row;
}

static struct search_row **end_of(struct search_tree *tree, int side) {
    struct search_row **ref = &tree->root;
    while ((*ref)->children[side] != NULL)
        ref = &(*ref)->children[side];
    return ref;
}

static struct search_row *take_end(struct search_tree *tree, int side) {
    struct search_row **ref = end_of(tree, side), *row = *ref;
    *ref = row->children[!side];
    tree->count--;
    if (row == tree->last)
        tree->last = tree->root != NULL ? *end_of(tree, RIGHT) : NULL;
    return row;
}

struct search_row *search_tree_add(struct search_tree *tree, const struct search_layout *layout,
                                   struct search_pool *pool, const struct search_value *values,
                                   uint64_t count) {
    struct insertion insertion = {layout, pool, values, false};
    insertion.is_last = tree->last == NULL || compare(&insertion, tree->last) > 0;
    if (insertion.is_last && tree->count == layout->rows_max)
        return NULL;
    struct search_row *row = insert(&insertion, &tree->root);
    tree->count += row->count == 0;
    row->count += count;
    if (insertion.is_last)
        tree->last = row;
    if (tree->count > layout->rows_max) {
        struct search_row *displaced = take_end(tree, RIGHT);
        row->mark = displaced->mark;
        search_tree_release(displaced, layout, pool);
    }
    return row;
}

struct search_row *search_tree_append(struct search_tree *list, const struct search_layout *layout,
                                      struct search_pool *pool, const struct search_value *values) {
    struct search_row *row = new_row(&(struct insertion){layout, pool, values, true});
    *(list->last != NULL ? &list->last->children[RIGHT] : &list->root) = row;
    list->count++;
    return list->last = row;
}

struct search_row *search_tree_take_first(struct search_tree *tree, struct search_pool *pool) {
    budget_charge(pool->budget, TAKE_WORK);
    return take_end(tree, LEFT);
}
