/* info_sample.c: the only part of INFO that reads the state of the features. Its code is generated from stats.def. */
#include "shards/server/admin/info_sample.h"

#include "cluster/sentinel/sentinel.h"
#include "core/base/heap.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/exec/command_counters.h"
#include "core/exec/engine_counters.h"
#include "core/keyspace/expire_schedule.h"
#include "core/script/script_vm.h"
#include "core/value/hash_names.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/cluster/migration/migration.h"
#include "shards/cluster/sentinel/sentinel_host.h"
#include "shards/execute/acl/acl_counters.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/command/txn_counters.h"
#include "shards/execute/owner/watch.h"
#include "shards/execute/scripts/functions.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/tracking.h"
#include "shards/replication/backup/backup.h"
#include "shards/replication/history/repl_counters.h"
#include "shards/replication/role/repl_sentinels.h"
#include "shards/replication/role/replication.h"
#include "shards/request/commit/pending_replies.h"
#include "shards/request/gate/gate.h"
#include "shards/request/stats/hotkeys.h"
#include "shards/request/stats/slowlog_counters.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/server/process/shutdown.h"
#include "shards/storage/compression/compression.h"
#include "shards/storage/compression/compression_counters.h"
#include "shards/storage/compression/compressor.h"
#include "shards/storage/compression/training.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_status.h"
#include "shards/storage/memory/defrag.h"
#include "shards/storage/memory/defrag_counters.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_counters.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_toggle.h"
#include "shards/storage/persistence/disk_stall.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/recovery/loading.h"

#include <inttypes.h>
#include <stdio.h>

enum { INFO_STALE_SAMPLES = 16 };

/* What several `sample` expressions share, so that it is read once. */
struct info_sample {
    struct heap_stats heap;
#define SHARD_SOURCE(type, name, sample) type name;
#include "shards/server/admin/stats.def"
    const struct info_dbs *dbs;
    uint64_t stale_keys;
    uint64_t flushed_keys; /* still to be freed */
};

uint64_t info_sample_stale_keys(struct engine *engine) {
    int db = expire_schedule_find_due(engine->expire_schedule, engine->now_ms);
    const struct keyspace *ks = db >= 0 ? engine_find_db(engine, db) : NULL;
    uint64_t expiring = ks != NULL ? keyspace_expiring_count(ks) : 0;
    if (expiring == 0)
        return 0;
    uint64_t count = MIN_OF(expiring, INFO_STALE_SAMPLES), stale = 0;
    for (uint64_t i = 0; i < count; i++) {
        const struct entry *e = keyspace_random_expiring(ks, &engine->rng);
        stale += e != NULL && entry_is_expired(e, engine->now_ms);
    }
    return stale * expiring / count;
}

void info_sample_figures(struct shard *shard, const struct info_dbs *dbs, uint64_t stale_keys,
                         struct info_figures *figures_out, struct info_histograms *histograms_out) {
    const struct engine *engine = &shard->engine;
    struct info_sample *s = &(struct info_sample){
        .heap = engine->heap ? heap_stats(engine->heap) : (struct heap_stats){0},
        .dbs = dbs,
    };
#define SHARD_SOURCE(type, name, sample) s->name = (sample);
#include "shards/server/admin/stats.def"
    if (stale_keys != 0 && expire_schedule_find_due(engine->expire_schedule, engine->now_ms) >= 0)
        s->stale_keys = stale_keys;
    for (size_t i = 0; i < engine->dropped.count; i++)
        s->flushed_keys += keyspace_unfreed_count(engine->dropped.items[i]);
#define SHARD_COUNTER(name, combine)        figures_out->name = engine->counters[COUNTER_##name];
#define SHARD_SAMPLE(name, combine, sample) figures_out->name = (uint64_t)(sample);
#define SHARD_HISTOGRAM(section, name, count, total, sample) histograms_out->name = (sample);
#include "shards/server/admin/stats.def"
}

static void info_put_loading(const struct server *server, struct buf *text) {
    const struct loading *loading = server->loading;
    if (!gate_is_loading(server))
        return;
    uint64_t total = atomic_load_explicit(&loading->total_bytes, memory_order_relaxed);
    uint64_t loaded = atomic_load_explicit(&loading->loaded_bytes, memory_order_relaxed);
    int64_t elapsed_ms = io_fresh_ns(server->shards[0]->io) / NS_PER_MS - loading->started_monotonic_ms;
    double seconds = (double)elapsed_ms / MS_PER_S;
    double eta = loaded ? seconds * (double)(total > loaded ? total - loaded : 0) / (double)loaded : 1;
    buf_printf(text,
               "loading_start_time:%" PRId64 "\r\nloading_total_bytes:%" PRIu64
               "\r\nloading_loaded_bytes:%" PRIu64 "\r\nloading_loaded_perc:%.2f\r\n"
               "loading_eta_seconds:%" PRId64 "\r\n",
               loading->started_ms / MS_PER_S, total, loaded,
               total ? (double)loaded * 100 / (double)total : 0.0, (int64_t)eta);
}

static void info_put_forecast(const struct server *server, struct buf *text) {
    if (server->gossip != NULL)
        gossip_host_put_forecast(server, text);
    else
        repl_sentinels_describe(server, text);
}

static void info_put_sentinel(const struct server *server, struct buf *text) {
    if (server->sentinel != NULL)
        sentinel_put_info(sentinel_host_state(server->sentinel), text);
}

void info_sample_node(struct shard *shard, struct info_node *node_out) {
    const struct server *server = shard->server;
    shard_assert_baton(server->shards[0]);
    *node_out = (struct info_node){0};
#define SERVER_SAMPLE(type, name, sample) node_out->name = (sample);
#define STAT_SERVER_LINES(section, name, function, help)                                                     \
    function(server, &node_out->lines);                                                                      \
    node_out->lines_at[INFO_LINES_##name + 1] = node_out->lines.len;
#include "shards/server/admin/stats.def"
    snprintf(node_out->replid, sizeof node_out->replid, "%s", node_out->replication.id);
    snprintf(node_out->replid2, sizeof node_out->replid2, "%s", node_out->replication.previous_id);
    node_out->replication.id = node_out->replication.previous_id = NULL;
}
