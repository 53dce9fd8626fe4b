/* txn_retry.c: rolls back a failed attempt and starts the next.
 *
 * The attempts end: each has more subscribers than the one before, or is of a kind that cannot fail. */
#include "shards/txn/txn_retry.h"

#include "core/base/mem.h"
#include "shards/blocking/blocking.h"
#include "shards/durability/write_check.h"
#include "shards/pubsub/notify.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/request/deferred.h"
#include "shards/request/multi_batch.h"
#include "shards/runtime/server.h"
#include "shards/stats/monitor.h"
#include "shards/suspend/client_pause.h"
#include "shards/txn/escalations.h"
#include "shards/txn/lock_wait.h"
#include "shards/txn/txn_global.h"
#include "shards/txn/txn_lend.h"
#include "shards/txn/txn_pop.h"
#include "shards/txn/txn_publishing.h"

struct retry {
    struct message message;
    struct link link; /* in shard->retries */
    struct deferred *deferred;
    struct shard_set subscribers; /* empty: no message has missed any */
};

/* ---- where the attempt ran ---- */

static void roll_back_for_global(struct undo *undo, struct bytes key) {
    undo->missed_subscribers = (struct shard_set){{0}};
    undo_rollback(undo);
    escalations_put(undo->x->host, undo->subject, key, ESCALATIONS_TTL_MS);
}

static void roll_back_for_subscribers(struct undo *undo, struct bytes key) {
    struct shard *shard = undo->x->host;
    undo_rollback(undo);
    shard->retry_subscribers = undo->missed_subscribers;
    publish_txn_get_shards(shard->current->publish, &shard->retry_subscribers);
    escalations_put_subscribers(shard, undo->subject, key, &undo->missed_subscribers);
}

void txn_retry_end_attempt(struct undo *undo, struct bytes key, bool needs_global) {
    struct shard *shard = undo->x->host;
    undo->x->needs_retry = needs_global || !shard_set_is_empty(&undo->missed_subscribers);
    if (needs_global)
        roll_back_for_global(undo, key);
    else if (undo->x->needs_retry)
        roll_back_for_subscribers(undo, key);
    else
        notify_release_held(undo);
    undo_end(undo);
    monitor_flush(shard);
}

/* On the coordinator. This may be a visit, so routing is left to the shard's own thread. */
static void on_retry(struct shard *shard, struct message *message) {
    link_push_back(&shard->retries, &CONTAINER_OF(message, struct retry, message)->link);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

void txn_retry(struct shard *shard, const struct request *request) {
    struct retry *retry = mem_alloc(sizeof *retry);
    *retry = (struct retry){.message.run = on_retry,
                            .deferred = deferred_new(shard, request),
                            .subscribers = shard->retry_subscribers};
    shard->retry_subscribers = (struct shard_set){{0}};
    retry->deferred->request.aof_slot = NULL;
    retry->deferred->request.publish = NULL;
    shard_send(shard, request->to.coordinator, &retry->message);
}

/* ---- on the coordinator ---- */

static void start(struct shard *shard, struct request *r, const struct shard_set *subscribers) {
    if ((r->command->flags & CMD_WRITE) && !(r->flags & REQUEST_FROM_PRIMARY) &&
        write_check_is_read_only(shard)) {
        lock_wait_refuse(shard, r, reply_err_text(REPLY_ERR_READONLY));
        return;
    }
    struct conn *conn = r->to.conn;
    if ((r->flags & REQUEST_ONE_KEY) &&
        conn->close_asap) { /* it would take an element that nobody receives */
        lock_wait_refuse(shard, r, reply_err_text(REPLY_ERR_UNBLOCKED));
        return;
    }
    conn->routed_iteration = shard->iteration;
    conn->routed_first = -1;
    struct key_list keys;
    key_list_init(&keys);
    key_list_add_command(&keys, shard->server, r->command, r->argc, r->argv, r->db);
    if (r->flags & REQUEST_ONE_KEY) {
        txn_pop_note_miss(shard, r, &keys);
        r->flags &= (uint16_t)~REQUEST_ONE_KEY;
        txn_lend_begin(shard, conn, r->to.slot, r, &keys);
    } else if (shard_set_is_empty(subscribers)) {
        txn_global_begin(shard, conn, r->to.slot, r);
    } else {
        struct txn_publishing how = {.request = r, .keys = &keys, .subscribers = *subscribers};
        if (r->command->id == COMMAND_EXEC)
            how.keys = &multi_batch_of(r->argc, r->argv)->keys;
        txn_publishing_begin(shard, conn, r->to.slot, &how);
    }
    key_list_deinit(&keys);
}

void txn_retry_start_due(struct shard *shard) {
    if (UNLIKELY(shard->pause->may_have_ended)) {
        shard->pause->may_have_ended = false;
        link_move_all(&shard->retries, &shard->postponed_retries);
        blocking_resume_retries(shard);
    }
    struct link *node;
    while (UNLIKELY((node = link_pop_front(&shard->retries)) != NULL)) {
        struct retry *retry = CONTAINER_OF(node, struct retry, link);
        if (shard->server->hooks->postpones_retry(shard, &retry->deferred->request)) {
            link_push_back(&shard->postponed_retries, node);
            continue;
        }
        start(shard, &retry->deferred->request, &retry->subscribers);
        deferred_free(retry->deferred);
        mem_free(retry);
    }
}

void txn_retry_tick(struct shard *shard) {
    if (!link_is_empty(&shard->postponed_retries) || blocking_has_postponed_retries(shard))
        client_pause_recheck_retries(shard);
}
