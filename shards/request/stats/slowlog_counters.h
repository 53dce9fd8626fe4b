/* slowlog_counters.h: the index COUNTER_name of each counter in slowlog_counters.def. */
#pragma once

#define COUNTERS_BLOCK SLOWLOG
#define COUNTERS_TABLE "shards/request/stats/slowlog_counters.def"
#include "core/exec/counter_ids.def"
