/* live_config.c: acts on directives that have changed.
 *
 * Most directives need no action, because the code reads them from its shard's copy of the configuration at each use.
 * There are two kinds of exception:
 *
 *   - A value that a shard caches in another form, such as the limits of the parser. live_config_install recomputes all
 *     of these, on each shard.
 *   - A value that needs a process-wide action, which may fail, such as listening on a new port. live_config_apply
 *     takes that action on shard 0, before the shards get the new configuration.
 *
 * This file handles the directives of the runtime and the process. A feature handles its own, in its row of
 * shards/runtime/features.def. */
#include "shards/server/admin/live_config.h"

#include "core/config/config_id.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/os/process.h"
#include "shards/runtime/server.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

enum {
    LIVE_CONFIG_INLINE_MAX = 64 * 1024,
};

void live_config_install(struct shard *shard, const struct config *config) {
    engine_set_config(&shard->engine, config);
    shard->host.query_max_bytes = (size_t)config_clients(config)->client_query_buffer_limit;
    shard->host.limits = (struct resp_limits){
        .bulk_max_bytes = (int64_t)config_clients(config)->proto_max_bulk_len,
        .args_max = INT32_MAX,
        .inline_max_bytes = LIVE_CONFIG_INLINE_MAX,
        .query_max_bytes = (size_t)config_clients(config)->client_query_buffer_limit,
    };
    struct feature_args args = {.server = shard->server, .shard = shard};
    shard->server->hooks->run_features(FEATURE_CONFIGURE_SHARD, args);
    if (shard->index == 0)
        shard->server->hooks->run_features(FEATURE_CONFIGURE_SERVER, args);
}

/* ---- directives that act on the process ---- */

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
    int64_t fitting = process_make_room_for_clients(config, server->shard_count);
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
    {CONFIG_oom_score_adj, apply_oom_score},
    {CONFIG_oom_score_adj_values, apply_oom_score},
    {CONFIG_proc_title_template, apply_title},
};

bool live_config_apply(void *owner, const struct config *config, unsigned id, struct buf *error_out) {
    struct server *server = owner;
    dcheck(config == server->config);
    struct feature_args args = {server, server->shards[0], id, error_out};
    if (!server->hooks->run_features(FEATURE_VALIDATE, args) ||
        !server->hooks->run_features(FEATURE_APPLY, args))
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
    struct feature_args args = {.server = server, .shard = server->shards[0]};
    server->hooks->run_features(is_accepted ? FEATURE_ACCEPT : FEATURE_REJECT, args);
}
