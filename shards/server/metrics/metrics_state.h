/* metrics_state.h: the lines of a report that INFO lacks. redis_exporter reads most of them with other commands. */
#pragma once

#include "shards/request/stats/latency.h"
#include "shards/server/admin/info.h"

/* One shard's part of a full report. */
struct metrics_state {
    struct info_shard info; /* first, so that info_collect can read the result */
    int64_t cpu_wait_ns;    /* for how long the shard's thread has been runnable but not running */
    int64_t at_ns;          /* when this result was read; monotonic */
    uint64_t log_lengths[COMMANDLOG_KINDS];
    struct commandlog_brief last_slow;
    /* The latest spike of each event; zeros if there is none. */
    struct latency_sample spikes[LATENCY_EVENT_COUNT];
};

/* Scatter-gather callback: reads a struct info_query and fills a struct metrics_state. */
void metrics_state_collect(struct shard *shard, const void *input, void *result);

/* Appends the lines that INFO lacks, in INFO's format. `info` must have been collected from the results of
 * metrics_state_collect. On shard 0. */
void metrics_state_put(const struct info *info, struct buf *lines);
