/* info.c: copies the published statistics, so that they can be formatted without a lock. */
#include "shards/server/admin/info.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/config_db_limits.h"
#include "core/io/io_system.h"
#include "core/os/os_memory.h"
#include "shards/request/slots/shard_ports.h"
#include "shards/runtime/shard_loads.h"
#include "shards/server/admin/info_publish.h"
#include "shards/storage/memory/eviction.h"

#include <sys/resource.h>
#include <unistd.h>

enum { INFO_PROCESS_AGE_MS = 100 };

int64_t info_cpu_us(const struct shard *shard) {
    clockid_t clock;
    return pthread_getcpuclockid(shard->thread, &clock) == 0 ? io_clock_ns(clock) / NS_PER_US : 0;
}

static int64_t info_us(struct timeval t) {
    return (int64_t)t.tv_sec * US_PER_S + t.tv_usec;
}

/* The kernel walks all threads for these figures, so the result is kept for other readers. */
static void info_read_process(struct info *info) {
    struct rusage self = {0};
    struct rusage children = {0};
    getrusage(RUSAGE_SELF, &self);
    getrusage(RUSAGE_CHILDREN, &children);
    info->process.cpu_user_us = info_us(self.ru_utime);
    info->process.cpu_sys_us = info_us(self.ru_stime);
    info->process.cpu_user_children_us = info_us(children.ru_utime);
    info->process.cpu_sys_children_us = info_us(children.ru_stime);
    info->process.rss_bytes = os_memory_resident_bytes();
    info->process.system_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    info->process.at_ms = info->monotonic_ms;
    struct info_shared *shared = info->server->info;
    pthread_mutex_lock(&shared->mutex);
    if (info->process.cpu_user_us >= shared->process.cpu_user_us &&
        info->process.cpu_sys_us >= shared->process.cpu_sys_us)
        shared->process = info->process; /* unless another reader has a newer one */
    pthread_mutex_unlock(&shared->mutex);
}

/* The rate of a counter that was reset is 0. */
static void info_read_rates(const struct info_history *history, double *rates_out) {
    uint64_t ticks = MAX_OF(history->count, 1u);
    const struct info_tick *oldest = &history->ticks[ticks > INFO_TICKS ? ticks % INFO_TICKS : 0];
    const struct info_tick *newest = &history->ticks[(ticks - 1) % INFO_TICKS];
    double seconds = (double)(newest->at_ms - oldest->at_ms) / MS_PER_S;
    for (unsigned r = 0; r < INFO_RATE_COUNT; r++) {
        bool is_known = seconds > 0 && newest->counts[r] >= oldest->counts[r];
        rates_out[r] = is_known ? (double)(newest->counts[r] - oldest->counts[r]) / seconds : 0;
    }
}

/* Gives the sum of the histograms at this offset of struct info_totals, over all shards or only `port`; or NULL. */
static struct histogram *info_sum_histograms(const struct server *server, const struct shard *port,
                                             size_t offset) {
    struct histogram *sum = NULL, *own;
    for (unsigned s = 0; s < server->shard_count; s++) {
        memcpy(&own, (const char *)&server->shards[s]->info->published + offset, sizeof(struct histogram *));
        if (own != NULL && (port == NULL || port->index == s))
            sum = histogram_sum(sum, own);
    }
    return sum;
}

/* Copies what is not kept as a sum. The caller holds the mutex. */
static void info_copy_shards(struct info_query query, struct info *info) {
    const struct server *server = info->server;
    if (query.sections & 1u << INFO_THREADS) {
        info->shards = mem_alloc(server->shard_count * sizeof *info->shards);
        for (unsigned s = 0; s < server->shard_count; s++)
            info->shards[s] = server->shards[s]->info->published.figures;
    }
#define SHARD_HISTOGRAM(section, name, count, total, sample)                                                 \
    if ((query.sections & 1u << INFO_##section) && info->sum.figures.count != 0)                             \
        info->sum.name = info_sum_histograms(server, query.port, offsetof(struct info_totals, name));
#include "shards/server/admin/stats.def"
}

static void info_read_published(struct shard *shard, struct info_query query, struct info *info) {
    struct info_shared *shared = shard->server->info;
    const struct info_totals *totals = query.port ? &query.port->info->published : &shared->sum;
    pthread_mutex_lock(&shared->mutex);
    info->sum.figures = totals->figures;
    if (query.sections & (1u << INFO_KEYSPACE | 1u << INFO_KEYSIZES | 1u << INFO_DBSTATS))
        info->sum.dbs = info_dbs_copy(&totals->dbs, query.sections & 1u << INFO_DBSTATS);
    info->process = shared->process;
    info->node = shared->node;
    buf_init(&info->node.lines);
    buf_put_bytes(&info->node.lines, buf_bytes(&shared->node.lines));
    info_read_rates(query.port ? &shared->port_histories[query.port->index] : &shared->history, info->rates);
    info_copy_shards(query, info);
    const struct replication_info *replication = &info->node.replication;
    info->uncounted_bytes = totals->figures.mem_aof_buffer + info->node.links.bytes +
                            (uint64_t)(replication->lagging_bytes + replication->unsent_bytes);
    info->used_bytes = eviction_published_bytes(shard->server) + info->uncounted_bytes;
    info->peak = info_publish_peak(shard, info->used_bytes);
    pthread_mutex_unlock(&shared->mutex);
}

void info_read(struct shard *shard, struct info_query query, struct info *info) {
    struct server *server = shard->server;
    const struct config *config = shard->engine.config;
    *info = (struct info){
        .server = server,
        .config = config,
        .is_shard_port = query.port != NULL,
        .port = query.port ? shard_ports_port(config, query.port->index) : config_main_port(config),
        .policy = query.db_policy ? query.db_policy
                                  : config_policy_name((int)config_memory(config)->maxmemory_policy),
        .now_us = io_fresh_wall_us(shard->io),
        .monotonic_ms = io_fresh_ns(shard->io) / NS_PER_MS,
    };
    info_read_published(shard, query, info);
    if (query.port == NULL) { /* a connection that is moving may be in the figures of no shard, or of two */
        struct info_figures *sum = &info->sum.figures;
        uint64_t clients = sum->connected_clients + atomic_load(&server->loads->conns_sum);
        sum->connected_clients = clients - MIN_OF(sum->conns, clients);
    }
    info->calls = command_stats_copy(query.port ? query.port->stats->port_totals : &server->stats->totals,
                                     query.sections & 1u << INFO_LATENCYSTATS   ? STATS_DETAIL_TIMES
                                     : query.sections & 1u << INFO_COMMANDSTATS ? STATS_DETAIL_CALLS
                                                                                : STATS_DETAIL_ERRORS);
    bool is_recent =
        info->process.at_ms != 0 && info->monotonic_ms - info->process.at_ms < INFO_PROCESS_AGE_MS;
    if ((query.sections & (1u << INFO_CPU | 1u << INFO_MEMORY)) && !(query.may_reuse_process && is_recent))
        info_read_process(info);
}

void info_totals_deinit(struct info_totals *totals) {
    info_dbs_deinit(&totals->dbs);
#define SHARD_HISTOGRAM(section, name, count, total, sample) mem_free(totals->name);
#include "shards/server/admin/stats.def"
}

void info_release(struct info *info) {
    info_totals_deinit(&info->sum);
    buf_deinit(&info->node.lines);
    command_stats_free_table(&info->calls);
    mem_free(info->shards);
}
