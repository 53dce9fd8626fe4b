/* server_lifecycle.c: server start-up and shutdown.
 *
 * At start-up each shard thread pins itself and opens its event loop. Then shard 0 opens the listeners, the data is
 * loaded while clients get -LOADING (loading.h), and the shards start serving.
 *
 * Shutdown sets is_stopping and wakes every thread. Each shard closes its connections, and waits for their commands in
 * flight. It then keeps processing messages until all shards have got that far (server_wait_for_all_shards), so that no
 * shard is sent to, visited or woken after its event loop is closed.
 *
 * Each step is an event of feature_event.h, and features.def says what the features do at it. */
#include "shards/server/lifecycle/server_lifecycle.h"

#include "core/base/heap.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/command/command_names.h"
#include "core/config/config_db_limits.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/process.h"
#include "core/io/io_system.h"
#include "core/io/io_worker.h"
#include "core/log/logger.h"
#include "core/os/address_space.h"
#include "core/os/cpu.h"
#include "core/os/process.h"
#include "core/os/shard_sizing.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"
#include "shards/server/lifecycle/banner.h"
#include "shards/server/lifecycle/dispatch.h"
#include "shards/server/lifecycle/event_loop.h"
#include "shards/server/lifecycle/features.h"
#include "shards/server/lifecycle/server_hooks.h"
#include "shards/server/lifecycle/shard_lifecycle.h"
#include "shards/server/lifecycle/start_check.h"

#include <errno.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>

static const struct io_backend *server_backend(const struct config *config) {
    switch (config_basalt(config)->io_backend) {
    case IO_BACKEND_URING: return IO_URING;
    case IO_BACKEND_EPOLL: return IO_EPOLL;
    case IO_BACKEND_AUTO: break;
    }
    return IO_AUTO;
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
    const char *conflict = start_check_placement(config);
    if (conflict) {
        snprintf(why, why_size, "%s", conflict);
        return NULL;
    }
    struct buf error = {0};
    if (!config_db_limits_check(config, &error)) {
        snprintf(why, why_size, "%.*s", (int)error.len, error.ptr);
        buf_deinit(&error);
        return NULL;
    }
    struct server *server = features_alloc_server();
    server->supervisor = SUPERVISED_NONE;
    if (!shard_sizing_plan(&server->cpus, config, why, why_size)) {
        mem_free(server);
        return NULL;
    }
    server->config = config;
    pthread_mutex_init(&server->redirect.mutex, NULL);
    server->snapshot = config_clone(config);
    server->shard_count = server->cpus.shard_count;
    server->placement = engine_placement(config, server->shard_count);
    server->hash_seed = config_process(config)->hash_seed
                            ? keyhash_hash(bytes_cstr(config_process(config)->hash_seed), 0)
                            : server_random();
    server->handlers = config->is_sentinel ? dispatch_sentinel_handlers() : dispatch_handlers();
    server->hooks = server_hooks();
    server->backend = server_backend(config);
    server->fs = io_system_fs();
    server->start_ms = io_clock_ns(CLOCK_REALTIME) / NS_PER_S * MS_PER_S;
    server->executable = mem_alloc(strlen(executable) + 1);
    memcpy(server->executable, executable, strlen(executable) + 1);
    server_make_id(server->run_id);
    stamp_clock_init(&server->stamp_clock);
    atomic_init(&server->is_visiting_on, config_basalt(config)->visiting);
    pthread_mutex_init(&server->start_mutex, NULL);
    pthread_cond_init(&server->start_changed, NULL);
    server->shards = mem_zalloc(server->shard_count * sizeof(struct shard *));
    features_run_main(FEATURE_INIT_SERVER, server);
    return server;
}

/* Before the shards run: adds memory that the server has without any keys or clients. */
static void server_add_base_bytes(struct server *server, int64_t bytes) {
    server->used_peak.bytes = server->base_bytes += (uint64_t)bytes;
}

struct server *server_new(struct config *config, const char *executable, char *why, size_t why_size) {
    struct server *server = server_new_empty(config, executable, why, why_size);
    if (server)
        server->ticks_per_us = cycles_per_us();
    for (unsigned i = 0; server && i < server->shard_count; i++) {
        server->shards[i] = shard_new(server, i);
        server_add_base_bytes(server, (int64_t)mem_usable(server->shards[i]));
    }
    if (server)
        features_run_main(FEATURE_INIT_DONE, server);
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
    server->lifecycle->heaps[place->index] = heap;
    struct heap *outer = mem_use_heap(heap);
    server->shards[place->index] = shard_new(server, place->index);
    shard_set_heap(server->shards[place->index], heap);
    int64_t bytes = heap_counted_bytes(heap);
    heap_count(heap, -bytes);
    /* The fixed state of further shards is a cost of their threads, like their stacks. If it counted, the same
     * maxmemory would hold fewer keys on a larger machine. That state must last as long as the shard: freeing
     * it would lower used_memory by bytes that were never added. */
    if (place->index == 0)
        server_add_base_bytes(server, bytes);
    mem_use_heap(outer);
}

void server_add_shards(struct server *server) {
    features_run_main(FEATURE_RESTORE_CONFIG, server);
    server->ticks_per_us = cycles_per_us();
    for (unsigned i = 0; i < server->shard_count; i++)
        cpu_run_on(server->cpus.cpus[i].id, server_add_shard, &(struct shard_place){server, i});
    features_run_main(FEATURE_INIT_DONE, server);
}

void server_free(struct server *server) {
    for (unsigned i = 0; i < server->shard_count && server->shards[i]; i++)
        shard_free(server->shards[i]);
    mem_free(server->shards);
    features_run_main(FEATURE_DEINIT_SERVER, server);
    mem_free(server->executable);
    config_free(server->snapshot);
    cpu_plan_free(&server->cpus);
    pthread_mutex_destroy(&server->start_mutex);
    pthread_mutex_destroy(&server->redirect.mutex);
    pthread_cond_destroy(&server->start_changed);
    for (unsigned i = 0; i < server->shard_count; i++)
        heap_delete(server->lifecycle->heaps[i]);
    mem_free(server);
}

/* ---- a shard's thread ---- */

/* Reports whether the shard could open its event loop. If it could, waits until server_run lets the shards go on. */
static void server_count_start(struct shard *shard, bool is_ok) {
    struct server *server = shard->server;
    pthread_mutex_lock(&server->start_mutex);
    shard->is_open = is_ok;
    server->lifecycle->started += is_ok;
    server->lifecycle->failed += !is_ok;
    pthread_cond_broadcast(&server->start_changed);
    while (is_ok && !server->lifecycle->may_serve)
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

void server_end_shard(struct shard *shard) {
    struct server *server = shard->server;
    if (shard->index == 0 && server->supervisor == SUPERVISED_SYSTEMD)
        process_notify("STOPPING=1\n");
    if (shard->index == 0)
        features_run_shard(FEATURE_STOP_SERVER, shard);
    features_run_shard(FEATURE_STOP_SHARD, shard);
    event_loop_close_conns(shard);
    features_run_shard(FEATURE_CLIENTS_CLOSED, shard);
    server_wait_for_all_shards(shard, &server->lifecycle->shards_without_clients);
    event_loop_run_once(shard, false);
    features_run_shard(FEATURE_DRAIN, shard);
    server_wait_for_all_shards(shard, &server->lifecycle->shards_without_messages);
    bool is_io_done = features_run_shard(FEATURE_CLOSE_FILES, shard);
    pthread_mutex_lock(&server->start_mutex);
    shard->is_open = false;
    pthread_cond_broadcast(&server->start_changed);
    pthread_mutex_unlock(&server->start_mutex);
    if (is_io_done)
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
    int parent_fd = server->lifecycle->parent_fd;
    banner_log_listening(server);
    if (parent_fd >= 0)
        process_release_parent(parent_fd);
}

/* Opens the listeners (shard 0) and loads the data. Stops the server on failure. */
static void server_begin_shard(struct shard *shard) {
    struct server *server = shard->server;
    bool is_first = shard->index == 0;
    bool ok = !is_first || features_run_shard(FEATURE_LISTEN, shard);
    if (!ok)
        server_stop(server);
    else if (is_first)
        server_report_listening(server);
    bool is_loaded = features_run_shard(FEATURE_LOAD, shard);
    if (!is_first)
        return;
    bool is_stopped = atomic_load(&server->is_stopping);
    if (ok && is_loaded && !is_stopped) {
        if (server->pid_file)
            process_pid_file_claim(server->pid_file, &server->logger);
        features_run_shard(FEATURE_READY, shard);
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
    else if (why[0] && !atomic_exchange(&server->lifecycle->has_fallen_back, true))
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Using epoll instead of io_uring: %s", why);
    server_count_start(shard, is_open);
    if (!is_open)
        return NULL;
    if (server->lifecycle->failed) {
        server_abandon_shard(shard);
        return NULL;
    }
    server_begin_shard(shard);
    event_loop_run(shard);
    server_end_shard(shard);
    return NULL;
}

/* Waits until every shard has opened its io or failed to. */
static bool server_wait_started(struct server *server) {
    pthread_mutex_lock(&server->start_mutex);
    while (server->lifecycle->started + server->lifecycle->failed < server->shard_count)
        pthread_cond_wait(&server->start_changed, &server->start_mutex);
    bool ok = server->lifecycle->failed == 0;
    pthread_mutex_unlock(&server->start_mutex);
    return ok;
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

int server_run(struct server *server, int parent_fd) {
    server->lifecycle->parent_fd = parent_fd;
    if (!features_run_main(FEATURE_OPEN_FILES, server))
        return 1;
    unsigned thread_count = server_create_threads(server);
    if (server_wait_started(server) && !features_run_main(FEATURE_START_THREADS, server))
        server->lifecycle->failed++; /* the shards then close as if one of them had failed */
    bool ok = server->lifecycle->failed == 0;
    if (ok)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "Running %u shard%s (one thread each), with %s for network I/O", server->shard_count,
                   num_plural(server->shard_count), io_backend_name(server->shards[0]->io));
    else
        atomic_store(&server->is_stopping, true);
    pthread_mutex_lock(&server->start_mutex);
    server->lifecycle->may_serve = true;
    pthread_cond_broadcast(&server->start_changed);
    pthread_mutex_unlock(&server->start_mutex);
    if (ok)
        features_run_main(FEATURE_SUPERVISE, server);
    for (unsigned i = 0; i < thread_count; i++)
        pthread_join(server->shards[i]->thread, NULL);
    background_io_stop(server);
    server->has_failed |= !ok;
    features_run_main(FEATURE_FINISH, server);
    return server->has_failed ? 1 : 0;
}
