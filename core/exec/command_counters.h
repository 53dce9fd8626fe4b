/* command_counters.h: the index COUNTER_name of each counter in command_counters.def. */
#pragma once

#define COUNTERS_BLOCK COMMAND
#define COUNTERS_TABLE "core/exec/command_counters.def"
#include "core/exec/counter_ids.def"
