/* workload_counters.h: workloads on counters, checked while they run. */
#pragma once

#include "test/history/workload.h"

struct workload_result workload_causal(const struct workload_options *options, FILE *why);
struct workload_result workload_counters(const struct workload_options *options, FILE *why);
