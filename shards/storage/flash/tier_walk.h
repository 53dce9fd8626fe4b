/* tier_walk.h: reads the records of one region in order, for a collection or a snapshot. Private to
 * shards/storage/flash.
 *
 * A walk skips what it cannot read or verify. Its user must therefore not conclude that it has seen all records. */
#pragma once

#include "shards/storage/flash/tier_read.h"

enum { TIER_WALK_CHUNK_BYTES = 512 << 10 }; /* larger reads are no faster */

struct tier_walk {
    struct tier_record record; /* after TIER_WALK_RECORD; valid until the next call */
    uint64_t location;         /* of `record` */

    /* Private. */
    struct tier *tier;
    uint64_t chunk_bytes;
    uint64_t at, end;        /* offsets */
    struct tier_read *chunk; /* the range that is being read or walked, or NULL */
};

enum tier_walk_result {
    TIER_WALK_RECORD,
    TIER_WALK_WAIT, /* tier->has_progress will be set when the walk can go on */
    TIER_WALK_END,
};

/* Begins a walk over a region, which the caller keeps pinned until tier_walk__end. It reads `chunk_bytes` at a
 * time, or more for a larger record. That must be a multiple of TIER_PAGE_BYTES. */
void tier_walk__begin(struct tier_walk *walk, struct tier *tier, const struct tier_region *region,
                      size_t chunk_bytes);
void tier_walk__end(struct tier_walk *walk);

/* Finds the next record. It stays the next one until tier_walk__advance. */
enum tier_walk_result tier_walk__peek(struct tier_walk *walk);
void tier_walk__advance(struct tier_walk *walk);
