/* aof.c: turns a shard's effects into the frames of its AOF segment, in the order in which the requests arrived.
 *
 * Requests do not always run in that order. One that waits for a locked key runs after later arrivals, and the effects
 * of a transaction return later still. Such a request reserves its frame on arrival, and later frames queue behind it.
 * Here `a` is locked when SET a arrives:
 *
 *   arrival   SET x    SET a       SET y
 *   frames    7        8           9
 *             writer   reserved    complete, but waits in `queue` until SET a has run and filled frame 8
 *
 * Arrival order is used because only it is consistent across shards (delivery.h). It ensures that an epoch marker never
 * splits a transaction, and that commit groups (commit_group.h) have no cycles. Replay still gives the same data:
 * requests that conflict with a waiting one queue after it (key_locks.h), and all others commute with it.
 *   I1  `queue` holds the frames from the first unfilled reservation on. While it is empty, frames go directly to the
 *       writer.
 *   I2  A frame ends at a commit_cut. Every effect up to that LSN is in this frame or an earlier one, or waits for the
 *       commit group of an enclosing transaction.
 *   I3  Pending effects become a frame before a request gets its own, so each payload starts with no database selected
 *       and the frames for one key are in execution order.
 *   I4  An effect that no command has produced (an eviction or expiration) makes all later reads wait for it.
 *   I5  A frame's `applied` names a command of the primary only if that command's effects, and those of all earlier
 *       ones, are in this frame or before it. The frame with a command's effects names that command or a later one. */
#include "shards/storage/persistence/aof.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/aof.h"
#include "shards/request/commit/commit.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/fanout.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof_internal.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/disk_stall.h"
#include "shards/storage/persistence/fsync_delay.h"

enum { EFFECTS_KEEP_BYTES = 256 * 1024 };

bool aof_is_always(const struct shard *shard) {
    return shard->aof != NULL && shard->aof->sync == AOF_SYNC_ALWAYS;
}

bool aof_holds_replies(const struct shard *shard) {
    return shard->aof != NULL && !shard->aof->is_disabling;
}

bool aof_is_failing(const struct shard *shard) {
    return gate_is_closed(shard->server, GATE_AOF_STALL) || gate_aof_fault(shard->server) != ERR_OK;
}

bool aof_must_wait(const struct shard *shard, bool is_write) {
    const struct aof *aof = shard->aof;
    if (aof->sync == AOF_SYNC_ALWAYS)
        return true;
    if (UNLIKELY(aof->is_disabling))
        return is_write && atomic_load(&shard->server->aof->is_lost);
    return is_write || !aof_is_failing(shard);
}

/* ---- frames ---- */

/* Passes a complete frame to the writer. Under appendfsync always, frame->known records how far writes may have been
 * acknowledged, so that recovery notices if it cannot keep them. */
static void write_frame(struct aof *aof, struct segment_frame *frame, uint64_t seq, struct bytes payload) {
    uint64_t acked = aof__count_acked(aof);
    frame->known = acked >= aof->always_seq ? acked : 0;
    if (frame->kind == SEGMENT_MARKER && aof->tickets.shard_count > 1)
        frame->issued = ticket_last(&aof->tickets);
    uint64_t given = aof_writer_append(&aof->writer, frame, payload);
    must(given == seq);
    aof->applied_in_writer = MAX_OF(frame->applied, aof->applied_in_writer);
    if (frame->kind == SEGMENT_MARKER)
        atomic_store_explicit(&aof->shard->aof_status->appended_epoch, frame->epoch, memory_order_release);
}

/* Returns the number of a new frame. */
static uint64_t add_frame(struct aof *aof) {
    DYNARRAY_PUSH(&aof->frame_cuts, commit_cut(aof->shard)); /* I2 */
    return ++aof->last_seq;
}

static struct aof_reservation *queue_frame(struct aof *aof, const struct segment_frame *frame) {
    struct aof_reservation *reservation = mem_zalloc_uncounted(sizeof *reservation);
    reservation->frame = *frame;
    reservation->seq = add_frame(aof);
    link_push_back(&aof->queue, &reservation->link);
    return reservation;
}

/* Stops at the first unfilled reservation (I1). */
void aof__drain(struct aof *aof) {
    LINK_FOR_EACH_SAFE (struct aof_reservation, reservation, &aof->queue, link) {
        if (!reservation->is_filled)
            return;
        write_frame(aof, &reservation->frame, reservation->seq, buf_bytes(&reservation->payload));
        link_remove(&reservation->link);
        aof->queued_bytes -= reservation->counted;
        buf_deinit(&reservation->payload);
        mem_free(reservation);
    }
}

/* Asks shard 0 for another epoch marker (aof_epoch.c). Call it after every frame other than a marker. */
static void mark_dirty(struct aof *aof) {
    aof__note_write(aof);
    aof->write_seq = aof->last_seq;
    if (aof->is_dirty)
        return;
    aof->is_dirty = true;
    atomic_store_explicit(&aof->shard->server->aof->is_dirty, true, memory_order_relaxed);
}

/* Appends a complete frame, queuing it if an earlier reservation is unfilled. */
static void put_frame(struct aof *aof, struct segment_frame *frame, struct bytes payload) {
    if (link_is_empty(&aof->queue)) {
        write_frame(aof, frame, add_frame(aof), payload);
    } else {
        struct aof_reservation *reservation = queue_frame(aof, frame);
        buf_put_bytes(&reservation->payload, payload);
        reservation->is_filled = true;
        reservation->counted = payload.len + sizeof *reservation;
        aof->queued_bytes += reservation->counted;
    }
}

/* Call before each frame or reservation. A transaction whose part is not its only frame needs one for its beginning. */
static void announce_txn(struct aof *aof) {
    if (LIKELY(aof->txn_state != AOF_TXN_WITHOUT_FRAMES))
        return;
    aof->txn_state = AOF_TXN_WITH_FRAMES;
    struct segment_frame begin = aof->txn_part;
    begin.kind = SEGMENT_BEGIN;
    put_frame(aof, &begin, BYTES_NONE);
}

static void append_frame(struct aof *aof, struct segment_frame *frame, struct bytes payload) {
    announce_txn(aof);
    if (UNLIKELY(aof->applied != aof->applied_written) && frame->kind != SEGMENT_MARKER) /* I5 */
        frame->applied = aof->applied_written = aof->applied;
    put_frame(aof, frame, payload);
}

void aof__clear_effects(struct aof *aof) {
    struct engine *engine = &aof->shard->engine;
    buf_clear(&engine->effects, EFFECTS_KEEP_BYTES);
    engine->effects_db = -1;
    aof->seen = 0;
}

static void mark_effects_seen(struct aof *aof) {
    aof->seen = aof->shard->engine.effects.len;
    aof->seen_db = aof->shard->engine.effects_db;
}

/* Gives an LSN to the effects that were produced outside any command. */
static void update_floor(struct aof *aof) {
    if (aof->shard->engine.effects.len != aof->seen) {
        commit_note_unkeyed(aof->shard, COMMIT_EFFECT_INCIDENTAL); /* I4 */
        mark_effects_seen(aof);
    }
}

/* I3 */
void aof__end_frame(struct aof *aof) {
    struct engine *engine = &aof->shard->engine;
    if (engine->effects.len == 0)
        return;
    update_floor(aof);
    struct segment_frame frame = {.kind = SEGMENT_EFFECTS, .is_always = aof->sync == AOF_SYNC_ALWAYS};
    append_frame(aof, &frame, buf_bytes(&engine->effects));
    mark_dirty(aof);
    aof__clear_effects(aof);
}

static struct segment_frame txn_part_frame(const struct aof *aof, uint64_t txn_id,
                                           const struct shard_set *participants) {
    return (struct segment_frame){
        .kind = SEGMENT_PART,
        .is_always = aof->sync == AOF_SYNC_ALWAYS,
        .txn_id = txn_id,
        .participants = *participants,
    };
}

/* ---- a replica's input ---- */

uint64_t aof_append_received(struct shard *shard, struct bytes payload) {
    struct aof *aof = shard->aof;
    struct segment_frame frame = {.kind = SEGMENT_RECEIVED, .is_always = aof->sync == AOF_SYNC_ALWAYS};
    aof__end_frame(aof);
    append_frame(aof, &frame, payload);
    mark_dirty(aof);
    return aof->last_seq;
}

/* Returns the number of a command from the link to the primary, and 0 for any other request. */
static uint64_t number_of(const struct shard *shard, const struct request *r) {
    const struct aof_follower *follower = &shard->server->aof->follower;
    if (!(r->flags & REQUEST_FROM_PRIMARY) || !request_may_write(r) ||
        r->to.conn != atomic_load_explicit(&follower->conn, memory_order_relaxed))
        return 0;
    return atomic_load_explicit(&follower->first_number, memory_order_relaxed) + r->to.position;
}

/* ---- reservations ---- */

static struct aof_reservation *reserve(struct shard *shard, const struct request *r,
                                       const struct segment_frame *frame) {
    aof__end_frame(shard->aof); /* I3 */
    announce_txn(shard->aof);
    struct aof_reservation *reservation = queue_frame(shard->aof, frame);
    reservation->number = number_of(shard, r);
    reservation->may_retry = r->flags & REQUEST_MAY_RETRY;
    mark_dirty(shard->aof);
    return reservation;
}

struct aof_reservation *aof_reserve_part(struct shard *shard, const struct request *r, uint64_t txn_id,
                                         const struct shard_set *participants) {
    if (!shard->aof)
        return NULL;
    struct segment_frame frame = txn_part_frame(shard->aof, txn_id, participants);
    return reserve(shard, r, &frame);
}

struct aof_reservation *aof_reserve(struct shard *shard, const struct request *r) {
    if (!shard->aof || !request_may_write(r))
        return NULL;
    if (request_is_txn_part(r))
        return aof_reserve_part(shard, r, r->to.fanout->txn_id, &r->to.fanout->participants);
    struct segment_frame frame = {.kind = SEGMENT_EFFECTS, .is_always = aof_is_always(shard)};
    return reserve(shard, r, &frame);
}

void aof_end_frame(struct shard *shard) {
    aof__end_frame(shard->aof);
}

void aof_leave(struct shard *shard, struct aof_reservation *reservation) {
    buf_put_bytes(&reservation->payload, buf_bytes(&shard->engine.effects));
    aof__clear_effects(shard->aof);
}

size_t aof_savepoint(struct shard *shard) {
    struct aof_reservation *reservation = shard_aof_reservation(shard);
    if (reservation == NULL)
        return 0;
    aof_leave(shard, reservation);
    return reservation->payload.len;
}

void aof_rollback(struct shard *shard, size_t savepoint) {
    struct aof_reservation *reservation = shard_aof_reservation(shard);
    if (reservation == NULL)
        return;
    aof__clear_effects(shard->aof);
    buf_truncate(&reservation->payload, savepoint);
}

void aof_append_reserved(struct aof_reservation *reservation, struct bytes effects) {
    buf_put_bytes(&reservation->payload, effects);
}

bool aof_fill(struct shard *shard, struct aof_reservation *reservation) {
    bool has_effects = reservation->payload.len != 0;
    if (UNLIKELY(reservation->number != 0) && (has_effects || !reservation->may_retry)) { /* I5 */
        reservation->frame.applied = reservation->number;
        shard->aof->applied = MAX_OF(shard->aof->applied, reservation->number);
    }
    reservation->is_filled = true;
    aof__drain(shard->aof);
    return has_effects;
}

/* ---- commands ---- */

void aof_begin(struct shard *shard, bool is_part) {
    struct aof *aof = shard->aof;
    aof->is_own_frame = shard_aof_reservation(shard) != NULL || is_part;
    if (aof->is_own_frame)
        aof__end_frame(aof);
    else
        update_floor(aof);
}

bool aof_has_new_effects(const struct shard *shard) {
    return shard->engine.effects.len != shard->aof->seen;
}

/* Moves the effects of a write that has just run to its reservation or, for a transaction part, to a new frame. */
static void end_own_frame(struct aof *aof, const struct request *r) {
    struct shard *shard = aof->shard;
    aof->is_own_frame = false;
    struct aof_reservation *reservation = shard_aof_reservation(shard);
    if (reservation != NULL) {
        aof_leave(shard, reservation);
        return;
    }
    struct segment_frame frame = txn_part_frame(aof, r->to.fanout->txn_id, &r->to.fanout->participants);
    append_frame(aof, &frame, buf_bytes(&shard->engine.effects));
    mark_dirty(aof);
    aof__clear_effects(aof);
}

void aof_end(struct shard *shard, const struct request *r) {
    struct aof *aof = shard->aof;
    if (aof->sync == AOF_SYNC_ALWAYS && (aof->is_own_frame || aof_has_new_effects(shard)))
        fsync_delay_count_write(&aof->fsync_delay);
    /* I5. A reservation records its own request, and an attempt without effects may be repeated. */
    if (UNLIKELY(r->flags & REQUEST_FROM_PRIMARY) && shard->run->reservation == NULL &&
        (!(r->flags & REQUEST_MAY_RETRY) || aof_has_new_effects(shard)))
        aof->applied = MAX_OF(aof->applied, number_of(shard, r));
    if (aof->is_own_frame)
        end_own_frame(aof, r);
    else
        mark_effects_seen(aof);
}

/* ---- transactions of many requests ---- */

void aof_begin_txn(struct shard *shard, uint64_t txn_id, const struct shard_set *participants) {
    struct aof *aof = shard->aof;
    dcheck(aof->txn_state == AOF_TXN_NONE);
    aof__end_frame(aof);
    (void)commit_reserve(shard, true);
    aof->txn_state = AOF_TXN_WITHOUT_FRAMES;
    aof->txn_part = txn_part_frame(aof, txn_id, participants);
}

/* The pending effects become the part's payload, so most transactions take a single frame. */
void aof_end_txn(struct shard *shard) {
    struct aof *aof = shard->aof;
    if (aof->txn_state == AOF_TXN_NONE)
        return;
    aof->txn_state = AOF_TXN_NONE;
    update_floor(aof);
    (void)commit_reserve(shard, true);
    append_frame(aof, &aof->txn_part, buf_bytes(&shard->engine.effects));
    mark_dirty(aof);
    aof__clear_effects(aof);
}

bool aof_is_in_txn(const struct shard *shard) {
    return shard->aof != NULL && shard->aof->txn_state != AOF_TXN_NONE;
}

/* ---- epoch markers ---- */

void aof__put_marker(struct aof *aof, uint64_t epoch, uint64_t settled) {
    struct segment_frame frame = {
        .kind = SEGMENT_MARKER,
        .is_always = aof->sync == AOF_SYNC_ALWAYS,
        .epoch = epoch,
        .settled = settled,
        .time_ms = config_aof(aof->shard->engine.config)->aof_timestamp_enabled
                       ? (uint64_t)io_wall_ms(aof->shard->io)
                       : 0,
    };
    append_frame(aof, &frame, BYTES_NONE);
    aof->is_dirty = false;
    if (aof->marker_seq == 0) {
        aof->marker_seq = aof->last_seq;
        aof->marker_epoch = epoch;
    } else {
        aof->next_marker_seq = aof->last_seq;
        aof->next_marker_epoch = epoch;
    }
}

void aof_append_marker(struct shard *shard, uint64_t epoch, uint64_t settled, enum aof_sync sync) {
    struct aof *aof = shard->aof;
    dcheck(aof->txn_state == AOF_TXN_NONE);
    aof__end_frame(aof);
    /* Writes acknowledged by fsync from now on depend on all earlier ones, so the marker that begins appendfsync always
     * commits like a transaction part. */
    bool begins_always = sync == AOF_SYNC_ALWAYS && aof->sync != AOF_SYNC_ALWAYS;
    if (begins_always)
        commit_track_write_all(shard, commit_note_newest(shard->commit, commit_reserve(shard, true), false));
    aof__put_marker(aof, epoch, settled);
    if (begins_always)
        aof->always_seq = aof->last_seq;
    if (aof->sync == AOF_SYNC_ALWAYS)
        aof->always_end_seq = aof->last_seq;
    aof->sync = sync;
}

void aof_append_first_marker(struct shard *shard, uint64_t epoch, enum aof_sync sync) {
    shard->aof->sync = sync;
    aof_append_marker(shard, epoch, 0, sync);
}

void aof_append_recovery_marker(struct shard *shard, uint64_t epoch, uint64_t settled) {
    struct aof *aof = shard->aof;
    aof->always_seq = aof->last_seq + 1; /* the recovered frames may be from another policy */
    aof__put_marker(aof, epoch, settled);
    aof_writer_sync_now(&aof->writer);
}

enum aof_sync aof_policy(const struct shard *shard) {
    return shard->aof->sync;
}
