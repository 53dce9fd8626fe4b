/* txn_retry.c: rolls back a failed attempt and starts the next.
 *
 * A request is not retried for ever. Each attempt locks more subscribers than the one before, is one of a limited
 * number of global transactions, or is of a kind that cannot fail. A blocking command fails again only after another
 * client has been served. */
#include "shards/execute/txn/txn_retry.h"

#include "core/base/mem.h"
#include "core/script/script_vm.h"
#include "core/search/catalog/search_catalog.h"
#include "net/conn_user.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/txn/escalations.h"
#include "shards/execute/txn/lock_wait.h"
#include "shards/execute/txn/txn_counters.h"
#include "shards/execute/txn/txn_pop.h"
#include "shards/pubsub/notify.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/gate/gate_request.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/slots/slot_check.h"
#include "shards/request/stats/monitor.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"

/* ---- where the attempt ran ---- */

struct shard_set txn_retry_find_shards(const struct undo *undo) {
    const struct shard *shard = undo->x->host;
    struct shard_set shards = {{0}};
    if (!undo->has_missed_keys && undo->x->engines == NULL)
        return shards;
    if (undo->needs_all_shards || shard->current->stop_count >= TXN_RETRY_STOPS_MAX)
        return server_all_shards(shard->server);
    shards = undo->x->engines != NULL ? shard->stop->shards : shards;
    shard_set_add_all(&shards, &undo->shards);
    shard_set_add_all(&shards, &undo->missed_subscribers);
    publish_txn_get_shards(shard->current->publish, &shards);
    return shards;
}

/* Gives the retry the random numbers that the attempt has drawn, and lets the shard continue with others. With new
 * numbers a script would choose other keys, and would succeed more often with those of the shards that it has stopped
 * already. Its choice would then be biased. */
static void pass_on_random(struct shard *shard, const struct shard_random *before) {
    struct rng *rng = &shard->engine.rng;
    if (memcmp(rng, &before->commands, sizeof *rng) != 0) {
        shard->retry_random.commands = before->commands;
        rng_init(rng, rng_next(rng));
    }
    if (shard->script_random != before->script) {
        shard->retry_random.script = before->script;
        shard->script_random = script_vm_random_skip(shard->script_random);
    }
}

/* Rolls back a failed attempt and notes what its retry needs. A partial set of shards is not recorded as an escalation,
 * because the next call is likely to use other shards. */
static void roll_back(struct undo *undo, struct bytes key) {
    struct shard *shard = undo->x->host;
    undo_rollback(undo);
    shard->engine.counters[COUNTER_script_rollbacks]++;
    shard->retry_shards = txn_retry_find_shards(undo);
    if (undo->needs_all_shards && !shard_set_is_empty(&shard->retry_shards))
        escalations_put(shard, undo->subject, key, ESCALATIONS_TTL_MS);
    if (!shard_set_is_empty(&shard->retry_shards)) {
        pass_on_random(shard, &undo->random);
        return;
    }
    shard->retry_subscribers = undo->missed_subscribers;
    publish_txn_get_shards(shard->current->publish, &shard->retry_subscribers);
    escalations_put_subscribers(shard, undo->subject, key, &undo->missed_subscribers);
}

static void tell_observers(struct shard *shard, bool is_kept) {
    if (UNLIKELY(shard->tracking->held.len != 0))
        tracking_end_attempt(shard, is_kept);
    if (UNLIKELY(shard->engine.indexes.catalog != NULL)) {
        struct heap *outer = mem_use_heap(shard->engine.heap);
        search_catalog_end_attempt(shard->engine.indexes.catalog, is_kept);
        mem_use_heap(outer);
    }
}

void txn_retry_end_attempt(struct undo *undo, struct bytes key) {
    struct shard *shard = undo->x->host;
    bool is_kept = !undo_has_failed(undo);
    undo->x->needs_retry = !is_kept;
    if (is_kept) {
        notify_release_held(undo);
        escalations_end_streak(shard, undo->subject);
    } else {
        roll_back(undo, key);
    }
    undo_end(undo);
    tell_observers(shard, is_kept);
    if (UNLIKELY(shard->stop != NULL))
        SHARD_SET_FOR_EACH (i, &shard->stop->shards)
            tell_observers(shard->server->shards[i], is_kept);
    monitor_flush(shard);
}

/* Queues a retry on its coordinator. This may run during a visit, so routing is left to the shard's own thread. */
static void on_retry(struct shard *shard, struct message *message) {
    link_push_back(&shard->retries, &CONTAINER_OF(message, struct txn_retry, message)->link);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

void txn_retry_add_shard(struct shard *shard, unsigned index) {
    if (shard->current->stop_count >= TXN_RETRY_STOPS_MAX)
        shard->retry_shards = server_all_shards(shard->server);
    else if (shard->stop != NULL)
        shard_set_add_all(&shard->retry_shards, &shard->stop->shards);
    shard_set_add(&shard->retry_shards, index);
}

void txn_retry(struct shard *shard, const struct request *request) {
    struct txn_retry *retry = mem_alloc_uncounted(sizeof *retry);
    *retry = (struct txn_retry){.message.run = on_retry,
                                .deferred = deferred_new(shard, request),
                                .subscribers = shard->retry_subscribers,
                                .shards = shard->retry_shards,
                                .random = shard->retry_random};
    if (shard_set_is_empty(&retry->subscribers) && shard_set_is_empty(&retry->shards) &&
        !(request->flags & REQUEST_ONE_KEY) && !lock_wait_is_unordered(request))
        /* The attempt had no undo log to say what it needs. */
        retry->shards = server_all_shards(shard->server);
    shard->retry_subscribers = shard->retry_shards = (struct shard_set){{0}};
    shard->retry_random = (struct shard_random){0};
    retry->deferred->request.publish = NULL;
    shard_send(shard, request->to.coordinator, &retry->message);
}

/* A retry that first waits for blocked clients. */
struct following_retry {
    struct txn_retry retry; /* first, so that txn_retry_free frees the whole */
    struct wait_queue_follower follower;
};

static void on_blocked_served(struct shard *shard, struct wait_queue_follower *follower) {
    struct txn_retry *retry = &CONTAINER_OF(follower, struct following_retry, follower)->retry;
    retry->message.run = on_retry;
    shard_send(shard, retry->deferred->request.to.coordinator, &retry->message);
}

static void follow_blocked(struct shard *shard, struct message *message) {
    struct following_retry *following = CONTAINER_OF(message, struct following_retry, retry.message);
    wait_queue_follow(shard, &following->retry.deferred->request, &following->follower);
}

void txn_retry_after_blocked(struct shard *shard, const struct request *request, unsigned owner) {
    struct following_retry *following = mem_alloc_uncounted(sizeof *following);
    *following = (struct following_retry){
        .retry = {.message.run = follow_blocked, .deferred = deferred_new(shard, request)},
        .follower.resume = on_blocked_served};
    following->retry.deferred->request.flags &= (uint16_t)~REQUEST_ONE_KEY;
    shard_send(shard, owner, &following->retry.message);
}

/* ---- on the coordinator ---- */

void txn_retry_write_step(struct shard *shard, struct deferred *deferred, struct exec_write_step write_step) {
    struct txn_retry *retry = mem_alloc_uncounted(sizeof *retry);
    *retry = (struct txn_retry){.message.run = on_retry, .deferred = deferred, .write_step = write_step};
    shard_send(shard, shard->index, &retry->message);
}

/* Applies the permissions that the connection has now, which are none after CLIENT KILL. Returns false after replying
 * with the error. EXEC is not refused as a whole; each of its commands is checked when it runs. */
static bool admit_user(struct shard *shard, struct request *r) {
    struct buf error = {0};
    bool is_killed = r->to.conn->close_reason == CONN_CLOSED_BY_KILL && !INJECTED(RETRY_AFTER_KILL);
    if (is_killed)
        buf_put_bytes(&error, reply_err_text(REPLY_ERR_UNBLOCKED));
    bool is_allowed = !is_killed && acl_enforce_recheck(shard, r, &error);
    r->user = is_allowed ? r->to.conn->acl_user_id : CONN_USER_NONE;
    if (!is_allowed && r->multi == NULL)
        lock_wait_refuse(shard, r, buf_bytes(&error));
    buf_deinit(&error);
    return is_allowed || r->multi != NULL;
}

/* Replies with the gate's refusal. As for a new command, a redirection takes precedence over READONLY. */
static void refuse(struct shard *shard, const struct request *r, struct bytes refusal) {
    struct buf error = {0};
    if (slot_check_is_served(shard, r, 0, &error))
        buf_put_bytes(&error, refusal);
    lock_wait_refuse(shard, r, buf_bytes(&error));
    buf_deinit(&error);
}

/* Admits a retry. `refusal` is the gate's error line, or empty. Returns false after replying with an error. */
static bool admit(struct shard *shard, struct request *r, struct bytes refusal) {
    if (!admit_user(shard, r))
        return false;
    if (refusal.len != 0) {
        refuse(shard, r, refusal);
        return false;
    }
    if (!(r->flags & (REQUEST_ONE_KEY | REQUEST_MAY_BLOCK)))
        return true;
    if (r->to.conn->close_asap) { /* the pop would take an element that nobody receives */
        lock_wait_refuse(shard, r, reply_err_text(REPLY_ERR_UNBLOCKED));
        return false;
    }
    if (r->flags & REQUEST_ONE_KEY)
        txn_pop_note_miss(shard, r);
    r->flags &= (uint16_t)~REQUEST_ONE_KEY;
    return true;
}

bool txn_retry_may_start(struct shard *shard, struct request *r) {
    if (gate_request_check(shard, GATE_FOR_RETRY, r, NULL) != GATE_RUN)
        return false;
    if (r->multi != NULL)
        return admit_user(shard, r);
    const struct conn *conn = r->to.conn;
    r->user = conn->acl_user_id; /* for the commands of a script */
    struct acl_request request = {ACL_CONTEXT_TOPLEVEL, r->command, r->argc, r->argv, r->db};
    return conn->close_reason != CONN_CLOSED_BY_KILL && !acl_enforce_would_deny(shard, conn, &request);
}

struct txn_retry *txn_retry_take_due(struct shard *shard) {
    if (UNLIKELY(client_pause_take_recheck(shard))) {
        link_move_all(&shard->retries, &shard->postponed_retries);
        blocking_resume_retries(shard);
    }
    LINK_POP_EACH (struct txn_retry, retry, &shard->retries, link) {
        struct request *r = &retry->deferred->request;
        struct buf refusal = {0};
        if (gate_request_check(shard, GATE_FOR_RETRY, r, &refusal) == GATE_WAIT) {
            link_push_back(&shard->postponed_retries, &retry->link);
            continue;
        }
        bool is_admitted = admit(shard, r, buf_bytes(&refusal));
        buf_deinit(&refusal);
        if (is_admitted)
            return retry;
        txn_retry_free(retry);
    }
    return NULL;
}

void txn_retry_free(struct txn_retry *retry) {
    deferred_free(retry->deferred);
    mem_free(retry);
}

void txn_retry_tick(struct shard *shard) {
    if (txn_retry_has_postponed(shard))
        client_pause_recheck_retries(shard);
}

bool txn_retry_has_postponed(const struct shard *shard) {
    return !link_is_empty(&shard->postponed_retries) || blocking_has_postponed_retries(shard);
}
