/* metrics_source.h: fetches a report from the shards for a thread that is not a shard. */
#pragma once

#include "core/base/buf.h"
#include "shards/stats/stats.h"

struct metrics_source;
struct server;
struct shard;

struct metrics_report {
    const char *not_ready; /* why clients should go elsewhere, as static text; NULL if the server is ready */
    /* The rest is only in a full report. */
    struct buf lines; /* `name:value` lines of INFO and CLUSTER INFO, and a few more like them */
    struct command_stats *commands; /* COMMAND_COUNT sums over the shards */
    struct error_stats *errors;
    unsigned error_count;
    double ticks_per_s;
};

/* Takes the report, which may be NULL. */
void metrics_report_free(struct metrics_report *report);

struct metrics_source *metrics_source_new(struct server *server);

/* Gives a new report; NULL if the source is closed or a shard has not answered for 3 seconds. Blocks that long at most,
 * and not at all while an earlier request is still unanswered. One thread only, once shard 0's event loop is open. */
struct metrics_report *metrics_source_fetch(struct metrics_source *source, bool is_full);

/* Makes current and later fetches return NULL. Any thread. */
void metrics_source_close(struct metrics_source *source);

/* Takes a closed source that no other thread uses. Runs shard 0's event loop until no request is outstanding. */
void metrics_source_free(struct metrics_source *source, struct shard *shard);
