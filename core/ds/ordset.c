/* ordset.c: a B+ tree of small items.
 *
 * Streams need ordered maps with 128-bit keys. Items are added and mostly removed in ascending order, and are iterated
 * both ways from any ID. Millions of pending messages must not need one allocation each.
 *
 * Items are stored inline in sorted leaves of about 32. An inner node holds up to 32 children and the first key of
 * each. A leaf starts with capacity 4 and doubles, so small sets stay small.
 *
 *     inner   count cap | key key key ...   | child child child ...
 *     leaf    count cap | item item item ...
 *
 *   I1  Items are strictly ascending, within and across leaves.
 *   I2  An inner key is bytewise equal to the first key in its subtree.
 *   I3  All leaves are at the same depth. No node is empty. An inner root has at least two children.
 *   I4  *bytes includes the usable size of every node.
 *
 * Appending to a full rightmost leaf starts a new leaf instead of splitting, so sequential inserts fill leaves
 * completely. A node with fewer than 8 items merges with a neighbour if they total at most 24.
 *
 * Redis's radix tree compares IDs byte by byte and allocates each value separately. Here a lookup among a million items
 * touches four nodes, a pending message costs little more than its 40 bytes, and iteration is sequential. Leaves are
 * not linked because they move when they grow; iterators store the path instead. Inner keys are exact (I2) because a
 * stale separator could be a dangling pointer.
 *
 * Cost: a binary search in each of log32(n) nodes, and a memmove within one leaf. */
#include "core/ds/ordset.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <string.h>

enum {
    LEAF_ITEMS_MIN = 4,
    MERGE_BELOW = ORDSET_NODE_ITEMS / 4,
    MERGE_UP_TO = ORDSET_NODE_ITEMS * 3 / 4,
};

struct ordset_node {
    uint16_t count;
    uint16_t cap;
    uint32_t keys_bytes; /* inner: where the children begin in data; leaf: 0 */
    alignas(8) unsigned char data[];
};

/* ---- nodes ---- */

static unsigned char *leaf_item(const struct ordset *set, const struct ordset_node *leaf, size_t i) {
    return (unsigned char *)leaf->data + i * set->type->item_bytes;
}

static unsigned char *inner_key(const struct ordset *set, const struct ordset_node *node, size_t i) {
    return (unsigned char *)node->data + i * set->type->key_bytes;
}

static struct ordset_node **inner_children(const struct ordset_node *node) {
    return (struct ordset_node **)(void *)((unsigned char *)node->data + node->keys_bytes);
}

static bool is_frozen(const struct ordset *set) {
    return set->cow != NULL && UNLIKELY(*set->cow != NULL);
}

static void preserve(const struct ordset *set, const struct ordset_node *node) {
    if (is_frozen(set))
        cow_preserve(set->cow, node);
}

static void preserve_path(const struct ordset *set, const struct ordset_iter *path) {
    for (size_t level = 0; is_frozen(set) && level < set->height; level++)
        cow_preserve(set->cow, path->nodes[level]);
}

static void count_node(struct ordset *set, const struct ordset_node *node) {
    *set->bytes += mem_usable(node); /* I4 */
    if (is_frozen(set))
        cow_note_new(set->cow, node);
}

static struct ordset_node *leaf_new(struct ordset *set, size_t cap) {
    struct ordset_node *leaf = mem_alloc(sizeof(*leaf) + cap * set->type->item_bytes);
    leaf->count = 0;
    leaf->cap = (uint16_t)cap;
    leaf->keys_bytes = 0;
    count_node(set, leaf);
    return leaf;
}

static struct ordset_node *inner_new(struct ordset *set) {
    size_t keys_bytes = (size_t)ORDSET_NODE_ITEMS * set->type->key_bytes;
    struct ordset_node *node =
        mem_alloc(sizeof(*node) + keys_bytes + ORDSET_NODE_ITEMS * sizeof(struct ordset_node *));
    node->count = 0;
    node->cap = ORDSET_NODE_ITEMS;
    node->keys_bytes = (uint32_t)keys_bytes;
    count_node(set, node);
    return node;
}

static void free_set_node(struct ordset *set, struct ordset_node *node) {
    *set->bytes -= mem_usable(node); /* I4 */
    if (is_frozen(set))
        cow_free(set->cow, node);
    else
        mem_free(node);
}

/* Reallocates a leaf with a larger capacity. The caller updates the parent. */
static struct ordset_node *leaf_grow(struct ordset *set, struct ordset_node *leaf, size_t cap) {
    *set->bytes -= mem_usable(leaf);
    if (is_frozen(set))
        leaf = cow_take(set->cow, leaf);
    leaf = mem_realloc(leaf, sizeof(*leaf) + cap * set->type->item_bytes);
    leaf->cap = (uint16_t)cap;
    count_node(set, leaf);
    return leaf;
}

/* The key of the first item below a node at this level. */
static const unsigned char *node_key(const struct ordset *set, const struct ordset_node *node, size_t level) {
    return level == 0 ? leaf_item(set, node, 0) : inner_key(set, node, 0);
}

/* ---- searching ---- */

static inline int compare(const struct ordset *set, const void *wanted, const void *key) {
    if (UNLIKELY(set->type->compare != NULL))
        return set->type->compare(wanted, key);
    const uint64_t *a = wanted; /* any struct that starts with two 64-bit integers */
    const uint64_t *b = key;
    if (a[0] != b[0])
        return a[0] < b[0] ? -1 : 1;
    return a[1] < b[1] ? -1 : a[1] > b[1] ? 1 : 0;
}

/* Counts the keys <= `wanted` in an array with `stride` bytes per key; *is_equal_out reports an exact match. Probes the
 * last key first, because most stream lookups are for recent IDs. */
static size_t node_rank(const struct ordset *set, const unsigned char *keys, size_t count, size_t stride,
                        const void *wanted, bool *is_equal_out) {
    size_t low = 0;
    size_t high = count;
    size_t middle = count - 1;
    *is_equal_out = false;
    while (low < high) {
        int order = compare(set, wanted, keys + middle * stride);
        if (order == 0) {
            *is_equal_out = true;
            return middle + 1;
        }
        if (order > 0)
            low = middle + 1;
        else
            high = middle;
        middle = low + (high - low) / 2;
    }
    return low;
}

/* Descends to the leaf where `wanted` is or belongs, noting the path; returns its rank in that leaf. */
static size_t descend(const struct ordset *set, const void *wanted, struct ordset_iter *iter,
                      bool *is_equal_out) {
    struct ordset_node *node = set->root;
    iter->set = set;
    for (size_t level = set->height - 1u; level > 0; level--) {
        size_t rank = node_rank(set, node->data, node->count, set->type->key_bytes, wanted, is_equal_out);
        size_t at = rank == 0 ? 0 : rank - 1;
        iter->nodes[level] = node;
        iter->at[level] = (uint16_t)at;
        node = inner_children(node)[at];
    }
    iter->nodes[0] = node;
    return node_rank(set, node->data, node->count, set->type->item_bytes, wanted, is_equal_out);
}

/* Descends to the first or last item below the iterator's position at `level`. */
static void *descend_edge(struct ordset_iter *iter, size_t level, bool is_last) {
    while (level > 0) {
        struct ordset_node *node = inner_children(iter->nodes[level])[iter->at[level]];
        level--;
        iter->nodes[level] = node;
        iter->at[level] = is_last ? (uint16_t)(node->count - 1) : 0;
    }
    iter->is_valid = true;
    return ordset_item(iter);
}

static void *seek_edge(const struct ordset *set, struct ordset_iter *iter, bool is_last) {
    iter->set = set;
    iter->is_valid = false;
    if (set->root == NULL)
        return NULL;
    size_t top = set->height - 1u;
    iter->nodes[top] = set->root;
    iter->at[top] = is_last ? (uint16_t)(set->root->count - 1) : 0;
    return descend_edge(iter, top, is_last);
}

void *ordset_find(const struct ordset *set, const void *wanted) {
    struct ordset_iter iter;
    bool is_equal;
    if (set->root == NULL)
        return NULL;
    size_t rank = descend(set, wanted, &iter, &is_equal);
    return is_equal ? leaf_item(set, iter.nodes[0], rank - 1) : NULL;
}

void *ordset_first(const struct ordset *set) {
    const struct ordset_node *node = set->root;
    if (node == NULL)
        return NULL;
    for (size_t level = set->height - 1u; level > 0; level--)
        node = inner_children(node)[0];
    return leaf_item(set, node, 0);
}

void *ordset_last(const struct ordset *set) {
    const struct ordset_node *node = set->root;
    if (node == NULL)
        return NULL;
    for (size_t level = set->height - 1u; level > 0; level--)
        node = inner_children(node)[node->count - 1];
    return leaf_item(set, node, node->count - 1u);
}

void *ordset_item(const struct ordset_iter *iter) {
    dcheck(iter->is_valid);
    return leaf_item(iter->set, iter->nodes[0], iter->at[0]);
}

void *ordset_seek_le(const struct ordset *set, const void *wanted, struct ordset_iter *iter) {
    bool is_equal;
    iter->is_valid = false;
    iter->set = set;
    if (set->root == NULL)
        return NULL;
    size_t rank = descend(set, wanted, iter, &is_equal);
    if (rank == 0) /* by I2, `wanted` is below the minimum */
        return NULL;
    iter->at[0] = (uint16_t)(rank - 1);
    iter->is_valid = true;
    return ordset_item(iter);
}

void *ordset_seek_ge(const struct ordset *set, const void *wanted, struct ordset_iter *iter) {
    bool is_equal;
    iter->is_valid = false;
    iter->set = set;
    if (set->root == NULL)
        return NULL;
    size_t rank = descend(set, wanted, iter, &is_equal);
    iter->is_valid = true;
    if (rank > 0) {
        iter->at[0] = (uint16_t)(rank - 1);
        return is_equal ? ordset_item(iter) : ordset_next(iter);
    }
    iter->at[0] = 0;
    return ordset_item(iter);
}

void *ordset_seek_first(const struct ordset *set, struct ordset_iter *iter) {
    return seek_edge(set, iter, false);
}

void *ordset_seek_last(const struct ordset *set, struct ordset_iter *iter) {
    return seek_edge(set, iter, true);
}

void *ordset_next(struct ordset_iter *iter) {
    dcheck(iter->is_valid);
    for (size_t level = 0; level < iter->set->height; level++) {
        if (iter->at[level] + 1 < iter->nodes[level]->count) {
            iter->at[level]++;
            return descend_edge(iter, level, false);
        }
    }
    iter->is_valid = false;
    return NULL;
}

void *ordset_prev(struct ordset_iter *iter) {
    dcheck(iter->is_valid);
    for (size_t level = 0; level < iter->set->height; level++) {
        if (iter->at[level] > 0) {
            iter->at[level]--;
            return descend_edge(iter, level, true);
        }
    }
    iter->is_valid = false;
    return NULL;
}

/* ---- adding ---- */

/* Restores I2 above a node at `level` whose first key may have changed. */
static void update_parent_keys(struct ordset *set, struct ordset_iter *path, size_t level) {
    for (; level + 1 < set->height; level++) {
        struct ordset_node *parent = path->nodes[level + 1];
        size_t at = path->at[level + 1];
        memcpy(inner_key(set, parent, at), node_key(set, path->nodes[level], level), set->type->key_bytes);
        if (at != 0)
            return;
    }
}

static void insert_in_leaf(struct ordset *set, struct ordset_node *leaf, size_t at, const void *item) {
    unsigned char *to = leaf_item(set, leaf, at);
    dcheck(leaf->count < leaf->cap && at <= leaf->count);
    memmove(to + set->type->item_bytes, to, (leaf->count - at) * set->type->item_bytes);
    memcpy(to, item, set->type->item_bytes);
    leaf->count++;
}

static void inner_insert(struct ordset *set, struct ordset_node *node, size_t at, struct ordset_node *child,
                         size_t child_level) {
    unsigned char *key = inner_key(set, node, at);
    struct ordset_node **children = inner_children(node);
    dcheck(node->count < node->cap && at <= node->count);
    memmove(key + set->type->key_bytes, key, (node->count - at) * set->type->key_bytes);
    memmove(children + at + 1, children + at, (node->count - at) * sizeof(*children));
    memcpy(key, node_key(set, child, child_level), set->type->key_bytes);
    children[at] = child;
    node->count++;
}

/* Moves the entries from index `from` onward into an empty sibling. */
static void node_move_tail(struct ordset *set, struct ordset_node *node, struct ordset_node *sibling,
                           size_t from, size_t level) {
    size_t count = node->count - from;
    if (level == 0) {
        memcpy(sibling->data, leaf_item(set, node, from), count * set->type->item_bytes);
    } else {
        memcpy(sibling->data, inner_key(set, node, from), count * set->type->key_bytes);
        memcpy(inner_children(sibling), inner_children(node) + from, count * sizeof(struct ordset_node *));
    }
    sibling->count = (uint16_t)count;
    node->count = (uint16_t)from;
}

/* Links `sibling` after the path's node at `level`, splitting ancestors as needed. */
static void link_sibling(struct ordset *set, struct ordset_iter *path, struct ordset_node *sibling,
                         size_t level) {
    for (;;) {
        if (level + 1 == set->height) { /* the root was split: one level more */
            struct ordset_node *root = inner_new(set);
            must(set->height < ORDSET_HEIGHT_MAX);
            inner_insert(set, root, 0, set->root, level);
            inner_insert(set, root, 1, sibling, level);
            set->root = root;
            set->height++;
            return;
        }
        struct ordset_node *parent = path->nodes[level + 1];
        size_t at = path->at[level + 1] + 1u;
        if (parent->count < parent->cap) {
            inner_insert(set, parent, at, sibling, level);
            return;
        }
        struct ordset_node *new_parent = inner_new(set);
        bool is_append = at == parent->count;
        node_move_tail(set, parent, new_parent, is_append ? at : parent->count / 2u, level + 1);
        if (is_append)
            inner_insert(set, new_parent, 0, sibling, level);
        else if (at <= parent->count)
            inner_insert(set, parent, at, sibling, level);
        else
            inner_insert(set, new_parent, at - parent->count, sibling, level);
        sibling = new_parent;
        level++;
    }
}

/* True if the leaf of the path is the rightmost of all. */
static bool is_rightmost(const struct ordset *set, const struct ordset_iter *path) {
    for (size_t level = 1; level < set->height; level++) {
        if (path->at[level] + 1 != path->nodes[level]->count)
            return false;
    }
    return true;
}

/* Adds to a full leaf. */
static void *add_split(struct ordset *set, struct ordset_iter *path, size_t rank, const void *item) {
    struct ordset_node *leaf = path->nodes[0];
    if (rank == leaf->count && is_rightmost(set, path)) {
        struct ordset_node *next = leaf_new(set, LEAF_ITEMS_MIN);
        insert_in_leaf(set, next, 0, item);
        link_sibling(set, path, next, 0);
        return leaf_item(set, next, 0);
    }
    struct ordset_node *next = leaf_new(set, set->leaf_max);
    node_move_tail(set, leaf, next, leaf->count / 2u, 0);
    bool is_left = rank <= leaf->count;
    size_t at = is_left ? rank : rank - leaf->count;
    insert_in_leaf(set, is_left ? leaf : next, at, item);
    if (at == 0 && is_left)
        update_parent_keys(set, path, 0);
    link_sibling(set, path, next, 0);
    return leaf_item(set, is_left ? leaf : next, at);
}

void *ordset_add(struct ordset *set, const void *wanted, const void *item) {
    struct ordset_iter path;
    bool is_equal;
    set->count++;
    if (set->root == NULL) {
        set->root = leaf_new(set, LEAF_ITEMS_MIN);
        set->height = 1;
        insert_in_leaf(set, set->root, 0, item);
        return leaf_item(set, set->root, 0);
    }
    size_t rank = descend(set, wanted, &path, &is_equal);
    must(!is_equal);
    preserve_path(set, &path);
    struct ordset_node *leaf = path.nodes[0];
    if (leaf->count == set->leaf_max)
        return add_split(set, &path, rank, item);
    if (leaf->count == leaf->cap) {
        leaf = leaf_grow(set, leaf, MIN_OF(leaf->cap * 2u, set->leaf_max));
        path.nodes[0] = leaf;
        if (set->height == 1)
            set->root = leaf;
        else
            inner_children(path.nodes[1])[path.at[1]] = leaf;
    }
    insert_in_leaf(set, leaf, rank, item);
    if (rank == 0)
        update_parent_keys(set, &path, 0);
    return leaf_item(set, leaf, rank);
}

/* ---- removing ---- */

static void inner_remove(struct ordset *set, struct ordset_node *node, size_t at) {
    unsigned char *key = inner_key(set, node, at);
    struct ordset_node **children = inner_children(node);
    node->count--;
    memmove(key, key + set->type->key_bytes, (node->count - at) * set->type->key_bytes);
    memmove(children + at, children + at + 1, (node->count - at) * sizeof(*children));
}

/* Merges children `at` and `at` + 1 if they are small enough. Returns true if it did. */
static bool try_merge(struct ordset *set, struct ordset_node *parent, size_t at, size_t level) {
    struct ordset_node **children = inner_children(parent);
    struct ordset_node *left = children[at];
    struct ordset_node *right = children[at + 1];
    if (left->count + right->count > MERGE_UP_TO)
        return false;
    preserve(set, left);
    if (level == 0) {
        if (left->cap < left->count + right->count)
            left = children[at] = leaf_grow(set, left, set->leaf_max);
        memcpy(leaf_item(set, left, left->count), right->data, right->count * (size_t)set->type->item_bytes);
    } else {
        memcpy(inner_key(set, left, left->count), right->data, right->count * (size_t)set->type->key_bytes);
        memcpy(inner_children(left) + left->count, inner_children(right),
               right->count * sizeof(struct ordset_node *));
    }
    left->count = (uint16_t)(left->count + right->count);
    inner_remove(set, parent, at + 1);
    free_set_node(set, right);
    return true;
}

/* Restores I3 after something was taken from the leaf of the path. */
static void shrink(struct ordset *set, struct ordset_iter *path) {
    for (size_t level = 0; level + 1 < set->height; level++) {
        struct ordset_node *node = path->nodes[level];
        struct ordset_node *parent = path->nodes[level + 1];
        size_t at = path->at[level + 1];
        if (node->count == 0) {
            free_set_node(set, node);
            inner_remove(set, parent, at);
            if (at == 0 && parent->count > 0)
                update_parent_keys(set, path, level + 1);
            continue;
        }
        if (node->count >= MERGE_BELOW)
            break;
        bool is_merged = at + 1u < parent->count && try_merge(set, parent, at, level);
        if (!is_merged && at > 0)
            is_merged = try_merge(set, parent, at - 1, level);
        if (!is_merged)
            break;
    }
    while (set->height > 1 && set->root->count == 1) {
        struct ordset_node *root = set->root;
        set->root = inner_children(root)[0];
        set->height--;
        free_set_node(set, root);
    }
    if (set->root->count == 0) {
        free_set_node(set, set->root);
        set->root = NULL;
        set->height = 0;
    }
}

static void remove_at(struct ordset *set, struct ordset_iter *path, size_t at, void *item_out) {
    struct ordset_node *leaf = path->nodes[0];
    unsigned char *item = leaf_item(set, leaf, at);
    if (item_out != NULL)
        memcpy(item_out, item, set->type->item_bytes);
    preserve_path(set, path);
    leaf->count--;
    set->count--;
    memmove(item, item + set->type->item_bytes, (leaf->count - at) * set->type->item_bytes);
    if (at == 0 && leaf->count > 0)
        update_parent_keys(set, path, 0);
    if (leaf->count < MERGE_BELOW)
        shrink(set, path);
}

bool ordset_remove(struct ordset *set, const void *wanted, void *item_out) {
    struct ordset_iter path;
    bool is_equal = false;
    if (set->root == NULL)
        return false;
    size_t rank = descend(set, wanted, &path, &is_equal);
    if (!is_equal)
        return false;
    remove_at(set, &path, rank - 1, item_out);
    return true;
}

bool ordset_pop_last(struct ordset *set, void *item_out) {
    struct ordset_iter path;
    if (ordset_seek_last(set, &path) == NULL)
        return false;
    remove_at(set, &path, path.at[0], item_out);
    return true;
}

/* ---- lifecycle ---- */

void ordset_init(struct ordset *set, const struct ordset_type *type, size_t *bytes) {
    must(type->item_bytes % 8 == 0 && type->item_bytes <= ORDSET_ITEM_BYTES_MAX);
    must(type->key_bytes % 8 == 0 && type->key_bytes <= type->item_bytes);
    size_t usable = mem_good_size(sizeof(struct ordset_node) + (size_t)ORDSET_NODE_ITEMS * type->item_bytes);
    *set = (struct ordset){.type = type, .bytes = bytes};
    set->leaf_max = (uint16_t)((usable - sizeof(struct ordset_node)) / type->item_bytes);
}

bool ordset_clear_step(struct ordset *set, size_t leaves_max) {
    struct ordset_iter path;
    for (size_t i = 0; i < leaves_max && ordset_seek_last(set, &path) != NULL; i++) {
        preserve_path(set, &path);
        set->count -= path.nodes[0]->count;
        path.nodes[0]->count = 0;
        shrink(set, &path);
    }
    return set->root == NULL;
}

/* ---- snapshots ---- */

void ordset_preserve_item(struct ordset *set, const void *wanted) {
    struct ordset_iter path;
    if (is_frozen(set) && ordset_seek_le(set, wanted, &path) != NULL)
        preserve(set, path.nodes[0]);
}

/* Descends to the first item below the reader's position at `level`. */
static void reader_descend(struct ordset_reader *reader, size_t level) {
    for (; level > 0; level--) {
        reader->nodes[level - 1] =
            inner_children(cow_read(reader->cow, reader->nodes[level]))[reader->at[level]];
        reader->at[level - 1] = 0;
    }
}

void ordset_reader_begin(struct ordset_reader *reader, const struct ordset *set, const struct cow *cow) {
    *reader = (struct ordset_reader){.cow = cow, .item_bytes = set->type->item_bytes, .height = set->height};
    if (set->root == NULL)
        return;
    reader->nodes[set->height - 1] = set->root;
    reader_descend(reader, set->height - 1u);
}

const void *ordset_reader_item(const struct ordset_reader *reader) {
    if (reader->height == 0)
        return NULL;
    const struct ordset_node *leaf = cow_read(reader->cow, reader->nodes[0]);
    return leaf->data + (size_t)reader->at[0] * reader->item_bytes;
}

void ordset_reader_next(struct ordset_reader *reader) {
    for (size_t level = 0; level < reader->height; level++) {
        const struct ordset_node *node = cow_read(reader->cow, reader->nodes[level]);
        if (++reader->at[level] < node->count) {
            reader_descend(reader, level);
            return;
        }
    }
    reader->height = 0;
}

/* ---- inspection ---- */

struct ordset_checked {
    size_t items;
    size_t bytes;
    const unsigned char *last; /* key of the item before, or NULL */
};

static int compare_keys(const struct ordset *set, const unsigned char *a, const unsigned char *b) {
    const void *wanted = a;
    if (set->type->compare_keys != NULL)
        return set->type->compare_keys(a, b);
    if (set->type->compare != NULL)
        memcpy(&wanted, a, sizeof(wanted));
    return compare(set, wanted, b);
}

static void check_subtree(const struct ordset *set, const struct ordset_node *node, size_t level,
                          struct ordset_checked *seen) {
    must(node->count > 0); /* I3 */
    must(node->count <= node->cap && node->cap <= (level == 0 ? set->leaf_max : ORDSET_NODE_ITEMS));
    seen->bytes += mem_usable(node);
    for (size_t i = 0; level > 0 && i < node->count; i++) {
        const struct ordset_node *child = inner_children(node)[i];
        must(memcmp(inner_key(set, node, i), node_key(set, child, level - 1), set->type->key_bytes) ==
             0); /* I2 */
        check_subtree(set, child, level - 1, seen);
    }
    for (size_t i = 0; level == 0 && i < node->count; i++) {
        const unsigned char *item = leaf_item(set, node, i);
        if (seen->last != NULL)
            must(compare_keys(set, seen->last, item) < 0); /* I1 */
        seen->last = item;
        seen->items++;
    }
}

size_t ordset_check(const struct ordset *set) {
    struct ordset_checked seen = {0, 0, NULL};
    must((set->root == NULL) == (set->count == 0));
    must((set->root == NULL) == (set->height == 0));
    if (set->root != NULL) {
        must(set->height == 1 || set->root->count >= 2); /* I3 */
        check_subtree(set, set->root, set->height - 1u, &seen);
    }
    must(seen.items == set->count);
    must(seen.bytes <= *set->bytes); /* I4; other sets may share the counter */
    return seen.bytes;
}

/* ---- defragmentation ---- */

/* A cursor is a path: the index in the leaf, and above it the index at each inner level. */
enum { CURSOR_LEAF_BITS = 8, CURSOR_INNER_BITS = 5 };

static_assert(ORDSET_NODE_ITEMS <= 1 << CURSOR_INNER_BITS, "a child index fits");

struct defrag_walk {
    const struct ordset *set;
    struct mem_defrag *defrag;
    bool (*visit)(void *ctx, void *item);
    void *ctx;
};

/* Defragments a subtree, starting at the position *path. If the budget ends, it stores the position in *path and
 * returns false. Otherwise it sets *path to 0 and returns true. Every call makes progress. */
static bool node_defrag(const struct defrag_walk *w, struct ordset_node **ref, size_t level, uint64_t *path) {
    struct ordset_node *node = *ref;
    size_t shift = level == 0 ? 0 : CURSOR_LEAF_BITS + (level - 1) * CURSOR_INNER_BITS;
    must(shift < 64 - CURSOR_INNER_BITS);
    uint64_t first = *path >> shift;
    uint64_t below = *path - (first << shift);
    for (uint64_t i = first; i < node->count && (level > 0 || w->visit); i++) {
        bool is_done = i == first || budget_has_left(w->defrag->budget);
        if (is_done && level == 0) {
            is_done = w->visit(w->ctx, leaf_item(w->set, node, i));
        } else if (is_done) {
            struct ordset_node **child = &inner_children(node)[i];
            is_done = node_defrag(w, child, level - 1, &below);
            memcpy(inner_key(w->set, node, i), node_key(w->set, *child, level - 1),
                   w->set->type->key_bytes); /* I2 */
        }
        if (!is_done) {
            *path = i << shift | below;
            return false;
        }
    }
    *path = 0;
    *ref = mem_defrag(w->defrag, node);
    return true;
}

bool ordset_defrag(struct ordset *set, uint64_t *cursor, struct mem_defrag *defrag,
                   bool (*visit)(void *ctx, void *item), void *ctx) {
    struct defrag_walk w = {set, defrag, visit, ctx};
    if (*cursor != UINT64_MAX && set->root != NULL && !node_defrag(&w, &set->root, set->height - 1u, cursor))
        return false;
    *cursor = UINT64_MAX;
    return true;
}
