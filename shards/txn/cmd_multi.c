/* cmd_multi.c: MULTI, EXEC, DISCARD, WATCH, UNWATCH.
 *
 * MULTI, DISCARD and UNWATCH run on the connection's shard, and WATCH on the owners of its keys. EXEC runs its
 * commands atomically wherever all their keys are accessible (route_multi.c). */
#include "core/base/keyhash.h"
#include "core/exec/key_view.h"
#include "shards/acl/acl_enforce.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/exec_batch.h"
#include "shards/runtime/server.h"
#include "shards/stats/stats.h"
#include "shards/txn/multi.h"
#include "shards/txn/nested_call.h"
#include "shards/txn/watch.h"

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

/* WATCH key [key ...]: an owner's part */
void cmd_watch(struct exec *x) {
    struct shard *shard = x->host;
    for (int i = 1; i < x->argc; i++) {
        key_expire_if_due(x, x->argv[i]); /* expiring before WATCH is not a change */
        uint64_t hash = keyhash_hash(x->argv[i], x->engine->hash_seed);
        watch_add(shard, shard->current->to.conn, x->db, x->argv[i], hash);
    }
    resp_ok(x->out);
}

/* Unwatches the client's keys. Returns false if any has changed. */
static bool exec_is_clean(struct exec *x, const struct exec_batch *batch) {
    struct shard *shard = x->host;
    if (!batch->watcher)
        return true;
    if (x->lent != NULL)
        return !batch->has_changed; /* the owners checked when they lent the keys */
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
    struct acl_request acl_request = {ACL_CONTEXT_EXEC, call->command, call->argc, call->argv};
    struct buf error;
    buf_init(&error);
    bool is_allowed = acl_enforce_check_nested(shard, shard->current, &acl_request, &error);
    if (!is_allowed) {
        resp_error(x->out, buf_bytes(&error));
        stats_record_rejected(shard, NULL, buf_bytes(&error));
    }
    buf_deinit(&error);
    return is_allowed;
}

/* CLIENT TRACKING and CLIENT CACHING apply to the rest of the transaction. */
static void exec_note_tracking(struct conn *conn, const struct command *command, struct request *request) {
    if (command->id != COMMAND_CLIENT_CACHING && command->id != COMMAND_CLIENT_TRACKING)
        return;
    request->flags &= (uint8_t)~REQUEST_TRACK;
    request->flags |= tracking_flag_in_exec(conn);
}

/* EXEC. Frees the batch. */
void cmd_exec(struct exec *x) {
    struct shard *shard = x->host;
    struct exec_batch *batch = exec_batch_of(x->argc, x->argv);
    if (!exec_is_clean(x, batch)) {
        resp_null_array(x->out);
        exec_batch_free(batch);
        return;
    }
    int db = x->db;
    bool is_last_denied = false;
    const struct request *outer = shard->current;
    struct request request = *outer;
    shard->current = &request;
    const struct blob_list *outer_blobs = shard->host.arg_blobs;
    shard->host.arg_blobs = &batch->blobs;
    resp_array(x->out, batch->count);
    for (unsigned i = 0; i < batch->count; i++) {
        const struct exec_batch_item *item = &batch->items[i];
        struct nested_call call = {.command = item->command,
                                   .argc = item->argc,
                                   .argv = item->argv,
                                   .db = &db,
                                   .proto = x->conn ? x->conn->proto : x->out->proto};
        is_last_denied = UNLIKELY(shard->current->user) && !exec_is_allowed(x, &call);
        if (is_last_denied)
            continue;
        enum nested_result end = nested_run(x, &call, x->out->buf);
        must(end == NESTED_DONE); /* guaranteed by exec_plan in route_multi.c */
        if (x->conn)
            exec_note_tracking(x->conn, call.command, &request);
    }
    shard->host.arg_blobs = outer_blobs;
    shard->current = outer;
    if (UNLIKELY(x->out->errors != 0))
        exec_set_failures(x, is_last_denied); /* as in Redis, only the last command's error counts */
    if (x->conn && db != x->db) /* otherwise a SELECT pipelined after EXEC may have run already */
        x->conn->db = db;
    exec_batch_free(batch);
}
