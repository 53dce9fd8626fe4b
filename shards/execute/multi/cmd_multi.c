/* cmd_multi.c: MULTI, EXEC, DISCARD, WATCH, UNWATCH.
 *
 * MULTI, DISCARD and UNWATCH run on the connection's shard, and WATCH on the owners of its keys. EXEC runs its
 * commands atomically wherever all their keys are accessible (route_plan.c).
 *
 * Unlike in Redis:
 *
 *   - A transaction that closes its own connection gets the complete reply to EXEC.
 *   - SUBSCRIBE inside MULTI is not confirmed under CLIENT REPLY OFF, and a failed AUTH or HELLO replies WRONGPASS.
 *   - A subscriber that an ACL change closes stops counting at once, not when EXEC has ended.
 *   - A blocked client that the transaction wakes is served before EXEC replies, even if it has run CLIENT PAUSE.
 *   - An expired key or field that a transaction on several shards reads is hidden, and deleted later. */
#include "core/base/keyhash.h"
#include "core/base/min_max.h"
#include "core/exec/key_view.h"
#include "core/exec/lent.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/multi/multi.h"
#include "shards/execute/multi/nested_call.h"
#include "shards/execute/multi/txn_pipeline.h"
#include "shards/execute/owner/nested_memory.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/execute/owner/watch.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/script_store/script_store.h"

/* MULTI */
void cmd_multi(struct exec *x) {
    if (multi_open(x->conn))
        resp_ok(x->out);
    else
        resp_error(x->out, BYTES_LIT("ERR MULTI calls can not be nested"));
}

/* DISCARD */
void cmd_discard(struct exec *x) {
    if (multi_discard(x->conn))
        resp_ok(x->out);
    else
        resp_error(x->out, BYTES_LIT("ERR DISCARD without MULTI"));
}

/* UNWATCH */
void cmd_unwatch(struct exec *x) {
    if (!x->is_nested) /* EXEC has already unwatched all keys */
        multi_unwatch(x->conn);
    resp_ok(x->out);
}

/* WATCH key [key ...]: registers the keys of one owner. multi_watch has recorded them on the connection. */
void cmd_watch(struct exec *x) {
    struct shard *shard = x->host;
    for (int i = 1; i < x->argc; i++) {
        key_expire_if_due(x, x->argv[i]); /* expiring before WATCH is not a change */
        uint64_t hash = keyhash_hash(x->argv[i], x->engine->hash_seed);
        watch_add(shard, shard->run->request->to.conn, x->db, x->argv[i], hash);
    }
    resp_ok(x->out);
}

/* True if a watched key has expired since its owner checked and lent it, while the transaction waited for others. */
static bool exec_has_expired_watch(const struct exec *x, const struct multi_batch *batch) {
    for (unsigned i = 0; i < batch->watched.count; i++) {
        const struct key_ref *key = &batch->watched.items[i];
        const struct lent_key *lent = lent_set_find(x->lent, key->db, key->name);
        if (lent->entry != NULL && !lent->was_expired && entry_is_expired(lent->entry, x->engine->now_ms))
            return true;
    }
    return false;
}

/* Unwatches the client's keys. Returns false if any has changed. */
static bool exec_is_clean(struct exec *x, const struct multi_batch *batch) {
    struct shard *shard = x->host;
    if (!batch->watcher)
        return true;
    if (x->lent != NULL)
        return !batch->has_changed && !exec_has_expired_watch(x, batch);
    if (x->engines == NULL)
        return watch_take_all(batch, shard);
    bool is_clean = true;
    for (unsigned i = 0; i < shard->server->shard_count; i++)
        is_clean &= watch_take_all(batch, shard->server->shards[i]);
    return is_clean;
}

/* ACL permissions may have changed since the command was queued. Returns false after appending the error. */
static bool exec_is_allowed(struct exec *x, const struct nested_call *call) {
    struct shard *shard = x->host;
    struct acl_request acl_request = {ACL_CONTEXT_EXEC, call->command, call->argc, call->argv, *call->db};
    struct buf error;
    buf_init(&error);
    bool is_allowed = acl_enforce_check_nested(shard, shard->run->request, &acl_request, &error);
    if (!is_allowed) {
        resp_error(x->out, buf_bytes(&error));
        stats_record_rejected(shard, NULL, buf_bytes(&error));
    }
    buf_deinit(&error);
    return is_allowed;
}

/* CLIENT TRACKING and CLIENT CACHING apply to the rest of the transaction. */
static void exec_note_tracking(struct conn *conn, const struct command *command, struct request *request) {
    if (!command_has(command, TRAIT_SETS_TRACKING))
        return;
    request->flags &= (uint16_t)~REQUEST_TRACK;
    request->flags |= tracking_flag_in_exec(conn);
}

/* Delivers a PUBLISH of a one-phase EXEC to this shard's subscribers. Another part of the transaction counts and
 * propagates the command. */
static void exec_deliver_copy(struct exec *x, const struct multi_batch_item *item) {
    if (!pubsub_check_channel(x, item->command, item->argv[1]))
        return;
    resp_int(x->out,
             (int64_t)pubsub_publish(x->host, pubsub_kind(item->command), item->argv[1], item->argv[2]));
}

static bool exec_may_skip(const struct command *command) {
    return (command->flags & CMD_READONLY) && !command_may_write(command);
}

/* Returns the number of commands up to the last one that a kill could stop: a read, or a call of a script. */
static unsigned exec_find_stoppable_end(const struct multi_batch *batch) {
    enum { CALLS_SCRIPT = TRAIT_SCRIPT_SOURCE | TRAIT_SCRIPT_SHA | TRAIT_CALLS_FUNCTION };
    unsigned end = batch->count;
    while (end > 0 && !exec_may_skip(batch->items[end - 1].command) &&
           !command_has(batch->items[end - 1].command, CALLS_SCRIPT))
        end--;
    return end;
}

/* Returns true, after appending the error, if this command is left out. After EXEC has been killed, or its reply has
 * been dropped over the output limit, its reads are left out. All other commands still run, so that the transaction is
 * never half applied. */
static bool exec_skips(struct exec *x, const struct command *command, bool may_stop) {
    bool is_killed = !exec_check_in(x, may_stop);
    if (LIKELY(!is_killed && !resp_is_dropped(x->out)) || !exec_may_skip(command))
        return false;
    resp_err(x->out, REPLY_ERR_COMMAND_KILLED);
    if (is_killed)
        stats_record_rejected(x->host, command, reply_err_text(REPLY_ERR_COMMAND_KILLED));
    return true;
}

/* True for a write behind REPLICAOF NO ONE, which only a writable replica admits. The role changes after EXEC, so the
 * write would reach no replica, and the last writes of the old primary could replace it. */
static bool exec_is_between_roles(const struct exec *x, const struct command *command) {
    const struct shard *shard = x->host;
    return UNLIKELY(x->engine->is_replica) && !x->is_from_primary && (command->flags & CMD_WRITE) &&
           (shard->run->request->flags & REQUEST_HOLDS_CLIENTS) && !atomic_load(&shard->server->is_replica);
}

/* Returns false if the attempt has failed. */
static bool exec_run_item(struct exec *x, struct multi_batch_item *item, const struct nested_call *call) {
    if (!exec_is_between_roles(x, item->command))
        return nested_run_item(x, item, call);
    resp_errorf(x->out, "READONLY This replica becomes a primary after EXEC. Send the write then.");
    return true;
}

/* Runs the queued commands and writes the array of their replies. Returns false if it stopped early because the attempt
 * has failed (txn_retry.h). */
static bool exec_run_items(struct exec *x, struct multi_batch *batch) {
    struct shard *shard = x->host;
    int db = x->db;
    bool is_last_denied = false;
    bool has_run = true;
    struct request request = *shard->run->request;
    /* A subscription would outlast an ACL change since admission, so check the user's current permissions. */
    if (batch->subscribes && request.user == 0)
        request.user = x->conn->acl_user_id;
    struct run run;
    run_enter(&shard->run, &run);
    run.request = &request;
    run.arg_blobs = &batch->blobs;
    x->engine->work.query_ns = 0;
    unsigned stoppable_end = exec_find_stoppable_end(batch);
    bool is_admitted_to_add = (batch->flags & CMD_DENYOOM) && !memory_limits_has_dbs(shard);
    bool was_admitted = batch->may_add_much && (is_admitted_to_add || memory_limits_may_add(shard, db));
    struct nested_memory memory;
    nested_memory_begin(&memory, x, batch->may_add_much ? NESTED_MEMORY_CHECKED : NESTED_MEMORY_UNCHECKED);
    memory.was_admitted = was_admitted;
    resp_array(x->out, batch->count);
    for (unsigned i = 0; i < batch->count && has_run; i++) {
        struct multi_batch_item *item = &batch->items[i];
        struct nested_call call = {.command = item->command,
                                   .argc = item->argc,
                                   .argv = item->argv,
                                   .db = &db,
                                   .proto = x->conn ? x->conn->proto : x->out->proto};
        size_t before = x->out->buf->len;
        effect_log_set_step(shard, (uint16_t)MIN_OF(item->position, UINT16_MAX));
        uint32_t user_before = x->conn ? x->conn->acl_user_id : 0;
        x->engine->work.may_stop_later = i + 1 < stoppable_end;
        is_last_denied = exec_skips(x, call.command, i < stoppable_end) ||
                         (UNLIKELY(request.user) && !exec_is_allowed(x, &call));
        if (x->conn)
            tracking_begin_command(x->conn, call.command);
        if (item->is_copy)
            exec_deliver_copy(x, item);
        else if (!is_last_denied)
            has_run = exec_run_item(x, item, &call);
        item->reply_bytes = x->out->buf->len - before;
        resp_check_nested(x->out, before);
        dcheck(x->conn != NULL || !batch->uses_conn);
        if (batch->uses_conn) /* otherwise a SELECT pipelined after EXEC may have run already */
            x->conn->db = db;
        if (x->conn && !is_last_denied)
            exec_note_tracking(x->conn, call.command, &request);
        if (x->conn && x->conn->acl_user_id != user_before) /* after AUTH or ACL SETUSER */
            request.user = x->conn->acl_user_id;
    }
    nested_memory_end(&memory, x);
    if (UNLIKELY(memory.cause != NULL)) { /* it has replied with an error */
        has_run = is_last_denied = true;
        if (batch->uses_conn)
            x->conn->db = batch->db;
    }
    effect_log_set_step(shard, 0);
    run_leave(&shard->run, &run);
    if (UNLIKELY(x->out->errors != 0))
        exec_set_failures(x, is_last_denied); /* as in Redis, only the last command's error counts */

    return has_run;
}

/* exec_run_items under an undo log. No SCRIPT FLUSH may come between a SCRIPT LOAD and the EVALSHA that needs it. */
static bool exec_try_items(struct exec *x, struct multi_batch *batch) {
    const struct script_store *scripts = ((const struct shard *)x->host)->server->scripts;
    unsigned flushes = atomic_load(&scripts->flushes);
    bool has_run = batch->is_pipeline ? txn_pipeline_run(x, batch) : exec_run_items(x, batch);
    if (has_run && atomic_load(&scripts->flushes) != flushes)
        undo_fail(x->undo, UNDO_NEEDS_KEY);
    return !undo_has_failed(x->undo);
}

/* Runs a transaction under an undo log, because it may need keys that it does not name. Before a retry it watches
 * the keys again, which is possible because none of them is lent. */
static void exec_attempt(struct exec *x, struct multi_batch *batch) {
    const struct shard *shard = x->host;
    struct undo undo;
    undo_begin(&undo, x, batch->retry_subject);
    (void)exec_try_items(x, batch);
    txn_retry_end_attempt(&undo, multi_batch_first_key(batch));
    for (unsigned i = 0; x->needs_retry && i < batch->watched.count; i++) {
        const struct key_ref *key = &batch->watched.items[i];
        watch_add(shard->server->shards[key->owner], batch->watcher, key->db, key->name,
                  keyhash_hash(key->name, x->engine->hash_seed));
    }
}

/* Runs a part of a one-phase transaction at the time that all parts have agreed on (txn_one_phase.h). That may be
 * earlier than the shard's time, which is restored afterwards. */
static void exec_run_at(struct exec *x, struct multi_batch *batch) {
    int64_t own_us = x->engine->now_us;
    engine_set_clock(x->engine, batch->clock_us);
    must(exec_run_items(x, batch));
    if (own_us > batch->clock_us)
        engine_set_clock(x->engine, own_us);
}

/* Returns true after replying with EXECABORT, if writes have been forbidden since the transaction was admitted. That
 * can happen to a retry, and to a transaction that has drained first. Scripts check this themselves, but other writes
 * do not. */
static bool exec_refuse_late(struct exec *x, const struct multi_batch *batch) {
    const struct shard *shard = x->host;
    bool is_late = batch->retry_subject != 0 || (batch->flags & CMD_ADMIN) ||
                   (shard->run->request->flags & REQUEST_HOLDS_CLIENTS);
    if (!is_late || x->is_from_primary)
        return false;
    struct buf error = {0};
    bool is_refused = gate_refuses(shard, GATE_FOR_RETRY, batch->flags | CMD_LOADING, &error);
    if (is_refused && batch->is_pipeline) /* each command is then refused by itself */
        resp_null_array(x->out);
    else if (is_refused)
        resp_errorf(x->out, "EXECABORT Transaction discarded because of: %.*s", (int)error.len, error.ptr);
    buf_deinit(&error);
    return is_refused;
}

static void exec_run_batch(struct exec *x, struct multi_batch *batch) {
    size_t mark = x->out->buf->len;
    if (x->undo != NULL) { /* a borrower's, which ends the attempt itself */
        x->needs_retry = !exec_try_items(x, batch);
        if (x->needs_retry)
            resp_undo(x->out, mark);
    } else if (batch->retry_subject != 0 && !shard_stops_all(x->host)) {
        exec_attempt(x, batch);
    } else if (batch->clock_us != 0) {
        exec_run_at(x, batch);
    } else {
        must(exec_run_items(x, batch)); /* route_plan.c has provided all keys */
    }
}

/* EXEC. Frees the queued commands, unless they are a part of a one-phase EXEC or may be retried. */
void cmd_exec(struct exec *x) {
    struct shard *shard = x->host;
    struct multi_batch *batch = shard->run->request->multi;
    /* The shards of a global or one-phase transaction have agreed on its time already. */
    if (shard->run->keys != RUN_KEYS_ALL && !(shard->run->request->flags & REQUEST_SHARES_CLOCK))
        shard_update_clock(shard);
    if (!exec_is_clean(x, batch))
        resp_null_array(x->out);
    else if (!exec_refuse_late(x, batch))
        exec_run_batch(x, batch);
    if (batch->uses_conn)
        tracking_end_caching(x->conn);
    if (x->part == NULL && !x->needs_retry && x->undo == NULL)
        multi_batch_end(batch);
}
