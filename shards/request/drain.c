/* drain.c: two barriers. The first follows the commands in the inboxes and the lock queues. The second follows the
 * messages with which their owners report that they have blocked or need a retry. */
#include "shards/request/drain.h"

#include "shards/runtime/barrier.h"

static void on_reported(struct shard *shard, void *ctx) {
    struct drain *drain = ctx;
    drain->on_done(shard, drain);
}

static void on_executed(struct shard *shard, void *drain) {
    static const struct barrier_ops ops = {.on_done = on_reported};
    barrier_broadcast(shard, &ops, drain);
}

void drain_start(struct shard *shard, struct drain *drain) {
    static const struct barrier_ops ops = {.on_done = on_executed};
    barrier_broadcast(shard, &ops, drain);
}
