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
 * nothing, such as the largest input buffer, show the maximum instead. A new per-shard counter needs a line in one of
 * the info_add functions, and a row in stats.def.
 *
 *   I1  A result points into no shard's state. It owns its arrays until info_release.
 *   I2  The query decides which optional arrays exist, so `dbs` and `commands` are present in all results or in
 *       none. */
#include "shards/server/admin/info.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/command/command_id.h"
#include "core/config/sections/process.h"
#include "core/io/io_system.h"
#include "core/os/os_memory.h"
#include "core/script/script_vm.h"
#include "core/value/entry_length.h"
#include "core/value/hash_names.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/scripts/functions.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/execute/txn/watch.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/tracking.h"
#include "shards/replication/backup/backup.h"
#include "shards/replication/role/replication.h"
#include "shards/request/commit/pending_replies.h"
#include "shards/request/inflight/port_request.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/slots/shard_ports.h"
#include "shards/request/stats/error_codes.h"
#include "shards/request/stats/hotkeys.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/defrag.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/persistence/aof.h"

#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>

enum { INFO_TTL_SAMPLES = 16, INFO_TTL_SAMPLES_OF_ALL_DBS = 16 * INFO_TTL_SAMPLES };

/* ---- on every shard ---- */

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

static void info_read_dbs(struct shard *shard, const struct info_query *q, struct info_shard *a) {
    struct engine *engine = &shard->engine;
    a->dbs = mem_zalloc((size_t)engine->db_count * sizeof *a->dbs);
    a->entry_bytes += hash_names_pool_bytes(engine->hash_names);
    for (int db = 0; db < engine->db_end; db++) {
        const struct keyspace *ks = engine_find_db(engine, db);
        if (!ks)
            continue;
        a->dbs[db].keys = keyspace_count(ks);
        a->dbs[db].expires = keyspace_expiring_count(ks);
        a->dbs[db].subexpiry = keyspace_subexpiring_count(ks);
        a->keys += a->dbs[db].keys;
        a->entry_bytes += keyspace_bytes(ks);
        a->dbs[db].table_bytes = keyspace_table_bytes(ks);
        a->table_bytes += a->dbs[db].table_bytes;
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
        a->dropped_keys += keyspace_unfreed_count(engine->dropped.items[i]);
}

static void info_read_memory(struct shard *shard, struct info_shard *a) {
    heap_collect(shard->engine.heap);
    if (shard->engine.heap)
        a->heap = heap_stats(shard->engine.heap);
    a->blessed_keys = shard->engine.totals.blessed;
    a->lazyfree_bytes = shard->engine.lazyfree.bytes + shard->engine.dropped_bytes;
    a->dropped_keys += shard->engine.lazyfree.queued.count;
    a->index_bytes = shard->engine.indexes.bytes;
    a->index_count = shard->engine.indexes.count;
    a->scanning_indexes = shard->engine.indexes.scanning_count;
    a->defrag_percent = shard->defrag->cpu_percent;
    a->defrag_running_ms = a->defrag_percent ? shard->host.now_ms - shard->defrag->pass_begun_ms : 0;
}

/* Computes rates between the oldest and the newest sample. */
static void info_read_rates(const struct stats *stats, struct info_rates *rates) {
    if (stats->sample_count < 2)
        return;
    const struct stats_sample *newest = &stats->samples[(stats->sample_count - 1) % STATS_SAMPLES];
    const struct stats_sample *oldest = &stats->samples[0];
    if (stats->sample_count > STATS_SAMPLES)
        oldest = &stats->samples[stats->sample_count % STATS_SAMPLES];
    double s = (double)(newest->at_ms - oldest->at_ms) / MS_PER_S;
    if (s <= 0)
        return;
    rates->commands = (double)(newest->commands - oldest->commands) / s;
    rates->net_in_bytes = (double)(newest->net_in_bytes - oldest->net_in_bytes) / s;
    rates->net_out_bytes = (double)(newest->net_out_bytes - oldest->net_out_bytes) / s;
    if (newest->repl_in_bytes >= oldest->repl_in_bytes && newest->repl_out_bytes >= oldest->repl_out_bytes) {
        rates->repl_in_bytes = (double)(newest->repl_in_bytes - oldest->repl_in_bytes) / s;
        rates->repl_out_bytes = (double)(newest->repl_out_bytes - oldest->repl_out_bytes) / s;
    } /* otherwise the counters were reset between the samples */
    rates->iterations = (double)(newest->iterations - oldest->iterations) / s;
    rates->iteration_ticks = (double)(newest->iteration_ticks - oldest->iteration_ticks) / s;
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

void info_query_shard(struct shard *shard, const void *input, void *result) {
    const struct info_query *q = input;
    struct info_shard *a = result;
    const struct stats *stats = shard->stats;
    eviction_publish(shard);
    a->engine = shard->engine.stats;
    a->shard = shard->counters;
    a->calls = stats->calls;
    a->net_in_bytes = shard->host.net_in_bytes - stats->net_in_before;
    a->net_out_bytes = shard->host.net_out_bytes - stats->net_out_before;
    a->reads = shard->host.reads - stats->reads_before;
    a->writes = shard->host.writes - stats->writes_before;
    a->protocol_errors = shard->host.protocol_errors - stats->protocol_errors_before;
    a->clients = shard->conn_count - replication_count_links(shard) + (shard->primary_conn != NULL);
    a->watching_clients = shard->watch->watching_clients;
    a->watched_keys = shard->watch->keys.count;
    a->pubsub_clients = shard->pubsub->clients;
    a->tracking_clients = shard->tracking->clients;
    a->tracked_keys = shard->tracking->table.keys.count;
    a->tracked_items = shard->tracking->table.items;
    a->channels = pubsub_count_home_topics(shard->pubsub, TOPIC_CHANNELS);
    a->patterns = pubsub_count_home_topics(shard->pubsub, TOPIC_PATTERNS);
    a->shard_channels = pubsub_count_home_topics(shard->pubsub, TOPIC_SHARD_CHANNELS);
    a->tracking_prefixes = pubsub_count_home_topics(shard->pubsub, TOPIC_PREFIXES);
    a->held_replies = pending_replies_count(shard);
    a->waiting_clients = conn_suspend_count(shard, SUSPEND_PAUSE) + shard->blocking->count;
    a->timed_clients = shard->blocking->timed_count;
    a->blocking_keys = wait_queue_key_count(shard->wait_queue);
    a->blocking_keys_on_nokey = wait_queue_nokey_count(shard->wait_queue);
    a->client_bytes = shard->host.conn_bytes;
    a->script_bytes = shard->scripting->vm ? script_vm_used_bytes(shard->scripting->vm) : 0;
    a->function_bytes = shard->functions->vm ? script_vm_used_bytes(shard->functions->vm) : 0;
    a->input_max_bytes = stats->recent_max_input_bytes;
    a->output_max_bytes = stats->recent_max_output_bytes;
    a->locked_keys = shard->locks.keys.count;
    a->waiters = shard->locks.waiters;
    a->cpu_us = info_cpu_us(shard);
    a->cpu_times = stats->cpu_times;
    a->hotkeys_ticks = stats->hotkeys ? stats->hotkeys->overhead_ticks : 0;
    struct aof_sizes aof = aof_sizes(shard);
    a->aof_bytes = aof.file_bytes;
    a->aof_buffered_bytes = aof.buffered_bytes;
    a->aof_pending_fsyncs = aof.is_syncing;
    info_read_rates(stats, &a->rates);
    info_read_memory(shard, a);
    a->flash = tier_status_get(shard);
    if (!q->omits_databases)
        info_read_dbs(shard, q, a);
    a->error_count = stats->error_count;
    a->errors = mem_alloc((stats->error_count + 1) * sizeof *a->errors);
    memcpy(a->errors, stats->errors, stats->error_count * sizeof *a->errors);
    if (q->wants_commands)
        info_read_commands(shard, q->wants_times, a);
}

/* ---- on shard 0 ---- */

static void info_add_global_stops(struct info_shard *sum, const struct info_shard *a) {
    for (int cause = 0; cause < GLOBAL_STOP_CAUSES; cause++) {
        const struct global_stop_stats *stops = &a->shard.global_stops[cause];
        sum->shard.global_stops[cause].count += stops->count;
        sum->shard.global_stops[cause].ticks += stops->ticks;
        sum->all_global_stops.count += stops->count;
        sum->all_global_stops.ticks += stops->ticks;
    }
    sum->shard.partial_stops.count += a->shard.partial_stops.count;
    sum->shard.partial_stops.ticks += a->shard.partial_stops.ticks;
    sum->shard.partial_stop_shards += a->shard.partial_stop_shards;
    sum->shard.rollbacks += a->shard.rollbacks;
}

static void info_add_indexes(struct info_shard *sum, const struct info_shard *a) {
    sum->index_bytes += a->index_bytes;
    sum->index_count = MAX_OF(a->index_count, sum->index_count);
    sum->scanning_indexes = MAX_OF(sum->scanning_indexes, a->scanning_indexes);
}

/* Merges the fields for which the server's value is the largest of any shard. */
static void info_keep_largest(struct info_shard *sum, const struct info_shard *a) {
    sum->cpu_times.user_us = MAX_OF(sum->cpu_times.user_us, a->cpu_times.user_us);
    sum->cpu_times.system_us = MAX_OF(sum->cpu_times.system_us, a->cpu_times.system_us);
    sum->input_max_bytes = MAX_OF(sum->input_max_bytes, a->input_max_bytes);
    sum->output_max_bytes = MAX_OF(sum->output_max_bytes, a->output_max_bytes);
    sum->defrag_percent = MAX_OF(sum->defrag_percent, a->defrag_percent);
    sum->defrag_running_ms = MAX_OF(sum->defrag_running_ms, a->defrag_running_ms);
    sum->shard.slow_max_us = MAX_OF(sum->shard.slow_max_us, a->shard.slow_max_us);
}

static void info_add_counters(struct info_shard *sum, const struct info_shard *a) {
    info_keep_largest(sum, a);
    sum->engine.commands += a->engine.commands;
    sum->engine.hits += a->engine.hits;
    sum->engine.misses += a->engine.misses;
    sum->engine.expired += a->engine.expired;
    sum->engine.expired_fields += a->engine.expired_fields;
    sum->engine.evicted += a->engine.evicted;
    sum->engine.dirty += a->engine.dirty;
    sum->engine.errors += a->engine.errors;
    sum->engine.lazyfreed += a->engine.lazyfreed;
    sum->shard.connections += a->shard.connections;
    sum->shard.rejected_connections += a->shard.rejected_connections;
    sum->shard.unconfirmed_replies += a->shard.unconfirmed_replies;
    sum->shard.output_limit_closes += a->shard.output_limit_closes;
    sum->shard.evicted_clients += a->shard.evicted_clients;
    sum->shard.query_limit_closes += a->shard.query_limit_closes;
    sum->shard.denied_logins += a->shard.denied_logins;
    sum->shard.denied_commands += a->shard.denied_commands;
    sum->shard.denied_keys += a->shard.denied_keys;
    sum->shard.denied_certificates += a->shard.denied_certificates;
    sum->shard.denied_databases += a->shard.denied_databases;
    sum->shard.denied_channels += a->shard.denied_channels;
    sum->rates.commands += a->rates.commands;
    sum->rates.net_in_bytes += a->rates.net_in_bytes;
    sum->rates.net_out_bytes += a->rates.net_out_bytes;
    sum->rates.iterations += a->rates.iterations;
    sum->rates.iteration_ticks += a->rates.iteration_ticks;
    sum->shard.iterations += a->shard.iterations;
    sum->shard.iteration_ticks += a->shard.iteration_ticks;
    sum->shard.command_ticks += a->shard.command_ticks;
    sum->shard.coalesced_wakes += a->shard.coalesced_wakes;
    sum->shard.writer_holds += a->shard.writer_holds;
    sum->shard.cut_turns += a->shard.cut_turns;
    sum->shard.expiry_ns += a->shard.expiry_ns;
    sum->shard.expiry_overruns += a->shard.expiry_overruns;
    sum->reads += a->reads;
    sum->writes += a->writes;
    sum->calls += a->calls;
    sum->net_in_bytes += a->net_in_bytes;
    sum->net_out_bytes += a->net_out_bytes;
    sum->protocol_errors += a->protocol_errors;
    sum->clients += a->clients;
    sum->watching_clients += a->watching_clients;
    sum->watched_keys += a->watched_keys;
    sum->pubsub_clients += a->pubsub_clients;
    sum->tracking_clients += a->tracking_clients;
    sum->tracked_keys += a->tracked_keys;
    sum->tracked_items += a->tracked_items;
    sum->channels += a->channels;
    sum->patterns += a->patterns;
    sum->shard_channels += a->shard_channels;
    sum->tracking_prefixes += a->tracking_prefixes;
    sum->held_replies += a->held_replies;
    sum->waiting_clients += a->waiting_clients;
    sum->timed_clients += a->timed_clients;
    sum->blocking_keys += a->blocking_keys;
    sum->blocking_keys_on_nokey += a->blocking_keys_on_nokey;
    sum->keys += a->keys;
    sum->entry_bytes += a->entry_bytes;
    sum->table_bytes += a->table_bytes;
    sum->client_bytes += a->client_bytes;
    sum->script_bytes += a->script_bytes;
    info_add_indexes(sum, a);
    sum->function_bytes += a->function_bytes;
    sum->dropped_keys += a->dropped_keys;
    sum->aof_bytes += a->aof_bytes;
    sum->aof_buffered_bytes += a->aof_buffered_bytes;
    sum->aof_pending_fsyncs += a->aof_pending_fsyncs;
}

static void info_add_memory(struct info_shard *sum, const struct info_shard *a) {
    tier_status_add(&sum->flash, &a->flash);
    sum->heap.allocated += a->heap.allocated;
    sum->heap.active += a->heap.active;
    sum->heap.resident += a->heap.resident;
    sum->heap.reclaimable += a->heap.reclaimable;
    sum->blessed_keys += a->blessed_keys;
    sum->lazyfree_bytes += a->lazyfree_bytes;
    sum->shard.defrag_hits += a->shard.defrag_hits;
    sum->shard.defrag_misses += a->shard.defrag_misses;
    sum->shard.defrag_key_hits += a->shard.defrag_key_hits;
    sum->shard.defrag_key_misses += a->shard.defrag_key_misses;
    sum->shard.defrag_ns += a->shard.defrag_ns;
}

static void info_add_activity(struct info_shard *sum, const struct info_shard *a) {
    sum->engine.restore_payloads += a->engine.restore_payloads;
    sum->rates.repl_in_bytes += a->rates.repl_in_bytes;
    sum->rates.repl_out_bytes += a->rates.repl_out_bytes;
    sum->shard.expiry_keys += a->shard.expiry_keys;
    sum->shard.expiry_fields += a->shard.expiry_fields;
    sum->shard.slow_commands += a->shard.slow_commands;
    sum->shard.slow_sum_us += a->shard.slow_sum_us;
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
        info_add_counters(sum, a);
        info_add_global_stops(sum, a);
        info_add_memory(sum, a);
        info_add_activity(sum, a);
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
    info->uncounted_bytes = sum->aof_buffered_bytes +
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
    tier_status_deinit(&a->flash);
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
