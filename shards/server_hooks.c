/* server_hooks.c: connects the features to the callbacks of the runtime (hooks.h) and of connections (conn_host). */
#include "shards/server_hooks.h"

#include "core/base/bytes.h"
#include "core/ds/hashtable.h"
#include "shards/accept.h"
#include "shards/access.h"
#include "shards/client_limit.h"
#include "shards/hooks.h"
#include "shards/loop.h"
#include "shards/misuse.h"
#include "shards/monitor.h"
#include "shards/multi.h"
#include "shards/output_limit.h"
#include "shards/peek.h"
#include "shards/pubsub.h"
#include "shards/route.h"
#include "shards/script_serve.h"
#include "shards/scripting.h"
#include "shards/server.h"
#include "shards/settings.h"
#include "shards/shard_log.h"
#include "shards/world.h"

static void shard_on_changed(void *ctx, int db, struct bytes key, uint64_t hash) {
    struct shard *shard = ctx;
    if (shard->watch.keys.count != 0)
        watch_note_changed(shard, db, key, hash);
    if (tracking_is_on(&shard->tracking))
        tracking_note_changed(shard, key, hash);
}

const struct hooks *server_hooks(void) {
    static const struct hooks hooks = {
        .run_loop_once = loop_turn,
        .has_pending_io = shard_needs_log_flush,
        .on_key_changed = shard_on_changed,
        .has_declared_keys = scripting_is_declared,
        .yield_global = world_breathe,
        .busy_loop = {script_serve_begin, script_serve, script_serve_end, script_serve_inbox},
    };
    return &hooks;
}

/* It is told nothing any more that it does not ask for. */
static void server_conn_hush(struct conn *conn) {
    tracking_stop(conn);
    pubsub_leave_all(conn);
}

static void server_conn_reset(struct conn *conn) {
    multi_forget(conn);
    server_conn_hush(conn);
}

static void server_conn_closing(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    hashtable_remove(&shard->conns_by_id, &conn->id_node);
    waiting_conn_closing(conn);
    server_conn_hush(conn);
    client_limit_forget(conn);
}

static void server_conn_gone(struct conn *conn) {
    multi_forget(conn);
    accept_gone(conn);
}

void server_set_up_shard(struct shard *shard) {
    shard->host.ctx = shard;
    shard->host.index = shard->index;
    shard->host.on_soon = peek_glance;
    shard->host.on_peek = peek_window;
    shard->host.on_command = route_command;
    shard->host.on_late = script_serve_resume;
    shard->host.on_gone = server_conn_gone;
    shard->host.on_closing = server_conn_closing;
    shard->host.on_abandoned = waiting_conn_closing;
    shard->host.on_reset = server_conn_reset;
    shard->host.on_monitor = monitor_switch;
    shard->host.on_wrong_login = access_wrong_login;
    shard->host.on_misuse = misuse_report;
    shard->host.on_output_watch = output_limit_check;
    shard->engine.names = shard->server->names;
    shard->host.users = shard->server->users;
    settings_install(shard, shard->server->snapshot);
}
