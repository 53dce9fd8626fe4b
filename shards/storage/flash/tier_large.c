/* tier_large.c: encodes a value piece by piece, and appends each piece before it makes the next. So a move needs the
 * memory of one piece, and pauses whenever its slice ends or the device is behind.
 *
 * A value that has been promoted keeps its old pieces pinned (tier_promoted.h). Each new piece that equals the old one
 * in its place is not written again.
 *
 * So a change in place, as by SETRANGE, costs only the pieces that differ. One that shifts the contents, such as
 * LPOP, rewrites all that follow.
 *
 *   I1  The value does not change during the move. A shard's own key is locked, and a load waits for the move
 *       (tier_spill__is_behind_load). Expiry and the like may still delete the key, so each slice looks it up.
 *   I2  The move is given up for a request that waits for its lock, because the value is then in use. After
 *       LARGE_GIVE_WAY_MAX such moves in a row the request waits instead, or RAM might never be freed.
 *   I3  While the shard lock is wanted, no key lock can be had. A move that begins then runs to its end at once,
 *       as does that of a running request's own value (write.is_blocking). It may pass a move that is a task.
 *   I4  The pieces are live from when they are appended, so the file counts them, and collections leave them alone.
 *   I5  A move that has found no room for LARGE_PATIENCE_MS is given up. For LARGE_WARY_MS, moves then begin only if
 *       free regions hold the whole value, so that attempts do not wear the device. */
#include "shards/storage/flash/tier_large.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/value/lazyfree.h"
#include "core/value/str.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_promoted.h"
#include "shards/storage/flash/tier_spill.h"
#include "shards/storage/flash/tier_wanted.h"
#include "shards/storage/flash/tier_write.h"
#include "shards/storage/memory/eviction_victim.h"

enum {
    LARGE_GIVE_WAY_MAX = 2,   /* I2 */
    LARGE_PATIENCE_MS = 1000, /* I5 */
    LARGE_WARY_MS = 5000,
};

struct large_move {
    struct task task;
    struct lock_waiter lock; /* held if is_running is set */
    struct engine *engine;
    struct evict_victim victim; /* the entry is NULL before the first slice */
    uint64_t dirty;             /* of the engine, at the first slice */
    uint64_t earlier;           /* the location that the value had before its promotion, pinned; or 0 */
    struct tier_encoder encoder;
    struct bytes record; /* the next piece, if it has been encoded */
    struct DYNARRAY(struct tier_piece) pieces;
    struct tier_split_head head;
    uint64_t bytes;      /* of the pieces */
    int64_t progress_ms; /* monotonic time of the last piece */
    bool is_waiting;     /* the task is delayed */
};

static void large_end(struct tier *tier) {
    struct shard *shard = tier->shard;
    struct large_move *move = tier->large.move;
    tier->large.move = NULL;
    for (size_t i = 0; i < move->pieces.count; i++)
        tier__set_live(tier, move->pieces.items[i].location, false); /* I4 */
    if (move->earlier != 0)
        tier__unpin(tier, move->earlier);
    if (link_is_linked(&move->task.link))
        link_remove(&move->task.link);
    tier_encoder_deinit(&move->encoder);
    DYNARRAY_DEINIT(&move->pieces);
    if (move->lock.is_running) {
        key_locks_leave(&shard->locks, &move->lock);
        key_locks_run_ready(shard, &shard->locks);
    }
    mem_free(move);
}

void tier_large__cancel(struct tier *tier) {
    if (tier->large.move != NULL)
        large_end(tier);
}

/* ---- pieces ---- */

static struct entry *large_find(const struct large_move *move) {
    return keyspace_tier_find_movable(engine_find_db(move->engine, move->victim.db), move->victim.hash);
}

/* Returns false if the value cannot move any more. */
static bool large_open(struct tier *tier, struct large_move *move) {
    struct entry *e = move->victim.entry = large_find(move);
    bool is_wanted = tier_wanted__has(tier, move->victim.hash) && !tier->write.is_blocking; /* I3 */
    if (e == NULL || is_wanted || !tier_encoder_begin(&move->encoder, move->engine, e, move->victim.db))
        return false;
    move->dirty = move->engine->stats.dirty;
    move->earlier = tier_promoted__take_split(tier, &move->victim);
    move->head.piece_bytes = (uint32_t)MIN_OF(tier__value_bytes_max(tier, e), TIER_STEP_BYTES);
    return true;
}

/* The location of the piece that the value had in the next place, if that has this digest; else 0. */
static uint64_t large_find_unchanged(const struct tier *tier, const struct large_move *move,
                                     uint64_t digest) {
    const struct tier_split *earlier = move->earlier != 0 ? tier_split_find(tier->file, move->earlier) : NULL;
    size_t i = move->pieces.count;
    return earlier != NULL && i < earlier->head.piece_count && earlier->pieces[i].digest == digest
               ? earlier->pieces[i].location
               : 0;
}

/* Adds the next piece. Returns false if there is no room for it yet. With `may_wait`, the device may also be behind. */
static bool large_add_piece(struct tier *tier, struct large_move *move, bool may_wait) {
    uint64_t *counters = tier->shard->engine.counters;
    if (move->record.ptr == NULL)
        move->record = tier_encoder_next(&move->encoder, move->head.piece_bytes);
    struct tier_piece piece = {.digest = tier_record_digest(move->record, tier->file->identity)};
    uint64_t kept = piece.location = large_find_unchanged(tier, move, piece.digest);
    if (kept == 0)
        piece.location = may_wait ? tier_write__append(tier, TIER_STREAM_NEW, move->record)
                                  : tier_write__append_now(tier, TIER_STREAM_NEW, move->record);
    if (piece.location == 0)
        return false;
    counters[kept != 0 ? COUNTER_flash_reused_bytes : COUNTER_flash_spilled_bytes] += move->record.len;
    tier__set_live(tier, piece.location, true); /* I4 */
    tier__note_progress(tier);
    DYNARRAY_PUSH(&move->pieces, piece);
    move->bytes += move->record.len;
    move->progress_ms = tier->shard->host.now_ms;
    move->record = BYTES_NONE;
    return true;
}

static bool large_is_complete(const struct large_move *move) {
    return move->record.ptr == NULL && tier_encoder_is_done(&move->encoder);
}

/* Replaces the value with its stub. A value that has come out as one piece is not split. */
static void large_commit(struct tier *tier, struct large_move *move) {
    struct entry *stub = entry_new_stub(move->victim.entry, move->pieces.items[0].location, 0);
    struct entry_stub_fields fields = entry_stub_split(stub);
    bool is_split = move->pieces.count > 1;
    if (move->bytes > TIER_SPLIT_BYTES_MAX) {
        entry_free(stub);
        return;
    }
    move->head.plain_bytes = move->encoder.taken_bytes;
    move->head.piece_count = (uint32_t)move->pieces.count;
    move->head.kind = fields.kind;
    move->head.length_bin = fields.length_bin;
    unsigned returns = tier_promoted__forget(tier, &move->victim);
    if (is_split) {
        entry_set_location(stub, tier_split_add(tier->file, move->head, move->pieces.items));
        struct tier_split *split = tier_split_find(tier->file, entry_location(stub));
        split->left_ms = io_fresh_ns(tier->shard->io) / NS_PER_MS;
        split->seen_used_bytes = atomic_load_explicit(&tier->file->split_used_bytes, memory_order_relaxed);
        split->returns = returns;
    }
    tier__exchange(tier, move->engine, &move->victim, stub);
    if (is_split)
        tier__unpin(tier, entry_location(stub));
    lazyfree_put(&tier->shard->engine.lazyfree, move->victim.entry);
    tier->large.given_way = 0;
}

static void large_note_no_room(struct tier *tier) { /* I5 */
    tier->large.wary_until_ms = tier->shard->host.now_ms + LARGE_WARY_MS;
}

/* I3 */
static bool large_is_immediate(const struct tier *tier) {
    return key_locks_has_shard_lock(&tier->shard->locks) || tier->write.is_blocking;
}

static void large_run_to_end(struct tier *tier, struct large_move *move) {
    while (!large_is_complete(move) && large_add_piece(tier, move, false)) {
    }
    if (large_is_complete(move))
        large_commit(tier, move);
    else
        large_note_no_room(tier);
}

/* ---- the task ---- */

/* Returns false if the move must end. */
static bool large_may_go_on(struct tier *tier, struct large_move *move) {
    struct shard *shard = tier->shard;
    if (move->victim.entry == NULL) {
        if (busy_interrupts_command(tier->shard) || !large_open(tier, move))
            return false;
        if (large_is_immediate(tier)) {
            large_run_to_end(tier, move);
            return false;
        }
        if (move->engine == &shard->engine)
            key_locks_keep(&shard->locks, &move->lock, move->victim.hash, shard->host.now_ms); /* I1 */
    }
    if (move->lock.is_running && tier->large.given_way < LARGE_GIVE_WAY_MAX &&
        key_locks_has_ordered_follower(&shard->locks, &move->lock)) { /* I2 */
        tier->large.given_way++;
        return false;
    }
    bool is_unguarded = !move->lock.is_running || gate_is_loading(shard->server);
    return large_find(move) == move->victim.entry && /* I1 */
           !(is_unguarded && move->engine->stats.dirty != move->dirty) && !tier__is_broken(tier);
}

/* Delays the task until the device has caught up or a region is free. Returns false if the move must end (I5). */
static bool large_wait(struct tier *tier, struct large_move *move) {
    struct shard *shard = tier->shard;
    if (tier->write.streams[TIER_STREAM_NEW].unwritten_bytes == 0 &&
        shard->host.now_ms - move->progress_ms >= LARGE_PATIENCE_MS) {
        large_note_no_room(tier);
        return false;
    }
    move->is_waiting = true;
    task_add_delayed(shard, &move->task, io_now_ns(shard->io) + NS_PER_MS);
    return true;
}

static bool large_step(struct shard *shard, struct task *task, struct budget *budget) {
    struct large_move *move = CONTAINER_OF(task, struct large_move, task);
    struct tier *tier = shard->tier;
    move->is_waiting = false;
    for (bool goes_on = large_may_go_on(tier, move); goes_on;) {
        if (!large_add_piece(tier, move, true)) {
            if (large_wait(tier, move))
                return false;
            goes_on = false;
        } else if (large_is_complete(move)) {
            large_commit(tier, move);
            goes_on = false;
        } else if (!budget_spend(budget, BUDGET_ALLOWANCE)) {
            return true;
        }
    }
    large_end(tier);
    return false;
}

int tier_large__db(const struct tier *tier) {
    return tier->large.move->victim.db;
}

void tier_large__wake(struct tier *tier) {
    struct large_move *move = tier->large.move;
    if (move == NULL || !move->is_waiting)
        return;
    move->is_waiting = false;
    link_remove(&move->task.link);
    task_add(tier->shard, &move->task);
}

/* A cache that has keys to evict may pass the file's ceiling, because evictions then make room. */
static bool large_has_room(struct tier *tier, const struct evict_victim *victim) {
    const struct entry *e = victim->entry;
    const struct tier_file *file = tier->file;
    int64_t bytes =
        (int64_t)(entry_type(e) == VALUE_STRING && !entry_is_compressed(e) ? str_len(e) : entry_bytes(e));
    if (tier->shard->host.now_ms < tier->large.wary_until_ms) /* I5 */
        return bytes <= ((int64_t)atomic_load(&file->free_count) - file->reserve_count) * file->region_bytes;
    return tier__live_bytes(tier) + bytes <= atomic_load(&file->ceiling_bytes) ||
           (!tier__is_loading(tier) && tier_spill__can_make_room(tier, victim->db));
}

bool tier_large__begin(struct tier *tier, struct engine *engine, const struct evict_victim *victim) {
    must(tier->large.move == NULL);
    if (!large_has_room(tier, victim))
        return false;
    struct large_move *move = tier->large.move = mem_alloc(sizeof *move);
    *move = (struct large_move){.task = {.step = large_step, .task_class = TASK_CLASS_COMMAND},
                                .lock.use = LOCK_USE_READ,
                                .engine = engine,
                                .victim = {.hash = victim->hash, .db = victim->db},
                                .progress_ms = tier->shard->host.now_ms};
    if (!large_is_immediate(tier)) {
        task_add(tier->shard, &move->task); /* a command may be running, so the lock is taken later */
        return true;
    }
    (void)large_may_go_on(tier, move); /* I3 */
    large_end(tier);
    return true;
}
