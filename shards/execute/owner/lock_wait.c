/* lock_wait.c: queues a request on its key locks, and runs or refuses it later. */
#include "shards/execute/owner/lock_wait.h"
#include "shards/request/gate/gate_request.h"
#include "shards/request/stats/commandlog.h"

#include "core/base/buf.h"
#include "core/base/link.h"
#include "core/base/mem.h"
#include "core/command/command.h"
#include "core/exec/exec.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/blocking/wait_queue_values.h"
#include "shards/execute/command/effect_reservation.h"
#include "shards/execute/command/txn_counters.h"
#include "shards/execute/owner/execute.h"
#include "shards/execute/owner/keys.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/fanout_clock.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/outbox.h"
#include "shards/runtime/server.h"
#include "shards/runtime/task.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/eviction_victim.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/output_limit.h"

enum { LOCK_WAIT_HASHES = 64 };

bool lock_wait_may_refuse(const struct shard *shard, const struct request *r) {
    if (r->flags & REQUEST_FROM_PRIMARY)
        return false;
    bool is_part = (r->flags & REQUEST_IS_PART) || r->to.fanout != NULL;
    return !(is_part && !(r->command->flags & CMD_READONLY)) && r->command->scope != SCOPE_MULTI &&
           !busy_is_caller(shard->server, r->to.conn);
}

void lock_wait_refuse(struct shard *shard, const struct request *r, struct bytes error) {
    struct request bare = {.command = r->command, .to = r->to, .proto = r->proto};
    struct deferred *p = deferred_new(shard, &bare);
    struct resp_out reply;
    struct exec_part part = {0};
    resp_out_init(&reply, &p->reply, r->proto);
    resp_error(&reply, error);
    if (r->flags & REQUEST_IS_PART)
        fanout_clock_append(&part, FANOUT_CLOCK_NOT_RUN, &p->reply);
    if (!(r->flags & REQUEST_IS_PART) || r->to.part == 0)
        stats_record_rejected(shard, r->command, error);
    deferred_reply(shard, p);
}

void lock_wait_refuse_all(struct shard *shard) {
    struct buf error;
    buf_init(&error);
    busy_put_error(shard->server, &error);
    LINK_FOR_EACH (struct deferred, p, &shard->waiting_for_keys, link) {
        if (p->is_refused || !lock_wait_may_refuse(shard, &p->request))
            continue;
        keys_forget_client(&p->claim);
        lock_wait_refuse(shard, &p->request, buf_bytes(&error));
        p->is_refused = true;
    }
    publish_txn_resume_conns(shard); /* wakes the shard, also for client_pause_resume_held */
    buf_deinit(&error);
}

/* ---- waiting for keys ---- */

void lock_wait_evict(struct shard *shard, int db, const struct lock_waiter *waiter,
                     struct effect_reservation *reservation) {
    struct eviction *eviction = memory_limits_of(shard, db);
    if (waiter->is_shard_lock || (shard->aof != NULL) != (reservation->aof != NULL) ||
        !eviction_needs_locked_keys(eviction))
        return;
    effect_reservation_enter(shard, reservation, REPL_PHASE_BEFORE);
    eviction_victim_evict_held(eviction, waiter);
    effect_reservation_leave(shard);
}

/* Checks maxmemory again, and returns false after writing the error. Evictions of other keys must follow the requests
 * that have run meanwhile, so they stay out of the reservation. The exception is the shard lock, under which no later
 * request has run. */
static bool lock_wait_make_room(struct shard *shard, struct deferred *p) {
    if (!p->claim.waiter.is_shard_lock) {
        if (request_may_write(&p->request))
            lock_wait_evict(shard, p->request.db, &p->claim.waiter, &p->reservation);
        return execute_check_maxmemory(shard, &p->request, &p->reply);
    }
    effect_reservation_enter(shard, &p->reservation, REPL_PHASE_BEFORE);
    bool has_room = execute_check_maxmemory(shard, &p->request, &p->reply);
    effect_reservation_leave(shard);
    return has_room;
}

/* Runs a request that holds its locks. Returns true if the reply is in p->reply. Otherwise the handler has made its own
 * deferred copy. */
static bool lock_wait_execute(struct shard *shard, struct deferred *p) {
    bool is_answered = true;
    struct run run;
    run_enter(&shard->run, &run);
    run.arg_blobs = &p->blobs;
    run.holder = &p->claim.waiter;
    if (lock_wait_make_room(shard, p)) {
        effect_reservation_enter(shard, &p->reservation, REPL_PHASE_COMMAND);
        uint64_t begun = shard->ticks = cycles_now();
        is_answered = execute_request_unlocked(shard, &p->request, &p->reply, &p->lsn);
        p->ticks = turn_own_ticks(shard, shard->ticks - begun);
        effect_reservation_leave(shard);
    }
    run_leave(&shard->run, &run);
    return is_answered;
}

/* Runs the request, unlocks and replies. */
static void lock_wait_run(struct shard *shard, struct deferred *p) {
    link_remove(&p->link);
    if (p->claim.waiter.use != LOCK_USE_ANY && !p->is_refused)
        effect_reservation_reserve(shard, &p->reservation, &p->request);
    bool is_answered = !p->is_refused && lock_wait_execute(shard, p);
    publish_txn_end(shard, p->request.publish);
    (void)effect_reservation_finish(shard, &p->reservation);
    keys_release(shard, &p->claim);
    if (!is_answered) {
        deferred_free(p);
        return;
    }
    p->undelivered_bytes =
        output_limit_count_reply(shard, p->request.to.conn, &p->reply, 0, p->request.flags & REQUEST_IS_PART);
    deferred_reply(shard, p);
}

/* An unordered write that has got its lock. It runs as a task, because the end of the logs is a valid place for a new
 * write between two messages, but not within the message of another request. */
struct turn {
    struct task task;
    struct deferred *deferred;
};

/* True if an unordered write may take its place in the logs now. It may not if a request that already has a place waits
 * behind it, because that one must run first. Nor may it during a pause or a change of role, which have not seen this
 * write in the logs. */
static bool lock_wait_may_take_place(struct shard *shard, const struct deferred *p) {
    return !key_locks_has_ordered_follower(&shard->locks, &p->claim.waiter) &&
           gate_request_check(shard, GATE_FOR_UNORDERED, &p->request, NULL) == GATE_RUN;
}

static bool lock_wait_take_turn(struct shard *shard, struct task *task,
                                [[maybe_unused]] struct budget *budget) {
    struct turn *turn = CONTAINER_OF(task, struct turn, task);
    struct deferred *p = turn->deferred;
    mem_free(turn);
    if (!p->is_refused && !lock_wait_may_take_place(shard, p)) {
        txn_retry_as_planned(shard, &p->request);
        link_remove(&p->link);
        keys_release(shard, &p->claim);
        deferred_free(p);
    } else {
        lock_wait_run(shard, p);
    }
    key_locks_run_ready(shard, &shard->locks);
    return false;
}

static void lock_wait_on_values(struct shard *shard, void *p) {
    lock_wait_meet_condition(shard, p);
}

static void lock_wait_ready(struct shard *shard, struct key_claim *claim) {
    struct deferred *p = CONTAINER_OF(claim, struct deferred, claim);
    if (claim->waiter.use == LOCK_USE_UNORDERED) {
        struct turn *turn = mem_alloc_uncounted(sizeof *turn);
        *turn = (struct turn){{.step = lock_wait_take_turn, .task_class = TASK_CLASS_COMMAND}, p};
        task_add(shard, &turn->task);
        return;
    }
    if (p->on_locked != NULL)
        p->on_locked(shard, p);
    if (claim->waiter.is_shard_lock && claim->waiter.passing == LOCK_PASS_NONE)
        p->conditions += wait_queue_await_values(shard, &p->request, WAIT_QUEUE_OF_WOKEN,
                                                 (struct wait_queue_resumption){lock_wait_on_values, p});
    if (p->conditions == 0)
        lock_wait_run(shard, p);
}

void lock_wait_meet_condition(struct shard *shard, struct deferred *p) {
    must(p->conditions > 0);
    if (--p->conditions != 0 || !p->claim.is_ready)
        return;
    lock_wait_run(shard, p);
    key_locks_run_ready(shard, &shard->locks);
}

bool lock_wait_needs_shard_lock(struct shard *shard, const struct request *r, bool has_to_wait) {
    bool may_retry = r->command->group == GROUP_SCRIPTING && r->command->keyspec_count != 0 &&
                     txn_retry_is_possible(shard) && r->retry_count == 0 &&
                     !(r->flags & REQUEST_FROM_PRIMARY);
    return request_has_undeclared_keys(shard, r) &&
           (!may_retry || key_locks_has_shard_lock(&shard->locks) ||
            (has_to_wait && shard->tier == NULL && keys_find_need(shard, r) != KEYS_NEED_WAIT));
}

/* Puts the request into the queues of its keys, or into that of the shard lock if it may use undeclared keys. */
static void lock_wait_queue(struct shard *shard, struct deferred *p, enum lock_use use) {
    p->owner = shard->index;
    if (use == LOCK_USE_ANY)
        effect_reservation_reserve(shard, &p->reservation, &p->request);
    uint64_t few[LOCK_WAIT_HASHES];
    uint64_t *hashes = few;
    bool is_shard_lock =
        lock_wait_needs_shard_lock(shard, &p->request, true) ||
        (shard->tier != NULL && use == LOCK_USE_ANY && wait_queue_needs_shard_lock(shard, &p->request));
    unsigned count = is_shard_lock ? 0 : request_key_hashes(shard, &p->request, few, LOCK_WAIT_HASHES);
    if (count > LOCK_WAIT_HASHES) {
        hashes = mem_alloc_uncounted(count * sizeof *hashes);
        request_key_hashes(shard, &p->request, hashes, count);
    }
    p->claim.request = &p->request;
    p->claim.on_ready = lock_wait_ready;
    p->claim.can_wait_for_client = count != 0 && !request_may_write(&p->request) &&
                                   p->request.publish == NULL &&
                                   !(p->request.flags & (REQUEST_SHARES_CLOCK | REQUEST_FROM_PRIMARY));
    p->claim.waiter.use = use;
    p->claim.waiter.passing = lock_wait_passing(&p->request);
    keys_acquire(shard, &p->claim, hashes, count);
    if (hashes != few)
        mem_free(hashes);
    link_push_back(&shard->waiting_for_keys, &p->link);
}

void lock_wait_enter(struct shard *shard, struct deferred *p) {
    bool is_long_read = lock_wait_is_unordered(&p->request) && !request_may_write(&p->request);
    lock_wait_queue(shard, p, is_long_read ? LOCK_USE_READ : LOCK_USE_ANY);
    key_locks_run_ready(shard, &shard->locks);
}

/* Carries a deferred request to its owner for lock_wait_send. */
struct arrival {
    struct callback callback;
    struct deferred *deferred;
};

static void on_arrival(struct shard *shard, struct callback *callback) {
    struct arrival *arrival = CONTAINER_OF(callback, struct arrival, callback);
    lock_wait_enter(shard, arrival->deferred);
    mem_free(arrival);
}

void lock_wait_send(struct shard *shard, unsigned owner, struct deferred *deferred, unsigned part) {
    struct arrival *arrival = mem_alloc_uncounted(sizeof *arrival);
    *arrival = (struct arrival){{on_arrival}, deferred};
    shard->engine.counters[COUNTER_txns]++;
    outbox_add_callback(shard, owner, &arrival->callback, part,
                        deferred->request.flags & REQUEST_MAY_BE_LONG);
}

static enum lock_use lock_wait_use_of(const struct request *r) {
    if (lock_wait_is_unordered(r) && request_may_write(r))
        return LOCK_USE_UNORDERED;
    bool is_plain = r->command->scope == SCOPE_KEY || r->command->scope == SCOPE_SPLIT;
    return is_plain && (r->command->flags & CMD_READONLY) && !request_may_write(r) ? LOCK_USE_READ
                                                                                   : LOCK_USE_ANY;
}

void lock_wait_begin(struct shard *shard, const struct request *request) {
    if (UNLIKELY(atomic_load_explicit(&shard->server->busy_shards, memory_order_relaxed)) &&
        lock_wait_may_refuse(shard, request)) {
        struct buf error;
        buf_init(&error);
        busy_put_error(shard->server, &error);
        lock_wait_refuse(shard, request, buf_bytes(&error));
        buf_deinit(&error);
        return;
    }
    lock_wait_queue(shard, deferred_new(shard, request), lock_wait_use_of(request));
    key_locks_run_ready(shard, &shard->locks);
}
