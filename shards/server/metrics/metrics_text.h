/* metrics_text.h: converts a report to Prometheus's text format, version 0.0.4. Any thread. */
#pragma once

#include "shards/server/metrics/metrics_source.h"

/* Appends the series of a full report. They contain no keys, values or secrets. */
void metrics_text_put(const struct metrics_report *report, struct buf *text);
