/* disk_stall.c: samples how long each worker or shard has been in its current file operation.
 *
 * The workers record the time themselves, so a shard that is late to collect a completion does not look like a slow
 * disk. A stall must be seen by two samples in a row: after SIGSTOP or a paused VM every operation looks old once.
 *
 * A shard that is blocked in a write to the AOF serves nobody until the call returns. Its stall is still found,
 * because the main thread takes the samples. Replies that wait for a stalled AOF become MISCONF, except under
 * appendfsync always. The disk of a backup counts only while the backup's snapshot is written.
 *
 * Commands that need a shard which is blocked in a write, such as INFO and SHUTDOWN, wait with it. A stall of the AOF
 * or its rewrite shows as aof_last_write_status:err, and refuses writes with appendonly. That of a snapshot shows as
 * rdb_last_bgsave_status:err, and refuses them only with save points and stop-writes-on-bgsave-error. */
#include "shards/storage/persistence/disk_stall.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/basalt.h"
#include "core/io/io_system.h"
#include "core/io/io_worker.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_health.h"
#include "shards/storage/persistence/aof_state.h"

#include <inttypes.h>
#include <stdlib.h>

enum { SLOW_MS = 2000 }; /* the age at which Redis logs a slow AOF fsync */
enum { SAMPLE_NS = DISK_STALL_SAMPLE_MS * NS_PER_MS };
enum { JITTER_MS = 10 }; /* between two computations of the same start time */

/* The age of the oldest running operation of this queue on any shard. The caller holds start_mutex, which keeps the io
 * of an open shard alive. */
static int64_t oldest_ns(const struct server *server, enum io_file_queue queue) {
    int64_t ns = 0;
    for (unsigned i = 0; i < server->shard_count; i++)
        if (server->shards[i]->is_open)
            ns = MAX_OF(ns, io_file_busy_ns(server->shards[i]->io, queue));
    return ns;
}

/* The age of the oldest operation that writes wait for. Under everysec and no, an fsync or a rewrite counts only while
 * it holds up frames. A snapshot counts only while it is over its memory budget. The caller holds start_mutex. */
static int64_t awaited_ns(const struct server *server, int64_t aof_ns, int64_t rewrite_ns) {
    int64_t ns = atomic_load(&server->aof->is_always) ? aof_ns : 0;
    if (atomic_load(&server->rdb_stall->throttle_count) != 0)
        ns = MAX_OF(ns, oldest_ns(server, IO_QUEUE_SNAPSHOT));
    for (unsigned i = 0; i < server->shard_count; i++) {
        const struct shard *shard = server->shards[i];
        if (shard->is_open)
            ns = MAX_OF(ns, atomic_load(&shard->aof_status->is_held_up) ? MAX_OF(aof_ns, rewrite_ns)
                                                                        : io_file_blocked_ns(shard->io));
    }
    return ns;
}

/* Publishes when the awaited operation began. Unlike an age, a start time stays true if this thread then blocks on a
 * log file on the same disk. An operation that is younger than half a sampling period is left out, because it has
 * probably ended before the next sample. */
static void publish_awaited(struct disk_stall *stall, int64_t age_ns) {
    int64_t since_ms = age_ns < SAMPLE_NS / 2 ? 0 : io_clock_ms(CLOCK_MONOTONIC) - age_ns / NS_PER_MS;
    if (llabs(since_ms - stall->awaited_since_ms) > JITTER_MS)
        stall->awaited_since_ms = since_ms;
}

static void update_stall(struct server *server, struct disk_stall *stall, enum gate_reason reason,
                         const char *name, int64_t pending_ns) {
    int64_t timeout_ms = stall->timeout_ms;
    int64_t previous_ms = stall->pending_ms;
    int64_t pending_ms = pending_ns / NS_PER_MS;
    stall->pending_ms = pending_ms;
    if (previous_ms < SLOW_MS && pending_ms >= SLOW_MS)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "%s I/O is slow: an operation has been running for %" PRId64 " ms", name, pending_ms);
    bool is_stalled = timeout_ms != 0 && previous_ms >= timeout_ms && pending_ms >= timeout_ms;
    if (is_stalled == gate_is_closed(server, reason))
        return;
    gate_set(server, reason, is_stalled);
    if (is_stalled)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "%s I/O is stalled: an operation has been running for %" PRId64
                   " ms and counts as a write error "
                   "until it completes. Check the disk, or raise disk-stall-timeout.",
                   name, pending_ms);
    else
        logger_log(&server->logger, LOGLEVEL_WARNING, "%s I/O is no longer stalled", name);
}

void disk_stall_tick(struct server *server, bool is_rewrite) {
    /* New records can depend on a rewrite: it switches the segments and creates the first AOF. */
    server->aof_stall->owns_snapshot_io = is_rewrite;
    server->rdb_stall->owns_snapshot_io = !is_rewrite;
    server->aof_stall->timeout_ms = config_basalt(server->config)->disk_stall_timeout;
    server->rdb_stall->timeout_ms = config_basalt(server->config)->disk_stall_timeout;
}

static bool has_open_shard(const struct server *server) {
    for (unsigned i = 0; i < server->shard_count; i++)
        if (server->shards[i]->is_open)
            return true;
    return false;
}

/* Waits for the next sample or for a shard to close; the caller holds start_mutex. False: all had closed. */
static bool wait_for_sample(struct server *server) {
    if (!has_open_shard(server))
        return false;
    struct timespec at = io_timespec(io_clock_ns(CLOCK_MONOTONIC) + SAMPLE_NS);
    pthread_cond_clockwait(&server->start_changed, &server->start_mutex, CLOCK_MONOTONIC, &at);
    return true;
}

bool disk_stall_blocks_shard(struct server *server) {
    bool is_blocked = false;
    pthread_mutex_lock(&server->start_mutex);
    for (unsigned i = 0; i < server->shard_count; i++)
        is_blocked |=
            server->shards[i]->is_open && io_file_blocked_ns(server->shards[i]->io) >= SAMPLE_NS / 2;
    pthread_mutex_unlock(&server->start_mutex);
    return is_blocked;
}

void disk_stall_monitor(struct server *server, void (*on_sample)(void *ctx), void *ctx) {
    struct disk_stall *aof = server->aof_stall;
    struct disk_stall *rdb = server->rdb_stall;
    pthread_mutex_lock(&server->start_mutex);
    while (wait_for_sample(server)) {
        int64_t aof_ns = oldest_ns(server, IO_QUEUE_AOF);
        bool is_given_up = rdb->is_abandonable && atomic_load(&server->is_stopping);
        int64_t snapshot_ns = MAX_OF(is_given_up ? 0 : oldest_ns(server, IO_QUEUE_SNAPSHOT),
                                     io_worker_busy_ns(server->background_workers[BACKGROUND_FILES]));
        int64_t rewrite_ns = aof->owns_snapshot_io ? snapshot_ns : 0;
        int64_t files_ns = awaited_ns(server, aof_ns, rewrite_ns);
        pthread_mutex_unlock(&server->start_mutex); /* logging can block */
        int64_t flash_ns =
            tier_health_sample(server, io_clock_ms(CLOCK_MONOTONIC), aof->timeout_ms) * NS_PER_MS;
        publish_awaited(aof, MAX_OF(files_ns, flash_ns));
        update_stall(server, aof, GATE_AOF_STALL, "AOF", MAX_OF(aof_ns, rewrite_ns));
        update_stall(server, rdb, GATE_SNAPSHOT_STALL, "Snapshot", rdb->owns_snapshot_io ? snapshot_ns : 0);
        on_sample(ctx);
        pthread_mutex_lock(&server->start_mutex);
    }
    pthread_mutex_unlock(&server->start_mutex);
}

bool disk_stall_is_slow(const struct server *server, int64_t age_ns) {
    int64_t timeout_ms = server->rdb_stall->timeout_ms;
    return age_ns / NS_PER_MS >= (timeout_ms != 0 ? MIN_OF(timeout_ms, SLOW_MS) : SLOW_MS);
}

bool disk_stall_is_any(const struct server *server) {
    return gate_is_closed(server, GATE_AOF_STALL) || gate_is_closed(server, GATE_SNAPSHOT_STALL);
}
