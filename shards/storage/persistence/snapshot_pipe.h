/* snapshot_pipe.h: a snapshot that shard 0 reads as a byte stream, without a file.
 *
 * The scan advances as fast as the stream is read. Writes never wait for the reader: if the entries that they change
 * pile up beyond the budget, the snapshot fails with ERR_LIMIT. Thread: the holder of shard 0's baton. */
#pragma once

#include "shards/storage/persistence/snapshot.h"

struct snapshot_pipe {
    struct snapshot snapshot; /* set up by the caller, without `fd` */
    bool is_complete;         /* the last byte has been read, which happens after on_end */

    /* Private. */
    struct link blocks; /* the blocks that have arrived, sorted by offset */
    uint64_t position;  /* the offset of the next byte to read */
};

/* Like snapshot_begin. The header names RDB `version`. */
void snapshot_pipe_begin(struct shard *shard, struct snapshot_pipe *pipe, unsigned version);

/* Appends the next piece of the RDB file; a record may span pieces. Returns false if none is ready; shard 0's event
 * loop runs again when one may be. After a failure it appends nothing, but must be called until on_end has run. */
bool snapshot_pipe_read(struct shard *shard, struct snapshot_pipe *pipe, struct buf *out);
