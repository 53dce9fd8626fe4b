/* info.c: collects the figures that INFO, MEMORY STATS and the metrics port show.
 *
 * Each shard counts in plain variables of its own, so that a command writes no shared cache line. No other thread may
 * read such a counter while it changes. INFO therefore asks every shard for a copy, in a scatter-gather
 * (scatter_gather.h), and shard 0 adds the copies up:
 *
 *   each shard   info_query_shard    copies its counters into a struct info_shard, some tens of kilobytes
 *   shard 0      info_collect        sums the copies into struct info, and adds the figures of the process
 *   shard 0      info_put_sections   prints the rows of stats.def, each an expression over struct info
 *
 * For example, if three shards have 40, 35 and 25 clients, connected_clients is 100. Fields for which a sum would mean
 * nothing, such as the largest input buffer, show the maximum instead. The rows of stats.def say which, and the code
 * that copies and sums the figures is generated from them.
 *
 *   I1  A result points into no shard's state. It owns its arrays until info_release.
 *   I2  The query decides which optional arrays exist, so `dbs` and `commands` are present in all results or in
 *       none. */
#include "shards/server/admin/info.h"

#include "core/base/heap.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/command/command_id.h"
#include "core/config/sections/process.h"
#include "core/exec/command_counters.h"
#include "core/exec/engine_counters.h"
#include "core/io/io_system.h"
#include "core/os/os_memory.h"
#include "core/script/script_vm.h"
#include "core/value/entry_length.h"
#include "core/value/hash_names.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/execute/acl/acl_counters.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/scripts/functions.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/execute/txn/txn_counters.h"
#include "shards/execute/txn/watch.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/tracking.h"
#include "shards/replication/backup/backup.h"
#include "shards/replication/history/repl_counters.h"
#include "shards/replication/role/replication.h"
#include "shards/request/commit/pending_replies.h"
#include "shards/request/inflight/port_request.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/slots/shard_ports.h"
#include "shards/request/stats/error_codes.h"
#include "shards/request/stats/hotkeys.h"
#include "shards/request/stats/slowlog_counters.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_status.h"
#include "shards/storage/memory/defrag.h"
#include "shards/storage/memory/defrag_counters.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_counters.h"
#include "shards/storage/persistence/aof.h"

#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>

enum { INFO_TTL_SAMPLES = 16, INFO_TTL_SAMPLES_OF_ALL_DBS = 16 * INFO_TTL_SAMPLES };

/* ---- on every shard ---- */

/* What several `sample` expressions of stats.def share, so that it is read once. */
struct info_sample {
    struct heap_stats heap;
    struct aof_sizes aof;
    struct tier_status flash;
    const struct stats_sample *oldest, *newest; /* of the last STATS_SAMPLES ticks; may be the same */
    /* The totals of all databases, which are 0 with omits_databases. */
    uint64_t keys;
    uint64_t entry_bytes;
    uint64_t table_bytes;
    uint64_t flushed_keys; /* still to be freed */
};

/* Estimates the sum of a database's TTLs, and its number of expired keys, from at most `count_max` random keys. Each
 * sample stands for an equal share of this shard's keys with a TTL, so a shard weighs in the total by its size. */
static void info_sample_ttls(struct engine *engine, const struct keyspace *ks, uint64_t count_max,
                             struct info_db *db) {
    /* If few keys have a TTL, each takes long to find, and fewer samples are enough. */
    uint64_t count = db->expires < 4 ? db->expires * db->expires : INFO_TTL_SAMPLES;
    count = MIN_OF(count, count_max);
    for (uint64_t i = 0; i < count; i++) {
        double weight = (double)db->expires / (double)count;
        const struct entry *e = keyspace_random_expiring(ks, &engine->rng);
        if (!e)
            return;
        int64_t ttl_ms = entry_expire_ms(e) - engine->now_ms;
        if (ttl_ms > 0)
            db->ttl_sum_ms += (double)ttl_ms * weight;
        else
            db->stale += weight;
    }
}

/* Samples the TTLs of all databases. If there are many, they share a fixed number of samples, but each gets at least
 * one. */
static void info_sample_all_ttls(struct engine *engine, struct info_shard *a) {
    uint64_t sampled_dbs = 0;
    for (int db = 0; db < engine->db_end; db++)
        sampled_dbs += a->dbs[db].expires != 0;
    for (int db = 0; db < engine->db_end; db++)
        if (a->dbs[db].expires != 0)
            info_sample_ttls(engine, engine_find_db(engine, db),
                             1 + INFO_TTL_SAMPLES_OF_ALL_DBS / sampled_dbs, &a->dbs[db]);
}

static void info_read_dbs(struct shard *shard, const struct info_query *q, struct info_shard *a,
                          struct info_sample *s) {
    struct engine *engine = &shard->engine;
    a->dbs = mem_zalloc((size_t)engine->db_count * sizeof *a->dbs);
    s->entry_bytes += hash_names_pool_bytes(engine->hash_names);
    for (int db = 0; db < engine->db_end; db++) {
        const struct keyspace *ks = engine_find_db(engine, db);
        if (!ks)
            continue;
        a->dbs[db].keys = keyspace_count(ks);
        a->dbs[db].expires = keyspace_expiring_count(ks);
        a->dbs[db].subexpiry = keyspace_subexpiring_count(ks);
        s->keys += a->dbs[db].keys;
        s->entry_bytes += keyspace_bytes(ks);
        a->dbs[db].table_bytes = keyspace_table_bytes(ks);
        s->table_bytes += a->dbs[db].table_bytes;
        if (a->dbs[db].keys == 0 || q->omits_lengths)
            continue;
        uint32_t counts[ENTRY_LENGTH_NO_BIN + 1];
        keyspace_length_counts(ks, counts);
        for (unsigned bin = 0; bin < ENTRY_LENGTH_NO_BIN; bin++)
            if (counts[bin] != 0)
                DYNARRAY_PUSH(&a->lengths, (struct info_length){db, bin, counts[bin]});
    }
    if (!q->omits_ttls)
        info_sample_all_ttls(engine, a);
    for (size_t i = 0; i < engine->dropped.count; i++)
        s->flushed_keys += keyspace_unfreed_count(engine->dropped.items[i]);
}

/* The rate per second of a counter that had these values in the oldest and the newest sample; 0 if it was reset. */
static double info_rate(const struct info_sample *s, uint64_t oldest, uint64_t newest) {
    double seconds = (double)(s->newest->at_ms - s->oldest->at_ms) / MS_PER_S;
    return seconds > 0 && newest >= oldest ? (double)(newest - oldest) / seconds : 0;
}

static void info_read_commands(const struct shard *shard, bool wants_times, struct info_shard *a) {
    a->commands = mem_alloc(COMMAND_COUNT * sizeof *a->commands);
    memcpy(a->commands, shard->stats->commands, COMMAND_COUNT * sizeof *a->commands);
    for (unsigned c = 0; c < COMMAND_COUNT; c++) {
        const struct histogram *times = a->commands[c].times;
        a->commands[c].times = wants_times && times ? histogram_sum(NULL, times) : NULL;
    }
}

static int64_t info_cpu_us(const struct shard *shard) {
    clockid_t clock;
    return pthread_getcpuclockid(shard->thread, &clock) == 0 ? io_clock_ns(clock) / NS_PER_US : 0;
}

static void info_read_figures(struct shard *shard, const struct info_sample *s,
                              struct info_figures *figures_out) {
#define SHARD_COUNTER(name, combine)              figures_out->name = shard->engine.counters[COUNTER_##name];
#define SHARD_SAMPLE(type, name, combine, sample) figures_out->name = (type)(sample);
#include "shards/server/admin/stats.def"
}

void info_query_shard(struct shard *shard, const void *input, void *result) {
    const struct info_query *q = input;
    struct info_shard *a = result;
    const struct stats *stats = shard->stats;
    eviction_publish(shard);
    heap_collect(shard->engine.heap);
    uint64_t ticks = MAX_OF(stats->sample_count, 1u);
    struct info_sample s = {
        .heap = shard->engine.heap ? heap_stats(shard->engine.heap) : (struct heap_stats){0},
        .aof = aof_sizes(shard),
        .flash = tier_status_get(shard),
        .oldest = &stats->samples[ticks > STATS_SAMPLES ? ticks % STATS_SAMPLES : 0],
        .newest = &stats->samples[(ticks - 1) % STATS_SAMPLES],
    };
    if (!q->omits_databases)
        info_read_dbs(shard, q, a, &s);
    info_read_figures(shard, &s, &a->figures);
    a->flash_latencies = s.flash.latencies ? histogram_sum(NULL, s.flash.latencies) : NULL;
    a->error_count = stats->error_count;
    a->errors = mem_alloc((stats->error_count + 1) * sizeof *a->errors);
    memcpy(a->errors, stats->errors, stats->error_count * sizeof *a->errors);
    if (q->wants_commands)
        info_read_commands(shard, q->wants_times, a);
}

/* ---- on shard 0 ---- */

#define INFO_COMBINE_SUM(a, b) ((a) + (b))
#define INFO_COMBINE_MAX(a, b) MAX_OF(a, b)

static void info_add_figures(struct info_figures *sum, const struct info_figures *a) {
#define SHARD_COUNTER(name, combine)              sum->name = INFO_COMBINE_##combine(sum->name, a->name);
#define SHARD_SAMPLE(type, name, combine, sample) SHARD_COUNTER(name, combine)
#include "shards/server/admin/stats.def"
}

static void info_add_db(struct info_db *sum, const struct info_db *a) {
    sum->keys += a->keys;
    sum->expires += a->expires;
    sum->subexpiry += a->subexpiry;
    sum->table_bytes += a->table_bytes;
    sum->ttl_sum_ms += a->ttl_sum_ms;
    sum->stale += a->stale;
}

static void info_add_lengths(struct info_shard *sum, const struct info_shard *a) {
    for (size_t i = 0; sum->dbs != NULL && i < a->lengths.count; i++) {
        const struct info_length *length = &a->lengths.items[i];
        struct info_db *db = &sum->dbs[length->db];
        if (db->length_counts == NULL)
            db->length_counts = mem_zalloc(ENTRY_LENGTH_NO_BIN * sizeof *db->length_counts);
        db->length_counts[length->bin] += length->count;
    }
}

static void info_add_errors(struct info_shard *sum, const struct info_shard *a) {
    for (unsigned e = 0; e < a->error_count; e++) {
        unsigned i = error_codes_find_or_add(sum->errors, &sum->error_count, bytes_cstr(a->errors[e].code));
        sum->errors[i].count += a->errors[e].count;
    }
}

static void info_add_commands(struct info_shard *sum, const struct info_shard *a) {
    for (unsigned c = COMMAND_NONE + 1; c < COMMAND_COUNT; c++) {
        const struct command_stats *from = &a->commands[c];
        if (!(from->calls | from->ticks | from->rejected | from->failed) && !from->times)
            continue;
        struct command_stats *to = &sum->commands[command_visible(command_get((enum command_id)c))->id];
        to->calls += from->calls;
        to->ticks += from->ticks;
        to->rejected += from->rejected;
        to->failed += from->failed;
        if (from->times)
            to->times = histogram_sum(to->times, from->times);
    }
}

static int64_t info_us(struct timeval t) {
    return (int64_t)t.tv_sec * US_PER_S + t.tv_usec;
}

static void info_read_process(struct info *info) {
    struct rusage self = {0};
    struct rusage children = {0};
    getrusage(RUSAGE_SELF, &self);
    getrusage(RUSAGE_CHILDREN, &children);
    info->cpu_user_us = info_us(self.ru_utime);
    info->cpu_sys_us = info_us(self.ru_stime);
    info->cpu_user_children_us = info_us(children.ru_utime);
    info->cpu_sys_children_us = info_us(children.ru_stime);
    info->rss_bytes = os_memory_resident_bytes();
    info->system_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
}

void info_collect(struct shard *shard, const struct scatter_gather *gather, struct info *info) {
    struct server *server = shard->server;
    const struct info_query *q = scatter_gather_input(gather);
    *info = (struct info){.server = server, .config = server->config, .results = gather};
    const struct request *r = scatter_gather_request(gather);
    info->is_shard_port = r && port_request_is(r);
    info->port = info->is_shard_port ? shard_ports_port(server->config, r->to.coordinator)
                                     : config_main_port(server->config);
    struct info_shard *sum = &info->sum;
    if (!q->omits_databases)
        sum->dbs = mem_zalloc((size_t)config_process(server->config)->databases * sizeof *sum->dbs);
    sum->errors = mem_zalloc(STATS_ERRORS_MAX * sizeof *sum->errors);
    if (q->wants_commands)
        sum->commands = mem_zalloc(COMMAND_COUNT * sizeof *sum->commands);
    for (unsigned s = 0; s < scatter_gather_count(gather); s++) {
        const struct info_shard *a = scatter_gather_result(gather, s);
        dcheck((a->commands != NULL) == q->wants_commands); /* I2 */
        if (r && r->command->id == COMMAND_INFO && !port_request_covers(r, s))
            continue;
        info_add_figures(&sum->figures, &a->figures);
        if (a->flash_latencies != NULL)
            sum->flash_latencies = histogram_sum(sum->flash_latencies, a->flash_latencies);
        info_add_errors(sum, a);
        info_add_lengths(sum, a);
        if (q->wants_commands)
            info_add_commands(sum, a);
        for (int db = 0; sum->dbs != NULL && db < config_process(server->config)->databases; db++)
            info_add_db(&sum->dbs[db], &a->dbs[db]);
    }
    info->now_us = io_fresh_wall_us(shard->io);
    info->monotonic_ms = io_fresh_ns(server->shards[0]->io) / NS_PER_MS;
    info->used_bytes = eviction_published_bytes(server);
    struct replication_info replication = replication_info(server);
    info->uncounted_bytes = sum->figures.mem_aof_buffer +
                            (uint64_t)(replication.lagging_bytes + replication.unsent_bytes) +
                            gossip_host_link_stats(server).bytes;
    info->used_bytes += info->uncounted_bytes;
    stats_update_peak(shard, info->used_bytes);
    info_read_process(info);
}

static void info_release_shard(struct info_shard *a, int db_count) {
    for (int db = 0; a->dbs && db < db_count; db++)
        mem_free(a->dbs[db].length_counts);
    for (unsigned c = 0; a->commands && c < COMMAND_COUNT; c++)
        if (a->commands[c].times)
            mem_free(a->commands[c].times);
    mem_free(a->flash_latencies);
    mem_free(a->commands);
    DYNARRAY_DEINIT(&a->lengths);
    mem_free(a->errors);
    mem_free(a->dbs);
}

void info_release(struct info *info, const struct scatter_gather *gather) {
    info_release_shard(&info->sum, (int)config_process(info->config)->databases);
    for (unsigned s = 0; s < scatter_gather_count(gather); s++)
        info_release_shard(scatter_gather_result(gather, s), (int)config_process(info->config)->databases);
}

void info_tick(struct shard *shard) {
    stats_tick(shard);
    if (shard->index != 0)
        return;
    const uint64_t *counters = server_counters(shard->server);
    struct stats_server_sample now = {counters[COUNTER_repl_input_bytes], counters[COUNTER_repl_output_bytes],
                                      !eviction_fits(shard, 0)};
    stats_tick_server(shard, &now);
}
