/* info_publish.c: keeps the sum of the shards' figures, and knows which shards have changed. Read this file first.
 *
 * Whoever takes a baton stores its role there. A reader that has published a sleeping shard stores BATON_PUBLISHER.
 * While that role stays and the inbox is empty, the shard has done nothing, and later readers need not touch it.
 *
 * The inbox is read before the role. Otherwise a reader could see the old role, a visitor then take the baton and the
 * message that returns the keys of an answered RENAME, and the reader see an empty inbox.
 *
 *   I1  info_shared.sum combines the `published` figures and databases of all shards.
 *   I2  With the role BATON_PUBLISHER, the shard was settled (inspect.h) when it was published, and has not run since.
 *   I3  What is published outlives the shards' heaps and must not cause eviction, so it is allocated without a heap.
 *   I4  A holder of the mutex only adds and copies. It calls no feature, and takes no other lock.
 *
 * Publishing before each reply would cost every command. If readers took the figures in place, each would add up every
 * database of every shard, and see counts that a rollback takes back. Several sections of INFO still read a few
 * counters of each database in use. */
#include "shards/server/admin/info_publish.h"

#include "core/base/heap.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/basalt.h"
#include "core/exec/databases.h"
#include "shards/request/inflight/inspect.h"
#include "shards/server/admin/info_sample.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"

void info_publish_init(struct server *server) {
    pthread_mutex_init(&server->info->mutex, NULL);
    if (config_basalt(server->config)->shard_ports)
        server->info->port_histories = mem_zalloc(server->shard_count * sizeof(struct info_history));
}

void info_publish_deinit(struct server *server) {
    info_dbs_deinit(&server->info->sum.dbs);
    buf_deinit(&server->info->node.lines);
    mem_free(server->info->port_histories);
}

void info_publish_deinit_shard(struct shard *shard) {
    info_totals_deinit(&shard->info->published);
}

/* The highest published value of the figure at this offset of struct info_figures. */
static uint64_t publish_highest(const struct server *server, size_t offset) {
    uint64_t highest = 0, value;
    for (unsigned s = 0; s < server->shard_count; s++) {
        memcpy(&value, (const char *)&server->shards[s]->info->published.figures + offset, sizeof value);
        highest = MAX_OF(highest, value);
    }
    return highest;
}

#define PUBLISH_SUM(name) (sum->name + now->name - old)
#define PUBLISH_MAX(name)                                                                                    \
    (old == sum->name && now->name < old                                                                     \
         ? publish_highest(shard->server, offsetof(struct info_figures, name))                               \
         : MAX_OF(sum->name, now->name))

/* Replaces the shard's published figures (I1). It writes only those that differ. The caller holds the mutex. */
static void publish_changes(const struct shard *shard, const struct info_figures *now) {
    struct info_figures *own = &shard->info->published.figures, *sum = &shard->server->info->sum.figures;
#define SHARD_COUNTER(name, combine)                                                                         \
    if (own->name != now->name) {                                                                            \
        uint64_t old = own->name;                                                                            \
        own->name = now->name;                                                                               \
        sum->name = PUBLISH_##combine(name);                                                                 \
    }
#define SHARD_SAMPLE(name, combine, sample) SHARD_COUNTER(name, combine)
#include "shards/server/admin/stats.def"
}

/* Replaces a published histogram with a copy of `now`, which may be NULL. */
static void publish_histogram(struct histogram **own, const struct histogram *now) {
    mem_free(*own);
    *own = now != NULL ? histogram_sum(NULL, now) : NULL;
}

static void publish_figures(struct shard *shard) {
    struct info_totals *own = &shard->info->published;
    struct info_figures now;
    struct info_histograms sampled;
    stats_flush(shard);
    info_sample_figures(shard, &own->dbs, shard->info->stale_keys, &now, &sampled);
    struct heap *outer = mem_use_heap(NULL); /* I3 */
    pthread_mutex_lock(&shard->server->info->mutex);
#define SHARD_HISTOGRAM(section, name, count, total, sample)                                                 \
    if (now.count != own->figures.count || now.total != own->figures.total)                                  \
        publish_histogram(&own->name, sampled.name);
#include "shards/server/admin/stats.def"
    publish_changes(shard, &now);
    pthread_mutex_unlock(&shard->server->info->mutex);
    mem_use_heap(outer);
}

/* The indexes of database 0 change without its keyspace. Call it before taken_dbs is cleared. */
static void publish_db_usage(struct shard *shard) {
    struct engine *engine = &shard->engine;
    struct info_shared *shared = shard->server->info;
    databases_flush_counters(engine);
    uint64_t bits = engine->databases->taken_dbs | engine->databases->counted_dbs |
                    (engine->indexes.catalog != NULL ? keyspace_db_bit(0) : 0);
    if (bits == 0)
        return;
    engine->databases->counted_dbs = 0;
    pthread_mutex_lock(&shared->mutex);
    for (; bits != 0; bits &= bits - 1)
        for (int db = __builtin_ctzll(bits); db < engine->databases->count; db += KEYSPACE_DB_BITS)
            info_dbs_update_usage(&shard->info->published.dbs, &shared->sum.dbs, db, engine);
    pthread_mutex_unlock(&shared->mutex);
}

static void publish_dbs(struct shard *shard) {
    struct engine *engine = &shard->engine;
    struct info_shared *shared = shard->server->info;
    struct info_dbs *own = &shard->info->published.dbs;
    for (uint64_t *bits = &engine->databases->taken_dbs; *bits != 0; *bits &= *bits - 1) {
        for (int db = __builtin_ctzll(*bits); db < engine->db_end; db += KEYSPACE_DB_BITS) {
            const struct keyspace *ks = engine_find_db(engine, db);
            if (ks == NULL && info_dbs_find(own, db) == NULL)
                continue;
            pthread_mutex_lock(&shared->mutex);
            info_dbs_update(own, &shared->sum.dbs, db, ks);
            pthread_mutex_unlock(&shared->mutex);
        }
    }
}

/* For dcheck: true if no change of a database has been left out of keyspace_totals.changed_dbs, and no loan
 * has outlasted its key lock. */
static inline bool publish_has_all_dbs(struct shard *shard) {
    const struct info_dbs *own = &shard->info->published.dbs;
    uint64_t lent_keys = 0;
    for (size_t i = 0; i < own->sorted.count; i++) {
        const struct info_db *db = &own->sorted.items[i];
        const struct keyspace *ks = engine_find_db(&shard->engine, db->number);
        if (ks == NULL || db->entry_bytes != keyspace_bytes(ks) ||
            db->deadline_sum != keyspace_deadline_sum(ks) ||
            db->subexpiry != keyspace_subexpiring_count(ks) + keyspace_count_lent(ks).subexpiring)
            return false;
        lent_keys += keyspace_count_lent(ks).count;
    }
    return own->keys == DATABASES_TOTAL(&shard->engine, count) + lent_keys &&
           (lent_keys == 0 || !key_locks_is_empty(&shard->locks));
}

void info_publish_node(struct shard *shard) {
    struct info_shared *shared = shard->server->info;
    struct info_node node;
    struct heap *outer = mem_use_heap(NULL); /* I3 */
    info_sample_node(shard, &node);
    mem_use_heap(outer);
    pthread_mutex_lock(&shared->mutex);
    buf_deinit(&shared->node.lines);
    shared->node = node;
    pthread_mutex_unlock(&shared->mutex);
}

void info_publish(struct shard *shard) {
    shard_assert_baton(shard);
    if (shard->index == 0)
        info_publish_node(shard);
    struct databases *databases = shard->engine.databases;
    struct heap *outer = mem_use_heap(shard->engine.heap);
    memory_limits_publish_change(shard);
    databases->taken_dbs |= databases->unlimited.changed_dbs | databases->limited.changed_dbs;
    databases->unlimited.changed_dbs = 0;
    mem_use_heap(NULL); /* I3 */
    publish_db_usage(shard);
    publish_dbs(shard);
    dcheck(publish_has_all_dbs(shard));
    mem_use_heap(shard->engine.heap);
    heap_collect(shard->engine.heap);
    eviction_publish(shard->eviction);
    publish_figures(shard);
    mem_use_heap(outer);
}

/* True if the shard has nothing new to publish. Any thread. */
static bool publish_is_current(struct shard *shard) {
    if (!inbox_is_empty(shard->inbox) || heap_has_remote_frees(shard->baton.heap))
        return false;
    sync_order_loads();
    return atomic_load_explicit(&shard->baton.role, memory_order_acquire) == BATON_PUBLISHER;
}

bool info_publish_try(struct shard *shard, struct shard *target) {
    if (publish_is_current(target))
        return true;
    if (!inspect_begin(shard, target))
        return false;
    info_publish(target);
    if (target != shard)
        atomic_store_explicit(&target->baton.role, BATON_PUBLISHER, memory_order_release); /* I2 */
    inspect_end(shard, target);
    return true;
}

struct server_peak info_publish_peak(struct shard *shard, uint64_t used_bytes) {
    if (used_bytes > shard->server->used_peak.bytes)
        shard->server->used_peak = (struct server_peak){used_bytes, shard->engine.now_ms};
    return shard->server->used_peak;
}

static void publish_add_tick(struct info_history *history, const struct info_figures *figures,
                             int64_t now_ms) {
    history->ticks[history->count++ % INFO_TICKS] = (struct info_tick){
        .at_ms = now_ms,
        .counts[INFO_RATE_COMMANDS] = figures->total_commands_processed,
        .counts[INFO_RATE_ITERATIONS] = figures->eventloop_cycles,
        .counts[INFO_RATE_ITERATION_TICKS] = figures->iteration_ticks,
        .counts[INFO_RATE_NET_IN_BYTES] = figures->total_net_input_bytes,
        .counts[INFO_RATE_NET_OUT_BYTES] = figures->total_net_output_bytes,
        .counts[INFO_RATE_REPL_IN_BYTES] = figures->repl_input_bytes,
        .counts[INFO_RATE_REPL_OUT_BYTES] = figures->repl_output_bytes,
    };
}

static void publish_tick_server(struct shard *shard) {
    const struct server *server = shard->server;
    struct info_shared *shared = server->info;
    int64_t now_ms = shard->host.now_ms, overdue_ms = now_ms - 3 * MS_PER_S / 2 / shard_hz(shard);
    for (unsigned s = 1; s < server->shard_count; s++) {
        struct shard *other = server->shards[s];
        if (atomic_load_explicit(&other->baton.role, memory_order_relaxed) != BATON_PUBLISHER &&
            atomic_load_explicit(&other->info->tick_ms, memory_order_relaxed) < overdue_ms)
            (void)info_publish_try(shard, other);
    }
    stats_tick_server(shard, !eviction_fits(shard->eviction, 0));
    pthread_mutex_lock(&shared->mutex);
    publish_add_tick(&shared->history, &shared->sum.figures, now_ms);
    for (unsigned s = 0; shared->port_histories != NULL && s < server->shard_count; s++)
        publish_add_tick(&shared->port_histories[s], &server->shards[s]->info->published.figures, now_ms);
    (void)info_publish_peak(shard, eviction_published_bytes(server));
    pthread_mutex_unlock(&shared->mutex);
}

void info_publish_tick(struct shard *shard) {
    stats_tick(shard);
    shard->info->stale_keys = info_sample_stale_keys(&shard->engine);
    publish_figures(shard);
    atomic_store_explicit(&shard->info->tick_ms, shard->host.now_ms, memory_order_relaxed);
    if (shard->index == 0)
        publish_tick_server(shard);
}

void info_publish_reset(struct shard *shard) {
    struct info_shared *shared = shard->server->info;
    publish_figures(shard);
    pthread_mutex_lock(&shared->mutex);
    shared->history.count = 0;
    if (shared->port_histories != NULL)
        shared->port_histories[shard->index].count = 0;
    pthread_mutex_unlock(&shared->mutex);
}
