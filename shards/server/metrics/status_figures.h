/* status_figures.h: the part of a report that only the status page uses: the rows of status.def, as numbers. */
#pragma once

#include "core/base/shard_set.h"

struct buf;
struct info;
struct scatter_gather;
struct shard;

enum status_figure {
#define FIGURE(name, is_counter, value) STATUS_FIGURE_##name,
#include "shards/server/metrics/status.def"
    STATUS_FIGURE_COUNT
};

enum status_refusal {
#define REFUSAL(id, name, text, applies) STATUS_REFUSAL_##id,
#include "shards/server/metrics/status.def"
    STATUS_REFUSAL_COUNT
};

struct status_figures {
    double values[STATUS_FIGURE_COUNT];
    bool refusals[STATUS_REFUSAL_COUNT];
    bool has_only_limited_keys; /* some databases have limits, and the others are empty */
    double at_s;                /* the mean of shards[].at_s */
    struct {
        double commands, cpu_s, cpu_wait_s; /* counters */
        double at_s; /* monotonic time at which the counters were read; a busy shard reads them late */
    } shards[SHARDS_MAX];
};

/* Fills zeroed figures from the results of metrics_state_collect. Also appends the LINE rows that INFO lacks to
 * `lines`. The caller holds shard 0's baton. */
void status_figures_read(struct shard *shard, const struct info *info, const struct scatter_gather *states,
                         struct buf *lines, struct status_figures *figures_out);
