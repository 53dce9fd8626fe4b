/* latency_graph.h: formats the output of LATENCY GRAPH and LATENCY DOCTOR. Any thread. */
#pragma once

#include "core/base/buf.h"
#include "core/config/config.h"
#include "shards/request/stats/latency.h"

/* Draws the series with a summary above and ages below each column. */
void latency_graph_draw(const char *name, const struct latency_series *series, int64_t now_s,
                        struct buf *text);

/* Appends the LATENCY DOCTOR report. */
void latency_doctor_write(const struct latency *latency, const struct config *config, struct buf *text);
