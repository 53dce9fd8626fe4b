/* aof_fsync.c: opens, flushes and closes a shard's AOF segment, and handles its I/O errors.
 *
 * An error makes the server refuse writes with MISCONF. Under appendfsync always the server exits instead, unless a
 * write has found the disk or the quota full: the held replies then wait until there is space.
 *
 * Under everysec each shard fsyncs its own segment once a second, so that cost grows with the number of shards. */
#include "shards/storage/persistence/aof.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/process.h"
#include "shards/request/commit/commit.h"
#include "shards/request/gate/gate.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/request/stats/latency.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/runtime/yield.h"
#include "shards/storage/persistence/aof_internal.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/fsync_delay.h"

#include <unistd.h>

/* A power loss drops the writes after the last marker that is durable on all shards. Under everysec that window is 1 s
 * between fsyncs, 0.1 s between markers at the default hz, plus MARKER_LAG_MAX_NS if a shard stalls. The total must
 * stay below 2 s.
 *
 * Without any stall, a write waits up to one tick for its marker, and a shard notices that marker up to one tick later.
 * So at a low hz the limit is MARKER_LAG_MAX_TICKS instead, if that is longer. */
enum { MARKER_LAG_MAX_NS = 800 * NS_PER_MS, MARKER_LAG_MAX_TICKS = 3 };

/* Writes wait while all shards together have more than this to write. */
enum { UNWRITTEN_BYTES_MAX = 64 << 20, UNWRITTEN_STEP_BYTES = 256 << 10 };

enum { SLOW_FSYNC_MS = 2000 }; /* for aof_delayed_fsync, as in Redis */

/* ---- durability ---- */

/* Publishes the oldest tracked marker if an fsync has covered it, and then tracks the newest one in its place. */
static void advance_durable_epoch(struct aof *aof) {
    if (aof->marker_seq && aof->marker_seq <= aof->writer.durable) {
        atomic_store_explicit(&aof->shard->aof_status->durable_epoch, aof->marker_epoch,
                              memory_order_release);
        aof->marker_seq = 0;
    }
    if (aof->marker_seq == 0) {
        aof->marker_seq = aof->next_marker_seq;
        aof->marker_epoch = aof->next_marker_epoch;
        aof->next_marker_seq = 0;
    }
}

static void on_writer_progress(struct aof_writer *writer) {
    struct aof *aof = CONTAINER_OF(writer, struct aof, writer);
    ticket_note_durable(&aof->tickets, writer->durable);
    advance_durable_epoch(aof);
    advance_durable_epoch(aof);                  /* the newest marker may be durable too */
    if (aof->is_full && !aof->is_marker_overdue) /* a marker may wait for the file of another shard */
        gate_cause_note_progress(aof->shard->server, GATE_CAUSE_AOF);
    aof__commit(aof);
}

/* Returns the first AOF error of any shard, or ERR_OK. */
static int find_shard_error(const struct server *server) {
    int fault = ERR_OK;
    for (unsigned i = 0; i < server->shard_count && fault == ERR_OK; i++)
        fault = atomic_load(&server->shards[i]->aof_status->fault);
    return fault;
}

/* Accepts writes again if no shard has an error. A shard that fails concurrently sets its own status first, so
 * either the second check sees it, or its store to the server's status follows ours. */
static void try_clear_error(struct server *server) {
    if (atomic_load(&server->aof->is_lost) || find_shard_error(server) != ERR_OK)
        return;
    gate_set_aof_fault(server, ERR_OK);
    int fault = find_shard_error(server);
    if (fault != ERR_OK)
        gate_set_aof_fault(server, (enum err)fault);
}

void aof__reset_errors(struct shard *shard) {
    atomic_store(&shard->aof_status->fault, ERR_OK);
    atomic_store(&shard->aof_status->is_lost, false);
}

void aof_clear_errors(struct server *server) {
    bool was_lost = atomic_exchange(&server->aof->is_lost, false);
    for (unsigned i = 0; i < server->shard_count; i++)
        if (atomic_load(&server->shards[i]->aof_status->is_lost))
            atomic_store(&server->aof->is_lost, true);
    try_clear_error(server);
    if (was_lost && gate_aof_fault(server) == ERR_OK)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "Accepting writes again: the failed AOF is no longer in use");
}

/* Handles the failure of operation `what`. `is_lost`: a retry cannot succeed. */
static void handle_error(struct aof *aof, const char *what, enum err fault, bool is_lost) {
    struct server *server = aof->shard->server;
    const struct config *config = aof->shard->engine.config;
    bool is_repeated = atomic_exchange(&aof->shard->aof_status->fault, (int)fault) != ERR_OK;
    /* Replies may wait for space, but not in a shutdown, which would wait for them for ever. */
    bool may_wait = (fault == ERR_NOSPACE || fault == ERR_QUOTA) && !is_lost &&
                    !(is_repeated && atomic_load(&server->is_stopping));
    if (aof->sync == AOF_SYNC_ALWAYS && !may_wait) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Shard %u: %s of the append-only file failed in %s/%s (%s). Exiting, because "
                   "appendfsync always cannot be honored. All acknowledged writes are on disk.",
                   aof->shard->index, what, config_process(config)->dir, config_aof(config)->appenddirname,
                   err_explain(fault));
        YIELD_EXIT();
        _exit(1);
    }
    if (is_lost) {
        atomic_store(&aof->shard->aof_status->is_lost, true);
        atomic_store(&server->aof->is_lost, true);
    }
    if (gate_set_aof_fault(server, fault) == ERR_OK || is_lost)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Shard %u: %s of the append-only file failed in %s/%s (%s): writes are refused until %s",
                   aof->shard->index, what, config_process(config)->dir, config_aof(config)->appenddirname,
                   err_explain(fault), is_lost ? "a new one is complete" : "it works again");
}

static void on_writer_error(struct aof_writer *writer) {
    struct aof *aof = CONTAINER_OF(writer, struct aof, writer);
    struct server *server = aof->shard->server;
    if (writer->fault != ERR_OK) {
        handle_error(aof, writer->is_poisoned ? "an fsync" : "a write", writer->fault, writer->is_poisoned);
        return;
    }
    atomic_store(&aof->shard->aof_status->fault, ERR_OK);
    try_clear_error(server);
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Shard %u: the append-only file can be written again",
               aof->shard->index);
}

void aof_fail_permanently(struct shard *shard, enum err fault) {
    handle_error(shard->aof, "the manifest", fault, true);
}

/* ---- the segment ---- */

static void on_writer_latency(struct aof_writer *writer, enum io_file_kind kind, int64_t ns) {
    struct aof *aof = CONTAINER_OF(writer, struct aof, writer);
    uint64_t ms = (uint64_t)ns / NS_PER_MS;
    switch (kind) {
    case IO_FILE_WRITE: latency_record(aof->shard, LATENCY_AOF_WRITE, ms); break;
    case IO_FILE_WRITE_FSYNC:
        latency_record(aof->shard, LATENCY_AOF_FSYNC_ALWAYS, ms);
        fsync_delay_end(&aof->fsync_delay, io_now_ns(aof->shard->io), ns);
        break;
    case IO_FILE_READ: break;
    case IO_FILE_FSYNC:
        aof->shard->engine.counters[COUNTER_slow_fsyncs] += ms > SLOW_FSYNC_MS;
        latency_record(aof->shard, LATENCY_AOF_FSYNC, ms);
        break;
    }
}

struct aof_sizes aof_sizes(const struct shard *shard) {
    const struct aof_writer *writer = shard->aof ? &shard->aof->writer : NULL;
    if (!writer)
        return (struct aof_sizes){0};
    return (struct aof_sizes){
        .file_bytes = writer->offset,
        .buffered_bytes = aof_writer_buffered(writer),
        .is_syncing = writer->is_syncing,
    };
}

/* A single segment is the serial order, and needs no tickets. */
static bool take_ticket(struct aof_writer *writer, bool is_always, struct segment_ticket *ticket_out) {
    struct ticket_holder *tickets = &CONTAINER_OF(writer, struct aof, writer)->tickets;
    if (tickets->shard_count == 1)
        return false;
    ticket_take(tickets, writer->appended, is_always, ticket_out);
    return true;
}

static const struct aof_writer_ops writer_ops = {on_writer_progress, on_writer_error, on_writer_latency,
                                                 take_ticket};

struct aof_writer_options aof__writer_options(const struct shard *shard, struct io_fs *fs,
                                              const struct aof_options *segment) {
    return (struct aof_writer_options){
        .ops = &writer_ops,
        .io = shard->io,
        .fs = fs,
        .fd = segment->fd,
        .tail = segment->tail,
        .id = segment->id,
        .offset = segment->offset,
    };
}

void aof_open(struct shard *shard, const struct aof_options *options) {
    struct aof *aof = mem_zalloc(sizeof *aof);
    struct aof_writer_options writer = aof__writer_options(shard, options->fs, options);
    writer.seq = options->seq;
    aof->tickets = (struct ticket_holder){.counter = &shard->server->aof->tickets,
                                          .shard = shard->index,
                                          .shard_count = shard->server->shard_count};
    ticket_skip_to(aof->tickets.counter, options->ticket);
    aof->shard = shard;
    aof->generation = options->generation;
    aof->journal_queue = options->queue;
    aof->sync = options->sync;
    aof->last_seq = aof->acked = options->seq;
    aof->write_seq = options->seq;
    link_init_head(&aof->queue);
    aof_writer_open(&aof->writer, &writer);
    aof->covered_ns = io_fresh_ns(shard->io);
    atomic_store(&shard->aof_status->appended_epoch, options->epoch);
    atomic_store(&shard->aof_status->durable_epoch, options->epoch);
    shard->aof = aof;
    gate_set_has_aof(shard, true);
    shard->engine.effects_on = true;
    aof__clear_effects(aof);
    commit_set_limit(shard, COMMIT_AOF, commit_cut(shard));
}

static void update_backpressure(struct aof *aof) {
    struct shard *shard = aof->shard;
    struct shared_budget *budget = &shard->server->aof->unwritten;
    shared_budget_borrow(budget, &aof->unwritten,
                         (int64_t)(aof_writer_buffered(&aof->writer) + aof->queued_bytes),
                         UNWRITTEN_STEP_BYTES);
    bool is_full =
        aof->is_marker_overdue || shared_budget_is_exceeded(budget, &aof->unwritten, UNWRITTEN_BYTES_MAX);
    if (is_full == aof->is_full)
        return;
    aof->is_full = is_full;
    gate_cause_set(shard->server, GATE_CAUSE_AOF, is_full);
}

void aof_write(struct shard *shard) {
    struct aof *aof = shard->aof;
    bool is_always = aof__write_policy(aof) == AOF_SYNC_ALWAYS;
    aof__end_frame(aof);
    aof__poll_journal(aof);
    if (is_always)
        aof__write_journaled(aof);
    if (is_always || aof->writer.written == aof->writer.appended) {
        aof__commit(aof);
    } else {
        uint64_t begun = cycles_now();
        aof_writer_write(&aof->writer);
        on_writer_latency(
            &aof->writer, IO_FILE_WRITE,
            (int64_t)((double)(cycles_now() - begun) * NS_PER_US / shard->server->ticks_per_us));
    }
    update_backpressure(aof); /* visits add frames while the shard sleeps */
}

bool aof_needs_flush(const struct shard *shard) {
    const struct aof *aof = shard->aof;
    if (!aof)
        return false;
    if ((aof->rotation != NULL && !aof->is_rotation_reported) || aof->synced_rotation != NULL ||
        aof__must_sync_journaled(aof))
        return true;
    bool has_effects = shard->engine.effects.len > 0 && link_is_empty(&aof->queue);
    return aof_writer_has_work(&aof->writer) || (has_effects && !aof->writer.is_writing);
}

int64_t aof_next_ns(const struct shard *shard) {
    const struct fsync_delay *delay = &shard->aof->fsync_delay;
    return delay->is_delaying ? delay->until_ns : INT64_MAX;
}

/* Flushes the writer unless the fsync is delayed to collect more writes (fsync_delay.h). */
static void flush_writer(struct aof *aof) {
    bool is_always = aof->sync == AOF_SYNC_ALWAYS;
    struct io *io = aof->shard->io;
    bool may_wait = is_always && !aof->writer.is_writing && aof->rotation == NULL;
    if (fsync_delay_must_wait(&aof->fsync_delay, io_now_ns(io), may_wait))
        return;
    if (aof_writer_flush(&aof->writer, aof__write_policy(aof)) && is_always)
        fsync_delay_begin(&aof->fsync_delay);
}

void aof_flush(struct shard *shard) {
    struct aof *aof = shard->aof;
    aof_write(shard);
    flush_writer(aof);
    if (aof__must_sync_journaled(aof))
        aof_writer_sync(&aof->writer);
    if (aof->sync == AOF_SYNC_ALWAYS)
        aof__publish_end(aof);
    if (UNLIKELY(aof->rotation != NULL))
        aof__check_rotation(aof);
    if (UNLIKELY(aof->synced_rotation != NULL))
        aof__check_synced_rotation(aof);
    bool is_held_up = aof->sync != AOF_SYNC_ALWAYS && aof_writer_buffered(&aof->writer) != 0;
    if (UNLIKELY(is_held_up != atomic_load_explicit(&shard->aof_status->is_held_up, memory_order_relaxed)))
        atomic_store(&shard->aof_status->is_held_up, is_held_up);
    update_backpressure(aof);
}

static int64_t marker_lag_limit_ns(const struct shard *shard) {
    int64_t tick_ns = NS_PER_S / MAX_OF(config_process(shard->engine.config)->hz, 1);
    return MAX_OF(MARKER_LAG_MAX_TICKS * tick_ns, (int64_t)MARKER_LAG_MAX_NS);
}

void aof_check_marker_lag(struct shard *shard, uint64_t common_epoch, bool is_awaited) {
    struct aof *aof = shard->aof;
    int64_t now_ns = io_now_ns(shard->io);
    bool is_covered = !aof->is_dirty && common_epoch >= atomic_load(&shard->aof_status->appended_epoch);
    if (!is_awaited || is_covered || aof->sync == AOF_SYNC_ALWAYS || common_epoch != aof->common_epoch)
        aof->covered_ns = now_ns;
    else if (
        aof->was_covered) /* the shard may have rested since, but the frames are at most one period old */
        aof->covered_ns = MAX_OF(now_ns - NS_PER_S / shard_hz(shard), aof->covered_ns);
    aof->was_covered = is_covered;
    aof->common_epoch = common_epoch;
    aof->is_marker_overdue = now_ns - aof->covered_ns > marker_lag_limit_ns(shard);
}

bool aof_awaits_marker(const struct shard *shard) {
    const struct aof *aof = shard->aof;
    return aof != NULL &&
           (aof->is_dirty || aof->common_epoch < atomic_load(&shard->aof_status->appended_epoch));
}

void aof__free(struct aof *aof) {
    struct shard *shard = aof->shard;
    shared_budget_return(&shard->server->aof->unwritten, &aof->unwritten);
    if (aof->is_full)
        gate_cause_set(shard->server, GATE_CAUSE_AOF, false);
    aof_journal_close(aof->journal_queue, aof->writer.durable);
    aof_writer_close(&aof->writer);
    ticket_end_segment(&aof->tickets);
    DYNARRAY_DEINIT(&aof->frame_cuts);
    mem_free(aof);
    shard->aof = NULL;
    gate_set_has_aof(shard, false);
    shard->engine.effects_on = false;
    atomic_store(&shard->aof_status->durable_epoch, 0);
    atomic_store(&shard->aof_status->is_held_up, false);
    aof__reset_errors(shard);
    commit_set_limit(shard, COMMIT_AOF, UINT64_MAX);
}

static void wait_for_io(struct aof *aof) {
    YIELD_SLEEP();
    io_poll(aof->shard->io, 10 * NS_PER_MS);
    io_dispatch(aof->shard->io);
}

static void wait_until_durable(struct aof *aof) {
    struct aof_writer *w = &aof->writer;
    aof_writer_retry(w);
    while (w->durable < w->appended && !aof_writer_has_failed(w)) {
        aof_writer_flush(w, AOF_SYNC_ALWAYS);
        if (!w->is_writing && w->durable < w->copied)
            aof_writer_sync(w);
        wait_for_io(aof);
    }
}

enum err aof_close(struct shard *shard, uint64_t last_epoch) {
    struct aof *aof = shard->aof;
    while (aof->rotation != NULL) { /* the AOF was being disabled */
        aof_flush(shard);
        if (aof->rotation != NULL)
            wait_for_io(aof);
    }
    must(link_is_empty(&aof->queue));
    commit_set_quiet(shard, true);
    aof__end_frame(aof);
    /* The last marker then records that all writes were durable, so that later damage cannot pass for a torn tail. */
    wait_until_durable(aof);
    aof_append_marker(shard, last_epoch, 0, aof->sync);
    wait_until_durable(aof);
    struct aof_writer *w = &aof->writer;
    while (!aof__is_idle(aof))
        wait_for_io(aof);
    enum err e = w->fault;
    aof__free(aof);
    commit_set_quiet(shard, false);
    return e;
}

void aof_close_at_shutdown(struct shard *shard) {
    struct server *server = shard->server;
    bool is_lost = atomic_load(&server->aof->is_lost);
    if (shard->aof && aof_close(shard, server->aof->epoch + 1) != ERR_OK)
        is_lost = true;
    if (is_lost) {
        atomic_store(&server->aof->is_lost, true);
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Shard %u: the AOF could not be flushed at shutdown, the latest writes are lost",
                   shard->index);
    }
}
