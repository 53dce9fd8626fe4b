/* snapshot.c: establishes the snapshot point and runs each shard's scan.
 *
 * Without fork, the old value of a key must be saved before a command changes it. For example, the scan of a shard has
 * written the keys a and b when SET d 2 arrives. The command first saves the old d (part_save), and the scan later
 * skips d. A SET a 2 saves nothing, and neither does the creation of a key.
 *
 * Each shard's share of the work is a *part*, which runs as a background task in time slices.
 *   I1  The snapshot point is a barrier (barrier.h): it waits until all earlier writes have run and no key is lent to
 *       another shard's transaction, and later requests wait for it. The keyspace then reflects exactly the arrival
 *       order, with every entry in its table.
 *   I2  A part's task is runnable or delayed. If it `is_asleep`, I/O is in flight whose completion ends the delay.
 *   I3  An aborted part finishes its scan without output, so that the tables are ready for the next snapshot.
 *
 * Pacing. An idle shard runs slices back to back. Each command since the last slice extends the pause after it, up to
 * BUSY_PAUSE_SLICES slice lengths, and the shard may sleep meanwhile. So the scan takes a part of the idle time, and
 * leaves the rest to the thread that writes the file. Saving entries that are about to change is not paced: that work
 * is proportional to the writes. Nor is the scan while writes wait for it, or while frozen values queue up and hold
 * much memory.
 *
 * The budget is checked as entries are saved, and at least every POLL_NS. Polling is needed because a change to a
 * frozen value keeps its old parts without calling this module.
 *
 * Some work takes one step whatever its size: saving one element, a single listpack or intset, or a stream's idempotent
 * producers, and copying a frozen string that outgrows its block. */
#include "shards/storage/persistence/snapshot.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/slot_set.h"
#include "core/base/time_units.h"
#include "core/config/sections/snapshots.h"
#include "core/config/sections/testing.h"
#include "core/config/version.h"
#include "core/exec/cold.h"
#include "core/search/catalog/search_persist.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/runtime/barrier.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_snapshot.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/disk_stall.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/script_store/function_store.h"

enum {
    BUSY_PAUSE_SLICES = 9,             /* the scan gets a tenth of a busy shard's time */
    COMMAND_PAUSE_NS = 30 * NS_PER_US, /* a few times the cost of a command that is not pipelined */
    CLOCK_CHECK_ENTRIES = 16,          /* entries between clock reads */
    CLOCK_CHECK_BYTES = 2048,          /* each this many bytes of a value count as one more entry */
    POLL_NS = 10 * NS_PER_MS,          /* how often a waiting scan checks its memory, and for cancellation */
};

/* ---- beginning and end ---- */

void snapshot_fail(struct snapshot *s, enum err why) {
    int none = ERR_OK;
    atomic_compare_exchange_strong(&s->fault, &none, (int)why);
}

static bool has_failed(const struct snapshot *s) {
    return atomic_load_explicit(&s->fault, memory_order_relaxed) != ERR_OK;
}

/* Combines the results of all shards. */
static void snapshot_end(struct shard *shard, struct snapshot *s) {
    struct snapshot_frame *frame = &s->frame;
    enum err cold_fault = ERR_OK;
    for (unsigned i = 0; i < s->server->shard_count; i++) {
        struct snapshot_part *part = &s->parts[i];
        snapshot_frame_add_writer(frame, &part->writer);
        s->dirty += part->dirty;
        if (part->cold_fault != ERR_OK && cold_fault != ERR_FLASH)
            cold_fault = part->cold_fault;
        snapshot_writer_deinit(&part->writer);
    }
    if (cold_fault != ERR_OK)
        snapshot_fail(s, cold_fault);
    frame->end = atomic_load(&s->end);
    mem_free(s->parts);
    s->parts = NULL;
    s->server->rdb_stall->is_abandonable = false;
    snapshot_budget_end(shard);
    s->on_end(shard, s);
}

static void part_on_done(struct shard *shard, struct message *message) {
    struct snapshot *s = CONTAINER_OF(message, struct snapshot_part, message)->snapshot;
    if (--s->left == 0)
        snapshot_end(shard, s);
}

/* ---- entries about to change ---- */

/* The memory that is held because keys have changed. */
static size_t part_changed_bytes(const struct snapshot_part *part) {
    return snapshot_writer_early_bytes(&part->writer) + cow_account_bytes(part->writer.kept) +
           part->retained_bytes + (part->cold != NULL ? tier_snapshot_bytes(part->cold) : 0);
}

static size_t part_held_bytes(const struct snapshot_part *part) {
    const struct snapshot_writer *w = &part->writer;
    return part_changed_bytes(part) + snapshot_writer_memory(w) - snapshot_writer_early_bytes(w);
}

const char *snapshot_explain_limit(const struct shard *shard) {
    return shard->tier != NULL
               ? "a value on flash needs more RAM than a snapshot may hold, or keys change faster than the "
                 "snapshot is written; add memory or set a larger snapshot-buffer-limit"
               : "keys change faster than the snapshot is written, and their old values fill the RAM that it "
                 "may hold; add memory or set a larger snapshot-buffer-limit";
}

/* Pauses or resumes all writes, like a full AOF. */
static void part_throttle(struct snapshot_part *part, bool is_throttling) {
    struct server *server = part->shard->server;
    if (LIKELY(is_throttling == part->is_throttling))
        return;
    part->is_throttling = is_throttling;
    atomic_fetch_add(&server->rdb_stall->throttle_count, is_throttling ? 1 : -1);
    gate_cause_set(server, GATE_CAUSE_SNAPSHOT, is_throttling);
    if (is_throttling && !atomic_exchange(&part->snapshot->has_throttled, true))
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Writes wait for the snapshot, which holds %lld MiB: %s. A faster disk shortens the wait.",
                   (long long)shared_budget_bytes(&server->snapshot_budget->held) >> 20,
                   snapshot_explain_limit(part->shard));
}

static void part_check_memory(struct snapshot_part *part) {
    part->retained_bytes = engine_snapshot_retained_bytes(&part->scan);
    size_t bytes = part_held_bytes(part);
    part->peak_bytes = MAX_OF(part->peak_bytes, bytes);
    bool is_over = !snapshot_budget_update(part->shard, &part->share, bytes, part_changed_bytes(part));
    if (part->snapshot->send_block == NULL)
        part_throttle(part, is_over && !has_failed(part->snapshot));
    else if (is_over) /* writes never wait for the reader of a pipe */
        snapshot_fail(part->snapshot, ERR_LIMIT);
}

static bool part_wants(const struct snapshot_part *part, const struct entry *e) {
    return part->snapshot->slots == NULL || slot_set_has(part->snapshot->slots, keyhash_slot(entry_key(e)));
}

static uint32_t part_skip_mark(const struct snapshot_part *part, const struct entry *e) {
    return part->cold != NULL ? tier_snapshot_skip_mark(part->cold, e)
                              : engine_skip_mark(&part->shard->engine, e, true);
}

/* The marks of migrating slots refer to the current indexes, which their destination has too. */
static void part_pin_skipping(const struct snapshot_part *part, bool is_pinned) {
    const struct engine_indexes *indexes = &part->shard->engine.indexes;
    if (indexes->catalog != NULL && part->snapshot->slots == NULL)
        indexes->ops->pin_skipping(indexes->catalog, is_pinned);
}

/* Saves an entry through `save`, or leaves it to the flash tier. */
static void part_put(struct snapshot_part *part, int db, const struct entry *e,
                     void (*save)(struct snapshot_writer *w, int db, const struct entry *e,
                                  uint32_t skip_mark)) {
    if (LIKELY(!entry_is_stub(e))) {
        save(&part->writer, db, e, part_skip_mark(part, e));
    } else if (entry_is_on_flash(e)) {
        tier_snapshot_keep(part->cold, db, e);
    } else {
        struct entry *value = cold_expand(&part->shard->engine, e);
        if (value != NULL)
            save(&part->writer, db, value, part_skip_mark(part, value));
        else
            snapshot_fail(part->snapshot, ERR_NOMEM);
        entry_free(value);
    }
}

static void part_save(void *ctx, int db, struct entry *e) {
    struct snapshot_part *part = ctx;
    if (!part_wants(part, e))
        return;
    part_put(part, db, e, snapshot_writer_save);
    if (snapshot_budget_is_stale(&part->share, part_held_bytes(part)))
        part_check_memory(part);
}

/* ---- the scan ---- */

/* Reschedules the task if it is waiting for I/O. */
static void part_wake(void *ctx) {
    struct snapshot_part *part = ctx;
    if (!part->is_asleep)
        return;
    part->is_asleep = false;
    link_remove(&part->task.link);
    task_add(part->shard, &part->task);
}

/* True if the scan may go on. It buffers no more than it has already written, and at most its share.
 * Otherwise all shards would fill their backlogs at the start, which takes CPU time from commands and gains nothing on
 * a slow disk. An aborted scan only frees memory (I3). */
static bool may_scan(const struct snapshot_part *part) {
    const struct snapshot_writer *w = &part->writer;
    return (w->buffered_bytes <= w->written_bytes && w->allocated_bytes < part->share.scan_bytes) ||
           snapshot_writer_must_continue(w) || has_failed(part->snapshot);
}

static bool part_must_yield(struct snapshot_part *part) {
    if (++part->entries_since_clock < CLOCK_CHECK_ENTRIES)
        return false;
    part->entries_since_clock = 0;
    return !budget_spend(part->slice, BUDGET_ALLOWANCE) || !may_scan(part);
}

static enum keyspace_snapshot_action part_visit(void *ctx, int db, struct entry *e) {
    struct snapshot_part *part = ctx;
    struct snapshot_writer *w = &part->writer;
    if (!part_wants(part, e))
        return KEYSPACE_SNAPSHOT_SAVED;
    part_put(part, db, e, snapshot_writer_scan);
    if (snapshot_writer_has_frozen(w))
        return KEYSPACE_SNAPSHOT_PAUSE;
    part->entries_since_clock +=
        (unsigned)((entry_external_bytes(e) + cold_expanded_bytes(e)) / CLOCK_CHECK_BYTES);
    return part_must_yield(part) ? KEYSPACE_SNAPSHOT_PAUSE : KEYSPACE_SNAPSHOT_SAVED;
}

/* A file fails only in snapshot_end, so that one attempt finds the unreadable values of all shards. The receiver of a
 * stream must never take this part for complete. */
static void part_end_cold(struct snapshot_part *part) {
    if (part->cold != NULL)
        part->cold_fault = tier_snapshot_end(part->cold);
    part->cold = NULL;
    if (part->cold_fault != ERR_OK && part->snapshot->send_block != NULL)
        snapshot_fail(part->snapshot, part->cold_fault);
}

/* Saves the values on flash that come next. Returns true if it is the turn of the tables. */
static bool part_scan_cold(struct snapshot_part *part) {
    enum tier_snapshot_state state;
    do
        state = tier_snapshot_step(part->cold, part->slice);
    while (state == TIER_SNAPSHOT_WORKING && !snapshot_writer_has_frozen(&part->writer) &&
           budget_has_left(part->slice) && may_scan(part));
    part->awaits_flash = state == TIER_SNAPSHOT_WAITING;
    if (state == TIER_SNAPSHOT_IDLE && engine_snapshot_is_done(&part->scan))
        part_end_cold(part);
    return state == TIER_SNAPSHOT_IDLE;
}

/* Scans until the time or memory budget is spent. */
static void part_scan(struct snapshot_part *part) {
    struct snapshot_writer *w = &part->writer;
    do {
        if (snapshot_writer_has_frozen(w))
            snapshot_writer_step(w);
        else if (part->cold == NULL || part_scan_cold(part))
            part->is_scan_done =
                (engine_snapshot_is_done(&part->scan) || engine_snapshot_step(&part->scan)) &&
                part->cold == NULL;
        part->entries_since_clock = CLOCK_CHECK_ENTRIES;
    } while (!part->is_scan_done && !part->awaits_flash && !part_must_yield(part));
    if (part->is_scan_done)
        snapshot_writer_finish(w);
}

/* Only at a shutdown, because it costs a thread and a descriptor. */
static void part_abandon_slow_write(struct snapshot_part *part) {
    struct server *server = part->shard->server;
    if ((atomic_load(&server->is_stopping) || atomic_load(&server->save->has_final)) &&
        disk_stall_is_slow(server, io_file_busy_ns(part->shard->io, IO_QUEUE_SNAPSHOT))) {
        atomic_store(&part->snapshot->has_abandoned, true);
        io_file_abandon_snapshot(part->shard->io);
    }
}

static void part_abort(struct snapshot_part *part) {
    if (part->snapshot->is_abandonable)
        part_abandon_slow_write(part);
    if (!part->is_scan_done)
        engine_snapshot_cancel(&part->scan);
    part_end_cold(part);
    snapshot_writer_drop(&part->writer);
}

/* Returns true if more work is ready. */
static bool part_run_slice(struct snapshot_part *part) {
    struct snapshot *s = part->snapshot;
    struct snapshot_writer *w = &part->writer;
    part->awaits_flash = false;
    if (has_failed(s))
        part_abort(part);
    if (!part->is_scan_done && may_scan(part))
        part_scan(part);
    unsigned refused = w->types & s->refused_types;
    if (refused != 0)
        atomic_fetch_or(&s->refused_types_found, refused);
    bool is_too_new = s->version_max != 0 && w->version > s->version_max;
    if (is_too_new)
        atomic_store(&s->refused_version, w->version);
    if (refused != 0 || is_too_new)
        snapshot_fail(s, ERR_UNSUPPORTED);
    if (!has_failed(s))
        snapshot_writer_submit(w, part->shard->io, s->fd);
    atomic_fetch_add_explicit(&s->keys_done, w->keys - part->reported_keys, memory_order_relaxed);
    if (w->keys != part->reported_keys || w->written_bytes != part->reported_bytes) {
        gate_cause_note_progress(part->shard->server, GATE_CAUSE_SNAPSHOT);
        gate_cause_note_progress(part->shard->server, GATE_CAUSE_FINAL_SAVE);
    }
    part->reported_keys = w->keys;
    part->reported_bytes = w->written_bytes;
    if (!part->is_scan_done && may_scan(part) && !part->awaits_flash)
        return true;
    part->is_asleep = w->in_flight > 0 || part->awaits_flash; /* I2 */
    return !part->is_asleep && !part->is_scan_done;
}

static void part_end(struct snapshot_part *part) {
    struct shard *shard = part->shard;
    part_throttle(part, false);
    part_pin_skipping(part, false);
    snapshot_budget_end_share(shard, &part->share);
    atomic_fetch_add_explicit(&part->snapshot->peak_bytes, part->peak_bytes, memory_order_relaxed);
    if (part->snapshot->on_part_end != NULL)
        part->snapshot->on_part_end(shard);
    part->message.run = part_on_done;
    shard_send(shard, 0, &part->message);
}

/* True while rdb-key-save-delay has not elapsed for the keys saved so far. */
static bool part_is_delayed(const struct snapshot_part *part, int64_t now_ns) {
    return UNLIKELY(config_testing(part->shard->engine.config)->rdb_key_save_delay != 0) &&
           now_ns < part->delayed_ns && !has_failed(part->snapshot);
}

static void part_delay(struct snapshot_part *part, uint64_t keys) {
    int64_t delay = config_testing(part->shard->engine.config)->rdb_key_save_delay;
    if (LIKELY(delay == 0))
        return;
    int64_t us = delay > 0 ? delay * (int64_t)keys : (int64_t)keys / -delay;
    part->delayed_ns = part->slice_end_ns + us * NS_PER_US;
}

static bool part_is_urgent(const struct snapshot_part *part) {
    return part->is_throttling || (snapshot_writer_is_behind(&part->writer) &&
                                   snapshot_budget_is_borrowing(&part->share, part_changed_bytes(part)));
}

/* Returns the start time of the next slice. The scan pauses if the shard has run commands since the last one. */
static int64_t part_next_ns(const struct snapshot_part *part, int64_t now_ns) {
    if (part_is_delayed(part, now_ns))
        return now_ns + POLL_NS;
    uint64_t commands = part->shard->engine.stats.commands - part->commands;
    if (commands == 0 || part_is_urgent(part))
        return now_ns;
    uint64_t commands_max = TASK_SLICE_NS * BUSY_PAUSE_SLICES / COMMAND_PAUSE_NS;
    return part->slice_end_ns + (int64_t)MIN_OF(commands, commands_max) * COMMAND_PAUSE_NS;
}

static bool part_step(struct shard *shard, struct task *task, struct budget *budget) {
    struct snapshot_part *part = CONTAINER_OF(task, struct snapshot_part, task);
    part->is_asleep = false;
    part_check_memory(part);
    int64_t now_ns = io_fresh_ns(shard->io), next_ns = part_next_ns(part, now_ns);
    if (next_ns > now_ns) {
        task_add_delayed(shard, task, next_ns);
        return false;
    }
    part->slice = budget;
    uint64_t keys = part->reported_keys;
    bool is_more = part_run_slice(part);
    part->slice_end_ns = io_fresh_ns(shard->io);
    part->commands = shard->engine.stats.commands;
    part_delay(part, part->reported_keys - keys);
    if (part->is_asleep)
        task_add_delayed(shard, task, part->slice_end_ns + POLL_NS);
    if (is_more || part->is_asleep)
        return is_more;
    if (part_is_delayed(part, part->slice_end_ns))
        return true;
    part_end(part);
    return false;
}

static void part_on_written(void *ctx) {
    struct snapshot_part *part = ctx;
    if (part->writer.fault != ERR_OK)
        snapshot_fail(part->snapshot, part->writer.fault);
    part_check_memory(part);
    part_wake(part);
}

/* ---- the snapshot point ---- */

static uint64_t part_reserve(void *ctx, uint64_t bytes) {
    struct snapshot_part *part = ctx;
    return atomic_fetch_add_explicit(&part->snapshot->end, bytes, memory_order_relaxed);
}

static void part_send(void *ctx, struct io_file_op *op, uint64_t block_end) {
    struct snapshot_part *part = ctx;
    part->snapshot->send_block(part->shard, part->snapshot, op, block_end);
}

static void part_put_resizedb(struct snapshot_part *part) {
    for (unsigned i = 0; i < part->scan.source_count; i++) {
        const struct engine_snapshot_source *source = &part->scan.sources[i];
        snapshot_writer_put_resizedb(&part->writer, source->db, keyspace_count(source->ks),
                                     keyspace_expiring_count(source->ks), part->shard->server->shard_count);
    }
}

/* Changes to function libraries go to shard 0's segment, so the libraries are saved at its snapshot point. They belong
 * in the trailer, because blocks hold only keys (rdb_index.h). */
static void part_put_functions(struct snapshot_part *part) {
    struct rdb_writer w;
    rdb_writer_init(&w, &part->snapshot->frame.late_info, false);
    function_store_save(part->shard->server->functions, &w);
}

/* Redis indexes only the keys that follow the definitions of search indexes, so the definitions are in the header. The
 * header is fixed before the snapshot point. If they have changed in between, the trailer corrects them. */
static void part_check_indexes(struct snapshot_part *part) {
    struct snapshot *s = part->snapshot;
    const struct engine *engine = &part->shard->engine;
    if (s->indexes == SNAPSHOT_INDEXES_REFUSED) {
        s->has_refused_indexes = engine->indexes.count != 0;
        if (s->has_refused_indexes)
            snapshot_fail(s, ERR_UNSUPPORTED);
    } else if (search_persist_version(engine) != s->indexes_version) {
        search_persist_put_correction(engine, &s->frame.late_info);
        if (s->indexes == SNAPSHOT_INDEXES_IN_HEADER)
            snapshot_fail(s, ERR_CANCELED);
    }
}

/* Runs once all earlier writes have finished on this shard (I1). */
static void part_begin(struct shard *shard, void *ctx) {
    struct snapshot *s = ctx;
    struct snapshot_part *part = &s->parts[shard->index];
    struct engine_snapshot_ops ops = {part_save, part_visit, part};
    snapshot_budget_begin_share(shard, &part->share);
    struct snapshot_writer_options options = {
        .reserve = part_reserve,
        .on_written = part_on_written,
        .send = s->send_block ? part_send : NULL,
        .ctx = part,
        .engine = &shard->engine,
        .target = s->target,
        .shard = shard->index,
        .backlog_bytes = part->share.scan_bytes,
        .is_abandonable = s->is_abandonable,
        .is_compressing = config_snapshots(shard->engine.config)->rdbcompression && !s->is_uncompressed,
        .has_checksum = s->has_checksum,
        .omits_name_marks = s->omits_name_marks,
    };
    snapshot_writer_init(&part->writer, &options);
    engine_snapshot_begin(&part->scan, &shard->engine, &ops);
    part_pin_skipping(part, true);
    part->cold =
        tier_snapshot_begin(shard, &(struct tier_snapshot_options){&part->scan, s->slots, part_wake});
    if (shard->index == 0) {
        if (s->on_begin != NULL)
            s->on_begin(shard, s);
        part_put_functions(part);
        if (s->slots == NULL)
            part_check_indexes(part);
    }
    part_put_resizedb(part);
    part->dirty = shard->engine.stats.dirty;
    atomic_fetch_add_explicit(&s->keys, part->scan.key_count, memory_order_relaxed);
    part->task.step = part_step;
    task_add(shard, &part->task);
}

static void part_on_snapshot_point(struct shard *shard, void *ctx) {
    struct snapshot *s = ctx;
    s->parts[shard->index].shard = shard;
    if (s->on_snapshot_point != NULL)
        s->on_snapshot_point(shard, s);
}

void snapshot_begin(struct shard *shard, struct snapshot *s) {
    static const struct barrier_ops ops = {
        .on_arrival = part_on_snapshot_point, .on_exclusive = part_begin, .passing = LOCK_PASS_TO_SAVE};
    struct server *server = s->server;
    struct buf indexes = {0};
    if (s->slots == NULL && s->indexes != SNAPSHOT_INDEXES_REFUSED)
        search_persist_save(&shard->engine, &indexes);
    s->indexes_version = search_persist_version(&shard->engine);
    struct rdb_file_info info = {
        .redis_version = COMPATIBLE_REDIS_VERSION,
        .created_s = shard->engine.now_ms / MS_PER_S,
        .used_bytes = eviction_published_bytes(server),
        .stream_db = s->stream_db,
        .repl_id = s->repl_id,
        .repl_offset = -1,
        .slot_record = s->slot_record != NULL ? buf_bytes(s->slot_record) : BYTES_NONE,
        .is_aof_base = s->target == RDB_TARGET_BASALT,
    };
    search_persist_describe(buf_bytes(&indexes), &info);
    if (s->is_final)
        server->hooks->put_repl_position(shard, s, &info);
    server->rdb_stall->is_abandonable = s->is_abandonable;
    s->left = server->shard_count;
    s->parts = mem_zalloc(server->shard_count * sizeof *s->parts);
    snapshot_frame_init(&s->frame, &info, s->has_checksum);
    buf_deinit(&indexes);
    atomic_store(&s->end, s->frame.end);
    for (unsigned i = 0; i < server->shard_count; i++)
        s->parts[i].snapshot = s;
    snapshot_budget_begin(shard);
    barrier_broadcast(shard, &ops, s);
}
