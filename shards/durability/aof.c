/* aof.c: builds frames from effects and computes the LSN that each reply waits for.
 *
 * The AOF is in arrival order, not execution order. A request that waits for a locked key runs after later arrivals,
 * and a transaction's effects return later still. But only the arrival order is consistent across shards
 * (delivery.h), so using it ensures that a marker never splits a transaction and that commit groups (commit_group.h)
 * have no cycles. Replay gives the same data, because requests that conflict with a waiting one queue after it
 * (key_locks.h) and all others commute with it.
 *   I1  `queue` holds the frames from the first unfilled reservation on. If it is empty, they go directly to the
 *       writer.
 *   I2  last_lsn belongs to the last frame or reservation. Pending effects get last_lsn + 1 when their frame ends.
 *   I3  Pending effects become a frame before a request gets its own, so each payload starts with no database
 *       selected and the frames for one key are in execution order.
 *   I4  Effects not produced by a command (eviction, expiration) raise floor_lsn, which all later reads wait for.
 *   I5  acked = commit_queue_limit is the highest LSN whose replies may be sent. It never decreases.
 *
 * A hash collision in last_write can make a read wait unnecessarily, but never makes it skip a required wait. */
#include "shards/durability/aof.h"

#include "core/base/mem.h"
#include "shards/durability/aof_internal.h"
#include "shards/durability/aof_state.h"
#include "shards/durability/disk_stall.h"
#include "shards/durability/fsync_delay.h"
#include "shards/request/fanout.h"
#include "shards/request/request_keys.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"

enum { KEY_HASHES_MAX = 64, EFFECTS_KEEP_BYTES = 256 * 1024 };

bool aof_is_always(const struct shard *shard) {
    return shard->aof != NULL && shard->aof->sync == AOF_SYNC_ALWAYS;
}

bool aof_holds_replies(const struct shard *shard) {
    return shard->aof != NULL && !shard->aof->is_disabling;
}

/* Under everysec and no, reads continue while the AOF cannot be written. */
static bool reads_must_wait(const struct aof *aof) {
    return aof->sync == AOF_SYNC_ALWAYS ||
           (!aof->is_disabling && !disk_stall_is_active(aof->shard->server->aof_stall) &&
            atomic_load_explicit(&aof->shard->server->aof->fault, memory_order_relaxed) == ERR_OK);
}

/* ---- frames ---- */

static void write_frame(struct aof *aof, struct segment_frame *frame, uint64_t seq, struct bytes payload) {
    frame->known = aof->acked >= aof->always_lsn ? aof->acked : 0;
    uint64_t given = aof_writer_append(&aof->writer, frame, payload);
    must(given == seq);
    if (frame->kind == SEGMENT_MARKER)
        atomic_store_explicit(&aof->shard->aof_status->appended_epoch, frame->epoch, memory_order_release);
}

static struct aof_reservation *queue_frame(struct aof *aof, const struct segment_frame *frame) {
    struct aof_reservation *reservation = mem_zalloc(sizeof *reservation);
    reservation->frame = *frame;
    reservation->seq = ++aof->last_lsn;
    link_push_back(&aof->queue, &reservation->link);
    return reservation;
}

/* Maintains I1. */
void aof__drain(struct aof *aof) {
    while (!link_is_empty(&aof->queue)) {
        struct aof_reservation *reservation = CONTAINER_OF(aof->queue.next, struct aof_reservation, link);
        if (!reservation->is_filled)
            return;
        write_frame(aof, &reservation->frame, reservation->seq, buf_bytes(&reservation->payload));
        link_remove(&reservation->link);
        aof->queued_bytes -= reservation->counted;
        buf_deinit(&reservation->payload);
        mem_free(reservation);
    }
}

/* Bookkeeping for every frame other than a marker. */
static void track_frame(struct aof *aof, const struct segment_frame *frame, uint64_t seq) {
    if (frame->kind == SEGMENT_PART)
        commit_queue_add_part(&aof->commits, seq);
    if (aof->is_dirty)
        return;
    aof->is_dirty = true;
    atomic_store_explicit(&aof->shard->server->aof->is_dirty, true, memory_order_relaxed);
}

/* Appends a complete frame, queuing it if an earlier reservation is unfilled. */
static void append_frame(struct aof *aof, struct segment_frame *frame, struct bytes payload) {
    if (link_is_empty(&aof->queue)) {
        write_frame(aof, frame, ++aof->last_lsn, payload);
    } else {
        struct aof_reservation *reservation = queue_frame(aof, frame);
        buf_put_bytes(&reservation->payload, payload);
        reservation->is_filled = true;
        reservation->counted = payload.len + sizeof *reservation;
        aof->queued_bytes += reservation->counted;
    }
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

/* Accounts for effects that no command produced. */
static void update_floor(struct aof *aof) {
    if (aof->shard->engine.effects.len != aof->seen) {
        aof->floor_lsn = aof->last_lsn + 1; /* I4 */
        mark_effects_seen(aof);
    }
}

/* See I3. */
void aof__end_frame(struct aof *aof) {
    struct engine *engine = &aof->shard->engine;
    if (engine->effects.len == 0)
        return;
    update_floor(aof);
    struct segment_frame frame = {.kind = SEGMENT_EFFECTS, .is_always = aof->sync == AOF_SYNC_ALWAYS};
    append_frame(aof, &frame, buf_bytes(&engine->effects));
    track_frame(aof, &frame, aof->last_lsn);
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

static bool is_txn_part(const struct request *r) {
    return (r->flags & REQUEST_IS_PART) && r->to.fanout != NULL;
}

/* ---- reservations ---- */

static struct aof_reservation *reserve(struct shard *shard, const struct segment_frame *frame) {
    aof__end_frame(shard->aof); /* I3 */
    struct aof_reservation *reservation = queue_frame(shard->aof, frame);
    track_frame(shard->aof, frame, reservation->seq);
    return reservation;
}

struct aof_reservation *aof_reserve_part(struct shard *shard, uint64_t txn_id,
                                         const struct shard_set *participants) {
    if (!shard->aof)
        return NULL;
    struct segment_frame frame = txn_part_frame(shard->aof, txn_id, participants);
    return reserve(shard, &frame);
}

struct aof_reservation *aof_reserve(struct shard *shard, const struct request *r) {
    if (!shard->aof || !request_may_write(r))
        return NULL;
    if (is_txn_part(r))
        return aof_reserve_part(shard, r->to.fanout->txn_id, &r->to.fanout->participants);
    struct segment_frame frame = {.kind = SEGMENT_EFFECTS, .is_always = aof_is_always(shard)};
    return reserve(shard, &frame);
}

void aof_enter(struct shard *shard) {
    aof__end_frame(shard->aof);
}

void aof_leave(struct shard *shard, struct aof_reservation *reservation) {

    buf_put_bytes(&reservation->payload, buf_bytes(&shard->engine.effects));
    aof__clear_effects(shard->aof);
}

void aof_append_reserved(struct aof_reservation *reservation, struct bytes effects) {
    buf_put_bytes(&reservation->payload, effects);
}

uint64_t aof_fill(struct shard *shard, struct aof_reservation *reservation) {
    uint64_t seq = reservation->seq;
    bool is_read = reservation->payload.len == 0;
    bool must_wait =
        reservation->frame.is_always || (is_read ? reads_must_wait(shard->aof) : !shard->aof->is_disabling);
    reservation->is_filled = true;
    aof__drain(shard->aof);
    return must_wait ? seq : 0;
}

/* ---- commands ---- */

void aof_begin(struct shard *shard, const struct request *r) {
    struct aof *aof = shard->aof;
    aof->is_own_frame = shard_aof_reservation(shard) != NULL || is_txn_part(r);
    if (aof->is_own_frame)
        aof__end_frame(aof);
    else
        update_floor(aof);
}

/* Completes the separate frame of an executed write and returns its LSN. */
static uint64_t end_own_frame(struct aof *aof, const struct request *r) {
    struct shard *shard = aof->shard;
    aof->is_own_frame = false;
    struct aof_reservation *reservation = shard_aof_reservation(shard);
    if (reservation != NULL) {
        aof_leave(shard, reservation);
        return reservation->seq;
    }
    struct segment_frame frame = txn_part_frame(aof, r->to.fanout->txn_id, &r->to.fanout->participants);
    append_frame(aof, &frame, buf_bytes(&shard->engine.effects));
    track_frame(aof, &frame, aof->last_lsn);
    aof__clear_effects(aof);
    return aof->last_lsn;
}

/* The newest LSN, counting the frame that pending effects will form. */
static uint64_t newest_lsn(const struct aof *aof) {
    return aof->last_lsn + (aof->shard->engine.effects.len > 0);
}

void aof_track_write(struct shard *shard, uint64_t hash, uint64_t lsn) {
    uint64_t *last = &shard->aof->last_write[hash & (AOF_LAST_WRITES - 1)];
    /* No entry exceeds the newest LSN, so the common case avoids a load that would miss the cache. */
    if (LIKELY(lsn >= newest_lsn(shard->aof)) || lsn > *last)
        *last = lsn;
}

uint64_t aof_read_lsn(const struct shard *shard, uint64_t hash) {
    const struct aof *aof = shard->aof;
    uint64_t last = aof->last_write[hash & (AOF_LAST_WRITES - 1)];
    uint64_t lsn = last > aof->floor_lsn ? last : aof->floor_lsn;
    bool must_wait = lsn > aof->acked && reads_must_wait(aof) && !INJECTED(NO_READ_WAIT);
    return must_wait ? lsn : 0;
}

void aof_track_write_all(struct shard *shard, uint64_t lsn) {
    if (lsn > shard->aof->floor_lsn)
        shard->aof->floor_lsn = lsn;
}

uint64_t aof_read_all_lsn(const struct shard *shard) {
    const struct aof *aof = shard->aof;
    bool must_wait = newest_lsn(aof) > aof->acked && reads_must_wait(aof);
    return must_wait ? newest_lsn(aof) : 0;
}

void aof_request_commit_notice(struct shard *shard, unsigned coordinator) {
    shard_set_add(&shard->aof->to_notify, coordinator);
    shard->aof->notify_lsn[coordinator] = newest_lsn(shard->aof);
}

/* Collects the hashes of the request's keys. Returns false if there are more than KEY_HASHES_MAX or it may access
 * undeclared keys. */
static bool collect_key_hashes(struct shard *shard, const struct request *r, uint64_t *hashes,
                               unsigned *count_out) {
    *count_out = 0;
    if (r->command->scope == SCOPE_ALL || r->multi != NULL)
        return false;
    if (r->command->scope == SCOPE_KEY && r->hash) {
        hashes[(*count_out)++] = r->hash;
        return true;
    }
    if (r->command->keyspec_count == 0)
        return true;
    if (request_has_undeclared_keys(shard, r))
        return false;
    *count_out = request_key_hashes(shard, r, hashes, KEY_HASHES_MAX);
    return *count_out <= KEY_HASHES_MAX;
}

/* Records that frame `seq` writes the request's keys, and returns it. */
static uint64_t lsn_for_write(struct shard *shard, const struct request *r, uint64_t seq) {
    if (shard->aof->sync == AOF_SYNC_ALWAYS)
        fsync_delay_count_write(&shard->aof->fsync_delay);
    uint64_t hashes[KEY_HASHES_MAX];
    unsigned count;
    if (collect_key_hashes(shard, r, hashes, &count))
        for (unsigned i = 0; i < count; i++)
            aof_track_write(shard, hashes[i], seq);
    else
        aof_track_write_all(shard, seq);
    return seq;
}

/* Returns the LSN that a command without effects must wait for, or 0. */
static uint64_t lsn_for_read(struct shard *shard, const struct request *r) {
    uint64_t hashes[KEY_HASHES_MAX];
    unsigned count;
    if (!collect_key_hashes(shard, r, hashes, &count))
        return aof_read_all_lsn(shard);
    uint64_t lsn = 0;
    for (unsigned i = 0; i < count; i++) {
        uint64_t one = aof_read_lsn(shard, hashes[i]);
        lsn = one > lsn ? one : lsn;
    }
    return lsn;
}

uint64_t aof_end(struct shard *shard, const struct request *r) {
    struct aof *aof = shard->aof;
    bool has_own_frame = aof->is_own_frame;
    bool has_effects = shard->engine.effects.len != aof->seen;
    bool has_written = has_own_frame || has_effects;
    uint64_t seq = aof->last_lsn + 1;
    if (has_own_frame)
        seq = end_own_frame(aof, r);
    else
        mark_effects_seen(aof);
    if (aof->is_disabling || newest_lsn(aof) <= aof->acked)
        return 0;
    if (has_written && !(has_effects && request_may_write(r)) && !reads_must_wait(aof))
        return 0; /* a read that expired a key, or a write that changed nothing */
    uint64_t lsn = has_written ? lsn_for_write(shard, r, seq) : lsn_for_read(shard, r);
    if (lsn) {
        shard_set_add(&aof->to_notify, r->to.coordinator);
        aof->notify_lsn[r->to.coordinator] = newest_lsn(aof);
    }
    return lsn;
}

/* ---- epoch markers ---- */

void aof__put_marker(struct aof *aof, uint64_t epoch, uint64_t settled) {
    struct segment_frame frame = {
        .kind = SEGMENT_MARKER,
        .is_always = aof->sync == AOF_SYNC_ALWAYS,
        .epoch = epoch,
        .settled = settled,
        .time_ms =
            aof->shard->engine.config->aof_timestamp_enabled ? (uint64_t)io_wall_ms(aof->shard->io) : 0,
    };
    append_frame(aof, &frame, BYTES_NONE);
    aof->is_dirty = false;
    if (aof->marker_lsn == 0) {
        aof->marker_lsn = aof->last_lsn;
        aof->marker_epoch = epoch;
    } else {
        aof->next_marker_lsn = aof->last_lsn;
        aof->next_marker_epoch = epoch;
    }
}

void aof_append_marker(struct shard *shard, uint64_t epoch, uint64_t settled, enum aof_sync sync) {
    struct aof *aof = shard->aof;
    aof__end_frame(aof);
    aof__put_marker(aof, epoch, settled);
    if (sync == AOF_SYNC_ALWAYS && aof->sync != AOF_SYNC_ALWAYS) {
        /* Writes acknowledged by fsync from now on depend on all earlier ones, so the marker commits like a
         * transaction part. */
        commit_queue_add_part(&aof->commits, aof->last_lsn);
        aof->floor_lsn = aof->always_lsn = aof->last_lsn;
    }
    if (aof->sync == AOF_SYNC_ALWAYS)
        aof->always_end_lsn = aof->last_lsn;
    aof->sync = sync;
}

void aof_append_first_marker(struct shard *shard, uint64_t epoch, enum aof_sync sync) {
    shard->aof->sync = sync;
    aof_append_marker(shard, epoch, 0, sync);
}

void aof_append_recovery_marker(struct shard *shard, uint64_t epoch, uint64_t settled) {
    struct aof *aof = shard->aof;
    aof->always_lsn = aof->last_lsn + 1; /* the recovered frames may be from another policy */
    aof__put_marker(aof, epoch, settled);
    aof_writer_sync_now(&aof->writer);
}

enum aof_sync aof_policy(const struct shard *shard) {
    return shard->aof->sync;
}
