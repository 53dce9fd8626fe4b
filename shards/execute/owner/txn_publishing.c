/* txn_publishing.c: on its owner, the request takes its key locks and keeps them until the subscribers are locked.
 *
 * The messages that a script publishes are copied for each shard with subscribers. With more shards than CPUs, these
 * copies can pile up until the shards get to run. */
#include "shards/execute/owner/txn_publishing.h"

#include "shards/execute/owner/lock_wait.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/request/inflight/deferred.h"
#include "shards/runtime/shard.h"

static void on_subscribers_locked(struct shard *shard, void *deferred) {
    lock_wait_meet_condition(shard, deferred);
}

void txn_publishing_begin(struct shard *shard, const struct request *request, unsigned owner) {
    struct deferred *deferred = deferred_new(shard, request);
    lock_wait_send(shard, owner, deferred, 0);
    struct publish_txn_runner runner = {owner, true, on_subscribers_locked, deferred};
    deferred->conditions = publish_txn_lock(shard, request->publish, runner);
}
