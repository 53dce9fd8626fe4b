/* workload_queues.h: delivery and fairness of blocking pops. */
#pragma once

#include "test/history/workload.h"

struct workload_result workload_queues(const struct workload_options *options, FILE *why);
struct workload_result workload_queue_order(const struct workload_options *options, FILE *why);
