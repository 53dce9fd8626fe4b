/* inspect.c: takes and releases the baton by the protocol of baton.h.
 *
 *   I1  A sender that finds the baton held leaves its message to the holder. So an inspection checks the inbox after
 *       the release, and takes over the duty to notify the target. */
#include "shards/request/inflight/inspect.h"

#include "shards/runtime/shard.h"
#include "shards/runtime/visit.h"

static bool inspect_is_settled(const struct shard *shard) {
    return shard->taken == NULL && shard->sequencer.open.first == NULL && key_locks_is_empty(&shard->locks) &&
           !sequencer_has_work(&shard->sequencer);
}

bool inspect_begin(struct shard *shard, struct shard *target) {
    shard_assert_baton(shard);
    if (target != shard && !baton_try_take_to_read(&target->baton))
        return false;
    visit_set_clocks(shard, target);
    if (inspect_is_settled(target))
        return true;
    inspect_end(shard, target);
    return false;
}

void inspect_end(struct shard *shard, struct shard *target) {
    if (target != shard && sequencer_release_baton(&target->sequencer, &target->baton))
        shard_set_add(&shard->outbox.to_notify, target->index); /* I1 */
}
