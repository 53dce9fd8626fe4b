/* metrics_state.c: writes the lines that metrics.def turns into series about directives, logs and certificates.
 *
 * The certificates are the server's, the one of outgoing connections, and the trusted CA that expires first.
 * Intermediate certificates in tls-cert-file are left out. */
#include "shards/server/metrics/metrics_state.h"

#include "cluster/sentinel/sentinel.h"
#include "core/base/min_max.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/monitoring.h"
#include "core/config/sections/process.h"
#include "net/tls_context.h"
#include "shards/cluster/migration/migration.h"
#include "shards/cluster/sentinel/sentinel_host.h"
#include "shards/request/stats/user_stats.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/info_publish.h"

#include <inttypes.h>

enum { EMPTY_DBS_MAX = 16 }; /* later databases have series only while they have keys */

void metrics_state_collect(struct shard *shard, [[maybe_unused]] const void *input, void *result) {
    struct metrics_state *state = result;
    if (atomic_load(&shard->server->is_stopping)) /* after a failed start, some of the state may not exist */
        return;
    info_publish(shard);
    if (config_monitoring(shard->engine.config)->metrics_users != 0)
        user_stats_flush(shard);
    state->commands = shard->info->published.figures.total_commands_processed;
    state->cpu_us = info_cpu_us(shard);
    state->cpu_wait_ns = shard->stats->cpu_wait_ns;
    state->at_ns = io_fresh_ns(shard->io);
    for (unsigned kind = 0; kind < COMMANDLOG_KINDS; kind++)
        state->log_lengths[kind] = shard->commandlog->of[kind].count;
    state->last_slow = commandlog_peek(&shard->commandlog->of[COMMANDLOG_SLOW]);
    for (unsigned e = 0; e < LATENCY_EVENT_COUNT; e++) {
        const struct latency_series *series = shard->latency->of[e];
        state->spikes[e] = series ? series->samples[series->count - 1] : (struct latency_sample){0};
    }
}

static const struct metrics_state *state_of(const struct scatter_gather *states, unsigned shard) {
    return scatter_gather_result(states, shard);
}

static void put_logs(const struct info *info, const struct scatter_gather *states, struct buf *lines) {
    static const char *const names[COMMANDLOG_KINDS] = {"slow", "request", "reply"};
    const struct config *config = info->config;
    const int64_t thresholds[COMMANDLOG_KINDS] = {config_monitoring(config)->slowlog_log_slower_than,
                                                  config_monitoring(config)->commandlog_request_larger_than,
                                                  config_monitoring(config)->commandlog_reply_larger_than};
    for (unsigned kind = 0; kind < COMMANDLOG_KINDS; kind++) {
        uint64_t length = 0, max_len = commandlog_max_len(config, (enum commandlog_kind)kind);
        for (unsigned s = 0; s < info->server->shard_count; s++)
            length += state_of(states, s)->log_lengths[kind];
        buf_printf(lines, "log_%s:length=%" PRIu64 ",max_len=%" PRIu64 ",threshold=%" PRId64 "\r\n",
                   names[kind], MIN_OF(length, max_len), max_len, thresholds[kind]);
    }
    struct commandlog_brief last = {0};
    for (unsigned s = 0; s < info->server->shard_count; s++)
        if (state_of(states, s)->log_lengths[COMMANDLOG_SLOW] && state_of(states, s)->last_slow.id >= last.id)
            last = state_of(states, s)->last_slow;
    buf_printf(lines, "last_slow:id=%" PRIu64 ",usec=%" PRIu64 "\r\n", last.id, last.value);
}

static void put_spikes(const struct info *info, const struct scatter_gather *states, struct buf *lines) {
    for (unsigned e = 0; e < LATENCY_EVENT_COUNT; e++) {
        struct latency_sample last = {0};
        for (unsigned s = 0; s < info->server->shard_count; s++) {
            struct latency_sample spike = state_of(states, s)->spikes[e];
            if (spike.unix_s > last.unix_s || (spike.unix_s == last.unix_s && spike.ms > last.ms))
                last = spike;
        }
        if (last.unix_s)
            buf_printf(lines, "spike:event=%s,time=%" PRId64 ",ms=%" PRIu64 "\r\n",
                       latency_event_name((enum latency_event)e), last.unix_s, last.ms);
    }
}

static void put_directives(const struct config *config, struct buf *lines) {
    static const char *const classes[CONFIG_CLASS_COUNT] = {"normal", "slave", "pubsub"};
    buf_printf(lines, "io_threads:%d\r\n", config_process(config)->io_threads);
    for (unsigned c = 0; c < CONFIG_CLASS_COUNT; c++) {
        const struct config_output_limit *limit = &config_clients(config)->client_output_buffer_limit.of[c];
        buf_printf(lines, "output_limit:class=%s,limit=hard,bytes=%" PRIu64 "\r\n", classes[c],
                   limit->hard_bytes);
        buf_printf(lines, "output_limit:class=%s,limit=soft,bytes=%" PRIu64 ",seconds=%" PRId64 "\r\n",
                   classes[c], limit->soft_bytes, limit->soft_seconds);
    }
}

static void put_empty_dbs(const struct info *info, struct buf *lines) {
    int count = config_cluster(info->config)->cluster_enabled ? 1 : config_process(info->config)->databases;
    for (int db = 0; db < count && db < EMPTY_DBS_MAX; db++)
        if (info_dbs_find(&info->sum.dbs, db) == NULL)
            buf_printf(lines, "db%d:keys=0,expires=0\r\n", db);
}

static void put_certs(const struct info *info, struct buf *lines) {
    static const char *const names[TLS_CERT_KINDS] = {"server", "client", "ca"};
    for (unsigned kind = 0; kind < TLS_CERT_KINDS; kind++) {
        struct tls_cert cert = tls_context_cert(info->server->tls, info->config, (enum tls_cert_kind)kind);
        if (cert.serial[0])
            buf_printf(lines, "certificate:kind=%s,serial=%s,end=%" PRId64 "\r\n", names[kind], cert.serial,
                       cert.end_s);
    }
}

void metrics_state_put(const struct info *info, const struct scatter_gather *states, struct buf *lines) {
    int user_count = config_monitoring(info->config)->metrics_users;
    if (user_count != 0)
        user_stats_put_lines(info->server->shards[0], (unsigned)user_count, lines);
    put_certs(info, lines);
    if (info->server->sentinel) {
        sentinel_put_groups(sentinel_host_state(info->server->sentinel), lines);
        return;
    }
    put_logs(info, states, lines);
    put_spikes(info, states, lines);
    put_directives(info->config, lines);
    put_empty_dbs(info, lines);
    if (info->server->gossip)
        migration_describe(info->server, lines);
}
