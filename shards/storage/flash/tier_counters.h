/* tier_counters.h: the index COUNTER_name of each counter in tier_counters.def. */
#pragma once

#define COUNTERS_BLOCK TIER
#define COUNTERS_TABLE "shards/storage/flash/tier_counters.def"
#include "core/exec/counter_ids.def"
