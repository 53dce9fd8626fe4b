/* status_history.h: the data of the status page: one sample per second for the last ten minutes, and the present
 * problems. It never waits for a shard. One thread that is not a shard uses it; times are monotonic. */
#pragma once

#include "shards/server/metrics/metrics_source.h"

struct status_history;

struct status_history *status_history_new(struct server *server, int64_t now_ms);

/* Probes the shards and adds a sample, if either is due. Returns when to call it again. */
int64_t status_history_tick(struct status_history *history, int64_t now_ms);

/* True if the next sample needs a full report that has not been added yet. */
bool status_history_wants_report(const struct status_history *history);

/* Takes a full report that was requested at `asked_ms`. */
void status_history_add_report(struct status_history *history, struct metrics_report *report,
                               int64_t asked_ms);

/* Appends the body of /status.json, which has no values or secrets. Times are ms since the start.
 *
 *   started   identifies the process
 *   now, host
 *   problems  [{"id", "text"}], the gravest first: the reason of health_check, "shard-stuck", the REFUSAL rows
 *   stuck     {"shard number": seconds without an answer}
 *   prefixes  only with metrics-key-names; see prefix_status_put_json. No other member has key names
 *   shards    [[commands per second, share of a CPU]], averaged over some seconds
 *   lines     {"name": "value"} for the LINE rows
 *   samples   those whose "t" is above `after`, oldest first. Each has "t", "wait" and "wait_max" (metrics_probe.h),
 *             and "wait_disk" while writes wait for the disk. If the shards have answered, it also has "seconds",
 *             the interval of its rates, "cpu", "cpu_max", "cpu_wait" and the members of status_sample_put */
void status_history_put(const struct status_history *history, int64_t after, int64_t now_ms,
                        struct buf *json);

/* Frees the history, which no other thread may use any more. Runs the event loop of `shard` as metrics_probe_free
 * does. */
void status_history_free(struct status_history *history, struct shard *shard);
