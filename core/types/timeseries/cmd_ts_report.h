/* cmd_ts_report.h: writes the reply of a label query from its matches, in steps. Thread: one at a time. */
#pragma once

#include "core/types/timeseries/ts_lookup.h"

struct cmd_ts_report;

/* Gives a report that takes the matches, leaving their array empty, and borrows the request. All its empty buckets
 * together may have `empty_values_max` values. */
struct cmd_ts_report *cmd_ts_report_new(const struct ts_lookup_request *request, struct ts_matches *matches,
                                        uint64_t empty_values_max);
void cmd_ts_report_free(struct cmd_ts_report *report);

/* As step_reply of struct exec_query_ops. */
bool cmd_ts_report_step(struct cmd_ts_report *report, struct resp_out *out, struct budget *budget,
                        struct buf *why);
