/* txn_serve.c: locks some shards, serves their pending keys and unlocks them.
 *
 *   I1  wait_queue.txn_count counts the parts that have arrived on a shard and not finished. While it is 0, the shard
 *       itself starts a transaction for its pending keys.
 *   I2  A transaction of several shards runs on its coordinator's own thread, with all their batons.
 *   I3  The keyspace events of a key stay in order, although another shard than its owner may send those of a move. So
 *       one more message passes through each inbox before the transaction runs, if there are subscribers, and the
 *       coordinator reads its inbox before it unlocks its own shard.
 *
 * A transaction of several shards reads values on flash while its thread waits, as a global one does. */
#include "shards/execute/blocking/txn_serve.h"

#include "core/base/mem.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/blocking/wait_queue_values.h"
#include "shards/execute/command/effect_reservation.h"
#include "shards/execute/command/txn_counters.h"
#include "shards/pubsub/event_order.h"
#include "shards/pubsub/receipt.h"
#include "shards/request/gate/gate.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/outbox.h"
#include "shards/runtime/server.h"
#include "shards/runtime/visit.h"

struct serve_part {
    struct callback arrival;
    struct message message;
    struct lock_waiter waiter;
    struct effect_reservation reservation;
    struct run run;
    struct txn_serve *txn;
    struct shard *owner;
    uint64_t receipts_before; /* the owner's receipt_count before the clients are served */
};

struct txn_serve {
    struct link due;        /* in the coordinator's wait_queue.due_txns */
    struct request request; /* stands for the blocked commands in the logs */
    struct wake_plan plan;
    struct event_hold *hold; /* on the write that it follows, or NULL */
    struct push_cause waker; /* that write; all zero without a hold */
    uint64_t id;
    atomic_uint pending;  /* the parts without their lock; without has_work, then those that still have it */
    atomic_bool has_work; /* some part has found pending keys when it got its lock */
    bool has_flushed;     /* the additional messages of I3 have been sent */
    unsigned part_count;
    struct serve_part parts[];
};

/* ---- running ---- */

static void serve_free(struct shard *shard, struct txn_serve *txn) {
    event_order_release(shard, txn->hold);
    mem_free(txn);
}

static void serve_unlock(struct serve_part *part) {
    struct shard *owner = part->owner;
    key_locks_leave(&owner->locks, &part->waiter);
    if (--owner->wait_queue->txn_count == 0 && wait_queue_has_pending(owner->wait_queue)) /* I1 */
        atomic_store_explicit(&owner->wants_owner, true, memory_order_release);
}

/* Serves the clients and sends their replies. The caller holds all locks and batons. */
static void serve_clients(struct shard *shard, struct txn_serve *txn) {
    struct serve_part *end = txn->parts + txn->part_count;
    uint64_t lsns[SHARDS_MAX];
    shard_update_clock(shard);
    for (struct serve_part *part = txn->parts; part < end; part++) {
        shard_set_clock(part->owner, shard->engine.now_us);
        part->receipts_before = receipt_count(part->owner->receipts);
        run_enter(&part->owner->run, &part->run);
        part->run.waker = txn->waker;
        part->run.is_waker_pipelined = true;
        part->run.serving_shards = txn->hold != NULL ? &txn->plan.shards : NULL;
        effect_reservation_enter_txn(part->owner, &part->reservation, &txn->parts[0].reservation);
    }
    wait_queue_serve_together(shard->server, &txn->plan.shards);
    for (struct serve_part *part = txn->parts; part < end; part++) {
        mem_use_heap(part->owner->engine.heap);
        effect_reservation_leave(part->owner);
        run_leave(&part->owner->run, &part->run);
        if (receipt_count(part->owner->receipts) != part->receipts_before) /* before txn->hold ends */
            receipt_hold(part->owner, txn->waker);
        shard_send_collected(part->owner); /* before any reply */
    }
    for (struct serve_part *part = txn->parts; part < end; part++) {
        mem_use_heap(part->owner->engine.heap);
        lsns[part->owner->index] = effect_reservation_finish_stopped(part->owner, &part->reservation,
                                                                     &txn->parts[0].reservation, true);
    }
    for (struct serve_part *part = txn->parts; part < end; part++) {
        mem_use_heap(part->owner->engine.heap);
        wait_queue_send_replies_together(part->owner, &txn->plan.shards, lsns);
    }
    mem_use_heap(shard->engine.heap);
}

static void serve_on_end(struct shard *shard, struct message *message) {
    struct serve_part *part = CONTAINER_OF(message, struct serve_part, message);
    serve_unlock(part);
    serve_free(shard, part->txn);
    key_locks_run_ready(shard, &shard->locks);
}

/* A locked shard can still run a script on the keys of other shards. If that never ends, the coordinator must go on
 * reading its sockets, for SCRIPT KILL. The transaction then stays due. */
static void serve_try_run(struct shard *shard, struct txn_serve *txn) {
    shard_assert_own_thread(shard); /* I2 */
    if (!visit_stop_shards(shard, &txn->plan.shards, busy_is_any))
        return;
    link_remove(&txn->due);
    shard->engine.counters[COUNTER_blocking_stops]++;
    serve_clients(shard, txn);
    for (struct serve_part *part = txn->parts; part < txn->parts + txn->part_count; part++) {
        if (part->owner != shard) {
            mem_use_heap(part->owner->engine.heap);
            serve_unlock(part);
            mem_use_heap(shard->engine.heap);
            key_locks_resume(shard, part->owner);
            continue;
        }
        part->message.run = serve_on_end; /* I3 */
        shard_send(shard, shard->index, &part->message);
    }
    visit_release_shards(shard, &txn->plan.shards);
}

/* ---- locking ---- */

static void serve_grant(struct shard *shard, struct message *message);

/* Has each shard call `run`, which counts `pending` down. The transaction may be freed when this returns. */
static void serve_send_to_all(struct shard *shard, struct txn_serve *txn,
                              void (*run)(struct shard *shard, struct message *message)) {
    unsigned count = txn->part_count;
    atomic_store_explicit(&txn->pending, count, memory_order_relaxed);
    for (unsigned i = 0; i < count; i++) {
        txn->parts[i].message.run = run;
        shard_send(shard, txn->parts[i].owner->index, &txn->parts[i].message);
    }
}

static void serve_on_granted(struct shard *shard, struct message *message) {
    struct txn_serve *txn = CONTAINER_OF(message, struct serve_part, message)->txn;
    if (shard->engine.ops.on_event == NULL || txn->has_flushed) {
        link_push_back(&shard->wait_queue->due_txns, &txn->due);
        atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
        return;
    }
    txn->has_flushed = true; /* I3 */
    serve_send_to_all(shard, txn, serve_grant);
}

static void serve_on_dismissed(struct shard *shard, struct message *message) {
    struct serve_part *part = CONTAINER_OF(message, struct serve_part, message);
    (void)effect_reservation_finish(shard, &part->reservation);
    serve_unlock(part);
    if (atomic_fetch_sub(&part->txn->pending, 1) == 1)
        serve_free(shard, part->txn);
    key_locks_run_ready(shard, &shard->locks);
}

/* The last shard tells the coordinator, unless there is nobody to serve, as while a queue has a backlog. */
static void serve_grant(struct shard *shard, struct message *message) {
    struct serve_part *part = CONTAINER_OF(message, struct serve_part, message);
    if (wait_queue_has_pending(shard->wait_queue))
        atomic_store(&part->txn->has_work, true);
    shard_send_collected(shard);
    YIELD_POINT();
    if (atomic_fetch_sub(&part->txn->pending, 1) != 1)
        return;
    if (!atomic_load(&part->txn->has_work)) {
        serve_send_to_all(shard, part->txn, serve_on_dismissed);
        return;
    }
    part->message.run = serve_on_granted;
    shard_send(shard, part->txn->request.to.coordinator, &part->message);
}

static void serve_run_here(struct shard *shard, void *ctx) {
    struct serve_part *part = ctx;
    serve_clients(shard, part->txn);
    serve_unlock(part);
    serve_free(shard, part->txn);
}

static void serve_on_locked(struct shard *shard, struct lock_waiter *waiter) {
    struct serve_part *part = CONTAINER_OF(waiter, struct serve_part, waiter);
    if (part->txn->part_count > 1)
        serve_grant(shard, &part->message);
    else if (!wait_queue_await_pending(shard, (struct wait_queue_resumption){serve_run_here, part}))
        serve_run_here(shard, part);
}

/* True if the write has run already, and has served all its clients. */
static bool serve_is_done(const struct shard *shard, const struct txn_serve *txn) {
    return txn->part_count == 1 && txn->plan.count == 1 && !wait_queue_has_pending(shard->wait_queue) &&
           !key_locks_is_locked(&shard->locks, txn->plan.hash);
}

/* Reserves the place of a part, and queues it for the shard lock. */
static void serve_enter(struct shard *shard, struct serve_part *part) {
    struct txn_serve *txn = part->txn;
    if (txn->part_count == 1)
        effect_reservation_reserve(shard, &part->reservation, &txn->request);
    else
        effect_reservation_reserve_part(shard, &part->reservation, &txn->request, txn->id, &txn->plan.shards);
    shard->wait_queue->txn_count++; /* I1 */
    part->waiter.on_ready = serve_on_locked;
    key_locks_enter(&shard->locks, &part->waiter, NULL, 0, shard->host.now_ms);
}

static void serve_on_arrival(struct shard *shard, struct callback *arrival) {
    struct serve_part *part = CONTAINER_OF(arrival, struct serve_part, arrival);
    struct txn_serve *txn = part->txn;
    if (serve_is_done(shard, txn)) {
        serve_free(shard, txn);
        return;
    }
    serve_enter(shard, part);
    key_locks_run_ready(shard, &shard->locks);
}

/* ---- starting ---- */

static struct txn_serve *serve_new(struct shard *shard, const struct wake_plan *plan) {
    struct shard_set shards = plan->shards;
    if (shard_set_count(&shards) > 1)
        shard_set_add(&shards, shard->index);
    unsigned count = shard_set_count(&shards), next = 0;
    struct txn_serve *txn = mem_zalloc_uncounted(sizeof *txn + count * sizeof *txn->parts);
    txn->request = (struct request){.command = command_find_name(BYTES_LIT("blmove")),
                                    .to.coordinator = (uint16_t)shard->index};
    txn->plan = *plan;
    txn->plan.shards = shards;
    txn->id = shard_next_txn_id(shard);
    txn->part_count = count;
    atomic_init(&txn->pending, count);
    SHARD_SET_FOR_EACH (owner, &shards) {
        struct serve_part *part = &txn->parts[next];
        *part = (struct serve_part){
            .arrival.run = serve_on_arrival, .txn = txn, .owner = shard->server->shards[owner]};
        next++;
    }
    return txn;
}

/* `writer` is the connection whose last command the transaction follows, or NULL. */
static void serve_begin(struct shard *shard, const struct wake_plan *plan, struct conn *writer) {
    struct txn_serve *txn = serve_new(shard, plan);
    if (writer != NULL)
        txn->hold = event_order_hold(shard, writer, &txn->waker);
    for (unsigned i = 0; i < txn->part_count; i++)
        outbox_add_callback(shard, txn->parts[i].owner->index, &txn->parts[i].arrival, i,
                            txn->part_count > 1 ? REQUEST_MAY_WRITE : 0);
}

void txn_serve_begin_here(struct shard *shard, const struct request *cause) {
    const struct wait_queue *queue = shard->wait_queue;
    if (!wait_queue_has_pending(queue) || queue->txn_count != 0 ||
        shard_set_count(&queue->pending_owners) > 1 ||
        (cause->flags & (REQUEST_LEAVES_READY | REQUEST_IS_STREAMED)) || !request_may_write(cause))
        return;
    serve_enter(shard, serve_new(shard, &(struct wake_plan){.shards = queue->pending_owners})->parts);
    key_locks_resume(shard, shard);
}

/* ---- following a write ---- */

struct serve_exit {
    struct callback arrival;
    struct lock_waiter waiter;
    uint64_t hash, contests;
};

static void serve_exit_end(const struct shard *shard, struct serve_exit *exit) {
    wake_index_leave(shard->server, exit->contests);
    mem_free(exit);
}

static void serve_exit_on_locked(struct shard *shard, struct lock_waiter *waiter) {
    key_locks_leave(&shard->locks, waiter);
    serve_exit_end(shard, CONTAINER_OF(waiter, struct serve_exit, waiter));
}

static void serve_exit_on_arrival(struct shard *shard, struct callback *arrival) {
    struct serve_exit *exit = CONTAINER_OF(arrival, struct serve_exit, arrival);
    if (!key_locks_is_locked(&shard->locks, exit->hash)) {
        serve_exit_end(shard, exit);
        return;
    }
    exit->waiter = (struct lock_waiter){.on_ready = serve_exit_on_locked};
    key_locks_enter(&shard->locks, &exit->waiter, &exit->hash, 1, shard->host.now_ms);
    key_locks_run_ready(shard, &shard->locks);
}

/* A write to the source of moves within one shard serves them itself if it can, because only it reads their values
 * ahead (wait_queue_values.h). */
bool txn_serve_prepare(const struct shard *shard, const struct conn *conn, struct request *r,
                       struct wake_plan *plan) {
    r->flags &= (uint16_t)~REQUEST_LEAVES_READY;
    if (LIKELY(plan->count == 0) || (r->flags & REQUEST_IS_STREAMED)) /* see wait_queue_serve_before */
        return false;
    if (conn->host != &shard->host) /* a primary's stream wakes only readers, which take nothing away */
        plan->contests = 0;
    bool is_contested = plan->count > 1 || !wake_plan_try_enter(plan, shard->server);
    if (is_contested || (plan->needs_all_keys && shard_set_count(&plan->shards) > 1))
        r->flags |= REQUEST_LEAVES_READY;
    if (is_contested || plan->needs_all_keys)
        plan->follower = WAKE_FOLLOWER_TXN;
    else if (plan->contests != 0)
        plan->follower = WAKE_FOLLOWER_EXIT;
    if (!is_contested && plan->needs_all_keys) /* the transaction's locks hold back the later writes */
        wake_index_leave(shard->server, plan->contests);
    return plan->follower != WAKE_FOLLOWER_NONE;
}

void txn_serve_follow(struct shard *shard, struct conn *conn, const struct wake_plan *plan) {
    if (LIKELY(plan->count == 0) || plan->follower == WAKE_FOLLOWER_NONE)
        return;
    if (plan->follower == WAKE_FOLLOWER_TXN) {
        serve_begin(shard, plan, conn->host == &shard->host ? conn : NULL);
        return;
    }
    struct serve_exit *exit = mem_alloc_uncounted(sizeof *exit);
    exit->arrival.run = serve_exit_on_arrival;
    exit->hash = plan->hash;
    exit->contests = plan->contests;
    outbox_add_callback(shard, plan->owner, &exit->arrival, 0, 0);
}

ATTR_NOINLINE static void serve_run_due(struct shard *shard) {
    struct wait_queue *queue = shard->wait_queue;
    LINK_FOR_EACH_SAFE (struct txn_serve, txn, &queue->due_txns, due)
        serve_try_run(shard, txn);
    if (LIKELY(!wait_queue_has_pending(queue)) || queue->txn_count != 0) /* I1 */
        return;
    if (gate_is_loading(shard->server) || gate_check(shard, GATE_FOR_UNBLOCKED, CMD_WRITE, NULL) == GATE_WAIT)
        return;
    serve_begin(shard, &(struct wake_plan){.shards = queue->pending_owners}, NULL);
}

void txn_serve_run_due(struct shard *shard) {
    if (UNLIKELY(!link_is_empty(&shard->wait_queue->due_txns) || wait_queue_has_pending(shard->wait_queue)))
        serve_run_due(shard);
}
