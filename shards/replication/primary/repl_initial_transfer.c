/* repl_initial_transfer.c: lets a stream sender send its shard's blocks of a snapshot, as they are made
 * (docs/design/full-sync.md). It holds its records back through the phases BLOCKS and ENDING.
 *
 *   I1  The blocks precede the sender's records, so a replica that has no room for records still gets the whole
 *       snapshot. Until they are sent, the sender's output has nothing else.
 *   I2  The pieces of a block follow each other, so a replica can decode a stream as it arrives. */

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/replication.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_sender_internal.h"
#include "shards/storage/persistence/snapshot.h"

enum { PIECE_BYTES = 4 * REPL_BLOCK_BYTES_MAX };

struct block_write {
    struct link link;
    struct io_file_op *op;
    uint64_t block_end;
};

void repl_initial_transfer__add_block(struct shard *shard, struct snapshot *snapshot, struct io_file_op *op,
                                      uint64_t block_end) {
    struct block_write *write = mem_alloc(sizeof *write);
    *write = (struct block_write){.op = op, .block_end = block_end};
    shard->as_primary->snapshot = snapshot;
    link_push_back(&shard->as_primary->blocks, &write->link);
    repl_wake(shard);
}

void repl_initial_transfer__end_blocks(struct shard *shard) {
    shard->as_primary->block_offset = 0;
    LINK_FOR_EACH (struct repl_sender, sender, &shard->as_primary->senders, link) {
        if (sender->phase == SENDER_BLOCKS)
            sender->phase = SENDER_ENDING;
    }
    repl_wake(shard);
}

/* I2. NULL if the next write has not been made yet, or a sender has no room for it. */
static struct block_write *find_write(struct shard *shard, bool has_failed) {
    struct repl_primary_shard *local = shard->as_primary;
    LINK_FOR_EACH (struct repl_sender, sender, &shard->as_primary->senders, link) {
        if (sender->phase == SENDER_BLOCKS && repl_sender__output_bytes(sender) != 0 && !has_failed)
            return NULL;
    }
    LINK_FOR_EACH (struct block_write, write, &local->blocks, link) {
        if (has_failed || local->block_offset == 0 || local->block_offset == write->op->offset)
            return write;
    }
    return NULL;
}

/* Removes a piece from the start of the write, so that a large element is not copied whole to each sender. */
static void put_write(struct shard *shard, const struct block_write *write) {
    struct io_file_op *op = write->op;
    struct bytes piece = bytes_of(op->data.ptr, MIN_OF(op->data.len, PIECE_BYTES));
    LINK_FOR_EACH (struct repl_sender, sender, &shard->as_primary->senders, link) {
        if (sender->phase != SENDER_BLOCKS)
            continue;
        repl_frames_put_blocks(&sender->frames, op->offset, write->block_end, piece, &sender->out);
        repl_sender__send_some(shard, sender);
    }
    op->offset += piece.len;
    op->data = bytes_of(piece.ptr + piece.len, op->data.len - piece.len);
    shard->as_primary->block_offset = op->offset == write->block_end ? 0 : op->offset;
}

void repl_initial_transfer__send_blocks(struct shard *shard) {
    bool has_failed = atomic_load(&shard->as_primary->snapshot->fault) != ERR_OK;
    for (struct block_write *write; (write = find_write(shard, has_failed)) != NULL;) {
        struct io_file_op *op = write->op;
        if (!has_failed)
            put_write(shard, write);
        if (!has_failed && op->data.len != 0)
            continue;
        link_remove(&write->link);
        mem_free(write);
        op->on_done(op, ERR_OK, 0);
        repl_wake(shard);
    }
}

static void advance(struct shard *shard, struct repl_sender *sender) {
    if (sender->phase != SENDER_ENDING) /* I1 */
        return;
    buf_deinit(&sender->out);
    sender->out = sender->held;
    buf_init(&sender->held);
    sender->phase = SENDER_RECORDS;
    repl_wake(shard);
}

void repl_initial_transfer__run(struct shard *shard, struct repl_sender *sender) {
    int64_t now_ms = repl_now_ms(shard);
    repl_sender__send_some(shard, sender);
    if (repl_sender__output_bytes(sender) == 0)
        advance(shard, sender);
    else if (sender->stalled_ms == 0)
        sender->stalled_ms = now_ms;
    else if ((now_ms - sender->stalled_ms) / MS_PER_S >
             config_replication(shard->engine.config)->repl_timeout)
        repl_sender__fail(shard, sender, "it has not read its snapshot within repl-timeout");
}
