/* zset_index.c: keeps the rank tree and the dict in sync.
 *
 * I1  The tree and the dict hold the same members.
 * I2  element_bytes is the sum of zset_member_bytes over them.
 *
 * Both point to the same allocation. A member costs 8 bytes for the score, its name plus a length byte, about 10 bytes
 * in the dict and 8 to 12 in the tree. */
#include "core/ds/zset_index.h"

struct zset_index *zset_index_new(uint64_t seed) {
    struct zset_index *r = mem_alloc(sizeof(*r));
    rank_tree_init(&r->tree);
    zset_dict_init(&r->index, seed);
    r->element_bytes = 0;
    return r;
}

void zset_index_free(struct zset_index *r) {
    while (!zset_index_free_step(r, BUDGET_UNLIMITED))
        continue;
}

bool zset_index_free_step(struct zset_index *r, struct budget *budget) {
    if (cow_abandon(&r->tree.cow))
        return true;
    if (!rank_tree_free_step(&r->tree, budget))
        return false;
    if (r->index.directory != NULL && !zset_dict_free_step(&r->index, budget))
        return false;
    mem_free(r);
    return true;
}

static struct zset_index *copy_range(const struct zset_index *r, size_t from, size_t count,
                                     bool must_succeed) {
    struct zset_index *copy = zset_index_new(r->index.seed);
    zset_dict_reserve(&copy->index, count);
    for (struct rank_cursor c = rank_tree_at(&r->tree, from); count > 0; count--, rank_cursor_next(&c)) {
        const struct zset_member *source = rank_cursor_get(&c);
        struct bytes name = zset_member_name(source);
        struct zset_member *e = zset_member_new(name, source->score, must_succeed);
        if (UNLIKELY(e == NULL)) {
            zset_index_free(copy);
            return NULL;
        }
        zset_dict_add(&copy->index, e, zset_dict_hash(&copy->index, name));
        rank_tree_append(&copy->tree, e);
        copy->element_bytes += zset_member_block_bytes(name.len); /* I2 */
    }
    return copy;
}

struct zset_index *zset_index_copy_range(const struct zset_index *r, size_t from, size_t count) {
    return copy_range(r, from, count, false);
}

struct zset_index *zset_index_dup(const struct zset_index *r) {
    return copy_range(r, 0, r->tree.count, true);
}

size_t zset_index_bytes(const struct zset_index *r) {
    return mem_good_size(sizeof(*r)) + r->element_bytes + r->tree.bytes + r->index.bytes;
}

struct zset_member *zset_index_find(const struct zset_index *r, struct bytes name) {
    return zset_dict_find(&r->index, name, zset_dict_hash(&r->index, name));
}

/* Inserts a member with a new name, taking ownership. */
static void insert_member(struct zset_index *r, struct zset_member *e) {
    struct bytes name = zset_member_name(e);
    cow_note_new(&r->tree.cow, e);
    r->index.undo = cow_undo_buffer(&r->tree.cow);
    zset_dict_add(&r->index, e, zset_dict_hash(&r->index, name));
    r->index.undo = NULL;
    rank_tree_add(&r->tree, e);
    r->element_bytes += zset_member_block_bytes(name.len); /* I2 */
}

bool zset_index_add(struct zset_index *r, struct bytes name, double score) {
    struct zset_member *e = zset_member_new(name, score, false);
    if (UNLIKELY(e == NULL))
        return false;
    insert_member(r, e);
    return true;
}

void zset_index_must_add(struct zset_index *r, struct bytes name, double score) {
    insert_member(r, zset_member_new(name, score, true));
}

void zset_index_rescore(struct zset_index *r, struct zset_member *e, double score) {
    rank_tree_rescore(&r->tree, e, score);
}

/* Removes a member from the dict and frees it. It has already left the tree. */
static void free_member(void *ctx, struct zset_member *e) {
    struct zset_index *r = ctx;
    struct bytes name = zset_member_name(e);
    r->index.undo = cow_undo_buffer(&r->tree.cow);
    zset_dict_remove(&r->index, e, zset_dict_hash(&r->index, name));
    r->index.undo = NULL;
    r->element_bytes -= zset_member_block_bytes(name.len);
    cow_free(&r->tree.cow, e);
}

void zset_index_remove(struct zset_index *r, struct zset_member *e) {
    rank_tree_remove(&r->tree, e);
    free_member(r, e);
}

void zset_index_remove_range(struct zset_index *r, size_t from, size_t count) {
    rank_tree_remove_range(&r->tree, from, count, free_member, r);
}

static void on_member_moved(void *ctx, const struct zset_member *from, struct zset_member *to) {
    zset_dict_replace(ctx, from, to);
}

bool zset_index_defrag(struct zset_index *r, uint64_t cursor[2], struct mem_defrag *defrag) {
    while (cursor[0] < r->tree.count && budget_has_left(defrag->budget))
        cursor[0] = rank_tree_defrag_leaf(&r->tree, cursor[0], defrag, on_member_moved, &r->index);
    return cursor[0] >= r->tree.count && zset_dict_defrag(&r->index, &cursor[1], defrag);
}

void zset_index_check(const struct zset_index *r) {
    rank_tree_check(&r->tree);
    zset_dict_check(&r->index);
    must(r->tree.count == r->index.count); /* I1 */
    size_t bytes = 0;
    for (struct rank_cursor c = rank_tree_at(&r->tree, 0); c.leaf != NULL; rank_cursor_next(&c)) {
        const struct zset_member *e = rank_cursor_get(&c);
        must(zset_index_find(r, zset_member_name(e)) == e); /* I1 */
        bytes += zset_member_bytes(e);
    }
    must(bytes == r->element_bytes); /* I2 */
}
