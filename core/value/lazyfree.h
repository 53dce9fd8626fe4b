/* lazyfree.h: incremental freeing of large values.
 *
 * Freeing a set of ten million members takes about a second, too long to block clients. Deleted entries are passed to
 * the shard's lazy free list: small ones are freed immediately, and large ones in steps by the shard's background work.
 * Unlike Redis, no separate thread is involved.
 *
 * The list owns its entries. A zeroed struct is an empty list. Thread: the owning shard. */
#pragma once

#include "core/base/budget.h"
#include "core/base/dynarray.h"
#include "core/value/entry.h"

enum { LAZYFREE_THRESHOLD = 64 }; /* entries with at most this free effort are freed immediately */

struct lazyfree_item {
    struct entry *entry;
    size_t bytes; /* entry_bytes when it was queued */
};

struct lazyfree {
    struct DYNARRAY(struct lazyfree_item) queued;
    size_t bytes; /* the sum of `bytes` over `queued` */
};

/* Frees all queued entries now. */
void lazyfree_deinit(struct lazyfree *list);

/* Takes ownership of e (may be NULL). If `list` is NULL, frees e immediately regardless of size. */
void lazyfree_put(struct lazyfree *list, struct entry *e);

/* Frees queued entries until the budget ends. Returns true when the list is empty. */
bool lazyfree_step(struct lazyfree *list, struct budget *budget);
