/* aof_fsync.c: opens, flushes and closes a shard's AOF segment, and handles its I/O errors.
 *
 * An error makes the server refuse writes with MISCONF or, under appendfsync always, exit. */
#include "shards/durability/aof.h"

#include "core/base/mem.h"
#include "shards/durability/aof_internal.h"
#include "shards/durability/aof_state.h"
#include "shards/durability/group_commit.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"
#include "shards/stats/latency.h"

#include <unistd.h>

/* A power cut takes back what was written since the last mark that all have on their disks: a second since the last
 * fsync, a tenth since the last mark before a shard stood still, and this. Together it must stay below two seconds. */
enum { LOG_BACKLOG_MAX = 64 << 20, LOG_UNCOVERED_MAX_NS = 800 * 1000 * 1000 };

/* ---- durability ---- */

static void log_note_epochs(struct aof *log) {
    if (log->marker_seq && log->marker_seq <= log->writer.durable) {
        atomic_store_explicit(&log->shard->aof_status->durable_epoch, log->marker_epoch,
                              memory_order_release);
        log->marker_seq = 0;
    }
    if (log->marker_seq == 0) {
        log->marker_seq = log->next_marker_seq;
        log->marker_epoch = log->next_marker_epoch;
        log->next_marker_seq = 0;
    }
}

static void log_on_progress(struct aof_writer *writer) {
    struct aof *log = CONTAINER_OF(writer, struct aof, writer);
    log_note_epochs(log);
    log_note_epochs(log); /* the newest mark may be durable as well */
    aof__commit(log);
}

/* Of the first shard whose log has one. */
static int log_find_fault(const struct server *server) {
    int fault = ERR_OK;
    for (unsigned i = 0; i < server->shard_count && fault == ERR_OK; i++)
        fault = atomic_load(&server->shards[i]->aof_status->fault);
    return fault;
}

/* Writes are admitted when all logs work. One that fails at this moment notes it with its shard first: so the second
 * look finds it, or its own note for the server comes later than ours. */
static void log_clear_fault(struct server *server) {
    if (atomic_load(&server->aof->is_lost) || log_find_fault(server) != ERR_OK)
        return;
    atomic_store(&server->aof->fault, ERR_OK);
    int fault = log_find_fault(server);
    if (fault != ERR_OK)
        atomic_store(&server->aof->fault, fault);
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
    log_clear_fault(server);
    if (was_lost && atomic_load(&server->aof->fault) == ERR_OK)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "Writes are taken again: the append-only file that failed "
                   "is not needed any more");
}

/* `what` has failed; is_lost: no repetition can mend it. */
static void log_fail(struct aof *log, const char *what, enum err fault, bool is_lost) {
    struct server *server = log->shard->server;
    atomic_store(&log->shard->aof_status->fault, (int)fault);
    if (log->sync == AOF_SYNC_ALWAYS && (is_lost || fault != ERR_NOSPACE)) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Shard %u: %s of the append-only file failed (%s). With appendfsync always no reply may "
                   "be sent for "
                   "what is not on the disk, so the server ends here. Everything acknowledged so far is on "
                   "the disk.",
                   log->shard->index, what, err_text(fault));
        YIELD_EXIT();
        _exit(1);
    }
    if (is_lost) {
        atomic_store(&log->shard->aof_status->is_lost, true);
        atomic_store(&server->aof->is_lost, true);
    }
    if (atomic_exchange(&server->aof->fault, (int)fault) == ERR_OK || is_lost)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Shard %u: %s of the append-only file failed (%s): writes are refused until %s",
                   log->shard->index, what, err_text(fault),
                   is_lost ? "a new one is complete" : "it works again");
}

static void log_on_fault(struct aof_writer *writer) {
    struct aof *log = CONTAINER_OF(writer, struct aof, writer);
    struct server *server = log->shard->server;
    if (writer->fault != ERR_OK) {
        log_fail(log, writer->is_poisoned ? "an fsync" : "a write", writer->fault, writer->is_poisoned);
        return;
    }
    atomic_store(&log->shard->aof_status->fault, ERR_OK);
    log_clear_fault(server);
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Shard %u: the append-only file can be written again",
               log->shard->index);
}

void aof_fail_permanently(struct shard *shard, enum err fault) {
    log_fail(shard->aof, "the manifest", fault, true);
}

/* ---- the segment ---- */

static void log_on_took(struct aof_writer *writer, enum io_file_kind kind, int64_t ns) {
    struct aof *log = CONTAINER_OF(writer, struct aof, writer);
    uint64_t ms = (uint64_t)ns / 1000000;
    switch (kind) {
    case IO_FILE_WRITE: latency_record(log->shard, LATENCY_AOF_WRITE, ms); break;
    case IO_FILE_WRITE_FSYNC:
        latency_record(log->shard, LATENCY_AOF_FSYNC_ALWAYS, ms);
        group_commit_end(&log->group, io_now_ns(log->shard->io), ns);
        break;
    case IO_FILE_FSYNC: latency_record(log->shard, LATENCY_AOF_FSYNC, ms); break;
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

static const struct aof_writer_ops log_writer_ops = {log_on_progress, log_on_fault, log_on_took};

struct aof_writer_options aof__writer_options(const struct shard *shard, struct io_fs *fs,
                                              const struct aof_options *segment) {
    return (struct aof_writer_options){
        .ops = &log_writer_ops,
        .io = shard->io,
        .fs = fs,
        .fd = segment->fd,
        .tail = segment->tail,
        .id = segment->id,
        .offset = segment->offset,
    };
}

void aof_open(struct shard *shard, const struct aof_options *options) {
    struct aof *log = mem_zalloc(sizeof *log);
    struct aof_writer_options writer = aof__writer_options(shard, options->fs, options);
    uint64_t seq = shard->aof_status->seq > options->seq ? shard->aof_status->seq : options->seq;
    writer.seq = seq;
    writer.before = seq - options->seq;
    log->shard = shard;
    log->sync = options->sync;
    log->last_seq = log->acked = seq;
    link_init_head(&log->queue);
    aof_writer_open(&log->writer, &writer);
    commit_queue_init(&log->commits);
    log->wanted = mem_zalloc(shard->server->shard_count * sizeof *log->wanted);
    log->covered_ns = io_now_ns(shard->io);
    atomic_store(&shard->aof_status->appended_epoch, options->epoch);
    atomic_store(&shard->aof_status->durable_epoch, options->epoch);
    shard->aof = log;
    shard->engine.effects_on = true;
    aof__clear_effects(log);
}

void aof_write(struct shard *shard) {
    struct aof *log = shard->aof;
    if (aof__write_policy(log) == AOF_SYNC_ALWAYS)
        return;
    aof__end_frame(log);
    if (log->writer.written == log->writer.appended)
        return;
    uint64_t begun = cycles_now();
    aof_writer_write(&log->writer);
    log_on_took(&log->writer, IO_FILE_WRITE,
                (int64_t)((double)(cycles_now() - begun) * 1000 / shard->server->ticks_per_us));
}

bool aof_needs_flush(const struct shard *shard) {
    const struct aof *log = shard->aof;
    if (!log)
        return false;
    if (log->border != NULL && !log->is_rotation_reported)
        return true;
    bool has_effects = shard->engine.effects.len > 0 && link_is_empty(&log->queue);
    return aof_writer_has_work(&log->writer) || (has_effects && !log->writer.is_writing);
}

int64_t aof_next_ns(const struct shard *shard) {
    const struct group_commit *group = &shard->aof->group;
    return group->is_holding ? group->until_ns : INT64_MAX;
}

/* Writes what is in memory, unless it had better wait for more. */
static void log_write(struct aof *log) {
    bool is_always = log->sync == AOF_SYNC_ALWAYS;
    struct io *io = log->shard->io;
    bool may_wait = is_always && !log->writer.is_writing && log->border == NULL;
    if (group_commit_must_wait(&log->group, io_now_ns(io), may_wait))
        return;
    if (aof_writer_flush(&log->writer, aof__write_policy(log)) && is_always) {
        group_commit_begin(&log->group);
        io_file_begin(io, log->group.carried);
    }
}

void aof_flush(struct shard *shard) {
    struct aof *log = shard->aof;
    aof__end_frame(log);
    aof_write(shard);
    log_write(log);
    if (UNLIKELY(log->border != NULL))
        aof__check_rotation(log);
    bool is_full =
        log->is_uncovered || aof_writer_buffered(&log->writer) + log->queued_bytes > LOG_BACKLOG_MAX;
    if (is_full == log->is_full)
        return;
    log->is_full = is_full;
    if (is_full)
        atomic_fetch_add_explicit(&shard->server->aof->full_count, 1, memory_order_relaxed);
    else
        atomic_fetch_sub_explicit(&shard->server->aof->full_count, 1, memory_order_relaxed);
}

void aof_check_marker_lag(struct shard *shard, uint64_t common_epoch, bool is_awaited) {
    struct aof *log = shard->aof;
    int64_t now_ns = io_now_ns(shard->io);
    bool is_covered = !log->is_dirty && common_epoch >= atomic_load(&shard->aof_status->appended_epoch);
    if (!is_awaited || is_covered || log->sync == AOF_SYNC_ALWAYS || common_epoch != log->common_epoch)
        log->covered_ns = now_ns;
    log->common_epoch = common_epoch;
    log->is_uncovered = now_ns - log->covered_ns > LOG_UNCOVERED_MAX_NS;
}

bool aof_is_full(const struct shard *shard) {
    return UNLIKELY(atomic_load_explicit(&shard->server->aof->full_count, memory_order_relaxed) != 0);
}

void aof__free(struct aof *log) {
    struct shard *shard = log->shard;
    shard->aof_status->seq = log->last_seq;
    if (log->is_full)
        atomic_fetch_sub_explicit(&shard->server->aof->full_count, 1, memory_order_relaxed);
    aof_writer_close(&log->writer);
    commit_queue_deinit(&log->commits);
    mem_free(log->wanted);
    mem_free(log);
    shard->aof = NULL;
    shard->engine.effects_on = false;
    atomic_store(&shard->aof_status->durable_epoch, 0);
    aof__reset_errors(shard);
}

static void log_wait(struct aof *log) {
    YIELD_SLEEP();
    io_poll(log->shard->io, 10000000);
    io_dispatch(log->shard->io);
}

enum err aof_close(struct shard *shard, uint64_t last_epoch) {
    struct aof *log = shard->aof;
    while (log->border != NULL) { /* it was being switched off */
        aof_flush(shard);
        if (log->border != NULL)
            log_wait(log);
    }
    must(link_is_empty(&log->queue));
    log->is_closing = true;
    aof_append_marker(shard, last_epoch, 0, log->sync);
    struct aof_writer *w = &log->writer;
    while (w->durable < w->appended && !w->is_poisoned && w->fault == ERR_OK) {
        aof_writer_flush(w, AOF_SYNC_ALWAYS);
        log_wait(log);
    }
    while (!aof_writer_is_idle(w))
        log_wait(log);
    enum err e = w->fault;
    aof__free(log);
    return e;
}
