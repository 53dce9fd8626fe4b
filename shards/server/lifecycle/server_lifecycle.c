/* server_lifecycle.c: server start-up and shutdown.
 *
 * At start-up each shard thread pins itself and opens its event loop. Then shard 0 opens the listeners, the data is
 * loaded while clients get -LOADING (loading.h), and the shards start serving.
 *
 * Shutdown sets is_stopping and wakes every thread. Each shard closes its connections, and waits for their commands in
 * flight. It then keeps processing messages until all shards have got that far (server_wait_for_all_shards), so that no
 * shard is sent to, visited or woken after its event loop is closed. */
#include "shards/server/lifecycle/server_lifecycle.h"

#include "core/base/heap.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/command/command_names.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/flash.h"
#include "core/config/sections/monitoring.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/io/io_system.h"
#include "core/io/io_worker.h"
#include "core/log/logger.h"
#include "core/os/address_space.h"
#include "core/os/cpu.h"
#include "core/os/process.h"
#include "net/tls_context.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/cluster/migration/migration.h"
#include "shards/cluster/rpc/node_call.h"
#include "shards/cluster/sentinel/sentinel_host.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/acl/acl_update.h"
#include "shards/execute/scripts/script_busy.h"
#include "shards/execute/txn/escalations.h"
#include "shards/frontend/clients/listeners.h"
#include "shards/frontend/clients/protocol_abuse.h"
#include "shards/pubsub/subscriber_index.h"
#include "shards/pubsub/tracking.h"
#include "shards/replication/backup/backup.h"
#include "shards/replication/role/replication.h"
#include "shards/request/gate/gate_state.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/inflight/port_request.h"
#include "shards/request/slots/slots.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard_loads.h"
#include "shards/runtime/yield.h"
#include "shards/search/query/search_indexing.h"
#include "shards/search/query/search_shared.h"
#include "shards/server/busy/watchdog.h"
#include "shards/server/lifecycle/banner.h"
#include "shards/server/lifecycle/dispatch.h"
#include "shards/server/lifecycle/event_loop.h"
#include "shards/server/lifecycle/server_hooks.h"
#include "shards/server/lifecycle/shard_lifecycle.h"
#include "shards/server/metrics/metrics_http.h"
#include "shards/server/process/shutdown.h"
#include "shards/storage/flash/tier.h"
#include "shards/storage/health/health.h"
#include "shards/storage/memory/defrag.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_listing.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/dir_watch.h"
#include "shards/storage/persistence/disk_stall.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/persistence/snapshot_budget.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery.h"
#include "shards/storage/recovery/reload.h"
#include "shards/storage/recovery/warm.h"
#include "shards/storage/script_store/function_store.h"
#include "shards/storage/script_store/script_store.h"

#include <errno.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

enum { WRITE_BUFFER_PROCESS_BYTES = 64 << 20, WRITE_BUFFER_BYTES_MIN = 6 << 20 };

static const struct io_backend *server_backend(const struct config *config) {
    switch (config_basalt(config)->io_backend) {
    case IO_BACKEND_URING: return IO_URING;
    case IO_BACKEND_EPOLL: return IO_EPOLL;
    case IO_BACKEND_AUTO: break;
    }
    return IO_AUTO;
}

/* How far the shards have got in starting and stopping. server->start_mutex guards the fields that are not atomic. */
struct server_progress {
    unsigned started;            /* shards whose event loop is open */
    unsigned failed;             /* shards that could not start */
    bool may_serve;              /* all shard threads have opened their event loop or failed, and may go on */
    atomic_bool has_fallen_back; /* a shard uses epoll because it could not use io_uring */
    atomic_uint shards_without_clients;  /* shards that have reached the first wait of server_end_shard */
    atomic_uint shards_without_messages; /* shards that have reached the second wait of server_end_shard */
    bool has_aof; /* the AOF was loadable when replication stopped; shard 0 sets it without the mutex */
};

/* One allocation holds the server and the state of its features; freeing the server frees all of it. */
struct server_block {
    struct server server;
    struct gate_shared gate;
    struct stats_shared stats;
    struct script_store scripts;
    struct escalations escalations;
    struct function_store functions;
    struct subscriber_index subscribers;
    struct tracking_shared tracking;
    struct eviction_shared eviction;
    struct defrag_shared defrag;
    struct aof_shared aof;
    struct disk_stall aof_stall;
    struct disk_stall rdb_stall;
    struct health_shared health;
    struct rdb_save save;
    struct snapshot_budget snapshot_budget;
    struct aof_rewrite rewrite;
    struct dir_watch dir_watch;
    struct loading loading;
    struct reload reload;
    struct acl_shared acl;
    struct search_shared search;
    struct script_busy_shared scripting;
    struct listeners listeners;
    struct shard_loads loads;
    struct port_history port_history;
    struct protocol_abuse abuse;
    struct shutdown shutdown;
    struct server_progress progress;
    struct metrics_http *http;      /* NULL without metrics-port */
    struct heap *heaps[SHARDS_MAX]; /* freed last: any object may have blocks of any heap */
    int parent_fd;                  /* see server_run */
};

static struct server_progress *server_progress_of(struct server *server) {
    return &CONTAINER_OF(server, struct server_block, server)->progress;
}

static struct server *server_alloc(void) {
    struct server_block *block = mem_zalloc_aligned(sizeof *block, CACHE_LINE_BYTES);
    struct server *server = &block->server;
    server->gate = &block->gate;
    server->stats = &block->stats;
    server->scripts = &block->scripts;
    server->escalations = &block->escalations;
    server->functions = &block->functions;
    server->subscribers = &block->subscribers;
    server->tracking = &block->tracking;
    server->eviction = &block->eviction;
    server->defrag = &block->defrag;
    server->aof = &block->aof;
    server->aof_stall = &block->aof_stall;
    server->rdb_stall = &block->rdb_stall;
    server->health = &block->health;
    server->save = &block->save;
    server->snapshot_budget = &block->snapshot_budget;
    server->rewrite = &block->rewrite;
    server->dir_watch = &block->dir_watch;
    server->loading = &block->loading;
    server->reload = &block->reload;
    server->acl = &block->acl;
    server->search = &block->search;
    server->scripting = &block->scripting;
    server->listeners = &block->listeners;
    server->loads = &block->loads;
    server->port_history = &block->port_history;
    server->abuse = &block->abuse;
    server->shutdown = &block->shutdown;
    return server;
}

bool server_rename_commands(const struct config *config, struct command_names **names_out) {
    *names_out = config->rename_count || config->is_sentinel ? command_names_new() : NULL;
    if (config->is_sentinel)
        command_names_select_sentinel(*names_out);
    for (size_t i = 0; i < config->rename_count; i++) {
        const struct config_rename *rename = &config->renames[i];
        const char *why;
        if (!command_names_rename(*names_out, bytes_cstr(rename->from), bytes_cstr(rename->to), &why)) {
            fprintf(stderr,
                    "\n*** FATAL CONFIG FILE ERROR (Basalt) ***\n>>> 'rename-command \"%s\" \"%s\"'\n%s\n",
                    rename->from, rename->to, why);
            return false;
        }
    }
    return true;
}

struct server *server_new_empty(struct config *config, const char *executable, char *why, size_t why_size) {
    const char *conflict = slots_prepare_config(config);
    if (conflict) {
        snprintf(why, why_size, "%s", conflict);
        return NULL;
    }
    struct server *server = server_alloc();
    server->supervisor = SUPERVISED_NONE;
    if (!cpu_plan_make(&server->cpus, (unsigned)config_basalt(config)->shards,
                       config_basalt(config)->cpu_list, SHARDS_MAX, why, why_size)) {
        mem_free(server);
        return NULL;
    }
    server->config = config;
    server->tls = tls_context_new(&server->logger);
    server->aof->lock = -1;
    pthread_mutex_init(&server->redirect.mutex, NULL);
    pthread_mutex_init(&server->listeners->mutex, NULL);
    server->snapshot = config_clone(config);
    acl_update_init(server);
    server->shard_count = server->cpus.shard_count;
    server->placement = engine_placement(config, server->shard_count);
    server->write_buffer_bytes =
        server_budget_share(server, WRITE_BUFFER_PROCESS_BYTES, WRITE_BUFFER_BYTES_MIN);
    server->hash_seed = config_process(config)->hash_seed
                            ? keyhash_hash(bytes_cstr(config_process(config)->hash_seed), 0)
                            : server_random();
    server->handlers = config->is_sentinel ? dispatch_sentinel_handlers() : dispatch_handlers();
    server->hooks = server_hooks();
    server->backend = server_backend(config);
    server->fs = io_system_fs();
    server->start_ms = io_clock_ns(CLOCK_REALTIME) / NS_PER_S * MS_PER_S;
    rdb_save_init(server->save, server->start_ms / MS_PER_S);
    aof_rewrite_init(server->rewrite);
    server->executable = mem_alloc(strlen(executable) + 1);
    memcpy(server->executable, executable, strlen(executable) + 1);
    server_make_id(server->run_id);
    atomic_init(&server->shutdown->on_sigint, config_process(config)->shutdown_on_sigint);
    atomic_init(&server->shutdown->on_sigterm, config_process(config)->shutdown_on_sigterm);
    link_init_head(&server->shutdown->stops);
    stamp_clock_init(&server->stamp_clock);
    atomic_init(&server->is_visiting_on, config_basalt(config)->visiting);
    pthread_mutex_init(&server->start_mutex, NULL);
    pthread_mutex_init(&server->scripting->busy_mutex, NULL);
    pthread_cond_init(&server->start_changed, NULL);
    subscriber_index_init(server->subscribers, server->shard_count, server->hash_seed);
    search_shared_init(server->search);
    script_store_init(server->scripts);
    function_store_init(server->functions, config_basalt(config)->redis_version);
    server->functions->logger = &server->logger;
    server->shards = mem_zalloc(server->shard_count * sizeof(struct shard *));
    return server;
}

/* Before the shards run: adds memory that the server has without any keys or clients. */
static void server_add_base_bytes(struct server *server, int64_t bytes) {
    server->used_peak.bytes = server->base_bytes += (uint64_t)bytes;
    atomic_fetch_add_explicit(&server->used_bytes, bytes, memory_order_relaxed);
}

struct server *server_new(struct config *config, const char *executable, char *why, size_t why_size) {
    struct server *server = server_new_empty(config, executable, why, why_size);
    if (server)
        server->ticks_per_us = cycles_per_us();
    for (unsigned i = 0; server && i < server->shard_count; i++) {
        server->shards[i] = shard_new(server, i);
        server_add_base_bytes(server, (int64_t)mem_usable(server->shards[i]));
    }
    return server;
}

struct shard_place {
    struct server *server;
    unsigned index;
};

/* Creates one shard in a new heap. It runs on the shard's CPU, and a heap shares no page with other shards, so even the
 * shard's small blocks are on its NUMA node. */
static void server_add_shard(void *ctx) {
    const struct shard_place *place = ctx;
    struct server *server = place->server;
    struct heap *heap = address_space_fits_heaps(server->shard_count) ? heap_new() : heap_new_without_slabs();
    CONTAINER_OF(server, struct server_block, server)->heaps[place->index] = heap;
    struct heap *outer = mem_use_heap(heap);
    server->shards[place->index] = shard_new(server, place->index);
    shard_set_heap(server->shards[place->index], heap);
    int64_t bytes = heap_counted_bytes(heap);
    heap_count(heap, -bytes);
    server_add_base_bytes(server, bytes);
    mem_use_heap(outer);
}

void server_add_shards(struct server *server) {
    bool has_replicaof = config_replication(server->config)->replicaof.count != 0;
    replication_restore_role(server);
    server->ticks_per_us = cycles_per_us();
    for (unsigned i = 0; i < server->shard_count; i++)
        cpu_run_on(server->cpus.cpus[i].id, server_add_shard, &(struct shard_place){server, i});
    replication_note_configured_role(server, has_replicaof);
}

void server_free(struct server *server) {
    for (unsigned i = 0; i < server->shard_count && server->shards[i]; i++)
        shard_free(server->shards[i]);
    mem_free(server->shards);
    subscriber_index_deinit(server->subscribers);
    search_shared_deinit(server->search);
    script_store_deinit(server->scripts);
    function_store_deinit(server->functions);
    mem_free(server->executable);
    linked_keys_free(server->linked_keys);
    tls_context_free(server->tls);
    mem_free(server->listeners->ports);
    mem_free(server->shutdown->draining);
    recovery_free(server->recovery);
    if (server->aof->lock >= 0)
        io_fs_close(server->fs, server->aof->lock);
    acl_update_deinit(server);
    config_free(server->snapshot);
    cpu_plan_free(&server->cpus);
    pthread_mutex_destroy(&server->start_mutex);
    pthread_mutex_destroy(&server->redirect.mutex);
    pthread_mutex_destroy(&server->scripting->busy_mutex);
    pthread_cond_destroy(&server->start_changed);
    for (unsigned i = 0; i < server->shard_count; i++)
        heap_delete(CONTAINER_OF(server, struct server_block, server)->heaps[i]);
    mem_free(server);
}

/* ---- a shard's thread ---- */

/* Reports whether the shard could open its event loop. If it could, waits until server_run lets the shards go on. */
static void server_count_start(struct shard *shard, bool is_ok) {
    struct server *server = shard->server;
    pthread_mutex_lock(&server->start_mutex);
    shard->is_open = is_ok;
    server_progress_of(server)->started += is_ok;
    server_progress_of(server)->failed += !is_ok;
    pthread_cond_broadcast(&server->start_changed);
    while (is_ok && !server_progress_of(server)->may_serve)
        pthread_cond_wait(&server->start_changed, &server->start_mutex);
    pthread_mutex_unlock(&server->start_mutex);
}

/* Counts this shard in `arrivals`, and runs the event loop until all shards are counted. */
static void server_wait_for_all_shards(struct shard *shard, atomic_uint *arrivals) {
    atomic_fetch_add_explicit(arrivals, 1, memory_order_acq_rel);
    while (atomic_load_explicit(arrivals, memory_order_acquire) < shard->server->shard_count) {
        event_loop_run_once(shard, false);
        sched_yield();
        YIELD_SPIN();
    }
}

static void server_log_lost_writes(const struct shard *shard) {
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "Shard %u: the AOF could not be flushed at shutdown, the latest writes are lost",
               shard->index);
}

void server_end_shard(struct shard *shard) {
    struct server *server = shard->server;
    if (shard->index == 0 && server->supervisor == SUPERVISED_SYSTEMD)
        process_notify("STOPPING=1\n");
    if (shard->index == 0)
        listeners_close(server);
    if (shard->index == 0) {
        background_io_abandon(shard, BACKGROUND_LOOKUPS);
        metrics_http_stop(CONTAINER_OF(server, struct server_block, server)->http, shard);
        if (server->gossip)
            gossip_host_stop(shard, server->shutdown->wants_failover);
        migration_stop_tasks(shard);
        backup_stop(shard);
        dir_watch_end(shard);
        rdb_save_end(shard);
        aof_rewrite_end(shard);
        SHARD_WAIT_UNTIL(shard, aof_listing_is_idle(server));
        replication_stop(shard);
        server_progress_of(server)->has_aof = aof_rewrite_is_aof_loadable(server);
    }
    node_call_stop(shard);
    event_loop_close_conns(shard);
    search_indexing_stop(shard);
    tier_stop(shard);
    if (server->sentinel)
        sentinel_host_stop(shard);
    server_wait_for_all_shards(shard, &server_progress_of(server)->shards_without_clients);
    event_loop_run_once(shard, false);
    if (shard->index == 0)
        migration_stop_jobs(shard);
    tier_drain(shard);
    server_wait_for_all_shards(shard, &server_progress_of(server)->shards_without_messages);
    bool is_lost = atomic_load(&server->aof->is_lost);
    if (shard->aof && aof_close(shard, server->aof->epoch + 1) != ERR_OK)
        is_lost = true;
    if (is_lost) {
        atomic_store(&server->aof->is_lost, true);
        server_log_lost_writes(shard);
    }
    pthread_mutex_lock(&server->start_mutex);
    shard->is_open = false;
    pthread_cond_broadcast(&server->start_changed);
    pthread_mutex_unlock(&server->start_mutex);
    if (tier_is_drained(shard))
        event_loop_close(shard);
}

/* Closes a shard after another failed to start. There are no clients or messages yet. */
static void server_abandon_shard(struct shard *shard) {
    pthread_mutex_lock(&shard->server->start_mutex);
    shard->is_open = false;
    pthread_mutex_unlock(&shard->server->start_mutex);
    event_loop_close(shard);
}

static void server_report_listening(struct server *server) {
    int parent_fd = CONTAINER_OF(server, struct server_block, server)->parent_fd;
    banner_log_listening(server);
    if (parent_fd >= 0)
        process_release_parent(parent_fd);
}

/* Opens the listeners (shard 0) and loads the data. Stops the server on failure. */
static void server_begin_shard(struct shard *shard) {
    struct server *server = shard->server;
    bool is_first = shard->index == 0;
    bool ok = !is_first ||
              (listeners_open(server) && (!server->config->is_sentinel || sentinel_host_start(shard)) &&
               (!server->gossip || gossip_host_start(shard)));
    if (!ok)
        server_stop(server);
    else if (is_first)
        server_report_listening(server);
    bool is_loaded = !server->recovery || recovery_run(server->recovery, shard);
    if (!is_first)
        return;
    bool is_stopped = atomic_load(&server->is_stopping);
    if (ok && is_loaded && !is_stopped) {
        if (server->gossip)
            gossip_host_join(shard);
        if (server->pid_file)
            process_pid_file_claim(server->pid_file, &server->logger);
        listeners_report_ready(server);
    }
    if (ok && (is_loaded || is_stopped))
        return;
    server->has_failed = true;
    server_stop(server);
}

void *server_shard_main(void *context) {
    struct shard *shard = context;
    struct server *server = shard->server;
    char why[256] = "";
    int cpu = server->cpus.cpus[shard->index].id;
    if (!cpu_pin(cpu))
        logger_log(&server->logger, LOGLEVEL_WARNING, "Shard %u could not be pinned to CPU %d: %s",
                   shard->index, cpu, strerror(errno));
    baton_claim(&shard->baton);
    mem_use_heap(shard->engine.heap);
    server_set_up_shard(shard);
    bool is_open = event_loop_open(shard, why, sizeof why);
    if (!is_open)
        logger_log(&server->logger, LOGLEVEL_WARNING, "Shard %u could not open its event loop: %s",
                   shard->index, why);
    else if (why[0] && !atomic_exchange(&server_progress_of(server)->has_fallen_back, true))
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Using epoll instead of io_uring: %s", why);
    server_count_start(shard, is_open);
    if (!is_open)
        return NULL;
    if (server_progress_of(server)->failed) {
        server_abandon_shard(shard);
        return NULL;
    }
    server_begin_shard(shard);
    atomic_store(&shard->busy->is_watched, true);
    while (!atomic_load_explicit(&server->is_stopping, memory_order_acquire)) {
        event_loop_run_once(shard, true);
        if (UNLIKELY(reload_is_requested(server->reload)))
            reload_run(shard);
        replication_load(shard);
    }
    atomic_store(&shard->busy->is_watched, false);
    if (shard->index == 0)
        reload_refuse(shard);
    server_end_shard(shard);
    return NULL;
}

/* Waits until every shard has opened its io or failed to. */
static bool server_wait_started(struct server *server) {
    pthread_mutex_lock(&server->start_mutex);
    while (server_progress_of(server)->started + server_progress_of(server)->failed < server->shard_count)
        pthread_cond_wait(&server->start_changed, &server->start_mutex);
    bool ok = server_progress_of(server)->failed == 0;
    pthread_mutex_unlock(&server->start_mutex);
    return ok;
}

static void server_prepare_recovery(struct server *server) {
    server->recovery = recovery_new(server);
    recovery_set_describe_stop(server->recovery, replication_describe_stop);
    recovery_set_serving(server->recovery);
    gate_close(server, GATE_LOADING);
}

/* Names the shard's thread, for top, perf and debuggers. */
static void server_name_thread(const struct shard *shard) {
    char name[16];
    snprintf(name, sizeof name, "shard-%u", shard->index % SHARDS_MAX);
    (void)pthread_setname_np(shard->thread, name);
}

/* Returns how many shard threads were created; the others count as failed. */
static unsigned server_create_threads(struct server *server) {
    unsigned count = 0;
    snapshot_budget_init(server->snapshot_budget);
    int error = background_io_start(server) ? 0 : errno;
    while (error == 0 && count < server->shard_count) {
        error = address_space_create_shard_thread(&server->shards[count]->thread, server_shard_main,
                                                  server->shards[count]);
        if (error == 0)
            server_name_thread(server->shards[count++]);
    }
    if (error != 0)
        logger_log(&server->logger, LOGLEVEL_WARNING, "Cannot create a thread (%s): " IO_WORKER_LIMIT_ADVICE,
                   strerror(error));
    for (unsigned i = count; i < server->shard_count; i++)
        server_count_start(server->shards[i], false);
    return count;
}

/* Starts the HTTP thread while the shards wait for may_serve. A failure counts like that of a shard. */
static bool server_start_metrics(struct server *server) {
    struct server_block *block = CONTAINER_OF(server, struct server_block, server);
    if (config_monitoring(server->config)->metrics_port && !(block->http = metrics_http_start(server)))
        server_progress_of(server)->failed++;
    return server_progress_of(server)->failed == 0;
}

static bool server_open_tier(struct server *server) {
    struct tier_restart_context context = {0};
    if (config_flash(server->config)->flash_dir != NULL)
        context = warm_context(server, gossip_host_node_id(server));
    if (recovery_has_preload(server)) /* other files than those of the shutdown */
        context.files = server_random();
    return tier_open(server, &context);
}

/* Saves what the next start continues from, once all other threads have ended. Returns false if data is lost. */
static bool server_save_for_restart(struct server *server, bool has_failed) {
    bool has_aof = server_progress_of(server)->has_aof;
    bool is_warm = tier_restart_find(server) != NULL && !has_failed &&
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

int server_run(struct server *server, int parent_fd) {
    CONTAINER_OF(server, struct server_block, server)->parent_fd = parent_fd;
    if (!server_open_tier(server))
        return 1;
    if (!server->config->is_sentinel && !recovery_has_preload(server))
        recovery_report_unused_aof(server);
    if (!server->config->is_sentinel && recovery_is_needed(server))
        server_prepare_recovery(server);
    disk_stall_tick(server, false);
    unsigned thread_count = server_create_threads(server);
    bool ok = server_wait_started(server) && server_start_metrics(server);
    if (ok)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "Running %u shard%s (one thread each), with %s for network I/O", server->shard_count,
                   num_plural(server->shard_count), io_backend_name(server->shards[0]->io));
    else
        atomic_store(&server->is_stopping, true);
    pthread_mutex_lock(&server->start_mutex);
    server_progress_of(server)->may_serve = true;
    pthread_cond_broadcast(&server->start_changed);
    pthread_mutex_unlock(&server->start_mutex);
    struct watchdog watchdog = {.server = server};
    if (ok)
        disk_stall_monitor(server, watchdog_sample, &watchdog);
    watchdog_deinit(&watchdog);
    for (unsigned i = 0; i < thread_count; i++)
        pthread_join(server->shards[i]->thread, NULL);
    background_io_stop(server);
    aof_listing_finish(server);
    bool has_failed = server_progress_of(server)->failed != 0 || server->has_failed;
    bool is_drained = true;
    for (unsigned i = 0; i < thread_count; i++)
        is_drained &= tier_is_drained(server->shards[i]);
    if (!server_save_for_restart(server, has_failed || !is_drained))
        has_failed = true;
    if (!is_drained)
        shutdown_exit_without_flash(server);
    if (backup_is_abandoned(server))
        shutdown_exit(server, has_failed ? 1 : 0);
    return has_failed ? 1 : 0;
}
