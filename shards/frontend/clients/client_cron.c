/* client_cron.c: closes idle clients and frees their unused buffers.
 *
 * Each tick checks only part of the client list, so ten thousand connections cause no latency spike. A client is
 * checked about once a second for its timeout and for unused buffers. */
#include "shards/frontend/clients/client_cron.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/network.h"
#include "core/config/sections/tls.h"
#include "shards/frontend/clients/accept.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/output_limit.h"
#include "shards/storage/persistence/disk_stall.h"

enum {
    CRON_CLIENTS_MIN = 50, /* clients checked per tick; more if needed to check all in a second */
    CRON_CLIENTS_MAX = 1000,
    CRON_QUIET_MS = 2000, /* idle time before a client's buffers are freed */
};

static bool cron_client_is_idle(const struct shard *shard, const struct conn *conn) {
    int64_t limit_ms = (int64_t)config_network(shard->engine.config)->timeout * MS_PER_S;
    bool waits_for_server = (conn->is_blocked || conn->in_flight != 0) &&
                            (conn->blocked_client != NULL || !cold_budget_is_late(conn));
    return limit_ms != 0 && !conn->is_monitor && !conn->is_internal &&
           conn->client_class == CONFIG_CLASS_NORMAL && !waits_for_server &&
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
}

/* The milliseconds until a client that has just been checked, and stays silent, needs another check. */
static int64_t cron_client_due_ms(const struct shard *shard, struct conn *conn) {
    if (conn->soft_limit_since_ms != 0 || conn->stream.unsent_bytes != 0 || accept_awaits_node(conn) ||
        io_stream_awaits_handshake(&conn->stream))
        return DUE_NOW;
    int64_t idle_ms = shard->host.now_ms - conn->activity.last_ms;
    int64_t limit_ms = (int64_t)config_network(shard->engine.config)->timeout * MS_PER_S;
    int64_t due_ms = limit_ms != 0 && idle_ms <= limit_ms ? limit_ms + 1 - idle_ms : DUE_NEVER;
    return idle_ms < CRON_QUIET_MS ? MIN_OF(CRON_QUIET_MS - idle_ms, due_ms) : due_ms;
}

/* Checks the clients at the front of the list, and moves them to its end. */
static void cron_clients(struct shard *shard) {
    struct client_cron *cron = shard->client_cron;
    int64_t now_ms = shard->host.now_ms;
    uint64_t elapsed_ms = (uint64_t)CLAMP(now_ms - cron->tick_ms, 0, MS_PER_S);
    uint64_t count = CLAMP(shard->conn_count * elapsed_ms / MS_PER_S + 1, CRON_CLIENTS_MIN, CRON_CLIENTS_MAX);
    if (cron->unchecked == 0 || shard_activity(shard) != cron->activity + SHARD_TICK_ACTIVITY)
        *cron = (struct client_cron){.unchecked = shard->conn_count, .next_ms = INT64_MAX};
    cron->activity = shard_activity(shard);
    cron->tick_ms = now_ms;
    cron->unchecked -= MIN_OF(count, cron->unchecked);
    for (uint64_t i = 0; i < count && i < shard->conn_count; i++) {
        struct conn *conn = LINK_POP(struct conn, &shard->conns, all_link);
        link_push_back(&shard->conns, &conn->all_link);
        cron_client(shard, conn);
        int64_t due_ms = cron_client_due_ms(shard, conn);
        if (due_ms != DUE_NEVER)
            cron->next_ms = MIN_OF(now_ms + due_ms, cron->next_ms);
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

void client_cron_run(struct shard *shard) {
    if (!shard->is_cron_paused)
        cron_clients(shard);
    cron_stalled(shard);
}

int64_t client_cron_due_ms(const struct shard *shard) {
    const struct client_cron *cron = shard->client_cron;
    if (shard->conn_count == 0)
        return DUE_NEVER;
    for (enum suspend_reason reason = 0; reason < SUSPEND_REASON_COUNT; reason++)
        if (conn_suspend_has_any(shard, reason))
            return DUE_NOW;
    return cron->unchecked != 0 ? DUE_NOW : cron->next_ms - shard->host.now_ms;
}
