/* visit.c: acting for a sleeping shard instead of waking its thread (protocol: baton.h).
 *
 * A visitor runs the messages exactly as the owner would, rule R2 included. What they send on is noted in the target's
 * flush and looked after by the visitor, in a loop rather than by nested visits, so that the stack stays flat. What
 * needs the target's own thread (output for its sockets, its log's fsync) makes wants_owner true, and the visitor wakes
 * the thread once, after putting the baton down. */
#include "shards/runtime/visit.h"

#include "shards/runtime/inbox.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"

void visit_wake_owner(struct shard *shard, struct shard *target) {
    if (!atomic_exchange_explicit(&target->wants_owner, false, memory_order_acq_rel))
        return;
    shard->stats.wakes++;
    io_wake(target->io);
}

void visit_finish(struct shard *shard, struct shard *target) {
    bool has_pending_io = target->server->hooks->end_visit(target);
    for (unsigned w = 0; w < SHARD_SET_WORDS; w++) {
        shard->outbox.to_notify.words[w] |= target->outbox.to_notify.words[w];
        target->outbox.to_notify.words[w] = 0;
    }
    if (!link_is_empty(&target->host.with_output) || !link_is_empty(&target->resume) || task_is_due(target) ||
        has_pending_io)
        atomic_store_explicit(&target->wants_owner, true, memory_order_release);
}

static void visit_act(struct shard *shard, struct shard *target) {
    shard->stats.visits++;
    shard_set_clock(target, shard->engine.now_us);
    shard_run_inbox(target);
    visit_finish(shard, target);
}

void visit_wake(struct shard *shard, struct shard *target) {
    if (!baton_is_free(&target->baton))
        return;
    atomic_store_explicit(&target->is_waking, true, memory_order_relaxed);
    shard->stats.wakes++;
    io_wake(target->io);
}

/* The fence comes between the store and the look at the inbox that follows; a visitor's between its push and its look
 * at is_waking (baton_is_free). So either he sees that the thread is up, or it sees what he has pushed. The wake-up
 * itself cannot be missed: it is sent behind the store of visit_wake, and ends a later sleep if not this one. */
void visit_wake_ack(struct shard *shard) {
    if (LIKELY(!atomic_load_explicit(&shard->is_waking, memory_order_relaxed)))
        return;
    atomic_store_explicit(&shard->is_waking, false, memory_order_relaxed);
    baton_fence(&shard->baton);
}

void visit(struct shard *shard, struct shard *target) {
    while (baton_is_free(&target->baton)) {
        YIELD_POINT();
        if (UNLIKELY(atomic_load_explicit(&target->is_waking, memory_order_relaxed)))
            return; /* it will run what we have pushed: see visit_wake_ack */
        if (!atomic_load_explicit(&shard->server->is_visiting_on, memory_order_relaxed)) {
            shard->stats.wakes++;
            io_wake(target->io);
            return;
        }
        if (!baton_try_take(&target->baton, BATON_VISITOR))
            return; /* whoever took it looks at the inbox before putting it down for good */
        visit_act(shard, target);
        baton_release(&target->baton);
        visit_wake_owner(shard, target);
        if (inbox_is_empty(target->inbox))
            return;
    }
}
