/* stats.c: updates one shard's counters. Read this file first.
 *
 * A counter shared by all threads would cost a cache miss on every command. So each shard counts what it runs, and
 * adds that to the totals later. The hot path is stats_record_call: a few additions to the command's counters and one
 * to its histogram. Rare cases (errors, slow commands) cost one comparison each.
 *
 * The sums must look as if one thread had run each command once. For example, an MGET over three shards whose parts
 * take 2, 3 and 4 microseconds is one call of 9 microseconds plus the time of the merge.
 *
 *   I1  A command that runs in parts counts as one call, on part 0. Every part adds its time. The histogram and the
 *       slow log get the total, which only the coordinator knows (stats_record_merged).
 *   I2  A script that is rolled back and retried counts once. During an attempt, each update is also written to
 *       run.stats_undo, from which stats_withdraw takes it back.
 *   I3  Only the holder of a shard's baton updates its counters, so they need no atomics.
 *
 * A command's execution time leaves out the time in a queue, behind a key lock or blocked on a key. It is the sum of
 * the slices of a command such as KEYS, the time until the reply for one on other threads such as SAVE, and for MIGRATE
 * it includes the transfer, which the time of an enclosing EXEC omits. The elapsed time of a command in slices would
 * charge it for the work of other clients. By I1, a command in parts can be logged with more time than its client has
 * waited.
 *
 * Counters are one array in the engine. A generated struct there would recompile half of the sources for each new
 * counter, and counters in each feature's state would need another load, and their own reset and copy. The host's
 * totals of reads and writes are never zeroed, because other code compares them over time; INFO subtracts their values
 * at the last reset. */
#include "shards/request/stats/stats.h"

#include "core/base/heap.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/monitoring.h"
#include "core/exec/command_counters.h"
#include "core/exec/databases.h"
#include "shards/request/stats/commandlog.h"
#include "shards/request/stats/error_codes.h"
#include "shards/request/stats/hotkeys.h"
#include "shards/request/stats/latency.h"
#include "shards/request/stats/slowlog_counters.h"
#include "shards/request/stats/user_stats.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"

enum { STATS_UNDO_ENTRIES_MAX = 1 << 19 }; /* the counts of later commands cannot be rolled back */

void stats_init(struct shard *shard) {
    struct stats *stats = shard->stats;
    stats->commands = mem_zalloc(command_id_end * sizeof(struct command_delta *));
    if (config_basalt(shard->engine.config)->shard_ports) {
        stats->port_totals = mem_alloc(sizeof *stats->port_totals);
        command_stats_init(stats->port_totals);
    }
    stats_configure(shard);
}

/* The error codes keep their positions, which run.stats_undo refers to. */
static void stats_clear_deltas(struct stats *stats) {
    for (struct command_delta *delta; (delta = stats->deltas.first) != NULL;) {
        stats->deltas.first = delta->next;
        stats->commands[delta->command] = NULL;
        mem_free(delta->by_bucket);
        mem_free(delta);
    }
    for (unsigned e = 0; e < stats->deltas.error_count; e++)
        stats->deltas.errors[e].count = 0;
    stats->has_new_errors = false;
}

void stats_deinit(struct shard *shard) {
    struct stats *stats = shard->stats;
    stats_clear_deltas(stats);
    if (stats->port_totals != NULL)
        command_stats_deinit(stats->port_totals);
    mem_free(stats->port_totals);
    mem_free(stats->commands);
    mem_free(stats->deltas.errors);
    hotkeys_free(stats->hotkeys);
}

static void stats_add_to_totals(const struct shard *shard) {
    command_stats_add(&shard->server->stats->totals, &shard->stats->deltas);
    if (shard->stats->port_totals != NULL)
        command_stats_add(shard->stats->port_totals, &shard->stats->deltas);
}

void stats_flush(struct shard *shard) {
    user_stats_flush_unused(shard);
    if (shard->stats->deltas.first == NULL && !shard->stats->has_new_errors)
        return;
    stats_add_to_totals(shard);
    stats_clear_deltas(shard->stats);
}

ATTR_COLD static struct command_delta *stats_new_delta(struct stats *stats, unsigned command) {
    struct command_delta *delta = mem_alloc_uncounted(sizeof *delta);
    *delta = (struct command_delta){.next = stats->deltas.first, .command = (uint16_t)command};
    return stats->commands[command] = stats->deltas.first = delta;
}

ATTR_HOT_INLINE struct command_delta *stats_get_delta(struct stats *stats, unsigned command) {
    return LIKELY(stats->commands[command] != NULL) ? stats->commands[command]
                                                    : stats_new_delta(stats, command);
}

/* Adds a time to a delta without `by_bucket`. */
ATTR_NOINLINE static void stats_list_time(struct command_delta *delta, unsigned bucket) {
    delta->listed[delta->listed_count++] = (uint16_t)bucket;
    if (delta->listed_count == STATS_LISTED_MAX)
        delta->by_bucket =
            mem_zalloc_uncounted(histogram_bucket_count(STATS_PRECISION) * sizeof *delta->by_bucket);
}

static void stats_remove_time(struct command_delta *delta, unsigned bucket) {
    if (delta->by_bucket != NULL && delta->by_bucket[bucket] != 0) {
        delta->by_bucket[bucket]--;
        return;
    }
    for (unsigned i = 0; i < delta->listed_count; i++) {
        if (delta->listed[i] == bucket) {
            delta->listed[i] = delta->listed[--delta->listed_count];
            return;
        }
    }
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

/* Counts one error with this code. Returns the index of the code in deltas.errors. */
static unsigned stats_count_error(struct stats *stats, struct bytes code) {
    if (code.len > RESP_ERROR_CODE_MAX || code.len == 0)
        code = BYTES_LIT("ERR");
    char name[RESP_ERROR_CODE_MAX];
    for (size_t at = 0; at < code.len; at++) /* as in Redis, these would break the syntax of INFO */
        name[at] = strchr(":#\r\n", code.ptr[at]) != NULL ? '_' : code.ptr[at];
    if (stats->deltas.errors == NULL)
        stats->deltas.errors = mem_zalloc_uncounted(STATS_ERRORS_MAX * sizeof *stats->deltas.errors);
    stats->has_new_errors = true;
    unsigned i =
        error_codes_find_or_add(stats->deltas.errors, &stats->deltas.error_count, bytes_of(name, code.len));
    stats->deltas.errors[i].count++;
    return i;
}

/* Counts a command's error replies as failed calls. Returns 1 + the index of the error code in deltas.errors, or 0 if
 * no code was counted here. */
ATTR_COLD static unsigned stats_count_failed(struct shard *shard, struct command_delta *command,
                                             const struct resp_out *reply) {
    if (reply->error_code[0]) {
        command->failed++;
        return 1 + stats_count_error(shard->stats, bytes_cstr(reply->error_code));
    }
    command->failed += reply->errors; /* script_reply.c has already counted the codes */
    return 0;
}

/* Appends an entry to the undo list (I2), after adding the command, which may be NULL, and its duration. */
ATTR_COLD static void stats_undo_append(struct stats_undo *undo, const struct command *command,
                                        uint64_t ticks, struct stats_undo_entry entry) {
    entry.command = command ? command->id : command_id_end;
    entry.ticks = (uint32_t)MIN_OF(ticks, UINT32_MAX);
    if (undo->entries.count < STATS_UNDO_ENTRIES_MAX)
        DYNARRAY_PUSH(&undo->entries, entry);
}

static uint64_t stats_us(const struct shard *shard, uint64_t ticks) {
    return (uint64_t)((double)ticks / shard->server->ticks_per_us);
}

ATTR_HOT_INLINE void stats_add_to_histogram(const struct stats *stats, struct command_delta *command,
                                            uint64_t ticks) {
    if (UNLIKELY(!stats->is_timing))
        return;
    unsigned bucket = histogram_bucket(STATS_PRECISION, ticks);
    if (LIKELY(command->by_bucket != NULL))
        command->by_bucket[bucket]++;
    else
        stats_list_time(command, bucket);
}

/* Adds an entry to the counters if `sign` is 1, and subtracts it if that is -1. */
static void stats_apply(struct shard *shard, struct stats_undo_entry entry, int64_t sign) {
    struct stats *stats = shard->stats;
    uint64_t *counters = shard->engine.counters, step = (uint64_t)sign;
    if (entry.error) {
        stats->deltas.errors[entry.error - 1].count += step;
        stats->has_new_errors = true;
    }
    if (entry.command == command_id_end)
        return;
    struct command_delta *command = stats_get_delta(stats, entry.command);
    if (entry.is_rejected) {
        command->rejected += step;
        return;
    }
    command->calls += step;
    counters[COUNTER_total_commands_processed] += step;
    command->failed += step * entry.failed;
    command->ticks += step * entry.ticks;
    if (sign > 0)
        stats_add_to_histogram(stats, command, entry.ticks);
    else
        stats_remove_time(command, histogram_bucket(STATS_PRECISION, entry.ticks));
    if (entry.is_slow) {
        counters[COUNTER_slowlog_commands_count] += step;
        counters[COUNTER_slow_sum_us] += step * stats_us(shard, entry.ticks);
    }
}

void stats_withdraw(struct shard *shard, struct stats_undo *undo) {
    while (undo->withdrawn_count < undo->entries.count)
        stats_apply(shard, undo->entries.items[undo->withdrawn_count++], -1);
}

void stats_end_attempt(struct shard *shard, struct stats_undo *undo, bool is_kept) {
    if (!is_kept)
        stats_withdraw(shard, undo);
    for (size_t i = 0; is_kept && i < undo->withdrawn_count; i++)
        stats_apply(shard, undo->entries.items[i], 1);
    commandlog_end_held(shard, &undo->held, is_kept);
    DYNARRAY_DEINIT(&undo->entries);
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

ATTR_HOT_INLINE void stats_add_time(struct shard *shard, const struct request *r, uint64_t ticks) {
    if (UNLIKELY(r->charged_user != shard->stats->charged_user))
        user_stats_switch(shard, r->charged_user);
    shard->engine.counters[COUNTER_command_ticks] += ticks;
}

ATTR_NOINLINE void stats_record_time(struct shard *shard, const struct request *r, uint64_t ticks) {
    stats_add_time(shard, r, ticks);
}

ATTR_HOT_INLINE void stats_count(struct shard *shard, const struct request *r, const struct resp_out *reply,
                                 uint64_t ticks, struct stats_undo *undo) {
    shard_assert_baton(shard); /* I3 */
    bool is_part = UNLIKELY(r->flags & (REQUEST_IS_PART | REQUEST_IS_UNCOUNTED));
    if (is_part && (r->flags & REQUEST_IS_UNCOUNTED))
        return;
    struct command_delta *command = stats_get_delta(shard->stats, r->command->id);
    unsigned error = 0;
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
    if (UNLIKELY(undo != NULL)) {
        uint32_t failed = error != 0 ? 1 : stats_is_first_part(r) ? (uint32_t)reply->errors : 0;
        bool is_slow =
            ticks >= shard->stats->slow_ticks &&
            commandlog_applies(shard->engine.config, COMMANDLOG_SLOW, r->command, stats_us(shard, ticks));
        stats_undo_append(
            undo, r->command, ticks,
            (struct stats_undo_entry){.error = (uint8_t)error, .is_slow = is_slow, .failed = failed});
    }
}

ATTR_LINK_INLINE void stats_record_call(struct shard *shard, const struct request *r,
                                        const struct resp_out *reply, struct stats_call call) {
    stats_count(shard, r, reply, call.ticks, call.undo);
    if (!call.is_nested)
        stats_add_time(shard, r, call.ticks);
    if (UNLIKELY(call.ticks >= shard->stats->inspect_ticks))
        stats_inspect(shard, r, call.is_in_script ? NULL : reply->buf, call.reply_at, call.ticks);
    if (!call.is_in_script)
        commandlog_measure_reply(shard, r, reply->buf, call.reply_at);
}

void stats_record_merged(struct shard *shard, const struct request *r, struct stats_merged merged) {
    struct command_delta *command = stats_get_delta(shard->stats, r->command->id);
    uint64_t ticks = merged.part_ticks + merged.merge_ticks;
    command->ticks += merged.merge_ticks;
    if (!merged.is_nested)
        stats_add_time(shard, r, merged.merge_ticks);
    stats_add_to_histogram(shard->stats, command, ticks);
    if (UNLIKELY(ticks >= shard->stats->slow_ticks))
        stats_record_slow(shard, r, merged.args, ticks);
}

/* Counts an error line that no handler has counted. Returns the index of its code in deltas.errors. */
static unsigned stats_record_error(struct shard *shard, struct bytes error) {
    const char *space = error.len ? memchr(error.ptr, ' ', error.len) : NULL;
    shard->engine.counters[COUNTER_error_replies]++;
    return stats_count_error(shard->stats, bytes_of(error.ptr, space ? (size_t)(space - error.ptr) : 0));
}

void stats_record_rejected(struct shard *shard, const struct command *command, struct bytes error) {
    unsigned index = stats_record_error(shard, error);
    if (command)
        stats_get_delta(shard->stats, command->id)->rejected++;
    if (UNLIKELY(shard->run->stats_undo != NULL))
        stats_undo_append(shard->run->stats_undo, command, 0,
                          (struct stats_undo_entry){.error = (uint8_t)(1 + index), .is_rejected = true});
}

void stats_record_failure(struct shard *shard, const struct command *command, struct bytes error) {
    unsigned index = stats_record_error(shard, error);
    stats_get_delta(shard->stats, command->id)->calls++;
    stats_get_delta(shard->stats, command->id)->failed++;
    shard->engine.counters[COUNTER_total_commands_processed]++;
    if (UNLIKELY(shard->run->stats_undo != NULL))
        stats_undo_append(shard->run->stats_undo, command, 0,
                          (struct stats_undo_entry){.error = (uint8_t)(1 + index), .failed = 1});
}

void stats_record_deferred(struct shard *shard, const struct request *r, struct buf *reply, uint64_t ticks) {
    struct resp_out out = {.buf = reply};
    if (reply->len != 0 && reply->ptr[0] == RESP_FAILURE && stats_is_first_part(r)) {
        (void)stats_record_error(shard, bytes_of(reply->ptr + 1, reply->len - 1));
        out.errors = 1;
    }
    stats_record_call(shard, r, &out, (struct stats_call){shard->run->stats_undo, .ticks = ticks});
}

void stats_sample_client(struct shard *shard, struct conn *conn) {
    struct stats_client_scan *walk = &shard->stats->walk;
    size_t output = conn_output_bytes(conn);
    if (!cold_budget_covers(conn))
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

void stats_tick(struct shard *shard) {
    struct stats *stats = shard->stats;
    stats->cpu_times = cpu_thread_times();
    if (config_monitoring(shard->engine.config)->metrics_port != 0)
        stats->cpu_wait_ns = cpu_run_delay_ns();
    stats_end_client_scan(shard);
    if (hotkeys_expire(shard))
        stats_configure(shard);
}

int64_t stats_due_ms(const struct shard *shard) {
    return due_now_if(hotkeys_is_tracking(shard->stats->hotkeys));
}

void stats_tick_server(struct shard *shard, bool is_over_limit) {
    struct stats *stats = shard->stats;
    int64_t now_ms = shard->host.now_ms;
    bool was_over_limit = stats->over_limit_at_ms != 0 && now_ms > stats->over_limit_at_ms;
    uint64_t over_ms = was_over_limit ? (uint64_t)(now_ms - stats->over_limit_at_ms) : 0;
    shard->engine.counters[COUNTER_over_limit_ms] += over_ms;
    stats->over_limit_ms = is_over_limit ? stats->over_limit_ms + over_ms : 0;
    stats->over_limit_at_ms = is_over_limit ? now_ms : 0;
}

void stats_reset(struct shard *shard) {
    struct stats *stats = shard->stats;
    stats_clear_deltas(stats);
    if (stats->deltas.errors != NULL)
        memset(stats->deltas.errors, 0, stats->deltas.error_count * sizeof *stats->deltas.errors);
    stats->deltas.error_count = 0;
    stats->deltas.reset_count++;
    stats_add_to_totals(shard);
    stats->over_limit_ms = 0;
    stats->net_in_before = shard->host.net_in_bytes;
    stats->net_out_before = shard->host.net_out_bytes;
    stats->reads_before = shard->host.reads;
    stats->writes_before = shard->host.writes;
    stats->protocol_errors_before = shard->host.protocol_errors;
    memset(shard->engine.counters, 0, sizeof shard->engine.counters);
    if (shard->engine.heap != NULL)
        heap_reset_peak(shard->engine.heap);
    databases_reset_counters(&shard->engine);
}
