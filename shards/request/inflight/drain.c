/* drain.c: two barriers. The first follows the commands in the inboxes and the lock queues. The second follows the
 * messages with which their owners report that they have blocked or need a retry.
 *
 * A replication round starts between them. Each shard returns its part before it passes the second barrier, so shard 0
 * has merged them before it runs anything that follows the drain.
 *
 * A change that drains replies only after the slowest command in flight. Until then, a command may be checked against
 * the old rules or the new. */
#include "shards/request/inflight/drain.h"

#include "shards/runtime/barrier.h"
#include "shards/runtime/server.h"

static void on_reported(struct shard *shard, void *ctx) {
    struct drain *drain = ctx;
    drain->on_done(shard, drain);
}

static void on_executed(struct shard *shard, void *drain) {
    static const struct barrier_ops ops = {.on_done = on_reported};
    barrier_broadcast(shard, &ops, drain);
}

static void start_replication_round(struct shard *shard, [[maybe_unused]] void *drain) {
    if (shard->index == 0)
        shard->server->hooks->collect_replication(shard);
}

void drain_start(struct shard *shard, struct drain *drain) {
    static const struct barrier_ops ops = {.on_arrival = start_replication_round, .on_done = on_executed};
    barrier_broadcast(shard, &ops, drain);
}
