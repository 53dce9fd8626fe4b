/* shard_life.c: creates and frees a shard together with the state of every feature. */
#include "shards/shard_life.h"

#include "core/base/mem.h"
#include "shards/batch_run.h"
#include "shards/incremental.h"
#include "shards/logger.h"
#include "shards/save.h"
#include "shards/server.h"

static void shard_on_db_replaced(void *ctx, int db) {
    waiters_note_replaced(ctx, db);
    watch_note_replaced(ctx, db);
    tracking_note_flush(ctx);
}

static void shard_on_broken_payload(void *ctx, const char *what) {
    const struct shard *shard = ctx;
    logger_say(&shard->server->logger, LOGLEVEL_WARNING,
               "RESTORE refused a payload with a right checksum: %s integrity check failed", what);
}

struct shard *shard_new(struct server *server, unsigned index) {
    struct shard *shard = mem_zalloc_aligned(sizeof *shard, CACHE_LINE_BYTES);
    shard->index = index;
    shard->server = server;
    shard->inbox = inbox_new();
    baton_init(&shard->baton);
    engine_init(&shard->engine, server->snapshot, server->hash_seed, index, server->shard_count,
                server->handlers);
    shard->engine.functions = &server->functions;
    functions_init(&shard->functions);
    flush_init(&shard->flush, server->shard_count, batch_run);
    locks_init(&shard->locks);
    promises_init(&shard->promises, server->shard_count);
    pubsub_init(&shard->pubsub);
    tracking_init(&shard->tracking);
    hashtable_init(&shard->conns_by_id);
    stats_init(shard);
    slowlog_init(&shard->slowlog);
    access_log_init(&shard->access_log);
    shard->evict_pools = mem_zalloc((size_t)server->config->databases * sizeof *shard->evict_pools);
    link_init_head(&shard->conns);
    link_init_head(&shard->resume);
    link_init_head(&shard->stalled);
    link_init_head(&shard->questions);
    link_init_head(&shard->newcomers);
    link_init_head(&shard->worlds);
    link_init_head(&shard->worlds_again);
    link_init_head(&shard->waiting_for_keys);
    pause_init(&shard->pause);
    room_init(&shard->room);
    jobs_init(&shard->jobs);
    waiters_init(&shard->waiters);
    waiting_init(&shard->waiting);
    shard->engine.ops = (struct engine_ops){
        .ctx = shard,
        .defer = incremental_start,
        .block = waiters_block,
        .on_db_replaced = shard_on_db_replaced,
        .on_corrupt_payload = shard_on_broken_payload,
        .on_flushed = index == 0 ? save_on_flushed : NULL,
    };
    monitor_init(&shard->monitor);
    link_init_head(&shard->host.with_output);
    return shard;
}

size_t shard_base_bytes(void) {
    return sizeof(struct shard) + COMMAND_COUNT * sizeof(struct command_stats) +
           STATS_ERRORS_MAX * sizeof(struct error_stats);
}

void shard_free(struct shard *shard) {
    must(link_is_empty(&shard->conns));
    engine_deinit(&shard->engine);
    flush_deinit(&shard->flush, shard->server->shard_count);
    locks_deinit(&shard->locks);
    waiters_deinit(&shard->waiters);
    watch_deinit(&shard->watch);
    waiting_deinit(&shard->waiting);
    scripting_deinit(shard);
    functions_deinit(shard);
    promises_deinit(&shard->promises, shard->server->shard_count);
    pubsub_deinit(&shard->pubsub);
    tracking_deinit(&shard->tracking);
    hashtable_deinit(&shard->conns_by_id);
    monitor_deinit(&shard->monitor);
    buf_deinit(&shard->scratch);
    buf_deinit(&shard->notify_text);
    while (shard->host.spare_count)
        buf_deinit(&shard->host.spares[--shard->host.spare_count]);
    buf_deinit(&shard->host.held);
    mem_free(shard->argv);
    stats_deinit(shard);
    slowlog_deinit(&shard->slowlog);
    access_log_deinit(&shard->access_log);
    latency_deinit(&shard->latency);
    mem_free(shard->evict_pools);
    inbox_free(shard->inbox);
    mem_free(shard);
}
