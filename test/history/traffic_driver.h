/* traffic_driver.h: runs the workloads of test/workloads on sockets, with one thread per client. */
#pragma once

#include "test/history/workload.h"

/* Runs any row of workload_table. */
struct workload_result workload_run(const struct workload *workload, const struct workload_options *options,
                                    FILE *why);

/* Runs `workload` while other connections send administrative commands. Valid only if both are. */
struct workload_result workload_admin_beside(const struct workload *workload,
                                             const struct workload_options *options, FILE *why);
