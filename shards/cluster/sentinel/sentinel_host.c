/* sentinel_host.c: connects the Sentinel state machine to the outside world.
 *
 * The state machine (cluster/sentinel) does no I/O, so that tests can simulate it. It asks for everything through
 * struct sentinel_env, which this file implements with the server's event loop, log, Pub/Sub and configuration file.
 * For example, another sentinel asks for a vote:
 *
 *   SENTINEL IS-MASTER-DOWN-BY-ADDR 10.0.0.1 6379 7 <ID of the candidate>
 *     sentinel_host_execute   passes the command to the state machine, which votes in epoch 7
 *     env_save                rewrites the configuration file and syncs it
 *     the state machine       writes the reply
 *
 * A *sentinel link* is a connection from this sentinel to a data node or to another sentinel.
 *
 * On a full disk the file is overwritten in place, and a deleted directory is created again, so the sentinel still
 * votes. On a read-only disk it does not, because it could vote twice after a restart.
 *
 *   I1  A sentinel has one shard, so only that shard's thread calls the state machine, and it needs no lock.
 *   I2  env_save returns only when the file is durable or saving has failed, because a vote must not be answered
 *       before. It blocks the event loop on purpose: a sentinel whose disk stalls should enter TILT mode.
 *
 * A sentinel that cannot save tries again every second, and CKQUORUM does not count it meanwhile. A running
 * sentinel may save at any time, which overwrites any edits of the `sentinel`, `user` and `loglevel` lines. */
#include "shards/cluster/sentinel/sentinel_host.h"

#include "cluster/sentinel/sentinel.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/process.h"
#include "core/config/sections/security.h"
#include "core/config/sections/snapshots.h"
#include "core/io/io_system.h"
#include "core/os/whole_file.h"
#include "shards/execute/acl/acl_update.h"
#include "shards/pubsub/pubsub.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/peer.h"
#include "shards/runtime/server.h"
#include "shards/storage/health/health.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SIMULATED_CRASH_STATUS = 99, PROBE_PERIOD_MS = 1000 };

static_assert(SENTINEL_IP_SIZE >= INET6_ADDRSTRLEN, "room for outbound_local_ip");

struct sentinel_host {
    struct server *server;
    struct sentinel *sentinel;
    struct outbound_set links; /* the sockets of all sentinel links */
    struct resolver resolver;
    struct buf file; /* the configuration file as last written, in case it is deleted */

    /* Once a second, an I/O thread opens the configuration file for writing. This finds a read-only file system before
     * a vote has to be saved. */
    struct background_io probe;
    int64_t probed_ms;
    bool is_probing;
    bool is_read_only; /* the probe's result; it belongs to the I/O thread while is_probing */
};

/* Unlike the event loop's clock, CLOCK_BOOTTIME advances while the machine is suspended. */
static int64_t env_now_ms([[maybe_unused]] void *ctx) {
    return io_clock_ms(CLOCK_BOOTTIME);
}

/* Makes this iteration of the event loop run the tick, after it has handled all input. */
static void tick_soon_if_wanted(const struct sentinel_host *host) {
    struct shard *shard = host->server->shards[0];
    if (sentinel_wants_tick(host->sentinel))
        shard->next_tick_ns = shard->next_removal_ns = io_now_ns(shard->io);
}

static void on_link_data(void *link, struct bytes data) {
    const struct sentinel_host *host = sentinel_link_ctx(link);
    sentinel_link_receive(link, data);
    tick_soon_if_wanted(host);
}

static void on_link_end(void *link) {
    sentinel_link_close(link);
}

static const struct outbound_ops link_ops = {.on_data = on_link_data, .on_end = on_link_end};

/* The address by which the node is known comes first. The other addresses of its hostname follow in their order. */
static struct outbound_addresses list_addresses(struct sentinel_host *host,
                                                const struct sentinel_target *to) {
    struct outbound_addresses found = {0}, list = {.count = 1};
    snprintf(list.ips[0], sizeof list.ips[0], "%s", to->ip);
    if (outbound_is_hostname(to->host))
        resolver_find_cached(&host->resolver, to->host, &found);
    for (unsigned i = 0; i < found.count && list.count < OUTBOUND_ADDRESSES_MAX; i++)
        if (strcmp(found.ips[i], to->ip) != 0)
            memcpy(list.ips[list.count++], found.ips[i], sizeof found.ips[i]);
    return list;
}

static void *env_connect(void *ctx, struct sentinel_link *link, const struct sentinel_target *to,
                         char *local_ip_out) {
    struct sentinel_host *host = ctx;
    struct peer peer = peer_at(host->server->shards[0], PEER_SENTINEL_LINK, to->host, to->port);
    peer.target.addresses = list_addresses(host, to);
    peer.target.verifies_host = to->verifies_host;
    struct outbound *conn = peer_connect(&host->links, &peer, NULL, link);
    if (conn)
        outbound_local_ip(conn, local_ip_out);
    return conn;
}

static void env_get_ends([[maybe_unused]] void *ctx, void *socket, char *peer_ip_out, char *local_ip_out) {
    outbound_peer_ip(socket, peer_ip_out);
    outbound_local_ip(socket, local_ip_out);
}

static void env_send([[maybe_unused]] void *ctx, void *socket, struct bytes data) {
    outbound_write(socket, data);
}

static void env_close([[maybe_unused]] void *ctx, void *socket) {
    outbound_close(socket);
}

/* Sentinels recognise a node by its address, so it keeps one for as long as its name has it. A new one is IPv4 if
 * possible: a node with a dual-stack name such as localhost often listens only there, and may be down now. */
static const char *choose_address(const struct outbound_addresses *found, const char *current) {
    for (unsigned i = 0; i < found->count; i++)
        if (strcmp(found->ips[i], current) == 0)
            return found->ips[i];
    for (unsigned i = 0; i < found->count; i++)
        if (strchr(found->ips[i], ':') == NULL)
            return found->ips[i];
    return found->ips[0];
}

static void env_resolve(void *ctx, const char *name, bool may_block, char *ip) {
    struct sentinel_host *host = ctx;
    struct outbound_addresses found = {0};
    if (may_block || host == NULL) /* sentinel_host_check has no host */
        resolver_find_blocking(name, &found);
    else
        resolver_find_cached(&host->resolver, name, &found);
    if (found.count != 0)
        memcpy(ip, choose_address(&found, ip), INET6_ADDRSTRLEN);
}

/* Writes the current state into the text `old_text` of the configuration file, and stores the result in host->file.
 * `old_text` may point into host->file. */
static void render_file(struct sentinel_host *host, struct bytes old_text) {
    struct config *config = host->server->config;
    struct buf text = {0}, conflict = {0};
    acl_update_put_config(host->server, old_text, &conflict);
    if (conflict.len != 0) /* votes must be saved anyway */
        logger_log(&host->server->logger, LOGLEVEL_WARNING, "Not all users are saved: %.*s",
                   (int)conflict.len, conflict.ptr);
    buf_deinit(&conflict);
    sentinel_export(host->sentinel, &config->sentinel_lines);
    struct config_ids ids = {{0}};
    config_ids_add(&ids, config_id_of("loglevel"));
    config_rewrite(config, (struct config_scope){&ids, .has_users = true, .has_sentinel = true}, old_text,
                   &text);
    config_lines_clear(&config->sentinel_lines);
    config_lines_clear(&config->acl_lines);
    buf_deinit(&host->file);
    host->file = text;
}

static bool env_save(void *ctx) {
    struct sentinel_host *host = ctx;
    const char *path = host->server->config->config_file;
    struct buf old = {0};
    bool is_read = whole_file_read(host->server->fs, path, &old), is_saved = false;
    if (is_read || errno == ENOENT) {
        render_file(host, buf_bytes(is_read ? &old : &host->file));
        is_saved = whole_file_save_state(host->server->fs, path, buf_bytes(&host->file));
    }
    if (!is_saved)
        logger_log(&host->server->logger, LOGLEVEL_WARNING,
                   "Cannot save %s: %s. This sentinel does not vote until it can.", path,
                   err_explain_errno(errno));
    health_set(host->server, HEALTH_CONFIG_ERROR, !is_saved);
    buf_deinit(&old);
    return is_saved;
}

static void env_event(void *ctx, enum loglevel level, const char *type, struct bytes text) {
    struct sentinel_host *host = ctx;
    logger_log(&host->server->logger, level, "%s %.*s", type, (int)text.len, text.ptr);
    pubsub_deliver(host->server->shards[0], TOPIC_CHANNELS, bytes_cstr(type), text);
}

static void env_set_loglevel(void *ctx, enum loglevel level) {
    struct sentinel_host *host = ctx;
    config_process_mut(host->server->config)->loglevel = level;
    logger_set_level(&host->server->logger, level);
}

static void env_crash(void *ctx) {
    struct sentinel_host *host = ctx;
    logger_log(&host->server->logger, LOGLEVEL_WARNING, "Exiting as requested by SENTINEL SIMULATE-FAILURE");
    _exit(SIMULATED_CRASH_STATUS);
}

static bool env_is_executable([[maybe_unused]] void *ctx, const char *path) {
    return io_fs_is_regular(io_system_fs(), path) && io_fs_access(io_system_fs(), path, X_OK) == ERR_OK;
}

/* A script runs without a shell and in its own process group, so killing it also ends its children. */
static int env_script_start([[maybe_unused]] void *ctx, char *const *argv) {
    posix_spawnattr_t attributes;
    sigset_t signals;
    pid_t pid;
    int error = posix_spawnattr_init(&attributes);
    if (error)
        return -error;
    /* The server blocks or ignores several signals, which the script must not inherit. */
    sigemptyset(&signals);
    posix_spawnattr_setsigmask(&attributes, &signals);
    sigfillset(&signals);
    posix_spawnattr_setsigdefault(&attributes, &signals);
    posix_spawnattr_setflags(&attributes,
                             POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP);
    error = posix_spawn(&pid, argv[0], NULL, &attributes, argv, environ);
    posix_spawnattr_destroy(&attributes);
    return error ? -error : pid;
}

static bool env_script_poll([[maybe_unused]] void *ctx, int pid, struct sentinel_script_exit *exit_out) {
    int status = 0; /* stays 0 if the child was reaped automatically because SIGCHLD is ignored */
    pid_t reaped = waitpid(pid, &status, WNOHANG);
    exit_out->signal = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    exit_out->code = WIFEXITED(status) ? WEXITSTATUS(status) : 0;
    return reaped != 0;
}

static void env_script_kill([[maybe_unused]] void *ctx, int pid) {
    kill(-pid, SIGKILL);
}

static const struct sentinel_env env = {
    .now_ms = env_now_ms,
    .connect = env_connect,
    .get_ends = env_get_ends,
    .send = env_send,
    .close = env_close,
    .resolve = env_resolve,
    .save = env_save,
    .event = env_event,
    .set_loglevel = env_set_loglevel,
    .crash = env_crash,
    .is_executable = env_is_executable,
    .script_start = env_script_start,
    .script_poll = env_script_poll,
    .script_kill = env_script_kill,
};

bool sentinel_host_configure(struct config *config) {
    config_basalt_mut(config)->shards = 1;
    config_aof_mut(config)->appendonly = false;
    config_snapshots_mut(config)->save.count = 0;
    return config->config_file != NULL;
}

void sentinel_host_check(const struct config *config, struct buf *errors_out) {
    struct sentinel *sentinel = sentinel_new(&(struct sentinel_options){.env = &env});
    if (!sentinel_import(sentinel, &config->sentinel_lines, errors_out))
        buf_put_char(errors_out, '\n');
    sentinel_free(sentinel);
}

bool sentinel_host_start(struct shard *shard) {
    struct server *server = shard->server;
    struct config *config = server->config;
    struct sentinel_host *host = server->sentinel = mem_zalloc(sizeof *host);
    struct config_lines lines = config->sentinel_lines;
    struct buf error = {0};
    dcheck(server->shard_count == 1); /* I1 */
    config->sentinel_lines = (struct config_lines){0};
    host->server = server;
    host->links = (struct outbound_set){.io = shard->io, .ops = &link_ops};
    link_init_head(&host->links.all);
    resolver_init(&host->resolver, shard);
    host->sentinel = sentinel_new(&(struct sentinel_options){
        .env = &env,
        .ctx = host,
        .seed = server_random(),
        .port = config_replication_port(config),
        .requirepass =
            bytes_of(config_security(config)->requirepass.ptr, config_security(config)->requirepass.len),
        .loglevel = config_process(config)->loglevel,
    });
    bool is_loaded = sentinel_load(host->sentinel, &lines, &error);
    if (!is_loaded) {
        logger_log(&server->logger, LOGLEVEL_WARNING, "%s: %.*s", config->config_file, (int)error.len,
                   error.ptr);
        sentinel_host_stop(shard); /* a tick would overwrite the file with half of its state */
    }
    config_lines_clear(&lines);
    buf_deinit(&error);
    return is_loaded;
}

void sentinel_host_stop(struct shard *shard) {
    struct sentinel_host *host = shard->server->sentinel;
    shard->server->sentinel = NULL;
    sentinel_free(host->sentinel);
    SHARD_WAIT_UNTIL(shard,
                     link_is_empty(&host->links.all) && host->resolver.pending == 0 && !host->is_probing);
    resolver_deinit(&host->resolver);
    buf_deinit(&host->file);
    mem_free(host);
}

/* Runs on the I/O thread. It opens the file, because access(2) would miss an ext4 file system that has stopped writing
 * after an error. */
static void probe_work(struct background_io *op) {
    struct sentinel_host *host = CONTAINER_OF(op, struct sentinel_host, probe);
    int fd;
    enum err e =
        io_fs_open(host->server->fs, host->server->config->config_file, O_WRONLY | O_NONBLOCK, 0, &fd);
    host->is_read_only = e == ERR_READONLY || e == ERR_IO;
    if (e == ERR_OK)
        io_fs_close(host->server->fs, fd);
}

static void probe_done(struct shard *shard, struct background_io *op) {
    struct sentinel_host *host = CONTAINER_OF(op, struct sentinel_host, probe);
    host->is_probing = false;
    if (host->is_read_only && shard->server->sentinel != NULL)
        sentinel_request_save(host->sentinel);
}

static void probe_if_due(struct sentinel_host *host) {
    int64_t now_ms = env_now_ms(host);
    if (host->is_probing || now_ms - host->probed_ms < PROBE_PERIOD_MS)
        return;
    host->is_probing = true;
    host->probed_ms = now_ms;
    host->probe = (struct background_io){.work = probe_work, .done = probe_done};
    background_io_submit(host->server->shards[0], &host->probe);
}

void sentinel_host_tick(struct shard *shard) {
    struct sentinel_host *host = shard->server->sentinel;
    probe_if_due(host);
    int64_t delay_ms = sentinel_tick(host->sentinel);
    outbound_flush(&host->links);
    shard->next_tick_ns = io_now_ns(shard->io) + delay_ms * NS_PER_MS;
}

void sentinel_host_execute(struct exec *x) {
    const struct shard *shard = x->host;
    const struct sentinel_host *host = shard->server->sentinel;
    if (!host) {
        resp_errorf(x->out, "ERR The sentinel is shutting down");
        return;
    }
    sentinel_command(host->sentinel, &(struct sentinel_request){x->command->id, x->argc, x->argv, x->out});
    tick_soon_if_wanted(host);
}

const struct sentinel *sentinel_host_state(const struct sentinel_host *host) {
    return host->sentinel;
}
