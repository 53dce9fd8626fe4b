/* snapshot_pipe.c: passes the blocks of all shards to shard 0, which puts them in file order.
 *
 * A block travels to shard 0 by pointer, waits there until all earlier offsets have been read, and returns to its
 * shard.
 *   I1  A block's bytes are constant from its submission until it is back on its shard. For the writer it is a write in
 *       flight, so the snapshot cannot end before all blocks are back.
 *   I2  The block at `position` always arrives: a writer fills a range that it has reserved even if its later blocks
 *       are waiting (snapshot_writer_must_continue).
 *
 * Beyond its memory budget, such a snapshot fails instead of making writes wait, because a stuck reader must not stop
 * the primary. */
#include "shards/storage/persistence/snapshot_pipe.h"

#include "core/base/mem.h"
#include "shards/runtime/server.h"

struct pipe_block {
    struct message message;
    struct link link;
    struct snapshot_pipe *pipe;
    struct io_file_op *op;
    unsigned origin; /* the shard that wrote the block */
};

static struct pipe_block *block_of(struct link *node) {
    return CONTAINER_OF(node, struct pipe_block, link);
}

static void on_returned(struct shard *shard, struct message *message) {
    struct pipe_block *block = CONTAINER_OF(message, struct pipe_block, message);
    block->op->on_done(block->op, ERR_OK, block->op->data.len);
    mem_free(block);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

static void return_first(struct shard *shard, struct snapshot_pipe *pipe) {
    struct pipe_block *block = LINK_POP(struct pipe_block, &pipe->blocks, link);
    block->message.run = on_returned;
    shard_send(shard, block->origin, &block->message);
}

static void on_arrived(struct shard *shard, struct message *message) {
    struct pipe_block *block = CONTAINER_OF(message, struct pipe_block, message);
    struct link *head = &block->pipe->blocks, *next = head;
    while (next->prev != head && block_of(next->prev)->op->offset > block->op->offset)
        next = next->prev;
    link_push_back(next, &block->link); /* before `next` */
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

static void send_block(struct shard *shard, struct snapshot *snapshot, struct io_file_op *op,
                       [[maybe_unused]] uint64_t block_end) {
    struct pipe_block *block = mem_alloc_uncounted(sizeof *block);
    *block = (struct pipe_block){.message.run = on_arrived,
                                 .pipe = CONTAINER_OF(snapshot, struct snapshot_pipe, snapshot),
                                 .op = op,
                                 .origin = shard->index};
    shard_send(shard, 0, &block->message);
}

void snapshot_pipe_begin(struct shard *shard, struct snapshot_pipe *pipe, unsigned version) {
    link_init_head(&pipe->blocks);
    pipe->snapshot.send_block = send_block;
    snapshot_begin(shard, &pipe->snapshot);
    pipe->snapshot.frame.version = version;
}

bool snapshot_pipe_read(struct shard *shard, struct snapshot_pipe *pipe, struct buf *out) {
    struct snapshot *s = &pipe->snapshot;
    size_t before = out->len;
    if (atomic_load(&s->fault) != ERR_OK) {
        while (!link_is_empty(&pipe->blocks))
            return_first(shard, pipe);
    } else if (pipe->position == 0) {
        snapshot_frame_put_header(&s->frame, out);
    } else if (!link_is_empty(&pipe->blocks) && block_of(pipe->blocks.next)->op->offset == pipe->position) {
        buf_put_bytes(out, block_of(pipe->blocks.next)->op->data);
        return_first(shard, pipe);
    } else if (s->left == 0 && !pipe->is_complete) {
        must(pipe->position == s->frame.end);
        snapshot_frame_put_trailer(&s->frame, out);
        pipe->is_complete = true;
    }
    pipe->position += out->len - before;
    return out->len != before;
}
