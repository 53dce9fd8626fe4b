/* lazyfree.h: entries that are to be freed, little by little.
 *
 * Freeing a set of ten million elements takes a second, and nobody shall wait for it. Whoever removes an entry from the
 * data puts it in the bin of its shard: a small one is freed at once, a large one waits until the shard's background
 * work takes it apart in steps.
 *
 * The bin owns what is in it. Thread: the shard's. */
#pragma once

#include "core/value/entry.h"

enum { LAZYFREE_THRESHOLD = 64 }; /* pieces up to which an entry is freed at once */

struct lazyfree_item {
    struct entry *entry;
    size_t bytes; /* accounted when it came */
};

struct lazyfree {
    struct lazyfree_item *items;
    size_t count;
    size_t cap;
    size_t bytes; /* the sum over the items */
};

/* A zeroed bin is an empty one. Frees everything now. */
void lazyfree_deinit(struct lazyfree *bin);

/* Takes e; NULL is allowed. A bin of NULL frees at once, whatever the size. */
void lazyfree_put(struct lazyfree *bin, struct entry *e);

/* Frees about `pieces_max` pieces; true when the bin is empty. */
bool lazyfree_step(struct lazyfree *bin, size_t pieces_max);
