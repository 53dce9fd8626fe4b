/* defrag_counters.h: the index COUNTER_name of each counter in defrag_counters.def. */
#pragma once

#define COUNTERS_BLOCK DEFRAG
#define COUNTERS_TABLE "shards/storage/memory/defrag_counters.def"
#include "core/exec/counter_ids.def"
