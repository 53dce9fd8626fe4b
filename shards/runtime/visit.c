/* visit.c: processes a sleeping shard's inbox instead of waking its thread (protocol: baton.h).
 *
 * A visitor runs messages exactly as the owner would. It takes over the notifications for any
 * messages they send and handles them in a loop, so visits never nest. Work that needs the target's own thread
 * (socket output, fsync) sets wants_owner, and the visitor wakes that thread once, after releasing the baton.
 *
 * A target whose inbox keeps refilling is woken after a few passes or one slice (turn.h), so that the visitor's own
 * clients are served.
 *
 * Two other ways to save wake-ups have narrower uses. Keeping all connections on a few shards gains nothing on a
 * saturated server, and SCHED_BATCH helps only where threads share a core. */
#include "shards/runtime/visit.h"

#include "core/base/heap.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/runtime/yield.h"

enum { VISIT_PASSES_MAX = 4, VISIT_PATIENT_SPINS = 1024 };

ATTR_LINK_INLINE void visit_wake_owner(struct shard *shard, struct shard *target) {
    if (!atomic_load_explicit(&target->wants_owner, memory_order_relaxed) ||
        !atomic_exchange_explicit(&target->wants_owner, false, memory_order_acq_rel))
        return;
    shard->engine.counters[COUNTER_wakes]++;
    io_wake(target->io);
}

ATTR_LINK_INLINE void visit_set_clocks(const struct shard *shard, struct shard *target) {
    if (LIKELY(target->host.now_ms >= shard->host.now_ms))
        return;
    target->host.now_ms = shard->host.now_ms;
    io_catch_up_clocks(target->io, shard->io);
}

ATTR_LINK_INLINE void visit_finish(struct shard *shard, struct shard *target) {
    bool has_pending_io = target->server->hooks->end_visit(target);
    struct shard_set sent = target->outbox.to_notify;
    target->outbox.to_notify = (struct shard_set){{0}};
    shard_set_add_all(&shard->outbox.to_notify, &sent);
    if (!link_is_empty(&target->host.with_output) || !link_is_empty(&target->resume) || task_is_due(target) ||
        has_pending_io || (turn_has_waiting(&target->turns) && turn_is_due(target, false)))
        atomic_store_explicit(&target->wants_owner, true, memory_order_release);
}

static void visit_act(struct shard *shard, struct shard *target) {
    shard->engine.counters[COUNTER_visits]++;
    visit_set_clocks(shard, target);
    struct heap *outer = mem_use_heap(target->engine.heap);
    shard_run_inbox(target);
    heap_collect(target->engine.heap);
    visit_finish(shard, target);
    mem_use_heap(outer);
}

void visit_wake(struct shard *shard, struct shard *target) {
    if (!baton_is_free(&target->baton))
        return;
    atomic_store_explicit(&target->is_waking, true, memory_order_relaxed);
    shard->engine.counters[COUNTER_wakes]++;
    io_wake(target->io);
}

/* No message is lost while is_waking stops visits. The shard's thread has a memory fence between clearing is_waking and
 * reading the inbox. A sender has one between its push and reading is_waking (outbox_notify). So either the sender sees
 * the flag cleared or the shard's thread sees the message. The wake-up cannot be lost either: visit_wake sends it after
 * setting the flag, and it ends this sleep or a later one. */
void visit_wake_ack(struct shard *shard) {
    if (LIKELY(!atomic_load_explicit(&shard->is_waking, memory_order_relaxed)))
        return;
    atomic_store_explicit(&shard->is_waking, false, memory_order_relaxed);
    baton_fence(&shard->baton);
}

/* True if both shards are on one NUMA node. The kernel puts a page on the node that first writes it, so a visitor from
 * another node would misplace the target's memory. */
static bool visit_is_near(const struct shard *shard, const struct shard *target) {
    const struct topology_cpu *cpus = shard->server->cpus.cpus;
    return cpus[shard->index].node == cpus[target->index].node;
}

void visit(struct shard *shard, struct shard *target) {
    for (unsigned pass = 0; pass < VISIT_PASSES_MAX; pass++) {
        if (baton_is_held(&target->baton))
            return;
        YIELD_POINT();
        if (UNLIKELY(atomic_load_explicit(&target->is_waking, memory_order_relaxed)))
            return; /* the woken thread will process the inbox; see visit_wake_ack */
        if (!atomic_load_explicit(&shard->server->is_visiting_on, memory_order_relaxed)) {
            shard->engine.counters[COUNTER_wakes]++;
            io_wake(target->io);
            return;
        }
        if (!visit_is_near(shard, target)) {
            visit_wake(shard, target);
            return;
        }
        if (!baton_try_take(&target->baton, BATON_VISITOR))
            return; /* the holder rechecks the inbox after releasing the baton */
        visit_act(shard, target);
        bool has_work = sequencer_release_baton(&target->sequencer, &target->baton);
        visit_wake_owner(shard, target);
        if (!has_work)
            return;
        if (turn_is_slice_over(shard, shard->ticks, cycles_now()))
            break;
    }
    visit_wake(shard, target);
}

void visit_inspect(struct shard *shard, struct shard *target, bool (*needs_owner)(struct shard *target)) {
    if (!baton_try_take_to_read(&target->baton))
        return;
    visit_set_clocks(shard, target);
    bool must_wake = needs_owner(target);
    if (sequencer_release_baton(&target->sequencer, &target->baton) || must_wake) {
        shard->engine.counters[COUNTER_wakes]++;
        io_wake(target->io);
    }
}

/* Asks the other shards to release their batons at their next safepoint, or withdraws that. */
static void visit_want(const struct shard *shard, const struct shard_set *shards, bool is_wanted) {
    SHARD_SET_FOR_EACH (i, shards)
        if (i != shard->index)
            atomic_store(&shard->server->shards[i]->is_wanted, is_wanted);
}

/* Returns false if it has waited for long, and `gives_up` says so. */
static bool visit_await_baton(const struct shard *shard, struct shard *other,
                              bool (*gives_up)(const struct server *server)) {
    for (unsigned spins = 0; !baton_poll(&other->baton, BATON_VISITOR); spins++) {
        if (spins >= VISIT_PATIENT_SPINS && gives_up != NULL && gives_up(shard->server))
            return false;
        baton_pause(spins);
    }
    return true;
}

bool visit_stop_shards(struct shard *shard, const struct shard_set *shards,
                       bool (*gives_up)(const struct server *server)) {
    dcheck(shard_set_has(shards, shard->index));
    visit_want(shard, shards, true);
    struct shard_set stopped = {};
    SHARD_SET_FOR_EACH (i, shards) {
        struct shard *other = shard->server->shards[i];
        if (other != shard && !visit_await_baton(shard, other, gives_up)) {
            visit_want(shard, shards, false);
            visit_release_shards(shard, &stopped);
            return false;
        }
        shard_set_add(&stopped, i);
        visit_set_clocks(shard, other);
    }
    return true;
}

void visit_release_shards(struct shard *shard, const struct shard_set *shards) {
    mem_use_heap(shard->engine.heap);
    visit_want(shard, shards, false); /* before the next transaction can get its grants */
    SHARD_SET_FOR_EACH (i, shards) {
        struct shard *other = shard->server->shards[i];
        if (other == shard)
            continue;
        visit_finish(shard, other);
        bool has_work = sequencer_release_baton(&other->sequencer, &other->baton);
        visit_wake_owner(shard, other);
        if (has_work)
            visit_wake(shard, other);
    }
}
