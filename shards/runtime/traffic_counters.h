/* traffic_counters.h: the index COUNTER_name of each counter in traffic_counters.def. */
#pragma once

#define COUNTERS_BLOCK TRAFFIC
#define COUNTERS_TABLE "shards/runtime/traffic_counters.def"
#include "core/exec/counter_ids.def"
