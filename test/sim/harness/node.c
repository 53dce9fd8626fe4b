/* node.c: the equivalent of server_run, with scheduler tasks instead of threads. */
#include "test/sim/harness/node.h"

#include "core/base/heap.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/compression.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/scripts.h"
#include "core/config/sections/security.h"
#include "core/config/sections/testing.h"
#include "core/io/io_system.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/frontend/clients/accept.h"
#include "shards/frontend/clients/conn_balance.h"
#include "shards/frontend/clients/listeners.h"
#include "shards/replication/role/replication.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/inbox.h"
#include "shards/server/lifecycle/event_loop.h"
#include "shards/server/lifecycle/server_hooks.h"
#include "shards/server/lifecycle/server_lifecycle.h"
#include "shards/server/lifecycle/shard_lifecycle.h"
#include "shards/storage/flash/tier.h"
#include "shards/storage/memory/defrag.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/memory_reclaim.h"
#include "shards/storage/recovery/recovery.h"
#include "test/sim/harness/compression_check.h"
#include "test/sim/harness/coro.h"
#include "test/sim/harness/node_tier.h"
#include "test/sim/harness/tier_check.h"
#include "test/sim/io/io_sim_internal.h"
#include "test/sim/io/io_sim_server.h"

#include <stdlib.h>
#include <unistd.h>

/* A crashed server cannot be freed cleanly; this list keeps it reachable for the leak checker. */
struct crashed_server {
    struct crashed_server *next;
    struct server *server;
    struct config config;
};

static struct crashed_server *crashed_servers;

/* The tasks that node_open waits for. */
static unsigned node_loading_count;

/* A server takes over the heaps of the previous one on its port, because a crashed server never frees its blocks.
 * Servers that run at the same time cannot share heaps, which hold their used_memory. */
static struct heap *node_heap(const struct node *node, unsigned shard) {
    static struct heap *heaps[3][SHARDS_MAX];
    struct heap **heap = &heaps[node->port == NODE_PORT ? 0 : node->port == NODE_REPLICA_PORT ? 1 : 2][shard];
    if (!*heap)
        *heap = heap_new();
    heap_count(*heap, -heap_counted_bytes(*heap));
    return *heap;
}

/* A shard's main loop. */
static void node_task(void *ctx) {
    struct shard *shard = ctx;
    baton_claim(&shard->baton);
    mem_use_heap(shard->engine.heap);
    bool has_cold_values =
        shard->tier != NULL || config_compression(shard->engine.config)->compression_enabled;
    if (has_cold_values && shard->server->recovery != NULL) {
        must(recovery_run(shard->server->recovery, shard));
        node_loading_count--;
    }
    while (!atomic_load(&shard->server->is_stopping)) {
        event_loop_run_once(shard, true);
        replication_load(shard);
    }
    if (shard->tier != NULL)
        node_tier_ignore_stalls(shard);
    server_end_shard(shard);
}

static void node_enter_dir(struct config *config, const char *dir) {
    struct io_fs *fs = io_system_fs();
    if (io_fs_mkdir(fs, dir) == ERR_OK)
        must(io_fs_sync_dir(fs, "/") == ERR_OK);
    must(io_fs_chdir(fs, dir) == ERR_OK);
    must(config_put(config, config_id_of("dir"), bytes_cstr(dir), &(struct buf){0}));
}

static void node_configure(struct config *config, const struct node_options *options) {
    config_init_defaults(config);
    config_network_mut(config)->protected_mode = false; /* simulated clients have no address */
    config_basalt_mut(config)->shards = (int)options->shards;
    config_basalt_mut(config)->visiting = options->is_visiting_on;
    config_cluster_mut(config)->cluster_enabled = options->is_cluster;
    config_aof_mut(config)->appendonly = options->has_aof;
    config_aof_mut(config)->appendfsync = options->appendfsync;
    config_aof_mut(config)->auto_aof_rewrite_percentage = 0;
    config_security_mut(config)->enable_debug_command = PROTECTED_ACTION_YES;
    config_replication_mut(config)->repl_backlog_size = INT32_MAX;
    config_replication_mut(config)->repl_diskless_sync_delay = 0;
    config_replication_mut(config)->repl_shard_streams = !options->is_standard;
    struct buf error = {0};
    must(config_put(config, config_id_of("save"), BYTES_LIT(""), &error));
    if (options->is_replica) {
        struct buf address = {0};
        buf_printf(&address, "127.0.0.1 %d", options->is_chained ? NODE_REPLICA_PORT : NODE_PORT);
        must(config_put(config, config_id_of("replicaof"), buf_bytes(&address), &error));
        buf_deinit(&address);
    }
    if (options->dir != NULL)
        node_enter_dir(config, options->dir);
    if (options->has_slow_scripts)
        config_scripts_mut(config)->busy_reply_threshold = 10;
    if (options->tier != NODE_TIER_NONE)
        node_tier_configure(config, options);
    if (options->has_compression) {
        config_compression_mut(config)->compression_enabled = true;
        config_compression_mut(config)->compression_min_idle_seconds = 0;
        config_testing_mut(config)->compress_all_values = options->tier != NODE_TIER_SMALL_RAM;
    }
    if (!options->is_ticking_fast)
        return;
    config_process_mut(config)->hz = 500;
    config_memory_mut(config)->activedefrag = true;
    config_aof_mut(config)->auto_aof_rewrite_percentage = 1; /* rewrite the AOF continuously */
    config_aof_mut(config)->auto_aof_rewrite_min_size = 1;
}

static void node_listen(struct node *node) {
    struct server *server = node->server;
    struct listener *listener = &server->listeners->items[server->listeners->count++];
    *listener = (struct listener){.ctx = server->shards[0]};
    listener->io.on_accept = accept_on_connection;
    listener->io.fd = node->listen_fd = io_sim_listen(node->sim, node->port);
    must(io_listener_start(server->shards[0]->io, &listener->io) == ERR_OK);
    server->listeners->polled_count++;
}

static void node_open_shards(struct node *node, unsigned tick_us) {
    static const unsigned ticks_us[] = {0, 0, 5, 30, 300}; /* from unlimited turns to single commands */
    if (tick_us == 0)
        tick_us = ticks_us[rng_below(&node->sched->rng, COUNT_OF(ticks_us))];
    char why[256] = "";
    for (unsigned i = 0; i < node->server->shard_count; i++) {
        struct shard *shard = node->server->shards[i];
        shard_set_heap(shard, node_heap(node, i));
        shard->defrag->mode = MEM_DEFRAG_ALL;
        server_set_up_shard(shard);
        shard->engine.allowance = 10;             /* so that commands on a few vectors are long */
        shard->conn_balance->is_shuffling = true; /* the clients send few commands */
        shard->turns.tick_work = (uint64_t)tick_us * NS_PER_US << TURN_TICK_SHIFT;
        must(event_loop_open(shard, why, sizeof why));
        shard->is_open = true;
    }
}

/* A tier and compression need the event loops during a load, so the tasks run the recovery, as real threads do. */
static bool node_await_recovery(struct node *node) {
    enum { STEPS_MAX = 2000000, STEP_NS = 5000 };
    recovery_set_serving(node->server->recovery);
    gate_close(node->server, GATE_LOADING);
    node_loading_count = node->server->shard_count;
    for (unsigned i = 0; node_loading_count != 0 && i < STEPS_MAX && sched_step(node->sched); i++)
        io_sim_advance(node->sim, STEP_NS);
    return node_loading_count == 0;
}

bool node_open(struct node *node, struct io_sim *sim, struct sched *sched,
               const struct node_options *options) {
    char why[256] = "";
    *node = (struct node){
        .sim = sim, .sched = sched, .disk = options->disk, .has_tier = options->tier != NODE_TIER_NONE};
    node->has_cold_values = node->has_tier || options->has_compression;
    node->port = options->is_other ? NODE_OTHER_PORT : options->is_replica ? NODE_REPLICA_PORT : NODE_PORT;
    sched_use(sched);
    node_configure(&node->config, options);
    node->server = server_new(&node->config, "sim", why, sizeof why);
    must(node->server != NULL);
    io_sim_attach_server(node->server, sim, node->disk);
    /* Each command is one tick, which counts as a millisecond or as no time. */
    node->server->ticks_per_us = options->has_slow_scripts ? 1e-3 : 1e9;
    node->server->logger.fd = getenv("SIM_LOG") ? STDERR_FILENO : -1;
    if (node->has_tier)
        node_tier_open(node);
    node_open_shards(node, options->tick_us);
    if (options->has_aof) {
        node->server->recovery = recovery_new(node->server);
        if (!node->has_cold_values && !recovery_run_single_thread(node->server->recovery))
            return false;
    }
    node_listen(node);
    for (unsigned i = 0; i < node->server->shard_count; i++) {
        struct shard *shard = node->server->shards[i];
        sched_add(sched, shard->io, &shard->thread, node_task, shard);
    }
    node->is_up = !(node->has_cold_values && options->has_aof) || node_await_recovery(node);
    return node->is_up;
}

static bool node_is_asleep(const struct node *node) {
    for (unsigned i = 0; i < node->sched->count; i++) {
        const struct sched_task *task = &node->sched->tasks[i];
        if (task->coro != NULL && (!task->is_asleep || CONTAINER_OF(task->io, struct sim_io, base)->is_awake))
            return false;
    }
    return true;
}

const char *node_find_lost_wakeup(const struct node *node) {
    if (node->sched->has_exited || !node_is_asleep(node))
        return NULL;
    for (unsigned i = 0; i < node->server->shard_count; i++) {
        const struct shard *shard = node->server->shards[i];
        if (!sequencer_is_empty(&shard->sequencer))
            return "all shards sleep, and one has messages";
        if (!link_is_empty(&shard->host.with_output))
            return "all shards sleep, and one has replies to send";
        if (!link_is_empty(&shard->resume) || atomic_load(&shard->wants_owner) || turn_is_due(shard, false))
            return "all shards sleep, and one has work for its thread";
        if (tier_has_work(shard))
            return "all shards sleep, and one has flash I/O to submit or complete";
        if (!shard_set_is_empty(&shard->outbox.filled))
            return "all shards sleep in the middle of a flush";
    }
    return NULL;
}

bool node_is_quiet(const struct node *node) {
    uint64_t limit = config_memory(node->server->config)->maxmemory;
    if (limit != 0 && eviction_published_bytes(node->server) > limit)
        return false;
    for (unsigned i = 0; i < node->server->shard_count; i++) {
        const struct shard *shard = node->server->shards[i];
        MEMORY_LIMITS_FOR_EACH (each, shard)
            if (each->reclaim.state != RECLAIM_IDLE && each->reclaim.state != RECLAIM_STUCK)
                return false;
        if (!sequencer_is_empty(&shard->sequencer) || shard->outbox.outstanding || shard->locks.waiters ||
            !shard_set_is_empty(&shard->outbox.to_notify))
            return false;
        for (const struct link *l = shard->conns.next; l != &shard->conns; l = l->next) {
            const struct conn *conn = CONTAINER_OF(l, struct conn, all_link);
            if (conn->in_flight || conn->is_waiting_for_turn || !reply_order_is_idle(&conn->order))
                return false;
        }
    }
    return true;
}

struct node_place {
    const struct node *node;
    unsigned shard;
};

static void node_check_owner(void *ctx, struct entry *e, uint64_t hash) {
    const struct node_place *place = ctx;
    (void)hash;
    must(shard_of_key(place->node->server, entry_key(e)) == place->shard);
}

/* The invariants of shards/storage/memory/eviction.c. */
static void node_check_eviction(const struct eviction *limit) {
    const struct server *server = limit->shard->server;
    int64_t bytes = eviction_is_of_server(limit) ? (int64_t)server->base_bytes : 0;
    unsigned evictable = 0;
    for (unsigned i = 0; i < server->shard_count; i++) {
        bytes += eviction_of_shard(limit, i)->published_bytes;
        evictable += eviction_of_shard(limit, i)->is_evictable;
    }
    must(bytes == atomic_load(&limit->shared->used_bytes));
    must(evictable == atomic_load(&limit->shared->evictable_shards));
}

bool node_can_check(const struct node *node) {
    for (const struct sched_task *task = node->sched->tasks; task < node->sched->tasks + node->sched->count;
         task++)
        for (unsigned i = 0; node->has_cold_values && i < node->server->shard_count; i++)
            if (task->thread == &node->server->shards[i]->thread && !task->is_asleep)
                return false;
    return node_is_quiet(node) && (!node->has_tier || tier_check_is_idle(node->server)) &&
           (!node->has_cold_values || compression_check_is_idle(node->server));
}

void node_check(const struct node *node) {
    if (node->has_tier)
        tier_check(node->server);
    if (node->has_cold_values)
        compression_check(node->server);
    int64_t excess = 0;
    MEMORY_LIMITS_FOR_EACH (limit, node->server->shards[0]) {
        node_check_eviction(limit);
        excess += atomic_load(&limit->shared->excess_part);
    }
    must(excess == atomic_load(&node->server->eviction->excess_bytes));
    for (unsigned i = 0; i < node->server->shard_count; i++) {
        struct shard *shard = node->server->shards[i];
        must(shard->engine.config == node->server->snapshot);
        must(shard->host.users == node->server->acl->users);
        must(shard->locks.keys.count == 0);
        must(shard->eviction->lent_bytes == 0);
        must(shard->conn_count != 0 || shard->host.conn_bytes == 0);
        must(shard_set_is_empty(&shard->outbox.filled) && shard_set_is_empty(&shard->outbox.to_notify));
        for (unsigned to = 0; to < node->server->shard_count; to++)
            must(shard->turns.owners[to].sent_work == shard->turns.owners[to].returned_work);
        key_locks_check(&shard->locks);
        for (int db = 0; db < shard->engine.db_count; db++) {
            const struct keyspace *ks = engine_find_db(&shard->engine, db);
            struct node_place place = {node, i};
            if (!ks)
                continue;
            keyspace_check(ks);
            struct keyspace_visitor visitor = {node_check_owner, &place};
            for (uint64_t at = 0; at != KEYSPACE_POSITION_END;)
                at = keyspace_scan(ks, at, 64, visitor);
        }
    }
}

void node_request_stop(struct node *node) {
    node_tier_report(node, "stops");
    server_stop(node->server);
}

void node_close(struct node *node) {
    sched_drop(node->sched);
    io_sim_close_fd(node->sim, node->listen_fd);
    server_free(node->server);
    config_deinit(&node->config);
    node->server = NULL;
    node->is_up = false;
}

void node_kill(struct node *node, bool is_power_cut) {
    struct crashed_server *record = mem_zalloc(sizeof *record);
    node_tier_report(node, is_power_cut ? "power_cuts" : "kills");
    record->server = node->server;
    record->config = node->config;
    record->next = crashed_servers;
    crashed_servers = record;
    if (is_power_cut)
        io_sim_power_cut(node->sim, node->disk);
    io_sim_unlock_files(node->sim, node->disk);
    for (unsigned i = 0; i < node->server->shard_count; i++) {
        io_sim_kill(node->server->shards[i]->io, is_power_cut);
        sched_remove(node->sched, &node->server->shards[i]->thread);
    }
    io_sim_close_fd(node->sim, node->listen_fd);
    node->server = NULL;
    node->is_up = false;
}

struct keyspace *node_keyspace(const struct node *node, int db, struct bytes key) {
    return engine_get_db(&node->server->shards[shard_of_key(node->server, key)]->engine, db);
}
