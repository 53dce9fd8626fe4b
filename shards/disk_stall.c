/* disk_stall.c: samples how long each file I/O worker has been in its current operation.
 *
 * The workers record the time themselves, so a shard that is late to collect a completion does not look like a slow
 * disk. A stall must be seen by two consecutive ticks: after SIGSTOP or a paused VM every operation looks old once. */
#include "shards/disk_stall.h"

#include "core/io/io_worker.h"
#include "shards/server.h"

#include <inttypes.h>

enum { SLOW_MS = 2000 }; /* the age at which Redis logs a slow AOF fsync */

static int64_t longer(int64_t a, int64_t b) {
    return a > b ? a : b;
}

static int64_t oldest_ns(const struct server *server, enum io_file_queue queue) {
    int64_t ns = 0;
    for (unsigned i = 0; i < server->shard_count; i++)
        ns = longer(ns, io_file_busy_ns(server->shards[i]->io, queue));
    return ns;
}

static void update(struct server *server, struct disk_stall *stall, const char *name, int64_t pending_ns) {
    int64_t timeout_ms = server->config->disk_stall_timeout;
    int64_t previous_ms = stall->pending_ms;
    int64_t pending_ms = pending_ns / 1000000;
    stall->pending_ms = pending_ms;
    if (previous_ms < SLOW_MS && pending_ms >= SLOW_MS)
        logger_say(&server->logger, LOGLEVEL_NOTICE,
                   "%s I/O is slow: an operation has been running for %" PRId64 " ms", name, pending_ms);
    bool is_stalled = timeout_ms != 0 && previous_ms >= timeout_ms && pending_ms >= timeout_ms;
    if (is_stalled == disk_stall_is_active(stall))
        return;
    if (is_stalled)
        logger_say(&server->logger, LOGLEVEL_WARNING,
                   "%s I/O is stalled: an operation has been running for %" PRId64
                   " ms and counts as a write error "
                   "until it completes. Check the disk, or raise disk-stall-timeout.",
                   name, pending_ms);
    else
        logger_say(&server->logger, LOGLEVEL_WARNING, "%s I/O is no longer stalled", name);
    atomic_store(&stall->is_stalled, is_stalled);
}

void disk_stall_tick(struct server *server) {
    /* A simulation has no workers. Other shards close their io only after shard 0 has seen is_stopping. */
    if (!server->errand_worker || atomic_load(&server->is_stopping))
        return;
    int64_t aof_ns = oldest_ns(server, IO_QUEUE_AOF);
    int64_t snapshot_ns =
        longer(oldest_ns(server, IO_QUEUE_SNAPSHOT), io_worker_busy_ns(server->errand_worker));
    /* New records can depend on a rewrite: it switches the segments and creates the first AOF. */
    bool is_rewrite = server->rewrite.run != NULL;
    if (is_rewrite)
        aof_ns = longer(aof_ns, snapshot_ns);
    update(server, &server->aof_stall, "AOF", aof_ns);
    update(server, &server->rdb_stall, "Snapshot", is_rewrite ? 0 : snapshot_ns);
}

bool disk_stall_is_any(const struct server *server) {
    return disk_stall_is_active(&server->aof_stall) || disk_stall_is_active(&server->rdb_stall);
}
