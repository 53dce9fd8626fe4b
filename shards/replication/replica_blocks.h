/* replica_blocks.h: writes the snapshot blocks that arrive on shard streams to the file of a full sync (ADR 152).
 *
 * Each host writes the blocks of its streams through its own snapshot I/O thread. Shard 0 lends them the file. */
#pragma once

#include "cluster/replication/repl_frames.h"
#include "core/base/err.h"
#include "core/base/link.h"

#include <stdatomic.h>

struct shard;

/* Shared by the streams of one link. All zero at first. */
struct replica_blocks {
    atomic_uint_fast64_t bytes; /* written so far */
    atomic_uint_fast64_t sum;   /* of repl_frames_range_sum over those blocks */
    atomic_int fault;           /* enum err: the first failed write */
    atomic_bool is_awaited;     /* set by shard 0, which is then woken after each write */

    /* Private. */
    atomic_int state;
    atomic_uint users;
    int fd;
    bool is_durable;
};

/* One stream's blocks. Belongs to the holder of its host's baton. */
struct replica_block_queue {
    unsigned writing_count; /* the queue must outlive these writes */

    /* Private. */
    struct replica_blocks *blocks;
    struct shard *host;
    struct link waiting;
    size_t bytes; /* waiting or being written */
};

/* ---- shard 0 ---- */

/* Lends the file until replica_blocks__end succeeds. `is_durable`: flush it as it grows. Then wake the hosts. */
void replica_blocks__begin(struct replica_blocks *blocks, int fd, bool is_durable);

/* Starts no more writes. Returns false while one is in flight; shard 0 is woken after it. */
bool replica_blocks__end(struct replica_blocks *blocks);

bool replica_blocks__is_writing(const struct replica_blocks *blocks);

/* ---- a stream ---- */

void replica_blocks__init_queue(struct replica_block_queue *queue, struct replica_blocks *blocks,
                                struct shard *host);

/* Requires that writing_count is 0. Any thread. */
void replica_blocks__deinit_queue(struct replica_block_queue *queue);

/* For repl_frame_reader.on_block, with the queue as `ctx`. It only buffers. */
void replica_blocks__add(void *ctx, uint64_t offset, struct buf data);

/* True if the stream must not be read for now. */
bool replica_blocks__is_full(const struct replica_block_queue *queue);

/* Starts the writes, if the file is there. Returns false for a block after the end. On the host's own thread. */
bool replica_blocks__write(struct replica_block_queue *queue);
