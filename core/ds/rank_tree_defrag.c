/* rank_tree_defrag.c: moves the nodes and members of a rank tree. */
#include "core/ds/rank_tree_internal.h"

/* The pointer to the path's node at `level`, or to its leaf if that is the tree's depth. */
static void **path_ref(struct rank_tree *t, const struct rank_path *path, unsigned level) {
    return level == 0 ? &t->root : &path->steps[level - 1].node->children[path->steps[level - 1].at];
}

/* Moves the leaf, and the inner nodes of which it is the first leaf. */
static void path_defrag(struct rank_tree *t, struct rank_path *path, struct mem_defrag *defrag) {
    struct rank_leaf *leaf = mem_defrag(defrag, path->leaf);
    *path_ref(t, path, t->depth) = path->leaf = leaf;
    *(leaf->prev ? &leaf->prev->next : &t->first) = leaf;
    *(leaf->next ? &leaf->next->prev : &t->last) = leaf;
    for (unsigned level = t->depth; level-- > 0 && path->steps[level].at == 0;)
        *path_ref(t, path, level) = path->steps[level].node = mem_defrag(defrag, path->steps[level].node);
}

size_t rank_tree_defrag_leaf(struct rank_tree *t, size_t rank, struct mem_defrag *defrag,
                             void (*on_moved)(void *ctx, const struct zset_member *from,
                                              struct zset_member *to),
                             void *ctx) {
    struct rank_path path;
    rank_tree__descend_rank(t, rank, &path);
    if (path.at == 0)
        path_defrag(t, &path, defrag);
    do {
        uint64_t *word = &path.leaf->words[path.at];
        struct zset_member *from = zset_member_of_word(*word);
        struct zset_member *to = mem_defrag(defrag, from);
        if (to != from) {
            *word = zset_member_word(to, zset_member_word_tag(*word));
            on_moved(ctx, from, to);
        }
        rank++;
    } while (++path.at < path.leaf->count && defrag->effort_left > 0);
    rank_tree__fix_first(t, &path);
    return rank;
}
