/* prefix_tree.c: an array of nodes, and one hash table of all edges. A lookup costs a probe per form and length of
 * stem.
 *
 * Two kinds of pattern would say nothing, and get no group. One has no word at all, such as `*:*`; its keys are in the
 * rest. The other only lengthens a star, as `sess-*-*` does; its keys belong to `sess-*`.
 *
 *   I1  A node follows its parent in the array.
 *   I2  The hash table is at most half full. */
#include "shards/server/prefixes/prefix_tree.h"

#include "core/base/dynarray.h"
#include "core/base/keyhash.h"
#include "core/base/mem.h"

enum { TREE_SLOTS = 2 * PREFIX_TREE_NODES_MAX }; /* I2 */

struct tree_node {
    uint64_t stem_lens; /* a bit for each text_len that a child of the form KEY_SEGMENT_STEM has */
    uint32_t text_at;   /* in prefix_tree.texts */
    uint16_t parent;
    uint8_t form, text_len;
    bool is_end;  /* see prefix_tree_mark_end */
    bool is_open; /* the node's pattern ends in a star */

    /* Set by prefix_tree_finish. */
    bool has_word_above, has_word_below; /* each includes the node itself */
    bool is_pruned;                      /* no key descends to the node */
    uint8_t child_forms;                 /* a bit for each form that a child has, unless that is pruned */
    uint16_t end_group;                  /* of a key that ends here */
    uint16_t other_group;                /* of a key that goes on, but finds no child */
};

struct prefix_tree {
    struct prefix_groups groups;
    uint64_t seed;
    struct DYNARRAY(struct tree_node) nodes;
    struct DYNARRAY(uint16_t) group_nodes; /* by group */
    struct buf texts;
    uint16_t slots[TREE_SLOTS]; /* nodes, with linear probing; PREFIX_TREE_ROOT: empty */
};

struct prefix_tree *prefix_tree_new(uint64_t seed) {
    struct prefix_tree *tree = mem_zalloc(sizeof *tree);
    tree->seed = seed;
    DYNARRAY_PUSH(&tree->nodes, (struct tree_node){0});
    (void)buf_room(&tree->texts, 1);
    return tree;
}

void prefix_tree_free(struct prefix_tree *tree) {
    DYNARRAY_DEINIT(&tree->nodes);
    DYNARRAY_DEINIT(&tree->group_nodes);
    buf_deinit(&tree->texts);
    mem_free(tree);
}

size_t prefix_tree_bytes(const struct prefix_tree *tree) {
    return sizeof *tree + tree->nodes.capacity * sizeof(struct tree_node) + tree->texts.cap;
}

/* ---- edges ---- */

uint64_t prefix_tree_hash(const struct prefix_tree *tree, const struct prefix_edge *edge) {
    return keyhash_hash(edge->text,
                        tree->seed + (uint64_t)edge->parent * KEY_SEGMENT_FORM_COUNT + edge->form);
}

static struct prefix_edge edge_to(const struct prefix_tree *tree, unsigned node) {
    const struct tree_node *n = &tree->nodes.items[node];
    return (struct prefix_edge){n->parent, (enum key_segment_form)n->form,
                                bytes_of(tree->texts.ptr + n->text_at, n->text_len)};
}

/* The slot that has the edge's node, or else the empty one where it belongs. */
static size_t slot_of(const struct prefix_tree *tree, const struct prefix_edge *edge) {
    for (size_t slot = prefix_tree_hash(tree, edge) % TREE_SLOTS;; slot = (slot + 1) % TREE_SLOTS) {
        struct prefix_edge found = edge_to(tree, tree->slots[slot]);
        if (tree->slots[slot] == PREFIX_TREE_ROOT || prefix_edge_is_same(&found, edge))
            return slot;
    }
}

unsigned prefix_tree_put(struct prefix_tree *tree, const struct prefix_edge *edge) {
    dcheck(edge->parent < tree->nodes.count); /* I1 */
    uint16_t *slot = &tree->slots[slot_of(tree, edge)];
    if (*slot != PREFIX_TREE_ROOT || tree->nodes.count == PREFIX_TREE_NODES_MAX)
        return *slot;
    *slot = (uint16_t)tree->nodes.count;
    DYNARRAY_PUSH(&tree->nodes, (struct tree_node){.text_at = (uint32_t)tree->texts.len,
                                                   .parent = (uint16_t)edge->parent,
                                                   .form = (uint8_t)edge->form,
                                                   .text_len = (uint8_t)edge->text.len,
                                                   .is_open = edge->form != KEY_SEGMENT_WORD});
    buf_put_bytes(&tree->texts, edge->text);
    if (edge->form == KEY_SEGMENT_STEM) {
        dcheck(edge->text.len <= KEY_SEGMENT_STEM_BYTES_MAX);
        tree->nodes.items[edge->parent].stem_lens |= UINT64_C(1) << edge->text.len;
    }
    return *slot;
}

void prefix_tree_mark_end(struct prefix_tree *tree, unsigned node, bool is_open) {
    tree->nodes.items[node].is_end = true;
    tree->nodes.items[node].is_open |= is_open;
}

unsigned prefix_tree_find_stem(const struct prefix_tree *tree, unsigned parent,
                               const struct key_segment *segment) {
    for (uint64_t lens = tree->nodes.items[parent].stem_lens; lens != 0; lens &= lens - 1) {
        size_t len = (size_t)__builtin_ctzll(lens);
        if (len > segment->lead_len + segment->word_len)
            break;
        struct prefix_edge edge = {parent, KEY_SEGMENT_STEM, bytes_of(segment->rest.ptr, len)};
        unsigned child = tree->slots[slot_of(tree, &edge)];
        if (child != PREFIX_TREE_ROOT)
            return child;
    }
    return PREFIX_TREE_ROOT;
}

/* The child by the most specific form of the segment from `first` on, or PREFIX_TREE_ROOT. */
static unsigned find_child(const struct prefix_tree *tree, unsigned parent, const struct key_segment *segment,
                           enum key_segment_form first) {
    for (unsigned form = first; form < KEY_SEGMENT_FORM_COUNT; form++) {
        struct prefix_edge edge = {.parent = parent, .form = (enum key_segment_form)form};
        if (!(tree->nodes.items[parent].child_forms >> form & 1))
            continue;
        unsigned child = PREFIX_TREE_ROOT;
        if (form == KEY_SEGMENT_STEM)
            child = prefix_tree_find_stem(tree, parent, segment);
        else if (key_segment_text(segment, edge.form, &edge.text))
            child = tree->slots[slot_of(tree, &edge)];
        if (child != PREFIX_TREE_ROOT && !tree->nodes.items[child].is_pruned)
            return child;
    }
    return PREFIX_TREE_ROOT;
}

/* ---- groups ---- */

static unsigned tree_find(const struct prefix_groups *groups, int db, struct bytes key) {
    const struct prefix_tree *tree = CONTAINER_OF(groups, const struct prefix_tree, groups);
    const struct tree_node *nodes = tree->nodes.items;
    struct bytes name = key_segment_name(key);
    unsigned node = tree->slots[slot_of(tree, &(struct prefix_edge){.text = bytes_of(&db, sizeof db)})];
    for (size_t at = 0; at < name.len;) {
        if (nodes[node].child_forms == 0)
            return nodes[node].other_group;
        struct key_segment segment = key_segment_at(name, at);
        unsigned child = find_child(tree, node, &segment, KEY_SEGMENT_WORD);
        if (child == PREFIX_TREE_ROOT)
            return nodes[node].other_group;
        node = child;
        at += key_segment_len(&segment, (enum key_segment_form)nodes[node].form);
    }
    return nodes[node].end_group;
}

static int tree_describe(const struct prefix_groups *groups, unsigned group, struct buf *pattern) {
    const struct prefix_tree *tree = CONTAINER_OF(groups, const struct prefix_tree, groups);
    const struct tree_node *nodes = tree->nodes.items;
    unsigned path[KEY_SEGMENT_NAME_BYTES + 1], node = tree->group_nodes.items[group];
    size_t depth = 0;
    for (; nodes[node].parent != PREFIX_TREE_ROOT; node = nodes[node].parent) {
        must(depth < COUNT_OF(path));
        path[depth++] = node;
    }
    while (depth-- != 0) {
        prefix_groups_put_literal(pattern, edge_to(tree, path[depth]).text);
        if (nodes[path[depth]].form != KEY_SEGMENT_WORD || (depth == 0 && nodes[path[0]].is_open))
            buf_put_char(pattern, '*');
    }
    int db;
    memcpy(&db, edge_to(tree, node).text.ptr, sizeof db);
    return db;
}

static void tree_free(struct prefix_groups *groups) {
    prefix_tree_free(CONTAINER_OF(groups, struct prefix_tree, groups));
}

/* True if the node's text has more than separators. The brace that closes a hash tag counts as a word. */
static bool has_word(const struct prefix_tree *tree, unsigned node) {
    struct prefix_edge edge = edge_to(tree, node);
    return edge.parent != PREFIX_TREE_ROOT &&
           (key_segment_at(edge.text, 0).word_len != 0 ||
            (edge.form == KEY_SEGMENT_WORD && bytes_equal(edge.text, BYTES_LIT("}"))));
}

/* Prunes the node, or else gives it a group if it needs one. Its parent has been numbered. */
static void number_node(struct prefix_tree *tree, unsigned node) {
    struct tree_node *n = &tree->nodes.items[node], *parent = &tree->nodes.items[n->parent];
    n->has_word_above = parent->has_word_above || has_word(tree, node);
    n->is_pruned = parent->is_pruned || (parent->form != KEY_SEGMENT_WORD && !n->has_word_below);
    if (n->is_pruned || n->parent == PREFIX_TREE_ROOT)
        return;
    parent->child_forms |= (uint8_t)(1u << n->form);
    if (n->has_word_above && (n->is_end || n->is_open)) {
        n->end_group = (uint16_t)tree->group_nodes.count;
        DYNARRAY_PUSH(&tree->group_nodes, (uint16_t)node);
    }
}

/* Finds the nearest pattern that ends in a star and covers the node. Its parent has been linked. */
static void link_node(struct prefix_tree *tree, unsigned node) {
    struct tree_node *nodes = tree->nodes.items, *n = &nodes[node];
    if (n->is_open) {
        n->other_group = n->end_group;
        return;
    }
    struct key_segment segment = key_segment_at(edge_to(tree, node).text, 0);
    unsigned sibling = find_child(tree, n->parent, &segment, KEY_SEGMENT_STEM);
    n->other_group = sibling != PREFIX_TREE_ROOT ? nodes[sibling].end_group : nodes[n->parent].other_group;
    if (n->end_group == PREFIX_REST)
        n->end_group = n->other_group;
}

struct prefix_groups *prefix_tree_finish(struct prefix_tree *tree) {
    struct tree_node *nodes = tree->nodes.items;
    unsigned count = (unsigned)tree->nodes.count;
    for (unsigned node = count - 1; node != PREFIX_TREE_ROOT; node--) { /* I1 */
        nodes[node].has_word_below |= has_word(tree, node);
        nodes[nodes[node].parent].has_word_below |= nodes[node].has_word_below;
    }
    DYNARRAY_PUSH(&tree->group_nodes, PREFIX_TREE_ROOT); /* for PREFIX_REST */
    for (unsigned node = PREFIX_TREE_ROOT + 1; node < count; node++)
        number_node(tree, node);
    for (unsigned node = PREFIX_TREE_ROOT + 1; node < count; node++)
        link_node(tree, node);
    tree->groups = (struct prefix_groups){tree_find, tree_describe, tree_free,
                                          (unsigned)tree->group_nodes.count, prefix_tree_bytes(tree)};
    return &tree->groups;
}
