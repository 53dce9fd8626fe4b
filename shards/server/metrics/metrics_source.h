/* metrics_source.h: fetches a report from the shards for a thread that is not a shard. */
#pragma once

#include "core/base/buf.h"
#include "shards/request/stats/stats.h"
#include "shards/server/metrics/status_figures.h"

struct metrics_source;
struct server;
struct shard;

/* Why a report does not arrive, if health_check has no better reason. */
#define METRICS_SHARD_SILENT "a shard is not responding"

struct metrics_report {
    const char *not_ready; /* why clients should go elsewhere, as static text; NULL if the server is ready */
    bool is_full;          /* the remaining fields are filled in; never true once the server is stopping */
    struct buf lines;      /* `name:value` lines of INFO and CLUSTER INFO, and a few more like them */
    struct command_stats *commands; /* command_id_end sums over the shards */
    struct error_stats *errors;
    unsigned error_count;
    double ticks_per_s;
    struct status_figures figures;
};

/* Frees the report, which may be NULL. */
void metrics_report_free(struct metrics_report *report);

/* Borrows `wake_fd`, an eventfd that is signalled whenever a report has arrived. */
struct metrics_source *metrics_source_new(struct server *server, int wake_fd);

/* Asks the shards for a report, and returns at once. Without `is_full`, the report only shows that every shard
 * responds, and whether the server is ready. The previous report must have been taken. Only one thread may request
 * reports, and only once shard 0's event loop is open. */
void metrics_source_request(struct metrics_source *source, bool is_full);

/* Gives the requested report, or NULL if not all shards have answered yet. On the thread that has requested it. */
struct metrics_report *metrics_source_take(struct metrics_source *source);

/* Frees the source, which no other thread may use any more. First runs shard 0's event loop until no request is
 * outstanding. */
void metrics_source_free(struct metrics_source *source, struct shard *shard);
