/* rank_tree.c: searching. Adding is in rank_tree_add.c, removing in rank_tree_remove.c.
 *
 * The problem: millions of elements in order of score, then name, with the rank of each, in few bytes and few cache
 * misses.
 *
 * The structure is a B+ tree. Leaves hold the addresses of up to 60 elements and are linked; nodes hold up to 63
 * children with the number of elements below each, and the score and address of the first. 62 of 63 comparisons on
 * the way down read scores that stand together in a node, and look at an element only where scores are equal.
 *
 * In a leaf the scores are not at hand: eight more bytes for each element would be too dear. But an address has 16
 * bits to spare, and they hold the *rough* score: (ordered(score) - base) >> shift, cut off at both ends, where
 * ordered() turns a double into an integer of the same order. Rough scores ascend where scores do. So a binary search
 * over words finds the few elements that have the rough score looked for, usually none or one, and only these are
 * visited. A leaf chooses base and shift so that its ends are 0 and 65535, again whenever too much has been put
 * beyond its ends or halves have lost their precision.
 *
 * I1  Elements are in order: of scores, then of names; no two are equal in both.
 * I2  sizes[i] is the number of elements below child i; firsts[i] the first of them, scores[i] its score.
 * I3  No leaf or node is empty, except the leaf of an empty tree. All leaves have the same depth.
 * I4  The upper 16 bits of a leaf's word are its element's rough score under the leaf's base and shift.
 * I5  Leaves are linked in order; first and last are their ends.
 * I6  bytes is the sum of mem_good_size over leaves and nodes.
 *
 * What is full is split in the middle; at the outer ends of the tree it is left full, and a new leaf begins with the
 * new element alone: elements that come in order, as when a value is loaded, fill leaves to the brim.
 *
 * Why not a skip list: its levels and its spans cost 20 bytes for each element, and each step of a search is a cache
 * miss. Cost: 8 to 12 bytes for each element beyond its block; a search among a million touches three nodes, a leaf,
 * and an element or two. */
#include "core/ds/rank_tree_internal.h"

_Static_assert(sizeof(struct rank_leaf) == 512, "a leaf is a size class of the allocator");
_Static_assert(sizeof(struct rank_node) <= 2048, "a node is one, too");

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

/* True if an element with this score stands before the probe. The element is looked at only where the score does not
 * say. */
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

/* Binary searches without branches: half of those would be guessed wrong. The first gives the number of scores below
 * one, the second that of words below one. */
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

/* The child that the probe leads to: the last whose first element stands before it. */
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

/* One level down from `at`. All that is searched next is asked for at once, so that a binary search does not wait for
 * one line after the other. */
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
    if (probe->side < RANK_BEFORE_NAME) { /* I4: only equal rough scores have to be looked at */
        uint64_t rough = rank_tree__approx(leaf, probe->score);
        low = count_words_below(leaf->words, high, rough << ZSET_MEMBER_ADDRESS_BITS);
        if (low < high && zset_member_word_tag(leaf->words[low]) != rough)
            high = low;
        else if (rough != RANK_APPROX_MAX)
            high = low +
                   count_words_below(leaf->words + low, high - low, (rough + 1) << ZSET_MEMBER_ADDRESS_BITS);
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
    size_t before = path_rank(t, &path); /* while the leaf is coming */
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
