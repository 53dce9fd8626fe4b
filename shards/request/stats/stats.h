/* stats.h: per-shard command and error statistics.
 *
 * Each shard has its own counters, so updates need no atomics. Readers collect copies with
 * shards/request/inflight/scatter_gather. The INFO fields are defined in stats.def. Owner: the holder of the shard's
 * baton. */
#pragma once

#include "core/base/dynarray.h"
#include "core/base/histogram.h"
#include "core/exec/exec.h"
#include "core/os/cpu.h"
#include "shards/request/stats/commandlog.h"
#include "shards/runtime/request.h"

#include <stdatomic.h>

struct conn;
struct shard;

/* Statistics of one command on one shard. A fanned-out command counts as a call where its first part runs, and
 * enters `times` where its replies are merged. */
struct command_stats {
    uint64_t calls;
    uint64_t ticks;          /* of shards/runtime/cycles; converted when shown */
    uint64_t rejected;       /* not run: wrong arity, not authenticated, no memory ... */
    uint64_t failed;         /* answered with an error */
    struct histogram *times; /* in ticks; NULL before the first call */
};

/* Count of the error replies with one prefix, such as WRONGTYPE. */
struct error_stats {
    char code[RESP_ERROR_CODE_MAX + 1];
    uint64_t count;
};

enum {
    STATS_ERRORS_MAX = 128, /* distinct codes per shard; see error_codes.h */
    STATS_PRECISION = 4,    /* the precision of command_stats.times, in bits */
    STATS_SAMPLES = 16,     /* samples for the instantaneous rates, one per tick */
};

/* Counter values at one tick, for the instantaneous rates. */
struct stats_sample {
    int64_t at_ms;
    uint64_t commands;
    uint64_t net_in_bytes;
    uint64_t net_out_bytes;
    uint64_t iterations;
    uint64_t iteration_ticks;
    uint64_t repl_in_bytes; /* the two replication counters are set on shard 0 only */
    uint64_t repl_out_bytes;
};

/* What shard 0 samples for the whole server. */
struct stats_server_sample {
    uint64_t repl_in_bytes;
    uint64_t repl_out_bytes;
    bool is_over_limit; /* maxmemory is exceeded */
};

/* Partial results of the incremental scan over the clients. */
struct stats_client_scan {
    uint64_t clients;
    size_t input_max;
    size_t output_max;
};

/* The counter updates of one command, for stats_rollback. */
struct stats_undo_entry {
    uint16_t command;
    uint8_t error; /* 1 + index in stats.errors; 0: none */
    bool is_rejected : 1;
    bool is_slow : 1;
    uint32_t failed; /* added to the command's failed calls; a script can return several errors */
    uint32_t ticks;  /* saturates; longer durations are not fully rolled back */
};

struct stats_undo DYNARRAY(struct stats_undo_entry);

/* A shard's counters. Only this module updates them. */
struct stats {
    struct error_stats *errors; /* error_count entries, in order of appearance */
    unsigned error_count;
    bool is_timing;          /* latency-tracking is on */
    uint64_t slow_ticks;     /* the lower of the slow log and latency monitor thresholds */
    uint64_t inspect_ticks;  /* duration from which a command is slow or tracked; 0 during HOTKEYS */
    struct stats_undo *undo; /* if set, receives an entry per command */
    uint64_t net_in_before;  /* the *_before fields are the counters of shard->host at the last reset */
    uint64_t net_out_before;
    uint64_t reads_before;
    uint64_t writes_before;
    uint64_t protocol_errors_before;
    int64_t over_limit_at_ms; /* on shard 0: the last tick, if maxmemory was exceeded then; else 0 */
    uint64_t over_limit_ms;   /* how long maxmemory had been exceeded at over_limit_at_ms */
    struct stats_sample samples[STATS_SAMPLES];
    uint64_t sample_count;
    struct stats_client_scan walk;
    size_t recent_max_input_bytes; /* largest client buffers in the last scan */
    size_t recent_max_output_bytes;
    struct command_stats *commands; /* command_id_end entries, by command ID */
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
};

void stats_init(struct shard *shard);
void stats_deinit(struct shard *shard);

/* Applies the configured thresholds, latency-tracking and the state of HOTKEYS. */
void stats_configure(struct shard *shard);

struct stats_call {
    uint64_t ticks;
    size_t reply_at; /* the offset of the command's reply in the buffer */
    /* A script has called the command. Its reply is not the client's, and HOTKEYS charges the script's declared keys
     * instead. */
    bool is_in_script;
};

/* Records an executed command: its counters, and its entries in SLOWLOG, COMMANDLOG and HOTKEYS. For a part of a
 * command (REQUEST_IS_PART), stats_record_merged must follow. */
void stats_record_call(struct shard *shard, const struct request *request, const struct resp_out *reply,
                       struct stats_call call);

struct stats_merged {
    uint64_t part_ticks; /* the sum over all parts */
    uint64_t merge_ticks;
    const struct commandlog_args *args; /* the arguments to log; NULL: those of the request */
};

/* Passes a command that ran in parts to the histogram, the slow log and the latency monitor, once. */
void stats_record_merged(struct shard *shard, const struct request *request, struct stats_merged merged);

/* The size of a command in RESP. */
uint64_t stats_command_bytes(int argc, const struct bytes *argv);

/* Records a command rejected before execution. `command` is NULL if its name is unknown. */
void stats_record_rejected(struct shard *shard, const struct command *command, struct bytes error);

/* Undoes the calls, errors and durations in `undo`, and drops their log entries. Latency events stay, because the
 * shard was really delayed. */
void stats_rollback(struct shard *shard, const struct stats_undo *undo);

/* Records a call that failed outside a command handler, for example in the router. */
void stats_record_failure(struct shard *shard, const struct command *command, struct bytes error);

/* Records a command that was answered after its handler returned, including the error count. `reply` holds only its
 * reply. */
void stats_record_deferred(struct shard *shard, const struct request *request, struct buf *reply,
                           uint64_t ticks);

/* Samples one client's buffer sizes; called from the client scan in shards/frontend/clients/client_cron.c. */
void stats_sample_client(struct shard *shard, struct conn *conn);

/* Samples the rates and publishes the largest client buffers. Call at each tick. */
void stats_tick(struct shard *shard);

/* When stats_tick is next due (features.def). */
int64_t stats_due_ms(const struct shard *shard);

/* Adds the server-wide values to the tick's sample. Call it on shard 0, after stats_tick. */
void stats_tick_server(struct shard *shard, const struct stats_server_sample *now);

/* On shard 0: raises the memory peak to `used_bytes`, if that is higher. */
void stats_update_peak(struct shard *shard, uint64_t used_bytes);

/* CONFIG RESETSTAT for one shard. */
void stats_reset(struct shard *shard);
