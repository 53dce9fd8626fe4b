/* prefix_tree.h: groups of keys, as a tree of segments (key_segment.h).
 *
 * Each path from a database's node spells a pattern:
 *
 *     db 0 -- user -- :* -+- :profile      user:*:profile
 *                         +- :cart         user:*:cart
 *
 * A key descends by the most specific form of each segment that has a node, and never goes back. If it ends where no
 * group does, or cannot go on, it belongs to the nearest pattern that ends in a star: `user:7:tags` to `user:*`.
 *
 * prefix_finder.h decides which nodes there are. One thread adds them and then calls prefix_tree_finish. */
#pragma once

#include "shards/server/prefixes/key_segment.h"
#include "shards/server/prefixes/prefix_groups.h"

struct prefix_tree;

enum {
    PREFIX_TREE_NODES_MAX = 1024,
    PREFIX_TREE_ROOT = 0, /* as a result: no node */
};

/* The step from a node to a child. The children of the root are databases, whose `text` is the bytes of an int. */
struct prefix_edge {
    unsigned parent;
    enum key_segment_form form;
    struct bytes text;
};

/* Gives a tree that has only the root. `seed` must be secret. */
struct prefix_tree *prefix_tree_new(uint64_t seed);
void prefix_tree_free(struct prefix_tree *tree);
size_t prefix_tree_bytes(const struct prefix_tree *tree);

uint64_t prefix_tree_hash(const struct prefix_tree *tree, const struct prefix_edge *edge);

static inline bool prefix_edge_is_same(const struct prefix_edge *a, const struct prefix_edge *b) {
    return a->parent == b->parent && a->form == b->form && bytes_equal_short(a->text, b->text);
}

/* Returns the node to which the edge leads, and adds it if need be, with a copy of the text. Returns PREFIX_TREE_ROOT
 * if the tree is full. */
unsigned prefix_tree_put(struct prefix_tree *tree, const struct prefix_edge *edge);

/* The child by the shortest stem with which the segment begins, or PREFIX_TREE_ROOT. Letters may follow that stem,
 * because an identifier may begin with some: `cache*` takes `cacheab1`. */
unsigned prefix_tree_find_stem(const struct prefix_tree *tree, unsigned parent,
                               const struct key_segment *segment);

/* Makes a group of the keys that end at this node. With `is_open`, it also has those that find no child there. */
void prefix_tree_mark_end(struct prefix_tree *tree, unsigned node, bool is_open);

/* Takes the tree, and gives its groups. */
struct prefix_groups *prefix_tree_finish(struct prefix_tree *tree);
