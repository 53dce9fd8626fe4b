/* gossip_host.c: start-up, the lock of nodes.conf, shutdown, and the calls that only need the mutex. */
#include "core/base/err.h"
#include "core/base/mem.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/tls.h"
#include "core/io/io_system.h"
#include "core/io/io_worker.h"
#include "core/keyspace/keyspace_slots.h"
#include "core/os/whole_file.h"
#include "core/os/workdir.h"
#include "shards/cluster/gossip/gossip_internal.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/storage/health/health.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

int64_t gossip_host__now_ms(const struct gossip_host *host) {
    return io_clock_ms(CLOCK_BOOTTIME) + host->clock_offset_ms;
}

struct gossip *gossip_host__lock(struct gossip_host *host) {
    pthread_mutex_lock(&host->mutex);
    gossip_set_clock(host->gossip, gossip_host__now_ms(host), io_clock_ms(CLOCK_REALTIME));
    return host->gossip;
}

void gossip_host__unlock(struct gossip_host *host) {
    pthread_mutex_unlock(&host->mutex);
}

void gossip_host__wake(struct gossip_host *host) {
    pthread_mutex_lock(&host->queue_mutex);
    if (host->sleeping_io)
        io_wake(host->sleeping_io);
    host->sleeping_io = NULL;
    pthread_mutex_unlock(&host->queue_mutex);
}

void gossip_host__unlock_and_wake(struct gossip_host *host) {
    gossip_host__unlock(host);
    gossip_host__wake(host);
}

/* ---- nodes.conf ---- */

/* Locks the file `lock_path` and releases the previous lock. After an error the previous lock stays; ERR_EXISTS
 * means that another node has the new one. */
static enum err move_lock(struct gossip_file *file, const char *lock_path) {
    if (file->lock_fd >= 0 && io_fs_check_name(file->fs, lock_path, file->lock_fd) == ERR_OK)
        return ERR_OK;
    int fd;
    enum err error = io_fs_open(file->fs, lock_path, O_WRONLY | O_CREAT, 0644, &fd);
    if (error != ERR_OK)
        return error;
    error = io_fs_lock(file->fs, fd);
    int unused = error == ERR_OK ? file->lock_fd : fd;
    if (error == ERR_OK)
        file->lock_fd = fd;
    if (unused >= 0)
        io_fs_close(file->fs, unused);
    return error;
}

enum gossip_file_place gossip_file_lock(struct gossip_file *file, const char *dir, const char *name,
                                        struct buf *error_out) {
    char resolved[PATH_MAX];
    struct buf path = {0}, lock_path = {0};
    enum err e = ERR_OK;
    if (name[0] != '/') {
        e = workdir_resolve(file->fs, dir, resolved);
        buf_printf(&path, "%s/", resolved);
    }
    buf_printf(&path, "%s%c", name, '\0');
    buf_printf(&lock_path, "%s.lock%c", path.ptr, '\0');
    enum err error = e == ERR_OK ? move_lock(file, lock_path.ptr) : e;
    bool is_taken =
        (error == ERR_EXISTS || e == ERR_PERM) && bytes_equal(buf_bytes(&path), buf_bytes(&file->path));
    if (error == ERR_OK) {
        file->path.len = 0;
        buf_put_bytes(&file->path, buf_bytes(&path));
    } else if (error == ERR_EXISTS) {
        buf_printf(error_out, "%s is used by another node; give each node its own cluster-config-file",
                   path.ptr);
    } else {
        buf_printf(error_out, "Cannot lock %s: %s", lock_path.ptr, err_explain(error));
    }
    buf_deinit(&path);
    buf_deinit(&lock_path);
    return error == ERR_OK ? GOSSIP_FILE_LOCKED : is_taken ? GOSSIP_FILE_TAKEN : GOSSIP_FILE_UNCHANGED;
}

int gossip_host_bus_port(const struct config *config) {
    int client_port =
        config_tls(config)->tls_cluster ? config_tls(config)->tls_port : config_network(config)->port;
    return config_cluster(config)->cluster_port ? config_cluster(config)->cluster_port
                                                : client_port + BUS_PORT_OFFSET;
}

bool gossip_host_check_protection(const struct config *config, struct buf *error_out) {
    if (!config_cluster(config)->cluster_enabled ||
        !config_cluster(config)->cluster_bus_port_protected_mode || config_tls(config)->tls_cluster)
        return true;
    BUF_PUT_LIT(error_out, "cluster-bus-port-protected-mode needs tls-cluster yes; turn it off only if a "
                           "firewall protects the cluster bus");
    return false;
}

bool gossip_host_check(const struct config *config, struct buf *error_out) {
    const char *error = NULL;
    if (config->is_sentinel || (config_network(config)->port == 0 && config_tls(config)->tls_port == 0))
        error = "cluster-enabled needs a TCP port and cannot be used by a sentinel";
    else if (!config_cluster(config)->cluster_port && gossip_host_bus_port(config) == BUS_PORT_OFFSET)
        error = "The cluster bus has no port: set cluster-port, or else port (tls-port with tls-cluster yes)";
    else if (config_replication(config)->replicaof.count != 0)
        error = "replicaof directive not allowed in cluster mode: use CLUSTER REPLICATE";
    else if (config_cluster(config)->cluster_databases != 1)
        error = "cluster-databases must be 1: a cluster has only database 0";
    else if (gossip_host_bus_port(config) > UINT16_MAX)
        error = "The cluster bus port, port + 10000, exceeds 65535; lower port or set cluster-port";
    else if (!config_cluster(config)->cluster_config_file || !config_cluster(config)->cluster_config_file[0])
        error = "cluster-config-file can't be empty";
    if (error)
        buf_printf(error_out, "%s", error);
    return !error && gossip_host_check_protection(config, error_out);
}

static bool load_file(struct gossip_host *host, struct buf *error_out) {
    struct buf text = {0}, reason = {0};
    bool is_read = whole_file_read(host->file.fs, host->file.path.ptr, &text) || errno == ENOENT;
    bool is_loaded = is_read && gossip_load(host->gossip, buf_bytes(&text), &reason);
    if (!is_read)
        buf_printf(error_out, "Cannot read %s: %s", host->file.path.ptr, err_explain_errno(errno));
    else if (!is_loaded)
        buf_printf(error_out,
                   "%s is damaged (%.*s). Repair it, or delete it and add this node to the cluster again.",
                   host->file.path.ptr, (int)reason.len, reason.ptr);
    buf_deinit(&text);
    buf_deinit(&reason);
    return is_loaded;
}

/* Sets `replicaof` if nodes.conf says that this node is a replica. A replica must know its role before it loads its
 * data, because it keeps expired keys and resumes from the saved offset. */
static bool restore_role(struct gossip_host *host, struct config *config, struct buf *error_out) {
    char value[2 * BUS_IP_SIZE];
    gossip_configure(host->gossip, config);
    gossip_flush(host->gossip);
    struct gossip_role role = gossip_role(host->gossip);
    snprintf(value, sizeof value, "%s %d", gossip_role_host(&role), role.port);
    return !role.is_replica || config_put(config, config_id_of("replicaof"), bytes_cstr(value), error_out);
}

static struct gossip_host *host_new(const struct config *config) {
    struct gossip_host *host = mem_zalloc(sizeof *host);
    char secret[RUN_ID_CHARS + 1];
    server_make_id(secret);
    pthread_mutex_init(&host->mutex, NULL);
    pthread_mutex_init(&host->queue_mutex, NULL);
    pthread_cond_init(&host->changed, NULL);
    link_init_head(&host->waiting);
    host->file = (struct gossip_file){.fs = io_system_fs(), .lock_fd = -1};
    host->bus_port = gossip_host_bus_port(config);
    host->clock_offset_ms = io_clock_ms(CLOCK_REALTIME) - io_clock_ms(CLOCK_BOOTTIME);
    host->gossip = gossip_new(&(struct gossip_options){
        .env = &gossip_bus__env,
        .ctx = host,
        .seed = server_random(),
        .secret = secret,
        .bus_port = (uint16_t)host->bus_port,
        .is_tls = config_tls(config)->tls_cluster,
        .now_ms = gossip_host__now_ms(host),
    });
    return host;
}

bool gossip_host_read_node_id(const struct config *config, char *id_out, struct buf *error_out) {
    struct gossip_host *host = host_new(config);
    buf_printf(&host->file.path, "%s%c", config_cluster(config)->cluster_config_file, '\0');
    bool is_loaded = load_file(host, error_out);
    snprintf(id_out, RUN_ID_CHARS + 1, "%s", is_loaded ? gossip_own_id(host->gossip) : "");
    gossip_host_close(host);
    return is_loaded;
}

struct gossip_host *gossip_host_open(struct config *config, struct buf *error_out) {
    struct gossip_host *host = host_new(config);
    snprintf(host->dir, sizeof host->dir, "%s", config_process(config)->dir);
    if (gossip_host_check(config, error_out) &&
        gossip_file_lock(&host->file, config_process(config)->dir,
                         config_cluster(config)->cluster_config_file, error_out) == GOSSIP_FILE_LOCKED &&
        load_file(host, error_out) && restore_role(host, config, error_out))
        return host;
    gossip_host_close(host);
    return NULL;
}

void gossip_host_close(struct gossip_host *host) {
    if (!host)
        return;
    gossip_free(host->gossip);
    mem_free(host->saved.view);
    if (host->file.lock_fd >= 0)
        io_fs_close(host->file.fs, host->file.lock_fd);
    buf_deinit(&host->file.path);
    DYNARRAY_DEINIT(&host->names);
    buf_deinit(&host->published);
    buf_deinit(&host->forwarding);
    buf_deinit(&host->record.text);
    buf_deinit(&host->record.followed);
    pthread_mutex_destroy(&host->mutex);
    pthread_mutex_destroy(&host->queue_mutex);
    pthread_cond_destroy(&host->changed);
    mem_free(host);
}

/* ---- the bus thread ---- */

static bool open_listeners(struct gossip_host *host) {
    const struct config *config = host->server->config;
    for (size_t i = 0; i < config_network(config)->bind.count && host->listener_count < LISTENERS_MAX; i++) {
        const char *address = config_network(config)->bind.items[i];
        char why[256] = "";
        enum err e = listener_open_tcp(&host->listeners[host->listener_count], address, host->bus_port,
                                       config_network(config)->tcp_backlog, why, sizeof why);
        if (e == ERR_OK)
            e = listener_mark(&host->listeners[host->listener_count],
                              (uint32_t)config_network(config)->socket_mark_id, why, sizeof why);
        host->listener_count += e == ERR_OK;
        if (e != ERR_OK && (e != ERR_NO_ADDRESS || address[0] != '-')) {
            logger_log(&host->server->logger, LOGLEVEL_WARNING, "Cannot listen on the cluster bus port: %s",
                       why);
            return false;
        }
    }
    return true;
}

bool gossip_host_start(struct shard *shard) {
    struct gossip_host *host = shard->server->gossip;
    host->server = shard->server;
    health_set(shard->server, HEALTH_CLUSTER_DOWN, true); /* until the first view */
    resolver_init(&host->resolver, shard);
    if (!open_listeners(host))
        return false;
    host->worker = io_worker_new("basalt-bus", gossip_bus__main, host);
    if (!host->worker) {
        logger_log(&shard->server->logger, LOGLEVEL_WARNING, "Cannot create the cluster bus thread: %s",
                   strerror(errno));
        return false;
    }
    io_worker_submit(host->worker, &host->task);
    gossip_host__lock(host);
    while (host->state != GOSSIP_BUS_STOPPED && host->saved_version == 0)
        pthread_cond_wait(&host->changed, &host->mutex);
    bool is_running = host->state != GOSSIP_BUS_STOPPED;
    gossip_host__unlock(host);
    return is_running;
}

static void list_used_slots(struct shard *shard, [[maybe_unused]] const void *input, void *result) {
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        if (keyspace_slot_count(engine_find_db(&shard->engine, 0), slot) != 0)
            slot_set_add(result, slot);
}

static void on_used_slots(struct shard *shard, struct scatter_gather *gather,
                          [[maybe_unused]] struct resp_out *out) {
    struct gossip_host *host = shard->server->gossip;
    struct slot_set used = {0};
    for (unsigned i = 0; i < scatter_gather_count(gather); i++)
        slot_set_add_all(&used, scatter_gather_result(gather, i));
    gossip_adopt_keys(gossip_host__lock(host), &used);
    if (host->state == GOSSIP_BUS_LOADING)
        host->state = GOSSIP_BUS_JOINED;
    gossip_host__unlock_and_wake(host);
    host->busy_count--;
}

void gossip_host_join(struct shard *shard) {
    static const struct scatter_gather_ops ops = {
        .result_bytes = sizeof(struct slot_set), .collect = list_used_slots, .finish = on_used_slots};
    shard->server->gossip->busy_count++;
    scatter_gather_start_silent(shard, &ops, NULL);
}

void gossip_host_stop(struct shard *shard, bool wants_failover) {
    struct gossip_host *host = shard->server->gossip;
    struct gossip *g = gossip_host__lock(host);
    if (wants_failover && host->state == GOSSIP_BUS_JOINED)
        logger_log(&shard->server->logger, LOGLEVEL_NOTICE,
                   gossip_resign(g) ? "Asking the replicas to fail over."
                                    : "No replica needs to or can fail over.");
    host->state = GOSSIP_BUS_STOPPED;
    pthread_cond_broadcast(&host->changed);
    gossip_host__unlock_and_wake(host);
    io_worker_free(host->worker);
    host->is_stopped = true;
    for (unsigned i = 0; i < host->listener_count; i++)
        listener_close(&host->listeners[i]);
    gossip_record__run(shard, host);
    cmd_cluster__give_up(shard, UINT64_MAX);
    cmd_cluster__release(shard, UINT64_MAX);
    SHARD_WAIT_UNTIL(shard, host->busy_count == 0 && host->resolver.pending == 0);
    if (host->server)
        resolver_deinit(&host->resolver);
}

/* ---- calls from the shards ---- */

void gossip_host_configure(struct shard *shard) {
    const struct config *config = shard->engine.config;
    struct gossip_host *host = shard->server->gossip;
    gossip_configure(gossip_host__lock(host), config);
    if (strcmp(host->dir, config_process(config)->dir) != 0)
        gossip_request_save(host->gossip);
    snprintf(host->dir, sizeof host->dir, "%s", config_process(config)->dir);
    host->any_node = peer_at(shard, PEER_BUS, "", 0);
    gossip_host__unlock_and_wake(host);
}

void gossip_host_request_save(struct server *server) {
    gossip_request_save(gossip_host__lock(server->gossip));
    gossip_host__unlock_and_wake(server->gossip);
}

struct gossip_link_stats gossip_host_link_stats(const struct server *server) {
    if (server->gossip == NULL)
        return (struct gossip_link_stats){0};
    struct gossip_host *host = server->gossip;
    struct gossip_link_stats stats = gossip_link_stats(gossip_host__lock(host));
    pthread_mutex_lock(&host->queue_mutex);
    stats.bytes += host->published.cap + host->forwarding.cap;
    pthread_mutex_unlock(&host->queue_mutex);
    gossip_host__unlock(host);
    return stats;
}

void gossip_host_put_info(struct server *server, struct buf *text) {
    gossip_put_info(gossip_host__lock(server->gossip), text);
    gossip_host__unlock(server->gossip);
}

void gossip_host_put_forecast(const struct server *server, struct buf *text) {
    gossip_put_forecast(gossip_host__lock(server->gossip), false, text);
    gossip_host__unlock(server->gossip);
}

const char *gossip_host_node_id(const struct server *server) {
    return server->gossip != NULL ? gossip_own_id(server->gossip->gossip) : "";
}

void gossip_host_secret(struct server *server, char *secret_out) {
    memcpy(secret_out, gossip_secret(gossip_host__lock(server->gossip)), BUS_ID_SIZE);
    gossip_host__unlock(server->gossip);
}
