/* hashtable.h: an intrusive chained hash table that resizes incrementally.
 *
 * An object embeds a struct hashtable_node and sets its hash. The table knows nothing about keys: a lookup returns the
 * nodes with a given hash, and the caller compares the keys.
 *
 *     for (struct hashtable_node *n = hashtable_find(&table, hash); n; n = hashtable_find_next(n))
 *         if (is_wanted(CONTAINER_OF(n, struct thing, node))) ...
 *
 * The caller owns the objects. A zeroed table is empty. Adding or removing a node rehashes at most two buckets. Memory:
 * one bucket pointer per object, at least 16 after the first insert. Not thread-safe. */
#pragma once

#include "core/base/attr.h"

#include <stddef.h>
#include <stdint.h>

struct mem_defrag;

struct hashtable_node {
    struct hashtable_node *next; /* in the same bucket */
    uint64_t hash;
};

struct hashtable {
    size_t count;
    size_t bucket_count;
    struct hashtable_node **first; /* the first chunk of buckets */
    struct hashtable_node **
        *later; /* the other chunks; NULL in a small table, of which each shard has many */
};

void hashtable_init(struct hashtable *table);

/* Frees the buckets, but not the objects. The table is empty and usable afterwards. */
void hashtable_deinit(struct hashtable *table);

/* The first node with this hash, or NULL; hashtable_find_next returns the others. */
struct hashtable_node *hashtable_find(const struct hashtable *table, uint64_t hash);
struct hashtable_node *hashtable_find_next(const struct hashtable_node *node);

/* Adds a node. Set node->hash first; duplicate hashes are allowed. */
void hashtable_add(struct hashtable *table, struct hashtable_node *node);

/* Removes a node that is in the table. */
void hashtable_remove(struct hashtable *table, struct hashtable_node *node);

/* Removes every node for which `take` returns true. `take` may free that node, but must not use the table. O(n). */
void hashtable_remove_if(struct hashtable *table, bool (*take)(void *ctx, struct hashtable_node *node),
                         void *ctx);

/* Iterates in no particular order; NULL at the end. Do not add or remove nodes meanwhile. A node is not read again
 * once hashtable_next has been called on it, so the last pass before hashtable_deinit may free it. */
struct hashtable_node *hashtable_first(const struct hashtable *table);
struct hashtable_node *hashtable_next(const struct hashtable *table, const struct hashtable_node *node);

/* The first node in `bucket` (0 .. bucket_count - 1), or NULL. Follow `next` for the rest. */
struct hashtable_node *hashtable_bucket(const struct hashtable *table, size_t bucket);

/* Call when the object of a node has been moved. `old_address` is where the node was. */
void hashtable_note_moved(struct hashtable *table, uintptr_t old_address, struct hashtable_node *node);

/* Passes the arrays of buckets to mem_defrag. */
void hashtable_defrag(struct hashtable *table, struct mem_defrag *defrag);

/* The bytes allocated for buckets. */
size_t hashtable_bytes(const struct hashtable *table);

/* Asserts all invariants. */
void hashtable_check(const struct hashtable *table);
