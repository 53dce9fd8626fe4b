/* protocol_abuse.c: rate-limits the warnings that unauthenticated clients can trigger: one a minute for attacks, one
 * in ten seconds for accept errors. Query buffers are never logged, because they may hold secrets. */
#include "shards/frontend/clients/protocol_abuse.h"

#include "net/conn_describe.h"
#include "net/listener.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"

enum { PROTOCOL_ABUSE_ATTACK_PAUSE_MS = 60000, PROTOCOL_ABUSE_ACCEPT_PAUSE_MS = 10000 };

void protocol_abuse_report(struct conn *conn, enum conn_error what, const char *detail) {
    struct shard *shard = conn->host->ctx;
    struct buf line;
    buf_init(&line);
    conn_describe_for_log(conn, shard->engine.config, &line);
    switch (what) {
    case CONN_ERROR_PROTOCOL:
        stats_record_rejected(shard, NULL, BYTES_LIT("ERR Protocol error"));
        logger_log(&shard->server->logger, LOGLEVEL_VERBOSE, "Protocol error (%s) from client: %.*s", detail,
                   (int)line.len, line.ptr);
        break;
    case CONN_ERROR_QUERY_LIMIT:
        shard->engine.counters[COUNTER_query_limit_closes]++;
        logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                   "Closing client that reached max query buffer length: %.*s. If it cannot send smaller "
                   "commands and transactions, raise client-query-buffer-limit.",
                   (int)line.len, line.ptr);
        break;
    }
    buf_deinit(&line);
}

/* Returns true at most once per `pause_ms`, across all threads. */
static bool protocol_abuse_may_log(atomic_int_fast64_t *last_ms, int64_t now_ms, int64_t pause_ms) {
    int_fast64_t last = atomic_load_explicit(last_ms, memory_order_relaxed);
    if (last != 0 && now_ms - last < pause_ms)
        return false;
    return atomic_compare_exchange_strong_explicit(last_ms, &last, now_ms, memory_order_relaxed,
                                                   memory_order_relaxed);
}

bool protocol_abuse_is_http_word(struct bytes word) {
    return bytes_is_word(word, "post") || bytes_is_word(word, "host:");
}

bool protocol_abuse_is_http(struct conn *conn, struct bytes word) {
    if (!protocol_abuse_is_http_word(word))
        return false;
    struct shard *shard = conn->host->ctx;
    if (protocol_abuse_may_log(&shard->server->abuse->attack_logged_ms, conn->host->now_ms,
                               PROTOCOL_ABUSE_ATTACK_PAUSE_MS))
        logger_log(
            &shard->server->logger, LOGLEVEL_WARNING,
            "Possible SECURITY ATTACK detected. It looks like somebody is sending POST or Host: commands to "
            "Redis. This is likely due to an attacker attempting to use Cross Protocol Scripting to "
            "compromise "
            "your Redis instance. Connection from %s aborted.",
            conn->addr);
    conn_close(conn, CONN_CLOSED_BY_PROTOCOL);
    return true;
}

void protocol_abuse_accept_failed(struct io_listener *listener, int errno_value) {
    struct shard *shard = CONTAINER_OF(listener, struct listener, io)->ctx;
    if (protocol_abuse_may_log(&shard->server->abuse->accept_fault_logged_ms, shard->host.now_ms,
                               PROTOCOL_ABUSE_ACCEPT_PAUSE_MS))
        logger_log(&shard->server->logger, LOGLEVEL_WARNING, "Accepting client connection: %s",
                   strerror(errno_value));
}
