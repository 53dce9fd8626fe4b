/* workload_tokens.h: workloads in which keys move or appear together, checked while they run. */
#pragma once

#include "test/history/workload.h"

struct workload_result workload_ring(const struct workload_options *options, FILE *why);
struct workload_result workload_exclusive(const struct workload_options *options, FILE *why);
