/* aof_repl_state.h: the file beside the AOF that holds the replication state for the next start.
 *
 * The state is valid only for the data that it was saved with, so the checksum also covers the newest segments:
 *
 *   after a clean shutdown    their IDs and sizes
 *   while a replica runs      their IDs and last frames with writes; any later write therefore invalidates the file
 *
 * The caller holds the directory's lock. Calls block. */
#pragma once

#include "core/base/shard_set.h"
#include "persist/aof/manifest.h"

/* Where the writes end in each segment of one generation. */
struct aof_repl_state_ends {
    unsigned count;
    struct aof_repl_state_end {
        uint64_t id;
        uint64_t seq; /* of the last frame that is not an epoch marker; 0: there is none */
    } segments[SHARDS_MAX];
};

/* Stores `state` durably. Call it after the segments have been closed. */
enum err aof_repl_state_write(const struct manifest_location *location, struct bytes state) ATTR_MUST_USE;

/* Replaces the file durably while the segments are open. Appends the checksum to `state`. */
enum err aof_repl_state_replace(const struct manifest_location *location,
                                const struct aof_repl_state_ends *ends, struct buf *state) ATTR_MUST_USE;

/* Removes the file durably, if there is one. */
enum err aof_repl_state_remove(const struct manifest_location *location) ATTR_MUST_USE;

/* Fills the empty buffer with the state, if it is valid. `ends` describes the segments as recovery has cut them. None
 * may be open for writing. The caller must remove the file before it continues from the state. */
void aof_repl_state_read(const struct manifest_location *location, const struct aof_repl_state_ends *ends,
                         struct buf *state_out);
