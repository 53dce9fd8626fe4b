/* keyspace_defrag.h: an incremental pass that offers every block of a keyspace to mem_defrag.
 *
 * The state holds no pointer into the keyspace, which may change or be replaced between steps. Moving is not a change:
 * it has no effect on LRU data, accounting or WATCH. Thread: the owning shard. */
#pragma once

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/keyspace/keyspace.h"

/* The state of a pass. Set is_pinned and ctx, and leave the other fields zero. */
struct keyspace_defrag {
    /* True if something holds pointers into the key with this hash, so that it must be skipped. May be NULL. */
    bool (*is_pinned)(void *ctx, uint64_t hash);
    void *ctx;
    uint64_t key_hits;   /* keys of which a block was moved; the caller may reset it */
    uint64_t key_misses; /* the other keys examined */

    uint64_t position;                /* the keyspace_position of the next subtable to scan */
    struct DYNARRAY(uint64_t) hashes; /* scanned keys whose values have yet to be moved */
    struct value_cursor cursor;       /* progress in the value of the last key in `hashes` */
    bool has_moved;                   /* a block of the last key in `hashes` has been moved */
    uint64_t index_cursor;            /* progress in the slot index, which comes last */
};

/* Continues the pass until the budget ends. Returns true, after a reset, when it is complete. Invalidates all
 * entry pointers except those of pinned keys. A snapshot may be in progress. */
bool keyspace_defrag_step(struct keyspace *ks, struct keyspace_defrag *pass, struct mem_defrag *defrag);

/* Returns to the start and frees the state's memory. */
void keyspace_defrag_reset(struct keyspace_defrag *pass);
