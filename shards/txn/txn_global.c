/* txn_global.c: stops all shards, runs one command and resumes them.
 *
 *   I1  From grant to release, the transaction's barrier is first on every shard: no other command accesses a key,
 *       and none is lent.
 *   I2  The coordinator's own thread holds all batons exactly while it runs the handler and finishes the parts. It
 *       increments server->all_batons_wanted before taking the first.
 *   I3  All shards use the latest of their clocks while the handler runs.
 *   I4  A command that may write reserves a frame on each shard on arrival. The frames are filled together, and
 *       recovery keeps all parts or none.
 *   I5  The handler delivers messages and keyspace events directly, so no older event may be in transit. With events
 *       on, one more message therefore passes through every inbox after the grants.
 *   I6  No connection is in transit: moves are excluded from before the barriers are sent.
 *   I7  Transactions that hold the clients do not hold each other, and a drain does not wait for them. Each is
 *       therefore checked like a retry when it is about to run.
 *
 * A thread that wakes during the handler cannot use its engine, because it must first reacquire its baton (I2).
 *
 * Fetching each key by message instead would cost a hop per key and need handlers that can be suspended. */
#include "shards/txn/txn_global.h"

#include "core/base/mem.h"
#include "core/exec/key_view.h"
#include "shards/blocking/wait_queue.h"
#include "shards/call/call.h"
#include "shards/durability/commit.h"
#include "shards/durability/effect_reservation.h"
#include "shards/memory/output_limit.h"
#include "shards/pubsub/pubsub.h"
#include "shards/request/drain.h"
#include "shards/request/multi_batch.h"
#include "shards/request/reply.h"
#include "shards/request/request_keys.h"
#include "shards/request/scatter_gather.h"
#include "shards/runtime/callback.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"
#include "shards/runtime/spin.h"
#include "shards/runtime/visit.h"
#include "shards/suspend/client_pause.h"
#include "shards/txn/execute.h"
#include "shards/txn/txn_retry.h"

#include <sched.h>

enum { TXN_GLOBAL_SPINS = 2000 };

struct txn_global_part {
    struct callback arrival;
    struct message message;
    struct lock_waiter waiter;
    struct txn_global *txn;
    struct effect_reservation reservation; /* I4 */
    int64_t clock_us;
    uint64_t lsn;
};

struct txn_global {
    struct link due;        /* shard->global_txns->ready */
    struct request request; /* its argv points to the copy below */
    struct bytes *argv;
    uint64_t id;
    uint64_t begun_ticks;
    struct shard_set participants;
    unsigned coordinator;
    unsigned part_count;
    unsigned pending;
    bool is_flushed; /* I5 */
    bool holds_clients;
    bool accesses_keys; /* false for the transaction with which a sentinel changes the role */
    bool has_barriers;  /* they have been sent */
    struct txn_global_part *parts;
    struct buf reply;
    struct drain drain; /* with holds_clients, before the barriers */
};

/* ---- start ---- */

static void txn_global_barrier(struct shard *shard, struct callback *arrival);

static void txn_global_schedule(struct shard *shard, struct txn_global *txn) {
    link_push_back(&shard->global_txns->ready, &txn->due); /* I2: for our own thread */
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

static void txn_global_send_barriers(struct shard *shard, struct txn_global *txn) {
    txn->has_barriers = true;
    for (unsigned i = 0; i < txn->part_count; i++) {
        txn->parts[i] = (struct txn_global_part){.arrival.run = txn_global_barrier, .txn = txn};
        outbox_add_callback(shard, i, &txn->parts[i].arrival, i,
                            request_may_write(&txn->request) ? REQUEST_MAY_WRITE : 0);
    }
}

static void txn_global_on_drained(struct shard *shard, struct drain *drain) {
    txn_global_schedule(shard, CONTAINER_OF(drain, struct txn_global, drain));
}

static void txn_global_on_held(struct shard *shard, struct scatter_gather *gather,
                               ATTR_UNUSED struct resp_out *out) {
    struct txn_global *txn = scatter_gather_input(gather);
    txn->drain.on_done = txn_global_on_drained;
    drain_start(shard, &txn->drain);
}

static void txn_global_hold(struct shard *shard, ATTR_UNUSED const void *input, ATTR_UNUSED void *result) {
    client_pause_hold(shard);
}

void txn_global_begin(struct shard *shard, const struct request *request) {
    struct txn_global *txn = mem_zalloc(sizeof *txn);
    txn->id = shard_next_txn_id(shard);
    txn->coordinator = shard->index;
    txn->part_count = txn->pending = shard->server->shard_count;
    txn->parts = mem_zalloc(txn->part_count * sizeof *txn->parts);
    txn->request = *request;
    txn->request.argv = txn->argv = request_copy_args(request->argc, request->argv);
    txn->accesses_keys = request->multi == NULL || request->multi->keys.count != 0 ||
                         request_has_undeclared_keys(shard, request);
    shard->counters.txns++;
    if (!INJECTED(MOVE_IN_GLOBAL))
        scatter_gather_enter_gate(shard->server); /* I6 */
    txn->begun_ticks = cycles_now();
    for (unsigned i = 0; i < txn->part_count; i++)
        shard_set_add(&txn->participants, i);
    static const struct scatter_gather_ops hold = {.collect = txn_global_hold, .finish = txn_global_on_held};
    txn->holds_clients = request->multi != NULL && (request->multi->flags & CMD_ADMIN) && !INJECTED(NO_HOLD);
    if (txn->holds_clients)
        scatter_gather_start_silent(shard, &hold, txn);
    else
        txn_global_send_barriers(shard, txn);
}

/* ---- on every shard: the barrier ---- */

static void txn_global_grant(struct shard *shard, struct message *message);

static void txn_global_on_granted(struct shard *shard, struct message *message) {
    struct txn_global *txn = CONTAINER_OF(message, struct txn_global_part, message)->txn;
    must(txn->pending > 0);
    if (--txn->pending != 0)
        return;
    if (shard->engine.ops.on_event != NULL && !txn->is_flushed) { /* I5 */
        txn->is_flushed = true;
        txn->pending = txn->part_count;
        for (unsigned i = 0; i < txn->part_count; i++) {
            txn->parts[i].message.run = txn_global_grant;
            shard_send(shard, i, &txn->parts[i].message);
        }
        return;
    }
    txn_global_schedule(shard, txn);
}

static void txn_global_grant(struct shard *shard, struct message *message) {
    struct txn_global_part *part = CONTAINER_OF(message, struct txn_global_part, message);
    part->clock_us = shard->engine.now_us;
    part->message.run = txn_global_on_granted;
    shard_send(shard, part->txn->coordinator, &part->message);
}

static void txn_global_barrier_ready(struct shard *shard, struct lock_waiter *waiter) {
    txn_global_grant(shard, &CONTAINER_OF(waiter, struct txn_global_part, waiter)->message);
}

static void txn_global_barrier(struct shard *shard, struct callback *arrival) {
    struct txn_global_part *part = CONTAINER_OF(arrival, struct txn_global_part, arrival);
    const struct txn_global *txn = part->txn;
    effect_reservation_reserve_part(shard, &part->reservation, txn->id,
                                    request_may_write(&txn->request) ? &txn->participants : NULL); /* I4 */
    part->waiter.on_ready = txn_global_barrier_ready;
    key_locks_enter(&shard->locks, &part->waiter, NULL, 0, shard->engine.now_ms); /* I1 */
    key_locks_run_ready(shard, &shard->locks);
}

/* ---- batons ---- */

void txn_global_safepoint(struct shard *shard) {
    const atomic_uint *wanted = &shard->server->all_batons_wanted;
    if (LIKELY(atomic_load_explicit(wanted, memory_order_relaxed) == 0))
        return;
    baton_release(&shard->baton);
    for (unsigned spins = 0; atomic_load_explicit(wanted, memory_order_acquire) != 0; spins++) {
        if (spins < TXN_GLOBAL_SPINS)
            spin_pause();
        else
            sched_yield();
        YIELD_SPIN();
    }
    baton_reacquire(&shard->baton);
}

static void txn_global_mark(const struct server *server, bool is_global) {
    for (unsigned i = 0; i < server->shard_count; i++)
        server->shards[i]->pubsub->is_global = is_global;
}

static void txn_global_take_batons(struct shard *shard) {
    struct server *server = shard->server;
    atomic_fetch_add_explicit(&server->all_batons_wanted, 1, memory_order_seq_cst); /* I2 */
    for (unsigned i = 0; i < server->shard_count; i++) {
        if (i == shard->index)
            continue;
        for (unsigned spins = 0; !baton_try_take(&server->shards[i]->baton, BATON_VISITOR); spins++) {
            if (spins < TXN_GLOBAL_SPINS)
                spin_pause();
            else
                sched_yield();
            YIELD_SPIN();
        }
    }
    server->actor = shard;
    txn_global_mark(server, true);
}

/* Releases the other batons. Shards that have work are woken instead of visited, so that they do it in parallel. */
static void txn_global_release_batons(struct shard *shard) {
    struct server *server = shard->server;
    txn_global_mark(server, false);
    mem_use_heap(shard->engine.heap);
    for (unsigned i = 0; i < server->shard_count; i++) {
        struct shard *other = server->shards[i];
        if (other == shard)
            continue;
        visit_finish(shard, other);
        bool has_work = sequencer_release_baton(&other->sequencer, &other->baton);
        visit_wake_owner(shard, other);
        if (has_work)
            visit_wake(shard, other);
    }
    atomic_fetch_sub_explicit(&server->all_batons_wanted, 1, memory_order_seq_cst);
}

static void txn_global_enter_reservations(const struct server *server, struct txn_global *txn) {
    for (unsigned i = 0; i < txn->part_count; i++)
        effect_reservation_enter_txn(server->shards[i], &txn->parts[i].reservation,
                                     &txn->parts[0].reservation);
}

void txn_global_yield(struct shard *shard, bool (*is_over)(const void *ctx), const void *ctx) {
    for (unsigned i = 0; i < shard->server->shard_count; i++)
        effect_reservation_leave(shard->server->shards[i]);
    txn_global_release_batons(shard);
    while (!is_over(ctx)) {
        outbox_notify(shard);
        shard->server->hooks->busy_loop.run_inbox(shard);
        sched_yield();
        YIELD_SPIN();
    }
    txn_global_take_batons(shard);
    txn_global_enter_reservations(shard->server, shard->global_txns->running);
}

/* ---- running ---- */

static void txn_global_set_clock(struct shard *shard, const struct txn_global *txn) {
    int64_t clock_us = shard->engine.now_us;
    for (unsigned i = 0; i < txn->part_count; i++)
        clock_us = txn->parts[i].clock_us > clock_us ? txn->parts[i].clock_us : clock_us;
    for (unsigned i = 0; i < txn->part_count; i++)
        shard_set_clock(shard->server->shards[i], clock_us); /* I3 */
}

/* Runs the handler and returns its duration in ticks. */
static uint64_t txn_global_call(struct shard *shard, const struct request *r, struct buf *reply) {
    struct server *server = shard->server;
    if (!execute_check_slot(shard, r, reply))
        return 0;
    struct engine *engines[SHARDS_MAX];
    for (unsigned i = 0; i < server->shard_count; i++) {
        engines[i] = &server->shards[i]->engine;
        server->shards[i]->cause = (struct push_cause){r->to.conn->id, r->to.position};
    }
    uint64_t begun = shard->ticks = cycles_now();
    must(call_run(shard, &(struct call){.request = r, .reply = reply, .keys.engines = engines}) == CALL_DONE);
    for (unsigned i = 0; i < server->shard_count; i++)
        server->shards[i]->cause = (struct push_cause){0};
    return shard->ticks - begun;
}

/* Serves a shard's blocked clients, as the last that the transaction writes. */
static void txn_global_serve_blocked(struct shard *owner) {
    mem_use_heap(owner->engine.heap);
    if (wait_queue_is_due(owner->wait_queue))
        wait_queue_serve(owner);
    effect_reservation_leave(owner);
}

/* Finishes one shard's reservation and releases its barrier. */
static void txn_global_finish_part(struct shard *owner, struct txn_global_part *part) {
    mem_use_heap(owner->engine.heap);
    const struct txn_global *txn = part->txn;
    if (part->reservation.lsn != 0)
        part->reservation.effects = txn->parts[0].reservation.effects;
    uint64_t seen = txn->accesses_keys ? commit_read_all_lsn(owner) : 0;
    uint64_t own = effect_reservation_finish(owner, &part->reservation);
    commit_track_write_all(owner, own);
    part->lsn = commit_await(owner, &txn->request, lsn_later(own, seen));
    wait_queue_send_replies(owner, part->lsn);
    key_locks_leave(&owner->locks, &part->waiter); /* I1 */
}

static void txn_global_on_resume(struct shard *shard, struct message *message) {
    mem_free(message);
    key_locks_run_ready(shard, &shard->locks);
}

/* Tells a shard to run the requests that have queued behind the barrier. Until then they keep their locks. */
static void txn_global_resume(struct shard *shard, struct shard *owner) {
    if (key_locks_is_empty(&owner->locks))
        return;
    mem_use_heap(owner->engine.heap);
    struct message *message = mem_zalloc(sizeof *message);
    message->run = txn_global_on_resume;
    shard_send(shard, owner->index, message);
}

static void txn_global_count(struct shard *shard, const struct txn_global *txn) {
    const struct command *command = txn->request.command;
    enum global_stop_cause cause = GLOBAL_STOP_ADMIN;
    if (txn->request.multi != NULL)
        cause = GLOBAL_STOP_MULTI;
    else if (command->group == GROUP_SCRIPTING)
        cause = GLOBAL_STOP_SCRIPT;
    else if (command_has(command, TRAIT_KEY_PATTERNS))
        cause = GLOBAL_STOP_SORT;
    shard->counters.global_stops[cause].count++;
    shard->counters.global_stops[cause].ticks += cycles_now() - txn->begun_ticks;
}

static void txn_global_free(struct txn_global *txn) {
    buf_deinit(&txn->reply);
    mem_free(txn->argv);
    mem_free(txn->parts);
    mem_free(txn);
}

/* Frees the transaction. */
static void txn_global_reply(struct shard *shard, struct txn_global *txn) {
    const struct reply_to *to = &txn->request.to;
    struct reply_source sources[SHARDS_MAX];
    for (unsigned i = 0; i < txn->part_count; i++)
        sources[i] = (struct reply_source){i, txn->parts[i].lsn};
    conn_note_delivered(to->conn, output_limit_count_reply(shard, to->conn, &txn->reply, 0, false));
    reply_deliver_merged(shard, to->conn, to->position, buf_span_all(&txn->reply), sources, txn->part_count);
}

static void txn_global_run(struct shard *shard, struct txn_global *txn) {
    struct server *server = shard->server;
    txn_global_take_batons(shard);
    txn_global_set_clock(shard, txn);
    shard->global_txns->running = txn;
    txn_global_enter_reservations(server, txn);
    int64_t begun_us = shard->engine.now_us;
    bool is_stale = txn->holds_clients && !txn_retry_may_start(shard, &txn->request); /* I7 */
    uint64_t ticks = is_stale ? 0 : txn_global_call(shard, &txn->request, &txn->reply);
    shard->global_txns->running = NULL;
    for (unsigned i = 0; i < txn->part_count; i++) {
        shard_advance_clock(server->shards[i], begun_us, ticks);
        txn_global_serve_blocked(server->shards[i]);
    }
    for (unsigned i = 0; i < txn->part_count; i++)
        txn_global_finish_part(server->shards[i], &txn->parts[i]);
    for (unsigned i = 0; i < txn->part_count; i++) {
        if (txn->holds_clients)
            client_pause_release(server->shards[i]);
        txn_global_resume(shard, server->shards[i]);
    }
    server->actor = NULL;
    txn_global_release_batons(shard);
    if (!INJECTED(MOVE_IN_GLOBAL))
        scatter_gather_leave_gate(server);
    txn_global_count(shard, txn);
    if (is_stale)
        txn_retry(shard, &txn->request);
    else
        txn_global_reply(shard, txn);
    txn_global_free(txn);
}

void txn_global_run_due(struct shard *shard) {
    struct link *node;
    while (UNLIKELY((node = link_pop_front(&shard->global_txns->ready)) != NULL)) {
        struct txn_global *txn = CONTAINER_OF(node, struct txn_global, due);
        if (txn->has_barriers)
            txn_global_run(shard, txn);
        else
            txn_global_send_barriers(shard, txn);
    }
}
