/* event_loop.c: the steps of an event loop iteration. Read this file first.
 *
 * A shard's thread serves its own sockets, the messages of other shards, and background work. It takes each kind in
 * bulk, so that one poll, one message per destination, one AOF write and one send per connection serve many commands:
 *
 *   1. Poll: submit I/O, sleep if nothing is due, and collect the completions. This receives the clients' bytes.
 *   2. Process the inbox, and continue the work that waited for the shard's own thread, including the connections that
 *      wait for their turn (turn.h).
 *   3. Dispatch the completions: parse commands, and run them or add them to the outbox.
 *   4. Push the outbox, visit or wake the destinations (baton.h), and process the replies that are already back.
 *      Continue the scripts that have got a key from another shard (txn_borrow.h). This ends a pass of intake.h.
 *   5. Run cron and incremental tasks, within a budget.
 *   6. Flush the AOF and send the replies.
 *
 * Why is the inbox processed between receiving and parsing? Suppose client A sends `MSET a 1 b 1`. The owner of `a` has
 * run its part, and client B reads the new `a`. B then sends `GET b` to the owner of `b`, whose part is still in the
 * inbox. That part was pushed before B's bytes were received, so step 2 runs it before step 3 runs the GET.
 *
 *   I1  A command runs immediately only after every message that had been sent when its bytes were received.
 *   I2  Step 6 passes the iteration's effects to the AOF before it sends replies, so that they share one write.
 *   I3  Only the shard's own thread runs the loop. It holds the baton throughout, except at the safepoint for global
 *       transactions, and while it sleeps in step 1.
 *
 * An idle shard with outstanding replies spins briefly, because they usually arrive within a microsecond and a wake-up
 * costs more than a receive and a send. If none arrives, the next iteration releases the baton, rechecks the inbox and
 * sleeps until the next timer. */
#include "shards/server/lifecycle/event_loop.h"

#include "core/base/heap.h"
#include "core/base/min_max.h"
#include "core/base/optimization.h"
#include "core/base/time_units.h"
#include "core/config/sections/basalt.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/cluster/migration/migration.h"
#include "shards/cluster/rpc/node_call.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/txn_serve.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/owner/locked_expiry.h"
#include "shards/execute/scripts/script_wait.h"
#include "shards/execute/txn/txn_borrow.h"
#include "shards/execute/txn/txn_global.h"
#include "shards/frontend/clients/accept.h"
#include "shards/frontend/clients/conn_move.h"
#include "shards/frontend/route/route.h"
#include "shards/frontend/route/solo.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/pubsub/receipt.h"
#include "shards/pubsub/reply_watch.h"
#include "shards/pubsub/tracking.h"
#include "shards/replication/backup/backup.h"
#include "shards/replication/primary/repl_round.h"
#include "shards/replication/role/replication.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/gate/gate_request.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/stats/monitor.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/request/waiting/intake_wait.h"
#include "shards/request/waiting/writer_hold.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/runtime/spin.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/runtime/visit.h"
#include "shards/runtime/yield.h"
#include "shards/search/query/search_indexing.h"
#include "shards/server/busy/busy_loop.h"
#include "shards/server/lifecycle/cron.h"
#include "shards/storage/compression/compression.h"
#include "shards/storage/flash/tier.h"
#include "shards/storage/memory/client_eviction.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/memory_reclaim.h"
#include "shards/storage/memory/memory_trim.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_toggle.h"
#include "shards/storage/recovery/reload.h"

#include <stdio.h>

enum {
    EVENT_LOOP_SPINS = 400,                /* inbox checks for outstanding replies: about 20 us */
    EVENT_LOOP_EXCHANGE_PASSES = 8,        /* the most passes of step 4 */
    EVENT_LOOP_BACKLOG_MESSAGES = 8,       /* a pass that has run this many is followed by another */
    EVENT_LOOP_FENCED_NS = 50 * NS_PER_MS, /* between checks whether a fence is waived */
    EVENT_LOOP_STALLED_NS = NS_PER_MS,     /* between checks whether suspended commands may continue */
};

static const int64_t EVENT_LOOP_SLEEP_NS_MAX =
    3600 * (int64_t)NS_PER_S; /* any backend can express this timeout */

bool event_loop_open(struct shard *shard, char *why, size_t why_size) {
    struct io_options options = {.backend = shard->server->backend,
                                 .threads = shard->server->file_threads,
                                 .index = shard->index,
                                 .recv_memory_bytes = memory_trim_receive_bytes(shard),
                                 .io_count = shard->server->shard_count,
                                 .why = why,
                                 .why_size = why_size};
    enum err e = io_open(&options, &shard->io);
    if (e != ERR_OK) {
        if (why[0] == '\0')
            snprintf(why, why_size, "%s", err_text(e));
        return false;
    }
    shard->host.io = shard->io;
    shard->host.now_ms = io_now_ns(shard->io) / NS_PER_MS;
    if (shard->index == 0)
        shard->server->stats->opened_ms = shard->host.now_ms;
    blocking_set_clock(shard);
    engine_set_clock(&shard->engine, io_wall_ms(shard->io) * US_PER_MS);
    return true;
}

static inline bool event_loop_has_due_turn(const struct shard *shard) {
    return turn_has_waiting(&shard->turns) && turn_is_due(shard, busy_is_any(shard->server));
}

/* True if the shard has work that needs no I/O event, so that it must not sleep. */
static bool event_loop_is_busy(const struct shard *shard) {
    return event_loop_has_due_turn(shard) || !link_is_empty(&shard->resume) ||
           sequencer_has_work(&shard->sequencer) || task_is_due(shard) || tier_has_work(shard) ||
           !link_is_empty(&shard->global_txns->ready) || !link_is_empty(&shard->retries) ||
           txn_borrow_is_due(shard->borrowers) || receipt_is_open(shard->receipts) ||
           atomic_load_explicit(&shard->wants_owner, memory_order_relaxed);
}

/* Spins briefly on the inbox. Returns true if a message has arrived. */
static bool event_loop_spin(const struct shard *shard) {
    for (int i = 0; OPTIMIZATION(reply_spin) && i < EVENT_LOOP_SPINS; i++) {
        if (sequencer_has_work(&shard->sequencer))
            return true;
        spin_pause();
        YIELD_POINT();
    }
    return false;
}

/* Polls without sleeping and, if there is no I/O, spins briefly for outstanding replies. Returns false if none is
 * outstanding or the last spin failed. */
static bool event_loop_await_replies(struct shard *shard) {
    bool is_waiting = shard->outbox.outstanding != 0 && !shard->has_spun_for_replies;
    shard->has_spun_for_replies = is_waiting && io_poll(shard->io, 0) == 0 && !event_loop_spin(shard);
    return is_waiting;
}

/* Returns the time until the next tick or timer. */
static int64_t event_loop_wait_ns(const struct shard *shard) {
    int64_t now_ns = io_fresh_ns(shard->io);
    int64_t at_ns = MIN_OF(shard->next_removal_ns, blocking_next_ns(shard->blocking));
    if (UNLIKELY(!link_is_empty(&shard->tasks.delayed)))
        at_ns = MIN_OF(task_next_ns(shard), at_ns);
    if (shard->aof)
        at_ns = MIN_OF(aof_next_ns(shard), at_ns);
    if (conn_suspend_has_any(shard, SUSPEND_WRITE_BUFFER) || conn_suspend_has_any(shard, SUSPEND_FAILOVER) ||
        conn_suspend_has_any(shard, SUSPEND_SCRIPT) || conn_move_has_work(shard) ||
        (solo_has_work(shard) && solo_needs_polling(shard)) || intake_has_deadlines(shard) ||
        !link_is_empty(&shard->wait_queue->due_txns))
        at_ns = MIN_OF(now_ns + EVENT_LOOP_STALLED_NS, at_ns);
    /* Nobody wakes the shard when a script becomes busy. */
    if (intake_wait_is_running(shard) || solo_has_work(shard))
        at_ns = MIN_OF(now_ns + EVENT_LOOP_FENCED_NS, at_ns);
    at_ns = MIN_OF(replication_next_ns(shard), at_ns);
    return MIN_OF(at_ns - now_ns, EVENT_LOOP_SLEEP_NS_MAX);
}

/* Step 1. If nothing is due, releases the baton and sleeps. */
static void event_loop_poll(struct shard *shard, bool may_sleep) {
    bool is_busy = !may_sleep || event_loop_is_busy(shard) ||
                   (intake_wait_is_running(shard) && !intake_wait_prepare_sleep(shard));
    intake_begin_pass(shard);
    if (!is_busy && event_loop_await_replies(shard))
        return;
    if (is_busy || !link_is_empty(&shard->host.with_output)) {
        io_poll(shard->io, 0);
        return;
    }
    int64_t wait_ns = event_loop_wait_ns(shard);
    repl_round_assert_reported(shard);
    if (sequencer_release_baton(&shard->sequencer, &shard->baton) &&
        baton_try_take(&shard->baton, BATON_OWNER)) {
        io_poll(shard->io, 0);
        return;
    }
    YIELD_SLEEP();
    io_poll(shard->io, MAX_OF(wait_ns, 0));
    busy_loop_take_baton(shard);
    cron_assert_planned(shard);
    repl_round_assert_reported(shard);
}

/* Starts the iteration's clocks and counters. */
static void event_loop_begin(struct shard *shard) {
    visit_wake_ack(shard);
    if (UNLIKELY(atomic_load_explicit(&shard->wants_owner, memory_order_relaxed)))
        atomic_store_explicit(&shard->wants_owner, false, memory_order_relaxed);
    shard->iteration++;
    shard->engine.counters[COUNTER_eventloop_cycles]++;
    busy_beat(shard->busy);
    shard->ticks = cycles_now();
    shard->host.now_ms = io_now_ns(shard->io) / NS_PER_MS;
    shard_set_clock(shard, io_wall_ms(shard->io) * US_PER_MS);
}

static void event_loop_resume_conns(struct shard *shard) {
    conn_suspend_end_now(shard, SUSPEND_MOVE);
    if (conn_suspend_has_any(shard, SUSPEND_SCRIPT))
        script_wait_poll(shard);
    gate_request_resume(shard);
    if (turn_has_waiting(&shard->turns))
        turn_serve_queue(shard, busy_is_any(shard->server));
    conn_resume_due(shard);
    publish_txn_after_resume(shard);
}

/* Step 2: processes the inbox, and continues the work that waited for this thread. */
static void event_loop_run_inbox(struct shard *shard) {
    if (intake_wait_is_running(shard))
        intake_wait_run(shard);
    int64_t received_ns = effect_log_is_on(shard) ? io_fresh_ns(shard->io) : 0;
    uint64_t number = effect_log_is_on(shard) ? stamp_clock_read(&shard->server->stamp_clock) : 0;
    shard_run_inbox(shard);
    effect_log_advance(shard, number, received_ns); /* the position of the local fast path */
    client_pause_check(shard);
    blocking_tick(shard);
    accept_open_pending(shard);
    scatter_gather_run_waiting(shard);
    txn_global_run_due(shard);
    txn_serve_run_due(shard);
    event_loop_resume_conns(shard);
    route_retry_due(shard);
}

/* Step 3, for clients and for the streams from a primary or a migrating node. */
static void event_loop_run_input(struct shard *shard) {
    io_dispatch(shard->io);
    if (conn_move_has_work(shard))
        conn_move_run(shard);
    tier_run_completions(shard);
    if (shard->node_calls != NULL)
        node_call_run(shard);
    if (shard->migration->tasks != NULL)
        migration_apply(shard);
    replication_apply(shard);
    monitor_flush(shard);
}

/* Step 4. A visited shard's replies arrive immediately; processing them now saves an iteration. Messages from other
 * shards may keep arriving too. Reading the inbox costs several cache misses however little it holds, so a trickle is
 * left to gather until the next iteration. Only a visit or a backlog causes another pass, within one slice (turn.h). */
static void event_loop_exchange(struct shard *shard) {
    uint64_t begun = shard->ticks;
    bool has_backlog = true;
    for (int pass = 0; pass < EVENT_LOOP_EXCHANGE_PASSES; pass++) {
        uint64_t visits = shard->engine.counters[COUNTER_visits],
                 messages = shard->engine.counters[COUNTER_messages];
        outbox_push(shard);
        outbox_notify(shard);
        if ((!has_backlog && shard->engine.counters[COUNTER_visits] == visits) ||
            !sequencer_has_work(&shard->sequencer))
            return;
        shard_run_inbox(shard);
        has_backlog = shard->engine.counters[COUNTER_messages] - messages >= EVENT_LOOP_BACKLOG_MESSAGES;
        if (turn_is_slice_over(shard, begun, shard->ticks))
            break;
    }
    outbox_push(shard);
    outbox_notify(shard);
}

/* The rest of step 4. A borrower waits for each of its keys, which a visit gets at once. So it continues here, and not
 * an iteration later, for one slice. */
ATTR_NOINLINE static void event_loop_run_borrowers(struct shard *shard) {
    uint64_t begun = cycles_now();
    do {
        txn_borrow_run_due(shard);
        event_loop_exchange(shard);
    } while (txn_borrow_is_due(shard->borrowers) && !turn_is_slice_over(shard, begun, shard->ticks));
}

/* Serves the clients blocked on keys that background work has deleted or marked ready. */
static void event_loop_serve_blocked(struct shard *shard) {
    if (LIKELY(!wait_queue_is_due(shard->wait_queue)))
        return;
    wait_queue_serve_standalone(shard, NULL);
    outbox_notify(shard);
}

/* Step 5: periodic and incremental work. */
static void event_loop_run_background(struct shard *shard) {
    if (io_now_ns(shard->io) >= shard->next_tick_ns)
        cron_run(shard);
    else if (io_now_ns(shard->io) >= shard->next_removal_ns)
        locked_expiry_run(shard);
    search_indexing_run(shard);
    memory_limits_run(shard);
    if (shard->index == 0 && shard->server->gossip)
        gossip_host_run(shard);
    event_loop_serve_blocked(shard);
    heap_collect(shard->engine.heap);
    task_run(shard);
    compression_run(shard);
    tier_run_background(shard);
}

/* Step 6: writes the effects, and then sends the replies (I2). */
static void event_loop_flush(struct shard *shard) {
    if (shard->aof) {
        replication_log_flush(shard);
        aof_flush(shard);
        aof_toggle_try_close(shard);
    }
    (void)repl_round_flush(shard, false);
    memory_limits_publish_change(shard);
    tracking_flush(shard);
    receipt_close(shard);
    reply_watch_poll(shard);
    outbox_notify(shard);
    writer_hold_delay_replies(shard);
    bool expects_replies =
        event_loop_has_due_turn(shard) || (shard->outbox.outstanding != 0 && !shard->has_spun_for_replies);
    conn_flush_all(&shard->host, !receipt_begin_send(shard) && expects_replies);
    cold_budget_run(shard);
    migration_run(shard);
    if (UNLIKELY(shard->backup != NULL))
        backup_run(shard);
    replication_run(shard);
    client_eviction_enforce(shard); /* after the flush, which may close clients and free memory */
}

void event_loop_run_once(struct shard *shard, bool may_sleep) {
    shard_assert_own_thread(shard); /* I3 */
    (void)cron_replan(shard);
    txn_global_safepoint(shard);
    event_loop_poll(shard, may_sleep);
    event_loop_begin(shard);
    receipt_end_send(shard);
    uint64_t begun = shard->ticks;
    event_loop_run_inbox(shard); /* I1 */
    event_loop_run_input(shard);
    event_loop_exchange(shard);
    if (UNLIKELY(txn_borrow_is_due(shard->borrowers)))
        event_loop_run_borrowers(shard);
    if (solo_has_work(shard))
        solo_run(shard);
    intake_end_pass(shard);
    event_loop_run_background(shard);
    event_loop_flush(shard);
    shard->engine.counters[COUNTER_iteration_ticks] += cycles_now() - begun;
}

void event_loop_run(struct shard *shard) {
    atomic_store(&shard->busy->is_watched, true);
    while (!atomic_load_explicit(&shard->server->is_stopping, memory_order_acquire)) {
        event_loop_run_once(shard, true);
        if (UNLIKELY(reload_is_requested(shard->server->reload)))
            reload_run(shard);
        replication_load(shard);
    }
    atomic_store(&shard->busy->is_watched, false);
    if (shard->index == 0)
        reload_refuse(shard);
}

void event_loop_close_conns(struct shard *shard) {
    LINK_FOR_EACH_SAFE (struct conn, conn, &shard->conns, all_link)
        conn_close(conn, CONN_CLOSED_BY_SHUTDOWN);
    while (!link_is_empty(&shard->conns))
        event_loop_run_once(shard, true);
}

void event_loop_close(struct shard *shard) {
    io_close(shard->io);
}
