/* zset_index.h: the large ("skiplist") encoding of sorted sets, with lookup by name, score and rank.
 *
 * The index owns its members (zset_member.h), a tree that orders them (rank_tree.h) and a dict by name (zset_dict.h).
 * Callers may read the tree and dict directly but modify them only through these functions. Names are copied. Scores
 * are never NaN. Not thread-safe. */
#pragma once

#include "core/base/mem.h"
#include "core/ds/rank_tree.h"
#include "core/ds/zset_dict.h"

struct zset_index {
    struct rank_tree tree;
    struct zset_dict index;
    size_t element_bytes; /* the total size of the members' blocks */
};

/* Creates an empty index with the given hash seed. */
struct zset_index *zset_index_new(uint64_t seed);

/* Frees the index and its members. */
void zset_index_free(struct zset_index *r);

/* Frees allocations until the budget ends. Returns true when done; until then no other operation is allowed. */
bool zset_index_free_step(struct zset_index *r, struct budget *budget);

/* Returns a deep copy, which the caller owns. */
struct zset_index *zset_index_dup(const struct zset_index *r);

/* Gives a new index with copies of the members of ranks from .. from + count - 1, which must exist. Returns NULL if
 * there is no memory for a member. */
struct zset_index *zset_index_copy_range(const struct zset_index *r, size_t from, size_t count);

static inline size_t zset_index_count(const struct zset_index *r) {
    return r->tree.count;
}

/* Total allocated bytes. O(1). */
size_t zset_index_bytes(const struct zset_index *r);

/* The member with this name, or NULL. */
struct zset_member *zset_index_find(const struct zset_index *r, struct bytes name);

/* Adds a name that is not present. Returns false, changing nothing, if a long name cannot be allocated. */
bool zset_index_add(struct zset_index *r, struct bytes name, double score) ATTR_MUST_USE;

/* Like zset_index_add, but aborts when out of memory. For copies and encoding conversions. */
void zset_index_must_add(struct zset_index *r, struct bytes name, double score);

/* Changes a member's score. */
void zset_index_rescore(struct zset_index *r, struct zset_member *e, double score);

/* Removes and frees a member. */
void zset_index_remove(struct zset_index *r, struct zset_member *e);

/* Removes and frees ranks from .. from + count - 1. */
void zset_index_remove_range(struct zset_index *r, size_t from, size_t count);

/* Passes blocks to mem_defrag until its budget ends; true when done. Start with a zero cursor; any value is safe.
 * The caller may move the index itself. */
bool zset_index_defrag(struct zset_index *r, uint64_t cursor[2], struct mem_defrag *defrag);

/* Asserts all invariants. */
void zset_index_check(const struct zset_index *r);
