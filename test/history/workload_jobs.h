/* workload_jobs.h: job queues must not lose or duplicate jobs. */
#pragma once

#include "test/history/workload.h"

struct workload_result workload_jobs(const struct workload_options *options, FILE *why);
