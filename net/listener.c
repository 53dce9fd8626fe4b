/* listener.c: making listening sockets. TCP_NODELAY is set on the listener; accepted sockets inherit it, which saves a
 * system call per connection.
 *
 * A UNIX socket is replaced only if no process accepts connections on it. Otherwise the local clients of that server
 * would reach the wrong process or none. So a new server cannot take over the path while the old one still listens,
 * as it does during its final snapshot. */
#include "net/listener.h"

#include "core/base/min_max.h"
#include "core/config/sections/network.h"
#include "core/io/io_system.h"
#include "net/outbound.h"

#include <errno.h>
#include <grp.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* The retries of listener_bind, which take half a second in all. */
enum { LISTENER_TRIES_MAX = 100, LISTENER_RETRY_NS = 5000000 };

enum { LISTENER_GROUP_BYTES = 64 << 10 }; /* for a group's entry, with the names of its members */

#define LISTENER_UNRESOLVED "is not an IP address, and cannot be resolved as a hostname"

static enum err listener_fail(int e, int fd, const char *what, const char *where, int port, char *why,
                              size_t why_size) {
    if (port == 0)
        snprintf(why, why_size, "%s %s: %s", what, where, err_explain_errno(e));
    else /* the remedy for EACCES is about files */
        snprintf(why, why_size, "%s %s:%d: %s", what, where, port,
                 e == EACCES ? "Permission denied; choose a port above 1023" : err_explain_errno(e));
    if (fd >= 0)
        close(fd);
    return e == EAFNOSUPPORT ? ERR_NO_ADDRESS : err_from_errno(e);
}

static void listener_set(int fd, int level, int name, int value) {
    (void)setsockopt(fd, level, name, &value, sizeof value);
}

/* Sets the options that decide whether bind succeeds. */
static int listener_tcp_socket(int family) {
    int fd = socket(family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0)
        listener_set(fd, SOL_SOCKET, SO_REUSEADDR, 1);
    if (fd >= 0 && family == AF_INET6)
        listener_set(fd, IPPROTO_IPV6, IPV6_V6ONLY, 1);
    return fd;
}

/* Binds without listening, so that no client can connect. Returns 0 or the errno. */
static int listener_try(const struct sockaddr *where, socklen_t len) {
    int fd = listener_tcp_socket(where->sa_family);
    int error = fd < 0 || bind(fd, where, len) != 0 ? errno : 0;
    if (fd >= 0)
        close(fd);
    return error;
}

static bool listener_is_missing(int error) {
    return error == EADDRNOTAVAIL || error == EAFNOSUPPORT;
}

/* Of the addresses of a name, takes the first that this host has. As in Redis, IPv4 is preferred. */
static const struct addrinfo *listener_choose(const struct addrinfo *found) {
    const struct addrinfo *best = NULL;
    for (const struct addrinfo *a = found; a != NULL; a = a->ai_next) {
        bool is_better = best == NULL || (a->ai_family == AF_INET && best->ai_family != AF_INET);
        if (is_better && !listener_is_missing(listener_try(a->ai_addr, a->ai_addrlen)))
            best = a;
    }
    return best != NULL ? best : found;
}

/* False if the text is no IP address and cannot be resolved. Blocks while it looks up a hostname. */
static bool listener_address(const char *text, int port, struct sockaddr_storage *address, socklen_t *len) {
    text += text[0] == '-';
    const char *host = strcmp(text, "*") == 0           ? "0.0.0.0"
                       : strcmp(text, "::*") == 0       ? "::"
                       : strcmp(text, "localhost") == 0 ? "127.0.0.1"
                                                        : text;
    struct addrinfo hints = {.ai_flags = AI_NUMERICSERV, .ai_socktype = SOCK_STREAM}, *found;
    if (!outbound_is_hostname(host)) /* a mistyped address is not worth a lookup */
        hints.ai_flags |= AI_NUMERICHOST;
    char service[sizeof "-2147483648"];
    snprintf(service, sizeof service, "%d", port);
    if (getaddrinfo(host, service, &hints, &found) != 0)
        return false;
    const struct addrinfo *chosen = found->ai_next != NULL ? listener_choose(found) : found;
    memcpy(address, chosen->ai_addr, chosen->ai_addrlen);
    *len = chosen->ai_addrlen;
    freeaddrinfo(found);
    return true;
}

/* Returns the result of listener_try; -1 for an address that cannot be resolved. */
static int listener_probe(const char *address, int port) {
    struct sockaddr_storage where;
    socklen_t len;
    return listener_address(address, port, &where, &len) ? listener_try((struct sockaddr *)&where, len) : -1;
}

const char *listener_check_address(const char *address) {
    if (address[0] == '-')
        return NULL;
    int error = listener_probe(address, 0);
    if (error < 0)
        return LISTENER_UNRESOLVED;
    return listener_is_missing(error) ? "is not an address of this host" : NULL;
}

bool listener_is_port_in_use(const char *address, int port) {
    return listener_probe(address, port) == EADDRINUSE;
}

/* Deletes the socket file unless a process accepts connections on it. */
static void listener_remove_if_stale(const struct sockaddr_un *where) {
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return;
    bool is_live = connect(fd, (const struct sockaddr *)where, sizeof *where) == 0 || errno == EAGAIN;
    close(fd);
    if (!is_live)
        (void)!io_fs_unlink(io_system_fs(), where->sun_path);
}

/* The kernel tears down an io_uring asynchronously, so a dead server's address stays bound for a few milliseconds.
 * Retry, so that an immediate restart succeeds. */
static int listener_bind(int fd, const struct sockaddr *where, socklen_t len) {
    for (int tries = 1; bind(fd, where, len) != 0; tries++) {
        if (errno != EADDRINUSE || tries == LISTENER_TRIES_MAX)
            return -1;
        io_sleep_ns(LISTENER_RETRY_NS);
        if (where->sa_family == AF_UNIX)
            listener_remove_if_stale((const struct sockaddr_un *)(const void *)where);
    }
    return 0;
}

enum err listener_open_tcp(struct listener *listener, const char *address, int port, int backlog, char *why,
                           size_t why_size) {
    struct sockaddr_storage where;
    socklen_t len;
    bool is_valid = listener_address(address, port, &where, &len);
    address += address[0] == '-';
    if (!is_valid) {
        snprintf(why, why_size, "'%s' " LISTENER_UNRESOLVED, address);
        return ERR_NO_ADDRESS;
    }
    int fd = listener_tcp_socket(where.ss_family);
    if (fd < 0)
        return listener_fail(errno, fd, "socket for", address, port, why, why_size);
    listener_set(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    if (listener_bind(fd, (struct sockaddr *)&where, len) != 0)
        return listener_fail(errno, fd, "bind", address, port, why, why_size);
    if (listen(fd, backlog) != 0)
        return listener_fail(errno, fd, "listen on", address, port, why, why_size);
    listener->io.fd = fd;
    listener->is_unix = false;
    return ERR_OK;
}

enum err listener_mark(struct listener *listener, uint32_t mark, char *why, size_t why_size) {
    if (mark == 0 || setsockopt(listener->io.fd, SOL_SOCKET, SO_MARK, &mark, sizeof mark) == 0)
        return ERR_OK;
    snprintf(why, why_size, "cannot apply socket-mark-id, which needs CAP_NET_ADMIN: %s", strerror(errno));
    listener_close(listener);
    return ERR_INVALID;
}

bool listener_find_group(const char *name, gid_t *group_out) {
    char members[LISTENER_GROUP_BYTES];
    struct group entry, *found = NULL;
    (void)getgrnam_r(name, &entry, members, sizeof members, &found);
    *group_out = found ? found->gr_gid : (gid_t)-1;
    return found != NULL;
}

enum err listener_open_unix(struct listener *listener, const struct config *config, char *why,
                            size_t why_size) {
    const char *path = config_network(config)->unixsocket;
    gid_t group = (gid_t)-1;
    if (config_network(config)->unixsocketgroup &&
        !listener_find_group(config_network(config)->unixsocketgroup, &group)) {
        snprintf(why, why_size, "unixsocketgroup: there is no group '%s'",
                 config_network(config)->unixsocketgroup);
        return ERR_INVALID;
    }
    struct sockaddr_un where = {.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof where.sun_path) {
        snprintf(why, why_size, "unixsocket path '%s' is too long: the limit is %zu bytes", path,
                 sizeof where.sun_path - 1);
        return ERR_INVALID;
    }
    memcpy(where.sun_path, path, strlen(path) + 1);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return listener_fail(errno, fd, "socket for", path, 0, why, why_size);
    if (listener_bind(fd, (struct sockaddr *)&where, sizeof where) != 0)
        return listener_fail(errno, fd, "bind", path, 0, why, why_size);
    mode_t mode = (mode_t)config_network(config)->unixsocketperm;
    enum err e;
    if (config_network(config)->unixsocketgroup &&
        (e = io_fs_lchown(io_system_fs(), path, (uid_t)-1, group)) != ERR_OK)
        return listener_fail(err_to_errno(e), fd, "chown", path, 0, why, why_size);
    if (mode != 0 && (e = io_fs_chmod(io_system_fs(), path, mode)) != ERR_OK)
        return listener_fail(err_to_errno(e), fd, "chmod", path, 0, why, why_size);
    if (listen(fd, config_network(config)->tcp_backlog) != 0)
        return listener_fail(errno, fd, "listen on", path, 0, why, why_size);
    listener->io.fd = fd;
    listener->is_unix = true;
    return ERR_OK;
}

void listener_close(struct listener *listener) {
    if (listener->io.fd >= 0)
        close(listener->io.fd);
    listener->io.fd = -1;
}

void listener_tune(int fd, int keepalive_s) {
    if (keepalive_s <= 0)
        return;
    int third = MAX_OF(keepalive_s / 3, 1);
    listener_set(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    listener_set(fd, IPPROTO_TCP, TCP_KEEPIDLE, keepalive_s);
    listener_set(fd, IPPROTO_TCP, TCP_KEEPINTVL, third);
    listener_set(fd, IPPROTO_TCP, TCP_KEEPCNT, 3);
}
