/* listeners.c: opens and closes the listening sockets; all of them are polled by shard 0. */
#include "shards/frontend/clients/listeners.h"

#include "core/base/err.h"
#include "core/base/mem.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/network.h"
#include "core/config/sections/tls.h"
#include "core/io/io.h"
#include "core/log/logger.h"
#include "core/os/process.h"
#include "net/listener.h"
#include "shards/frontend/clients/accept.h"
#include "shards/frontend/clients/protocol_abuse.h"
#include "shards/request/slots/shard_ports.h"
#include "shards/runtime/server.h"

#include <sys/socket.h>
#include <unistd.h>

static bool listeners_poll(struct server *server, struct listener *listener,
                           void (*on_accept)(struct io_listener *listener, int fd)) {
    listener->ctx = server->shards[0];
    listener->io.on_accept = on_accept;
    listener->io.on_accept_error = protocol_abuse_accept_failed;
    return io_listener_start(server->shards[0]->io, &listener->io) == ERR_OK;
}

/* Opens one listening socket: the Unix socket if `port` is 0, else a TCP socket. An address that begins with '-' is
 * optional, and is skipped if the machine does not have it. For a shard port, `shard` is the port's shard, and
 * accepting starts at once; otherwise `shard` is NULL. */
static bool listeners_open_one(struct server *server, const char *address, int port, bool is_tls,
                               struct shard *shard) {
    char why[256] = "";
    struct listeners *all = server->listeners;
    struct listener *listener = shard ? &all->ports[all->port_count].listener : &all->items[all->count];
    enum err e = port ? listener_open_tcp(listener, address, port,
                                          config_network(server->config)->tcp_backlog, why, sizeof why)
                      : listener_open_unix(listener, server->config, why, sizeof why);
    if (e == ERR_OK && port)
        e = listener_mark(listener, (uint32_t)config_network(server->config)->socket_mark_id, why,
                          sizeof why);
    if (e == ERR_NO_ADDRESS && address[0] == '-')
        return true;
    if (e != ERR_OK) {
        logger_log(&server->logger, LOGLEVEL_WARNING, "%s: %s",
                   port ? "Could not create server TCP listening socket" : "Failed opening Unix socket", why);
        if (port)
            logger_log(&server->logger, LOGLEVEL_WARNING, "Failed listening on port %d (TCP), aborting.",
                       port);
        return false;
    }
    listener->is_tls = is_tls;
    if (listener->is_unix)
        runtime_file_adopt(&all->unix_file, config_network(server->config)->unixsocket);
    if (shard && !listeners_poll(server, listener, accept_on_shard_port))
        return false;
    pthread_mutex_lock(&all->mutex);
    if (shard)
        all->ports[all->port_count++].shard = shard;
    else
        all->count++;
    pthread_mutex_unlock(&all->mutex);
    return true;
}

static bool listeners_open_shard_ports(struct server *server) {
    const struct config *config = server->config;
    if ((!shard_ports_main_port(config) && !config_basalt(config)->shard_port_base) ||
        shard_ports_port(config, server->shard_count - 1) > UINT16_MAX) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "shard-ports needs %u consecutive ports up to 65535: set shard-port-base.",
                   server->shard_count);
        return false;
    }
    if (!server->listeners->ports)
        server->listeners->ports =
            mem_zalloc((size_t)server->shard_count * LISTENERS_MAX * sizeof(struct shard_listener));
    for (unsigned k = 0; k < server->shard_count; k++)
        for (size_t i = 0; i < config_network(config)->bind.count && i < LISTENERS_MAX; i++)
            if (!listeners_open_one(server, config_network(config)->bind.items[i],
                                    shard_ports_port(config, k), shard_ports_is_tls(config),
                                    server->shards[k]))
                return false;
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Shard ports: %d-%d", shard_ports_port(config, 0),
               shard_ports_port(config, server->shard_count - 1));
    return true;
}

/* Listens on all addresses, unless `port` is 0. */
static bool listeners_open_port(struct server *server, int port, bool is_tls) {
    const struct config *config = server->config;
    bool ok = true;
    for (size_t i = 0;
         port && i < config_network(config)->bind.count && server->listeners->count < LISTENERS_MAX; i++)
        ok = listeners_open_one(server, config_network(config)->bind.items[i], port, is_tls, NULL) && ok;
    return ok;
}

bool listeners_bind(struct server *server) {
    const struct config *config = server->config;
    bool ok = listeners_open_port(server, config_network(config)->port, false) &&
              listeners_open_port(server, config_tls(config)->tls_port, true);
    if (ok && config_network(config)->unixsocket && config_network(config)->unixsocket[0] &&
        server->listeners->count < LISTENERS_MAX)
        ok = listeners_open_one(server, config_network(config)->unixsocket, 0, false, NULL);
    return ok && (!config_main_port(config) || server->listeners->count != 0);
}

bool listeners_open(struct server *server) {
    struct listeners *all = server->listeners;
    if (all->count == 0 && !listeners_bind(server))
        return false;
    for (; all->polled_count < all->count; all->polled_count++)
        if (!listeners_poll(server, &all->items[all->polled_count], accept_on_connection))
            return false;
    return !config_basalt(server->config)->shard_ports || listeners_open_shard_ports(server);
}

void listeners_report_ready(const struct server *server) {
    const struct config *config = server->config;
    if (config_network(config)->port)
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Ready to accept connections tcp");
    if (config_network(config)->unixsocket && config_network(config)->unixsocket[0])
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Ready to accept connections unix");
    if (config_tls(config)->tls_port)
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Ready to accept connections tls");
    if (server->supervisor == SUPERVISED_SYSTEMD)
        process_notify("STATUS=Ready to accept connections\nREADY=1\n");
}

void listeners_close(struct server *server) {
    while (server->listeners->port_count > 0) {
        struct listener *listener = &server->listeners->ports[--server->listeners->port_count].listener;
        io_listener_stop(server->shards[0]->io, &listener->io);
        listener_close(listener);
    }
    pthread_mutex_lock(&server->listeners->mutex);
    for (unsigned i = 0; i < server->listeners->count; i++) {
        if (i < server->listeners->polled_count)
            io_listener_stop(server->shards[0]->io, &server->listeners->items[i].io);
        if (server->listeners->items[i].is_unix)
            runtime_file_remove(&server->listeners->unix_file);
        listener_close(&server->listeners->items[i]);
    }
    server->listeners->count = server->listeners->polled_count = 0;
    pthread_mutex_unlock(&server->listeners->mutex);
}

int listeners_accept_waiting(struct server *server, bool *is_tls_out) {
    struct listeners *all = server->listeners;
    int fd = -1;
    *is_tls_out = false;
    pthread_mutex_lock(&all->mutex);
    for (unsigned i = 0; i < all->count && fd < 0; i++) {
        fd = accept4(all->items[i].io.fd, NULL, NULL, SOCK_CLOEXEC);
        *is_tls_out = all->items[i].is_tls;
    }
    pthread_mutex_unlock(&all->mutex);
    return fd;
}

bool listeners_apply(struct server *server, unsigned directive, struct buf *error_out) {
    if (directive != config_id_of("port") && directive != config_id_of("tls-port") &&
        directive != config_id_of("bind") &&
        !(directive == config_id_of("tls-cluster") && config_basalt(server->config)->shard_ports))
        return true;
    listeners_close(server);
    if (listeners_open(server)) {
        listeners_report_ready(server);
        return true;
    }
    listeners_close(server);
    buf_printf(error_out, "%s",
               directive == config_id_of("bind") ? "Failed to bind to specified addresses."
                                                 : "Unable to listen on this port. Check server logs.");
    return false;
}
