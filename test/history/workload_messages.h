/* workload_messages.h: PUBLISH inside transactions and scripts. */
#pragma once

#include "test/history/workload.h"

struct workload_result workload_messages(const struct workload_options *options, FILE *why);
