/* replica_blocks.h: the blocks of a snapshot that arrive on shard streams, in pieces.
 *
 * Each host writes the blocks of its streams through its own snapshot I/O thread. Shard 0 lends them the file.
 * Without a file, each host keeps its pieces until it decodes them. */
#pragma once

#include "cluster/replication/repl_frames.h"
#include "core/base/link.h"

#include <stdatomic.h>

struct shard;

/* Without a file, no stream is paused before this much has arrived, so a smaller snapshot can arrive whole. */
enum { REPLICA_BLOCKS_SMALL_BYTES = 1 << 20 };

/* Shared by the streams of one link. All zero at first. */
struct replica_blocks {
    atomic_uint_fast64_t bytes; /* written or kept so far */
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
    struct link waiting, kept;
    size_t bytes; /* of the blocks that are waiting, kept or being written */
};

/* ---- shard 0 ---- */

/* Lends the file, or none if `fd` is -1, until replica_blocks__end succeeds. `is_durable`: flush it as it grows. Then
 * wake the hosts. */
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
void replica_blocks__add(void *ctx, uint64_t offset, uint64_t block_end, struct buf data);

/* True if the stream must not be read for now. */
bool replica_blocks__is_full(const struct replica_block_queue *queue);

/* Starts the writes, if the file is there. Returns false for a block after the end. On the host's own thread. */
bool replica_blocks__write(struct replica_block_queue *queue);

/* ---- a stream, without a file; on the host's own thread ---- */

/* True if no more pieces will be kept. */
bool replica_blocks__have_ended(const struct replica_block_queue *queue);

/* Gives the offset of the first kept byte and the end of its block. Returns false if there is none. */
bool replica_blocks__peek(const struct replica_block_queue *queue, uint64_t *offset_out, uint64_t *end_out);

/* Moves up to `len` bytes from the first kept piece, which must exist, and returns their number. */
size_t replica_blocks__take(struct replica_block_queue *queue, void *to, size_t len);
