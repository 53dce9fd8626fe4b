/* engine_counters.h: the index COUNTER_name of each counter in engine_counters.def. */
#pragma once

#define COUNTERS_BLOCK ENGINE
#define COUNTERS_TABLE "core/exec/engine_counters.def"
#include "core/exec/counter_ids.def"
