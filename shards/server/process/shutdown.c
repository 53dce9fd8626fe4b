/* shutdown.c: decides whether and when the server may stop, after SHUTDOWN or a signal.
 *
 * Stopping too early loses data: a replica may lag, the AOF may be incomplete, or a script may be half done. So a
 * request (struct stop) passes through these steps on shard 0, and may be refused or aborted on the way:
 *
 *   stop_request   asks every shard to respond between two commands, because a shard cannot stop inside a script
 *   drain_begin    without NOW, pauses writes until the replicas have caught up, for at most shutdown-timeout
 *   drain_tick     also waits, within the same time, until a replica has replaced this primary;
 *                  waits for a promotion or a new AOF; and checks that its files are still in `dir`,
 *                  or that there is room for a keys file that will have the only copy of guarded data (warm.h)
 *   stop_begin     saves a snapshot if one is due, and stops the shards, which flush and fsync the AOF
 *
 * For example, SIGTERM reaches a primary that has `save 3600 1` and a replica that lags by 2 s. Writes pause, 2 s later
 * the replica has everything, the primary saves dump.rdb, and the process exits. In this file "drain" means that wait,
 * and not the drain of drain.h.
 *
 * A snapshot is saved with SAVE, or if save points are configured and NOSAVE is absent, but never during loading. Until
 * the initial AOF is complete, a restart would lose the data, so only FORCE shuts down then. If the AOF is incomplete
 * because of a full sync, or because its files have been moved or deleted (dir_watch.h), the shutdown waits instead of
 * failing.
 *
 * While a script is busy, the behavior follows Redis. SHUTDOWN without NOSAVE is refused. A signal waits for the script
 * to end, while clients get -BUSY and can kill it.
 *
 * NOW also ends a wait that has begun. If appendfsync always still holds back replies for a full disk, the shutdown
 * gives up their writes, and exits with status 1.
 *
 *   I1  The lists `stops` and `draining` belong to the holder of shard 0's baton.
 *   I2  Only the first request in `draining` can have paused writes. Later requests share its wait and its deadline.
 *   I3  The client that sent SHUTDOWN gets at most one error, after which `caller` is NULL. If the server stops, the
 *       client only sees its connection close.
 *   I4  That connection closes only when the process exits. Stop scripts take the close to mean that the AOF and the
 *       keys file are durable, and that another server can have the files. */
#include "shards/server/process/shutdown.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/scripts.h"
#include "core/config/sections/snapshots.h"
#include "core/config/sections/tls.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/execute/scripts/script_busy.h"
#include "shards/frontend/clients/listeners.h"
#include "shards/replication/backup/backup.h"
#include "shards/replication/role/repl_handover.h"
#include "shards/replication/role/replication.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/slots/slots.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier.h"
#include "shards/storage/flash/tier_health.h"
#include "shards/storage/health/health.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/aof_toggle.h"
#include "shards/storage/persistence/dir_watch.h"
#include "shards/storage/persistence/disk_stall.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/recovery/recovery.h"
#include "shards/storage/recovery/warm.h"
#include "shards/storage/recovery/warm_save.h"

#include <inttypes.h>
#include <signal.h>
#include <unistd.h>

/* Removes the pid file and the Unix socket, and ends the process without freeing anything. Any thread. */
[[noreturn]] static void shutdown_exit(struct server *server, int status) {
    runtime_file_remove(&server->listeners->unix_file);
    if (server->pid_file)
        runtime_file_remove(&server->pid_file->file);
    _exit(status);
}

[[noreturn]] void shutdown_exit_now(struct server *server) {
    logger_log(&server->logger, LOGLEVEL_WARNING,
               "Aborting a script or command that cannot be killed: exiting immediately");
    if (server->aof->lock >= 0)
        io_fs_sync_volume(server->fs, server->aof->lock);
    shutdown_exit(server, 0);
}

[[noreturn]] void shutdown_exit_stalled(struct server *server) {
    logger_log(
        &server->logger, LOGLEVEL_WARNING,
        "Exiting without waiting for the stalled file operation. The last writes may not have reached the "
        "disk yet.");
    shutdown_exit(server, 1);
}

void shutdown_while_busy(struct server *server) {
    if (!script_busy_kill_all(server))
        shutdown_exit_now(server);
    atomic_store(&server->shutdown->is_nosave, true);
    server_stop(server);
}

/* True if the data set is in memory. It is false while only the files have the data, as during loading. Saving would
 * then overwrite them with an incomplete copy. */
static bool has_data_set(const struct server *server) {
    return !gate_is_loading(server) && server->save->hold != RDB_SAVE_HOLD_EMPTIED;
}

bool shutdown_must_save(const struct server *server, unsigned options) {
    if (server->config->is_sentinel || !has_data_set(server) || (options & CONFIG_SHUTDOWN_NOSAVE))
        return false;
    return (options & CONFIG_SHUTDOWN_SAVE) || config_snapshots(server->config)->save.count > 0;
}

/* Whether a server whose shards have ended should save for a warm restart. On the main thread. */
static bool shutdown_may_keep_data(const struct server *server) {
    return has_data_set(server) && !atomic_load(&server->shutdown->is_nosave);
}

bool shutdown_is_unsafe(const struct shard *shard, unsigned options) {
    if (!shard->slots || (options & (CONFIG_SHUTDOWN_SAFE | CONFIG_SHUTDOWN_FORCE)) != CONFIG_SHUTDOWN_SAFE)
        return false;
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        if (slots_view(shard)->owner[slot] == CLUSTER_VIEW_MYSELF)
            return true;
    return false;
}

/* True if the server may stop without a loadable AOF. This is the case if the AOF's files have been moved or deleted,
 * the rewrite that should replace them has failed, and either NOSAVE was given or `dir` itself is gone. Redis exits in
 * both cases, and test harnesses rely on it. */
static bool may_abandon_aof(const struct server *server, unsigned options) {
    return server->rewrite->is_orphaned && !server->rewrite->is_last_ok &&
           ((options & CONFIG_SHUTDOWN_NOSAVE) || gate_aof_fault(server) == ERR_NOTFOUND);
}

/* Returns false and logs the reason if the AOF is not loadable yet and FORCE is not set. */
static bool shutdown_may_begin(struct server *server, unsigned options) {
    bool is_forced = (options & CONFIG_SHUTDOWN_FORCE) != 0;
    if (!config_aof(server->config)->appendonly || !has_data_set(server) ||
        aof_rewrite_is_aof_loadable(server))
        return true;
    if (may_abandon_aof(server, options)) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Shutting down without an AOF: it could not be written.");
        return true;
    }
    logger_log(&server->logger, LOGLEVEL_WARNING,
               is_forced ? "Writing initial AOF. Exit anyway." : "Writing initial AOF, can't exit.");
    if (!is_forced && !server->rewrite->is_last_ok)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Correct the error of the last AOF rewrite, or give up the data with SHUTDOWN FORCE.");
    return is_forced;
}

bool shutdown_parse_options(int argc, const struct bytes *argv, unsigned *options_out) {
    static const struct {
        const char *word;
        unsigned bit;
    } words[] = {
        {"save", CONFIG_SHUTDOWN_SAVE}, {"nosave", CONFIG_SHUTDOWN_NOSAVE},
        {"now", CONFIG_SHUTDOWN_NOW},   {"force", CONFIG_SHUTDOWN_FORCE},
        {"safe", CONFIG_SHUTDOWN_SAFE}, {"failover", CONFIG_SHUTDOWN_FAILOVER},
        {"abort", SHUTDOWN_ABORT},
    };
    unsigned both = CONFIG_SHUTDOWN_SAVE | CONFIG_SHUTDOWN_NOSAVE;
    unsigned seen = 0;
    for (int i = 1; i < argc; i++) {
        unsigned bit = 0;
        for (size_t w = 0; w < COUNT_OF(words); w++)
            if (bytes_is_word(argv[i], words[w].word))
                bit = words[w].bit;
        if (bit == 0)
            return false;
        seen |= bit;
    }
    *options_out = seen;
    return !((seen & SHUTDOWN_ABORT) && seen != SHUTDOWN_ABORT) && (seen & both) != both;
}

bool shutdown_is_nosave(const struct command *command, int argc, const struct bytes *argv) {
    unsigned options;
    unsigned decisive = CONFIG_SHUTDOWN_NOSAVE | CONFIG_SHUTDOWN_SAFE | CONFIG_SHUTDOWN_FAILOVER;
    return command_has(command, TRAIT_STOPS_SERVER) && shutdown_parse_options(argc, argv, &options) &&
           (options & decisive) == CONFIG_SHUTDOWN_NOSAVE;
}

enum shutdown_need { NEED_SAVE, NEED_KEYS_FILE, NEED_NOTHING };

/* True if a shutdown with these options would write neither a snapshot nor a new AOF. */
static bool has_nothing_to_save(const struct server *server, const struct config *config, unsigned options) {
    if (options & (CONFIG_SHUTDOWN_SAVE | CONFIG_SHUTDOWN_SAFE))
        return false;
    return ((options & CONFIG_SHUTDOWN_NOSAVE) || config_snapshots(config)->save.count == 0) &&
           (!config_aof(config)->appendonly || aof_rewrite_is_aof_loadable(server));
}

/* True if only the keys file of a warm restart would keep the writes. */
static bool needs_keys_file(const struct config *config, unsigned options) {
    return config_restarts_warm(config) && !config_aof(config)->appendonly &&
           !(options & CONFIG_SHUTDOWN_NOSAVE);
}

bool shutdown_may_exit_on_signal(const struct server *server, int number) {
    if (number == 0)
        return false;
    int need = atomic_load(number == SIGTERM ? &server->shutdown->need_on_sigterm
                                             : &server->shutdown->need_on_sigint);
    return need == NEED_NOTHING || (need == NEED_KEYS_FILE && tier_health_get(server).is_blocked);
}

bool shutdown_is_hopeless(const struct server *server, bool has_stalled_file) {
    return tier_health_get(server).is_blocked ||
           (has_stalled_file && !atomic_load(&server->shutdown->needs_keys_file));
}

static int find_need(const struct server *server, const struct config *config, unsigned options) {
    if (!has_nothing_to_save(server, config, options))
        return NEED_SAVE;
    return needs_keys_file(config, options) ? NEED_KEYS_FILE : NEED_NOTHING;
}

void shutdown_publish(struct server *server, const struct config *config) {
    struct shutdown *shutdown = server->shutdown;
    atomic_store(&shutdown->busy_threshold_ms, config_scripts(config)->busy_reply_threshold);
    atomic_store(&shutdown->is_protected_mode, config_network(config)->protected_mode);
    atomic_store(&shutdown->certified_user_field, config_tls(config)->tls_auth_clients_user);
    atomic_store(&shutdown->need_on_sigint,
                 find_need(server, config, config_process(config)->shutdown_on_sigint));
    atomic_store(&shutdown->need_on_sigterm,
                 find_need(server, config, config_process(config)->shutdown_on_sigterm));
}

/* ---- start ---- */

/* One request to shut down. It is in shutdown->stops until every shard has responded. If it must wait longer, a copy of
 * it goes to shutdown->draining. */
struct stop {
    struct link link;        /* server->shutdown->stops */
    struct stop *next;       /* in server->shutdown->draining */
    unsigned options;        /* enum config_shutdown bits */
    bool has_paused_writes;  /* this request has paused writes, to let the replicas catch up */
    int number;              /* signal number; 0 for SHUTDOWN */
    struct deferred *caller; /* gets the error on failure; NULL for a signal or after the reply */
};

static void stop_reply_error(struct shard *shard, struct stop *stop, struct bytes error) {
    struct resp_out out;
    dcheck(stop->caller != NULL); /* I3 */
    resp_out_init(&out, &stop->caller->reply, stop->caller->request.proto);
    resp_error(&out, error);
    deferred_reply(shard, stop->caller);
    stop->caller = NULL;
}

static void stop_refuse(struct shard *shard, struct stop *stop) {
    if (stop->number == 0) {
        stop_reply_error(shard, stop, BYTES_LIT("ERR Errors trying to SHUTDOWN. Check logs."));
        return;
    }
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "%s received but errors trying to shut down the server, check the logs for more information",
               stop->number == SIGTERM ? "SIGTERM" : "SIGINT");
    (void)server_cancel_stop_signal(shard->server);
}

/* Returns false and logs the reason if SAFE forbids the shutdown. A node may get slots while its shutdown waits, so
 * this is checked before and after that wait. */
static bool stop_check_safe(struct shard *shard, const struct stop *stop) {
    if (!shutdown_is_unsafe(shard, stop->options))
        return true;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "Not shutting down, because SAFE was given and this node owns slots. Run CLUSTER FAILOVER "
               "on one of its replicas first.");
    return false;
}

/* The keys file is written after the shards have ended, when it is too late to refuse the shutdown. */
static bool stop_depends_on_keys_file(const struct server *server, const struct stop *stop) {
    return server->warm != NULL && warm_guards_data(server->config) &&
           needs_keys_file(server->config, stop->options) && !(stop->options & CONFIG_SHUTDOWN_FORCE) &&
           has_data_set(server) && !shutdown_must_save(server, stop->options);
}

/* Returns false and logs the reason if the data would be lost with the keys file. */
static bool stop_check_keys_file(struct server *server, const struct stop *stop) {
    if (server->shutdown->keys_fault == ERR_OK || !stop_depends_on_keys_file(server, stop))
        return true;
    logger_log(
        &server->logger, LOGLEVEL_WARNING,
        "%s (about %.1f MB) cannot be saved, can't exit: %s. Correct the error and stop the server again, "
        "write a snapshot with SHUTDOWN SAVE, or give up the unsaved data with SHUTDOWN NOSAVE.",
        server->warm->path, (double)eviction_published_bytes(server) / 1e6,
        err_explain(server->shutdown->keys_fault));
    return false;
}

static void stop_begin(struct shard *shard, struct stop *stop) {
    struct server *server = shard->server;
    if (stop->caller != NULL)
        deferred_resume(stop->caller);
    server->shutdown->wants_failover = (stop->options & CONFIG_SHUTDOWN_FAILOVER) != 0;
    atomic_store(&server->shutdown->is_forced, (stop->options & CONFIG_SHUTDOWN_FORCE) != 0);
    if (!stop_check_safe(shard, stop) || !shutdown_may_begin(server, stop->options) ||
        !stop_check_keys_file(server, stop)) {
        stop_refuse(shard, stop);
    } else if (!shutdown_must_save(server, stop->options)) {
        if (stop->options & CONFIG_SHUTDOWN_NOSAVE)
            atomic_store(&server->shutdown->is_nosave, true);
        atomic_store(&server->shutdown->needs_keys_file, stop_depends_on_keys_file(server, stop));
        server_stop(server); /* first, so that the caller is not resumed */
        if (stop->caller)    /* an empty reply completes the request; the client only sees the close */
            deferred_reply(shard, stop->caller);
    } else if (atomic_load(&server->is_stopping)) { /* it is too late to start a save (rdb_save_end) */
        if (stop->caller)
            deferred_reply(shard, stop->caller);
    } else if (!rdb_save_and_stop(shard, stop->caller, (stop->options & CONFIG_SHUTDOWN_FORCE) != 0)) {
        stop_refuse(shard, stop);
    }
}

/* Appends a copy of the request to those that wait. */
static void drain_join(struct server *server, const struct stop *stop) {
    struct stop **last = &server->shutdown->draining;
    dcheck(!stop->has_paused_writes || *last == NULL); /* I2 */
    health_set(server, HEALTH_SHUTTING_DOWN, true);
    if (stop->caller != NULL)
        deferred_pause(stop->caller);
    while (*last != NULL)
        last = &(*last)->next;
    *last = mem_alloc(sizeof *stop);
    **last = *stop;
}

static bool may_wait(const struct server *server, const struct stop *stop) {
    return !(stop->options & CONFIG_SHUTDOWN_NOW) && config_process(server->config)->shutdown_timeout != 0;
}

/* A handover can lose what a plain restart keeps: the successor may be stopping too, and may return last or empty. So
 * unless the operator asks for one, it happens only if this stop keeps nothing, or if elections protect the data. They
 * do not protect a snapshot that only this node saves. */
static bool may_hand_over(const struct server *server, const struct stop *stop) {
    const struct config *config = server->config;
    if (stop->options & CONFIG_SHUTDOWN_FAILOVER)
        return true;
    if (config_replication(config)->min_replicas_to_ack != 0)
        return config_is_persistent(config) || !(stop->options & CONFIG_SHUTDOWN_SAVE);
    return !config_aof(config)->appendonly && !shutdown_must_save(server, stop->options) &&
           !needs_keys_file(config, stop->options);
}

/* Pauses writes for the first request `stop`. Returns false if there is no replication to wait for. */
static bool drain_pause_writes(struct shard *shard, struct stop *stop) {
    if (!may_wait(shard->server, stop) || !replication_begin_drain(shard, may_hand_over(shard->server, stop)))
        return false;
    stop->has_paused_writes = true;
    logger_log(&shard->server->logger, LOGLEVEL_NOTICE, "Waiting for replicas before shutting down.");
    shard->server->shutdown->drain_deadline_ns =
        io_fresh_ns(shard->io) + (int64_t)config_process(shard->server->config)->shutdown_timeout * NS_PER_S;
    return true;
}

static bool must_wait_for_aof(const struct server *server, const struct stop *stop) {
    return !(stop->options & CONFIG_SHUTDOWN_FORCE) && has_data_set(server) &&
           !atomic_load(&server->is_stopping) && aof_toggle_is_replacing(server);
}

static bool must_wait_for_promotion(const struct server *server, const struct stop *stop) {
    return !(stop->options & CONFIG_SHUTDOWN_FORCE) && shutdown_must_save(server, stop->options) &&
           !atomic_load(&server->is_stopping) && replication_is_promoting(server);
}

/* A check that has begun is not awaited during a stall, because it may be queued behind the stalled operation. */
static bool must_check_files(const struct server *server, const struct stop *stop) {
    bool has_files = dir_watch_can_check_aof(server) ||
                     (dir_watch_can_check(server) && stop_depends_on_keys_file(server, stop));
    return !(stop->options & CONFIG_SHUTDOWN_FORCE) && has_files &&
           !(server->shutdown->is_checking && disk_stall_is_any(server));
}

static void drain_tick(struct shard *shard, bool is_checked);

static void drain_on_checked(struct shard *shard, enum err keys_fault) {
    struct server *server = shard->server;
    server->shutdown->is_checking = false;
    server->shutdown->keys_fault = keys_fault;
    if (server->shutdown->draining != NULL && atomic_load(&server->busy_shards) == 0)
        drain_tick(shard, true);
    server->shutdown->keys_fault = ERR_OK;
}

/* Starts a check of the AOF's files or of the room for the keys file, unless one is running. It comes after all other
 * waiting, so that the disk has no time to change again. */
static void drain_check_files(struct shard *shard) {
    struct server *server = shard->server;
    bool needs_room = stop_depends_on_keys_file(server, server->shutdown->draining);
    if (!server->shutdown->is_checking)
        dir_watch_check(shard, needs_room ? warm_save_probe : NULL, drain_on_checked);
    server->shutdown->is_checking = true;
}

static void drain_begin(struct shard *shard, struct stop *stop) {
    struct server *server = shard->server;
    struct shutdown *shutdown = server->shutdown;
    if (!stop_check_safe(shard, stop)) {
        stop_refuse(shard, stop);
        return;
    }
    bool is_waiting = shutdown->draining != NULL && shutdown->draining->has_paused_writes;
    if (is_waiting ? may_wait(server, stop) : shutdown->draining == NULL && drain_pause_writes(shard, stop)) {
        drain_join(shard->server, stop);
    } else if (must_wait_for_aof(server, stop)) {
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Waiting for the AOF rewrite before shutting down.");
        drain_join(shard->server, stop);
    } else if (must_wait_for_promotion(server, stop)) {
        drain_join(shard->server, stop);
    } else if (must_check_files(server, stop)) {
        /* The request overtakes those that wait for replicas, as it does when there are no files to check. */
        for (struct stop *older = shutdown->draining; is_waiting && older != NULL; older = older->next)
            older->options = stop->options | CONFIG_SHUTDOWN_NOW;
        drain_join(shard->server, stop);
        drain_check_files(shard);
    } else {
        stop_begin(shard, stop);
    }
}

/* Frees the waiting requests, and resumes writes unless the server is stopping. A final save pauses writes by
 * itself. */
static void drain_end(struct server *server) {
    bool has_paused_writes = server->shutdown->draining->has_paused_writes;
    for (struct stop *stop; (stop = server->shutdown->draining) != NULL; mem_free(stop))
        server->shutdown->draining = stop->next;
    health_set(server, HEALTH_SHUTTING_DOWN, false);
    if (has_paused_writes && !atomic_load(&server->is_stopping))
        replication_end_drain(server);
}

/* Returns NULL if the replicas have caught up and any handover has ended. Otherwise returns the warning for a shutdown
 * that goes on regardless. `may_wait_out` is set if waiting can still help. */
static const char *drain_find_shortfall(const struct server *server, bool *may_wait_out) {
    enum repl_handover handover = repl_handover_progress(server);
    *may_wait_out = false;
    if (!server->shutdown->draining->has_paused_writes || handover == REPL_HANDOVER_DONE ||
        (server->shutdown->draining->options & CONFIG_SHUTDOWN_NOW))
        return NULL;
    *may_wait_out = true;
    if (!replication_is_drained(server))
        return "Lagging replicas did not catch up within shutdown-timeout. Shutting down anyway, so they may "
               "lack the last writes.";
    if (handover == REPL_HANDOVER_DRAINING || handover == REPL_HANDOVER_REQUESTED)
        return "No replica has replaced this primary within shutdown-timeout. Shutting down anyway.";
    *may_wait_out = false;
    return handover == REPL_HANDOVER_DECLINED && server->gossip == NULL /* the bus logs its own reason */
               ? "No sentinel can replace this primary now; their logs give the reason after -handover. "
                 "Shutting down anyway."
               : NULL;
}

/* Starts the shutdown if the waiting requests have nothing left to wait for. `is_checked` is true directly after
 * the check of drain_check_files. */
static void drain_tick(struct shard *shard, bool is_checked) {
    struct server *server = shard->server;
    if (must_wait_for_aof(server, server->shutdown->draining) ||
        must_wait_for_promotion(server, server->shutdown->draining))
        return;
    bool may_wait_longer;
    const char *shortfall = drain_find_shortfall(server, &may_wait_longer);
    if (may_wait_longer && io_fresh_ns(shard->io) < server->shutdown->drain_deadline_ns)
        return;
    if (!is_checked && must_check_files(server, server->shutdown->draining)) {
        drain_check_files(shard);
        return;
    }
    if (shortfall != NULL)
        logger_log(&server->logger, LOGLEVEL_WARNING, "%s", shortfall);
    for (struct stop *stop = server->shutdown->draining; stop != NULL; stop = stop->next) {
        if (!atomic_load(&server->is_stopping))
            stop_begin(shard, stop);
        else if (stop->caller != NULL) /* another request is stopping the server already */
            deferred_reply(shard, stop->caller);
    }
    drain_end(server);
}

unsigned shutdown_count_callers(const struct shutdown *shutdown) {
    unsigned count = 0;
    for (const struct stop *stop = shutdown->draining; stop != NULL; stop = stop->next)
        count += stop->caller != NULL;
    return count;
}

void shutdown_describe(const struct server *server, struct buf *text) {
    if (server->shutdown->draining == NULL)
        return;
    int64_t left_ms = (server->shutdown->drain_deadline_ns - io_fresh_ns(server->shards[0]->io)) / NS_PER_MS;
    buf_printf(text, "shutdown_in_milliseconds:%" PRId64 "\r\n", MAX_OF(left_ms, 0));
}

const char *shutdown_cancel(struct shard *shard) {
    if (!rdb_save_can_abort_stop(shard->server))
        return "ERR It is too late to abort the shutdown: the final snapshot is in its last step.";
    if (repl_handover_progress(shard->server) == REPL_HANDOVER_REQUESTED)
        return "ERR It is too late to abort the shutdown: a replica is replacing this primary.";
    struct stop *stop = shard->server->shutdown->draining;
    bool is_canceled = server_cancel_stop_signal(shard->server) || stop != NULL;
    if (stop != NULL) {
        for (; stop != NULL; stop = stop->next)
            if (stop->caller != NULL)
                stop_refuse(shard, stop);
        drain_end(shard->server);
    }
    return rdb_save_abort_stop(shard) || is_canceled ? NULL : "ERR No shutdown in progress.";
}

/* Runs once every shard has been between two commands since the request. */
static void stop_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    struct stop *stop = scatter_gather_input(gather);
    struct server *server = shard->server;
    bool is_busy = atomic_load(&server->busy_shards) != 0;
    (void)out;
    link_remove(&stop->link);
    if (stop->number ? !is_busy && atomic_load(&server->stop_signal) != 0 : stop->caller != NULL)
        drain_begin(shard, stop);
}

static void stop_request(struct shard *shard, unsigned options, int number, struct deferred *caller) {
    static const struct scatter_gather_ops how = {.finish = stop_finish, .free_input = mem_free};
    dcheck(shard->index == 0); /* I1 */
    struct stop *stop = mem_zalloc(sizeof *stop);
    *stop = (struct stop){.options = options, .number = number, .caller = caller};
    link_push_back(&shard->server->shutdown->stops, &stop->link);
    /* Retry the rewrite of an orphaned AOF: the operator may have removed what made the last attempt fail. */
    if (shard->server->rewrite->is_orphaned)
        aof_rewrite_retry_orphaned(shard->server);
    scatter_gather_start_silent(shard, &how, stop);
}

void shutdown_by_command(struct shard *shard, unsigned options, struct deferred *caller) {
    stop_request(shard, options, 0, caller);
}

/* ---- while a script is busy ---- */

/* Handles a SHUTDOWN that arrived before a script became busy, in the same way as busy_loop.c handles one that arrives
 * later: NOSAVE stops the server, and any other gets -BUSY. */
static void stop_handle_busy(struct shard *shard, struct stop *stop) {
    struct buf error;
    if ((stop->options & CONFIG_SHUTDOWN_NOSAVE) && !shutdown_is_unsafe(shard, stop->options)) {
        shutdown_while_busy(shard->server);
        return;
    }
    buf_init(&error);
    busy_put_error(shard->server, &error);
    stop_reply_error(shard, stop, buf_bytes(&error));
    buf_deinit(&error);
}

void shutdown_tick(struct shard *shard) {
    struct server *server = shard->server;
    bool is_busy = atomic_load(&server->busy_shards) != 0;
    shutdown_publish(server, shard->engine.config);
    if (server->shutdown->draining != NULL && !is_busy)
        drain_tick(shard, false);
    bool is_requested = server->shutdown->draining != NULL;
    LINK_FOR_EACH (struct stop, stop, &server->shutdown->stops, link) {
        is_requested |= stop->number != 0;
        if (is_busy && stop->caller)
            stop_handle_busy(shard, stop);
    }
    int number = atomic_load(&server->stop_signal);
    if (UNLIKELY(number != 0) && !is_requested && !is_busy && rdb_save_can_stop(server) &&
        !atomic_load(&server->is_stopping))
        stop_request(shard,
                     number == SIGTERM ? config_process(server->config)->shutdown_on_sigterm
                                       : config_process(server->config)->shutdown_on_sigint,
                     number, NULL);
}

/* ---- signals ---- */

static void stop_on_signal(struct shard *shard, struct message *message) {
    mem_free(message);
    shutdown_tick(shard);
}

void shutdown_by_signal(struct server *server, int number) {
    if (atomic_exchange(&server->stop_signal, number) != 0)
        return; /* a shutdown is already pending */
    struct message *message = mem_zalloc(sizeof *message);
    message->run = stop_on_signal;
    if (!gate_is_loading(server) && background_io_post(server, message))
        return;
    mem_free(message);
    server_stop(server);
}

/* Saves what the next start continues from, once all other threads have ended. Returns false if data is lost. */
static bool save_for_restart(struct server *server, bool has_failed) {
    bool has_aof = server->shutdown->has_aof;
    bool is_warm = server->warm != NULL && config_restarts_warm(server->config) && !has_failed &&
                   !recovery_has_failed(server->recovery) && shutdown_may_keep_data(server);
    struct buf state = {0};
    if (has_aof || is_warm)
        replication_save_state(server, has_aof, &state);
    struct warm_save_options options = {.node_id = gossip_host_node_id(server),
                                        .has_aof = has_aof,
                                        .is_forced = atomic_load(&server->shutdown->is_forced),
                                        .repl_state = buf_bytes(&state),
                                        .exit_stalled = shutdown_exit_stalled};
    bool is_kept = !is_warm || warm_save(server, &options);
    buf_deinit(&state);
    return is_kept;
}

void shutdown_finish(struct server *server) {
    bool is_drained = true;
    for (unsigned i = 0; i < server->shard_count; i++)
        is_drained &= tier_is_drained(server->shards[i]);
    if (!save_for_restart(server, server->has_failed || !is_drained))
        server->has_failed = true;
    if (!is_drained) { /* the AOF has been closed as usual */
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Exiting without waiting for the stalled flash device. Check it before the next start.");
        shutdown_exit(server, 1);
    }
    if (backup_is_abandoned(server))
        shutdown_exit(server, server->has_failed ? 1 : 0);
}
