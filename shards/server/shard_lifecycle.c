/* shard_lifecycle.c: creates and frees a shard together with the state of every feature. */
#include "shards/server/shard_lifecycle.h"

#include "core/base/mem.h"
#include "core/log/logger.h"
#include "shards/acl/acl_log.h"
#include "shards/acl/acl_update.h"
#include "shards/blocking/blocking.h"
#include "shards/blocking/wait_queue.h"
#include "shards/clients/conn_move.h"
#include "shards/durability/aof_state.h"
#include "shards/durability/rdb_save.h"
#include "shards/memory/client_eviction.h"
#include "shards/memory/defrag.h"
#include "shards/memory/eviction.h"
#include "shards/memory/memory_reclaim.h"
#include "shards/memory/memory_trim.h"
#include "shards/memory/output_limit.h"
#include "shards/migration/migration.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/tracking.h"
#include "shards/replication/replication.h"
#include "shards/request/incremental.h"
#include "shards/request/pending_replies.h"
#include "shards/request/port_request.h"
#include "shards/route/prefetch.h"
#include "shards/runtime/inbox.h"
#include "shards/runtime/server.h"
#include "shards/scripting/functions.h"
#include "shards/scripting/scripting.h"
#include "shards/server/busy_loop.h"
#include "shards/slots/slots.h"
#include "shards/stats/commandlog.h"
#include "shards/stats/latency.h"
#include "shards/stats/monitor.h"
#include "shards/stats/stats.h"
#include "shards/suspend/busy.h"
#include "shards/suspend/client_pause.h"
#include "shards/txn/batch_run.h"
#include "shards/txn/txn_global.h"
#include "shards/txn/watch.h"

static void shard_on_db_replaced(void *ctx, int db) {
    wait_queue_note_replaced(ctx, db);
    watch_note_replaced(ctx, db);
    tracking_note_flush(ctx);
    migration_note_flush(ctx);
}

static bool shard_may_replay_differ(void *ctx) {
    const struct shard *shard = ctx;
    return atomic_load(&shard->server->has_unpropagated_writes);
}

static bool shard_is_shard_only(void *ctx) {
    const struct shard *shard = ctx;
    return shard->server->shard_count > 1 && port_request_is_running(shard);
}

static void shard_on_corrupt_payload(void *ctx, const char *what) {
    const struct shard *shard = ctx;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "RESTORE refused a payload with a valid checksum: %s integrity check failed", what);
}

/* One allocation holds the shard and the state of its features; freeing the shard frees all of it. */
struct shard_block {
    struct shard shard;
    struct stats stats;
    struct commandlog commandlog;
    struct latency latency;
    struct monitor monitor;
    struct pending_replies pending_replies;
    struct client_pause pause;
    struct busy busy;
    struct pubsub pubsub;
    struct tracking tracking;
    struct eviction eviction;
    struct memory_reclaim reclaim;
    struct client_eviction client_eviction;
    struct aof_status aof_status;
    struct memory_trim trim;
    struct defrag defrag;
    struct wait_queue wait_queue;
    struct blocking blocking;
    struct acl_log acl_log;
    struct watch watch;
    struct txn_global_queue global_txns;
    struct scripting scripting;
    struct functions functions;
    struct prefetch prefetch;
    struct busy_loop busy_loop;
    struct conn_move conn_move;
};

static struct shard *shard_alloc(void) {
    struct shard_block *block = mem_zalloc_aligned(sizeof *block, CACHE_LINE_BYTES);
    struct shard *shard = &block->shard;
    shard->stats = &block->stats;
    shard->commandlog = &block->commandlog;
    shard->latency = &block->latency;
    shard->monitor = &block->monitor;
    shard->pending_replies = &block->pending_replies;
    shard->pause = &block->pause;
    shard->busy = &block->busy;
    shard->pubsub = &block->pubsub;
    shard->tracking = &block->tracking;
    shard->eviction = &block->eviction;
    shard->reclaim = &block->reclaim;
    shard->client_eviction = &block->client_eviction;
    shard->aof_status = &block->aof_status;
    shard->trim = &block->trim;
    shard->defrag = &block->defrag;
    shard->wait_queue = &block->wait_queue;
    shard->blocking = &block->blocking;
    shard->acl_log = &block->acl_log;
    shard->watch = &block->watch;
    shard->global_txns = &block->global_txns;
    shard->scripting = &block->scripting;
    shard->functions = &block->functions;
    shard->prefetch = &block->prefetch;
    shard->busy_loop = &block->busy_loop;
    shard->conn_move = &block->conn_move;
    return shard;
}

struct shard *shard_new(struct server *server, unsigned index) {
    struct shard *shard = shard_alloc();
    shard->index = index;
    shard->server = server;
    shard->inbox = inbox_new();
    sequencer_init(&shard->sequencer, shard->inbox, &server->stamp_clock);
    baton_init(&shard->baton);
    engine_init(&shard->engine, server->snapshot, server->hash_seed, index, server->shard_count,
                server->handlers);
    shard->engine.functions = server->functions;
    functions_init(shard->functions);
    outbox_init(&shard->outbox, server->shard_count, batch_run);
    key_locks_init(&shard->locks);
    pending_replies_init(shard->pending_replies, server->shard_count);
    pubsub_init(shard->pubsub);
    tracking_init(shard->tracking);
    hashtable_init(&shard->conns_by_id);
    stats_init(shard);
    commandlog_init(shard->commandlog);
    acl_log_init(shard->acl_log);
    link_init_head(&shard->conns);
    link_init_head(&shard->resume);
    link_init_head(&shard->stalled);
    link_init_head(&shard->gather_parts);
    link_init_head(&shard->gathers);
    link_init_head(&shard->accepted_sockets);
    link_init_head(&shard->global_txns->ready);
    link_init_head(&shard->retries);
    link_init_head(&shard->postponed_retries);
    link_init_head(&shard->waiting_for_keys);
    client_pause_init(shard->pause);
    memory_reclaim_init(shard->reclaim);
    task_init(&shard->tasks);
    wait_queue_init(shard->wait_queue);
    blocking_init(shard->blocking);
    migration_init(shard);
    slots_init(shard);
    shard->reply_client.limit_bytes = output_limit_of_current;
    shard->engine.ops = (struct engine_ops){
        .ctx = shard,
        .find_arg_blob = shard_find_arg_blob,
        .defer = incremental_start,
        .block = wait_queue_block,
        .on_db_replaced = shard_on_db_replaced,
        .is_shard_only = shard_is_shard_only,
        .on_corrupt_payload = shard_on_corrupt_payload,
        .may_replay_differ = shard_may_replay_differ,
        .on_flushed = index == 0 ? rdb_save_on_flushed : NULL,
    };
    conn_move_init(shard->conn_move);
    monitor_init(shard->monitor);
    replication_init(shard);
    link_init_head(&shard->host.with_output);
    return shard;
}

size_t shard_base_bytes(void) {
    return sizeof(struct shard_block) + COMMAND_COUNT * sizeof(struct command_stats) +
           STATS_ERRORS_MAX * sizeof(struct error_stats);
}

void shard_free(struct shard *shard) {
    must(link_is_empty(&shard->conns));
    engine_deinit(&shard->engine);
    outbox_deinit(&shard->outbox, shard->server->shard_count);
    defrag_deinit(shard->defrag);
    key_locks_deinit(&shard->locks);
    wait_queue_deinit(shard->wait_queue);
    watch_deinit(shard->watch);
    blocking_deinit(shard->blocking);
    migration_deinit(shard);
    slots_deinit(shard);
    scripting_deinit(shard);
    functions_deinit(shard);
    pending_replies_deinit(shard->pending_replies, shard->server->shard_count);
    pubsub_deinit(shard->pubsub);
    tracking_deinit(shard->tracking);
    hashtable_deinit(&shard->conns_by_id);
    monitor_deinit(shard->monitor);
    replication_deinit(shard);
    buf_deinit(&shard->scratch);
    buf_deinit(&shard->pubsub->notify_text);
    while (shard->host.spare_count)
        buf_deinit(&shard->host.spares[--shard->host.spare_count]);
    buf_deinit(&shard->host.held);
    mem_free(shard->argv);
    stats_deinit(shard);
    commandlog_deinit(shard->commandlog);
    acl_log_deinit(shard->acl_log);
    latency_deinit(shard->latency);
    inbox_free(shard->inbox);
    mem_free(shard);
}
