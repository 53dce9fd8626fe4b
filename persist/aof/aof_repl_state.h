/* aof_repl_state.h: the file beside the AOF that holds the replication state for the next start.
 *
 * The state is valid only for the data that it was saved with, so the checksum also covers the IDs and sizes of the
 * newest segments.
 *
 * The caller holds the directory's lock. Calls block. */
#pragma once

#include "persist/aof/manifest.h"

/* Writes the file's path to MANIFEST_PATH_MAX bytes. */
void aof_repl_state_path(const struct manifest_location *location, char *path_out);

/* Reads only the first bytes of the state, unverified. Returns false if there are none. Needs no lock. */
bool aof_repl_state_peek(const struct manifest_location *location, uint32_t *head_out);

/* Stores `state` durably. Call it after the segments have been closed. */
enum err aof_repl_state_write(const struct manifest_location *location, struct bytes state) ATTR_MUST_USE;

/* Removes the file durably, if there is one. */
enum err aof_repl_state_remove(const struct manifest_location *location) ATTR_MUST_USE;

/* Fills the empty buffer with the state, if it is valid. No segment may be open for writing. The caller must remove the
 * file before it continues from the state. */
void aof_repl_state_read(const struct manifest_location *location, struct buf *state_out);
