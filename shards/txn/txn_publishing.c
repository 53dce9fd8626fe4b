/* txn_publishing.c: on its owner, the request takes its key locks and keeps them until the subscribers are locked. */
#include "shards/txn/txn_publishing.h"

#include "shards/pubsub/publish_txn.h"
#include "shards/request/deferred.h"
#include "shards/request/key_list.h"
#include "shards/runtime/shard.h"
#include "shards/txn/lock_wait.h"
#include "shards/txn/txn_lend.h"

static void on_subscribers_locked(struct shard *shard, void *deferred) {
    lock_wait_meet_condition(shard, deferred);
}

void txn_publishing_begin(struct shard *shard, struct conn *conn, uint64_t slot,
                          const struct txn_publishing *how) {
    struct request r = *how->request;
    r.publish = publish_txn_new(&how->subscribers);
    r.to = (struct reply_to){.conn = conn, .slot = slot, .coordinator = (uint16_t)shard->index};
    unsigned owner = shard->index;
    if (how->keys->count != 0 &&
        (!key_list_has_one_owner(how->keys, &owner) || (how->needs_conn && owner != shard->index))) {
        txn_lend_begin(shard, conn, slot, &r, how->keys);
        return;
    }
    struct deferred *deferred = deferred_new(shard, &r);
    lock_wait_send(shard, owner, deferred, 0);
    struct publish_txn_runner runner = {owner, true, on_subscribers_locked, deferred};
    deferred->conditions = publish_txn_lock(shard, r.publish, runner);
}
