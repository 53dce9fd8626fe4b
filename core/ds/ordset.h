/* ordset.h: an ordered set (B+ tree) of small fixed-size items. Streams use it where Redis uses a radix tree: for nodes
 * by ID, pending entries lists, and groups and consumers by name. Vector sets keep their names in one.
 *
 * An item has `item_bytes` bytes and starts with a unique key of `key_bytes`. By default keys compare as stream IDs:
 * two native 64-bit integers, most significant first. With a custom comparator, the key is a pointer to an object that
 * has a name.
 *
 * Any insert or removal invalidates iterators and item pointers. Items may be modified in place, except for the key.
 *
 * The set owns its nodes but not what items point to. Allocations are accounted in *bytes, which several sets may
 * share. Operations are O(log n) and an iterator step is O(1). Not thread-safe. */
#pragma once

#include "core/base/attr.h"
#include "core/base/mem.h"
#include "core/ds/cow.h"

#include <stdint.h>

enum {
    ORDSET_HEIGHT_MAX = 20, /* more levels than can fit in memory */
    ORDSET_NODE_ITEMS = 32, /* inner node fan-out; a full leaf has at least this many items */
    ORDSET_ITEM_BYTES_MAX = 64,
};

/* The default key layout. Any item that starts with two 64-bit integers is compatible. */
struct ordset_id {
    uint64_t high;
    uint64_t low;
};

struct ordset_type {
    uint16_t item_bytes;
    uint16_t key_bytes; /* size of the key at the start of each item */
    /* NULL if keys are struct ordset_id. Otherwise `key` is the address of a stored pointer, and this returns <0, 0 or
     * >0 as *wanted sorts before, equal to or after that pointer's target. */
    int (*compare)(const void *wanted, const void *key);
    /* Compares two stored keys, for ordset_check. It may be NULL if each object starts with its name, in the form that
     * `compare` expects for `wanted`. */
    int (*compare_keys)(const void *a, const void *b);
};

struct ordset_node;

/* All fields except `count` and `bytes` are private. */
struct ordset {
    const struct ordset_type *type; /* borrowed, constant */
    struct ordset_node *root;       /* NULL while empty */
    size_t count;
    size_t *bytes;     /* borrowed memory counter */
    struct cow **cow;  /* the owner's copy-on-write slot, or NULL; see ordset_use_cow */
    uint16_t leaf_max; /* items per full leaf, rounded up to fill the size class */
    uint8_t height;    /* levels; 0 while empty */
};

struct ordset_iter {
    const struct ordset *set;
    struct ordset_node *nodes[ORDSET_HEIGHT_MAX]; /* [0] is the leaf */
    uint16_t at[ORDSET_HEIGHT_MAX];
    bool is_valid; /* positioned on an item */
};

/* Initialises an empty set. Borrows both pointers for its lifetime. */
void ordset_init(struct ordset *set, const struct ordset_type *type, size_t *bytes);

/* Frees up to `leaves_max` leaves from the end; true when the set is empty. Free what the items point to first. */
bool ordset_clear_step(struct ordset *set, size_t leaves_max);

/* ---- reading ---- */

/* The item with this key, or NULL. */
void *ordset_find(const struct ordset *set, const void *wanted);

/* The smallest and the greatest item, or NULL. */
void *ordset_first(const struct ordset *set);
void *ordset_last(const struct ordset *set);

/* Positions the iterator on the first item >= `wanted`, the last item <= `wanted`, the first item or the last item.
 * Returns the item, or NULL (invalidating the iterator) if there is none. */
void *ordset_seek_ge(const struct ordset *set, const void *wanted, struct ordset_iter *iter_out);
void *ordset_seek_le(const struct ordset *set, const void *wanted, struct ordset_iter *iter_out);
void *ordset_seek_first(const struct ordset *set, struct ordset_iter *iter_out);
void *ordset_seek_last(const struct ordset *set, struct ordset_iter *iter_out);

/* Advances a valid iterator. Returns the item, or NULL (invalidating the iterator) at the end. */
void *ordset_next(struct ordset_iter *iter);
void *ordset_prev(struct ordset_iter *iter);

/* The current item of a valid iterator. */
void *ordset_item(const struct ordset_iter *iter);

/* ---- modifying ---- */

/* Copies `item` into the set and returns the copy. Its key, `wanted`, must not be present. */
void *ordset_add(struct ordset *set, const void *wanted, const void *item);

/* Removes the item with this key and copies it to item_out (may be NULL); false when there is none. */
bool ordset_remove(struct ordset *set, const void *wanted, void *item_out);

/* Removes the greatest item, the cheapest one to remove; false when the set is empty. */
bool ordset_pop_last(struct ordset *set, void *item_out);

/* Passes blocks to mem_defrag until its budget ends; true when done. Start with *cursor = 0; any value is safe.
 * `visit` (may be NULL) gets each item and may move the object that its key points to. If it returns false, the next
 * call resumes at that item. */
bool ordset_defrag(struct ordset *set, uint64_t *cursor, struct mem_defrag *defrag,
                   bool (*visit)(void *ctx, void *item), void *ctx);

/* ---- snapshots ---- */

/* Makes the set report the changes to its nodes through the copy-on-write slot `slot` (cow.h). The block that contains
 * the struct ordset is not covered: the set's owner must call cow_preserve for it. */
static inline void ordset_use_cow(struct ordset *set, struct cow **slot) {
    set->cow = slot;
}

/* Call before modifying the item with this key in place. */
void ordset_preserve_item(struct ordset *set, const void *wanted);

/* Reads a set in ascending order: as it was when it was frozen for a snapshot or, if `cow` is NULL, as it is now. */
struct ordset_reader {
    const struct cow *cow;
    const struct ordset_node *nodes[ORDSET_HEIGHT_MAX];
    uint16_t at[ORDSET_HEIGHT_MAX];
    uint16_t item_bytes;
    uint8_t height; /* 0 at the end */
};

void ordset_reader_begin(struct ordset_reader *reader, const struct ordset *set, const struct cow *cow);

/* The current item, valid until cow_unlock; NULL at the end. */
const void *ordset_reader_item(const struct ordset_reader *reader);
void ordset_reader_next(struct ordset_reader *reader);

/* ---- inspection ---- */

/* Asserts all invariants. Returns the bytes of all nodes. */
size_t ordset_check(const struct ordset *set);
