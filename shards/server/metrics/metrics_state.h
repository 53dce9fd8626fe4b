/* metrics_state.h: the lines of a report that INFO lacks. redis_exporter reads most of them with other commands. */
#pragma once

#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/stats/latency.h"
#include "shards/server/admin/info.h"

/* One shard's part of a full report. */
struct metrics_state {
    uint64_t commands;
    int64_t cpu_us;
    int64_t cpu_wait_ns; /* for how long the shard's thread has been runnable but not running */
    int64_t at_ns;       /* when this result was read; monotonic */
    uint64_t log_lengths[COMMANDLOG_KINDS];
    struct commandlog_brief last_slow;
    /* The latest spike of each event; zeros if there is none. */
    struct latency_sample spikes[LATENCY_EVENT_COUNT];
};

/* Scatter-gather callback: publishes the shard's statistics, and fills a struct metrics_state. */
void metrics_state_collect(struct shard *shard, const void *input, void *result);

/* Appends the lines that INFO lacks, in INFO's format. `states` has the results of metrics_state_collect.
 * On shard 0. */
void metrics_state_put(const struct info *info, const struct scatter_gather *states, struct buf *lines);
