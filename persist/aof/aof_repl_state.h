/* aof_repl_state.h: the file beside the AOF in which a clean shutdown leaves the replication state.
 *
 * Its checksum covers the IDs and sizes of the newest segments, so it is valid only for exactly that AOF.
 * The caller holds the directory's lock, and no segment is open. Calls block. */
#pragma once

#include "persist/aof/manifest.h"

/* Stores `state` durably. Call it after the segments have been closed. */
enum err aof_repl_state_write(const struct manifest_location *location, struct bytes state) ATTR_MUST_USE;

/* Fills the empty buffer with the state, if it is valid, and removes the file. */
void aof_repl_state_take(const struct manifest_location *location, struct buf *state_out);
