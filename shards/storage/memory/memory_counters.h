/* memory_counters.h: the index COUNTER_name of each counter in memory_counters.def. */
#pragma once

#define COUNTERS_BLOCK MEMORY
#define COUNTERS_TABLE "shards/storage/memory/memory_counters.def"
#include "core/exec/counter_ids.def"
