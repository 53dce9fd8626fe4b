/* shard.c: making a shard, and running its inbox.
 *
 * Messages are run in the order in which they were pushed, after the order lock is seen free (R2): a flush with several
 * destinations is then visible in all of them. */
#include "shards/shard.h"

#include "core/base/mem.h"
#include "shards/cycles.h"
#include "shards/planted.h"
#include "shards/server.h"
#include "shards/shard_life.h"
#include "shards/yield.h"

static const int64_t SHARD_CLOCK_STEP_US = 1000000;
static const int64_t SHARD_LONG_COMMAND_US = 1000;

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

static void shard_on_changed(void *ctx, int db, struct bytes key, uint64_t hash) {
    struct shard *shard = ctx;
    if (shard->watch.keys.count != 0)
        watch_note_changed(shard, db, key, hash);
    if (tracking_is_on(&shard->tracking))
        tracking_note_changed(shard, key, hash);
}

void shard_hear_changes(struct shard *shard) {
    bool is_wanted = shard->watch.keys.count != 0 || tracking_is_on(&shard->tracking);
    shard->engine.ops.on_changed = is_wanted ? shard_on_changed : NULL;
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
    flush_init(&shard->flush, server->shard_count);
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
        .defer = jobs_put_off,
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

struct conn *shard_find_conn(const struct shard *shard, uint64_t id) {
    struct hashtable_node *node = hashtable_find(&shard->conns_by_id, id);
    return node ? CONTAINER_OF(node, struct conn, id_node) : NULL;
}

void shard_set_clock(struct shard *shard, int64_t wall_us) {
    int64_t back_us = shard->engine.now_us - wall_us;
    if (back_us <= 0 || back_us >= SHARD_CLOCK_STEP_US)
        engine_set_clock(&shard->engine, wall_us);
}

void shard_pass_time(struct shard *shard, int64_t begun_us, uint64_t ticks) {
    int64_t us = (int64_t)((double)ticks / shard->server->ticks_per_us);
    if (us >= SHARD_LONG_COMMAND_US)
        shard_set_clock(shard, begun_us + us);
}

void shard_send(struct shard *from, unsigned to, struct message *message) {
    YIELD_POINT();
    inbox_push(from->server->shards[to]->inbox, message);
    YIELD_POINT();
    shard_set_add(&from->flush.to_look_at, to);
}

static void shard_run_messages(struct shard *shard, struct message *oldest) {
    struct message *outer = shard->taken; /* when a command that acts as all shards lets messages be run */
    struct message *outer_running = shard->running;
    shard->taken = oldest;
    while (shard->taken) {
        struct message *message = shard->taken;
        shard->taken = message->next;
        shard->running = message;
        shard->stats.messages++;
        shard->ticks = cycles_now();
        message->run(shard, message);
        YIELD_POINT();
    }
    shard->taken = outer;
    shard->running = outer_running;
}

bool shard_run_inbox(struct shard *shard) {
    dcheck(baton_is_held(&shard->baton));
    bool has_run = false;
    do {
        if (!PLANTED(NO_LOOK))
            order_lock_wait(&shard->order); /* R2 */
        YIELD_POINT();
        struct message *oldest = inbox_take(shard->inbox);
        if (!oldest)
            return has_run;
        has_run = true;
        shard_run_messages(shard, oldest);
    } while (UNLIKELY(inbox_has_returned(shard->inbox)));
    return true;
}
