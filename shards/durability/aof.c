/* aof.c: from effects to frames, and from durable frames to replies.
 *
 * The order of the log is the order of arrival. A request that waits for a locked key runs later than requests that
 * came after it, and a transaction's share comes home later still; but their effects belong where they arrived,
 * because the order locks make the order of arrival, and only that, the same on all shards: so a mark cuts no
 * transaction in two, and resolving parts (commit_group.h) has no cycles. Replaying in that order gives the same data,
 * because whatever conflicts with a waiting request waits behind it (key_locks.h), and the rest commutes.
 *
 *   I1  `queue` holds the places from the first unfilled one on; if it is empty, frames go to the writer at once.
 *   I2  last_seq is the number of the last frame or place; pending plain effects get last_seq + 1 whenever they are
 *       cut.
 *   I3  before a frame of its own is made, pending plain effects are cut into a frame, so that each frame's payload
 *       begins with no database selected and frames keep the order of execution within a key.
 *   I4  effects that no command made (eviction, expiry) lift `floor`: everything read after them waits for them.
 *   I5  acked = commit_queue_limit is the last frame that replies may stand on; it only rises.
 *
 * A reader of a key that shares its slot in last_write with one written just now waits although it need not: at worst
 * an fsync too many is waited for, never one too few. */
#include "shards/durability/aof.h"

#include "core/base/mem.h"
#include "core/cmd/generic/sort_plan.h"
#include "shards/durability/aof_internal.h"
#include "shards/durability/aof_state.h"
#include "shards/durability/disk_stall.h"
#include "shards/durability/group_commit.h"
#include "shards/request/fanout.h"
#include "shards/request/request_keys.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"

enum { LOG_HASHES = 64, LOG_KEEP_BYTES = 256 * 1024 };

bool aof_is_always(const struct shard *shard) {
    return shard->aof != NULL && shard->aof->sync == AOF_SYNC_ALWAYS;
}

bool aof_holds_replies(const struct shard *shard) {
    return shard->aof != NULL && !shard->aof->is_leaving;
}

/* Under everysec and no, reads continue while the AOF cannot be written. */
static bool log_holds_reads(const struct aof *log) {
    return log->sync == AOF_SYNC_ALWAYS ||
           (!log->is_leaving && !disk_stall_is_active(log->shard->server->aof_stall) &&
            atomic_load_explicit(&log->shard->server->aof->fault, memory_order_relaxed) == ERR_OK);
}

/* ---- frames ---- */

static void log_write_frame(struct aof *log, struct segment_frame *frame, uint64_t seq,
                            struct bytes payload) {
    frame->known = log->acked >= log->always_seq ? log->acked : 0;
    uint64_t given = aof_writer_append(&log->writer, frame, payload);
    must(given == seq);
    if (frame->kind == SEGMENT_MARKER)
        atomic_store_explicit(&log->shard->aof_status->appended_epoch, frame->epoch, memory_order_release);
}

static struct aof_slot *log_queue_slot(struct aof *log, const struct segment_frame *frame) {
    struct aof_slot *slot = mem_zalloc(sizeof *slot);
    slot->frame = *frame;
    slot->seq = ++log->last_seq;
    link_push_back(&log->queue, &slot->link);
    return slot;
}

/* Moves filled places to the writer (I1). */
void aof__drain(struct aof *log) {
    while (!link_is_empty(&log->queue)) {
        struct aof_slot *slot = CONTAINER_OF(log->queue.next, struct aof_slot, link);
        if (!slot->is_filled)
            return;
        log_write_frame(log, &slot->frame, slot->seq, buf_bytes(&slot->payload));
        link_remove(&slot->link);
        log->queued_bytes -= slot->counted;
        buf_deinit(&slot->payload);
        mem_free(slot);
    }
}

/* Notes what every frame but a mark means. */
static void log_note_frame(struct aof *log, const struct segment_frame *frame, uint64_t seq) {
    if (frame->kind == SEGMENT_PART)
        commit_queue_add_part(&log->commits, seq);
    if (log->is_dirty)
        return;
    log->is_dirty = true;
    atomic_store_explicit(&log->shard->server->aof->is_dirty, true, memory_order_relaxed);
}

/* Makes a frame that is complete. */
static void log_put_frame(struct aof *log, struct segment_frame *frame, struct bytes payload) {
    if (link_is_empty(&log->queue)) {
        log_write_frame(log, frame, ++log->last_seq, payload);
    } else {
        struct aof_slot *slot = log_queue_slot(log, frame);
        buf_put_bytes(&slot->payload, payload);
        slot->is_filled = true;
        slot->counted = payload.len + sizeof *slot;
        log->queued_bytes += slot->counted;
    }
}

void aof__clear_effects(struct aof *log) {
    struct engine *engine = &log->shard->engine;
    buf_clear(&engine->effects, LOG_KEEP_BYTES);
    engine->effects_db = -1;
    log->seen = 0;
}

static void log_see_effects(struct aof *log) {
    log->seen = log->shard->engine.effects.len;
    log->seen_db = log->shard->engine.effects_db;
}

/* Effects that came from no command. */
static void log_check_floor(struct aof *log) {
    if (log->shard->engine.effects.len != log->seen) {
        log->floor = log->last_seq + 1; /* I4 */
        log_see_effects(log);
    }
}

/* Pending plain effects become a frame (I3). */
void aof__end_frame(struct aof *log) {
    struct engine *engine = &log->shard->engine;
    if (engine->effects.len == 0)
        return;
    log_check_floor(log);
    struct segment_frame frame = {.kind = SEGMENT_EFFECTS, .is_always = log->sync == AOF_SYNC_ALWAYS};
    log_put_frame(log, &frame, buf_bytes(&engine->effects));
    log_note_frame(log, &frame, log->last_seq);
    aof__clear_effects(log);
}

static struct segment_frame log_part_frame(const struct aof *log, uint64_t txn_id,
                                           const struct shard_set *participants) {
    return (struct segment_frame){
        .kind = SEGMENT_PART,
        .is_always = log->sync == AOF_SYNC_ALWAYS,
        .txn_id = txn_id,
        .participants = *participants,
    };
}

static bool log_is_part(const struct request *r) {
    return (r->flags & REQUEST_IS_PART) && r->to.fanout != NULL;
}

/* ---- places ---- */

static struct aof_slot *log_keep(struct shard *shard, const struct segment_frame *frame) {
    aof__end_frame(shard->aof); /* I3 */
    struct aof_slot *slot = log_queue_slot(shard->aof, frame);
    log_note_frame(shard->aof, frame, slot->seq);
    return slot;
}

struct aof_slot *aof_reserve_txn_slot(struct shard *shard, uint64_t txn_id,
                                      const struct shard_set *participants) {
    if (!shard->aof)
        return NULL;
    struct segment_frame frame = log_part_frame(shard->aof, txn_id, participants);
    return log_keep(shard, &frame);
}

struct aof_slot *aof_reserve_slot(struct shard *shard, const struct request *r) {
    if (!shard->aof || !request_may_write(r))
        return NULL;
    if (log_is_part(r))
        return aof_reserve_txn_slot(shard, r->to.fanout->txn_id, &r->to.fanout->participants);
    struct segment_frame frame = {.kind = SEGMENT_EFFECTS, .is_always = aof_is_always(shard)};
    return log_keep(shard, &frame);
}

void aof_slot_begin(struct shard *shard, const struct aof_slot *slot) {
    if (slot)
        aof__end_frame(shard->aof);
}

void aof_slot_end(struct shard *shard, struct aof_slot *slot) {
    if (!slot)
        return;
    buf_put_bytes(&slot->payload, buf_bytes(&shard->engine.effects));
    aof__clear_effects(shard->aof);
}

static void log_give_up_place(struct aof *log, struct aof_slot *slot) {
    slot->is_filled = true;
    aof__drain(log);
}

void aof_slot_append(struct aof_slot *slot, struct bytes effects) {
    buf_put_bytes(&slot->payload, effects);
}

uint64_t aof_slot_fill(struct shard *shard, struct aof_slot *slot) {
    uint64_t seq = slot->seq;
    bool is_read = slot->payload.len == 0;
    bool must_wait =
        slot->frame.is_always || (is_read ? log_holds_reads(shard->aof) : !shard->aof->is_leaving);
    log_give_up_place(shard->aof, slot);
    return must_wait ? seq : 0;
}

/* ---- commands ---- */

void aof_begin(struct shard *shard, const struct request *r) {
    struct aof *log = shard->aof;
    log->is_own_frame = r->aof_slot != NULL || log_is_part(r);
    if (log->is_own_frame)
        aof__end_frame(log);
    else
        log_check_floor(log);
}

/* The frame of its own of a write that has run; gives its number. */
static uint64_t log_end_own(struct aof *log, const struct request *r) {
    struct shard *shard = log->shard;
    log->is_own_frame = false;
    if (r->aof_slot) {
        uint64_t seq = r->aof_slot->seq;
        aof_slot_end(shard, r->aof_slot);
        log_give_up_place(log, r->aof_slot);
        return seq;
    }
    struct segment_frame frame = log_part_frame(log, r->to.fanout->txn_id, &r->to.fanout->participants);
    log_put_frame(log, &frame, buf_bytes(&shard->engine.effects));
    log_note_frame(log, &frame, log->last_seq);
    aof__clear_effects(log);
    return log->last_seq;
}

/* The last frame there is or will be. */
static uint64_t log_newest(const struct aof *log) {
    return log->last_seq + (log->shard->engine.effects.len > 0);
}

void aof_track_write(struct shard *shard, uint64_t hash, uint64_t lsn) {
    uint64_t *last = &shard->aof->last_write[hash & (AOF_LAST_WRITES - 1)];
    /* No entry exceeds the newest ticket, so the usual case does not wait for a load that misses the cache. */
    if (LIKELY(lsn >= log_newest(shard->aof)) || lsn > *last)
        *last = lsn;
}

uint64_t aof_read_lsn(const struct shard *shard, uint64_t hash) {
    const struct aof *log = shard->aof;
    uint64_t last = log->last_write[hash & (AOF_LAST_WRITES - 1)];
    uint64_t lsn = last > log->floor ? last : log->floor;
    bool must_wait = lsn > log->acked && log_holds_reads(log) && !INJECTED(NO_READ_WAIT);
    return must_wait ? lsn : 0;
}

void aof_track_write_all(struct shard *shard, uint64_t lsn) {
    if (lsn > shard->aof->floor)
        shard->aof->floor = lsn;
}

uint64_t aof_read_all_lsn(const struct shard *shard) {
    const struct aof *log = shard->aof;
    bool must_wait = log_newest(log) > log->acked && log_holds_reads(log);
    return must_wait ? log_newest(log) : 0;
}

void aof_request_commit_notice(struct shard *shard, unsigned coordinator) {
    shard_set_add(&shard->aof->interested, coordinator);
    shard->aof->wanted[coordinator] = log_newest(shard->aof);
}

/* The hashes of the request's keys, at most LOG_HASHES; false: there are more, or it is about all keys, or about some
 * that it does not name. */
static bool log_hashes(struct shard *shard, const struct request *r, uint64_t *hashes, unsigned *count_out) {
    *count_out = 0;
    if (r->command->scope == SCOPE_ALL || r->command->id == COMMAND_EXEC)
        return false;
    if (r->command->scope == SCOPE_KEY && r->hash) {
        hashes[(*count_out)++] = r->hash;
        return true;
    }
    if (r->command->keyspec_count == 0)
        return true;
    if ((r->command->group == GROUP_SCRIPTING &&
         !shard->server->hooks->has_declared_keys(shard, r->command, r->argv)) ||
        sort_plan_has_patterns(r->command, r->argc, r->argv))
        return false;
    *count_out = request_key_hashes(shard, r, hashes, LOG_HASHES);
    return *count_out <= LOG_HASHES;
}

/* The ticket of a write that frame `seq` holds. */
static uint64_t log_write_ticket(struct shard *shard, const struct request *r, uint64_t seq) {
    if (shard->aof->sync == AOF_SYNC_ALWAYS)
        group_commit_count_write(&shard->aof->group);
    uint64_t hashes[LOG_HASHES];
    unsigned count;
    if (log_hashes(shard, r, hashes, &count))
        for (unsigned i = 0; i < count; i++)
            aof_track_write(shard, hashes[i], seq);
    else
        aof_track_write_all(shard, seq);
    return seq;
}

/* The ticket of a command that has changed nothing. */
static uint64_t log_seen_ticket(struct shard *shard, const struct request *r) {
    uint64_t hashes[LOG_HASHES];
    unsigned count;
    if (!log_hashes(shard, r, hashes, &count))
        return aof_read_all_lsn(shard);
    uint64_t lsn = 0;
    for (unsigned i = 0; i < count; i++) {
        uint64_t one = aof_read_lsn(shard, hashes[i]);
        lsn = one > lsn ? one : lsn;
    }
    return lsn;
}

uint64_t aof_end(struct shard *shard, const struct request *r) {
    struct aof *log = shard->aof;
    bool has_own_frame = log->is_own_frame;
    bool has_effects = shard->engine.effects.len != log->seen;
    bool has_written = has_own_frame || has_effects;
    uint64_t seq = log->last_seq + 1;
    if (has_own_frame)
        seq = log_end_own(log, r);
    else
        log_see_effects(log);
    if (log->is_leaving || log_newest(log) <= log->acked)
        return 0;
    if (has_written && !(has_effects && request_may_write(r)) && !log_holds_reads(log))
        return 0; /* a read that expired a key, or a write that changed nothing */
    uint64_t lsn = has_written ? log_write_ticket(shard, r, seq) : log_seen_ticket(shard, r);
    if (lsn) {
        shard_set_add(&log->interested, r->to.coordinator);
        log->wanted[r->to.coordinator] = log_newest(log);
    }
    return lsn;
}

/* ---- marks ---- */

void aof__put_marker(struct aof *log, uint64_t epoch, uint64_t settled) {
    struct segment_frame frame = {
        .kind = SEGMENT_MARKER,
        .is_always = log->sync == AOF_SYNC_ALWAYS,
        .epoch = epoch,
        .settled = settled,
        .time_ms =
            log->shard->engine.config->aof_timestamp_enabled ? (uint64_t)io_wall_ms(log->shard->io) : 0,
    };
    log_put_frame(log, &frame, BYTES_NONE);
    log->is_dirty = false;
    if (log->marker_seq == 0) {
        log->marker_seq = log->last_seq;
        log->marker_epoch = epoch;
    } else {
        log->next_marker_seq = log->last_seq;
        log->next_marker_epoch = epoch;
    }
}

void aof_append_marker(struct shard *shard, uint64_t epoch, uint64_t settled, enum aof_sync sync) {
    struct aof *log = shard->aof;
    aof__end_frame(log);
    aof__put_marker(log, epoch, settled);
    if (sync == AOF_SYNC_ALWAYS && log->sync != AOF_SYNC_ALWAYS) {
        /* What was not acknowledged by fsync so far is a dependency of all that will be: the mark counts as a part. */
        commit_queue_add_part(&log->commits, log->last_seq);
        log->floor = log->always_seq = log->last_seq;
    }
    if (log->sync == AOF_SYNC_ALWAYS)
        log->always_end_seq = log->last_seq;
    log->sync = sync;
}

void aof_append_first_marker(struct shard *shard, uint64_t epoch, enum aof_sync sync) {
    shard->aof->sync = sync;
    aof_append_marker(shard, epoch, 0, sync);
}

void aof_append_recovery_marker(struct shard *shard, uint64_t epoch, uint64_t settled) {
    struct aof *log = shard->aof;
    log->always_seq = log->last_seq + 1; /* the recovered frames may be from another policy */
    aof__put_marker(log, epoch, settled);
    aof_writer_sync_now(&log->writer);
}

enum aof_sync aof_policy(const struct shard *shard) {
    return shard->aof->sync;
}
