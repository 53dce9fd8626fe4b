/* tier_large.h: moves a value that is too large for one step, as a task. Private to shards/storage/flash.
 *
 * The value stays in its table until its last piece (tier_split.h) has been appended. A shard has at most one such
 * move, and spills nothing else meanwhile. */
#pragma once

#include "shards/storage/flash/tier_state.h"

/* Begins to move the victim's value; tier->large.move must be NULL. Returns false if the file has no room for it. The
 * move may still be given up later, which leaves the value in RAM. */
bool tier_large__begin(struct tier *tier, struct engine *engine, const struct evict_victim *victim);

/* Gives up the move, if there is one. Only between two commands. */
void tier_large__cancel(struct tier *tier);

/* Lets a move that waits for the device try again. */
void tier_large__wake(struct tier *tier);

/* The database of the value that is moving. There must be one. */
int tier_large__db(const struct tier *tier);
