/* repl_initial_transfer.c: the two sources of a stream sender's initial transfer.
 *
 *   BLOCKS -> ENDING -> RECORDS     the snapshot, as it is made
 *   GAP ----> ENDING -> RECORDS     the rounds that a replica has missed
 *
 *   I1  The initial transfer precedes the sender's records, so a replica that has no room for records still gets the
 *       whole snapshot. Until it is sent, the sender's output has nothing else.
 *   I2  The pieces of a block follow each other, so a replica can decode a stream as it arrives.
 *   I3  The set's `gap` is constant while a sender holds a reference. The sender releases its reference before it
 *       reports that it is closed. */
#include "shards/replication/primary/repl_initial_transfer.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/replication.h"
#include "shards/replication/history/repl_counters.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_sender_internal.h"
#include "shards/runtime/delivery.h"
#include "shards/storage/persistence/snapshot.h"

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

void repl_initial_transfer__expect_blocks(struct repl_senders *senders) {
    senders->first_phase = SENDER_BLOCKS;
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

/* ---- a gap ---- */

static void on_ref_released(struct shard *shard, struct message *message) {
    struct repl_senders *set = CONTAINER_OF(message, struct repl_sender, ref_message)->set;
    if (--set->ref_count != 0)
        return;
    repl_backlog_release(&set->gap);
    repl_wake(shard);
}

bool repl_initial_transfer__has_gap(const struct repl_senders *senders) {
    return senders != NULL && senders->ref_count != 0;
}

/* I3 */
static void release_ref(struct shard *shard, struct repl_sender *sender) {
    sender->holds_ref = false;
    sender->ref_message.run = on_ref_released;
    shard_send(shard, 0, &sender->ref_message);
}

/* The frames of the gap are counted in advance, because the held frames continue their numbers. */
void repl_initial_transfer__share_gap(struct shard *shard, struct repl_session *session) {
    struct repl_senders *set = session->senders;
    struct repl_backlog *backlog = &shard->server->repl.history->backlog;
    session->replica.gap = repl_backlog_retain(backlog, session->replica.offset);
    if (session->replica.gap.count == 0)
        return;
    set->gap = repl_backlog_retain(backlog, session->replica.offset);
    set->first_phase = SENDER_GAP;
    set->ref_count = set->count;
    for (size_t i = 0; i < set->gap.count; i++) {
        const struct repl_held_round *round = set->gap.rounds[i];
        for (const struct repl_held_part *part = round->parts; part < round->parts + round->count; part++) {
            set->senders[part->stream].frames.seq += repl_frames_count(buf_span_all(&part->records));
            server_counters(shard->server)[COUNTER_repl_output_bytes] += buf_size(&part->records);
        }
    }
}

static void put_gap(struct shard *shard, struct repl_sender *sender) {
    const struct repl_round_refs *gap = &sender->set->gap;
    for (size_t cost = 0; cost + repl_sender__output_bytes(sender) < PIECE_BYTES && sender->next < gap->count;
         cost += ROUND_COST_BYTES) {
        const struct repl_held_round *round = gap->rounds[sender->next++];
        for (const struct repl_held_part *part = round->parts; part < round->parts + round->count; part++)
            if (part->stream == shard->index)
                repl_frames_put(&sender->gap_frames, buf_span_all(&part->records), &sender->out);
    }
    if (sender->next == gap->count)
        sender->phase = SENDER_ENDING;
}

/* ---- any initial transfer ---- */

void repl_initial_transfer__begin(struct shard *shard, struct repl_sender *sender) {
    sender->phase = sender->set->first_phase;
    sender->holds_ref = sender->phase == SENDER_GAP;
    sender->gap_frames.id = sender->frames.id;
    if (sender->holds_ref)
        repl_wake(shard);
}

static void advance(struct shard *shard, struct repl_sender *sender) {
    if (sender->phase == SENDER_GAP) {
        put_gap(shard, sender);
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
    if (repl_sender__output_bytes(sender) == 0)
        advance(shard, sender);
    else if (sender->stalled_ms == 0)
        sender->stalled_ms = now_ms;
    else if ((now_ms - sender->stalled_ms) / MS_PER_S >
             config_replication(shard->engine.config)->repl_timeout)
        repl_sender__fail(shard, sender, "it has not read its snapshot or missed writes within repl-timeout");
    if (sender->holds_ref && sender->phase == SENDER_RECORDS)
        release_ref(shard, sender);
}
