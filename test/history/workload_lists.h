/* workload_lists.h: transactions that append to lists and read them. */
#pragma once

#include "test/history/workload.h"

struct workload_result workload_lists_multi(const struct workload_options *options, FILE *why);
struct workload_result workload_lists_script(const struct workload_options *options, FILE *why);
