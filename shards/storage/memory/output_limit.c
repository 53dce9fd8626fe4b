/* output_limit.c: closes clients whose unsent output exceeds a limit.
 *
 * A connection is checked when new output takes it above the smallest of all limits (net/conn_write.c), and by the cron
 * while its soft limit timer runs. The common case therefore costs one comparison per connection and event loop
 * iteration.
 *
 * Replies that other shards have built are not in the connection's buffers yet. Large ones are counted in
 * shard_conn.undelivered as soon as they exist, so that a pipeline cannot pile them up beyond the limit. */
#include "shards/storage/memory/output_limit.h"

#include "core/base/buf_ref_range.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/clients.h"
#include "net/conn_describe.h"
#include "net/conn_user.h"
#include "shards/request/inflight/fanout_clock.h"
#include "shards/request/stats/monitor.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/request/waiting/reply_limit.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/storage/memory/client_eviction.h"

bool output_limit_is_over(const struct config_output_limit *limit, size_t bytes, int64_t now_ms,
                          int64_t *soft_since_ms) {
    if (limit->hard_bytes && bytes >= limit->hard_bytes)
        return true;
    if (limit->soft_bytes == 0 || bytes < limit->soft_bytes) {
        *soft_since_ms = 0;
        return false;
    }
    if (*soft_since_ms == 0)
        *soft_since_ms = now_ms;
    return now_ms - *soft_since_ms > limit->soft_seconds * MS_PER_S;
}

size_t output_limit_check_bytes(const struct config *config, bool requires_auth) {
    uint64_t least = SIZE_MAX;
    if (requires_auth)
        least = OUTPUT_LIMIT_UNAUTH_BYTES;
    for (int i = 0; i < CONFIG_CLASS_COUNT; i++) {
        const struct config_output_limit *limit = &config_clients(config)->client_output_buffer_limit.of[i];
        if (limit->hard_bytes)
            least = MIN_OF(least, limit->hard_bytes - 1);
        if (limit->soft_bytes)
            least = MIN_OF(least, limit->soft_bytes - 1);
    }
    return (size_t)least;
}

void output_limit_check(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    const struct config *config = shard->engine.config;
    size_t bytes = conn_output_bytes(conn);
    cold_budget_note_reply(shard, conn);
    /* Replicas and internal connections are exempt here. A replica's unsent stream is in the backlog, where
     * repl_primary.c applies the limit. The stream of a slot migration is in the backlog too, and its internal
     * connections get one piece at a time. */
    if (bytes <= OUTPUT_LIMIT_EXEMPT_BYTES || conn->is_internal ||
        (conn->client_class == CONFIG_CLASS_REPLICA && conn->reply_mode == CONN_REPLY_OFF))
        bytes = 0;
    bool is_over_unauth_limit =
        !conn->is_authenticated && !conn->login.has_logged_out && bytes > OUTPUT_LIMIT_UNAUTH_BYTES;
    if (!is_over_unauth_limit &&
        !output_limit_is_over(&config_clients(config)->client_output_buffer_limit.of[conn->client_class],
                              bytes, conn->host->now_ms, &conn->soft_limit_since_ms))
        return;
    struct buf line;
    buf_init(&line);
    conn_describe_for_log(conn, shard->engine.config, &line);
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "Client %.*s closed for overcoming of output buffer limits. If it cannot read faster or ask "
               "for less, raise client-output-buffer-limit for its class.",
               (int)line.len, line.ptr);
    buf_deinit(&line);
    shard->engine.counters[COUNTER_output_limit_closes]++;
    conn_close(conn, CONN_CLOSED_BY_LIMIT);
}

/* maxmemory-clients in bytes, or SIZE_MAX if it does not apply to the connection. A limit that nobody has set leaves
 * room for the largest reply with cold values, so it closes a client only at one above both maxmemory and 128 MiB. */
static size_t output_limit_of_all_clients(const struct shard *shard, const struct conn *conn) {
    size_t bytes = shard->client_eviction->limit_bytes;
    if (UNLIKELY(shard->client_eviction->is_implied) && cold_budget_paces(shard, conn))
        bytes = 2 * cold_budget_command_bytes_max(shard);
    return bytes == 0 || conn->options.is_no_evict ? SIZE_MAX : bytes;
}

/* The lower of the class's hard limit and `clients_bytes`. */
static size_t output_limit_lower(const struct shard *shard, enum config_client_class client_class,
                                 size_t clients_bytes) {
    uint64_t hard_bytes =
        config_clients(shard->engine.config)->client_output_buffer_limit.of[client_class].hard_bytes;
    return hard_bytes == 0 ? clients_bytes : MIN_OF(hard_bytes, clients_bytes);
}

/* The output size at which the hard limit or maxmemory-clients closes a normal client, or SIZE_MAX. */
static size_t output_limit_of_normal_clients(const struct shard *shard) {
    size_t bytes = shard->client_eviction->limit_bytes;
    return output_limit_lower(shard, CONFIG_CLASS_NORMAL, bytes != 0 ? bytes : SIZE_MAX);
}

/* The output size at which the hard limit or maxmemory-clients closes the connection, or SIZE_MAX. */
static size_t output_limit_hard_bytes(const struct shard *shard, const struct conn *conn) {
    if (conn == NULL || conn->is_primary)
        return SIZE_MAX;
    return output_limit_lower(shard, conn->client_class, output_limit_of_all_clients(shard, conn));
}

size_t output_limit_of_current(const struct resp_client *client) {
    const struct shard *shard = CONTAINER_OF(client, const struct shard, reply_client);
    return output_limit_hard_bytes(shard, shard->run->request->to.conn);
}

size_t output_limit_counted_bytes(struct buf_span reply, bool is_part) {
    size_t bytes = buf_span_size(reply);
    if (UNLIKELY(bytes >= BLOB_SHARE_MIN_BYTES) && is_part)
        bytes -= fanout_clock_trailer_bytes(reply.text);
    return bytes < BLOB_SHARE_MIN_BYTES ? 0 : bytes;
}

bool output_limit_is_exceeded(const struct shard *shard, const struct conn *conn) {
    uint64_t hard_bytes =
        config_clients(shard->engine.config)->client_output_buffer_limit.of[conn->client_class].hard_bytes;
    size_t bytes = conn_output_bytes(conn);
    return hard_bytes != 0 && bytes > OUTPUT_LIMIT_EXEMPT_BYTES && bytes >= hard_bytes;
}

/* Adds a reply of this size to the connection's output. True if that reaches the hard client-output-buffer-limit. */
static bool output_limit_add_size(const struct shard *shard, struct conn *conn, size_t bytes) {
    bytes += atomic_fetch_add_explicit(&shard_conn_of(conn)->undelivered.bytes, bytes, memory_order_relaxed);
    bytes += conn->host == &shard->host ? conn_queued_bytes(conn) : 0;
    return bytes > OUTPUT_LIMIT_EXEMPT_BYTES &&
           bytes >= output_limit_lower(shard, conn->client_class, SIZE_MAX);
}

/* Adds the memory of a reply of size `bytes` to that of the connection's output. True if that reaches
 * maxmemory-clients. */
static bool output_limit_add_charge(const struct shard *shard, struct conn *conn, struct buf_span reply,
                                    size_t bytes) {
    size_t limit = output_limit_of_all_clients(shard, conn);
    if (limit == SIZE_MAX)
        return false;
    size_t charge = reply.text.len;
    for (struct buf_ref_range r = buf_ref_range_of(reply); r.first != r.end; r.first++)
        charge += r.first->blob != NULL ? blob_charged_bytes(r.first->blob) : r.first->data.len;
    charge = MIN_OF(charge, bytes);
    if (charge < BLOB_SHARE_MIN_BYTES)
        return false;
    charge += atomic_fetch_add_explicit(&shard_conn_of(conn)->undelivered.charged_bytes, charge,
                                        memory_order_relaxed);
    return charge + (conn->host == &shard->host ? conn_queued_charge(conn) : 0) >= limit;
}

size_t output_limit_count_reply(const struct shard *shard, struct conn *conn, struct buf *reply, size_t begin,
                                bool is_part) {
    size_t bytes = reply->len == begin ? 0 : output_limit_counted_bytes(buf_span_from(reply, begin), is_part);
    if (LIKELY(bytes == 0))
        return 0;
    bool is_over = output_limit_add_size(shard, conn, bytes) ||
                   output_limit_add_charge(shard, conn, buf_span_from(reply, begin), bytes);
    if (!is_over || conn->is_primary)
        return bytes;
    if (is_part) /* the gap must count as much as the reply did */
        buf_truncate(reply, reply->len - fanout_clock_trailer_bytes(buf_span_from(reply, begin).text));
    buf_replace_with_gap(reply, begin, 0);
    return bytes;
}

void output_limit_configure(struct shard *shard) {
    shard->host.output_check_bytes =
        MIN_OF(output_limit_check_bytes(shard->engine.config, !conn_user_is_open(shard->host.users)),
               cold_budget_output_bytes_min(shard));
    shard->reply_limit->in_flight_bytes =
        MIN_OF((size_t)REPLY_IN_FLIGHT_BYTES, cold_budget_share_bytes_max(shard));
    shard->monitor->limit_bytes = output_limit_of_normal_clients(shard);
}
