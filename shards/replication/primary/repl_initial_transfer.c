/* repl_initial_transfer.c: the three sources of a stream sender's initial transfer.
 *
 *   BLOCKS -----------------> ENDING -> RECORDS     the snapshot, as it is made
 *   AWAITING_FILE -> FILE --> ENDING -> RECORDS     the snapshot, from its file
 *   GAP --------------------> ENDING -> RECORDS     the rounds that a replica has missed
 *
 *   I1  The initial transfer precedes the sender's records, so a replica that has no room for records still gets the
 *       whole snapshot. Until it is sent, `out` has nothing else.
 *   I2  The pieces of a block follow each other, so a replica can decode a stream as it arrives.
 *   I3  The set's `gap` and `file` are constant while a sender holds a reference. It releases that only when no read is
 *       in flight, and before it reports that it is closed. */
#include "shards/replication/primary/repl_initial_transfer.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/replication.h"
#include "shards/durability/snapshot.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_sender_internal.h"
#include "shards/runtime/delivery.h"

enum {
    PIECE_BYTES = 4 * REPL_BLOCK_BYTES_MAX,
    ROUND_COST_BYTES = 512, /* looking at a round takes as long as copying this much */
};

/* ---- the running snapshot ---- */

struct block_write {
    struct link link;
    struct io_file_op *op;
    uint64_t block_end;
};

void repl_initial_transfer__expect_blocks(struct repl_senders *senders, bool is_streamed) {
    senders->first_phase = is_streamed ? SENDER_BLOCKS : SENDER_AWAITING_FILE;
}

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
        if (sender->phase == SENDER_BLOCKS && sender->out.len != 0 && !has_failed)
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

/* ---- references to the file or the gap ---- */

static void add_refs(struct repl_session *session) {
    session->is_referenced = true;
    session->senders->session = session;
    session->senders->ref_count = session->senders->count;
}

static void on_ref_released(struct shard *shard, struct message *message) {
    struct repl_senders *set = CONTAINER_OF(message, struct repl_sender, ref_message)->set;
    if (--set->ref_count == 0)
        set->session->on_released(shard, set->session);
}

/* I3 */
static void release_ref(struct shard *shard, struct repl_sender *sender) {
    buf_deinit(&sender->piece);
    sender->holds_ref = false;
    sender->ref_message.run = on_ref_released;
    shard_send(shard, 0, &sender->ref_message);
}

/* ---- a file ---- */

static void on_file(struct shard *shard, struct message *message) {
    struct repl_sender *sender = CONTAINER_OF(message, struct repl_sender, ref_message);
    sender->holds_ref = true;
    if (sender->phase == SENDER_AWAITING_FILE)
        sender->phase = SENDER_FILE;
    if (sender->set->file->index.count == 0 && shard->index == 0) {
        sender->offset = sender->set->file->offset;
        sender->block_end = sender->set->file->end;
    }
    repl_wake(shard);
}

void repl_initial_transfer__share_file(struct shard *shard, struct repl_session *session,
                                       const struct repl_initial_transfer_file *file) {
    struct repl_senders *set = session->senders;
    struct message *messages[SHARDS_MAX];
    set->file = file;
    add_refs(session);
    for (unsigned i = 0; i < set->count; i++) {
        messages[i] = &set->senders[i].ref_message;
        messages[i]->run = on_file;
    }
    delivery_broadcast(shard, messages);
}

static void on_read(struct io_file_op *op, enum err result, size_t bytes) {
    struct repl_sender *sender = CONTAINER_OF(op, struct repl_sender, read);
    sender->is_reading = false;
    sender->piece.len = bytes;
    if (result != ERR_OK || bytes != op->data.len)
        repl_sender__fail(sender->shard, sender, "its snapshot could not be read from disk");
    repl_wake(sender->shard);
}

/* Frames the piece that has been read, and starts reading the next. */
static void put_file(struct shard *shard, struct repl_sender *sender) {
    const struct rdb_index *index = &sender->set->file->index;
    repl_frames_put_blocks(&sender->frames, sender->offset, sender->block_end, buf_bytes(&sender->piece),
                           &sender->out);
    sender->offset += sender->piece.len;
    sender->piece.len = 0;
    for (; sender->offset == sender->block_end && sender->next < index->count; sender->next++) {
        if (rdb_index_reader_of(index, &index->blocks[sender->next], sender->set->count) != shard->index)
            continue;
        sender->offset = index->blocks[sender->next].offset;
        sender->block_end = index->blocks[sender->next].end;
    }
    size_t bytes = MIN_OF(sender->block_end - sender->offset, PIECE_BYTES);
    if (bytes == 0) {
        sender->phase = SENDER_ENDING;
        return;
    }
    sender->is_reading = true;
    sender->read = (struct io_file_op){.kind = IO_FILE_READ,
                                       .queue = IO_QUEUE_SNAPSHOT,
                                       .fd = sender->set->file->fd,
                                       .offset = sender->offset,
                                       .data = bytes_of(buf_room(&sender->piece, bytes), bytes),
                                       .on_done = on_read};
    io_file_submit(shard->io, &sender->read);
}

/* ---- a gap ---- */

/* Each part becomes one frame, so the numbers of the held frames are known in advance. */
void repl_initial_transfer__share_gap(struct shard *shard, struct repl_session *session) {
    struct repl_senders *set = session->senders;
    set->gap = session->replica.gap =
        repl_backlog_retain(&shard->server->repl.history->backlog, session->replica.offset);
    if (set->gap.count == 0)
        return;
    set->first_phase = SENDER_GAP;
    add_refs(session);
    for (size_t i = 0; i < set->gap.count; i++) {
        const struct repl_held_round *round = set->gap.rounds[i];
        for (const struct repl_held_part *part = round->parts; part < round->parts + round->count; part++) {
            set->senders[part->stream].frames.seq++;
            shard->server->repl.history->counters.output_bytes += part->records.len;
        }
    }
}

static void put_gap(struct shard *shard, struct repl_sender *sender) {
    const struct repl_round_refs *gap = &sender->set->gap;
    for (size_t cost = 0; cost + sender->out.len < PIECE_BYTES && sender->next < gap->count;
         cost += ROUND_COST_BYTES) {
        const struct repl_held_round *round = gap->rounds[sender->next++];
        for (const struct repl_held_part *part = round->parts; part < round->parts + round->count; part++)
            if (part->stream == shard->index)
                repl_frames_put(&sender->gap_frames, buf_bytes(&part->records), &sender->out);
    }
    if (sender->next == gap->count)
        sender->phase = SENDER_ENDING;
}

/* ---- any initial transfer ---- */

void repl_initial_transfer__begin(struct shard *shard, struct repl_sender *sender) {
    sender->shard = shard;
    sender->phase = sender->set->first_phase;
    sender->holds_ref = sender->phase == SENDER_GAP;
    sender->gap_frames.id = sender->frames.id;
    if (sender->holds_ref)
        repl_wake(shard);
}

static void advance(struct shard *shard, struct repl_sender *sender) {
    if (sender->phase == SENDER_GAP) {
        put_gap(shard, sender);
    } else if (sender->phase == SENDER_FILE && !sender->is_reading) {
        put_file(shard, sender);
    } else if (sender->phase == SENDER_ENDING) { /* I1 */
        buf_deinit(&sender->out);
        sender->out = sender->held;
        buf_init(&sender->held);
        sender->phase = SENDER_RECORDS;
    } else {
        return;
    }
    repl_wake(shard);
}

void repl_initial_transfer__run(struct shard *shard, struct repl_sender *sender) {
    int64_t now_ms = repl_now_ms(shard);
    if (sender->phase != SENDER_RECORDS)
        repl_sender__send_some(shard, sender);
    if (sender->out.len == 0)
        advance(shard, sender);
    else if (sender->stalled_ms == 0)
        sender->stalled_ms = now_ms;
    else if ((now_ms - sender->stalled_ms) / MS_PER_S >
             config_replication(shard->engine.config)->repl_timeout)
        repl_sender__fail(shard, sender, "it has not read its snapshot or missed writes within repl-timeout");
    if (sender->holds_ref && sender->phase == SENDER_RECORDS && !sender->is_reading)
        release_ref(shard, sender);
}
