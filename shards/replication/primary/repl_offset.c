/* repl_offset.c: runs one round at a time for the waiters. A round takes no key lock, so it delays no other command.
 *
 *   I1  A round serves only the waiters that had reached shard 0 when it started. */
#include "shards/replication/primary/repl_offset.h"

#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_round.h"
#include "shards/runtime/barrier.h"
#include "shards/runtime/traffic_counters.h"

static void offset_on_merged(struct shard *shard) {
    struct repl_primary *primary = shard->server->repl.primary;
    LINK_POP_EACH (struct repl_offset_waiter, waiter, &primary->in_round, link)
        waiter->on_current(shard, waiter);
    struct link *next = link_pop_front(&primary->after_round);
    if (next != NULL) /* it arrives again and starts the next round, which must not happen inside a merge */
        repl_offset_await(shard, CONTAINER_OF(next, struct repl_offset_waiter, link));
}

static void offset_on_barrier(struct shard *shard, [[maybe_unused]] void *ctx) {
    offset_on_merged(shard);
}

static void offset_on_arrival(struct shard *shard, struct message *message) {
    static const struct barrier_ops ops = {.on_done = offset_on_barrier, .passing = LOCK_PASS_TO_LIST};
    struct repl_primary *primary = shard->server->repl.primary;
    shard->engine.counters[COUNTER_stats_messages]++;
    link_push_back(&primary->after_round, &CONTAINER_OF(message, struct repl_offset_waiter, message)->link);
    if (!link_is_empty(&primary->in_round)) /* I1 */
        return;
    link_move_all(&primary->in_round, &primary->after_round);
    if (!repl_round_collect_then(shard, offset_on_merged))
        barrier_broadcast(shard, &ops, NULL); /* it follows the rounds that are running */
}

void repl_offset_await(struct shard *shard, struct repl_offset_waiter *waiter) {
    waiter->message.run = offset_on_arrival;
    shard_send(shard, 0, &waiter->message);
}
