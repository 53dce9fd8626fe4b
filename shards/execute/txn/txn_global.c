/* txn_global.c: stops all shards, runs one command and resumes them. txn_global.h has the steps.
 *
 *   I1  From grant to release, the transaction holds the shard lock of each shard: no other command accesses a
 *       key there, and none is lent.
 *   I2  The coordinator's own thread holds all batons exactly while it runs the handler and finishes
 *       the parts. It sets each shard's is_wanted first. By I1 no other transaction writes that flag until it is
 *       cleared.
 *   I3  The shards and the coordinator have the same time while the handler runs.
 *   I4  A command that may write reserves an AOF frame on each shard on arrival. The frames are filled together, and
 *       recovery keeps all parts or none.
 *   I5  The handler delivers Pub/Sub messages and keyspace events directly, so no older event may be in transit. With
 *       events on, one more message therefore passes through each shard's inbox after the grants.
 *   I6  No connection is moving between shards: moves are excluded from before the shard locks are requested.
 *   I7  Transactions that hold back the clients do not hold back each other, and a drain does not wait for them. Each
 *       is therefore checked like a retry when it is about to run.
 *
 * A thread that wakes during the handler cannot use its engine, because it must first reacquire its baton (I2). */
#include "shards/execute/txn/txn_global.h"

#include "core/base/mem.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/command/call.h"
#include "shards/execute/command/commit_command.h"
#include "shards/execute/command/effect_reservation.h"
#include "shards/execute/command/txn_counters.h"
#include "shards/execute/owner/execute.h"
#include "shards/execute/owner/keys.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/pubsub/receipt.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/drain.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/outbox.h"
#include "shards/runtime/server.h"
#include "shards/runtime/visit.h"
#include "shards/storage/memory/held_usage.h"
#include "shards/storage/memory/output_limit.h"

#include <sched.h>

/* The state of a transaction on one shard. */
struct txn_global_part {
    struct callback arrival;
    struct message message;
    struct key_claim claim;
    struct txn_global *txn;
    struct shard *owner;
    struct effect_reservation reservation; /* I4 */
    struct run run, yield_run;
    uint64_t lsn; /* the LSN of this shard that the reply depends on */
};

struct txn_global {
    struct link due;        /* in shard->global_txns->ready */
    struct request request; /* request.argv points to the copy in `argv` */
    struct bytes *argv;
    uint64_t id;
    uint64_t begun_ticks;
    struct shard_random random; /* the generators that the handler uses instead of the coordinator's */
    unsigned part_count;
    atomic_uint pending; /* parts without a grant */
    bool is_flushed;     /* the additional messages of I5 have been sent */
    bool holds_clients;
    bool is_linking;
    bool accesses_keys;       /* false for the transaction with which a sentinel changes the role */
    bool has_requested_locks; /* step 1 of txn_global.h is done */
    struct txn_global_part *parts;
    struct claim_group claims;
    struct buf reply;
    struct drain drain; /* with holds_clients, precedes the requests for the shard locks */
};

/* ---- start ---- */

static void txn_global_on_arrival(struct shard *shard, struct callback *arrival);

static void txn_global_schedule(struct shard *shard, struct txn_global *txn) {
    link_push_back(&shard->global_txns->ready, &txn->due); /* I2: the shard's own thread runs it */
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

static void txn_global_request_locks(struct shard *shard, struct txn_global *txn) {
    txn->has_requested_locks = true;
    for (unsigned i = 0; i < txn->part_count; i++)
        outbox_add_callback(shard, txn->parts[i].owner->index, &txn->parts[i].arrival, i,
                            request_may_write(&txn->request) ? REQUEST_MAY_WRITE : 0);
    outbox_chain_txn(shard, &txn->request, shard->index);
}

static void txn_global_on_drained(struct shard *shard, struct drain *drain) {
    txn_global_schedule(shard, CONTAINER_OF(drain, struct txn_global, drain));
}

static void txn_global_on_held(struct shard *shard, struct scatter_gather *gather,
                               [[maybe_unused]] struct resp_out *out) {
    struct txn_global *txn = scatter_gather_input(gather);
    txn->drain.on_done = txn_global_on_drained;
    drain_start(shard, &txn->drain);
}

static void txn_global_hold(struct shard *shard, [[maybe_unused]] const void *input,
                            [[maybe_unused]] void *result) {
    client_pause_hold(shard);
}

void txn_global_begin(struct shard *shard, const struct request *request, const struct shard_random *random,
                      bool is_linking) {
    struct txn_global *txn = mem_zalloc_uncounted(sizeof *txn);
    txn->id = shard_next_txn_id(shard);
    txn->part_count = shard->server->shard_count;
    atomic_init(&txn->pending, txn->part_count);
    txn->claims.unfinished = &txn->pending;
    txn->parts = mem_alloc_uncounted(txn->part_count * sizeof *txn->parts);
    for (unsigned i = 0; i < txn->part_count; i++)
        txn->parts[i] = (struct txn_global_part){
            .arrival.run = txn_global_on_arrival, .txn = txn, .owner = shard->server->shards[i]};
    if (random != NULL)
        txn->random = *random;
    txn->is_linking = is_linking;
    txn->request = *request;
    txn->request.argv = txn->argv = request_copy_args(request->argc, request->argv);
    txn->accesses_keys = request->multi == NULL || request->multi->keys.count != 0 ||
                         request_has_undeclared_keys(shard, request);
    shard->engine.counters[COUNTER_txns]++;
    scatter_gather_enter_gate(shard->server); /* I6 */
    txn->begun_ticks = cycles_now();
    static const struct scatter_gather_ops hold = {.collect = txn_global_hold, .finish = txn_global_on_held};
    txn->holds_clients = (request->flags & REQUEST_HOLDS_CLIENTS) != 0;
    if (txn->holds_clients)
        scatter_gather_start_silent(shard, &hold, txn);
    else
        txn_global_request_locks(shard, txn);
}

/* ---- on each of the shards: the shard lock ---- */

static void txn_global_grant(struct shard *shard, struct message *message);

static void txn_global_on_granted(struct shard *shard, struct message *message) {
    struct txn_global *txn = CONTAINER_OF(message, struct txn_global_part, message)->txn;
    if (shard->engine.ops.on_event != NULL && !txn->is_flushed) { /* I5 */
        txn->is_flushed = true;
        atomic_store_explicit(&txn->pending, txn->part_count, memory_order_relaxed);
        for (unsigned i = 0; i < txn->part_count; i++) {
            txn->parts[i].message.run = txn_global_grant;
            shard_send(shard, txn->parts[i].owner->index, &txn->parts[i].message);
        }
        return;
    }
    txn_global_schedule(shard, txn);
}

/* Records that this shard has granted its shard lock. Only the last shard tells the coordinator. Its message follows
 * all that the others have sent before (delivery.h). */
static void txn_global_grant(struct shard *shard, struct message *message) {
    struct txn_global_part *part = CONTAINER_OF(message, struct txn_global_part, message);
    shard_send_collected(shard);
    YIELD_POINT();
    if (atomic_fetch_sub(&part->txn->pending, 1) != 1)
        return;
    part->message.run = txn_global_on_granted;
    shard_send(shard, part->txn->request.to.coordinator, &part->message);
}

static void txn_global_on_locked(struct shard *shard, struct key_claim *claim) {
    txn_global_grant(shard, &CONTAINER_OF(claim, struct txn_global_part, claim)->message);
}

static void txn_global_on_arrival(struct shard *shard, struct callback *arrival) {
    struct txn_global_part *part = CONTAINER_OF(arrival, struct txn_global_part, arrival);
    const struct txn_global *txn = part->txn;
    struct shard_set all = server_all_shards(shard->server);
    effect_reservation_reserve_part(shard, &part->reservation, &txn->request, txn->id,
                                    request_may_write(&txn->request) ? &all : NULL); /* I4 */
    shard->engine.counters[COUNTER_stops]++;
    part->claim.request = &txn->request;
    part->claim.group = &part->txn->claims;
    part->claim.on_ready = txn_global_on_locked;
    keys_acquire(shard, &part->claim, NULL, 0); /* I1 */
    key_locks_run_ready(shard, &shard->locks);
}

/* ---- batons ---- */

void txn_global_safepoint(struct shard *shard) {
    if (LIKELY(!atomic_load_explicit(&shard->is_wanted, memory_order_relaxed)))
        return;
    baton_release(&shard->baton);
    for (unsigned spins = 0; atomic_load_explicit(&shard->is_wanted, memory_order_acquire); spins++)
        baton_pause(spins);
    baton_reacquire(&shard->baton);
}

static void txn_global_take_batons(struct shard *shard) {
    struct shard_set all = server_all_shards(shard->server);
    (void)visit_stop_shards(shard, &all, NULL); /* I2 */
    held_usage_begin(shard);
    shard->server->actor = shard;
}

/* ---- running ---- */

void txn_global_yield(struct shard *shard, bool (*is_over)(const void *ctx), const void *ctx) {
    struct txn_global *txn = shard->global_txns->running;
    struct shard_set all = server_all_shards(shard->server);
    for (struct txn_global_part *part = txn->parts; part < txn->parts + txn->part_count; part++) {
        effect_reservation_leave(part->owner);
        run_enter(&part->owner->run, &part->yield_run);
        part->yield_run.keys = RUN_KEYS_LOCAL;
        part->yield_run.stopped_by = NULL;
        part->yield_run.cause = (struct push_cause){};
    }
    visit_release_shards(shard, &all);
    while (!is_over(ctx)) {
        outbox_notify(shard);
        shard->server->hooks->busy_loop.run_inbox(shard);
        sched_yield();
        YIELD_SPIN();
    }
    txn_global_take_batons(shard);
    for (struct txn_global_part *part = txn->parts; part < txn->parts + txn->part_count; part++) {
        run_leave(&part->owner->run, &part->yield_run);
        effect_reservation_enter_txn(part->owner, &part->reservation, &txn->parts[0].reservation);
    }
}

/* Enters the transaction's run and reservation on each shard, and fills `engines`, which the runs borrow. */
static void txn_global_enter(struct shard *shard, struct txn_global *txn, struct engine **engines) {
    for (struct txn_global_part *part = txn->parts; part < txn->parts + txn->part_count; part++) {
        engines[part->owner->index] = &part->owner->engine;
        run_enter(&part->owner->run, &part->run);
        part->run.keys = RUN_KEYS_ALL;
        part->run.engines = engines;
        part->run.stopped_by = shard;
        effect_reservation_enter_txn(part->owner, &part->reservation, &txn->parts[0].reservation);
    }
}

/* Reads the time, and gives it to all shards (I3). */
static void txn_global_set_clock(struct shard *shard, const struct txn_global *txn) {
    int64_t wall_us = io_fresh_wall_us(shard->io);
    shard_set_clock(shard, wall_us);
    /* A shard is ahead if the system's clock has just been set back a little. */
    for (unsigned i = 0; i < txn->part_count; i++) {
        shard_set_clock(txn->parts[i].owner, wall_us);
        if (txn->parts[i].owner->engine.now_us > shard->engine.now_us)
            shard_set_clock(shard, txn->parts[i].owner->engine.now_us);
    }
    for (unsigned i = 0; shard->engine.now_us != wall_us && i < txn->part_count; i++)
        shard_set_clock(txn->parts[i].owner, shard->engine.now_us);
}

/* Runs the handler, with the random numbers of any failed attempt. Returns false if the request is retried. */
static bool txn_global_call(struct shard *shard, struct txn_global *txn) {
    const struct request *r = &txn->request;
    if (txn->holds_clients && !txn_retry_may_start(shard, &txn->request)) /* I7 */
        return false;
    if (txn->holds_clients)
        linked_keys_note_drain(shard->server);
    if (!execute_check_slot(shard, r, &txn->reply))
        return true;
    for (unsigned i = 0; i < txn->part_count; i++)
        txn->parts[i].run.cause = shard_cause_of(&r->to);
    txn_retry_swap_random(shard, &txn->random);
    struct shard *host = r->command->scope == SCOPE_NODE ? shard->server->shards[0] : shard;
    uint64_t begun = host->ticks = shard->ticks = cycles_now();
    must(call_run(host, &(struct call){.request = r, .reply = &txn->reply}) == CALL_DONE);
    shard->ticks = host->ticks;
    txn_retry_swap_random(shard, &txn->random);
    turn_learn(shard, r, turn_own_ticks(shard, shard->ticks - begun));
    return true;
}

/* Serves the remaining unblocked clients of one shard. Their effects are the last in its reservation. */
static void txn_global_serve_blocked(struct shard *owner) {
    mem_use_heap(owner->engine.heap);
    if (wait_queue_is_due(owner->wait_queue))
        wait_queue_serve(owner);
    owner->run->waker = (struct push_cause){};
    effect_reservation_leave(owner);
}

/* Finishes one shard's reservation and releases its shard lock. */
static void txn_global_finish_part(struct shard *owner, struct txn_global_part *part, bool has_reply) {
    mem_use_heap(owner->engine.heap);
    const struct txn_global *txn = part->txn;
    dcheck(part->claim.is_ready); /* I1 */
    shard_assert_baton(owner);    /* I2 */
    part->lsn = effect_reservation_finish_stopped(owner, &part->reservation, &txn->parts[0].reservation,
                                                  txn->accesses_keys);
    if (has_reply)
        part->lsn = commit_await(owner, &txn->request, part->lsn);
    if (has_reply && txn->accesses_keys && receipt_has_keys(owner->receipts))
        receipt_hold_reply(owner, &txn->request);
    wait_queue_send_replies(owner, part->lsn);
    keys_release(owner, &part->claim); /* I1 */
}

static void txn_global_count_as(struct shard *shard, unsigned stops_id, unsigned ticks_id, uint64_t ticks) {
    shard->engine.counters[stops_id]++;
    shard->engine.counters[ticks_id] += ticks;
}

static void txn_global_count(struct shard *shard, const struct txn_global *txn) {
    const struct command *command = txn->request.command;
    uint64_t ticks = cycles_now() - txn->begun_ticks;
    txn_global_count_as(shard, COUNTER_global_stops, COUNTER_global_stops_ticks, ticks);
    if (txn->request.multi != NULL)
        txn_global_count_as(shard, COUNTER_global_stops_multi, COUNTER_global_stops_multi_ticks, ticks);
    else if (command->group == GROUP_SCRIPTING && command->scope != SCOPE_NODE)
        txn_global_count_as(shard, COUNTER_global_stops_script, COUNTER_global_stops_script_ticks, ticks);
    else if (command_has(command, TRAIT_KEY_PATTERNS))
        txn_global_count_as(shard, COUNTER_global_stops_sort, COUNTER_global_stops_sort_ticks, ticks);
    else if (command_has(command, TRAIT_FINDS_KEYS | TRAIT_FOLLOWS_LINKS))
        txn_global_count_as(shard, COUNTER_global_stops_indirect, COUNTER_global_stops_indirect_ticks, ticks);
    else
        txn_global_count_as(shard, COUNTER_global_stops_admin, COUNTER_global_stops_admin_ticks, ticks);
}

static void txn_global_reply(struct shard *shard, struct txn_global *txn) {
    const struct reply_to *to = &txn->request.to;
    struct reply_source sources[SHARDS_MAX];
    for (unsigned i = 0; i < txn->part_count; i++)
        sources[i] = (struct reply_source){txn->parts[i].owner->index, txn->parts[i].lsn};
    shard_conn_note_delivered(to->conn, output_limit_count_reply(shard, to->conn, &txn->reply, 0, false));
    reply_deliver_merged(shard, to->conn, to->position, buf_span_all(&txn->reply), sources, txn->part_count);
}

/* Steps 3 to 5 of txn_global.h. Frees the transaction. */
static void txn_global_run(struct shard *shard, struct txn_global *txn) {
    struct server *server = shard->server;
    struct shard_set all = server_all_shards(server);
    struct engine *engines[SHARDS_MAX];
    txn_global_take_batons(shard);
    txn_global_set_clock(shard, txn);
    shard->global_txns->running = txn;
    txn_global_enter(shard, txn, engines);
    bool is_done = txn_global_call(shard, txn);
    shard->global_txns->running = NULL;
    held_usage_note_all(shard); /* each shard now serves its blocked clients */
    if (txn->is_linking)
        linked_keys_end_script(server);
    if (!is_done)
        txn_retry(shard, &txn->request);
    txn_global_set_clock(shard, txn); /* for the clients that it has unblocked */
    for (unsigned i = 0; is_done && i < txn->part_count; i++) {
        txn->parts[i].run.cause = (struct push_cause){};
        txn->parts[i].run.waker = shard_cause_of(&txn->request.to);
        txn->parts[i].run.is_waker_pipelined = txn->request.flags & REQUEST_IS_PIPELINED;
    }
    if (is_done && request_may_write(&txn->request)) /* I4 */
        wait_queue_serve_together(server, &all);
    for (unsigned i = 0; i < txn->part_count; i++)
        txn_global_serve_blocked(txn->parts[i].owner);
    for (unsigned i = 0; i < txn->part_count; i++)
        txn_global_finish_part(txn->parts[i].owner, &txn->parts[i], is_done);
    for (unsigned i = 0; i < txn->part_count; i++) {
        if (txn->holds_clients)
            client_pause_release(txn->parts[i].owner);
        key_locks_resume(shard, txn->parts[i].owner);
    }
    for (unsigned i = 0; i < txn->part_count; i++)
        run_leave(&txn->parts[i].owner->run, &txn->parts[i].run);
    server->actor = NULL;
    visit_release_shards(shard, &all);
    scatter_gather_leave_gate(server);
    txn_global_count(shard, txn);
    if (is_done)
        txn_global_reply(shard, txn);
    buf_deinit(&txn->reply);
    mem_free(txn->argv);
    mem_free(txn->parts);
    mem_free(txn);
}

void txn_global_run_due(struct shard *shard) {
    LINK_POP_EACH (struct txn_global, txn, &shard->global_txns->ready, due) {
        if (txn->has_requested_locks)
            txn_global_run(shard, txn);
        else
            txn_global_request_locks(shard, txn);
    }
}
