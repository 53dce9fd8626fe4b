/* conn_memory.c: measures a connection's memory and keeps its part of used_memory current.
 *
 * Memory that a client holds counts towards maxmemory; traffic that only passes through must not evict keys. So the
 * allocator counts only a connection's state, and this file adds the buffers that the client holds.
 *
 *   I1  host->conn_bytes is the sum of counted.total_bytes over the host's connections.
 *   I2  Freed input and large output buffers stop counting at the end of the read or send that freed them.
 *   I3  Input counts at once, except read-ahead under backpressure. That is bounded, and Redis would leave it in the
 *       socket.
 *   I4  Output counts once the periodic walk finds it: most replies are gone within an event loop iteration.
 *   I5  A referenced blob counts once: for its entry, or else in equal shares for the replies that keep it alive.
 *
 * Encrypted data that waits to be read or sent counts towards maxmemory-clients. As in Redis, the state of a TLS
 * session does not, so an idle client is not evicted for it. */
#include "net/conn.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

static size_t conn_input_memory(const struct conn *conn) {
    return conn->input.query.cap + conn_large_arg_bytes(conn);
}

/* The size of the output. A reference to a blob counts as much as a copy would. */
static size_t conn_output_memory(const struct conn *conn) {
    return conn_output_bytes(conn) + (conn->out.cap - conn->out.len) + conn->sending.cap +
           conn->order.cap * sizeof(struct reply_entry);
}

static uint64_t conn_produced_bytes(const struct conn *conn) {
    return conn->activity.net_out_bytes + conn_queued_bytes(conn);
}

/* Returns and records the memory that the queued output keeps alive, with shared blobs counted as I5 says. Takes time
 * linear in the number of references. */
static size_t conn_measure_queue(struct conn *conn) {
    conn->counted.measured_at_bytes = conn_produced_bytes(conn);
    conn->counted.queue_charge_bytes = out_queue_charged_bytes(&conn->waiting) + conn->out.len +
                                       buf_charged_bytes(&conn->out) +
                                       reply_order_charged_bytes(&conn->order);
    return conn->counted.queue_charge_bytes;
}

/* New output counts in full until there is enough of it to pay for another measurement. */
size_t conn_queued_charge(struct conn *conn) {
    enum { GROWTH_DIVISOR = 16 };
    size_t bytes = conn_queued_bytes(conn), charge = conn->counted.queue_charge_bytes;
    if (LIKELY(bytes < BLOB_SHARE_MIN_BYTES) || conn->waiting.has_gap ||
        buf_span_has_gap(buf_span_all(&conn->out)))
        return bytes;
    uint64_t added = conn_produced_bytes(conn) - conn->counted.measured_at_bytes;
    charge =
        added < BLOB_SHARE_MIN_BYTES + charge / GROWTH_DIVISOR ? charge + added : conn_measure_queue(conn);
    return MIN_OF(bytes, charge);
}

static size_t conn_text_memory(const char *text) {
    return text ? mem_usable(text) : 0;
}

static size_t conn_state_memory(const struct conn *conn) {
    return sizeof *conn + conn->host->extra_bytes + resp_parser_memory(&conn->input.parser) +
           conn->multi_bytes + conn->feature_bytes + conn_text_memory(conn->labels.name) +
           conn_text_memory(conn->labels.lib_name) + conn_text_memory(conn->labels.lib_ver) +
           (conn->stream.tls ? io_stream_tls_bytes(&conn->stream) : 0);
}

size_t conn_memory(const struct conn *conn) {
    return conn_state_memory(conn) + conn_input_memory(conn) + conn_output_memory(conn);
}

size_t conn_charged_memory(struct conn *conn) {
    return conn_memory(conn) - conn_queued_bytes(conn) + conn_queued_charge(conn);
}

void conn_recount(struct conn *conn) {
    struct conn_counted *counted = &conn->counted;
    bool is_read_ahead = conn->is_blocked && conn->blocked_client == NULL;
    if (!is_read_ahead || conn_input_memory(conn) < counted->query_bytes) /* I3 */
        counted->query_bytes = conn_input_memory(conn);
    counted->output_bytes = MIN_OF(conn_output_memory(conn), counted->output_bytes); /* I4 */
    size_t total_bytes = conn_state_memory(conn) + counted->query_bytes + counted->output_bytes;
    size_t held_bytes = conn->multi_bytes + counted->query_bytes + counted->output_bytes;
    if (mem_adjust_count((int64_t)held_bytes - (int64_t)counted->held_bytes))
        counted->held_bytes = held_bytes;
    conn->host->conn_bytes = conn->host->conn_bytes - counted->total_bytes + total_bytes; /* I1 */
    counted->total_bytes = total_bytes;
    counted->has_input = counted->query_bytes != 0 || conn->multi_bytes != 0;
}

void conn_recount_all(struct conn *conn) {
    conn->counted.output_bytes = conn_measure_queue(conn) + (conn->out.cap - conn->out.len) +
                                 conn->sending.cap + conn->stream.unsent_bytes;
    conn_recount(conn);
}
