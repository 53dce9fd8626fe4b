/* workload_bank.h: transfers between accounts, checked while they run. */
#pragma once

#include "test/history/workload.h"

struct workload_result workload_bank(const struct workload_options *options, FILE *why);
struct workload_result workload_bank_flushed(const struct workload_options *options, FILE *why);
