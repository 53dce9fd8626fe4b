/* txn_retry.c: rolls back a failed attempt and starts the next.
 *
 * A request is not retried for ever. Its failures are counted, unless it has given way to older borrowers (loan.h) or
 * to the gate.
 *
 * After its second recall, a borrower's keys are lent to it as if it had declared them, and that cannot be recalled.
 * This third run needs all the names, so the second *puts off* a recall: it keeps its loans, runs to its end, and is
 * rolled back only then. In cluster mode and after WATCH, every retry borrows. A retry gets the random numbers of the
 * failed attempt; with new ones, a script that picks a random key would favour those that it already has.
 *
 * A request stops all shards if it calls a command on all keys, if it is an EXEC that a rollback cannot undo, if it has
 * failed too often or too late, if it needs too many keys or too large an undo log, or if one of its keys is in a slot
 * that is being migrated key by key.
 *
 * Only the need for all shards is recorded in escalations.h. Failures and sizes are not, so a small call never pays for
 * a large one, and each large call first runs up to its limit. A rollback unloads no script, so an EXEC whose retry
 * fails because of WATCH may have added its scripts to the cache.
 *
 * A transaction that asks for a missing script and then loads one cannot be rolled back, because its retry could
 * find that script. If it may need undeclared keys, it stops all shards instead. */
#include "shards/execute/owner/txn_retry.h"

#include "core/base/mem.h"
#include "core/exec/lent.h"
#include "core/search/catalog/search_catalog.h"
#include "net/conn_user.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/command/txn_counters.h"
#include "shards/execute/owner/escalations.h"
#include "shards/execute/owner/lock_wait.h"
#include "shards/execute/owner/watch.h"
#include "shards/pubsub/notify.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/gate/gate_request.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/slots/slot_check.h"
#include "shards/request/stats/monitor.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/held_usage.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/script_store/script_state.h"

/* ---- where the attempt ran ---- */

bool txn_retry_is_possible(const struct shard *shard) {
    return !engine_has_all_keys(&shard->engine);
}

/* The header of a key in a packed list. Its name follows. */
struct packed_key {
    size_t len;
    int db;
};

void txn_retry_put_key(struct buf *packed, const struct key_ref *key) {
    buf_put(packed, &(struct packed_key){key->name.len, key->db}, sizeof(struct packed_key));
    buf_put_bytes(packed, key->name);
}

void txn_retry_list_keys(const struct buf *packed, const struct server *server, struct key_list *keys) {
    struct packed_key key;
    for (size_t at = 0; at < packed->len; at += sizeof key + key.len) {
        memcpy(&key, packed->ptr + at, sizeof key);
        key_list_add(keys, server, bytes_of(packed->ptr + at + sizeof key, key.len), key.db);
        keys->items[keys->count - 1].needs_value = true;
    }
}

void txn_retry_swap_random(struct shard *shard, struct shard_random *random) {
    const struct shard_random given = *random;
    if (given.commands.state[0] != 0) {
        random->commands = shard->engine.rng;
        shard->engine.rng = given.commands;
    }
    random->script = shard->script_random;
    shard->script_random = given.script;
}

/* Gives the retry the random numbers that the attempt has drawn, and lets the shard continue with others. With new
 * numbers a script would choose other keys, and would succeed more often with those that it has
 * already. Its choice would then be biased. */
static void pass_on_random(struct shard *shard, const struct shard_random *before) {
    struct rng *rng = &shard->engine.rng;
    if (memcmp(rng, &before->commands, sizeof *rng) != 0) {
        shard->next_retry->random.commands = before->commands;
        rng_init(rng, rng_next(rng));
    }
    shard->script_random = 0;
    shard->next_retry->random.script = before->script;
    if (shard->next_retry->method == RETRY_AS_PLANNED) /* such a retry is given nothing */
        script_state_return_random(shard->server->script_state, &shard->next_retry->random.script);
}

/* Rolls back a failed attempt and notes what its retry needs. */
static void roll_back(struct undo *undo, struct bytes key) {
    static const enum retry_method methods[] = {[UNDO_NEEDS_LOCK] = RETRY_AS_PLANNED,
                                                [UNDO_NEEDS_KEY] = RETRY_BORROW,
                                                [UNDO_NEEDS_ROOM] = RETRY_STOP,
                                                [UNDO_NEEDS_ALL_SHARDS] = RETRY_STOP};
    struct shard *shard = undo->x->host;
    undo_rollback(undo);
    shard->engine.counters[COUNTER_script_rollbacks]++;
    shard->next_retry->method = methods[undo->failure];
    shard->next_retry->is_killed = undo->is_killed;
    if (undo->failure == UNDO_NEEDS_ALL_SHARDS)
        escalations_put(shard, undo->subject, key, ESCALATIONS_TTL_MS);
    pass_on_random(shard, &undo->random);
}

static void tell_observers(struct shard *shard, bool is_kept) {
    if (UNLIKELY(shard->watch->held.count != 0))
        watch_end_attempt(shard, is_kept);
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
    /* A borrower's keys are known when it takes its place, so a serving transaction can follow it. */
    if (wait_queue_is_due(shard->wait_queue) && undo->x->lent == NULL && wait_queue_lacks_txn(shard))
        undo_fail(undo, UNDO_NEEDS_KEY);
    bool is_kept = !undo_has_failed(undo);
    undo->x->needs_retry = !is_kept;
    if (is_kept)
        notify_release_held(undo);
    else
        roll_back(undo, key);
    script_state_return_random(shard->server->script_state, &shard->script_random);
    undo_end(undo);
    tell_observers(shard, is_kept);
    monitor_flush(shard);
}

void txn_retry_begin_guard(struct undo *undo, struct exec *x) {
    const struct server *server = ((const struct shard *)x->host)->server;
    undo_begin(undo, x, 0);
    undo->is_guard = true;
    x->undo = NULL;
    ((struct shard *)x->host)->run->stats_undo = NULL; /* the commands count, because they do not run again */
    if (x->engines == NULL)
        return;
    undo->stopped = mem_alloc_uncounted(server->shard_count * sizeof *undo->stopped);
    for (unsigned i = 0; i < server->shard_count; i++)
        undo->stopped[i] = (struct undo_position){.len = aof_savepoint(server->shards[i]),
                                                  .dirty = x->engines[i]->stats.dirty};
}

void txn_retry_end_guard(struct undo *undo) {
    struct shard *shard = undo->x->host;
    bool is_kept = !undo_has_failed(undo);
    if (is_kept)
        notify_release_held(undo);
    else
        undo_rollback(undo);
    undo_end(undo);
    if (undo->stopped == NULL) {
        tell_observers(shard, is_kept);
        return;
    }
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        struct shard *stopped = shard->server->shards[i];
        tell_observers(stopped, is_kept);
        if (is_kept)
            continue;
        aof_rollback(stopped, undo->stopped[i].len);
        stopped->engine.stats.dirty = undo->stopped[i].dirty;
    }
    mem_use_heap(shard->engine.heap); /* opening a key has selected its owner's heap */
    held_usage_note_all(shard);
    mem_free(undo->stopped);
}

/* Queues a retry on its coordinator. This may run during a visit, so routing is left to the shard's own thread. */
static void on_retry(struct shard *shard, struct message *message) {
    link_push_back(&shard->retries, &CONTAINER_OF(message, struct txn_retry, message)->link);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* A SORT may name a great many keys, and other ones each time. Linked keys are few, and stay the same. */
void txn_retry_add_key(struct shard *shard, const struct exec *x, const struct key_ref *key) {
    struct retry_needs *needs = shard->next_retry;
    if (command_has(x->command, TRAIT_KEY_PATTERNS)) {
        needs->method = RETRY_BORROW;
        return;
    }
    for (unsigned i = 0; needs->method == RETRY_UNSAID && x->lent != NULL && i < x->lent->key_count; i++)
        txn_retry_put_key(&needs->keys,
                          &(struct key_ref){.name = x->lent->keys[i].key, .db = x->lent->keys[i].db});
    needs->method = RETRY_LEND;
    txn_retry_put_key(&needs->keys, key);
}

void txn_retry(struct shard *shard, const struct request *request) {
    struct txn_retry *retry = mem_alloc_uncounted(sizeof *retry);
    *retry = (struct txn_retry){
        .message.run = on_retry, .deferred = deferred_new(shard, request), .needs = *shard->next_retry};
    *shard->next_retry = (struct retry_needs){0};
    struct retry_needs *needs = &retry->needs;
    if (needs->method == RETRY_UNSAID)
        needs->method = RETRY_STOP;
    else if ((!needs->is_blameless && ++retry->deferred->request.retry_count > TXN_RETRY_COUNT_MAX) ||
             (needs->method == RETRY_BORROW && (request->flags & REQUEST_FROM_PRIMARY)))
        needs->method = RETRY_STOP;
    retry->deferred->request.publish = NULL;
    if (request->multi != NULL)
        request->multi->run_count = 0;
    shard_send(shard, request->to.coordinator, &retry->message);
}

void txn_retry_as_planned(struct shard *shard, const struct request *request) {
    *shard->next_retry = (struct retry_needs){.method = RETRY_AS_PLANNED, .is_blameless = true};
    txn_retry(shard, request);
}

/* ---- on the coordinator ---- */

void txn_retry_write_step(struct shard *shard, struct deferred *deferred, struct exec_write_step write_step) {
    struct txn_retry *retry = mem_alloc_uncounted(sizeof *retry);
    deferred->request.flags &= (uint16_t)~REQUEST_IS_TIMED;
    deferred->request.flags |= REQUEST_IS_REPEATED;
    *retry = (struct txn_retry){.message.run = on_retry, .deferred = deferred, .write_step = write_step};
    shard_send(shard, shard->index, &retry->message);
}

/* Applies the permissions that the connection has now, which are none after CLIENT KILL. Returns false after replying
 * with the error. EXEC is not refused as a whole; each of its commands is checked when it runs. */
static bool admit_user(struct shard *shard, struct request *r) {
    struct buf error = {0};
    bool is_killed = r->to.conn->close_reason == CONN_CLOSED_BY_KILL;
    if (is_killed)
        buf_put_bytes(&error, reply_err_text(REPLY_ERR_UNBLOCKED));
    bool is_allowed =
        !is_killed && ((r->flags & REQUEST_IS_UNCOUNTED) || acl_enforce_recheck(shard, r, &error));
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
    if (refusal.len != 0)
        refuse(shard, r, refusal);
    return refusal.len == 0;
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
    if (UNLIKELY(client_pause_take_recheck(shard)))
        link_move_all(&shard->retries, &shard->postponed_retries);
    LINK_POP_EACH (struct txn_retry, retry, &shard->retries, link) {
        struct request *r = &retry->deferred->request;
        struct buf refusal = {0};
        if (r->multi != NULL && r->multi->uses_conn) /* undoes SELECT; no later command has been routed */
            r->to.conn->db = r->multi->db;
        if (retry->needs.is_killed) {
            BUF_PUT_LIT(&refusal, TXN_RETRY_KILLED);
        } else if (gate_request_check(shard, GATE_FOR_RETRY, r, &refusal) == GATE_WAIT) {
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
    buf_deinit(&retry->needs.keys);
    mem_free(retry);
}

void txn_retry_tick(struct shard *shard) {
    if (txn_retry_has_postponed(shard))
        client_pause_recheck_retries(shard);
}

bool txn_retry_has_postponed(const struct shard *shard) {
    return !link_is_empty(&shard->postponed_retries);
}
