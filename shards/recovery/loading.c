/* loading.c: runs the event loop during loading.
 *
 * A loading thread polls without sleeping and keeps its baton, so an engine is never visited while it is being
 * filled. A thread at the barrier may sleep and be visited, because its engine is idle. The last thread to arrive
 * wakes the others.
 *
 * The barrier is reusable: `arrived` is reset before `round` advances, and no thread enters the next round before it
 * sees that. */
#include "shards/recovery/loading.h"

#include "shards/runtime/server.h"

bool loading_process_events(struct shard *shard) {
    shard_run_loop_once(shard, false);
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
