/* aof_rotate.c: switches a shard to a new AOF segment while commands keep running.
 *
 * The boundary is a reservation in the frame queue (aof.c) that is never filled, so later frames stay in memory. When
 * it reaches the head of the queue, the writer has all frames of the old segment. Once they are durable the requester
 * is notified, updates the manifest, and commits or aborts the rotation.
 *   I1  LSNs (in pending replies and commit groups) continue across a rotation. Only the seq numbers in the file
 *       restart at 1 (aof_writer.h).
 *   I2  On a replica, the first frame of a new segment names the last command of the primary that the old one has. The
 *       base has that command's effects, but the input frames may still list it as unconfirmed.
 *       */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_internal.h"
#include "shards/storage/persistence/aof_state.h"

static void begin_rotation(struct shard *shard, struct aof_rotation *rotation) {
    struct aof *aof = shard->aof;
    must(aof->rotation == NULL);
    aof__end_frame(aof);
    aof_writer_retry(&aof->writer); /* the disk may have room again */
    aof->rotation = rotation;
    aof->applied_written = 0;
    aof->rotation_boundary = mem_zalloc(sizeof *aof->rotation_boundary);
    aof->is_rotation_reported = false;
    link_push_back(&aof->queue, &aof->rotation_boundary->link);
}

void aof_rotate_begin(struct shard *shard, struct aof_rotation *rotation) {
    begin_rotation(shard, rotation);
    if (shard->aof->applied != 0 || atomic_load(&shard->server->aof->follower.conn) != NULL)
        (void)aof_append_received(shard, BYTES_NONE); /* I2 */
}

/* All shards do this at the same point of the serial order, so none waits for another to commit a later frame. */
void aof_rotate_begin_disable(struct shard *shard, struct aof_rotation *rotation) {
    begin_rotation(shard, rotation);
    if (shard->aof->sync == AOF_SYNC_ALWAYS)
        shard->aof->always_end_seq = shard->aof->last_seq;
    shard->aof->sync = AOF_SYNC_NO;
    shard->aof->is_disabling = true;
    gate_set_has_aof(shard, false);
}

static void report_rotation(struct aof *aof, bool is_lost) {
    aof->is_rotation_reported = true;
    aof->rotation->is_lost = is_lost;
    aof->rotation->on_complete(aof->shard, aof->rotation);
}

/* The old segment is complete when the boundary heads the queue and all frames are durable. A write error fails the
 * rotation instead of waiting for further retries, because the rewrite itself may be filling the disk. */
void aof__check_rotation(struct aof *aof) {
    struct aof_writer *w = &aof->writer;
    if (aof->is_rotation_reported || aof->queue.next != &aof->rotation_boundary->link)
        return;
    if (aof_writer_has_failed(w)) {
        if (aof__is_idle(aof))
            report_rotation(aof, true);
        return;
    }
    if (w->written != w->appended)
        return;
    if (w->durable != w->appended) {
        aof_writer_sync(w);
        return;
    }
    if (!aof__is_idle(aof))
        return;
    aof->rotation->end_bytes = w->offset;
    aof->rotation->end_frames = w->appended - w->base_seq;
    report_rotation(aof, false);
}

/* Removes the boundary and passes the buffered frames to the writer. */
static void end_rotation(struct aof *aof) {
    link_remove(&aof->rotation_boundary->link);
    mem_free(aof->rotation_boundary);
    aof->rotation = NULL;
    aof->rotation_boundary = NULL;
    aof__drain(aof);
}

/* I2. A command that had reserved its frame before the boundary may have run after it. */
static void carry_applied(struct aof *aof) {
    struct link *next = aof->rotation_boundary->link.next;
    if (next == &aof->queue)
        return;
    struct segment_frame *first = &CONTAINER_OF(next, struct aof_reservation, link)->frame;
    if (first->kind == SEGMENT_RECEIVED)
        first->applied = MAX_OF(aof->applied_in_writer, first->applied);
}

void aof_rotate_commit(struct shard *shard, const struct aof_options *next) {
    struct aof *aof = shard->aof;
    must(aof->is_rotation_reported);
    struct aof_writer_options writer = aof__writer_options(shard, aof->writer.fs, next);
    writer.seq = writer.base_seq = aof->writer.appended;
    aof_journal_close(aof->journal_queue, aof->writer.durable);
    aof->journal_queue = next->queue;
    aof_writer_close(&aof->writer);
    ticket_end_segment(&aof->tickets);
    aof_writer_open(&aof->writer, &writer);
    atomic_store_explicit(&shard->aof_status->file_bytes, aof->writer.offset, memory_order_relaxed);
    aof->generation = next->generation;
    aof__reset_errors(shard);
    aof__commit(aof);
    carry_applied(aof);
    end_rotation(aof);
}

void aof_rotate_sync(struct shard *shard, struct aof_rotation *rotation) {
    shard->aof->synced_rotation = rotation;
    shard->aof->synced_rotation_seq = shard->aof->writer.appended;
}

void aof__check_synced_rotation(struct aof *aof) {
    struct aof_rotation *rotation = aof->synced_rotation;
    struct aof_writer *w = &aof->writer;
    if (w->fault == ERR_OK && w->durable < aof->synced_rotation_seq) {
        if (w->written >= aof->synced_rotation_seq)
            aof_writer_sync(w);
        return;
    }
    aof->synced_rotation = NULL;
    rotation->is_lost = w->durable < aof->synced_rotation_seq;
    rotation->on_complete(aof->shard, rotation);
}

void aof_rotate_abort(struct shard *shard) {
    end_rotation(shard->aof);
}

/* ---- detached AOF ---- */

void aof_open_detached(struct shard *shard, struct io_fs *fs) {
    struct aof_options options = {.fd = -1, .fs = fs, .sync = AOF_SYNC_NO};
    aof_open(shard, &options);
}

bool aof_is_detached(const struct shard *shard) {
    return shard->aof != NULL && !aof_writer_has_file(&shard->aof->writer);
}

void aof_try_close_detached(struct shard *shard) {
    struct aof *aof = shard->aof;
    aof_flush(shard); /* also discards this iteration's effects */
    /* The waiting requests that are passed have no reservation, except for a placed loan, whose is in the queue. */
    if (!key_locks_may_pass(&shard->locks, LOCK_PASS_UNRESERVED) || !link_is_empty(&aof->queue))
        return;
    aof__free(aof);
}
