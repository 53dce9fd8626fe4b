/* tier_pass.h: reads all records of a shard in the order of the file. Private to shards/storage/flash.
 *
 * This is the one way to read all values. Snapshots use it directly (tier_snapshot.h), and all other work through
 * core/exec/value_pass.h. A pass walks the regions that held records of the shard when it began. Like a walk, it may
 * skip records. The caller holds the shard's baton. */
#pragma once

#include "shards/storage/flash/tier_walk.h"

struct tier_pass {
    struct tier_walk walk; /* has the record */

    /* Private. */
    struct tier *tier;
    uint32_t generation; /* of the file, at the beginning */
    uint32_t next_region;
    struct tier_region *region; /* that of `walk`, pinned; else NULL */
    size_t parked_bytes;        /* with a region: the size of a chunk, parked in the budget */
};

enum tier_pass_result {
    TIER_PASS_RECORD, /* call tier_walk__advance after using it */
    TIER_PASS_AGAIN,  /* the step has only moved between regions */
    TIER_PASS_WAIT,   /* tier->has_progress will be set when the pass can go on */
    TIER_PASS_END,
};

void tier_pass__begin(struct tier_pass *pass, struct tier *tier);

/* Finds the next record, and charges the work to `budget`. */
enum tier_pass_result tier_pass__peek(struct tier_pass *pass, struct budget *budget);

/* Skips the remaining records, and frees what the pass holds. It may be called again. */
void tier_pass__end(struct tier_pass *pass);

extern const struct cold_pass_ops tier_pass__ops;

/* Borrows the record that a value_pass has just output, as a read that is done. NULL if it is another location. */
const struct tier_read *tier_pass__find(const struct tier *tier, uint64_t location);
