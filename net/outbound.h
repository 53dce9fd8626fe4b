/* outbound.h: a TCP connection that this server opens, with a write buffer. For the io's own thread. */
#pragma once

#include "core/base/buf.h"
#include "core/io/io.h"

#include <netinet/in.h>

struct outbound;
struct tls_context;

struct outbound_ops {
    /* Called with received bytes, which are valid only during the call. */
    void (*on_data)(void *ctx, struct bytes data);
    /* The connection failed or the peer closed it. The owner must still call outbound_close. */
    void (*on_end)(void *ctx);
};

/* The connections of one owner. */
struct outbound_set {
    struct io *io;
    const struct outbound_ops *ops;
    struct link all; /* all connections, also closing ones; must be empty before the io is closed */
};

enum { OUTBOUND_ADDRESSES_MAX = 16 };

/* The IP addresses of a hostname, in the order in which they are tried. */
struct outbound_addresses {
    unsigned count;
    char ips[OUTBOUND_ADDRESSES_MAX][INET6_ADDRSTRLEN];
};

/* Where and how to connect. */
struct outbound_target {
    char host[256];                      /* a hostname, which TLS announces (SNI), or an IP address */
    struct outbound_addresses addresses; /* of `host`; none: it must be an IP address itself */
    int port;
    char source_ip[64];      /* local address to bind, which may name an IPv6 zone; empty: any */
    struct tls_context *tls; /* NULL: plain text */
    bool verifies_host;      /* the peer's certificate must be for `host` */
    bool resets_on_close;    /* see io_stream_reset_on_close */
};

/* False for an IP address, and for an empty text. */
bool outbound_is_hostname(const char *host);

/* Starts connecting without blocking, and gives the connection. If an address is unreachable, refuses, or is silent for
 * some seconds, the connection goes on to the next one, with all that was written. Only the failure of the last one is
 * reported: by NULL if it is known at once, and otherwise by on_end. Only peer_connect calls it. */
struct outbound *outbound_open(struct outbound_set *set, const struct outbound_target *to, void *ctx);

/* Takes an accepted socket of a protocol between equals, writes the peer's IP address (INET6_ADDRSTRLEN) and gives the
 * connection; NULL on failure. `tls` is NULL for plain text. Call outbound_set_ctx before the next poll. */
struct outbound *outbound_adopt(struct outbound_set *set, int fd, struct tls_context *tls, char *peer_ip_out);
void outbound_set_ctx(struct outbound *conn, void *ctx);

/* The number of written bytes that wait for room in the socket. */
size_t outbound_unsent_bytes(const struct outbound *conn);

/* Write the IP address of either end, in at most INET6_ADDRSTRLEN bytes. Both may change until data has arrived. */
void outbound_local_ip(const struct outbound *conn, char *ip_out);
void outbound_peer_ip(const struct outbound *conn, char *ip_out);

/* Copies data into the write buffer, also while connecting. The caller limits how much is outstanding. */
void outbound_write(struct outbound *conn, struct bytes data);

/* Starts sending what was written to any connection. Call it at most once per event loop iteration. */
void outbound_flush(struct outbound_set *set);

/* Takes the connection and drops its unsent data. No handler is called afterwards. */
void outbound_close(struct outbound *conn);

/* True if written data has not been passed to the socket yet. */
bool outbound_has_queued(const struct outbound *conn);

/* True once the socket has failed. A send finds that out even while receiving is paused. */
bool outbound_is_broken(const struct outbound *conn);

/* Stops or resumes receiving, like io_stream_pause. */
void outbound_set_paused(struct outbound *conn, bool is_paused);

/* Asks that the next receive takes at most `bytes`, like io_stream_plan_receive. Call only at the end of on_data. */
void outbound_limit_receive(struct outbound *conn, size_t bytes);

/* Like io_stream_set_low_water; costs nothing unless `bytes` has changed. */
void outbound_set_low_water(struct outbound *conn, int bytes);

/* False if the TCP handshake has not completed, also after the connection has ended. */
bool outbound_was_connected(const struct outbound *conn);
