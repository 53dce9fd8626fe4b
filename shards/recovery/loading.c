/* loading.c: runs the event loop during loading.
 *
 * A loading thread polls without sleeping and keeps its baton, so an engine is never visited while it is being
 * filled. A thread at the barrier may sleep and be visited, because its engine is idle. The last thread to arrive
 * wakes the others.
 *
 * The barrier is reusable: `arrived` is reset before `round` advances, and no thread enters the next round before it
 * sees that. */
#include "shards/recovery/loading.h"

#include "persist/rdb/rdb_load.h"
#include "shards/runtime/server.h"

#include <unistd.h>

/* A slice lasts as long as the iteration before it, within these bounds, so that clients cannot starve the load. */
enum { SLICE_MIN_NS = 250000, SLICE_MAX_NS = 2000000 };

void loading_add_progress(struct loading *loading, int64_t bytes) {
    atomic_fetch_add_explicit(&loading->loaded_bytes, (uint64_t)bytes, memory_order_relaxed);
}

bool loading_is_due(const struct shard *shard) {
    return io_fresh_ns(shard->io) >= shard->server->loading->slices[shard->index].end_ns;
}

/* INFO needs a turn of every shard, and shards that share a CPU would each keep it for milliseconds. A sleep passes it
 * on; unlike sched_yield, it forfeits no time to other processes. */
static void pass_cpu_on(const struct server *server) {
    if (server->shard_count > server->cpus.usable)
        usleep(1);
}

bool loading_process_events(struct shard *shard, bool may_sleep) {
    if (may_sleep || loading_is_due(shard)) {
        if (!may_sleep)
            pass_cpu_on(shard->server);
        int64_t begun_ns = io_fresh_ns(shard->io);
        shard_run_loop_once(shard, may_sleep);
        int64_t now_ns = io_fresh_ns(shard->io), ns = may_sleep ? 0 : now_ns - begun_ns;
        ns = ns < SLICE_MIN_NS ? SLICE_MIN_NS : ns > SLICE_MAX_NS ? SLICE_MAX_NS : ns;
        shard->server->loading->slices[shard->index].end_ns = now_ns + ns;
    }
    return !atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed);
}

void loading_barrier(struct shard *shard) {
    struct server *server = shard->server;
    struct loading *loading = server->loading;
    unsigned round = atomic_load_explicit(&loading->round, memory_order_acquire);
    if (atomic_fetch_add_explicit(&loading->arrived, 1, memory_order_acq_rel) + 1 < server->shard_count) {
        while (atomic_load_explicit(&loading->round, memory_order_acquire) == round)
            shard_run_loop_once(shard, true);
        return;
    }
    atomic_store_explicit(&loading->arrived, 0, memory_order_relaxed);
    atomic_fetch_add_explicit(&loading->round, 1, memory_order_release);
    for (unsigned i = 0; i < server->shard_count; i++)
        if (i != shard->index)
            io_wake(server->shards[i]->io);
}

void loading_log_index(struct server *server, const struct rdb_load_result *result) {
    if (result->is_second_attempt)
        logger_log(
            &server->logger, LOGLEVEL_WARNING,
            "The index of the RDB file does not match its contents, so one thread has read the file again. "
            "The data is complete; the next save writes a new index.");
    else if (result->block_count != 0)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "The RDB file has an index: the shards have read its %zu blocks", result->block_count);
}
