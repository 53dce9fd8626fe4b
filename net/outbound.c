/* outbound.c: a socket that is still connecting behaves like one whose send buffer is full, so nothing waits for the
 * connection: the first send completes, or fails, with the handshake. */
#include "net/outbound.h"

#include "core/base/mem.h"
#include "net/tls_context.h"

#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <unistd.h>

struct outbound {
    struct io_stream stream;
    struct outbound_set *set;
    struct link link;
    void *ctx;
    bool is_closing;
    int low_water_bytes;
    struct buf queued;
    struct buf sending; /* see io_stream_is_borrowing */
    struct sockaddr_storage local;
    struct tls_context *tls;                       /* NULL: plain text */
    char peer[INET6_ADDRSTRLEN + sizeof ":65535"]; /* with TLS, for the log */
};

static struct outbound *of_stream(struct io_stream *stream) {
    return CONTAINER_OF(stream, struct outbound, stream);
}

static void send_queued(struct io_stream *stream) {
    struct outbound *conn = of_stream(stream);
    if (conn->is_closing || conn->queued.len == 0 || !io_stream_can_send(stream))
        return;
    buf_deinit(&conn->sending);
    conn->sending = conn->queued;
    buf_init(&conn->queued);
    io_stream_send(conn->set->io, stream, buf_bytes(&conn->sending));
}

static void on_data(struct io_stream *stream, struct bytes data) {
    struct outbound *conn = of_stream(stream);
    if (!io_stream_is_borrowing(stream)) /* an idle connection must not keep its last request */
        buf_deinit(&conn->sending);
    if (!conn->is_closing)
        conn->set->ops->on_data(conn->ctx, data);
}

static void on_end(struct io_stream *stream, [[maybe_unused]] enum err why) {
    struct outbound *conn = of_stream(stream);
    tls_context_report(conn->tls, stream, conn->peer);
    if (!conn->is_closing)
        conn->set->ops->on_end(conn->ctx);
}

static void on_closed(struct io_stream *stream) {
    struct outbound *conn = of_stream(stream);
    link_remove(&conn->link);
    buf_deinit(&conn->queued);
    buf_deinit(&conn->sending);
    mem_free(conn);
}

static const struct io_stream_ops stream_ops = {
    .on_data = on_data, .on_end = on_end, .on_drained = send_queued, .on_closed = on_closed};

static struct outbound *start_stream(struct outbound_set *set, int fd, const struct sockaddr_storage *local,
                                     void *ctx) {
    struct outbound *conn = mem_alloc(sizeof *conn);
    *conn = (struct outbound){.set = set, .ctx = ctx, .low_water_bytes = 1, .local = *local};
    if (io_stream_start(set->io, &conn->stream, &stream_ops, fd) != ERR_OK) {
        mem_free(conn);
        return NULL;
    }
    link_push_back(&set->all, &conn->link);
    return conn;
}

/* Starts TLS if `to` asks for it. Accepts a NULL connection. */
static struct outbound *secure(struct outbound *conn, enum tls_role role, const struct outbound_target *to) {
    if (!conn || !to->tls)
        return conn;
    conn->tls = to->tls;
    snprintf(conn->peer, sizeof conn->peer, to->port ? "%.*s:%d" : "%.*s", INET6_ADDRSTRLEN, to->host,
             (uint16_t)to->port);
    tls_context_secure(conn->tls, conn->set->io, &conn->stream, role, to->tls_host);
    return conn;
}

struct outbound *outbound_open(struct outbound_set *set, const struct outbound_target *to, void *ctx) {
    struct sockaddr_storage local = {0};
    int fd = io_connect(set->io, to->source_ip[0] ? to->source_ip : NULL, to->host, to->port, &local);
    struct outbound *conn = fd < 0 ? NULL : start_stream(set, fd, &local, ctx);
    if (conn && to->resets_on_close)
        io_stream_reset_on_close(set->io, &conn->stream);
    return secure(conn, TLS_ROLE_CONNECT, to);
}

static void format_ip(const struct sockaddr_storage *address, char *ip_out) {
    if (getnameinfo((const struct sockaddr *)address, sizeof *address, ip_out, INET6_ADDRSTRLEN, NULL, 0,
                    NI_NUMERICHOST) != 0)
        ip_out[0] = '\0';
}

struct outbound *outbound_adopt(struct outbound_set *set, int fd, struct tls_context *tls,
                                char *peer_ip_out) {
    struct sockaddr_storage local, peer;
    if (getsockname(fd, (struct sockaddr *)&local, &(socklen_t){sizeof local}) != 0 ||
        getpeername(fd, (struct sockaddr *)&peer, &(socklen_t){sizeof peer}) != 0) {
        close(fd);
        return NULL;
    }
    struct outbound_target from = {.tls = tls};
    format_ip(&peer, from.host);
    memcpy(peer_ip_out, from.host, INET6_ADDRSTRLEN);
    return secure(start_stream(set, fd, &local, NULL), TLS_ROLE_ACCEPT_NODE, &from);
}

void outbound_set_ctx(struct outbound *conn, void *ctx) {
    conn->ctx = ctx;
}

void outbound_local_ip(const struct outbound *conn, char *ip_out) {
    format_ip(&conn->local, ip_out);
}

size_t outbound_unsent_bytes(const struct outbound *conn) {
    return conn->queued.len + conn->stream.unsent_bytes;
}

void outbound_write(struct outbound *conn, struct bytes data) {
    buf_put_bytes(&conn->queued, data);
}

void outbound_flush(struct outbound_set *set) {
    LINK_FOR_EACH (struct outbound, conn, &set->all, link)
        send_queued(&conn->stream);
}

void outbound_close(struct outbound *conn) {
    conn->is_closing = true;
    io_stream_close(conn->set->io, &conn->stream);
}

bool outbound_has_queued(const struct outbound *conn) {
    return conn->queued.len != 0;
}

bool outbound_is_broken(const struct outbound *conn) {
    return io_stream_is_broken(&conn->stream);
}

void outbound_set_paused(struct outbound *conn, bool is_paused) {
    (is_paused ? io_stream_pause : io_stream_resume)(conn->set->io, &conn->stream);
}

void outbound_limit_receive(struct outbound *conn, size_t bytes) {
    io_stream_plan_receive(&conn->stream, NULL, bytes);
}

void outbound_set_low_water(struct outbound *conn, int bytes) {
    if (bytes != conn->low_water_bytes)
        io_stream_set_low_water(conn->set->io, &conn->stream, bytes);
    conn->low_water_bytes = bytes;
}

/* The kernel has a round-trip time exactly if the TCP handshake has completed, which gives the first sample. */
bool outbound_was_connected(const struct outbound *conn) {
    struct tcp_info info;
    return getsockopt(conn->stream.fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof info}) != 0 ||
           info.tcpi_rtt != 0;
}
