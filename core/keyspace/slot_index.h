/* slot_index.h: for each hash slot, the hash prefixes of its keys (prefix_set.h). Private to core/keyspace. */
#pragma once

#include "core/base/keyhash.h"
#include "core/keyspace/prefix_set.h"
#include "core/keyspace/slot_map.h"

enum { SLOT_INDEX_PENDING_MAX = 32 };

struct slot_change {
    uint32_t prefix;
    uint16_t slot;
    bool is_added;
};

struct slot_index {
    size_t bytes; /* of the index itself, without `slots` */
    unsigned pending_count;
    struct slot_change pending[SLOT_INDEX_PENDING_MAX]; /* not yet applied to `slots` */
    struct slot_set used;                               /* the slots that have keys */
    struct slot_map *slots;                             /* struct prefix_set *; NULL: no keys */
};

struct slot_index *slot_index_new(void);

/* Frees chunks until the budget ends. Returns true when it has freed the index. No other call may follow. */
bool slot_index_free_step(struct slot_index *index, struct budget *budget);

void slot_index_add(struct slot_index *index, unsigned slot, uint32_t prefix);

/* Removes one occurrence, which must exist. */
void slot_index_remove(struct slot_index *index, unsigned slot, uint32_t prefix);

/* Borrows the keys of a slot until the next change; NULL if there are none. */
struct prefix_set *slot_index_keys(struct slot_index *index, unsigned slot);

/* Borrows the set of the slots that have keys, until the next change. */
const struct slot_set *slot_index_used(struct slot_index *index);

/* Passes blocks to mem_defrag until its budget ends; true when done. Start with *cursor = 0; any value is safe.
 * Invalidates borrowed chunks. */
bool slot_index_defrag(struct slot_index *index, uint64_t *cursor, struct mem_defrag *defrag);
