/* hashtable.h: a hash table of objects that bring their own links, and that grows without a pause.
 *
 * An object embeds a struct hashtable_node and fills in its hash; CONTAINER_OF gets the object back. The table never
 * looks at keys: a search walks the nodes with the same hash, and the caller compares.
 *
 *     for (struct hashtable_node *n = hashtable_find(&table, hash); n; n = hashtable_find_next(n))
 *         if (is_wanted(CONTAINER_OF(n, struct thing, node))) ...
 *
 * Owner: one thread. The objects are the caller's. An addition or removal moves the nodes of at most two chains,
 * however many there are. Memory: one pointer per object, and 16 pointers once something was added. */
#pragma once

#include "core/base/attr.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { HASHTABLE_SEGMENTS = 40 };

struct hashtable_node {
    struct hashtable_node *next; /* of the same chain */
    uint64_t hash;
};

struct hashtable {
    size_t count;
    size_t bucket_count;
    struct hashtable_node **segments[HASHTABLE_SEGMENTS];
};

void hashtable_init(struct hashtable *table);

/* Frees the table; what is in it must have been removed, or is forgotten. */
void hashtable_deinit(struct hashtable *table);

/* The first node with this hash, or NULL; hashtable_find_next gives the others. */
struct hashtable_node *hashtable_find(const struct hashtable *table, uint64_t hash);
struct hashtable_node *hashtable_find_next(const struct hashtable_node *node);

/* Adds the node, whose hash is set. */
void hashtable_add(struct hashtable *table, struct hashtable_node *node);

/* Removes a node that is in the table. */
void hashtable_remove(struct hashtable *table, struct hashtable_node *node);

/* Removes every node for which `take` returns true; `take` may free that node but must not use the table. O(n). */
void hashtable_remove_if(struct hashtable *table, bool (*take)(void *ctx, struct hashtable_node *node),
                         void *ctx);

/* Iterates in no particular order; NULL at the end. Do not add or remove nodes meanwhile. A node is not read again
 * once hashtable_next has been called on it, so the last pass before hashtable_deinit may free it. */
struct hashtable_node *hashtable_first(const struct hashtable *table);
struct hashtable_node *hashtable_next(const struct hashtable *table, const struct hashtable_node *node);

/* The chain with this number, 0 .. bucket_count - 1, for walks over everything; `next` leads on. */
struct hashtable_node *hashtable_bucket(const struct hashtable *table, size_t bucket);

/* Verifies the structure; must() on damage. */
void hashtable_check(const struct hashtable *table);
