/* conn.c: connection lifecycle.
 *
 * After conn_close, the socket's on_closed and the last conn_release can come in either order; each calls
 * conn_check_gone.
 *   I1  on_gone is called exactly once, when the socket is gone and in_flight == 0.
 *   I2  After conn_close, on_commands is not called and replies are dropped.
 *   I3  The peer's FIN or reset closes the connection only after every complete command received has run and, unless
 *       the socket is broken, every reply is sent. As in Redis, a command that blocks (BLPOP, WAIT) or is postponed is
 *       cancelled instead, together with the input after it. */
#include "net/conn.h"

#include "core/base/mem.h"
#include "core/io/io_sender.h"
#include "net/conn_name.h"
#include "net/conn_read.h"
#include "net/fieldsets.h"
#include "net/tls_context.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* The text that CLIENT LIST shows for a socket address. */
static void conn_address_text(const struct sockaddr_storage *address, char *text, size_t size) {
    char host[INET6_ADDRSTRLEN] = "?";
    if (address->ss_family == AF_INET) {
        const struct sockaddr_in *in = (const struct sockaddr_in *)(const void *)address;
        inet_ntop(AF_INET, &in->sin_addr, host, sizeof host);
        snprintf(text, size, "%s:%u", host, ntohs(in->sin_port));
    } else if (address->ss_family == AF_INET6) {
        const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)(const void *)address;
        inet_ntop(AF_INET6, &in6->sin6_addr, host, sizeof host);
        snprintf(text, size, "[%s]:%u", host, ntohs(in6->sin6_port));
    } else if (address->ss_family == AF_UNIX) {
        const struct sockaddr_un *un = (const struct sockaddr_un *)(const void *)address;
        snprintf(text, size, "%.100s:0", un->sun_path);
    } else {
        snprintf(text, size, "?:0");
    }
}

static void conn_init_addresses(struct conn *conn, int fd) {
    struct sockaddr_storage address;
    socklen_t len = sizeof address;
    memset(&address, 0, sizeof address);
    if (getsockname(fd, (struct sockaddr *)&address, &len) != 0)
        address.ss_family = AF_UNSPEC;
    conn_address_text(&address, conn->laddr, sizeof conn->laddr);
    conn->is_unix = address.ss_family == AF_UNIX;
    if (conn->is_unix) {
        /* The client's end of a UNIX socket has no name; both ends show the server's path, as in Redis. */
        memcpy(conn->addr, conn->laddr, sizeof conn->addr);
        return;
    }
    /* getpeername fails once the peer has sent a reset, but its commands still run (I3). SO_PEERNAME needs the exact
     * length, which is that of the local address. */
    if (getpeername(fd, (struct sockaddr *)&address, &(socklen_t){sizeof address}) != 0 &&
        getsockopt(fd, SOL_SOCKET, SO_PEERNAME, &address, &len) != 0)
        address.ss_family = AF_UNSPEC;
    conn_address_text(&address, conn->addr, sizeof conn->addr);
}

void conn_find_ip_peer(int fd, char address_out[CONN_ADDR_MAX]) {
    struct sockaddr_storage address = {0};
    address_out[0] = '\0';
    if (getpeername(fd, (struct sockaddr *)&address, &(socklen_t){sizeof address}) == 0 &&
        address.ss_family != AF_UNIX)
        conn_address_text(&address, address_out, CONN_ADDR_MAX);
}

void conn_check_gone(struct conn *conn) {
    if (conn->socket_state == CONN_SOCKET_GONE && conn->in_flight == 0 && !conn->is_reading)
        conn->host->on_gone(conn); /* I1 */
}

/* True if the commands that wait in the input are cancelled once the peer has left (I3). */
static bool conn_may_cancel_input(const struct conn *conn) {
    if (conn->postponement == CONN_POSTPONED_IF_LAST)
        return conn->input.query.len - conn->input.query_start == conn->input.taken_bytes;
    return conn->postponement == CONN_POSTPONED;
}

bool conn_is_finished(const struct conn *conn) {
    bool is_input_done =
        conn_may_cancel_input(conn) ? conn->is_abandoned : conn->is_input_ended && !conn->is_blocked;
    return is_input_done && !conn->is_reading && reply_order_is_idle(&conn->order);
}

bool conn_try_leave(struct conn *conn) {
    if (conn->host->try_leave == NULL || conn->host->try_leave(conn))
        return true;
    if (!conn->close_after_reply)
        conn->close_reason = CONN_CLOSED_BY_PEER;
    conn->close_after_reply = conn->is_blocked = true;
    conn->postponement = CONN_NOT_POSTPONED;
    return false;
}

/* Called whenever the peer may have left or the last command may have finished (I3). */
void conn_check_end(struct conn *conn) {
    if (LIKELY(!conn_has_peer_left(conn)) || conn->is_reading || conn->close_asap)
        return;
    conn->is_abandoned = true;
    if (conn->host->on_abandoned)
        conn->host->on_abandoned(conn);
    if (conn_is_finished(conn) && conn_try_leave(conn) && conn_is_drained(conn) &&
        !io_stream_has_sent(&conn->stream))
        conn_close(conn, CONN_CLOSED_BY_PEER);
    else
        conn_schedule_flush(conn); /* the flush closes it */
}

static void conn_on_end(struct io_stream *stream, enum err why) {
    struct conn *conn = CONTAINER_OF(stream, struct conn, stream);
    (void)why;
    tls_context_report(conn->host->tls, stream, conn->addr);
    conn->is_input_ended = true;
    conn_check_end(conn);
}

static void conn_on_drained(struct io_stream *stream) {
    struct conn *conn = CONTAINER_OF(stream, struct conn, stream);
    if (conn->out.len || conn->waiting.count || conn->close_after_reply || conn->soft_limit_since_ms)
        conn_schedule_flush(conn);
    conn_recount(conn);
    conn_check_end(conn);
}

/* Records that the socket is closed, or now belongs to `sender`. May free the connection. */
static void conn_end_socket(struct conn *conn, struct io_sender *sender) {
    void (*on_sender)(void *, struct io_sender *) = conn->taker.on_sender;
    void *ctx = conn->taker.ctx;
    conn->taker.on_sender = NULL;
    conn->socket_state = CONN_SOCKET_GONE;
    conn_check_gone(conn);
    if (on_sender)
        on_sender(ctx, sender);
}

static void conn_on_closed(struct io_stream *stream) {
    conn_end_socket(CONTAINER_OF(stream, struct conn, stream), NULL);
}

static void conn_on_secured(struct io_stream *stream) {
    struct conn *conn = CONTAINER_OF(stream, struct conn, stream);
    if (conn->host->on_secured)
        conn->host->on_secured(conn);
}

static void conn_on_lookahead(struct io_stream *stream, struct bytes data) {
    const struct conn *conn = CONTAINER_OF(stream, struct conn, stream);
    prefetch_line(conn->out.ptr ? (const void *)conn->out.ptr : conn);
    if (conn->host->on_lookahead && conn->input.query.len == 0)
        conn->host->on_lookahead(conn, data);
}

static const struct io_stream_ops conn_stream_ops = {
    .on_data = conn_read_data,
    .on_lookahead = conn_on_lookahead,
    .on_end = conn_on_end,
    .on_drained = conn_on_drained,
    .on_closed = conn_on_closed,
    .on_secured = conn_on_secured,
};

struct conn *conn_new(struct conn_host *host, uint64_t id) {
    struct conn *conn = mem_zalloc(sizeof *conn + host->extra_bytes);
    conn->host = host;
    conn->id = id;
    conn->proto = 2;
    conn->reply_bytes_estimate = CONN_REPLY_INITIAL_ESTIMATE_BYTES;
    conn->activity.created_ms = conn->activity.last_ms = host->now_ms;
    conn->activity.last_command = "NULL";
    resp_parser_init(&conn->input.parser);
    buf_init(&conn->input.query);
    buf_init(&conn->input.deferred);
    buf_init(&conn->out);
    buf_init(&conn->sending);
    reply_order_init(&conn->order);
    return conn;
}

struct conn *conn_open(struct conn_host *host, int fd, uint64_t id) {
    struct conn *conn = conn_new(host, id);
    conn_init_addresses(conn, fd);
    if (io_stream_start(conn_host_io(host), &conn->stream, &conn_stream_ops, fd) != ERR_OK) {
        conn_free(conn);
        return NULL;
    }
    return conn;
}

void conn_secure(struct conn *conn) {
    conn->is_tls = true;
    tls_context_secure(conn->host->tls, conn->host->io, &conn->stream, TLS_ROLE_ACCEPT_CLIENT, NULL);
}

bool conn_detach(struct conn *conn) {
    if (!io_stream_detach(conn_host_io(conn->host), &conn->stream))
        return false;
    conn->socket_state = CONN_SOCKET_DETACHED;
    return true;
}

void conn_set_host(struct conn *conn, struct conn_host *host) {
    if (conn->host)
        conn->host->conn_bytes -= conn->counted.total_bytes;
    conn->host = host;
    if (host)
        host->conn_bytes += conn->counted.total_bytes;
}

bool conn_attach(struct conn *conn) {
    if (io_stream_attach(conn_host_io(conn->host), &conn->stream) != ERR_OK) {
        conn_close(conn, CONN_CLOSED_BY_LIMIT);
        conn_on_closed(&conn->stream);
        return false;
    }
    conn->socket_state = CONN_SOCKET_ATTACHED;
    if (conn->close_asap)
        io_stream_close(conn_host_io(conn->host), &conn->stream);
    return !conn->close_asap;
}

void conn_hand_over(struct conn *conn, void (*on_sender)(void *ctx, struct io_sender *sender), void *ctx) {
    if (conn->close_asap || conn->close_after_reply || conn->stream.backend == NULL) {
        on_sender(ctx, NULL);
        return;
    }
    conn->taker.on_sender = on_sender;
    conn->taker.ctx = ctx;
    conn->reply_mode = CONN_REPLY_OFF;
    conn->close_after_reply = true;
    conn->close_reason = CONN_CLOSED_BY_HAND_OVER;
    conn_link_output(conn); /* not conn_schedule_flush: the running command still refers to `out` */
}

bool conn_try_close(struct conn *conn) {
    if (conn->close_reason != CONN_CLOSED_BY_HAND_OVER || conn_has_peer_left(conn)) {
        conn_close(conn, conn->close_reason);
        return true;
    }
    struct io *io = conn_host_io(conn->host);
    io_stream_pause(io, &conn->stream);
    struct io_sender *sender = io_sender_open(io, &conn->stream);
    if (!sender)
        return false;
    conn->socket_state = CONN_SOCKET_DETACHED;
    conn_close(conn, CONN_CLOSED_BY_HAND_OVER);
    conn_end_socket(conn, sender);
    return true;
}

void conn_free(struct conn *conn) {
    must(conn->in_flight == 0); /* I3 of conn.h */
    must(!link_is_linked(&conn->output_link));
    conn->host->conn_bytes -= conn->counted.total_bytes;
    mem_adjust_count(-(int64_t)conn->counted.held_bytes);
    link_remove(&conn->paused_link);
    link_remove(&conn->all_link);
    resp_parser_deinit(&conn->input.parser);
    buf_deinit(&conn->input.query);
    large_args_free(conn->input.large_args);
    buf_deinit(&conn->input.deferred);
    buf_deinit(&conn->out);
    buf_deinit(&conn->sending);
    reply_order_deinit(&conn->order);
    out_queue_deinit(&conn->waiting);
    (void)fieldsets_drop_all(fieldsets_of_conn(conn));
    mem_free(conn->labels.name);
    mem_free(conn->labels.lib_name);
    mem_free(conn->labels.lib_ver);
    mem_free(conn);
}

void conn_close(struct conn *conn, enum conn_close_reason why) {
    if (conn->close_reason != CONN_OPEN && conn->close_asap)
        return;
    conn->close_asap = true; /* I2 */
    conn->is_abandoned = true;
    if (conn->close_reason == CONN_OPEN)
        conn->close_reason = (uint8_t)why;
    link_remove(&conn->output_link);
    link_remove(&conn->paused_link);
    conn_leave_monitor(conn);
    if (conn->host->on_closing)
        conn->host->on_closing(conn);
    if (conn->socket_state == CONN_SOCKET_ATTACHED)
        io_stream_close(conn_host_io(conn->host), &conn->stream);
}

void conn_release(struct conn *conn, uint32_t count) {
    must(conn->in_flight >= count);
    conn->in_flight -= count;
    if (UNLIKELY(conn->close_after_reply || conn_is_finished(conn)))
        conn_schedule_flush(conn); /* the flush must close it even if the last reply was muted */
    conn_check_gone(conn);
}

void conn_trim(struct conn *conn) {
    resp_parser_trim(&conn->input.parser);
    if (conn->input.query.len == 0)
        buf_deinit(&conn->input.query);
    if (conn->out.len == 0)
        buf_deinit(&conn->out);
    buf_deinit(&conn->sending);
    out_queue_trim(&conn->waiting);
    if (reply_order_is_idle(&conn->order))
        reply_order_trim(&conn->order);
}

bool conn_is_local(const struct conn *conn) {
    return conn->is_unix || strncmp(conn->addr, "127.", 4) == 0 || strncmp(conn->addr, "[::1]:", 6) == 0;
}
