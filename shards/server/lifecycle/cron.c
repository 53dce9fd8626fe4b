/* cron.c: a shard's periodic work, each item with its own budget.
 *
 * Active expiration runs in slices. While expired keys remain, the next slice does not wait for a tick but is timed
 * to use a quarter of the CPU; otherwise a cache could gain keys faster than it loses them. Databases with nothing
 * due are not visited.
 *
 * Each tick checks only part of the client list, so ten thousand connections cause no latency spike. A client is
 * checked about once a second for its timeout and for unused buffers. */
#include "shards/server/lifecycle/cron.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/tls.h"
#include "net/tls_context.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/cluster/sentinel/sentinel_host.h"
#include "shards/execute/txn/txn_retry.h"
#include "shards/frontend/clients/accept.h"
#include "shards/frontend/clients/conn_move.h"
#include "shards/pubsub/notify.h"
#include "shards/pubsub/notify_pace.h"
#include "shards/pubsub/tracking.h"
#include "shards/replication/history/repl_counters.h"
#include "shards/replication/role/replication.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"
#include "shards/search/query/search_shared.h"
#include "shards/server/lifecycle/features.h"
#include "shards/server/process/shutdown.h"
#include "shards/storage/memory/active_expire.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_counters.h"
#include "shards/storage/memory/output_limit.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_epoch.h"
#include "shards/storage/persistence/aof_listing.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/aof_toggle.h"
#include "shards/storage/persistence/dir_watch.h"
#include "shards/storage/persistence/disk_stall.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/script_store/function_store.h"
#include "shards/storage/script_store/script_store.h"

enum {
    CRON_SLICE_NS = 500 * NS_PER_US,      /* a slice of expiry is this times active-expire-effort */
    CRON_PACED_SLICE_NS = 25 * NS_PER_US, /* while a subscriber lags (notify_pace.h) */
    CRON_PAUSE_NS = 3 * CRON_SLICE_NS,    /* between two slices while expired keys remain */
    CRON_CLIENTS_MIN = 50, /* clients checked per tick; more if needed to check all in a second */
    CRON_CLIENTS_MAX = 1000,
    CRON_QUIET_MS = 2000, /* idle time before a client's buffers are freed */
};

static uint64_t cron_count_expired(const struct shard *shard) {
    return shard->engine.counters[COUNTER_expired_keys_active] +
           shard->engine.counters[COUNTER_expired_subkeys_active];
}

void cron_remove_keys(struct shard *shard) {
    shard->next_removal_ns = shard->next_tick_ns;
    if (shard->is_cron_paused || gate_check(shard, GATE_FOR_EXPIRY, CMD_WRITE, NULL) != GATE_RUN)
        return;
    int64_t begun_ns = io_fresh_ns(shard->io);
    uint64_t expired_before = cron_count_expired(shard);
    bool is_paced = notify_pace_begin_cycle(shard);
    int64_t slice_ns =
        is_paced ? CRON_PACED_SLICE_NS
                 : (int64_t)CRON_SLICE_NS * config_memory(shard->engine.config)->active_expire_effort;
    struct task_slice slice = task_slice_until(shard, begun_ns + slice_ns);
    notify_begin_batch(shard);
    bool is_behind =
        !shard->engine.is_active_expiry_off && active_expire_cycle(shard, begun_ns, &slice.budget);
    notify_end_batch(shard);
    notify_pace_end_cycle(shard, is_behind);
    int64_t pause_ns = is_paced ? notify_pace_pause_ns(shard, cron_count_expired(shard) - expired_before) : 0;
    int64_t again_ns = io_fresh_ns(shard->io) + MAX_OF(pause_ns, CRON_PAUSE_NS);
    if (is_behind && again_ns < shard->next_tick_ns)
        shard->next_removal_ns = again_ns;
}

static bool cron_client_is_idle(const struct shard *shard, const struct conn *conn) {
    int64_t limit_ms = (int64_t)config_network(shard->engine.config)->timeout * MS_PER_S;
    return limit_ms != 0 && !conn->is_monitor && !conn->is_internal &&
           conn->client_class == CONFIG_CLASS_NORMAL && !conn->is_blocked && conn->in_flight == 0 &&
           !link_is_linked(&conn->output_link) && shard->host.now_ms - conn->activity.last_ms > limit_ms;
}

static void cron_client(struct shard *shard, struct conn *conn) {
    if (conn->close_asap)
        return;
    if (conn->stream.unsent_bytes !=
        shard_conn_of(conn)->last_unsent_bytes) { /* it is reading a large reply */
        shard_conn_of(conn)->last_unsent_bytes = conn->stream.unsent_bytes;
        conn->activity.last_ms = shard->host.now_ms;
    }
    if (io_stream_awaits_handshake(&conn->stream) &&
        shard->host.now_ms - conn->activity.created_ms >
            (int64_t)config_tls(shard->engine.config)->tls_handshake_timeout * MS_PER_S) {
        logger_log(&shard->server->logger, LOGLEVEL_VERBOSE, "TLS handshake with %s timed out", conn->addr);
        conn_close(conn, CONN_CLOSED_BY_TIMEOUT);
        return;
    }
    if (accept_awaits_node(conn)) {
        accept_dismiss_if_late(shard, conn);
        return;
    }
    if (cron_client_is_idle(shard, conn)) {
        logger_log(&shard->server->logger, LOGLEVEL_VERBOSE, "Closing idle client");
        conn_close(conn, CONN_CLOSED_BY_TIMEOUT);
        return;
    }
    if (shard->host.now_ms - conn->activity.last_ms >= CRON_QUIET_MS && !shard->is_trimming_off)
        conn_trim(conn);
    if (conn->soft_limit_since_ms)
        output_limit_check(conn);
    conn_move_consider(shard, conn);
}

/* Checks the clients at the front of the list, and moves them to its end. */
static void cron_clients(struct shard *shard, int hz) {
    uint64_t count = CLAMP(shard->conn_count / (uint64_t)hz + 1, CRON_CLIENTS_MIN, CRON_CLIENTS_MAX);
    for (uint64_t i = 0; i < count && i < shard->conn_count; i++) {
        struct conn *conn = LINK_POP(struct conn, &shard->conns, all_link);
        link_push_back(&shard->conns, &conn->all_link);
        cron_client(shard, conn);
        stats_sample_client(shard, conn);
        if (shard->host.on_memory_change != NULL) /* an unread reply may now keep a deleted value alive */
            shard->host.on_memory_change(conn);
    }
}

/* Resumes the connections that wait for buffer space or for an index, if their commands are now to get an error
 * instead. */
static void cron_stalled(struct shard *shard) {
    if (busy_is_any(shard->server) || disk_stall_is_any(shard->server))
        conn_suspend_end(shard, SUSPEND_WRITE_BUFFER);
    if (busy_is_any(shard->server))
        conn_suspend_end(shard, SUSPEND_WRITER_HOLD);
}

/* Tells eviction how much of the replication backlog counts as used memory. The backlog shares its blocks with the
 * streams of replicas, so they are allocated uncounted. As in Redis, it counts up to its configured size. What it holds
 * beyond that for lagging replicas does not count, because evictions would add to it. */
static void cron_sample_memory(struct shard *shard) {
    if (shard->index != 0)
        return;
    struct replication_info replication = replication_info(shard->server);
    shard->eviction->backlog_bytes = (int64_t)(replication.backlog_bytes - replication.lagging_bytes);
}

static void cron_sample_server(struct shard *shard) {
    const uint64_t *counters = server_counters(shard->server);
    struct stats_server_sample now = {counters[COUNTER_repl_input_bytes], counters[COUNTER_repl_output_bytes],
                                      !eviction_fits(shard, 0)};
    stats_tick_server(shard, &now);
}

void cron_run(struct shard *shard) {
    int hz = config_process(shard->engine.config)->hz > 0 ? config_process(shard->engine.config)->hz : 10;
    int64_t period_ns = NS_PER_S / hz;
    if (shard->server->sentinel)
        period_ns = sentinel_host_tick(shard->server->sentinel);
    shard->next_tick_ns = io_now_ns(shard->io) + period_ns;
    bool is_loading = gate_is_loading(shard->server);
    cron_remove_keys(shard);
    conn_move_tick(shard);
    if (!shard->is_cron_paused) {
        cron_clients(shard, hz);
        tracking_enforce_limit(shard);
    }
    cron_stalled(shard);
    aof_fail_held_replies(shard);
    replication_tick(shard);
    txn_retry_tick(shard);
    if (!is_loading)
        linked_keys_tick(shard);
    features_tick(shard);
    cron_sample_memory(shard);
    stats_tick(shard);
    if (shard->index == 0)
        cron_sample_server(shard);
    atomic_store_explicit(&shard->published_dirty, shard->engine.stats.dirty, memory_order_relaxed);
    atomic_store_explicit(&shard->aof_status->file_bytes, aof_sizes(shard).file_bytes, memory_order_relaxed);
    aof_toggle_tick(shard);
    aof_epoch_check_lag(shard);
    if (shard->index != 0 || is_loading)
        return;
    aof_epoch_tick(shard);
    disk_stall_tick(shard->server, shard->server->rewrite->run != NULL);
    tls_context_tick(shard->server->tls, shard->server->config, io_now_ns(shard->io) / NS_PER_MS);
    shutdown_tick(shard);
    rdb_save_tick(shard);
    aof_rewrite_tick(shard);
    aof_listing_tick(shard);
    if (dir_watch_tick(shard) && shard->server->gossip)
        gossip_host_request_save(shard->server);
}
