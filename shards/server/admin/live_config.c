/* live_config.c: acts on directives that have changed.
 *
 * Most directives need no action, because the code reads them from its shard's copy of the configuration at each use.
 * There are two kinds of exception:
 *
 *   - A value that a shard caches in another form, such as the limits of the parser. live_config_install recomputes all
 *     of these, on each shard.
 *   - A value that needs a process-wide action, which may fail, such as listening on a new port. live_config_apply
 *     takes that action on shard 0, before the shards get the new configuration. */
#include "shards/server/admin/live_config.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/config_id.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/os/process.h"
#include "net/conn_user.h"
#include "net/tls_context.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/execute/acl/acl_update.h"
#include "shards/frontend/clients/listeners.h"
#include "shards/pubsub/notify.h"
#include "shards/pubsub/tracking.h"
#include "shards/replication/role/replication.h"
#include "shards/request/gate/gate.h"
#include "shards/request/slots/slot_stats.h"
#include "shards/request/stats/commandlog.h"
#include "shards/request/stats/monitor.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"
#include "shards/server/process/crash_report.h"
#include "shards/server/process/shutdown.h"
#include "shards/storage/health/health.h"
#include "shards/storage/memory/client_eviction.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/output_limit.h"
#include "shards/storage/persistence/aof_toggle.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

enum {
    LIVE_CONFIG_INLINE_MAX = 64 * 1024,
};

void live_config_install(struct shard *shard, const struct config *config) {
    shard->engine.config = config;
    engine_set_clock(&shard->engine, shard->engine.now_us);
    shard->host.query_max_bytes = (size_t)config_clients(config)->client_query_buffer_limit;
    shard->host.output_check_bytes = output_limit_check_bytes(config, !conn_user_is_open(shard->host.users));
    shard->host.limits = (struct resp_limits){
        .bulk_max_bytes = (int64_t)config_clients(config)->proto_max_bulk_len,
        .args_max = INT32_MAX,
        .inline_max_bytes = LIVE_CONFIG_INLINE_MAX,
        .query_max_bytes = (size_t)config_clients(config)->client_query_buffer_limit,
    };
    gate_configure(shard);
    stats_configure(shard);
    slot_stats_configure(shard);
    notify_configure(shard);
    client_eviction_configure(shard);
    shard->monitor->limit_bytes = output_limit_of_normal_clients(shard);
    tracking_configure(shard);
    eviction_configure(shard);
    commandlog_configure(shard);
    replication_configure(shard);
    if (shard->index == 0) {
        health_configure(shard->server, config);
        shutdown_publish(shard->server, config);
    }
    if (shard->index == 0 && shard->server->gossip)
        gossip_host_configure(shard);
}

/* ---- directives with side effects ---- */

typedef bool live_config_fn(struct server *server, const struct config *config, struct buf *error_out);

static bool apply_logging(struct server *server, const struct config *config, struct buf *error_out) {
    (void)error_out;
    logger_configure(&server->logger, config);
    return true;
}

static bool apply_visiting(struct server *server, const struct config *config, struct buf *error_out) {
    (void)error_out;
    atomic_store(&server->is_visiting_on, config_basalt(config)->visiting);
    return true;
}

/* Raises RLIMIT_NOFILE if necessary. */
static bool apply_maxclients(struct server *server, const struct config *config, struct buf *error_out) {
    (void)server;
    int64_t fitting = process_make_room_for_clients(config);
    if (fitting == config_network(config)->maxclients)
        return true;
    buf_printf(
        error_out,
        "The operating system is not able to handle the specified number of clients, try with %" PRId64,
        fitting);
    return false;
}

static bool apply_dir(struct server *server, const struct config *config, struct buf *error_out) {
    enum err e = io_fs_chdir(server->fs, config_process(config)->dir);
    if (e != ERR_OK)
        buf_printf(error_out, "%s", err_text(e));
    return e == ERR_OK;
}

static bool apply_crash_log(struct server *server, const struct config *config, struct buf *error_out) {
    (void)error_out;
    if (config_process(config)->crash_log_enabled)
        crash_start(server);
    else
        crash_stop();
    return true;
}

static bool apply_port(struct server *server, const struct config *config, struct buf *error_out) {
    (void)config;
    if (listeners_reopen(server))
        return true;
    BUF_PUT_LIT(error_out, "Unable to listen on this port. Check server logs.");
    return false;
}

static bool apply_tls_cluster(struct server *server, const struct config *config, struct buf *error_out) {
    return gossip_host_check_protection(config, error_out) &&
           (!config_basalt(config)->shard_ports || apply_port(server, config, error_out));
}

static bool apply_bus_protection(ATTR_UNUSED struct server *server, const struct config *config,
                                 struct buf *error_out) {
    return gossip_host_check_protection(config, error_out);
}

static bool apply_bind(struct server *server, const struct config *config, struct buf *error_out) {
    (void)config;
    if (listeners_reopen(server))
        return true;
    BUF_PUT_LIT(error_out, "Failed to bind to specified addresses.");
    return false;
}

static bool apply_oom_score(struct server *server, const struct config *config, struct buf *error_out) {
    if (oom_score_apply(&server->oom_score, config, &server->logger))
        return true;
    BUF_PUT_LIT(error_out, "Failed to apply new oom_score_adj configuration, check server logs.");
    return false;
}

static bool apply_title(struct server *server, const struct config *config, struct buf *error_out) {
    if (process_title_show(&server->title, config))
        return true;
    BUF_PUT_LIT(error_out, "template format is invalid or contains unknown variables");
    return false;
}

static bool apply_shutdown(struct server *server, const struct config *config, struct buf *error_out) {
    (void)error_out;
    atomic_store(&server->shutdown->on_sigint, config_process(config)->shutdown_on_sigint);
    atomic_store(&server->shutdown->on_sigterm, config_process(config)->shutdown_on_sigterm);
    return true;
}

static bool apply_requirepass(struct server *server, const struct config *config, struct buf *error_out) {
    (void)config;
    (void)error_out;
    acl_update_password(server);
    return true;
}

static bool apply_appendonly(struct server *server, const struct config *config, struct buf *error_out) {
    (void)config;
    (void)error_out;
    aof_toggle_apply(server->shards[0]);
    return true;
}

/* Directives not listed here need no action. */
static const struct {
    unsigned id;
    live_config_fn *apply;
} settings_table[] = {
    {CONFIG_loglevel, apply_logging},
    {CONFIG_log_format, apply_logging},
    {CONFIG_log_timestamp_format, apply_logging},
    {CONFIG_hide_user_data_from_log, apply_logging},
    {CONFIG_visiting, apply_visiting},
    {CONFIG_maxclients, apply_maxclients},
    {CONFIG_dir, apply_dir},
    {CONFIG_crash_log_enabled, apply_crash_log},
    {CONFIG_oom_score_adj, apply_oom_score},
    {CONFIG_oom_score_adj_values, apply_oom_score},
    {CONFIG_shutdown_on_sigint, apply_shutdown},
    {CONFIG_shutdown_on_sigterm, apply_shutdown},
    {CONFIG_proc_title_template, apply_title},
    {CONFIG_port, apply_port},
    {CONFIG_tls_port, apply_port},
    {CONFIG_tls_cluster, apply_tls_cluster},
    {CONFIG_cluster_bus_port_protected_mode, apply_bus_protection},
    {CONFIG_bind, apply_bind},
    {CONFIG_requirepass, apply_requirepass},
    {CONFIG_appendonly, apply_appendonly},
};

bool live_config_apply(void *server, const struct config *config, unsigned id, struct buf *error_out) {
    if ((config_flags(id) & CONFIG_TLS) &&
        !tls_context_prepare(((struct server *)server)->tls, config, error_out))
        return false;
    for (size_t i = 0; i < COUNT_OF(settings_table); i++)
        if (settings_table[i].id == id)
            return settings_table[i].apply(server, config, error_out);
    return true;
}

bool live_config_needs_thread(unsigned id) {
    return id == CONFIG_port || id == CONFIG_bind || id == CONFIG_tls_port || id == CONFIG_tls_cluster;
}

void live_config_finish(struct server *server, bool is_accepted) {
    tls_context_finish(server->tls, is_accepted);
}
