/* info_lines.c: the sections of INFO that have a line for each command, error, shard or database. */
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/config/config_db_limits.h"
#include "core/config/sections/monitoring.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/tls.h"
#include "core/exec/modules.h"
#include "core/value/entry_length.h"
#include "shards/request/stats/hotkeys.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/info.h"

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

void info_put_shards(const struct info *info, struct buf *text) {
    for (unsigned s = 0; s < info->server->shard_count; s++) {
        const struct info_figures *a = &info->shards[s];
        buf_printf(text,
                   "shard_%u:cpu_usec=%" PRId64 ",clients=%" PRIu64 ",key_count=%" PRIu64 ",calls=%" PRIu64
                   ",iterations=%" PRIu64 ",messages=%" PRIu64 ",batches=%" PRIu64 ",hops=%" PRIu64
                   ",visits=%" PRIu64 ",wakes=%" PRIu64 ",multicasts=%" PRIu64 ",txns=%" PRIu64
                   ",locked_key_count=%" PRIu64 ",waiters=%" PRIu64 ",moved_clients=%" PRIu64
                   ",stops=%" PRIu64 ",stats_requests=%" PRIu64 ",cpu=%d,node=%u\r\n",
                   s, info_cpu_us(info->server->shards[s]), a->connected_clients, a->keys,
                   a->total_commands_processed, a->eventloop_cycles, a->messages - a->stats_messages,
                   a->batches, a->hops, a->visits, a->wakes, a->multicasts, a->txns, a->locked_keys,
                   a->waiters, a->moved_clients, a->stops, a->stats_messages, info->server->cpus.cpus[s].id,
                   info->server->cpus.cpus[s].node);
    }
}

static double info_ticks_us(const struct info *info, uint64_t ticks) {
    return (double)ticks / info->server->ticks_per_us;
}

void info_put_commandstats(const struct info *info, struct buf *text) {
    for (unsigned c = COMMAND_NONE + 1; c < command_id_end; c++) {
        const struct command_stats *stats = &info->calls.commands[c];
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
    if (info->node.hotkeys == HOTKEYS_NONE)
        return;
    buf_printf(text, "hotkeys-tracking-active:%d\r\nhotkeys-cmd-cpu-time:%.0f\r\n",
               info->node.is_tracking_hotkeys,
               info_ticks_us(info, info->sum.figures.hotkeys_ticks) / US_PER_MS);
}

void info_put_modules(const struct info *info, struct buf *text) {
    for (const struct data_type_module *module = modules_of(info->config); module->name != NULL; module++)
        buf_printf(text, "module:name=%s,ver=%d,api=1,filters=0,usedby=[],using=[],options=[]\r\n",
                   module->name, module->version);
}

void info_put_errorstats(const struct info *info, struct buf *text) {
    for (unsigned e = 0; e < info->calls.error_count; e++)
        if (info->calls.errors[e].count != 0) /* a rollback may have taken back all */
            buf_printf(text, "errorstat_%s:count=%" PRIu64 "\r\n", info->calls.errors[e].code,
                       info->calls.errors[e].count);
}

void info_put_latencystats(const struct info *info, struct buf *text) {
    const struct config_percentiles *wanted =
        &config_monitoring(info->config)->latency_tracking_info_percentiles;
    char (*labels)[32] = mem_alloc((wanted->count + 1) * sizeof *labels);
    for (size_t p = 0; p < wanted->count; p++)
        snprintf(labels[p], sizeof labels[p], "%sp%.10g", p ? "," : "", wanted->values[p]);
    for (unsigned c = COMMAND_NONE + 1; c < command_id_end; c++) {
        const struct command_stats *stats = &info->calls.commands[c];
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

static void info_put_number(struct buf *text, const char *before, uint64_t value) {
    char number[NUM_INT_TEXT_MAX];
    buf_put_bytes(text, bytes_cstr(before));
    buf_put(text, number, num_from_uint(number, value));
}

/* avg_ttl is exact: it comes from the sum of all expiry times, and not from a sample. */
void info_put_keyspace(const struct info *info, struct buf *text) {
    int64_t now_ms = info->now_us / US_PER_MS;
    for (size_t i = 0; i < info->sum.dbs.sorted.count; i++) {
        const struct info_db *db = &info->sum.dbs.sorted.items[i];
        int64_t deadline_ms = db->expires != 0 ? (int64_t)(db->deadline_sum / db->expires) : 0;
        info_put_number(text, "db", (uint64_t)db->number);
        info_put_number(text, ":keys=", db->keys);
        info_put_number(text, ",expires=", db->expires);
        info_put_number(text, ",avg_ttl=", deadline_ms > now_ms ? (uint64_t)(deadline_ms - now_ms) : 0);
        info_put_number(text, ",subexpiry=", db->subexpiry);
        BUF_PUT_LIT(text, "\r\n");
    }
}

void info_put_dbstats(const struct info *info, struct buf *text) {
    const struct config_db_limits *limits = &config_memory(info->config)->db_maxmemory;
    const struct info_dbs *dbs = &info->sum.dbs;
    uint64_t maxmemory = config_memory(info->config)->maxmemory;
    double flash_bytes = (double)info->sum.figures.flash_capacity_bytes;
    for (size_t number = 0, next = 0; number < dbs->usage.count || next < limits->count; number++) {
        struct config_db_limit limit = {.policy = (int)config_memory(info->config)->maxmemory_policy};
        if (next < limits->count && (size_t)limits->items[next].db == number)
            limit = limits->items[next++];
        struct info_db_usage usage =
            number < dbs->usage.count ? dbs->usage.items[number] : (struct info_db_usage){0};
        const struct info_db *db = info_dbs_find(dbs, (int)number);
        const uint64_t *counters = usage.counters;
        if (db == NULL && limit.bytes == 0 &&
            (counters[DATABASE_HITS] | counters[DATABASE_MISSES] | counters[DATABASE_EVICTIONS]) == 0)
            continue;
        info_put_number(text, "dbstat_db", number);
        info_put_number(text, ":keys=", db != NULL ? db->keys : 0);
        info_put_number(text, ",used_memory=", usage.bytes);
        info_put_number(text, ",maxmemory=", limit.bytes);
        buf_printf(text, ",maxmemory_policy=%s", config_policy_name(limit.policy));
        info_put_number(text, ",keyspace_hits=", counters[DATABASE_HITS]);
        info_put_number(text, ",keyspace_misses=", counters[DATABASE_MISSES]);
        info_put_number(text, ",evicted_keys=", counters[DATABASE_EVICTIONS]);
        if (flash_bytes != 0) {
            info_put_number(text, ",flash_bytes=", usage.flash_bytes);
            info_put_number(text, ",flash_share=",
                            maxmemory != 0 ? (uint64_t)(flash_bytes * (double)limit.bytes / (double)maxmemory)
                                           : 0);
        }
        BUF_PUT_LIT(text, "\r\n");
    }
}

/* Appends a line such as "db0_distrib_lists_items:1=7,2K=1" for each type that has keys. */
static void info_put_lengths(const struct info_db *db, struct buf *text) {
    static const char *const units[] = {"=", "K=", "M=", "G="};
    static const char *const names[ENTRY_LENGTH_TYPES] = {
        [VALUE_STRING] = "_distrib_strings_sizes:", [VALUE_LIST] = "_distrib_lists_items:",
        [VALUE_SET] = "_distrib_sets_items:",       [VALUE_ZSET] = "_distrib_zsets_items:",
        [VALUE_HASH] = "_distrib_hashes_items:",
    };
    bool is_new_line = true;
    for (size_t i = 0; i < db->length_count; i++) {
        uint64_t type = db->lengths[i].bin / ENTRY_LENGTH_CLASSES;
        uint64_t range = db->lengths[i].bin % ENTRY_LENGTH_CLASSES, power = range ? range - 1 : 0;
        if (is_new_line)
            info_put_number(text, "db", (uint64_t)db->number);
        info_put_number(text, is_new_line ? names[type] : ",", range ? 1u << power % 10 : 0);
        info_put_number(text, units[power / 10], db->lengths[i].count);
        is_new_line = i + 1 == db->length_count || db->lengths[i + 1].bin / ENTRY_LENGTH_CLASSES != type;
        if (is_new_line)
            BUF_PUT_LIT(text, "\r\n");
    }
}

void info_put_keysizes(const struct info *info, struct buf *text) {
    for (size_t i = 0; i < info->sum.dbs.sorted.count; i++)
        info_put_lengths(&info->sum.dbs.sorted.items[i], text);
}
