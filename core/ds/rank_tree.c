/* rank_tree.c: searching. See rank_tree_add.c and rank_tree_remove.c for mutations.
 *
 * The tree orders millions of members by score and name, with ranks, using little memory and few cache misses. Linked
 * leaves hold up to 60 member pointers. Inner nodes hold up to 63 children, with each subtree's size, first member and
 * first score. A descent compares the contiguous scores and dereferences a member only on a tie.
 *
 * Storing scores in leaves would cost 8 more bytes per member. Instead, the top 16 bits of each pointer hold an
 * approximate score: (ordered(score) - base) >> shift, clamped, where ordered() maps doubles to integers monotonically.
 * A binary search on these usually leaves at most one member to dereference. base and shift map the leaf's range onto 0
 * .. 65535, and are recomputed after too many outliers or when a split loses precision.
 *
 * I1  Members are strictly ordered by (score, name).
 * I2  sizes[i] is the size of subtree i, firsts[i] its first member and scores[i] that member's score.
 * I3  Only the root leaf may be empty. All leaves are at the same depth.
 * I4  The top 16 bits of a leaf word are the member's approximate score under the leaf's base and shift.
 * I5  Leaves are linked in order from `first` to `last`.
 * I6  bytes is the sum of mem_good_size over all leaves and nodes.
 *
 * Full nodes split in half, except at the ends of the tree, where the new member starts a new leaf. Sorted input, as in
 * an RDB load, therefore fills leaves and inner nodes completely.
 *
 * A skiplist costs 20 bytes per member and a cache miss per step. This tree costs 8 to 12 bytes per member, and a
 * search among a million touches three nodes, a leaf and one or two members. */
#include "core/ds/rank_tree_internal.h"

static_assert(sizeof(struct rank_leaf) == 512, "a leaf is a size class of the allocator");
static_assert(sizeof(struct rank_node) <= 2048, "an inner node fits a size class");

void rank_tree_init(struct rank_tree *t) {
    *t = (struct rank_tree){.depth = 0};
    t->first = t->last = rank_tree__leaf_new(t);
    t->root = t->first;
}

/* ---- searching ---- */

static bool name_is_before(const struct zset_member *e, const struct rank_probe *probe,
                           bool is_equal_before) {
    int order = bytes_compare(zset_member_name(e), probe->name);
    return order < 0 || (order == 0 && is_equal_before);
}

/* True if the member sorts before the probe. Dereferences it only if the score does not decide. */
static inline bool is_before(double score, const struct zset_member *e, const struct rank_probe *probe) {
    switch (probe->side) {
    case RANK_BEFORE_SCORE: return score < probe->score;
    case RANK_AFTER_SCORE: return score <= probe->score;
    case RANK_BEFORE_MEMBER:
        return score < probe->score || (score == probe->score && name_is_before(e, probe, false));
    case RANK_AFTER_MEMBER:
        return score < probe->score || (score == probe->score && name_is_before(e, probe, true));
    case RANK_BEFORE_NAME: return name_is_before(e, probe, false);
    case RANK_AFTER_NAME: return name_is_before(e, probe, true);
    }
    must(false);
}

/* Branchless lower-bound searches, over scores and over leaf words. */
static inline unsigned count_scores_below(const double *scores, unsigned len, double score) {
    unsigned from = 0;
    while (len > 1) {
        unsigned half = len / 2;
        from += half & -(unsigned)(scores[from + half - 1] < score);
        len -= half;
    }
    return from + (len != 0 && scores[from] < score);
}

static inline unsigned count_words_below(const uint64_t *words, unsigned len, uint64_t word) {
    unsigned from = 0;
    while (len > 1) {
        unsigned half = len / 2;
        from += half & -(unsigned)(words[from + half - 1] < word);
        len -= half;
    }
    return from + (len != 0 && words[from] < word);
}

/* The last child whose first member sorts before the probe. */
static inline unsigned node_find(const struct rank_node *node, const struct rank_probe *probe) {
    unsigned low = 1;
    unsigned high = (unsigned)node->count;
    if (LIKELY(probe->side < RANK_BEFORE_NAME)) {
        low += count_scores_below(node->scores + 1, high - 1, probe->score);
        if (LIKELY(low == high || node->scores[low] != probe->score))
            return low - 1;
    }
    while (low < high) {
        unsigned middle = (low + high) / 2;
        if (is_before(node->scores[middle], node->firsts[middle], probe))
            low = middle + 1;
        else
            high = middle;
    }
    return low - 1;
}

/* Descends one level and prefetches the child's whole search array, so that its cache misses overlap. */
static inline void *step_down(void *at, unsigned level, unsigned depth, const struct rank_probe *probe,
                              struct rank_path *path) {
    struct rank_node *node = at;
    unsigned child = node_find(node, probe);
    path->steps[level].node = node;
    path->steps[level].at = child;
    void *next = node->children[child];
    if (level + 1 < depth)
        prefetch_lines(((struct rank_node *)next)->scores, sizeof(node->scores));
    else
        prefetch_lines(next, sizeof(struct rank_leaf));
    return next;
}

void rank_tree__descend(const struct rank_tree *t, const struct rank_probe *probe, struct rank_path *path) {
    void *at = t->root;
    for (unsigned level = 0; level < t->depth; level++)
        at = step_down(at, level, t->depth, probe, path);
    path->leaf = at;
}

void rank_tree__descend_both(const struct rank_tree *t, const struct rank_probe probes[2],
                             struct rank_path paths[2]) {
    void *at[2] = {t->root, t->root};
    for (unsigned level = 0; level < t->depth; level++)
        for (unsigned i = 0; i < 2; i++)
            at[i] = step_down(at[i], level, t->depth, &probes[i], &paths[i]);
    paths[0].leaf = at[0];
    paths[1].leaf = at[1];
}

void rank_tree__find_probe(struct rank_path *path, const struct rank_probe *probe) {
    const struct rank_leaf *leaf = path->leaf;
    unsigned low = 0;
    unsigned high = leaf->count;
    if (probe->side < RANK_BEFORE_NAME) { /* I4: narrow to equal approximate scores */
        uint64_t approx = rank_tree__approx(leaf, probe->score);
        low = count_words_below(leaf->words, high, approx << ZSET_MEMBER_ADDRESS_BITS);
        if (low < high && zset_member_word_tag(leaf->words[low]) != approx)
            high = low;
        else if (approx != RANK_APPROX_MAX)
            high = low +
                   count_words_below(leaf->words + low, high - low, (approx + 1) << ZSET_MEMBER_ADDRESS_BITS);
    }
    while (low < high) {
        unsigned middle = (low + high) / 2;
        const struct zset_member *e = zset_member_of_word(leaf->words[middle]);
        if (is_before(e->score, e, probe))
            low = middle + 1;
        else
            high = middle;
    }
    path->at = low;
}

void rank_tree__find_element(struct rank_path *path, const struct zset_member *e) {
    const struct rank_leaf *leaf = path->leaf;
    uint64_t word = zset_member_word(e, rank_tree__approx(leaf, e->score));
    unsigned at = count_words_below(leaf->words, leaf->count,
                                    word >> ZSET_MEMBER_ADDRESS_BITS << ZSET_MEMBER_ADDRESS_BITS);
    while (at < leaf->count && leaf->words[at] != word)
        at++;
    must(at < leaf->count);
    path->at = at;
}

/* The number of elements before the path's leaf. */
static size_t path_rank(const struct rank_tree *t, const struct rank_path *path) {
    size_t rank = 0;
    for (unsigned level = 0; level < t->depth; level++)
        for (unsigned i = 0; i < path->steps[level].at; i++)
            rank += path->steps[level].node->sizes[i];
    return rank;
}

void rank_tree__descend_rank(const struct rank_tree *t, size_t rank, struct rank_path *path) {
    dcheck(rank < t->count);
    void *at = t->root;
    for (unsigned level = 0; level < t->depth; level++) {
        struct rank_node *node = at;
        unsigned child = 0;
        for (; rank >= node->sizes[child]; child++)
            rank -= node->sizes[child];
        path->steps[level].node = node;
        path->steps[level].at = child;
        at = node->children[child];
    }
    path->leaf = at;
    path->at = (unsigned)rank;
}

size_t rank_tree_find(const struct rank_tree *t, const struct rank_probe *probe) {
    struct rank_path path;
    rank_tree__descend(t, probe, &path);
    size_t before = path_rank(t, &path);
    rank_tree__find_probe(&path, probe);
    return before + path.at;
}

size_t rank_tree_rank(const struct rank_tree *t, const struct zset_member *e) {
    struct rank_probe probe = rank_tree__probe_of(e, RANK_AFTER_MEMBER);
    struct rank_path path;
    rank_tree__descend(t, &probe, &path);
    size_t before = path_rank(t, &path); /* overlaps with the leaf prefetch */
    rank_tree__find_element(&path, e);
    return before + path.at;
}

struct rank_cursor rank_tree_at(const struct rank_tree *t, size_t rank) {
    if (rank >= t->count)
        return (struct rank_cursor){NULL, 0};
    struct rank_path path;
    rank_tree__descend_rank(t, rank, &path);
    return (struct rank_cursor){path.leaf, path.at};
}

const struct zset_member *rank_cursor_read_back(struct rank_cursor *c, const struct cow *cow) {
    while (c->leaf != NULL) {
        const struct rank_leaf *leaf = cow_read(cow, c->leaf);
        if (c->at < leaf->count) {
            unsigned i = leaf->count - ++c->at;
            if (i >= RANK_PREFETCH_DISTANCE)
                prefetch_line(zset_member_of_word(leaf->words[i - RANK_PREFETCH_DISTANCE]));
            return cow_read(cow, zset_member_of_word(leaf->words[i]));
        }
        *c = (struct rank_cursor){leaf->prev, 0};
    }
    return NULL;
}
