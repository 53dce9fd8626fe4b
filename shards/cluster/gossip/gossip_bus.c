/* gossip_bus.c: the bus thread. It has its own event loop and never waits for a shard, so a node answers heartbeats
 * during a long command, and can resign while a shard is stuck.
 *
 * Output is written to the sockets' buffers under the mutex, but sent only after nodes.conf is durable: a buffer is
 * sent by outbound_flush or in io_dispatch, and the save precedes both. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/cluster.h"
#include "core/os/whole_file.h"
#include "shards/cluster/gossip/gossip_internal.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/storage/health/health.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

enum { KEEPALIVE_S = 30 };

/* ---- gossip_env ---- */

/* Returns the last known addresses of a hostname, if any, and asks shard 0 to refresh them. */
static struct outbound_addresses find_addresses(struct gossip_host *host, const char *name) {
    struct gossip_name *names = host->names.items, added = {.wanted_ms = gossip_host__now_ms(host)};
    for (size_t i = 0; i < host->names.count; i++) {
        if (strcmp(names[i].host, name) == 0) {
            names[i].wanted_ms = added.wanted_ms;
            return names[i].addresses;
        }
    }
    memcpy(added.host, name, strlen(name));
    DYNARRAY_PUSH(&host->names, added);
    return added.addresses;
}

static void *env_connect(void *ctx, struct gossip_link *link, const struct bus_address *to) {
    struct gossip_host *host = ctx;
    struct peer peer = host->any_node;
    snprintf(peer.target.host, sizeof peer.target.host, "%s", to->ip);
    if (outbound_is_hostname(to->ip))
        peer.target.addresses = find_addresses(host, to->ip);
    peer.target.port = to->bus_port;
    return peer_connect(&host->sockets, &peer, NULL, link);
}

static size_t env_send([[maybe_unused]] void *ctx, void *socket, struct bytes data) {
    outbound_write(socket, data);
    return outbound_unsent_bytes(socket);
}

static void env_close([[maybe_unused]] void *ctx, void *socket) {
    outbound_close(socket);
}

static void env_log(void *ctx, enum loglevel level, const char *text) {
    const struct gossip_host *host = ctx;
    if (host->server)
        logger_log(&host->server->logger, level, "%s", text);
}

const struct gossip_env gossip_bus__env = {.connect = env_connect,
                                           .send = env_send,
                                           .close = env_close,
                                           .deliver = gossip_pubsub__deliver,
                                           .log = env_log};

/* ---- sockets ---- */

static void on_data(void *link, struct bytes data) {
    gossip_link_receive(link, data);
}

static void on_end(void *link) {
    gossip_link_close(link);
}

static void on_accept(struct io_listener *listener, int fd) {
    struct gossip_host *host = CONTAINER_OF(listener, struct listener, io)->ctx;
    char peer_ip[INET6_ADDRSTRLEN], local_ip[INET6_ADDRSTRLEN];
    listener_tune(fd, KEEPALIVE_S);
    struct outbound *conn = outbound_adopt(&host->sockets, fd, host->any_node.target.tls, peer_ip);
    if (!conn)
        return;
    outbound_local_ip(conn, local_ip);
    outbound_set_ctx(conn, gossip_link_accept(host->gossip, conn, peer_ip, local_ip));
}

static void start_accepting(struct gossip_host *host) {
    for (struct listener *at = host->listeners; at < host->listeners + host->listener_count; at++) {
        if (at->ctx)
            continue;
        at->io.on_accept = on_accept;
        if (io_listener_start(host->sockets.io, &at->io) == ERR_OK)
            at->ctx = host;
    }
}

static void close_sockets(struct gossip_host *host) {
    struct io *io = host->sockets.io;
    gossip_host__wake(host); /* the last use of `io` by any thread */
    for (unsigned i = 0; i < host->listener_count; i++)
        if (host->listeners[i].ctx)
            io_listener_stop(io, &host->listeners[i].io);
    gossip_disconnect(gossip_host__lock(host));
    gossip_host__unlock(host);
    while (!link_is_empty(&host->sockets.all)) {
        io_poll(io, NS_PER_MS);
        io_dispatch(io);
    }
    io_close(io);
}

/* ---- the loop ---- */

static void notify_shard(struct gossip_host *host) {
    atomic_store(&host->has_news, true);
    io_wake(host->server->shards[0]->io);
}

/* Writes nodes.conf, or exits the process if that fails. A node that cannot save can neither vote nor record that it
 * was replaced. So, like Redis, it makes way for a replica. */
static void write_file(struct gossip_host *host, const char *dir, struct bytes text) {
    const struct server *server = host->server;
    struct buf error = {0};
    atomic_store(&host->saving_ms, gossip_host__now_ms(host));
    enum gossip_file_place place =
        gossip_file_lock(&host->file, dir, config_cluster(server->config)->cluster_config_file, &error);
    if (place != GOSSIP_FILE_LOCKED)
        logger_log(&server->logger, LOGLEVEL_WARNING, "%.*s", (int)error.len, error.ptr);
    buf_deinit(&error);
    if (place == GOSSIP_FILE_TAKEN || !whole_file_save_state(host->file.fs, host->file.path.ptr, text)) {
        logger_log(&server->logger, LOGLEVEL_WARNING, "Cannot save %s: %s. Exiting.", host->file.path.ptr,
                   place == GOSSIP_FILE_TAKEN ? "it belongs to another node or user"
                                              : err_explain_errno(errno));
        _exit(1);
    }
    atomic_store(&host->saving_ms, 0);
}

/* Saves the current version to nodes.conf, and passes it to shard 0. The caller holds the mutex, which is released
 * during the write (I1). */
static void save(struct gossip_host *host) {
    struct gossip *g = host->gossip;
    struct gossip_update update = {.version = gossip_version(g),
                                   .role = gossip_role(g),
                                   .view = gossip_view(g),
                                   .revision = gossip_moves_revision(g)};
    struct buf text = {0};
    char dir[sizeof host->dir];
    memcpy(dir, host->dir, sizeof dir);
    gossip_take_lost_slots(g, &update.lost);
    gossip_export(g, &text);
    gossip_host__unlock(host);
    if (update.role.is_replica && !atomic_load(&host->server->is_replica) &&
        atomic_exchange(&host->demoting_version, update.version) == 0)
        gate_cause_set(host->server, GATE_CAUSE_DEMOTION, true); /* I5 */
    write_file(host, dir, buf_bytes(&text));
    buf_deinit(&text);
    gossip_host__lock(host);
    if (!update.role.is_replica) /* a replica leaves the deletion of keys to its primary */
        slot_set_add_all(&update.lost, &host->saved.lost);
    mem_free(host->saved.view);
    dcheck(update.version >= host->saved_version); /* I2 of gossip_internal.h */
    host->saved = update;
    host->saved_version = update.version;
    pthread_cond_broadcast(&host->changed);
    notify_shard(host);
}

/* Waits while a transaction changes the cluster state, and only saves its changes (I4). The caller holds the mutex. */
static void wait_for_transaction(struct gossip_host *host) {
    while (atomic_load(&host->is_in_transaction) && host->state != GOSSIP_BUS_STOPPED) {
        gossip_flush(host->gossip); /* the view needs the resulting cluster state and role */
        if (gossip_version(host->gossip) != host->saved_version) {
            save(host);
        } else {
            pthread_cond_wait(&host->changed, &host->mutex);
            gossip_host__unlock(host);
            gossip_host__lock(host); /* updates the clock */
        }
    }
}

static void tick(struct gossip_host *host) {
    struct health health = health_check(host->server);
    gossip_tick(host->gossip,
                (struct gossip_fitness){.is_failing = health.effects & HEALTH_FAILS,
                                        .stuck_ms = health.stuck_ms,
                                        .is_stopping = health.reason == HEALTH_SHUTTING_DOWN,
                                        .has_stopped = health.effects & HEALTH_STOPS_STREAM,
                                        .is_superseded = health.effects & HEALTH_NEEDS_SUCCESSOR});
}

static void run_loop(struct gossip_host *host) {
    int64_t ticked_ms = 0, period_ms = 0;
    for (bool is_last = false, was_joined = false; !is_last;) {
        int64_t wait_ms = ticked_ms + period_ms - gossip_host__now_ms(host);
        io_poll(host->sockets.io, MAX_OF(wait_ms, 0) * NS_PER_MS);
        struct gossip *g = gossip_host__lock(host);
        wait_for_transaction(host);
        int64_t now_ms = gossip_host__now_ms(host);
        is_last = host->state == GOSSIP_BUS_STOPPED;
        io_dispatch(host->sockets.io);
        if (host->state == GOSSIP_BUS_JOINED)
            start_accepting(host);
        period_ms = gossip_tick_ms(g);
        /* The first tick opens the bus links, without which CLUSTER FAILOVER is refused. */
        if (now_ms >= ticked_ms + period_ms || was_joined != (host->state == GOSSIP_BUS_JOINED)) {
            ticked_ms = now_ms;
            was_joined = host->state == GOSSIP_BUS_JOINED;
            if (was_joined)
                tick(host);
            notify_shard(host);
        }
        gossip_pubsub__forward(host);
        gossip_flush(g);
        if (gossip_version(g) != host->saved_version)
            save(host);
        gossip_host__unlock(host);
        outbound_flush(&host->sockets);
        gossip_pubsub__post(host);
    }
}

void gossip_bus__main(void *ctx, [[maybe_unused]] struct link *task) {
    static const struct outbound_ops ops = {.on_data = on_data, .on_end = on_end};
    struct gossip_host *host = ctx;
    char why[256] = "";
    struct io_options options = {.backend = host->server->backend,
                                 .threads = host->server->file_threads,
                                 .why = why,
                                 .why_size = sizeof why};
    host->sockets.ops = &ops;
    link_init_head(&host->sockets.all);
    if (io_open(&options, &host->sockets.io) == ERR_OK) {
        run_loop(host);
        close_sockets(host);
        return;
    }
    logger_log(&host->server->logger, LOGLEVEL_WARNING, "The cluster bus could not open its event loop: %s",
               why);
    gossip_host__lock(host);
    host->state = GOSSIP_BUS_STOPPED;
    pthread_cond_broadcast(&host->changed);
    gossip_host__unlock(host);
}
