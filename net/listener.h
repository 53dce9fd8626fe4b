/* listener.h: listening sockets: TCP (IPv4 and IPv6) and UNIX. */
#pragma once

#include "core/base/err.h"
#include "core/config/config.h"
#include "core/io/io.h"

#include <sys/types.h>

enum { LISTENERS_MAX = 33 }; /* two ports on 16 addresses, and a UNIX socket */

struct listener {
    struct io_listener io; /* first field */
    bool is_unix;
    bool is_tls; /* for the accept handler */
    void *ctx;   /* for the accept handler */
};

/* Listens on an IP address, which may name an IPv6 zone, on "*" or "::*", or on one address of a hostname, whose lookup
 * blocks. On failure writes the reason to
 * `why`. ERR_NO_ADDRESS means that the address is unavailable; as in Redis, the caller skips it if it has a leading
 * '-'. */
enum err listener_open_tcp(struct listener *listener, const char *address, int port, int backlog, char *why,
                           size_t why_size) ATTR_MUST_USE;

/* Returns NULL if listener_open_tcp could use the address or would skip it; else the reason, to follow the address in a
 * message. Takes no port. */
const char *listener_check_address(const char *address);

/* True if another socket keeps listener_open_tcp from using this address and port now. */
bool listener_is_port_in_use(const char *address, int port);

/* Sets SO_MARK, which accepted sockets inherit, unless `mark` is 0. On failure closes the listener and writes `why`. */
enum err listener_mark(struct listener *listener, uint32_t mark, char *why, size_t why_size) ATTR_MUST_USE;

/* Listens on `unixsocket`, replacing an existing file unless a process listens on it, and applies unixsocketperm and
 * unixsocketgroup. On failure writes the reason to `why`. */
enum err listener_open_unix(struct listener *listener, const struct config *config, char *why,
                            size_t why_size) ATTR_MUST_USE;

/* Looks up a group of the operating system. May block. */
bool listener_find_group(const char *name, gid_t *group_out);

/* Closes the socket. */
void listener_close(struct listener *listener);

/* Enables TCP keepalive on an accepted socket; keepalive_s is in seconds, 0 leaves it off. */
void listener_tune(int fd, int keepalive_s);
