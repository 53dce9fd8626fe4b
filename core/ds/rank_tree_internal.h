/* rank_tree_internal.h: declarations shared by rank_tree*.c. */
#pragma once

#include "core/base/min_max.h"
#include "core/ds/rank_tree.h"

enum {
    RANK_APPROX_BITS = 64 - ZSET_MEMBER_ADDRESS_BITS,
    RANK_APPROX_MAX = (1 << RANK_APPROX_BITS) - 1,
};

/* An inner node. Its children are all leaves or all inner nodes. */
struct rank_node {
    uint64_t count;
    void *children[RANK_NODE_MAX];
    uint64_t sizes[RANK_NODE_MAX];             /* the number of members below each child */
    double scores[RANK_NODE_MAX];              /* the score of the first member below each child */
    struct zset_member *firsts[RANK_NODE_MAX]; /* the first member below each child */
};

/* A root-to-leaf path: the node and child index at each level. */
struct rank_path {
    struct {
        struct rank_node *node;
        unsigned at;
    } steps[RANK_DEPTH_MAX];
    struct rank_leaf *leaf;
    unsigned at;
};

/* Saves the inner nodes of a path in the tree's undo buffer, if it has one. Call it before changing them. */
static inline void rank_tree__preserve_path(const struct rank_tree *t, const struct rank_path *path) {
    for (unsigned level = 0; cow_undo_buffer(&t->cow) != NULL && level < t->depth; level++)
        /* NOLINTNEXTLINE(clang-analyzer-core.CallAndMessage): a path has a step for each level */
        undo_buffer_preserve(cow_undo_buffer(&t->cow), path->steps[level].node);
}

/* Maps a score to an integer, preserving order; -0 equals 0. */
static inline uint64_t rank_tree__ordered(double score) {
    double plain = score + 0.0;
    uint64_t bits;
    memcpy(&bits, &plain, sizeof(bits));
    return bits >> 63 ? ~bits : bits | (uint64_t)1 << 63;
}

/* The 16-bit approximation of `score` within the leaf's range. */
static inline uint64_t rank_tree__approx(const struct rank_leaf *leaf, double score) {
    uint64_t ordered = rank_tree__ordered(score);
    if (ordered <= leaf->base)
        return 0;
    uint64_t approx = (ordered - leaf->base) >> leaf->shift;
    return MIN_OF(approx, RANK_APPROX_MAX);
}

/* Recomputes base, shift and the approximate scores from the leaf's members. */
void rank_tree__refresh(struct rank_leaf *leaf);

struct rank_leaf *rank_tree__leaf_new(struct rank_tree *t);

/* Descends to the probe's leaf and prefetches it. Does not set path->at. */
void rank_tree__descend(const struct rank_tree *t, const struct rank_probe *probe, struct rank_path *path);

/* Descends for two probes in lockstep, overlapping their cache misses. */
void rank_tree__descend_both(const struct rank_tree *t, const struct rank_probe probes[2],
                             struct rank_path paths[2]);

/* Sets path->at to the position of the probe in the leaf; it may be the leaf's count. */
void rank_tree__find_probe(struct rank_path *path, const struct rank_probe *probe);

/* Sets path->at to the position of an element that is in the leaf. */
void rank_tree__find_element(struct rank_path *path, const struct zset_member *e);

/* Descends to the member at `rank`, which must be in range. */
void rank_tree__descend_rank(const struct rank_tree *t, size_t rank, struct rank_path *path);

/* Updates the ancestors after the leaf's first member changed. */
void rank_tree__fix_first(const struct rank_tree *t, const struct rank_path *path);

/* Removes `count` members at path->at. Returns true if nodes were merged or freed, which invalidates other paths. */
bool rank_tree__remove_at(struct rank_tree *t, struct rank_path *path, unsigned count);

static inline struct rank_probe rank_tree__probe_of(const struct zset_member *e, enum rank_side side) {
    return (struct rank_probe){.side = side, .score = e->score, .name = zset_member_name(e)};
}
