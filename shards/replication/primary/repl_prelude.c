/* repl_prelude.c: the three sources of a feed's prelude.
 *
 *   I1  a feed's prelude precedes its records, so a replica that has no room for records still gets the whole snapshot.
 *       Until it is sent, `out` has nothing else.
 *   I2  the pieces of a block follow each other, so a replica can decode a stream as it arrives.
 *   I3  the set's `gap` and `file` are constant while a feed has the loan. It returns that only when no read is in
 *       flight, and before it reports that it is closed. */
#include "shards/replication/primary/repl_prelude.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/replication.h"
#include "shards/durability/snapshot.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_feed_internal.h"
#include "shards/replication/primary/repl_primary_state.h"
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

void repl_prelude__expect_blocks(struct repl_feeds *feeds, bool is_streamed) {
    feeds->first_phase = is_streamed ? FEED_BLOCKS : FEED_AWAITING_FILE;
}

void repl_prelude__add_block(struct shard *shard, struct snapshot *snapshot, struct io_file_op *op,
                             uint64_t block_end) {
    struct block_write *write = mem_alloc(sizeof *write);
    *write = (struct block_write){.op = op, .block_end = block_end};
    shard->as_primary->snapshot = snapshot;
    link_push_back(&shard->as_primary->blocks, &write->link);
    repl_wake(shard);
}

void repl_prelude__end_blocks(struct shard *shard) {
    shard->as_primary->block_offset = 0;
    LINK_FOR_EACH (struct repl_feed, feed, &shard->as_primary->feeds, link) {
        if (feed->phase == FEED_BLOCKS)
            feed->phase = FEED_ENDING;
    }
    repl_wake(shard);
}

/* I2. NULL if the next write has not been made yet, or a feed has no room for it. */
static struct block_write *find_write(struct shard *shard, bool has_failed) {
    struct repl_primary_shard *local = shard->as_primary;
    LINK_FOR_EACH (struct repl_feed, feed, &shard->as_primary->feeds, link) {
        if (feed->phase == FEED_BLOCKS && feed->out.len != 0 && !has_failed)
            return NULL;
    }
    LINK_FOR_EACH (struct block_write, write, &local->blocks, link) {
        if (has_failed || local->block_offset == 0 || local->block_offset == write->op->offset)
            return write;
    }
    return NULL;
}

/* Removes a piece from the start of the write, so that a large element is not copied whole to each feed. */
static void put_write(struct shard *shard, const struct block_write *write) {
    struct io_file_op *op = write->op;
    struct bytes piece = bytes_of(op->data.ptr, MIN_OF(op->data.len, PIECE_BYTES));
    LINK_FOR_EACH (struct repl_feed, feed, &shard->as_primary->feeds, link) {
        if (feed->phase != FEED_BLOCKS)
            continue;
        repl_frames_put_blocks(&feed->frames, op->offset, write->block_end, piece, &feed->out);
        repl_feed__send_some(shard, feed);
    }
    op->offset += piece.len;
    op->data = bytes_of(piece.ptr + piece.len, op->data.len - piece.len);
    shard->as_primary->block_offset = op->offset == write->block_end ? 0 : op->offset;
}

void repl_prelude__send_blocks(struct shard *shard) {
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

/* ---- loans ---- */

static void lend(struct repl_session *session) {
    session->has_lent = true;
    session->feeds->lender = session;
    session->feeds->borrower_count = session->feeds->count;
}

static void on_loan_returned(struct shard *shard, struct message *message) {
    struct repl_feeds *set = CONTAINER_OF(message, struct repl_feed, loan)->set;
    if (--set->borrower_count == 0)
        set->lender->on_returned(shard, set->lender);
}

/* I3 */
static void return_loan(struct shard *shard, struct repl_feed *feed) {
    buf_deinit(&feed->piece);
    feed->has_loan = false;
    feed->loan.run = on_loan_returned;
    shard_send(shard, 0, &feed->loan);
}

/* ---- a file ---- */

static void on_file(struct shard *shard, struct message *message) {
    struct repl_feed *feed = CONTAINER_OF(message, struct repl_feed, loan);
    feed->has_loan = true;
    if (feed->phase == FEED_AWAITING_FILE)
        feed->phase = FEED_FILE;
    if (feed->set->file->index.count == 0 && shard->index == 0) {
        feed->offset = feed->set->file->offset;
        feed->block_end = feed->set->file->end;
    }
    repl_wake(shard);
}

void repl_prelude__lend_file(struct shard *shard, struct repl_session *session,
                             const struct repl_prelude_file *file) {
    struct repl_feeds *set = session->feeds;
    struct message *messages[SHARDS_MAX];
    set->file = file;
    lend(session);
    for (unsigned i = 0; i < set->count; i++) {
        messages[i] = &set->feeds[i].loan;
        messages[i]->run = on_file;
    }
    delivery_broadcast(shard, messages);
}

static void on_read(struct io_file_op *op, enum err result, size_t bytes) {
    struct repl_feed *feed = CONTAINER_OF(op, struct repl_feed, read);
    feed->is_reading = false;
    feed->piece.len = bytes;
    if (result != ERR_OK || bytes != op->data.len)
        repl_feed__fail(feed->shard, feed, "its snapshot could not be read from disk");
    repl_wake(feed->shard);
}

/* Frames the piece that has been read, and starts reading the next. */
static void put_file(struct shard *shard, struct repl_feed *feed) {
    const struct rdb_index *index = &feed->set->file->index;
    repl_frames_put_blocks(&feed->frames, feed->offset, feed->block_end, buf_bytes(&feed->piece), &feed->out);
    feed->offset += feed->piece.len;
    feed->piece.len = 0;
    for (; feed->offset == feed->block_end && feed->next < index->count; feed->next++) {
        if (rdb_index_reader_of(index, &index->blocks[feed->next], feed->set->count) != shard->index)
            continue;
        feed->offset = index->blocks[feed->next].offset;
        feed->block_end = index->blocks[feed->next].end;
    }
    size_t bytes = MIN_OF(feed->block_end - feed->offset, PIECE_BYTES);
    if (bytes == 0) {
        feed->phase = FEED_ENDING;
        return;
    }
    feed->is_reading = true;
    feed->read = (struct io_file_op){.kind = IO_FILE_READ,
                                     .queue = IO_QUEUE_SNAPSHOT,
                                     .fd = feed->set->file->fd,
                                     .offset = feed->offset,
                                     .data = bytes_of(buf_room(&feed->piece, bytes), bytes),
                                     .on_done = on_read};
    io_file_submit(shard->io, &feed->read);
}

/* ---- a gap ---- */

/* Each part becomes one frame, so the numbers of the held frames are known in advance. */
void repl_prelude__lend_gap(struct shard *shard, struct repl_session *session) {
    struct repl_feeds *set = session->feeds;
    set->gap = session->replica.gap =
        repl_backlog_lend(&shard->server->repl.history->backlog, session->replica.offset);
    if (set->gap.count == 0)
        return;
    set->first_phase = FEED_GAP;
    lend(session);
    for (size_t i = 0; i < set->gap.count; i++) {
        const struct repl_held_round *round = set->gap.rounds[i];
        for (const struct repl_held_part *part = round->parts; part < round->parts + round->count; part++) {
            set->feeds[part->stream].frames.seq++;
            shard->server->repl.history->counters.output_bytes += part->records.len;
        }
    }
}

static void put_gap(struct shard *shard, struct repl_feed *feed) {
    const struct repl_loan *gap = &feed->set->gap;
    for (size_t cost = 0; cost + feed->out.len < PIECE_BYTES && feed->next < gap->count;
         cost += ROUND_COST_BYTES) {
        const struct repl_held_round *round = gap->rounds[feed->next++];
        for (const struct repl_held_part *part = round->parts; part < round->parts + round->count; part++)
            if (part->stream == shard->index)
                repl_frames_put(&feed->gap_frames, buf_bytes(&part->records), &feed->out);
    }
    if (feed->next == gap->count)
        feed->phase = FEED_ENDING;
}

/* ---- any prelude ---- */

void repl_prelude__begin(struct shard *shard, struct repl_feed *feed) {
    feed->shard = shard;
    feed->phase = feed->set->first_phase;
    feed->has_loan = feed->phase == FEED_GAP;
    feed->gap_frames.id = feed->frames.id;
    if (feed->has_loan)
        repl_wake(shard);
}

static void advance(struct shard *shard, struct repl_feed *feed) {
    if (feed->phase == FEED_GAP) {
        put_gap(shard, feed);
    } else if (feed->phase == FEED_FILE && !feed->is_reading) {
        put_file(shard, feed);
    } else if (feed->phase == FEED_ENDING) { /* I1 */
        buf_deinit(&feed->out);
        feed->out = feed->held;
        buf_init(&feed->held);
        feed->phase = FEED_RECORDS;
    } else {
        return;
    }
    repl_wake(shard);
}

void repl_prelude__run(struct shard *shard, struct repl_feed *feed) {
    int64_t now_ms = repl_now_ms(shard);
    if (feed->phase != FEED_RECORDS)
        repl_feed__send_some(shard, feed);
    if (feed->out.len == 0)
        advance(shard, feed);
    else if (feed->stalled_ms == 0)
        feed->stalled_ms = now_ms;
    else if ((now_ms - feed->stalled_ms) / MS_PER_S > config_replication(shard->engine.config)->repl_timeout)
        repl_feed__fail(shard, feed, "it has not read its snapshot or missed writes within repl-timeout");
    if (feed->has_loan && feed->phase == FEED_RECORDS && !feed->is_reading)
        return_loan(shard, feed);
}
