/* json_tree.h: the items of a large array or object, in a B+ tree that is indexed by position.
 *
 * An item is an element, or a name and a value. The tree stores their bytes, but neither copies nor frees what they
 * reference. An item that is passed in must not point into the tree. Access and changes take O(log n), and report every
 * block to the pool's copy-on-write slot. Private to core/json. */
#pragma once

#include "core/ds/flat.h"
#include "core/json/json_value.h"

/* Counts the blocks of one document, and holds its copy-on-write slot (core/ds/cow.h). */
struct json_pool {
    struct cow *cow;
    size_t bytes;
    size_t blocks;
    uint64_t seed; /* secret, for the hashes of names */
};

void *json_tree_pool_alloc(struct json_pool *pool, size_t bytes);
void json_tree_pool_free(struct json_pool *pool, void *block);

struct json_tree {
    void *root;             /* a leaf if the height is 0 */
    struct flat *names;     /* from the hash of a name to its position; NULL in arrays and smaller objects */
    struct flat *old_names; /* during a resize, the previous table of names; otherwise NULL */
    uint64_t seed;
    uint32_t old_count; /* the members before this position are still found through old_names */
    uint32_t count;
    uint8_t height;
    bool is_object;
};

/* Writes a reference to a new, empty tree at `to`, and returns the tree. */
struct json_tree *json_tree_new(struct json_pool *pool, bool is_object, void *to);
void json_tree_free(struct json_pool *pool, struct json_tree *tree);

/* Returns the address after `count` items that are stored side by side from `at`. */
static inline const struct json_value *json_tree_skip(const struct json_value *at, size_t count,
                                                      bool is_object) {
    for (size_t left = count << is_object; left != 0; left--)
        at = json_value_after(at);
    return at;
}

/* Returns an existing item. *run_out items, including it, are stored side by side from there. */
const struct json_value *json_tree_seek(const struct json_tree *tree, uint32_t index, const struct cow *cow,
                                        uint32_t *run_out);

/* The position of a member, or UINT32_MAX. Requires tree->names. */
uint32_t json_tree_find_name(const struct json_tree *tree, struct bytes name);

/* Inserts an item before `index`. In an array, `name` is NULL. In an object, the name must be new and `index` must be
 * the count. */
void json_tree_insert(struct json_pool *pool, struct json_tree *tree, uint32_t index,
                      const struct json_value *name, const struct json_value *value);

/* Appends packed elements that are stored side by side, as whole leaves. Unless `is_last`, it skips the final elements
 * that do not fill a leaf, and returns those. */
struct bytes json_tree_append(struct json_pool *pool, struct json_tree *tree, struct bytes elements,
                              bool is_last);

/* Replaces the value of an existing item. A member keeps its name. */
void json_tree_replace(struct json_pool *pool, struct json_tree *tree, uint32_t index,
                       const struct json_value *value);

/* Removes existing items. In an object that leaves tree->names stale, so only json_tree_free may follow. */
void json_tree_cut(struct json_pool *pool, struct json_tree *tree, uint32_t index, uint32_t count);

/* Removes a member, and moves the last one into its place. */
void json_tree_remove_member(struct json_pool *pool, struct json_tree *tree, uint32_t index);

/* Passes to mem_defrag the leaf that has this item, and the nodes above it. */
void json_tree_defrag_leaf(struct json_tree *tree, uint32_t index, struct mem_defrag *defrag);

/* Asserts all invariants, and adds the tree's own blocks to *sum. */
void json_tree_check(const struct json_tree *tree, struct json_pool *sum);
