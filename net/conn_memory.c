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
 *   I5  A referenced blob counts once: for its entry, or else in equal shares for the replies that keep it alive. */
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

/* The memory that the output keeps alive, with shared blobs counted as I5 says. Takes time linear in the number of
 * references. */
static size_t conn_output_charge(const struct conn *conn) {
    return out_queue_charged_bytes(&conn->waiting) + conn->out.cap + buf_charged_bytes(&conn->out) +
           conn->sending.cap + reply_order_charged_bytes(&conn->order) + conn->stream.unsent_bytes;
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
    conn->counted.output_bytes = conn_output_charge(conn);
    conn_recount(conn);
}
