/* stats.h: per-shard command and error statistics.
 *
 * Each shard has its own counters, so updates need no atomics. stats_flush moves them into the totals of
 * the server (command_stats.h). The INFO fields are defined in stats.def. Owner: the holder of the shard's baton. */
#pragma once

#include "core/base/dynarray.h"
#include "core/base/histogram.h"
#include "core/exec/exec.h"
#include "core/os/cpu.h"
#include "shards/request/stats/command_stats.h"
#include "shards/request/stats/commandlog.h"
#include "shards/runtime/request.h"

#include <stdatomic.h>

struct conn;
struct shard;

/* Partial results of the incremental scan over the clients. */
struct stats_client_scan {
    uint64_t clients;
    size_t input_max;
    size_t output_max;
};

/* The counter updates of one command, for stats_withdraw. */
struct stats_undo_entry {
    uint16_t command;
    uint8_t error; /* 1 + index in deltas.errors; 0: none */
    bool is_rejected : 1;
    bool is_slow : 1;
    uint32_t failed; /* added to the command's failed calls; a script can return several errors */
    uint32_t ticks;  /* saturates; longer durations are not fully rolled back */
};

/* The updates of an attempt. Initially all zero. */
struct stats_undo {
    struct DYNARRAY(struct stats_undo_entry) entries;
    size_t withdrawn_count;      /* the first entries, which the counters do not include (stats_withdraw) */
    struct commandlog_held held; /* the attempt's entries for the command logs */
};

/* A shard's counters. Only this module updates them. */
struct stats {
    struct command_delta **commands; /* by command ID: its item of `deltas`, or NULL */
    bool is_timing;                  /* latency-tracking is on */
    uint32_t charged_user;           /* the user who gets what COUNTER_command_ticks gains (user_stats.h) */
    uint64_t slow_ticks;             /* the lower of the slow log and latency monitor thresholds */
    uint64_t inspect_ticks;          /* duration from which a command is slow or tracked; 0 during HOTKEYS */
    uint64_t net_in_before; /* the *_before fields are the counters of shard->host at the last reset */
    uint64_t net_out_before;
    uint64_t reads_before;
    uint64_t writes_before;
    uint64_t protocol_errors_before;
    int64_t over_limit_at_ms; /* on shard 0: the last tick, if maxmemory was exceeded then; else 0 */
    uint64_t over_limit_ms;   /* how long maxmemory had been exceeded at over_limit_at_ms */
    struct stats_client_scan walk;
    size_t recent_max_input_bytes; /* largest client buffers in the last scan */
    size_t recent_max_output_bytes;
    struct command_deltas deltas;
    bool has_new_errors;                /* some count in deltas.errors may not be 0 */
    struct command_totals *port_totals; /* of this shard alone; NULL without shard-ports */
    struct hotkeys *hotkeys;
    /* The CPU times of the shard's thread as of its last tick. They are stored because a visitor cannot measure
     * them. */
    struct cpu_times cpu_times;
    int64_t cpu_wait_ns; /* cpu_run_delay_ns; only with metrics-port */
};

/* Per server; any thread. */
struct stats_shared {
    int64_t
        opened_ms; /* monotonic time at which shard 0 opened its event loop; constant while shards serve */
    atomic_uint_fast64_t next_commandlog_ids[COMMANDLOG_KINDS];
    atomic_uint monitor_count; /* MONITOR clients on all shards */
    alignas(CACHE_LINE_BYTES) struct command_totals totals;
};

void stats_init(struct shard *shard);
void stats_deinit(struct shard *shard);

/* Applies the configured thresholds, latency-tracking and the state of HOTKEYS. */
void stats_configure(struct shard *shard);

struct stats_call {
    struct stats_undo *undo; /* run.stats_undo */
    uint64_t ticks;
    size_t reply_at; /* the offset of the command's reply in the buffer */
    /* A script has called the command. Its reply is not the client's, and HOTKEYS charges the script's declared keys
     * instead. */
    bool is_in_script;
    bool is_nested; /* the time is also part of that of a script or EXEC */
};

/* Records an executed command: its counters, and its entries in SLOWLOG, COMMANDLOG and HOTKEYS. For a part of a
 * command (REQUEST_IS_PART), stats_record_merged must follow. */
void stats_record_call(struct shard *shard, const struct request *request, const struct resp_out *reply,
                       struct stats_call call);

struct stats_merged {
    uint64_t part_ticks; /* the sum over all parts */
    uint64_t merge_ticks;
    const struct commandlog_args *args; /* the arguments to log; NULL: those of the request */
    bool is_nested;                     /* as in struct stats_call */
};

/* Passes a command that ran in parts to the histogram, the slow log and the latency monitor, once. */
void stats_record_merged(struct shard *shard, const struct request *request, struct stats_merged merged);

/* Charges time to the server and to the request's user, but not to the command: that of an attempt that is retried, or
 * of a call that blocks. */
void stats_record_time(struct shard *shard, const struct request *request, uint64_t ticks);

/* The size of a command in RESP. */
uint64_t stats_command_bytes(int argc, const struct bytes *argv);

/* Records a command rejected before execution. `command` is NULL if its name is unknown. */
void stats_record_rejected(struct shard *shard, const struct command *command, struct bytes error);

/* Takes the calls, errors and durations in `undo` out of the counters, so that other commands may run before the
 * attempt ends. Latency events stay, because the shard was really delayed. */
void stats_withdraw(struct shard *shard, struct stats_undo *undo);

/* Ends an attempt, whose commands count only with `is_kept`. Call it before the reply is sent. Frees what `undo`
 * holds. */
void stats_end_attempt(struct shard *shard, struct stats_undo *undo, bool is_kept);

/* Records a call that failed outside a command handler, for example in the router. */
void stats_record_failure(struct shard *shard, const struct command *command, struct bytes error);

/* Records a command that was answered after its handler returned, including the error count. `reply` holds only its
 * reply. */
void stats_record_deferred(struct shard *shard, const struct request *request, struct buf *reply,
                           uint64_t ticks);

/* Samples one client's buffer sizes; called from the client scan in shards/frontend/clients/client_cron.c. */
void stats_sample_client(struct shard *shard, struct conn *conn);

/* Samples the thread's CPU times and the largest client buffers. Call at each tick. */
void stats_tick(struct shard *shard);

/* When stats_tick is next due (features.def). */
int64_t stats_due_ms(const struct shard *shard);

/* Counts the time during which maxmemory is exceeded. Call it at each tick of shard 0. */
void stats_tick_server(struct shard *shard, bool is_over_limit);

/* Adds the shard's deltas to the totals, and frees them. */
void stats_flush(struct shard *shard);

/* CONFIG RESETSTAT for one shard. */
void stats_reset(struct shard *shard);
