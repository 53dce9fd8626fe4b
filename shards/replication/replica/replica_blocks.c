/* replica_blocks.c: the hosts' writes to the file of a full sync.
 *
 *   I1  `fd` and `is_durable` are constant once `state` has left NO_FILE.
 *   I2  a host counts itself in `users` before it reads `state`, and shard 0 sets `state` before it reads `users`. So
 *       the file does not change after replica_blocks__end has returned true: what is verified is loaded. */
#include "shards/replication/replica/replica_blocks.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/replica/replica_file.h"

enum { NO_FILE, OPEN, ENDED };

struct block {
    struct link link;
    struct io_file_op op;
    struct replica_block_queue *queue;
    struct buf data;
    uint64_t end; /* of the whole block */
};

void replica_blocks__begin(struct replica_blocks *blocks, int fd, bool is_durable) {
    dcheck(atomic_load(&blocks->state) == NO_FILE); /* I1 */
    blocks->fd = fd;
    blocks->is_durable = is_durable;
    atomic_store(&blocks->state, OPEN);
}

bool replica_blocks__end(struct replica_blocks *blocks) {
    atomic_store(&blocks->is_awaited, true);
    atomic_store(&blocks->state, ENDED);
    return !replica_blocks__is_writing(blocks); /* I2 */
}

bool replica_blocks__is_writing(const struct replica_blocks *blocks) {
    return atomic_load(&blocks->users) != 0;
}

void replica_blocks__init_queue(struct replica_block_queue *queue, struct replica_blocks *blocks,
                                struct shard *host) {
    *queue = (struct replica_block_queue){.blocks = blocks, .host = host};
    link_init_head(&queue->waiting);
    link_init_head(&queue->kept);
}

static void free_block(struct block *block) {
    block->queue->bytes -= block->data.len;
    buf_deinit(&block->data);
    mem_free(block);
}

void replica_blocks__deinit_queue(struct replica_block_queue *queue) {
    must(queue->writing_count == 0);
    LINK_POP_EACH (struct block, block, &queue->waiting, link)
        free_block(block);
    LINK_POP_EACH (struct block, block, &queue->kept, link)
        free_block(block);
}

static void count_block(struct replica_blocks *blocks, const struct block *block) {
    dcheck(replica_blocks__is_writing(blocks)); /* I2 */
    atomic_fetch_add(&blocks->sum, repl_frames_range_sum(block->op.offset, block->data.len));
    atomic_fetch_add(&blocks->bytes, block->data.len);
}

static void end_use(struct replica_block_queue *queue) {
    struct replica_blocks *blocks = queue->blocks;
    atomic_fetch_sub(&blocks->users, 1);
    if (atomic_load(&blocks->is_awaited) || atomic_load(&blocks->fault) != ERR_OK)
        repl_wake_shard(queue->host, 0);
}

static void on_written(struct io_file_op *op, enum err result, [[maybe_unused]] size_t written) {
    struct block *block = CONTAINER_OF(op, struct block, op);
    struct replica_block_queue *queue = block->queue;
    struct replica_blocks *blocks = queue->blocks;
    int none = ERR_OK;
    if (result != ERR_OK)
        atomic_compare_exchange_strong(&blocks->fault, &none, (int)result);
    count_block(blocks, block);
    free_block(block);
    queue->writing_count--;
    end_use(queue);
    repl_wake(queue->host);
}

void replica_blocks__add(void *ctx, uint64_t offset, uint64_t block_end, struct buf data) {
    struct replica_block_queue *queue = ctx;
    struct block *block = mem_alloc_uncounted(sizeof *block);
    *block = (struct block){
        .op = {.queue = IO_QUEUE_SNAPSHOT, .offset = offset, .data = buf_bytes(&data), .on_done = on_written},
        .queue = queue,
        .data = data,
        .end = block_end};
    queue->bytes += data.len;
    link_push_back(&queue->waiting, &block->link);
}

bool replica_blocks__is_full(const struct replica_block_queue *queue) {
    return queue->bytes > REPL_BLOCK_BYTES_MAX &&
           (link_is_empty(&queue->kept) || atomic_load(&queue->blocks->bytes) >= REPLICA_BLOCKS_SMALL_BYTES);
}

/* Whoever writes across a multiple of the interval flushes the file, so the hosts share that work too. */
static void submit_block_op(struct replica_block_queue *queue, struct io_file_op *op) {
    bool is_flush_due =
        op->offset / REPLICA_FILE_SYNC_BYTES != (op->offset + op->data.len) / REPLICA_FILE_SYNC_BYTES;
    op->kind = is_flush_due && queue->blocks->is_durable ? IO_FILE_WRITE_FSYNC : IO_FILE_WRITE;
    op->fd = queue->blocks->fd;
    queue->writing_count++;
    io_file_submit(queue->host->io, op);
}

static void keep(struct replica_block_queue *queue, struct block *block) {
    link_push_back(&queue->kept, &block->link);
    count_block(queue->blocks, block);
    end_use(queue);
}

bool replica_blocks__write(struct replica_block_queue *queue) {
    while (!link_is_empty(&queue->waiting) && atomic_load(&queue->blocks->state) != NO_FILE) {
        atomic_fetch_add(&queue->blocks->users, 1);
        if (atomic_load(&queue->blocks->state) == ENDED) { /* I2 */
            end_use(queue);
            return false;
        }
        struct block *block = CONTAINER_OF(link_pop_front(&queue->waiting), struct block, link);
        if (queue->blocks->fd >= 0)
            submit_block_op(queue, &block->op);
        else
            keep(queue, block);
    }
    return true;
}

bool replica_blocks__have_ended(const struct replica_block_queue *queue) {
    return atomic_load(&queue->blocks->state) == ENDED;
}

bool replica_blocks__peek(const struct replica_block_queue *queue, uint64_t *offset_out, uint64_t *end_out) {
    if (link_is_empty(&queue->kept))
        return false;
    const struct block *block = CONTAINER_OF(queue->kept.next, struct block, link);
    *offset_out = block->op.offset;
    *end_out = block->end;
    return true;
}

size_t replica_blocks__take(struct replica_block_queue *queue, void *to, size_t len) {
    struct block *block = CONTAINER_OF(queue->kept.next, struct block, link);
    struct bytes *rest = &block->op.data;
    size_t count = MIN_OF(len, rest->len);
    memcpy(to, rest->ptr, count);
    *rest = bytes_of(rest->ptr + count, rest->len - count);
    block->op.offset += count;
    if (rest->len == 0) {
        link_remove(&block->link);
        free_block(block);
        repl_wake(queue->host); /* the stream may be paused */
    }
    return count;
}
