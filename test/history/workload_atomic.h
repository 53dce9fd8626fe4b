/* workload_atomic.h: atomic visibility of multi-key writes and expiry. */
#pragma once

#include "test/history/workload.h"

struct workload_result workload_atomic(const struct workload_options *options, FILE *why);
struct workload_result workload_expiring(const struct workload_options *options, FILE *why);
