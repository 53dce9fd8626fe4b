/* tier_ahead.h: the records that tasks read ahead (core/exec/read_ahead.h). Private to shards/storage/flash.
 * The caller holds the shard's baton. */
#pragma once

#include "shards/storage/flash/tier_read.h"

/* The memory of a task's read in the budget. Fields are private. */
struct tier_ahead_charge;

/* Starts a new read of the stub's value once the budget allows, and sets tier->has_progress when it is done. Gives the
 * charge, which borrows the read until that is done. */
struct tier_ahead_charge *tier_ahead__start(struct tier_read *read, const struct entry *stub);

/* True if the task should start no more reads while it has this charge. */
bool tier_ahead__is_last(const struct tier_ahead_charge *charge);

/* Call if the charge is kept after its read, which must be done, has been freed. */
void tier_ahead__keep(struct tier *tier, struct tier_ahead_charge *charge);

/* Takes a charge, or NULL. A read that is not done must be freed with it. */
void tier_ahead__end(struct tier *tier, struct tier_ahead_charge *charge);

extern const struct cold_batch_ops tier_ahead__ops;

void tier_ahead__init(struct tier *tier);
void tier_ahead__deinit(struct tier *tier);

/* Borrows a read of this location that is done, from a batch or a pass, or returns NULL. */
const struct tier_read *tier_ahead__find(const struct tier *tier, uint64_t location);

/* Wakes the tasks that wait for a read. */
void tier_ahead__wake(struct tier *tier);
