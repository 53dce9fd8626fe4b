/* rank_tree.h: an order-statistic B+ tree of sorted set members; it replaces Redis's skiplist.
 *
 * A member's rank is the number of members before it. Lookups by score, name or rank are O(log n). The tree owns its
 * nodes but not the members (zset_member.h). Any mutation invalidates cursors. Not thread-safe.
 *
 * A probe describes a boundary between members. rank_tree_find turns it into a rank, so any range query is two
 * probes. */
#pragma once

#include "core/base/mem.h"
#include "core/ds/cow.h"
#include "core/ds/zset_member.h"

enum {
    RANK_LEAF_MAX = 60,
    RANK_NODE_MAX = 63,
    RANK_DEPTH_MAX = 12,        /* maximum levels of inner nodes */
    RANK_PREFETCH_DISTANCE = 6, /* members that a cursor prefetches */
};

enum rank_side {
    RANK_BEFORE_SCORE,  /* before all elements with this score */
    RANK_AFTER_SCORE,   /* after all elements with this score */
    RANK_BEFORE_MEMBER, /* before the element with this score and name, or where it would be */
    RANK_AFTER_MEMBER,  /* after the element with this score and name */
    RANK_BEFORE_NAME,   /* before the name, ignoring scores (BYLEX) */
    RANK_AFTER_NAME,    /* after the name, ignoring scores */
};

struct rank_probe {
    enum rank_side side;
    double score;
    struct bytes name;
};

/* 512 bytes. Each word is a member's address with a 16-bit approximate score in the upper bits. */
struct rank_leaf {
    struct rank_leaf *prev;
    struct rank_leaf *next;
    uint64_t base; /* lower bound for approximate scores; see rank_tree.c */
    uint16_t count;
    uint8_t shift;
    uint8_t outliers; /* inserts outside the score range since base and shift were set */
    uint64_t words[RANK_LEAF_MAX];
};

struct rank_node;

struct rank_tree {
    void *root; /* a leaf where depth is 0, else a node */
    struct rank_leaf *first;
    struct rank_leaf *last;
    size_t count;
    size_t bytes;   /* the total size of the leaves and inner nodes */
    unsigned depth; /* levels of nodes above the leaves */
    /* The copy-on-write slot (cow.h); a snapshot needs only members and leaves, but an undo buffer also saves the inner
     * nodes. */
    struct cow *cow;
};

struct rank_cursor {
    const struct rank_leaf *leaf; /* NULL past either end */
    unsigned at;
};

void rank_tree_init(struct rank_tree *t);

/* ---- reading ---- */

/* The number of elements before the probe. */
size_t rank_tree_find(const struct rank_tree *t, const struct rank_probe *probe);

/* The rank of an element that is present. */
size_t rank_tree_rank(const struct rank_tree *t, const struct zset_member *e);

/* A cursor at `rank`; past the end if it is out of range. */
struct rank_cursor rank_tree_at(const struct rank_tree *t, size_t rank);

/* The element under the cursor, or NULL. */
static inline struct zset_member *rank_cursor_get(const struct rank_cursor *c) {
    return c->leaf == NULL ? NULL : zset_member_of_word(c->leaf->words[c->at]);
}

/* Prefetches the first members of an iteration so that their cache misses overlap. */
static inline void rank_cursor_prefetch(const struct rank_cursor *c, bool is_backward) {
    if (c->leaf == NULL)
        return;
    unsigned from = !is_backward                     ? c->at
                    : c->at < RANK_PREFETCH_DISTANCE ? 0
                                                     : c->at - RANK_PREFETCH_DISTANCE;
    for (unsigned i = from; i <= from + RANK_PREFETCH_DISTANCE && i < c->leaf->count; i++)
        prefetch_line(zset_member_of_word(c->leaf->words[i]));
}

/* Advances the cursor and prefetches ahead. */
static inline void rank_cursor_next(struct rank_cursor *c) {
    if (LIKELY(c->at + 1 < c->leaf->count)) {
        c->at++;
        if (c->at + RANK_PREFETCH_DISTANCE < c->leaf->count)
            prefetch_line(zset_member_of_word(c->leaf->words[c->at + RANK_PREFETCH_DISTANCE]));
    } else {
        c->leaf = c->leaf->next;
        c->at = 0;
    }
}

static inline void rank_cursor_prev(struct rank_cursor *c) {
    if (LIKELY(c->at > 0)) {
        c->at--;
        if (c->at >= RANK_PREFETCH_DISTANCE)
            prefetch_line(zset_member_of_word(c->leaf->words[c->at - RANK_PREFETCH_DISTANCE]));
    } else {
        c->leaf = c->leaf->prev;
        c->at = c->leaf == NULL ? 0 : c->leaf->count - 1u;
    }
}

/* Reads a tree backwards, as it was when it was frozen for a snapshot (cow.h). Returns the next member, or NULL at the
 * end. Start with the cursor {last leaf, 0}: for this function, `at` counts from the end of the leaf. */
const struct zset_member *rank_cursor_read_back(struct rank_cursor *c, const struct cow *cow);

/* ---- modifying ---- */

/* Adds a member that is not present. */
void rank_tree_add(struct rank_tree *t, struct zset_member *e);

/* Adds a member that sorts after all others, without comparing. */
void rank_tree_append(struct rank_tree *t, struct zset_member *e);

/* Removes a member, which must be present, without freeing it. */
void rank_tree_remove(struct rank_tree *t, const struct zset_member *e);

/* Changes the score of a member in the tree and repositions it. */
void rank_tree_rescore(struct rank_tree *t, struct zset_member *e, double score);

/* Removes ranks from .. from + count - 1, passing each member to `drop`. */
void rank_tree_remove_range(struct rank_tree *t, size_t from, size_t count,
                            void (*drop)(void *ctx, struct zset_member *e), void *ctx);

/* Frees members and their nodes until the budget ends. Returns true when done; until then no other operation is
 * allowed. */
bool rank_tree_free_step(struct rank_tree *t, struct budget *budget);

/* Defragments the members from `rank`, which must be in range, to the end of their leaf, or until the budget ends. If
 * `rank` is the first of its leaf, it also defragments the leaf and the inner nodes that start there. Calls `on_moved`
 * for each member that has moved; `from` is already freed by then. Returns the next rank. */
size_t rank_tree_defrag_leaf(struct rank_tree *t, size_t rank, struct mem_defrag *defrag,
                             void (*on_moved)(void *ctx, const struct zset_member *from,
                                              struct zset_member *to),
                             void *ctx);

/* Asserts all invariants. */
void rank_tree_check(const struct rank_tree *t);
