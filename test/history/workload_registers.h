/* workload_registers.h: random register transactions, checked by check.h. */
#pragma once

#include "test/history/workload.h"

struct workload_result workload_registers(const struct workload_options *options, FILE *why);
struct workload_result workload_registers_calls(const struct workload_options *options, FILE *why);
struct workload_result workload_registers_multi(const struct workload_options *options, FILE *why);
