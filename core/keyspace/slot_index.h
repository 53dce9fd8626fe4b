/* slot_index.h: for each hash slot, the multiset of its keys' hash prefixes. Private to core/keyspace.
 *
 * A prefix is the top 32 bits of a hash, enough to find the key in the table. The index holds no entry pointers, so it
 * changes only when a key is created or deleted. It takes about 5 bytes per key. */
#pragma once

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/keyspace/slot_map.h"

/* The prefixes in one aligned range, unordered. */
struct slot_chunk {
    uint32_t *prefixes;
    uint32_t count;
    uint32_t cap;
};

/* The keys of one slot. */
struct slot_keys {
    size_t count;
    uint32_t chunk_count;
    uint32_t lower_bound; /* no prefix of the slot is lower */
    struct slot_chunk chunks[];
};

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
    struct slot_map *slots;                             /* struct slot_keys *; NULL: no keys */
};

static inline uint32_t slot_index_prefix(uint64_t hash) {
    return (uint32_t)(hash >> 32);
}

struct slot_index *slot_index_new(void);

/* Frees chunks until the budget ends. Returns true when it has freed the index. No other call may follow. */
bool slot_index_free_step(struct slot_index *index, struct budget *budget);

void slot_index_add(struct slot_index *index, unsigned slot, uint32_t prefix);

/* Removes one occurrence, which must exist. */
void slot_index_remove(struct slot_index *index, unsigned slot, uint32_t prefix);

/* Borrows the keys of a slot until the next change; NULL if there are none. */
struct slot_keys *slot_index_keys(struct slot_index *index, unsigned slot);

/* Borrows the set of the slots that have keys, until the next change. */
const struct slot_set *slot_index_used(struct slot_index *index);

/* Borrows the chunk whose range contains `prefix`, and outputs the exclusive end of that range. */
const struct slot_chunk *slot_index_chunk(const struct slot_keys *keys, uint32_t prefix, uint64_t *end_out);

/* Advances keys->lower_bound past empty chunks and returns it. The slot must have a key. */
uint32_t slot_index_lower_bound(struct slot_keys *keys);

/* Passes blocks to mem_defrag until its budget ends; true when done. Start with *cursor = 0; any value is safe.
 * Invalidates borrowed chunks. */
bool slot_index_defrag(struct slot_index *index, uint64_t *cursor, struct mem_defrag *defrag);
