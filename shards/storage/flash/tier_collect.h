/* tier_collect.h: frees regions by moving their live records elsewhere. Private to shards/storage/flash. */
#pragma once

#include "shards/storage/flash/tier_state.h"

/* Starts a collection if free regions are scarce. On the shard's own thread. */
void tier_collect__plan(struct tier *tier);

/* Continues the collections on this shard that wait for the disk. */
void tier_collect__wake(struct tier *tier);
