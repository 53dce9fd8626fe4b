/* outbound.c: a socket that is still connecting behaves like one whose send buffer is full, so nothing waits for the
 * connection: the first send completes, or fails, with the handshake.
 *
 * A connection has one socket for each address that it has tried. All but the latest are closing.
 *
 *   I1  While another address may be tried, a socket gets at most one send. So nothing that was written is lost. */
#include "net/outbound.h"

#include "core/base/mem.h"
#include "net/tls_context.h"

#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { SYN_RETRIES_BEFORE_NEXT = 1 };

struct outbound_socket {
    struct io_stream stream;
    struct outbound *conn;
    struct buf sending; /* see io_stream_is_borrowing */
};

struct outbound {
    struct outbound_socket *socket; /* the latest */
    unsigned socket_count;          /* those whose on_closed has not been called yet */
    struct outbound_set *set;
    struct link link;
    void *ctx;
    bool is_closing;
    int low_water_bytes;
    struct buf queued;
    struct outbound_target *untried; /* the other addresses; NULL: there is none, or it has connected */
    struct sockaddr_storage local;
    struct tls_context *tls; /* NULL: plain text */
    char peer_ip[INET6_ADDRSTRLEN];
    int peer_port; /* 0: the peer has connected to this server */
};

static bool connect_to_any(struct outbound *conn, const struct outbound_target *to);

static struct outbound_socket *of_stream(struct io_stream *stream) {
    return CONTAINER_OF(stream, struct outbound_socket, stream);
}

/* True if the connection would go on to another address, should its socket fail now. */
static bool may_move(struct outbound *conn) {
    if (conn->untried != NULL && outbound_was_connected(conn)) {
        mem_free(conn->untried);
        conn->untried = NULL;
    }
    return conn->untried != NULL;
}

static void send_queued(struct io_stream *stream) {
    struct outbound_socket *socket = of_stream(stream);
    struct outbound *conn = socket->conn;
    if (socket != conn->socket || conn->is_closing || conn->queued.len == 0 || !io_stream_can_send(stream))
        return;
    if (socket->sending.len != 0 && may_move(conn)) /* I1: the next socket may need these bytes */
        return;
    buf_deinit(&socket->sending);
    socket->sending = conn->queued;
    buf_init(&conn->queued);
    io_stream_send(conn->set->io, stream, buf_bytes(&socket->sending));
}

static void on_data(struct io_stream *stream, struct bytes data) {
    struct outbound_socket *socket = of_stream(stream);
    struct outbound *conn = socket->conn;
    if (!io_stream_is_borrowing(stream)) /* an idle connection must not keep its last request */
        buf_deinit(&socket->sending);
    if (!conn->is_closing)
        conn->set->ops->on_data(conn->ctx, data);
}

/* Replaces a socket that has never connected. False if no other address is left, or each fails at once. */
static bool move_on(struct outbound *conn) {
    struct outbound_socket *failed = conn->socket;
    struct outbound_target *untried = conn->untried;
    conn->untried = NULL;
    bool has_moved = connect_to_any(conn, untried);
    mem_free(untried);
    if (!has_moved)
        return false;
    struct buf unsent = {0};
    buf_put_bytes(&unsent, buf_bytes(&failed->sending)); /* I1: its only send */
    buf_put_bytes(&unsent, buf_bytes(&conn->queued));
    buf_deinit(&conn->queued);
    conn->queued = unsent;
    io_stream_close(conn->set->io, &failed->stream);
    send_queued(&conn->socket->stream);
    return true;
}

static void on_end(struct io_stream *stream, [[maybe_unused]] enum err why) {
    struct outbound *conn = of_stream(stream)->conn;
    if (of_stream(stream) != conn->socket)
        return;
    if (!conn->is_closing && may_move(conn) && move_on(conn))
        return;
    char peer[INET6_ADDRSTRLEN + sizeof ":65535"];
    snprintf(peer, sizeof peer, conn->peer_port ? "%s:%d" : "%s", conn->peer_ip, (uint16_t)conn->peer_port);
    tls_context_report(conn->tls, stream, peer);
    if (!conn->is_closing)
        conn->set->ops->on_end(conn->ctx);
}

static void free_conn(struct outbound *conn) {
    link_remove(&conn->link);
    buf_deinit(&conn->queued);
    mem_free(conn->untried);
    mem_free(conn);
}

static void on_closed(struct io_stream *stream) {
    struct outbound_socket *socket = of_stream(stream);
    struct outbound *conn = socket->conn;
    if (socket == conn->socket) /* an earlier one may close later */
        conn->socket = NULL;
    buf_deinit(&socket->sending);
    mem_free(socket);
    if (--conn->socket_count == 0)
        free_conn(conn);
}

static struct outbound *new_conn(struct outbound_set *set, struct tls_context *tls, void *ctx) {
    struct outbound *conn = mem_alloc(sizeof *conn);
    *conn = (struct outbound){.set = set, .ctx = ctx, .tls = tls};
    link_push_back(&set->all, &conn->link);
    return conn;
}

/* Takes fd, and makes it the connection's socket. */
static bool start_socket(struct outbound *conn, int fd, const struct sockaddr_storage *local) {
    static const struct io_stream_ops ops = {
        .on_data = on_data, .on_end = on_end, .on_drained = send_queued, .on_closed = on_closed};
    struct outbound_socket *socket = mem_alloc(sizeof *socket);
    *socket = (struct outbound_socket){.conn = conn};
    if (io_stream_start(conn->set->io, &socket->stream, &ops, fd) != ERR_OK) {
        mem_free(socket);
        return false;
    }
    conn->socket = socket;
    conn->socket_count++;
    conn->low_water_bytes = 1;
    conn->local = *local;
    return true;
}

bool outbound_is_hostname(const char *host) {
    return strchr(host, ':') == NULL && host[strspn(host, "0123456789.")] != '\0';
}

static bool connect_to(struct outbound *conn, const struct outbound_target *to, const char *ip) {
    struct io *io = conn->set->io;
    struct sockaddr_storage local = {0};
    int fd = io_connect(io, to->source_ip[0] ? to->source_ip : NULL, ip, to->port, &local);
    if (fd < 0 || !start_socket(conn, fd, &local))
        return false;
    snprintf(conn->peer_ip, sizeof conn->peer_ip, "%.*s", INET6_ADDRSTRLEN - 1, ip);
    conn->peer_port = to->port;
    if (to->resets_on_close)
        io_stream_reset_on_close(io, &conn->socket->stream);
    struct tls_names names = {.announced = outbound_is_hostname(to->host) ? to->host : NULL,
                              .required = to->verifies_host ? to->host : NULL};
    if (conn->tls != NULL)
        tls_context_secure(conn->tls, io, &conn->socket->stream, TLS_ROLE_CONNECT, &names);
    return true;
}

/* Keeps the addresses from index `first` on. The kernel would wait for minutes for a silent one before them. */
static void keep_untried(struct outbound *conn, const struct outbound_target *to, unsigned first) {
    conn->untried = mem_alloc(sizeof *to);
    *conn->untried = *to;
    struct outbound_addresses *rest = &conn->untried->addresses;
    rest->count -= first;
    memmove(rest->ips, rest->ips + first, rest->count * sizeof rest->ips[0]);
    (void)setsockopt(conn->socket->stream.fd, IPPROTO_TCP, TCP_SYNCNT, &(int){SYN_RETRIES_BEFORE_NEXT},
                     sizeof(int));
}

/* Starts a socket to the first address that does not fail at once. */
static bool connect_to_any(struct outbound *conn, const struct outbound_target *to) {
    if (to->addresses.count == 0)
        return connect_to(conn, to, to->host);
    for (unsigned i = 0; i < to->addresses.count; i++) {
        if (!connect_to(conn, to, to->addresses.ips[i]))
            continue;
        if (i + 1 < to->addresses.count)
            keep_untried(conn, to, i + 1);
        return true;
    }
    return false;
}

struct outbound *outbound_open(struct outbound_set *set, const struct outbound_target *to, void *ctx) {
    struct outbound *conn = new_conn(set, to->tls, ctx);
    if (connect_to_any(conn, to))
        return conn;
    free_conn(conn);
    return NULL;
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
    struct outbound *conn = new_conn(set, tls, NULL);
    format_ip(&peer, conn->peer_ip);
    outbound_peer_ip(conn, peer_ip_out);
    if (!start_socket(conn, fd, &local)) {
        free_conn(conn);
        return NULL;
    }
    if (tls != NULL)
        tls_context_secure(tls, set->io, &conn->socket->stream, TLS_ROLE_ACCEPT_NODE, NULL);
    return conn;
}

void outbound_set_ctx(struct outbound *conn, void *ctx) {
    conn->ctx = ctx;
}

void outbound_local_ip(const struct outbound *conn, char *ip_out) {
    format_ip(&conn->local, ip_out);
}

void outbound_peer_ip(const struct outbound *conn, char *ip_out) {
    memcpy(ip_out, conn->peer_ip, sizeof conn->peer_ip);
}

size_t outbound_unsent_bytes(const struct outbound *conn) {
    return conn->queued.len + conn->socket->stream.unsent_bytes;
}

void outbound_write(struct outbound *conn, struct bytes data) {
    buf_put_bytes(&conn->queued, data);
}

void outbound_flush(struct outbound_set *set) {
    LINK_FOR_EACH (struct outbound, conn, &set->all, link)
        if (!conn->is_closing)
            send_queued(&conn->socket->stream);
}

void outbound_close(struct outbound *conn) {
    conn->is_closing = true;
    io_stream_close(conn->set->io, &conn->socket->stream);
}

bool outbound_has_queued(const struct outbound *conn) {
    return conn->queued.len != 0;
}

bool outbound_is_broken(const struct outbound *conn) {
    return io_stream_is_broken(&conn->socket->stream);
}

void outbound_set_paused(struct outbound *conn, bool is_paused) {
    (is_paused ? io_stream_pause : io_stream_resume)(conn->set->io, &conn->socket->stream);
}

void outbound_limit_receive(struct outbound *conn, size_t bytes) {
    io_stream_plan_receive(&conn->socket->stream, NULL, bytes);
}

void outbound_set_low_water(struct outbound *conn, int bytes) {
    if (bytes != conn->low_water_bytes)
        io_stream_set_low_water(conn->set->io, &conn->socket->stream, bytes);
    conn->low_water_bytes = bytes;
}

/* The kernel has a round-trip time exactly if the TCP handshake has completed, which gives the first sample. */
bool outbound_was_connected(const struct outbound *conn) {
    struct tcp_info info;
    return getsockopt(conn->socket->stream.fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof info}) !=
               0 ||
           info.tcpi_rtt != 0;
}
