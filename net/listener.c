/* listener.c: making listening sockets. TCP_NODELAY is set on the listener; accepted sockets inherit it, which saves a
 * system call per connection. */
#include "net/listener.h"

#include "core/base/min_max.h"
#include "core/config/sections/network.h"
#include "core/io/io_system.h"

#include <arpa/inet.h>
#include <errno.h>
#include <grp.h>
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

static bool listener_address(const char *text, int port, struct sockaddr_storage *address, socklen_t *len) {
    memset(address, 0, sizeof *address);
    struct sockaddr_in *in = (struct sockaddr_in *)(void *)address;
    struct sockaddr_in6 *in6 = (struct sockaddr_in6 *)(void *)address;
    text += text[0] == '-';
    if (strcmp(text, "localhost") == 0)
        text = "127.0.0.1";
    const char *v4 = strcmp(text, "*") == 0 ? "0.0.0.0" : text;
    const char *v6 = strcmp(text, "::*") == 0 ? "::" : text;
    if (inet_pton(AF_INET, v4, &in->sin_addr) == 1) {
        in->sin_family = AF_INET;
        in->sin_port = htons((uint16_t)port);
        *len = sizeof *in;
        return true;
    }
    if (inet_pton(AF_INET6, v6, &in6->sin6_addr) == 1) {
        in6->sin6_family = AF_INET6;
        in6->sin6_port = htons((uint16_t)port);
        *len = sizeof *in6;
        return true;
    }
    return false;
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

/* Binds without listening, so that no client can connect. Returns 0 or the errno; -1 for a wrong address. */
static int listener_probe(const char *address, int port) {
    struct sockaddr_storage where;
    socklen_t len;
    if (!listener_address(address, port, &where, &len))
        return -1;
    int fd = listener_tcp_socket(where.ss_family);
    int error = fd < 0 || bind(fd, (struct sockaddr *)&where, len) != 0 ? errno : 0;
    if (fd >= 0)
        close(fd);
    return error;
}

const char *listener_check_address(const char *address) {
    int error = listener_probe(address, 0);
    if (error < 0)
        return "is not an IP address";
    bool is_missing = error == EADDRNOTAVAIL || error == EAFNOSUPPORT;
    return is_missing && address[0] != '-' ? "is not an address of this host" : NULL;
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
        snprintf(why, why_size, "'%s' is not an IP address", address);
        return ERR_INVALID;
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
