/* zset_index.h: names with scores, found by name, by score and by rank: what a large sorted set is.
 *
 * A ranking owns its elements (zset_member.h), a tree of them in order (rank_tree.h) and an index by name
 * (zset_dict.h). Read the tree and the index as you like; change them through the functions below only. Thread: the
 * owner's. Scores are never NaN. */
#pragma once

#include "core/ds/rank_tree.h"
#include "core/ds/zset_dict.h"

struct zset_index {
    struct rank_tree tree;
    struct zset_dict index;
    size_t element_bytes; /* of the elements' blocks */
};

/* Gives an empty ranking; `seed` is that of its hashes. */
struct zset_index *zset_index_new(uint64_t seed);

/* Takes it, and its elements. */
void zset_index_free(struct zset_index *r);

/* Frees about `pieces_max` pieces; true when all of it is gone. Nothing else may be done with it in between. */
bool zset_index_free_step(struct zset_index *r, size_t pieces_max);

/* Gives a deep copy. */
struct zset_index *zset_index_dup(const struct zset_index *r);

static inline size_t zset_index_count(const struct zset_index *r) {
    return r->tree.count;
}

/* Bytes it occupies, all in. O(1). */
size_t zset_index_bytes(const struct zset_index *r);

/* The element, or NULL. */
struct zset_member *zset_index_find(const struct zset_index *r, struct bytes name);

/* Adds a name that is not there. False: no memory for a long name, nothing changed. */
bool zset_index_add(struct zset_index *r, struct bytes name, double score) ATTR_MUST_USE;

/* The same for a name that the server has already, in a set that is copied or changes its form. Cannot fail. */
void zset_index_must_add(struct zset_index *r, struct bytes name, double score);

/* Gives an element of this ranking another score. */
void zset_index_rescore(struct zset_index *r, struct zset_member *e, double score);

/* Takes an element of this ranking. */
void zset_index_remove(struct zset_index *r, struct zset_member *e);

/* Takes the elements of ranks from .. from + count - 1. */
void zset_index_remove_range(struct zset_index *r, size_t from, size_t count);

/* Verifies every invariant; a bug if one is broken. */
void zset_index_check(const struct zset_index *r);
void zset_index_dump(const struct zset_index *r);
