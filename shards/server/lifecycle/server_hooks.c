/* server_hooks.c: connects the features to the callbacks of the runtime (hooks.h) and of connections (conn_host). */
#include "shards/server/lifecycle/server_hooks.h"

#include "core/base/bytes.h"
#include "core/ds/hashtable.h"
#include "net/conn_read.h"
#include "net/large_args.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/cluster/migration/migration.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/command/commit_command.h"
#include "shards/execute/multi/multi.h"
#include "shards/execute/owner/watch.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/execute/txn/txn_borrow.h"
#include "shards/execute/txn/txn_global.h"
#include "shards/frontend/clients/accept.h"
#include "shards/frontend/clients/protocol_abuse.h"
#include "shards/frontend/route/prefetch.h"
#include "shards/frontend/route/route.h"
#include "shards/frontend/route/solo.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/receipt.h"
#include "shards/pubsub/reply_watch.h"
#include "shards/pubsub/tracking.h"
#include "shards/replication/primary/repl_link.h"
#include "shards/replication/primary/repl_round.h"
#include "shards/replication/role/replication.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/stats/monitor.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/request/waiting/intake_debt.h"
#include "shards/runtime/hooks.h"
#include "shards/runtime/server.h"
#include "shards/search/definitions/definitions.h"
#include "shards/search/query/search_indexing.h"
#include "shards/server/admin/cmd_config.h"
#include "shards/server/admin/live_config.h"
#include "shards/server/busy/busy_commands.h"
#include "shards/server/busy/busy_loop.h"
#include "shards/server/lifecycle/cron.h"
#include "shards/server/lifecycle/event_loop.h"
#include "shards/server/lifecycle/features.h"
#include "shards/storage/compression/compression.h"
#include "shards/storage/flash/tier.h"
#include "shards/storage/memory/client_eviction.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/output_limit.h"
#include "shards/storage/persistence/aof.h"

/* hooks.on_key_changed: tells WATCH, client tracking, migration and the search indexes of a changed key. */
static void shard_on_changed(void *ctx, int db, struct bytes key, uint64_t hash, bool is_implicit) {
    struct shard *shard = ctx;
    if (shard->watch->keys.count != 0)
        watch_note_changed(shard, db, key, hash);
    if (tracking_is_on(shard->tracking))
        tracking_note_changed(shard, db, key, hash, is_implicit);
    migration_note_changed(shard, db, key, hash);
    search_indexing_note_changed(shard, db, key, hash);
}

static void server_on_view_changed(struct shard *shard) {
    migration_note_view(shard);
    search_indexing_note_view(shard);
    wait_queue_redirect(shard);
    publish_txn_run_change(shard, &shard->pubsub->view_changed, pubsub_drop_foreign_channels);
}

/* hooks.end_visit: does for a visited shard what the end of an event loop iteration would, as far as a visitor can.
 * Returns true if work is left for the shard's own thread. */
static bool server_end_visit(struct shard *shard) {
    search_indexing_run(shard);
    compression_run(shard);
    bool has_cold_work =
        tier_end_visit(shard) || (UNLIKELY(shard->engine.may_have_stubs) && cold_budget_needs_owner(shard));
    memory_limits_publish_change(shard);
    if (shard->aof) {
        replication_log_flush(shard);
        aof_write(shard);
    }
    task_end_visit(&shard->tasks);
    receipt_close(shard);
    reply_watch_poll(shard);
    bool has_unsent = repl_round_flush(shard, false);
    repl_round_report_log(shard);
    return cron_replan(shard) || has_unsent || has_cold_work || aof_needs_flush(shard) ||
           replication_has_replies(shard) || migration_has_replies(shard) ||
           txn_borrow_is_due(shard->borrowers);
}

const struct hooks *server_hooks(void) {
    static const struct hooks hooks = {
        .run_features = features_run,
        .publish_to_cluster = gossip_host_publish,
        .await_all = commit_await_all,
        .attach_commit_group = commit_attach_group,
        .run_loop_once = event_loop_run_once,
        .get_cluster_secret = gossip_host_secret,
        .expire_index = definitions_expire,
        .change_slots = gossip_host_change_slots,
        .follow_slots = gossip_host_follow_slots,
        .route_replicated = route_replicated,
        .route_streamed = route_streamed,
        .put_repl_position = replication_put_position,
        .collect_replication = repl_round_collect,
        .set_directive = cmd_config_set_one,
        .end_visit = server_end_visit,
        .on_key_changed = shard_on_changed,
        .on_view_changed = server_on_view_changed,
        .has_declared_keys = scripting_is_declared,
        .recheck_acl = acl_enforce_recheck,
        .may_write = scripting_may_write,
        .yield_global = txn_global_yield,
        .takes_busy_command = busy_commands_takes,
        .busy_loop = {busy_loop_begin, busy_loop_poll, busy_loop_end, busy_loop_inbox},
    };
    return &hooks;
}

/* Stops client tracking and all subscriptions. */
static void server_conn_stop_pushes(struct conn *conn) {
    tracking_stop(conn);
    pubsub_unsubscribe_all(conn);
}

static void server_conn_reset(struct conn *conn) {
    multi_free(conn);
    server_conn_stop_pushes(conn);
}

static void server_conn_abandoned(struct conn *conn) {
    blocking_conn_closing(conn);
    if (shard_conn_of(conn)->blocking != NULL)
        intake_debt_await_replies(conn);
}

/* The connection may stay open to send its last replies, but no longer counts as a subscriber. That must not change
 * within another client's solo or transaction. */
static bool server_conn_try_leave(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    if (!conn_is_subscribed(conn) ||
        !(solo_postpone_leaving(shard, conn) || publish_txn_postpone(shard, conn))) {
        server_conn_stop_pushes(conn);
        return true;
    }
    intake_debt_note_leaving(conn);
    return false;
}

static void server_conn_closing(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    if (conn->activity.has_sent_shutdown && atomic_load(&shard->server->is_stopping))
        io_stream_keep_socket(&conn->stream); /* I4 of shutdown.c */
    blocking_conn_closing(conn);
    intake_debt_forget(conn);
    server_conn_stop_pushes(conn);
    client_eviction_remove(conn);
}

static void server_conn_gone(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    hashtable_remove(&shard->conns_by_id, &shard_conn_of(conn)->id_node);
    multi_free(conn);
    blocking_conn_gone(conn);
    repl_link_conn_gone(conn);
    migration_conn_gone(conn);
    cold_budget_free_client(conn);
    accept_on_closed(conn);
}

static struct conn_features server_conn_features(const struct conn *conn) {
    bool is_in_multi = shard_conn_of(conn)->is_queueing;
    uint8_t mode = tracking_mode(conn);
    return (struct conn_features){
        .is_in_multi = is_in_multi,
        .is_tracking = mode != 0,
        .is_redirect_broken = (mode & TRACKING_BROKEN) != 0,
        .is_broadcast = (mode & TRACKING_BROADCAST) != 0,
        .channels = topics_count(conn, TOPIC_CHANNELS),
        .patterns = topics_count(conn, TOPIC_PATTERNS),
        .shard_channels = topics_count(conn, TOPIC_SHARD_CHANNELS),
        .queued_commands = is_in_multi ? multi_queued(conn)->count : 0,
        .watched_keys = multi_watch_count(conn),
        .redirect = tracking_redirect_id(conn),
    };
}

static bool server_is_cluster_secret(const struct conn *conn, struct bytes password) {
    const struct shard *shard = conn->host->ctx;
    char secret[RUN_ID_CHARS + 1];
    gossip_host_secret(shard->server, secret);
    return bytes_equal_secret(bytes_of(secret, RUN_ID_CHARS), password);
}

static void server_assert_own_thread(const struct conn_host *host) {
    shard_assert_own_thread(host->ctx);
}

static int server_on_large_commands(struct conn *conn, const struct conn_request *requests, int count) {
    struct shard *shard = conn->host->ctx;
    struct run run;
    run_enter(&shard->run, &run);
    run.arg_blobs = &conn->input.large_args->blobs;
    int accepted = shard->host.on_commands(conn, requests, count);
    run_leave(&shard->run, &run);
    return accepted;
}

void server_set_up_shard(struct shard *shard) {
    shard->host.ctx = shard;
    shard->host.index = shard->index;
    shard->host.on_lookahead = prefetch_lookahead;
    shard->host.on_prefetch = prefetch_window;
    shard->host.on_commands = route_commands;
    shard->host.on_large_commands = server_on_large_commands;
    shard->host.on_more_input = turn_admit_window;
    shard->host.on_deferred = conn_resume_soon;
    shard->host.on_held = intake_debt_note_held;
    shard->host.assert_own_thread = server_assert_own_thread;
    shard->host.on_gone = server_conn_gone;
    shard->host.on_closing = server_conn_closing;
    shard->host.on_abandoned = server_conn_abandoned;
    shard->host.try_leave = server_conn_try_leave;
    shard->host.on_reset = server_conn_reset;
    shard->host.get_features = server_conn_features;
    shard->host.on_monitor = monitor_set_enabled;
    shard->host.is_cluster_secret = shard->slots ? server_is_cluster_secret : NULL;
    shard->host.tls = shard->server->tls;
    shard->host.on_secured = acl_enforce_on_secured;
    shard->host.on_auth_failure = acl_enforce_on_auth_failure;
    shard->host.on_client_error = protocol_abuse_report;
    shard->host.on_output_check = output_limit_check;
    shard->engine.names = shard->server->names;
    shard->host.users = shard->server->acl->users;
    live_config_install(shard, shard->server->snapshot);
}
