/* tier_ahead.h: the records that tasks read ahead (core/exec/read_ahead.h). Private to shards/storage/flash.
 * The caller holds the shard's baton. */
#pragma once

#include "shards/storage/flash/tier_read.h"

extern const struct cold_batch_ops tier_ahead__ops;

void tier_ahead__init(struct tier *tier);
void tier_ahead__deinit(struct tier *tier);

/* Borrows a read of this location that is done, from a batch or a pass, or returns NULL. */
const struct tier_read *tier_ahead__find(const struct tier *tier, uint64_t location);

/* Wakes the tasks that wait for a read. */
void tier_ahead__wake(struct tier *tier);
