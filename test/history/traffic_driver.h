/* traffic_driver.h: runs the workloads of test/workloads on sockets, with one thread per client. */
#pragma once

#include "test/history/workload.h"

struct workload_result workload_whole(const struct workload_options *options, FILE *why);
struct workload_result workload_expiring(const struct workload_options *options, FILE *why);
struct workload_result workload_admin_registers(const struct workload_options *options, FILE *why);
struct workload_result workload_admin_sequence(const struct workload_options *options, FILE *why);
struct workload_result workload_admin_fences(const struct workload_options *options, FILE *why);
struct workload_result workload_admin_census(const struct workload_options *options, FILE *why);
struct workload_result workload_admin_saves(const struct workload_options *options, FILE *why);

/* Runs `workload` while other connections send administrative commands. Valid only if both are. */
struct workload_result workload_admin_beside(const struct workload *workload,
                                             const struct workload_options *options, FILE *why);
