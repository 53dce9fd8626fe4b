/* txn_global.c: holding every shard, taking every baton, and giving them back.
 *
 *   I1  between hold and let-go a barrier stands first on every shard: no key is served there, nothing is lent.
 *   I2  the batons are held exactly while the handler runs (and while the shards get back what is theirs), by the
 *       coordinator's own thread. server->all_batons_wanted counts the threads that want all batons; it is raised
 *       before the first is taken.
 *   I3  one clock, the latest of all shards, is everybody's while the handler runs.
 *   I4  a command that may write has a place in every shard's log, kept when it arrived there, and they are filled
 *       together: recovery keeps all shares or none.
 *
 * Forbidden interleaving: a thread comes back from the kernel and works on its engine while we do. It first takes its
 * baton back, which it cannot before we put it down (I2).
 *
 * The alternative, asking each shard for each key by message, needs a hop for every key that a script touches, and a
 * handler that can be interrupted in the middle. */
#include "shards/txn/txn_global.h"

#include "core/base/mem.h"
#include "core/exec/key_view.h"
#include "shards/blocking/wait_queue.h"
#include "shards/durability/aof.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/deferred.h"
#include "shards/request/reply.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/runtime/visit.h"
#include "shards/stats/stats.h"

#include <sched.h>

enum { TXN_GLOBAL_SPINS = 2000 };

struct txn_global_part {
    struct message message;
    struct lock_waiter waiter;
    struct txn_global *world;
    struct aof_slot *aof_slot; /* I4; NULL: nothing is logged */
    int64_t clock_us;
    uint64_t lsn;
};

struct txn_global {
    struct link due; /* shard->global_txns->ready */
    struct conn *conn;
    uint64_t slot;
    struct request request; /* argv is world->argv */
    struct bytes *argv;
    uint64_t id;
    struct shard_set everybody;
    unsigned coordinator;
    unsigned part_count;
    unsigned pending;
    struct txn_global_part *parts;
};

/* ---- beginning ---- */

void txn_global_begin(struct shard *shard, struct conn *conn, uint64_t slot, const struct request *request) {
    struct txn_global *world = mem_zalloc(sizeof *world);
    world->conn = conn;
    world->slot = slot;
    world->id = shard_next_txn_id(shard);
    world->coordinator = shard->index;
    world->part_count = world->pending = shard->server->shard_count;
    world->parts = mem_zalloc(world->part_count * sizeof *world->parts);
    world->request = *request;
    world->request.argv = world->argv = request_copy_args(request->argc, request->argv);
    world->request.to = (struct reply_to){.conn = conn, .slot = slot, .coordinator = (uint16_t)shard->index};
    shard->stats.txns++;
    shard->stats.global_txns++;
    for (unsigned i = 0; i < world->part_count; i++)
        shard_set_add(&world->everybody, i);
    for (unsigned i = 0; i < world->part_count; i++) {
        struct txn_global_part *part = &world->parts[i];
        struct bytes arg = bytes_of(&part, sizeof part);
        struct request r = world->request;
        part->world = world;
        r.argv = &arg;
        r.argc = 1;
        r.hash = 0;
        r.flags |= REQUEST_BARRIER;
        r.to = (struct reply_to){
            .conn = conn, .slot = slot, .part = (uint16_t)i, .coordinator = (uint16_t)shard->index};
        outbox_add_part(shard, i, &r);
    }
}

/* On the coordinator, perhaps by a visitor: only its own thread routes. */
static void txn_global_again_arrive(struct shard *shard, struct message *message) {
    struct deferred *parked = CONTAINER_OF(message, struct deferred, message);
    link_push_back(&shard->global_txns->retries, &parked->link);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

void txn_global_retry(struct shard *shard, const struct request *request) {
    struct deferred *parked = deferred_new(shard, request);
    parked->request.aof_slot = NULL;
    parked->request.flags &= (uint8_t)~(REQUEST_LEND | REQUEST_IS_PART);
    parked->message.run = txn_global_again_arrive;
    shard_send(shard, request->to.coordinator, &parked->message);
}

static void txn_global_begin_again(struct shard *shard) {
    struct link *node;
    while (UNLIKELY((node = link_pop_front(&shard->global_txns->retries)) != NULL)) {
        struct deferred *parked = CONTAINER_OF(node, struct deferred, link);
        const struct reply_to *to = &parked->request.to;
        to->conn->routed_iteration = shard->iteration;
        to->conn->routed_first = -1;
        txn_global_begin(shard, to->conn, to->slot, &parked->request);
        deferred_free(parked);
    }
}

/* ---- on every shard: being held ---- */

static void txn_global_held_arrive(struct shard *shard, struct message *message) {
    struct txn_global *world = CONTAINER_OF(message, struct txn_global_part, message)->world;
    must(world->pending > 0);
    if (--world->pending != 0)
        return;
    link_push_back(&shard->global_txns->ready, &world->due); /* I2: for our own thread */
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

static void txn_global_hold_ready(struct shard *shard, struct lock_waiter *waiter) {
    struct txn_global_part *part = CONTAINER_OF(waiter, struct txn_global_part, waiter);
    part->clock_us = shard->engine.now_us;
    part->message.run = txn_global_held_arrive;
    shard_send(shard, part->world->coordinator, &part->message);
}

void txn_global_barrier(struct shard *shard, const struct request *r) {
    struct txn_global_part *part;
    must(r->argc == 1 && r->argv[0].len == sizeof part);
    memcpy(&part, r->argv[0].ptr, sizeof part);
    const struct txn_global *world = part->world;
    if (request_may_write(&world->request)) /* I4 */
        part->aof_slot = aof_reserve_txn_slot(shard, world->id, &world->everybody);
    part->waiter.on_ready = txn_global_hold_ready;
    key_locks_enter(&shard->locks, &part->waiter, NULL, 0, shard->engine.now_ms); /* I1 */
    key_locks_run_ready(shard, &shard->locks);
}

/* ---- batons ---- */

void txn_global_safepoint(struct shard *shard) {
    const atomic_uint *global_txns = &shard->server->all_batons_wanted;
    if (LIKELY(atomic_load_explicit(global_txns, memory_order_relaxed) == 0))
        return;
    baton_release(&shard->baton);
    for (unsigned spins = 0; atomic_load_explicit(global_txns, memory_order_acquire) != 0; spins++) {
        if (spins < TXN_GLOBAL_SPINS)
            spin_pause();
        else
            sched_yield();
        YIELD_SPIN();
    }
    baton_reacquire(&shard->baton);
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
}

/* What the others have been sent, or have to do, is looked after when they have their batons again. */
static void txn_global_put_down_batons(struct shard *shard) {
    struct server *server = shard->server;
    for (unsigned i = 0; i < server->shard_count; i++) {
        struct shard *other = server->shards[i];
        if (other == shard)
            continue;
        visit_finish(shard, other);
        baton_release(&other->baton);
        visit_wake_owner(shard, other);
        shard_set_add(&shard->outbox.to_notify, i);
    }
    atomic_fetch_sub_explicit(&server->all_batons_wanted, 1, memory_order_seq_cst);
}

/* What the command has written so far belongs into its places in the logs; a shard that goes on writes what it finds
 * behind them. */
static void txn_global_put_effects(struct shard *shard) {
    const struct txn_global *world = shard->global_txns->running;
    for (unsigned i = 0; i < world->part_count; i++)
        aof_slot_end(shard->server->shards[i], world->parts[i].aof_slot);
}

static void txn_global_begin_effects(struct shard *shard) {
    const struct txn_global *world = shard->global_txns->running;
    for (unsigned i = 0; i < world->part_count; i++)
        aof_slot_begin(shard->server->shards[i], world->parts[i].aof_slot);
}

void txn_global_yield(struct shard *shard, bool (*is_over)(const void *ctx), const void *ctx) {
    txn_global_put_effects(shard);
    txn_global_put_down_batons(shard);
    while (!is_over(ctx)) {
        outbox_notify(shard);
        shard->server->hooks->busy_loop.run_inbox(shard);
        sched_yield();
        YIELD_SPIN();
    }
    txn_global_take_batons(shard);
    txn_global_begin_effects(shard);
}

/* ---- running ---- */

static void txn_global_set_clock(struct shard *shard, const struct txn_global *world) {
    int64_t clock_us = shard->engine.now_us;
    for (unsigned i = 0; i < world->part_count; i++)
        clock_us = world->parts[i].clock_us > clock_us ? world->parts[i].clock_us : clock_us;
    for (unsigned i = 0; i < world->part_count; i++)
        shard_set_clock(shard->server->shards[i], clock_us); /* I3 */
}

/* Gives the ticks that it took. */
static uint64_t txn_global_exec(struct shard *shard, struct txn_global *world, struct buf *text) {
    struct server *server = shard->server;
    struct engine **engines = mem_alloc(server->shard_count * sizeof(struct engine *));
    for (unsigned i = 0; i < server->shard_count; i++)
        engines[i] = &server->shards[i]->engine;
    struct resp_out reply;
    resp_out_init(&reply, text, world->request.proto);
    struct exec x = shard_exec(shard, &world->request, &reply);
    x.engines = engines;
    x.is_lazy_expiry_paused = !request_may_write(&world->request);
    x.is_nested = true; /* it can neither wait nor be put off */
    x.conn = world->request.command->scope == SCOPE_MULTI ? world->conn : NULL;
    const struct request *outer = shard->current;
    shard->current = &world->request;
    for (unsigned i = 0; i < server->shard_count; i++)
        server->shards[i]->tracking->changed_by = world->conn->id;
    uint64_t begun = cycles_now();
    exec_run(&x);
    uint64_t ticks = cycles_now() - begun;
    stats_record(shard, &world->request, &reply, ticks, true);
    for (unsigned i = 0; i < server->shard_count; i++)
        server->shards[i]->tracking->changed_by = 0;
    shard->current = outer;
    mem_free(engines);
    return ticks;
}

/* One shard's share, on its behalf: the waiters that were woken, its log, the barrier. */
static void txn_global_let_go(struct shard *owner, struct txn_global_part *part) {
    if (wait_queue_is_due(owner->wait_queue))
        wait_queue_serve(owner, true);
    if (part->aof_slot != NULL) {
        aof_slot_end(owner, part->aof_slot);
        part->lsn = aof_slot_fill(owner, part->aof_slot);
        aof_track_write_all(owner, part->lsn);
    } else if (owner->aof != NULL) {
        part->lsn = aof_read_all_lsn(owner);
    }
    wait_queue_send_replies(owner, part->lsn);
    if (part->lsn)
        aof_request_commit_notice(owner, part->world->coordinator);
    key_locks_leave(&owner->locks, &part->waiter); /* I1 */
}

static void txn_global_free(struct txn_global *world) {
    mem_free(world->argv);
    mem_free(world->parts);
    mem_free(world);
}

static void txn_global_run(struct shard *shard, struct txn_global *world) {
    struct server *server = shard->server;
    struct buf reply;
    buf_init(&reply);
    txn_global_take_batons(shard);
    txn_global_set_clock(shard, world);
    shard->global_txns->running = world;
    txn_global_begin_effects(shard);
    int64_t begun_us = shard->engine.now_us;
    uint64_t ticks = txn_global_exec(shard, world, &reply);
    shard->global_txns->running = NULL;
    struct reply_source *sources = mem_alloc(world->part_count * sizeof *sources);
    for (unsigned i = 0; i < world->part_count; i++) {
        shard_advance_clock(server->shards[i], begun_us, ticks);
        txn_global_let_go(server->shards[i], &world->parts[i]);
        sources[i] = (struct reply_source){i, world->parts[i].lsn};
    }
    for (unsigned i = 0; i < world->part_count; i++)
        key_locks_run_ready(server->shards[i], &server->shards[i]->locks);
    txn_global_put_down_batons(shard);
    reply_deliver_merged(shard, world->conn, world->slot, buf_bytes(&reply), sources, world->part_count);
    mem_free(sources);
    buf_deinit(&reply);
    txn_global_free(world);
}

void txn_global_run_due(struct shard *shard) {
    struct link *node;
    txn_global_begin_again(shard);
    while (UNLIKELY((node = link_pop_front(&shard->global_txns->ready)) != NULL))
        txn_global_run(shard, CONTAINER_OF(node, struct txn_global, due));
}
