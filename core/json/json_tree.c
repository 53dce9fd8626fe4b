/* json_tree.c: a B+ tree in which items are found by position, with a hash table for the names of an object.
 *
 * Leaves hold packed items, and inner nodes hold the number of items under each child. For example, in a node with the
 * counts 64, 64 and 20, item 130 is item 2 of the third child.
 *
 * A leaf that grows too large is split, and a small one is merged with its neighbour. Inner nodes are removed only when
 * they are empty. The height still stays logarithmic in the number of insertions, because a node splits in half.
 *
 * The table of names maps a name's hash to the member's position, with linear probing. Removing a member moves only the
 * last member, so all other positions stay valid. A resize is incremental: each change enters a few members in the new
 * table, from the last to the first, and their slots in the old table are ignored from then on. A snapshot only
 * iterates, so it uses neither table.
 *
 *   I1  Each count equals the number of items below it. Only the root may be empty, and then it is a leaf.
 *   I2  If there is a table of names, it finds every member from `old_count` on, and the old one finds the others. Both
 *       have a free slot. */
#include "core/json/json_tree.h"

#include "core/base/keyhash.h"
#include "core/base/min_max.h"

enum {
    LEAF_COUNT_MAX = 64,
    LEAF_SPLIT_BYTES = 2048, /* a leaf with several items is split when it grows beyond this */
    NODE_CHILDREN_MAX = 32,
    HEIGHT_MAX = 16,
    NAMES_COUNT_MIN = 32, /* an object with fewer members has no table and is scanned */
    /* The members that one change moves to a new table. It is enough to finish long before that table is full. */
    NAMES_MOVED_MAX = 64,
};

struct leaf {
    uint32_t count;
    uint32_t used; /* bytes of `items` */
    struct json_value items[];
};

struct node {
    uint32_t count;
    uint32_t counts[NODE_CHILDREN_MAX]; /* the items under each child */
    void *children[NODE_CHILDREN_MAX];
};

/* The nodes from the root down to a leaf, and the child taken in each. Level 0 is the leaf's parent. */
struct way {
    struct node *nodes[HEIGHT_MAX];
    uint32_t slots[HEIGHT_MAX];
    void **leaf;    /* where the leaf's address is stored */
    uint32_t index; /* the position of the item in the leaf */
};

struct name_slot {
    uint32_t hash;
    uint32_t position; /* the member's position plus one; 0: the slot is free */
};

static void *pool_adopt(struct json_pool *pool, void *block) {
    cow_note_new(&pool->cow, block);
    pool->bytes += mem_usable(block);
    pool->blocks++;
    return block;
}

void *json_tree_pool_alloc(struct json_pool *pool, size_t bytes) {
    return pool_adopt(pool, mem_alloc(bytes));
}

void json_tree_pool_free(struct json_pool *pool, void *block) {
    if (block == NULL)
        return;
    pool->bytes -= mem_usable(block);
    pool->blocks--;
    cow_free(&pool->cow, block);
}

/* Gives a leaf with the concatenation of the parts. */
static struct leaf *leaf_new(struct json_pool *pool, uint32_t count, const struct bytes *parts,
                             size_t part_count) {
    size_t used = 0;
    for (size_t i = 0; i < part_count; i++)
        used += parts[i].len;
    struct leaf *leaf = json_tree_pool_alloc(pool, sizeof *leaf + used);
    *leaf = (struct leaf){count, (uint32_t)used};
    char *to = (char *)leaf->items;
    for (size_t i = 0; i < part_count; i++)
        to = bytes_copy_short(to, parts[i]);
    return leaf;
}

struct json_tree *json_tree_new(struct json_pool *pool, bool is_object, void *to) {
    struct json_tree *tree = json_tree_pool_alloc(pool, sizeof *tree);
    *tree =
        (struct json_tree){.root = leaf_new(pool, 0, NULL, 0), .seed = pool->seed, .is_object = is_object};
    *(uint8_t *)to = is_object ? JSON_TAG_OBJECT_TREE : JSON_TAG_ARRAY_TREE;
    memcpy((uint8_t *)to + 1, &(void *){tree}, sizeof(void *));
    return tree;
}

static void free_below(struct json_pool *pool, void *block, unsigned height) {
    const struct node *node = block;
    for (uint32_t i = 0; height > 0 && i < node->count; i++)
        free_below(pool, node->children[i], height - 1);
    json_tree_pool_free(pool, block);
}

void json_tree_free(struct json_pool *pool, struct json_tree *tree) {
    free_below(pool, tree->root, tree->height);
    json_tree_pool_free(pool, tree->names);
    json_tree_pool_free(pool, tree->old_names);
    json_tree_pool_free(pool, tree);
}

/* ---- positions ---- */

/* Returns the child that has item *index of the node's *total, and makes both relative to that child. */
static uint32_t find_child(const struct node *node, uint32_t *index, uint32_t *total) {
    uint32_t slot = node->count - 1;
    if (*index >= *total - node->counts[slot])
        *index -= *total - node->counts[slot];
    else
        for (slot = 0; *index >= node->counts[slot]; slot++)
            *index -= node->counts[slot];
    *total = node->counts[slot];
    return slot;
}

const struct json_value *json_tree_seek(const struct json_tree *tree, uint32_t index, const struct cow *cow,
                                        uint32_t *run_out) {
    const void *block = cow_read(cow, tree->root);
    uint32_t total = tree->count;
    for (unsigned level = tree->height; level > 0; level--) {
        const struct node *node = block;
        block = cow_read(cow, node->children[find_child(node, &index, &total)]);
    }
    *run_out = total - index;
    return json_tree_skip(((const struct leaf *)block)->items, index, tree->is_object);
}

static const struct json_value *item_at(const struct json_tree *tree, uint32_t index) {
    uint32_t run;
    return json_tree_seek(tree, index, NULL, &run);
}

/* Finds the way to item `index`, and preserves the tree and the nodes on it for a snapshot, so that they may be
 * changed. */
static void descend(struct json_pool *pool, struct json_tree *tree, uint32_t index, struct way *way_out) {
    uint32_t total = tree->count;
    cow_preserve(&pool->cow, tree);
    way_out->leaf = &tree->root;
    for (unsigned level = tree->height; level-- > 0;) {
        struct node *node = way_out->nodes[level] = *way_out->leaf;
        cow_preserve(&pool->cow, node);
        way_out->slots[level] = find_child(node, &index, &total);
        way_out->leaf = &node->children[way_out->slots[level]];
    }
    way_out->index = index;
}

/* Moves the children from `from` to the end so that they start at `to`. */
static void shift_children(struct node *node, uint32_t from, uint32_t to) {
    size_t count = node->count - from;
    memmove(node->counts + to, node->counts + from, count * sizeof *node->counts);
    memmove(node->children + to, node->children + from, count * sizeof *node->children);
    node->count += to - from;
}

/* Inserts `child` to the right of the way's child on this level, from which it has taken `count` items. Splits the node
 * if that fills it. */
static void add_child(struct json_pool *pool, struct json_tree *tree, struct way *way, unsigned level,
                      void *child, uint32_t count) {
    if (level == tree->height) {
        must(tree->height < HEIGHT_MAX);
        struct node *root = json_tree_pool_alloc(pool, sizeof *root);
        *root = (struct node){2, {tree->count - count, count}, {tree->root, child}};
        tree->root = root;
        tree->height++;
        return;
    }
    struct node *node = way->nodes[level];
    uint32_t slot = way->slots[level];
    shift_children(node, slot + 1, slot + 2);
    node->counts[slot] -= count;
    node->counts[slot + 1] = count;
    node->children[slot + 1] = child;
    if (node->count < NODE_CHILDREN_MAX)
        return;
    struct node *right = json_tree_pool_alloc(pool, sizeof *right);
    uint32_t moved = 0;
    *right = *node;
    node->count /= 2;
    shift_children(right, node->count, 0);
    for (uint32_t i = 0; i < right->count; i++)
        moved += right->counts[i];
    add_child(pool, tree, way, level + 1, right, moved);
}

/* Frees the leaf at the end of the way, whose items are gone or merged. Also frees the nodes that become empty, and a
 * root with one child. */
static void remove_child(struct json_pool *pool, struct json_tree *tree, const struct way *way) {
    for (unsigned level = 0; level == 0 || way->nodes[level - 1]->count == 0; level++) {
        struct node *node = way->nodes[level];
        json_tree_pool_free(pool, node->children[way->slots[level]]);
        shift_children(node, way->slots[level] + 1, way->slots[level]);
    }
    for (struct node *root; tree->height > 0 && (root = tree->root)->count == 1; tree->height--) {
        tree->root = root->children[0];
        json_tree_pool_free(pool, root);
    }
}

/* Splits the way's leaf in half by bytes. After an append only the new item moves, so that a growing array has full
 * leaves. */
static void split_leaf(struct json_pool *pool, struct json_tree *tree, struct way *way, bool is_append) {
    struct leaf *leaf = *way->leaf;
    const struct json_value *at = leaf->items;
    uint32_t kept = 0;
    for (; kept < leaf->count - 1 && (is_append || at - leaf->items < leaf->used / 2); kept++)
        at = json_tree_skip(at, 1, tree->is_object);
    struct bytes left = bytes_of(leaf->items, (size_t)(at - leaf->items));
    struct bytes rest = bytes_of(at, leaf->used - left.len);
    struct leaf *right = leaf_new(pool, leaf->count - kept, &rest, 1);
    *way->leaf = leaf_new(pool, kept, &left, 1);
    json_tree_pool_free(pool, leaf);
    add_child(pool, tree, way, 0, right, right->count);
}

/* Removes the way's leaf if it is empty, or merges it with a neighbour if they fill at most half a leaf together. */
static void merge_if_small(struct json_pool *pool, struct json_tree *tree, struct way *way) {
    struct node *node = way->nodes[0];
    uint32_t slot = way->slots[0];
    if (node->counts[slot] != 0) {
        if (node->count == 1)
            return;
        slot = way->slots[0] = slot != 0 ? slot : 1;
        struct leaf *left = node->children[slot - 1];
        const struct leaf *right = node->children[slot];
        struct bytes parts[] = {bytes_of(left->items, left->used), bytes_of(right->items, right->used)};
        uint32_t count = left->count + right->count;
        if (count > LEAF_COUNT_MAX / 2 || left->used + right->used > LEAF_SPLIT_BYTES / 2)
            return;
        node->children[slot - 1] = leaf_new(pool, count, parts, COUNT_OF(parts));
        node->counts[slot - 1] = count;
        json_tree_pool_free(pool, left);
    }
    remove_child(pool, tree, way);
}

/* Replaces `count` items from `index` on, but none beyond their leaf, by one item or, if `value` is empty, by none.
 * Returns the number removed. */
static uint32_t splice(struct json_pool *pool, struct json_tree *tree, uint32_t index, uint32_t count,
                       struct bytes name, struct bytes value) {
    struct way way;
    bool is_append = index == tree->count;
    descend(pool, tree, index, &way);
    struct leaf *leaf = *way.leaf;
    count = MIN_OF(count, leaf->count - way.index);
    const struct json_value *end = leaf->items + leaf->used;
    const struct json_value *from = is_append ? end : json_tree_skip(leaf->items, way.index, tree->is_object);
    const struct json_value *to = json_tree_skip(from, count, tree->is_object);
    struct bytes parts[] = {bytes_of(leaf->items, (size_t)(from - leaf->items)), name, value,
                            bytes_of(to, (size_t)(end - to))};
    size_t used = parts[0].len + name.len + value.len + parts[3].len;
    size_t room = mem_usable(leaf) - sizeof *leaf;
    uint32_t change = (value.len != 0) - count; /* modulo 2^32 */
    bool has_grown = used > leaf->used || count == 0;
    if (used > room || used < room / 2) {
        *way.leaf = leaf_new(pool, leaf->count + change, parts, COUNT_OF(parts));
        json_tree_pool_free(pool, leaf);
        leaf = *way.leaf;
    } else {
        char *at = (char *)leaf->items + parts[0].len;
        cow_preserve(&pool->cow, leaf);
        memmove(at + name.len + value.len, to, parts[3].len);
        (void)bytes_copy_short(bytes_copy_short(at, name), value);
        *leaf = (struct leaf){leaf->count + change, (uint32_t)used};
    }
    tree->count += change; /* I1 */
    for (unsigned level = 0; level < tree->height; level++)
        way.nodes[level]->counts[way.slots[level]] += change;
    if (has_grown && (leaf->count > LEAF_COUNT_MAX || (leaf->count > 1 && used > LEAF_SPLIT_BYTES)))
        split_leaf(pool, tree, &way, is_append);
    else if (value.len == 0 && tree->height > 0)
        merge_if_small(pool, tree, &way);
    return count;
}

/* ---- names ---- */

static size_t slot_count(const struct flat *names) {
    return names->len / sizeof(struct name_slot);
}

/* Reads slot number `at`, modulo the size of the table. */
static struct name_slot slot_get(const struct flat *names, size_t at) {
    struct name_slot slot;
    memcpy(&slot, names->data + (at & (slot_count(names) - 1)) * sizeof slot, sizeof slot);
    return slot;
}

static void slot_set(struct cow **cow, struct flat *names, size_t at, struct name_slot slot) {
    void *to = names->data + (at & (slot_count(names) - 1)) * sizeof slot;
    if (cow_undo_buffer(cow) != NULL)
        undo_buffer_preserve_bytes(cow_undo_buffer(cow), names, to, sizeof slot);
    memcpy(to, &slot, sizeof slot);
}

static struct name_slot slot_for(const struct json_tree *tree, uint32_t index,
                                 const struct json_value *name) {
    return (struct name_slot){(uint32_t)keyhash_hash(json_value_string(name), tree->seed), index + 1};
}

/* Probes from the home slot of `hash`, and returns the first slot with this `position` field. 0 finds a free slot. */
static size_t slot_find(const struct flat *names, uint32_t hash, uint32_t position) {
    size_t at = hash;
    while (slot_get(names, at).position != position)
        at++;
    return at;
}

static void slot_add(struct cow **cow, struct flat *names, struct name_slot slot) {
    slot_set(cow, names, slot_find(names, slot.hash, 0), slot);
}

/* Frees the slot `hole`. Later entries of the probe sequence move into the gap, unless that would put them before their
 * home slot. */
static void slot_remove(struct cow **cow, struct flat *names, size_t hole) {
    struct name_slot slot;
    for (size_t at = hole + 1; (slot = slot_get(names, at)).position != 0; at++) {
        if (((at - slot.hash) & (slot_count(names) - 1)) >= at - hole) {
            slot_set(cow, names, hole, slot);
            hole = at;
        }
    }
    slot_set(cow, names, hole, slot);
}

static struct flat *table_for(const struct json_tree *tree, uint32_t index) {
    return index < tree->old_count ? tree->old_names : tree->names;
}

static void add_name(struct json_pool *pool, const struct json_tree *tree, uint32_t index,
                     const struct json_value *name) {
    if (tree->names != NULL)
        slot_add(&pool->cow, table_for(tree, index), slot_for(tree, index, name));
}

static void remove_name(struct json_pool *pool, const struct json_tree *tree, uint32_t index) {
    struct flat *names = table_for(tree, index);
    if (names == NULL)
        return;
    struct name_slot slot = slot_for(tree, index, item_at(tree, index));
    slot_remove(&pool->cow, names, slot_find(names, slot.hash, slot.position));
}

/* Enters the last `count` of the old members in the new table. */
static void move_names(struct json_pool *pool, struct json_tree *tree, uint32_t count) {
    uint32_t end = MIN_OF(tree->old_count, tree->count);
    tree->old_count = end > count ? end - count : 0;
    for (uint32_t index = tree->old_count, run; index < end;) {
        const struct json_value *at = json_tree_seek(tree, index, NULL, &run);
        for (; run != 0 && index < end; run--, index++, at = json_tree_skip(at, 1, true))
            add_name(pool, tree, index, at);
    }
    if (tree->old_count == 0) {
        json_tree_pool_free(pool, tree->old_names);
        tree->old_names = NULL;
    }
}

/* Resizes the table of names to keep it between 1/8 and 3/4 full, or continues a resize. If there is no memory for a
 * table, the object has none and its members are scanned. */
static void fit_names(struct json_pool *pool, struct json_tree *tree) {
    size_t slots = tree->names != NULL ? slot_count(tree->names) : 0;
    size_t count = 2 * NAMES_COUNT_MIN;
    if (tree->old_names != NULL) {
        move_names(pool, tree, NAMES_MOVED_MAX);
        return;
    }
    if (slots == 0 ? tree->count < NAMES_COUNT_MIN : tree->count <= slots / 4 * 3 && tree->count >= slots / 8)
        return;
    while (count < (size_t)tree->count * 2)
        count *= 2;
    struct flat *names =
        tree->count < NAMES_COUNT_MIN ? NULL : flat_try_new(count * sizeof(struct name_slot));
    tree->old_names = tree->names;
    tree->names = names != NULL ? pool_adopt(pool, names) : NULL;
    tree->old_count = names != NULL ? tree->count : 0;
    move_names(pool, tree, tree->old_names != NULL ? NAMES_MOVED_MAX : tree->count);
}

/* Looks a name up in one table, ignoring the members from position `end` on. Returns the position, or UINT32_MAX. */
static uint32_t find_in(const struct json_tree *tree, const struct flat *names, uint32_t end, uint32_t hash,
                        struct bytes name) {
    struct name_slot slot;
    for (size_t at = hash; (slot = slot_get(names, at)).position != 0; at++) /* I2 */
        if (slot.hash == hash && slot.position <= end &&
            bytes_equal(json_value_string(item_at(tree, slot.position - 1)), name))
            break;
    return slot.position - 1;
}

uint32_t json_tree_find_name(const struct json_tree *tree, struct bytes name) {
    uint32_t hash = (uint32_t)keyhash_hash(name, tree->seed);
    uint32_t index = find_in(tree, tree->names, tree->count, hash, name);
    return index != UINT32_MAX || tree->old_names == NULL
               ? index
               : find_in(tree, tree->old_names, tree->old_count, hash, name);
}

/* ---- changes ---- */

void json_tree_insert(struct json_pool *pool, struct json_tree *tree, uint32_t index,
                      const struct json_value *name, const struct json_value *value) {
    must(tree->count < UINT32_MAX - 1);
    (void)splice(pool, tree, index, 0, name != NULL ? json_value_view(name) : BYTES_NONE,
                 json_value_view(value));
    if (name == NULL)
        return;
    add_name(pool, tree, index, name);
    fit_names(pool, tree);
}

static void append_leaf(struct json_pool *pool, struct json_tree *tree, struct bytes items, uint32_t count) {
    struct way way;
    struct leaf *leaf = leaf_new(pool, count, &items, 1);
    descend(pool, tree, tree->count, &way);
    tree->count += count; /* I1 */
    for (unsigned level = 0; level < tree->height; level++)
        way.nodes[level]->counts[way.slots[level]] += count;
    if (tree->count != count) {
        add_child(pool, tree, &way, 0, leaf, count);
        return;
    }
    json_tree_pool_free(pool, tree->root);
    tree->root = leaf;
}

struct bytes json_tree_append(struct json_pool *pool, struct json_tree *tree, struct bytes elements,
                              bool is_last) {
    while (elements.len != 0) {
        size_t used = 0;
        uint32_t count = 0;
        for (; used < elements.len && count < LEAF_COUNT_MAX; count++) {
            size_t bytes = json_value_bytes((const struct json_value *)elements.ptr + used);
            if (count != 0 && used + bytes > LEAF_SPLIT_BYTES)
                break;
            used += bytes;
        }
        if (used == elements.len && count < LEAF_COUNT_MAX && !is_last)
            break;
        must(tree->count < UINT32_MAX - count);
        append_leaf(pool, tree, bytes_of(elements.ptr, used), count);
        elements = bytes_of(elements.ptr + used, elements.len - used);
    }
    return elements;
}

static struct bytes copy_to(void *to, const struct json_value *v) {
    return bytes_of(memcpy(to, v, json_value_bytes(v)), json_value_bytes(v));
}

void json_tree_replace(struct json_pool *pool, struct json_tree *tree, uint32_t index,
                       const struct json_value *value) {
    union json_scratch name;
    (void)splice(pool, tree, index, 1, tree->is_object ? copy_to(&name, item_at(tree, index)) : BYTES_NONE,
                 json_value_view(value));
}

void json_tree_cut(struct json_pool *pool, struct json_tree *tree, uint32_t index, uint32_t count) {
    while (count != 0)
        count -= splice(pool, tree, index, count, BYTES_NONE, BYTES_NONE);
}

void json_tree_remove_member(struct json_pool *pool, struct json_tree *tree, uint32_t index) {
    uint32_t last = tree->count - 1;
    remove_name(pool, tree, index);
    if (index != last) {
        union json_scratch name;
        uint8_t value[JSON_PACKED_BYTES_MAX];
        const struct json_value *moved = item_at(tree, last);
        remove_name(pool, tree, last);
        add_name(pool, tree, index, moved);
        (void)splice(pool, tree, index, 1, copy_to(&name, moved), copy_to(value, json_value_after(moved)));
    }
    json_tree_cut(pool, tree, last, 1);
    fit_names(pool, tree);
}

void json_tree_defrag_leaf(struct json_tree *tree, uint32_t index, struct mem_defrag *defrag) {
    void **block = &tree->root;
    uint32_t total = tree->count;
    for (unsigned level = tree->height; level > 0; level--) {
        struct node *node = *block = mem_defrag(defrag, *block);
        block = &node->children[find_child(node, &index, &total)];
    }
    *block = mem_defrag(defrag, *block);
}

static void check_below(const struct json_tree *tree, const void *block, unsigned height, uint32_t count,
                        struct json_pool *sum) {
    const struct leaf *leaf = block;
    const struct node *node = block;
    sum->bytes += mem_usable(block);
    sum->blocks++;
    if (height == 0) {
        must(leaf->count == count);
        must(sizeof *leaf + leaf->used <= mem_usable(leaf));
        must(json_tree_skip(leaf->items, count, tree->is_object) == leaf->items + leaf->used);
        return;
    }
    must(node->count > (block == tree->root ? 1 : 0) && node->count < NODE_CHILDREN_MAX);
    for (uint32_t i = 0; i < node->count; count -= node->counts[i++]) {
        must(node->counts[i] != 0); /* I1 */
        check_below(tree, node->children[i], height - 1, node->counts[i], sum);
    }
    must(count == 0);
}

void json_tree_check(const struct json_tree *tree, struct json_pool *sum) {
    size_t used = 0;
    check_below(tree, tree->root, tree->height, tree->count, sum);
    const void *blocks[] = {tree, tree->names, tree->old_names};
    for (size_t i = 0; i < COUNT_OF(blocks) && blocks[i] != NULL; i++, sum->blocks++)
        sum->bytes += mem_usable(blocks[i]);
    must((tree->old_names != NULL) == (tree->old_count != 0));
    if (tree->names == NULL)
        return;
    for (size_t at = 0; at < slot_count(tree->names); at++)
        used += slot_get(tree->names, at).position != 0;
    must(used == tree->count - tree->old_count && used < slot_count(tree->names)); /* I2 */
    for (uint32_t i = 0; i < tree->count; i++)
        must(json_tree_find_name(tree, json_value_string(item_at(tree, i))) == i);
}
