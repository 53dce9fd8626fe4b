/* stats.c: updates one shard's counters. Read this file first.
 *
 * A counter shared by all threads would cost a cache miss on every command. So each shard counts what it runs, and INFO
 * adds the shards up. The hot path is stats_record_call: a few additions to the command's counters and one to its
 * histogram. Rare cases (errors, slow commands) cost one comparison each.
 *
 * The sums must look as if one thread had run each command once. For example, an MGET over three shards whose parts
 * take 2, 3 and 4 microseconds is one call of 9 microseconds plus the time of the merge.
 *
 *   I1  A command that runs in parts counts as one call, on part 0. Every part adds its time. The histogram and the
 *       slow log get the total, which only the coordinator knows (stats_record_merged).
 *   I2  A script that is rolled back and retried counts once. During an attempt, each update is also written to
 *       stats.undo, from which stats_rollback takes it back.
 *   I3  Only the holder of a shard's baton updates its counters, so they need no atomics. */
#include "shards/request/stats/stats.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/monitoring.h"
#include "core/exec/command_counters.h"
#include "shards/request/stats/commandlog.h"
#include "shards/request/stats/error_codes.h"
#include "shards/request/stats/hotkeys.h"
#include "shards/request/stats/latency.h"
#include "shards/request/stats/slowlog_counters.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"

enum { STATS_UNDO_ENTRIES_MAX = 1 << 19 }; /* the counts of later commands cannot be rolled back */

void stats_init(struct shard *shard) {
    shard->stats->commands = mem_zalloc(command_id_end * sizeof *shard->stats->commands);
    shard->stats->errors = mem_zalloc(STATS_ERRORS_MAX * sizeof *shard->stats->errors);
    stats_configure(shard);
}

void stats_deinit(struct shard *shard) {
    for (unsigned i = 0; i < command_id_end; i++)
        mem_free(shard->stats->commands[i].times);
    mem_free(shard->stats->commands);
    mem_free(shard->stats->errors);
    hotkeys_free(shard->stats->hotkeys);
}

void stats_configure(struct shard *shard) {
    const struct config *config = shard->engine.config;
    struct stats *stats = shard->stats;
    double per_us = shard->server->ticks_per_us;
    stats->is_timing = config_monitoring(config)->latency_tracking;
    stats->slow_ticks = UINT64_MAX;
    if (config_monitoring(config)->slowlog_log_slower_than >= 0)
        stats->slow_ticks = (uint64_t)((double)config_monitoring(config)->slowlog_log_slower_than * per_us);
    if (config_monitoring(config)->latency_monitor_threshold > 0) {
        uint64_t ticks =
            (uint64_t)((double)config_monitoring(config)->latency_monitor_threshold * US_PER_MS * per_us);
        stats->slow_ticks = MIN_OF(ticks, stats->slow_ticks);
    }
    stats->inspect_ticks = hotkeys_is_tracking(stats->hotkeys) ? 0 : stats->slow_ticks;
}

/* Counts one error with this code. Returns the index of the code in stats.errors. */
static unsigned stats_count_error(struct stats *stats, struct bytes code) {
    if (code.len > RESP_ERROR_CODE_MAX || code.len == 0)
        code = BYTES_LIT("ERR");
    char name[RESP_ERROR_CODE_MAX];
    for (size_t at = 0; at < code.len; at++) /* as in Redis, these would break the syntax of INFO */
        name[at] = strchr(":#\r\n", code.ptr[at]) != NULL ? '_' : code.ptr[at];
    unsigned i = error_codes_find_or_add(stats->errors, &stats->error_count, bytes_of(name, code.len));
    stats->errors[i].count++;
    return i;
}

/* Counts a command's error replies as failed calls. Returns 1 + the index of the error code in stats.errors, or 0 if no
 * code was counted here. */
ATTR_COLD static unsigned stats_count_failed(struct shard *shard, struct command_stats *command,
                                             const struct resp_out *reply) {
    if (reply->error_code[0]) {
        command->failed++;
        return 1 + stats_count_error(shard->stats, bytes_cstr(reply->error_code));
    }
    command->failed += reply->errors; /* script_reply.c has already counted the codes */
    return 0;
}

/* Appends an entry to the undo list (I2), after adding the command, which may be NULL, and its duration. */
ATTR_COLD static void stats_undo_append(struct stats *stats, const struct command *command, uint64_t ticks,
                                        struct stats_undo_entry entry) {
    entry.command = command ? command->id : command_id_end;
    entry.ticks = (uint32_t)MIN_OF(ticks, UINT32_MAX);
    if (stats->undo->count < STATS_UNDO_ENTRIES_MAX)
        DYNARRAY_PUSH(stats->undo, entry);
}

static uint64_t stats_us(const struct shard *shard, uint64_t ticks) {
    return (uint64_t)((double)ticks / shard->server->ticks_per_us);
}

void stats_rollback(struct shard *shard, const struct stats_undo *undo) {
    struct stats *stats = shard->stats;
    commandlog_drop_held(shard);
    for (size_t i = 0; i < undo->count; i++) {
        struct stats_undo_entry entry = undo->items[i];
        if (entry.error)
            stats->errors[entry.error - 1].count--;
        if (entry.command == command_id_end)
            continue;
        struct command_stats *command = &shard->stats->commands[entry.command];
        if (entry.is_rejected) {
            command->rejected--;
            continue;
        }
        command->calls--;
        shard->engine.counters[COUNTER_total_commands_processed]--;
        command->failed -= entry.failed;
        command->ticks -= entry.ticks;
        if (command->times)
            histogram_remove(command->times, entry.ticks);
        if (entry.is_slow) {
            shard->engine.counters[COUNTER_slowlog_commands_count]--;
            shard->engine.counters[COUNTER_slow_sum_us] -= stats_us(shard, entry.ticks);
        }
    }
}

static bool stats_is_first_part(const struct request *r) {
    return LIKELY(!(r->flags & REQUEST_IS_PART)) || r->to.part == 0;
}

/* Passes a command to the slow log and the latency monitor. `args` is NULL for those of the request. */
ATTR_COLD static void stats_record_slow(struct shard *shard, const struct request *r,
                                        const struct commandlog_args *args, uint64_t ticks) {
    uint64_t us = stats_us(shard, ticks);
    bool is_fast = (r->command->flags & CMD_FAST) != 0;
    latency_record(shard, is_fast ? LATENCY_FAST_COMMAND : LATENCY_COMMAND, us / US_PER_MS);
    if (commandlog_applies(shard->engine.config, COMMANDLOG_SLOW, r->command, us)) {
        shard->engine.counters[COUNTER_slowlog_commands_count]++;
        shard->engine.counters[COUNTER_slow_sum_us] += us;
        shard->engine.counters[COUNTER_slow_max_us] = MAX_OF(us, shard->engine.counters[COUNTER_slow_max_us]);
    }
    commandlog_record(shard, COMMANDLOG_SLOW, r, us, args);
}

/* The size of a line such as "$12\r\n". */
static uint64_t header_bytes(size_t number) {
    uint64_t bytes = sizeof "$0\r\n" - 1;
    while ((number /= 10) != 0)
        bytes++;
    return bytes;
}

uint64_t stats_command_bytes(int argc, const struct bytes *argv) {
    uint64_t bytes = header_bytes((size_t)argc);
    for (int i = 0; i < argc; i++)
        bytes += header_bytes(argv[i].len) + argv[i].len + 2;
    return bytes;
}

/* Passes a command to the slow log and to HOTKEYS, if they want it. HOTKEYS ignores it if `reply` is NULL. */
ATTR_COLD static void stats_inspect(struct shard *shard, const struct request *r, const struct buf *reply,
                                    size_t reply_at, uint64_t ticks) {
    if (ticks >= shard->stats->slow_ticks && !(r->flags & REQUEST_IS_PART))
        stats_record_slow(shard, r, NULL, ticks);
    if (reply && hotkeys_is_tracking(shard->stats->hotkeys))
        hotkeys_record(shard, r, ticks,
                       reply_at < reply->len ? buf_span_size(buf_span_from(reply, reply_at)) : 0);
}

ATTR_HOT_INLINE void stats_add_to_histogram(const struct stats *stats, struct command_stats *command,
                                            uint64_t ticks) {
    if (UNLIKELY(!stats->is_timing))
        return;
    if (UNLIKELY(!command->times))
        command->times = histogram_new(STATS_PRECISION);
    /* Like histogram_add, with the precision as a constant. */
    command->times->counts[histogram_bucket(STATS_PRECISION, ticks)]++;
}

ATTR_HOT_INLINE void stats_count(struct shard *shard, const struct request *r, const struct resp_out *reply,
                                 uint64_t ticks) {
    shard_assert_baton(shard); /* I3 */
    struct command_stats *command = &shard->stats->commands[r->command->id];
    unsigned error = 0;
    bool is_part = UNLIKELY(r->flags & REQUEST_IS_PART);
    if (!is_part)
        stats_add_to_histogram(shard->stats, command, ticks);
    if (!is_part || r->to.part == 0) { /* I1 */
        if (!is_part || !(r->flags & REQUEST_IS_REPEATED)) {
            command->calls++;
            shard->engine.counters[COUNTER_total_commands_processed]++;
        }
        if (UNLIKELY(reply->errors != 0))
            error = stats_count_failed(shard, command, reply);
    }
    command->ticks += ticks;
    shard->engine.counters[COUNTER_command_ticks] += ticks;
    if (UNLIKELY(shard->stats->undo != NULL)) {
        uint32_t failed = error != 0 ? 1 : stats_is_first_part(r) ? (uint32_t)reply->errors : 0;
        bool is_slow =
            ticks >= shard->stats->slow_ticks &&
            commandlog_applies(shard->engine.config, COMMANDLOG_SLOW, r->command, stats_us(shard, ticks));
        stats_undo_append(
            shard->stats, r->command, ticks,
            (struct stats_undo_entry){.error = (uint8_t)error, .is_slow = is_slow, .failed = failed});
    }
}

ATTR_LINK_INLINE void stats_record_call(struct shard *shard, const struct request *r,
                                        const struct resp_out *reply, struct stats_call call) {
    stats_count(shard, r, reply, call.ticks);
    if (UNLIKELY(call.ticks >= shard->stats->inspect_ticks))
        stats_inspect(shard, r, call.is_in_script ? NULL : reply->buf, call.reply_at, call.ticks);
    if (!call.is_in_script)
        commandlog_measure_reply(shard, r, reply->buf, call.reply_at);
}

void stats_record_merged(struct shard *shard, const struct request *r, struct stats_merged merged) {
    struct command_stats *command = &shard->stats->commands[r->command->id];
    uint64_t ticks = merged.part_ticks + merged.merge_ticks;
    command->ticks += merged.merge_ticks;
    shard->engine.counters[COUNTER_command_ticks] += merged.merge_ticks;
    stats_add_to_histogram(shard->stats, command, ticks);
    if (UNLIKELY(ticks >= shard->stats->slow_ticks))
        stats_record_slow(shard, r, merged.args, ticks);
}

/* Counts an error line that no handler has counted. Returns the index of its code in stats.errors. */
static unsigned stats_record_error(struct shard *shard, struct bytes error) {
    const char *space = error.len ? memchr(error.ptr, ' ', error.len) : NULL;
    shard->engine.counters[COUNTER_error_replies]++;
    return stats_count_error(shard->stats, bytes_of(error.ptr, space ? (size_t)(space - error.ptr) : 0));
}

void stats_record_rejected(struct shard *shard, const struct command *command, struct bytes error) {
    unsigned index = stats_record_error(shard, error);
    if (command)
        shard->stats->commands[command->id].rejected++;
    if (UNLIKELY(shard->stats->undo != NULL))
        stats_undo_append(shard->stats, command, 0,
                          (struct stats_undo_entry){.error = (uint8_t)(1 + index), .is_rejected = true});
}

void stats_record_failure(struct shard *shard, const struct command *command, struct bytes error) {
    unsigned index = stats_record_error(shard, error);
    shard->stats->commands[command->id].calls++;
    shard->stats->commands[command->id].failed++;
    shard->engine.counters[COUNTER_total_commands_processed]++;
    if (UNLIKELY(shard->stats->undo != NULL))
        stats_undo_append(shard->stats, command, 0,
                          (struct stats_undo_entry){.error = (uint8_t)(1 + index), .failed = 1});
}

void stats_record_deferred(struct shard *shard, const struct request *r, struct buf *reply, uint64_t ticks) {
    struct resp_out out = {.buf = reply};
    if (reply->len != 0 && reply->ptr[0] == RESP_FAILURE && stats_is_first_part(r)) {
        (void)stats_record_error(shard, bytes_of(reply->ptr + 1, reply->len - 1));
        out.errors = 1;
    }
    stats_record_call(shard, r, &out, (struct stats_call){.ticks = ticks});
}

void stats_sample_client(struct shard *shard, struct conn *conn) {
    struct stats_client_scan *walk = &shard->stats->walk;
    size_t output = conn_output_bytes(conn);
    conn_recount_all(conn);
    size_t input = conn->input.query.cap + conn_large_arg_bytes(conn);
    walk->input_max = MAX_OF(input, walk->input_max);
    walk->output_max = MAX_OF(output, walk->output_max);
    walk->clients++;
}

/* Publishes the maximums once the scan has covered all clients. */
static void stats_end_client_scan(struct shard *shard) {
    struct stats_client_scan *walk = &shard->stats->walk;
    if (walk->clients < shard->conn_count)
        return;
    shard->stats->recent_max_input_bytes = walk->input_max;
    shard->stats->recent_max_output_bytes = walk->output_max;
    *walk = (struct stats_client_scan){0};
}

void stats_update_peak(struct shard *shard, uint64_t used_bytes) {
    if (used_bytes <= shard->server->used_peak.bytes)
        return;
    shard->server->used_peak.bytes = used_bytes;
    shard->server->used_peak.at_ms = shard->engine.now_ms;
}

void stats_tick(struct shard *shard) {
    struct stats *stats = shard->stats;
    struct stats_sample *sample = &stats->samples[stats->sample_count++ % STATS_SAMPLES];
    *sample = (struct stats_sample){.at_ms = shard->host.now_ms,
                                    .commands = shard->engine.counters[COUNTER_total_commands_processed],
                                    .net_in_bytes = shard->host.net_in_bytes,
                                    .net_out_bytes = shard->host.net_out_bytes,
                                    .iterations = shard->engine.counters[COUNTER_eventloop_cycles],
                                    .iteration_ticks = shard->engine.counters[COUNTER_iteration_ticks]};
    stats->cpu_times = cpu_thread_times();
    if (config_monitoring(shard->engine.config)->metrics_port != 0)
        stats->cpu_wait_ns = cpu_run_delay_ns();
    stats_end_client_scan(shard);
    if (hotkeys_expire(shard))
        stats_configure(shard);
}

int64_t stats_due_ms(const struct shard *shard) {
    const struct stats *stats = shard->stats;
    if (hotkeys_is_tracking(stats->hotkeys))
        return DUE_NOW;
    const struct stats_sample *oldest = &stats->samples[stats->sample_count % STATS_SAMPLES];
    return due_now_if(oldest->commands != shard->engine.counters[COUNTER_total_commands_processed] ||
                      oldest->net_in_bytes != shard->host.net_in_bytes ||
                      oldest->net_out_bytes != shard->host.net_out_bytes);
}

void stats_tick_server(struct shard *shard, const struct stats_server_sample *now) {
    struct stats *stats = shard->stats;
    struct stats_sample *sample = &stats->samples[(stats->sample_count - 1) % STATS_SAMPLES];
    sample->repl_in_bytes = now->repl_in_bytes;
    sample->repl_out_bytes = now->repl_out_bytes;
    int64_t used_bytes = atomic_load_explicit(&shard->server->used_bytes, memory_order_relaxed);
    stats_update_peak(shard, (uint64_t)MAX_OF(used_bytes, 0));
    bool was_over_limit = stats->over_limit_at_ms != 0 && sample->at_ms > stats->over_limit_at_ms;
    uint64_t over_ms = was_over_limit ? (uint64_t)(sample->at_ms - stats->over_limit_at_ms) : 0;
    shard->engine.counters[COUNTER_over_limit_ms] += over_ms;
    stats->over_limit_ms = now->is_over_limit ? stats->over_limit_ms + over_ms : 0;
    stats->over_limit_at_ms = now->is_over_limit ? sample->at_ms : 0;
}

void stats_reset(struct shard *shard) {
    struct stats *stats = shard->stats;
    for (unsigned i = 0; i < command_id_end; i++) {
        mem_free(shard->stats->commands[i].times);
        shard->stats->commands[i] = (struct command_stats){0};
    }
    memset(stats->errors, 0, STATS_ERRORS_MAX * sizeof *stats->errors);
    stats->error_count = 0;
    stats->sample_count = 0;
    stats->over_limit_ms = 0;
    stats->net_in_before = shard->host.net_in_bytes;
    stats->net_out_before = shard->host.net_out_bytes;
    stats->reads_before = shard->host.reads;
    stats->writes_before = shard->host.writes;
    stats->protocol_errors_before = shard->host.protocol_errors;
    memset(shard->engine.counters, 0, sizeof shard->engine.counters);
}
