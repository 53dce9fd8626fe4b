/* info_lines.c: the sections of INFO that have a line for each command, error, shard or database. */
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/monitoring.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/tls.h"
#include "core/exec/modules.h"
#include "core/value/entry_length.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/stats/hotkeys.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/info.h"
#include "shards/server/process/shutdown.h"
#include "shards/storage/recovery/loading.h"

#include <inttypes.h>
#include <stdio.h>

void info_put_zone(const struct info *info, struct buf *text) {
    if (config_process(info->config)->availability_zone)
        buf_printf(text, "availability_zone:%s\r\n", config_process(info->config)->availability_zone);
}

static void info_put_listener(const struct config *config, unsigned n, const char *name, int port,
                              struct buf *text) {
    buf_printf(text, "listener%u:name=%s", n, name);
    for (size_t i = 0; i < config_network(config)->bind.count; i++)
        buf_printf(text, ",bind=%s", config_network(config)->bind.items[i]);
    buf_printf(text, ",port=%d\r\n", port);
}

void info_put_listeners(const struct info *info, struct buf *text) {
    const struct config *config = info->config;
    unsigned n = 0;
    if (config_network(config)->port)
        info_put_listener(config, n++, "tcp", config_network(config)->port, text);
    if (config_network(config)->unixsocket && config_network(config)->unixsocket[0])
        buf_printf(text, "listener%u:name=unix,bind=%s\r\n", n++, config_network(config)->unixsocket);
    if (config_tls(config)->tls_port)
        info_put_listener(config, n, "tls", config_tls(config)->tls_port, text);
}

void info_put_loading(const struct info *info, struct buf *text) {
    const struct loading *loading = info->server->loading;
    if (!gate_is_loading(info->server))
        return;
    uint64_t total = atomic_load_explicit(&loading->total_bytes, memory_order_relaxed);
    uint64_t loaded = atomic_load_explicit(&loading->loaded_bytes, memory_order_relaxed);
    int64_t elapsed_ms = info->monotonic_ms - loading->started_monotonic_ms;
    double seconds = (double)elapsed_ms / MS_PER_S;
    double eta = loaded ? seconds * (double)(total > loaded ? total - loaded : 0) / (double)loaded : 1;
    buf_printf(text,
               "loading_start_time:%" PRId64 "\r\nloading_total_bytes:%" PRIu64
               "\r\nloading_loaded_bytes:%" PRIu64 "\r\nloading_loaded_perc:%.2f\r\n"
               "loading_eta_seconds:%" PRId64 "\r\n",
               loading->started_ms / MS_PER_S, total, loaded,
               total ? (double)loaded * 100 / (double)total : 0.0, (int64_t)eta);
}

void info_put_shards(const struct info *info, struct buf *text) {
    for (unsigned s = 0; s < scatter_gather_count(info->results); s++) {
        const struct info_figures *a = &info_of_shard(info, s)->figures;
        buf_printf(text,
                   "shard_%u:cpu_usec=%" PRId64 ",clients=%" PRIu64 ",key_count=%" PRIu64 ",calls=%" PRIu64
                   ",iterations=%" PRIu64 ",messages=%" PRIu64 ",batches=%" PRIu64 ",hops=%" PRIu64
                   ",visits=%" PRIu64 ",wakes=%" PRIu64 ",multicasts=%" PRIu64 ",txns=%" PRIu64
                   ",locked_key_count=%" PRIu64 ",waiters=%" PRIu64 ",moved_clients=%" PRIu64
                   ",stops=%" PRIu64 ",cpu=%d,node=%u\r\n",
                   s, a->cpu_us, a->connected_clients, a->keys, a->total_commands_processed,
                   a->eventloop_cycles, a->messages, a->batches, a->hops, a->visits, a->wakes, a->multicasts,
                   a->txns, a->locked_keys, a->waiters, a->moved_clients, a->stops,
                   info->server->cpus.cpus[s].id, info->server->cpus.cpus[s].node);
    }
}

static double info_ticks_us(const struct info *info, uint64_t ticks) {
    return (double)ticks / info->server->ticks_per_us;
}

void info_put_commandstats(const struct info *info, struct buf *text) {
    for (unsigned c = COMMAND_NONE + 1; c < command_id_end; c++) {
        const struct command_stats *stats = &info->sum.commands[c];
        if (stats->calls == 0 && stats->rejected == 0 && stats->failed == 0)
            continue;
        double us = info_ticks_us(info, stats->ticks);
        buf_printf(text,
                   "cmdstat_%s:calls=%" PRIu64 ",usec=%.0f,usec_per_call=%.2f,rejected_calls=%" PRIu64
                   ",failed_calls=%" PRIu64 "\r\n",
                   command_get(c)->fullname, stats->calls, us, stats->calls ? us / (double)stats->calls : 0,
                   stats->rejected, stats->failed);
    }
}

void info_put_hotkeys(const struct info *info, struct buf *text) {
    const struct hotkeys *hotkeys = info->server->shards[0]->stats->hotkeys;
    if (!hotkeys || hotkeys->session.state == HOTKEYS_NONE)
        return;
    uint64_t ticks = 0;
    for (unsigned s = 0; s < scatter_gather_count(info->results); s++)
        ticks += info_of_shard(info, s)->figures.hotkeys_ticks;
    buf_printf(text, "hotkeys-tracking-active:%d\r\nhotkeys-cmd-cpu-time:%.0f\r\n",
               hotkeys_is_tracking(hotkeys), info_ticks_us(info, ticks) / US_PER_MS);
}

void info_put_shutdown(const struct info *info, struct buf *text) {
    shutdown_describe(info->server, text);
}

void info_put_primary(const struct info *info, struct buf *text) {
    replication_describe_link(info->server, text);
}

void info_put_replicas(const struct info *info, struct buf *text) {
    replication_describe(info->server, text);
}

void info_put_forecast(const struct info *info, struct buf *text) {
    if (info->server->gossip != NULL)
        gossip_host_put_forecast(info->server, text);
    else
        replication_describe_forecast(info->server, text);
}

void info_put_modules(const struct info *info, struct buf *text) {
    for (const struct data_type_module *module = modules_of(info->config); module->name != NULL; module++)
        buf_printf(text, "module:name=%s,ver=%d,api=1,filters=0,usedby=[],using=[],options=[]\r\n",
                   module->name, module->version);
}

void info_put_errorstats(const struct info *info, struct buf *text) {
    for (unsigned e = 0; e < info->sum.error_count; e++)
        if (info->sum.errors[e].count != 0) /* a rollback may have taken back all */
            buf_printf(text, "errorstat_%s:count=%" PRIu64 "\r\n", info->sum.errors[e].code,
                       info->sum.errors[e].count);
}

void info_put_latencystats(const struct info *info, struct buf *text) {
    const struct config_percentiles *wanted =
        &config_monitoring(info->config)->latency_tracking_info_percentiles;
    char(*labels)[32] = mem_alloc((wanted->count + 1) * sizeof *labels);
    for (size_t p = 0; p < wanted->count; p++)
        snprintf(labels[p], sizeof labels[p], "%sp%.10g", p ? "," : "", wanted->values[p]);
    for (unsigned c = COMMAND_NONE + 1; c < command_id_end; c++) {
        const struct command_stats *stats = &info->sum.commands[c];
        if (!stats->times || stats->calls == 0 || wanted->count == 0)
            continue;
        buf_printf(text, "latency_percentiles_usec_%s:", command_get(c)->fullname);
        for (size_t p = 0; p < wanted->count; p++) {
            double us = info_ticks_us(info, histogram_percentile(stats->times, wanted->values[p]));
            buf_printf(text, "%s=%.3f", labels[p], us);
        }
        BUF_PUT_LIT(text, "\r\n");
    }
    mem_free(labels);
}

void info_put_keyspace(const struct info *info, struct buf *text) {
    for (int db = 0; db < config_process(info->config)->databases; db++) {
        const struct info_db *d = &info->sum.dbs[db];
        if (d->keys == 0)
            continue;
        buf_printf(text,
                   "db%d:keys=%" PRIu64 ",expires=%" PRIu64 ",avg_ttl=%" PRIu64 ",subexpiry=%" PRIu64 "\r\n",
                   db, d->keys, d->expires, d->expires ? (uint64_t)(d->ttl_sum_ms / (double)d->expires) : 0,
                   d->subexpiry);
    }
}

/* Appends a line such as "db0_distrib_lists_items:1=7,2K=1", unless all counts are 0. */
static void info_put_lengths(int db, const char *name, const uint64_t *counts, struct buf *text) {
    static const char *const units[] = {"", "K", "M", "G"};
    size_t begin = text->len;
    for (unsigned class = 0; class < ENTRY_LENGTH_CLASSES; class ++) {
        if (counts[class] == 0)
            continue;
        if (text->len == begin)
            buf_printf(text, "db%d_distrib_%s:", db, name);
        else
            buf_put_char(text, ',');
        unsigned power = class ? class - 1 : 0;
        buf_printf(text, "%u%s=%" PRIu64, class ? 1u << power % 10 : 0, units[power / 10], counts[class]);
    }
    if (text->len != begin)
        BUF_PUT_LIT(text, "\r\n");
}

void info_put_keysizes(const struct info *info, struct buf *text) {
    static const char *const names[ENTRY_LENGTH_TYPES] = {
        [VALUE_STRING] = "strings_sizes", [VALUE_LIST] = "lists_items",  [VALUE_SET] = "sets_items",
        [VALUE_ZSET] = "zsets_items",     [VALUE_HASH] = "hashes_items",
    };
    for (int db = 0; db < config_process(info->config)->databases; db++) {
        const uint64_t *counts = info->sum.dbs[db].length_counts;
        for (size_t type = 0; counts && type < ENTRY_LENGTH_TYPES; type++)
            info_put_lengths(db, names[type], counts + type * ENTRY_LENGTH_CLASSES, text);
    }
}
