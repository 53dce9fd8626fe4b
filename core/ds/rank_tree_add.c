/* rank_tree_add.c: inserts and score updates. See rank_tree.c for the invariants.
 *
 * A score update descends to the old and new positions in lockstep, so that their cache misses overlap. If the removal
 * merges leaves, the second descent is repeated. */
#include "core/ds/rank_tree_internal.h"

#include <math.h>

enum {
    APPROX_SPAN_MIN = 4096, /* rescale a split leaf whose scores span less than this */
    OUTLIERS_MIN = 4,
};

struct rank_leaf *rank_tree__leaf_new(struct rank_tree *t) {
    struct rank_leaf *leaf = mem_alloc(sizeof(*leaf));
    memset(leaf, 0, offsetof(struct rank_leaf, words));
    t->bytes += mem_good_size(sizeof(*leaf));
    return leaf;
}

static struct rank_node *node_new(struct rank_tree *t) {
    struct rank_node *node = mem_alloc(sizeof(*node));
    node->count = 0;
    cow_note_new(&t->cow, node);
    t->bytes += mem_good_size(sizeof(*node));
    return node;
}

void rank_tree__refresh(struct rank_leaf *leaf) {
    leaf->outliers = 0;
    leaf->shift = 0;
    if (leaf->count == 0)
        return;
    leaf->base = rank_tree__ordered(zset_member_of_word(leaf->words[0])->score);
    uint64_t width =
        rank_tree__ordered(zset_member_of_word(leaf->words[leaf->count - 1])->score) - leaf->base;
    while (width >> leaf->shift >> RANK_APPROX_BITS != 0)
        leaf->shift++;
    for (unsigned i = 0; i < leaf->count; i++) {
        struct zset_member *e = zset_member_of_word(leaf->words[i]);
        leaf->words[i] = zset_member_word(e, rank_tree__approx(leaf, e->score));
    }
}

/* Rescales a leaf after a split if it has outliers or too little precision. */
static void leaf_refresh_if_coarse(struct rank_leaf *leaf) {
    if (leaf->count < 2)
        return;
    unsigned span = zset_member_word_tag(leaf->words[leaf->count - 1]) - zset_member_word_tag(leaf->words[0]);
    if (leaf->outliers > 0 || (span < APPROX_SPAN_MIN && leaf->shift > 0))
        rank_tree__refresh(leaf);
}

/* Stores a member in slot `at` with its approximate score (I4). */
static void leaf_put(struct rank_leaf *leaf, unsigned at, struct zset_member *e) {
    uint64_t approx = rank_tree__approx(leaf, e->score);
    leaf->words[at] = zset_member_word(e, approx);
    bool is_outlier = (at == 0 && rank_tree__ordered(e->score) < leaf->base) || approx == RANK_APPROX_MAX;
    if (leaf->count == 1 || (is_outlier && ++leaf->outliers >= OUTLIERS_MIN + leaf->count / 4))
        rank_tree__refresh(leaf);
}

static void leaf_insert(struct rank_leaf *leaf, unsigned at, struct zset_member *e) {
    memmove(leaf->words + at + 1, leaf->words + at, (leaf->count - at) * sizeof(leaf->words[0]));
    leaf->count++;
    leaf_put(leaf, at, e);
}

void rank_tree__fix_first(const struct rank_tree *t, const struct rank_path *path) {
    struct zset_member *first = zset_member_of_word(path->leaf->words[0]);
    for (unsigned level = t->depth; level-- > 0;) {
        struct rank_node *node = path->steps[level].node;
        unsigned at = path->steps[level].at;
        node->firsts[at] = first; /* I2 */
        node->scores[at] = first->score;
        if (at != 0)
            return;
    }
}

/* Where to split a full leaf for an insert at `at`. At the ends of the tree, the old members stay together. */
static unsigned split_point(unsigned count, unsigned at, bool is_leftmost, bool is_rightmost) {
    if (at == count && is_rightmost)
        return count;
    if (at == 0 && is_leftmost)
        return 0;
    return count / 2;
}

/* Moves the words from `from` onward to a new leaf after it. */
static struct rank_leaf *leaf_split(struct rank_tree *t, struct rank_leaf *leaf, unsigned from) {
    struct rank_leaf *right = rank_tree__leaf_new(t);
    cow_note_new(&t->cow, right);
    cow_preserve(&t->cow, leaf->next);
    right->count = (uint16_t)(leaf->count - from);
    memcpy(right->words, leaf->words + from, right->count * sizeof(right->words[0]));
    right->base = leaf->base;
    right->shift = leaf->shift;
    right->outliers = leaf->outliers;
    leaf->count = (uint16_t)from;
    right->prev = leaf; /* I5 */
    right->next = leaf->next;
    leaf->next = right;
    if (right->next != NULL)
        right->next->prev = right;
    else
        t->last = right;
    leaf_refresh_if_coarse(leaf);
    leaf_refresh_if_coarse(right);
    return right;
}

static struct rank_node *node_split(struct rank_tree *t, struct rank_node *node, unsigned from) {
    struct rank_node *right = node_new(t);
    size_t count = node->count - from;
    memcpy(right->children, node->children + from, count * sizeof(node->children[0]));
    memcpy(right->sizes, node->sizes + from, count * sizeof(node->sizes[0]));
    memcpy(right->scores, node->scores + from, count * sizeof(node->scores[0]));
    memcpy(right->firsts, node->firsts + from, count * sizeof(node->firsts[0]));
    right->count = count;
    node->count = from;
    return right;
}

/* A subtree to be linked into an inner node. */
struct child {
    void *ptr;
    uint64_t size;
    struct zset_member *first;
};

static void node_insert(struct rank_node *node, unsigned at, struct child child) {
    size_t tail_count = node->count - at;
    memmove(node->children + at + 1, node->children + at, tail_count * sizeof(node->children[0]));
    memmove(node->sizes + at + 1, node->sizes + at, tail_count * sizeof(node->sizes[0]));
    memmove(node->scores + at + 1, node->scores + at, tail_count * sizeof(node->scores[0]));
    memmove(node->firsts + at + 1, node->firsts + at, tail_count * sizeof(node->firsts[0]));
    node->children[at] = child.ptr;
    node->sizes[at] = child.size;
    node->firsts[at] = child.first;
    node->scores[at] = child.first->score;
    node->count++;
}

static uint64_t node_size(const struct rank_node *node) {
    uint64_t size = 0;
    for (unsigned i = 0; i < node->count; i++)
        size += node->sizes[i];
    return size;
}

/* Makes a root above the old one. */
static void grow_root(struct rank_tree *t, struct child left, struct child right) {
    must(t->depth < RANK_DEPTH_MAX);
    struct rank_node *root = node_new(t);
    node_insert(root, 0, left);
    node_insert(root, 1, right);
    t->root = root;
    t->depth++;
}

/* Links `right` after `left`, the two halves of the child split at `level`. The ancestors' sizes already include the
 * new member. */
static void insert_child(struct rank_tree *t, struct rank_path *path, unsigned level, struct child left,
                         struct child right) {
    for (;; level--) {
        if (level == 0) {
            grow_root(t, left, right);
            return;
        }
        struct rank_node *node = path->steps[level - 1].node;
        unsigned at = path->steps[level - 1].at;
        node->sizes[at] = left.size;
        node->firsts[at] = left.first;
        node->scores[at] = left.first->score;
        if (node->count < RANK_NODE_MAX) {
            node_insert(node, at + 1, right);
            return;
        }
        bool is_rightmost =
            right.ptr == (void *)t->last || right.first == zset_member_of_word(t->last->words[0]);
        bool is_leftmost = left.first == zset_member_of_word(t->first->words[0]);
        unsigned from = is_leftmost ? 1 : split_point(RANK_NODE_MAX, at + 1, false, is_rightmost);
        struct rank_node *next = node_split(t, node, from);
        if (at + 1 <= from && from != RANK_NODE_MAX && !is_leftmost)
            node_insert(node, at + 1, right);
        else
            node_insert(next, at + 1 - from, right);
        left = (struct child){node, node_size(node), node->firsts[0]};
        right = (struct child){next, node_size(next), next->firsts[0]};
    }
}

static void add_at(struct rank_tree *t, struct rank_path *path, struct zset_member *e) {
    struct rank_leaf *leaf = path->leaf;
    unsigned at = path->at;
    cow_preserve(&t->cow, leaf);
    rank_tree__preserve_path(t, path);
    t->count++;
    for (unsigned level = 0; level < t->depth; level++)
        /* NOLINTNEXTLINE(clang-analyzer-core.uninitialized.ArraySubscript): the depth has not changed */
        path->steps[level].node->sizes[path->steps[level].at]++;
    if (LIKELY(leaf->count < RANK_LEAF_MAX)) {
        leaf_insert(leaf, at, e);
        if (at == 0)
            rank_tree__fix_first(t, path);
        return;
    }
    unsigned from = split_point(leaf->count, at, leaf->prev == NULL, leaf->next == NULL);
    struct rank_leaf *right = leaf_split(t, leaf, from);
    if (at <= from && from != RANK_LEAF_MAX)
        leaf_insert(leaf, at, e);
    else
        leaf_insert(right, at - from, e);
    if (at == 0)
        rank_tree__fix_first(t, path);
    insert_child(t, path, t->depth, (struct child){leaf, leaf->count, zset_member_of_word(leaf->words[0])},
                 (struct child){right, right->count, zset_member_of_word(right->words[0])});
}

void rank_tree_add(struct rank_tree *t, struct zset_member *e) {
    must(!isnan(e->score));
    struct rank_probe probe = rank_tree__probe_of(e, RANK_BEFORE_MEMBER);
    struct rank_path path;
    rank_tree__descend(t, &probe, &path);
    rank_tree__find_probe(&path, &probe);
    add_at(t, &path, e);
}

void rank_tree_append(struct rank_tree *t, struct zset_member *e) {
    struct rank_path path;
    void *at = t->root;
    for (unsigned level = 0; level < t->depth; level++) {
        struct rank_node *node = at;
        path.steps[level].node = node;
        path.steps[level].at = (unsigned)node->count - 1;
        at = node->children[node->count - 1];
    }
    path.leaf = at;
    path.at = path.leaf->count;
    add_at(t, &path, e);
}

/* Changes a member's score and moves it before slot `to` of the same leaf. */
static void move_within(const struct rank_tree *t, struct rank_path *path, unsigned to, double score) {
    struct rank_leaf *leaf = path->leaf;
    unsigned from = path->at;
    struct zset_member *e = zset_member_of_word(leaf->words[from]);
    if (to > from) {
        to--;
        memmove(leaf->words + from, leaf->words + from + 1, (to - from) * sizeof(leaf->words[0]));
    } else {
        memmove(leaf->words + to + 1, leaf->words + to, (from - to) * sizeof(leaf->words[0]));
    }
    e->score = score;
    leaf_put(leaf, to, e);
    if (from == 0 || to == 0)
        rank_tree__fix_first(t, path);
}

void rank_tree_rescore(struct rank_tree *t, struct zset_member *e, double score) {
    must(!isnan(score));
    struct rank_probe probes[2] = {rank_tree__probe_of(e, RANK_AFTER_MEMBER),
                                   {.side = RANK_BEFORE_MEMBER, .score = score, .name = zset_member_name(e)}};
    struct rank_path paths[2];
    rank_tree__descend_both(t, probes, paths);
    rank_tree__find_element(&paths[0], e);
    rank_tree__find_probe(&paths[1], &probes[1]);
    cow_preserve(&t->cow, e);
    if (paths[0].leaf == paths[1].leaf) {
        cow_preserve(&t->cow, paths[0].leaf);
        rank_tree__preserve_path(t, &paths[0]);
        move_within(t, &paths[0], paths[1].at, score);
        return;
    }
    bool is_reshaped = rank_tree__remove_at(t, &paths[0], 1);
    e->score = score;
    if (UNLIKELY(is_reshaped))
        rank_tree_add(t, e);
    else
        add_at(t, &paths[1], e);
}
