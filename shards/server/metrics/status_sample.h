/* status_sample.h: the change between two full reports, as members of a JSON object. Any thread. */
#pragma once

#include "shards/server/metrics/metrics_source.h"

/* The rate of a counter. One that was reset counts as unchanged. */
static inline double status_sample_rate(double before, double now, double seconds) {
    return now > before ? (now - before) / seconds : 0;
}

/* The error replies with one code, such as "OOM", or with any if it is NULL. */
uint64_t status_sample_errors(const struct metrics_report *report, const char *code);

/* Appends these members, each after a comma, in less than 4 KiB. Rates are per second and times in seconds.
 *
 *   FIGURE rows of status.def
 *   "p99"    the run time of commands; absent without commands or latency-tracking
 *   "calls"  {"get": [rate, mean time, longest time]} for the five most frequent and the five slowest commands. Without
 *            latency-tracking, the longest time is the mean
 *   "codes"  {"OOM": rate} for the server's own codes (error_codes.h) and "other" */
void status_sample_put(const struct metrics_report *before, const struct metrics_report *now, double seconds,
                       struct buf *json);
